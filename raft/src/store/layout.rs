//! The byte layout of the log's keys and values in sled. The format is stable: later versions and
//! version 0.1 must be able to read it.
//!
//! ```text
//!   key of an entry   'e' | index, 8 bytes | part, 2 bytes             big endian, so that keys sort as indexes do
//!   value             crc32 | parts, 2 bytes | LogEntry bytes: at most 4 KiB, or 256 KiB if version 0.1 wrote them
//!
//!   key of a mark     'm' | name                                       birth, vote, committed, purged, snapshot, journal
//!   value             crc32 | bytes
//!
//!   crc32             4 bytes, little endian (like `parts`), over the key and everything after the crc
//! ```
//!
//! The checksum covers the key, so a value that a fault has moved to another index is detected.

use crate::store::disk::Corruption;
use bytes::{Bytes, BytesMut};

/// A key and its value.
pub type Pair = (Vec<u8>, Vec<u8>);

/// Maximum number of entry bytes in one value. sled does not sync records longer than 131,020
/// bytes, and it writes a whole page as one record. A page has up to 17 pairs before a split, and
/// up to 20 during a merge. Even 24 pairs of 4 KiB take only 99,000 bytes with their keys.
pub const PART_BYTES_MAX: usize = 4 * 1024;
/// The part size that version 0.1 used.
pub const PART_BYTES_0_1: usize = 256 * 1024;

/// Returns the key of one part of an entry.
pub fn entry_key(index: u64, part: u16) -> Vec<u8> {
    let mut key = Vec::with_capacity(11);
    key.push(b'e');
    key.extend_from_slice(&index.to_be_bytes());
    key.extend_from_slice(&part.to_be_bytes());
    key
}

/// Parses an entry's key into the index and the part number.
pub fn parse_entry_key(key: &[u8]) -> Option<(u64, u16)> {
    let (tag, rest) = key.split_first()?;
    let (index, part) = rest.split_first_chunk::<8>()?;
    (*tag == b'e').then_some((
        u64::from_be_bytes(*index),
        u16::from_be_bytes(part.try_into().ok()?),
    ))
}

/// Returns a key that sorts after every entry key.
pub fn entries_end() -> Vec<u8> {
    vec![b'e' + 1]
}

pub fn mark_key(name: &str) -> Vec<u8> {
    [b"m", name.as_bytes()].concat()
}

/// Splits an entry into key-value pairs. There can be at most 65,535 parts, which is 256 MiB with
/// parts of 4 KiB. `log::ENTRY_BYTES_MAX` is below that.
pub fn entry_pairs(index: u64, bytes: &[u8], part_bytes: usize) -> Vec<Pair> {
    let parts = u16::try_from(bytes.len().div_ceil(part_bytes).max(1)).unwrap_or(u16::MAX);
    (0..parts)
        .map(|part| {
            let from = usize::from(part) * part_bytes;
            let slice = &bytes[from..bytes.len().min(from + part_bytes)];
            let key = entry_key(index, part);
            let value = with_checksum(&key, &[&parts.to_le_bytes(), slice]);
            (key, value)
        })
        .collect()
}

/// Encodes a mark as a key-value pair.
pub fn mark_pair(name: &str, bytes: &[u8]) -> Pair {
    let key = mark_key(name);
    let value = with_checksum(&key, &[bytes]);
    (key, value)
}

/// Reassembles the entries in a sequence of pairs, and returns them with their indexes.
///
/// # Errors
/// Returns [`Corruption`] if a value is corrupt or an entry lacks a part.
pub fn entries(
    pairs: impl IntoIterator<Item = (Vec<u8>, Bytes)>,
) -> Result<Vec<(u64, Bytes)>, Corruption> {
    let mut entries = vec![];
    let mut pairs = pairs.into_iter();
    while let Some((key, value)) = pairs.next() {
        let (index, part) = parse_entry_key(&key)
            .ok_or_else(|| Corruption::Newer(format!("unknown key {}", describe_key(&key))))?;
        let (parts, first) = decode_entry_value(&key, &value)?;
        if part != 0 || parts == 0 {
            return Err(Corruption::BadParts(index));
        }

        let entry = if parts == 1 {
            first
        } else {
            join(index, parts, &first, &mut pairs)?
        };
        entries.push((index, entry));
    }
    Ok(entries)
}

fn join(
    index: u64,
    parts: u16,
    first: &Bytes,
    rest: &mut impl Iterator<Item = (Vec<u8>, Bytes)>,
) -> Result<Bytes, Corruption> {
    let mut joined = BytesMut::from(&first[..]);
    for part in 1..parts {
        let (key, value) = rest.next().ok_or(Corruption::BadParts(index))?;
        let (part_count, slice) = decode_entry_value(&key, &value)?;
        if parse_entry_key(&key) != Some((index, part)) || part_count != parts {
            return Err(Corruption::BadParts(index));
        }
        joined.extend_from_slice(&slice);
    }
    Ok(joined.freeze())
}

/// Verifies the value of an entry key, and returns the entry's part count and this part's bytes.
fn decode_entry_value(key: &[u8], value: &Bytes) -> Result<(u16, Bytes), Corruption> {
    let rest = verify_value(key, value)?;
    let parts = rest
        .first_chunk::<2>()
        .ok_or_else(|| Corruption::Truncated(describe_key(key)))?;
    Ok((u16::from_le_bytes(*parts), rest.slice(2..)))
}

/// Verifies the checksum of a value, and returns the bytes that follow it.
///
/// # Errors
/// Returns [`Corruption`] if the value is corrupt or was written under another key.
pub fn verify_value(key: &[u8], value: &Bytes) -> Result<Bytes, Corruption> {
    let crc = value
        .first_chunk::<4>()
        .ok_or_else(|| Corruption::Truncated(describe_key(key)))?;

    let rest = value.slice(4..);
    if u32::from_le_bytes(*crc) == checksum(key, &[&rest]) {
        Ok(rest)
    } else {
        Err(Corruption::Checksum(describe_key(key)))
    }
}

/// Formats a key for error messages, such as "entry 17 part 0" or "vote".
pub fn describe_key(key: &[u8]) -> String {
    match (parse_entry_key(key), key.split_first()) {
        (Some((index, part)), _) => format!("entry {index} part {part}"),
        (None, Some((b'm', name))) => String::from_utf8_lossy(name).into_owned(),
        _ => format!("{key:02x?}"),
    }
}

fn with_checksum(key: &[u8], pieces: &[&[u8]]) -> Vec<u8> {
    let mut value = Vec::with_capacity(4 + pieces.iter().map(|p| p.len()).sum::<usize>());
    value.extend_from_slice(&checksum(key, pieces).to_le_bytes());
    for piece in pieces {
        value.extend_from_slice(piece);
    }
    value
}

fn checksum(key: &[u8], pieces: &[&[u8]]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(key);
    for piece in pieces {
        hasher.update(piece);
    }
    hasher.finalize()
}

#[cfg(test)]
#[path = "layout_tests.rs"]
mod tests;
