//! Tests a configuration change that moves a device to another node's segment while the old owner
//! is partitioned. The change is committed, but the old owner's lease is still valid. The new owner
//! must not write until the old owner has released the device.

use anyhow::{Context as _, ensure};
use labkeeper_proto::v1::value::Kind;
use labkeeper_tests::chaos::outage::until_controlled;
use labkeeper_tests::harness::cli;
use labkeeper_tests::harness::client::setpoint;
use labkeeper_tests::harness::lab::SETPOINTS;
use labkeeper_tests::{Cluster, Lab, Nemesis, Setup, Step, Victim};
use std::time::{Duration, Instant};

/// A device delay that is long enough to keep the old owner's writes pending from before the
/// configuration change until its lease expires.
const SLOW_DEVICE_FAULT: &str = "slow:130";

/// Moves a device to another segment by applying a changed site file through `endpoints`.
async fn move_device(
    cluster: &Cluster,
    device: &str,
    from: &str,
    to: &str,
    endpoints: &str,
) -> anyhow::Result<()> {
    let text = std::fs::read_to_string(cluster.site_file())?;
    let before = format!("[devices.{device}]\nsegment = \"{from}\"");
    let after = format!("[devices.{device}]\nsegment = \"{to}\"");
    ensure!(text.contains(&before), "no {before:?} in\n{text}");
    let file = cluster.dir().join("moved.toml");
    std::fs::write(&file, text.replace(&before, &after))?;
    cli::run(
        endpoints,
        &["site", "apply", &file.display().to_string(), "--yes"],
    )
    .await?
    .with_code(0)?;
    Ok(())
}

#[tokio::test]
async fn moved_device_is_never_controlled_by_two_nodes() -> anyhow::Result<()> {
    let mut cluster = Setup::new(3, Lab::standard()?)
        .with_network()
        .start()
        .await?;
    let leader = cluster.leader().await?;
    let former_owner = (leader + 1) % 3;
    let from = ["cryo", "furnace", "vacuum"][former_owner];
    let to = ["cryo", "furnace", "vacuum"][leader];
    let device = format!("bank-{from}");
    let others = cluster.clients_except(former_owner);
    cluster.plant.fault(&device, SLOW_DEVICE_FAULT).await?;
    let mut log_index = 0;
    for n in 0..SETPOINTS {
        log_index = others[0]
            .set(setpoint(
                &format!("{from}/{device}/s{n:02}"),
                Kind::Unsigned(88),
            ))
            .await?
            .log_index;
    }
    // The other two nodes can commit the setpoints before the owner has received any.
    cluster.wait_applied(log_index).await?;
    let mut nemesis = Nemesis::default();
    nemesis
        .run(&mut cluster, &[Step::Isolate(Victim::Node(former_owner))])
        .await?;
    let endpoint = cluster.nodes[leader].grpc.address().to_string();
    move_device(&cluster, &device, from, to, &endpoint).await?;
    let gap = until_controlled(&others, &format!("{to}/{device}/s15"), 99, Instant::now()).await?;
    println!("moved away from a partitioned node: controlled after {gap:?}");
    nemesis
        .run(
            &mut cluster,
            &[Step::Wait(Duration::from_secs(1)), Step::Heal],
        )
        .await?;

    let address = |node| cluster.field_address(node).context("a network");
    let former_ip = address(former_owner)?;
    let new_owner_ip = address(leader)?;
    let writes = cluster
        .plant
        .logged_writes()?
        .into_iter()
        .filter(|write| write.device == device);
    let writers: Vec<_> = writes
        .map(|write| Ok(write.peer.parse::<std::net::SocketAddr>()?.ip()))
        .collect::<anyhow::Result<_>>()?;
    let first = writers
        .iter()
        .position(|peer| *peer == new_owner_ip)
        .context("the new owner wrote nothing")?;
    ensure!(
        writers[..first].contains(&former_ip),
        "the former owner wrote nothing, so the test proves nothing: {writers:?}"
    );
    ensure!(
        !writers[first..].contains(&former_ip),
        "the former owner wrote after the new one had begun: {writers:?}"
    );
    cluster.finish()
}

/// When both nodes apply the change, the former owner reports that it has released the device.
/// Nothing else could release the device, because no session ends.
#[tokio::test]
async fn moved_device_is_controlled_again_at_once() -> anyhow::Result<()> {
    let cluster = Setup::new(3, Lab::standard()?)
        .with_long_lease()
        .start()
        .await?;
    move_device(
        &cluster,
        "bank-cryo",
        "cryo",
        "furnace",
        &cluster.endpoints(),
    )
    .await?;
    let gap = until_controlled(
        &cluster.clients(),
        "furnace/bank-cryo/s01",
        7,
        Instant::now(),
    )
    .await?;
    println!("moved between two nodes: controlled after {gap:?}");
    cluster.finish()
}
