//! Parsers that convert single TOML values to our types. Each error includes a remedy.
//!
//! [`super::source`] adds the file, key and line to the errors.

use labkeeper_model::{Name, Value};
use std::ops::RangeInclusive;
use std::time::Duration;
use toml::de::DeValue;

/// Describes why a value is invalid and how to fix it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct InvalidValue {
    /// A description of the problem, worded to follow the key.
    pub(super) message: String,
    /// How to fix the problem.
    pub(super) remedy: String,
}

impl InvalidValue {
    pub(super) fn new(message: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            remedy: remedy.into(),
        }
    }

    pub(super) fn with_remedy(self, remedy: impl Into<String>) -> Self {
        Self {
            remedy: remedy.into(),
            ..self
        }
    }

    /// Creates the error for a value of the wrong TOML type. `expected` names a type with its
    /// article, such as "a table".
    pub(super) fn wrong_type(expected: &str, actual: &DeValue<'_>) -> Self {
        let remedy = if expected == "a string" {
            "put it in quotes".to_owned()
        } else {
            format!("write {expected}")
        };
        Self::new(
            format!("takes {expected}, not {}", describe_type(actual)),
            remedy,
        )
    }
}

const fn describe_type(value: &DeValue<'_>) -> &'static str {
    match value {
        DeValue::String(_) => "a string",
        DeValue::Integer(_) => "an integer",
        DeValue::Float(_) => "a float",
        DeValue::Boolean(_) => "true or false",
        DeValue::Datetime(_) => "a date",
        DeValue::Array(_) => "a list",
        DeValue::Table(_) => "a table",
    }
}

/// Parses any string.
pub(super) fn text(value: &DeValue<'_>) -> Result<String, InvalidValue> {
    Ok(expect_str(value)?.to_owned())
}

fn expect_str<'v>(value: &'v DeValue<'_>) -> Result<&'v str, InvalidValue> {
    value
        .as_str()
        .ok_or_else(|| InvalidValue::wrong_type("a string", value))
}

/// Parses the name of a node, segment, device, tag or alarm.
pub(super) fn name(value: &DeValue<'_>) -> Result<Name, InvalidValue> {
    let text = expect_str(value)?;
    Name::new(text).map_err(|reason| {
        InvalidValue::new(
            format!("{text:?}: {reason}"),
            "choose a name like \"chiller-1\"",
        )
    })
}

/// Parses a secret reference such as `{ secret = "pager" }`. The error never quotes the value,
/// because it may be the secret itself.
pub(super) fn secret(value: &DeValue<'_>) -> Result<Name, InvalidValue> {
    let named = value
        .as_table()
        .filter(|table| table.len() == 1)
        .and_then(|table| table.get("secret"));
    named.and_then(|named| name(named.get_ref()).ok()).ok_or_else(|| {
        InvalidValue::new(
            "is not a secret reference",
            "store it with `labkeeper secret set NAME`, and write { secret = \"NAME\" } with a name like \"pager\"",
        )
    })
}

/// Parses a float or an integer.
pub(super) fn number(value: &DeValue<'_>) -> Result<f64, InvalidValue> {
    let parsed = match value {
        DeValue::Float(float) => float.as_str().parse().ok(),
        DeValue::Integer(integer) if integer.radix() == 10 => integer.as_str().parse().ok(),
        DeValue::Integer(integer) => u64::from_str_radix(integer.as_str(), integer.radix())
            .ok()
            .and_then(|bits| Value::U64(bits).as_f64()),
        _ => None,
    };
    parsed.ok_or_else(|| InvalidValue::wrong_type("a number", value))
}

/// Parses a boolean.
pub(super) fn flag(value: &DeValue<'_>) -> Result<bool, InvalidValue> {
    value
        .as_bool()
        .ok_or_else(|| InvalidValue::wrong_type("true or false", value))
}

/// Returns a parser for an integer in `range`.
pub(super) fn integer_in(
    range: RangeInclusive<i64>,
) -> impl Fn(&DeValue<'_>) -> Result<i64, InvalidValue> {
    move |value| {
        let DeValue::Integer(integer) = value else {
            return Err(InvalidValue::wrong_type("an integer", value));
        };
        i64::from_str_radix(integer.as_str(), integer.radix())
            .ok()
            .filter(|n| range.contains(n))
            .ok_or_else(|| {
                let from = range.start();
                let to = range.end();
                InvalidValue::new(
                    format!("{integer} is not between {from} and {to}"),
                    format!("use an integer from {from} to {to}"),
                )
            })
    }
}

/// Like [`integer_in`], for a narrower integer type.
pub(super) fn small_integer_in<T: Copy + Into<i64> + TryFrom<i64>>(
    range: RangeInclusive<T>,
) -> impl Fn(&DeValue<'_>) -> Result<T, InvalidValue> {
    let (from, to) = range.into_inner();
    move |value| {
        integer_in(from.into()..=to.into())(value).map(|number| T::try_from(number).unwrap_or(to))
    }
}

/// Parses a duration such as `"100ms"`, `"1.5s"` or `"1m 30s"`. It must be whole milliseconds, the
/// resolution of the wire format.
pub(super) fn duration(value: &DeValue<'_>) -> Result<Duration, InvalidValue> {
    const REMEDY: &str = "write it like \"100ms\" or \"1.5s\"";
    let text = value.as_str().ok_or_else(|| {
        InvalidValue::new(
            format!("takes a duration, not {}", describe_type(value)),
            REMEDY,
        )
    })?;

    let invalid = |reason: &str| InvalidValue::new(format!("{text:?} {reason}"), REMEDY);
    let duration = humantime::parse_duration(text).map_err(|_| invalid("is not a duration"))?;
    if duration.subsec_nanos() % 1_000_000 != 0 {
        return Err(invalid("is finer than a millisecond"));
    }
    Ok(duration)
}

/// Parses a disk size such as `"120GB"`.
pub(super) fn disk_size(value: &DeValue<'_>) -> Result<u64, InvalidValue> {
    const UNITS: [(&str, u64); 6] = [
        ("MB", 1_000_000),
        ("GB", 1_000_000_000),
        ("TB", 1_000_000_000_000),
        ("MiB", 1 << 20),
        ("GiB", 1 << 30),
        ("TiB", 1 << 40),
    ];

    let invalid = |message: String| InvalidValue::new(message, "write it like \"120GB\"");
    let text = value
        .as_str()
        .ok_or_else(|| invalid(format!("takes a disk size, not {}", describe_type(value))))?;

    let (number, unit) = text.split_at(
        text.find(|c: char| !c.is_ascii_digit())
            .unwrap_or(text.len()),
    );
    let unit = UNITS
        .iter()
        .find(|(suffix, _)| suffix.eq_ignore_ascii_case(unit.trim()))
        .map(|(_, bytes)| *bytes);

    let bytes = number
        .parse::<u64>()
        .ok()
        .zip(unit)
        .and_then(|(number, unit)| number.checked_mul(unit));
    bytes.ok_or_else(|| invalid(format!("{text:?} is not a disk size")))
}

/// Returns a parser that accepts one of a fixed set of keywords.
pub(super) fn keyword<T: Copy>(
    keywords: &'static [(T, &'static str)],
) -> impl Fn(&DeValue<'_>) -> Result<T, InvalidValue> {
    move |value| {
        let text = expect_str(value)?;
        keywords
            .iter()
            .find(|(_, keyword)| *keyword == text)
            .map(|(variant, _)| *variant)
            .ok_or_else(|| {
                let known: Vec<String> = keywords
                    .iter()
                    .map(|(_, keyword)| format!("{keyword:?}"))
                    .collect();
                InvalidValue::new(
                    format!("unknown value {text:?}"),
                    format!("choose one of {}", known.join(", ")),
                )
            })
    }
}

/// Returns a parser for a list whose elements are parsed by `item`.
pub(super) fn list<T>(
    item: impl Fn(&DeValue<'_>) -> Result<T, InvalidValue>,
) -> impl Fn(&DeValue<'_>) -> Result<Vec<T>, InvalidValue> {
    move |value| {
        let array = value
            .as_array()
            .ok_or_else(|| InvalidValue::wrong_type("a list", value))?;
        array
            .iter()
            .map(|element| item(element.get_ref()))
            .collect()
    }
}

/// Checks that `text` has the form `host:port`, with a nonzero port.
pub fn is_host_port(text: &str) -> bool {
    text.rsplit_once(':').is_some_and(|(host, port)| {
        let host_ok = !host.is_empty() && !host.contains(|c: char| c.is_whitespace() || c == '/');
        host_ok
            && port.bytes().all(|b| b.is_ascii_digit())
            && port.parse::<u16>().is_ok_and(|p| p > 0)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed<T>(
        toml: &str,
        parser: impl Fn(&DeValue<'_>) -> Result<T, InvalidValue>,
    ) -> Result<T, String> {
        let value = DeValue::parse(toml).expect("TOML");
        parser(value.get_ref())
            .map_err(|invalid| format!("{}; {}", invalid.message, invalid.remedy))
    }

    #[test]
    fn durations_are_whole_milliseconds() {
        assert_eq!(parsed("'100ms'", duration), Ok(Duration::from_millis(100)));
        assert_eq!(parsed("'1.5s'", duration), Ok(Duration::from_millis(1500)));
        assert_eq!(parsed("'1m 30s'", duration), Ok(Duration::from_secs(90)));
        assert_eq!(parsed("'0.25 h'", duration), Ok(Duration::from_secs(900)));
        for bad in [
            "'100'", "100", "'1.5'", "'.5s'", "'-1s'", "'1.5.5s'", "''", "'1e3s'",
        ] {
            assert!(parsed(bad, duration).is_err(), "{bad}");
        }
        let error = parsed("'1500us'", duration).expect_err("finer than a millisecond");
        assert_eq!(
            error,
            "\"1500us\" is finer than a millisecond; write it like \"100ms\" or \"1.5s\""
        );
    }

    #[test]
    fn disk_size_requires_a_unit() {
        assert_eq!(
            ["'120GB'", "'2 gib'", "'500MB'"].map(|text| parsed(text, disk_size)),
            [Ok(120_000_000_000), Ok(2 << 30), Ok(500_000_000)]
        );
        for bad in [
            "120",
            "'120'",
            "'GB'",
            "'1.5GB'",
            "'-1GB'",
            "'99999999999TB'",
            "'5 apples'",
        ] {
            assert!(parsed(bad, disk_size).is_err(), "{bad}");
        }
    }

    #[test]
    fn numbers_are_checked_against_their_range() {
        assert_eq!(parsed("0x10", integer_in(0..=255)), Ok(16));
        assert!(parsed("256", integer_in(0..=255)).is_err());
        assert!(parsed("1.0", integer_in(0..=255)).is_err());
        assert_eq!(parsed("1_000", number), Ok(1000.0));
        assert_eq!(parsed("-2.5e3", number), Ok(-2500.0));
        assert!(parsed("'5'", number).is_err());
    }

    #[test]
    fn unknown_keyword_error_lists_the_valid_ones() {
        const KEYWORDS: &[(u8, &str)] = &[(1, "big"), (2, "little")];
        assert_eq!(parsed("'little'", keyword(KEYWORDS)), Ok(2));
        assert_eq!(
            parsed("'middle'", keyword(KEYWORDS)),
            Err("unknown value \"middle\"; choose one of \"big\", \"little\"".into())
        );
    }

    #[test]
    fn host_and_port_are_both_required() {
        assert!(
            is_host_port("10.1.0.40:502")
                && is_host_port("[::1]:502")
                && is_host_port("plc.lab:502")
        );
        for bad in [
            "10.1.0.40",
            ":502",
            "host:",
            "host:0",
            "host:65536",
            "ho st:1",
            "http://x:1",
        ] {
            assert!(!is_host_port(bad), "{bad}");
        }
    }
}
