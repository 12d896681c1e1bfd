// Words a change of the configuration for its review: each item with its values, and for an edit
// only the values that change. This module does no I/O.

import { formatUnit } from '../../format/number';
import type { ChangedItem, SiteVersion } from '../../gen/labkeeper/v1/site_edit_pb.js';
import type { UndoneEdit } from '../../gen/labkeeper/v1/site_pb.js';
import { type ChangeLine, describeChange } from './edits';
import { isTable, labelOf, type Table, textOf, type Value } from './schema';

export interface ChangedValue {
  label: string;
  /** Such as "0.1", or "5 → 6". It is empty if the values are not recorded. */
  text: string;
}

export interface ReviewedItem extends Pick<ChangeLine, 'verb' | 'subject'> {
  values: ChangedValue[];
}

type Item = Pick<ChangedItem, 'path' | 'oldJson' | 'newJson'>;

const NOT_SET = 'not set';
/** The keys of a tag whose numbers have the tag's unit. */
const KEYS_WITH_UNIT = ['limits.min', 'limits.max', 'valid.min', 'valid.max', 'safe', 'deadband'];
/** The length of a code's digest that tells two versions apart. */
const DIGEST_LENGTH = 8;

/** Returns the key of a line such as `~ devices.oven.poll: 1s -> 2s`. */
const keyOf = (line: string) => line.slice(2).split(':', 1)[0] ?? '';

/** Describes the items. A line that has no item, as in a stored version, is described by itself. */
export function reviewedItems(lines: readonly string[], items: readonly Item[]): ReviewedItem[] {
  const paths = new Set(items.map(({ path }) => path.join('.')));
  const otherLines = lines.filter((line) => !paths.has(itemPathOf(line)));
  return [...items.map(describeItem), ...otherLines.map(describeLine)];
}

function itemPathOf(line: string): string {
  const pattern =
    /^(?:site|mail|watchdog|devices\.[^.]+\.tags\.[^.]+(?:\.alarms\.[^.]+)?|[^.]+\.[^.]+)/;
  return pattern.exec(keyOf(line))?.[0] ?? '';
}

function describeItem({ path, oldJson, newJson }: Item): ReviewedItem {
  const { subject } = describeChange(`+ ${path.join('.')}`);
  const [before, after] = [oldJson, newJson].map((json) => JSON.parse(json || '{}') as Table) as [
    Table,
    Table,
  ];

  // The table of the site exists even while it has no key.
  if ((oldJson && newJson) || path[0] === 'site')
    return { verb: 'Change', subject, values: differences(before, after) };

  const isRemovedDevice = !newJson && path[0] === 'devices' && path.length === 2;
  const texts = isRemovedDevice ? [] : [...textsOf(newJson ? after : before)];
  return {
    verb: newJson ? 'Add' : 'Remove',
    subject,
    values: texts.map(([key, text]) => ({ label: labelOf(key), text })),
  };
}

function differences(before: Table, after: Table): ChangedValue[] {
  // The alarms of a changed tag are items of their own.
  const old = textsOf({ ...before, alarms: undefined });
  const next = textsOf({ ...after, alarms: undefined });

  return [...new Set([...next.keys(), ...old.keys()])]
    .filter((key) => old.get(key) !== next.get(key))
    .map((key) => ({
      label: labelOf(key),
      text: `${old.get(key) ?? NOT_SET} → ${next.get(key) ?? NOT_SET}`,
    }));
}

/** Returns the text of each value of a table, by its dotted key. */
function textsOf(table: Table): Map<string, string> {
  const unit = typeof table['unit'] === 'string' ? formatUnit(table['unit']) : '';
  const texts = new Map<string, string>();

  function add(key: string, value: Value | undefined): void {
    if (value === undefined || key === 'name') return;

    if (isTable(value)) {
      for (const [name, part] of Object.entries(value)) add(`${key}.${name}`, part);
    } else if (key === 'alarms' && Array.isArray(value)) {
      for (const alarm of value.filter(isTable))
        texts.set(`alarm ${alarm['name']}`, summaryOf(alarm));
    } else if (Array.isArray(value)) {
      const parts = value.map((part) => (isTable(part) ? `(${summaryOf(part)})` : String(part)));
      texts.set(key, parts.join(', '));
    } else if (key === 'unit') texts.set(key, unit);
    else if (key === 'digest') texts.set(key, String(value).slice(0, DIGEST_LENGTH));
    else if (typeof value === 'number' && KEYS_WITH_UNIT.includes(key))
      texts.set(key, `${value} ${unit}`.trim());
    else texts.set(key, textOf(key.split('.').at(-1) ?? '', value));
  }

  for (const [key, value] of Object.entries(table)) add(key, value);
  return texts;
}

const summaryOf = (table: Table) =>
  [...textsOf(table)].map(([key, text]) => `${labelOf(key).toLowerCase()} ${text}`).join(', ');

function describeLine(line: string): ReviewedItem {
  const path = itemPathOf(line);
  const { subject } = describeChange(`+ ${path}`);
  const { verb, detail } = describeChange(line);
  if (verb !== 'Change') return { verb, subject, values: [] };

  const key = keyOf(line).slice(path.length + 1);
  const text = /: (.*)$/s.exec(detail)?.[1] ?? '';
  const levels = key === 'limit' ? changedLevels(text) : [];
  return { verb, subject, values: levels.length > 0 ? levels : [{ label: labelOf(key), text }] };
}

/** Compares the sides of `hi 30 hihi 35 → hi 10 hihi 35`. Other texts have no levels. */
function changedLevels(text: string): ChangedValue[] {
  const sides = text.split(' → ');
  if (!sides.every((side) => /^((lolo|lo|hi|hihi) \S+ ?)+$/.test(side))) return [];

  const [before = {}, after = {}] = sides.map((side) =>
    Object.fromEntries([...side.matchAll(/(\w+) (\S+)/g)].map(([, key, limit]) => [key, limit])),
  );
  return differences(before, after);
}

/** Returns the users who have changed an item, or a part of it, after the version `seen`. */
export function authorsOf(
  versions: readonly Pick<SiteVersion, 'number' | 'actor' | 'changes' | 'changeCount'>[],
  seen: bigint,
  path: readonly string[],
): string[] {
  const item = `${path.join('.')}.`;
  const isAboutItem = (line: string) => {
    const key = `${keyOf(line)}.`;
    return key.startsWith(item) || item.startsWith(key);
  };

  // A long version keeps only its first lines, so it may have changed any item.
  const changing = versions.filter(
    ({ number, changes, changeCount }) =>
      number > seen && (changes.some(isAboutItem) || changeCount > changes.length),
  );
  return [...new Set(changing.map(({ actor }) => actor))].filter(Boolean);
}

export interface ReplacedVersion extends Pick<UndoneEdit, 'version' | 'actor' | 'timeUnixNs'> {
  subjects: string[];
}

/** Groups the edits of other users that a change replaces by their version. */
export function replacedVersions(
  edits: readonly Pick<UndoneEdit, 'change' | 'version' | 'actor' | 'timeUnixNs'>[],
  ownName: string,
): ReplacedVersion[] {
  const versions = new Map<bigint, ReplacedVersion>();
  for (const { change, version, actor, timeUnixNs } of edits) {
    if (actor === ownName) continue;

    const replaced = versions.get(version) ?? { version, actor, timeUnixNs, subjects: [] };
    const { subject } = describeLine(change);
    if (!replaced.subjects.includes(subject)) replaced.subjects.push(subject);
    versions.set(version, replaced);
  }
  return [...versions.values()];
}
