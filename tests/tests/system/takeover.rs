//! Tests the takeover after an owner dies. Another node polls and controls its devices, and no
//! device is ever controlled by two nodes.
//!
//! The tests print the takeover times.

use anyhow::{Context as _, ensure};
use labkeeper_proto::v1::value::Kind;
use labkeeper_proto::v1::{GrantCause, Quality};
use labkeeper_tests::chaos::outage::until_controlled;
use labkeeper_tests::harness::client::{quality, setpoint, value};
use labkeeper_tests::harness::wait;
use labkeeper_tests::{Client, Cluster, Evidence, Lab, Nemesis, Setup, Step, Victim, timing};
use std::time::{Duration, Instant};

/// With default timing a takeover takes at most about 2.3 s and an election 0.8 s. This is three
/// times their sum, for two busy cores.
const TAKEOVER_MAX: Duration = Duration::from_secs(10);
/// Large enough for a few thousand log entries.
const DISK_MIB: u32 = 24;

#[tokio::test]
async fn killed_owners_segment_is_taken_over_within_seconds() -> anyhow::Result<()> {
    let mut cluster = Setup::new(3, Lab::for_chaos()?)
        .with_network()
        .start()
        .await?;
    let mut nemesis = Nemesis::default();
    let mut evidence = Evidence::default();
    for (n, segment) in ["cryo", "furnace", "vacuum"].into_iter().enumerate() {
        let (owner, epoch) = cluster.owner_and_epoch(segment).await?;
        let was_leader = cluster.leader().await? == owner;
        let others = cluster.clients_except(owner);
        let killed_at = Instant::now();
        nemesis
            .run(&mut cluster, &[Step::Kill(Victim::Node(owner))])
            .await?;
        let tag = format!("{segment}/bank-{segment}/s03");
        let gap = until_controlled(&others, &tag, 100 + n as u64, killed_at).await?;
        println!(
            "owner of {segment} killed{}: controlled again after {gap:?}",
            if was_leader { " (also the leader)" } else { "" }
        );
        timing::assert_below(gap, TAKEOVER_MAX, "the takeover");

        let (successor, new_epoch) = cluster.owner_and_epoch(segment).await?;
        assert!(
            successor != owner && new_epoch > epoch,
            "{segment} went from {owner} in {epoch} to {successor} in {new_epoch}"
        );
        for client in &others {
            wait_for_good_value(client, &tag, 100 + n as u64).await?;
        }
        nemesis.run(&mut cluster, &[Step::Restart]).await?;
        cluster.wait_segments_at_home().await?;
        let home = cluster.owner_and_epoch(segment).await?;
        assert!(
            home.0 == owner && home.1 > new_epoch,
            "the home node must own the segment again, with a new epoch: {home:?}"
        );
    }
    let checked = evidence.check(&cluster).await?;
    println!("{checked} writes and claims checked");
    let causes: Vec<GrantCause> = evidence
        .grants()
        .values()
        .map(labkeeper_proto::v1::TakeoverStatus::cause)
        .collect();
    assert!(
        causes.contains(&GrantCause::SessionExpired) && causes.contains(&GrantCause::HomeReturn),
        "{causes:?}"
    );
    cluster.finish()
}

/// Waits until the node reports the expected value with good quality.
async fn wait_for_good_value(client: &Client, tag: &str, expected: u64) -> anyhow::Result<()> {
    wait::until(&format!("{tag} to show {expected}"), wait::SOON, || async {
        let reading = client.reading(tag).await?;
        let actual = (quality(&reading), value(&reading));
        ensure!(
            actual == (Quality::Good, Some(Kind::Unsigned(expected))),
            "{actual:?} from {:?}",
            reading.owner
        );
        Ok(())
    })
    .await
}

#[tokio::test]
async fn planned_stop_hands_over_without_waiting_for_the_lease() -> anyhow::Result<()> {
    let mut cluster = Setup::new(3, Lab::for_chaos()?)
        .with_network()
        .with_long_lease()
        .start()
        .await?;
    let mut nemesis = Nemesis::default();
    let mut evidence = Evidence::default();
    let (owner, epoch) = cluster.owner_and_epoch("furnace").await?;
    nemesis
        .run(&mut cluster, &[Step::Stop(Victim::Node(owner))])
        .await?;
    let others = cluster.clients_except(owner);
    let gap = until_controlled(&others, "furnace/bank-furnace/s03", 7, Instant::now()).await?;
    println!("owner stopped as planned: controlled again {gap:?} after it was gone");
    evidence.collect_grants(&cluster).await?;
    let (_, grant) = evidence
        .grants()
        .range(("furnace".to_owned(), epoch + 1)..)
        .next()
        .context("the next grant")?;
    assert_eq!(grant.cause(), GrantCause::SessionEnded, "{grant:?}");
    nemesis.run(&mut cluster, &[Step::Restart]).await?;
    cluster.wait_segments_at_home().await?;
    evidence.check(&cluster).await?;
    cluster.finish()
}

/// A setpoint that is committed while the segment has no owner is written once by the next owner. A
/// value that the device already has is not written again.
#[tokio::test]
async fn successor_reads_first_and_writes_only_changed_values() -> anyhow::Result<()> {
    let mut cluster = Setup::new(3, Lab::for_chaos()?)
        .with_network()
        .start()
        .await?;
    let mut nemesis = Nemesis::default();
    let mut evidence = Evidence::default();
    let others = cluster.clients_except(cluster.owner("cryo").await?);
    until_controlled(&others, "cryo/bank-cryo/s00", 11, Instant::now()).await?;
    until_controlled(&others, "cryo/bank-cryo/s01", 12, Instant::now()).await?;
    nemesis
        .run(&mut cluster, &[Step::Kill(Victim::Owner("cryo"))])
        .await?;
    let killed_at = Instant::now();
    until_controlled(&others, "cryo/bank-cryo/s01", 13, killed_at).await?;

    let writes = |address| cluster.plant.writes_to("bank-cryo", "holding", address);
    assert_eq!(
        writes(0).await?.len(),
        1,
        "s00 already had its value and must not be written again"
    );
    let values: Vec<u16> = writes(2)
        .await?
        .iter()
        .map(|write| write.values[1])
        .collect();
    assert_eq!(values, [12, 13]);
    nemesis.run(&mut cluster, &[Step::Restart]).await?;
    cluster.wait_segments_at_home().await?;
    assert_eq!(
        cluster
            .plant
            .writes_to("bank-cryo", "holding", 0)
            .await?
            .len(),
        1,
        "the returning home node must not write s00 either"
    );
    evidence.check(&cluster).await?;
    cluster.finish()
}

/// The owner exits because its disk is full, and its segment moves. The segment returns once the
/// disk has space again.
#[tokio::test]
async fn owner_with_a_full_disk_exits_and_is_replaced() -> anyhow::Result<()> {
    if !rustix::process::geteuid().is_root() {
        labkeeper_tests::skip::unsupported("mounting a small file system needs root");
        return Ok(());
    }
    let mut cluster = Setup::new(3, Lab::for_chaos()?)
        .with_network()
        .start()
        .await?;
    let mut nemesis = Nemesis::default();
    let mut evidence = Evidence::default();
    let owner = cluster.owner("vacuum").await?;
    nemesis
        .run(&mut cluster, &[Step::Stop(Victim::Node(owner))])
        .await?;
    nemesis.move_to_small_disk(&cluster, owner, DISK_MIB)?;
    nemesis.run(&mut cluster, &[Step::Restart]).await?;
    cluster.wait_segments_at_home().await?;
    nemesis
        .run(&mut cluster, &[Step::DiskFull(Victim::Node(owner))])
        .await?;
    let others = cluster.clients_except(owner);
    let exited_at = fill_disk_with_commands(&mut cluster, owner, &others).await?;
    let gap = until_controlled(&others, "vacuum/bank-vacuum/s03", 9, exited_at).await?;
    println!("owner exited with a full disk: controlled again after {gap:?}");
    nemesis.run(&mut cluster, &[Step::RepairDisks]).await?;
    cluster.nodes[owner].start().await?;
    cluster.wait_segments_at_home().await?;
    evidence.check(&cluster).await?;
    cluster.finish()
}

/// Sends commands to fill the rest of the node's disk until the node exits. Returns the time of the
/// exit.
async fn fill_disk_with_commands(
    cluster: &mut Cluster,
    node: usize,
    others: &[Client],
) -> anyhow::Result<Instant> {
    let started_at = Instant::now();
    let mut n = 0;
    while cluster.nodes[node].process()?.exit_status()?.is_none() {
        ensure!(
            started_at.elapsed() < 4 * wait::SOON,
            "after {n} commands the node still runs"
        );
        // A failure does not matter here, because the loop sends another command.
        let _ = others[0]
            .set(setpoint("cryo/bank-cryo/s04", Kind::Unsigned(n)))
            .await;
        n += 1;
    }
    let log = cluster.nodes[node].log();
    ensure!(
        log.contains("LAB1008"),
        "the node exited without reporting a full disk: {log}"
    );
    Ok(Instant::now())
}
