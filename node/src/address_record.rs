//! Keeps the site's record of this node's address correct while the node runs.
//!
//! A clone of this node announces its own address at its start, and can commit it before it exits
//! as a duplicate. The other nodes would then look for this node's values and history at an address
//! where nothing responds.

use labkeeper_field::lease::handle::LeaseHandle;
use labkeeper_machine::log_command::NodeInfo;
use labkeeper_model::NodeId;
use labkeeper_raft::{Cluster, ClusterError};
use std::time::Duration;
use tokio::time::sleep;

/// The pause between two checks. The nodes probe each other at the same rate.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Announces this node again whenever the site records another address for it. Returns only if the
/// site rejects the announcement, because a repetition would be rejected too.
pub(crate) async fn keep_correct(
    cluster: &Cluster,
    id: NodeId,
    me: &NodeInfo,
    lease: &LeaseHandle,
) {
    let session = lease.session();

    loop {
        sleep(CHECK_INTERVAL).await;

        // Of two processes with one identity, the one with the session stays.
        if session.borrow().is_none() {
            continue;
        }

        let recorded = cluster.read(|machine| Some(machine.nodes().get(&id)?.grpc.clone()));
        let Some(recorded) = recorded.filter(|recorded| *recorded != me.grpc) else {
            continue;
        };

        match cluster.announce(me.clone()).await {
            Ok(()) => {
                tracing::warn!(
                    recorded,
                    "corrected the site's record of this node's address; a clone of this node may have run there"
                );
            }
            Err(ClusterError::Rejected(rejection)) => {
                tracing::warn!(recorded, %rejection, "the site keeps a wrong address for this node");
                return;
            }
            Err(error) => tracing::debug!(%error, "this node's address was not announced yet"),
        }
    }
}
