//! Fencing: the mechanisms that keep a late write from reaching a device after a node has lost its
//! lease.
//!
//! The node's own lease check prevents almost all late writes, but not those of a process that is
//! frozen between reading the clock and sending. Only a mechanism at the device can stop these, and
//! devices differ in what they offer. Each device therefore configures its mechanism, and its
//! fencing level is shown wherever the device is shown.

use super::keys::kinds::*;
use super::{DriverKind, Register};
use std::fmt;

/// How a device distinguishes its current owner from a previous one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Fencing {
    /// No fencing at the device. Only the lease protects it.
    #[default]
    LeaseOnly,
    /// The device serves one connection at a time, so the new owner's connection is the only one.
    SingleConnection,
    /// The device grants a lock that ends with the connection.
    DeviceLock,
    /// The device compares epochs. Each node writes its epoch when it connects, and a connection
    /// with an older epoch cannot write.
    DeviceToken {
        /// Where the epoch is written: two holding registers, most significant word first.
        register: Register,
    },
    /// A gate (fencing proxy) in front of the device compares epochs on its behalf.
    Gate {
        /// The gate's `host:port`. The gate knows the device's own address.
        address: String,
    },
}

/// The strength of a fencing mechanism. A higher level prevents more kinds of late write. The API
/// calls it `rung`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FencingLevel {
    /// The lease alone. It does not stop a process that is frozen between the lease check and the
    /// send.
    F1,
    /// One connection at a time.
    F3,
    /// A lock that ends with the connection. Some devices let another client break it.
    F4,
    /// Epochs are compared at the device.
    F5,
}

impl FencingLevel {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::F1 => "F1",
            Self::F3 => "F3",
            Self::F4 => "F4",
            Self::F5 => "F5",
        }
    }
}

impl fmt::Display for FencingLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl Fencing {
    /// Returns the keyword that is used in a site file and for display.
    pub const fn as_str(&self) -> &'static str {
        match self {
            Self::LeaseOnly => "lease_only",
            Self::SingleConnection => "single_connection",
            Self::DeviceLock => "device_lock",
            Self::DeviceToken { .. } => "device_token",
            Self::Gate { .. } => "gate",
        }
    }

    /// Parses a mechanism that has no parameters. Returns `None` for unknown keywords and for
    /// mechanisms that need a register or an address.
    pub fn parse(keyword: &str) -> Option<Self> {
        [Self::LeaseOnly, Self::SingleConnection, Self::DeviceLock]
            .into_iter()
            .find(|fencing| fencing.as_str() == keyword)
    }

    /// Returns whether another node can connect without disturbing the owner. A device that serves
    /// only its newest connection would drop the owner's.
    pub const fn allows_other_connections(&self) -> bool {
        !matches!(self, Self::SingleConnection)
    }

    /// Returns the mechanism's fencing level.
    pub const fn level(&self) -> FencingLevel {
        match self {
            Self::LeaseOnly => FencingLevel::F1,
            Self::SingleConnection => FencingLevel::F3,
            Self::DeviceLock => FencingLevel::F4,
            Self::DeviceToken { .. } | Self::Gate { .. } => FencingLevel::F5,
        }
    }
}

impl fmt::Display for Fencing {
    /// Formats as `lease_only`, `device_token at holding:100` or `gate at 10.1.0.9:7502`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())?;
        match self {
            Self::DeviceToken { register } => write!(f, " at {register}"),
            Self::Gate { address } => write!(f, " at {address}"),
            _ => Ok(()),
        }
    }
}

keys! {
    FENCE: (Option<Register>, Option<String>) = (None, None);
    /// The first of the two holding registers in which the device compares epochs. Only for Modbus.
    "register" => self.0: register().valid_for(DriverKind::is_modbus),
    /// Instead of `register`: the `host:port` of a gate that compares epochs.
    "gate" => self.1: text(),
}

pub(super) fn fence() -> Kind<Fencing> {
    let keyword = text().map(
        |fencing: &Fencing| Fencing::parse(fencing.as_str()).map(|it| it.to_string()),
        |word| Fencing::parse(&word),
    );
    let parameters = |fencing: &Fencing| match fencing {
        Fencing::DeviceToken { register } => Some((Some(*register), None)),
        Fencing::Gate { address } => Some((None, Some(address.clone()))),
        _ => None,
    };
    keyword
        .format(Format::FenceKeyword)
        .or(
            table(&FENCE).map(parameters, |(register, gate)| match register {
                Some(register) => Some(Fencing::DeviceToken { register }),
                None => Some(Fencing::Gate { address: gate? }),
            }),
        )
}
