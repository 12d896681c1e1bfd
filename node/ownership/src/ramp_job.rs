//! Executes a setpoint as a ramp. The job starts from the device's reading, steps at the ramp rate,
//! and pauses or stops when a user requests it. This state machine does no I/O, and the caller
//! supplies the time.
//!
//! ```text
//!              a number was read                 the device has the target
//!   reading ──────────────────────► ramping ──────────────────────────────► written: a `SetpointJob` verifies it
//!     │  ▲                           │ ▲ │ pause, resume
//!     │  └───────────────────────────┘ └─┤
//!     │     a step did not arrive        └──► failed: the device, or an interlock, refuses a step
//!     ├──► stopped, at the current value
//!     └──► expired, unknown: the deadline passed before the first step, or the device confirms no step
//! ```
//!
//! A ramp must start before its deadline, and then has no time limit. Every owner of the segment
//! continues a `dispatched` command from the device's current reading. A step that may not have
//! arrived is not repeated: the device is read again, and the ramp restarts from that value. So the
//! device never moves faster than the rate, however often the owner changes. Each step is written
//! once. If the device confirms none of [`WRITES_MAX`] consecutive steps, the ramp ends.
//!
//! This module knows nothing of sockets or the log.

use crate::Moment;
use crate::job::{BUSY_RETRY_DELAY, Event, WRITES_MAX};
use crate::ramp::{Ramp, RampControl, RampProfile, as_value};
use crate::report::state_report;
use labkeeper_machine::log_command::CommandReport;
use labkeeper_machine::state::TagCommand;
use labkeeper_model::{
    CommandId, CommandState, Epoch, ErrorCode, Quality, Sample, Timestamp, Value,
};
use std::time::Duration;

/// The delay before a read is retried. The bus has its own back-off, and fails at once if a request
/// cannot succeed.
const READ_RETRY_DELAY: Duration = Duration::from_millis(100);
/// Steps that are further apart than this could miss a deadline. It is twice the longest default
/// interval.
const RARE_STEP_AFTER: Duration = Duration::from_secs(2);

/// The next step for the caller, which performs the I/O.
#[derive(Clone, Debug, PartialEq)]
pub enum Next {
    /// Read the device after this delay.
    Read(Duration),
    /// Write a step.
    Write(Value),
    /// Call [`RampJob::tick`] after this delay.
    Wait(Duration),
    /// The device has had the target since this time. Hand over to a job that verifies it.
    Arrived(Timestamp),
    /// The ramp is finished.
    End,
}

/// A report about a ramp, for the replicated state. A ramp produces only a few reports, and samples
/// are never reported.
#[derive(Clone, Debug, PartialEq)]
pub enum RampReport {
    /// The state of the ramp's command has changed.
    Command(CommandReport),
    /// The ramp has started at this value, or was continued from it by another owner.
    Started(Value),
    /// The ramp is paused at this value.
    Paused(Value),
    /// The ramp resumes from this value.
    Resumed(Value),
    /// The ramp was stopped at this value; `None` if the device could not be read.
    Stopped(Option<Value>),
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Phase {
    /// The device's current value is being read.
    Reading,
    Ramping(Ramp),
}

/// The parameters with which a ramp is started or continued.
#[derive(Clone, Debug, PartialEq)]
pub struct RampPlan {
    pub target: Value,
    /// The rate and the step timing.
    pub profile: RampProfile,
    /// The epoch of this node's ownership of the segment.
    pub epoch: Epoch,
    /// Whether the command is older than this ownership.
    pub is_inherited: bool,
}

/// The state machine of one ramp.
#[derive(Debug)]
pub struct RampJob {
    id: CommandId,
    plan: RampPlan,
    target: f64,
    deadline: Timestamp,
    deadline_extension: Duration,
    phase: Phase,
    /// Whether the command has been reported as dispatched. The report may not be committed yet.
    is_dispatched: bool,
    is_paused: bool,
    last_error: String,
    /// Whether the latest attempt to read the device failed.
    last_read_failed: bool,
    /// The number of unconfirmed steps since the last one that the device confirmed.
    unconfirmed: u32,
    reports: Vec<RampReport>,
}

impl crate::job::Timed for RampJob {
    fn move_deadline(&mut self, deadline: Timestamp) {
        self.deadline = deadline;
    }

    fn extend_deadline(&mut self, extension: Duration) {
        self.deadline_extension = extension;
    }
}

impl RampJob {
    /// Creates the job for a committed or dispatched command. Returns `None` if the target is not a
    /// finite number; such a value is written in one step.
    pub fn new(record: &TagCommand, plan: RampPlan) -> Option<Self> {
        let target = plan.target.as_f64().filter(|target| target.is_finite())?;
        Some(Self {
            id: record.id,
            plan,
            target,
            deadline: record.deadline,
            deadline_extension: Duration::ZERO,
            phase: Phase::Reading,
            is_dispatched: record.state() == CommandState::Dispatched,
            is_paused: false,
            last_error: String::new(),
            last_read_failed: false,
            unconfirmed: 0,
            reports: vec![],
        })
    }

    /// Returns the first step, also after a suspension. The device may have returned since an
    /// earlier read failed.
    pub fn start(&mut self, control: RampControl, now: Timestamp) -> Next {
        self.last_read_failed = false;
        self.read(control, Duration::ZERO, now)
    }

    /// Records why the ramp waits, for the message if its deadline passes.
    pub fn set_last_error(&mut self, error: &str) {
        error.clone_into(&mut self.last_error);
    }

    /// Advances the ramp after a [`Next::Wait`], and returns the next step.
    pub fn tick(&mut self, control: RampControl, now: Timestamp, at: Moment) -> Next {
        let Phase::Ramping(mut ramp) = self.phase else {
            return self.read(control, Duration::ZERO, now);
        };
        if control == RampControl::Stop {
            return self.stop(Some(ramp.written()));
        }

        self.set_paused(&mut ramp, control == RampControl::Pause, at);
        let step = ramp.step(at);
        self.phase = Phase::Ramping(ramp);

        let is_at_target = ramp.is_at_target(ramp.written());
        match step {
            _ if self.is_too_late(now) => self.give_up(now),
            None if is_at_target && self.is_dispatched => self.arrive(now),
            // A device can show the target, and still have stored another value.
            None if is_at_target && !self.is_paused => Next::Write(self.plan.target.clone()),
            None => {
                // A ramp with rare steps has started in time, although its first step is later.
                let profile = self.plan.profile;
                if !self.is_paused && profile.duration(0.0, profile.resolution) > RARE_STEP_AFTER {
                    self.mark_dispatched(now);
                }
                Next::Wait(ramp.time_to_next_step(at))
            }
            Some(step) => Next::Write(as_value(step, &self.plan.target)),
        }
    }

    /// Drops the step that [`Self::tick`] has returned, so that the next one is no larger.
    pub(crate) fn skip_step(&mut self, at: Moment) {
        if let Phase::Ramping(ramp) = &mut self.phase {
            ramp.discard_progress(at);
        }
    }

    /// Handles `event`, and returns the next step.
    pub fn handle(
        &mut self,
        event: Event,
        control: RampControl,
        now: Timestamp,
        at: Moment,
    ) -> Next {
        match event {
            Event::Read(reading) => match start_value(reading) {
                Ok(reading) => self.begin(reading, control, now, at),
                Err(error) => {
                    self.last_error = error;
                    self.last_read_failed = true;
                    self.read(control, READ_RETRY_DELAY, now)
                }
            },
            Event::Written(time) => self.handle_written(time, at),
            Event::NotSent(error) => self.handle_not_sent(error, READ_RETRY_DELAY, control, now),
            Event::Busy(error) => self.handle_not_sent(error, BUSY_RETRY_DELAY, control, now),
            Event::MayHaveReached(error) | Event::Faulted(error) => {
                // The step may have moved the device, so the command must not end as expired.
                self.mark_dispatched(now);
                self.unconfirmed += 1;
                if self.unconfirmed >= WRITES_MAX {
                    let message = format!(
                        "the device has confirmed none of the last {WRITES_MAX} steps: {error}"
                    );
                    return self.end(
                        CommandState::Unknown,
                        now,
                        (ErrorCode::OutcomeUnknown, message),
                    );
                }

                self.last_error = error;
                // The device may have either value. Only a reading gives a start from which the
                // next step keeps to the rate.
                self.read(control, READ_RETRY_DELAY, now)
            }
            Event::Refused(code, error) => self.end(CommandState::Failed, now, (code, error)),
        }
    }

    /// Removes and returns the pending reports, in order.
    pub fn take_reports(&mut self) -> Vec<RampReport> {
        std::mem::take(&mut self.reports)
    }

    /// Returns whether the command has been dispatched.
    pub const fn is_dispatched(&self) -> bool {
        self.is_dispatched
    }

    /// Returns whether the ramp has followed a user's request to pause.
    pub const fn is_paused(&self) -> bool {
        self.is_paused
    }

    /// Starts or restarts the ramp at a reading.
    pub(crate) fn begin(
        &mut self,
        reading: f64,
        control: RampControl,
        now: Timestamp,
        at: Moment,
    ) -> Next {
        self.last_read_failed = false;
        if control != RampControl::Stop {
            self.reports
                .push(RampReport::Started(as_value(reading, &self.plan.target)));
        }

        self.phase = Phase::Ramping(Ramp::new(reading, self.target, self.plan.profile, at));
        self.tick(control, now, at)
    }

    /// Like [`Self::begin`] at the time `began`, but writes at once, even if no step is due by `at`.
    pub(crate) fn begin_with_write(
        &mut self,
        reading: f64,
        now: Timestamp,
        began: Moment,
        at: Moment,
    ) -> Next {
        if self.is_too_late(now) {
            return self.give_up(now);
        }

        self.last_read_failed = false;
        self.reports
            .push(RampReport::Started(as_value(reading, &self.plan.target)));

        let mut ramp = Ramp::new(reading, self.target, self.plan.profile, began);
        self.set_paused(&mut ramp, false, at);
        self.phase = Phase::Ramping(ramp);

        if ramp.is_at_target(ramp.position()) {
            return Next::Write(self.plan.target.clone());
        }
        Next::Write(as_value(ramp.position(), &self.plan.target))
    }

    /// Keeps the steps from making up for the time that one of them has waited for its device.
    pub(crate) fn handle_late_step(&mut self, at: Moment) {
        if let Phase::Ramping(ramp) = &mut self.phase {
            ramp.limit_backlog(at);
        }
    }

    fn handle_not_sent(
        &mut self,
        error: String,
        pause: Duration,
        control: RampControl,
        now: Timestamp,
    ) -> Next {
        self.last_error = error;
        match self.phase {
            // The step was not sent, so the device still has the last written value.
            Phase::Ramping(ramp) if control == RampControl::Stop => self.stop(Some(ramp.written())),
            _ => self.read(control, pause, now),
        }
    }

    fn handle_written(&mut self, time: Timestamp, at: Moment) -> Next {
        self.unconfirmed = 0;
        let Phase::Ramping(mut ramp) = self.phase else {
            return Next::Read(READ_RETRY_DELAY);
        };

        ramp.handle_written(ramp.position());
        self.phase = Phase::Ramping(ramp);
        self.mark_dispatched(time);

        if ramp.is_at_target(ramp.written()) {
            self.arrive(time)
        } else {
            Next::Wait(ramp.time_to_next_step(at))
        }
    }

    pub(crate) fn arrive(&mut self, time: Timestamp) -> Next {
        self.mark_dispatched(time);
        self.report_state(CommandState::Written, time, None);
        Next::Arrived(time)
    }

    pub(crate) fn mark_dispatched(&mut self, time: Timestamp) {
        if !self.is_dispatched {
            self.is_dispatched = true;
            self.report_state(CommandState::Dispatched, time, None);
        }
    }

    fn set_paused(&mut self, ramp: &mut Ramp, is_paused: bool, at: Moment) {
        ramp.set_paused(is_paused, at);
        if is_paused != self.is_paused {
            self.is_paused = is_paused;
            let value = as_value(ramp.written(), &self.plan.target);
            self.reports.push(if is_paused {
                RampReport::Paused(value)
            } else {
                RampReport::Resumed(value)
            });
        }
    }

    fn stop(&mut self, at: Option<f64>) -> Next {
        self.reports.push(RampReport::Stopped(
            at.map(|at| as_value(at, &self.plan.target)),
        ));
        Next::End
    }

    /// Requests a read of the device, from which the ramp restarts. A stop does not wait for a
    /// device that does not respond.
    fn read(&mut self, control: RampControl, pause: Duration, now: Timestamp) -> Next {
        self.phase = Phase::Reading;
        match control {
            RampControl::Stop if self.last_read_failed => self.stop(None),
            _ if self.is_too_late(now) => self.give_up(now),
            _ => Next::Read(pause),
        }
    }

    fn is_too_late(&self, now: Timestamp) -> bool {
        !self.is_dispatched && now >= self.deadline.saturating_add(self.deadline_extension)
    }

    fn give_up(&mut self, now: Timestamp) -> Next {
        let cause = if self.last_error.is_empty() {
            String::new()
        } else {
            format!(": {}", self.last_error)
        };
        // An owner writes a step before it reports it, so `expired` could be false for an inherited
        // command.
        let (state, code, detail) = if self.plan.is_inherited {
            (
                CommandState::Unknown,
                ErrorCode::OutcomeUnknown,
                "and an earlier owner may have taken the first steps",
            )
        } else {
            (
                CommandState::Expired,
                ErrorCode::Expired,
                "before the first step",
            )
        };

        self.end(
            state,
            now,
            (code, format!("the deadline passed {detail}{cause}")),
        )
    }

    fn end(&mut self, state: CommandState, time: Timestamp, error: (ErrorCode, String)) -> Next {
        self.report_state(state, time, Some(error));
        Next::End
    }

    fn report_state(
        &mut self,
        state: CommandState,
        time: Timestamp,
        error: Option<(ErrorCode, String)>,
    ) {
        self.reports.push(RampReport::Command(CommandReport {
            error: error.map(|(code, text)| (code, text.into())),
            ..state_report(self.id, self.plan.epoch, state, time)
        }));
    }
}

/// Returns the value of a reading if a ramp may start from it, which needs good quality and a
/// finite number.
fn start_value(reading: Result<Sample, String>) -> Result<f64, String> {
    let sample = reading?;
    let value = sample
        .value
        .as_ref()
        .and_then(Value::as_f64)
        .filter(|value| value.is_finite());

    match (sample.quality, value) {
        (Quality::Good, Some(value)) => Ok(value),
        (Quality::Good, None) => Err("the reading is not a number".into()),
        (quality, _) => Err(quality.to_string()),
    }
}

#[cfg(test)]
#[path = "ramp_job_tests.rs"]
mod tests;
