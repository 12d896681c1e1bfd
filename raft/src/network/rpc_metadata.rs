//! The gRPC metadata of every Raft call: the site, the target node, the caller's id and address,
//! and the index that the target is known to have stored.
//!
//! A node that restarts with a new address may be needed for the quorum that would replicate that
//! address. Each call therefore carries the caller's address, and the receiver prefers it to the
//! replicated one. A wrong address is harmless, because a node rejects calls that are meant for
//! another node.

use crate::network::errors::to_status;
use crate::store::data_dir::Identity;
use labkeeper_model::{ErrorCode, NodeId};
use labkeeper_proto::convert::uuid_text;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};
use tonic::service::Interceptor;
use tonic::{Request, Status};

const SITE: &str = "labkeeper-site";
const TO: &str = "labkeeper-to";
const FROM: &str = "labkeeper-from";
const FROM_ADDRESS: &str = "labkeeper-from-address";
/// Present in request and response headers if the node supports `v1::Part` and `v1::Arrived`.
/// Version 0.1 does not send it.
const PARTS: &str = "labkeeper-parts";
const DURABLE_INDEX: &str = "labkeeper-kept";
const REGISTERED_ADDRESS: &str = "labkeeper-kept-at";

/// The address that each node announced in its last call, and this node's own address.
#[derive(Clone, Default)]
pub(crate) struct AddressBook {
    peers: Arc<Mutex<BTreeMap<NodeId, String>>>,
    own: Arc<Mutex<Option<MetadataValue<Ascii>>>>,
}

impl AddressBook {
    /// Sets the address that this node announces in its calls.
    pub(crate) fn announce(&self, address: &str) {
        *self.own.lock() = address.parse().ok();
    }

    /// Returns whether this node announces the given address.
    pub(crate) fn is_own(&self, address: &str) -> bool {
        self.own.lock().as_ref().is_some_and(|own| own == address)
    }

    /// Returns the address that a node last announced or was discovered at.
    pub(crate) fn get(&self, id: NodeId) -> Option<String> {
        self.peers.lock().get(&id).cloned()
    }

    /// Records the address at which a member was discovered.
    pub(crate) fn insert(&self, id: NodeId, address: &str) {
        self.peers.lock().insert(id, address.to_owned());
    }

    /// Records the address that a caller announces. Calls from non-members are ignored, so only
    /// members' addresses are stored.
    pub(crate) fn learn(&self, metadata: &MetadataMap, is_member: impl Fn(u64) -> bool) {
        let header = |key| metadata.get(key).and_then(|value| value.to_str().ok());
        let from = header(FROM)
            .and_then(|id| id.parse().ok())
            .filter(|id| is_member(*id));

        if let (Some(id), Some(address)) = (from, header(FROM_ADDRESS)) {
            let mut peers = self.peers.lock();
            if peers
                .get(&NodeId(id))
                .is_none_or(|cached| cached != address)
            {
                peers.insert(NodeId(id), address.to_owned());
            }
        }
    }
}

/// An interceptor that adds the metadata to each outgoing call.
#[derive(Clone)]
pub(crate) struct RpcMetadata {
    site: MetadataValue<Ascii>,
    to: MetadataValue<Ascii>,
    from: MetadataValue<Ascii>,
    from_address: Option<MetadataValue<Ascii>>,
    durable_index: MetadataValue<Ascii>,
    registered_address: Option<MetadataValue<Ascii>>,
}

/// The caller's knowledge of the target node's log, which the target uses to detect a disk
/// rollback.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ExpectedLog {
    /// The index up to which the target is known to have stored the log, or 0 if it is unknown.
    pub(crate) entry: u64,
    /// The target's address in the replicated state.
    pub(crate) address: String,
}

impl RpcMetadata {
    pub(crate) fn new(
        me: Identity,
        addresses: &AddressBook,
        to: NodeId,
        expected_log: &ExpectedLog,
    ) -> Self {
        let site = uuid_text(me.site_id)
            .parse()
            .unwrap_or_else(|_| MetadataValue::from_static(""));
        let from_address = addresses.own.lock().clone();
        let registered_address = expected_log.address.parse().ok();
        Self {
            site,
            to: to.0.into(),
            from: me.node_id.0.into(),
            from_address,
            durable_index: expected_log.entry.into(),
            registered_address,
        }
    }
}

impl Interceptor for RpcMetadata {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let metadata = request.metadata_mut();
        metadata.insert(SITE, self.site.clone());
        metadata.insert(TO, self.to.clone());
        metadata.insert(FROM, self.from.clone());
        metadata.insert(DURABLE_INDEX, self.durable_index.clone());
        if let Some(address) = &self.registered_address {
            metadata.insert(REGISTERED_ADDRESS, address.clone());
        }
        if let Some(address) = &self.from_address {
            metadata.insert(FROM_ADDRESS, address.clone());
        }
        announce_parts_support(metadata);

        Ok(request)
    }
}

/// Adds the header that announces support for split messages.
pub(crate) fn announce_parts_support(metadata: &mut MetadataMap) {
    metadata.insert(PARTS, MetadataValue::from_static("1"));
}

/// Returns whether the other node supports split messages.
pub(crate) fn supports_parts(metadata: &MetadataMap) -> bool {
    metadata.contains_key(PARTS)
}

/// Reads the caller's knowledge of this node's log.
pub(crate) fn read_expected_log(metadata: &MetadataMap) -> ExpectedLog {
    let header = |key| metadata.get(key).and_then(|value| value.to_str().ok());
    let entry = header(DURABLE_INDEX)
        .and_then(|entry| entry.parse().ok())
        .unwrap_or(0);
    ExpectedLog {
        entry,
        address: header(REGISTERED_ADDRESS).unwrap_or_default().to_owned(),
    }
}

/// Rejects a call that comes from another site or is meant for another node.
pub(crate) fn check_target(metadata: &MetadataMap, me: Identity) -> Result<(), Status> {
    let header = |key| metadata.get(key).and_then(|value| value.to_str().ok());
    if header(SITE) != Some(uuid_text(me.site_id).as_str()) {
        return Err(to_status(
            ErrorCode::OtherSite,
            "this node belongs to another site",
        ));
    }
    if header(TO) != Some(me.node_id.to_string().as_str()) {
        return Err(to_status(
            ErrorCode::UnknownNode,
            "another node has this address now",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::errors::from_status;
    use labkeeper_model::NodeId;

    fn metadata_for(site: u8, to: NodeId) -> RpcMetadata {
        RpcMetadata::new(
            Identity {
                node_id: NodeId(3),
                site_id: [site; 16],
            },
            &AddressBook::default(),
            to,
            &ExpectedLog::default(),
        )
    }

    fn rejection_code(interceptor: Option<RpcMetadata>, me: Identity) -> Option<ErrorCode> {
        let mut request = Request::new(());
        if let Some(mut interceptor) = interceptor {
            request = interceptor
                .call(request)
                .expect("the interceptor never fails");
        }
        check_target(request.metadata(), me)
            .err()
            .and_then(|status| from_status(&status))
            .map(|(code, _)| code)
    }

    #[test]
    fn only_calls_for_this_site_and_node_are_accepted() {
        let me = Identity {
            node_id: NodeId(7),
            site_id: [1; 16],
        };
        assert_eq!(rejection_code(Some(metadata_for(1, NodeId(7))), me), None);
        assert_eq!(
            rejection_code(Some(metadata_for(2, NodeId(7))), me),
            Some(ErrorCode::OtherSite)
        );
        assert_eq!(
            rejection_code(Some(metadata_for(1, NodeId(8))), me),
            Some(ErrorCode::UnknownNode)
        );
        assert_eq!(rejection_code(None, me), Some(ErrorCode::OtherSite));
    }

    #[test]
    fn addresses_are_learned_only_from_members() {
        let sender = AddressBook::default();
        let receiver = AddressBook::default();
        sender.announce("10.0.0.9:7400");
        let me = Identity {
            node_id: NodeId(3),
            site_id: [1; 16],
        };
        let request = RpcMetadata::new(me, &sender, NodeId(7), &ExpectedLog::default())
            .call(Request::new(()))
            .expect("the interceptor never fails");
        receiver.learn(request.metadata(), |id| id != 3);
        assert_eq!(receiver.get(NodeId(3)), None);
        receiver.learn(request.metadata(), |id| id == 3);
        assert_eq!(receiver.get(NodeId(3)).as_deref(), Some("10.0.0.9:7400"));
    }
}
