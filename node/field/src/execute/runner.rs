//! Executes one command on its device. Contains the bus operations that all kinds of commands use,
//! and the loop for a plain setpoint.
//!
//! ```text
//!   setpoint, ramp or action job (pure) --- next ---> Runner ---> bus: lease check, write guard, frame
//!                   ^--------------- event ------------'  '------> reports
//! ```
//!
//! The bus applies the write guard. A command adds its deadline and [`Runner::write_condition`].

use super::pending_reports::{PendingReports, may_delay};
use super::restart_check::RampPosition;
use crate::segment::Segment;
use labkeeper_drivers::bus::{BusHandle, WriteReceipt};
use labkeeper_drivers::capabilities;
use labkeeper_drivers::driver::{
    Delivery, DriverError, NotSentReason, Shortfall, TransientCause, WriteError,
};
use labkeeper_host::clock;
use labkeeper_machine::Machine;
use labkeeper_machine::log_command::CommandReport;
use labkeeper_machine::state::TagCommand;
use labkeeper_model::site::OnLeaseLoss;
use labkeeper_model::{ErrorCode, Name, Sample, Timestamp, Value, WaitLevel};
use labkeeper_ownership::arrival::Motion;
use labkeeper_ownership::job::{Event, Next, SetpointJob, Timed, current_value};
use parking_lot::Mutex;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How often to check whether a device reports a value that was written through an intermediary,
/// such as an MQTT broker. Such a device pushes its values, so a check sends no request.
const CONFIRM_CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// How long a planned stop waits for the commit of a write's report. It covers two commits on a
/// slow disk, but not an election.
const REPORT_WAIT_MAX: Duration = Duration::from_millis(100);
/// How often a command that waits after an outage checks whether it may continue. It adds about 2%
/// to a takeover.
pub(super) const SUSPENSION_CHECK_INTERVAL: Duration = Duration::from_millis(50);
pub(super) const WAITS_AFTER_OUTAGE: &str = "it relies on a device that is faulty or has not been checked yet; see the alarms and `labkeeper outage`";

/// Performs the I/O for one command.
pub struct Runner {
    /// The segment, with the session and epoch under which the command is executed.
    pub(crate) segment: Arc<Segment>,
    pub(crate) record: Arc<TagCommand>,
    pub(super) handle: BusHandle,
    pub(super) device: Name,
    pub(super) tag: Name,
    /// Makes a planned stop of the device wait for this command.
    _job: tokio::sync::watch::Receiver<bool>,
    is_stop: bool,
    /// Whether the job was started only to end its command. It has skipped its turn, so it must not
    /// write even if the clock steps back.
    is_overdue: bool,
    /// `None` unless the command is a ramp that has read its device.
    pub(super) position: Mutex<Option<RampPosition>>,
}

impl Runner {
    /// Creates a runner. Returns `None` if the command's device has no bus in this segment, or is
    /// stopping.
    #[must_use]
    pub fn new(segment: Arc<Segment>, record: Arc<TagCommand>, is_overdue: bool) -> Option<Self> {
        let (device, tag) = (
            Name::new(record.tag.device()).ok()?,
            Name::new(record.tag.tag()).ok()?,
        );
        let handle = segment.bus_of(&device)?.clone();
        let is_stop = segment
            .context
            .cluster
            .read(|machine| machine.is_stop(&record));
        let _job = segment.register_job(&device)?;
        Some(Self {
            segment,
            record,
            handle,
            device,
            tag,
            _job,
            is_stop,
            is_overdue,
            position: Mutex::new(None),
        })
        .filter(|runner| !runner.must_end())
    }

    /// Runs a setpoint's job until it ends, or until this node may not execute the command any
    /// more.
    pub async fn run_setpoint(&self, mut job: SetpointJob, readback: Option<Name>) {
        let is_final = self
            .segment
            .site
            .devices
            .get(&self.device)
            .is_some_and(|device| capabilities(device).confirms_final_value);
        if is_final && readback.as_ref() == Some(&self.tag) {
            job.expect_final_readback();
        }
        let now = self.now_for(&mut job);
        let mut next = job.start(now);
        let mut pending = PendingReports::new(&self.segment.context.reports);
        let (mut delays_reports, mut has_written) = (false, false);
        loop {
            for report in job.take_reports() {
                self.log_report(&report);
                pending.push(report);
            }
            if !delays_reports && !pending.flush().await {
                return;
            }
            let event = match next {
                Next::End => break,
                _ if !self.should_continue() => break,
                Next::Read(pause) => {
                    sleep_unless_zero(pause).await;
                    let (motion, reading) = pending
                        .delay_during(pin!(self.read_evidence(readback.as_ref())))
                        .await;
                    let now = self.now_for(&mut job);
                    job.handle_motion(
                        self.interruption(job.wanted(), &motion).unwrap_or(motion),
                        now,
                    );
                    Event::Read(reading)
                }
                Next::Write(pause) => {
                    sleep_unless_zero(pause).await;
                    self.send(
                        job.wanted().clone(),
                        Some(self.current_record().deadline),
                        |_, _| true,
                    )
                    .await
                    .unwrap_or_else(unconfirmed)
                }
            };
            has_written |= matches!(event, Event::Written(_));
            // A confirmed write is followed at once by its first readback, or by the end of the
            // job.
            delays_reports = matches!(event, Event::Written(_))
                && self
                    .segment
                    .context
                    .cluster
                    .read(|machine| may_delay(machine.site(), &self.record.tag));
            let now = self.now_for(&mut job);
            next = job.handle(event, now);
        }
        if pending.flush().await && has_written && self.must_end() {
            self.wait_for_write_report().await;
        }
    }

    /// Delays a handover or an edit until the write is in the log. The next job would otherwise
    /// send it again if the readback lags (A18).
    async fn wait_for_write_report(&self) {
        let id = self.record.id;
        let is_reported = |machine: &Machine| {
            machine
                .command(&id)
                .is_none_or(|record| WaitLevel::Written.is_reached_by(record.state()))
        };
        self.segment
            .context
            .cluster
            .wait_for_command(id, Instant::now() + REPORT_WAIT_MAX, is_reported)
            .await;
    }

    /// Returns the site time, and moves the job's timers if that time has been corrected. One read
    /// of the state covers both, because a correction changes the state and the clock together.
    pub(super) fn now_for(&self, job: &mut impl Timed) -> Timestamp {
        self.segment.context.cluster.read(|machine| {
            if let Some(record) = machine.command(&self.record.id) {
                job.move_deadline(record.deadline);
            }
            clock::now()
        })
    }

    /// Returns the command as it is stored now. Its times include all corrections of the site time.
    pub(super) fn current_record(&self) -> Arc<TagCommand> {
        self.segment
            .context
            .cluster
            .read(|machine| Arc::clone(machine.command(&self.record.id).unwrap_or(&self.record)))
    }

    /// Queues a report. Returns `false` if the queue is closed because the node is stopping.
    pub(crate) async fn report(&self, report: CommandReport) -> bool {
        self.log_report(&report);
        self.segment
            .context
            .reports
            .send(vec![report])
            .await
            .is_ok()
    }

    fn log_report(&self, report: &CommandReport) {
        tracing::debug!(command = %report.id, tag = %self.record.tag, state = %report.state, "command");
    }

    /// Reads a tag of the command's device.
    pub(crate) async fn read(&self, tag: Option<&Name>) -> Event {
        Event::Read(self.read_back(tag).await.0)
    }

    async fn read_back(&self, tag: Option<&Name>) -> (Result<Sample, String>, Option<Shortfall>) {
        let Some(tag) = tag else {
            return (Err("no tag to read back".into()), None);
        };
        let (reading, shortfall) = self.handle.read_back(&self.device, tag).await;
        (reading.map_err(|error| error.to_string()), shortfall)
    }

    /// Reads the `done` tag and then the readback. In the other order, the readback could be from
    /// before the end of the move.
    async fn read_evidence(&self, readback: Option<&Name>) -> (Motion, Result<Sample, String>) {
        let motion = match self
            .segment
            .site
            .tag(&self.record.tag)
            .and_then(|(device, tag)| Some((device, tag.done.as_ref()?)))
        {
            Some((device, done)) => match self.read_back(Some(&done.tag)).await {
                (_, Some(Shortfall::Fault(reason))) => Motion::Faulty(reason),
                (reading, _) => Motion::of_done(done, device, reading),
            },
            None => Motion::Unreported,
        };
        let (reading, shortfall) = self.read_back(readback).await;
        let motion = match (motion, shortfall) {
            (_, Some(Shortfall::Fault(reason))) => Motion::Faulty(reason),
            (Motion::Unreported | Motion::AtRest, Some(Shortfall::Distance(reason))) => {
                Motion::Short(reason)
            }
            (motion, _) => motion,
        };
        (motion, reading)
    }

    /// Returns why no reading can verify the command any more, if Labkeeper itself may have ended
    /// the move.
    fn interruption(&self, wanted: &Value, motion: &Motion) -> Option<Motion> {
        let (segment, record) = (&self.segment, &self.record);
        if let Some((_, reason)) = segment
            .overrides
            .refusal(&record.tag, wanted, record.log_index)
        {
            // `Short` leaves time for the interlock's report, which cancels a stopped command.
            return Some(if segment.site.stop_action(&record.tag).is_some() {
                Motion::Short(reason)
            } else {
                Motion::Faulty(reason)
            });
        }
        let (device, spec) = segment
            .site
            .tag(&record.tag)
            .filter(|_| *motion == Motion::AtRest)?;
        let is_own_readback = spec
            .verify
            .as_ref()
            .is_none_or(|verify| verify.readback == self.tag);
        let is_inherited = record
            .dispatched_epoch
            .is_some_and(|epoch| epoch != segment.epoch);
        let may_be_stopped =
            is_inherited && device.on_lease_loss == OnLeaseLoss::Safe && spec.stop.is_some();
        (may_be_stopped && is_own_readback && !capabilities(device).confirms_final_value)
            .then(|| Motion::Short("the previous owner may have stopped the move".into()))
    }

    /// Writes to the command's tag, but only before `deadline` and while `precondition` holds for
    /// the command's record. If only an intermediary accepted the write, waits for the device to
    /// confirm it.
    pub(crate) async fn write_if(
        &self,
        value: Value,
        deadline: Option<Timestamp>,
        precondition: impl Fn(&Machine, &TagCommand) -> bool + Copy + Send + 'static,
    ) -> Event {
        match self.send(value.clone(), deadline, precondition).await {
            Some(event) => event,
            None => self
                .wait_for_confirmation(&value)
                .await
                .map_or_else(unconfirmed, Event::Written),
        }
    }

    /// Waits up to the verify timeout until the device reports a value that only an intermediary
    /// has accepted so far. Such a sample counts as the device's confirmation. Returns the time of
    /// the sample.
    async fn wait_for_confirmation(&self, value: &Value) -> Option<Timestamp> {
        let verify = self
            .segment
            .site
            .tag(&self.record.tag)?
            .1
            .verification(&self.tag, value)?;
        let until = Instant::now() + verify.timeout;
        loop {
            match self.read_back(Some(&verify.readback)).await.0 {
                Ok(sample)
                    if current_value(&sample)
                        .is_some_and(|actual| actual.within(value, verify.tolerance)) =>
                {
                    return Some(sample.time);
                }
                Err(_) if self.must_end() => return None,
                _ if Instant::now() >= until || !self.is_owned() => return None,
                _ => sleep(CONFIRM_CHECK_INTERVAL).await,
            }
        }
    }

    /// Sends one fenced write and returns its outcome. Returns `None` if an intermediary accepted
    /// the write and the device has not confirmed it.
    async fn send(
        &self,
        value: Value,
        deadline: Option<Timestamp>,
        precondition: impl Fn(&Machine, &TagCommand) -> bool + Copy + Send + 'static,
    ) -> Option<Event> {
        if let Some(blocked) = self.interlock_event(&value) {
            return Some(blocked);
        }
        let handle = self.handle.with_deadline(deadline);
        let outcome = if self.is_stop {
            let condition = self.write_condition(value.clone(), precondition);
            handle
                .write_priority(&self.device, &self.tag, value, None, condition)
                .await
        } else {
            match self.write_checked(&handle, value, precondition).await {
                Ok(outcome) => outcome,
                Err(reason) => return Some(Event::NotSent(reason)),
            }
        };
        Some(match outcome {
            Ok(written) if written.delivery == Delivery::Forwarded => return None,
            Ok(written) if self.is_stop => self.settle_stop(written.at).await,
            Ok(written) => Event::Written(written.at),
            Err(error) => failure_event(error),
        })
    }

    /// Checks for restarted devices, and then writes. The bus may open a new connection for the
    /// write, which then needs another check. That happens only once, because a device may close
    /// its connection after every request.
    async fn write_checked(
        &self,
        handle: &BusHandle,
        value: Value,
        precondition: impl Fn(&Machine, &TagCommand) -> bool + Copy + Send + 'static,
    ) -> Result<Result<WriteReceipt, WriteError>, String> {
        let mut is_first = true;
        loop {
            let count = handle.interruptions(&self.device);
            let is_guarded = Box::pin(self.check_restarts()).await? && is_first;
            let _turn = handle.turn(&self.device).await;
            if !self.should_continue() {
                return Err("this node has stopped executing the command".into());
            }
            let (bus, device, condition) = (
                handle.clone(),
                self.device.clone(),
                self.write_condition(value.clone(), precondition),
            );
            let is_unchecked = move || is_guarded && bus.interruptions(&device) != count;
            let must_repeat = is_unchecked.clone();
            let guard = move || {
                if is_unchecked() {
                    Err(WAITS_AFTER_OUTAGE.to_owned())
                } else {
                    condition()
                }
            };
            match handle
                .write(&self.device, &self.tag, value.clone(), guard)
                .await
            {
                Err(WriteError::NotSent(reason))
                    if !matches!(reason, NotSentReason::Driver(_)) && must_repeat() =>
                {
                    is_first = false
                }
                outcome => return Ok(outcome),
            }
        }
    }

    /// Returns the outcome of a write of `value` if an interlock blocks it, or if the tag was
    /// forced to its safe value after the commit.
    pub(super) fn interlock_event(&self, value: &Value) -> Option<Event> {
        let Some(blocked) = self.segment.interlocks.check_write(&self.record.tag, value) else {
            let (code, reason) =
                self.segment
                    .overrides
                    .refusal(&self.record.tag, value, self.record.log_index)?;
            return Some(Event::Refused(code, reason));
        };
        // Right after a takeover, the interlock's verdict is unknown. The command waits instead of
        // failing.
        Some(if blocked.is_known {
            Event::Refused(ErrorCode::InterlockTripped, blocked.reason)
        } else {
            Event::NotSent(blocked.reason)
        })
    }

    /// Returns whether this node should continue the command. It should if it still owns the
    /// command and its device is not stopping.
    pub(crate) fn should_continue(&self) -> bool {
        !self.must_end() && self.is_owned()
    }

    /// Returns whether the command belongs to work that waits after an outage.
    pub(super) fn is_suspended(&self) -> bool {
        is_suspended(&self.segment, &self.record)
    }

    /// Returns whether the device is stopping. A stop command is still sent while a handover waits
    /// for other jobs.
    fn must_end(&self) -> bool {
        let is_bus_open = || {
            !self.segment.handover.is_cancelled()
                && self
                    .segment
                    .current()
                    .continues(&self.segment, &self.device)
        };
        self.segment.is_stopping(&self.device) && !(self.is_stop && is_bus_open())
    }

    /// Returns whether the command is still open and this node owns its segment, even if a handover
    /// has begun.
    pub(crate) fn is_owned(&self) -> bool {
        may_execute(&self.segment, &self.record, |_, _| true)
    }

    /// Returns the command's own condition for a write: it is still open, satisfies `precondition`,
    /// and no safe value has replaced it.
    pub(super) fn write_condition(
        &self,
        value: Value,
        precondition: impl Fn(&Machine, &TagCommand) -> bool + Send + 'static,
    ) -> impl Fn() -> Result<(), String> + Send + 'static {
        let (segment, record, is_overdue) = (
            Arc::clone(&self.segment),
            Arc::clone(&self.record),
            self.is_overdue,
        );
        move || {
            if is_overdue {
                return Err("the deadline has passed".into());
            }
            if let Some((_, reason)) =
                segment
                    .overrides
                    .refusal(&record.tag, &value, record.log_index)
            {
                return Err(reason);
            }
            if is_suspended(&segment, &record) {
                return Err(WAITS_AFTER_OUTAGE.into());
            }
            if may_execute(&segment, &record, &precondition) {
                Ok(())
            } else {
                Err("this node is not allowed to execute the command".into())
            }
        }
    }
}

/// Classifies a failed write for the command's job.
pub(super) fn failure_event(error: WriteError) -> Event {
    match error {
        WriteError::NotSent(
            NotSentReason::Unencodable(message)
            | NotSentReason::Driver(DriverError::Permanent { message }),
        ) => Event::Refused(ErrorCode::WriteFailed, message),
        WriteError::Refused(DriverError::Transient {
            cause: TransientCause::Busy,
            message,
        }) => Event::Busy(message),
        WriteError::Refused(error) => Event::Refused(ErrorCode::WriteFailed, error.to_string()),
        WriteError::MayHaveReached(error) if error.device_responded() => {
            Event::Faulted(error.to_string())
        }
        WriteError::MayHaveReached(error) => Event::MayHaveReached(error.to_string()),
        error => Event::NotSent(error.to_string()),
    }
}

fn is_suspended(segment: &Segment, record: &TagCommand) -> bool {
    segment.context.cluster.read(|machine| {
        machine
            .command(&record.id)
            .is_some_and(|record| machine.is_suspended(record))
    })
}

fn unconfirmed() -> Event {
    Event::MayHaveReached("the write was forwarded, but the device has not confirmed it".into())
}

/// Sleeps, unless `pause` is zero. Tokio's timer would round zero up to the next millisecond, which
/// is as long as a write takes.
pub(crate) async fn sleep_unless_zero(pause: Duration) {
    if !pause.is_zero() {
        sleep(pause).await;
    }
}

/// Checks against this node's replica that the command is still open and satisfies `precondition`,
/// and that this node owns the segment under the same session and epoch. This is the epoch check of
/// write fencing.
pub(super) fn may_execute(
    segment: &Segment,
    record: &TagCommand,
    precondition: impl Fn(&Machine, &TagCommand) -> bool,
) -> bool {
    segment.context.cluster.read(|machine| {
        let is_open = machine
            .command(&record.id)
            .is_some_and(|record| !record.state().is_terminal() && precondition(machine, record));
        is_open
            && machine.owns_segment(
                segment.context.me,
                segment.session,
                &segment.name,
                segment.epoch,
            )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;

    #[tokio::test(start_paused = true)]
    async fn zero_pause_returns_immediately() {
        assert!(sleep_unless_zero(Duration::ZERO).now_or_never().is_some());
        assert!(
            sleep_unless_zero(Duration::from_millis(1))
                .now_or_never()
                .is_none()
        );
    }
}
