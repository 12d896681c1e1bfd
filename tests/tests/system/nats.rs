//! Tests the NATS JetStream sink. The stream receives every history message exactly once, despite
//! leader crashes, outages and misconfiguration.

use anyhow::{Context as _, ensure};
use async_nats::jetstream::stream::{Config, DiscardPolicy, RetentionPolicy, Source};
use labkeeper_tests::chaos::outage::set_and_verify_each;
use labkeeper_tests::harness::history::{now_ms, wait_for_agreement};
use labkeeper_tests::harness::ports::Port;
use labkeeper_tests::harness::{cli, wait};
use labkeeper_tests::services::nats::{Nats, PASSWORD};
use labkeeper_tests::{Cluster, Lab, Setup};
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;
use tempfile::NamedTempFile;

const TAG: &str = "cryo/bank-cryo/s01";
/// The suffix of every subject for this tag.
const SUBJECT: &str = ".cryo.bank-cryo.s01";

/// Returns the configuration of a sink for `server`.
fn sink(server: &Nats) -> String {
    format!(
        "[sinks.live]\nnats = \"{}\"\nstream = \"HISTORY\"\nsubject = \"lab.history\"\ntags = [\"cryo/**\"]\n",
        server.url()
    )
}

/// Prepares a cluster with the given sinks, and writes the NATS password to `password`.
fn setup(nodes: usize, sinks: &str, password: &NamedTempFile) -> anyhow::Result<Setup> {
    std::fs::write(password.path(), PASSWORD)?;
    std::fs::set_permissions(password.path(), Permissions::from_mode(0o600))?;
    Ok(Setup::new(nodes, Lab::for_nodes(nodes)?.text(sinks))
        .with_node_key(&format!("nats_password_file = {:?}", password.path())))
}

/// Waits until the stream matches the history on all nodes, which must end with the value `last`.
async fn wait_for_stream_to_match(
    server: &Nats,
    stream: &str,
    cluster: &Cluster,
    from: i64,
    last: f64,
) -> anyhow::Result<()> {
    wait::until(
        "the stream to match the nodes' history",
        3 * wait::SOON,
        || async {
            let recorded = wait_for_agreement(cluster, TAG, from, |history| {
                history
                    .samples
                    .last()
                    .is_some_and(|sample| sample.value == Some(last))
            })
            .await?;
            let expected: Vec<(i64, f64)> = recorded
                .samples
                .iter()
                .filter(|sample| sample.is_good)
                .filter_map(|sample| Some((sample.time_ms, sample.value?)))
                .collect();
            let found = samples_in_stream(server, stream).await?;
            ensure!(found == expected, "{found:?}, not {expected:?}");
            Ok(())
        },
    )
    .await
}

/// Returns the tag's good samples from a stream, in stream order.
async fn samples_in_stream(server: &Nats, stream: &str) -> anyhow::Result<Vec<(i64, f64)>> {
    let mut samples = vec![];
    for (_, message) in server
        .messages(stream, ">")
        .await?
        .into_iter()
        .filter(|(subject, _)| subject.ends_with(SUBJECT))
    {
        for sample in message
            .as_array()
            .context("a list")?
            .iter()
            .filter(|sample| sample["quality"] == "good")
        {
            let time: jiff::Timestamp = sample["time"].as_str().context("a time")?.parse()?;
            samples.push((
                time.as_millisecond(),
                sample["value"]
                    .as_f64()
                    .with_context(|| sample.to_string())?,
            ));
        }
    }
    Ok(samples)
}

/// Waits until the status line of a sink contains `text`.
async fn wait_for_sink_status(cluster: &Cluster, sink: &str, text: &str) -> anyhow::Result<()> {
    wait::until(
        &format!("the sink {sink} to report {text:?}"),
        2 * wait::SOON,
        || async {
            let status = cli::run(&cluster.endpoints(), &["history", "status"])
                .await?
                .with_code(0)?
                .out;
            ensure!(
                status
                    .lines()
                    .any(|line| line.starts_with(&format!("sink {sink}: ")) && line.contains(text)),
                "{status}"
            );
            Ok(())
        },
    )
    .await
}

#[tokio::test]
async fn stream_matches_history_despite_failover_and_server_data_loss() -> anyhow::Result<()> {
    let mut server = Nats::start(Nats::jetstream()).await?;
    let password = NamedTempFile::new()?;
    let mut cluster = setup(3, &sink(&server), &password)?.start().await?;
    let from = now_ms()? - 60_000;
    set_and_verify_each(&cluster.clients(), TAG, 1..4).await?;
    wait_for_stream_to_match(&server, "HISTORY", &cluster, from, 3.0).await?;
    wait_for_sink_status(&cluster, "live", "exported up to 20").await?;

    let leader = cluster.leader().await?;
    cluster.nodes[leader].kill9()?;
    set_and_verify_each(&cluster.clients_except(leader), TAG, 4..7).await?;
    cluster.nodes[leader].launch()?;
    cluster.nodes[leader].wait_responding().await?;
    wait_for_stream_to_match(&server, "HISTORY", &cluster, from, 6.0).await?;

    server.kill9()?;
    let old_copy = tempfile::tempdir()?;
    let copy = |from: &std::path::Path, to: &std::path::Path| -> anyhow::Result<()> {
        ensure!(
            Command::new("cp")
                .arg("-a")
                .arg(from.join("."))
                .arg(to)
                .status()?
                .success(),
            "cp failed"
        );
        Ok(())
    };
    copy(&server.stream_dir("HISTORY"), old_copy.path())?;
    set_and_verify_each(&cluster.clients(), TAG, 7..10).await?;
    wait_for_sink_status(&cluster, "live", "; current error: ").await?;
    server.launch().await?;
    wait_for_stream_to_match(&server, "HISTORY", &cluster, from, 9.0).await?;

    // Simulate a power cut before the server had flushed its latest messages.
    server.kill9()?;
    std::fs::remove_dir_all(server.stream_dir("HISTORY"))?;
    std::fs::create_dir(server.stream_dir("HISTORY"))?;
    copy(old_copy.path(), &server.stream_dir("HISTORY"))?;
    server.launch().await?;
    set_and_verify_each(&cluster.clients(), TAG, 10..12).await?;
    wait_for_stream_to_match(&server, "HISTORY", &cluster, from, 11.0).await?;

    // Deleting the stream makes the sink send everything again.
    server.client().await?.delete_stream("HISTORY").await?;
    set_and_verify_each(&cluster.clients(), TAG, 12..13).await?;
    wait_for_stream_to_match(&server, "HISTORY", &cluster, from, 12.0).await?;
    let all_messages = server.messages("HISTORY", "lab.history.>").await?;
    ensure!(
        all_messages
            .iter()
            .all(|(subject, _)| subject.starts_with("lab.history.cryo.")),
        "the stream has tags that were not selected: {all_messages:?}"
    );
    cluster.finish()
}

#[tokio::test]
async fn stream_that_retains_only_the_latest_message_gets_no_duplicates() -> anyhow::Result<()> {
    let server = Nats::start_encrypted().await?;
    let client = server.client().await?;
    let latest = Config {
        name: "HISTORY".into(),
        subjects: vec!["lab.>".into()],
        max_messages_per_subject: 1,
        ..Config::default()
    };
    client.create_stream(latest).await?;
    let mirror = Some(Source {
        name: "HISTORY".into(),
        ..Source::default()
    });
    client
        .create_stream(Config {
            name: "EVERYTHING".into(),
            mirror,
            ..Config::default()
        })
        .await?;
    let password = NamedTempFile::new()?;
    let trusted = server.certificate().display().to_string();
    let mut cluster = setup(1, &sink(&server), &password)?
        .with_environment("SSL_CERT_FILE", &trusted)
        .start()
        .await?;
    let from = now_ms()? - 60_000;
    for round in 0..3 {
        set_and_verify_each(&cluster.clients(), TAG, 1 + 3 * round..4 + 3 * round).await?;
        cluster.nodes[0].kill9()?;
        cluster.nodes[0].launch()?;
        cluster.nodes[0].wait_responding().await?;
    }
    set_and_verify_each(&cluster.clients(), TAG, 10..11).await?;
    wait_for_stream_to_match(&server, "EVERYTHING", &cluster, from, 10.0).await?;
    let retained = server.messages("HISTORY", ">").await?;
    ensure!(
        retained
            .iter()
            .filter(|(subject, _)| subject.ends_with(SUBJECT))
            .count()
            == 1,
        "expected only the latest message: {retained:?}"
    );
    cluster.finish()
}

#[tokio::test]
async fn nats_sink_reports_misconfiguration_and_resumes_once_fixed() -> anyhow::Result<()> {
    let server = Nats::start(Nats::jetstream()).await?;
    let without_jetstream = Nats::start("").await?;
    let unused_port = Port::reserve()?;
    let client = server.client().await?;
    let stream = |name: &str| Config {
        name: name.into(),
        subjects: vec![format!("{name}.>")],
        ..Config::default()
    };
    client
        .create_stream(Config {
            max_message_size: 300,
            ..stream("small")
        })
        .await?;
    client
        .create_stream(Config {
            retention: RetentionPolicy::WorkQueue,
            ..stream("queue")
        })
        .await?;
    client
        .create_stream(Config {
            subjects: vec!["some.>".into()],
            ..stream("other")
        })
        .await?;
    let full = Config {
        max_messages: 1,
        discard: DiscardPolicy::New,
        ..stream("full")
    };
    client.create_stream(full.clone()).await?;
    let url = server.url();
    let refused = server.url().replace("lab@", "nobody@");
    let cases = [
        (
            "gone",
            format!("nats://{}", unused_port.address()),
            "Connection refused",
        ),
        ("refused", refused, "the server rejected the login"),
        (
            "plain",
            without_jetstream.url(),
            "JetStream is not available",
        ),
        (
            "small",
            url.clone(),
            "raise max_payload of the server, and max_msg_size of the stream",
        ),
        ("queue", url.clone(), "its retention must be \"limits\""),
        ("other", url.clone(), "does not accept other.>, only some.>"),
        ("full", url, "maximum messages exceeded"),
    ];
    let sinks = cases
        .iter()
        .map(|(name, url, _)| format!("[sinks.{name}]\nnats = \"{url}\"\ntags = [\"{TAG}\"]\n"));
    let password = NamedTempFile::new()?;
    let cluster = setup(1, &sinks.collect::<String>(), &password)?
        .start()
        .await?;
    let from = now_ms()? - 60_000;
    set_and_verify_each(&cluster.clients(), TAG, 1..4).await?;
    for (name, _, text) in cases {
        wait_for_sink_status(&cluster, name, text).await?;
    }
    client
        .update_stream(Config {
            max_messages: -1,
            ..full
        })
        .await?;
    wait_for_stream_to_match(&server, "full", &cluster, from, 3.0).await?;
    cluster.finish()
}
