import { create } from '@bufbuild/protobuf';
import { expect, it } from 'vitest';
import { Access, SiteSchema } from '../gen/labkeeper/v1/site_pb.js';
import { leadingGroups, rankedTags } from './importance';

const celsius = { type: 'f32', unit: 'degC' };
const zone = { ...celsius, description: 'A zone', display: { title: 'Zone', min: 0, max: 1000 } };
const failed = { type: 'bool', alarms: [{ priority: 'high' }] };
const SITE = create(SiteSchema, {
  devices: {
    anneal: {
      segment: 'hot',
      driver: 'python',
      tags: { running: {}, progress: {}, step: {}, failed },
    },
    furnace: {
      segment: 'hot',
      tags: {
        cabinet: { ...celsius, alarms: [{ priority: 'medium' }] },
        cycles: { type: 'u32' },
        door: { type: 'bool' },
        target: { ...celsius, access: Access.READ_WRITE },
        zone1: zone,
        zone2: zone,
      },
    },
    gauge: { segment: 'vacuum', tags: { pressure: { type: 'f64', unit: 'mbar' } } },
  },
});

it('ranks described measurements before settings, counters and switches', () => {
  const names = rankedTags(SITE).map(({ name }) => name);
  expect(names).toEqual(['zone1', 'zone2', 'cabinet', 'target', 'pressure', 'cycles', 'door']);
});

it('plots related measurements together, and one group of each segment first', () => {
  expect(leadingGroups(SITE, 3)).toEqual([
    ['hot/furnace/zone1', 'hot/furnace/zone2'],
    ['vacuum/gauge/pressure'],
    ['hot/furnace/cabinet'],
  ]);
  expect(leadingGroups(create(SiteSchema), 3)).toEqual([]);
});
