//! Tests how an import is taken back or replaced.

use super::backup::{store_old_rows, time};
use super::{DAY_MS, TAG, set_values};
use anyhow::ensure;
use labkeeper_tests::harness::cli::{self, CliOutput};
use labkeeper_tests::harness::history::{SampleHistory, now_ms, wait_for_agreement};
use labkeeper_tests::harness::released::V0_5;
use labkeeper_tests::{Cluster, Lab, Setup};
use serde_json::json;

const HOUR_MS: i64 = 3_600_000;
const MINUTE_MS: i64 = 60_000;

/// Imports a file with these times and values.
async fn import(
    cluster: &Cluster,
    tag: &str,
    rows: &[(i64, u32)],
    options: &[&str],
) -> anyhow::Result<CliOutput> {
    import_at(cluster, &cluster.endpoints(), tag, rows, options).await
}

async fn import_at(
    cluster: &Cluster,
    endpoints: &str,
    tag: &str,
    rows: &[(i64, u32)],
    options: &[&str],
) -> anyhow::Result<CliOutput> {
    let mut lines = vec![format!("time,{tag}\n")];
    for (time_ms, value) in rows {
        lines.push(format!("{},{value}\n", time(*time_ms)?));
    }

    let file = cluster.dir().join("log.csv");
    std::fs::write(&file, lines.concat())?;
    let file = file.display().to_string();
    let args = [&["history", "import", &file, "--undeclared"], options].concat();
    cli::run(endpoints, &args).await
}

async fn remove(
    cluster: &Cluster,
    tag: &str,
    (from_ms, to_ms): (i64, i64),
    options: &[&str],
) -> anyhow::Result<CliOutput> {
    let (from, to) = (time(from_ms)?, time(to_ms)?);
    let args = [
        &["history", "remove", tag, "--from", &from, "--to", &to],
        options,
    ]
    .concat();
    cli::run(&cluster.endpoints(), &args).await
}

/// Waits until all nodes have these values before `to_ms`.
async fn wait_for_values(
    cluster: &Cluster,
    (from_ms, to_ms): (i64, i64),
    expected: &[f64],
) -> anyhow::Result<()> {
    let has_them = |history: &SampleHistory| {
        let earlier = history
            .samples
            .iter()
            .filter(|sample| sample.time_ms < to_ms);
        earlier
            .filter_map(|sample| sample.value)
            .eq(expected.iter().copied())
    };
    wait_for_agreement(cluster, TAG, from_ms, has_them).await?;
    Ok(())
}

#[tokio::test]
async fn wrong_import_is_replaced_or_taken_back_on_all_nodes() -> anyhow::Result<()> {
    let cluster = Cluster::start(3).await?;
    let start = (now_ms()? / DAY_MS - 2) * DAY_MS - 2 * MINUTE_MS;
    let period = (start, start + HOUR_MS);
    let wrong = [1, 3, 5].map(|minute| (start + minute * MINUTE_MS, 9));
    let right = [0, 2, 4].map(|minute| (start + minute * MINUTE_MS, 4));

    import(&cluster, TAG, &wrong, &[]).await?.with_code(0)?;
    let second = import(&cluster, TAG, &right, &[]).await?.with_code(0)?;
    ensure!(
        second.err.contains("2 samples of earlier imports remain"),
        "{second:?}"
    );
    wait_for_values(&cluster, period, &[4.0, 9.0, 4.0, 9.0, 4.0, 9.0]).await?;

    let [from, to] = [time(period.0)?, time(period.1)?];
    let args = [
        "history",
        "cryo/bank-cryo/s0*",
        "--from",
        &from,
        "--to",
        &to,
        "--points",
        "2",
    ];
    let table = cli::run(&cluster.endpoints(), &args).await?.with_code(0)?;
    let line = table.out.lines().find(|line| line.starts_with(TAG));
    let cells: Vec<&str> = line.unwrap_or_default().split_whitespace().collect();
    assert_eq!(cells.get(4), Some(&"9"), "the last sample: {table:?}");

    import(&cluster, TAG, &right, &["--replace"])
        .await?
        .with_code(0)?;
    wait_for_values(&cluster, period, &[4.0, 4.0, 4.0, 9.0]).await?;

    let misspelt = remove(&cluster, "cryo/bank-cryo/s1", period, &[]).await?;
    ensure!(
        misspelt.code != 0 && misspelt.err.contains("is not a tag"),
        "{misspelt:?}"
    );
    let short = remove(&cluster, TAG, (start, wrong[2].0), &["--dry-run"]).await?;
    ensure!(short.err.contains("give a later --to"), "{short:?}");

    let body = json!({ "periods": [{ "tag": TAG, "fromUnixMs": period.0, "toUnixMs": period.1 }] });
    let client = &cluster.nodes[0].client;
    let response = client
        .request(
            "POST",
            "/api/v1/history/remove?dry_run=true",
            &[],
            body.to_string(),
        )
        .await?;
    assert_eq!(response.status, 400, "{}", response.body);

    for options in [&["--json", "--dry-run"][..], &["--json"]] {
        let output = remove(&cluster, "cryo/**", period, options)
            .await?
            .with_code(0)?;
        assert_eq!(output.json()?["tags"][0]["samples"], 4, "{output:?}");
    }
    wait_for_values(&cluster, period, &[]).await?;

    let audit = cli::run(&cluster.endpoints(), &["audit"])
        .await?
        .with_code(0)?;
    assert_eq!(
        audit.out.matches("RemoveImportedHistory").count(),
        2,
        "{audit:?}"
    );
    ensure!(audit.out.contains("removes 4 samples"), "{audit:?}");
    cluster.finish()
}

#[tokio::test]
async fn nodes_of_0_5_0_and_this_build_copy_each_others_history() -> anyhow::Result<()> {
    let Some(released) = V0_5.program() else {
        return Ok(());
    };
    let setup = Setup::new(3, Lab::standard()?).with_program(&released);
    let mut cluster = setup.start().await?;
    upgrade(&mut cluster, 0).await?;

    // Each version imports a file that spans midnight. The node that gets it stores it first.
    let start = (now_ms()? / DAY_MS - 2) * DAY_MS - 2 * MINUTE_MS;
    let period = (start, start + HOUR_MS);
    for (node, minutes, value) in [(0, [0, 2, 4], 4), (1, [1, 3, 5], 9)] {
        let rows = minutes.map(|minute| (start + minute * MINUTE_MS, value));
        let endpoint = cluster.nodes[node].grpc.address().to_string();
        import_at(&cluster, &endpoint, TAG, &rows, &[])
            .await?
            .with_code(0)?;
    }
    wait_for_values(&cluster, period, &[4.0, 9.0, 4.0, 9.0, 4.0, 9.0]).await?;

    // Both versions own a segment, and so record.
    let from_ms = now_ms()?;
    for segment in ["cryo", "furnace", "vacuum"] {
        let tag = format!("{segment}/bank-{segment}/s01");
        let args = ["set", &tag, "7", "--wait", "verified"];
        cli::run(&cluster.endpoints(), &args).await?.with_code(0)?;
        wait_for_agreement(&cluster, &tag, from_ms, |history| {
            history.samples.last().and_then(|sample| sample.value) == Some(7.0)
        })
        .await?;
    }

    // A node of version 0.5 would copy a removal without its meaning.
    let refused = remove(&cluster, TAG, period, &[]).await?;
    ensure!(refused.err.contains("LAB4015"), "{refused:?}");

    upgrade(&mut cluster, 1).await?;
    upgrade(&mut cluster, 2).await?;
    let raise = ["cluster", "level", "raise", "--yes"];
    cli::run(&cluster.endpoints(), &raise).await?.with_code(0)?;

    remove(&cluster, TAG, period, &[]).await?.with_code(0)?;
    wait_for_values(&cluster, period, &[]).await?;
    cluster.finish()
}

async fn upgrade(cluster: &mut Cluster, node: usize) -> anyhow::Result<()> {
    cluster.nodes[node].stop().await?;
    cluster.nodes[node].set_program(None);
    cluster.nodes[node].start().await?;
    cluster.wait_settled().await?;
    Ok(())
}

#[tokio::test]
async fn removal_names_the_sinks_that_keep_the_rows() -> anyhow::Result<()> {
    let sink = |name: &str, tags: &str| {
        format!("[sinks.{name}]\npostgres = 'postgres://lab@127.0.0.1:1/lab'\ntags = ['{tags}']\n")
    };
    let lab = Lab::standard()?
        .text(&sink("archive", "cryo/**"))
        .text(&sink("other", "cryo/*/gain"));
    let cluster = Setup::new(3, lab).start().await?;

    let start = now_ms()? - DAY_MS;
    import(&cluster, TAG, &[(start, 4)], &[])
        .await?
        .with_code(0)?;
    wait_for_values(&cluster, (start, start + HOUR_MS), &[4.0]).await?;

    let output = remove(&cluster, TAG, (start, start + HOUR_MS), &["--json"]).await?;
    assert_eq!(output.with_code(0)?.json()?["sinks"], json!(["archive"]));
    cluster.finish()
}

#[tokio::test]
async fn recorded_sample_counts_again_after_its_correction_is_removed() -> anyhow::Result<()> {
    let cluster = Cluster::start(1).await?;
    let from_ms = now_ms()?;
    set_values(&cluster.clients(), 1..3).await?;
    let has_value = |value: f64| {
        move |history: &SampleHistory| {
            history
                .samples
                .iter()
                .any(|sample| sample.value == Some(value))
        }
    };
    let recorded = wait_for_agreement(&cluster, TAG, from_ms, has_value(2.0))
        .await?
        .samples;

    let last_ms = recorded[recorded.len() - 1].time_ms;
    import(&cluster, TAG, &[(last_ms, 77)], &[])
        .await?
        .with_code(0)?;
    wait_for_agreement(&cluster, TAG, from_ms, has_value(77.0)).await?;

    remove(&cluster, TAG, (from_ms, last_ms + HOUR_MS), &[])
        .await?
        .with_code(0)?;
    wait_for_agreement(&cluster, TAG, from_ms, |history| {
        history.samples.starts_with(&recorded)
    })
    .await?;
    cluster.finish()
}

#[tokio::test]
async fn expired_hour_changes_only_as_a_whole_and_on_request() -> anyhow::Result<()> {
    let tag = "cryo/old/t";
    let cluster = Cluster::start(1).await?;
    let day = (now_ms()? / DAY_MS - 3) * DAY_MS;
    store_old_rows(&cluster.nodes[0].client, day).await?;

    let (from, to) = (time(day)?, time(day + DAY_MS)?);
    let values = async || -> anyhow::Result<Vec<String>> {
        let args = ["history", tag, "--csv", "--from", &from, "--to", &to];
        let output = cli::run(&cluster.endpoints(), &args).await?.with_code(0)?;
        let cells = output
            .out
            .lines()
            .skip(1)
            .filter_map(|line| line.split(',').nth(2));
        Ok(cells
            .filter(|cell| !cell.is_empty())
            .map(str::to_owned)
            .collect())
    };

    let column = format!("{tag} [mK]");
    let hour = day + 2 * HOUR_MS;
    let rows = [(hour + MINUTE_MS, 50), (hour + 3 * HOUR_MS, 60)];
    let filled = import(&cluster, &column, &rows, &[]).await?.with_code(0)?;
    ensure!(filled.err.contains("1 samples were left out"), "{filled:?}");
    assert_eq!(values().await?, ["5", "6", "7", "60"]);

    let refused = import(&cluster, &column, &rows, &["--replace"]).await?;
    ensure!(
        refused.code != 0 && refused.err.contains("only a rollup remains"),
        "{refused:?}"
    );
    assert_eq!(values().await?, ["5", "6", "7", "60"]);

    remove(&cluster, tag, (hour, hour + HOUR_MS), &[])
        .await?
        .with_code(0)?;
    assert_eq!(values().await?, ["5", "7", "60"]);
    cluster.finish()
}
