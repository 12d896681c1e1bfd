import { create } from '@bufbuild/protobuf';
import { describe, expect, it } from 'vitest';
import { scaleOf } from '../../data/bands';
import { AlarmStatusSchema } from '../../gen/labkeeper/v1/alarm_pb.js';
import { AlarmSchema, SiteSchema } from '../../gen/labkeeper/v1/site_pb.js';
import { TagReadingSchema } from '../../gen/labkeeper/v1/tag_pb.js';
import { devicesOf, type Health, healthOf, describeNormalRange } from './devices';

const GOOD: Health = { trust: 'good', text: 'Good' };
const SILENT: Health = { trust: 'bad', text: 'No answer' };

describe('the devices', () => {
  const readings = ['vacuum/stand-1/gauge', 'cryo/chiller-1/flow', 'cryo/chiller-1/pump'].map(
    (tag) => create(TagReadingSchema, { tag, owner: 'n1' }),
  );
  const alarm = (path: string, state = 'unacknowledged') =>
    create(AlarmStatusSchema, { alarm: path, state });
  it('are sorted by segment, each with its most urgent annunciated alarm', () => {
    const alarms = [
      alarm('cryo/chiller-1/flow/low', 'shelved'),
      alarm('cryo/chiller-1/comm-fault'),
      alarm('cryo/chiller-1/pump/stopped'),
      alarm('cryo/chiller-10/flow/low'),
    ];
    const devices = devicesOf(readings, (id) => (id === 0 ? SILENT : GOOD), alarms, new Map());
    expect(devices.map(({ path, health, alarm }) => [path, health.text, alarm?.alarm])).toEqual([
      ['cryo/chiller-1', 'Good', 'cryo/chiller-1/comm-fault'],
      ['vacuum/stand-1', 'No answer', undefined],
    ]);
  });
  it('include a device without tags', () => {
    const site = create(SiteSchema, {
      devices: { empty: { segment: 'gas' }, 'stand-1': { segment: 'vacuum', tags: { gauge: {} } } },
    });
    const devices = devicesOf(readings, () => GOOD, [], new Map(), site.devices);
    expect(devices.map(({ path, health }) => [path, health.text])).toEqual([
      ['cryo/chiller-1', 'Good'],
      ['gas/empty', 'No tags'],
      ['vacuum/stand-1', 'Good'],
    ]);
  });
  it('ignore tags that are read on request, unless they have no others', () => {
    const withRequests = readings.map((reading, id) => ({ ...reading, onRequest: id < 2 }));
    const devices = devicesOf(withRequests, (id) => (id < 2 ? SILENT : GOOD), [], new Map());
    expect(devices.map(({ health }) => health)).toEqual([GOOD, SILENT]);
  });
  it('derive their health from their tags', () => {
    expect(healthOf([GOOD, SILENT, GOOD], undefined)).toEqual({
      trust: 'uncertain',
      text: '1 of 3 not good',
    });
    expect(healthOf([SILENT, SILENT], undefined)).toBe(SILENT);
    expect(healthOf([GOOD], 'its driver failed').text).toBe('Quarantined');
  });
});

it('the normal range names only the sides that have limits', () => {
  const normal = (more: object) =>
    describeNormalRange(
      scaleOf({ limits: undefined, alarms: [create(AlarmSchema, { priority: 'high', ...more })] }),
    );
  expect([
    normal({ type: 'levels', lo: 590, hi: 640 }),
    normal({ type: 'lo', limit: 6 }),
    normal({ type: 'hi', limit: 5 }),
    describeNormalRange(undefined),
  ]).toEqual(['590 to 640', 'above 6', 'below 5', '']);
});
