// Computes an indicator's scale from a tag's configuration, with its normal range and alarm limits.
// This module does no I/O.

import { priorityOf, type Priority } from '../format/alarm';
import type { Alarm, Tag } from '../gen/labkeeper/v1/site_pb.js';

/** An alarm limit. */
export interface Bound {
  at: number;
  side: 'above' | 'below';
  priority: Priority;
  /** Whether a plot's axis includes it, however far it is from the data. */
  isAlwaysShown?: boolean;
}

export interface Scale {
  /** Ends of the scale. */
  min: number;
  max: number;
  /** Whether the scale is logarithmic. */
  log?: true;
  /** The range without alarms. Undefined if no limit alarms are configured. */
  normal: readonly [number, number] | undefined;
  bounds: readonly Bound[];
}

/** Returns a tag's scale, or undefined if its configuration has no usable limits. */
export function scaleOf({
  limits,
  alarms,
  display,
}: Pick<Tag, 'limits' | 'alarms' | 'display'>): Scale | undefined {
  const bounds = alarms.flatMap(boundsOf);
  const above = bounds.filter(({ side }) => side === 'above').map(({ at }) => at);
  const below = bounds.filter(({ side }) => side === 'below').map(({ at }) => at);
  const ends = limits ? [limits.min, limits.max] : [];
  const [lowest, highest] = [
    Math.min(...ends, ...above, ...below),
    Math.max(...ends, ...above, ...below),
  ];
  const derived = limits
    ? ([lowest, highest] as const)
    : widened(lowest, highest, above.length > 0, below.length > 0);
  const [min, max] = [display?.min ?? derived[0], display?.max ?? derived[1]];
  if (!(Number.isFinite(max - min) && min < max)) return undefined;
  const normal =
    bounds.length > 0 ? ([Math.max(min, ...below), Math.min(max, ...above)] as const) : undefined;
  return { min, max, normal, bounds, ...(display?.log && min > 0 && { log: true }) };
}

/** Returns the position of a value on a scale, from 0 to 1. */
export function positionOn({ min, max, log }: Scale, value: number): number {
  const position = log
    ? Math.log(Math.max(value, min) / min) / Math.log(max / min)
    : (value - min) / (max - min);
  return Math.max(0, Math.min(1, position));
}

/** Adds a margin beyond the outer alarm limits, for a tag without setpoint limits. */
function widened(
  lowest: number,
  highest: number,
  hasHighLimit: boolean,
  hasLowLimit: boolean,
): [number, number] {
  const margin = (highest - lowest) / 2;
  if (hasHighLimit && hasLowLimit && margin > 0) return [lowest - margin, highest + margin];
  // Limits on one side give only the magnitude. The scale runs from zero to a little above the high
  // limits, or well above the low limits.
  const size = Math.abs(hasHighLimit ? lowest : highest) || 1;
  return [
    lowest - (Math.abs(lowest) || 1),
    highest + (hasHighLimit ? margin || size / 2 : size * 2),
  ];
}

function boundsOf({ type, limit, lolo, lo, hi, hihi, priority: priorityName }: Alarm): Bound[] {
  const priority = priorityOf(priorityName);
  if (!priority) return [];
  const bound = (side: Bound['side'], at: number | undefined): Bound[] =>
    at === undefined ? [] : [{ at, side, priority }];
  if (type === 'levels')
    return [
      ...bound('below', lolo),
      ...bound('below', lo),
      ...bound('above', hi),
      ...bound('above', hihi),
    ];
  if (type === 'hi' || type === 'hihi') return bound('above', limit);
  return type === 'lo' || type === 'lolo' ? bound('below', limit) : [];
}
