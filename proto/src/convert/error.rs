//! Converts errors and site configuration problems.

use super::ConvertError;
use crate::v1;
use labkeeper_model::site::{Problem, Severity};
use labkeeper_model::{ErrorCode, Message};

/// Returns an error message for clients, including the remedy of its code.
pub fn error(code: ErrorCode, message: impl Into<String>) -> v1::Error {
    v1::Error {
        code: code.to_string(),
        message: message.into(),
        remedy: code.remedy().to_owned(),
    }
}

impl From<&(ErrorCode, Message)> for v1::Error {
    fn from((code, message): &(ErrorCode, Message)) -> Self {
        error(*code, message.as_str())
    }
}

impl From<&(ErrorCode, String)> for v1::Error {
    fn from((code, message): &(ErrorCode, String)) -> Self {
        error(*code, message.clone())
    }
}

impl TryFrom<v1::Error> for (ErrorCode, String) {
    type Error = ConvertError;
    fn try_from(error: v1::Error) -> Result<Self, ConvertError> {
        let code = error
            .code
            .strip_prefix("LAB")
            .and_then(|digits| digits.parse().ok())
            .and_then(ErrorCode::from_number);

        let code = code.ok_or_else(|| {
            ConvertError::new(
                "code",
                format!(
                    "{:?} is not an error code that this version knows",
                    error.code
                ),
            )
        })?;

        Ok((code, error.message))
    }
}

impl From<&Problem> for v1::SiteProblem {
    fn from(problem: &Problem) -> Self {
        Self {
            is_error: problem.severity == Severity::Error,
            path: problem.path.clone(),
            what: problem.message.to_string(),
            remedy: problem.remedy.to_string(),
        }
    }
}

impl From<v1::SiteProblem> for Problem {
    fn from(problem: v1::SiteProblem) -> Self {
        let severity = if problem.is_error {
            Severity::Error
        } else {
            Severity::Warning
        };

        Self {
            severity,
            path: problem.path,
            message: problem.what.into(),
            remedy: problem.remedy.into(),
        }
    }
}
