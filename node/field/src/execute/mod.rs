//! Chooses how a command is executed: as a single write, as a ramp, or as an action that is sent at
//! most once. State machines without I/O make the decisions, and [`Runner`] performs the I/O.

mod action_call;
pub mod action_runner;
mod actor_state;
mod pending_reports;
pub mod policy_write;
pub mod ramp_runner;
pub mod reporter;
mod restart_check;
pub mod runner;
pub(crate) mod settling;

use super::segment::Segment;
use labkeeper_host::clock;
use labkeeper_machine::state::{CommandKind, TagCommand};
use labkeeper_model::site::{ActionSpec, DeviceSpec, TagSpec, Verify};
use labkeeper_model::{CommandState, Name, Value};
use labkeeper_ownership::action::{ActionJob, ActionSettings};
use labkeeper_ownership::job::SetpointJob;
use labkeeper_ownership::ramp::RampProfile;
use labkeeper_ownership::ramp_job::{RampJob, RampPlan};
use ramp_runner::RampRun;
use runner::{Runner, SUSPENSION_CHECK_INTERVAL};

/// One command, with the state machine that executes it.
pub enum Execution {
    /// Write the setpoint, then verify it.
    Setpoint(Box<SetpointJob>, Option<Name>),
    /// Ramp to the setpoint, then verify it.
    Ramp(Box<RampRun>),
    /// Send the action at most once.
    Action(Box<action_runner::ActionRun>),
}

impl Execution {
    /// Chooses the execution of a command for this segment. Returns `None` if the site has no such
    /// tag, or the command has no accepted value.
    #[must_use]
    pub fn for_command(
        segment: &Segment,
        record: &TagCommand,
        verification: Option<Verify>,
        is_inherited: bool,
    ) -> Option<Self> {
        let (device, tag) = segment.site.tag(&record.tag)?;
        let target = record.accepted.clone()?;
        // A stop is harmless to repeat. Like a setpoint, it needs no committed intent, and is sent
        // again if its response is lost.
        if segment
            .context
            .cluster
            .read(|machine| machine.is_stop(record))
        {
            return Some(Self::Setpoint(
                Box::new(SetpointJob::new(
                    record,
                    target,
                    None,
                    segment.epoch,
                    is_inherited,
                )),
                None,
            ));
        }
        if record.kind == CommandKind::Action {
            return Some(Self::Action(Box::new(action_run(
                segment, record, device, tag, target,
            ))));
        }
        // A command that has already been written only needs verification, not a ramp.
        let is_unwritten = matches!(
            record.state(),
            CommandState::Committed | CommandState::Dispatched
        );
        let profile = RampProfile::of(device, tag, record.ramp_per_s).filter(|_| is_unwritten);
        let plan = profile.map(|profile| RampPlan {
            target: target.clone(),
            profile,
            epoch: segment.epoch,
            is_inherited,
        });
        if let Some(ramp_job) = plan.and_then(|plan| RampJob::new(record, plan)) {
            let position = position_tag(
                Name::new(record.tag.tag()).ok()?,
                tag,
                verification.as_ref(),
            );
            return Some(Self::Ramp(Box::new(RampRun {
                job: ramp_job,
                target,
                position,
                verification,
            })));
        }
        let readback = verification.as_ref().map(|verify| verify.readback.clone());
        let mut job = SetpointJob::new(record, target, verification, segment.epoch, is_inherited);
        if is_inherited
            && segment
                .context
                .cluster
                .read(|machine| machine.has_kept_owner(&segment.name))
        {
            job.continue_verification(record);
        }
        Some(Self::Setpoint(Box::new(job), readback))
    }

    /// Executes the command.
    pub async fn run(self, runner: &Runner) {
        match self {
            Self::Setpoint(job, readback) => runner.run_setpoint(*job, readback).await,
            Self::Ramp(ramp_run) => runner.run_ramp(*ramp_run).await,
            Self::Action(action_run) => {
                // An action waits before its intent is committed. After its deadline, the job ends
                // it without sending it.
                while runner.should_continue()
                    && clock::now() < runner.current_record().deadline
                    && (runner.check_restarts().await.is_err() || runner.is_suspended())
                {
                    tokio::time::sleep(SUSPENSION_CHECK_INTERVAL).await;
                }
                runner.run_action(*action_run).await;
            }
        }
    }
}

fn action_run(
    segment: &Segment,
    record: &TagCommand,
    device: &DeviceSpec,
    tag: &TagSpec,
    value: Value,
) -> action_runner::ActionRun {
    let probe = tag.action.as_ref().and_then(|action| action.probe.clone());
    let readback = tag.verify.as_ref().map(|verify| verify.readback.clone());
    // A frame without a response can still take effect for the longest of the write timeout, the
    // device's timeout and its effect time.
    let settle = segment
        .context
        .write_timeout
        .max(device.timeout)
        .max(device.effect.unwrap_or_default());
    let within = tag
        .action
        .as_ref()
        .map(ActionSpec::within_or_default)
        .unwrap_or_default();
    let settings = ActionSettings {
        has_probe: probe.is_some(),
        verification: tag.verify.clone(),
        settle,
        within,
    };
    let action = ActionJob::new(
        record,
        value,
        record.probe_before.clone(),
        settings,
        segment.epoch,
        clock::now(),
    );
    action_runner::ActionRun {
        action,
        probe,
        readback,
    }
}

/// Returns the tag from which a ramp reads its position. This is the written tag if it is readable,
/// because it holds the last step exactly. Otherwise it is the readback tag.
fn position_tag(name: Name, tag: &TagSpec, verification: Option<&Verify>) -> Option<Name> {
    if tag.access.is_readable() {
        Some(name)
    } else {
        verification.map(|verify| verify.readback.clone())
    }
}
