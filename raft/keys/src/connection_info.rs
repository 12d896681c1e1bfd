//! Describes the origin, transport and authentication of a connection. Every request on the
//! connection carries this as an extension.

use crate::limit::Slot;
use crate::{ActiveRequest, Fingerprint};
use futures::task::AtomicWaker;
use labkeeper_model::NodeId;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

/// The transport of a connection, and the identity that the transport authenticates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Transport {
    /// Plaintext TCP. The caller is not authenticated, and the traffic can be read in transit.
    Plaintext,
    /// TLS. The traffic is encrypted, but the caller is not authenticated.
    Tls,
    /// TLS with a client certificate that the site's CA has signed for this node id. The replicated
    /// state decides whether that node is still a member.
    Member(NodeId),
    /// `admin.sock`. Contains the caller's Unix user and this node's name, such as `root@cryo-a`.
    Local(String),
}

/// The origin, transport and authentication of a connection.
#[derive(Clone, Debug)]
pub struct ConnectionInfo {
    /// The remote address; `None` for `admin.sock`.
    pub address: Option<SocketAddr>,
    pub transport: Transport,
    /// The public key whose private key the caller has proven to hold, regardless of who signed its
    /// certificate.
    pub key: Option<Fingerprint>,
    /// The CA that signed the certificate of a [`Transport::Member`].
    pub authority: Option<Fingerprint>,
    pub(crate) same_host: bool,
    pub(crate) flags: Arc<ConnectionFlags>,
    /// `None` if the connection does not count against a limit.
    pub(crate) slot: Option<Slot>,
}

/// The state that all requests of a connection share.
#[derive(Debug, Default)]
pub(crate) struct ConnectionFlags {
    closed: AtomicBool,
    is_peer: AtomicBool,
    /// Wakes the task that serves the connection. The task must notice that the connection was
    /// closed even if the client sends nothing.
    task: AtomicWaker,
}

impl ConnectionFlags {
    pub(crate) fn close(&self) {
        self.closed.store(true, Ordering::Relaxed);
        self.task.wake();
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Relaxed)
    }

    pub(crate) fn poll_closed(&self, cx: &Context<'_>) -> Poll<()> {
        // The waker is registered before the check, so that a close between the two is not missed.
        self.task.register(cx.waker());
        if self.is_closed() {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    }
}

impl ConnectionInfo {
    /// Describes a connection without a client certificate.
    pub fn new(address: Option<SocketAddr>, transport: Transport) -> Self {
        let same_host = address.is_none_or(|address| address.ip().to_canonical().is_loopback());
        Self {
            address,
            transport,
            key: None,
            authority: None,
            same_host,
            flags: Arc::default(),
            slot: None,
        }
    }

    /// Returns whether secrets may be sent on the connection: it is encrypted, or does not leave
    /// this host.
    pub fn is_private(&self) -> bool {
        self.transport != Transport::Plaintext || self.same_host
    }

    pub const fn is_from_this_host(&self) -> bool {
        self.same_host
    }

    /// Closes the connection. No further byte is read from it or written to it.
    pub fn close(&self) {
        self.flags.close();
    }

    /// Returns whether the connection has been closed or dropped.
    pub fn is_closed(&self) -> bool {
        self.flags.is_closed()
    }

    /// Counts a client's request as in progress until the result is dropped.
    ///
    /// # Errors
    /// Returns an error message if the port has too many busy connections.
    pub fn begin_request(&self) -> Result<ActiveRequest, String> {
        self.slot
            .as_ref()
            .map_or_else(|| Ok(ActiveRequest::default()), Slot::begin_request)
    }

    /// Exempts another node's connection from the port's limit.
    pub fn exempt_from_limit(&self) {
        self.slot.iter().for_each(Slot::release);
    }

    /// Marks the connection as one between nodes. Returns `true` on the first call.
    pub fn mark_as_peer(&self) -> bool {
        !self.flags.is_peer.swap(true, Ordering::Relaxed)
    }
}
