// Formats and searches alarm journal entries. This module does no I/O.

import { formatMeasured } from '../../command/entry';
import { timeOf } from '../../data/journal';
import { describeAlarm } from '../../format/alarm';
import { formatUnit } from '../../format/number';
import type { AlarmJournalEntry } from '../../gen/labkeeper/v1/alarm_pb.js';
import type { Site, Tag } from '../../gen/labkeeper/v1/site_pb.js';

const TRANSITION_LABELS = new Map([
  ['RAISED', 'raised'],
  ['ESCALATED', 'more severe'],
  ['REALARM', 're-alarmed'],
  ['ACK', 'acknowledged'],
  ['CLEARED', 'back to normal'],
  ['CLEARED-LATCHED', 'back to normal, latched'],
  ['RESET', 'reset'],
  ['SHELVED', 'shelved'],
  ['UNSHELVED', 'unshelved'],
  ['UNSHELVED-AUTO', 'shelving expired'],
  ['SUPPRESSED', 'suppressed'],
  ['UNSUPPRESSED', 'unsuppressed'],
  ['OOS-ASKED', 'out of service requested'],
  ['OOS', 'out of service'],
  ['RTS', 'back in service'],
  ['QUALITY', 'input'],
  ['CHATTERING', 'chattering'],
  ['COMMENT', 'comment'],
  ['REMOVED', 'removed'],
]);

/** Returns a label for the entry's transition. An unknown transition is shown by its name. */
export function describeTransition({ transition }: AlarmJournalEntry): string {
  return TRANSITION_LABELS.get(transition) ?? transition.toLowerCase();
}

/** Returns the entry's text. For a raised alarm, the tag's value or label comes first. */
export function describeEntry(
  { text, value, transition }: AlarmJournalEntry,
  tag: Pick<Tag, 'labels' | 'unit' | 'display'> | undefined,
): string {
  const isRaised = ['RAISED', 'ESCALATED'].includes(transition);
  const valueText =
    isRaised && value ? `${formatMeasured(value, tag)} ${formatUnit(tag?.unit ?? '')}`.trim() : '';
  return [valueText, text].filter(Boolean).join(': ');
}

/**
 * Returns the entries since `fromMs` that contain each word in the alarm's name, the user or the
 * text. `by:` matches only the user.
 */
export function search(
  entries: readonly AlarmJournalEntry[],
  fromMs: number,
  filter: string,
  site?: Site,
): AlarmJournalEntry[] {
  const words = filter.toLowerCase().split(/\s+/);
  return entries.filter((entry) => {
    if (timeOf(entry) < fromMs) return false;
    const actor = entry.actor.toLowerCase();
    const searchText =
      `${entry.alarm} ${describeAlarm(entry.alarm, site).displayName} ${entry.text} ${describeTransition(entry)} ${actor}`.toLowerCase();
    return words.every((word) =>
      word.startsWith('by:') ? actor.startsWith(word.slice(3)) : searchText.includes(word),
    );
  });
}
