//! Imports the register table from a device manual into one device of a site file.
//!
//! ```text
//! CSV -> headers -> each row converted to a row of a tags file -> the normal tags import
//! ```
//!
//! An existing tag therefore keeps the settings that the table does not cover, and importing the
//! same table again changes nothing.

pub(crate) mod address;
mod headers;
mod text_length;
mod vocabulary;

pub use address::Numbering;
pub use headers::ColumnMapping;
pub use text_length::TextLength;

use super::cell::unescape;
use super::diagnostics::Diagnostics;
use super::grid::Grid;
use super::import::{ImportResult, merge, parse_site_file};
use super::read::{Row, decode_csv};
use super::{CsvKind, inherited};
use crate::site::read::source;
use crate::values::InvalidValue;
use crate::{ConfigError, Finding};
use labkeeper_model::csv_escape::escape_cell;
use labkeeper_model::site::{RegisterSource, Severity, ValueType, WordOrder};
use labkeeper_model::{ErrorCode, Name, TagPath};
use std::collections::{BTreeMap, BTreeSet};
use text_length::AmbiguousText;

/// Import options that supply the information that a register table lacks.
#[derive(Clone, Debug, Default)]
pub struct RegisterMapOptions {
    /// The Modbus device in the site file that receives the tags.
    pub device: String,
    /// The user's mapping of headers to keys.
    pub columns: ColumnMapping,
    /// How the table numbers its registers.
    pub numbering: Numbering,
    /// The word order of all numbers that span several registers.
    pub word_order: Option<WordOrder>,
    /// The unit of all string lengths. If it is `None`, the unit is inferred from the table.
    pub text_length: Option<TextLength>,
}

/// Imports a register table into a site file. Both file names are only used in messages.
///
/// # Errors
/// Fails if the site file is already invalid or lacks the device. Returns `sheet_invalid`, with all
/// invalid rows, if the table cannot be imported.
pub fn import_registers(
    (text, file): (&str, &str),
    options: &RegisterMapOptions,
    (bytes, table_file): (&[u8], &str),
) -> Result<ImportResult, ConfigError> {
    let (before, document) = parse_site_file(text, file)?;
    let found = before
        .devices
        .get_key_value(options.device.as_str())
        .filter(|(_, device)| device.driver.is_modbus());
    let (device, spec) = found.ok_or_else(|| no_device(file, &options.device))?;
    let reader = RegisterMapReader {
        options,
        segment: &spec.segment,
        device,
        base: inherited::base(&document, &options.device),
    };

    let mut diagnostics = Diagnostics::new(table_file);
    let (rows, headers) = decode_csv(bytes, &mut diagnostics)
        .and_then(|text| reader.rows(&text, &mut diagnostics))
        .unwrap_or_default();

    let mut result = merge(
        (before, document, file),
        CsvKind::Tags,
        &rows,
        (diagnostics, table_file),
    );

    let findings = match &mut result {
        Ok(imported) => &mut imported.after.warnings,
        Err(error) => &mut error.findings,
    };
    for finding in findings
        .iter_mut()
        .filter(|finding| finding.file == table_file)
    {
        if let Some(header) = headers.get(finding.key.as_str()) {
            finding.key.clone_from(header);
        }
    }

    result
}

/// The headers of the user's table, by the column of a tags file that they fill.
type TableHeaders = BTreeMap<&'static str, String>;

fn table_headers(headers: &csv::StringRecord, keys: &[Option<&'static str>]) -> TableHeaders {
    let mut found = TableHeaders::new();

    for (header, key) in headers.iter().zip(keys) {
        let columns: &[&'static str] = match *key {
            Some("name") => &["tag"],
            Some("register") => &["register"],
            Some("type") => &["type", "bits_of"],
            Some("access" | "writable") => &["access"],
            Some("unit") => &["unit"],
            Some("scale" | "divisor") => &["scale_in_unit_per_count"],
            Some("value_offset") => &["offset_in_unit"],
            Some("min") => &["min_in_unit", "valid_min_in_unit"],
            Some("max") => &["max_in_unit", "valid_max_in_unit"],
            Some("labels") => &["code_labels"],
            Some("description") => &["description"],
            _ => &[],
        };
        for column in columns {
            // A bad divisor is reported earlier, so a table with both has its error in the scale.
            if *key != Some("divisor") || !found.contains_key(column) {
                found.insert(*column, header.trim().to_owned());
            }
        }
    }

    found
}

fn no_device(file: &str, device: &str) -> ConfigError {
    let message = "the file has no such Modbus device".to_owned();
    let remedy = "add it first, with segment, driver and address".to_owned();
    let finding = Finding {
        severity: Severity::Error,
        file: file.to_owned(),
        line: None,
        key: format!("devices.{device}"),
        message,
        remedy,
    };
    ConfigError {
        code: ErrorCode::SiteInvalid,
        findings: vec![finding],
    }
}

/// An invalid cell: the key of its column, and the problem.
type CellError = (&'static str, InvalidValue);

/// The non-empty cells of one row, by key.
struct RowCells(BTreeMap<&'static str, String>);

impl RowCells {
    fn new(keys: &[Option<&'static str>], record: &csv::StringRecord) -> Self {
        let cells = keys
            .iter()
            .zip(record)
            .filter_map(|(key, cell)| Some(((*key)?, unescape(cell.trim()))));
        Self(
            cells
                .filter(|(_, cell)| {
                    !["", "-", "–", "—", "\u{2212}", "n/a", "N/A"].contains(&cell.as_str())
                })
                .collect(),
        )
    }

    fn text(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str)
    }

    fn read<T>(
        &self,
        key: &'static str,
        read: impl FnOnce(&str) -> Result<T, InvalidValue>,
    ) -> Result<Option<T>, CellError> {
        self.text(key)
            .map(read)
            .transpose()
            .map_err(|invalid| (key, invalid))
    }

    fn name(&self) -> Option<&str> {
        self.text("name").or(self.text("description"))
    }

    /// Returns the access mode, as the cell of a tags file.
    fn access(&self) -> Result<Option<&'static str>, CellError> {
        self.read("access", vocabulary::access)?.map_or_else(
            || self.read("writable", vocabulary::writable),
            |access| Ok(Some(access)),
        )
    }

    /// Returns the scale, as the cell of a tags file.
    fn scale(&self) -> Result<Option<String>, CellError> {
        let multiplier = self.text("scale").map(vocabulary::scale);
        let divisor = self.read("divisor", vocabulary::divisor)?;
        let is_given = multiplier.is_some() || divisor.is_some();
        let mut factors = multiplier
            .into_iter()
            .chain(divisor)
            .filter(|scale| scale.as_str() != "1");
        let scale = factors.next().unwrap_or_default();

        if factors.next().is_some() {
            return Err((
                "divisor",
                InvalidValue::new(
                    "the row also has a scale",
                    "combine both in one of the columns",
                ),
            ));
        }
        Ok(is_given.then_some(scale))
    }

    /// Checks whether the type has a length in square brackets, like `string[6]`.
    fn has_ambiguous_length(&self) -> bool {
        self.text("type").is_some_and(|cell| cell.contains('['))
    }

    /// Checks whether the row is a section heading or a reserved register.
    fn is_heading_or_reserved(&self) -> bool {
        self.0.len() == 1
            || self.name().is_some_and(|name| {
                ["reserved", "unused", "notused", "spare"]
                    .contains(&vocabulary::normalize(name).as_str())
            })
    }
}

fn missing(key: &'static str) -> CellError {
    (
        key,
        InvalidValue::new(
            "is missing",
            format!("fill it in, or map its column, like --columns \"HEAD={key}\""),
        ),
    )
}

struct RegisterMapReader<'m> {
    options: &'m RegisterMapOptions,
    segment: &'m Name,
    device: &'m Name,
    base: u16,
}

impl RegisterMapReader<'_> {
    fn rows(&self, text: &str, diagnostics: &mut Diagnostics) -> Option<(Vec<Row>, TableHeaders)> {
        let columns = &self.options.columns;
        let grid = Grid::detect(text, |row| {
            match row
                .iter()
                .filter_map(|header| columns.key(header))
                .collect::<Vec<_>>()[..]
            {
                // The other headers may be in another language.
                ["register"] => {
                    row.iter()
                        .filter(|header| !header.trim().is_empty())
                        .count()
                        > 2
                }
                ref known => known.len() > 1,
            }
        });
        let grid = diagnostics.record(grid)?;

        let mut records = grid.rows();
        let (header_row, headers) = records
            .next()
            .unwrap_or_else(|| (1, csv::StringRecord::new()));
        let keys = columns.keys(header_row, &headers, diagnostics)?;

        let inferred = self.infer_text_length(
            grid.rows()
                .skip(1)
                .map(|(number, record)| (number, RowCells::new(&keys, &record))),
            diagnostics,
        );

        let mut rows = vec![];
        let mut seen = BTreeMap::new();
        // A table that spans several pages repeats its header on each page.
        for (number, record) in records.filter(|(_, record)| *record != headers) {
            let cells = RowCells::new(&keys, &record);
            if cells.0.is_empty() {
                continue;
            }

            if record.len() > headers.len()
                && (grid.separator == b','
                    || record
                        .iter()
                        .skip(headers.len())
                        .any(|cell| !cell.is_empty()))
            {
                let remedy =
                    "quote text that contains commas, and write numbers with a decimal point";
                diagnostics.error(
                    number,
                    "",
                    InvalidValue::new("has more cells than the header", remedy),
                );
            } else if cells.is_heading_or_reserved() {
                diagnostics.warning(
                    number,
                    "",
                    InvalidValue::new("is a heading or a reserved register", "the row is ignored"),
                );
            } else {
                let check_unique = |row: Row| match seen.insert(row.tag.clone(), number) {
                    Some(first) => Err((
                        "name",
                        InvalidValue::new(
                            format!("{} already appears in row {first}", row.tag.tag()),
                            "give each row a unique name",
                        ),
                    )),
                    None => Ok(row),
                };
                match self.row(number, &cells, inferred).and_then(check_unique) {
                    Ok(row) => rows.push(row),
                    Err((key, invalid)) => {
                        let header = headers
                            .iter()
                            .zip(&keys)
                            .find(|(_, column_key)| **column_key == Some(key))
                            .map_or(key, |(header, _)| header.trim());
                        diagnostics.error(number, header, invalid);
                    }
                }
            }
        }

        // If every row is invalid, their own errors give the cause.
        if rows.is_empty() && !diagnostics.has_errors() {
            diagnostics.error(
                header_row,
                "",
                InvalidValue::new(
                    "no row below the header describes a tag",
                    "give each register a row with address, name and type",
                ),
            );
        }

        Some((rows, table_headers(&headers, &keys)))
    }

    /// Infers the unit of the lengths in square brackets, and records a warning that names it.
    /// Invalid rows are ignored here.
    fn infer_text_length(
        &self,
        rows: impl Iterator<Item = (usize, RowCells)>,
        diagnostics: &mut Diagnostics,
    ) -> TextLength {
        let mut addresses = BTreeSet::new();
        let mut texts = vec![];

        for (row, cells) in rows {
            let Ok(RegisterSource { first, .. }) = self.location(&cells) else {
                continue;
            };
            addresses.insert(first);
            if let Ok(Some(ValueType::Text(length))) = cells.read("type", vocabulary::value_type)
                && cells.has_ambiguous_length()
                && !cells.is_heading_or_reserved()
            {
                let is_writable = cells
                    .access()
                    .ok()
                    .flatten()
                    .is_some_and(|access| !access.is_empty());
                texts.push(AmbiguousText {
                    row,
                    first,
                    length,
                    is_writable,
                });
            }
        }

        let inferred = TextLength::infer(&texts, &addresses);
        if let Some(text) = texts.first().filter(|_| self.options.text_length.is_none()) {
            let (unit, other) = if inferred == TextLength::Registers {
                ("registers", "bytes")
            } else {
                ("bytes", "registers")
            };
            let message = format!("string lengths in square brackets are read as {unit}");
            diagnostics.warning(
                text.row,
                "",
                InvalidValue::new(
                    message,
                    format!("if the manual counts {other}, add --text-length {other}"),
                ),
            );
        }

        inferred
    }

    /// Converts one row to the format of a tags file. `inferred` is the unit of the string lengths
    /// in square brackets.
    fn row(&self, number: usize, cells: &RowCells, inferred: TextLength) -> Result<Row, CellError> {
        let name = vocabulary::name(cells.name().ok_or_else(|| missing("name"))?)
            .map_err(|invalid| ("name", invalid))?;
        let (location, value_type) = self.location_and_type(cells)?;

        let text_length = self
            .options
            .text_length
            .or(cells.has_ambiguous_length().then_some(inferred));
        let value_type = match (value_type, text_length) {
            (ValueType::Text(registers), Some(TextLength::Registers)) => {
                ValueType::Text(2 * registers)
            }
            _ => value_type,
        };

        let stored = location.stored_type(value_type);
        let access = cells.access()?;
        let is_writable = access.is_some_and(|access| !access.is_empty());
        let [min, max] = if is_writable {
            ["min_in_unit", "max_in_unit"]
        } else {
            ["valid_min_in_unit", "valid_max_in_unit"]
        };
        // Manuals give a boolean the range 0 to 1 and two labels. A boolean tag needs neither.
        let numeric_cell = |key| {
            cells
                .text(key)
                .filter(|_| value_type.is_number())
                .map(str::to_owned)
        };
        let word_order = self
            .options
            .word_order
            .filter(|_| stored.is_number() && stored.cells() > 1);

        let tag_cells = [
            ("description", cells.text("description").map(escape_cell)),
            ("register", Some(location.to_string())),
            ("type", Some(value_type.to_string())),
            (
                "bits_of",
                location
                    .bits
                    .filter(|bits| bits.of != ValueType::U16)
                    .map(|bits| bits.of.to_string()),
            ),
            (
                "word_order",
                word_order.map(|order| {
                    if order == WordOrder::Little {
                        "little"
                    } else {
                        ""
                    }
                    .to_owned()
                }),
            ),
            ("access", access.map(str::to_owned)),
            ("unit", cells.read("unit", vocabulary::unit)?),
            ("scale_in_unit_per_count", cells.scale()?),
            ("offset_in_unit", numeric_cell("value_offset")),
            (min, numeric_cell("min")),
            (max, numeric_cell("max")),
            (
                "code_labels",
                cells
                    .read("labels", vocabulary::labels)?
                    .filter(|_| value_type.is_number()),
            ),
        ];

        let cells = tag_cells
            .into_iter()
            .filter_map(|(header, cell)| Some((header, cell?)))
            .collect();
        Ok(Row {
            number,
            tag: TagPath::new(self.segment, self.device, &name),
            alarm: None,
            cells,
        })
    }

    /// Returns the location in a row's address column.
    fn location(&self, cells: &RowCells) -> Result<RegisterSource, CellError> {
        let table = cells.read("table", vocabulary::table)?;
        let mut location = cells
            .read("register", |cell| {
                address::read(cell, table, self.options.numbering)
            })?
            .ok_or_else(|| missing("register"))?;
        location.first =
            source::add_base(location.first, self.base).map_err(|invalid| ("register", invalid))?;
        Ok(location)
    }

    /// Returns the location and type of a row's tag. For a bit field, manuals give the type of the
    /// value that contains the bits.
    fn location_and_type(
        &self,
        cells: &RowCells,
    ) -> Result<(RegisterSource, ValueType), CellError> {
        let mut location = self.location(cells)?;
        location.bits = cells
            .read("bit", |cell| source::bits(&cell.replace("..", "-")))?
            .or(location.bits);
        let declared_type = cells.read("type", vocabulary::value_type)?;

        // Some programs append ".0" to every integer.
        if let Some(cell) = cells.text("register").filter(|cell| {
            cell.ends_with(".0") && declared_type.is_some_and(|kind| kind != ValueType::Bool)
        }) {
            return Err((
                "register",
                InvalidValue::new(
                    format!("{cell:?} may be the register or its bit 0"),
                    "remove .0, or give the type BOOL",
                ),
            ));
        }

        let Some(bits) = &mut location.bits else {
            return Ok((
                location,
                declared_type
                    .or(location.first.table.is_bits().then_some(ValueType::Bool))
                    .ok_or_else(|| missing("type"))?,
            ));
        };

        bits.of = declared_type
            .filter(|declared_type| declared_type.cells() > 1)
            .unwrap_or(ValueType::U16);
        let value_type = match bits.count {
            1 => ValueType::Bool,
            2..=16 => ValueType::U16,
            _ => ValueType::U64,
        };
        Ok((location, value_type))
    }
}
