// Commands and takeovers as the audit has them, which reaches back further than the lists of the latest. Pure.
//
// The words of an entry are under its hash and the same on nodes of all versions, so they do not change, and can be read here.

import { create } from '@bufbuild/protobuf';
import type { AuditEntry, ListAuditResponse } from '../gen/labkeeper/v1/audit_pb.js';
import { type TakeoverStatus, TakeoverStatusSchema } from '../gen/labkeeper/v1/cluster_pb.js';
import { type Command, CommandKind, CommandSchema, CommandState } from '../gen/labkeeper/v1/command_pb.js';
import type { Value } from '../gen/labkeeper/v1/value_pb.js';
import { timeOf } from './journal';

/** Actions of the audit. */
export const COMMANDS = ['setpoint', 'action'];
export const MOVES = ['ownership', 'takeover'];
/** Most entries that a node tells at once. */
export const ENTRIES_MAX = 1_000;

/** Since when an answer with the newest `ENTRIES_MAX` entries has all that was asked for: UTC, ms. */
export function wholeSince({ entries, keptFromUnixMs = 0n }: ListAuditResponse): number {
  return entries[0] && entries.length === ENTRIES_MAX ? timeOf(entries[0]) : Number(keptFromUnixMs);
}

/** A command as far as its entry tells: that it was taken, or why not. */
export function commandOf({ number, commandId, action, target, after, actor, reason, refused, detail, timeUnixNs }: AuditEntry): Command {
  const state = refused ? CommandState.REJECTED : CommandState.COMMITTED;
  return create(CommandSchema, {
    ...{ id: commandId || `${number}`, tag: target, actor, reason, state, steps: [{ state, timeUnixNs }] },
    kind: action === 'action' ? CommandKind.ACTION : CommandKind.SETPOINT,
    ...(after && { value: { kind: valueOf(after) } }),
    error: { code: refused, message: refused ? detail : 'What became of it is not kept.' },
  });
}

function valueOf(words: string): Value['kind'] {
  if (words === 'true' || words === 'false') return { case: 'boolean', value: words === 'true' };
  return Number.isNaN(Number(words)) ? { case: 'text', value: words.replace(/^"|"$/g, '') } : { case: 'number', value: Number(words) };
}

/** The takeovers that are `listed` and those of some entries, each once, the newest first. */
export function takeoversIn(entries: readonly AuditEntry[], listed: readonly TakeoverStatus[]): TakeoverStatus[] {
  const all = new Map<string, TakeoverStatus>();
  for (const entry of entries) {
    const [, from = '', to, epoch] = /^(\S+) -> (\S+) \(epoch (\d+)\):/.exec(entry.detail) ?? [];
    if (!to || !epoch || to === 'nobody') continue;
    // The grant has an entry, and the end another, which says how long after the beginning both were.
    const [, enabled, assigned = 0] = /again after (\d+) ms: assigned \+(\d+)/.exec(entry.detail) ?? [];
    const id = `${entry.target} ${epoch}`;
    const grant = all.get(id);
    const beganUnixMs = grant ? grant.beganUnixMs - BigInt(assigned) : BigInt(timeOf(entry)) - BigInt(enabled ?? 0);
    const times = { beganUnixMs, assignedMs: BigInt(assigned), ...(enabled && { enabledMs: BigInt(enabled) }) };
    all.set(
      id,
      create(TakeoverStatusSchema, { segment: entry.target, from: from === 'nobody' ? '' : from, to, epoch: BigInt(epoch), ...times }),
    );
  }
  for (const takeover of listed) all.set(`${takeover.segment} ${takeover.epoch}`, takeover);
  return [...all.values()].sort((a, b) => Number(b.beganUnixMs - a.beganUnixMs || b.epoch - a.epoch));
}
