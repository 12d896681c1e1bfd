//! Nemesis steps for the long-term operation of a site: rolling restarts, full disks, and nodes
//! that leave and join.

use crate::harness::cluster::join;
use crate::harness::disk::SmallDisk;
use crate::harness::procedure::run_line;
use crate::harness::wait;
use crate::{Cluster, Node};
use anyhow::{Context as _, ensure};
use std::time::{Duration, Instant};

/// The interval at which a disk is filled again. It covers four of a node's disk checks. During
/// that time, the node releases its reserved disk space and continues.
const FILL_INTERVAL: Duration = Duration::from_secs(1);

/// Runs `labkeeper` on a node's host, where it connects to that node.
async fn labkeeper(cluster: &mut Cluster, index: usize, args: &str) -> anyhow::Result<()> {
    let line = format!(
        "{} labkeeper {args}",
        cluster.nodes[index].command_prefix().join(" ")
    );
    run_line(cluster, index, &line)
        .await?
        .with_code(0)
        .map(drop)
}

pub(crate) async fn rolling_restart(cluster: &mut Cluster) -> anyhow::Result<()> {
    for index in 0..cluster.nodes.len() {
        labkeeper(cluster, index, "restart").await?;
    }
    Ok(())
}

/// Consumes all space that is or becomes free, until the node exits with the disk-full error. Then
/// restarts the node, as systemd would.
pub(crate) async fn run_out_of_disk(node: &mut Node, disk: &SmallDisk) -> anyhow::Result<()> {
    let started = Instant::now();
    let log_start = node.log().len();
    let status = loop {
        disk.exhaust()?;
        if let Ok(status) = node.process()?.wait_for_exit(FILL_INTERVAL).await {
            break status;
        }
        ensure!(
            started.elapsed() < 4 * wait::SOON,
            "{} keeps running with a full disk",
            node.name
        );
    };
    ensure!(
        status.code() == Some(1) && node.log()[log_start..].contains("LAB1008"),
        "{} exited with {status}, but not because of its disk",
        node.name
    );
    disk.exhaust()?;
    node.launch()
}

/// Removes a running node from the site with a command on the next node's host, then kills it.
pub(crate) async fn leave(cluster: &mut Cluster, index: usize) -> anyhow::Result<()> {
    let neighbour = (index + 1) % cluster.nodes.len();
    let args = format!("cluster leave {}", cluster.nodes[index].name);
    labkeeper(cluster, neighbour, &args).await?;
    cluster.nodes[index].kill9()
}

/// Joins the host of a removed node with an empty disk, and waits until all nodes are voters.
pub(crate) async fn rejoin(cluster: &mut Cluster, index: usize) -> anyhow::Result<()> {
    let name = cluster.nodes[index].name.clone();
    std::fs::remove_dir_all(cluster.nodes[index].data_dir())?;
    cluster.nodes[index].start().await?;
    let to = cluster.nodes[cluster.leader().await?].peers.to_string();
    join(&cluster.nodes[index].client, &to)
        .await
        .with_context(|| format!("rejoining {name}"))?;
    let leader = cluster.leader().await?;
    let node_count = cluster.nodes.len();
    let client = &cluster.nodes[leader].client;
    wait::until("every node to be a voter", wait::SOON, || async {
        let voters = client.status().await?.voters;
        ensure!(voters.len() == node_count, "{voters:?}");
        Ok(())
    })
    .await
}
