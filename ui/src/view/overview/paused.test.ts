import { create } from '@bufbuild/protobuf';
import { expect, it } from 'vitest';
import { ListSuspendedWorkResponseSchema } from '../../gen/labkeeper/v1/outage_pb.js';
import { describePausedWork, formatOutage } from './paused';

const THREE_DAYS = 3n * 86_400_000n + 20_000n;

function sentenceOf(...work: { name: string; outageMs?: bigint; state?: string }[]): string {
  const list = create(ListSuspendedWorkResponseSchema, {
    work: work.map((item) => ({ state: 'paused', ...item })),
    total: work.length,
  });
  return describePausedWork(list, undefined);
}

it('gives the length of the outage and the work that waits', () => {
  expect(sentenceOf({ name: 'program/anneal', outageMs: THREE_DAYS })).toBe(
    'The run of anneal is paused after 3 days without control.',
  );
  expect(
    sentenceOf(
      { name: 'program/anneal' },
      { name: 'ramp/a/psu/voltage', outageMs: THREE_DAYS },
      { name: 'actor/pump', state: 'checking' },
    ),
  ).toBe('The run of anneal and 1 more are paused after 3 days without control.');
});

it('claims no length that it does not know', () => {
  expect(sentenceOf({ name: 'ramp/a/psu/voltage' })).toBe('The ramp of Voltage (psu) is paused.');
  expect(describePausedWork(undefined, undefined)).toBe('Work is paused.');
});

it('uses a unit that keeps the length recognisable', () => {
  expect([400, 100_000, 5_400_000, 129_600_000].map(formatOutage)).toEqual([
    '1 second',
    '100 seconds',
    '90 minutes',
    '36 hours',
  ]);
});
