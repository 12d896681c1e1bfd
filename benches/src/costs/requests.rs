//! Measures the log entries, syncs and CPU time of single requests, also beside unrelated ramps and
//! tags.

use super::{PERIOD, cost_per_request, metric, row, start};
use crate::labkeeper::{self, CONTROLLED};
use crate::load::{self, TAGS};
use crate::sensors;
use anyhow::ensure;
use labkeeper_proto::v1::{self, value::Kind};
use labkeeper_tests::harness::client::setpoint;
use labkeeper_tests::harness::usage;
use labkeeper_tests::{Client, Setup};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};
use tokio::time::sleep;

const SUPPLY: &str = "driven/supply/s00";

/// A heater and its interlock, which always permits it.
const OVEN: &str = r#"
door = { register = "holding:10", type = "u16" }
heater = { register = "holding:0", type = "u32", access = "rw", safe = 0 }

[interlocks.door]
stage = "interlock"
require = "driven/oven/door == 0"
tags = ["driven/oven/heater"]
"#;

/// A stage that arrives at once. Without a separate readback, the owner would wait a second for
/// each move to begin.
const STAGE: &str = r#"
actual = { register = "holding:0", type = "u32" }
moving = { register = "coil:0", type = "bool" }
halt = { register = "coil:1", type = "bool", access = "w", action = true }

[devices.stage.tags.position]
register = "holding:0"
type = "u32"
access = "rw"
verify = { readback = "actual", tolerance = 0 }
stop = "halt"
done = { tag = "moving", equals = false }
"#;

/// One client waits for each setpoint, and the leader syncs its log one batch at a time. The
/// counted syncs are therefore in series.
pub(super) async fn entries(dir: &Path) -> anyhow::Result<String> {
    let mut lab = labkeeper::lab()?
        .bank("driven", "supply")?
        .device("driven", "oven", "bank", OVEN)?;
    let mut tags = vec![
        ("", SUPPLY),
        (" of a tag with an interlock", "driven/oven/heater"),
    ];

    // Version 0.3 does not have these keys.
    if !labkeeper::version()?.starts_with("0.3.") {
        lab = lab.device("driven", "stage", "bank", STAGE)?;
        tags.push((" of a tag with `stop` and `done`", "driven/stage/position"));
    }

    let (cluster, leader) = start(Setup::new(3, lab), dir).await?;
    let mut rows = String::new();
    for (kind, tag) in tags {
        for (label, name) in [
            ("log entries", "labkeeper_raft_last_log_index"),
            ("log syncs in series", "labkeeper_log_sync_seconds_count"),
        ] {
            let count = cost_per_request(
                async || metric(&leader, name).await,
                async |n| set_verified(&leader, tag, n).await,
            )
            .await?;
            rows += &row(
                &format!("{label} for a verified setpoint{kind}, at the leader"),
                &format!("{count:.2}"),
                "2",
            );
        }
    }
    cluster.finish()?;
    Ok(rows)
}

pub(super) async fn beside_ramps(dir: &Path) -> anyhow::Result<String> {
    let (mut cluster, client) = start(
        Setup::new(1, labkeeper::lab()?.bank("driven", "supply")?),
        dir,
    )
    .await?;
    let node = cluster.nodes[0].process()?.id();
    let alone = cpu_ms(node, async |n| set_verified(&client, SUPPLY, n).await).await?;
    let ramps = start_ramps(&client).await?;
    sleep(PERIOD).await;
    let beside = cpu_ms(node, async |n| set_verified(&client, SUPPLY, n).await).await?;
    // A ramp that has failed or never started costs nothing, so the row states how many were
    // running.
    let mut running = 0;
    for id in &ramps {
        let command = client.command(id).await?;
        running += usize::from(
            command.error.is_none() && command.ramp.is_some_and(|ramp| ramp.start.is_some()),
        );
    }
    cluster.finish()?;
    let result = format!(
        "{:.1} times the usual ({beside:.2} and {alone:.2} ms)",
        beside / alone
    );
    Ok(row(
        &format!("CPU time of a setpoint beside {running} running ramps"),
        &result,
        "2 times, beside 1000",
    ))
}

pub(super) async fn named_reads(dir: &Path) -> anyhow::Result<String> {
    let devices = (30_000 - 2 * TAGS as usize) / sensors::TAGS_PER_DEVICE;
    let (mut cluster, client) = start(
        Setup::new(1, sensors::add(labkeeper::lab()?, &["bench"], devices)?),
        dir,
    )
    .await?;
    let node = cluster.nodes[0].process()?.id();
    let one = cpu_ms(node, async |_| read(&client, 1).await).await?;
    let two = cpu_ms(node, async |_| read(&client, 2).await).await?;
    cluster.finish()?;
    let result = format!("{:.1} times one tag ({two:.2} and {one:.2} ms)", two / one);
    Ok(row(
        "CPU time of reading two named tags of 30000",
        &result,
        "2 times",
    ))
}

async fn cpu_ms(
    process: u32,
    request: impl AsyncFnMut(u64) -> anyhow::Result<()>,
) -> anyhow::Result<f64> {
    cost_per_request(
        async || anyhow::Ok(usage::cpu_time(process)?.as_secs_f64() * 1e3),
        request,
    )
    .await
}

async fn set_verified(client: &Client, tag: &str, value: u64) -> anyhow::Result<()> {
    let request = v1::SetSetpointRequest {
        wait: v1::WaitLevel::Verified.into(),
        ..setpoint(tag, Kind::Unsigned(value))
    };
    let command = client.set(request).await?;
    ensure!(
        command.state() == v1::CommandState::Verified,
        "not verified: {command:?}"
    );
    Ok(())
}

/// Ramps every tag of [`CONTROLLED`] by one count in 1,000 s, so that no step is written during the
/// measurement. Returns the command ids.
async fn start_ramps(client: &Client) -> anyhow::Result<Vec<String>> {
    // The default of ten seconds could expire before a busy owner has started the ramp.
    let deadline_unix_ms =
        i64::try_from((UNIX_EPOCH.elapsed()? + Duration::from_secs(600)).as_millis())?;
    let mut ids = Vec::new();
    for n in 0..TAGS {
        let request = setpoint(&load::tag(CONTROLLED, n), Kind::Unsigned(10));
        ids.push(
            client
                .set(v1::SetSetpointRequest {
                    ramp_per_s: Some(0.001),
                    deadline_unix_ms,
                    ..request
                })
                .await?
                .id,
        );
    }
    Ok(ids)
}

async fn read(client: &Client, count: u64) -> anyhow::Result<()> {
    let request = v1::GetTagsRequest {
        selectors: (0..count).map(|n| load::tag(CONTROLLED, n)).collect(),
        ..Default::default()
    };
    let found = client
        .tags()
        .get_tags(request)
        .await?
        .into_inner()
        .tags
        .len();
    ensure!(found as u64 == count, "{found} of {count} tags were found");
    Ok(())
}
