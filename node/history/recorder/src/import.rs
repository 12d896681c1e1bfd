//! Queues imported samples for the writer, and stores imported hourly rollups.

use crate::recorder::Recorder;
use labkeeper_history::StreamId;
use labkeeper_history::files::{Tier, day_of};
use labkeeper_history::footer::{FileFooter, FooterTable};
use labkeeper_history::head::Head;
use labkeeper_history::import::{
    ImportBatch, ImportWriter, RemovalBatch, arrival_time_ms, import_segment,
};
use labkeeper_history::record::Record;
use labkeeper_history::rows::{Rollup, Rows};
use labkeeper_history::span::ChunkSpan;
use labkeeper_host::clock;
use labkeeper_model::{Epoch, NodeId};
use labkeeper_parquet::write_hourly_rollups;
use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

/// Imports block while more samples than this are waiting to be flushed. The limit is half of the
/// in-memory capacity, because unflushed chunks must not be evicted.
const BACKLOG_MAX: usize = 2_000_000;
/// Above this backlog, flushing starts at once. Below it, the import gets all of the CPU time.
const BACKLOG_FLUSH_THRESHOLD: usize = BACKLOG_MAX / 2;
/// How long an import waits for the backlog to shrink. Flushing it normally takes a second.
const WAIT_MAX: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// What an import stream can hold.
pub(crate) enum Batch {
    Samples(ImportBatch),
    Removal(RemovalBatch),
}

impl From<ImportBatch> for Batch {
    fn from(batch: ImportBatch) -> Self {
        Self::Samples(batch)
    }
}

impl Batch {
    /// Returns the segment, and the node that accepts the batch.
    fn origin(&self) -> (&String, NodeId) {
        match self {
            Self::Samples(batch) => (&batch.segment, batch.node.0),
            Self::Removal(batch) => (&batch.segment, batch.node.0),
        }
    }
}

/// A queued batch with its arrival time and the channel that reports whether it was stored.
pub(crate) struct PendingImport {
    pub(crate) batch: Batch,
    pub(crate) arrived_ms: i64,
    pub(crate) reply: oneshot::Sender<bool>,
}

/// The import writer of each segment in this process.
#[derive(Default)]
pub(crate) struct ImportWriters(BTreeMap<String, ImportWriter>);

impl ImportWriters {
    /// Converts a batch that arrived at `arrived_ms` into records.
    pub(crate) fn append(&mut self, batch: Batch, head: &Head, arrived_ms: i64) -> Vec<Record> {
        let (segment, node) = batch.origin();
        // An earlier process of this node may have opened a stream at the same time, if the clock
        // was set back.
        let own_newest = || {
            import_epochs(head, segment)
                .filter(|epoch| ImportWriter::is_opened_by(*epoch, node))
                .max()
        };
        let writer = self
            .0
            .entry(segment.clone())
            .or_insert_with(|| ImportWriter::begin(segment, node, arrived_ms, own_newest()));
        if import_epochs(head, segment).next_back() > Some(writer.stream().epoch) {
            writer.end();
        }

        match batch {
            Batch::Samples(batch) => writer.append(batch, arrived_ms),
            Batch::Removal(batch) => writer.remove(batch, arrived_ms),
        }
    }

    /// Returns records that resolve conflicts with imports on other nodes. See
    /// [`labkeeper_history::import_conflicts`].
    pub(crate) fn resolve_conflicts(&mut self, head: &Head) -> Vec<Record> {
        let of_segment = |(segment, import): (&String, &mut ImportWriter)| {
            Some(import.resolve_conflicts(head.chunks(&import_segment(segment))?))
        };
        self.0.iter_mut().filter_map(of_segment).flatten().collect()
    }

    /// Handles a failed write of the last records.
    pub(crate) fn mark_write_failed(&mut self) {
        self.0
            .values_mut()
            .for_each(ImportWriter::mark_write_failed);
    }
}

/// Returns the epochs of all import streams of a segment, in ascending order.
fn import_epochs<'h>(
    head: &'h Head,
    segment: &str,
) -> impl DoubleEndedIterator<Item = Epoch> + use<'h> {
    let stream = |epoch| StreamId {
        segment: import_segment(segment),
        epoch,
    };
    head.expected()
        .range(stream(Epoch(0))..=stream(Epoch::MAX))
        .map(|(stream, _)| stream.epoch)
}

impl Recorder {
    /// Imports samples. Returns `true` once they are on disk, and `false` if the disk is full or
    /// fails.
    pub async fn import(&self, batch: ImportBatch) -> bool {
        let started = Instant::now();
        loop {
            let backlog = self.head.read().flush_backlog(clock::now().as_millis());
            if backlog > BACKLOG_FLUSH_THRESHOLD {
                self.flush_needed.notify_one();
            }

            if backlog <= BACKLOG_MAX {
                break;
            }
            if started.elapsed() > WAIT_MAX {
                return false;
            }

            sleep(POLL_INTERVAL).await;
        }

        // An importer waits for each response, so it cannot cause more than one sync at a time.
        self.write_now(Batch::Samples(batch)).await
    }

    /// Takes back imports. Returns `true` once that is on disk.
    pub async fn remove_imports(&self, batch: RemovalBatch) -> bool {
        self.write_now(Batch::Removal(batch)).await
    }

    async fn write_now(&self, batch: Batch) -> bool {
        let reply = self.queue_import(batch, clock::now().as_millis());
        self.urgent_import.notify_one();
        reply.await.unwrap_or(false)
    }

    /// Stores restored hourly rollups as a file. Each sample of the batch is a mean, and `rollups`
    /// has the other columns of that sample's row. Blocks until the file is on disk. Other nodes
    /// fetch the file when they next compare their files.
    pub fn import_hourly_rollups(
        &self,
        batch: ImportBatch,
        rollups: Vec<Rollup>,
        now_ms: i64,
    ) -> io::Result<()> {
        /// Makes the chunk's key unique. It starts above every record number that a stream with the
        /// same epoch can reach.
        static NEXT: AtomicU64 = AtomicU64::new(1 << 40);
        let ImportBatch {
            segment,
            node: (id, node),
            cause,
            tags,
            samples,
            coverage,
            ..
        } = batch;
        let coverage = coverage.ok_or(io::ErrorKind::InvalidInput)?;
        if self.is_write_failing() {
            return Err(io::ErrorKind::StorageFull.into());
        }

        let mut rows: BTreeMap<u32, Rows> = BTreeMap::new();
        for (sample, rollup) in samples.into_iter().zip(rollups) {
            rows.entry(sample.tag)
                .or_default()
                .push_rollup(sample.time_ms, sample.value, rollup);
        }
        let tags = tags
            .into_iter()
            .map(|tag| (rows.remove(&tag.number).unwrap_or_default(), tag))
            .map(|(rows, tag)| (tag, rows))
            .collect();

        let epoch = ImportWriter::epoch(
            id,
            arrival_time_ms(
                now_ms,
                import_epochs(&self.head.read(), &segment).next_back(),
            ),
        );
        let first = NEXT.fetch_add(1, Ordering::Relaxed);
        let span = ChunkSpan {
            epoch,
            first,
            next: first + 1,
            ..coverage.span()
        };

        let day = day_of(span.to_ms);
        let file = write_hourly_rollups(
            &segment,
            FileFooter::new(vec![FooterTable { node, cause }], vec![(0, span)]),
            tags,
        )?;
        self.store_file(Tier::Hours, &import_segment(&segment), day, file)
    }

    /// Queues a batch for the next write round. The batch that arrived later wins, regardless of
    /// the order in which nodes write and replicate.
    pub(crate) fn queue_import(
        &self,
        batch: impl Into<Batch>,
        now_ms: i64,
    ) -> oneshot::Receiver<bool> {
        let batch = batch.into();
        let (reply, receiver) = oneshot::channel();
        let arrived_ms = arrival_time_ms(
            now_ms,
            import_epochs(&self.head.read(), batch.origin().0).next_back(),
        );
        self.imports.lock().push(PendingImport {
            batch,
            arrived_ms,
            reply,
        });
        receiver
    }
}

#[cfg(test)]
#[path = "import_tests.rs"]
mod tests;
