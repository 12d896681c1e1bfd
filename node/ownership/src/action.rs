//! Executes one action from the replicated state on its device at most once, under any failure.
//! This state machine does no I/O, and the caller supplies the time.
//!
//! ```text
//!              probe configured        mark            intent committed
//!   committed ───────────────► marking ────► intent ──────────────────► writing ───► written ──► verified, if configured
//!       │      no probe                        ▲  ▲                     │  │  │         └──────► verify_failed
//!       └──────────────────────────────────────┘  │ nothing was sent    │  │  └─► failed: the device refuses it
//!                                                 └─────────────────────┘  │ no response
//!                                                                          ▼
//!   dispatched, by any owner ───────────────────────────────────────► in doubt ──► unchanged after `within`:  failed, not executed
//!                                                                              ├─► one more:                  written
//!                                                                              └─► else, or no counter:       unknown
//! ```
//!
//! The *probe* is a counter in the device that counts executed actions. The *mark* is its value
//! before the write.
//!
//! **Intent first.** A frame is sent only after this owner's intent (its `dispatched` report) is
//! committed. So an action that is `committed` has certainly not been sent by any owner, and one
//! that is `dispatched` may have been. A dispatched action is never sent again, not even by the
//! same owner after a restart. Comparing the device's counter with the mark shows whether it was
//! executed. Without a counter the outcome is `unknown`, and a user must decide. This is as close
//! to exactly-once execution as the device allows.
//!
//! A device may increment its counter only when its move has ended. An unchanged counter therefore
//! proves nothing until the action's `within` has passed. A new owner cannot know when the frame
//! was sent, so it waits the whole time again.
//!
//! A write that was certainly not sent may be retried until the deadline, because it had no effect.
//! During a segment handover, the owner fails each action that it has reported as dispatched but
//! has not sent, because that action had no effect either. Otherwise the next owner could not know
//! whether the action was executed.
//!
//! This module does not access sockets or the log. The caller notifies it when the intent is
//! committed.

use crate::Moment;
use crate::job::{BUSY_RETRY_DELAY, Event, is_still_waiting};
use crate::report::Reports;
use labkeeper_machine::Assignment;
use labkeeper_machine::log_command::CommandReport;
use labkeeper_machine::state::TagCommand;
use labkeeper_model::site::Verify;
use labkeeper_model::{
    CommandState, Epoch, ErrorCode, Message, Quality, Sample, Timestamp, Value, msg,
};
use std::time::Duration;

/// The delay before a retry, which gives ten attempts per second. The bus has its own back-off.
const RETRY_AFTER: Duration = Duration::from_millis(100);
/// How long an unreadable counter is retried after `within` has passed. It equals the longest pause
/// between two connection attempts of a bus. A user is waiting for the outcome, so after this time
/// it is reported as `unknown`.
const COUNTER_RETRY_MAX: Duration = Duration::from_secs(10);
/// The bounds of the interval between verification reads, which is a twentieth of the verification
/// timeout.
const VERIFY_EVERY: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(250));

/// The next step for the caller, which performs the I/O.
#[derive(Clone, Debug, PartialEq)]
pub enum Next {
    /// Read the counter after this delay.
    Probe(Duration),
    /// Report the action as dispatched, with this mark. Then wait until the replicated state has
    /// that report under this owner's epoch.
    CommitIntent {
        /// The counter's value before the write.
        mark: Option<Value>,
    },
    /// Write the value once, after this delay.
    Write(Duration),
    /// Read the verification tag after this delay.
    Verify(Duration),
    /// The job is finished.
    End,
}

/// How the method of a Python driver has ended.
#[derive(Clone, Debug, PartialEq)]
pub enum CallEnd {
    /// It returned this result as JSON, or an empty text for none. An actor's assignments are
    /// committed with it.
    Returned(String, Vec<Assignment>),
    /// This user stopped it, and its cleanup has run.
    Stopped(String),
    /// This user stopped it before it was sent.
    Prevented(String),
    /// It ended early for this reason. A counter cannot show how much of it was executed.
    Interrupted(String),
    /// It ended early, because it was part of this cycle of calls.
    Deadlocked(String),
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Phase {
    ReadingMark,
    CommittingIntent,
    Writing,
    InDoubt,
    Verifying { until: Timestamp },
}

/// The settings of an action's tag that the job needs.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ActionSettings {
    /// Whether the device has a counter of executed actions.
    pub has_probe: bool,
    /// A tag, other than the action's own, whose value shows whether the action was executed.
    pub verification: Option<Verify>,
    /// How long a sent frame can still take effect. The counter is not read earlier.
    pub settle: Duration,
    /// The longest time from a write until the counter has counted it.
    pub within: Duration,
}

/// Tracks the reads of the counter after the outcome of a write was lost.
#[derive(Clone, Copy, Debug)]
struct Observation {
    since: Moment,
    /// The time from the first request to read the counter to the latest one.
    elapsed: Duration,
    /// How many earlier actions had been executed but not yet counted when the mark was read.
    uncounted: f64,
}

/// The state machine of one action.
#[derive(Debug)]
pub struct ActionJob {
    wanted: Value,
    deadline: Timestamp,
    deadline_extension: Duration,
    settings: ActionSettings,
    mark: Option<Value>,
    phase: Phase,
    observation: Option<Observation>,
    /// Whether this owner has reported its intent.
    has_reported_intent: bool,
    last_error: String,
    reports: Reports,
}

impl crate::job::Timed for ActionJob {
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

impl ActionJob {
    /// Creates the job for an action in the replicated state. If an owner has already dispatched
    /// the action, `mark` is the counter value that it read before the write.
    pub fn new(
        record: &TagCommand,
        wanted: Value,
        mark: Option<Value>,
        settings: ActionSettings,
        epoch: Epoch,
        now: Timestamp,
    ) -> Self {
        let phase = match record.state() {
            CommandState::Committed if settings.has_probe => Phase::ReadingMark,
            CommandState::Committed => Phase::CommittingIntent,
            CommandState::Written => Phase::Verifying {
                until: now.saturating_add(verify_timeout(&settings)),
            },
            // The action is dispatched, so it may have been sent. It must not be sent again (A16).
            _ => Phase::InDoubt,
        };

        let deadline = record.deadline;
        Self {
            wanted,
            deadline,
            deadline_extension: Duration::ZERO,
            settings,
            mark,
            phase,
            observation: None,
            has_reported_intent: false,
            last_error: String::new(),
            reports: Reports::new(record.id, epoch),
        }
    }

    /// Returns the value to write.
    pub fn wanted(&self) -> &Value {
        &self.wanted
    }

    /// Returns the first step.
    pub fn start(&mut self, now: Timestamp) -> Next {
        match self.phase {
            _ if self.is_too_late(now) => self.end_as_expired(now),
            Phase::ReadingMark => Next::Probe(Duration::ZERO),
            Phase::CommittingIntent => self.report_intent(),
            Phase::Verifying { .. } if self.settings.verification.is_some() => {
                Next::Verify(Duration::ZERO)
            }
            // The verification was removed from the configuration, so `written` is final.
            Phase::Verifying { .. } => Next::End,
            Phase::Writing | Phase::InDoubt => self.enter_doubt(
                now,
                "an earlier owner started the action and did not report its outcome".into(),
            ),
        }
    }

    /// Ends an action that has not started. It takes the place of [`Self::start`].
    pub fn refuse(&mut self, now: Timestamp, code: ErrorCode, reason: String) {
        self.fail(CommandState::Failed, now, code, reason);
    }

    /// Handles the commit of this owner's intent, and returns the next step.
    pub fn handle_intent_committed(&mut self) -> Next {
        if self.phase == Phase::CommittingIntent {
            self.phase = Phase::Writing;
        }
        self.repeat_request(Duration::ZERO)
    }

    /// Records that a read of the counter is requested at `now`. It uses the monotonic clock, so
    /// that a jump of the wall clock cannot shorten `within`. `uncounted` is called at most once,
    /// and must return the result of [`uncounted_before`].
    pub fn handle_probing(&mut self, now: Moment, uncounted: impl FnOnce() -> f64) {
        if self.phase == Phase::InDoubt {
            let observation = self.observation.get_or_insert_with(|| Observation {
                since: now,
                elapsed: Duration::ZERO,
                uncounted: uncounted(),
            });
            observation.elapsed = now.saturating_since(observation.since);
        }
    }

    /// Handles `event`, and returns the next step.
    pub fn handle(&mut self, event: Event, now: Timestamp) -> Next {
        match (self.phase, event) {
            (Phase::ReadingMark, Event::Read(reading)) => self.handle_mark(reading, now),
            (Phase::InDoubt, Event::Read(reading)) => self.resolve_doubt(reading, now),
            (Phase::Verifying { until }, Event::Read(reading)) => {
                self.handle_verification(reading, until, now)
            }
            (Phase::Writing, Event::Written(at)) => self.handle_written(at),
            (Phase::Writing, Event::NotSent(error)) => {
                self.handle_not_sent(error, RETRY_AFTER, now)
            }
            (Phase::Writing, Event::Busy(error)) => {
                self.handle_not_sent(error, BUSY_RETRY_DELAY, now)
            }
            (Phase::Writing, Event::Refused(code, error)) => {
                self.fail(CommandState::Failed, now, code, error)
            }
            (Phase::Writing, Event::MayHaveReached(error)) => self.enter_doubt(now, error),
            // A counter must not turn this into a success.
            (Phase::Writing, Event::Faulted(error)) => {
                self.handle_call_end(CallEnd::Interrupted(error), now)
            }
            // The event does not belong to this phase, so repeat the phase's request.
            _ => self.repeat_request(RETRY_AFTER),
        }
    }

    /// Handles the end of the method that [`Next::Write`] has called, and returns the next step.
    pub fn handle_call_end(&mut self, end: CallEnd, now: Timestamp) -> Next {
        match end {
            CallEnd::Returned(result, assignments) => {
                let next = self.handle_written(now);
                if let Some(written) = self.reports.last_mut() {
                    written.output = result;
                    written.assignments = assignments;
                }
                next
            }
            CallEnd::Stopped(user) => self.fail(
                CommandState::Cancelled,
                now,
                ErrorCode::Cancelled,
                format!("stopped by {user} after it had started"),
            ),
            CallEnd::Prevented(user) => self.fail(
                CommandState::Cancelled,
                now,
                ErrorCode::Cancelled,
                format!("stopped by {user} before it was sent"),
            ),
            CallEnd::Deadlocked(cycle) => {
                let message = msg!(action_deadlocked, cycle);
                self.fail(
                    CommandState::Unknown,
                    now,
                    ErrorCode::OutcomeUnknown,
                    message,
                )
            }
            CallEnd::Interrupted(reason) => self.fail(
                CommandState::Unknown,
                now,
                ErrorCode::OutcomeUnknown,
                format!("it started, and will not be repeated; {reason}"),
            ),
        }
    }

    /// Handles the withdrawal of this owner's permission to start new work. If the owner has
    /// reported its intent but has not sent the write, the action fails. An action in doubt is left
    /// for the successor to resolve.
    pub fn handle_withdrawn(&mut self, now: Timestamp) {
        let is_unsent = matches!(self.phase, Phase::CommittingIntent | Phase::Writing);
        if self.has_reported_intent && is_unsent {
            let message =
                "not executed: the device was reconfigured or handed over before anything was sent"
                    .to_owned();
            let _ = self.fail(CommandState::Failed, now, ErrorCode::WriteFailed, message);
        }
    }

    /// Removes and returns the pending reports, in order.
    pub fn take_reports(&mut self) -> Vec<CommandReport> {
        self.reports.take()
    }

    fn report_intent(&mut self) -> Next {
        self.has_reported_intent = true;
        Next::CommitIntent {
            mark: self.mark.clone(),
        }
    }

    fn repeat_request(&self, pause: Duration) -> Next {
        match self.phase {
            Phase::ReadingMark | Phase::InDoubt => Next::Probe(pause),
            Phase::CommittingIntent => Next::CommitIntent {
                mark: self.mark.clone(),
            },
            Phase::Writing => Next::Write(pause),
            Phase::Verifying { .. } => Next::Verify(pause),
        }
    }

    fn handle_mark(&mut self, reading: Result<Sample, String>, now: Timestamp) -> Next {
        match good_value(reading) {
            Ok(mark) => {
                self.mark = Some(mark);
                self.phase = Phase::CommittingIntent;
                // The read may have outlasted the deadline. The action can end as expired only
                // while no intent is reported.
                if self.is_too_late(now) {
                    self.end_as_expired(now)
                } else {
                    self.report_intent()
                }
            }
            // Without a mark, the counter could not resolve a lost response. So the action waits
            // for one.
            Err(error) => {
                self.last_error = error;
                if self.is_too_late(now) {
                    self.end_as_expired(now)
                } else {
                    Next::Probe(RETRY_AFTER)
                }
            }
        }
    }

    fn handle_written(&mut self, at: Timestamp) -> Next {
        self.reports.add(CommandState::Written, at);
        if self.settings.verification.is_none() {
            return Next::End;
        }

        self.phase = Phase::Verifying {
            until: at.saturating_add(verify_timeout(&self.settings)),
        };
        Next::Verify(Duration::ZERO)
    }

    /// Handles a write that has certainly had no effect.
    fn handle_not_sent(&mut self, error: String, pause: Duration, now: Timestamp) -> Next {
        if !self.has_deadline_passed(now) {
            self.last_error = error;
            return Next::Write(pause);
        }

        // The intent is committed, and a dispatched command cannot expire. So the action fails.
        let message =
            format!("not executed: the device did not accept it before the deadline: {error}");
        self.fail(CommandState::Failed, now, ErrorCode::WriteFailed, message)
    }

    /// Handles a write that may have reached the device. It is never sent again. The counter
    /// resolves the doubt, if the device has one and a mark was read.
    fn enter_doubt(&mut self, now: Timestamp, reason: String) -> Next {
        self.last_error = reason;
        if !self.settings.has_probe || self.mark.is_none() {
            return self.end_as_unknown(now, "no counter on the device can confirm it");
        }

        self.phase = Phase::InDoubt;
        Next::Probe(self.settings.settle)
    }

    /// Decides from a reading of the counter whether the action was executed.
    fn resolve_doubt(&mut self, reading: Result<Sample, String>, now: Timestamp) -> Next {
        let (elapsed, uncounted) = match self.observation {
            Some(observation) => (observation.elapsed, observation.uncounted),
            None => (Duration::ZERO, 0.0),
        };
        let increase = |count: &Value| Some(count.as_f64()? - self.mark.as_ref()?.as_f64()?);
        let may_still_count = |count: &Value| {
            elapsed < self.settings.within
                && increase(count).is_some_and(|delta| (0.0..=uncounted).contains(&delta))
        };

        match good_value(reading) {
            // The increase can still be explained by earlier actions alone, and this one may be
            // counted later.
            Ok(count) if may_still_count(&count) => Next::Probe(RETRY_AFTER),
            // `within` has passed, so an executed action would have been counted by now.
            Ok(count) if self.mark.as_ref() == Some(&count) => {
                let message = format!(
                    "not executed: the device's counter is still {count} ({})",
                    self.last_error
                );
                self.fail(CommandState::Failed, now, ErrorCode::WriteFailed, message)
            }
            // The counter has counted all earlier actions, and exactly one more.
            Ok(count) if increase(&count) == Some(uncounted + 1.0) => self.handle_written(now),
            // The counter may have been reset, or have counted an action from another source.
            Ok(count) => {
                let mark = self
                    .mark
                    .as_ref()
                    .map_or_else(String::new, ToString::to_string);
                self.end_as_unknown(
                    now,
                    &format!(
                        "the device's counter went from {mark} to {count}, which is inconclusive"
                    ),
                )
            }
            Err(_) if elapsed < self.settings.within.saturating_add(COUNTER_RETRY_MAX) => {
                Next::Probe(RETRY_AFTER)
            }
            Err(error) => self.end_as_unknown(
                now,
                &format!("the device's counter could not be read: {error}"),
            ),
        }
    }

    fn handle_verification(
        &mut self,
        reading: Result<Sample, String>,
        until: Timestamp,
        now: Timestamp,
    ) -> Next {
        let tolerance = self
            .settings
            .verification
            .as_ref()
            .map_or(0.0, |verify| verify.tolerance);
        let actual = match good_value(reading) {
            Ok(value) if value.within(&self.wanted, tolerance) => {
                self.reports.add(CommandState::Verified, now);
                return Next::End;
            }
            Ok(value) => value.to_string(),
            Err(error) => error,
        };

        // The action was executed, so a readback that differs is only read again. Nothing is sent a
        // second time.
        if is_still_waiting(until, now, verify_timeout(&self.settings)) {
            return Next::Verify(self.verify_pause());
        }

        let message = msg!(readback_differs, "", self.wanted, actual);
        self.fail(
            CommandState::VerifyFailed,
            now,
            ErrorCode::VerifyFailed,
            message,
        )
    }

    fn verify_pause(&self) -> Duration {
        (verify_timeout(&self.settings) / 20).clamp(VERIFY_EVERY.0, VERIFY_EVERY.1)
    }

    fn has_deadline_passed(&self, now: Timestamp) -> bool {
        now >= self.deadline.saturating_add(self.deadline_extension)
    }

    /// Returns whether the deadline has passed before the action reached the writing phase.
    fn is_too_late(&self, now: Timestamp) -> bool {
        matches!(self.phase, Phase::ReadingMark | Phase::CommittingIntent)
            && self.has_deadline_passed(now)
    }

    /// Ends the action as expired. It has certainly not been sent, by this owner or an earlier one.
    fn end_as_expired(&mut self, now: Timestamp) -> Next {
        let cause = if self.last_error.is_empty() {
            String::new()
        } else {
            format!(": {}", self.last_error)
        };
        let message =
            format!("not executed: the deadline passed before it could be started{cause}");

        self.fail(CommandState::Expired, now, ErrorCode::Expired, message)
    }

    fn end_as_unknown(&mut self, now: Timestamp, reason: &str) -> Next {
        let message = format!(
            "it may have been executed, at most once; {reason} ({})",
            self.last_error
        );
        self.fail(
            CommandState::Unknown,
            now,
            ErrorCode::OutcomeUnknown,
            message,
        )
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

/// Returns the value of a reading if its quality is good, and otherwise the reason why it is
/// unusable.
fn good_value(reading: Result<Sample, String>) -> Result<Value, String> {
    let sample = reading?;
    match (sample.quality, sample.value) {
        (Quality::Good, Some(value)) => Ok(value),
        (quality, _) => Err(quality.to_string()),
    }
}

/// Returns how many executed actions the device had not yet counted when `action` read its mark.
/// Their counts must not be credited to `action`. `earlier` yields the earlier actions that use the
/// same counter, newest first.
pub fn uncounted_before<'a>(
    action: &TagCommand,
    earlier: impl Iterator<Item = &'a TagCommand>,
    within: Duration,
) -> f64 {
    let step = |record: &TagCommand, state| {
        record
            .steps
            .iter()
            .find(|step| step.0 == state)
            .map(|step| step.1)
    };
    let marked = |record: &TagCommand| {
        Some((
            record.probe_before.as_ref()?.as_f64()?,
            step(record, CommandState::Dispatched)?,
        ))
    };
    let Some((mark, dispatched_at)) = marked(action) else {
        return 0.0;
    };

    let (mut next_mark, mut next_dispatched_at) = (mark, dispatched_at);
    let mut executed = 0.0;
    let mut expected = mark;
    for record in earlier {
        let Some((earlier_mark, earlier_dispatched_at)) = marked(record) else {
            continue;
        };
        let Some(written_at) = step(record, CommandState::Written) else {
            continue;
        };

        // Older actions are irrelevant once the counter had time to catch up, or was reset.
        let has_caught_up = next_dispatched_at.saturating_since(written_at) > within;
        let was_reset = earlier_mark > next_mark;
        if has_caught_up || was_reset {
            break;
        }

        executed += 1.0;
        expected = expected.max(earlier_mark + executed);
        (next_mark, next_dispatched_at) = (earlier_mark, earlier_dispatched_at);
    }
    expected - mark
}

fn verify_timeout(settings: &ActionSettings) -> Duration {
    settings
        .verification
        .as_ref()
        .map_or(Duration::ZERO, |verify| verify.timeout)
}

#[cfg(test)]
#[path = "action_tests.rs"]
mod tests;
