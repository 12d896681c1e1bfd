//! The simulated world: it injects faults, assigns the segment's owner, and tracks the values that
//! were measured and imported.

use super::node::{Fault, SimNode};
use crate::fixture::{at, stream};
use labkeeper_history::import::ImportBatch;
use labkeeper_history::record::{TagHeader, TagSample};
use labkeeper_history::series::Series;
use labkeeper_history::sources::Positions;
use labkeeper_history::stored_value::StoredValue;
use labkeeper_model::site::{DeviceSpec, SiteSpec, TagSpec};
use labkeeper_model::{Epoch, Name, NodeId, Quality, Sample, Timestamp, Value};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const HOUR: u64 = 3_600;
/// The simulation runs around the end of the second day, whose files are merged an hour later. The
/// first day has only imported data.
const MIDNIGHT: u64 = 48 * HOUR;
/// Seconds between two corrections. This is longer than nodes remember batches for conflict
/// resolution.
const CORRECT_EVERY: u64 = 1_500;
/// Seconds between two file comparisons, as in a real node.
const COMPARE_EVERY: u64 = 600;

/// The data rate and the duration of a simulation.
#[derive(Clone, Copy)]
pub(super) struct Scale {
    tags: u64,
    /// Seconds between two rounds.
    step: u64,
    pub(super) poll_ms: u64,
    /// The number of seconds during which faults are injected.
    duration: u64,
    /// The head's capacity, in samples.
    weight_max: usize,
}

impl Scale {
    /// The head holds about an hour of samples.
    pub(super) const SMALL: Self = Self {
        tags: 2,
        step: 60,
        poll_ms: 20_000,
        duration: 8 * HOUR,
        weight_max: 1_200,
    };

    /// Polls tags at 10 Hz, with the head capacity of a real node.
    pub(super) const fn with_rate(samples_per_second: u64) -> Self {
        Self {
            tags: samples_per_second / 10,
            step: 5,
            poll_ms: 100,
            duration: 5 * HOUR / 2,
            weight_max: usize::MAX,
        }
    }
}

/// Returns the simulated device's value. The fractional part encodes the epoch of the owner that
/// read it.
#[expect(clippy::cast_precision_loss, reason = "small")]
pub(super) fn reading(tag: usize, time_ms: i64, epoch: Epoch) -> f64 {
    (time_ms / 100) as f64 + tag as f64 + epoch.0 as f64 / 1_024.0
}

pub(super) struct World {
    rng: StdRng,
    pub(super) scale: Scale,
    site: Arc<SiteSpec>,
    pub(super) tags: Vec<Series>,
    pub(super) nodes: [SimNode; 3],
    pub(super) second: u64,
    pub(super) epoch: Epoch,
    owner: Option<usize>,
    /// The timestamps of the readings that each owner has written to its disk.
    pub(super) recorded: BTreeMap<Epoch, Vec<i64>>,
    /// The latest correction for each corrected timestamp of the first tag.
    pub(super) corrected: BTreeMap<i64, f64>,
    /// The samples of the first tag in the consuming database. `positions` is that database's
    /// progress.
    pub(super) database: BTreeMap<i64, f64>,
    positions: Positions,
    /// Descriptions of the injected faults.
    pub(super) fault_log: Vec<String>,
}

impl World {
    pub(super) fn new(seed: u64, scale: Scale) -> Self {
        let name = |text: &str| Name::new(text).expect("a name");
        let tags = (0..scale.tags)
            .map(|tag| (name(&format!("t{tag:05}")), TagSpec::default()))
            .collect();
        let device = DeviceSpec {
            segment: name("cryo"),
            poll: Duration::from_millis(scale.poll_ms),
            tags,
            ..Default::default()
        };
        let site = Arc::new(SiteSpec {
            devices: [(name("bank"), device)].into(),
            ..Default::default()
        });
        let second = MIDNIGHT - scale.duration / 2;
        Self {
            rng: StdRng::seed_from_u64(seed),
            scale,
            tags: site
                .tags()
                .map(|(path, ..)| Series::readings(path))
                .collect(),
            site,
            nodes: [(); 3].map(|()| SimNode::start(Default::default(), second)),
            second,
            epoch: Epoch(0),
            owner: None,
            recorded: BTreeMap::new(),
            corrected: BTreeMap::new(),
            database: BTreeMap::new(),
            positions: Positions::new(),
            fault_log: vec![],
        }
    }

    /// Runs the simulation, and then continues long enough for two file comparisons.
    pub(super) fn run(&mut self) -> Result<(), String> {
        let faults_end = self.second + self.scale.duration;
        while self.second < faults_end + 2 * COMPARE_EVERY {
            self.inject_faults(faults_end);
            self.assign_owner();
            self.measure();
            self.second += self.scale.step;
            if self.second < faults_end && self.second.is_multiple_of(CORRECT_EVERY) {
                self.import_correction();
            }
            self.run_rounds();
            self.replicate();
            self.follow()?;
        }
        self.run_rounds();
        self.follow()
    }

    /// Injects about three faults per node and run, or fewer if the node takes long to recover.
    fn inject_faults(&mut self, faults_end: u64) {
        for (number, node) in self.nodes.iter_mut().enumerate() {
            match node.fault {
                Some((_, until)) if until <= self.second => node.heal(self.second),
                None if self.second < faults_end
                    && self.rng.random_range(0..self.scale.duration / 3) < self.scale.step =>
                {
                    let fault = [
                        Fault::PowerCut,
                        Fault::Frozen,
                        Fault::Partitioned,
                        Fault::Partitioned,
                        Fault::DiskFull,
                    ][self.rng.random_range(0..5)];
                    let longest = if self.rng.random() {
                        HOUR / 4
                    } else {
                        3 * HOUR
                    };
                    let until = faults_end.min(self.second + self.rng.random_range(1..longest));
                    node.inject(fault, self.second, until);
                    self.fault_log.push(format!(
                        "{number} {fault:?} at {} s for {} min",
                        self.second,
                        (until - self.second) / 60
                    ));
                }
                _ => {}
            }
        }
    }

    /// Lets a majority replace an owner that it cannot reach. A former owner outside the majority
    /// continues read-only polling.
    fn assign_owner(&mut self) {
        let reachable: Vec<usize> = (0..3)
            .filter(|node| self.nodes[*node].is_reachable())
            .collect();
        self.owner = self
            .owner
            .filter(|owner| reachable.len() > 1 && reachable.contains(owner));
        if reachable.len() < 2 {
            return;
        }
        reachable
            .iter()
            .filter(|node| Some(**node) != self.owner)
            .for_each(|node| self.nodes[*node].recording = None);
        if self.owner.is_none() {
            let owner = reachable[self.rng.random_range(0..reachable.len())];
            self.owner = Some(owner);
            self.epoch = self.epoch.next();
            let node = &mut self.nodes[owner];
            let recording = node.recorder().record(
                stream(self.epoch.0),
                &format!("lab-{owner}"),
                "granted",
                &self.site,
                at(self.second).0,
            );
            node.recording = Some(recording);
        }
    }

    fn measure(&mut self) {
        let (began, wall) = at(self.second);
        let Scale { step, poll_ms, .. } = self.scale;
        for node in self.nodes.iter().filter(|node| node.is_running()) {
            let Some(recording) = &node.recording else {
                continue;
            };
            let epoch = recording.stream().epoch;
            let inputs: Vec<_> = self
                .tags
                .iter()
                .map(|series| recording.input(&series.tag).expect("a tag input"))
                .collect();
            for since_ms in (0..step * 1_000 / poll_ms).map(|poll| poll * poll_ms + 1) {
                let moment = began.saturating_add(Duration::from_millis(since_ms));
                let time_ms = wall.as_millis() + since_ms.cast_signed();
                for (tag, input) in inputs.iter().enumerate() {
                    let value = Some(Value::F64(reading(tag, time_ms, epoch)));
                    input.offer(
                        &Sample {
                            time: Timestamp::from_millis(time_ms),
                            value,
                            quality: Quality::Good,
                        },
                        moment,
                    );
                }
                if !node.has_fault(Fault::DiskFull) {
                    self.recorded.entry(epoch).or_default().push(time_ms);
                }
            }
        }
    }

    /// Imports five samples at a random node, if that node can accept them. They correct either the
    /// first day or the start of the simulated period.
    fn import_correction(&mut self) {
        let number = self.rng.random_range(0..3);
        let node = &self.nodes[number];
        if !node.is_running() || node.has_fault(Fault::DiskFull) {
            return;
        }
        let start = if self.rng.random() {
            HOUR
        } else {
            MIDNIGHT - self.scale.duration / 2
        };
        let first = self.rng.random_range(0..8);
        let value = -f64::from(u32::try_from(self.second).expect("in range"));
        let times = (first..first + 5).map(|number| at(start + 20 * number).1.as_millis() + 1);
        self.corrected
            .extend(times.clone().map(|time_ms| (time_ms, value)));
        let samples = times
            .map(|time_ms| TagSample {
                tag: 0,
                time_ms,
                value: StoredValue::new(Some(&Value::F64(value)), Quality::Good),
            })
            .collect();
        let kind = TagSpec::default().value_type.to_string();
        let tags = vec![TagHeader {
            number: 0,
            tag: self.tags[0].name(),
            unit: String::new(),
            kind,
            every_ms: 0,
        }];
        let importer = (NodeId(number as u64), format!("lab-{number}"));
        let cause = "imported".to_owned();
        let batch = ImportBatch {
            segment: "cryo".into(),
            node: importer,
            cause,
            tags,
            samples,
            hold_ms: 20_000,
            tag_holds_ms: Default::default(),
            corrections: Default::default(),
            coverage: None,
        };
        drop(
            node.recorder()
                .queue_import(batch, at(self.second).1.as_millis()),
        );
    }

    fn run_rounds(&mut self) {
        self.nodes
            .iter_mut()
            .filter(|node| node.is_running())
            .for_each(|node| node.run_round(self.second, self.scale.weight_max));
    }

    fn replicate(&self) {
        for node in self
            .nodes
            .iter()
            .filter(|node| node.is_running() && !node.has_fault(Fault::DiskFull))
        {
            let others = || {
                self.nodes.iter().filter(|other| {
                    !std::ptr::eq(*other, node) && node.is_reachable() && other.is_reachable()
                })
            };
            others().for_each(|other| node.pull(other));
            if node.wants_comparison() || self.second.is_multiple_of(COMPARE_EVERY) {
                others().for_each(|other| node.fetch(other));
                node.recorder()
                    .set_complete(self.nodes.iter().all(SimNode::is_reachable));
            }
        }
    }

    /// The owner also acts as the leader, which sends the history to the database.
    fn follow(&mut self) -> Result<(), String> {
        let Some(recorder) = self.owner.map(|owner| self.nodes[owner].recorder()) else {
            return Ok(());
        };
        super::checker::follow(
            recorder,
            &self.tags[0],
            &mut self.positions,
            &mut self.database,
        )
    }
}
