import { create, type MessageInitShape } from '@bufbuild/protobuf';
import { expect, it } from 'vitest';
import { AlarmSchema } from '../gen/labkeeper/v1/site_pb.js';
import { describeLimit } from './limit';

const limit = (alarm: MessageInitShape<typeof AlarmSchema>, value = 0, unit = '') =>
  describeLimit(create(AlarmSchema, alarm), value, unit);

it('states the side of the limit', () => {
  expect(limit({ type: 'hi', limit: 5 }, 5.6, 'degC')).toBe('above 5 °C');
  expect(limit({ type: 'lolo', limit: -115.5 })).toBe('below −115.5');
});

it('names the outermost exceeded level, or the normal range', () => {
  const levels = { type: 'levels', lo: 590, hi: 640, hihi: 660 };
  expect([580, 600, 645, 700].map((value) => limit(levels, value))).toEqual([
    'below 590',
    'normal from 590 to 640',
    'above 640',
    'above 660',
  ]);
  expect(limit({ type: 'levels', hi: 9 }, 1)).toBe('normal up to 9');
});

it('names the nearest level while the deadband keeps the alarm active', () => {
  const levels = create(AlarmSchema, { type: 'levels', lo: 5, lolo: 2, hi: 40, hihi: 45 });
  expect([39.8, 5.1].map((value) => describeLimit(levels, value, '', true))).toEqual([
    'above 40',
    'below 5',
  ]);
});

it('describes the other alarm types', () => {
  expect(limit({ type: 'deviation', limit: 2 }, 0, 'K')).toBe('more than 2 K from its setpoint');
  expect(limit({ type: 'rate', limit: 0.5 }, 0, 'K')).toBe('more than 0.5 K a second');
  expect(limit({ type: 'stale', timeMs: 60_000n })).toBe('no reading for 1 min');
  expect(limit({ type: 'stale', timeMs: 5_400_000n })).toBe('no reading for 1 h 30 min');
  expect(limit({ type: 'changed' })).toBe('');
});
