//! Resolves conflicts between two nodes that imported the same tag and timestamp before either had
//! replicated the other's stream.
//!
//! ```text
//!   node a   stream 5  . . . . x       x arrived at time 9, but its stream ranks below that of y,
//!   node b        stream 7  y          so x is rewritten into a stream of time 9
//! ```
//!
//! An import stream ranks by the arrival time of its first batch. A batch that is appended later,
//! as by a script that posts every second, therefore ranks too low. This matters only if another
//! node imported the same tag and timestamp. If y arrived later than x, the other node detects the
//! same conflict when it receives stream 9, and rewrites y. Eventually the last write wins on every
//! node.

use crate::head::Chunks;
use crate::import::{ImportBatch, ImportWriter};
use crate::record::Record;
use labkeeper_model::Epoch;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// How long an appended batch is remembered. Nodes normally replicate within seconds, but a
/// partitioned node only after it has reconnected.
const REMEMBERED_MS: i64 = 600_000;
/// Maximum number of remembered samples per segment. It covers ten minutes of a script that posts
/// 13 tags per second. With their tag names, the samples take 200 bytes each, or 1.6 MB in total.
const REMEMBERED_MAX: usize = 8_192;

/// A batch that was appended to an existing stream.
#[derive(Debug)]
struct AppendedBatch {
    batch: ImportBatch,
    arrived_ms: i64,
    epoch: Epoch,
}

/// The batches that this node recently appended to the import streams of one segment.
#[derive(Debug, Default)]
pub struct ConflictTracker {
    appended: Vec<AppendedBatch>,
    /// The epoch of the last stream that was opened for a rewrite.
    last_rewrite: Option<Epoch>,
}

impl AppendedBatch {
    /// Returns whether a higher-ranking stream that began before this batch arrived has a sample of
    /// the same tag and timestamp.
    fn has_conflict(&self, chunks: &Chunks) -> bool {
        let from = (self.epoch, u64::MAX);
        let to = (ImportWriter::epoch(self.batch.node.0, self.arrived_ms), 0);
        if from >= to {
            return false;
        }

        let mut later = chunks
            .range((Bound::Excluded(from), Bound::Excluded(to)))
            .peekable();
        // There is almost never a higher-ranking stream, so return early.
        if later.peek().is_none() {
            return false;
        }

        let mut times_by_tag: BTreeMap<u32, BTreeSet<i64>> = BTreeMap::new();
        for sample in &self.batch.samples {
            times_by_tag
                .entry(sample.tag)
                .or_default()
                .insert(sample.time_ms);
        }

        later.any(|(_, chunk)| {
            self.batch.tags.iter().any(|tag| {
                times_by_tag
                    .get(&tag.number)
                    .is_some_and(|times_ms| chunk.has_sample_at(&tag.tag, times_ms))
            })
        })
    }
}

impl ConflictTracker {
    /// Remembers that a batch was appended to the stream of `epoch`.
    pub fn remember(&mut self, batch: ImportBatch, epoch: Epoch, arrived_ms: i64) {
        self.appended.push(AppendedBatch {
            batch,
            arrived_ms,
            epoch,
        });

        let mut samples = 0;
        let remembered = self.appended.iter().rev().take_while(|appended| {
            samples += appended.batch.samples.len();
            samples <= REMEMBERED_MAX && arrived_ms - appended.arrived_ms < REMEMBERED_MS
        });
        let remembered = remembered.count();
        self.appended.drain(..self.appended.len() - remembered);
    }

    /// Returns records that rewrite the batches that rank too low. `chunks` are all known import
    /// chunks of the segment.
    pub fn resolve(&mut self, chunks: &Chunks) -> Vec<Record> {
        let mut records = vec![];
        for AppendedBatch {
            batch, arrived_ms, ..
        } in self
            .appended
            .extract_if(.., |appended| appended.has_conflict(chunks))
        {
            // Two batches may have arrived in the same millisecond.
            let same_epoch = self
                .last_rewrite
                .filter(|epoch| *epoch == ImportWriter::epoch(batch.node.0, arrived_ms));
            let mut import =
                ImportWriter::begin(&batch.segment, batch.node.0, arrived_ms, same_epoch);
            self.last_rewrite = Some(import.stream().epoch);
            records.extend(import.append(batch, arrived_ms));
        }

        records
    }
}
