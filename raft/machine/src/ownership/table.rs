//! The stored owner and port host of each segment. The parent module decides when an owner changes.

use crate::FeatureLevel;
use crate::audit::{AuditEvent, AuditLog, SYSTEM_ACTOR};
use crate::cluster::nodes::Nodes;
use crate::cluster::time_correction::TimeStep;
use crate::context::Context;
use crate::reply::{Effect, Rejection};
use crate::state::{Ownership, TakeoverRecord};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{Epoch, ErrorCode, Name, NodeId, SessionId, Timestamp, msg};
use std::collections::{BTreeMap, BTreeSet};

/// The nodes that own the segments, and that host their local ports.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ownerships {
    /// Includes removed segments: if a segment came back with a smaller epoch, a stale owner would
    /// pass the fence.
    by_segment: BTreeMap<String, Ownership>,
    /// The node that opens the local ports of each segment, unless a device names others.
    port_hosts: BTreeMap<Name, Name>,
}

impl Ownerships {
    pub(crate) fn restore(
        by_segment: BTreeMap<String, Ownership>,
        port_hosts: BTreeMap<Name, Name>,
    ) -> Self {
        Self {
            by_segment,
            port_hosts,
        }
    }

    pub(crate) fn by_segment(&self) -> &BTreeMap<String, Ownership> {
        &self.by_segment
    }

    pub(crate) fn port_hosts(&self) -> &BTreeMap<Name, Name> {
        &self.port_hosts
    }

    /// Returns the ownership as it is stored, including an assignment without a session.
    pub(crate) fn stored(&self, segment: &str) -> Ownership {
        self.by_segment.get(segment).copied().unwrap_or_default()
    }

    /// Returns the ownership, but shows an assignment without a session as unowned.
    pub(crate) fn effective(&self, segment: &str) -> Ownership {
        let stored = self.stored(segment);
        if stored.session == SessionId(0) {
            Ownership {
                owner: None,
                ..stored
            }
        } else {
            stored
        }
    }

    /// Returns the segments that a node owns, including segments that were removed from the site.
    pub(crate) fn owned_by(&self, node: NodeId) -> Vec<String> {
        self.by_segment
            .iter()
            .filter(|(_, ownership)| ownership.owner == Some(node))
            .map(|(segment, _)| segment.clone())
            .collect()
    }

    /// Returns the segments that a node owns and should release, with their epochs. Each has a
    /// planned successor or was removed from the site.
    pub(crate) fn segments_to_release(
        &self,
        site: &SiteSpec,
        node: NodeId,
    ) -> Vec<(String, Epoch)> {
        let owned = self.by_segment.iter().filter(|(_, ownership)| {
            ownership.owner == Some(node) && ownership.session != SessionId(0)
        });
        let to_release = owned.filter(|(segment, ownership)| {
            ownership.successor.is_some() || !site.segments.contains_key(segment.as_str())
        });
        to_release
            .map(|(segment, ownership)| (segment.clone(), ownership.epoch))
            .collect()
    }

    /// Returns the stored segments that the site does not have.
    pub(super) fn removed_segments(&self, site: &SiteSpec) -> Vec<String> {
        self.by_segment
            .keys()
            .filter(|segment| !site.segments.contains_key(segment.as_str()))
            .cloned()
            .collect()
    }

    /// Returns the ownership of a segment, if this node owns it under this epoch.
    ///
    /// # Errors
    /// Returns [`ErrorCode::StaleEpoch`] otherwise.
    pub(crate) fn require_owner(
        &self,
        nodes: &Nodes,
        node: NodeId,
        segment: &str,
        epoch: Epoch,
    ) -> Result<Ownership, Rejection> {
        let ownership = self.stored(segment);
        if ownership.owner == Some(node) && ownership.epoch == epoch {
            return Ok(ownership);
        }

        let segment = crate::text::truncate(segment.to_owned(), 100);
        let owner = nodes.owner_name(ownership.owner);
        Err(Rejection::new(
            ErrorCode::StaleEpoch,
            msg!(stale_epoch, segment, owner, ownership.epoch, node, epoch),
        ))
    }

    /// Returns the time of a grant, for comparisons with timers. A correction of the time moves it
    /// with them while the grant is in force.
    pub(super) fn granted_at(&self, takeover: &TakeoverRecord) -> Timestamp {
        self.in_force_since(takeover).unwrap_or(takeover.assigned)
    }

    /// Returns `None` once the grant has ended. The node's later reach reports say nothing about
    /// this takeover.
    pub(super) fn in_force_since(&self, takeover: &TakeoverRecord) -> Option<Timestamp> {
        let ownership = self.stored(&takeover.segment);
        let is_in_force = ownership.owner == Some(takeover.to) && ownership.epoch == takeover.epoch;
        is_in_force.then_some(ownership.since)
    }

    pub(super) fn set(&mut self, segment: &str, ownership: Ownership) {
        self.by_segment.insert(segment.to_owned(), ownership);
    }

    pub(super) fn plan_move(
        &mut self,
        segment: &str,
        successor: Option<NodeId>,
        effects: &mut Vec<Effect>,
    ) {
        if let Some(ownership) = self.by_segment.get_mut(segment)
            && ownership.successor != successor
        {
            ownership.successor = successor;
            effects.push(Effect::OwnershipChanged {
                segment: segment.to_owned(),
            });
        }
    }

    /// Raises a segment's epoch to at least `min`, without a grant.
    pub(crate) fn raise_epoch(&mut self, segment: &str, min: Epoch) {
        let ownership = self.by_segment.entry(segment.to_owned()).or_default();
        ownership.epoch = ownership.epoch.max(min);
    }

    /// Raises every stored epoch to at least `min`, without a grant.
    pub(crate) fn raise_all_epochs(&mut self, min: Epoch) {
        for ownership in self.by_segment.values_mut() {
            ownership.epoch = ownership.epoch.max(min);
        }
    }

    pub(crate) fn correct_times(&mut self, step: TimeStep) {
        for ownership in self.by_segment.values_mut() {
            step.adjust_timer(&mut ownership.since);
            step.adjust_timers(
                ownership
                    .vacancy
                    .iter_mut()
                    .flat_map(|vacancy| [&mut vacancy.last_renewal, &mut vacancy.since]),
            );
        }
    }

    /// Returns `None` only for a segment without a home that has never had an owner.
    pub(super) fn port_host<'a>(
        &'a self,
        nodes: &'a Nodes,
        site: &'a SiteSpec,
        segment: &Name,
    ) -> Option<&'a Name> {
        let home = site.segments.get(segment)?.home.as_ref();
        let ownership = self.stored(segment.as_str());
        let last_owner = ownership
            .owner
            .or(ownership.vacancy.map(|vacancy| vacancy.from))
            .and_then(|owner| nodes.get(owner));

        home.or(self.port_hosts.get(segment))
            .or(last_owner.map(|node| &node.name))
    }

    /// Records the host of each segment's local ports, so that it outlasts a takeover and the
    /// removal of `home`. The record stays as long as the segment does.
    pub(crate) fn record_port_hosts(
        &mut self,
        context: &Context,
        nodes: &Nodes,
        audit: &mut AuditLog,
        effects: &[Effect],
    ) {
        let may_change_hosts = |effect: &Effect| {
            matches!(
                effect,
                Effect::OwnershipChanged { .. } | Effect::NodesChanged | Effect::SiteChanged
            )
        };
        if context.feature_level < FeatureLevel::Six || !effects.iter().any(may_change_hosts) {
            return;
        }

        let site = &context.site;
        self.port_hosts
            .retain(|segment, _| site.segments.contains_key(segment));

        let with_ports = site
            .devices
            .values()
            .filter(|device| device.attached_to.is_empty() && device.has_local_port())
            .map(|device| &device.segment);
        let segments: BTreeSet<Name> = with_ports.chain(self.port_hosts.keys()).cloned().collect();

        for segment in segments {
            let Some(host) = self.port_host(nodes, site, &segment).cloned() else {
                continue;
            };
            if self.port_hosts.get(&segment) == Some(&host) {
                continue;
            }

            audit.write(
                context,
                AuditEvent {
                    actor: SYSTEM_ACTOR,
                    action: "ownership",
                    target: segment.as_str(),
                    detail: msg!(port_host_recorded, host),
                    reason: "",
                },
            );
            self.port_hosts.insert(segment, host);
        }
    }
}
