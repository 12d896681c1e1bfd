// Derives form fields from the JSON Schema of site.toml, and converts between their text and their
// values. This module does no I/O.

import { nameFromText, STEM_LENGTH_MAX, unusedName } from '../../format/name';
import { parseNumber } from '../../format/parse-number';
import { parseRegister } from './registers';
import { TEXTS, textsOf } from './texts';

export type Value = string | number | boolean | Value[] | Table;
export type Table = { [key: string]: Value | undefined };

/** The parts of JSON Schema that the nodes generate. */
export interface Schema {
  type?: string | string[];
  description?: string;
  default?: Value;
  const?: Value;
  enum?: string[];
  format?: string;
  pattern?: string;
  minimum?: number;
  maximum?: number;
  anyOf?: Schema[];
  items?: Schema;
  properties?: Record<string, Schema>;
  additionalProperties?: Schema | false;
  required?: string[];
  definitions?: Record<string, Schema>;
  'x-order'?: string[];
}

export type Field =
  | { kind: 'flag' }
  /** The value `false` of a table that is on by default. */
  | { kind: 'off' }
  /** The name of a secret. */
  | { kind: 'secret' }
  | { kind: 'choice'; options: string[] }
  /** One table, or a list of them. */
  | { kind: 'table' | 'tables'; schema: Schema }
  /** One value, one item per line, or one `key = text` per line. */
  | { kind: 'text' | 'list' | 'map'; scalars: Schema[] }
  /** The value mixes notations, which a form cannot show. */
  | { kind: 'fixed' };

/** The keys that hold control characters, which a field shows as `\r` and `\n`. */
const ESCAPED_KEYS = ['ends', 'send', 'receive', 'separator'];
const REGISTER_KEYS = ['register', 'exponent'];
const SWITCH_WORDS = new Map([
  ['true', true],
  ['on', true],
  ['false', false],
  ['off', false],
]);

export const isTable = (value: Value | undefined): value is Table =>
  typeof value === 'object' && !Array.isArray(value);

/** Returns the label of a key whose form is not known. If the forms disagree, it is the key's words. */
export function labelOf(key: string): string {
  const labels = new Set(Object.values(TEXTS).flatMap((texts) => texts[key]?.[0] ?? []));
  const [label] = labels;
  return label !== undefined && labels.size === 1 ? label : textsOf(`.${key}`)[0];
}

/** Returns the schema of each table in a table of named tables, such as a device's tags. */
export const itemsOf = (schema: Schema | undefined): Schema => schema?.additionalProperties || {};

/** Returns the variants of a table, such as the drivers of `device`. */
export function variantsOf(root: Schema, table: 'device' | 'alarm'): string[] {
  return Object.keys(root.definitions ?? {}).flatMap((name) =>
    name.startsWith(`${table}-`) ? [name.slice(table.length + 1)] : [],
  );
}

export const defaultOf = (schema: Schema) =>
  schema.default ?? schema.anyOf?.find((each) => each.default !== undefined)?.default;

const alternativesOf = (schema: Schema): Schema[] =>
  schema.anyOf?.flatMap(alternativesOf) ?? [schema];
const scalarsOf = (schema: Schema) =>
  alternativesOf(schema).filter(({ type }) => type !== 'object' && type !== 'array');
export const keywordsOf = (scalars: readonly Schema[]) =>
  scalars.flatMap((scalar) => scalar.enum ?? []);

/** Returns a field for each notation of a key, the simplest first. */
export function notationsOf(schema: Schema): Field[] {
  const alternatives = alternativesOf(schema);
  const scalars = scalarsOf(schema);
  const table = alternatives.find(({ properties }) => properties);
  const map = alternatives.find(({ type, properties }) => type === 'object' && !properties);
  const items = alternatives.find(({ items }) => items)?.items;
  const canOnlyBeOff = scalars.length === 1 && scalars[0]?.const === false;
  const fields: Field[] = [];

  if (scalars.length > 0 && !canOnlyBeOff) fields.push(scalarField(scalars));
  if (table?.properties?.['secret']) fields.push({ kind: 'secret' });
  else if (table) fields.push({ kind: 'table', schema: table });
  if (map) fields.push({ kind: 'map', scalars: scalarsOf(itemsOf(map)) });

  if (items && scalarsOf(items).length > 0)
    fields.push({ kind: 'list', scalars: scalarsOf(items) });
  const item = items && alternativesOf(items).find(({ properties }) => properties);
  if (item) fields.push({ kind: 'tables', schema: item });

  if (canOnlyBeOff && schema.default !== false) fields.push({ kind: 'off' });
  return fields;
}

function scalarField(scalars: Schema[]): Field {
  if (scalars.every(({ type }) => type === 'boolean')) return { kind: 'flag' };
  if (scalars.every((scalar) => scalar.enum))
    return { kind: 'choice', options: keywordsOf(scalars) };
  return { kind: 'text', scalars };
}

/** Chooses the field for a key. If the key has several notations, its value decides. */
export function fieldOf(schema: Schema, value: Value | undefined): Field {
  const fits = ({ kind }: Field) => {
    if (value === undefined) return true;
    if (Array.isArray(value))
      return kind === 'tables' ? value.every(isTable) : kind === 'list' && !value.some(isTable);
    if (!isTable(value)) return ['flag', 'off', 'choice', 'text'].includes(kind);
    if (kind === 'map') return !Object.values(value).some(isTable);
    return kind === 'table' || kind === 'secret';
  };
  return notationsOf(schema).find(fits) ?? { kind: 'fixed' };
}

/** Returns the text that a field shows for a value. */
export function textOf(key: string, value: Value | undefined): string {
  if (Array.isArray(value)) return value.map(textOfItem).join('\n');
  if (isTable(value))
    return Object.entries(value)
      .map(([name, item]) => `${name} = ${textOfItem(item)}`)
      .join('\n');
  if (typeof value === 'boolean') return value ? 'on' : 'off';

  const text = String(value ?? '');
  return ESCAPED_KEYS.includes(key) ? text.replaceAll('\r', '\\r').replaceAll('\n', '\\n') : text;
}

/** Quotes a text that would otherwise be read back as another value. */
function textOfItem(item: Value | undefined): string {
  if (typeof item !== 'string') return String(item);

  const readBack = parseItem([{ type: ['number', 'boolean', 'string'] }], item);
  return item !== '' && readBack.value === item ? item : `"${item}"`;
}

export interface Parsed {
  /** Undefined for an empty field, whose key gets its default. */
  value?: Value | undefined;
  problem?: string | undefined;
  /** How the text was understood, if the value is spelled differently. */
  note?: string | undefined;
}

/**
 * Converts the text of a field, and checks it against the schema. A number may be followed by one
 * of `units`. The site checks the rules that compare keys.
 */
export function parseField(
  key: string,
  field: Field,
  text: string,
  units: readonly string[] = [],
): Parsed {
  if (ESCAPED_KEYS.includes(key) && text !== '')
    return { value: text.replaceAll('\\r', '\r').replaceAll('\\n', '\n') };
  if (text.trim() === '') return {};
  if (field.kind === 'secret') return { value: { secret: text.trim() } };
  if (!('scalars' in field)) return {};
  if (REGISTER_KEYS.includes(key)) return parseRegister(text);

  if (field.kind === 'text') {
    const unit = units.find((unit) => unit !== '' && text.trimEnd().endsWith(unit));
    return parseScalar(field.scalars, unit ? text.trimEnd().slice(0, -unit.length) : text);
  }

  const lines = text.split('\n').filter((line) => line.trim() !== '');
  const pairs = lines.map((line) => (field.kind === 'list' ? ['', line] : line.split(/=(.*)/, 2)));
  if (pairs.some((pair) => pair.length < 2)) return { problem: 'Each line needs an = sign.' };

  const items = pairs.map(([name = '', item = '']) => ({
    // Pages show a switch without labels as "off" and "on".
    name: String((key === 'labels' ? SWITCH_WORDS.get(name.trim()) : undefined) ?? name.trim()),
    ...parseItem(field.scalars, item),
  }));
  const problem = items.find((item) => item.problem)?.problem;
  if (problem) return { problem };
  if (field.kind === 'list') return { value: items.map(({ value = '' }) => value) };

  const table = Object.fromEntries(items.map(({ name, value }) => [name, value]));
  if (Object.keys(table).length < items.length)
    return { problem: 'Two lines have the same text before the = sign.' };
  return { value: table };
}

/** Converts one line of a list or a map. Quotes around it make it a text. */
function parseItem(scalars: readonly Schema[], typed: string): Parsed {
  const quoted = /^"(.*)"$/.exec(typed.trim());
  return quoted ? { value: quoted[1] } : parseScalar(scalars, typed);
}

function parseScalar(scalars: readonly Schema[], typed: string): Parsed {
  const text = typed.trim();
  const ofType = (...wanted: string[]) =>
    scalars.filter(({ type }) => [type].flat().some((each) => wanted.includes(each ?? '')));
  const strings = ofType('string');
  const [flag] = ofType('boolean');
  const [numeric] = ofType('number', 'integer');

  // A key that takes any text keeps the words "on" and "off" as a text.
  const takesAnyText = strings.some((each) => !each.enum && !each.pattern);
  const isOn = takesAnyText && ['on', 'off'].includes(text) ? undefined : SWITCH_WORDS.get(text);
  if (flag && isOn !== undefined && (flag.const ?? isOn) === isOn) return { value: isOn };

  const number = numeric && parseNumeric(numeric, text);
  if (number && !number.problem) return number;

  const isDuration = strings.some(({ format }) => format === 'labkeeper-duration');
  // Three digits after a comma could be thousands, so they stay and are refused.
  const spelled = isDuration ? text.replace(/(\d),(\d{1,2})(?!\d)/g, '$1.$2') : text;
  const accepts = ({ enum: keywords, pattern }: Schema) =>
    keywords ? keywords.includes(spelled) : new RegExp(pattern ?? '').test(spelled);
  if (strings.some(accepts)) return { value: spelled };

  if (isDuration) return { problem: 'Type a time with its unit, such as 500ms, 5s or 2min.' };
  return number ?? { problem: `“${text}” does not have the right format.` };
}

function parseNumeric({ type, minimum, maximum }: Schema, text: string): Parsed {
  const { number, problem } = /^0x[\da-f]+$/i.test(text)
    ? { number: Number(text), problem: undefined }
    : parseNumber(text);
  const hasUnit = /^[+−-]?[\d.,]+\s*[^\d\s.,+−-]+$/.test(text);
  if (problem || number === undefined)
    return { problem: hasUnit ? 'Type the number without a unit.' : problem };
  if (type === 'integer' && !Number.isInteger(number)) return { problem: 'Type a whole number.' };

  if (number >= (minimum ?? -Infinity) && number <= (maximum ?? Infinity)) return { value: number };
  const range = maximum === undefined ? `of at least ${minimum}` : `from ${minimum} to ${maximum}`;
  return { problem: `Type a number ${range}.` };
}

/**
 * Returns the keys of a table that a schema allows. A form calls it when the type of an alarm or
 * the driver changes.
 */
export function keepKnown(table: Table, schema: Schema): Table {
  return Object.fromEntries(
    Object.entries(table).filter(([key]) => key in (schema.properties ?? {})),
  );
}

/** Converts a text to a name that is not taken. */
export function freeName(text: string, taken: readonly string[]): string {
  // The end of a long text, such as a topic, is its most specific part.
  const stem = nameFromText(text, '_').slice(-STEM_LENGTH_MAX).replace(/^_/, '');
  return unusedName(stem || 'tag', '_', (name) => taken.includes(name));
}
