//! Reserves ports for the processes of a test.
//!
//! A node has its port in its configuration and keeps it across restarts, so the port must stay
//! free while the node is down. Binding to port 0 does not guarantee that. It picks from the
//! ephemeral range, where a client's socket may occupy the port when the node restarts.
//!
//! Ports therefore come from below that range. A reservation is a UDP socket with the same port
//! number. Every other test process can see it, and it does not block TCP.

use anyhow::bail;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};

/// Below Linux's default ephemeral range (32,768 to 60,999), and above the default ports of common
/// services.
const RANGE: std::ops::Range<u16> = 20_000..32_000;

/// A TCP port that no other test uses until this value is dropped.
#[derive(Debug)]
pub struct Port {
    address: SocketAddr,
    _reservation: Option<UdpSocket>,
}

impl Port {
    /// Reserves an unused port.
    ///
    /// # Errors
    /// Fails if 200 random ports are all taken. With a twelfth of the range in use, the probability
    /// is 1 in 12^200.
    pub fn reserve() -> anyhow::Result<Self> {
        for _ in 0..200 {
            if let Some(port) = Self::try_reserve(rand::random_range(RANGE)) {
                return Ok(port);
            }
        }
        bail!("no free port in {RANGE:?}")
    }

    /// Reserves `len` consecutive ports, in ascending order.
    pub fn reserve_range(len: u16) -> anyhow::Result<Vec<Self>> {
        for _ in 0..200 {
            let first = rand::random_range(RANGE.start..RANGE.end - len);
            let ports: Option<Vec<Self>> = (first..first + len).map(Self::try_reserve).collect();
            if let Some(ports) = ports {
                return Ok(ports);
            }
        }
        bail!("no {len} consecutive free ports in {RANGE:?}")
    }

    /// Reserves the port if it is unused.
    fn try_reserve(number: u16) -> Option<Self> {
        let reservation = UdpSocket::bind((Ipv4Addr::LOCALHOST, number)).ok()?;
        let _unused = TcpListener::bind((Ipv4Addr::LOCALHOST, number)).ok()?;
        Some(Self {
            address: (Ipv4Addr::LOCALHOST, number).into(),
            _reservation: Some(reservation),
        })
    }

    /// Wraps a port on an address that belongs to this test alone, and so needs no reservation.
    pub fn fixed(address: SocketAddr) -> Self {
        Self {
            address,
            _reservation: None,
        }
    }

    /// Returns the address. It is on loopback unless the port is fixed.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_ports_are_distinct_and_free_for_tcp() {
        let ports: Vec<Port> = (0..50).map(|_| Port::reserve().unwrap()).collect();
        let distinct: std::collections::BTreeSet<_> = ports.iter().map(Port::address).collect();
        assert_eq!(distinct.len(), 50);
        TcpListener::bind(ports[0].address()).unwrap();
    }
}
