//! The exception codes of Modbus V1.1b3, section 7, and their mapping to driver errors.
//!
//! This module does no I/O.

use crate::driver::{DriverError, TransientCause};
use std::fmt;

/// A Modbus exception code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exception {
    /// 1: the device does not support this function.
    IllegalFunction,
    /// 2: an address in the range does not exist.
    IllegalDataAddress,
    /// 3: the value or the quantity is not allowed.
    IllegalDataValue,
    /// 4: the device failed while it executed the request.
    ServerDeviceFailure,
    /// 5: the request was accepted and is still being processed.
    Acknowledge,
    /// 6: the device is busy and did nothing.
    ServerDeviceBusy,
    /// 7: the request cannot be executed. Defined only in older versions of the protocol.
    NegativeAcknowledge,
    /// 8: the device's memory failed its check.
    MemoryParityError,
    /// 10: the gateway has no free path to the device.
    GatewayPathUnavailable,
    /// 11: the gateway got no response from the device behind it.
    GatewayTargetFailedToRespond,
    /// A code that the specification does not define.
    Other(u8),
}

impl Exception {
    /// Returns the exception with this numeric code.
    pub const fn from_code(code: u8) -> Self {
        match code {
            1 => Self::IllegalFunction,
            2 => Self::IllegalDataAddress,
            3 => Self::IllegalDataValue,
            4 => Self::ServerDeviceFailure,
            5 => Self::Acknowledge,
            6 => Self::ServerDeviceBusy,
            7 => Self::NegativeAcknowledge,
            8 => Self::MemoryParityError,
            10 => Self::GatewayPathUnavailable,
            11 => Self::GatewayTargetFailedToRespond,
            other => Self::Other(other),
        }
    }

    /// Returns the numeric code.
    pub const fn code(self) -> u8 {
        match self {
            Self::IllegalFunction => 1,
            Self::IllegalDataAddress => 2,
            Self::IllegalDataValue => 3,
            Self::ServerDeviceFailure => 4,
            Self::Acknowledge => 5,
            Self::ServerDeviceBusy => 6,
            Self::NegativeAcknowledge => 7,
            Self::MemoryParityError => 8,
            Self::GatewayPathUnavailable => 10,
            Self::GatewayTargetFailedToRespond => 11,
            Self::Other(code) => code,
        }
    }

    /// Returns the name that the specification uses.
    pub const fn name(self) -> &'static str {
        match self {
            Self::IllegalFunction => "illegal function",
            Self::IllegalDataAddress => "illegal data address",
            Self::IllegalDataValue => "illegal data value",
            Self::ServerDeviceFailure => "server device failure",
            Self::Acknowledge => "acknowledge (still being processed)",
            Self::ServerDeviceBusy => "server device busy",
            Self::NegativeAcknowledge => "negative acknowledge",
            Self::MemoryParityError => "memory parity error",
            Self::GatewayPathUnavailable => "gateway path unavailable",
            Self::GatewayTargetFailedToRespond => "gateway target device failed to respond",
            Self::Other(_) => "undefined exception",
        }
    }

    /// Converts the exception to a driver error. `request` describes the request for the error
    /// message.
    ///
    /// A gateway's exceptions do not come from the device. Code 11 is a timeout at the gateway, so
    /// a write may have reached the device. For a read, code 5 means "not ready yet". The standard
    /// reports too large a quantity with code 3, but many devices use 2 or 4.
    pub fn into_error(self, request: &str) -> DriverError {
        let message = format!("{request}: {self}");
        match self {
            Self::Acknowledge | Self::ServerDeviceBusy => DriverError::Transient {
                cause: TransientCause::Busy,
                message,
            },
            Self::GatewayTargetFailedToRespond => DriverError::timeout(message),
            Self::GatewayPathUnavailable => DriverError::unreachable(message),
            Self::IllegalDataAddress | Self::IllegalDataValue | Self::ServerDeviceFailure => {
                DriverError::Refused {
                    narrower_may_work: true,
                    message,
                }
            }
            _ => DriverError::Refused {
                narrower_may_work: false,
                message,
            },
        }
    }
}

impl fmt::Display for Exception {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "exception {}, {}", self.code(), self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_round_trips_and_has_a_unique_name() {
        let mut names = std::collections::BTreeSet::new();
        for code in 0..=u8::MAX {
            let exception = Exception::from_code(code);
            assert_eq!(exception.code(), code);
            if !matches!(exception, Exception::Other(_)) {
                assert!(
                    names.insert(exception.name()),
                    "{exception} has a duplicate name"
                );
            }
        }
        assert_eq!(
            names.len(),
            10,
            "the specification defines nine codes, and an older version one more"
        );
    }

    #[test]
    fn exceptions_map_to_the_right_driver_errors() {
        let error = |code| Exception::from_code(code).into_error("read input:0");
        assert!((2..=4).all(|code| matches!(
            error(code),
            DriverError::Refused {
                narrower_may_work: true,
                ..
            }
        )));
        assert!(
            error(5).device_responded(),
            "code 5 must not affect other tags"
        );
        assert!(matches!(
            error(1),
            DriverError::Refused {
                narrower_may_work: false,
                ..
            }
        ));
        assert!(matches!(
            error(6),
            DriverError::Transient {
                cause: TransientCause::Busy,
                ..
            }
        ));
        assert!(matches!(
            error(10),
            DriverError::Transient {
                cause: TransientCause::Unreachable,
                ..
            }
        ));
        assert!(matches!(
            error(11),
            DriverError::Transient {
                cause: TransientCause::Timeout,
                ..
            }
        ));
        assert_eq!(
            error(2).to_string(),
            "read input:0: exception 2, illegal data address"
        );
    }
}
