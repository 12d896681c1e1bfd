import { create } from '@bufbuild/protobuf';
import { expect, it } from 'vitest';
import { TagReadingSchema } from '../../gen/labkeeper/v1/tag_pb.js';
import { columnsOf } from './columns';

const widthsFor = (...tags: object[]) => {
  const columns = columnsOf(
    tags.map((tag) => create(TagReadingSchema, { tag: 'a/b/c', ...tag } as never)),
  );
  return Object.fromEntries(columns.map(({ name, digits }) => [name, digits]));
};

it('makes each column wide enough for the longest value that its tags can have', () => {
  expect(widthsFor()).toMatchObject({ value: 10 });
  expect(
    widthsFor({ sample: { value: { kind: { case: 'number', value: 6_834_682_610.9 } } } }),
  ).toMatchObject({ value: 12 });
  expect(widthsFor({ type: 'u32' }, { type: 'bool' })).toMatchObject({ value: 14 });
  expect(widthsFor({ unit: 'mg/(l·s)' })['unit']).toBeGreaterThan(6);
  expect(widthsFor({ type: 'string(200)' })).toMatchObject({ value: 24 });
  const longer = { setpoint: { value: { kind: { case: 'integer', value: -123_456_789_012n } } } };
  expect(widthsFor(longer)['setpoint']).toBeGreaterThan(widthsFor()['setpoint'] ?? Infinity);
});
