//! Site membership: initializes the site, and admits, updates and removes nodes.
//!
//! A node's id is the index of the entry that admitted it. Indexes only grow, so an id is never
//! reused. The commands of one entry share its index. Therefore only the first admission in an
//! entry succeeds, and an entry cannot remove the node that it admitted. In both cases the
//! rejection asks the client to retry.
//!
//! A node is identified by its instance, a random id in its data directory. A node that has lost
//! its disk is therefore a different node, and needs a different name until the old one is removed.
//!
//! Voters and learners are not tracked here. The Raft layer manages its own membership.

use crate::Machine;
use crate::audit::AuditEvent;
use crate::cluster::feature_level::FeatureLevel;
use crate::log_command::NodeInfo;
use crate::reply::{Effect, Rejection, Reply};
use crate::text::{ACTOR_LEN_MAX, check_len, quoted, truncate};
use labkeeper_model::site::{PythonLink, PythonOptions, SiteSpec};
use labkeeper_model::{ErrorCode, Message, Name, NodeId, joined, msg};
use std::collections::{BTreeMap, BTreeSet};

/// The id of the node that initializes a site.
const FIRST_NODE: NodeId = NodeId(1);
/// Maximum number of nodes in a site. It is nine times the design target of seven nodes. The limit
/// reveals a host that keeps joining in a loop.
pub const NODES_MAX: usize = 64;
/// Maximum length of a node's address, in bytes. A host name has at most 253, and a URL adds the
/// scheme and the port.
const ADDRESS_LEN_MAX: usize = 300;
/// Maximum number of segments that a node lists. A node that reaches more should use `*`.
const REACH_MAX: usize = 1_000;
/// Maximum number of driver digests that a node lists. It allows for twenty versions of fifty
/// drivers, which take 34 kB.
pub const DRIVER_DIGESTS_MAX: usize = 1_000;

/// The members of the site, with the administrator's choices about them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Nodes {
    by_id: BTreeMap<NodeId, NodeInfo>,
    draining: BTreeSet<NodeId>,
    /// The names of the nodes that may vote; empty if all may.
    allowed_voters: BTreeSet<Name>,
}

impl Nodes {
    pub(crate) fn restore(
        by_id: BTreeMap<NodeId, NodeInfo>,
        draining: BTreeSet<NodeId>,
        allowed_voters: BTreeSet<Name>,
    ) -> Self {
        Self {
            by_id,
            draining,
            allowed_voters,
        }
    }

    pub(crate) fn by_id(&self) -> &BTreeMap<NodeId, NodeInfo> {
        &self.by_id
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&NodeId, &NodeInfo)> {
        self.by_id.iter()
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = &NodeId> {
        self.by_id.keys()
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &NodeInfo> + Clone {
        self.by_id.values()
    }

    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub(crate) fn contains(&self, id: NodeId) -> bool {
        self.by_id.contains_key(&id)
    }

    pub(crate) fn get(&self, id: NodeId) -> Option<&NodeInfo> {
        self.by_id.get(&id)
    }

    pub(crate) fn require(&self, id: NodeId) -> Result<&NodeInfo, Rejection> {
        self.get(id)
            .ok_or_else(|| Rejection::new(ErrorCode::UnknownNode, msg!(unknown_node, id)))
    }

    /// Returns a node's name, or a text with its id if the node is unknown or was removed.
    pub(crate) fn name(&self, id: NodeId) -> String {
        self.get(id)
            .map_or_else(|| format!("node {id}"), |node| node.name.to_string())
    }

    pub(crate) fn owner_name(&self, owner: Option<NodeId>) -> Message {
        owner.map_or_else(|| msg!(no_owner), |id| self.name(id).into())
    }

    pub(crate) fn by_name(&self, name: &str) -> Option<(NodeId, &NodeInfo)> {
        self.iter()
            .find(|(_, node)| node.name.as_str() == name)
            .map(|(id, node)| (*id, node))
    }

    /// Returns the member that has the same data directory as `node`.
    pub(super) fn id_of_instance(&self, node: &NodeInfo) -> Option<NodeId> {
        self.iter()
            .find(|(_, existing)| existing.instance == node.instance)
            .map(|(id, _)| *id)
    }

    /// Rejects the name if a node other than `own_id` already has it.
    fn check_name(&self, node: &NodeInfo, own_id: Option<NodeId>) -> Result<(), Rejection> {
        match self
            .by_name(node.name.as_str())
            .filter(|(id, _)| Some(*id) != own_id)
        {
            None => Ok(()),
            Some((id, _)) => Err(Rejection::new(
                ErrorCode::DuplicateNodeName,
                msg!(node_name_taken, id, node.name),
            )),
        }
    }

    pub(super) fn insert(&mut self, id: NodeId, node: NodeInfo) {
        self.by_id.insert(id, node);
    }

    /// The choice of voters stays, because it also applies to a node that takes the name later.
    fn remove(&mut self, id: NodeId) {
        self.by_id.remove(&id);
        self.draining.remove(&id);
    }

    pub(crate) fn draining(&self) -> &BTreeSet<NodeId> {
        &self.draining
    }

    pub(crate) fn is_draining(&self, id: NodeId) -> bool {
        self.draining.contains(&id)
    }

    /// Starts or ends a drain. Returns whether that is a change.
    pub(crate) fn set_draining(&mut self, id: NodeId, draining: bool) -> bool {
        if draining {
            self.draining.insert(id)
        } else {
            self.draining.remove(&id)
        }
    }

    pub(crate) const fn allowed_voters(&self) -> &BTreeSet<Name> {
        &self.allowed_voters
    }

    pub(super) fn allow_voters(&mut self, names: BTreeSet<Name>) {
        self.allowed_voters = names;
    }
}

impl Machine {
    pub(crate) fn initialize_site(
        &mut self,
        site_id: [u8; 16],
        node: NodeInfo,
        level: FeatureLevel,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        if self.site_id.is_some() {
            return Err(Rejection::new(
                ErrorCode::AlreadyInitialised,
                msg!(already_initialized),
            ));
        }
        check_node(&node)?;

        self.site_id = Some(site_id);
        self.feature_level = level;
        self.audit_node(
            &node,
            node.name.as_str(),
            msg!(site_initialized, FIRST_NODE),
        );
        self.put_node(FIRST_NODE, node, effects);
        Ok(Reply::Node(FIRST_NODE))
    }

    pub(crate) fn admit_node(
        &mut self,
        node: NodeInfo,
        level: FeatureLevel,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        check_node(&node)?;
        self.check_level_supported(node.name.as_str(), level)?;

        let existing_id = self.nodes.id_of_instance(&node);
        self.nodes.check_name(&node, existing_id)?;
        if let Some(id) = existing_id {
            self.change_node(id, node, effects);
            return Ok(Reply::Node(id));
        }

        let id = self.applied;
        if id <= FIRST_NODE.0 || self.nodes.contains(NodeId(id)) {
            return Err(Rejection::new(
                ErrorCode::MembershipChanging,
                msg!(entry_admitted_other_node, id),
            ));
        }
        if self.nodes.len() >= NODES_MAX {
            return Err(Rejection::new(
                ErrorCode::BadRequest,
                msg!(too_many_nodes, NODES_MAX),
            ));
        }

        self.audit_node(&node, node.name.as_str(), msg!(node_admitted, id));
        self.put_node(NodeId(id), node, effects);
        Ok(Reply::Node(NodeId(id)))
    }

    pub(crate) fn update_node(
        &mut self,
        id: NodeId,
        node: NodeInfo,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        check_node(&node)?;
        let existing = self.nodes.require(id)?;
        if existing.instance != node.instance {
            let message = msg!(other_data_directory, id, existing.name);
            return Err(Rejection::new(ErrorCode::DuplicateNodeName, message));
        }

        self.nodes.check_name(&node, Some(id))?;
        self.change_node(id, node, effects);
        Ok(Reply::Done)
    }

    pub(crate) fn remove_node(
        &mut self,
        id: NodeId,
        actor: &str,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        check_len("the actor", actor, ACTOR_LEN_MAX)?;
        let node = self.nodes.require(id)?;
        if self.nodes.len() == 1 {
            return Err(Rejection::new(
                ErrorCode::LastVoter,
                msg!(only_node, node.name),
            ));
        }
        if id == NodeId(self.applied) {
            let message = msg!(node_just_admitted, node.name);
            return Err(Rejection::new(ErrorCode::MembershipChanging, message));
        }

        let node = node.clone();
        self.audit_node(&node, actor, msg!(node_removed, id));
        self.nodes.remove(id);
        self.keys
            .remove_node(&self.context(), &self.nodes, id, &mut self.audit);
        self.access.programs.forget_node(id);
        self.paths.drop_unconfigured(&self.site, &self.nodes);
        self.reach.forget_node(id);

        // A live session stays until it ends or expires, because the process may still be
        // controlling its segments.
        self.sessions.forget_ended(id);

        effects.push(Effect::NodesChanged);
        self.review_placement(effects);
        Ok(Reply::Done)
    }

    /// Returns a Python driver that a segment needs and a node lacks. Drivers with a host link run
    /// on another computer and do not count.
    pub fn missing_driver(&self, node: NodeId, segment: &str) -> Option<&PythonOptions> {
        missing_driver(&self.site, self.nodes.get(node)?, segment)
    }

    /// Stores the information that a node publishes about itself. Does nothing if it is unchanged.
    fn change_node(&mut self, id: NodeId, node: NodeInfo, effects: &mut Vec<Effect>) {
        let Some(existing) = self.nodes.get(id).filter(|existing| **existing != node) else {
            return;
        };

        let detail = describe_changes(existing, &node);
        self.audit_node(&node, node.name.as_str(), detail);
        self.put_node(id, node, effects);
    }

    fn put_node(&mut self, id: NodeId, node: NodeInfo, effects: &mut Vec<Effect>) {
        self.nodes.insert(id, node);
        effects.push(Effect::NodesChanged);
        self.review_placement(effects);
    }

    fn audit_node(&mut self, node: &NodeInfo, actor: &str, detail: Message) {
        self.write_audit(AuditEvent {
            actor,
            action: "node",
            target: node.name.as_str(),
            detail,
            reason: "",
        });
    }
}

/// Validates a node's addresses, driver digests and reach list.
fn check_node(node: &NodeInfo) -> Result<(), Rejection> {
    for (label, address) in [("the gRPC address", &node.grpc), ("the URL", &node.http)] {
        if address.is_empty() {
            return Err(Rejection::new(
                ErrorCode::BadRequest,
                msg!(node_address_empty, label, node.name),
            ));
        }
        check_len(label, address, ADDRESS_LEN_MAX)?;
    }

    let has_valid_digests = node.driver_digests.len() <= DRIVER_DIGESTS_MAX
        && node
            .driver_digests
            .iter()
            .all(|digest| PythonOptions::is_digest(digest));
    if !has_valid_digests {
        return Err(Rejection::new(
            ErrorCode::BadRequest,
            msg!(invalid_driver_digests, node.name, DRIVER_DIGESTS_MAX),
        ));
    }

    if node.reach.len() > REACH_MAX {
        return Err(Rejection::new(
            ErrorCode::BadRequest,
            msg!(reach_too_long, node.name, REACH_MAX),
        ));
    }

    match node
        .reach
        .iter()
        .find(|segment| *segment != "*" && Name::new(segment).is_err())
    {
        None => Ok(()),
        Some(segment) => {
            let segment = quoted(&truncate(segment.clone(), 100));
            Err(Rejection::new(
                ErrorCode::BadRequest,
                msg!(invalid_reach, node.name, segment),
            ))
        }
    }
}

/// Describes the differences, for the audit log.
fn describe_changes(old: &NodeInfo, new: &NodeInfo) -> Message {
    let old_reach = old.reach.join(" ");
    let new_reach = new.reach.join(" ");
    let fields = [
        ("name", old.name.as_str(), new.name.as_str()),
        ("grpc", &old.grpc, &new.grpc),
        ("http", &old.http, &new.http),
        ("reach", &old_reach, &new_reach),
    ];

    let changed = fields.into_iter().filter(|(_, old, new)| old != new);
    let drivers = [("installed", new, old), ("removed", old, new)]
        .into_iter()
        .filter_map(|(change, present_in, absent_from)| {
            let mut digests = present_in
                .driver_digests
                .difference(&absent_from.driver_digests);
            let first = digests.next()?;
            let more = digests.count();
            Some(if more == 0 {
                msg!(driver_code_changed, change, first)
            } else {
                msg!(more_driver_code_changed, change, first, more)
            })
        });

    Message::join(
        changed
            .map(|(label, old, new)| joined!(label, ": ", old, " -> ", new))
            .chain(drivers),
        "; ",
    )
}

pub(crate) fn missing_driver<'s>(
    site: &'s SiteSpec,
    node: &NodeInfo,
    segment: &str,
) -> Option<&'s PythonOptions> {
    site.devices
        .values()
        .filter(|device| device.segment.as_str() == segment)
        .filter_map(|device| device.python.as_ref())
        .filter(|python| python.link != PythonLink::Host)
        .find(|python| !node.driver_digests.contains(&python.digest))
}
