//! The detectors of all alarms of one segment. Routes each reading to the detectors that need it,
//! and collects their pending reports.
//!
//! This module does not know how readings arrive or how reports reach the log.

use crate::AlarmReport;
use crate::comm_fault::{CommFault, Responding};
use crate::condition::RecordedCondition;
use crate::detector::{Detector, PastWindow};
use crate::inputs::{Inputs, Now};
use crate::replay::{Replay, ReplayedInputs, other_inputs};
use labkeeper_expression::Expression;
use labkeeper_model::site::{AlarmKind, AlarmSpec, DeviceSpec, SiteSpec, TagSpec};
use labkeeper_model::{AlarmId, Name, Sample, TagPath, Timestamp, Value};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// A report that has not been committed yet. Its alarm and its timestamp identify it.
#[derive(Clone, Debug, PartialEq)]
pub struct PendingReport {
    pub alarm: AlarmId,
    /// When the change was detected. It is later than every earlier report of the alarm.
    pub at: Timestamp,
    pub report: AlarmReport,
}

/// The detectors of one segment.
pub struct SegmentDetectors {
    segment: Name,
    detectors: BTreeMap<AlarmId, Detector>,
    faults: BTreeMap<AlarmId, CommFault>,
    /// For each tag, the alarms that evaluate only its readings.
    listeners: BTreeMap<TagPath, Vec<AlarmId>>,
    replay: Replay,
    /// The alarms that may have pending reports.
    with_pending: BTreeSet<AlarmId>,
}

impl SegmentDetectors {
    /// Creates the detectors for the alarms that are configured for a segment. Each continues from
    /// its recorded condition. `same_poll_window` gives the time within which the changes of a
    /// tag's device belong to one poll.
    pub fn new(
        site: &SiteSpec,
        segment: &Name,
        recorded: &dyn Fn(&AlarmId) -> RecordedCondition,
        same_poll_window: fn(&DeviceSpec, &TagSpec) -> Duration,
        now: Now,
    ) -> Self {
        let mut detectors = Self {
            segment: segment.clone(),
            detectors: BTreeMap::new(),
            faults: BTreeMap::new(),
            listeners: BTreeMap::new(),
            replay: Replay::default(),
            with_pending: BTreeSet::new(),
        };

        let mut faults = vec![];
        for (name, device) in site
            .devices
            .iter()
            .filter(|(_, device)| device.segment == *segment)
        {
            let id = AlarmId::comm_fault(segment, name);
            let fault = recorded(&id);
            faults.push((id, CommFault::new(fault, now)));

            for (tag, spec) in device
                .tags
                .iter()
                .flat_map(|(tag, spec)| spec.alarms.iter().map(move |alarm| (tag, alarm)))
            {
                let id = AlarmId::for_tag(&TagPath::new(segment, name, tag), &spec.name);
                let mut detector =
                    Detector::new((name, device), tag, spec, site, recorded(&id), now);
                if fault.level.is_active() {
                    detector.skip_takeover_grace();
                }

                let with_window = |input: TagPath| {
                    site.tag(&input)
                        .map(|(device, tag)| same_poll_window(device, tag))
                        .map(|window| (input, window))
                };
                let replayed = other_inputs(spec, site)
                    .into_iter()
                    .chain(detector.compared_tag().cloned());
                detectors
                    .replay
                    .add(&id, &replayed.filter_map(with_window).collect());

                for source in detector
                    .sources()
                    .into_iter()
                    .filter(|_| !detector.is_combined())
                {
                    detectors
                        .listeners
                        .entry(source)
                        .or_default()
                        .push(id.clone());
                }

                detectors.detectors.insert(id, detector);
            }
        }

        // A map that is built at once fills its nodes. Inserting in order would leave them half
        // empty.
        detectors.faults = faults.into_iter().collect();
        detectors
    }

    /// Takes over the detectors that a change from the configuration `old` to `new` does not
    /// affect, with their timers, rate windows and pending reports. `continues` returns whether a
    /// device keeps running.
    pub fn inherit(
        &mut self,
        mut previous: Self,
        old: &SiteSpec,
        new: &SiteSpec,
        continues: impl Fn(&Name) -> bool,
    ) {
        for (name, device) in new
            .devices
            .iter()
            .filter(|(name, device)| device.segment == self.segment && continues(name))
        {
            self.faults.extend(
                previous
                    .faults
                    .remove_entry(&AlarmId::comm_fault(&self.segment, name)),
            );

            for (tag, alarm) in device
                .tags
                .iter()
                .flat_map(|(tag, spec)| spec.alarms.iter().map(move |alarm| (tag, alarm)))
            {
                let path = TagPath::new(&self.segment, name, tag);
                if old
                    .tag(&path)
                    .is_some_and(|(_, spec)| spec.alarms.contains(alarm))
                    && conditions(alarm, old) == conditions(alarm, new)
                {
                    self.detectors.extend(
                        previous
                            .detectors
                            .remove_entry(&AlarmId::for_tag(&path, &alarm.name)),
                    );
                }
            }
        }

        self.replay.inherit(previous.replay, |tag| {
            tag.segment() == self.segment.as_str()
                && Name::new(tag.device()).is_ok_and(|device| continues(&device))
        });
        self.with_pending = previous.with_pending;
        self.prune_with_pending();
    }

    /// Returns the tags whose readings the detectors need.
    pub fn sources(&self) -> impl Iterator<Item = &TagPath> {
        self.listeners.keys().chain(
            self.replay
                .tags()
                .filter(|tag| !self.listeners.contains_key(*tag)),
        )
    }

    /// Returns the alarms that cannot be evaluated, each with the cause.
    pub fn unevaluated(&self) -> impl Iterator<Item = (&AlarmId, &str)> {
        self.detectors
            .iter()
            .filter_map(|(id, detector)| Some((id, detector.unevaluated_cause()?)))
    }

    /// Returns the ids of all alarms, including the communication faults.
    pub fn alarms(&self) -> impl Iterator<Item = &AlarmId> {
        self.detectors.keys().chain(self.faults.keys())
    }

    /// Sets a tag's last known value from before these detectors started.
    pub fn handle_last_known(&mut self, tag: &TagPath, value: &Value) {
        for id in self.listeners.get(tag).into_iter().flatten() {
            if let Some(detector) = self.detectors.get_mut(id) {
                detector.handle_last_known(value.clone());
            }
        }
    }

    /// Continues the windows of an earlier owner.
    pub fn handle_past(&mut self, windows: &[(AlarmId, PastWindow)]) {
        for (id, past) in windows {
            if let Some(detector) = self.detectors.get_mut(id) {
                detector.handle_past(past);
            }
        }
    }

    /// Passes a reading to the detectors that need it.
    pub fn handle_sample(&mut self, tag: &TagPath, sample: &Sample, now: Now, inputs: &dyn Inputs) {
        self.replay
            .put(tag, sample, now.moment, |replay, id, time| {
                let Some(detector) = self.detectors.get_mut(id) else {
                    return;
                };

                // The clock of another node may have given the time, and a report must not be from
                // the future.
                detector.handle_replayed(
                    Now {
                        time: time.min(now.time),
                        ..now
                    },
                    &ReplayedInputs {
                        replay,
                        current: inputs,
                    },
                );
                if !detector.pending().is_empty() {
                    self.with_pending.insert(id.clone());
                }
            });

        for id in self.listeners.get(tag).into_iter().flatten() {
            let Some(detector) = self.detectors.get_mut(id) else {
                continue;
            };
            detector.handle_sample(sample, now, inputs);
            if !detector.pending().is_empty() {
                self.with_pending.insert(id.clone());
            }
        }
    }

    /// Passes a device's response status and last error to its communication fault detector. Call
    /// it periodically.
    pub fn handle_device(
        &mut self,
        device: &Name,
        responding: Responding,
        last_error: Option<&str>,
        now: Now,
    ) {
        let id = AlarmId::comm_fault(&self.segment, device);
        let Some(fault) = self.faults.get_mut(&id) else {
            return;
        };

        fault.handle(responding, last_error, now);
        if !fault.pending().is_empty() {
            self.with_pending.insert(id);
        }
    }

    /// Updates the time-based state of all tag alarms. Call it periodically.
    pub fn handle_time(&mut self, now: Now, inputs: &dyn Inputs) {
        self.replay.release_deferred(now.moment);
        let inputs = ReplayedInputs {
            replay: &self.replay,
            current: inputs,
        };

        for (id, detector) in &mut self.detectors {
            if self.replay.is_deferred(id) {
                continue;
            }
            detector.handle_replayed(now, &inputs);
            if !detector.pending().is_empty() {
                self.with_pending.insert(id.clone());
            }
        }
    }

    /// Returns up to `limit` pending reports, oldest first. The reports of each alarm are in order.
    pub fn pending(&self, limit: usize) -> Vec<PendingReport> {
        let reports_of = |id: &AlarmId| {
            self.reports(id)
                .map(|(at, report)| (at, id.clone(), report))
                .collect::<Vec<_>>()
        };

        let mut pending: Vec<_> = self.with_pending.iter().flat_map(reports_of).collect();
        pending.sort_by_key(|(at, ..)| *at);
        pending.truncate(limit);

        pending
            .into_iter()
            .map(|(at, alarm, report)| PendingReport { alarm, at, report })
            .collect()
    }

    /// Removes these reports, which have been committed.
    pub fn mark_delivered(&mut self, reports: &[PendingReport]) {
        for PendingReport { alarm, at, .. } in reports {
            if let Some(detector) = self.detectors.get_mut(alarm) {
                detector.mark_delivered(*at);
            }
            if let Some(fault) = self.faults.get_mut(alarm) {
                fault.mark_delivered(*at);
            }
        }
        self.prune_with_pending();
    }

    /// Reconciles all detectors with the replicated state, which must be at least as new as the
    /// last delivered report.
    pub fn reconcile(&mut self, recorded: &dyn Fn(&AlarmId) -> RecordedCondition) {
        self.detectors
            .iter_mut()
            .for_each(|(id, detector)| detector.reconcile(recorded(id)));
        self.faults
            .iter_mut()
            .for_each(|(id, fault)| fault.reconcile(recorded(id)));
        self.prune_with_pending();
    }

    fn reports(&self, id: &AlarmId) -> impl Iterator<Item = (Timestamp, AlarmReport)> {
        self.queue(id).into_iter().flatten().cloned()
    }

    fn queue(&self, id: &AlarmId) -> Option<&VecDeque<(Timestamp, AlarmReport)>> {
        self.detectors
            .get(id)
            .map(Detector::pending)
            .or_else(|| self.faults.get(id).map(CommFault::pending))
    }

    fn prune_with_pending(&mut self) {
        let mut with_pending = std::mem::take(&mut self.with_pending);
        with_pending.retain(|id| self.queue(id).is_some_and(|reports| !reports.is_empty()));
        self.with_pending = with_pending;
    }
}

/// Returns an alarm's expressions, with the site's named conditions expanded.
fn conditions(alarm: &AlarmSpec, site: &SiteSpec) -> [Option<Expression>; 2] {
    let source = if let AlarmKind::Expression { source } = &alarm.kind {
        Some(source.as_str())
    } else {
        None
    };
    [source, alarm.suppress_when.as_deref()].map(|text| Expression::condition(text?, site).ok())
}

#[cfg(test)]
#[path = "segment_detectors_tests.rs"]
mod tests;
