// Describes an alarm's limit, as text that follows the value: "5.62 K, above 5 K".

import { formatValue } from '../command/entry';
import type { Bound } from '../data/bands';
import type { Alarm } from '../gen/labkeeper/v1/site_pb.js';
import { formatBound, formatUnit } from './number';
import { formatSpan } from './time';

/** A limit, and on which side of it the value is. */
export type ExceededLimit = Pick<Bound, 'at' | 'side'>;

/**
 * Returns the outermost limit that `value` exceeds. While the alarm is active, a value within the
 * deadband counts as exceeding the nearest limit. Returns undefined for alarm types without a
 * single limit.
 */
export function exceededLimit(
  { type, limit, lolo, lo, hi, hihi }: Alarm,
  value: number,
  isActive = false,
): ExceededLimit | undefined {
  if (type === 'hi' || type === 'hihi') return { side: 'above', at: limit };
  if (type === 'lo' || type === 'lolo') return { side: 'below', at: limit };
  if (type !== 'levels') return undefined;
  const isExceeded = { above: (at: number) => value >= at, below: (at: number) => value <= at };
  const levels = [hihi, hi, lolo, lo].flatMap((at, i) =>
    at === undefined ? [] : [{ side: i < 2 ? ('above' as const) : ('below' as const), at }],
  );
  const exceeded = levels.find(({ side, at }) => isExceeded[side](at));
  if (exceeded || !isActive || Number.isNaN(value)) return exceeded;
  return levels.sort((a, b) => Math.abs(a.at - value) - Math.abs(b.at - value))[0];
}

/**
 * Describes an alarm's limit, with the unit if one is given. Returns an empty string if the alarm
 * has no limit.
 */
export function describeLimit(alarm: Alarm, value: number, unit = '', isActive = false): string {
  const withUnit = (limit: number) => `${formatBound(limit)} ${formatUnit(unit)}`.trim();
  const exceeded = exceededLimit(alarm, value, isActive);
  if (exceeded) return `${exceeded.side} ${withUnit(exceeded.at)}`;
  const { type, limit, timeMs } = alarm;
  switch (type) {
    case 'levels':
      return describeNormal(alarm, withUnit);
    case 'deviation':
      return `more than ${withUnit(limit)} from ${alarm.from || 'its setpoint'}`;
    case 'rate':
      return `more than ${withUnit(limit)} a second`;
    case 'discrepancy':
      return `more than ${withUnit(limit)} from the written value`;
    case 'equals':
      return `is ${formatValue(alarm.value)}`;
    case 'stale':
      return `no reading for ${formatSpan(Number(timeMs))}`;
    case 'expression':
      return alarm.expr;
    default:
      return '';
  }
}

/** Describes the normal range of an alarm with several levels. */
function describeNormal(
  { lolo, lo, hi, hihi }: Alarm,
  withUnit: (limit: number) => string,
): string {
  const [from, to] = [lo ?? lolo, hi ?? hihi];
  if (from === undefined) return to === undefined ? '' : `normal up to ${withUnit(to)}`;
  return to === undefined
    ? `normal from ${withUnit(from)}`
    : `normal from ${formatBound(from)} to ${withUnit(to)}`;
}
