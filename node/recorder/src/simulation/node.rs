//! One node of the simulation: a real recorder, writer and sealer, and what a node's shell does with them over the network.

use crate::fixture::{Process, at};
use crate::inlet::Recording;
use crate::recorder::{Arrival, Recorder};
use crate::sealer::{Keep, Sealer};
use labkeeper_disk::Folder;
use labkeeper_disk::simulated::{Luck, Simulated};
use labkeeper_history::exchange::{days, differing};
use labkeeper_history::files::Tier;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;
use tokio::sync::oneshot;

const KEEP: Keep = Keep { time: Duration::from_secs(30 * 86_400), bytes_max: u64::MAX };
/// The largest piece that nodes ask each other for.
const PIECE_BYTES: usize = 1024 * 1024;

/// What is wrong with a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Harm {
    PowerCut,
    Frozen,
    CutOff,
    DiskFull,
}

pub(super) struct Node {
    /// Journal, samples, hours.
    disks: [Simulated; 3],
    process: Process,
    sealer: Sealer,
    /// What it records, as the owner or as one who reads on.
    pub(super) recording: Option<Recording>,
    /// What is wrong, and until which second.
    pub(super) harm: Option<(Harm, u64)>,
}

impl Node {
    pub(super) fn start(disks: [Simulated; 3], second: u64) -> Self {
        let process = Process::start(&disks[0], second).expect("a journal");
        let folders = [1, 2].map(|disk| Box::new(disks[disk].clone()) as Box<dyn Folder>);
        let sealer = Sealer::open(process.recorder.clone(), folders).expect("files");
        Self { disks, process, sealer, recording: None, harm: None }
    }

    pub(super) fn recorder(&self) -> &Arc<Recorder> {
        &self.process.recorder
    }

    pub(super) fn is(&self, harm: Harm) -> bool {
        self.harm.is_some_and(|(found, _)| found == harm)
    }

    pub(super) fn runs(&self) -> bool {
        !self.is(Harm::PowerCut) && !self.is(Harm::Frozen)
    }

    pub(super) fn answers(&self) -> bool {
        self.runs() && !self.is(Harm::CutOff)
    }

    pub(super) fn suffer(&mut self, harm: Harm, second: u64, until: u64) {
        // Its pulse has beaten until now.
        self.recorder().pulse.beat(at(second).0);
        self.recorder().pulse.take();
        self.harm = Some((harm, until));
    }

    pub(super) fn heal(&mut self, second: u64) {
        match self.harm.take() {
            Some((Harm::PowerCut, _)) => *self = Self::start(self.disks.each_ref().map(|disk| disk.revived(Luck::Mixed(second))), second),
            Some((Harm::Frozen, _)) => self.recorder().pulse.beat(at(second).0),
            _ => {}
        }
    }

    /// Writes what waits and files what is over, with so many samples in memory.
    pub(super) fn work(&mut self, second: u64, weight_max: usize) {
        let ((moment, wall), has_room) = (at(second), !self.is(Harm::DiskFull));
        self.process.writer.round(moment, wall, has_room);
        self.sealer.round(wall.as_millis(), KEEP, has_room).expect("a disk");
        self.recorder().head.write().shrink(weight_max);
    }

    /// Asks for the records that it lacks; they are written with its next round.
    pub(super) fn pull(&self, other: &Self) {
        let mine = self.recorder().positions();
        for (stream, next) in other.recorder().kept() {
            let from = mine.get(&stream).copied().unwrap_or(0);
            if from < next {
                let records = other.recorder().records(&stream, from, PIECE_BYTES).expect("a disk");
                self.recorder().arrivals.lock().push(Arrival { records, kept: oneshot::channel().0 });
            }
        }
    }

    /// Whether it has reason to compare its files before their time.
    pub(super) fn misses_something(&self) -> bool {
        pin!(self.recorder().misses_something()).poll(&mut Context::from_waker(Waker::noop())).is_ready() || !self.recorder().is_complete()
    }

    /// Fetches the files that it lacks.
    pub(super) fn fetch(&self, other: &Self) {
        for tier in [Tier::Samples, Tier::Hours] {
            let [mine, theirs] = [self, other].map(|node| node.recorder().stored(tier, 0..i64::MAX).expect("a disk"));
            for file in differing(theirs, &days(&mine)) {
                if self.recorder().lacks(tier, &file).expect("a disk") {
                    let bytes = other.recorder().piece(tier, &file.name, 0, usize::MAX).expect("a disk").expect("the file");
                    self.recorder().take(tier, &file.name.segment, file.name.day, bytes.into()).expect("a whole file");
                }
            }
        }
    }
}
