//! Sites with one voter: an orderly shutdown of that voter, and clones of it.

use crate::harness::{
    Node, TEST_TIMEOUT, apply_site, propose, single_node_site, test_deadline, wait_for_leader,
    wait_until_applied,
};
use crate::old_disks::{copy, open_and_renew_session, two_node_site};
use labkeeper_machine::LogCommand;
use labkeeper_model::ErrorCode;

async fn restart(node: Node) -> Node {
    let name = node.name;
    let (dir, address) = node.kill();
    Node::start_with(name, dir, Some(address), |_| {}).await
}

#[tokio::test(flavor = "multi_thread")]
async fn either_of_two_nodes_commits_while_the_other_reboots() {
    let mut nodes: [Node; 2] = two_node_site().await.into();
    for round in 1..=2 {
        open_and_renew_session(&nodes[1], &nodes[0]).await;
        let index = propose(&nodes[0].cluster, round).await.log_index;
        wait_until_applied(&nodes, index).await;
        let [voter, other] = nodes;
        voter.cluster.shutdown().await;
        assert_eq!(other.cluster.status().voters, [other.id()]);
        propose(&other.cluster, 10 + round).await;
        nodes = [other, restart(voter).await];
        assert_eq!(wait_for_leader(&nodes).await, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn vote_stays_if_the_other_node_is_stopping_or_has_just_failed() {
    for is_stopping in [true, false] {
        let (voter, other) = two_node_site().await;
        open_and_renew_session(&other, &voter).await;
        if is_stopping {
            let session = voter
                .cluster
                .read(|machine| machine.session(other.id()).expect("a session").id);
            voter
                .cluster
                .propose(
                    LogCommand::EndSession {
                        node: other.id(),
                        session,
                    },
                    test_deadline(),
                )
                .await
                .expect("an outcome");
        } else {
            other
                .faults
                .refuse_calls
                .store(true, std::sync::atomic::Ordering::Relaxed);
        }
        voter.cluster.shutdown().await;
        assert_eq!(
            voter.cluster.status().voters,
            [voter.id()],
            "is_stopping: {is_stopping}"
        );
    }
}

/// Copies the data of the only voter, restarts that voter, and then starts the copy at another
/// address.
async fn assert_clone_stops(voter: Node, learner: Option<Node>, moves: bool) {
    let name = voter.name;
    let (dir, address) = voter.kill();
    let copied = tempfile::tempdir().expect("a directory");
    copy(dir.path(), copied.path());
    let voter = Node::start_with(name, dir, (!moves).then_some(address), |_| {}).await;
    voter
        .cluster
        .announce(voter.info())
        .await
        .expect("a leader");
    let index = propose(&voter.cluster, 1).await.log_index;
    wait_until_applied(learner.as_slice(), index).await;
    // Only a learner that knows its leader can forward a command.
    if let Some(learner) = &learner {
        propose(&learner.cluster, 3).await;
    }
    let term = voter.cluster.status().term;

    let clone = Node::start_with(name, copied, None, |_| {}).await;
    let fault = tokio::time::timeout(TEST_TIMEOUT, clone.cluster.fatal())
        .await
        .expect("the clone stops");
    assert_eq!(fault.code, ErrorCode::DataDirCopied, "{fault}");
    assert!(fault.message.contains(&voter.address), "{fault}");
    assert!(!clone.cluster.is_leader());
    propose(&voter.cluster, 2).await;
    assert_eq!(
        voter.cluster.status().term,
        term,
        "the real voter was deposed"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn clone_of_the_only_node_stops() {
    let node = single_node_site("lab-a").await;
    apply_site(&node.cluster).await;
    assert_clone_stops(node, None, false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clone_of_the_only_voter_stops_even_if_the_voter_has_moved() {
    for moves in [false, true] {
        let (voter, learner) = two_node_site().await;
        assert_clone_stops(voter, Some(learner), moves).await;
    }
}
