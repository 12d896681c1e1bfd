//! Writes one setpoint from the replicated state to its device, and verifies it. This state machine
//! does no I/O, and the caller supplies the time.
//!
//! ```text
//!              inherited                    within tolerance
//!   start ───────────────► comparing ────────────────────────► verified
//!     │                        │ differs            ▲
//!     │ fresh                  ▼                    │ within tolerance
//!     └───────────────────► writing ──────────► verifying ───► verify_failed
//!                              │  ▲     sent        │
//!                              │  └─────────────────┘ not confirmed, and the verify time is over: three times in all
//!                              ├─► failed (the device refuses it)
//!                              └─► expired (deadline passed, nothing sent), unknown (sent, and cannot be read back)
//! ```
//!
//! A command is *inherited* if it was committed before this node began to own the segment. An
//! earlier owner may have written it and died before reporting that. So the device is read first,
//! and the value is not written twice. For the same reason, an inherited command never ends as
//! expired, which would claim that nothing was written. A value that an earlier owner wrote may
//! have been replaced by a safe value, or changed at the device, before this owner reads it.
//!
//! **Writes are bounded.** While the outcome is undecided, the device is only read. A setpoint is
//! an absolute value, so it may be sent again if the response was lost. That happens only after its
//! verification timeout. A setpoint is sent at most [`WRITES_MAX`] times in total, because devices
//! often store setpoints in memory that endures 100,000 writes. A write that the device has
//! confirmed is never repeated. If the readback differs, the device has clamped the value to its
//! own limits, and would do so again. Actions, which must not be repeated, have their own rules
//! ([`crate::action`]), and so do ramps ([`crate::ramp_job`]).

use crate::arrival::{Arrival, Motion, START_DELAY_MAX};
use crate::report::Reports;
use labkeeper_machine::log_command::CommandReport;
use labkeeper_machine::state::TagCommand;
use labkeeper_model::site::{TagSpec, Verify};
use labkeeper_model::{
    CommandState, Epoch, ErrorCode, Message, Quality, Sample, TagPath, Timestamp, UncertainReason,
    Value, msg,
};
use std::time::Duration;

/// The delay before a write or a first read is retried, which gives ten attempts per second. The
/// bus has its own back-off.
const RETRY_AFTER: Duration = Duration::from_millis(100);
/// The delay before a write to a busy device is retried. It equals the default poll interval.
pub const BUSY_RETRY_DELAY: Duration = Duration::from_millis(500);
/// How many times a value is sent to a device that does not confirm it. One lost frame is normal,
/// and two in a row can happen. Three mean that the device does not respond to writes.
pub const WRITES_MAX: u32 = 3;
/// The bounds of the interval between verification reads, which is a twentieth of the verification
/// timeout.
const VERIFY_EVERY: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(250));
/// The first pause between the verification reads of a confirmed write. A PLC shows a written value
/// after one scan, which takes about this long. The shorter pauses cost at most six more reads.
const VERIFY_PAUSE_MIN: Duration = Duration::from_millis(5);
/// How much of a device's objection an error quotes. A stored error is cut after 500 bytes, and the
/// readback at its end must fit.
const OBJECTION_CHARS_MAX: usize = 300;

/// The next step for the caller, which performs the I/O.
#[derive(Clone, Debug, PartialEq)]
pub enum Next {
    /// Read the readback tag after this delay.
    Read(Duration),
    /// Write the value after this delay.
    Write(Duration),
    /// The job is finished.
    End,
}

/// The result of a read or a write.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// A reading of the readback tag, or the reason why the read failed.
    Read(Result<Sample, String>),
    /// The device acknowledged the write at this time.
    Written(Timestamp),
    /// Nothing was sent. The write may be retried.
    NotSent(String),
    /// The device responded that it is busy, and did nothing. The write may be retried after a
    /// delay.
    Busy(String),
    /// The device, its configuration or an interlock refuses the value. Nothing happened, and a
    /// retry would not help.
    Refused(ErrorCode, String),
    /// The frame may have reached the device, but no response arrived.
    MayHaveReached(String),
    /// The device reported a failure, and may have acted before it.
    Faulted(String),
}

impl Event {
    /// Returns the result of a write that only an intermediary has accepted.
    pub fn forwarded() -> Self {
        Self::MayHaveReached("the write was forwarded, but the device has not confirmed it".into())
    }

    /// Returns why a write has failed.
    pub fn error(&self) -> Option<&str> {
        match self {
            Self::Read(_) | Self::Written(_) => None,
            Self::NotSent(error)
            | Self::Busy(error)
            | Self::Refused(_, error)
            | Self::MayHaveReached(error)
            | Self::Faulted(error) => Some(error),
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
enum Phase {
    Comparing,
    Writing,
    Verifying { until: Timestamp },
}

/// The state machine of one setpoint command.
#[derive(Debug)]
pub struct SetpointJob {
    wanted: Value,
    verification: Option<Verify>,
    /// Whether a good readback of a confirmed write is the value that the device will keep.
    is_readback_final: bool,
    /// Whether the written tag is its own readback. It then matches before the move has started.
    is_own_readback: bool,
    arrival: Arrival,
    deadline: Timestamp,
    deadline_extension: Duration,
    phase: Phase,
    /// Whether the device may have received the value, from this owner or from an earlier one that
    /// could not report it.
    may_be_written: bool,
    /// Whether the command has been reported as dispatched. The report may not be committed yet.
    is_dispatched: bool,
    /// Whether the device is known to have accepted the value.
    was_written: bool,
    /// How many times the value is known to have been sent.
    sent: u32,
    last_error: String,
    reports: Reports,
}

/// A job whose timers use the site time.
pub trait Timed {
    /// Sets the deadline to that of the replicated command. Only a correction of the site time
    /// moves it, so the job's other timers move by the same amount.
    fn move_deadline(&mut self, deadline: Timestamp);

    /// Lets the job start this much later than its deadline. No other timer moves.
    fn extend_deadline(&mut self, extension: Duration);
}

impl Timed for SetpointJob {
    fn move_deadline(&mut self, deadline: Timestamp) {
        if let Phase::Verifying { until } = &mut self.phase {
            let correction = deadline.0.saturating_sub(self.deadline.0);
            until.0 = until.0.saturating_add(correction);
        }
        self.deadline = deadline;
    }

    fn extend_deadline(&mut self, extension: Duration) {
        self.deadline_extension = extension;
    }
}

impl SetpointJob {
    /// Creates the job for a command in the replicated state. `is_inherited` means that the command
    /// is older than this node's ownership.
    pub fn new(
        record: &TagCommand,
        wanted: Value,
        verification: Option<Verify>,
        epoch: Epoch,
        is_inherited: bool,
    ) -> Self {
        let state = record.state();
        let is_dispatched = matches!(state, CommandState::Dispatched | CommandState::Written);
        // An owner writes before it reports. So an inherited command may have been written even if
        // it is still `committed` (A7).
        let may_be_written = is_inherited || is_dispatched;
        let reads_first = may_be_written && verification.is_some();

        Self {
            wanted,
            is_own_readback: verification
                .as_ref()
                .is_some_and(|verify| verify.readback.as_str() == record.tag.tag()),
            verification,
            is_readback_final: false,
            arrival: Arrival::default(),
            deadline: record.deadline,
            deadline_extension: Duration::ZERO,
            phase: if reads_first {
                Phase::Comparing
            } else {
                Phase::Writing
            },
            may_be_written,
            is_dispatched,
            was_written: state == CommandState::Written,
            // An earlier send counts towards the limit. The log does not show whether there were
            // more.
            sent: u32::from(is_dispatched),
            last_error: String::new(),
            reports: Reports::new(record.id, epoch),
        }
    }

    /// Makes a confirmed write fail at the first good readback with another value, instead of at
    /// the end of the verification timeout.
    pub const fn expect_final_readback(&mut self) {
        self.is_readback_final = true;
    }

    /// Continues the verification of a written command with the time that is left, instead of
    /// starting it again.
    pub fn continue_verification(&mut self, record: &TagCommand) {
        if let Some((CommandState::Written, at)) = record.steps.last() {
            self.phase = Phase::Verifying {
                until: at.saturating_add(self.verify_timeout()),
            };
        }
    }

    /// Creates a job that only verifies a value, which the device accepted at time `at`. Used at
    /// the end of a ramp.
    pub fn verify_only(
        record: &TagCommand,
        wanted: Value,
        verification: Option<Verify>,
        epoch: Epoch,
        at: Timestamp,
    ) -> Self {
        let timeout = verification.as_ref().map_or(Duration::ZERO, |v| v.timeout);
        let phase = Phase::Verifying {
            until: at.saturating_add(timeout),
        };

        let job = Self::new(record, wanted, verification, epoch, false);
        Self {
            phase,
            may_be_written: true,
            is_dispatched: true,
            was_written: true,
            ..job
        }
    }

    /// Returns the value to write.
    pub fn wanted(&self) -> &Value {
        &self.wanted
    }

    /// Returns whether the device is known to have accepted the value.
    pub(crate) const fn was_written(&self) -> bool {
        self.was_written
    }

    /// Returns the first step.
    pub fn start(&mut self, now: Timestamp) -> Next {
        match self.phase {
            Phase::Comparing => Next::Read(Duration::ZERO),
            Phase::Verifying { .. } if self.verification.is_none() => Next::End,
            Phase::Verifying { .. } => Next::Read(Duration::ZERO),
            Phase::Writing => self.write_or_give_up(now, Duration::ZERO),
        }
    }

    /// Handles `event`, and returns the next step.
    pub fn handle(&mut self, event: Event, now: Timestamp) -> Next {
        match event {
            Event::Read(reading) => self.handle_reading(reading, now),
            Event::Written(at) => self.handle_written(at),
            Event::NotSent(error) => {
                self.last_error = error;
                self.write_or_give_up(now, RETRY_AFTER)
            }
            Event::Busy(error) => {
                self.last_error = error;
                self.write_or_give_up(now, BUSY_RETRY_DELAY)
            }
            // This code says that the command was not executed.
            Event::Refused(ErrorCode::Cancelled, error) if self.is_in_doubt() => {
                self.last_error = error;
                self.give_up(now)
            }
            Event::Refused(code, error) => self.fail(CommandState::Failed, now, code, error),
            // The device may have acted in both cases, so the readback decides whether to send
            // again.
            Event::MayHaveReached(error) | Event::Faulted(error) => {
                self.handle_lost_response(error, now)
            }
        }
    }

    /// Ends the wait for the readback of an unconfirmed write, because a safe action waits behind
    /// it. The readback may take an hour. Returns `None` until it has had the usual time.
    pub(crate) fn end_for(&mut self, safe_action: &TagPath, now: Timestamp) -> Option<Next> {
        let Phase::Verifying { until } = self.phase else {
            return None;
        };
        let usual_end = until.saturating_add(TagSpec::VERIFY_TIMEOUT_DEFAULT);
        if self.was_written || now.saturating_add(self.verify_timeout()) < usual_end {
            return None;
        }

        self.last_error = format!("the safe action {safe_action} could not wait for its readback");
        Some(self.give_up(now))
    }

    /// Handles the device's statement about the move. Call it before the [`Event::Read`] to which
    /// the statement belongs.
    pub fn handle_motion(&mut self, motion: Motion, now: Timestamp) {
        let elapsed = match self.phase {
            Phase::Verifying { until } => self
                .verify_timeout()
                .saturating_sub(until.saturating_since(now)),
            // After an edit or a handover, the earlier write may be only milliseconds old.
            _ => Duration::ZERO,
        };
        self.arrival.handle(motion, elapsed);
    }

    /// Removes and returns the pending reports, in order.
    pub fn take_reports(&mut self) -> Vec<CommandReport> {
        self.reports.take()
    }

    fn handle_reading(&mut self, reading: Result<Sample, String>, now: Timestamp) -> Next {
        let tolerance = self.verification.as_ref().map_or(0.0, |v| v.tolerance);
        let actual = match reading {
            Ok(sample) => match current_value(&sample) {
                Some(value) if value.within(&self.wanted, tolerance) => {
                    // A matching value is not enough while the device may still be moving.
                    if self.objection().is_none() {
                        self.reports.add(CommandState::Verified, sample.time);
                        return Next::End;
                    }
                    value.to_string()
                }
                // The device will keep this value, so waiting longer cannot verify the write.
                Some(value) if self.is_readback_final && self.was_written => {
                    return self.verify_failed(&value.to_string(), now);
                }
                Some(value) => value.to_string(),
                None => sample.quality.to_string(),
            },
            Err(error) => {
                self.last_error.clone_from(&error);
                // Nothing is written to a device that cannot be read.
                if !self.was_written || self.phase == Phase::Comparing {
                    return self.read_again_or_give_up(now);
                }
                error
            }
        };

        match self.phase {
            Phase::Verifying { until }
                if is_still_waiting(until, now, self.verify_timeout())
                    && !self.arrival.has_ended() =>
            {
                Next::Read(self.verify_pause(until, now))
            }
            // A confirmed write is never repeated, and an unconfirmed one only up to the limit
            // (A18).
            Phase::Verifying { .. } if self.was_written || self.sent >= WRITES_MAX => {
                self.verify_failed(&actual, now)
            }
            // The write was not confirmed and has not taken effect in time, so it was probably
            // lost.
            Phase::Verifying { .. } => {
                self.last_error = format!("it reads {actual}");
                self.write_or_give_up(now, Duration::ZERO)
            }
            // An earlier owner has sent the value, and it may still take effect.
            _ if self.is_dispatched => self.verify_from(now),
            // The device has another value. Either it never received the wanted value or it did not
            // keep it. The two cases cannot be distinguished.
            _ => self.write_or_give_up(now, Duration::ZERO),
        }
    }

    fn handle_written(&mut self, at: Timestamp) -> Next {
        self.mark_sent(at);
        self.reports.add(CommandState::Written, at);
        self.was_written = true;

        if self.verification.is_some() {
            self.verify_from(at)
        } else {
            Next::End
        }
    }

    fn handle_lost_response(&mut self, error: String, now: Timestamp) -> Next {
        self.mark_sent(now);
        self.last_error = error;
        if self.verification.is_some() {
            return self.verify_from(now);
        }

        // Without a readback, only a confirmed repetition can show that the device has the value.
        if self.sent >= WRITES_MAX {
            self.give_up(now)
        } else {
            self.write_or_give_up(now, TagSpec::VERIFY_TIMEOUT_DEFAULT)
        }
    }

    /// Returns whether the device may have the value, although no reading has shown it. A separate
    /// readback can lag by its whole timeout.
    const fn is_in_doubt(&self) -> bool {
        self.may_be_written && !self.is_own_readback
    }

    fn mark_sent(&mut self, at: Timestamp) {
        self.may_be_written = true;
        self.sent += 1;
        if !self.is_dispatched {
            self.is_dispatched = true;
            self.reports.add(CommandState::Dispatched, at);
        }
    }

    fn objection(&self) -> Option<&str> {
        let may_start_late = self.is_own_readback && !self.is_readback_final;
        let start_delay = if may_start_late {
            START_DELAY_MAX.min(self.verify_timeout())
        } else {
            Duration::ZERO
        };
        self.arrival.objection(start_delay)
    }

    fn verify_from(&mut self, at: Timestamp) -> Next {
        self.arrival = Arrival::default();
        self.phase = Phase::Verifying {
            until: at.saturating_add(self.verify_timeout()),
        };
        Next::Read(Duration::ZERO)
    }

    fn verify_timeout(&self) -> Duration {
        self.verification
            .as_ref()
            .map_or(Duration::ZERO, |v| v.timeout)
    }

    /// Returns the pause before the next verification read. After a confirmed write, it equals the
    /// time since that write, so it doubles until it reaches the regular interval.
    fn verify_pause(&self, until: Timestamp, now: Timestamp) -> Duration {
        let interval = (self.verify_timeout() / 20).clamp(VERIFY_EVERY.0, VERIFY_EVERY.1);
        let elapsed = self
            .verify_timeout()
            .saturating_sub(until.saturating_since(now));

        if self.was_written {
            elapsed.clamp(VERIFY_PAUSE_MIN, interval)
        } else {
            interval
        }
    }

    fn verify_failed(&mut self, actual: &str, now: Timestamp) -> Next {
        let cause = self
            .objection()
            .map(|objection| format!("{objection:.OBJECTION_CHARS_MAX$}: "))
            .unwrap_or_default();
        let message = msg!(readback_differs, cause, self.wanted, actual);

        self.fail(
            CommandState::VerifyFailed,
            now,
            ErrorCode::VerifyFailed,
            message,
        )
    }

    fn has_deadline_passed(&self, now: Timestamp) -> bool {
        now >= self.deadline.saturating_add(self.deadline_extension)
    }

    fn write_or_give_up(&mut self, now: Timestamp, pause: Duration) -> Next {
        if self.has_deadline_passed(now) {
            return self.give_up(now);
        }
        self.phase = Phase::Writing;
        Next::Write(pause)
    }

    fn read_again_or_give_up(&mut self, now: Timestamp) -> Next {
        if self.has_deadline_passed(now) {
            self.give_up(now)
        } else {
            Next::Read(RETRY_AFTER)
        }
    }

    /// Ends the job when the deadline has passed or the write attempts are used up.
    fn give_up(&mut self, now: Timestamp) -> Next {
        let cause = if self.last_error.is_empty() {
            String::new()
        } else {
            format!(": {}", self.last_error)
        };

        // `expired` would guarantee that nothing was written.
        if self.may_be_written {
            let message = format!(
                "the device may have accepted {}, but the write is unconfirmed{cause}",
                self.wanted
            );
            return self.fail(
                CommandState::Unknown,
                now,
                ErrorCode::OutcomeUnknown,
                message,
            );
        }

        let message = format!("the deadline passed before the device could be reached{cause}");
        self.fail(CommandState::Expired, now, ErrorCode::Expired, message)
    }

    /// Ends the job in a state that has an error.
    fn fail(
        &mut self,
        state: CommandState,
        time: Timestamp,
        code: ErrorCode,
        message: impl Into<Message>,
    ) -> Next {
        self.reports.add_failure(state, time, code, message.into());
        Next::End
    }
}

/// Returns the device's current value. Returns `None` for a bad or stale sample, whose value is old
/// and proves nothing about a write.
pub fn current_value(sample: &Sample) -> Option<&Value> {
    match sample.quality {
        Quality::Good | Quality::Uncertain(UncertainReason::OutOfRange) => sample.value.as_ref(),
        _ => None,
    }
}

/// Returns whether a wait that ends at `until` is still running. `at_most` is the wait's full
/// duration, so that setting the clock back does not extend the wait.
pub(crate) fn is_still_waiting(until: Timestamp, now: Timestamp, at_most: Duration) -> bool {
    now < until && until.saturating_since(now) <= at_most
}

#[cfg(test)]
#[path = "job_tests.rs"]
mod tests;
