//! Tests history. The samples that an owner records are replicated to every node and survive the
//! owner, and every gap has a reason.

mod backup;
mod copies;
mod files;
mod remove;

use anyhow::{Context as _, ensure};
use labkeeper_proto::v1::history_service_client::HistoryServiceClient;
use labkeeper_proto::v1::{self, HistoryGapReason};
use labkeeper_tests::chaos::outage::until_controlled;
use labkeeper_tests::harness::alarms::alarm;
use labkeeper_tests::harness::history::{
    SampleHistory, ensure_one_file_per_day, now_ms, query_tags, wait_for_agreement,
};
use labkeeper_tests::harness::site_config::reconfigure;
use labkeeper_tests::harness::{cli, wait};
use labkeeper_tests::repo::root;
use labkeeper_tests::{Client, Cluster, Lab, Setup};
use std::ops::Range;
use std::path::Path;
use std::time::Instant;

pub(crate) const TAG: &str = "cryo/bank-cryo/s01";
const LIBRARIES: [&str; 3] = ["duckdb", "pandas", "polars"];
const DAY_MS: i64 = 86_400_000;

/// Sets the values in order, each after the previous one was read back from the device. Every value
/// therefore appears as a reading.
pub(crate) async fn set_values(clients: &[Client], values: Range<u64>) -> anyhow::Result<()> {
    for value in values {
        until_controlled(clients, TAG, value, Instant::now()).await?;
    }
    Ok(())
}

/// Waits until all nodes return the same history for the tag and it ends with the value `last`.
async fn wait_for_history(
    cluster: &Cluster,
    from: i64,
    last: f64,
) -> anyhow::Result<SampleHistory> {
    wait_for_agreement(cluster, TAG, from, |history| {
        history
            .samples
            .last()
            .is_some_and(|sample| sample.value == Some(last))
    })
    .await
}

#[tokio::test]
#[expect(clippy::cast_precision_loss, reason = "the values are small integers")]
async fn history_survives_its_owner_and_the_gap_has_a_reason() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let from = now_ms()?;
    set_values(&cluster.clients(), 1..9).await?;
    wait_for_history(&cluster, from, 8.0).await?;
    let owner = cluster.owner("cryo").await?;
    cluster.nodes[owner].kill9()?;
    set_values(&cluster.clients_except(owner), 9..13).await?;
    let after_takeover = wait_for_history(&cluster, from, 12.0).await?;
    let mut values: Vec<f64> = after_takeover
        .samples
        .iter()
        .filter_map(|sample| sample.value)
        .collect();
    values.dedup();
    let expected: Vec<f64> = (values[0] as u64..13).map(|value| value as f64).collect();
    assert_eq!(
        values, expected,
        "each device value must appear once, in order"
    );
    assert!(
        after_takeover
            .samples
            .is_sorted_by(|a, b| a.time_ms < b.time_ms),
        "{after_takeover:?}"
    );
    assert_eq!(
        after_takeover.gap_reasons(),
        [HistoryGapReason::NoOwner],
        "{after_takeover:?}"
    );
    assert!(
        after_takeover
            .gaps
            .iter()
            .any(|gap| gap.why.ends_with("the owner stopped responding")),
        "{after_takeover:?}"
    );

    // The former owner returns and catches up without duplicates.
    cluster.nodes[owner].launch()?;
    cluster.nodes[owner].wait_responding().await?;
    let again = wait_for_history(&cluster, from, 12.0).await?;
    assert!(
        again.samples.starts_with(&after_takeover.samples),
        "{again:?}\n{after_takeover:?}"
    );
    cluster.finish()
}

#[tokio::test]
async fn busy_segment_does_not_starve_history_replication_of_others() -> anyhow::Result<()> {
    // The names are incompressible, 16 bytes each. The record that lists them all is twice the size
    // of the first batch that a node requests.
    let name = |n: u64| {
        format!(
            "t{:032x}",
            u128::from(n).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835)
        )
    };
    let rack_tags: String = (1..=1_000)
        .map(|n| {
            format!(
                "{} = {{ register = \"holding:0\", type = \"u16\" }}\n",
                name(n)
            )
        })
        .collect();
    let lab = Lab::empty()
        .segment("clocks", "lab-a")
        .segment("racks", "lab-a");
    let lab = lab.device(
        "clocks",
        "clock",
        "clock",
        "time = { register = \"input:0\", type = \"u32\" }\n",
    )?;
    let from = now_ms()?;
    let mut cluster = Setup::new(3, lab.device("racks", "rack", "bank", &rack_tags)?)
        .with_long_lease()
        .start()
        .await?;
    let tag = format!("racks/rack/{}", name(1));
    wait_for_agreement(&cluster, &tag, from, |history| !history.samples.is_empty()).await?;
    // A lagging node polls once a second, and the clock device has new samples every time.
    cluster.nodes[2].stop().await?;
    std::fs::remove_dir_all(cluster.nodes[2].data_dir().join("history"))?;
    cluster.nodes[2].start().await?;
    wait_for_agreement(&cluster, &tag, from, |history| !history.samples.is_empty()).await?;
    cluster.finish()
}

/// Returns the tag's good values from a folder's Parquet files, as DuckDB reads them.
async fn values_in_files(folder: &Path) -> anyhow::Result<Vec<f64>> {
    read_with("duckdb", &folder.join("cryo.*.parquet"), TAG).await
}

async fn read_with(library: &str, files: &Path, tag: &str) -> anyhow::Result<Vec<f64>> {
    let mut python = tokio::process::Command::new(root().join("tests/.venv/bin/python"));
    python
        .arg(root().join("tests/python/read_history.py"))
        .arg(library)
        .arg(files)
        .arg(tag);
    let output = python.kill_on_drop(true).output().await?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(serde_json::from_slice(&output.stdout)?)
}

#[tokio::test]
async fn external_readers_skip_the_files_embedded_in_a_merged_file() -> anyhow::Result<()> {
    for library in LIBRARIES {
        let found = read_with(
            library,
            &root().join("node/history/parquet/golden/*.parquet"),
            "cryo/chiller/t0",
        )
        .await?;
        ensure!(
            found == (1..30).chain(31..=40).map(f64::from).collect::<Vec<_>>(),
            "{library} read {found:?}"
        );
    }
    Ok(())
}

#[tokio::test]
async fn parquet_files_outlive_journals_are_readable_and_replicate() -> anyhow::Result<()> {
    // After a failback, the second owner's samples would be written to files too.
    let mut cluster = Cluster::with_lab(3, Lab::standard()?.with_failback("1h")).await?;
    let from = now_ms()?;
    set_values(&cluster.clients(), 1..5).await?;
    wait_for_history(&cluster, from, 4.0).await?;
    let owner = cluster.owner("cryo").await?;
    cluster.nodes[owner].kill9()?;
    set_values(&cluster.clients_except(owner), 5..8).await?;
    cluster.nodes[owner].launch()?;
    cluster.nodes[owner].wait_responding().await?;
    let recorded = wait_for_history(&cluster, from, 7.0).await?;
    wait::until(
        "the first owner's samples to be in files on every node",
        2 * wait::SOON,
        || async {
            for node in &cluster.nodes {
                let found = values_in_files(&node.data_dir().join("history/samples"))
                    .await
                    .with_context(|| node.name.clone())?;
                ensure!(found.last() == Some(&4.0), "{} has {found:?}", node.name);
            }
            Ok(())
        },
    )
    .await?;

    // A corrupt file is detected and fetched again from another node.
    let folder = cluster.nodes[1].data_dir().join("history/samples");
    let damaged = std::fs::read_dir(&folder)?
        .filter_map(|file| Some(file.ok()?.path()))
        .find(|path| path.to_string_lossy().contains("/cryo."));
    let damaged = damaged.context("a file")?;
    let mut bytes = std::fs::read(&damaged)?;
    bytes[4..40].fill(0xff);
    std::fs::write(&damaged, bytes)?;
    let endpoints = cluster.endpoints();
    let report = cli::run(&endpoints, &["history", "verify"])
        .await?
        .with_code(1)?
        .out;
    ensure!(
        report.lines().count() == 3 && report.matches("files are intact").count() == 2,
        "{report}"
    );
    ensure!(
        report.contains(&format!("{}: 1 of ", cluster.nodes[1].name)),
        "{report}"
    );
    wait::until("the corrupt file to be repaired", wait::SOON, || async {
        let found = values_in_files(&folder).await?;
        ensure!(found.last() == Some(&4.0), "{found:?}");
        Ok(())
    })
    .await?;
    let disk_alarm = format!("system/disk/{}", cluster.nodes[1].name);
    wait::until("the alarm about the corrupt file", wait::SOON, || async {
        let status = alarm(&cluster.nodes[1].client, &disk_alarm).await?;
        ensure!(status.active && status.text.contains("cryo."), "{status:?}");
        Ok(())
    })
    .await?;
    let status = cli::run(&endpoints, &["history", "status"])
        .await?
        .with_code(0)?
        .out;
    ensure!(
        status.starts_with("NODE ") && status.lines().count() == 4 && status.contains(" kB "),
        "{status}"
    );
    ensure!(
        status.contains(" KEEP ") && status.lines().skip(1).all(|line| line.contains("  30 d  ")),
        "{status}"
    );

    cluster.nodes[2].stop().await?;
    let incomplete = cli::run(&endpoints, &["history", "verify"])
        .await?
        .with_code(1)?;
    let unverified = format!("the history of {} was not verified", cluster.nodes[2].name);
    ensure!(incomplete.err.contains(&unverified), "{incomplete:?}");

    // Delete the journals on two nodes, and the whole history on the third.
    for node in &mut cluster.nodes[..2] {
        node.stop().await?;
    }
    for (at, node) in cluster.nodes.iter().enumerate() {
        let history_dir = node.data_dir().join("history");
        std::fs::remove_dir_all(if at == 2 {
            history_dir
        } else {
            history_dir.join("journal")
        })?;
    }
    for node in &mut cluster.nodes {
        node.launch()?;
    }
    for node in &mut cluster.nodes {
        node.wait_responding().await?;
    }
    let outage = recorded
        .gaps
        .iter()
        .find(|gap| gap.reason() == HistoryGapReason::NoOwner)
        .context("an outage")?;
    let expected: Vec<_> = recorded
        .samples
        .into_iter()
        .take_while(|sample| sample.time_ms < outage.from_unix_ms)
        .collect();
    wait_for_agreement(&cluster, TAG, from, |history| {
        history.samples.starts_with(&expected)
    })
    .await?;
    // An external reader finds each sample once in the fetched files, while the nodes keep running.
    let values: Vec<f64> = expected
        .iter()
        .filter(|sample| sample.is_good)
        .filter_map(|sample| sample.value)
        .collect();
    for library in LIBRARIES {
        let found = read_with(
            library,
            &cluster.nodes[2]
                .data_dir()
                .join("history/samples/cryo.*.parquet"),
            TAG,
        )
        .await?;
        ensure!(
            values.len() >= 4 && found.ends_with(&values),
            "{library} read {found:?}, but the nodes return {values:?}"
        );
    }
    cluster.finish()
}

#[tokio::test]
async fn imported_history_replicates_and_can_be_corrected_on_any_node() -> anyhow::Result<()> {
    let cluster = Cluster::without_faults(3).await?;
    set_values(&cluster.clients(), 1..3).await?;
    let endpoints = cluster.endpoints();
    let now = now_ms()?;
    let begin = now - 2 * DAY_MS;
    let file = cluster.dir().join("logger 3.csv");
    let path = cluster.dir().join("logger 3.csv").display().to_string();
    let rows = |value: &str| {
        (0..300)
            .map(|n| format!("{};{value};1\n", begin + n * 60_000))
            .collect::<String>()
    };
    std::fs::write(
        &file,
        format!("Logger 3;;\nZeit;Temp 1;T\u{fc}r\n{}", rows("20,5")),
    )?;
    let import = [
        "history",
        "import",
        &path,
        "--tag",
        &format!("Temp 1={TAG}"),
    ];
    let dry_run = cli::run(&endpoints, &[&import[..], &["--dry-run"]].concat())
        .await?
        .with_code(0)?;
    ensure!(
        dry_run.out.contains(&format!("{TAG}  300"))
            && dry_run.out.contains("nothing was imported"),
        "{}",
        dry_run.out
    );
    ensure!(
        dry_run.err.contains("T\u{fc}r: is not mapped to a tag"),
        "{}",
        dry_run.err
    );
    cli::run(&endpoints, &import).await?.with_code(0)?;
    let has_imported = |value: f64| {
        move |history: &SampleHistory| {
            let values: Vec<f64> = history
                .samples
                .iter()
                .filter_map(|sample| sample.value)
                .collect();
            values.len() > 301
                && values[..300].iter().all(|found| *found == value)
                && values.ends_with(&[2.0])
        }
    };
    let recorded = wait_for_agreement(&cluster, TAG, begin, has_imported(20.5)).await?;
    ensure!(
        recorded
            .gaps
            .first()
            .is_some_and(|gap| gap.from_unix_ms == begin + 299 * 60_000),
        "{:?}",
        recorded.gaps
    );

    // A script corrects the data through another node.
    let csv = format!(
        "time,{TAG}\n{}",
        rows("21.5").replace(";1\n", "\n").replace(';', ",")
    );
    let (status, body) = cluster.nodes[1]
        .client
        .post_text("/api/v1/history?actor=ann&source=script", csv)
        .await?;
    ensure!(
        status == 200 && body.contains(r#""samples":"300""#),
        "{status} {body}"
    );
    wait_for_agreement(&cluster, TAG, begin, has_imported(21.5)).await?;

    for (csv, status, expected_text) in [
        (
            format!("time,{TAG}\n{},5\n", now + 3_600_000),
            400,
            "in the future",
        ),
        (
            format!("time,{TAG}\n{begin},warm\n"),
            400,
            "is not a number",
        ),
        (
            format!("time,cryo/none/t\n{begin},5\n"),
            404,
            "is not a tag of this site",
        ),
        (
            format!("time,{TAG}\n2025-01-01 10:00,5\n"),
            400,
            "has no time zone",
        ),
    ] {
        let (actual_status, body) = cluster.nodes[0]
            .client
            .post_text("/api/v1/history", csv)
            .await?;
        ensure!(
            actual_status == status && body.contains(expected_text),
            "{expected_text}: {actual_status} {body}"
        );
    }
    cluster.finish()
}

#[tokio::test]
async fn tag_keeps_its_history_after_changing_name_and_unit() -> anyhow::Result<()> {
    let cluster = Cluster::start(1).await?;
    let from = now_ms()?;
    set_values(&cluster.clients(), 1..4).await?;
    wait_for_history(&cluster, from, 3.0).await?;
    reconfigure(&cluster.nodes[0].client, |site| {
        let device = site.devices.get_mut("bank-cryo").context("the device")?;
        let old = device.tags.remove("s01").context("the tag")?;
        let was = vec![v1::FormerName {
            tag: TAG.to_owned(),
            factor: Some(0.5),
        }];
        device.tags.insert(
            "supply".to_owned(),
            v1::Tag {
                unit: "half".to_owned(),
                was,
                ..old
            },
        );
        Ok(())
    })
    .await?;
    let history = wait_for_agreement(&cluster, "cryo/bank-cryo/supply", from, |history| {
        history
            .samples
            .last()
            .is_some_and(|sample| sample.value == Some(3.0))
    });
    let mut values: Vec<f64> = history
        .await?
        .samples
        .iter()
        .filter_map(|sample| sample.value)
        .collect();
    values.dedup();
    ensure!(values.ends_with(&[0.5, 1.0, 1.5, 3.0]), "{values:?}");

    // Data imported under the former name is converted too.
    let old = from - DAY_MS;
    let (status, body) = cluster.nodes[0]
        .client
        .post_text("/api/v1/history", format!("time,{TAG}\n{old},8\n"))
        .await?;
    ensure!(status == 200, "{status} {body}");
    let has_imported = |history: &SampleHistory| {
        history
            .samples
            .first()
            .is_some_and(|sample| (sample.time_ms, sample.value) == (old, Some(4.0)))
    };
    wait_for_agreement(&cluster, "cryo/bank-cryo/supply", old, has_imported).await?;
    cluster.finish()
}

#[tokio::test]
async fn import_under_a_new_name_hides_no_import_of_a_reused_name() -> anyhow::Result<()> {
    let cluster = Cluster::start(1).await?;
    let client = &cluster.nodes[0].client;
    let from = now_ms()?;
    set_values(&cluster.clients(), 1..2).await?;
    wait_for_history(&cluster, from, 1.0).await?;
    // The site records the rename to `supply`. It has recorded `s02` from its start, so that rename
    // is older.
    let recorded = "cryo/bank-cryo/supply";
    let older = "cryo/bank-cryo/s02";
    let old = from - DAY_MS;
    reconfigure(client, |site| {
        let device = site.devices.get_mut("bank-cryo").context("the device")?;
        let was = vec![v1::FormerName {
            tag: TAG.to_owned(),
            factor: None,
        }];
        let other = device.tags.get("s01").context("the tag")?.clone();
        device.tags.insert(
            "supply".to_owned(),
            v1::Tag {
                was: was.clone(),
                access: v1::Access::Read.into(),
                ..other
            },
        );
        device.tags.get_mut("s02").context("the tag")?.was = was;
        Ok(())
    })
    .await?;
    let renamed_ms = now_ms()?;
    set_values(&cluster.clients(), 2..3).await?;
    wait_for_agreement(&cluster, recorded, renamed_ms, |history| {
        history
            .samples
            .iter()
            .any(|sample| sample.value == Some(2.0))
    })
    .await?;
    for (tag, time_ms, value, expected) in [
        (TAG, old + 1_000, 8, 200),
        (recorded, old, 7, 200),
        (older, old, 7, 400),
    ] {
        let (status, body) = client
            .post_text(
                "/api/v1/history",
                format!("time,{tag}\n{time_ms},{value}\n"),
            )
            .await?;
        ensure!(
            status == expected && body.contains("would hide") == (expected == 400),
            "{tag}: {status} {body}"
        );
    }
    for (tag, expected) in [(recorded, &[7.0, 8.0][..]), (older, &[8.0])] {
        let starts_right = |history: &SampleHistory| {
            history
                .samples
                .iter()
                .filter_map(|sample| sample.value)
                .take(expected.len())
                .eq(expected.iter().copied())
        };
        wait_for_agreement(&cluster, tag, old, starts_right).await?;
    }
    cluster.finish()
}

#[tokio::test]
async fn history_queries_work_in_every_format_and_reject_bad_input() -> anyhow::Result<()> {
    let started_ms = now_ms()?;
    let cluster = Cluster::start(1).await?;
    let endpoints = cluster.endpoints();
    let client = &cluster.nodes[0].client;
    set_values(&cluster.clients(), 1..4).await?;
    wait::until("the last value to be recorded", wait::SOON, || async {
        let csv = cli::run(&endpoints, &["history", TAG, "--from", "-5m", "--csv"])
            .await?
            .with_code(0)?
            .out;
        ensure!(
            csv.starts_with("tag,time,value,unit,min,max,quality\n")
                && csv.contains(",3,counts,,,good\n"),
            "{csv}"
        );
        Ok(())
    })
    .await?;
    let shown = cli::run(&endpoints, &["history", TAG])
        .await?
        .with_code(0)?
        .out;
    ensure!(
        shown.starts_with(&format!("{TAG}  counts\n"))
            && shown.contains("no data is retained for this period"),
        "{shown}"
    );
    let several = cli::run(&endpoints, &["history", "cryo/**"])
        .await?
        .with_code(0)?
        .out;
    ensure!(
        several.lines().count() > 16 && several.starts_with("TAG "),
        "{several}"
    );
    let (status, csv) = client
        .get(&format!(
            "/api/v1/history?selector={TAG}&from=-300000&format=csv"
        ))
        .await?;
    ensure!(
        status == 200 && csv.contains(",3,counts,,,good\n"),
        "{status} {csv}"
    );
    let (status, json) = client
        .get(&format!("/api/v1/history?selector={TAG}&points=10"))
        .await?;
    ensure!(
        status == 200 && json.contains(r#""unit":"counts""#),
        "{status} {json}"
    );

    let folder = cluster.dir().join("export");
    let out = cluster.dir().join("export").display().to_string();
    let export = ["export", "cryo/**", "--from", "-5m", "--out", &out];
    let files = cli::run(&endpoints, &export).await?.with_code(0)?.out;
    ensure_one_file_per_day(&files, started_ms)?;
    ensure!(
        files.contains("/cryo.") && values_in_files(&folder).await?.last() == Some(&3.0),
        "{files}"
    );
    let again = cli::run(&endpoints, &export).await?.with_code(2)?.err;
    ensure!(
        again.contains("already exists; remove it, or choose another directory"),
        "{again}"
    );

    for (args, code, expected_text) in [
        (
            ["history", "cryo/bank-cryo/none", "--from", "-1h"],
            1,
            "LAB3001 unknown_tag",
        ),
        (
            ["history", TAG, "--from", "someday"],
            2,
            "expected a time such as -1h",
        ),
        (
            ["history", TAG, "--to", "-2h"],
            2,
            "--from must be before --to",
        ),
    ] {
        let output = cli::run(&endpoints, &args).await?.with_code(code)?;
        ensure!(
            output.err.contains(expected_text),
            "{args:?}: {}",
            output.err
        );
    }
    for (query, status, expected_text) in [
        ("", 400, "selector is missing"),
        ("selector=a/b/c", 404, "LAB3001"),
        ("selector=a&from=x", 400, "is not a time"),
    ] {
        let (actual_status, body) = client.get(&format!("/api/v1/history?{query}")).await?;
        ensure!(
            actual_status == status && body.contains(expected_text),
            "{query}: {actual_status} {body}"
        );
    }
    cluster.finish()
}

#[tokio::test]
async fn client_that_does_not_read_its_response_blocks_no_other_query() -> anyhow::Result<()> {
    let cluster = Cluster::start(1).await?;
    let client = &cluster.nodes[0].client;
    let day_ms = (now_ms()? / DAY_MS - 2) * DAY_MS;
    let times: Vec<u8> = (0..20_000)
        .flat_map(|second| (day_ms + second * 1_000).to_le_bytes())
        .collect();
    let values: Vec<u8> = (0..20_000_u16)
        .flat_map(|value| f64::from(value).to_le_bytes())
        .collect();
    // Send each tag in two parts, the later part first.
    let part = |number, bytes: Range<usize>| v1::TagHistory {
        tag: format!("cryo/bank-cryo/s{number:02}"),
        time_ms: times[bytes.clone()].to_vec(),
        value: values[bytes].to_vec(),
        ..Default::default()
    };
    let tags = (0..12)
        .flat_map(|number| [part(number, 80_000..160_000), part(number, 0..80_000)])
        .collect();
    let request = v1::IngestHistoryRequest {
        tags,
        actor: "test".to_owned(),
        ..Default::default()
    };
    let mut service = HistoryServiceClient::new(client.channel());
    let mut acks = service
        .ingest_history(futures::stream::iter([request]))
        .await?
        .into_inner();
    while acks.message().await?.is_some() {}
    let query = v1::QueryHistoryRequest {
        selectors: vec!["cryo/bank-cryo/s*".to_owned()],
        from_unix_ms: day_ms,
        to_unix_ms: day_ms + DAY_MS,
        points_max: 100_000,
        ..Default::default()
    };
    // Each response is larger than its connection can buffer.
    let url = format!("http://{}", cluster.endpoints());
    let mut stalled = vec![];
    for _ in 0..30 {
        let mut service = HistoryServiceClient::connect(url.clone()).await?;
        stalled.push((
            service.query_history(query.clone()).await?.into_inner(),
            service,
        ));
    }
    // The first query may finish before those connections are full, so repeat it.
    for _ in 0..3 {
        let csv = cli::run(
            &cluster.endpoints(),
            &["history", TAG, "--from", "-3d", "--csv"],
        )
        .await?
        .with_code(0)?
        .out;
        ensure!(
            csv.lines().count() > 20_000,
            "{} lines",
            csv.lines().count()
        );
    }
    drop(stalled);
    cluster.finish()
}

#[tokio::test]
async fn glob_finds_a_removed_tag_and_unknown_names_are_rejected() -> anyhow::Result<()> {
    let cluster = Cluster::start(1).await?;
    let endpoints = cluster.endpoints();
    let now = now_ms()?;
    let dir = cluster.dir().to_owned();
    set_values(&cluster.clients(), 1..3).await?;
    reconfigure(&cluster.nodes[0].client, |site| {
        site.devices
            .get_mut("bank-cryo")
            .context("the device")?
            .tags
            .remove("s01")
            .context("the tag")?;
        Ok(())
    })
    .await?;
    let csv_file = dir.join("old.csv").display().to_string();
    let rows: String = (0..300)
        .map(|n| format!("{},7\n", now - 2 * DAY_MS + n * 60_000))
        .collect();
    std::fs::write(&csv_file, format!("time,cryo/old/t\n{rows}"))?;
    cli::run(
        &endpoints,
        &["history", "import", &csv_file, "--undeclared"],
    )
    .await?
    .with_code(0)?;

    // Each glob matches only an unconfigured tag. Query the hour in which the removed tag existed,
    // and the days of the imported data.
    wait::until("the history of both tags", wait::SOON, || async {
        for (glob, from, line) in [
            ("cryo/bank-cryo/s01*", "-1h", TAG),
            ("cryo/old/*", "-3d", "cryo/old/t"),
        ] {
            let output = cli::run(&endpoints, &["history", glob, "--from", from]).await?;
            ensure!(
                output.code == 0 && output.out.starts_with(line),
                "{output:?}"
            );
        }
        Ok(())
    })
    .await?;
    // An export of the time range includes the removed tag together with all others.
    let out = dir.join("export");
    cli::run(
        &endpoints,
        &[
            "export",
            "cryo/**",
            "--from",
            "-3d",
            "--out",
            &out.display().to_string(),
        ],
    )
    .await?
    .with_code(0)?;
    let found = values_in_files(&out).await?;
    ensure!(found.ends_with(&[2.0]), "{found:?}");

    let never = cluster.dir().join("never").display().to_string();
    for args in [
        &["export", "crio/**", "--from", "-1h", "--out", &never][..],
        &[
            "export",
            "cryo/**",
            "cryo/none",
            "--from",
            "-1h",
            "--out",
            &never,
        ],
    ] {
        let refused = cli::run(&endpoints, args).await?.with_code(1)?;
        ensure!(
            refused.err.contains("LAB3001 unknown_tag")
                && refused.err.contains("no tag matches cr"),
            "{refused:?}"
        );
    }
    for csv in [&[][..], &["--csv"]] {
        let refused = cli::run(&endpoints, &[&["history", "crio/**"][..], csv].concat())
            .await?
            .with_code(1)?;
        ensure!(
            refused.err.contains("no tag matches crio/**") && refused.out.is_empty(),
            "{refused:?}"
        );
    }
    cluster.finish()
}

#[tokio::test]
async fn multi_tag_history_shows_the_last_value_of_each_tag() -> anyhow::Result<()> {
    let cluster = Cluster::start(1).await?;
    let endpoints = cluster.endpoints();
    let now = now_ms()?;
    let csv = format!(
        "time,{TAG}\n{}",
        (0..300)
            .map(|n| format!("{},9\n", now - DAY_MS + n * 60_000))
            .collect::<String>()
    );
    let (status, body) = cluster.nodes[0]
        .client
        .post_text("/api/v1/history", csv)
        .await?;
    ensure!(status == 200, "{status} {body}");
    set_values(&cluster.clients(), 1..20).await?;
    wait::until("the last value", wait::SOON, || async {
        let table = cli::run(
            &endpoints,
            &["history", "cryo/bank-cryo/*", "--from", "-7d"],
        )
        .await?
        .with_code(0)?
        .out;
        let line = table
            .lines()
            .find(|line| line.starts_with(TAG))
            .context("a line")?;
        let columns: Vec<&str> = line.split_whitespace().collect();
        ensure!(
            columns.windows(2).any(|pair| pair == ["19", "counts"]),
            "{line}"
        );
        Ok(())
    })
    .await?;
    cluster.finish()
}

#[tokio::test]
async fn import_dry_run_rejects_the_same_input_as_a_real_import() -> anyhow::Result<()> {
    let cluster = Cluster::start(1).await?;
    let endpoints = cluster.endpoints();
    let now = now_ms()?;
    let path = cluster.dir().join("log.csv").display().to_string();
    let begin = now - DAY_MS;
    for (csv, expected_text) in [
        (
            format!("Datum/Zeit;{TAG} [K]\n{begin};5\n"),
            "is in K, but cryo/bank-cryo/s01 is in counts",
        ),
        (
            format!("tag,time,value,unit\n{TAG},{begin},5,K\n"),
            "is in K, but cryo/bank-cryo/s01 is in counts",
        ),
        (
            format!("time,{TAG}\n{},5\n", now + DAY_MS),
            "is in the future",
        ),
        (
            format!("time,{TAG}\n2025-01-01 10:00,5\n"),
            "--zone Europe/Berlin",
        ),
        (
            format!("time,{TAG}\n01/02/2025 10:00,5\n"),
            "--dates day or --dates month",
        ),
        (
            format!("Messung;{TAG}\n{begin};5\n"),
            "--time 'Measured at'",
        ),
    ] {
        std::fs::write(&path, csv)?;
        for dry_run in [&["--dry-run"][..], &[]] {
            let refused = cli::run(
                &endpoints,
                &[&["history", "import", &path][..], dry_run].concat(),
            )
            .await?
            .with_code(2)?;
            ensure!(refused.err.contains(expected_text), "{refused:?}");
        }
    }
    cli::run(
        &endpoints,
        &["history", "import", &path, "--time", "Messung"],
    )
    .await?
    .with_code(0)?;
    let histories = query_tags(&cluster.nodes[0].client, TAG, begin..begin + 1).await?;
    ensure!(histories[TAG].samples.len() == 1, "{histories:?}");

    // The byte 0xC8 is "Č" in Windows-1250, but "È" in the default code page.
    std::fs::write(
        &path,
        [&b"\xC8as"[..], format!(";{TAG}\n{begin};5\n").as_bytes()].concat(),
    )?;
    cli::run(
        &endpoints,
        &[
            "history",
            "import",
            &path,
            "--time",
            "Čas",
            "--encoding",
            "windows-1250",
            "--dry-run",
        ],
    )
    .await?
    .with_code(0)?;

    // Several files without a header. If the last one has an error, none is imported.
    let other = cluster.dir().join("other.log").display().to_string();
    let column = format!("2={TAG}");
    let import = [
        "history", "import", &path, &other, "--time", "1", "--tag", &column,
    ];
    std::fs::write(&path, format!("{},6\n", begin + 1_000))?;
    std::fs::write(&other, format!("{},warm\n", begin + 2_000))?;
    cli::run(&endpoints, &import).await?.with_code(2)?;
    std::fs::write(&path, format!("{},7\n", begin + 3_000))?;
    std::fs::write(&other, format!("{},8\n", begin + 4_000))?;
    cli::run(&endpoints, &import).await?.with_code(0)?;
    let histories = query_tags(&cluster.nodes[0].client, TAG, begin..begin + 5_000).await?;
    let values: Vec<f64> = histories[TAG]
        .samples
        .iter()
        .filter_map(|sample| sample.value)
        .collect();
    ensure!(values == [5.0, 7.0, 8.0], "{histories:?}");
    cluster.finish()
}
