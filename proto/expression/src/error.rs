//! The error for an invalid expression, with its position and a remedy.

use labkeeper_model::Message;
use std::fmt;

/// A syntax, type, unit or size error in an expression.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpressionError {
    /// The position in bytes from the start of the text.
    pub offset: usize,
    pub message: Message,
    pub remedy: Message,
}

impl ExpressionError {
    pub(crate) fn new(offset: usize, message: Message, remedy: Message) -> Self {
        Self {
            offset,
            message,
            remedy,
        }
    }
}

impl fmt::Display for ExpressionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "at {}: {}; {}", self.offset, self.message, self.remedy)
    }
}

impl std::error::Error for ExpressionError {}
