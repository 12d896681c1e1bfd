//! All conversions between wire types and model types.
//!
//! Converting to a wire type cannot fail. Converting from one can, because a peer of another
//! version, a script or a corrupt record may contain anything. These conversions are `TryFrom`
//! implementations whose [`ConvertError`] names the field. They check the invariants of the model's
//! types (names, paths, registers). Rules that depend on the whole site (limits, overlaps) are left
//! to `labkeeper_model::site::check`.

mod alarm;
mod command;
mod driver;
mod error;
mod fencing;
mod interlock;
mod map_enum;
mod notify;
mod page;
mod site;
mod tag;
mod value;

pub use command::{command_state, wait_level};
pub use error::error;
pub use page::{add_site_page, urgency};
pub use value::value_opt;

use labkeeper_model::{CommandId, Name, TagPath};

/// A field of a message is missing or invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {what}")]
pub struct ConvertError {
    /// The full path of the field: `devices.chiller-1.tags.outlet.register`.
    pub field: String,
    /// The description of the error.
    pub what: String,
}

impl ConvertError {
    /// Creates an error for a field.
    pub fn new(field: impl Into<String>, what: impl Into<String>) -> Self {
        Self {
            field: field.into(),
            what: what.into(),
        }
    }

    /// Prefixes the field's path with the name of the enclosing field.
    #[must_use]
    pub fn within(self, outer: &str) -> Self {
        Self {
            field: format!("{outer}.{}", self.field),
            what: self.what,
        }
    }
}

/// Unwraps a required field.
pub fn required<T>(field: &str, given: Option<T>) -> Result<T, ConvertError> {
    given.ok_or_else(|| ConvertError::new(field, "is missing"))
}

/// Parses a field that holds a name.
pub fn name(field: &str, text: &str) -> Result<Name, ConvertError> {
    Name::new(text).map_err(|e| ConvertError::new(field, e.to_string()))
}

/// Parses a field that holds a tag path.
pub fn tag_path(field: &str, text: &str) -> Result<TagPath, ConvertError> {
    TagPath::parse(text).map_err(|e| ConvertError::new(field, e.to_string()))
}

/// Converts a field that holds the 16 bytes of a UUID.
pub fn uuid(field: &str, bytes: &[u8]) -> Result<[u8; 16], ConvertError> {
    bytes
        .try_into()
        .map_err(|_| ConvertError::new(field, format!("a UUID has 16 bytes, not {}", bytes.len())))
}

/// Converts a field that holds a command id as 16 bytes.
pub fn command_id(field: &str, bytes: &[u8]) -> Result<CommandId, ConvertError> {
    uuid(field, bytes).map(CommandId)
}

/// Formats a UUID as `xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx`.
pub fn uuid_text(bytes: [u8; 16]) -> String {
    CommandId(bytes).to_string()
}

/// Parses a field that holds a UUID as text.
pub fn uuid_parse(field: &str, text: &str) -> Result<[u8; 16], ConvertError> {
    CommandId::parse(text)
        .map(|id| id.0)
        .ok_or_else(|| ConvertError::new(field, format!("{text:?} is not a UUID")))
}

/// Returns the error for an enum number that this version does not know.
fn unknown_number(field: &str, number: i32) -> ConvertError {
    ConvertError::new(
        field,
        format!("{number} is not a value that this version knows"),
    )
}
