use super::*;
use crate::fixture::{ALL, TestNode, at, corrupt_silently, level, record_seconds, stream};
use crate::query::QueryOptions;
use labkeeper_disk::simulated::{CrashMode, SimulatedDisk};
use labkeeper_history::exchange::{day_digests, differing_files};
use labkeeper_history::query::QueryContext;

const DAY: u64 = 86_400;

fn names(disk: &SimulatedDisk) -> Vec<String> {
    disk.names()
        .expect("a list")
        .into_iter()
        .filter(|name| name.ends_with("parquet"))
        .collect()
}

/// Records two consecutive owners on one day, and a third on the next day. The last chunk is not
/// finished.
fn three_owners(node: &mut TestNode) {
    for (epoch, from) in [(7, 0), (8, 40), (9, DAY)] {
        let recording = node.record(epoch, from);
        record_seconds(node, &recording, from..from + 3);
        drop(recording);
        node.round(from + 4);
    }
}

#[test]
fn finished_chunks_are_flushed_and_queried_from_files() {
    let disk = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    three_owners(&mut node);
    let expected = node.history();
    node.compact(&disk, DAY + 20).expect("disk space");
    assert_eq!(
        names(&disk),
        ["cryo.1970-01-01.1.parquet", "cryo.1970-01-01.2.parquet"]
    );
    assert_eq!(node.history(), expected);
    // Evict all but the newest chunk. The journal is then needed only for that chunk.
    node.recorder.head.write().evict(0);
    assert_eq!(
        node.recorder
            .head
            .read()
            .chunks("cryo")
            .map(|chunks| chunks.len()),
        Some(1)
    );
    assert_eq!(node.history(), expected);
    node.compact(&disk, DAY + 4_000).expect("disk space");
    assert_eq!(
        names(&disk),
        ["cryo.1970-01-01.3.parquet"],
        "the files of a closed day are merged"
    );
    assert_eq!(node.history(), expected);
    let context = QueryContext {
        now_ms: i64::MAX,
        ..QueryContext::default()
    };
    let day_ms = at(DAY).1.as_millis();
    let result = node
        .recorder
        .query(
            &level(),
            day_ms - 1_000,
            day_ms,
            &context,
            QueryOptions {
                rows_max: 9,
                interval_ms: 0,
            },
        )
        .expect("within the row limit");
    assert_eq!(result.runs, [], "the segment had no owner at that time");
    let result = node
        .recorder
        .query(
            &level(),
            41_500,
            42_500,
            &context,
            QueryOptions {
                rows_max: 9,
                interval_ms: 0,
            },
        )
        .expect("within the row limit");
    assert_eq!(
        result.runs[0].rows.value,
        [41.0, 42.0],
        "the value in effect at the start is included"
    );
    assert_eq!(
        node.recorder.query(
            &level(),
            0,
            day_ms,
            &context,
            QueryOptions {
                rows_max: 5,
                interval_ms: 0
            }
        ),
        Err(crate::TooManyRows)
    );
    assert!(node.recorder.has_history(&level()));
}

#[test]
fn compaction_loses_and_duplicates_nothing_at_any_power_cut() {
    let run = |disk: &SimulatedDisk| {
        let mut node = TestNode::start(disk, 0)?;
        three_owners(&mut node);
        let expected = node.history();
        // A new process starts a new journal file. The old one is removed once all of its records
        // are in sample files.
        let mut node = TestNode::start(disk, DAY + 10)?;
        for second in [DAY + 30, DAY + 60] {
            node.compact(disk, second)?;
            node.recorder.head.write().evict(0);
            let recording = node.record(10, second);
            record_seconds(&mut node, &recording, second..second + 1);
        }
        node.compact(disk, DAY + 4_000)?;
        io::Result::Ok(expected)
    };
    let uninterrupted = SimulatedDisk::default();
    let expected = run(&uninterrupted).expect("no power cut");
    assert!(
        uninterrupted
            .find("0000000000.lkj")
            .expect("a disk")
            .is_none(),
        "the first journal file was removed"
    );
    let mut steps_before = 0;
    for step in 1..=uninterrupted.steps() {
        let disk = SimulatedDisk::cut_at(step);
        let is_recorded = {
            let mut node = TestNode::start(&disk, 0).expect("no write at startup");
            three_owners(&mut node);
            node.history() == expected
        };
        if !is_recorded {
            steps_before += 1;
            continue;
        }
        let disk = SimulatedDisk::cut_at(step);
        let _ = run(&disk);
        for crash_mode in [
            CrashMode::Lost,
            CrashMode::Kept,
            CrashMode::Mixed(1),
            CrashMode::Mixed(2),
            CrashMode::Mixed(3),
        ] {
            let disk = disk.after_crash(crash_mode);
            let case = format!("step {step}, {crash_mode:?}");
            for round in 0..2 {
                let node = TestNode::start(&disk, DAY + 4_000)
                    .unwrap_or_else(|error| panic!("{case}: {error}"));
                node.compact(&disk, DAY + 4_000)
                    .unwrap_or_else(|error| panic!("{case}: {error}"));
                let actual = node.history().0;
                assert_eq!(
                    actual[..expected.0.len()],
                    expected.0,
                    "{case}, start {round}"
                );
            }
            assert!(
                disk.names()
                    .expect("a list")
                    .iter()
                    .all(|name| !name.ends_with(".tmp")),
                "{case}: a temporary file remains"
            );
        }
    }
    assert!(
        uninterrupted.steps() - steps_before > 20,
        "{} steps of {}",
        uninterrupted.steps() - steps_before,
        uninterrupted.steps()
    );
}

#[test]
fn late_records_replace_the_file_of_their_chunk() {
    let disk = SimulatedDisk::default();
    let other = SimulatedDisk::default();
    let mut owner = TestNode::start(&disk, 0).expect("disk space");
    let recording = owner.record(7, 0);
    record_seconds(&mut owner, &recording, 0..3);
    let first_part = owner
        .recorder
        .records(&stream(7), 0, usize::MAX)
        .expect("readable");
    record_seconds(&mut owner, &recording, 3..6);
    let rest = owner
        .recorder
        .records(&stream(7), 4, usize::MAX)
        .expect("readable");
    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .expect("a runtime");
    let mut node = TestNode::start(&other, 0).expect("disk space");
    assert!(runtime.block_on(node.replicate(first_part)));
    let next = node.record(8, 40);
    record_seconds(&mut node, &next, 40..42);
    node.compact(&other, 60).expect("disk space");
    assert_eq!(node.history().0.len(), 5);
    assert!(runtime.block_on(node.replicate(rest)));
    let expected = node.history();
    assert_eq!(expected.0.len(), 8);
    node.compact(&other, 70).expect("disk space");
    assert_eq!(names(&other), ["cryo.1970-01-01.2.parquet"]);
    node.recorder.head.write().evict(0);
    assert_eq!(node.history(), expected);
}

fn corrupt_footer(disk: &SimulatedDisk, name: &str) {
    let file = disk.open(name).expect("a file");
    file.write(&[0xff; 8], file.size().expect("a size") - 8)
        .expect("disk space");
}

#[test]
fn corrupt_file_is_quarantined_and_other_data_is_returned() {
    let disk = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    three_owners(&mut node);
    node.compact(&disk, DAY + 20).expect("disk space");
    node.recorder.head.write().evict(0);
    let name = names(&disk).remove(0);
    corrupt_rows(&disk, &name);
    let (rows, gaps) = node.history();
    assert_eq!(
        rows.iter().map(|row| row.0).collect::<Vec<_>>()[..3],
        [40, 41, 42],
        "{gaps:?}"
    );
    assert!(
        disk.find(&format!("{name}.damaged"))
            .expect("a disk")
            .is_some()
    );
    // The corruption of the other file is detected at the next start.
    let other = names(&disk).remove(0);
    corrupt_footer(&disk, &other);
    let node = TestNode::start(&disk, DAY + 4_000).expect("disk space");
    node.compact(&disk, DAY + 4_000)
        .expect("a corrupt file does not block compaction");
    assert!(
        disk.find(&format!("{other}.damaged"))
            .expect("a disk")
            .is_some()
    );
}

#[test]
fn chunk_of_a_corrupt_file_is_flushed_again_from_memory() {
    let disk = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    three_owners(&mut node);
    let compactor = Compactor::open(
        node.recorder.clone(),
        [Box::new(disk.clone()), Box::new(SimulatedDisk::default())],
    )
    .expect("disk space");
    let retention = Retention {
        period: Duration::from_secs(400 * DAY),
        bytes_max: u64::MAX,
    };
    let round = |second| {
        compactor
            .round(at(second).1.as_millis(), retention, true)
            .expect("disk space")
    };
    round(DAY + 20);
    let before = names(&disk);
    disk.open(&before[0])
        .expect("a file")
        .write(&[0xff; 9], 50)
        .expect("disk space");
    let intact: Vec<bool> = node
        .recorder
        .files()
        .iter()
        .map(|(tier, name)| node.recorder.verify_file(*tier, name).expect("readable"))
        .collect();
    assert_eq!(intact, [false, true]);
    round(DAY + 25);
    assert_eq!(names(&disk).len(), before.len());
    node.recorder.head.write().evict(0);
    assert_eq!(node.history().0.len(), 9);
}

/// Overwrites the rows of a file. Its footer stays valid, so the file still opens.
fn corrupt_rows(disk: &SimulatedDisk, name: &str) {
    let file = disk.open(name).expect("a file");
    file.write(&[0xff; 64], file.size().expect("a size") / 4)
        .expect("disk space");
}

#[test]
fn corrupt_files_without_rollups_are_quarantined_in_one_round() {
    let disk = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    for day in 0..4 {
        let from = day * DAY;
        let recording = node.record(7 + day, from);
        record_seconds(&mut node, &recording, from..from + 3);
        drop(recording);
        node.round(from + 4);
    }
    node.compact(&disk, 3 * DAY + 20).expect("disk space");
    node.recorder.head.write().evict(0);

    let files = names(&disk);
    assert_eq!(files.len(), 3);
    corrupt_rows(&disk, &files[0]);
    corrupt_silently(&disk, &files[1]);

    let hours = SimulatedDisk::default();
    node.compact_with_retention(&disk, &hours, 3 * DAY + 4_000, 400)
        .expect("corrupt files do not fail the round");
    for name in &files[..2] {
        let quarantined = disk.find(&format!("{name}.damaged")).expect("a disk");
        assert!(quarantined.is_some(), "{name}");
    }
    assert_eq!(names(&hours).len(), 1, "the intact day has its rollups");
}

#[test]
fn round_that_keeps_finding_corrupt_files_ends_and_expires_nothing() {
    let days = u64::from(REPAIRS_MAX) + 3;
    let disk = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    for day in 0..=days {
        let from = day * DAY;
        let recording = node.record(7 + day, from);
        record_seconds(&mut node, &recording, from..from + 3);
        drop(recording);
        node.round(from + 4);
    }
    node.compact(&disk, days * DAY + 20).expect("disk space");
    node.recorder.head.write().evict(0);

    let mut files = names(&disk);
    let intact = files.pop().expect("a file");
    for name in &files {
        corrupt_silently(&disk, name);
    }

    let hours = SimulatedDisk::default();
    let round = || node.compact_with_retention(&disk, &hours, (days + 5) * DAY, 1);
    let error = round().expect_err("too many corrupt files");
    assert_eq!(error.kind(), io::ErrorKind::InvalidData);
    assert!(names(&disk).contains(&intact));

    round().expect("the next round continues");
    assert_eq!(names(&disk), [""; 0]);
    assert_ne!(names(&hours), [""; 0]);
}

#[test]
fn quarantined_rollups_are_built_again_without_a_restart() {
    let disk = SimulatedDisk::default();
    let hours = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    three_owners(&mut node);

    let folders = [Box::new(disk.clone()) as _, Box::new(hours.clone()) as _];
    let compactor = Compactor::open(node.recorder.clone(), folders).expect("disk space");
    let retention = Retention {
        period: Duration::from_secs(400 * DAY),
        bytes_max: u64::MAX,
    };
    let round = || compactor.round(at(DAY + 4_000).1.as_millis(), retention, true);
    round().expect("disk space");

    let name = names(&hours).remove(0);
    corrupt_silently(&hours, &name);
    let name = FileName::parse(&name).expect("a valid name");
    let is_intact = node.recorder.verify_file(Tier::Hours, &name);
    assert!(!is_intact.expect("a disk"));
    assert_eq!(names(&hours), [""; 0]);

    round().expect("disk space");
    assert_eq!(names(&hours).len(), 1);
}

#[test]
fn hourly_rollups_remain_after_samples_expire() {
    let disk = SimulatedDisk::default();
    let hours = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    three_owners(&mut node);
    node.compact_with_retention(&disk, &hours, DAY + 20, 1)
        .expect("disk space");
    node.recorder.head.write().evict(0);
    assert_eq!(names(&hours), [""; 0], "the day is not closed yet");
    let expected = node.history();
    node.compact_with_retention(&disk, &hours, DAY + 4_000, 1)
        .expect("disk space");
    assert_eq!(
        (names(&disk).len(), names(&hours)),
        (1, vec!["cryo.1970-01-01.1.parquet".to_owned()])
    );
    assert_eq!(
        node.history(),
        expected,
        "samples are returned while they exist"
    );
    let context = QueryContext {
        now_ms: i64::MAX,
        ..QueryContext::default()
    };
    let day = || {
        node.recorder.query(
            &level(),
            0,
            at(DAY).1.as_millis(),
            &context,
            QueryOptions {
                interval_ms: 3_600_000,
                ..ALL
            },
        )
    };
    assert_eq!(
        day().expect("within the row limit").runs[0]
            .rows
            .rollups
            .len(),
        1,
        "a query with an hourly interval reads rollups"
    );
    node.compact_with_retention(&disk, &hours, 2 * DAY + 5, 1)
        .expect("disk space");
    assert_eq!(names(&disk).len(), 0);
    let (rows, gaps) = node.history();
    assert_eq!(rows.iter().map(|row| row.0).collect::<Vec<_>>()[..1], [0]);
    assert_eq!(
        (rows.len(), gaps),
        (4, expected.1),
        "one rollup, three newer samples and the same gaps"
    );
}

#[test]
fn long_absent_node_fetches_evicted_data_as_files() {
    let disk = SimulatedDisk::default();
    let other = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    three_owners(&mut node);
    node.compact(&disk, DAY + 20).expect("disk space");
    node.recorder.head.write().evict(0);
    let new_node = TestNode::start(&other, DAY).expect("disk space");
    new_node.compact(&other, DAY + 20).expect("disk space");
    let peer_files = node
        .recorder
        .stored_files(Tier::Samples, 0..9)
        .expect("readable");
    for file in differing_files(
        peer_files,
        &day_digests(
            &new_node
                .recorder
                .stored_files(Tier::Samples, 0..9)
                .expect("readable"),
        ),
    ) {
        assert!(
            new_node
                .recorder
                .needs_file(Tier::Samples, &file)
                .expect("readable")
        );
        let size = usize::try_from(file.bytes).expect("in range");
        let pieces: Vec<_> = (0..size)
            .step_by(700)
            .map(|offset| {
                node.recorder
                    .read_file_range(Tier::Samples, &file.name, offset as u64, 700)
                    .expect("readable")
                    .expect("the file exists")
            })
            .collect();
        let FileName { segment, day, .. } = &file.name;
        let bytes = pieces.concat();
        assert!(
            new_node
                .recorder
                .store_file(Tier::Samples, segment, *day, bytes[..size / 2].to_vec())
                .is_err(),
            "a file truncated in transit is rejected"
        );
        new_node
            .recorder
            .store_file(Tier::Samples, segment, *day, bytes)
            .expect("disk space");
        assert!(
            !new_node
                .recorder
                .needs_file(Tier::Samples, &file)
                .expect("readable")
        );
    }
    assert_eq!(new_node.history().0, node.history().0[..6]);
    let local_files = new_node
        .recorder
        .stored_files(Tier::Samples, 0..9)
        .expect("readable");
    let peer_files = node
        .recorder
        .stored_files(Tier::Samples, 0..9)
        .expect("readable");
    assert_eq!(differing_files(local_files, &day_digests(&peer_files)), []);
}

/// Returns a node that has recorded on each of `days`, and has compacted nothing.
fn node_with_days(samples: &SimulatedDisk, days: u64) -> TestNode {
    let mut node = TestNode::start(samples, 0).expect("disk space");
    for day in 0..=days {
        let start = day * DAY;
        let recording = node.record(day + 1, start);
        record_seconds(&mut node, &recording, start..start + 3);
        drop(recording);
        node.round(start + 4);
    }
    node
}

#[test]
fn rollups_of_a_period_are_merged_before_those_of_the_next_are_built() {
    let samples = SimulatedDisk::default();
    let hours = SimulatedDisk::default();
    let node = node_with_days(&samples, 70);
    node.compact_with_retention(&samples, &hours, 70 * DAY + 4_000, 400)
        .expect("disk space");

    // Files are numbered in the order in which they are written.
    let store = node.recorder.store(Tier::Hours).expect("an open store");
    let numbers: Vec<u64> = store.files().keys().map(|name| name.number).collect();
    assert_eq!(numbers[..2], [33, 66]);
}

/// Restarts a node that has a file for each of `days`. Returns how often its first round copies the
/// whole list of sample files.
fn listings_after_a_restart(days: u64) -> usize {
    let samples = SimulatedDisk::default();
    let hours = SimulatedDisk::default();
    let node = node_with_days(&samples, days);
    let now = days * DAY + 4_000;
    node.compact_with_retention(&samples, &hours, now, 400)
        .expect("disk space");
    assert!(names(&samples).len() as u64 >= days);

    node.compact_with_retention(&samples, &hours, now, 400)
        .expect("disk space");
    let store = node.recorder.store(Tier::Samples).expect("an open store");
    store.listings.load(Ordering::Relaxed)
}

#[test]
fn start_lists_all_files_equally_often_for_a_short_and_a_long_history() {
    assert_eq!(listings_after_a_restart(3), listings_after_a_restart(40));
}

#[test]
fn rollups_stay_current_if_a_chunk_ends_after_the_day_of_its_file() {
    let mut node = TestNode::start(&SimulatedDisk::default(), 0).expect("disk space");
    three_owners(&mut node);
    let [samples, hours] = [(); 2].map(|()| SimulatedDisk::default());
    let folders: [Box<dyn Folder>; 2] = [Box::new(samples), Box::new(hours.clone())];
    let compactor = Compactor::open(node.recorder.clone(), folders).expect("readable");

    // Another program may name a file after the day on which its chunk starts.
    let head = node.recorder.head.read();
    let last = head.chunks("cryo").and_then(|all| all.values().next_back());
    let bytes = write_chunk("cryo", last.expect("a chunk")).expect("a file");
    drop(head);
    let store = &compactor.samples;
    store.put("cryo", 0, &bytes, &[]).expect("disk space");

    let [first, second] = [(); 2].map(|()| {
        let name = store.files().into_keys().next().expect("a file");
        let now_ms = at(3 * DAY).1.as_millis();
        let rolled_up = compactor.roll_up(name, now_ms, &SegmentDays::new());
        rolled_up.expect("disk space");
        names(&hours)
    });

    // Each new file of rollups makes the round check its samples again, so it would never end.
    assert_eq!(first.len(), 1);
    assert_eq!(first, second);
}
