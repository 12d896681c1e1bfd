//! Decides when a tripped interlock sends a tag's stop action. The module does no I/O, and the
//! caller supplies the time.
//!
//! The stop is sent at the trip, because a move may be about to start. It is repeated for as long
//! as the device is not confirmed at rest. A stop wears no memory in the device, so the attempts do
//! not back off.

use crate::Moment;
use crate::arrival::Motion;
use labkeeper_model::Value;
use std::time::Duration;

/// The time between two stops. It allows for two polls at the default interval.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// How long a readback must keep its value to count as still, unless two of its polls take longer.
/// It equals four default poll intervals.
const STILL_AFTER: Duration = Duration::from_secs(2);
/// The same time for a slow move. It is also the longest that an alarm outlasts such a move, which
/// an operator can still wait for.
const STILL_AFTER_MAX: Duration = Duration::from_secs(60);

/// The stops of one tag during one trip.
#[derive(Debug, Default)]
pub struct ForcedStop {
    last_attempt: Option<Moment>,
    last_outcome: Option<Result<(), String>>,
    /// The readback after its last change by more than the tolerance.
    position: Option<Value>,
    moved_at: Option<Moment>,
    /// When the readback first changed although `done` showed rest.
    first_moved_at: Option<Moment>,
    drift: Drift,
}

/// The latest changes of a readback in one direction. Three of them show a move, even if they are
/// far apart.
#[derive(Debug, Default)]
struct Drift {
    is_rising: bool,
    changed_at: [Option<Moment>; 3],
}

impl Drift {
    fn record(&mut self, is_rising: bool, now: Moment) {
        let [_, first, second] = if is_rising == self.is_rising {
            self.changed_at
        } else {
            [None; 3]
        };
        *self = Self {
            is_rising,
            changed_at: [first, second, Some(now)],
        };
    }

    /// Returns the time within which the next change follows if the move continues.
    fn pause_max(&self) -> Duration {
        let [Some(first), Some(second), Some(third)] = self.changed_at else {
            return Duration::ZERO;
        };

        let pause = second
            .saturating_since(first)
            .min(third.saturating_since(second));
        if pause < STILL_AFTER_MAX {
            STILL_AFTER_MAX.min(2 * pause)
        } else {
            Duration::ZERO
        }
    }
}

impl ForcedStop {
    /// Derives the motion of a device without a `done` tag from its readback, which is `None` if it
    /// cannot be read.
    pub fn motion_of_readback(
        &mut self,
        readback: Option<(&Value, f64)>,
        poll: Duration,
        now: Moment,
    ) -> Motion {
        let Some((value, tolerance)) = readback else {
            return Motion::Unreadable("its readback is not good".into());
        };

        let previous = self.position.as_ref();
        if previous.is_none_or(|position| !position.within(value, tolerance)) {
            if let Some(from) = previous.and_then(Value::as_f64)
                && let Some(to) = value.as_f64()
            {
                self.drift.record(to > from, now);
            }
            // The first reading is not a move.
            self.moved_at = previous.is_some().then_some(now);
            self.position = Some(value.clone());
        }

        let is_moving = self.moved_at.is_some_and(|at| {
            let still_after = STILL_AFTER.max(2 * poll).max(self.drift.pause_max());
            now.saturating_since(at) < still_after
        });
        if is_moving {
            Motion::Moving("its readback is changing".into())
        } else {
            Motion::Unreported
        }
    }

    /// Combines `done` with the latest result of [`Self::motion_of_readback`]. A readback may lag,
    /// so it contradicts `done` only if it keeps changing.
    pub fn combine(&mut self, done: Motion, readback: Motion) -> Motion {
        let is_contradicted = done == Motion::AtRest && matches!(readback, Motion::Moving(_));
        self.first_moved_at = if is_contradicted {
            self.first_moved_at.or(self.moved_at)
        } else {
            None
        };
        if done != Motion::AtRest {
            self.moved_at = None;
        }

        let keeps_changing = self
            .first_moved_at
            .zip(self.moved_at)
            .is_some_and(|(first, last)| last.saturating_since(first) >= RETRY_DELAY);
        if keeps_changing { readback } else { done }
    }

    /// Returns why the device is not confirmed at rest.
    pub fn doubt(&self, motion: Motion) -> Option<String> {
        match (motion, &self.last_outcome) {
            // A device at rest may be about to start a move, so the first stop is always sent.
            (_, None) => Some("its stop has not been sent".into()),
            (Motion::AtRest | Motion::Short(_), _) | (Motion::Unreported, Some(Ok(()))) => None,
            (_, Some(Err(error))) => Some(format!("its stop was {error}")),
            (
                Motion::Unreadable(reason)
                | Motion::Moving(reason)
                | Motion::Faulty(reason)
                | Motion::Interrupted { reason, .. },
                _,
            ) => Some(format!("after its stop, {reason}")),
        }
    }

    /// Returns whether to send the stop of a device in doubt now. If so, pass the result to
    /// [`Self::handle_outcome`].
    pub fn is_due(&mut self, now: Moment) -> bool {
        let is_due = self
            .last_attempt
            .is_none_or(|last| now.saturating_since(last) >= RETRY_DELAY);
        if is_due {
            self.last_attempt = Some(now);
        }
        is_due
    }

    pub fn handle_outcome(&mut self, outcome: Result<(), String>) {
        self.last_outcome = Some(outcome);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Moment {
        Moment::default().saturating_add(Duration::from_millis(ms))
    }

    #[test]
    fn readback_that_keeps_changing_contradicts_done() {
        let mut stop = ForcedStop::default();
        let at_rest = [
            (0, 1.0),
            (500, 2.0),
            (1_400, 2.0),
            (1_500, 3.0),
            (3_500, 3.0),
            (4_000, 4.0),
        ]
        .map(|(ms, value)| {
            let readback =
                stop.motion_of_readback(Some((&Value::F64(value), 0.5)), Duration::ZERO, at(ms));
            stop.combine(Motion::AtRest, readback) == Motion::AtRest
        });
        assert_eq!(at_rest, [true, true, true, false, true, true]);
    }

    #[test]
    fn slow_move_lasts_between_its_changes_but_noise_does_not() {
        for (third, is_move) in [(3.0, true), (1.0, false)] {
            let mut stop = ForcedStop::default();
            let is_moving = [
                (0, 0.0),
                (7, 1.0),
                (14, 2.0),
                (21, third),
                (28, third),
                (35, third),
            ]
            .map(|(second, value)| {
                stop.motion_of_readback(
                    Some((&Value::F64(value), 0.5)),
                    Duration::ZERO,
                    at(second * 1_000),
                ) != Motion::Unreported
            });
            assert_eq!(is_moving, [false, true, true, true, is_move, false]);
        }
    }

    #[test]
    fn stop_is_sent_at_the_trip_and_while_the_device_moves() {
        let mut stop = ForcedStop::default();
        assert!(stop.doubt(Motion::AtRest).is_some());
        assert_eq!(
            [0, 999, 1_000].map(|ms| stop.is_due(at(ms))),
            [true, false, true]
        );
        stop.handle_outcome(Err("refused".into()));
        assert!(stop.doubt(Motion::Unreported).is_some() && stop.doubt(Motion::AtRest).is_none());
        stop.handle_outcome(Ok(()));
        let doubts =
            [(0, 1.0), (1, 1.4), (2, 1.8), (2_001, 1.8), (2_002, 1.8)].map(|(ms, value)| {
                let motion = stop.motion_of_readback(
                    Some((&Value::F64(value), 0.5)),
                    Duration::ZERO,
                    at(ms),
                );
                stop.doubt(motion).is_some()
            });
        assert_eq!(doubts, [false, false, true, true, false]);
    }
}
