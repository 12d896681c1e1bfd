//! The conditions under which a command is sent: its deadline, its replicated state, and the check
//! for restarted devices. The bus adds the rest of the write guard.
//!
//! A setpoint or a stop is sent through the [`Link`] to its controller. Other actions have no
//! controller, because they move no output to a value.

use super::passing::PassableActions;
use super::report_log;
use super::restart_check::RestartCheck;
use crate::output::Link;
use crate::segment::Segment;
use labkeeper_drivers::WriteDenied;
use labkeeper_drivers::bus::{BusHandle, WriteReceipt};
use labkeeper_drivers::driver::{Delivery, DriverError, NotSentReason, TransientCause, WriteError};
use labkeeper_host::clock;
use labkeeper_machine::Machine;
use labkeeper_machine::log_command::CommandReport;
use labkeeper_machine::state::TagCommand;
use labkeeper_model::command::LOG_TARGET;
use labkeeper_model::{CommandState, ErrorCode, Name, Sample, Timestamp, Value};
use labkeeper_ownership::assignment::{
    delayed_safe_command, safe_action_behind_unsent_command, safe_action_behind_waiting_work,
};
use labkeeper_ownership::job::{Event, Timed, current_value};
use labkeeper_ownership::output::Suspension;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How often to check whether a device reports a value that was written through an intermediary,
/// such as an MQTT broker. Such a device pushes its values, so a check sends no request.
const CONFIRM_CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// How often a command that waits after an outage checks whether it may continue. It adds about 2%
/// to a takeover.
pub(super) const SUSPENSION_CHECK_INTERVAL: Duration = Duration::from_millis(50);
pub(super) const WAITS_AFTER_OUTAGE: &str = Suspension::REASON;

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
    pub(super) is_stop: bool,
    pub(super) passable: Arc<PassableActions>,
    /// Whether the job was started only to end its command. It has skipped its turn, so it must not
    /// write even if the clock steps back.
    is_overdue: bool,
}

/// Whether the owner has already tried to send a command.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Attempt {
    First,
    /// The last attempt has had no effect on the device.
    Retry,
}

/// The reason why a command's write has no receipt.
enum WriteFailure {
    /// The write was not passed to the bus, for this reason.
    NotSubmitted(String),
    /// The bus has returned an error. The write may have reached the device.
    Bus(WriteError),
}

impl Runner {
    /// Creates a runner. Returns `None` if the command's device has no bus in this segment, or is
    /// stopping.
    pub(crate) fn new(
        segment: Arc<Segment>,
        record: Arc<TagCommand>,
        passable: Arc<PassableActions>,
        is_overdue: bool,
    ) -> Option<Self> {
        let device = Name::new(record.tag.device()).ok()?;
        let tag = Name::new(record.tag.tag()).ok()?;
        let handle = segment.bus_of(&device)?.clone();
        let is_stop = segment
            .context
            .cluster
            .read(|machine| machine.is_stop(&record));
        let _job = segment.register_job(&device)?;
        // A written command has met its deadline, and its long setter may be called again.
        let is_overdue = is_overdue && record.state() != CommandState::Written;

        let runner = Self {
            segment,
            record,
            handle,
            device,
            tag,
            _job,
            is_stop,
            passable,
            is_overdue,
        };
        if runner.must_end() {
            return None;
        }
        Some(runner)
    }

    /// Returns the site time, and moves the job's timers if that time has been corrected. One read
    /// of the state covers both, because a correction changes the state and the clock together.
    pub(super) fn now_for(&self, job: &mut impl Timed) -> Timestamp {
        self.segment.context.cluster.read(|machine| {
            let now = clock::now();
            if let Some(record) = machine.command(&self.record.id) {
                job.move_deadline(record.deadline);
                job.extend_deadline(machine.deadline_extension(record, now));
            }
            now
        })
    }

    /// Returns the time until which the command may start, as far as it is known now.
    pub(super) fn deadline(&self) -> Timestamp {
        self.segment.context.cluster.read(|machine| {
            let record = machine.command(&self.record.id).unwrap_or(&self.record);
            let extension = machine.deadline_extension(record, clock::now());
            record.deadline.saturating_add(extension)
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

    /// An inherited command is rare and often explains a delay, so the default level shows it.
    pub(crate) fn log_start(&self, is_inherited: bool) {
        let tag = &self.record.tag;
        if is_inherited {
            tracing::info!(target: LOG_TARGET, %tag, "inherited execution started");
        } else {
            tracing::debug!(target: LOG_TARGET, %tag, "execution started");
        }
    }

    pub(super) fn log_report(&self, report: &CommandReport) {
        report_log::log(&self.record.tag, report);
    }

    /// Reads a tag of the command's device.
    pub(crate) async fn read(&self, tag: Option<&Name>) -> Event {
        Event::Read(self.read_back(tag).await)
    }

    async fn read_back(&self, tag: Option<&Name>) -> Result<Sample, String> {
        let tag = tag.ok_or("no tag to read back")?;
        let (reading, _) = self.handle.read_back(&self.device, tag).await;
        reading.map_err(|error| error.to_string())
    }

    /// Writes to the command's tag, but only before `deadline` and while `precondition` holds for
    /// the command's record. If only an intermediary accepted the write, waits for the device to
    /// confirm it.
    pub(crate) async fn write_if(
        &self,
        link: Option<&Link>,
        value: Value,
        deadline: Option<Timestamp>,
        precondition: impl Fn(&Machine, &TagCommand) -> bool + Copy + Send + 'static,
    ) -> Event {
        if let Some(event) = self.send(link, value.clone(), deadline, precondition).await {
            return event;
        }

        self.allow_passing();
        match self.wait_for_confirmation(&value).await {
            Some(at) => Event::Written(at),
            None => Event::forwarded(),
        }
    }

    /// Waits up to the verify timeout until the device reports a value that only an intermediary
    /// has accepted so far. Such a sample counts as the device's confirmation. Returns the time of
    /// the sample.
    async fn wait_for_confirmation(&self, value: &Value) -> Option<Timestamp> {
        let (_, spec) = self.segment.site.tag(&self.record.tag)?;
        let verify = spec.verification(&self.tag, value)?;
        let until = Instant::now() + verify.timeout;
        let is_confirmed = |sample: &Sample| {
            current_value(sample).is_some_and(|actual| actual.within(value, verify.tolerance))
        };

        loop {
            match self.read_back(Some(&verify.readback)).await {
                Ok(sample) if is_confirmed(&sample) => {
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
    pub(super) async fn send(
        &self,
        link: Option<&Link>,
        value: Value,
        deadline: Option<Timestamp>,
        precondition: impl Fn(&Machine, &TagCommand) -> bool + Copy + Send + 'static,
    ) -> Option<Event> {
        if let Some(blocked) = self.interlock_event(self.target(&value)) {
            return Some(blocked);
        }

        let outcome = match link {
            // A stop skips the check for restarted devices, because nothing may delay it.
            Some(link) if self.is_stop => {
                let condition = self.write_condition(value.clone(), precondition);
                let outcome = link.write(value, deadline, condition).await;
                self.notify_stopped_outputs();
                outcome.map_err(WriteFailure::Bus)
            }
            _ => {
                self.write_checked(link, value, deadline, precondition)
                    .await
            }
        };

        Some(match outcome {
            Ok(written) if written.delivery == Delivery::Forwarded => return None,
            Ok(written) if self.is_stop => self.settle_stop(written.at).await,
            Ok(written) => Event::Written(written.at),
            Err(WriteFailure::NotSubmitted(reason)) => Event::NotSent(reason),
            Err(WriteFailure::Bus(error)) => failure_event(error),
        })
    }

    /// Checks for restarted devices, and then writes. The bus may open a new connection for the
    /// write, which then needs another check. That happens only once, because a device may close
    /// its connection after every request.
    async fn write_checked(
        &self,
        link: Option<&Link>,
        value: Value,
        deadline: Option<Timestamp>,
        precondition: impl Fn(&Machine, &TagCommand) -> bool + Copy + Send + 'static,
    ) -> Result<WriteReceipt, WriteFailure> {
        let handle = self.handle.with_deadline(deadline);
        let mut is_first = true;

        loop {
            // The count is taken before the check, so that the guard also sees an interruption
            // during the check.
            let count = handle.interruptions(&self.device);
            let is_guarded = match Box::pin(self.check_restarts()).await {
                RestartCheck::NotNeeded => false,
                RestartCheck::Passed => is_first,
                RestartCheck::MustWait(reason) => return Err(WriteFailure::NotSubmitted(reason)),
            };

            let _turn = handle.turn(&self.device).await;
            // The check and the wait for the turn take time, in which a handover may have begun.
            if !self.should_continue() {
                let reason = "this node has stopped executing the command";
                return Err(WriteFailure::NotSubmitted(reason.into()));
            }

            let bus = handle.clone();
            let device = self.device.clone();
            let condition = self.write_condition(self.target(&value).clone(), precondition);
            let is_unchecked = move || is_guarded && bus.interruptions(&device) != count;
            let must_repeat = is_unchecked.clone();
            let guard = move || {
                if is_unchecked() {
                    Err(WriteDenied::from(WAITS_AFTER_OUTAGE))
                } else {
                    condition()
                }
            };

            let value = value.clone();
            let outcome = match link {
                Some(link) => link.write(value, deadline, guard).await,
                None => handle.write(&self.device, &self.tag, value, guard).await,
            };

            match outcome {
                // The guard refused the write because the connection was new. Nothing was sent, so
                // it is safe to check the device and try again.
                Err(WriteError::NotSent(reason))
                    if !matches!(reason, NotSentReason::Driver(_)) && must_repeat() =>
                {
                    tracing::debug!(device = %self.device, "checking a device again, because its connection is new");
                    is_first = false;
                }
                outcome => return outcome.map_err(WriteFailure::Bus),
            }
        }
    }

    /// Returns the value by which a write is judged. For a step, that is the target of its ramp.
    fn target<'a>(&'a self, value: &'a Value) -> &'a Value {
        self.record.accepted.as_ref().unwrap_or(value)
    }

    /// Lets the controllers repeat a move to a safe value that this stop has ended.
    pub(super) fn notify_stopped_outputs(&self) {
        let stopped = self.segment.site.stopped_by(&self.record.tag);
        self.segment.outputs.handle_stop(&stopped);
    }

    /// Returns the outcome of a write of `value` if an interlock blocks it, or if the tag was
    /// forced to its safe value after the commit.
    pub(super) fn interlock_event(&self, value: &Value) -> Option<Event> {
        let tag = &self.record.tag;
        let Some(blocked) = self.segment.interlocks.check_command(tag, value) else {
            let outputs = &self.segment.outputs;
            let (code, reason) = outputs.refusal(tag, value, self.record.log_index)?;
            return Some(Event::Refused(code, reason));
        };

        // A known trip refuses the command. If it waited, it could take effect unexpectedly when
        // the interlock recovers.
        if blocked.is_known {
            return Some(Event::Refused(ErrorCode::InterlockTripped, blocked.reason));
        }

        // The command waits for the verdict, unless that keeps its device from becoming safe. If it
        // were only passed, it could switch the equipment on again afterwards.
        let cluster = &self.segment.context.cluster;
        Some(
            match cluster.read(|machine| delayed_safe_command(machine, &self.record)) {
                Some(safe) => {
                    let reason =
                        format!("{}, and a later command makes {safe} safe", blocked.reason);
                    Event::Refused(ErrorCode::InterlockTripped, reason)
                }
                None => Event::NotSent(blocked.reason),
            },
        )
    }

    /// See [`reason_to_cancel`].
    pub(super) fn reason_to_cancel(&self, attempt: Attempt) -> Option<String> {
        let cluster = &self.segment.context.cluster;
        cluster.read(|machine| reason_to_cancel(machine, &self.record, attempt))
    }

    /// Returns whether the command has not started, and an interlock of its tag has no verdict yet.
    pub(super) fn awaits_verdict(&self) -> bool {
        let event = self.interlock_event(self.target(&self.record.requested));
        self.record.state() == CommandState::Committed && matches!(event, Some(Event::NotSent(_)))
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
    pub(super) fn must_end(&self) -> bool {
        if !self.segment.is_stopping(&self.device) {
            return false;
        }
        if !self.is_stop {
            return true;
        }

        let is_bus_open = !self.segment.handover.is_cancelled()
            && self
                .segment
                .current()
                .continues(&self.segment, &self.device);
        !is_bus_open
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
    ) -> impl Fn() -> Result<(), WriteDenied> + Send + 'static {
        let segment = Arc::clone(&self.segment);
        let record = Arc::clone(&self.record);
        let is_overdue = self.is_overdue;

        move || {
            if is_overdue {
                return Err("the deadline has passed".into());
            }
            if let Some((_, reason)) =
                segment
                    .outputs
                    .refusal(&record.tag, &value, record.log_index)
            {
                return Err(reason.into());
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
        // The same value would fail in the same way, so the job must not retry it.
        WriteError::NotSent(
            NotSentReason::Unencodable(message)
            | NotSentReason::Driver(DriverError::Permanent { message }),
        ) => Event::Refused(ErrorCode::WriteFailed, message),
        // A busy device did nothing, so even an action may be sent again.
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

/// Returns why a command must end instead of being sent, so that it does not delay a safe action.
pub(super) fn reason_to_cancel(
    machine: &Machine,
    record: &TagCommand,
    attempt: Attempt,
) -> Option<String> {
    if let Some(safe) = safe_action_behind_waiting_work(machine, record) {
        return Some(format!(
            "it was waiting with its run or restore, and the safe action {safe} was waiting behind it"
        ));
    }
    if attempt == Attempt::First {
        return None;
    }

    let safe = safe_action_behind_unsent_command(machine, record)?;
    Some(format!(
        "it could not be sent, and the safe action {safe} was waiting behind it"
    ))
}

fn is_suspended(segment: &Segment, record: &TagCommand) -> bool {
    segment.context.cluster.read(|machine| {
        machine
            .command(&record.id)
            .is_some_and(|record| machine.is_suspended(record))
    })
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
