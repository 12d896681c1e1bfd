//! Collects all errors and warnings for a CSV file. Each has the row number that a spreadsheet
//! shows, and the column header.

use crate::values::InvalidValue;
use crate::{ConfigError, Finding};
use labkeeper_model::ErrorCode;
use labkeeper_model::site::Severity;

/// The findings recorded so far for one file.
pub(crate) struct Diagnostics {
    file: String,
    findings: Vec<Finding>,
}

impl Diagnostics {
    /// Creates an empty collection. `file` is the name used in messages.
    pub(crate) fn new(file: &str) -> Self {
        Self {
            file: file.to_owned(),
            findings: vec![],
        }
    }

    /// Records an error.
    pub(crate) fn error(&mut self, row: usize, column: &str, invalid: InvalidValue) {
        self.add(Severity::Error, row, column, invalid);
    }

    /// Records a warning.
    pub(crate) fn warning(&mut self, row: usize, column: &str, invalid: InvalidValue) {
        self.add(Severity::Warning, row, column, invalid);
    }

    /// Returns the value of a result, or records its error. The error includes the row number.
    pub(crate) fn record<T>(&mut self, result: Result<T, (usize, InvalidValue)>) -> Option<T> {
        result
            .map_err(|(row, invalid)| self.error(row, "", invalid))
            .ok()
    }

    fn add(&mut self, severity: Severity, row: usize, column: &str, invalid: InvalidValue) {
        let InvalidValue { message, remedy } = invalid;
        let file = self.file.clone();
        let key = column.to_owned();
        self.findings.push(Finding {
            severity,
            file,
            line: Some(row),
            key,
            message,
            remedy,
        });
    }

    pub(crate) fn has_errors(&self) -> bool {
        self.findings.iter().any(Finding::is_error)
    }

    /// Converts all findings into the error that rejects the file.
    pub(crate) fn into_error(self) -> ConfigError {
        ConfigError {
            code: ErrorCode::SheetInvalid,
            findings: self.findings,
        }
    }

    /// Returns the warnings.
    ///
    /// # Errors
    /// Returns all findings if at least one is an error.
    pub(crate) fn finish(self) -> Result<Vec<Finding>, ConfigError> {
        if self.has_errors() {
            return Err(self.into_error());
        }
        Ok(self.findings)
    }
}
