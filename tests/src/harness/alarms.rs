//! Helpers that query alarms and the alarm journal through any node.

use crate::Client;
use crate::harness::client::Channel;
use anyhow::Context as _;
use labkeeper_proto::v1::{self, alarm_service_client::AlarmServiceClient};

/// Journal entries per request.
const PAGE_SIZE: u32 = 500;

/// Returns a client for the node's alarm service.
pub fn service(client: &Client) -> AlarmServiceClient<Channel> {
    AlarmServiceClient::new(client.channel())
}

/// Returns the alarms with the given paths. If `paths` is empty, returns all alarms that are not in
/// their normal state.
pub async fn alarms(client: &Client, paths: &[&str]) -> anyhow::Result<Vec<v1::AlarmStatus>> {
    let alarms = paths.iter().map(|path| (*path).to_owned()).collect();
    let request = v1::ListAlarmsRequest {
        all: !paths.is_empty(),
        alarms,
        ..Default::default()
    };
    Ok(service(client)
        .list_alarms(request)
        .await?
        .into_inner()
        .alarms)
}

/// Returns one alarm, whatever its state.
pub async fn alarm(client: &Client, path: &str) -> anyhow::Result<v1::AlarmStatus> {
    alarms(client, &[path])
        .await?
        .into_iter()
        .next()
        .with_context(|| format!("no alarm {path}"))
}

/// Returns the whole journal, newest entry first.
pub async fn journal(client: &Client) -> anyhow::Result<Vec<v1::AlarmJournalEntry>> {
    journal_after(client, 0).await
}

/// Returns the journal entries after entry `number`, newest first. The site retains only the last
/// 10,000 entries, so a long test reads them incrementally.
pub async fn journal_after(
    client: &Client,
    number: u64,
) -> anyhow::Result<Vec<v1::AlarmJournalEntry>> {
    let mut entries: Vec<v1::AlarmJournalEntry> = Vec::new();
    loop {
        let before = entries.last().map_or(0, |entry| entry.number);
        let request = v1::ListAlarmJournalRequest {
            limit: PAGE_SIZE,
            alarm: String::new(),
            before,
        };
        let page = service(client)
            .list_alarm_journal(request)
            .await?
            .into_inner()
            .entries;
        let is_last = page.last().is_none_or(|oldest| oldest.number <= number);
        entries.extend(page.into_iter().filter(|entry| entry.number > number));
        if is_last {
            return Ok(entries);
        }
    }
}

/// Returns the alarm path of each `RAISED` journal entry, oldest first.
pub async fn raised_paths(client: &Client) -> anyhow::Result<Vec<String>> {
    let entries = journal(client).await?.into_iter().rev();
    Ok(entries
        .filter(|entry| entry.transition == "RAISED")
        .map(|entry| entry.alarm)
        .collect())
}
