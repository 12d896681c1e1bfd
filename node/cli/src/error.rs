//! The error type of the command line: the text for stderr, and the exit status.
//!
//! | exit status | meaning |
//! |---|---|
//! | 1 | the operation was attempted and failed |
//! | 2 | bad usage, or an invalid file or invalid data; retrying does not help |

use labkeeper_config::{ConfigError, as_clause};
use labkeeper_host::StartError;
use labkeeper_model::{ErrorCode, Value};
use labkeeper_proto::v1;
use serde::Serialize;
use std::fmt;
use std::process::ExitCode;

/// An error, formatted for printing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CliError {
    /// The text for stderr: `LAB4001 no_leader: message; remedy`. An invalid file has one line per
    /// finding.
    text: String,
    /// The exit status: 1 or 2, or 0 if standard output was closed.
    exit: u8,
}

impl CliError {
    /// Creates the error for a failed operation, with the code's default remedy.
    pub(super) fn failed(code: ErrorCode, message: impl AsRef<str>) -> Self {
        Self::failed_with(code, message, code.remedy())
    }

    /// Creates the error for a failed operation, with a specific remedy.
    pub(super) fn failed_with(code: ErrorCode, message: impl AsRef<str>, remedy: &str) -> Self {
        Self {
            text: format_line(&code.to_string(), message.as_ref(), remedy),
            exit: 1,
        }
    }

    /// Creates the error for a failed operation, with the code and remedy that the node returned.
    pub(super) fn from_wire(error: &v1::Error) -> Self {
        Self {
            text: format_line(&error.code, &error.message, &error.remedy),
            exit: 1,
        }
    }

    /// Creates the error for bad usage or invalid input, which exits with status 2.
    pub(super) fn usage(code: ErrorCode, message: impl AsRef<str>, remedy: &str) -> Self {
        Self {
            text: format_line(&code.to_string(), message.as_ref(), remedy),
            exit: 2,
        }
    }

    /// Creates the error for a fault in the program or on its host. The message should name the
    /// operation that failed.
    pub(super) fn internal(message: impl AsRef<str>) -> Self {
        Self::failed(ErrorCode::Internal, message)
    }

    /// Creates the error for a closed standard output, as in `labkeeper get ... | head`. It prints
    /// nothing and exits with status 0.
    pub(super) const fn output_closed() -> Self {
        Self {
            text: String::new(),
            exit: 0,
        }
    }

    /// Checks whether a node was reached but a credential, a permission or trust was missing (error
    /// codes from 8000).
    pub(super) fn is_access_error(&self) -> bool {
        self.text.starts_with("LAB8")
    }

    pub(super) fn has_code(&self, code: ErrorCode) -> bool {
        self.text.starts_with(&code.to_string())
    }

    /// Appends a clause to the line.
    #[must_use]
    pub(super) fn with_hint(self, hint: &str) -> Self {
        Self {
            text: format!("{}; {hint}", self.text),
            ..self
        }
    }

    /// Says how to type a value that was parsed as the wrong type. It recognizes the names of the
    /// types, which no rewording changes.
    #[must_use]
    pub(super) fn with_text_hint(self) -> Self {
        if !self.has_code(ErrorCode::WrongType) {
            return self;
        }
        if self.text.contains("string(") {
            self.with_hint("add --text to send the value as you typed it")
        } else if self.text.contains(Value::Text(String::new()).kind())
            && !self.text.contains("bool")
        {
            self.with_hint("write a number with a decimal point and without a unit, such as 12.5")
        } else {
            self
        }
    }

    pub(super) fn exit_code(&self) -> ExitCode {
        ExitCode::from(self.exit)
    }
}

/// Formats an error as one line: code, error name, message and remedy.
fn format_line(code: &str, message: &str, remedy: &str) -> String {
    let name = code
        .strip_prefix("LAB")
        .and_then(|n| n.parse().ok())
        .and_then(ErrorCode::from_number)
        .map(ErrorCode::name);
    let prefix = name.map_or_else(|| code.to_owned(), |name| format!("{code} {name}"));
    let message = message.trim_end_matches('.');

    let text = if remedy.is_empty() {
        format!("{prefix}: {message}")
    } else {
        format!("{prefix}: {message}; {}", as_clause(remedy))
    };
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

impl fmt::Display for CliError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for CliError {}

impl From<ConfigError> for CliError {
    fn from(error: ConfigError) -> Self {
        Self {
            text: error.to_string(),
            exit: 2,
        }
    }
}

impl From<StartError> for CliError {
    /// Errors that need another program version or an operator exit with status 2, so the service
    /// manager does not restart the node.
    fn from(error: StartError) -> Self {
        match error.code {
            ErrorCode::DataDirNewer
            | ErrorCode::ReplicaDiffers
            | ErrorCode::DataDirOld
            | ErrorCode::DataDirCopied
            | ErrorCode::LogTruncated
            | ErrorCode::SiteSucceeded => {
                Self::usage(error.code, error.message, error.code.remedy())
            }
            code => Self::failed(code, error.message),
        }
    }
}

impl From<clap::Error> for CliError {
    /// Joins clap's multi-line message into one line, and drops the usage text that `--help` shows.
    fn from(error: clap::Error) -> Self {
        let text = error.render().to_string();
        let lines = text
            .trim_start_matches("error: ")
            .lines()
            .map(|line| as_clause(line.trim()));
        let lines = lines.filter(|line| !line.is_empty() && !line.starts_with("usage:"));
        let message = lines.collect::<Vec<_>>().join("; ");
        // A list continues the line that announces it.
        let message = message.replace(":; ", ": ");
        Self::usage(ErrorCode::BadRequest, message, "")
    }
}

/// An error as JSON. Its keys are stable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct ErrorJson {
    pub(super) code: String,
    pub(super) message: String,
    remedy: String,
}

impl From<v1::Error> for ErrorJson {
    fn from(error: v1::Error) -> Self {
        Self {
            code: error.code,
            message: error.message,
            remedy: error.remedy,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hint_about_a_wrong_type_fits_the_tag() {
        let hints = |(expected, got): (&str, Value)| {
            let message = labkeeper_model::msg!(value_wrong_type, expected, got.kind());
            let text = CliError::failed(ErrorCode::WrongType, message.as_str())
                .with_text_hint()
                .text;
            (text.contains("--text"), text.contains("decimal point"))
        };
        let cases = [
            ("string(250)", Value::I64(1)),
            ("f32", Value::Text("12,5".into())),
            ("bool", Value::Text("open".into())),
        ];
        assert_eq!(
            cases.map(hints),
            [(true, false), (false, true), (false, false)]
        );
    }

    #[test]
    fn error_is_one_line_with_code_name_and_remedy() {
        let error = CliError::failed(ErrorCode::NoLeader, "two of three\nnodes are down.");
        assert_eq!(
            error.to_string(),
            "LAB4001 no_leader: two of three nodes are down; wait for an election, or start nodes until a majority is running"
        );
        assert_eq!(error.exit, 1);
    }

    #[test]
    fn node_error_keeps_its_code_and_remedy() {
        let wire = v1::Error {
            code: "LAB9999".into(),
            message: "Something new".into(),
            remedy: "Upgrade this client.".into(),
        };
        assert_eq!(
            CliError::from_wire(&wire).to_string(),
            "LAB9999: Something new; upgrade this client"
        );
    }

    #[test]
    fn invalid_file_exits_with_status_2() {
        let error =
            ConfigError::unreadable(ErrorCode::ConfigUnreadable, "node.toml", "no such file");
        assert_eq!(CliError::from(error).exit, 2);
    }

    /// The systemd unit has `RestartPreventExitStatus=2`. Otherwise an outdated binary would
    /// restart and fail the same way every second.
    #[test]
    fn start_error_that_a_restart_cannot_fix_exits_with_status_2() {
        let exit = |code| {
            CliError::from(StartError {
                code,
                message: "why".into(),
            })
            .exit
        };
        assert_eq!(
            [
                ErrorCode::DataDirNewer,
                ErrorCode::ReplicaDiffers,
                ErrorCode::DiskFull
            ]
            .map(exit),
            [2, 2, 1]
        );
    }
}
