// Computes the edits between two tables, and words the lines of a plan. This module does no I/O.

import type { Table, Value } from './schema';

export interface Edit {
  path: readonly string[];
  /** Undefined removes the key. */
  value: Value | undefined;
  /** Whether the edit adds an item, which must then not exist yet. */
  isNew?: boolean;
}

/** Returns the keys whose values differ. */
export function changedKeys(before: Table, after: Table): string[] {
  return Object.keys({ ...before, ...after }).filter(
    (key) => JSON.stringify(before[key]) !== JSON.stringify(after[key]),
  );
}

/** Returns one edit for each changed key, so that the other keys stay as they are. */
export function editsOf(path: readonly string[], before: Table, after: Table): Edit[] {
  return changedKeys(before, after).map((key) => ({ path: [...path, key], value: after[key] }));
}

export const toWire = ({ path, value }: Edit) => ({
  path: [...path],
  json: JSON.stringify(value) ?? '',
});

/** Returns the first new item that the plan does not add, because its name is taken. */
export function takenName(edits: readonly Edit[], changes: readonly string[]): string | undefined {
  return edits
    .find(({ path, isNew }) => isNew && !changes.includes(`+ ${path.join('.')}`))
    ?.path.at(-1);
}

/**
 * Returns the lines of a plan, with a line for each edit inside a new item. A plan names a new
 * device, but not its tags.
 */
export function withNewParts(changes: readonly string[], edits: readonly Edit[]): string[] {
  const additions = edits.map(({ path }) => `+ ${path.join('.')}`);
  return changes.flatMap((line) => [
    line,
    ...additions.filter((addition) => addition.startsWith(`${line}.`)),
  ]);
}

export interface ChangeLine {
  verb: 'Add' | 'Remove' | 'Change';
  /** Such as "alarm oven / power / high". */
  subject: string;
  /** Such as "limit: 5 → 6". */
  detail: string;
}

const NOUNS: Record<string, string> = {
  devices: 'device',
  segments: 'segment',
  notify: 'route',
  mail: 'mail server',
  watchdog: 'outside watchdog',
};

/** Words a line such as `~ devices.oven.tags.power.title: none -> "Power"`. */
export function describeChange(line: string): ChangeLine {
  const [, sign, key = '', values] = /^(.) ([^:]*)(?:: (.*))?$/s.exec(line) ?? [];
  const verb = sign === '+' ? 'Add' : sign === '-' ? 'Remove' : 'Change';
  const [table = '', ...rest] = key.split('.');
  const field = verb === 'Change' ? (rest.pop() ?? '') : '';
  const names =
    table === 'devices' ? rest.join('.').split(/\.(?:tags|alarms)\./) : [rest.join('.')];
  const noun = ['tag', 'alarm'][names.length - 2] ?? NOUNS[table] ?? table;
  const sides = values?.split(' -> ') ?? [];
  const detail =
    values === undefined ? field : `${field}: ${sides.length === 2 ? sides.join(' → ') : values}`;
  return { verb, subject: `${noun} ${names.join(' / ')}`.trim(), detail };
}
