//! Finds the header, the row of units and the data rows in a CSV file of samples.
//!
//! ```text
//!   Logger 3                  title rows
//!   TIMESTAMP,Air_Avg         the header; without one, the columns are named 1, 2, 3 and so on
//!   TS,Deg C                  the units, if the file has them
//!   ,Avg                      only in a Campbell TOA5 file: how the logger computed the values
//!   2025-12-31 10:00,21.5     data rows
//! ```

use super::columns::{self, Columns};
use super::time::{TimeParser, has_time_digits, parse_number};
use super::{SamplesFormat, conversion, units};
use crate::spreadsheet::cell::{DecimalSeparator, number};
use crate::spreadsheet::diagnostics::Diagnostics;
use crate::spreadsheet::grid::{Grid, NumberedRow};
use csv::StringRecord;
use std::collections::BTreeMap;

/// The number of rows that are searched for the header. A logger describes each of its channels
/// above the table, and the largest have 560.
pub(super) const PREAMBLE_ROWS_MAX: usize = 1_000;
const BYTE_ORDER_MARK: char = '\u{feff}';

/// A CSV file of samples whose layout is known.
pub(super) struct Table<'t> {
    grid: Grid<'t>,
    pub(super) header: NumberedRow,
    pub(super) units: Option<NumberedRow>,
    pub(super) columns: Columns,
    /// The number of non-empty rows of the grid that precede the data.
    header_rows: usize,
}

impl<'t> Table<'t> {
    /// Detects the layout. Returns `None`, and records an error, if the file has no usable columns.
    pub(super) fn detect(
        text: &'t str,
        format: &SamplesFormat,
        diagnostics: &mut Diagnostics,
    ) -> Option<Self> {
        let time_indexes: Vec<usize> = format
            .time
            .iter()
            .map(|name| columns::index_of(name))
            .collect::<Option<_>>()
            .unwrap_or_default();
        let time_names: &[String] = if time_indexes.is_empty() {
            &format.time
        } else {
            &[]
        };

        let mut grid = diagnostics.record(Grid::detect_within(text, PREAMBLE_ROWS_MAX, |row| {
            columns::is_header(row, time_names)
        }))?;
        let first_row = |grid: &Grid<'_>| {
            grid.rows()
                .next()
                .unwrap_or_else(|| (1, StringRecord::new()))
        };

        let mut header = first_row(&grid);
        let mut header_rows = 1;
        if !time_indexes.is_empty() && !columns::is_header(&header.1, time_names) {
            // No header was recognized, so find the first data row. Rows of the same width above it
            // are a header and its units.
            let time = |row: &StringRecord| {
                time_indexes
                    .iter()
                    .filter_map(|index| row.get(*index))
                    .collect::<Vec<_>>()
                    .join(" ")
            };
            grid = diagnostics.record(Grid::detect_within(text, PREAMBLE_ROWS_MAX, |row| {
                let text = time(row);
                let is_count = format.epoch.is_some() && parse_number(&text).is_some();
                row.len() > 1 && (is_count || TimeParser::is_time(&text))
            }))?;

            let width = first_row(&grid).1.len();
            grid.extend_upwards(|row| {
                row.len() >= width && row.iter().skip(1).any(|cell| !cell.trim().is_empty())
            });
            header = first_row(&grid);
            if has_time_digits(&time(&header.1)) {
                header.1 = (1..=header.1.len())
                    .map(|column| column.to_string())
                    .collect();
                header_rows = 0;
            }
        }

        let columns = Columns::from_header(header.0, &header.1, format, diagnostics)?;
        let mut table = Self {
            grid,
            header,
            units: None,
            columns,
            header_rows,
        };

        let below_header = table.rows().next().filter(|_| header_rows > 0);
        let is_toa5 = text.trim_start_matches('"').starts_with("TOA5");
        table.units = below_header.filter(|(_, row)| table.is_units_row(row, is_toa5));
        table.header_rows += usize::from(table.units.is_some());

        let has_processing_row = is_toa5
            && table
                .rows()
                .next()
                .is_some_and(|(_, row)| !has_time_digits(&table.columns.time_text(&row)));
        table.header_rows += usize::from(has_processing_row);

        Some(table)
    }

    pub(super) const fn separator(&self) -> u8 {
        self.grid.separator
    }

    /// Returns the data rows that are not empty.
    pub(super) fn rows(&self) -> impl Iterator<Item = NumberedRow> {
        self.grid
            .rows()
            .filter(|(_, row)| row.iter().any(|cell| !cell.trim().is_empty()))
            .skip(self.header_rows)
    }

    /// Returns the units in a list of channels above the header, by the name of the channel. Each
    /// has its row number.
    pub(super) fn channel_units(&self) -> BTreeMap<String, (usize, String)> {
        let mut found = BTreeMap::new();
        let mut unit_index = None;

        for (number, row) in self.grid.titles() {
            let name = row.get(0).unwrap_or("").trim();
            if ["ch", "channel"].contains(&columns::header_key(name).as_str()) {
                unit_index = row.iter().position(columns::is_unit_header);
            } else if let Some(unit) = unit_index.and_then(|index| row.get(index)) {
                found
                    .entry(name.to_owned())
                    .or_insert((number, units::in_cell(unit).to_owned()));
            }
        }

        found
    }

    /// Checks whether a row among the data is a header, as in a file that was joined from several
    /// files.
    pub(super) fn is_repeated_header(&self, row: &StringRecord) -> bool {
        let time = self.columns.time_text(row);
        let key = columns::header_key(time.trim_start_matches(BYTE_ORDER_MARK));
        let has_same_time_header =
            !key.is_empty() && key == columns::header_key(&self.columns.time_text(&self.header.1));
        (has_same_time_header || columns::is_header(row, &[])) && !TimeParser::is_time(&time)
    }

    /// Checks whether a repeated header differs from the first header.
    pub(super) fn is_other_header(&self, row: &StringRecord) -> bool {
        !have_same_cells(row, &self.header.1)
    }

    /// Checks whether the row below a repeated header has units that differ from those below the
    /// first header.
    pub(super) fn is_other_units_row(&self, row: &StringRecord) -> bool {
        self.is_units_row(row, false)
            && self
                .units
                .as_ref()
                .is_none_or(|(_, first)| !have_same_cells(row, first))
    }

    /// Checks whether the row below the header has units, and is not a data row with an invalid
    /// time.
    fn is_units_row(&self, row: &StringRecord, is_toa5: bool) -> bool {
        if has_time_digits(&self.columns.time_text(row)) {
            return false;
        }

        let has_number = self
            .columns
            .value_cells(row)
            .any(|cell| number(cell.trim(), DecimalSeparator::Comma).is_ok());
        let has_unit = self
            .columns
            .value_cells(row)
            .any(|cell| conversion::is_known(units::in_cell(cell)));
        is_toa5 || has_unit || !has_number
    }
}

/// Compares two rows. Ignores the byte order mark of an appended file, and the quotes that remain
/// in the cell after it.
fn have_same_cells(a: &StringRecord, b: &StringRecord) -> bool {
    const IGNORED: [char; 3] = [BYTE_ORDER_MARK, '"', ' '];
    a.iter()
        .map(|cell| cell.trim_matches(IGNORED))
        .eq(b.iter().map(|cell| cell.trim_matches(IGNORED)))
}
