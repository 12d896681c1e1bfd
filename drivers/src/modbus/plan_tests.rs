//! The plan covers every tag exactly once, within the device's limits, and reads nothing else.

use super::*;
use Table::{Coil, Discrete, Holding, Input};
use proptest::prelude::*;
use std::collections::BTreeSet;

type Shape = (Table, u16, u16);

fn tags(shapes: impl IntoIterator<Item = Shape>) -> Vec<(Span, usize)> {
    shapes.into_iter().map(|(table, address, count)| Span { first: Register { table, address }, count }).zip(0..).collect()
}

fn shapes(requests: &[Request<Span>]) -> Vec<Shape> {
    requests.iter().map(|r| (r.question.first.table, r.question.first.address, r.question.count)).collect()
}

fn planned(of: impl IntoIterator<Item = Shape>) -> Vec<Shape> {
    shapes(&plan(tags(of), &ModbusOptions::default()))
}

#[test]
fn neighbours_share_a_request_and_gaps_do_not() {
    let all = [(Holding, 0, 2), (Holding, 2, 1), (Holding, 4, 4), (Input, 3, 1)];
    assert_eq!(planned(all), [(Input, 3, 1), (Holding, 0, 3), (Holding, 4, 4)]);
}

#[test]
fn two_views_of_one_register_are_read_once() {
    assert_eq!(planned([(Holding, 7, 1); 2]), [(Holding, 7, 1)]);
}

#[test]
fn a_request_ends_at_the_protocols_limit_without_cutting_a_tag() {
    assert_eq!(planned((0..63).map(|i| (Holding, i * 2, 2))), [(Holding, 0, 124), (Holding, 124, 2)]);
    assert_eq!(planned((0..2_001).map(|i| (Coil, i, 1))), [(Coil, 0, 2_000), (Coil, 2_000, 1)]);
}

#[test]
fn halves_leave_out_the_gap_between_them_and_never_part_one_register() {
    let options = ModbusOptions { gap: 10, ..ModbusOptions::default() };
    let halves = halve(tags([(Holding, 0, 1), (Holding, 0, 1), (Holding, 0, 1), (Holding, 9, 2)]), &options).unwrap();
    assert_eq!(shapes(&halves), [(Holding, 0, 1), (Holding, 9, 2)]);
    assert_eq!(halve(tags([(Holding, 0, 1); 16]), &options), None);
}

fn any_shape() -> impl Strategy<Value = Shape> {
    // Dense addresses, so that neighbours, overlaps and limits are common; and the top, where sums overflow.
    let address = prop_oneof![0u16..400, 0u16..6_000, 65_300u16..=65_535];
    let table = prop::sample::select(vec![Coil, Discrete, Input, Holding]);
    (table, address, prop_oneof![4 => 1u16..=4, 1 => 1u16..=125]).prop_map(|(table, address, count)| {
        let count = if table.is_bits() { 1 } else { count };
        (table, address.min(u16::MAX - (count - 1)), count)
    })
}

proptest! {
    #[test]
    fn every_tag_is_read_exactly_once_and_no_undeclared_cell_beyond_the_gap(
        all in prop::collection::vec(any_shape(), 0..300),
        refused in prop::collection::vec(0usize..50, 0..5),
        gap in prop_oneof![Just(0u16), 0u16..20],
        (registers_max, bits_max) in (1u16..=125, 1u16..=2_000),
    ) {
        let (tags, options) = (tags(all), ModbusOptions { registers_max, bits_max, gap, ..ModbusOptions::default() });
        let mut requests = plan(tags.clone(), &options);
        for at in refused {
            if let Some(halves) = requests.get(at).and_then(|request| halve(request.tags.iter().map(|tag| tags[*tag]).collect(), &options)) {
                requests.splice(at..=at, halves);
            }
        }
        let mut seen = BTreeSet::new();
        for Request { question, tags: of } in requests {
            let most = if question.first.table.is_bits() { bits_max } else { registers_max };
            prop_assert!(of.len() == 1 || question.count <= most);
            prop_assert_eq!(question.first, tags[of[0]].0.first);
            let mut covered = u32::from(question.first.address);
            for tag in of {
                let span = tags[tag].0;
                prop_assert!(seen.insert(tag), "read twice");
                prop_assert!(span.first.table == question.first.table && span.first.address >= question.first.address);
                prop_assert!(u32::from(span.first.address) <= covered + u32::from(gap), "reads an undeclared cell");
                covered = covered.max(span.end());
            }
            prop_assert_eq!(covered, question.end(), "a tag is cut in two, or more is read than the tags have");
        }
        prop_assert_eq!(seen.len(), tags.len());
    }
}
