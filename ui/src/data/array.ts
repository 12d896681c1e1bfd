// Decodes the array of an array tag, and reduces it to the size of a plot. This module does no I/O.

import { type Axis, axisOf, heightOf } from './axis';

export interface TagArray {
  /** The length of each dimension, outermost first. */
  shape: readonly number[];
  /** The elements in row-major order. */
  values: ArrayLike<number>;
  /** When it was read: UTC, ms. */
  timeMs: number;
}

/** The size of a curve's coordinate system. It has one column for each pixel of the widest plot. */
export const [WIDTH, HEIGHT] = [1_000, 100];

const TYPED_ARRAYS: Record<string, (data: ArrayBuffer) => ArrayLike<number>> = {
  u8: (data) => new Uint8Array(data),
  i8: (data) => new Int8Array(data),
  u16: (data) => new Uint16Array(data),
  i16: (data) => new Int16Array(data),
  u32: (data) => new Uint32Array(data),
  i32: (data) => new Int32Array(data),
  u64: (data) => Float64Array.from(new BigUint64Array(data), Number),
  i64: (data) => Float64Array.from(new BigInt64Array(data), Number),
  f32: (data) => new Float32Array(data),
  f64: (data) => new Float64Array(data),
};

/**
 * Decodes the body of `GET /api/v1/array`: a line of JSON, then the elements. Returns undefined if
 * the owner has no array.
 */
export function decodeArray(body: ArrayBuffer): TagArray | undefined {
  const lineEnd = new Uint8Array(body).indexOf(0x0a);
  const header = JSON.parse(new TextDecoder().decode(body.slice(0, lineEnd))) as {
    element?: string;
    shape?: number[];
    reading?: { sample?: { timeUnixNs?: string } };
  };
  if (!header.element) return undefined;
  const shape = header.shape ?? [];
  const values = TYPED_ARRAYS[header.element]?.(body.slice(lineEnd + 1));
  if (values?.length !== product(shape))
    throw new Error('the array is incomplete, or has an unknown element type');
  return { shape, values, timeMs: Number(header.reading?.sample?.timeUnixNs ?? 0) / 1e6 };
}

function product(lengths: readonly number[]): number {
  return lengths.reduce((count, length) => count * length, 1);
}

/** Returns the smallest and the largest finite value. Both are infinite if there is none. */
function rangeOf(values: ArrayLike<number>): [number, number] {
  let min = Infinity;
  let max = -Infinity;
  for (let i = 0; i < values.length; i++) {
    const value = values[i] as number;
    if (!Number.isFinite(value)) continue;
    if (value < min) min = value;
    if (value > max) max = value;
  }
  return [min, max];
}

/**
 * Returns the SVG path of a curve, with its axes. Without `xs`, a point's x is its index.
 *
 * Consecutive points in one column are reduced to their minimum and maximum, so a narrow peak stays
 * visible. A value that is not finite interrupts the curve.
 */
export function curveOf(
  ys: ArrayLike<number>,
  xs?: ArrayLike<number>,
): { path: string; x: Axis; y: Axis } {
  const [left, right] = xs ? rangeOf(xs) : [0, ys.length - 1];
  const x =
    left <= right
      ? { bottom: left, top: right, isLog: false }
      : { bottom: 0, top: 1, isLog: false };
  const y = axisOf(rangeOf(ys));
  const parts: string[] = [];
  const toY = (value: number) => (HEIGHT * (1 - heightOf(value, y))).toFixed(1);
  let run:
    | { column: number; min: number; max: number; isRising: boolean; startsLine: boolean }
    | undefined;
  const endRun = () => {
    if (!run) return;
    const [first, last] = run.isRising ? [run.min, run.max] : [run.max, run.min];
    parts.push(`${run.startsLine ? 'M' : 'L'}${run.column} ${toY(first)}V${toY(last)}`);
  };
  let isInterrupted = true;
  for (let i = 0; i < ys.length; i++) {
    const value = ys[i] as number;
    const column = Math.round(WIDTH * heightOf(xs ? (xs[i] as number) : i, x));
    if (!Number.isFinite(value) || !Number.isFinite(column)) {
      isInterrupted = true;
      continue;
    }
    if (run?.column !== column) {
      endRun();
      run = { column, min: value, max: value, isRising: true, startsLine: isInterrupted };
    } else if (value > run.max) [run.max, run.isRising] = [value, true];
    else if (value < run.min) [run.min, run.isRising] = [value, false];
    isInterrupted = false;
  }
  endRun();
  return { path: parts.join(''), x, y };
}

/**
 * Returns an array with two or more dimensions as grey RGBA pixels, with at most `sideMax` on a
 * side. Black is the lowest value.
 *
 * A pixel shows the largest of the values that it covers, so a small bright spot stays visible. It
 * is transparent if none is finite.
 */
export function imageOf({ shape, values }: TagArray, sideMax: number) {
  const [rows = 0, columns = 0] = shape;
  const depth = product(shape.slice(2));
  const [width, height] = [Math.min(columns, sideMax), Math.min(rows, sideMax)];
  const largest = new Float64Array(width * height).fill(-Infinity);
  for (let row = 0, i = 0; row < rows; row++) {
    const rowStart = Math.floor((row * height) / rows) * width;
    for (let column = 0; column < columns; column++) {
      const pixel = rowStart + Math.floor((column * width) / columns);
      for (const end = i + depth; i < end; i++) {
        const value = values[i] as number;
        if (value > (largest[pixel] as number) && value < Infinity) largest[pixel] = value;
      }
    }
  }
  const [bottom, top] = rangeOf(values);
  const pixels = new Uint8ClampedArray(4 * largest.length);
  largest.forEach((value, pixel) => {
    if (value === -Infinity) return;
    pixels.fill(255 * heightOf(value, { bottom, top, isLog: false }), 4 * pixel, 4 * pixel + 3);
    pixels[4 * pixel + 3] = 255;
  });
  return { pixels, width, height, bottom, top };
}
