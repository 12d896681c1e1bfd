//! Determines the present value of writable tags, from their setpoints and their own readings.

use crate::tags::Tags;
use crate::wire;
use labkeeper_model::site::{SiteSpec, TagSpec, ValueType};
use labkeeper_model::{CommandState, Name, Quality, Revision, Sample, TagPath, Value};
use std::collections::{BTreeMap, BTreeSet};

/// The longest poll interval whose reading can stand in for a measurement. A review takes at least
/// as long to confirm.
const RECENT_POLL_MS_MAX: u64 = 1_000;
/// Explains [`LabValue::is_outdated`].
pub(super) const OUTDATED_NOTE: &str = "the device was not read again, so this is its last reading";

/// Where the readings come from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadFrom {
    Devices,
    LastPoll,
}

/// The setpoint and the reading of a tag.
#[derive(Clone, Debug, Default)]
pub(super) struct LabValue {
    /// The setpoint, unless its write has failed.
    pub(super) setpoint: Option<Value>,
    /// The revision of the setpoint; 0 if the tag has none.
    pub(super) revision: Revision,
    /// Whether the setpoint has yet to reach the device.
    pub(super) is_in_progress: bool,
    /// The tag's own reading, if it is good.
    pub(super) reading: Option<Value>,
    /// Whether the reading should have come from the device, but is an older one.
    pub(super) is_outdated: bool,
    /// The quality of the reading; `None` if the tag is write-only.
    pub(super) quality: Option<Quality>,
}

impl LabValue {
    /// Returns the value that the device has. The reading decides, because a user may have operated
    /// the device by hand. If the setpoint agrees with it, the setpoint is returned, because it has
    /// the digits that the user typed.
    pub(super) fn current(&self, tag: &TagPath, spec: &TagSpec) -> Option<&Value> {
        match (&self.setpoint, &self.reading) {
            (Some(setpoint), Some(reading)) if is_equal(tag, spec, setpoint, reading) => {
                Some(setpoint)
            }
            (_, Some(reading)) => Some(reading),
            (setpoint, None) => setpoint.as_ref().filter(|_| self.quality.is_none()),
        }
    }

    /// Explains why the tag has no reading.
    pub(super) fn describe_missing_reading(&self) -> String {
        self.quality.map_or_else(
            || "it is write-only".to_owned(),
            |quality| format!("its reading is {quality}"),
        )
    }
}

/// Returns whether `actual` would verify a write of `wanted`.
pub(crate) fn is_equal(tag: &TagPath, spec: &TagSpec, wanted: &Value, actual: &Value) -> bool {
    let [wanted, actual] = [wanted, actual].map(|value| {
        spec.accept(value)
            .or_else(|_| spec.coerce(value))
            .unwrap_or_else(|_| value.clone())
    });

    let verification = Name::new(tag.tag())
        .ok()
        .and_then(|name| spec.verification(&name, &wanted));
    wanted.within(&actual, verification.map_or(0.0, |verify| verify.tolerance))
}

/// Returns the tag that `verify` names as the readback.
pub(super) fn readback(site: &SiteSpec, tag: &TagPath) -> Option<TagPath> {
    let verify = site.tag(tag)?.1.verify.as_ref()?;
    TagPath::parse(&format!(
        "{}/{}/{}",
        tag.segment(),
        tag.device(),
        verify.readback
    ))
    .ok()
}

/// Removes the digits that only the conversion of a reading to 64 bits has added, so that 12.3 is
/// not saved as 12.300000190734863.
#[allow(
    clippy::cast_possible_truncation,
    reason = "the device's value has 32 bits"
)]
pub(super) fn without_noise(spec: &TagSpec, value: Value) -> Value {
    let text = match (&value, spec.value_type) {
        (Value::F64(number), ValueType::F32) => (*number as f32).to_string(),
        // A scaled integer of 32 bits has at most ten digits.
        (Value::F64(number), kind) if kind.is_integer() => format!("{number:.13e}"),
        _ => return value,
    };
    text.parse().map_or(value, Value::F64)
}

/// Returns the values of those tags that exist. No reading is older than a verified setpoint.
pub(super) async fn lab_values(
    tags: &Tags,
    paths: BTreeSet<TagPath>,
    from: ReadFrom,
) -> BTreeMap<TagPath, LabValue> {
    let (site, mut readings, mut values) = tags.with_readings(|machine, samples| {
        let mut readings = Vec::new();
        let mut values = Vec::new();
        for path in paths {
            let Some((device, spec)) = machine.site().tag(&path) else {
                continue;
            };
            readings.push(wire::reading(samples, &path, device, spec));

            let mut value = LabValue::default();
            if let Some(setpoint) = machine.setpoint(&path) {
                value.revision = setpoint.revision;
                value.is_in_progress = matches!(
                    setpoint.state,
                    CommandState::Committed | CommandState::Dispatched
                );
                let is_valid = value.is_in_progress
                    || matches!(
                        setpoint.state,
                        CommandState::Written | CommandState::Verified
                    );
                value.setpoint = is_valid.then(|| setpoint.value.clone());
            }
            values.push((path, value));
        }

        (machine.site().clone(), readings, values)
    });

    let mut measured: Option<BTreeSet<String>> = None;
    match from {
        ReadFrom::Devices => measured = Some(tags.refresh_from_devices(&site, &mut readings).await),
        ReadFrom::LastPoll => tags.refresh_from_owners(&mut readings).await,
    }

    for ((path, value), reading) in values.iter_mut().zip(readings) {
        let sample = reading
            .sample
            .and_then(|sample| Sample::try_from(sample).ok());
        let Some((sample, (_, spec))) = sample.zip(site.tag(path)) else {
            continue;
        };

        value.quality = Some(sample.quality);
        value.reading = sample
            .value
            .filter(|_| sample.quality == Quality::Good)
            .map(|reading| without_noise(spec, reading));
        let may_be_old =
            value.reading.is_some() && (reading.on_request || reading.poll_ms > RECENT_POLL_MS_MAX);
        value.is_outdated = may_be_old
            && measured
                .as_ref()
                .is_some_and(|measured| !measured.contains(path.as_str()));
    }

    values.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::BadReason;
    use labkeeper_model::site::Access;

    fn spec(value_type: ValueType, scale: f64) -> TagSpec {
        TagSpec {
            value_type,
            scale,
            access: Access::ReadWrite,
            ..TagSpec::default()
        }
    }

    #[test]
    fn reading_decides_unless_it_agrees_with_the_setpoint() {
        let tag = TagPath::parse("a/b/c").expect("a path");
        let current = |reading: Option<f64>, quality: Option<Quality>| {
            let value = LabValue {
                setpoint: Some(Value::F64(12.34)),
                reading: reading.map(Value::F64),
                quality,
                ..LabValue::default()
            };
            value.current(&tag, &spec(ValueType::I16, 0.1)).cloned()
        };
        assert_eq!(
            current(Some(12.3), Some(Quality::Good)),
            Some(Value::F64(12.34))
        );
        assert_eq!(
            current(Some(15.0), Some(Quality::Good)),
            Some(Value::F64(15.0))
        );
        assert_eq!(current(None, Some(Quality::Bad(BadReason::Timeout))), None);
        assert_eq!(
            current(None, None),
            Some(Value::F64(12.34)),
            "a write-only tag has only its setpoint"
        );
    }

    #[test]
    fn saved_readings_have_no_conversion_noise() {
        assert_eq!(
            without_noise(&spec(ValueType::F32, 1.0), Value::F64(f64::from(12.3_f32))),
            Value::F64(12.3)
        );
        assert_eq!(
            without_noise(&spec(ValueType::I16, 0.1), Value::F64(3.0 * 0.1)),
            Value::F64(0.3)
        );
        assert_eq!(
            without_noise(&spec(ValueType::F64, 1.0), Value::F64(3.0 * 0.1)),
            Value::F64(3.0 * 0.1)
        );
    }
}
