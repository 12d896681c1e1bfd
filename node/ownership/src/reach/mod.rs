//! Decides when a node checks its path to a segment's instruments, and when it reports how many of
//! them it reaches (ADR 0061).
//!
//! ```text
//!   owner:    a device stops responding --> check --> fewer than half are reached --> report --+
//!   standby:  check every 5 s, and at once when the owner has reported <-----------------------+
//!                 \__ report if the result has changed, or if the owner needs a successor
//! ```
//!
//! The owner and the standbys use the same check, so a device that is switched off or hangs looks
//! the same to all of them. The state machine decides whether the segment moves. A report is
//! repeated until the replicated state shows it, and not after that.

mod failure;
mod owner;
mod paths;
#[cfg(test)]
mod reach_tests;

use crate::Moment;
use failure::Failure;
use labkeeper_machine::{PathView, ReachView};
use labkeeper_model::{Epoch, Name};
use owner::OwnerReach;
use paths::Paths;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How often to call [`SegmentReach::update`]. A move waits for three such calls, which is an
/// eighth of its time.
pub const UPDATE_EVERY: Duration = Duration::from_millis(100);
/// The interval of routine checks. Each sends two packets to a device, which is a tenth of the
/// default polling.
const CHECK_EVERY: Duration = Duration::from_secs(5);
/// The pause between the checks of an owner that misses its devices, and between its reports. A
/// commit takes less, even with an election.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The pause before a standby confirms a changed result. It exceeds [`RETRY_AFTER`] plus one check.
/// The owner therefore notices first that a device was switched on, and keeps the segment.
const CONFIRM_AFTER: Duration = Duration::from_secs(2);

/// How many of a segment's instruments a node reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReachCount {
    pub reached: u32,
    pub total: u32,
}

impl ReachCount {
    fn of(instruments: &[Instrument], is_reached: impl Fn(&Instrument) -> bool) -> Self {
        // A site has at most 100,000 tags, so it has at most that many devices.
        let count = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
        Self {
            reached: count(
                instruments
                    .iter()
                    .filter(|instrument| is_reached(instrument))
                    .count(),
            ),
            total: count(instruments.len()),
        }
    }

    /// Returns whether fewer than half are reached. Returns `false` for a segment without
    /// instruments.
    pub fn is_poor(self) -> bool {
        u64::from(self.reached) * 2 < u64::from(self.total)
    }
}

/// An instrument's answer to a check, from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Answer {
    Missing,
    /// The host refuses a connection. Its server is not running, or is busy with another
    /// connection.
    Refused,
    /// The server would accept a connection.
    Accepted,
}

/// The answers of all instruments that can be checked.
pub type Answers = BTreeMap<Name, Answer>;

/// What a check can show about an instrument.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coverage {
    /// The whole path that differs between nodes.
    Complete,
    /// The path, but not the login that follows. That can fail for one node alone.
    WithoutLogin,
    /// Nothing. Only the owner can find out whether it reaches the instrument.
    Nothing,
}

/// The state of the owner's communication with an instrument, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Contact {
    Responding,
    /// The owner is connecting, or has had a single error.
    Waiting,
    /// Requests get no response.
    Silent,
    /// Attempts to connect fail.
    Disconnected,
}

/// A device to which a node can lose its path.
#[derive(Clone, Debug)]
pub struct Instrument {
    pub name: Name,
    pub coverage: Coverage,
    /// The timeout of one request.
    pub timeout: Duration,
    /// Ignored on a standby.
    pub contact: Contact,
}

/// Identifies a check, so that the answers to an outdated one are ignored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CheckId(u64);

/// A reach report for the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Report {
    pub count: ReachCount,
    /// `None` on a standby, and on an owner that has a path but no control. Good reach with an
    /// epoch confirms that the owner works.
    pub epoch: Option<Epoch>,
}

/// The work that the caller must start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Actions {
    /// Check the instruments, and pass the result to [`SegmentReach::handle_answers`].
    pub check: Option<CheckId>,
    pub report: Option<Report>,
}

/// The schedule of one segment's checks.
#[derive(Clone, Debug, Default)]
struct Checks {
    id: CheckId,
    due: Option<Moment>,
    /// The answers that have not been evaluated yet.
    answers: Option<Answers>,
}

impl Checks {
    /// Abandons the current check, and sets the time of the next one.
    fn schedule(&mut self, due: Option<Moment>) {
        *self = Self {
            id: CheckId(self.id.0.wrapping_add(1)),
            due,
            answers: None,
        };
    }

    /// Makes the next check start by this time at the latest.
    fn bring_forward(&mut self, latest: Moment) {
        self.due = self.due.map(|due| due.min(latest));
    }

    fn start_if_due(&mut self, now: Moment) -> Option<CheckId> {
        if self.due.is_none_or(|due| now < due) {
            return None;
        }

        self.schedule(Some(now.saturating_add(CHECK_EVERY)));
        Some(self.id)
    }
}

/// One node's reach of one segment, across changes of the owner.
#[derive(Clone, Debug, Default)]
pub struct SegmentReach {
    checks: Checks,
    /// The epoch at the last update.
    epoch: Option<Epoch>,
    owner: OwnerReach,
    paths: Paths,
    failure: Option<Failure>,
    /// On a standby, whether the owner's reach was poor at the last update. It stays set on a
    /// successor until the instruments respond.
    follows_poor_owner: bool,
    was_requested: bool,
    /// Whether this standby's previous check found poor reach.
    was_poor: Option<bool>,
}

impl SegmentReach {
    /// Records the result of a check. The next update evaluates it.
    pub fn handle_answers(&mut self, check: CheckId, answers: Answers) {
        if check == self.checks.id {
            self.paths.answers = Some(answers.clone());
            self.checks.answers = Some(answers);
        }
    }

    /// Returns whether a check only has to confirm a standby's good path while the owner works. It
    /// can then use a weaker test.
    pub fn is_check_routine(&self, view: &ReachView) -> bool {
        self.was_poor == Some(false)
            && !view.is_owner_poor()
            && !view.has_reported_poor()
            && !self.paths.needs_full_check()
    }

    /// Compares this node's findings with the replicated state. Call it only while the node has a
    /// session.
    pub fn update(&mut self, view: &ReachView, instruments: &[Instrument], now: Moment) -> Actions {
        if self.epoch != Some(view.epoch) {
            self.epoch = Some(view.epoch);
            self.owner = OwnerReach::default();
            self.was_requested = false;
            self.was_poor = None;
            self.paths.start_epoch();

            // The new owner connects first. A device with a single socket would refuse it during a
            // check.
            let is_standby = view.owner.is_some() && !view.is_owner;
            self.checks
                .schedule(is_standby.then(|| now.saturating_add(RETRY_AFTER)));
        }

        let report = if view.is_owner {
            self.update_owner(view, instruments, now)
        } else {
            self.update_standby(view, instruments, now)
        };
        Actions {
            check: self.checks.start_if_due(now),
            report,
        }
    }

    /// Returns the instruments without a path, if they must be reported. Call it after each
    /// [`Self::update`], with a view of the same state.
    pub fn update_paths(
        &mut self,
        view: &PathView,
        is_owner: bool,
        instruments: &[Instrument],
        now: Moment,
    ) -> Option<BTreeSet<Name>> {
        if is_owner {
            let lost = self.owner.without_path();
            self.paths.update_owner(view, lost, &mut self.checks, now)
        } else {
            self.paths
                .update_standby(view, instruments, &mut self.checks, now)
        }
    }

    fn update_owner(
        &mut self,
        view: &ReachView,
        instruments: &[Instrument],
        now: Moment,
    ) -> Option<Report> {
        let count = self.owner.update(instruments, &mut self.checks, now)?;

        let responding = ReachCount::of(instruments, |instrument| {
            instrument.contact == Contact::Responding
        });
        let is_working = !count.is_poor() && !responding.is_poor();
        let logged_in = ReachCount::of(instruments, |instrument| {
            instrument.coverage != Coverage::WithoutLogin
                || matches!(instrument.contact, Contact::Responding | Contact::Silent)
        });
        // The other instruments would not respond to any node, such as the units behind a gateway
        // that are switched off.
        let has_control =
            is_working || (!count.is_poor() && !logged_in.is_poor() && responding.reached > 0);

        self.follows_poor_owner &= !is_working;
        self.failure = count
            .is_poor()
            .then(|| Failure::new(self.owner.lost(), view, !self.follows_poor_owner));

        // Nodes that have failed, and a drain that waits for this takeover, need to know that this
        // owner works.
        let is_drain_waiting = has_control && view.is_takeover_partial;
        let are_failed_nodes_waiting = is_working && !view.poor_nodes.is_empty();
        let must_confirm =
            !view.is_owner_confirmed && (is_drain_waiting || are_failed_nodes_waiting);
        if !must_confirm && !is_news(count, view) {
            return None;
        }

        let epoch = (has_control || count.is_poor()).then_some(view.epoch);
        let may_report = self.owner.take_report_slot(now);
        may_report.then_some(Report { count, epoch })
    }

    fn update_standby(
        &mut self,
        view: &ReachView,
        instruments: &[Instrument],
        now: Moment,
    ) -> Option<Report> {
        // Any usable node gets a segment without an owner, so a check would decide nothing.
        view.owner?;
        self.schedule_standby_check(view, now);

        let answers = self.checks.answers.take()?;
        let is_repaired = self
            .failure
            .as_ref()
            .is_some_and(|failure| failure.is_repaired(&answers));
        if is_repaired {
            self.failure = None;
        }

        let is_owner_poor = view.is_owner_poor();
        // While the owner is connected, a device that allows only one connection refuses the next.
        let needed = if is_owner_poor {
            Answer::Accepted
        } else {
            Answer::Refused
        };
        let count = ReachCount::of(instruments, |Instrument { name, .. }| {
            answers.get(name).is_none_or(|answer| *answer >= needed)
                && self
                    .failure
                    .as_ref()
                    .is_none_or(|failure| !failure.includes(name))
        });

        let was_poor = self.was_poor.unwrap_or(view.has_reported_poor());
        let is_repeated = was_poor == count.is_poor();
        self.was_poor = Some(count.is_poor());

        let is_offer = view.is_requested && !count.is_poor();
        if !is_news(count, view) && !is_offer {
            return None;
        }

        self.checks
            .schedule(Some(now.saturating_add(CONFIRM_AFTER)));
        let needs_confirmation = count.is_poor() || is_owner_poor;
        (is_repeated || !needs_confirmation).then_some(Report { count, epoch: None })
    }

    /// Schedules a standby's next check after a change in the replicated state.
    fn schedule_standby_check(&mut self, view: &ReachView, now: Moment) {
        let is_owner_poor = view.is_owner_poor();
        if self.follows_poor_owner && !is_owner_poor {
            self.checks.schedule(Some(now.saturating_add(RETRY_AFTER)));
        }
        self.follows_poor_owner = is_owner_poor;

        if view.is_requested && !self.was_requested {
            self.checks.schedule(Some(now));
        }
        self.was_requested = view.is_requested;

        let Some(failure) = &mut self.failure else {
            return;
        };
        let is_outdated = failure.is_outdated(view, now);
        if is_outdated {
            self.failure = None;
            self.was_poor = Some(false);
            self.checks.schedule(Some(now));
        }
    }
}

/// Returns whether a count would change placement's view of this node. A node without a report
/// counts as reaching its devices.
fn is_news(count: ReachCount, view: &ReachView) -> bool {
    count.is_poor() != view.has_reported_poor()
        || view
            .report
            .is_some_and(|report| report.is_poor() && report.total != count.total)
}
