import { expect, it } from 'vitest';
import type { Curve } from '../../data/trend';
import { placeOn } from './spark';

const SCALE = { min: 0, max: 10, normal: [2, 6], bounds: [] } as const;
const drawn = (lowest: number, highest: number) => ({ lowest, highest }) as Curve;

it('places a curve on the indicator’s scale, with the normal range', () => {
  expect(placeOn(SCALE, drawn(4, 5))).toEqual({
    transform: 'translate(0 50) scale(1 0.1000)',
    normal: { y: 40, height: 40 },
  });
});

it('draws a constant value as a line at its height', () => {
  // A flat curve is drawn in the middle of its box.
  expect(placeOn(SCALE, drawn(8, 8)).transform).toBe('translate(0 -30)');
});

it('extends the scale for values outside it', () => {
  expect(placeOn(SCALE, drawn(0, 20))).toEqual({
    transform: 'translate(0 0) scale(1 1.0000)',
    normal: { y: 70, height: 20 },
  });
});

it('fills the box if there is no scale', () => {
  expect(placeOn(undefined, drawn(4, 5))).toEqual({ transform: '', normal: undefined });
});
