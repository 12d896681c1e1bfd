use super::*;
use crate::StreamId;
use crate::head::{Head, RecordLocation};
use crate::record::{ChunkHeader, Record, RecordBody, TagHeader, TagSample};
use crate::stored_value::StoredValue;
use labkeeper_model::{Quality, Value};

/// A gap as start, end and description.
type GapRow = (i64, i64, String);

/// A head that tests fill with records.
#[derive(Default)]
struct TestHead(Head);

impl TestHead {
    fn append(&mut self, epoch: Epoch, number: u64, until_ms: i64, body: RecordBody) -> &mut Self {
        let record = Record {
            stream: StreamId {
                segment: "cryo".into(),
                epoch,
            },
            number,
            until_ms,
            body,
        };
        self.0.append(
            record,
            RecordLocation {
                file: 0,
                offset: 0,
                length: 0,
            },
        );
        self
    }

    fn chunk(&mut self, epoch: Epoch, number: u64, from_ms: i64, unit: &str) -> &mut Self {
        let tag = TagHeader {
            number: 3,
            tag: "chiller/outlet".into(),
            unit: unit.into(),
            kind: "f32".into(),
            every_ms: 0,
        };
        let header = ChunkHeader {
            node: "lab-a".into(),
            cause: format!("reason {epoch}"),
            tags: [tag].into(),
            ..ChunkHeader::default()
        };
        self.append(epoch, number, from_ms, RecordBody::Chunk(header))
    }

    fn samples(
        &mut self,
        epoch: Epoch,
        number: u64,
        until_ms: i64,
        samples: &[(i64, f64)],
    ) -> &mut Self {
        let tag_sample = |(time_ms, value): &(i64, f64)| {
            let stored = StoredValue::new(Some(&Value::F64(*value)), Quality::Good);
            TagSample {
                tag: 3,
                time_ms: *time_ms,
                value: stored,
            }
        };
        self.append(
            epoch,
            number,
            until_ms,
            RecordBody::Samples(samples.iter().map(tag_sample).collect()),
        )
    }

    fn parts(&self, tag: &str) -> Vec<TagPart<'_>> {
        self.0
            .chunks("cryo")
            .into_iter()
            .flat_map(|chunks| chunks.values())
            .map(|chunk| TagPart::from_chunk(chunk, tag))
            .collect()
    }

    fn query(
        &self,
        tag: &str,
        from_ms: i64,
        to_ms: i64,
        context: &QueryContext,
    ) -> (Vec<(i64, f64)>, Vec<GapRow>) {
        let result = build_result(self.parts(tag), from_ms, to_ms, context);
        let rows = result
            .runs
            .into_iter()
            .flat_map(|run| run.rows.time_ms.into_iter().zip(run.rows.value));
        (
            rows.collect(),
            result
                .gaps
                .into_iter()
                .map(|gap| (gap.from_ms, gap.to_ms, gap.to_string()))
                .collect(),
        )
    }
}

const OUTLET: &str = "chiller/outlet";

fn query_context(now_ms: i64, epoch: Epoch) -> QueryContext {
    QueryContext {
        now_ms,
        epoch,
        owner: "lab-a".into(),
        ..QueryContext::default()
    }
}

/// Epoch 7 from 1,000 to 5,000, epoch 9 from 8,000 to 9,000.
fn two_owners() -> TestHead {
    let mut head = TestHead::default();
    head.chunk(Epoch(7), 0, 1_000, "K")
        .samples(Epoch(7), 1, 3_000, &[(1_500, 1.0), (2_500, 2.0)])
        .chunk(Epoch(7), 2, 3_000, "K");
    head.samples(Epoch(7), 3, 5_000, &[(4_500, 3.0)])
        .chunk(Epoch(9), 0, 8_000, "K")
        .samples(Epoch(9), 1, 9_000, &[(8_500, 4.0)]);
    head
}

#[test]
fn outage_is_a_gap_with_a_reason() {
    let (rows, gaps) = two_owners().query(OUTLET, 0, 9_500, &query_context(9_500, Epoch(9)));
    assert_eq!(
        rows,
        [(1_500, 1.0), (2_500, 2.0), (4_500, 3.0), (8_500, 4.0)]
    );
    let expected = [
        (0, 1_000, "no data is retained for this period".to_owned()),
        (
            5_000,
            8_000,
            "no node controlled the segment: reason 9".to_owned(),
        ),
    ];
    assert_eq!(gaps, expected);
}

#[test]
fn result_starts_with_the_preceding_value_unless_a_gap_intervenes() {
    let head = two_owners();
    assert_eq!(
        head.query(OUTLET, 2_000, 3_000, &query_context(9_500, Epoch(9)))
            .0,
        [(1_500, 1.0), (2_500, 2.0)]
    );
    assert_eq!(
        head.query(OUTLET, 4_000, 4_200, &query_context(9_500, Epoch(9)))
            .0,
        [(2_500, 2.0)],
        "taken from the previous chunk"
    );
    assert_eq!(
        head.query(OUTLET, 6_000, 9_000, &query_context(9_500, Epoch(9)))
            .0,
        [(8_500, 4.0)],
        "the segment had no owner at that time"
    );
}

#[test]
fn successor_supersedes_samples_of_the_former_owner() {
    let mut head = two_owners();
    head.samples(Epoch(7), 4, 9_000, &[(7_500, 3.5), (8_700, -1.0)]);
    let (rows, gaps) = head.query(OUTLET, 5_000, 9_000, &query_context(9_500, Epoch(9)));
    assert_eq!(rows, [(4_500, 3.0), (7_500, 3.5), (8_500, 4.0)]);
    assert_eq!(
        gaps,
        [],
        "the former owner was still recording when its successor began"
    );
    let stall = Loss {
        from_ms: 7_600,
        to_ms: 8_900,
        reason: GapReason::NoOwner,
        samples: 0,
        tag: None,
    };
    let gaps = head
        .append(Epoch(7), 5, 9_000, RecordBody::Loss(stall))
        .query(OUTLET, 5_000, 9_000, &query_context(9_500, Epoch(9)))
        .1;
    assert_eq!(
        gaps,
        [(7_600, 8_000, "no node controlled the segment".to_owned())],
        "the gap ends where the successor starts"
    );
}

#[test]
fn data_on_another_node_is_reported_as_not_here() {
    let peer_ahead = |epoch| QueryContext {
        peers_ahead: BTreeMap::from([(epoch, "lab-b".to_owned())]),
        ..query_context(60_000, Epoch(9))
    };
    let head = two_owners();
    for epoch in [7, 8] {
        assert_eq!(
            head.query(OUTLET, 5_000, 9_000, &peer_ahead(Epoch(epoch)))
                .1[0]
                .2,
            "another node has the data, which will be fetched: from lab-b"
        );
    }
    let behind = |now_ms| {
        head.query(
            OUTLET,
            8_500,
            i64::MAX,
            &QueryContext {
                now_ms,
                ..peer_ahead(Epoch(9))
            },
        )
        .1
    };
    assert_eq!(behind(20_000), [], "a short replication lag is not a gap");
    assert_eq!(
        behind(60_000),
        [(
            9_000,
            60_000,
            "another node has the data, which will be fetched: from lab-b".to_owned()
        )]
    );
}

#[test]
fn trailing_gap_reflects_the_current_ownership() {
    let head = two_owners();
    let end = |context| {
        head.query(OUTLET, 8_500, i64::MAX, &context)
            .1
            .into_iter()
            .map(|gap| gap.2)
            .collect::<Vec<_>>()
    };
    assert_eq!(end(query_context(10_000, Epoch(9))), [""; 0]);
    assert_eq!(
        end(QueryContext {
            owner: String::new(),
            ..query_context(10_000, Epoch(10))
        }),
        ["no node controlled the segment"]
    );
    assert_eq!(
        end(query_context(10_000, Epoch(11))),
        ["no node controlled the segment: lab-a is taking it over"]
    );
}

#[test]
fn dropped_lost_and_unrecorded_periods_are_gaps() {
    let mut head = TestHead::default();
    head.chunk(Epoch(7), 0, 0, "K")
        .samples(Epoch(7), 1, 1_000, &[(500, 1.0)]);
    head.append(
        Epoch(7),
        2,
        2_000,
        RecordBody::Loss(Loss {
            from_ms: 1_000,
            to_ms: 1_500,
            reason: GapReason::Overload,
            samples: 9,
            tag: None,
        }),
    );
    // Records 3 to 7 are lost.
    head.samples(Epoch(7), 5, 3_000, &[(2_500, 9.0)])
        .chunk(Epoch(7), 8, 4_000, "K")
        .samples(Epoch(7), 9, 5_000, &[(4_500, 2.0)]);
    let (rows, gaps) = head.query(OUTLET, 0, 5_000, &query_context(5_000, Epoch(7)));
    assert_eq!(rows, [(500, 1.0), (4_500, 2.0)]);
    let descriptions = [
        "samples arrived faster than they could be written: 9 samples of the segment",
        "the data was recorded but has been lost",
    ];
    assert_eq!(
        gaps,
        [
            (1_000, 1_500, descriptions[0].to_owned()),
            (2_000, 4_000, descriptions[1].to_owned())
        ]
    );
    let (rows, gaps) = head.query("chiller/none", 0, 2_000, &query_context(5_000, Epoch(7)));
    assert_eq!(
        (rows, gaps),
        (
            vec![],
            vec![(
                0,
                2_000,
                "the tag did not exist or was not recorded".to_owned()
            )]
        )
    );
}

#[test]
fn unit_change_starts_a_new_run() {
    let mut head = two_owners();
    head.chunk(Epoch(9), 2, 9_000, "degC")
        .samples(Epoch(9), 3, 9_900, &[(9_500, -270.0)]);
    let result = build_result(
        head.parts(OUTLET),
        8_000,
        10_000,
        &query_context(10_000, Epoch(9)),
    );
    let runs: Vec<_> = result
        .runs
        .iter()
        .map(|run| (run.unit.as_str(), run.rows.value.clone()))
        .collect();
    assert_eq!(runs, [("K", vec![4.0]), ("degC", vec![-270.0])]);
}

#[test]
fn later_sample_in_the_same_millisecond_wins() {
    let mut head = TestHead::default();
    head.chunk(Epoch(7), 0, 0, "K").samples(
        Epoch(7),
        1,
        1_000,
        &[(500, 1.0), (500, 2.0), (501, 3.0)],
    );
    assert_eq!(
        head.query(OUTLET, 0, 1_000, &query_context(1_000, Epoch(7)))
            .0,
        [(500, 2.0), (501, 3.0)]
    );
}

#[test]
fn samples_stay_sorted_after_the_clock_is_set_back() {
    let mut head = TestHead::default();
    head.chunk(Epoch(7), 0, 5_000, "K")
        .samples(Epoch(7), 1, 6_000, &[(5_500, 1.0)]);
    head.chunk(Epoch(7), 2, 1_000, "K")
        .samples(Epoch(7), 3, 7_000, &[(1_500, 2.0), (6_500, 3.0)]);
    assert_eq!(
        head.query(OUTLET, 1_000, 7_000, &query_context(7_000, Epoch(7)))
            .0,
        [(1_500, 2.0), (5_500, 1.0), (6_500, 3.0)]
    );
}

#[test]
fn parts_in_any_order_give_the_same_result() {
    let head = two_owners();
    let expected = head.query(OUTLET, 0, 9_500, &query_context(9_500, Epoch(9)));
    let mut parts = head.parts(OUTLET);
    // The first two chunks are in one file, and the parts are passed out of order.
    let file = parts.split_off(1).remove(0);
    let rest = head.parts(OUTLET).split_off(2);
    let mut joined = parts.remove(0);
    joined.chunks.extend(file.chunks);
    joined.pieces.extend(file.pieces);
    let result = build_result(
        rest.into_iter().chain([joined]).collect(),
        0,
        9_500,
        &query_context(9_500, Epoch(9)),
    );
    assert_eq!(
        result.runs[0].rows.value,
        expected.0.iter().map(|row| row.1).collect::<Vec<_>>()
    );
    assert_eq!(result.gaps.len(), expected.1.len());
}

#[test]
fn missing_start_of_a_stream_is_lost_or_on_another_node() {
    let mut head = TestHead::default();
    head.chunk(Epoch(7), 0, 0, "K")
        .samples(Epoch(7), 1, 1_000, &[(500, 1.0)])
        .chunk(Epoch(9), 40, 8_000, "K")
        .samples(Epoch(9), 41, 9_000, &[(8_500, 4.0)]);
    assert_eq!(
        head.query(OUTLET, 0, 9_000, &query_context(9_000, Epoch(9)))
            .1,
        [(
            1_000,
            8_000,
            "the data was recorded but has been lost".to_owned()
        )]
    );
    let incomplete = QueryContext {
        peers_may_have_more: true,
        ..query_context(9_000, Epoch(9))
    };
    assert_eq!(
        head.query(OUTLET, 0, 9_000, &incomplete).1[0].2,
        "another node has the data, which will be fetched: from lab-a"
    );
}

#[test]
fn setpoint_result_has_only_changes_and_no_ownership_gaps() {
    let mut head = TestHead::default();
    // The first owner records a setpoint that was committed before it started, and then repeats the
    // value in effect.
    head.chunk(Epoch(7), 0, 1_000, "K").samples(
        Epoch(7),
        1,
        3_000,
        &[(500, 1.0), (1_001, 1.0), (2_500, 2.0)],
    );
    head.chunk(Epoch(9), 0, 8_000, "K").samples(
        Epoch(9),
        1,
        9_000,
        &[(2_500, 2.0), (7_000, 3.0), (8_001, 3.0)],
    );
    let result = build_setpoint_result(
        head.parts(OUTLET),
        0,
        9_500,
        &query_context(9_500, Epoch(9)),
    );
    let rows: Vec<_> = result.runs[0]
        .rows
        .time_ms
        .iter()
        .zip(&result.runs[0].rows.value)
        .collect();
    assert_eq!(rows, [(&500, &1.0), (&2_500, &2.0), (&7_000, &3.0)]);
    assert_eq!(
        result
            .gaps
            .iter()
            .map(|gap| (gap.from_ms, gap.to_ms))
            .collect::<Vec<_>>(),
        [(0, 500)]
    );
    let later = build_setpoint_result(
        head.parts(OUTLET),
        6_000,
        6_500,
        &query_context(9_500, Epoch(9)),
    );
    assert_eq!(
        later.runs[0].rows.value,
        [2.0],
        "the setpoint stayed in effect without an owner"
    );
}

#[test]
fn streams_from_before_a_time_correction_are_superseded() {
    let mut head = TestHead::default();
    head.chunk(Epoch(7), 0, 1_000, "K")
        .samples(Epoch(7), 1, 2_000, &[(1_500, 1.0)]);
    head.chunk(Epoch(8), 0, 900_000, "K")
        .samples(Epoch(8), 1, 901_000, &[(900_500, 2.0)])
        .chunk(Epoch(9), 0, 902_000, "K");
    head.chunk(Epoch(10), 0, 5_000, "K")
        .samples(Epoch(10), 1, 6_000, &[(5_500, 3.0)]);
    let (rows, gaps) = head.query(OUTLET, 1_000, 6_000, &query_context(6_000, Epoch(10)));
    assert_eq!(rows, [(1_500, 1.0), (5_500, 3.0)]);
    assert_eq!(
        gaps.iter().map(|gap| (gap.0, gap.1)).collect::<Vec<_>>(),
        [(2_000, 5_000)]
    );
}

#[test]
fn owner_that_cannot_write_reports_its_disk_and_not_another_node() {
    let mut head = TestHead::default();
    head.chunk(Epoch(7), 0, 0, "K")
        .samples(Epoch(7), 1, 1_000, &[(500, 1.0)]);
    let context = QueryContext {
        is_own_write_failing: true,
        ..query_context(60_000, Epoch(7))
    };

    let (_, gaps) = head.query(OUTLET, 0, 60_000, &context);
    assert_eq!(
        gaps,
        [(1_000, 60_000, "the disk was full or failed".to_owned())]
    );
}
