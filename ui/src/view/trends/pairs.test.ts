import { expect, it } from 'vitest';
import { pairsOf } from './pairs';

const row = (from: number, to: number, value: number, isUncertain = false) => ({
  from,
  to,
  value,
  min: value,
  max: value,
  isUncertain,
});

it('pairs values by time, not by their position', () => {
  const pairs = pairsOf(
    [row(0, 10, 1), row(10, 20, 2)],
    [row(5, 8, 50), row(8, 10, 60), row(10, 30, 70)],
  );
  expect(pairs).toEqual({ x: [1, 1, 2], y: [50, 60, 70], times: [5, 8, 10] });
});

it('breaks the line where either tag has no reliable value', () => {
  const x = [row(0, 10, 1), row(20, 30, 2), row(30, 40, 3, true), row(40, 50, 4)];
  expect(pairsOf(x, [row(0, 50, 9)]).x).toEqual([1, NaN, 2, NaN, 4]);
  expect(pairsOf(x, []).x).toEqual([]);
});
