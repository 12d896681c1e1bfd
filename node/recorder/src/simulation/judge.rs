//! Holds what nodes and databases tell against what was measured and said.

use super::world::{World, reading};
use crate::answer::Detail;
use crate::fixture::{ALL, at};
use crate::recorder::Recorder;
use labkeeper_history::answer::{Answer, Present};
use labkeeper_history::gap::{Gap, Reason};
use labkeeper_history::series::Series;
use labkeeper_history::sources::Positions;
use labkeeper_history::trend::{HOUR_MS, PART_MS, trend};
use std::collections::BTreeMap;

type Samples = Vec<(i64, f64)>;

/// How many samples every node tells, or what is wrong.
pub(super) fn judge(world: &World) -> Result<usize, String> {
    let present = Present { now_ms: at(world.second).1.as_millis(), epoch: world.epoch, owner: "the last".into(), ..Present::default() };
    let (mut count, mut all_gaps, first) = (0, vec![], truth(world, 0));
    for (number, node) in world.nodes.iter().enumerate() {
        let (recorder, of_node) = (node.recorder(), |why| format!("node {number}: {why}"));
        let mut tags = 0..;
        let check = |answer: Answer| {
            let told = samples(&answer);
            same(&told, &truth(world, tags.next().unwrap_or(0)))?;
            explained(&told, &answer.gaps, world.scale.poll_ms.cast_signed())?;
            count += told.len();
            Ok(answer.gaps)
        };
        let gaps = recorder.answers(&world.tags, 0, i64::MAX, &present, ALL, check).expect("no limit");
        all_gaps.push(gaps.into_iter().collect::<Result<Vec<_>, String>>().map_err(of_node)?);
        parts_of_the_night(recorder, &world.tags[0], &first, &present).map_err(of_node)?;
        curves(recorder, &world.tags[1], &present).map_err(of_node)?;
        let mut database = BTreeMap::new();
        follow(recorder, &world.tags[0], &mut Positions::new(), &mut database)?;
        same(&Samples::from_iter(database), &first).map_err(|why| of_node(format!("a new database: {why}")))?;
    }
    if let Some(other) = all_gaps.iter().find(|gaps| **gaps != all_gaps[0]) {
        return Err(format!("one node has the gaps {:?}, another {:?}", all_gaps[0][0], other[0]));
    }
    // It may have more: what a former owner read before anybody knew of its successor's records.
    let followed: Samples = first.iter().filter_map(|(time, _)| Some((*time, *world.database.get(time)?))).collect();
    same(&followed, &first).map_err(|why| format!("the database that followed: {why}"))?;
    Ok(count / world.nodes.len())
}

/// Lets a database have what it lacks of a tag: of one time, what comes last stays.
pub(super) fn follow(recorder: &Recorder, tag: &Series, positions: &mut Positions, rows: &mut BTreeMap<i64, f64>) -> Result<(), String> {
    loop {
        let portions = recorder.follow(positions).map_err(|error| error.to_string())?;
        if portions.is_empty() {
            return Ok(());
        }
        for portion in portions {
            let read = recorder.read(
                &portion,
                |name| name == tag.tag.as_str(),
                |_, samples| {
                    rows.extend(samples.into_iter().map(|(time, cell)| (time, cell.number)));
                    Ok(())
                },
            );
            read.map_err(|error| error.to_string())?;
            positions.extend(portion.positions);
        }
    }
}

/// Each owner's readings until its successor's first, and the last word over them.
fn truth(world: &World, tag: usize) -> Samples {
    let mut all = Samples::new();
    for (epoch, times) in &world.recorded {
        all.truncate(all.partition_point(|(time, _)| *time < times[0]));
        all.extend(times.iter().map(|time| (*time, reading(tag, *time, *epoch))));
    }
    if tag > 0 { all } else { all.into_iter().chain(world.corrected.clone()).collect::<BTreeMap<_, _>>().into_iter().collect() }
}

fn samples(answer: &Answer) -> Samples {
    answer.stretches.iter().flat_map(|stretch| stretch.rows.time_ms.iter().copied().zip(stretch.rows.value.iter().copied())).collect()
}

fn same(told: &[(i64, f64)], truth: &[(i64, f64)]) -> Result<(), String> {
    let Some(row) = (0..told.len().max(truth.len())).find(|row| told.get(*row) != truth.get(*row)) else { return Ok(()) };
    Err(format!("{} samples instead of {}, first {:?} instead of {:?}", told.len(), truth.len(), told.get(row), truth.get(row)))
}

/// Every silence is a gap, but for the beat that it takes to see a standstill, and no gap says that something is still missing.
fn explained(told: &Samples, gaps: &[Gap], poll_ms: i64) -> Result<(), String> {
    if let Some(gap) = gaps.iter().find(|gap| matches!(gap.reason, Reason::NotHere | Reason::Lost)) {
        return Err(format!("nothing was lost, yet there is {gap:?}"));
    }
    let unseen_ms = i64::try_from(crate::pulse::EVERY.as_millis()).expect("short");
    let in_gaps = |from: i64, to: i64| gaps.iter().map(|gap| (gap.to_ms.min(to) - gap.from_ms.max(from)).max(0)).sum::<i64>();
    // What was brought in is negative, and holds for longer.
    let mut silences = told.array_windows().filter(|[(from, value), (to, _)]| *value > 0.0 && to - from > poll_ms);
    match silences.find(|[(from, _), (to, _)]| to - from - in_gaps(*from, *to) > poll_ms + unseen_ms) {
        Some([(from, _), (to, _)]) => Err(format!("no sample and no gap from {from} to {to}: {gaps:?}")),
        None => Ok(()),
    }
}

/// Whoever asks about some minutes gets those of the whole, with the value that was in force at their beginning.
fn parts_of_the_night(recorder: &Recorder, tag: &Series, truth: &Samples, present: &Present) -> Result<(), String> {
    let gaps = recorder.answer(tag, 0, i64::MAX, present, ALL).expect("no limit").gaps;
    let minutes = (1..75).chain((75..480).step_by(45));
    for from_ms in minutes.map(|minutes| present.now_ms - minutes * 60_000) {
        let [first, until] = [from_ms, from_ms + PART_MS].map(|end| truth.partition_point(|(time, _)| *time < end));
        let holds = |row: &usize| gaps.iter().all(|gap| gap.to_ms <= truth[*row].0 || gap.from_ms > from_ms);
        let first = first.checked_sub(1).filter(holds).unwrap_or(first);
        let answer = recorder.answer(tag, from_ms, from_ms + PART_MS, present, ALL).expect("no limit");
        same(&samples(&answer), &truth[first..until]).map_err(|why| format!("from {from_ms} on: {why}"))?;
    }
    Ok(())
}

/// A curve that is drawn from sums has the peaks of one that is drawn from samples.
fn curves(recorder: &Recorder, tag: &Series, present: &Present) -> Result<(), String> {
    for interval_ms in [PART_MS, HOUR_MS] {
        let [by_sums, by_samples] = [Detail { interval_ms, ..ALL }, ALL].map(|detail| {
            let answer = recorder.answer(tag, 0, i64::MAX, present, detail).expect("no limit");
            let curve = trend(&answer.stretches[0].rows, &answer.gaps, 0, present.now_ms, interval_ms);
            curve.time_ms.into_iter().zip(curve.max).collect::<Samples>()
        });
        same(&by_sums, &by_samples).map_err(|why| format!("peaks by {interval_ms} ms: {why}"))?;
    }
    Ok(())
}
