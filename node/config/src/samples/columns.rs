//! Identifies the time and value columns in a CSV file of samples.

use super::table::PREAMBLE_ROWS_MAX;
use super::time::is_date_or_clock;
use super::{SamplesFormat, units};
use crate::spreadsheet::diagnostics::Diagnostics;
use crate::spreadsheet::read::normalize_header;
use crate::values::InvalidValue;
use csv::StringRecord;
use labkeeper_model::TagPath;
use std::collections::BTreeSet;

const TIME_HEADERS: &[&str] = &[
    "time",
    "timestamp",
    "time_stamp",
    "datetime",
    "date_time",
    "date/time",
    "date&time",
    "date_&_time",
    "date_and_time",
    "scan_sweep_time",
    "zeit",
    "zeitstempel",
    "zeitpunkt",
    "datum/uhrzeit",
    "datum/zeit",
    "datum_uhrzeit",
    "datum_zeit",
    "date/heure",
    "horodatage",
    "fecha/hora",
    "data/ora",
];
const DATE_HEADERS: &[&str] = &["date", "datum"];
const TIME_OF_DAY_HEADERS: &[&str] = &["time", "clock", "zeit", "uhrzeit"];
const UNIT_HEADERS: &[&str] = &["unit", "units"];
/// The header of the first column of a Graphtec logger.
const ROW_NUMBER_HEADERS: &[&str] = &["number", "no."];
/// The headers of its column with the fraction of the second, each with its number of digits.
const FRACTION_HEADERS: [(&str, usize); 2] = [("ms", 3), ("us", 6)];
/// The number of ignored columns that get a warning of their own. More would hide other warnings.
const IGNORED_COLUMNS_MAX: usize = 5;

/// The column layout of a file.
pub(super) struct Columns {
    time: usize,
    /// The time-of-day column, if it is separate from the date.
    time_of_day: Option<usize>,
    /// The column with the fraction of the second, and its number of digits.
    fraction: Option<(usize, usize)>,
    pub(super) values: ValueLayout,
    /// In the wide format, the column that gives the unit of each tag column, in the order of the
    /// tag columns.
    pub(super) unit_columns: Vec<Option<UnitColumn>>,
}

/// A column `unit` in a file of the wide format.
#[derive(Clone, Copy)]
pub(super) struct UnitColumn {
    pub(super) index: usize,
    /// Whether the file has several columns that the unit may belong to.
    pub(super) is_shared: bool,
}

/// The layout of the value columns.
pub(super) enum ValueLayout {
    /// One column per tag, in ascending order.
    Wide(Vec<(usize, TagPath)>),
    /// One row per value.
    Long {
        tag: usize,
        value: usize,
        text: Option<usize>,
        unit: Option<usize>,
        quality: Option<usize>,
        aggregates: Vec<usize>,
    },
}

/// Normalizes a header for matching. Strips a suffix, as in `Time (UTC)`, and the spaces around a
/// slash, as in `Datum / Zeit`.
pub(super) fn header_key(header: &str) -> String {
    normalize_header(short_name(header)).replace("_/_", "/")
}

/// Returns a header without the text that follows a comma or a bracket. `Temp, °F (S/N: 1)` becomes
/// `Temp`, and `101 <Oven> (C)` becomes `101`.
fn short_name(header: &str) -> &str {
    units::strip_suffix(header.split([',', '<']).next().unwrap_or(header))
}

/// Returns the index of a column that is named by its number. The first column has the number 1.
pub(super) fn index_of(name: &str) -> Option<usize> {
    name.trim().parse::<usize>().ok()?.checked_sub(1)
}

/// Finds a column by its header or its number. Numbers are not used if a header is itself a number,
/// because they would be ambiguous.
fn find_named(headers: &StringRecord, name: &str) -> Option<usize> {
    let by_number = || {
        index_of(name).filter(|index| {
            *index < headers.len() && headers.iter().all(|header| index_of(header).is_none())
        })
    };

    headers
        .iter()
        .position(|header| header_matches(header, name))
        .or_else(by_number)
}

fn header_matches(header: &str, name: &str) -> bool {
    header.trim() == name.trim() || normalize_header(header) == normalize_header(name)
}

fn find_column(headers: &StringRecord, names: &[&str]) -> Option<usize> {
    headers.iter().position(|header| {
        // The first test is cheap, and excludes the numbers in the rows that are searched.
        header.contains(char::is_alphabetic) && names.contains(&header_key(header).as_str())
    })
}

/// Finds the column `ms` or `us` that follows the time in the file of a Graphtec logger.
fn find_fraction(headers: &StringRecord, last_time_column: usize) -> Option<(usize, usize)> {
    if find_column(headers, ROW_NUMBER_HEADERS) != Some(0) {
        return None;
    }

    let index = last_time_column + 1;
    let key = header_key(headers.get(index)?);
    let (_, digits) = FRACTION_HEADERS.iter().find(|(name, _)| *name == key)?;
    Some((index, *digits))
}

/// Checks whether a row is the header row. It must name the time column and at least one other
/// column.
pub(super) fn is_header(row: &StringRecord, time_names: &[String]) -> bool {
    let has_time = match time_names {
        [] => find_column(row, TIME_HEADERS).is_some() || find_column(row, DATE_HEADERS).is_some(),
        named => named
            .iter()
            .all(|name| row.iter().any(|header| header_matches(header, name))),
    };

    // A row such as `Date,2025-12-31` belongs to the description above the table.
    has_time
        && row.iter().filter(|cell| !cell.trim().is_empty()).count() > 1
        && !row.iter().any(is_date_or_clock)
}

impl Columns {
    /// Derives the layout from the header row. Returns `None`, and records an error, if the time
    /// column or all tag columns are missing.
    pub(super) fn from_header(
        row_number: usize,
        headers: &StringRecord,
        format: &SamplesFormat,
        diagnostics: &mut Diagnostics,
    ) -> Option<Self> {
        let named = |index: usize| {
            format
                .time
                .get(index)
                .and_then(|name| find_named(headers, name))
        };
        let (time, time_of_day) = if format.time.is_empty() {
            let date = find_column(headers, DATE_HEADERS);
            (
                date.or_else(|| find_column(headers, TIME_HEADERS)),
                date.and_then(|_| find_column(headers, TIME_OF_DAY_HEADERS)),
            )
        } else {
            (named(0), named(1))
        };
        let Some(time) = time.filter(|_| format.time.len() < 2 || time_of_day.is_some()) else {
            let wanted = if format.time.is_empty() {
                "time".to_owned()
            } else {
                format.time.join("\" and \"")
            };
            let message =
                format!("has no column \"{wanted}\" in its first {PREAMBLE_ROWS_MAX} rows");
            let remedy = "remove the rows above the header, add a header row separated by commas, semicolons or tabs, or specify the time column by its header or its number";
            diagnostics.error(
                row_number,
                "",
                InvalidValue::new(message, format!("{remedy}: {}", format.hints.time)),
            );
            return None;
        };

        let fraction = find_fraction(headers, time_of_day.unwrap_or(time));
        let time_columns = [Some(time), time_of_day, fraction.map(|(index, _)| index)];
        let column = |column_name: &str| find_column(headers, &[column_name]);
        let values = match (column("tag"), column("value")) {
            (Some(tag), Some(value)) => {
                let aggregates = ["min", "max"].into_iter().filter_map(column).collect();
                let unit = find_column(headers, UNIT_HEADERS);
                ValueLayout::Long {
                    tag,
                    value,
                    text: column("text"),
                    unit,
                    quality: column("quality"),
                    aggregates,
                }
            }
            _ => ValueLayout::Wide(tag_columns(
                row_number,
                headers,
                &time_columns,
                format,
                diagnostics,
            )?),
        };

        let unit_columns = match &values {
            ValueLayout::Wide(tags) => find_unit_columns(headers, &time_columns, tags),
            ValueLayout::Long { .. } => vec![],
        };
        Some(Self {
            time,
            time_of_day,
            fraction,
            values,
            unit_columns,
        })
    }

    /// Returns a row's timestamp as one string. Joins the date and time-of-day columns if they are
    /// separate.
    pub(super) fn time_text(&self, row: &StringRecord) -> String {
        let cell = |column: usize| row.get(column).unwrap_or("").trim();
        let mut text = cell(self.time).to_owned();

        if let Some(time_of_day) = self.time_of_day {
            text = format!("{text} {}", cell(time_of_day));
        }
        // Only a time with whole seconds can take a fraction. A header or a unit has no seconds.
        if let Some((index, digits)) = self.fraction
            && let Some((_, seconds)) = text.rsplit_once(':')
            && seconds.len() == 2
            && text.matches(':').count() == 2
        {
            text = format!("{text}.{:0>digits$}", cell(index));
        }
        text
    }

    /// Checks whether the columns are those of a logger that writes no thousands separators.
    pub(super) const fn has_ungrouped_numbers(&self) -> bool {
        self.fraction.is_some()
    }

    /// Returns the cells of the value columns, in order. A short row has fewer.
    pub(super) fn value_cells<'r>(&self, row: &'r StringRecord) -> impl Iterator<Item = &'r str> {
        let (wide, long) = match &self.values {
            ValueLayout::Wide(tags) => (tags.as_slice(), None),
            ValueLayout::Long { value, .. } => (&[][..], Some(*value)),
        };
        wide.iter()
            .map(|(index, _)| *index)
            .chain(long)
            .map_while(move |index| row.get(index))
    }
}

pub(super) fn is_unit_header(header: &str) -> bool {
    UNIT_HEADERS.contains(&header_key(header).as_str())
}

/// Finds the unit column of each tag column. If there are several unit columns, each belongs to the
/// column beside it.
fn find_unit_columns(
    headers: &StringRecord,
    time_columns: &[Option<usize>],
    tags: &[(usize, TagPath)],
) -> Vec<Option<UnitColumn>> {
    let (unit_indexes, value_indexes): (Vec<usize>, Vec<usize>) = (0..headers.len())
        .filter(|index| !time_columns.contains(&Some(*index)) && !headers[*index].trim().is_empty())
        .partition(|index| {
            is_unit_header(&headers[*index]) && tags.iter().all(|(mapped, _)| mapped != index)
        });
    let units_come_first = unit_indexes.first() < value_indexes.first();
    let unit_index = |column: usize| match unit_indexes[..] {
        [only] => Some(only),
        _ => unit_indexes.iter().copied().find(|unit| {
            if units_come_first {
                unit + 1 == column
            } else {
                *unit == column + 1
            }
        }),
    };

    let is_shared = value_indexes.len() > 1;
    tags.iter()
        .map(|(column, _)| unit_index(*column).map(|index| UnitColumn { index, is_shared }))
        .collect()
}

/// Finds the columns whose headers are tag paths or are mapped to tags.
fn tag_columns(
    row_number: usize,
    headers: &StringRecord,
    time_columns: &[Option<usize>],
    format: &SamplesFormat,
    diagnostics: &mut Diagnostics,
) -> Option<Vec<(usize, TagPath)>> {
    let value_columns = || {
        headers.iter().enumerate().filter(|(index, header)| {
            !time_columns.contains(&Some(*index)) && !header.trim().is_empty()
        })
    };
    let names = || {
        value_columns()
            .map(|(_, header)| format!("{:?}", header.trim()))
            .collect::<Vec<_>>()
            .join(", ")
    };

    let mut found: Vec<(usize, TagPath)> = vec![];
    for (header, tag) in &format.columns {
        // A mapping may omit the unit in the header, as long as only one column matches.
        let unique_match = |shorten: fn(&str) -> &str| {
            let mut matching = value_columns()
                .filter(|(_, other)| header_matches(shorten(other), header))
                .map(|(index, _)| index);
            matching.next().filter(|_| matching.next().is_none())
        };
        let named =
            find_named(headers, header).filter(|index| !time_columns.contains(&Some(*index)));
        let shortened = unique_match(units::strip_suffix).or_else(|| unique_match(short_name));
        if let (Some(by_number), Some(by_header)) = (named, shortened)
            && by_number != by_header
            && !header_matches(&headers[by_number], header)
        {
            let invalid = InvalidValue::new(
                format!(
                    "may be the column {:?} or the column with this number, {:?}",
                    &headers[by_header], &headers[by_number]
                ),
                "give the whole header",
            );
            diagnostics.error(row_number, header, invalid);
        }

        match named.or(shortened) {
            Some(index) => found.push((index, tag.clone())),
            None => diagnostics.error(
                row_number,
                header,
                InvalidValue::new(
                    "is not a column of this file",
                    format!("it has {}", names()),
                ),
            ),
        }
    }

    let mapped: BTreeSet<usize> = found.iter().map(|(index, _)| *index).collect();
    let mut ignored = vec![];
    for (index, header) in
        value_columns().filter(|(index, header)| !mapped.contains(index) && !is_unit_header(header))
    {
        match TagPath::parse(units::strip_suffix(header)) {
            Ok(tag) => found.push((index, tag)),
            Err(_) => ignored.push(header.trim()),
        }
    }
    warn_of_ignored(row_number, &ignored, diagnostics);

    if found.is_empty() {
        let message = format!("no column is mapped to a tag: {}", names());
        diagnostics.error(row_number, "", InvalidValue::new(message, format.hints.tag));
    }
    found.sort_by_key(|(index, _)| *index);
    (!found.is_empty()).then_some(found)
}

fn warn_of_ignored(row_number: usize, headers: &[&str], diagnostics: &mut Diagnostics) {
    if headers.len() > IGNORED_COLUMNS_MAX {
        let message = format!(
            "{} columns are not mapped to a tag, such as {:?}",
            headers.len(),
            &headers[..IGNORED_COLUMNS_MAX]
        );
        diagnostics.warning(
            row_number,
            "",
            InvalidValue::new(message, "they are ignored"),
        );
        return;
    }

    for header in headers {
        let invalid = InvalidValue::new("is not mapped to a tag", "the column is ignored");
        diagnostics.warning(row_number, header, invalid);
    }
}
