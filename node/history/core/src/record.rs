//! The binary format of history records. It is stable: later versions must be able to read it.
//!
//! ```text
//!   length, 4 | crc32, 4 | HistoryRecord            little endian; the length covers the bytes after the checksum
//! ```
//!
//! In a record with 10,000 samples of a typical lab, each sample takes 4.7 bytes. A record with a
//! single sample takes about 100 bytes.

use crate::StreamId;
use crate::gap::GapReason;
use crate::stored_value::{QualityByte, StoredValue};
use labkeeper_model::Epoch;
use labkeeper_proto::v1;
use labkeeper_proto::v1::history_body::Kind;
use prost::Message as _;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Size of the length and the checksum.
const HEADER_BYTES: usize = 8;
/// Maximum size of an uncompressed body. The names of 100,000 tags take 8 MB.
const BODY_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Maximum number of samples per record. It covers one second of 65,536 tags, which takes 1.1 MB.
pub const SAMPLES_MAX: usize = 65_536;

/// One entry of a stream.
#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    pub stream: StreamId,
    /// The record's sequence number in the stream.
    pub number: u64,
    /// All samples up to this time are in this record or an earlier one, except those of a block
    /// that arrives later. UTC, milliseconds.
    pub until_ms: i64,
    pub body: RecordBody,
}

/// The payload of a record.
#[derive(Clone, Debug, PartialEq)]
pub enum RecordBody {
    /// Starts a chunk.
    Chunk(ChunkHeader),
    /// Samples, in the order in which they were taken.
    Samples(Vec<TagSample>),
    /// Reports missing samples.
    Loss(Loss),
    /// Declares when the tags of an imported chunk have a value. Any other time is a gap.
    Coverage(Vec<TagPeriod>),
    /// Takes back earlier imports.
    Removal(Vec<RemovedPeriod>),
}

/// A period in which the imports of a tag are taken back.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RemovedPeriod {
    /// "device/tag".
    pub tag: String,
    /// Start: UTC, milliseconds.
    pub from_ms: i64,
    /// End, exclusive.
    pub to_ms: i64,
}

/// A period in which an imported tag has a value. Times are UTC, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TagPeriod {
    /// The tag's number in the chunk.
    pub tag: u32,
    pub from_ms: i64,
    pub to_ms: i64,
}

pub use labkeeper_model::legacy_text::READ_ONLY_CAUSE;

/// The metadata that is needed to interpret the samples of a chunk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChunkHeader {
    /// Name of the recording node.
    pub node: String,
    /// Human-readable reason why the node became the owner, or [`READ_ONLY_CAUSE`].
    pub cause: String,
    /// The tags that may have samples in the chunk. The recorder and the head share the list.
    pub tags: Arc<[TagHeader]>,
    /// The numbers of the tags that receive blocks.
    pub block_tags: BTreeSet<u32>,
}

/// A tag's configuration at the time of recording.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TagHeader {
    /// The number by which samples refer to the tag.
    pub number: u32,
    /// "device/tag".
    pub tag: String,
    pub unit: String,
    /// The tag's value type, such as "f32".
    pub kind: String,
    /// Maximum interval between samples outside gaps, in milliseconds. 0 means unspecified.
    pub every_ms: u32,
}

/// A sample of a tag.
#[derive(Clone, Debug, PartialEq)]
pub struct TagSample {
    /// The tag's number in the chunk.
    pub tag: u32,
    /// UTC, milliseconds.
    pub time_ms: i64,
    pub value: StoredValue,
}

/// A period in which samples are missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// Start: UTC, milliseconds.
    pub from_ms: i64,
    /// End: UTC, milliseconds.
    pub to_ms: i64,
    pub reason: GapReason,
    /// The number of lost samples, or 0 if it is unknown.
    pub samples: u64,
    /// The affected tag, as "device/tag". `None` means every tag of the segment.
    pub tag: Option<String>,
}

impl Loss {
    /// Returns whether "device/tag" is affected.
    pub(crate) fn applies_to(&self, tag: &str) -> bool {
        self.tag.as_deref().is_none_or(|affected| affected == tag)
    }

    /// Returns whether this loss explains why the records after `end_ms` are missing. An overload
    /// skips no records.
    pub(crate) fn explains_records_after(&self, end_ms: i64) -> bool {
        self.reason != GapReason::Overload && self.from_ms <= end_ms
    }
}

/// Why no record can be read at an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordError {
    /// The data ends here, or the record is incomplete.
    End,
    /// The record is corrupt. The next record, if there is one, starts after this many bytes.
    Corrupt(usize),
}

impl Record {
    /// Appends the encoded record to a buffer.
    pub fn write(&self, to: &mut Vec<u8>) {
        let kind = match &self.body {
            RecordBody::Chunk(header) => Kind::Chunk(header.into()),
            RecordBody::Samples(samples) => Kind::Samples(encode_samples(samples, self.until_ms)),
            RecordBody::Loss(loss) => Kind::Loss(loss.clone().into()),
            RecordBody::Coverage(periods) => Kind::Samples(v1::HistorySamplesRecord {
                coverage: Some(encode_coverage(periods)),
                ..Default::default()
            }),
            RecordBody::Removal(periods) => Kind::Samples(v1::HistorySamplesRecord {
                removals: periods.iter().map(encode_removal).collect(),
                ..Default::default()
            }),
        };
        let body = v1::HistoryBody { kind: Some(kind) }.encode_to_vec();

        let record = v1::HistoryRecord {
            segment: self.stream.segment.clone(),
            epoch: self.stream.epoch.0,
            number: self.number,
            time_unix_ms: self.until_ms,
            body_bytes: u32::try_from(body.len()).unwrap_or(u32::MAX),
            // Compression fails only if memory runs out, which any other allocation could do as
            // well.
            body: zstd::bulk::compress(&body, 1).unwrap_or_default(),
        };

        let start = to.len();
        to.extend_from_slice(&[0; HEADER_BYTES]);
        // Encoding into a `Vec` cannot fail.
        let _ = record.encode(to);

        let length = to.len() - start - HEADER_BYTES;
        let crc = crc32fast::hash(&to[start + HEADER_BYTES..]);
        to[start..start + 4]
            .copy_from_slice(&u32::try_from(length).unwrap_or(u32::MAX).to_le_bytes());
        to[start + 4..start + HEADER_BYTES].copy_from_slice(&crc.to_le_bytes());
    }

    /// Returns the stream and the number of the record at the start of `bytes`, and the bytes after
    /// it. Does not check the record's body.
    pub fn peek(bytes: &[u8]) -> Option<(StreamId, u64, &[u8])> {
        let (&[l0, l1, l2, l3, ..], rest) = bytes.split_first_chunk::<HEADER_BYTES>()?;
        let (message, rest) =
            rest.split_at_checked(usize::try_from(u32::from_le_bytes([l0, l1, l2, l3])).ok()?)?;
        let record = v1::HistoryRecord::decode(message).ok()?;
        Some((
            StreamId {
                segment: record.segment,
                epoch: Epoch(record.epoch),
            },
            record.number,
            rest,
        ))
    }

    /// Decodes the record at the start of `bytes`. Returns it with its encoded length.
    pub fn read(bytes: &[u8]) -> Result<(Self, usize), RecordError> {
        let (header, rest) = bytes
            .split_first_chunk::<HEADER_BYTES>()
            .ok_or(RecordError::End)?;
        let [l0, l1, l2, l3, c0, c1, c2, c3] = *header;
        let length = usize::try_from(u32::from_le_bytes([l0, l1, l2, l3])).unwrap_or(usize::MAX);

        // A valid record is never empty, because it contains at least its segment name.
        let message = rest
            .get(..length)
            .filter(|message| !message.is_empty())
            .ok_or(RecordError::End)?;

        let end = HEADER_BYTES + length;
        let intact = crc32fast::hash(message) == u32::from_le_bytes([c0, c1, c2, c3]);
        let record = intact
            .then_some(message)
            .and_then(|message| decode(message).ok().flatten());
        record
            .map(|record| (record, end))
            .ok_or(RecordError::Corrupt(end))
    }
}

/// Returns `None` if the body is invalid or of a kind that this version does not know.
fn decode(message: &[u8]) -> Result<Option<Record>, prost::DecodeError> {
    let v1::HistoryRecord {
        segment,
        epoch,
        number,
        time_unix_ms,
        body_bytes,
        body,
    } = v1::HistoryRecord::decode(message)?;

    let size = usize::try_from(body_bytes).unwrap_or(usize::MAX);
    if size > BODY_BYTES_MAX {
        return Ok(None);
    }
    let Ok(body) = zstd::bulk::decompress(&body, size) else {
        return Ok(None);
    };

    let decoded = match v1::HistoryBody::decode(&body[..])?.kind {
        Some(Kind::Chunk(header)) => Some(RecordBody::Chunk(header.into())),
        Some(Kind::Samples(columns)) => match &columns.coverage {
            Some(coverage) => Some(RecordBody::Coverage(decode_coverage(coverage))),
            None if !columns.removals.is_empty() => Some(RecordBody::Removal(
                columns.removals.into_iter().map(decode_removal).collect(),
            )),
            None => decode_samples(columns, time_unix_ms).map(RecordBody::Samples),
        },
        Some(Kind::Loss(loss)) => Some(RecordBody::Loss(loss.into())),
        None => None,
    };

    Ok(decoded.map(|decoded| Record {
        stream: StreamId {
            segment,
            epoch: Epoch(epoch),
        },
        number,
        until_ms: time_unix_ms,
        body: decoded,
    }))
}

fn encode_coverage(periods: &[TagPeriod]) -> v1::HistoryCoverageRecord {
    let encode = |period: &TagPeriod| v1::HistoryPeriodRecord {
        tag: period.tag,
        from_unix_ms: period.from_ms,
        to_unix_ms: period.to_ms,
    };
    v1::HistoryCoverageRecord {
        periods: periods.iter().map(encode).collect(),
    }
}

fn decode_coverage(coverage: &v1::HistoryCoverageRecord) -> Vec<TagPeriod> {
    let decode = |period: &v1::HistoryPeriodRecord| TagPeriod {
        tag: period.tag,
        from_ms: period.from_unix_ms,
        to_ms: period.to_unix_ms,
    };
    coverage.periods.iter().map(decode).collect()
}

fn encode_removal(period: &RemovedPeriod) -> v1::HistoryPeriod {
    v1::HistoryPeriod {
        tag: period.tag.clone(),
        from_unix_ms: period.from_ms,
        to_unix_ms: period.to_ms,
    }
}

fn decode_removal(period: v1::HistoryPeriod) -> RemovedPeriod {
    RemovedPeriod {
        tag: period.tag,
        from_ms: period.from_unix_ms,
        to_ms: period.to_unix_ms,
    }
}

/// Encodes samples as columns. The values are transposed into byte planes, because the same byte of
/// different values is often similar and compresses well.
fn encode_samples(samples: &[TagSample], until_ms: i64) -> v1::HistorySamplesRecord {
    /// The number of values that are transposed together. A block stays in the CPU cache until all
    /// of its bytes are placed.
    const BLOCK: usize = 512;
    // The plane length must not be zero, even without samples.
    let count = samples.len().max(1);

    let mut previous_tag = 0;
    let tag_delta = |sample: &TagSample| {
        sample
            .tag
            .wrapping_sub(std::mem::replace(&mut previous_tag, sample.tag))
            .to_le_bytes()
    };
    let before_ms = |sample: &TagSample| {
        u32::try_from(until_ms.saturating_sub(sample.time_ms))
            .unwrap_or(0)
            .to_le_bytes()
    };

    let mut planes = vec![0; 8 * samples.len()];
    for (block, samples) in samples.chunks(BLOCK).enumerate() {
        let mut numbers = [[0; 8]; BLOCK];
        numbers
            .iter_mut()
            .zip(samples)
            .for_each(|(number, sample)| *number = sample.value.number.to_le_bytes());
        for (byte, plane) in planes.chunks_exact_mut(count).enumerate() {
            let plane = plane[block * BLOCK..].iter_mut();
            plane
                .zip(&numbers[..samples.len()])
                .for_each(|(to, number)| *to = number[byte]);
        }
    }

    v1::HistorySamplesRecord {
        tag: samples
            .iter()
            .map(tag_delta)
            .collect::<Vec<_>>()
            .into_flattened(),
        before_ms: samples
            .iter()
            .map(before_ms)
            .collect::<Vec<_>>()
            .into_flattened(),
        value: planes,
        mark: samples
            .iter()
            .map(|sample| sample.value.quality_byte.0)
            .collect(),
        text: samples
            .iter()
            .filter_map(|sample| sample.value.text.clone())
            .collect(),
        coverage: None,
        removals: vec![],
    }
}

/// Decodes sample columns. Returns `None` if their lengths are inconsistent.
fn decode_samples(columns: v1::HistorySamplesRecord, until_ms: i64) -> Option<Vec<TagSample>> {
    let count = columns.mark.len();
    let is_consistent = columns.tag.len() == 4 * count
        && columns.before_ms.len() == 4 * count
        && columns.value.len() == 8 * count;

    let mut texts = columns.text.into_iter();
    let tags = columns.tag.as_chunks::<4>().0;
    let times = columns.before_ms.as_chunks::<4>().0;
    let mut tag = 0_u32;
    let sample = |(index, quality_byte): (usize, &u8)| {
        tag = tag.wrapping_add(u32::from_le_bytes(tags[index]));
        let quality_byte = QualityByte(*quality_byte);
        let number = f64::from_le_bytes(std::array::from_fn(|byte| {
            columns.value[byte * count + index]
        }));
        let text = if quality_byte.is_text() {
            Some(texts.next()?)
        } else {
            None
        };
        let time_ms = until_ms.saturating_sub(u32::from_le_bytes(times[index]).into());

        Some(TagSample {
            tag,
            time_ms,
            value: StoredValue {
                number,
                quality_byte,
                text,
            },
        })
    };

    if is_consistent {
        columns.mark.iter().enumerate().map(sample).collect()
    } else {
        None
    }
}

impl From<&ChunkHeader> for v1::HistoryChunkRecord {
    fn from(header: &ChunkHeader) -> Self {
        let tag = |tag: &TagHeader| {
            let TagHeader {
                number,
                tag,
                unit,
                kind,
                every_ms,
            } = tag.clone();
            v1::HistoryTagRecord {
                number,
                tag,
                unit,
                r#type: kind,
                every_ms,
            }
        };

        Self {
            node: header.node.clone(),
            why: header.cause.clone(),
            tags: header.tags.iter().map(tag).collect(),
            block_tags: header.block_tags.iter().copied().collect(),
        }
    }
}

impl From<v1::HistoryChunkRecord> for ChunkHeader {
    fn from(wire: v1::HistoryChunkRecord) -> Self {
        let tag = |v1::HistoryTagRecord {
                       number,
                       tag,
                       unit,
                       r#type,
                       every_ms,
                   }| TagHeader {
            number,
            tag,
            unit,
            kind: r#type,
            every_ms,
        };

        Self {
            node: wire.node,
            cause: wire.why,
            tags: wire.tags.into_iter().map(tag).collect(),
            block_tags: wire.block_tags.into_iter().collect(),
        }
    }
}

impl From<Loss> for v1::HistoryLossRecord {
    fn from(loss: Loss) -> Self {
        let reason = v1::HistoryGapReason::from(loss.reason).into();
        Self {
            from_unix_ms: loss.from_ms,
            to_unix_ms: loss.to_ms,
            reason,
            samples: loss.samples,
            tag: loss.tag.unwrap_or_default(),
        }
    }
}

impl From<v1::HistoryLossRecord> for Loss {
    fn from(wire: v1::HistoryLossRecord) -> Self {
        let reason =
            GapReason::from(v1::HistoryGapReason::try_from(wire.reason).unwrap_or_default());
        Self {
            from_ms: wire.from_unix_ms,
            to_ms: wire.to_unix_ms,
            reason,
            samples: wire.samples,
            tag: Some(wire.tag).filter(|tag| !tag.is_empty()),
        }
    }
}

#[cfg(test)]
#[path = "record_tests.rs"]
mod tests;
