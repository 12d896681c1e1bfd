//! Tests history when disk space runs out. The node keeps running. It raises one alarm before it
//! deletes samples, and another when it cannot record.

use anyhow::ensure;
use labkeeper_proto::v1;
use labkeeper_proto::v1::history_service_client::HistoryServiceClient;
use labkeeper_tests::chaos::outage::until_controlled;
use labkeeper_tests::harness::alarms::alarm;
use labkeeper_tests::harness::history::{
    now_ms, query, query_tags, random_samples, wait_for_agreement,
};
use labkeeper_tests::harness::{cli, disk, wait};
use labkeeper_tests::{Cluster, Nemesis, Step, timing};
use std::time::Instant;

const TAG: &str = "cryo/bank-cryo/s01";
const DAY_MS: i64 = 86_400_000;

async fn wait_for_alarm(cluster: &Cluster, node: usize, kind: &str) -> anyhow::Result<()> {
    let name = format!("system/{kind}/{}", cluster.nodes[node].name);
    wait::until(&format!("the alarm {name}"), 2 * wait::SOON, || async {
        let status = alarm(&cluster.nodes[node].client, &name).await?;
        ensure!(status.occurrence > 0, "{status:?}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn node_without_history_space_keeps_control_alarms_and_resumes() -> anyhow::Result<()> {
    if !rustix::process::geteuid().is_root() {
        labkeeper_tests::skip::unsupported("mounting a small file system needs root");
        return Ok(());
    }
    let mut cluster = Cluster::start(1).await?;
    cluster.nodes[0].stop().await?;
    let mut nemesis = Nemesis::default();
    // The disk is large enough for a few minutes of Raft log, but has less than the 2 GiB free that
    // recording needs.
    nemesis.move_to_small_disk(&cluster, 0, 256)?;
    nemesis
        .run(&mut cluster, &[Step::Restart, Step::Settle])
        .await?;
    wait_for_alarm(&cluster, 0, "not-recorded").await?;
    until_controlled(&cluster.clients(), TAG, 5, Instant::now()).await?;
    disk::run(
        "mount",
        &[
            "-o",
            "remount,size=3g",
            &cluster.nodes[0].data_dir().display().to_string(),
        ],
    )?;
    let resized_ms = now_ms()?;
    let history = wait_for_agreement(&cluster, TAG, resized_ms - 500, |history| {
        history
            .samples
            .last()
            .is_some_and(|last| last.value == Some(5.0))
    })
    .await?;
    ensure!(
        history.samples[0].time_ms - resized_ms < 10_000 || !timing::is_checked(),
        "recording resumed too late; space was available at {resized_ms}: {history:?}"
    );
    wait_for_agreement(&cluster, TAG, resized_ms - 60_000, |history| {
        history.gap_reasons().contains(&v1::HistoryGapReason::Disk)
    })
    .await?;
    cluster.finish()
}

#[tokio::test]
async fn history_that_cannot_be_opened_at_the_start_raises_an_alarm() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(1).await?;
    cluster.nodes[0].stop().await?;
    let obstacle = cluster.nodes[0].config().with_extension("disk");
    std::fs::write(&obstacle, "not a directory")?;
    let config = cluster.nodes[0].config().display().to_string();
    let table = format!("\n[history]\ndir = \"{}/history\"", obstacle.display());
    std::fs::write(&config, std::fs::read_to_string(&config)? + &table)?;

    cluster.nodes[0].start().await?;
    wait_for_alarm(&cluster, 0, "not-recorded").await?;

    let doctor = cli::run("", &["doctor", "--config", &config]).await?;
    ensure!(doctor.out.contains("is not being recorded"), "{doctor:?}");

    std::fs::remove_file(&obstacle)?;
    let name = format!("system/not-recorded/{}", cluster.nodes[0].name);
    wait::until("recording to resume", 2 * wait::SOON, || async {
        let status = alarm(&cluster.nodes[0].client, &name).await?;
        ensure!(!status.active, "{status:?}");
        Ok(())
    })
    .await?;
    cluster.finish()
}

#[tokio::test]
async fn history_files_that_cannot_be_written_raise_an_alarm() -> anyhow::Result<()> {
    expect_alarm_while_unusable("samples").await
}

#[tokio::test]
async fn folder_of_runs_that_cannot_be_opened_raises_an_alarm() -> anyhow::Result<()> {
    expect_alarm_while_unusable("runs").await
}

/// Starts a node that cannot open a folder of its history directory, and then repairs the folder.
async fn expect_alarm_while_unusable(folder: &str) -> anyhow::Result<()> {
    let mut cluster = Cluster::start(1).await?;
    cluster.nodes[0].stop().await?;
    // A node first removes its temporary files, which fails for a directory, even for root.
    let obstacle = cluster.nodes[0]
        .data_dir()
        .join(format!("history/{folder}/obstacle.tmp"));
    std::fs::create_dir_all(&obstacle)?;
    cluster.nodes[0].start().await?;

    let name = format!("system/not-recorded/{}", cluster.nodes[0].name);
    let wait_until_active = async |is_active: bool| {
        wait::until("the alarm to change", 3 * wait::SOON, || async {
            let status = alarm(&cluster.nodes[0].client, &name).await?;
            ensure!(status.active == is_active, "{status:?}");
            Ok(())
        })
        .await
    };
    wait_until_active(true).await?;

    // The verification does not read the files of runs.
    let report = cli::run(&cluster.endpoints(), &["history", "verify"]).await?;
    ensure!(
        report.out.contains("intact") == (folder == "runs"),
        "{}",
        report.out
    );
    report.with_code(if folder == "runs" { 0 } else { 1 })?;

    std::fs::remove_dir(&obstacle)?;
    wait_until_active(false).await?;
    cluster.finish()
}

#[tokio::test]
async fn ingest_accepts_messages_up_to_the_documented_sample_limit() -> anyhow::Result<()> {
    let cluster = Cluster::start(1).await?;
    let begin = (now_ms()? / DAY_MS - 2) * DAY_MS;
    let request_with = |parts| v1::IngestHistoryRequest {
        tags: (0..parts)
            .flat_map(|n| random_samples(TAG, begin, n).tags)
            .collect(),
        ..Default::default()
    };
    let mut service = HistoryServiceClient::new(cluster.nodes[0].client.channel());
    let mut acks = service
        .ingest_history(futures::stream::iter([request_with(2), request_with(3)]))
        .await?
        .into_inner();
    assert_eq!(acks.message().await?.map(|ack| ack.samples), Some(262_144));
    let refused = acks
        .message()
        .await
        .expect_err("the message has 1.5 times the limit");
    ensure!(refused.message().contains("send several"), "{refused}");
    cluster.finish()
}

#[tokio::test]
async fn alarm_warns_before_samples_are_deleted_for_space() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(1).await?;
    cluster.nodes[0].stop().await?;
    let config = cluster.nodes[0].config().to_owned();
    std::fs::write(
        &config,
        std::fs::read_to_string(&config)? + "\n[history]\ndisk = \"7MB\"\n",
    )?;
    cluster.nodes[0].start().await?;
    cluster.wait_settled().await?;
    // Produces three files of 2.1 MB. Every two messages complete a chunk of imported samples,
    // which is written to one file.
    let begin = (now_ms()? / DAY_MS - 2) * DAY_MS;
    let messages: Vec<v1::IngestHistoryRequest> = (0..8)
        .map(|message| random_samples(TAG, begin, message))
        .collect();
    let mut service = HistoryServiceClient::new(cluster.nodes[0].client.channel());
    let mut acks = service
        .ingest_history(futures::stream::iter(messages))
        .await?
        .into_inner();
    while acks.message().await?.is_some() {}
    wait_for_alarm(&cluster, 0, "history-room").await?;
    cluster.finish()
}

#[tokio::test]
async fn node_with_short_retention_forwards_queries_for_old_samples() -> anyhow::Result<()> {
    let mut cluster = Cluster::without_faults(2).await?;
    let config = cluster.nodes[1].config().to_owned();
    cluster.nodes[1].stop().await?;
    std::fs::write(
        &config,
        std::fs::read_to_string(&config)? + "\n[history]\nkeep = \"1d\"\n",
    )?;
    cluster.nodes[1].start().await?;
    cluster.wait_settled().await?;
    let begin = (now_ms()? / DAY_MS - 10) * DAY_MS;
    let mut service = HistoryServiceClient::new(cluster.nodes[0].client.channel());
    // A node keeps its latest four million samples in memory, whatever their age. Five million on
    // later days displace the first day.
    let later_days = (0..40).map(move |n| random_samples(TAG, begin + 2 * DAY_MS, n));
    let batches = std::iter::once(random_samples(TAG, begin, 0)).chain(later_days);
    let mut acks = service
        .ingest_history(futures::stream::iter(batches))
        .await?
        .into_inner();
    while acks.message().await?.is_some() {}
    let complete = query_tags(&cluster.nodes[0].client, TAG, begin..begin + DAY_MS).await?;
    ensure!(
        complete[TAG].samples.len() == 131_072,
        "{}",
        complete[TAG].samples.len()
    );
    wait::until(
        "the node with short retention to have only hourly rollups",
        8 * wait::SOON,
        || async {
            let selectors = vec![TAG.to_owned()];
            let from_unix_ms = begin;
            let to_unix_ms = begin + DAY_MS;
            let request = v1::QueryHistoryRequest {
                selectors,
                from_unix_ms,
                to_unix_ms,
                passed_on: true,
                ..Default::default()
            };
            let count = query(&cluster.nodes[1].client, request).await?[TAG]
                .samples
                .len();
            ensure!((1..=24).contains(&count), "{count} rows");
            Ok(())
        },
    )
    .await?;
    ensure!(
        query_tags(&cluster.nodes[1].client, TAG, begin..begin + DAY_MS).await? == complete,
        "the two nodes return different histories"
    );
    let export_request = v1::ExportHistoryRequest {
        selectors: vec![TAG.to_owned()],
        from_unix_ms: begin,
        to_unix_ms: begin + DAY_MS,
        ..Default::default()
    };
    let mut parts = HistoryServiceClient::new(cluster.nodes[1].client.channel())
        .export_history(export_request)
        .await?
        .into_inner();
    let mut bytes = 0;
    while let Some(part) = parts.message().await? {
        bytes += part.data.len();
    }
    ensure!(bytes > 131_072 * 6, "{bytes} bytes");
    cluster.finish()
}
