//! The life cycle of a cluster: initialization, joining, failover, reads, leadership transfer and
//! removal.

use crate::harness::{
    Node, TEST_TIMEOUT, apply_site, propose, setpoint_value, single_node_site, state_bytes,
    test_deadline, three_node_site, unix_time, wait_for_leader, wait_until_applied,
};
use labkeeper_machine::Reply;
use labkeeper_model::{ErrorCode, NodeId, Revision, Value};
use labkeeper_raft::{ClusterError, JoinStage, Role};

#[tokio::test(flavor = "multi_thread")]
async fn single_node_recovers_its_state_after_a_crash() {
    let node = single_node_site("a").await;
    assert_eq!(node.id(), NodeId(1));
    assert!(matches!(
        node.cluster.initialize(node.info()).await,
        Err(ClusterError::AlreadyInitialised)
    ));
    apply_site(&node.cluster).await;
    for number in 1..=100 {
        propose(&node.cluster, number).await;
    }
    let before = state_bytes(&node.cluster);
    let site = node.cluster.identity();
    let (dir, address) = node.kill();
    let stopped_ns = i64::try_from(unix_time().as_nanos()).expect("before 2262");

    let node = Node::start_with("a", dir, Some(address), |_| {}).await;
    tokio::time::timeout(TEST_TIMEOUT, node.cluster.wait_until_recovered())
        .await
        .expect("recovery");
    assert_eq!(node.cluster.identity(), site);
    assert_eq!(setpoint_value(&node.cluster), Some(Value::F64(100.0)));
    propose(&node.cluster, 101).await;
    let stamped = node.cluster.read(|m| {
        m.audit()
            .rev()
            .find(|entry| entry.command_id.is_some())
            .map(|entry| entry.time.0)
    });
    assert!(
        stamped > Some(stopped_ns),
        "the first command after a restart has a time from before the crash"
    );
    let replayed = labkeeper_raft::codec::snapshot::decode(&before).expect("a valid snapshot");
    assert!(
        node.cluster
            .read(|m| m.dump().audit[..replayed.audit.len()] == replayed.audit[..])
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn any_node_accepts_a_command() {
    let nodes = three_node_site().await;
    let status = nodes[wait_for_leader(&nodes).await].cluster.status();
    assert_eq!(status.voters.len(), 3);
    for (number, node) in (1..).zip(&nodes) {
        let proposed = propose(&node.cluster, number).await;
        wait_until_applied(&nodes, proposed.log_index).await;
        for replica in &nodes {
            assert_eq!(
                setpoint_value(&replica.cluster),
                Some(Value::F64(number as f64)),
                "on {}",
                replica.name
            );
            assert_eq!(
                state_bytes(&replica.cluster),
                state_bytes(&nodes[0].cluster),
                "{} differs",
                replica.name
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn join_reports_its_stages_and_is_idempotent() {
    let first = single_node_site("a").await;
    let second = Node::start("b").await;
    let mut stages = vec![];
    let identity = second
        .cluster
        .join(&first.address, second.info(), |stage| stages.push(stage))
        .await
        .expect("a join");
    assert_eq!(
        stages.first(),
        Some(&JoinStage::Admitted {
            node_id: identity.node_id
        })
    );
    assert_eq!(
        stages.last(),
        Some(&JoinStage::Standby),
        "with two voters, the loss of either would lose the quorum"
    );
    let again = second
        .cluster
        .join(&first.address, second.info(), |_| {})
        .await
        .expect("a repeated join");
    assert_eq!(again, identity);
    assert_eq!(first.cluster.read(|m| m.nodes().len()), 2);
    // The first node keeps working without the second.
    drop(second.kill());
    apply_site(&first.cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_acknowledged_is_lost_when_the_leader_is_killed() {
    let mut nodes = three_node_site().await;
    let mut number = 0;
    for _ in 0..2 {
        for _ in 0..20 {
            number += 1;
            propose(&nodes[number as usize % nodes.len()].cluster, number).await;
        }
        let killed = nodes.remove(wait_for_leader(&nodes).await);
        let name = killed.name;
        let (dir, address) = killed.kill();
        number += 1;
        let proposed = propose(&nodes[0].cluster, number).await;
        let revision = match proposed.reply {
            Ok(Reply::Command(record)) => record.revision,
            other => panic!("{other:?}"),
        };
        assert_eq!(
            revision,
            Revision(number),
            "each acknowledged setpoint must create exactly one revision"
        );
        let node = Node::start_with(name, dir, Some(address), |_| {}).await;
        tokio::time::timeout(TEST_TIMEOUT, node.cluster.wait_until_recovered())
            .await
            .expect("recovery");
        nodes.push(node);
        wait_until_applied(&nodes, proposed.log_index).await;
    }
    assert!(
        nodes
            .iter()
            .all(|node| setpoint_value(&node.cluster) == Some(Value::F64(number as f64)))
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn read_after_a_barrier_sees_earlier_commits_on_any_node() {
    let nodes = three_node_site().await;
    for number in 1..=30 {
        propose(&nodes[number as usize % 3].cluster, number).await;
        let reader = &nodes[(number as usize + 1) % 3].cluster;
        reader
            .read_barrier(test_deadline())
            .await
            .expect("a barrier");
        assert_eq!(setpoint_value(reader), Some(Value::F64(number as f64)));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_is_transferred_on_request() {
    let nodes = three_node_site().await;
    let from = wait_for_leader(&nodes).await;
    let to = (from + 1) % 3;
    assert!(matches!(
        nodes[to].cluster.transfer(nodes[to].id()).await,
        Err(ClusterError::NotLeader { leader: Some(_) })
    ));
    let term = nodes[from].cluster.status().term;
    let after = nodes[from]
        .cluster
        .transfer(nodes[to].id())
        .await
        .expect("a transfer");
    assert!(after > term);
    assert_eq!(wait_for_leader(&nodes).await, to);
    assert!(matches!(
        nodes[to].cluster.transfer(NodeId(999)).await,
        Err(ClusterError::UnknownNode(NodeId(999)))
    ));
}

#[tokio::test(flavor = "multi_thread")]
async fn graceful_shutdown_transfers_leadership_first() {
    let mut nodes = three_node_site().await;
    let stopped = nodes.remove(wait_for_leader(&nodes).await);
    let term = stopped.cluster.status().term;
    stopped.cluster.shutdown().await;
    let next = wait_for_leader(&nodes).await;
    assert_eq!(
        nodes[next].cluster.status().term,
        term + 1,
        "expected one requested election and no election timeout"
    );
    propose(&nodes[1 - next].cluster, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_can_be_removed_except_the_last() {
    let mut nodes = three_node_site().await;
    // Remove a follower first.
    let leader_index = wait_for_leader(&nodes).await;
    let removed = nodes.remove((leader_index + 1) % 3);
    let leader_index = wait_for_leader(&nodes).await;
    nodes[leader_index]
        .cluster
        .remove(removed.id(), "ann")
        .await
        .expect("a removal");
    let status = nodes[leader_index].cluster.status();
    assert_eq!(
        (status.voters, status.learners.len()),
        (vec![nodes[leader_index].id()], 1),
        "with two voters, the loss of either would lose the quorum"
    );
    assert!(
        nodes[leader_index]
            .cluster
            .read(|m| !m.nodes().contains_key(&removed.id()))
    );
    assert!(matches!(
        nodes[leader_index]
            .cluster
            .remove(removed.id(), "ann")
            .await,
        Err(ClusterError::UnknownNode(_))
    ));
    // Then remove the leader, which hands the removal over to the other node.
    let old_leader = nodes.remove(leader_index);
    old_leader
        .cluster
        .remove(old_leader.id(), "ann")
        .await
        .expect("a removal");
    let last = &nodes[0];
    assert_eq!(wait_for_leader(&nodes).await, 0);
    assert_eq!(last.cluster.status().voters, [last.id()]);
    let error = last
        .cluster
        .remove(last.id(), "ann")
        .await
        .expect_err("the last voter cannot be removed");
    assert_eq!(error.code(), ErrorCode::LastVoter);
    propose(&last.cluster, 1).await;
    assert_eq!(last.cluster.status().role, Role::Leader);
}
