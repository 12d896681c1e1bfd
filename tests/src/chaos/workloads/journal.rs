//! Checks the alarm journal against the responses that clients received. Every accepted operation
//! must be recorded exactly once, and the rows of each alarm must be in a valid order.
//!
//! ```text
//!   occurrence:  RAISED 1 ── RAISED 2 ── RAISED 3          each once, none skipped
//!   shelf:       SHELVED ── UNSHELVED or UNSHELVED-AUTO    alternating, and no automatic end before the expiry
//! ```

use super::{acks, shelves};
use labkeeper_proto::v1::AlarmJournalEntry as Row;
use std::collections::BTreeMap;

/// Returns every violation in a complete journal. `rows` must be oldest first.
pub fn find_violations(
    rows: &[Row],
    acks: &[acks::AckRecord],
    shelves: &[shelves::ShelveRecord],
) -> Vec<String> {
    let mut violations = Vec::new();
    let gap = rows
        .windows(2)
        .filter(|pair| pair[1].number != pair[0].number + 1);
    violations
        .extend(gap.map(|pair| format!("row {} follows row {}", pair[1].number, pair[0].number)));
    let mut alarms: BTreeMap<&str, Vec<&Row>> = BTreeMap::new();
    for row in rows {
        alarms.entry(&row.alarm).or_default().push(row);
    }
    for rows in alarms.values() {
        violations.extend(check_occurrences(rows));
        violations.extend(check_shelving(rows));
    }
    for ack in acks {
        let matching = rows_with_marker(rows, "ACK", &ack.marker);
        let is_valid = ack.outcome.possible_executions().contains(&matching.len())
            && matching
                .iter()
                .all(|row| (&row.alarm, row.occurrence) == (&ack.alarm, ack.occurrence));
        violations
            .extend((!is_valid).then(|| format!("{ack:?} is in the journal as {matching:?}")));
    }
    for shelf in shelves {
        let matching = rows_with_marker(
            rows,
            if shelf.until_ns.is_some() {
                "SHELVED"
            } else {
                "UNSHELVED"
            },
            &shelf.marker,
        );
        let is_valid = shelf
            .outcome
            .possible_executions()
            .contains(&matching.len())
            && matching.iter().all(|row| row.alarm == shelf.alarm);
        violations
            .extend((!is_valid).then(|| format!("{shelf:?} is in the journal as {matching:?}")));
        let end = matching
            .last()
            .filter(|_| shelf.until_ns.is_some())
            .and_then(|row| unshelve_row(rows, row));
        let early = end.filter(|end| {
            end.transition == "UNSHELVED-AUTO" && Some(end.time_unix_ns) < shelf.until_ns
        });
        violations.extend(early.map(|end| format!("{shelf:?} expired too early: {end:?}")));
    }
    violations
}

fn rows_with_marker<'a>(rows: &'a [Row], transition: &str, marker: &str) -> Vec<&'a Row> {
    rows.iter()
        .filter(|row| row.transition == transition && row.text.contains(marker))
        .collect()
}

/// Returns the row that ended the shelf which `shelved` began.
fn unshelve_row<'a>(rows: &'a [Row], shelved: &Row) -> Option<&'a Row> {
    rows.iter().find(|row| {
        row.number > shelved.number
            && row.alarm == shelved.alarm
            && row.transition.starts_with("UNSHELVED")
    })
}

/// Checks that each occurrence is raised once, and that the numbers are consecutive.
fn check_occurrences(rows: &[&Row]) -> Vec<String> {
    let raised: Vec<&&Row> = rows
        .iter()
        .filter(|row| row.transition == "RAISED")
        .collect();
    let pairs = raised
        .windows(2)
        .filter(|pair| pair[1].occurrence != pair[0].occurrence + 1);
    pairs
        .map(|pair| format!("{:?} follows {:?}", pair[1], pair[0]))
        .collect()
}

/// Checks that shelving and unshelving alternate, and that the alarm is not shelved at the end.
fn check_shelving(rows: &[&Row]) -> Vec<String> {
    let mut is_shelved = false;
    let mut violations = Vec::new();
    for row in rows
        .iter()
        .filter(|row| row.transition.ends_with("SHELVED") || row.transition == "UNSHELVED-AUTO")
    {
        let begins = row.transition == "SHELVED";
        if begins == is_shelved {
            violations.push(format!(
                "{} although the alarm was already in that state: {row:?}",
                row.transition
            ));
        }
        is_shelved = begins;
    }
    violations.extend(is_shelved.then(|| format!("{} was never unshelved", rows[0].alarm)));
    violations
}

#[cfg(test)]
mod tests {
    use super::super::RequestOutcome;
    use super::*;
    use labkeeper_proto::v1::AlarmDeedResponse;

    fn journal(rows: &[(&str, u64, &str)]) -> Vec<Row> {
        let row = |(n, (transition, occurrence, text)): (u64, &(&str, u64, &str))| Row {
            number: n,
            alarm: "a".into(),
            transition: (*transition).to_owned(),
            occurrence: *occurrence,
            text: (*text).to_owned(),
            time_unix_ns: i64::try_from(n).expect("few"),
            ..Row::default()
        };
        (1..).zip(rows).map(row).collect()
    }

    fn outcome(refused: bool, in_doubt: bool) -> RequestOutcome<AlarmDeedResponse> {
        let result = if refused {
            Err(tonic::Status::not_found("no"))
        } else {
            Ok(AlarmDeedResponse::default())
        };
        RequestOutcome { result, in_doubt }
    }

    fn count_ack_violations(rows: &[(&str, u64, &str)], refused: bool, in_doubt: bool) -> usize {
        let record = acks::AckRecord {
            alarm: "a".into(),
            occurrence: 1,
            marker: "m".into(),
            outcome: outcome(refused, in_doubt),
        };
        find_violations(&journal(rows), &[record], &[]).len()
    }

    fn count_shelve_violations(rows: &[(&str, u64, &str)], until_ns: Option<i64>) -> usize {
        let record = shelves::ShelveRecord {
            alarm: "a".into(),
            marker: "m".into(),
            until_ns,
            outcome: outcome(false, false),
        };
        find_violations(&journal(rows), &[], &[record]).len()
    }

    #[test]
    fn acknowledgement_is_recorded_once_for_the_observed_occurrence() {
        let raised = ("RAISED", 1, "");
        let ack = ("ACK", 1, "m");
        assert_eq!(count_ack_violations(&[raised, ack], false, false), 0);
        assert_eq!(
            [
                count_ack_violations(&[raised], true, false),
                count_ack_violations(&[raised], true, true),
                count_ack_violations(&[raised, ack], true, true)
            ],
            [0, 0, 0]
        );
        assert_eq!(count_ack_violations(&[raised], false, false), 1, "lost");
        assert_eq!(
            count_ack_violations(&[raised, ack, ack], false, true),
            1,
            "twice"
        );
        assert_eq!(
            count_ack_violations(&[raised, ack], true, false),
            1,
            "rejected but executed"
        );
        assert_eq!(
            count_ack_violations(&[raised, ("RAISED", 2, ""), ("ACK", 2, "m")], false, false),
            1,
            "for an occurrence that the client had not observed"
        );
    }

    #[test]
    fn each_occurrence_is_raised_once() {
        assert_eq!(
            find_violations(
                &journal(&[("RAISED", 1, ""), ("CLEARED", 1, ""), ("RAISED", 2, "")]),
                &[],
                &[]
            )
            .len(),
            0
        );
        assert_eq!(
            find_violations(&journal(&[("RAISED", 1, ""), ("RAISED", 1, "")]), &[], &[]).len(),
            1
        );
        assert_eq!(
            find_violations(&journal(&[("RAISED", 1, ""), ("RAISED", 3, "")]), &[], &[]).len(),
            1
        );
        let mut gap = journal(&[("RAISED", 1, ""), ("CLEARED", 1, "")]);
        gap[1].number = 3;
        assert_eq!(find_violations(&gap, &[], &[]).len(), 1);
    }

    #[test]
    fn shelf_ends_once_and_not_before_its_expiry() {
        let shelved = ("SHELVED", 0, "m");
        let auto_unshelved = ("UNSHELVED-AUTO", 0, "");
        let unshelved = ("UNSHELVED", 0, "m");
        assert_eq!(
            [
                count_shelve_violations(&[shelved, auto_unshelved], Some(2)),
                count_shelve_violations(&[("SHELVED", 0, "q"), unshelved], None)
            ],
            [0, 0]
        );
        assert_eq!(
            count_shelve_violations(&[shelved, auto_unshelved], Some(3)),
            1,
            "too early"
        );
        assert_eq!(
            count_shelve_violations(&[shelved, auto_unshelved, auto_unshelved], Some(2)),
            1,
            "twice"
        );
        assert_eq!(
            count_shelve_violations(&[shelved], Some(2)),
            1,
            "never unshelved"
        );
        assert_eq!(count_shelve_violations(&[], Some(2)), 1, "lost");
        assert_eq!(
            count_shelve_violations(&[shelved, auto_unshelved, shelved, auto_unshelved], Some(2)),
            1,
            "shelved twice"
        );
    }
}
