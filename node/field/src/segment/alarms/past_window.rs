//! Derives the window of a `rate` or `stale` alarm from the history of its tag. Does no I/O.

use labkeeper_detect::{Now, POINTS_PER_WINDOW, PastWindow};
use labkeeper_history::gap::Gap;
use labkeeper_history::query::QueryResult;
use labkeeper_model::site::{AlarmKind, AlarmSpec, DeviceSpec, TagSpec};
use labkeeper_model::{AlarmId, Moment, Quality, TagPath, UncertainReason};
use std::time::Duration;

/// The history that one alarm needs.
pub(super) struct Lookback {
    pub(super) alarm: AlarmId,
    pub(super) tag: TagPath,
    pub(super) length_ms: i64,
    unit: String,
    /// `None` for a `stale` alarm.
    rate: Option<RateTiming>,
}

#[derive(Clone, Copy)]
struct RateTiming {
    over: Duration,
    poll: Duration,
}

/// A recorded sample.
struct Row {
    time_ms: i64,
    value: f64,
    is_usable: bool,
}

impl Lookback {
    /// Returns `None` if the alarm has no window, or the history cannot fill it.
    pub(super) fn of(
        path: &TagPath,
        device: &DeviceSpec,
        tag: &TagSpec,
        alarm: &AlarmSpec,
    ) -> Option<Self> {
        let record = tag.record.as_ref().filter(|_| !tag.on_request)?;
        let poll = device.poll_interval(tag);

        let mut rate = None;
        let window = match alarm.kind {
            AlarmKind::Stale { after } => after,
            AlarmKind::Rate { per_s, over } => {
                // The steps of a coarse recording would look like a rate.
                let resolution = per_s * (over / POINTS_PER_WINDOW).as_secs_f64();
                if record.deadband > resolution {
                    return None;
                }

                rate = Some(RateTiming { over, poll });
                over
            }
            _ => return None,
        };

        // The value at the start of the window may have been recorded this much earlier.
        let margin = record.every.saturating_add(poll);
        Some(Self {
            alarm: AlarmId::for_tag(path, &alarm.name),
            tag: path.clone(),
            length_ms: millis(window.saturating_add(margin)),
            unit: tag.unit.as_str().to_owned(),
            rate,
        })
    }

    /// Returns the window that ends at `start`.
    pub(super) fn window(&self, history: &QueryResult, start: Now) -> PastWindow {
        let other_unit = history.runs.iter().rposition(|run| run.unit != self.unit);
        let first_run = other_unit.map_or(0, |index| index + 1);

        let mut rows = vec![];
        for run in &history.runs[first_run..] {
            let samples = run.rows.time_ms.iter().zip(&run.rows.value);
            for ((&time_ms, &value), byte) in samples.zip(&run.rows.quality_byte) {
                let is_usable = matches!(
                    byte.quality(),
                    Quality::Good | Quality::Uncertain(UncertainReason::OutOfRange)
                );
                rows.push(Row {
                    time_ms,
                    value,
                    is_usable,
                });
            }
        }

        match self.rate {
            Some(timing) => PastWindow::Readings(readings(&rows, &history.gaps, timing, start)),
            None => PastWindow::Silence(silence(&rows, &history.gaps, start.time.as_millis())),
        }
    }
}

/// Returns evenly spaced readings of the latest good period, newest first.
fn readings(rows: &[Row], gaps: &[Gap], timing: RateTiming, start: Now) -> Vec<(Moment, f64)> {
    let start_ms = start.time.as_millis();
    let uptime = start.moment.saturating_since(Moment(0));

    let mut readings = vec![];
    for point in 0..=POINTS_PER_WINDOW {
        let point_ms = start_ms.saturating_sub(millis(timing.over / POINTS_PER_WINDOW * point));
        let earlier = rows.partition_point(|row| row.time_ms <= point_ms);
        let Some(row) = rows[..earlier].last() else {
            break;
        };
        if !row.is_usable || !row.value.is_finite() {
            if readings.is_empty() {
                continue;
            }
            break;
        }

        // An unchanged value is recorded rarely. Its last reading gets the earliest possible time,
        // because a later one would overstate the rate.
        let next_gap = gaps.iter().find(|gap| gap.to_ms > row.time_ms);
        let held_until_ms = next_gap.map_or(point_ms, |gap| gap.from_ms.min(point_ms));
        let read_ms = held_until_ms.saturating_sub(millis(timing.poll));

        let age = between(read_ms.max(row.time_ms), start_ms);
        if age <= uptime {
            readings.push((start.moment.saturating_sub(age), row.value));
        }
    }
    readings
}

/// Returns for how long the latest samples have been unusable. Gaps do not count, so that a restart
/// of the site raises no alarm.
fn silence(rows: &[Row], gaps: &[Gap], end_ms: i64) -> Duration {
    let Some(first) = rows.iter().rev().take_while(|row| !row.is_usable).last() else {
        return Duration::ZERO;
    };

    let unrecorded: Duration = gaps
        .iter()
        .map(|gap| between(gap.from_ms.max(first.time_ms), gap.to_ms.min(end_ms)))
        .sum();
    between(first.time_ms, end_ms).saturating_sub(unrecorded)
}

fn between(from_ms: i64, to_ms: i64) -> Duration {
    Duration::from_millis(u64::try_from(to_ms.saturating_sub(from_ms)).unwrap_or(0))
}

fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_history::gap::{GapDetail, GapReason};
    use labkeeper_model::Timestamp;

    fn row(second: i64, value: f64) -> Row {
        Row {
            time_ms: second * 1_000,
            value,
            is_usable: value.is_finite(),
        }
    }

    fn takeover() -> Gap {
        Gap {
            from_ms: 97_000,
            to_ms: 100_000,
            reason: GapReason::NoOwner,
            detail: GapDetail::None,
        }
    }

    fn at(second: u64) -> Moment {
        Moment(second * 1_000_000_000)
    }

    #[test]
    fn steady_value_fills_the_window_but_not_the_takeover() {
        let timing = RateTiming {
            over: Duration::from_secs(32),
            poll: Duration::from_secs(1),
        };
        let start = Now {
            time: Timestamp::from_millis(100_000),
            moment: at(100),
        };

        let found = readings(&[row(10, 4.0), row(90, 9.0)], &[takeover()], timing, start);
        assert_eq!(found.first(), Some(&(at(96), 9.0)));
        assert_eq!(found.last(), Some(&(at(67), 4.0)));

        let repaired = [row(10, 4.0), row(80, f64::NAN), row(90, 9.0)];
        let found = readings(&repaired, &[takeover()], timing, start);
        assert_eq!(found.last(), Some(&(at(90), 9.0)));
    }

    #[test]
    fn silence_is_the_recorded_time_since_the_readings_failed() {
        let rows = [row(10, 4.0), row(50, f64::NAN), row(80, f64::NAN)];

        assert_eq!(silence(&rows, &[takeover()], 100_000).as_secs(), 47);
        assert_eq!(silence(&rows[..1], &[takeover()], 100_000), Duration::ZERO);
    }
}
