//! Tests the decoding of MQTT payloads, including malformed ones and non-finite numbers.

use super::*;
use labkeeper_model::site::{Labels, NoValueCodes, RangeBound};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

/// 2027-01-15T08:00:00Z.
const NOW: Timestamp = Timestamp::from_millis(1_800_000_000_000);

fn tag_of_type(value_type: ValueType) -> TagSpec {
    TagSpec {
        value_type,
        ..TagSpec::default()
    }
}

fn read(tag: &TagSpec, json: Option<&str>, payload: &str) -> Reading {
    Message::new("t", payload.as_bytes(), false).reading(
        tag,
        &MqttSource {
            json: json.map(Into::into),
            ..MqttSource::default()
        },
        NOW,
    )
}

#[test]
fn common_device_formats_are_decoded() {
    let mode = TagSpec {
        labels: Labels([(4, "Unknown".to_owned())].into()),
        ..tag_of_type(ValueType::U16)
    };
    for (tag, json, payload, value) in [
        (
            tag_of_type(ValueType::F64),
            None,
            "\u{feff} 21.5\r\n\0",
            Value::F64(21.5),
        ),
        (
            tag_of_type(ValueType::F64),
            Some("/a~1b/1"),
            r#"{"a/b":[0,"1E-9"]}"#,
            Value::F64(1e-9),
        ),
        (
            tag_of_type(ValueType::U64),
            Some("/n"),
            r#"{"n":18446744073709551615}"#,
            Value::U64(u64::MAX),
        ),
        (tag_of_type(ValueType::I16), None, "-3.0", Value::I64(-3)),
        (
            TagSpec {
                scale: 0.5,
                offset: 1.0,
                ..tag_of_type(ValueType::I16)
            },
            None,
            "5",
            Value::F64(3.5),
        ),
        (tag_of_type(ValueType::Bool), None, "ON", Value::Bool(true)),
        (
            tag_of_type(ValueType::Bool),
            Some("/on"),
            r#"{"on":false}"#,
            Value::Bool(false),
        ),
        (
            tag_of_type(ValueType::Text(8)),
            None,
            "1.50",
            Value::Text("1.50".into()),
        ),
        (mode, None, "\"UNKNOWN\"", Value::U64(4)),
    ] {
        assert_eq!(
            read(&tag, json, payload),
            Reading::Value(value),
            "{payload}"
        );
    }
}

#[test]
fn invalid_payloads_give_bad_readings_that_quote_them() {
    let sensor = TagSpec {
        invalid: NoValueCodes::Codes(vec![-127.0]),
        ..tag_of_type(ValueType::F64)
    };
    for (tag, json, payload, reason, expected) in [
        (
            &sensor,
            None,
            "-127",
            BadReason::NoValue,
            "t reports '-127', which means no value",
        ),
        (&sensor, None, "NaN", BadReason::NoValue, "check the sensor"),
        (
            &sensor,
            Some("/t"),
            r#"{"t":null}"#,
            BadReason::NoValue,
            "at /t",
        ),
        (
            &sensor,
            Some("/t"),
            r#"{"T":1}"#,
            BadReason::Protocol,
            r#"'{"T":1}', which has no /t"#,
        ),
        (&sensor, Some("/t"), "{t:1", BadReason::Protocol, "not JSON"),
        (
            &sensor,
            None,
            "21,5",
            BadReason::Protocol,
            "not a valid f64",
        ),
        (
            &tag_of_type(ValueType::U16),
            None,
            "65536",
            BadReason::Protocol,
            "not a valid u16",
        ),
        (
            &tag_of_type(ValueType::U16),
            None,
            "1.5",
            BadReason::Protocol,
            "not a valid u16",
        ),
        (
            &tag_of_type(ValueType::Bool),
            None,
            "2",
            BadReason::Protocol,
            "not a valid bool",
        ),
        (
            &tag_of_type(ValueType::Text(2)),
            None,
            &"ä".repeat(99),
            BadReason::Protocol,
            "ä…', which is not a valid string(2)",
        ),
    ] {
        let reading = read(tag, json, payload);
        assert!(
            matches!(&reading, Reading::Bad(actual, message) if *actual == reason && message.contains(expected)),
            "{payload}: {reading:?}"
        );
    }
}

#[test]
fn retained_message_uses_its_timestamp_unless_it_is_implausible() {
    let source = MqttSource {
        json: Some("/0".into()),
        time: Some("/1".into()),
        ..MqttSource::default()
    };
    let read_with_time = |time: &str| {
        Message::new("t", format!("[7,{time}]").as_bytes(), true).reading(
            &tag_of_type(ValueType::U16),
            &source,
            NOW,
        )
    };
    for time in [
        "1799999000",
        "1799999000000",
        "1799999000000000000",
        r#""2027-01-15T08:43:20+01:00""#,
    ] {
        assert_eq!(
            read_with_time(time),
            Reading::Timestamped(Value::U64(7), Timestamp::from_millis(1_799_999_000_000)),
            "{time}"
        );
    }
    assert_eq!(
        read_with_time("1800003600"),
        Reading::UnknownAge(Value::U64(7)),
        "with this timestamp, the value would stay fresh for an hour"
    );
    for time in ["86400", r#""2027-01-15T08:43:20""#] {
        assert!(
            matches!(read_with_time(time), Reading::Bad(BadReason::Protocol, why) if why.contains("neither a time")),
            "{time}"
        );
    }
}

#[test]
fn every_decoded_value_fits_its_tag() {
    let pieces = [
        "-", "1", "99999", ".", "e", "\"", "[", "]", "inf", "on", " ", "ä", "\0",
    ];
    for seed in 0..5_000 {
        let mut rng = StdRng::seed_from_u64(seed);
        let payload: String = (0..rng.random_range(0..6))
            .map(|_| pieces[rng.random_range(0..pieces.len())])
            .collect();
        for tag in [
            ValueType::Bool,
            ValueType::I16,
            ValueType::U64,
            ValueType::F64,
            ValueType::Text(3),
        ]
        .map(tag_of_type)
        {
            if let Reading::Value(value) =
                read(&tag, rng.random_bool(0.2).then_some("/0"), &payload)
            {
                assert_eq!(tag.coerce(&value), Ok(value), "seed {seed}: {payload:?}");
            }
        }
    }
}

const NON_FINITE: [&str; 9] = [
    "nan",
    "NaN",
    "-nan",
    "-nan(ind)",
    "inf",
    "Infinity",
    "-Infinity",
    "1e999",
    "ovf",
];

#[test]
fn non_finite_number_affects_only_its_own_tag() {
    let tag = tag_of_type(ValueType::F64);
    for word in NON_FINITE {
        let payload = format!(r#"{{"room":{word},"freezer":-60.0,"quoted":"{word}"}}"#);
        assert_eq!(
            read(&tag, Some("/freezer"), &payload),
            Reading::Value(Value::F64(-60.0)),
            "{payload}"
        );
        for reading in [
            read(&tag, Some("/room"), &payload),
            read(&tag, Some("/quoted"), &payload),
            read(&tag, None, word),
        ] {
            assert!(
                matches!(reading, Reading::Bad(BadReason::NoValue, _)),
                "{word}: {reading:?}"
            );
        }
    }
    assert_eq!(parse_json(r#"{"room":nanny,"freezer":-60.0}"#), None);
}

#[test]
fn non_finite_numbers_become_null_and_all_other_json_is_unchanged() {
    let pieces = [
        "nan", "Infinity", "\"", "\\", ",", ":", " ", "[", "}", "ä", "\n",
    ];
    for seed in 0..2_000 {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut words = vec![];
        let mut expected = vec![];
        for _ in 0..rng.random_range(1..8) {
            let text: String = (0..rng.random_range(0..6))
                .map(|_| pieces[rng.random_range(0..pieces.len())])
                .collect();
            let value = match rng.random_range(0..3) {
                0 => Json::Null,
                1 => Json::from(rng.random::<i32>()),
                _ => Json::from(text),
            };
            words.push(if value.is_null() {
                NON_FINITE[rng.random_range(0..NON_FINITE.len())].to_owned()
            } else {
                value.to_string()
            });
            expected.push(value);
        }
        let payload = format!(
            "[{}]",
            words.join(if rng.random_bool(0.5) { "," } else { " , " })
        );
        assert_eq!(
            parse_json(&payload),
            Some(Json::Array(expected)),
            "seed {seed}: {payload}"
        );
    }
}

#[test]
fn bound_is_no_reading_unless_it_has_a_value() {
    let gauge = TagSpec {
        over_range: Some(Box::new(RangeBound {
            codes: vec![9999.0],
            ..RangeBound::default()
        })),
        under_range: Some(Box::new(RangeBound {
            codes: vec![-1.0],
            value: Some(1e-9),
            ..RangeBound::default()
        })),
        ..tag_of_type(ValueType::F64)
    };
    assert!(matches!(
        read(&gauge, None, "9999"),
        Reading::Bad(BadReason::OverRange, _)
    ));
    assert_eq!(read(&gauge, None, "-1"), Reading::Value(Value::F64(1e-9)));
}

#[test]
fn listed_word_is_a_report_and_no_protocol_error() {
    let gauge = TagSpec {
        invalid_words: vec!["OFF".into()],
        over_range: Some(Box::new(RangeBound {
            words: vec!["ovf".into()],
            ..RangeBound::default()
        })),
        ..tag_of_type(ValueType::F64)
    };
    for (payload, expected) in [
        (r#"{"p":"off"}"#, BadReason::NoValue),
        (r#"{"p":"OVF"}"#, BadReason::OverRange),
        (r#"{"p":"other"}"#, BadReason::Protocol),
    ] {
        let reading = read(&gauge, Some("/p"), payload);
        assert!(
            matches!(reading, Reading::Bad(reason, _) if reason == expected),
            "{payload}: {reading:?}"
        );
    }
}
