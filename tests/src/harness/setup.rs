//! Configures and starts a test cluster: the plant, the nodes and, if links are to be cut, a
//! network between them.

use crate::harness::cluster::Cluster;
use crate::harness::disk::LoopDisk;
use crate::harness::lab::{Lab, node_name};
use crate::harness::network::{Network, NetworkLocation};
use crate::harness::node::Node;
use crate::harness::plant::Plant;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// A lease that outlasts the stalls of a busy host. It also leaves seconds for a disk sync, where
/// the default leaves 40 ms.
const LONG_LEASE: &str = "\n[timing]\nlease = \"10s\"\n";
/// Goes with the long lease in a cluster. A busy host then causes no election, and idle nodes send
/// a third of the heartbeats.
const SLOW_ELECTIONS: &str =
    "heartbeat = \"200ms\"\nelection_timeout = [\"1s\", \"2s\"]\nrenew = \"500ms\"\n";

/// A builder for a [`Cluster`].
#[derive(Debug)]
pub struct Setup {
    nodes: usize,
    lab: Lab,
    parent: PathBuf,
    network: bool,
    partial_faults: bool,
    clocks: bool,
    auth: bool,
    long_lease: bool,
    listen: String,
    reach: String,
    node_key: String,
    node_toml: String,
    environment: Vec<(String, String)>,
    program: Option<PathBuf>,
}

impl Setup {
    /// Configures `nodes` nodes for `lab`, on loopback. A single node cannot fail over, so it gets
    /// the [long lease](Self::with_long_lease).
    pub fn new(nodes: usize, lab: Lab) -> Self {
        let parent = std::env::temp_dir();
        let reach = "*".into();
        let node_key = String::new();
        let node_toml = String::new();
        let environment = Vec::new();
        let network = false;
        let clocks = false;
        let auth = false;
        let listen = String::new();
        Self {
            nodes,
            lab,
            parent,
            network,
            partial_faults: false,
            clocks,
            auth,
            long_lease: nodes == 1,
            listen,
            reach,
            node_key,
            node_toml,
            environment,
            program: None,
        }
    }

    /// Creates the cluster's directory below `parent`, for tests that depend on a particular disk.
    #[must_use]
    pub fn in_dir(mut self, parent: PathBuf) -> Self {
        self.parent = parent;
        self
    }

    /// Gives the nodes a lease that a busy host does not end, for tests that wait for no lease to
    /// expire.
    #[must_use]
    pub fn with_long_lease(mut self) -> Self {
        self.long_lease = true;
        self
    }

    /// Gives the nodes the product's default lease.
    #[must_use]
    pub fn with_default_lease(mut self) -> Self {
        self.long_lease = false;
        self
    }

    /// Initializes the site with authentication on. See [`crate::harness::auth`].
    #[must_use]
    pub fn with_auth(mut self) -> Self {
        self.auth = true;
        self
    }

    /// Adds these lines to the `[listen]` table of every node.toml.
    #[must_use]
    pub fn with_listen(mut self, lines: &str) -> Self {
        lines.clone_into(&mut self.listen);
        self
    }

    /// Adds a network whose links can be cut.
    #[must_use]
    pub fn with_network(mut self) -> Self {
        self.network = true;
        self
    }

    /// Adds a network, state machines that can be paused and, if the host allows it, disks that can
    /// hang.
    #[must_use]
    pub fn with_partial_faults(mut self) -> Self {
        self.partial_faults = true;
        self.with_network()
    }

    /// Gives each node a clock that the test can skew.
    #[must_use]
    pub fn with_clocks(mut self) -> Self {
        self.clocks = true;
        self
    }

    /// Restricts the reach of all nodes to this segment.
    #[must_use]
    pub fn reaching_only(mut self, segment: &str) -> Self {
        segment.clone_into(&mut self.reach);
        self
    }

    /// Appends lines to every node.toml.
    #[must_use]
    pub fn with_node_toml(mut self, lines: &str) -> Self {
        self.node_toml.push_str(lines);
        self
    }

    /// Adds this line to the `[node]` table of every node.toml.
    #[must_use]
    pub fn with_node_key(mut self, line: &str) -> Self {
        line.clone_into(&mut self.node_key);
        self
    }

    /// Adds an environment variable for every node.
    #[must_use]
    pub fn with_environment(mut self, key: &str, value: &str) -> Self {
        self.environment.push((key.to_owned(), value.to_owned()));
        self
    }

    /// Runs the nodes with a different binary, such as a released version.
    #[must_use]
    pub fn with_program(mut self, program: &Path) -> Self {
        self.program = Some(program.to_path_buf());
        self
    }

    /// Starts the plant and the nodes without initializing a site.
    pub async fn uninitialised(self) -> anyhow::Result<Cluster> {
        let Self {
            nodes: count,
            lab,
            parent,
            network,
            partial_faults,
            clocks,
            auth: _,
            long_lease,
            listen,
            reach,
            node_key,
            node_toml,
            environment,
            program,
        } = self;
        let node_toml = match (long_lease, count) {
            (false, _) => node_toml,
            (true, 1) => node_toml + LONG_LEASE,
            (true, _) => node_toml + LONG_LEASE + SLOW_ELECTIONS,
        };
        let dir = TempDir::with_prefix_in("labkeeper-test-", parent)?;
        let site = dir.path().join("site.toml");
        let plant_site = dir.path().join("plant.toml");
        let (network, plant_location, locations) = if network {
            let (network, plant, locations) =
                Network::start(count, &lab.devices(), dir.path()).await?;
            (Some(network), plant, locations)
        } else {
            (
                None,
                NetworkLocation::loopback()?,
                (0..count)
                    .map(|_| NetworkLocation::loopback())
                    .collect::<Result<_, _>>()?,
            )
        };
        let site_toml = |map_address: &dyn Fn(&Network, _) -> _| match &network {
            Some(network) => lab.with_mapped_addresses(|address| map_address(network, address)),
            None => lab.site_toml().to_owned(),
        };
        std::fs::write(&site, site_toml(&Network::device_for_nodes))?;
        std::fs::write(&plant_site, site_toml(&Network::device_for_plant))?;
        let plant = Plant::start_at(plant_location, &plant_site, dir.path()).await?;
        let mut nodes = Vec::new();
        for (n, location) in locations.into_iter().enumerate() {
            let mut node =
                Node::prepare_at(location, &node_name(n), dir.path(), &reach, &node_toml)?;
            if clocks {
                node.enable_clock_skew()?;
            }
            if partial_faults {
                node.allow_apply_pause();
                node.allow_service_hangs()?;
                if LoopDisk::allowed().is_ok() {
                    node.use_loop_disk()?;
                }
            }
            node.add_key(&node_key)?;
            node.add_to_table("listen", &listen)?;
            environment
                .iter()
                .for_each(|(key, value)| node.set_environment(key, value));
            node.set_program(program.as_deref());
            node.launch()?;
            nodes.push(node);
        }
        // From here on, a failure prints the logs.
        let mut cluster = Cluster::assemble(nodes, plant, lab, network, dir);
        for node in &mut cluster.nodes {
            node.wait_responding().await?;
        }
        Ok(cluster)
    }

    /// Starts the plant and the nodes, initializes the site, and waits until every segment has an
    /// owner.
    pub async fn start(self) -> anyhow::Result<Cluster> {
        let auth = self.auth;
        let mut cluster = self.uninitialised().await?;
        if auth {
            cluster.initialize_with_auth().await
        } else {
            cluster.initialize().await
        }?;
        cluster.apply().await?;
        cluster.wait_for_same_site_version().await?;
        cluster.wait_settled().await?;
        cluster.wait_for_peer_contact().await?;
        Ok(cluster)
    }
}
