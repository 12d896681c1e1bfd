import { create } from '@bufbuild/protobuf';
import { expect, it } from 'vitest';
import { AlarmJournalEntrySchema, ListAlarmsResponseSchema } from '../gen/labkeeper/v1/alarm_pb.js';
import { AuditEntrySchema, ListAuditResponseSchema } from '../gen/labkeeper/v1/audit_pb.js';
import { GetClusterStatusResponseSchema } from '../gen/labkeeper/v1/cluster_pb.js';
import { CommandSchema, CommandState } from '../gen/labkeeper/v1/command_pb.js';
import { Access, TagSchema } from '../gen/labkeeper/v1/site_pb.js';
import type { Client } from './client';
import { ReplayClient } from './replay';

const AT = 1_000_000;
const ns = (ms: number) => BigInt(ms) * 1_000_000n;
/** One entry per second, continuing long after the replay time. */
const AUDIT = Array.from({ length: 3_000 }, (_, i) =>
  create(AuditEntrySchema, { number: BigInt(i + 1), timeUnixNs: ns((i + 1) * 1_000) }),
);
/**
 * Newest first. One alarm changed a minute after the replay time, and its previous change is over
 * 2,000 entries older.
 */
const JOURNAL = Array.from({ length: 2_500 }, (_, i) => {
  const isFirst = i === 0 || i === 2_400;
  const times = { number: BigInt(2_500 - i), timeUnixNs: ns(i === 0 ? AT + 60_000 : AT - i) };
  return create(AlarmJournalEntrySchema, {
    ...{ ...times, alarm: isFirst ? 'a/b/c/hi' : 'a/b/c/other', priority: 'high' },
    ...(i === 2_400
      ? { transition: 'RAISED', state: 'unacknowledged' }
      : { transition: 'CLEARED', state: 'normal' }),
  });
});

function setup(more: object = {}) {
  const requests: string[][] = [];
  const live = {
    getCluster: async () => create(GetClusterStatusResponseSchema),
    getValuesAt: async (globs: string[]) => (requests.push(globs), []),
    listAlarms: async () => create(ListAlarmsResponseSchema),
    listAlarmJournal: async (limit: number, before: bigint) =>
      JOURNAL.filter(({ number }) => !before || number < before).slice(0, limit),
    listAudit: async (from: bigint, limit: number, { until = Infinity }) => {
      const entriesUntil = AUDIT.slice(0, until / 1_000);
      const first = Number(from) || entriesUntil.length - limit + 1;
      return create(ListAuditResponseSchema, {
        entries: entriesUntil.slice(first - 1, first - 1 + limit),
        lastNumber: BigInt(entriesUntil.length),
      });
    },
    ...more,
  } as unknown as Client;
  const tags = new Map([
    ['a/b/read', create(TagSchema, { access: Access.READ })],
    ['a/b/set', create(TagSchema, { access: Access.READ_WRITE })],
  ]);
  const client = new ReplayClient(live, AT, {
    site: () => undefined,
    tagOf: (path) => tags.get(path),
    alarmOf: () => undefined,
  });
  return { client, requests };
}

it('refuses queries for live state, and all operations', async () => {
  const { client } = setup();
  await expect(client.operations.listControl()).rejects.toThrow('409');
  await expect(client.getTree('lab-a')).rejects.toThrow('409');
  await expect(client.operations.takeControl({ id: '1', scope: 'device/a' })).rejects.toThrow(
    '409',
  );
});

it('queries setpoints only for tags that can have one, or the node would reject the query', async () => {
  const { client, requests } = setup();
  await client.getTags(['a/b/read', 'a/b/set', 'a/b/gone', 'c/**']);
  expect(requests).toEqual([
    ['a/b/read', 'a/b/set', 'c/**'],
    ['a/b/set@setpoint', 'c/**@setpoint'],
  ]);
});

it('ends the audit log at the last entry before the replay time', async () => {
  const { client } = setup();
  const { entries, lastNumber } = await client.listAudit(0n, 200);
  expect([entries.length, entries.at(-1)?.number, lastNumber]).toEqual([200, 1_000n, 1_000n]);
  expect((await client.listAudit(1_001n, 1_000)).entries).toEqual([]);
});

it('finds an alarm that was active at the replay time, however long before it was raised', async () => {
  const { alarms } = await setup().client.listAlarms();
  expect(alarms).toMatchObject([{ alarm: 'a/b/c/hi', state: 'unacknowledged', active: true }]);
});

it('shows commands in their state at the time, and uses the audit log for expired ones', async () => {
  const steps = [CommandState.COMMITTED, CommandState.FAILED].map((state, i) => ({
    state,
    timeUnixNs: ns(AT + i),
  }));
  const kept = create(CommandSchema, {
    id: 'kept',
    state: CommandState.FAILED,
    error: { message: 'no answer' },
    steps,
  });
  const entries = [
    { commandId: 'refused', refused: 'LAB3005', detail: 'too warm' },
    { commandId: 'old', after: '-4.5' },
    { commandId: 'kept' },
  ];
  const { client } = setup({
    listAudit: async () => create(ListAuditResponseSchema, { entries }),
    followCommand: async (id: string) => (id === 'kept' ? kept : undefined),
  });
  expect(await client.listCommands()).toMatchObject([
    { id: 'kept', state: CommandState.COMMITTED, error: undefined },
    {
      id: 'old',
      value: { kind: { value: -4.5 } },
      error: { message: 'Its outcome was not retained.' },
    },
    {
      id: 'refused',
      state: CommandState.REJECTED,
      error: { code: 'LAB3005', message: 'too warm' },
    },
  ]);
});
