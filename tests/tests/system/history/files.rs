//! Tests imports over measured samples, and the time zones of the command line.

use super::{DAY_MS, TAG, set_values};
use anyhow::{Context as _, ensure};
use labkeeper_tests::Cluster;
use labkeeper_tests::harness::cli;
use labkeeper_tests::harness::history::{now_ms, wait_for_agreement};
use labkeeper_tests::harness::site_config::reconfigure;

#[tokio::test]
async fn import_reports_and_audits_replaced_measurements_or_keeps_them() -> anyhow::Result<()> {
    let cluster = Cluster::start(1).await?;
    let endpoints = cluster.endpoints();
    let begin = now_ms()? - DAY_MS;
    set_values(&cluster.clients(), 1..3).await?;
    let history = wait_for_agreement(&cluster, TAG, begin, |history| {
        history
            .samples
            .iter()
            .any(|sample| sample.value == Some(2.0))
    })
    .await?;
    let measured_ms = history
        .samples
        .iter()
        .find(|sample| sample.value == Some(2.0))
        .context("a sample")?
        .time_ms;
    let path = cluster.dir().join("log.csv").display().to_string();
    std::fs::write(&path, format!("time,{TAG}\n{begin},77\n{measured_ms},77\n"))?;
    for (options, message, imported) in [
        (
            &["--dry-run"][..],
            "1 measured samples would be replaced",
            0,
        ),
        (&["--keep-existing"][..], "1 samples were left out", 1),
        (&[][..], "1 measured samples were replaced", 2),
    ] {
        let output = cli::run(
            &endpoints,
            &[&["history", "import", &path][..], options].concat(),
        )
        .await?
        .with_code(0)?;
        ensure!(output.err.contains(message), "{output:?}");
        let count = output
            .out
            .split_whitespace()
            .skip_while(|cell| *cell != TAG)
            .nth(1);
        ensure!(
            count
                == Some(if options.contains(&"--keep-existing") {
                    "1"
                } else {
                    "2"
                }),
            "{output:?}"
        );
        wait_for_agreement(&cluster, TAG, begin, |history| {
            history
                .samples
                .iter()
                .filter(|sample| sample.value == Some(77.0))
                .count()
                == imported
        })
        .await?;
        let audit = cli::run(&endpoints, &["audit", "ls", "--json"])
            .await?
            .with_code(0)?
            .out;
        ensure!(
            audit.contains("replaces 1 measured samples") == options.is_empty(),
            "{audit}"
        );
    }
    cluster.finish()
}

#[tokio::test]
async fn days_are_in_utc_with_a_note_unless_a_zone_is_selected() -> anyhow::Result<()> {
    let cluster = Cluster::start(1).await?;
    reconfigure(&cluster.nodes[0].client, |site| {
        site.timezone = "Europe/Berlin".into();
        Ok(())
    })
    .await?;
    let query = [
        "history",
        TAG,
        "--from",
        "2025-07-01",
        "--to",
        "2025-07-02",
        "--wide",
        "--every",
        "1d",
    ];
    for (options, row) in [
        (&[][..], "2025-07-01T00:00:00"),
        (&["--zone", "site"][..], "2025-06-30T22:00:00"),
    ] {
        let output = cli::run(&cluster.endpoints(), &[&query[..], options].concat())
            .await?
            .with_code(0)?;
        ensure!(
            output.out.contains(row) && output.err.contains("Europe/Berlin") == options.is_empty(),
            "{output:?}"
        );
    }
    cluster.finish()
}
