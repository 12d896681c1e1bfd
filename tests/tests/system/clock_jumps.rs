//! Tests a jump of all wall clocks. Commands and tokens keep working, no sample is deleted, an
//! alarm reports the jump, and an admin can correct the site time.

use anyhow::ensure;
use labkeeper_proto::v1::history_service_client::HistoryServiceClient;
use labkeeper_tests::harness::alarms::{alarms, journal};
use labkeeper_tests::harness::history::{now_ms, query_tag, query_tags, random_samples};
use labkeeper_tests::harness::wait;
use labkeeper_tests::{Cluster, Lab, Setup};
use std::path::PathBuf;

const DAY_MS: i64 = 86_400_000;
const JUMP_ALARM: &str = "system/clock-jump/site";
const TAG: &str = "cryo/bank-cryo/s01";

async fn start(nodes: usize) -> anyhow::Result<Cluster> {
    let mut cluster = Setup::new(nodes, Lab::for_nodes(1)?)
        .with_clocks()
        .with_auth()
        .with_long_lease()
        .start()
        .await?;
    cluster
        .nodes
        .iter_mut()
        .try_for_each(|node| node.clock()?.skew_entry_timestamps())?;
    Ok(cluster)
}

fn step_clocks(cluster: &mut Cluster, ms: i64) -> anyhow::Result<()> {
    cluster
        .nodes
        .iter_mut()
        .try_for_each(|node| node.clock()?.step(ms))
}

/// Waits until the clock-jump alarm has the given state.
async fn wait_for_alarm(cluster: &Cluster, is_active: bool) -> anyhow::Result<()> {
    wait::until(
        &format!("{JUMP_ALARM} to be active: {is_active}"),
        wait::SOON,
        || async {
            let alarms = alarms(&cluster.nodes[0].client, &[]).await?;
            ensure!(
                alarms
                    .iter()
                    .any(|alarm| alarm.alarm == JUMP_ALARM && alarm.active)
                    == is_active,
                "{alarms:?}"
            );
            Ok(())
        },
    )
    .await
}

/// Waits until the first node reports that the clocks are `expected_ms` ahead of the site time.
/// `None` means that they agree.
async fn wait_for_offset(cluster: &Cluster, expected_ms: Option<i64>) -> anyhow::Result<()> {
    wait::until(
        &format!("the clocks to be ahead by {expected_ms:?} ms"),
        wait::SOON,
        || async {
            let time = cluster
                .run_on_admin_socket(0, &["cluster", "time", "--json"])
                .await?
                .with_code(0)?
                .json()?;
            let actual_ms = time["clocks_ahead_ms"].as_i64();
            ensure!(
                actual_ms.zip(expected_ms).map_or(
                    actual_ms == expected_ms,
                    |(actual, expected)| (actual - expected).abs() < 30_000
                ),
                "{time}"
            );
            Ok(())
        },
    )
    .await
}

/// Sets a setpoint with the admin's token, from a CLI whose own clock is correct.
async fn set(cluster: &Cluster, value: &str) -> anyhow::Result<()> {
    cluster
        .run_as_admin(&["set", TAG, value, "--wait", "written", "--timeout", "15s"])
        .await?
        .with_code(0)
        .map(drop)
}

async fn check_jumps_are_ignored(nodes: usize) -> anyhow::Result<()> {
    let mut cluster = start(nodes).await?;
    for (ms, text) in [
        (400 * DAY_MS, "34560000 s ahead of"),
        (-400 * DAY_MS, "34560000 s behind"),
    ] {
        step_clocks(&mut cluster, ms)?;
        wait_for_alarm(&cluster, true).await?;
        set(&cluster, "1").await?;
        step_clocks(&mut cluster, -ms)?;
        wait_for_alarm(&cluster, false).await?;
        set(&cluster, "2").await?;
        let rows = journal(&cluster.nodes[0].client).await?;
        ensure!(
            rows.iter()
                .any(|row| row.alarm == JUMP_ALARM && row.text.contains(text)),
            "{rows:?}"
        );
        ensure!(
            rows.iter()
                .all(|row| !row.alarm.starts_with("system/clock/")),
            "a single clock was blamed: {rows:?}"
        );
    }
    cluster.finish()
}

#[tokio::test]
async fn single_node_ignores_forward_and_backward_clock_jumps() -> anyhow::Result<()> {
    check_jumps_are_ignored(1).await
}

#[tokio::test]
async fn three_nodes_ignore_forward_and_backward_clock_jumps() -> anyhow::Result<()> {
    check_jumps_are_ignored(3).await
}

#[tokio::test]
async fn node_restarted_during_a_jump_keeps_the_site_time_as_leader() -> anyhow::Result<()> {
    let mut cluster = start(3).await?;
    // The third clock stays correct, and must not be blamed for differing from the majority.
    cluster.nodes[..2]
        .iter_mut()
        .try_for_each(|node| node.clock()?.step(400 * DAY_MS))?;
    wait_for_alarm(&cluster, true).await?;
    cluster.nodes[1].stop().await?;
    cluster.nodes[1].start().await?;
    cluster.wait_settled().await?;
    cluster
        .run_as_admin(&["cluster", "transfer", &cluster.nodes[1].name])
        .await?
        .with_code(0)?;
    set(&cluster, "3").await?;
    wait_for_offset(&cluster, Some(400 * DAY_MS)).await?;
    let clock_alarm = format!("system/clock/{}", cluster.nodes[2].name);
    let rows = journal(&cluster.nodes[0].client).await?;
    ensure!(rows.iter().all(|row| row.alarm != clock_alarm), "{rows:?}");
    cluster.finish()
}

#[tokio::test]
async fn admin_can_correct_a_site_time_that_expired_all_tokens() -> anyhow::Result<()> {
    let mut cluster = start(3).await?;
    let doctor = [
        "doctor",
        "--config",
        &cluster.nodes[0].config().display().to_string(),
    ]
    .map(str::to_owned);
    step_clocks(&mut cluster, 400 * DAY_MS)?;
    wait_for_offset(&cluster, Some(400 * DAY_MS)).await?;
    cluster
        .run_on_admin_socket(0, &["cluster", "time", "correct"])
        .await?
        .expect_error("--yes")?;
    cluster
        .run_on_admin_socket(0, &["cluster", "time", "correct", "--yes"])
        .await?
        .with_code(0)?;
    step_clocks(&mut cluster, -400 * DAY_MS)?;
    wait_for_offset(&cluster, Some(-400 * DAY_MS)).await?;
    let local = cluster.nodes[0].admin_sock().display().to_string();
    cluster
        .cli_for("nobody")?
        .run(&local, &["set", TAG, "4", "--wait", "written"])
        .await?
        .with_code(0)?;
    let refused = cluster
        .run_as_admin(&["cluster", "time", "correct", "--yes"])
        .await?;
    ensure!(
        refused.code != 0 && refused.err.contains("has expired"),
        "{refused:?}"
    );
    let diagnosis = cluster
        .run_on_admin_socket(0, &doctor.each_ref().map(String::as_str))
        .await?;
    ensure!(
        diagnosis.out.contains("400 d behind") && diagnosis.out.contains("cluster time correct"),
        "{diagnosis:?}"
    );

    cluster
        .run_on_admin_socket(
            0,
            &[
                "cluster",
                "time",
                "correct",
                "--yes",
                "--reason",
                "bad time server",
            ],
        )
        .await?
        .with_code(0)?;
    let corrected_ms = now_ms()?;
    wait_for_alarm(&cluster, false).await?;
    set(&cluster, "5").await?;
    let audit = cluster
        .run_as_admin(&["audit", "ls"])
        .await?
        .with_code(0)?
        .out;
    ensure!(
        ["set back by", "bad time server", "valid again"]
            .iter()
            .all(|text| audit.contains(text)),
        "{audit}"
    );
    wait::until(
        "the new value in the history, without a gap",
        wait::SOON,
        || async {
            let history = query_tag(&cluster.nodes[0].client, TAG, corrected_ms).await?;
            let sample = history
                .samples
                .iter()
                .find(|sample| sample.value == Some(5.0));
            ensure!(
                sample.is_some_and(|sample| history
                    .gaps
                    .iter()
                    .all(|gap| gap.to_unix_ms <= sample.time_ms)),
                "{history:?}"
            );
            Ok(())
        },
    )
    .await?;
    cluster.finish()
}

#[tokio::test]
async fn clock_that_is_set_after_a_restart_dates_the_samples() -> anyhow::Result<()> {
    let mut cluster = start(1).await?;
    cluster.nodes[0].stop().await?;
    cluster.nodes[0].start().await?;
    set(&cluster, "1").await?;
    let true_ms = now_ms()? + DAY_MS;
    step_clocks(&mut cluster, DAY_MS)?;
    wait::until("the correction", wait::SOON, || async {
        let audit = cluster
            .run_as_admin(&["audit", "ls"])
            .await?
            .with_code(0)?
            .out;
        ensure!(audit.contains("set forward by"), "{audit}");
        Ok(())
    })
    .await?;
    wait::until("a sample with the true time", wait::SOON, || async {
        // Only changes are recorded, and the recorder follows the correction at its next round.
        set(&cluster, "2").await?;
        set(&cluster, "3").await?;
        let history = query_tags(&cluster.nodes[0].client, TAG, true_ms..true_ms + DAY_MS).await?;
        ensure!(
            history
                .get(TAG)
                .is_some_and(|tag| tag.samples.iter().any(|sample| sample.time_ms > true_ms)),
            "{history:?}"
        );
        Ok(())
    })
    .await?;
    cluster.finish()
}

fn sample_files(cluster: &Cluster) -> anyhow::Result<Vec<PathBuf>> {
    let files = std::fs::read_dir(cluster.nodes[0].data_dir().join("history/samples"))?
        .map(|entry| Ok(entry?.path()));
    files.collect()
}

#[tokio::test]
async fn start_with_clock_a_year_ahead_keeps_samples_and_is_reversible() -> anyhow::Result<()> {
    let mut cluster = start(1).await?;
    let begin = (now_ms()? / DAY_MS - 2) * DAY_MS;
    let mut service = HistoryServiceClient::new(cluster.nodes[0].client.channel());
    let mut acks = service
        .ingest_history(futures::stream::iter([random_samples(TAG, begin, 0)]))
        .await?
        .into_inner();
    while acks.message().await?.is_some() {}
    let before = query_tags(&cluster.nodes[0].client, TAG, begin..begin + DAY_MS).await?;
    cluster.nodes[0].stop().await?;
    step_clocks(&mut cluster, 400 * DAY_MS)?;
    cluster.nodes[0].launch()?;
    wait::until("a setpoint a year later", wait::SOON, || async {
        cluster
            .run_on_admin_socket(0, &["set", TAG, "6", "--wait", "written"])
            .await?
            .with_code(0)
    })
    .await?;
    wait_for_offset(&cluster, None).await?;
    // The hourly rollups are written in the same round in which retention would delete the samples.
    wait::until("hourly rollups", wait::SOON, || async {
        ensure!(
            std::fs::read_dir(cluster.nodes[0].data_dir().join("history/hours"))?
                .next()
                .is_some(),
            "none yet"
        );
        Ok(())
    })
    .await?;
    step_clocks(&mut cluster, -400 * DAY_MS)?;
    wait::until("the admin's token to be valid again", wait::SOON, || {
        set(&cluster, "7")
    })
    .await?;
    let day = jiff::Timestamp::from_millisecond(begin)?
        .strftime("%Y-%m-%d")
        .to_string();
    let files = sample_files(&cluster)?;
    ensure!(
        files
            .iter()
            .any(|file| file.display().to_string().contains(&day)),
        "{files:?}"
    );
    let after = query_tags(&cluster.nodes[0].client, TAG, begin..begin + DAY_MS).await?;
    ensure!(
        after[TAG].samples == before[TAG].samples,
        "{} samples of {}",
        after[TAG].samples.len(),
        before[TAG].samples.len()
    );
    let rows = journal(&cluster.nodes[0].client).await?;
    ensure!(rows.iter().any(|row| row.alarm == JUMP_ALARM), "{rows:?}");
    cluster.finish()
}
