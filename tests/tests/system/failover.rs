//! Tests a leader crash in the middle of a command. The client retries with the same id and gets
//! the original outcome, and the device receives one write.
//!
//! The time of the crash is random, so that over several rounds it falls before the proposal,
//! during replication, and after the response. `LABKEEPER_ROUNDS` sets the number of rounds.
//! `LABKEEPER_SEED` reproduces a run.

use anyhow::ensure;
use labkeeper_proto::v1::value::Kind;
use labkeeper_proto::v1::{self, CommandState, WaitLevel};
use labkeeper_tests::chaos::seed;
use labkeeper_tests::harness::client::setpoint;
use labkeeper_tests::harness::wait;
use labkeeper_tests::{Cluster, Lab};
use rand::RngExt as _;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The maximum delay between sending the request and killing the leader. A debug build verifies a
/// command in 20 to 60 ms, so most kills hit the command in progress and some come after the
/// response.
const KILL_DELAY_MAX: Duration = Duration::from_millis(80);
/// The deadline of a command whose owner is killed during the write. The write is sent about 300 ms
/// after the command.
const DEADLINE_AFTER: Duration = Duration::from_secs(2);

#[tokio::test]
async fn command_retried_after_leader_crash_is_executed_once() -> anyhow::Result<()> {
    let (seed, mut rng) = seed::from_environment();
    let rounds = seed::rounds(3, 6);
    let mut cluster = Cluster::with_lab(3, Lab::standard()?.with_failback("1s")).await?;
    for round in 0..rounds {
        let description = format!("round {round} of {rounds}, LABKEEPER_SEED={seed}");
        let kill_delay = rng.random_range(Duration::ZERO..KILL_DELAY_MAX);
        let got_response = one_round(&mut cluster, round, kill_delay)
            .await
            .map_err(|error| error.context(description))?;
        println!(
            "round {round}: killed after {kill_delay:?}, first response {}",
            if got_response { "arrived" } else { "lost" }
        );
    }
    cluster.finish()
}

async fn one_round(
    cluster: &mut Cluster,
    round: u32,
    kill_delay: Duration,
) -> anyhow::Result<bool> {
    let leader = cluster.leader().await?;
    // Choose a segment whose owner survives. This test is about the command path, not about a
    // takeover.
    let segment = ["cryo", "furnace", "vacuum"][(leader + 1) % 3];
    let device = format!("bank-{segment}");
    let value = 1_000 + u64::from(round);
    let mut request = setpoint(&format!("{segment}/{device}/s05"), Kind::Unsigned(value));
    request.wait = WaitLevel::Verified.into();

    let client = cluster.nodes[leader].client.clone();
    let first_try = tokio::spawn({
        let request = request.clone();
        async move { client.set(request).await }
    });
    // This sleep times the fault. It does not wait for a condition.
    tokio::time::sleep(kill_delay).await;
    cluster.nodes[leader].kill9()?;
    let first_response = first_try.await?;

    let outcome = cluster.set(leader + 1, request.clone()).await?;
    let outcome = wait_until_verified(cluster, leader + 1, &outcome.id).await?;
    if let Ok(first) = &first_response {
        expect_same_outcome(first, &outcome)?;
    }
    cluster.nodes[leader].start().await?;
    cluster.wait_segments_at_home().await?;
    for node in 0..3 {
        expect_same_outcome(&outcome, &cluster.set(node, request.clone()).await?)?;
    }
    let writes = cluster.plant.writes_to(&device, "holding", 10).await?;
    let write_count = writes
        .iter()
        .filter(|w| u64::from(w.values[0]) << 16 | u64::from(w.values[1]) == value)
        .count();
    ensure!(
        write_count == 1,
        "the device saw {write_count} writes of {value}: {writes:#?}"
    );
    Ok(first_response.is_ok())
}

/// The device has the value, the owner dies before the response arrives, and the deadline passes
/// while the owner is down. The state `expired` would be wrong, because it means that the write
/// never started.
#[tokio::test]
async fn command_is_not_expired_if_its_owner_died_while_writing() -> anyhow::Result<()> {
    let mut cluster = Cluster::with_lab(3, Lab::for_nodes(3)?.with_device_timeout("1s")).await?;
    // The device executes the write at once and responds late, but within its timeout.
    cluster.plant.fault("bank-cryo", "slow:250").await?;
    let deadline = SystemTime::now().duration_since(UNIX_EPOCH)? + DEADLINE_AFTER;
    let mut request = setpoint("cryo/bank-cryo/s07", Kind::Unsigned(4_711));
    request.deadline_unix_ms = i64::try_from(deadline.as_millis())?;
    let id = cluster.set(1, request).await?.id;
    wait::until("the write to reach the device", wait::SOON, || async {
        ensure!(
            !cluster
                .plant
                .writes_to("bank-cryo", "holding", 14)
                .await?
                .is_empty(),
            "no write yet"
        );
        Ok(())
    })
    .await?;
    cluster.nodes[0].kill9()?;
    cluster.plant.clear_fault("bank-cryo").await?;

    // Wait long enough for overdue commands to be expired.
    tokio::time::sleep(DEADLINE_AFTER + Duration::from_secs(4)).await;
    cluster.leader().await?;
    let state = cluster.nodes[1].client.command(&id).await?.state();
    assert_ne!(
        state,
        CommandState::Expired,
        "the device has the value, but the command is reported as never started"
    );
    cluster.nodes[0].start().await?;
    cluster.wait_settled().await?;
    wait::until(
        "the command to be verified or unknown",
        wait::SOON,
        || async {
            let state = cluster.nodes[1].client.command(&id).await?.state();
            ensure!(
                matches!(state, CommandState::Verified | CommandState::Unknown),
                "{state:?}"
            );
            Ok(())
        },
    )
    .await?;
    cluster.finish()
}

async fn wait_until_verified(
    cluster: &Cluster,
    node: usize,
    id: &str,
) -> anyhow::Result<v1::Command> {
    let client = &cluster.nodes[node % 3].client;
    wait::until("the command to be verified", wait::SOON, || async {
        let command = client.command(id).await?;
        ensure!(command.state() == CommandState::Verified, "{command:?}");
        Ok(command)
    })
    .await
}

fn expect_same_outcome(first: &v1::Command, retried: &v1::Command) -> anyhow::Result<()> {
    let outcome = |c: &v1::Command| (c.id.clone(), c.revision, c.log_index, c.value.clone());
    ensure!(
        outcome(first) == outcome(retried),
        "the first outcome was {first:#?}, then {retried:#?}"
    );
    Ok(())
}
