import { create } from '@bufbuild/protobuf';
import { hexToBytes } from '@noble/hashes/utils.js';
import { expect, it } from 'vitest';
import { type AuditEntry, AuditEntrySchema } from '../../gen/labkeeper/v1/audit_pb.js';
import { firstBrokenEntry, hashOf } from './chain';

const ZEROS = '00'.repeat(32);
const entry = (number: bigint) =>
  create(AuditEntrySchema, {
    ...{
      number,
      logIndex: 40n + number,
      timeUnixNs: 1_700_000_000_000_000_000n,
      commandId: '07070707-0707-0707-0707-070707070707',
    },
    ...{
      actor: 'ann',
      action: 'setpoint',
      target: 'cryo/a/t',
      detail: '4 -> 5',
      before: '4',
      after: '5',
      reason: 'cooldown',
    },
  });

it('hashes an entry as the nodes do', () => {
  // The same entry and hash as in raft/machine/src/audit/chain.rs.
  expect(hashOf(ZEROS, entry(1n))).toBe(
    'cc02fcacc5247b1077fdeb28d43d1a76fa2c9961b93c5bbc3110e3e049b04484',
  );
});

it('detects changed, removed and moved entries, even among those verified earlier', () => {
  let before = ZEROS;
  const next = (number: bigint) => ({
    ...entry(number),
    hash: hexToBytes((before = hashOf(before, entry(number)))),
  });
  const [a, b, c] = [next(2n), next(3n), next(4n)];
  const brokenNumber = (...entries: AuditEntry[]) =>
    firstBrokenEntry({ entries, hashBefore: new Uint8Array() })?.number;
  expect(
    brokenNumber(entry(1n), a, b, c),
    'the oldest entry is from a version without hashes',
  ).toBeUndefined();
  expect(firstBrokenEntry({ entries: [b, c], hashBefore: a.hash })).toBeUndefined();
  expect([brokenNumber(a, c), brokenNumber(b, a, c)]).toEqual([4n, 3n]);
  for (const change of [
    { actor: 'ben' },
    { refused: 'LAB3005' },
    { commandId: 'no id' },
    { timeUnixNs: -1n },
    { hash: new Uint8Array() },
  ]) {
    expect(brokenNumber(a, { ...b, ...change }, c)).toBe(3n);
  }
});
