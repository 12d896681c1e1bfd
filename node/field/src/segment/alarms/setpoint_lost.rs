//! Decides when a device has the alarm `system/setpoint-lost/DEVICE`. The state, the samples and
//! the time are passed in.

use super::{NAMED_MAX, summary};
use crate::output::Controllers;
use crate::telemetry::readings::Readings;
use crate::telemetry::setpoint_loss::{
    RAISE_AFTER, VerifiedSetpoint, has_device_error, is_checked,
};
use labkeeper_detect::Debounce;
use labkeeper_machine::alarms::{CAUSES_MAX, SystemReport};
use labkeeper_machine::{FeatureLevel, lost_position_cause};
use labkeeper_model::site::{DeviceSpec, Priority, TagSpec};
use labkeeper_model::{
    Moment, Name, Quality, Revision, Sample, SystemAlarm, TagPath, UncertainReason, legacy_text,
};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The longest time that a slow readback gets to return. It covers the overshoot of a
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
    /// Whether the output itself has left the setpoint, and not only a slow readback.
    has_departed: bool,
    /// The smallest distance of a position that has not verified the setpoint.
    closest: Option<f64>,
    lost_since: Option<Moment>,
    /// The priority of the loss. An attempt to set the tag again does not change it.
    priority: Option<Priority>,
    cause: Option<String>,
}

impl SetpointCheck {
    /// Returns the state of the alarm, whose causes are tag paths. Call it about once a second.
    pub(super) fn update(
        &mut self,
        readings: &Readings<'_>,
        outputs: &Controllers,
        name: &Name,
        device: &DeviceSpec,
        now: Moment,
    ) -> SystemReport {
        let alarm = SystemAlarm::SetpointLost.id(name);
        let recorded = readings.machine.recorded_report(&alarm);
        let recorded_tags = recorded.as_ref().map(RecordedTags::of).unwrap_or_default();
        let is_inherited = !self.has_run;
        self.has_run = true;

        // Only the tags that are still checked are put back, so a removed tag leaves the alarm.
        let mut previous = std::mem::take(&mut self.tags);
        let mut undecided = vec![];
        for (tag, spec) in device
            .tags
            .iter()
            .filter(|(tag, spec)| is_checked(device, tag.as_str(), spec))
        {
            let path = TagPath::new(&device.segment, name, tag);
            let Some(verified) = VerifiedSetpoint::of(readings.machine, &path) else {
                // A new attempt to set the tag does not end a loss. The loss stays until the
                // readback shows the new setpoint, even if an earlier owner found it.
                let check = previous
                    .remove(&path)
                    .filter(|check| check.is_lost == Some(true));
                let is_named = recorded_tags.paths.contains(path.as_str());
                if (check.is_some() || is_named)
                    && lacks_new_setpoint(readings, &path, device, (tag, spec))
                {
                    let check = check.unwrap_or_else(|| TagCheck {
                        is_lost: Some(true),
                        priority: recorded.as_ref().and_then(|report| report.priority),
                        ..TagCheck::default()
                    });
                    self.tags.insert(path, check);
                }
                continue;
            };

            if verified.has_own_alarm() {
                continue;
            }

            // A new revision is another setpoint, to which the earlier delay and verdict do not
            // apply.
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
            let is_lost = check.update(readings, &verified, device, is_ramping, now);

            // An earlier owner may have found this tag lost. Clearing the alarm before this owner
            // has a verdict would announce the same loss again.
            if is_lost.is_none() && check.is_inherited && recorded_tags.may_contain(&path) {
                undecided.push(path.clone());
            }

            if is_lost == Some(true) {
                check.priority = Some(readings.machine.lost_setpoint_priority(&path));
                check.lost_since = check.lost_since.or(Some(now));
            } else {
                check.lost_since = None;
            }
            self.tags.insert(path, check);
        }

        let inherited = if undecided.is_empty() { None } else { recorded };
        let mut lost: Vec<_> = self
            .tags
            .iter()
            .filter(|(_, check)| check.is_lost == Some(true))
            .collect();
        if lost.is_empty() {
            return inherited.unwrap_or_else(|| SystemReport::of_text(alarm, None));
        }

        // The text names only a few, and must name the one that is being announced.
        lost.sort_by_key(|(_, check)| Reverse(check.lost_since));
        let descriptions: Vec<String> = lost
            .iter()
            .map(|(path, check)| check.describe(path))
            .collect();
        let text = format!(
            "{name} has lost the verified value of {}; check the device, then set the value that it should have",
            summary(&descriptions)
        );

        // The most urgent priority sorts first. The recorded one counts while tags are undecided,
        // so that a takeover does not lower it.
        let priority = lost
            .iter()
            .filter_map(|(_, check)| check.priority)
            .chain(inherited.and_then(|report| report.priority))
            .min()
            .unwrap_or(Priority::Low);

        // A new owner judges the tags one by one, and must not announce them again.
        let lost = lost.iter().map(|(path, check)| (*path, check.has_departed));
        let undecided = undecided.iter().map(|path| (path, false));

        let machine = readings.machine;
        let mut causes = vec![];
        for (path, has_departed) in lost.chain(undecided) {
            causes.push(path.to_string());

            // Each new cause of this kind pauses runs, so it stays for as long as the loss.
            let is_position = has_departed || machine.is_position_lost(path);
            if is_position && machine.feature_level() >= FeatureLevel::Six {
                causes.push(lost_position_cause(path));
            }
        }
        SystemReport::new(alarm, true, text)
            .with_causes(causes)
            .with_priority(priority)
    }
}

/// The tags that the replicated alarm counts as lost.
#[derive(Default)]
struct RecordedTags {
    paths: BTreeSet<String>,
    /// Whether the list has reached its limit, so that other tags may be lost too.
    is_full: bool,
}

impl RecordedTags {
    fn of(recorded: &SystemReport) -> Self {
        if !recorded.causes.is_empty() {
            return Self {
                paths: recorded.causes.clone(),
                is_full: recorded.causes.len() >= CAUSES_MAX,
            };
        }

        // Feature level 4 stores only the text.
        let paths: BTreeSet<String> = legacy_text::lost_setpoints(&recorded.text)
            .map(str::to_owned)
            .collect();
        Self {
            is_full: paths.len() >= NAMED_MAX,
            paths,
        }
    }

    fn may_contain(&self, path: &TagPath) -> bool {
        self.is_full || self.paths.contains(path.as_str())
    }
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
        let sample_of = |tag: &TagPath| Some(readings.sample(tag, device));
        let position = self.unless_approaching(verified.unverified_position(sample_of), verified);
        let departure = verified.departure(sample_of).or(position);

        let is_departure = departure.is_some();
        let may_settle = !is_departure && !verified.is_readback_prompt();
        let sample = departure.unwrap_or_else(|| readings.sample(verified.readback(), device));

        // The samples of a slow bus are stale for a part of each poll, which must not restart the
        // delay.
        if sample.quality == Quality::Uncertain(UncertainReason::Stale) {
            return self.is_lost;
        }

        let is_live = matches!(
            sample.quality,
            Quality::Good | Quality::Uncertain(UncertainReason::OutOfRange)
        );
        let has_failed_there = is_departure && has_device_error(&sample);
        let differs = match sample.value {
            Some(value) if is_live || has_failed_there => {
                if verified.is_contradicted_by(&value, sample.time) {
                    self.cause = verified.cause(&value);
                    // The interlock's own alarm covers a forced tag, and a ramp checks its own
                    // progress.
                    let is_covered = is_ramping || verified.is_forced();
                    if is_covered { None } else { Some(true) }
                } else {
                    Some(false)
                }
            }
            // An unusable sample shows neither that the setpoint is lost nor that it is back.
            _ => None,
        };

        // A slow readback may leave its tolerance for as long as it was given to arrive. Two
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

        let is_departing = is_departure && differs == Some(true);
        self.has_departed = self.is_lost == Some(true) && (self.has_departed || is_departing);
        self.is_lost
    }

    /// Drops the sample of a position that is closer to the setpoint than ever before.
    fn unless_approaching(
        &mut self,
        position: Option<Sample>,
        verified: &VerifiedSetpoint<'_>,
    ) -> Option<Sample> {
        let position = position?;
        let actual = position.value.as_ref()?.as_f64()?;
        let distance = (actual - verified.setpoint.value.as_f64()?).abs();

        let is_approaching = self.closest.is_some_and(|closest| distance < closest);
        self.closest = Some(self.closest.map_or(distance, |it| it.min(distance)));
        (!is_approaching).then_some(position)
    }
}
