//! Finds the server of a device's PVs. Searches go only to the device's address, which may be a
//! broadcast address.
//!
//! An IOC's TCP port may differ from its search port, and a gateway connects a PV only after a
//! search for it.

use crate::driver::DriverError;
use crate::link::CONNECT_TIMEOUT;
use labkeeper_epics::ca::search;
use labkeeper_host::resolver;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use std::time::Duration;
use tokio::net::UdpSocket;
use tokio::time::{Instant, timeout, timeout_at};

/// How long to wait for the replies to one round of searches. A server on the lab's network replies
/// within milliseconds.
const ROUND: Duration = Duration::from_millis(100);
/// The number of rounds while no server has replied. A gateway ignores the first search, and a
/// datagram may be lost.
const ROUNDS: u32 = 3;
/// The longest time that locating a server takes.
pub(super) const LOCATE_TIME_MAX: Duration =
    CONNECT_TIMEOUT.saturating_add(ROUND.saturating_mul(ROUNDS));

/// Sends searches to one address.
pub(super) struct Searcher {
    socket: UdpSocket,
    to: SocketAddr,
    is_broadcast: bool,
}

impl Searcher {
    pub(super) async fn open(address: &str, source: Option<IpAddr>) -> Result<Self, DriverError> {
        let open = async {
            let addresses = resolver::resolve(address, CONNECT_TIMEOUT).await?;
            let to = addresses
                .into_iter()
                .find(SocketAddr::is_ipv4)
                .ok_or(io::Error::other("it has no IPv4 address"))?;
            let local = (source.unwrap_or(Ipv4Addr::UNSPECIFIED.into()), 0);

            // Linux refuses a broadcast address as the peer of a socket that may not broadcast.
            // Nothing is sent by this test.
            let is_broadcast = std::net::UdpSocket::bind(local)?
                .connect(to)
                .is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied);

            let socket = UdpSocket::bind(local).await?;
            socket.set_broadcast(is_broadcast)?;
            socket.writable().await?;
            Ok::<_, io::Error>(Self {
                socket,
                to,
                is_broadcast,
            })
        };

        let opened = timeout(CONNECT_TIMEOUT, open)
            .await
            .unwrap_or_else(|elapsed| Err(elapsed.into()));
        opened.map_err(|error| {
            DriverError::unreachable(format!("cannot search at {address}: {error}"))
        })
    }

    /// Sends searches without waiting. A datagram that cannot be sent counts as lost.
    pub(super) fn send<'n>(&self, names: impl Iterator<Item = (u32, &'n str)>) {
        search::requests(names)
            .iter()
            .for_each(|datagram| drop(self.socket.try_send_to(datagram, self.to)));
    }

    /// Returns the TCP address of the one server that has the names. If no server replies at a
    /// host's own address, that address is returned: the host may not have the names, or a firewall
    /// may drop its datagrams.
    pub(super) async fn locate(&self, names: &[&str]) -> Result<SocketAddr, DriverError> {
        let mut servers: BTreeMap<SocketAddrV4, &str> = BTreeMap::new();
        let mut datagram = vec![0; usize::from(u16::MAX)];

        for _ in 0..ROUNDS {
            self.send((0..).zip(names.iter().copied()));
            let until = Instant::now() + ROUND;
            while (self.is_broadcast || servers.is_empty())
                && let Ok(Ok((length, sender))) =
                    timeout_at(until, self.socket.recv_from(&mut datagram)).await
            {
                let IpAddr::V4(sender) = sender.ip() else {
                    continue;
                };
                servers.extend(
                    search::found(&datagram[..length], sender)
                        .filter_map(|(id, server)| Some((server, *names.get(id as usize)?))),
                );
            }

            match servers.iter().take(2).collect::<Vec<_>>()[..] {
                [] => {}
                [(server, _)] => return Ok((*server).into()),
                [(first, one), (second, other), ..] => {
                    let remedy = "a device is one server, so give each IOC its own address";
                    return Err(DriverError::permanent(format!(
                        "{first} answers for {one}, and {second} answers for {other}; {remedy}"
                    )));
                }
            }
        }

        if self.is_broadcast {
            return Err(DriverError::unreachable(format!(
                "no server at {} answers the search; check the IOC and the PV names",
                self.to
            )));
        }
        Ok(self.to)
    }
}

/// Returns the TCP address of the server that has the names, without connecting to it.
///
/// # Errors
/// Fails if no server can be found, or if several answer.
pub async fn server_address(
    address: &str,
    source: Option<IpAddr>,
    names: &[&str],
) -> Result<SocketAddr, DriverError> {
    Searcher::open(address, source).await?.locate(names).await
}
