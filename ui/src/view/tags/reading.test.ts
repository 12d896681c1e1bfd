import { create } from '@bufbuild/protobuf';
import { describe, expect, it } from 'vitest';
import { begin, edit } from '../../command/flow';
import { TagStore } from '../../data/store';
import { CommandState } from '../../gen/labkeeper/v1/command_pb.js';
import { Access, TagSchema } from '../../gen/labkeeper/v1/site_pb.js';
import {
  ReconcileOutcome,
  TagHoldReason,
  type TagReading,
  TagReadingSchema,
} from '../../gen/labkeeper/v1/tag_pb.js';
import { Quality } from '../../gen/labkeeper/v1/value_pb.js';
import { noticesOfTag, formatReading, formatSetpointCell } from './reading';

const AT = Date.UTC(2026, 10, 22, 16, 24, 5);
const tag = (kind: object, quality: Quality, more: Partial<TagReading> = {}) =>
  create(TagReadingSchema, {
    tag: 'a/b/c',
    type: 'f32',
    unit: 'degC',
    pollMs: 100n,
    ...more,
    sample: { timeUnixNs: BigInt(AT) * 1_000_000n, quality, value: { kind } },
  } as never);

function shown(reading: TagReading, afterMs: number) {
  const store = new TagStore();
  store.load([reading]);
  return formatReading(store, 0, AT + afterMs);
}

describe('a row', () => {
  const number = { case: 'number', value: 21.374 };
  it('has no marker or hint when the value is good', () => {
    expect(shown(tag(number, Quality.GOOD), 120)).toEqual({
      value: '21.37',
      unit: '°C',
      trust: 'good',
      glyph: '',
      quality: 'Good',
      age: '< 1 s',
      hint: '',
    });
  });
  it('shows a stale value with its age', () => {
    expect(shown(tag(number, Quality.GOOD), 14_000)).toMatchObject({
      value: '21.37',
      trust: 'stale',
      quality: 'Stale',
      age: '14 s',
    });
  });
  it('includes the device’s error in the hint', () => {
    const refused = tag(number, Quality.BAD_DEVICE_ERROR, { why: 'illegal data address' });
    expect(shown(refused, 500).hint).toBe(
      'Device error: illegal data address. Last: 21.37 °C at 16:24:05 UTC',
    );
  });
  it('hides a bad value, and keeps the last one in the hint', () => {
    expect(shown(tag(number, Quality.BAD_TIMEOUT), 500)).toMatchObject({
      value: '—',
      trust: 'bad',
      glyph: '?',
      quality: 'No answer',
      hint: 'No answer. Last: 21.37 °C at 16:24:05 UTC',
    });
  });
  it('reports that nothing was read yet', () => {
    expect(shown(create(TagReadingSchema, { tag: 'a/b/c' }), 0)).toMatchObject({
      value: '—',
      trust: 'bad',
      age: '—',
      hint: 'No reading',
    });
  });
  it('formats booleans, integers and texts by their type', () => {
    expect(
      shown(tag({ case: 'boolean', value: true }, Quality.GOOD, { type: 'bool', unit: '' }), 0)
        .value,
    ).toBe('on');
    expect(
      shown(
        tag({ case: 'unsigned', value: 4n }, Quality.GOOD, { type: 'u16', labels: { 4: 'fault' } }),
        0,
      ).value,
    ).toBe('fault');
    expect(
      shown(tag({ case: 'unsigned', value: 12_000n }, Quality.GOOD, { type: 'u16' }), 0).value,
    ).toBe('12\u2009000');
    expect(shown(tag(number, Quality.GOOD, { type: 'i16' }), 0).value).toBe('21.37');
    expect(
      shown(tag({ case: 'text', value: 'idle' }, Quality.GOOD, { type: 'string(8)' }), 0).value,
    ).toBe('idle');
  });
});

describe('a setpoint', () => {
  const withState = (state: CommandState) =>
    tag({}, Quality.GOOD, {
      setpoint: { value: { kind: { case: 'number', value: 22.5 } }, state } as never,
    });
  it('shows its command state', () => {
    expect(formatSetpointCell(withState(CommandState.VERIFIED), undefined)).toEqual({
      value: '22.5',
      state: 'verified',
      kind: 'settled',
    });
    expect(formatSetpointCell(withState(CommandState.COMMITTED), undefined).kind).toBe('moving');
    expect(formatSetpointCell(withState(CommandState.UNKNOWN), undefined)).toMatchObject({
      state: 'unknown',
      kind: 'failed',
    });
    expect(formatSetpointCell(tag({}, Quality.GOOD), undefined).kind).toBe('none');
    const action = create(TagSchema, { action: {} });
    expect(formatSetpointCell(tag({}, Quality.GOOD), undefined, action).state).toBe('action');

    const written = withState(CommandState.WRITTEN);
    const writeOnly = { ...written, access: Access.WRITE };
    const withReadback = create(TagSchema, { verify: { readback: 'flow' } });
    expect(formatSetpointCell(written, undefined).kind).toBe('moving');
    expect(formatSetpointCell(writeOnly, undefined).kind).toBe('settled');
    expect(formatSetpointCell(writeOnly, undefined, withReadback).kind).toBe('moving');
  });
  it('shows the effect of a takeover, and a hold takes precedence over a drift', () => {
    const drift = {
      outcome: ReconcileOutcome.ADOPTED,
      actual: { kind: { case: 'number', value: 20 } },
    } as never;
    const drifting = { ...withState(CommandState.VERIFIED), drift };
    expect(formatSetpointCell(drifting, undefined)).toEqual({
      value: '22.5',
      state: 'drifts',
      kind: 'drifting',
    });
    expect(noticesOfTag(drifting)).toEqual([
      'The device had 20.00 °C at the takeover: it was left as it is.',
    ]);
    const held = { ...drifting, hold: { reason: TagHoldReason.DANGEROUS } as never };
    expect(formatSetpointCell(held, undefined)).toEqual({
      value: '22.5',
      state: 'held',
      kind: 'held',
    });
    expect(noticesOfTag(held)[0]).toBe(
      'Held since a takeover: it takes no setpoints until a user has checked it. It is dangerous, and only the lease blocks a lost node’s late ' +
        'write.',
    );
    expect(noticesOfTag(held)).toHaveLength(2);
    expect(noticesOfTag(withState(CommandState.VERIFIED))).toEqual([]);
    const unread = { ...drifting, drift: { outcome: ReconcileOutcome.UNREADABLE } as never };
    expect(noticesOfTag(unread)).toEqual(['The device could not be read: nothing was written.']);
  });
  it('is lost instead of verified when the device has another value', () => {
    const reading = withState(CommandState.VERIFIED);
    reading.setpoint!.lost = {
      actual: { kind: { case: 'number', value: 20 } },
      cause: '',
    } as never;
    expect(formatSetpointCell(reading, undefined)).toEqual({
      value: '22.5',
      state: 'lost',
      kind: 'drifting',
    });
    expect(noticesOfTag(reading)).toEqual([
      'The setpoint is lost, and the device has 20.00 °C: the cause is not known.',
    ]);
  });
  it('shows a draft as a draft', () => {
    const reading = withState(CommandState.VERIFIED);
    expect(formatSetpointCell(reading, edit(begin(reading), { text: '30' }))).toEqual({
      value: '30',
      state: 'draft',
      kind: 'moving',
    });
  });
});
