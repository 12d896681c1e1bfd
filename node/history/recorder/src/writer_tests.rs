use super::*;
use crate::fixture::{TestNode, at, offer, record_seconds, site, stream};
use bytes::Bytes;
use labkeeper_disk::simulated::{CrashMode, SimulatedDisk};
use labkeeper_history::record::READ_ONLY_CAUSE;
use labkeeper_model::Epoch;

#[test]
fn visible_samples_survive_a_power_cut_at_any_step() {
    let uninterrupted = SimulatedDisk::default();
    let mut node = TestNode::start(&uninterrupted, 0).expect("no power cut");
    let recording = node.record(7, 0);
    record_seconds(&mut node, &recording, 0..12);
    let mut cuts = 0;
    for step in 1..=uninterrupted.steps() {
        let disk = SimulatedDisk::cut_at(step);
        let mut node = TestNode::start(&disk, 0).expect("no write at startup");
        let recording = node.record(7, 0);
        record_seconds(&mut node, &recording, 0..12);
        let (visible, _) = node.history();
        for crash_mode in [
            CrashMode::Lost,
            CrashMode::Kept,
            CrashMode::Mixed(1),
            CrashMode::Mixed(2),
            CrashMode::Mixed(3),
        ] {
            let disk = disk.after_crash(crash_mode);
            let case = format!("step {step}, {crash_mode:?}");
            let mut node =
                TestNode::start(&disk, 20).unwrap_or_else(|error| panic!("{case}: {error}"));
            let recovered = node.history().0;
            assert!(
                recovered.starts_with(&visible),
                "{case}: recovered {recovered:?}, but {visible:?} was visible"
            );
            assert!(
                recovered.is_sorted_by(|a, b| a.0 < b.0),
                "{case}: duplicate samples: {recovered:?}"
            );
            let recording = node.record(9, 20);
            record_seconds(&mut node, &recording, 20..22);
            let history = node.history();
            assert_eq!(
                history.0[recovered.len()..],
                [(20, 20.0), (21, 21.0)],
                "{case}"
            );
            assert!(
                recovered.is_empty()
                    || history.1.iter().any(|gap| gap
                        .ends_with("no node controlled the segment: the owner stopped responding")),
                "{case}: {history:?}"
            );
            drop(node);
            assert_eq!(
                TestNode::start(&disk, 30)
                    .expect("no power cut")
                    .history()
                    .0,
                history.0,
                "{case}, second restart"
            );
            cuts += 1;
        }
    }
    assert!(cuts > 100, "{cuts}");
}

#[test]
fn successor_with_a_slow_clock_hides_no_samples() {
    let disk = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    let recording = node.record(7, 0);
    record_seconds(&mut node, &recording, 0..5);
    drop(node);

    // The last sample has the time 4, and the successor's clock shows 3.
    let mut node = TestNode::start(&disk, 3).expect("disk space");
    let (now, wall) = at(3);
    let lead = Lead::after(&[at(4).1], now, wall);
    let recording = node
        .recorder
        .record_with_lead(stream(8), "lab-b", "", &site(), now, lead);
    offer(&recording, 3, 50.0);
    node.round(4);

    let values: Vec<f64> = node.history().0.iter().map(|row| row.1).collect();
    assert_eq!(values, [0.0, 1.0, 2.0, 3.0, 4.0, 50.0]);
}

#[test]
fn full_disk_causes_a_gap_and_recording_resumes() {
    let disk = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    let recording = node.record(7, 0);
    record_seconds(&mut node, &recording, 0..3);
    disk.set_full(true);
    record_seconds(&mut node, &recording, 3..6);
    assert!(node.recorder.is_write_failing());
    disk.set_full(false);
    record_seconds(&mut node, &recording, 6..8);
    assert!(!node.recorder.is_write_failing());
    let (rows, gaps) = node.history();
    assert_eq!(
        rows.iter().map(|row| row.0).collect::<Vec<_>>(),
        [0, 1, 2, 6, 7]
    );
    assert_eq!(
        gaps[0], "3 to 6: the disk was full or failed: 3 samples of the segment",
        "{gaps:?}"
    );
    // Without free space, no write is attempted.
    offer(&recording, 8, 8.0);
    let steps = disk.steps();
    let (moment, wall) = at(9);
    node.writer.round(moment, wall, false);
    assert_eq!(disk.steps(), steps);
    record_seconds(&mut node, &recording, 9..10);
    let visible = node.history();
    assert!(
        visible
            .1
            .contains(&"8 to 9: the disk was full or failed: 1 samples of the segment".to_owned())
    );
    // Records of a failed write may be on disk. They must not hide samples that were visible.
    for crash_mode in [CrashMode::Kept, CrashMode::Lost] {
        let recovered = TestNode::start(&disk.after_crash(crash_mode), 20)
            .expect("no power cut")
            .history()
            .0;
        assert!(
            visible.0.iter().all(|row| recovered.contains(row)),
            "{crash_mode:?}: {recovered:?} lacks some of {:?}",
            visible.0
        );
    }
}

#[test]
fn current_value_is_recorded_again_after_a_loss() {
    let disk = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    let recording = node.record(7, 0);
    let read = |node: &mut TestNode, seconds: std::ops::Range<u64>, value| {
        for second in seconds {
            offer(&recording, second, value);
            node.round(second + 1);
        }
    };
    read(&mut node, 0..3, 1.0);
    disk.set_full(true);
    read(&mut node, 3..6, 2.0);
    disk.set_full(false);
    read(&mut node, 6..9, 2.0);
    assert_eq!(node.history().0, [(0, 1.0), (6, 2.0)]);
    // Overflow the buffer.
    for _ in 0..300_000 {
        recording.buffer().push(
            1,
            at(9).0,
            StoredValue::new(None, labkeeper_model::Quality::Good),
        );
    }
    read(&mut node, 9..12, 3.0);
    let (rows, gaps) = node.history();
    assert_eq!(rows, [(0, 1.0), (6, 2.0), (10, 3.0)], "{gaps:?}");
}

#[test]
fn reading_newer_than_the_round_keeps_its_timestamp_on_disk() {
    let disk = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    let recording = node.record(7, 0);
    record_seconds(&mut node, &recording, 0..2);
    offer(&recording, 5, 5.0);
    node.round(4);
    assert_eq!(node.history().0.last(), Some(&(5, 5.0)));
    assert_eq!(
        TestNode::start(&disk, 9).expect("no power cut").history().0,
        node.history().0,
        "the timestamp is the same on disk, and so on other nodes"
    );
}

#[tokio::test]
async fn replica_receives_identical_records_and_resumes_at_its_position() {
    let disks = [SimulatedDisk::default(), SimulatedDisk::default()];
    let mut owner = TestNode::start(&disks[0], 0).expect("disk space");
    let mut other = TestNode::start(&disks[1], 0).expect("disk space");
    let recording = owner.record(7, 0);
    for seconds in [0..3, 3..9] {
        record_seconds(&mut owner, &recording, seconds);
        let from = other
            .recorder
            .positions()
            .get(&stream(7))
            .copied()
            .unwrap_or(0);
        let records = owner
            .recorder
            .records(&stream(7), from, usize::MAX)
            .expect("readable");
        assert!(other.replicate(records).await);
        assert_eq!(other.recorder.positions(), owner.recorder.positions());
        assert_eq!(other.history().0, owner.history().0);
    }
    let all = owner
        .recorder
        .records(&stream(7), 0, usize::MAX)
        .expect("readable");
    assert_eq!(
        other
            .recorder
            .records(&stream(7), 0, usize::MAX)
            .expect("readable"),
        all,
        "byte for byte"
    );
    assert_eq!(
        owner.recorder.records(&stream(7), 0, 1).expect("readable"),
        Bytes::new(),
        "no record fits into one byte"
    );
    let part = |skip, bytes_max| {
        owner
            .recorder
            .record_fragment(&stream(7), 0, skip, bytes_max)
            .expect("readable")
    };
    let (begin, remaining) = part(0, 10);
    let (rest, remaining_at_end) = part(10, u32::MAX);
    assert_eq!(
        (begin.len(), rest.len(), remaining_at_end),
        (10, remaining as usize, 0)
    );
    assert!(
        all.starts_with(&[begin, rest].concat()),
        "a record in two parts"
    );
}

#[tokio::test]
async fn out_of_order_or_invalid_records_are_rejected() {
    let disk = SimulatedDisk::default();
    let other = SimulatedDisk::default();
    let mut owner = TestNode::start(&disk, 0).expect("disk space");
    let recording = owner.record(7, 0);
    record_seconds(&mut owner, &recording, 0..5);
    let mut other = TestNode::start(&other, 0).expect("disk space");
    let later = owner
        .recorder
        .records(&stream(7), 3, usize::MAX)
        .expect("readable");
    for records in [later, Bytes::from_static(b"no record")] {
        assert!(!other.replicate(records).await);
        assert_eq!(other.history().0, []);
    }
}

#[test]
fn clock_step_is_recorded_as_a_gap_without_rewriting_samples() {
    let disk = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    let recording = node.record(7, 0);
    record_seconds(&mut node, &recording, 0..3);
    // The wall clock jumps ahead by 100 s, but the boot clock does not.
    for second in 3..6 {
        #[expect(clippy::cast_precision_loss, reason = "small")]
        offer(&recording, second, second as f64);
        node.writer
            .round(at(second + 1).0, at(second + 101).1, true);
    }
    let (rows, gaps) = node.history();
    assert_eq!(
        rows.iter().map(|row| row.0).collect::<Vec<_>>(),
        [0, 1, 2, 3, 104, 105]
    );
    assert_eq!(gaps[0], "4 to 104: the owner's clock was set", "{gaps:?}");
}

#[test]
fn stream_that_starts_with_a_clock_step_uses_only_the_new_time() {
    let disk = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 1_000).expect("disk space");
    let recording = node.record(7, 1_000);
    offer(&recording, 1_000, 1.0);
    node.writer.round(at(1_001).0, at(11).1, true);
    let (rows, gaps) = node.history();
    assert_eq!(rows, [(10, 1.0)]);
    assert!(!gaps.iter().any(|gap| gap.contains("clock")), "{gaps:?}");
}

#[test]
fn stall_is_a_gap_and_an_unexplained_pause_is_a_silence() {
    let disk = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    let recording = node.record(7, 0);
    record_seconds(&mut node, &recording, 0..3);
    [3, 90]
        .into_iter()
        .for_each(|second| node.recorder.stall_detector.tick(at(second).0));
    record_seconds(&mut node, &recording, 90..92);
    assert_eq!(
        node.history().1[0],
        "3 to 90: no node controlled the segment"
    );
    assert_eq!(node.recorder.silences_in_memory(), []);
    // This time the stall detector reports nothing.
    record_seconds(&mut node, &recording, 200..201);
    let silences = node.recorder.silences_in_memory();
    let silences: Vec<_> = silences
        .iter()
        .map(|silence| {
            (
                silence.tag.as_str(),
                silence.from_ms / 1_000,
                silence.to_ms / 1_000,
            )
        })
        .collect();
    assert_eq!(
        silences,
        [("cryo/bank/level", 91, 200), ("cryo/bank/supply", 91, 201)]
    );
}

#[test]
fn recording_reopened_under_the_same_epoch_continues_its_stream() {
    let disk = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    let first = node.record(7, 0);
    record_seconds(&mut node, &first, 0..2);
    offer(&first, 2, 2.0);
    let reopened = node.record(7, 3);
    offer(&first, 3, -1.0);
    drop(first);
    record_seconds(&mut node, &reopened, 3..5);
    drop(reopened);
    node.round(6);
    let reopened = node.record(7, 7);
    record_seconds(&mut node, &reopened, 7..8);
    assert_eq!(
        node.history().0,
        [(0, 0.0), (1, 1.0), (2, 2.0), (3, 3.0), (4, 4.0), (7, 7.0)]
    );
}

#[test]
fn gap_of_a_quiet_segment_starts_at_the_end_of_its_recording() {
    let disk = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    let first = node.record(7, 0);
    record_seconds(&mut node, &first, 0..1);
    (2..=8).for_each(|second| node.round(second));

    // An edit of the site replaces the recording without a pause.
    let edited = node.record(7, 8);
    drop(first);
    record_seconds(&mut node, &edited, 8..9);
    (10..=15).for_each(|second| node.round(second));

    drop(edited);
    node.round(16);
    let successor = node.record(8, 18);
    record_seconds(&mut node, &successor, 18..19);

    assert_eq!(
        node.history().1[0],
        "15 to 18: no node controlled the segment: the owner stopped responding"
    );
}

#[test]
fn read_only_polling_continues_the_stream_after_a_gap() {
    let disk = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    let controlled = node.record(7, 0);
    record_seconds(&mut node, &controlled, 0..3);
    drop(controlled);
    node.round(4);
    let read_only = node
        .recorder
        .record(stream(7), "lab-a", READ_ONLY_CAUSE, &site(), at(10).0);
    record_seconds(&mut node, &read_only, 10..12);
    drop(read_only);
    node.round(13);
    let controlled = node.record(8, 15);
    record_seconds(&mut node, &controlled, 15..16);
    let (rows, gaps) = node.history();
    assert_eq!(
        rows.iter().map(|row| row.0).collect::<Vec<_>>(),
        [0, 1, 2, 10, 11, 15]
    );
    let expected = [
        format!("3 to 10: no node controlled the segment: {READ_ONLY_CAUSE}"),
        "12 to 15: no node controlled the segment: the owner stopped responding".to_owned(),
    ];
    assert_eq!(gaps[..2], expected);
}

#[test]
fn takeover_is_a_gap_even_if_a_hung_disk_delays_the_last_write() {
    let disk = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    let former = node.record(7, 0);
    record_seconds(&mut node, &former, 0..3);
    offer(&former, 4, 4.0);
    drop(former);
    let successor = node.record(8, 7);
    offer(&successor, 7, 7.0);
    node.round(30);
    let (rows, gaps) = node.history();
    assert_eq!(
        rows.iter().map(|row| row.0).collect::<Vec<_>>(),
        [0, 1, 2, 4, 7]
    );
    assert_eq!(
        gaps[0],
        "4 to 7: no node controlled the segment: the owner stopped responding"
    );
}

#[test]
fn idle_segment_writes_periodic_empty_records() {
    let disk = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    let recording = node.record(7, 0);
    offer(&recording, 0, 1.0);
    (1..60).for_each(|second| node.round(second));
    let next = node.recorder.positions()[&stream(7)];
    assert!((6..=8).contains(&next), "{next} records");
}

#[test]
fn new_writer_continues_the_stream_of_a_failed_writer() {
    let disk = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 0).expect("disk space");
    let recording = node.record(7, 0);
    record_seconds(&mut node, &recording, 0..3);
    let (moment, wall) = at(5);
    node.writer = JournalWriter::open(node.recorder.clone(), Box::new(disk.clone()), moment, wall)
        .expect("disk space");
    record_seconds(&mut node, &recording, 5..7);
    assert_eq!(
        node.history().0,
        [(0, 0.0), (1, 1.0), (2, 2.0), (5, 5.0), (6, 6.0)]
    );
    assert_eq!(
        TestNode::start(&disk, 9).expect("no power cut").history(),
        node.history()
    );
}

#[test]
fn unflushed_chunks_stay_when_open_chunks_exceed_the_usual_limit() {
    let mut head = Head::default();
    let segments = 24;
    // Each tag weighs as much as ten samples, so these samples fill a chunk.
    let samples: Vec<_> = (0..23_000)
        .map(|tag| TagSample {
            tag,
            time_ms: 0,
            value: StoredValue::from_columns(Some(0.0), None, 1),
        })
        .collect();
    for (number, body) in (0..).zip([
        RecordBody::Chunk(ChunkHeader::default()),
        RecordBody::Samples(samples),
        RecordBody::Chunk(ChunkHeader::default()),
    ]) {
        for segment in 0..segments {
            let record = Record {
                stream: StreamId {
                    segment: format!("hall-{segment}"),
                    epoch: Epoch(1),
                },
                number,
                until_ms: 0,
                body: body.clone(),
            };
            head.append(
                record,
                RecordLocation {
                    file: 0,
                    offset: 0,
                    length: 1,
                },
            );
            evict_excess(&mut head);
        }
    }
    assert_eq!(head.chunks_to_flush(0).count(), segments);
}

#[test]
fn large_round_is_divided_by_time() {
    let value = labkeeper_history::stored_value::StoredValue::from_columns(Some(0.0), None, 1);
    let split = |samples: &[(u32, i64)]| -> Vec<(Vec<(u32, i64)>, i64)> {
        let samples = samples
            .iter()
            .map(|&(tag, time_ms)| TagSample {
                tag,
                time_ms,
                value: value.clone(),
            })
            .collect();
        let pairs = |part: Vec<TagSample>| {
            part.iter()
                .map(|sample| (sample.tag, sample.time_ms))
                .collect()
        };
        split_by_time(samples, 3)
            .into_iter()
            .map(|(part, complete_ms)| (pairs(part), complete_ms))
            .collect()
    };
    let parts = split(&[(1, 10), (1, 20), (1, 30), (2, 10), (2, 20)]);
    assert_eq!(
        parts,
        [
            (vec![(1, 10), (2, 10)], 19),
            (vec![(1, 20), (1, 30), (2, 20)], i64::MAX)
        ]
    );
    // A millisecond that exceeds one record is complete only with its last record.
    assert_eq!(
        split(&[(1, 5), (2, 5), (3, 5), (4, 5)]),
        [(vec![(1, 5), (2, 5), (3, 5)], 4), (vec![(4, 5)], i64::MAX)]
    );
    assert_eq!(split(&[]), [(vec![], i64::MAX)]);
}
