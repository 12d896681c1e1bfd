import { create } from '@bufbuild/protobuf';
import { expect, it } from 'vitest';
import { TagStore } from '../../data/store';
import { TagReadingSchema } from '../../gen/labkeeper/v1/tag_pb.js';
import { Quality } from '../../gen/labkeeper/v1/value_pb.js';
import { orderOf } from './order';

const tag = (tag: string, value: number, quality = Quality.GOOD) =>
  create(TagReadingSchema, {
    tag,
    sample: { timeUnixNs: 1_000_000n, quality, value: { kind: { case: 'number', value } } },
  });
const store = new TagStore();
store.load([
  tag('e', 9),
  tag('d', -115.5),
  tag('c', 10, Quality.BAD_TIMEOUT),
  tag('b', 45_000),
  tag('a', 9),
]);

it.each([
  ['value', 'daebc'],
  ['-value', 'baedc'],
  ['quality', 'cabde'],
  ['-tag', 'edcba'],
  ['__proto__', 'abcde'],
])('by %s the order is %s', (sort, order) => {
  expect(orderOf(store, sort, 1).map((id) => store.readings[id]?.tag)).toEqual([...order]);
});
