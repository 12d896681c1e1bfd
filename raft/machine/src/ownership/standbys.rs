//! Lists the nodes that could take a segment over, and finds the mistakes in `reach` that leave a
//! segment without one.

use super::placement::decide;
use super::{NodeLoads, reaches};
use crate::Machine;
use crate::cluster::nodes::Nodes;
use labkeeper_model::site::{Problem, Severity, SiteSpec};
use labkeeper_model::{Name, msg};
use std::collections::BTreeSet;

/// The nodes that could take a segment over now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Standbys {
    pub nodes: BTreeSet<Name>,
    /// The devices that none of the standbys may open. It is empty if there is no standby.
    pub devices_without: BTreeSet<Name>,
}

impl Nodes {
    /// Warns of each entry of `reach` that is no segment of `site`, and of each segment that too few
    /// nodes reach.
    pub(super) fn reach_warnings(&self, site: &SiteSpec) -> Vec<Problem> {
        let warning = |path: &[&str], message, remedy| Problem {
            severity: Severity::Warning,
            path: path.iter().map(|key| (*key).to_owned()).collect(),
            message,
            remedy,
        };
        let mut warnings = Vec::new();

        for node in self.values() {
            for entry in &node.reach {
                if entry != "*" && !site.segments.contains_key(entry.as_str()) {
                    let message = msg!(unknown_segment_in_reach, node.name, entry);
                    warnings.push(warning(&["segments"], message, msg!(correct_reach)));
                }
            }
        }

        for segment in site.segments.keys() {
            let mut nodes = self.values().filter(|node| reaches(node, segment));
            let message = match (nodes.next(), nodes.next()) {
                (None, _) if !self.is_empty() => msg!(segment_is_unreached),
                (Some(only), None) if self.len() > 1 => {
                    msg!(segment_has_no_standby, only.name)
                }
                _ => continue,
            };
            let path = ["segments", segment.as_str()];
            warnings.push(warning(&path, message, msg!(add_segment_to_reach)));
        }
        warnings
    }
}

impl Machine {
    /// Returns the standbys that a segment has, or would have with the configuration `site`.
    pub fn standbys(&self, site: &SiteSpec, segment: &Name) -> Standbys {
        let ownership = self.ownerships.stored(segment.as_str());
        let input = self.placement_input_for(
            site,
            segment,
            ownership,
            &NodeLoads::of(&self.site, &self.ownerships),
        );
        let owner = ownership.owner.or_else(|| decide(&input).choice);
        let mut unopened = self.ownerships.unopened_by_node(
            self.feature_level,
            &self.nodes,
            site,
            segment.as_str(),
        );

        let mut nodes = BTreeSet::new();
        let mut devices_without: Option<BTreeSet<Name>> = None;
        for (view, node) in input.nodes.iter().zip(self.nodes.values()) {
            if Some(view.id) == owner || !view.is_suitable() || view.unopened.is_all {
                continue;
            }
            nodes.insert(node.name.clone());

            let missed = unopened.remove(&view.id).unwrap_or_default();
            let devices = devices_without.get_or_insert_with(|| missed.keys().cloned().collect());
            devices.retain(|device| missed.contains_key(device));
        }

        Standbys {
            nodes,
            devices_without: devices_without.unwrap_or_default(),
        }
    }
}
