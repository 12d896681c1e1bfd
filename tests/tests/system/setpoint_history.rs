//! Tests the history of setpoints. Each setpoint is recorded once with its commit time, whichever
//! node owned the segment, and also if none did.

use anyhow::{Context as _, ensure};
use labkeeper_proto::v1::value::Kind;
use labkeeper_tests::Cluster;
use labkeeper_tests::harness::client::setpoint;
use labkeeper_tests::harness::history::{
    SampleHistory, ensure_one_file_per_day, now_ms, wait_for_agreement,
};
use labkeeper_tests::harness::{cli, wait};
use std::time::Duration;

const TAG: &str = "cryo/bank-cryo/s01";
const SETPOINT: &str = "cryo/bank-cryo/s01@setpoint";

/// Commits setpoints without waiting for them to be written. Returns the commit time and value of
/// each.
async fn commit_setpoints(
    cluster: &Cluster,
    first: usize,
    values: std::ops::Range<u64>,
) -> anyhow::Result<Vec<(i64, Option<f64>)>> {
    let mut committed = vec![];
    for value in values {
        let command = cluster
            .set(first, setpoint(TAG, Kind::Unsigned(value)))
            .await?;
        let step = command.steps.first().context("a command without a step")?;
        #[expect(clippy::cast_precision_loss, reason = "the values are small integers")]
        committed.push((step.time_unix_ns / 1_000_000, Some(value as f64)));
        // The history cannot give two setpoints of a tag the same millisecond.
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    Ok(committed)
}

fn times_and_values(history: &SampleHistory) -> Vec<(i64, Option<f64>)> {
    history
        .samples
        .iter()
        .map(|sample| (sample.time_ms, sample.value))
        .collect()
}

#[tokio::test]
async fn each_setpoint_is_recorded_once_even_without_an_owner() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let from = now_ms()?;
    let mut committed = commit_setpoints(&cluster, 0, 1..6).await?;
    let owner = cluster.owner("cryo").await?;
    cluster.nodes[owner].kill9()?;
    // For a moment the site has no leader or the segment has no owner. Setpoints are still
    // accepted.
    committed.extend(commit_setpoints(&cluster, (owner + 1) % 3, 6..30).await?);
    wait_for_agreement(&cluster, SETPOINT, from, |history| {
        times_and_values(history) == committed
    })
    .await?;
    cluster.nodes[owner].launch()?;
    cluster.nodes[owner].wait_responding().await?;
    // A planned handover neither loses nor duplicates a setpoint.
    let next = cluster.owner("cryo").await?;
    cluster.nodes[next].stop().await?;
    committed.extend(commit_setpoints(&cluster, owner, 30..40).await?);
    cluster.nodes[next].launch()?;
    cluster.nodes[next].wait_responding().await?;
    let history = wait_for_agreement(&cluster, SETPOINT, from, |history| {
        times_and_values(history) == committed
    })
    .await?;
    ensure!(
        history.gap_reasons().is_empty(),
        "setpoint history must have no gaps: {history:?}"
    );
    cluster.finish()
}

#[tokio::test]
async fn setpoint_history_is_selected_by_suffix_in_every_format() -> anyhow::Result<()> {
    let started_ms = now_ms()?;
    let cluster = Cluster::start(1).await?;
    let endpoints = cluster.endpoints();
    let client = &cluster.nodes[0].client;
    commit_setpoints(&cluster, 0, 7..9).await?;
    wait::until("the setpoint to be recorded", wait::SOON, || async {
        let csv = cli::run(&endpoints, &["history", SETPOINT, "--csv"])
            .await?
            .with_code(0)?
            .out;
        let values: Vec<&str> = csv
            .lines()
            .skip(1)
            .filter_map(|line| line.split(',').nth(2))
            .collect();
        ensure!(
            values == ["7", "8"] && csv.contains(&format!("\n{SETPOINT},")),
            "{csv}"
        );
        Ok(())
    })
    .await?;
    let shown = cli::run(&endpoints, &["history", SETPOINT])
        .await?
        .with_code(0)?
        .out;
    ensure!(
        shown.starts_with(&format!("{SETPOINT}  counts\n")),
        "{shown}"
    );
    let both = cli::run(&endpoints, &["history", TAG, SETPOINT, "--json"])
        .await?
        .with_code(0)?
        .out;
    ensure!(
        both.contains(&format!("\"{TAG}\"")) && both.contains(&format!("\"{SETPOINT}\"")),
        "{both}"
    );

    // A selector without the suffix returns only readings.
    let tags = cli::run(&endpoints, &["history", "cryo/**", "--csv"])
        .await?
        .with_code(0)?
        .out;
    ensure!(tags.contains(TAG) && !tags.contains('@'), "{tags}");
    let setpoints = cli::run(&endpoints, &["history", "cryo/**@setpoint", "--csv"])
        .await?
        .with_code(0)?
        .out;
    ensure!(
        setpoints
            .lines()
            .skip(1)
            .all(|line| line.starts_with(SETPOINT))
            && setpoints.lines().count() == 3,
        "{setpoints}"
    );

    let (status, json) = client
        .get(&format!("/api/v1/history?selector={SETPOINT}&points=100"))
        .await?;
    ensure!(status == 200 && json.contains(SETPOINT), "{status} {json}");
    let out = cluster.dir().join("export").display().to_string();
    let files = cli::run(
        &endpoints,
        &["export", TAG, SETPOINT, "--from", "-5m", "--out", &out],
    )
    .await?
    .with_code(0)?
    .out;
    ensure_one_file_per_day(&files, started_ms)?;

    let unknown_tag = cli::run(&endpoints, &["history", "cryo/bank-cryo/none@setpoint"])
        .await?
        .with_code(1)?
        .err;
    ensure!(unknown_tag.contains("LAB3001 unknown_tag"), "{unknown_tag}");
    let bad_suffix = cli::run(&endpoints, &["history", "cryo/bank-cryo/s01@wish"])
        .await?
        .with_code(2)?
        .err;
    ensure!(bad_suffix.contains("found '@'"), "{bad_suffix}");
    cluster.finish()
}
