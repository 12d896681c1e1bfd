//! A poll group: the tags of one device that are read at one interval, their requests, and which of
//! those the device refuses.
//!
//! ```text
//!   request ── refused ──► its halves ── refused ──► ... ──► a single tag ── refused, never read ──► requested once a minute
//!      ▲                                                          │ it succeeds, or an hour has passed
//!      └──────────────────────────────────────────────────────────┘
//! ```
//!
//! One wrong address therefore does not affect the other tags of its request. A device that refused
//! everything for a while is not read tag by tag forever. Reconnecting does not reset this state.
//!
//! A request that the device ignores is split in the same way. Each attempt blocks the bus, so such
//! requests take turns, with pauses.
//!
//! The content of a request is opaque to this module. The caller passes in the time.

use super::erased_driver::{ErasedDriver, ErasedRequest};
use super::requirements::Requirements;
use crate::driver::DriverError;
use labkeeper_model::site::DeviceSpec;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// The retry interval for a tag that the device does not seem to have. By default that is one
/// request in 120 polls. If the missing module is plugged in, its values appear within a minute.
const MISSING_TAG_RETRY: Duration = Duration::from_secs(60);
/// After this time, split requests are merged again. Locating one bad address among 64 again then
/// costs 12 requests, out of about 43,000 in that time.
const REPLAN_AFTER: Duration = Duration::from_secs(3_600);
/// The retry interval for an ignored tag that has been read before, in timeouts. It then recovers
/// within 10 s by default.
const IGNORED_RETRY_TIMEOUTS: u32 = 10;
/// The pause between the attempts for different ignored tags, in timeouts. They take a quarter of
/// the time, like a dead device's retries.
const IGNORED_PAUSE_TIMEOUTS: u32 = 3;

struct PollStep {
    request: ErasedRequest,
    /// The last refusal, unless the request has succeeded since, and the time until which the
    /// request is suspended.
    refused: Option<(DriverError, Instant)>,
    /// Whether the request has succeeded, so that its tags are in `tags_read_ok`.
    has_succeeded: bool,
    /// The number of timeouts since the last response to this request.
    timeouts: u32,
    /// If the device ignores this request or the one that it was split from: the error, and the
    /// earliest time of the next attempt.
    ignored: Option<(DriverError, Instant)>,
}

impl From<ErasedRequest> for PollStep {
    fn from(request: ErasedRequest) -> Self {
        Self {
            request,
            refused: None,
            has_succeeded: false,
            timeouts: 0,
            ignored: None,
        }
    }
}

/// The tags and requests of one poll.
pub(super) struct PollGroup {
    pub(super) device: usize,
    pub(super) interval: Duration,
    /// The tags whose values the device pushes.
    pub(super) pushed_tags: Vec<usize>,
    tags: Vec<usize>,
    /// Decides the order of the requests.
    requirements: Requirements,
    steps: Vec<PollStep>,
    /// The tags that have been read successfully at least once.
    tags_read_ok: BTreeSet<usize>,
    replan_at: Option<Instant>,
    /// The tags of the ignored requests that cannot be split.
    pub(super) ignored_tags: BTreeSet<usize>,
    /// No ignored request is sent before this time.
    ignored_pause_until: Option<Instant>,
}

impl PollGroup {
    /// Returns the poll groups of a device, fastest first. A device without polled tags gets one
    /// empty group, so that it is connected and claimed before the first write.
    pub(super) fn for_device(
        driver: &dyn ErasedDriver,
        device: usize,
        spec: &DeviceSpec,
    ) -> Vec<Self> {
        let mut by_interval: BTreeMap<Duration, Vec<usize>> = BTreeMap::new();
        for (index, tag) in spec
            .tags
            .values()
            .enumerate()
            .filter(|(_, tag)| tag.access.is_readable() && !tag.on_request)
        {
            by_interval
                .entry(spec.poll_interval(tag))
                .or_default()
                .push(index);
        }
        if by_interval.is_empty() {
            by_interval.insert(spec.poll, vec![]);
        }

        let requirements = Requirements::of(spec);
        let group = |(interval, mut tags): (Duration, Vec<usize>)| {
            // A reading waits for the tags that it requires, so they join its poll.
            tags.extend(requirements.conditions_of(&tags));
            tags.sort_unstable();
            tags.dedup();

            let steps = plan_steps(driver, device, &tags, &requirements);
            let requested: BTreeSet<&usize> =
                steps.iter().flat_map(|step| &step.request.tags).collect();
            let pushed_tags = tags
                .iter()
                .filter(|tag| !requested.contains(tag))
                .copied()
                .collect();
            Self {
                device,
                interval,
                pushed_tags,
                tags,
                requirements: requirements.clone(),
                steps,
                tags_read_ok: BTreeSet::new(),
                replan_at: None,
                ignored_tags: BTreeSet::new(),
                ignored_pause_until: None,
            }
        };

        by_interval.into_iter().map(group).collect()
    }

    /// Returns the number of scheduler steps in one poll, which is at least 1.
    pub(super) fn step_count(&self) -> usize {
        self.steps.len().max(1)
    }

    /// Returns the request of a step, or `None` if the group has no requests.
    pub(super) fn request(&self, index: usize) -> Option<&ErasedRequest> {
        self.steps.get(index).map(|step| &step.request)
    }

    /// Returns the error to report in place of a response, if the request is suspended.
    pub(super) fn cached_refusal(&self, index: usize, now: Instant) -> Option<&DriverError> {
        if let Some((error, due)) = &self.steps[index].ignored {
            let is_next = || {
                self.steps
                    .iter()
                    .flat_map(|step| &step.ignored)
                    .all(|(_, other)| other >= due)
            };
            let must_wait = now < *due || Some(now) < self.ignored_pause_until || !is_next();
            return must_wait.then_some(error);
        }

        self.steps[index]
            .refused
            .as_ref()
            .filter(|(_, until)| now < *until)
            .map(|(refusal, _)| refusal)
    }

    /// Returns whether the device may be ignoring a request. One that has succeeded before may lose
    /// one response.
    pub(super) fn is_suspected(&self, index: usize) -> bool {
        self.steps.get(index).is_some_and(|step| {
            step.ignored.is_some() || step.timeouts > u32::from(step.has_succeeded)
        })
    }

    /// Returns whether the device ignores all requests, so that a poll does not show whether it
    /// responds.
    pub(super) fn are_all_ignored(&self) -> bool {
        self.steps.iter().all(|step| step.ignored.is_some())
    }

    /// Returns whether parts of an ignored request have not been tried yet.
    pub(super) fn has_untried_parts(&self) -> bool {
        self.steps.iter().any(|step| {
            step.ignored.is_some() && !self.ignored_tags.contains(&step.request.tags[0])
        })
    }

    /// Records a timeout that has failed the whole device.
    pub(super) fn record_timeout(&mut self, index: usize) {
        self.steps[index].timeouts = self.steps[index].timeouts.saturating_add(1);
    }

    /// Splits or suspends a request that the device ignores. Returns the number of steps that are
    /// now in its place.
    pub(super) fn record_ignored(
        &mut self,
        driver: &dyn ErasedDriver,
        index: usize,
        error: &DriverError,
        timeout: Duration,
        now: Instant,
    ) -> usize {
        let step = &mut self.steps[index];
        let was_read = step
            .request
            .tags
            .iter()
            .any(|tag| self.tags_read_ok.contains(tag));

        let Some(narrower) = driver.narrow(self.device, &step.request) else {
            let delay = if was_read {
                timeout * IGNORED_RETRY_TIMEOUTS
            } else {
                MISSING_TAG_RETRY
            };
            step.ignored = Some((error.clone(), now + delay));
            self.ignored_tags.extend(&step.request.tags);
            self.ignored_pause_until = Some(now + timeout * IGNORED_PAUSE_TIMEOUTS);
            return 1;
        };

        // A request that has never worked is not restored, because its timeout would fail the whole
        // device again.
        if step.has_succeeded {
            self.replan_at = Some(now + REPLAN_AFTER);
        }
        self.ignored_pause_until = Some(now + timeout);

        let count = narrower.len();
        let part = |request: ErasedRequest| PollStep {
            ignored: Some((error.clone(), now)),
            ..PollStep::from(request)
        };
        self.steps
            .splice(index..=index, narrower.into_iter().map(part));
        count
    }

    /// Records that a request got a response, which may be a refusal.
    pub(super) fn record_response(&mut self, index: usize) {
        let step = &mut self.steps[index];
        step.timeouts = 0;
        if step.ignored.take().is_some() {
            self.ignored_tags
                .retain(|tag| !step.request.tags.contains(tag));
        }
    }

    /// Records that the request for a single tag got a response outside a poll.
    pub(super) fn record_response_for(&mut self, tag: usize) {
        if self.ignored_tags.contains(&tag)
            && let Some(index) = self
                .steps
                .iter()
                .position(|step| step.request.tags.contains(&tag))
        {
            self.record_response(index);
        }
    }

    /// Records that a request succeeded.
    pub(super) fn record_success(&mut self, index: usize, now: Instant) {
        let step = &mut self.steps[index];
        if !step.has_succeeded {
            step.has_succeeded = true;
            self.tags_read_ok.extend(&step.request.tags);
        }

        // A refused request works again, so a split plan may be restored now.
        let was_refused = step.refused.take().is_some();
        if was_refused && self.replan_at.is_some() {
            self.replan_at = Some(now);
        }
    }

    /// Handles a refusal of the request's address range. Returns `true` if the request was replaced
    /// with smaller ones.
    pub(super) fn narrow(
        &mut self,
        driver: &dyn ErasedDriver,
        index: usize,
        refusal: &DriverError,
        now: Instant,
    ) -> bool {
        let step = &mut self.steps[index];
        if let Some(narrower) = driver.narrow(self.device, &step.request) {
            self.steps
                .splice(index..=index, narrower.into_iter().map(PollStep::from));
            self.replan_at.get_or_insert(now + REPLAN_AFTER);
            return true;
        }

        // If the device has returned these tags before, or has never returned any tag, the device
        // itself is faulty. In that case, do not suspend the request, so that a recovery is noticed
        // immediately.
        let is_missing = !self.tags_read_ok.is_empty()
            && !step
                .request
                .tags
                .iter()
                .any(|tag| self.tags_read_ok.contains(tag));
        let retry_at = if is_missing {
            now + MISSING_TAG_RETRY
        } else {
            now
        };
        step.refused = Some((refusal.clone(), retry_at));
        false
    }

    /// Handles the end of a poll: restores the original plan if that is due.
    pub(super) fn replan_if_due(&mut self, driver: &dyn ErasedDriver, now: Instant) {
        let is_due = self.replan_at.is_some_and(|at| at <= now);
        if !is_due || self.steps.iter().any(|step| step.ignored.is_some()) {
            return;
        }

        self.replan_at = None;
        self.steps = plan_steps(driver, self.device, &self.tags, &self.requirements);
    }
}

fn plan_steps(
    driver: &dyn ErasedDriver,
    device: usize,
    tags: &[usize],
    requirements: &Requirements,
) -> Vec<PollStep> {
    let mut requests = driver.plan(device, tags);
    requests.sort_by_key(|request| requirements.rank(&request.tags));
    requests.into_iter().map(PollStep::from).collect()
}
