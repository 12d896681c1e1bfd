// Converts the typed arguments of an action to JSON, and its JSON result to text. This module does
// no I/O.
//
// The site knows only the names of an action's parameters. The driver checks their types, so a text
// is read as what it looks like.

import { parseNumber } from '../format/parse-number';
import type { TagReading } from '../gen/labkeeper/v1/tag_pb.js';

/** The typed text of each argument, by its name. */
export type ArgumentTexts = ReadonlyMap<string, string>;

const KEYWORDS = new Map([
  ['true', 'true'],
  ['false', 'false'],
  ['null', 'null'],
  ['True', 'true'],
  ['False', 'false'],
  ['None', 'null'],
]);

/**
 * Returns the parameters that are sent by name. A single number or text is sent as the tag's value,
 * to which its limits apply.
 */
export function namedParameters({
  parameters,
  type,
}: Pick<TagReading, 'parameters' | 'type'>): readonly string[] {
  return parameters.length === 1 && type !== 'bool' ? [] : parameters;
}

/**
 * Returns the JSON of each argument that was typed, or the first problem. An empty field leaves the
 * driver's default.
 */
export function parseArguments(texts: ArgumentTexts): {
  values: [name: string, json: string][];
  problem: string;
} {
  const values: [string, string][] = [];
  for (const [name, typed] of texts) {
    if (typed.trim() === '') continue;
    const { json, problem } = parseArgument(typed.trim());
    if (problem) return { values: [], problem: `${name}: ${problem}` };
    values.push([name, json]);
  }
  return { values, problem: '' };
}

/**
 * Returns the JSON object of valid arguments. It is built as text, so that a 64-bit integer keeps
 * its digits.
 */
export function argumentsJson(texts: ArgumentTexts): string {
  const members = parseArguments(texts).values.map(
    ([name, json]) => `${JSON.stringify(name)}:${json}`,
  );
  return `{${members.join(',')}}`;
}

function parseArgument(text: string): { json: string; problem: string } {
  const keyword = KEYWORDS.get(text);
  if (keyword) return { json: keyword, problem: '' };
  if (/^["[{]/.test(text)) {
    try {
      JSON.parse(text);
      return { json: text, problem: '' };
    } catch {
      return {
        json: '',
        problem: 'This is not valid JSON. Type a list as [1, 2], and a text as "abc".',
      };
    }
  }
  // A number with leading zeros is usually a name, such as that of a sample.
  const looksLikeNumber =
    /^[+−-]?[.,]?\d[\d\u2009]*([.,]\d*)?(e[+−-]?\d+)?$/i.test(text) && !/^0\d/.test(text);
  if (!looksLikeNumber) return { json: JSON.stringify(text), problem: '' };
  const { number, plain, problem } = parseNumber(text);
  if (problem) return { json: '', problem };
  return {
    json: /^[+-]?\d+$/.test(plain)
      ? String(BigInt(plain.replace('+', '')))
      : JSON.stringify(number),
    problem: '',
  };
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
