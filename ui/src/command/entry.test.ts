// Tests the digits of a tag's present setpoint.

import { create } from '@bufbuild/protobuf';
import { expect, test } from 'vitest';
import { TagReadingSchema } from '../gen/labkeeper/v1/tag_pb.js';
import { formatPresentSetpoint } from './entry';

const real = (value: number) => ({ kind: { case: 'number' as const, value } });

function shown(setpoint: number, ramp?: { at: number; target: number }): string {
  const reading = create(TagReadingSchema, {
    type: 'f64',
    setpoint: { value: real(setpoint) },
    ...(ramp && { ramp: { at: real(ramp.at), target: real(ramp.target) } }),
  });
  return formatPresentSetpoint(reading);
}

test('the position of a stopped ramp has the digits of a reading', () => {
  expect(shown(6.08279415, { at: 6.08279415, target: 10 })).toBe('6.083');
});

test('a typed setpoint keeps its digits', () => {
  expect(shown(6.08279415)).toBe('6.08279415');
  expect(shown(7.123456, { at: 6.08279415, target: 10 })).toBe('7.123456');
  expect(shown(7.123456, { at: 7.123456, target: 7.123456 })).toBe('7.123456');
});
