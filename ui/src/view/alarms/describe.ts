// Describes one alarm: its exceeded limit, its changes, its remaining response time and how it is
// shelved. This module does no I/O.

import type { AlarmOp } from '../../api/client';
import { isControlled } from '../../data/controlled';
import { numberOf } from '../../data/store';
import { describeLimit } from '../../format/limit';
import { formatClock, formatDay, formatDuration } from '../../format/time';
import type { AlarmOpState } from '../../state/alarms.svelte';
import type { GetClusterStatusResponse } from '../../gen/labkeeper/v1/cluster_pb.js';
import { DAY } from '../windows';
import { areaOf } from './matrix';
import type { AlarmStatus } from '../../gen/labkeeper/v1/alarm_pb.js';
import type { Alarm, AlarmClass } from '../../gen/labkeeper/v1/site_pb.js';

export const msOf = (ns: bigint | undefined): number => Number((ns ?? 0n) / 1_000_000n);

/** Formats a time as "16:18:40", or with the date if it is a day or more away. */
export function formatWhen(ms: number, nowMs: number): string {
  return Math.abs(nowMs - ms) < DAY ? formatClock(ms) : formatDay(ms);
}

/** Formats a time as "16:18", or with the date if it is a day or more away. */
export function formatMinute(ms: number, nowMs: number): string {
  return Math.abs(nowMs - ms) < DAY ? formatClock(ms).slice(0, 5) : formatDay(ms);
}

/**
 * Describes the condition, such as "above 5", or when it returned to normal. Empty if the
 * configuration is unknown.
 */
export function describeCondition(
  status: AlarmStatus,
  config: Alarm | undefined,
  nowMs: number,
): string {
  if (!status.active) return `normal since ${formatMinute(msOf(status.sinceUnixNs), nowMs)}`;
  if (config?.type === 'changed') return 'changed';
  return config ? describeLimit(config, numberOf(status.value), '', true) : '';
}

/** Describes the current occurrence, such as "occurrence 4, above 5, since 16:20:11". */
export function describeOccurrence(
  status: AlarmStatus,
  config: Alarm | undefined,
  nowMs: number,
): string {
  const condition = status.active ? describeCondition(status, config, nowMs) : 'now normal';
  const raised = `since ${formatWhen(msOf(status.raisedUnixNs), nowMs)}`;
  return [
    `occurrence ${status.occurrence}`,
    status.severity > 1 && 'more severe',
    condition,
    raised,
  ]
    .filter(Boolean)
    .join(', ');
}

/** Describes the response time and how much of it is left. Empty if none is configured. */
export function timeLeft(
  { responseTimeMs, raisedUnixNs, active }: AlarmStatus,
  nowMs: number,
): string {
  if (responseTimeMs === undefined) return '';
  const deadlineText = `${formatDuration(Number(responseTimeMs))} of the alarm`;
  const left = msOf(raisedUnixNs) + Number(responseTimeMs) - nowMs;
  if (!active) return deadlineText;
  return left > 0
    ? `${deadlineText}: ${formatDuration(left)} left`
    : `${deadlineText}: overdue by ${formatDuration(-left)}`;
}

/**
 * Returns the node that controls the alarm's segment, or "no node". Empty if the alarm has no
 * segment.
 */
export function controllingNode(
  alarm: string,
  cluster: GetClusterStatusResponse | undefined,
): string {
  const segment = cluster?.segments.find(({ name }) => name === areaOf({ alarm }));
  if (!cluster || !segment) return '';
  return isControlled(segment, cluster) ? segment.owner : 'no node';
}

/** Returns why an alarm operation failed. Empty if it succeeded or is pending. */
export function describeOpError(
  op: AlarmOpState | undefined,
  status: AlarmStatus,
  config: Alarm | undefined,
  nowMs: number,
): string {
  if (!op?.hasChanged) return op?.error ?? '';
  if (status.acknowledged) return '';
  return `The alarm has changed, and is now ${describeOccurrence(status, config, nowMs)}. Nothing was acknowledged.`;
}

const SHIFT_MS = DAY / 3;

/**
 * Returns the maximum shelving time in ms, or 0 if shelving is not allowed. An alarm without a
 * class can be shelved for one shift.
 */
export function maxShelveMs(
  config: Alarm | undefined,
  classes: Readonly<Record<string, AlarmClass>>,
): number {
  const alarmClass = classes[config?.class ?? ''];
  if (!alarmClass) return SHIFT_MS;
  return alarmClass.shelvable && !alarmClass.highlyManaged
    ? Math.min(DAY, Number(alarmClass.maxShelveMs))
    : 0;
}

/** How an alarm is shelved, suppressed or out of service, by whom and why. */
export interface Suppression {
  statusText: string;
  by: string;
  reason: string;
  /** The operation that a user can perform. Undefined if the state ends by itself. */
  op?: { name: AlarmOp; text: string; reason: string };
}

export function suppressionOf(
  { shelf, outOfService, outOfServiceAsked: requested, suppressed }: AlarmStatus,
  nowMs: number,
  condition = '',
): Suppression {
  if (outOfService) {
    const { by, reason, sinceUnixNs } = outOfService;
    const op = { name: 'return-to-service', text: 'Return to service', reason: '' } as const;
    return { statusText: `since ${formatWhen(msOf(sinceUnixNs), nowMs)}`, by, reason, op };
  }
  if (suppressed)
    return {
      statusText: 'suppressed',
      by: '',
      reason: condition
        ? `Suppressed by ${condition}, or by a takeover.`
        : 'Suppressed by a site rule or a takeover.',
    };
  if (shelf) {
    const { by, reason, untilUnixNs, oneShot } = shelf;
    const until = msOf(untilUnixNs);
    const left = `${formatDuration(Math.max(0, until - nowMs))} left, until ${formatMinute(until, nowMs)}`;
    const op = { name: 'unshelve', text: 'Unshelve', reason: '' } as const;
    return { statusText: oneShot ? `${left} or until it clears` : left, by, reason, op };
  }
  const { by = '', reason = '' } = requested ?? {};
  return {
    statusText: 'requested: another user must agree',
    by,
    reason,
    op: { name: 'out-of-service', text: 'Agree', reason: `agreed with ${by}: ${reason}` },
  };
}
