//! `labkeeper alarms journal`: lists the state changes of alarms, newest first.

use super::json::time;
use super::service;
use crate::client::{Client, ClientArgs, Retry};
use crate::error::CliError;
use crate::output::reading::bad_response;
use crate::output::terminal;
use crate::output::value;
use crate::output::{JsonLayout, row};
use labkeeper_proto::convert::value_opt;
use labkeeper_proto::v1;
use serde::Serialize;
use tonic::Response;

/// Arguments of `journal`.
#[derive(Debug, clap::Args)]
pub(super) struct JournalArgs {
    /// Show only the entries of this alarm
    alarm: Option<String>,
    /// Maximum number of entries to list
    #[arg(long, value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    limit: u32,
    /// Show only the entries before this entry number
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    before: u64,
    #[command(flatten)]
    client: ClientArgs,
}

/// A journal entry as JSON. Its keys are stable.
#[derive(Clone, Debug, PartialEq, Serialize)]
struct EntryJson {
    number: u64,
    log_index: u64,
    time: String,
    alarm: String,
    occurrence: u64,
    transition: String,
    state: String,
    priority: String,
    severity: u32,
    value: serde_json::Value,
    announced: bool,
    by: String,
    text: String,
}

/// Runs the command.
pub(super) async fn run(args: JournalArgs) -> Result<(), CliError> {
    let client = Client::new(&args.client)?;
    let alarm = match &args.alarm {
        Some(text) => super::name::resolve(&client, text).await?,
        None => String::new(),
    };

    let request = v1::ListAlarmJournalRequest {
        limit: args.limit,
        alarm,
        before: args.before,
    };
    let response = client
        .call(Retry::Idempotent, async |channel, _| {
            service(channel)
                .list_alarm_journal(request.clone())
                .await
                .map(Response::into_inner)
        })
        .await?;

    let entries = response
        .entries
        .into_iter()
        .map(EntryJson::try_from)
        .collect::<Result<Vec<_>, _>>()?;

    let output = args.client.output();
    if output.json {
        return output.json(&entries, JsonLayout::Document);
    }

    let header = row([
        "NUMBER",
        "TIME",
        "TRANSITION",
        "ALARM",
        "STATE",
        "BY",
        "TEXT",
    ]);
    output.table(
        &std::iter::once(header)
            .chain(entries.iter().map(EntryJson::row))
            .collect::<Vec<_>>(),
    )
}

impl TryFrom<v1::AlarmJournalEntry> for EntryJson {
    type Error = CliError;
    fn try_from(wire: v1::AlarmJournalEntry) -> Result<Self, CliError> {
        let reading = value_opt(wire.value).map_err(|error| bad_response(&error))?;
        Ok(Self {
            number: wire.number,
            log_index: wire.log_index,
            time: time(wire.time_unix_ns),
            alarm: wire.alarm,
            occurrence: wire.occurrence,
            transition: wire.transition,
            state: wire.state,
            priority: wire.priority,
            severity: wire.severity,
            value: value::to_json(reading.as_ref()),
            announced: wire.announced,
            by: wire.actor,
            text: wire.text,
        })
    }
}

impl EntryJson {
    fn row(&self) -> Vec<String> {
        let event = format!("{}#{}", self.alarm, self.occurrence);
        row([
            &self.number.to_string(),
            &terminal::time(&self.time),
            &self.transition,
            &event,
            &self.state,
            &self.by,
            &self.text,
        ])
    }
}
