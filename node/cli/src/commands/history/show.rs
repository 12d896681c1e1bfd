//! Prints the history of tags as text.

use super::{TagResult, TimeRange, sparkline, time};
use crate::commands::tags::formats::TagFormats;
use crate::error::CliError;
use crate::output::reading::bad_response;
use crate::output::terminal;
use crate::output::value::{number_to_text, parse, span};
use crate::output::{Output, row};
use labkeeper_history::wire::{self, Row};
use labkeeper_model::{Timestamp, Value};
use labkeeper_proto::v1;
use std::collections::BTreeMap;
use std::time::Duration;

/// The width of the sparkline for a single tag, and for each of several tags.
const SINGLE_TAG_WIDTH: usize = 72;
const MULTI_TAG_WIDTH: usize = 32;

/// Prints one tag: its sparkline, a table, and its gaps with their reasons.
pub(super) fn one(
    result: &TagResult,
    formats: &TagFormats,
    range: TimeRange,
    output: Output,
) -> Result<(), CliError> {
    let rows = rows(result)?;
    output.line(format!("{}  {}", result.tag, units(result)).trim_end())?;
    output.line(sparkline::line(
        &rows,
        &result.gaps,
        range,
        SINGLE_TAG_WIDTH,
    ))?;

    let value_type = latest_type(result);
    if !rows.is_empty() {
        let (lowest, highest) = extent(&rows);
        let spread = highest - lowest;
        let is_aggregated = rows.iter().any(|row| row.min_max.is_some());
        let header = if is_aggregated {
            row(["FROM", "MEAN", "MIN", "MAX", "QUALITY"])
        } else {
            row(["TIME", "VALUE", "QUALITY"])
        };
        let lines = rows.iter().map(|row| {
            let min_max_cells = is_aggregated.then(|| {
                row.min_max.map_or_else(
                    || ["-".into(), "-".into()],
                    |(min, max)| [min, max].map(|end| number(formats, &result.tag, end, spread)),
                )
            });
            let quality = row.quality.to_string();
            let value = declared_text(formats, &result.tag, row, value_type)
                .unwrap_or_else(|| value_in_series(row, value_type, spread));
            [row_time(row), value]
                .into_iter()
                .chain(min_max_cells.into_iter().flatten())
                .chain([quality])
                .collect()
        });

        output.table(
            &std::iter::once(header)
                .chain(lines)
                .collect::<Vec<Vec<String>>>(),
        )?;
    }

    result.gaps.iter().try_for_each(|gap| {
        output.line(format!(
            "gap  {} to {} ({}): {}",
            terminal::time(&time(gap.from_unix_ms)),
            terminal::time(&time(gap.to_unix_ms)),
            format_gap_duration(gap),
            gap.why
        ))
    })
}

/// Prints several tags, one per line. `last` has the last values of the aggregated ones.
pub(super) fn several(
    results: &[TagResult],
    last: &BTreeMap<String, String>,
    formats: &TagFormats,
    range: TimeRange,
    output: Output,
) -> Result<(), CliError> {
    let mut lines = vec![row(["TAG", "", "MIN", "MAX", "LAST", "UNIT", "GAPS"])];
    for tag in results {
        let rows = rows(tag)?;
        let (min, max) = extent(&rows);
        lines.push(vec![
            tag.tag.clone(),
            sparkline::line(&rows, &tag.gaps, range, MULTI_TAG_WIDTH),
            number(formats, &tag.tag, min, max - min),
            number(formats, &tag.tag, max, max - min),
            last.get(&tag.tag)
                .cloned()
                .or_else(|| {
                    rows.last().filter(|row| row.min_max.is_none()).map(|row| {
                        declared_text(formats, &tag.tag, row, latest_type(tag))
                            .unwrap_or_else(|| value_in_series(row, latest_type(tag), max - min))
                    })
                })
                .unwrap_or_else(|| "-".to_owned()),
            units(tag),
            if tag.gaps.is_empty() {
                String::new()
            } else {
                tag.gaps.len().to_string()
            },
        ]);
    }

    output.table(&lines)
}

fn rows(result: &TagResult) -> Result<Vec<Row<'_>>, CliError> {
    let rows =
        |message| wire::rows(message).ok_or_else(|| bad_response(&"inconsistent column lengths"));
    Ok(result
        .runs
        .iter()
        .map(rows)
        .collect::<Result<Vec<_>, _>>()?
        .concat())
}

/// Returns the lowest and the highest finite value; NaN if there is none.
fn extent(rows: &[Row<'_>]) -> (f64, f64) {
    let bounds = |row: &Row<'_>| row.min_max.unwrap_or((row.value, row.value));
    let finite_bounds = rows
        .iter()
        .map(bounds)
        .filter(|(min, max)| min.is_finite() && max.is_finite());
    finite_bounds.fold((f64::NAN, f64::NAN), |(least, most), (min, max)| {
        (least.min(min), most.max(max))
    })
}

/// Returns the unit, such as "K", or "K, then degC" if the configuration changed.
fn units(result: &TagResult) -> String {
    let mut units: Vec<&str> = result.runs.iter().map(|run| run.unit.as_str()).collect();
    units.dedup();
    units.join(", then ")
}

/// Returns the tag's most recent type.
fn latest_type(result: &TagResult) -> &str {
    result.runs.last().map_or("", |last| &last.r#type)
}

/// Formats a value of the given tag type in the same way as `labkeeper get`, unless it is a mean.
pub(super) fn value(row: &Row<'_>, value_type: &str) -> String {
    value_in_series(row, value_type, 0.0)
}

/// Piped output has whole seconds. At a terminal, a sample has its milliseconds.
fn row_time(row: &Row<'_>) -> String {
    if terminal::is_terminal() && row.min_max.is_none() {
        let exact = crate::output::value::time(Timestamp::from_millis(row.time_ms));
        return terminal::sample_time(&exact);
    }
    terminal::time(&time(row.time_ms))
}

/// Formats a row with the digits or the label of its tag. A mean has no label.
fn declared_text(
    formats: &TagFormats,
    tag: &str,
    row: &Row<'_>,
    value_type: &str,
) -> Option<String> {
    if !row.value.is_finite() || row.text.is_some() {
        return None;
    }

    let value = match value_type {
        _ if row.min_max.is_some() => Value::F64(row.value),
        "bool" => Value::Bool(row.value != 0.0),
        _ => parse(&row.value.to_string()),
    };
    formats
        .text(tag, &value)
        .or_else(|| formats.text(tag, &Value::F64(row.value)))
}

fn number(formats: &TagFormats, tag: &str, number: f64, spread: f64) -> String {
    let declared = formats.text(tag, &Value::F64(number));
    declared
        .filter(|_| number.is_finite())
        .unwrap_or_else(|| format_number(number, spread))
}

fn value_in_series(row: &Row<'_>, value_type: &str, spread: f64) -> String {
    let is_bool = value_type == "bool" && row.min_max.is_none() && row.value.is_finite();
    row.text.map_or_else(
        || {
            if is_bool {
                (row.value != 0.0).to_string()
            } else {
                format_number(row.value, spread)
            }
        },
        str::to_owned,
    )
}

fn format_number(number: f64, spread: f64) -> String {
    if number.is_nan() {
        "-".to_owned()
    } else {
        number_to_text(number, spread)
    }
}

fn format_gap_duration(gap: &v1::HistoryGap) -> String {
    span(Duration::from_millis(
        u64::try_from(gap.to_unix_ms.saturating_sub(gap.from_unix_ms)).unwrap_or(0),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::Quality;

    #[test]
    fn bool_is_shown_as_true_or_false_and_its_mean_as_a_number() {
        let row = |value, min_max| Row {
            time_ms: 0,
            value,
            min_max,
            text: None,
            quality: Quality::Good,
        };
        let shown = [
            row(1.0, None),
            row(0.0, None),
            row(f64::NAN, None),
            row(0.25, Some((0.0, 1.0))),
        ]
        .map(|row| value(&row, "bool"));
        assert_eq!(
            (shown, value(&row(1.0, None), "u16")),
            (
                ["true", "false", "-", "0.25"].map(str::to_owned),
                "1".to_owned()
            )
        );
    }
}
