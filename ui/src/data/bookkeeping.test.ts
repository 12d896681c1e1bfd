import { create } from '@bufbuild/protobuf';
import { expect, it } from 'vitest';
import { SiteSchema } from '../gen/labkeeper/v1/site_pb.js';
import { isBookkeeping, isHiddenFromSearch } from './bookkeeping';

const tags = { running: {}, progress: {}, step: {}, failed: {}, peak: {} };
const SITE = create(SiteSchema, {
  devices: {
    anneal: { driver: 'python', tags },
    plc: { driver: 'modbus-tcp', address: 'plc.lab:502', tags },
    pump: { driver: 'python', tags: { running: {}, failed: {} } },
  },
});

it("counts only a program's built-in tags as bookkeeping", () => {
  const all = ['anneal/failed', 'anneal/peak', 'plc/failed', 'pump/running', 'removed/failed'];
  expect(all.filter((tag) => isBookkeeping(`a/${tag}`, SITE))).toEqual(['anneal/failed']);
});

it('lets a search find bookkeeping only by the names of the program and the tag', () => {
  const queries = ['', 'anneal', 'step', 'anneal/step', 'a/anneal/step'];
  expect(queries.filter((query) => !isHiddenFromSearch('a/anneal/step', query, SITE))).toEqual([
    'anneal/step',
    'a/anneal/step',
  ]);
});
