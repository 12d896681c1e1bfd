//! The head: recent history in memory. It is organized by tag, so a query for one tag does not
//! touch the others.
//!
//! ```text
//!   segment ─► (epoch, first record) ─► chunk ─► tag ─► packed samples: time, quality, value
//! ```
//!
//! Everything in the head is also on disk, in the journal records that each chunk points to. No
//! data is visible before it is on disk. A finished chunk is flushed to its own file. When memory
//! is full, whole chunks are evicted, oldest first. Chunks that have not been flushed are evicted
//! last.

use crate::StreamId;
use crate::files::{SegmentDays, day_of, is_day_closed};
use crate::holes::Holes;
use crate::import::{base_segment, is_idle_import};
use crate::import_periods::DeclaredPeriods;
use crate::packed_rows::PackedRows;
use crate::record::{ChunkHeader, Record, RecordBody, TagHeader};
use crate::rows::Rows;
use crate::span::ChunkSpan;
use labkeeper_model::Epoch;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

/// Memory is measured as weight, in packed samples. `RECORD_WEIGHT` is the weight of a record's
/// location plus its overhead on disk. `TAG_WEIGHT` is the weight of a tag's columns in a chunk.
const RECORD_WEIGHT: usize = 8;
const TAG_WEIGHT: usize = 10;

/// The position of a record in the journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordLocation {
    /// Number of the journal file.
    pub file: u64,
    /// Byte offset in the file.
    pub offset: u32,
    /// Length in bytes.
    pub length: u32,
}

/// How a record relates to the records of its stream that are already stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordOrder {
    /// The record can be appended.
    Next,
    /// The record is already stored.
    Duplicate,
    /// Earlier records are missing, and the record cannot be interpreted without them.
    OutOfOrder,
}

impl RecordOrder {
    /// Classifies a record. `expected` is the next record number of its stream, or `None` if the
    /// stream is unknown.
    pub fn of(record: &Record, expected: Option<u64>) -> Self {
        match expected {
            Some(expected) if record.number < expected => Self::Duplicate,
            Some(expected) if record.number == expected => Self::Next,
            _ if matches!(record.body, RecordBody::Chunk(_)) => Self::Next,
            _ => Self::OutOfOrder,
        }
    }
}

/// A stream is considered ended if it has no record for this long and a later owner has started.
/// More of its records may still arrive.
const ENDED_MS: i64 = 10_000;
/// A longer pause between two streams suggests that this node has missed records, because a
/// takeover needs only a few seconds.
const TAKEOVER_MS_MAX: i64 = 15_000;
/// A segment is abandoned if it has no record for this many milliseconds (the length of a chunk)
/// and the journal has advanced by more than this many files of 8 MiB. Such a segment was imported
/// once or was removed from the configuration. Its last chunk would otherwise pin all later journal
/// files forever.
const ABANDONED_AFTER: (i64, u64) = (600_000, 8);

/// Several minutes of one stream.
#[derive(Clone, Debug)]
pub struct Chunk {
    /// The chunk's header. Consecutive chunks with equal headers share it.
    pub table: Arc<TagTable>,
    /// The record numbers and the time range that the chunk covers.
    pub span: ChunkSpan,
    /// The journal location of each record, in order.
    pub locations: Vec<RecordLocation>,
    /// The rows are boxed because tags are added almost in order, which leaves half of the map's
    /// slots empty.
    columns: BTreeMap<u32, Box<PackedRows>>,
    /// When the tags of an imported chunk have a value.
    declared: DeclaredPeriods,
    weight: usize,
    /// The record number after the last record that has been flushed to a file.
    flushed_until: u64,
    /// When the last record was appended.
    appended_ms: i64,
}

/// A chunk header with an index of its tags by name.
#[derive(Debug)]
pub struct TagTable {
    pub header: ChunkHeader,
    /// The positions of the header's tags, sorted by name. If a name occurs twice, its last
    /// position counts.
    index: Vec<usize>,
}

impl TagTable {
    fn new(header: ChunkHeader) -> Self {
        let mut index: Vec<usize> = (0..header.tags.len()).rev().collect();
        index.sort_by_key(|position| &header.tags[*position].tag);
        index.dedup_by_key(|position| &header.tags[*position].tag);
        Self { header, index }
    }

    fn find(&self, tag: &str) -> Option<&TagHeader> {
        let tags = &self.header.tags;
        let found = self
            .index
            .binary_search_by_key(&tag, |position| &tags[*position].tag)
            .ok()?;
        Some(&tags[self.index[found]])
    }
}

impl Chunk {
    /// Returns the header entry of a tag, or `None` if the tag was not recorded in this chunk.
    pub fn tag_header(&self, tag: &str) -> Option<&TagHeader> {
        self.table.find(tag)
    }

    /// Returns the header entry and the unpacked samples of a tag, or `None` if the tag was not
    /// recorded in this chunk.
    pub fn tag(&self, tag: &str) -> Option<(&TagHeader, Rows)> {
        let header = self.tag_header(tag)?;
        Some((
            header,
            self.columns
                .get(&header.number)
                .map(|rows| rows.unpack())
                .unwrap_or_default(),
        ))
    }

    /// Returns whether a tag has a sample at one of the given times.
    pub(crate) fn has_sample_at(&self, tag: &str, times_ms: &BTreeSet<i64>) -> bool {
        self.tag_header(tag)
            .and_then(|header| self.columns.get(&header.number))
            .is_some_and(|rows| rows.has_any_time(times_ms))
    }

    /// Returns whether at least part of the chunk has been flushed.
    pub const fn was_flushed(&self) -> bool {
        self.flushed_until > 0
    }

    /// Returns whether the chunk has records that are in no file.
    pub const fn needs_flush(&self) -> bool {
        self.flushed_until < self.span.next
    }

    /// Returns the journal file and offset of the last record.
    fn last_location(&self) -> Option<(u64, u32)> {
        self.locations
            .last()
            .map(|location| (location.file, location.offset))
    }

    /// Returns all tags with their unpacked samples, sorted by name.
    pub fn tags(&self) -> impl Iterator<Item = (&TagHeader, Rows)> {
        self.table
            .index
            .iter()
            .filter_map(|position| self.tag(&self.table.header.tags[*position].tag))
    }
}

/// The chunks of one segment, keyed by epoch and first record.
pub type Chunks = BTreeMap<(Epoch, u64), Arc<Chunk>>;

/// The in-memory history of all segments.
#[derive(Debug, Default)]
pub struct Head {
    segments: BTreeMap<String, Chunks>,
    /// The next record number of every stream seen so far. It outlives eviction, so that evicted
    /// records are not fetched again.
    expected: BTreeMap<StreamId, u64>,
    /// For each segment, the key of the newest chunk that has more records in files than in memory.
    newest_file_only: BTreeMap<String, (Epoch, u64)>,
    /// Missing records that may still arrive in files from other nodes.
    holes: Holes,
    weight: usize,
    /// The journal file that holds the latest record.
    file: u64,
    now_ms: i64,
}

impl Head {
    /// Sets the arrival time of the records that are appended next. Records that are replayed at
    /// startup count as older.
    pub const fn set_time(&mut self, now_ms: i64) {
        self.now_ms = now_ms;
    }

    /// Notes any hole before a replicated record that is about to be appended. Returns whether
    /// other nodes may have files with data that this node lacks.
    pub fn detect_holes(&mut self, record: &Record) -> bool {
        let Record {
            stream,
            number,
            until_ms,
            ..
        } = record;
        let expected = self.expected.get(stream).copied();
        let previous = self
            .segments
            .get(&stream.segment)
            .and_then(|chunks| chunks.range(..(stream.epoch, *number)).next_back());
        let after_ms = previous.map(|(_, chunk)| chunk.span.to_ms);

        let missing = expected.unwrap_or(0)..*number;
        if !missing.is_empty() {
            self.holes
                .add(stream.clone(), missing, after_ms, self.now_ms);
            return true;
        }

        // All chunks of this abandoned segment were evicted, so the head cannot show what has
        // happened since.
        if self
            .segments
            .get(&stream.segment)
            .is_some_and(Chunks::is_empty)
        {
            return true;
        }

        // Whole streams, or the end of the previous stream, may have been missed in the meantime.
        let is_late = after_ms.is_some_and(|after_ms| until_ms - after_ms > TAKEOVER_MS_MAX);
        expected.is_none() && is_late && base_segment(&stream.segment) == stream.segment
    }

    /// Returns the missing records that may still arrive in files.
    pub const fn holes(&self) -> &Holes {
        &self.holes
    }

    /// Notes that files were compared with all other nodes (`all_reached`), or with all reachable
    /// ones.
    pub fn peers_checked(&mut self, all_reached: bool) {
        self.holes.peers_checked(all_reached, self.now_ms);
    }

    /// Appends a record that is already on disk. The record is ignored unless the result is `Next`.
    pub fn append(&mut self, record: Record, location: RecordLocation) -> RecordOrder {
        let Record {
            stream,
            number,
            until_ms,
            ..
        } = &record;
        let order = RecordOrder::of(&record, self.expected.get(stream).copied());
        if order != RecordOrder::Next {
            return order;
        }

        let stream = stream.clone();
        let number = *number;
        let until_ms = *until_ms;
        self.file = location.file;

        let chunks = self.segments.entry(stream.segment.clone()).or_default();
        if let RecordBody::Chunk(header) = &record.body {
            let previous = chunks
                .range_mut((stream.epoch, 0)..(stream.epoch, number))
                .next_back()
                .map(|(_, chunk)| chunk);
            let table = previous.and_then(|chunk| {
                // Release spare capacity, unless a reader still shares the chunk.
                Arc::get_mut(chunk)
                    .into_iter()
                    .flat_map(|chunk| chunk.columns.values_mut())
                    .for_each(|rows| rows.shrink_to_fit());
                (chunk.table.header == *header).then(|| chunk.table.clone())
            });

            let chunk = Chunk {
                table: table.unwrap_or_else(|| Arc::new(TagTable::new(header.clone()))),
                span: ChunkSpan {
                    epoch: stream.epoch,
                    first: number,
                    next: number,
                    from_ms: until_ms,
                    to_ms: until_ms,
                    ..ChunkSpan::default()
                },
                locations: vec![],
                columns: BTreeMap::new(),
                declared: DeclaredPeriods::default(),
                weight: 0,
                flushed_until: 0,
                appended_ms: 0,
            };
            chunks.insert((stream.epoch, number), Arc::new(chunk));
        }

        if let RecordBody::Loss(loss) = &record.body {
            self.holes.remove_explained(&stream, number, loss);
        }
        self.expected.insert(stream.clone(), number + 1);

        // If the stream's last chunk was evicted, the record is dropped. It is older than the data
        // that stays in memory.
        let open = chunks
            .range_mut((stream.epoch, 0)..=(stream.epoch, number))
            .next_back()
            .filter(|(_, chunk)| chunk.span.next == number);
        if let Some((_, chunk)) = open {
            let chunk = Arc::make_mut(chunk);
            chunk.appended_ms = self.now_ms;
            self.weight += chunk.append(record, location);
        }

        order
    }

    /// Returns the minimum weight needed to keep recording: per segment, one chunk that is filling
    /// and one that is waiting to be flushed.
    pub fn min_weight_needed(&self) -> usize {
        2 * self
            .segments
            .values()
            .filter_map(|chunks| chunks.values().map(|chunk| chunk.weight).max())
            .sum::<usize>()
    }

    fn is_abandoned(&self, chunk: &Chunk, now_ms: i64) -> bool {
        let (ms, files) = ABANDONED_AFTER;
        now_ms - chunk.span.to_ms.max(chunk.appended_ms) > ms
            && chunk
                .last_location()
                .is_some_and(|(file, _)| file + files < self.file)
    }

    /// Evicts flushed chunks, oldest first, until the weight is at most `weight_max`.
    ///
    /// Unflushed chunks are evicted only while the weight exceeds the limit by more than a quarter,
    /// in order of arrival. That happens if files cannot be written, or if the existing files are
    /// not yet known after startup. The newest chunk of each segment stays until the segment is
    /// abandoned.
    pub fn evict(&mut self, weight_max: usize) {
        while self.weight > weight_max {
            let may_drop_unflushed = self.weight > weight_max + weight_max / 4;
            let priority = |(newer_chunks, chunk): (usize, &Arc<Chunk>)| {
                let can_evict = if chunk.needs_flush() {
                    may_drop_unflushed && newer_chunks > 0
                } else {
                    newer_chunks > 0 || self.is_abandoned(chunk, self.now_ms)
                };
                // A chunk from before the site's time was set back is evicted first. It would never
                // be the oldest, and would keep the journal from shrinking.
                let is_past = chunk.span.to_ms - self.now_ms <= ENDED_MS;
                can_evict.then(|| {
                    (
                        (
                            chunk.last_location().filter(|_| chunk.needs_flush()),
                            is_past,
                            chunk.span.to_ms,
                        ),
                        chunk.span.key(),
                    )
                })
            };

            let candidate =
                |chunks: &Chunks| chunks.values().rev().enumerate().filter_map(priority).min();
            let next_to_evict = self
                .segments
                .iter()
                .filter_map(|(segment, chunks)| {
                    candidate(chunks).map(|(priority, key)| (priority, segment.clone(), key))
                })
                .min();
            let Some((_, segment, key)) = next_to_evict else {
                return;
            };

            let evicted = self
                .segments
                .get_mut(&segment)
                .and_then(|chunks| chunks.remove(&key));
            self.weight -= evicted.map_or(0, |chunk| chunk.weight);
            self.mark_file_only(&segment, key);
        }
    }

    /// Returns the finished chunks that have not been flushed, with their segments.
    pub fn chunks_to_flush(&self, now_ms: i64) -> impl Iterator<Item = (&str, &Arc<Chunk>)> {
        let is_finished = move |chunks: &Chunks, chunk: &Chunk| {
            let later = chunks.range(chunk.span.key()..).nth(1);
            let is_followed = later.is_some_and(|((epoch, _), _)| {
                *epoch == chunk.span.epoch || (now_ms - chunk.span.to_ms).abs() > ENDED_MS
            });
            // A day's rollups need all of its chunks.
            let is_of_closed_day =
                !chunk.span.is_imported() && is_day_closed(day_of(chunk.span.to_ms), now_ms);
            is_followed
                || is_of_closed_day
                || is_idle_import(&chunk.span, chunk.appended_ms, now_ms)
                || self.is_abandoned(chunk, now_ms)
        };

        self.segments.iter().flat_map(move |(segment, chunks)| {
            let due = chunks
                .values()
                .filter(move |chunk| chunk.needs_flush() && is_finished(chunks, chunk));
            due.map(|chunk| (segment.as_str(), chunk))
        })
    }

    /// Returns the days that have unflushed imports, keyed by the name under which the imports are
    /// stored.
    pub fn days_being_imported(&self) -> SegmentDays {
        let days_of_segment = |(segment, chunks): (&String, &Chunks)| {
            let unflushed = chunks
                .values()
                .filter(|chunk| chunk.span.is_imported() && chunk.needs_flush());
            let days = unflushed.map(|chunk| day_of(chunk.span.to_ms));
            days.map(|day| (segment.clone(), day)).collect::<Vec<_>>()
        };
        self.segments.iter().flat_map(days_of_segment).collect()
    }

    /// Returns the weight of the chunks that are waiting to be flushed.
    pub fn flush_backlog(&self, now_ms: i64) -> usize {
        self.chunks_to_flush(now_ms)
            .map(|(_, chunk)| chunk.weight)
            .sum()
    }

    /// Notes that a file contains the chunk up to `span.next`.
    pub fn mark_flushed(&mut self, segment: &str, span: &ChunkSpan) {
        let mut chunk = self
            .segments
            .get_mut(segment)
            .and_then(|chunks| chunks.get_mut(&span.key()));
        if let Some(chunk) = chunk
            .as_mut()
            .filter(|chunk| chunk.flushed_until < span.next)
        {
            Arc::make_mut(chunk).flushed_until = span.next;
        }

        if chunk.is_none_or(|chunk| chunk.span.next < span.next) {
            self.mark_file_only(segment, span.key());
        }
    }

    /// Notes that a chunk has more records in files than in memory.
    fn mark_file_only(&mut self, segment: &str, key: (Epoch, u64)) {
        match self.newest_file_only.get_mut(segment) {
            Some(newest) => *newest = key.max(*newest),
            None => drop(self.newest_file_only.insert(segment.to_owned(), key)),
        }
    }

    /// Returns the time from which memory holds all of this node's data for a segment. `None` means
    /// that files must be searched too. That is always the case for imports, which are not ordered
    /// by time.
    pub fn complete_since(&self, segment: &str) -> Option<i64> {
        let newest = self
            .newest_file_only
            .get(segment)
            .map_or(Bound::Unbounded, |key| Bound::Excluded(*key));
        let (_, first) = self
            .segments
            .get(segment)?
            .range((newest, Bound::Unbounded))
            .next()?;

        // The value in effect at the start of this chunk is in the previous chunk.
        let every_ms = first
            .table
            .header
            .tags
            .iter()
            .map(|tag| i64::from(tag.every_ms))
            .max()
            .unwrap_or(0);
        (!first.span.is_imported()).then_some(first.span.from_ms + 2 * every_ms)
    }

    /// Updates the flush state of a segment after a corrupt file was found. `in_files` gives the
    /// end of each chunk in the remaining files. All other chunks will be flushed again.
    pub fn reset_flushed(&mut self, segment: &str, in_files: &BTreeMap<(Epoch, u64), u64>) {
        for (key, chunk) in self.segments.get_mut(segment).into_iter().flatten() {
            let flushed_until = in_files.get(key).copied().unwrap_or(0);
            if flushed_until < chunk.flushed_until {
                Arc::make_mut(chunk).flushed_until = flushed_until;
            }
        }
    }

    /// Returns the segments in memory with their chunks.
    pub fn segments(&self) -> impl Iterator<Item = (&str, &Chunks)> {
        self.segments
            .iter()
            .map(|(segment, chunks)| (segment.as_str(), chunks))
    }

    /// Returns the oldest journal file that is still needed.
    pub fn oldest_file(&self) -> Option<u64> {
        self.segments
            .values()
            .flat_map(BTreeMap::values)
            .filter_map(|chunk| chunk.locations.first())
            .map(|location| location.file)
            .min()
    }

    /// Returns the next record number of each stream, including evicted streams.
    pub fn expected(&self) -> &BTreeMap<StreamId, u64> {
        &self.expected
    }

    /// Returns the next record number of each stream that has a chunk in memory. Other nodes can
    /// pull these streams.
    pub fn available_positions(&self) -> impl Iterator<Item = (&StreamId, u64)> {
        let has_chunk = |stream: &StreamId| {
            let chunks = self.segments.get(&stream.segment);
            chunks.is_some_and(|chunks| {
                chunks
                    .range((stream.epoch, 0)..=(stream.epoch, u64::MAX))
                    .next()
                    .is_some()
            })
        };

        self.expected
            .iter()
            .filter(move |(stream, _)| has_chunk(stream))
            .map(|(stream, next)| (stream, *next))
    }

    /// Returns the chunks of a segment.
    pub fn chunks(&self, segment: &str) -> Option<&Chunks> {
        self.segments.get(segment)
    }

    /// Returns the journal locations of a stream's records from number `from` on, for the chunks in
    /// memory.
    pub fn locations(&self, stream: &StreamId, from: u64) -> impl Iterator<Item = RecordLocation> {
        let chunks = self
            .segments
            .get(&stream.segment)
            .into_iter()
            .flat_map(|chunks| chunks.range((stream.epoch, 0)..=(stream.epoch, u64::MAX)));
        let numbered =
            chunks.flat_map(|((_, first), chunk)| (*first..).zip(chunk.locations.iter().copied()));
        numbered
            .skip_while(move |(number, _)| *number < from)
            .map(|(_, location)| location)
    }
}

impl Chunk {
    /// Appends a record and returns the added weight.
    fn append(&mut self, record: Record, location: RecordLocation) -> usize {
        self.span.next = record.number + 1;
        self.span.to_ms = self.span.to_ms.max(record.until_ms);
        self.locations.push(location);

        let added = match record.body {
            RecordBody::Chunk(_) => 0,
            RecordBody::Samples(samples) => {
                let count = samples.len();
                let before = self.columns.len();
                let mut samples = samples.into_iter().peekable();
                while let Some(tag) = samples.peek().map(|sample| sample.tag) {
                    let rows = self.columns.entry(tag).or_default();
                    while let Some(sample) = samples.next_if(|sample| sample.tag == tag) {
                        rows.push(sample.time_ms, &sample.value);
                    }
                }

                self.note_block_ends(record.number);
                count + (self.columns.len() - before) * TAG_WEIGHT
            }
            RecordBody::Loss(loss) => {
                self.span.add_loss(loss);
                0
            }
            RecordBody::Coverage(periods) => {
                let time = self.span.from_ms..self.span.to_ms;
                self.declared.add(&periods);

                let tags = &self.table.header.tags;
                self.span.instants_ms = self.declared.instants_ms(tags, time.end);
                self.span.losses = self.declared.gaps(tags, time);
                0
            }
            RecordBody::Removal(periods) => {
                self.span.removals.extend(periods);
                self.span.removals.sort_unstable();
                0
            }
        };

        self.weight += added + RECORD_WEIGHT;
        added + RECORD_WEIGHT
    }

    fn note_block_ends(&mut self, record: u64) {
        let ChunkHeader {
            tags, block_tags, ..
        } = &self.table.header;
        for tag in tags
            .iter()
            .filter(|tag| block_tags.contains(&tag.number))
            .take(block_tags.len())
        {
            if let Some(rows) = self.columns.get(&tag.number) {
                self.span.block_ends.add(&tag.tag, record, rows.last_ms());
            }
        }
    }
}

#[cfg(test)]
#[path = "head_tests.rs"]
mod tests;
