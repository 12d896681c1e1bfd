//! A workload that raises alarms one after another, and acknowledges exactly the occurrence that it
//! has observed.
//!
//! All alarms are on one tag, each for a different value. Setting the tag to a value raises that
//! value's alarm and clears the previous one. There are enough alarms that none recurs so often
//! that it counts as chattering.

use super::{RequestOutcome, call_with_retry, new_id, pause_and_continue, unique_marker};
use crate::Client;
use crate::harness::alarms::{alarm, service};
use crate::harness::client::setpoint;
use crate::harness::wait;
use anyhow::ensure;
use labkeeper_proto::v1::{self, value::Kind};
use std::fmt::Write as _;
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// The number of alarms.
const ALARMS: u64 = 120;
/// The value that raises the first alarm.
const FIRST_VALUE: u64 = 1_000;
/// The setpoint that raises the alarms, its device, and the register that it shares with the
/// alarms' tag.
const SETPOINT: &str = "vacuum/bank-vacuum/s12";
const DEVICE: &str = "bank-vacuum";
const REGISTER: &str = "holding:24";
/// The pause between two alarms, until each has been raised once.
const PAUSE: Duration = Duration::from_millis(20);
/// The pause between two alarms after each has been raised once. An owner sends one report per
/// alarm every 68 s, and treats more changes as chatter. Raising and clearing take two reports, so
/// the pause is 136 s divided by 120 alarms.
const REPEAT_PAUSE: Duration = Duration::from_millis(1_150);
/// How long to wait for an alarm before sending its setpoint again. This covers a takeover.
const SET_AGAIN_AFTER: Duration = Duration::from_secs(3);
/// Timeout for an alarm to be raised. It covers two faults, a takeover after each, and a margin for
/// a busy host.
const RAISE_TIMEOUT: Duration = Duration::from_secs(30);

/// An acknowledgement and its outcome.
#[derive(Clone, Debug)]
pub struct AckRecord {
    /// The alarm's path.
    pub alarm: String,
    /// The occurrence that was acknowledged.
    pub occurrence: u64,
    /// The unique comment of the acknowledgement.
    pub marker: String,
    pub outcome: RequestOutcome<v1::AlarmDeedResponse>,
}

/// Returns the part of a site file that configures the alarms.
pub fn site_toml() -> String {
    let mut text = format!(
        "\n[devices.{DEVICE}.tags.seen]\nregister = \"{REGISTER}\"\ntype = \"u32\"\nalarms = [\n"
    );
    for n in 0..ALARMS {
        // Writing into a String cannot fail.
        let _ = writeln!(
            text,
            "  {{ name = \"is-{n}\", type = \"equals\", value = {}, priority = \"low\" }},",
            FIRST_VALUE + n
        );
    }
    text + "]\n"
}

/// Raises and acknowledges alarms until `done` is set. `earlier` holds the records of previous
/// scenarios.
pub async fn run(
    nodes: &[Client],
    mut done: watch::Receiver<bool>,
    counter: &mut u64,
    earlier: &[AckRecord],
) -> anyhow::Result<Vec<AckRecord>> {
    let mut sent: Vec<AckRecord> = Vec::new();
    while pause_and_continue(
        &mut done,
        if *counter < ALARMS {
            PAUSE
        } else {
            REPEAT_PAUSE
        },
    )
    .await
    {
        let n = *counter % ALARMS;
        *counter += 1;
        let path = format!("vacuum/{DEVICE}/seen/is-{n}");
        let first_node = usize::try_from(n)?;
        let marker = unique_marker("seen");
        let last = earlier
            .iter()
            .chain(&sent)
            .rfind(|sent| sent.alarm == path && sent.outcome.result.is_ok());
        let occurrence = raise(
            nodes,
            first_node,
            &path,
            FIRST_VALUE + n,
            last.map_or(0, |sent| sent.occurrence),
        )
        .await?;
        let request = v1::AcknowledgeAlarmRequest {
            alarm: path.clone(),
            occurrence,
            actor: "cara".into(),
            comment: marker.clone(),
            id: new_id(),
        };
        let outcome = call_with_retry(nodes, first_node, |node| {
            let request = request.clone();
            async move {
                Ok(service(&node)
                    .acknowledge_alarm(request)
                    .await?
                    .into_inner())
            }
        });
        sent.push(AckRecord {
            alarm: path,
            occurrence,
            marker,
            outcome: outcome.await?,
        });
    }
    Ok(sent)
}

/// Sets the tag to `value` until that value's alarm is raised, and returns the occurrence. The
/// retry is needed because a setpoint can fail during a fault.
async fn raise(
    nodes: &[Client],
    first_node: usize,
    path: &str,
    value: u64,
    acknowledged: u64,
) -> anyhow::Result<u64> {
    let started = Instant::now();
    loop {
        let request = setpoint(SETPOINT, Kind::Unsigned(value));
        let outcome = call_with_retry(nodes, first_node, |node| {
            let request = request.clone();
            async move { node.set(request).await }
        });
        outcome.await?.result?;
        match wait_raised(nodes, path, acknowledged).await {
            Err(error) if started.elapsed() > RAISE_TIMEOUT => return Err(error),
            Err(_) => {}
            result => return result,
        }
    }
}

/// Waits until any node shows a new, unacknowledged occurrence of the alarm, and returns it. A node
/// that has just joined replays the log, and may show an occurrence up to `acknowledged`.
/// Acknowledging that again would succeed without writing a journal entry.
async fn wait_raised(nodes: &[Client], path: &str, acknowledged: u64) -> anyhow::Result<u64> {
    let attempt = std::cell::Cell::new(0);
    wait::until(&format!("{path} to be raised"), SET_AGAIN_AFTER, || {
        let node = &nodes[attempt.get() % nodes.len()];
        attempt.set(attempt.get() + 1);
        async move {
            let status =
                tokio::time::timeout(Duration::from_millis(500), alarm(node, path)).await??;
            ensure!(
                status.active && !status.acknowledged && status.occurrence > acknowledged,
                "{status:?}"
            );
            Ok(status.occurrence)
        }
    })
    .await
}
