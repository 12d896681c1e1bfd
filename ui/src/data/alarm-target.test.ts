import { create } from '@bufbuild/protobuf';
import { expect, it } from 'vitest';
import { AlarmStatusSchema } from '../gen/labkeeper/v1/alarm_pb.js';
import { Access, SiteSchema } from '../gen/labkeeper/v1/site_pb.js';
import { alarmTargetOf, responsePathsOf, tagToOperate } from './alarm-target';

const writable = { access: Access.READ_WRITE, type: 'f32' };
const SITE = create(SiteSchema, {
  devices: {
    'cryostat-1': { segment: 'cryo', tags: { cold_head: { access: Access.READ, type: 'f32' } } },
    'chiller-1': {
      segment: 'cryo',
      tags: { flow: writable, outlet: { unit: 'degC' }, target: { ...writable, unit: 'degC' } },
    },
    'magnet-1': {
      segment: 'magnet',
      tags: {
        heater: { ...writable, type: 'bool' },
        field: writable,
        current: { ...writable, rampPerS: 1 },
        start: { ...writable, action: {} },
      },
    },
  },
});
const alarm = (path: string, action = '') => create(AlarmStatusSchema, { alarm: path, action });
const WARM = 'cryo/cryostat-1/cold_head/too_warm';

it('finds the device that the guidance names, and an operable tag on it', () => {
  expect(alarmTargetOf(alarm(WARM, 'Ramp magnet-1 to zero.'), SITE)).toEqual({
    name: 'magnet-1',
    path: 'magnet/magnet-1',
  });
  expect(tagToOperate(alarm(WARM, 'Ramp magnet-1 to zero.'), SITE), 'a tag with a ramp').toBe(
    'magnet/magnet-1/current',
  );
  expect(tagToOperate(alarm(WARM, 'Lower the field of magnet-1.'), SITE), 'a named tag').toBe(
    'magnet/magnet-1/field',
  );
  expect(tagToOperate(alarm('cryo/chiller-1/outlet/warm'), SITE), 'a tag with the same unit').toBe(
    'cryo/chiller-1/target',
  );
  expect(tagToOperate(alarm(WARM), SITE), 'no writable tag').toBe('cryo/cryostat-1/cold_head');
  expect(tagToOperate(alarm('system/node-lost/lab-a'), SITE)).toBe('');
});

it('checks the permission to acknowledge a system alarm on its device or its segments', () => {
  const pathsOf = (path: string, segments: string[]) =>
    responsePathsOf({ ...alarm(path), segments });

  expect(pathsOf('system/not-safe/oven', ['a'])).toEqual(['a/oven']);
  expect(pathsOf('system/outage/site', ['a', 'b'])).toEqual(['a/', 'b/']);
  expect(pathsOf('system/disk/lab-a', [])).toEqual(['system/disk/lab-a']);
});
