// Decodes the columns of a run, and reduces two of them to a curve of bounded size. This module
// does no I/O.

import type { RunColumn } from '../gen/labkeeper/v1/run_data_pb.js';

/**
 * Each bucket keeps two points. Half this many buckets still give a point for each pixel of a wide
 * plot.
 */
const BUCKETS_MAX = 2_000;
const NS_PER_S = 1e9;

type Reader = readonly [bytes: number, read: (view: DataView, at: number) => number];

const READERS = new Map<string, Reader>([
  ['bool', [1, (view, at) => view.getUint8(at)]],
  ['u8', [1, (view, at) => view.getUint8(at)]],
  ['i8', [1, (view, at) => view.getInt8(at)]],
  ['u16', [2, (view, at) => view.getUint16(at, true)]],
  ['i16', [2, (view, at) => view.getInt16(at, true)]],
  ['u32', [4, (view, at) => view.getUint32(at, true)]],
  ['i32', [4, (view, at) => view.getInt32(at, true)]],
  ['u64', [8, (view, at) => Number(view.getBigUint64(at, true))]],
  ['i64', [8, (view, at) => Number(view.getBigInt64(at, true))]],
  ['f32', [4, (view, at) => view.getFloat32(at, true)]],
  ['f64', [8, (view, at) => view.getFloat64(at, true)]],
  ['time', [8, (view, at) => Number(view.getBigInt64(at, true)) / NS_PER_S]],
]);

/** Checks whether a column can be on an axis. Texts and images cannot. */
export function isPlottable({ element, innerShape }: RunColumn): boolean {
  return READERS.has(element) && innerShape.length === 0;
}

/**
 * Returns all elements of a column's page. A row without a value gives one NaN, and a time is in
 * seconds since 1970.
 */
export function numbersOf({ element, lengths, data }: RunColumn): number[] {
  const [bytes, read] = READERS.get(element) ?? [0, () => NaN];
  const view = new DataView(data.buffer, data.byteOffset, data.byteLength);
  const numbers: number[] = [];
  let at = 0;
  for (const length of lengths) {
    if (length < 0) numbers.push(NaN);
    for (let i = 0; i < length; i++, at += bytes) numbers.push(read(view, at));
  }
  return numbers;
}

/** The number of rows that decide the first axes. Each line of a map has at least this many. */
export const AXES_ROWS = 3;

/**
 * Chooses the axes from the first rows. A sweep records the swept value before what it measures. A
 * column before that is constant, like the outer loop of a map. Without a sweep, `x` is undefined.
 */
export function defaultAxes(columns: readonly RunColumn[]): {
  x: RunColumn | undefined;
  y: RunColumn | undefined;
} {
  const measured = columns.filter(({ element }) => element !== 'time');
  const numbers = measured.filter(({ array, element }) => !array && element !== 'bool');

  const swept = numbers.slice(0, -1).findIndex(isSwept);
  if (swept >= 0) return { x: numbers[swept], y: numbers[swept + 1] };

  const changing = numbers.find((column) => new Set(numbersOf(column)).size > 1);
  return { x: undefined, y: changing ?? numbers.at(-1) ?? measured.at(-1) };
}

function isSwept(column: RunColumn): boolean {
  const values = numbersOf(column);
  const steps = values.slice(1).map((value, index) => value - (values[index] ?? NaN));
  return steps.every((step) => step > 0) || steps.every((step) => step < 0);
}

type Point = readonly [index: number, x: number, y: number];
/**
 * The points of a bucket with the lowest and the highest y. A bucket without a valid point is
 * undefined.
 */
type Bucket = readonly [lowest: Point, highest: Point] | undefined;

function merge(a: Bucket, b: Bucket): Bucket {
  if (!a || !b) return a ?? b;
  return [b[0][2] < a[0][2] ? b[0] : a[0], b[1][2] >= a[1][2] ? b[1] : a[1]];
}

/**
 * A curve that grows by one point at a time. A long one keeps only the extremes of equal groups of
 * points, so no peak is lost.
 */
export class ReducedCurve {
  /** The number of points that were added. */
  count = 0;
  private buckets: Bucket[] = [];
  private bucketSize = 1;

  get isReduced(): boolean {
    return this.bucketSize > 2;
  }

  add(x: number, y: number): void {
    if (this.count === BUCKETS_MAX * this.bucketSize) {
      const { buckets } = this;
      this.buckets = Array.from({ length: BUCKETS_MAX / 2 }, (_, at) =>
        merge(buckets[2 * at], buckets[2 * at + 1]),
      );
      this.bucketSize *= 2;
    }
    const point: Point = [this.count, x, y];
    const at = Math.floor(this.count++ / this.bucketSize);
    this.buckets[at] = merge(
      this.buckets[at],
      Number.isFinite(x) && Number.isFinite(y) ? [point, point] : undefined,
    );
  }

  /** Returns the points in their order. A missing point is NaN, which breaks the line. */
  points(): { x: number[]; y: number[] } {
    const points = this.buckets.flatMap((bucket): Point[] =>
      bucket ? [...new Set(bucket)].sort((a, b) => a[0] - b[0]) : [[0, NaN, NaN]],
    );
    return { x: points.map((point) => point[1]), y: points.map((point) => point[2]) };
  }
}
