//! Compares the addresses of a configuration with the site's nodes: for `site plan`, and before
//! the feature level is raised to 6.

use super::attachment::list;
use super::reaches;
use crate::Machine;
use crate::cluster::feature_level::FeatureLevel;
use crate::cluster::nodes::Nodes;
use crate::context::Context;
use crate::log_command::NodeInfo;
use crate::ownership::table::Ownerships;
use labkeeper_model::site::{DeviceSpec, Problem, Severity, SiteSpec, reused_addresses};
use labkeeper_model::{Message, Name, msg};
use std::collections::{BTreeMap, BTreeSet};

impl Ownerships {
    /// Returns the errors that depend on the nodes, or on the recorded hosts.
    pub(crate) fn address_errors(
        &self,
        level: FeatureLevel,
        nodes: &Nodes,
        site: &SiteSpec,
    ) -> Vec<Problem> {
        if level < FeatureLevel::Six {
            return Vec::new();
        }
        [
            self.ambiguous_addresses(nodes, site),
            self.split_segments(nodes, site),
        ]
        .concat()
    }

    /// Returns an error for each device that has no host in common with the others of its segment.
    fn split_segments(&self, nodes: &Nodes, site: &SiteSpec) -> Vec<Problem> {
        let mut errors = Vec::new();
        // For each segment: the hosts of all its devices so far, and the last device that narrowed them.
        let mut common: BTreeMap<&Name, (Vec<&Name>, &Name, &[Name])> = BTreeMap::new();

        for (name, device) in &site.devices {
            let hosts = self.hosts_of(nodes, site, device);
            if hosts.is_empty() {
                continue;
            }

            let entry = common.entry(&device.segment);
            let (shared, other, other_hosts) =
                entry.or_insert_with(|| (hosts.iter().collect(), name, hosts));
            let remaining: Vec<&Name> = hosts.iter().filter(|host| shared.contains(host)).collect();

            if remaining.is_empty() {
                errors.push(Problem {
                    severity: Severity::Error,
                    path: address_path(name, device),
                    message: msg!(no_common_host, *other, list(*other_hosts)),
                    remedy: msg!(use_segment_for_each_host),
                });
            } else if remaining.len() < shared.len() {
                (*shared, *other, *other_hosts) = (remaining, name, hosts);
            }
        }
        errors
    }

    /// Returns an error for each device whose address a node would also open for another segment.
    fn ambiguous_addresses(&self, nodes: &Nodes, site: &SiteSpec) -> Vec<Problem> {
        let mut errors = Vec::new();

        for users in reused_addresses(&site.devices).values() {
            let mut first_at_node = BTreeMap::new();

            for (name, device) in users {
                let mut rival = None;
                for node in nodes.values() {
                    if !self.is_host_of(nodes, site, node, device) {
                        continue;
                    }
                    let (other_name, other) =
                        *first_at_node.entry(&node.name).or_insert((name, device));
                    if other.segment != device.segment {
                        rival = rival.or(Some((&node.name, other_name)));
                    }
                }

                errors.extend(rival.map(|(node, other)| Problem {
                    severity: Severity::Error,
                    path: address_path(name, device),
                    message: msg!(address_opened_twice, node, device.address, other),
                    remedy: msg!(separate_areas),
                }));
            }
        }
        errors
    }

    /// Warns of each device whose host is not named, changes, or cannot own its segment.
    pub(super) fn attachment_warnings(
        &self,
        context: &Context,
        nodes: &Nodes,
        site: &SiteSpec,
    ) -> Vec<Problem> {
        let mut warnings = Vec::new();
        if context.feature_level < FeatureLevel::Six {
            return warnings;
        }

        for (name, device) in &site.devices {
            if !device.is_attached() && !device.has_loopback_address() {
                continue;
            }

            let mut warn = |message, remedy| {
                warnings.push(Problem {
                    severity: Severity::Warning,
                    path: address_path(name, device),
                    message,
                    remedy,
                });
            };

            for host in self.hosts_of(nodes, site, device) {
                let node = nodes.by_name(host.as_str());
                if !node.is_some_and(|(_, node)| reaches(node, &device.segment)) {
                    let message = msg!(host_cannot_own, host, device.segment);
                    warn(message, msg!(correct_host_or_reach));
                }
            }
            if let Some(message) =
                self.describe_unnamed_host(nodes, &context.site, site, name, device)
            {
                warn(message, msg!(name_host_of_port));
            }
        }
        warnings
    }

    fn describe_unnamed_host(
        &self,
        nodes: &Nodes,
        applied: &SiteSpec,
        site: &SiteSpec,
        name: &Name,
        device: &DeviceSpec,
    ) -> Option<Message> {
        let address = &device.address;
        let machines: BTreeSet<&str> = nodes_in_reach(nodes, device).map(host_address).collect();
        if !device.attached_to.is_empty() {
            return None;
        }
        if !device.has_local_port() {
            return (machines.len() > 1).then(|| msg!(loopback_differs_by_host, address));
        }

        let hosts = self.hosts_of(nodes, site, device);
        let before = applied.devices.get(name);
        if let Some(before) = before.filter(|before| before.has_local_port()) {
            let old_hosts = self.hosts_of(nodes, applied, before);
            if !old_hosts.is_empty() && hosts.iter().any(|host| !old_hosts.contains(host)) {
                return Some(msg!(
                    port_changes_host,
                    address,
                    list(old_hosts),
                    list(hosts)
                ));
            }
        }

        let has_home = site.segments.get(&device.segment)?.home.is_some();
        if has_home || nodes_in_reach(nodes, device).count() < 2 {
            return None;
        }
        match hosts {
            [] => Some(msg!(port_has_no_host, address)),
            _ if before.is_none() => Some(msg!(port_gets_host, address, list(hosts))),
            _ => None,
        }
    }
}

impl Machine {
    /// Describes each device that loses a standby when the feature level is raised to 6.
    pub fn attachment_effects_of_raise(&self) -> Vec<String> {
        let mut effects = Vec::new();
        if self.feature_level >= FeatureLevel::Six {
            return effects;
        }

        for (name, device) in &self.site.devices {
            let [host] = self.ownerships.hosts_of(&self.nodes, &self.site, device) else {
                continue;
            };
            let able = nodes_in_reach(&self.nodes, device).map(|node| &node.name);
            let lost: Vec<&Name> = able.filter(|node| *node != host).collect();
            if lost.is_empty() {
                continue;
            }

            let owner = self.ownerships.stored(device.segment.as_str()).owner;
            let owner = owner.map(|owner| self.node_name(owner));
            let stop = match owner.filter(|owner| owner != host.as_str()) {
                Some(owner) => format!(" {owner} has it open now, and will close it."),
                None => String::new(),
            };
            let segment = self.site.segments.get(&device.segment);
            let choice = if segment.is_some_and(|segment| segment.home.is_some()) {
                "the segment's home"
            } else {
                "the segment has no home, so its present owner counts"
            };

            effects.push(format!(
                "{name}: {} will be opened only on {host} ({choice}), and not on {}.{stop} If the \
                 instrument is wired to another host, make that the `home` of {} before you raise \
                 the level. If it is wired to two, add attached_to = [\"{host}\", \"OTHER\"] to \
                 [devices.{name}] afterwards",
                device.address,
                list(lost),
                device.segment,
            ));
        }
        effects
    }
}

/// Returns the address of a node's host. Nodes on loopback addresses share one host.
fn host_address(node: &NodeInfo) -> &str {
    let host = node.grpc.rsplit_once(':').map_or("", |(host, _)| host);
    if host.starts_with("127.") || ["localhost", "[::1]"].contains(&host) {
        ""
    } else {
        host
    }
}

fn address_path(name: &Name, device: &DeviceSpec) -> Vec<String> {
    let key = if device.python.is_some() {
        "link"
    } else {
        "address"
    };
    ["devices", name.as_str(), key].map(str::to_owned).into()
}

fn nodes_in_reach<'a>(
    nodes: &'a Nodes,
    device: &'a DeviceSpec,
) -> impl Iterator<Item = &'a NodeInfo> {
    nodes.values().filter(|node| reaches(node, &device.segment))
}
