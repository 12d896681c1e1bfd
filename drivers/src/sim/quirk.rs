//! Permanent deviations of a simulated Modbus device from the standard. They are set with `quirk`
//! in the site file.
//!
//! | quirk | the device |
//! |---|---|
//! | `registers_max:32`, `bits_max:64` | refuses larger reads with exception 3 |
//! | `missing:holding:7` | refuses reads that include that address with exception 2 |
//! | `write:single`, `write:multiple`, `no_mask` | supports only functions 5 and 6; only 15 and 16; not 22 |
//! | `mute` | does not respond instead of sending those refusals |
//! | `busy:2` | responds to each write with exception 6 that many times before it accepts it |
//! | `acknowledge` | applies writes, and responds with exception 5 |
//! | `pause:20`, `after_connect:500` | ignores requests for that many milliseconds after the last request; after connecting |
//! | `after_timeout:800` | is behind a gateway that waits that long for a silent unit, and ignores requests meanwhile |
//! | `loose:transaction`, `loose:unit` | responds with a different transaction number; a different unit |
//! | any [`Fault`], like `hang_up:500` | has that fault from the start |

use super::fault::Fault;
use super::pdu::Request;
use crate::modbus::Exception;
use labkeeper_model::site::Register;
use std::time::Duration;

/// The list of all quirks, for the error message about an unknown one.
pub(super) const QUIRKS: &str = "registers_max:N, bits_max:N, missing:TABLE:ADDRESS, write:single, write:multiple, no_mask, mute, busy:N, \
    acknowledge, pause:MS, after_connect:MS, after_timeout:MS, loose:transaction, loose:unit, and every fault, like hang_up:MS";

/// The quirks of one device.
#[derive(Clone, Debug, Default)]
pub(super) struct Quirks {
    registers_max: Option<u16>,
    bits_max: Option<u16>,
    missing: Vec<Register>,
    /// The function codes that the device does not support.
    unsupported_functions: Vec<u8>,
    busy: u32,
    /// The number of busy responses since the last accepted write.
    busy_count: u32,
    is_mute: bool,
    pub(super) acknowledges: bool,
    pub(super) pause: Duration,
    pub(super) after_connect: Duration,
    pub(super) after_timeout: Duration,
    pub(super) wrong_transaction: bool,
    pub(super) wrong_unit: bool,
    pub(super) fault: Option<Fault>,
}

impl Quirks {
    /// Adds a quirk. Returns `None` if it is unknown or invalid.
    pub(super) fn add(&mut self, quirk: &str) -> Option<()> {
        let quirk = quirk.strip_suffix("ms").unwrap_or(quirk);
        let parse_millis = |ms: &str| {
            ms.parse::<u32>()
                .ok()
                .map(|ms| Duration::from_millis(ms.into()))
        };
        match quirk.split_once(':').unwrap_or((quirk, "")) {
            ("registers_max", max) => self.registers_max = Some(max.parse().ok()?),
            ("bits_max", max) => self.bits_max = Some(max.parse().ok()?),
            ("missing", register) => self.missing.push(Register::parse(register)?),
            ("write", "single") => self.unsupported_functions.extend([15, 16, 22]),
            ("write", "multiple") => self.unsupported_functions.extend([5, 6, 22]),
            ("no_mask", "") => self.unsupported_functions.push(22),
            ("mute", "") => self.is_mute = true,
            ("busy", times) => self.busy = times.parse().ok()?,
            ("acknowledge", "") => self.acknowledges = true,
            ("pause", ms) => self.pause = parse_millis(ms)?,
            ("after_connect", ms) => self.after_connect = parse_millis(ms)?,
            ("after_timeout", ms) => self.after_timeout = parse_millis(ms)?,
            ("loose", "transaction") => self.wrong_transaction = true,
            ("loose", "unit") => self.wrong_unit = true,
            _ => self.fault = Some(quirk.parse().ok()?),
        }
        Some(())
    }

    /// Returns the fault that the quirks cause for this request, if there is one.
    pub(super) fn fault_for(&mut self, function: u8, request: &Request) -> Option<Fault> {
        let exception = match *request {
            _ if self.unsupported_functions.contains(&function) => Exception::IllegalFunction,
            Request::Read { first, count, .. } => self.read_exception(first, count)?,
            _ if self.busy_count < self.busy => {
                self.busy_count += 1;
                Exception::ServerDeviceBusy
            }
            _ => {
                self.busy_count = 0;
                return None;
            }
        };
        Some(if self.is_mute {
            Fault::NoAnswer
        } else {
            Fault::Exception {
                code: exception.code(),
            }
        })
    }

    fn read_exception(&self, first: Register, count: u16) -> Option<Exception> {
        let max = if first.table.is_bits() {
            self.bits_max
        } else {
            self.registers_max
        };
        if max.is_some_and(|max| count > max) {
            return Some(Exception::IllegalDataValue);
        }
        let is_requested = |register: &Register| {
            register.table == first.table
                && register
                    .address
                    .checked_sub(first.address)
                    .is_some_and(|offset| offset < count)
        };
        self.missing
            .iter()
            .any(is_requested)
            .then_some(Exception::IllegalDataAddress)
    }
}
