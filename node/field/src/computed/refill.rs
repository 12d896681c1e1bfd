//! Builds a window from the history of its tag, so that a new owner has a result at once. Does no
//! I/O.

use super::window::{Point, SlidingWindow};
use labkeeper_history::query::QueryResult;
use labkeeper_history::steps::ALL_TIME;
use labkeeper_model::Quality;

/// How long a recorded value counts as unchanged at most, in seconds. It is twice the longest
/// recording interval. A tag that is not read in time gets a stale sample, and other missing data
/// is a gap, so this only limits the effect of a history without either.
const HELD_S_MAX: f64 = 2.0 * 3_600.0;

fn seconds(time_ms: i64) -> f64 {
    time_ms as f64 / 1e3
}

/// Fills an empty window with the good samples in `unit`, followed by the current reading.
pub(super) fn fill(window: &mut SlidingWindow, history: &QueryResult, unit: &str, current: Point) {
    // An unchanged value is recorded rarely. It is known to hold until its step ends.
    let mut held_until = 0.0;

    for step in history.steps(ALL_TIME) {
        let point = Point {
            time: seconds(step.from_ms),
            value: step.value,
        };
        if point.time >= current.time {
            break;
        }

        let is_good = step.quality_byte.quality() == Quality::Good && step.value.is_finite();
        if is_good && step.is_sample() && step.unit == unit {
            window.push_held(point, held_until);
            held_until = seconds(step.to_ms).min(point.time + HELD_S_MAX);
        } else {
            held_until = 0.0;
        }
    }

    window.push_held(current, held_until);
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_history::gap::{Gap, GapDetail, GapReason};
    use labkeeper_history::query::SampleRun;
    use labkeeper_history::rows::Rows;
    use labkeeper_history::stored_value::StoredValue;
    use labkeeper_model::{BadReason, Value};
    use std::time::Duration;

    /// Returns the coverage in percent of a window from second 100 to 200. The samples are in
    /// kelvin, and a gap lasts until second 200.
    fn coverage(samples: &[(i64, Quality)], gap_from: i64, unit: &str) -> f64 {
        let mut rows = Rows::default();
        for (second, quality) in samples {
            rows.push(
                second * 1_000,
                StoredValue::new(Some(&Value::F64(4.0)), *quality),
            );
        }
        let gap = Gap {
            from_ms: gap_from * 1_000,
            to_ms: 200_000,
            reason: GapReason::NoOwner,
            detail: GapDetail::None,
        };
        let history = QueryResult {
            runs: vec![SampleRun {
                unit: "K".into(),
                kind: "f64".into(),
                rows,
            }],
            gaps: vec![gap],
        };
        let mut window = SlidingWindow::new(Duration::from_secs(100), Duration::from_secs(1));
        fill(
            &mut window,
            &history,
            unit,
            Point {
                time: 200.0,
                value: 4.0,
            },
        );
        (window.coverage(200.0) * 100.0).round()
    }

    #[test]
    fn rarely_recorded_value_fills_the_window_except_for_long_gaps_and_bad_periods() {
        let good = [(90, Quality::Good), (150, Quality::Good)];
        assert_eq!(
            coverage(&good, 197, "K"),
            100.0,
            "a takeover is interpolated"
        );
        assert_eq!(coverage(&good, 170, "K"), 70.0);
        assert_eq!(
            coverage(
                &[good[0], (91, Quality::Bad(BadReason::Timeout)), good[1]],
                197,
                "K"
            ),
            50.0
        );
        assert_eq!(
            coverage(&good, 197, "degC"),
            0.0,
            "samples in another unit are not used"
        );
    }
}
