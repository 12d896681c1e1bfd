//! Tests that a plan covers every tag exactly once, respects the device's limits, and reads nothing
//! else.

use super::*;
use Table::{Coil, Discrete, Holding, Input};
use proptest::prelude::*;
use std::collections::BTreeSet;

type Shape = (Table, u16, u16);

fn tags(shapes: impl IntoIterator<Item = Shape>) -> Vec<(Span, usize)> {
    shapes
        .into_iter()
        .map(|(table, address, count)| Span {
            first: Register { table, address },
            count,
        })
        .zip(0..)
        .collect()
}

fn shapes(requests: &[ReadRequest<Span>]) -> Vec<Shape> {
    requests
        .iter()
        .map(|r| (r.query.first.table, r.query.first.address, r.query.count))
        .collect()
}

fn planned(tag_shapes: impl IntoIterator<Item = Shape>) -> Vec<Shape> {
    shapes(&plan(tags(tag_shapes), &ModbusOptions::default()))
}

#[test]
fn adjacent_tags_share_a_request_and_gaps_split_it() {
    let all = [
        (Holding, 0, 2),
        (Holding, 2, 1),
        (Holding, 4, 4),
        (Input, 3, 1),
    ];
    assert_eq!(
        planned(all),
        [(Input, 3, 1), (Holding, 0, 3), (Holding, 4, 4)]
    );
}

#[test]
fn two_tags_on_one_register_are_read_once() {
    assert_eq!(planned([(Holding, 7, 1); 2]), [(Holding, 7, 1)]);
}

#[test]
fn request_ends_at_the_protocol_limit_without_splitting_a_tag() {
    assert_eq!(
        planned((0..63).map(|i| (Holding, i * 2, 2))),
        [(Holding, 0, 124), (Holding, 124, 2)]
    );
    assert_eq!(
        planned((0..2_001).map(|i| (Coil, i, 1))),
        [(Coil, 0, 2_000), (Coil, 2_000, 1)]
    );
}

#[test]
fn halving_omits_the_gap_and_never_splits_one_register() {
    let options = ModbusOptions {
        gap: 10,
        ..ModbusOptions::default()
    };
    let halves = halve(
        tags([
            (Holding, 0, 1),
            (Holding, 0, 1),
            (Holding, 0, 1),
            (Holding, 9, 2),
        ]),
        &options,
    )
    .unwrap();
    assert_eq!(shapes(&halves), [(Holding, 0, 1), (Holding, 9, 2)]);
    assert_eq!(halve(tags([(Holding, 0, 1); 16]), &options), None);
}

fn any_shape() -> impl Strategy<Value = Shape> {
    // Dense addresses make adjacent tags, overlaps and limits common. The highest addresses test
    // for overflow.
    let address = prop_oneof![0u16..400, 0u16..6_000, 65_300u16..=65_535];
    let table = prop::sample::select(vec![Coil, Discrete, Input, Holding]);
    (table, address, prop_oneof![4 => 1u16..=4, 1 => 1u16..=125]).prop_map(
        |(table, address, count)| {
            let count = if table.is_bits() { 1 } else { count };
            (table, address.min(u16::MAX - (count - 1)), count)
        },
    )
}

proptest! {
    #[test]
    fn plan_reads_each_tag_once_and_bridges_only_allowed_gaps(
        shapes in prop::collection::vec(any_shape(), 0..300),
        refused in prop::collection::vec(0usize..50, 0..5),
        gap in prop_oneof![Just(0u16), 0u16..20],
        (registers_max, bits_max) in (1u16..=125, 1u16..=2_000),
    ) {
        let tags = tags(shapes);
        let options = ModbusOptions { registers_max, bits_max, gap, ..ModbusOptions::default() };
        let mut requests = plan(tags.clone(), &options);
        for index in refused {
            if let Some(halves) =
                requests.get(index).and_then(|request| halve(request.tags.iter().map(|tag| tags[*tag]).collect(), &options))
            {
                requests.splice(index..=index, halves);
            }
        }
        let mut seen = BTreeSet::new();
        for ReadRequest { query, tags: indices } in requests {
            let count_max = if query.first.table.is_bits() { bits_max } else { registers_max };
            prop_assert!(indices.len() == 1 || query.count <= count_max);
            prop_assert_eq!(query.first, tags[indices[0]].0.first);
            let mut covered = u32::from(query.first.address);
            for tag in indices {
                let span = tags[tag].0;
                prop_assert!(seen.insert(tag), "read twice");
                prop_assert!(span.first.table == query.first.table && span.first.address >= query.first.address);
                prop_assert!(u32::from(span.first.address) <= covered + u32::from(gap), "reads an address that is not configured");
                covered = covered.max(span.end());
            }
            prop_assert_eq!(covered, query.end(), "a tag is split, or the request extends past its tags");
        }
        prop_assert_eq!(seen.len(), tags.len());
    }
}
