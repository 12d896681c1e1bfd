import { create } from '@bufbuild/protobuf';
import { expect, test } from 'vitest';
import { LiveFrameSchema, LiveSnapshotSchema } from '../gen/labkeeper/v1/live_pb.js';
import { Quality } from '../gen/labkeeper/v1/value_pb.js';
import { formatReading } from '../view/tags/reading';
import { TagStore } from './store';

function shownAfter(values: number[], display = {}): string {
  const store = new TagStore();
  store.loadSnapshot(
    create(LiveSnapshotSchema, { tags: [{ tag: 'a/b/c', type: 'f64', display }] }),
  );
  for (const [i, value] of values.entries())
    store.applyFrame(
      create(LiveFrameSchema, {
        baseUnixMs: BigInt(i * 2_000),
        ids: [0],
        values: [value],
        qualities: [Quality.GOOD],
      }),
    );
  return formatReading(store, 0, 0).value;
}

test('a live reading keeps the first digit that varies', () => {
  expect(shownAfter([10.000015, 10.000012])).toBe('10.000012');
  expect(shownAfter([4.2134, 4.2112])).toBe('4.211');
  expect(shownAfter([10.000015, 10.000012], { decimals: 1 })).toBe('10.0');
  expect(shownAfter([0.3, 0.1 + 0.2])).toBe('0.3000');
});

test('the digits return after a step, and fit into a column', () => {
  const noise = Array.from({ length: 70 }, (_, i) => (i % 2 ? 10.000012 : 10.000015));
  expect(shownAfter([NaN, 0, ...noise.slice(0, 40)])).toBe('10.00');
  expect(shownAfter([NaN, 0, ...noise])).toBe('10.000012');
  expect(shownAfter([-1.23456781e-9, -1.23456783e-9])).toBe('−1.2346e−9');
});
