//! Formats the comparison of a preset, which is also the review of a restore.

use crate::output::{note, row, value};
use labkeeper_model::Value;
use labkeeper_proto::v1;
use serde_json::json;
use std::time::Duration;

pub(super) fn from_wire(wire: Option<&v1::Value>) -> Option<Value> {
    Value::try_from(wire?.clone()).ok()
}

/// Formats a value with all its digits, or as its label.
pub(super) fn quantity(wire: Option<&v1::Value>, label: &str, unit: &str) -> String {
    match from_wire(wire) {
        None => "-".to_owned(),
        Some(_) if !label.is_empty() => label.to_owned(),
        Some(Value::F64(number)) if number != 0.0 && !(1e-4..1e15).contains(&number.abs()) => {
            format!("{number:e} {unit}").trim_end().to_owned()
        }
        Some(other) => format!("{other} {unit}").trim_end().to_owned(),
    }
}

pub(super) fn row_json(saved: &v1::PresetRow) -> serde_json::Value {
    json!({ "tag": saved.tag, "value": value::to_json(from_wire(saved.value.as_ref()).as_ref()), "unit": saved.unit, "wait": !saved.no_wait })
}

pub(super) fn error_json(error: &v1::Error) -> serde_json::Value {
    json!({ "code": error.code, "message": error.message, "remedy": error.remedy })
}

/// Returns the saved value minus the current one, if both are numbers of one unit without a label.
fn difference(compared: &v1::ComparedRow) -> Option<f64> {
    let saved = compared
        .saved
        .as_ref()
        .filter(|saved| saved.unit.is_empty() || saved.unit == compared.current_unit)?;
    let difference = from_wire(saved.value.as_ref())?.as_f64()?
        - from_wire(compared.current.as_ref())?.as_f64()?;
    compared.saved_label.is_empty().then_some(difference)
}

pub(super) fn json(name: &str, rows: &[v1::ComparedRow]) -> serde_json::Value {
    let compared_json = |compared: &v1::ComparedRow| {
        let mut json = row_json(&compared.saved.clone().unwrap_or_default());
        json["current"] = value::to_json(from_wire(compared.current.as_ref()).as_ref());
        json["current_unit"] = json!(compared.current_unit);
        json["difference"] = json!(difference(compared));
        json["equal"] = json!(compared.equal);
        json["ramp_ms"] = json!(compared.ramp_ms);
        json["refusals"] = compared.refusals.iter().map(error_json).collect();
        json["note"] = json!(compared.note);
        json["warnings"] = json!(compared.warnings);
        json
    };

    json!({ "name": name, "rows": rows.iter().map(compared_json).collect::<Vec<_>>() })
}

/// Returns the table of a comparison, followed by one line for each refusal. `other` is the heading
/// of the second value.
pub(super) fn lines(rows: &[v1::ComparedRow], other: &str) -> Vec<String> {
    let mut table = vec![row(["TAG", "SAVED", other, "DIFFERENCE", "NOTE"])];
    for compared in rows {
        let saved = compared.saved.clone().unwrap_or_default();
        let notes = [
            (!compared.refusals.is_empty()).then(|| "REFUSED".to_owned()),
            (compared.ramp_ms > 0 && !compared.equal).then(|| {
                format!(
                    "ramp of {}",
                    value::span(Duration::from_millis(compared.ramp_ms))
                )
            }),
            saved.no_wait.then(|| "no wait".to_owned()),
            (!compared.note.is_empty()).then(|| compared.note.clone()),
        ];
        let signed = |number: f64| {
            format!(
                "{}{}",
                if number > 0.0 { "+" } else { "" },
                value::to_text(Some(&Value::F64(number)))
            )
        };

        table.push(vec![
            saved.tag.clone(),
            quantity(saved.value.as_ref(), &compared.saved_label, &saved.unit),
            quantity(
                compared.current.as_ref(),
                &compared.current_label,
                &compared.current_unit,
            ),
            if compared.equal {
                "equal".to_owned()
            } else {
                difference(compared).map(signed).unwrap_or_default()
            },
            notes.into_iter().flatten().collect::<Vec<_>>().join(", "),
        ]);
    }

    let refusals = rows
        .iter()
        .flat_map(|compared| &compared.refusals)
        .map(|error| format!("refused: {} {}", error.code, error.message));
    crate::output::columns(&table)
        .into_iter()
        .chain(refusals)
        .collect()
}

/// Prints the warnings of some rows to stderr.
pub(super) fn warn<'a>(rows: impl Iterator<Item = &'a v1::ComparedRow>) {
    for warning in rows.flat_map(|compared| &compared.warnings) {
        note(format!("warning: {warning}"));
    }
}

/// Estimates how long the ramps of a restore take. A row without waiting overlaps the rows after
/// it.
pub(super) fn ramp_time(rows: &[v1::ComparedRow]) -> Duration {
    let mut start_ms = 0_u64;
    let mut end_ms = 0_u64;
    for compared in rows {
        let row_end_ms = start_ms.saturating_add(compared.ramp_ms);
        end_ms = end_ms.max(row_end_ms);
        if compared.saved.as_ref().is_none_or(|saved| !saved.no_wait) {
            start_ms = row_end_ms;
        }
    }

    Duration::from_millis(end_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compared(no_wait: bool, ramp_ms: u64) -> v1::ComparedRow {
        let saved = v1::PresetRow {
            tag: "a/b/c".into(),
            value: Some((&Value::F64(100.04)).into()),
            unit: "A".into(),
            no_wait,
        };
        let current = Some((&Value::F64(40.0)).into());
        v1::ComparedRow {
            saved: Some(saved),
            current,
            current_unit: "A".into(),
            ramp_ms,
            ..Default::default()
        }
    }

    #[test]
    fn review_shows_exact_values_ramp_times_and_refusals() {
        let refusals = vec![v1::Error {
            code: "LAB3040".into(),
            message: "bob has control".into(),
            remedy: String::new(),
        }];
        let expected = [
            "TAG    SAVED     CURRENT  DIFFERENCE  NOTE",
            "a/b/c  100.04 A  40 A     +60.04      REFUSED, ramp of 30 s",
            "refused: LAB3040 bob has control",
        ];
        assert_eq!(
            lines(
                &[v1::ComparedRow {
                    refusals,
                    ..compared(false, 30_000)
                }],
                "CURRENT"
            ),
            expected
        );
    }

    #[test]
    fn rows_without_waiting_overlap() {
        assert_eq!(
            ramp_time(&[
                compared(false, 1_000),
                compared(true, 5_000),
                compared(false, 2_000)
            ]),
            Duration::from_secs(6)
        );
    }

    #[test]
    fn json_keys_are_stable() {
        let keys: std::collections::BTreeSet<String> = json("night", &[compared(false, 0)])["rows"]
            [0]
        .as_object()
        .expect("an object")
        .keys()
        .cloned()
        .collect();
        let expected = [
            "current",
            "current_unit",
            "difference",
            "equal",
            "note",
            "ramp_ms",
            "refusals",
            "tag",
            "unit",
            "value",
            "wait",
            "warnings",
        ];
        assert_eq!(
            keys.iter().map(String::as_str).collect::<Vec<_>>(),
            expected
        );
    }
}
