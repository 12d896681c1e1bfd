import { create } from '@bufbuild/protobuf';
import { expect, test } from 'vitest';
import { CommandState } from '../../gen/labkeeper/v1/command_pb.js';
import { ComparedRowSchema, RestoredRowSchema } from '../../gen/labkeeper/v1/preset_pb.js';
import { TagReadingSchema } from '../../gen/labkeeper/v1/tag_pb.js';
import {
  currentQuantity,
  describeRow,
  difference,
  quantity,
  quantityBefore,
  rampMs,
  selectorOf,
} from './rows';

test('ramps without waiting overlap the following rows', () => {
  const row = (ms: bigint, noWait: boolean) =>
    create(ComparedRowSchema, { rampMs: ms, saved: { noWait } });
  expect(rampMs([row(1_000n, false), row(5_000n, true), row(2_000n, false)])).toBe(6_000);
});

test('values of different units have no difference', () => {
  const number = (value: number) => ({ kind: { case: 'number', value } }) as const;
  const row = (unit: string) =>
    create(ComparedRowSchema, {
      saved: { value: number(12), unit },
      current: number(10),
      currentUnit: 'A',
    });
  expect([difference(row('A')), difference(row('mA'))]).toEqual(['+2', '']);
});

test('a row that is written but not yet verified is not shown as done', () => {
  const row = (ended: boolean) =>
    create(RestoredRowSchema, { commandId: 'a', state: CommandState.WRITTEN, ended });
  expect([describeRow(row(false), true), describeRow(row(true), true)]).toEqual([
    'Writing …',
    'Written',
  ]);
});

test('selects tags by a segment, a device, a part of their name or a glob', () => {
  const site = { segments: { cryo: {} }, devices: { 'stand-1': {} } };
  const globs = ['cryo', 'stand-1', 'Valve', 'cryo/*/run', '**'].map((word) =>
    selectorOf(word, site),
  );
  expect(globs).toEqual(['cryo/**', '*/stand-1/*', '*/*/*valve*', 'cryo/*/run', '**']);
});

test('the position of a stopped ramp is rounded, and a typed value is not', () => {
  const number = (value: number) => ({ kind: { case: 'number', value } }) as const;
  const current = number(15.258794);
  const row = create(ComparedRowSchema, { current, currentUnit: 'degC' });
  const typed = create(TagReadingSchema, { type: 'f32', setpoint: { value: current } });
  const stopped = create(TagReadingSchema, {
    type: 'f32',
    setpoint: { value: current },
    ramp: { at: current, target: number(18) },
  });

  expect(currentQuantity(row, undefined, stopped)).toBe('15.26 °C');
  expect(currentQuantity(row, undefined, typed)).toBe('15.258794 °C');
});

test('the value before a restore is rounded only if a ramp has left it', () => {
  const shown = (value: number) => {
    const before = { kind: { case: 'number', value } } as const;
    const restored = create(RestoredRowSchema, { before, row: { unit: 'degC' } });
    return quantityBefore(restored, { type: 'f64' });
  };

  expect([15.258793566850002, 614.1234567885].map(shown)).toEqual(['15.26 °C', '614.1 °C']);
  expect([15.258794, Math.fround(1234.56)].map(shown)).toEqual(['15.258794 °C', '1234.56 °C']);
  expect(quantityBefore(create(RestoredRowSchema), undefined)).toBe(quantity(undefined));
});
