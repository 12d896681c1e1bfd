//! The one-line error with which a process fails to start or has to stop.

use labkeeper_model::ErrorCode;
use std::fmt;

/// The reason why a node did not start or could not continue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StartError {
    pub code: ErrorCode,
    /// Describes what failed and where.
    pub message: String,
}

impl StartError {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
        }
    }

    /// Returns the error for a programming mistake in how the process is assembled.
    pub fn internal(message: String) -> Self {
        Self::new(ErrorCode::Internal, message)
    }
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} {}: {}; {}",
            self.code,
            self.code.name(),
            self.message,
            self.code.remedy()
        )
    }
}

impl std::error::Error for StartError {}
