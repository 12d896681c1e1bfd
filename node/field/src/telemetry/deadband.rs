//! Report by exception: filters out readings that have not changed significantly.
//!
//! A tag's deadband is the amount by which a value must change to be reported. An unchanged value
//! is still reported once per [`REPORT_INTERVAL_MAX`], so that a subscriber can distinguish a
//! constant value from a lost one.

use labkeeper_model::{Sample, Timestamp};
use std::time::Duration;

/// The longest interval between two reports of an unchanged value. It is half of the 2 s after
/// which a value is shown as stale.
pub const REPORT_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// The deadband filter of one tag.
#[derive(Debug, Default)]
pub struct Deadband {
    /// The last sample that passed, if it can hold back the next one. It is boxed because most tags
    /// have no deadband.
    last: Option<Box<Sample>>,
}

impl Deadband {
    /// Returns whether `sample` should be reported, and remembers it if so. `deadband` is in the
    /// tag's unit, and 0 passes every reading.
    pub fn passes(&mut self, sample: &Sample, deadband: f64) -> bool {
        let passes = self
            .last
            .as_ref()
            .is_none_or(|last| should_report(last, sample, deadband));
        if passes {
            let passes_next = deadband <= 0.0 && sample.value.is_some();
            self.last = (!passes_next).then(|| Box::new(sample.clone()));
        }
        passes
    }
}

fn should_report(last: &Sample, sample: &Sample, deadband: f64) -> bool {
    let moved = match (&last.value, &sample.value) {
        (Some(a), Some(b)) => deadband <= 0.0 || !a.within(b, deadband),
        (a, b) => a.is_some() != b.is_some(),
    };
    moved || last.quality != sample.quality || is_due(last.time, sample.time)
}

fn is_due(last: Timestamp, now: Timestamp) -> bool {
    now.saturating_since(last) >= REPORT_INTERVAL_MAX
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::{BadReason, Quality, Value};

    fn sample(ms: i64, value: f64) -> Sample {
        Sample {
            time: Timestamp::from_millis(ms),
            value: Some(Value::F64(value)),
            quality: Quality::Good,
        }
    }

    #[test]
    fn change_within_the_deadband_waits_for_the_report_interval() {
        let mut deadband = Deadband::default();
        assert!(deadband.passes(&sample(0, 20.0), 0.5));
        assert!(!deadband.passes(&sample(100, 20.4), 0.5));
        assert!(
            deadband.passes(&sample(200, 20.6), 0.5),
            "moved beyond the deadband"
        );
        assert!(!deadband.passes(&sample(1100, 20.6), 0.5));
        assert!(
            deadband.passes(&sample(1200, 20.6), 0.5),
            "a second has passed"
        );
    }

    #[test]
    fn slow_drift_is_measured_from_the_last_reported_value() {
        let mut deadband = Deadband::default();
        let passed = (0..10)
            .filter(|i| deadband.passes(&sample(i * 10, 20.0 + 0.2 * *i as f64), 0.5))
            .count();
        assert_eq!(passed, 4, "20.0, 20.6, 21.2, 21.8");
    }

    #[test]
    fn a_change_of_quality_always_passes() {
        let mut deadband = Deadband::default();
        assert!(deadband.passes(&sample(0, 20.0), 5.0));
        let bad = Sample {
            quality: Quality::Bad(BadReason::Timeout),
            ..sample(10, 20.0)
        };
        assert!(deadband.passes(&bad, 5.0));
        assert!(!deadband.passes(
            &Sample {
                time: Timestamp::from_millis(20),
                ..bad
            },
            5.0
        ));
    }

    #[test]
    fn without_a_deadband_every_reading_passes() {
        let mut deadband = Deadband::default();
        assert!((0..5).all(|i| deadband.passes(&sample(i, 20.0), 0.0)));
    }
}
