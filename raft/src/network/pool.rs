//! A pool of shared connections to other nodes. A connection is opened on first use, and reopened
//! after it breaks.

use labkeeper_keys::{Keyring, Route};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tonic::transport::{Channel, Endpoint};

/// The purpose of a connection. Each lane to a node uses its own connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    /// Log replication.
    Append,
    /// Votes, heartbeats and leadership transfers.
    Heartbeat,
    Snapshot,
    /// Node-to-node calls that are not part of Raft.
    Peer,
    /// Large commands that are forwarded to the leader.
    Bulk,
    /// Reads that are forwarded to the owner of a segment.
    Clients,
}

/// Maximum number of pooled connections. Seven nodes with six lanes need 42. Replaced nodes and
/// changed addresses may add five times as many. The pool is then cleared, and connections are
/// reopened on demand.
const CHANNELS_MAX: usize = 256;
/// Timeout for opening a connection. It allows ten round trips across a continent. Between nearby
/// nodes, connecting takes far less than an election timeout.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The keep-alive interval of an idle connection. The connection is closed if a ping gets no
/// response within the same time.
const KEEP_ALIVE: Duration = Duration::from_secs(2);
/// The keep-alive interval and timeout of the bulk lane. On that lane a ping may wait behind a
/// megabyte, which is the amount that the receiver's flow control admits without an
/// acknowledgement.
const KEEP_ALIVE_BULK: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub(crate) struct Pool {
    keyring: Keyring,
    state: Arc<Mutex<PoolState>>,
}

#[derive(Default)]
struct PoolState {
    /// The key change step at which the connections were opened, and whether they use TLS. Both are
    /// needed, because a joining node can get keys without a change of step.
    keys: (u64, bool),
    channels: BTreeMap<(String, Lane), Channel>,
}

impl Pool {
    pub(crate) fn new(keyring: Keyring) -> Self {
        Self {
            keyring,
            state: Arc::default(),
        }
    }

    /// Returns the connection for an address and a lane. Must be called inside a tokio runtime,
    /// which then drives the connection.
    pub(crate) fn channel(
        &self,
        address: &str,
        lane: Lane,
    ) -> Result<Channel, tonic::transport::Error> {
        let key = (address.to_owned(), lane);
        let PoolState { keys, channels } = &mut *self.state.lock();
        let current_keys = (self.keyring.step(), self.keyring.peer_tls().is_some());
        if *keys != current_keys {
            *keys = current_keys;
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

/// Builds the connection settings for a lane.
pub(crate) fn endpoint(address: &str, lane: Lane) -> Result<Endpoint, tonic::transport::Error> {
    let keep_alive = if lane == Lane::Bulk {
        KEEP_ALIVE_BULK
    } else {
        KEEP_ALIVE
    };
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(keep_alive)
        .keep_alive_timeout(keep_alive)
        .keep_alive_while_idle(true)
        // A whole chunk or request fits into the HTTP/2 window, so it does not wait for flow
        // control.
        .initial_stream_window_size(4 * 1024 * 1024)
        .initial_connection_window_size(8 * 1024 * 1024);
    Ok(endpoint)
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_keys::Policy;
    use labkeeper_model::NodeId;
    use labkeeper_model::Timestamp;

    #[tokio::test]
    async fn connections_without_tls_are_dropped_when_the_node_gets_keys() {
        let dir = tempfile::tempdir().expect("a directory");
        let keyring = Keyring::open(dir.path(), vec![]).expect("a key");
        let pool = Pool::new(keyring.clone());
        // No connection is made before the first call.
        pool.channel("127.0.0.1:1", Lane::Peer).expect("an address");
        let authorities = vec![keyring.generate_ca().expect("the write succeeds")];
        keyring
            .apply_policy(
                &Policy {
                    step: 0,
                    authorities,
                    speaks_tls: true,
                    members_only: true,
                },
                [1; 16],
                NodeId(5),
                Timestamp(0),
            )
            .expect("the write succeeds");
        pool.channel("127.0.0.1:1", Lane::Append)
            .expect("an address");
        assert_eq!(
            pool.state
                .lock()
                .channels
                .keys()
                .map(|(_, lane)| *lane)
                .collect::<Vec<_>>(),
            [Lane::Append]
        );
    }
}
