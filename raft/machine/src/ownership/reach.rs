//! Handles poor reach: a segment whose owner is alive but cannot communicate with the devices.
//!
//! ```text
//!   owner reports 1 of 4 --> the other nodes in reach are asked to probe --> one reports 4 of 4 --> the segment moves (placement)
//!                                                                            none is clearly better: probe again every 5 s
//! ```
//!
//! A node's report stays valid until its next report, also across restarts. A restart therefore
//! does not give a segment back to a node that could not reach it. Nodes also check their paths
//! without being asked, and report when the result changes.
//!
//! **No flapping.** A segment that moved because of poor reach stays for a *cooldown*. The cooldown
//! doubles with each such move, and is reset after a long time without one. From feature level 4
//! on, it delays only a return to a node that has recently lost the segment for this reason.
//! `placement` decides whether a report is good enough for a move.
//!
//! The probing itself is done elsewhere.

use super::takeover::TAKEOVERS_MAX;
use crate::cluster::time_correction::TimeStep;
use crate::ownership::table::Ownerships;
use crate::reply::{Effect, Rejection, Reply};
use crate::state::{Cooldown, ReachReport, TakeoverCause, TakeoverRecord};
use crate::{FeatureLevel, Machine};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{Epoch, ErrorCode, NodeId, SessionId, Timestamp, msg};
use std::collections::BTreeMap;
use std::time::Duration;

/// Cooldown after the first move. It is about four times as long as a move takes, so a segment is
/// controlled for most of the time.
pub(crate) const COOLDOWN_MIN: Duration = Duration::from_secs(10);
/// Maximum cooldown, reached from 10 s at the fifth doubling. From then on, a flapping field
/// network causes twelve moves an hour.
pub(crate) const COOLDOWN_MAX: Duration = Duration::from_secs(300);
/// After this long without a move, the cooldown is reset to its minimum. It is twice the maximum
/// cooldown, so that a segment that moves as often as it may does not count as stable.
const COOLDOWN_RESET_AFTER: Duration = Duration::from_secs(600);
/// How often a node is asked to probe again. It repeats only a good result, so that a move after a
/// cooldown has a recent reason.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);

/// A node's reach report for a segment, as it arrives in the log.
pub(crate) struct ReachUpdate<'a> {
    pub(crate) node: NodeId,
    pub(crate) session: SessionId,
    pub(crate) segment: &'a str,
    pub(crate) epoch: Option<Epoch>,
    pub(crate) reached: u32,
    pub(crate) total: u32,
}

/// How well the nodes reach the devices of each segment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reach {
    /// The latest reports of how many devices a node can reach, by segment and node.
    reports: BTreeMap<String, BTreeMap<NodeId, ReachReport>>,
    /// Segments that moved because their owner could not reach the devices.
    cooldowns: BTreeMap<String, Cooldown>,
}

impl Reach {
    pub(crate) fn restore(
        reports: BTreeMap<String, BTreeMap<NodeId, ReachReport>>,
        cooldowns: BTreeMap<String, Cooldown>,
    ) -> Self {
        Self { reports, cooldowns }
    }

    pub(crate) fn reports(&self) -> &BTreeMap<String, BTreeMap<NodeId, ReachReport>> {
        &self.reports
    }

    pub(crate) fn cooldowns(&self) -> &BTreeMap<String, Cooldown> {
        &self.cooldowns
    }

    /// Returns the nodes whose last report about a segment was of poor reach.
    pub(super) fn poor_nodes(&self, segment: &str) -> impl Iterator<Item = NodeId> {
        let reports = self.reports.get(segment).into_iter().flatten();
        reports
            .filter(|(_, report)| report.is_poor())
            .map(|(node, _)| *node)
    }

    pub(crate) fn forget_node(&mut self, node: NodeId) {
        for reports in self.reports.values_mut() {
            reports.remove(&node);
        }
    }

    /// Forgets the segments that the site does not have.
    pub(crate) fn drop_unconfigured(&mut self, site: &SiteSpec) {
        self.reports
            .retain(|segment, _| site.segments.contains_key(segment.as_str()));
        self.cooldowns
            .retain(|segment, _| site.segments.contains_key(segment.as_str()));
    }

    pub(crate) fn correct_times(&mut self, step: TimeStep) {
        for report in self.reports.values_mut().flat_map(BTreeMap::values_mut) {
            step.adjust_timers([&mut report.at, &mut report.since]);
        }
        for cooldown in self.cooldowns.values_mut() {
            step.adjust_timer(&mut cooldown.moved);
        }
    }

    /// Returns a node's last report about a segment.
    pub(crate) fn report(&self, segment: &str, node: NodeId) -> Option<ReachReport> {
        self.reports.get(segment)?.get(&node).copied()
    }

    /// Returns whether a node's last report is of good reach, and is newer than `time`. The
    /// commands of one batch share their time, so a report with the time of a grant may precede it.
    pub(crate) fn is_good_since(&self, segment: &str, node: NodeId, time: Timestamp) -> bool {
        self.report(segment, node)
            .is_some_and(|report| !report.is_poor() && report.at > time)
    }

    /// Stores how many devices of a segment a node reaches.
    pub(crate) fn store(
        &mut self,
        segment: &str,
        node: NodeId,
        mut report: ReachReport,
        effects: &mut Vec<Effect>,
    ) {
        let reports = self.reports.entry(segment.to_owned()).or_default();
        if let Some(before) = reports.get(&node)
            && before.is_poor() == report.is_poor()
        {
            report.since = before.since;
        }

        reports.insert(node, report);
        effects.push(Effect::ReachChanged {
            segment: segment.to_owned(),
        });
    }

    /// Starts the cooldown of a segment that has moved because of poor reach.
    pub(crate) fn start_cooldown(&mut self, now: Timestamp, segment: &str) {
        let before = self
            .cooldowns
            .get(segment)
            .filter(|before| before.moved.saturating_add(COOLDOWN_RESET_AFTER) > now);
        let duration = before.map_or(COOLDOWN_MIN, |before| {
            before.duration.saturating_mul(2).min(COOLDOWN_MAX)
        });

        self.cooldowns.insert(
            segment.to_owned(),
            Cooldown {
                moved: now,
                duration,
            },
        );
    }

    /// Returns the time before which a segment does not move because of poor reach.
    pub(crate) fn cooldown_until(&self, segment: &str) -> Timestamp {
        self.cooldowns
            .get(segment)
            .map_or(Timestamp(i64::MIN), |cooldown| {
                cooldown.moved.saturating_add(cooldown.duration)
            })
    }

    pub(super) fn is_probe_due(
        &self,
        ownerships: &Ownerships,
        now: Timestamp,
        node: NodeId,
        segment: &str,
        is_home: bool,
    ) -> bool {
        let Some(owner) = ownerships
            .effective(segment)
            .owner
            .filter(|owner| *owner != node)
        else {
            return false;
        };

        let report = |node| self.report(segment, node);
        let is_old = |report: ReachReport| report.at.saturating_add(PROBE_INTERVAL) <= now;
        let poor_owner_report = report(owner).filter(|report| report.is_poor());

        match (poor_owner_report, report(node)) {
            (Some(_), None) => true,
            (Some(owner_report), Some(own_report)) => {
                own_report.at < owner_report.at || is_old(own_report)
            }
            (None, Some(own_report)) => is_home && own_report.is_poor() && is_old(own_report),
            (None, None) => false,
        }
    }
}

impl Machine {
    pub(crate) fn report_reach(
        &mut self,
        update: &ReachUpdate<'_>,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        self.sessions.require_live(update.node, update.session)?;
        if let Some(epoch) = update.epoch {
            self.ownerships
                .require_owner(&self.nodes, update.node, update.segment, epoch)?;
        }
        if !self.has_segment(update.segment) || !self.nodes.contains(update.node) {
            let segment = crate::text::truncate(update.segment.to_owned(), 100);
            return Err(Rejection::new(
                ErrorCode::BadRequest,
                msg!(unknown_segment_or_node, segment, update.node),
            ));
        }

        let ownership = self.ownerships.stored(update.segment);
        let mut report = ReachReport {
            reached: update.reached.min(update.total),
            total: update.total,
            at: self.time,
            since: self.time,
        };

        // A report without an epoch is the result of a path check, possibly from before the grant.
        // A check does not show every fault. It therefore only replaces the owner's poor report,
        // and gets the time of the grant so that it does not confirm the owner.
        let is_path_check = update.epoch.is_none() && ownership.owner == Some(update.node);
        if is_path_check && !report.is_poor() && self.feature_level() >= FeatureLevel::Four {
            let before = self.reach.report(update.segment, update.node);
            if before.is_none_or(|before| !before.is_poor()) {
                return Ok(Reply::Done);
            }
            report.at = ownership.since;
        }

        self.reach
            .store(update.segment, update.node, report, effects);
        self.takeovers.store_result(
            &self.context(),
            &self.ownerships,
            &self.reach,
            update.segment,
        );
        self.undo_failed_drain(update.segment, effects);
        self.review_placement(effects);
        Ok(Reply::Done)
    }

    /// Returns whether a cooldown is running, and does not apply to a node. Each node can skip it
    /// once in [`COOLDOWN_RESET_AFTER`].
    pub(crate) fn skips_cooldown(&self, segment: &str, node: NodeId) -> bool {
        let is_running = self.feature_level() >= FeatureLevel::Four
            && self.reach.cooldown_until(segment) > self.time;
        if !is_running {
            return false;
        }
        let Some(cooldown) = self.reach.cooldowns.get(segment) else {
            return false;
        };

        let is_recent = |record: &TakeoverRecord| {
            self.ownerships
                .granted_at(record)
                .saturating_add(COOLDOWN_RESET_AFTER)
                > cooldown.moved
        };
        // A full list may have lost the record of a recent loss. The cooldown then applies to every
        // node.
        let may_lack_records = self.takeovers.len() >= TAKEOVERS_MAX
            && self
                .takeovers
                .iter()
                .nth(self.next_evicted_takeover())
                .is_some_and(|oldest| is_recent(oldest));

        let is_loss = |record: &TakeoverRecord| {
            record.from == Some(node)
                && record.cause == TakeoverCause::PoorReach
                && is_recent(record)
        };

        !may_lack_records && !self.takeovers.of_segment(segment).any(is_loss)
    }

    /// Returns the segments that a node should probe and report on. These are the segments whose
    /// owner reaches less than half of the devices, if the node could take over, and the node's
    /// home segments for which its own last report was poor. A probe is repeated at most every 5 s.
    pub fn segments_to_probe(&self, node: NodeId) -> Vec<String> {
        let Some(info) = self.nodes.get(node) else {
            return vec![];
        };

        let is_candidate = self.sessions.is_alive(node) && !self.nodes.is_draining(node);

        let segments = self.site.segments.iter().filter(|(segment, spec)| {
            let is_home = spec.home.as_ref() == Some(&info.name);
            is_candidate
                && crate::ownership::reaches(info, segment)
                && self.reach.is_probe_due(
                    &self.ownerships,
                    self.time,
                    node,
                    segment.as_str(),
                    is_home,
                )
        });
        segments.map(|(segment, _)| segment.to_string()).collect()
    }
}
