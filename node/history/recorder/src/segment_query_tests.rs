//! Compares trends of any period with a reference that reads a plain list of samples.

use crate::fixture::{TestNode, at, import, import_batch, level, site, stream};
use crate::query::QueryOptions;
use labkeeper_disk::simulated::SimulatedDisk;
use labkeeper_history::query::QueryContext;
use labkeeper_history::trend::{FINE_ROLLUP_MS, HOUR_MS, trend};
use labkeeper_model::{BadReason, Quality, Sample, Value};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

const HOUR: u64 = 3_600;
const DAY: u64 = 24 * HOUR;
/// The recording crosses a midnight.
const RECORDED: Range<u64> = DAY - 2 * HOUR..DAY + 2 * HOUR;
const OUTAGE: Range<u64> = DAY + 1_000..DAY + 4_000;
const STEP: u64 = 10;

/// A second and its value, which is `None` for a bad reading.
type Reading = (u64, Option<f64>);

/// Returns values that never repeat, so that an extreme shows which samples have counted.
fn readings(outage: &Range<u64>) -> Vec<Reading> {
    let value = |second: u64| f64::from(u32::try_from(second).expect("small"));
    let seconds = RECORDED.step_by(usize::try_from(STEP).expect("small"));
    seconds
        .map(|second| (second, (!outage.contains(&second)).then(|| value(second))))
        .collect()
}

/// Returns a node that has both the samples and their rollups in files.
fn node_with(readings: &[Reading]) -> TestNode {
    let samples = SimulatedDisk::default();
    let mut node = TestNode::start(&samples, RECORDED.start).expect("disk space");
    let mut site = Arc::unwrap_or_clone(site());
    for device in site.devices.values_mut() {
        device.poll = Duration::from_secs(STEP);
    }

    let started = at(RECORDED.start).0;
    let recording = node
        .recorder
        .record(stream(7), "lab-a", "", &site.into(), started);
    let input = recording.input(&level().tag).expect("a tag input");
    for &(second, value) in readings {
        let (moment, time) = at(second);
        let sample = Sample {
            time,
            value: value.map(Value::F64),
            quality: value.map_or(Quality::Bad(BadReason::Timeout), |_| Quality::Good),
        };
        input.offer(&sample, moment);
        node.round(second + 1);
    }
    drop(recording);

    // Only the newest chunk must stay in memory.
    let _next_owner = node.record(8, 3 * DAY);
    node.round(3 * DAY);
    node.compact_with_retention(&samples, &SimulatedDisk::default(), 3 * DAY, 30)
        .expect("disk space");
    node.recorder.head.write().evict(0);
    node
}

/// Returns the minimum, the maximum and the seconds with a value of each interval of a trend.
fn actual(node: &TestNode, period: &Range<u64>, interval_ms: i64) -> Vec<(f64, f64, f64)> {
    let [from_ms, to_ms] = [period.start, period.end].map(|second| at(second).1.as_millis());
    let context = QueryContext {
        now_ms: at(4 * DAY).1.as_millis(),
        ..QueryContext::default()
    };
    let options = QueryOptions {
        rows_max: usize::MAX,
        interval_ms,
    };

    let result = node
        .recorder
        .query(&level(), from_ms, to_ms, &context, options);
    let result = result.expect("within the row limit");
    let trend = trend(
        &result.runs[0].rows,
        &result.gaps,
        from_ms,
        to_ms,
        interval_ms,
    );
    let with_value = (0..trend.time_ms.len()).filter(|row| trend.held_ms[*row] > 0.0);
    with_value
        .map(|row| {
            (
                trend.min[row],
                trend.max[row],
                (trend.held_ms[row] / 1e3).round(),
            )
        })
        .collect()
}

/// Returns the same as [`actual`], from the value in each second.
fn expected(readings: &[Reading], period: &Range<u64>, interval_ms: i64) -> Vec<(f64, f64, f64)> {
    let interval = interval_ms.unsigned_abs() / 1_000;
    let value_at =
        |second: &u64| readings[readings.partition_point(|(time, _)| time <= second) - 1].1;

    let seconds: Vec<u64> = period.clone().collect();
    let summarize = |seconds: &[u64]| {
        let values = seconds.iter().filter_map(value_at);
        values
            .map(|value| (value, value, 1.0))
            .reduce(|all, one| (all.0.min(one.0), all.1.max(one.1), all.2 + one.2))
    };
    seconds
        .chunk_by(|a, b| a / interval == b / interval)
        .filter_map(summarize)
        .collect()
}

fn assert_trends(node: &TestNode, readings: &[Reading]) {
    for seed in 0..100 {
        let mut random = StdRng::seed_from_u64(seed);
        let [one, other] =
            [(); 2].map(|()| random.random_range(RECORDED.start + 100..RECORDED.end - 100));
        let period = one.min(other)..one.max(other) + 1;

        for interval_ms in [10_000, FINE_ROLLUP_MS, HOUR_MS] {
            assert_eq!(
                actual(node, &period, interval_ms),
                expected(readings, &period, interval_ms),
                "{period:?} in intervals of {interval_ms} ms"
            );
        }
    }
}

#[test]
fn trend_counts_only_the_samples_of_its_period() {
    let readings = readings(&(0..0));
    assert_trends(&node_with(&readings), &readings);
}

#[test]
fn open_import_of_a_later_day_leaves_the_rollups_in_use() {
    let samples = SimulatedDisk::default();
    let hours = SimulatedDisk::default();
    let mut node = TestNode::start(&samples, 3 * DAY).expect("disk space");

    // A logger has delivered a whole day, and has just begun the next one. The pause between its
    // batches gives the day two chunks, and only a merged file has five-minute rollups.
    let now = 3 * DAY + HOUR;
    let noon = DAY + 12 * HOUR;
    for (imported, seconds) in [(now - HOUR, DAY..noon), (now, noon..2 * DAY + 600)] {
        let batch = import_batch(seconds.step_by(10).map(|second| (second, 5.0)));
        import(&mut node, imported, batch);
    }
    node.compact_with_retention(&samples, &hours, now, 30)
        .expect("disk space");
    let open_days = node.recorder.head.read().days_being_imported();
    assert_eq!(Vec::from_iter(open_days.iter().map(|(_, day)| *day)), [2]);

    let [from_ms, to_ms, now_ms] = [DAY, 2 * DAY, now].map(|second| at(second).1.as_millis());
    let context = QueryContext {
        now_ms,
        ..QueryContext::default()
    };
    for (interval_ms, intervals) in [(FINE_ROLLUP_MS, 24 * 12), (HOUR_MS, 24)] {
        let options = QueryOptions {
            rows_max: usize::MAX,
            interval_ms,
        };
        let result = node
            .recorder
            .query(&level(), from_ms, to_ms, &context, options);
        let rows = &result.expect("within the row limit").runs[0].rows;

        let rolled_up = rows
            .rollups
            .keys()
            .map(|row| rows.time_ms[*row] / interval_ms);
        let rolled_up: BTreeSet<i64> = rolled_up.collect();
        assert_eq!(rolled_up.len(), intervals, "intervals of {interval_ms} ms");
    }
}

#[test]
fn imported_values_hold_through_the_outage_of_a_sensor() {
    let recorded = readings(&OUTAGE);
    let mut node = node_with(&recorded);

    // The import starts before the outage and ends after it. The first bad reading follows a good
    // one, and so counts until the next imported sample.
    let seconds = (OUTAGE.start - 595..OUTAGE.end + 600).step_by(400);
    let imported: Vec<(u64, f64)> = seconds.map(|second| (second, 5.0)).collect();
    import(
        &mut node,
        3 * DAY + 1,
        import_batch(imported.iter().copied()),
    );

    let counts = |(second, value): &Reading| value.is_some() || *second == OUTAGE.start;
    let mut readings: Vec<Reading> = recorded.into_iter().filter(counts).collect();
    readings.extend(
        imported
            .iter()
            .map(|&(second, value)| (second, Some(value))),
    );
    readings.sort_by_key(|(second, _)| *second);
    assert_trends(&node, &readings);
}
