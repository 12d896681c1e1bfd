import { create } from '@bufbuild/protobuf';
import { expect, it } from 'vitest';
import { TagSchema } from '../gen/labkeeper/v1/site_pb.js';
import { positionOn, scaleOf } from './bands';

const scale = (tag: object) => scaleOf(create(TagSchema, tag));

it('spans the setpoint limits', () => {
  const alarms = [{ type: 'hi', limit: 35, priority: 'high' }];
  expect(scale({ limits: { min: 5, max: 40 }, alarms })).toEqual({
    min: 5,
    max: 40,
    normal: [5, 35],
    bounds: [{ at: 35, side: 'above', priority: 2 }],
  });
});

it('is normal between the inner limits, and extends beyond the outer ones', () => {
  const levels = { type: 'levels', lo: 19.5, hi: 22, hihi: 23.5, priority: 'critical' };
  expect(scale({ alarms: [levels] })).toMatchObject({ min: 17.5, max: 25.5, normal: [19.5, 22] });
  expect(scale({ alarms: [{ type: 'lo', limit: 20, priority: 'medium' }] })).toMatchObject({
    min: 0,
    max: 60,
    normal: [20, 60],
  });
  expect(scale({ alarms: [{ type: 'hi', limit: 5, priority: 'high' }] })).toMatchObject({
    min: 0,
    max: 7.5,
    normal: [0, 5],
  });
});

it('is undefined if nothing indicates the range of values', () => {
  expect(scale({})).toBeUndefined();
  expect(scale({ alarms: [{ type: 'rate', limit: 3, priority: 'high' }] })).toBeUndefined();
});

it('starts at zero if there are only high limits', () => {
  expect(scale({ alarms: [{ type: 'levels', hi: 30, hihi: 35, priority: 'high' }] })).toMatchObject(
    { min: 0, max: 37.5, normal: [0, 30] },
  );
  expect(scale({ alarms: [{ type: 'levels', lolo: 2, lo: 4, priority: 'high' }] })).toMatchObject({
    min: 0,
    max: 12,
    normal: [4, 12],
  });
});

it('follows the display settings', () => {
  const gauge = scale({ limits: { min: 0, max: 1 }, display: { min: 1e-9, max: 1e3, log: true } });
  expect(gauge).toMatchObject({ min: 1e-9, max: 1e3, log: true });
  expect(
    [1e-3, 0, 1e9].map((value) => gauge && Number(positionOn(gauge, value).toFixed(3))),
  ).toEqual([0.5, 0, 1]);
});
