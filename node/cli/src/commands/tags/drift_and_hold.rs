//! The tag states that a takeover can leave behind: a setpoint that differs from the device
//! (drift), and a write hold.

use crate::commands::cluster::status::enum_text;
use crate::error::CliError;
use crate::output::reading::bad_response;
use crate::output::value;
use labkeeper_model::{Timestamp, Value};
use labkeeper_proto::convert::value_opt;
use labkeeper_proto::v1;
use serde::Serialize;

/// A difference between a setpoint and its device, found during a takeover.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Drift {
    /// The result of the new owner's reconciliation, as a stable keyword.
    pub(crate) outcome: String,
    /// The device's value, or `None` if it could not be read.
    pub(crate) actual: Option<Value>,
    since: Timestamp,
}

/// A write hold: the tag accepts no setpoints until an operator confirms it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Hold {
    reason: String,
    actual: Option<Value>,
    since: Timestamp,
}

/// A drift as JSON. Its keys are stable.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct DriftJson {
    outcome: String,
    actual: serde_json::Value,
    since: String,
}

/// A write hold as JSON. Its keys are stable.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct HoldJson {
    reason: String,
    actual: serde_json::Value,
    since: String,
}

impl TryFrom<v1::TagDrift> for Drift {
    type Error = CliError;
    fn try_from(wire: v1::TagDrift) -> Result<Self, CliError> {
        let actual = value_opt(wire.actual).map_err(|error| bad_response(&error))?;
        Ok(Self {
            outcome: enum_text::outcome(wire.outcome),
            actual,
            since: Timestamp::from_millis(wire.since_unix_ms),
        })
    }
}

impl TryFrom<v1::TagHold> for Hold {
    type Error = CliError;
    fn try_from(wire: v1::TagHold) -> Result<Self, CliError> {
        let actual = value_opt(wire.actual).map_err(|error| bad_response(&error))?;
        Ok(Self {
            reason: enum_text::hold_reason(wire.reason),
            actual,
            since: Timestamp::from_millis(wire.since_unix_ms),
        })
    }
}

impl Drift {
    pub(crate) fn json(&self) -> DriftJson {
        DriftJson {
            outcome: self.outcome.clone(),
            actual: value::to_json(self.actual.as_ref()),
            since: value::time(self.since),
        }
    }
}

impl Hold {
    pub(crate) fn json(&self) -> HoldJson {
        HoldJson {
            reason: self.reason.clone(),
            actual: value::to_json(self.actual.as_ref()),
            since: value::time(self.since),
        }
    }
}
