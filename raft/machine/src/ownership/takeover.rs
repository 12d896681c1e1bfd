//! Takeover records: every grant of a segment to a node, timed from the loss of the previous owner
//! until the new owner has control.
//!
//! The state machine knows when an owner last renewed its session, when the session ended and when
//! the segment was granted. The new owner reports when the devices were connected and read, and
//! when control was enabled. Together these times show how long the segment was uncontrolled.
//!
//! The takeover of the devices themselves is done elsewhere.

use crate::audit::{AuditEvent, SYSTEM_ACTOR};
use crate::cluster::nodes::Nodes;
use crate::context::Context;
use crate::ownership::reach::Reach;
use crate::ownership::table::Ownerships;
use crate::reply::{Effect, Rejection, Reply};
use crate::state::{ReachReport, TakeoverCause, TakeoverRecord, TakeoverReport, Vacancy};
use crate::{FeatureLevel, Machine};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{Epoch, NodeId, Timestamp, msg};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// Maximum number of stored takeovers. A failing node loses about ten segments, so this covers
/// twenty failures or more. A record takes about 200 bytes, so all take 40 kB. Older takeovers
/// remain in the audit log.
pub const TAKEOVERS_MAX: usize = 200;

/// How far an owner's clock may be ahead of the site time. Command reports have the same bound.
const CLOCK_AHEAD_MAX: Duration = Duration::from_secs(60);

/// The latest takeovers of all segments.
#[derive(Clone, Debug, Default)]
pub(crate) struct Takeovers {
    /// Oldest first.
    records: VecDeque<Arc<TakeoverRecord>>,
}

impl Takeovers {
    pub(crate) fn restore(records: Vec<Arc<TakeoverRecord>>) -> Self {
        Self {
            records: records.into(),
        }
    }

    /// Returns the records, oldest first.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &Arc<TakeoverRecord>> {
        self.records.iter()
    }

    pub(crate) fn len(&self) -> usize {
        self.records.len()
    }

    pub(crate) fn newest(&self) -> Option<&Arc<TakeoverRecord>> {
        self.records.back()
    }

    /// Returns the recorded takeovers of a segment, newest first.
    pub(crate) fn of_segment(&self, segment: &str) -> impl Iterator<Item = &TakeoverRecord> {
        self.records
            .iter()
            .rev()
            .map(|record| &**record)
            .filter(move |record| record.segment == segment)
    }

    /// Returns the record of the grant under an epoch.
    pub(crate) fn under_epoch(&self, segment: &str, epoch: Epoch) -> Option<&TakeoverRecord> {
        self.of_segment(segment)
            .find(|record| record.epoch == epoch)
    }

    /// Returns the record of the grant under an epoch, if it has followed the loss of an owner.
    pub(crate) fn after_loss(&self, segment: &str, epoch: Epoch) -> Option<&TakeoverRecord> {
        let takeover = self.under_epoch(segment, epoch)?;

        match takeover.cause {
            TakeoverCause::SessionExpired | TakeoverCause::Restarted => Some(takeover),
            _ => None,
        }
    }

    /// Returns the takeovers of a segment since an owner last gained control of it, newest first.
    fn without_control(
        &self,
        site: &SiteSpec,
        ownerships: &Ownerships,
        reach: &Reach,
        segment: &str,
    ) -> impl Iterator<Item = &TakeoverRecord> {
        self.of_segment(segment)
            .take_while(move |record| !has_gained_control(site, ownerships, reach, record))
    }

    /// Stores the result of a segment's latest takeover, so that a later failure or configuration
    /// does not change it.
    pub(super) fn store_result(
        &mut self,
        context: &Context,
        ownerships: &Ownerships,
        reach: &Reach,
        segment: &str,
    ) {
        if context.feature_level < FeatureLevel::Four {
            return;
        }

        let result = self.of_segment(segment).next().and_then(|record| {
            record
                .report
                .map(|_| has_gained_control(&context.site, ownerships, reach, record))
        });

        if let Some(record) = self
            .records
            .iter_mut()
            .rfind(|record| record.segment == segment)
        {
            Arc::make_mut(record).gained_control = result;
        }
    }

    /// Stores the new owner's report, and returns the completed record. Returns `None` if the
    /// takeover was already reported, or its record was evicted.
    fn store_report(
        &mut self,
        segment: &str,
        epoch: Epoch,
        reported: TakeoverReport,
        now: Timestamp,
    ) -> Option<TakeoverRecord> {
        let record = self.records.iter_mut().rfind(|record| {
            record.segment == segment && record.epoch == epoch && record.report.is_none()
        })?;

        let record = Arc::make_mut(record);
        let latest = now.saturating_add(CLOCK_AHEAD_MAX);
        record.report = Some(clamp_step_times(reported, record.assigned, latest));
        Some(record.clone())
    }

    fn push(&mut self, record: TakeoverRecord) {
        self.records.push_back(Arc::new(record));
    }

    fn evict(&mut self, index: usize) {
        self.records.remove(index);
    }
}

impl Machine {
    /// Records that a segment was granted to a node.
    pub(crate) fn begin_takeover(&mut self, segment: &str, to: NodeId, vacancy: Option<Vacancy>) {
        let record = TakeoverRecord {
            segment: segment.to_owned(),
            from: vacancy.map(|vacancy| vacancy.from),
            to,
            epoch: self.ownerships.stored(segment).epoch,
            cause: vacancy.map_or(TakeoverCause::FirstOwner, |vacancy| vacancy.cause),
            last_renewal: vacancy.map(|vacancy| vacancy.last_renewal),
            ended: vacancy.map(|vacancy| vacancy.since),
            assigned: self.time,
            log_index: self.applied,
            report: None,
            gained_control: None,
        };
        self.takeovers.push(record);

        while self.takeovers.len() > TAKEOVERS_MAX {
            self.takeovers.evict(self.next_evicted_takeover());
        }
    }

    /// Returns the index of the oldest record that no drain waits for. Without its record, a drain
    /// would count as done. The newer half is always kept, because alarms and outages need the
    /// latest records.
    pub(super) fn next_evicted_takeover(&self) -> usize {
        let is_awaited = |record: &TakeoverRecord| {
            self.feature_level() >= FeatureLevel::Four
                && record.from.is_some_and(|node| self.nodes.is_draining(node))
                && self
                    .takeovers_without_control(&record.segment)
                    .any(|unfinished| unfinished.epoch == record.epoch)
        };

        self.takeovers
            .iter()
            .take(TAKEOVERS_MAX / 2)
            .position(|record| !is_awaited(record))
            .unwrap_or(0)
    }

    /// Returns the takeovers of a segment since an owner last gained control of it, newest first.
    pub fn takeovers_without_control(
        &self,
        segment: &str,
    ) -> impl Iterator<Item = &TakeoverRecord> {
        self.takeovers
            .without_control(&self.site, &self.ownerships, &self.reach, segment)
    }

    pub(crate) fn report_takeover(
        &mut self,
        node: NodeId,
        segment: &str,
        epoch: Epoch,
        reported: TakeoverReport,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        self.ownerships
            .require_owner(&self.nodes, node, segment, epoch)?;

        // A retry changes nothing.
        let Some(takeover) = self
            .takeovers
            .store_report(segment, epoch, reported, self.time)
        else {
            return Ok(Reply::Done);
        };

        self.takeovers
            .store_result(&self.context(), &self.ownerships, &self.reach, segment);
        if let Some(event) = takeover_event(&self.nodes, &takeover) {
            self.write_audit(event);
        }
        effects.push(Effect::TakenOver {
            segment: segment.to_owned(),
        });
        self.end_takeover_grace(segment, effects);

        // These counts include programs. From feature level 4 on, every owner corrects its own
        // report, and counts only instruments.
        let has_reached_half = takeover.report.is_some_and(|report| {
            u64::from(report.devices_reached) * 2 >= u64::from(report.devices)
        });
        if self.feature_level() < FeatureLevel::Four && has_reached_half {
            self.correct_reach_report(&takeover, effects);
        }

        Ok(Reply::Done)
    }

    /// Replaces a poor reach report from an earlier probe, because the new owner has now reached
    /// its devices.
    fn correct_reach_report(&mut self, takeover: &TakeoverRecord, effects: &mut Vec<Effect>) {
        let Some(report) = takeover.report else {
            return;
        };
        let is_poor = self
            .reach
            .report(&takeover.segment, takeover.to)
            .is_some_and(|reach| reach.is_poor());
        let is_configured = self.has_segment(&takeover.segment) && self.nodes.contains(takeover.to);
        if !is_poor || !is_configured {
            return;
        }

        let reach = ReachReport {
            reached: report.devices_reached,
            total: report.devices,
            at: self.time,
            since: self.time,
        };
        self.reach
            .store(&takeover.segment, takeover.to, reach, effects);
        self.review_placement(effects);
    }
}

/// Clamps each reported time so that it is not before the previous step or after `latest`. The
/// clocks of nodes differ, but the order of the steps is certain.
fn clamp_step_times(
    report: TakeoverReport,
    assigned: Timestamp,
    latest: Timestamp,
) -> TakeoverReport {
    let latest = latest.max(assigned);
    let connected = report.connected.clamp(assigned, latest);
    let read = report.read.clamp(connected, latest);
    let enabled = report.enabled.clamp(read, latest);

    TakeoverReport {
        connected,
        read,
        enabled,
        ..report
    }
}

/// The owner must have read half of the instruments, or have confirmed that its path is not the
/// reason why it has not.
fn has_gained_control(
    site: &SiteSpec,
    ownerships: &Ownerships,
    reach: &Reach,
    takeover: &TakeoverRecord,
) -> bool {
    let Some(report) = takeover.report else {
        return false;
    };

    let had_control = takeover
        .gained_control
        .unwrap_or_else(|| has_read_half(site, &takeover.segment, report));
    if had_control {
        return true;
    }

    ownerships
        .in_force_since(takeover)
        .is_some_and(|since| reach.is_good_since(&takeover.segment, takeover.to, since))
}

/// A program starts on any node, so it does not count.
fn has_read_half(site: &SiteSpec, segment: &str, report: TakeoverReport) -> bool {
    let devices = site
        .devices
        .iter()
        .filter(|(_, device)| device.segment.as_str() == segment);
    let programs = devices
        .filter(|(name, _)| crate::runs::is_program(site, name))
        .count();
    let instruments =
        |devices: u32| devices.saturating_sub(u32::try_from(programs).unwrap_or(u32::MAX));

    report.devices_reached >= report.devices
        || instruments(report.devices_reached) >= instruments(report.devices).div_ceil(2).max(1)
}

fn takeover_event<'a>(nodes: &Nodes, takeover: &'a TakeoverRecord) -> Option<AuditEvent<'a>> {
    let report = takeover.report?;
    let gap = takeover.gap()?;

    let elapsed_ms = |time: Timestamp| time.saturating_since(takeover.began()).as_millis();
    let from = nodes.owner_name(takeover.from);
    let detail = msg!(
        takeover_completed,
        from,
        nodes.name(takeover.to),
        takeover.epoch,
        takeover.cause.describe(),
        gap.as_millis(),
        elapsed_ms(takeover.assigned),
        elapsed_ms(report.connected),
        elapsed_ms(report.read),
        elapsed_ms(report.enabled),
        report.devices_reached,
        report.devices
    );

    Some(AuditEvent {
        actor: SYSTEM_ACTOR,
        action: "takeover",
        target: &takeover.segment,
        detail,
        reason: "",
    })
}
