// Summarizes a list of alarms: counts by priority, the number of unacknowledged alarms, and the
// worst alarm of each tag. This module does no I/O.

import { priorityOf, type Priority, PRIORITIES } from '../format/alarm';
import type { AlarmStatus } from '../gen/labkeeper/v1/alarm_pb.js';
import { tagsOfAlarm } from './alarm-equipment';

export interface AlarmSummary {
  /** Annunciated alarms by priority. */
  counts: readonly { priority: Priority; count: number }[];
  unacknowledged: number;
  shelved: number;
}

/**
 * Checks whether an alarm needs attention: it is not normal, shelved, suppressed or out of service.
 */
export function isAnnunciated({ state }: AlarmStatus): boolean {
  return !['normal', 'shelved', 'suppressed', 'out_of_service'].includes(state);
}

/** Returns the alarms that look normal only because they cannot be evaluated. */
export function unevaluatedOf(alarms: readonly AlarmStatus[]): readonly AlarmStatus[] {
  return alarms.filter(
    ({ state, badQuality, priority }) =>
      state === 'normal' && badQuality !== '' && priorityOf(priority) !== undefined,
  );
}

/** Returns the headline for a list without annunciated alarms. */
export function quietTitleOf(alarms: readonly AlarmStatus[]): string {
  const count = unevaluatedOf(alarms).length;
  return count === 0
    ? 'Nothing needs attention.'
    : `${count} ${count === 1 ? 'alarm' : 'alarms'} cannot be evaluated.`;
}

/**
 * Returns the annunciated alarms with the active ones first, then by priority, then unacknowledged
 * first, then oldest first.
 */
export function worstFirst(alarms: readonly AlarmStatus[]): readonly AlarmStatus[] {
  const rank = ({ priority, acknowledged, active, raisedUnixNs = 0n }: AlarmStatus) =>
    [!active, priorityOf(priority) ?? PRIORITIES.length + 1, acknowledged, raisedUnixNs].map(
      Number,
    );
  const ranked = alarms.filter(isAnnunciated).map((alarm) => ({ alarm, rank: rank(alarm) }));
  const order = (a: readonly number[], b: readonly number[]) =>
    a.reduce((found, each, at) => found || each - (b[at] ?? 0), 0);
  return ranked.sort((a, b) => order(a.rank, b.rank)).map(({ alarm }) => alarm);
}

/**
 * Checks whether an alarm has escalated since the user saw it: it is a new occurrence, or has a
 * higher severity.
 */
export function hasEscalated(now: AlarmStatus, seen: AlarmStatus): boolean {
  return now.occurrence !== seen.occurrence || now.severity > seen.severity;
}

export function summaryOf(alarms: readonly AlarmStatus[]): AlarmSummary {
  const annunciated = alarms.filter(isAnnunciated);
  return {
    counts: PRIORITIES.map((priority) => ({
      priority,
      count: annunciated.filter((alarm) => priorityOf(alarm.priority) === priority).length,
    })),
    unacknowledged: annunciated.filter(({ acknowledged }) => !acknowledged).length,
    shelved: alarms.filter(({ state }) => state === 'shelved').length,
  };
}

/** Returns the most urgent annunciated alarm of each tag. */
export function worstByTag(alarms: readonly AlarmStatus[]): ReadonlyMap<string, AlarmStatus> {
  const mildestFirst = [...worstFirst(alarms)].reverse();
  return new Map(mildestFirst.flatMap((alarm) => tagsOfAlarm(alarm).map((tag) => [tag, alarm])));
}
