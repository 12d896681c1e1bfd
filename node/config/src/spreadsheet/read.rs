//! Parses a CSV file into rows, each of which identifies a tag or an alarm.
//!
//! Columns may be in any order or missing, and headers may contain capitals and spaces. Columns
//! with an empty or unknown header belong to the user and are not imported. Empty rows are skipped.
//! Any other deviation is an error.

use super::CsvKind;
use super::cell::MINUS_SIGNS;
use super::column::{ALARM, TAG};
use super::diagnostics::Diagnostics;
use super::grid::Grid;
use crate::encoding::{decode, guess_windows_1252};
use crate::source::closest_match;
use crate::values::InvalidValue;
use csv::StringRecord;
use labkeeper_model::{Name, TagPath};
use std::collections::BTreeMap;

/// One data row.
#[derive(Debug)]
pub(super) struct Row {
    /// The row number that a spreadsheet shows.
    pub(super) number: usize,
    pub(super) tag: TagPath,
    /// The row's alarm. Only set in an alarms file.
    pub(super) alarm: Option<Name>,
    /// The cells, by header.
    pub(super) cells: BTreeMap<&'static str, String>,
}

impl Row {
    /// Returns the cell under a header, if the file has that column.
    pub(super) fn cell(&self, header: &str) -> Option<&str> {
        self.cells.get(header).map(String::as_str)
    }
}

/// Decodes a CSV file. Records a warning if it is read as Windows-1252, and an error if it cannot
/// be decoded.
pub(crate) fn decode_csv(bytes: &[u8], diagnostics: &mut Diagnostics) -> Option<String> {
    let decoded = decode(bytes).or_else(|(line, invalid)| match guess_windows_1252(bytes) {
        Some((text, warning)) => {
            diagnostics.warning(line, "", warning);
            Ok(text)
        }
        None => Err((line, invalid)),
    });
    diagnostics.record(decoded)
}

/// Returns the rows that identify a distinct tag or alarm, and records errors for the others.
pub(super) fn rows(bytes: &[u8], kind: CsvKind, diagnostics: &mut Diagnostics) -> Vec<Row> {
    let Some(text) = decode_csv(bytes, diagnostics) else {
        return vec![];
    };

    let is_header = |row: &StringRecord| {
        kind.required()
            .iter()
            .all(|required| row.iter().any(|cell| normalize_header(cell) == *required))
    };
    let Some(grid) = diagnostics.record(Grid::detect(&text, is_header)) else {
        return vec![];
    };

    let mut records = grid.rows();
    let (number, first) = records.next().unwrap_or_else(|| (1, StringRecord::new()));
    let Some(headers) = parse_headers(number, &first, kind, diagnostics) else {
        return vec![];
    };

    let mut seen = BTreeMap::new();
    let mut rows = vec![];
    for (number, record) in
        records.filter(|(_, record)| record.iter().any(|cell| !cell.trim().is_empty()))
    {
        if let Some(stray) = find_stray_cell(&record, &headers, grid.separator) {
            let message = format!("has {stray:?} in a column without a header");
            diagnostics.error(
                number,
                "",
                InvalidValue::new(
                    message,
                    "quote text that contains commas, and write numbers with a decimal point",
                ),
            );
            continue;
        }

        let Some(row) = row(&record, number, &headers, kind, diagnostics) else {
            continue;
        };
        match seen.insert((row.tag.clone(), row.alarm.clone()), number) {
            Some(first) => diagnostics.error(
                number,
                TAG,
                InvalidValue::new(
                    format!("already appears in row {first}"),
                    "keep one of them",
                ),
            ),
            None => rows.push(row),
        }
    }

    rows
}

/// Normalizes a header to the lower snake case that the export uses. Users and spreadsheets add
/// capitals and spaces.
pub(crate) fn normalize_header(header: &str) -> String {
    header
        .trim()
        .trim_matches('"')
        .to_lowercase()
        .split([' ', '-', '_', '\u{a0}'])
        .filter(|word| !word.is_empty())
        .collect::<Vec<_>>()
        .join("_")
}

/// Returns the header of each column, with `None` for an unknown column. Returns `None` if a
/// required column is missing.
fn parse_headers(
    number: usize,
    first: &StringRecord,
    kind: CsvKind,
    diagnostics: &mut Diagnostics,
) -> Option<Vec<Option<&'static str>>> {
    let known = kind.headers();
    let mut headers: Vec<Option<&'static str>> = vec![];
    for text in first.iter().map(str::trim) {
        let header = known
            .iter()
            .copied()
            .find(|header| *header == normalize_header(text));
        match (header, closest_match(&normalize_header(text), &known)) {
            (None, _) if text.is_empty() => {}
            (None, Some(suggestion)) => diagnostics.error(
                number,
                text,
                InvalidValue::new("unknown column", format!("did you mean {suggestion:?}?")),
            ),
            (None, None) => diagnostics.warning(
                number,
                text,
                InvalidValue::new("is not a known column", "the column is ignored"),
            ),
            (Some(header), _) if headers.contains(&Some(header)) => {
                diagnostics.error(
                    number,
                    header,
                    InvalidValue::new("appears twice", "keep one of them"),
                );
            }
            (Some(_), _) => {}
        }
        headers.push(header);
    }

    let missing: Vec<_> = kind
        .required()
        .iter()
        .filter(|required| !headers.contains(&Some(**required)))
        .collect();
    for header in &missing {
        let remedy =
            "keep the first row of the export, with commas, semicolons or tabs between its cells";
        diagnostics.error(
            number,
            header,
            InvalidValue::new("is missing from the first row", remedy),
        );
    }

    missing.is_empty().then_some(headers)
}

/// Finds a cell that belongs to no column, because the row is longer than the header.
///
/// In a comma-separated file, it also finds the second half of a number with an unquoted decimal
/// comma. Such a number shifts the following cells, and the last of them may land in a column that
/// is not imported.
pub(crate) fn find_stray_cell<'r>(
    record: &'r StringRecord,
    headers: &[Option<&str>],
    separator: u8,
) -> Option<&'r str> {
    let extra_cell = record
        .iter()
        .skip(headers.len())
        .find(|cell| !cell.trim().is_empty());
    let is_longer = record.len() > headers.len();

    let adjacent_cells = record
        .iter()
        .zip(record.iter().skip(1))
        .zip(headers.iter().skip(1));
    let mut split_numbers = adjacent_cells.filter(|((before, cell), _)| {
        separator == b',' && is_digits(before.trim_start_matches(MINUS_SIGNS)) && is_digits(cell)
    });
    extra_cell.or_else(|| {
        split_numbers
            .find(|(_, header)| is_longer || header.is_none())
            .map(|((_, cell), _)| cell)
    })
}

fn is_digits(cell: &str) -> bool {
    !cell.is_empty() && cell.bytes().all(|byte| byte.is_ascii_digit())
}

fn row(
    record: &StringRecord,
    number: usize,
    headers: &[Option<&'static str>],
    kind: CsvKind,
    diagnostics: &mut Diagnostics,
) -> Option<Row> {
    // Spreadsheets omit trailing empty cells.
    let cells = headers
        .iter()
        .zip(record.iter().chain(std::iter::repeat("")));
    let cells: BTreeMap<_, _> = cells
        .filter_map(|(header, cell)| Some(((*header)?, cell.to_owned())))
        .collect();

    let tag = cells.get(TAG).map_or("", |cell| cell.trim());
    let tag = TagPath::parse(tag).map_err(|reason| {
        diagnostics.error(
            number,
            TAG,
            InvalidValue::new(
                format!("{tag:?}: {reason}"),
                "write it like cryo/chiller-1/flow",
            ),
        );
    });

    let alarm = match kind {
        CsvKind::Tags => None,
        CsvKind::Alarms => {
            let text = cells.get(ALARM).map_or("", |cell| cell.trim());
            let invalid = |reason| {
                diagnostics.error(
                    number,
                    ALARM,
                    InvalidValue::new(format!("{text:?}: {reason}"), "choose a name like high"),
                )
            };
            Some(Name::new(text).map_err(invalid).ok()?)
        }
    };

    Some(Row {
        number,
        tag: tag.ok()?,
        alarm,
        cells,
    })
}
