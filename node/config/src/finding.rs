//! Errors and warnings about an input file, independent of its format. Each has a location, a
//! description and a remedy.

use labkeeper_model::ErrorCode;
use labkeeper_model::site::Severity;
use std::fmt;

/// An error or warning about one line of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// An error rejects the file. A warning does not.
    pub severity: Severity,
    /// The file's path, as the user gave it.
    pub file: String,
    /// The 1-based line number, or `None` if the finding is about the whole file.
    pub line: Option<usize>,
    /// The full key, such as `devices.chiller-1.poll`. Empty if the finding is not about a key.
    pub key: String,
    /// A description of the problem.
    pub message: String,
    /// How to fix the problem.
    pub remedy: String,
}

impl Finding {
    /// Returns whether this finding rejects the file.
    pub fn is_error(&self) -> bool {
        self.severity == Severity::Error
    }
}

impl fmt::Display for Finding {
    /// Always writes one line, such as `node.toml:7: listen.grpc: "x" is not an address; write it
    /// like "0.0.0.0:7600"`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.file)?;
        if let Some(line) = self.line {
            write!(f, ":{line}")?;
        }
        if !self.key.is_empty() {
            write!(f, ": {}", self.key)?;
        }

        write!(
            f,
            ": {}; {}",
            self.message.replace('\n', " "),
            self.remedy.replace('\n', " ")
        )
    }
}

/// The rejection of a whole configuration file. No part of the file takes effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct ConfigError {
    pub code: ErrorCode,
    /// All errors and warnings, in line order. Contains at least one error.
    pub findings: Vec<Finding>,
}

impl ConfigError {
    /// Creates the error for a file that could not be read.
    pub fn unreadable(code: ErrorCode, file: &str, reason: &str) -> Self {
        let finding = Finding {
            severity: Severity::Error,
            file: file.to_owned(),
            line: None,
            key: String::new(),
            message: reason.to_owned(),
            remedy: as_clause(code.remedy()),
        };
        Self {
            code,
            findings: vec![finding],
        }
    }
}

/// Converts a sentence for use inside a line. Removes the final period, and lowercases the first
/// letter unless the first word has other capitals.
pub fn as_clause(sentence: &str) -> String {
    let sentence = sentence.trim_end_matches('.');
    let mut chars = sentence.chars();
    match chars.next() {
        Some(first)
            if chars
                .clone()
                .take_while(|c| c.is_alphabetic())
                .all(char::is_lowercase) =>
        {
            first.to_lowercase().chain(chars).collect()
        }
        _ => sentence.to_owned(),
    }
}

impl fmt::Display for ConfigError {
    /// Writes one line per error and omits warnings: `LAB1001 config_invalid: node.toml:7: ...`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let errors = self.findings.iter().filter(|finding| finding.is_error());
        for (i, finding) in errors.enumerate() {
            let line_break = if i > 0 { "\n" } else { "" };
            write!(
                f,
                "{line_break}{} {}: {finding}",
                self.code,
                self.code.name()
            )?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sentences_become_clauses() {
        assert_eq!(as_clause("Run it again."), "run it again");
        assert_eq!(as_clause("NaN is not a setpoint."), "NaN is not a setpoint");
        assert_eq!(as_clause("PLC is down"), "PLC is down");
        assert_eq!(as_clause(""), "");
    }

    #[test]
    fn finding_with_line_breaks_is_displayed_on_one_line() {
        let error =
            ConfigError::unreadable(ErrorCode::ConfigUnreadable, "node.toml", "no such\nfile");
        assert_eq!(
            error.to_string(),
            "LAB1002 config_unreadable: node.toml: no such file; check the path and its permissions"
        );
    }
}
