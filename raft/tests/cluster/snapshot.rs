//! A node that is far behind receives a snapshot in chunks while the cluster keeps committing.

use crate::harness::{
    Node, TEST_TIMEOUT, apply_site_command, large_site, propose, setpoint_value, state_bytes,
    test_deadline, wait_for_snapshots, wait_until_applied,
};
use labkeeper_machine::Reply;
use labkeeper_model::Value;
use labkeeper_raft::Options;
use labkeeper_raft::network::CHUNK_BYTES_MAX;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

fn frequent_snapshots(options: &mut Options) {
    options.snapshot_every = 200;
    options.snapshot_keep = 50;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_node_receives_a_snapshot_while_commits_continue() {
    let first = Node::start_with(
        "a",
        tempfile::tempdir().expect("a directory"),
        None,
        frequent_snapshots,
    )
    .await;
    first
        .cluster
        .initialize(first.info())
        .await
        .expect("a site");
    let applied = first
        .cluster
        .propose(
            apply_site_command(large_site(|| "x".repeat(1_800))),
            test_deadline(),
        )
        .await
        .expect("an outcome");
    assert_eq!(
        applied.reply.map_err(|rejection| rejection.message),
        Ok(Reply::SiteVersion(1))
    );
    for number in 1..=600 {
        propose(&first.cluster, number).await;
    }
    assert!(
        state_bytes(&first.cluster).len() > 2 * CHUNK_BYTES_MAX,
        "the snapshot must span several chunks"
    );
    wait_for_snapshots(&first).await;

    // A client keeps writing during the join.
    let writer = first.cluster.clone();
    let done = Arc::new(AtomicBool::new(false));
    let stop = done.clone();
    let writing = tokio::spawn(async move {
        let mut number = 600;
        while !stop.load(Ordering::Relaxed) {
            number += 1;
            propose(&writer, number).await;
        }
        number
    });
    let joiner = Node::start_with(
        "b",
        tempfile::tempdir().expect("a directory"),
        None,
        frequent_snapshots,
    )
    .await;
    joiner.join(&first).await;
    done.store(true, Ordering::Relaxed);
    let last_value = writing.await.expect("a number");
    assert!(
        last_value > 601,
        "nothing was committed during the snapshot transfer"
    );
    assert!(
        joiner.cluster.status().snapshot > 0,
        "the node must catch up by snapshot, not by log: {:?}",
        joiner.cluster.status()
    );

    let proposed = propose(&joiner.cluster, last_value + 1).await;
    let nodes = [first, joiner];
    wait_until_applied(&nodes, proposed.log_index).await;
    assert_eq!(
        state_bytes(&nodes[0].cluster),
        state_bytes(&nodes[1].cluster)
    );

    // After a crash, the node starts from its own copy of the snapshot.
    let [first, joiner] = nodes;
    let before = joiner.cluster.status().applied;
    let (dir, address) = joiner.kill();
    let joiner = Node::start_with("b", dir, Some(address), frequent_snapshots).await;
    assert!(
        joiner.cluster.read(labkeeper_machine::Machine::applied) > 0,
        "the snapshot must be loaded before any other node responds"
    );
    tokio::time::timeout(TEST_TIMEOUT, joiner.cluster.wait_until_recovered())
        .await
        .expect("recovery");
    wait_until_applied(&[joiner], before).await;
    assert_eq!(
        setpoint_value(&first.cluster),
        Some(Value::F64((last_value + 1) as f64))
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn node_catches_up_by_snapshot_after_a_long_outage() {
    let first = Node::start_with(
        "a",
        tempfile::tempdir().expect("a directory"),
        None,
        frequent_snapshots,
    )
    .await;
    first
        .cluster
        .initialize(first.info())
        .await
        .expect("a site");
    crate::harness::apply_site(&first.cluster).await;
    let mut others = vec![];
    for name in ["b", "c"] {
        let node = Node::start_with(
            name,
            tempfile::tempdir().expect("a directory"),
            None,
            frequent_snapshots,
        )
        .await;
        node.join(&first).await;
        others.push(node);
    }
    let offline = others.remove(0);
    let name = offline.name;
    let (dir, address) = offline.kill();
    for number in 1..=900 {
        propose(&others[0].cluster, number).await;
    }
    let restarted = Node::start_with(name, dir, Some(address), frequent_snapshots).await;
    tokio::time::timeout(TEST_TIMEOUT, restarted.cluster.wait_until_recovered())
        .await
        .expect("recovery");
    let proposed = propose(&restarted.cluster, 901).await;
    let nodes = [first, restarted];
    wait_until_applied(&nodes, proposed.log_index).await;
    assert_eq!(
        state_bytes(&nodes[0].cluster),
        state_bytes(&nodes[1].cluster)
    );
}

/// Starts a site of one node whose setpoint is 210, and flips one bit of its snapshot file.
async fn site_with_damaged_snapshot() -> Node {
    let node = Node::start_with(
        "a",
        tempfile::tempdir().expect("a directory"),
        None,
        frequent_snapshots,
    )
    .await;
    node.cluster.initialize(node.info()).await.expect("a site");
    crate::harness::apply_site(&node.cluster).await;
    for number in 1..=210 {
        propose(&node.cluster, number).await;
    }
    wait_for_snapshots(&node).await;
    let mut files = std::fs::read_dir(node.dir.path().join("snapshot")).expect("a directory");
    let path = files.next().expect("a snapshot").expect("an entry").path();
    let mut bytes = std::fs::read(&path).expect("a file");
    bytes[100] ^= 1;
    std::fs::write(path, bytes).expect("the write succeeds");
    node
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_snapshot_is_rewritten_for_a_joining_node() {
    let first = site_with_damaged_snapshot().await;
    let joiner = Node::start("b").await;
    tokio::time::timeout(TEST_TIMEOUT, joiner.join(&first))
        .await
        .expect("a join");
    assert!(
        first.cluster.snapshot_damage().is_some(),
        "the damage must be reported"
    );
    let index = propose(&first.cluster, 211).await.log_index;
    let nodes = [first, joiner];
    wait_until_applied(&nodes, index).await;
    assert_eq!(
        state_bytes(&nodes[0].cluster),
        state_bytes(&nodes[1].cluster)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_snapshot_is_rewritten_at_an_orderly_stop() {
    let node = site_with_damaged_snapshot().await;
    node.cluster.shutdown().await;
    let (dir, address) = node.kill();
    let node = Node::start_with("a", dir, Some(address), frequent_snapshots).await;
    tokio::time::timeout(TEST_TIMEOUT, node.cluster.wait_until_recovered())
        .await
        .expect("recovery");
    assert_eq!(setpoint_value(&node.cluster), Some(Value::F64(210.0)));
}
