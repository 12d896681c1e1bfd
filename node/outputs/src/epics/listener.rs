//! The sockets of one protocol: accepts connections, answers searches and sends beacons. Addresses
//! that the site does not admit get no response at all.

use super::client::Client;
use super::connection::Connection;
use super::hub::Hub;
use super::interface::Interface;
use super::publications::Protocol;
use futures::future::join_all;
use labkeeper_config::EpicsListen;
use labkeeper_epics::Session;
use labkeeper_epics::ca::{self, CaSession};
use labkeeper_epics::pva::{self, Guid, PvaSession};
use rustix::net::{AddressFamily, SocketFlags, SocketType, sockopt};
use std::collections::HashMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpSocket, UdpSocket};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// The most connections of one protocol, and of one address. A control room has a few hundred
/// programs, and a gateway needs only one.
const CONNECTIONS_MAX: usize = 1_024;
const CONNECTIONS_PER_ADDRESS_MAX: usize = 256;
/// The pause after an error of a socket, such as a lack of file descriptors.
const ERROR_PAUSE: Duration = Duration::from_millis(100);
/// The interval between beacons doubles from the first to the second value, as an IOC's does.
/// Clients search again when it is short.
const BEACON_INTERVAL_MIN: Duration = Duration::from_millis(20);
const BEACON_INTERVAL_MAX: Duration = Duration::from_secs(15);

pub(super) struct Listener {
    protocol: Protocol,
    interface: Interface,
    tcp: TcpListener,
    server: SocketAddrV4,
    /// The first socket has the node's own address and sends all datagrams. The others receive
    /// broadcasts.
    udp: Vec<UdpSocket>,
    beacon_port: u16,
    guid: Guid,
}

impl Listener {
    /// Binds the ports. If an IOC on this host has the usual TCP port, a free one is used, and
    /// search replies name it.
    pub(super) fn bind(
        listen: EpicsListen,
        interface: Interface,
        protocol: Protocol,
    ) -> io::Result<Self> {
        let (udp_port, tcp_port, beacon_port) = match protocol {
            Protocol::Ca => (listen.ca_port, listen.ca_port, listen.ca_port + 1),
            Protocol::Pva => (listen.pva_port, listen.pva_port - 1, listen.pva_port),
        };
        let tcp = bind_tcp(listen.address, tcp_port).or_else(|_| bind_tcp(listen.address, 0))?;
        let server = SocketAddrV4::new(listen.address, tcp.local_addr()?.port());

        // Some clients search at the limited broadcast address instead of the network's.
        let everyone = (!listen.address.is_loopback()).then_some(Ipv4Addr::BROADCAST);
        let addresses = [Some(listen.address), interface.broadcast, everyone]
            .into_iter()
            .flatten();
        let udp = addresses
            .map(|address| bind_udp(SocketAddrV4::new(address, udp_port)))
            .collect::<io::Result<_>>()?;

        let [guid @ .., _, _, _, _] = uuid::Uuid::new_v4().into_bytes();
        tracing::info!(protocol = protocol.as_str(), address = %server, search_port = udp_port, "listening for EPICS clients");
        Ok(Self {
            protocol,
            interface,
            tcp,
            server,
            udp,
            beacon_port,
            guid,
        })
    }

    pub(super) async fn serve(self, hub: Arc<Hub>) {
        tokio::join!(
            self.accept(&hub),
            self.send_beacons(&hub),
            join_all(
                self.udp
                    .iter()
                    .map(|socket| self.answer_searches(&hub, socket))
            )
        );
    }

    async fn accept(&self, hub: &Arc<Hub>) {
        let mut tasks = JoinSet::new();
        let mut addresses = HashMap::new();
        loop {
            let Ok((stream, SocketAddr::V4(peer))) = self.tcp.accept().await else {
                sleep(ERROR_PAUSE).await;
                continue;
            };

            while let Some(ended) = tasks.try_join_next_with_id() {
                addresses.remove(&ended.map_or_else(|error| error.id(), |(id, ())| id));
            }

            let (sender, completions) = mpsc::unbounded_channel();
            let Some(client) = Client::admit(hub, self.protocol, *peer.ip(), Some(sender)) else {
                continue;
            };

            let protocol = self.protocol.as_str();
            if tasks.len() >= CONNECTIONS_MAX
                || addresses
                    .values()
                    .filter(|address| *address == peer.ip())
                    .count()
                    >= CONNECTIONS_PER_ADDRESS_MAX
            {
                tracing::warn!(protocol, %peer, "an EPICS client is refused, because there are too many connections");
                sleep(ERROR_PAUSE).await;
                continue;
            }

            let session: Box<dyn Session> = match self.protocol {
                Protocol::Ca => Box::new(CaSession::new(self.server.port())),
                Protocol::Pva => Box::new(PvaSession::new(self.guid, self.server.port())),
            };
            let serving = Connection {
                hub: Arc::clone(hub),
                session,
                client,
                completions,
            }
            .serve(stream);

            let task = tasks.spawn(async move {
                let is_own_decision = |error: &io::Error| error.raw_os_error().is_none();
                if let Some(reason) = serving.await.err().filter(is_own_decision) {
                    tracing::info!(protocol, %peer, %reason, "an EPICS client is disconnected");
                }
            });
            addresses.insert(task.id(), *peer.ip());
        }
    }

    async fn answer_searches(&self, hub: &Arc<Hub>, socket: &UdpSocket) {
        let mut datagram = vec![0; usize::from(u16::MAX)];
        loop {
            let Ok((length, SocketAddr::V4(peer))) = socket.recv_from(&mut datagram).await else {
                sleep(ERROR_PAUSE).await;
                continue;
            };
            let Some(mut client) = Client::admit(hub, self.protocol, *peer.ip(), None) else {
                continue;
            };

            let searches = &datagram[..length];
            let port = self.server.port();
            let replies = match self.protocol {
                Protocol::Ca => ca::search::answer(searches, port, &mut client)
                    .map(|reply| (peer.port(), reply))
                    .into_iter()
                    .collect(),
                Protocol::Pva => pva::search::answer(searches, self.guid, port, &mut client),
            };

            for (port, reply) in replies {
                // Ignore the error: the client searches again.
                let _ = self.udp[0].send_to(&reply, (*peer.ip(), port)).await;
            }
        }
    }

    /// Sends beacons, and starts again at the shortest interval whenever this node begins to answer
    /// for a segment.
    async fn send_beacons(&self, hub: &Hub) {
        let mut takeovers = hub.takeovers.subscribe();
        let mut interval = BEACON_INTERVAL_MIN;
        for number in (0..=u32::MAX).cycle() {
            let beacon = match self.protocol {
                Protocol::Ca => ca::search::beacon(self.server, number),
                Protocol::Pva => {
                    pva::search::beacon(self.guid, self.server.port(), number, *takeovers.borrow())
                }
            };

            for address in hub
                .publications()
                .beacon_addresses(self.protocol, self.interface.broadcast)
            {
                // Ignore the error: clients also search without beacons, only less often.
                let _ = self.udp[0]
                    .send_to(&beacon, (address, self.beacon_port))
                    .await;
            }

            let has_taken_over = timeout(interval, takeovers.changed()).await.is_ok();
            interval = if has_taken_over {
                BEACON_INTERVAL_MIN
            } else {
                BEACON_INTERVAL_MAX.min(2 * interval)
            };
        }
    }
}

fn bind_tcp(address: Ipv4Addr, port: u16) -> io::Result<TcpListener> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    // Accepted connections inherit this. It ends those of clients that have lost their power.
    socket.set_keepalive(true)?;
    socket.bind((address, port).into())?;
    socket.listen(CONNECTIONS_MAX as u32)
}

/// Binds a port that all EPICS servers of a host share.
fn bind_udp(address: SocketAddrV4) -> io::Result<UdpSocket> {
    let socket = rustix::net::socket_with(
        AddressFamily::INET,
        SocketType::DGRAM,
        SocketFlags::CLOEXEC | SocketFlags::NONBLOCK,
        None,
    )?;

    sockopt::set_socket_reuseaddr(&socket, true)?;
    sockopt::set_socket_broadcast(&socket, true)?;
    rustix::net::bind(&socket, &address)?;
    UdpSocket::from_std(socket.into())
}
