//! Trends across midnight, where a value holds from one file into the next.

use crate::compactor::{Compactor, Retention};
use crate::file_store::FileStore;
use crate::fixture::{
    ALL, TestNode, at, import, import_batch, level, offer, record_seconds, site, stream,
};
use crate::former_names::QueriedTag;
use crate::import_overlap::{CompareError, ImportComparison, Keep, Overlap};
use crate::query::QueryOptions;
use labkeeper_disk::simulated::{CrashMode, SimulatedDisk};
use labkeeper_history::files::{DAY_MS, FileName, Tier};
use labkeeper_history::import::ImportBatch;
use labkeeper_history::query::QueryContext;
use labkeeper_history::record::{TagHeader, TagSample};
use labkeeper_history::trend::{FINE_ROLLUP_MS, HOUR_MS, trend};
use labkeeper_model::{BadReason, Quality, Sample};
use std::io;
use std::sync::Arc;
use std::time::Duration;

const DAY: u64 = 86_400;
const HOUR: u64 = 3_600;

/// The disks of one node.
#[derive(Default)]
pub(crate) struct Disks {
    pub(crate) samples: SimulatedDisk,
    pub(crate) hours: SimulatedDisk,
}

impl Disks {
    pub(crate) fn compact(&self, node: &TestNode, now: u64, keep_days: u64) {
        node.compact_with_retention(&self.samples, &self.hours, now, keep_days)
            .expect("disk space");
    }

    /// Starts a node that has nothing but the hourly rollups.
    pub(crate) fn without_samples(&self, now: u64) -> TestNode {
        let empty = SimulatedDisk::default();
        let node = TestNode::start(&empty, now).expect("disk space");
        node.compact_with_retention(&empty, &self.hours, now, 1)
            .expect("disk space");
        node
    }
}

/// Returns a sample each quarter of an hour around the first midnight. All are 20, except the last
/// one of the first day.
fn quarters(offset: u64, last_value: f64) -> ImportBatch {
    let seconds = (DAY - 2 * HOUR + offset..DAY + 2 * HOUR).step_by(900);
    let value = |second| {
        let is_last = (DAY - 900..DAY).contains(&second);
        if is_last { last_value } else { 20.0 }
    };
    import_batch(seconds.map(|second| (second, value(second))))
}

fn context() -> QueryContext {
    QueryContext {
        now_ms: 10_000_000_000,
        ..QueryContext::default()
    }
}

/// Describes the interval before the first midnight and the one after it.
fn around_midnight(node: &TestNode, interval_ms: i64) -> Vec<String> {
    let midnight_ms = at(DAY).1.as_millis();
    let from_ms = midnight_ms - interval_ms;
    let to_ms = midnight_ms + interval_ms;
    let options = QueryOptions {
        rows_max: usize::MAX,
        interval_ms,
    };
    let result = node
        .recorder
        .query(&level(), from_ms, to_ms, &context(), options)
        .expect("within the row limit");
    assert_eq!(result.gaps, []);

    let trend = trend(&result.runs[0].rows, &[], from_ms, to_ms, interval_ms);
    let describe = |row: usize| {
        let quality = trend.quality_byte[row].quality().as_str();
        format!("{:.1} up to {} {quality}", trend.mean[row], trend.max[row])
    };
    (0..trend.time_ms.len()).map(describe).collect()
}

#[test]
fn imported_value_holds_across_midnight() {
    for (offset, expected) in [
        (0, ["40.0 up to 100 good", "20.0 up to 20 good"]),
        (450, ["30.0 up to 100 good", "30.0 up to 100 good"]),
    ] {
        let disks = Disks::default();
        let mut node = TestNode::start(&disks.samples, 5 * DAY).expect("disk space");
        import(&mut node, 5 * DAY, quarters(offset, 100.0));
        assert_eq!(around_midnight(&node, HOUR_MS), expected, "in memory");

        disks.compact(&node, 5 * DAY + 700, 1);
        assert_eq!(around_midnight(&node, HOUR_MS), expected, "in files");

        let node = disks.without_samples(40 * DAY);
        assert_eq!(around_midnight(&node, HOUR_MS), expected, "when merged");
    }
}

#[test]
fn value_holds_from_a_day_that_expires_during_its_import() {
    let disks = Disks::default();
    let mut node = TestNode::start(&disks.samples, 5 * DAY).expect("disk space");
    import(&mut node, 5 * DAY, quarters(450, 100.0));
    let sample_files = |node: &TestNode| {
        let store = node.recorder.store(Tier::Samples);
        store.expect("a store").files().len()
    };

    disks.compact(&node, 5 * DAY + 1, 1);
    assert_eq!(sample_files(&node), 0);

    disks.compact(&node, 5 * DAY + 700, 1);
    let node = disks.without_samples(40 * DAY);
    assert_eq!(around_midnight(&node, HOUR_MS), ["30.0 up to 100 good"; 2]);
}

#[test]
fn corrected_file_replaces_the_value_that_holds_across_midnight() {
    let expected = ["25.0 up to 60 good"; 2];
    let first = Disks::default();
    let mut node = TestNode::start(&first.samples, 5 * DAY).expect("disk space");
    import(&mut node, 5 * DAY, quarters(450, 100.0));
    first.compact(&node, 5 * DAY + 700, 1);

    let disks = Disks {
        hours: first.hours,
        ..Disks::default()
    };
    let mut node = TestNode::start(&disks.samples, 6 * DAY).expect("disk space");
    disks.compact(&node, 6 * DAY, 1);
    import(&mut node, 6 * DAY, quarters(450, 60.0));
    assert_eq!(around_midnight(&node, HOUR_MS), expected, "in memory");

    disks.compact(&node, 6 * DAY + 700, 1);
    let node = disks.without_samples(40 * DAY);
    assert_eq!(around_midnight(&node, HOUR_MS), expected, "when merged");
}

#[test]
fn recorded_value_holds_across_midnight() {
    let disks = Disks::default();
    let start = DAY - HOUR - 60;
    let mut node = TestNode::start(&disks.samples, start).expect("disk space");
    let mut site = Arc::unwrap_or_clone(site());
    for device in site.devices.values_mut() {
        device.poll = Duration::from_secs(1);
    }

    let site = Arc::new(site);
    let recording = node
        .recorder
        .record(stream(7), "lab-a", "", &site, at(start).0);
    for second in start..DAY + HOUR + 1_200 {
        let value = if second < DAY + 9 { 820.0 } else { 20.0 };
        offer(&recording, second, value);
        node.round(second + 1);
    }
    let expected = ["820.0 up to 820 good", "22.0 up to 820 good"];
    assert_eq!(around_midnight(&node, HOUR_MS), expected, "in memory");

    disks.compact(&node, DAY + HOUR + 1_200, 400);
    node.recorder.head.write().evict(0);
    assert_eq!(around_midnight(&node, HOUR_MS), expected, "after rollups");

    disks.compact(&node, 3 * DAY, 400);
    let node = disks.without_samples(40 * DAY);
    assert_eq!(around_midnight(&node, HOUR_MS), expected, "in rollups");
}

#[test]
fn value_between_two_files_counts_once_in_a_short_interval() {
    let disks = Disks::default();
    let mut node = TestNode::start(&disks.samples, 5 * DAY).expect("disk space");

    // Only a merged file has rollups of five minutes, so each day is imported twice.
    for arrival in [5 * DAY, 5 * DAY + 1] {
        let before = (DAY - HOUR..DAY - 150).map(|second| (second, 20.0));
        let after = (DAY + 150..DAY + HOUR).map(|second| (second, 20.0));
        let samples = before.chain([(DAY - 150, 100.0)]).chain(after);
        import(&mut node, arrival, import_batch(samples));
    }
    disks.compact(&node, 5 * DAY + 700, 400);

    assert_eq!(
        around_midnight(&node, FINE_ROLLUP_MS),
        ["60.0 up to 100 good"; 2]
    );
}

/// Compares a batch with the history, as for `keep_existing`.
fn compare(node: &TestNode, batch: ImportBatch) -> Result<Overlap, CompareError> {
    compare_keeping(node, &batch, Keep::Everything)
}

fn compare_keeping(
    node: &TestNode,
    batch: &ImportBatch,
    keep: Keep,
) -> Result<Overlap, CompareError> {
    let tag = QueriedTag {
        series: level(),
        unit: batch.tags[0].unit.clone(),
        kind: batch.tags[0].kind.clone(),
        former_names: vec![],
    };
    node.recorder.compare_import(&ImportComparison {
        tags: &[tag],
        samples: &batch.samples,
        interval_ms: 1,
        keep,
        is_restore: false,
        context: context(),
        rows_max: usize::MAX,
    })
}

#[test]
fn keep_existing_leaves_out_the_last_sample_of_a_rollup() {
    let disks = Disks::default();
    let mut node = TestNode::start(&disks.samples, 5 * DAY).expect("disk space");
    import(
        &mut node,
        5 * DAY,
        import_batch([(0, 20.0), (900, 20.0)].into_iter()),
    );
    disks.compact(&node, 5 * DAY + 700, 1);
    let node = disks.without_samples(6 * DAY);

    let skipped = |seconds: &[u64]| {
        let batch = import_batch(seconds.iter().map(|second| (*second, 80.0)));
        let overlap = compare(&node, batch).expect("few rows");
        overlap.skipped.into_iter().collect::<Vec<_>>()
    };

    assert_eq!(skipped(&[0, 900, 1_800]), [0, 1]);
    assert_eq!(skipped(&[900, 1_800]), [0]);
    assert!(skipped(&[1_800, 2_700]).is_empty());
}

/// Records for 20 seconds before and after an outage of three days. Imports batches with a long
/// hold, and returns whether the outage is still a gap.
fn outage_stays_after_import(batches: &[&[u64]]) -> bool {
    let disks = Disks::default();
    let mut node = TestNode::start(&disks.samples, DAY).expect("disk space");
    for (epoch, start) in [(1, DAY), (2, 4 * DAY)] {
        let recording = node.record(epoch, start);
        record_seconds(&mut node, &recording, start + 1..start + 20);
        drop(recording);
        node.round(start + 21);
    }
    disks.compact(&node, 4 * DAY + 700, 400);

    for seconds in batches {
        let mut batch = import_batch(seconds.iter().map(|second| (*second, 4.2)));
        let overlap = compare_keeping(&node, &batch, Keep::Rollups).expect("few rows");
        batch.corrections = overlap.corrections;
        batch.hold_ms = 30 * DAY_MS;
        import(&mut node, 5 * DAY, batch);
    }

    let outage = 2 * DAY_MS..3 * DAY_MS;
    let history = node
        .recorder
        .query(&level(), outage.start, outage.end, &context(), ALL);
    history.expect("few rows").is_gap(outage)
}

#[test]
fn corrections_of_two_spikes_leave_the_outage_between_them() {
    let [before, after] = [DAY + 5, 4 * DAY + 5];
    assert!(outage_stays_after_import(&[&[before, after]]));
    assert!(outage_stays_after_import(&[&[before], &[after]]));
    assert!(outage_stays_after_import(&[&[before, after, after + 100]]));
}

#[test]
fn sparse_import_with_a_time_of_its_own_fills_an_outage() {
    assert!(!outage_stays_after_import(&[&[DAY + 5, 4 * DAY - 5]]));
}

/// Returns the last sample of the first day in `quarters(450, _)`, with another value.
fn correction() -> ImportBatch {
    import_batch([(DAY - 450, 60.0)].into_iter())
}

#[test]
fn correction_reaches_the_rollups_of_the_next_day() {
    let disks = Disks::default();
    let mut node = TestNode::start(&disks.samples, 5 * DAY).expect("disk space");
    import(&mut node, 5 * DAY, quarters(450, 100.0));
    disks.compact(&node, 5 * DAY + 700, 400);

    import(&mut node, 6 * DAY, correction());
    disks.compact(&node, 6 * DAY + 700, 400);

    let node = disks.without_samples(40 * DAY);
    assert_eq!(around_midnight(&node, HOUR_MS), ["25.0 up to 60 good"; 2]);
}

#[test]
fn correction_of_an_expired_hour_makes_the_next_one_uncertain() {
    let disks = Disks::default();
    let mut node = TestNode::start(&disks.samples, 5 * DAY).expect("disk space");
    import(&mut node, 5 * DAY, quarters(450, 100.0));
    disks.compact(&node, 5 * DAY + 700, 1);

    let mut node = disks.without_samples(6 * DAY);
    import(&mut node, 6 * DAY, correction());

    let hours = around_midnight(&node, HOUR_MS);
    assert_eq!(hours[1], "30.0 up to 100 uncertain:source");
}

/// Returns a level that changes from `first_value` to 20 in the middle of an hour, four days later.
fn persistent_level(first_value: f64) -> ImportBatch {
    let samples = [
        (HOUR, first_value),
        (4 * DAY + HOUR / 2, 20.0),
        (4 * DAY + HOUR, 20.0),
    ];
    ImportBatch {
        hold_ms: 10 * DAY_MS,
        ..import_batch(samples.into_iter())
    }
}

/// Adds a second tag that has a sample in each hour of the first four days.
fn with_busy_tag(mut sparse: ImportBatch) -> ImportBatch {
    sparse.tags.push(TagHeader {
        number: 1,
        tag: "bank/supply".into(),
        ..sparse.tags[0].clone()
    });

    let hourly = import_batch((1..4 * 24).map(|hour| (hour * HOUR, 4.0)));
    let renumber = |sample| TagSample { tag: 1, ..sample };
    sparse
        .samples
        .extend(hourly.samples.into_iter().map(renumber));
    sparse
}

/// Returns the rounded hourly means of the level, from its first sample to its last.
fn hourly_means(node: &TestNode) -> Vec<f64> {
    let from_ms = at(HOUR).1.as_millis();
    let to_ms = at(4 * DAY + HOUR).1.as_millis();
    let options = QueryOptions {
        rows_max: usize::MAX,
        interval_ms: HOUR_MS,
    };
    let result = node
        .recorder
        .query(&level(), from_ms, to_ms, &context(), options)
        .expect("within the row limit");

    let trend = trend(&result.runs[0].rows, &result.gaps, from_ms, to_ms, HOUR_MS);
    trend.mean.into_iter().map(f64::round).collect()
}

#[test]
fn value_holds_through_days_without_samples() {
    for batch in [
        persistent_level(100.0),
        with_busy_tag(persistent_level(100.0)),
    ] {
        let disks = Disks::default();
        let mut node = TestNode::start(&disks.samples, 9 * DAY).expect("disk space");
        import(&mut node, 9 * DAY, batch);
        disks.compact(&node, 9 * DAY + 700, 1);

        let node = disks.without_samples(40 * DAY);
        assert_eq!(hourly_means(&node), [vec![100.0; 95], vec![60.0]].concat());
    }
}

#[test]
fn correction_holds_through_days_without_samples() {
    let disks = Disks::default();
    let mut node = TestNode::start(&disks.samples, 9 * DAY).expect("disk space");
    import(&mut node, 9 * DAY, with_busy_tag(persistent_level(100.0)));
    disks.compact(&node, 9 * DAY + 700, 400);

    import(
        &mut node,
        10 * DAY,
        import_batch([(HOUR, 60.0)].into_iter()),
    );
    disks.compact(&node, 10 * DAY + 700, 400);

    let node = disks.without_samples(40 * DAY);
    assert_eq!(hourly_means(&node), [vec![60.0; 95], vec![40.0]].concat());
}

#[test]
fn value_holds_from_rollups_into_a_day_without_them() {
    let disks = Disks::default();
    let now = DAY + 3 * HOUR;
    let mut node = TestNode::start(&disks.samples, now).expect("disk space");
    import(&mut node, now, quarters(450, 100.0));
    disks.compact(&node, now + 700, 400);

    let hours = node.recorder.store(Tier::Hours).expect("a store");
    assert_eq!(hours.files().len(), 1);
    assert_eq!(around_midnight(&node, HOUR_MS), ["30.0 up to 100 good"; 2]);
}

#[test]
fn value_of_several_days_holds_into_a_day_without_rollups() {
    for batch in [
        persistent_level(100.0),
        with_busy_tag(persistent_level(100.0)),
    ] {
        let disks = Disks::default();
        let now = 4 * DAY + 3 * HOUR;
        let mut node = TestNode::start(&disks.samples, now).expect("disk space");
        import(&mut node, now, batch);
        disks.compact(&node, now + 700, 400);

        assert_eq!(hourly_means(&node), [vec![100.0; 95], vec![60.0]].concat());
    }
}

#[test]
fn value_does_not_hold_from_rollups_through_a_gap() {
    let disks = Disks::default();
    let now = DAY + 3 * HOUR;
    let mut node = TestNode::start(&disks.samples, now).expect("disk space");
    let samples = [
        (DAY - 1_800, 100.0),
        (DAY + HOUR + 1_800, 20.0),
        (DAY + 2 * HOUR, 20.0),
    ];
    import(&mut node, now, import_batch(samples.into_iter()));
    let in_memory = hourly_means(&node);
    assert_eq!(in_memory, [100.0, 20.0, 20.0]);

    disks.compact(&node, now + 700, 400);
    assert_eq!(hourly_means(&node), in_memory);
}

#[test]
fn correction_reaches_the_rollups_after_a_power_cut_at_any_step() {
    let run = |disks: &Disks| {
        let mut node = TestNode::start(&disks.samples, 5 * DAY).expect("disk space");
        import(&mut node, 5 * DAY, quarters(450, 100.0));
        disks.compact(&node, 5 * DAY + 700, 400);
        let steps_before = disks.hours.steps();

        import(&mut node, 6 * DAY, correction());
        let result = node.compact_with_retention(&disks.samples, &disks.hours, 6 * DAY + 700, 400);
        (steps_before, result)
    };
    let uninterrupted = Disks::default();
    let (steps_before, result) = run(&uninterrupted);
    result.expect("no power cut");
    assert!(steps_before < uninterrupted.hours.steps());

    for step in steps_before + 1..=uninterrupted.hours.steps() {
        let disks = Disks {
            hours: SimulatedDisk::cut_at(step),
            ..Disks::default()
        };
        let _ = run(&disks);

        let disks = Disks {
            samples: disks.samples.after_crash(CrashMode::Lost),
            hours: disks.hours.after_crash(CrashMode::Lost),
        };
        let node = TestNode::start(&disks.samples, 7 * DAY).expect("disk space");
        disks.compact(&node, 7 * DAY, 400);

        let hours = around_midnight(&disks.without_samples(40 * DAY), HOUR_MS);
        assert_eq!(hours, ["25.0 up to 60 good"; 2], "at step {step}");
    }
}

#[test]
fn only_the_disk_limit_deletes_samples_while_the_compaction_fails() {
    let disks = Disks::default();
    let mut node = TestNode::start(&disks.samples, 5 * DAY).expect("disk space");
    import(&mut node, 5 * DAY, quarters(450, 100.0));

    // No rollup can be written.
    let folders = [disks.samples.clone(), SimulatedDisk::cut_at(1)];
    let compactor = Compactor::open(
        node.recorder.clone(),
        folders.map(|disk| Box::new(disk) as _),
    );
    let compactor = compactor.expect("readable");
    let samples = node.recorder.store(Tier::Samples).expect("a store");

    for (bytes_max, files_left) in [(u64::MAX, 2), (0, 0)] {
        let retention = Retention {
            period: Duration::from_secs(DAY),
            bytes_max,
        };
        let result = compactor.round(6 * DAY_MS, retention, true);
        assert!(result.is_err());
        assert_eq!(samples.files().len(), files_left);
    }
}

/// Starts a node with the sample files of two days, of which it cannot open the first. Returns the
/// name of the second too. The days are imported at `now`.
fn with_first_day_denied(now: u64) -> (TestNode, FileName) {
    let disks = Disks::default();
    let mut node = TestNode::start(&disks.samples, now).expect("disk space");
    import(&mut node, now, quarters(450, 100.0));
    disks.compact(&node, now + 700, 400);

    let node = TestNode::start(&SimulatedDisk::default(), 6 * DAY).expect("disk space");
    let open = |tier, disk: &SimulatedDisk| {
        let store = FileStore::open(tier, Box::new(disk.clone()), Arc::default());
        Arc::new(store.expect("a folder"))
    };
    let samples = open(Tier::Samples, &disks.samples);
    let names: Vec<FileName> = samples.files().into_keys().collect();
    *node.recorder.stores.write() = Some([samples, open(Tier::Hours, &disks.hours)]);

    disks.samples.deny(Some(names[0].to_string()));
    (node, names[1].clone())
}

#[test]
fn rollups_wait_until_the_previous_day_can_be_read() {
    let (node, name) = with_first_day_denied(5 * DAY);
    let store = node.recorder.store(Tier::Samples).expect("a store");
    let file = store.read(&name).expect("access").expect("a file");

    let inputs = node.recorder.day_inputs(&name);
    let result = inputs.and_then(|inputs| node.recorder.build_rollups(&name, &file, &inputs));
    let kind = result.err().map(|error| error.kind());
    assert_eq!(kind, Some(io::ErrorKind::PermissionDenied));
}

#[test]
fn value_holds_from_rollups_whose_samples_cannot_be_read() {
    let (node, _) = with_first_day_denied(DAY + 3 * HOUR);

    assert_eq!(around_midnight(&node, HOUR_MS), ["30.0 up to 100 good"; 2]);
}

#[test]
fn unreadable_day_does_not_count_as_vacant() {
    let (node, _) = with_first_day_denied(5 * DAY);

    let result = compare(&node, correction());
    assert!(matches!(result, Err(CompareError::Unreadable(_))));
}

#[test]
fn files_that_are_not_open_do_not_count_as_vacant() {
    let node = TestNode::start(&SimulatedDisk::default(), 5 * DAY).expect("disk space");

    let result = compare(&node, correction());
    assert!(matches!(result, Err(CompareError::Unreadable(_))));
}

#[test]
fn history_that_is_not_open_does_not_list_no_files() {
    let node = TestNode::start(&SimulatedDisk::default(), DAY).expect("disk space");

    assert!(node.recorder.stored_files(Tier::Samples, 0..9).is_err());
}

#[test]
fn reading_of_an_earlier_day_has_ended_an_imported_value() {
    let disks = Disks::default();
    let mut node = TestNode::start(&disks.samples, 2 * HOUR).expect("disk space");
    let recording = node
        .recorder
        .record(stream(7), "lab-a", "", &site(), at(2 * HOUR).0);
    offer(&recording, 2 * HOUR, 55.0);
    node.round(2 * HOUR + 1);
    drop(recording);
    node.round(2 * HOUR + 20);

    // Later days of the segment, on which the level has no reading.
    for day in 1..4 {
        let recording =
            node.recorder
                .record(stream(7 + day), "lab-a", "", &site(), at(day * DAY).0);
        node.round(day * DAY + 20);
        drop(recording);
        node.round(day * DAY + 40);
    }
    import(&mut node, 9 * DAY, persistent_level(100.0));
    disks.compact(&node, 9 * DAY + 700, 400);

    let node = TestNode::start(&SimulatedDisk::default(), 10 * DAY).expect("disk space");
    disks.compact(&node, 10 * DAY, 400);
    let from_ms = at(4 * DAY + 60).1.as_millis();
    let result = node
        .recorder
        .query(&level(), from_ms, from_ms + 1, &context(), ALL)
        .expect("within the row limit");
    assert_eq!(result.runs[0].rows.value, [55.0]);
}

#[test]
fn import_fills_the_outage_of_a_sensor_after_an_expired_day() {
    let disks = Disks::default();
    let start = DAY - HOUR - 60;
    let mut node = TestNode::start(&disks.samples, start).expect("disk space");
    let recording = node.record(7, start);
    let input = recording.input(&level().tag).expect("a tag input");
    for second in (start..DAY + HOUR + 1_200).step_by(5) {
        let (moment, time) = at(second);
        let timeout = Sample {
            time,
            value: None,
            quality: Quality::Bad(BadReason::Timeout),
        };
        input.offer(&timeout, moment);
        node.round(second + 1);
    }

    import(&mut node, 2 * DAY, quarters(450, 100.0));
    disks.compact(&node, 2 * DAY + 4_000, 1);

    let node = TestNode::start(&SimulatedDisk::default(), 2 * DAY + 5_000).expect("disk space");
    disks.compact(&node, 2 * DAY + 5_000, 1);
    for from_ms in [DAY_MS, DAY_MS + 300_000] {
        let to_ms = DAY_MS + 400_000;
        let result = node
            .recorder
            .query(&level(), from_ms, to_ms, &context(), ALL);
        let runs = result.expect("within the row limit").runs;
        assert_eq!(runs[0].rows.value, [100.0], "from {from_ms}");
    }
}
