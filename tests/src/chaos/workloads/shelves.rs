//! A workload that shelves alarms: either briefly, so that the shelf expires, or for a long time,
//! followed by an explicit unshelve.

use super::{RequestOutcome, call_with_retry, new_id, pause_and_continue, unique_marker};
use crate::Client;
use crate::harness::alarms::{alarms, service};
use crate::harness::wait;
use anyhow::ensure;
use labkeeper_proto::v1;
use std::fmt::Write as _;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::sync::watch;

/// The number of alarms. It is large enough that each is shelved again only well after its previous
/// shelf has ended.
const ALARMS: u64 = 40;
const DEVICE: &str = "bank-vacuum";
/// The duration of a short shelf. It expires during the current fault or the next one.
const SHORT: Duration = Duration::from_millis(1_200);
/// The duration of a long shelf. It exceeds every response timeout.
const LONG: Duration = Duration::from_secs(120);
/// The pause between two shelves.
const PAUSE: Duration = Duration::from_millis(150);

/// A shelve or unshelve request and its outcome.
#[derive(Clone, Debug)]
pub struct ShelveRecord {
    /// The alarm's path.
    pub alarm: String,
    /// The unique reason of the request.
    pub marker: String,
    /// The expiry of the shelf in Unix nanoseconds, or `None` for an unshelve request.
    pub until_ns: Option<i64>,
    pub outcome: RequestOutcome<v1::AlarmDeedResponse>,
}

/// Returns the part of a site file that configures the alarms. None of them is ever raised.
pub fn site_toml() -> String {
    let mut text = format!(
        "\n[devices.{DEVICE}.tags.calm]\nregister = \"holding:26\"\ntype = \"u32\"\nalarms = [\n"
    );
    for n in 0..ALARMS {
        // Writing into a String cannot fail.
        let _ = writeln!(
            text,
            "  {{ name = \"aside-{n}\", type = \"equals\", value = {}, priority = \"low\" }},",
            900_000 + n
        );
    }
    text + "]\n"
}

/// Shelves and unshelves alarms until `done` is set.
pub async fn run(
    nodes: &[Client],
    mut done: watch::Receiver<bool>,
    counter: &mut u64,
) -> anyhow::Result<Vec<ShelveRecord>> {
    let mut records = Vec::new();
    while pause_and_continue(&mut done, PAUSE).await {
        let n = *counter;
        *counter += 1;
        let path = format!("vacuum/{DEVICE}/calm/aside-{}", n % ALARMS);
        let is_long = n.is_multiple_of(2);
        let shelf = shelve(nodes, n, &path, if is_long { LONG } else { SHORT }).await?;
        let needs_unshelve = is_long && shelf.outcome.result.is_ok();
        records.push(shelf);
        if needs_unshelve {
            records.push(unshelve(nodes, n, &path).await?);
        }
    }
    Ok(records)
}

/// Waits until no alarm is shelved.
pub async fn wait_all_unshelved(node: &Client) -> anyhow::Result<()> {
    wait::until("every shelf to end", SHORT + wait::SOON, || async {
        let shelved = alarms(node, &[])
            .await?
            .into_iter()
            .filter(|alarm| alarm.shelf.is_some())
            .map(|alarm| alarm.alarm);
        let shelved: Vec<String> = shelved.collect();
        ensure!(shelved.is_empty(), "{shelved:?}");
        Ok(())
    })
    .await
}

async fn shelve(
    nodes: &[Client],
    n: u64,
    path: &str,
    duration: Duration,
) -> anyhow::Result<ShelveRecord> {
    let until = SystemTime::now().duration_since(UNIX_EPOCH)? + duration;
    let until_ns = Some(i64::try_from(until.as_nanos())?);
    let marker = unique_marker("works");
    let request = v1::ShelveAlarmRequest {
        alarm: path.into(),
        until_unix_ns: until_ns,
        actor: "dan".into(),
        reason: marker.clone(),
        id: new_id(),
    };
    let outcome = call_with_retry(nodes, usize::try_from(n)?, |node| {
        let request = request.clone();
        async move { Ok(service(&node).shelve_alarm(request).await?.into_inner()) }
    });
    Ok(ShelveRecord {
        alarm: path.into(),
        marker,
        until_ns,
        outcome: outcome.await?,
    })
}

async fn unshelve(nodes: &[Client], n: u64, path: &str) -> anyhow::Result<ShelveRecord> {
    let marker = unique_marker("works over");
    let request = v1::AlarmDeedRequest {
        alarm: path.into(),
        actor: "dan".into(),
        reason: marker.clone(),
        id: new_id(),
    };
    let outcome = call_with_retry(nodes, usize::try_from(n)?, |node| {
        let request = request.clone();
        async move { Ok(service(&node).unshelve_alarm(request).await?.into_inner()) }
    });
    Ok(ShelveRecord {
        alarm: path.into(),
        marker,
        until_ns: None,
        outcome: outcome.await?,
    })
}
