//! The hash chain that links each audit entry to all earlier ones, so that a changed, missing or
//! reordered entry is detected.
//!
//! ```text
//!   hash before the oldest entry (the anchor) --> entry n --hash--> entry n+1 --hash--> ... --> the newest entry's hash
//! ```
//!
//! An entry's hash is SHA-256 over these bytes, in this order, with big-endian numbers:
//!
//! | bytes | content |
//! |---|---|
//! | 32 | the hash of the previous entry; zeros before the first |
//! | 8 | number |
//! | 8 | index of the log entry |
//! | 8 | time, nanoseconds since 1970, two's complement |
//! | 4 + n, seven times | actor, action, target, detail, reason, before, after: length in bytes, then UTF-8 |
//! | 1, or 1 + 16 | 0, or 1 and the command's id |
//! | 2 | number of the error code; 0 if the request was not refused |
//! | 4 + n, twice; or none | authentication method and address, like the texts above; omitted if both are empty, so chains from 0.1 stay valid |
//!
//! If the detail has an id, its pinned wording is hashed. Clients get that sentence, so they verify
//! the chain without knowing any id.
//!
//! The chain is evidence only for a reader who has kept a hash elsewhere: in an export, on another
//! node or in a notebook. An attacker who can write to the disks of all nodes can build a different
//! valid chain, but its newest hash then differs from the one that was kept.
//!
//! This module does not deal with the storage of entries.

use crate::state::AuditEntry;
use labkeeper_model::ErrorCode;
use labkeeper_model::message::Wording;
use sha2::{Digest as _, Sha256};
use std::fmt;

/// A SHA-256 hash.
pub type Hash = [u8; 32];

/// The hash that precedes the very first entry.
pub const GENESIS: Hash = [0; 32];

/// Computes the hash of an entry whose predecessor has the hash `before`. The entry's own `hash`
/// field is ignored.
pub fn hash_of(before: &Hash, entry: &AuditEntry) -> Hash {
    // Enough for a typical entry. The buffer grows for longer ones.
    let mut bytes = Vec::with_capacity(512);
    bytes.extend(before);
    bytes.extend(entry.number.to_be_bytes());
    bytes.extend(entry.log_index.to_be_bytes());
    bytes.extend(entry.time.0.to_be_bytes());
    let detail = entry.detail.worded(Wording::Pinned);
    for text in [
        &entry.actor,
        &entry.action,
        &entry.target,
        &detail,
        &entry.reason,
        &entry.before,
        &entry.after,
    ] {
        push_text(&mut bytes, text);
    }
    match entry.command_id {
        None => bytes.push(0),
        Some(id) => {
            bytes.push(1);
            bytes.extend(id.0);
        }
    }
    bytes.extend(entry.refused.map_or(0, ErrorCode::number).to_be_bytes());
    if !entry.auth_method.is_empty() || !entry.from.is_empty() {
        push_text(&mut bytes, &entry.auth_method);
        push_text(&mut bytes, &entry.from);
    }
    Sha256::digest(&bytes).into()
}

fn push_text(bytes: &mut Vec<u8>, text: &str) {
    // A stored text has a few thousand bytes at most. Saturating keeps the function total.
    bytes.extend(u32::try_from(text.len()).unwrap_or(u32::MAX).to_be_bytes());
    bytes.extend(text.as_bytes());
}

/// The first entry at which a chain breaks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChainBreak {
    /// The number of the entry that is wrong or missing.
    pub number: u64,
    pub kind: ChainBreakKind,
}

/// How a chain breaks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChainBreakKind {
    /// An entry with another number is in its place: the entry is missing, or the entries are out
    /// of order.
    OutOfOrder {
        /// The number that was found instead.
        found: u64,
    },
    /// The hash does not match: this entry or an earlier one was changed.
    Changed,
    /// The entry has no hash, although the previous entry has one.
    MissingHash,
}

impl fmt::Display for ChainBreak {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            ChainBreakKind::OutOfOrder { found } => write!(
                f,
                "entry {} is missing: found entry {found} instead",
                self.number
            ),
            ChainBreakKind::Changed => {
                write!(
                    f,
                    "entry {} does not match its hash: it or an earlier entry was changed",
                    self.number
                )
            }
            ChainBreakKind::MissingHash => write!(f, "entry {} has no hash", self.number),
        }
    }
}

/// Verifies entries from the oldest on, starting from the hash that precedes the oldest. Returns
/// the hash of the newest entry. The first entries may come from a version without hashes. For
/// those, only the entry numbers are checked.
pub fn verify<'a>(
    anchor: Hash,
    entries: impl IntoIterator<Item = &'a AuditEntry>,
) -> Result<Hash, ChainBreak> {
    let mut previous_hash = anchor;
    let mut previous: Option<&AuditEntry> = None;
    for entry in entries {
        let number = previous.map_or(entry.number, |previous| previous.number.saturating_add(1));
        let chain_break = |kind| Err(ChainBreak { number, kind });
        if entry.number != number {
            return chain_break(ChainBreakKind::OutOfOrder {
                found: entry.number,
            });
        }
        match entry.hash {
            None if previous.is_some_and(|previous| previous.hash.is_some())
                || previous_hash != GENESIS =>
            {
                return chain_break(ChainBreakKind::MissingHash);
            }
            Some(hash) if hash != hash_of(&previous_hash, entry) => {
                return chain_break(ChainBreakKind::Changed);
            }
            hash => previous_hash = hash.unwrap_or(previous_hash),
        }
        previous = Some(entry);
    }
    Ok(previous_hash)
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::{CommandId, Timestamp};

    fn entry(number: u64) -> AuditEntry {
        AuditEntry {
            number,
            log_index: 40 + number,
            time: Timestamp(1_700_000_000_000_000_000),
            actor: "ann".into(),
            action: "setpoint".into(),
            target: "cryo/a/t".into(),
            detail: "4 -> 5".into(),
            before: "4".into(),
            after: "5".into(),
            reason: "cooldown".into(),
            command_id: Some(CommandId([7; 16])),
            refused: None,
            auth_method: String::new(),
            from: String::new(),
            hash: None,
        }
    }

    fn chained(count: u64) -> Vec<AuditEntry> {
        let mut before = GENESIS;
        let chain = |number| {
            before = hash_of(&before, &entry(number));
            AuditEntry {
                hash: Some(before),
                ..entry(number)
            }
        };
        (1..=count).map(chain).collect()
    }

    fn verify_from_genesis(entries: &[AuditEntry]) -> Result<(), ChainBreak> {
        verify(GENESIS, entries).map(drop)
    }

    /// The expected hashes were computed by another program from the table above. The format must
    /// stay stable.
    #[test]
    fn hash_input_matches_the_documented_format() {
        let hex = |entry| {
            hash_of(&GENESIS, &entry)
                .iter()
                .map(|byte| format!("{byte:02x}"))
                .collect::<String>()
        };
        assert_eq!(
            hex(entry(1)),
            "cc02fcacc5247b1077fdeb28d43d1a76fa2c9961b93c5bbc3110e3e049b04484"
        );
        let authenticated = AuditEntry {
            auth_method: "password".into(),
            from: "10.0.0.7".into(),
            ..entry(1)
        };
        assert_eq!(
            hex(authenticated),
            "8dce23714420d404434edd49ee1f6a991a79af3846cbea81893186e81cd4b0e5"
        );
    }

    #[test]
    fn intact_chain_verifies_from_any_anchor() {
        let entries = chained(5);
        assert_eq!(
            verify(GENESIS, &entries),
            Ok(entries[4].hash.expect("a hash"))
        );
        assert_eq!(
            verify(entries[1].hash.expect("a hash"), &entries[2..]),
            Ok(entries[4].hash.expect("a hash"))
        );
        assert_eq!(verify(GENESIS, &[]), Ok(GENESIS));
    }

    #[test]
    fn change_to_any_field_breaks_the_chain_at_that_entry() {
        let changes: [fn(&mut AuditEntry); 13] = [
            |entry| entry.auth_method.push('a'),
            |entry| entry.from.push('a'),
            |entry| entry.log_index += 1,
            |entry| entry.time.0 += 1,
            |entry| entry.actor.push('a'),
            |entry| entry.action.push('a'),
            |entry| entry.target.push('a'),
            |entry| entry.detail = "4 -> 6".into(),
            |entry| entry.reason.push('a'),
            |entry| entry.before.push('a'),
            |entry| entry.after.push('a'),
            |entry| entry.command_id = None,
            |entry| entry.refused = Some(ErrorCode::Held),
        ];
        for (i, change) in changes.iter().enumerate() {
            let mut entries = chained(5);
            change(&mut entries[2]);
            assert_eq!(
                verify_from_genesis(&entries),
                Err(ChainBreak {
                    number: 3,
                    kind: ChainBreakKind::Changed
                }),
                "change {i}"
            );
        }
        // Moving bytes from one text to the next must change the hash.
        let mut entries = chained(5);
        entries[2].actor = "anns".into();
        entries[2].action = "etpoint".into();
        assert_eq!(
            verify_from_genesis(&entries),
            Err(ChainBreak {
                number: 3,
                kind: ChainBreakKind::Changed
            })
        );
    }

    #[test]
    fn missing_duplicated_reordered_or_unhashed_entry_is_detected() {
        let broken = |change: fn(&mut Vec<AuditEntry>)| {
            let mut entries = chained(5);
            change(&mut entries);
            verify_from_genesis(&entries)
                .expect_err("a broken chain")
                .to_string()
        };
        assert_eq!(
            broken(|entries| drop(entries.remove(2))),
            "entry 3 is missing: found entry 4 instead"
        );
        assert_eq!(
            broken(|entries| entries.swap(1, 2)),
            "entry 2 is missing: found entry 3 instead"
        );
        assert_eq!(
            broken(|entries| entries.insert(1, entries[0].clone())),
            "entry 2 is missing: found entry 1 instead"
        );
        assert_eq!(
            broken(|entries| entries[3].hash = None),
            "entry 4 has no hash"
        );
        // Removing an entry and renumbering the rest requires forging every later hash.
        let renumbered = broken(|entries| {
            entries.remove(2);
            entries[2..].iter_mut().for_each(|entry| entry.number -= 1);
        });
        assert_eq!(
            renumbered,
            "entry 3 does not match its hash: it or an earlier entry was changed"
        );
    }

    #[test]
    fn leading_entries_without_hashes_are_accepted() {
        let older = [entry(1), entry(2)];
        let hash = hash_of(&GENESIS, &entry(3));
        let mut entries = older.to_vec();
        entries.push(AuditEntry {
            hash: Some(hash),
            ..entry(3)
        });
        assert_eq!(verify(GENESIS, &entries), Ok(hash));
    }
}
