//! The interface between the session of one client connection and the node that serves it, and the
//! limits that both protocols share.

use crate::pv::Pv;
use labkeeper_model::Value;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A session stops producing output while this much is unsent. It holds 6,000 updates, which is
/// about one socket buffer.
pub const OUTPUT_BYTES_HIGH: usize = 256 << 10;
/// The largest request. A put carries one scalar, and clients limit a batch of searches to 16 KiB.
pub(crate) const REQUEST_BYTES_MAX: usize = 64 << 10;
/// The most channels of one connection, and also the most monitors or open operations. An archiver
/// may connect to each tag and setpoint of the largest site.
pub(crate) const CHANNELS_MAX: usize = 200_000;

/// The reason why a connection must end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed(pub &'static str);

/// A client's rights on one PV.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rights {
    None,
    Read,
    Write,
}

/// Identifies a put in its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ticket {
    pub(crate) channel: u32,
    pub(crate) request: u32,
    /// The parts of the request that its response repeats.
    pub(crate) echo: [u16; 3],
}

/// A client's request to write a PV.
#[derive(Clone, Debug)]
pub struct Put {
    pub ticket: Ticket,
    pub pv: Arc<Pv>,
    pub value: Value,
    /// Whether the client waits until the device has followed.
    pub waits: bool,
}

/// The node, as one client sees it. No method blocks.
pub trait Backend {
    /// Returns whether this node answers the client's search for a name.
    fn answers(&mut self, name: &str) -> bool;

    /// Returns a PV, if the client may read it.
    fn open(&mut self, name: &str) -> Option<Arc<Pv>>;

    fn rights(&mut self, pv: &Pv) -> Rights;

    /// Brings a PV up to date before it is read.
    fn refresh(&mut self, pv: &Pv);

    /// Authorizes and starts a put. The node passes its outcome to [`Session::complete`].
    fn put(&mut self, put: Put);

    /// Records the user name that the client claims. It grants nothing.
    fn claim_user(&mut self, user: &str);

    /// Returns whether the host name that the client claims is that of this site's own driver.
    fn is_own_driver(&self, host: &str) -> bool;
}

/// The server's side of one connection. Each method appends the bytes to send to `out`.
pub trait Session: Send {
    /// Sends the first messages.
    fn greet(&mut self, out: &mut Vec<u8>);

    /// Handles the first message of `input`. Returns its length, or 0 if it is incomplete.
    ///
    /// # Errors
    /// Fails if the message is malformed or too large. The connection must then end.
    fn receive(
        &mut self,
        input: &[u8],
        backend: &mut dyn Backend,
        out: &mut Vec<u8>,
    ) -> Result<usize, Malformed>;

    /// Sends the updates of monitors. Returns `false` if it stopped at [`OUTPUT_BYTES_HIGH`], and
    /// must be called again.
    fn post(&mut self, out: &mut Vec<u8>) -> bool;

    /// Sends changed rights, and disconnects the channels whose PV is closed or that the client may
    /// not read.
    fn review(&mut self, backend: &mut dyn Backend, out: &mut Vec<u8>);

    /// Sends the outcome of a put. An error is a message for the user.
    fn complete(&mut self, ticket: Ticket, outcome: Result<(), String>, out: &mut Vec<u8>);
}

/// The monitors or operations of a connection, by the server's channel id and the client's request
/// id.
#[derive(Debug)]
pub(crate) struct Requests<T> {
    pub entries: BTreeMap<(u32, u32), T>,
    /// Where the last pass stopped. The next one starts there, so that a slow client gets updates
    /// of all its channels.
    resume_at: (u32, u32),
}

impl<T> Default for Requests<T> {
    fn default() -> Self {
        Self {
            entries: BTreeMap::new(),
            resume_at: (0, 0),
        }
    }
}

impl<T> Requests<T> {
    /// Calls `post` with the request id of each entry. Returns `false` if it stopped because `out`
    /// is full.
    pub(crate) fn post_each(
        &mut self,
        out: &mut Vec<u8>,
        mut post: impl FnMut(u32, &mut T, &mut Vec<u8>),
    ) -> bool {
        use std::ops::Bound::{Excluded, Included, Unbounded};

        for range in [
            (Included(self.resume_at), Unbounded),
            (Unbounded, Excluded(self.resume_at)),
        ] {
            for (key, entry) in self.entries.range_mut(range) {
                if out.len() >= OUTPUT_BYTES_HIGH {
                    self.resume_at = *key;
                    return false;
                }
                post(key.1, entry, out);
            }
        }

        true
    }

    pub(crate) fn remove_channel(&mut self, channel: u32) {
        self.entries
            .extract_if((channel, 0)..=(channel, u32::MAX), |_, _| true)
            .for_each(drop);
    }
}

/// One channel of a connection.
#[derive(Debug)]
pub(crate) struct Channel {
    pub client_id: u32,
    pub pv: Arc<Pv>,
    /// The rights that the client was last told.
    pub rights: Rights,
}

impl Channel {
    pub(crate) fn current_rights(&self, backend: &mut dyn Backend) -> Rights {
        if self.pv.is_closed() {
            Rights::None
        } else {
            backend.rights(&self.pv)
        }
    }
}

/// The channels of a connection, by the server's id. Ids are never reused, so a late request cannot
/// reach another PV.
#[derive(Debug, Default)]
pub(crate) struct Channels {
    pub entries: BTreeMap<u32, Channel>,
    last_id: u32,
}

impl Channels {
    pub(crate) fn open(
        &mut self,
        client_id: u32,
        name: &str,
        backend: &mut dyn Backend,
    ) -> Option<(u32, &Channel)> {
        let id = self
            .last_id
            .checked_add(1)
            .filter(|_| self.entries.len() < CHANNELS_MAX)?;

        let pv = backend.open(name)?;
        self.last_id = id;

        Some((
            id,
            self.entries.entry(id).or_insert(Channel {
                client_id,
                rights: backend.rights(&pv),
                pv,
            }),
        ))
    }
}
