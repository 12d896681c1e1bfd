import { create } from '@bufbuild/protobuf';
import { expect, it } from 'vitest';
import { AlarmStatusSchema } from '../../gen/labkeeper/v1/alarm_pb.js';
import { Access, SiteSchema } from '../../gen/labkeeper/v1/site_pb.js';
import { keyTagsOf, tagsPerCard } from './key-tags';

const LIMITS = { min: 0, max: 9 };
const SITE = create(SiteSchema, {
  devices: {
    'chiller-1': {
      segment: 'cryo',
      tags: {
        auto_mode: { type: 'bool' },
        flow: { type: 'f32', alarms: [{ priority: 'low' }] },
        level: { type: 'f32', alarms: [{ priority: 'high' }] },
        outlet: { type: 'f32', description: 'Temperature of the water that leaves it' },
        target: { type: 'f32', access: Access.READ_WRITE, limits: LIMITS, description: 'Target' },
      },
    },
    'chiller-2': {
      segment: 'cryo',
      tags: {
        target: { type: 'f32', access: Access.READ_WRITE, limits: LIMITS, description: 'Target' },
      },
    },
    'gas-1': { segment: 'gas', tags: { argon: { type: 'f32' } } },
  },
});

const alarm = (tag: string, priority: string) =>
  [tag, create(AlarmStatusSchema, { alarm: `${tag}/high`, priority })] as const;
const names = (alarms: Parameters<typeof alarm>[], count: number) =>
  keyTagsOf(SITE, 'cryo', new Map(alarms.map((each) => alarm(...each))), count).map(
    ({ name }) => name,
  );

it('ranks tags by their configured alarms, then settings, then numbers without a unit', () => {
  expect(names([], 9)).toEqual(['Level', 'Flow', 'Target', 'Target', 'Outlet', 'Auto mode']);
});

it('ranks tags with an active alarm first, by priority', () => {
  // prettier-ignore
  expect(names([['cryo/chiller-1/outlet', 'medium'], ['cryo/chiller-1/auto_mode', 'critical']], 3)).toEqual(['Auto mode', 'Outlet', 'Level']);
});

it('adds the device name where two tags have the same name', () => {
  const rows = keyTagsOf(SITE, 'cryo', new Map(), 4).map(({ name, device }) =>
    `${name} ${device}`.trim(),
  );
  expect(rows).toEqual(['Level', 'Flow', 'Target chiller-1', 'Target chiller-2']);
});

it('leaves room for six segments on a screen', () => {
  expect([2, 3, 6, 20].map(tagsPerCard)).toEqual([6, 6, 3, 3]);
});
