//! Decides which nodes may open a device's address, from feature level 6 on.
//!
//! ```text
//!   the device has `attached_to` ---> those nodes
//!   a local port -------------------> the segment's home, or else the node that is recorded for the
//!                                     segment: its last home, or its owner when it got its first port
//!   any other address --------------> every node that reaches the segment
//! ```
//!
//! A node that would open one address for two segments opens it for neither, because it cannot know
//! which of the two instruments answers. A node can own a segment without opening all its devices.

use super::placement::UnopenedShare;
use super::reaches;
use crate::Machine;
use crate::cluster::feature_level::FeatureLevel;
use crate::cluster::nodes::Nodes;
use crate::context::Context;
use crate::interlocks::Verdict;
use crate::log_command::NodeInfo;
use crate::ownership::table::Ownerships;
use crate::reply::Effect;
use labkeeper_model::site::{DeviceSpec, DevicesByAddress, PythonLink, SiteSpec, reused_addresses};
use labkeeper_model::{Message, Name, NodeId, SystemAlarm, msg};
use std::collections::BTreeMap;

/// The devices of one segment that a node may not open, each with the reason.
pub type Unopened = BTreeMap<Name, Message>;

impl Ownerships {
    /// Returns the unopened devices of each node that reaches a segment of `site`, and has any.
    pub(super) fn unopened_by_node(
        &self,
        level: FeatureLevel,
        nodes: &Nodes,
        site: &SiteSpec,
        segment: &str,
    ) -> BTreeMap<NodeId, Unopened> {
        let mut by_node: BTreeMap<NodeId, Unopened> = BTreeMap::new();
        if level < FeatureLevel::Six {
            return by_node;
        }

        let reused = site.reused_addresses_of(segment);
        let restricted = site.devices.iter().filter(|(_, device)| {
            device.segment.as_str() == segment
                && (device.is_attached() || reused.contains_key(device.address.as_str()))
        });

        for (name, device) in restricted {
            for (id, node) in nodes.iter() {
                if reaches(node, &device.segment)
                    && let Some(reason) = self.refusal(nodes, site, node, device, &reused)
                {
                    by_node.entry(*id).or_default().insert(name.clone(), reason);
                }
            }
        }
        by_node
    }

    /// Returns why a node may not open the address of a device. Visits all devices.
    fn opening_refusal(
        &self,
        context: &Context,
        nodes: &Nodes,
        node: NodeId,
        device: &DeviceSpec,
    ) -> Option<Message> {
        if context.feature_level < FeatureLevel::Six {
            return None;
        }

        // A bus outlives the removal of its node or its segment by a moment.
        let has_lost_host =
            device.is_attached() && self.hosts_of(nodes, &context.site, device).is_empty();
        let Some(node) = nodes.get(node).filter(|_| !has_lost_host) else {
            return Some(msg!(host_was_removed, device.address));
        };

        let users = context.site.devices.iter();
        let users = users.filter(|(_, other)| other.address == device.address);
        let reused = reused_addresses(users);
        self.refusal(nodes, &context.site, node, device, &reused)
    }

    fn refusal(
        &self,
        nodes: &Nodes,
        site: &SiteSpec,
        node: &NodeInfo,
        device: &DeviceSpec,
        reused: &DevicesByAddress<'_>,
    ) -> Option<Message> {
        let hosts = self.hosts_of(nodes, site, device);
        if !hosts.is_empty() && !hosts.contains(&node.name) {
            return Some(msg!(attached_elsewhere, device.address, list(hosts)));
        }

        let users = reused.get(device.address.as_str())?;
        let (other, _) = users.iter().find(|(_, other)| {
            other.segment != device.segment && self.is_host_of(nodes, site, node, other)
        })?;
        Some(msg!(address_is_ambiguous, device.address, other))
    }

    /// Returns whether the address of a device of `site` leads to that device from a node.
    pub(super) fn is_host_of(
        &self,
        nodes: &Nodes,
        site: &SiteSpec,
        node: &NodeInfo,
        device: &DeviceSpec,
    ) -> bool {
        let hosts = self.hosts_of(nodes, site, device);
        reaches(node, &device.segment) && (hosts.is_empty() || hosts.contains(&node.name))
    }

    /// Returns the nodes that a device of `site` is attached to. It is empty if any node may open
    /// the address.
    pub(super) fn hosts_of<'a>(
        &'a self,
        nodes: &'a Nodes,
        site: &'a SiteSpec,
        device: &'a DeviceSpec,
    ) -> &'a [Name] {
        if !device.attached_to.is_empty() || !device.has_local_port() {
            return &device.attached_to;
        }

        self.port_host(nodes, site, &device.segment)
            .map_or(&[], std::slice::from_ref)
    }
}

impl Machine {
    /// Returns the devices of a segment that a node may not open. Visits all devices.
    pub fn unopened_devices(&self, node: NodeId, segment: &str) -> Unopened {
        self.ownerships
            .unopened_by_node(self.feature_level, &self.nodes, &self.site, segment)
            .remove(&node)
            .unwrap_or_default()
    }

    /// Weighs a node's unopened devices for placement.
    pub(super) fn unopened_share(
        &self,
        site: &SiteSpec,
        segment: &Name,
        unopened: Option<&Unopened>,
    ) -> UnopenedShare {
        let Some(unopened) = unopened else {
            return UnopenedShare::default();
        };

        let instruments = site.devices.values().filter(|device| {
            let link = device.python.as_ref().map(|python| python.link);
            device.segment == *segment && !device.is_computed() && link != Some(PythonLink::None)
        });
        let instrument_count = instruments.count();

        // The whole trip counts, because a node that cannot read an output cannot know that it has
        // stayed safe.
        let tripped = self.site.interlocks.keys().filter_map(|name| {
            let view = self.interlock(name.as_str())?;
            let is_tripped = matches!(view.state.verdict, Some(Verdict::Tripped { .. }));
            (is_tripped && view.spec.stage.forces_safe()).then_some(view.spec)
        });
        let mut forced = tripped.flat_map(|interlock| &interlock.tags);

        UnopenedShare {
            devices: unopened.len(),
            is_most: unopened.len().saturating_mul(2) > instrument_count,
            is_all: unopened.len() >= instrument_count,
            has_forced_output: forced.any(|tag| unopened.contains_key(tag.device()))
                || unopened.keys().any(|device| self.has_forced_output(device)),
        }
    }

    /// Returns why a node may not open the address of a device. Visits all devices.
    pub fn opening_refusal(&self, node: NodeId, device: &DeviceSpec) -> Option<Message> {
        self.ownerships
            .opening_refusal(&self.context(), &self.nodes, node, device)
    }

    /// Returns whether the address of a device of `site` leads to that device from a node.
    pub fn is_host_of(&self, site: &SiteSpec, node: &NodeInfo, device: &DeviceSpec) -> bool {
        self.ownerships.is_host_of(&self.nodes, site, node, device)
    }

    /// Returns the devices of a segment that its owner may not open.
    pub fn unopened_by_owner(&self, segment: &str) -> Unopened {
        match self.ownerships.stored(segment).owner {
            Some(owner) => self.unopened_devices(owner, segment),
            None => Unopened::new(),
        }
    }

    pub(crate) fn update_attachment_alarms(&mut self, effects: &mut Vec<Effect>) {
        let kind = SystemAlarm::NotAttached;
        let mut unopened = BTreeMap::new();
        for segment in self.site.segments.keys() {
            for (device, cause) in self.unopened_by_owner(segment.as_str()) {
                unopened.insert(kind.id(&device), msg!(device_not_opened, device, cause));
            }
        }

        for alarm in self.alarms.ids_of_kind(kind) {
            if !unopened.contains_key(&alarm) {
                self.set_internal_alarm(&alarm, false, kind.priority(), "", effects);
            }
        }
        for (alarm, text) in unopened {
            self.set_internal_alarm(&alarm, true, kind.priority(), text, effects);
        }
    }
}

pub(super) fn list<'a>(names: impl IntoIterator<Item = &'a Name>) -> String {
    let names: Vec<&str> = names.into_iter().map(Name::as_str).collect();
    names.join(", ")
}
