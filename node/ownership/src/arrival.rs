//! Judges a device's own statements about a move, which must agree with the readback before a
//! setpoint is verified. The module does no I/O, and the caller supplies the time.

use crate::job::current_value;
use labkeeper_model::Sample;
use labkeeper_model::site::{DeviceSpec, Done};
use std::time::Duration;

/// How long a device may show its earlier state after a write. It covers a PLC's scan, and a
/// controller that is polled once a second.
pub const START_DELAY_MAX: Duration = Duration::from_secs(1);
/// How long a readback may lag behind the end of a move. It is twice the default poll interval of a
/// frappy module.
const READBACK_LAG_MAX: Duration = Duration::from_secs(10);

/// A device's statement about a move. Each text is the reason why the device has not arrived.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Motion {
    /// The device makes no such statement, so the readback alone decides.
    #[default]
    Unreported,
    Unreadable(String),
    Moving(String),
    AtRest,
    /// It is at rest, away from its target.
    Short(String),
    Faulty(String),
    /// Its long setter has ended with an earlier driver process, or with its connection.
    Interrupted {
        reason: String,
        /// Whether the driver declares it safe to call the setter again.
        is_repeatable: bool,
    },
}

impl Motion {
    /// Interprets a reading of the `done` tag.
    pub fn of_done(done: &Done, device: &DeviceSpec, reading: Result<Sample, String>) -> Self {
        match reading
            .as_ref()
            .map(|sample| (current_value(sample), sample.quality))
        {
            Ok((Some(value), _)) if done.is_met(device, value) => Self::AtRest,
            Ok((Some(value), _)) => Self::Moving(format!("{} is {value}", done.tag)),
            Ok((None, quality)) => Self::Unreadable(format!("{} is {quality}", done.tag)),
            Err(error) => Self::Unreadable(format!("{} cannot be read: {error}", done.tag)),
        }
    }
}

/// Follows the statements since one write. All times count from that write.
#[derive(Debug, Default)]
pub(crate) struct Arrival {
    motion: Motion,
    elapsed: Duration,
    has_moved: bool,
    at_rest_since: Option<Duration>,
}

impl Arrival {
    pub(crate) fn handle(&mut self, motion: Motion, elapsed: Duration) {
        self.has_moved |= matches!(motion, Motion::Moving(_));
        let is_at_rest = matches!(motion, Motion::AtRest | Motion::Short(_));
        self.at_rest_since = is_at_rest.then_some(self.at_rest_since.unwrap_or(elapsed));
        self.motion = motion;
        self.elapsed = elapsed;
    }

    /// Returns why a matching readback does not verify the write. Rest counts only after a move, or
    /// after `start_delay`.
    pub(crate) fn objection(&self, start_delay: Duration) -> Option<&str> {
        match &self.motion {
            Motion::Unreported => None,
            Motion::AtRest => (!self.has_moved && self.elapsed < start_delay)
                .then_some("the move may not have started"),
            Motion::Unreadable(reason)
            | Motion::Moving(reason)
            | Motion::Short(reason)
            | Motion::Faulty(reason)
            | Motion::Interrupted { reason, .. } => Some(reason),
        }
    }

    /// Returns whether the move has ended, so that waiting for the rest of the verify timeout is
    /// pointless.
    pub(crate) fn has_ended(&self) -> bool {
        let has_failed = matches!(self.motion, Motion::Faulty(_) | Motion::Interrupted { .. });
        let has_long_rested = self
            .at_rest_since
            .is_some_and(|since| self.elapsed.saturating_sub(since) >= READBACK_LAG_MAX);
        (has_failed && self.elapsed >= START_DELAY_MAX) || has_long_rested
    }
}
