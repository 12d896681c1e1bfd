//! Sets the system alarms that every device has by default: `not-evaluated`, `setpoint-lost` and
//! `samples-lost`.
//!
//! Each covers all tags of its device, so one fault raises one alarm.

use super::not_evaluated::{BlindCheck, unexplained};
use super::setpoint_lost::SetpointCheck;
use super::summary;
use crate::segment::Segment;
use crate::telemetry::readers::evaluated_inputs;
use crate::telemetry::readings::Readings;
use labkeeper_detect::{Now, SegmentDetectors};
use labkeeper_drivers::ValueStatus;
use labkeeper_drivers::bus::MissedChanges;
use labkeeper_machine::alarms::SystemReport;
use labkeeper_model::site::{Priority, SiteSpec};
use labkeeper_model::{AlarmId, Moment, Name, SystemAlarm, TagPath};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long an alarm must have been marked as stale. It is twice the duration of a takeover of its
/// input's segment.
const NOT_EVALUATED_AFTER: Duration = Duration::from_secs(5);
/// The number of timeouts after which a silent device has its communication fault. They are added
/// to [`NOT_EVALUATED_AFTER`].
const COMM_FAULT_TIMEOUTS: u32 = 3;
/// How long dropped readings are announced. An overload that recurs within the window of chatter
/// detection is then one occurrence.
const LOSS_SHOWN_FOR: Duration = Duration::from_secs(60);
/// The most time that counts between two checks, which are a second apart. A stall of this node
/// does not show that a fault has lasted.
const CHECK_GAP_MAX: Duration = Duration::from_secs(2);

/// The default alarms of one segment's devices.
pub(super) struct DeviceAlarms {
    devices: BTreeMap<Name, (BlindCheck, SetpointCheck)>,
    /// When readings were last lost, and the text that announces it.
    loss: Option<(Moment, String)>,
    checked_at: Moment,
    /// The time without the stalls of this node.
    running_time: Moment,
}

impl DeviceAlarms {
    pub(super) const fn new(now: Moment) -> Self {
        Self {
            devices: BTreeMap::new(),
            loss: None,
            checked_at: now,
            running_time: now,
        }
    }

    pub(super) fn record_overload(&mut self, segment: &str, now: Moment) {
        self.loss = Some((
            now,
            format!(
                "the alarms of {segment} have missed readings, because its owner is overloaded"
            ),
        ));
    }

    /// Looks for inputs whose changes the relay has lost since the last check.
    fn check_relay(&mut self, segment: &Segment, site: &SiteSpec, now: Moment) {
        let missed = segment.context.latest.missed_since(self.checked_at);
        if missed.is_empty() {
            return;
        }

        let name = segment.name.as_str();
        let inputs = evaluated_inputs(site);
        let missed: Vec<String> = missed
            .into_iter()
            .filter(|tag| inputs.contains(&(name, tag.clone())))
            .map(|tag| tag.to_string())
            .collect();

        if !missed.is_empty() {
            self.loss = Some((
                now,
                format!(
                    "{name} has missed changes of {}; check the link to their owner",
                    summary(&missed)
                ),
            ));
        }
    }

    /// Starts a check, and returns its time for the delays of the alarms.
    fn advance(&mut self, now: Moment) -> Moment {
        let gap = now.saturating_since(self.checked_at);
        self.checked_at = now;

        self.running_time = self.running_time.saturating_add(gap.min(CHECK_GAP_MAX));
        self.running_time
    }

    /// Checks all devices. It locks the replicated state for one device at a time.
    pub(super) fn update(
        &mut self,
        segment: &Segment,
        site: &SiteSpec,
        detectors: &SegmentDetectors,
        now: Now,
    ) {
        let mut unevaluated: BTreeMap<&str, Vec<(&AlarmId, &str)>> = BTreeMap::new();
        for (alarm, cause) in detectors.unevaluated() {
            // An alarm's id starts with the path of its tag, whose second part is the device.
            let device = alarm.as_str().split('/').nth(1).unwrap_or_default();
            unevaluated.entry(device).or_default().push((alarm, cause));
        }

        self.check_relay(segment, site, now.moment);
        let running_time = self.advance(now.moment);

        if let Some((at, _)) = &self.loss
            && now.moment.saturating_since(*at) >= LOSS_SHOWN_FOR
        {
            self.loss = None;
        }

        // Lost readings affect the whole segment, so only one device announces them.
        let announcer = if self.loss.is_some() {
            first_device_with_alarms(site, &segment.name)
        } else {
            None
        };

        self.devices.retain(|name, _| {
            site.devices
                .get(name)
                .is_some_and(|device| device.segment.as_str() == segment.name)
        });

        for (name, device) in &site.devices {
            if device.segment.as_str() != segment.name {
                continue;
            }

            let (blind, setpoints) = self.devices.entry(name.clone()).or_default();
            let (blind_alarms, setpoint_report) = segment.context.cluster.read(|machine| {
                let readings = Readings {
                    machine,
                    latest: &segment.context.latest,
                    is_reachable: &|_| true,
                    now: now.time,
                };
                let quality_of = |tag: &TagPath| {
                    let latest = segment.context.latest.get(tag);
                    latest.map(|measured| measured.sample.quality)
                };

                let blind_alarms = match unevaluated.get(name.as_str()) {
                    Some(alarms) => unexplained(machine, name, device, alarms, quality_of),
                    None => Vec::new(),
                };
                let setpoint_report =
                    setpoints.update(&readings, &segment.outputs, name, device, running_time);
                (blind_alarms, setpoint_report)
            });

            segment.owner_alarms.set_report(&setpoint_report);
            segment
                .owner_alarms
                .set_report(&samples_lost(segment, name, now.moment));
            segment
                .calculator
                .update_total_alarm(&segment.name, name, &segment.owner_alarms);

            let delay = NOT_EVALUATED_AFTER
                .saturating_add(device.timeout.saturating_mul(COMM_FAULT_TIMEOUTS));

            let id = SystemAlarm::NotEvaluated.id(name);
            let recorded = segment
                .context
                .cluster
                .read(|machine| machine.recorded_report(&id));
            let announced = recorded.as_ref().map(|report| &report.causes);

            let mut report = blind.update(name, blind_alarms, announced, delay, running_time);
            if announcer == Some(name)
                && let Some((_, text)) = &self.loss
            {
                report =
                    with_segment_fault(report, "missed-readings", text, highest_priority(segment));
            }
            segment.owner_alarms.set_report(&report);
        }
    }
}

/// Returns the state of a device's alarm `not-subscribed`.
pub(super) fn not_subscribed(device: &Name, missed: MissedChanges) -> SystemReport {
    let reasons: Vec<&str> = missed.values().map(String::as_str).collect();
    let text = (!reasons.is_empty()).then(|| format!("{device}: {}", reasons.join("; ")));

    SystemReport::of_text(SystemAlarm::NotSubscribed.id(device), text)
        .with_causes(missed.into_keys().map(str::to_owned))
}

/// Returns the state of a device's alarm `requirement`, or `None` if its values do not show it.
pub(super) fn unmet_requirement(device: &Name, values: &ValueStatus) -> Option<SystemReport> {
    let reason = match values {
        ValueStatus::Usable => None,
        ValueStatus::Restricted(reason) => Some(reason),
        ValueStatus::Unknown | ValueStatus::Unusable(_) => return None,
    };

    // Each reason has its own remedy, so each is announced.
    let text = reason.map(|reason| format!("{device}: {reason}"));
    let report = SystemReport::of_text(SystemAlarm::Requirement.id(device), text);
    Some(report.with_causes(reason.cloned()))
}

fn samples_lost(segment: &Segment, device: &Name, now: Moment) -> SystemReport {
    let losses = segment.context.recorder.losses.causes(device.as_str());
    let causes = losses
        .into_iter()
        .filter(|(_, at)| now.saturating_since(*at) < LOSS_SHOWN_FOR)
        .map(|(cause, _)| cause.to_owned());

    let text = describe_lost_samples(segment, device, now);
    SystemReport::of_text(SystemAlarm::SamplesLost.id(device), text).with_causes(causes)
}

/// Describes the samples of a device that the history has recently lost.
fn describe_lost_samples(segment: &Segment, device: &Name, now: Moment) -> Option<String> {
    let (at, tag) = segment.context.recorder.losses.of_device(device.as_str())?;
    if now.saturating_since(at) >= LOSS_SHOWN_FOR {
        return None;
    }

    Some(format!(
        "the history lacks changes of {}/{tag}; they came too fast, or the connection or the owner was interrupted",
        segment.name
    ))
}

/// Adds a fault that affects every alarm of the segment to a report of `not-evaluated`.
fn with_segment_fault(
    mut report: SystemReport,
    cause: &str,
    text: &str,
    priority: Priority,
) -> SystemReport {
    report.text = if report.active {
        format!("{text}; {}", report.text)
    } else {
        text.to_owned()
    };
    report.active = true;

    let others = std::mem::take(&mut report.causes);
    report
        .with_causes(std::iter::once(cause.to_owned()).chain(others))
        .with_priority(priority)
}

fn highest_priority(segment: &Segment) -> Priority {
    let highest = segment
        .context
        .cluster
        .read(|machine| machine.highest_alarm_priority(&segment.name));
    highest.unwrap_or(SystemAlarm::NotEvaluated.priority())
}

/// Announces that the alarm task has crashed. A restarted task clears the alarm, but a quarantined
/// one does not.
pub(super) fn announce_crash(segment: &Segment, site: &SiteSpec) {
    if let Some(device) = first_device_with_alarms(site, &segment.name) {
        let text = format!(
            "no alarm of {} is evaluated, because its alarm task has crashed",
            segment.name
        );
        let report = SystemReport::new(SystemAlarm::NotEvaluated.id(device), true, text)
            .with_causes(["crash".to_owned()])
            .with_priority(highest_priority(segment));
        segment.owner_alarms.set_report(&report);
    }
}

/// Returns the device that carries the alarm about a fault of the whole segment.
fn first_device_with_alarms<'s>(site: &'s SiteSpec, segment: &str) -> Option<&'s Name> {
    let devices = site
        .devices
        .iter()
        .filter(|(_, device)| device.segment.as_str() == segment);

    // `false` sorts first, so this is the first device with an alarm, or else the first device.
    devices
        .min_by_key(|(_, device)| device.tags.values().all(|tag| tag.alarms.is_empty()))
        .map(|(name, _)| name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_detect::Debounce;

    #[test]
    fn stall_of_the_node_does_not_use_up_the_delay_of_an_alarm() {
        let mut alarms = DeviceAlarms::new(Moment(0));
        let mut debounce = Debounce::default();
        let check = |second: u64| {
            debounce.update(
                Some(true),
                NOT_EVALUATED_AFTER,
                alarms.advance(Moment(second * 1_000_000_000)),
            )
        };
        assert_eq!(
            [1, 60, 61, 62, 63].map(check),
            [None, None, None, None, Some(true)]
        );
    }

    #[test]
    fn refused_monitor_does_not_hide_lost_updates() {
        let device = Name::new("plc").unwrap();
        assert!(!not_subscribed(&device, MissedChanges::new()).active);

        let missed = [
            ("refused", "a".to_owned()),
            ("updates-lost", "b".to_owned()),
        ];
        let report = not_subscribed(&device, missed.into());
        assert_eq!(report.text, "plc: a; b");
        assert_eq!(report.causes.len(), 2);
    }

    #[test]
    fn each_unmet_requirement_is_a_cause_of_its_own() {
        let device = Name::new("bath").expect("a name");
        let causes = |reason: &str| {
            let values = ValueStatus::Restricted(reason.into());
            unmet_requirement(&device, &values).map(|report| report.causes)
        };

        assert_ne!(causes("the unit is degF"), causes("the mode is manual"));
        assert_eq!(unmet_requirement(&device, &ValueStatus::Unknown), None);
    }
}
