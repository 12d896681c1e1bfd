//! Sets the system alarms that every device has by default: `not-evaluated`, `setpoint-lost` and
//! `samples-lost`.
//!
//! Each covers all tags of its device, so one fault raises one alarm.

use super::setpoint_lost::SetpointCheck;
use super::summary;
use super::view::recorded;
use crate::segment::Segment;
use crate::telemetry::readers::evaluated_inputs;
use crate::telemetry::readings::Readings;
use labkeeper_detect::{Debounce, Now, SegmentDetectors};
use labkeeper_machine::Machine;
use labkeeper_model::site::{DeviceSpec, SiteSpec};
use labkeeper_model::{AlarmId, Moment, Name, SystemAlarm};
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
    devices: BTreeMap<Name, (Debounce, SetpointCheck)>,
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
        let (name, inputs) = (segment.name.as_str(), evaluated_inputs(site));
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
        let gap = now.saturating_since(std::mem::replace(&mut self.checked_at, now));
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
            unevaluated
                .entry(alarm.as_str().split('/').nth(1).unwrap_or_default())
                .or_default()
                .push((alarm, cause));
        }
        self.check_relay(segment, site, now.moment);
        let running_time = self.advance(now.moment);
        self.loss
            .take_if(|(at, _)| now.moment.saturating_since(*at) >= LOSS_SHOWN_FOR);
        let announcer = self
            .loss
            .as_ref()
            .and_then(|_| first_device_with_alarms(site, &segment.name));
        self.devices.retain(|name, _| {
            site.devices
                .get(name)
                .is_some_and(|device| device.segment.as_str() == segment.name)
        });
        for (name, device) in site
            .devices
            .iter()
            .filter(|(_, device)| device.segment.as_str() == segment.name)
        {
            let (debounce, setpoints) = self.devices.entry(name.clone()).or_default();
            let (alarms, lost) = segment.context.cluster.read(|machine| {
                let readings = Readings {
                    machine,
                    latest: &segment.context.latest,
                    is_reachable: &|_| true,
                    now: now.time,
                };
                let alarms = unevaluated
                    .get(name.as_str())
                    .map(|alarms| describe_unexplained(machine, name, device, alarms));
                (
                    alarms.unwrap_or_default(),
                    setpoints.update(&readings, &segment.outputs, name, device, running_time),
                )
            });
            segment
                .owner_alarms
                .set(SystemAlarm::SetpointLost, name, lost);
            segment.owner_alarms.set(
                SystemAlarm::SamplesLost,
                name,
                describe_lost_samples(segment, name, now.moment),
            );
            segment
                .calculator
                .update_total_alarm(&segment.name, name, &segment.owner_alarms);
            let delay = NOT_EVALUATED_AFTER
                .saturating_add(device.timeout.saturating_mul(COMM_FAULT_TIMEOUTS));
            let text = match debounce.update(Some(!alarms.is_empty()), delay, running_time) {
                _ if announcer == Some(name) => self.loss.as_ref().map(|(_, text)| text.clone()),
                Some(true) if !alarms.is_empty() => {
                    Some(format!("cannot evaluate {}", summary(&alarms)))
                }
                Some(false) => None,
                Some(true) | None => continue,
            };
            segment
                .owner_alarms
                .set(SystemAlarm::NotEvaluated, name, text);
        }
    }
}

/// Describes the samples of a device that the history has recently lost.
fn describe_lost_samples(segment: &Segment, device: &Name, now: Moment) -> Option<String> {
    let (at, tag) = segment.context.recorder.losses.of_device(device.as_str())?;
    let text = || {
        format!(
            "the history lacks changes of {}/{tag}; check the device's rate and its connection",
            segment.name
        )
    };
    (now.saturating_since(at) < LOSS_SHOWN_FOR).then(text)
}

/// Describes the unevaluated alarms of a device, except those that are silenced or that another
/// alarm of the device explains.
fn describe_unexplained(
    machine: &Machine,
    name: &Name,
    device: &DeviceSpec,
    alarms: &[(&AlarmId, &str)],
) -> Vec<String> {
    if machine.quarantine(name.as_str()).is_some()
        || recorded(machine, &AlarmId::comm_fault(&device.segment, name))
            .level
            .is_active()
    {
        return vec![];
    }
    let shown = alarms
        .iter()
        .filter(|(id, _)| machine.alarm(id).is_some_and(|alarm| alarm.is_shown()));
    shown.map(|(id, cause)| format!("{id} ({cause})")).collect()
}

/// Announces that the alarm task has crashed. A restarted task clears the alarm, but a quarantined
/// one does not.
pub(super) fn announce_crash(segment: &Segment, site: &SiteSpec) {
    if let Some(device) = first_device_with_alarms(site, &segment.name) {
        let text = format!(
            "no alarm of {} is evaluated, because its alarm task has crashed",
            segment.name
        );
        segment
            .owner_alarms
            .set(SystemAlarm::NotEvaluated, device, Some(text));
    }
}

/// Returns the device that carries the alarm about a fault of the whole segment.
fn first_device_with_alarms<'s>(site: &'s SiteSpec, segment: &str) -> Option<&'s Name> {
    let devices = site
        .devices
        .iter()
        .filter(|(_, device)| device.segment.as_str() == segment);
    devices
        .min_by_key(|(_, device)| device.tags.values().all(|tag| tag.alarms.is_empty()))
        .map(|(name, _)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stall_of_the_node_does_not_use_up_the_delay_of_an_alarm() {
        let (mut alarms, mut debounce) = (DeviceAlarms::new(Moment(0)), Debounce::default());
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
}
