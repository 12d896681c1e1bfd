import { create } from '@bufbuild/protobuf';
import { expect, test } from 'vitest';
import { Access, TagSchema } from '../gen/labkeeper/v1/site_pb.js';
import { TagReadingSchema } from '../gen/labkeeper/v1/tag_pb.js';
import { ValueSchema } from '../gen/labkeeper/v1/value_pb.js';
import { readbackTagOf, stepTo } from './step';

const number = (value: number) => create(ValueSchema, { kind: { case: 'number', value } });
const flag = (value: boolean) => create(ValueSchema, { kind: { case: 'boolean', value } });
const setTo = (value: number) =>
  create(TagReadingSchema, { type: 'f32', setpoint: { value: number(value) } });
const READABLE = create(TagSchema, { access: Access.READ_WRITE });
const WRITE_ONLY = create(TagSchema, { access: Access.WRITE });

test('a step starts from the reading, also if the setpoint differs', () => {
  expect(stepTo(number(48), number(5), setTo(48), READABLE)).toMatchObject({
    fromText: '5.000',
    delta: '+43',
  });

  const switchedOn = create(TagReadingSchema, { type: 'bool', setpoint: { value: flag(true) } });
  expect(stepTo(flag(true), flag(false), switchedOn, READABLE).fromText).toBe('off');
});

test('the noise of a 32-bit register is no step', () => {
  expect(stepTo(number(12.3), number(Math.fround(12.3)), setTo(1), READABLE).delta).toBe(
    'no change',
  );
  expect(stepTo(number(2 ** 30), number(2 ** 30 + 1), setTo(1), READABLE).delta).not.toBe(
    'no change',
  );
});

test('a fine step of a 64-bit tag is a change', () => {
  const frequency = create(TagReadingSchema, { type: 'f64' });
  expect(stepTo(number(10_000_000.5), number(10_000_000), frequency, READABLE).delta).toBe('+0.5');
  expect(stepTo(number(0.3), number(0.1 + 0.2), frequency, READABLE).delta).toBe('no change');
});

test('without a good reading, the setpoint is not taken for the value of the device', () => {
  expect(stepTo(number(48), undefined, setTo(48), READABLE)).toMatchObject({
    fromText: 'unknown',
    delta: '',
  });
});

test('a write-only tag starts from its setpoint, and never claims that nothing changes', () => {
  expect(stepTo(number(48), undefined, setTo(48), WRITE_ONLY)).toMatchObject({
    fromText: '48',
    delta: '',
    isAssumed: true,
  });
  expect(stepTo(number(50), undefined, setTo(48), WRITE_ONLY).delta).toBe('+2');
});

test('the readback is a tag of the same device', () => {
  const verified = create(TagSchema, { verify: { readback: 'actual' } });
  expect(readbackTagOf('a/psu/voltage', verified)).toBe('a/psu/actual');
  expect(readbackTagOf('a/psu/voltage', READABLE)).toBe('a/psu/voltage');
});
