import { create } from '@bufbuild/protobuf';
import { expect, test } from 'vitest';
import { TagSchema } from '../gen/labkeeper/v1/site_pb.js';
import { ValueSchema } from '../gen/labkeeper/v1/value_pb.js';
import { highestRate, rampWrites } from './ramp-plan';

const real = (value: number) => create(ValueSchema, { kind: { case: 'number', value } });
const tag = create(TagSchema, { type: 'f32', scale: 1, rampPerS: 2, safe: real(0) });

test('the safe value has its own rate', () => {
  expect(highestRate(tag, real(0))).toBe(2);
  expect(highestRate({ ...tag, safeRampPerS: 5 }, real(0))).toBe(5);
  expect(highestRate({ ...tag, safeImmediate: true }, real(0))).toBeUndefined();
  expect(highestRate({ ...tag, safeImmediate: true }, real(1))).toBe(2);
});

test('the writes of a ramp follow from its interval and the resolution', () => {
  const up = { from: 0, target: real(80), ratePerS: 0.125 };
  const down = { ...up, from: 80, target: real(0) };
  const sparing = { ...tag, rampIntervalMs: 60_000n };

  expect(rampWrites(tag, 10_000, up)).toBe(640);
  expect(rampWrites(sparing, 500, up)).toBe(11);
  expect(rampWrites(sparing, 500, down)).toBe(1_280);
  expect(rampWrites({ ...tag, type: 'u16', scale: 0.5 }, 500, up)).toBe(160);
});
