//! Decides which request a bus sends next, or how long it waits.
//!
//! A device has one *poll group* for each interval at which its tags are read. Between two requests
//! of a slow group, the device's faster groups can run.
//!
//! The request that has been due longest goes first. A poll with several requests is scheduled one
//! request at a time, so a command waits for at most one request and its confirmation. A device
//! that does not respond is retried only after its backoff. While other devices on the bus respond,
//! all retries together use at most a quarter of the bus's time. A waiting command shortens the
//! backoff.
//!
//! ```text
//!             connected                    request due
//!   Down ───────────────────► Up (idle) ───────────────► Up (request)
//!    ▲  ◄── connect failed,     ▲  │ idle too long          │   │
//!    │      wait for retry      │  └──► reconnect           │   │
//!    │                          └───── response, timeout ◄──┘   │
//!    └──────────────────────── connection lost ◄────────────────┘
//! ```
//!
//! The caller passes in the time and the random numbers. This module does not depend on sockets,
//! tags or values.

use crate::health::{Health, HealthState, OFFLINE_AFTER};
use crate::poll_interval::{AdaptiveInterval, PollTiming};
use crate::schedule::{Schedule, Tick};
use std::ops::Range;
use std::time::{Duration, Instant};

/// A connection that has been idle this long is reopened before its next use. Devices commonly
/// close connections after an idle time of one minute or more, and this is half of that. Without
/// reopening, slow polls would find every second connection dead.
const IDLE_MAX: Duration = Duration::from_secs(30);
/// After this idle time, the bus checks whether the peer has closed the connection. Devices that
/// close idle connections wait at least several seconds. Busy connections avoid the system call.
const IDLE_CHECK_AFTER: Duration = Duration::from_secs(1);
/// After a failed attempt that took time t, no retry starts for 3t. Retries therefore use at most a
/// quarter of the time.
const RETRY_PAUSE_FACTOR: u32 = 3;
/// The shortest pause between two priority jobs for offline devices. A refused connection fails at
/// once, and would otherwise be attempted for every waiting job.
const PRIORITY_PAUSE_MIN: Duration = Duration::from_millis(250);
/// The longest pause between the polls of a dead device for which a command waits. The full backoff
/// is as long as the default deadline, so the command could expire although the device is back.
const AWAITED_RETRY_DELAY_MAX: Duration = Duration::from_secs(1);

/// The next action of a bus.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BusAction {
    /// Open the connection.
    Connect,
    /// Perform one request of a poll group.
    Read {
        /// The index of the poll group.
        group: usize,
        /// The index of the request in the group's plan.
        request: usize,
    },
    /// Wait, because no request is due.
    Wait {
        /// When to call the scheduler again. `None` means that no poll will ever be due.
        until: Option<Instant>,
    },
}

/// The scheduling state of one device.
#[derive(Debug)]
struct DeviceState {
    health: Health,
    groups: Range<usize>,
}

/// The scheduling state of one poll group: the polls of one device at one interval.
#[derive(Debug)]
struct GroupState {
    device: usize,
    schedule: Schedule,
    adaptive: AdaptiveInterval,
    /// The number of requests in one poll. A group without requests is never scheduled.
    requests: usize,
    /// The index of the next request of the current poll.
    cursor: usize,
    /// When the current poll became due. `None` if no poll is in progress.
    current_due: Option<Instant>,
    /// Whether a request of the current poll was refused.
    refused: bool,
    /// When the last poll completed, and whether one of its requests was refused.
    last_completed: Option<(Instant, bool)>,
    /// The number of polls since the last complete one that a failure aborted after the device had
    /// responded.
    aborted: u32,
}

impl GroupState {
    fn new(device: usize, (period, requests): (Duration, usize), now: Instant) -> Self {
        let schedule = Schedule::new(period, now);
        let adaptive = AdaptiveInterval::new(schedule.period());
        Self {
            device,
            schedule,
            adaptive,
            requests,
            cursor: 0,
            current_due: None,
            refused: false,
            last_completed: None,
            aborted: 0,
        }
    }

    /// Returns the time from which this group has a request due.
    fn due_since(&self) -> Option<Instant> {
        (self.requests > 0).then(|| self.current_due.unwrap_or_else(|| self.schedule.due()))
    }

    /// Aborts the current poll, and schedules the next one for `until`.
    const fn postpone(&mut self, until: Instant) {
        self.schedule.postpone_until(until);
        self.current_due = None;
        self.cursor = 0;
    }
}

#[derive(Debug)]
enum LinkState {
    Down { retry_at: Instant },
    Up { used_at: Instant },
}

/// The scheduler of one bus.
#[derive(Debug)]
pub(crate) struct Scheduler {
    devices: Vec<DeviceState>,
    groups: Vec<GroupState>,
    /// The group that was scheduled last.
    last_group: usize,
    /// The fraction of its interval by which each group's second poll is moved earlier.
    phase: f64,
    /// The origin of the slots to which polls are aligned, or `None` if they are not aligned.
    slot_origin: Option<Instant>,
    /// Whether an unused connection counts as idle. `false` if the driver keeps it alive.
    can_idle: bool,
    link: LinkState,
    link_health: Health,
    /// No failing device is retried before this time, unless all devices are failing.
    retry_not_before: Instant,
    /// No priority job for an offline device starts before this time.
    priority_not_before: Instant,
}

impl Scheduler {
    /// Creates a scheduler. For each device, `plans` lists the period and the number of requests of
    /// its poll groups, fastest first. Groups are numbered consecutively across all devices. All of
    /// them are due immediately.
    pub(crate) fn new(
        plans: impl IntoIterator<Item = impl IntoIterator<Item = (Duration, usize)>>,
        now: Instant,
    ) -> Self {
        let mut devices = vec![];
        let mut groups = vec![];
        for (device, plans) in plans.into_iter().enumerate() {
            let first = groups.len();
            groups.extend(
                plans
                    .into_iter()
                    .map(|plan| GroupState::new(device, plan, now)),
            );
            devices.push(DeviceState {
                health: Health::default(),
                groups: first..groups.len(),
            });
        }

        devices.shrink_to_fit();
        groups.shrink_to_fit();
        let link = LinkState::Down { retry_at: now };
        Self {
            devices,
            groups,
            last_group: 0,
            phase: 0.0,
            slot_origin: None,
            can_idle: true,
            link,
            link_health: Health::default(),
            retry_not_before: now,
            priority_not_before: now,
        }
    }

    /// Shifts each group's schedule after its first poll by `phase`, a fraction (0 to 1) of its
    /// interval.
    pub(crate) fn with_phase(self, phase: f64) -> Self {
        Self { phase, ..self }
    }

    /// Aligns the polls to slots that are counted from `origin`; see [`Schedule::align`]. The first
    /// poll and retries are not aligned.
    pub(crate) fn with_slots(self, origin: Instant) -> Self {
        Self {
            slot_origin: Some(origin),
            ..self
        }
    }

    /// Sets whether the driver keeps the connection alive.
    pub(crate) fn with_keep_alive(self, keep_alive: bool) -> Self {
        Self {
            can_idle: !keep_alive,
            ..self
        }
    }

    /// Takes over the health and the schedules of the device `from` of a replaced bus. Returns the
    /// old and new index of each of its groups.
    pub(crate) fn inherit(
        &mut self,
        old: &mut Self,
        from: usize,
        to: usize,
    ) -> Vec<(usize, usize)> {
        self.devices[to].health = old.devices[from].health.clone();
        self.retry_not_before = old.retry_not_before;

        let groups: Vec<_> = old.devices[from]
            .groups
            .clone()
            .zip(self.devices[to].groups.clone())
            .collect();
        for &(old_group, group) in &groups {
            std::mem::swap(&mut self.groups[group], &mut old.groups[old_group]);
            self.groups[group].device = to;
        }
        groups
    }

    /// Takes over the open connection of a replaced bus.
    pub(crate) const fn inherit_link(&mut self, old: &mut Self) {
        std::mem::swap(&mut self.link, &mut old.link);
        std::mem::swap(&mut self.link_health, &mut old.link_health);
    }

    /// Returns what the bus should do at `now`.
    pub(crate) fn next(&self, now: Instant) -> BusAction {
        let is_ready = |group: &usize| self.ready_at(*group).is_some_and(|at| at <= now);

        // Among the ready groups, choose the one that has been due longest, even if it was
        // throttled for part of that time.
        let longest_due = |candidates: Range<usize>| {
            candidates
                .filter(is_ready)
                .min_by_key(|group| self.groups[*group].due_since())
        };
        let Some(mut group) = longest_due(0..self.groups.len()) else {
            return BusAction::Wait {
                until: (0..self.groups.len())
                    .filter_map(|group| self.ready_at(group))
                    .min(),
            };
        };

        // A group that has just had a request lets the faster groups of its device go first.
        if group == self.last_group {
            group = longest_due(self.devices[self.groups[group].device].groups.start..group)
                .unwrap_or(group);
        }

        match self.link {
            LinkState::Down { retry_at } if retry_at > now => BusAction::Wait {
                until: Some(retry_at),
            },
            _ if self.is_up(now) => BusAction::Read {
                group,
                request: self.groups[group].cursor,
            },
            _ => BusAction::Connect,
        }
    }

    /// Returns whether there is a connection that can be used at `now`.
    pub(crate) fn is_up(&self, now: Instant) -> bool {
        match self.link {
            LinkState::Up { used_at } => {
                !self.can_idle || now.saturating_duration_since(used_at) < IDLE_MAX
            }
            LinkState::Down { .. } => false,
        }
    }

    /// Returns whether the connection has been idle long enough that the peer may have closed it on
    /// purpose.
    pub(crate) fn is_idle(&self, now: Instant) -> bool {
        match self.link {
            LinkState::Up { used_at } => {
                self.can_idle && now.saturating_duration_since(used_at) >= IDLE_CHECK_AFTER
            }
            LinkState::Down { .. } => false,
        }
    }

    /// Returns the time until which commands for the device should fail immediately, because the
    /// connection or the device is down and in backoff. Commands also respect the limit of a
    /// quarter of the bus's time for retries. A flood of commands for a dead device therefore
    /// cannot block the other devices.
    pub(crate) fn unavailable_until(&self, device: usize, now: Instant) -> Option<Instant> {
        let health = &self.devices[device].health;
        let device_retry = if health.state() == HealthState::Offline {
            let throttled_until = self.is_throttled(device).then_some(self.retry_not_before);
            health.retry_at().max(throttled_until)
        } else {
            None
        };

        let link_retry = match self.link {
            LinkState::Down { retry_at } => Some(retry_at),
            LinkState::Up { .. } => None,
        };

        link_retry.max(device_retry).filter(|at| *at > now)
    }

    /// Polls an unavailable device sooner, because a command waits for it. It stays unavailable
    /// until it responds, because a write without a response would have an unknown outcome.
    pub(crate) fn shorten_backoff(&mut self, device: usize, now: Instant) {
        if self.unavailable_until(device, now).is_none() {
            return;
        }

        let latest = now + AWAITED_RETRY_DELAY_MAX;
        if let LinkState::Down { retry_at } = &mut self.link {
            *retry_at = latest.min(*retry_at);
        }
        for group in &mut self.groups[self.devices[device].groups.clone()] {
            if group.schedule.due() > latest {
                group.postpone(latest);
            }
        }
    }

    /// Returns when a priority job for the device may start. It ignores the backoff, and waits only
    /// after a failed priority job.
    pub(crate) fn priority_ready_at(&self, device: usize, now: Instant) -> Instant {
        if self.devices[device].health.state() == HealthState::Offline {
            self.priority_not_before
        } else {
            now
        }
    }

    /// Records the end of a priority job. Those of a dead device must leave most of the bus's time
    /// to the devices that respond.
    pub(crate) fn record_priority_attempt(
        &mut self,
        device: usize,
        started: Instant,
        ended: Instant,
    ) {
        if !self.is_failing(device) {
            return;
        }

        let factor = if self.is_throttled(device) {
            RETRY_PAUSE_FACTOR
        } else {
            0
        };
        let pause = ended.saturating_duration_since(started) * factor;
        self.priority_not_before = ended + pause.max(PRIORITY_PAUSE_MIN);
    }

    /// Starts the next request of a group. For the first request of a poll, returns the poll's tick
    /// and whether it is late.
    pub(crate) fn begin_request(&mut self, group: usize, now: Instant) -> Option<(Tick, bool)> {
        self.last_group = group;
        let group = &mut self.groups[group];
        if group.current_due.is_some() {
            return None;
        }

        let due = group.schedule.due();
        let tick = group.schedule.begin(now)?;

        group.current_due = Some(due);
        group.cursor = 0;
        group.refused = false;
        Some((tick, group.schedule.is_late(tick)))
    }

    /// Records the response to a poll request. `refused` means that the response was a refusal.
    pub(crate) fn record_response(&mut self, group: usize, refused: bool, now: Instant) {
        self.mark_used(now);
        self.devices[self.groups[group].device]
            .health
            .record_response();
        self.advance(group, refused);
    }

    /// Advances a poll to its next request.
    pub(crate) fn advance(&mut self, group: usize, refused: bool) {
        self.groups[group].refused |= refused;
        self.groups[group].cursor += 1;
    }

    /// Completes the poll if it has no requests left, and returns its effect on the interval.
    pub(crate) fn complete_poll(&mut self, index: usize, now: Instant) -> Option<PollTiming> {
        let group = &mut self.groups[index];
        if group.cursor < group.requests {
            return None;
        }

        // Time spent waiting for other groups' requests counts towards an overrun. Time spent
        // waiting for this group's previous poll does not.
        let earliest_start = group
            .current_due
            .max(group.last_completed.map(|(at, _)| at));
        let timing = group.adaptive.record_poll(
            earliest_start.map_or(Duration::ZERO, |at| now.saturating_duration_since(at)),
        );

        if let Some(interval) = timing.changed {
            group.schedule.set_period(interval);
        }
        if group.last_completed.is_none() {
            group.schedule.shift(self.phase, now);
        }
        // Align after every poll, because a backoff or a new interval moves the ticks.
        if let Some(origin) = self.slot_origin {
            group.schedule.align(origin);
        }

        self.end_poll(index, now);
        Some(timing)
    }

    /// Ends a poll and updates the device's health. For a group without requests, being scheduled
    /// on an open connection counts as a successful poll, although no data was exchanged.
    pub(crate) fn end_poll(&mut self, group: usize, now: Instant) {
        self.end_poll_without_health(group, now);

        let device = &mut self.devices[self.groups[group].device];
        let has_refusal = self.groups[device.groups.clone()]
            .iter()
            .any(|group| matches!(group.last_completed, Some((_, true))));
        device.health.record_complete_poll(has_refusal);
    }

    /// Ends a poll without updating the device's health. Used for a group without requests when
    /// other groups of the device have requests.
    pub(crate) fn end_poll_without_health(&mut self, group: usize, now: Instant) {
        let group = &mut self.groups[group];
        group.current_due = None;
        group.cursor = 0;
        group.last_completed = Some((now, group.refused));
        group.aborted = 0;
    }

    /// Returns whether every group of the device has completed a poll.
    pub(crate) fn is_read(&self, device: usize) -> bool {
        self.groups[self.devices[device].groups.clone()]
            .iter()
            .all(|group| group.last_completed.is_some())
    }

    /// Records the response to a command. If the device was failing, it is polled again
    /// immediately.
    pub(crate) fn record_command_response(&mut self, device: usize, now: Instant) {
        self.mark_used(now);
        let device = &mut self.devices[device];
        if device.health.is_failing() {
            device.health.record_response();
            for group in &mut self.groups[device.groups.clone()] {
                group.postpone(now);
            }
        }
    }

    /// Aborts the poll of a group, and starts the next one at `at`.
    pub(crate) fn restart_poll(&mut self, group: usize, at: Instant) {
        self.groups[group].postpone(at);
    }

    /// Records that a device did not respond: aborts its polls and starts its backoff. The attempt
    /// occupied the line from `started` to `ended`.
    pub(crate) fn record_failure(
        &mut self,
        device: usize,
        started: Instant,
        ended: Instant,
        jitter: f64,
    ) {
        let device = &mut self.devices[device];
        if !device.health.is_failing() {
            for group in self.groups[device.groups.clone()]
                .iter_mut()
                .filter(|group| group.current_due.is_some())
            {
                group.aborted = group.aborted.saturating_add(1);
            }
        }

        let retry_at = device.health.record_failure(ended, jitter);
        for group in &mut self.groups[device.groups.clone()] {
            group.postpone(retry_at);
        }

        self.mark_used(ended);
        self.retry_not_before =
            ended + ended.saturating_duration_since(started) * RETRY_PAUSE_FACTOR;
    }

    /// Records that the connection was opened.
    pub(crate) const fn record_connect(&mut self, now: Instant) {
        self.link = LinkState::Up { used_at: now };
        self.link_health.record_complete_poll(false);
    }

    /// Records that the connection could not be opened. No device is polled before the next
    /// attempt.
    pub(crate) fn record_connect_failure(&mut self, now: Instant, jitter: f64) {
        let retry_at = self.link_health.record_failure(now, jitter);
        self.link = LinkState::Down { retry_at };

        for device in &mut self.devices {
            device.health.record_failure(now, jitter);
        }
        for group in &mut self.groups {
            group.postpone(retry_at);
        }
    }

    /// Records that the connection was lost. It may be reopened immediately.
    pub(crate) const fn record_disconnect(&mut self, now: Instant) {
        self.link = LinkState::Down { retry_at: now };
    }

    /// Updates the number of requests of a group after replanning. The requests before the current
    /// one must be unchanged.
    pub(crate) fn set_request_count(&mut self, group: usize, requests: usize) {
        self.groups[group].requests = requests;
    }

    /// Returns the health of a device. A device whose polls never complete is offline, even if it
    /// responds to some of their requests.
    pub(crate) fn health(&self, device: usize) -> HealthState {
        let device = &self.devices[device];
        let never_completes = self.groups[device.groups.clone()]
            .iter()
            .any(|group| group.aborted >= OFFLINE_AFTER);
        if never_completes {
            HealthState::Offline
        } else {
            device.health.state()
        }
    }

    /// Returns whether the device's last request or connection attempt failed.
    pub(crate) fn is_failing(&self, device: usize) -> bool {
        self.devices[device].health.is_failing()
    }

    /// Returns the effective interval of the device's fastest poll group.
    pub(crate) fn interval(&self, device: usize) -> Duration {
        self.groups[self.devices[device].groups.start]
            .adaptive
            .interval()
    }

    /// Returns the health of the connection.
    pub(crate) const fn link_health(&self) -> HealthState {
        self.link_health.state()
    }

    /// Returns the time from which the group may use the bus. It is in the future if the group must
    /// wait.
    fn ready_at(&self, group: usize) -> Option<Instant> {
        let group = &self.groups[group];
        let due = group.due_since()?;
        Some(if self.is_throttled(group.device) {
            due.max(self.retry_not_before)
        } else {
            due
        })
    }

    /// Returns whether the device is failing while others respond. It must then leave most of the
    /// bus's time to them.
    fn is_throttled(&self, device: usize) -> bool {
        let others_respond = || {
            self.groups
                .iter()
                .any(|other| !self.devices[other.device].health.is_failing() && other.requests > 0)
        };
        self.devices[device].health.is_failing() && others_respond()
    }

    const fn mark_used(&mut self, now: Instant) {
        if let LinkState::Up { used_at } = &mut self.link {
            *used_at = now;
        }
    }
}

#[cfg(test)]
#[path = "scheduler_tests.rs"]
mod tests;
