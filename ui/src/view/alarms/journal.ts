// The journal of alarms in words, and searched. Pure.

import { formatValue } from '../../command/entry';
import { timeOf } from '../../data/journal';
import { describeAlarm } from '../../format/alarm';
import { formatUnit } from '../../format/number';
import type { AlarmJournalEntry } from '../../gen/labkeeper/v1/alarm_pb.js';
import type { Tag } from '../../gen/labkeeper/v1/site_pb.js';

const WORDS = new Map([
  ['RAISED', 'raised'],
  ['ESCALATED', 'more severe'],
  ['REALARM', 'told again'],
  ['ACK', 'acknowledged'],
  ['CLEARED', 'back to normal'],
  ['CLEARED-LATCHED', 'back to normal, latched'],
  ['RESET', 'reset'],
  ['SHELVED', 'shelved'],
  ['UNSHELVED', 'taken from the shelf'],
  ['UNSHELVED-AUTO', 'shelf ended'],
  ['SUPPRESSED', 'suppressed'],
  ['UNSUPPRESSED', 'suppressed until now'],
  ['OOS-ASKED', 'asked out of service'],
  ['OOS', 'out of service'],
  ['RTS', 'back in service'],
  ['QUALITY', 'input'],
  ['CHATTERING', 'came and went'],
  ['COMMENT', 'comment'],
  ['REMOVED', 'removed'],
]);

/** What happened; the site's own word for one that this page does not know. */
export function whatHappened({ transition }: AlarmJournalEntry): string {
  return WORDS.get(transition) ?? transition.toLowerCase();
}

/** What somebody said; of a raising, what the tag read, by its label if that has one. */
export function remarkOf({ text, value, transition }: AlarmJournalEntry, tag: Pick<Tag, 'labels' | 'unit'> | undefined): string {
  const isRaised = ['RAISED', 'ESCALATED'].includes(transition);
  const read = isRaised && value ? `${formatValue(value, tag?.labels)} ${formatUnit(tag?.unit ?? '')}`.trim() : '';
  return [read, text].filter(Boolean).join(': ');
}

/** Entries since then that have each of the words in the alarm's name, the person or what they said. `by:` looks for the person only. */
export function search(entries: readonly AlarmJournalEntry[], fromMs: number, filter: string): AlarmJournalEntry[] {
  const words = filter.toLowerCase().split(/\s+/);
  return entries.filter((entry) => {
    if (timeOf(entry) < fromMs) return false;
    const actor = entry.actor.toLowerCase();
    const all = `${entry.alarm} ${describeAlarm(entry.alarm).what} ${entry.text} ${whatHappened(entry)} ${actor}`.toLowerCase();
    return words.every((word) => (word.startsWith('by:') ? actor.startsWith(word.slice(3)) : all.includes(word)));
  });
}
