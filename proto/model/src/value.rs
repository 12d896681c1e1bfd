//! Tag values, their quality, and timestamped samples.
//!
//! A failed reading has a quality that gives the reason. Sentinel values such as `NaN` or `-1` are
//! never used.

use crate::Timestamp;
use std::fmt;

/// The value of a tag, in its engineering unit.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// A coil, a discrete input or a flag.
    Bool(bool),
    I64(i64),
    U64(u64),
    /// A floating-point number. Setpoints are never NaN or infinite.
    F64(f64),
    /// A string of bounded length.
    Text(String),
}

impl Value {
    /// Describes the value's type for error messages: "a boolean", "an integer", "a number" or "a
    /// text".
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Bool(_) => "a boolean",
            Self::I64(_) | Self::U64(_) => "an integer",
            Self::F64(_) => "a number",
            Self::Text(_) => "a text",
        }
    }

    /// Returns the value as a float for limits and deadbands, or `None` for booleans and strings.
    /// Integers beyond 2^53 lose precision.
    #[expect(
        clippy::cast_precision_loss,
        reason = "documented: limits and deadbands compare in f64"
    )]
    pub const fn as_f64(&self) -> Option<f64> {
        match self {
            Self::I64(v) => Some(*v as f64),
            Self::U64(v) => Some(*v as f64),
            Self::F64(v) => Some(*v),
            Self::Bool(_) | Self::Text(_) => None,
        }
    }

    /// Returns whether two values differ by at most `tolerance` (absolute, in the tag's unit).
    /// Booleans and strings must be equal. Numbers that are not identical are compared as floats.
    pub fn within(&self, other: &Self, tolerance: f64) -> bool {
        if self == other {
            return true;
        }
        match (self.as_f64(), other.as_f64()) {
            (Some(a), Some(b)) => (a - b).abs() <= tolerance,
            _ => false,
        }
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bool(v) => write!(f, "{v}"),
            Self::I64(v) => write!(f, "{v}"),
            Self::U64(v) => write!(f, "{v}"),
            Self::F64(v) => write!(f, "{v}"),
            Self::Text(v) => write!(f, "{v:?}"),
        }
    }
}

/// Indicates how reliable a value is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Quality {
    /// The value was read from the device in time.
    Good,
    /// The value is usable with care.
    Uncertain(UncertainReason),
    /// The value must not be used for decisions.
    Bad(BadReason),
}

/// The reason for an uncertain quality. The list is fixed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum UncertainReason {
    /// The value is the last good one, but it is too old.
    Stale,
    /// The value is outside the tag's configured valid range.
    OutOfRange,
    /// The device itself reports that the value is uncertain, or that its source is disabled.
    Source,
}

/// The reason for a bad quality. The list is fixed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum BadReason {
    /// No reading has been taken since the owner started.
    NotYetRead,
    /// The connection to the device is down.
    CommFailure,
    /// The device did not respond in time.
    Timeout,
    /// The response violates the protocol or is not a value of the configured type.
    Protocol,
    /// The device rejected the request, for example with a Modbus exception.
    DeviceError,
    /// The tag's configuration does not match the device.
    Configuration,
    /// The segment currently has no owner.
    NotOwned,
    /// The node that serves the request cannot reach the owner.
    OwnerUnreachable,
    /// The owner has stopped contacting the device because its driver failed too often.
    Quarantined,
    /// The device responds but reports that it has no value, because its sensor is missing or
    /// broken.
    NoValue,
    /// The instrument reports that the quantity is above its measuring range.
    OverRange,
    /// The instrument reports that the quantity is below its measuring range.
    UnderRange,
}

impl Quality {
    /// Returns the stable name that files, logs and JSON use: `good`, `uncertain:stale`,
    /// `bad:timeout`, ...
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Uncertain(UncertainReason::Stale) => "uncertain:stale",
            Self::Uncertain(UncertainReason::OutOfRange) => "uncertain:out_of_range",
            Self::Uncertain(UncertainReason::Source) => "uncertain:source",
            Self::Bad(BadReason::NotYetRead) => "bad:not_yet_read",
            Self::Bad(BadReason::CommFailure) => "bad:comm_failure",
            Self::Bad(BadReason::Timeout) => "bad:timeout",
            Self::Bad(BadReason::Protocol) => "bad:protocol",
            Self::Bad(BadReason::DeviceError) => "bad:device_error",
            Self::Bad(BadReason::Configuration) => "bad:configuration",
            Self::Bad(BadReason::NotOwned) => "bad:not_owned",
            Self::Bad(BadReason::OwnerUnreachable) => "bad:owner_unreachable",
            Self::Bad(BadReason::Quarantined) => "bad:quarantined",
            Self::Bad(BadReason::NoValue) => "bad:no_value",
            Self::Bad(BadReason::OverRange) => "bad:over_range",
            Self::Bad(BadReason::UnderRange) => "bad:under_range",
        }
    }
}

impl fmt::Display for Quality {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// One reading of a tag. The containing message or collection identifies the tag.
#[derive(Clone, Debug, PartialEq)]
pub struct Sample {
    /// The time at which the owner received the reading. Strictly increasing per tag and owner.
    pub time: Timestamp,
    /// If the quality is bad, this is the last good value, or `None` if there has never been one.
    pub value: Option<Value>,
    pub quality: Quality,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tolerance_applies_across_numeric_types_only() {
        assert!(Value::F64(5.0).within(&Value::I64(5), 0.0));
        assert!(Value::F64(5.04).within(&Value::F64(5.0), 0.05));
        assert!(!Value::F64(5.06).within(&Value::F64(5.0), 0.05));
        assert!(!Value::F64(f64::NAN).within(&Value::F64(5.0), 1e9));
        assert!(!Value::Bool(true).within(&Value::I64(1), 10.0));
    }
}
