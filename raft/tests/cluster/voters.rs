//! The choice of voters and the replacement of a dead voter, with real sockets and disks.

use crate::harness::{
    Node, TEST_TIMEOUT, propose, test_deadline, three_node_site_with, wait_for_leader,
};
use labkeeper_machine::{LogCommand, Operation, RequestOrigin};
use labkeeper_model::{AlarmId, ErrorCode, LeaseTerms, Name, NodeId, SessionId};
use labkeeper_raft::{Options, RaftStatus};
use std::time::Duration;

/// Returns three voters and a learner.
async fn four_node_site() -> Vec<Node> {
    let configure: fn(&mut Options) = |options| options.voter_timeout = Duration::from_secs(2);
    let mut nodes = three_node_site_with(configure).await;
    let learner = Node::start_with(
        "lab-d",
        tempfile::tempdir().expect("a directory"),
        None,
        configure,
    )
    .await;
    learner.join(&nodes[0]).await;
    nodes.push(learner);
    // A leader needs a session to report a replacement.
    for node in &nodes {
        let open = LogCommand::OpenSession {
            node: node.id(),
            after: SessionId(0),
            terms: LeaseTerms::default(),
        };
        nodes[0]
            .cluster
            .propose(open, test_deadline())
            .await
            .expect("an outcome")
            .reply
            .expect("a session");
    }
    nodes
}

/// Waits until exactly these nodes vote, and one of them leads.
async fn wait_for_voters(nodes: &[Node]) {
    let ids: Vec<NodeId> = nodes.iter().map(Node::id).collect();
    let is_done = |status: &RaftStatus| {
        status.voters == ids
            && !status.is_membership_changing
            && status.leader.is_some_and(|leader| ids.contains(&leader))
    };
    let mut changes = nodes[0].cluster.status_changes();
    let has_changed = tokio::time::timeout(TEST_TIMEOUT, changes.wait_for(is_done))
        .await
        .is_ok();
    assert!(has_changed, "{:?}", nodes[0].cluster.status());
}

#[tokio::test(flavor = "multi_thread")]
async fn site_survives_a_second_failure_after_a_dead_voter_is_replaced() {
    let mut nodes = four_node_site().await;
    let _first = nodes.remove(0).kill();
    wait_for_voters(&nodes).await;
    let _second = nodes.remove(0).kill();
    let leader = &nodes[wait_for_leader(&nodes).await].cluster;
    propose(leader, 1).await;
    let id = AlarmId::parse("system/voter-replaced/a").expect("an id");
    let alarm = leader.read(|machine| machine.alarm(&id)).expect("an alarm");
    assert!(
        alarm.condition.is_active() && alarm.text.ends_with("lab-d"),
        "{}",
        alarm.text
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn excluded_leader_gives_up_its_vote_and_cannot_lead_again() {
    let nodes = four_node_site().await;
    let chosen = &nodes[1..];
    let choice = Operation::SetAllowedVoters {
        nodes: chosen
            .iter()
            .map(|node| Name::new(node.name).expect("a name"))
            .collect(),
    };
    let outcome = nodes[0]
        .cluster
        .propose(
            choice.into_command(RequestOrigin::new("ann", "")),
            test_deadline(),
        )
        .await;
    outcome.expect("an outcome").reply.expect("a choice");
    wait_for_voters(chosen).await;
    let leader = &nodes[wait_for_leader(&nodes).await];
    assert_eq!(
        leader
            .cluster
            .transfer(nodes[0].id())
            .await
            .map_err(|error| error.code()),
        Err(ErrorCode::BadRequest)
    );
    propose(&nodes[0].cluster, 1).await;
}
