//! Decodes a tag's value from a response line. Does no I/O.

use super::{fields, hex, quoted};
use crate::driver::Reading;
use crate::scale::Scale;
use labkeeper_model::site::{LineSource, RangeSide, TagSpec, ValueType};
use labkeeper_model::{BadReason, Value};
use regex::Regex;

/// Covers SCPI's infinity (9.9e37) and NaN (9.91e37), with a margin for single-precision rounding.
const SCPI_NON_FINITE: std::ops::RangeInclusive<f64> = 9.899e37..=9.911e37;

/// Why a line contains no value: the reason for the bad quality, and a clause that completes the
/// message about the line.
type LineValueError = (BadReason, String);

/// A field that says whether the response contains a measurement.
#[derive(Debug)]
pub(super) struct StatusField {
    /// The number of the field, counted from 1.
    pub(super) field: u32,
    /// Matches the field if there is a measurement.
    pub(super) ok: Regex,
}

/// Decodes the reading of a tag from a line. `parse` and `status` are compiled from the tag's keys
/// of the same names.
pub(super) fn decode(
    tag: &TagSpec,
    parse: Option<&Regex>,
    status: Option<&StatusField>,
    line: &str,
) -> Reading {
    to_reading(tag, line, read_value(tag, parse, status, line))
}

/// Like [`decode`], for a `bool` that is true if `pattern` occurs in the selected text.
pub(super) fn decode_match(
    tag: &TagSpec,
    parse: Option<&Regex>,
    status: Option<&StatusField>,
    pattern: &Regex,
    line: &str,
) -> Reading {
    let result = read_with(tag, parse, status, line, |text| {
        listed_word(tag, text).unwrap_or_else(|| Ok(Value::Bool(pattern.is_match(text))))
    });
    to_reading(tag, line, result)
}

/// Decodes the reading of a tag whose number is the first byte of the response.
pub(super) fn decode_byte(tag: &TagSpec, response: &[u8]) -> Reading {
    let number = response.first().map(u8::to_string).unwrap_or_default();
    decode(tag, None, None, &number)
}

fn to_reading(tag: &TagSpec, line: &str, result: Result<Value, LineValueError>) -> Reading {
    match result {
        Ok(value) => Reading::Value(value),
        Err((reason, explanation)) => Reading::Bad(
            reason,
            format!(
                "the response to `{}` is {}, {explanation}",
                tag.source,
                quoted(line)
            ),
        ),
    }
}

fn read_value(
    tag: &TagSpec,
    parse: Option<&Regex>,
    status: Option<&StatusField>,
    line: &str,
) -> Result<Value, LineValueError> {
    read_with(tag, parse, status, line, |text| parse_value(tag, text))
}

/// Selects the tag's text in a line, and passes it to `convert`.
fn read_with(
    tag: &TagSpec,
    parse: Option<&Regex>,
    status: Option<&StatusField>,
    line: &str,
    convert: impl FnOnce(&str) -> Result<Value, LineValueError>,
) -> Result<Value, LineValueError> {
    // A word can replace the whole response, which then has no fields.
    if let Some(result) = listed_word(tag, without_padding(line)) {
        return result;
    }

    if let Some(status) = status {
        let text = nth_field(tag, line, status.field)?.trim();
        if let Some(side) = tag.side_of_status(text) {
            return beyond_range(tag, side);
        }
        if !status.ok.is_match(text) {
            let explanation = format!(
                "whose status {} means that there is no measurement; check the sensor",
                quoted(text)
            );
            return Err((BadReason::NoValue, explanation));
        }
    }

    let text = extract_field(tag, parse, line)?;
    convert(without_padding(text))
}

fn without_padding(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || c == '\0')
}

/// Returns what a text means, if the tag lists it as a word.
fn listed_word(tag: &TagSpec, text: &str) -> Option<Result<Value, LineValueError>> {
    if let Some(side) = tag.side_of_word(text) {
        return Some(beyond_range(tag, side));
    }
    tag.is_invalid_word(text).then(|| Err(no_value()))
}

fn no_value() -> LineValueError {
    (
        BadReason::NoValue,
        "which means that there is no value; check the sensor and its range".to_owned(),
    )
}

fn beyond_range(tag: &TagSpec, side: RangeSide) -> Result<Value, LineValueError> {
    tag.bound_value(side)
        .ok_or_else(|| (side.reason(), format!("which means {side}")))
}

fn extract_field<'a>(
    tag: &TagSpec,
    parse: Option<&Regex>,
    line: &'a str,
) -> Result<&'a str, LineValueError> {
    if let Some(pattern) = parse {
        let group = pattern
            .captures(line)
            .and_then(|groups| groups.get(1))
            .map(|group| group.as_str());
        return group.ok_or_else(|| {
            (
                BadReason::Protocol,
                format!("which does not match `{pattern}`; correct `parse`"),
            )
        });
    }

    let Some(field) = tag.source.line().and_then(|query| query.field) else {
        return Ok(line);
    };
    nth_field(tag, line, field.into())
}

/// Returns a field of a line, counted from 1.
fn nth_field<'a>(tag: &TagSpec, line: &'a str, field: u32) -> Result<&'a str, LineValueError> {
    let separator = tag
        .source
        .line()
        .and_then(|source| source.separator.as_deref());

    let fields = fields::split(line, separator);
    let found = (field as usize)
        .checked_sub(1)
        .and_then(|before| fields.get(before).copied());
    found.ok_or_else(|| {
        (
            BadReason::Protocol,
            format!(
                "which has no field {field}; correct `field`, which counts from 1, or `separator`"
            ),
        )
    })
}

fn parse_value(tag: &TagSpec, text: &str) -> Result<Value, LineValueError> {
    let wrong_type = || {
        (
            BadReason::Protocol,
            format!(
                "which is not a valid {}; correct `type`, select the value with `field` or `parse`, or list the word in `invalid`",
                tag.value_type
            ),
        )
    };

    let unquoted = text
        .strip_prefix('"')
        .and_then(|text| text.strip_suffix('"'));
    let text = unquoted.map_or_else(|| text.to_owned(), |text| text.replace("\"\"", "\""));
    if let Some(result) = listed_word(tag, &text) {
        return result;
    }

    let source = tag.source.line();
    let is_hex = source.is_some_and(LineSource::reads_hex);
    if let Some(bit) = source.and_then(|source| source.bit) {
        let is_set = parse_bit(&text, bit, is_hex).ok_or_else(wrong_type)?;
        if tag.value_type == ValueType::Bool {
            return Ok(Value::Bool(is_set));
        }
        return to_integer(tag.value_type, None, u8::from(is_set).into()).ok_or_else(wrong_type);
    }
    if let Some(number) = source.and_then(|source| source.value_of_word(&text)) {
        let raw = if tag.value_type.is_integer() {
            to_integer(tag.value_type, None, number).ok_or_else(wrong_type)?
        } else {
            Value::F64(number)
        };
        return Scale::of(tag).apply(raw).ok_or_else(no_value);
    }

    match tag.value_type {
        ValueType::Text(bytes_max) => (text.len() <= usize::from(bytes_max))
            .then_some(Value::Text(text))
            .ok_or_else(wrong_type),
        ValueType::Bool => parse_bool(&text).map(Value::Bool).ok_or_else(wrong_type),
        kind => {
            let integer = if is_hex {
                hex::parse(kind, &text)
            } else {
                parse_integer(&text)
            };
            let exact = integer.or_else(|| tag.labels.code(&text).map(i128::from));
            let real = match exact {
                Some(number) => number as f64,
                None if is_hex => return Err(wrong_type()),
                None => text.parse().map_err(|_| wrong_type())?,
            };

            if let Some(side) = tag.side_of_code(kind, real) {
                return beyond_range(tag, side);
            }
            if !real.is_finite()
                || SCPI_NON_FINITE.contains(&real.abs())
                || tag.invalid.contains(kind, real)
            {
                return Err(no_value());
            }

            let raw = if kind.is_integer() {
                to_integer(kind, exact, real).ok_or_else(wrong_type)?
            } else {
                Value::F64(real)
            };
            Scale::of(tag).apply(raw).ok_or_else(no_value)
        }
    }
}

fn parse_bit(text: &str, bit: u32, is_hex: bool) -> Option<bool> {
    let word = if is_hex {
        hex::parse(ValueType::U64, text)?
    } else {
        parse_integer(text)?
    };
    Some(word.checked_shr(bit)? & 1 == 1)
}

fn parse_bool(text: &str) -> Option<bool> {
    match (text.to_ascii_lowercase().as_str(), text.parse::<f64>()) {
        ("on" | "true" | "yes", _) | (_, Ok(1.0)) => Some(true),
        ("off" | "false" | "no", _) | (_, Ok(0.0)) => Some(false),
        _ => None,
    }
}

/// Parses an integer: decimal, `0x1F`, or one of the IEEE 488.2 forms `#H1F`, `#Q37` and `#B11111`.
fn parse_integer(text: &str) -> Option<i128> {
    let text = text.to_ascii_uppercase();
    let bases = [("0X", 16), ("#H", 16), ("#Q", 8), ("#B", 2), ("", 10)];
    bases
        .into_iter()
        .find_map(|(prefix, radix)| i128::from_str_radix(text.strip_prefix(prefix)?, radix).ok())
}

/// Converts a number to an integer type. Instruments also send integers in the form `+1.00000E+01`.
fn to_integer(kind: ValueType, exact: Option<i128>, real: f64) -> Option<Value> {
    let (min, _) = kind
        .raw_range()
        .filter(|(min, max)| (*min..=*max).contains(&real) && real.fract() == 0.0)?;

    let whole = exact.unwrap_or(real as i128);
    if min < 0.0 {
        whole.try_into().ok().map(Value::I64)
    } else {
        whole.try_into().ok().map(Value::U64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::line::template::Template;
    use ValueType::{Bool, F64, I16, I64, Text, U16, U64};
    use labkeeper_model::site::{Labels, NoValueCodes, RangeBound};
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    fn tag(value_type: ValueType, field: Option<u16>) -> TagSpec {
        TagSpec {
            value_type,
            source: LineSource {
                field,
                ..LineSource::default()
            }
            .into(),
            ..TagSpec::default()
        }
    }

    fn decoded(tag: &TagSpec, line: &str) -> Result<Value, BadReason> {
        extract_field(tag, None, line)
            .and_then(|text| parse_value(tag, text.trim()))
            .map_err(|(reason, _)| reason)
    }

    #[test]
    fn several_words_stand_for_one_value() {
        let state = |words: &[&str], value| labkeeper_model::site::LineState {
            words: words.iter().map(ToString::to_string).collect(),
            value,
        };
        let activity = TagSpec {
            source: LineSource {
                states: vec![state(&["HOLD", "CLMP"], 0.0), state(&["RTOS"], 1.0)],
                ..LineSource::default()
            }
            .into(),
            ..tag(U16, None)
        };

        assert_eq!(decoded(&activity, "HOLD"), Ok(Value::U64(0)));
        assert_eq!(decoded(&activity, "clmp"), Ok(Value::U64(0)));
        assert_eq!(decoded(&activity, "RTOS"), Ok(Value::U64(1)));
        assert_eq!(decoded(&activity, "RTOZ"), Err(BadReason::Protocol));
    }

    #[test]
    fn bit_is_read_from_a_decimal_or_hexadecimal_word() {
        for (hex, line, expected) in [
            (true, "00000100", Ok(Value::Bool(true))),
            (true, "0003FEFF", Ok(Value::Bool(false))),
            (false, "256", Ok(Value::Bool(true))),
            (false, "100", Ok(Value::Bool(false))),
            (true, "INVALID", Err(BadReason::Protocol)),
        ] {
            let quench = TagSpec {
                source: LineSource {
                    bit: Some(8),
                    hex: Some(hex),
                    ..LineSource::default()
                }
                .into(),
                ..tag(Bool, None)
            };
            assert_eq!(decoded(&quench, line), expected, "{line}");
        }
    }

    #[test]
    fn bit_is_read_from_a_byte_that_is_no_character() {
        let output = TagSpec {
            source: LineSource {
                bit: Some(6),
                ..LineSource::default()
            }
            .into(),
            ..tag(U16, None)
        };

        for (byte, expected) in [(0x00, 0), (0x11, 0), (b' ', 0), (0x51, 1), (0xC0, 1)] {
            let reading = decode_byte(&output, &[byte, b'\n']);
            assert_eq!(reading, Reading::Value(Value::U64(expected)), "{byte}");
        }
        assert!(matches!(decode_byte(&output, &[]), Reading::Bad(..)));
    }

    #[test]
    fn pattern_gives_a_flag_only_for_a_valid_response() {
        let [parse, code] = ["^A (.*)", r"\bOPL\b"].map(|text| Regex::new(text).unwrap());
        let read = |line| decode_match(&tag(Bool, None), Some(&parse), None, &code, line);

        assert_eq!(read("A 1.0 N2 OPL"), Reading::Value(Value::Bool(true)));
        assert_eq!(read("A 1.0 N2"), Reading::Value(Value::Bool(false)));
        assert!(matches!(read("?"), Reading::Bad(BadReason::Protocol, _)));
    }

    #[test]
    fn status_or_code_reports_a_bound() {
        let gauge = TagSpec {
            over_range: Some(Box::new(RangeBound {
                codes: vec![9.9e37],
                status: Some("2".into()),
                ..RangeBound::default()
            })),
            under_range: Some(Box::new(RangeBound {
                status: Some("1".into()),
                value: Some(5e-10),
                ..RangeBound::default()
            })),
            ..tag(F64, Some(2))
        };
        let status = StatusField {
            field: 1,
            ok: Regex::new("^0$").unwrap(),
        };
        let read =
            |line| read_value(&gauge, None, Some(&status), line).map_err(|(reason, _)| reason);

        assert_eq!(read("2,1.0E-02"), Err(BadReason::OverRange));
        assert_eq!(read("0,+9.90000E+37"), Err(BadReason::OverRange));
        assert_eq!(read("1,0"), Ok(Value::F64(5e-10)));
        assert_eq!(read("3,0"), Err(BadReason::NoValue));
    }

    #[test]
    fn common_instrument_formats_are_decoded() {
        for (value_type, field, line, value) in [
            (F64, None, "+1.25000000E+01", Value::F64(12.5)),
            (F64, Some(2), "295.1, +004.2,77.3", Value::F64(4.2)),
            (I16, Some(3), "\"a,b\",1;-1.0E+1", Value::I64(-10)),
            (U16, None, "#H1f", Value::U64(31)),
            (U64, None, "18446744073709551615", Value::U64(u64::MAX)),
            (Bool, None, "Off", Value::Bool(false)),
            (Bool, None, "+1", Value::Bool(true)),
            (
                Text(8),
                None,
                "\"5\"\" pipe\"",
                Value::Text("5\" pipe".into()),
            ),
            (Text(8), None, "007", Value::Text("007".into())),
        ] {
            assert_eq!(decoded(&tag(value_type, field), line), Ok(value), "{line}");
        }
        assert_eq!(
            decoded(
                &TagSpec {
                    labels: Labels([(2, "auto".into())].into()),
                    ..tag(U16, None)
                },
                "AUTO"
            ),
            Ok(Value::U64(2))
        );
        assert_eq!(
            decoded(
                &TagSpec {
                    scale: 0.5,
                    offset: 1.0,
                    ..tag(I16, None)
                },
                "0043"
            ),
            Ok(Value::F64(22.5))
        );
    }

    #[test]
    fn no_value_codes_and_malformed_lines_are_not_numbers() {
        for line in [
            "9.91E+37",
            "+9.90000000E+37",
            "-9.9e37",
            "9.9099995E37",
            "NaN",
            "-INF",
            "-999",
        ] {
            assert_eq!(
                decoded(
                    &TagSpec {
                        invalid: NoValueCodes::Codes(vec![-999.0]),
                        ..tag(F64, None)
                    },
                    line
                ),
                Err(BadReason::NoValue),
                "{line}"
            );
        }
        for (value_type, line) in [
            (F64, ""),
            (F64, "12 mV"),
            (F64, "1,5"),
            (U16, "-1"),
            (I16, "1.5"),
            (Bool, "2"),
            (Text(2), "abc"),
        ] {
            assert_eq!(
                decoded(&tag(value_type, None), line),
                Err(BadReason::Protocol),
                "{line}"
            );
        }
        assert_eq!(decoded(&tag(F64, Some(3)), "1,2"), Err(BadReason::Protocol));
    }

    #[test]
    fn status_field_decides_whether_a_number_is_a_measurement() {
        let status = StatusField {
            field: 3,
            ok: Regex::new("^0$").unwrap(),
        };
        let read = |line| decode(&tag(F64, Some(4)), None, Some(&status), line);
        assert_eq!(
            read("5,2.0E-02, 0,3.21E-09"),
            Reading::Value(Value::F64(3.21e-9))
        );
        assert!(
            matches!(read("0,3.21E-09,5,2.0E-02"), Reading::Bad(BadReason::NoValue, message) if message.contains("status `5`"))
        );
        assert!(matches!(read("0,1"), Reading::Bad(BadReason::Protocol, _)));
    }

    #[test]
    fn listed_word_is_a_report_and_no_protocol_error() {
        let bound = |word: &str, value| {
            Some(Box::new(RangeBound {
                words: vec![word.into()],
                value,
                ..RangeBound::default()
            }))
        };
        let gauge = TagSpec {
            invalid_words: vec!["OFF".into(), "ATM".into()],
            over_range: bound("ATM", None),
            under_range: bound("LO<E-11", Some(1e-11)),
            ..tag(F64, Some(2))
        };
        let read = |line| read_value(&gauge, None, None, line).map_err(|(reason, _)| reason);

        assert_eq!(read("1,1.10E-09"), Ok(Value::F64(1.1e-9)));
        assert_eq!(read("1, off"), Err(BadReason::NoValue));
        assert_eq!(read("1,\"OFF\""), Err(BadReason::NoValue));
        assert_eq!(read("OFF"), Err(BadReason::NoValue));
        assert_eq!(read("1,ATM"), Err(BadReason::OverRange));
        assert_eq!(read("1,LO<E-11"), Ok(Value::F64(1e-11)));
        assert_eq!(read("1,OFFSET"), Err(BadReason::Protocol));
    }

    #[test]
    fn hexadecimal_response_is_never_read_as_decimal() {
        let declared = LineSource {
            hex: Some(true),
            ..LineSource::default()
        };
        let implied = LineSource {
            write: Some("{M00{value:04X}".into()),
            ..LineSource::default()
        };
        for source in [declared, implied] {
            let bath = TagSpec {
                source: source.into(),
                scale: 0.01,
                invalid: NoValueCodes::Codes(vec![f64::from(0xC504)]),
                ..tag(I16, None)
            };

            assert_eq!(decoded(&bath, "0800"), Ok(Value::F64(20.48)));
            assert_eq!(decoded(&bath, "01E1"), Ok(Value::F64(4.81)));
            assert_eq!(decoded(&bath, "FF38"), Ok(Value::F64(-2.0)));
            assert_eq!(decoded(&bath, "C504"), Err(BadReason::NoValue));
            assert_eq!(decoded(&bath, "20.0"), Err(BadReason::Protocol));
            assert_eq!(decoded(&bath, "0000FF38"), Err(BadReason::Protocol));
        }
    }

    #[test]
    fn separator_applies_to_the_value_and_the_status() {
        let source = LineSource {
            field: Some(3),
            separator: Some(" ".into()),
            ..LineSource::default()
        };
        let flow = TagSpec {
            source: source.into(),
            ..tag(F64, None)
        };
        let status = StatusField {
            field: 1,
            ok: Regex::new("^A$").unwrap(),
        };
        let read =
            |line| read_value(&flow, None, Some(&status), line).map_err(|(reason, _)| reason);

        assert_eq!(read("A +014.70   +025.00 N2"), Ok(Value::F64(25.0)));
        assert_eq!(read("B +014.70   +025.00 N2"), Err(BadReason::NoValue));
        assert_eq!(read("A +014.70"), Err(BadReason::Protocol));
    }

    #[test]
    fn padding_is_dropped() {
        assert_eq!(
            decode(&tag(Text(4), None), None, None, "idle \0\0"),
            Reading::Value(Value::Text("idle".into()))
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn quoted_text_round_trips_as_one_field(text in "[a\"', é]{0,12}") {
            let tag = tag(Text(24), Some(2));
            let line = Template::parse("1,\"{value}\",3").unwrap().fill(&tag, &Value::Text(text.clone()), 1, "");
            prop_assert_eq!(decoded(&tag, &line), Ok(Value::Text(text)));
        }

        #[test]
        fn formatted_values_round_trip(whole: i64, digits in -1e3..1e3, exponent in -30..30) {
            let round_trip = |tag: TagSpec, value| decoded(&tag, &Template::parse("{value}").unwrap().fill(&tag, &value, 1, ""));
            prop_assert_eq!(round_trip(tag(I64, None), Value::I64(whole)), Ok(Value::I64(whole)));
            let real: f64 = digits * 10_f64.powi(exponent);
            prop_assert!(round_trip(tag(F64, None), Value::F64(real)).unwrap().within(&Value::F64(real), real.abs() * 1e-14));
        }

        #[test]
        fn fixed_decimals_round_trip_within_their_precision(real in -1e6..1e6_f64, decimals in 0..=9_i32) {
            let tag = tag(F64, None);
            let line = Template::parse(&format!("{{value:.{decimals}}}")).unwrap().fill(&tag, &Value::F64(real), 1, "");
            prop_assert_eq!(line.split_once('.').map_or(0, |(_, fraction)| fraction.len()), usize::try_from(decimals).unwrap());
            let tolerance = 0.5 * 10_f64.powi(-decimals) + real.abs() * 1e-13;
            prop_assert!(decoded(&tag, &line).unwrap().within(&Value::F64(real), tolerance), "the line is {}", line);
        }

        #[test]
        fn exponential_format_round_trips_within_its_precision(digits in -1e3..1e3_f64, exponent in -30..30_i32, decimals in 0..=9_i32) {
            let tag = tag(F64, None);
            let real = digits * 10_f64.powi(exponent);
            let line = Template::parse(&format!("{{value:.{decimals}e}}")).unwrap().fill(&tag, &Value::F64(real), 1, "");
            prop_assert_eq!(line.split_once('E').map(|(_, signed_exponent)| signed_exponent.len()), Some(3));
            let tolerance = real.abs() * (0.5 * 10_f64.powi(-decimals) + 1e-13);
            prop_assert!(decoded(&tag, &line).unwrap().within(&Value::F64(real), tolerance), "the line is {}", line);
        }

        #[test]
        fn labels_round_trip(words in prop::collection::btree_map(-999..999_i64, "[a-zA-Z]{1,6}", 1..6)) {
            // The suffix makes each label unique.
            let labels = Labels(words.iter().map(|(code, word)| (*code, format!("{word}_{code}"))).collect());
            let tag = TagSpec { labels, ..tag(I64, None) };
            for (code, label) in &tag.labels.0 {
                let line = Template::parse("{label}").unwrap().fill(&tag, &Value::I64(*code), 1, "");
                prop_assert_eq!(&line, label);
                prop_assert_eq!(decoded(&tag, &line), Ok(Value::I64(*code)));
            }
        }

        #[test]
        fn any_line_decodes_to_a_valid_value_or_an_error(line in "[-+0-9eE.,;\"#Hé{} ]{0,12}", field in proptest::option::of(0..4_u16)) {
            for tag in [Bool, I16, U64, F64, Text(4)].map(|value_type| tag(value_type, field)) {
                prop_assert!(decoded(&tag, &line).ok().is_none_or(|value| tag.coerce(&value).is_ok()));
                prop_assert_eq!(&Template::parse(&line).unwrap().fill(&tag, &Value::I64(0), 1, ""), &line);
            }
        }
    }
}
