import { create } from '@bufbuild/protobuf';
import { describe, expect, it } from 'vitest';
import { ReducedCurve } from '../data/run-curve';
import { ReadRunRowsResponseSchema, RunColumnSchema } from '../gen/labkeeper/v1/run_data_pb.js';
import { RunRows } from './run-rows';

/** Returns a scalar column. An undefined value is a row without one. */
function column(name: string, values: (number | undefined)[], unit = 'V') {
  const data = new Uint8Array(
    Float64Array.from(values.filter((value) => value !== undefined)).buffer,
  );
  return create(RunColumnSchema, {
    name,
    unit,
    element: 'f64',
    lengths: values.map((value) => (value === undefined ? -1 : 1)),
    data,
  });
}

/** A run with one column, and the first row of each request for it. */
function follow(values: (number | undefined)[], unit = 'V') {
  const run = { values, attempt: 1, ended: false, requests: [] as number[] };
  const rows = async (_: bigint, params: Record<string, string>) => {
    const first = Number(params['first_row']);
    run.requests.push(first);
    const page = run.values.slice(first);
    const { attempt, ended } = run;
    const counts = { pageRows: page.length, rowCount: BigInt(run.values.length) };
    return create(ReadRunRowsResponseSchema, {
      columns: [column('bias', page, unit)],
      attempt,
      ended,
      ...counts,
    });
  };
  return { run, rows: new RunRows({ rows }, 7n, { x: undefined, y: column('bias', []) }) };
}

describe('the curve of a run', () => {
  it('fetches only new rows, leaves a gap for a missing value, and stops at the end', async () => {
    const { run, rows } = follow([1, undefined]);
    await rows.fetch();
    Object.assign(run, { values: [1, undefined, 3], ended: true });
    expect(await rows.fetch()).toMatchObject({ x: [1, NaN, 3], y: [1, NaN, 3], isFinal: true });
    await rows.fetch();
    expect(run.requests).toEqual([0, 2]);
  });

  it('shows the rows of a process that has taken over, instead of those that it replaced', async () => {
    const { run, rows } = follow([1, 2]);
    await rows.fetch();
    Object.assign(run, { values: [1, 20, 30], attempt: 2 });
    expect((await rows.fetch()).y).toEqual([1, 20, 30]);
  });

  it('does not draw a column in another unit', async () => {
    expect(await follow([1], 'mV').rows.fetch()).toMatchObject({
      y: [NaN],
      problem: 'Run 7 has no column bias in V.',
    });
  });

  it('keeps the peaks of a million points in a few thousand, in their order', () => {
    const curve = new ReducedCurve();
    for (let x = 0; x < 1_000_000; x++)
      curve.add(x, x === 17 ? 9 : x === 999_999 ? -9 : Math.sin(x));
    const { x, y } = curve.points();
    expect(x.length).toBeLessThanOrEqual(4_000);
    expect([x[y.indexOf(9)], x[y.indexOf(-9)]]).toEqual([17, 999_999]);
    expect(x).toEqual(x.toSorted((a, b) => a - b));
  });
});
