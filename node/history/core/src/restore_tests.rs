use super::*;
use crate::head::{Head, RecordLocation};
use crate::import::{ImportBatch, ImportWriter};
use crate::query::{QueryContext, TagPart, build_result};
use crate::record::{TagHeader, TagSample};
use labkeeper_model::NodeId;

const MIDNIGHT: i64 = 20_000 * DAY_MS;
const NOW_MS: i64 = MIDNIGHT + 10 * DAY_MS;

fn at(hour: i64) -> i64 {
    MIDNIGHT + hour * HOUR_MS
}

fn gap(from: i64, to: i64, reason: GapReason) -> Gap {
    Gap {
        from_ms: at(from),
        to_ms: at(to),
        reason,
        detail: GapDetail::None,
    }
}

/// A tag with a sample at each of these hours.
fn tag(name: &str, hours: &[i64], gaps: &[Gap]) -> (String, QueryResult) {
    let mut rows = Rows::default();
    hours
        .iter()
        .for_each(|hour| rows.push(at(*hour), StoredValue::from_columns(Some(5.0), None, 1)));
    (
        name.to_owned(),
        QueryResult {
            runs: vec![SampleRun {
                unit: "K".into(),
                kind: "f64".into(),
                rows,
            }],
            gaps: gaps.to_vec(),
        },
    )
}

/// Stores the requests as a node does, and queries a tag over two days.
fn restored(requests: &[v1::IngestHistoryRequest], name: &str) -> (Vec<i64>, Vec<Gap>) {
    let mut import = ImportWriter::begin("cryo", NodeId(1), NOW_MS, None);
    let mut head = Head::default();
    for request in requests {
        let mut tags = vec![];
        let mut samples = vec![];
        for (number, message) in (0..).zip(&request.tags) {
            tags.push(TagHeader {
                number,
                tag: message.tag.clone(),
                unit: message.unit.clone(),
                kind: message.r#type.clone(),
                every_ms: 0,
            });
            let sample = |row: wire::Row<'_>| TagSample {
                tag: number,
                time_ms: row.time_ms,
                value: StoredValue::from_columns(Some(row.value), None, 1),
            };
            samples.extend(
                wire::rows(message)
                    .expect("columns")
                    .into_iter()
                    .map(sample),
            );
        }
        let coverage = request
            .coverage
            .as_ref()
            .map(|coverage| Coverage::parse(coverage, NOW_MS).expect("a valid coverage"));
        let batch = ImportBatch {
            segment: "cryo".into(),
            node: (NodeId(1), "lab-a".into()),
            cause: String::new(),
            tags,
            samples,
            hold_ms: 1,
            tag_holds_ms: Default::default(),
            corrections: Default::default(),
            coverage,
        };
        for record in import.append(batch, NOW_MS) {
            head.append(
                record,
                RecordLocation {
                    file: 0,
                    offset: 0,
                    length: 0,
                },
            );
        }
    }
    let parts = head
        .chunks("cryo+imported")
        .expect("chunks")
        .values()
        .map(|chunk| TagPart::from_chunk(chunk, name))
        .collect();
    let result = build_result(
        parts,
        at(0),
        at(47),
        &QueryContext {
            now_ms: NOW_MS,
            ..QueryContext::default()
        },
    );
    let times = result.runs.iter().flat_map(|run| &run.rows.time_ms);
    (
        times.map(|time| (time - MIDNIGHT) / HOUR_MS).collect(),
        result.gaps,
    )
}

#[test]
fn restore_keeps_gap_times_and_reasons_across_midnight() {
    let across = [gap(3, 4, GapReason::Disk), gap(23, 25, GapReason::NoOwner)];
    let pending = [gap(30, 31, GapReason::NotHere)];
    let tags = vec![
        tag("a", &[1, 3, 4, 22, 26], &across),
        tag("b", &[2], &pending),
    ];
    let requests = Restore::default().requests(FileContents {
        period: at(0)..at(48),
        tags,
    });
    assert_eq!(
        restored(&requests, "a"),
        (vec![1, 3, 4, 22, 26], across.to_vec())
    );
    assert_eq!(
        restored(&requests, "b"),
        (vec![2], vec![gap(30, 31, GapReason::Lost)])
    );
}

#[test]
fn gap_of_another_tag_does_not_hide_samples() {
    let (_, filled) = tag(
        "a",
        &[5, 6, 7],
        &[
            gap(0, 24, GapReason::Expired),
            gap(0, 5, GapReason::Expired),
            gap(7, 24, GapReason::Expired),
        ],
    );
    assert_eq!(
        gaps_of_tag(&filled, false),
        [
            gap(0, 5, GapReason::Expired),
            gap(7, 24, GapReason::Expired)
        ]
    );
}

#[test]
fn setpoint_stays_in_effect_without_an_owner_and_on_the_next_day() {
    let mut restore = Restore::default();
    let first = FileContents {
        period: at(0)..at(24),
        tags: vec![tag("a@setpoint", &[1], &[gap(3, 4, GapReason::NoOwner)])],
    };
    let second = FileContents {
        period: at(24)..at(48),
        tags: vec![tag("a@setpoint", &[], &[])],
    };
    let requests = [restore.requests(first), restore.requests(second)].concat();
    assert_eq!(restored(&requests, "a@setpoint"), (vec![1, 24], vec![]));
}

#[test]
fn many_gaps_and_long_texts_are_split_into_valid_requests() {
    let short = |n: i64| Gap {
        from_ms: MIDNIGHT + 10 * n + 2,
        to_ms: MIDNIGHT + 10 * n + 5,
        ..gap(0, 0, GapReason::Clock)
    };
    let gaps: Vec<Gap> = (0..2_500).map(short).collect();
    let requests = Restore::default().requests(FileContents {
        period: at(0)..at(48),
        tags: vec![tag("a", &[1], &gaps)],
    });
    assert_eq!(restored(&requests, "a"), (vec![1], gaps));

    let mut texts = tag("t", &[], &[]);
    (0..20_000).for_each(|n| {
        texts.1.runs[0].rows.push(
            MIDNIGHT + n,
            StoredValue::from_columns(None, Some("x".repeat(1_000)), 1),
        )
    });
    let requests = Restore::default().requests(FileContents {
        period: at(0)..at(1),
        tags: vec![texts],
    });
    assert!(
        requests
            .iter()
            .all(|request| request.encoded_len() < 8 << 20)
    );
    assert_eq!(
        requests
            .iter()
            .flat_map(|request| &request.tags)
            .map(|message| message.text.len())
            .sum::<usize>(),
        20_000
    );
}

#[test]
fn invalid_coverage_is_rejected() {
    let error = |from, to, gaps: &[Gap]| {
        let coverage = v1::HistoryCoverage {
            from_unix_ms: from,
            to_unix_ms: to,
            gaps: gaps.iter().map(wire::encode_gap).collect(),
        };
        Coverage::parse(&coverage, at(30)).expect_err("a rejection")
    };
    for (from, to) in [
        (at(1), at(25)),
        (at(2), at(2)),
        (-5, -1),
        (i64::MIN, i64::MAX),
    ] {
        assert!(error(from, to, &[]).contains("one UTC day"));
    }
    assert!(error(at(25), at(31), &[]).contains("future"));
    assert!(error(at(1), at(9), &[gap(0, 2, GapReason::Disk)]).contains("within the period"));
    assert!(
        error(
            at(1),
            at(9),
            &[gap(2, 5, GapReason::Disk), gap(4, 6, GapReason::Disk)]
        )
        .contains("without overlap")
    );
    assert!(
        error(
            at(1),
            at(9),
            &vec![gap(2, 2, GapReason::Disk); GAPS_MAX + 1]
        )
        .contains("split the period")
    );
}
