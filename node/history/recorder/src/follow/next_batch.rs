//! Chooses the next batch of a segment's history for a consumer.

use super::{BatchSource, FollowBatch, consecutive_prefix, enclosing_range};
use crate::file_store::{ALL_DAYS, FileStore};
use crate::recorder::Recorder;
use crate::sources::SourceSet;
use labkeeper_history::StreamId;
use labkeeper_history::files::{FileName, Tier};
use labkeeper_history::head::TagTable;
use labkeeper_history::holes::Holes;
use labkeeper_history::import::{base_segment, import_segment};
use labkeeper_history::sources::Positions;
use labkeeper_history::span::ChunkSpan;
use labkeeper_model::Epoch;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

/// Maximum size of the records in one batch, which is about 200,000 samples.
const BYTES_MAX: usize = 1024 * 1024;

/// Where a chunk is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ChunkLocation {
    Memory,
    File(FileName),
}

/// The chunks that a consumer lacks. The key is a chunk's epoch and first record number. The value
/// is the number after its last record, and its location.
type UnsentChunks = BTreeMap<(Epoch, u64), (u64, ChunkLocation)>;

/// The tag table and the time range of each unsent chunk in memory.
type Tables = BTreeMap<(Epoch, u64), (Arc<TagTable>, (i64, i64))>;

/// This node's data of a segment, compared with a consumer's positions.
struct Backlog<'a> {
    segment: &'a str,
    is_imported: bool,
    positions: &'a Positions,
    unsent: UnsentChunks,
    /// The time of each owner's first record.
    start_times: BTreeMap<Epoch, i64>,
    holes: Holes,
    tables: Tables,
}

impl Backlog<'_> {
    fn stream(&self, epoch: Epoch) -> StreamId {
        StreamId {
            segment: self.segment.to_owned(),
            epoch,
        }
    }

    fn position(&self, epoch: Epoch) -> u64 {
        self.positions
            .get(&self.stream(epoch))
            .copied()
            .unwrap_or(0)
    }

    /// Returns whether the records in `next..first` may still arrive from another node.
    fn must_wait(&self, epoch: Epoch, next: u64, first: u64) -> bool {
        next < first && self.holes.may_fill(&self.stream(epoch), &(next..first))
    }
}

impl Recorder {
    pub(super) fn next_batch(
        &self,
        segment: &str,
        positions: &Positions,
    ) -> io::Result<Option<FollowBatch>> {
        let Some(backlog) = self.backlog(segment, positions)? else {
            return Ok(None);
        };
        let Some((&(epoch, first), (_, location))) = backlog.unsent.first_key_value() else {
            return Ok(None);
        };
        if backlog.must_wait(epoch, backlog.position(epoch), first) {
            return Ok(None);
        }

        // A partitioned owner keeps recording for a while, but its successor takes precedence.
        let successor_ms = backlog
            .start_times
            .range(epoch.next()..)
            .next()
            .map_or(i64::MAX, |(_, from_ms)| *from_ms);
        let to_ms = if backlog.is_imported {
            i64::MAX
        } else {
            successor_ms
        };

        match location {
            ChunkLocation::Memory => self.batch_from_memory(&backlog, (epoch, first), to_ms),
            ChunkLocation::File(name) => {
                self.batch_from_file(&backlog, name, (epoch, first), to_ms)
            }
        }
    }

    fn backlog<'a>(
        &self,
        segment: &'a str,
        positions: &'a Positions,
    ) -> io::Result<Option<Backlog<'a>>> {
        let stream = |epoch| StreamId {
            segment: segment.to_owned(),
            epoch,
        };
        let is_sent = |epoch, next: u64| {
            positions
                .get(&stream(epoch))
                .is_some_and(|position| *position >= next)
        };

        let mut unsent = UnsentChunks::new();
        let mut start_times: BTreeMap<Epoch, i64> = BTreeMap::new();
        let mut note_start = |span: &ChunkSpan| {
            let first_ms = start_times.entry(span.epoch).or_insert(span.from_ms);
            *first_ms = span.from_ms.min(*first_ms);
        };

        // Read memory first. A chunk that is evicted in the meantime is in a file by then.
        let (holes, tables) = {
            let head = self.head.read();
            let mut tables = BTreeMap::new();
            for (key, chunk) in head.chunks(segment).into_iter().flatten() {
                note_start(&chunk.span);
                if is_sent(key.0, chunk.span.next) {
                    continue;
                }
                unsent.insert(*key, (chunk.span.next, ChunkLocation::Memory));
                tables.insert(
                    *key,
                    (chunk.table.clone(), (chunk.span.from_ms, chunk.span.to_ms)),
                );
            }
            (head.holes().clone(), tables)
        };

        if let Some(store) = self.store(Tier::Samples) {
            let names = store.files_of(segment, ALL_DAYS).into_keys();
            // If a file was merged after the listing, give up for this call, because sending later
            // chunks without that file would leave a hole. A chunk that is both in memory and in a
            // file is read from memory.
            let is_unsent = |span: &ChunkSpan| {
                note_start(span);
                !is_sent(span.epoch, span.next) && !tables.contains_key(&span.key())
            };
            let Some(in_files) = unsent_in_files(&store, names, is_unsent)? else {
                return Ok(None);
            };
            unsent.extend(in_files);
        }

        let is_imported = base_segment(segment) != segment;
        // A node that has just returned may not know a later stream that the consumer already has.
        // It then cannot decide which samples of the earlier streams are superseded.
        let is_known = |epoch: Epoch| {
            start_times.contains_key(&epoch) && !holes.may_fill(&stream(epoch), &(0..1))
        };
        unsent.retain(|(epoch, _), _| {
            let mut later = positions
                .range(stream(epoch.next())..=stream(Epoch::MAX))
                .filter(|(_, next)| **next > 0)
                .map(|(later, _)| later.epoch);
            // An import stream may have expired or been lost, so wait for it only until every node
            // has been checked.
            if is_imported {
                is_sent(*epoch, 1) || self.is_complete() || later.all(is_known)
            } else {
                later.next().is_none_or(is_known)
            }
        });

        Ok(Some(Backlog {
            segment,
            is_imported,
            positions,
            unsent,
            start_times,
            holes,
            tables,
        }))
    }

    fn batch_from_memory(
        &self,
        backlog: &Backlog<'_>,
        (epoch, first): (Epoch, u64),
        to_ms: i64,
    ) -> io::Result<Option<FollowBatch>> {
        let from = backlog.position(epoch).max(first);
        let bytes = self.records(&backlog.stream(epoch), from, BYTES_MAX)?;
        // A single record may exceed the batch size.
        let bytes = if bytes.is_empty() {
            self.record_fragment(&backlog.stream(epoch), from, 0, u32::MAX)?
                .0
        } else {
            bytes
        };

        // If there is no record, the chunk was evicted in the meantime and is now in a file.
        let (Some((table, _)), Some((end, last))) = (
            backlog.tables.get(&(epoch, first)),
            consecutive_prefix(&bytes),
        ) else {
            return Ok(None);
        };

        let time = enclosing_range(
            backlog
                .tables
                .range(..=(epoch, last.number))
                .map(|(_, (_, time))| *time),
        );
        let corrections = self.corrections(&backlog.stream(epoch), time, backlog.positions)?;
        let source = BatchSource::Records {
            table: table.clone(),
            bytes: bytes.slice(..end),
        };
        let positions = [(backlog.stream(epoch), last.number + 1)].into();

        Ok(Some(FollowBatch {
            segment: backlog.segment.to_owned(),
            positions,
            until_ms: last.until_ms,
            to_ms,
            source,
            corrections,
        }))
    }

    fn batch_from_file(
        &self,
        backlog: &Backlog<'_>,
        name: &FileName,
        (epoch, first): (Epoch, u64),
        to_ms: i64,
    ) -> io::Result<Option<FollowBatch>> {
        // Take only the chunks that directly continue each stream, because a position cannot have
        // holes.
        let mut previous = (epoch, first);
        let follows = |((epoch, first), (next, other)): &(&(Epoch, u64), &(u64, ChunkLocation))| {
            let expected = if previous.0 == *epoch {
                previous.1
            } else {
                backlog.position(*epoch)
            };
            previous = (*epoch, *next);
            matches!(other, ChunkLocation::File(other_name) if other_name == name)
                && !backlog.must_wait(*epoch, expected, *first)
        };
        let mut taken: BTreeMap<(Epoch, u64), u64> = backlog
            .unsent
            .iter()
            .take_while(follows)
            .map(|(key, (next, _))| (*key, *next))
            .collect();

        let Some(file) = self
            .store(Tier::Samples)
            .map_or(Ok(None), |store| store.read(name))?
        else {
            return Ok(None);
        };
        let spans = || file.footer().chunks.iter().map(|(_, span)| span);

        // Send recorded streams one at a time, so that an interrupted consumer can find its
        // position by timestamp. Imports may have any timestamp. They are sent together, up to the
        // next stream that the consumer has started.
        let next = later_import_positions(&backlog.stream(epoch), backlog.positions)
            .next()
            .map_or(Epoch::MAX, |(epoch, _)| epoch);
        taken.retain(|key, _| key.0 == epoch || (backlog.is_imported && key.0 < next));
        // The rest of a started chunk is sent alone, so that skipping its first part skips no late
        // sample of the next chunk.
        let is_started = !backlog.is_imported && backlog.position(epoch) > first;
        taken.retain(|key, _| !is_started || key.1 == first);

        let started = spans()
            .position(|span| is_started && span.key() == (epoch, first))
            .map(|index| (index, backlog.position(epoch)));
        let selected = spans()
            .map(|span| taken.get(&span.key()) == Some(&span.next))
            .collect();

        let (from_ms, until_ms) = enclosing_range(
            spans()
                .filter(|span| taken.contains_key(&span.key()))
                .map(|span| (span.from_ms, span.to_ms)),
        );
        let corrections = self.corrections(
            &backlog.stream(epoch),
            (from_ms, until_ms),
            backlog.positions,
        )?;
        let to_ms = if backlog.is_imported {
            to_ms
        } else {
            to_ms.min(until_ms.saturating_add(1))
        };

        let positions = taken
            .into_iter()
            .map(|((epoch, _), next)| (backlog.stream(epoch), next))
            .collect();
        Ok(Some(FollowBatch {
            segment: backlog.segment.to_owned(),
            positions,
            until_ms,
            to_ms,
            source: BatchSource::File {
                name: name.clone(),
                file,
                selected,
                started,
            },
            corrections,
        }))
    }

    /// Returns the imported chunks that overlap the time range, rank above `stream`, and have been
    /// sent to the consumer.
    fn corrections(
        &self,
        stream: &StreamId,
        (from_ms, to_ms): (i64, i64),
        positions: &Positions,
    ) -> io::Result<SourceSet> {
        let sent: BTreeMap<Epoch, u64> = later_import_positions(stream, positions).collect();
        let is_wanted = |span: &ChunkSpan| {
            sent.get(&span.epoch).is_some_and(|next| *next > span.first)
                && span.from_ms <= to_ms
                && from_ms <= span.to_ms
        };

        if sent.is_empty() {
            return Ok(SourceSet::default());
        }

        let storage_name = import_segment(base_segment(&stream.segment));
        self.find_sources(&storage_name, (from_ms, to_ms), 0, &is_wanted)
            .require_all()
    }
}

/// Returns the consumer's positions, by epoch, in the segment's import streams that rank above
/// `reference`.
fn later_import_positions<'p>(
    reference: &StreamId,
    positions: &'p Positions,
) -> impl Iterator<Item = (Epoch, u64)> + use<'p> {
    let stream = |epoch| StreamId {
        segment: import_segment(base_segment(&reference.segment)),
        epoch,
    };
    positions
        .range(stream(reference.epoch.next())..=stream(Epoch::MAX))
        .map(|(stream, next)| (stream.epoch, *next))
}

/// Returns the chunks in these files that the consumer lacks, or `None` if one of the files has
/// been removed.
pub(super) fn unsent_in_files(
    store: &FileStore,
    names: impl Iterator<Item = FileName>,
    mut is_unsent: impl FnMut(&ChunkSpan) -> bool,
) -> io::Result<Option<UnsentChunks>> {
    let mut unsent = UnsentChunks::new();
    for name in names {
        let Some(spans) = store.spans(&name)? else {
            return Ok(None);
        };
        unsent.extend(
            spans
                .iter()
                .filter(|span| is_unsent(span))
                .map(|span| (span.key(), (span.next, ChunkLocation::File(name.clone())))),
        );
    }

    Ok(Some(unsent))
}
