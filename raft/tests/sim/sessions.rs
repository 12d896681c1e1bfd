//! Each simulated node opens a session and renews it. From the renewals, the other nodes infer
//! which entries it has on disk. The node's disk is occasionally copied, for a later rollback.

use crate::disk::random;
use crate::runtime::SimRuntime;
use crate::world::World;
use labkeeper_machine::{LogCommand, Reply};
use labkeeper_model::{LeaseTerms, LogIndex, NodeId, SessionId};
use openraft_rt::AsyncRuntime as _;
use std::time::Duration;

/// Much shorter than the default terms, because a whole run lasts only a few seconds.
const TERMS: LeaseTerms = LeaseTerms {
    renew: Duration::from_millis(50),
    lease: Duration::from_millis(250),
    guard: Duration::from_millis(50),
    drift_ppm: 10_000,
};

/// A node's own view of its session.
struct HeldSession {
    session: SessionId,
    seq: u64,
    /// The log entry of the last acknowledged opening or renewal.
    last_acknowledged: LogIndex,
    /// The boot in which the node opened the session.
    boot: u64,
}

impl World {
    pub(crate) async fn maintain_session(self, id: u64, node_id: NodeId) {
        let mut held: Option<HeldSession> = None;
        while self.is_running() {
            SimRuntime::sleep(TERMS.renew).await;
            let boot = self.disks.lock()[&id].boot();
            let node = self.network.lock().nodes.get(&id).cloned();
            let (Some(node), Some(replica)) = (node, self.replicas.lock().get(&id).cloned()) else {
                continue;
            };
            if random(20) == 0 {
                let copy = self.disks.lock()[&id].copy();
                // Keep the first copy until it is used, so that it becomes outdated.
                self.copies.lock().entry(id).or_insert(copy);
            }
            held = held.filter(|held| held.boot == boot);
            let stored = node
                .watch_log_progress()
                .get()
                .and_then(|point| point.last_log_id)
                .map_or(0, |last| last.index);
            let command = match &held {
                Some(held) if stored < held.last_acknowledged => continue,
                Some(held) => LogCommand::RenewSession {
                    node: node_id,
                    session: held.session,
                    seq: held.seq + 1,
                },
                None => {
                    let after = replica.read(|machine| {
                        machine
                            .session(node_id)
                            .map_or(SessionId(0), |session| session.id)
                    });
                    LogCommand::OpenSession {
                        node: node_id,
                        after,
                        terms: TERMS,
                    }
                }
            };
            held = match self.propose(command).await {
                Some(proposed) => match (proposed.reply, held) {
                    (Ok(Reply::Session(session)), _) => Some(HeldSession {
                        session,
                        seq: 0,
                        last_acknowledged: proposed.log_index,
                        boot,
                    }),
                    (Ok(Reply::Done), Some(held)) => Some(HeldSession {
                        seq: held.seq + 1,
                        last_acknowledged: proposed.log_index,
                        ..held
                    }),
                    _ => None,
                },
                // The proposal went to a node that is not the leader, or timed out.
                None => held.map(|held| HeldSession {
                    seq: held.seq + 1,
                    ..held
                }),
            };
        }
    }
}
