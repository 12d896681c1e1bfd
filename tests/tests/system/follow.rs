//! Tests following the history as it is recorded. A client fails over to another node and receives
//! each sample once.

use super::history::{TAG, set_values};
use anyhow::{Context as _, ensure};
use labkeeper_proto::v1;
use labkeeper_proto::v1::history_service_client::HistoryServiceClient;
use labkeeper_tests::Cluster;
use labkeeper_tests::harness::history::{now_ms, wait_for_agreement};
use labkeeper_tests::harness::process::program;
use labkeeper_tests::harness::wait;
use std::process::Stdio;
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::process::ChildStdout;
use tokio::time::timeout;
use tonic::{Code, Streaming};

/// Reads CSV rows until one has the value `last`. Returns the time and value of each row.
async fn rows_until(
    last: f64,
    lines: &mut Lines<BufReader<ChildStdout>>,
) -> anyhow::Result<Vec<(i64, f64)>> {
    let mut rows = vec![];
    while rows.last().is_none_or(|(_, value)| *value != last) {
        let line = timeout(wait::SOON, lines.next_line())
            .await
            .with_context(|| format!("no {last} after {rows:?}"))??
            .context("the output ended")?;
        if let [tag, time, value, ..] = line.split(',').collect::<Vec<_>>()[..]
            && tag == TAG
            && !value.is_empty()
        {
            rows.push((
                time.parse::<jiff::Timestamp>()?.as_millisecond(),
                value.parse()?,
            ));
        }
    }
    Ok(rows)
}

#[tokio::test]
async fn history_follow_loses_no_sample_when_its_node_dies() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let from = now_ms()?;
    set_values(&cluster.clients(), 1..4).await?;
    // The CLI tries the endpoints in order, so it starts with node 0.
    let mut follow_process = tokio::process::Command::new(program()?)
        .args([
            "history",
            TAG,
            "--follow",
            "--endpoint",
            &cluster.endpoints(),
        ])
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut lines = BufReader::new(follow_process.stdout.take().context("a piped stdout")?).lines();
    let mut rows = rows_until(3.0, &mut lines).await?;
    set_values(&cluster.clients(), 4..6).await?;
    rows.extend(rows_until(5.0, &mut lines).await?);
    cluster.nodes[0].kill9()?;
    set_values(&cluster.clients_except(0), 6..9).await?;
    rows.extend(rows_until(8.0, &mut lines).await?);
    // The killed node may have sent samples that it had not yet replicated. The history is complete
    // only when that node has returned.
    cluster.nodes[0].launch()?;
    cluster.nodes[0].wait_responding().await?;
    let recorded = wait_for_agreement(&cluster, TAG, from, |history| {
        history
            .samples
            .last()
            .is_some_and(|sample| sample.value == Some(8.0))
    })
    .await?;
    let expected: Vec<_> = recorded
        .samples
        .iter()
        .filter_map(|sample| Some((sample.time_ms, sample.value?)))
        .collect();
    rows.retain(|(time_ms, _)| *time_ms >= expected[0].0);
    ensure!(
        expected.starts_with(&rows),
        "followed {rows:?}, but the nodes return {expected:?}"
    );
    cluster.finish()
}

type FollowStream = Streaming<v1::FollowHistoryResponse>;

/// Returns the first value of the stream, and the positions received until then.
async fn first_value(stream: &mut FollowStream) -> anyhow::Result<(f64, Vec<v1::HistoryPosition>)> {
    let mut positions = vec![];
    loop {
        let message = timeout(wait::SOON, stream.message())
            .await??
            .context("the stream ended")?;
        positions.extend(message.positions);
        if let Some(value) = message
            .tags
            .iter()
            .find_map(|tag| tag.value.first_chunk::<8>())
        {
            return Ok((f64::from_le_bytes(*value), positions));
        }
    }
}

#[tokio::test]
async fn history_follow_starts_now_or_at_the_beginning_and_is_limited() -> anyhow::Result<()> {
    let cluster = Cluster::start(1).await?;
    set_values(&cluster.clients(), 1..4).await?;
    wait_for_agreement(&cluster, TAG, 0, |recorded| {
        recorded
            .samples
            .last()
            .is_some_and(|sample| sample.value == Some(3.0))
    })
    .await?;
    let mut history = HistoryServiceClient::new(cluster.nodes[0].client.channel());
    let request = |everything| v1::FollowHistoryRequest {
        selectors: vec![TAG.to_owned()],
        everything,
        ..Default::default()
    };
    let mut from_beginning = history.follow_history(request(true)).await?.into_inner();
    let mut from_now = history.follow_history(request(false)).await?.into_inner();
    let first_message = timeout(wait::SOON, from_now.message())
        .await??
        .context("no message with the start position")?;
    ensure!(
        first_message.tags.is_empty()
            && first_message
                .positions
                .iter()
                .any(|at| at.segment == "cryo" && at.next > 0),
        "{first_message:?}"
    );
    set_values(&cluster.clients(), 4..5).await?;
    let oldest = first_value(&mut from_beginning).await?.0;
    let newest = first_value(&mut from_now).await?.0;
    ensure!(oldest < 2.0 && newest >= 3.0, "{oldest} and {newest}");

    let bad_glob = v1::FollowHistoryRequest {
        selectors: vec!["cryo/[".to_owned()],
        ..Default::default()
    };
    let refused = history
        .follow_history(bad_glob)
        .await
        .err()
        .context("a malformed glob was accepted")?;
    ensure!(refused.code() == Code::InvalidArgument, "{refused:?}");
    let mut others = vec![];
    let refused = loop {
        match history.follow_history(request(false)).await {
            Ok(another) => others.push(another.into_inner()),
            Err(refused) => break refused,
        }
        ensure!(others.len() < 100, "no stream was rejected");
    };
    ensure!(
        others.len() == 14 && refused.message().contains("use another node"),
        "{} and then {refused:?}",
        others.len()
    );
    // Closing a stream frees its slot.
    drop(others);
    wait::until("a free slot", wait::SOON, || async {
        Ok(history.clone().follow_history(request(false)).await?)
    })
    .await?;
    cluster.finish()
}
