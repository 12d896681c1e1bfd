//! `labkeeper ramp`: lists, pauses, resumes and stops setpoint ramps. Also formats a ramp as text and as
//! JSON for other commands.

use super::get::fetch_wire;
use super::{rate, typed_value};
use crate::client::identity::new_id;
use crate::client::{Client, ClientArgs};
use crate::error::CliError;
use crate::output::reading::bad_response;
use crate::output::value;
use crate::output::{JsonLayout, row};
use labkeeper_model::Value;
use labkeeper_proto::convert::value_opt;
use labkeeper_proto::v1;
use serde::Serialize;
use std::time::Duration;

/// The subcommands of `ramp`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum RampCommand {
    /// List the ramps that are moving or paused
    Ls(ClientArgs),
    /// Pause the ramp and keep its target; does not require control of the device
    Pause(SteerArgs),
    /// The older name of `pause`
    #[command(hide = true)]
    Hold(SteerArgs),
    /// Resume the ramp from the device's current reading
    Resume(SteerArgs),
    /// Stop the ramp and make its current value the setpoint; does not require control of the
    /// device
    Stop(SteerArgs),
}

/// Arguments of `pause`, `resume` and `stop`.
#[derive(Debug, clap::Args)]
pub(crate) struct SteerArgs {
    /// Tag as segment/device/tag
    tag: String,
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
    #[command(flatten)]
    client: ClientArgs,
}

/// A ramp as JSON. Its keys are stable.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct RampJson {
    state: &'static str,
    target: serde_json::Value,
    rate_per_s: f64,
    at: serde_json::Value,
    time_to_target_s: Option<f64>,
    by: Option<String>,
}

/// The JSON output of `ramp`. Its keys are stable.
#[derive(Clone, Debug, PartialEq, Serialize)]
struct RampResultJson {
    tag: String,
    command: String,
    ramp: RampJson,
}

/// An active or finished setpoint ramp.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Ramp {
    state: v1::RampState,
    target: Option<Value>,
    rate_per_s: f64,
    at: Option<Value>,
    time_to_target_s: Option<f64>,
    by: Option<String>,
}

impl TryFrom<v1::Ramp> for Ramp {
    type Error = CliError;
    fn try_from(wire: v1::Ramp) -> Result<Self, CliError> {
        let value = |wire| value_opt(wire).map_err(|error| bad_response(&error));
        Ok(Self {
            state: wire.state(),
            target: value(wire.target)?,
            rate_per_s: wire.rate_per_s,
            at: value(wire.at)?,
            time_to_target_s: wire.time_to_target_s,
            by: (!wire.by.is_empty()).then_some(wire.by),
        })
    }
}

impl Ramp {
    pub(crate) fn json(&self) -> RampJson {
        RampJson {
            state: state_keyword(self.state),
            target: value::to_json(self.target.as_ref()),
            rate_per_s: self.rate_per_s,
            at: value::to_json(self.at.as_ref()),
            time_to_target_s: self.time_to_target_s,
            by: self.by.clone(),
        }
    }

    /// Describes the state, such as "ramping at 1 K/min, 12 s to go" or "paused at 20.5 by ann".
    /// Returns an empty string once the target is reached.
    pub(crate) fn describe(&self, unit: &str) -> String {
        let at = self.at.as_ref().map_or(String::new(), |at| {
            format!(" at {}", position_text(at, self.rate_per_s))
        });
        let by = self
            .by
            .as_ref()
            .map_or(String::new(), |by| format!(" by {by}"));
        let left = self
            .time_to_target_s
            .map_or(String::new(), |left| format!(", {} to go", time_text(left)));

        match self.state {
            v1::RampState::Done => String::new(),
            v1::RampState::Ramping => {
                format!("ramping at {}{left}", rate::describe(self.rate_per_s, unit))
            }
            v1::RampState::Held => format!("paused{at}{by}"),
            state => format!("{}{at}{by}", state_keyword(state)),
        }
    }

    fn target_text(&self, unit: &str) -> String {
        let text = format!("{} {unit}", value::to_text(self.target.as_ref()));
        text.trim_end().to_owned()
    }
}

/// Formats a position on a ramp. It omits the digits that change within a hundredth of a second,
/// because they only tell when the ramp was stopped.
pub(crate) fn position_text(position: &Value, rate_per_s: f64) -> String {
    let Value::F64(number) = position else {
        return value::to_text(Some(position));
    };

    let resolves_step = |decimals: &i32| 10f64.powi(-decimals) <= rate_per_s / 99.0;
    let rounded = (0..15).find(resolves_step).map(|decimals| {
        let factor = 10f64.powi(decimals);
        (number * factor).round() / factor
    });
    value::to_text(Some(&Value::F64(rounded.unwrap_or(*number))))
}

fn time_text(seconds: f64) -> String {
    match Duration::try_from_secs_f64(seconds) {
        Ok(time) if seconds >= 10.0 => value::span(time),
        _ => format!("{seconds:.0} s"),
    }
}

/// Returns the state's name in JSON, which is stable.
const fn state_keyword(state: v1::RampState) -> &'static str {
    match state {
        v1::RampState::Unspecified => "unknown",
        v1::RampState::Ramping => "ramping",
        v1::RampState::Held => "held",
        v1::RampState::Stopping => "stopping",
        v1::RampState::Stopped => "stopped",
        v1::RampState::Done => "done",
    }
}

/// Runs the command.
///
/// # Errors
/// Fails if the tag has no active ramp, another user has control of the device (only for `resume`),
/// or no node responds.
pub(crate) async fn run(command: RampCommand) -> Result<(), CliError> {
    let (how, args) = match command {
        RampCommand::Ls(client) => return list(&client).await,
        RampCommand::Pause(args) | RampCommand::Hold(args) => (v1::RampSteer::Hold, args),
        RampCommand::Resume(args) => (v1::RampSteer::Resume, args),
        RampCommand::Stop(args) => (v1::RampSteer::Stop, args),
    };

    let tag = args.tag;
    let actor = args.client.actor();
    let reason = args.reason;
    let request = v1::SteerRampRequest {
        tag,
        how: how.into(),
        actor,
        reason,
        wait_ms_max: 0,
        id: new_id(),
    };

    let client = Client::new(&args.client)?;
    let command = crate::commands::stop::tag::steer(&client, &request)
        .await?
        .command
        .ok_or_else(|| bad_response(&"missing command"))?;
    let ramp = Ramp::try_from(command.ramp.ok_or_else(|| bad_response(&"missing ramp"))?)?;

    let output = args.client.output();
    if output.json {
        return output.json(
            &RampResultJson {
                tag: command.tag,
                command: command.id,
                ramp: ramp.json(),
            },
            JsonLayout::Document,
        );
    }

    let reading = typed_value::reading(&client, &command.tag).await;
    let unit = reading.map(|reading| reading.unit).unwrap_or_default();
    output.line(format!(
        "{} to {}: {}",
        command.tag,
        ramp.target_text(&unit),
        ramp.describe(&unit)
    ))
}

async fn list(args: &ClientArgs) -> Result<(), CliError> {
    let readings = fetch_wire(&Client::new(args)?, &["**".to_owned()], false).await?;
    let is_active =
        |ramp: &v1::Ramp| !matches!(ramp.state(), v1::RampState::Done | v1::RampState::Stopped);

    let mut table = vec![row(["TAG", "TARGET", "STATE"])];
    let mut documents = vec![];
    for reading in readings {
        let Some(wire) = reading.ramp.filter(is_active) else {
            continue;
        };
        let ramp = Ramp::try_from(wire)?;
        let unit = reading.unit;
        table.push(row([
            &reading.tag,
            &ramp.target_text(&unit),
            &ramp.describe(&unit),
        ]));
        documents.push(RampResultJson {
            tag: reading.tag,
            command: reading.setpoint.unwrap_or_default().command_id,
            ramp: ramp.json(),
        });
    }

    let output = args.output();
    if output.json {
        output.json(&documents, JsonLayout::Document)
    } else if documents.is_empty() {
        output.line("no ramp is under way; start one with `labkeeper set TAG VALUE --ramp 1/min`")
    } else {
        output.table(&table)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ramp(state: v1::RampState, at: Option<f64>, time_to_target_s: Option<f64>) -> Ramp {
        let number = |n: f64| (&Value::F64(n)).into();
        let wire = v1::Ramp {
            state: state.into(),
            target: Some(number(22.0)),
            rate_per_s: 0.5,
            at: at.map(number),
            time_to_target_s,
            by: "ann".into(),
            ..v1::Ramp::default()
        };
        Ramp::try_from(wire).expect("a ramp")
    }

    #[test]
    fn ramp_description_follows_its_state() {
        let cases = [
            (
                ramp(v1::RampState::Ramping, None, Some(12.0)),
                "ramping at 30 K/min, 12 s to go",
            ),
            (
                ramp(v1::RampState::Ramping, None, None),
                "ramping at 30 K/min",
            ),
            (
                ramp(v1::RampState::Held, Some(20.5), None),
                "paused at 20.5 by ann",
            ),
            (ramp(v1::RampState::Stopping, None, None), "stopping by ann"),
            (
                ramp(v1::RampState::Stopped, Some(21.027_110_022), None),
                "stopped at 21.027 by ann",
            ),
            (ramp(v1::RampState::Done, None, None), ""),
        ];
        for (ramp, expected) in cases {
            assert_eq!(ramp.describe("K"), expected);
        }
    }

    #[test]
    fn ramp_json_keys_are_stable() {
        let json = serde_json::to_string(&ramp(v1::RampState::Held, Some(20.5), None).json())
            .expect("JSON");
        assert_eq!(
            json,
            r#"{"state":"held","target":22.0,"rate_per_s":0.5,"at":20.5,"time_to_target_s":null,"by":"ann"}"#
        );
    }
}
