import { create } from '@bufbuild/protobuf';
import { expect, it } from 'vitest';
import { RampState } from '../gen/labkeeper/v1/command_pb.js';
import { Access, TagSchema } from '../gen/labkeeper/v1/site_pb.js';
import { TagReadingSchema } from '../gen/labkeeper/v1/tag_pb.js';
import { begin, confirm, edit, type Flow, review } from './flow';
import { describeSpeedUp } from './ramp';

const TEN_PER_MIN = 10 / 60;
const CONFIG = create(TagSchema, { safe: { kind: { case: 'number', value: 0 } } });

function draftDuring(state: RampState): Flow {
  const ramp = { state, ratePerS: TEN_PER_MIN };
  const fields = { tag: 'a/oven/setpoint', type: 'f64', access: Access.READ_WRITE, ramp };
  return begin(create(TagReadingSchema, fields), undefined, CONFIG);
}

function sentRate(flow: Flow): number | undefined {
  const sent = confirm(review(flow), { id: 'id', actor: 'ann', siteMs: 0 });
  if (sent.stage !== 'sent') throw new Error('The draft was not sent.');
  return 'rampPerS' in sent.request ? sent.request.rampPerS : undefined;
}

it.each([RampState.RAMPING, RampState.HELD])('a new target keeps the rate in state %i', (state) => {
  const draft = edit(draftDuring(state), { text: '450' });

  expect(draft).toMatchObject({ rate: '10', rateUnit: 'min' });
  expect(sentRate(draft)).toBe(TEN_PER_MIN);
});

it('a ramp that has ended leaves no rate', () => {
  expect(sentRate(edit(draftDuring(RampState.UNSPECIFIED), { text: '450' }))).toBeUndefined();
});

it('the safe value gets a rate only if it was typed', () => {
  const toSafe = edit(draftDuring(RampState.RAMPING), { text: '0' });

  expect(sentRate(toSafe)).toBeUndefined();
  expect(sentRate(edit(toSafe, { rate: '30' }))).toBe(0.5);
});

it('an emptied rate is a step', () => {
  expect(sentRate(edit(draftDuring(RampState.RAMPING), { text: '450', rate: '' }))).toBeUndefined();
});

it.each([
  [undefined, 1, ''],
  [TEN_PER_MIN, TEN_PER_MIN, ''],
  [TEN_PER_MIN, 0.1, ''],
  [TEN_PER_MIN, 1, 'This is faster than the ramp of 10 K/min.'],
  [TEN_PER_MIN, undefined, 'This ends the ramp of 10 K/min, and writes the value in one step.'],
])('a change of the rate from %s to %s says "%s"', (before, after, warning) => {
  expect(describeSpeedUp(before, after, 'K')).toBe(warning);
});
