// Reads the typed argument of a Python action by the type of its parameter. This module does no
// I/O.

import { durationProblem } from '../format/parse-duration';
import { parseNumber } from '../format/parse-number';
import type { ActionParameter } from '../gen/labkeeper/v1/site_pb.js';
import type { Value } from '../gen/labkeeper/v1/value_pb.js';

export interface Parsed {
  json: string;
  problem: string;
}

const accepted = (json: string): Parsed => ({ json, problem: '' });
const refused = (problem: string): Parsed => ({ json: '', problem });

/** Returns a default or a choice as a field shows it. */
export function textOf({ kind }: Value): string {
  if (kind.case === 'boolean') return kind.value ? 'on' : 'off';
  return String(kind.value ?? '');
}

/** Returns the texts to choose from. It is empty if the argument is typed. */
export function choicesOf({ type, choices }: ActionParameter): string[] {
  return type === 'bool' && choices.length === 0 ? ['off', 'on'] : choices.map(textOf);
}

/** Returns the text with which a field starts. */
export function defaultText({ type, defaultValue }: ActionParameter): string {
  const text = defaultValue ? textOf(defaultValue) : '';
  if (!type.startsWith('list') || text === '') return text;

  try {
    return (JSON.parse(text) as unknown[]).join(type === 'list(string)' ? '\n' : '; ');
  } catch {
    return text;
  }
}

/** Says how a value of this type is written. It is empty if that is obvious. */
export function syntaxOf(type: string): string {
  if (type === 'duration') return 'such as 1h 30min';
  if (type === 'list(string)') return 'one on each line';
  if (type === 'list(i64)') return 'such as 1; 2; 3';
  if (type === 'list(f64)') return 'such as 0.5; 1; 2';
  return type === 'json' ? 'as JSON' : '';
}

/** Returns the argument as JSON. It is empty if the argument is left to the driver. */
export function parseTyped(parameter: ActionParameter, text: string): Parsed {
  const { type, optional } = parameter;
  const isEmpty = text.trim() === '';
  if (isEmpty && optional) return accepted('');

  const choices = choicesOf(parameter);
  if (choices.length > 0 && !choices.includes(text)) return refused('Choose a value.');
  // A cleared default is an empty text or list. A field that was never filled is an oversight.
  const mayBeEmpty = (type === 'string' || type.startsWith('list')) && !!parameter.defaultValue;
  if (isEmpty && !mayBeEmpty && choices.length === 0) return refused('Type a value.');

  switch (type) {
    case 'string':
      return accepted(JSON.stringify(text));
    case 'bool':
      return accepted(`${text === 'on'}`);
    case 'i64':
    case 'f64':
      return parseJsonNumber(text, type === 'i64');
    case 'duration': {
      const problem = durationProblem(text);
      return problem ? refused(problem) : accepted(JSON.stringify(text.trim()));
    }
    case 'list(i64)':
    case 'list(f64)':
      return parseNumbers(text, type === 'list(i64)');
    case 'list(string)':
      return accepted(JSON.stringify(text.split('\n').filter((line) => line.trim() !== '')));
    default:
      return parseJson(text.trim());
  }
}

/** The JSON is built as text, so that a 64-bit integer keeps its digits. */
export function parseJsonNumber(text: string, mustBeWhole = false): Parsed {
  const { number, plain, problem } = parseNumber(text);
  if (problem) return refused(problem);
  if (mustBeWhole && !Number.isInteger(number)) return refused('Type a whole number.');

  const isInteger = /^[+-]?\d+$/.test(plain);
  return accepted(isInteger ? String(BigInt(plain.replace('+', ''))) : JSON.stringify(number));
}

export function parseJson(text: string): Parsed {
  try {
    JSON.parse(text);
    return accepted(text);
  } catch {
    return refused('This is not valid JSON. Type a list as [1, 2], and a text as "abc".');
  }
}

/** A comma between two digits is a decimal sign only in a list with semicolons. */
function parseNumbers(text: string, mustBeWhole: boolean): Parsed {
  const list = text.trim().replace(/^\[(.*)\]$/s, '$1');
  const hasSemicolons = list.includes(';');
  if (!hasSemicolons && /\d,\d/.test(list))
    return refused('Put a semicolon after each number, as in 0,5; 1,5; or 1; 2;');

  const items = list.split(hasSemicolons ? ';' : /,\s+/).filter((item) => item.trim() !== '');
  const numbers: string[] = [];
  for (const item of items) {
    const { json, problem } = parseJsonNumber(item, mustBeWhole);
    if (problem) return refused(`${item.trim()}: ${problem}`);
    numbers.push(json);
  }
  return accepted(`[${numbers.join(',')}]`);
}
