import { expect, it } from 'vitest';
import { bestFirst, namesOfTag } from './search';

const TAGS = [
  ['a/furnace-1/cabinet_temperature', 'Cabinet temperature'],
  ['a/furnace-1/overflow', 'Overflow'],
  ['a/furnace-1/flow_setpoint', 'Flow setpoint'],
  ['a/furnace-1/q', 'Flow'],
  ['a/furnace-1/zone10_temperature', 'Zone 10 temperature'],
  ['a/furnace-1/zone1_temperature', 'Zone 1 temperature'],
  ['a/furnace-1/zone2_temperature', 'Zone 2 temperature'],
  ['a/furnace-2/zone1_temperature', 'Zone 1 temperature'],
] as const;

const search = (query: string) =>
  bestFirst(TAGS, query, ([tag, title]) => namesOfTag(tag, title)).map(([tag]) => tag.slice(2));

it.each([
  ['Zone 1 temperature', 'furnace-1/zone1_temperature'],
  ['zone1', 'furnace-1/zone1_temperature'],
  ['zone 2 temp', 'furnace-1/zone2_temperature'],
  ['furnace-2 zone 1', 'furnace-2/zone1_temperature'],
  ['a/furnace-2/zone1_temperature', 'furnace-2/zone1_temperature'],
])('"%s" finds %s first', (query, tag) => expect(search(query)[0]).toBe(tag));

it('ranks a whole name before a word of a name, and that before a part of a word', () => {
  expect(search('flow').slice(0, 3)).toEqual([
    'furnace-1/q',
    'furnace-1/flow_setpoint',
    'furnace-1/overflow',
  ]);
});

it('keeps the order if no name matches', () => {
  const unchanged = TAGS.map(([tag]) => tag.slice(2));
  expect([search(''), search('*'), search('water')]).toEqual([unchanged, unchanged, unchanged]);
});
