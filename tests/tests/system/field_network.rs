//! Tests a running node that loses its network to the devices. Its segment moves to a node that can
//! reach them, and returns when the network is restored. If no node can reach them, the segment
//! stays.

use anyhow::ensure;
use labkeeper_proto::v1::GrantCause;
use labkeeper_tests::chaos::outage::until_controlled;
use labkeeper_tests::harness::{cli, wait};
use labkeeper_tests::{Cluster, Evidence, Lab, Nemesis, Setup, Step, Victim};
use std::time::{Duration, Instant};

/// Timeout for a segment to move. It is twice the guaranteed time.
const MOVE_TIMEOUT: Duration = Duration::from_secs(20);
/// How long to observe a segment in order to detect flapping. It covers one move and its cooldown
/// (10 s).
const OBSERVATION_TIME: Duration = Duration::from_secs(14);

#[tokio::test]
async fn segment_moves_to_a_node_that_reaches_its_devices_and_returns() -> anyhow::Result<()> {
    let mut cluster = Setup::new(3, Lab::for_chaos()?)
        .with_network()
        .start()
        .await?;
    let mut nemesis = Nemesis::default();
    let mut evidence = Evidence::default();
    if !can_disconnect_devices(&cluster) {
        return cluster.finish();
    }
    let (owner, epoch) = cluster.owner_and_epoch("cryo").await?;
    nemesis
        .run(
            &mut cluster,
            &[Step::DisconnectDevices(Victim::Node(owner))],
        )
        .await?;
    let cut = Instant::now();
    wait::until("the segment to move", MOVE_TIMEOUT, || {
        check_moved(&cluster, owner, epoch)
    })
    .await?;
    println!("field network cut: segment moved after {:?}", cut.elapsed());
    // The node without a field network is otherwise healthy, and still accepts commands for all
    // segments.
    let via_old_owner = [cluster.nodes[owner].client.clone()];
    let gap = until_controlled(&via_old_owner, "cryo/bank-cryo/s03", 3, cut).await?;
    println!("controlled again after {gap:?}");
    evidence.collect_grants(&cluster).await?;
    let causes: Vec<GrantCause> = evidence
        .grants()
        .values()
        .map(labkeeper_proto::v1::TakeoverStatus::cause)
        .collect();
    assert!(causes.contains(&GrantCause::Reach), "{causes:?}");

    nemesis
        .run(&mut cluster, &[Step::ReconnectDevices(Victim::Node(owner))])
        .await?;
    cluster.wait_segments_at_home().await?;
    evidence.check(&cluster).await?;
    cluster.finish()
}

/// The device accepts connections but does not respond. Moving its segment would not help, because
/// other nodes would get no response either.
#[tokio::test]
async fn unresponsive_device_does_not_move_its_segment() -> anyhow::Result<()> {
    let cluster = Cluster::start(3).await?;
    let before = cluster.owner_and_epoch("cryo").await?;
    cluster.plant.fault("bank-cryo", "no_answer").await?;
    tokio::time::sleep(OBSERVATION_TIME).await;
    assert_eq!(
        cluster.owner_and_epoch("cryo").await?,
        before,
        "the segment moved although its device responds to no node"
    );
    cluster.plant.clear_fault("bank-cryo").await?;
    cluster.wait_settled().await?;
    cluster.finish()
}

/// Reports the test as skipped if its network cannot make a device unreachable.
fn can_disconnect_devices(cluster: &Cluster) -> bool {
    let is_possible = cluster
        .network
        .as_ref()
        .is_some_and(|network| network.loses_handshakes());
    if !is_possible {
        labkeeper_tests::skip::unsupported(
            "it needs network namespaces; a proxy accepts every connection",
        );
    }
    is_possible
}

async fn check_moved(cluster: &Cluster, from: usize, epoch: u64) -> anyhow::Result<()> {
    let ownership = cluster.owner_and_epoch("cryo").await?;
    ensure!(ownership.0 != from && ownership.1 > epoch, "{ownership:?}");
    Ok(())
}

#[tokio::test]
async fn segment_stays_if_no_node_reaches_its_devices() -> anyhow::Result<()> {
    let mut cluster = Setup::new(3, Lab::for_chaos()?)
        .with_network()
        .start()
        .await?;
    let mut nemesis = Nemesis::default();
    let mut evidence = Evidence::default();
    if !can_disconnect_devices(&cluster) {
        return cluster.finish();
    }
    let before = cluster.owner_and_epoch("cryo").await?;
    let cut: Vec<Step> = (0..3)
        .map(|node| Step::DisconnectDevices(Victim::Node(node)))
        .collect();
    nemesis.run(&mut cluster, &cut).await?;
    nemesis
        .run(&mut cluster, &[Step::Wait(OBSERVATION_TIME)])
        .await?;
    assert_eq!(
        cluster.owner_and_epoch("cryo").await?,
        before,
        "the segment moved although no node reaches its device"
    );
    nemesis
        .run(&mut cluster, &[Step::Heal, Step::Settle])
        .await?;
    cluster.wait_segments_at_home().await?;
    evidence.check(&cluster).await?;
    // The owner backs off between attempts. After the repair another node may therefore reach the
    // device first and take the segment, which then returns home.
    let moves = evidence
        .grants()
        .keys()
        .filter(|(segment, epoch)| segment == "cryo" && *epoch > before.1)
        .count();
    assert!(
        moves <= 2,
        "the segment moved too often: {:#?}",
        evidence.grants()
    );
    cluster.finish()
}

#[tokio::test]
async fn standbys_without_a_path_raise_no_failover_and_prevent_a_drain() -> anyhow::Result<()> {
    let mut cluster = Setup::new(3, Lab::for_chaos()?)
        .with_network()
        .with_long_lease()
        .start()
        .await?;
    let mut nemesis = Nemesis::default();
    let mut evidence = Evidence::default();
    if !can_disconnect_devices(&cluster) {
        return cluster.finish();
    }
    let before = cluster.owner_and_epoch("cryo").await?;
    let cut = [1, 2].map(|offset| Step::DisconnectDevices(Victim::Node((before.0 + offset) % 3)));
    nemesis.run(&mut cluster, &cut).await?;
    wait::until("the alarm", 3 * MOVE_TIMEOUT, || async {
        let alarms = cli::run(&cluster.endpoints(), &["alarms"]).await?.out;
        ensure!(alarms.contains("system/no-failover/cryo"), "{alarms}");
        Ok(())
    })
    .await?;
    let refused = cli::run(
        &cluster.endpoints(),
        &["cluster", "drain", &cluster.nodes[before.0].name],
    )
    .await?
    .with_code(1)?;
    assert!(
        refused.err.contains("is the only node that can own cryo"),
        "{}",
        refused.err
    );
    assert_eq!(cluster.owner_and_epoch("cryo").await?, before);
    nemesis.run(&mut cluster, &[Step::Heal]).await?;
    cluster.wait_segments_at_home().await?;
    evidence.check(&cluster).await?;
    cluster.finish()
}
