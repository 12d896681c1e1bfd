// Converts a series to SVG paths in a box of fixed size. This module does no I/O.

import type { TagHistory } from '../gen/labkeeper/v1/history_pb.js';
import { type Axis, heightOf } from './axis';
import { type Gap, type Row, type Series, seriesOf, type Span } from './series';

/** A gap, with its position as fractions of the box's width. */
export interface CurveGap extends Gap {
  left: number;
  width: number;
}

/** Paths in a box of 1000 by 100, with the largest value at the top. */
export interface Curve {
  /** The value or the mean, as a step line. */
  line: string;
  /** The parts with uncertain quality. */
  uncertain: string;
  /** The setpoint, on the same scale. */
  commanded: string;
  /** The range from minimum to maximum, where a row aggregates many samples. */
  band: string;
  gaps: CurveGap[];
  /** Smallest and largest value; NaN if there is none. */
  lowest: number;
  highest: number;
}

const WIDTH = 1000;
const HEIGHT = 100;

/**
 * Draws a tag's history and its setpoint history. The scale also covers the values in
 * `extraValues`.
 */
export function curve(
  messages: readonly TagHistory[],
  span: Span,
  setpoint: readonly TagHistory[] = [],
  extraValues: readonly number[] = [],
): Curve {
  return draw(
    seriesOf(messages, span),
    seriesOf(setpoint, span).rows,
    span,
    undefined,
    extraValues,
  );
}

/**
 * Draws a series and its setpoints on an axis. Without an axis, the scale covers their values and
 * those in `extraValues`.
 */
export function draw(
  { rows, gaps }: Series,
  setpoints: readonly Row[],
  span: Span,
  axis?: Axis,
  extraValues: readonly number[] = [],
): Curve {
  const all = [...rows, ...setpoints];
  const hasData = all.length > 0;
  const [dataMin, dataMax] = hasData ? extentOf(all) : [NaN, NaN];
  const [lowest, highest] = [Math.min(dataMin, ...extraValues), Math.max(dataMax, ...extraValues)];
  const scale = axis ?? { bottom: lowest, top: highest, isLog: false };
  const x = (time: number) =>
    ((Math.max(span.from, Math.min(span.to, time)) - span.from) / (span.to - span.from)) * WIDTH;
  const y = (value: number) => (1 - heightOf(value, scale)) * HEIGHT;
  const path = (rows: readonly Row[]) => {
    const step = (row: Row, at: number) =>
      `${rows[at - 1]?.to === row.from ? 'L' : 'M'}${point(x(row.from), y(row.value))}H${round(x(row.to))}`;
    return rows.map(step).join('');
  };
  const box = (row: Row) =>
    `M${point(x(row.from), y(row.max))}H${round(x(row.to))}V${round(y(row.min))}H${round(x(row.from))}Z`;
  const placeGap = (gap: Gap): CurveGap => ({
    ...gap,
    left: x(gap.from) / WIDTH,
    width: (x(gap.to) - x(gap.from)) / WIDTH,
  });
  return {
    line: path(rows.filter(({ isUncertain }) => !isUncertain)),
    uncertain: path(rows.filter(({ isUncertain }) => isUncertain)),
    commanded: path(setpoints),
    band: rows
      .filter(({ min, max }) => max > min)
      .map(box)
      .join(''),
    gaps: gaps.map(placeGap),
    lowest,
    highest,
  };
}

/** Returns the smallest and the largest value of the rows. */
export function extentOf(rows: readonly Row[]): [number, number] {
  return rows.reduce(
    ([lowest, highest], { min, max }) => [Math.min(lowest, min), Math.max(highest, max)],
    [Infinity, -Infinity],
  );
}

/** Returns the difference between the highest and the lowest value. */
export function spreadOf(rows: readonly Row[]): number {
  const [lowest, highest] = extentOf(rows);
  return Math.max(0, highest - lowest);
}

const round = (number: number) => String(Math.round(number * 10) / 10);
const point = (x: number, y: number) => `${round(x)} ${round(y)}`;
