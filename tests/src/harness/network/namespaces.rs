//! A network backend that puts every node in its own Linux network namespace, connected by bridges.
//! A cut link really drops packets, so TCP behaves as it does on a broken cable. Needs root.
//!
//! ```text
//!            test 198.18.N.254                    N: chosen per test
//!              |
//!   ===== m: clients, 198.18.N.0/24 ===========
//!      |           |                      |
//!   [node 0]    [node 1]    ...        [plant]     one namespace each
//!    |   |       |   |                    |
//!   =|===+= c: between nodes, 198.19.0.0/24       |
//!    +===========+=== f: field, 198.19.1.0/24 ====+
//! ```
//! To cut a path, a bogus link address is put into the sender's neighbour table, so the bridge
//! delivers the packets to no interface. The sender gets no error, as with a broken switch. A slow
//! link is a token bucket at each end, which queues excess traffic and then drops it. A firewall is
//! an nftables table in the namespace of the callee.
//!
//! Each namespace is kept alive by a holder process, so it disappears with the test, however the
//! test ends.

use super::GRPC;
use super::links::{LinkEnd, LinkPath, Links};
use crate::harness::process::Process;
use crate::harness::wait;
use anyhow::{Context as _, ensure};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::io::Write as _;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::{Command, Stdio};

/// A locally administered link address that no interface has.
const UNUSED_MAC: &str = "02:00:00:00:00:01";
/// The plant's host number on every network. Nodes are numbered from 1.
const PLANT_HOST: u8 = 100;
/// The test's host number on the clients' network.
const TEST_HOST: u8 = 254;
/// The number of attempts to find a free subnet number N. With 20 concurrent tests, the probability
/// that all 20 attempts fail is 1 in (254/20)^20.
const SUBNET_ATTEMPTS_MAX: usize = 20;
/// The queue of a slow link. Like a router, it buffers 400 ms of excess traffic and drops the rest.
const SLOW_LINK_QUEUE: &str = "burst 16kb latency 400ms";

/// The namespaces of one test. They are removed once this value is dropped and no process runs in
/// them.
#[derive(Debug)]
pub struct Namespaces {
    number: u8,
    switch: NetNamespace,
    nodes: Vec<NetNamespace>,
    plant: NetNamespace,
    cut: BTreeSet<LinkPath>,
    bandwidth_limits: BTreeMap<usize, u32>,
    /// For each node, the callers that its firewall blocks.
    blocked: Vec<Vec<usize>>,
}

impl Namespaces {
    /// Creates the namespaces for `count` nodes and a plant, with all links up. The holder
    /// processes log to `dir`.
    pub async fn start(count: usize, dir: &Path) -> anyhow::Result<Self> {
        allowed()?;
        let switch = NetNamespace::open("switch", dir).await?;
        let number = uplink(&switch)?;
        let mut nodes = Vec::new();
        for n in 0..count {
            nodes.push(NetNamespace::open(&format!("room-{n}"), dir).await?);
        }
        let plant = NetNamespace::open("room-plant", dir).await?;
        let mut ports = String::new();
        for bridge in ["c", "f", "m"] {
            let _ = writeln!(
                ports,
                "link add name {bridge} type bridge\nlink set dev {bridge} up"
            );
        }
        ports.push_str("link set dev up0 master m up\n");
        for (n, namespace) in nodes.iter().enumerate() {
            ports.push_str(&namespace.veth_commands(n, &["c", "f", "m"]));
        }
        ports.push_str(&plant.veth_commands(count, &["f", "m"]));
        switch.ip(&ports)?;
        let namespaces = Self {
            number,
            switch,
            nodes,
            plant,
            cut: BTreeSet::new(),
            bandwidth_limits: BTreeMap::new(),
            blocked: vec![Vec::new(); count],
        };
        for (n, namespace) in namespaces.nodes.iter().enumerate() {
            namespace.ip(&namespaces.addresses(host(n), &["c", "f", "m"]))?;
        }
        namespaces
            .plant
            .ip(&namespaces.addresses(PLANT_HOST, &["f", "m"]))?;
        Ok(namespaces)
    }

    fn addresses(&self, host: u8, networks: &[&str]) -> String {
        let mut lines = "link set dev lo up\n".to_owned();
        for network in networks {
            let address = match *network {
                "c" => cluster_address(host),
                "f" => field_address(host),
                _ => self.client_address(host),
            };
            let _ = writeln!(
                lines,
                "addr add {address}/24 dev {network}0\nlink set dev {network}0 up"
            );
        }
        lines
    }

    fn client_address(&self, host: u8) -> Ipv4Addr {
        Ipv4Addr::new(198, 18, self.number, host)
    }

    /// Returns the address at which clients reach a node.
    pub fn for_clients(&self, node: usize) -> Ipv4Addr {
        self.client_address(host(node))
    }

    /// Returns the address at which the test reaches the plant's control port.
    pub fn plant_control(&self) -> Ipv4Addr {
        self.client_address(PLANT_HOST)
    }

    /// Returns the address at which other nodes reach a node.
    pub fn for_nodes(node: usize) -> Ipv4Addr {
        cluster_address(host(node))
    }

    /// Returns the source address of a node's connections to the devices.
    pub fn field_address(node: usize) -> Ipv4Addr {
        field_address(host(node))
    }

    /// Returns the address at which nodes reach the devices.
    pub fn for_devices() -> Ipv4Addr {
        field_address(PLANT_HOST)
    }

    /// Returns the command prefix that runs a program in a node's namespace.
    pub fn node_command_prefix(&self, node: usize) -> Vec<String> {
        self.nodes[node].command_prefix()
    }

    /// Returns the command prefix that runs a program in the plant's namespace.
    pub fn plant_command_prefix(&self) -> Vec<String> {
        self.plant.command_prefix()
    }

    /// Applies `links`, with immediate effect.
    pub fn set(&mut self, links: &Links) -> anyhow::Result<()> {
        let cut_paths = links.cut_paths();
        for path in cut_paths.symmetric_difference(&self.cut) {
            let (namespace, device, address) = self.neighbour(*path);
            let line = if cut_paths.contains(path) {
                format!("neigh replace {address} lladdr {UNUSED_MAC} dev {device} nud permanent\n")
            } else {
                format!("neigh del {address} dev {device}\n")
            };
            namespace.ip(&line)?;
        }
        self.cut.clone_from(cut_paths);
        for (n, namespace) in self.nodes.iter().enumerate() {
            let rate = links.bandwidth_limits().get(&n);
            if rate == self.bandwidth_limits.get(&n) {
                continue;
            }
            for (namespace, device) in [
                (namespace, "c0".to_owned()),
                (&self.switch, format!("c-{n}")),
            ] {
                namespace.tc(&match rate {
                    // In tc, `bps` means bytes per second.
                    Some(rate) => format!(
                        "qdisc replace dev {device} root tbf rate {rate}bps {SLOW_LINK_QUEUE}\n"
                    ),
                    None => format!("qdisc del dev {device} root\n"),
                })?;
            }
        }
        self.bandwidth_limits.clone_from(links.bandwidth_limits());
        for (n, (namespace, blocked)) in self.nodes.iter().zip(&mut self.blocked).enumerate() {
            let callers = links.blocked_callers(n);
            if callers != *blocked {
                batch(
                    &["nft", "-f", "-"],
                    &namespace.command_prefix(),
                    &firewall(&callers),
                )?;
                *blocked = callers;
            }
        }
        Ok(())
    }

    /// Resets a node's established connections to the devices.
    pub fn reset_device_connections(&self, node: usize) -> anyhow::Result<()> {
        batch(
            &[
                "ss",
                "--kill",
                "--tcp",
                "dst",
                &Self::for_devices().to_string(),
            ],
            &self.nodes[node].command_prefix(),
            "",
        )
    }

    /// Returns the neighbour entry to override in order to cut a path: the sender's namespace, its
    /// interface, and the destination address.
    fn neighbour(&self, (from, to): LinkPath) -> (&NetNamespace, &'static str, Ipv4Addr) {
        match (from, to) {
            (LinkEnd::Node(from), LinkEnd::Node(to)) => {
                (&self.nodes[from], "c0", Self::for_nodes(to))
            }
            (LinkEnd::Node(from), LinkEnd::Field) => (&self.nodes[from], "f0", Self::for_devices()),
            (LinkEnd::Field, LinkEnd::Node(to)) => (&self.plant, "f0", Self::field_address(to)),
            (LinkEnd::Field, LinkEnd::Field) => (&self.plant, "f0", Self::for_devices()),
        }
    }
}

/// Checks that this host allows creating namespaces and links.
pub fn allowed() -> anyhow::Result<()> {
    ensure!(
        rustix::process::geteuid().is_root(),
        "network namespaces need root"
    );
    ip(
        &["unshare".into(), "--net".into()],
        "link add name m type bridge\nlink add name a type veth peer name b\n",
    )
}

/// Returns an nftables script that replaces a node's firewall. The rules are stateless, so they
/// also block established connections.
fn firewall(callers: &[usize]) -> String {
    let mut script = "add table ip nemesis\nflush table ip nemesis\n".to_owned();
    for hook in ["input", "output"] {
        let _ = writeln!(
            script,
            "add chain ip nemesis {hook} {{ type filter hook {hook} priority 0; }}"
        );
    }
    for caller in callers.iter().copied().map(Namespaces::for_nodes) {
        let _ = writeln!(
            script,
            "add rule ip nemesis input ip saddr {caller} tcp dport {GRPC} drop"
        );
        let _ = writeln!(
            script,
            "add rule ip nemesis output ip daddr {caller} tcp sport {GRPC} drop"
        );
    }
    script
}

fn host(node: usize) -> u8 {
    u8::try_from(node + 1).unwrap_or(PLANT_HOST - 1)
}

const fn cluster_address(host: u8) -> Ipv4Addr {
    Ipv4Addr::new(198, 19, 0, host)
}

const fn field_address(host: u8) -> Ipv4Addr {
    Ipv4Addr::new(198, 19, 1, host)
}

/// Connects the clients' network to the test's own namespace, and returns the subnet number. No
/// other test can have the same number, because the kernel rejects a duplicate interface name.
fn uplink(switch: &NetNamespace) -> anyhow::Result<u8> {
    let mut last_error = String::new();
    for _ in 0..SUBNET_ATTEMPTS_MAX {
        let number: u8 = rand::random_range(1..=254);
        let name = format!("labkeeper{number}");
        let lines = format!(
            "link add name {name} type veth peer name up0 netns {}\n",
            switch.pid()
        );
        match ip(&[], &lines) {
            Ok(()) => {
                ip(
                    &[],
                    &format!(
                        "addr add 198.18.{number}.{TEST_HOST}/24 dev {name}\nlink set dev {name} up\n"
                    ),
                )?;
                return Ok(number);
            }
            Err(error) => last_error = error.to_string(),
        }
    }
    anyhow::bail!("cannot create a link into the namespace: {last_error}")
}

/// A network namespace, kept alive by a holder process that sleeps in it.
#[derive(Debug)]
pub(super) struct NetNamespace(Process);

impl NetNamespace {
    pub(super) async fn open(name: &str, dir: &Path) -> anyhow::Result<Self> {
        let test_namespace = std::fs::read_link("/proc/self/ns/net")?;
        let args = ["--net", "sleep", "infinity"];
        let namespace = std::cell::RefCell::new(Self(Process::start(
            name,
            Path::new("unshare"),
            &args,
            &dir.join(format!("{name}.log")),
        )?));
        wait::until("a network namespace", wait::SOON, || async {
            let mut namespace = namespace.borrow_mut();
            namespace.0.ensure_running()?;
            let holder_namespace = std::fs::read_link(format!("/proc/{}/ns/net", namespace.pid()))?;
            ensure!(
                holder_namespace != test_namespace,
                "{name} is still in the test's namespace"
            );
            Ok(())
        })
        .await?;
        Ok(namespace.into_inner())
    }

    pub(super) fn pid(&self) -> u32 {
        self.0.id()
    }

    fn command_prefix(&self) -> Vec<String> {
        vec![
            "nsenter".into(),
            format!("--net=/proc/{}/ns/net", self.pid()),
        ]
    }

    /// Returns the `ip` commands that connect this namespace to each of `networks`. Its own
    /// interfaces are named `c0`, `f0` and `m0`.
    fn veth_commands(&self, n: usize, networks: &[&str]) -> String {
        let mut lines = String::new();
        for network in networks {
            let pid = self.pid();
            let _ = writeln!(
                lines,
                "link add name {network}-{n} type veth peer name {network}0 netns {pid}"
            );
            let _ = writeln!(lines, "link set dev {network}-{n} master {network} up");
        }
        lines
    }

    pub(super) fn ip(&self, lines: &str) -> anyhow::Result<()> {
        ip(&self.command_prefix(), lines)
    }

    fn tc(&self, lines: &str) -> anyhow::Result<()> {
        batch(&["tc", "-batch", "-"], &self.command_prefix(), lines)
    }
}

fn ip(command_prefix: &[String], lines: &str) -> anyhow::Result<()> {
    batch(&["ip", "-batch", "-"], command_prefix, lines)
}

/// Runs a command under `command_prefix`, with `lines` on its standard input.
fn batch(command: &[&str], command_prefix: &[String], lines: &str) -> anyhow::Result<()> {
    let argv: Vec<&str> = command_prefix
        .iter()
        .map(String::as_str)
        .chain(command.iter().copied())
        .collect();
    let mut child = Command::new(argv[0])
        .args(&argv[1..])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(|| format!("starting {} (packages iproute2 and util-linux)", argv[0]))?;
    child
        .stdin
        .take()
        .context("a piped stdin")?
        .write_all(lines.as_bytes())?;
    let output = child.wait_with_output()?;
    ensure!(
        output.status.success(),
        "{}: {}\n{lines}",
        command[0],
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(())
}

#[cfg(test)]
#[path = "namespaces_tests.rs"]
mod tests;
