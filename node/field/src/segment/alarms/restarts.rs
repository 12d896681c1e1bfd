//! Finds work whose device has restarted too quickly for a communication fault (ADR 0062). The evidence is a verified setpoint that is lost
//! just after a new connection. A loss alone is not enough, because an action or a user at the device can change a value on purpose.

use crate::segment::Segment;
use crate::telemetry::readings::Readings;
use crate::telemetry::setpoint_loss::VerifiedSetpoint;
use labkeeper_detect::Now;
use labkeeper_machine::LogCommand;
use labkeeper_machine::outage::OutageCheck;
use labkeeper_model::{Moment, Name, TagPath, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A reconnected device has been read after this time and two polls. It covers the start of a Python driver.
const READ_WITHIN: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Restarts {
    /// The number of connection attempts of each device that has reconnected, and when it last changed.
    reconnects: BTreeMap<Name, (u64, Moment)>,
    /// Each loss counts once, so that a user can resume work in spite of it.
    lost: BTreeSet<TagPath>,
}

impl Restarts {
    /// Requests the check of the work that has just lost a setpoint in a restart.
    pub(super) fn update(&mut self, segment: &Segment, now: Now) {
        let lost: BTreeSet<TagPath> = segment.context.cluster.read(|machine| {
            let readings = Readings { machine, latest: &segment.context.latest, is_reachable: &|_| true, now: now.time };
            let is_here = |tag: &TagPath| tag.segment() == segment.name.as_str();
            let tags = machine.work_using(is_here).into_iter().flat_map(|work| machine.tags_to_check(&work));
            tags.filter(|tag| is_here(tag) && is_lost(&readings, tag)).collect()
        });
        // This comes second, so that it includes the connection over which the loss was read.
        self.record_reconnects(segment, now.moment);
        let new: BTreeSet<TagPath> =
            lost.difference(&self.lost).filter(|tag| self.follows_reconnect(segment, tag, now.moment)).cloned().collect();
        if !new.is_empty() {
            for work in segment.context.cluster.read(|machine| machine.work_using(|tag| new.contains(tag))) {
                segment.report(LogCommand::ReportOutageCheck(OutageCheck { work, index: OutageCheck::REQUEST, problem: String::new() }));
            }
        }
        self.lost = lost;
    }

    fn record_reconnects(&mut self, segment: &Segment, now: Moment) {
        let previous = std::mem::take(&mut self.reconnects);
        for (_, bus) in segment.buses() {
            let stats = bus.stats();
            for device in stats.devices.keys().filter(|_| stats.connects > 1) {
                let unchanged = previous.get(device).copied().filter(|(connects, _)| *connects == stats.connects);
                self.reconnects.insert(device.clone(), unchanged.unwrap_or((stats.connects, now)));
            }
        }
    }

    fn follows_reconnect(&self, segment: &Segment, tag: &TagPath, now: Moment) -> bool {
        segment.site.tag(tag).zip(self.reconnects.get(tag.device())).is_some_and(|((device, spec), (_, at))| {
            now.saturating_since(*at) <= READ_WITHIN.saturating_add(device.poll_interval(spec).saturating_mul(2))
        })
    }
}

fn is_lost(readings: &Readings<'_>, tag: &TagPath) -> bool {
    let Some(((device, spec), verified)) = readings.machine.site().tag(tag).zip(VerifiedSetpoint::of(readings.machine, tag)) else {
        return false;
    };
    let sample = |tag: &TagPath| Some(readings.sample(tag, device));
    // A separate readback of a number can overshoot.
    let may_settle = verified.separate_readback.is_some() && !matches!(verified.setpoint.value, Value::Bool(_));
    let differs = if may_settle { verified.own_contradiction(sample).is_some() } else { verified.loss(sample).is_some() };
    differs && spec.setpoint_alarm && !verified.is_forced()
}
