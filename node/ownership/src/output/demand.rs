//! The demands on an output, their priorities, and the rate of each.

use super::approach::Approach;
use super::forced::Forced;
use super::requested::Requested;
use super::stopping::Stopping;
use super::{OutputSpec, Override};
use crate::Moment;
use crate::ramp::RampProfile;
use crate::safe_check::Safety;
use labkeeper_machine::TagCommand;
use labkeeper_model::{Epoch, ErrorCode, LogIndex, Timestamp, Value};
use std::sync::Arc;

/// Why an output must move, from the lowest priority to the highest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// `takeover = "reassert"`.
    Reassertion,
    Command,
    /// `takeover = "safe"`. It yields to a command that is accepted later.
    Takeover,
    Trip,
    /// `on_lease_loss = "safe"`. The rest of the lease allows only one attempt.
    LeaseLoss,
}

/// How a command relates to this ownership.
#[derive(Clone, Copy, Debug)]
pub struct CommandStart {
    pub epoch: Epoch,
    /// Whether an earlier owner or an earlier configuration may have started the command.
    pub is_inherited: bool,
    /// Whether the segment has stayed at this node since then.
    pub has_kept_owner: bool,
    pub earlier_reading: Option<EarlierReading>,
}

/// The previous owner's last reading of a tag during its ramp.
#[derive(Clone, Copy, Debug)]
pub struct EarlierReading {
    pub value: f64,
    pub time: Timestamp,
}

/// The circumstances of a demand for the safe state.
#[derive(Clone, Debug)]
pub struct Forcing {
    pub cause: Cause,
    /// The last log entry that this node has applied. Work up to this entry ends.
    pub applied: LogIndex,
    /// The error message of that work.
    pub reason: String,
    /// Newer work waits until this time.
    pub blocks_until: Moment,
    /// Whether the output may have been set to another value. It is then written whatever it reads.
    pub was_set: bool,
}

/// A wish to move an output.
#[derive(Debug)]
pub struct Demand {
    pub(super) cause: Cause,
    /// The log entry at which the demand arose.
    pub(super) since: LogIndex,
    /// `None` for a stop.
    pub(super) target: Option<Value>,
    pub(super) movement: Move,
    pub(super) overrides: Option<Override>,
    is_ramp: bool,
}

#[derive(Debug)]
pub(super) enum Move {
    Requested(Box<Requested>),
    Forced(Box<Forced>),
    Stopping(Box<Stopping>),
}

impl Demand {
    /// Returns the demand of a setpoint or a stop command; `None` if it has no accepted value.
    pub fn command(spec: OutputSpec, record: Arc<TagCommand>, start: CommandStart) -> Option<Self> {
        let target = record.accepted.clone()?;
        Some(Self::requested(Cause::Command, spec, record, target, start))
    }

    /// Returns the demand to write a setpoint again. `applied` is the last applied log entry.
    pub fn reassertion(spec: OutputSpec, target: Value, applied: LogIndex) -> Self {
        let record = TagCommand {
            log_index: applied,
            ..spec.local_command(&target)
        };
        let start = CommandStart {
            epoch: Epoch(0),
            is_inherited: false,
            has_kept_owner: false,
            earlier_reading: None,
        };
        Self::requested(Cause::Reassertion, spec, Arc::new(record), target, start)
    }

    fn requested(
        cause: Cause,
        spec: OutputSpec,
        record: Arc<TagCommand>,
        target: Value,
        start: CommandStart,
    ) -> Self {
        let since = record.log_index;
        let requested = Requested::new(cause, spec, record, target.clone(), start);
        Self {
            cause,
            since,
            target: Some(target),
            is_ramp: requested.approach().is_some(),
            movement: Move::Requested(Box::new(requested)),
            overrides: None,
        }
    }

    /// Returns the demand for an output's safe value, or for its stop if it has no safe value.
    /// Returns `None` if it has neither.
    pub fn forcing(spec: OutputSpec, forcing: Forcing, now: Moment) -> Option<Self> {
        let cause = forcing.cause;
        let action = spec.tag().action.as_ref();
        if cause == Cause::Trip && action.is_some_and(|action| !action.safe) {
            return None;
        }

        // Without `safe_ramp`, a heater must not start to switch off slowly in an emergency.
        let keeps_rate = cause == Cause::Takeover || spec.tag().safe_ramp.is_some();
        let target = spec.safe_value();
        let profile = match &target {
            Some(safe) if keeps_rate && spec.position_source().is_some() => {
                RampProfile::of(spec.device(), spec.tag(), safe, None)
            }
            _ => None,
        };

        let movement = match target.clone() {
            Some(safe) => Move::Forced(Box::new(Forced::new(spec, safe, profile, &forcing, now))),
            None if spec.has_stop => Move::Stopping(Box::new(Stopping::new(spec, cause))),
            None => return None,
        };
        let overrides = Override {
            safe: target.clone(),
            applied: forcing.applied,
            blocks_until: forcing.blocks_until,
            code: match cause {
                Cause::Trip => ErrorCode::InterlockTripped,
                _ => ErrorCode::WriteFailed,
            },
            reason: forcing.reason,
        };

        Some(Self {
            cause,
            since: forcing.applied,
            target,
            movement,
            overrides: Some(overrides),
            is_ramp: profile.is_some(),
        })
    }

    /// Returns the target if it is approached in steps.
    pub fn ramp_target(&self) -> Option<&Value> {
        self.target.as_ref().filter(|_| self.is_ramp)
    }

    /// Returns whether the demand's requests belong in the priority lane.
    pub fn is_forced(&self) -> bool {
        self.cause > Cause::Command
    }

    pub(super) fn outranks(&self, other: &Self) -> bool {
        match (self.cause, other.cause) {
            (Cause::Command, Cause::Takeover) => self.since > other.since,
            (Cause::Takeover, Cause::Command) => self.since >= other.since,
            _ => self.cause > other.cause,
        }
    }
}

impl Move {
    pub(super) fn approach(&self) -> Option<&Approach> {
        match self {
            Self::Requested(requested) => requested.approach(),
            Self::Forced(forced) => forced.approach(),
            Self::Stopping(_) => None,
        }
    }

    pub(super) fn is_delivered(&self) -> bool {
        match self {
            Self::Requested(_) => false,
            Self::Forced(forced) => forced.is_delivered(),
            Self::Stopping(stopping) => stopping.is_delivered(),
        }
    }

    pub(super) fn safety(&mut self, now: Moment) -> Option<Safety> {
        match self {
            Self::Requested(requested) => requested.safety(now),
            Self::Forced(forced) => Some(forced.safety(now)),
            Self::Stopping(stopping) => Some(stopping.safety(now)),
        }
    }
}
