//! The simulated networks of a test lab: one between the nodes, and one from the nodes to the
//! devices. Each link can be cut in either direction.
//!
//! There are two backends. [`Namespaces`] is used if the host has root and `ip`, and [`Proxies`]
//! otherwise. The header of each file lists its limitations. `LABKEEPER_NETWORK=namespaces` or
//! `proxies` selects a backend.

pub mod links;
pub mod namespaces;
pub mod private_loopback;
pub mod proxies;
pub mod socket_owner;

pub use links::{LinkEnd, Links};
pub use namespaces::Namespaces;
pub use private_loopback::PrivateLoopback;
pub use proxies::Proxies;
pub use socket_owner::NodePid;

use crate::harness::ports::Port;
use anyhow::{Context as _, bail};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;

/// The ports of a node and of the plant. Each has its own namespace, so they cannot conflict.
const GRPC: u16 = 7600;
const HTTP: u16 = 7680;
const CONTROL: u16 = 7699;

/// Where in the network a test process runs, and how to reach it.
#[derive(Debug)]
pub struct NetworkLocation {
    /// The address at which clients reach the process's first service: a node's gRPC port, or the
    /// plant's control port.
    pub first: Port,
    /// The address at which clients reach a node's HTTP port. The plant has no second service.
    pub second: Port,
    /// The address that the process listens on.
    pub listen: Ipv4Addr,
    /// The address at which other nodes reach the process's gRPC port.
    pub peers: SocketAddr,
    /// The command prefix that runs a program at this location.
    pub command_prefix: Vec<String>,
    /// Receives the id of the process once it has started.
    pub pid: NodePid,
}

impl NetworkLocation {
    /// Returns a location on loopback, for a test without a simulated network.
    pub fn loopback() -> anyhow::Result<Self> {
        let first = Port::reserve()?;
        let second = Port::reserve()?;
        let peers = first.address();
        Ok(Self {
            first,
            second,
            listen: Ipv4Addr::LOCALHOST,
            peers,
            command_prefix: Vec::new(),
            pid: NodePid::default(),
        })
    }

    /// Returns a location at fixed loopback ports. Use it within a [`PrivateLoopback`], where no
    /// other process uses them.
    pub fn fixed(first: u16, second: u16) -> Self {
        let port = |number: u16| Port::fixed((Ipv4Addr::LOCALHOST, number).into());
        let first = port(first);
        let second = port(second);
        let listen = Ipv4Addr::LOCALHOST;
        let peers = first.address();
        Self {
            first,
            second,
            listen,
            peers,
            command_prefix: Vec::new(),
            pid: NodePid::default(),
        }
    }
}

#[derive(Debug)]
enum Backend {
    Namespaces(Namespaces),
    Proxies(Proxies),
}

/// A simulated network and the state of its links.
#[derive(Debug)]
pub struct Network {
    backend: Backend,
    links: Links,
}

impl Network {
    /// Starts a network for `count` nodes and the given devices. Also returns the locations of the
    /// plant and of each node. Logs are written to `dir`.
    ///
    /// # Errors
    /// Fails if there are no free ports, or this host does not support the requested backend.
    pub async fn start(
        count: usize,
        devices: &[SocketAddr],
        dir: &Path,
    ) -> anyhow::Result<(Self, NetworkLocation, Vec<NetworkLocation>)> {
        let requested = std::env::var("LABKEEPER_NETWORK").unwrap_or_default();
        if !["", "namespaces", "proxies"].contains(&requested.as_str()) {
            bail!("LABKEEPER_NETWORK={requested}: expected namespaces or proxies");
        }
        if requested != "proxies" {
            match Namespaces::start(count, dir).await {
                Ok(namespaces) => {
                    let (plant, nodes) = locations_in(&namespaces, count);
                    return Ok((
                        Self {
                            backend: Backend::Namespaces(namespaces),
                            links: Links::default(),
                        },
                        plant,
                        nodes,
                    ));
                }
                Err(error) if requested.is_empty() => {
                    println!("using proxies for the network: {error:#}")
                }
                Err(error) => return Err(error.context("LABKEEPER_NETWORK=namespaces")),
            }
        }
        let mut nodes: Vec<NetworkLocation> = (0..count)
            .map(|_| NetworkLocation::loopback())
            .collect::<Result<_, _>>()?;
        let proxies = Proxies::start(
            &nodes
                .iter()
                .map(|location| location.peers)
                .collect::<Vec<_>>(),
            devices,
        )?;
        for (n, location) in nodes.iter_mut().enumerate() {
            location.peers = proxies.node_address(n);
            location.pid = proxies.pid(n);
        }
        Ok((
            Self {
                backend: Backend::Proxies(proxies),
                links: Links::default(),
            },
            NetworkLocation::loopback()?,
            nodes,
        ))
    }

    /// Returns the address at which nodes reach the device that the lab's site file puts at
    /// `configured`.
    pub fn device_for_nodes(&self, configured: SocketAddr) -> SocketAddr {
        match &self.backend {
            Backend::Namespaces(_) => self.device_for_plant(configured),
            Backend::Proxies(proxies) => proxies.device_address(configured),
        }
    }

    /// Returns the address at which the plant serves the device that the lab's site file puts at
    /// `configured`.
    pub fn device_for_plant(&self, configured: SocketAddr) -> SocketAddr {
        match &self.backend {
            Backend::Namespaces(_) => (Namespaces::for_devices(), configured.port()).into(),
            Backend::Proxies(_) => configured,
        }
    }

    /// Returns the source address of a node's connections to the devices.
    pub fn field_address(&self, node: usize) -> IpAddr {
        match &self.backend {
            Backend::Namespaces(_) => Namespaces::field_address(node).into(),
            Backend::Proxies(_) => proxies::field_address(node).into(),
        }
    }

    /// Changes the links, with immediate effect.
    pub fn change(&mut self, change: impl FnOnce(&mut Links)) -> anyhow::Result<()> {
        change(&mut self.links);
        match &mut self.backend {
            Backend::Namespaces(namespaces) => {
                namespaces.set(&self.links).context("changing links")
            }
            Backend::Proxies(proxies) => {
                proxies.set(&self.links);
                Ok(())
            }
        }
    }

    /// Resets a node's established connections to the devices. Proxies cannot do this, and leave
    /// the connections open.
    pub fn reset_device_connections(&self, node: usize) -> anyhow::Result<()> {
        match &self.backend {
            Backend::Namespaces(namespaces) => namespaces.reset_device_connections(node),
            Backend::Proxies(_) => Ok(()),
        }
    }

    /// Returns whether connecting across a cut link fails, as on a real network. With proxies the
    /// connection succeeds but carries no data.
    pub fn loses_handshakes(&self) -> bool {
        matches!(self.backend, Backend::Namespaces(_))
    }

    /// Returns the current state of the links.
    pub fn links(&self) -> &Links {
        &self.links
    }
}

fn locations_in(namespaces: &Namespaces, count: usize) -> (NetworkLocation, Vec<NetworkLocation>) {
    let location =
        |clients: Ipv4Addr, first: u16, peers: Ipv4Addr, command_prefix| NetworkLocation {
            first: Port::fixed((clients, first).into()),
            second: Port::fixed((clients, HTTP).into()),
            listen: Ipv4Addr::UNSPECIFIED,
            peers: (peers, GRPC).into(),
            command_prefix,
            pid: NodePid::default(),
        };
    let plant = location(
        namespaces.plant_control(),
        CONTROL,
        namespaces.plant_control(),
        namespaces.plant_command_prefix(),
    );
    let node = |n| {
        location(
            namespaces.for_clients(n),
            GRPC,
            Namespaces::for_nodes(n),
            namespaces.node_command_prefix(n),
        )
    };
    (plant, (0..count).map(node).collect())
}
