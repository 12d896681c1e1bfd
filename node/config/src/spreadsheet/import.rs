//! Imports an edited CSV file into the site file that it was exported from.
//!
//! An import is all or nothing. It returns either the new text of the site file, validated as a
//! whole, or all invalid cells. Validation errors are reported at the cells that caused them.

use super::cell::{CellType, DecimalSeparator, decode, encode, may_be_thousands, unescape};
use super::column::{ALARM, Column, REMOVE, TAG, UNIT};
use super::diagnostics::Diagnostics;
use super::export::cells;
use super::read::{Row, rows};
use super::{CsvKind, document, inherited};
use crate::site::write;
use crate::values::InvalidValue;
use crate::{ConfigError, SiteFile};
use labkeeper_model::ErrorCode;
use labkeeper_model::site::{DriverKind, SiteSpec, TagSpec, ValueType};
use std::collections::BTreeMap;
use toml_edit::{Array, DocumentMut, InlineTable, Value};

/// The result of an import.
#[derive(Clone, Debug, PartialEq)]
pub struct ImportResult {
    /// The new text of the site file.
    pub text: String,
    /// The site configuration before the import.
    pub before: SiteSpec,
    /// The site configuration after the import, with its warnings.
    pub after: SiteFile,
}

/// Imports a CSV file into a site file. Both file names are only used in messages.
///
/// # Errors
/// Fails if the site file is already invalid. Returns `sheet_invalid`, with all invalid cells, if
/// the CSV file cannot be imported.
pub fn import(
    (text, file): (&str, &str),
    kind: CsvKind,
    (bytes, csv_file): (&[u8], &str),
) -> Result<ImportResult, ConfigError> {
    let (before, document) = parse_site_file(text, file)?;
    let mut diagnostics = Diagnostics::new(csv_file);
    let rows = rows(bytes, kind, &mut diagnostics);
    merge(
        (before, document, file),
        kind,
        &rows,
        (diagnostics, csv_file),
    )
}

/// Parses a site file into its configuration and its editable document.
pub(super) fn parse_site_file(
    text: &str,
    file: &str,
) -> Result<(SiteSpec, DocumentMut), ConfigError> {
    let unreadable = |error: toml_edit::TomlError| {
        ConfigError::unreadable(ErrorCode::SiteUnreadable, file, error.message())
    };
    Ok((
        SiteFile::parse(text, file)?.site,
        text.parse().map_err(unreadable)?,
    ))
}

/// Merges rows into a site file. Fails if a row is invalid, or if `diagnostics` already contains an
/// error.
pub(super) fn merge(
    (before, document, file): (SiteSpec, DocumentMut, &str),
    kind: CsvKind,
    rows: &[Row],
    (diagnostics, csv_file): (Diagnostics, &str),
) -> Result<ImportResult, ConfigError> {
    let mut merge = Merge {
        kind,
        site: &before,
        document,
        decimals: detect_decimal_separator(kind, rows),
        diagnostics,
    };
    rows.iter().for_each(|row| merge.merge_row(row));

    let Merge {
        mut document,
        diagnostics,
        ..
    } = merge;
    let mut warnings = diagnostics.finish()?;

    let text = document.to_string();
    let mut after = SiteFile::parse(&text, file)
        .map_err(|error| map_findings_to_cells(error, kind, rows, &mut document, csv_file))?;
    warnings.append(&mut after.warnings);
    after.warnings = warnings;
    Ok(ImportResult {
        text,
        before,
        after,
    })
}

/// Detects the decimal separator. One program saved the file, so all its numbers use the same
/// separator.
fn detect_decimal_separator(kind: CsvKind, rows: &[Row]) -> DecimalSeparator {
    let has_numbers = |column: &&Column| {
        matches!(
            column.kind,
            CellType::Number | CellType::Rate | CellType::Seconds | CellType::Value
        )
    };
    DecimalSeparator::detect(rows.iter().flat_map(|row| {
        kind.columns()
            .iter()
            .filter(has_numbers)
            .filter_map(move |column| row.cell(column.header))
    }))
}

struct Merge<'s> {
    kind: CsvKind,
    site: &'s SiteSpec,
    decimals: DecimalSeparator,
    document: DocumentMut,
    diagnostics: Diagnostics,
}

/// A key to set, or to remove if the value is `None`.
type Change = (&'static Column, Option<Value>);

impl Merge<'_> {
    fn merge_row(&mut self, row: &Row) {
        let Some((_, spec)) = self.site.tag(&row.tag) else {
            return self.merge_new_tag(row);
        };
        match &row.alarm {
            None => {
                let old = cells(self.kind.columns(), &write::tag_table(spec));
                let changes = self.changes(row, &old, spec.value_type, false);
                self.change_tag(row, changes);
            }
            Some(alarm) => self.merge_alarm(row, alarm.as_str(), spec),
        }
    }

    /// Handles a row whose tag is not in the site. In a tags file, such a row creates the tag.
    fn merge_new_tag(&mut self, row: &Row) {
        let tag = &row.tag;
        let device = self.site.devices.get(row.tag.device());
        let mut report_error = |message: String, remedy: &str| {
            self.diagnostics
                .error(row.number, TAG, InvalidValue::new(message, remedy))
        };

        if self.kind == CsvKind::Alarms {
            return report_error(
                format!("the site has no tag {tag}"),
                "add it first, in the site file or by importing tags",
            );
        }
        if device.is_none_or(|device| device.segment.as_str() != tag.segment()) {
            let message = format!("the site has no device {}/{}", tag.segment(), tag.device());
            return report_error(
                message,
                "add it to the site file first, or correct the name",
            );
        }

        let source_columns: &[&str] = match device.map(|device| device.driver) {
            Some(DriverKind::Scpi | DriverKind::Line) => &["line_ask", "line_write"],
            Some(DriverKind::Mqtt) => &["mqtt_topic", "mqtt_publish"],
            Some(DriverKind::Python) => {
                return report_error(
                    format!("the site has no tag {tag}"),
                    "add it with `labkeeper driver tags`",
                );
            }
            Some(driver) if driver.has_variables() => {
                return report_error(
                    format!("the site has no tag {tag}"),
                    &format!("add it with `site import --{}`", driver.as_str()),
                );
            }
            Some(DriverKind::Computed) => {
                return report_error(
                    format!("the site has no tag {tag}"),
                    "add it with its expr in the site file",
                );
            }
            _ => &["register"],
        };

        let is_empty = |header: &&str| row.cell(header).is_none_or(|cell| cell.trim().is_empty());
        if source_columns.iter().all(is_empty) || is_empty(&"type") {
            let message = format!(
                "the site has no tag {tag}, and a new one needs a {} and a type",
                source_columns.join(" or ")
            );
            return report_error(message, "correct the name, or fill in both columns");
        }

        if let Some(similar) = device.and_then(|device| {
            device
                .tags
                .keys()
                .find(|other| other.as_str().eq_ignore_ascii_case(tag.tag()))
        }) {
            let message =
                format!("{tag} is added, and differs from an existing tag only in letter case");
            self.diagnostics.warning(
                row.number,
                TAG,
                InvalidValue::new(message, format!("did you mean \"{similar}\"?")),
            );
        }

        let empty_cells = vec![String::new(); self.kind.columns().len()];
        // `F64` is a placeholder. The row's `type` cell determines the type of the safe value.
        let changes = self.changes(row, &empty_cells, ValueType::F64, false);
        self.change_tag(row, changes);
    }

    /// Writes the changed keys into the device's own table for the tag.
    fn change_tag(&mut self, row: &Row, changes: Vec<Change>) {
        let base = inherited::base(&self.document, row.tag.device());
        for (column, mut value) in changes {
            if value.is_none()
                && inherited::profile_value(&self.document, &row.tag, column.path).is_some()
            {
                let invalid = InvalidValue::new(
                    "comes from the device's profile, and cannot be removed",
                    "give it a value, or change the profile",
                );
                self.diagnostics.error(row.number, column.header, invalid);
            }

            if let (["register" | "scale"], Some(value)) = (column.path, &mut value)
                && let Err(invalid) = inherited::subtract_base(value, base)
            {
                self.diagnostics.error(row.number, column.header, invalid);
            }

            let Some(table) = inherited::own_tag(&mut self.document, &row.tag) else {
                return;
            };
            // In CSV, the bit is part of the register address.
            if column.path == ["register"] {
                table.remove("bit");
            }
            document::set(table, column.path, value);
        }
    }

    fn remove_alarm(&mut self, row: &Row, name: &str) {
        let is_inherited =
            inherited::profile_value(&self.document, &row.tag, &["alarms"]).is_some();
        let Some(table) = inherited::own_alarms(&mut self.document, &row.tag) else {
            return;
        };
        document::remove_alarm(table, name);

        // Without an empty list of its own, the tag would inherit the profile's alarms again.
        if is_inherited {
            table
                .entry("alarms")
                .or_insert(toml_edit::value(Array::new()));
        }
    }

    fn merge_alarm(&mut self, row: &Row, name: &str, spec: &TagSpec) {
        if let Some(unit) = row.cells.get(UNIT).filter(|unit| {
            unit.trim() != spec.unit.trim() && unescape(unit).trim() != spec.unit.trim()
        }) {
            let message = format!(
                "{unit:?} is not the unit of the tag, which is {:?}",
                spec.unit
            );
            self.diagnostics.error(
                row.number,
                UNIT,
                InvalidValue::new(
                    message,
                    "leave it unchanged; units are changed by importing tags",
                ),
            );
        }

        let removal = decode(
            CellType::Flag,
            row.cell(REMOVE).unwrap_or(""),
            spec.value_type,
            self.decimals,
        );
        let is_removed = match removal {
            Ok(flag) => flag.is_some(),
            Err(invalid) => return self.diagnostics.error(row.number, REMOVE, invalid),
        };

        let existing = spec.alarms.iter().find(|alarm| alarm.name.as_str() == name);
        if existing.is_none()
            && let Some(similar) = spec
                .alarms
                .iter()
                .map(|alarm| alarm.name.as_str())
                .find(|other| other.eq_ignore_ascii_case(name))
        {
            let message = format!("{name:?} differs from an existing alarm only in letter case");
            return self.diagnostics.error(
                row.number,
                ALARM,
                InvalidValue::new(message, format!("did you mean {similar:?}?")),
            );
        }

        if is_removed {
            return match existing {
                Some(_) => self.remove_alarm(row, name),
                None => self.diagnostics.error(
                    row.number,
                    REMOVE,
                    InvalidValue::new("there is no such alarm", "delete the row"),
                ),
            };
        }

        let Some(existing) = existing else {
            let empty_cells = vec![String::new(); self.kind.columns().len()];
            let mut alarm = InlineTable::from_iter([("name", name)]);
            self.changes(row, &empty_cells, spec.value_type, false)
                .into_iter()
                .for_each(|(column, value)| document::set(&mut alarm, column.path, value));
            if let Some(table) = inherited::own_alarms(&mut self.document, &row.tag) {
                document::add_alarm(table, alarm);
            }
            return;
        };

        let old = cells(self.kind.columns(), &write::alarm_table(existing));
        let type_keyword_in_file = document::tag(&mut self.document, &row.tag)
            .and_then(|tag| document::alarm(tag, name)?.get("type")?.as_str());
        let has_alternate_spelling = type_keyword_in_file != Some(existing.kind.keyword());
        let changes = self.changes(row, &old, spec.value_type, has_alternate_spelling);
        if !changes.is_empty()
            && let Some(table) = inherited::own_alarms(&mut self.document, &row.tag)
                .and_then(|tag| document::alarm(tag, name))
        {
            changes
                .into_iter()
                .for_each(|(column, value)| document::set(table, column.path, value));
        }
    }

    /// Returns the keys whose cells differ from the current configuration. All condition keys of an
    /// alarm are included if its type changes, or if one of them changes and the site file spells
    /// the type differently.
    fn changes(
        &mut self,
        row: &Row,
        old: &[String],
        configured_type: ValueType,
        has_alternate_spelling: bool,
    ) -> Vec<Change> {
        let value_type = row
            .cells
            .get("type")
            .and_then(|cell| ValueType::parse(cell.trim()))
            .unwrap_or(configured_type);

        let mut cells: Vec<(Change, bool)> = vec![];
        let no_unit = String::new();
        for (column, old) in self.kind.columns().iter().zip(old) {
            let cell = row.cells.get(column.header).unwrap_or(old);
            // In a table, a dash means that a quantity has no unit.
            let is_dash =
                column.header == UNIT && ["-", "\u{2013}", "\u{2014}"].contains(&cell.trim());
            let cell = if is_dash && cell != old {
                &no_unit
            } else {
                cell
            };

            match decode(column.kind, cell, value_type, self.decimals) {
                Ok(value) => {
                    let is_changed = cell != old
                        && value
                            .as_ref()
                            .map(|value| encode(column.kind, value))
                            .unwrap_or_default()
                            != *old;
                    let is_number = column.kind == CellType::Seconds
                        || value.as_ref().is_some_and(Value::is_float);
                    if is_changed && is_number && may_be_thousands(cell, ',') {
                        let message = format!(
                            "{:?} is read with a decimal comma, like the other numbers in this file",
                            cell.trim()
                        );
                        let invalid = InvalidValue::new(
                            message,
                            "remove the comma if it separates thousands",
                        );
                        self.diagnostics.warning(row.number, column.header, invalid);
                    }
                    cells.push(((column, value), is_changed));
                }
                // An unchanged cell is never an error, even if its formatting cannot be parsed.
                Err(_) if cell == old => {}
                Err(invalid) => self.diagnostics.error(row.number, column.header, invalid),
            }
        }

        let any_changed = |filter: fn(&Column) -> bool| {
            cells
                .iter()
                .any(|((column, _), is_changed)| *is_changed && filter(column))
        };
        let type_changed = any_changed(|column| column.is_condition_key && column.path == ["type"]);
        let rewrites_condition = type_changed
            || (has_alternate_spelling && any_changed(|column| column.is_condition_key));
        let is_written = |column: &Column, is_changed: bool| {
            is_changed || (rewrites_condition && column.is_condition_key)
        };

        cells
            .into_iter()
            .filter(|((column, _), is_changed)| is_written(column, *is_changed))
            .map(|(change, _)| change)
            .collect()
    }
}

/// Maps the findings of the whole-site validation to the cells that caused them.
fn map_findings_to_cells(
    error: ConfigError,
    kind: CsvKind,
    rows: &[Row],
    document: &mut DocumentMut,
    csv_file: &str,
) -> ConfigError {
    let row_keys: BTreeMap<String, usize> = rows
        .iter()
        .filter_map(|row| Some((key_of(row, document)?, row.number)))
        .collect();

    let mut findings = error.findings;
    for finding in &mut findings {
        let key = finding.key.clone();
        let mut prefixes = key
            .match_indices('.')
            .map(|(dot, _)| key.split_at(dot))
            .chain([(key.as_str(), "")]);
        let Some((rest, number)) =
            prefixes.find_map(|(prefix, rest)| Some((rest, *row_keys.get(prefix)?)))
        else {
            continue;
        };

        let path: Vec<&str> = rest.split('.').filter(|key| !key.is_empty()).collect();
        let column = kind
            .columns()
            .iter()
            .find(|column| !path.is_empty() && path.starts_with(column.path));
        finding.key = column.map_or_else(|| path.join("."), |column| column.header.to_owned());
        finding.file = csv_file.to_owned();
        finding.line = Some(number);
    }

    ConfigError {
        code: ErrorCode::SheetInvalid,
        findings,
    }
}

/// Returns the full key of the row's tag or alarm in the site file.
fn key_of(row: &Row, document: &mut DocumentMut) -> Option<String> {
    let tag = format!("devices.{}.tags.{}", row.tag.device(), row.tag.tag());
    let Some(alarm) = &row.alarm else {
        return Some(tag);
    };
    let index = document::alarm_index(document::tag(document, &row.tag)?, alarm.as_str())?;
    Some(format!("{tag}.alarms.{index}"))
}
