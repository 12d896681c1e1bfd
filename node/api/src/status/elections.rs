//! Records this node's elections. The Raft log shows the takeovers after a failure, but not how
//! long the cluster had no leader.

use labkeeper_host::clock;
use labkeeper_proto::v1;
use labkeeper_raft::{Cluster, Role};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;

/// The last election that this node won, and the number of leader changes that it has seen.
#[derive(Debug, Default)]
pub struct Elections {
    last_won: Mutex<Option<v1::Election>>,
    /// Counts every leader that this node has seen after the first.
    pub(crate) leader_changes: Counter,
}

impl Elections {
    pub(super) fn last(&self) -> Option<v1::Election> {
        *self.last_won.lock()
    }

    /// Records elections until Raft shuts down.
    pub async fn watch(&self, cluster: &Cluster) {
        let mut changes = cluster.status_changes();
        let mut term = changes.borrow().term;
        let mut started = None;
        let mut leader = changes.borrow().leader;

        while changes.changed().await.is_ok() {
            let status = changes.borrow_and_update().clone();
            let now = clock::now().as_millis();
            if status
                .leader
                .is_some_and(|new| leader.replace(new).is_some_and(|former| former != new))
            {
                self.leader_changes.inc();
            }

            // The winner of a term is the node that started its election.
            if status.term != term {
                term = status.term;
                started = Some(now);
            }

            if let Some(called_unix_ms) = started.take_if(|_| status.role == Role::Leader) {
                *self.last_won.lock() = Some(v1::Election {
                    term,
                    called_unix_ms,
                    won_unix_ms: now,
                });
            }
        }
    }
}
