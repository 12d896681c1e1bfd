//! Parses serial line settings in the notation of device manuals: `9600,8E1`. It does not access a
//! port.

use rustix::termios::{ControlModes, InputModes};
use std::str::FromStr;
use std::time::Duration;

/// The supported baud rates, from a teleprinter to the fastest USB adapter.
const BAUD: std::ops::RangeInclusive<u32> = 50..=12_000_000;
/// The inter-frame gap that Modbus requires above 19200 baud, where 3.5 characters would be
/// shorter.
const GAP_MIN: Duration = Duration::from_micros(1_750);

/// The baud rate, character frame and handshake of a serial line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LineSettings {
    pub(super) baud: u32,
    /// The number of bits per character, from the start bit to the last stop bit.
    bits: u32,
    pub(super) control: ControlModes,
    pub(super) input: InputModes,
}

impl LineSettings {
    /// Returns the gap between two frames: 3.5 characters, for example 3.5 x 11 bits / 9600 baud =
    /// 4.0 ms.
    pub(super) fn gap(self) -> Duration {
        (Duration::from_millis(3_500) * self.bits / self.baud).max(GAP_MIN)
    }

    /// Returns the names of the settings that differ from those that a port reports.
    pub(super) fn differences(self, baud: u32, control: ControlModes) -> Vec<&'static str> {
        let differs = |mask: ControlModes| (control & mask) != (self.control & mask);
        let checks = [
            // An adapter reports the rate that its divider gives. A receiver tolerates a difference
            // of 2%.
            ("baud rate", baud.abs_diff(self.baud) > self.baud / 50),
            ("data bits", differs(ControlModes::CSIZE)),
            (
                "parity",
                differs(ControlModes::PARENB | ControlModes::PARODD),
            ),
            ("stop bits", differs(ControlModes::CSTOPB)),
            ("rtscts", differs(ControlModes::CRTSCTS)),
        ];
        checks
            .into_iter()
            .filter_map(|(name, is_different)| is_different.then_some(name))
            .collect()
    }
}

impl FromStr for LineSettings {
    type Err = String;

    /// Parses `9600,8E1`, and the variants in manuals such as `9600 8-E-1` and `9600/8/e/1`.
    fn from_str(text: &str) -> Result<Self, String> {
        let error =
            |problem: &str| format!("{problem}; write it like 9600,8E1 or 115200,8N1,rtscts");
        let text = text.trim().to_ascii_lowercase();
        let mut parts = text.split([',', ' ', '-', '/']);

        let baud = parts
            .next()
            .and_then(|baud| baud.parse().ok())
            .filter(|baud| BAUD.contains(baud));
        let baud =
            baud.ok_or_else(|| error("the baud rate must be a number from 50 to 12000000"))?;

        let mut rest = parts.flat_map(str::chars);
        let (data_bits, data) = match rest.next() {
            Some('7') => (7, ControlModes::CS7),
            Some('8') => (8, ControlModes::CS8),
            _ => return Err(error("data bits must be 7 or 8")),
        };
        let (parity_bits, parity, parity_check) = match rest.next() {
            Some('n') => (0, ControlModes::empty(), InputModes::empty()),
            Some('e') => (1, ControlModes::PARENB, InputModes::INPCK),
            Some('o') => (
                1,
                ControlModes::PARENB | ControlModes::PARODD,
                InputModes::INPCK,
            ),
            _ => return Err(error("the parity must be N, E or O")),
        };
        let (stop_bits, stop) = match rest.next() {
            Some('1') => (1, ControlModes::empty()),
            Some('2') => (2, ControlModes::CSTOPB),
            _ => return Err(error("stop bits must be 1 or 2")),
        };

        let (hardware_flow, software_flow) = match rest.collect::<String>().as_str() {
            "" => (ControlModes::empty(), InputModes::empty()),
            "rtscts" => (ControlModes::CRTSCTS, InputModes::empty()),
            "xonxoff" => (ControlModes::empty(), InputModes::IXON | InputModes::IXOFF),
            _ => return Err(error("the handshake must be rtscts, xonxoff or omitted")),
        };

        Ok(Self {
            baud,
            bits: 1 + data_bits + parity_bits + stop_bits,
            control: data | parity | stop | hardware_flow,
            input: parity_check | software_flow,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_that_a_port_did_not_apply_are_named() {
        let port = ControlModes::CS8 | ControlModes::CREAD;
        assert_eq!(
            line("9600,7O1").differences(9_600, port),
            ["data bits", "parity"]
        );
        assert_eq!(
            line("115200,8N2,rtscts").differences(9_600, port),
            ["baud rate", "stop bits", "rtscts"]
        );
        assert!(line("115200,8N1").differences(115_384, port).is_empty());
    }

    fn line(text: &str) -> LineSettings {
        text.parse().unwrap()
    }

    #[test]
    fn common_notations_are_parsed() {
        for text in ["9600 8-E-1", "9600/8/e/1", " 9600, 8, E, 1 "] {
            assert_eq!(line(text), line("9600,8E1"), "{text}");
        }
        assert_eq!(
            line("9600,8E1").control,
            ControlModes::CS8 | ControlModes::PARENB
        );
        let all = ControlModes::CS7
            | ControlModes::PARENB
            | ControlModes::PARODD
            | ControlModes::CSTOPB
            | ControlModes::CRTSCTS;
        assert_eq!(line("57600,7O2,RTS/CTS").control, all);
        assert_eq!(
            line("300,8N1,xonxoff").input,
            InputModes::IXON | InputModes::IXOFF
        );
    }

    #[test]
    fn errors_name_the_invalid_setting() {
        let cases = [
            ("", "baud"),
            ("0,8N1", "baud"),
            ("9600", "data"),
            ("9600,8é1", "parity"),
            ("9600,8N3", "stop"),
            ("9600,8N1,dtr", "handshake"),
        ];
        for (text, part) in cases {
            assert!(
                text.parse::<LineSettings>().unwrap_err().contains(part),
                "{text}"
            );
        }
    }

    #[test]
    fn frames_are_three_and_a_half_characters_apart() {
        assert_eq!(
            ["9600,8E1", "19200,8E1", "38400,8E1"].map(|text| line(text).gap().as_micros()),
            [4_010, 2_005, 1_750]
        );
    }
}
