use super::*;
use labkeeper_disk::Folder as _;
use labkeeper_disk::simulated::SimulatedDisk;
use labkeeper_history::StreamId;
use labkeeper_history::footer::{FileFooter, FooterTable};
use labkeeper_history::head::{Head, RecordLocation};
use labkeeper_history::record::{ChunkHeader, Record, RecordBody, TagHeader, TagSample};
use labkeeper_history::rows::{Rollup, Rows};
use labkeeper_history::span::ChunkSpan;
use labkeeper_history::stored_value::StoredValue;
use labkeeper_history::trend::trend;
use labkeeper_model::{BadReason, Epoch, Quality, Value};

/// Maximum interval between two samples of the test tags.
const EVERY_MS: u32 = 5_000;

fn file(epoch: u64, first: u64, from_s: i64, seconds: i64, unit: &str) -> HistoryFile {
    file_with_records(epoch, first, from_s, &[seconds], unit)
}

/// Builds the file of one chunk that starts at `from_s`. `records` gives the length of each record
/// in seconds. Two tags have one sample per second.
fn file_with_records(
    epoch: u64,
    first: u64,
    from_s: i64,
    records: &[i64],
    unit: &str,
) -> HistoryFile {
    let stream = StreamId {
        segment: "cryo".into(),
        epoch: Epoch(epoch),
    };
    let mut head = Head::default();
    let tag = |number: u32| TagHeader {
        number,
        tag: format!("chiller/t{number}"),
        unit: unit.into(),
        kind: "f64".into(),
        every_ms: EVERY_MS,
    };
    let chunk = ChunkHeader {
        node: "lab-a".into(),
        cause: "first".into(),
        tags: (0..3).map(tag).collect(),
        ..ChunkHeader::default()
    };
    let value = |second: i64, tag: u32| match (second % 7, tag) {
        (0, 1) => StoredValue::new(Some(&Value::Text(format!("state {second}"))), Quality::Good),
        (1, 1) => StoredValue::new(None, Quality::Bad(BadReason::Timeout)),
        (2, 1) => StoredValue::new(Some(&Value::F64(f64::NAN)), Quality::Good),
        #[expect(clippy::cast_precision_loss, reason = "small")]
        _ => StoredValue::new(
            Some(&Value::F64(second as f64 + f64::from(tag) / 4.0)),
            Quality::Good,
        ),
    };
    // The third tag is in the header but has no samples.
    let samples_at = |second: i64| {
        (0..2).map(move |tag| TagSample {
            tag,
            time_ms: second * 1_000,
            value: value(second, tag),
        })
    };
    let mut until_s = from_s;
    let samples = records.iter().map(|seconds| {
        let from_s = until_s;
        until_s += seconds;
        (
            until_s,
            RecordBody::Samples((from_s + 1..=until_s).flat_map(samples_at).collect()),
        )
    });
    for (number, (until_s, body)) in (first..).zip(
        [(from_s, RecordBody::Chunk(chunk))]
            .into_iter()
            .chain(samples),
    ) {
        head.append(
            Record {
                stream: stream.clone(),
                number,
                until_ms: until_s * 1_000,
                body,
            },
            RecordLocation {
                file: 0,
                offset: 0,
                length: 1,
            },
        );
    }
    let chunk = &head.chunks("cryo").expect("a segment")[&(Epoch(epoch), first)];
    open(write_chunk("cryo", chunk).expect("an in-memory write"))
}

fn open(bytes: Vec<u8>) -> HistoryFile {
    let disk = SimulatedDisk::default();
    let file = disk.open("a.parquet").expect("a file");
    file.write(&bytes, 0).expect("disk space");
    HistoryFile::open(file).expect("a history file")
}

fn all_rows(file: &HistoryFile, tag: &str) -> Rows {
    let mut rows = Rows::default();
    for part in file.footer().tags().filter(|part| part.tag == tag) {
        let more = file.rows(part.rows, i64::MIN, i64::MAX).expect("readable");
        rows.extend(&more, 0..more.len());
    }
    rows
}

fn seconds(rows: &Rows) -> Vec<i64> {
    rows.time_ms.iter().map(|time| time / 1_000).collect()
}

/// Builds the hourly rollups of a file as if there were no other.
fn rollups_of(file: &HistoryFile) -> std::io::Result<Vec<u8>> {
    use labkeeper_history::query::{QueryContext, build_result};

    let chunks = &file.footer().chunks;
    let from_ms = chunks
        .iter()
        .map(|(_, span)| span.from_ms)
        .min()
        .expect("a chunk");
    let to_ms = chunks
        .iter()
        .map(|(_, span)| span.to_ms)
        .max()
        .expect("a chunk")
        + 1;
    let context = QueryContext {
        now_ms: to_ms,
        ..QueryContext::default()
    };

    let mut scanner = file.scanner(&vec![true; chunks.len()], false);
    build_hourly_rollups("cryo", file, None, |tag| {
        let part = scanner.read_tag(tag, from_ms, to_ms)?;
        let result = build_result(vec![part], from_ms, to_ms, &context);
        Ok(result.hourly_rollups(std::slice::from_ref(&(from_ms..to_ms))))
    })
}

#[test]
fn chunk_round_trips_through_a_file() {
    let file = file(7, 0, 100, 40_000, "K");
    let rows = all_rows(&file, "chiller/t1");
    assert_eq!(
        (rows.len(), rows.value[3], rows.time_ms[3]),
        (40_000, 104.25, 104_000)
    );
    let at = |second: usize| second - 101;
    assert_eq!(
        rows.text.get(&at(105)).map(String::as_str),
        Some("state 105")
    );
    assert!(
        rows.quality_byte[at(106)].is_empty()
            && rows.quality_byte[at(106)].quality() == Quality::Bad(BadReason::Timeout)
    );
    assert!(
        rows.value[at(107)].is_nan() && !rows.quality_byte[at(107)].is_empty(),
        "a measured NaN is not a missing value"
    );
    assert_eq!(all_rows(&file, "chiller/t2"), Rows::default());
    let silent = file
        .footer()
        .tags()
        .find(|tag| tag.tag == "chiller/t2")
        .expect("the tag is listed");
    assert!(silent.is_in(0) && silent.unit == "K");
}

#[test]
fn bad_sample_is_written_without_a_value_but_a_rollup_keeps_its_mean() {
    let bad = Quality::Bad(BadReason::Timeout);
    let mut rows = Rows::default();
    rows.push(1, StoredValue::new(Some(&Value::F64(42.0)), Quality::Good));
    rows.push(2, StoredValue::new(Some(&Value::F64(42.0)), bad));
    rows.push(3, StoredValue::new(Some(&Value::Text("on".into())), bad));
    let rollup = Rollup {
        min: 1.0,
        max: 9.0,
        held_ms: 1_000.0,
        interval_ms: 3_600_000,
        last: None,
        has_imports: false,
    };
    rows.push_rollup(
        3_600_000,
        StoredValue::new(Some(&Value::F64(5.0)), bad),
        rollup,
    );
    let mut writer = crate::write::FileWriter::new("cryo", crate::write::Layout::Rollups)
        .expect("an in-memory write");
    writer
        .add("chiller/t0", ("K", "f64", 0), &[0], rows)
        .expect("an in-memory write");
    let footer = FileFooter::new(
        vec![FooterTable::default()],
        vec![(0, ChunkSpan::default())],
    );
    let read = all_rows(
        &open(writer.finish(footer).expect("an in-memory write")),
        "chiller/t0",
    );
    let value = |row: usize| {
        (
            (!read.quality_byte[row].is_empty()).then_some(read.value[row]),
            read.quality_byte[row].quality(),
        )
    };
    assert_eq!(
        [0, 1, 2, 3].map(value),
        [
            (Some(42.0), Quality::Good),
            (None, bad),
            (None, bad),
            (Some(5.0), bad)
        ]
    );
    assert!(read.text.is_empty(), "{:?}", read.text);
}

#[test]
fn time_range_includes_the_preceding_sample() {
    let file = file(7, 0, 0, 40_000, "K");
    for (tag, from, to) in [
        ("chiller/t0", 30_000, 30_010),
        ("chiller/t1", 5, 8),
        ("chiller/t1", 39_999, 50_000),
    ] {
        let rows = file
            .footer()
            .tags()
            .find(|candidate| candidate.tag == tag)
            .expect("the tag is listed")
            .rows;
        let in_range = file.rows(rows, from * 1_000, to * 1_000).expect("readable");
        assert_eq!(
            seconds(&in_range),
            (from - 1..to.min(40_001)).collect::<Vec<_>>(),
            "{tag}"
        );
    }
}

#[test]
fn tags_can_be_read_in_any_order() {
    let file = file(7, 0, 0, 20, "K");
    let mut scanner = file.scanner(&[true], false);
    for (tag, rows) in [
        ("chiller/t0", 20),
        ("chiller/t0x", 0),
        ("chiller/t1", 20),
        ("chiller/t1", 20),
        ("chiller/t0", 20),
        ("chiller/t2", 0),
    ] {
        let part = scanner.read_tag(tag, i64::MIN, i64::MAX).expect("readable");
        assert_eq!(
            part.pieces
                .iter()
                .map(|piece| piece.rows.len())
                .sum::<usize>(),
            rows,
            "{tag}"
        );
        assert_eq!(part.chunks[0].is_recorded, tag != "chiller/t0x");
    }
}

#[test]
fn merge_keeps_the_longest_copy_of_each_chunk_once() {
    // The chunk of epoch 9 is flushed early, and again after the rest of it has arrived. Epoch 9
    // began while epoch 7 was still recording.
    let files = [
        file(9, 0, 250, 50, "K"),
        file(7, 0, 0, 100, "K"),
        file(7, 2, 100, 50, "K"),
        file(7, 4, 150, 120, "K"),
    ];
    let early = open(merge("cryo", &files).expect("readable"));
    let chunk_keys = |file: &HistoryFile| {
        file.footer()
            .chunks
            .iter()
            .map(|(table, span)| (*table, span.epoch, span.first))
            .collect::<Vec<_>>()
    };
    assert_eq!(
        chunk_keys(&early),
        [
            (0, Epoch(7), 0),
            (0, Epoch(7), 2),
            (0, Epoch(7), 4),
            (0, Epoch(9), 0)
        ]
    );
    assert_eq!(
        seconds(&all_rows(&early, "chiller/t0")),
        (1..=300)
            .filter(|second| *second != 250)
            .collect::<Vec<_>>(),
        "epoch 9 takes precedence from 250 on"
    );
    let later = [
        early,
        file(7, 0, 0, 100, "K"),
        file_with_records(9, 0, 250, &[50, 10], "K"),
    ];
    let both = open(merge("cryo", &later).expect("readable"));
    assert_eq!(
        seconds(&all_rows(&both, "chiller/t0")),
        (1..=310)
            .filter(|second| *second != 250)
            .collect::<Vec<_>>()
    );
    assert_eq!(both.footer().tables.len(), 1);
}

#[test]
fn silence_is_detected_within_chunks_but_not_between_owners() {
    // The third tag never has a sample. The segment had no owner from 100 to 400.
    let day = open(
        merge("cryo", &[file(7, 0, 0, 100, "K"), file(9, 0, 400, 10, "K")]).expect("readable"),
    );
    let silences: Vec<_> = day
        .silences()
        .expect("readable")
        .into_iter()
        .map(|silence| (silence.tag, silence.from_ms, silence.to_ms))
        .collect();
    assert_eq!(silences, [("chiller/t2".to_owned(), 0, 100_000)]);
    assert_eq!(
        open(rollups_of(&day).expect("readable"))
            .silences()
            .expect("readable"),
        [],
        "rollups have no maximum sample interval"
    );
}

#[test]
fn unit_change_starts_a_new_run_of_rows() {
    let merged = open(
        merge(
            "cryo",
            &[file(7, 0, 0, 10, "K"), file(7, 2, 10, 10, "degC")],
        )
        .expect("readable"),
    );
    let parts: Vec<_> = merged
        .footer()
        .tags()
        .filter(|tag| tag.tag == "chiller/t0")
        .map(|tag| (tag.unit.into_owned(), tag.rows.len()))
        .collect();
    assert_eq!(parts, [("K".to_owned(), 10), ("degC".to_owned(), 10)]);
}

#[test]
fn truncated_or_foreign_file_is_rejected() {
    let chunk = file(7, 0, 0, 2_000, "K");
    let bytes = merge("cryo", &[chunk]).expect("readable");
    let open_error = |bytes: &[u8]| {
        let disk = SimulatedDisk::default();
        let file = disk.open("a.parquet").expect("a file");
        file.write(bytes, 0).expect("disk space");
        HistoryFile::open(file).err().map(|error| error.kind())
    };
    for length in [0, 3, 100, bytes.len() / 2, bytes.len() - 1] {
        assert_eq!(
            open_error(&bytes[..length]),
            Some(io::ErrorKind::InvalidData),
            "{length}"
        );
    }
    assert_eq!(
        open_error(b"tag,time,value\n"),
        Some(io::ErrorKind::InvalidData)
    );
}

#[test]
fn checksum_detects_a_changed_byte_at_any_offset() {
    let bytes = merge("cryo", &[file(7, 0, 0, 400, "K")]).expect("readable");
    let intact = open(bytes.clone());
    assert!(intact.verify().is_ok() && intact.rollups().expect("readable").is_some());
    let (data, _) = open(bytes.clone()).footer().data.expect("a checksum");
    for at in (0..usize::try_from(data).expect("in range")).step_by(7) {
        let mut changed = bytes.clone();
        changed[at] ^= 0x10;
        assert_eq!(
            open(changed).verify().map_err(|error| error.kind()),
            Err(std::io::ErrorKind::InvalidData),
            "byte {at}"
        );
    }
}

#[test]
fn changed_byte_is_never_read_as_a_value() {
    let bytes = merge("cryo", &[file(7, 0, 0, 400, "K")]).expect("readable");
    let read = |bytes: Vec<u8>| {
        let rows = open(bytes).rows(0..400, i64::MIN, i64::MAX)?;
        std::io::Result::Ok((rows.time_ms, rows.value))
    };
    let intact = read(bytes.clone()).expect("readable");

    let (data, _) = open(bytes.clone()).footer().data.expect("a checksum");
    for at in (0..usize::try_from(data).expect("in range")).step_by(7) {
        let mut changed = bytes.clone();
        changed[at] ^= 0x10;
        match read(changed) {
            Ok(rows) => assert_eq!(rows, intact, "byte {at}"),
            Err(error) => assert_eq!(error.kind(), std::io::ErrorKind::InvalidData),
        }
    }
}

#[test]
fn hourly_rollups_average_known_values_and_can_be_merged() {
    let files = [file(7, 0, 0, 7_200, "K"), file(9, 0, 9_000, 1_800, "K")];
    let day = open(merge("cryo", &files).expect("readable"));
    assert!(!day.is_hourly());
    let hourly = open(rollups_of(&day).expect("readable"));
    let rows = all_rows(&hourly, "chiller/t0");
    // The segment had no owner from 7,200 to 9,000.
    assert_eq!(seconds(&rows), [1, 3_600, 7_200, 10_800]);
    let is_near = rows
        .value
        .iter()
        .zip([1_800.0, 5_399.5, 9_900.0, 10_800.0])
        .all(|(mean, expected)| (mean - expected).abs() < 0.6);
    assert!(is_near, "{:?}", rows.value);
    assert!(
        (rows.rollups[&2].held_ms - 1_799_000.0).abs() < 10.0,
        "{:?}",
        rows.rollups
    );
    assert_eq!(
        (rows.rollups[&1].min, rows.rollups[&1].max),
        (3_600.0, 7_199.0)
    );
    assert_eq!(hourly.footer().chunks, day.footer().chunks);
    let later = open(rollups_of(&file(9, 2, 10_800, 3_600, "K")).expect("readable"));
    let both = open(merge("cryo", [&hourly, &later]).expect("readable"));
    assert!(both.is_hourly());
    assert_eq!(
        seconds(&all_rows(&both, "chiller/t0")),
        [1, 3_600, 7_200, 10_800, 10_801, 14_400]
    );
    let text = all_rows(&both, "chiller/t1");
    assert!(
        text.rollups.is_empty() && text.text.len() > 1_000,
        "text values have no mean"
    );
}

#[test]
fn trend_from_embedded_rollups_matches_trend_from_samples() {
    let seconds = 20_000;
    let day = open(
        merge(
            "cryo",
            &[
                file(7, 0, 0, seconds, "K"),
                file(7, 2, seconds, seconds, "K"),
            ],
        )
        .expect("readable"),
    );
    let read_trend = |allow_rollups: bool, tag: &str, to_ms: i64| {
        let part = day
            .scanner(&[true, true], allow_rollups)
            .read_tag(tag, 7_200_000, to_ms)
            .expect("readable");
        let rows = &part.pieces[0].rows;
        (rows.len(), trend(rows, &[], 7_200_000, to_ms, 900_000))
    };
    // The last value holds until the end of the queried range.
    for (to_ms, counts) in [(36_000_000, (97, 28_801)), (40_400_000, (112, 32_802))] {
        let (rollup_rows, from_rollups) = read_trend(true, "chiller/t0", to_ms);
        let (sample_rows, from_samples) = read_trend(false, "chiller/t0", to_ms);
        assert_eq!(
            (rollup_rows, sample_rows),
            counts,
            "including the preceding row"
        );
        assert_eq!(
            (from_rollups.time_ms, &from_rollups.min, &from_rollups.max),
            (from_samples.time_ms, &from_samples.min, &from_samples.max)
        );
        let is_near = from_rollups
            .mean
            .iter()
            .zip(&from_samples.mean)
            .all(|(one, other)| (one - other).abs() < 0.01);
        assert!(
            is_near,
            "{:?}, not {:?}",
            from_rollups.mean, from_samples.mean
        );
    }
    assert_eq!(
        read_trend(true, "chiller/t1", 36_000_000).0,
        28_801,
        "text values have no rollups"
    );
    let sparse = open(merge("cryo", &[file(7, 0, 0, 5, "K")]).expect("readable"));
    assert!(
        sparse.footer().rollups.is_none(),
        "a file with few samples needs no rollups"
    );
}

#[test]
fn first_file_format_stays_readable() {
    let file = open(include_bytes!("../golden/samples.parquet").to_vec());
    file.verify().expect("an intact file");
    assert_eq!(
        (file.footer().tags().count(), file.footer().chunks[0].1.next),
        (19, 2)
    );
    assert_eq!(
        all_rows(&file, "bank-cryo/level").time_ms,
        [1_797_787_562_690]
    );
    assert_eq!(
        file.silences().expect("readable"),
        [],
        "the first format has no maximum sample interval"
    );
    // It can be merged with a file in the current format.
    let merged = open(merge("cryo", [&file, &self::file(8, 0, 0, 5, "K")]).expect("readable"));
    assert_eq!(
        (
            all_rows(&merged, "bank-cryo/level").len(),
            all_rows(&merged, "chiller/t0").len()
        ),
        (1, 5)
    );
}

#[test]
fn merged_file_can_be_split_into_its_chunks_in_every_format() {
    // The owner of epoch 7 continued read-only polling after its successor had started.
    let current = merge(
        "cryo",
        &[
            file(7, 0, 0, 20, "K"),
            file(7, 2, 20, 90, "K"),
            file(9, 0, 30, 10, "K"),
        ],
    )
    .expect("readable");
    for bytes in [current, include_bytes!("../golden/merged.parquet").to_vec()] {
        let file = open(bytes);
        assert!(file.footer().origins.is_some() && file.footer().rollups.is_some());
        let seconds_of = |selected: [bool; 3]| {
            seconds(
                &file
                    .scanner(&selected, true)
                    .read_tag("chiller/t0", 0, i64::MAX)
                    .expect("readable")
                    .pieces[0]
                    .rows,
            )
        };
        assert_eq!(
            seconds_of([false, true, false]),
            (21..30).collect::<Vec<_>>()
        );
        assert_eq!(
            seconds_of([true, false, true]),
            (1..=20).chain(31..=40).collect::<Vec<_>>()
        );
    }
}
