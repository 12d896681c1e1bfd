//! Chooses how a command is executed: as a demand on its output, or as an action that is sent at
//! most once. State machines without I/O make the decisions.

mod action_call;
pub mod action_runner;
mod actor_state;
pub(crate) mod passing;
mod pending_reports;
mod report_log;
pub mod reporter;
mod restart_check;
pub mod runner;
mod setpoint;
pub(crate) mod settling;

use crate::output::{Link, output_spec};
use crate::segment::Segment;
use labkeeper_host::clock;
use labkeeper_machine::state::{CommandKind, TagCommand};
use labkeeper_model::Value;
use labkeeper_model::site::{ActionSpec, DeviceSpec, TagSpec};
use labkeeper_ownership::action::{ActionJob, ActionSettings};
use labkeeper_ownership::output::{CommandStart, Demand};
use restart_check::RestartCheck;
use runner::{Attempt, Runner, SUSPENSION_CHECK_INTERVAL};
use std::sync::Arc;

/// One command, with the state machine that executes it.
pub(crate) enum Execution {
    /// Let the output's controller write or ramp, and verify.
    Demand(Box<Link>),
    /// Send the action at most once.
    Action(Box<action_runner::ActionRun>),
}

impl Execution {
    /// Chooses the execution of a command. Returns `None` if the site has no such tag, or the
    /// command has no accepted value.
    pub(crate) fn for_command(runner: &Runner, is_inherited: bool) -> Option<Self> {
        let segment = &runner.segment;
        let record = &runner.record;
        let spec = output_spec(segment, &record.tag)?;

        // A stop is harmless to repeat. Like a setpoint, it needs no committed intent, and is sent
        // again if its response is lost.
        if record.kind == CommandKind::Action && !runner.is_stop {
            let value = record.accepted.clone()?;
            let run = action_run(segment, record, spec.device(), spec.tag(), value);
            return Some(Self::Action(Box::new(run)));
        }

        let cluster = &segment.context.cluster;
        let start = CommandStart {
            epoch: segment.epoch,
            is_inherited,
            has_kept_owner: is_inherited
                && cluster.read(|machine| machine.has_kept_owner(&segment.name)),
            earlier_reading: segment.ramp_readings.take(&record.tag),
        };
        let demand = Demand::command(spec.clone(), Arc::clone(record), start)?;

        let mut link = Link::open(segment, spec, demand)?;
        link.has_priority = runner.is_stop;
        Some(Self::Demand(Box::new(link)))
    }

    /// Executes the command.
    pub(crate) async fn run(self, runner: &Runner) {
        match self {
            Self::Demand(link) => setpoint::run(runner, *link).await,
            Self::Action(action_run) => {
                // An action waits before its intent is committed.
                let mut logged = None;
                while let Some(reason) = reason_to_wait(runner).await {
                    if logged.replace(reason) != Some(reason) {
                        tracing::debug!(tag = %runner.record.tag, reason, "an action waits");
                    }

                    if let Some(reason) = runner.reason_to_cancel(Attempt::First) {
                        return runner.cancel_action(action_run.action, reason).await;
                    }

                    // A safe value ends an action that waits for a verdict, and does not pass it.
                    if !runner.awaits_verdict() {
                        runner.allow_passing();
                    }
                    tokio::time::sleep(SUSPENSION_CHECK_INTERVAL).await;
                }
                runner.run_action(*action_run).await;
            }
        }
    }
}

/// Returns why an action must wait. It does not wait beyond its deadline, after which its job ends
/// it without sending it.
async fn reason_to_wait(runner: &Runner) -> Option<&'static str> {
    if !runner.should_continue() || clock::now() >= runner.deadline() {
        return None;
    }

    if matches!(runner.check_restarts().await, RestartCheck::MustWait(_)) {
        Some("a device may have restarted")
    } else if runner.is_suspended() {
        Some("its work is suspended after an outage")
    } else if runner.awaits_verdict() {
        Some("an interlock has no verdict")
    } else {
        None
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
        .as_deref()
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
