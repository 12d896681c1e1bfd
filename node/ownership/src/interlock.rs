//! The segment owner's evaluation of one interlock. Turns the evaluated requirement into a verdict,
//! and derives its consequences. The module does no I/O, and the caller supplies the time.
//!
//! ```text
//!              holds                            violated, or indeterminate
//!   unknown ──────────► healthy ──────────────────────────────────────────────────► tripped
//!      │                   ▲   holds for RECOVERY_DELAY, and the trip is committed     │
//!      │                   └───────────────────────────────────────────────────────────┤
//!      │  violated: at once; indeterminate: after the grace period                     │
//!      └───────────────────────────────────────────────────────────────────────────────┘
//! ```
//!
//! Every ownership begins in the **unknown** state, because the devices have not been read yet.
//! Commands wait for the verdict. Only a latch forces safe values, and no trip is reported, because
//! a takeover by itself is not a trip.
//!
//! An interlock with a delay is **pending** instead of tripped until the delay has run out. It
//! forces nothing, and commands wait. It is healthy again when the requirement has held for
//! [`RECOVERY_DELAY`]. A new owner continues the delay from the replicated state.
//!
//! **A trip is never lost.** It takes effect at once, and stays until it is recorded in the
//! replicated state. So even a momentary violation latches a `protect` interlock, which then needs
//! a reset. Recovery takes [`RECOVERY_DELAY`]. A flapping input therefore costs at most two log
//! entries per second, and does not make a valve flap.
//!
//! The replicated state handles latching, resets and defeats, and is passed in as a
//! [`RecordedInterlock`]. This module knows nothing of expressions or devices.

use crate::Moment;
use crate::interlock_delay::Delay;
use labkeeper_machine::interlocks::{InterlockState, Verdict as ReportedVerdict};
use labkeeper_model::site::{FirstReading, InterlockSpec, InterlockStage, SiteSpec};
use labkeeper_model::{Name, Timestamp};
use std::time::Duration;

/// How long a requirement must hold again before the interlock counts as healthy. It equals two
/// default poll intervals.
pub const RECOVERY_DELAY: Duration = Duration::from_secs(1);
/// The shortest grace period, in which a new owner must read the requirement's inputs before the
/// interlock trips. The interlock's `max_age` is used instead if it is longer.
const GRACE_MIN: Duration = FirstReading::WAIT_MIN;

/// The result of evaluating an interlock's requirement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Requirement {
    Holds,
    /// The requirement does not hold. Contains the reason.
    Violated(String),
    /// An input is missing, bad or too old. Contains a description of it.
    Indeterminate(String),
}

/// The owner's verdict on an interlock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The inputs have not been read yet.
    Unknown,
    /// The requirement holds.
    Healthy,
    /// The requirement is violated or indeterminate, but the delay has not run out. Contains the
    /// reason.
    Pending(String),
    /// The requirement is violated or indeterminate. Contains the reason.
    Tripped(String),
}

/// An interlock's status as recorded in the replicated state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecordedInterlock {
    /// Whether the last report under this ownership was a trip; `None` if there has been no report.
    pub tripped: Option<bool>,
    /// Whether the last report under this ownership was that the delay runs.
    pub is_pending: bool,
    /// Whether the interlock is waiting for a user to reset it.
    pub is_latched: bool,
    /// Whether a user has defeated (bypassed) the interlock.
    pub is_defeated: bool,
}

/// The state of one interlock under one ownership.
#[derive(Clone, Debug)]
pub struct Interlock {
    stage: InterlockStage,
    /// From this time on, an indeterminate requirement counts as a trip.
    grace_until: Moment,
    verdict: Verdict,
    /// Since when the requirement has held continuously.
    steady_since: Option<Moment>,
    delay: Delay,
}

impl Interlock {
    /// Creates the state of an interlock at the start of an ownership.
    pub fn new(spec: &InterlockSpec, now: Moment) -> Self {
        let grace_until = Self::grace_end(spec.max_age, now);
        Self {
            stage: spec.stage,
            grace_until,
            verdict: Verdict::Unknown,
            steady_since: None,
            delay: Delay::new(spec.delay, now),
        }
    }

    /// Creates the state of an interlock that continues the delay of the `stored` one. `time` is
    /// the site time at `now`.
    pub fn resume(
        spec: &InterlockSpec,
        stored: &InterlockState,
        time: Timestamp,
        now: Moment,
    ) -> Self {
        let mut interlock = Self::new(spec, now);
        let used = stored.delay_used_at(spec.delay, time);
        let was_unmet = matches!(
            stored.verdict,
            Some(ReportedVerdict::Pending { .. } | ReportedVerdict::Tripped { .. })
        );
        interlock.delay.resume(used, was_unmet);

        // The inputs may have recovered, so the owner waits for them. But all owners together get
        // only one grace period beyond the delay. Otherwise takeovers could postpone the trip.
        let overdue = used.saturating_sub(spec.delay);
        let grace = interlock.grace_until.saturating_since(now);
        interlock.grace_until = now.saturating_add(grace.saturating_sub(overdue));

        interlock
    }

    /// Returns the end of a grace period that begins at `now`.
    pub fn grace_end(max_age: Duration, now: Moment) -> Moment {
        now.saturating_add(max_age.max(GRACE_MIN))
    }

    /// Applies a changed configuration that has the same requirement.
    pub const fn reconfigure(&mut self, spec: &InterlockSpec) {
        self.stage = spec.stage;
        self.delay.set_length(spec.delay);
    }

    /// Records that an input is missing because its device is restarting. As after a takeover, a
    /// healthy interlock is then unknown until `grace_until`. A tripped or latched one keeps
    /// forcing its tags.
    pub fn await_inputs(&mut self, grace_until: Moment, record: RecordedInterlock) {
        if self.verdict == Verdict::Healthy && !record.is_latched {
            self.verdict = Verdict::Unknown;
            self.grace_until = grace_until;
        }
    }

    /// Updates the verdict with a new evaluation of the requirement.
    pub fn handle(&mut self, requirement: Requirement, record: RecordedInterlock, now: Moment) {
        match requirement {
            Requirement::Violated(reason) => self.handle_unmet(reason, now),
            Requirement::Indeterminate(reason) => {
                // Inputs that have not been read yet are no fault, or every takeover would trip. An
                // input that is lost after a verdict gets no grace period.
                if self.verdict != Verdict::Unknown || now >= self.grace_until {
                    self.handle_unmet(reason, now);
                }
            }
            Requirement::Holds => self.handle_met(record, now),
        }
    }

    /// Returns whether only the delay keeps the interlock from tripping. Commands then wait, and
    /// writes that have begun go on. Pass a freshly evaluated requirement.
    pub fn is_pending(
        &self,
        requirement: &Requirement,
        record: RecordedInterlock,
        now: Moment,
    ) -> bool {
        // A latched interlock blocks until it is reset, so waiting for the delay would not help.
        if record.is_latched {
            return false;
        }

        match self.verdict {
            Verdict::Pending(_) => true,
            // The verdict follows the requirement only at the next evaluation.
            Verdict::Healthy => *requirement != Requirement::Holds && !self.delay.has_run_out(now),
            Verdict::Unknown | Verdict::Tripped(_) => false,
        }
    }

    pub const fn verdict(&self) -> &Verdict {
        &self.verdict
    }

    /// Returns whether the verdict must be reported, because it is not yet recorded in the
    /// replicated state.
    pub const fn differs_from(&self, record: RecordedInterlock) -> bool {
        match self.verdict {
            Verdict::Unknown => false,
            Verdict::Healthy => !matches!(record.tripped, Some(false)) || record.is_pending,
            Verdict::Pending(_) => !record.is_pending,
            Verdict::Tripped(_) => !matches!(record.tripped, Some(true)),
        }
    }

    /// Returns whether the interlock's tags must be forced to their safe values.
    pub const fn forces(&self, record: RecordedInterlock) -> bool {
        let has_tripped = matches!(self.verdict, Verdict::Tripped(_)) || record.is_latched;
        self.stage.forces_safe() && has_tripped && !record.is_defeated
    }

    /// Returns whether the tags are being forced before the replicated state shows why.
    pub const fn forces_unrecorded(&self, record: RecordedInterlock) -> bool {
        self.forces(record) && self.differs_from(record) && !record.is_latched
    }

    fn handle_unmet(&mut self, reason: String, now: Moment) {
        self.steady_since = None;
        self.delay.run(now);

        // Each verdict keeps its first cause.
        match self.verdict {
            Verdict::Tripped(_) => {}
            _ if self.delay.has_run_out(now) => self.verdict = Verdict::Tripped(reason),
            Verdict::Pending(_) => {}
            Verdict::Unknown | Verdict::Healthy => self.verdict = Verdict::Pending(reason),
        }
    }

    fn handle_met(&mut self, record: RecordedInterlock, now: Moment) {
        self.delay.stop(now);

        let since = *self.steady_since.get_or_insert(now);
        let is_steady = now.saturating_since(since) >= RECOVERY_DELAY;
        let is_healthy = match self.verdict {
            // Nothing has tripped under this verdict, so there is no recovery to wait for.
            Verdict::Unknown | Verdict::Healthy => true,
            Verdict::Pending(_) => is_steady,
            // A recovery before the trip is committed would lose the trip, and with it the latch.
            Verdict::Tripped(_) => is_steady && record.tripped == Some(true),
        };
        if is_healthy {
            self.verdict = Verdict::Healthy;
        }
    }
}

/// Returns why an interlock blocks writes to its tags right now, or `None` if it does not. Pass a
/// freshly evaluated requirement, so that no write can slip through between two regular
/// evaluations.
pub fn block_reason(
    verdict: &Verdict,
    requirement: &Requirement,
    record: RecordedInterlock,
) -> Option<String> {
    if record.is_defeated {
        return None;
    }

    match (requirement, verdict) {
        (Requirement::Violated(reason) | Requirement::Indeterminate(reason), _) => {
            Some(reason.clone())
        }
        (Requirement::Holds, Verdict::Tripped(reason)) => Some(format!("tripped: {reason}")),
        (Requirement::Holds, Verdict::Pending(reason)) => Some(format!("pending: {reason}")),
        (Requirement::Holds, Verdict::Unknown) => {
            Some("its state has been unknown since the segment was taken over".into())
        }
        (Requirement::Holds, Verdict::Healthy) if record.is_latched => {
            Some("it has tripped and was not reset".into())
        }
        (Requirement::Holds, Verdict::Healthy) => None,
    }
}

/// Returns the interlocks that a segment's owner evaluates, with their names. All tags of an
/// interlock are in one segment.
pub fn of_segment<'a>(
    site: &'a SiteSpec,
    segment: &'a str,
) -> impl Iterator<Item = (&'a Name, &'a InterlockSpec)> {
    site.interlocks.iter().filter(move |(_, spec)| {
        spec.tags
            .first()
            .is_some_and(|tag| tag.segment() == segment)
    })
}

#[cfg(test)]
#[path = "interlock_tests.rs"]
mod tests;
