//! Tests the liveness checker on hand-written records: three nodes, one segment, 40 s. Times are in
//! seconds.

use super::*;

/// Returns the record of a segment that is polled and commanded every second, except during these
/// outages.
fn record(outages: &[(i64, i64)]) -> Record {
    let times: Vec<i64> = (0..40)
        .filter(|at| !outages.iter().any(|(from, to)| from < at && at < to))
        .map(|at| at * SECOND)
        .collect();
    let segment = SegmentRecord {
        polls: times.clone(),
        commands: times.clone(),
        writes: times,
        connections: Vec::new(),
    };
    let nodes = ["n1", "n2", "n3"].map(String::from).into();
    Record {
        nodes,
        span: 0..40 * SECOND,
        segments: [("cryo".to_owned(), segment)].into(),
        alarms: Vec::new(),
    }
}

fn with_alarm(mut record: Record, at: i64, id: &str, text: &str) -> Record {
    record.alarms.push(ActiveAlarm {
        at_ns: at * SECOND,
        shown_by: "n3".into(),
        id: format!("system/{id}"),
        text: text.into(),
        is_chattering: false,
    });
    record
}

fn faults(list: &[(&str, FaultKind, i64)]) -> Faults {
    let mut faults = Faults::default();
    for (node, kind, at) in list {
        faults.begin(node, *kind, at * SECOND);
    }
    faults
}

#[track_caller]
fn assert_violations(record: &Record, faults: &Faults, expected: &[&str]) {
    let found = violations(record, faults);
    assert!(
        found.len() == expected.len()
            && found
                .iter()
                .zip(expected)
                .all(|(found, part)| found.contains(part)),
        "{found:#?}"
    );
}

const UNCONTROLLED: [&str; 2] = ["was not polled", "confirmed no command"];

#[test]
fn control_must_return_within_ten_seconds_even_if_an_alarm_is_raised() {
    let hung = faults(&[("n1", FaultKind::Disk, 2)]);
    let alarmed = |end| {
        with_alarm(
            record(&[(2, end)]),
            8,
            "not-controlled/cryo",
            "the disk of n1 hangs",
        )
    };
    assert_violations(&alarmed(12), &hung, &[]);
    assert_violations(&alarmed(13), &hung, &UNCONTROLLED);
    assert_violations(&alarmed(40), &hung, &UNCONTROLLED);
}

#[test]
fn polling_and_commands_are_each_required() {
    let mut unpolled = record(&[]);
    unpolled
        .segments
        .get_mut("cryo")
        .unwrap()
        .polls
        .truncate(20);
    assert_violations(
        &unpolled,
        &Faults::default(),
        &["was not polled from 19.0 s to 40.0 s"],
    );
    let mut unconfirmed = record(&[]);
    unconfirmed
        .segments
        .get_mut("cryo")
        .unwrap()
        .commands
        .clear();
    assert_violations(&unconfirmed, &Faults::default(), &["confirmed no command"]);
}

#[test]
fn control_must_stay_stable_after_recovery() {
    let cut = faults(&[("n1", FaultKind::Cut, 2)]);
    assert_violations(&record(&[(2, 5), (20, 24)]), &cut, &UNCONTROLLED);
    let mut retaken = record(&[]);
    retaken.segments.get_mut("cryo").unwrap().connections = [4, 6, 14].map(|at| at * SECOND).into();
    assert_violations(&retaken, &cut, &[]);
    retaken
        .segments
        .get_mut("cryo")
        .unwrap()
        .connections
        .push(16 * SECOND);
    assert_violations(&retaken, &cut, &["is not stable"]);
}

#[test]
fn a_new_fault_restarts_the_recovery_time_and_a_repair_does_not() {
    assert_violations(
        &record(&[(20, 26)]),
        &faults(&[
            ("n1", FaultKind::Cut, 2),
            ("n2", FaultKind::DevicesUnreachable, 20),
        ]),
        &[],
    );
    let mut repaired = faults(&[("n1", FaultKind::Cut, 2)]);
    repaired.end(FaultKind::Cut, 20 * SECOND);
    assert_violations(&record(&[(20, 26)]), &repaired, &UNCONTROLLED);
}

#[test]
fn without_a_majority_only_the_alarm_is_required_until_the_majority_returns() {
    let mut two_faults = faults(&[("n1", FaultKind::Down, 2), ("n2", FaultKind::Disk, 2)]);
    let alarmed = |end| with_alarm(record(&[(2, end)]), 8, "no-quorum/site", "");
    assert_violations(&alarmed(40), &two_faults, &[]);
    assert_violations(&record(&[(2, 40)]), &two_faults, &["no alarm named it"]);
    two_faults.end(FaultKind::Disk, 20 * SECOND);
    assert_violations(&alarmed(30), &two_faults, &[]);
    assert_violations(&alarmed(31), &two_faults, &UNCONTROLLED);
}

#[test]
fn a_blocked_pair_leaves_a_majority_until_the_third_node_fails() {
    let outage = with_alarm(record(&[(2, 40)]), 8, "no-keeper/cryo", "n2 is lost");
    for (failed, expected) in [
        ("n1", &UNCONTROLLED[..]),
        ("n2", &UNCONTROLLED),
        ("n3", &[]),
    ] {
        let mut faults = faults(&[(failed, FaultKind::Down, 2)]);
        faults.begin("n1", FaultKind::Cut, 2 * SECOND).peer = Some("n2".into());
        assert_violations(&outage, &faults, expected);
    }
}

#[test]
fn an_outage_needs_a_timely_alarm_with_the_segment_and_the_cause() {
    let unreachable =
        faults(&["n1", "n2", "n3"].map(|node| (node, FaultKind::DevicesUnreachable, 2)));
    for (at, id, text, expected) in [
        (
            9,
            "not-controlled/cryo",
            "no node reaches its devices",
            &[][..],
        ),
        (
            10,
            "not-controlled/cryo",
            "no node reaches its devices",
            &["no alarm named it"],
        ),
        (
            8,
            "not-controlled/furnace",
            "no node reaches its devices",
            &["no alarm named it"],
        ),
        (8, "no-quorum/site", "", &["no alarm named it"]),
        (
            8,
            "not-controlled/cryo",
            "a disk hangs",
            &["did not name the cause"],
        ),
    ] {
        assert_violations(
            &with_alarm(record(&[(2, 40)]), at, id, text),
            &unreachable,
            expected,
        );
    }
}

#[test]
fn the_alarm_of_a_device_counts_only_if_the_network_to_the_devices_is_at_fault() {
    for (kind, id, expected) in [
        (
            FaultKind::DevicesUnreachable,
            "cryo/bank/comm-fault",
            &[][..],
        ),
        (
            FaultKind::DevicesUnreachable,
            "furnace/bank/comm-fault",
            &["no alarm named it"],
        ),
        (
            FaultKind::OutOfFiles,
            "cryo/bank/comm-fault",
            &["no alarm named it"],
        ),
    ] {
        let mut outage = with_alarm(record(&[(2, 11)]), 5, "", "");
        outage.alarms[0].id = id.into();
        assert_violations(&outage, &faults(&[("n1", kind, 2)]), expected);
    }
}

#[test]
fn alarms_about_nodes_must_name_the_faulty_node_and_its_fault() {
    let hung = faults(&[("n1", FaultKind::Disk, 2)]);
    for (at, id, text, expected) in [
        (20, "node-stalled/n1", "its disk hangs", &[][..]),
        (
            20,
            "node-stalled/n1",
            "it does not apply entries",
            &["wrong cause"],
        ),
        (20, "node-lost/n2", "", &["blames a healthy node"]),
        (5, "node-lost/n2", "", &[]),
    ] {
        assert_violations(&with_alarm(record(&[]), at, id, text), &hung, expected);
    }
    let mut lost = with_alarm(record(&[]), 20, "node-lost/n2", "");
    assert_violations(&lost, &faults(&[("n3", FaultKind::Cut, 2)]), &[]);
    lost.alarms[0].is_chattering = true;
    assert_violations(&lost, &hung, &[]);
}

#[test]
fn only_a_chattering_alarm_may_name_an_earlier_fault_of_its_node() {
    let mut faults = faults(&[("n1", FaultKind::Disk, 1)]);
    faults.end(FaultKind::Disk, 2 * SECOND);
    faults.begin("n1", FaultKind::Cut, 20 * SECOND);
    for (text, is_chattering, expected) in [
        ("its disk hangs", true, &[][..]),
        ("its disk hangs", false, &["wrong cause"]),
        ("it cannot apply", true, &["wrong cause"]),
    ] {
        let mut record = with_alarm(record(&[]), 35, "node-stalled/n1", text);
        record.alarms[0].is_chattering = is_chattering;
        assert_violations(&record, &faults, expected);
    }
}
