//! Tests a full disk. The node exits with a clear error instead of continuing in a degraded state.
//! Once there is space again, it has every acknowledged command. Mounting the small file system
//! needs root.

use anyhow::{Context as _, ensure};
use labkeeper_proto::v1::value::Kind;
use labkeeper_tests::harness::client::setpoint;
use labkeeper_tests::harness::lab::SETPOINTS;
use labkeeper_tests::harness::wait;
use labkeeper_tests::{Cluster, Nemesis, Oracle, Step, Victim};
use std::time::{Duration, Instant};

/// Timeout for the node to detect the full disk. The disk fills after about 2,000 setpoints, which
/// take seconds.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(60);
/// Large enough for a few thousand log entries, and small enough to fill within seconds.
const DISK_MIB: u32 = 24;

#[tokio::test]
async fn full_disk_stops_the_node_with_a_clear_error_and_no_data_loss() -> anyhow::Result<()> {
    if !rustix::process::geteuid().is_root() {
        labkeeper_tests::skip::unsupported("mounting a small file system needs root");
        return Ok(());
    }
    let mut cluster = Cluster::start(1).await?;
    cluster.nodes[0].stop().await?;
    let mut nemesis = Nemesis::default();
    nemesis.move_to_small_disk(&cluster, 0, DISK_MIB)?;
    nemesis
        .run(&mut cluster, &[Step::Restart, Step::Settle])
        .await?;

    let mut oracle = Oracle::default();
    nemesis
        .run(&mut cluster, &[Step::DiskFull(Victim::Node(0))])
        .await?;
    let started_at = Instant::now();
    let mut value = 0;
    while cluster.nodes[0].process()?.exit_status()?.is_none() {
        ensure!(
            started_at.elapsed() < DETECTION_TIMEOUT,
            "after {value} setpoints and {DETECTION_TIMEOUT:?} the node still runs"
        );
        let tag = format!("cryo/bank-cryo/s{:02}", value % SETPOINTS as u64);
        if let Ok(command) = cluster.nodes[0]
            .client
            .set(setpoint(&tag, Kind::Unsigned(value)))
            .await
        {
            oracle.record(command).map_err(anyhow::Error::msg)?;
        }
        value += 1;
    }
    let status = cluster.nodes[0]
        .process()?
        .wait_for_exit(wait::SOON)
        .await?;
    let log = cluster.nodes[0].log();
    assert_eq!(status.code(), Some(1), "{log}");
    assert!(log.contains("LAB1008"), "{log}");
    println!(
        "{} setpoints were acknowledged before the disk was full",
        oracle.len()
    );
    assert!(
        !oracle.is_empty(),
        "nothing was acknowledged, so nothing could be lost"
    );

    nemesis.run(&mut cluster, &[Step::RepairDisks]).await?;
    cluster.nodes[0].start().await?;
    cluster.wait_settled().await?;
    for acknowledged in oracle.commands() {
        let command = cluster.nodes[0]
            .client
            .command(&acknowledged.id)
            .await
            .context("an acknowledged command")?;
        assert_eq!(
            (command.revision, command.log_index),
            (acknowledged.revision, acknowledged.log_index)
        );
    }
    cluster.finish()
}
