//! Resamples history into a table with one column per tag and one row at each multiple of an
//! interval, or at given times.
//!
//! A cell has the tag's latest value at the row's time. It is empty from a bad sample or the start
//! of a gap until the next usable sample. An hourly rollup fills cells only if all of its samples
//! were equal, because a mean is not a reading. Python's `History.wide` follows the same rule.

use crate::csv::{format_time, into_text, write_row};
use crate::gap::Gap;
use crate::readings::{decode_gaps, decode_rows};
use crate::series::Series;
use crate::steps::{ALL_TIME, steps};
use csv::Writer;
use labkeeper_model::ErrorCode;
use labkeeper_model::csv_escape::escape_cell;
use labkeeper_proto::v1;
use std::iter::{from_fn, once};
use std::ops::Range;

/// The size at which a chunk of CSV text ends. Formatting it takes about a millisecond.
const CHUNK_BYTES: usize = 64 * 1024;

/// Why a table cannot be built.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WideError {
    pub code: ErrorCode,
    pub message: String,
    pub remedy: &'static str,
}

/// The value of a cell that is not empty.
#[derive(Clone, Debug, PartialEq)]
pub enum Cell {
    Number(f64),
    Text(Box<str>),
}

/// The values of one tag.
#[derive(Debug)]
pub struct Column {
    pub tag: String,
    /// The unit of the samples; `None` if there are no samples.
    unit: Option<String>,
    /// The period and the value of the last step that begins by each row.
    steps: Vec<(Range<i64>, Option<Cell>)>,
    /// Sorted, and without overlap.
    gaps: Vec<Gap>,
    /// The number of hours of which only a mean remains. Their cells are empty.
    pub hours_of_means: usize,
}

impl Column {
    /// Returns the value at the time of a row, or `None` if the cell is empty.
    pub fn cell_at(&self, time_ms: i64) -> Option<&Cell> {
        let begun = self
            .steps
            .partition_point(|(period, _)| period.start <= time_ms);
        let (period, cell) = self.steps[..begun].last()?;
        cell.as_ref().filter(|_| period.contains(&time_ms))
    }
}

/// A table that is filled from the messages of history queries. It stores at most one sample per
/// cell.
#[derive(Debug)]
pub struct WideTable {
    grid: Grid,
    /// The numbers of the rows in the grid.
    rows: Range<i64>,
    cells_max: u64,
    columns: Vec<Column>,
}

/// The times at which a table can have rows, in milliseconds.
#[derive(Clone, Debug)]
enum Grid {
    Every(i64),
    At(Vec<i64>),
}

impl Grid {
    /// Returns the number of the first row at or after a time.
    fn row_from(&self, time_ms: i64) -> i64 {
        match self {
            Self::Every(every_ms) => {
                time_ms.div_euclid(*every_ms) + i64::from(time_ms.rem_euclid(*every_ms) != 0)
            }
            Self::At(times_ms) => times_ms.partition_point(|row_ms| *row_ms < time_ms) as i64,
        }
    }

    fn time_ms(&self, row: i64) -> i64 {
        match self {
            Self::Every(every_ms) => row * every_ms,
            Self::At(times_ms) => times_ms[row as usize],
        }
    }
}

impl WideTable {
    /// Creates an empty table for a period, in UTC milliseconds. The period must not end in the
    /// future.
    ///
    /// # Errors
    /// Fails if the interval is not positive, or if a single column would have more than
    /// `cells_max` cells.
    pub fn new(period_ms: Range<i64>, every_ms: i64, cells_max: u64) -> Result<Self, WideError> {
        if every_ms <= 0 {
            let message = format!("an interval of {every_ms} ms is too short");
            return Err(WideError {
                code: ErrorCode::BadRequest,
                message,
                remedy: "choose at least one millisecond",
            });
        }

        let grid = Grid::Every(every_ms);
        let first = grid.row_from(period_ms.start.max(0));
        let table = Self {
            rows: first..grid.row_from(period_ms.end).max(first),
            grid,
            cells_max,
            columns: vec![],
        };
        table.check_size(1)?;
        Ok(table)
    }

    /// Creates an empty table with a row at each of these ascending times.
    pub fn at_times(times_ms: Vec<i64>, cells_max: u64) -> Self {
        Self {
            rows: 0..times_ms.len() as i64,
            grid: Grid::At(times_ms),
            cells_max,
            columns: vec![],
        }
    }

    fn check_size(&self, tags: usize) -> Result<(), WideError> {
        let rows = self.rows.end.abs_diff(self.rows.start);
        if rows.saturating_mul(tags as u64) <= self.cells_max {
            return Ok(());
        }

        let message = format!(
            "{rows} rows for each tag are more than the limit of {} cells",
            self.cells_max
        );
        Err(WideError {
            code: ErrorCode::TooLarge,
            message,
            remedy: "choose a longer interval, a shorter period or fewer tags",
        })
    }

    /// Adds a message of raw samples. The messages of one tag must be consecutive and in time
    /// order.
    ///
    /// # Errors
    /// Fails if the table becomes too large, if the tag's unit changed in the period, or if the
    /// message is malformed.
    pub fn add(&mut self, message: &v1::TagHistory) -> Result<(), WideError> {
        let malformed = || WideError {
            code: ErrorCode::Internal,
            message: format!(
                "the history of {} has inconsistent column lengths",
                message.tag
            ),
            remedy: "report this as a bug",
        };

        if self
            .columns
            .last()
            .is_none_or(|column| column.tag != message.tag)
        {
            self.check_size(self.columns.len() + 1)?;
            self.columns.push(Column {
                tag: message.tag.clone(),
                unit: None,
                steps: vec![],
                gaps: decode_gaps(message),
                hours_of_means: 0,
            });
        }

        let grid = &self.grid;
        let first_row = self.rows.start;
        let Some(column) = self.columns.last_mut() else {
            return Ok(());
        };
        let readings = decode_rows(message, &column.gaps).ok_or_else(malformed)?;
        if readings.rows.is_empty() {
            return Ok(());
        }

        let unit = column.unit.get_or_insert_with(|| message.unit.clone());
        if *unit != message.unit {
            let message = format!(
                "the unit of {} changed from {unit:?} to {:?}, and a column has one unit",
                message.tag, message.unit
            );
            return Err(WideError {
                code: ErrorCode::BadRequest,
                message,
                remedy: "export the periods separately",
            });
        }

        column.hours_of_means += readings.hours_of_means;

        // The last step of a message has no end yet. The first one of the next message follows it.
        let first_row_showing = |time_ms: i64| grid.row_from(time_ms).max(first_row);
        for step in steps(&readings.rows, &column.gaps, ALL_TIME) {
            let cell = match step.text() {
                Some(text) => Some(Cell::Text(text.into())),
                None if step.value.is_nan() => None,
                None => Some(Cell::Number(step.value)),
            };

            column.steps.pop_if(|(previous, _)| {
                first_row_showing(previous.start) == first_row_showing(step.from_ms)
            });
            column.steps.push((step.from_ms..step.to_ms, cell));
        }

        Ok(())
    }

    pub fn columns(&self) -> &[Column] {
        &self.columns
    }

    /// Returns the time of each row, in UTC milliseconds.
    pub fn times(&self) -> impl Iterator<Item = i64> + use<> {
        let grid = self.grid.clone();
        self.rows.clone().map(move |row| grid.time_ms(row))
    }

    /// Returns the table as chunks of CSV text. The header names each column as `tag [unit]`, which
    /// `history import` reads back.
    pub fn into_csv(self) -> impl Iterator<Item = String> {
        let name = |column: &Column| match column.unit.as_deref() {
            None | Some("") => escape_cell(&column.tag),
            Some(unit) => escape_cell(&format!("{} [{unit}]", column.tag)),
        };
        let mut header = Writer::from_writer(vec![]);
        write_row(
            &mut header,
            once("time".to_owned()).chain(self.columns.iter().map(name)),
        );

        let mut times = self.times();
        once(into_text(header)).chain(from_fn(move || {
            let mut chunk = Writer::from_writer(vec![]);
            for time_ms in times.by_ref() {
                let cell = |column: &Column| match column.cell_at(time_ms) {
                    Some(Cell::Number(number)) => number.to_string(),
                    Some(Cell::Text(text)) => escape_cell(text),
                    None => String::new(),
                };
                write_row(
                    &mut chunk,
                    once(format_time(time_ms)).chain(self.columns.iter().map(cell)),
                );
                if chunk.get_ref().len() >= CHUNK_BYTES {
                    break;
                }
            }
            Some(into_text(chunk)).filter(|text| !text.is_empty())
        }))
    }
}

/// Splits selectors into the queries that fill a table. Tags that are all given by name are queried
/// one by one. Their columns then keep that order, and a query's limit of samples applies to each
/// tag. With a glob, there is one query and the columns are sorted by name.
pub fn queries(selectors: &[String]) -> Vec<Vec<String>> {
    /// A single query accepts this many selectors, and gives the error for more.
    const NAMES_MAX: usize = 64;
    if selectors.len() > NAMES_MAX || selectors.iter().any(|text| Series::parse(text).is_err()) {
        return vec![selectors.to_vec()];
    }

    let first_mentions = selectors
        .iter()
        .enumerate()
        .filter(|(index, text)| !selectors[..*index].contains(text));
    first_mentions.map(|(_, text)| vec![text.clone()]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire;

    const GOOD: u8 = 1;
    const TIMEOUT: u8 = 6;

    fn message(tag: &str, unit: &str, samples: &[(i64, f64, u8)]) -> v1::TagHistory {
        v1::TagHistory {
            tag: tag.into(),
            unit: unit.into(),
            time_ms: samples
                .iter()
                .flat_map(|sample| sample.0.to_le_bytes())
                .collect(),
            value: samples
                .iter()
                .flat_map(|sample| sample.1.to_le_bytes())
                .collect(),
            quality: samples.iter().map(|sample| sample.2).collect(),
            ..Default::default()
        }
    }

    fn csv(period_ms: Range<i64>, messages: &[v1::TagHistory]) -> Result<String, WideError> {
        let mut table = WideTable::new(period_ms, 1_000, 20_000)?;
        messages.iter().try_for_each(|message| table.add(message))?;
        Ok(table.into_csv().collect())
    }

    fn cells(csv: &str) -> Vec<&str> {
        csv.lines()
            .map(|line| line.split_once(',').expect("a time and cells").1)
            .collect()
    }

    #[test]
    fn cell_has_the_latest_value_at_each_multiple_of_the_interval() {
        let first = message(
            "c/a/t",
            "K",
            &[(100, 1.0, GOOD), (1_200, 2.0, GOOD), (2_000, 3.0, GOOD)],
        );
        let more = message("c/a/t", "K", &[(2_001, -4.5, GOOD)]);
        let table = csv(
            500..4_000,
            &[first, more, message("c/a/u", "", &[(2_500, 7.0, GOOD)])],
        )
        .expect("a table");
        let expected = "time,c/a/t [K],c/a/u\n\
                        1970-01-01T00:00:01.000Z,1,\n\
                        1970-01-01T00:00:02.000Z,3,\n\
                        1970-01-01T00:00:03.000Z,-4.5,7\n";
        assert_eq!(table, expected);
    }

    #[test]
    fn bad_sample_or_gap_empties_the_cells_until_the_next_sample() {
        let mut tag = message(
            "c/a/t",
            "",
            &[
                (0, 1.0, GOOD),
                (900, 1.0, TIMEOUT),
                (1_500, 2.0, GOOD),
                (4_500, 3.0, GOOD),
            ],
        );
        tag.gaps = vec![v1::HistoryGap {
            from_unix_ms: 2_500,
            to_unix_ms: 3_500,
            ..Default::default()
        }];
        assert_eq!(
            cells(&csv(0..6_000, &[tag]).expect("a table")),
            ["c/a/t", "1", "", "2", "", "", "3"]
        );
    }

    #[test]
    fn sample_at_the_start_of_a_gap_fills_only_its_own_row() {
        let mut tag = message("c/a/t", "", &[(0, 1.0, GOOD)]);
        tag.gaps = vec![v1::HistoryGap {
            from_unix_ms: 0,
            to_unix_ms: 500,
            ..Default::default()
        }];
        assert_eq!(
            cells(&csv(0..2_000, &[tag]).expect("a table")),
            ["c/a/t", "1", ""]
        );
    }

    #[test]
    fn text_is_not_interpreted_as_a_formula() {
        let mut tag = message("-c/a/t", "a,b", &[(0, f64::NAN, GOOD)]);
        tag.text = [(0, "=1+1".to_owned())].into();
        assert_eq!(
            cells(&csv(0..1_000, &[tag]).expect("a table")),
            ["\"'-c/a/t [a,b]\"", "'=1+1"]
        );
    }

    #[test]
    fn long_table_has_every_row() {
        let table =
            csv(0..20_000_000, &[message("c/a/t", "", &[(0, 1.0, GOOD)])]).expect("a table");
        assert_eq!(
            (table.lines().count(), table.lines().last()),
            (20_001, Some("1970-01-01T05:33:19.000Z,1"))
        );
    }

    #[test]
    fn changed_unit_and_too_many_cells_are_refused() {
        let tag = |name: &str, unit: &str| message(name, unit, &[(0, 1.0, GOOD)]);
        let changed =
            csv(0..1_000, &[tag("c/a/t", "K"), tag("c/a/t", "degC")]).expect_err("two units");
        assert!(
            changed.message.contains("from \"K\" to \"degC\""),
            "{changed:?}"
        );
        assert_eq!(
            csv(0..20_000_000, &[tag("c/a/t", ""), tag("c/a/u", "")])
                .expect_err("two columns")
                .code,
            ErrorCode::TooLarge
        );
        assert_eq!(
            csv(i64::MIN..i64::MAX, &[])
                .expect_err("too many rows")
                .code,
            ErrorCode::TooLarge
        );
        assert_eq!(
            WideTable::new(0..1, 0, 1).expect_err("no interval").code,
            ErrorCode::BadRequest
        );
    }

    #[test]
    fn rollup_fills_cells_only_if_its_samples_were_equal() {
        let rollups = v1::TagHistory {
            interval_ms: 2_000,
            min: wire::encode_f64s(&[2.0, 0.0]),
            max: wire::encode_f64s(&[2.0, 2.0]),
            ..message("c/a/t", "", &[(0, 2.0, GOOD), (2_000, 1.0, GOOD)])
        };
        let samples = message("c/a/t", "", &[(4_500, 0.0, GOOD)]);

        let text = csv(0..6_000, &[rollups, samples]).expect("a table");
        assert_eq!(cells(&text), ["c/a/t", "2", "2", "", "", "", "0"]);
    }

    #[test]
    fn named_tags_keep_their_order() {
        let split = |texts: [&str; 3]| queries(&texts.map(str::to_owned));
        assert_eq!(
            split(["c/b/t", "c/a/t@setpoint", "c/b/t"]),
            [["c/b/t"], ["c/a/t@setpoint"]]
        );
        assert_eq!(
            split(["c/b/t", "c/*/t", "c/a/t"]),
            [["c/b/t", "c/*/t", "c/a/t"]]
        );
    }

    #[test]
    fn rows_at_uneven_times_have_the_latest_value() {
        let mut table = WideTable::at_times(vec![10, 35], 10);
        table
            .add(&message(
                "c/a/t",
                "",
                &[
                    (10, 1.0, GOOD),
                    (11, 2.0, GOOD),
                    (35, 3.0, GOOD),
                    (36, 4.0, GOOD),
                ],
            ))
            .expect("a column");
        assert_eq!(
            cells(&table.into_csv().collect::<String>()),
            ["c/a/t", "1", "3"]
        );
    }
}
