use super::*;
use labkeeper_model::{BadReason, Quality, Value};
use proptest::prelude::*;

fn value() -> impl Strategy<Value = Option<Value>> {
    let number =
        any::<f64>().prop_map(|number| Value::F64(if number.is_nan() { 0.5 } else { number }));
    prop_oneof![
        Just(None),
        any::<bool>().prop_map(|flag| Some(Value::Bool(flag))),
        any::<u64>().prop_map(|integer| Some(Value::U64(integer))),
        number.prop_map(Some),
        ".{0,12}".prop_map(|text| Some(Value::Text(text))),
    ]
}

fn tag_sample() -> impl Strategy<Value = TagSample> {
    let quality = prop_oneof![Just(Quality::Good), Just(Quality::Bad(BadReason::Timeout))];
    (any::<u32>(), -100_000..=0_i64, value(), quality).prop_map(|(tag, time_ms, value, quality)| {
        let mut stored = StoredValue::new(value.as_ref(), quality);
        // NaN does not compare equal to itself. The quality byte already shows that there is no
        // number.
        stored.number = if stored.number.is_nan() {
            0.0
        } else {
            stored.number
        };
        TagSample {
            tag,
            time_ms,
            value: stored,
        }
    })
}

fn record_body() -> impl Strategy<Value = RecordBody> {
    let tag = (any::<(u32, u32)>(), "[a-z]{1,9}/[a-z]{1,9}", ".{0,4}").prop_map(
        |((number, every_ms), tag, unit)| TagHeader {
            number,
            tag,
            unit,
            kind: "f32".into(),
            every_ms,
        },
    );
    let header =
        (".{0,9}", prop::collection::vec(tag, 0..9)).prop_map(|(cause, tags)| ChunkHeader {
            node: "lab-a".into(),
            cause,
            tags: tags.into(),
            block_tags: [1, 5].into(),
        });
    prop_oneof![
        header.prop_map(RecordBody::Chunk),
        prop::collection::vec(tag_sample(), 0..99).prop_map(RecordBody::Samples),
        any::<(i64, i64, u64, bool)>().prop_map(|(from_ms, to_ms, samples, has_tag)| {
            RecordBody::Loss(Loss {
                from_ms,
                to_ms,
                reason: GapReason::Disk,
                samples,
                tag: has_tag.then(|| "bank/level".to_owned()),
            })
        }),
    ]
}

fn record() -> impl Strategy<Value = Record> {
    ("[a-z]{1,9}", any::<u64>(), any::<u64>(), record_body()).prop_map(
        |(segment, epoch, number, body)| Record {
            stream: StreamId {
                segment,
                epoch: Epoch(epoch),
            },
            number,
            until_ms: 0,
            body,
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, ..ProptestConfig::default() })]

    #[test]
    fn records_round_trip(records in prop::collection::vec(record(), 1..5)) {
        let mut bytes = vec![];
        records.iter().for_each(|record| record.write(&mut bytes));
        // The journal preallocates with zeros.
        bytes.extend([0; 64]);
        let mut rest = &bytes[..];
        for record in records {
            let (decoded, length) = Record::read(rest).expect("a valid record");
            prop_assert_eq!(decoded, record);
            rest = &rest[length..];
        }
        prop_assert_eq!(Record::read(rest), Err(RecordError::End));
    }

    #[test]
    fn changed_byte_is_detected(record in record(), at in any::<prop::sample::Index>(), change in 1..=255_u8) {
        let mut bytes = vec![];
        record.write(&mut bytes);
        let at = at.index(bytes.len());
        bytes[at] ^= change;
        prop_assert!(Record::read(&bytes).is_err());
    }

    #[test]
    fn arbitrary_bytes_never_cause_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        // Use a valid length and checksum, so that decoding gets past the first check.
        let mut record = u32::try_from(bytes.len()).expect("in range").to_le_bytes().to_vec();
        record.extend(crc32fast::hash(&bytes).to_le_bytes());
        record.extend(&bytes);
        prop_assert!(Record::read(&record).is_err());
    }
}

/// A record as the first version wrote it.
const GOLDEN: &str = "4a0000002853f60a0a046372796f1007182a20809494caca332830323528b52ffd20306501005402122e0a0800000000070000001208f4010000640000001a100029f8407f220201812a026f6e010019600c";

#[test]
fn first_record_format_stays_readable() {
    let stored = |value: Value| StoredValue::new(Some(&value), Quality::Good);
    let samples = vec![
        TagSample {
            tag: 0,
            time_ms: 1_772_366_399_500,
            value: stored(Value::F64(12.5)),
        },
        TagSample {
            tag: 7,
            time_ms: 1_772_366_399_900,
            value: stored(Value::Text("on".into())),
        },
    ];
    let stream = StreamId {
        segment: "cryo".into(),
        epoch: Epoch(7),
    };
    let record = Record {
        stream,
        number: 42,
        until_ms: 1_772_366_400_000,
        body: RecordBody::Samples(samples),
    };
    let bytes: Vec<u8> = (0..GOLDEN.len() / 2)
        .map(|at| u8::from_str_radix(&GOLDEN[2 * at..2 * at + 2], 16).expect("hex"))
        .collect();
    let (decoded, _) = Record::read(&bytes).expect("a record");
    // Compare the debug output, because a text value has NaN as its number.
    assert_eq!(format!("{decoded:?}"), format!("{record:?}"));
}

#[test]
fn chunk_header_without_sample_intervals_stays_readable() {
    let bytes = include_bytes!("../golden/chunk.lkj");
    let (decoded, length) = Record::read(bytes).expect("a record");
    let RecordBody::Chunk(header) = decoded.body else {
        panic!("expected a chunk header")
    };
    assert_eq!(
        (length, header.node.as_str(), header.tags.len()),
        (bytes.len(), "lab-a", 19)
    );
    let level = TagHeader {
        number: 1,
        tag: "bank-cryo/level".into(),
        unit: "mm".into(),
        kind: "u16".into(),
        every_ms: 0,
    };
    assert_eq!(header.tags[1], level);
}
