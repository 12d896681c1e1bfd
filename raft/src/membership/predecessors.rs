//! Keeps the nodes of a site that was given up from driving when they come back.
//!
//! Two of three that return together are a majority again, and know nothing of the site that has taken their place. So nodes tell each other
//! their sites' predecessors: at their start, before they drive, and from then on. A node that hears its own site named writes that down and
//! ends.

use super::call;
use crate::cluster::Cluster;
use futures::future::join_all;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use std::collections::BTreeSet;
use std::time::Duration;

/// How long a node may take to answer: a connection across a continent. A start waits so long for a machine that is off.
const ANSWER_MAX: Duration = Duration::from_secs(1);
/// Between two rounds. With [`ANSWER_MAX`], three rounds fit into the 10 s within which a node that returns is to be idle.
const AGAIN_AFTER: Duration = Duration::from_secs(2);

impl Cluster {
    /// Compares with members, seeds, and whoever is where a predecessor's nodes were. Says whether this node may go on.
    pub async fn compare_sites(&self, own_address: &str) -> bool {
        let mut addresses: BTreeSet<String> = self.shared.options.seeds.iter().cloned().collect();
        self.read(|machine| {
            addresses.extend(machine.nodes().values().map(|node| node.grpc.clone()));
            addresses.extend(machine.predecessors().iter().flat_map(|site| site.addresses.iter().cloned()));
        });
        addresses.remove(own_address);
        let request = &v1::CompareSitesRequest { predecessors: self.predecessors(), grpc: own_address.to_owned() };
        let compare = |address: String| async move {
            let Ok(mut peer) = self.peer(&address) else { return };
            if let Ok(answer) = call(&address, ANSWER_MAX, peer.compare_sites(request.clone())).await
                && self.believes_at(&address)
            {
                self.hear_of(&answer.predecessors, &address);
            }
        };
        join_all(addresses.into_iter().map(compare)).await;
        self.fault().is_none()
    }

    /// [`Cluster::compare_sites`], for as long as the node runs.
    pub async fn keep_comparing_sites(&self, own_address: &str) {
        loop {
            if self.identity().is_some() {
                self.compare_sites(own_address).await;
            }
            tokio::time::sleep(AGAIN_AFTER).await;
        }
    }

    /// Answers another node's [`Cluster::compare_sites`].
    #[must_use]
    pub fn serve_compare_sites(&self, request: &v1::CompareSitesRequest) -> v1::CompareSitesResponse {
        self.hear_of(&request.predecessors, &request.grpc);
        v1::CompareSitesResponse { predecessors: self.predecessors() }
    }

    /// A removed node still has a certificate, and may still be among the seeds.
    fn believes_at(&self, address: &str) -> bool {
        !self.keyring().is_members_only() || self.read(|machine| machine.nodes().values().any(|node| node.grpc == address))
    }

    fn predecessors(&self) -> Vec<Vec<u8>> {
        self.read(|machine| machine.predecessors().iter().map(|site| site.site_id.to_vec()).collect())
    }

    fn hear_of(&self, predecessors: &[Vec<u8>], address: &str) {
        if self.identity().is_some_and(|me| predecessors.iter().any(|site| *site == me.site_id)) {
            if let Err(error) = self.shared.dir.give_way_to(address) {
                tracing::warn!(%error, "that the site has gone on without this node cannot be written down");
            }
            self.give_up(ErrorCode::SiteSucceeded, &format!("the site has gone on without this node, at {address}"));
        }
    }
}
