//! The outcomes of proposals in unusual cases: timeouts, loss of quorum, high concurrency and
//! invalid commands.

use crate::harness::{
    propose, setpoint_command, setpoint_value, test_deadline, three_node_site, wait_for_leader,
    wait_until_applied,
};
use labkeeper_machine::Reply;
use labkeeper_model::{ErrorCode, Revision, Value};
use labkeeper_raft::{COMMAND_BYTES_MAX, ProposeError};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;

#[tokio::test(flavor = "multi_thread")]
async fn command_is_forwarded_once_and_then_reported_in_doubt() {
    let nodes = three_node_site().await;
    let leader_index = wait_for_leader(&nodes).await;
    nodes[leader_index]
        .faults
        .ignore_proposals
        .store(true, Ordering::Relaxed);
    let follower = &nodes[(leader_index + 1) % 3].cluster;
    let outcome = follower
        .propose(setpoint_command(1), Instant::now() + Duration::from_secs(3))
        .await;
    assert_eq!(outcome, Err(ProposeError::TimedOut { in_doubt: true }));
    assert_eq!(
        nodes[leader_index]
            .faults
            .ignored_proposals
            .load(Ordering::Relaxed),
        1
    );
    assert_eq!(
        outcome.map_err(|e| e.code()),
        Err(ErrorCode::CommitTimedOut)
    );
    // A retry of the same command is idempotent.
    nodes[leader_index]
        .faults
        .ignore_proposals
        .store(false, Ordering::Relaxed);
    let first = propose(follower, 1).await;
    let again = propose(follower, 1).await;
    assert_eq!(first.reply, again.reply);
}

#[tokio::test(flavor = "multi_thread")]
async fn minority_commits_nothing_until_the_quorum_is_back() {
    let mut nodes = three_node_site().await;
    let leader_index = wait_for_leader(&nodes).await;
    let survivor = nodes.remove(leader_index);
    let killed: Vec<_> = nodes
        .into_iter()
        .map(|node| (node.name, node.kill()))
        .collect();
    let short_deadline = || Instant::now() + Duration::from_millis(1_500);
    let error = survivor
        .cluster
        .propose(setpoint_command(1), short_deadline())
        .await
        .expect_err("one node of three has no quorum");
    assert!(
        matches!(
            error,
            ProposeError::TimedOut { .. } | ProposeError::NoLeader { .. }
        ),
        "{error:?}"
    );
    let read = survivor.cluster.read_barrier(short_deadline()).await;
    assert!(
        matches!(
            read,
            Err(ProposeError::NoLeader { .. } | ProposeError::TimedOut { in_doubt: false })
        ),
        "{read:?}"
    );
    let later_read = survivor.cluster.read_barrier(short_deadline()).await;
    assert!(
        later_read.is_err(),
        "reads must keep failing without a quorum"
    );
    assert!(
        !survivor.cluster.is_leader(),
        "a leader without a quorum must step down"
    );

    let mut nodes = vec![survivor];
    for (name, (dir, address)) in killed {
        nodes.push(crate::harness::Node::start_with(name, dir, Some(address), |_| {}).await);
    }
    let proposed = propose(&nodes[1].cluster, 2).await;
    wait_until_applied(&nodes, proposed.log_index).await;
    assert_eq!(setpoint_value(&nodes[0].cluster), Some(Value::F64(2.0)));
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_commands_each_get_their_own_reply() {
    check_concurrent_commands(false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_that_ignores_batches_still_gets_every_command() {
    check_concurrent_commands(true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_command_of_a_failed_call_is_in_doubt() {
    let nodes = three_node_site().await;
    let follower = &nodes[(wait_for_leader(&nodes).await + 1) % 3].cluster;
    for node in &nodes {
        node.faults.lose_responses.store(true, Ordering::Relaxed);
    }
    let outcomes = futures::future::join_all(
        (1..=100).map(|number| follower.propose(setpoint_command(number), test_deadline())),
    )
    .await;
    for outcome in outcomes {
        // A command can succeed only if an election has made this node the leader.
        assert!(
            outcome == Err(ProposeError::TimedOut { in_doubt: true })
                || (outcome.is_ok() && follower.is_leader()),
            "{outcome:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_reads_see_every_earlier_commit() {
    let nodes = three_node_site().await;
    let nodes = &nodes;
    let clients = (0..12_u64).map(|client| async move {
        for round in 1..=6_u64 {
            let node = usize::try_from(client + round).expect("a small number");
            let committed = propose(&nodes[node % 3].cluster, client * 10 + round)
                .await
                .log_index;
            let reader = &nodes[(node + 1) % 3].cluster;
            let index = reader
                .read_barrier(test_deadline())
                .await
                .expect("a quorum");
            assert!(
                index >= committed,
                "a read got index {index} after entry {committed} was acknowledged"
            );
        }
    });
    futures::future::join_all(clients).await;
}

/// Sends 500 commands through a follower at the same time.
async fn check_concurrent_commands(ignore_batched: bool) {
    let nodes = three_node_site().await;
    for node in &nodes {
        node.faults
            .ignore_batched
            .store(ignore_batched, Ordering::Relaxed);
    }
    let follower = nodes[(wait_for_leader(&nodes).await + 1) % 3]
        .cluster
        .clone();
    let tasks: Vec<_> = (1..=500)
        .map(|number| {
            let cluster = follower.clone();
            tokio::spawn(async move { (number, propose(&cluster, number).await) })
        })
        .collect();
    let mut revisions = vec![];
    let mut entries = std::collections::BTreeSet::new();
    for task in tasks {
        let (number, proposed) = task.await.expect("a reply");
        let Ok(Reply::Command(record)) = proposed.reply else {
            panic!("{:?}", proposed.reply)
        };
        assert_eq!(
            record.requested,
            Value::F64(f64::from(number as u32)),
            "got the reply to another command"
        );
        entries.insert(proposed.log_index);
        revisions.push(record.revision);
    }
    revisions.sort_unstable();
    assert_eq!(revisions, (1..=500).map(Revision).collect::<Vec<_>>());
    assert!(
        entries.len() < 500,
        "concurrent commands should be batched, but each had its own entry"
    );
    let batched: usize = nodes
        .iter()
        .map(|node| node.faults.batched_commands.load(Ordering::Relaxed))
        .sum();
    assert!(
        batched > 0,
        "concurrent commands should share calls to the leader, but each had its own call"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_or_oversized_commands_never_reach_the_log() {
    let nodes = three_node_site().await;
    let cluster = &nodes[wait_for_leader(&nodes).await].cluster;
    let before = cluster.status().last_log;
    let outcome = cluster
        .propose_local(bytes::Bytes::from_static(b"\xff\xff"), test_deadline())
        .await;
    assert_eq!(outcome.map_err(|e| e.code()), Err(ErrorCode::BadRequest));
    let outcome = cluster
        .propose_local(vec![0; COMMAND_BYTES_MAX + 1].into(), test_deadline())
        .await;
    assert_eq!(outcome.map_err(|e| e.code()), Err(ErrorCode::TooLarge));
    let outcome = cluster
        .propose(setpoint_command(1), Instant::now())
        .await
        .expect_err("the deadline has already passed");
    assert!(
        matches!(
            outcome,
            ProposeError::TimedOut { .. } | ProposeError::NoLeader { .. }
        ),
        "{outcome:?}"
    );
    assert!(cluster.status().last_log <= before + 1);
}
