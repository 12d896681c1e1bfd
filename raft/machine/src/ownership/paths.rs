//! Records the single devices to which each node has no path, from feature level 5 on (ADR 0061).
//!
//! ```text
//!   the owner misses a device with a forced output --> the standbys check again and report
//!       --> one reaches it, and all that the owner reaches --> the segment moves (placement)
//! ```
//!
//! The same reports keep a segment from returning to a home node that would lose a device. The
//! owner's also names the outputs that such a return would change, and the inputs that a new
//! owner would have at once.

use crate::cluster::nodes::Nodes;
use crate::ownership::table::Ownerships;
use crate::reply::{Effect, Rejection, Reply};
use crate::{FeatureLevel, Machine};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{Epoch, ErrorCode, Name, NodeId, SessionId, SystemAlarm, TagPath, msg};
use std::collections::{BTreeMap, BTreeSet};

/// A node without a report counts as reaching every device.
static NONE_MISSED: BTreeSet<Name> = BTreeSet::new();
static NO_TAGS: BTreeSet<TagPath> = BTreeSet::new();

/// The latest reports, by segment and node.
pub type PathReports = BTreeMap<String, BTreeMap<NodeId, PathReport>>;

/// A node's stored report about one segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PathReport {
    /// The devices to which the node has no path.
    pub missed: BTreeSet<Name>,
    /// Whether it may justify a move. The owner's report must follow its grant. A standby's must
    /// follow the owner's, because a device that was switched off since then is lost to both.
    pub is_current: bool,
    /// From the owner: the outputs whose readings differ from what a takeover would write.
    pub differing_outputs: BTreeSet<TagPath>,
    /// From the owner: the interlock inputs for which its broker has a retained message with a time.
    pub retained_inputs: BTreeSet<TagPath>,
}

/// A node's report, as it arrives in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PathUpdate {
    pub node: NodeId,
    pub session: SessionId,
    pub segment: String,
    /// The segment's epoch at the time of the check, whichever node owned it.
    pub epoch: Epoch,
    /// The devices to which the node has no path.
    pub missed: BTreeSet<Name>,
    /// From the owner: the outputs whose readings differ from what a takeover would write.
    pub differing_outputs: BTreeSet<TagPath>,
    /// From the owner: the interlock inputs for which its broker has a retained message with a time.
    pub retained_inputs: BTreeSet<TagPath>,
}

/// One segment's path reports, as they concern one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PathView {
    /// The devices in this node's last report.
    pub missed: BTreeSet<Name>,
    /// Whether that report [is current](PathReport::is_current).
    pub is_current: bool,
    /// The devices in the owner's last report.
    pub missed_by_owner: BTreeSet<Name>,
    /// Whether the owner misses a device with a forced output.
    pub is_urgent: bool,
}

/// The devices to which each node has no path.
#[derive(Clone, Debug, Default)]
pub(crate) struct Paths {
    reports: PathReports,
}

impl Paths {
    pub(crate) fn restore(reports: PathReports) -> Self {
        Self { reports }
    }

    pub(crate) fn reports(&self) -> &PathReports {
        &self.reports
    }

    fn store(&mut self, segment: &str, node: NodeId, report: PathReport) {
        let reports = self.reports.entry(segment.to_owned()).or_default();
        reports.insert(node, report);
    }

    pub(super) fn outdate(&mut self, segment: &str) {
        if let Some(reports) = self.reports.get_mut(segment) {
            for report in reports.values_mut() {
                report.is_current = false;
            }
        }
    }

    /// Forgets the segments, nodes, devices and tags that the site does not have.
    pub(crate) fn drop_unconfigured(&mut self, site: &SiteSpec, nodes: &Nodes) {
        self.reports.retain(|segment, reports| {
            reports.retain(|node, _| nodes.contains(*node));
            for report in reports.values_mut() {
                report.missed.retain(|name| {
                    let device = site.devices.get(name);
                    device.is_some_and(|device| device.segment.as_str() == segment.as_str())
                });

                let exists = |tag: &TagPath| tag.segment() == segment && site.tag(tag).is_some();
                report.differing_outputs.retain(exists);
                report.retained_inputs.retain(exists);
            }

            !reports.is_empty() && site.segments.contains_key(segment.as_str())
        });
    }

    pub(super) fn missed_by(&self, segment: &str, node: NodeId) -> &BTreeSet<Name> {
        let report = self.report(segment, node);
        report.map_or(&NONE_MISSED, |report| &report.missed)
    }

    /// Returns the report of a segment's owner, if it is current.
    fn report_of_owner(&self, ownerships: &Ownerships, segment: &str) -> Option<&PathReport> {
        self.current_report(segment, ownerships.stored(segment).owner?)
    }

    fn current_report(&self, segment: &str, node: NodeId) -> Option<&PathReport> {
        self.report(segment, node)
            .filter(|report| report.is_current)
    }

    fn report(&self, segment: &str, node: NodeId) -> Option<&PathReport> {
        self.reports.get(segment)?.get(&node)
    }
}

impl Machine {
    pub(crate) fn report_paths(
        &mut self,
        update: PathUpdate,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        if self.feature_level < FeatureLevel::Five {
            return Err(Rejection::new(
                ErrorCode::LevelNeeded,
                msg!(paths_need_level_5),
            ));
        }
        self.sessions.require_live(update.node, update.session)?;

        let PathUpdate {
            node,
            segment,
            epoch,
            missed,
            differing_outputs,
            retained_inputs,
            ..
        } = update;
        let ownership = self.ownerships.stored(&segment);
        // The node repeats an outdated report if it still applies.
        if ownership.epoch != epoch || !self.has_segment(&segment) {
            return Ok(Reply::Done);
        }

        let is_owner = ownership.owner == Some(node);
        if is_owner {
            // A standby's report is current only if it follows the owner's.
            self.paths.outdate(&segment);
        }

        // Unless a forced output is missed, a standby may have used the weaker routine check.
        let is_current = is_owner || self.forced_without_path(&segment).next().is_some();
        let report = PathReport {
            missed,
            is_current,
            differing_outputs,
            retained_inputs,
        };
        self.paths.store(&segment, node, report);
        self.paths.drop_unconfigured(&self.site, &self.nodes);

        effects.push(Effect::ReachChanged { segment });
        self.review_placement(effects);
        Ok(Reply::Done)
    }

    /// Returns `None` if no node should report. During a handover, the owner's closed connections
    /// say nothing about its paths.
    pub fn path_view(&self, node: NodeId, segment: &str) -> Option<PathView> {
        let ownership = self.ownerships.stored(segment);
        let owner = ownership.owner?;
        if self.feature_level < FeatureLevel::Five || ownership.successor.is_some() {
            return None;
        }

        Some(PathView {
            missed: self.paths.missed_by(segment, node).clone(),
            is_current: self.paths.current_report(segment, node).is_some(),
            missed_by_owner: self.paths.missed_by(segment, owner).clone(),
            is_urgent: self.forced_without_path(segment).next().is_some(),
        })
    }

    /// Returns the outputs whose readings differ from what a takeover would write, as far as the
    /// segment's owner has reported them.
    pub fn differing_outputs(&self, segment: &str) -> &BTreeSet<TagPath> {
        let report = self.paths.report_of_owner(&self.ownerships, segment);

        report.map_or(&NO_TAGS, |report| &report.differing_outputs)
    }

    /// Returns the interlock inputs for which the segment's owner has received a retained message
    /// with a time.
    pub fn retained_inputs(&self, segment: &str) -> &BTreeSet<TagPath> {
        let report = self.paths.report_of_owner(&self.ownerships, segment);

        report.map_or(&NO_TAGS, |report| &report.retained_inputs)
    }

    /// Returns whether a node reaches a forced output that the owner misses, and every device that
    /// the owner reaches.
    pub(super) fn reaches_forced_output(&self, segment: &str, owner: NodeId, node: NodeId) -> bool {
        let Some(report) = self.paths.current_report(segment, node) else {
            return false;
        };

        report
            .missed
            .is_subset(self.paths.missed_by(segment, owner))
            && self
                .forced_without_path(segment)
                .any(|device| !report.missed.contains(device))
    }

    /// Returns the devices that the owner must make safe, and to which it has no path.
    fn forced_without_path(&self, segment: &str) -> impl Iterator<Item = &Name> {
        let report = self.paths.report_of_owner(&self.ownerships, segment);

        let missed = report.into_iter().flat_map(|report| &report.missed);
        missed.filter(move |device| self.has_forced_output(device))
    }

    /// A trip is known at once. The alarm follows later, and also covers `takeover = "safe"`.
    pub(super) fn has_forced_output(&self, device: &Name) -> bool {
        let mut unfinished = self.interlocks.unfinished.keys();

        unfinished.any(|tag| tag.device() == device.as_str())
            || self
                .owner_alarm_text(SystemAlarm::NotSafe, device)
                .is_some()
    }
}
