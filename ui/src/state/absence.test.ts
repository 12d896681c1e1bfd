import { create, type MessageInitShape } from '@bufbuild/protobuf';
import { expect, it } from 'vitest';
import type { Client } from '../api/client';
import { LiveResponseSchema } from '../gen/labkeeper/v1/live_pb.js';
import { Absence } from './absence.svelte';

const CLUSTER: MessageInitShape<typeof LiveResponseSchema> = {
  kind: { case: 'cluster', value: {} },
};

/** Fakes a browser with a clock and storage. It paints frames only while it is visible. */
function setup(stored?: string) {
  const state = { ms: 1_000_000, stored, isVisible: true, requests: [] as bigint[] };
  const client = {
    listAudit: async (from: bigint) => (
      state.requests.push(from),
      { lastNumber: 70n, entries: [] }
    ),
    listAlarmJournal: async () => [
      { timeUnixNs: 1n },
      { timeUnixNs: BigInt(state.ms) * 1_000_000n },
    ],
  } as unknown as Client;
  const browser = {
    load: () => state.stored,
    save: (_: string, value: string) => void (state.stored = value),
    nextFrame: (run: () => void) => void (state.isVisible && run()),
  };
  const absence = new Absence(client, { after: () => () => {}, siteMs: () => state.ms }, browser, {
    last: 70n,
  });
  const receive = async (afterMs: number) => {
    state.ms += afterMs;
    absence.handle(create(LiveResponseSchema, CLUSTER));
    for (let i = 0; i < 20; i++) await Promise.resolve();
  };
  return { state, absence, receive };
}

it('remembers how far the audit log was shown, and fetches later entries', async () => {
  const { state, absence, receive } = setup();
  await receive(0);
  expect(state.stored).toBe('{"entry":"70","ms":1000000}');
  expect(absence.missed).toBeUndefined();
  state.isVisible = false;
  await receive(3_600_000);
  expect(absence.missed, 'a hidden tab shows nothing').toBeUndefined();
  state.isVisible = true;
  await receive(10_000);
  expect(absence.sinceMs).toBe(1_000_000);
  expect(state.requests).toEqual([71n]);
  expect(absence.missed?.data?.alarms).toHaveLength(1);
});

it('fetches nothing without an absence, or if the stored bookmark is invalid', async () => {
  for (const stored of [undefined, 'nonsense', '{"entry":"x","ms":1}', '{}']) {
    const { absence, receive } = setup(stored);
    for (let i = 0; i < 9; i++) await receive(10_000);
    expect(absence.missed).toBeUndefined();
  }
});
