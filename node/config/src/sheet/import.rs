//! A sheet taken back into the site file that it came from.
//!
//! All or nothing: either there is the text of a site file that was checked as a whole, or every cell that is wrong. What the check finds is
//! told at the cell that it comes from.

use super::cell::{Decimals, Kind, decode, encode};
use super::column::{Column, REMOVE, TAG, UNIT};
use super::complaints::Complaints;
use super::export::cells;
use super::read::{Row, rows};
use super::{Sheet, document, inherited};
use crate::kinds::Wrong;
use crate::{ConfigError, SiteFile, site_toml, toml_alarm};
use labkeeper_model::ErrorCode;
use labkeeper_model::site::{DriverKind, SiteSpec, TagSpec, ValueType};
use toml_edit::{Array, DocumentMut, InlineTable, Value};

/// What became of a site file.
#[derive(Clone, Debug, PartialEq)]
pub struct Imported {
    /// The file as it is to be.
    pub text: String,
    /// What it declared before.
    pub before: SiteSpec,
    /// What it is to declare, and what somebody should look at.
    pub after: SiteFile,
}

/// Takes a sheet into a site file; the names of both are for messages.
///
/// # Errors
/// [`ConfigError`]: the site file is refused as it is, or `sheet_invalid` with every cell that cannot be taken over.
pub fn import((text, file): (&str, &str), sheet: Sheet, (bytes, sheet_file): (&[u8], &str)) -> Result<Imported, ConfigError> {
    let (before, document) = opened(text, file)?;
    let mut complaints = Complaints::new(sheet_file);
    let rows = rows(bytes, sheet, &mut complaints);
    merge((before, document, file), sheet, &rows, (complaints, sheet_file))
}

/// What a site file declares, and how it is written.
pub(super) fn opened(text: &str, file: &str) -> Result<(SiteSpec, DocumentMut), ConfigError> {
    let unreadable = |error: toml_edit::TomlError| ConfigError::unreadable(ErrorCode::SiteUnreadable, file, error.message());
    Ok((SiteFile::parse(text, file)?.site, text.parse().map_err(unreadable)?))
}

/// Takes rows into a site file, unless something is wrong with them, or was before.
pub(super) fn merge(
    (before, document, file): (SiteSpec, DocumentMut, &str),
    sheet: Sheet,
    rows: &[Row],
    (complaints, sheet_file): (Complaints, &str),
) -> Result<Imported, ConfigError> {
    let mut merge = Merge { sheet, site: &before, document, decimals: decimals(sheet, rows), complaints };
    rows.iter().for_each(|row| merge.take(row));
    let Merge { mut document, complaints, .. } = merge;
    let mut warnings = complaints.finish()?;
    let text = document.to_string();
    let mut after = SiteFile::parse(&text, file).map_err(|error| at_cells(error, sheet, rows, &mut document, sheet_file))?;
    warnings.append(&mut after.warnings);
    after.warnings = warnings;
    Ok(Imported { text, before, after })
}

/// How the sheet writes its numbers: all of them in one way, as one program saved it.
fn decimals(sheet: Sheet, rows: &[Row]) -> Decimals {
    let has_numbers = |column: &&Column| matches!(column.kind, Kind::Number | Kind::Seconds | Kind::Value);
    Decimals::of(rows.iter().flat_map(|row| sheet.columns().iter().filter(has_numbers).filter_map(move |column| row.cell(column.head))))
}

struct Merge<'s> {
    sheet: Sheet,
    site: &'s SiteSpec,
    decimals: Decimals,
    document: DocumentMut,
    complaints: Complaints,
}

/// A key to set, or to leave out.
type Change = (&'static Column, Option<Value>);

impl Merge<'_> {
    fn take(&mut self, row: &Row) {
        let Some((_, spec)) = self.site.tag(&row.tag) else { return self.take_new(row) };
        match &row.alarm {
            None => {
                let old = cells(self.sheet.columns(), &site_toml::tag_table(spec));
                let changes = self.changes(row, &old, spec.value_type, false);
                self.change_tag(row, changes);
            }
            Some(alarm) => self.take_alarm(row, alarm.as_str(), spec),
        }
    }

    /// A row about a tag that the site does not have: in the sheet of tags, it declares one.
    fn take_new(&mut self, row: &Row) {
        let (tag, device) = (&row.tag, self.site.devices.get(row.tag.device()));
        let mut wrong = |what: String, remedy: &str| self.complaints.error(row.number, TAG, Wrong::new(what, remedy));
        if self.sheet == Sheet::Alarms {
            return wrong(format!("the site has no tag {tag}"), "declare it first, in the site file or with the sheet of tags");
        }
        if device.is_none_or(|device| device.segment.as_str() != tag.segment()) {
            let what = format!("the site has no device {}/{}", tag.segment(), tag.device());
            return wrong(what, "declare it in the site file first, or correct the name");
        }
        let sources: &[&str] = match device.map(|device| device.driver) {
            Some(DriverKind::Scpi | DriverKind::Line) => &["line_ask", "line_write"],
            Some(DriverKind::Mqtt) => &["mqtt_topic", "mqtt_publish"],
            Some(DriverKind::Python) => return wrong(format!("the site has no tag {tag}"), "have `labkeeper driver tags` declare it"),
            _ => &["register"],
        };
        let is_empty = |head: &&str| row.cell(head).is_none_or(|cell| cell.trim().is_empty());
        if sources.iter().all(is_empty) || is_empty(&"type") {
            let what = format!("the site has no tag {tag}, and a new one needs a {} and a type", sources.join(" or "));
            return wrong(what, "correct the name, or fill in both columns");
        }
        let nothing = vec![String::new(); self.sheet.columns().len()];
        // The type of its safe value is in the row.
        let changes = self.changes(row, &nothing, ValueType::F64, false);
        self.change_tag(row, changes);
    }

    /// Writes keys of a tag under its device.
    fn change_tag(&mut self, row: &Row, changes: Vec<Change>) {
        let base = inherited::base(&self.document, row.tag.device());
        for (column, mut value) in changes {
            if value.is_none() && inherited::said(&self.document, &row.tag, column.path).is_some() {
                let wrong = Wrong::new("comes from the device's profile, and cannot be left out", "give it a value, or change the profile");
                self.complaints.error(row.number, column.head, wrong);
            }
            if let (["register" | "scale"], Some(value)) = (column.path, &mut value)
                && let Err(wrong) = inherited::take_base_off(value, base)
            {
                self.complaints.error(row.number, column.head, wrong);
            }
            let Some(table) = inherited::own_tag(&mut self.document, &row.tag) else { return };
            // A sheet has the bit behind its register.
            if column.path == ["register"] {
                table.remove("bit");
            }
            document::set(table, column.path, value);
        }
    }

    fn remove_alarm(&mut self, row: &Row, name: &str) {
        let is_inherited = inherited::said(&self.document, &row.tag, &["alarms"]).is_some();
        let Some(table) = inherited::own_alarms(&mut self.document, &row.tag) else { return };
        document::remove(table, name);
        // Without a list of its own the tag would have the profile's again.
        if is_inherited {
            table.entry("alarms").or_insert(toml_edit::value(Array::new()));
        }
    }

    fn take_alarm(&mut self, row: &Row, name: &str, spec: &TagSpec) {
        if let Some(unit) = row.cells.get(UNIT).filter(|unit| unit.trim() != spec.unit.trim()) {
            let what = format!("{unit:?} is not the unit of the tag, which is {:?}", spec.unit);
            self.complaints.error(row.number, UNIT, Wrong::new(what, "leave it; units are changed in the sheet of tags"));
        }
        let removal = decode(Kind::Flag, row.cell(REMOVE).unwrap_or(""), spec.value_type, self.decimals);
        let is_removed = match removal {
            Ok(flag) => flag.is_some(),
            Err(wrong) => return self.complaints.error(row.number, REMOVE, wrong),
        };
        let known = spec.alarms.iter().find(|alarm| alarm.name.as_str() == name);
        if is_removed {
            return match known {
                Some(_) => self.remove_alarm(row, name),
                None => self.complaints.error(row.number, REMOVE, Wrong::new("there is no such alarm", "delete the row")),
            };
        }
        let Some(known) = known else {
            let nothing = vec![String::new(); self.sheet.columns().len()];
            let mut alarm = InlineTable::from_iter([("name", name)]);
            self.changes(row, &nothing, spec.value_type, false)
                .into_iter()
                .for_each(|(column, value)| document::set(&mut alarm, column.path, value));
            if let Some(table) = inherited::own_alarms(&mut self.document, &row.tag) {
                document::add(table, alarm);
            }
            return;
        };
        let old = cells(self.sheet.columns(), &toml_alarm::inline(known));
        let written = document::tag(&mut self.document, &row.tag).and_then(|tag| document::alarm(tag, name)?.get("type")?.as_str());
        let is_spelled_otherwise = written != Some(known.kind.word());
        let changes = self.changes(row, &old, spec.value_type, is_spelled_otherwise);
        if !changes.is_empty()
            && let Some(table) = inherited::own_alarms(&mut self.document, &row.tag).and_then(|tag| document::alarm(tag, name))
        {
            changes.into_iter().for_each(|(column, value)| document::set(table, column.path, value));
        }
    }

    /// The keys of a row that differ from what is declared; all those of an alarm's type if that differs, or is written another way.
    fn changes(&mut self, row: &Row, old: &[String], declared: ValueType, is_spelled_otherwise: bool) -> Vec<Change> {
        let value_type = row.cells.get("type").and_then(|cell| ValueType::parse(cell.trim())).unwrap_or(declared);
        let mut cells: Vec<(Change, bool)> = vec![];
        for (column, old) in self.sheet.columns().iter().zip(old) {
            let cell = row.cells.get(column.head).unwrap_or(old);
            match decode(column.kind, cell, value_type, self.decimals) {
                Ok(value) => {
                    let differs = cell != old && value.as_ref().map(|value| encode(column.kind, value)).unwrap_or_default() != *old;
                    cells.push(((column, value), differs));
                }
                // What is declared is not to be put in question by a way of writing it.
                Err(_) if cell == old => {}
                Err(wrong) => self.complaints.error(row.number, column.head, wrong),
            }
        }
        let differs = |decides: fn(&Column) -> bool| cells.iter().any(|((column, _), differs)| *differs && decides(column));
        let is_other_type = differs(|column| column.is_of_type && column.path == ["type"]);
        let takes_type = is_other_type || (is_spelled_otherwise && differs(|column| column.is_of_type));
        let is_taken = |column: &Column, differs: bool| differs || (takes_type && column.is_of_type);
        cells.into_iter().filter(|((column, _), differs)| is_taken(column, *differs)).map(|(change, _)| change).collect()
    }
}

/// What the check of the whole site found, told at the cells that it comes from.
fn at_cells(error: ConfigError, sheet: Sheet, rows: &[Row], document: &mut DocumentMut, sheet_file: &str) -> ConfigError {
    let places: Vec<(String, usize)> = rows.iter().filter_map(|row| Some((key_of(row, document)?, row.number))).collect();
    let mut findings = error.findings;
    for finding in &mut findings {
        let under = |key: &str| finding.key.strip_prefix(key).filter(|rest| rest.is_empty() || rest.starts_with('.')).map(str::to_owned);
        let Some((rest, number)) = places.iter().find_map(|(key, number)| Some((under(key)?, *number))) else { continue };
        let path: Vec<&str> = rest.split('.').filter(|key| !key.is_empty()).collect();
        let column = sheet.columns().iter().find(|column| !path.is_empty() && path.starts_with(column.path));
        finding.key = column.map_or_else(|| path.join("."), |column| column.head.to_owned());
        (finding.file, finding.line) = (sheet_file.to_owned(), Some(number));
    }
    ConfigError { code: ErrorCode::SheetInvalid, findings }
}

/// The key under which a row's declaration is in the file.
fn key_of(row: &Row, document: &mut DocumentMut) -> Option<String> {
    let tag = format!("devices.{}.tags.{}", row.tag.device(), row.tag.tag());
    let Some(alarm) = &row.alarm else { return Some(tag) };
    let place = document::place(document::tag(document, &row.tag)?, alarm.as_str())?;
    Some(format!("{tag}.alarms.{place}"))
}
