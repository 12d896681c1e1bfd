// Selects and exports logbook entries. The export has the same keys and columns as
// `labkeeper logbook export`. This module does no I/O.

import { parseLocalInput, startOfDay } from '../../format/time';
import type { LogbookEntry, NoteContent } from '../../gen/labkeeper/v1/logbook_pb.js';
import { csvOf } from '../audit/export';

/**
 * Returns the device's name in "device", "segment/device" or "segment/device/tag". Device names are
 * unique in a site.
 */
export function deviceOf(path: string): string {
  return path.split('/')[1] ?? path;
}

/** Returns the notes that are about the device of one of these tags or devices. */
export function notesOfDevices(
  notes: readonly LogbookEntry[],
  paths: readonly string[],
): LogbookEntry[] {
  const devices = new Set(paths.map(deviceOf));
  return notes.filter(({ content }) => content?.about.some((path) => devices.has(deviceOf(path))));
}

/**
 * Converts the tags and globs of a card to names that a node accepts, by cutting each before its
 * first part with a wildcard.
 */
export function subjectsOf(patterns: readonly string[]): string[] {
  const names = patterns.map((pattern) => {
    const parts = pattern.split('/');
    const wildcard = parts.findIndex((part) => /[*?]/.test(part));
    if (wildcard === 0 && parts[0] === '*' && /^[^*?]+$/.test(parts[1] ?? ''))
      return parts[1] ?? '';
    return parts.slice(0, wildcard < 0 ? undefined : wildcard).join('/');
  });
  // An empty list selects all notes.
  return names.includes('') ? [] : [...new Set(names)];
}

/**
 * Folds the commands of each restore into one item, at the place of its latest command. Every other
 * entry is an item of its own.
 */
export function foldRestores(
  entries: readonly LogbookEntry[],
): [LogbookEntry, ...LogbookEntry[]][] {
  const items = new Map<bigint | LogbookEntry, [LogbookEntry, ...LogbookEntry[]]>();
  for (const entry of entries) {
    const key = entry.restore || entry;
    if (!items.get(key)?.push(entry)) items.set(key, [entry]);
  }
  return [...items.values()];
}

/**
 * Returns the period from the start of one day to the end of another, in the chosen zone. An empty
 * day leaves that end open.
 */
export function periodOf(
  firstDay: string,
  lastDay: string,
): { from?: number; to?: number; error: string } {
  const [from, last] = [parseLocalInput(firstDay), parseLocalInput(lastDay)];
  if ((firstDay && Number.isNaN(from)) || (lastDay && Number.isNaN(last)))
    return { error: 'This is not a date. Choose a day.' };
  if (from > last) return { error: 'The first day must not be after the last day.' };
  return { ...(firstDay && { from }), ...(lastDay && { to: startOfDay(last, 1) }), error: '' };
}

/** Returns one JSON object per line. `entries` are newest first, and the result is oldest first. */
export function toJsonl(entries: readonly LogbookEntry[]): string {
  const lines = entries.map((entry) => {
    const { kind, number, author, pinned, detail } = entry;
    const earlier = versionsOf(entry);
    const revision = earlier.length;
    return `${JSON.stringify({ kind, number: Number(number), revision, author, pinned, detail, ...earlier.pop(), earlier })}\n`;
  });
  return lines.reverse().join('');
}

export const isTimeColumn = (title: string) => ['time', 'end', 'written'].includes(title);

/** Returns one row for each version. `entries` are newest first, and the result is oldest first. */
export function toCsv(entries: readonly LogbookEntry[]): string {
  const rows = [...entries].reverse().flatMap((entry) =>
    versionsOf(entry).map(({ time, end, written_by, written, about, text, trend }, index) => {
      const { kind, number, pinned, detail } = entry;
      return {
        time,
        end,
        kind,
        number,
        revision: index + 1,
        written_by,
        written,
        about: about.join(' '),
        pinned,
        text,
        detail,
        trend,
      };
    }),
  );
  return csvOf(rows);
}

function versionsOf({ earlier, content, writtenBy, writtenUnixMs }: LogbookEntry) {
  const timeOf = (ms: bigint) => new Date(Number(ms)).toISOString();
  return [...earlier, { content, author: writtenBy, writtenUnixMs }].map((version) => {
    const {
      atUnixMs = 0n,
      endUnixMs,
      text = '',
      about = [],
      trend = '',
    }: Partial<NoteContent> = version.content ?? {};
    const end = endUnixMs === undefined ? null : timeOf(endUnixMs);
    return {
      time: timeOf(atUnixMs),
      end,
      text,
      about,
      trend,
      written_by: version.author,
      written: timeOf(version.writtenUnixMs),
    };
  });
}
