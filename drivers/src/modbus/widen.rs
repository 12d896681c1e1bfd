//! Converts an `f32` to the `f64` that has the same shortest decimal form, so that a device's 20.1
//! reads 20.1.
//!
//! Printing and parsing the number does that for every `f32`, but is the most expensive step in
//! decoding a response. Common magnitudes are therefore rounded with integer arithmetic, which
//! gives the same result.

/// The powers of ten from 10^0 to 10^11.
const POWERS_OF_TEN: [u64; 12] = [
    1,
    10,
    100,
    1_000,
    10_000,
    100_000,
    1_000_000,
    10_000_000,
    100_000_000,
    1_000_000_000,
    10_000_000_000,
    100_000_000_000,
];
/// The most binary places that [`round_to_shortest`] accepts. They need 12 decimal places, and
/// 10^12 is the largest power of ten whose product with a 24-bit significand fits in 64 bits.
const BINARY_PLACES_MAX: u32 = 39;

/// Widens an `f32` through its shortest decimal form.
pub(super) fn widen(single: f32) -> f64 {
    round_to_shortest(single).unwrap_or_else(|| print_and_parse(single))
}

fn print_and_parse(single: f32) -> f64 {
    ryu::Buffer::new()
        .format(single)
        .parse()
        .unwrap_or_else(|_| f64::from(single))
}

/// Returns the shortest decimal that identifies `single`. Returns `None` unless the magnitude is
/// between 2^-16 and 2^23. Also returns `None` if two such decimals are equally near, and for a
/// power of two, whose two neighbours are at different distances.
///
/// A decimal identifies an `f32` if it is within half of the gap to the next `f32`. Take the
/// smallest decimal step that is larger than that gap. At most one of its multiples is near enough,
/// and no other decimal can be shorter. If none is near enough, the nearest multiple of the next
/// smaller step is.
fn round_to_shortest(single: f32) -> Option<f64> {
    let bits = single.to_bits();
    let fraction = u64::from(bits & 0x007f_ffff);
    // The magnitude is `significand` / 2^`places`. The number 150 is the exponent's bias of 127
    // plus the 23 bits of the fraction.
    let significand = fraction | (1 << 23);
    let places = 150_u32.checked_sub((bits >> 23) & 0xff)?;
    if fraction == 0 || !(1..=BINARY_PLACES_MAX).contains(&places) {
        return None;
    }

    let half = 1_u64 << (places - 1);
    // Rounds the magnitude to a multiple of 1 / `power`. Also returns the error, in a unit in which
    // the gap to the next `f32` is `power`.
    let round = |power: u64| {
        let scaled = significand * power;
        let digits = (scaled + half) >> places;
        (digits, (digits << places).abs_diff(scaled))
    };

    // This is the largest power of ten below 2^`places`, because 1233 / 4096 approximates log10(2).
    let coarse = POWERS_OF_TEN[(places * 1233 / 4096) as usize];
    let power = if 2 * round(coarse).1 < coarse {
        coarse
    } else {
        10 * coarse
    };

    let (digits, error) = round(power);
    // Both integers are exact as `f64`, so the division rounds only once, as parsing does.
    (error != half).then(|| (digits as f64 / power as f64).copysign(f64::from(single)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assert_same_as_printed(single: f32) {
        let widened = widen(single);
        let printed = print_and_parse(single);
        assert!(
            widened.to_bits() == printed.to_bits() || single.is_nan(),
            "{single:e} became {widened:e}, not {printed:e}"
        );
    }

    #[test]
    fn common_readings_are_rounded_without_printing() {
        for (single, double) in [
            (20.1_f32, 20.1_f64),
            (-273.15, -273.15),
            (0.001, 0.001),
            (101_325.0, 101_325.0),
            (1.000_000_1, 1.000_000_1),
        ] {
            assert_eq!(round_to_shortest(single), Some(double));
        }
    }

    #[test]
    fn rounding_agrees_with_printing_for_every_exponent() {
        (0..=u32::MAX)
            .step_by(19_997)
            .map(f32::from_bits)
            .for_each(assert_same_as_printed);
        // Fractions with few bits include the powers of two and the ties. Their neighbours include
        // the ends of each exponent's range.
        for bits in (0..=u32::MAX).step_by(1 << 17) {
            [bits.wrapping_sub(1), bits, bits + 1]
                .map(f32::from_bits)
                .into_iter()
                .for_each(assert_same_as_printed);
        }
    }

    #[test]
    #[ignore = "it compares 344 million numbers: `make rounding-test`"]
    fn rounding_agrees_with_printing_for_every_number_in_its_range() {
        ((110_u32 << 23)..(151 << 23))
            .map(f32::from_bits)
            .for_each(assert_same_as_printed);
    }
}
