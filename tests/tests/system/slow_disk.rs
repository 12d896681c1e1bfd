//! Tests slow disks. In the first test, two of three nodes can do only five writes a second.
//! Renewals and commands go through their logs, so everything is slow and sessions may expire. No
//! device may be controlled by two nodes, and no acknowledged command may be lost. In the second
//! test, a leader with a slow disk hands over leadership.
//!
//! The kernel throttles the writes, which needs cgroups v1 and root. Without them the tests print a
//! message and are skipped.

use crate::backups::wait_for_transition;
use anyhow::Context as _;
use labkeeper_tests::chaos::load::{self, Load};
use labkeeper_tests::chaos::outage::until_committed;
use labkeeper_tests::harness::wait;
use labkeeper_tests::{Evidence, Lab, Nemesis, Oracle, Setup, Step, Victim};
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// The temporary directory may be in memory, where the kernel cannot throttle writes.
const REAL_DISK: &str = "/var/tmp";
/// One write takes 200 ms. The three nodes together renew their sessions ten times a second, which
/// is more than such a disk can handle.
const WRITES_PER_S: u32 = 5;
const WRITE_LATENCY: Duration = Duration::from_millis(200);
/// The number of sequential commands. Each must wait for a slow disk.
const COMMANDS: u64 = 10;
const LOAD: Load = Load {
    clients: 2,
    pause: Duration::from_millis(100),
    tags: 8,
    first: 1,
    commands_max: u64::MAX,
};

#[tokio::test]
async fn slow_disks_on_a_majority_do_not_break_safety() -> anyhow::Result<()> {
    let mut cluster = Setup::new(3, Lab::for_chaos()?)
        .in_dir(REAL_DISK.into())
        .with_network()
        .start()
        .await?;
    let mut nemesis = Nemesis::default();
    let mut evidence = Evidence::default();
    let mut oracle = Oracle::default();
    let slow = [0, 1].map(|node| Step::SlowDisk(Victim::Node(node), WRITES_PER_S));
    if let Err(error) = nemesis.run(&mut cluster, &slow).await {
        labkeeper_tests::skip::unsupported(format_args!("{:#}", error.root_cause()));
        return cluster.finish();
    }
    let clients = cluster.clients();
    let (done, is_done) = watch::channel(false);
    let steps = [
        Step::Wait(Duration::from_secs(6)),
        Step::RepairDisks,
        Step::Settle,
    ];
    let faults = load::run_then_stop(done, nemesis.run(&mut cluster, &steps));
    let slowest = async {
        let mut slowest = Duration::ZERO;
        for n in 0..COMMANDS {
            slowest = slowest
                .max(until_committed(&clients, "vacuum/bank-vacuum/s14", n, Instant::now()).await?);
        }
        anyhow::Ok(slowest)
    };
    let (acknowledged, slowest, injected) =
        tokio::join!(LOAD.run(&clients, is_done), slowest, faults);
    injected.with_context(|| nemesis.step_log())?;
    for command in acknowledged? {
        oracle.record(command).map_err(anyhow::Error::msg)?;
    }
    let slowest = slowest?;
    println!(
        "{} commands acknowledged on slow disks, one took {slowest:?}",
        oracle.len()
    );
    assert!(
        slowest > WRITE_LATENCY,
        "the slowest of {COMMANDS} commands took {slowest:?}: the disks were not slow"
    );
    cluster
        .wait_applied(
            oracle
                .commands()
                .map(|command| command.log_index)
                .max()
                .unwrap_or(0),
        )
        .await?;
    oracle.verify_commands(&clients).await?;
    evidence.check(&cluster).await?;
    cluster.finish()
}

#[tokio::test]
async fn leader_with_a_slow_disk_raises_an_alarm_and_steps_down() -> anyhow::Result<()> {
    let mut cluster = Setup::new(3, Lab::for_nodes(3)?)
        .in_dir(REAL_DISK.into())
        .start()
        .await?;
    let mut nemesis = Nemesis::default();
    let leader = cluster.leader().await?;
    if let Err(error) = nemesis
        .step(
            &mut cluster,
            &Step::SlowDisk(Victim::Node(leader), 3 * WRITES_PER_S),
        )
        .await
    {
        labkeeper_tests::skip::unsupported(format_args!("{:#}", error.root_cause()));
        return cluster.finish();
    }
    let clients = cluster.clients_except(leader);
    let (done, is_done) = watch::channel(false);
    let step_down = async {
        tokio::time::sleep(Duration::from_secs(60)).await;
        wait_for_transition(
            &clients[0],
            &format!("system/slow-disk/{}", cluster.nodes[leader].name),
            "RAISED",
        )
        .await?;
        wait::until("another leader", wait::SOON, || async {
            (cluster.leader().await? != leader)
                .then_some(())
                .context("the leader has not changed")
        })
        .await
    };
    let (acknowledged, stepped_down) = tokio::join!(
        LOAD.run(&clients, is_done),
        load::run_then_stop(done, step_down)
    );
    acknowledged.and(stepped_down)?;
    nemesis.step(&mut cluster, &Step::RepairDisks).await?;
    cluster.finish()
}
