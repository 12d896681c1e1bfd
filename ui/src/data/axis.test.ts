import { expect, it } from 'vitest';
import { axisOf, heightOf } from './axis';

const bound = (at: number) => ({ at, side: 'above', priority: 1 }) as const;
const ends = (...args: Parameters<typeof axisOf>) => {
  const { bottom, top } = axisOf(...args);
  return [bottom, top].map((end) => Number(end.toPrecision(6)));
};

it('an axis has round ends, and includes only nearby limits', () => {
  expect(ends([4.2, 5.62])).toEqual([4, 6]);
  expect(ends([4.2, 5.62], [bound(5), bound(3.8)])).toEqual([3.5, 6]);
  expect(ends([20, 20.5], [bound(1_200), bound(-500)])).toEqual([20, 20.5]);
  expect(ends([-115.5, -115.5])[0]).toBeLessThan(-115);
  expect(ends([5, 5])).toEqual([4.9, 5.1]);
  expect(ends([Infinity, -Infinity])).toEqual([0, 1]);
});

it('a pump-down gets a logarithmic axis', () => {
  const axis = axisOf([2e-7, 1013]);
  expect(axis).toMatchObject({ isLog: true });
  expect(heightOf(1e-2, axis)).toBeCloseTo(5 / 11);
});
