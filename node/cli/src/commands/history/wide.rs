//! `labkeeper history --wide`: prints a table with one column per tag and one row per interval.

use super::{check_all_matched, query};
use crate::client::Client;
use crate::error::CliError;
use crate::output::{JsonLayout, Output, note};
use jiff::tz::{Offset, TimeZone};
use labkeeper_history::csv::format_time;
use labkeeper_history::files::DAY_MS;
use labkeeper_history::wide::{self, Cell, WideError, WideTable};
use labkeeper_host::clock;
use labkeeper_proto::v1;
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::ops::Range;

/// The same limit as in Python: a month of 75 tags at one row per second.
const CELLS_MAX: u64 = 200_000_000;

#[derive(Debug, Serialize)]
struct RowJson<'t> {
    time: String,
    /// By tag; `null` for an empty cell.
    values: BTreeMap<&'t str, Value>,
}

/// Parses the interval between rows into milliseconds.
pub(super) fn parse_interval(text: &str) -> Result<i64, String> {
    let interval = humantime::parse_duration(text)
        .ok()
        .filter(|interval| interval.subsec_nanos().is_multiple_of(1_000_000));
    let interval_ms = interval
        .and_then(|interval| i64::try_from(interval.as_millis()).ok())
        .filter(|ms| *ms > 0);
    interval_ms.ok_or_else(|| {
        "expected an interval of whole milliseconds, such as 500ms, 10s or 1h".to_owned()
    })
}

pub(super) const fn is_whole_days(every_ms: i64) -> bool {
    every_ms % DAY_MS == 0
}

/// Returns the local midnights of a period, on the same dates that have a row in UTC.
fn midnights(period_ms: Range<i64>, every_ms: i64, zone: &TimeZone) -> Vec<i64> {
    let period_ms = period_ms.start.max(0)..period_ms.end;
    let midnight = |row: i64| {
        let date = Offset::UTC.to_datetime(jiff::Timestamp::from_millisecond(row * every_ms).ok()?);
        zone.to_timestamp(date)
            .ok()
            .map(jiff::Timestamp::as_millisecond)
    };

    let rows = period_ms.start / every_ms..=period_ms.end / every_ms + 1;
    rows.filter_map(midnight)
        .filter(|time_ms| period_ms.contains(time_ms))
        .collect()
}

/// Prints the table as CSV, or as one line of JSON per row. Nothing is printed unless all queries
/// succeed.
///
/// # Errors
/// Fails if a selector matches no tag, the table is too large, a tag's unit changed in the period,
/// or no node responds.
pub(super) async fn run(
    client: &Client,
    request: &v1::QueryHistoryRequest,
    every_ms: i64,
    zone: &TimeZone,
    output: Output,
) -> Result<(), CliError> {
    let to_error =
        |error: WideError| CliError::failed_with(error.code, error.message, error.remedy);
    let period_ms = request.from_unix_ms..request.to_unix_ms.min(clock::now().as_millis());
    let mut table = if is_whole_days(every_ms) {
        WideTable::at_times(midnights(period_ms, every_ms, zone), CELLS_MAX)
    } else {
        WideTable::new(period_ms, every_ms, CELLS_MAX).map_err(to_error)?
    };

    for selectors in wide::queries(&request.selectors) {
        let request = v1::QueryHistoryRequest {
            selectors,
            points_max: 0,
            ..request.clone()
        };
        query(client, &request, |response| {
            response
                .tags
                .iter()
                .try_for_each(|message| table.add(message))
                .map_err(to_error)
        })
        .await?;
    }

    check_all_matched(
        &request.selectors,
        &table
            .columns()
            .iter()
            .map(|column| column.tag.as_str())
            .collect::<Vec<_>>(),
    )?;

    let with_means = table
        .columns()
        .iter()
        .filter(|column| column.hours_of_means > 0);
    for column in with_means {
        note(format!(
            "warning: {}: the samples of {} hours have expired, so their cells are empty; --csv without --wide prints the hourly means",
            column.tag, column.hours_of_means
        ));
    }

    if !output.json {
        return table.into_csv().try_for_each(|chunk| output.text(&chunk));
    }

    for time_ms in table.times() {
        let values = table
            .columns()
            .iter()
            .map(|column| (column.tag.as_str(), to_json(column.cell_at(time_ms))))
            .collect();
        output.json(
            &RowJson {
                time: format_time(time_ms),
                values,
            },
            JsonLayout::Line,
        )?;
    }
    Ok(())
}

fn to_json(cell: Option<&Cell>) -> Value {
    match cell {
        Some(Cell::Number(number)) => Value::from(*number),
        Some(Cell::Text(text)) => Value::String(text.to_string()),
        None => Value::Null,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interval_is_a_positive_number_of_whole_milliseconds() {
        assert_eq!(
            ["10s", "1h 30m", "250ms"].map(parse_interval),
            [Ok(10_000), Ok(5_400_000), Ok(250)]
        );
        for bad in ["", "10", "0s", "-1s", "1500us", "fast"] {
            assert!(parse_interval(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn daily_rows_stay_on_local_midnights_when_the_clocks_change() {
        let berlin = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").expect("a zone");
        let expected = [
            "2025-10-25T00:00+02:00",
            "2025-10-26T00:00+02:00",
            "2025-10-27T00:00+01:00",
        ]
        .map(|text| {
            text.parse::<jiff::Timestamp>()
                .expect("a time")
                .as_millisecond()
        });
        assert_eq!(
            midnights(expected[0]..expected[2] + 1, DAY_MS, &berlin),
            expected
        );
    }
}
