// The mock's audit log. It starts with old entries, so that there is something to page through.

import { createHash } from 'node:crypto';
import { create } from '@bufbuild/protobuf';
import { AuditEntrySchema, ListAuditResponseSchema } from '../src/gen/labkeeper/v1/audit_pb.js';

const LIMIT_DEFAULT = 100;
const LIMIT_MAX = 1_000;
/** Number of entries from before the mock's start, and the interval between them. */
const OLD_ENTRIES = 1_500;
const OLD_ENTRY_INTERVAL_MS = 7 * 60_000;
const INITIAL_HASH = new Uint8Array(32);
const ns = (ms) => BigInt(Math.round(ms)) * 1_000_000n;

const SETPOINT = 'cryo/chiller-1/temperature_setpoint';
/** The events that the old entries cycle through. */
const OLD_EVENTS = [
  {
    actor: 'ann',
    action: 'setpoint',
    target: SETPOINT,
    detail: '20 -> 18 degC',
    before: '20',
    after: '18',
    reason: 'warm water',
  },
  {
    actor: 'ben',
    action: 'alarm',
    target: 'gas/gas-1/argon_bottle/low',
    detail: 'acknowledged',
    reason: 'bottle ordered',
  },
  {
    actor: 'run 42',
    action: 'setpoint',
    target: SETPOINT,
    detail: '99 is outside 5 to 40 degC',
    refused: 'LAB3005',
  },
  { actor: 'labkeeper', action: 'session', target: 'lab-n2', detail: 'session 4 begins' },
  {
    actor: 'ann',
    action: 'setpoint',
    target: SETPOINT,
    detail: '18 -> 20 degC',
    before: '18',
    after: '20',
  },
];

export class Audit {
  constructor() {
    const began = Date.now() - OLD_ENTRIES * OLD_ENTRY_INTERVAL_MS;
    this.entries = [];
    for (let i = 0; i < OLD_ENTRIES; i++)
      this.record(OLD_EVENTS[i % OLD_EVENTS.length], began + i * OLD_ENTRY_INTERVAL_MS);
  }

  record(operation, at = Date.now()) {
    const number = BigInt(this.entries.length + 1);
    const entry = create(AuditEntrySchema, {
      ...operation,
      number,
      logIndex: 20_000n + number,
      timeUnixNs: ns(at),
    });
    this.entries.push({ ...entry, hash: hashOf(this.entries.at(-1)?.hash ?? INITIAL_HASH, entry) });
  }

  /** Lists entries with the same paging as a node. */
  list(params) {
    const limit = Math.min(Number(params.get('limit') ?? 0) || LIMIT_DEFAULT, LIMIT_MAX);
    const from = Number(params.get('from'));
    const msOf = ({ timeUnixNs }) => Number(timeUnixNs / 1_000_000n);
    const matchesParam = (name, value) =>
      !params.get(name) || params.get(name).split(',').includes(value);
    const entriesUntil = this.entries.filter(
      (entry) => msOf(entry) <= Number(params.get('until') ?? Infinity),
    );
    const matching = entriesUntil.filter(
      (entry) =>
        entry.number >= from &&
        msOf(entry) >= Number(params.get('since')) &&
        matchesParam('actions', entry.action) &&
        matchesParam('targets', entry.target),
    );
    const entries = from === 0 ? matching.slice(-limit) : matching.slice(0, limit);
    const hashBefore =
      entriesUntil[Number(entries[0]?.number ?? entriesUntil.length + 1) - 2]?.hash ?? INITIAL_HASH;
    return create(ListAuditResponseSchema, {
      hashBefore,
      entries,
      lastNumber: BigInt(entriesUntil.length),
    });
  }
}

/** Computes an entry's hash in the same way as a node. */
function hashOf(
  hashBefore,
  {
    number,
    logIndex,
    timeUnixNs,
    actor,
    action,
    target,
    detail,
    reason,
    before,
    after,
    commandId,
    refused,
  },
) {
  const hash = createHash('sha256').update(hashBefore);
  const hashInteger = (integer, bytes) =>
    hash.update(integer.toString(16).padStart(2 * bytes, '0'), 'hex');
  for (const integer of [number, logIndex, timeUnixNs]) hashInteger(integer, 8);
  for (const text of [actor, action, target, detail, reason, before, after])
    hashInteger(Buffer.byteLength(text), 4).update(text);
  hashInteger(commandId ? 1 : 0, 1).update(commandId.replaceAll('-', ''), 'hex');
  return hashInteger(Number(refused.slice(3)), 2).digest();
}
