import { expect, it } from 'vitest';
import { rangeBetween, zoomedRange } from './value-zoom';

const LINEAR = { bottom: -10, top: 30, isLog: false };

it('selects a range in either direction, with short ends', () => {
  expect(rangeBetween(LINEAR, 0.75, 0.25)).toEqual({ min: 0, max: 20 });
  expect(rangeBetween(LINEAR, 1 / 3, 2 / 3)).toEqual({ min: 3.33, max: 16.67 });
  expect(rangeBetween({ bottom: 1e7, top: 1e7 + 1, isLog: false }, 0.25, 0.5)).toEqual({
    min: 10_000_000.25,
    max: 10_000_000.5,
  });
});

it('zooms around the pointer, and by decades on a logarithmic axis', () => {
  expect(zoomedRange(LINEAR, 0.5, 1)).toEqual({ min: 10, max: 30 });
  expect(zoomedRange({ bottom: 1e-9, top: 1e3, isLog: true }, 0.5)).toEqual({ min: 1e-6, max: 1 });
});

it('keeps a range that cannot become narrower or wider', () => {
  expect(rangeBetween(LINEAR, 0.5, 0.5)).toEqual({ min: -10, max: 30 });
  expect(zoomedRange({ bottom: 1e-200, top: 1, isLog: true }, 4)).toEqual({ min: 1e-200, max: 1 });
});
