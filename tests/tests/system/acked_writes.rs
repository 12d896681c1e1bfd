//! Tests that acknowledged writes are durable. Eight clients send 1,000 setpoints while nodes are
//! killed at random, one or two at a time. They send more if there were too few kills by then.
//! Afterwards all nodes must agree on every setpoint.
//!
//! `LABKEEPER_ROUNDS` sets the number of setpoints, in thousands. `LABKEEPER_SEED` reproduces the
//! faults.

use anyhow::Context as _;
use labkeeper_tests::chaos::load::{self, Load};
use labkeeper_tests::chaos::seed;
use labkeeper_tests::harness::lab::SETPOINTS;
use labkeeper_tests::{Cluster, Oracle};
use rand::RngExt as _;
use rand::rngs::StdRng;
use std::time::Duration;
use tokio::sync::watch;

/// Number of concurrent clients. With this many, a kill hits commands at every stage of processing.
const CLIENTS: u64 = 8;
/// How long a node stays down or up. It ranges from less than one election to more than two.
const PHASE_MS: std::ops::Range<u64> = 100..1_500;
/// The load continues until there have been this many kills.
const KILLS_MIN: u32 = 3;

#[tokio::test]
async fn acknowledged_setpoints_survive_random_kills() -> anyhow::Result<()> {
    let (seed, rng) = seed::from_environment();
    let total = 1_000 * u64::from(seed::rounds(1, 1));
    let mut cluster = Cluster::start(3).await?;
    let clients = cluster.clients();
    let (done, is_done) = watch::channel(false);
    // Without a pause, eight clients would finish within a second, which is too short for the
    // faults.
    let load = Load {
        clients: CLIENTS,
        pause: Duration::from_millis(20),
        tags: SETPOINTS as u64,
        first: 0,
        commands_max: total,
    };
    let extra_load = Load {
        first: total,
        commands_max: u64::MAX,
        ..load
    };
    let (enough_kills, has_enough_kills) = watch::channel(false);
    let loads = load::run_then_stop(done, async {
        let planned = load.run(&clients, is_done.clone()).await?;
        let extra = extra_load.run(&clients, has_enough_kills).await?;
        anyhow::Ok((planned, extra))
    });
    let faults = load::run_then_stop(
        enough_kills.clone(),
        nemesis(&mut cluster, rng, enough_kills, is_done.clone()),
    );
    let (acknowledged, kills) = tokio::join!(loads, faults);
    let (planned, extra) = acknowledged.with_context(|| format!("LABKEEPER_SEED={seed}"))?;
    let kills = kills?;
    let expected = total + extra.len() as u64;
    let mut oracle = Oracle::default();
    for command in planned.into_iter().chain(extra) {
        oracle.record(command).map_err(anyhow::Error::msg)?;
    }
    println!(
        "{} setpoints acknowledged across {kills} kills",
        oracle.len()
    );
    assert_eq!(oracle.len() as u64, expected);
    assert!(
        kills >= KILLS_MIN,
        "only {kills} kills: the load finished too early for a meaningful test"
    );

    cluster.wait_settled().await?;
    cluster
        .wait_applied(oracle.commands().map(|c| c.log_index).max().unwrap_or(0))
        .await?;
    oracle
        .verify_commands(&clients)
        .await
        .with_context(|| format!("LABKEEPER_SEED={seed}"))?;
    oracle
        .verify_setpoints(&clients)
        .await
        .with_context(|| format!("LABKEEPER_SEED={seed}"))?;
    cluster.finish()
}

/// Repeatedly kills one or two nodes, waits, and restarts them, until the load is done. Returns the
/// number of kills.
async fn nemesis(
    cluster: &mut Cluster,
    mut rng: StdRng,
    enough_kills: watch::Sender<bool>,
    mut is_done: watch::Receiver<bool>,
) -> anyhow::Result<u32> {
    let mut kills = 0;
    while !*is_done.borrow_and_update() {
        let first: usize = rng.random_range(0..3);
        // One time in four, kill a majority. Acknowledged writes must survive that too.
        let victims = if rng.random_ratio(1, 4) {
            vec![first, (first + 1) % 3]
        } else {
            vec![first]
        };
        for victim in &victims {
            cluster.nodes[*victim].kill9()?;
            kills += 1;
        }
        enough_kills.send_replace(kills >= KILLS_MIN);
        tokio::time::sleep(Duration::from_millis(rng.random_range(PHASE_MS))).await;
        for victim in victims {
            cluster.nodes[victim].launch()?;
        }
        let pause = Duration::from_millis(rng.random_range(PHASE_MS));
        let _ = tokio::time::timeout(pause, is_done.changed()).await;
    }
    for node in &mut cluster.nodes {
        node.wait_responding().await?;
    }
    Ok(kills)
}
