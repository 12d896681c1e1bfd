use super::*;
use labkeeper_disk::Folder as _;
use labkeeper_disk::simulated::Simulated;
use labkeeper_history::StreamId;
use labkeeper_history::cell::Cell;
use labkeeper_history::head::{Head, Place};
use labkeeper_history::record::{ChunkHead, Record, Said, Sampled, TagHead};
use labkeeper_history::rows::Rows;
use labkeeper_history::trend::trend;
use labkeeper_model::{BadReason, Quality, Value};

/// Within how long the tags of these tests are to have a sample.
const EVERY_MS: u32 = 5_000;

fn file(epoch: u64, first: u64, from_s: i64, seconds: i64, unit: &str) -> Reader {
    file_of(epoch, first, from_s, &[seconds], unit)
}

/// A chunk of an epoch, from a second on, in records of so many seconds: each second a value of each of some tags.
fn file_of(epoch: u64, first: u64, from_s: i64, records: &[i64], unit: &str) -> Reader {
    let stream = StreamId { segment: "cryo".into(), epoch };
    let mut head = Head::default();
    let tag =
        |number: u32| TagHead { number, tag: format!("chiller/t{number}"), unit: unit.into(), kind: "f64".into(), every_ms: EVERY_MS };
    let chunk = ChunkHead { node: "lab-a".into(), why: "first".into(), tags: (0..3).map(tag).collect() };
    let value = |second: i64, tag: u32| match (second % 7, tag) {
        (0, 1) => Cell::new(Some(&Value::Text(format!("state {second}"))), Quality::Good),
        (1, 1) => Cell::new(None, Quality::Bad(BadReason::Timeout)),
        (2, 1) => Cell::new(Some(&Value::F64(f64::NAN)), Quality::Good),
        #[expect(clippy::cast_precision_loss, reason = "small")]
        _ => Cell::new(Some(&Value::F64(second as f64 + f64::from(tag) / 4.0)), Quality::Good),
    };
    // The last tag is declared, and silent.
    let sampled = |second: i64| (0..2).map(move |tag| Sampled { tag, time_ms: second * 1_000, cell: value(second, tag) });
    let mut until_s = from_s;
    let samples = records.iter().map(|seconds| {
        let from_s = until_s;
        until_s += seconds;
        (until_s, Said::Samples((from_s + 1..=until_s).flat_map(sampled).collect()))
    });
    for (number, (until_s, said)) in (first..).zip([(from_s, Said::Chunk(chunk))].into_iter().chain(samples)) {
        head.take(Record { stream: stream.clone(), number, until_ms: until_s * 1_000, said }, Place { file: 0, at: 0, length: 1 });
    }
    let chunk = &head.chunks("cryo").expect("a segment")[&(epoch, first)];
    open(write("cryo", chunk).expect("memory"))
}

fn open(bytes: Vec<u8>) -> Reader {
    let disk = Simulated::default();
    let file = disk.open("a.parquet").expect("a file");
    file.write(&bytes, 0).expect("room");
    Reader::open(file).expect("a file of ours")
}

fn all(file: &Reader, tag: &str) -> Rows {
    let mut rows = Rows::default();
    for part in file.head().tags().filter(|part| part.tag == tag) {
        let more = file.rows(part.rows, i64::MIN, i64::MAX).expect("readable");
        rows.extend(&more, 0..more.len());
    }
    rows
}

fn seconds(rows: &Rows) -> Vec<i64> {
    rows.time_ms.iter().map(|time| time / 1_000).collect()
}

#[test]
fn a_chunk_comes_back_as_it_was() {
    let file = file(7, 0, 100, 40_000, "K");
    let rows = all(&file, "chiller/t1");
    assert_eq!((rows.len(), rows.value[3], rows.time_ms[3]), (40_000, 104.25, 104_000));
    let at = |second: usize| second - 101;
    assert_eq!(rows.text.get(&at(105)).map(String::as_str), Some("state 105"));
    assert!(rows.mark[at(106)].is_empty() && rows.mark[at(106)].quality() == Quality::Bad(BadReason::Timeout));
    assert!(rows.value[at(107)].is_nan() && !rows.mark[at(107)].is_empty(), "it was measured, and no number");
    assert_eq!(all(&file, "chiller/t2"), Rows::default());
    let silent = file.head().tags().find(|tag| tag.tag == "chiller/t2").expect("declared");
    assert!(silent.is_in(0) && silent.unit == "K");
}

#[test]
fn a_part_of_a_tag_comes_with_the_value_before_it() {
    let file = file(7, 0, 0, 40_000, "K");
    for (tag, from, to) in [("chiller/t0", 30_000, 30_010), ("chiller/t1", 5, 8), ("chiller/t1", 39_999, 50_000)] {
        let rows = file.head().tags().find(|found| found.tag == tag).expect("declared").rows;
        let found = file.rows(rows, from * 1_000, to * 1_000).expect("readable");
        assert_eq!(seconds(&found), (from - 1..to.min(40_001)).collect::<Vec<_>>(), "{tag}");
    }
}

#[test]
fn tags_are_found_in_any_order() {
    let file = file(7, 0, 0, 20, "K");
    let mut parts = file.parts(&[true], false);
    for (tag, rows) in
        [("chiller/t0", 20), ("chiller/t0x", 0), ("chiller/t1", 20), ("chiller/t1", 20), ("chiller/t0", 20), ("chiller/t2", 0)]
    {
        let part = parts.of(tag, i64::MIN, i64::MAX).expect("readable");
        assert_eq!(part.pieces.iter().map(|piece| piece.rows.len()).sum::<usize>(), rows, "{tag}");
        assert_eq!(part.told[0].is_recorded, tag != "chiller/t0x");
    }
}

#[test]
fn several_files_become_one_with_each_chunk_once_in_its_longest_form() {
    // The second chunk of epoch 7 was written early, and once more when the rest of it had come. Epoch 9 began before 7 was silent.
    let files = [file(9, 0, 250, 50, "K"), file(7, 0, 0, 100, "K"), file(7, 2, 100, 50, "K"), file(7, 4, 150, 120, "K")];
    let early = open(merge("cryo", &files).expect("readable"));
    let told = |file: &Reader| file.head().chunks.iter().map(|(table, span)| (*table, span.epoch, span.first)).collect::<Vec<_>>();
    assert_eq!(told(&early), [(0, 7, 0), (0, 7, 2), (0, 7, 4), (0, 9, 0)]);
    assert_eq!(seconds(&all(&early, "chiller/t0")), (1..=300).filter(|second| *second != 250).collect::<Vec<_>>(), "9 counts from 250 on");
    let later = [early, file(7, 0, 0, 100, "K"), file_of(9, 0, 250, &[50, 10], "K")];
    let both = open(merge("cryo", &later).expect("readable"));
    assert_eq!(seconds(&all(&both, "chiller/t0")), (1..=310).filter(|second| *second != 250).collect::<Vec<_>>());
    assert_eq!(both.head().tables.len(), 1);
}

#[test]
fn silence_is_found_in_a_file_and_not_between_two_owners() {
    // Its last tag is declared, and silent throughout; nobody drove it from 100 to 400.
    let day = open(merge("cryo", &[file(7, 0, 0, 100, "K"), file(9, 0, 400, 10, "K")]).expect("readable"));
    let found: Vec<_> =
        day.silences().expect("readable").into_iter().map(|silence| (silence.tag, silence.from_ms, silence.to_ms)).collect();
    assert_eq!(found, [("chiller/t2".to_owned(), 0, 100_000)]);
    assert_eq!(open(hours("cryo", &day).expect("readable")).silences().expect("readable"), [], "hours promise nothing");
}

#[test]
fn another_unit_is_another_run_of_rows() {
    let merged = open(merge("cryo", &[file(7, 0, 0, 10, "K"), file(7, 2, 10, 10, "degC")]).expect("readable"));
    let parts: Vec<_> =
        merged.head().tags().filter(|tag| tag.tag == "chiller/t0").map(|tag| (tag.unit.into_owned(), tag.rows.len())).collect();
    assert_eq!(parts, [("K".to_owned(), 10), ("degC".to_owned(), 10)]);
}

#[test]
fn what_is_damaged_or_none_of_ours_is_refused() {
    let chunk = file(7, 0, 0, 2_000, "K");
    let bytes = merge("cryo", &[chunk]).expect("readable");
    let refused = |bytes: &[u8]| {
        let disk = Simulated::default();
        let file = disk.open("a.parquet").expect("a file");
        file.write(bytes, 0).expect("room");
        Reader::open(file).err().map(|error| error.kind())
    };
    for length in [0, 3, 100, bytes.len() / 2, bytes.len() - 1] {
        assert_eq!(refused(&bytes[..length]), Some(io::ErrorKind::InvalidData), "{length}");
    }
    assert_eq!(refused(b"tag,time,value\n"), Some(io::ErrorKind::InvalidData));
}

#[test]
fn a_byte_that_has_changed_is_found_wherever_it_is() {
    let bytes = merge("cryo", &[file(7, 0, 0, 400, "K")]).expect("readable");
    let whole = open(bytes.clone());
    assert!(whole.check().is_ok() && whole.sums().expect("readable").is_some());
    let (data, _) = open(bytes.clone()).head().data.expect("what was written");
    for at in (0..usize::try_from(data).expect("small")).step_by(7) {
        let mut changed = bytes.clone();
        changed[at] ^= 0x10;
        assert_eq!(open(changed).check().map_err(|error| error.kind()), Err(std::io::ErrorKind::InvalidData), "byte {at}");
    }
}

#[test]
fn hours_have_the_mean_of_what_was_known_and_become_one_file_like_samples() {
    let files = [file(7, 0, 0, 7_200, "K"), file(9, 0, 9_000, 1_800, "K")];
    let day = open(merge("cryo", &files).expect("readable"));
    assert!(!day.is_of_hours());
    let of_hours = open(hours("cryo", &day).expect("readable"));
    let rows = all(&of_hours, "chiller/t0");
    // Nobody drove it from 7,200 to 9,000.
    assert_eq!(seconds(&rows), [0, 3_600, 7_200, 10_800]);
    let is_near = rows.value.iter().zip([1_800.0, 5_399.5, 9_900.0, 10_800.0]).all(|(mean, expected)| (mean - expected).abs() < 0.6);
    assert!(is_near, "{:?}", rows.value);
    assert!((rows.sums[&2].held_ms - 1_799_000.0).abs() < 10.0, "{:?}", rows.sums);
    assert_eq!((rows.sums[&1].min, rows.sums[&1].max), (3_600.0, 7_199.0));
    assert_eq!(of_hours.head().chunks, day.head().chunks);
    let later = open(hours("cryo", &file(9, 2, 10_800, 3_600, "K")).expect("readable"));
    let both = open(merge("cryo", [&of_hours, &later]).expect("readable"));
    assert!(both.is_of_hours());
    assert_eq!(seconds(&all(&both, "chiller/t0")), [0, 3_600, 7_200, 10_800, 14_400]);
    let text = all(&both, "chiller/t1");
    assert!(text.sums.is_empty() && text.text.len() > 1_000, "texts have no mean");
}

#[test]
fn the_curve_of_many_samples_is_told_from_their_sums() {
    let seconds = 20_000;
    let day = open(merge("cryo", &[file(7, 0, 0, seconds, "K"), file(7, 2, seconds, seconds, "K")]).expect("readable"));
    let curve = |are_sums_enough: bool, tag: &str, to_ms: i64| {
        let part = day.parts(&[true, true], are_sums_enough).of(tag, 7_200_000, to_ms).expect("readable");
        let rows = &part.pieces[0].rows;
        (rows.len(), trend(rows, &[], 7_200_000, to_ms, 900_000))
    };
    // The last value holds until whoever asks says that it ends.
    for (to_ms, counts) in [(36_000_000, (97, 28_801)), (40_400_000, (112, 32_802))] {
        let ((few, by_sums), (many, by_samples)) = (curve(true, "chiller/t0", to_ms), curve(false, "chiller/t0", to_ms));
        assert_eq!((few, many), counts, "with the one before");
        assert_eq!((by_sums.time_ms, &by_sums.min, &by_sums.max), (by_samples.time_ms, &by_samples.min, &by_samples.max));
        let is_near = by_sums.mean.iter().zip(&by_samples.mean).all(|(one, other)| (one - other).abs() < 0.01);
        assert!(is_near, "{:?}, not {:?}", by_sums.mean, by_samples.mean);
    }
    assert_eq!(curve(true, "chiller/t1", 36_000_000).0, 28_801, "texts have no sums");
    let few = open(merge("cryo", &[file(7, 0, 0, 5, "K")]).expect("readable"));
    assert!(few.head().sums.is_none(), "few samples are read as fast");
}

#[test]
fn a_file_of_the_first_format_is_read_for_ever() {
    let file = open(include_bytes!("../golden/samples.parquet").to_vec());
    file.check().expect("whole");
    assert_eq!((file.head().tags().count(), file.head().chunks[0].1.next), (19, 2));
    assert_eq!(all(&file, "bank-cryo/level").time_ms, [1_797_787_562_690]);
    assert_eq!(file.silences().expect("readable"), [], "it promises nothing");
    // With what is written today it becomes one.
    let merged = open(merge("cryo", [&file, &self::file(8, 0, 0, 5, "K")]).expect("readable"));
    assert_eq!((all(&merged, "bank-cryo/level").len(), all(&merged, "chiller/t0").len()), (1, 5));
}

#[test]
fn a_merged_file_comes_apart_into_its_chunks_for_ever() {
    // The owner of epoch 7 read on beside its successor.
    let today = merge("cryo", &[file(7, 0, 0, 20, "K"), file(7, 2, 20, 90, "K"), file(9, 0, 30, 10, "K")]).expect("readable");
    for bytes in [today, include_bytes!("../golden/merged.parquet").to_vec()] {
        let file = open(bytes);
        assert!(file.head().origins.is_some() && file.head().sums.is_some());
        let of = |counted: [bool; 3]| seconds(&file.parts(&counted, true).of("chiller/t0", 0, i64::MAX).expect("readable").pieces[0].rows);
        assert_eq!(of([false, true, false]), (21..30).collect::<Vec<_>>());
        assert_eq!(of([true, false, true]), (1..=20).chain(31..=40).collect::<Vec<_>>());
    }
}
