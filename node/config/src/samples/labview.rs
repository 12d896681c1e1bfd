//! Converts a LabVIEW measurement file (`.lvm`) to CSV with absolute timestamps.
//!
//! ```text
//!   LabVIEW Measurement             the file's header
//!   Date, Time, Y_Unit_Label, ...   a segment's header: its start and its units
//!   X_Value  Still  Comment         the column headers
//!   60.0     0.013                  seconds, or nothing if the interval is `Delta_X`
//! ```
//!
//! More segments may follow. Each data row stays on its line, so that messages have the line
//! numbers of the original file.

use super::time::TimeParser;
use crate::values::InvalidValue;
use std::collections::BTreeMap;

/// The header of the time column.
pub(super) const TIME_COLUMN: &str = "X_Value";
const SIGNATURE: &str = "LabVIEW Measurement";
/// The earliest plausible start, in 1973. Data without a timestamp starts in 1904.
const START_MS_MIN: i64 = 100_000_000_000;
/// The longest plausible segment in seconds, about 30 years.
const DURATION_S_MAX: f64 = 1e9;

/// The lines of the headers so far, by their first cell. Each has one more cell for each column.
type HeaderLines<'t> = BTreeMap<&'t str, Vec<&'t str>>;

/// Checks whether a text is a LabVIEW measurement file.
pub(super) fn is_measurement_file(text: &str) -> bool {
    text.starts_with(SIGNATURE)
}

/// Converts the file. An error includes the line number.
pub(super) fn to_csv(text: &str, times: &TimeParser) -> Result<String, (usize, InvalidValue)> {
    let separator = if text.lines().take(2).any(|line| line.contains('\t')) {
        '\t'
    } else {
        ','
    };
    let mut header_lines = HeaderLines::new();
    // The column headers and the units of the first segment, as CSV.
    let mut layout: Option<[String; 2]> = None;
    let mut segment: Option<Segment> = None;
    let mut lines: Vec<String> = vec![];

    for (index, line) in text.split('\n').enumerate() {
        let cells: Vec<&str> = line.split(separator).map(str::trim).collect();
        let key = cells[0];
        let at_line = |invalid: InvalidValue| (index + 1, invalid);
        let mut converted = String::new();
        if key == TIME_COLUMN {
            segment = Some(Segment::new(&header_lines, &cells, times).map_err(at_line)?);
            let units = header_lines
                .get("Y_Unit_Label")
                .map(|units| csv_line("", &units[1..]))
                .unwrap_or_default();
            let current = [csv_line(key, &cells[1..]), units];
            if layout.as_ref().is_some_and(|first| *first != current) {
                return Err(at_line(InvalidValue::new(
                    "has other columns or units than the first segment",
                    "split the file here",
                )));
            }
            if layout.is_none() {
                // The units must follow the column headers, so those replace the line above.
                lines.pop();
                lines.push(current[0].clone());
                converted.clone_from(&current[1]);
                layout = Some(current);
            }
        } else if key.starts_with(|c: char| c.is_alphabetic() || c == '*') {
            segment = None;
            header_lines.insert(key, cells);
        } else if layout.is_some() && cells.iter().any(|cell| !cell.is_empty()) {
            let outside = || {
                InvalidValue::new(
                    "has data outside a segment",
                    "correct or remove the text above this row",
                )
            };
            let time_ms = segment
                .as_mut()
                .ok_or_else(outside)
                .and_then(|segment| segment.time_ms(&cells))
                .map_err(at_line)?;
            converted = csv_line(&time_ms.to_string(), &cells[1..]);
        }

        lines.push(converted);
    }

    Ok(lines.join("\n"))
}

/// Formats a row as CSV, with decimal points.
fn csv_line(first: &str, rest: &[&str]) -> String {
    let format_cell = |cell: &&str| {
        if parse_number(cell).is_some() {
            cell.replace(',', ".")
        } else {
            format!("\"{}\"", cell.replace('"', "\"\""))
        }
    };

    std::iter::once(first.to_owned())
        .chain(rest.iter().map(format_cell))
        .collect::<Vec<_>>()
        .join(",")
}

fn parse_number(cell: &str) -> Option<f64> {
    cell.replace(',', ".").parse().ok()
}

/// The timing of one segment.
struct Segment {
    /// The time of the first row, in Unix milliseconds.
    start_ms: i64,
    /// The indexes of the columns named `X_Value`.
    time_columns: Vec<usize>,
    /// The `X_Value` of the first row.
    first_s: Option<f64>,
    /// The interval between rows, if all channels have the same one.
    interval_s: Option<f64>,
    /// The number of rows that the header describes.
    declared_rows: u32,
    rows_read: u32,
}

impl Segment {
    fn new(
        header_lines: &HeaderLines<'_>,
        columns: &[&str],
        times: &TimeParser,
    ) -> Result<Self, InvalidValue> {
        let values = |key: &str| -> Vec<String> {
            let cells = header_lines.get(key).map(Vec::as_slice).unwrap_or_default();
            cells
                .iter()
                .skip(1)
                .filter(|cell| !cell.is_empty())
                .map(|cell| (*cell).to_owned())
                .collect()
        };
        let first = |key: &str| values(key).into_iter().next().unwrap_or_default();

        if let Some(dimension) = values("X_Dimension")
            .into_iter()
            .find(|dimension| dimension.as_str() != "Time")
        {
            return Err(InvalidValue::new(
                format!("its X values are {dimension:?}, not time"),
                "import only time series",
            ));
        }

        let start_text = format!("{} {}", first("Date"), first("Time"));
        let start = times.read(&start_text).map_err(|error| error.invalid)?;
        if start.repeat_ms > 0 {
            let message =
                format!("its start, {start_text}, occurs twice, because daylight saving time ends");
            return Err(InvalidValue::new(
                message,
                "specify the UTC offset at that time as the zone",
            ));
        }
        if start.first_ms < START_MS_MIN {
            return Err(InvalidValue::new(
                format!("its start, {start_text}, is not a real time"),
                "correct Date and Time in the header",
            ));
        }

        let intervals = values("Delta_X");
        let interval = intervals
            .first()
            .filter(|interval| intervals.iter().all(|other| other == *interval));
        Ok(Self {
            start_ms: start.first_ms,
            time_columns: (0..columns.len())
                .filter(|index| columns[*index] == TIME_COLUMN)
                .collect(),
            first_s: None,
            interval_s: interval.map(String::as_str).and_then(parse_number),
            declared_rows: first("Samples").parse().unwrap_or(0),
            rows_read: 0,
        })
    }

    /// Returns the time of the next row, in Unix milliseconds.
    #[expect(
        clippy::cast_possible_truncation,
        reason = "whole milliseconds of at most 30 years"
    )]
    fn time_ms(&mut self, cells: &[&str]) -> Result<i64, InvalidValue> {
        let mut given = self
            .time_columns
            .iter()
            .filter_map(|index| cells.get(*index).copied())
            .filter(|cell| !cell.is_empty());
        let first = given.next();
        if given.any(|other| Some(other) != first) {
            return Err(InvalidValue::new(
                "its channels have different X values",
                "save each channel in its own file",
            ));
        }

        let elapsed_s = match first {
            Some(cell) => {
                parse_number(cell).map(|seconds| seconds - *self.first_s.get_or_insert(seconds))
            }
            // `Delta_X` does not include the pauses between two blocks of samples.
            None => self
                .interval_s
                .filter(|_| self.rows_read < self.declared_rows)
                .map(|interval| interval * f64::from(self.rows_read)),
        };
        self.rows_read = self.rows_read.saturating_add(1);

        let no_time = || {
            InvalidValue::new(
                "has no valid X value, and the header does not give its time",
                "save the file with an X column",
            )
        };
        let elapsed_s = elapsed_s
            .filter(|seconds| (0.0..DURATION_S_MAX).contains(seconds))
            .ok_or_else(no_time)?;
        Ok(self.start_ms + (elapsed_s * 1e3).round() as i64)
    }
}
