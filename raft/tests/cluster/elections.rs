//! Elections over real connections. `tests/sim/elections.rs` checks their timing.

use crate::harness::{
    propose, test_deadline, three_node_site_with, wait_for_leader, wait_until_applied,
};
use labkeeper_raft::{Options, Timing};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Sets election timeouts that exceed the timeout of the test, so that only the leader monitor can
/// start an election.
fn very_long_timeouts(options: &mut Options) {
    options.timing = Timing {
        election_min: Duration::from_secs(100),
        election_max: Duration::from_secs(200),
        ..Timing::default()
    };
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_leader_is_replaced_without_an_election_timeout() {
    let mut nodes = three_node_site_with(very_long_timeouts).await;
    let deadline = test_deadline();
    while nodes
        .iter()
        .map(|node| node.cluster.status())
        .any(|status| status.voters.len() < 3 || status.is_membership_changing)
    {
        assert!(
            Instant::now() < deadline,
            "the site did not get three voters"
        );
        sleep(Duration::from_millis(10)).await;
    }
    let leader_index = wait_for_leader(&nodes).await;
    let _killed = nodes.remove(leader_index).kill();
    wait_for_leader(&nodes).await;
    let proposed = propose(&nodes[0].cluster, 1).await;
    wait_until_applied(&nodes, proposed.log_index).await;
}
