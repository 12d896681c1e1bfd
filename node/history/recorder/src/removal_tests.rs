//! Corrections and removals for days whose samples have expired. The oracle covers the other days.

use crate::fixture::{
    ALL, TestNode, at, import, import_batch, level, record_seconds, site, stream,
};
use crate::held_values_tests::Disks;
use crate::import::Batch;
use labkeeper_disk::Folder as _;
use labkeeper_history::files::{DAY_MS, Tier};
use labkeeper_history::import::{ImportBatch, RemovalBatch};
use labkeeper_history::query::QueryContext;
use labkeeper_history::record::{RemovedPeriod, TagHeader};
use labkeeper_history::removal::RemovalEffect;
use labkeeper_history::restore::Coverage;
use labkeeper_history::rows::{Rollup, Rows};
use labkeeper_history::trend::HOUR_MS;
use labkeeper_model::{Moment, NodeId};

const DAY: u64 = 86_400;

/// Returns a node with 20 seconds of recording on the second day.
fn recorded(disks: &Disks) -> TestNode {
    recorded_from(disks, DAY)
}

fn recorded_from(disks: &Disks, start: u64) -> TestNode {
    let mut node = TestNode::start(&disks.samples, start).expect("disk space");
    let recording = node.record(1, start);
    record_seconds(&mut node, &recording, start..start + 20);
    node
}

fn correct(node: &mut TestNode) {
    import(node, 3 * DAY, import_batch([(DAY + 5, 600.0)].into_iter()));
}

fn remove_all(node: &mut TestNode, now: u64) -> RemovalEffect {
    remove_until(node, now, 3 * DAY_MS)
}

fn remove_until(node: &mut TestNode, now: u64, to_ms: i64) -> RemovalEffect {
    let period = RemovedPeriod {
        tag: level().name(),
        from_ms: 0,
        to_ms,
    };
    let plan = node.recorder.plan_removal("cryo", vec![period], usize::MAX);
    let mut plan = plan.expect("whole hours");

    let batch = RemovalBatch {
        segment: "cryo".into(),
        node: (NodeId(1), "lab-a".into()),
        cause: "removed".into(),
        days: plan.days,
        newest: plan.newest,
    };
    import(node, now, Batch::Removal(batch));
    plan.effects.remove(&level().name()).expect("an import")
}

fn rows(node: &TestNode) -> Rows {
    let context = QueryContext {
        now_ms: 50 * DAY_MS,
        ..QueryContext::default()
    };
    let result = node.recorder.query(&level(), 0, 3 * DAY_MS, &context, ALL);
    let run = result.expect("few rows").runs.pop();
    run.unwrap_or_default().rows
}

fn first_quality(node: &TestNode) -> &'static str {
    rows(node).quality_byte[0].quality().as_str()
}

#[test]
fn correction_can_be_taken_back_only_until_its_samples_expire() {
    for (has_expired, hours_kept, quality) in [(false, 0, "good"), (true, 1, "uncertain:source")] {
        let disks = Disks::default();
        let mut node = recorded(&disks);
        correct(&mut node);
        disks.compact(&node, 4 * DAY, 400);
        if has_expired {
            node = disks.without_samples(40 * DAY);
            assert_eq!(first_quality(&node), "good");
        }

        let effect = remove_all(&mut node, 40 * DAY);
        assert_eq!(effect.corrected_hours.len(), hours_kept);
        assert_eq!(first_quality(&node), quality);
    }
}

/// Records and imports, and takes the import back once all samples have expired.
/// Returns the number of hours that keep imported values, and the quality of the recorded hour.
fn remove_after_expiry(batch: ImportBatch) -> (usize, &'static str) {
    let disks = Disks::default();
    let mut node = recorded(&disks);
    import(&mut node, 3 * DAY, batch);
    disks.compact(&node, 4 * DAY, 400);

    let mut node = disks.without_samples(40 * DAY);
    let effect = remove_all(&mut node, 40 * DAY);
    (effect.corrected_hours.len(), first_quality(&node))
}

#[test]
fn removal_of_a_sample_at_the_end_of_a_recording_leaves_its_hour_good() {
    let (_, gaps) = recorded(&Disks::default()).history();
    let (end, _) = gaps[1]
        .split_once(' ')
        .expect("the gap after the recording");
    let end: u64 = end.parse().expect("a second");

    let batch = import_batch([(end, 600.0)].into_iter());
    assert_eq!(remove_after_expiry(batch), (0, "good"));
}

#[test]
fn removal_finds_the_value_that_an_import_has_handed_to_a_recording() {
    let start = DAY + 600;
    let disks = Disks::default();
    let mut node = TestNode::start(&disks.samples, start).expect("disk space");
    let recording = node.record(1, start);
    record_seconds(&mut node, &recording, start + 5..start + 20);

    let batch = import_batch([(start, 600.0)].into_iter());
    import(&mut node, 3 * DAY, batch);
    disks.compact(&node, 4 * DAY, 400);

    let mut node = disks.without_samples(40 * DAY);
    let effect = remove_all(&mut node, 40 * DAY);
    assert_eq!(effect.corrected_hours.len(), 1);
    assert_eq!(first_quality(&node), "uncertain:source");
}

/// Starts a recording `lead_ms` before the second `end`, and imports a sample for the last
/// millisecond before `end`. Removes the imports until `end` once all samples have expired.
/// Returns the number of hours that keep imported values, and the quality of the first rollup.
fn remove_until_first_readings(end: u64, lead_ms: u64) -> (usize, &'static str) {
    let disks = Disks::default();
    let mut node = TestNode::start(&disks.samples, end - 10).expect("disk space");
    let opened = Moment(at(end).0.0 - lead_ms * 1_000_000);
    let recording = node
        .recorder
        .record(stream(1), "lab-a", "", &site(), opened);
    record_seconds(&mut node, &recording, end + 5..end + 20);

    let mut batch = import_batch([(end, 600.0)].into_iter());
    batch.samples[0].time_ms -= 1;
    import(&mut node, 3 * DAY, batch);
    disks.compact(&node, 4 * DAY, 400);

    let mut node = disks.without_samples(40 * DAY);
    let effect = remove_until(&mut node, 40 * DAY, at(end).1.as_millis());
    (effect.corrected_hours.len(), first_quality(&node))
}

#[test]
fn removal_that_ends_at_the_first_rollup_of_a_recording_finds_it() {
    let results = [DAY + 600, DAY + 3_600, DAY].map(|end| remove_until_first_readings(end, 1));
    assert_eq!(results, [(1, "uncertain:source"); 3]);
}

#[test]
fn removal_does_not_count_the_next_hour_of_a_recording() {
    let result = remove_until_first_readings(DAY + 3_600, 5_000);
    assert_eq!(result, (1, "uncertain:source"));
}

/// Returns a batch with samples of the level and of another tag, at these seconds.
fn beside_another_tag(level: &[u64], other: &[u64]) -> ImportBatch {
    let mut batch = import_batch(level.iter().chain(other).map(|at| (*at, 600.0)));
    batch.tags.push(TagHeader {
        number: 1,
        tag: "bank/supply".into(),
        ..batch.tags[0].clone()
    });
    for sample in &mut batch.samples[level.len()..] {
        sample.tag = 1;
    }
    batch
}

#[test]
fn removal_finds_a_single_correction_among_the_samples_of_another_tag() {
    let batch = beside_another_tag(&[DAY + 5], &[DAY + 1, DAY + 9]);
    assert_eq!(remove_after_expiry(batch), (1, "uncertain:source"));
}

/// Returns the quality of a recording that begins at `start`, at a node that has only its rollup.
/// Another node still had the samples, and has built the import into its own rollups.
fn quality_with_shorter_keep(start: u64, batch: ImportBatch) -> &'static str {
    let recorded = |disks: &Disks| recorded_from(disks, start);
    quality_after_remote_import([&recorded, &recorded], start, batch)
}

/// Like [`quality_with_shorter_keep`], with a function for each node that stores its history.
fn quality_after_remote_import(
    [start_short, start_long]: [&dyn Fn(&Disks) -> TestNode; 2],
    start: u64,
    batch: ImportBatch,
) -> &'static str {
    let short = Disks::default();
    short.compact(&start_short(&short), 2 * DAY + 4_000, 400);
    let short = short.without_samples(40 * DAY);
    assert_eq!(first_quality(&short), "good");

    let long = Disks::default();
    let mut node = start_long(&long);
    import(&mut node, 3 * DAY, batch);
    long.compact(&node, 4 * DAY, 400);

    let names = long.hours.names().expect("a list");
    let imports = names
        .iter()
        .filter(|name| name.starts_with("cryo+imported"));
    let name = imports.max();
    let file = long.hours.open(name.expect("rollups")).expect("a file");
    let mut bytes = vec![0; usize::try_from(file.size().expect("a size")).expect("small")];
    file.read(&mut bytes, 0).expect("readable");

    let stored = short
        .recorder
        .store_file(Tier::Hours, "cryo+imported", 0, bytes);
    stored.expect("disk space");

    let rows = rows(&short);
    let row = rows.first_row_from(at(start).1.as_millis());
    rows.quality_byte[row].quality().as_str()
}

#[test]
fn rollup_is_uncertain_if_only_another_node_could_build_the_correction_into_it() {
    let batch = import_batch([(DAY + 5, 600.0)].into_iter());
    assert_eq!(quality_with_shorter_keep(DAY, batch), "uncertain:source");
}

#[test]
fn node_with_a_shorter_keep_finds_the_correction_of_an_import() {
    let imported = |disks: &Disks| {
        let mut node = TestNode::start(&disks.samples, 2 * DAY).expect("disk space");
        let samples = (DAY..DAY + 20).map(|second| (second, 1.0));
        import(&mut node, 2 * DAY, import_batch(samples));
        node
    };

    // A query prefers the file with the most chunks, and so this node's outdated rollup.
    let with_later_days = |disks: &Disks| {
        let mut node = imported(disks);
        for day in 3..6 {
            let samples = [(day * DAY, 1.0)].into_iter();
            import(&mut node, 6 * DAY, import_batch(samples));
        }
        disks.compact(&node, 7 * DAY, 400);
        node
    };

    let batch = import_batch([(DAY + 5, 600.0), (DAY + 9, 600.0)].into_iter());
    let quality = quality_after_remote_import([&with_later_days, &imported], DAY, batch);
    assert_eq!(quality, "uncertain:source");
}

#[test]
fn node_with_a_shorter_keep_finds_a_correction_whose_value_does_not_hold() {
    let hour = DAY + 3_600;
    let qualities = [
        // One sample within the chunk, at its start and at its end.
        beside_another_tag(&[hour + 5], &[hour + 1, hour + 9]),
        beside_another_tag(&[hour + 5], &[hour + 5, hour + 9]),
        beside_another_tag(&[hour + 5], &[hour + 1, hour + 5]),
        // The last sample before a pause is the only one in its hour.
        beside_another_tag(&[hour - 60, hour], &[hour - 60, hour + 9]),
        // Only the other tag overlaps the recording.
        beside_another_tag(&[hour + 60], &[hour + 1, hour + 90]),
    ]
    .map(|batch| quality_with_shorter_keep(hour, batch));

    assert_eq!(qualities[..4], ["uncertain:source"; 4]);
    assert_eq!(qualities[4], "good");
}

#[test]
fn removal_outranks_rollups_that_were_restored_after_the_last_import() {
    let disks = Disks::default();
    let mut node = TestNode::start(&disks.samples, 5 * DAY).expect("disk space");
    disks.compact(&node, 5 * DAY, 400);
    import(
        &mut node,
        5 * DAY,
        import_batch([(4 * DAY, 1.0)].into_iter()),
    );

    let restored = ImportBatch {
        coverage: Some(Coverage {
            period: DAY_MS..DAY_MS + HOUR_MS,
            gaps: vec![],
        }),
        ..import_batch([(DAY, 7.0)].into_iter())
    };
    let rollup = Rollup {
        min: 6.0,
        max: 8.0,
        held_ms: 3.6e6,
        interval_ms: HOUR_MS,
        last: None,
        has_imports: false,
    };
    let now_ms = at(5 * DAY + 10).1.as_millis();
    let stored = node
        .recorder
        .import_hourly_rollups(restored, vec![rollup], now_ms);
    stored.expect("disk space");

    assert_eq!(remove_all(&mut node, 5 * DAY + 20).rollups, 1);
    assert!(rows(&node).is_empty());
}
