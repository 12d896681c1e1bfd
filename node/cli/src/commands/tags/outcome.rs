//! Sends a device command until it reaches the requested wait level, and prints the outcome as one
//! line or as JSON.
//!
//! The command gets its id before the first attempt. It is therefore idempotent, and can be resent
//! to any node.
//!
//! ```text
//! send --no response--> resend (same id) --committed, dispatched ...--> resend to poll the state --wait level reached--> exit 0
//!   \__ rejected, ended before the wait level, or timed out --> exit 1
//! ```
//!
//! This module does not depend on the kind of command: the caller supplies the request.

use crate::client::failure::{Failure, FailureKind};
use crate::client::{Channel, Client, Retry};
use crate::commands::cluster::status;
use crate::error::{CliError, ErrorJson};
use crate::output::reading::bad_response;
use crate::output::value;
use crate::output::{JsonLayout, Output, note};
use clap::ValueEnum;
use labkeeper_model::{CommandState, ErrorCode, WaitLevel};
use labkeeper_proto::convert::{command_state, value_opt};
use labkeeper_proto::v1;
use serde::Serialize;
use std::io::IsTerminal as _;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

/// The longest wait that a node allows in one request. A longer wait takes several requests.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// The part of an attempt's timeout that is reserved for the response to arrive. A lab network
/// needs milliseconds.
const RESPONSE_MARGIN: Duration = Duration::from_millis(200);
/// The pause before polling again for a command that has not reached the wait level. A node
/// responds at once if it expects no further progress. Without the pause, the client would poll in
/// a tight loop until its timeout; with it, at most ten times a second.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long to wait for the cluster status after a failed command. It is enough to skip two frozen
/// nodes, and delays the error little.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(1);

/// The levels of `--wait`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Wait {
    /// The command is in the replicated log and cannot be lost
    Committed,
    /// The device has acknowledged the write
    Written,
    /// A reading within tolerance has confirmed the write. Without a readback, the same as written
    Verified,
}

impl From<Wait> for WaitLevel {
    fn from(wait: Wait) -> Self {
        match wait {
            Wait::Committed => Self::Committed,
            Wait::Written => Self::Written,
            Wait::Verified => Self::Verified,
        }
    }
}

/// The outcome of a command as JSON. Its keys are stable.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct OutcomeJson {
    id: String,
    tag: String,
    value: serde_json::Value,
    #[serde(skip_serializing_if = "String::is_empty")]
    label: String,
    revision: u64,
    /// The command's state; null if it never reached a node.
    pub(crate) state: Option<&'static str>,
    pub(crate) error: Option<ErrorJson>,
    log_index: u64,
    /// The value that an action returned.
    #[serde(skip_serializing_if = "Option::is_none")]
    result: Option<serde_json::Value>,
    /// An action that is called with arguments has a value only as a placeholder.
    #[serde(skip)]
    has_arguments: bool,
}

/// The final outcome of a command.
#[derive(Debug)]
pub(crate) struct CommandOutcome {
    pub(crate) json: OutcomeJson,
    /// The reason why the wait level was not reached, or `None` if it was.
    pub(crate) wait_error: Option<v1::Error>,
}

impl std::fmt::Display for CommandOutcome {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let OutcomeJson {
            tag,
            value,
            label,
            revision,
            state,
            log_index,
            id,
            ..
        } = &self.json;

        let value = value::label_or(label, value);
        write!(
            f,
            "{tag} = {value}: {} (revision {revision}, log index {log_index}, id {id})",
            state.unwrap_or("not sent")
        )?;
        self.json
            .result
            .as_ref()
            .map_or(Ok(()), |result| write!(f, "\nresult: {result}"))
    }
}

impl CommandOutcome {
    /// Checks whether the wait has ended while the command is still in progress.
    pub(crate) fn has_timed_out(&self) -> bool {
        self.wait_error
            .as_ref()
            .is_some_and(|error| error.code == ErrorCode::WaitTimedOut.to_string())
    }

    /// Checks whether a node has returned the command from its log.
    pub(crate) const fn is_in_log(&self) -> bool {
        self.json.log_index != 0
    }

    /// Describes the outcome for a terminal, without the ids that only a script needs.
    fn summary(&self) -> String {
        let OutcomeJson {
            tag,
            value,
            label,
            state,
            result,
            has_arguments,
            ..
        } = &self.json;
        let state = state.unwrap_or("not sent");
        let line = if *has_arguments {
            format!("{tag}: {state}")
        } else {
            let value = value::label_or(label, &value::json_to_text(value));
            format!("{tag} = {value}: {state}")
        };

        match result {
            Some(result) => format!("{line}\nresult: {result}"),
            None => line,
        }
    }

    /// Completes the error of a command that no leader committed in time. It names a lost quorum.
    /// If the outcome is unknown, it also explains how to retry with `--id`.
    pub(crate) async fn with_retry_advice(mut self, client: &Client) -> Self {
        let [timed_out, no_leader] =
            [ErrorCode::CommitTimedOut, ErrorCode::NoLeader].map(|code| code.to_string());

        if let Some(error) = self
            .wait_error
            .as_mut()
            .filter(|error| error.code == timed_out || error.code == no_leader)
        {
            if let Ok(Ok(cluster)) = timeout(DIAGNOSIS_TIMEOUT, status::fetch(client)).await
                && let Some(quorum_loss) = status::lost_quorum(&cluster)
            {
                error.message = format!("{}; {quorum_loss}", error.message);
            }
            if error.code == timed_out {
                error.remedy = format!(
                    "To retry safely, repeat the command with `--id {}`: it is executed at most once.",
                    self.json.id
                );
            }
            self.json.error = Some(error.clone().into());
        }
        self
    }

    /// Prints the outcome and converts it into the result of the CLI command.
    ///
    /// # Errors
    /// Fails if the wait level was not reached or standard output is closed.
    pub(crate) fn print(self, output: Output) -> Result<(), CliError> {
        if output.json {
            output.json(&self.json, JsonLayout::Document)?;
        } else if self.wait_error.is_none() && output.is_interactive() {
            output.lines(self.summary())?;
        } else if self.wait_error.is_none() {
            output.lines(self.to_string())?;
        }

        self.wait_error
            .map_or(Ok(()), |error| Err(CliError::from_wire(&error)))
    }
}

/// The parts of the request that are printed if no node returns the command.
#[derive(Clone, Debug)]
pub(crate) struct RequestedCommand {
    pub(crate) id: String,
    pub(crate) tag: String,
    pub(crate) value: Option<v1::Value>,
}

/// Sends the command until it reaches the wait level, ends, or times out. `request` receives a
/// connection and the number of milliseconds that the node may wait.
pub(crate) async fn send(
    client: &Client,
    requested: &RequestedCommand,
    level: WaitLevel,
    request: impl AsyncFn(Channel, u32) -> Result<Option<v1::Command>, Status>,
) -> Result<CommandOutcome, CliError> {
    let mut deadline = Instant::now() + client.timeout();
    let mut is_long_action_running = false;
    let mut progress = String::new();
    let mut extension_ms = 0;
    let mut has_named_action = false;
    let mut has_named_ramps = false;

    loop {
        let response = client
            .call_until(deadline, Retry::Idempotent, async |channel, time_left| {
                let wait = time_left
                    .saturating_sub(RESPONSE_MARGIN)
                    .clamp(Duration::from_millis(1), WAIT_MAX);
                request(channel, u32::try_from(wait.as_millis()).unwrap_or(u32::MAX)).await
            })
            .await;
        let command = match response {
            Ok(command) => command.ok_or_else(|| bad_response(&"missing command"))?,
            Err(failure) => return Ok(outcome_from_failure(requested, &failure)),
        };

        if command.state() == v1::CommandState::Dispatched
            && command.action_timeout_ms > 0
            && level != WaitLevel::Committed
        {
            if !std::mem::replace(&mut is_long_action_running, true) {
                deadline += Duration::from_millis(command.action_timeout_ms);
                let target = if std::io::stderr().is_terminal() {
                    &command.tag
                } else {
                    &command.id
                };
                note(format!(
                    "{} is running; unless it is an OPC UA method, you can stop it with `labkeeper stop {target}`",
                    command.tag
                ));
            }
            if command.progress != progress {
                progress.clone_from(&command.progress);
                note(&progress);
            }
        }

        if command.deadline_extension_ms > extension_ms && level != WaitLevel::Committed {
            if extension_ms == 0 {
                note(format!(
                    "{} waits for an action of its device, and does not expire meanwhile",
                    command.tag
                ));
            }
            deadline += Duration::from_millis(command.deadline_extension_ms - extension_ms);
            extension_ms = command.deadline_extension_ms;
        }

        if !command.passed_action.is_empty() && !has_named_action {
            has_named_action = true;
            note(format!(
                "the action {0} has not ended, and can change {1} again; to end it: labkeeper stop {0}",
                command.passed_action, command.tag
            ));
        }

        if !command.continuing_ramps.is_empty() && !has_named_ramps {
            has_named_ramps = true;
            for tag in &command.continuing_ramps {
                note(format!(
                    "the ramp of {tag} goes on, and could undo {}; to end it: labkeeper stop {tag}",
                    command.tag
                ));
            }
        }

        if level == WaitLevel::Verified && has_finished_unverified(&command) {
            note(format!(
                "{} has no readback, so the write cannot be verified",
                command.tag
            ));
            return outcome_from_command(command, WaitLevel::Written);
        }

        let outcome = outcome_from_command(command, level)?;
        // The command is still in progress: the wait of this one request ended before the overall
        // deadline.
        let is_in_progress = outcome.has_timed_out();
        if !is_in_progress || Instant::now() + POLL_INTERVAL + RESPONSE_MARGIN >= deadline {
            return Ok(outcome);
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn has_finished_unverified(command: &v1::Command) -> bool {
    command.ends_when_written && command.state() == v1::CommandState::Written
}

/// Builds the outcome from the command that a node returned.
fn outcome_from_command(
    command: v1::Command,
    level: WaitLevel,
) -> Result<CommandOutcome, CliError> {
    let state =
        command_state("command.state", command.state).map_err(|error| bad_response(&error))?;
    let value = value_opt(command.value).map_err(|error| bad_response(&error))?;

    // A command that was later superseded or failed has still been committed. Its steps record
    // that.
    let steps = command
        .steps
        .iter()
        .filter_map(|step| command_state("command.steps", step.state).ok());
    let is_reached = steps
        .chain([state])
        .any(|state| !is_failure(state) && level.is_reached_by(state));
    let error = match command.error {
        None if is_reached => None,
        None if is_failure(state) => Some(wire_error(
            ErrorCode::OutcomeUnknown,
            format!("the command ended as {state}"),
        )),
        None => Some(wire_error(
            ErrorCode::WaitTimedOut,
            format!("command {} is {state}", command.id),
        )),
        some => some,
    };

    let json = OutcomeJson {
        id: command.id,
        tag: command.tag,
        value: value::to_json(value.as_ref()),
        label: command.label,
        revision: command.revision,
        state: Some(state.as_str()),
        error: error.clone().map(Into::into),
        log_index: command.log_index,
        result: serde_json::from_str(&command.result_json).ok(),
        has_arguments: !command.arguments_json.is_empty(),
    };
    Ok(CommandOutcome {
        json,
        wait_error: error.filter(|_| !is_reached),
    })
}

/// Builds the outcome when no node returned the command: the request was rejected, was never sent,
/// or has an unknown outcome.
fn outcome_from_failure(requested: &RequestedCommand, failure: &Failure) -> CommandOutcome {
    let state = match failure.kind {
        FailureKind::Final => Some(CommandState::Rejected.as_str()),
        FailureKind::InDoubt => Some(CommandState::Unknown.as_str()),
        FailureKind::Unreachable | FailureKind::Retryable => None,
    };
    let value = value_opt(requested.value.clone()).unwrap_or_default();
    let error = match failure.kind {
        FailureKind::InDoubt => {
            let message = format!(
                "{}; it is unknown whether command {} was accepted",
                failure.error.message, requested.id
            );
            wire_error(ErrorCode::CommitTimedOut, message)
        }
        _ => failure.error.clone(),
    };

    let json = OutcomeJson {
        id: requested.id.clone(),
        tag: requested.tag.clone(),
        value: value::to_json(value.as_ref()),
        label: String::new(),
        revision: 0,
        state,
        error: Some(error.clone().into()),
        log_index: 0,
        result: None,
        has_arguments: false,
    };
    CommandOutcome {
        json,
        wait_error: Some(error),
    }
}

/// Checks whether `state` is terminal and unsuccessful.
const fn is_failure(state: CommandState) -> bool {
    state.is_terminal() && !matches!(state, CommandState::Verified)
}

fn wire_error(code: ErrorCode, message: String) -> v1::Error {
    v1::Error {
        code: code.to_string(),
        message,
        remedy: code.remedy().to_owned(),
    }
}
