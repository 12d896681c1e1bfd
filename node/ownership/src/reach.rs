//! Determines whether another node should try to own a segment. The owner reports its reach, which is the number of the segment's devices
//! that it can connect to. Other nodes probe the devices on request.
//!
//! ```text
//!  owner:   good ----------> poor ------------------> reported, again every REPORT_INTERVAL
//!            ^                 |                         |
//!            +-- half or more -+------ reported once ----+     the recovery of a segment is reported
//!
//!  probing: requested -> one attempt per device -> all done or PROBE_TIMEOUT -> reported; if still requested: again after PROBE_EVERY
//! ```
//!
//! A device counts as reachable if it accepts a connection, both for the owner and for a probe. A device that accepts connections but never
//! responds would be no better off at another node. Reach is poor if fewer than half of the devices are reachable. The state machine
//! decides whether the segment moves: only to a node that reaches clearly more devices, and not back and forth. This module only decides
//! what to report, and when.

use crate::Moment;
use labkeeper_model::Name;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long an owner's reach must be poor before it is reported. This is longer than a switch needs to restart a port (1 to 2 s), and about
/// as long as a takeover. A shorter outage would be over before the segment had moved.
pub const REACH_TIMEOUT: Duration = Duration::from_secs(3);
/// How long most devices must have failed to respond before poor reach is reported without that wait. On a network that drops packets, a
/// device counts as unreachable only after several timeouts, so the outage is already old. The extra second covers the retry backoff.
pub const UNRESPONSIVE_TIMEOUT: Duration = Duration::from_secs(4);
/// How often an owner repeats its report of poor reach. It equals the shortest cooldown of a segment that has moved, so the state machine
/// reconsiders the segment as soon as it may move again.
pub const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// How long a probe waits for its devices. It allows for one default response timeout, because four would take 4 s. If a device needs
/// longer to accept a connection, this node's connection to it is not clearly better than the owner's.
pub const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval between probes of a segment, while probes are requested. Each probe connects to every device, and some devices allow only a
/// few connections.
pub const PROBE_EVERY: Duration = Duration::from_secs(5);

/// How many of a segment's devices are reachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReachCount {
    /// The number of reachable devices.
    pub reached: u32,
    /// The total number of devices.
    pub total: u32,
}

impl ReachCount {
    /// Returns whether fewer than half of the devices are reachable. Returns `false` for a segment without devices.
    #[must_use]
    pub fn is_poor(self) -> bool {
        u64::from(self.reached) * 2 < u64::from(self.total)
    }
}

/// Decides when the owner reports the reach of one segment.
#[derive(Clone, Debug, Default)]
pub struct ReachMonitor {
    count: Option<ReachCount>,
    /// When the next report is due.
    report_at: Option<Moment>,
    /// Since when most devices have not responded.
    unresponsive_since: Option<Moment>,
    /// Whether the last report was of poor reach.
    has_reported_poor: bool,
}

impl ReachMonitor {
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Records how many devices responded to their last request.
    pub fn handle_responding(&mut self, responding: ReachCount, now: Moment) {
        self.unresponsive_since = responding.is_poor().then(|| self.unresponsive_since.unwrap_or(now));
    }

    /// Records how many devices are currently reachable.
    pub fn handle_count(&mut self, count: ReachCount, now: Moment) {
        self.count = Some(count);
        if count.is_poor() {
            let latest = now.saturating_add(REACH_TIMEOUT);
            let due = self.unresponsive_since.map_or(latest, |since| since.saturating_add(UNRESPONSIVE_TIMEOUT).min(latest));
            self.report_at.get_or_insert(due);
        } else {
            self.report_at = self.has_reported_poor.then_some(now);
        }
    }

    /// Returns when [`ReachMonitor::handle_timeout`] is next due, and why.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<(Moment, &'static str)> {
        let reason = if self.count.is_some_and(ReachCount::is_poor) {
            "most of the segment's devices are unreachable"
        } else {
            "the segment is reachable again"
        };
        self.report_at.map(|at| (at, reason))
    }

    /// Returns the count to report, if a report is due.
    #[must_use]
    pub fn handle_timeout(&mut self, now: Moment) -> Option<ReachCount> {
        self.report_at.filter(|at| now >= *at)?;
        let count = self.count?;
        self.has_reported_poor = count.is_poor();
        self.report_at = count.is_poor().then(|| now.saturating_add(REPORT_INTERVAL));
        Some(count)
    }
}

/// One probe of a segment that another node owns.
#[derive(Clone, Debug)]
pub struct Probe {
    waiting: BTreeSet<Name>,
    count: ReachCount,
    until: Moment,
}

impl Probe {
    /// Starts a probe of these devices. The caller tries to connect to each device, and sends nothing.
    #[must_use]
    pub fn new(devices: BTreeSet<Name>, now: Moment) -> Self {
        // A site has at most 100,000 tags, so it has at most that many devices.
        let total = u32::try_from(devices.len()).unwrap_or(u32::MAX);
        Self { waiting: devices, count: ReachCount { reached: 0, total }, until: now.saturating_add(PROBE_TIMEOUT) }
    }

    /// Records the result of one connection attempt.
    pub fn handle_device(&mut self, device: &Name, is_reached: bool) {
        if self.waiting.remove(device) {
            self.count.reached += u32::from(is_reached);
        }
    }

    /// Returns when [`Probe::handle_timeout`] ends the probe.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<(Moment, &'static str)> {
        Some((if self.waiting.is_empty() { Moment::default() } else { self.until }, "the probe ends"))
    }

    /// Returns the result if the probe has finished.
    #[must_use]
    pub fn handle_timeout(&self, now: Moment) -> Option<ReachCount> {
        (self.waiting.is_empty() || now >= self.until).then_some(self.count)
    }
}

/// Which segments to probe, and when.
#[derive(Clone, Debug, Default)]
pub struct ProbeSchedule {
    /// The time of the next probe for each requested segment. Bounded by the number of segments in the site.
    next: BTreeMap<String, Moment>,
}

impl ProbeSchedule {
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the segments that the state machine wants this node to probe. A newly requested segment is due at once.
    pub fn handle_wanted(&mut self, wanted: impl IntoIterator<Item = String>, now: Moment) {
        let before = std::mem::take(&mut self.next);
        let due = |segment: String| {
            let at = before.get(&segment).copied().unwrap_or(now);
            (segment, at)
        };
        self.next = wanted.into_iter().map(due).collect();
    }

    /// Returns when the next probe is due.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<(Moment, &'static str)> {
        self.next.values().min().map(|at| (*at, "probe a segment"))
    }

    /// Returns the segments to probe now.
    #[must_use]
    pub fn handle_timeout(&mut self, now: Moment) -> Vec<String> {
        let due = self.next.iter_mut().filter(|(_, at)| now >= **at);
        due.map(|(segment, at)| {
            *at = now.saturating_add(PROBE_EVERY);
            segment.clone()
        })
        .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Moment {
        Moment(ms * 1_000_000)
    }

    const fn count(reached: u32, total: u32) -> ReachCount {
        ReachCount { reached, total }
    }

    #[test]
    fn lasting_poor_reach_is_reported_periodically() {
        let mut reach = ReachMonitor::new();
        reach.handle_count(count(1, 3), at(0));
        reach.handle_count(count(0, 3), at(2_000));
        assert_eq!(reach.poll_timeout(), Some((at(3_000), "most of the segment's devices are unreachable")));
        assert_eq!(reach.handle_timeout(at(2_999)), None);
        assert_eq!(reach.handle_timeout(at(3_000)), Some(count(0, 3)));
        assert_eq!(reach.handle_timeout(at(12_999)), None);
        assert_eq!(reach.handle_timeout(at(13_000)), Some(count(0, 3)));
    }

    #[test]
    fn brief_device_outage_is_not_reported() {
        let mut reach = ReachMonitor::new();
        reach.handle_count(count(0, 3), at(0));
        reach.handle_count(count(2, 3), at(2_900));
        assert_eq!((reach.poll_timeout(), reach.handle_timeout(at(9_000))), (None, None));
        reach.handle_count(count(0, 3), at(9_000));
        assert_eq!(reach.handle_timeout(at(11_000)), None, "the timer must restart with the new outage");
    }

    #[test]
    fn time_without_responses_counts_towards_the_report() {
        let mut reach = ReachMonitor::new();
        for (ms, responding) in [(0, 0), (500, 2), (1_000, 0), (4_000, 0)] {
            reach.handle_responding(count(responding, 2), at(ms));
            reach.handle_count(count(2, 2), at(ms));
        }
        assert_eq!(reach.poll_timeout(), None, "devices that accept connections are reachable");
        reach.handle_count(count(0, 2), at(4_500));
        assert_eq!([4_999, 5_000].map(|ms| reach.handle_timeout(at(ms))), [None, Some(count(0, 2))]);
    }

    #[test]
    fn recovery_is_reported_once() {
        let mut reach = ReachMonitor::new();
        reach.handle_count(count(0, 2), at(0));
        assert!(reach.handle_timeout(at(3_000)).is_some());
        reach.handle_count(count(1, 2), at(4_000));
        assert_eq!(reach.poll_timeout(), Some((at(4_000), "the segment is reachable again")));
        assert_eq!(reach.handle_timeout(at(4_000)), Some(count(1, 2)));
        reach.handle_count(count(2, 2), at(5_000));
        assert_eq!(reach.handle_timeout(at(60_000)), None);
    }

    #[test]
    fn reach_is_poor_only_below_half_of_the_devices() {
        for (reached, total, poor) in [(0, 0, false), (0, 1, true), (1, 2, false), (1, 3, true), (2, 3, false)] {
            assert_eq!(count(reached, total).is_poor(), poor, "{reached} of {total}");
        }
    }

    #[test]
    fn probe_ends_when_all_attempts_finish_or_at_its_timeout() {
        let [a, b] = ["a", "b"].map(|name| Name::new(name).expect("a name"));
        let mut probe = Probe::new([a.clone(), b.clone()].into(), at(0));
        probe.handle_device(&a, true);
        probe.handle_device(&a, true);
        assert_eq!(probe.handle_timeout(at(999)), None);
        assert_eq!(probe.handle_timeout(at(1_000)), Some(count(1, 2)));
        probe.handle_device(&b, false);
        assert_eq!(probe.handle_timeout(at(999)), Some(count(1, 2)));
    }

    #[test]
    fn segment_is_probed_at_once_and_then_every_five_seconds() {
        let mut probes = ProbeSchedule::new();
        let cryo = || ["cryo".to_owned()];
        probes.handle_wanted(cryo(), at(100));
        assert_eq!(probes.handle_timeout(at(100)), cryo());
        probes.handle_wanted(cryo(), at(200));
        assert_eq!(probes.handle_timeout(at(5_099)), [""; 0]);
        assert_eq!(probes.handle_timeout(at(5_100)), cryo());
        probes.handle_wanted([], at(6_000));
        assert_eq!(probes.poll_timeout(), None);
        probes.handle_wanted(cryo(), at(6_100));
        assert_eq!(probes.poll_timeout(), Some((at(6_100), "probe a segment")));
    }
}
