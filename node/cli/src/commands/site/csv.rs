//! `labkeeper site export` and `site import`: exports alarms or tags from a site file or the active
//! configuration to a CSV file, and imports them into a site file. Also imports the register table
//! from a device manual.
//!
//! An export never overwrites a file, because the file may contain a user's edits. An import prints
//! its changes and replaces the site file atomically.

use super::json::ProblemJson;
use super::variables::VariableArgs;
use crate::atomic_file;
use crate::client::ClientArgs;
use crate::error::CliError;
use crate::output::{JsonLayout, Output, note, value};
use labkeeper_config::{
    ColumnMapping, ConfigError, CsvKind, Encoding, ImportResult, Numbering, RegisterMapOptions,
    SiteFile, TextLength, export, import, import_registers, read_text,
};
use labkeeper_model::ErrorCode;
use labkeeper_model::site::{Table, WordOrder};
use serde::Serialize;
use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

/// Selects the CSV file and its contents.
#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
pub(crate) struct CsvArgs {
    /// CSV file with all alarms
    #[arg(long, value_name = "CSV")]
    alarms: Option<PathBuf>,
    /// CSV file with all tags
    #[arg(long, value_name = "CSV")]
    tags: Option<PathBuf>,
}

impl CsvArgs {
    fn kind_and_path(&self) -> (CsvKind, &Path) {
        match (&self.alarms, &self.tags) {
            (Some(file), _) => (CsvKind::Alarms, file),
            (None, tags) => (CsvKind::Tags, tags.as_deref().unwrap_or(Path::new(""))),
        }
    }
}

/// Arguments of `export`.
#[derive(Debug, clap::Args)]
pub(crate) struct ExportArgs {
    /// Site file [default: the active configuration, fetched from a node]
    site: Option<PathBuf>,
    #[command(flatten)]
    csv: CsvArgs,
    #[command(flatten)]
    client: ClientArgs,
}

/// Arguments of `import`.
#[derive(Debug, clap::Args)]
pub(crate) struct ImportArgs {
    /// Site file
    site: PathBuf,
    #[command(flatten)]
    csv: CsvArgs,
    #[command(flatten)]
    manual: RegisterTableArgs,
    #[command(flatten)]
    variables: VariableArgs,
    /// Encoding of the CSV file, such as windows-1250 [default: UTF-8, or else Windows-1252]
    #[arg(long, value_name = "NAME")]
    encoding: Option<Encoding>,
    /// Write the result to this file and leave the site file unchanged
    #[arg(long, value_name = "FILE", conflicts_with = "dry_run")]
    out: Option<PathBuf>,
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
    /// Print JSON with stable keys
    #[arg(long)]
    json: bool,
}

/// Options for importing the register table from a device manual.
#[derive(Debug, clap::Args)]
struct RegisterTableArgs {
    /// CSV file with the register table from a device manual
    #[arg(long, value_name = "CSV", group = "CsvArgs", requires = "device")]
    registers: Option<PathBuf>,
    /// Device in the site file to add the tags to
    #[arg(long, value_name = "NAME", conflicts_with_all = CSV_FLAGS)]
    device: Option<String>,
    /// Meaning of non-standard column headers, such as "Addr=register,Label=name"
    #[arg(long, value_name = "HEAD=KEY,...", conflicts_with_all = CSV_FLAGS)]
    columns: Option<ColumnMapping>,
    /// Number of the first register in the manual, 0 or 1; by default, numbers such as 40001 count
    /// from 1
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(0..=1), conflicts_with_all = CSV_FLAGS)]
    base: Option<u8>,
    /// Treat all addresses as plain numbers in this Modbus table
    #[arg(long, value_parser = TABLES.map(Table::as_str), conflicts_with_all = CSV_FLAGS)]
    table: Option<String>,
    /// Word order of multi-register values: most significant first (big) or least significant first
    /// (little)
    #[arg(long, value_name = "ORDER", value_parser = ["big", "little"], conflicts_with_all = CSV_FLAGS)]
    word_order: Option<String>,
    /// Whether the lengths of strings count bytes or registers; by default, this is inferred from
    /// the table
    #[arg(long, value_name = "UNIT", value_parser = ["bytes", "registers"], conflicts_with_all = CSV_FLAGS)]
    text_length: Option<String>,
}

const CSV_FLAGS: [&str; 2] = ["alarms", "tags"];
const TABLES: [Table; 4] = [Table::Coil, Table::Discrete, Table::Input, Table::Holding];

impl RegisterTableArgs {
    fn options(&self) -> RegisterMapOptions {
        let table = TABLES
            .into_iter()
            .find(|table| Some(table.as_str()) == self.table.as_deref());
        RegisterMapOptions {
            device: self.device.clone().unwrap_or_default(),
            columns: self.columns.clone().unwrap_or_default(),
            numbering: Numbering {
                base: self.base,
                table,
            },
            word_order: self.word_order.as_ref().map(|order| {
                if order == "little" {
                    WordOrder::Little
                } else {
                    WordOrder::Big
                }
            }),
            text_length: self.text_length.as_ref().map(|unit| {
                if unit == "bytes" {
                    TextLength::Bytes
                } else {
                    TextLength::Registers
                }
            }),
        }
    }
}

/// The result of an export as JSON. Its keys are stable.
#[derive(Debug, Serialize)]
struct ExportJson {
    file: String,
    rows: usize,
}

/// The result of an import as JSON. Its keys are stable.
#[derive(Debug, Serialize)]
struct ImportJson {
    /// Null if nothing was written.
    written: Option<String>,
    changes: Vec<String>,
    problems: Vec<ProblemJson>,
}

/// Runs `site export`.
///
/// # Errors
/// Fails if the site file is invalid, no node responds, or the CSV file already exists or cannot be
/// written.
pub(crate) async fn run_export(args: &ExportArgs) -> Result<(), CliError> {
    let (kind, file) = args.csv.kind_and_path();
    let site = match &args.site {
        Some(site) => SiteFile::load(site)?.site,
        None => super::fetch_config(&args.client)
            .await?
            .1
            .unwrap_or_default(),
    };

    let text = export(&site, kind);
    let created = OpenOptions::new().write(true).create_new(true).open(file);
    created
        .and_then(|mut file| file.write_all(text.as_bytes()))
        .map_err(|error| file_error(file, &error))?;

    let rows = match kind {
        CsvKind::Alarms => site
            .devices
            .values()
            .flat_map(|device| device.tags.values())
            .map(|tag| tag.alarms.len())
            .sum(),
        CsvKind::Tags => site.tags().count(),
    };

    let output = args.client.output();
    let file = file.display().to_string();
    if output.json {
        output.json(&ExportJson { file, rows }, JsonLayout::Document)
    } else {
        output.line(format!("{file}: {rows} rows"))
    }
}

/// Runs `site import`.
///
/// # Errors
/// Fails if the site file or the CSV file is invalid, or if the result cannot be written. The site
/// file is then unchanged.
pub(crate) async fn run_import(args: &ImportArgs) -> Result<(), CliError> {
    let name = args.site.display().to_string();
    let text = read_text(&args.site, ErrorCode::SiteUnreadable)?;
    let imported = match args
        .variables
        .import((&text, &name), args.manual.device.as_deref())
        .await?
    {
        Some(imported) => imported,
        None => import_csv(args, (&text, &name))?,
    };

    let target = args.out.as_ref().unwrap_or(&args.site);
    let is_written = !args.dry_run && (args.out.is_some() || imported.text != text);
    if is_written {
        atomic_file::update(target, imported.text.as_bytes())
            .map_err(|error| file_error(target, &error))?;
    }

    show(
        &imported,
        is_written.then_some(target.as_path()),
        Output { json: args.json },
    )
}

fn import_csv(args: &ImportArgs, site: (&str, &str)) -> Result<ImportResult, ConfigError> {
    let (kind, file) = args.csv.kind_and_path();
    let file = args.manual.registers.as_deref().unwrap_or(file);
    let bytes = fs::read(file).map_err(|error| file_error(file, &error))?;
    let file = file.display().to_string();
    let bytes = match args.encoding {
        Some(encoding) => encoding.to_utf8(&bytes, &file)?,
        None => bytes,
    };

    match args.manual.registers {
        Some(_) => import_registers(site, &args.manual.options(), (&bytes, &file)),
        None => import(site, kind, (&bytes, &file)),
    }
}

fn show(imported: &ImportResult, written: Option<&Path>, output: Output) -> Result<(), CliError> {
    let ImportResult { before, after, .. } = imported;
    let changes = labkeeper_machine::diff(before, &after.site);
    let written = written.map(|path| path.display().to_string());

    if output.json {
        let problems = after.warnings.iter().map(Into::into).collect();
        return output.json(
            &ImportJson {
                written,
                changes,
                problems,
            },
            JsonLayout::Document,
        );
    }

    after
        .warnings
        .iter()
        .for_each(|warning| note(format!("warning: {warning}")));
    changes.iter().try_for_each(|change| output.line(change))?;
    let file = written.map_or_else(
        || "nothing was written".to_owned(),
        |file| format!("written to {file}"),
    );
    output.line(format!("{}; {file}", value::count(changes.len(), "change")))
}

fn file_error(file: &Path, error: &io::Error) -> ConfigError {
    ConfigError::unreadable(
        ErrorCode::SheetInvalid,
        &file.display().to_string(),
        &error.to_string(),
    )
}
