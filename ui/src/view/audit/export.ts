// Exports audit entries with the same keys and order as `labkeeper audit export`, so that
// `labkeeper audit verify` can read them. This module does no I/O.

import { bytesToHex } from '@noble/hashes/utils.js';
import type { AuditEntry } from '../../gen/labkeeper/v1/audit_pb.js';

/** Length of a SHA-256 hash. Entries from a version without hashes get this many zero bytes. */
const HASH_BYTES = 32;

/** `hashBefore` is the hash of the preceding entry, even if that entry is not exported. */
export interface Row {
  entry: AuditEntry;
  hashBefore: Uint8Array;
}

export function toJsonl(rows: readonly Row[]): string {
  // The numbers are integers below 2^53, so they need not be strings.
  return rows.map((row) => `${JSON.stringify(fieldsOf(row))}\n`).join('');
}

/** Checks whether a column of the CSV file holds the values of tags. */
export const isValueColumn = (title: string) => title === 'before' || title === 'after';

export function toCsv(rows: readonly Row[]): string {
  const hasCredentialColumns = rows.some(({ entry }) => entry.proof || entry.from);
  return csvOf(rows.map((row) => fieldsOf(row, hasCredentialColumns)));
}

/**
 * Returns a CSV file with one line for each object. The keys of the first object are the header.
 */
export function csvOf(all: readonly object[]): string {
  const cell = (value: unknown) => {
    // An apostrophe keeps a spreadsheet from evaluating a text as a formula. A negative number
    // stays a number.
    const text = String(value ?? '').replace(/^(?!-[\d.]+$)[-=+@\t\r']/, "'$&");
    return /[",\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
  };
  const line = (cells: readonly unknown[]) => `${cells.map(cell).join(',')}\n`;
  return all.length === 0
    ? ''
    : line(Object.keys(all[0] ?? {})) + all.map((fields) => line(Object.values(fields))).join('');
}

/**
 * Returns an entry's fields. `proof` and `from` are omitted for unauthenticated names, unless other
 * CSV rows have them.
 */
function fieldsOf({ entry, hashBefore }: Row, hasCredentialColumns = false) {
  return {
    number: Number(entry.number),
    log_index: Number(entry.logIndex),
    time: timeOf(entry.timeUnixNs),
    by: entry.actor,
    action: entry.action,
    target: entry.target,
    detail: entry.detail,
    before: entry.before,
    after: entry.after,
    reason: entry.reason,
    command_id: entry.commandId || null,
    refused: entry.refused || null,
    hash_before: bytesToHex(hashBefore.length > 0 ? hashBefore : new Uint8Array(HASH_BYTES)),
    hash: bytesToHex(entry.hash),
    ...((entry.proof || hasCredentialColumns) && { proof: entry.proof }),
    ...((entry.from || hasCredentialColumns) && { from: entry.from }),
  };
}

/** Formats a time as "2026-11-22T16:24:05.102Z", without trailing zeros. */
function timeOf(unixNs: bigint): string {
  const second = new Date(Number(unixNs / 1_000_000_000n) * 1_000).toISOString().slice(0, 19);
  // prettier-ignore
  const fraction = String(unixNs % 1_000_000_000n).padStart(9, '0').replace(/0+$/, '');
  return `${second}${fraction && '.'}${fraction}Z`;
}
