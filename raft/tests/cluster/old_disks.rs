//! A data directory that is restored from an older copy lacks entries that its node has
//! acknowledged. Such a node must not cause the other nodes to lose them.

use crate::harness::{
    Node, TEST_TIMEOUT, apply_site, propose, setpoint_value, single_node_site, test_deadline,
    three_node_site, wait_for_leader, wait_until_applied,
};
use labkeeper_machine::{LogCommand, Reply};
use labkeeper_model::{ErrorCode, LeaseTerms, SessionId, Value};
use std::path::Path;
use std::time::Duration;
use tempfile::TempDir;
use tokio::time::{Instant, sleep};

const TERMS: LeaseTerms = LeaseTerms {
    renew: Duration::from_millis(300),
    lease: Duration::from_millis(1_500),
    guard: Duration::from_millis(400),
    drift_ppm: 10_000,
};

pub(crate) fn copy(from: &Path, to: &Path) {
    for entry in std::fs::read_dir(from).expect("a directory") {
        let entry = entry.expect("an entry");
        let target = to.join(entry.file_name());
        if entry.file_type().expect("a type").is_dir() {
            std::fs::create_dir(&target).expect("free disk space");
            copy(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).expect("free disk space");
        }
    }
}

/// Opens a session for `node` and renews it once the opening entry is on its disk, as a running
/// node does. The commands are proposed through the node `proposer`.
pub(crate) async fn open_and_renew_session(node: &Node, proposer: &Node) {
    let id = node.id();
    let deadline = test_deadline();
    let opened = proposer
        .cluster
        .propose(
            LogCommand::OpenSession {
                node: id,
                after: SessionId(0),
                terms: TERMS,
            },
            deadline,
        )
        .await
        .expect("an outcome");
    let Ok(Reply::Session(session)) = opened.reply else {
        panic!("{opened:?}")
    };
    while node.cluster.durable_index() < opened.log_index {
        assert!(
            Instant::now() < deadline,
            "{} never stored the entry that opened its session",
            node.name
        );
        sleep(Duration::from_millis(1)).await;
    }
    let renew = LogCommand::RenewSession {
        node: id,
        session,
        seq: 1,
    };
    assert_eq!(
        proposer
            .cluster
            .propose(renew, deadline)
            .await
            .expect("an outcome")
            .reply,
        Ok(Reply::Done)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn rolled_back_node_does_not_vote_and_no_commit_is_lost() {
    let mut nodes = three_node_site().await;
    let first = nodes.remove(wait_for_leader(&nodes).await);
    let [offline, restored] =
        <[Node; 2]>::try_from(nodes).unwrap_or_else(|_| panic!("two are left"));
    let name = restored.name;
    let (dir, address) = restored.kill();
    let old_copy = tempfile::tempdir().expect("a directory");
    copy(dir.path(), old_copy.path());
    let restored = Node::start_with(name, dir, Some(address), |_| {}).await;
    open_and_renew_session(&restored, &first).await;
    let nodes = [first, offline, restored];
    // A node stores its commit index together with the next entry. A running site appends entries
    // all the time, so do that here too.
    for _ in 0..2 {
        let proposed = propose(&nodes[0].cluster, 1).await;
        wait_until_applied(&nodes, proposed.log_index).await;
    }
    let [first, offline, restored] = nodes;

    // Only the first node and the node to be restored acknowledge this entry. The third node is
    // offline.
    let offline_name = offline.name;
    let (offline_dir, offline_address) = offline.kill();
    propose(&first.cluster, 2).await;
    let first_name = first.name;
    let (first_dir, first_address) = first.kill();
    let (_lost, address): (TempDir, String) = restored.kill();
    let restored = Node::start_with(name, old_copy, Some(address), |_| {}).await;
    let offline = Node::start_with(offline_name, offline_dir, Some(offline_address), |_| {}).await;
    let fault = tokio::time::timeout(TEST_TIMEOUT, restored.cluster.fatal())
        .await
        .expect("the node detects the rollback");
    assert_eq!(fault.code, ErrorCode::DataDirOld, "{fault}");
    drop(restored.kill());

    let first = Node::start_with(first_name, first_dir, Some(first_address), |_| {}).await;
    let nodes = [first, offline];
    wait_for_leader(&nodes).await;
    for node in &nodes {
        node.cluster
            .read_barrier(test_deadline())
            .await
            .expect("a majority");
        assert_eq!(
            setpoint_value(&node.cluster),
            Some(Value::F64(2.0)),
            "an acknowledged setpoint is gone from {}",
            node.name
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_recovers_when_all_nodes_lose_power_at_once() {
    let nodes = three_node_site().await;
    for node in &nodes {
        open_and_renew_session(node, &nodes[0]).await;
    }
    propose(&nodes[0].cluster, 1).await;
    let killed: Vec<_> = nodes
        .into_iter()
        .map(|node| (node.name, node.kill()))
        .collect();
    let mut nodes = vec![];
    for (name, (dir, address)) in killed {
        nodes.push(Node::start_with(name, dir, Some(address), |_| {}).await);
    }
    let leader_index = wait_for_leader(&nodes).await;
    propose(&nodes[leader_index].cluster, 2).await;
}

/// Starts a site of two nodes. The first is the only voter, so it can lead without the second.
pub(crate) async fn two_node_site() -> (Node, Node) {
    let first = single_node_site("lab-a").await;
    let second = Node::start("lab-b").await;
    second.join(&first).await;
    assert_eq!(first.cluster.status().voters, [first.id()]);
    apply_site(&first.cluster).await;
    (first, second)
}

#[tokio::test(flavor = "multi_thread")]
async fn rolled_back_sole_voter_recovers_entries_from_the_learner() {
    let (first, second) = two_node_site().await;
    propose(&first.cluster, 1).await;
    let name = first.name;
    let (dir, address) = first.kill();
    let old_copy = tempfile::tempdir().expect("a directory");
    copy(dir.path(), old_copy.path());
    let first = Node::start_with(name, dir, Some(address), |_| {}).await;
    let mut nodes = [first, second];
    for number in 2..=40 {
        let proposed = propose(&nodes[0].cluster, number).await;
        if number == 40 {
            wait_until_applied(&nodes, proposed.log_index).await;
        }
    }
    let [first, second] = nodes;
    let (_lost, address) = first.kill();
    nodes = [
        Node::start_with(name, old_copy, Some(address), |_| {}).await,
        second,
    ];
    wait_for_leader(&nodes).await;
    for node in &nodes {
        node.cluster
            .read_barrier(test_deadline())
            .await
            .expect("a majority");
        assert_eq!(
            setpoint_value(&node.cluster),
            Some(Value::F64(40.0)),
            "an acknowledged setpoint is gone from {}",
            node.name
        );
    }
    let proposed = propose(&nodes[0].cluster, 41).await;
    wait_until_applied(&nodes, proposed.log_index).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sole_voter_leads_while_the_learner_is_offline() {
    let (first, second) = two_node_site().await;
    propose(&first.cluster, 1).await;
    let name = first.name;
    let _second = second.kill();
    let (dir, address) = first.kill();
    let nodes = [Node::start_with(name, dir, Some(address), |_| {}).await];
    wait_for_leader(&nodes).await;
    propose(&nodes[0].cluster, 2).await;
}
