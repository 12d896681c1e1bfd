// Whether the entries that the page has are what was written: it hashes them itself, as `raft/machine/src/audit/chain.rs` says, since a node that
// was tampered with would find itself in order. A browser has no SHA-256 for pages that came by plain HTTP, so a library does it.

import { sha256 } from '@noble/hashes/sha2.js';
import { bytesToHex, concatBytes, hexToBytes, utf8ToBytes } from '@noble/hashes/utils.js';
import type { AuditEntry } from '../../gen/labkeeper/v1/audit_pb.js';
import type { Ledger } from './ledger';

/** What stands before the first entry that has a hash. */
const ORIGIN = '00'.repeat(32);
/** Behind which hash an entry was found right: of thousands, only the new ones are hashed. */
const rightBehind = new WeakMap<AuditEntry, { before: string; own: string }>();

/** The first entry that was changed, moved, or follows one that is missing; undefined if the chain is whole. */
export function breachOf({ entries, hashBefore }: Pick<Ledger, 'entries' | 'hashBefore'>): AuditEntry | undefined {
  let before = bytesToHex(hashBefore) || ORIGIN;
  for (const entry of entries) {
    // Those of a version that knew no hashes may stand at the front.
    if (entry.hash.length === 0 && before === ORIGIN) continue;
    let known = rightBehind.get(entry);
    if (known?.before !== before) {
      known = { before, own: hashOf(before, entry) };
      if (known.own !== bytesToHex(entry.hash)) return entry;
      rightBehind.set(entry, known);
    }
    before = known.own;
  }
  return undefined;
}

/** Both hashes in hexadecimal. */
export function hashOf(before: string, entry: AuditEntry): string {
  const texts = [entry.actor, entry.action, entry.target, entry.detail, entry.reason, entry.before, entry.after];
  const proven = entry.proof || entry.from ? [entry.proof, entry.from] : [];
  const id = entry.commandId.match(/[\da-f]{2}/g)?.join('');
  const bytes = concatBytes(
    hexToBytes(before),
    ...[entry.number, entry.logIndex, entry.timeUnixNs].map((number) => bigEndian(number, 8)),
    ...texts.flatMap(withLength),
    hexToBytes(id ? `01${id}` : '00'),
    bigEndian(BigInt(entry.refused.replace(/\D/g, '')), 2),
    ...proven.flatMap(withLength),
  );
  return bytesToHex(sha256(bytes));
}

function withLength(text: string): Uint8Array[] {
  const bytes = utf8ToBytes(text);
  return [bigEndian(bytes.length, 4), bytes];
}

function bigEndian(number: bigint | number, bytes: number): Uint8Array {
  const digits = BigInt.asUintN(8 * bytes, BigInt(number)).toString(16);
  return hexToBytes(digits.padStart(2 * bytes, '0'));
}
