//! Reads and writes integers as hexadecimal digits without a prefix. Does no I/O.
//!
//! A negative number is the two's complement in the width of the tag's type: -200 is `FF38` as an
//! `i16`.

use labkeeper_model::site::ValueType;

/// Returns the number of digits of a signed type, and `None` for other types.
pub(super) const fn signed_digits(kind: ValueType) -> Option<u8> {
    match kind {
        ValueType::I16 => Some(4),
        ValueType::I32 => Some(8),
        ValueType::I64 => Some(16),
        _ => None,
    }
}

/// Returns the number of values of a type with this many digits.
fn modulus(digits: u8) -> i128 {
    16_i128.pow(digits.into())
}

/// Parses a number. The caller checks that the type can hold it.
pub(super) fn parse(kind: ValueType, text: &str) -> Option<i128> {
    let text = text.to_ascii_uppercase();
    let digits = text
        .strip_prefix("0X")
        .or_else(|| text.strip_prefix("#H"))
        .unwrap_or(&text);
    let number = i128::from_str_radix(digits, 16).ok()?;

    // Only the type's own width shows where the sign is. `0000FF38` and `+FF38` are positive.
    if let Some(width) = signed_digits(kind)
        && digits.len() == usize::from(width)
        && number >= modulus(width) / 2
    {
        return Some(number - modulus(width));
    }

    Some(number)
}

/// Formats a number that the type can hold, in upper case and padded with zeros to `width`.
pub(super) fn format(kind: ValueType, number: i128, width: usize) -> String {
    let bits = match signed_digits(kind) {
        Some(digits) => number.rem_euclid(modulus(digits)),
        None => number,
    };
    format!("{bits:0width$X}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use ValueType::{I16, I32, I64, U16, U64};
    use proptest::prelude::*;

    #[test]
    fn sign_is_the_top_bit_of_the_type() {
        for (kind, text, number) in [
            (I16, "0800", 2048),
            (I16, "ff38", -200),
            (I16, "0xFF38", -200),
            (I16, "8000", -32768),
            (I16, "FF", 255),
            (I16, "-1A", -26),
            (I16, "0000FF38", 65336),
            (U16, "FF38", 65336),
            (I32, "FFFFFF38", -200),
        ] {
            assert_eq!(parse(kind, text), Some(number), "{text}");
        }
        for text in ["", "****", "1.5", "0x"] {
            assert_eq!(parse(I16, text), None, "{text}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn numbers_round_trip(short: i16, medium: i32, long: i64, unsigned: u64) {
            let numbers: [i128; 4] = [short.into(), medium.into(), long.into(), unsigned.into()];
            for (kind, number) in [I16, I32, I64, U64].into_iter().zip(numbers) {
                prop_assert_eq!(parse(kind, &format(kind, number, 0)), Some(number));
            }
        }
    }
}
