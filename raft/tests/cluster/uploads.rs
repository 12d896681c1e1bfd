//! Commands that are committed in parts, when the leader fails between two parts.

use crate::harness::{
    TEST_TIMEOUT, apply_site_command, large_site, state_bytes, test_deadline, three_node_site,
    wait_for_leader, wait_until_applied,
};
use labkeeper_machine::{Machine, Reply};
use rand::SeedableRng as _;
use rand::distr::{Alphanumeric, SampleString as _};
use rand::rngs::StdRng;

#[tokio::test(flavor = "multi_thread")]
async fn upload_continues_under_a_new_leader_and_takes_effect_once() {
    let mut nodes = three_node_site().await;
    let position = wait_for_leader(&nodes).await;
    let leader = nodes.remove(position);
    let mut rng = StdRng::seed_from_u64(1);
    let command = apply_site_command(large_site(|| Alphanumeric.sample_string(&mut rng, 200)));
    let mut upload = Box::pin(nodes[0].cluster.propose(command, test_deadline()));
    let mut applied = leader.cluster.applied();
    let first_part = async {
        while leader.cluster.read(Machine::dump).uploads.is_empty() {
            applied.changed().await.expect("the leader runs");
        }
    };
    // The upload sends no further part while it is not polled.
    tokio::select! {
        biased;
        stored = tokio::time::timeout(TEST_TIMEOUT, first_part) => stored.expect("a part is stored"),
        outcome = &mut upload => panic!("the command was not split: {outcome:?}"),
    }
    let _stopped = leader.kill();
    let outcome = upload.await.expect("an outcome");
    assert_eq!(outcome.reply, Ok(Reply::SiteVersion(2)));
    wait_until_applied(&nodes, outcome.log_index).await;
    assert!(nodes[0].cluster.read(Machine::dump).uploads.is_empty());
    assert!(state_bytes(&nodes[0].cluster) == state_bytes(&nodes[1].cluster));
}
