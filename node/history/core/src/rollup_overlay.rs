//! Overlays rows on hours of which only a rollup remains.
//!
//! A rollup cannot be separated into its samples. The result is therefore exact only if the overlay
//! lies in their gaps, or has a sample for each of them. Any other hour is uncertain, in every unit,
//! and so is the value that holds from it.

use crate::files::day_of;
use crate::gap::Gap;
use crate::held_hours::HeldHours;
use crate::hourly::BEFORE_MIDNIGHT_MS_MAX;
use crate::query::{SampleRun, TagPart};
use crate::rows::{LastValue, Rollup, Rows};
use crate::stored_value::{QualityByte, StoredValue};
use crate::summary::SAMPLE_WEIGHT_MS;
use crate::trend::{HOUR_MS, roll_up};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// An overlay that leaves less than a second of an hour covers all of it.
const TOLERANCE_MS: f64 = 1_000.0;
#[expect(
    clippy::cast_precision_loss,
    reason = "an hour in milliseconds is exact in an f64"
)]
const WHOLE_HOUR_MS: f64 = HOUR_MS as f64;

/// Ends an inexact hour that has no last value, so that the following samples start as uncertain.
const UNKNOWN_VALUE: LastValue = LastValue {
    number: f64::NAN,
    quality_byte: QualityByte::ESTIMATE.without_value(),
    is_imported: false,
};

fn hour_of(time_ms: i64) -> i64 {
    time_ms.div_euclid(HOUR_MS)
}

/// The time that an overlay covers.
#[derive(Default)]
pub(crate) struct Extent {
    /// When the overlay starts and ends.
    pub(crate) from_ms: i64,
    pub(crate) to_ms: i64,
    /// Where the overlay has no data, sorted by time.
    pub(crate) gaps: Vec<Gap>,
    /// The hours in which the overlay covers a time for which the base has data too.
    pub(crate) overlapping_hours: BTreeSet<i64>,
}

/// Returns the hours in which a part of `period` lies in none of the `gaps`.
pub(crate) fn hours_outside_gaps(
    period: Range<i64>,
    gaps: impl Iterator<Item = Range<i64>>,
) -> Vec<i64> {
    let mut gaps: Vec<Range<i64>> = gaps
        .filter(|gap| gap.start < period.end && period.start < gap.end)
        .collect();
    gaps.push(period.end..period.end);
    gaps.sort_by_key(|gap| gap.start);

    let mut hours = vec![];
    let mut from_ms = period.start;
    for gap in gaps {
        if from_ms < gap.start {
            hours.extend(hour_of(from_ms)..=hour_of(gap.start - 1));
        }
        from_ms = from_ms.max(gap.end);
    }
    hours
}

/// Finds the rollups of an hour in rows that only grow. It is kept from one overlay to the next,
/// because a trend over years has an imported part for each day.
#[derive(Default)]
struct RollupsByHour {
    hours: BTreeMap<i64, HourRows>,
    /// The first row that has not been indexed.
    next_row: usize,
}

impl RollupsByHour {
    fn add_new_rows(&mut self, base: &Rows) {
        for (row, rollup) in base.rollups.range(self.next_row..) {
            // A day's rollups can start just before its midnight. That first rollup does not show
            // that the previous day has expired too.
            let time_ms = base.time_ms[*row];
            if day_of(time_ms) < day_of(time_ms + BEFORE_MIDNIGHT_MS_MAX) {
                continue;
            }

            let hour = self.hours.entry(hour_of(time_ms)).or_default();
            hour.rows.push(*row);
            hour.layers.push(Hour::new(base, *row, *rollup));
        }
        self.next_row = base.len();
    }

    /// Notes that an import overlaps an hour, and may have replaced the sample that holds into the
    /// next one.
    fn doubt_next_hour(&mut self, hour: i64) {
        if let Some(next) = self.hours.get_mut(&(hour + 1)) {
            next.follows_overlap = true;
        }
    }
}

/// Overlays imports on the runs of a tag, and keeps track of the hours that become inexact.
#[derive(Default)]
pub(crate) struct RollupOverlay {
    /// In the order of the runs.
    by_run: Vec<RollupsByHour>,
}

impl RollupOverlay {
    /// Notes the rollups that an import overlaps. [`Self::add_rows`] cannot merge it into those that
    /// have another unit, or through which its value only holds.
    pub(crate) fn begin_import(&mut self, runs: &[SampleRun], part: &TagPart<'_>, extent: &Extent) {
        self.by_run.resize_with(runs.len(), Default::default);

        for (index, run) in self.by_run.iter_mut().zip(runs) {
            index.add_new_rows(&run.rows);
            for hour in &extent.overlapping_hours {
                if let Some(hour_rows) = index.hours.get_mut(hour) {
                    hour_rows.lacks_import |= has_value_in(part, *hour);
                }
                index.doubt_next_hour(*hour);
            }
        }
    }

    /// Adds a range of `overlay` to `base`, which has the rows of the run `run`.
    pub(crate) fn add_rows(
        &mut self,
        (run, base): (usize, &mut Rows),
        overlay: &Rows,
        rows: Range<usize>,
        extent: &Extent,
    ) {
        if self.by_run.len() <= run {
            self.by_run.resize_with(run + 1, Default::default);
        }
        overlay_rows(base, &mut self.by_run[run], overlay, rows, extent);
    }

    /// Returns when the first rollup of an hour starts.
    pub(crate) fn first_rollup_ms(&self, hour: i64) -> Option<i64> {
        let of_hour = self.by_run.iter().filter_map(|run| run.hours.get(&hour));
        let layers = of_hour.flat_map(|rows| &rows.layers);
        layers.map(|layer| layer.from_ms).min()
    }

    /// Returns the ends of the overlapped hours at which no rollup starts.
    pub(crate) fn open_ends_ms(&self) -> BTreeSet<i64> {
        let starts_with_rollup = |hour: &i64| self.first_rollup_ms(*hour) == Some(hour * HOUR_MS);

        let hours = self.by_run.iter().flat_map(|index| &index.hours);
        let overlapped = hours.filter(|(_, rows)| rows.is_estimate() || rows.is_replaced);
        let next_hours = overlapped.map(|(hour, _)| hour + 1);
        next_hours
            .filter(|hour| !starts_with_rollup(hour))
            .map(|hour| hour * HOUR_MS)
            .collect()
    }

    /// Makes the inexact hours uncertain, and the values that hold from them. The `outdated` hours
    /// are inexact too. `is_recorded` says whether the recording covers a time.
    pub(crate) fn finish(
        self,
        runs: &mut [SampleRun],
        outdated: BTreeSet<i64>,
        is_recorded: impl Fn(i64) -> bool,
    ) {
        let mut following: BTreeSet<i64> = outdated.iter().map(|hour| hour + 1).collect();
        let mut inexact = outdated;
        for (&hour, hour_rows) in self.by_run.iter().flat_map(|index| &index.hours) {
            if hour_rows.is_estimate() {
                inexact.insert(hour);
            }
            if hour_rows.follows_overlap {
                following.insert(hour);
            }
        }
        if inexact.is_empty() {
            return;
        }

        following.retain(|hour| inexact.contains(&(hour - 1)));
        let held = follow_held_values(runs, &mut following);

        // After a gap, a recording has no value until its next reading, so its rollup starts late.
        // An imported value would have held until then.
        let mut reached_ms = BTreeSet::new();
        for hour in following {
            let start_ms = hour * HOUR_MS;
            let late_ms = self.first_rollup_ms(hour).filter(|ms| *ms > start_ms);
            reached_ms.insert(start_ms);
            reached_ms.extend(late_ms.filter(|_| is_recorded(start_ms)));
        }

        for SampleRun { rows, .. } in runs {
            for (row, &time_ms) in rows.time_ms.iter().enumerate() {
                let hour = hour_of(time_ms);
                let is_inexact = inexact.contains(&hour);
                let is_held = held.contains(&hour) && rows.rollups.contains_key(&row);
                if !is_inexact && !is_held && !reached_ms.contains(&time_ms) {
                    continue;
                }

                rows.quality_byte[row] = rows.quality_byte[row].worse(QualityByte::ESTIMATE);
                let Some(rollup) = rows.rollups.get_mut(&row) else {
                    continue;
                };
                if is_inexact {
                    rollup.last.get_or_insert(UNKNOWN_VALUE);
                }
                if let Some(last) = rollup.last.as_mut().filter(|_| is_inexact || is_held) {
                    last.quality_byte = last.quality_byte.worse(QualityByte::ESTIMATE);
                }
            }
        }
    }
}

/// Returns the hours that only hold an inexact value. `following` has the hours that start with such
/// a value, and gains those to which it is passed on.
fn follow_held_values(runs: &[SampleRun], following: &mut BTreeSet<i64>) -> BTreeSet<i64> {
    let mut hours = HeldHours::default();
    for SampleRun { rows, .. } in runs {
        hours.add(rows, 0..rows.len());
    }

    let mut held = BTreeSet::new();
    for mut hour in following.clone() {
        while hours.is_held(hour) && held.insert(hour) && hours.passes_value_on(hour) {
            hour += 1;
            following.insert(hour);
        }
    }
    held
}

/// Returns whether an import has a value in an hour that it covers, or at its start. The rollups of
/// versions before 0.6 also cover the time before a tag's first sample.
fn has_value_in(part: &TagPart<'_>, hour: i64) -> bool {
    let period = (hour - 1) * HOUR_MS..(hour + 1) * HOUR_MS;
    let mut pieces = part.pieces.iter();
    !part.is_hourly || pieces.any(|piece| !piece.rows.within(&period).is_empty())
}

/// The rollups of one hour.
#[derive(Default)]
struct HourRows {
    /// The hour's rows in the base. There are several if its samples were in several files.
    rows: Vec<usize>,
    /// The rollups that the hour consists of, with the latest import last.
    layers: Vec<Hour>,
    /// Whether an import overlaps the hour, but is in none of its layers.
    lacks_import: bool,
    /// Whether an import has taken the place of a layer.
    is_replaced: bool,
    /// Whether an import overlaps the previous hour, and has no layer at the start of this one.
    follows_overlap: bool,
}

impl HourRows {
    fn add(&mut self, mut new: Hour) {
        self.lacks_import &= !new.overlaps;
        // A layer that starts later lacks the value from the previous hour.
        self.follows_overlap &= new.from_ms % HOUR_MS != 0;

        let has_same_samples = |old: &Hour| new.overlaps && new.has_same_samples(*old);
        if let Some(index) = self.layers.iter().rposition(has_same_samples) {
            let replaced = self.layers.remove(index);
            new.overlaps = replaced.overlaps;
            self.is_replaced = true;
        }
        self.layers.push(new);
    }

    fn is_estimate(&self) -> bool {
        self.lacks_import || self.layers.iter().any(|layer| layer.overlaps)
    }

    /// Replaces the hour's rows by the combination of its layers.
    fn write(&self, base: &mut Rows) {
        let Some(mut combined) = self.layers.iter().copied().reduce(Hour::under) else {
            return;
        };

        // The worst quality may be that of a layer without a mean.
        let mean = Some(combined.mean).filter(|mean| !mean.is_nan());
        let stored = StoredValue::from_columns(mean, None, combined.quality_byte.quality_code());

        // Further rows lose their weight. They cannot be removed, because rows are found by index.
        for row in &self.rows {
            base.value[*row] = combined.mean;
            base.quality_byte[*row] = stored.quality_byte;
            base.rollups.insert(*row, combined.rollup);
            combined.rollup.held_ms = 0.0;
        }

        // A sample of the previous hour holds until the first row of this one.
        if let Some(first_row) = self.rows.first() {
            base.time_ms[*first_row] = combined.from_ms;
        }
    }
}

/// Adds a range of `overlay` to `base`. Where it overlaps a rollup, its rows of that hour are merged
/// into that rollup.
fn overlay_rows(
    base: &mut Rows,
    base_rollups: &mut RollupsByHour,
    overlay: &Rows,
    rows: Range<usize>,
    extent: &Extent,
) {
    if base.rollups.is_empty() {
        return base.extend(overlay, rows);
    }

    base_rollups.add_new_rows(base);

    let mut from = rows.start;
    while from < rows.end {
        let hour = hour_of(overlay.time_ms[from]);
        let until = (from..rows.end)
            .find(|row| hour_of(overlay.time_ms[*row]) != hour)
            .unwrap_or(rows.end);

        // A tag has one row for each time, and older rollups all start with their hour.
        let has_same_time = |hour_rows: &HourRows| {
            hour_rows
                .rows
                .iter()
                .any(|row| base.time_ms[*row] == overlay.time_ms[from])
        };
        if let Some(hour_rows) = base_rollups.hours.get_mut(&hour)
            && (extent.overlapping_hours.contains(&hour) || has_same_time(hour_rows))
            && let Some(new) = Hour::from_overlay(overlay, from..until, extent)
        {
            hour_rows.add(new);
            hour_rows.write(base);
            if new.overlaps {
                base_rollups.doubt_next_hour(hour);
            }
        } else {
            base.extend(overlay, from..until);
        }
        from = until;
    }
}

/// A rollup of one hour, or of a part of it.
#[derive(Clone, Copy)]
struct Hour {
    from_ms: i64,
    mean: f64,
    quality_byte: QualityByte,
    rollup: Rollup,
    /// Whether it covers a time for which an earlier rollup has data too.
    overlaps: bool,
}

impl Hour {
    fn read(rows: &Rows, row: usize) -> Option<Self> {
        Some(Self::new(rows, row, *rows.rollups.get(&row)?))
    }

    fn new(rows: &Rows, row: usize, rollup: Rollup) -> Self {
        Self {
            from_ms: rows.time_ms[row],
            mean: rows.value[row],
            quality_byte: rows.quality_byte[row],
            rollup,
            overlaps: false,
        }
    }

    /// Aggregates the overlay's rows of one hour, as its own rollups will. Returns `None` for text.
    fn from_overlay(overlay: &Rows, rows: Range<usize>, extent: &Extent) -> Option<Self> {
        let first_ms = overlay.time_ms[rows.start];
        let hour = hour_of(first_ms);
        let hour_start_ms = hour * HOUR_MS;

        // The last sample of an earlier hour holds into this one, unless a gap ends it.
        let (first_row, from_ms) = if overlay.rollups.contains_key(&rows.start) {
            (rows.start, first_ms)
        } else {
            let from_ms = extent.from_ms.clamp(hour_start_ms, first_ms);
            (rows.start.saturating_sub(1), from_ms)
        };
        let last_ms = overlay.time_ms[rows.end - 1];
        let to_ms = extent.to_ms.clamp(last_ms, hour_start_ms + HOUR_MS);

        let mut part = Rows::default();
        part.extend(overlay, first_row..rows.end);
        let rolled_up = roll_up(
            &part,
            &extent.gaps,
            from_ms,
            to_ms.max(from_ms + 1),
            HOUR_MS,
        );

        let mut new = Self::read(&rolled_up, 0)?;
        new.overlaps = extent.overlapping_hours.contains(&hour);
        if to_ms < hour_start_ms + HOUR_MS - 1 {
            new.rollup.last = None;
        }
        if let Some(last) = &mut new.rollup.last {
            last.is_imported |= !overlay.rollups.contains_key(&(rows.end - 1));
        }
        Some(new)
    }

    /// Returns whether `old` has the same start, duration and number of samples, as after a second
    /// import of a file. `held_ms` shows the number too, because each sample adds its weight to it.
    /// Versions before 0.6 leave out the last millisecond.
    fn has_same_samples(self, old: Self) -> bool {
        let difference_ms = (self.rollup.held_ms - old.rollup.held_ms).abs();
        // Bad samples have no weight.
        let has_same_bad_samples = self.quality_byte.is_bad() == old.quality_byte.is_bad();
        self.from_ms == old.from_ms
            && difference_ms.round() <= 1.0
            && (difference_ms - difference_ms.round()).abs() < SAMPLE_WEIGHT_MS / 2.0
            && has_same_bad_samples
    }

    /// Returns whether one sample holds for the whole hour. It may be from an earlier hour.
    fn is_one_sample(self) -> bool {
        let difference_ms = self.rollup.held_ms - WHOLE_HOUR_MS - SAMPLE_WEIGHT_MS;
        difference_ms.abs() < SAMPLE_WEIGHT_MS / 2.0
    }

    /// Combines this rollup with a later one. That one is weighted by its own duration, and this one
    /// by the rest of the hour.
    fn under(self, new: Self) -> Self {
        let from_ms = self.from_ms.min(new.from_ms);
        let overlaps = self.overlaps || new.overlaps;
        let uncovered_ms = (WHOLE_HOUR_MS - new.rollup.held_ms).max(0.0);

        if new.overlaps && uncovered_ms < TOLERANCE_MS {
            // An earlier sample within the hour would have ended a value that was only held.
            let keeps_old = new.is_one_sample() && self.mean.is_finite();
            let better = if keeps_old { self } else { new };
            return Self {
                from_ms,
                overlaps,
                ..better
            };
        }

        // A rollup of only bad samples has no mean and no weight.
        let area = |mean: f64, held_ms: f64| if held_ms > 0.0 { mean * held_ms } else { 0.0 };
        let rest_ms = uncovered_ms.min(self.rollup.held_ms);
        let held_ms = new.rollup.held_ms + rest_ms;
        let total_area = area(new.mean, new.rollup.held_ms) + area(self.mean, rest_ms);

        Self {
            from_ms,
            mean: total_area / held_ms,
            quality_byte: self.quality_byte.worse(new.quality_byte),
            rollup: Rollup {
                min: new.rollup.min.min(self.rollup.min),
                max: new.rollup.max.max(self.rollup.max),
                held_ms,
                last: new.rollup.last.or(self.rollup.last),
                ..new.rollup
            },
            overlaps,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trend::trend;

    fn push_half_hours(rows: &mut Rows, half_hours: Range<i32>, mean: f64) {
        let rollup = Rollup {
            min: mean,
            max: mean,
            held_ms: f64::from(half_hours.end - half_hours.start) * WHOLE_HOUR_MS / 2.0,
            interval_ms: HOUR_MS,
            last: None,
            has_imports: false,
        };
        let from_ms = i64::from(half_hours.start) * HOUR_MS / 2;
        let stored = StoredValue::from_columns(Some(mean), None, 1);
        rows.push_rollup(from_ms, stored, rollup);
    }

    #[test]
    fn whole_hour_replaces_the_rollups_of_several_files() {
        let mut base = Rows::default();
        push_half_hours(&mut base, 0..1, 10.0);
        push_half_hours(&mut base, 1..2, 11.0);
        let mut overlay = Rows::default();
        push_half_hours(&mut overlay, 0..2, 20.0);

        let extent = Extent {
            overlapping_hours: [0].into(),
            ..Extent::default()
        };
        let mut index = RollupsByHour::default();
        overlay_rows(&mut base, &mut index, &overlay, 0..1, &extent);

        let trend = trend(&base, &[], 0, HOUR_MS, HOUR_MS);
        assert_eq!([trend.mean, trend.min, trend.max], [[20.0]; 3]);
        assert_eq!(trend.held_ms, [WHOLE_HOUR_MS]);
    }

    #[test]
    fn only_hours_with_time_outside_the_gaps_are_listed() {
        let gaps = [3 * HOUR_MS..i64::MAX, 1..2 * HOUR_MS, 5..9];
        let hours = hours_outside_gaps(0..5 * HOUR_MS, gaps.into_iter());
        assert_eq!(hours, [0, 2]);
    }
}
