//! Membership changes: which nodes vote, and how a change is completed after its initiator has
//! died.

use crate::harness::{
    Node, propose, single_node_site, test_deadline, three_node_site, wait_for_leader,
};
use labkeeper_machine::NodeInfo;
use labkeeper_model::{ErrorCode, NodeId};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Waits until every node sees these voters and learners, and no membership change is in progress.
async fn wait_for_membership(nodes: &[Node], voters: &[NodeId], learners: &[NodeId]) {
    let deadline = test_deadline();
    loop {
        let statuses: Vec<_> = nodes.iter().map(|node| node.cluster.status()).collect();
        if statuses.iter().all(|status| {
            status.voters == voters && status.learners == learners && !status.is_membership_changing
        }) {
            return;
        }
        assert!(
            Instant::now() < deadline,
            "{voters:?} should vote, {learners:?} should not: {statuses:?}"
        );
        sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn join_with_wrong_address_is_refused_without_side_effects() {
    let first = single_node_site("a").await;
    crate::harness::apply_site(&first.cluster).await;
    let second = Node::start("b").await;
    let wrong_addresses = [
        (first.address.clone(), "responds instead"),
        ("127.0.0.1:1".to_owned(), "no response"),
    ];
    for (number, (address, expected_text)) in (1..).zip(wrong_addresses) {
        let info = NodeInfo {
            grpc: address.clone(),
            ..second.info()
        };
        let error = second
            .cluster
            .join(&first.address, info, |_| {})
            .await
            .expect_err("the node is not at this address");
        assert_eq!(error.code(), ErrorCode::NotAtItsAddress, "{error}");
        assert!(
            error.to_string().contains(&address) && error.to_string().contains(expected_text),
            "{error}"
        );
        assert_eq!(
            first.cluster.read(|machine| machine.nodes().len()),
            1,
            "the refused node was given a node id"
        );
        assert_eq!(second.cluster.identity(), None);
        propose(&first.cluster, number).await;
    }
    second.join(&first).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn next_leader_completes_an_interrupted_membership_change() {
    let mut nodes = three_node_site().await;
    let killed = nodes.remove(wait_for_leader(&nodes).await);
    let name = killed.name;
    let killed_id = killed.id();
    let remaining: Vec<NodeId> = nodes.iter().map(Node::id).collect();
    // Stop between the two entries of a membership change: the initiator does nothing more.
    let pending_change = killed
        .cluster
        .begin_joint_config(&remaining)
        .await
        .expect("a first step");
    let (dir, address) = killed.kill();
    drop(pending_change);
    wait_for_membership(&nodes, &remaining, &[killed_id]).await;
    // The change is reversible: once the node is back, it votes again.
    nodes.push(Node::start_with(name, dir, Some(address), |_| {}).await);
    let mut all = [remaining, vec![killed_id]].concat();
    all.sort_unstable();
    wait_for_membership(&nodes, &all, &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn second_node_votes_after_a_transfer_or_once_a_third_joins() {
    let first = single_node_site("a").await;
    let second = Node::start("b").await;
    second.join(&first).await;
    let one = first.id();
    let two = second.id();
    let mut nodes = vec![first, second];
    wait_for_membership(&nodes, &[one], &[two]).await;
    // In a two-node site, a leadership transfer also moves the only vote, so that the new leader
    // can run alone.
    nodes[0].cluster.transfer(two).await.expect("a transfer");
    wait_for_membership(&nodes, &[two], &[one]).await;
    assert_eq!(wait_for_leader(&nodes).await, 1);
    let third = Node::start("c").await;
    third.join(&nodes[0]).await;
    let three = third.id();
    nodes.push(third);
    wait_for_membership(&nodes, &[one, two, three], &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_find_each_other_by_seeds_after_all_addresses_change() {
    let mut moved = vec![];
    for node in three_node_site().await {
        let name = node.name;
        let (dir, _) = node.kill();
        moved.push(Node::start_with(name, dir, None, |_| {}).await);
    }
    let seeds: Vec<String> = moved.iter().map(|node| node.address.clone()).collect();
    for node in &moved {
        node.cluster.discover_members(&seeds).await;
    }
    let leader_index = wait_for_leader(&moved).await;
    propose(&moved[leader_index].cluster, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_removed_while_offline_learns_of_its_removal() {
    let mut nodes = three_node_site().await;
    let leader_index = wait_for_leader(&nodes).await;
    let offline = nodes.remove((leader_index + 1) % 3);
    let name = offline.name;
    let removed_id = offline.id();
    let (dir, address) = offline.kill();
    let leader_index = wait_for_leader(&nodes).await;
    nodes[leader_index]
        .cluster
        .remove(removed_id, "ann")
        .await
        .expect("a removal");
    let restarted = Node::start_with(name, dir, Some(address), |_| {}).await;
    assert!(
        !restarted.cluster.is_removed(),
        "the node cannot know of its removal yet"
    );
    restarted
        .cluster
        .discover_members(std::slice::from_ref(&nodes[leader_index].address))
        .await;
    assert!(restarted.cluster.is_removed());
    let error = restarted
        .cluster
        .join(&nodes[leader_index].address, restarted.info(), |_| {})
        .await
        .expect_err("its node id cannot be reused");
    assert_eq!(error.code(), ErrorCode::NodeRemoved);
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_reports_its_own_removal_although_it_never_receives_the_last_entries() {
    let mut nodes = three_node_site().await;
    let leaving = nodes.remove(wait_for_leader(&nodes).await);
    let voters: Vec<NodeId> = nodes.iter().map(Node::id).chain([leaving.id()]).collect();
    leaving.faults.refuse_calls.store(true, Ordering::Relaxed);
    // The pending change keeps the leader from changing the voters, so its successor must do that.
    let _pending_change = leaving
        .cluster
        .begin_joint_config(&voters)
        .await
        .expect("a first step");
    let hand_over = async {
        let deadline = test_deadline();
        while !leaving.cluster.is_removed() {
            assert!(Instant::now() < deadline, "the removal was not committed");
            sleep(Duration::from_millis(10)).await;
        }
        // The result is not checked, because the new leader cannot report its election to this
        // node.
        drop(leaving.cluster.transfer(voters[0]).await);
    };
    let removal = async {
        leaving
            .cluster
            .remove(leaving.id(), "ann")
            .await
            .expect("a removal");
        let is_complete = |node: &Node| {
            let status = node.cluster.status();
            !status.voters.contains(&leaving.id()) && !status.learners.contains(&leaving.id())
        };
        assert!(
            nodes.iter().any(is_complete),
            "the removal was reported before it was complete"
        );
    };
    tokio::join!(removal, hand_over);
}
