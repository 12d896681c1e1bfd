// Computes the range of a value axis after a zoom. This module does no I/O.

import type { Axis } from '../../data/axis';
import type { Range } from './settings';

/**
 * The ends are rounded to this fraction of the range, which is below a pixel and keeps a URL short.
 */
const RESOLUTION = 1e-3;
/** A narrower range, relative to its ends, has too few 64-bit floats for its ticks. */
const RELATIVE_WIDTH_MIN = 1e-13;

/** Returns the value at a position from 0 (bottom) to 1 (top). */
function valueAt(position: number, { bottom, top, isLog }: Axis): number {
  return isLog ? bottom * (top / bottom) ** position : bottom + position * (top - bottom);
}

/**
 * Returns the range between two positions, which may lie outside the axis. It stays the same if
 * numbers cannot represent the new one.
 */
export function rangeBetween(axis: Axis, from: number, to: number): Range {
  const [min, max] = [valueAt(Math.min(from, to), axis), valueAt(Math.max(from, to), axis)];
  const isUsable =
    max - min > RELATIVE_WIDTH_MIN * Math.max(Math.abs(min), Math.abs(max)) && max - min < Infinity;
  if (!isUsable || (axis.isLog && min <= 0)) return { min: axis.bottom, max: axis.top };
  const rounded = (value: number) => {
    const step = RESOLUTION * Math.min(max - min, axis.isLog ? value : Infinity);
    const digits = 1 + Math.floor(Math.log10(Math.abs(value))) - Math.floor(Math.log10(step));
    return digits >= 1 ? Number(value.toPrecision(Math.min(17, digits))) : 0;
  };
  return { min: rounded(min), max: rounded(max) };
}

/**
 * Returns the range that is `factor` times as long, in which the value at position `anchor` stays
 * in place.
 */
export function zoomedRange(axis: Axis, factor: number, anchor = 0.5): Range {
  return rangeBetween(axis, anchor * (1 - factor), anchor + (1 - anchor) * factor);
}
