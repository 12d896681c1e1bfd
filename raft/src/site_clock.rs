//! Tracks the site time on one node. The site time follows the voters' clocks, but it does not
//! follow a clock jump.
//!
//! ```text
//!   start ── does a peer have the site time? ── yes: use it
//!                 │ no
//!                 └── are the clocks behind the log? ── no: use the clocks (the site may have been off for a year)
//!                            │ yes
//!                            ▼
//!   following ── clocks step by more than STEP_MAX ──► holdover: time advances by the boot clock, and an alarm reports the jump
//!       ▲                                                  │
//!       └────── the clocks return, or the site time is corrected ◄┘
//! ```
//!
//! A computer without a battery clock starts with an old time, and is set later. The leader
//! therefore accepts a forward jump at once during the start window, and whenever the clocks have
//! been behind the log since the start.
//!
//! Tokens, deadlines and retention depend on the site time, so one bad time server must not be able
//! to move it. [`SiteTimeTracker`] does no I/O and reads no clock. [`SiteClock`] adds the lock and
//! the boot clock. `majority_time` selects the clock that represents the voters.

use crate::majority_time::{MajorityTime, SKEW_MAX};
use labkeeper_model::{Moment, Timestamp};
use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};
use std::sync::Arc;
use std::time::Duration;

/// The largest step that the site time follows immediately. It is twice the tolerated clock skew,
/// so a change of the median among agreeing clocks is not a jump.
const STEP_MAX: Duration = Duration::from_secs(2);
/// A forward jump is accepted once it has persisted for a time equal to its size, clamped to these
/// bounds. Time services repeat a query within about a minute, and a day gives an administrator
/// time to react to the alarm.
const ACCEPT_AFTER_MIN: Duration = Duration::from_secs(60);
const ACCEPT_AFTER_MAX: Duration = Duration::from_secs(86_400);
/// If the clocks are behind by at most this much, the site time is slewed towards them. That takes
/// at most 200 minutes.
const SLEW_MAX: Duration = Duration::from_secs(60);
/// While slewing, the site time runs slow by one part in this many. That is half of the rate that
/// the recorder's clock can follow.
const SLEW_DIVISOR: u32 = 200;
/// For this long after the site time has skipped ahead, clocks that go back can undo the skip. A
/// time service corrects a host within minutes of its boot.
const UNDO_WITHIN: Duration = Duration::from_secs(3_600);
/// How long the clocks must stay behind before a skip is undone. This spans several comparisons.
const UNDO_AFTER: Duration = Duration::from_secs(5);
/// For this long after a restart of the whole site, clocks that jump ahead are trusted as they are
/// at the start itself. After a power cut, the network and its time server can need ten minutes.
const START_WINDOW: Duration = Duration::from_secs(900);
/// How long such a jump must last. A second comparison has then seen it.
const START_ACCEPT_AFTER: Duration = Duration::from_millis(500);

/// A site time, with the number of time corrections that preceded it. Times with different
/// correction counts are not comparable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SiteTime {
    pub(crate) corrections: u64,
    pub(crate) time: Timestamp,
}

/// The result of one clock comparison with the other voters.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClockComparison {
    /// The majority time, ignoring clocks that are behind the log.
    pub(crate) majority: MajorityTime,
    /// The majority time, counting all clocks.
    pub(crate) median: MajorityTime,
    /// The site time on the leader, if another node is the leader.
    pub(crate) leader: Option<SiteTime>,
    /// The latest site time on any other voter.
    pub(crate) peer: Option<SiteTime>,
    /// The longest rest of the start window on any other voter.
    pub(crate) start_window: Duration,
}

/// A disagreement between the clocks of a majority of voters and the site time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockJump {
    /// The time according to those clocks.
    pub clocks: Timestamp,
    /// The site time at the same moment.
    pub site: Timestamp,
    /// How often the site time has been corrected.
    pub corrections: u64,
}

impl ClockJump {
    /// Returns how far the clocks are ahead of the site time, in milliseconds. Negative if they are
    /// behind.
    pub const fn ahead_ms(&self) -> i64 {
        self.clocks.as_millis() - self.site.as_millis()
    }
}

/// A time that was read at a moment of the boot clock, and advances with that clock.
#[derive(Clone, Copy, Debug)]
struct ClockReading(Moment, Timestamp);

impl ClockReading {
    fn at(self, now: Moment) -> Timestamp {
        self.1.saturating_add(now.saturating_since(self.0))
    }
}

fn distance(a: Timestamp, b: Timestamp) -> Duration {
    a.saturating_since(b).max(b.saturating_since(a))
}

#[derive(Debug, Default)]
struct SiteTimeTracker {
    /// The site time. `None` until a majority or a peer has responded.
    site: Option<ClockReading>,
    /// The majority time at the last comparison.
    clocks: Option<ClockReading>,
    /// The latest time in the log.
    log: SiteTime,
    /// Whether the clocks have agreed with `site` since the start. Before that, `site` is only a
    /// lower bound taken from the log.
    is_confirmed: bool,
    /// Whether too many voters run version 0.1, which does not report its clock. Each leader then
    /// uses its own clock.
    uses_own_clock: bool,
    /// When the current jump was first observed.
    jump_since: Option<Moment>,
    /// The log's time after its latest skip, and the sum of the skips that can still be undone.
    recent_skip: Option<(Timestamp, Duration)>,
    /// Whether the node belonged to the site before this process started.
    is_restart: bool,
    /// When the start window ends. It is set when the node first learns the site time.
    start_window_end: Option<Moment>,
}

impl SiteTimeTracker {
    fn on_applied(&mut self, now: Moment, log: SiteTime) {
        if log.corrections < self.log.corrections {
            return;
        }

        let skip = log.time.saturating_since(self.log.time);
        let is_skip = self.log.time != Timestamp(0) && skip > STEP_MAX;
        let skipped = is_skip.then(|| (log.time, self.undoable_skip().saturating_add(skip)));

        if log.corrections > self.log.corrections {
            // A jump that was accepted without a wait can be undone, like the skip at the start.
            self.recent_skip = skipped.filter(|_| self.is_starting(now));
            // A correction accepts the clocks. The time in the entry is only a lower bound, because
            // it is stale if the entry is replayed after a restart. The bound matters if the clocks
            // have jumped ahead since this node's last comparison.
            self.clocks = self
                .clocks
                .map(|clocks| ClockReading(now, clocks.at(now).max(log.time)));
            self.site = self.clocks;
            self.jump_since = None;
            self.is_confirmed = self.clocks.is_some();
        } else if is_skip {
            self.recent_skip = skipped;
        }

        self.log = log;
        self.keep_up_with_log(now);
    }

    fn start_window(&self, now: Moment) -> Duration {
        self.start_window_end
            .map_or(Duration::ZERO, |end| end.saturating_since(now))
    }

    /// Whether the site time may come from clocks that no time service had set yet.
    fn is_starting(&self, now: Moment) -> bool {
        self.site.is_some() && (!self.is_confirmed || !self.start_window(now).is_zero())
    }

    /// Returns how far the site time has skipped ahead recently, for example at startup.
    fn undoable_skip(&self) -> Duration {
        self.recent_skip
            .filter(|(at, _)| self.log.time.saturating_since(*at) <= UNDO_WITHIN)
            .map_or(Duration::ZERO, |(_, skipped)| skipped)
    }

    /// Advances the site time to the log's time, which only a correction can set back. A small lead
    /// of the log is tolerated while the clocks are followed, because they catch up within seconds.
    fn keep_up_with_log(&mut self, now: Moment) {
        let Some(site) = self.site else { return };
        let lead = self.log.time.saturating_since(site.at(now));
        if lead > STEP_MAX || (self.jump_since.is_some() && !lead.is_zero()) {
            self.site = Some(ClockReading(now, self.log.time));
            self.is_confirmed &= lead <= STEP_MAX;
        }
    }

    fn on_comparison(&mut self, now: Moment, comparison: ClockComparison) {
        // The leader's site time counts at any time. That of another peer counts only until this
        // node has a site time.
        let peer = match comparison.leader {
            None if self.site.is_none() => comparison.peer,
            leader => leader,
        };

        // A running node learns of a correction only from the log, so that its clock and its stored
        // timers move together.
        let known = self.log.corrections;
        if let Some(peer) = peer
            && (peer.corrections == known || (peer.corrections > known && self.site.is_none()))
        {
            self.start_window_end
                .get_or_insert(now.saturating_add(comparison.start_window.min(START_WINDOW)));
            if peer.corrections > self.log.corrections {
                self.log = SiteTime {
                    time: Timestamp(0),
                    ..peer
                };
                self.recent_skip = None;
            }
            self.site = Some(ClockReading(now, peer.time));
            self.is_confirmed = true;
            self.keep_up_with_log(now);
        }

        match (comparison.majority, comparison.median) {
            (MajorityTime::Time(majority), MajorityTime::Time(median)) => {
                self.follow(now, majority, median)
            }
            (MajorityTime::Unreported, _) => {
                self.uses_own_clock = true;
                self.site = None;
                self.jump_since = None;
                self.is_confirmed = false;
            }
            // Keep extrapolating the last result with the boot clock, which drifts by about a
            // second over several hours.
            _ => {}
        }
    }

    /// Follows the voters' clocks if they are close to the site time, or ahead of it at startup.
    /// Otherwise records a jump, and slews the site time if the clocks are only slightly behind.
    fn follow(&mut self, now: Moment, majority: Timestamp, median: Timestamp) {
        self.uses_own_clock = false;
        let start_window = if self.is_restart {
            START_WINDOW
        } else {
            Duration::ZERO
        };
        self.start_window_end
            .get_or_insert(now.saturating_add(start_window));

        let site = self.site.map_or(self.log.time, |site| site.at(now));
        let is_near = |time: &Timestamp| distance(*time, site) <= STEP_MAX;
        let after_start = (!self.is_confirmed && majority > site).then_some(majority);
        let clocks = after_start.unwrap_or(median);
        let previous_clocks = self.clocks.replace(ClockReading(now, clocks));

        // Once the site has run in holdover, only a correction may skip ahead. It keeps the
        // remaining time of the timers.
        let skip_to = if self.jump_since.is_none() {
            after_start
        } else {
            None
        };
        let near = [majority, median].into_iter().find(is_near);
        if let Some(time) = near.or(skip_to) {
            self.site = Some(ClockReading(now, time));
            self.is_confirmed = true;
            self.jump_since = None;
            return;
        }

        // The clocks have jumped. It is the same jump as before if they have advanced normally
        // since the previous comparison.
        let same_jump = previous_clocks.filter(|previous| {
            self.jump_since.is_some() && distance(previous.at(now), clocks) <= STEP_MAX
        });
        let lead = site.saturating_since(clocks);
        let slew = match same_jump {
            Some(previous) if lead <= SLEW_MAX => {
                lead.min(now.saturating_since(previous.0) / SLEW_DIVISOR)
            }
            _ => Duration::ZERO,
        };
        // A reading that is dated later holds the site time back by `slew`.
        self.site = Some(ClockReading(now.saturating_add(slew), site));
        if same_jump.is_none() {
            self.jump_since = Some(now);
        }
    }

    fn jump(&self, now: Moment) -> Option<ClockJump> {
        self.jump_since?;
        Some(ClockJump {
            clocks: self.clocks?.at(now),
            site: self.site?.at(now),
            corrections: self.log.corrections,
        })
    }

    /// Returns the current jump if the site should accept it now, without an administrator.
    fn jump_to_accept(&self, now: Moment) -> Option<ClockJump> {
        let jump = self.jump(now)?;
        let jump_age = now.saturating_since(self.jump_since?);
        let size = distance(jump.clocks, jump.site);

        let is_due = if jump.clocks > jump.site && self.is_starting(now) {
            jump_age >= START_ACCEPT_AFTER
        } else if jump.clocks > jump.site {
            jump_age >= size.clamp(ACCEPT_AFTER_MIN, ACCEPT_AFTER_MAX)
        } else {
            // The clocks contradict only the recent skip. They agree with every time that the site
            // recorded before it.
            jump_age >= UNDO_AFTER
                && size > SLEW_MAX
                && size <= self.undoable_skip().saturating_add(STEP_MAX)
        };
        is_due.then_some(jump)
    }

    /// Returns the site time. This node's own clock is used if it is within the tolerated skew,
    /// because it is more precise than a comparison.
    fn time(&self, now: Moment, own_clock: Timestamp) -> Option<Timestamp> {
        let site = self
            .site
            .map(|site| site.at(now))
            .or(self.uses_own_clock.then_some(own_clock))?;
        Some(if distance(own_clock, site) <= SKEW_MAX {
            own_clock
        } else {
            site
        })
    }

    fn stamp(&self, now: Moment, own_clock: Timestamp) -> SiteTime {
        // A log without a time belongs to a site that is being initialized, which has no other
        // node.
        let unknown = if self.log.time == Timestamp(0) {
            own_clock
        } else {
            own_clock.min(self.log.time)
        };
        SiteTime {
            corrections: self.log.corrections,
            time: self.time(now, own_clock).unwrap_or(unknown),
        }
    }
}

/// This node's view of the site time. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct SiteClock(Arc<Mutex<SiteTimeTracker>>);

impl SiteClock {
    /// Returns the site time, given this node's wall clock. Returns `own_clock` until other nodes
    /// have responded.
    pub fn now(&self, own_clock: Timestamp) -> Timestamp {
        self.0
            .lock()
            .time(boot_clock(), own_clock)
            .unwrap_or(own_clock)
    }

    /// Returns the disagreement between the majority's clocks and the site time, if there is one.
    pub fn jump(&self) -> Option<ClockJump> {
        self.0.lock().jump(boot_clock())
    }

    /// Returns the current jump if the site should accept it now, without an administrator.
    pub(crate) fn jump_to_accept(&self) -> Option<ClockJump> {
        self.0.lock().jump_to_accept(boot_clock())
    }

    /// Makes the next comparison follow clocks that are ahead, as after startup. Used at feature
    /// levels that have no log entry for time corrections.
    pub(crate) fn accept_forward(&self) {
        let mut tracker = self.0.lock();
        if tracker
            .jump(boot_clock())
            .is_some_and(|jump| jump.clocks > jump.site)
        {
            tracker.is_confirmed = false;
            tracker.jump_since = None;
        }
    }

    /// Records that the node starts with existing data. If no peer has the site time, the whole
    /// site has restarted.
    pub(crate) fn on_restart(&self) {
        self.0.lock().is_restart = true;
    }

    /// Returns whether the whole site has restarted recently, or may have.
    pub fn follows_site_restart(&self) -> bool {
        let tracker = self.0.lock();
        let now = boot_clock();
        tracker.is_restart && (tracker.site.is_none() || tracker.is_starting(now))
    }

    /// Returns the rest of the start window, to report to a peer.
    pub(crate) fn start_window(&self) -> Duration {
        self.0.lock().start_window(boot_clock())
    }

    /// Returns the timestamp for the leader's next entry. It does not exceed the log's time until
    /// the clocks of a majority are known.
    pub(crate) fn stamp(&self, own_clock: Timestamp) -> SiteTime {
        self.0.lock().stamp(boot_clock(), own_clock)
    }

    /// Returns the site time to report to a peer, if the clocks have confirmed it since startup.
    pub(crate) fn confirmed_time(&self) -> Option<SiteTime> {
        let tracker = self.0.lock();
        if !tracker.is_confirmed {
            return None;
        }

        let site = tracker.site?;
        Some(SiteTime {
            corrections: tracker.log.corrections,
            time: site.at(boot_clock()),
        })
    }

    /// Whether the other clocks are still unknown.
    pub(crate) fn is_unknown(&self) -> bool {
        let tracker = self.0.lock();
        tracker.clocks.is_none() && !tracker.uses_own_clock
    }

    /// Records a comparison that has just ended.
    pub(crate) fn on_comparison(&self, comparison: ClockComparison) {
        self.0.lock().on_comparison(boot_clock(), comparison);
    }

    /// Records the state machine's time after an entry.
    pub(crate) fn on_applied(&self, log: SiteTime) {
        self.0.lock().on_applied(boot_clock(), log);
    }

    /// Records the time of a snapshot. The distance to the previous entry is not a skip: the
    /// entries in between are missing.
    pub(crate) fn on_snapshot(&self, log: SiteTime) {
        let mut tracker = self.0.lock();
        tracker.log.time = Timestamp(0);
        tracker.recent_skip = None;
        tracker.on_applied(boot_clock(), log);
    }
}

/// Reads the boot clock. It includes the time during which the host is suspended, so resuming is
/// not a jump.
fn boot_clock() -> Moment {
    Moment(0).saturating_add(
        clock_gettime(ClockId::Boottime)
            .try_into()
            .unwrap_or_default(),
    )
}

#[cfg(test)]
#[path = "site_clock_tests.rs"]
mod tests;
