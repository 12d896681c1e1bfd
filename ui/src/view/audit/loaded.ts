// The loaded part of the audit log, which is a contiguous range from the newest entry back to the
// oldest one requested. This module does no I/O.

import type { AuditEntry, ListAuditResponse } from '../../gen/labkeeper/v1/audit_pb.js';

export interface LoadedAudit {
  /** Sorted by number, oldest first. */
  entries: readonly AuditEntry[];
  /** The hash of the entry that precedes the first loaded entry. */
  hashBefore: Uint8Array;
  /** Whether the site has no older entries. */
  isComplete: boolean;
  /**
   * Set if the site hides entries from this reader, so that there are gaps. It is the lowest entry
   * number requested so far.
   */
  partialFrom?: bigint;
  /**
   * Set if the entries after the loaded ones are hidden from this reader. It is the first number
   * that was not searched.
   */
  unsearchedFrom?: bigint;
}

/** Number of entries that a node before version 0.4 retains. */
const RETAINED = 10_000n;

export const EMPTY: LoadedAudit = { entries: [], hashBefore: new Uint8Array(), isComplete: false };

/**
 * Returns the entry number from which to request newer entries. With no entries loaded, returns 0,
 * which requests the newest ones.
 */
export function nextEntryNumber({ entries, unsearchedFrom = 0n }: LoadedAudit): bigint {
  const next = (entries.at(-1)?.number ?? -1n) + 1n;
  return next > unsearchedFrom ? next : unsearchedFrom;
}

/**
 * Adds the response to a request from `nextEntryNumber`. A response that is not contiguous replaces
 * the loaded entries.
 */
export function withNewer(
  loaded: LoadedAudit,
  { entries, hashBefore, lastNumber, partial, nextFrom }: ListAuditResponse,
): LoadedAudit {
  const next = nextEntryNumber(loaded);
  const more = entries.filter(({ number }) => number >= next);
  const first = more[0];
  if (partial && entries.length === 0)
    return {
      ...loaded,
      partialFrom: loaded.partialFrom ?? lastNumber,
      unsearchedFrom: nextFrom || lastNumber + 1n,
    };
  if (partial)
    return {
      ...loaded,
      entries: [...loaded.entries, ...more],
      partialFrom: loaded.partialFrom ?? first?.number ?? lastNumber,
    };
  // The reader has gained access to all entries, so start again.
  if (loaded.partialFrom !== undefined) return EMPTY;
  if (!first) return lastNumber === 0n ? { ...loaded, isComplete: true } : loaded;
  if (first.number === next) return { ...loaded, entries: [...loaded.entries, ...more] };
  return { entries: more, hashBefore, isComplete: first.number === 1n };
}

/**
 * Returns the entry number from which to request the `limit` entries before the first loaded one.
 */
export function olderPageStart({ entries, partialFrom }: LoadedAudit, limit: number): bigint {
  const from = (partialFrom ?? entries[0]?.number ?? 1n) - BigInt(limit);
  return from > 1n ? from : 1n;
}

/**
 * Adds the response to a request from `olderPageStart`. If older entries have expired, the site
 * responds from its oldest one.
 */
export function withOlder(
  loaded: LoadedAudit,
  from: bigint,
  response: ListAuditResponse,
): LoadedAudit {
  const { entries, hashBefore, lastNumber, partial, expectedFrom } = response;
  const first = loaded.entries[0]?.number ?? 0n;
  const more = entries.filter(({ number }) => number < first);
  if (partial)
    return {
      ...loaded,
      entries: [...more, ...loaded.entries],
      partialFrom: from,
      isComplete: from === 1n || from <= (expectedFrom || lastNumber - RETAINED),
    };
  const isComplete = from === 1n || more[0]?.number !== from;
  if (more.length === 0) return { ...loaded, isComplete };
  // The loaded entries may have been replaced by newer ones meanwhile.
  return more.at(-1)?.number === first - 1n
    ? { entries: [...more, ...loaded.entries], hashBefore, isComplete }
    : loaded;
}
