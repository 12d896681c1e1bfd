//! Executes a ramp: the reads, steps and waits of a [`RampJob`], and then the verification of the
//! target.
//!
//! Before each step, the runner reads from the replicated state whether a user has paused or
//! stopped the ramp. The job makes all decisions.

use super::runner::{Runner, SUSPENSION_CHECK_INTERVAL, WAITS_AFTER_OUTAGE, sleep_unless_zero};
use labkeeper_host::clock;
use labkeeper_machine::state::TagCommand;
use labkeeper_machine::{LogCommand, Machine, OperateCommand, RampProgress, RampState};
use labkeeper_model::site::Verify;
use labkeeper_model::{Name, Value};
use labkeeper_ownership::job::{Event, SetpointJob};
use labkeeper_ownership::ramp::RampControl;
use labkeeper_ownership::ramp_job::{Next, RampJob, RampReport};

/// A setpoint that is reached by a ramp.
pub struct RampRun {
    /// The state machine of the ramp. It does no I/O.
    pub job: RampJob,
    /// The final value.
    pub target: Value,
    /// The tag from which the current position is read. Without one, nothing is written.
    pub position: Option<Name>,
    /// How the target is verified.
    pub verification: Option<Verify>,
}

impl Runner {
    /// Runs a ramp until it ends, or until this node may not execute its command any more.
    pub async fn run_ramp(&self, ramp_run: RampRun) {
        let RampRun {
            job: mut ramp_job,
            target,
            position,
            verification,
        } = ramp_run;
        let now = self.now_for(&mut ramp_job);
        let mut next = ramp_job.start(self.ramp_control(), now);
        loop {
            for ramp_event in ramp_job.take_reports() {
                if !self.send_ramp_report(ramp_event).await {
                    return;
                }
            }
            next = match next {
                Next::End => return,
                Next::Arrived(at) => {
                    let readback = verification.as_ref().map(|verify| verify.readback.clone());
                    let job = SetpointJob::verify_only(
                        &self.current_record(),
                        target,
                        verification,
                        self.segment.epoch,
                        at,
                    );
                    return self.run_setpoint(job, readback).await;
                }
                _ if !self.should_continue() => return,
                // The ramp must not report a new start while its pause is being committed.
                Next::Read(pause) if self.segment.restarts.has_pending_request() => {
                    sleep_unless_zero(SUSPENSION_CHECK_INTERVAL).await;
                    Next::Read(pause)
                }
                // A trip also ends a suspended ramp. Otherwise the ramp restarts from a new
                // reading, because the device may have changed.
                _ if self.is_suspended() => {
                    self.forget_paused_position();
                    ramp_job.set_last_error(WAITS_AFTER_OUTAGE);
                    sleep_unless_zero(SUSPENSION_CHECK_INTERVAL).await;
                    let now = self.now_for(&mut ramp_job);
                    match self.interlock_event(&target) {
                        Some(refusal @ Event::Refused(..)) => {
                            ramp_job.handle(refusal, self.ramp_control(), now, clock::boot())
                        }
                        _ => ramp_job.start(self.ramp_control(), now),
                    }
                }
                Next::Wait(pause) => {
                    sleep_unless_zero(pause).await;
                    let now = self.now_for(&mut ramp_job);
                    match self.ramp_control() {
                        // The device may have changed during a user's pause.
                        RampControl::Run if ramp_job.is_paused() => {
                            ramp_job.start(RampControl::Run, now)
                        }
                        control => ramp_job.tick(control, now, clock::boot()),
                    }
                }
                Next::Read(pause) => {
                    sleep_unless_zero(pause).await;
                    let reading = self.read_position(position.as_ref()).await;
                    let now = self.now_for(&mut ramp_job);
                    ramp_job.handle(reading, self.ramp_control(), now, clock::boot())
                }
                Next::Write(step) => {
                    // The deadline applies only to the first step. A ramp that started in time may
                    // take as long as it needs.
                    let deadline =
                        (!ramp_job.is_dispatched()).then_some(self.current_record().deadline);
                    self.measure_lag();
                    let written = self
                        .write_if(step.clone(), deadline, |machine, record| {
                            ramp_control_of(machine, record) == RampControl::Run
                        })
                        .await;
                    self.record_step(&step, &written);
                    let now = self.now_for(&mut ramp_job);
                    ramp_job.handle(written, self.ramp_control(), now, clock::boot())
                }
            };
        }
    }

    /// Returns whether the ramp should run, pause or stop.
    fn ramp_control(&self) -> RampControl {
        self.segment
            .context
            .cluster
            .read(|machine| ramp_control_of(machine, &self.record))
    }

    /// Sends a report about the ramp. Returns `false` if the report cannot be delivered, in which
    /// case the job must end.
    async fn send_ramp_report(&self, ramp_event: RampReport) -> bool {
        let progress = match ramp_event {
            RampReport::Command(report) => return self.report(report).await,
            RampReport::Started(at) => RampProgress::Started(at),
            RampReport::Paused(at) => RampProgress::Paused(at),
            RampReport::Resumed(at) => RampProgress::Resumed(at),
            RampReport::Stopped(at) => RampProgress::Stopped(at),
        };
        tracing::info!(command = %self.record.id, tag = %self.record.tag, ?progress, "ramp");
        let is_last = matches!(progress, RampProgress::Stopped(_));
        let report = self.ramp_report(progress);
        if is_last {
            return self.report_with_retry(report).await;
        }
        // Progress reports are only informative, so the ramp does not wait for them.
        self.segment.report(report);
        true
    }

    fn ramp_report(&self, progress: RampProgress) -> LogCommand {
        LogCommand::Operate(OperateCommand::ReportRamp {
            node: self.segment.context.me,
            segment: self.segment.name.clone(),
            epoch: self.segment.epoch,
            tag: self.record.tag.clone(),
            command: self.record.id,
            progress,
        })
    }

    /// Proposes the report that ends the command, and retries for as long as this node owns the
    /// command. After a takeover, the next owner sends the report again.
    async fn report_with_retry(&self, report: LogCommand) -> bool {
        self.is_owned()
            && self
                .segment
                .context
                .cluster
                .propose_with_retry(report, None, |_| self.is_owned())
                .await
                .is_ok()
    }
}

fn ramp_control_of(machine: &Machine, record: &TagCommand) -> RampControl {
    match machine.ramp_of(record).map(|ramp| ramp.state) {
        Some(RampState::Paused) => RampControl::Pause,
        Some(RampState::Stopping) => RampControl::Stop,
        _ => RampControl::Run,
    }
}
