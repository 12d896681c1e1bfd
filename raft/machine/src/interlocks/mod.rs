//! The replicated state of interlocks: the owners' verdicts, the latches, and the operators' resets
//! and defeats.
//!
//! ```text
//!               the owner's first report under its epoch
//!   unknown ────────────────────────────┬─────────────► healthy ◄──────────┐
//!      ▲                                └─────────────► tripped            │ reset, by an operator
//!      │  new owner, new configuration                     │               │
//!      └────────────── (from anywhere) ◄──────             ▼               │
//!                                        healthy again:  permit, interlock: healthy
//!                                                        protect: latched ─┘
//!   with a delay:    healthy ◄──► pending ── the delay has run out ──► tripped
//!   independently:   enforced ── defeat, for at most a day ──► defeated ── expired or ended ──► enforced
//! ```
//!
//! The owner of an interlock's tags evaluates it, forces the tags to their safe values, and checks
//! it before each write. So an interlock works even without a leader. This module stores what must
//! outlive the owner: the last verdict, the used part of the delay, the latch and the defeat. It
//! also checks interlocks at commit, so that a command that cannot be executed is rejected at once.
//! An interlock in the unknown state blocks writes, but does not latch or raise an alarm, because a
//! takeover is not a trip. From feature level 5 on, commands wait for its verdict. They also wait
//! for a pending interlock.
//!
//! An interlock protects equipment from mistakes. It is not a safety system. This module evaluates
//! no expressions.

mod defeat;
mod delay;
mod report;
mod unfinished;
mod view;

pub use view::{InterlockStatus, InterlockView};

use crate::cluster::time_correction::TimeStep;
use crate::reply::{Effect, Rejection, Reply};
use crate::{Machine, RequestOrigin};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{Epoch, Name, NodeId, TagPath, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Maximum duration of a defeat. A defeat that is needed for longer must be renewed each day.
pub const DEFEAT_MAX: Duration = Duration::from_secs(24 * 3_600);

/// The interlock reports that owners send.
#[derive(Clone, Debug, PartialEq)]
pub enum InterlockCommand {
    /// An owner reports its verdicts and the tags that it has forced. Repeating a report changes
    /// nothing.
    Report {
        /// The owner.
        node: NodeId,
        segment: String,
        /// The epoch under which the node owns the segment.
        epoch: Epoch,
        /// The verdict for each interlock.
        states: Vec<(Name, Verdict)>,
        /// The tags that the owner has forced to their safe values, each with the interlock that
        /// caused it.
        forced: Vec<(Name, TagPath)>,
        /// The tags whose forcing the owner has finished. It must be empty below feature level 5.
        finished: Vec<TagPath>,
        /// Those of the forced tags that the owner has found on or moving. It must be empty below
        /// feature level 5.
        found_on: Vec<TagPath>,
        /// It replaces `found_on` from feature level 6 on, and must be empty below it.
        switched_off: Vec<SwitchOff>,
    },
}

/// An interlock has changed an output that was on or moving.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SwitchOff {
    pub interlock: Name,
    pub tag: TagPath,
    pub cause: SwitchOffCause,
    /// When the device accepted the first write or stop, by the owner's clock.
    pub at: Timestamp,
}

/// Why an interlock has switched an output off at this time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SwitchOffCause {
    Trip,
    DefeatEnded,
    /// The output has been switched off during the same trip before.
    Repeat,
}

/// An operator's action on an interlock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InterlockOp {
    /// Releases the latch, once the requirement is met again.
    Reset,
    /// Bypasses the interlock for a limited time. Needs a reason.
    Defeat {
        /// When the defeat ends: at most [`DEFEAT_MAX`] after the site time.
        until: Timestamp,
    },
    /// Ends a defeat, so that the interlock is enforced again.
    EndDefeat,
}

/// The result of an owner's evaluation of an interlock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The requirement is met.
    Healthy,
    /// The requirement is not met or cannot be evaluated, but the interlock's delay has not run
    /// out.
    Pending { reason: String },
    /// The requirement is not met, or cannot be evaluated.
    Tripped { reason: String },
}

/// A time-limited bypass of an interlock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Defeat {
    /// When the defeat started, in site time.
    pub since: Timestamp,
    pub until: Timestamp,
    /// The operator who defeated the interlock.
    pub by: String,
    pub reason: String,
}

/// The stored state of one interlock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InterlockState {
    /// The last verdict; `None` before the first.
    pub verdict: Option<Verdict>,
    /// When the verdict last changed between healthy, pending and tripped, in site time.
    pub since: Timestamp,
    /// The part of the interlock's delay that had passed at `since`.
    pub delay_used: Duration,
    /// The epoch of the verdict; 0 if the verdict refers to an earlier configuration.
    pub epoch: Epoch,
    /// Whether the interlock waits for a reset.
    pub latched: bool,
    /// The cause of the trip that latched it; empty if it is not latched.
    pub latch_cause: String,
    /// The tags that were forced to their safe values since the trip.
    pub forced: BTreeSet<TagPath>,
    /// The current defeat.
    pub defeat: Option<Defeat>,
}

/// The interlock part of the state: at most one record for each configured interlock.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Interlocks {
    /// The interlocks that have had a report or a defeat.
    pub states: BTreeMap<Name, InterlockState>,
    /// The tags that are not known to be safe yet, each with the interlocks that have forced it.
    pub unfinished: BTreeMap<TagPath, BTreeSet<Name>>,
}

impl Interlocks {
    /// Returns when [`crate::LogCommand::FireTimers`] is due for this part of the state.
    pub(crate) fn next_timer(&self) -> Option<Timestamp> {
        self.states
            .values()
            .filter_map(|state| Some(state.defeat.as_ref()?.until))
            .min()
    }

    /// Returns the first stored interlock that the configuration does not have.
    pub(crate) fn first_unconfigured(&self, site: &SiteSpec) -> Option<&Name> {
        self.states
            .keys()
            .find(|name| !site.interlocks.contains_key(*name))
    }

    pub(crate) fn correct_times(&mut self, step: TimeStep) {
        for state in self.states.values_mut() {
            if matches!(state.verdict, Some(Verdict::Pending { .. })) {
                step.adjust_timer(&mut state.since);
            } else {
                step.adjust_date(&mut state.since);
            }
            if let Some(defeat) = &mut state.defeat {
                step.adjust_date(&mut defeat.since);
                step.adjust_timer(&mut defeat.until);
            }
        }
    }
}

impl Machine {
    pub(crate) fn interlocks_command(
        &mut self,
        command: InterlockCommand,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        let InterlockCommand::Report {
            node,
            segment,
            epoch,
            states,
            forced,
            finished,
            found_on,
            switched_off,
        } = command;

        self.report_interlocks(
            node,
            &segment,
            epoch,
            report::InterlockReport {
                states,
                forced,
                finished,
                found_on: found_on.into_iter().collect(),
                switched_off,
            },
            effects,
        )
    }

    pub(crate) fn interlock_op(
        &mut self,
        interlock: &Name,
        op: InterlockOp,
        origin: &RequestOrigin,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        let RequestOrigin { actor, reason, .. } = origin;
        match op {
            InterlockOp::Reset => self.reset_interlock(interlock, actor, reason, effects),
            InterlockOp::Defeat { until } => {
                self.defeat_interlock(interlock, until, actor, reason, effects)
            }
            InterlockOp::EndDefeat => self.end_defeat(interlock, actor, reason, effects),
        }
    }
}
