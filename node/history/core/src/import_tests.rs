use super::*;
use crate::files::DAY_MS;
use crate::gap::GapReason;
use crate::head::{Head, RecordLocation, RecordOrder};
use crate::query::{QueryContext, QueryResult, TagPart, build_result};
use crate::rows::{Rollup, Rows};
use crate::stored_value::StoredValue;
use crate::trend::HOUR_MS;
use labkeeper_model::{Quality, Value};
use proptest::prelude::*;

const NOW_MS: i64 = 1_798_000_000_000;
const MINUTE: i64 = 60_000;

fn sample_at(time_ms: i64, value: f64) -> TagSample {
    TagSample {
        tag: 0,
        time_ms,
        value: StoredValue::new(Some(&Value::F64(value)), Quality::Good),
    }
}

fn batch(samples: &[(i64, f64)]) -> ImportBatch {
    ImportBatch {
        segment: "cryo".into(),
        node: (NodeId(3), "lab-c".into()),
        cause: "imported by ops".into(),
        tags: vec![TagHeader {
            number: 0,
            tag: "chiller/outlet".into(),
            unit: "K".into(),
            kind: "f32".into(),
            every_ms: 0,
        }],
        samples: samples
            .iter()
            .map(|(time, value)| sample_at(*time, *value))
            .collect(),
        hold_ms: HOUR_MS,
        tag_holds_ms: Default::default(),
        corrections: Default::default(),
        coverage: None,
    }
}

fn append_all(head: &mut Head, records: Vec<Record>) {
    for record in records {
        assert_eq!(
            head.append(
                record,
                RecordLocation {
                    file: 0,
                    offset: 0,
                    length: 0
                }
            ),
            RecordOrder::Next
        );
    }
}

/// Queries the tag in both the recorded and the imported chunks.
fn query(head: &Head, from_ms: i64, to_ms: i64) -> QueryResult {
    let chunks = ["cryo", "cryo+imported"]
        .into_iter()
        .filter_map(|segment| head.chunks(segment))
        .flat_map(|chunks| chunks.values());
    let context = QueryContext {
        now_ms: NOW_MS,
        epoch: Epoch(7),
        owner: "lab-a".into(),
        ..QueryContext::default()
    };
    build_result(
        chunks
            .map(|chunk| TagPart::from_chunk(chunk, "chiller/outlet"))
            .collect(),
        from_ms,
        to_ms,
        &context,
    )
}

fn values(result: &QueryResult) -> Vec<(i64, f64)> {
    let rows = |rows: &Rows| {
        rows.time_ms
            .iter()
            .copied()
            .zip(rows.value.iter().copied())
            .collect::<Vec<_>>()
    };
    result.runs.iter().flat_map(|run| rows(&run.rows)).collect()
}

#[test]
fn each_day_gets_its_own_chunk_and_a_long_pause_is_a_gap() {
    let midnight = 20_000 * DAY_MS;
    let mut head = Head::default();
    let samples: Vec<(i64, f64)> = (-3..3)
        .map(|n| (midnight + n * MINUTE, 1.0))
        .chain([(midnight + 5 * HOUR_MS, 2.0)])
        .collect();
    let mut import = ImportWriter::begin("cryo", NodeId(3), NOW_MS, None);
    append_all(&mut head, import.append(batch(&samples), NOW_MS));
    let spans: Vec<(i64, i64)> = head
        .chunks("cryo+imported")
        .expect("chunks")
        .values()
        .map(|chunk| (chunk.span.from_ms, chunk.span.to_ms))
        .collect();
    let at = |minutes: i64| midnight + minutes * MINUTE;
    assert_eq!(
        spans,
        [
            (at(-3), midnight - 1),
            (midnight - 1, at(2)),
            (at(300), at(300))
        ]
    );
    let result = query(&head, midnight - HOUR_MS, midnight + 6 * HOUR_MS);
    assert_eq!(values(&result), samples);
    let gaps: Vec<(i64, i64)> = result
        .gaps
        .iter()
        .map(|gap| (gap.from_ms, gap.to_ms))
        .collect();
    assert_eq!(
        gaps,
        [(at(-60), at(-3)), (at(2), at(360))],
        "there is no gap at midnight"
    );
}

#[test]
fn small_batches_share_a_chunk_for_ten_minutes() {
    let mut import = ImportWriter::begin("cryo", NodeId(3), NOW_MS, None);
    let mut head = Head::default();
    for second in 0..1_200 {
        let now_ms = NOW_MS + second * 1_000;
        append_all(&mut head, import.append(batch(&[(now_ms, 1.0)]), now_ms));
    }
    let spans: Vec<_> = head
        .chunks("cryo+imported")
        .expect("chunks")
        .values()
        .map(|chunk| chunk.span.clone())
        .collect();
    assert_eq!((spans.len(), spans[1].from_ms), (2, spans[0].to_ms));
    assert_eq!(head.chunks_to_flush(NOW_MS + 1_200_000).count(), 1);
    assert_eq!(
        head.chunks_to_flush(NOW_MS + 1_900_000).count(),
        2,
        "the idle chunk is flushed too"
    );
}

#[test]
fn alternating_scripts_share_a_chunk_without_gaps() {
    let mut import = ImportWriter::begin("cryo", NodeId(3), NOW_MS, None);
    let mut head = Head::default();
    // Each script imports one tag under the same number. The clock of the second script is behind.
    for second in 0..900 {
        let now_ms = NOW_MS + second * 1_000;
        append_all(&mut head, import.append(batch(&[(now_ms, 1.0)]), now_ms));
        let mut other = batch(&[(now_ms - 300, 2.0)]);
        other.cause = "imported by ann".into();
        other.tags[0].tag = "chiller/flow".into();
        append_all(&mut head, import.append(other, now_ms));
    }
    let chunks = head.chunks("cryo+imported").expect("chunks");
    let tags: Vec<Vec<&str>> = chunks
        .values()
        .map(|chunk| chunk.tags().map(|(tag, _)| tag.tag.as_str()).collect())
        .collect();
    let both = vec!["chiller/flow", "chiller/outlet"];
    assert_eq!(
        tags,
        [vec!["chiller/outlet"], both.clone(), both.clone(), both]
    );
    let context = QueryContext {
        now_ms: NOW_MS + 900_000,
        epoch: Epoch(7),
        owner: "lab-a".into(),
        ..QueryContext::default()
    };
    for (tag, value) in [("chiller/outlet", 1.0), ("chiller/flow", 2.0)] {
        let result = build_result(
            chunks
                .values()
                .map(|chunk| TagPart::from_chunk(chunk, tag))
                .collect(),
            NOW_MS + 10_000,
            NOW_MS + 890_000,
            &context,
        );
        assert_eq!((result.runs.len(), &result.gaps), (1, &vec![]), "{tag}");
        assert!(
            result.runs[0]
                .rows
                .value
                .iter()
                .all(|actual| *actual == value)
                && result.runs[0].rows.len() >= 880,
            "{tag}"
        );
    }
    // A correction of an imported timestamp goes into a new chunk and takes precedence.
    append_all(
        &mut head,
        import.append(batch(&[(NOW_MS + 880_000, 3.0)]), NOW_MS + 900_000),
    );
    let chunks = head.chunks("cryo+imported").expect("chunks");
    let result = build_result(
        chunks
            .values()
            .map(|chunk| TagPart::from_chunk(chunk, "chiller/outlet"))
            .collect(),
        NOW_MS + 880_000,
        NOW_MS + 880_001,
        &context,
    );
    assert_eq!(
        (chunks.len(), values(&result)),
        (5, vec![(NOW_MS + 879_000, 1.0), (NOW_MS + 880_000, 3.0)])
    );
}

#[test]
fn import_fills_gaps_and_the_last_write_wins() {
    let mut head = Head::default();
    let stream = StreamId {
        segment: "cryo".into(),
        epoch: Epoch(7),
    };
    let tags = batch(&[]).tags;
    let recorded = [(1_000, 1.0), (2_000, 2.0), (3_000, 3.0)]
        .map(|(time, value)| sample_at(NOW_MS - HOUR_MS + time, value))
        .to_vec();
    for (number, until_ms, body) in [
        (
            0,
            NOW_MS - HOUR_MS,
            RecordBody::Chunk(ChunkHeader {
                node: "lab-a".into(),
                cause: "started".into(),
                tags: tags.into(),
                ..ChunkHeader::default()
            }),
        ),
        (1, NOW_MS - 5_000, RecordBody::Samples(recorded)),
    ] {
        append_all(
            &mut head,
            vec![Record {
                stream: stream.clone(),
                number,
                until_ms,
                body,
            }],
        );
    }
    let at = |ms: i64| NOW_MS - HOUR_MS + ms;
    let first = ImportWriter::begin("cryo", NodeId(3), NOW_MS, None).append(
        batch(&[(at(-9_000), 9.0), (at(-5_000), 5.0), (at(2_000), 20.0)]),
        NOW_MS,
    );
    let newest = first[0].stream.epoch;
    append_all(&mut head, first);
    // Another node, whose clock is a minute behind.
    append_all(
        &mut head,
        ImportWriter::begin("cryo", NodeId(4), NOW_MS - MINUTE, Some(newest))
            .append(batch(&[(at(2_000), 21.0)]), NOW_MS - MINUTE),
    );
    let result = query(&head, at(-20_000), NOW_MS);
    let expected = [
        (-9_000, 9.0),
        (-5_000, 5.0),
        (1_000, 1.0),
        (2_000, 21.0),
        (3_000, 3.0),
    ];
    assert_eq!(
        values(&result),
        expected.map(|(time, value)| (at(time), value))
    );
    assert_eq!(result.runs.len(), 1);
    let gaps: Vec<_> = result
        .gaps
        .iter()
        .map(|gap| (gap.from_ms - at(0), gap.to_ms - at(0), gap.reason))
        .collect();
    assert_eq!(gaps, [(-20_000, -9_000, GapReason::Expired)]);
    assert_eq!(
        values(&query(&head, at(2_500), at(2_600))),
        [(at(2_000), 21.0)],
        "the value in effect at the start"
    );
}

#[test]
fn imported_rollup_replaces_only_the_part_of_the_hour_it_covers() {
    let span = |epoch| ChunkSpan {
        epoch,
        next: 2,
        from_ms: 0,
        to_ms: HOUR_MS,
        ..ChunkSpan::default()
    };
    let hour = |mean: f64, held_ms: f64| {
        let mut rows = Rows::default();
        rows.push_rollup(
            0,
            StoredValue::new(Some(&Value::F64(mean)), Quality::Good),
            Rollup {
                min: mean - 1.0,
                max: mean + 1.0,
                held_ms,
                interval_ms: HOUR_MS,
                last: None,
                has_imports: false,
            },
        );
        rows
    };
    let mean = |recorded_ms: f64, imported_ms: f64| {
        let mut recorded = span(Epoch(7));
        let mut imported = span(EPOCH_MIN);
        if recorded_ms < 3_600_000.0 {
            recorded.from_ms = HOUR_MS / 2;
            imported.to_ms = HOUR_MS / 2 - 1;
        }
        let part = |span, rows| {
            let span: &ChunkSpan = span;
            let ChunkSpan { from_ms, to_ms, .. } = *span;
            let chunks = vec![crate::query::ChunkInfo {
                span,
                from_ms,
                to_ms,
                node: "",
                cause: "",
                is_recorded: true,
                tag: "",
            }];
            TagPart {
                is_hourly: false,
                removed: vec![],
                chunks,
                pieces: vec![crate::query::TagPiece {
                    unit: "K".into(),
                    kind: "f32".into(),
                    rows: std::borrow::Cow::Owned(rows),
                }],
            }
        };
        let parts = vec![
            part(&recorded, hour(10.0, recorded_ms)),
            part(&imported, hour(20.0, imported_ms)),
        ];
        let context = QueryContext {
            now_ms: HOUR_MS,
            epoch: Epoch(7),
            owner: "lab-a".into(),
            ..QueryContext::default()
        };
        let result = build_result(parts, 0, HOUR_MS, &context);
        (
            result.runs[0].rows.value.clone(),
            result.runs[0].rows.rollups[&0].min,
        )
    };
    assert_eq!(
        mean(1_800_000.0, 1_800_000.0),
        (vec![15.0], 9.0),
        "a gap of half an hour was filled"
    );
    assert_eq!(
        mean(3_600_000.0, 3_600_000.0),
        (vec![20.0], 19.0),
        "the whole hour was corrected"
    );
    assert_eq!(
        mean(3_600_000.0, 900_000.0),
        (vec![12.5], 9.0),
        "a quarter of the hour was corrected"
    );
}

proptest! {
    /// Compares with a naive implementation, which sorts all timestamps and splits at midnight and
    /// at long pauses.
    #[test]
    fn pieces_end_where_all_tags_pause(times in prop::collection::vec((0..4_u32, 0..3 * 1_440_i64), 1..60)) {
        let mut samples: Vec<TagSample> =
            times.iter().map(|(tag, minute)| TagSample { tag: *tag, ..sample_at(minute * MINUTE, 1.0) }).collect();
        samples.sort_by_key(|sample| (sample.tag, sample.time_ms));
        let mut sorted: Vec<i64> = samples.iter().map(|sample| sample.time_ms).collect();
        sorted.sort_unstable();
        let expected = sorted.chunk_by(|a, b| day_of(*a) == day_of(*b) && b - a <= HOUR_MS).map(<[i64]>::len);

        let tags: Vec<TagHeader> =
            (0..4).map(|number| TagHeader { number, tag: number.to_string(), ..batch(&[]).tags.remove(0) }).collect();
        let periods = LastSamples::default().periods(&tags, &samples, |_| HOUR_MS, &Default::default());
        let pieces = split_into_pieces(&periods, samples, HOUR_MS);
        let actual: Vec<usize> = pieces.iter().map(|piece| piece.samples.len()).collect();
        prop_assert_eq!(actual, expected.collect::<Vec<_>>());
    }
}
