// Converts the typed arguments of an action to JSON, and its JSON result to text. This module does
// no I/O.
//
// An argument is read by the type in the action's signature. The site has no signature for a driver
// that an older version has configured. Its texts are read as what they look like.

import type { ActionParameter } from '../gen/labkeeper/v1/site_pb.js';
import type { TagReading } from '../gen/labkeeper/v1/tag_pb.js';
import { type Parsed, parseJson, parseJsonNumber, parseTyped } from './argument-types';

/** The typed text of each argument, by its name. */
export type ArgumentTexts = ReadonlyMap<string, string>;
export type Signature = readonly ActionParameter[];

const KEYWORDS = new Map([
  ['true', 'true'],
  ['false', 'false'],
  ['null', 'null'],
  ['True', 'true'],
  ['False', 'false'],
  ['None', 'null'],
]);

/**
 * Returns the parameters that have a field of their own. Without a signature, a single number or
 * text is typed like a setpoint.
 */
export function namedParameters({
  parameters,
  type,
  signature = [],
}: Pick<TagReading, 'parameters' | 'type'> & { signature?: Signature }): readonly string[] {
  if (signature.length > 0) return signature.map(({ name }) => name);
  return parameters.length === 1 && type !== 'bool' ? [] : parameters;
}

/**
 * Returns the action's only parameter, if that is the value of its tag. The tag's limits, labels
 * and selection then apply to it.
 */
export function valueParameter({
  type,
  signature,
}: {
  type: string;
  signature: Signature;
}): ActionParameter | undefined {
  const [only, second] = signature;
  if (!only || second) return undefined;

  const isFlag = only.type === 'bool' && only.choices.length === 0;
  return isFlag || type !== 'bool' ? only : undefined;
}

/** Returns the JSON of one argument. It is empty if the driver's default applies. */
export function parseArgument(name: string, text: string, signature: Signature): Parsed {
  const parameter = signature.find((each) => each.name === name);
  return parameter ? parseTyped(parameter, text) : parseUntyped(text.trim());
}

/** Returns the JSON of each argument that is sent, or the first problem. */
export function parseArguments(
  texts: ArgumentTexts,
  signature: Signature = [],
): { values: [name: string, json: string][]; problem: string } {
  const values: [string, string][] = [];
  for (const [name, text] of texts) {
    const { json, problem } = parseArgument(name, text, signature);
    if (problem) return { values: [], problem: `${name}: ${problem}` };
    if (json) values.push([name, json]);
  }
  return { values, problem: '' };
}

/**
 * Returns the JSON object of valid arguments. It is built as text, so that a 64-bit integer keeps
 * its digits.
 */
export function argumentsJson(texts: ArgumentTexts, signature: Signature = []): string {
  const members = parseArguments(texts, signature).values.map(
    ([name, json]) => `${JSON.stringify(name)}:${json}`,
  );
  return `{${members.join(',')}}`;
}

function parseUntyped(text: string): Parsed {
  if (text === '') return { json: '', problem: '' };
  const keyword = KEYWORDS.get(text);
  if (keyword) return { json: keyword, problem: '' };

  // JSON would read the two numbers [0,5, 1,5] as four.
  if (/^\[[-\d\s,]*\]$/.test(text) && /\d,\d/.test(text) && /,\s/.test(text))
    return { json: '', problem: 'Type the numbers with decimal points, as in [0.5, 1.5].' };
  if (/^["[{]/.test(text)) return parseJson(text);

  // A number with leading zeros is usually a name, such as that of a sample.
  const looksLikeNumber =
    /^[+−-]?[.,]?\d[\d\u2009]*([.,]\d*)?(e[+−-]?\d+)?$/i.test(text) && !/^0\d/.test(text);
  return looksLikeNumber ? parseJsonNumber(text) : { json: JSON.stringify(text), problem: '' };
}

/**
 * Returns a result as rows of a name and a text. An object has a row for each member, and any other
 * value has one row.
 */
export function resultRows(json: string): [name: string, text: string][] {
  // An integer that a double cannot hold is shown as the driver sent it.
  const keepDigits = (_: string, value: unknown, context?: { source?: string }) =>
    Number.isInteger(value) && !Number.isSafeInteger(value) ? (context?.source ?? value) : value;
  const textOf = (value: unknown) => (typeof value === 'string' ? value : JSON.stringify(value));
  let result: unknown;
  try {
    result = JSON.parse(json, keepDigits);
  } catch {
    result = json;
  }
  const members =
    typeof result === 'object' && result !== null && !Array.isArray(result)
      ? Object.entries(result)
      : [];
  return members.length > 0
    ? members.map(([name, value]) => [name, textOf(value)])
    : [['Result', textOf(result)]];
}
