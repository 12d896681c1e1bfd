//! A complete cluster and its simulated lab, running on this host for one test.
//!
//! ```text
//! start: plant -> nodes -> init the first -> the others join -> site apply -> settled
//! finish: check for panics -> kill all processes, remove the directory
//! ```
//! A test must end with [`Cluster::finish`]. If the cluster is dropped without that call, the test
//! has failed: the tail of each log is printed and the directory is kept.

use crate::harness::client::Client;
use crate::harness::lab::Lab;
use crate::harness::network::Network;
use crate::harness::node::Node;
use crate::harness::plant::Plant;
use crate::harness::setup::Setup;
use crate::harness::wait;
use anyhow::{Context as _, bail, ensure};
use futures::StreamExt as _;
use labkeeper_proto::v1::{self, Quality};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tempfile::TempDir;

/// The nodes and devices of a test, and their shared directory.
#[derive(Debug)]
pub struct Cluster {
    /// The nodes, ordered by name.
    pub nodes: Vec<Node>,
    /// The simulated devices.
    pub plant: Plant,
    /// The network with fault injection, if the test requested one.
    pub network: Option<Network>,
    lab: Lab,
    dir: TempDir,
    finished: bool,
}

impl Cluster {
    /// Starts a cluster of `count` nodes with the standard lab.
    pub async fn start(count: usize) -> anyhow::Result<Self> {
        Self::with_lab(count, Lab::for_nodes(count)?).await
    }

    /// Like [`Cluster::start`], with the [long lease](Setup::with_long_lease).
    pub async fn without_faults(count: usize) -> anyhow::Result<Self> {
        Setup::new(count, Lab::for_nodes(count)?)
            .with_long_lease()
            .start()
            .await
    }

    /// Starts a cluster of `count` nodes with a custom lab.
    pub async fn with_lab(count: usize, lab: Lab) -> anyhow::Result<Self> {
        Setup::new(count, lab).start().await
    }

    /// Starts the plant and the nodes without initializing a site.
    pub async fn uninitialised(count: usize, lab: Lab) -> anyhow::Result<Self> {
        Setup::new(count, lab).uninitialised().await
    }

    /// Wraps the parts that [`crate::harness::setup::Setup`] has started.
    pub(crate) fn assemble(
        nodes: Vec<Node>,
        plant: Plant,
        lab: Lab,
        network: Option<Network>,
        dir: TempDir,
    ) -> Self {
        Self {
            nodes,
            plant,
            network,
            lab,
            dir,
            finished: false,
        }
    }

    /// Initializes the site on the first node, joins the other nodes, and waits until each has a
    /// session. Segments that are configured afterwards go directly to their home nodes.
    pub async fn initialize(&mut self) -> anyhow::Result<()> {
        let first = self.nodes.first().context("the cluster has no nodes")?;
        first
            .client
            .cluster()
            .init_cluster(v1::InitClusterRequest {})
            .await?;
        let to = first.peers.to_string();
        for (earlier_nodes, node) in self.nodes.iter().enumerate().skip(1) {
            let stage = join(&node.client, &to)
                .await
                .with_context(|| format!("joining {}", node.name))?;
            // The number of voters is kept odd, and is at most seven. Version 0.1 made every node a
            // voter.
            let is_0_1 =
                node.runs_other_program() && first.client.status().await?.newest_level == 0;
            let expected = if (earlier_nodes % 2 == 0 && earlier_nodes < 7) || is_0_1 {
                "voter"
            } else {
                "learner"
            };
            ensure!(stage == expected, "{} joined as {stage:?}", node.name);
        }
        self.wait_for_sessions().await
    }

    /// Waits until every member has a session, and so may own segments.
    pub(crate) async fn wait_for_sessions(&self) -> anyhow::Result<()> {
        let first = &self.nodes[0].client;
        wait::until("every node to have a session", wait::SOON, || async {
            let nodes = first.status().await?.nodes;
            let without_session = nodes
                .iter()
                .find(|node| !node.session.is_some_and(|session| session.alive));
            without_session.map_or(Ok(()), |node| bail!("{} has no session", node.name))
        })
        .await
    }

    /// Applies the lab's site file.
    pub async fn apply(&self) -> anyhow::Result<()> {
        let site = self.site_file().display().to_string();
        self.run_as_admin(&["site", "apply", &site, "--yes"])
            .await?
            .with_code(0)?;
        Ok(())
    }

    /// Waits until all nodes have the same site configuration. A node without one has no segments
    /// or tags, and so appears settled.
    pub(crate) async fn wait_for_same_site_version(&self) -> anyhow::Result<()> {
        wait::until(
            "every node to have the site configuration",
            wait::SOON,
            || async {
                let mut versions = Vec::new();
                for node in &self.nodes {
                    versions.push(node.client.status().await?.site_version);
                }
                ensure!(
                    versions.iter().min() == versions.iter().max(),
                    "the versions are {versions:?}"
                );
                Ok(())
            },
        )
        .await
    }

    /// Waits until all running nodes agree on the leader, every segment has an owner, and every
    /// readable tag has good quality on every running node.
    pub async fn wait_settled(&self) -> anyhow::Result<()> {
        // A restarted node replays up to 20,000 entries, which takes a debug build ten seconds on
        // an idle host.
        wait::until("the cluster to settle", 2 * wait::SOON, || {
            self.ensure_settled()
        })
        .await
    }

    /// Checks once what [`Self::wait_settled`] waits for. It reads all tags from every node.
    pub async fn ensure_settled(&self) -> anyhow::Result<()> {
        let leader = &self.nodes[self.find_leader().await?].name;
        for node in self.nodes.iter().filter(|node| node.is_running()) {
            check_settled(&node.client, leader)
                .await
                .with_context(|| node.name.clone())?;
        }
        Ok(())
    }

    /// Waits until no node lists another as unreachable. Nodes probe each other twice a second, and
    /// a new site can settle before the first probe.
    pub(crate) async fn wait_for_peer_contact(&self) -> anyhow::Result<()> {
        wait::until("every node to reach its peers", wait::SOON, || async {
            for node in &self.nodes {
                let unreachable = node
                    .client
                    .status()
                    .await?
                    .nodes
                    .into_iter()
                    .find(|other| other.role() == v1::NodeRole::Unreachable);
                ensure!(
                    unreachable.is_none(),
                    "{} has not reached {unreachable:?}",
                    node.name
                );
            }
            Ok(())
        })
        .await
    }

    /// Waits until a node reports itself as leader, and returns its index in `nodes`.
    pub async fn leader(&self) -> anyhow::Result<usize> {
        wait::until("a leader", wait::SOON, || self.find_leader()).await
    }

    /// Finds the node that reports itself as leader in the highest term. A node that was frozen may
    /// still claim to lead an old term.
    async fn find_leader(&self) -> anyhow::Result<usize> {
        let mut statuses = Vec::new();
        for (index, node) in self
            .nodes
            .iter()
            .enumerate()
            .filter(|(_, node)| node.is_running())
        {
            // A frozen node does not respond. Skip it and query the others.
            let Ok(response) =
                tokio::time::timeout(Duration::from_millis(500), node.client.status()).await
            else {
                continue;
            };
            statuses.extend(response.ok().map(|status| (index, status)));
        }
        let highest_term = statuses
            .iter()
            .map(|(_, status)| status.term)
            .max()
            .unwrap_or(0);
        let is_leader = |(index, status): &&(usize, v1::GetClusterStatusResponse)| {
            let name = &self.nodes[*index].name;
            status.term == highest_term
                && status.leader == *name
                && status
                    .nodes
                    .iter()
                    .any(|n| n.name == *name && n.role() == v1::NodeRole::Leader)
        };
        let describe = || {
            statuses
                .iter()
                .map(|(index, s)| {
                    format!(
                        "{} reports leader {:?} in term {}",
                        self.nodes[*index].name, s.leader, s.term
                    )
                })
                .collect::<Vec<_>>()
        };
        statuses
            .iter()
            .find(is_leader)
            .map(|(index, _)| *index)
            .with_context(|| format!("{:?}", describe()))
    }

    /// Returns whether `node` is the current leader, according to the nodes that respond.
    pub async fn is_leader(&self, node: usize) -> bool {
        self.find_leader().await.is_ok_and(|leader| leader == node)
    }

    /// Returns the index of a running node that is not the leader.
    pub async fn follower(&self) -> anyhow::Result<usize> {
        let leader = self.leader().await?;
        (0..self.nodes.len())
            .find(|index| *index != leader && self.nodes[*index].is_running())
            .context("no follower is running")
    }

    /// Returns the index of the node that owns `segment`, according to the leader.
    pub async fn owner(&self, segment: &str) -> anyhow::Result<usize> {
        Ok(self.owner_and_epoch(segment).await?.0)
    }

    /// Waits until every segment is owned by its home node and the cluster has settled.
    pub async fn wait_segments_at_home(&self) -> anyhow::Result<()> {
        wait::until(
            "every segment to return to its home node",
            2 * wait::SOON,
            || async {
                let status = self.nodes[self.find_leader().await?]
                    .client
                    .status()
                    .await?;
                let not_on_home_node = status
                    .segments
                    .iter()
                    .find(|segment| segment.owner != segment.home);
                not_on_home_node.map_or(Ok(()), |segment| {
                    bail!(
                        "{} is owned by {:?}, not by {}",
                        segment.name,
                        segment.owner,
                        segment.home
                    )
                })
            },
        )
        .await?;
        self.wait_settled().await
    }

    /// Returns clients for all nodes except `node`.
    pub fn clients_except(&self, node: usize) -> Vec<Client> {
        self.nodes
            .iter()
            .enumerate()
            .filter(|(index, _)| *index != node)
            .map(|(_, node)| node.client.clone())
            .collect()
    }

    /// Returns the index of the segment's owner and its epoch, according to the leader.
    pub async fn owner_and_epoch(&self, segment: &str) -> anyhow::Result<(usize, u64)> {
        wait::until(&format!("an owner of {segment}"), wait::SOON, || async {
            let status = self.nodes[self.find_leader().await?]
                .client
                .status()
                .await?;
            let found = status
                .segments
                .into_iter()
                .find(|s| s.name == segment)
                .with_context(|| format!("no segment {segment}"))?;
            let owner = self.nodes.iter().position(|node| node.name == found.owner);
            Ok((
                owner.with_context(|| format!("owner {:?}", found.owner))?,
                found.epoch,
            ))
        })
        .await
    }

    /// Returns the source address of a node's connections to the devices, if the test requested a
    /// network.
    pub fn field_address(&self, node: usize) -> Option<IpAddr> {
        self.network
            .as_ref()
            .map(|network| network.field_address(node))
    }

    /// Sends a setpoint with retries. The same request, with the same id, goes to each node in turn
    /// until one succeeds, starting with node `first`.
    pub async fn set(
        &self,
        first: usize,
        request: v1::SetSetpointRequest,
    ) -> anyhow::Result<v1::Command> {
        set_anywhere(&self.clients(), first, request).await
    }

    /// Returns a client for each node.
    pub fn clients(&self) -> Vec<Client> {
        self.nodes.iter().map(|node| node.client.clone()).collect()
    }

    /// Waits until every running node has applied the log up to `log_index`.
    pub async fn wait_applied(&self, log_index: u64) -> anyhow::Result<()> {
        for node in self.nodes.iter().filter(|node| node.is_running()) {
            wait::until(
                &format!("{} to apply {log_index}", node.name),
                wait::SOON,
                || async {
                    let status = node.client.status().await?;
                    let own_status = status
                        .nodes
                        .iter()
                        .find(|n| n.name == node.name)
                        .context("the node is missing from its own status")?;
                    ensure!(
                        own_status.applied_index >= log_index,
                        "{}",
                        own_status.applied_index
                    );
                    Ok(())
                },
            )
            .await?;
        }
        Ok(())
    }

    /// Returns the gRPC addresses of all nodes, in the format that the command line expects.
    pub fn endpoints(&self) -> String {
        self.nodes
            .iter()
            .map(|node| node.grpc.address().to_string())
            .collect::<Vec<_>>()
            .join(",")
    }

    /// Returns the path of the site file.
    pub fn site_file(&self) -> PathBuf {
        self.dir.path().join("site.toml")
    }

    /// Returns the test's temporary directory.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Returns the lab's configuration.
    pub fn lab(&self) -> &Lab {
        &self.lab
    }

    /// Ends the test. No process may have panicked, whatever faults were injected.
    pub fn finish(mut self) -> anyhow::Result<()> {
        self.plant.process().ensure_no_panic()?;
        for node in &self.nodes {
            ensure!(
                !node.log().contains("panicked at"),
                "{} panicked",
                node.name
            );
        }
        self.finished = true;
        Ok(())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if !self.finished {
            self.dir.disable_cleanup(true);
            for node in &mut self.nodes {
                print_tail(&node.name, &node.log());
            }
            print_tail("sim", &self.plant.process().log());
            eprintln_test(&format!(
                "logs and data are kept in {}",
                self.dir.path().display()
            ));
        }
    }
}

fn print_tail(name: &str, log: &str) {
    let lines: Vec<&str> = log.lines().collect();
    eprintln_test(&format!(
        "--- {name}, end of log:\n{}",
        lines[lines.len().saturating_sub(25)..].join("\n")
    ));
}

fn eprintln_test(text: &str) {
    eprintln!("{text}");
}

/// Joins the node behind `client` to the site of the node at `to`. Returns its final role: "voter"
/// or "learner".
pub async fn join(client: &Client, to: &str) -> anyhow::Result<String> {
    let mut progress = client
        .cluster()
        .join_cluster(v1::JoinClusterRequest {
            to: to.to_owned(),
            ..Default::default()
        })
        .await?
        .into_inner();
    let mut stage = String::new();
    while let Some(step) = progress.next().await {
        stage = step?.stage;
    }
    Ok(stage)
}

/// Like [`Cluster::set`], with the given clients.
pub async fn set_anywhere(
    clients: &[Client],
    first: usize,
    request: v1::SetSetpointRequest,
) -> anyhow::Result<v1::Command> {
    let attempt = std::cell::Cell::new(first);
    wait::until(
        &format!("a response to {} {}", request.id, request.tag),
        2 * wait::SOON,
        || {
            let client = &clients[attempt.get() % clients.len()];
            attempt.set(attempt.get() + 1);
            let request = request.clone();
            async move {
                // Shorter than the client's own timeout, so that a killed node does not use up the
                // whole deadline.
                let response =
                    tokio::time::timeout(Duration::from_secs(3), client.set(request)).await?;
                response.map_err(|status| anyhow::anyhow!("{status}"))
            }
        },
    )
    .await
}

async fn check_settled(client: &Client, leader: &str) -> anyhow::Result<()> {
    let status = client.status().await?;
    ensure!(
        status.leader == leader,
        "the leader is {:?}, not {leader:?}",
        status.leader
    );
    for segment in &status.segments {
        ensure!(!segment.owner.is_empty(), "{} has no owner", segment.name);
    }
    for reading in client.readings("**").await? {
        let quality = reading
            .sample
            .as_ref()
            .map_or(Quality::Unspecified, v1::Sample::quality);
        ensure!(
            quality == Quality::Good,
            "{} is {}",
            reading.tag,
            quality.as_str_name()
        );
    }
    Ok(())
}
