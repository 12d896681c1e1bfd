// Describes the arguments of an action for its form and its review. This module does no I/O.

import { humanize } from '../format/alarm';
import { formatUnit } from '../format/number';
import type { TagReading } from '../gen/labkeeper/v1/tag_pb.js';
import { choicesOf, defaultText, syntaxOf } from './argument-types';
import { type ArgumentTexts, parseArgument, type Signature, valueParameter } from './arguments';
import { formatRange } from './entry';

export interface ArgumentField {
  name: string;
  title: string;
  unit: string;
  description: string;
  /** The limits, the syntax and the default. */
  hint: string;
  choices: readonly string[];
  isMultiline: boolean;
  text: string;
  problem: string;
  /** The value as it will be sent. It is empty if the driver's default applies. */
  sent: string;
}

export function argumentFields(
  reading: Pick<TagReading, 'type' | 'unit' | 'limits'>,
  { argumentTexts, signature }: { argumentTexts: ArgumentTexts; signature: Signature },
): ArgumentField[] {
  return [...argumentTexts].map(([name, text]) => {
    const { json, problem } = parseArgument(name, text, signature);
    const field = { name, text, problem, unit: '', description: '', hint: '', isMultiline: false };

    const parameter = signature.find((each) => each.name === name);
    if (!parameter) return { ...field, title: name, choices: [], sent: json };

    const isValue = parameter === valueParameter({ type: reading.type, signature });
    const unit = (isValue && reading.unit) || parameter.unit;
    const choices = choicesOf(parameter);
    const initial = defaultText(parameter).replaceAll('\n', '; ');
    const hints = [
      isValue && reading.limits && formatRange(reading.limits, ''),
      !initial && syntaxOf(parameter.type),
      parameter.optional && 'optional',
      initial && choices.length === 0 && `default ${initial}`,
    ];
    const shown = choices.length > 0 ? text : readable(json, parameter.type);

    return {
      ...field,
      title: humanize(name),
      unit,
      description: parameter.description,
      hint: hints.filter(Boolean).join(', '),
      choices: parameter.optional && choices.length > 0 ? ['', ...choices] : choices,
      isMultiline: parameter.type === 'list(string)',
      sent: json && `${shown} ${formatUnit(unit)}`.trim(),
    };
  });
}

function readable(json: string, type: string): string {
  if (json === '') return '';
  if (type === 'string' || type === 'duration') return (JSON.parse(json) as string) || '(empty)';
  if (type === 'list(i64)' || type === 'list(f64)')
    return json.slice(1, -1).replaceAll(',', '; ') || '(empty)';
  return json;
}
