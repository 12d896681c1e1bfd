//! Read-only accessors for the state. They change nothing, and copy only small values.

use crate::Machine;
use crate::invariant::ViolationLog;
use crate::log_command::NodeInfo;
use crate::ownership::NodeLoads;
use crate::ownership::placement::{Placement, candidates};
use crate::state::{
    AuditEntry, Drift, Hold, Ownership, Quarantine, Session, Setpoint, TagCommand, TakeoverRecord,
};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{CommandId, Epoch, LogIndex, Name, NodeId, SessionId, TagPath, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;

impl Machine {
    /// Returns the index of the last applied entry.
    pub fn applied(&self) -> LogIndex {
        self.applied
    }

    /// Returns the site time: the latest timestamp of any entry, unless a correction has set it
    /// back.
    pub fn time(&self) -> Timestamp {
        self.time
    }

    /// Returns the site id; `None` before the site is initialized.
    pub fn site_id(&self) -> Option<[u8; 16]> {
        self.site_id
    }

    /// Returns the applied site configuration; empty before the first.
    pub fn site(&self) -> &Arc<SiteSpec> {
        &self.site
    }

    /// Returns the version of the site configuration; 0 before the first.
    pub fn site_version(&self) -> u64 {
        self.site_history.version()
    }

    /// Returns the site's nodes by id.
    pub fn nodes(&self) -> &BTreeMap<NodeId, NodeInfo> {
        self.nodes.by_id()
    }

    /// Returns a node's name, or a text with its id if the node is unknown or was removed.
    pub fn node_name(&self, id: NodeId) -> String {
        self.nodes.name(id)
    }

    pub fn node_by_name(&self, name: &str) -> Option<(NodeId, &NodeInfo)> {
        self.nodes.by_name(name)
    }

    /// Returns the ownership of a segment. A removed segment keeps its owner until the owner has
    /// released it, and keeps its epoch forever. An assignment without a session is shown as
    /// unowned.
    pub fn ownership(&self, segment: &str) -> Ownership {
        self.ownerships.effective(segment)
    }

    /// Returns whether a node owns a configured segment under this session and this epoch. To
    /// control the devices, the node also needs a valid lease, which it can check only with its own
    /// clock.
    pub fn owns_segment(
        &self,
        node: NodeId,
        session: SessionId,
        segment: &str,
        epoch: Epoch,
    ) -> bool {
        let ownership = self.ownerships.stored(segment);
        session != SessionId(0)
            && (ownership.owner, ownership.session, ownership.epoch) == (Some(node), session, epoch)
            && self.sessions.require_live(node, session).is_ok()
            && self.has_segment(segment)
    }

    /// Returns the segments that a node owns and should release, with their epochs. Each has a
    /// planned successor or was removed from the site.
    pub fn segments_to_release(&self, node: NodeId) -> Vec<(String, Epoch)> {
        self.ownerships.segments_to_release(&self.site, node)
    }

    /// Returns the ownership of each configured segment, ordered by segment name.
    pub fn ownerships(&self) -> impl Iterator<Item = (&str, Ownership)> {
        self.site
            .segments
            .keys()
            .map(|segment| (segment.as_str(), self.ownership(segment.as_str())))
    }

    /// Returns the newest session of each node. The session of a removed node is included only
    /// while it is alive.
    pub fn sessions(&self) -> &BTreeMap<NodeId, Session> {
        self.sessions.by_node()
    }

    /// Returns a node's newest session, whether it is alive or has ended.
    pub fn session(&self, node: NodeId) -> Option<&Session> {
        self.sessions.get(node)
    }

    /// Returns whether a node is being drained.
    pub fn draining(&self, node: NodeId) -> bool {
        self.nodes.is_draining(node)
    }

    /// Returns which node should own a segment, and why; `None` if the site has no such segment.
    pub fn placement(&self, segment: &str) -> Option<Placement> {
        let (name, _) = self.site.segments.get_key_value(segment)?;
        let ownership = self.ownership(segment);
        let loads = NodeLoads::of(&self.site, &self.ownerships);
        let decision = self.placement_decision(name, ownership, &loads);
        let candidates = candidates(&self.placement_input(name, ownership, &loads));

        let choice = String::from(self.nodes.owner_name(decision.choice));
        let summary = match (ownership.owner, decision.choice, decision.cause) {
            (None, None, _) => format!("no node can own {segment}"),
            (None, Some(_), _) => format!("{segment} has no owner and goes to {choice}"),
            (Some(owner), _, Some(cause)) => format!(
                "{segment} goes from {} to {choice}: {cause}",
                self.node_name(owner)
            ),
            (Some(_), ..) => format!("{segment} stays with {choice}"),
        };

        Some(Placement {
            choice: decision.choice,
            candidates,
            summary,
        })
    }

    /// Returns when [`crate::LogCommand::PlaceSegments`] is due, which is when the passing of time
    /// alone changes a placement. Returns `None` if there is no such time. It is due at once if work
    /// that delayed a return has ended. Visits every segment and every node.
    pub fn next_placement_review(&self) -> Option<Timestamp> {
        if self.sessions.is_sessionless() {
            return None;
        }

        let loads = NodeLoads::of(&self.site, &self.ownerships);
        let due = self.site.segments.keys().filter_map(|segment| {
            let ownership = self.ownerships.stored(segment.as_str());
            let decision = self.placement_decision(segment, ownership, &loads);
            let is_settled = decision.choice == ownership.successor.or(ownership.owner);
            if is_settled {
                decision.due
            } else {
                Some(self.time)
            }
        });
        due.min()
    }

    /// Returns the latest takeovers, oldest first.
    pub fn takeovers(&self) -> impl DoubleEndedIterator<Item = &Arc<TakeoverRecord>> {
        self.takeovers.iter()
    }

    /// Returns a tag's write hold, if it has one. A held tag accepts no setpoints and must not be
    /// written.
    pub fn hold(&self, tag: &TagPath) -> Option<&Hold> {
        self.holds.get(tag)
    }

    /// Returns every tag that waits for an operator's confirmation, ordered by tag.
    pub fn held_tags(&self) -> impl Iterator<Item = (&TagPath, &Hold)> {
        self.holds.by_tag().iter()
    }

    /// Returns how a tag's device differs from its setpoint; `None` if no difference is known.
    pub fn drift(&self, tag: &TagPath) -> Option<&Drift> {
        self.drifts.get(tag)
    }

    /// Returns every tag whose device is known to differ from its setpoint, ordered by tag.
    pub fn drifts(&self) -> impl Iterator<Item = (&TagPath, &Drift)> {
        self.drifts.by_tag().iter()
    }

    /// Returns a device's quarantine, if it has one.
    pub fn quarantine(&self, device: &str) -> Option<&Quarantine> {
        self.quarantines.get(device)
    }

    /// Returns every quarantined device, ordered by name.
    pub fn quarantined(&self) -> impl Iterator<Item = (&Name, &Quarantine)> {
        self.quarantines.by_device().iter()
    }

    /// Returns a tag's setpoint; `None` if it was never set or the site has no such tag.
    pub fn setpoint(&self, tag: &TagPath) -> Option<&Arc<Setpoint>> {
        self.setpoints.get(tag)
    }

    /// Returns every setpoint, ordered by tag.
    pub fn setpoints(&self) -> impl Iterator<Item = (&TagPath, &Arc<Setpoint>)> {
        self.setpoints.iter()
    }

    /// Returns a stored tag command.
    pub fn command(&self, id: &CommandId) -> Option<&Arc<TagCommand>> {
        self.commands.get(id)
    }

    /// Returns every stored tag command, newest first by log index. The commands of one entry are
    /// ordered by descending id, which for version 7 UUIDs is also newest first. It unpacks each
    /// command that it returns, so stop early.
    pub fn recent_commands(&self) -> impl Iterator<Item = &Arc<TagCommand>> {
        self.commands.newest_first()
    }

    /// Returns the actions among [`Self::recent_commands`], without unpacking any command.
    pub fn recent_actions(&self) -> impl Iterator<Item = &Arc<TagCommand>> {
        self.commands.newest_actions_first()
    }

    /// Returns the commands for which a segment's owner has work left, in log order (within one
    /// entry, by id). These are in `committed`, in `dispatched`, or in `written` if the tag has a
    /// verification. Each tag has at most one such setpoint command, but may have several actions.
    pub fn outstanding<'a>(
        &'a self,
        segment: &str,
    ) -> impl Iterator<Item = &'a Arc<TagCommand>> + use<'a> {
        self.commands.outstanding(segment)
    }

    /// Like [`Self::outstanding`], for the commands with this log index or a later one.
    pub fn outstanding_from<'a>(
        &'a self,
        segment: &str,
        from: LogIndex,
    ) -> impl Iterator<Item = &'a Arc<TagCommand>> + use<'a> {
        self.commands.outstanding_from(segment, from)
    }

    /// Returns when [`crate::LogCommand::ExpireCommands`] is due: the earliest deadline of a
    /// command in an unowned segment. Visits the `committed` commands in the order of their
    /// deadlines. There is at most one setpoint command for each tag, and a bounded number of
    /// actions for each device.
    pub fn next_deadline(&self) -> Option<Timestamp> {
        let mut earliest: Option<Timestamp> = None;
        for (deadline, id) in self.commands.waiting() {
            // An extension only postpones a deadline, so no further command can expire earlier.
            if earliest.is_some_and(|earliest| earliest <= deadline) {
                break;
            }

            if let Some(record) = self.commands.get(id)
                && self.ownerships.stored(record.tag.segment()).owner.is_none()
            {
                let expiry = self.expiry_time(record);
                earliest = Some(earliest.map_or(expiry, |earliest| earliest.min(expiry)));
            }
        }
        earliest
    }

    /// Returns the audit log, oldest first.
    pub fn audit(&self) -> impl DoubleEndedIterator<Item = &Arc<AuditEntry>> {
        self.audit.entries()
    }

    /// Returns the hash that precedes the oldest audit entry.
    pub fn audit_anchor(&self) -> crate::chain::Hash {
        self.audit.anchor()
    }

    /// Returns the invariant violations that this replica has detected. Empty unless this crate has
    /// a bug or a restored snapshot was inconsistent. Not replicated.
    pub fn violation_log(&self) -> &ViolationLog {
        &self.violation_log
    }
}
