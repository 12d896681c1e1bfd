//! Streams the history to a consumer, such as a database that receives all samples and may be
//! offline for a day.
//!
//! ```text
//!   chunks that the consumer lacks, in stream order ─► in memory: their records     ─► rows, and the new positions
//!                                                   └─► in a file: their rows
//! ```
//!
//! A consumer's position cannot have holes, so the consumer waits for missing records that may
//! still arrive from another node. For each tag and timestamp, the consumer keeps the value that it
//! receives last. A sample is therefore withheld if the consumer already has its correction.

mod next_batch;
mod resume;

use crate::recorder::Recorder;
use crate::sources::SourceSet;
use bytes::Bytes;
use labkeeper_history::StreamId;
use labkeeper_history::files::{FileName, Tier};
use labkeeper_history::head::TagTable;
use labkeeper_history::import::base_segment;
use labkeeper_history::record::{ChunkHeader, Record, RecordBody};
use labkeeper_history::rows::Rows;
use labkeeper_history::sources::Positions;
use labkeeper_history::stored_value::StoredValue;
use labkeeper_parquet::HistoryFile;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

/// The next part of a segment's history for a consumer.
pub struct FollowBatch {
    segment: String,
    /// The consumer's positions after this batch. A batch of imports may advance several streams.
    pub positions: Positions,
    /// All samples of these streams up to this time are in this batch or an earlier one, except
    /// those of later blocks. UTC, milliseconds.
    pub until_ms: i64,
    /// Samples from this time on are superseded and are not sent.
    to_ms: i64,
    source: BatchSource,
    /// Imports that the consumer already has and that take precedence over this batch.
    corrections: SourceSet,
}

enum BatchSource {
    Records {
        table: Arc<TagTable>,
        bytes: Bytes,
    },
    /// If the consumer has part of a chunk, `started` is that chunk's index in the file and the
    /// consumer's next record.
    File {
        name: FileName,
        file: Arc<HistoryFile>,
        selected: Vec<bool>,
        started: Option<(usize, u64)>,
    },
}

/// A timestamp in UTC milliseconds, and a value.
pub type TimedValue = (i64, StoredValue);

/// Identifies the series that a group of samples belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SeriesInfo<'t> {
    /// "segment/device/tag", optionally followed by "@setpoint".
    pub tag: &'t str,
    pub unit: &'t str,
    /// The tag's value type, such as "f32".
    pub kind: &'t str,
}

impl Recorder {
    /// Returns the next batch of each segment for a consumer at `positions`. The list is empty if
    /// there is nothing to send.
    pub fn next_batches(&self, positions: &Positions) -> io::Result<Vec<FollowBatch>> {
        self.next_batches_of(positions, |_| true)
    }

    /// Like [`Self::next_batches`], for the wanted segments and their imports.
    pub fn next_batches_of(
        &self,
        positions: &Positions,
        is_wanted: impl Fn(&str) -> bool,
    ) -> io::Result<Vec<FollowBatch>> {
        let segments: BTreeSet<String> = {
            let head = self.head.read();
            let in_files = self
                .store(Tier::Samples)
                .map(|store| store.segments())
                .unwrap_or_default();
            head.segments()
                .map(|(segment, _)| segment.to_owned())
                .chain(in_files)
                .collect()
        };

        let mut batches = vec![];
        for segment in segments
            .into_iter()
            .filter(|segment| is_wanted(base_segment(segment)))
        {
            batches.extend(self.next_batch(&segment, positions)?);
        }

        Ok(batches)
    }

    /// Returns the positions of a consumer that is up to date. Each entry is a stream's next record
    /// and the time that the earlier records cover, in UTC milliseconds. The positions stop at
    /// holes that may still be filled.
    pub fn end_positions(&self) -> BTreeMap<StreamId, (u64, i64)> {
        let head = self.head.read();
        // An evicted stream has either ended or has a file that starts with its next record.
        let until_ms = |stream: &StreamId| {
            let chunks = head.chunks(&stream.segment)?;
            chunks
                .range((stream.epoch, 0)..=(stream.epoch, u64::MAX))
                .next_back()
                .map(|(_, chunk)| chunk.span.to_ms)
        };

        let mut positions = head
            .expected()
            .iter()
            .map(|(stream, next)| {
                (
                    stream.clone(),
                    (*next, until_ms(stream).unwrap_or(i64::MIN)),
                )
            })
            .collect();

        head.holes().limit_positions(&mut positions);
        positions
    }

    /// Passes the samples of each wanted tag to `consume`, in order of precedence. Blocks while it
    /// reads. A corrupt file is quarantined, and another node's copy is fetched.
    ///
    /// # Errors
    /// Returns the error of `consume`, an I/O error, or `InvalidData` if a file is corrupt.
    pub fn read_batch(
        &self,
        batch: &FollowBatch,
        is_wanted: impl Fn(&str) -> bool,
        mut consume: impl FnMut(SeriesInfo<'_>, Vec<TimedValue>) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut corrections = batch.corrections.scan(false);
        let read = batch.read(is_wanted, |info, mut samples| {
            // The corrections are looked up by "device/tag", without the segment.
            let name = info.tag.split_once('/').map_or(info.tag, |(_, name)| name);
            let mut unbounded = usize::MAX;
            let (from_ms, to_ms) = enclosing_range(samples.iter().map(|(time, _)| (*time, *time)));
            let parts =
                corrections.parts(self, name, from_ms, to_ms.saturating_add(1), &mut unbounded);

            // The consumer keeps the value that it receives last. A corrected sample is withheld,
            // because it would replace its correction.
            for piece in parts
                .iter()
                .flatten()
                .flat_map(|part| &part.pieces)
                .filter(|piece| piece.rows.rollups.is_empty())
            {
                samples.retain(|(time, _)| piece.rows.time_ms.binary_search(time).is_err());
            }

            if samples.is_empty() {
                Ok(())
            } else {
                consume(info, samples)
            }
        });

        if let (Err(error), BatchSource::File { name, .. }) = (&read, &batch.source)
            && error.kind() == io::ErrorKind::InvalidData
        {
            self.verify_file(Tier::Samples, name)?;
        }
        read
    }

    /// Returns a segment for which a consumer at `positions` must wait, because this node lacks
    /// records that another node may have.
    pub fn blocked_segment(&self, positions: &Positions) -> Option<String> {
        self.head
            .read()
            .holes()
            .ahead_of(positions)
            .map(str::to_owned)
    }
}

/// Returns the smallest time range that contains all the given ranges.
fn enclosing_range(times: impl Iterator<Item = (i64, i64)>) -> (i64, i64) {
    times
        .reduce(|all, time| (all.0.min(time.0), all.1.max(time.1)))
        .unwrap_or_default()
}

fn samples_of(rows: &Rows) -> Vec<TimedValue> {
    let stored = |row: usize| StoredValue {
        number: rows.value[row],
        quality_byte: rows.quality_byte[row],
        text: rows.text.get(&row).cloned(),
    };
    (0..rows.len())
        .map(|row| (rows.time_ms[row], stored(row)))
        .collect()
}

fn records(mut bytes: &[u8]) -> impl Iterator<Item = Record> {
    std::iter::from_fn(move || {
        let (record, length) = Record::read(bytes).ok()?;
        bytes = &bytes[length..];
        Some(record)
    })
}

/// Returns the length in bytes of the leading records that have consecutive numbers, and the last
/// of them. Records after a hole belong to another batch.
fn consecutive_prefix(bytes: &[u8]) -> Option<(usize, Record)> {
    let mut end = 0;
    let mut last = None::<Record>;
    while let Ok((record, length)) = Record::read(&bytes[end..])
        && last
            .as_ref()
            .is_none_or(|last| last.number + 1 == record.number)
    {
        end += length;
        last = Some(record);
    }

    last.map(|last| (end, last))
}

impl FollowBatch {
    /// Returns whether the batch holds imported samples, which may have any timestamp.
    pub fn is_imported(&self) -> bool {
        base_segment(&self.segment) != self.segment
    }

    /// Returns whether the batch starts with samples that the consumer already has, because a file
    /// yields whole chunks.
    pub fn overlaps_position(&self) -> bool {
        matches!(
            self.source,
            BatchSource::File {
                started: Some(_),
                ..
            }
        )
    }

    fn read(
        &self,
        is_wanted: impl Fn(&str) -> bool,
        mut consume: impl FnMut(SeriesInfo<'_>, Vec<TimedValue>) -> io::Result<()>,
    ) -> io::Result<()> {
        let path = |tag: &str| format!("{}/{tag}", base_segment(&self.segment));
        match &self.source {
            BatchSource::Records { table, bytes } => {
                let wanted_tags = |header: &ChunkHeader| {
                    let named = header.tags.iter().map(|tag| (path(&tag.tag), tag));
                    let wanted = named.filter(|(name, _)| is_wanted(name));
                    wanted
                        .map(|(name, tag)| (tag.number, (name, tag.unit.clone(), tag.kind.clone())))
                        .collect::<BTreeMap<_, _>>()
                };
                let mut tags = wanted_tags(&table.header);

                for record in records(bytes) {
                    let mut by_tag: BTreeMap<u32, Rows> = BTreeMap::new();
                    match record.body {
                        RecordBody::Chunk(header) => tags = wanted_tags(&header),
                        RecordBody::Samples(samples) => {
                            let selected = samples.into_iter().filter(|sample| {
                                sample.time_ms < self.to_ms && tags.contains_key(&sample.tag)
                            });
                            for sample in selected {
                                let rows = by_tag.entry(sample.tag).or_default();
                                rows.push(sample.time_ms, sample.value);
                            }
                        }
                        RecordBody::Loss(_) | RecordBody::Coverage(_) | RecordBody::Removal(_) => {}
                    }

                    for (number, rows) in by_tag {
                        if let Some((tag, unit, kind)) = tags.get(&number) {
                            consume(SeriesInfo { tag, unit, kind }, samples_of(&rows))?;
                        }
                    }
                }
                Ok(())
            }
            BatchSource::File { file, selected, .. } => {
                let names: BTreeSet<String> =
                    file.footer().tags().map(|tag| tag.tag.to_owned()).collect();
                let mut scanner = file.scanner(selected, false);

                for tag in names.into_iter().filter(|tag| is_wanted(&path(tag))) {
                    for piece in scanner
                        .read_tag(&tag, i64::MIN, self.to_ms)?
                        .pieces
                        .into_iter()
                        .filter(|piece| !piece.rows.is_empty())
                    {
                        let info = SeriesInfo {
                            tag: &path(&tag),
                            unit: &piece.unit,
                            kind: &piece.kind,
                        };
                        consume(info, samples_of(&piece.rows))?;
                    }
                }
                Ok(())
            }
        }
    }
}

#[cfg(test)]
#[path = "follow_tests.rs"]
mod tests;
