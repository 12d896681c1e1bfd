//! Parses samples from CSV files written by data loggers, spreadsheets or Labkeeper's own export.
//!
//! ```text
//!   Date;Time;Cryostat [K];Pump [mbar]      wide format: one column per quantity, which the user maps to a tag
//!   tag,time,value,unit,quality             long format: one row per value
//! ```
//!
//! The whole file is parsed before anything is imported. Either all rows are valid, or the invalid
//! rows are reported.

mod columns;
mod conversion;
mod epoch;
mod epoch_choice;
mod labview;
mod lookup;
mod quantum_design;
mod repeated_hour;
mod series;
mod table;
mod time;
mod unit_check;
mod units;

pub use epoch::Epoch;
pub use lookup::{ConfiguredTag, tag_lookup};
pub use time::{DayMonthOrder, Zone};

use crate::spreadsheet::cell::{DecimalSeparator, unescape};
use crate::spreadsheet::diagnostics::Diagnostics;
use crate::spreadsheet::read::{decode_csv, find_stray_cell};
use crate::values::InvalidValue;
use crate::{ConfigError, Finding};
use columns::ValueLayout;
use csv::StringRecord;
use epoch_choice::Assumptions;
use labkeeper_history::query::SampleRun;
use labkeeper_history::series::Series as SeriesName;
use labkeeper_history::stored_value::StoredValue;
use labkeeper_model::TagPath;
use repeated_hour::TimedRow;
use series::{Series, quality_code};
use std::collections::{BTreeMap, BTreeSet};
use table::Table;
use time::{TimeError, TimeParser, has_time_digits};
use unit_check::UnitCheck;
use units::HeaderUnit;

/// The maximum number of invalid rows to report with their reason. This many are enough to show the
/// problem.
const REPORTED_ROWS_MAX: usize = 20;
/// The maximum number of row ranges that one warning lists. This many fill a few lines of a
/// terminal.
const LISTED_RANGES_MAX: usize = 50;
/// The column of the long format that has text values, as in the table of a database sink.
const TEXT_COLUMN: &str = "text";

/// Hints for error messages. They show how to set each import option in the interface that the
/// caller uses.
#[derive(Clone, Copy, Debug)]
pub struct OptionHints {
    zone: &'static str,
    dates: &'static str,
    time: &'static str,
    tag: &'static str,
    convert: &'static str,
    /// The texts that precede the value of these options.
    unit: &'static str,
    epoch: &'static str,
}

impl OptionHints {
    /// The hints for `labkeeper history import`.
    pub const COMMAND_LINE: Self = Self {
        zone: "--zone Europe/Berlin, --zone +01:00 or --zone UTC",
        dates: "--dates day or --dates month, or --dates year if the year comes first",
        time: "--time 'Measured at'",
        tag: "map each column to a tag, like --tag 'Temp 1=cryo/chiller-1/outlet_temperature'",
        convert: "--convert",
        unit: "--unit ",
        epoch: "--epoch ",
    };
    /// The hints for the HTTP API.
    pub const HTTP: Self = Self {
        zone: "zone=Europe/Berlin or zone=UTC",
        dates: "dates=day or dates=month, or dates=year if the year comes first",
        time: "time=HEAD",
        tag: "name each column after its tag, like cryo/chiller-1/outlet_temperature",
        convert: "convert=true",
        unit: "units=",
        epoch: "epoch=",
    };
}

/// Import options that supply the information that a CSV file lacks.
#[derive(Clone, Debug)]
pub struct SamplesFormat {
    /// Maps columns to tags. A column is named by its header, or by its number from 1.
    pub columns: BTreeMap<String, TagPath>,
    /// The timestamp column, or the date and time-of-day columns. If empty, the columns are
    /// detected by name.
    pub time: Vec<String>,
    /// The time zone of timestamps without an offset.
    pub zone: Option<Zone>,
    /// The order of day, month and year in dates.
    pub dates: Option<DayMonthOrder>,
    /// The origin of timestamps that are plain numbers.
    pub epoch: Option<Epoch>,
    /// The unit of the file's values for each tag. It replaces the unit that the file states.
    pub units: BTreeMap<TagPath, String>,
    /// Whether values in another unit of the tag's quantity are converted instead of refused.
    pub convert: bool,
    /// Whether invalid rows are skipped instead of failing the import.
    pub skip_invalid: bool,
    /// The hints to use in error messages.
    pub hints: OptionHints,
}

impl SamplesFormat {
    /// Creates a format with no options set.
    pub const fn new(hints: OptionHints) -> Self {
        Self {
            columns: BTreeMap::new(),
            time: vec![],
            zone: None,
            dates: None,
            epoch: None,
            units: BTreeMap::new(),
            convert: false,
            skip_invalid: false,
            hints,
        }
    }
}

/// The parsed contents of a CSV file.
#[derive(Debug)]
pub struct Samples {
    /// The samples of each tag or setpoint, sorted by time and in the tag's unit.
    pub tags: Vec<(SeriesName, SampleRun)>,
    pub warnings: Vec<Finding>,
}

/// Parses a CSV file. `file` is the name used in messages, and `lookup` finds a tag in the site
/// configuration.
///
/// # Errors
/// Returns a [`ConfigError`] that lists the invalid rows, and the columns whose unit differs from
/// that of their tag.
pub fn parse_samples<'s>(
    bytes: &[u8],
    file: &str,
    format: &SamplesFormat,
    lookup: impl Fn(&TagPath) -> Option<ConfiguredTag<'s>>,
) -> Result<Samples, ConfigError> {
    let mut diagnostics = Diagnostics::new(file);
    let Some(tags) = read_series(bytes, format.clone(), &lookup, &mut diagnostics) else {
        return Err(diagnostics.into_error());
    };

    Ok(Samples {
        tags,
        warnings: diagnostics.finish()?,
    })
}

/// Returns the samples of each tag that has any. Returns `None`, and records an error, if the rows
/// cannot be read at all.
fn read_series<'t>(
    bytes: &[u8],
    mut format: SamplesFormat,
    lookup: &dyn Fn(&TagPath) -> Option<ConfiguredTag<'t>>,
    diagnostics: &mut Diagnostics,
) -> Option<Vec<(SeriesName, SampleRun)>> {
    let mut times = TimeParser {
        hints: format.hints,
        epoch: format.epoch,
        ..TimeParser::new(format.zone.clone(), format.dates)
    };
    let mut text = decode_csv(bytes, diagnostics)?;
    if labview::is_measurement_file(&text) {
        text = diagnostics.record(labview::to_csv(&text, &times))?;
        if format.time.is_empty() {
            format.time.push(labview::TIME_COLUMN.to_owned());
        }
        times.epoch = Some(Epoch::Unix);
    }

    let mut open_time = None;
    if let Some(parts) = quantum_design::split_header(&text, format.dates) {
        (text, open_time) = parts;
    }

    let table = Table::detect(&text, &format, diagnostics)?;
    times.zone = choose_zone(&table, times.zone.take(), diagnostics);
    epoch_choice::choose(&table, open_time, &mut times, diagnostics)?;

    let mut parser = SampleParser {
        format: &format,
        assumptions: Assumptions::new(&table),
        times,
        repeated_times: BTreeMap::new(),
        decimals: DecimalSeparator::Point,
        headers: table
            .header
            .1
            .iter()
            .map(|header| Some(header).filter(|header| !header.trim().is_empty()))
            .collect(),
        table: &table,
        lookup,
        series: vec![],
        series_indexes: BTreeMap::new(),
    };

    parser.add_column_series(diagnostics);
    table.rows().for_each(|(_, row)| parser.detect_format(&row));
    if format.dates.is_none()
        && let Some((number, row)) = table
            .rows()
            .find(|(_, row)| has_time_digits(&table.columns.time_text(row)))
        && let Some(warning) = parser
            .times
            .ambiguous_year_warning(&table.columns.time_text(&row))
    {
        diagnostics.warning(number, "time", warning);
    }

    parser.resolve_repeated_hours();
    parser.add_rows(
        text.ends_with(['\n', '\r']),
        format.skip_invalid,
        diagnostics,
    );
    parser.report_units(diagnostics);
    for (number, warning) in parser.assumptions.warnings {
        diagnostics.warning(number, "time", warning);
    }

    let mut replaced = BTreeSet::new();
    let tags = parser
        .series
        .into_iter()
        .map(|series| series.finish(&mut replaced))
        .filter(|(_, run)| !run.rows.is_empty())
        .collect();

    let replaced: Vec<usize> = replaced.into_iter().collect();
    warn_about_rows(
        &replaced,
        "rows with the same time as a later row",
        "only the last value for each millisecond is kept",
        diagnostics,
    );
    Some(tags)
}

/// Returns the zone that the user has specified, or else the zone in the header of the time column.
fn choose_zone(
    table: &Table<'_>,
    specified: Option<Zone>,
    diagnostics: &mut Diagnostics,
) -> Option<Zone> {
    let mut rows = std::iter::once(&table.header).chain(&table.units);
    let named = rows
        .find_map(|(number, row)| Some((*number, Zone::in_header(&table.columns.time_text(row))?)));
    let Some((number, named)) = named else {
        return specified;
    };

    if specified
        .as_ref()
        .is_some_and(|specified| !specified.is_same(&named))
    {
        let invalid = InvalidValue::new(
            "the header names another time zone",
            "the specified zone is used; omit it to use the header's",
        );
        diagnostics.warning(number, "time", invalid);
    }

    specified.or(Some(named))
}

/// Records one warning that counts and lists rows. `numbers` must be in ascending order.
fn warn_about_rows(
    numbers: &[usize],
    description: &str,
    remedy: &str,
    diagnostics: &mut Diagnostics,
) {
    let Some(first) = numbers.first() else { return };

    let mut ranges = numbers
        .chunk_by(|a, b| a + 1 == *b)
        .map(|range| match range {
            [from, .., to] => format!("{from}-{to}"),
            _ => range[0].to_string(),
        });
    let mut listed: Vec<String> = ranges.by_ref().take(LISTED_RANGES_MAX).collect();
    listed.extend(ranges.next().map(|_| "and others".to_owned()));

    diagnostics.warning(
        *first,
        "",
        InvalidValue::new(
            format!(
                "{description} ({} in all): {}",
                numbers.len(),
                listed.join(", ")
            ),
            remedy,
        ),
    );
}

/// An error in a row, with the column that caused it.
struct RowError {
    column: String,
    invalid: InvalidValue,
    /// Whether the error applies to all other rows too.
    affects_all_rows: bool,
}

impl RowError {
    fn new(column: &str, invalid: InvalidValue) -> Self {
        Self {
            column: column.to_owned(),
            invalid,
            affects_all_rows: false,
        }
    }

    /// Creates the error for a wrong unit, which rejects the file even if invalid rows are skipped.
    fn unit(invalid: InvalidValue) -> Self {
        Self {
            affects_all_rows: true,
            ..Self::new("unit", invalid)
        }
    }
}

/// The state of parsing one CSV file.
struct SampleParser<'s, 't> {
    format: &'s SamplesFormat,
    assumptions: Assumptions,
    times: TimeParser,
    /// The Unix milliseconds of the rows in an hour that occurs twice, by their index among the
    /// data rows.
    repeated_times: BTreeMap<usize, i64>,
    decimals: DecimalSeparator,
    headers: Vec<Option<&'s str>>,
    table: &'s Table<'s>,
    lookup: &'s dyn Fn(&TagPath) -> Option<ConfiguredTag<'t>>,
    series: Vec<Series<'t>>,
    /// Maps a tag and unit, as spelled in the file, to an index into `series`.
    series_indexes: BTreeMap<(String, String), usize>,
}

/// One value in a row: the series index, the column header, the cell and its quality.
type RowValue<'r> = (usize, &'r str, &'r str, Option<u8>);

impl<'s> SampleParser<'s, '_> {
    /// Creates a series for each tag column. The unit comes from the units row, the list of
    /// channels or the header.
    fn add_column_series(&mut self, diagnostics: &mut Diagnostics) {
        let Table {
            header: (number, headers),
            units: units_row,
            columns,
            ..
        } = self.table;
        let ValueLayout::Wide(tags) = &columns.values else {
            return;
        };
        let channel_units = self.table.channel_units();

        for (index, tag) in tags {
            let header = headers.get(*index).unwrap_or("").trim();
            let tag_unit =
                (self.lookup)(tag).map_or("", |configured| configured.spec.unit.as_str());

            let below = units_row
                .as_ref()
                .and_then(|(number, row)| Some((*number, units::in_cell(row.get(*index)?))));
            let above = channel_units
                .get(header)
                .map(|(number, unit)| (*number, unit.as_str()));
            let (number, found) = match below
                .into_iter()
                .chain(above)
                .find(|(_, unit)| !unit.is_empty())
            {
                Some((number, unit)) => (number, HeaderUnit::Stated(unit)),
                None => (*number, units::of_column(header, tag_unit)),
            };
            let (unit, possible_unit) = match found {
                HeaderUnit::Stated(unit) => (unit, ""),
                HeaderUnit::Possible(text) => ("", text),
            };

            if let Err(invalid) = self.add_series(SeriesName::readings(tag.clone()), number, unit) {
                diagnostics.error(number, header, invalid);
            }
            if let Some(series) = self.series.last_mut() {
                series.warn_of_possible_unit(number, possible_unit);
            }
        }

        let mut seen = BTreeSet::new();
        for series in self
            .series
            .iter()
            .filter(|series| !seen.insert(&series.name))
        {
            diagnostics.error(
                *number,
                series.name.tag.as_str(),
                InvalidValue::new("has two columns", "remove one of them"),
            );
        }
    }

    /// Records the warnings about conversions and doubtful units.
    fn report_units(&mut self, diagnostics: &mut Diagnostics) {
        for index in 0..self.series.len() {
            let column = self.value_header(index).unwrap_or("unit");
            for (number, warning) in self.series[index].warnings.drain(..) {
                diagnostics.warning(number, column, warning);
            }
        }

        for tag in self.format.units.keys() {
            if !self
                .series
                .iter()
                .any(|series| self.is_same_tag(tag, &series.name.tag))
            {
                let invalid = InvalidValue::new(
                    "has a specified unit, but no values in this file",
                    "check its name",
                );
                diagnostics.warning(self.table.header.0, tag.as_str(), invalid);
            }
        }
    }

    /// Returns the header of the column of a series in the wide format.
    fn value_header(&self, series: usize) -> Option<&'s str> {
        let table = self.table;
        let ValueLayout::Wide(tags) = &table.columns.values else {
            return None;
        };
        table.header.1.get(tags.get(series)?.0).map(str::trim)
    }

    /// Checks whether a name that the user has typed means this tag.
    fn is_same_tag(&self, typed: &TagPath, tag: &TagPath) -> bool {
        (self.lookup)(typed).map_or(typed == tag, |configured| configured.tag == *tag)
    }

    /// Uses a row to detect the file's date order and decimal separator.
    fn detect_format(&mut self, row: &StringRecord) {
        if self.times.dates.is_none() {
            self.times
                .detect_date_order(&self.table.columns.time_text(row));
        }
        if self.decimals == DecimalSeparator::Comma {
            return;
        }

        let columns = &self.table.columns;
        self.decimals = if columns.has_ungrouped_numbers()
            && columns.value_cells(row).any(|cell| cell.contains(','))
        {
            DecimalSeparator::Comma
        } else {
            DecimalSeparator::detect(columns.value_cells(row))
        };
    }

    /// Finds the times of the rows in an hour that occurs twice. In the long format, each tag has
    /// its own order of rows.
    fn resolve_repeated_hours(&mut self) {
        if self.times.zone.as_ref().is_none_or(Zone::is_fixed) {
            return;
        }

        let columns = &self.table.columns;
        let mut sequences: BTreeMap<String, Vec<TimedRow>> = BTreeMap::new();
        for (index, (_, row)) in self.table.rows().enumerate() {
            let tag = match &columns.values {
                ValueLayout::Wide(_) => "",
                ValueLayout::Long { tag, .. } => row.get(*tag).unwrap_or("").trim(),
            };
            if let Ok(time) = self.times.read(&columns.time_text(&row)) {
                sequences
                    .entry(tag.to_owned())
                    .or_default()
                    .push((index, time));
            }
        }

        self.repeated_times = sequences
            .into_values()
            .flat_map(repeated_hour::resolve)
            .collect();
    }

    /// Adds all data rows, and records the invalid ones.
    fn add_rows(
        &mut self,
        ends_with_line_break: bool,
        skip_invalid: bool,
        diagnostics: &mut Diagnostics,
    ) {
        let table = self.table;
        let mut rows = table.rows().enumerate().peekable();
        let mut invalid_rows: Vec<usize> = vec![];
        let mut below_repeated_header = None;

        while let Some((index, (number, row))) = rows.next() {
            // A logger may have been switched off in the middle of the last line, which could then
            // end in a partial number.
            let is_unterminated = rows.peek().is_none() && !ends_with_line_break;
            let is_truncated = is_unterminated && row.len() < self.headers.len();
            let added = if is_truncated {
                Err(RowError::new("", InvalidValue::new("is truncated", "")))
            } else {
                self.add_row(index, number, &row)
            };
            let Err(RowError {
                column,
                invalid,
                affects_all_rows,
            }) = added
            else {
                if is_unterminated {
                    let message = format!(
                        "the last line has no line break and may be truncated: {:?}",
                        row.iter().collect::<Vec<_>>()
                    );
                    diagnostics.warning(
                        number,
                        "",
                        InvalidValue::new(
                            message,
                            "the row is imported; remove it if it is incomplete",
                        ),
                    );
                }
                continue;
            };

            // Skipping a different header would give the rows below it the columns, units and zone
            // of the first header.
            let is_header = table.is_repeated_header(&row);
            let differs = if is_header {
                table.is_other_header(&row)
            } else {
                below_repeated_header == Some(index) && table.is_other_units_row(&row)
            };
            if differs && !is_truncated {
                let remedy = "split the file at this header, and import each part separately";
                diagnostics.error(
                    number,
                    "",
                    InvalidValue::new(
                        "differs from the first header in its columns, units or time zone",
                        remedy,
                    ),
                );
                return;
            }

            below_repeated_header = is_header.then_some(index + 1);
            invalid_rows.push(number);
            if affects_all_rows || !(skip_invalid || is_truncated) {
                diagnostics.error(number, &column, invalid);
                if affects_all_rows || invalid_rows.len() == REPORTED_ROWS_MAX {
                    return;
                }
            } else if invalid_rows.len() <= REPORTED_ROWS_MAX {
                diagnostics.warning(
                    number,
                    &column,
                    InvalidValue {
                        remedy: "the row is skipped".to_owned(),
                        ..invalid
                    },
                );
            }
        }

        if invalid_rows.is_empty() && self.series.iter().all(Series::is_empty) {
            let invalid = InvalidValue::new(
                "no row has a value, so nothing is imported from this file",
                "check which columns have the values",
            );
            diagnostics.warning(table.header.0, "", invalid);
        }
        warn_about_rows(
            invalid_rows.get(REPORTED_ROWS_MAX..).unwrap_or_default(),
            "more invalid rows",
            "they are skipped",
            diagnostics,
        );
    }

    /// Parses a row and adds its values to their series. An invalid row adds nothing.
    fn add_row(&mut self, index: usize, number: usize, row: &StringRecord) -> Result<(), RowError> {
        if let Some(stray) = find_stray_cell(row, &self.headers, self.table.separator()) {
            let message = format!("has {stray:?} in a column without a header");
            return Err(RowError::new(
                "",
                InvalidValue::new(
                    message,
                    "quote text that contains commas, and write numbers with a decimal point",
                ),
            ));
        }

        let mut parsed: Vec<(usize, StoredValue, bool)> = vec![];
        for (series, column, cell, quality) in self.values(number, row)? {
            let value = self.series[series]
                .parse(cell, column == TEXT_COLUMN, quality, self.decimals)
                .map_err(|invalid| {
                    RowError::new(self.value_header(series).unwrap_or(column), invalid)
                })?;
            parsed.extend(value.map(|value| (series, value, quality.is_some())));
        }
        if parsed.is_empty() {
            return Ok(());
        }

        let time_text = self.table.columns.time_text(row);
        let time_ms = self.time_ms(index, &time_text)?;
        self.assumptions.add(number, &time_text, &self.times);

        for (series, ..) in &parsed {
            if let Some(column) = self
                .table
                .columns
                .unit_columns
                .get(*series)
                .copied()
                .flatten()
            {
                let unit = units::in_cell(row.get(column.index).unwrap_or(""));
                self.series[*series]
                    .check_row_unit(number, unit, column.is_shared)
                    .map_err(RowError::unit)?;
            }
        }

        for (series, value, has_quality) in parsed {
            let sample = self.series[series].to_sample(value, has_quality);
            self.series[series].push(number, time_ms, sample);
        }
        Ok(())
    }

    /// Returns the time of the data row with this index, in Unix milliseconds.
    fn time_ms(&self, index: usize, text: &str) -> Result<i64, RowError> {
        let time_error = |TimeError {
                              invalid,
                              affects_all_rows,
                          }| RowError {
            affects_all_rows,
            ..RowError::new("time", invalid)
        };

        let time = self.times.read(text).map_err(time_error)?;
        if time.repeat_ms == 0 {
            return Ok(time.first_ms);
        }

        self.repeated_times.get(&index).copied().ok_or_else(|| {
            let message =
                format!("{text:?} occurs twice when daylight saving time ends, and the order of the rows does not show which is meant");
            RowError::new("time", InvalidValue::new(message, "add the UTC offset to the times in this hour, like 02:30+01:00"))
        })
    }

    fn values<'r>(
        &mut self,
        number: usize,
        row: &'r StringRecord,
    ) -> Result<Vec<RowValue<'r>>, RowError> {
        let cell = |column: usize| row.get(column).unwrap_or("");
        let table = self.table;
        match &table.columns.values {
            ValueLayout::Wide(_) => Ok(table
                .columns
                .value_cells(row)
                .enumerate()
                .map(|(index, cell)| (index, "", cell, None))
                .collect()),
            ValueLayout::Long {
                tag,
                value,
                text,
                unit,
                quality,
                aggregates,
            } => {
                if aggregates
                    .iter()
                    .any(|column| !cell(*column).trim().is_empty())
                {
                    let message = "is the mean of an interval, not a sample";
                    return Err(RowError::new(
                        "value",
                        InvalidValue::new(
                            message,
                            "export every sample: without --points, or with points=0",
                        ),
                    ));
                }

                let name = cell(*tag).trim();
                let unit = unit.map_or("", |column| cell(column).trim());
                let key = (name.to_owned(), unit.to_owned());
                let index = match self.series_indexes.get(&key) {
                    Some(index) => *index,
                    None => {
                        let invalid = |reason| {
                            RowError::new(
                                "tag",
                                InvalidValue::new(
                                    format!("{name:?}: {reason}"),
                                    "write it like cryo/chiller-1/flow",
                                ),
                            )
                        };
                        self.add_series(
                            SeriesName::parse(name).map_err(invalid)?,
                            number,
                            &unescape(unit),
                        )
                        .map_err(RowError::unit)?;
                        self.series_indexes.insert(key, self.series.len() - 1);
                        self.series.len() - 1
                    }
                };

                let quality = quality
                    .map(|column| cell(column).trim())
                    .filter(|keyword| !keyword.is_empty());
                let invalid = |keyword: &str| {
                    RowError::new(
                        "quality",
                        InvalidValue::new(
                            format!("unknown quality {keyword:?}"),
                            "write it like good or bad:timeout",
                        ),
                    )
                };
                let quality = quality
                    .map(|keyword| quality_code(keyword).ok_or_else(|| invalid(keyword)))
                    .transpose()?;

                let text = text.filter(|_| cell(*value).trim().is_empty());
                let (header, column) =
                    text.map_or(("value", *value), |column| (TEXT_COLUMN, column));
                Ok(vec![(index, header, cell(column), quality)])
            }
        }
    }

    /// Creates a series for a tag, and checks the file's unit against the tag's. `unit` is empty if
    /// the file has none.
    fn add_series(
        &mut self,
        SeriesName { tag, is_setpoint }: SeriesName,
        row_number: usize,
        unit: &str,
    ) -> Result<(), InvalidValue> {
        let configured = (self.lookup)(&tag);
        let spec = configured.as_ref().map(|configured| configured.spec);
        let tag = configured.map_or(tag, |configured| configured.tag);

        let specified = self
            .format
            .units
            .iter()
            .find(|(typed, _)| self.is_same_tag(typed, &tag))
            .map(|(_, unit)| unit.as_str());
        let tag_unit = spec.map_or(specified.unwrap_or(unit), |spec| spec.unit.as_str());
        let unit_check = UnitCheck::new(tag.clone(), tag_unit, specified, self.format);

        let mut series = Series::new(SeriesName { tag, is_setpoint }, spec, unit_check);
        let checked = series.check_column_unit(row_number, unit);
        self.series.push(series);
        checked
    }
}

#[cfg(test)]
#[path = "samples_tests.rs"]
mod tests;

#[cfg(test)]
mod logger_tests;
