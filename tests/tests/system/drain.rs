//! Tests draining a node for maintenance. Its segments move without waiting for the lease to
//! expire, each device is uncontrolled only briefly, and commands continue. The segments return
//! when the node is undrained.

use anyhow::{Context as _, ensure};
use futures::StreamExt as _;
use labkeeper_proto::v1::{self, GrantCause};
use labkeeper_tests::chaos::load::{self, Load};
use labkeeper_tests::harness::{cli, wait};
use labkeeper_tests::{Client, Cluster, Evidence, Lab, Oracle, Setup};
use std::time::Duration;
use tokio::sync::watch;

const LOAD: Load = Load {
    clients: 4,
    pause: Duration::from_millis(40),
    tags: 8,
    first: 1,
    commands_max: u64::MAX,
};

#[tokio::test]
async fn drain_moves_segments_at_once_and_undrain_returns_them() -> anyhow::Result<()> {
    let cluster = Setup::new(3, Lab::for_chaos()?)
        .with_network()
        .with_long_lease()
        .start()
        .await?;
    let mut evidence = Evidence::default();
    let drained = cluster.owner("furnace").await?;
    let name = cluster.nodes[drained].name.clone();
    let other_node = cluster.nodes[(drained + 1) % 3].client.clone();
    let clients = cluster.clients();
    let (done, is_done) = watch::channel(false);
    let draining = load::run_then_stop(done, drain(&other_node, &name));
    let (acknowledged, handed_over) = tokio::join!(LOAD.run(&clients, is_done), draining);
    let handed_over = handed_over?;
    assert!(
        handed_over.iter().any(|grant| grant.segment == "furnace"),
        "{handed_over:?}"
    );
    for grant in &handed_over {
        let uncontrolled_ms = grant
            .enabled_ms
            .with_context(|| format!("never enabled: {grant:?}"))?;
        println!(
            "{}: {} devices were uncontrolled for {uncontrolled_ms} ms",
            grant.segment, grant.devices
        );
        assert_eq!(grant.cause(), GrantCause::Drained);
        assert_ne!(grant.to, name);
    }
    // The drained node may lag behind the node that reported the handovers.
    let reporter = other_node.status().await?;
    let own_status = reporter
        .nodes
        .iter()
        .find(|node| node.name == reporter.answered_by)
        .context("the node itself")?;
    cluster.wait_applied(own_status.applied_index).await?;
    let segments = cluster.nodes[drained].client.status().await?.segments;
    assert!(
        segments.iter().all(|segment| segment.owner != name),
        "{segments:?}"
    );

    let undrain = v1::UndrainNodeRequest {
        node: name,
        actor: "test".into(),
        reason: "done".into(),
        id: String::new(),
    };
    other_node.cluster().undrain_node(undrain).await?;
    cluster.wait_segments_at_home().await?;
    let mut oracle = Oracle::default();
    for command in acknowledged? {
        oracle.record(command).map_err(anyhow::Error::msg)?;
    }
    println!("{} commands acknowledged meanwhile", oracle.len());
    oracle.verify_commands(&clients).await?;
    oracle.verify_setpoints(&clients).await?;
    evidence.check(&cluster).await?;
    cluster.finish()
}

/// Drains a node, waits for completion, and returns the handovers.
async fn drain(client: &Client, node: &str) -> anyhow::Result<Vec<v1::TakeoverStatus>> {
    let request = v1::DrainNodeRequest {
        node: node.to_owned(),
        actor: "test".into(),
        reason: "new fan".into(),
        ..Default::default()
    };
    let mut progress = client.cluster().drain_node(request).await?.into_inner();
    let mut last = None;
    while let Some(step) = progress.next().await {
        last = Some(step?);
    }
    let last = last.context("the drain reported no progress")?;
    ensure!(
        last.done && last.left.is_empty(),
        "the drain ended with {last:?}"
    );
    Ok(last.handed_over)
}

#[tokio::test]
async fn restarting_a_drained_node_moves_no_segment() -> anyhow::Result<()> {
    let mut cluster = Setup::new(3, Lab::for_chaos()?)
        .with_network()
        .with_long_lease()
        .start()
        .await?;
    let mut evidence = Evidence::default();
    let drained = cluster.owner("vacuum").await?;
    let name = cluster.nodes[drained].name.clone();
    cli::run(
        &cluster.endpoints(),
        &["cluster", "drain", &name, "--reason", "new disk"],
    )
    .await?
    .with_code(0)?;
    let (owner, epoch) = cluster.owner_and_epoch("vacuum").await?;
    assert_ne!(owner, drained);
    cluster.nodes[drained].stop().await?;
    cluster.nodes[drained].start().await?;
    wait::until(
        "the node to report that it is still drained",
        wait::SOON,
        || is_draining(&cluster, drained),
    )
    .await?;
    assert_eq!(
        cluster.owner_and_epoch("vacuum").await?,
        (owner, epoch),
        "the segment must not move"
    );
    cli::run(&cluster.endpoints(), &["cluster", "undrain", &name])
        .await?
        .with_code(0)?;
    cluster.wait_segments_at_home().await?;
    evidence.check(&cluster).await?;
    cluster.finish()
}

async fn is_draining(cluster: &Cluster, node: usize) -> anyhow::Result<()> {
    let status = cluster.nodes[node].client.status().await?;
    let own = status
        .nodes
        .iter()
        .find(|n| n.name == cluster.nodes[node].name)
        .context("the node itself")?;
    ensure!(own.draining, "{own:?}");
    Ok(())
}
