//! Converts imported samples, from a file or a script, into records.
//!
//! ```text
//!   a batch ─► pieces within one day, without long pauses ─► chunks and records, as an owner writes them
//! ```
//!
//! Imports are stored as streams of a separate segment, such as "cryo+imported". They are therefore
//! stored, flushed and replicated like recorded history, and no file mixes the two. The epoch of an
//! import stream encodes the arrival time of its first batch, so the later import wins on every
//! node.

use crate::StreamId;
use crate::files::day_of;
use crate::head::Chunks;
use crate::import_conflicts::ConflictTracker;
use crate::import_periods::{LastSamples, Piece, split_into_pieces};
use crate::record::{
    ChunkHeader, Record, RecordBody, RemovedPeriod, SAMPLES_MAX, TagHeader, TagSample,
};
use crate::restore::Coverage;
use crate::span::ChunkSpan;
use labkeeper_model::{Epoch, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// The suffix that is appended to the segment name. The result cannot collide with a real segment,
/// because names cannot contain a plus sign.
const SUFFIX: &str = "+imported";
/// Epochs from this value on encode a time since 1970. Ownership epochs never get this high: one
/// grant per millisecond would take 35,000 years.
const EPOCH_MIN: Epoch = Epoch(1 << 50);
/// The number of nodes that can each open a stream in the same millisecond.
const NODES: u64 = 1_024;
/// A chunk ends after this time or with this many samples, and is then flushed.
const CHUNK_MS_MAX: i64 = 600_000;
const CHUNK_SAMPLES_MAX: usize = 250_000;
/// The size limit of a batch that is remembered for conflict resolution, in samples. A larger batch
/// starts a new stream if it starts a new chunk. There are no more such streams than chunks that
/// fit into memory. This matters because every node reports its position in each stream.
const APPEND_SAMPLES_MAX: usize = 4_096;
/// Maximum length of the list of importers that share a chunk. It fits about ten scripts.
const CAUSE_BYTES_MAX: usize = 400;

/// Returns the name under which the imported samples of a segment are stored.
pub fn import_segment(segment: &str) -> String {
    format!("{segment}{SUFFIX}")
}

/// Returns the segment name without the import suffix.
pub fn base_segment(storage_name: &str) -> &str {
    storage_name.strip_suffix(SUFFIX).unwrap_or(storage_name)
}

impl ChunkSpan {
    /// Returns whether the chunk was imported rather than recorded by an owner.
    pub const fn is_imported(&self) -> bool {
        self.epoch.0 >= EPOCH_MIN.0
    }
}

/// Returns the arrival time for a new batch. It is later than the `newest` known stream, even if
/// that stream was opened by a node whose clock is ahead.
pub fn arrival_time_ms(now_ms: i64, newest: Option<Epoch>) -> i64 {
    now_ms.max(newest.map_or(0, |newest| {
        i64::try_from(opened_ms(newest)).unwrap_or(0) + 1
    }))
}

/// Returns the time at which an import stream was opened.
const fn opened_ms(epoch: Epoch) -> u64 {
    epoch.0.saturating_sub(EPOCH_MIN.0) / NODES
}

/// Returns whether an import chunk has been idle for longer than the maximum chunk duration, so
/// that no more records will be added to it.
pub fn is_idle_import(span: &ChunkSpan, appended_ms: i64, now_ms: i64) -> bool {
    let opened_ms = i64::try_from(opened_ms(span.epoch)).unwrap_or(i64::MAX);
    span.is_imported() && now_ms - span.to_ms.max(opened_ms).max(appended_ms) > CHUNK_MS_MAX
}

/// Samples that are imported together.
#[derive(Clone, Debug)]
pub struct ImportBatch {
    pub segment: String,
    /// The id and name of the node that accepts the batch.
    pub node: (NodeId, String),
    /// Human-readable description of who imports the samples and from where.
    pub cause: String,
    /// The tags that the samples refer to.
    pub tags: Vec<TagHeader>,
    pub samples: Vec<TagSample>,
    /// How long a value holds if no other sample follows, in milliseconds.
    pub hold_ms: i64,
    /// The same for the tags that have a time of their own, by their numbers.
    pub tag_holds_ms: BTreeMap<u32, i64>,
    /// The time and the tag number of each sample that has the time of a recorded one.
    pub corrections: BTreeSet<(i64, u32)>,
    /// The period and the gaps of restored history. Without it, they are derived from the samples
    /// and `hold_ms`.
    pub coverage: Option<Coverage>,
}

/// Imports that are taken back together.
#[derive(Clone, Debug)]
pub struct RemovalBatch {
    pub segment: String,
    /// The id and name of the node that accepts the batch.
    pub node: (NodeId, String),
    /// Human-readable description of who removes the samples.
    pub cause: String,
    /// The periods of each day.
    pub days: BTreeMap<i64, Vec<RemovedPeriod>>,
    /// The highest epoch among the imports that it takes back.
    pub newest: Epoch,
}

/// Writes one node's imports into one segment. It appends to the current stream, and opens a new
/// one when that has ended.
#[derive(Debug)]
pub struct ImportWriter {
    stream: StreamId,
    node: NodeId,
    next: u64,
    /// No more records may be appended to the stream.
    has_ended: bool,
    open: Option<OpenChunk>,
    last_samples: LastSamples,
    conflicts: ConflictTracker,
}

/// The chunk that is being written.
#[derive(Debug)]
struct OpenChunk {
    header: ChunkHeader,
    from_ms: i64,
    to_ms: i64,
    /// The timestamp of each tag's latest sample, indexed by tag number. `i64::MIN` if the tag has
    /// none.
    latest_ms: Vec<i64>,
    samples: usize,
    begun_ms: i64,
}

impl OpenChunk {
    /// Returns whether a piece is so near that it may share this chunk's header.
    fn is_near(&self, piece: &Piece, hold_ms: i64) -> bool {
        let near = self.from_ms.saturating_sub(hold_ms)..=self.to_ms.saturating_add(hold_ms);
        near.contains(&piece.from_ms)
    }

    /// Returns whether the chunk can be extended to the time of a piece.
    fn can_span(&self, piece: &Piece) -> bool {
        self.from_ms <= piece.from_ms && day_of(piece.to_ms) == day_of(self.to_ms)
    }

    const fn is_full(&self, now_ms: i64) -> bool {
        self.samples >= CHUNK_SAMPLES_MAX || now_ms - self.begun_ms >= CHUNK_MS_MAX
    }

    /// Returns the header that other importers extend. When the chunk is full, tags without samples
    /// in it are dropped.
    fn header_to_extend(&self, now_ms: i64) -> ChunkHeader {
        let mut header = self.header.clone();
        if self.is_full(now_ms) {
            let with_samples = self
                .header
                .tags
                .iter()
                .filter(|tag| self.latest(tag.number) > i64::MIN);
            header.tags = (0..)
                .zip(with_samples)
                .map(|(number, tag)| TagHeader {
                    number,
                    ..tag.clone()
                })
                .collect();
        }

        header
    }

    /// Returns whether a piece can be appended. The samples of each tag must stay in time order.
    fn can_append(&self, piece: &Piece, now_ms: i64) -> bool {
        !self.is_full(now_ms)
            && self.can_span(piece)
            && self.is_continued_by(&piece.samples, now_ms)
    }

    /// Returns whether the chunk can take a piece without samples, although it has no room for more.
    fn can_hold_through(&self, piece: &Piece, header: &ChunkHeader, now_ms: i64) -> bool {
        // An older chunk may have left the memory.
        let is_young = now_ms - self.begun_ms < CHUNK_MS_MAX;
        let has_tags = || {
            let known: BTreeSet<&str> = self
                .header
                .tags
                .iter()
                .map(|tag| tag.tag.as_str())
                .collect();
            header
                .tags
                .iter()
                .all(|tag| known.contains(tag.tag.as_str()))
        };
        piece.samples.is_empty() && is_young && self.can_span(piece) && has_tags()
    }

    /// Returns whether `run` continues a recent import: the chunk is young, and each tag's samples
    /// follow its latest one.
    fn is_continued_by(&self, run: &[TagSample], now_ms: i64) -> bool {
        now_ms - self.begun_ms < 2 * CHUNK_MS_MAX
            && group_by_tag(run).all(|same_tag| self.latest(same_tag[0].tag) < same_tag[0].time_ms)
    }

    fn latest(&self, tag: u32) -> i64 {
        self.latest_ms
            .get(tag as usize)
            .copied()
            .unwrap_or(i64::MIN)
    }

    fn track(&mut self, run: &[TagSample]) {
        for sample in group_by_tag(run).filter_map(<[TagSample]>::last) {
            let tag = sample.tag as usize;
            if self.latest_ms.len() <= tag {
                self.latest_ms.resize(tag + 1, i64::MIN);
            }
            self.latest_ms[tag] = sample.time_ms;
        }

        self.samples += run.len();
    }
}

/// Groups sorted samples by tag.
fn group_by_tag(sorted: &[TagSample]) -> impl Iterator<Item = &[TagSample]> {
    sorted.chunk_by(|a, b| a.tag == b.tag)
}

/// Splits a run into parts that each fit into a record. It splits from the end, so that each sample
/// is moved at most once.
fn split_for_records(mut run: Vec<TagSample>) -> impl Iterator<Item = Vec<TagSample>> {
    let mut parts = vec![];
    while run.len() > SAMPLES_MAX {
        parts.push(run.split_off((run.len() - 1) / SAMPLES_MAX * SAMPLES_MAX));
    }
    parts.push(run);
    parts.into_iter().rev()
}

/// Merges two chunk headers, so that scripts that import alternately can share one chunk. Returns
/// `None` if the headers define a tag differently, name different nodes, or list too many
/// importers.
fn merge_headers(mut merged: ChunkHeader, header: &ChunkHeader) -> Option<ChunkHeader> {
    if !merged.cause.split("; ").any(|cause| cause == header.cause) {
        merged.cause = format!("{}; {}", merged.cause, header.cause);
    }

    let known: BTreeMap<&str, &TagHeader> = merged
        .tags
        .iter()
        .map(|tag| (tag.tag.as_str(), tag))
        .collect();
    let mut new_tags = vec![];
    for tag in header.tags.iter() {
        match known.get(tag.tag.as_str()) {
            Some(known)
                if (&known.unit, &known.kind, known.every_ms)
                    == (&tag.unit, &tag.kind, tag.every_ms) => {}
            Some(_) => return None,
            None => new_tags.push(tag.clone()),
        }
    }

    let first_free = merged.tags.iter().map(|tag| tag.number + 1).max();
    (first_free.unwrap_or(0)..)
        .zip(&mut new_tags)
        .for_each(|(number, tag)| tag.number = number);
    if !new_tags.is_empty() {
        merged.tags = merged.tags.iter().cloned().chain(new_tags).collect();
    }

    (merged.node == header.node && merged.cause.len() <= CAUSE_BYTES_MAX).then_some(merged)
}

/// Renumbers the tags of a piece from `header` to `merged`.
fn renumber(piece: &mut Piece, header: &ChunkHeader, merged: &ChunkHeader) {
    // The only importer, or the first one, already has the right numbers.
    if merged.tags.starts_with(&header.tags) {
        return;
    }

    let names: BTreeMap<&str, u32> = merged
        .tags
        .iter()
        .map(|tag| (tag.tag.as_str(), tag.number))
        .collect();
    let numbers: BTreeMap<u32, u32> = header
        .tags
        .iter()
        .filter_map(|tag| Some((tag.number, *names.get(tag.tag.as_str())?)))
        .collect();

    let samples = piece.samples.iter_mut().map(|sample| &mut sample.tag);
    let periods = piece.periods.iter_mut().map(|period| &mut period.tag);
    for tag in samples.chain(periods) {
        *tag = numbers.get(tag).copied().unwrap_or(*tag);
    }
}

impl ImportWriter {
    /// Opens a stream that ranks above `newest`. See [`arrival_time_ms`].
    pub fn begin(segment: &str, node: NodeId, arrived_ms: i64, newest: Option<Epoch>) -> Self {
        let stream = StreamId {
            segment: import_segment(segment),
            epoch: Self::epoch(node, arrival_time_ms(arrived_ms, newest)),
        };
        Self {
            stream,
            node,
            next: 0,
            has_ended: false,
            open: None,
            last_samples: LastSamples::default(),
            conflicts: ConflictTracker::default(),
        }
    }

    /// Returns the epoch of the stream that `node` opens at the given time.
    pub fn epoch(node: NodeId, arrived_ms: i64) -> Epoch {
        Epoch(EPOCH_MIN.0 + u64::try_from(arrived_ms).unwrap_or(0) * NODES + node.0 % NODES)
    }

    /// Returns whether `node` opened the stream of `epoch`.
    pub const fn is_opened_by(epoch: Epoch, node: NodeId) -> bool {
        epoch.0 % NODES == node.0 % NODES
    }

    /// Ends the current stream, because another node has opened a later one.
    pub const fn end(&mut self) {
        self.has_ended = true;
    }

    /// Handles a failed write of the last records. Some of them may be on disk, so their numbers
    /// are never reused.
    pub fn mark_write_failed(&mut self) {
        self.has_ended = true;
        self.open = None;
        self.last_samples = LastSamples::default();
    }

    /// Returns the current stream.
    pub const fn stream(&self) -> &StreamId {
        &self.stream
    }

    /// Returns records that rewrite the batches that conflict with earlier imports on other nodes.
    /// `chunks` are all known import chunks of the segment.
    pub fn resolve_conflicts(&mut self, chunks: &Chunks) -> Vec<Record> {
        self.conflicts.resolve(chunks)
    }

    /// Converts a batch that arrived at `arrived_ms` into records.
    pub fn append(&mut self, batch: ImportBatch, arrived_ms: i64) -> Vec<Record> {
        let appended = Some(&batch)
            .filter(|batch| self.next > 0 && batch.samples.len() <= APPEND_SAMPLES_MAX)
            .cloned();
        let epoch = self.stream.epoch;
        let records = self.write(batch, arrived_ms);

        let has_samples = |record: &&Record| matches!(record.body, RecordBody::Samples(_));
        let first = records.iter().find(has_samples);
        if let Some(appended) = appended
            && first.is_some_and(|first| first.stream.epoch == epoch)
        {
            self.conflicts.remember(appended, epoch, arrived_ms);
        }

        records
    }

    /// Converts a removal that arrived at `arrived_ms` into a chunk for each day.
    pub fn remove(&mut self, batch: RemovalBatch, arrived_ms: i64) -> Vec<Record> {
        // Restored rollups have epochs of their own, and belong to no stream.
        let is_outranked = self.stream.epoch <= batch.newest;
        if is_outranked || (self.next > 0 && (self.has_ended || self.is_old(arrived_ms))) {
            self.begin_next(arrival_time_ms(arrived_ms, Some(batch.newest)));
        }
        self.open = None;

        let header = ChunkHeader {
            node: batch.node.1,
            cause: batch.cause,
            ..ChunkHeader::default()
        };
        let mut records = vec![];
        for periods in batch.days.into_values() {
            let from_ms = periods.iter().map(|period| period.from_ms).min();
            let to_ms = periods.iter().map(|period| period.to_ms - 1).max();
            let (Some(from_ms), Some(to_ms)) = (from_ms, to_ms) else {
                continue;
            };

            for period in &periods {
                self.last_samples.forget(&period.tag);
            }
            records.push(self.record(from_ms, RecordBody::Chunk(header.clone())));
            records.push(self.record(to_ms, RecordBody::Removal(periods)));
        }
        records
    }

    fn write(&mut self, batch: ImportBatch, arrived_ms: i64) -> Vec<Record> {
        let ImportBatch {
            node: (_, node),
            cause,
            tags,
            mut samples,
            hold_ms,
            tag_holds_ms,
            corrections,
            coverage,
            ..
        } = batch;
        let header = ChunkHeader {
            node,
            cause,
            tags: tags.into(),
            ..ChunkHeader::default()
        };

        // Column order is the fastest to compress and to append to the head.
        let order = |sample: &TagSample| (sample.tag, sample.time_ms);
        if !samples.is_sorted_by_key(order) {
            samples.sort_by_key(order);
        }

        let mut records = vec![];
        // A batch opens at most one new stream.
        let mut needs_new_stream =
            self.next > 0 && (self.has_ended || samples.len() > APPEND_SAMPLES_MAX);
        if let Some(coverage) = coverage {
            if needs_new_stream || (self.next > 0 && self.is_old(arrived_ms)) {
                self.begin_next(arrived_ms);
            }
            return self.write_restored(header, samples, coverage.span());
        }

        let hold_of = |tag: u32| tag_holds_ms.get(&tag).copied().unwrap_or(hold_ms);
        let periods = self
            .last_samples
            .periods(&header.tags, &samples, hold_of, &corrections);

        for mut piece in split_into_pieces(&periods, samples, hold_ms) {
            let previous = self
                .open
                .take()
                .filter(|open| open.is_near(&piece, hold_ms));
            let only_holds = !self.has_ended
                && previous
                    .as_ref()
                    .is_some_and(|open| open.can_hold_through(&piece, &header, arrived_ms));

            let merged = match &previous {
                Some(open) if only_holds => Some(open.header.clone()),
                Some(open) if open.header != header => {
                    merge_headers(open.header_to_extend(arrived_ms), &header)
                }
                _ => None,
            };
            let merged = merged.unwrap_or_else(|| header.clone());
            renumber(&mut piece, &header, &merged);

            let is_continued = |open: &OpenChunk| open.is_continued_by(&piece.samples, arrived_ms);
            needs_new_stream |= self.is_old(arrived_ms)
                && self.next > 0
                && !previous.as_ref().is_some_and(is_continued);

            let takes_piece = |open: &OpenChunk| {
                only_holds
                    || (!self.has_ended
                        && open.header == merged
                        && open.can_append(&piece, arrived_ms))
            };
            let open = match previous.filter(takes_piece) {
                Some(open) => open,
                None => {
                    if std::mem::take(&mut needs_new_stream) {
                        self.begin_next(arrived_ms);
                    }
                    records.push(self.record(piece.from_ms, RecordBody::Chunk(merged.clone())));
                    OpenChunk {
                        header: merged,
                        from_ms: piece.from_ms,
                        to_ms: piece.from_ms,
                        latest_ms: vec![],
                        samples: 0,
                        begun_ms: arrived_ms,
                    }
                }
            };
            records.extend(self.write_piece(open, piece));
        }

        records
    }

    /// Appends a piece to a chunk, which stays open.
    fn write_piece(&mut self, mut open: OpenChunk, piece: Piece) -> Vec<Record> {
        open.to_ms = open.to_ms.max(piece.to_ms);
        let mut records = vec![self.record(open.to_ms, RecordBody::Coverage(piece.periods))];

        for part in split_for_records(piece.samples).filter(|part| !part.is_empty()) {
            open.track(&part);
            records.push(self.record(open.to_ms, RecordBody::Samples(part)));
        }

        self.open = Some(open);
        records
    }

    /// Writes restored history as a chunk of its own, because the gaps of a chunk apply to all of
    /// its tags.
    fn write_restored(
        &mut self,
        header: ChunkHeader,
        samples: Vec<TagSample>,
        span: ChunkSpan,
    ) -> Vec<Record> {
        self.open = None;

        let mut records = vec![self.record(span.from_ms, RecordBody::Chunk(header))];
        records.extend(
            span.losses
                .into_iter()
                .map(|loss| self.record(span.from_ms, RecordBody::Loss(loss))),
        );
        records.extend(
            split_for_records(samples)
                .map(|part| self.record(span.to_ms, RecordBody::Samples(part))),
        );

        records
    }

    /// Returns whether the stream is so old that a correction needs a new stream. A correction must
    /// rank by its arrival time, however late other nodes receive it.
    const fn is_old(&self, arrived_ms: i64) -> bool {
        arrived_ms - opened_ms(self.stream.epoch).cast_signed() >= CHUNK_MS_MAX
    }

    fn begin_next(&mut self, arrived_ms: i64) {
        let next = Self::begin(
            base_segment(&self.stream.segment),
            self.node,
            arrived_ms,
            Some(self.stream.epoch),
        );
        self.stream = next.stream;
        self.next = 0;
        self.has_ended = false;
    }

    fn record(&mut self, until_ms: i64, body: RecordBody) -> Record {
        self.next += 1;
        Record {
            stream: self.stream.clone(),
            number: self.next - 1,
            until_ms,
            body,
        }
    }
}

#[cfg(test)]
#[path = "import_tests.rs"]
mod tests;
