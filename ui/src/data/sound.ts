// Alarm sounds. The most urgent unacknowledged alarm sounds repeatedly. Each priority has its own
// tune: a more urgent one has more tones, a higher pitch and a shorter interval. This module does
// no I/O.

import { priorityOf, type Priority } from '../format/alarm';
import type { AlarmStatus } from '../gen/labkeeper/v1/alarm_pb.js';
import { isAnnunciated } from './alarms';

/** A sequence of tones, in Hz. 0 is a rest of the same length. */
export interface TonePattern {
  tones: readonly number[];
  /** Repeat interval, in ms. */
  everyMs: number;
}

export const TONE_PATTERNS: Record<Priority, TonePattern> = {
  1: { tones: [988, 0, 988, 0, 988, 0, 1319], everyMs: 2_000 },
  2: { tones: [784, 784, 0, 587, 587], everyMs: 5_000 },
  3: { tones: [523, 523, 523], everyMs: 15_000 },
  4: { tones: [392], everyMs: 60_000 },
};

/**
 * How long alarms stay silenced, in ms. This is long enough for a conversation, but too short to
 * forget the alarm.
 */
export const SILENCE_MS = 60_000;

/** Silences this priority and less urgent ones until `untilMs` (site time, UTC). */
export interface Silence {
  priority: Priority;
  untilMs: number;
}

/** Returns the priority that should sound, or undefined if all alarms are acknowledged. */
export function soundingPriority(alarms: readonly AlarmStatus[]): Priority | undefined {
  const unacknowledged = alarms
    .filter((alarm) => isAnnunciated(alarm) && !alarm.acknowledged)
    .flatMap(({ priority }) => priorityOf(priority) ?? []);
  return unacknowledged.length === 0 ? undefined : (Math.min(...unacknowledged) as Priority);
}

/** Checks whether a silence applies. It does not apply to a more urgent priority. */
export function isSilenced(
  priority: Priority,
  silence: Silence | undefined,
  nowMs: number,
): boolean {
  return silence !== undefined && nowMs < silence.untilMs && priority >= silence.priority;
}
