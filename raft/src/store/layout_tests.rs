use super::*;
use crate::store::disk::VOTE;
use std::collections::BTreeMap;

fn into_map(pairs: Vec<Pair>) -> BTreeMap<Vec<u8>, Bytes> {
    pairs
        .into_iter()
        .map(|(key, value)| (key, value.into()))
        .collect()
}

/// Returns the pairs of entries 3 to 6. Entry 4 has three parts.
fn example_pairs() -> BTreeMap<Vec<u8>, Bytes> {
    into_map(
        (3..7)
            .flat_map(|index| {
                entry_pairs(
                    index,
                    &vec![
                        7;
                        if index == 4 {
                            2 * PART_BYTES_MAX + 1
                        } else {
                            10
                        }
                    ],
                    PART_BYTES_MAX,
                )
            })
            .collect(),
    )
}

#[test]
fn keys_sort_in_index_order() {
    let keys = [
        entry_key(0, 0),
        entry_key(0, 1),
        entry_key(1, 0),
        entry_key(256, 0),
        entry_key(u64::MAX, 0),
        entries_end(),
    ];
    assert!(keys.windows(2).all(|w| w[0] < w[1]));
    assert!(entries_end() < mark_key(""));
    assert_eq!(parse_entry_key(&entry_key(7, 3)), Some((7, 3)));
    assert_eq!(parse_entry_key(&mark_key("eeeeeeeeee")), None);
}

#[test]
fn entry_of_any_size_round_trips() {
    for part in [PART_BYTES_MAX, PART_BYTES_0_1] {
        for size in [0, 1, part, part + 1, 3 * part - 1] {
            let bytes: Vec<u8> = (0..size)
                .map(|i| u8::try_from(i % 251).unwrap_or(0))
                .collect();
            assert_eq!(
                entries(into_map(entry_pairs(5, &bytes, part))),
                Ok(vec![(5, bytes.into())])
            );
        }
    }
}

#[test]
fn flipped_bits_and_wrong_keys_are_detected() {
    let (key, value) = into_map(entry_pairs(5, b"twelve bytes", PART_BYTES_MAX))
        .pop_first()
        .expect("a pair");
    for bit in 0..value.len() * 8 {
        let mut corrupted = value.to_vec();
        corrupted[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(
            decode_entry_value(&key, &corrupted.into()),
            Err(Corruption::Checksum("entry 5 part 0".into())),
            "bit {bit}"
        );
    }
    assert_eq!(
        decode_entry_value(&entry_key(6, 0), &value),
        Err(Corruption::Checksum("entry 6 part 0".into()))
    );
    for len in 0..4 {
        assert_eq!(
            verify_value(&mark_key(VOTE), &value.slice(..len)),
            Err(Corruption::Truncated("vote".into()))
        );
    }
}

#[test]
fn missing_part_is_detected() {
    for part in 0..3 {
        let mut pairs = example_pairs();
        pairs.remove(&entry_key(4, part));
        assert_eq!(entries(pairs), Err(Corruption::BadParts(4)), "part {part}");
    }
    let indexes: Vec<u64> = entries(example_pairs())
        .expect("intact")
        .iter()
        .map(|(index, _)| *index)
        .collect();
    assert_eq!(indexes, [3, 4, 5, 6]);
}
