// Verifies the hash chain of the loaded audit entries, as defined in
// `raft/machine/src/audit/chain.rs`. The browser hashes them itself, because a compromised node
// would report success. It uses a library, because browsers offer no SHA-256 to pages served over
// plain HTTP.

import { sha256 } from '@noble/hashes/sha2.js';
import { bytesToHex, concatBytes, hexToBytes, utf8ToBytes } from '@noble/hashes/utils.js';
import type { AuditEntry } from '../../gen/labkeeper/v1/audit_pb.js';
import type { LoadedAudit } from './loaded';

/** The preceding hash of the first hashed entry. */
const INITIAL_HASH = '00'.repeat(32);
/** Caches each verified entry with its preceding hash, so that only new entries are hashed. */
const verified = new WeakMap<AuditEntry, { before: string; computed: string }>();

/**
 * Returns the first entry that was changed, was moved or follows a missing one. Returns undefined
 * if the chain is intact.
 */
export function firstBrokenEntry({
  entries,
  hashBefore,
}: Pick<LoadedAudit, 'entries' | 'hashBefore'>): AuditEntry | undefined {
  let before = bytesToHex(hashBefore) || INITIAL_HASH;
  for (const entry of entries) {
    // Entries from a version without hashes may come first.
    if (entry.hash.length === 0 && before === INITIAL_HASH) continue;
    let cached = verified.get(entry);
    if (cached?.before !== before) {
      cached = { before, computed: hashOf(before, entry) };
      if (cached.computed !== bytesToHex(entry.hash)) return entry;
      verified.set(entry, cached);
    }
    before = cached.computed;
  }
  return undefined;
}

/** Computes an entry's hash from the preceding one. Both are hexadecimal. */
export function hashOf(before: string, entry: AuditEntry): string {
  const texts = [
    entry.actor,
    entry.action,
    entry.target,
    entry.detail,
    entry.reason,
    entry.before,
    entry.after,
  ];
  const credential = entry.proof || entry.from ? [entry.proof, entry.from] : [];
  const id = entry.commandId.match(/[\da-f]{2}/g)?.join('');
  const bytes = concatBytes(
    hexToBytes(before),
    ...[entry.number, entry.logIndex, entry.timeUnixNs].map((number) => bigEndian(number, 8)),
    ...texts.flatMap(withLength),
    hexToBytes(id ? `01${id}` : '00'),
    bigEndian(BigInt(entry.refused.replace(/\D/g, '')), 2),
    ...credential.flatMap(withLength),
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
