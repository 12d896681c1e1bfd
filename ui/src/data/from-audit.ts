// Reconstructs commands and takeovers from the audit log, which goes back further than the lists of
// recent ones. This module does no I/O.

import { create } from '@bufbuild/protobuf';
import type { AuditEntry, ListAuditResponse } from '../gen/labkeeper/v1/audit_pb.js';
import { type TakeoverStatus, TakeoverStatusSchema } from '../gen/labkeeper/v1/cluster_pb.js';
import {
  type Command,
  CommandKind,
  CommandSchema,
  CommandState,
} from '../gen/labkeeper/v1/command_pb.js';
import type { Value } from '../gen/labkeeper/v1/value_pb.js';
import { timeOf } from './journal';
import { parseOwnerChange } from './legacy-text';

/** Audit actions. */
export const COMMAND_ACTIONS = ['setpoint', 'action'];
export const TAKEOVER_ACTIONS = ['ownership', 'takeover'];
/** Maximum number of entries in one response. */
export const ENTRIES_MAX = 1_000;

/**
 * Returns the time (UTC, ms) from which a response with the newest `ENTRIES_MAX` entries is
 * complete.
 */
export function completeSince({ entries, keptFromUnixMs = 0n }: ListAuditResponse): number {
  return entries[0] && entries.length === ENTRIES_MAX ? timeOf(entries[0]) : Number(keptFromUnixMs);
}

/** Returns an entry's description in the node's current wording. */
export function detailOf({ rewordedDetail, detail }: AuditEntry): string {
  return rewordedDetail || detail;
}

/**
 * Builds a command from its audit entry, which records only that it was accepted, or why it was
 * refused.
 */
export function commandOf(entry: AuditEntry): Command {
  const { number, commandId, action, target, after, actor, reason, refused, timeUnixNs } = entry;
  const state = refused ? CommandState.REJECTED : CommandState.COMMITTED;
  return create(CommandSchema, {
    ...{
      id: commandId || `${number}`,
      tag: target,
      actor,
      reason,
      state,
      steps: [{ state, timeUnixNs }],
    },
    kind: action === 'action' ? CommandKind.ACTION : CommandKind.SETPOINT,
    ...(after && { value: { kind: valueOf(after) } }),
    error: { code: refused, message: refused ? detailOf(entry) : 'Its outcome was not retained.' },
  });
}

function valueOf(text: string): Value['kind'] {
  if (text === 'true' || text === 'false') return { case: 'boolean', value: text === 'true' };
  return Number.isNaN(Number(text))
    ? { case: 'text', value: text.replace(/^"|"$/g, '') }
    : { case: 'number', value: Number(text) };
}

/**
 * Merges the `listed` takeovers with those in the audit entries, without duplicates, newest first.
 */
export function takeoversIn(
  entries: readonly AuditEntry[],
  listed: readonly TakeoverStatus[],
): TakeoverStatus[] {
  const all = new Map<string, TakeoverStatus>();
  for (const entry of entries) {
    const change = entry.ownerChange ?? parseOwnerChange(entry.detail);
    if (!change?.to) continue;

    // A takeover has one entry for the grant and one for its completion. The second has the times
    // of both, relative to the start.
    const { from, to, epoch, assignedMs, enabledMs } = change;
    const id = `${entry.target} ${epoch}`;
    const grant = all.get(id);
    const beganUnixMs = grant
      ? grant.beganUnixMs - assignedMs
      : BigInt(timeOf(entry)) - (enabledMs ?? 0n);

    all.set(
      id,
      create(TakeoverStatusSchema, {
        segment: entry.target,
        from,
        to,
        epoch,
        beganUnixMs,
        assignedMs,
        ...(enabledMs !== undefined && { enabledMs }),
      }),
    );
  }
  for (const takeover of listed) all.set(`${takeover.segment} ${takeover.epoch}`, takeover);
  return [...all.values()].sort((a, b) =>
    Number(b.beganUnixMs - a.beganUnixMs || b.epoch - a.epoch),
  );
}
