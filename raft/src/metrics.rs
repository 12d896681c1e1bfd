//! Collects runtime metrics of consensus. Metric names and their export are defined elsewhere.

use crate::Cluster;
use crate::store::disk::{Disk, DiskOp};
use bytes::Bytes;
use labkeeper_model::Progress;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Consensus metrics since the node started. Clones share the same counters.
#[derive(Clone, Debug)]
pub struct ConsensusMetrics {
    /// Seconds that the log writer took to make a round (one group commit) durable.
    pub log_sync: Histogram,
    /// Seconds from the submission of a command to this node, as leader, until its outcome.
    pub proposal: Histogram,
    /// How often the result of the state comparison has changed from agreement to disagreement.
    pub mismatches: Counter,
    /// Sync durations that [`ConsensusMetrics::take_syncs`] has not yet returned.
    syncs: Arc<parking_lot::Mutex<Vec<Duration>>>,
    recent: Arc<parking_lot::Mutex<RecentSyncs>>,
}

#[derive(Debug, Default)]
struct RecentSyncs {
    completed: u64,
    is_syncing: bool,
    durations: [Duration; 3],
}

impl Default for ConsensusMetrics {
    fn default() -> Self {
        Self {
            log_sync: latency_histogram(),
            proposal: latency_histogram(),
            mismatches: Counter::default(),
            syncs: Arc::default(),
            recent: Arc::default(),
        }
    }
}

impl ConsensusMetrics {
    /// Maximum number of buffered sync durations (160 kB). This covers one second on a disk that
    /// syncs in 0.1 ms.
    const SYNCS_MAX: usize = 10_000;

    fn record_sync(&self, elapsed: Duration) {
        self.log_sync.observe(elapsed.as_secs_f64());

        let mut recent = self.recent.lock();
        let [_, second, third] = recent.durations;
        *recent = RecentSyncs {
            completed: recent.completed + 1,
            is_syncing: false,
            durations: [second, third, elapsed],
        };
        drop(recent);

        let mut syncs = self.syncs.lock();
        if syncs.len() < Self::SYNCS_MAX {
            syncs.push(elapsed);
        }
    }

    /// Returns the disk-related fields of the node's progress.
    pub(crate) fn sync_progress(&self) -> Progress {
        let RecentSyncs {
            completed,
            is_syncing,
            durations,
        } = *self.recent.lock();
        Progress {
            syncs: completed,
            is_syncing,
            recent_sync: durations.into_iter().min().unwrap_or_default(),
            ..Progress::default()
        }
    }

    /// Returns the duration of each round of the log writer since the last call.
    pub fn take_syncs(&self) -> Vec<Duration> {
        std::mem::take(&mut self.syncs.lock())
    }
}

/// Creates a histogram whose buckets double from 0.3 ms (a fast disk) to 5 s (a client's timeout).
/// One bucket boundary is 40 ms, the time that a lease allows for a sync.
fn latency_histogram() -> Histogram {
    Histogram::new(exponential_buckets(0.04 / 128.0, 2.0, 15))
}

impl Cluster {
    pub fn metrics(&self) -> ConsensusMetrics {
        self.shared.metrics.clone()
    }
}

/// Wraps a disk and records the duration of each commit.
pub(crate) struct TimedDisk(pub(crate) Arc<dyn Disk>, pub(crate) ConsensusMetrics);

impl Disk for TimedDisk {
    fn commit(&self, ops: Vec<DiskOp>) -> io::Result<()> {
        let started = Instant::now();
        self.1.recent.lock().is_syncing = true;
        self.0.commit(ops)?;
        self.1.record_sync(started.elapsed());
        Ok(())
    }

    fn entries(&self, from: u64, to: u64) -> io::Result<Vec<(u64, Bytes)>> {
        self.0.entries(from, to)
    }

    fn mark(&self, name: &str) -> io::Result<Option<Bytes>> {
        self.0.mark(name)
    }
}
