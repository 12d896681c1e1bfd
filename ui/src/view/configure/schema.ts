// Derives form fields from the JSON Schema of site.toml, and converts between their text and their
// values. This module does no I/O.

import { parseNumber } from '../../format/parse-number';

export type Value = string | number | boolean | Value[] | Table;
export type Table = { [key: string]: Value | undefined };

/** The parts of JSON Schema that the nodes generate. */
export interface Schema {
  type?: string | string[];
  description?: string;
  default?: Value;
  enum?: string[];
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
  | { kind: 'choice'; options: string[] }
  | { kind: 'table'; schema: Schema }
  /** One item per line, or one `key = text` per line. */
  | { kind: 'list' | 'map'; types: string[] }
  | { kind: 'text'; types: string[]; suggestions: string[] }
  /** The value is too deeply nested for a form. */
  | { kind: 'fixed' };

/** The labels that differ from their keys. */
const LABELS: Record<string, string> = {
  expr: 'Expression',
  per_s: 'Limit per second',
  hihi: 'Very high',
  hi: 'High',
  lo: 'Low',
  lolo: 'Very low',
  min_priority: 'Lowest priority',
  repeat: 'Repeat every',
  unit_id: 'Unit id',
  poll: 'Polling interval',
  ask: 'Query',
  ends: 'Line ending',
  tls: 'TLS',
  pv: 'PV',
  json: 'JSON pointer',
  was: 'Former names',
  resolved: 'Also send when an alarm ends',
};
/** The keys that hold control characters, which a field shows as `\r` and `\n`. */
const ESCAPED_KEYS = ['ends', 'send', 'receive'];

export const isTable = (value: Value | undefined): value is Table =>
  typeof value === 'object' && !Array.isArray(value);

export const labelOf = (key: string) =>
  LABELS[key] ?? key.charAt(0).toUpperCase() + key.slice(1).replaceAll('_', ' ');

/** Returns the description of a key as plain text. */
export function descriptionOf(schema: Schema): string {
  return (schema.description ?? schema.anyOf?.at(-1)?.description ?? '').replaceAll('`', '');
}

/** Returns the schema of each table in a table of named tables, such as a device's tags. */
export const itemsOf = (schema: Schema | undefined): Schema => schema?.additionalProperties || {};

/** Returns the variants of a table, such as the drivers of `device`. */
export function variantsOf(root: Schema, table: 'device' | 'alarm'): string[] {
  return Object.keys(root.definitions ?? {}).flatMap((name) =>
    name.startsWith(`${table}-`) ? [name.slice(table.length + 1)] : [],
  );
}

const alternativesOf = (schema: Schema): Schema[] =>
  schema.anyOf?.flatMap(alternativesOf) ?? [schema];
const typesOf = (schemas: readonly Schema[]) => schemas.flatMap(({ type }) => type ?? []);

/**
 * Chooses the field for a key. If the key has several forms, its value decides, or else the
 * simplest form is used.
 */
export function fieldOf(schema: Schema, value: Value | undefined): Field {
  const alternatives = alternativesOf(schema);
  const scalars = alternatives.filter(({ type }) => type !== 'object' && type !== 'array');
  if (typeof value !== 'object' && scalars.length > 0) {
    const [types, suggestions] = [typesOf(scalars), scalars.flatMap((scalar) => scalar.enum ?? [])];
    if (types.every((type) => type === 'boolean')) return { kind: 'flag' };
    return scalars.every((scalar) => scalar.enum)
      ? { kind: 'choice', options: suggestions }
      : { kind: 'text', types, suggestions };
  }
  const nested = alternatives.find(({ type }) =>
    value === undefined ? true : type === (Array.isArray(value) ? 'array' : 'object'),
  );
  if (nested?.properties) return { kind: 'table', schema: nested };
  if (!nested || Object.values(value ?? {}).some((item) => typeof item === 'object'))
    return { kind: 'fixed' };
  return {
    kind: nested.items ? 'list' : 'map',
    types: typesOf(alternativesOf(nested.items ?? itemsOf(nested))),
  };
}

/** Returns the text that a field shows for a value. */
export function textOf(key: string, value: Value | undefined): string {
  if (Array.isArray(value)) return value.join('\n');
  if (isTable(value))
    return Object.entries(value)
      .map(([name, item]) => `${name} = ${item}`)
      .join('\n');
  const text = String(value ?? '');
  return ESCAPED_KEYS.includes(key) ? text.replaceAll('\r', '\\r').replaceAll('\n', '\\n') : text;
}

export interface Parsed {
  /** Undefined for an empty field, whose key gets its default. */
  value?: Value | undefined;
  problem?: string | undefined;
}

/**
 * Converts the text of a field. A number may be followed by one of `units`. The site checks
 * everything else.
 */
export function parseField(
  key: string,
  field: Field,
  text: string,
  units: readonly string[] = [],
): Parsed {
  if (text.trim() === '' || !('types' in field)) return {};
  if (ESCAPED_KEYS.includes(key))
    return { value: text.replaceAll('\\r', '\r').replaceAll('\\n', '\n') };
  const unit = units.find((unit) => unit !== '' && text.trimEnd().endsWith(unit));
  if (field.kind === 'text')
    return parseScalar(field.types, unit ? text.trimEnd().slice(0, -unit.length) : text);
  const lines = text.split('\n').filter((line) => line.trim() !== '');
  const pairs = lines.map((line) => (field.kind === 'list' ? ['', line] : line.split(/=(.*)/, 2)));
  if (pairs.some((pair) => pair.length < 2)) return { problem: 'Write each line like 0 = off.' };
  const items = pairs.map(([name = '', item = '']) => ({
    name: name.trim(),
    ...parseScalar(field.types, item),
  }));
  const problem = items.find((item) => item.problem)?.problem;
  if (problem) return { problem };
  return {
    value:
      field.kind === 'list'
        ? items.map(({ value = '' }) => value)
        : Object.fromEntries(items.map(({ name, value }) => [name, value])),
  };
}

function parseScalar(types: readonly string[], typed: string): Parsed {
  const text = typed.trim();
  if (types.includes('boolean') && ['true', 'false'].includes(text))
    return { value: text === 'true' };
  if (!types.includes('number') && !types.includes('integer')) return { value: text };
  const { number, problem } = parseNumber(text);
  const hasUnit = /^[+−-]?[\d.,]+\s*[^\d\s.,+−-]+$/.test(text);
  if (problem)
    return types.includes('string')
      ? { value: text }
      : { problem: hasUnit ? 'Type the number without a unit.' : problem };
  if (!types.includes('number') && !Number.isInteger(number))
    return { problem: 'Type a whole number.' };
  return { value: number };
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
  const words = text.toLowerCase().match(/[a-z0-9]+/g) ?? ['tag'];
  // A name has at most 64 characters, and its end is the most specific part.
  const stem = words.join('_').slice(-56).replace(/^_/, '');
  let name = stem;
  for (let number = 2; taken.includes(name); number++) name = `${stem}_${number}`;
  return name;
}
