//! Converts command states and wait levels.

use super::{ConvertError, unknown_number};
use crate::{map_enum, v1};
use labkeeper_model::{CommandState, Timestamp, WaitLevel};

map_enum! {
    impl CommandState => v1::CommandState {
        Received => Received,
        Validated => Validated,
        Committed => Committed,
        Dispatched => Dispatched,
        Written => Written,
        Verified => Verified,
        Rejected => Rejected,
        Expired => Expired,
        Superseded => Superseded,
        Cancelled => Cancelled,
        Failed => Failed,
        VerifyFailed => VerifyFailed,
        Unknown => Unknown,
    }
    Unspecified => Err(ConvertError::new("state", "is missing"))
}

/// Converts a field that holds the number of a command state.
pub fn command_state(field: &str, number: i32) -> Result<CommandState, ConvertError> {
    let state = v1::CommandState::try_from(number).map_err(|_| unknown_number(field, number))?;
    CommandState::try_from(state).map_err(|e| ConvertError::new(field, e.what))
}

map_enum! {
    impl WaitLevel => v1::WaitLevel {
        Committed => Committed,
        Written => Written,
        Verified => Verified,
    }
    // An unspecified level means committed, as the .proto file defines.
    Unspecified => WaitLevel::Committed
}

/// Converts a field that holds the number of a wait level.
pub fn wait_level(field: &str, number: i32) -> Result<WaitLevel, ConvertError> {
    v1::WaitLevel::try_from(number)
        .map(Into::into)
        .map_err(|_| unknown_number(field, number))
}

impl From<&(CommandState, Timestamp)> for v1::CommandStep {
    fn from((state, time): &(CommandState, Timestamp)) -> Self {
        Self {
            state: v1::CommandState::from(*state).into(),
            time_unix_ns: time.0,
        }
    }
}

impl TryFrom<v1::CommandStep> for (CommandState, Timestamp) {
    type Error = ConvertError;
    fn try_from(step: v1::CommandStep) -> Result<Self, ConvertError> {
        Ok((
            command_state("state", step.state)?,
            Timestamp(step.time_unix_ns),
        ))
    }
}
