//! Formats tag readings for `get` and `watch`, as JSON and as table rows.

use super::row;
use super::{terminal, value};
use crate::commands::tags::drift_and_hold::{Drift, DriftJson, Hold, HoldJson};
use crate::commands::tags::ramp::{Ramp, RampJson};
use crate::error::CliError;
use labkeeper_model::site::{Labels, TagDisplay};
use labkeeper_model::{BadReason, ErrorCode, Quality, Sample, Timestamp, Value};
use labkeeper_proto::convert::{command_state, value_opt};
use labkeeper_proto::v1;
use serde::Serialize;
use std::collections::BTreeMap;

/// A reading as JSON. Its keys are stable.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct ReadingJson {
    tag: String,
    value: serde_json::Value,
    #[serde(skip_serializing_if = "Option::is_none")]
    label: Option<String>,
    unit: String,
    quality: &'static str,
    time: Option<String>,
    owner: Option<String>,
    setpoint: Option<SetpointJson>,
    drift: Option<DriftJson>,
    hold: Option<HoldJson>,
    fencing: Option<String>,
    ramp: Option<RampJson>,
    #[serde(skip_serializing_if = "String::is_empty")]
    why: String,
}

/// A tag's setpoint as JSON. Its keys are stable.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct SetpointJson {
    value: serde_json::Value,
    revision: u64,
    state: &'static str,
    by: String,
    reason: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    lost: Option<LossJson>,
}

/// How a device differs from its verified setpoint, as JSON. Its keys are stable.
#[derive(Clone, Debug, PartialEq, Serialize)]
struct LossJson {
    actual: serde_json::Value,
    cause: Option<String>,
}

/// A tag with its latest sample, its setpoint and its status.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Reading {
    /// `segment/device/tag`.
    pub(crate) tag: String,
    unit: String,
    labels: Labels,
    display: TagDisplay,
    sample: Sample,
    /// Whether the tag is never read, as most actions are.
    is_write_only: bool,
    owner: Option<String>,
    setpoint: Option<Setpoint>,
    drift: Option<Drift>,
    hold: Option<Hold>,
    fencing: Option<String>,
    ramp: Option<Ramp>,
    /// The error text from the device or its driver if the sample's quality is not good. Otherwise
    /// empty.
    pub(crate) why: String,
}

#[derive(Clone, Debug, PartialEq)]
struct Setpoint {
    value: Option<Value>,
    revision: u64,
    state: &'static str,
    by: String,
    reason: String,
    lost: Option<Loss>,
}

#[derive(Clone, Debug, PartialEq)]
struct Loss {
    actual: Option<Value>,
    cause: Option<String>,
}

impl TryFrom<v1::TagReading> for Reading {
    type Error = CliError;
    fn try_from(wire: v1::TagReading) -> Result<Self, CliError> {
        let setpoint = wire.setpoint.map(|setpoint| {
            let state = command_state("setpoint.state", setpoint.state)
                .map_err(|error| bad_response(&error))?;
            let value = value_opt(setpoint.value).map_err(|error| bad_response(&error))?;
            let lost = setpoint.lost.map(|v1::SetpointLoss { actual, cause }| {
                value_opt(actual).map(|actual| Loss {
                    actual,
                    cause: (!cause.is_empty()).then_some(cause),
                })
            });
            Ok::<_, CliError>(Setpoint {
                value,
                revision: setpoint.revision,
                state: state.as_str(),
                by: setpoint.actor,
                reason: setpoint.reason,
                lost: lost.transpose().map_err(|error| bad_response(&error))?,
            })
        });

        Ok(Self {
            is_write_only: wire.access == i32::from(v1::Access::Write),
            sample: sample(wire.sample)?,
            tag: wire.tag,
            why: wire.why,
            unit: wire.unit,
            labels: Labels(wire.labels),
            display: wire.display.map(Into::into).unwrap_or_default(),
            owner: (!wire.owner.is_empty()).then_some(wire.owner),
            setpoint: setpoint.transpose()?,
            drift: wire.drift.map(TryInto::try_into).transpose()?,
            hold: wire.hold.map(TryInto::try_into).transpose()?,
            fencing: (!wire.rung.is_empty()).then_some(wire.rung),
            ramp: wire.ramp.map(TryInto::try_into).transpose()?,
        })
    }
}

/// Converts a protobuf sample. A missing sample means that the tag has not been read yet.
fn sample(wire: Option<v1::Sample>) -> Result<Sample, CliError> {
    match wire {
        None => Ok(Sample {
            time: Timestamp(0),
            value: None,
            quality: Quality::Bad(BadReason::NotYetRead),
        }),
        Some(sample) => Sample::try_from(sample).map_err(|error| bad_response(&error)),
    }
}

/// Builds the error for a response that this version cannot interpret.
pub(crate) fn bad_response(error: &dyn std::fmt::Display) -> CliError {
    CliError::failed(
        ErrorCode::Internal,
        format!("this version cannot interpret the node's response: {error}"),
    )
}

impl Reading {
    /// Stores a new sample and returns whether it differs from the previous one.
    pub(crate) fn update(&mut self, wire: Option<v1::Sample>) -> Result<bool, CliError> {
        let before = std::mem::replace(&mut self.sample, sample(wire)?);
        Ok(before != self.sample)
    }

    pub(crate) fn json(&self) -> ReadingJson {
        ReadingJson {
            tag: self.tag.clone(),
            value: value::to_json(self.sample.value.as_ref()),
            label: self
                .sample
                .value
                .as_ref()
                .and_then(|value| self.labels.label(value))
                .map(str::to_owned),
            unit: self.unit.clone(),
            quality: self.sample.quality.as_str(),
            time: (self.sample.time != Timestamp(0)).then(|| value::time(self.sample.time)),
            owner: self.owner.clone(),
            setpoint: self.setpoint.as_ref().map(|setpoint| SetpointJson {
                value: value::to_json(setpoint.value.as_ref()),
                revision: setpoint.revision,
                state: setpoint.state,
                by: setpoint.by.clone(),
                reason: setpoint.reason.clone(),
                lost: setpoint.lost.as_ref().map(|loss| LossJson {
                    actual: value::to_json(loss.actual.as_ref()),
                    cause: loss.cause.clone(),
                }),
            }),
            drift: self.drift.as_ref().map(Drift::json),
            hold: self.hold.as_ref().map(Hold::json),
            fencing: self.fencing.clone(),
            ramp: self.ramp.as_ref().map(Ramp::json),
            why: self.why.clone(),
        }
    }

    /// Returns the table header for [`Reading::row`].
    pub(crate) fn header() -> Vec<String> {
        row([
            "TAG", "VALUE", "UNIT", "QUALITY", "AGE", "OWNER", "SETPOINT",
        ])
    }

    /// Returns the reading as a table row.
    pub(crate) fn row(&self, now: Timestamp) -> Vec<String> {
        let age = if self.sample.time == Timestamp(0) {
            "-".to_owned()
        } else {
            value::age(self.sample.time, now)
        };
        vec![
            self.tag.clone(),
            self.format_value(self.sample.value.as_ref()),
            self.unit.clone(),
            self.quality_text().to_owned(),
            age,
            self.owner.clone().unwrap_or_else(|| "-".to_owned()),
            self.describe_setpoint(|value| self.format_value(value)),
        ]
    }

    /// Returns the table for a terminal, with its header. Unlike [`Reading::row`], which scripts
    /// may parse, it applies the tags' digits and the labels of bools, and it has a column of
    /// titles if any tag has one.
    pub(crate) fn terminal_table(readings: &[&Self], now: Timestamp) -> Vec<Vec<String>> {
        let has_titles = readings
            .iter()
            .any(|reading| !reading.display.title.is_empty());
        let with_title = |mut cells: Vec<String>, title: &str| {
            if has_titles {
                cells.insert(1, title.to_owned());
            }
            cells
        };

        let rows = readings
            .iter()
            .map(|reading| with_title(reading.terminal_row(now), &reading.display.title));
        std::iter::once(with_title(Self::header(), "TITLE"))
            .chain(rows)
            .collect()
    }

    fn terminal_row(&self, now: Timestamp) -> Vec<String> {
        let labelled = |value: Option<&Value>| {
            value
                .and_then(|value| self.display.label(value))
                .map_or_else(|| self.format_value(value), str::to_owned)
        };
        let value = self.sample.value.as_ref();
        let declared = value.and_then(|value| self.declared_text(value));

        let mut cells = self.row(now);
        cells[1] = declared.unwrap_or_else(|| self.format_value(value));
        cells[6] = self.describe_setpoint(labelled);
        cells
    }

    /// Formats a value with the digits or the label that this tag declares, if any.
    pub(crate) fn declared_text(&self, value: &Value) -> Option<String> {
        if let Value::F64(number) = value
            && let Some(rounded) = self.display.format_number(*number)
        {
            return Some(rounded);
        }

        let label = self
            .display
            .label(value)
            .or_else(|| self.labels.label(value));
        label.map(str::to_owned)
    }

    /// Returns the quality for a reader. A tag that is never read has none, which is no fault.
    fn quality_text(&self) -> &'static str {
        if self.is_write_only {
            "write-only"
        } else {
            self.sample.quality.as_str()
        }
    }

    /// Formats a value of this tag, using its label if it has one.
    fn format_value(&self, value: Option<&Value>) -> String {
        value
            .and_then(|value| self.labels.label(value))
            .map_or_else(|| value::to_text(value), str::to_owned)
    }

    /// Describes the setpoint with its state, ramp, drift and write hold, such as "12.5 (lost),
    /// device has 20, held".
    fn describe_setpoint(&self, format_value: impl Fn(Option<&Value>) -> String) -> String {
        let loss = self
            .setpoint
            .as_ref()
            .and_then(|setpoint| setpoint.lost.as_ref());
        let setpoint = self.setpoint.as_ref().map(|s| {
            format!(
                "{} ({})",
                format_value(s.value.as_ref()),
                if loss.is_some() { "lost" } else { s.state }
            )
        });

        let drift = match loss {
            Some(Loss {
                actual,
                cause: Some(cause),
            }) => Some(format!(
                "device has {}: {cause}",
                format_value(actual.as_ref())
            )),
            Some(Loss {
                actual,
                cause: None,
            }) => Some(format!("device has {}", format_value(actual.as_ref()))),
            None => self
                .drift
                .as_ref()
                .map(|drift| format!("device had {}", format_value(drift.actual.as_ref()))),
        };

        let held = self.hold.as_ref().map(|_| "held".to_owned());
        let ramp = self
            .ramp
            .as_ref()
            .map(|ramp| ramp.describe(&self.unit))
            .filter(|text| !text.is_empty());

        setpoint
            .into_iter()
            .chain(ramp)
            .chain(drift)
            .chain(held)
            .collect::<Vec<_>>()
            .join(", ")
    }

    /// Formats the reading as a log line, with the timestamp instead of the age.
    pub(crate) fn line(&self) -> String {
        let time = if self.sample.time == Timestamp(0) {
            "-".to_owned()
        } else {
            terminal::sample_time(&value::time(self.sample.time))
        };
        let value = self.format_value(self.sample.value.as_ref());
        [
            time.as_str(),
            &self.tag,
            &value,
            &self.unit,
            self.quality_text(),
            &self.why,
        ]
        .iter()
        .filter(|s| !s.is_empty())
        .copied()
        .collect::<Vec<_>>()
        .join("  ")
    }
}

/// Returns one line for each distinct reason for bad quality. All tags of an unresponsive device
/// share one reason, and so one line.
pub(crate) fn quality_reasons(readings: &[Reading]) -> Vec<String> {
    let mut tags_by_reason: BTreeMap<&str, (&str, usize)> = BTreeMap::new();
    for reading in readings.iter().filter(|reading| !reading.why.is_empty()) {
        tags_by_reason
            .entry(&reading.why)
            .and_modify(|(_, more)| *more += 1)
            .or_insert((&reading.tag, 0));
    }

    let line = |(reason, (tag, more))| {
        if more == 0 {
            format!("{tag}: {reason}")
        } else {
            format!("{tag} and {more} more: {reason}")
        }
    };
    let mut lines: Vec<String> = tags_by_reason.into_iter().map(line).collect();
    lines.sort();
    lines
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Returns a good reading with an owner, a setpoint and a fencing level.
    pub(crate) fn full_reading() -> v1::TagReading {
        v1::TagReading {
            tag: "cryo/chiller-1/temperature_setpoint".into(),
            unit: "degC".into(),
            sample: Some(v1::Sample {
                time_unix_ns: 1_772_366_400_123_000_000,
                value: Some((&Value::F64(12.5)).into()),
                quality: v1::Quality::Good.into(),
                ..Default::default()
            }),
            owner: "lab-a".into(),
            setpoint: Some(v1::Setpoint {
                value: Some((&Value::F64(12.5)).into()),
                revision: 3,
                state: v1::CommandState::Verified.into(),
                actor: "ann@desk".into(),
                reason: "cool down".into(),
                command_id: String::new(),
                set_unix_ms: 0,
                lost: None,
            }),
            rung: "F1".into(),
            ..v1::TagReading::default()
        }
    }

    #[test]
    fn reading_json_keys_are_stable() {
        let json = Reading::try_from(full_reading()).expect("a reading").json();
        assert_eq!(
            serde_json::to_string(&json).expect("JSON"),
            r#"{"tag":"cryo/chiller-1/temperature_setpoint","value":12.5,"unit":"degC","quality":"good","time":"2026-03-01T12:00:00.123Z","owner":"lab-a","setpoint":{"value":12.5,"revision":3,"state":"verified","by":"ann@desk","reason":"cool down"},"drift":null,"hold":null,"fencing":"F1","ramp":null}"#
        );
    }

    #[test]
    fn unknown_fields_are_null() {
        let unknown = v1::TagReading {
            tag: "cryo/a/t".into(),
            ..v1::TagReading::default()
        };
        assert_eq!(
            serde_json::to_string(&Reading::try_from(unknown).expect("a reading").json())
                .expect("JSON"),
            r#"{"tag":"cryo/a/t","value":null,"unit":"","quality":"bad:not_yet_read","time":null,"owner":null,"setpoint":null,"drift":null,"hold":null,"fencing":null,"ramp":null}"#
        );
    }

    #[test]
    fn action_is_not_shown_as_a_bad_reading() {
        let action = v1::TagReading {
            tag: "cryo/a/start".into(),
            access: v1::Access::Write.into(),
            ..v1::TagReading::default()
        };

        let reading = Reading::try_from(action).expect("a reading");

        assert_eq!(reading.row(Timestamp(0))[3], "write-only");
        assert_eq!(reading.line(), "-  cryo/a/start  -  write-only");
    }

    #[test]
    fn drift_and_hold_are_shown_with_the_setpoint() {
        let drift = v1::TagDrift {
            outcome: v1::ReconcileOutcome::Held.into(),
            actual: Some((&Value::F64(20.0)).into()),
            epoch: 4,
            since_unix_ms: 1_772_366_400_000,
        };
        let hold = v1::TagHold {
            reason: v1::TagHoldReason::Policy.into(),
            actual: drift.actual.clone(),
            epoch: 4,
            since_unix_ms: 1_772_366_400_000,
        };
        let wire = v1::TagReading {
            drift: Some(drift),
            hold: Some(hold),
            ..full_reading()
        };
        let reading = Reading::try_from(wire).expect("a reading");
        assert_eq!(
            reading.row(Timestamp(0))[6],
            "12.5 (verified), device had 20, held"
        );
        let json = serde_json::to_value(reading.json()).expect("JSON");
        assert_eq!(
            json["drift"].to_string(),
            r#"{"actual":20.0,"outcome":"held","since":"2026-03-01T12:00:00Z"}"#
        );
        assert_eq!(
            json["hold"].to_string(),
            r#"{"actual":20.0,"reason":"policy","since":"2026-03-01T12:00:00Z"}"#
        );
    }

    #[test]
    fn lost_setpoint_is_not_shown_as_verified() {
        let mut wire = full_reading();
        let loss = v1::SetpointLoss {
            actual: Some((&Value::F64(20.0)).into()),
            cause: "a takeover wrote the safe value".into(),
        };
        wire.setpoint.as_mut().expect("a setpoint").lost = Some(loss);
        let reading = Reading::try_from(wire).expect("a reading");
        assert_eq!(
            reading.row(Timestamp(0))[6],
            "12.5 (lost), device has 20: a takeover wrote the safe value"
        );
        let json = serde_json::to_value(reading.json()).expect("JSON");
        assert_eq!(
            json["setpoint"]["lost"].to_string(),
            r#"{"actual":20.0,"cause":"a takeover wrote the safe value"}"#
        );
    }

    #[test]
    fn display_settings_apply_only_on_a_terminal() {
        let display = v1::TagDisplay {
            title: "Supply".into(),
            decimals: Some(2),
            ..Default::default()
        };
        let reading = Reading::try_from(v1::TagReading {
            display: Some(display),
            ..full_reading()
        })
        .expect("a reading");
        let table = Reading::terminal_table(&[&reading], Timestamp(0));
        assert_eq!(table[0][1..3], ["TITLE", "VALUE"]);
        assert_eq!(table[1][1..3], ["Supply", "12.50"]);
        let plain = Reading::try_from(full_reading()).expect("a reading");
        assert_eq!(
            (reading.row(Timestamp(0)), reading.line(), reading.json()),
            (plain.row(Timestamp(0)), plain.line(), plain.json())
        );
    }

    #[test]
    fn ramp_is_shown_with_the_setpoint() {
        let ramp = v1::Ramp {
            state: v1::RampState::Ramping.into(),
            time_to_target_s: Some(7.0),
            rate_per_s: 2.0,
            ..v1::Ramp::default()
        };
        let reading = Reading::try_from(v1::TagReading {
            ramp: Some(ramp),
            ..full_reading()
        })
        .expect("a reading");
        assert_eq!(
            reading.row(Timestamp(0))[6],
            "12.5 (verified), ramping at 2 degC/s, 7 s to go"
        );
    }

    #[test]
    fn reading_formats_as_table_row_and_log_line() {
        let reading = Reading::try_from(full_reading()).expect("a reading");
        let now = Timestamp(1_772_366_401_123_000_000);
        assert_eq!(
            reading.row(now),
            [
                "cryo/chiller-1/temperature_setpoint",
                "12.5",
                "degC",
                "good",
                "1.0 s",
                "lab-a",
                "12.5 (verified)"
            ]
        );
        assert_eq!(
            reading.line(),
            "2026-03-01T12:00:00.123Z  cryo/chiller-1/temperature_setpoint  12.5  degC  good"
        );
    }
}
