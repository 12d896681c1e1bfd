//! Limits unauthenticated connections to a site with authentication. Each address may have only a
//! few, and idle ones are closed. The limits are lifted once a client authenticates on the
//! connection.

use super::{Authenticator, LimiterSlot};
use crate::error::ApiError;
use labkeeper_keys::{ActiveRequest, Connection, ConnectionInfo, Transport};
use labkeeper_model::ErrorCode;
use parking_lot::Mutex;
use std::io::{self, IoSlice};
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep_until};
use tonic::transport::server::Connected;

/// Maximum unauthenticated connections per address. It allows five browsers to load the web UI at
/// once, with six connections each.
const UNAUTHENTICATED_PER_ADDRESS_MAX: usize = 32;
/// How long an unauthenticated connection may take to send the headers of its next request. A live
/// socket (WebSocket) has the same time to send its token. It allows for a few lost packets on a
/// high-latency link.
pub const AUTH_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a connection stays open if a busy node reads its request only after [`AUTH_TIMEOUT`].
/// The handler starts within milliseconds. A connection gets this time once, so a client cannot
/// stay by sending single bytes.
const LATE_READ_GRACE: Duration = Duration::from_secs(1);

/// The state of a connection, shared by all its requests.
#[derive(Clone)]
pub struct ConnectionState {
    pub arrival: ConnectionInfo,
    limits: Arc<Mutex<ConnectionLimits>>,
}

#[derive(Default)]
struct ConnectionLimits {
    idle_deadline: Option<Instant>,
    _slot: Option<LimiterSlot<IpAddr>>,
}

impl ConnectionState {
    /// Counts a client's request as in progress until the result is dropped.
    ///
    /// # Errors
    /// Fails if the port has too many busy connections.
    pub fn begin_request(&self) -> Result<ActiveRequest, ApiError> {
        self.arrival
            .begin_request()
            .map_err(|problem| ApiError::new(ErrorCode::Overloaded, problem))
    }

    /// Restarts the idle timeout. Called when the headers of a request have arrived.
    pub(super) fn restart_idle_timeout(&self) {
        self.extend_idle_timeout(AUTH_TIMEOUT);
    }

    fn extend_idle_timeout(&self, from_now: Duration) {
        if let Some(until) = &mut self.limits.lock().idle_deadline {
            *until = Instant::now() + from_now;
        }
    }

    /// Disables the idle timeout, for a long-running request that needs no credential. The
    /// connection still counts towards its address's limit.
    pub fn disable_idle_timeout(&self) {
        self.limits.lock().idle_deadline = None;
    }

    /// Lifts all limits, because a client has authenticated on this connection.
    pub(super) fn mark_authenticated(&self) {
        *self.limits.lock() = ConnectionLimits::default();
    }
}

/// A connection that reads as EOF once its idle timeout has expired.
pub struct LimitedConnection {
    connection: Connection,
    state: ConnectionState,
    timer: Option<Pin<Box<Sleep>>>,
    has_used_grace: bool,
}

impl Authenticator {
    /// Accepts a connection, unless its address has too many unauthenticated ones. On the read-only
    /// port (`is_viewer_port`), the limits also apply to a site without authentication.
    pub fn accept_connection(
        &self,
        connection: Connection,
        is_viewer_port: bool,
    ) -> Option<LimitedConnection> {
        let arrival = connection.info().clone();
        let mut limits = ConnectionLimits::default();

        if matches!(arrival.transport, Transport::Plaintext | Transport::Tls)
            && (is_viewer_port || self.requires_auth())
        {
            let local_address = connection
                .tcp()
                .and_then(|tcp| tcp.local_addr().ok())
                .map(|local_address| local_address.ip().to_canonical());
            let address = arrival.address.map(|address| address.ip().to_canonical());

            // All clients on this host, or behind a trusted proxy, share one address.
            let limited_address = address.filter(|address| {
                Some(*address) != local_address && !self.settings.trusted_proxies.contains(address)
            });
            let slot = match limited_address {
                Some(address) => Some(
                    self.unauthenticated_connections
                        .try_acquire(address, UNAUTHENTICATED_PER_ADDRESS_MAX)?,
                ),
                None => None,
            };

            limits = ConnectionLimits {
                idle_deadline: Some(Instant::now() + AUTH_TIMEOUT),
                _slot: slot,
            };
        }

        let timer = limits
            .idle_deadline
            .map(|until| Box::pin(sleep_until(until)));
        Some(LimitedConnection {
            connection,
            state: ConnectionState {
                arrival,
                limits: Arc::new(Mutex::new(limits)),
            },
            timer,
            has_used_grace: false,
        })
    }
}

impl LimitedConnection {
    fn has_timed_out(&mut self, cx: &mut Context<'_>) -> bool {
        while let Some(timer) = &mut self.timer
            && timer.as_mut().poll(cx).is_ready()
        {
            match self.state.limits.lock().idle_deadline {
                Some(until) if until > timer.deadline() => timer.as_mut().reset(until),
                Some(_) => return true,
                None => self.timer = None,
            }
        }
        false
    }
}

impl Connected for LimitedConnection {
    type ConnectInfo = ConnectionState;

    fn connect_info(&self) -> ConnectionState {
        self.state.clone()
    }
}

impl AsyncRead for LimitedConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        // Read before checking the timeout. A busy node may get here after the deadline, although
        // the request arrived in time.
        let read = Pin::new(&mut self.connection).poll_read(cx, buf);
        if !self.has_timed_out(cx) {
            return read;
        }
        if read.is_pending() {
            return Poll::Ready(Ok(()));
        }

        // The server reads again before it runs the request's handler. That read must not end the
        // connection.
        if !self.has_used_grace {
            self.has_used_grace = true;
            self.state.extend_idle_timeout(LATE_READ_GRACE);
        }

        read
    }
}

impl AsyncWrite for LimitedConnection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.connection).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.connection).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.connection.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_shutdown(cx)
    }
}
