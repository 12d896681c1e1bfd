//! `labkeeper alarms watch`: prints alarm changes until interrupted. A broken stream is reopened at
//! any node. It then starts with a full snapshot, of which only the differences are printed.

use super::json::AlarmJson;
use super::{service, show};
use crate::client::failure::Failure;
use crate::client::stream::{next_message, reconnect};
use crate::client::{Client, ClientArgs, Retry};
use crate::error::CliError;
use crate::output::{JsonLayout, Output, columns};
use labkeeper_proto::v1;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use tonic::{Response, Streaming};

/// Arguments of `watch`.
#[derive(Debug, clap::Args)]
pub(super) struct WatchArgs {
    /// Exit after this many stream messages
    #[arg(long, value_name = "N")]
    count: Option<u64>,
    #[command(flatten)]
    client: ClientArgs,
}

/// Runs the command.
pub(super) async fn run(args: WatchArgs) -> Result<(), CliError> {
    let client = Client::new(&args.client)?;
    let output = args.client.output();

    let mut known = BTreeMap::new();
    let mut stream = open(&client).await?;
    let mut messages_left = args.count.unwrap_or(u64::MAX);
    let mut partial = v1::WatchAlarmsResponse::default();
    while messages_left > 0 {
        match next_message(&client, &mut stream).await {
            Ok(Some(message)) if message.more => partial = append_part(partial, message),
            Ok(Some(message)) => {
                for change in merge(
                    &mut known,
                    append_part(std::mem::take(&mut partial), message),
                )? {
                    print(output, &change)?;
                }
                messages_left -= 1;
            }
            ended => {
                partial = v1::WatchAlarmsResponse::default();
                stream = reconnect("watch", ended, async || open(&client).await).await?;
            }
        }
    }

    Ok(())
}

async fn open(client: &Client) -> Result<Streaming<v1::WatchAlarmsResponse>, Failure> {
    let request = v1::WatchAlarmsRequest { all: false };
    client
        .call(Retry::Idempotent, async |channel, _| {
            service(channel)
                .watch_alarms(request)
                .await
                .map(Response::into_inner)
        })
        .await
}

/// A change to print.
#[derive(Clone, Debug, PartialEq)]
enum AlarmChange {
    Alarm(Box<AlarmJson>),
    Cleared(String),
}

/// Appends the next part to a multi-part message.
fn append_part(
    mut partial: v1::WatchAlarmsResponse,
    next: v1::WatchAlarmsResponse,
) -> v1::WatchAlarmsResponse {
    partial.snapshot |= next.snapshot;
    partial.alarms.extend(next.alarms);
    partial.removed.extend(next.removed);
    partial
}

/// Applies a message and returns the changes. An alarm that is missing from a snapshot has returned
/// to normal.
fn merge(
    known: &mut BTreeMap<String, AlarmJson>,
    message: v1::WatchAlarmsResponse,
) -> Result<Vec<AlarmChange>, CliError> {
    let mut changes = vec![];
    let mut cleared = message.removed;
    let alarms = message
        .alarms
        .into_iter()
        .map(AlarmJson::try_from)
        .collect::<Result<Vec<_>, _>>()?;

    if message.snapshot {
        let in_snapshot: BTreeSet<&str> = alarms.iter().map(|alarm| alarm.alarm.as_str()).collect();
        cleared.extend(
            known
                .keys()
                .filter(|alarm| !in_snapshot.contains(alarm.as_str()))
                .cloned(),
        );
    }

    for alarm in alarms {
        let has_changed = known.get(&alarm.alarm) != Some(&alarm);
        if has_changed {
            known.insert(alarm.alarm.clone(), alarm.clone());
            changes.push(AlarmChange::Alarm(Box::new(alarm)));
        }
    }

    changes.extend(
        cleared
            .into_iter()
            .filter(|alarm| known.remove(alarm).is_some())
            .map(AlarmChange::Cleared),
    );

    Ok(changes)
}

fn print(output: Output, change: &AlarmChange) -> Result<(), CliError> {
    match change {
        AlarmChange::Alarm(alarm) if output.json => output.json(alarm, JsonLayout::Line),
        AlarmChange::Cleared(alarm) if output.json => output.json(
            &json!({ "alarm": alarm, "state": "normal" }),
            JsonLayout::Line,
        ),
        AlarmChange::Alarm(alarm) => columns(&[show::cells(alarm)])
            .iter()
            .try_for_each(|line| output.line(line)),
        AlarmChange::Cleared(alarm) => output.line(format!("{alarm}  returned to normal")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use show::tests::sample_alarm;

    fn message(snapshot: bool, alarms: Vec<v1::AlarmStatus>) -> v1::WatchAlarmsResponse {
        v1::WatchAlarmsResponse {
            snapshot,
            alarms,
            ..v1::WatchAlarmsResponse::default()
        }
    }

    #[test]
    fn only_changes_are_shown_and_a_snapshot_clears_missing_alarms() {
        let mut known = BTreeMap::new();
        assert_eq!(
            merge(&mut known, message(true, vec![sample_alarm()]))
                .expect("a merge")
                .len(),
            1
        );
        assert_eq!(
            merge(&mut known, message(true, vec![sample_alarm()])).expect("a merge"),
            [],
            "the same snapshot after a reconnect"
        );
        let acknowledged_alarm = v1::AlarmStatus {
            acknowledged: true,
            ..sample_alarm()
        };
        assert_eq!(
            merge(&mut known, message(false, vec![acknowledged_alarm]))
                .expect("a merge")
                .len(),
            1
        );
        assert_eq!(
            merge(&mut known, message(true, vec![])).expect("a merge"),
            [AlarmChange::Cleared(sample_alarm().alarm)]
        );
        let removed = v1::WatchAlarmsResponse {
            removed: vec![sample_alarm().alarm],
            ..v1::WatchAlarmsResponse::default()
        };
        assert_eq!(
            merge(&mut known, removed).expect("a merge"),
            [],
            "already cleared"
        );
    }

    #[test]
    fn multi_part_snapshot_is_merged_as_one() {
        let other = v1::AlarmStatus {
            alarm: "cryo/bank/other/high".into(),
            ..sample_alarm()
        };
        let mut known = BTreeMap::new();
        assert_eq!(
            merge(
                &mut known,
                message(true, vec![sample_alarm(), other.clone()])
            )
            .expect("a merge")
            .len(),
            2
        );
        let whole = append_part(
            message(true, vec![sample_alarm()]),
            message(false, vec![other]),
        );
        assert_eq!(
            merge(&mut known, whole).expect("a merge"),
            [],
            "an alarm in the second part is not cleared"
        );
    }
}
