//! Stops the runs that a new site configuration would cut off, and waits for their cleanup before
//! it is applied (ADR 0091).
//!
//! The stop is an ordinary command, and the configuration is proposed only afterwards. If this node
//! or the client dies in between, the run still cleans up, and the configuration is unchanged.

use crate::commit::{Proposals, commit_and_wait};
use crate::error::ApiError;
use labkeeper_machine::{Machine, Operation, RequestOrigin, SetpointRequest, StoppedRun};
use labkeeper_model::loss::{self, Loss};
use labkeeper_model::site::{Problem, Severity};
use labkeeper_model::{CommandId, ErrorCode, Name, Value};
use std::time::Duration;
use tokio::time::timeout;

/// How long one request waits for the cleanup. It covers a few verified writes, and is below the
/// timeout of every released client. For a longer cleanup, the client repeats its request.
const CLEANUP_WAIT: Duration = Duration::from_secs(5);
/// The time within which a program must receive its stop. It covers a takeover and the start of a
/// Python process. A program that takes longer is reported as down.
const STOP_DEADLINE: Duration = Duration::from_secs(60);

/// Stops the runs, and waits for them. Returns a warning for each cleanup that `accept_loss` has
/// given up.
///
/// Fails with `RunStopping` if a cleanup needs more time, and with `WouldLose` if it cannot be
/// completed.
pub(crate) async fn stop_in_order(
    cluster: &Proposals,
    runs: &[StoppedRun],
    origin: &RequestOrigin,
    accept_loss: bool,
) -> Result<Vec<Problem>, ApiError> {
    let journals: Vec<_> = runs
        .iter()
        .map(|run| cluster.read(|machine| open_journal(machine, &run.program)))
        .collect();
    for run in runs {
        send_stop(cluster, run, origin).await?;
    }

    let find_losses = |machine: &Machine| -> Vec<Loss> {
        let pairs = runs.iter().zip(&journals);
        pairs
            .filter_map(|(run, journal)| missing_cleanup(machine, run, journal.as_deref()))
            .collect()
    };
    let is_waiting = || {
        let losses = cluster.read(find_losses);
        losses.iter().any(|loss| loss.is_being_saved)
    };
    let mut applied = cluster.applied();
    let finished = async { while is_waiting() && applied.changed().await.is_ok() {} };
    let _ = timeout(CLEANUP_WAIT, finished).await;

    let losses = cluster.read(find_losses);
    match loss::check(&losses, accept_loss) {
        Ok(lost) => Ok(lost.iter().map(|what| loss_warning(what)).collect()),
        Err(refusal) if refusal.code == ErrorCode::StillSaving => {
            let awaited: Vec<&str> = losses.iter().map(|loss| loss.what.as_str()).collect();
            let message = format!("the change waits for {}", awaited.join(" and "));
            Err(ApiError::new(ErrorCode::RunStopping, message))
        }
        Err(refusal) => Err(ApiError::new(refusal.code, refusal.message)),
    }
}

/// Returns the id of the journal of a program's run in progress.
fn open_journal(machine: &Machine, program: &Name) -> Option<String> {
    let journal = machine.program_run(program)?;
    journal.end.is_none().then(|| journal.id.clone())
}

async fn send_stop(
    cluster: &Proposals,
    run: &StoppedRun,
    origin: &RequestOrigin,
) -> Result<(), ApiError> {
    if cluster.read(|machine| machine.is_run_stopping(run)) {
        return Ok(());
    }

    let id = CommandId(uuid::Uuid::now_v7().into_bytes());
    let request = SetpointRequest {
        id,
        tag: run.running.clone(),
        value: Value::Bool(false),
        expected_revision: None,
        deadline: cluster.read(Machine::time).saturating_add(STOP_DEADLINE),
        ramp_per_s: None,
    };
    let reason = if origin.reason.is_empty() {
        "for a change of the configuration"
    } else {
        &origin.reason
    };
    let origin = RequestOrigin::new(origin.actor.clone(), reason);
    commit_and_wait(cluster, Operation::Setpoint(request).into_command(origin)).await?;

    // A setpoint that is not admitted is stored as a command with an error.
    let refusal = cluster.read(|machine| {
        let command = machine.command(&id)?;
        command.error.clone().filter(|_| command.accepted.is_none())
    });

    match refusal {
        Some((code, cause)) => Err(ApiError::new(
            code,
            format!("the run of {} must be stopped first: {cause}", run.program),
        )),
        None => Ok(()),
    }
}

/// Describes what is missing of a stopped run's cleanup; `None` if it is complete. `journal_id` is
/// `None` for a run that had not begun.
fn missing_cleanup(machine: &Machine, run: &StoppedRun, journal_id: Option<&str>) -> Option<Loss> {
    let what = format!("the cleanup of {}", run.program);

    if machine.has_run_in_progress(&run.program) {
        // A run that has started since the stop is stopped by the client's next request.
        let running = machine.setpoint(&run.running);
        let is_new_run = running.is_some_and(|setpoint| setpoint.value == Value::Bool(true));
        if is_new_run || machine.is_run_stopping(run) {
            return Some(Loss::being_saved(&what, "its run is stopping"));
        }
        return Some(Loss::new(
            &what,
            "the program is down, and has not received the stop",
        ));
    }

    let end = machine
        .program_run(&run.program)
        .filter(|journal| Some(journal.id.as_str()) == journal_id)
        .and_then(|journal| journal.end.as_ref())?;
    if end.state == "failed" {
        let remedy = format!(
            "its run has failed: {}; check its outputs, and apply the change again",
            end.message
        );
        return Some(Loss::new(&what, &remedy));
    }

    // A ramp can outlast the run that has started it, and the change would end it halfway.
    let moving = run.lost_outputs.keys().find(|tag| {
        machine
            .outstanding(tag.segment())
            .any(|command| command.tag == **tag)
    })?;
    let remedy = format!("{moving} is still changing; apply the change again when it has arrived");
    Some(Loss::new(&what, &remedy))
}

fn loss_warning(what: &str) -> Problem {
    Problem {
        severity: Severity::Warning,
        path: vec!["devices".into()],
        message: format!("this loses {what}").into(),
        remedy: "check the outputs that the run has set".into(),
    }
}
