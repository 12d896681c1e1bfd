//! Starts a Labkeeper cluster with two devices of a thousand setpoints each.
//!
//! `bench/bank` is in a segment that no node can reach. It has no owner, so a setpoint is finished
//! once it is committed, like an etcd put. `driven/bank-driven` has an owner. Its setpoints are
//! written to a simulated device, read back and reported through Raft while further setpoints
//! arrive, which exercises the whole product.

use crate::load::TAGS;
use anyhow::{Context as _, ensure};
use labkeeper_tests::harness::ports::Port;
use labkeeper_tests::harness::process::program;
use labkeeper_tests::harness::{cli, wait};
use labkeeper_tests::{Client, Cluster, Lab, Setup};
use std::fmt::Write as _;
use std::path::Path;

/// The device whose setpoints are only committed.
pub(crate) const COMMITTED_ONLY: &str = "bench/bank";
/// The device whose setpoints are also written and read back.
pub(crate) const CONTROLLED: &str = "driven/bank-driven";

/// Returns the version of the measured program. `LABKEEPER_BIN` can name an older one.
pub(crate) fn version() -> anyhow::Result<String> {
    let output = std::process::Command::new(program()?)
        .arg("--version")
        .output()
        .context("starting labkeeper: check LABKEEPER_BIN")?;
    Ok(String::from_utf8(output.stdout)?
        .split_whitespace()
        .nth(1)
        .context("labkeeper printed no version")?
        .to_owned())
}

/// Starts three nodes without authentication, with their data below `dir`.
pub(crate) async fn start_in(dir: &Path) -> anyhow::Result<Cluster> {
    start(dir, 3, false).await
}

/// Starts `nodes` nodes, with or without authentication.
pub(crate) async fn start(dir: &Path, nodes: usize, auth: bool) -> anyhow::Result<Cluster> {
    let mut cluster = Setup::new(nodes, lab()?)
        .reaching_only("driven")
        .with_default_lease()
        .in_dir(dir.to_path_buf())
        .uninitialised()
        .await?;
    if auth {
        cluster.initialize_with_auth().await
    } else {
        cluster.initialize().await
    }?;
    cluster.apply().await?;
    let client = cluster.nodes[cluster.leader().await?].client.clone();
    wait::until(
        "the controlled segment to have an owner",
        wait::SOON,
        || async {
            let owners: Vec<String> = client
                .status()
                .await?
                .segments
                .into_iter()
                .map(|segment| segment.owner)
                .collect();
            ensure!(owners == ["", "lab-a"], "{owners:?}");
            Ok(())
        },
    )
    .await?;
    Ok(cluster)
}

/// Starts a cluster with any lab, which may be as large as a site can be. It does not wait for the
/// segments to have owners.
pub(crate) async fn start_site(setup: Setup) -> anyhow::Result<Cluster> {
    let mut cluster = setup.uninitialised().await?;
    cluster.initialize().await?;
    // `cli::run` would end the command after 20 s, which is too short for the largest site on a
    // slow host.
    let apply = [
        "site",
        "apply",
        &cluster.site_file().display().to_string(),
        "--yes",
        "--timeout",
        "90s",
    ];
    let output = cli::Program::under_test()?
        .command(&cluster.endpoints(), &apply)
        .output()
        .await?;
    ensure!(
        output.status.success(),
        "site apply failed: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(cluster)
}

/// Returns the process id of each node.
pub(crate) fn process_ids(cluster: &mut Cluster) -> anyhow::Result<Vec<u32>> {
    cluster
        .nodes
        .iter_mut()
        .map(|node| Ok(node.process()?.id()))
        .collect()
}

/// Returns the lab with both devices. Its nodes must reach only the segment `driven`.
pub(crate) fn lab() -> anyhow::Result<Lab> {
    let ports = [Port::reserve()?, Port::reserve()?];
    let lab = Lab::empty()
        .segment("bench", "lab-a")
        .segment("driven", "lab-a");
    let lab =
        lab.text(&bank("bench", "bank", &ports[0]))
            .text(&bank("driven", "bank-driven", &ports[1]));
    let [a, b] = ports;
    Ok(lab.port(a).port(b))
}

fn bank(segment: &str, device: &str, port: &Port) -> String {
    let mut text = format!(
        "\n[devices.{device}]\nsegment = \"{segment}\"\ndriver = \"modbus-tcp\"\naddress = \"{}\"\npoll = \"1s\"\nsimulate = \"bank\"\n\n[devices.{device}.tags]\n",
        port.address()
    );
    for n in 0..TAGS {
        // Writing into a String cannot fail.
        let _ = writeln!(
            text,
            "s{n:03} = {{ register = \"holding:{}\", type = \"u32\", access = \"rw\" }}",
            2 * n
        );
    }
    text
}

/// Opens `count` connections to the leader.
pub(crate) async fn connect_to_leader(
    cluster: &Cluster,
    count: usize,
) -> anyhow::Result<Vec<Client>> {
    connect(cluster, &[cluster.leader().await?], count).await
}

/// Opens connections to the followers, round-robin.
pub(crate) async fn connect_to_followers(
    cluster: &Cluster,
    count: usize,
) -> anyhow::Result<Vec<Client>> {
    let leader = cluster.leader().await?;
    let followers: Vec<usize> = (0..cluster.nodes.len()).filter(|n| *n != leader).collect();
    connect(cluster, &followers, count).await
}

async fn connect(cluster: &Cluster, nodes: &[usize], count: usize) -> anyhow::Result<Vec<Client>> {
    let mut clients = Vec::new();
    for n in nodes.iter().cycle().take(count.max(nodes.len())) {
        let client = cluster.nodes[*n].client.with_new_connections();
        // The first request establishes the connection.
        client.status().await?;
        clients.push(client);
    }
    Ok(clients)
}
