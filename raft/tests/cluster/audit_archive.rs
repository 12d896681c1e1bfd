//! The audit archive across snapshots: a crash loses no entry, and a node that has received a
//! snapshot fetches the older entries.

use crate::harness::{
    Node, apply_site, propose, single_node_site, test_deadline, wait_for_snapshots,
    wait_until_applied,
};
use futures::future::join_all;
use labkeeper_audit::Block;
use labkeeper_raft::store::data_dir::DataDir;
use labkeeper_raft::{Options, recovery};
use std::time::Duration;
use tokio::time::{Instant, sleep};

fn frequent_snapshots(options: &mut Options) {
    options.snapshot_every = 200;
    options.snapshot_keep = 0;
}

/// Returns the node's first 11,000 audit entries, as far as it has them.
fn oldest_entries(node: &Node) -> Block {
    let view = node
        .cluster
        .audit_archive()
        .view(node.cluster.read(Block::of_state));
    let entries = view
        .parts
        .iter()
        .flat_map(|part| part.load().expect("a readable file").entries.clone());
    Block {
        entries: entries.take_while(|entry| entry.number <= 11_000).collect(),
        ..Block::default()
    }
}

/// No task writes the archive here, so only the snapshots can have done it.
#[tokio::test(flavor = "multi_thread")]
async fn entries_before_a_snapshot_survive_a_crash_and_reach_a_new_node() {
    let node = Node::start_with(
        "a",
        tempfile::tempdir().expect("a directory"),
        None,
        frequent_snapshots,
    )
    .await;
    node.cluster.initialize(node.info()).await.expect("a site");
    apply_site(&node.cluster).await;
    for first in (1..11_000_u64).step_by(250) {
        join_all((first..first + 250).map(|number| propose(&node.cluster, number))).await;
    }
    for number in 1..=200 {
        propose(&node.cluster, 11_000 + number).await;
    }
    wait_for_snapshots(&node).await;
    let (dir, address) = node.kill();

    let nodes = [
        Node::start_with("a", dir, Some(address), frequent_snapshots).await,
        Node::start("b").await,
    ];
    let index = propose(&nodes[0].cluster, 11_201).await.log_index;
    let expected = oldest_entries(&nodes[0]);
    assert_eq!(expected.entries.len(), 11_000);
    expected.verify().expect("an intact chain");

    nodes[1].join(&nodes[0]).await;
    wait_until_applied(&nodes, index).await;
    let first = oldest_entries(&nodes[1]).first();
    assert!(first > 1_000, "the new node starts from a snapshot");
    nodes[1]
        .cluster
        .audit_archive()
        .flush()
        .expect("its own entries are written");
    nodes[1]
        .cluster
        .pull_audit(&nodes[0].address, 1..=first - 1, u64::MAX)
        .await
        .expect("the older entries");
    assert!(oldest_entries(&nodes[1]) == expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn recovery_archives_the_entries_that_only_the_log_has() {
    let node = single_node_site("a").await;
    apply_site(&node.cluster).await;
    join_all((1..=1_000).map(|number| propose(&node.cluster, number))).await;
    let name = node.info().name;
    let deadline = test_deadline();
    let (dir, _) = node.kill();
    // The killed node releases its files shortly.
    let archive = loop {
        let replay = async { recovery::replay(&DataDir::open_for_reset(dir.path(), &name)?).await };
        match replay.await {
            Ok(replayed) => break replayed.audit_archive,
            Err(error) => assert!(Instant::now() < deadline, "{error}"),
        }
        sleep(Duration::from_millis(20)).await;
    };
    let store = archive.store().expect("a directory");
    assert_eq!(
        store.index().bytes(),
        0,
        "the user has not confirmed the recovery yet"
    );
    archive.flush().expect("free disk space");
    assert!(store.index().missing(1, 1_000).is_empty());
}
