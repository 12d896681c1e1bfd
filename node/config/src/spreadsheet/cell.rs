//! Converts single values between the site file and CSV cells.
//!
//! An empty cell corresponds to an omitted key. Text that a spreadsheet would treat as a formula is
//! prefixed with an apostrophe. Text that already starts with an apostrophe gets the prefix too, so
//! a leading apostrophe is always an escape.

use crate::site::write::duration;
use crate::values::InvalidValue;
use labkeeper_model::csv_escape::escape_cell;
use labkeeper_model::site::{SafeRamp, ValueType};
use std::time::Duration;
use toml_edit::Value;

/// The longest accepted duration, about 30 years. The limits of each key are checked later, with
/// the whole site.
const DURATION_MAX: Duration = Duration::from_secs(1_000_000_000);
/// The prefix before the name of an action's counter tag. Names cannot contain a colon.
const PROBE_PREFIX: &str = "probe:";
/// Separates the counter tag's name from the action's `within`, as in `probe:starts within 5s`.
/// Names cannot contain a space.
const WITHIN_SEPARATOR: &str = " within ";

/// The minus sign U+2212, which numbers have if they were copied from a PDF file.
pub(crate) const UNICODE_MINUS: char = '\u{2212}';
/// The characters that can start a negative number.
pub(super) const MINUS_SIGNS: [char; 2] = ['-', UNICODE_MINUS];

/// The type of a column's cells.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CellType {
    /// Any text.
    Text,
    /// A name, a path or a keyword. These never start like a formula and have no surrounding
    /// spaces. A name with options is a table in TOML syntax.
    Identifier,
    /// A float. For a scale, it may also be the table that names the exponent register.
    Number,
    /// A float, or `immediate`.
    Rate,
    /// A duration in seconds, or `false` for a key that can be turned off.
    Seconds,
    /// `true` or empty.
    Flag,
    /// A value of the type of the row's tag.
    Value,
    /// `true`, or `probe:` and the counter tag, optionally followed by ` within ` and a duration.
    /// An action with other keys is a table in TOML syntax.
    Action,
    /// A list, a table or a value that can have several types, in TOML syntax.
    Toml,
}

/// The decimal separator of a file's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DecimalSeparator {
    /// A decimal point, as in a site file.
    Point,
    /// A decimal comma, as spreadsheets write it in many locales.
    Comma,
}

impl DecimalSeparator {
    /// Returns `Comma` if any number clearly uses a decimal comma. `0,5` does, but `1,000` may be a
    /// thousand.
    pub(crate) fn detect<'c>(mut numbers: impl Iterator<Item = &'c str>) -> Self {
        let has_decimal_comma = |number: &str| {
            let mantissa = number.split(['e', 'E']).next().unwrap_or(number);
            let parts = mantissa
                .trim()
                .trim_start_matches(MINUS_SIGNS)
                .trim_start_matches('+')
                .split_once(',');
            let are_digits =
                |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
            parts.is_some_and(|(integer_part, rest)| are_digits(integer_part) && are_digits(rest))
                && !may_be_thousands(number, ',')
        };

        if numbers.any(has_decimal_comma) {
            Self::Comma
        } else {
            Self::Point
        }
    }
}

/// Checks whether `separator` could be a thousands separator, as in `1.000` or `12.500.000`.
pub(super) fn may_be_thousands(number: &str, separator: char) -> bool {
    let mut groups = number
        .trim()
        .trim_start_matches(MINUS_SIGNS)
        .trim_start_matches('+')
        .split(separator);

    let first = groups.next().unwrap_or("");
    let is_leading_group = (1..=3).contains(&first.len()) && !first.starts_with('0');
    let mut rest = groups.peekable();
    is_leading_group
        && rest.peek().is_some()
        && rest.all(|group| group.len() == 3 && group.bytes().all(|byte| byte.is_ascii_digit()))
}

/// Formats a TOML value as a cell.
pub(super) fn encode(kind: CellType, value: &Value) -> String {
    match (kind, value) {
        (CellType::Seconds, Value::String(text)) => match humantime::parse_duration(text.value()) {
            Ok(time) => time.as_secs_f64().to_string(),
            Err(_) => text.value().clone(),
        },
        (CellType::Toml, other) => escape_cell(other.to_string().trim()),
        (CellType::Text | CellType::Value, Value::String(text)) => escape_cell(text.value()),
        (CellType::Action, Value::InlineTable(table))
            if table
                .iter()
                .any(|(key, _)| !["probe", "within"].contains(&key)) =>
        {
            encode(CellType::Toml, value)
        }
        (CellType::Action, Value::InlineTable(table)) => {
            let within = table
                .get("within")
                .and_then(Value::as_str)
                .map(|within| format!("{WITHIN_SEPARATOR}{within}"))
                .unwrap_or_default();
            format!(
                "{PROBE_PREFIX}{}{within}",
                table
                    .get("probe")
                    .and_then(Value::as_str)
                    .unwrap_or_default()
            )
        }
        (_, Value::String(text)) => text.value().clone(),
        (_, Value::Integer(integer)) => integer.value().to_string(),
        (_, Value::Float(number)) => number.value().to_string(),
        (_, Value::Boolean(flag)) => flag.value().to_string(),
        (_, other) => other.to_string(),
    }
}

/// Parses a cell into a TOML value. Returns `None` if the cell is empty. `value_type` is the type
/// of the row's tag.
pub(super) fn decode(
    kind: CellType,
    cell: &str,
    value_type: ValueType,
    decimals: DecimalSeparator,
) -> Result<Option<Value>, InvalidValue> {
    let trimmed = cell.trim();
    let is_text = kind == CellType::Text
        || (kind == CellType::Value && matches!(value_type, ValueType::Text(_)));
    if cell.is_empty() || (trimmed.is_empty() && !is_text) {
        return Ok(None);
    }

    match kind {
        CellType::Text => Ok(Some(unescape(cell).into())),
        CellType::Toml => parse_toml(trimmed).map(Some),
        CellType::Identifier | CellType::Number | CellType::Action if trimmed.starts_with('{') => {
            parse_toml(trimmed).map(Some)
        }
        CellType::Identifier => Ok(Some(trimmed.into())),
        CellType::Rate if trimmed.eq_ignore_ascii_case(SafeRamp::IMMEDIATE) => {
            Ok(Some(SafeRamp::IMMEDIATE.into()))
        }
        CellType::Rate if trimmed.starts_with(char::is_alphabetic) => number(trimmed, decimals)
            .map(|number| Some(number.into()))
            .map_err(|error| error.with_remedy("write a number, or immediate")),
        CellType::Number | CellType::Rate => {
            number(trimmed, decimals).map(|number| Some(number.into()))
        }
        CellType::Seconds if trimmed.eq_ignore_ascii_case("false") => Ok(Some(false.into())),
        CellType::Seconds => {
            parse_seconds(trimmed, decimals).map(|time| Some(duration(time).into()))
        }
        CellType::Flag => flag(trimmed).map(|flag| flag.then(|| true.into())),
        CellType::Value => tag_value(cell, value_type, decimals).map(Some),
        CellType::Action => match trimmed.strip_prefix(PROBE_PREFIX) {
            Some(rest) => Ok(Some(Value::InlineTable(
                ["probe", "within"]
                    .into_iter()
                    .zip(rest.splitn(2, WITHIN_SEPARATOR).map(str::trim))
                    .collect(),
            ))),
            None => flag(trimmed).map(|flag| flag.then(|| true.into())),
        },
    }
}

fn parse_toml(trimmed: &str) -> Result<Value, InvalidValue> {
    let remedy = "write it as in the site file, like { 0 = \"off\" }, [0x7FFF], 2 or \"^OK\"";
    let value = unescape(trimmed)
        .parse()
        .or_else(|_| flag(trimmed).map(Value::from));
    value.map_err(|_| InvalidValue::new(format!("{trimmed:?} is not a TOML value"), remedy))
}

/// Removes the escaping apostrophe, and converts CRLF to LF. Cells use the line endings of the
/// spreadsheet's platform, but site files use LF.
pub(crate) fn unescape(cell: &str) -> String {
    cell.strip_prefix('\'')
        .unwrap_or(cell)
        .replace("\r\n", "\n")
}

pub(crate) fn number(trimmed: &str, decimals: DecimalSeparator) -> Result<f64, InvalidValue> {
    let invalid =
        |message: &str, remedy: &str| InvalidValue::new(format!("{trimmed:?} {message}"), remedy);
    if let (Some(comma), Some(point)) = (trimmed.rfind(','), trimmed.rfind('.')) {
        // The last separator is the decimal separator.
        let ungrouped = trimmed.replace(if comma < point { ',' } else { '.' }, "");
        return Err(invalid(
            "has a comma and a point",
            &format!("remove the thousands separators: {ungrouped}"),
        ));
    }

    if decimals == DecimalSeparator::Point && trimmed.contains(',') {
        let remedy = "write it like 1000.5, with a decimal point and no thousands separator (set the spreadsheet's locale to English)";
        return Err(invalid("has a comma", remedy));
    }
    if decimals == DecimalSeparator::Comma && may_be_thousands(trimmed, '.') {
        let remedy = "remove the point, or use a decimal comma like the other numbers in this file";
        return Err(invalid(
            "has a point that may be a thousands or a decimal separator",
            remedy,
        ));
    }

    let number: Option<f64> = trimmed
        .replace(',', ".")
        .replace(UNICODE_MINUS, "-")
        .parse()
        .ok()
        .filter(|number: &f64| number.is_finite());
    number.ok_or_else(|| invalid("is not a number", "write it like 0.5, without a unit"))
}

fn parse_seconds(trimmed: &str, decimals: DecimalSeparator) -> Result<Duration, InvalidValue> {
    let invalid = |message: &str| {
        InvalidValue::new(
            format!("{trimmed:?} {message}"),
            "give seconds, like 90 or 0.5",
        )
    };

    let time = Duration::try_from_secs_f64(number(trimmed, decimals)?)
        .ok()
        .filter(|time| *time <= DURATION_MAX);
    let time = time.ok_or_else(|| invalid("is not a valid duration"))?;
    if time.subsec_nanos() % 1_000_000 == 0 {
        Ok(time)
    } else {
        Err(invalid("is finer than a millisecond"))
    }
}

/// Parses a boolean. Spreadsheets localize TRUE and FALSE, and some users write 1 and 0.
pub(crate) fn flag(trimmed: &str) -> Result<bool, InvalidValue> {
    match trimmed.to_ascii_lowercase().as_str() {
        "true" | "1" | "wahr" | "vrai" | "verdadero" | "vero" => Ok(true),
        "false" | "0" | "falsch" | "faux" | "falso" => Ok(false),
        _ => Err(InvalidValue::new(
            format!("{trimmed:?} is neither true nor false"),
            "write true, or leave the cell empty",
        )),
    }
}

fn tag_value(
    cell: &str,
    value_type: ValueType,
    decimals: DecimalSeparator,
) -> Result<Value, InvalidValue> {
    let trimmed = cell.trim();
    match value_type {
        ValueType::Bool => flag(trimmed).map(Value::from),
        ValueType::Text(_) => Ok(unescape(cell).into()),
        // Parse as an integer first, because an `f64` cannot represent all integers above 2^53.
        kind if kind.is_integer() => match trimmed.replace(UNICODE_MINUS, "-").parse::<i64>() {
            Ok(integer) => Ok(integer.into()),
            Err(_) => number(trimmed, decimals).map(Value::from),
        },
        _ => number(trimmed, decimals).map(Value::from),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode_error(kind: CellType, cell: &str) -> String {
        decode(kind, cell, ValueType::F32, DecimalSeparator::Point)
            .map(drop)
            .expect_err(cell)
            .message
    }

    #[test]
    fn rate_is_a_number_or_immediate() {
        for (cell, expected) in [("0,5", "0.5"), ("Immediate", "immediate")] {
            let value = decode(
                CellType::Rate,
                cell,
                ValueType::F32,
                DecimalSeparator::Comma,
            )
            .expect("a rate")
            .expect("not empty");
            assert_eq!(encode(CellType::Rate, &value), expected);
        }
    }

    #[test]
    fn formula_like_text_is_escaped_and_round_trips() {
        for text in [
            "=1+1", "+a", "-a", "@sum", "\tx", "'", "''=", "plain", "a\nb", " spaced ",
        ] {
            let cell = encode(CellType::Text, &text.into());
            assert!(
                !cell.starts_with(['=', '+', '-', '@', '\t', '\r']),
                "{cell:?}"
            );
            let back = decode(
                CellType::Text,
                &cell,
                ValueType::F32,
                DecimalSeparator::Point,
            )
            .expect("a text")
            .expect("not empty");
            assert_eq!(back.as_str(), Some(text));
        }
        assert_eq!(
            encode(CellType::Number, &(-0.5).into()),
            "-0.5",
            "a negative number is not escaped"
        );
    }

    #[test]
    fn numbers_need_a_decimal_point_and_no_unit() {
        for (cell, message) in [
            ("0,5", "\"0,5\" has a comma"),
            ("1,000", "\"1,000\" has a comma"),
            ("5 K", "\"5 K\" is not a number"),
        ] {
            assert_eq!(decode_error(CellType::Number, cell), message);
        }
        for cell in ["NaN", "inf", "1e999", "0x10", "--1"] {
            assert!(
                decode_error(CellType::Number, cell).ends_with("is not a number"),
                "{cell}"
            );
        }
        assert_eq!(
            decode(
                CellType::Number,
                " 1e3 ",
                ValueType::F32,
                DecimalSeparator::Point
            )
            .expect("a number")
            .and_then(|v| v.as_float()),
            Some(1000.0)
        );
    }

    #[test]
    fn decimal_comma_is_detected_from_one_unambiguous_number() {
        let decimals = |numbers: &[&str]| DecimalSeparator::detect(numbers.iter().copied());
        for unambiguous in ["0,5", "-31,25", "1234,567", "0,125", "5,0"] {
            assert_eq!(
                decimals(&["1", "", unambiguous]),
                DecimalSeparator::Comma,
                "{unambiguous}"
            );
        }
        assert_eq!(
            decimals(&[
                "1,000",
                "-12,500,000",
                "0.5",
                "a,b",
                ",5",
                "5,",
                "1,2,3",
                "1.000,5"
            ]),
            DecimalSeparator::Point
        );
        let comma = |cell| {
            decode(
                CellType::Number,
                cell,
                ValueType::F32,
                DecimalSeparator::Comma,
            )
            .map(|value| value.and_then(|value| value.as_float()))
        };
        assert_eq!(
            [comma("0,5"), comma("-0.5"), comma("1,000"), comma("0.125")],
            [
                Ok(Some(0.5)),
                Ok(Some(-0.5)),
                Ok(Some(1.0)),
                Ok(Some(0.125))
            ]
        );
        for ambiguous in ["1.000", "-12.500", "1.234,5", "1,234.5", "1,2,3"] {
            assert!(comma(ambiguous).is_err(), "{ambiguous}");
        }
        // The number that the remedy suggests must be accepted.
        for (both, suggested) in [("1.021,3", "1021,3"), ("-1,234,567.5", "-1234567.5")] {
            let remedy = number(both, DecimalSeparator::Comma)
                .expect_err(both)
                .remedy;
            assert!(
                remedy.ends_with(&format!(": {suggested}"))
                    && number(suggested, decimals(&[suggested])).is_ok(),
                "{remedy}"
            );
        }
    }

    #[test]
    fn unicode_minus_sign_is_accepted() {
        for (cell, expected) in [
            ("\u{2212}40", -40.0),
            ("\u{2212}0,5", -0.5),
            ("1,25E\u{2212}2", 0.0125),
        ] {
            assert_eq!(
                number(cell, DecimalSeparator::detect(std::iter::once(cell))),
                Ok(expected),
                "{cell}"
            );
        }
        assert!(
            number("\u{2212}1.000", DecimalSeparator::Comma).is_err(),
            "it may be a thousand"
        );
    }

    #[test]
    fn durations_are_seconds_with_millisecond_resolution() {
        for (cell, text) in [
            ("90", "1m 30s"),
            ("0.001", "1ms"),
            ("1.5", "1s 500ms"),
            ("0", "0s"),
        ] {
            let value = decode(
                CellType::Seconds,
                cell,
                ValueType::F32,
                DecimalSeparator::Point,
            )
            .expect(cell)
            .expect("not empty");
            assert_eq!(
                (value.as_str(), encode(CellType::Seconds, &value).as_str()),
                (Some(text), cell)
            );
        }
        for cell in ["-1", "0.0005", "1e10", "1m", "1,5"] {
            decode_error(CellType::Seconds, cell);
        }
    }

    #[test]
    fn action_round_trips_with_other_keys() {
        for cell in [
            r#"{ timeout = "2m", parameters = ["exposure", "averages"] }"#,
            r#"{ probe = "moves", needs_value = true }"#,
        ] {
            let value = decode(
                CellType::Action,
                cell,
                ValueType::Bool,
                DecimalSeparator::Point,
            )
            .expect(cell)
            .expect("not empty");
            assert_eq!(encode(CellType::Action, &value), cell);
        }
    }

    #[test]
    fn action_round_trips_with_probe_and_within() {
        for (cell, within) in [
            ("probe:starts", None),
            ("probe:starts within 1m 30s", Some("1m 30s")),
        ] {
            let value = decode(
                CellType::Action,
                cell,
                ValueType::Bool,
                DecimalSeparator::Point,
            )
            .expect(cell)
            .expect("not empty");
            assert_eq!(
                value
                    .as_inline_table()
                    .and_then(|table| table.get("within")?.as_str()),
                within
            );
            assert_eq!(encode(CellType::Action, &value), cell);
        }
    }

    #[test]
    fn value_is_parsed_as_the_type_of_its_tag() {
        let value = |cell, kind: &str| {
            decode(
                CellType::Value,
                cell,
                ValueType::parse(kind).expect("a type"),
                DecimalSeparator::Point,
            )
            .map(|v| v.map(|v| v.to_string()))
        };
        let some = |text: &str| Ok(Some(text.to_owned()));
        assert_eq!(value("TRUE", "bool"), some("true"));
        assert_eq!(value("9007199254740993", "i64"), some("9007199254740993"));
        assert_eq!(value("21", "f64"), some("21.0"));
        assert_eq!(value("21", "string(4)"), some("\"21\""));
        assert!(value("warm", "f32").is_err() && value("2", "bool").is_err());
    }
}
