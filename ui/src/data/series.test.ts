import { create } from '@bufbuild/protobuf';
import { describe, expect, it } from 'vitest';
import {
  HistoryGapSchema,
  type TagHistory,
  TagHistorySchema,
} from '../gen/labkeeper/v1/history_pb.js';
import { Quality } from '../gen/labkeeper/v1/value_pb.js';
import { LiveSamples } from './live-samples';
import {
  statsOf,
  joinSeries,
  RECORDING_DELAY_MS,
  rowAt,
  type Series,
  seriesOf,
  type Span,
} from './series';

const { GOOD, BAD_TIMEOUT } = Quality;
const reals = (numbers: number[]) => new Uint8Array(new Float64Array(numbers).buffer);
const times = (numbers: number[]) => new Uint8Array(new BigInt64Array(numbers.map(BigInt)).buffer);

type Rows = [at: number, value: number, quality?: Quality, min?: number, max?: number][];
function history(rows: Rows, intervalMs = 0, gaps: [number, number][] = []): TagHistory {
  const column = (of: (row: Rows[number]) => number | undefined) =>
    reals(rows.map((row) => of(row) ?? NaN));
  return create(TagHistorySchema, {
    timeMs: times(rows.map(([at]) => at)),
    value: column(([, value]) => value),
    ...(intervalMs > 0 && {
      min: column(([, value, , min = value]) => min),
      max: column(([, value, , , max = value]) => max),
    }),
    quality: new Uint8Array(rows.map(([, , quality = GOOD]) => quality)),
    intervalMs: BigInt(intervalMs),
    gaps: gaps.map(([from, to]) =>
      create(HistoryGapSchema, { fromUnixMs: BigInt(from), toUnixMs: BigInt(to), why: 'no owner' }),
    ),
  });
}
const brief = ({ rows, gaps }: Series) => ({
  rows: rows.map(({ from, to, value }) => [from, to, value]),
  gaps: gaps.map(({ from, to, why }) => [from, to, why]),
});

describe('recorded history', () => {
  it('continues across messages, and ends at the end of the queried span', () => {
    const recorded = [history([[0, 1]]), history([[400, 2]])];
    expect(brief(seriesOf(recorded, { from: 0, to: 1000 })).rows).toEqual([
      [0, 400, 1],
      [400, 1000, 2],
    ]);
  });

  it('has gaps with reasons, from the node and from bad samples', () => {
    const rows: Rows = [
      [0, 1],
      [300, NaN, BAD_TIMEOUT],
      [400, NaN, BAD_TIMEOUT],
      [500, 2],
      [900, 3],
    ];
    expect(brief(seriesOf([history(rows, 0, [[600, 900]])], { from: 0, to: 1000 }))).toEqual({
      rows: [
        [0, 300, 1],
        [500, 600, 2],
        [900, 1000, 3],
      ],
      gaps: [
        [300, 500, 'No answer'],
        [600, 900, 'no owner'],
      ],
    });
  });

  it('shows only the good part of an interval, from which its mean was computed', () => {
    const rows: Rows = [
      [0, 5, BAD_TIMEOUT, 4, 9],
      [1000, NaN, BAD_TIMEOUT],
    ];
    const series = seriesOf([history(rows, 1000, [[200, 300]])], { from: 0, to: 2000 });
    expect(brief(series)).toEqual({
      rows: [
        [0, 200, 5],
        [300, 1000, 5],
      ],
      gaps: [
        [200, 300, 'no owner'],
        [1000, 2000, 'No answer'],
      ],
    });
    expect(statsOf(series.rows)).toMatchObject({ lowest: 4, highest: 9 });
  });
});

describe('statistics', () => {
  it('are the minimum and maximum with their times, and a time-weighted mean', () => {
    const recorded = history([
      [0, 0],
      [900, 10],
      [950, 20],
    ]);
    const stats = statsOf(seriesOf([recorded], { from: 0, to: 1000 }).rows);
    expect(stats).toMatchObject({
      lowest: 0,
      lowestAt: { from: 0 },
      highest: 20,
      highestAt: { from: 950 },
    });
    expect(stats?.mean).toBeCloseTo(1.5, 3);
    expect(statsOf([])).toBeUndefined();
  });
});

describe('live samples', () => {
  const STALE_MS = 2_000;
  const recorded = (rows: Rows, span: Span) => ({ ...seriesOf([history(rows)], span), ...span });
  const liveSamples = (...rows: [at: number, value: number][]) => {
    const live = new LiveSamples();
    for (const [at, value] of rows) live.add({ at, value, quality: GOOD });
    return live;
  };

  it('continue where the history ends, without overlap', () => {
    const past = recorded([[0, 1], [9_000, 2]], { from: 0, to: 10_000 }); // prettier-ignore
    const live = liveSamples([6_500, 1.5], [8_000, 3], [9_500, 4], [10_500, 5]);
    live.trim(10_000);
    const { rows } = joinSeries(past, live.samples, { from: 1_000, to: 11_000 }, STALE_MS);
    const cut = 10_000 - RECORDING_DELAY_MS;
    expect(brief({ rows, gaps: [] }).rows).toEqual([
      [1_000, cut, 1],
      [cut, 8_000, 1.5],
      [8_000, 9_500, 3],
      [9_500, 10_500, 4],
      [10_500, 11_000, 5],
    ]);
    rows.slice(1).forEach((row, i) => expect(row.from).toBe(rows[i]?.to));
  });

  it('leave a hole after an interruption, which the next history query fills', () => {
    const live = liveSamples([9_000, 1], [10_000, 1]);
    live.interrupt();
    live.add({ at: 20_000, value: 5, quality: GOOD });
    const span = { from: 0, to: 20_500 };
    const before = joinSeries(
      recorded([[0, 1]], { from: 0, to: 10_000 }),
      live.samples,
      span,
      STALE_MS,
    );
    expect(rowAt(before, 15_000), 'no data for it yet').toBeUndefined();
    live.trim(20_200);
    // prettier-ignore
    const after = joinSeries(recorded([[0, 1], [14_000, 3]], { from: 0, to: 20_200 }), live.samples, span, STALE_MS);
    expect([15_000, 19_999, 20_100].map((time) => rowAt(after, time)?.value)).toEqual([3, 3, 5]);
  });

  it('expire when they become stale', () => {
    const { rows } = joinSeries(
      undefined,
      liveSamples([1_000, 7]).samples,
      { from: 0, to: 60_000 },
      STALE_MS,
    );
    expect(rows.map(({ from, to }) => [from, to])).toEqual([[1_000, 3_000]]);
  });
});
