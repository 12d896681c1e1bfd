//! Detects chattering: an alarm that is raised and cleared repeatedly.
//!
//! ```text
//!            three cycles in a minute                     no cycle for two minutes
//!   quiet ----------------------------> an episode -------------------------------> quiet
//! ```
//!
//! During an episode the alarm is shown as active throughout and is not announced again. The
//! alarm journal counts the cycles instead of listing them. It gets one row a minute, averaged from
//! the start of the episode and including the rows of the first cycles. So an hour of chattering
//! takes 60 rows, however fast the alarm cycles.
//!
//! `step/merging.rs` has the events that end an episode early.
//!
//! In one cycle, the condition becomes active and ends again, each time after the configured delay.
//! (The threshold of three cycles in a minute is Inductive Automation's definition.)

use labkeeper_model::Timestamp;
use std::time::Duration;

/// The number of cycles within a [`CHATTER_PERIOD`] that start an episode.
pub const CHATTER_CYCLES: usize = 3;
/// The window in which cycles are counted. It is also the time that each journal row of an episode
/// covers.
pub const CHATTER_PERIOD: Duration = Duration::from_secs(60);
/// An episode ends after this long without a cycle. It is two periods, because an owner reports a
/// chattering alarm once a period, and one late report must not end the episode.
pub const CHATTER_QUIET_TIME: Duration = Duration::from_secs(120);

/// Tracks how often an alarm is raised and cleared.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Chatter {
    /// When the cycles of the last period ended, oldest first; at most [`CHATTER_CYCLES`].
    pub recent: Vec<Timestamp>,
    /// The current episode.
    pub episode: Option<Episode>,
    /// The total number of cycles, including those that a delay hid.
    pub total: u64,
    /// The number of conditions that ended within their on-delay, or within two seconds after it.
    pub fleeting: u64,
}

/// A period in which an alarm chatters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Episode {
    /// When the first cycle ended.
    pub began: Timestamp,
    /// When the latest cycle ended.
    pub last: Timestamp,
    /// The number of cycles that no journal row has counted yet.
    pub cycles: u32,
    /// The number of journal rows that the episode has used.
    pub rows: u32,
    /// Whether the owner last reported the condition as active.
    pub active: bool,
    /// The severity when the condition was last active.
    pub severity: u8,
}

impl Chatter {
    /// Records the end of a cycle, and returns whether there are now enough recent cycles to start
    /// an episode.
    pub(crate) fn record_cycle(&mut self, now: Timestamp) -> bool {
        self.total = self.total.saturating_add(1);
        self.recent
            .retain(|ended| now.saturating_since(*ended) < CHATTER_PERIOD);
        self.recent.push(now);

        let excess = self.recent.len().saturating_sub(CHATTER_CYCLES);
        self.recent.drain(..excess);

        self.recent.len() >= CHATTER_CYCLES
    }

    /// Returns whether a cycle ended within the last period.
    pub(crate) fn has_recent_cycle(&self, now: Timestamp) -> bool {
        self.recent
            .last()
            .is_some_and(|ended| now.saturating_since(*ended) < CHATTER_PERIOD)
    }

    /// Starts an episode with `cycles` uncounted cycles.
    pub(crate) fn begin_episode(
        &mut self,
        now: Timestamp,
        cycles: u32,
        active: bool,
        severity: u8,
    ) {
        // Each earlier cycle of the episode has used two rows, and the current occurrence one: 2 x
        // 2 + 1 = 5 at the third cycle.
        let earlier = u32::try_from(self.recent.len().saturating_sub(1)).unwrap_or(u32::MAX);
        let began = self.recent.first().copied().unwrap_or(now);

        self.episode = Some(Episode {
            began,
            last: now,
            cycles,
            rows: earlier.saturating_mul(2).saturating_add(1),
            active,
            severity,
        });
        self.recent.clear();
    }
}

impl Episode {
    /// Returns when the next journal row may be written; `None` if there are no cycles to count.
    pub fn row_due(&self) -> Option<Timestamp> {
        (self.cycles > 0).then(|| {
            self.began
                .saturating_add(CHATTER_PERIOD.saturating_mul(self.rows))
        })
    }

    /// Returns when the episode ends if no further cycle occurs.
    pub fn ends_at(&self) -> Timestamp {
        self.last.saturating_add(CHATTER_QUIET_TIME)
    }

    pub(crate) fn count(&mut self, cycles: u32, now: Timestamp) {
        self.cycles = self.cycles.saturating_add(cycles);
        self.last = now;
    }
}
