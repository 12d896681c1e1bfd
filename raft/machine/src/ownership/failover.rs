//! Finds segments that cannot fail over because too few nodes have their Python drivers, or a path
//! to their devices.

use crate::cluster::nodes::Nodes;
use crate::log_command::NodeInfo;
use crate::ownership::reaches;
use crate::{Machine, PlacementReason};
use labkeeper_model::site::{Problem, PythonLink, PythonOptions, Severity, SiteSpec};
use labkeeper_model::{Message, Name, joined, msg};
use std::collections::BTreeMap;

/// A segment that several nodes are configured to reach, of which at most one can control it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoFailover {
    /// Which nodes lack which driver, or do not reach the devices.
    pub cause: Message,
    /// How to restore failover.
    pub remedy: Message,
}

impl Nodes {
    fn no_failover(&self, segment: &Name, drivers: &[&PythonOptions]) -> Option<NoFailover> {
        let candidates: Vec<&NodeInfo> = self
            .values()
            .filter(|node| reaches(node, segment))
            .collect();

        let describe_obstacle = |node: &&NodeInfo| {
            let driver = drivers
                .iter()
                .find(|driver| !node.driver_digests.contains(&driver.digest))?;
            Some(msg!(
                node_lacks_driver,
                node.name,
                driver.code,
                driver.digest
            ))
        };
        let obstacles: Vec<Message> = candidates.iter().filter_map(describe_obstacle).collect();

        let has_two_able_nodes = obstacles.len().saturating_add(1) < candidates.len();
        if candidates.len() <= 1 || has_two_able_nodes {
            return None;
        }

        Some(NoFailover {
            cause: Message::join(obstacles, ", "),
            remedy: msg!(install_driver_on_nodes),
        })
    }
}

impl Machine {
    /// Returns the segments of `site` that have no failover with the drivers that the nodes have
    /// installed. A segment that only one node reaches is not listed: installing a driver would not
    /// change that.
    pub fn segments_without_failover(&self, site: &SiteSpec) -> BTreeMap<Name, NoFailover> {
        let mut needed: BTreeMap<&Name, Vec<&PythonOptions>> = BTreeMap::new();
        for device in site.devices.values() {
            // The driver of a host link runs on another computer.
            if let Some(python) = &device.python
                && python.link != PythonLink::Host
            {
                needed.entry(&device.segment).or_default().push(python);
            }
        }

        needed
            .into_iter()
            .filter_map(|(segment, drivers)| {
                Some((segment.clone(), self.nodes.no_failover(segment, &drivers)?))
            })
            .collect()
    }

    /// Returns the segments whose owner reaches the devices, while no standby that could take over
    /// does. If the owner does not reach them either, they are probably switched off, and have
    /// their own alarms.
    pub fn segments_without_standby_path(&self) -> BTreeMap<Name, NoFailover> {
        let has_poor_report =
            |segment: &&Name| self.reach.poor_nodes(segment.as_str()).next().is_some();

        let segments = self.site.segments.keys().filter(has_poor_report);
        segments
            .filter_map(|segment| Some((segment.clone(), self.no_standby_path(segment.as_str())?)))
            .collect()
    }

    fn no_standby_path(&self, segment: &str) -> Option<NoFailover> {
        let is_poor = |node| {
            self.reach
                .report(segment, node)
                .is_some_and(|report| report.is_poor())
        };
        let owner = self
            .ownerships
            .stored(segment)
            .owner
            .filter(|owner| !is_poor(*owner))?;

        let standbys = self
            .placement(segment)?
            .candidates
            .into_iter()
            .filter(|candidate| candidate.eligible && candidate.node != owner);

        let mut causes: Vec<Message> = Vec::new();
        for standby in standbys {
            // One standby that may reach the devices is enough for a failover.
            if !matches!(standby.reason, PlacementReason::PoorReach { .. }) {
                return None;
            }
            causes.push(joined!(self.node_name(standby.node), " ", standby.reason));
        }
        // Without an eligible standby, no path is to blame.
        if causes.is_empty() {
            return None;
        }

        Some(NoFailover {
            cause: Message::join(causes, ", "),
            remedy: msg!(check_standby_connections),
        })
    }

    /// Returns the warnings about the nodes that could own the segments of `site`, and open their
    /// devices.
    pub fn failover_warnings(&self, site: &SiteSpec) -> Vec<Problem> {
        let warning = |(segment, no_failover): (Name, NoFailover)| Problem {
            severity: Severity::Warning,
            path: vec!["segments".to_owned(), segment.to_string()],
            message: msg!(no_failover, no_failover.cause),
            remedy: no_failover.remedy,
        };

        let attachment_warnings =
            self.ownerships
                .attachment_warnings(&self.context(), &self.nodes, site);

        self.segments_without_failover(site)
            .into_iter()
            .map(warning)
            .chain(self.nodes.reach_warnings(site))
            .chain(attachment_warnings)
            .collect()
    }
}
