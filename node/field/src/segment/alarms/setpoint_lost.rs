//! Decides when a device has the alarm `system/setpoint-lost/DEVICE`. The state, the samples and
//! the time are passed in.

use super::summary;
use crate::output::Controllers;
use crate::telemetry::readings::Readings;
use crate::telemetry::setpoint_loss::VerifiedSetpoint;
use labkeeper_detect::Debounce;
use labkeeper_drivers::capabilities;
use labkeeper_model::site::{AlarmKind, DeviceSpec, TagSpec};
use labkeeper_model::{Moment, Name, Quality, Revision, SystemAlarm, TagPath, UncertainReason};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a device must differ. It is twice the duration of a takeover, whose policy may write
/// the setpoint again.
const RAISE_AFTER: Duration = Duration::from_secs(5);
/// The longest time that a separate readback gets to return. It covers the overshoot of a
/// temperature, whose verify timeout can be hours.
const SETTLE_MAX: Duration = Duration::from_secs(300);

/// The check of one device's verified setpoints.
#[derive(Default)]
pub(super) struct SetpointCheck {
    tags: BTreeMap<TagPath, TagCheck>,
    has_run: bool,
}

#[derive(Default)]
struct TagCheck {
    revision: Revision,
    /// Whether the setpoint is older than this check, so that an earlier owner may have found it
    /// lost.
    is_inherited: bool,
    debounce: Debounce,
    is_lost: Option<bool>,
    cause: Option<String>,
}

impl SetpointCheck {
    /// Returns the text of the alarm if it must be active. Call it about once a second.
    pub(super) fn update(
        &mut self,
        readings: &Readings<'_>,
        outputs: &Controllers,
        name: &Name,
        device: &DeviceSpec,
        now: Moment,
    ) -> Option<String> {
        let recorded = readings
            .machine
            .owner_alarm_text(SystemAlarm::SetpointLost, name);
        let is_inherited = !std::mem::replace(&mut self.has_run, true);
        let mut previous = std::mem::take(&mut self.tags);
        let (mut lost, mut keeps_recorded) = (vec![], false);
        for (tag, spec) in device
            .tags
            .iter()
            .filter(|(tag, spec)| is_checked(device, tag, spec))
        {
            let path = TagPath::new(&device.segment, name, tag);
            let Some(verified) = VerifiedSetpoint::of(readings.machine, &path) else {
                let check = previous
                    .remove(&path)
                    .filter(|check| check.is_lost == Some(true));
                let is_named = recorded.is_some_and(|text| {
                    text.split([' ', ',', ';'])
                        .any(|word| word == path.as_str())
                });
                if (check.is_some() || is_named)
                    && lacks_new_setpoint(readings, &path, device, (tag, spec))
                {
                    let check = check.unwrap_or_else(|| TagCheck {
                        is_lost: Some(true),
                        ..TagCheck::default()
                    });
                    lost.push(check.describe(&path));
                    self.tags.insert(path, check);
                }
                continue;
            };
            // A discrepancy alarm covers the tag with its own limits, except after a takeover or an
            // interlock has left another value.
            if spec
                .alarms
                .iter()
                .any(|alarm| matches!(alarm.kind, AlarmKind::Discrepancy { .. }))
                && readings.machine.drift(&path).is_none()
            {
                continue;
            }
            let revision = verified.setpoint.revision;
            let check = previous
                .remove(&path)
                .filter(|check| check.revision == revision);
            let mut check = check.unwrap_or_else(|| TagCheck {
                revision,
                is_inherited,
                ..TagCheck::default()
            });
            let is_ramping = outputs.ramp_position(&path).is_some();
            match check.update(readings, &verified, device, is_ramping, now) {
                Some(true) => lost.push(check.describe(&path)),
                Some(false) => {}
                None => {
                    keeps_recorded |= check.is_inherited
                        && recorded.is_some_and(|text| {
                            text.contains(path.as_str()) || text.contains(" more;")
                        })
                }
            }
            self.tags.insert(path, check);
        }
        if lost.is_empty() {
            return recorded.filter(|_| keeps_recorded).map(str::to_owned);
        }
        Some(format!(
            "{name} has lost the verified value of {}; check the device, then set the value that it should have",
            summary(&lost)
        ))
    }
}

/// A program changes its own tags by design, and the owner itself writes the heartbeat.
fn is_checked(device: &DeviceSpec, name: &Name, tag: &TagSpec) -> bool {
    let is_heartbeat = || {
        device
            .heartbeat
            .as_ref()
            .is_some_and(|heartbeat| heartbeat.tag == *name)
    };
    tag.access.is_writable()
        && device.setpoint_alarm
        && tag.setpoint_alarm
        && !is_heartbeat()
        && !capabilities(device).is_program
}

/// Returns whether a tag has a setpoint that its readback does not show. A failed attempt to
/// restore a value does not end its loss.
fn lacks_new_setpoint(
    readings: &Readings<'_>,
    path: &TagPath,
    device: &DeviceSpec,
    (tag, spec): (&Name, &TagSpec),
) -> bool {
    let Some(setpoint) = readings.machine.setpoint(path) else {
        return false;
    };
    let (Some(verify), Ok(name)) = (
        spec.verification(tag, &setpoint.value),
        Name::new(path.device()),
    ) else {
        return false;
    };
    let sample = readings.sample(
        &TagPath::new(&device.segment, &name, &verify.readback),
        device,
    );
    sample.quality != Quality::Good
        || sample
            .value
            .is_none_or(|value| !value.within(&setpoint.value, verify.tolerance))
}

impl TagCheck {
    fn describe(&self, path: &TagPath) -> String {
        self.cause
            .as_ref()
            .map_or_else(|| path.to_string(), |cause| format!("{path} ({cause})"))
    }

    /// Returns whether the setpoint is lost, or `None` if that is not known yet.
    fn update(
        &mut self,
        readings: &Readings<'_>,
        verified: &VerifiedSetpoint<'_>,
        device: &DeviceSpec,
        is_ramping: bool,
        now: Moment,
    ) -> Option<bool> {
        let own = verified.own_contradiction(|tag| Some(readings.sample(tag, device)));
        let may_settle = verified.separate_readback.is_some() && own.is_none();
        let sample = own.unwrap_or_else(|| readings.sample(verified.readback(), device));
        // The samples of a slow bus are stale for a part of each poll, which must not restart the
        // delay.
        if sample.quality == Quality::Uncertain(UncertainReason::Stale) {
            return self.is_lost;
        }
        let is_live = matches!(
            sample.quality,
            Quality::Good | Quality::Uncertain(UncertainReason::OutOfRange)
        );
        let differs = sample.value.filter(|_| is_live).and_then(|value| {
            if !verified.is_contradicted_by(&value, sample.time) {
                return Some(false);
            }
            self.cause = verified.cause(&value);
            // The interlock's own alarm covers a forced tag, and a ramp checks its own progress.
            (!is_ramping && !verified.is_forced()).then_some(true)
        });
        // A separate readback may leave its tolerance for as long as it was given to arrive. Two
        // polls ensure a second reading.
        let settle = if may_settle {
            verified.verify.timeout.min(SETTLE_MAX)
        } else {
            Duration::ZERO
        };
        let poll = device
            .tags
            .get(&verified.verify.readback)
            .map_or(device.poll, |readback| device.poll_interval(readback));
        self.is_lost = self.debounce.update(
            differs,
            RAISE_AFTER.max(settle).max(poll.saturating_mul(2)),
            now,
        );
        self.is_lost
    }
}
