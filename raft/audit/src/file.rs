//! The format of an archive file. Numbers are little-endian.
//!
//! ```text
//!   "labaudt1" | length of the header, 4 bytes | its CRC-32, 4 bytes | AuditFileHeader | AuditFileBody, compressed with gzip
//! ```

use crate::block::{BLOCK_ENTRIES, Block};
use crate::record;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use labkeeper_machine::chain::GENESIS;
use labkeeper_proto::v1;
use prost::Message as _;
use std::collections::BTreeSet;
use std::io::{self, Read as _, Write as _};
use std::sync::Arc;

/// Describes a file's entries, so that a query can skip the file.
pub type Header = v1::AuditFileHeader;

const MAGIC: &[u8; 8] = b"labaudt1";
/// The largest file, with or without compression. It is twice the size of 1,000 of the longest
/// entries.
pub const BYTES_MAX: u64 = 8 << 20;
/// The part of a file that contains its header. A header that names every action twice takes about
/// 1 KB.
pub(crate) const HEADER_BYTES_MAX: u64 = 4_096;
/// The size of the filter of targets. With ten targets in a file, it lets 1 % of the other targets
/// pass.
const FILTER_BYTES: usize = 128;
/// The field number of `entries` in `AuditFileBody`.
const ENTRIES_FIELD: u32 = 1;

pub(crate) fn invalid(cause: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, cause.to_string())
}

/// Returns a file's name, which has the numbers of its first and last entries.
pub fn name(header: &Header) -> String {
    format!("{:012}-{:012}.lka", header.first, header.last)
}

/// Returns a Bloom filter with one bit for each target. Two sets can share a target only if their
/// filters share a bit.
pub fn target_filter<'a>(targets: impl Iterator<Item = &'a String>) -> Vec<u8> {
    let mut filter = vec![0_u8; FILTER_BYTES];
    for target in targets {
        let bit = crc32fast::hash(target.as_bytes()) as usize % (FILTER_BYTES * 8);
        filter[bit / 8] |= 1 << (bit % 8);
    }
    filter
}

pub(crate) fn header_of(block: &Block) -> Header {
    let times = || block.entries.iter().map(|entry| entry.time.as_millis());
    let actions = |needs_reason: bool| -> Vec<String> {
        let entries = block
            .entries
            .iter()
            .filter(|entry| !needs_reason || !entry.reason.is_empty() || entry.is_change());
        entries
            .map(|entry| &entry.action)
            .collect::<BTreeSet<_>>()
            .into_iter()
            .cloned()
            .collect()
    };

    Header {
        first: block.first(),
        last: block.last(),
        hash_before: block.hash_before.to_vec(),
        last_hash: block.hash_at(block.last()).unwrap_or(GENESIS).to_vec(),
        earliest_unix_ms: times().min().unwrap_or(0),
        latest_unix_ms: times().max().unwrap_or(0),
        actions: actions(false),
        actions_with_reason: actions(true),
        target_filter: target_filter(block.entries.iter().map(|entry| &entry.target)),
    }
}

pub(crate) fn encode(block: &Block) -> io::Result<Vec<u8>> {
    let header = header_of(block).encode_to_vec();

    let mut bytes = MAGIC.to_vec();
    bytes.extend(u32::try_from(header.len()).map_err(invalid)?.to_le_bytes());
    bytes.extend(crc32fast::hash(&header).to_le_bytes());
    bytes.extend(header);

    // Each record is freed before the next one is built, which is much cheaper for the allocator
    // than a whole `AuditFileBody`.
    let mut body = Vec::<u8>::new();
    for entry in &block.entries {
        prost::encoding::message::encode(ENTRIES_FIELD, &record::to_wire(entry), &mut body);
    }

    let mut encoder = GzEncoder::new(bytes, Compression::fast());
    encoder.write_all(&body)?;
    encoder.finish()
}

/// Returns the header, and the bytes after it.
pub fn decode_header(bytes: &[u8]) -> Option<(Header, &[u8])> {
    let (length, rest) = bytes.strip_prefix(MAGIC)?.split_first_chunk::<4>()?;
    let (crc, rest) = rest.split_first_chunk::<4>()?;
    let (encoded, body) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    let header = Header::decode(encoded).ok()?;

    let has_valid_numbers = header.first > 0
        && header.last < u64::MAX / 2
        && header.last.checked_sub(header.first)? < BLOCK_ENTRIES;
    (has_valid_numbers && crc32fast::hash(encoded) == u32::from_le_bytes(*crc))
        .then_some((header, body))
}

/// Decodes a file and checks its checksums. [`Block::verify`] checks the hash chain.
///
/// # Errors
/// Returns `InvalidData` if the file is damaged.
pub fn decode(bytes: &[u8]) -> io::Result<Block> {
    let (header, compressed) =
        decode_header(bytes).ok_or_else(|| invalid("its header is damaged"))?;

    let mut body = Vec::new();
    // The limit keeps a damaged file from filling the memory.
    GzDecoder::new(compressed)
        .take(BYTES_MAX)
        .read_to_end(&mut body)
        .map_err(invalid)?;

    let records = v1::AuditFileBody::decode(body.as_slice())
        .map_err(invalid)?
        .entries;
    let entries: Result<Vec<_>, _> = records
        .into_iter()
        .map(|entry| record::from_wire(entry).map(Arc::new))
        .collect();

    let hash_before = record::hash("hash_before", &header.hash_before)
        .map_err(invalid)?
        .unwrap_or(GENESIS);
    let block = Block {
        hash_before,
        entries: entries.map_err(invalid)?,
    };

    // Queries skip files by their headers, so a wrong header would hide entries.
    if header_of(&block) == header {
        Ok(block)
    } else {
        Err(invalid("its header does not describe its entries"))
    }
}
