//! The register table of a manual, taken into one device of a site file.
//!
//! ```text
//! CSV -> heads -> each row in the words of the sheet of tags -> as that sheet is taken in
//! ```
//!
//! So a tag that is there already keeps what the table does not speak of, and the same table a second time changes nothing.

mod address;
mod heads;
mod words;

pub use address::Numbering;
pub use heads::Columns;

use super::cell::unescape;
use super::complaints::Complaints;
use super::grid::Grid;
use super::import::{Imported, merge, opened};
use super::read::Row;
use super::{Sheet, inherited};
use crate::kinds::Wrong;
use crate::{ConfigError, Finding, encoding, site_source};
use labkeeper_model::sheet::text_cell;
use labkeeper_model::site::{RegisterSource, Severity, ValueType, WordOrder};
use labkeeper_model::{ErrorCode, Name, TagPath};
use std::collections::BTreeMap;

/// What a table does not say of itself.
#[derive(Clone, Debug, Default)]
pub struct Manual {
    /// The Modbus device of the site file that gets the tags.
    pub device: String,
    /// What its heads mean.
    pub columns: Columns,
    /// What its addresses mean.
    pub numbering: Numbering,
    /// Of all its numbers of several registers.
    pub word_order: Option<WordOrder>,
}

/// Takes a register table into a site file; the names of both are for messages.
///
/// # Errors
/// [`ConfigError`]: the site file is refused as it is or lacks the device, or `sheet_invalid` with every row that is not understood.
pub fn import_registers((text, file): (&str, &str), manual: &Manual, (bytes, table_file): (&[u8], &str)) -> Result<Imported, ConfigError> {
    let (before, document) = opened(text, file)?;
    let found = before.devices.get_key_value(manual.device.as_str()).filter(|(_, device)| device.driver.is_modbus());
    let (device, spec) = found.ok_or_else(|| no_device(file, &manual.device))?;
    let reader = Reader { manual, segment: &spec.segment, device, base: inherited::base(&document, &manual.device) };
    let mut complaints = Complaints::new(table_file);
    let rows = match encoding::decode(bytes) {
        Ok(text) => reader.rows(&text, &mut complaints),
        Err((line, wrong)) => {
            complaints.error(line, "", wrong);
            vec![]
        }
    };
    merge((before, document, file), Sheet::Tags, &rows, (complaints, table_file))
}

fn no_device(file: &str, device: &str) -> ConfigError {
    let (what, remedy) = ("the file has no such Modbus device".to_owned(), "declare it first, with segment, driver and address".to_owned());
    let finding = Finding { severity: Severity::Error, file: file.to_owned(), line: None, key: format!("devices.{device}"), what, remedy };
    ConfigError { code: ErrorCode::SiteInvalid, findings: vec![finding] }
}

/// A cell that is not understood, by its key.
type Refusal = (&'static str, Wrong);

/// The cells of one row that say something, by key.
struct Cells(BTreeMap<&'static str, String>);

impl Cells {
    fn text(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str)
    }

    fn read<T>(&self, key: &'static str, read: impl FnOnce(&str) -> Result<T, Wrong>) -> Result<Option<T>, Refusal> {
        self.text(key).map(read).transpose().map_err(|wrong| (key, wrong))
    }

    fn name(&self) -> Option<&str> {
        self.text("name").or(self.text("description"))
    }

    /// A heading between the rows, or a register that is kept free.
    fn is_no_tag(&self) -> bool {
        self.0.len() == 1
            || self.name().is_some_and(|name| ["reserved", "unused", "notused", "spare"].contains(&words::bare(name).as_str()))
    }
}

fn missing(key: &'static str) -> Refusal {
    (key, Wrong::new("is missing", format!("fill it in, or say which column it is, like --columns \"HEAD={key}\"")))
}

struct Reader<'m> {
    manual: &'m Manual,
    segment: &'m Name,
    device: &'m Name,
    base: u16,
}

impl Reader<'_> {
    fn rows(&self, text: &str, complaints: &mut Complaints) -> Vec<Row> {
        let columns = &self.manual.columns;
        let grid = Grid::of(text, |row| match row.iter().filter_map(|head| columns.key(head)).collect::<Vec<_>>()[..] {
            // The other heads may be in another language.
            ["register"] => row.iter().filter(|head| !head.trim().is_empty()).count() > 2,
            ref known => known.len() > 1,
        });
        let mut records = grid.rows();
        let (top, heads) = records.next().unwrap_or_else(|| (1, csv::StringRecord::new()));
        let Some(keys) = columns.keys(top, &heads, complaints) else { return vec![] };
        let (mut rows, mut seen) = (vec![], BTreeMap::new());
        // A table of several pages has its heads on each.
        for (number, record) in records.filter(|(_, record)| *record != heads) {
            let cells = keys.iter().zip(&record).filter_map(|(key, cell)| Some(((*key)?, unescape(cell.trim()))));
            let cells = Cells(cells.filter(|(_, cell)| !["", "-", "–", "—", "n/a", "N/A"].contains(&cell.as_str())).collect());
            if cells.0.is_empty() {
                continue;
            }
            if record.len() > heads.len() && (grid.separator == b',' || record.iter().skip(heads.len()).any(|cell| !cell.is_empty())) {
                let remedy = "put texts with commas in quotes, and write numbers with a point";
                complaints.error(number, "", Wrong::new("has more cells than there are heads", remedy));
            } else if cells.is_no_tag() {
                complaints.warning(number, "", Wrong::new("is a heading or a free register", "nothing of it is taken over"));
            } else {
                let once = |row: Row| match seen.insert(row.tag.clone(), number) {
                    Some(first) => Err(("name", Wrong::new(format!("{} is in row {first} already", row.tag.tag()), "give each its own"))),
                    None => Ok(row),
                };
                match self.row(number, &cells).and_then(once) {
                    Ok(row) => rows.push(row),
                    Err((key, wrong)) => {
                        let head = heads.iter().zip(&keys).find(|(_, of)| **of == Some(key)).map_or(key, |(head, _)| head.trim());
                        complaints.error(number, head, wrong);
                    }
                }
            }
        }
        if rows.is_empty() {
            complaints.error(
                top,
                "",
                Wrong::new("no row under the heads makes a tag", "give each register a row with address, name and type"),
            );
        }
        rows
    }

    /// One row as the sheet of tags would have it.
    fn row(&self, number: usize, cells: &Cells) -> Result<Row, Refusal> {
        let name = words::name(cells.name().ok_or_else(|| missing("name"))?).map_err(|wrong| ("name", wrong))?;
        let (place, value_type) = self.place(cells)?;
        let stored = place.stored(value_type);
        let access = cells.read("access", words::access)?;
        let is_written = access.is_some_and(|access| !access.is_empty());
        let [min, max] = if is_written { ["min_in_unit", "max_in_unit"] } else { ["valid_min_in_unit", "valid_max_in_unit"] };
        // Manuals give a switch the range 0 to 1, and words for both, which it has by itself.
        let of_number = |key| cells.text(key).filter(|_| value_type.is_number()).map(str::to_owned);
        let word_order = self.manual.word_order.filter(|_| stored.is_number() && stored.cells() > 1);
        let sheet = [
            ("description", cells.text("description").map(text_cell)),
            ("register", Some(place.to_string())),
            ("type", Some(value_type.to_string())),
            ("bits_of", place.bits.filter(|bits| bits.of != ValueType::U16).map(|bits| bits.of.to_string())),
            ("word_order", word_order.map(|order| if order == WordOrder::Little { "little" } else { "" }.to_owned())),
            ("access", access.map(str::to_owned)),
            ("unit", cells.read("unit", words::unit)?),
            (
                "scale_in_unit_per_count",
                cells.text("scale").map(words::scale).map(|scale| if scale == "1" { String::new() } else { scale }),
            ),
            ("offset_in_unit", of_number("value_offset")),
            (min, of_number("min")),
            (max, of_number("max")),
            ("code_labels", cells.read("labels", words::labels)?.filter(|_| value_type.is_number())),
        ];
        let cells = sheet.into_iter().filter_map(|(head, cell)| Some((head, cell?))).collect();
        Ok(Row { number, tag: TagPath::new(self.segment, self.device, &name), alarm: None, cells })
    }

    /// Where a row's tag is, and its type. Beside bits, a manual gives the type of what they are bits of.
    fn place(&self, cells: &Cells) -> Result<(RegisterSource, ValueType), Refusal> {
        let table = cells.read("table", words::table)?;
        let mut place =
            cells.read("register", |cell| address::read(cell, table, self.manual.numbering))?.ok_or_else(|| missing("register"))?;
        place.first = site_source::moved(place.first, self.base).map_err(|wrong| ("register", wrong))?;
        place.bits = cells.read("bit", |cell| site_source::bits(&cell.replace("..", "-")))?.or(place.bits);
        let given = cells.read("type", words::value_type)?;
        // Some programs write every whole number with ".0".
        if let Some(cell) = cells.text("register").filter(|cell| cell.ends_with(".0") && given.is_some_and(|kind| kind != ValueType::Bool))
        {
            return Err(("register", Wrong::new(format!("{cell:?} may be the register or its bit 0"), "remove .0, or give the type BOOL")));
        }
        let Some(bits) = &mut place.bits else {
            return Ok((place, given.or(place.first.table.is_bits().then_some(ValueType::Bool)).ok_or_else(|| missing("type"))?));
        };
        bits.of = given.filter(|given| given.cells() > 1).unwrap_or(ValueType::U16);
        let value_type = match bits.count {
            1 => ValueType::Bool,
            2..=16 => ValueType::U16,
            _ => ValueType::U64,
        };
        Ok((place, value_type))
    }
}
