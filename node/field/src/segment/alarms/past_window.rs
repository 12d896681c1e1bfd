//! Derives the window of a `rate` or `stale` alarm from the history of its tag. Does no I/O.

use labkeeper_detect::{Now, POINTS_PER_WINDOW, PastWindow};
use labkeeper_history::query::QueryResult;
use labkeeper_history::steps::{ALL_TIME, Step};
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
        let mut steps: Vec<Step<'_>> = history.steps(ALL_TIME).collect();
        if let Some(last_foreign) = steps.iter().rposition(|step| step.unit != self.unit) {
            steps.drain(..=last_foreign);
        }

        match self.rate {
            Some(timing) => PastWindow::Readings(readings(&steps, timing, start)),
            None => PastWindow::Silence(silence(&steps, start.time.as_millis())),
        }
    }
}

fn is_usable(step: &Step<'_>) -> bool {
    matches!(
        step.quality_byte.quality(),
        Quality::Good | Quality::Uncertain(UncertainReason::OutOfRange)
    )
}

/// Returns evenly spaced readings of the latest good period, newest first.
fn readings(steps: &[Step<'_>], timing: RateTiming, start: Now) -> Vec<(Moment, f64)> {
    let start_ms = start.time.as_millis();
    let uptime = start.moment.saturating_since(Moment(0));

    let mut readings = vec![];
    for point in 0..=POINTS_PER_WINDOW {
        let point_ms = start_ms.saturating_sub(millis(timing.over / POINTS_PER_WINDOW * point));
        let earlier = steps.partition_point(|step| step.from_ms <= point_ms);
        let Some(step) = steps[..earlier].last() else {
            break;
        };
        if !step.is_sample() || !is_usable(step) || !step.value.is_finite() {
            if readings.is_empty() {
                continue;
            }
            break;
        }

        // An unchanged value is recorded rarely. Its last reading gets the earliest possible time,
        // because a later one would overstate the rate.
        let read_ms = step.to_ms.min(point_ms).saturating_sub(millis(timing.poll));

        let age = between(read_ms.max(step.from_ms), start_ms);
        if age <= uptime {
            readings.push((start.moment.saturating_sub(age), step.value));
        }
    }
    readings
}

/// Returns for how long the latest samples have been unusable. Gaps do not count, so that a restart
/// of the site raises no alarm.
fn silence(steps: &[Step<'_>], end_ms: i64) -> Duration {
    let unusable = steps.iter().rev().take_while(|step| !is_usable(step));
    unusable
        .map(|step| between(step.from_ms, step.to_ms.min(end_ms)))
        .sum()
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
    use labkeeper_history::gap::{Gap, GapDetail, GapReason};
    use labkeeper_history::query::SampleRun;
    use labkeeper_history::stored_value::StoredValue;
    use labkeeper_model::{BadReason, Timestamp, Value};

    /// Returns samples at these seconds, before a takeover from second 97 to 100.
    fn history(samples: &[(i64, Option<f64>)]) -> QueryResult {
        let mut run = SampleRun::default();
        for (second, number) in samples {
            let quality = number.map_or(Quality::Bad(BadReason::Timeout), |_| Quality::Good);
            let value = StoredValue::new(number.map(Value::F64).as_ref(), quality);
            run.rows.push(second * 1_000, value);
        }

        let takeover = Gap {
            from_ms: 97_000,
            to_ms: 100_000,
            reason: GapReason::NoOwner,
            detail: GapDetail::None,
        };
        QueryResult {
            runs: vec![run],
            gaps: vec![takeover],
        }
    }

    fn steps(history: &QueryResult) -> Vec<Step<'_>> {
        history.steps(ALL_TIME).collect()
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

        let steady = history(&[(10, Some(4.0)), (90, Some(9.0))]);
        let found = readings(&steps(&steady), timing, start);
        assert_eq!(found.first(), Some(&(at(96), 9.0)));
        assert_eq!(found.last(), Some(&(at(67), 4.0)));

        let repaired = history(&[(10, Some(4.0)), (80, None), (90, Some(9.0))]);
        let found = readings(&steps(&repaired), timing, start);
        assert_eq!(found.last(), Some(&(at(90), 9.0)));
    }

    #[test]
    fn silence_is_the_recorded_time_since_the_readings_failed() {
        let failed = history(&[(10, Some(4.0)), (50, None), (80, None)]);

        assert_eq!(silence(&steps(&failed), 100_000).as_secs(), 47);
        assert_eq!(silence(&steps(&failed)[..1], 100_000), Duration::ZERO);
    }
}
