//! Decides whether a readback is at rest, for the stop of a tag without `done`. The module does no
//! I/O.
//!
//! A client waits for a stop in requests of half a second, which is less than many devices take to
//! update a readback. The readings therefore outlast a request.

use labkeeper_model::{Revision, TagPath, Value};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long a readback must rest. It covers two updates at the common rate of 1 Hz.
const STILL_FOR: Duration = Duration::from_secs(2);
/// A slow device is watched for longer, because a drift needs two readings in each third.
const READINGS_MIN: usize = 6;
/// How long unused readings are kept. It exceeds two timeouts of a reading.
const KEPT_FOR: Duration = Duration::from_secs(5);

/// A tag and the revision of its setpoint, because a new setpoint may start a new move.
type Move = (TagPath, Option<Revision>);
type Readings = VecDeque<(Instant, Value)>;

/// The recent readings of the stops that this node is confirming.
#[derive(Clone, Default)]
pub struct Stillness(Arc<Mutex<BTreeMap<Move, Readings>>>);

impl Stillness {
    /// Records a reading. Returns the reason why the readback is not known to be at rest.
    pub(crate) fn observe(
        &self,
        of: Move,
        value: &Value,
        tolerance: f64,
        now: Instant,
    ) -> Option<String> {
        let mut all = self.0.lock();
        all.retain(|_, readings| readings.back().is_some_and(|(at, _)| now - *at < KEPT_FOR));
        let readings = all.entry(of).or_default();
        readings.push_back((now, value.clone()));
        while readings.len() > READINGS_MIN && now - readings[1].0 >= STILL_FOR {
            readings.pop_front();
        }

        if let Some((_, earlier)) = readings
            .iter()
            .find(|(_, earlier)| !value.within(earlier, tolerance))
        {
            return Some(format!("is {value} after {earlier}"));
        }
        if readings.len() < READINGS_MIN || now - readings[0].0 < STILL_FOR {
            return Some("has not rested for long enough yet".into());
        }

        let numbers: Vec<_> = readings
            .iter()
            .filter_map(|(_, value)| value.as_f64())
            .collect();
        is_drifting(&numbers).then(|| "keeps changing in one direction".into())
    }
}

/// Detects a slow move, which stays within the tolerance. It changes in only one direction, or has
/// left the range of its noise.
fn is_drifting(numbers: &[f64]) -> bool {
    let third = numbers.len() / 3;
    let first = &numbers[..third];
    let last = &numbers[numbers.len() - third..];
    let is_below =
        |low: &[f64], high: &[f64]| low.iter().all(|low| high.iter().all(|high| low < high));
    numbers.is_sorted_by(|a, b| a <= b) != numbers.is_sorted_by(|a, b| a >= b)
        || is_below(first, last) != is_below(last, first)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the first of 100 readings, at 10 Hz and with a tolerance of 1, that shows rest.
    fn first_at_rest(position: impl Fn(u32) -> f64) -> Option<u32> {
        let stillness = Stillness::default();
        let began = Instant::now();
        let tag = "hall/stage/x".parse::<TagPath>().unwrap();
        (0..100).find(|&step| {
            stillness
                .observe(
                    (tag.clone(), None),
                    &Value::F64(position(step)),
                    1.0,
                    began + Duration::from_millis(100) * step,
                )
                .is_none()
        })
    }

    fn noise(step: u32) -> f64 {
        f64::from(step % 3) * 0.1
    }

    #[test]
    fn rest_is_confirmed_after_two_seconds() {
        assert_eq!(first_at_rest(|_| 3.0), Some(20));
        assert_eq!(first_at_rest(noise), Some(20));
        assert_eq!(first_at_rest(|step| f64::from(step.min(30))), Some(50));
    }

    #[test]
    fn rare_updates_and_noise_do_not_hide_a_move() {
        assert_eq!(first_at_rest(|step| f64::from(step / 10) * 5.0), None);
        assert_eq!(first_at_rest(|step| f64::from(step / 15) * -0.01), None);
        assert_eq!(
            first_at_rest(|step| f64::from(step).mul_add(0.03, noise(step))),
            None
        );
    }
}
