//! Compares suspended work with readings. This module does no I/O.

use crate::presets::lab::is_equal;
use labkeeper_field::telemetry::setpoint_loss::VerifiedSetpoint;
use labkeeper_field::{capabilities, may_have_been_made_safe};
use labkeeper_machine::outage::Work;
use labkeeper_machine::restores::RestoreRow;
use labkeeper_machine::{Machine, Ramp, RampState, ReconcileOutcome, Setpoint};
use labkeeper_model::site::{DeviceSpec, TagSpec};
use labkeeper_model::{
    CommandId, CommandState, Name, Quality, Sample, TagPath, Timestamp, UncertainReason, Value,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A ramp has taken its first step after this time and two intervals of its polls or steps. It
/// covers a write that is retried once.
const FIRST_STEP_WITHIN: Duration = Duration::from_secs(2);

pub(super) type Samples = BTreeMap<TagPath, Sample>;

/// A tag that does not have the value on which work relies.
pub(super) struct Difference {
    pub(super) tag: TagPath,
    pub(super) expected: String,
    /// `None` without a usable reading.
    pub(super) actual: Option<String>,
}

/// Returns the tags whose samples [`differences`] needs.
pub(super) fn tags_to_read(machine: &Machine, work: &Work) -> BTreeSet<TagPath> {
    let mut tags = BTreeSet::new();
    for tag in machine.tags_to_check(work) {
        if let Some((device, spec)) = machine
            .site()
            .tag(&tag)
            .filter(|(_, spec)| spec.action.is_none())
        {
            tags.extend(readback(&tag, device, spec));
            tags.insert(tag);
        }
    }
    tags
}

fn readback(tag: &TagPath, device: &DeviceSpec, spec: &TagSpec) -> Option<TagPath> {
    Some(TagPath::new(
        &device.segment,
        &Name::new(tag.device()).ok()?,
        &spec.verify.as_ref()?.readback,
    ))
}

/// Returns how the devices differ from the setpoints and ramps of work whose control was lost at
/// `since`.
pub(super) fn differences(
    machine: &Machine,
    work: &Work,
    since: Timestamp,
    samples: &Samples,
) -> Vec<Difference> {
    let written = machine
        .commands_of(work)
        .into_iter()
        .filter_map(|(tag, command)| difference(machine, &tag, Some(command), since, samples));
    written
        .chain(
            machine
                .equal_rows_of(work)
                .iter()
                .filter_map(|row| equal_row_difference(machine, row, since, samples)),
        )
        .collect()
}

fn usable_sample(samples: &Samples, tag: &TagPath) -> Option<Sample> {
    samples
        .get(tag)
        .filter(|sample| {
            matches!(
                sample.quality,
                Quality::Good | Quality::Uncertain(UncertainReason::OutOfRange)
            )
        })
        .cloned()
}

fn with_unit(value: &Value, spec: &TagSpec) -> String {
    format!("{value} {}", spec.unit).trim_end().to_owned()
}

/// Compares a row with the tag's own reading, as the restore's review did. The tag may have been
/// set at the device, and have no setpoint.
fn equal_row_difference(
    machine: &Machine,
    row: &RestoreRow,
    since: Timestamp,
    samples: &Samples,
) -> Option<Difference> {
    if machine
        .setpoint(&row.tag)
        .is_some_and(|setpoint| setpoint.revision != row.revision)
    {
        return difference(machine, &row.tag, None, since, samples);
    }

    let (_, spec) = machine
        .site()
        .tag(&row.tag)
        .filter(|(_, spec)| spec.access.is_readable() && spec.setpoint_alarm)?;
    let actual = usable_sample(samples, &row.tag).and_then(|sample| sample.value);
    if actual
        .as_ref()
        .is_some_and(|actual| is_equal(&row.tag, spec, &row.value, actual))
    {
        return None;
    }

    Some(Difference {
        tag: row.tag.clone(),
        expected: with_unit(&row.value, spec),
        actual: actual.map(|actual| with_unit(&actual, spec)),
    })
}

/// Compares a tag with the running ramp of `command`, or else with its setpoint.
fn difference(
    machine: &Machine,
    tag: &TagPath,
    command: Option<CommandId>,
    since: Timestamp,
    samples: &Samples,
) -> Option<Difference> {
    let (device, spec) = machine
        .site()
        .tag(tag)
        .filter(|(device, _)| !capabilities(device).is_program)?;
    let setpoint = machine.setpoint(tag)?;
    let output = Output {
        machine,
        tag,
        device,
        spec,
        readback: readback(tag, device, spec).unwrap_or_else(|| tag.clone()),
        samples,
    };

    match machine.ramp(tag) {
        Some(ramp) if Some(ramp.command) == command && ramp.state == RampState::Ramping => {
            output.ramp_difference(ramp, since)
        }
        _ => output.setpoint_difference(setpoint, command),
    }
}

/// A tag that work has written, with the samples that show its state.
struct Output<'a> {
    machine: &'a Machine,
    tag: &'a TagPath,
    device: &'a DeviceSpec,
    spec: &'a TagSpec,
    /// The tag itself, unless another one verifies it.
    readback: TagPath,
    samples: &'a Samples,
}

impl Output<'_> {
    fn ramp_difference(&self, ramp: &Ramp, since: Timestamp) -> Option<Difference> {
        let machine = self.machine;
        // A ramp to the safe value continues from any reading.
        if machine
            .command(&ramp.command)
            .is_some_and(|record| machine.is_safe_move(record))
        {
            return None;
        }

        let expected = format!(
            "on its way from {} to {}",
            self.show(&ramp.start.as_ref()?.0),
            self.show(&ramp.target)
        );
        let is_readable = self.spec.access.is_readable();
        let position_tag = if is_readable {
            self.tag
        } else {
            &self.readback
        };
        let Some(position) = self.usable_value(position_tag) else {
            return Some(self.difference(expected, None));
        };

        if may_have_been_made_safe(machine, self.tag, since, &|read| self.usable_value(read)) {
            let actual = format!("at its safe value {}", self.show(&position));
            return Some(self.difference(expected, Some(actual)));
        }

        // A separate readback can lag by any amount, so it does not show where the ramp was.
        if !is_readable {
            return None;
        }

        let tolerance = self.ramp_tolerance(ramp, &position)?;
        let step_interval = self.device.ramp_step_interval(self.spec, &ramp.target);
        let interval = self.device.poll.max(step_interval);
        let is_lost = has_left_ramp(ramp, position.as_f64()?, tolerance, since, interval)?;
        is_lost.then(|| self.difference(expected, Some(self.show(&position))))
    }

    /// Returns how far a reading may be from a ramp. An integer can be off by one of its steps.
    fn ramp_tolerance(&self, ramp: &Ramp, position: &Value) -> Option<f64> {
        let spec = self.spec;
        let name = Name::new(self.tag.tag()).ok()?;
        let tolerance = spec
            .verification(&name, &ramp.target)?
            .tolerance
            .max(spec.verification(&name, position)?.tolerance);
        let step = if spec.value_type.is_integer() {
            spec.scale.abs()
        } else {
            0.0
        };
        Some(tolerance.max(step))
    }

    fn setpoint_difference(
        &self,
        setpoint: &Setpoint,
        command: Option<CommandId>,
    ) -> Option<Difference> {
        // Such a tag is declared to change by itself, so it would pause the work at every failover.
        if !self.spec.setpoint_alarm {
            return None;
        }

        // A failed attempt to set the value again must not hide its loss. The work itself knows the
        // outcome of its own command.
        let has_failed = matches!(
            setpoint.state,
            CommandState::Failed
                | CommandState::VerifyFailed
                | CommandState::Expired
                | CommandState::Unknown
        );
        if has_failed && Some(setpoint.command_id) != command {
            let actual = format!("unconfirmed ({})", setpoint.state);
            return Some(self.difference(self.show(&setpoint.value), Some(actual)));
        }

        let usable = |tag: &TagPath| usable_sample(self.samples, tag);
        let verified = VerifiedSetpoint::of(self.machine, self.tag)?;
        if usable(&self.readback).is_none() {
            return Some(self.difference(self.show(&setpoint.value), None));
        }

        // A tag that is ramped to its safe value still reads as its setpoint at first.
        let is_made_safe = self
            .machine
            .drift(self.tag)
            .is_some_and(|drift| matches!(drift.outcome, ReconcileOutcome::DrivenSafe { .. }));
        let loss = verified
            .loss(usable)
            .or_else(|| verified.loss(|_| None).filter(|_| is_made_safe))?;
        Some(self.difference(self.show(&setpoint.value), Some(self.show(&loss.actual))))
    }

    fn usable_value(&self, tag: &TagPath) -> Option<Value> {
        usable_sample(self.samples, tag)?.value
    }

    fn show(&self, value: &Value) -> String {
        with_unit(value, self.spec)
    }

    fn difference(&self, expected: String, actual: Option<String>) -> Difference {
        Difference {
            tag: self.tag.clone(),
            expected,
            actual,
        }
    }
}

/// Returns whether a device is outside the range of a ramp, or back at its start. The steps of a
/// ramp are not replicated, and can be slower than its rate, so its exact position is not known.
fn has_left_ramp(
    ramp: &Ramp,
    position: f64,
    tolerance: f64,
    since: Timestamp,
    interval: Duration,
) -> Option<bool> {
    let (start, started) = ramp.start.as_ref()?;
    let start = start.as_f64()?;
    let target = ramp.target.as_f64()?;
    let is_outside =
        position < start.min(target) - tolerance || position > start.max(target) + tolerance;
    let moving = since
        .saturating_since(*started)
        .saturating_sub(FIRST_STEP_WITHIN.saturating_add(interval.saturating_mul(2)));
    let distance = (moving.as_secs_f64() * ramp.rate_per_s).min((target - start).abs());
    Some(is_outside || (distance > 2.0 * tolerance && (position - start).abs() <= tolerance))
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_machine::Dump;
    use labkeeper_model::Revision;
    use labkeeper_model::site::{Access, SegmentSpec, SiteSpec, ValueType};
    use std::sync::Arc;

    /// Compares the row "pump = 1" with a reading. A user has set `setpoint` since the restore
    /// started.
    fn pump_difference(
        setpoint: Option<f64>,
        setpoint_alarm: bool,
        reading: Option<f64>,
    ) -> Option<Difference> {
        let name = |text: &str| Name::new(text).expect("a name");
        let tag = TagPath::parse("a/d/pump").expect("a path");
        let spec = TagSpec {
            access: Access::ReadWrite,
            value_type: ValueType::F64,
            setpoint_alarm,
            ..TagSpec::default()
        };
        let device = DeviceSpec {
            segment: name("a"),
            tags: [(name("pump"), spec)].into_iter().collect(),
            ..DeviceSpec::default()
        };
        let site = SiteSpec {
            segments: [(name("a"), SegmentSpec::default())].into(),
            devices: [(name("d"), device)].into(),
            ..SiteSpec::default()
        };
        let mut dump = Dump {
            site: Arc::new(site),
            ..Dump::default()
        };
        if let Some(value) = setpoint.map(Value::F64) {
            let command_id = CommandId([1; 16]);
            let actor = "ann".to_owned();
            let reason = String::new();
            let setpoint = Setpoint {
                value,
                revision: Revision(1),
                command_id,
                actor,
                reason,
                state: CommandState::Verified,
                time: None,
            };
            dump.setpoints.insert(tag.clone(), Arc::new(setpoint));
        }
        let sample = |value| {
            (
                tag.clone(),
                Sample {
                    time: Timestamp(1),
                    value: Some(Value::F64(value)),
                    quality: Quality::Good,
                },
            )
        };
        let samples: Samples = reading.map(sample).into_iter().collect();
        let row = RestoreRow {
            tag,
            value: Value::F64(1.0),
            unit: String::new(),
            wait: true,
            before: None,
            revision: Revision(0),
        };
        equal_row_difference(&Machine::restore(dump), &row, Timestamp(0), &samples)
    }

    #[test]
    fn equal_row_or_its_newer_setpoint_must_hold() {
        for (setpoint, wanted) in [(None, 1.0), (Some(2.0), 2.0)] {
            assert!(pump_difference(setpoint, true, Some(wanted)).is_none());
            assert!(
                pump_difference(setpoint, true, Some(0.0))
                    .is_some_and(|found| found.actual.is_some())
            );
            assert!(
                pump_difference(setpoint, true, None).is_some_and(|found| found.actual.is_none())
            );
            assert!(
                pump_difference(setpoint, false, Some(0.0)).is_none(),
                "the device resets it by itself"
            );
        }
    }

    #[test]
    fn ramp_is_lost_outside_its_range_or_back_at_its_start() {
        let has_left = |start: f64, target: f64, position: f64, after_s: i64| {
            let ramp = Ramp {
                command: CommandId([1; 16]),
                revision: Revision(1),
                target: Value::F64(target),
                rate_per_s: 1.0,
                start: Some((Value::F64(start), Timestamp(0))),
                position: None,
                state: RampState::Ramping,
                since: Timestamp(0),
                by: String::new(),
                reason: String::new(),
            };
            has_left_ramp(
                &ramp,
                position,
                0.5,
                Timestamp::from_millis(after_s * 1_000),
                Duration::from_millis(500),
            )
            .expect("numbers")
        };
        assert!(has_left(0.0, 800.0, 0.0, 60));
        assert!(has_left(20.0, 800.0, 0.0, 1));
        assert!(has_left(800.0, 400.0, 0.0, 60));
        assert!(!has_left(0.0, 800.0, 0.0, 1), "it had just started");
        assert!(!has_left(0.0, 800.0, 10.0, 60), "a slow device lags");
        assert!(
            !has_left(800.0, 400.0, 400.0, 600),
            "it arrived before the report"
        );
    }
}
