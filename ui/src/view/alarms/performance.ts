// Computes the alarm performance metrics of EEMUA 191 and ISA-18.2 from the journal. This module
// does no I/O.
//
// A "new" alarm was raised and announced. Shelved, suppressed and rate-limited occurrences do not
// count.

import { type Priority, PRIORITIES, priorityOf } from '../../format/alarm';
import type { Span } from '../../data/series';
import type { AlarmJournalEntry, AlarmStatus } from '../../gen/labkeeper/v1/alarm_pb.js';
import { isAnnunciated } from '../../data/alarms';
import { timeOf } from '../../data/journal';

const MINUTE = 60_000;
export const TEN_MINUTES = 10 * MINUTE;
/**
 * A flood begins at this many new alarms in ten minutes, and ends below `FLOOD_ENDS_BELOW`. The
 * site uses the same thresholds.
 */
export const FLOOD_BEGINS_AT = 10;
const FLOOD_ENDS_BELOW = 5;
/** An alarm that is raised this often within a minute is chattering. */
const CHATTER_COUNT = 3;
const STALE_MS = 1440 * MINUTE;
const TOP_COUNT = 10;
/**
 * Targets for one operator: the average number of new alarms per ten minutes, and each priority's
 * share in percent.
 */
export const RATE_MAX = 1;
export const TARGETS: Record<Priority, number> = { 1: 1, 2: 5, 3: 15, 4: 80 };

export interface AlarmMetrics {
  /** New alarms. */
  count: number;
  /** Average per ten minutes. */
  rate: number;
  /** The count in each ten-minute period, oldest first. */
  perPeriod: readonly number[];
  /** Number of ten-minute periods with a flood. */
  floods: number;
  /** Each priority's share, in percent. */
  split: readonly { priority: Priority; percent: number }[];
  /** The most frequent alarms. */
  top: readonly { alarm: string; count: number }[];
  /** Alarms that were raised three times in a minute. */
  chattering: readonly string[];
  /** Alarms that have been active for more than a day. */
  stale: readonly AlarmStatus[];
}

export interface Flood {
  /** When its first alarm was raised (UTC, ms). */
  beganMs: number;
  first: string;
  count: number;
  /** The area with the most alarms, and their number. */
  area: string;
  areaCount: number;
}

/** Returns the journal entries for new alarms. */
export function newAlarms(journal: readonly AlarmJournalEntry[]): AlarmJournalEntry[] {
  return journal.filter(({ transition, announced }) => transition === 'RAISED' && announced);
}

/**
 * Computes the metrics of a time span. `journal` is sorted newest first, and `alarms` is the alarm
 * list at the span's end.
 */
export function metricsOf(
  journal: readonly AlarmJournalEntry[],
  alarms: readonly AlarmStatus[],
  { from, to }: Span,
): AlarmMetrics {
  const inSpan = journal.filter((entry) => timeOf(entry) >= from && timeOf(entry) < to);
  const raised = newAlarms(inSpan);
  const perPeriod = new Array<number>(Math.max(1, Math.ceil((to - from) / TEN_MINUTES))).fill(0);
  for (const entry of raised) perPeriod[Math.floor((timeOf(entry) - from) / TEN_MINUTES)]! += 1;
  const percentOf = (priority: Priority) =>
    raised.length === 0
      ? 0
      : (100 * raised.filter((entry) => priorityOf(entry.priority) === priority).length) /
        raised.length;
  return {
    count: raised.length,
    rate: (raised.length * TEN_MINUTES) / (to - from),
    perPeriod,
    floods: perPeriod.filter((count) => count >= FLOOD_BEGINS_AT).length,
    split: PRIORITIES.map((priority) => ({ priority, percent: percentOf(priority) })),
    top: tally(raised.map(({ alarm }) => alarm)).slice(0, TOP_COUNT),
    chattering: chatteringAlarms(inSpan),
    stale: alarms.filter(
      (alarm) =>
        isAnnunciated(alarm) &&
        alarm.active &&
        to - Number((alarm.raisedUnixNs ?? 0n) / 1_000_000n) > STALE_MS,
    ),
  };
}

/**
 * Returns the alarms that were raised three times within a minute, or that the site reports as
 * chattering.
 */
export function chatteringAlarms(journal: readonly AlarmJournalEntry[]): string[] {
  const times = new Map<string, number[]>();
  const found = new Set<string>();
  for (const entry of journal) {
    if (entry.transition === 'CHATTERING') found.add(entry.alarm);
    if (entry.transition !== 'RAISED') continue;
    const recentTimes = [...(times.get(entry.alarm) ?? []), timeOf(entry)].slice(-CHATTER_COUNT);
    times.set(entry.alarm, recentTimes);
    if (recentTimes.length === CHATTER_COUNT && (recentTimes[0] ?? 0) - timeOf(entry) < MINUTE)
      found.add(entry.alarm);
  }
  return [...found].sort();
}

/** Returns the current flood, if there is one. */
export function floodOf(journal: readonly AlarmJournalEntry[], nowMs: number): Flood | undefined {
  const raised = newAlarms(journal).reverse();
  const times = raised.map(timeOf);
  let first: number | undefined;
  let oldest = 0;
  times.forEach((time, at) => {
    while ((times[oldest] ?? time) <= time - TEN_MINUTES) oldest += 1;
    const recent = at - oldest + 1;
    if (recent - 1 < FLOOD_ENDS_BELOW) first = undefined;
    if (recent >= FLOOD_BEGINS_AT) first ??= oldest;
  });
  const hasEnded = times.filter((time) => time > nowMs - TEN_MINUTES).length < FLOOD_ENDS_BELOW;
  const firstEntry = raised[first ?? -1];
  if (hasEnded || !firstEntry) return undefined;
  const inFlood = raised.slice(first);
  const [busiestArea] = tally(inFlood.map(({ alarm }) => alarm.slice(0, alarm.indexOf('/'))));
  return {
    beganMs: timeOf(firstEntry),
    first: firstEntry.alarm,
    count: inFlood.length,
    area: busiestArea?.alarm ?? '',
    areaCount: busiestArea?.count ?? 0,
  };
}

/** Counts each name, most frequent first. */
function tally(names: readonly string[]): { alarm: string; count: number }[] {
  const counts = new Map<string, number>();
  for (const name of names) counts.set(name, (counts.get(name) ?? 0) + 1);
  return [...counts]
    .map(([alarm, count]) => ({ alarm, count }))
    .sort((a, b) => b.count - a.count || a.alarm.localeCompare(b.alarm, 'en'));
}
