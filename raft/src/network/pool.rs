//! Connections to other nodes, kept and shared. A connection is made when it is first used and again when it broke.

use labkeeper_keys::{Keyring, Route};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tonic::transport::{Channel, Endpoint};

/// What a connection is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    /// Entries.
    Append,
    /// Votes, heartbeats, transfers.
    Heartbeat,
    /// Snapshots.
    Snapshot,
    /// What nodes ask of each other beside consensus.
    Peer,
    /// Large commands on their way to the leader.
    Bulk,
}

/// Most connections: seven nodes with five lanes are 35; nodes that came and went, or changed their addresses, may add as many
/// again six times over before all are dropped and made anew as needed.
const CHANNELS_MAX: usize = 256;
/// How long a connection may take to be made. Ten round trips across a continent; far below an election where nodes are near.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// A silent connection is asked for a sign of life this often, and given up after as long again without one.
const KEEP_ALIVE: Duration = Duration::from_secs(2);
/// The same where the sign of life may have to wait behind a megabyte, which is what the other side lets come without a word.
const KEEP_ALIVE_BULK: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub(crate) struct Pool {
    keyring: Keyring,
    kept: Arc<Mutex<Kept>>,
}

#[derive(Default)]
struct Kept {
    /// The step of the site's keys at which the connections were made. At the next they may be in the wrong language.
    step: u64,
    channels: BTreeMap<(String, Lane), Channel>,
}

impl Pool {
    pub(crate) fn new(keyring: Keyring) -> Self {
        Self { keyring, kept: Arc::default() }
    }

    /// The connection to an address for a purpose. Must be called within a tokio runtime, which then carries the connection.
    pub(crate) fn channel(&self, address: &str, lane: Lane) -> Result<Channel, tonic::transport::Error> {
        let key = (address.to_owned(), lane);
        let Kept { step, channels } = &mut *self.kept.lock();
        if std::mem::replace(step, self.keyring.step()) != *step {
            channels.clear();
        }
        if let Some(channel) = channels.get(&key) {
            return Ok(channel.clone());
        }
        let channel = Route::Node(self.keyring.clone()).connect_lazy(endpoint(address, lane)?);
        if channels.len() >= CHANNELS_MAX {
            channels.clear();
        }
        channels.insert(key, channel.clone());
        Ok(channel)
    }
}

/// How a connection for a purpose is made and kept.
pub(crate) fn endpoint(address: &str, lane: Lane) -> Result<Endpoint, tonic::transport::Error> {
    let keep_alive = if lane == Lane::Bulk { KEEP_ALIVE_BULK } else { KEEP_ALIVE };
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(keep_alive)
        .keep_alive_timeout(keep_alive)
        .keep_alive_while_idle(true)
        // A whole chunk or request fits without waiting for the other side's permission.
        .initial_stream_window_size(4 * 1024 * 1024)
        .initial_connection_window_size(8 * 1024 * 1024);
    Ok(endpoint)
}
