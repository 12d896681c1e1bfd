//! Resolves the ambiguous timestamps in the hour that occurs twice when daylight saving time ends.
//!
//! ```text
//!   01:30  02:00  02:30 | 02:00  02:30  03:00      the clock steps back
//!   00:00  01:00  02:00 | 02:00  03:00  04:00      one step is an hour shorter than the usual interval
//! ```
//!
//! The rows may be oldest first or newest first. If their order does not show where the clock was
//! set back, the timestamps in the repeated hour remain unresolved.

use super::time::RowTime;
use std::collections::BTreeMap;

/// A row's index in the file, and its time.
pub(super) type TimedRow = (usize, RowTime);

/// Sets the tolerance of a step as a fraction of its expected length: 10 means one tenth. The
/// tolerance allows for the jitter of software timers.
const TOLERANCE_DIVISOR: i64 = 10;
/// The rows count as ordered if at least this many steps go in one direction for each step in the
/// other. A few are out of order in a file that was joined from several logs.
const ORDERED_RATIO_MIN: usize = 4;

/// Returns the Unix milliseconds of each row in a repeated hour whose time can be resolved, by row
/// index.
pub(super) fn resolve(mut rows: Vec<TimedRow>) -> BTreeMap<usize, i64> {
    let mut resolved = BTreeMap::new();
    let Some(is_oldest_first) = is_oldest_first(&rows) else {
        return resolved;
    };
    if !is_oldest_first {
        rows.reverse();
    }

    let usual_ms = usual_interval_ms(&rows);
    let mut start: usize = 0;
    for run in rows.chunk_by(|(_, a), (_, b)| in_same_repeated_hour(*a, *b)) {
        let before = start.checked_sub(1).map(|index| rows[index].1.first_ms);
        start += run.len();
        let after = rows.get(start).map(|(_, time)| time.first_ms);
        let repeat_ms = run[0].1.repeat_ms;
        if repeat_ms > 0
            && let Some(split) = find_split(before, run, after, usual_ms)
        {
            resolved.extend(
                run[..split]
                    .iter()
                    .map(|(index, time)| (*index, time.first_ms)),
            );
            resolved.extend(
                run[split..]
                    .iter()
                    .map(|(index, time)| (*index, time.first_ms + repeat_ms)),
            );
        }
    }

    resolved
}

fn in_same_repeated_hour(a: RowTime, b: RowTime) -> bool {
    a.repeat_ms == b.repeat_ms && (b.first_ms - a.first_ms).abs() < a.repeat_ms
}

/// Returns the direction of the rows, or `None` if they are not ordered. Steps within a repeated
/// hour count only if there are no others.
fn is_oldest_first(rows: &[TimedRow]) -> Option<bool> {
    let count_steps = |is_within: bool| {
        let pairs = || {
            rows.windows(2)
                .filter(|pair| in_same_repeated_hour(pair[0].1, pair[1].1) == is_within)
        };
        let forwards = pairs()
            .filter(|pair| pair[0].1.first_ms < pair[1].1.first_ms)
            .count();
        (
            forwards,
            pairs()
                .filter(|pair| pair[0].1.first_ms > pair[1].1.first_ms)
                .count(),
        )
    };

    let ((forwards, backwards), ratio_min) = match count_steps(false) {
        (0, 0) => (count_steps(true), 1),
        counts => (counts, ORDERED_RATIO_MIN),
    };
    (forwards != backwards && forwards.max(backwards) >= ratio_min * forwards.min(backwards))
        .then_some(forwards > backwards)
}

/// Returns the median interval between adjacent rows outside a repeated hour.
fn usual_interval_ms(rows: &[TimedRow]) -> Option<i64> {
    let unambiguous = rows
        .windows(2)
        .filter(|pair| pair.iter().all(|(_, time)| time.repeat_ms == 0));
    let mut intervals: Vec<i64> = unambiguous
        .map(|pair| pair[1].1.first_ms - pair[0].1.first_ms)
        .filter(|step| *step > 0)
        .collect();

    let middle = intervals.len() / 2;
    if intervals.is_empty() {
        None
    } else {
        Some(*intervals.select_nth_unstable(middle).1)
    }
}

/// Returns how many rows of a repeated hour are from before the clock was set back. `before` and
/// `after` are the adjacent rows' times.
fn find_split(
    before: Option<i64>,
    run: &[TimedRow],
    after: Option<i64>,
    usual_ms: Option<i64>,
) -> Option<usize> {
    let repeat_ms = run.first()?.1.repeat_ms;
    let inner = run.iter().map(|(_, time)| Some(time.first_ms));
    let clock: Vec<Option<i64>> = std::iter::once(before)
        .chain(inner)
        .chain([after.map(|after| after - repeat_ms)])
        .collect();
    // Step `n` leads to row `n` of the run, as the local clock shows it. The last step leaves the
    // run.
    let steps: Vec<Option<i64>> = clock
        .windows(2)
        .map(|pair| Some(pair[1]? - pair[0]?))
        .collect();

    let step_indices_where = |test: &dyn Fn(i64) -> bool| {
        (0..steps.len())
            .filter(|index| steps[*index].is_some_and(test))
            .collect::<Vec<usize>>()
    };

    // If the file starts or ends within the hour, a small step back may be a clock correction or
    // two swapped rows.
    let gap_ms_max = if before.is_some() && after.is_some() {
        repeat_ms
    } else {
        (repeat_ms / 2).max(2 * usual_ms.unwrap_or(0))
    };
    let is_plausible = |step: i64| step + repeat_ms <= gap_ms_max;
    match step_indices_where(&|step: i64| step < 0)[..] {
        [] => {}
        [split] if (1..run.len()).contains(&split) && steps[split].is_some_and(is_plausible) => {
            return Some(split);
        }
        _ => return None,
    }

    // A short hourly file has no two adjacent rows outside the repeated hour. It shows the same
    // time twice.
    let is_same_time_twice =
        matches!(steps[..], [_, Some(step), _] if step <= repeat_ms / TOLERANCE_DIVISOR);
    let usual_ms = usual_ms.or(is_same_time_twice.then_some(repeat_ms))?;
    let is_usual =
        |step: i64| (step - usual_ms).abs() <= usual_ms.min(repeat_ms) / TOLERANCE_DIVISOR;
    let is_continuous = |step: i64| is_usual(step) || step <= repeat_ms / TOLERANCE_DIVISOR;

    match (
        &step_indices_where(&|step: i64| is_usual(step + repeat_ms))[..],
        before,
        after,
    ) {
        // Among irregular steps, one could have the expected length by chance.
        ([split], ..) if step_indices_where(&|step: i64| !is_usual(step)) == [*split] => {
            Some(*split)
        }
        // The file ends before the clock is set back, or starts after it.
        ([], Some(_), None) if steps[0].is_some_and(is_continuous) => Some(run.len()),
        ([], None, Some(_)) if steps[run.len()].is_some_and(is_continuous) => Some(0),
        _ => None,
    }
}
