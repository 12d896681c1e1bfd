//! Tests the conversion of values, qualities and samples.

use labkeeper_model::{BadReason, Quality, Sample, Timestamp, UncertainReason, Value};
use labkeeper_proto::convert::ConvertError;
use labkeeper_proto::v1;
use prost::Message as _;

const QUALITIES: [Quality; 16] = [
    Quality::Good,
    Quality::Uncertain(UncertainReason::Stale),
    Quality::Uncertain(UncertainReason::OutOfRange),
    Quality::Bad(BadReason::NotYetRead),
    Quality::Bad(BadReason::CommFailure),
    Quality::Bad(BadReason::Timeout),
    Quality::Bad(BadReason::Protocol),
    Quality::Bad(BadReason::DeviceError),
    Quality::Bad(BadReason::Configuration),
    Quality::Bad(BadReason::NotOwned),
    Quality::Bad(BadReason::OwnerUnreachable),
    Quality::Bad(BadReason::Quarantined),
    Quality::Bad(BadReason::NoValue),
    Quality::Uncertain(UncertainReason::Source),
    Quality::Bad(BadReason::OverRange),
    Quality::Bad(BadReason::UnderRange),
];

fn round_trip(value: &Value) -> Value {
    let bytes = v1::Value::from(value).encode_to_vec();
    v1::Value::decode(&bytes[..])
        .expect("the encoded value decodes")
        .try_into()
        .expect("the decoded value converts")
}

#[test]
fn all_value_types_round_trip_including_extremes() {
    let values = [
        Value::Bool(true),
        Value::Bool(false),
        Value::I64(i64::MIN),
        Value::I64(i64::MAX),
        Value::U64(0),
        Value::U64(u64::MAX),
        Value::F64(-0.0),
        Value::F64(f64::MIN_POSITIVE),
        Value::F64(f64::INFINITY),
        Value::Text(String::new()),
        Value::Text("Grüße".into()),
    ];
    for value in values {
        assert_eq!(round_trip(&value), value);
    }
    let nan = Value::F64(f64::from_bits(0x7ff8_0000_0000_0001));
    assert!(
        matches!(round_trip(&nan), Value::F64(v) if v.to_bits() == 0x7ff8_0000_0000_0001),
        "NaN keeps its bits"
    );
}

#[test]
fn qualities_round_trip_with_distinct_numbers() {
    let mut numbers: Vec<i32> = vec![];
    for quality in QUALITIES {
        let wire = v1::Quality::from(quality);
        numbers.push(wire.into());
        assert_eq!(Quality::try_from(wire), Ok(quality));
    }
    assert_eq!(numbers, (1..=16).collect::<Vec<i32>>());
    assert!(
        v1::Quality::try_from(17).is_err(),
        "a quality was added to the proto: add it here"
    );
}

#[test]
fn sample_round_trips_with_and_without_a_value() {
    for value in [None, Some(Value::F64(21.5))] {
        let sample = Sample {
            time: Timestamp(-1),
            value,
            quality: Quality::Bad(BadReason::Timeout),
        };
        assert_eq!(Sample::try_from(v1::Sample::from(&sample)), Ok(sample));
    }
}

#[test]
fn missing_or_unknown_fields_are_named_in_the_error() {
    assert_eq!(
        Value::try_from(v1::Value { kind: None }),
        Err(ConvertError::new("value", "is missing"))
    );
    let unknown = v1::Sample {
        time_unix_ns: 0,
        value: None,
        quality: 99,
        ..Default::default()
    };
    assert_eq!(
        Sample::try_from(unknown).map_err(|e| e.field),
        Err("quality".into())
    );
    let absent = v1::Sample {
        time_unix_ns: 0,
        value: None,
        quality: 0,
        ..Default::default()
    };
    assert!(Sample::try_from(absent).is_err());
}

#[test]
fn sample_has_only_qualities_that_version_0_4_knows() {
    for quality in QUALITIES {
        let sample = Sample {
            time: Timestamp(1),
            value: None,
            quality,
        };
        let wire = v1::Sample::from(&sample);

        assert!(wire.quality <= i32::from(v1::Quality::UncertainSource));
        assert_eq!(Sample::try_from(wire), Ok(sample));
    }
}
