//! A node's heartbeat, election and lease timing, and the constraints between these values.
//!
//! ```text
//! |- heartbeat -|- heartbeat -|- heartbeat -|     a follower may miss two heartbeats and still receive the third
//! |-------------- election_min -------------|
//! |-------------- election_min -------------|~~~~~ random ~~~~~| election_max
//!
//! |- detect: election_max -|- wait: election_max -|- votes, first entry: heartbeat -|    the longest election
//!
//! |-- renew --|-- renew --|------------- the longest election -------------|             one renewal is in flight and the next is
//! |------------------------------- lease ----------------------------------|             lost, and the owner still keeps its segments
//!                                                          | write_timeout |             no write starts in the lease's last part
//!                                                                          |- guard -|   at least write_timeout + stall
//! ```
//!
//! Followers detect a leader crash within `election_max`. Each then waits a random time of up to
//! `election_max` before it requests votes. The votes and the first entry take less than a
//! heartbeat on any network that suits the heartbeat interval.
//!
//! The default lease does not cover two cases. First, a split vote costs another election round.
//! Segments then change owners safely, with no other effect. Second, a leader that can send but not
//! receive goes undetected until it stops sending. It stops `election_max` after the last response
//! that it received.
//!
//! Inconsistent values are rejected at startup, with the numbers in the message. Otherwise the
//! cluster would appear to work until its first fault.

use super::source::Table;
use super::values::{self, InvalidValue};
use humantime::format_duration as show;
use labkeeper_model::LeaseTerms;
use std::time::Duration;

/// Heartbeat, election and lease timing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// The interval between the leader's heartbeats.
    pub heartbeat: Duration,
    /// The lower bound of the randomized election timeout.
    pub election_min: Duration,
    /// The upper bound of the randomized election timeout.
    pub election_max: Duration,
    /// The interval between lease renewals.
    pub renew: Duration,
    /// How long a node may control devices without renewing its lease.
    pub lease: Duration,
    /// How long the other nodes wait after a lease has expired before they take over.
    pub guard: Duration,
    /// The longest time between sending a write and its effect on the device. It is also called
    /// `T_io`.
    pub write_timeout: Duration,
    /// The longest pause of the process between checking its clock and sending a write. It is also
    /// called `S`.
    pub stall: Duration,
    /// The maximum clock drift, in parts per million.
    pub drift_ppm: u32,
}

impl Default for Timing {
    /// The 60 ms heartbeat equals thirty round trips on a lab network, or six `fdatasync` calls on
    /// a slow disk. The other values follow from the constraints in the module documentation:
    ///
    /// - `election_min` is 3 x 60 ms = 180 ms, rounded up to 200 ms. `election_max` adds another
    ///   200 ms for randomization.
    /// - The longest election, 2 x 400 ms + 60 ms = 860 ms, fits into 1.5 s - 2 x 300 ms = 900 ms.
    ///   That leaves 40 ms for the disk.
    ///
    /// [`LeaseTerms`] explains the defaults of the lease.
    fn default() -> Self {
        let ms = Duration::from_millis;
        let LeaseTerms {
            renew,
            lease,
            guard,
            drift_ppm,
        } = LeaseTerms::default();
        Self {
            heartbeat: ms(60),
            election_min: ms(200),
            election_max: ms(400),
            renew,
            lease,
            guard,
            write_timeout: LeaseTerms::WRITE_TIMEOUT,
            stall: ms(200),
            drift_ppm,
        }
    }
}

/// The shortest heartbeat interval. With five nodes, 10 ms means 400 small messages per second at
/// the leader. One `fdatasync` on a slow disk also takes 10 ms.
const HEARTBEAT_MIN: Duration = Duration::from_millis(10);
/// The shortest renewal interval. Five nodes that renew every 50 ms add 100 log entries per second,
/// a tenth of what a slow disk can commit.
const RENEW_MIN: Duration = Duration::from_millis(50);
/// The shortest `write_timeout` or `stall`. It equals one time slice of a busy scheduler.
const STALL_MIN: Duration = Duration::from_millis(10);
/// The smallest drift bound. Time synchronization slews a clock by up to 500 ppm, and the crystal
/// adds another 100 ppm.
const DRIFT_PPM_MIN: u32 = 1_000;

/// A violated constraint: the key to change, and the reason.
type TimingConflict = (&'static str, InvalidValue);

fn conflict(
    key: &'static str,
    message: String,
    remedy: impl Into<String>,
) -> Result<(), TimingConflict> {
    Err((key, InvalidValue::new(message, remedy)))
}

impl Timing {
    /// Parses `[timing]`. Omitted keys get their defaults.
    pub(super) fn read(table: Option<&Table<'_>>) -> Self {
        let default = Self::default();
        let Some(table) = table else { return default };

        let time = |key, default| table.get(key, values::duration).unwrap_or(default);
        let election = table.get("election_timeout", values::list(values::duration));
        let drift_range = i64::from(DRIFT_PPM_MIN)..=i64::from(LeaseTerms::DRIFT_PPM_MAX);
        let drift_ppm = table
            .get("drift_ppm", values::integer_in(drift_range))
            .and_then(|ppm| u32::try_from(ppm).ok());

        let timing = Self {
            heartbeat: time("heartbeat", default.heartbeat),
            renew: time("renew", default.renew),
            lease: time("lease", default.lease),
            guard: time("guard", default.guard),
            write_timeout: time("write_timeout", default.write_timeout),
            stall: time("stall", default.stall),
            drift_ppm: drift_ppm.unwrap_or(default.drift_ppm),
            ..default
        };
        let timing = match election.as_deref() {
            None => timing,
            Some([min, max]) => Self {
                election_min: *min,
                election_max: *max,
                ..timing
            },
            Some(other) => {
                let message = format!("takes two durations, not {}", other.len());
                table.error(
                    "election_timeout",
                    InvalidValue::new(message, "write it like [\"200ms\", \"400ms\"]"),
                );
                return default;
            }
        };

        if let Err((key, invalid)) = timing.check() {
            table.error(key, invalid);
        }
        timing
    }

    /// Returns the lease terms of this node's sessions.
    pub const fn terms(&self) -> LeaseTerms {
        LeaseTerms {
            renew: self.renew,
            lease: self.lease,
            guard: self.guard,
            drift_ppm: self.drift_ppm,
        }
    }

    /// Returns the longest time from a leader crash to the new leader's first entry, assuming no
    /// split vote.
    pub const fn longest_election(&self) -> Duration {
        self.election_max
            .saturating_mul(2)
            .saturating_add(self.heartbeat)
    }

    /// Returns the lease time that remains when one renewal is in flight and the next is lost.
    pub const fn lease_window(&self) -> Duration {
        self.lease.saturating_sub(self.renew.saturating_mul(2))
    }

    /// Returns a warning if the lease does not cover an election plus a disk sync that takes
    /// `sync`.
    pub fn slow_disk_warning(&self, sync: Duration) -> Option<String> {
        let needed = self.longest_election().saturating_add(sync);
        let window = self.lease_window();
        (needed > window).then(|| {
            format!(
                "the disk took {sync:.1?} to sync 4 KiB: an election plus a sync, {} + {sync:.1?}, exceeds lease - 2 x renew = {}, so \
                 owners may lose their segments in an election; use a faster disk, or a longer lease",
                show(self.longest_election()),
                show(window)
            )
        })
    }

    /// Checks the constraints between the values. An error names the key to change.
    fn check(&self) -> Result<(), TimingConflict> {
        self.check_election()?;
        self.check_guard()?;
        self.check_lease()
    }

    fn check_election(&self) -> Result<(), TimingConflict> {
        let Self {
            heartbeat,
            election_min,
            election_max,
            ..
        } = *self;

        if heartbeat < HEARTBEAT_MIN {
            let message = format!(
                "{} is shorter than {}",
                show(heartbeat),
                show(HEARTBEAT_MIN)
            );
            return conflict(
                "heartbeat",
                message,
                "choose a longer one; the default is \"60ms\"",
            );
        }

        let three_heartbeats = heartbeat.saturating_mul(3);
        if election_min < three_heartbeats {
            let message = format!(
                "{} is shorter than 3 x heartbeat = {}: two lost messages would depose a leader",
                show(election_min),
                show(three_heartbeats)
            );
            return conflict(
                "election_timeout",
                message,
                format!(
                    "raise the minimum to {} or more, or shorten heartbeat",
                    show(three_heartbeats)
                ),
            );
        }

        let election_max_floor = election_min.saturating_add(heartbeat);
        if election_max < election_max_floor {
            let min = show(election_min);
            let max = show(election_max);
            let message = format!(
                "{max} is shorter than {min} + {} = {}: candidates would request votes at the same time and split the vote",
                show(heartbeat),
                show(election_max_floor)
            );
            return conflict(
                "election_timeout",
                message,
                format!("raise the maximum to {} or more", show(election_max_floor)),
            );
        }

        Ok(())
    }

    fn check_guard(&self) -> Result<(), TimingConflict> {
        let Self {
            guard,
            write_timeout,
            stall,
            ..
        } = *self;

        for (key, time) in [("write_timeout", write_timeout), ("stall", stall)] {
            if time < STALL_MIN {
                let message = format!("{} is shorter than {}", show(time), show(STALL_MIN));
                return conflict(
                    key,
                    message,
                    "choose a longer one; the default is \"200ms\"",
                );
            }
        }

        let guard_min = write_timeout.saturating_add(stall);
        if guard < guard_min {
            let message = format!(
                "{} is shorter than write_timeout + stall = {} + {} = {}: a late write could arrive after a takeover",
                show(guard),
                show(write_timeout),
                show(stall),
                show(guard_min)
            );
            return conflict(
                "guard",
                message,
                format!("raise it to {} or more", show(guard_min)),
            );
        }

        if guard > LeaseTerms::TIME_MAX {
            let message = format!(
                "{} is longer than {}",
                show(guard),
                show(LeaseTerms::TIME_MAX)
            );
            return conflict(
                "guard",
                message,
                "choose a shorter one; the default is \"400ms\"",
            );
        }

        Ok(())
    }

    fn check_lease(&self) -> Result<(), TimingConflict> {
        let Self {
            heartbeat,
            election_max,
            renew,
            lease,
            write_timeout,
            ..
        } = *self;

        if renew < RENEW_MIN {
            let message = format!("{} is shorter than {}", show(renew), show(RENEW_MIN));
            return conflict(
                "renew",
                message,
                "choose a longer one; the default is \"300ms\"",
            );
        }

        if lease > LeaseTerms::TIME_MAX {
            let message = format!(
                "{} is longer than {}",
                show(lease),
                show(LeaseTerms::TIME_MAX)
            );
            return conflict(
                "lease",
                message,
                "choose a shorter one; the default is \"1.5s\"",
            );
        }

        let two_renewals = renew.saturating_mul(2);
        let election = self.longest_election();
        if self.lease_window() < election {
            let needed = two_renewals.saturating_add(election);
            let two_elections = election_max.saturating_mul(2);
            let message = format!(
                "{} is shorter than 2 x renew + 2 x election_max + heartbeat = {} + {} + {} = {}: owners would lose their segments in an election",
                show(lease),
                show(two_renewals),
                show(two_elections),
                show(heartbeat),
                show(needed)
            );
            return conflict(
                "lease",
                message,
                format!(
                    "raise it to {} or more, or shorten renew or election_timeout",
                    show(needed)
                ),
            );
        }

        let reserved = two_renewals.saturating_add(write_timeout);
        if lease <= reserved {
            let message = format!(
                "no write starts in the last {} of a lease, and 2 x renew + write_timeout = {} uses up the lease of {}",
                show(write_timeout),
                show(reserved),
                show(lease)
            );
            return conflict(
                "write_timeout",
                message,
                "shorten it, or lengthen the lease",
            );
        }

        Ok(())
    }
}

#[cfg(test)]
#[path = "timing_tests.rs"]
mod tests;
