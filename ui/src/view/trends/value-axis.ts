// Computes the value axes of a lane: their scale, their ends, and the curves that they can show.
// This module does no I/O.

import { type Axis, axisOf } from '../../data/axis';
import type { Gap, Row } from '../../data/series';
import { extentOf } from '../../data/trend';
import { formatTagValue, formatUnit } from '../../format/number';
import type { Range } from './settings';
import type { PlottedTrace } from './trace';

export const NOT_POSITIVE = '≤ 0 on a log axis';

/** A trace as it is drawn on its axis. */
export interface Curve {
  trace: PlottedTrace;
  /** Its position in the lane's legend, from 0. */
  index: number;
  rows: readonly Row[];
  commanded: readonly Row[];
  gaps: readonly Gap[];
}

export interface ValueAxis extends Axis {
  isRight: boolean;
  /** The ends that are fixed by the user or by the tag's `display`. */
  range: Range;
  /** The units of its traces. */
  unit: string;
  /** The names of its values, if they are states and not quantities. */
  labels: ReadonlyMap<number, string> | undefined;
  /** The traces that are not hidden. */
  curves: readonly Curve[];
}

export interface Lane {
  traces: readonly PlottedTrace[];
  /** The left axis and then the right one, if they have traces. */
  axes: readonly ValueAxis[];
}

export function laneOf(traces: readonly PlottedTrace[]): Lane {
  const axes = [false, true].flatMap((isRight) => {
    const own = traces.filter(({ settings }) => !settings.isRight !== isRight);
    return own.length > 0 ? [valueAxisOf(own, traces, isRight)] : [];
  });
  return { traces, axes };
}

/** Returns the curves of a lane that are not hidden. */
export function curvesOf({ axes }: Lane): Curve[] {
  return axes.flatMap(({ curves }) => curves);
}

/** Checks whether an end of an axis does not follow the data. */
export function isFixed({ range }: ValueAxis): boolean {
  return (range.min ?? range.max) !== undefined;
}

function valueAxisOf(
  own: readonly PlottedTrace[],
  lane: readonly PlottedTrace[],
  isRight: boolean,
): ValueAxis {
  const isLog =
    own.flatMap(({ settings }) => settings.isLog ?? [])[0] ??
    own.some(({ display }) => display?.log);
  const range = usableRange(
    own.flatMap(({ settings }) => settings.range ?? [])[0] ?? displayRange(own),
    isLog,
  );
  const shown = own.filter(({ settings }) => !settings.isHidden);
  const curves = shown.map((trace) => ({
    trace,
    index: lane.indexOf(trace),
    ...(isLog ? positivePart : allOf)(trace),
  }));
  const rows = curves.flatMap(({ rows, commanded }) => [...rows, ...commanded]);
  // An interval with a positive mean may also have had values that a logarithmic axis cannot show.
  const extent = extentOf(
    isLog ? rows.map((row) => (row.min > 0 ? row : { ...row, min: row.value })) : rows,
  );
  const labels = isLog ? undefined : labelsOf(shown, extent);
  const bounds = lane.length === 1 ? lane[0]?.scale?.bounds : [];
  const unit = [...new Set(shown.map(({ unit }) => formatUnit(unit)).filter(Boolean))].join(', ');
  // A fixed end also counts as data, so that the automatic end stays on the correct side of it.
  const [low, high] = [
    range.min ?? Math.min(extent[0], range.max ?? Infinity),
    range.max ?? Math.max(extent[1], range.min ?? -Infinity),
  ];
  const codes = [...(labels?.keys() ?? [])];
  const needed =
    bounds?.flatMap(({ at, isAlwaysShown }) => (isAlwaysShown && (at > 0 || !isLog) ? [at] : [])) ??
    [];
  const automatic = labels
    ? { bottom: Math.min(...codes), top: Math.max(...codes) }
    : axisOf([Math.min(low, ...needed), Math.max(high, ...needed)], bounds, isLog);
  let [bottom, top] = [range.min ?? automatic.bottom, range.max ?? automatic.top];
  if (bottom >= top && range.max === undefined)
    top = isLog ? bottom * 10 : bottom + (Math.abs(bottom) || 1);
  else if (bottom >= top) bottom = isLog ? top / 10 : top - (Math.abs(top) || 1);
  return { bottom, top, isLog, isRight, range, unit, labels, curves };
}

/**
 * Returns the range that covers the `display` of all traces. An end is automatic unless all of them
 * configure it.
 */
function displayRange(traces: readonly PlottedTrace[]): Range {
  const min = Math.min(...traces.map(({ display }) => display?.min ?? -Infinity));
  const max = Math.max(...traces.map(({ display }) => display?.max ?? Infinity));
  return { min, max };
}

/**
 * Drops the ends that the axis cannot have. They can come from an edited URL, or from a linear
 * range whose axis became logarithmic.
 */
function usableRange(range: Range, isLog: boolean): Range {
  const [min, max] = [range.min, range.max].map((end = NaN) =>
    Number.isFinite(end) && (!isLog || end > 0) ? end : undefined,
  );
  return min !== undefined && max !== undefined && min >= max ? {} : { min, max };
}

/**
 * Returns the labels for an axis of bools or codes. Codes are labelled from the lowest to the
 * highest recorded one.
 */
function labelsOf(
  traces: readonly PlottedTrace[],
  [low, high]: readonly [number, number],
): ReadonlyMap<number, string> | undefined {
  const [first] = traces;
  if (!first) return undefined;
  const isSameKind = traces.every(({ kind }) => kind === first.kind);
  if (traces.every(({ type }) => type === 'bool'))
    return new Map(
      [0, 1].map((code) => [code, formatTagValue(code, isSameKind ? first : { type: 'bool' })]),
    );
  if (!isSameKind || first.labels[low] === undefined || first.labels[high] === undefined)
    return undefined;
  const entries = Object.entries(first.labels).map(
    ([code, label]) => [Number(code), label] as const,
  );
  return new Map(entries.filter(([code]) => code >= low && code <= high).sort(([a], [b]) => a - b));
}

function allOf({ series, commanded }: PlottedTrace) {
  return { ...series, commanded };
}

/**
 * Turns the values at or below 0 into gaps, so that the curve is neither joined across them nor
 * drawn at a false value.
 */
function positivePart({ series, commanded }: PlottedTrace) {
  const gaps: Gap[] = [];
  for (const { from, to } of series.rows.filter(({ value }) => value <= 0)) {
    const last = gaps.at(-1);
    if (last?.to === from) last.to = to;
    else gaps.push({ from, to, why: NOT_POSITIVE });
  }
  const isPositive = ({ value }: Row) => value > 0;
  return {
    rows: series.rows.filter(isPositive),
    gaps: [...series.gaps, ...gaps],
    commanded: commanded.filter(isPositive),
  };
}
