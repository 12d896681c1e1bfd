// Lists the keys of a table for a form, and puts them into groups. A key of a nested table has a
// dotted name, such as `limits.min`. This module does no I/O.

import { isTable, notationsOf, type Schema, type Table, type Value } from './schema';

export interface Key {
  name: string;
  schema: Schema;
  /** Whether its table needs it. */
  isRequired: boolean;
}

/** Where a form shows its keys. An entry also stands for all keys of the table with that name. */
export interface Layout {
  /** The keys that are always in view. */
  main: readonly string[];
  /** The keys of each closed group, by its title. */
  groups: Record<string, readonly string[]>;
  /** The keys that the form edits in another way, or that have a form of their own. */
  elsewhere: readonly string[];
}

/** What a form knows about one of its fields, beyond the schema. */
export interface Custom {
  label?: string;
  hint?: string;
  example?: string;
  /** Replaces the key's schema with a narrower one. */
  schema?: Schema;
  /** The values to choose from, with their texts. */
  options?: readonly (readonly [value: string | number | boolean, text: string])[];
  /** What an empty field means. */
  placeholder?: string;
  suggestions?: readonly string[];
  /** The spellings of the unit that may follow a number. The label shows the first one. */
  units?: readonly string[];
  isRequired?: boolean;
}

/** Returns the keys of a table, with those of its nested tables. */
export function keysOf(table: Schema): Key[] {
  return (table['x-order'] ?? Object.keys(table.properties ?? {})).flatMap((name) => {
    const schema = table.properties?.[name] ?? {};
    const [first, second] = notationsOf(schema);
    if (first?.kind === 'table' && !second)
      return keysOf(first.schema).map((key) => ({ ...key, name: `${name}.${key.name}` }));
    return [{ name, schema, isRequired: table.required?.includes(name) ?? false }];
  });
}

export const isUnder = (name: string, entry: string) =>
  name === entry || name.startsWith(`${entry}.`);

/** Returns the keys that the entries name, in the order of the entries. */
export function pickKeys(keys: readonly Key[], entries: readonly string[]): Key[] {
  return [...new Set(entries.flatMap((entry) => keys.filter(({ name }) => isUnder(name, entry))))];
}

/** Returns the groups with their keys. A key that the layout omits is in a last group. */
export function groupsOf(schema: Schema, layout: Layout): { title: string; keys: Key[] }[] {
  let rest = keysOf(schema);
  const take = (entries: readonly string[]) => {
    const taken = pickKeys(rest, entries);
    rest = rest.filter((key) => !taken.includes(key));
    return taken;
  };

  take([...layout.main, ...layout.elsewhere]);
  const groups = Object.entries(layout.groups).map(([title, entries]) => ({
    title,
    keys: take(entries),
  }));
  return [...groups, { title: 'Other', keys: rest }].filter(({ keys }) => keys.length > 0);
}

export function valueAt(table: Table, name: string): Value | undefined {
  let value: Value | undefined = table;
  for (const part of name.split('.')) value = isTable(value) ? value[part] : undefined;
  return value;
}

export const isEmpty = (table: Table) => Object.values(table).every((item) => item === undefined);

/** Returns a table with one key changed. A nested table goes away with its last key. */
export function withValue(table: Table, name: string, value: Value | undefined): Table {
  const [first = '', ...rest] = name.split('.');
  if (rest.length === 0) return { ...table, [first]: value };

  const old = table[first];
  const nested = withValue(isTable(old) ? old : {}, rest.join('.'), value);
  return { ...table, [first]: isEmpty(nested) ? undefined : nested };
}
