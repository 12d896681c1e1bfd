//! Asks the node and the reference the same random questions.

use super::changed_hours::Exceptions;
use super::reference::{SLOT_MS, Slot};
use super::week::{DAY, HOUR, START, TAGS, Week};
use crate::former_names::{PreviousName, QueriedTag};
use crate::query::QueryOptions;
use labkeeper_history::query::{QueryContext, QueryResult, SampleRun};
use labkeeper_history::series::Series;
use labkeeper_history::statistics::Statistics;
use labkeeper_history::trend::trend;
use labkeeper_history::wide::{Cell, WideTable};
use labkeeper_history::wire;
use labkeeper_parquet::HistoryFile;
use rand::RngExt as _;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::Range;

const QUESTIONS: usize = 2;
const EXPORT_ONE_IN: usize = 6;
/// The history's periods can differ from whole slots by a few milliseconds.
const TOLERANCE_SLOTS: f64 = 0.001;
/// A changed hour can lose or repeat the 400 ms by which a chunk starts before midnight.
const CHANGED_TOLERANCE_SLOTS: f64 = 0.007;
const VALUE_MAX: f64 = 1_000.0;

/// The values of one unit in one interval. Time is in slots.
#[derive(Clone, Copy, Debug)]
struct Totals {
    held: f64,
    area: f64,
    min: f64,
    max: f64,
    quality: &'static str,
}

/// By the first slot and the unit.
type Intervals<'u> = BTreeMap<(i64, &'u str), Totals>;

fn add<'u>(intervals: &mut Intervals<'u>, key: (i64, &'u str), more: Totals) {
    let merge = |all: &mut Totals| {
        all.held += more.held;
        all.area += more.area;
        all.min = all.min.min(more.min);
        all.max = all.max.max(more.max);
        if all.quality == "good" {
            all.quality = more.quality;
        }
    };

    // Most slots continue the last interval, which needs no search.
    match intervals.last_entry().filter(|last| *last.key() == key) {
        Some(last) => merge(last.into_mut()),
        None => {
            intervals.entry(key).and_modify(merge).or_insert(more);
        }
    }
}

fn agree(one: &Totals, other: &Totals, tolerance: f64) -> bool {
    (one.held - other.held).abs() < tolerance
        && (one.area - other.area).abs() < tolerance * VALUE_MAX
        && one.min.total_cmp(&other.min).is_eq()
        && one.max.total_cmp(&other.max).is_eq()
        && one.quality == other.quality
}

pub(super) fn ask(week: &mut Week) -> Result<(), String> {
    for (tag, name) in TAGS.iter().enumerate() {
        let series = queried_tag(week, tag);
        let slots = week.references[tag].slots(START..week.now);
        let exceptions = week.changed_hours[tag].exceptions(&week.references[tag], week.now);

        let mut questions = vec![(START..week.now, HOUR)];
        questions.extend((0..QUESTIONS).map(|_| draw_question(week)));

        // Writing files takes longer than all other questions together.
        let exported = week.random.random_range(0..EXPORT_ONE_IN);

        for (number, (period, interval)) in questions.into_iter().enumerate() {
            let describe = |difference| {
                let answers =
                    [interval, 0].map(|interval| show(&query(week, &series, &period, interval)));
                format!(
                    "{name} in {period:?} by {interval}: {difference}\n{}",
                    answers.join("\n")
                )
            };

            let result = query(week, &series, &period, interval);
            compare_trend(&result, &slots, &period, interval, &exceptions).map_err(describe)?;

            let result = query(week, &series, &period, 0);
            compare_trend(&result, &slots, &period, interval, &exceptions).map_err(describe)?;
            let is_exact = !exceptions.reach_into(&period);
            if is_exact {
                compare_statistics(&result, &slots, &period).map_err(describe)?;
            }
            if number == exported {
                let exported = export(week, &series, &period);
                compare_rows(&rows_of(&exported), &rows_of(&result))
                    .map_err(|text| describe(format!("exported {text}")))?;
            }
            if is_exact && period.start > week.kept_since() {
                compare_samples(&result, &slots, &period).map_err(describe)?;
                compare_cells(&result, &slots, &period).map_err(describe)?;
            }
        }
        compare_sink(week, tag)?;
    }
    Ok(())
}

fn context(week: &Week) -> QueryContext {
    QueryContext {
        now_ms: week.now * SLOT_MS,
        ..QueryContext::default()
    }
}

fn queried_tag(week: &Week, tag: usize) -> QueriedTag {
    let series = |name: &str| Series::parse(&format!("cryo/{name}")).expect("a tag");
    let former = |name: &&str| PreviousName {
        series: series(name),
        factor: None,
        is_reused: false,
        context: context(week).into(),
    };

    let names = week.names(tag);
    QueriedTag {
        series: series(names[0]),
        unit: String::new(),
        kind: String::new(),
        former_names: names[1..].iter().map(former).collect(),
    }
}

/// Lists the times of a result in slots, for the report of a failure. Rollups have their duration.
#[expect(clippy::cast_precision_loss, reason = "a week is short")]
fn show(result: &QueryResult) -> String {
    let slots = |time_ms: f64| (time_ms / SLOT_MS as f64 * 100.0).round() / 100.0;

    let mut words = vec![];
    for SampleRun { unit, rows, .. } in &result.runs {
        words.push(format!("[{unit}]"));
        for (row, time_ms) in rows.time_ms.iter().enumerate() {
            let held = rows
                .rollups
                .get(&row)
                .map(|rollup| format!("+{}", slots(rollup.held_ms)));
            words.push(format!(
                "{}{}",
                slots(*time_ms as f64),
                held.unwrap_or_default()
            ));
        }
    }
    for gap in &result.gaps {
        words.push(format!(
            "gap {}..{}",
            slots(gap.from_ms as f64),
            slots(gap.to_ms as f64)
        ));
    }
    words.join(" ")
}

fn compare_sink(week: &Week, tag: usize) -> Result<(), String> {
    let names = week.names(tag).into_iter().rev();
    let actual = names
        .filter_map(|name| week.sink.rows.get(&format!("cryo/{name}")))
        .flatten();
    let actual: BTreeMap<_, _> = actual
        .map(|(time_ms, (number, unit))| (*time_ms, (*number, unit.as_str())))
        .collect();

    let sent = week.references[tag].sent.iter();
    let expected = sent.map(|(slot, reading)| (slot * SLOT_MS, *reading));
    compare_rows(&Vec::from_iter(actual), &Vec::from_iter(expected))
        .map_err(|text| format!("the sink has {text}"))
}

/// Returns the contents of an export.
fn export(week: &Week, tag: &QueriedTag, period: &Range<i64>) -> QueryResult {
    let time = (period.start * SLOT_MS, period.end * SLOT_MS);
    let recorder = &week.node.recorder;
    let exported = recorder.export(std::slice::from_ref(tag), time, true, &context(week));

    let mut result = QueryResult::default();
    for (_, bytes) in exported.expect("an export").files {
        let file = HistoryFile::from_bytes(bytes.into()).expect("a file");
        let mut contents = file.contents(&[true], &[]).expect("readable");
        result.runs.extend(contents.tags.remove(0).1.runs);
    }
    result
}

/// Compares the duration and the sums of the numbers and their squares, over all units.
fn compare_statistics(
    result: &QueryResult,
    slots: &[Slot],
    period: &Range<i64>,
) -> Result<(), String> {
    let statistics = Statistics::of(result, period.start * SLOT_MS..period.end * SLOT_MS);
    let summaries = statistics
        .into_messages("tag")
        .into_iter()
        .filter_map(|message| message.summary);

    let mut actual = [0.0; 3];
    let mut has_rollups = false;
    for summary in summaries {
        let held = summary.held_ms / 60_000.0;
        actual[0] += held;
        actual[1] += held * summary.mean;
        actual[2] += held * (summary.mean.powi(2) + summary.standard_deviation.powi(2));
        has_rollups |= summary.has_rollups;
    }

    // Rollups lack the variation within their hours.
    let powers = if has_rollups { 0..2 } else { 0..3 };
    for (power, actual) in powers.zip(actual) {
        let numbers = period
            .clone()
            .filter_map(|slot| slot_at(slots, slot).held?.0);
        let expected: f64 = numbers.map(|number| number.powi(power)).sum();
        if (actual - expected).abs() > TOLERANCE_SLOTS * VALUE_MAX.powi(power) {
            return Err(format!(
                "the sum of powers {power} is {actual}, not {expected}"
            ));
        }
    }
    Ok(())
}

/// Returns a period and an interval. Where samples have expired, they consist of whole hours.
fn draw_question(week: &mut Week) -> (Range<i64>, i64) {
    let kept_since = week.kept_since();
    let earliest = if week.random.random() {
        kept_since
    } else {
        START
    };
    let [one, other] = [(); 2].map(|()| week.random.random_range(earliest..week.now));
    let mut period = one.min(other)..one.max(other) + 1;
    // Files end at midnight.
    if week.random.random_bool(0.25) {
        period.start -= period.start % DAY;
    }

    let intervals: &[i64] = if period.start < kept_since {
        period.start -= period.start % HOUR;
        &[HOUR, DAY]
    } else {
        &[1, 10, HOUR, DAY]
    };
    if period.end < kept_since {
        period.end += HOUR - period.end % HOUR;
    }
    (
        period,
        intervals[week.random.random_range(0..intervals.len())],
    )
}

fn query(week: &Week, tag: &QueriedTag, period: &Range<i64>, interval: i64) -> QueryResult {
    let options = QueryOptions {
        rows_max: usize::MAX,
        interval_ms: interval * SLOT_MS,
    };
    let time = (period.start * SLOT_MS, period.end * SLOT_MS);

    let recorder = &week.node.recorder;
    let results = recorder.query_with_former_names(
        std::slice::from_ref(tag),
        time,
        &context(week),
        options,
        |_, result| result,
    );
    results.expect("within the row limit").remove(0)
}

fn slot_at(slots: &[Slot], slot: i64) -> Slot {
    slots[usize::try_from(slot - START).expect("within the week")]
}

fn compare_trend(
    result: &QueryResult,
    slots: &[Slot],
    period: &Range<i64>,
    interval: i64,
    exceptions: &Exceptions,
) -> Result<(), String> {
    let actual = actual_trend(result, period, interval);
    let expected = expected_trend(slots, period, interval);

    for key in differences(&actual, &expected, TOLERANCE_SLOTS) {
        let (start, _) = *key;
        if exceptions.reach_into(&(start..start + interval)) {
            let mut units = actual.range((start, "")..(start + 1, ""));
            let is_good = units.all(|(_, totals)| totals.quality == "good");

            // A day can have both exact and replaced hours. Each of them is also asked by itself.
            if !is_good || interval > HOUR {
                continue;
            }

            let asked = start.max(period.start)..(start + interval).min(period.end);
            let is_answer = |slots: &[Slot]| agrees_in(&actual, slots, &asked, interval);
            let replaced = || exceptions.replaced_until(start - start % HOUR);
            if is_answer(slots) || replaced().iter().any(|slots| is_answer(slots)) {
                continue;
            }
        }

        let (actual, expected) = (actual.get(key), expected.get(key));
        return Err(format!("{key:?} has {actual:?}, not {expected:?}"));
    }
    Ok(())
}

/// Returns whether one interval differs from the slots by no more than a changed hour may.
fn agrees_in(actual: &Intervals<'_>, slots: &[Slot], asked: &Range<i64>, interval: i64) -> bool {
    let start = asked.start - asked.start % interval;
    let units = actual.range((start, "")..(start + 1, ""));
    let actual = units.map(|(key, totals)| (*key, *totals)).collect();

    let expected = expected_trend(slots, asked, interval);
    let mut keys = differences(&actual, &expected, CHANGED_TOLERANCE_SLOTS);
    keys.next().is_none()
}

fn differences<'i>(
    actual: &'i Intervals<'i>,
    expected: &'i Intervals<'i>,
    tolerance: f64,
) -> impl Iterator<Item = &'i (i64, &'i str)> {
    actual.keys().chain(expected.keys()).filter(move |key| {
        let both = actual.get(key).zip(expected.get(key));
        !both.is_some_and(|(actual, expected)| agree(actual, expected, tolerance))
    })
}

#[expect(clippy::cast_precision_loss, reason = "a slot is short")]
fn actual_trend<'r>(result: &'r QueryResult, period: &Range<i64>, interval: i64) -> Intervals<'r> {
    let mut actual = Intervals::new();
    for run in &result.runs {
        let end_ms = result.end_of_run(run, period.end * SLOT_MS);
        let trend = trend(
            &run.rows,
            &result.gaps,
            period.start * SLOT_MS,
            end_ms,
            interval * SLOT_MS,
        );
        for (row, time_ms) in trend.time_ms.iter().enumerate() {
            let held = trend.held_ms[row] / SLOT_MS as f64;
            let totals = Totals {
                held,
                area: if held > 0.0 {
                    held * trend.mean[row]
                } else {
                    0.0
                },
                min: trend.min[row],
                max: trend.max[row],
                quality: trend.quality_byte[row].quality().as_str(),
            };
            add(&mut actual, (time_ms / SLOT_MS, &run.unit), totals);
        }
    }
    actual
}

fn expected_trend(slots: &[Slot], period: &Range<i64>, interval: i64) -> Intervals<'static> {
    let mut expected = Intervals::new();
    for slot in period.clone() {
        let Slot { sample, held } = slot_at(slots, slot);
        let Some((number, unit)) = held.or(sample) else {
            continue;
        };
        let held = f64::from(u8::from(held.is_some() && number.is_some()));
        let totals = Totals {
            held,
            area: held * number.unwrap_or(0.0),
            min: number.unwrap_or(f64::NAN),
            max: number.unwrap_or(f64::NAN),
            quality: number.map_or("bad:timeout", |_| "good"),
        };
        add(&mut expected, (slot - slot % interval, unit), totals);
    }
    expected
}

fn rows_of(result: &QueryResult) -> Vec<(i64, (Option<f64>, &str))> {
    let mut rows = vec![];
    for run in &result.runs {
        for (time_ms, number) in run.rows.time_ms.iter().zip(&run.rows.value) {
            let number = Some(*number).filter(|number| !number.is_nan());
            rows.push((*time_ms, (number, run.unit.as_str())));
        }
    }
    rows
}

fn compare_samples(
    result: &QueryResult,
    slots: &[Slot],
    period: &Range<i64>,
) -> Result<(), String> {
    let mut actual = rows_of(result);

    // The first row may be the value at the start.
    if actual
        .first()
        .is_some_and(|(time_ms, _)| *time_ms < period.start * SLOT_MS)
    {
        actual.remove(0);
    }
    let sample_at = |slot: i64| Some((slot * SLOT_MS, slot_at(slots, slot).sample?));
    let expected: Vec<_> = period.clone().filter_map(sample_at).collect();
    compare_rows(&actual, &expected)
}

fn compare_rows<T: PartialEq + Debug>(actual: &[T], expected: &[T]) -> Result<(), String> {
    let mut rows =
        (0..actual.len().max(expected.len())).map(|row| (actual.get(row), expected.get(row)));
    match rows.find(|(actual, expected)| actual != expected) {
        Some((actual, expected)) => Err(format!("the sample {actual:?}, not {expected:?}")),
        None => Ok(()),
    }
}

fn compare_cells(result: &QueryResult, slots: &[Slot], period: &Range<i64>) -> Result<(), String> {
    // A table refuses a change of the unit.
    if result.runs.len() > 1 {
        return Ok(());
    }

    let period_ms = period.start * SLOT_MS..period.end * SLOT_MS;
    let mut table = WideTable::new(period_ms.clone(), SLOT_MS, u64::MAX).expect("a table");
    for message in wire::messages("tag", result, period_ms, i64::MAX, 0) {
        table.add(&message).expect("one unit");
    }

    for slot in period.clone() {
        let Slot { sample, held } = slot_at(slots, slot);
        let expected = held
            .or(sample)
            .and_then(|(number, _)| number)
            .map(Cell::Number);
        let actual = table.columns()[0].cell_at(slot * SLOT_MS);
        if actual != expected.as_ref() {
            return Err(format!(
                "the cell at {slot} is {actual:?}, not {expected:?}"
            ));
        }
    }
    Ok(())
}
