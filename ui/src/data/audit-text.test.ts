import { create } from '@bufbuild/protobuf';
import { expect, it } from 'vitest';
import { SiteSchema } from '../gen/labkeeper/v1/site_pb.js';
import { describeOperation, isBookkeepingCommand, readable, readableTarget } from './audit-text';

const UUID = '0192f3c4-5a6b-7c8d-9e0f-1a2b3c4d5e6f';
const SITE = create(SiteSchema, {
  devices: {
    anneal: { driver: 'python', tags: { running: {}, progress: {}, step: {}, top: {} } },
    pump: { driver: 'modbus', tags: { running: {} } },
  },
});
const setpoint = (target: string, detail: string, after: string, reason: string) =>
  describeOperation({ actor: 'ann', action: 'setpoint', target, detail, after, reason }, SITE);

it('words a start and a stop, whichever version stored them', () => {
  expect(setpoint('a/anneal/running', 'unset -> true', 'true', 'run 3: new sample')).toEqual({
    text: 'started run 3 of anneal',
    reason: 'new sample',
  });
  expect(setpoint('a/anneal/running', 'started run 3 of anneal', 'true', 'run 3')).toEqual({
    text: 'started run 3 of anneal',
    reason: '',
  });
  expect(setpoint('a/anneal/running', 'true -> false', 'false', 'smoke').text).toBe(
    'stopped anneal',
  );
  expect(setpoint('a/pump/running', 'false -> true', 'true', 'run 3')).toEqual({
    text: 'false → true',
    reason: 'run 3',
  });
});

it('drops the noise of a computed number', () => {
  expect(readable('15.258793566850002 -> 18 degC')).toBe('15.25879 → 18 °C');
  expect(readable('193.414489 -> "15.258793566850002"')).toBe('193.414489 → "15.258793566850002"');
});

it('drops ids and hashes, but keeps integers and the texts of users', () => {
  expect(readable(`restore ${UUID}: 3 rows`)).toBe('restore: 3 rows');
  expect(readable('session 9f86d081884c7d65')).toBe('session');
  expect(readable('12.027110021999999 -> 1234567890123456789 degC')).toBe(
    '12.02711 → 1234567890123456789 °C',
  );
  expect(readable(`"a -> b" -> "${UUID}"`)).toBe(`"a -> b" → "${UUID}"`);
  expect(readableTarget('a/anneal/running', SITE)).toBe('a/anneal');
});

it('counts only what a program stores for itself as bookkeeping', () => {
  const isHidden = (tag: string, actor: string) => isBookkeepingCommand(tag, actor, SITE);

  expect(isHidden('a/anneal/progress', 'token:drivers')).toBe(true);
  expect(isHidden('a/anneal/top', 'program a/anneal')).toBe(true);
  expect(isHidden('a/anneal/top', 'ann')).toBe(false);
  expect(isHidden('a/anneal/running', 'ann')).toBe(false);
  expect(isHidden('a/pump/running', 'program a/anneal')).toBe(false);
});

it('shows only the levels of an alarm that change', () => {
  expect(readable('limit: hi 30 hihi 35 -> hi 10 hihi 35')).toBe('limit: hi 30 → 10');
  expect(readable('lo -1.5 hi 30 -> hi 30 hihi 1e-3; x')).toBe(
    'lo -1.5 → not set, hihi not set → 1e-3; x',
  );
  expect(readable('"hi 1 hihi 3 -> hi 2 hihi 3"')).toBe('"hi 1 hihi 3 -> hi 2 hihi 3"');
});

it("shows an alarm's states only if the operation has changed them", () => {
  const alarm = { actor: 'ann', action: 'alarm', target: 'a/pump/flow/low', after: '', reason: '' };
  const text = (detail: string) => describeOperation({ ...alarm, detail }, SITE).text;

  expect(text('commented: unacknowledged -> unacknowledged')).toBe('commented');
  expect(text('shelved: unacknowledged -> shelved')).toBe('shelved: unacknowledged → shelved');
});
