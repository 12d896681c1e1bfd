//! Tests nodes that keep only a part of the history.

use super::{TAG, set_values, wait_for_history};
use anyhow::{Context as _, ensure};
use labkeeper_proto::v1;
use labkeeper_proto::v1::history_service_client::HistoryServiceClient;
use labkeeper_proto::v1::peer_service_client::PeerServiceClient;
use labkeeper_tests::harness::history::{
    now_ms, query, query_tags, random_samples, wait_for_agreement,
};
use labkeeper_tests::harness::wait;
use labkeeper_tests::{Lab, Node, Setup};
use std::collections::BTreeSet;

#[tokio::test]
async fn witness_without_history_answers_from_the_copies_of_other_nodes() -> anyhow::Result<()> {
    let from = now_ms()?;
    let setup = Setup::new(3, Lab::for_nodes(2)?)
        .with_long_lease()
        .with_node_toml("\n[history]\nsegments = \"own\"\n");
    let mut cluster = setup.start().await?;
    let witness = &mut cluster.nodes[2];
    witness.stop().await?;
    let config = std::fs::read_to_string(witness.config())?
        .replace("[\"*\"]", "[]")
        .replace("\"own\"", "\"none\"");
    std::fs::write(witness.config(), config)?;
    std::fs::remove_dir_all(witness.data_dir().join("history"))?;
    witness.start().await?;
    set_values(&cluster.clients(), 1..3).await?;
    wait_for_history(&cluster, from, 2.0).await?;

    let clients = cluster.clients();
    let stored = v1::QueryHistoryRequest {
        selectors: vec![TAG.to_owned()],
        from_unix_ms: from,
        passed_on: true,
        ..Default::default()
    };
    wait::until(
        "exactly the two other nodes to store the samples",
        wait::SOON,
        || async {
            for (index, client) in clients.iter().enumerate() {
                let history = query(client, stored.clone()).await?;
                ensure!(
                    history[TAG]
                        .samples
                        .iter()
                        .any(|sample| sample.value == Some(2.0))
                        == (index < 2),
                    "node {index}: {history:?}"
                );
            }
            let all = query_tags(&clients[2], "*/*/s01", from..0).await?;
            ensure!(
                all.values()
                    .filter(|history| !history.samples.is_empty())
                    .count()
                    == 3,
                "{all:?}"
            );
            // An export needs the witness to know a copy of each segment.
            let export = v1::ExportHistoryRequest {
                selectors: vec!["*/*/s01".to_owned()],
                from_unix_ms: from,
                ..Default::default()
            };
            let mut chunks = HistoryServiceClient::new(clients[2].channel())
                .export_history(export)
                .await?
                .into_inner();
            let mut files = BTreeSet::new();
            while let Some(chunk) = chunks.message().await? {
                files.insert(chunk.file);
            }
            ensure!(files.len() >= 3, "{files:?}");
            Ok(())
        },
    )
    .await?;

    let mut service = HistoryServiceClient::new(clients[2].channel());
    let local = v1::ExportHistoryRequest {
        selectors: vec![TAG.to_owned()],
        from_unix_ms: from,
        passed_on: true,
        ..Default::default()
    };
    let incomplete = service
        .export_history(local)
        .await?
        .into_inner()
        .message()
        .await
        .expect_err("the witness has no copy");
    ensure!(
        incomplete.message().contains("no complete copy"),
        "{incomplete}"
    );
    let selectors = vec!["*/*/s01".to_owned()];
    let follow = v1::FollowHistoryRequest {
        selectors,
        everything: true,
        ..Default::default()
    };
    let mut stream = service.follow_history(follow).await?.into_inner();
    let mut followed = BTreeSet::new();
    while followed.len() < 3 {
        followed.extend(
            stream
                .message()
                .await?
                .context("the stream has ended")?
                .tags
                .into_iter()
                .map(|tag| tag.tag),
        );
    }
    let import = futures::stream::iter([random_samples(TAG, from - super::DAY_MS, 0)]);
    let refused = service
        .ingest_history(import)
        .await?
        .into_inner()
        .message()
        .await
        .expect_err("the witness cannot compare it");
    ensure!(
        refused.message().contains("send the import to"),
        "{refused}"
    );

    cluster.nodes[0].kill9()?;
    // Only the copy still has the first value, because the device has the second.
    wait_for_agreement(&cluster, TAG, from, |history| {
        history
            .samples
            .iter()
            .any(|sample| sample.value == Some(1.0))
    })
    .await?;
    cluster.finish()
}

#[tokio::test]
async fn joining_node_does_not_begin_to_keep_all_segments() -> anyhow::Result<()> {
    let mut cluster = Setup::new(3, Lab::for_nodes(1)?)
        .with_long_lease()
        .with_node_toml("\n[history]\nsegments = \"own\"\n")
        .uninitialised()
        .await?;
    cluster.initialize().await?;

    // A wrong decision lasts only until the next one, a second later.
    for node in cluster.nodes[1..].iter().rev() {
        let state = PeerServiceClient::new(node.client.channel())
            .get_node_state(v1::GetNodeStateRequest {})
            .await?
            .into_inner();
        let kept = state.kept_history.context("no kept history")?;
        ensure!(kept.partial, "{} keeps all segments", node.name);
    }
    cluster.finish()
}

/// Returns whether a node's own copy has a value of the tag.
async fn has_stored(node: &Node, from_unix_ms: i64, value: f64) -> anyhow::Result<bool> {
    let request = v1::QueryHistoryRequest {
        selectors: vec![TAG.to_owned()],
        from_unix_ms,
        passed_on: true,
        ..Default::default()
    };
    Ok(query(&node.client, request)
        .await?
        .values()
        .flat_map(|history| &history.samples)
        .any(|sample| sample.value == Some(value)))
}

/// The timeout includes the minute after which a fast clock has a copy replaced.
async fn wait_until_stored(node: &Node, from_unix_ms: i64, value: f64) -> anyhow::Result<()> {
    wait::until(
        &format!("{} to store the value {value}", node.name),
        8 * wait::SOON,
        || async {
            ensure!(has_stored(node, from_unix_ms, value).await?, "it has not");
            Ok(())
        },
    )
    .await
}

#[tokio::test]
async fn copy_of_a_silent_node_is_made_again_with_its_earlier_samples() -> anyhow::Result<()> {
    let from = now_ms()?;
    let lab = Lab::empty()
        .segment("cryo", "lab-a")
        .bank("cryo", "bank-cryo")?;
    let history = "\n[history]\nsegments = \"own\"\ncopies = 2\n";
    let mut cluster = Setup::new(3, lab)
        .with_clocks()
        .with_long_lease()
        .with_node_toml(history)
        .start()
        .await?;
    set_values(&cluster.clients(), 1..2).await?;
    let (copy, spare) = wait::until(
        "exactly one other node to store the value",
        wait::SOON,
        || async {
            let second = has_stored(&cluster.nodes[1], from, 1.0).await?;
            let third = has_stored(&cluster.nodes[2], from, 1.0).await?;
            ensure!(second != third, "lab-b: {second}, lab-c: {third}");
            Ok(if second { (1, 2) } else { (2, 1) })
        },
    )
    .await?;

    cluster.nodes[copy].kill9()?;
    let survivors = cluster.clients_except(copy);
    set_values(&survivors, 2..3).await?;
    wait_until_stored(&cluster.nodes[0], from, 2.0).await?;
    ensure!(
        !has_stored(&cluster.nodes[spare], from, 1.0).await?,
        "a short silence must move no copy"
    );

    // Ten minutes pass in one. Only this node's clock counts, because each node decides for itself.
    cluster.nodes[spare].clock()?.set_rate(10.0)?;
    wait_until_stored(&cluster.nodes[spare], from, 1.0).await?;
    cluster.nodes[spare].clock()?.set_rate(1.0)?;
    set_values(&survivors, 3..4).await?;
    wait_until_stored(&cluster.nodes[spare], from, 3.0).await?;
    cluster.finish()
}

#[tokio::test]
async fn export_warns_at_a_full_node_that_could_not_catch_up() -> anyhow::Result<()> {
    let from = now_ms()?;
    let mut cluster = Setup::new(2, Lab::for_nodes(2)?)
        .with_long_lease()
        .start()
        .await?;
    set_values(&cluster.clients(), 1..3).await?;
    wait_for_history(&cluster, from, 2.0).await?;
    cluster.nodes[1].kill9()?;
    cluster.nodes[0].stop().await?;
    cluster.nodes[0].start().await?;
    wait::until("the export to warn", wait::SOON, || async {
        let export = v1::ExportHistoryRequest {
            selectors: vec![TAG.to_owned()],
            from_unix_ms: from,
            ..Default::default()
        };
        let mut chunks = HistoryServiceClient::new(cluster.nodes[0].client.channel())
            .export_history(export)
            .await?
            .into_inner();
        while !chunks
            .message()
            .await?
            .context("no warning")?
            .warning
            .contains("no complete copy of cryo")
        {}
        Ok(())
    })
    .await?;
    cluster.finish()
}
