//! Imports into hours of which only the rollups remain.

use crate::fixture::{ALL, TestNode, import, import_batch, level, record_seconds};
use crate::held_values_tests::Disks;
use crate::query::QueryOptions;
use labkeeper_disk::simulated::SimulatedDisk;
use labkeeper_history::files::Tier;
use labkeeper_history::gap::Gap;
use labkeeper_history::import::ImportBatch;
use labkeeper_history::query::{QueryContext, QueryResult};
use labkeeper_history::record::{TagHeader, TagSample};
use labkeeper_history::rows::Rows;
use labkeeper_history::trend::{HOUR_MS, trend};
use std::ops::RangeInclusive;

const DAY: u64 = 86_400;
/// On this day, the files of the first period of rollups are not merged yet.
const BEFORE_MERGE: u64 = 10;
const AFTER_MERGE: u64 = 40;

/// A sample of one value in each of these minutes since 1970.
type Import = (RangeInclusive<u64>, f64);

fn batch((minutes, value): Import) -> ImportBatch {
    ImportBatch {
        hold_ms: 120_000,
        ..import_batch(minutes.map(|minute| (minute * 60, value)))
    }
}

/// Starts a node that has nothing but the rollups in `hours`.
fn node_with_rollups(hours: &SimulatedDisk, day: u64) -> TestNode {
    let samples = SimulatedDisk::default();
    let node = TestNode::start(&samples, day * DAY).expect("disk space");
    node.compact_with_retention(&samples, hours, day * DAY, 1)
        .expect("disk space");
    node
}

/// Imports samples that expire at once, and leaves their rollups in `hours`.
fn import_expired(hours: &SimulatedDisk, day: u64, samples: Import) {
    import_batch_expired(hours, day, batch(samples));
}

fn import_batch_expired(hours: &SimulatedDisk, day: u64, batch: ImportBatch) {
    let disk = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, day * DAY).expect("disk space");
    import(&mut node, day * DAY, batch);
    node.compact_with_retention(&disk, hours, day * DAY + 700, 1)
        .expect("disk space");
}

/// Describes each hour from `first_hour` on: its mean, minimum, maximum and quality.
fn describe(rows: &Rows, gaps: &[Gap], first_hour: i64) -> Vec<String> {
    let trend = trend(rows, gaps, first_hour * HOUR_MS, 3 * HOUR_MS, HOUR_MS);
    let describe = |row: usize| {
        let quality = trend.quality_byte[row].quality().as_str();
        let (mean, min, max) = (trend.mean[row], trend.min[row], trend.max[row]);
        format!("{mean:.1} in {min}..{max} {quality}")
    };
    (0..trend.time_ms.len()).map(describe).collect()
}

fn result_since(node: &TestNode, from_ms: i64) -> QueryResult {
    let context = QueryContext {
        now_ms: 10_000_000_000,
        ..QueryContext::default()
    };
    node.recorder
        .query(&level(), from_ms, 3 * HOUR_MS, &context, ALL)
        .expect("within the row limit")
}

fn history_of(node: &TestNode) -> (Rows, Vec<Gap>) {
    let mut result = result_since(node, 0);
    assert_eq!(result.runs.len(), 1);
    (result.runs.remove(0).rows, result.gaps)
}

fn hours_of(node: &TestNode) -> Vec<String> {
    let (rows, gaps) = history_of(node);
    describe(&rows, &gaps, 0)
}

/// Checks the hours before the rollup files are merged, after that, and in a restore of the merged
/// file.
#[track_caller]
fn assert_hours(imports: &[Import], expected: &[&str]) {
    let hours = SimulatedDisk::default();
    for (day, samples) in (3..).zip(imports) {
        import_expired(&hours, day, samples.clone());
    }

    let node = node_with_rollups(&hours, BEFORE_MERGE);
    assert_eq!(hours_of(&node), expected, "before the merge");

    let node = node_with_rollups(&hours, AFTER_MERGE);
    assert_eq!(hours_of(&node), expected, "after the merge");

    let store = node.recorder.store(Tier::Hours).expect("a store");
    let names: Vec<_> = store.files().into_keys().collect();
    assert_eq!(names.len(), 1);
    let file = store.read(&names[0]).expect("a disk").expect("a file");
    let all_chunks = vec![true; file.footer().chunks.len()];
    let contents = file.contents(&all_chunks, &[]).expect("readable");
    let runs = &contents.tags[0].1.runs;
    let restored: Vec<_> = runs.iter().map(|run| describe(&run.rows, &[], 0)).collect();
    assert_eq!(restored, [expected], "in a restore");
}

#[test]
fn correction_of_part_of_an_hour_is_uncertain() {
    assert_hours(
        &[(0..=179, 10.0), (60..=140, 20.0)],
        &[
            "10.0 in 10..10 good",
            "20.0 in 20..20 good",
            "13.3 in 10..20 uncertain:source",
        ],
    );
}

#[test]
fn correction_of_one_sample_is_uncertain() {
    assert_hours(
        &[(0..=59, 10.0), (30..=30, 5.0)],
        &["10.0 in 5..10 uncertain:source"],
    );
}

#[test]
fn correction_of_the_last_sample_of_an_import_is_uncertain() {
    assert_hours(
        &[(0..=119, 10.0), (0..=60, 20.0)],
        &["20.0 in 20..20 good", "10.0 in 10..20 uncertain:source"],
    );
}

#[test]
fn equal_duration_does_not_replace_other_samples() {
    assert_hours(
        &[(0..=10, 10.0), (40..=59, 90.0), (0..=29, 20.0)],
        &["41.2 in 10..90 uncertain:source"],
    );
}

#[test]
fn samples_after_a_pause_do_not_replace_as_many_earlier_ones() {
    let hours = SimulatedDisk::default();
    import_expired(&hours, 3, (60..=80, 90.0));

    let mut with_pause = batch((0..=90, 20.0));
    with_pause.samples.drain(10..70);
    import_batch_expired(&hours, 4, with_pause);

    let node = node_with_rollups(&hours, AFTER_MERGE);
    assert_eq!(hours_of(&node)[1], "55.0 in 20..90 uncertain:source");
}

#[test]
fn single_samples_are_kept_and_corrected() {
    assert_hours(
        &[(10..=10, 99.0), (40..=40, 10.0)],
        &["54.5 in 10..99 good"],
    );
    assert_hours(
        &[(10..=10, 99.0), (10..=10, 10.0)],
        &["10.0 in 10..10 good"],
    );
}

#[test]
fn one_of_two_files_in_an_hour_can_be_imported_again() {
    let hours = SimulatedDisk::default();
    import_expired(&hours, 3, (0..=29, 10.0));
    import_expired(&hours, 4, (30..=59, 20.0));
    import_expired(&hours, 5, (0..=29, 30.0));

    let node = node_with_rollups(&hours, BEFORE_MERGE);
    assert_eq!(hours_of(&node), ["25.0 in 20..30 good"]);
}

#[test]
fn value_that_is_only_held_does_not_replace_an_hour() {
    let hours = SimulatedDisk::default();
    import_expired(&hours, 3, (0..=179, 10.0));

    let mut two_samples = batch((50..=130, 20.0));
    two_samples.samples.drain(1..80);
    two_samples.hold_ms = 10 * HOUR_MS;
    import_batch_expired(&hours, 4, two_samples);

    let node = node_with_rollups(&hours, AFTER_MERGE);
    assert_eq!(hours_of(&node)[1], "10.0 in 10..10 uncertain:source");
}

#[test]
fn samples_that_end_within_an_hour_count_once() {
    let hours = SimulatedDisk::default();
    import_expired(&hours, 3, (90..=120, 20.0));
    let mut node = node_with_rollups(&hours, BEFORE_MERGE);
    import(&mut node, BEFORE_MERGE * DAY, batch((0..=89, 10.0)));

    assert_eq!(hours_of(&node)[1], "15.1 in 10..20 good");
}

#[test]
fn second_import_of_a_period_replaces_the_first() {
    assert_hours(
        &[(40..=80, 10.0), (40..=80, 20.0)],
        &["20.0 in 20..20 good", "20.0 in 20..20 good"],
    );
}

#[test]
fn imports_that_share_an_hour_without_overlap_are_good() {
    assert_hours(
        &[(0..=20, 10.0), (40..=59, 30.0), (21..=39, 20.0)],
        &["19.8 in 10..30 good"],
    );
}

#[test]
fn second_merge_keeps_a_correction() {
    let hours = SimulatedDisk::default();
    import_expired(&hours, AFTER_MERGE, (0..=119, 10.0));
    import_expired(&hours, AFTER_MERGE + 1, (0..=30, 20.0));
    import_expired(&hours, AFTER_MERGE + 2, (60..=75, 30.0));

    assert_eq!(
        hours_of(&node_with_rollups(&hours, AFTER_MERGE + 3)),
        [
            "15.0 in 10..20 uncertain:source",
            "15.0 in 10..30 uncertain:source"
        ]
    );
}

#[test]
fn samples_between_the_full_hours_correct_the_whole_hour() {
    let at_half_minutes = |samples| {
        let mut batch = batch(samples);
        for sample in &mut batch.samples {
            sample.time_ms += 30_000;
        }
        batch
    };
    let hours = SimulatedDisk::default();
    import_batch_expired(&hours, 3, at_half_minutes((0..=179, 10.0)));

    let mut node = node_with_rollups(&hours, BEFORE_MERGE);
    let correction = at_half_minutes((59..=120, 20.0));
    import(&mut node, BEFORE_MERGE * DAY, correction);

    assert_eq!(hours_of(&node)[1], "20.0 in 20..20 good");
}

#[test]
fn rollup_that_starts_within_an_hour_does_not_reach_into_the_next() {
    let hours = SimulatedDisk::default();
    import_expired(&hours, 3, (40..=59, 10.0));
    import_expired(&hours, 4, (60..=121, 20.0));

    let (rows, gaps) = history_of(&node_with_rollups(&hours, AFTER_MERGE));
    assert_eq!(describe(&rows, &gaps, 1)[0], "20.0 in 20..20 good");
}

/// Returns the quality of each row of the first three hours, with its unit.
fn qualities(node: &TestNode) -> Vec<String> {
    let mut qualities = vec![];
    for run in result_since(node, 0).runs {
        let keywords = run
            .rows
            .quality_byte
            .iter()
            .map(|byte| byte.quality().as_str());
        qualities.extend(keywords.map(|keyword| format!("{} {keyword}", run.unit)));
    }
    qualities
}

#[test]
fn correction_in_another_unit_is_uncertain() {
    let hours = SimulatedDisk::default();
    import_expired(&hours, 3, (0..=59, 10.0));

    let mut in_metres = batch((20..=30, 0.02));
    in_metres.tags[0].unit = "m".into();
    import_batch_expired(&hours, 4, in_metres);

    let node = node_with_rollups(&hours, BEFORE_MERGE);
    assert_eq!(
        qualities(&node),
        ["mm uncertain:source", "m uncertain:source"]
    );
}

#[test]
fn imported_value_goes_on_after_the_rollup_that_it_overlaps() {
    let hours = SimulatedDisk::default();
    import_expired(&hours, 3, (0..=59, 10.0));

    let mut two_samples = batch((30..=170, 20.0));
    two_samples.samples.drain(1..140);
    two_samples.hold_ms = 10 * HOUR_MS;
    let mut node = node_with_rollups(&hours, BEFORE_MERGE);
    import(&mut node, BEFORE_MERGE * DAY, two_samples);

    assert_eq!(hours_of(&node)[1], "20.0 in 20..20 good");
}

#[test]
fn imported_value_goes_on_before_a_rollup_that_starts_late() {
    let hours = SimulatedDisk::default();
    import_expired(&hours, 3, (0..=59, 10.0));
    import_expired(&hours, 4, (100..=119, 30.0));

    let mut two_samples = batch((30..=80, 20.0));
    two_samples.samples.drain(1..50);
    two_samples.hold_ms = 10 * HOUR_MS;
    let mut node = node_with_rollups(&hours, BEFORE_MERGE);
    import(&mut node, BEFORE_MERGE * DAY, two_samples);

    assert_eq!(hours_of(&node)[1], "24.9 in 20..30 uncertain:source");
}

#[test]
fn hour_after_a_correction_is_uncertain_wherever_the_query_starts() {
    let hours = SimulatedDisk::default();
    import_expired(&hours, 3, (0..=179, 10.0));
    import_expired(&hours, 4, (30..=50, 20.0));

    for day in [BEFORE_MERGE, AFTER_MERGE] {
        let node = node_with_rollups(&hours, day);
        for from_ms in [0, HOUR_MS, HOUR_MS + 1] {
            let QueryResult { runs, gaps } = result_since(&node, from_ms);
            assert_eq!(
                describe(&runs[0].rows, &gaps, 1),
                ["10.0 in 10..10 uncertain:source", "10.0 in 10..10 good"],
                "from {from_ms} on day {day}"
            );
        }
    }
}

#[test]
fn last_sample_before_a_pause_makes_its_hour_uncertain() {
    let hours = SimulatedDisk::default();
    import_expired(&hours, 3, (0..=179, 10.0));

    // The other tag has no pause, so all samples are in one chunk.
    let mut with_pause = batch((50..=130, 20.0));
    with_pause.tags.push(TagHeader {
        number: 1,
        tag: "bank/supply".into(),
        ..with_pause.tags[0].clone()
    });
    let other = with_pause.samples.clone().into_iter();
    with_pause.samples.drain(11..75);
    with_pause
        .samples
        .extend(other.map(|sample| TagSample { tag: 1, ..sample }));
    import_batch_expired(&hours, 4, with_pause);

    let node = node_with_rollups(&hours, BEFORE_MERGE);
    assert_eq!(hours_of(&node)[1], "10.0 in 10..20 uncertain:source");
}

#[test]
fn pause_of_a_later_import_leaves_the_last_sample_of_an_earlier_one_good() {
    let hours = SimulatedDisk::default();
    let disk = SimulatedDisk::default();
    let mut node = TestNode::start(&disk, 3_600).expect("disk space");
    let recording = node.record(1, 3_600);
    record_seconds(&mut node, &recording, 3_600..3_620);
    import(&mut node, 3 * DAY, batch((50..=60, 20.0)));
    node.compact_with_retention(&disk, &hours, 3 * DAY + 700, 1)
        .expect("disk space");

    // The other tag has no pause, so all samples are in one chunk.
    let mut with_pause = batch((0..=170, 30.0));
    with_pause.tags.push(TagHeader {
        number: 1,
        tag: "bank/supply".into(),
        ..with_pause.tags[0].clone()
    });
    for sample in &mut with_pause.samples[10..] {
        sample.tag = 1;
    }
    import_batch_expired(&hours, 4, with_pause);

    for day in [BEFORE_MERGE, AFTER_MERGE] {
        let qualities = qualities(&node_with_rollups(&hours, day));
        assert_eq!(qualities, ["mm good"; 4], "on day {day}");
    }
}

/// Returns a value that holds from the first hour until half an hour into the fourth day. Other
/// values follow it.
fn held_for_three_days() -> ImportBatch {
    let samples = [
        (1_800, 10.0),
        (3 * DAY + 1_800, 30.0),
        (3 * DAY + 3_000, 40.0),
        (3 * DAY + 7_000, 50.0),
    ];
    ImportBatch {
        hold_ms: 100 * HOUR_MS,
        ..import_batch(samples.into_iter())
    }
}

/// Returns the hours before the 80th that have good quality, in a query from `first_hour` on.
fn good_hours(node: &TestNode, first_hour: i64, interval_ms: i64) -> Vec<i64> {
    let context = QueryContext {
        now_ms: 10_000_000_000,
        ..QueryContext::default()
    };
    // The hours before the query must not count towards its limit.
    let options = QueryOptions {
        rows_max: usize::try_from(90 - first_hour).expect("an earlier hour"),
        interval_ms,
    };
    let (from_ms, to_ms) = (first_hour * HOUR_MS, 80 * HOUR_MS);
    let result = node
        .recorder
        .query(&level(), from_ms, to_ms, &context, options);
    let QueryResult { runs, gaps } = result.expect("within the row limit");

    let trend = trend(&runs[0].rows, &gaps, from_ms, to_ms, HOUR_MS);
    assert_eq!(trend.time_ms[0], from_ms);
    let hours = trend.time_ms.iter().zip(&trend.quality_byte);
    hours
        .filter(|(_, byte)| byte.quality().as_str() == "good")
        .map(|(time_ms, _)| time_ms / HOUR_MS)
        .collect()
}

#[track_caller]
fn assert_uncertain_until_the_next_sample(node: &TestNode) {
    for first_hour in [0, 3, 24, 60, 72] {
        for interval_ms in [0, HOUR_MS] {
            let good = good_hours(node, first_hour, interval_ms);
            assert_eq!(good, [73], "from hour {first_hour} by {interval_ms} ms");
        }
    }
}

#[test]
fn corrected_value_is_uncertain_for_as_long_as_it_holds() {
    let hours = SimulatedDisk::default();
    import_batch_expired(&hours, 6, held_for_three_days());
    import_expired(&hours, 7, (30..=30, 20.0));

    for day in [BEFORE_MERGE, AFTER_MERGE] {
        assert_uncertain_until_the_next_sample(&node_with_rollups(&hours, day));
    }
}

#[test]
fn corrected_value_is_uncertain_where_it_holds_into_a_day_with_samples() {
    let disks = Disks::default();
    let now = 4 * DAY + 7_200;
    let mut node = TestNode::start(&disks.samples, now).expect("disk space");
    import(&mut node, now, held_for_three_days());
    disks.compact(&node, now + 700, 1);

    import(&mut node, now + 800, batch((30..=30, 20.0)));
    assert_uncertain_until_the_next_sample(&node);
}

#[test]
fn correction_among_hourly_samples_leaves_the_later_hours_good() {
    let hours = SimulatedDisk::default();
    let hourly = (0..6_u32).map(|hour| (u64::from(hour) * 3_600, f64::from(hour)));
    import_batch_expired(&hours, 3, import_batch(hourly));
    import_expired(&hours, 4, (30..=30, 20.0));

    let node = node_with_rollups(&hours, BEFORE_MERGE);
    assert_eq!(good_hours(&node, 0, 0), [2, 3, 4, 5]);
}
