//! The history of a tag as JSON. Its keys are stable.

use super::{TagResult, time};
use crate::error::CliError;
use crate::output::reading::bad_response;
use crate::output::value::to_json;
use labkeeper_history::gap::GapReason;
use labkeeper_history::wire::{self, Row};
use labkeeper_model::{Timestamp, Value};
use labkeeper_proto::v1;
use serde::Serialize;

/// The history of one tag.
#[derive(Debug, Serialize)]
pub(super) struct HistoryJson {
    tag: String,
    stretches: Vec<SampleRunJson>,
    gaps: Vec<GapJson>,
}

/// A run of rows with the same unit, type and interval.
#[derive(Debug, Serialize)]
struct SampleRunJson {
    unit: String,
    #[serde(rename = "type")]
    value_type: String,
    interval_ms: u64,
    rows: Vec<RowJson>,
}

#[derive(Debug, Serialize)]
struct RowJson {
    time: String,
    value: serde_json::Value,
    min: serde_json::Value,
    max: serde_json::Value,
    quality: &'static str,
}

#[derive(Debug, Serialize)]
struct GapJson {
    from: String,
    to: String,
    reason: &'static str,
    why: String,
}

/// Converts a tag's query result to JSON.
pub(super) fn tag(result: &TagResult) -> Result<HistoryJson, CliError> {
    let mut stretches: Vec<SampleRunJson> = vec![];
    for message in &result.runs {
        let rows =
            wire::rows(message).ok_or_else(|| bad_response(&"inconsistent column lengths"))?;
        let rows = rows.into_iter().map(|row| self::row(row, &message.r#type));
        match stretches.last_mut() {
            Some(last)
                if last.unit == message.unit
                    && last.value_type == message.r#type
                    && last.interval_ms == message.interval_ms =>
            {
                last.rows.extend(rows);
            }
            _ => stretches.push(SampleRunJson {
                unit: message.unit.clone(),
                value_type: message.r#type.clone(),
                interval_ms: message.interval_ms,
                rows: rows.collect(),
            }),
        }
    }

    Ok(HistoryJson {
        tag: result.tag.clone(),
        stretches,
        gaps: result.gaps.iter().map(gap).collect(),
    })
}

fn row(row: Row<'_>, value_type: &str) -> RowJson {
    let number = |number: f64| to_json(Some(&Value::F64(number)));
    let value = match row.text {
        // Integers beyond 2^53 also arrive as text. They become numbers in JSON.
        Some(text) if !value_type.starts_with("string") => {
            serde_json::from_str(text).unwrap_or_else(|_| text.into())
        }
        Some(text) => text.into(),
        None if value_type == "bool" && row.min_max.is_none() && row.value.is_finite() => {
            (row.value != 0.0).into()
        }
        None => number(row.value),
    };

    RowJson {
        time: crate::output::value::time(Timestamp::from_millis(row.time_ms)),
        value,
        min: row
            .min_max
            .map_or(serde_json::Value::Null, |(min, _)| number(min)),
        max: row
            .min_max
            .map_or(serde_json::Value::Null, |(_, max)| number(max)),
        quality: row.quality.as_str(),
    }
}

fn gap(gap: &v1::HistoryGap) -> GapJson {
    let reason = GapReason::from(v1::HistoryGapReason::try_from(gap.reason).unwrap_or_default());
    GapJson {
        from: time(gap.from_unix_ms),
        to: time(gap.to_unix_ms),
        reason: reason.as_str(),
        why: gap.why.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_json_keys_are_stable() {
        let message = v1::TagHistory {
            tag: "cryo/a/t".into(),
            unit: "K".into(),
            r#type: "f32".into(),
            time_ms: 1_772_366_400_123_i64.to_le_bytes().to_vec(),
            value: 12.5_f64.to_le_bytes().to_vec(),
            quality: vec![1],
            ..Default::default()
        };
        let reason = v1::HistoryGapReason::NoOwner.into();
        let gap = v1::HistoryGap {
            from_unix_ms: 1_772_366_300_000,
            to_unix_ms: 1_772_366_302_000,
            reason,
            why: "nobody drove it".into(),
        };
        let result = TagResult {
            tag: "cryo/a/t".into(),
            runs: vec![message.clone(), message],
            gaps: vec![gap],
        };
        let json = tag(&result).expect("valid columns");
        assert_eq!(
            json.stretches[0].rows.len(),
            2,
            "two parts of one run are merged"
        );
        assert_eq!(
            serde_json::to_string(&json).expect("JSON").replacen(
                r#"{"time":"2026-03-01T12:00:00.123Z","value":12.5,"min":null,"max":null,"quality":"good"},"#,
                "",
                1
            ),
            r#"{"tag":"cryo/a/t","stretches":[{"unit":"K","type":"f32","interval_ms":0,"rows":[{"time":"2026-03-01T12:00:00.123Z","value":12.5,"min":null,"max":null,"quality":"good"}]}],"gaps":[{"from":"2026-03-01T11:58:20Z","to":"2026-03-01T11:58:22Z","reason":"no_owner","why":"nobody drove it"}]}"#
        );
    }

    #[test]
    fn values_have_the_tags_own_type() {
        let value = |value, text, value_type| {
            let row = Row {
                time_ms: 0,
                value,
                min_max: None,
                text,
                quality: labkeeper_model::Quality::Good,
            };
            self::row(row, value_type).value.to_string()
        };
        assert_eq!(
            [value(1.0, None, "bool"), value(f64::NAN, None, "f32")],
            ["true", "null"]
        );
        assert_eq!(
            value(f64::NAN, Some("9007199254740993"), "u64"),
            "9007199254740993"
        );
        assert_eq!(value(f64::NAN, Some("17"), "string(4)"), "\"17\"");
    }
}
