//! Checks whether an actor may write a value to a tag. Setpoints, actions, selections and resumed
//! ramps all use this check.
//!
//! ```text
//!   the tag accepts the value ──► no write hold ──► no other user has control ──► no interlock blocks it ──► admitted
//! ```
//!
//! The client gets the error of the first check that fails, so the order is guaranteed. Checks that
//! apply to only one kind of command (revisions, deadlines, selections) run afterwards, in that
//! command's module.

use crate::text;
use crate::{FeatureLevel, Machine};
use labkeeper_model::message::Argument;
use labkeeper_model::site::{TagSpec, TagValueError};
use labkeeper_model::{ErrorCode, Message, TagPath, Value, msg};

/// The error code and message of a failed check.
pub(crate) type AdmissionError = (ErrorCode, Message);

impl Machine {
    /// Runs all checks, and returns the value converted to the tag's type.
    pub(crate) fn admit_write(
        &self,
        (tag, spec): (&TagPath, &TagSpec),
        requested: &Value,
        actor: &str,
    ) -> Result<Value, AdmissionError> {
        let accepted = spec
            .accept(requested)
            .map_err(|value_error| invalid_value_error(tag, spec, requested, &value_error))?;

        // This is not checked in the driver, because the steps of a ramp pass through such values.
        if self.feature_level() >= FeatureLevel::Three
            && !spec.is_safe(&accepted)
            && let Some(sent) = spec.distorted_by_format(&accepted)
        {
            let wanted = text::value(&accepted);
            let sent = text::with_unit(&text::value(&Value::F64(sent)), &spec.unit);
            let message = msg!(value_rounded_by_format, tag, wanted, sent);
            return Err((ErrorCode::OutOfRange, message));
        }

        if let Some(message) = self.holds.refusal(&self.context(), tag, &accepted, actor) {
            return Err((ErrorCode::Held, message));
        }
        self.check_control_and_interlocks(tag, &accepted, actor)?;

        Ok(accepted)
    }

    /// Runs the last two checks (control lock and interlocks) for a value that the tag has
    /// accepted.
    pub(crate) fn check_control_and_interlocks(
        &self,
        tag: &TagPath,
        accepted: &Value,
        actor: &str,
    ) -> Result<(), AdmissionError> {
        self.control_locks
            .check_write(&self.context(), tag, accepted, actor)?;
        self.interlocks
            .check_write(&self.context(), &self.ownerships, tag, accepted)
    }
}

/// Returns the error code and message for a value that a tag does not accept.
pub(crate) fn invalid_value_error(
    tag: &TagPath,
    spec: &TagSpec,
    value: &Value,
    value_error: &TagValueError,
) -> AdmissionError {
    let code = match value_error {
        TagValueError::ReadOnly => ErrorCode::ReadOnlyTag,
        TagValueError::WrongType { .. }
        | TagValueError::NotInteger
        | TagValueError::UnknownLabel { .. }
        | TagValueError::NotDuration
        | TagValueError::CommandSeparator => ErrorCode::WrongType,
        TagValueError::NotFinite => ErrorCode::NotFinite,
        TagValueError::OutOfLimits { .. } => ErrorCode::OutOfLimits,
        TagValueError::OutOfRange { .. } | TagValueError::TooLong { .. } => ErrorCode::OutOfRange,
    };

    let unit = match value_error {
        TagValueError::OutOfLimits { .. } | TagValueError::OutOfRange { .. } => spec.unit.as_str(),
        _ => "",
    };
    let value = text::truncate(text::value(value), 100);
    (
        code,
        msg!(
            invalid_value,
            tag,
            value,
            text::message_with_unit(value_error.to_message(), unit)
        ),
    )
}
