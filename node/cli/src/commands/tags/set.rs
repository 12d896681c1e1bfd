//! `labkeeper set`: sets a tag's setpoint, and waits until the command reaches the requested wait
//! level.
//!
//! [`super::outcome`] sends the command and prints its outcome.

use super::get::fetch_wire;
use super::outcome::{self, CommandOutcome, RequestedCommand, Wait};
use super::ramp::Ramp;
use super::rate::Rate;
use super::select::{SelectOptions, SelectTarget};
use super::slow_setpoint::{self, is_moving};
use super::typed_value;
use crate::client::identity::new_id;
use crate::client::{Client, ClientArgs};
use crate::error::CliError;
use crate::output::note;
use labkeeper_model::{CommandState, WaitLevel};
use labkeeper_proto::v1;
use labkeeper_proto::v1::command_service_client::CommandServiceClient;
use std::io::IsTerminal as _;
use std::sync::Once;

/// A ramp with more writes gets a note. It takes 1 % of a memory that lasts for 100,000 writes.
const SHORT_RAMP_WRITES_MAX: u64 = 1_000;

/// Set a tag's setpoint
///
/// VALUE is parsed as true or false, an integer or a real number. A boolean tag also accepts on,
/// off, 1 and 0. Anything else is taken as a label or text. Exits with status 0 only if the --wait
/// level was reached. On a terminal without --wait, it is enough that the device has accepted the
/// value, or that its ramp is moving, as long as the device still responds.
#[derive(Debug, clap::Args)]
pub(crate) struct SetArgs {
    /// Tag as segment/device/tag
    tag: String,
    /// New value, in the tag's unit
    #[arg(allow_negative_numbers = true)]
    value: String,
    /// Treat VALUE as text, even if it looks like a number or a boolean
    #[arg(long)]
    text: bool,
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
    /// State to wait for. Without this option, a command on a terminal waits for the device
    #[arg(long, value_enum, default_value_t = Wait::Committed)]
    wait: Wait,
    /// Whether `--wait` was omitted.
    #[arg(skip)]
    pub(crate) is_wait_default: bool,
    /// Whether `--timeout` was omitted.
    #[arg(skip)]
    pub(crate) is_timeout_default: bool,
    /// UUID of the command; repeat an earlier one to get its outcome [default: a new UUID]
    #[arg(long, value_name = "UUID")]
    id: Option<String>,
    /// Fail unless the current setpoint has this revision (0 means no setpoint)
    #[arg(long, value_name = "N")]
    expect_revision: Option<u64>,
    /// Ramp to the value at this rate, such as 1/min, 10/h or 0.5K/s; a number alone is per second.
    /// It is never faster than the tag's configured rate
    #[arg(long, alias = "rate", value_name = "RATE")]
    ramp: Option<Rate>,
    #[command(flatten)]
    selection: SelectOptions,
    #[command(flatten)]
    client: ClientArgs,
}

/// Runs the command.
///
/// # Errors
/// Fails if the command is rejected, does not reach the wait level in time, or no node responds.
pub(crate) async fn run(args: SetArgs) -> Result<(), CliError> {
    let client = Client::new(&args.client)?;
    let output = args.client.output();
    let waits_for_device =
        args.is_wait_default && output.is_interactive() && std::io::stdin().is_terminal();
    let level = if waits_for_device {
        WaitLevel::Verified
    } else {
        args.wait.into()
    };

    if let Some(rate) = args.ramp.as_ref().filter(|rate| !rate.unit.is_empty()) {
        for reading in fetch_wire(&client, std::slice::from_ref(&args.tag), false).await? {
            rate.check_unit(&reading.tag, &reading.unit)?;
        }
    }

    let value = typed_value::parse(&client, &args.tag, args.value, args.text).await;
    let mut request = v1::SetSetpointRequest {
        id: args.id.unwrap_or_else(new_id),
        tag: args.tag,
        value: Some((&value).into()),
        expected_revision: args.expect_revision,
        deadline_unix_ms: 0,
        wait: v1::WaitLevel::from(level).into(),
        wait_ms_max: 0,
        actor: args.client.actor(),
        reason: args.reason,
        ramp_per_s: args.ramp.map(|rate| rate.per_s),
        unit: String::new(),
    };

    let target = SelectTarget {
        id: &request.id,
        tag: &request.tag,
        value: request.value.clone(),
        actor: &request.actor,
    };
    if !args.selection.select_and_confirm(&client, target).await? {
        return Ok(());
    }

    // The wait for a confirmation or a second user must not use up the deadline.
    let deadline = crate::commands::cluster::site_time::after(&client, client.timeout()).await;
    request.deadline_unix_ms = deadline.as_millis();

    let mut outcome = send(&client, &request, level)
        .await?
        .with_retry_advice(&client)
        .await;
    if args.is_timeout_default && !args.is_wait_default {
        outcome = slow_setpoint::follow(&args.client, &client, &request, level, outcome).await?;
    }

    if waits_for_device && is_under_way(&client, &request.tag, &outcome).await {
        let ramp = describe_ramp(&client, &request.tag).await;
        let ramp = ramp.map_or_else(String::new, |ramp| format!(" ({ramp})"));
        note(format!(
            "the device has not reached the value yet{ramp}; follow it with `labkeeper watch {}`",
            request.tag
        ));
        outcome.wait_error = None;
    }
    outcome.print(output)
}

/// Describes the tag's ramp, if it is moving.
async fn describe_ramp(client: &Client, tag: &str) -> Option<String> {
    let reading = typed_value::reading(client, tag).await?;
    let ramp = reading
        .ramp
        .filter(|ramp| ramp.state() == v1::RampState::Ramping)?;
    Some(Ramp::try_from(ramp).ok()?.describe(&reading.unit))
}

/// Checks whether the wait ended only because the tag is ramping, or because its readback is still
/// following a confirmed write. A device that has stopped responding is not under way.
async fn is_under_way(client: &Client, tag: &str, outcome: &CommandOutcome) -> bool {
    if !outcome.has_timed_out() {
        return false;
    }
    let Some((device, _)) = tag.rsplit_once('/') else {
        return false;
    };

    let readings = fetch_wire(client, &[format!("{device}/*")], false)
        .await
        .unwrap_or_default();
    let Some(own) = readings.iter().find(|reading| reading.tag == tag) else {
        return false;
    };

    let is_good = |reading: &v1::TagReading| {
        reading
            .sample
            .as_ref()
            .is_some_and(|sample| sample.quality() == v1::Quality::Good)
    };
    let responds = if own.access() == v1::Access::Write {
        readings.iter().any(is_good)
    } else {
        is_good(own)
    };

    responds
        && (outcome.json.state == Some(CommandState::Written.as_str())
            || own.ramp.as_ref().is_some_and(is_moving))
}

/// Sends a setpoint command and waits until it reaches `level`.
pub(crate) async fn send(
    client: &Client,
    request: &v1::SetSetpointRequest,
    level: WaitLevel,
) -> Result<CommandOutcome, CliError> {
    let requested = RequestedCommand {
        id: request.id.clone(),
        tag: request.tag.clone(),
        value: request.value.clone(),
    };

    let wear_note = Once::new();
    let call = async |channel, wait_ms_max| {
        let attempt = v1::SetSetpointRequest {
            wait_ms_max,
            ..request.clone()
        };
        let response = CommandServiceClient::new(channel)
            .set_setpoint(attempt)
            .await?
            .into_inner();

        if let Some(text) = response.ramp_writes.and_then(describe_wear) {
            wear_note.call_once(|| note(text));
        }
        Ok(response.command)
    };
    outcome::send(client, &requested, level, call).await
}

/// Returns the note about the writes of a long ramp.
fn describe_wear(writes: u64) -> Option<String> {
    if writes <= SHORT_RAMP_WRITES_MAX {
        return None;
    }
    Some(format!(
        "this ramp takes about {writes} writes; if they wear out the device's memory, lengthen the tag's ramp_interval, which applies to every target but the safe value"
    ))
}

#[cfg(test)]
#[path = "set_tests.rs"]
mod tests;
