import { create, type MessageInitShape } from '@bufbuild/protobuf';
import { expect, it } from 'vitest';
import { ActionParameterSchema } from '../gen/labkeeper/v1/site_pb.js';
import { TagReadingSchema } from '../gen/labkeeper/v1/tag_pb.js';
import { parseTyped } from './argument-types';
import { begin, confirm, edit, review } from './flow';

it.each([
  ['string', '4711', '"4711"'],
  ['string', 'true', '"true"'],
  ['string', '', ''],
  ['bool', 'on', 'true'],
  ['f64', '0,5', '0.5'],
  ['i64', '2.5', ''],
  ['i64', '9007199254740993', '9007199254740993'],
  ['duration', '1.5h', '"1.5h"'],
  ['duration', '1,5h', ''],
  ['list(f64)', '0,5; 1,5', '[0.5,1.5]'],
  ['list(f64)', '[0.5, 1.5]', '[0.5,1.5]'],
  ['list(f64)', '[0,5, 1,5]', ''],
  ['list(f64)', '1,2', ''],
  ['list(string)', '007\nA; B\n', '["007","A; B"]'],
  ['json', 'abc', ''],
])('sends the %s %j as %j, or refuses it', (type, text, json) => {
  const parsed = parseTyped(create(ActionParameterSchema, { type }), text);
  expect([parsed.json, parsed.problem === '']).toEqual([json, json !== '']);
});

function requestOf(tag: MessageInitShape<typeof TagReadingSchema>, typed?: [string, string][]) {
  const draft = begin(create(TagReadingSchema, tag));
  const texts = new Map([...draft.argumentTexts, ...(typed ?? [])]);
  const sent = confirm(review(edit(draft, { argumentTexts: texts })), {
    id: 'id',
    actor: 'ann',
    siteMs: 0,
  });
  return sent.stage === 'sent' ? sent.request : undefined;
}

const speed = {
  name: 'speed',
  type: 'f64',
  defaultValue: { kind: { case: 'number', value: 2.5 } },
} as const;

it('sends the defaults that the form shows, and omits an empty optional argument', () => {
  const signature = [{ name: 'sample', type: 'string' }, speed, { name: 'n', optional: true }];
  expect(requestOf({ type: 'bool', signature }, [['sample', '4711']])).toMatchObject({
    argumentsJson: '{"sample":"4711","speed":2.5}',
  });
});

it('sends a single plain argument as the value of the tag', () => {
  expect(requestOf({ type: 'f64', signature: [speed] })).toMatchObject({
    value: speed.defaultValue,
    argumentsJson: '',
  });
});
