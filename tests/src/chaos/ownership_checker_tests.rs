//! Tests the ownership checker on hand-written logs, both valid and invalid.

use super::*;

/// Parses accesses: "a4" is a write by node a under epoch 4, "a4!" is its claim, and "a" is a write
/// without an epoch. They arrive 10 ms apart, starting at 10 ms.
fn parse_accesses(spec: &str) -> Vec<DeviceAccess> {
    let access = |(n, text): (usize, &str)| DeviceAccess {
        at_ns: 10_000_000 * (n as i64 + 1),
        device: "chiller".into(),
        segment: "cryo".into(),
        node: text[..1].to_owned(),
        epoch: text[1..].trim_end_matches('!').parse().ok(),
        claim: text.ends_with('!'),
        description: "write".into(),
    };
    spec.split_whitespace().enumerate().map(access).collect()
}

/// Parses grants: "a4@15" grants epoch 4 to node a at 15 ms.
fn parse_grants(spec: &str) -> Vec<SegmentGrant> {
    let grant = |text: &str| {
        let (node, at) = text.split_once('@').unwrap();
        let at_ns = at.parse::<i64>().ok().map(|ms| ms * 1_000_000);
        SegmentGrant {
            segment: "cryo".into(),
            epoch: node[1..].parse().unwrap(),
            owner: node[..1].to_owned(),
            at_ns,
        }
    };
    spec.split_whitespace().map(grant).collect()
}

fn count_violations(all_accesses: &str, all_grants: &str) -> usize {
    find_violations(&parse_accesses(all_accesses), &parse_grants(all_grants)).len()
}

#[test]
fn accesses_in_grant_order_are_valid() {
    for (accesses, grants) in [
        ("", ""),
        ("a4 a4 b5 b5 a6", "a4@5 b5@25 a6@45"),
        ("a4 a6", "a4@5 b5@15 a6@16"),
        ("a4! a4 b5! a4! b5 b5", "a4@5 b5@25"),
        ("a a b b a", "a4@5 b5@25 a6@45"),
        ("a b", "a4@5 c5@12 b6@17"),
        ("a a", "a4@5 b5@99"),
    ] {
        assert_eq!(
            count_violations(accesses, grants),
            0,
            "{accesses} under {grants}"
        );
    }
}

#[test]
fn write_with_stale_epoch_is_a_violation() {
    assert_eq!(count_violations("a4 b5 a4", "a4@? b5@?"), 1);
    assert_eq!(
        count_violations("a4 b5 a4 b5 a4", "a4@? b5@?"),
        2,
        "each stale write is reported"
    );
    assert_eq!(
        count_violations("a4 b5! a4", "a4@? b5@?"),
        1,
        "a claim ends the epochs before it"
    );
}

#[test]
fn shared_or_ungranted_epoch_is_a_violation() {
    assert_eq!(
        count_violations("a4 b4", "a4@?"),
        2,
        "b shared a's epoch, and was never granted it"
    );
    assert_eq!(
        count_violations("a4 a5", "a4@?"),
        1,
        "epoch 5 was never granted"
    );
}

#[test]
fn write_after_next_grant_is_a_violation_even_if_successor_is_idle() {
    assert_eq!(count_violations("a4 a4", "a4@5 b5@15"), 1);
    assert_eq!(
        count_violations("a4 a4", "a4@5 b5@?"),
        0,
        "this cannot be detected without grant times"
    );
    assert_eq!(
        count_violations("a a", "a4@5 b5@15"),
        1,
        "the sender alone also reveals it"
    );
    assert_eq!(count_violations("a a b a", "a4@5 b5@25 a6@35"), 0);
}

#[test]
fn write_within_rounding_error_of_a_grant_is_tolerated() {
    assert_eq!(
        ["a a", "a4 a4", "a b"].map(|accesses| count_violations(accesses, "a4@5 b5@19")),
        [0; 3]
    );
    assert_eq!(
        ["a a", "a4 a4"].map(|accesses| count_violations(accesses, "a4@5 b5@17")),
        [1; 2],
        "3 ms exceeds the rounding error"
    );
    assert_eq!(
        count_violations("a b", "a4@5 b5@21"),
        1,
        "a grant is never earlier than its reported time"
    );
}

#[test]
fn senders_without_epochs_must_follow_grant_order() {
    assert_eq!(
        count_violations("a b a", "a4@? b5@?"),
        1,
        "a was never granted again"
    );
    assert_eq!(
        count_violations("a b a b", "a4@? b5@?"),
        1,
        "the writes of b are valid"
    );
    assert_eq!(count_violations("c", "a4@? b5@?"), 1);
}

#[test]
fn each_device_is_checked_against_the_grants_of_its_segment() {
    let mut accesses = parse_accesses("a4 b5");
    accesses[1].device = "pump".into();
    accesses[1].segment = "vacuum".into();
    let mut grants = parse_grants("a4@? b5@?");
    grants[1].segment = "vacuum".into();
    assert_eq!(find_violations(&accesses, &grants), Vec::<String>::new());
    accesses.swap(0, 1);
    assert_eq!(
        find_violations(&accesses, &grants),
        Vec::<String>::new(),
        "epochs of different devices are not compared"
    );
}
