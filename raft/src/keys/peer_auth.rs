//! Authorizes calls to `RaftService` and `PeerService` once the site has keys. A caller needs a
//! certificate from the site's CA, and must not have been removed. This rule also accepts a node
//! that joined while this node was offline.
//!
//! Heartbeats must not wait for the state lock, so calls are checked against a [`MemberList`] that
//! is copied from the state. A stream outlives the check of its call. Accepted connections are
//! therefore tracked, and are closed when they would fail the check.

use crate::cluster::Cluster;
use crate::error::ClusterError;
use crate::network::errors::to_status;
use labkeeper_keys::{ConnectionInfo, Transport};
use labkeeper_machine::cluster::keys::{Hash, KeyStage};
use labkeeper_model::{ErrorCode, LogIndex, NodeId};
use labkeeper_proto::v1;
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet};
use tonic::Status;

/// The calls that are open to unauthenticated clients. Their handlers decide how much to reveal.
const UNAUTHENTICATED_CALLS: [&str; 4] = [
    "/labkeeper.v1.PeerService/Admit",
    "/labkeeper.v1.PeerService/FetchKeys",
    "/labkeeper.v1.PeerService/GetNodeState",
    // A restored copy of the site has a different CA, or looks like a removed node. It gets a
    // response, but is not trusted.
    "/labkeeper.v1.PeerService/CompareSites",
];

#[derive(Default)]
pub(crate) struct PeerAuth {
    member_list: RwLock<MemberList>,
    /// One element for each accepted connection that is still open.
    connections: Mutex<Vec<ConnectionInfo>>,
}

/// A recent copy of the site's membership.
#[derive(Default)]
struct MemberList {
    applied: LogIndex,
    /// Includes nodes that are only in the Raft membership, because a leader that removes itself
    /// stays leader until another node takes over.
    members: BTreeSet<NodeId>,
    /// Whether the site accepts only members while this node's keyring has not reached that step of
    /// the key change. This happens when the node has lost its keys.
    keys_behind: bool,
    /// The registered key of each node. It is set during a CA rotation and while `keys_behind` is
    /// set. Pinning is needed because an attacker may be able to sign with the old CA. It is
    /// possible because no node joins during a rotation.
    pinned: Option<BTreeMap<NodeId, Hash>>,
}

impl Cluster {
    /// Authorizes a call to `RaftService` or `PeerService`, identified by its gRPC path.
    pub fn authorize_peer_call(
        &self,
        connection: &ConnectionInfo,
        path: &str,
    ) -> Result<(), Status> {
        if UNAUTHENTICATED_CALLS.contains(&path) {
            return Ok(());
        }

        self.authorize_connection(connection)
            .map_err(|(code, reason)| to_status(code, reason))?;
        // Raft calls are exempt from key pinning: this node's member list may be stale, and only
        // replication can update it.
        if !path.starts_with("/labkeeper.v1.RaftService/") && !self.matches_pinned_key(connection) {
            return Err(to_status(
                ErrorCode::MembersOnly,
                "the site is rotating its CA, and the caller's key is not registered",
            ));
        }

        if connection.mark_as_peer() {
            self.shared
                .peer_auth
                .connections
                .lock()
                .push(connection.clone());
        }
        Ok(())
    }

    /// Returns whether a connection is authenticated as a current member of the site.
    pub fn is_member(&self, connection: &ConnectionInfo) -> bool {
        self.check_member(connection).is_ok() && self.matches_pinned_key(connection)
    }

    /// Returns whether to trust a caller's claim that this site has been replaced.
    pub fn trusts_caller(&self, connection: &ConnectionInfo) -> bool {
        self.authorize_connection(connection).is_ok()
    }

    /// Filters this node's state down to the fields that the caller may see. An unauthenticated
    /// client gets only the site id. A removed node gets enough to detect that it was removed.
    pub fn filter_state_for(
        &self,
        connection: &ConnectionInfo,
        state: v1::GetNodeStateResponse,
    ) -> v1::GetNodeStateResponse {
        match self.authorize_connection(connection) {
            Ok(()) => state,
            Err((ErrorCode::NodeRemoved, _)) => {
                let v1::GetNodeStateResponse {
                    site_id,
                    node_id,
                    members,
                    applied_index,
                    ..
                } = state;
                v1::GetNodeStateResponse {
                    site_id,
                    node_id,
                    members,
                    applied_index,
                    ..Default::default()
                }
            }
            Err(_) => v1::GetNodeStateResponse {
                site_id: state.site_id,
                ..Default::default()
            },
        }
    }

    /// Returns the site's keys to a caller that holds a node key registered in the log. A
    /// certificate is not enough, because an attacker who has stolen a node can sign any
    /// certificate.
    ///
    /// # Errors
    /// Fails if the caller's key is not registered, or if this node has no keys.
    pub fn keys_for(&self, connection: &ConnectionInfo) -> Result<v1::SiteKeys, ClusterError> {
        let is_registered = connection.key.is_some_and(|key| {
            self.read(|machine| {
                let node_keys = &machine.keys().node_keys;
                node_keys.values().any(|pinned_key| *pinned_key == key.0)
            })
        });
        if !is_registered {
            return Err(ClusterError::Remote {
                code: ErrorCode::MembersOnly,
                message: "the caller's key is not registered for any node".into(),
            });
        }

        Ok(self.keyring().export_site_keys()?)
    }

    /// Refreshes the member list from the state, and closes the connections that it does not
    /// authorize.
    pub(super) fn refresh_member_list(&self) {
        let status = self.status();
        let member_list = self.read(|machine| {
            let keys = machine.keys();
            let keys_behind = keys.is_secured() && keys.step > self.keyring().step();
            MemberList {
                // Before the entry that initializes the site, even the first node is not in the
                // state.
                applied: if machine.site_id().is_some() {
                    machine.applied()
                } else {
                    0
                },
                members: machine
                    .nodes()
                    .keys()
                    .chain(&status.voters)
                    .chain(&status.learners)
                    .copied()
                    .collect(),
                keys_behind,
                pinned: (keys.stage > KeyStage::Secure || keys_behind)
                    .then(|| keys.node_keys.clone()),
            }
        });
        *self.shared.peer_auth.member_list.write() = member_list;

        self.shared
            .peer_auth
            .connections
            .lock()
            .retain(|connection| {
                if self.authorize_connection(connection).is_err() {
                    connection.close();
                }
                !connection.is_closed()
            });
    }

    fn authorize_connection(
        &self,
        connection: &ConnectionInfo,
    ) -> Result<(), (ErrorCode, &'static str)> {
        let members_only = self.keyring().is_members_only()
            || self.shared.peer_auth.member_list.read().keys_behind;
        if members_only {
            self.check_member(connection)
        } else {
            Ok(())
        }
    }

    fn matches_pinned_key(&self, connection: &ConnectionInfo) -> bool {
        let member_list = self.shared.peer_auth.member_list.read();
        let (Some(pinned), Transport::Member(id)) = (&member_list.pinned, &connection.transport)
        else {
            return true;
        };

        match pinned.get(id) {
            Some(pinned_key) => connection.key.is_some_and(|key| key.0 == *pinned_key),
            None => member_list.members.contains(id),
        }
    }

    fn check_member(&self, connection: &ConnectionInfo) -> Result<(), (ErrorCode, &'static str)> {
        let reason = match connection.transport {
            Transport::Member(id)
                if connection
                    .authority
                    .is_some_and(|authority| self.keyring().trusts(authority)) =>
            {
                let member_list = self.shared.peer_auth.member_list.read();
                // A node's id is the index of the entry that admitted it.
                let is_removed =
                    id <= NodeId(member_list.applied) && !member_list.members.contains(&id);
                return if is_removed {
                    Err((
                        ErrorCode::NodeRemoved,
                        "the calling node has been removed from the site",
                    ))
                } else {
                    Ok(())
                };
            }
            Transport::Plaintext => {
                "this call is restricted to the site's nodes, and was made without TLS"
            }
            _ if connection.key.is_some() => {
                "this call is restricted to the site's nodes, and the caller's certificate is not from the site's CA"
            }
            _ => {
                "this call is restricted to the site's nodes, and was made without a client certificate"
            }
        };
        Err((ErrorCode::MembersOnly, reason))
    }
}
