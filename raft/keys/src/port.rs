//! Serves plaintext and TLS on one port. A TLS handshake starts with the byte `0x16`, and no HTTP
//! request does.
//!
//! Each connection is set up in its own task, so none waits for another. Raft heartbeats share the
//! port with all clients, so the addresses of cluster members have a separate handshake queue.
//! [`ConnectionLimit`] bounds the number of connections.

use crate::keyring::Purpose;
use crate::limit::{ConnectionTable, SlotOwner};
use crate::{AdminSocket, Connection, ConnectionInfo, ConnectionLimit, Keyring, Transport};
use futures::Stream;
use rustls::server::Acceptor;
use std::collections::VecDeque;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;
use tokio_rustls::{LazyConfigAcceptor, TlsStream};

/// The record type with which every TLS connection starts.
const HANDSHAKE: u8 = 0x16;
/// The time from accepting a connection to the end of its handshake. Allows for two round trips
/// with two lost packets.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout is counted in this many steps. A period in which the port's threads are busy costs
/// one step, however long it lasts.
const HANDSHAKE_STEPS: u32 = 10;
/// Concurrent handshakes per queue. Each has up to 64 KiB of buffers, which is 16 MiB in total.
const HANDSHAKES_MAX: usize = 256;
/// Concurrent handshakes per address. One address gets an eighth of `HANDSHAKES_MAX`, so that a
/// runaway program cannot lock out other clients.
const HANDSHAKES_PER_ADDRESS_MAX: usize = 32;
/// Connections per queue, including those that have sent nothing yet. A thousand clients can
/// reconnect at once. Beyond this, the oldest is dropped.
const WAITING_MAX: usize = 1_024;
/// Maximum number of established connections that the server has not taken yet. The server takes
/// each one immediately.
const ESTABLISHED_MAX: usize = 64;
/// The pause after a failed `accept`, for example when all file descriptors are in use. It equals
/// one heartbeat interval.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// A stream of incoming connections. Create it in the runtime that will serve them. It listens
/// until it is dropped.
pub struct Port {
    established: mpsc::Receiver<Connection>,
    _listening: JoinSet<()>,
}

impl Port {
    /// Creates the port for API clients and other nodes. It also serves `admin.sock`, if that is
    /// given.
    pub fn grpc(
        listener: TcpListener,
        keyring: Keyring,
        admin: Option<AdminSocket>,
        limit: ConnectionLimit,
    ) -> Self {
        Self::new(listener, keyring, Purpose::Grpc, admin, limit)
    }

    /// Creates a port for browsers.
    pub fn http(listener: TcpListener, keyring: Keyring, limit: ConnectionLimit) -> Self {
        Self::new(listener, keyring, Purpose::Http, None, limit)
    }

    fn new(
        listener: TcpListener,
        keyring: Keyring,
        purpose: Purpose,
        admin: Option<AdminSocket>,
        limit: ConnectionLimit,
    ) -> Self {
        let (sender, established) = mpsc::channel(ESTABLISHED_MAX);
        let mut listening = JoinSet::new();

        if let Some(admin) = admin {
            let sender = sender.clone();
            let limit = limit.clone();
            listening.spawn(async move {
                while sender
                    .send(accept_with_retry(&limit, || admin.accept()).await)
                    .await
                    .is_ok()
                {}
            });
        }

        listening.spawn(listen(listener, keyring, purpose, limit, sender));
        Self {
            established,
            _listening: listening,
        }
    }

    /// Waits for the next connection. This method is cancel-safe.
    pub async fn accept(&mut self) -> Connection {
        match self.established.recv().await {
            Some(connection) => connection,
            // The runtime is shutting down.
            None => std::future::pending().await,
        }
    }
}

impl Stream for Port {
    type Item = io::Result<Connection>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.established
            .poll_recv(cx)
            .map(|connection| connection.map(Ok))
    }
}

async fn accept_with_retry<T, F: Future<Output = io::Result<T>>>(
    limit: &ConnectionLimit,
    accept: impl Fn() -> F,
) -> T {
    loop {
        match accept().await {
            Ok(accepted) => return accepted,
            // The client has given up. That says nothing about the port, so no pause is needed.
            Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
            Err(error) => {
                limit.report(None, format!("connections cannot be accepted: {error}"));
                sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
}

async fn listen(
    listener: TcpListener,
    keyring: Keyring,
    purpose: Purpose,
    limit: ConnectionLimit,
    sender: mpsc::Sender<Connection>,
) {
    let table = ConnectionTable::new(
        limit.clone(),
        listener.local_addr().map_or(0, |address| address.port()),
    );

    let mut members = HandshakeQueue::new();
    let mut others = HandshakeQueue::new();

    loop {
        let descriptor = table.reserve().await;
        let (tcp, from) = accept_with_retry(&limit, || listener.accept()).await;

        // A socket for both IP versions reports an IPv4 client with an IPv6 address. The canonical
        // form can be compared with the addresses of members.
        let from = SocketAddr::new(from.ip().to_canonical(), from.port());
        // Without `TCP_NODELAY`, a small response waits 40 ms for the acknowledgement of the
        // previous one.
        let _ = tcp.set_nodelay(true);

        let mut info = ConnectionInfo::new(Some(from), Transport::Plaintext);
        // A local client that calls one of the host's own addresses has that address as its source.
        info.same_host |= tcp
            .local_addr()
            .is_ok_and(|to| to.ip().to_canonical() == from.ip());

        let slot = SlotOwner(table.add(descriptor, info.flags.clone(), from.ip()));
        info.slot = Some(slot.0.clone());

        if !keyring.accepts_tls(purpose) {
            let _ = sender.send(Connection::new(tcp, info, Some(slot))).await;
            continue;
        }

        let queue = if keyring.has_member_at(from.ip()) {
            &mut members
        } else {
            &mut others
        };

        let keyring = keyring.clone();
        let sender = sender.clone();
        queue.spawn(from.ip(), |limits| async move {
            let flags = info.flags.clone();
            let established = tokio::select! {
                established = negotiate(tcp, info, slot, &keyring, purpose, limits) => established,
                () = handshake_timeout() => Err(io::ErrorKind::TimedOut.into()),
                () = std::future::poll_fn(|cx| flags.poll_closed(cx)) => return,
            };

            match established {
                Ok(connection) => drop(sender.send(connection).await),
                Err(error) => {
                    tracing::debug!(%from, %error, "a connection ended before its first request")
                }
            }
        });
    }
}

/// Waits for [`HANDSHAKE_TIMEOUT`], not counting the time in which expensive requests occupy the
/// port's threads. That delay is not the client's fault.
async fn handshake_timeout() {
    for _ in 0..HANDSHAKE_STEPS {
        sleep(HANDSHAKE_TIMEOUT / HANDSHAKE_STEPS).await;
    }
}

async fn negotiate(
    tcp: TcpStream,
    mut info: ConnectionInfo,
    slot: SlotOwner,
    keyring: &Keyring,
    purpose: Purpose,
    limits: HandshakeLimits,
) -> io::Result<Connection> {
    let mut first = [0];
    tcp.peek(&mut first).await?;
    if first != [HANDSHAKE] {
        return Ok(Connection::new(tcp, info, Some(slot)));
    }

    // The permits are taken after the first byte, so that a silent connection holds none. The
    // address comes first, so that one address cannot hold the queue's permits while it waits.
    let _permits = (
        limits.per_address.acquire().await,
        limits.per_queue.acquire().await,
    );

    let local_ip = tcp.local_addr()?.ip().to_canonical();
    let started = LazyConfigAcceptor::new(Acceptor::default(), tcp).await?;
    let config = keyring.server_config(purpose, started.client_hello().server_name(), local_ip);
    let stream = started
        .into_stream(config.ok_or_else(|| io::Error::other("this node has no certificate"))?)
        .await?;

    info.transport = Transport::Tls;
    if let Some([certificate, ..]) = stream.get_ref().1.peer_certificates() {
        keyring.identify_client(certificate, &mut info);
    }
    if matches!(info.transport, Transport::Member(_)) {
        info.exempt_from_limit();
    }

    Ok(Connection::new(TlsStream::from(stream), info, Some(slot)))
}

/// The connections whose setup is in progress, oldest first.
struct HandshakeQueue {
    pending: VecDeque<(IpAddr, HandshakeLimits, AbortHandle)>,
    handshakes: Arc<Semaphore>,
    tasks: JoinSet<()>,
}

/// The semaphores that a handshake must acquire.
#[derive(Clone)]
struct HandshakeLimits {
    per_address: Arc<Semaphore>,
    per_queue: Arc<Semaphore>,
}

impl HandshakeQueue {
    fn new() -> Self {
        Self {
            pending: VecDeque::new(),
            handshakes: Arc::new(Semaphore::new(HANDSHAKES_MAX)),
            tasks: JoinSet::new(),
        }
    }

    fn spawn<F: Future<Output = ()> + Send + 'static>(
        &mut self,
        from: IpAddr,
        handshake: impl FnOnce(HandshakeLimits) -> F,
    ) {
        // A `JoinSet` keeps each finished task until its result is taken.
        while self.tasks.try_join_next().is_some() {}
        self.pending.retain(|(.., task)| !task.is_finished());

        if self.pending.len() >= WAITING_MAX
            && let Some((.., oldest)) = self.pending.pop_front()
        {
            oldest.abort();
        }

        // The pending connections of one address share a semaphore, which ends with the last of
        // them.
        let limits = match self.pending.iter().find(|(address, ..)| *address == from) {
            Some((_, limits, _)) => limits.clone(),
            None => HandshakeLimits {
                per_address: Arc::new(Semaphore::new(HANDSHAKES_PER_ADDRESS_MAX)),
                per_queue: self.handshakes.clone(),
            },
        };

        self.pending
            .push_back((from, limits.clone(), self.tasks.spawn(handshake(limits))));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::{Instant, advance};

    #[tokio::test(start_paused = true)]
    async fn busy_threads_do_not_use_up_the_handshake_timeout() {
        let mut timeout = std::pin::pin!(handshake_timeout());
        assert!(futures::poll!(&mut timeout).is_pending());
        advance(HANDSHAKE_TIMEOUT * 10).await;
        let resumed = Instant::now();
        timeout.await;
        assert!(
            (HANDSHAKE_TIMEOUT / 2..HANDSHAKE_TIMEOUT).contains(&resumed.elapsed()),
            "{:?}",
            resumed.elapsed()
        );
    }
}
