//! Tests a takeover through a gate, for a device that has no fencing of its own. The owner is
//! frozen while its connection is open.
//!
//! The frozen node's lease has expired when it resumes, so it writes nothing with or without the
//! gate. The test therefore checks that the gate closes its connection. The device logs the
//! connection of each write, which reveals any late write from an earlier connection.

use anyhow::{Context as _, ensure};
use labkeeper_tests::chaos::outage::until_controlled;
use labkeeper_tests::harness::ports::Port;
use labkeeper_tests::harness::procedure::{arguments, script};
use labkeeper_tests::harness::process::Process;
use labkeeper_tests::harness::wait;
use labkeeper_tests::{Cluster, Lab, Nemesis, Setup, Step, Victim};
use std::time::{Duration, Instant};

const TAG: &str = "cryo/bank-cryo/s00";

/// Starts three nodes and one device behind a gate. Returns the cluster, the gate's process and the
/// gate's directory.
async fn start() -> anyhow::Result<(Cluster, Process, tempfile::TempDir)> {
    let dir = tempfile::TempDir::with_prefix("labkeeper-test-gate-")?;
    let port = Port::reserve()?;
    let gate = port.address().to_string();
    let lab = Lab::empty()
        .with_failback("1s")
        .segment("cryo", "lab-a")
        .bank("cryo", "bank-cryo")?
        .port(port);
    let device = lab.devices().first().context("a device")?.to_string();
    let lab = lab.device_key("bank-cryo", &format!("fence = {{ gate = \"{gate}\" }}"));
    let state = dir.path().join("gate.state").display().to_string();
    let script = script("gate")?;
    let [args] = arguments(
        &script,
        &[
            ("10.1.0.9:7502", &gate),
            ("192.168.7.2:502", &device),
            ("/var/lib/labkeeper-gate/chiller-1.state", &state),
        ],
    )?;
    let process = Process::labkeeper("gate", &args, &dir.path().join("gate.log"))?;
    Ok((Setup::new(3, lab).start().await?, process, dir))
}

#[tokio::test]
async fn gate_disconnects_a_frozen_owner_and_admits_it_again_later() -> anyhow::Result<()> {
    let (mut cluster, mut gate, _dir) = start().await?;
    cluster.wait_segments_at_home().await?;
    let (owner, epoch) = cluster.owner_and_epoch("cryo").await?;
    let others = cluster.clients_except(owner);
    until_controlled(&others, TAG, 1, Instant::now()).await?;
    let mut nemesis = Nemesis::default();
    nemesis
        .run(&mut cluster, &[Step::Freeze(Victim::Node(owner))])
        .await?;
    let frozen_at = Instant::now();
    println!(
        "owner frozen: controlled again after {:?}",
        until_controlled(&others, TAG, 2, frozen_at).await?
    );
    let (successor, new_epoch) = cluster.owner_and_epoch("cryo").await?;
    ensure!(
        successor != owner && new_epoch > epoch,
        "no takeover: node {successor} has epoch {new_epoch}, after node {owner} with epoch {epoch}"
    );
    // The frozen node still considers its connection open, but the gate has closed it.
    let reset_line = format!(
        "epoch={epoch} node={}: reset: a newer claim was admitted",
        cluster.nodes[owner].name
    );
    let is_reset = || async {
        ensure!(
            gate.log().contains(&reset_line),
            "no {reset_line:?} in\n{}",
            gate.log_tail(20)
        );
        Ok(())
    };
    wait::until(
        "the gate to disconnect the frozen owner",
        wait::SOON,
        is_reset,
    )
    .await?;

    nemesis
        .run(
            &mut cluster,
            &[Step::Unfreeze, Step::Wait(Duration::from_millis(500))],
        )
        .await?;
    cluster.wait_segments_at_home().await?;
    until_controlled(&cluster.clients(), TAG, 3, Instant::now()).await?;
    gate.ensure_running()?;
    check_connections_do_not_interleave(&cluster).await?;
    cluster.finish()
}

/// Checks that no connection writes after a later one has written, and that the values arrived in
/// the order in which they were set.
async fn check_connections_do_not_interleave(cluster: &Cluster) -> anyhow::Result<()> {
    let writes = cluster.plant.writes_to("bank-cryo", "holding", 0).await?;
    let mut peers: Vec<&str> = writes.iter().map(|write| write.peer.as_str()).collect();
    peers.dedup();
    let mut distinct = peers.clone();
    distinct.sort_unstable();
    distinct.dedup();
    ensure!(
        peers.len() == distinct.len() && peers.len() >= 3,
        "expected at least three connections whose writes do not interleave: {writes:#?}"
    );
    let values: Vec<u32> = writes
        .iter()
        .map(|write| {
            write
                .values
                .iter()
                .fold(0, |all, word| (all << 16) | u32::from(*word))
        })
        .collect();
    ensure!(
        values.is_sorted() && values.last() == Some(&3),
        "an older value came after a newer one: {values:?}"
    );
    Ok(())
}
