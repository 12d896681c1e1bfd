//! The byte layout of the journal's records. The format is stable: later versions must be able to
//! read it.
//!
//! ```text
//!   length, 4 | crc32, 4 | round, 8 | kind, 1 | index, 8 | payload            all numbers are little endian
//!
//!   length    of the payload
//!   crc32     covers all other fields; seeded with the journal's id, so that data from a client cannot pass as a record
//!   round     the number of the write that carried the record; the highest bit marks the last record of that write
//!   kind      1 = entry (its index, a LogEntry) | 2 = truncation (the first removed index) | 3 = committed (0, a LogId)
//! ```

use bytes::Bytes;
use std::ops::Range;

/// The size of a record's header, which precedes the payload.
pub(super) const HEADER_BYTES: usize = 25;
const LAST: u64 = 1 << 63;

/// The contents of a journal record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum JournalRecord {
    /// An entry that is appended to the log.
    Entry(u64, Bytes),
    /// Removes the entries from this index on.
    Truncate(u64),
    /// The last entry that is known to be committed.
    Committed(Bytes),
}

/// The header of an intact record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RecordHeader {
    /// The number of the write that carried the record.
    pub(super) round: u64,
    /// Whether this is the last record of its round.
    pub(super) last: bool,
    kind: u8,
    index: u64,
    /// The position of the payload in the buffer.
    pub(super) body: Range<usize>,
}

/// Appends an encoded record to a buffer.
pub(super) fn write(seed: u32, round: u64, last: bool, record: &JournalRecord, to: &mut Vec<u8>) {
    let (kind, index, body) = match record {
        JournalRecord::Entry(index, bytes) => (1, *index, &bytes[..]),
        JournalRecord::Truncate(index) => (2, *index, &[][..]),
        JournalRecord::Committed(bytes) => (3, 0, &bytes[..]),
    };

    let start = to.len();
    // The length always fits, because `log::ENTRY_BYTES_MAX` is far below 4 GiB.
    to.extend_from_slice(&u32::try_from(body.len()).unwrap_or(u32::MAX).to_le_bytes());
    to.extend_from_slice(&[0; 4]);
    to.extend_from_slice(&(if last { round | LAST } else { round }).to_le_bytes());
    to.push(kind);
    to.extend_from_slice(&index.to_le_bytes());
    to.extend_from_slice(body);

    // The checksum covers the fields after it, so it is filled in last.
    let crc = checksum(seed, &to[start..]);
    to[start + 4..start + 8].copy_from_slice(&crc.to_le_bytes());
}

/// Returns the header of the record at offset `at`, if an intact record starts there.
pub(super) fn read_header(seed: u32, bytes: &[u8], at: usize) -> Option<RecordHeader> {
    let header = bytes.get(at..)?.first_chunk::<HEADER_BYTES>()?;
    let number = |from: usize| u64::from_le_bytes(std::array::from_fn(|i| header[from + i]));
    let round = number(8);
    let kind = header[16];
    let index = number(17);
    let length = usize::try_from(u32::from_le_bytes([
        header[0], header[1], header[2], header[3],
    ]))
    .ok()?;
    let body = at + HEADER_BYTES..(at + HEADER_BYTES).checked_add(length)?;

    // Rounds are numbered from 1, so preallocated zeros are never a valid record.
    let is_plausible = round & !LAST > 0 && (1..=3).contains(&kind) && body.end <= bytes.len();
    if !is_plausible {
        return None;
    }
    let crc = u32::from_le_bytes([header[4], header[5], header[6], header[7]]);
    if crc != checksum(seed, &bytes[at..body.end]) {
        return None;
    }

    Some(RecordHeader {
        round: round & !LAST,
        last: round & LAST != 0,
        kind,
        index,
        body,
    })
}

/// Returns whether an intact record of a round after `round` starts at `at`. This is called for
/// every remaining byte of a file, so it checks the round number before the checksum.
pub(super) fn begins_later_round(seed: u32, bytes: &[u8], at: usize, round: u64) -> bool {
    let found = bytes
        .get(at + 8..)
        .and_then(|rest| rest.first_chunk())
        .map(|bytes| u64::from_le_bytes(*bytes) & !LAST);
    // Each round takes at least one byte, which bounds the plausible round numbers.
    found.is_some_and(|found| found > round && found - round <= bytes.len() as u64)
        && read_header(seed, bytes, at).is_some()
}

impl RecordHeader {
    /// Decodes the record. `bytes` must be the buffer that this header was read from.
    pub(super) fn decode(&self, bytes: &Bytes) -> JournalRecord {
        match self.kind {
            1 => JournalRecord::Entry(self.index, bytes.slice(self.body.clone())),
            2 => JournalRecord::Truncate(self.index),
            _ => JournalRecord::Committed(bytes.slice(self.body.clone())),
        }
    }
}

/// Computes the checksum of a whole record, excluding the checksum field.
fn checksum(seed: u32, record: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(seed);
    hasher.update(&record[..4]);
    hasher.update(&record[8..]);
    hasher.finalize()
}
