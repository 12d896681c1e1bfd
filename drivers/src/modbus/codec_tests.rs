//! Tests the tag codec with register contents as device manuals list them.

use super::*;
use ValueType::{Bcd16, Bcd32, Bool, F32, I16, Text, U16, U32};
use WordOrder::{Big, Little};
use labkeeper_model::BadReason;
use labkeeper_model::site::{RangeBound, Table};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

const HOLDING_10: RegisterSource = RegisterSource::at(Register {
    table: Table::Holding,
    address: 10,
});

fn tag(value_type: ValueType, source: RegisterSource) -> TagSpec {
    TagSpec {
        source: source.into(),
        value_type,
        ..TagSpec::default()
    }
}

fn bits(value_type: ValueType, first: u8, count: u8, of: ValueType) -> TagSpec {
    tag(
        value_type,
        RegisterSource {
            bits: Some(Bits { first, count, of }),
            ..HOLDING_10
        },
    )
}

fn read(tag: &TagSpec, words: &[u16]) -> Result<Value, BadReason> {
    TagCodec::of(tag)
        .unwrap()
        .decode(&RawData::Words(words.to_vec()), 10)
        .map_err(RegisterValueError::reason)
}

fn encode(tag: &TagSpec, value: Value) -> Result<EncodedWrite, TagValueError> {
    TagCodec::of(tag).unwrap().encode(&value)
}

#[test]
fn strings_can_be_latin_1_and_padded() {
    let latin1 = RegisterSource {
        is_latin1: true,
        ..HOLDING_10
    };
    let padded = [0x2032, 0x30b0, 0x4320];
    assert_eq!(
        read(&tag(Text(6), HOLDING_10), &padded),
        Err(BadReason::Protocol)
    );
    assert_words(&tag(Text(6), latin1), Value::Text(" 20°C ".into()), &padded);
    assert_eq!(
        read(
            &tag(
                Text(6),
                RegisterSource {
                    trim: true,
                    ..latin1
                }
            ),
            &padded
        ),
        Ok(Value::Text("20°C".into()))
    );
    assert!(matches!(
        encode(&tag(Text(6), latin1), Value::Text("5 €".into())),
        Err(TagValueError::WrongType { .. })
    ));
}

fn assert_words(tag: &TagSpec, value: Value, words: &[u16]) {
    assert_eq!(read(tag, words), Ok(value.clone()));
    assert_eq!(
        encode(tag, value),
        Ok(EncodedWrite::Whole(RawData::Words(words.to_vec())))
    );
}

#[test]
fn numbers_support_four_byte_orders_and_strings_two() {
    let orders = [
        (Big, Big, [0x0a0b, 0x0c0d]),
        (Little, Big, [0x0b0a, 0x0d0c]),
        (Big, Little, [0x0c0d, 0x0a0b]),
        (Little, Little, [0x0d0c, 0x0b0a]),
    ];
    for (byte_order, word_order, words) in orders {
        assert_words(
            &tag(
                U32,
                RegisterSource {
                    byte_order,
                    word_order,
                    ..HOLDING_10
                },
            ),
            Value::U64(0x0a0b_0c0d),
            &words,
        );
    }
    assert_words(
        &tag(
            Text(3),
            RegisterSource {
                byte_order: Little,
                ..HOLDING_10
            },
        ),
        Value::Text("abc".into()),
        &[0x6261, 0x0063],
    );
}

#[test]
fn coils_are_encoded_as_bits_and_registers_as_words() {
    let coil = tag(
        Bool,
        RegisterSource::at(Register {
            table: Table::Coil,
            address: 0,
        }),
    );
    assert_eq!(
        encode(&coil, Value::Bool(true)),
        Ok(EncodedWrite::Whole(RawData::Bits(vec![true])))
    );
    assert_words(&tag(Bool, HOLDING_10), Value::Bool(true), &[1]);
    assert_words(
        &TagSpec {
            scale: 0.1,
            ..tag(U16, HOLDING_10)
        },
        Value::F64(1.5),
        &[15],
    );
}

#[test]
fn bcd_round_trips_and_invalid_digits_are_rejected() {
    assert_words(
        &tag(Bcd32, HOLDING_10),
        Value::U64(12_345_678),
        &[0x1234, 0x5678],
    );
    assert_words(
        &TagSpec {
            scale: 0.1,
            ..tag(Bcd16, HOLDING_10)
        },
        Value::F64(90.5),
        &[0x0905],
    );
    assert_eq!(
        read(&tag(Bcd16, HOLDING_10), &[0x12a4]),
        Err(BadReason::Protocol)
    );
    assert_eq!(
        encode(&tag(Bcd16, HOLDING_10), Value::U64(10_000)),
        Err(TagValueError::OutOfRange {
            min: 0.0,
            max: 9_999.0
        })
    );
}

#[test]
fn invalid_codes_decode_to_no_value() {
    let with_default_codes = |tag| TagSpec {
        invalid: NoValueCodes::TypeDefault,
        ..tag
    };
    let thermocouple = with_default_codes(TagSpec {
        scale: 0.1,
        ..tag(I16, HOLDING_10)
    });
    assert_eq!(
        [0x8000, 0x8001].map(|word| read(&thermocouple, &[word])),
        [Err(BadReason::NoValue), Ok(Value::F64(-3276.7))]
    );
    assert_eq!(
        read(&with_default_codes(tag(F32, HOLDING_10)), &[0x7fc0, 0]),
        Err(BadReason::NoValue)
    );
    assert_eq!(
        read(&with_default_codes(tag(Bcd16, HOLDING_10)), &[0xffff]),
        Err(BadReason::NoValue)
    );
    assert_eq!(
        read(&with_default_codes(bits(Bool, 3, 1, U16)), &[0xffff]),
        Err(BadReason::NoValue)
    );
    let high_byte = TagSpec {
        invalid: NoValueCodes::Codes(vec![255.0]),
        ..bits(U16, 8, 8, U16)
    };
    assert_eq!(
        [0xff01, 0x00ff].map(|word| read(&high_byte, &[word])),
        [Err(BadReason::NoValue), Ok(Value::U64(0))]
    );
}

#[test]
fn bit_fields_count_from_the_least_significant_bit() {
    assert_eq!(
        [0x0008, 0xfff7].map(|word| read(&bits(Bool, 3, 1, U16), &[word])),
        [true, false].map(|bit| Ok(Value::Bool(bit)))
    );
    assert_eq!(read(&bits(U16, 4, 8, U16), &[0x1234]), Ok(Value::U64(0x23)));
    assert_eq!(
        encode(&bits(U16, 4, 2, U16), Value::U64(2)),
        Ok(EncodedWrite::Bits {
            mask: 0x30,
            bits: 0x20
        })
    );
    assert!(
        encode(&bits(U16, 4, 2, U16), Value::U64(4)).is_err(),
        "the value would overflow into the next bit"
    );
}

#[test]
fn flags_in_a_float_use_its_absolute_value() {
    let flag = |bit, sum: f32| {
        read(
            &bits(Bool, bit, 1, F32),
            &[(sum.to_bits() >> 16) as u16, sum.to_bits() as u16],
        )
    };
    let set_flags = |sum| {
        (0..32)
            .filter(|bit| flag(*bit, sum) == Ok(Value::Bool(true)))
            .collect::<Vec<_>>()
    };
    assert_eq!(
        [
            set_flags(17.0),
            set_flags(-17.0),
            set_flags(1_073_741_824.0)
        ],
        [vec![0, 4], vec![0, 4], vec![30]]
    );
    assert_eq!(
        [flag(0, 1.5), flag(0, f32::NAN)],
        [Err(BadReason::Protocol), Err(BadReason::Protocol)]
    );
}

#[test]
fn exponent_register_scales_the_value() {
    let power = tag(
        I16,
        RegisterSource {
            exponent: Some(Register {
                table: Table::Holding,
                address: 12,
            }),
            ..HOLDING_10
        },
    );
    assert_eq!(
        TagCodec::of(&power).unwrap().span(),
        Span {
            first: HOLDING_10.first,
            count: 3
        }
    );
    let read_with_exponent = |exponent: i16| read(&power, &[3, 99, exponent.cast_unsigned()]);
    assert_eq!(
        [-1, 0, 2].map(read_with_exponent),
        [0.3, 3.0, 300.0].map(|value| Ok(Value::F64(value)))
    );
    assert_eq!(read_with_exponent(i16::MIN), Err(BadReason::NoValue));
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn bit_field_round_trips_and_leaves_other_bits_unchanged(first in 0u8..16, count in 1u8..=16, number: u16, before: u16, swapped: bool) {
        let bit_field = Bits { first, count: count.min(16 - first), of: U16 };
        let tag = tag(U16, RegisterSource { bits: Some(bit_field), byte_order: if swapped { Little } else { Big }, ..HOLDING_10 });
        let value = Value::U64(u64::from(number) & bit_field.max_value());
        let Ok(EncodedWrite::Bits { mask, bits }) = encode(&tag, value.clone()) else { return Err(TestCaseError::fail("not written")) };
        prop_assert_eq!((mask.count_ones(), bits & !mask), (bit_field.count.into(), 0));
        prop_assert_eq!(read(&tag, &[before & !mask | bits]), Ok(value));
    }
}

#[test]
fn bounds_take_precedence_over_invalid_codes() {
    let gauge = TagSpec {
        invalid: NoValueCodes::TypeDefault,
        over_range: Some(Box::new(RangeBound {
            codes: vec![32767.0],
            ..RangeBound::default()
        })),
        under_range: Some(Box::new(RangeBound {
            codes: vec![32768.0],
            value: Some(-200.0),
            ..RangeBound::default()
        })),
        ..tag(I16, HOLDING_10)
    };
    assert_eq!(read(&gauge, &[0x7FFF]), Err(BadReason::OverRange));
    assert_eq!(read(&gauge, &[0x8000]), Ok(Value::I64(-200)));
}
