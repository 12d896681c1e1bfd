//! Stops one tag, and finds out what that has stopped.
//!
//! A node reports only whether the device is at rest. What was under way follows from the tag's
//! state before and after the stop.

use super::{StopArgs, WAIT_MS};
use crate::client::failure::Failure;
use crate::client::identity::new_id;
use crate::client::{Client, Retry};
use crate::commands::tags::{list_commands, ramp, typed_value};
use crate::error::CliError;
use crate::output::value;
use futures::future::join;
use labkeeper_model::{ErrorCode, legacy_text};
use labkeeper_proto::convert::value_opt;
use labkeeper_proto::v1;
use labkeeper_proto::v1::command_service_client::CommandServiceClient;
use serde_json::json;
use std::time::Duration;
use tokio::time::{Instant, timeout};
use tonic::Response;

/// How long the look at the tag may delay its stop. It takes milliseconds, and a node that needs
/// this long is as slow with the stop itself.
pub(super) const LOOK_TIMEOUT: Duration = Duration::from_secs(2);
/// How many commands are searched for a running action. They take about 30 kB.
const RECENT_COMMANDS: u32 = 100;

/// A tag's state before its stop.
#[derive(Debug, Default)]
pub(super) struct Before {
    pub(super) reading: v1::TagReading,
    pub(super) has_open_action: bool,
}

/// What a stop has ended. The values have their units.
#[derive(Debug, PartialEq)]
enum Stopped {
    Ramp {
        target: String,
        at: Option<String>,
    },
    Move {
        target: String,
    },
    Action,
    Nothing,
    /// The tag's state could not be read in time.
    Unknown,
}

/// The result of a confirmed stop.
#[derive(Debug)]
pub(super) struct Outcome {
    tag: String,
    stopped: Stopped,
    stop_action: Option<v1::Command>,
    is_at_rest: bool,
}

impl Outcome {
    /// Returns the outcome as JSON. Its keys are stable.
    pub(super) fn json(&self) -> serde_json::Value {
        let stopped = match self.stopped {
            Stopped::Ramp { .. } => Some("ramp"),
            Stopped::Move { .. } => Some("move"),
            Stopped::Action => Some("action"),
            Stopped::Nothing => Some("nothing"),
            Stopped::Unknown => None,
        };
        json!({
            "tag": self.tag,
            "command": self.stop_action.as_ref().map(|action| &action.id),
            "at_rest": self.is_at_rest,
            "stopped": stopped,
        })
    }

    /// Checks whether the stop has found nothing to do.
    pub(super) fn was_idle(&self) -> bool {
        self.stopped == Stopped::Nothing && self.stop_action.is_none()
    }

    pub(super) fn describe(&self) -> String {
        let what = match &self.stopped {
            Stopped::Ramp {
                target,
                at: Some(at),
            } => format!("stopped the ramp to {target} at {at}"),
            Stopped::Ramp { target, at: None } => format!("stopped the ramp to {target}"),
            Stopped::Move { target } => format!("stopped the move to {target}"),
            Stopped::Action => "stopped the action".to_owned(),
            Stopped::Nothing if self.stop_action.is_none() => "no command is running".to_owned(),
            Stopped::Nothing => "stopped".to_owned(),
            Stopped::Unknown => "stopped whatever was under way".to_owned(),
        };
        let how = self
            .stop_action
            .as_ref()
            .map_or_else(String::new, |action| format!(" with {}", action.tag));
        let rest = if self.is_at_rest {
            ", and the device is at rest"
        } else {
            "; whether the device is at rest is not known"
        };

        format!("{}: {what}{how}{rest}", self.tag)
    }
}

/// Stops the tag, and waits until the device is at rest.
pub(super) async fn stop(
    client: &Client,
    args: &StopArgs,
    tag: &str,
    before: Option<Before>,
) -> Result<Outcome, CliError> {
    let request = v1::SteerRampRequest {
        tag: tag.to_owned(),
        how: v1::RampSteer::Halt.into(),
        actor: args.client.actor(),
        reason: args.reason.clone(),
        wait_ms_max: WAIT_MS,
        id: new_id(),
    };
    let response = steer(client, &request).await?;

    let stopped = match (before, typed_value::reading(client, tag).await) {
        (Some(before), Some(after)) => compare(&before, &after),
        _ => Stopped::Unknown,
    };
    Ok(Outcome {
        tag: request.tag,
        stopped,
        stop_action: response.command,
        is_at_rest: response.at_rest,
    })
}

/// Returns the tag's state, unless that would delay its stop.
pub(super) async fn look(client: &Client, tag: &str) -> Option<Before> {
    let both = join(
        typed_value::reading(client, tag),
        list_commands::fetch_wire(client, RECENT_COMMANDS),
    );
    let time_max = LOOK_TIMEOUT.min(client.timeout() / 4);
    let (reading, commands) = timeout(time_max, both).await.ok()?;

    Some(Before {
        reading: reading?,
        has_open_action: has_open_action(tag, &commands.ok()?),
    })
}

/// Checks whether a command waits or is being executed.
pub(super) fn is_open(state: v1::CommandState) -> bool {
    matches!(
        state,
        v1::CommandState::Committed | v1::CommandState::Dispatched
    )
}

pub(super) fn has_open_action(tag: &str, commands: &[v1::Command]) -> bool {
    commands.iter().any(|command| {
        command.tag == tag && command.kind() == v1::CommandKind::Action && is_open(command.state())
    })
}

fn compare(before: &Before, after: &v1::TagReading) -> Stopped {
    let decode = |wire: &Option<v1::Value>| value_opt(wire.clone()).ok().flatten();
    let with_unit = |text: String| format!("{text} {}", after.unit).trim_end().to_owned();
    let quantity = |wire: &Option<v1::Value>| with_unit(value::to_text(decode(wire).as_ref()));
    let stopped_since = |reading: &v1::TagReading| {
        let ramp = reading.ramp.as_ref()?;
        (ramp.state() == v1::RampState::Stopped).then_some(ramp.since_unix_ms)
    };

    if let Some(ramp) = &after.ramp
        && stopped_since(after).is_some()
        && stopped_since(after) != stopped_since(&before.reading)
    {
        return Stopped::Ramp {
            target: quantity(&ramp.target),
            at: decode(&ramp.at).map(|at| with_unit(ramp::position_text(&at, ramp.rate_per_s))),
        };
    }

    if let (Some(earlier), Some(later)) = (&before.reading.setpoint, &after.setpoint)
        && (is_open(earlier.state()) || earlier.state() == v1::CommandState::Written)
        && later.state() == v1::CommandState::Cancelled
    {
        return Stopped::Move {
            target: quantity(&earlier.value),
        };
    }

    if before.has_open_action {
        Stopped::Action
    } else {
        Stopped::Nothing
    }
}

/// Sends a request, and repeats it for as long as the node reports an unconfirmed stop.
pub(crate) async fn steer(
    client: &Client,
    request: &v1::SteerRampRequest,
) -> Result<v1::SteerRampResponse, CliError> {
    let until = Instant::now() + client.timeout();
    loop {
        let response = match send(client, request).await {
            Err(failure)
                if failure.code() == Some(ErrorCode::BadRequest)
                    && legacy_text::is_stop_unsupported(&failure.error.message) =>
            {
                return Err(stop_at_old_node(client, request).await);
            }
            response => response?,
        };
        if response.unconfirmed.is_empty() {
            return Ok(response);
        }
        if Instant::now() >= until {
            let code = ErrorCode::NotStopped;
            let message = response.unconfirmed;
            return Err(CliError::from_wire(&v1::Error {
                code: code.to_string(),
                message,
                remedy: code.remedy().to_owned(),
            }));
        }
    }
}

async fn send(
    client: &Client,
    request: &v1::SteerRampRequest,
) -> Result<v1::SteerRampResponse, Failure> {
    let call = async |channel, _| {
        CommandServiceClient::new(channel)
            .steer_ramp(request.clone())
            .await
            .map(Response::into_inner)
    };
    client.call(Retry::Idempotent, call).await
}

/// Stops the tag's ramp, which is all that a node before version 0.4 can do.
async fn stop_at_old_node(client: &Client, request: &v1::SteerRampRequest) -> CliError {
    let outcome = match send(
        client,
        &v1::SteerRampRequest {
            how: v1::RampSteer::Stop.into(),
            ..request.clone()
        },
    )
    .await
    {
        Ok(_) => "its ramp is being stopped".to_owned(),
        Err(failure) => failure.error.message,
    };
    CliError::failed(
        ErrorCode::NotStopped,
        format!(
            "{} may still be moving: the node is too old to stop a device; {outcome}",
            request.tag
        ),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::Value;

    fn number(number: f64) -> Option<v1::Value> {
        Some((&Value::F64(number)).into())
    }

    fn with_ramp(state: v1::RampState, at: Option<v1::Value>) -> v1::TagReading {
        v1::TagReading {
            unit: "V".into(),
            ramp: Some(v1::Ramp {
                state: state.into(),
                target: number(60.0),
                rate_per_s: 1.0,
                at,
                ..Default::default()
            }),
            ..Default::default()
        }
    }

    fn with_setpoint(state: v1::CommandState) -> v1::TagReading {
        v1::TagReading {
            setpoint: Some(v1::Setpoint {
                state: state.into(),
                value: number(5.0),
                ..Default::default()
            }),
            ..Default::default()
        }
    }

    fn describe(reading: v1::TagReading, after: &v1::TagReading) -> String {
        let before = Before {
            reading,
            ..Before::default()
        };
        let outcome = Outcome {
            tag: "a/b/c".into(),
            stopped: compare(&before, after),
            stop_action: None,
            is_at_rest: true,
        };
        outcome.describe()
    }

    #[test]
    fn stop_says_what_it_has_stopped() {
        let stopped = with_ramp(v1::RampState::Stopped, number(12.027_110_021_999_999));
        let idle = "a/b/c: no command is running, and the device is at rest";

        for state in [v1::RampState::Ramping, v1::RampState::Held] {
            assert_eq!(
                describe(with_ramp(state, None), &stopped),
                "a/b/c: stopped the ramp to 60 V at 12.03 V, and the device is at rest"
            );
        }
        assert_eq!(describe(stopped.clone(), &stopped), idle);

        let written = with_setpoint(v1::CommandState::Written);
        assert_eq!(
            describe(written.clone(), &with_setpoint(v1::CommandState::Cancelled)),
            "a/b/c: stopped the move to 5, and the device is at rest"
        );
        assert_eq!(
            describe(written, &with_setpoint(v1::CommandState::Verified)),
            idle
        );
    }
}
