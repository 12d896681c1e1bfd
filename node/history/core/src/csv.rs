//! Formats history as CSV, with one row per sample or interval.
//!
//! In aggregated history, a row without a value marks a gap, so that a plot does not draw a line
//! through it.

use crate::wire::{Row, rows};
use csv::Writer;
use labkeeper_model::csv_escape::escape_cell;
use labkeeper_model::{BadReason, Quality};
use labkeeper_proto::v1;
use std::ops::Range;
use std::time::{Duration, UNIX_EPOCH};

/// The header line. The column names are a stable interface.
pub const HEADER: &str = "tag,time,value,unit,min,max,quality\n";

/// Returns the CSV lines of a single message, or `None` if its columns are inconsistent.
pub fn lines(message: &v1::TagHistory) -> Option<String> {
    Formatter::new(false).lines(message)
}

/// Formats the messages of one query. Only the first message of each tag lists its gaps.
#[derive(Debug, Default)]
pub struct Formatter {
    is_aggregated: bool,
    tag: String,
    gaps: Vec<Range<i64>>,
    /// The end of the tag's previous row.
    end_ms: Option<i64>,
}

impl Formatter {
    /// `is_aggregated` says whether the query limits its points. A short result of such a query has
    /// raw samples, and also shows its gaps.
    pub fn new(is_aggregated: bool) -> Self {
        Self {
            is_aggregated,
            ..Self::default()
        }
    }

    /// Returns the CSV lines of the next message, or `None` if its columns are inconsistent.
    pub fn lines(&mut self, message: &v1::TagHistory) -> Option<String> {
        let tag = &message.tag;
        let unit = escape_cell(&message.unit);
        if self.tag != *tag {
            let gaps = message
                .gaps
                .iter()
                .map(|gap| gap.from_unix_ms..gap.to_unix_ms)
                .collect();
            *self = Self {
                tag: tag.clone(),
                gaps,
                ..Self::new(self.is_aggregated)
            };
        }

        let shows_gaps = self.is_aggregated || message.interval_ms > 0;
        let mut lines = Writer::from_writer(vec![]);
        for Row {
            time_ms,
            value,
            min_max,
            text,
            quality,
        } in rows(message)?
        {
            if shows_gaps && let Some(gap_ms) = self.gap_before(time_ms) {
                let no_value = Quality::Bad(BadReason::NoValue).to_string();
                write_row(
                    &mut lines,
                    [
                        tag.as_str(),
                        &format_time(gap_ms),
                        "",
                        &unit,
                        "",
                        "",
                        &no_value,
                    ],
                );
            }
            self.end_ms = Some(time_ms.saturating_add_unsigned(message.interval_ms.max(1)));

            let format_number = |number: f64| {
                if number.is_nan() {
                    String::new()
                } else {
                    number.to_string()
                }
            };
            let value = text.map_or_else(|| format_number(value), escape_cell);
            let (min, max) = min_max.map_or_else(Default::default, |(min, max)| {
                (format_number(min), format_number(max))
            });

            write_row(
                &mut lines,
                [
                    tag,
                    &format_time(time_ms),
                    &value,
                    &unit,
                    &min,
                    &max,
                    &quality.to_string(),
                ],
            );
        }

        Some(into_text(lines))
    }

    /// Returns the first time between the previous row and `time_ms` that lies in a gap.
    fn gap_before(&self, time_ms: i64) -> Option<i64> {
        let end_ms = self.end_ms?;
        let gap = self
            .gaps
            .get(self.gaps.partition_point(|gap| gap.end <= end_ms))?;
        Some(gap.start.max(end_ms)).filter(|gap_ms| *gap_ms < time_ms)
    }
}

/// Formats a timestamp as RFC 3339 in UTC, to the millisecond.
pub fn format_time(unix_ms: i64) -> String {
    // No sample is older than 1970.
    let since = Duration::from_millis(u64::try_from(unix_ms).unwrap_or(0));
    humantime::format_rfc3339_millis(UNIX_EPOCH + since).to_string()
}

pub(crate) fn write_row(lines: &mut Writer<Vec<u8>>, cells: impl IntoIterator<Item: AsRef<[u8]>>) {
    lines
        .write_record(cells)
        .expect("the rows of a table have the same length, and writing to memory cannot fail");
}

pub(crate) fn into_text(lines: Writer<Vec<u8>>) -> String {
    String::from_utf8(lines.into_inner().expect("writing to memory cannot fail"))
        .expect("the cells are text")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_quoted_and_not_interpreted_as_a_formula() {
        let column = |numbers: [f64; 2]| {
            numbers
                .iter()
                .flat_map(|number| number.to_le_bytes())
                .collect::<Vec<u8>>()
        };
        let times = [1_772_366_400_123_i64, 1_772_366_401_000]
            .iter()
            .flat_map(|time| time.to_le_bytes())
            .collect();
        let message = v1::TagHistory {
            tag: "cryo/a/state".into(),
            unit: "K,x".into(),
            time_ms: times,
            value: column([12.5, f64::NAN]),
            quality: vec![1, 6],
            text: [(1, "=1+1, \"so\"".to_owned())].into(),
            ..Default::default()
        };
        let expected = "cryo/a/state,2026-03-01T12:00:00.123Z,12.5,\"K,x\",,,good\n\
                        cryo/a/state,2026-03-01T12:00:01.000Z,\"'=1+1, \"\"so\"\"\",\"K,x\",,,bad:timeout\n";
        assert_eq!(lines(&message).as_deref(), Some(expected));
    }

    #[test]
    fn gap_between_aggregated_rows_gets_a_row_without_a_value() {
        let second_lines = |is_aggregated: bool, interval_ms: u64| {
            let row = |time_ms: i64| {
                let [value, min, max] = [(); 3].map(|()| 7_f64.to_le_bytes().to_vec());
                let time_ms = time_ms.to_le_bytes().to_vec();
                v1::TagHistory {
                    tag: "c/a/t".into(),
                    interval_ms,
                    time_ms,
                    value,
                    min,
                    max,
                    quality: vec![1],
                    ..Default::default()
                }
            };
            let gaps = vec![v1::HistoryGap {
                from_unix_ms: 500,
                to_unix_ms: 5_000,
                ..Default::default()
            }];
            let mut formatter = Formatter::new(is_aggregated);
            formatter
                .lines(&v1::TagHistory { gaps, ..row(0) })
                .expect("valid columns");
            formatter.lines(&row(5_000)).expect("valid columns")
        };
        assert!(
            second_lines(true, 1_000)
                .starts_with("c/a/t,1970-01-01T00:00:01.000Z,,,,,bad:no_value\n")
        );
        assert!(second_lines(true, 0).starts_with("c/a/t,1970-01-01T00:00:00.500Z,,"));
        assert_eq!(
            [second_lines(false, 0), second_lines(true, 5_000)].map(|lines| lines.lines().count()),
            [1, 1]
        );
    }
}
