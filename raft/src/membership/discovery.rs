//! Queries other nodes to discover members whose addresses have changed, and to detect that this
//! node has been removed from the site.

use super::call_with_timeout;
use crate::cluster::Cluster;
use labkeeper_model::NodeId;
use labkeeper_proto::convert::uuid_text;
use labkeeper_proto::v1;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Timeout for a seed's response. It is long enough for a connection across a continent.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

impl Cluster {
    /// Queries the nodes at the seed addresses, and uses those addresses for any members of this
    /// site that it finds. Call it when the node has no leader. If all nodes have moved at once,
    /// every address in the log is stale, and the log cannot be updated without a leader.
    pub async fn discover_members(&self, seeds: &[String]) {
        futures::future::join_all(seeds.iter().map(|seed| self.query_seed(seed))).await;
    }

    /// Returns the first seed address at which another node responds and reports that it belongs to
    /// a site.
    pub async fn seed_with_a_site(&self) -> Option<String> {
        self.refuse_in_rehearsal().ok()?;

        for seed in &self.shared.options.seeds {
            let Ok(mut peer) = self.peer(seed) else {
                continue;
            };
            let state = call_with_timeout(
                seed,
                RESPONSE_TIMEOUT,
                peer.get_node_state(v1::GetNodeStateRequest {}),
            )
            .await;
            let is_other_member = state.is_ok_and(|state| {
                !state.site_id.is_empty() && state.instance != uuid_text(self.instance())
            });
            if is_other_member {
                return Some(seed.clone());
            }
        }
        None
    }

    async fn query_seed(&self, seed: &str) {
        let Ok(mut peer) = self.peer(seed) else {
            return;
        };
        let Ok(state) = call_with_timeout(
            seed,
            RESPONSE_TIMEOUT,
            peer.get_node_state(v1::GetNodeStateRequest {}),
        )
        .await
        else {
            return;
        };
        let Some(me) = self
            .identity()
            .filter(|me| uuid_text(me.site_id) == state.site_id)
        else {
            return;
        };

        // A node that treats this one as unauthenticated does not report its id.
        let is_other_member = state.node_id != 0 && state.node_id != me.node_id.0;
        if is_other_member && self.address_of(NodeId(state.node_id)).as_deref() != Some(seed) {
            tracing::info!(
                node = state.node_id,
                seed,
                "discovered a new address for a member of the site"
            );
            self.shared.addresses.insert(NodeId(state.node_id), seed);
        }

        self.check_for_removal(&state);
    }

    /// Checks another node's reported state for evidence that this node has been removed.
    pub fn check_for_removal(&self, state: &v1::GetNodeStateResponse) {
        let Some(me) = self
            .identity()
            .filter(|me| uuid_text(me.site_id) == state.site_id)
        else {
            return;
        };

        // A node's id is the index of the entry that admitted it. A peer that has applied that
        // entry and does not list the node has applied its removal.
        let has_applied_admission =
            !state.members.is_empty() && state.applied_index >= me.node_id.0;
        if has_applied_admission && !state.members.contains(&me.node_id.0) {
            self.shared.removed.store(true, Ordering::Relaxed);
        }
    }

    /// Returns whether the site has removed this node. A removed node can never return under the
    /// same id.
    pub fn is_removed(&self) -> bool {
        let is_removed_in_state = || {
            let Some(me) = self.identity() else {
                return false;
            };
            self.read(|machine| {
                machine.site_id().is_some()
                    && machine.applied() >= me.node_id.0
                    && !machine.nodes().contains_key(&me.node_id)
            })
        };
        self.shared.removed.load(Ordering::Relaxed) || is_removed_in_state()
    }
}
