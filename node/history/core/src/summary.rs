//! Folds steps into a summary, in which each value is weighted by the time for which it held. An
//! interval of a trend, a rollup and the statistics of a period are all such summaries.

use crate::rows::{LastValue, Rollup};
use crate::steps::Step;
use crate::stored_value::QualityByte;

/// The weight that each sample has in addition to its duration, so that a value that lasted less
/// than a millisecond counts too.
pub(crate) const SAMPLE_WEIGHT_MS: f64 = 1e-3;

/// The summary of consecutive steps.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Summary {
    /// The start of the first step, and the end of the last.
    pub(crate) from_ms: i64,
    pub(crate) to_ms: i64,
    /// The first usable number. The deviation is taken from the distances to it, so that a small
    /// variation of a large value keeps its digits.
    first: f64,
    /// The fields of [`Self::last`]. Copying them as one struct would double the time for a step.
    last_number: f64,
    last_quality: Option<QualityByte>,
    is_last_imported: bool,
    /// How long a usable number was known.
    pub(crate) held_ms: f64,
    area: f64,
    distances: f64,
    squares: f64,
    /// NaN without a usable number.
    pub(crate) min: f64,
    pub(crate) max: f64,
    pub(crate) worst: QualityByte,
    pub(crate) has_rollups: bool,
}

impl Summary {
    #[expect(clippy::cast_precision_loss, reason = "a step is shorter than 2^53 ms")]
    pub(crate) fn of(step: &Step<'_>) -> Self {
        let Step {
            value,
            quality_byte,
            ..
        } = *step;

        let (held_ms, min, max) = match step.rollup {
            _ if !value.is_finite() => (0.0, f64::NAN, f64::NAN),
            // A rollup has the worst quality of its samples, but the mean of the usable ones.
            Some(rollup) => (rollup.held_ms, rollup.min, rollup.max),
            None if !quality_byte.is_usable_number() => (0.0, f64::NAN, f64::NAN),
            None => {
                let held_ms = (step.to_ms - step.from_ms) as f64 + SAMPLE_WEIGHT_MS;
                (held_ms, value, value)
            }
        };

        let (last_number, last_quality, is_last_imported) = match step.rollup {
            None => (value, Some(quality_byte), false),
            Some(Rollup { last: None, .. }) => (f64::NAN, None, false),
            Some(Rollup {
                last: Some(last), ..
            }) => (last.number, Some(last.quality_byte), last.is_imported),
        };

        Self {
            from_ms: step.from_ms,
            to_ms: step.to_ms,
            first: value,
            last_number,
            last_quality,
            is_last_imported,
            held_ms,
            area: if held_ms > 0.0 { held_ms * value } else { 0.0 },
            distances: 0.0,
            squares: 0.0,
            min,
            max,
            worst: quality_byte,
            has_rollups: step.rollup.is_some(),
        }
    }

    /// Adds the summary of later steps.
    pub(crate) fn append(&mut self, later: &Self) {
        self.to_ms = later.to_ms;
        self.last_number = later.last_number;
        self.last_quality = later.last_quality;
        self.is_last_imported = later.is_last_imported;
        self.min = self.min.min(later.min);
        self.max = self.max.max(later.max);
        self.worst = self.worst.worse(later.worst);
        self.has_rollups |= later.has_rollups;

        if !later.has_number() {
            return;
        }
        if !self.has_number() {
            self.first = later.first;
        }

        let shift = later.first - self.first;
        self.squares += later.squares + shift * (2.0 * later.distances + shift * later.held_ms);
        self.distances += later.distances + shift * later.held_ms;
        self.area += later.area;
        self.held_ms += later.held_ms;
    }

    /// Returns the value at the end. Most rollups do not store theirs.
    pub(crate) fn last(&self) -> Option<LastValue> {
        Some(LastValue {
            number: self.last_number,
            quality_byte: self.last_quality?,
            is_imported: self.is_last_imported,
        })
    }

    pub(crate) fn has_number(&self) -> bool {
        self.held_ms > 0.0
    }

    /// Returns NaN without a usable number.
    pub(crate) fn mean(&self) -> f64 {
        if !self.has_number() {
            return f64::NAN;
        }

        // Rounding must not move the mean outside the minimum and maximum.
        let mean = self.area / self.held_ms;
        mean.max(self.min).min(self.max)
    }

    pub(crate) fn standard_deviation(&self) -> f64 {
        let mean_distance = self.distances / self.held_ms;
        let variance = self.squares / self.held_ms - mean_distance * mean_distance;
        if variance < 0.0 { 0.0 } else { variance.sqrt() }
    }
}

/// Returns a summary for each interval that has a step. The intervals are aligned to multiples of
/// their length since 1970.
pub(crate) fn summarize_intervals<'r>(
    steps: impl Iterator<Item = Step<'r>>,
    interval_ms: i64,
) -> Vec<Summary> {
    let mut summaries: Vec<Summary> = vec![];
    // The open summary stays outside the list, so that the compiler can keep it in registers.
    let mut open: Option<Summary> = None;
    let mut interval = 0..0;

    // A `for` loop is slower, because it resumes the iterator for each step.
    steps.for_each(|mut rest| {
        loop {
            if !interval.contains(&rest.from_ms) {
                summaries.extend(open.take());
                let start_ms = rest.from_ms.div_euclid(interval_ms) * interval_ms;
                interval = start_ms..start_ms + interval_ms;
            }

            let part = Summary::of(&Step {
                to_ms: rest.to_ms.min(interval.end),
                ..rest
            });
            match &mut open {
                Some(summary) => summary.append(&part),
                None => open = Some(part),
            }

            if rest.to_ms <= interval.end || rest.rollup.is_some() {
                break;
            }
            rest.from_ms = interval.end;
        }
    });

    summaries.extend(open);
    summaries
}
