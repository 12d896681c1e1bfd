//! A simulated disk that has latency and loses unsynced writes.
//!
//! ```text
//!   submit --> queue --(0.1 to 8 ms)--> durable --> done            power loss: the queue is dropped, and older handles can
//!                                                                   never read or write again
//! ```

use crate::runtime::SimRuntime;
use bytes::Bytes;
use futures::future::BoxFuture;
use labkeeper_raft::store::disk::{Disk, DiskOp};
use labkeeper_raft::store::snapshots::SnapshotDisk;
use labkeeper_raft::store::writer::{Submission, Writer, build_round};
use openraft_rt::AsyncRuntime as _;
use parking_lot::{Mutex, MutexGuard};
use rand::RngExt as _;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// Returns a random number below `n`, derived from the run's seed.
pub(crate) fn random(n: u64) -> u64 {
    SimRuntime::thread_rng().random_range(0..n)
}

/// The data that survives a power loss, and the number of power losses so far.
#[derive(Default)]
struct Medium {
    image: DiskImage,
    power_losses: u64,
}

/// The complete contents of a disk.
#[derive(Clone, Default)]
pub(crate) struct DiskImage {
    entries: BTreeMap<u64, Bytes>,
    /// Entries below this index have been purged, and exist at most in a snapshot.
    purged_below: u64,
    marks: BTreeMap<&'static str, Bytes>,
    files: BTreeMap<String, Bytes>,
}

impl DiskImage {
    /// Returns the last index of the log, counting entries that were purged into a snapshot.
    pub(crate) fn last_entry(&self) -> u64 {
        self.entries
            .last_key_value()
            .map_or(self.purged_below.saturating_sub(1), |(index, _)| *index)
    }
}

/// The disk of one node. Clones are handles that belong to the same boot of the node.
#[derive(Clone, Default)]
pub(crate) struct SimDisk {
    medium: Arc<Mutex<Medium>>,
    boot: u64,
    queue: Arc<Mutex<Queue>>,
    /// A planted bug: the disk acknowledges writes before they are durable.
    acknowledges_before_sync: bool,
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<Submission>,
    busy: bool,
}

impl SimDisk {
    pub(crate) fn new(acknowledges_before_sync: bool) -> Self {
        Self {
            acknowledges_before_sync,
            ..Self::default()
        }
    }

    /// Cuts and restores the power. Returns a handle for the node's next boot.
    pub(crate) fn lose_power(&self) -> Self {
        let mut medium = self.medium.lock();
        medium.power_losses += 1;
        Self {
            medium: self.medium.clone(),
            boot: medium.power_losses,
            queue: Arc::default(),
            acknowledges_before_sync: self.acknowledges_before_sync,
        }
    }

    /// Returns a copy of the disk's current contents.
    pub(crate) fn copy(&self) -> DiskImage {
        self.medium.lock().image.clone()
    }

    /// Replaces the disk's contents with an older copy.
    pub(crate) fn roll_back(&self, older: DiskImage) {
        self.medium.lock().image = older;
    }

    /// Returns how often the node had lost power when this handle was created.
    pub(crate) fn boot(&self) -> u64 {
        self.boot
    }

    fn medium(&self) -> io::Result<MutexGuard<'_, Medium>> {
        let medium = self.medium.lock();
        if medium.power_losses == self.boot {
            Ok(medium)
        } else {
            Err(io::Error::other("the node is off"))
        }
    }

    pub(crate) fn is_on(&self) -> bool {
        self.medium().is_ok()
    }

    async fn commit_queued_writes(self) {
        loop {
            SimRuntime::sleep(Duration::from_micros(100 + random(8_000))).await;
            let round = {
                let mut queue = self.queue.lock();
                if queue.waiting.is_empty() {
                    queue.busy = false;
                    return;
                }
                build_round(|| queue.waiting.pop_front())
            };
            let result = self.commit(round.ops);
            if !self.is_on() {
                return;
            }
            for done in round.callbacks {
                done(
                    result
                        .as_ref()
                        .copied()
                        .map_err(|e| io::Error::other(e.to_string())),
                );
            }
        }
    }
}

impl Writer for SimDisk {
    fn submit(&self, mut submission: Submission) {
        if self.acknowledges_before_sync {
            std::mem::replace(&mut submission.done, Box::new(drop))(Ok(()));
        }
        let mut queue = self.queue.lock();
        queue.waiting.push_back(submission);
        if !std::mem::replace(&mut queue.busy, true) {
            drop(queue);
            let _detached = SimRuntime::spawn(self.clone().commit_queued_writes());
        }
    }
}

impl Disk for SimDisk {
    fn commit(&self, ops: Vec<DiskOp>) -> io::Result<()> {
        let mut medium = self.medium()?;
        for op in ops {
            match op {
                DiskOp::Append(index, bytes) => drop(medium.image.entries.insert(index, bytes)),
                DiskOp::Truncate(from) => medium.image.entries.retain(|index, _| *index < from),
                DiskOp::Purge(below) => {
                    medium.image.entries.retain(|index, _| *index >= below);
                    medium.image.purged_below = below;
                }
                DiskOp::Mark(name, bytes) => drop(medium.image.marks.insert(name, bytes.into())),
            }
        }
        Ok(())
    }

    fn entries(&self, from: u64, to: u64) -> io::Result<Vec<(u64, Bytes)>> {
        Ok(self
            .medium()?
            .image
            .entries
            .range(from..to)
            .map(|(index, bytes)| (*index, bytes.clone()))
            .collect())
    }

    fn mark(&self, name: &str) -> io::Result<Option<Bytes>> {
        Ok(self.medium()?.image.marks.get(name).cloned())
    }
}

impl SnapshotDisk for SimDisk {
    fn save(&self, name: &str, pieces: &[&[u8]]) -> io::Result<()> {
        self.medium()?
            .image
            .files
            .insert(name.to_owned(), pieces.concat().into());
        Ok(())
    }

    fn load(&self, name: &str) -> io::Result<Bytes> {
        self.medium()?
            .image
            .files
            .get(name)
            .cloned()
            .ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn keep_only(&self, name: &str) -> io::Result<()> {
        self.medium()?.image.files.retain(|other, _| other == name);
        Ok(())
    }

    fn offload(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            SimRuntime::sleep(Duration::from_micros(100 + random(20_000))).await;
            work();
        })
    }
}
