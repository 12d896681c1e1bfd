//! Rounds the measured values in a message for its reader. The stored arguments keep every digit.

use std::borrow::Cow;

/// The parameters that hold a measured or computed value, each with the id of its message.
const PARAMETERS: [(&str, &str); 4] = [
    ("at_position", "position"),
    ("reading", "actual"),
    ("adopted", "after"),
    ("reconciled_tag", "actual"),
];
/// Arithmetic leaves noise beyond this many digits.
const READING_DIGITS: usize = 12;
/// A move stops at an arbitrary point, so its position needs only the digits of a 32-bit float.
const POSITION_DIGITS: usize = 7;

/// Returns the argument of a parameter as users read it.
pub(super) fn readable<'a>(id: &str, parameter: &str, argument: &'a str) -> Cow<'a, str> {
    if !PARAMETERS.contains(&(id, parameter)) {
        return Cow::Borrowed(argument);
    }

    let digits_max = if id == "at_position" {
        POSITION_DIGITS
    } else {
        READING_DIGITS
    };
    rounded(argument, digits_max).map_or(Cow::Borrowed(argument), Cow::Owned)
}

/// Returns `None` for a text that is not a number with too many digits. The digits before the point
/// are always kept.
fn rounded(text: &str, digits_max: usize) -> Option<String> {
    let number: f64 = text.parse().ok()?;
    let (whole, fraction) = text.trim_start_matches('-').split_once('.')?;
    let digits = format!("{whole}{fraction}");
    if digits.trim_start_matches('0').len() <= digits_max {
        return None;
    }

    // Most instruments send 32-bit floats, which gain digits when they are widened.
    let narrow: f32 = text.parse().ok()?;
    let was_widened = f64::from(narrow) == number;
    if was_widened && digits_max == READING_DIGITS {
        return Some(narrow.to_string());
    }

    let precision = digits_max.max(whole.len()) - 1;
    let rounded: f64 = format!("{number:.precision$e}").parse().ok()?;
    Some(rounded.to_string())
}

#[cfg(test)]
mod tests {
    use crate::message::Wording;
    use crate::{Message, msg};

    #[test]
    fn reading_loses_its_noise_and_keeps_its_digits() {
        for (reading, expected) in [
            ("193.41448900000002", "193.414489"),
            ("0.10000000149011612", "0.1"),
            ("10000000.125", "10000000.125"),
        ] {
            assert_eq!(super::readable("reading", "actual", reading), expected);
        }
    }

    #[test]
    fn position_is_read_rounded_and_stored_whole() {
        for (position, expected) in [
            ("12.027110021999999", "12.02711"),
            ("-0.30000000000000004", "-0.3"),
            ("10000000123.456789", "10000000123"),
            ("6.08279415", "6.082794"),
            ("18446744073709551615", "18446744073709551615"),
            ("true", "true"),
        ] {
            let message = msg!(ramp_stopped, msg!(at_position, position));
            let restored = Message::from_stored(message.as_stored().to_owned(), true);

            assert_eq!(message.as_str(), format!("stopped at {expected}"));
            assert_eq!(restored, message);
            for wording in [Wording::Pinned, Wording::Level3] {
                assert!(message.worded(wording).ends_with(position));
            }
        }
    }
}
