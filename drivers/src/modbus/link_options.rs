//! The Modbus options of one address: its framing, its pauses, and the header mismatches that are
//! tolerated in responses.
//!
//! Devices at one address share a line, so the longest of their pauses applies.

use labkeeper_model::site::{DeviceSpec, DriverKind};
use std::time::Duration;

/// The default pause between RTU frames. The standard requires 3.5 characters, which is 4 ms at
/// 9600 baud. Devices that switch the direction of their line driver in software need up to 10 ms.
const RTU_PAUSE: Duration = Duration::from_millis(10);
/// How long gateways typically wait for a unit that does not respond.
const GATEWAY_TIMEOUT: Duration = Duration::from_secs(1);

/// How a protocol data unit is framed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Framing {
    /// A header with a transaction number precedes the protocol data unit.
    #[default]
    Tcp,
    /// The unit identifier precedes the protocol data unit and a checksum follows it, as on a
    /// serial line.
    Rtu,
}

impl Framing {
    /// Returns the framing that a driver uses.
    pub fn of(driver: DriverKind) -> Self {
        if driver == DriverKind::ModbusRtu {
            Self::Rtu
        } else {
            Self::Tcp
        }
    }
}

/// The Modbus options of one address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LinkOptions {
    pub framing: Framing,
    /// The pause between a response and the next request.
    pub pause: Duration,
    /// The pause after connecting.
    pub after_connect: Duration,
    /// The pause after a request that got no valid response, measured from the request.
    pub after_timeout: Duration,
    /// Whether a response may have a different transaction number than its request.
    pub loose_transaction: bool,
    /// Whether a response may have a different unit than its request.
    pub loose_unit: bool,
}

impl From<Framing> for LinkOptions {
    /// Returns the options for a device that follows the standard.
    fn from(framing: Framing) -> Self {
        Self {
            framing,
            pause: if framing == Framing::Rtu {
                RTU_PAUSE
            } else {
                Duration::ZERO
            },
            ..Self::default()
        }
    }
}

impl LinkOptions {
    /// Returns options that suit all of these devices.
    pub(super) fn of<'d>(
        framing: Framing,
        devices: impl Iterator<Item = &'d DeviceSpec> + Clone,
    ) -> Self {
        let longest =
            |time: fn(&DeviceSpec) -> Option<Duration>| devices.clone().filter_map(time).max();
        let units = devices.clone().map(|device| device.unit_id);

        let after_timeout = match framing {
            // An RTU response does not identify its request, so a late one must have arrived before
            // the next request is sent.
            Framing::Rtu => {
                GATEWAY_TIMEOUT.max(longest(|device| Some(device.timeout)).unwrap_or_default() * 2)
            }
            Framing::Tcp if units.clone().min() != units.max() => GATEWAY_TIMEOUT,
            Framing::Tcp => Duration::ZERO,
        };

        Self {
            framing,
            pause: longest(|device| device.modbus.pause).unwrap_or(Self::from(framing).pause),
            after_connect: longest(|device| Some(device.modbus.after_connect)).unwrap_or_default(),
            after_timeout: longest(|device| device.modbus.after_timeout).unwrap_or(after_timeout),
            loose_transaction: devices
                .clone()
                .any(|device| device.modbus.loose_transaction),
            loose_unit: devices.clone().any(|device| device.modbus.loose_unit),
        }
    }
}
