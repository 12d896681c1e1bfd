//! Checks this node's path to devices without opening a connection (ADR 0061).
//!
//! ```text
//!   node ── SYN ──► device      The handshake is never completed, so the device's server accepts no connection.
//!        ◄─ SYN-ACK ──          It therefore neither drops the owner's connection nor logs a new one.
//!        ── RST ──►
//! ```
//!
//! With `TCP_QUICKACK` off, Linux delays the last packet of the handshake by 200 ms. Closing the
//! socket with a linger time of zero sends a reset instead. This needs no privileges. If the
//! process stalls for that long, the kernel completes the handshake. A device that serves only one
//! connection is therefore pinged instead, once a handshake has shown that its port is reachable.

use crate::descriptor::descriptor;
use crate::link::CONNECT_TIMEOUT;
use futures::future::join_all;
use futures::stream::{FuturesUnordered, StreamExt as _};
use labkeeper_host::resolver;
use labkeeper_model::site::{DeviceSpec, Fencing};
use rustix::net::{AddressFamily, SocketFlags, SocketType, ipproto, socket_with};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::net::{TcpSocket, UdpSocket};
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// The attempts of one check. Two lost packets do not make it fail.
const ATTEMPTS: u32 = 3;
/// The time between attempts. It equals TCP's shortest retransmission timeout. The kernel would
/// repeat a SYN only after a second.
const ATTEMPT_EVERY: Duration = Duration::from_millis(200);

/// Checks the paths from the local address `source` to all devices at once, and returns the results
/// in the same order. A device that would accept a connection gives `Ok`. One that refuses it gives
/// [`io::ErrorKind::ConnectionRefused`]. In a routine check, a device with a single connection also
/// gives `Ok` if it answers a ping.
///
/// Blocks the thread for 0.6 s at most, plus the time to find the addresses and 0.2 s for a ping.
/// It uses its own runtime, so that no other task delays a reset.
pub fn check(
    devices: &[&DeviceSpec],
    source: Option<IpAddr>,
    is_routine: bool,
) -> Vec<Result<(), io::ErrorKind>> {
    let runtime = match tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
    {
        Ok(runtime) => runtime,
        Err(error) => return vec![Err(error.kind()); devices.len()],
    };
    runtime.block_on(join_all(
        devices
            .iter()
            .map(|device| check_device(device, source, is_routine)),
    ))
}

/// Returns the addresses of `host:port`, or none if the look-up fails.
pub(crate) async fn resolve(address: &str) -> Vec<SocketAddr> {
    resolver::resolve(address, CONNECT_TIMEOUT)
        .await
        .unwrap_or_default()
}

async fn check_device(
    device: &DeviceSpec,
    source: Option<IpAddr>,
    is_routine: bool,
) -> Result<(), io::ErrorKind> {
    let addresses = match &device.fencing {
        Fencing::Gate { address } => timeout(CONNECT_TIMEOUT, resolve(address)).await,
        _ => timeout(CONNECT_TIMEOUT, descriptor(device).locate(device, source)).await,
    };
    let addresses = addresses.unwrap_or_default();
    if is_routine && device.fencing == Fencing::SingleConnection {
        let pings = join_all(
            addresses
                .iter()
                .map(|address| timeout(ATTEMPT_EVERY, ping(*address, source))),
        )
        .await;
        if pings.iter().any(|result| matches!(result, Ok(Ok(())))) {
            return Ok(());
        }
    }
    let mut attempts = FuturesUnordered::new();
    for address in addresses {
        attempts.extend(
            (0..ATTEMPTS).map(|attempt| start_handshake(address, source, ATTEMPT_EVERY * attempt)),
        );
    }
    let until = Instant::now() + ATTEMPT_EVERY * ATTEMPTS;
    let mut failure = io::ErrorKind::TimedOut;
    while let Ok(Some(result)) = timeout_at(until, attempts.next()).await {
        match result {
            Ok(()) => return Ok(()),
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                failure = error.kind()
            }
            Err(_) => {}
        }
    }
    Err(failure)
}

async fn start_handshake(
    to: SocketAddr,
    source: Option<IpAddr>,
    after: Duration,
) -> io::Result<()> {
    sleep(after).await;
    let socket = if to.is_ipv4() {
        TcpSocket::new_v4()?
    } else {
        TcpSocket::new_v6()?
    };
    socket.set_zero_linger()?;
    rustix::net::sockopt::set_tcp_quickack(&socket, false)?;
    if let Some(source) = source {
        socket.bind(SocketAddr::new(source, 0))?;
    }
    socket.connect(to).await.map(drop)
}

/// Sends an ICMP echo request, and waits for the reply. Fails unless `net.ipv4.ping_group_range`
/// includes a group of this process.
async fn ping(to: SocketAddr, source: Option<IpAddr>) -> io::Result<()> {
    let (family, protocol, echo_request) = if to.is_ipv4() {
        (AddressFamily::INET, ipproto::ICMP, 8)
    } else {
        (AddressFamily::INET6, ipproto::ICMPV6, 128)
    };
    let socket = socket_with(
        family,
        SocketType::DGRAM,
        SocketFlags::CLOEXEC | SocketFlags::NONBLOCK,
        Some(protocol),
    )?;
    if let Some(source) = source {
        rustix::net::bind(&socket, &SocketAddr::new(source, 0))?;
    }
    let socket = UdpSocket::from_std(socket.into())?;
    // The kernel fills in the checksum and the identifier, and delivers only the replies with that
    // identifier.
    let mut header = [echo_request, 0, 0, 0, 0, 0, 0, 1];
    socket.send_to(&header, to).await?;
    socket.recv(&mut header).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};

    fn device(address: SocketAddr) -> DeviceSpec {
        DeviceSpec {
            address: address.to_string(),
            ..DeviceSpec::default()
        }
    }

    /// Returns a socket that holds a port without listening.
    fn bound() -> TcpSocket {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        socket
    }

    #[test]
    fn server_does_not_see_a_check() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        assert_eq!(check(&[&device(address)], None, true), [Ok(())]);
        let client = TcpStream::connect(address).unwrap();
        assert_eq!(listener.accept().unwrap().1, client.local_addr().unwrap());
    }

    #[test]
    fn closed_port_refuses_and_a_gate_answers_for_its_device() {
        let closed = bound();
        let gate = TcpListener::bind("127.0.0.1:0").unwrap();
        let direct = device(closed.local_addr().unwrap());
        let gated = DeviceSpec {
            fencing: Fencing::Gate {
                address: gate.local_addr().unwrap().to_string(),
            },
            ..direct.clone()
        };
        assert_eq!(
            check(&[&direct, &gated], None, true),
            [Err(io::ErrorKind::ConnectionRefused), Ok(())]
        );
    }

    #[tokio::test]
    async fn check_without_an_answer_times_out() {
        // A listener whose queue is full drops further handshakes.
        let listener = bound().listen(0).unwrap();
        let address = listener.local_addr().unwrap();
        let _queued = TcpStream::connect(address).unwrap();
        assert_eq!(
            check_device(&device(address), None, false).await,
            Err(io::ErrorKind::TimedOut)
        );
    }
}
