//! Parses and validates `node.toml`, `site.toml` and CSV imports. The resulting types hold only
//! valid values.
//!
//! ```text
//! bytes -> encoding -> text -> source (TOML with lines) -> values (single values) -> node | site (our types) -> model::site::check
//!                \______________________ each problem becomes a finding ____________________________/
//! ```
//!
//! If a file is invalid, all its errors are reported with their lines, and no part of it takes
//! effect. This crate opens no connections, writes no files and does not depend on a running node.

mod audit;
mod backup;
pub mod documents;
mod drivers;
mod encoding;
mod finding;
mod history;
mod lint;
mod listen;
mod lookalike;
mod node;
mod preset;
mod profiles;
mod samples;
mod site;
mod source;
mod spreadsheet;
mod timing;
mod values;

pub use audit::AuditConfig;
pub use backup::BackupConfig;
pub use drivers::DriversConfig;
pub use encoding::{Encoding, read_text};
pub use finding::as_clause;
pub use finding::{ConfigError, Finding};
pub use history::HistoryConfig;
pub use labkeeper_model::foreign_name::transliterate;
pub use lint::{Lint, LintFinding};
pub use listen::EpicsListen;
pub use node::NodeConfig;
pub use preset::{PRESET_ROWS_MAX, Preset, PresetRow};
pub use profiles::{ChosenLimits, LabLimit, Profile, UpdatedCopy};
pub use samples::{
    ConfiguredTag, DayMonthOrder, Epoch, OptionHints, Samples, SamplesFormat, Zone, parse_samples,
    tag_lookup,
};
pub use site::edit::{KeyEdit, edit_site, keys_at, parse_device, tag_keys};
pub use site::pull::pull;
pub use site::read::SiteFile;
pub use site::safety_warnings::{dead_input_warnings, safety_warnings};
pub use site::schema::site_schema;
pub use site::write::to_toml;
pub use spreadsheet::{
    ColumnMapping, CsvKind, ImportResult, Numbering, RegisterMapOptions, TextLength, export,
    import, import_registers, import_variables, parse_names,
};
pub use timing::Timing;
pub use values::is_host_port;
