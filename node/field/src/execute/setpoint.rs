//! The demand of a setpoint or a stop command. It gives the controller the command's replicated
//! state, and commits the controller's reports.

use super::pending_reports::{PendingReports, may_delay};
use super::runner::{Attempt, Runner, reason_to_cancel};
use crate::output::{Link, Source, drive};
use crate::start_clock::StartClock;
use labkeeper_host::clock;
use labkeeper_machine::outage::Work;
use labkeeper_machine::state::TagCommand;
use labkeeper_machine::{
    FeatureLevel, LogCommand, Machine, OperateCommand, RampProgress, RampState,
};
use labkeeper_model::{CommandState, Timestamp, Value, WaitLevel};
use labkeeper_ownership::assignment::delayed_safe_command;
use labkeeper_ownership::job::Event;
use labkeeper_ownership::output::{Facts, Operation, Report, Response, Suspension};
use labkeeper_ownership::ramp::RampControl;
use labkeeper_ownership::ramp_job::RampReport;
use std::pin::pin;
use std::time::Duration;
use tokio::time::Instant;

/// How long a planned stop waits for the commit of a write's report. It covers two commits on a
/// slow disk, but not an election.
const REPORT_WAIT_MAX: Duration = Duration::from_millis(100);

struct Command<'a> {
    runner: &'a Runner,
    link: Link,
    pending: PendingReports<'a>,
    /// Whether the next reports wait for the first readback.
    delays_reports: bool,
    is_dispatched: bool,
    has_written: bool,
    attempt: Attempt,
}

/// Executes a command until it ends, or until this node may not execute it any more.
pub(super) async fn run(runner: &Runner, link: Link) {
    let mut command = Command {
        runner,
        link,
        pending: PendingReports::new(&runner.segment.context.reports),
        delays_reports: false,
        is_dispatched: runner.record.state() != CommandState::Committed,
        has_written: false,
        attempt: Attempt::First,
    };
    drive(&mut command).await;

    let is_queued = command.pending.flush().await;
    if is_queued && command.has_written && runner.must_end() {
        command.wait_for_write_report().await;
    }
}

impl Source for Command<'_> {
    fn link(&self) -> &Link {
        &self.link
    }

    fn facts(&mut self) -> Facts {
        let segment = &self.runner.segment;
        let mut facts = self.link.facts();
        let may_have_long_setter = self.link.may_have_long_setter();

        if self.link.is_ramp()
            && let Some(target) = &self.runner.record.accepted
        {
            self.link.add_verdict(target, &mut facts);
        }

        // This precedes the state, because a request ends when the state has its result.
        if (self.link.is_ramp() || may_have_long_setter) && segment.restarts.has_pending_request() {
            facts.suspension = Suspension::Requested;
        }
        let start_clock = may_have_long_setter.then(|| StartClock::of(&segment.context.cluster));

        // One read covers the deadline and the time, because a correction changes both together.
        segment.context.cluster.read(|machine| {
            facts.time = clock::now();
            if let Some(record) = machine.command(&self.runner.record.id) {
                facts.deadline = Some(record.deadline);
                facts.deadline_extension = machine.deadline_extension(record, facts.time);
                facts.cancellation = reason_to_cancel(machine, record, self.attempt);
                // A setpoint stays in this state only if its write is unconfirmed.
                if record.state() == CommandState::Dispatched && !self.runner.is_stop {
                    facts.delayed_safe_action = delayed_safe_command(machine, record);
                }

                if self.link.is_ramp() {
                    add_ramp_state(machine, record, &mut facts);
                } else if let Some(start_clock) = start_clock {
                    add_setter_state(machine, record, start_clock, &mut facts);
                }
            }
        });
        facts
    }

    async fn report(&mut self, reports: Vec<Report>, _: &Operation) -> bool {
        for report in reports {
            if let Report::Progress(progress) = report {
                self.send_report(progress).await;
            }
        }

        let is_queued = self.delays_reports || self.pending.flush().await;
        is_queued && self.runner.should_continue()
    }

    async fn perform(&mut self, operation: Operation) -> Response {
        self.delays_reports = false;

        let response = match operation {
            Operation::Write(step) if self.link.is_ramp() => self.write_step(step).await,
            Operation::Write(value) => self.write(value).await,
            Operation::Pause(problem) => self.pause(problem),
            operation => {
                let read = pin!(self.link.perform(operation, || Ok(())));
                self.pending.delay_during(read).await
            }
        };

        // A ramp or an inherited setpoint reads first, so a failed read holds it back too.
        if response.is_failed_attempt() {
            self.attempt = Attempt::Retry;
        } else if matches!(response, Response::Write(_) | Response::Forwarded) {
            self.attempt = Attempt::First;
        }
        response
    }
}

impl Command<'_> {
    async fn write(&mut self, value: Value) -> Response {
        let runner = self.runner;
        // A long setter that has started in time may be called again after its deadline.
        let is_repeated = self.has_written || runner.record.state() == CommandState::Written;
        let deadline = self.write_deadline(is_repeated);

        let sent = runner.send(Some(&self.link), value, deadline, |_, _| true);
        let Some(event) = sent.await else {
            return Response::Forwarded;
        };

        // A confirmed write is followed at once by its first readback, or by the end of the job.
        if matches!(event, Event::Written(_)) {
            let cluster = &runner.segment.context.cluster;
            self.delays_reports =
                cluster.read(|machine| may_delay(machine.site(), &runner.record.tag));
            self.has_written = true;
        }
        Response::Write(event)
    }

    async fn write_step(&self, step: Value) -> Response {
        // A ramp that has started in time may take as long as it needs.
        let deadline = self.write_deadline(self.is_dispatched);
        // The guard checks this just before the send, so a pause or a stop also holds back a step
        // that is already queued.
        let is_running = |machine: &Machine, record: &TagCommand| {
            ramp_control(machine, record) == RampControl::Run
        };

        let link = Some(&self.link);
        Response::Write(self.runner.write_if(link, step, deadline, is_running).await)
    }

    /// Returns the deadline for the bus. A write that passes an action has none, because it waits
    /// in the bus's queue for as long as a step takes.
    fn write_deadline(&self, has_started: bool) -> Option<Timestamp> {
        if has_started || self.runner.is_passing() {
            return None;
        }
        Some(self.runner.deadline())
    }

    /// Pauses the work that has sent the command, and its ramp if it has one.
    fn pause(&self, problem: String) -> Response {
        let segment = &self.runner.segment;
        let cluster = &segment.context.cluster;
        let work = cluster.read(|machine| {
            if self.link.is_ramp() {
                machine.work_to_pause(&self.runner.record)
            } else {
                machine.waiting_sender(&self.runner.record)
            }
        });
        let Some(work) = work else {
            return Response::NotPaused(problem);
        };

        segment.restarts.request_check(segment, work, problem);
        Response::Waited
    }

    async fn send_report(&mut self, report: RampReport) {
        let runner = self.runner;
        let progress = match report {
            RampReport::Command(report) => {
                runner.log_report(&report);
                self.is_dispatched |= report.state == CommandState::Dispatched;
                return self.pending.push(report);
            }
            RampReport::Started(at) => RampProgress::Started(at),
            RampReport::Paused(at) => RampProgress::Paused(at),
            RampReport::Resumed(at) => RampProgress::Resumed(at),
            RampReport::Stopped(at) => RampProgress::Stopped(at),
        };
        tracing::info!(command = %runner.record.id, tag = %runner.record.tag, ?progress, "ramp");

        let segment = &runner.segment;
        let ends_command = matches!(progress, RampProgress::Stopped(_));
        let report = LogCommand::Operate(OperateCommand::ReportRamp {
            node: segment.context.me,
            segment: segment.name.clone(),
            epoch: segment.epoch,
            tag: runner.record.tag.clone(),
            command: runner.record.id,
            progress,
        });

        if !ends_command {
            // The other reports are only informative, so the ramp does not wait for them.
            segment.report(report);
        } else if runner.is_owned() {
            // If this fails, the next owner sends the report again.
            let cluster = &segment.context.cluster;
            let proposal = cluster.propose_with_retry(report, None, |_| runner.is_owned());
            let _ = Box::pin(proposal).await;
        }
    }

    /// Delays a handover or an edit until the write is in the log. The next job would otherwise
    /// send it again if the readback lags (A18).
    async fn wait_for_write_report(&self) {
        let id = self.runner.record.id;
        let is_reported = |machine: &Machine| {
            machine
                .command(&id)
                .is_none_or(|record| WaitLevel::Written.is_reached_by(record.state()))
        };

        let cluster = &self.runner.segment.context.cluster;
        cluster
            .wait_for_command(id, Instant::now() + REPORT_WAIT_MAX, is_reported)
            .await;
    }
}

fn add_ramp_state(machine: &Machine, record: &TagCommand, facts: &mut Facts) {
    facts.control = ramp_control(machine, record);
    facts.resumes_unattended =
        machine.site().resume_unattended || machine.feature_level() < FeatureLevel::Four;

    if machine.is_suspended(record) {
        facts.suspension = if machine.is_paused_by_outage(&Work::Ramp(record.tag.clone())) {
            Suspension::Paused
        } else {
            Suspension::Checking
        };
    }
}

fn add_setter_state(
    machine: &Machine,
    record: &TagCommand,
    start_clock: StartClock,
    facts: &mut Facts,
) {
    let site = machine.site();
    facts.repeat_within = match machine.time_without_owner(record) {
        _ if site.resume_unattended => Duration::MAX,
        None => site.resume_within,
        Some(outage) if start_clock == StartClock::Trusted => {
            site.resume_within.saturating_sub(outage)
        }
        // The clocks may not have counted the time without power.
        Some(_) => Duration::ZERO,
    };

    let sender = machine.waiting_sender(record);
    facts.has_waiting_sender = sender.is_some();

    if sender.is_some_and(|sender| machine.is_paused_by_outage(&sender)) {
        facts.suspension = Suspension::Paused;
    } else if machine.is_suspended(record) {
        facts.suspension = Suspension::Checking;
    }
}

fn ramp_control(machine: &Machine, record: &TagCommand) -> RampControl {
    match machine.ramp_of(record).map(|ramp| ramp.state) {
        Some(RampState::Paused) => RampControl::Pause,
        Some(RampState::Stopping) => RampControl::Stop,
        _ => RampControl::Run,
    }
}
