//! Parses and formats values, timestamps and durations for the command line and JSON.

use super::terminal;
use labkeeper_model::{Timestamp, Value};
use serde_json::json;
use std::time::Duration;

/// Parses a value from the command line: `true` or `false`, an integer, or a real number (including
/// `nan`, which nodes reject as a setpoint). Anything else is text.
pub(crate) fn parse(text: &str) -> Value {
    match text {
        "true" => return Value::Bool(true),
        "false" => return Value::Bool(false),
        _ => {}
    }

    if let Ok(value) = text.parse() {
        return Value::I64(value);
    }
    if let Ok(value) = text.parse() {
        return Value::U64(value);
    }
    text.parse()
        .map_or_else(|_| Value::Text(text.to_owned()), Value::F64)
}

/// Converts a value to its native JSON type. NaN and infinity become null, because JSON cannot
/// represent them.
pub(crate) fn to_json(value: Option<&Value>) -> serde_json::Value {
    match value {
        None => serde_json::Value::Null,
        Some(Value::Bool(v)) => json!(v),
        Some(Value::I64(v)) => json!(v),
        Some(Value::U64(v)) => json!(v),
        Some(Value::F64(v)) => json!(v),
        Some(Value::Text(v)) => json!(v),
    }
}

/// Rounds to six significant digits. It keeps the first decimal of a large number, and the digits
/// that resolve a fifth of `spread`, up to the 15 digits that a float has.
///
/// A number with at most 12 digits is not rounded, because a user or an instrument has sent these
/// digits. Arithmetic leaves more.
fn round_for_display(number: f64, spread: f64) -> f64 {
    let with_digits = |digits: usize| {
        format!("{number:.*e}", digits - 1)
            .parse::<f64>()
            .unwrap_or(number)
    };
    let fits_f32 = number.to_bits().trailing_zeros() >= f64::MANTISSA_DIGITS - f32::MANTISSA_DIGITS;
    if !fits_f32 && with_digits(12).to_bits() == number.to_bits() {
        return number;
    }

    let integer_digits = format!("{:.0}", number.abs()).len();
    let digits = if integer_digits > 15 {
        6
    } else {
        (integer_digits + 1).clamp(6, 15)
    };

    let is_close = |rounded: &f64| (rounded - number).abs() < spread / 10.0;
    (digits..=15)
        .map(with_digits)
        .find(is_close)
        .unwrap_or_else(|| with_digits(digits))
}

/// Formats a number of a series whose values differ by `spread`, which is 0 for a single number.
pub(crate) fn number_to_text(number: f64, spread: f64) -> String {
    let rounded = round_for_display(number, spread);
    let size = rounded.abs();
    if size != 0.0 && !(1e-3..1e9).contains(&size) {
        format!("{rounded:e}")
    } else {
        rounded.to_string()
    }
}

/// Formats a value for display. Very small or large real numbers, such as pressures, get an
/// exponent.
pub(crate) fn to_text(value: Option<&Value>) -> String {
    match value {
        None => "-".to_owned(),
        Some(Value::F64(v)) if v.is_finite() => number_to_text(*v, 0.0),
        Some(other) => other.to_string(),
    }
}

/// Formats a JSON value for display. A real number is rounded as by [`to_text`].
pub(crate) fn json_to_text(value: &serde_json::Value) -> String {
    match value.as_f64() {
        Some(number) if value.is_f64() => number_to_text(number, 0.0),
        _ => value.to_string(),
    }
}

/// Returns the label that a node sent with a value, or the value if there is no label.
pub(crate) fn label_or(label: &str, value: &impl ToString) -> String {
    if label.is_empty() {
        value.to_string()
    } else {
        label.to_owned()
    }
}

/// Formats a timestamp as RFC 3339 in UTC: `2026-03-01T12:00:00.123456789Z`.
pub(crate) fn time(time: Timestamp) -> String {
    // Every 64-bit count of nanoseconds lies between the years 1677 and 2262, which jiff can
    // represent.
    jiff::Timestamp::from_nanosecond(i128::from(time.0))
        .unwrap_or_default()
        .to_string()
}

/// Formats the result of [`time`] with exactly three decimals.
pub(crate) fn to_milliseconds(time: &str) -> String {
    time.parse::<jiff::Timestamp>()
        .map_or_else(|_| time.to_owned(), |time| format!("{time:.3}"))
}

/// Formats the time since `time`, such as `0.3 s`, `12 s`, `5 min`, `2 h` or `3 d`.
pub(crate) fn age(time: Timestamp, now: Timestamp) -> String {
    span(now.saturating_since(time))
}

/// Formats a duration in the same way as [`age`].
pub(crate) fn span(span: Duration) -> String {
    if terminal::is_terminal() && span.as_secs() >= 3_600 {
        return in_two_units(span);
    }

    match span.as_secs_f64() {
        s if s < 10.0 => format!("{s:.1} s"),
        s if s < 120.0 => format!("{s:.0} s"),
        s if s < 7_200.0 => format!("{:.0} min", s / 60.0),
        s if s < 172_800.0 => format!("{:.0} h", s / 3_600.0),
        s => format!("{:.0} d", s / 86_400.0),
    }
}

/// Formats an hour or more as the web UI does, such as `2 h 29 min` or `3 d 4 h`.
fn in_two_units(span: Duration) -> String {
    let minutes = span.as_secs().saturating_add(30) / 60;
    let hours = (minutes + 30) / 60;
    let (large, small) = if minutes < 48 * 60 {
        ((minutes / 60, "h"), (minutes % 60, "min"))
    } else {
        ((hours / 24, "d"), (hours % 24, "h"))
    };

    if small.0 == 0 {
        return format!("{} {}", large.0, large.1);
    }
    format!("{} {} {} {}", large.0, large.1, small.0, small.1)
}

/// Formats a number with a noun that has a regular plural: `1 change`, `2 changes`.
pub(crate) fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_duration_keeps_its_second_unit() {
        let texts = [118, 120, 149, 76 * 60].map(|min| in_two_units(Duration::from_secs(min * 60)));
        assert_eq!(texts, ["1 h 58 min", "2 h", "2 h 29 min", "3 d 4 h"]);
    }

    #[test]
    fn input_parses_as_the_narrowest_type() {
        assert_eq!(parse("true"), Value::Bool(true));
        assert_eq!(parse("-5"), Value::I64(-5));
        assert_eq!(parse("18446744073709551615"), Value::U64(u64::MAX));
        assert_eq!(parse("12.5"), Value::F64(12.5));
        assert_eq!(parse("1e3"), Value::F64(1000.0));
        assert!(
            matches!(parse("nan"), Value::F64(v) if v.is_nan()),
            "nodes reject NaN with their own error code"
        );
        assert_eq!(parse("True"), Value::Text("True".into()));
        assert_eq!(parse("12 bar"), Value::Text("12 bar".into()));
        assert_eq!(parse(""), Value::Text(String::new()));
    }

    #[test]
    fn values_convert_to_native_json_types() {
        let all = [
            Value::Bool(true),
            Value::I64(-1),
            Value::U64(u64::MAX),
            Value::F64(0.5),
            Value::F64(f64::NAN),
            Value::Text("x".into()),
        ];
        let texts: Vec<String> = all.iter().map(|v| to_json(Some(v)).to_string()).collect();
        assert_eq!(
            texts,
            ["true", "-1", "18446744073709551615", "0.5", "null", "\"x\""]
        );
        assert_eq!(to_json(None), serde_json::Value::Null);
    }

    #[test]
    fn real_numbers_are_shown_with_at_least_six_significant_digits() {
        let text = |v: f64| to_text(Some(&Value::F64(v)));
        assert_eq!(text(f64::from(12.3f32)), "12.3");
        assert_eq!(text(3.2e-7), "3.2e-7");
        assert_eq!(
            (text(0.0), text(-0.001), text(1013.25), text(123_456_789.0)),
            (
                "0".into(),
                "-0.001".into(),
                "1013.25".into(),
                "123456789".into()
            )
        );
        assert_eq!(
            [10_000_014.8, 10.000_012, 6_834_682_610.9].map(text),
            ["10000014.8", "10.000012", "6.8346826109e9"]
        );
        assert_eq!(
            [0.1 + 0.2, 1.0 / 3.0, 1e8 / 3.0].map(text),
            ["0.3", "0.333333", "33333333.3"]
        );
        assert_eq!(number_to_text(10.0 / 3.0, 1e-6), "3.3333333");
        assert_eq!(text(f64::NAN), "NaN");
    }

    #[test]
    fn times_are_utc_and_ages_are_short() {
        assert_eq!(
            time(Timestamp(1_772_366_400_123_000_000)),
            "2026-03-01T12:00:00.123Z"
        );
        assert_eq!(
            to_milliseconds("2026-03-01T12:00:00.123456789Z"),
            "2026-03-01T12:00:00.123Z"
        );
        let age_of = |seconds: i64| age(Timestamp(0), Timestamp(seconds * 1_000_000_000));
        assert_eq!(
            [
                age_of(1),
                age_of(60),
                age_of(600),
                age_of(7_200),
                age_of(200_000)
            ],
            ["1.0 s", "60 s", "10 min", "2 h", "2 d"]
        );
        assert_eq!(
            age(Timestamp(5), Timestamp(0)),
            "0.0 s",
            "a future timestamp has age zero"
        );
    }

    #[test]
    fn only_a_count_of_one_is_singular() {
        assert_eq!(
            [0, 1, 2].map(|number| count(number, "change")),
            ["0 changes", "1 change", "2 changes"]
        );
    }
}
