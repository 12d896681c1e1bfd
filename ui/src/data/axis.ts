// Computes the value range of a plot. This module does no I/O.

import type { Bound } from './bands';

export interface Axis {
  bottom: number;
  top: number;
  /** Whether the axis is logarithmic, as for a pressure that falls by decades. */
  isLog: boolean;
}

/**
 * Unless the caller chooses, an axis is logarithmic from this ratio of maximum to minimum. A linear
 * axis would show only the largest values.
 */
const LOG_RATIO_MIN = 1_000;
/**
 * Approximate number of steps on an axis. It gives round ends, while the curve still fills most of
 * the height.
 */
const STEPS = 5;

/** Returns a value's position from 0 (bottom) to 1 (top), or 0.5 if the axis has no length. */
export function heightOf(value: number, { bottom, top, isLog }: Axis): number {
  if (!(top > bottom)) return 0.5;
  return isLog
    ? Math.log(value / bottom) / Math.log(top / bottom)
    : (value - bottom) / (top - bottom);
}

/**
 * Returns an axis with round ends that covers the values from `min` to `max`, and any nearby alarm
 * limits.
 */
export function axisOf(
  [min, max]: readonly [number, number],
  bounds: readonly Bound[] = [],
  isLog = min > 0 && max / min >= LOG_RATIO_MIN,
): Axis {
  if (!Number.isFinite(min) || !Number.isFinite(max))
    return isLog ? { bottom: 1, top: 10, isLog } : { bottom: 0, top: 1, isLog };
  // Whole decades would flatten a curve that changes by less than a factor of two.
  if (isLog && max / min < 2) return { ...axisOf([min, max], [], false), isLog };
  if (isLog) {
    // A 32-bit float differs from a round number by up to this much, in decades.
    const tolerance = 1e-7;
    const low = Math.floor(Math.log10(min) + tolerance);
    return {
      bottom: powerOfTen(low),
      top: powerOfTen(Math.max(low + 1, Math.ceil(Math.log10(max) - tolerance))),
      isLog,
    };
  }
  // Including a distant limit would flatten the curve.
  const margin = Math.max(3 * (max - min), Math.max(Math.abs(min), Math.abs(max)) / 2);
  const near = bounds.map(({ at }) => at).filter((at) => at >= min - margin && at <= max + margin);
  const [from, to] = [Math.min(min, ...near), Math.max(max, ...near)];
  const range = to - from || Math.abs(to) / 10 || 1;
  const step = roundUp(range / STEPS);
  const [bottom, top] = [Math.floor(from / step) * step, Math.ceil(to / step) * step];
  // A constant curve at the bottom would be hidden by the time axis. Zero stays there, because many
  // quantities cannot be negative.
  if (from === to && from !== 0) return { bottom: bottom - step, top: top + step, isLog: false };
  return { bottom, top: top > bottom ? top : bottom + step, isLog: false };
}

/** Returns a power of ten exactly. `10 ** -5` is not 1e-5. */
export function powerOfTen(exponent: number): number {
  return Number(`1e${exponent}`);
}

/** Rounds up to the next of 1, 2, 5, 10, 20, ... */
export function roundUp(size: number): number {
  const decade = powerOfTen(Math.floor(Math.log10(size)));
  return decade * ([1, 2, 5].find((n) => n * decade >= size * 0.999) ?? 10);
}
