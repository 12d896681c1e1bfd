//! Sets the two alarms that every device has by default: `system/not-evaluated/DEVICE` and `system/setpoint-lost/DEVICE`.
//!
//! Each covers all tags of its device, so one fault raises one alarm.

use super::setpoint_lost::SetpointCheck;
use super::summary;
use super::view::recorded;
use crate::segment::Segment;
use crate::telemetry::readings::Readings;
use labkeeper_detect::{Debounce, Now, SegmentDetectors};
use labkeeper_machine::Machine;
use labkeeper_machine::alarms::OwnerAlarm;
use labkeeper_model::site::{DeviceSpec, SiteSpec};
use labkeeper_model::{AlarmId, Moment, Name};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long an alarm must have been marked as stale. It is twice the duration of a takeover of its input's segment.
const NOT_EVALUATED_AFTER: Duration = Duration::from_secs(5);
/// The number of timeouts after which a silent device has its communication fault. They are added to [`NOT_EVALUATED_AFTER`].
const COMM_FAULT_TIMEOUTS: u32 = 3;
/// How long dropped readings are announced. An overload that recurs within the window of chatter detection is then one occurrence.
const OVERLOAD_SHOWN_FOR: Duration = Duration::from_secs(60);

/// The default alarms of one segment's devices.
#[derive(Default)]
pub(super) struct DeviceAlarms {
    devices: BTreeMap<Name, (Debounce, SetpointCheck)>,
    /// When readings were last dropped.
    pub(super) overloaded_at: Option<Moment>,
}

impl DeviceAlarms {
    /// Checks all devices. It locks the replicated state for one device at a time.
    pub(super) fn update(&mut self, segment: &Segment, site: &SiteSpec, detectors: &SegmentDetectors, now: Now) {
        let mut unevaluated: BTreeMap<&str, Vec<(&AlarmId, &str)>> = BTreeMap::new();
        for (alarm, cause) in detectors.unevaluated() {
            unevaluated.entry(alarm.as_str().split('/').nth(1).unwrap_or_default()).or_default().push((alarm, cause));
        }
        let is_overloaded = self.overloaded_at.is_some_and(|at| now.moment.saturating_since(at) < OVERLOAD_SHOWN_FOR);
        let overloaded = if is_overloaded { first_device_with_alarms(site, &segment.name) } else { None };
        self.devices.retain(|name, _| site.devices.get(name).is_some_and(|device| device.segment.as_str() == segment.name));
        for (name, device) in site.devices.iter().filter(|(_, device)| device.segment.as_str() == segment.name) {
            let (debounce, setpoints) = self.devices.entry(name.clone()).or_default();
            let (alarms, lost) = segment.context.cluster.read(|machine| {
                let readings = Readings { machine, latest: &segment.context.latest, is_reachable: &|_| true, now: now.time };
                let alarms = unevaluated.get(name.as_str()).map(|alarms| describe_unexplained(machine, name, device, alarms));
                (alarms.unwrap_or_default(), setpoints.update(&readings, name, device, now.moment))
            });
            segment.owner_alarms.set(OwnerAlarm::SetpointLost, name, lost);
            let delay = NOT_EVALUATED_AFTER.saturating_add(device.timeout.saturating_mul(COMM_FAULT_TIMEOUTS));
            let text = match debounce.update(Some(!alarms.is_empty()), delay, now.moment) {
                _ if overloaded == Some(name) => {
                    Some(format!("the alarms of {} have missed readings, because its owner is overloaded", segment.name))
                }
                Some(true) if !alarms.is_empty() => Some(format!("cannot evaluate {}", summary(&alarms))),
                Some(false) => None,
                Some(true) | None => continue,
            };
            segment.owner_alarms.set(OwnerAlarm::NotEvaluated, name, text);
        }
    }
}

/// Describes the unevaluated alarms of a device, except those that are silenced or that another alarm of the device explains.
fn describe_unexplained(machine: &Machine, name: &Name, device: &DeviceSpec, alarms: &[(&AlarmId, &str)]) -> Vec<String> {
    if machine.quarantine(name.as_str()).is_some() || recorded(machine, &AlarmId::comm_fault(&device.segment, name)).level.is_active() {
        return vec![];
    }
    let shown = alarms.iter().filter(|(id, _)| machine.alarm(id).is_some_and(|alarm| alarm.is_shown()));
    shown.map(|(id, cause)| format!("{id} ({cause})")).collect()
}

/// Announces that the alarm task has crashed. A restarted task clears the alarm, but a quarantined one does not.
pub(super) fn announce_crash(segment: &Segment, site: &SiteSpec) {
    if let Some(device) = first_device_with_alarms(site, &segment.name) {
        let text = format!("no alarm of {} is evaluated, because its alarm task has crashed", segment.name);
        segment.owner_alarms.set(OwnerAlarm::NotEvaluated, device, Some(text));
    }
}

/// Returns the device that carries the alarm about a fault of the whole segment.
fn first_device_with_alarms<'s>(site: &'s SiteSpec, segment: &str) -> Option<&'s Name> {
    let devices = site.devices.iter().filter(|(_, device)| device.segment.as_str() == segment);
    devices.min_by_key(|(_, device)| device.tags.values().all(|tag| tag.alarms.is_empty())).map(|(name, _)| name)
}
