//! Writes to standard output: text lines and aligned tables for users, or JSON for programs.
//!
//! This module does not depend on the data that it prints. It escapes control characters, so a
//! command can pass any text.

pub(crate) mod consent;
pub(crate) mod ids;
pub(crate) mod loss;
mod printable;
pub(crate) mod prompt;
pub(crate) mod reading;
pub(crate) mod screen;
pub(crate) mod terminal;
pub(crate) mod value;

use super::error::CliError;
pub(crate) use printable::{printable, printable_lines};
use serde::Serialize;
use std::io::{IsTerminal as _, Write as _};

/// Standard output, in text or JSON mode.
#[derive(Clone, Copy, Debug)]
pub(super) struct Output {
    /// Whether `--json` was given. Only JSON may then be printed.
    pub(super) json: bool,
}

impl Output {
    /// Prints one line. A line break in the text is escaped.
    pub(super) fn line(&self, text: impl AsRef<str>) -> Result<(), CliError> {
        self.write(&format!("{}\n", printable(text.as_ref())))
    }

    /// Prints a text that has several lines.
    pub(super) fn lines(&self, text: impl AsRef<str>) -> Result<(), CliError> {
        self.write(&format!("{}\n", printable_lines(text.as_ref())))
    }

    /// Prints the contents of a file, such as CSV, without adding a newline. Only a terminal gets
    /// its control characters escaped.
    pub(super) fn text(&self, text: &str) -> Result<(), CliError> {
        if std::io::stdout().is_terminal() {
            self.write(&printable_lines(text))
        } else {
            self.write(text)
        }
    }

    fn write(&self, text: &str) -> Result<(), CliError> {
        let mut out = std::io::stdout().lock();
        out.write_all(text.as_bytes())
            .and_then(|()| out.flush())
            .map_err(|error| match error.kind() {
                std::io::ErrorKind::BrokenPipe => CliError::output_closed(),
                _ => CliError::internal(format!("standard output: {error}")),
            })
    }

    /// Prints a value as JSON: indented for a single document, or on one line for an item of a
    /// stream.
    pub(super) fn json(&self, value: &impl Serialize, layout: JsonLayout) -> Result<(), CliError> {
        let text = match layout {
            JsonLayout::Document => serde_json::to_string_pretty(value),
            JsonLayout::Line => serde_json::to_string(value),
        };
        let text = text.map_err(|error| CliError::internal(format!("writing JSON: {error}")))?;
        self.write(&(text + "\n"))
    }

    /// Prints rows in aligned columns. The first row is the header.
    pub(super) fn table(&self, rows: &[Vec<String>]) -> Result<(), CliError> {
        columns(rows).iter().try_for_each(|row| self.line(row))
    }

    /// Checks whether the output is text on a terminal, so that it can be redrawn in place.
    pub(super) fn is_interactive(&self) -> bool {
        !self.json && std::io::stdout().is_terminal()
    }
}

/// How a JSON document is laid out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JsonLayout {
    /// A single, indented document.
    Document,
    /// One line of a stream.
    Line,
}

/// Prints a progress, warning or error line on standard error. A write error is ignored, because
/// there is nowhere to report it.
pub(super) fn note(text: impl AsRef<str>) {
    let _ = writeln!(std::io::stderr().lock(), "{}", printable(text.as_ref()));
}

/// Like [`note`], for a text that has several lines.
pub(super) fn note_lines(text: &str) {
    let _ = writeln!(std::io::stderr().lock(), "{}", printable_lines(text));
}

/// Pads rows into aligned columns, separated by two spaces and without trailing spaces.
pub(super) fn columns(rows: &[Vec<String>]) -> Vec<String> {
    let count = rows.iter().map(Vec::len).max().unwrap_or(0);
    let width = |column: usize| {
        rows.iter()
            .filter_map(|row| row.get(column))
            .map(|cell| printable(cell).chars().count())
            .max()
            .unwrap_or(0)
    };
    let widths: Vec<usize> = (0..count).map(width).collect();

    let pad =
        |(cell, width): (&String, &usize)| format!("{:<width$}", printable(cell), width = *width);
    rows.iter()
        .map(|row| {
            row.iter()
                .zip(&widths)
                .map(pad)
                .collect::<Vec<_>>()
                .join("  ")
                .trim_end()
                .to_owned()
        })
        .collect()
}

/// Builds a table row.
pub(super) fn row<const N: usize>(cells: [&str; N]) -> Vec<String> {
    cells.map(str::to_owned).to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_with_control_characters_stays_in_its_cell() {
        let rows = [row(["REASON", "BY"]), row(["hot\n\u{7}", "ann"])];

        assert_eq!(columns(&rows), ["REASON      BY", r"hot\n\u{7}  ann"]);
    }

    #[test]
    fn columns_align_by_characters_without_trailing_spaces() {
        let rows = [
            row(["TAG", "VALUE", "UNIT"]),
            row(["cryo/a/t", "1", "°C"]),
            row(["b", "22.5", ""]),
        ];
        assert_eq!(
            columns(&rows),
            [
                "TAG       VALUE  UNIT",
                "cryo/a/t  1      °C",
                "b         22.5"
            ]
        );
    }
}
