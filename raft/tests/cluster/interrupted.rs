//! Initialization and joining resume after a crash at any point.

use crate::harness::{
    Node, propose, setpoint_command, single_node_site, test_deadline, three_node_site,
    wait_for_leader,
};
use labkeeper_machine::FeatureLevel;
use labkeeper_model::NodeId;
use labkeeper_raft::{ClusterError, JoinStage};
use std::time::Duration;
use tokio::time::Instant;

#[tokio::test(flavor = "multi_thread")]
async fn initialization_resumes_after_a_crash_at_any_point() {
    let mut crash_after = Duration::from_millis(2);
    let mut node = Node::start("a").await;
    let mut first_identity = None;
    let deadline = test_deadline();
    loop {
        assert!(Instant::now() < deadline, "the site was never initialized");
        let result = tokio::time::timeout(crash_after, node.cluster.initialize(node.info())).await;
        let identity = node.cluster.identity();
        assert!(
            first_identity.is_none() || first_identity == identity,
            "the identity changed after initialization had begun: {first_identity:?}, {identity:?}"
        );
        first_identity = identity;
        match result {
            Ok(Ok(_) | Err(ClusterError::AlreadyInitialised)) => break,
            // The killed node runs in this same process, and may still be closing its files.
            Err(_) | Ok(Err(ClusterError::Open(_))) => {}
            Ok(Err(error)) => panic!("{error}"),
        }
        let (dir, address) = node.kill();
        node = Node::start_with("a", dir, Some(address), |_| {}).await;
        crash_after = crash_after * 3 / 2;
    }
    assert_eq!(
        node.cluster.read(|m| m.site_id()),
        first_identity.map(|identity| identity.site_id)
    );
    crate::harness::apply_site(&node.cluster).await;
    propose(&node.cluster, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn join_resumes_after_a_crash_between_any_two_steps() {
    let first = single_node_site("a").await;
    let node = Node::start("b").await;
    // The node is admitted, and crashes before it has stored its identity.
    let (admitted, _) = first
        .cluster
        .admit(node.info(), FeatureLevel::NEWEST, None)
        .await
        .expect("a node id");
    let (dir, address) = node.kill();
    let node = Node::start_with("b", dir, Some(address), |_| {}).await;
    assert_eq!(node.cluster.identity(), None);
    // The node stores its identity, and crashes before it is promoted.
    let (sender, mut stages) = tokio::sync::mpsc::unbounded_channel();
    tokio::select! {
        joined = node.cluster.join(&first.address, node.info(), |stage| sender.send(stage).expect("the test listens")) => drop(joined.expect("a join")),
        stage = stages.recv() => assert_eq!(stage, Some(JoinStage::Admitted { node_id: admitted.node_id })),
    }
    assert_eq!(node.cluster.identity(), Some(admitted));
    let (dir, address) = node.kill();
    let node = Node::start_with("b", dir, Some(address), |_| {}).await;
    let joined = node
        .cluster
        .join(&first.address, node.info(), |_| {})
        .await
        .expect("a join");
    assert_eq!(joined, admitted);
    assert_eq!(
        first.cluster.read(|m| m.nodes().len()),
        2,
        "the node must not be admitted twice"
    );
    let nodes = [first, node];
    let leader_index = wait_for_leader(&nodes).await;
    let status = nodes[leader_index].cluster.status();
    assert_eq!(
        (status.voters, status.learners),
        (vec![NodeId(1)], vec![admitted.node_id])
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn voter_with_new_address_is_found_even_if_the_quorum_needs_it() {
    let mut nodes = three_node_site().await;
    let first = nodes.remove(wait_for_leader(&nodes).await);
    let [second, third] = <[Node; 2]>::try_from(nodes).unwrap_or_else(|_| panic!("two are left"));
    let id = second.id();
    let name = second.name;
    drop(third.kill());
    let (dir, old) = second.kill();
    // This proposal puts the first node's log ahead, so the second node cannot win an election. The
    // second node also restarts at a new address.
    let stuck = first
        .cluster
        .propose(
            setpoint_command(1),
            Instant::now() + Duration::from_millis(200),
        )
        .await;
    assert!(
        stuck.is_err(),
        "one node of three committed an entry: {stuck:?}"
    );
    let second = Node::start_with(name, dir, None, |_| {}).await;
    assert_ne!(second.address, old);
    let deadline = test_deadline();
    while let Err(error) = second.cluster.announce(second.info()).await {
        assert!(Instant::now() < deadline, "{error}");
    }
    let nodes = [first, second];
    let leader_index = wait_for_leader(&nodes).await;
    assert_eq!(
        nodes[leader_index]
            .cluster
            .read(|m| m.nodes()[&id].grpc.clone()),
        nodes[1].address
    );
    assert_eq!(
        nodes[leader_index].cluster.address_of(id),
        Some(nodes[1].address.clone())
    );
}
