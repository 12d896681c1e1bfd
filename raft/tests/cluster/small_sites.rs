//! Sites with one voter: an orderly shutdown of that voter, and clones of it.

use crate::harness::{Node, propose, test_deadline, wait_for_leader, wait_until_applied};
use crate::old_disks::{open_and_renew_session, two_node_site};
use labkeeper_machine::LogCommand;

async fn restart(node: Node) -> Node {
    let (name, (dir, address)) = (node.name, node.kill());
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
            let session = voter.cluster.read(|machine| machine.session(other.id()).expect("a session").id);
            voter.cluster.propose(LogCommand::EndSession { node: other.id(), session }, test_deadline()).await.expect("an outcome");
        } else {
            other.faults.refuse_calls.store(true, std::sync::atomic::Ordering::Relaxed);
        }
        voter.cluster.shutdown().await;
        assert_eq!(voter.cluster.status().voters, [voter.id()], "is_stopping: {is_stopping}");
    }
}
