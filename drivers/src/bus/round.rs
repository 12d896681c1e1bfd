//! The tags of one device that are read at one interval: their requests, and what has been learnt about those.
//!
//! ```text
//!   request ── refused ──► its halves ── refused ──► ... ──► a tag alone ── refused, and never answered ──► asked once a minute
//!      ▲                                                          │ answered after all, or an hour has passed
//!      └──────────────────────────────────────────────────────────┘
//! ```
//!
//! So one wrong address does not take its neighbours' values with it, and a device that refused everything for a while is not read tag
//! by tag for ever after. A new connection changes nothing of this.
//!
//! It knows nothing of what a request asks; the time is passed in.

use crate::driver::{Driver, DriverError, Request};
use labkeeper_model::site::DeviceSpec;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// How long a tag rests that the device does not seem to have: one request in 120 polls by default, and whoever plugs the missing
/// module in sees it within a minute.
const REST: Duration = Duration::from_secs(60);
/// After so long, narrowed requests are tried whole. Finding one bad address among 64 again takes 12 requests, of 43,000 in that time.
const RELEARN_AFTER: Duration = Duration::from_secs(3_600);

struct Step<Q> {
    request: Request<Q>,
    /// Its last refusal, if that stands, and until when it is not asked.
    refused: Option<(DriverError, Instant)>,
    /// Whether its tags are among the known ones.
    was_answered: bool,
}

impl<Q> From<Request<Q>> for Step<Q> {
    fn from(request: Request<Q>) -> Self {
        Self { request, refused: None, was_answered: false }
    }
}

/// What one poll reads.
pub(super) struct Round<Q> {
    pub(super) device: usize,
    pub(super) interval: Duration,
    /// The tags whose values are pushed.
    pub(super) told: Vec<usize>,
    tags: Vec<usize>,
    steps: Vec<Step<Q>>,
    /// The tags that the device has ever answered for.
    known: BTreeSet<usize>,
    relearn_at: Option<Instant>,
}

impl<Q> Round<Q> {
    /// The rounds of a device, the fastest first. One of which nothing can be read has one too: to be connected to and claimed, before
    /// somebody writes to it.
    pub(super) fn all(driver: &impl Driver<Question = Q>, device: usize, spec: &DeviceSpec) -> Vec<Self> {
        let mut by_interval: BTreeMap<Duration, Vec<usize>> = BTreeMap::new();
        for (number, tag) in spec.tags.values().enumerate().filter(|(_, tag)| tag.access.is_readable()) {
            by_interval.entry(spec.poll_of(tag)).or_default().push(number);
        }
        if by_interval.is_empty() {
            by_interval.insert(spec.poll, vec![]);
        }
        let round = |(interval, tags): (Duration, Vec<usize>)| {
            let steps: Vec<Step<Q>> = driver.plan(device, &tags).into_iter().map(Step::from).collect();
            let asked: BTreeSet<&usize> = steps.iter().flat_map(|step| &step.request.tags).collect();
            let told = tags.iter().filter(|tag| !asked.contains(tag)).copied().collect();
            Self { device, interval, told, tags, steps, known: BTreeSet::new(), relearn_at: None }
        };
        by_interval.into_iter().map(round).collect()
    }

    /// How many turns a poll takes.
    pub(super) fn turns(&self) -> usize {
        self.steps.len().max(1)
    }

    /// The request of a turn; `None` if nothing is asked for.
    pub(super) fn request(&self, turn: usize) -> Option<&Request<Q>> {
        self.steps.get(turn).map(|step| &step.request)
    }

    /// The refusal that stands in for the answer while a request rests.
    pub(super) fn resting(&self, turn: usize, now: Instant) -> Option<&DriverError> {
        self.steps[turn].refused.as_ref().filter(|(_, until)| now < *until).map(|(refusal, _)| refusal)
    }

    /// A request was answered.
    pub(super) fn answered(&mut self, turn: usize, now: Instant) {
        let step = &mut self.steps[turn];
        if !std::mem::replace(&mut step.was_answered, true) {
            self.known.extend(&step.request.tags);
        }
        if step.refused.take().is_some() {
            self.relearn_at = self.relearn_at.map(|_| now);
        }
    }

    /// The device objects to what a request covers. `true` if narrower ones have taken its place.
    pub(super) fn narrow(&mut self, driver: &impl Driver<Question = Q>, turn: usize, refusal: &DriverError, now: Instant) -> bool {
        let step = &mut self.steps[turn];
        if let Some(narrower) = driver.narrow(self.device, &step.request) {
            self.steps.splice(turn..=turn, narrower.into_iter().map(Step::from));
            self.relearn_at.get_or_insert(now + RELEARN_AFTER);
            return true;
        }
        // A device that has answered for it before, or for nothing at all, is unwell: its recovery is to be seen at once.
        let is_missing = !self.known.is_empty() && !step.request.tags.iter().any(|tag| self.known.contains(tag));
        step.refused = Some((refusal.clone(), if is_missing { now + REST } else { now }));
        false
    }

    /// A poll is complete: the moment to plan anew, if that is due.
    pub(super) fn complete(&mut self, driver: &impl Driver<Question = Q>, now: Instant) {
        if self.relearn_at.take_if(|at| *at <= now).is_some() {
            self.steps = driver.plan(self.device, &self.tags).into_iter().map(Step::from).collect();
        }
    }
}
