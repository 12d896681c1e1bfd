//! Opens TCP connections to devices, with options that keep queued data from reaching a device
//! after this node's lease has ended.
//!
//! | setting | reason |
//! |---|---|
//! | bound to `source` | selects the right network on a multi-homed host; tests use it to identify nodes |
//! | SO_LINGER 0, before connecting | any close (stop, panic, kill -9) resets the connection and discards the kernel's send queue |
//! | TCP_NODELAY | a request is one small segment, and must not wait for the acknowledgement of the previous one |
//! | TCP_USER_TIMEOUT | limits how long the kernel retransmits a segment, which it also does for a frozen process |
//! | gate handshake | required if there is a gate in front of the device |
//!
//! This module does not depend on the protocol that the connection carries.

use crate::driver::DriverError;
use crate::gate::GateHandshake;
use labkeeper_host::resolver;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;

/// The timeout for opening a connection. The first SYN is retransmitted after 1 s, so after one
/// lost packet another second remains for the response.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// TCP_USER_TIMEOUT as a multiple of T_io: the kernel drops unacknowledged data after this time. A
/// write passes its check at least T_io before the lease ends, and reaches the socket at most S
/// (the tolerated stall) after the check. The next owner writes no earlier than G >= T_io + S after
/// the lease ends. The gap between the two is T_io - S + G >= 2 T_io. With the default of 200 ms,
/// that is 400 ms. This allows one retransmission (after 200 ms at the earliest), which recovers a
/// lost packet and prompts a device that delays its acknowledgements.
pub(crate) const USER_TIMEOUT_FACTOR: u32 = 2;

/// The parameters of a connection to one address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    /// The device's `host:port`. If there is a gate, the gate's address is used instead.
    pub address: String,
    /// The local address to connect from. If `None`, the operating system chooses it.
    pub source: Option<IpAddr>,
    /// T_io: how long a write that was sent may still take effect.
    pub write_timeout: Duration,
    /// The gate in front of the device, if there is one.
    pub gate: Option<GateHandshake>,
}

impl Link {
    /// Returns the address to connect to: the gate's if there is one, otherwise the device's.
    pub fn peer(&self) -> &str {
        self.gate
            .as_ref()
            .map_or(&self.address, |gate| &gate.address)
    }

    /// Opens a connection to the device, including any gate handshake, within [`CONNECT_TIMEOUT`].
    ///
    /// # Errors
    /// Returns a permanent error if an address is invalid, a fenced error if the gate knows a newer
    /// owner, and a protocol error if the gate's response is invalid. Otherwise returns an
    /// unreachable error.
    pub async fn open(&self) -> Result<TcpStream, DriverError> {
        let peer = self.peer();
        match timeout(CONNECT_TIMEOUT, self.connect_and_handshake()).await {
            Err(_) => Err(DriverError::unreachable(format!(
                "cannot connect to {peer} within {CONNECT_TIMEOUT:?}"
            ))),
            Ok(opened) => opened,
        }
    }

    async fn connect_and_handshake(&self) -> Result<TcpStream, DriverError> {
        let peer = self.peer();
        let mut stream = self.connect().await.map_err(|error| match error.kind() {
            io::ErrorKind::InvalidInput => {
                DriverError::permanent(format!("{peer} is not a valid address: {error}"))
            }
            io::ErrorKind::AddrNotAvailable if self.source.is_some() => DriverError::permanent(
                format!("{peer} cannot be reached from {:?}: {error}", self.source),
            ),
            _ => DriverError::unreachable(format!("cannot connect to {peer}: {error}")),
        })?;
        if let Some(gate) = &self.gate {
            gate.perform(&mut stream).await?;
        }
        Ok(stream)
    }

    /// Tries each address that the host name resolves to.
    async fn connect(&self) -> io::Result<TcpStream> {
        let mut last_error = io::Error::new(
            io::ErrorKind::InvalidInput,
            "the host name resolves to no usable address",
        );
        for peer in resolver::resolve(self.peer(), CONNECT_TIMEOUT).await? {
            match self.connect_to(peer).await {
                Ok(stream) => return Ok(stream),
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    }

    async fn connect_to(&self, peer: SocketAddr) -> io::Result<TcpStream> {
        let socket = if peer.is_ipv4() {
            TcpSocket::new_v4()?
        } else {
            TcpSocket::new_v6()?
        };
        socket.set_zero_linger()?;
        socket.set_nodelay(true)?;
        if let Some(source) = self.source {
            socket.bind(SocketAddr::new(source, 0))?;
        }
        let stream = socket.connect(peer).await?;
        // Set this only after connecting. Otherwise it would also limit the connection attempt,
        // which has its own timeout.
        let user_timeout_ms = (self.write_timeout * USER_TIMEOUT_FACTOR).as_millis();
        rustix::net::sockopt::set_tcp_user_timeout(
            &stream,
            u32::try_from(user_timeout_ms).unwrap_or(u32::MAX).max(1),
        )?;
        Ok(stream)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;

    fn link(address: String) -> Link {
        Link {
            address,
            source: None,
            write_timeout: Duration::from_millis(200),
            gate: None,
        }
    }

    async fn listener() -> (TcpListener, Link) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let link = link(listener.local_addr().unwrap().to_string());
        (listener, link)
    }

    #[tokio::test]
    async fn dropped_connection_is_reset() {
        let (listener, link) = listener().await;
        let stream = link.open().await.unwrap();
        let (mut served, _) = listener.accept().await.unwrap();
        drop(stream);
        let read = served.read_u8().await;
        assert_eq!(
            read.unwrap_err().kind(),
            io::ErrorKind::ConnectionReset,
            "a graceful close would first deliver the queued data"
        );
    }

    #[tokio::test]
    async fn connection_uses_the_source_address() {
        let (listener, link) = listener().await;
        let link = Link {
            source: Some("127.0.0.17".parse().unwrap()),
            ..link
        };
        let stream = link.open().await.unwrap();
        let (_, peer) = listener.accept().await.unwrap();
        assert_eq!(peer.ip().to_string(), "127.0.0.17");
        drop(stream);
        // This address is in TEST-NET-1, so no host has it.
        let foreign = Link {
            source: Some("192.0.2.1".parse().unwrap()),
            ..link
        };
        let error = foreign.open().await.unwrap_err();
        assert!(
            matches!(&error, DriverError::Permanent { message } if message.contains("192.0.2.1")),
            "{error:?}"
        );
    }

    #[tokio::test]
    async fn connection_sets_tcp_user_timeout_and_nodelay() {
        let (_listener, link) = listener().await;
        let stream = link.open().await.unwrap();
        assert_eq!(
            rustix::net::sockopt::tcp_user_timeout(&stream).unwrap(),
            400
        );
        assert!(stream.nodelay().unwrap());
    }

    #[tokio::test]
    async fn invalid_address_is_permanent_and_refused_connection_is_transient() {
        let error = link("nonsense".into()).open().await.unwrap_err();
        assert!(matches!(error, DriverError::Permanent { .. }), "{error:?}");
        let (listener, link) = listener().await;
        drop(listener);
        let error = link.open().await.unwrap_err();
        assert!(matches!(error, DriverError::Transient { .. }), "{error:?}");
    }
}
