//! Computes and verifies the checksum at the end of a line. Does no I/O.

use crc::Crc;
use labkeeper_model::site::LineChecksum;

const CRC8_SMBUS: Crc<u8> = Crc::<u8>::new(&crc::CRC_8_SMBUS);
const CRC8_MAXIM: Crc<u8> = Crc::<u8>::new(&crc::CRC_8_MAXIM_DOW);
const CRC16_MODBUS: Crc<u16> = Crc::<u16>::new(&crc::CRC_16_MODBUS);
const CRC16_XMODEM: Crc<u16> = Crc::<u16>::new(&crc::CRC_16_XMODEM);
const CRC16_CCITT_FALSE: Crc<u16> = Crc::<u16>::new(&crc::CRC_16_IBM_3740);

/// An algorithm, by the width of its result.
#[derive(Clone, Copy, Debug)]
enum Algorithm {
    Bits8(fn(&[u8]) -> u8),
    Bits16(fn(&[u8]) -> u16),
}

const ALGORITHMS: [(&str, Algorithm); 8] = [
    ("sum", Algorithm::Bits8(sum)),
    ("lrc", Algorithm::Bits8(|data| sum(data).wrapping_neg())),
    (
        "xor",
        Algorithm::Bits8(|data| data.iter().fold(0, |xor: u8, byte| xor ^ byte)),
    ),
    (
        "crc8-smbus",
        Algorithm::Bits8(|data| CRC8_SMBUS.checksum(data)),
    ),
    (
        "crc8-maxim",
        Algorithm::Bits8(|data| CRC8_MAXIM.checksum(data)),
    ),
    (
        "crc16-modbus",
        Algorithm::Bits16(|data| CRC16_MODBUS.checksum(data)),
    ),
    (
        "crc16-xmodem",
        Algorithm::Bits16(|data| CRC16_XMODEM.checksum(data)),
    ),
    (
        "crc16-ccitt-false",
        Algorithm::Bits16(|data| CRC16_CCITT_FALSE.checksum(data)),
    ),
];

fn sum(data: &[u8]) -> u8 {
    data.iter().fold(0, |sum: u8, byte| sum.wrapping_add(*byte))
}

/// A validated checksum configuration.
#[derive(Clone, Debug)]
pub struct Checksum {
    algorithm: Algorithm,
    spec: LineChecksum,
}

impl Checksum {
    /// Looks up the configured algorithm. The error is a message for users.
    pub(super) fn new(spec: &LineChecksum) -> Result<Self, String> {
        let found = ALGORITHMS.iter().find(|(name, _)| *name == spec.algorithm);
        found
            .map(|(_, algorithm)| Self {
                algorithm: *algorithm,
                spec: spec.clone(),
            })
            .ok_or_else(|| {
                format!(
                    "{:?} is not a known checksum; choose one of {}",
                    spec.algorithm,
                    ALGORITHMS.map(|(name, _)| name).join(", ")
                )
            })
    }

    /// Returns the separator and the checksum that follow `data`. Their length does not depend on
    /// the data.
    pub(super) fn suffix(&self, data: &[u8]) -> String {
        let LineChecksum {
            is_decimal,
            separator,
            skip,
            ..
        } = &self.spec;

        let covered = data.get(*skip as usize..).unwrap_or_default();
        match (self.algorithm, *is_decimal) {
            (Algorithm::Bits8(compute), false) => format!("{separator}{:02X}", compute(covered)),
            (Algorithm::Bits8(compute), true) => format!("{separator}{:03}", compute(covered)),
            (Algorithm::Bits16(compute), false) => format!("{separator}{:04X}", compute(covered)),
            (Algorithm::Bits16(compute), true) => format!("{separator}{:05}", compute(covered)),
        }
    }

    /// Returns a line without its checksum, or `None` if the checksum is missing or wrong.
    pub(super) fn strip<'a>(&self, line: &'a [u8]) -> Option<&'a [u8]> {
        let (data, suffix) = line.split_at(line.len().checked_sub(self.suffix(&[]).len())?);
        suffix
            .eq_ignore_ascii_case(self.suffix(data).as_bytes())
            .then_some(data)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    fn checksum(algorithm: &str, is_decimal: bool, separator: &str, skip: u32) -> Checksum {
        Checksum::new(&LineChecksum {
            algorithm: algorithm.into(),
            is_decimal,
            separator: separator.into(),
            skip,
        })
        .unwrap()
    }

    #[test]
    fn algorithms_give_their_standard_check_values() {
        let values = ALGORITHMS.map(|(name, _)| checksum(name, false, "", 0).suffix(b"123456789"));
        assert_eq!(
            values,
            ["DD", "23", "31", "F4", "A1", "4B37", "31C3", "29B1"]
        );
        assert_eq!(checksum("sum", true, "", 0).suffix(b"0010074002=?"), "106");
        assert_eq!(
            checksum("xor", false, "*", 1).strip(b"$AK*0a"),
            Some(&b"$AK"[..])
        );
        assert!(
            Checksum::new(&LineChecksum::default())
                .unwrap_err()
                .contains("choose one of sum, lrc, xor")
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn line_is_accepted_intact_and_rejected_with_one_changed_byte(
            data in prop::collection::vec(any::<u8>(), 1..40),
            algorithm in 0..ALGORITHMS.len(),
            is_decimal in any::<bool>(),
            at in any::<prop::sample::Index>(),
            flipped in 1..=u8::MAX,
        ) {
            let checksum = checksum(ALGORITHMS[algorithm].0, is_decimal, "*", 0);
            let mut line = data.clone();
            line.extend(checksum.suffix(&data).bytes());
            prop_assert_eq!(checksum.strip(&line), Some(&data[..]));
            prop_assert_eq!(checksum.strip(&line[..2]), None);
            line[at.index(data.len())] ^= flipped;
            prop_assert_eq!(checksum.strip(&line), None);
        }
    }
}
