//! How a connection came. Every request on it carries this as an extension.

use crate::Fingerprint;
use labkeeper_model::NodeId;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// What a connection proves by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Way {
    /// Nothing, and anybody on the way can read it.
    Clear,
    /// Nothing, but nobody else can read it.
    Tls,
    /// The site's authority has signed the caller's certificate, for this number. Whether the site still has that node, its state says.
    Member(NodeId),
    /// The caller may open `admin.sock`: its user and this node, `root@cryo-a`.
    Local(String),
}

/// How a connection came.
#[derive(Clone, Debug)]
pub struct Arrival {
    /// From where; `None` at `admin.sock`.
    pub address: Option<SocketAddr>,
    /// What it proves.
    pub way: Way,
    /// The key that the caller has proven to hold, whoever has signed for it.
    pub key: Option<Fingerprint>,
    /// The authority that has signed for a [`Way::Member`].
    pub authority: Option<Fingerprint>,
    pub(crate) same_machine: bool,
    line: Arc<Line>,
}

/// What all requests of a connection share.
#[derive(Debug, Default)]
struct Line {
    ended: AtomicBool,
    marked: AtomicBool,
}

impl Arrival {
    /// A connection without a certificate.
    #[must_use]
    pub fn new(address: Option<SocketAddr>, way: Way) -> Self {
        let same_machine = address.is_none_or(|address| address.ip().to_canonical().is_loopback());
        Self { address, way, key: None, authority: None, same_machine, line: Arc::default() }
    }

    /// Whether a secret may travel on it: it is not in clear, or does not leave this machine.
    #[must_use]
    pub fn is_private(&self) -> bool {
        self.way != Way::Clear || self.same_machine
    }

    /// Whether it comes from the machine that it goes to.
    #[must_use]
    pub const fn is_from_this_machine(&self) -> bool {
        self.same_machine
    }

    /// Ends the connection: not another byte is read from it or written to it.
    pub fn end(&self) {
        self.line.ended.store(true, Ordering::Relaxed);
    }

    /// Whether the connection was ended, or is gone.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.line.ended.load(Ordering::Relaxed)
    }

    /// Marks the connection as one between nodes. True the first time.
    #[must_use]
    pub fn mark(&self) -> bool {
        !self.line.marked.swap(true, Ordering::Relaxed)
    }
}
