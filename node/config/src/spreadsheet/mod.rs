//! Exports alarms and tags as CSV for editing in a spreadsheet, and imports the changes back into
//! the site file.
//!
//! ```text
//! SiteSpec -> the site file's own keys -> columns -> CSV              export
//! CSV -> rows -> cells that differ -> keys of the TOML document -> SiteFile::parse, which checks the whole site     import
//! ```
//!
//! Each column corresponds to a key of the site file and has the unit in its name, so a CSV file
//! can express nothing that a site file cannot. An import changes only the keys whose cells differ.
//! The rest of the file, including comments, is preserved. Missing rows and columns change nothing,
//! so importing a filtered file removes no alarms.
//!
//! This module does no file I/O. It knows the value type of each key, but not its meaning.

pub(crate) mod cell;
mod column;
pub(crate) mod diagnostics;
pub(crate) mod document;
mod export;
pub(crate) mod grid;
mod import;
mod inherited;
pub(crate) mod read;
pub(crate) mod register_map;
mod variables;

pub use export::export;
pub use import::{ImportResult, import};
pub use register_map::{
    ColumnMapping, Numbering, RegisterMapOptions, TextLength, import_registers,
};
pub use variables::{import_variables, parse_names};

/// The kind of item that the rows of a CSV file describe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CsvKind {
    /// One row per alarm.
    Alarms,
    /// One row per tag.
    Tags,
}

#[cfg(test)]
#[path = "tests.rs"]
mod tests;
