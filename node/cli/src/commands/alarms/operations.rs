//! The operator actions on alarms. Each request is idempotent, so it can be retried if its outcome
//! is unknown.

use super::json::AlarmJson;
use super::{name, service, show};
use crate::client::identity::new_id;
use crate::client::{Client, ClientArgs, Retry, positive_duration};
use crate::error::CliError;
use crate::output::{JsonLayout, Output, columns, note};
use labkeeper_proto::v1;
use std::time::Duration;
use tonic::Response;

/// Arguments of `shelve`.
#[derive(Debug, clap::Args)]
pub(super) struct ShelveArgs {
    /// Alarm as segment/device/tag/alarm, or a part of that such as flow/low
    alarm: String,
    /// How long to shelve the alarm
    #[arg(long = "for", value_name = "DURATION", value_parser = positive_duration, required_unless_present = "once", conflicts_with = "once")]
    time: Option<Duration>,
    /// Shelve until the condition clears, for at most the time that the alarm's class allows
    #[arg(long)]
    once: bool,
    /// Reason, for the audit log
    #[arg(long)]
    reason: String,
    #[command(flatten)]
    client: ClientArgs,
}

/// Arguments of the operations that need only an alarm and a reason.
#[derive(Debug, clap::Args)]
pub(super) struct SimpleOpArgs {
    /// Alarm as segment/device/tag/alarm, or a part of that such as flow/low
    alarm: String,
    /// Reason, or the text of the comment
    #[arg(long, default_value = "")]
    reason: String,
    #[command(flatten)]
    client: ClientArgs,
}

/// The operations that need only an alarm and a reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SimpleAlarmOp {
    Unshelve,
    OutOfService,
    ReturnToService,
    Reset,
    Comment,
}

/// Runs `shelve`.
pub(super) async fn shelve(args: ShelveArgs) -> Result<(), CliError> {
    // Send an absolute time instead of a duration, so that a retry is the same request.
    let client = Client::new(&args.client)?;
    let until_unix_ns = match args.time {
        Some(time) => Some(
            crate::commands::cluster::site_time::after(&client, time)
                .await
                .0,
        ),
        None => None,
    };
    let actor = args.client.actor();
    let request = v1::ShelveAlarmRequest {
        alarm: name::resolve(&client, &args.alarm).await?,
        until_unix_ns,
        actor,
        reason: args.reason,
        id: new_id(),
    };

    let alarms = name::fetch_all(&client).await?;
    let replaced = alarms
        .into_iter()
        .find(|alarm| alarm.alarm == request.alarm)
        .and_then(|alarm| alarm.shelf)
        .filter(|shelf| shelf.by != request.actor);

    let response = client
        .call(Retry::Idempotent, async |channel, _| {
            service(channel)
                .shelve_alarm(request.clone())
                .await
                .map(Response::into_inner)
        })
        .await?;

    if let Some(shelf) = replaced {
        note(format!(
            "note: this replaces the shelving by {}: {}",
            shelf.by, shelf.reason
        ));
    }
    print(args.client.json, response)
}

/// Runs `unshelve`, `oos`, `rts`, `reset` or `comment`.
pub(super) async fn run_simple(op: SimpleAlarmOp, args: SimpleOpArgs) -> Result<(), CliError> {
    let client = Client::new(&args.client)?;
    let actor = args.client.actor();
    let request = v1::AlarmDeedRequest {
        alarm: name::resolve(&client, &args.alarm).await?,
        actor,
        reason: args.reason,
        id: new_id(),
    };

    let response = client
        .call(Retry::Idempotent, async |channel, _| {
            let mut service = service(channel);
            let request = request.clone();
            let response = match op {
                SimpleAlarmOp::Unshelve => service.unshelve_alarm(request).await,
                SimpleAlarmOp::OutOfService => service.take_alarm_out_of_service(request).await,
                SimpleAlarmOp::ReturnToService => service.return_alarm_to_service(request).await,
                SimpleAlarmOp::Reset => service.reset_alarm(request).await,
                SimpleAlarmOp::Comment => service.comment_alarm(request).await,
            };
            response.map(Response::into_inner)
        })
        .await?;

    print(args.client.json, response)
}

pub(super) fn print(json: bool, response: v1::AlarmDeedResponse) -> Result<(), CliError> {
    let output = Output { json };
    // An alarm about a past event is removed once it needs no more attention.
    let Some(alarm) = response.alarm else {
        return if output.json {
            output.json(&serde_json::Value::Null, JsonLayout::Document)
        } else {
            output.line("done; the alarm was cleared")
        };
    };

    let alarm = AlarmJson::try_from(alarm)?;
    if output.json {
        return output.json(&alarm, JsonLayout::Document);
    }
    columns(&[show::cells(&alarm)])
        .iter()
        .try_for_each(|line| output.line(line))
}
