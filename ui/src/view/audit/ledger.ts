// The part of the audit that the page has: without gaps, up to the newest entry, and as far back as somebody asked for. Pure.

import type { AuditEntry, ListAuditResponse } from '../../gen/labkeeper/v1/audit_pb.js';

export interface Ledger {
  /** By number, the oldest first. */
  entries: readonly AuditEntry[];
  /** The hash before the first of them. */
  hashBefore: Uint8Array;
  /** Whether the site has nothing older. */
  isWhole: boolean;
  /** Where the site leaves out what is not the reader's business, there are gaps: then the number from which on it was asked. */
  partialFrom?: bigint;
}

/** Entries that a site keeps. */
const KEPT = 10_000n;

export const EMPTY: Ledger = { entries: [], hashBefore: new Uint8Array(), isWhole: false };

/** The number from which on newer entries are asked for; 0 for the newest ones. */
export function nextOf({ entries }: Ledger): bigint {
  return (entries.at(-1)?.number ?? -1n) + 1n;
}

/** What the page has after an answer from `nextOf` on. One that does not go on where the last ended begins anew. */
export function withNewer(ledger: Ledger, { entries, hashBefore, lastNumber, partial }: ListAuditResponse): Ledger {
  const next = nextOf(ledger);
  const more = entries.filter(({ number }) => number >= next);
  const first = more[0];
  if (partial) return { ...ledger, entries: [...ledger.entries, ...more], partialFrom: ledger.partialFrom ?? first?.number ?? lastNumber };
  // He may see all by now.
  if (ledger.partialFrom !== undefined) return EMPTY;
  if (!first) return lastNumber === 0n ? { ...ledger, isWhole: true } : ledger;
  if (first.number === next) return { ...ledger, entries: [...ledger.entries, ...more] };
  return { entries: more, hashBefore, isWhole: first.number === 1n };
}

/** From where on the `limit` entries before the first are asked for. */
export function earlierOf({ entries, partialFrom }: Ledger, limit: number): bigint {
  const from = (partialFrom ?? entries[0]?.number ?? 1n) - BigInt(limit);
  return from > 1n ? from : 1n;
}

/** What the page has after an answer from `earlierOf` on: a site keeps so many entries, and answers from its oldest on. */
export function withOlder(ledger: Ledger, asked: bigint, { entries, hashBefore, lastNumber, partial }: ListAuditResponse): Ledger {
  const first = ledger.entries[0]?.number ?? 0n;
  const more = entries.filter(({ number }) => number < first);
  if (partial)
    return { ...ledger, entries: [...more, ...ledger.entries], partialFrom: asked, isWhole: asked === 1n || lastNumber - asked >= KEPT };
  const isWhole = asked === 1n || more[0]?.number !== asked;
  if (more.length === 0) return { ...ledger, isWhole };
  // Meanwhile the ledger may have begun anew, further on.
  return more.at(-1)?.number === first - 1n ? { entries: [...more, ...ledger.entries], hashBefore, isWhole } : ledger;
}
