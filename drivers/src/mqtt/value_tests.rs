use super::*;
use labkeeper_model::site::{Invalid, Labels};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

/// 2027-01-15T08:00:00Z.
const NOW: Timestamp = Timestamp::from_millis(1_800_000_000_000);

fn of(value_type: ValueType) -> TagSpec {
    TagSpec { value_type, ..TagSpec::default() }
}

fn read(tag: &TagSpec, json: Option<&str>, payload: &str) -> Reading {
    Message::new("t", payload.as_bytes(), false).reading(tag, &Topic { json: json.map(Into::into), ..Topic::default() }, NOW)
}

#[test]
fn values_are_taken_as_devices_write_them() {
    let mode = TagSpec { labels: Labels([(4, "Unknown".to_owned())].into()), ..of(ValueType::U16) };
    for (tag, json, payload, value) in [
        (of(ValueType::F64), None, "\u{feff} 21.5\r\n\0", Value::F64(21.5)),
        (of(ValueType::F64), Some("/a~1b/1"), r#"{"a/b":[0,"1E-9"]}"#, Value::F64(1e-9)),
        (of(ValueType::U64), Some("/n"), r#"{"n":18446744073709551615}"#, Value::U64(u64::MAX)),
        (of(ValueType::I16), None, "-3.0", Value::I64(-3)),
        (TagSpec { scale: 0.5, offset: 1.0, ..of(ValueType::I16) }, None, "5", Value::F64(3.5)),
        (of(ValueType::Bool), None, "ON", Value::Bool(true)),
        (of(ValueType::Bool), Some("/on"), r#"{"on":false}"#, Value::Bool(false)),
        (of(ValueType::Text(8)), None, "1.50", Value::Text("1.50".into())),
        (mode, None, "\"UNKNOWN\"", Value::U64(4)),
    ] {
        assert_eq!(read(&tag, json, payload), Reading::Value(value), "{payload}");
    }
}

#[test]
fn what_is_no_value_is_bad_and_quoted() {
    let probe = TagSpec { invalid: Invalid::Codes(vec![-127.0]), ..of(ValueType::F64) };
    for (tag, json, payload, reason, words) in [
        (&probe, None, "-127", BadReason::NoValue, "t says '-127', which means no value"),
        (&probe, None, "NaN", BadReason::NoValue, "look at the sensor"),
        (&probe, Some("/t"), r#"{"t":null}"#, BadReason::NoValue, "at /t"),
        (&probe, Some("/t"), r#"{"T":1}"#, BadReason::Protocol, r#"'{"T":1}', which has no /t"#),
        (&probe, Some("/t"), "{t:1", BadReason::Protocol, "no JSON"),
        (&probe, None, "21,5", BadReason::Protocol, "no f64"),
        (&of(ValueType::U16), None, "65536", BadReason::Protocol, "no u16"),
        (&of(ValueType::U16), None, "1.5", BadReason::Protocol, "no u16"),
        (&of(ValueType::Bool), None, "2", BadReason::Protocol, "no bool"),
        (&of(ValueType::Text(2)), None, &"ä".repeat(99), BadReason::Protocol, "ä…', which is no string(2)"),
    ] {
        let reading = read(tag, json, payload);
        assert!(matches!(&reading, Reading::Bad(is, why) if *is == reason && why.contains(words)), "{payload}: {reading:?}");
    }
}

#[test]
fn a_retained_message_is_as_old_as_it_says_unless_that_cannot_be() {
    let source = Topic { json: Some("/0".into()), time: Some("/1".into()), ..Topic::default() };
    let at = |time: &str| Message::new("t", format!("[7,{time}]").as_bytes(), true).reading(&of(ValueType::U16), &source, NOW);
    for time in ["1799999000", "1799999000000", "1799999000000000000", r#""2027-01-15T08:43:20+01:00""#] {
        assert_eq!(at(time), Reading::Dated(Value::U64(7), Timestamp::from_millis(1_799_999_000_000)), "{time}");
    }
    assert_eq!(at("1800003600"), Reading::Undated(Value::U64(7)), "it would be fresh for an hour");
    for time in ["86400", r#""2027-01-15T08:43:20""#] {
        assert!(matches!(at(time), Reading::Bad(BadReason::Protocol, why) if why.contains("no time")), "{time}");
    }
}

#[test]
fn whatever_is_read_fits_its_tag() {
    let pieces = ["-", "1", "99999", ".", "e", "\"", "[", "]", "inf", "on", " ", "ä", "\0"];
    for seed in 0..5_000 {
        let mut chance = StdRng::seed_from_u64(seed);
        let payload: String = (0..chance.random_range(0..6)).map(|_| pieces[chance.random_range(0..pieces.len())]).collect();
        for tag in [ValueType::Bool, ValueType::I16, ValueType::U64, ValueType::F64, ValueType::Text(3)].map(of) {
            if let Reading::Value(value) = read(&tag, chance.random_bool(0.2).then_some("/0"), &payload) {
                assert_eq!(tag.fit(&value), Ok(value), "seed {seed}: {payload:?}");
            }
        }
    }
}
