//! One node of the simulation. It has a real recorder, writer and compactor, and imitates a node's
//! replication over the network.

use crate::compactor::{Compactor, Retention};
use crate::fixture::{TestNode, at};
use crate::input::Recording;
use crate::recorder::{Recorder, ReplicatedRecords};
use labkeeper_disk::Folder;
use labkeeper_disk::simulated::{CrashMode, SimulatedDisk};
use labkeeper_history::exchange::{day_digests, differing_files};
use labkeeper_history::files::Tier;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;
use tokio::sync::oneshot;

const RETENTION: Retention = Retention {
    period: Duration::from_secs(30 * 86_400),
    bytes_max: u64::MAX,
};
/// The maximum size of one pull response.
const PULL_BYTES_MAX: usize = 1024 * 1024;

/// A fault that is injected into a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    PowerCut,
    Frozen,
    Partitioned,
    DiskFull,
}

pub(super) struct SimNode {
    /// The disks for the journal, the samples and the hourly rollups.
    disks: [SimulatedDisk; 3],
    recorder_node: TestNode,
    compactor: Compactor,
    /// The node's recording, as the owner or during read-only polling.
    pub(super) recording: Option<Recording>,
    /// The current fault and the second at which it ends.
    pub(super) fault: Option<(Fault, u64)>,
}

impl SimNode {
    pub(super) fn start(disks: [SimulatedDisk; 3], second: u64) -> Self {
        let recorder_node = TestNode::start(&disks[0], second).expect("a journal");
        let folders = [1, 2].map(|disk| Box::new(disks[disk].clone()) as Box<dyn Folder>);
        let compactor = Compactor::open(recorder_node.recorder.clone(), folders).expect("files");
        Self {
            disks,
            recorder_node,
            compactor,
            recording: None,
            fault: None,
        }
    }

    pub(super) fn recorder(&self) -> &Arc<Recorder> {
        &self.recorder_node.recorder
    }

    pub(super) fn has_fault(&self, fault: Fault) -> bool {
        self.fault.is_some_and(|(current, _)| current == fault)
    }

    pub(super) fn is_running(&self) -> bool {
        !self.has_fault(Fault::PowerCut) && !self.has_fault(Fault::Frozen)
    }

    pub(super) fn is_reachable(&self) -> bool {
        self.is_running() && !self.has_fault(Fault::Partitioned)
    }

    pub(super) fn inject(&mut self, fault: Fault, second: u64, until: u64) {
        // The stall detector has ticked regularly until now.
        self.recorder().stall_detector.tick(at(second).0);
        self.recorder().stall_detector.take();
        self.fault = Some((fault, until));
    }

    pub(super) fn heal(&mut self, second: u64) {
        match self.fault.take() {
            Some((Fault::PowerCut, _)) => {
                *self = Self::start(
                    self.disks
                        .each_ref()
                        .map(|disk| disk.after_crash(CrashMode::Mixed(second))),
                    second,
                )
            }
            Some((Fault::Frozen, _)) => self.recorder().stall_detector.tick(at(second).0),
            _ => {}
        }
    }

    /// Runs one round of the writer and the compactor, and then evicts down to `weight_max`.
    pub(super) fn run_round(&mut self, second: u64, weight_max: usize) {
        let (moment, wall) = at(second);
        let has_space = !self.has_fault(Fault::DiskFull);
        self.recorder_node.writer.round(moment, wall, has_space);
        self.compactor
            .round(wall.as_millis(), RETENTION, has_space)
            .expect("a disk");
        self.recorder().head.write().evict(weight_max);
    }

    /// Pulls the records that this node lacks. They are written in its next round.
    pub(super) fn pull(&self, other: &Self) {
        let local = self.recorder().positions();
        for (stream, next) in other.recorder().available_positions() {
            let from = local.get(&stream).copied().unwrap_or(0);
            if from < next {
                let records = other
                    .recorder()
                    .records(&stream, from, PULL_BYTES_MAX)
                    .expect("a disk");
                self.recorder().arrivals.lock().push(ReplicatedRecords {
                    records,
                    reply: oneshot::channel().0,
                });
            }
        }
    }

    /// Returns whether the node has a reason to compare files ahead of schedule.
    pub(super) fn wants_comparison(&self) -> bool {
        pin!(self.recorder().wait_for_missing_data())
            .poll(&mut Context::from_waker(Waker::noop()))
            .is_ready()
            || !self.recorder().is_complete()
    }

    /// Fetches the files that this node lacks.
    pub(super) fn fetch(&self, other: &Self) {
        for tier in [Tier::Samples, Tier::Hours] {
            let [local, remote] = [self, other].map(|node| {
                node.recorder()
                    .stored_files(tier, 0..i64::MAX)
                    .expect("a disk")
            });
            for file in differing_files(remote, &day_digests(&local)) {
                if self.recorder().needs_file(tier, &file).expect("a disk") {
                    let bytes = other
                        .recorder()
                        .read_file_range(tier, &file.name, 0, usize::MAX)
                        .expect("a disk")
                        .expect("the file");
                    self.recorder()
                        .store_file(tier, &file.name.segment, file.name.day, bytes.into())
                        .expect("an intact file");
                }
            }
        }
    }
}
