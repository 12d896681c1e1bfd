//! Tests backup and restore of history: with `export` and `history import`, and with the copies
//! that `[backup]` makes.

use crate::backups::wait_for_transition;
use crate::history::{TAG, set_values};
use anyhow::{Context as _, ensure};
use futures::stream;
use labkeeper_proto::v1::history_service_client::HistoryServiceClient;
use labkeeper_proto::v1::{self, HistoryGapReason};
use labkeeper_tests::harness::history::{SampleHistory, now_ms, query_tags, wait_for_agreement};
use labkeeper_tests::harness::{cli, wait};
use labkeeper_tests::{Client, Cluster, Lab, Setup};
use std::ops::Range;
use std::path::Path;

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;

/// Records the values 1 to 4, with a restart of the node between 2 and 3.
async fn record(cluster: &mut Cluster, from: i64) -> anyhow::Result<SampleHistory> {
    set_values(&cluster.clients(), 1..3).await?;
    wait_for_last_value(cluster, from, 2.0).await?;
    cluster.nodes[0].stop().await?;
    cluster.nodes[0].start().await?;
    set_values(&cluster.clients(), 3..5).await?;
    wait_for_last_value(cluster, from, 4.0).await
}

async fn wait_for_last_value(
    cluster: &Cluster,
    from: i64,
    value: f64,
) -> anyhow::Result<SampleHistory> {
    wait_for_agreement(cluster, TAG, from, |history| {
        history
            .samples
            .last()
            .is_some_and(|sample| sample.value == Some(value))
    })
    .await
}

/// Imports data for tags that are not configured: texts that include a bad sample, and hourly
/// rollups.
pub(super) async fn store_old_rows(client: &Client, day: i64) -> anyhow::Result<()> {
    let numbers = |numbers: [f64; 3]| {
        numbers
            .iter()
            .flat_map(|number| number.to_le_bytes())
            .collect::<Vec<u8>>()
    };
    let time_ms: Vec<u8> = (1..4)
        .flat_map(|hour| (day + hour * HOUR_MS).to_le_bytes())
        .collect();
    let texts = v1::TagHistory {
        tag: "cryo/old/state".into(),
        r#type: "string(16)".into(),
        time_ms: time_ms.clone(),
        value: numbers([f64::NAN; 3]),
        quality: vec![1, 6, 1],
        text: [(0, "=idle".to_owned()), (2, "läuft".to_owned())].into(),
        ..Default::default()
    };
    let hours = v1::TagHistory {
        tag: "cryo/old/t".into(),
        unit: "mK".into(),
        interval_ms: HOUR_MS.unsigned_abs(),
        time_ms,
        value: numbers([5.0, 6.0, 7.0]),
        min: numbers([1.0, 2.0, 3.0]),
        max: numbers([8.0, 9.0, 10.0]),
        held_ms: numbers([3.6e6; 3]),
        ..Default::default()
    };
    for tag in [texts, hours] {
        let coverage = Some(v1::HistoryCoverage {
            from_unix_ms: day + HOUR_MS,
            to_unix_ms: day + 4 * HOUR_MS,
            gaps: vec![],
        });
        let request = v1::IngestHistoryRequest {
            tags: vec![tag],
            coverage,
            undeclared: true,
            ..Default::default()
        };
        let mut responses = HistoryServiceClient::new(client.channel())
            .ingest_history(stream::iter([request]))
            .await?
            .into_inner();
        responses.message().await?.context("a response")?;
    }
    Ok(())
}

pub(super) fn time(unix_ms: i64) -> anyhow::Result<String> {
    Ok(jiff::Timestamp::from_millisecond(unix_ms)?.to_string())
}

/// Returns the rows of the given tags as CSV.
async fn rows(cluster: &Cluster, tags: &[&str], period: &Range<i64>) -> anyhow::Result<String> {
    let from = time(period.start)?;
    let to = time(period.end)?;
    let args = [
        &["history", "--csv", "--from", &from, "--to", &to][..],
        tags,
    ]
    .concat();
    Ok(cli::run(&cluster.endpoints(), &args)
        .await?
        .with_code(0)?
        .out)
}

async fn gaps(
    cluster: &Cluster,
    period: &Range<i64>,
) -> anyhow::Result<Vec<(i64, i64, HistoryGapReason)>> {
    let history = query_tags(&cluster.nodes[0].client, TAG, period.clone())
        .await?
        .remove(TAG)
        .context("the tag")?;
    Ok(history
        .gaps
        .iter()
        .map(|gap| (gap.from_unix_ms, gap.to_unix_ms, gap.reason()))
        .collect())
}

#[tokio::test]
async fn export_imports_into_another_site_with_all_rows_and_gaps() -> anyhow::Result<()> {
    let day = (now_ms()? / DAY_MS - 3) * DAY_MS;
    let mut first = Cluster::start(1).await?;
    store_old_rows(&first.nodes[0].client, day).await?;
    let period = day..record(&mut first, day)
        .await?
        .samples
        .last()
        .context("a sample")?
        .time_ms
        + 1;
    let tags = [
        TAG,
        &format!("{TAG}@setpoint"),
        "cryo/old/state",
        "cryo/old/t",
    ];
    let expected = (
        rows(&first, &tags, &period).await?,
        gaps(&first, &period).await?,
    );
    for part in [",'=idle,", ",bad:timeout", ",6,mK,2,9,", "@setpoint,"] {
        ensure!(expected.0.contains(part), "no {part:?} in {expected:?}");
    }
    ensure!(
        expected
            .1
            .iter()
            .any(|gap| gap.2 == HistoryGapReason::NoOwner),
        "{expected:?}"
    );
    let dir = first.dir().join("export").display().to_string();
    let export = [
        "export",
        "cryo/**",
        "cryo/**@setpoint",
        "--from",
        &time(period.start)?,
        "--to",
        &time(period.end)?,
        "--out",
        &dir,
    ];
    cli::run(&first.endpoints(), &export).await?.with_code(0)?;

    let second = Cluster::start(1).await?;
    let endpoints = second.endpoints();
    let import = ["history", "import", &dir, "--undeclared"];
    let refused = cli::run(&endpoints, &import[..3]).await?.with_code(2)?;
    ensure!(
        refused
            .err
            .contains("not in the site configuration: cryo/old/state, cryo/old/t"),
        "{refused:?}"
    );
    let damaged = Path::new(&dir).join("z.parquet");
    let mut bytes = std::fs::read(std::fs::read_dir(&dir)?.next().context("a file")??.path())?;
    bytes[8] ^= 0xff;
    std::fs::write(&damaged, bytes)?;
    let refused = cli::run(&endpoints, &import).await?.with_code(2)?;
    ensure!(refused.err.contains("z.parquet"), "{refused:?}");
    std::fs::remove_file(damaged)?;
    cli::run(&endpoints, &[&import[..], &["--dry-run"]].concat())
        .await?
        .with_code(0)?;
    assert_eq!(
        rows(&second, &[TAG], &period).await?.lines().count(),
        1,
        "nothing is imported yet"
    );

    // A second import changes nothing.
    for _ in 0..2 {
        cli::run(&endpoints, &import).await?.with_code(0)?;
        assert_eq!(
            (
                rows(&second, &tags, &period).await?,
                gaps(&second, &period).await?
            ),
            expected
        );
    }
    second.finish()?;
    first.finish()
}

#[tokio::test]
async fn backup_copies_restore_lost_history_and_a_failed_copy_raises_an_alarm() -> anyhow::Result<()>
{
    let from = now_ms()?;
    let config = "\n[backup]\nevery = \"1s\"\nhistory_dir = \"share\"\n";
    let mut cluster = Setup::new(1, Lab::for_nodes(1)?)
        .with_node_toml(config)
        .start()
        .await?;
    let recorded = record(&mut cluster, from).await?;
    // The history file from before the restart is complete. The samples since the restart are still
    // in the journal.
    let restart = recorded
        .gaps
        .iter()
        .find(|gap| gap.reason() == HistoryGapReason::NoOwner)
        .context("the gap of the restart")?;
    let period = from..restart.from_unix_ms;
    let expected = rows(&cluster, &[TAG], &period).await?;
    ensure!(expected.contains(",2,counts,"), "{expected}");
    let site = cluster.nodes[0].client.status().await?.site_id;
    let copies = cluster.dir().join("share").join(site).join("lab-a");

    // A file in the place of a directory makes the copy fail.
    let hours = copies.join("hours");
    wait::until("the directory to be replaced", wait::SOON, || async {
        std::fs::remove_dir(&hours)?;
        Ok(std::fs::write(&hours, "")?)
    })
    .await?;
    wait_for_transition(&cluster.nodes[0].client, "system/backup/lab-a", "RAISED").await?;
    std::fs::remove_file(&hours)?;
    wait_for_transition(&cluster.nodes[0].client, "system/backup/lab-a", "CLEARED").await?;

    let other = Cluster::start(1).await?;
    wait::until(
        "the copies to be imported into another site",
        2 * wait::SOON,
        || async {
            cli::run(
                &other.endpoints(),
                &["history", "import", &copies.display().to_string()],
            )
            .await?
            .with_code(0)?;
            ensure!(
                rows(&other, &[TAG], &period).await? == expected,
                "the rows differ"
            );
            Ok(())
        },
    )
    .await?;
    other.finish()?;

    cluster.nodes[0].stop().await?;
    let history = cluster.nodes[0].data_dir().join("history");
    std::fs::remove_dir_all(&history)?;
    let mut copy_back = tokio::process::Command::new("cp");
    ensure!(
        copy_back
            .arg("-r")
            .arg(copies.join("."))
            .arg(&history)
            .status()
            .await?
            .success()
    );
    cluster.nodes[0].start().await?;
    wait::until("the restored history", wait::SOON, || async {
        let found = rows(&cluster, &[TAG], &period).await?;
        ensure!(found == expected, "{found}");
        Ok(())
    })
    .await?;
    cli::run(&cluster.endpoints(), &["history", "verify"])
        .await?
        .with_code(0)?;
    cluster.finish()
}
