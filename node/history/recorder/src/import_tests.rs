use super::*;
use crate::fixture::{ALL, TestNode, at, corrupt_silently, level, record_seconds, site};
use crate::query::{QueryOptions, TooManyRows};
use labkeeper_disk::Folder as _;
use labkeeper_disk::simulated::{CrashMode, SimulatedDisk};
use labkeeper_history::files::Tier;
use labkeeper_history::query::QueryContext;
use labkeeper_history::record::{TagHeader, TagSample};
use labkeeper_history::stored_value::StoredValue;
use labkeeper_history::trend::trend;
use labkeeper_model::{NodeId, Quality, Value};
use std::io;

const DAY: u64 = 86_400;

/// Returns a batch with one sample per second, accepted by `node`.
fn batch(node: u64, seconds: std::ops::Range<u64>, value: f64) -> ImportBatch {
    let sample = |second| TagSample {
        tag: 0,
        time_ms: at(second).1.as_millis(),
        value: StoredValue::new(Some(&Value::F64(value)), Quality::Good),
    };
    let kind = site()
        .tag(&level().tag)
        .expect("a tag")
        .1
        .value_type
        .to_string();
    let tags = vec![TagHeader {
        number: 0,
        tag: "bank/level".into(),
        unit: "mm".into(),
        kind,
        every_ms: 0,
    }];
    let node = (NodeId(node), format!("lab-{node}"));
    let cause = "imported".to_owned();
    ImportBatch {
        segment: "cryo".into(),
        node,
        cause,
        tags,
        samples: seconds.map(sample).collect(),
        hold_ms: 60_000,
        tag_holds_ms: Default::default(),
        corrections: Default::default(),
        coverage: None,
    }
}

/// Imports one sample per second. Returns whether the batch was stored.
fn import_seconds(
    node: &mut TestNode,
    now: u64,
    seconds: std::ops::Range<u64>,
    value: f64,
) -> bool {
    let mut reply = node
        .recorder
        .queue_import(batch(1, seconds, value), at(now).1.as_millis());
    node.round(now);
    reply.try_recv().expect("a reply")
}

/// Replicates all records from one node to another.
async fn replicate_all(from: &TestNode, to: &mut TestNode) {
    for (stream, next) in from.recorder.available_positions() {
        let position = to.recorder.positions().get(&stream).copied().unwrap_or(0);
        if position < next {
            assert!(
                to.replicate(
                    from.recorder
                        .records(&stream, position, usize::MAX)
                        .expect("readable")
                )
                .await
            );
        }
    }
}

/// Lets the next owner start a chunk. The newest chunk of a segment always stays in memory, so only
/// then can the earlier one be evicted.
fn start_newer_chunk(node: &mut TestNode, second: u64) {
    let _recording = node.record(8, second);
    node.round(second);
}

fn values(node: &TestNode) -> Vec<(i64, f64)> {
    node.history().0
}

#[test]
fn query_reads_only_the_imported_days_around_its_range() {
    let disk = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    for day in 0..30 {
        let noon = day * DAY + DAY / 2;
        assert!(import_seconds(&mut node, 40 * DAY, noon..noon + 1, 1.0));
    }

    let ms = |second: u64| at(second).1.as_millis();
    let chunks = |range_ms: (i64, i64)| {
        node.recorder
            .find_sources("cryo+imported", range_ms, 0, &|_| true)
            .chunk_count()
    };
    assert_eq!(chunks((0, ms(40 * DAY))), 30);
    // The day itself, the one before it and the one after it.
    assert_eq!(chunks((ms(10 * DAY), ms(11 * DAY - 1))), 3);
    assert_eq!(chunks((ms(35 * DAY), ms(36 * DAY))), 1);
}

#[test]
fn import_is_returned_from_memory_from_files_and_as_rollups() {
    let disk = SimulatedDisk::default();
    let hours = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    let recording = node.record(7, 0);
    record_seconds(&mut node, &recording, 0..3);
    drop(recording);
    start_newer_chunk(&mut node, 2 * DAY);
    assert!(import_seconds(&mut node, 2 * DAY, 1..6, 50.0));
    let expected = [
        (0, 0.0),
        (1, 50.0),
        (2, 50.0),
        (3, 50.0),
        (4, 50.0),
        (5, 50.0),
    ];
    assert_eq!(values(&node), expected);
    assert!(import_seconds(&mut node, 2 * DAY + 1, 5..7, 60.0));
    let expected = [&expected[..5], &[(5, 60.0), (6, 60.0)]].concat();
    for day in [2, 3] {
        // After this, only the newest chunks are in memory.
        node.compact_with_retention(&disk, &hours, day * DAY + 4_000, 9)
            .expect("disk space");
        node.recorder.head.write().evict(0);
        assert_eq!(values(&node), expected, "day {day}");
    }
    let files = disk.names().expect("a list");
    assert!(
        files
            .iter()
            .any(|name| name.starts_with("cryo+imported.1970-01-01.")),
        "{files:?}"
    );
    assert!(node.recorder.has_history(&level()) && node.recorder.first_day("cryo") == 0);
    node.compact_with_retention(&disk, &hours, 20 * DAY, 1)
        .expect("disk space");
    node.recorder.head.write().evict(0);
    let context = QueryContext {
        now_ms: i64::MAX,
        ..QueryContext::default()
    };
    let result = node.recorder.query(
        &level(),
        0,
        at(DAY).1.as_millis(),
        &context,
        QueryOptions {
            interval_ms: 3_600_000,
            ..ALL
        },
    );
    let rows = result.expect("within the row limit").runs.remove(0).rows;
    assert_eq!(
        (
            rows.rollups.len(),
            trend(&rows, &[], 0, 3_600_000, 3_600_000).max
        ),
        (rows.len(), vec![60.0]),
        "expected one hour of rollups that includes the import: {rows:?}"
    );
}

#[test]
fn trend_includes_corrections_even_if_rollups_exist() {
    let disk = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    let recording = node.record(7, 0);
    record_seconds(&mut node, &recording, 0..1_200);
    drop(recording);
    node.compact(&disk, DAY + 4_000).expect("disk space");
    node.recorder.head.write().evict(0);
    let maxima = |node: &TestNode, interval_ms: i64| {
        let context = QueryContext {
            now_ms: i64::MAX,
            ..QueryContext::default()
        };
        let to_ms = at(1_200).1.as_millis();
        let result = node
            .recorder
            .query(
                &level(),
                0,
                to_ms,
                &context,
                QueryOptions { interval_ms, ..ALL },
            )
            .expect("within the row limit");
        let rows = &result.runs[0].rows;
        (rows.len(), trend(rows, &result.gaps, 0, to_ms, 300_000).max)
    };
    let (rollup_rows, rollup_maxima) = maxima(&node, 300_000);
    assert!(rollup_rows < 10, "{rollup_rows} rows");
    assert_eq!(maxima(&node, 0), (1_200, rollup_maxima));
    assert!(import_seconds(&mut node, DAY + 5_000, 400..410, 5_000.0));
    for round in ["in memory", "in a file"] {
        assert_eq!(
            maxima(&node, 300_000),
            (1_200, vec![299.0, 5_000.0, 899.0, 1_199.0]),
            "{round}"
        );
        node.compact(&disk, DAY + 8_000).expect("disk space");
        node.recorder.head.write().evict(0);
    }
}

#[test]
fn trend_counts_each_sample_once_where_files_and_memory_overlap() {
    let disk = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    let recording = node.record(7, 100);
    record_seconds(&mut node, &recording, 100..2_000);
    drop(recording);
    node.compact(&disk, DAY + 4_000).expect("disk space");
    // The first chunk is evicted, and the next ones are both in memory and in the file. The chunks
    // end in the middle of an interval.
    node.recorder.head.write().evict(12_000);
    let means = |interval_ms: i64| {
        let context = QueryContext {
            now_ms: i64::MAX,
            ..QueryContext::default()
        };
        let to_ms = at(2_000).1.as_millis();
        let result = node
            .recorder
            .query(
                &level(),
                0,
                to_ms,
                &context,
                QueryOptions { interval_ms, ..ALL },
            )
            .expect("within the row limit");
        trend(&result.runs[0].rows, &result.gaps, 0, to_ms, 300_000).mean
    };
    let from_rollups = means(300_000);
    let from_samples = means(0);
    let is_near = from_rollups.len() == 7
        && from_rollups
            .iter()
            .zip(&from_samples)
            .all(|(one, other)| (one - other).abs() < 0.1);
    assert!(is_near, "{from_rollups:?}, not {from_samples:?}");
}

#[test]
fn import_without_overlap_is_read_from_rollups() {
    let disk = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    for part in 0..3 {
        assert!(import_seconds(
            &mut node,
            2 * DAY + 700 * part,
            part * 600..part * 600 + 600,
            5.0
        ));
        node.compact(&disk, 2 * DAY + 700 * part + 690)
            .expect("disk space");
    }
    node.compact(&disk, 3 * DAY).expect("disk space");
    node.recorder.head.write().evict(0);
    let context = QueryContext {
        now_ms: i64::MAX,
        ..QueryContext::default()
    };
    let result = node
        .recorder
        .query(
            &level(),
            0,
            1_800_000,
            &context,
            QueryOptions {
                interval_ms: 900_000,
                ..ALL
            },
        )
        .expect("within the row limit");
    assert_eq!(result.runs[0].rows.rollups.len(), 6);
}

#[test]
fn imported_days_are_read_as_hourly_rollups_unless_corrected() {
    let disk = SimulatedDisk::default();
    let hours = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    let recording = node.record(7, 3 * DAY);
    record_seconds(&mut node, &recording, 3 * DAY..3 * DAY + 100);
    drop(recording);
    start_newer_chunk(&mut node, 5 * DAY);
    let row_count = |node: &TestNode| {
        let context = QueryContext {
            now_ms: i64::MAX,
            ..QueryContext::default()
        };
        let to_ms = at(4 * DAY).1.as_millis();
        let options = QueryOptions {
            interval_ms: 3_600_000,
            rows_max: 1_000,
        };
        node.recorder
            .query(&level(), 0, to_ms, &context, options)
            .map(|result| result.runs[0].rows.len())
    };
    for (day, now) in (0..3).zip(5..) {
        assert!(import_seconds(
            &mut node,
            now * DAY,
            day * DAY + 80_000..day * DAY + DAY,
            5.0
        ));
        node.compact_with_retention(&disk, &hours, now * DAY + 700, 30)
            .expect("disk space");
    }
    node.compact_with_retention(&disk, &hours, 8 * DAY, 30)
        .expect("disk space");
    node.recorder.head.write().evict(0);
    assert_eq!(row_count(&node), Ok(3 * 2 + 1));
    assert!(import_seconds(
        &mut node,
        9 * DAY,
        90_000 + 80_000..90_000 + 80_001,
        6.0
    ));
    assert_eq!(
        row_count(&node),
        Err(TooManyRows),
        "the correction forces a read of the samples"
    );
}

#[test]
fn imported_day_is_merged_only_after_the_import_ends() {
    let disk = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    let files = || {
        disk.names()
            .expect("a list")
            .iter()
            .filter(|name| name.ends_with(".parquet"))
            .count()
    };
    for part in 0..3 {
        let now = 2 * DAY + 700 * part;
        assert!(import_seconds(
            &mut node,
            now,
            part * 600..part * 600 + 600,
            5.0
        ));
        node.compact(&disk, now + 10).expect("disk space");
        assert_eq!(files() as u64, part, "only finished chunks have files");
    }
    node.compact(&disk, 3 * DAY).expect("disk space");
    assert_eq!(files(), 1);
}

#[test]
fn import_beyond_retention_is_fully_kept_as_rollups() {
    let disk = SimulatedDisk::default();
    let hours = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    for part in 0..3 {
        let now = 40 * DAY + 700 * part;
        assert!(import_seconds(
            &mut node,
            now,
            part * 3_600..part * 3_600 + 60,
            5.0
        ));
        node.compact_with_retention(&disk, &hours, now + 10, 1)
            .expect("disk space");
    }
    node.compact_with_retention(&disk, &hours, 41 * DAY, 1)
        .expect("disk space");
    node.recorder.head.write().evict(0);
    assert!(
        disk.names()
            .expect("a list")
            .iter()
            .all(|name| !name.ends_with(".parquet")),
        "the samples were deleted"
    );
    let node = TestNode::start(&SimulatedDisk::default(), 41 * DAY).expect("disk space");
    node.compact_with_retention(&SimulatedDisk::default(), &hours, 41 * DAY, 1)
        .expect("disk space");
    assert_eq!(
        values(&node)
            .iter()
            .map(|(second, _)| second / 3_600)
            .collect::<Vec<_>>(),
        [0, 1, 2]
    );
}

#[test]
fn correction_rebuilds_the_hourly_rollups_of_its_day() {
    let disk = SimulatedDisk::default();
    let hours = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    for (now, value) in [(5 * DAY, 10.0), (6 * DAY, 20.0)] {
        assert!(import_seconds(&mut node, now, 7_200..7_300, value));
        node.compact_with_retention(&disk, &hours, now + 700, 30)
            .expect("disk space");
    }
    assert_eq!(
        node.recorder
            .stored_files(Tier::Hours, 0..1)
            .expect("readable")
            .len(),
        1
    );
    node.recorder.head.write().evict(0);
    // The samples expire before the first query.
    node.compact_with_retention(&disk, &hours, 40 * DAY, 1)
        .expect("disk space");
    let node = TestNode::start(&SimulatedDisk::default(), 40 * DAY).expect("disk space");
    node.compact_with_retention(&SimulatedDisk::default(), &hours, 40 * DAY, 1)
        .expect("disk space");
    let (rows, _) = node.history();
    assert_eq!(rows, [(7_200, 20.0)]);
    let names = |since| Vec::from_iter(node.recorder.series_names(since).expect("readable"));
    assert_eq!(
        [names(0), names(1)],
        [vec!["cryo/bank/level"], vec![]],
        "the rollup file lists the tag"
    );
}

#[test]
fn correction_replaces_corrupt_hourly_rollups() {
    let disk = SimulatedDisk::default();
    let hours = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    assert!(import_seconds(&mut node, 5 * DAY, 7_200..7_300, 10.0));
    node.compact_with_retention(&disk, &hours, 5 * DAY + 700, 30)
        .expect("disk space");

    let name = hours.names().expect("a list").remove(0);
    corrupt_silently(&hours, &name);

    assert!(import_seconds(&mut node, 6 * DAY, 7_200..7_300, 20.0));
    node.compact_with_retention(&disk, &hours, 6 * DAY + 700, 30)
        .expect("a corrupt file does not fail the round");
    let quarantined = hours.find(&format!("{name}.damaged")).expect("a disk");
    assert!(quarantined.is_some());

    // This node has only the rollups.
    let node = TestNode::start(&SimulatedDisk::default(), 40 * DAY).expect("disk space");
    node.compact_with_retention(&SimulatedDisk::default(), &hours, 40 * DAY, 1)
        .expect("disk space");
    assert_eq!(node.history().0, [(7_200, 20.0)]);
}

#[test]
fn acknowledged_import_survives_a_power_cut_at_any_step() {
    let run = |disk: &SimulatedDisk| {
        let mut node = TestNode::start(disk, 0)?;
        let mut acknowledged = 0;
        for part in 0..4 {
            let now = 2 * DAY + 700 * part;
            // Each part corrects the end of the previous part.
            acknowledged = if import_seconds(&mut node, now, part * 10..part * 10 + 15, 1.0) {
                part * 10 + 15
            } else {
                return Ok(acknowledged);
            };
            if node.compact(disk, now + 10).is_err() {
                return Ok(acknowledged);
            }
            node.recorder.head.write().evict(0);
        }
        io::Result::Ok(acknowledged)
    };
    let uninterrupted = SimulatedDisk::default();
    assert_eq!(run(&uninterrupted).expect("no power cut"), 45);
    for step in 1..=uninterrupted.steps() {
        let disk = SimulatedDisk::cut_at(step);
        let acknowledged = run(&disk).unwrap_or(0);
        for crash_mode in [
            CrashMode::Lost,
            CrashMode::Kept,
            CrashMode::Mixed(1),
            CrashMode::Mixed(2),
        ] {
            let disk = disk.after_crash(crash_mode);
            let case = format!("step {step}, {crash_mode:?}");
            for second in [3 * DAY, 3 * DAY + 5_000] {
                let node = TestNode::start(&disk, second)
                    .unwrap_or_else(|error| panic!("{case}: {error}"));
                node.compact(&disk, second)
                    .unwrap_or_else(|error| panic!("{case}: {error}"));
                let actual: Vec<i64> = values(&node).iter().map(|(second, _)| *second).collect();
                let expected: Vec<i64> =
                    (0..i64::try_from(actual.len()).expect("in range")).collect();
                assert!(
                    actual == expected && actual.len() as u64 >= acknowledged,
                    "{case}: found {actual:?}, but {acknowledged} samples were acknowledged"
                );
            }
        }
    }
}

#[test]
fn small_import_does_not_wait_for_the_next_round() {
    let node = TestNode::start(&SimulatedDisk::default(), 0).expect("disk space");
    let mut context = std::task::Context::from_waker(std::task::Waker::noop());

    let import = std::pin::pin!(node.recorder.import(batch(1, 0..1, 1.0)));
    assert!(import.poll(&mut context).is_pending());

    let wake_up = std::pin::pin!(node.recorder.urgent_import.notified());
    assert!(wake_up.poll(&mut context).is_ready());
}

#[test]
fn failed_import_is_reported_and_can_be_retried() {
    let disk = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    assert!(import_seconds(&mut node, 10, 0..3, 1.0));
    disk.set_full(true);
    assert!(!import_seconds(&mut node, 11, 3..6, 2.0));
    disk.set_full(false);
    assert!(import_seconds(&mut node, 12, 3..6, 2.0));
    assert_eq!(values(&node).len(), 6);
    for crash_mode in [CrashMode::Kept, CrashMode::Lost] {
        assert_eq!(
            values(&TestNode::start(&disk.after_crash(crash_mode), 20).expect("no power cut"))
                .len(),
            6,
            "{crash_mode:?}"
        );
    }
}

/// Posts values for the same timestamp. Each post gives the node and the arrival time in
/// milliseconds. Returns the final history of both nodes. Each node has already imported a batch a
/// few seconds earlier.
async fn post_conflicting_values(
    posts: &[(usize, i64)],
    replicate_between: bool,
) -> [Vec<(i64, f64)>; 2] {
    let mut nodes =
        [0, 1].map(|_| TestNode::start(&SimulatedDisk::default(), 0).expect("disk space"));
    for (node, arrived_ms) in [(0, 100_000), (1, 100_500)] {
        drop(
            nodes[node]
                .recorder
                .queue_import(batch(node as u64 + 1, 10..11, 0.0), arrived_ms),
        );
        nodes[node].round(101);
    }
    let value = |number: usize| f64::from(u8::try_from(number).expect("in range")) + 1.0;
    for (number, (node, arrived_ms)) in posts.iter().enumerate() {
        drop(
            nodes[*node]
                .recorder
                .queue_import(batch(*node as u64 + 1, 20..21, value(number)), *arrived_ms),
        );
        if replicate_between && number % 2 == 1 {
            nodes.iter_mut().for_each(|node| node.round(111));
            let [a, b] = &mut nodes;
            replicate_all(a, b).await;
        }
    }
    for _ in 0..4 {
        nodes.iter_mut().for_each(|node| node.round(112));
        let [a, b] = &mut nodes;
        replicate_all(a, b).await;
        replicate_all(b, a).await;
    }
    nodes.each_ref().map(values)
}

#[tokio::test]
async fn last_import_wins_after_a_partition_of_several_minutes() {
    let mut nodes =
        [0, 1].map(|_| TestNode::start(&SimulatedDisk::default(), 0).expect("disk space"));
    // A script keeps importing other timestamps in the meantime.
    let posts = [(0, 20, 1.0, 100), (1, 20, 2.0, 110), (0, 20, 3.0, 120)]
        .into_iter()
        .chain((121..500).map(|now| (0, now, 0.0, now)));
    for (node, second, value, now) in posts {
        drop(nodes[node].recorder.queue_import(
            batch(node as u64 + 1, second..second + 1, value),
            at(now).1.as_millis(),
        ));
        nodes[node].round(now);
    }
    for _ in 0..2 {
        let [a, b] = &mut nodes;
        replicate_all(b, a).await;
        a.round(501);
        replicate_all(a, b).await;
    }
    assert_eq!(nodes.each_ref().map(|node| values(node)[0]), [(20, 3.0); 2]);
}

#[tokio::test]
async fn last_of_concurrent_imports_wins_on_every_node() {
    let orders: [&[usize]; 8] = [
        &[0, 1, 0],
        &[1, 0, 1],
        &[0, 1],
        &[1, 0],
        &[0, 1, 0, 1],
        &[1, 1, 0, 0],
        &[0, 0, 1, 0, 1],
        &[1, 0, 0, 1],
    ];
    for order in orders {
        for replicate_between in [false, true] {
            let posts: Vec<(usize, i64)> = order
                .iter()
                .copied()
                .zip((110_000..).step_by(150))
                .collect();
            let last = f64::from(u8::try_from(order.len()).expect("in range"));
            let expected = vec![(10, 0.0), (20, last)];
            let histories = post_conflicting_values(&posts, replicate_between).await;
            assert_eq!(
                histories,
                [expected.clone(), expected],
                "{order:?}, {replicate_between}"
            );
        }
    }
}

/// Returns the tag `renamed`, whose former name `level` belongs to another tag.
fn renamed() -> crate::QueriedTag {
    let context = QueryContext {
        now_ms: i64::MAX,
        ..QueryContext::default()
    };
    let former = crate::PreviousName {
        series: level(),
        factor: None,
        is_reused: true,
        context: context.into(),
    };
    let series = labkeeper_history::series::Series::parse("cryo/bank/renamed").expect("a tag");
    let kind = site()
        .tag(&level().tag)
        .expect("a tag")
        .1
        .value_type
        .to_string();
    crate::QueriedTag {
        series,
        unit: "mm".into(),
        kind,
        former_names: vec![former],
    }
}

fn renamed_values(node: &TestNode, range_ms: (i64, i64)) -> Vec<f64> {
    let context = QueryContext {
        now_ms: i64::MAX,
        ..QueryContext::default()
    };
    let runs = node.recorder.query_with_former_names(
        &[renamed()],
        range_ms,
        &context,
        ALL,
        |_, result| result.runs,
    );
    runs.expect("within the row limit")
        .into_iter()
        .flatten()
        .flat_map(|run| run.rows.value)
        .collect()
}

/// Returns the values of `renamed` in the first 20 s, after an import of 50 under the new name.
fn values_after_import_under_new_name(node: &mut TestNode, second: u64) -> Vec<f64> {
    let mut import = batch(1, second..second + 1, 50.0);
    import.tags[0].tag = "bank/renamed".into();
    let _reply = node.recorder.queue_import(import, at(100).1.as_millis());
    node.round(100);
    renamed_values(node, (0, 20_000))
}

/// Records a site that has both tags, and one sample of `level`.
fn record_both_tags(node: &mut TestNode, second: u64) {
    let mut site = (*site()).clone();
    let bank = site.devices.values_mut().next().expect("a device");
    let level = bank.tags.get("level").expect("a tag").clone();
    bank.tags.insert(
        labkeeper_model::Name::new("renamed").expect("a name"),
        level,
    );
    let recording = node.recorder.record(
        crate::fixture::stream(8),
        "lab-a",
        "an edit",
        &site.into(),
        at(second).0,
    );
    record_seconds(node, &recording, second..second + 1);
}

fn would_hide(node: &TestNode, second: u64) -> bool {
    let context = QueryContext {
        now_ms: at(100).1.as_millis(),
        ..QueryContext::default()
    };
    node.recorder
        .would_hide_imports(&renamed(), at(second).1.as_millis(), &context, ALL)
}

#[test]
fn recorded_rename_keeps_the_imports_of_a_reused_name() {
    let disk = SimulatedDisk::default();
    let hours = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 30).expect("disk space");
    let recording = node.record(7, 30);
    record_seconds(&mut node, &recording, 30..32);
    drop(recording);
    record_both_tags(&mut node, 40);
    assert!(import_seconds(&mut node, 50, 10..13, 1.0));
    assert!(!would_hide(&node, 5));
    assert_eq!(
        values_after_import_under_new_name(&mut node, 5),
        [50.0, 1.0, 1.0, 1.0]
    );
    let _recording = node.record(9, 2 * DAY);
    node.round(2 * DAY);
    node.compact_with_retention(&disk, &hours, 2 * DAY + 4_000, 9)
        .expect("disk space");
    node.recorder.head.write().evict(0);
    assert_eq!(
        renamed_values(&node, (0, 20_000)),
        [50.0, 1.0, 1.0, 1.0],
        "from files"
    );
    assert!(
        !renamed_values(&node, (40_000, 45_000)).contains(&40.0),
        "this sample is of the other tag"
    );
}

#[test]
fn import_that_would_move_an_unrecorded_rename_is_detected() {
    let mut node = TestNode::start(&SimulatedDisk::default(), 40).expect("disk space");
    record_both_tags(&mut node, 40);
    assert!(import_seconds(&mut node, 50, 10..15, 1.0));
    assert_eq!(
        [5, 13, 14, 45].map(|second| would_hide(&node, second)),
        [true, true, false, false]
    );
    values_after_import_under_new_name(&mut node, 12);
    assert_eq!(
        [5, 11, 12, 13].map(|second| would_hide(&node, second)),
        [true, false, false, false]
    );
}

#[test]
fn import_under_a_new_name_hides_no_measurement_of_a_reused_name() {
    for (second, expected) in [
        (5, vec![50.0, 10.0, 11.0, 12.0]),
        (11, vec![10.0, 50.0, 12.0]),
    ] {
        let mut node = TestNode::start(&SimulatedDisk::default(), 10).expect("disk space");
        let recording = node.record(7, 10);
        record_seconds(&mut node, &recording, 10..13);
        drop(recording);
        assert_eq!(
            values_after_import_under_new_name(&mut node, second),
            expected
        );
    }
}

#[test]
fn restored_samples_of_a_reused_name_end_where_the_new_name_starts() {
    let mut node = TestNode::start(&SimulatedDisk::default(), 0).expect("disk space");
    assert!(import_seconds(&mut node, 50, 10..15, 1.0));
    assert_eq!(
        values_after_import_under_new_name(&mut node, 11),
        [1.0, 50.0]
    );
}
