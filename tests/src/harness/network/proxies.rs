//! A network backend made of TCP proxies. It works wherever TCP does, and needs no privileges.
//!
//! ```text
//!  node a ──► proxy of b ──► node b        b advertises its proxy
//!  node b ──► proxy of a ──► node a
//!  node a ──► proxy of a device ──► device, dialled from 127.0.0.11, so that the device can tell a from b (127.0.0.12)
//! ```
//! A proxy asks the kernel which node is at the other end ([`super::socket_owner`]). It forwards
//! each direction of a connection only while [`Links`] allows it. The differences from a real
//! network are:
//!
//! - A connection can be established while its path is cut. It then carries no data, like one that
//!   stalls in its first packets.
//! - Bytes sent into a cut path arrive after it has healed, as with TCP retransmission. If the
//!   sender has reset the connection in the meantime, they are dropped, as the sender's kernel
//!   would drop them.
//! - A slow link serves its connections in turn, one buffer at a time, and drops nothing.

use super::links::{LinkEnd, LinkPath, Links};
use super::socket_owner::{NodePid, owning_node};
use anyhow::Context as _;
use rustix::io::Errno;
use rustix::net::{RecvFlags, recv};
use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

/// The maximum number of bytes that a proxy buffers for one direction of a cut connection: a few
/// Modbus frames or one batch of log entries. The kernel's buffers hold more.
const BUFFER_BYTES: usize = 16 * 1024;

/// The running proxies. Dropping them closes every connection.
#[derive(Debug)]
pub struct Proxies {
    links: watch::Sender<Links>,
    throttle: Throttle,
    pids: Vec<NodePid>,
    nodes: Vec<SocketAddr>,
    devices: BTreeMap<SocketAddr, SocketAddr>,
    /// A separate runtime, so that a test that blocks its own thread does not stall the network.
    runtime: Option<Runtime>,
}

impl Proxies {
    /// Starts a proxy in front of each node's listen address and each device.
    pub fn start(nodes: &[SocketAddr], devices: &[SocketAddr]) -> anyhow::Result<Self> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()?;
        let links = watch::Sender::new(Links::default());
        let pids = nodes.iter().map(|_| NodePid::default()).collect();
        let throttle = Throttle::default();
        let mut proxies = Self {
            links,
            throttle,
            pids,
            nodes: Vec::new(),
            devices: BTreeMap::new(),
            runtime: Some(runtime),
        };
        for (index, node) in nodes.iter().enumerate() {
            let address = proxies.listen(LinkEnd::Node(index), *node)?;
            proxies.nodes.push(address);
        }
        for device in devices {
            let address = proxies.listen(LinkEnd::Field, *device)?;
            proxies.devices.insert(*device, address);
        }
        Ok(proxies)
    }

    fn listen(&self, to: LinkEnd, target: SocketAddr) -> anyhow::Result<SocketAddr> {
        let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        listener.set_nonblocking(true)?;
        let address = listener.local_addr()?;
        let proxy = Proxy {
            to,
            target,
            address,
            nodes: self.pids.clone(),
            links: self.links.subscribe(),
            throttle: self.throttle.clone(),
        };
        self.runtime
            .as_ref()
            .context("the runtime exists until the proxies are dropped")?
            .spawn(proxy.serve(listener));
        Ok(address)
    }

    /// Returns the address at which other nodes reach a node.
    pub fn node_address(&self, node: usize) -> SocketAddr {
        self.nodes[node]
    }

    /// Returns the address at which nodes reach a device.
    pub fn device_address(&self, device: SocketAddr) -> SocketAddr {
        self.devices.get(&device).copied().unwrap_or(device)
    }

    /// Returns the shared cell that holds a node's process id for the proxies.
    pub fn pid(&self, node: usize) -> NodePid {
        self.pids[node].clone()
    }

    /// Applies `links`, with immediate effect.
    pub fn set(&self, links: &Links) {
        self.links.send_replace(links.clone());
    }
}

impl Drop for Proxies {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// Returns the source address of a node's connections to the devices.
pub fn field_address(node: usize) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 0, u8::try_from(11 + node).unwrap_or(u8::MAX))
}

/// The proxy for one target.
#[derive(Clone, Debug)]
struct Proxy {
    to: LinkEnd,
    target: SocketAddr,
    address: SocketAddr,
    nodes: Vec<NodePid>,
    links: watch::Receiver<Links>,
    throttle: Throttle,
}

/// The time at which each node's outbound and inbound link is free again. All connections over a
/// slow link share its bandwidth.
#[derive(Clone, Debug, Default)]
struct Throttle(Arc<Mutex<BTreeMap<(LinkEnd, bool), Instant>>>);

impl Throttle {
    /// Reserves bandwidth for `bytes` and returns when their transfer ends, or `None` if no link on
    /// the path is slow.
    fn reserve(&self, (from, to): LinkPath, bytes: usize, links: &Links) -> Option<Instant> {
        let mut free_at = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let ends = [(from, true), (to, false)]
            .into_iter()
            .filter(|_| from != LinkEnd::Field && to != LinkEnd::Field);
        let finish_times = ends.filter_map(|(end, is_outbound)| {
            let LinkEnd::Node(node) = end else {
                return None;
            };
            let rate = links.bandwidth_limits().get(&node)?;
            let free_at = free_at
                .entry((end, is_outbound))
                .or_insert_with(Instant::now);
            *free_at = (*free_at).max(Instant::now()) + Duration::from_secs(bytes as u64) / *rate;
            Some(*free_at)
        });
        finish_times.max()
    }
}

impl Proxy {
    async fn serve(self, listener: std::net::TcpListener) {
        let Ok(listener) = TcpListener::from_std(listener) else {
            return;
        };
        loop {
            // Ignore a connection that was closed before it could be accepted.
            let Ok((client, client_address)) = listener.accept().await else {
                continue;
            };
            tokio::spawn(self.clone().serve_connection(client, client_address));
        }
    }

    async fn serve_connection(
        mut self,
        client: TcpStream,
        client_address: SocketAddr,
    ) -> io::Result<()> {
        let Some(node) = owning_node(&self.nodes, client_address, self.address) else {
            return Ok(());
        };
        let forward = (LinkEnd::Node(node), self.to);
        let reverse = (self.to, LinkEnd::Node(node));
        // Establishing a connection needs both directions.
        self.links
            .wait_for(|links| links.carries(forward, forward) && links.carries(forward, reverse))
            .await
            .map_err(io::Error::other)?;
        if is_closed(&client) {
            return Ok(());
        }
        let server = self.dial(node).await?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        forward_both(
            client,
            server,
            forward,
            reverse,
            &self.links,
            &self.throttle,
        )
        .await
    }

    async fn dial(&self, node: usize) -> io::Result<TcpStream> {
        let socket = TcpSocket::new_v4()?;
        if self.to == LinkEnd::Field {
            socket.bind((field_address(node), 0).into())?;
        }
        socket.connect(self.target).await
    }
}

/// Returns whether the client has given up: it has closed or reset the connection and left nothing
/// to read.
fn is_closed(client: &TcpStream) -> bool {
    // Ask the kernel, because tokio may not have received the socket's latest event yet.
    recv(client, &mut [0_u8], RecvFlags::PEEK | RecvFlags::DONTWAIT)
        .map_or_else(|error| error != Errno::AGAIN, |(len, _)| len == 0)
}

/// Forwards both directions until both have ended. If one direction fails, both ends see a reset.
async fn forward_both(
    mut client: TcpStream,
    mut server: TcpStream,
    forward: LinkPath,
    reverse: LinkPath,
    links: &watch::Receiver<Links>,
    throttle: &Throttle,
) -> io::Result<()> {
    let result = {
        let (client_in, client_out) = client.split();
        let (server_in, server_out) = server.split();
        tokio::try_join!(
            forward_one(
                client_in,
                server_out,
                (forward, forward),
                links.clone(),
                throttle
            ),
            forward_one(
                server_in,
                client_out,
                (forward, reverse),
                links.clone(),
                throttle
            )
        )
    };
    if result.is_err() {
        client.set_zero_linger()?;
        server.set_zero_linger()?;
    }
    result.map(|_| ())
}

/// Forwards one direction, `path`, of a connection that was opened along `call`.
async fn forward_one(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    (call, path): (LinkPath, LinkPath),
    mut links: watch::Receiver<Links>,
    throttle: &Throttle,
) -> io::Result<()> {
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let len = from.read(&mut buffer).await?;
        if !links.borrow().carries(call, path) {
            links
                .wait_for(|links| links.carries(call, path))
                .await
                .map_err(io::Error::other)?;
            // If the sender has reset the connection in the meantime, its pending data is dropped.
            if let Some(reset) = from.as_ref().take_error()? {
                return Err(reset);
            }
        }
        if len == 0 {
            return to.shutdown().await;
        }
        let finish_time = throttle.reserve(path, len, &links.borrow());
        if let Some(at) = finish_time {
            sleep_until(at).await;
        }
        to.write_all(&buffer[..len]).await?;
    }
}

#[cfg(test)]
#[path = "proxies_tests.rs"]
mod tests;
