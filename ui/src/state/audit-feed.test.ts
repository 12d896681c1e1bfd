import { create } from '@bufbuild/protobuf';
import { expect, it } from 'vitest';
import { LiveResponseSchema } from '../gen/labkeeper/v1/live_pb.js';
import { AuditFeed } from './audit-feed.svelte';

function setup() {
  const sockets = {
    auditFrom: 0n,
    resubscribed: 0,
    resubscribe: () => void (sockets.resubscribed += 1),
  };
  const log = new AuditFeed(sockets);
  const receive = (lastNumber: bigint, entries: [bigint, string][]) => {
    const value = { lastNumber, entries: entries.map(([number, action]) => ({ number, action })) };
    log.handle(create(LiveResponseSchema, { kind: { case: 'audit', value } }));
  };
  return { sockets, log, receive };
}

it('resumes at the next leader after the last entry received', () => {
  const { sockets, log, receive } = setup();
  log.onStreamStart();
  expect(sockets.resubscribed, 'the subscription was sent when the socket opened').toBe(0);
  receive(70n, []);
  receive(73n, [
    [71n, 'control'],
    [72n, 'setpoint'],
  ]);
  expect([log.last, sockets.auditFrom]).toEqual([72n, 73n]);
  log.onStreamStart();
  expect(sockets.resubscribed).toBe(1);
});

it('tracks the latest entry that affects who may control a device', () => {
  const { log, receive } = setup();
  receive(70n, []);
  expect(log.lastControlEntry).toBe(0n);
  receive(72n, [
    [71n, 'control'],
    [72n, 'setpoint'],
  ]);
  expect([log.lastControlEntry, log.last]).toEqual([71n, 72n]);
  receive(72n, [[71n, 'control']]);
  expect([log.lastControlEntry, log.last]).toEqual([71n, 72n]);
  receive(73n, [[73n, 'interlock']]);
  expect(log.lastControlEntry).toBe(73n);
});
