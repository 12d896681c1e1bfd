// A tag's data over a time span. It consists of rows, each with a value and its duration, and gaps,
// each with the reason why data is missing. This module does no I/O.
//
//   recorded  [-----][--][------]  no owner  [---][-----]|
//   live                                             [--]|[-][--][-  now
//                                                       cut
//
// Each instant has one source: recorded history up to the cut, and live samples after it.

import { qualityLabel } from '../format/quality';
import { HistoryGapReason, type TagHistory } from '../gen/labkeeper/v1/history_pb.js';
import { Quality } from '../gen/labkeeper/v1/value_pb.js';

/** A time span, UTC in ms. */
export interface Span {
  from: number;
  to: number;
}

/**
 * A value and the span in which it held. For an interval, the mean with the minimum and maximum.
 */
export interface Row extends Span {
  value: number;
  min: number;
  max: number;
  /** Whether the value is uncertain: stale, or outside the device's range. */
  isUncertain: boolean;
}

/** A span without data, and the reason. */
export interface Gap extends Span {
  why: string;
  /**
   * Whether the gap is no fault: the time is before the history begins, or the tag was not
   * recorded.
   */
  isExpected?: boolean;
}

export interface Series {
  rows: readonly Row[];
  gaps: readonly Gap[];
}

/** A reading, or an aggregate of the readings in an interval. */
export interface Sample {
  at: number;
  value: number;
  quality: number;
  min?: number;
  max?: number;
  /** Length of the interval, in ms. 0 for a reading, which holds until the next one. */
  intervalMs?: number;
}

/**
 * Delay until a recorded sample is available on every node, in ms. It is synced once a second and
 * then replicated.
 */
export const RECORDING_DELAY_MS = 3_000;
/** Size of a number in a column, in bytes. */
const NUMBER_BYTES = 8;

/** Builds a series from one tag's history messages, up to the end of the span. */
export function seriesOf(messages: readonly TagHistory[], { to }: Span): Series {
  const reportedGaps = messages.flatMap(({ gaps }) =>
    gaps.map(({ fromUnixMs, toUnixMs, why, reason }) => ({
      ...{ from: Number(fromUnixMs), to: Number(toUnixMs), why },
      ...((reason === HistoryGapReason.EXPIRED || reason === HistoryGapReason.NOT_RECORDED) && {
        isExpected: true,
      }),
    })),
  );
  return toSeries(messages.flatMap(samplesOf), reportedGaps, to);
}

/**
 * Joins history up to `recorded.to` with the live samples after it. A live sample holds for at most
 * `staleMs`.
 */
export function joinSeries(
  recorded: (Series & Span) | undefined,
  samples: readonly Sample[],
  span: Span,
  staleMs: number,
): Series {
  const from = liveCutoff(recorded, samples);
  const before = recorded
    ? clipped(recorded, { from: span.from, to: Math.min(from, recorded.to, span.to) })
    : { rows: [], gaps: [] };
  const live = toSeries(samples, [], Infinity);
  const fresh = live.rows.map((row) => ({ ...row, to: Math.min(row.to, row.from + staleMs) }));
  const after = clipped(
    { rows: fresh, gaps: live.gaps },
    { from: Math.max(from, span.from), to: span.to },
  );
  return { rows: [...before.rows, ...after.rows], gaps: [...before.gaps, ...after.gaps] };
}

/**
 * Returns the time from which live samples are used: their start, but no earlier than the end of
 * the reliably recorded history.
 */
export function liveCutoff(recorded: Span | undefined, samples: readonly Sample[]): number {
  const start = samples[0]?.at ?? Infinity;
  return recorded ? Math.max(start, recorded.to - RECORDING_DELAY_MS) : start;
}

/** Clips a series to a span. */
export function clipped({ rows, gaps }: Series, { from, to }: Span): Series {
  // This runs for every frame, so rows that are already inside the span are not copied.
  const cut = <T extends Span>(all: readonly T[]): T[] =>
    all
      .filter((item) => item.from < to && item.to >= from)
      .map((item) =>
        item.from >= from && item.to <= to
          ? item
          : { ...item, from: Math.max(from, item.from), to: Math.min(to, item.to) },
      );
  return { rows: cut(rows), gaps: cut(gaps) };
}

/** Returns the row at a time, or undefined if there is none. */
export function rowAt({ rows }: Series, time: number): Row | undefined {
  return rows.findLast(({ from, to }) => from <= time && time <= to);
}

/** The time of an extreme is a span, because an interval does not tell when it had that value. */
export interface Stats {
  lowest: number;
  lowestAt: Span;
  highest: number;
  highestAt: Span;
  /** Weighted by time. */
  mean: number;
}

/** Returns the minimum, maximum and mean of the rows, or undefined if there are none. */
export function statsOf(rows: readonly Row[]): Stats | undefined {
  const [first] = rows;
  if (!first) return undefined;
  let [low, high, area, totalMs] = [first, first, 0, 0];
  for (const row of rows) {
    if (row.min < low.min) low = row;
    if (row.max > high.max) high = row;
    // Give some weight to values that lasted less than a millisecond.
    const heldMs = row.to - row.from + 1e-3;
    area += heldMs * row.value;
    totalMs += heldMs;
  }
  return {
    lowest: low.min,
    lowestAt: timeOfExtreme(low),
    highest: high.max,
    highestAt: timeOfExtreme(high),
    mean: area / totalMs,
  };
}

function timeOfExtreme({ from, to, min, max }: Row): Span {
  return { from, to: min < max ? to : from };
}

type Columns = Pick<TagHistory, 'timeMs' | 'value' | 'min' | 'max' | 'quality' | 'intervalMs'>;

/** Decodes the columns of a history message into samples. */
export function samplesOf({ timeMs, value, min, max, quality, intervalMs }: Columns): Sample[] {
  const column = (bytes: Uint8Array, read: (view: DataView, at: number) => number): number[] => {
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    return Array.from({ length: Math.min(quality.length, bytes.length / NUMBER_BYTES) }, (_, row) =>
      read(view, row * NUMBER_BYTES),
    );
  };
  const reals = (bytes: Uint8Array) => column(bytes, (view, at) => view.getFloat64(at, true));
  const times = column(timeMs, (view, at) => Number(view.getBigInt64(at, true)));
  const [values, mins, maxs] = [reals(value), reals(min), reals(max)];
  return times.map((at, row) => {
    const mean = values[row] ?? NaN;
    return {
      at,
      value: mean,
      min: mins[row] ?? mean,
      max: maxs[row] ?? mean,
      quality: quality[row] ?? 0,
      intervalMs: Number(intervalMs),
    };
  });
}

/** Converts samples to rows with durations. Samples with bad quality become gaps. */
function toSeries(samples: readonly Sample[], reportedGaps: readonly Gap[], end: number): Series {
  const rows: Row[] = [];
  const badGaps: Gap[] = [];
  samples.forEach(({ at, value, quality, intervalMs = 0, min = value, max = value }, i) => {
    const next = samples[i + 1]?.at ?? end;
    const pieces = subtract(
      { from: at, to: intervalMs > 0 ? Math.min(next, at + intervalMs) : next },
      reportedGaps,
    );
    // An interval covers its parts outside the gaps. A reading ends at the first gap, and one
    // inside a gap is kept as a point.
    const known =
      intervalMs > 0 ? pieces : [pieces[0]?.from === at ? pieces[0] : { from: at, to: at }];
    const isBad = quality >= Quality.BAD_NOT_YET_READ || quality === Quality.UNSPECIFIED;
    if (Number.isFinite(value) && (intervalMs > 0 || !isBad)) {
      const isUncertain = intervalMs === 0 && quality !== Quality.GOOD;
      rows.push(...known.map((piece) => ({ ...piece, value, min, max, isUncertain })));
    } else if (isBad)
      for (const piece of known) addGap(badGaps, { ...piece, why: qualityLabel(quality) });
  });
  return { rows, gaps: [...reportedGaps, ...badGaps].sort((a, b) => a.from - b.from) };
}

/**
 * Appends a gap, merging it with the previous one if they are adjacent and have the same reason.
 */
function addGap(gaps: Gap[], gap: Gap): void {
  const last = gaps.at(-1);
  if (last?.to === gap.from && last.why === gap.why) last.to = gap.to;
  else gaps.push(gap);
}

/** Subtracts sorted spans from a span. */
function subtract({ from, to }: Span, others: readonly Span[]): Span[] {
  const left: Span[] = [];
  let at = from;
  for (const other of others) {
    if (other.to <= at || other.from >= to) continue;
    if (other.from > at) left.push({ from: at, to: other.from });
    at = other.to;
  }
  if (at < to) left.push({ from: at, to });
  return left;
}
