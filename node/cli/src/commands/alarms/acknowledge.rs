//! `labkeeper ack` and `labkeeper alarms ack`: acknowledge one alarm, or all that need it.
//!
//! Each request names an occurrence, so an alarm that is raised again meanwhile stays
//! unacknowledged.

use super::json::AlarmJson;
use super::{name, operations, service, show};
use crate::client::identity::new_id;
use crate::client::{Client, ClientArgs, Retry};
use crate::error::CliError;
use crate::output::{JsonLayout, note, value};
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use tonic::Response;

/// The states in which an alarm waits for an acknowledgement.
const WAITING_STATES: [&str; 3] = ["unacknowledged", "latched_unacknowledged", "returned"];

/// Arguments of `ack`.
#[derive(Debug, clap::Args)]
pub(crate) struct AckArgs {
    /// Alarm as segment/device/tag/alarm, or a part of that such as flow/low. With #occurrence, as
    /// `labkeeper alarms` shows it, only that occurrence is acknowledged
    #[arg(required_unless_present = "all", conflicts_with = "all")]
    alarm: Option<String>,
    /// Acknowledge every alarm that waits for it
    #[arg(long)]
    all: bool,
    /// Comment; some alarms require one
    #[arg(long, alias = "reason", default_value = "")]
    comment: String,
    #[command(flatten)]
    client: ClientArgs,
}

/// Runs the command.
pub(crate) async fn run(args: AckArgs) -> Result<(), CliError> {
    let client = Client::new(&args.client)?;
    let Some(text) = &args.alarm else {
        return acknowledge_all(&client, &args).await;
    };

    let (alarm, occurrence) = match name::split(text)? {
        (alarm, Some(occurrence)) => (name::resolve(&client, alarm).await?, occurrence),
        (alarm, None) => current_occurrence(alarm, &name::fetch_all(&client).await?)?,
    };
    let response = send(&client, &args, alarm, occurrence).await?;
    operations::print(args.client.json, response)
}

fn is_waiting(alarm: &v1::AlarmStatus) -> bool {
    WAITING_STATES.contains(&alarm.state.as_str())
}

/// Returns the path and the latest occurrence of the named alarm. Of several alarms that match,
/// only those that wait for an acknowledgement can be meant.
fn current_occurrence(text: &str, alarms: &[v1::AlarmStatus]) -> Result<(String, u64), CliError> {
    let mut found = name::matching(text, alarms);
    if found.iter().any(|alarm| is_waiting(alarm)) {
        found.retain(|alarm| is_waiting(alarm));
    }

    let Some(alarm) = name::only(text, &found)? else {
        let message = format!("the site has no alarm {text:?}");
        return Err(CliError::failed(ErrorCode::UnknownAlarm, message));
    };
    Ok((alarm.alarm.clone(), alarm.occurrence))
}

/// Acknowledges the waiting alarms. One refusal does not keep the others unacknowledged.
async fn acknowledge_all(client: &Client, args: &AckArgs) -> Result<(), CliError> {
    let listed = super::fetch(client, v1::ListAlarmsRequest::default()).await?;
    let waiting: Vec<_> = listed.alarms.into_iter().filter(is_waiting).collect();
    let total = value::count(waiting.len(), "alarm");

    let mut acknowledged = vec![];
    let mut first_error = None;
    for alarm in waiting {
        match send(client, args, alarm.alarm.clone(), alarm.occurrence).await {
            Ok(response) => {
                // An alarm about a past event is removed by its acknowledgement.
                let removed = v1::AlarmStatus {
                    state: "normal".into(),
                    letter: "A".into(),
                    acknowledged: true,
                    ..alarm
                };
                acknowledged.push(AlarmJson::try_from(response.alarm.unwrap_or(removed))?);
            }
            Err(error) => {
                note(format!("{}: {error}", alarm.alarm));
                let is_refusal = !error.has_code(ErrorCode::NoLeader)
                    && !error.has_code(ErrorCode::CommitTimedOut)
                    && !error.has_code(ErrorCode::NodeUnreachable);
                first_error.get_or_insert(error);
                // Each further alarm would wait for the whole timeout.
                if !is_refusal {
                    break;
                }
            }
        }
    }

    let output = args.client.output();
    if output.json {
        output.json(&acknowledged, JsonLayout::Document)?;
    } else if !acknowledged.is_empty() {
        output.table(&show::rows(&acknowledged))?;
    } else if first_error.is_none() {
        output.line("no alarm waits for an acknowledgement")?;
    }

    match first_error {
        Some(error) => Err(error.with_hint(&format!(
            "{} of {total} were acknowledged",
            acknowledged.len()
        ))),
        None => Ok(()),
    }
}

async fn send(
    client: &Client,
    args: &AckArgs,
    alarm: String,
    occurrence: u64,
) -> Result<v1::AlarmDeedResponse, CliError> {
    let request = v1::AcknowledgeAlarmRequest {
        alarm,
        occurrence,
        actor: args.client.actor(),
        comment: args.comment.clone(),
        id: new_id(),
    };
    let call = async |channel, _| {
        service(channel)
            .acknowledge_alarm(request.clone())
            .await
            .map(Response::into_inner)
    };
    Ok(client.call(Retry::Idempotent, call).await?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn alarm(path: &str, state: &str, occurrence: u64) -> v1::AlarmStatus {
        v1::AlarmStatus {
            alarm: path.into(),
            state: state.into(),
            occurrence,
            ..Default::default()
        }
    }

    #[test]
    fn plain_name_means_the_latest_occurrence_of_the_only_waiting_alarm() {
        let alarms = [
            alarm("a/b/flow/low", "unacknowledged", 3),
            alarm("a/b/flow/high", "normal", 1),
            alarm("a/b/level/low", "returned", 7),
        ];
        let find = |text: &str| current_occurrence(text, &alarms);

        assert_eq!(find("flow"), Ok(("a/b/flow/low".into(), 3)));
        assert_eq!(find("a/b/flow/high"), Ok(("a/b/flow/high".into(), 1)));
        assert!(find("low").is_err_and(|error| error.has_code(ErrorCode::BadRequest)));
        assert!(find("door").is_err_and(|error| error.has_code(ErrorCode::UnknownAlarm)));
    }
}
