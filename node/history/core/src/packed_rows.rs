//! The samples of one tag in a chunk, packed to save memory. The format is never stored or sent, so
//! it may change.
//!
//! ```text
//!   time difference, varint | quality byte | flags and shift | shifted XOR of the number, varint | text length, varint | text
//! ```
//!
//! Each sample is encoded relative to the previous one. The XOR of two similar numbers starts with
//! zero bits, and for integers and 32-bit floats it also ends with zero bits. Neither are stored. A
//! number that is read once a second takes 5 to 14 bytes.

use crate::rows::Rows;
use crate::stored_value::{QualityByte, StoredValue};
use std::collections::BTreeSet;

/// The flag for a sample with a text. The other bits of its byte hold the shift, which is less
/// than 64.
const HAS_TEXT: u8 = 128;

/// An append-only sequence of samples.
#[derive(Clone, Debug, Default)]
pub(crate) struct PackedRows {
    bytes: Vec<u8>,
    count: usize,
    last_ms: i64,
    /// The bits of the last sample's number.
    last_bits: u64,
    /// The earliest and the latest time. Both are 0 while there is no sample.
    range_ms: (i64, i64),
}

impl PackedRows {
    pub(crate) fn push(&mut self, time_ms: i64, stored: &StoredValue) {
        let bits = stored.number.to_bits();
        let changed = bits ^ self.last_bits;
        let shift = u8::try_from(changed.trailing_zeros() % u64::BITS).unwrap_or(0);

        // A negative difference takes ten bytes. It occurs only after a clock was set back.
        push_varint(
            &mut self.bytes,
            time_ms.wrapping_sub(self.last_ms).cast_unsigned(),
        );
        self.bytes.push(stored.quality_byte.0);
        self.bytes.push(if stored.text.is_some() {
            shift | HAS_TEXT
        } else {
            shift
        });
        push_varint(&mut self.bytes, changed >> shift);
        if let Some(text) = &stored.text {
            push_varint(&mut self.bytes, text.len() as u64);
            self.bytes.extend_from_slice(text.as_bytes());
        }

        let (from_ms, to_ms) = if self.count == 0 {
            (time_ms, time_ms)
        } else {
            self.range_ms
        };
        self.range_ms = (from_ms.min(time_ms), to_ms.max(time_ms));
        self.count += 1;
        self.last_ms = time_ms;
        self.last_bits = bits;
    }

    /// Returns the rows that [`Rows::push`] builds from the same samples.
    pub(crate) fn unpack(&self) -> Rows {
        let mut rows = Rows::default();
        rows.time_ms.reserve_exact(self.count);
        rows.value.reserve_exact(self.count);
        rows.quality_byte.reserve_exact(self.count);

        let mut reader = Reader {
            bytes: &self.bytes,
            position: 0,
        };
        let mut time_ms = 0_i64;
        let mut bits = 0_u64;
        for _ in 0..self.count {
            time_ms = time_ms.wrapping_add(reader.varint().cast_signed());
            let quality_byte = QualityByte(reader.byte());
            let flags = reader.byte();
            bits ^= reader.varint() << (flags & !HAS_TEXT);
            let text = if flags & HAS_TEXT == 0 {
                None
            } else {
                Some(reader.text())
            };

            rows.push(
                time_ms,
                StoredValue {
                    number: f64::from_bits(bits),
                    quality_byte,
                    text,
                },
            );
        }

        rows
    }

    /// Returns whether a sample has one of the given times. The samples are unpacked only if one of
    /// the times is within their range.
    pub(crate) fn has_any_time(&self, times_ms: &BTreeSet<i64>) -> bool {
        let (from_ms, to_ms) = self.range_ms;
        times_ms.range(from_ms..=to_ms).next().is_some()
            && self
                .unpack()
                .time_ms
                .iter()
                .any(|time_ms| times_ms.contains(time_ms))
    }

    pub(crate) const fn last_ms(&self) -> i64 {
        self.last_ms
    }

    /// Releases spare capacity.
    pub(crate) fn shrink_to_fit(&mut self) {
        self.bytes.shrink_to_fit();
    }
}

/// Appends a number in groups of seven bits, lowest first. The top bit of a byte is set if another
/// byte follows.
fn push_varint(bytes: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        bytes.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    bytes.push(number.to_le_bytes()[0]);
}

/// Reads the bytes that [`PackedRows::push`] wrote. They are private to this module, so they are
/// always complete.
struct Reader<'b> {
    bytes: &'b [u8],
    position: usize,
}

impl Reader<'_> {
    fn byte(&mut self) -> u8 {
        self.position += 1;
        self.bytes[self.position - 1]
    }

    fn varint(&mut self) -> u64 {
        let mut number = 0_u64;
        let mut shift = 0_u32;
        loop {
            let byte = self.byte();
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return number;
            }
            shift += 7;
        }
    }

    fn text(&mut self) -> String {
        let length = usize::try_from(self.varint()).expect("the length was a usize");
        self.position += length;
        String::from_utf8_lossy(&self.bytes[self.position - length..self.position]).into_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn number(number: f64) -> StoredValue {
        StoredValue::from_columns(Some(number), None, 1)
    }

    #[test]
    fn unpacking_restores_every_bit() {
        let times = [
            0,
            1_000,
            1_000,
            999,
            i64::MAX,
            i64::MIN,
            -1,
            1_790_000_000_000,
        ];
        let numbers = [
            0.0,
            -0.0,
            1.0,
            0.1,
            f64::MAX,
            f64::from_bits(1),
            f64::from_bits(u64::MAX),
            f64::NEG_INFINITY,
        ]
        .map(number);
        let texts = [None, Some(String::new()), Some("\u{b5}".repeat(100))]
            .map(|text| StoredValue::from_columns(None, text, 5));
        let mut packed = PackedRows::default();
        let mut expected = Rows::default();
        // There are 8 times and 11 values, so each time occurs with each value.
        for (time_ms, stored) in times
            .into_iter()
            .cycle()
            .zip(numbers.iter().chain(&texts).cycle())
            .take(88)
        {
            packed.push(time_ms, stored);
            expected.push(time_ms, stored.clone());
        }
        // The numbers are compared as bits, because some are NaN.
        let columns = |rows: Rows| {
            (
                rows.time_ms,
                rows.value.into_iter().map(f64::to_bits).collect::<Vec<_>>(),
                rows.quality_byte,
                rows.text,
            )
        };
        assert_eq!(columns(packed.unpack()), columns(expected));
    }

    #[test]
    fn counter_takes_about_five_bytes_per_sample() {
        let mut packed = PackedRows::default();
        for second in 0..600_i32 {
            packed.push(
                i64::from(second) * 1_000,
                &number(f64::from(1_000_000 + second)),
            );
        }
        assert!(packed.bytes.len() < 600 * 6, "{} bytes", packed.bytes.len());
    }

    #[test]
    fn only_the_times_of_samples_are_found() {
        let mut packed = PackedRows::default();
        for time_ms in [20, 10, 30] {
            packed.push(time_ms, &number(1.0));
        }
        let found = [5, 10, 15, 20, 30, 35]
            .map(|time_ms| packed.has_any_time(&BTreeSet::from([0, time_ms])));
        assert_eq!(found, [false, true, false, true, true, false]);
    }
}
