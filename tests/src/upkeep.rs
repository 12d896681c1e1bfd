//! What happens to a site's machines over the years, as steps of the nemesis: they are restarted, run out of disk, leave and join.

use crate::cluster::join;
use crate::disk::SmallDisk;
use crate::procedure::typed;
use crate::{Cluster, Node, wait};
use anyhow::{Context as _, ensure};
use std::time::{Duration, Instant};

/// Between two fillings of a disk: in four of its looks a node has given its reserve up, and worked on.
const FILL_EVERY: Duration = Duration::from_secs(1);

/// Runs the program on a node's machine, where it finds that node.
async fn labkeeper(cluster: &mut Cluster, at: usize, words: &str) -> anyhow::Result<()> {
    let line = format!("{} labkeeper {words}", cluster.nodes[at].enter().join(" "));
    typed(cluster, at, &line).await?.with_code(0).map(drop)
}

pub(crate) async fn restart_in_turn(cluster: &mut Cluster) -> anyhow::Result<()> {
    for at in 0..cluster.nodes.len() {
        labkeeper(cluster, at, "restart").await?;
    }
    Ok(())
}

/// Takes all room that there is or comes free, until the node ends and says why; then starts it again, as systemd would.
pub(crate) async fn run_out_of_disk(node: &mut Node, disk: &SmallDisk) -> anyhow::Result<()> {
    let (began, logged) = (Instant::now(), node.log().len());
    let status = loop {
        disk.exhaust()?;
        if let Ok(status) = node.process()?.end(FILL_EVERY).await {
            break status;
        }
        ensure!(began.elapsed() < 4 * wait::SOON, "{} limps on with a full disk", node.name);
    };
    ensure!(status.code() == Some(1) && node.log()[logged..].contains("LAB1008"), "{} ended with {status}, not for its disk", node.name);
    disk.exhaust()?;
    node.launch()
}

/// Takes a running node out of the site, from its neighbour's machine, and switches it off.
pub(crate) async fn leave(cluster: &mut Cluster, at: usize) -> anyhow::Result<()> {
    let (neighbour, words) = ((at + 1) % cluster.nodes.len(), format!("cluster leave {}", cluster.nodes[at].name));
    labkeeper(cluster, neighbour, &words).await?;
    cluster.nodes[at].kill9()
}

/// Lets the machine of a node that has left join with an empty disk, and waits until all vote.
pub(crate) async fn join_anew(cluster: &mut Cluster, at: usize) -> anyhow::Result<()> {
    let name = cluster.nodes[at].name.clone();
    std::fs::remove_dir_all(cluster.nodes[at].data_dir())?;
    cluster.nodes[at].start().await?;
    let to = cluster.nodes[cluster.leader().await?].peers.to_string();
    join(&cluster.nodes[at].client, &to).await.with_context(|| format!("{name} joins anew"))?;
    let (leader, all) = (cluster.leader().await?, cluster.nodes.len());
    let client = &cluster.nodes[leader].client;
    wait::until("every node to vote", wait::SOON, || async {
        let voters = client.status().await?.voters;
        ensure!(voters.len() == all, "{voters:?}");
        Ok(())
    })
    .await
}
