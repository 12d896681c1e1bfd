//! Checks the history of every node and database against the values that were measured and
//! imported.

use super::world::{World, reading};
use crate::fixture::{ALL, at};
use crate::query::QueryOptions;
use crate::recorder::Recorder;
use labkeeper_history::gap::{Gap, GapReason};
use labkeeper_history::query::{QueryContext, QueryResult};
use labkeeper_history::series::Series;
use labkeeper_history::sources::Positions;
use labkeeper_history::trend::{FINE_ROLLUP_MS, HOUR_MS, trend};
use std::collections::BTreeMap;

type Samples = Vec<(i64, f64)>;

/// Returns the number of samples per node, or a description of the first violation.
pub(super) fn check_history(world: &World) -> Result<usize, String> {
    let context = QueryContext {
        now_ms: at(world.second).1.as_millis(),
        epoch: world.epoch,
        owner: "the last".into(),
        ..QueryContext::default()
    };
    let mut count = 0;
    let mut all_gaps = vec![];
    let first = expected_samples(world, 0);
    for (number, node) in world.nodes.iter().enumerate() {
        let recorder = node.recorder();
        let with_node = |error| format!("node {number}: {error}");
        let mut tags = 0..;
        let check = |result: QueryResult| {
            let actual = samples(&result);
            check_equal(&actual, &expected_samples(world, tags.next().unwrap_or(0)))?;
            check_gaps(&actual, &result.gaps, world.scale.poll_ms.cast_signed())?;
            count += actual.len();
            Ok(result.gaps)
        };
        let gaps = recorder
            .query_many(&world.tags, 0, i64::MAX, &context, ALL, check)
            .expect("no limit");
        all_gaps.push(
            gaps.into_iter()
                .collect::<Result<Vec<_>, String>>()
                .map_err(with_node)?,
        );
        check_subranges(recorder, &world.tags[0], &first, &context).map_err(with_node)?;
        check_trends(recorder, &world.tags[1], &context).map_err(with_node)?;
        let mut database = BTreeMap::new();
        follow(
            recorder,
            &world.tags[0],
            &mut Positions::new(),
            &mut database,
        )?;
        check_equal(&Samples::from_iter(database), &first)
            .map_err(|error| with_node(format!("a new database: {error}")))?;
    }
    if let Some(other) = all_gaps.iter().find(|gaps| **gaps != all_gaps[0]) {
        return Err(format!(
            "one node has the gaps {:?}, another {:?}",
            all_gaps[0][0], other[0]
        ));
    }
    // The database may have extra samples, which a former owner recorded before its successor's
    // records were known.
    let followed: Samples = first
        .iter()
        .filter_map(|(time, _)| Some((*time, *world.database.get(time)?)))
        .collect();
    check_equal(&followed, &first)
        .map_err(|error| format!("the continuously updated database: {error}"))?;
    Ok(count / world.nodes.len())
}

/// Sends a database the samples of a tag that it lacks. For each timestamp, the value received last
/// wins.
pub(super) fn follow(
    recorder: &Recorder,
    tag: &Series,
    positions: &mut Positions,
    rows: &mut BTreeMap<i64, f64>,
) -> Result<(), String> {
    loop {
        let batches = recorder
            .next_batches(positions)
            .map_err(|error| error.to_string())?;
        if batches.is_empty() {
            return Ok(());
        }
        for batch in batches {
            let read = recorder.read_batch(
                &batch,
                |name| name == tag.tag.as_str(),
                |_, samples| {
                    rows.extend(
                        samples
                            .into_iter()
                            .map(|(time, stored)| (time, stored.number)),
                    );
                    Ok(())
                },
            );
            read.map_err(|error| error.to_string())?;
            positions.extend(batch.positions);
        }
    }
}

/// Returns the expected history: each owner's readings up to its successor's first reading,
/// overlaid with the latest corrections.
fn expected_samples(world: &World, tag: usize) -> Samples {
    let mut all = Samples::new();
    for (epoch, times) in &world.recorded {
        all.truncate(all.partition_point(|(time, _)| *time < times[0]));
        all.extend(
            times
                .iter()
                .map(|time| (*time, reading(tag, *time, *epoch))),
        );
    }
    if tag > 0 {
        all
    } else {
        all.into_iter()
            .chain(world.corrected.clone())
            .collect::<BTreeMap<_, _>>()
            .into_iter()
            .collect()
    }
}

fn samples(result: &QueryResult) -> Samples {
    result
        .runs
        .iter()
        .flat_map(|run| {
            run.rows
                .time_ms
                .iter()
                .copied()
                .zip(run.rows.value.iter().copied())
        })
        .collect()
}

fn check_equal(actual: &[(i64, f64)], expected: &[(i64, f64)]) -> Result<(), String> {
    let Some(row) =
        (0..actual.len().max(expected.len())).find(|row| actual.get(*row) != expected.get(*row))
    else {
        return Ok(());
    };
    Err(format!(
        "{} samples instead of {}; the first difference is {:?} instead of {:?}",
        actual.len(),
        expected.len(),
        actual.get(row),
        expected.get(row)
    ))
}

/// Checks that a gap covers every pause, except for the one tick that stall detection needs, and
/// that no gap reports data as lost or not yet fetched.
fn check_gaps(actual: &Samples, gaps: &[Gap], poll_ms: i64) -> Result<(), String> {
    if let Some(gap) = gaps
        .iter()
        .find(|gap| matches!(gap.reason, GapReason::NotHere | GapReason::Lost))
    {
        return Err(format!("nothing was lost, yet there is {gap:?}"));
    }
    let undetected_ms = i64::try_from(crate::stall::TICK_INTERVAL.as_millis()).expect("in range");
    let in_gaps = |from: i64, to: i64| {
        gaps.iter()
            .map(|gap| (gap.to_ms.min(to) - gap.from_ms.max(from)).max(0))
            .sum::<i64>()
    };
    // Imported values are negative, and they hold for longer than a poll period.
    let mut silences = actual
        .array_windows()
        .filter(|[(from, value), (to, _)]| *value > 0.0 && to - from > poll_ms);
    match silences
        .find(|[(from, _), (to, _)]| to - from - in_gaps(*from, *to) > poll_ms + undetected_ms)
    {
        Some([(from, _), (to, _)]) => Err(format!(
            "no sample and no gap from {from} to {to}: {gaps:?}"
        )),
        None => Ok(()),
    }
}

/// Checks that queries for five-minute ranges match the full history and include the value in
/// effect at their start.
fn check_subranges(
    recorder: &Recorder,
    tag: &Series,
    expected: &Samples,
    context: &QueryContext,
) -> Result<(), String> {
    let gaps = recorder
        .query(tag, 0, i64::MAX, context, ALL)
        .expect("no limit")
        .gaps;
    let minutes = (1..75).chain((75..480).step_by(45));
    for from_ms in minutes.map(|minutes| context.now_ms - minutes * 60_000) {
        let [first, until] = [from_ms, from_ms + FINE_ROLLUP_MS]
            .map(|end| expected.partition_point(|(time, _)| *time < end));
        let holds = |row: &usize| {
            gaps.iter()
                .all(|gap| gap.to_ms <= expected[*row].0 || gap.from_ms > from_ms)
        };
        let first = first.checked_sub(1).filter(holds).unwrap_or(first);
        let result = recorder
            .query(tag, from_ms, from_ms + FINE_ROLLUP_MS, context, ALL)
            .expect("no limit");
        check_equal(&samples(&result), &expected[first..until])
            .map_err(|error| format!("from {from_ms} on: {error}"))?;
    }
    Ok(())
}

/// Checks that a trend from rollups has the same maxima as a trend from samples.
fn check_trends(recorder: &Recorder, tag: &Series, context: &QueryContext) -> Result<(), String> {
    for interval_ms in [FINE_ROLLUP_MS, HOUR_MS] {
        let [from_rollups, from_samples] =
            [QueryOptions { interval_ms, ..ALL }, ALL].map(|options| {
                let result = recorder
                    .query(tag, 0, i64::MAX, context, options)
                    .expect("no limit");
                let curve = trend(
                    &result.runs[0].rows,
                    &result.gaps,
                    0,
                    context.now_ms,
                    interval_ms,
                );
                curve
                    .time_ms
                    .into_iter()
                    .zip(curve.max)
                    .collect::<Samples>()
            });
        check_equal(&from_rollups, &from_samples)
            .map_err(|error| format!("maxima per {interval_ms} ms: {error}"))?;
    }
    Ok(())
}
