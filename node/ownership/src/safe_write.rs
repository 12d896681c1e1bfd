//! Decides when to write the safe value of a forced output. The module does no
//! I/O, and the caller supplies the time.
//!
//! | the output and its readback | the safe value is written |
//! |---|---|
//! | both are good and safe | only with [`OutputState::needs_write`] |
//! | either shows another value | repeatedly |
//! | the readback is bad | repeatedly |
//! | otherwise, as with a write-only output | until the device has acknowledged it |
//!
//! A reading can only make a write unnecessary, and never forbids one. The bus decides whether the
//! device can be reached.

use crate::Moment;
use crate::job::WRITES_MAX;
use labkeeper_model::backoff::Backoff;
use labkeeper_model::{Quality, Sample, Value};
use std::time::Duration;

/// The delay between two attempts to write a tag's safe value. It allows for two of a bus's initial
/// connection attempts, and for a reading in between.
const FORCE_RETRY_DELAY: Duration = Duration::from_secs(1);
/// After [`WRITES_MAX`] attempts that did not make an output safe, the delay doubles up to this
/// limit. A device that does not accept its safe value then gets 144 writes a day. Device memory
/// that endures 100,000 writes then survives a trip that lasts two years.
const FORCE_RETRY_DELAY_MAX: Duration = Duration::from_secs(600);
/// The number of attempts that still count once an output is safe or its device is offline. Noise
/// at the edge of the tolerance then costs one write a minute. A rise or a return of the device
/// does not wait for that.
const ATTEMPTS_KEPT_MAX: u32 = WRITES_MAX + 5;
/// The same after a lost write, which wears no memory. The delay of 4 s leaves most of a shared
/// line's time to other devices.
const ATTEMPTS_LOST_MAX: u32 = WRITES_MAX + 1;
/// An output that kept its value for this long is not ramping, so its next change is a new setting.
/// It equals ten default poll intervals.
const SETTLED_AFTER: Duration = Duration::from_secs(5);
/// A noisy readback is rising if its distance from the safe value has grown by this factor, and by
/// twice the tolerance, since the last attempt.
const RISE_FACTOR: f64 = 1.25;

/// The outcome of an attempt to write a tag's safe value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SafeWriteOutcome {
    /// The device acknowledged the write.
    Written,
    /// The device responded to the write with an error.
    Unconfirmed,
    /// The write was sent, and the device did not respond.
    Unanswered,
    /// Nothing was sent.
    NotSent,
}

/// The owner's current knowledge of a forced output.
#[derive(Clone, Debug, Default)]
pub struct OutputState {
    /// The reading of the output itself. `None` if it is write-only.
    pub output: Option<Sample>,
    /// The reading that verifies writes, which by default is the output's own. `None` if writes
    /// cannot be verified.
    pub readback: Option<Sample>,
    /// Whether the device has stopped responding.
    pub is_offline: bool,
    /// Whether the output needs a write whatever it reads: it was set to another value, or its
    /// device says that it has not arrived.
    pub needs_write: bool,
}

/// Schedules the writes of one tag's safe value for as long as an interlock forces the tag.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SafeWriteSchedule {
    last_attempt: Option<Moment>,
    /// Whether the device was offline at the start of the last attempt.
    was_offline: bool,
    /// Whether the last attempt reached the device. Only such attempts back off, so that a device
    /// is written as soon as it returns.
    was_reached: bool,
    was_acknowledged: bool,
    was_unanswered: bool,
    /// The output's own value after its last change by more than the tolerance.
    left_at: Option<Value>,
    changed_at: Option<Moment>,
    attempts: u32,
    /// The number of attempts when the output's own reading stopped being good. `None` while it is
    /// good.
    attempts_before_fault: Option<u32>,
    /// The number of attempts that skip the backoff, because the device may have been switched on.
    /// An acknowledged write ends them.
    prompt_attempts: u32,
    /// The readback after its last change by more than the tolerance.
    readback: Option<Value>,
    rose_at: Option<Moment>,
    /// The readback's smallest distance from the safe value since the last attempt.
    closest: Option<f64>,
    /// Whether the device was offline or had a bad readback at the last evaluation.
    was_absent: bool,
}

impl SafeWriteSchedule {
    /// Returns whether to write the safe value now. If so, pass the result to
    /// [`Self::handle_outcome`].
    pub fn is_due(
        &mut self,
        safe: &Value,
        tolerance: f64,
        state: &OutputState,
        now: Moment,
    ) -> bool {
        // An offline device may be restarting, and then forgets the write.
        self.was_acknowledged &= !state.is_offline;

        if let Some(value) = state.output.as_ref().and_then(shown_value) {
            self.handle_output(value, safe, tolerance, now);
        }
        let readback = state.readback.as_ref().map(shown_value);
        if let Some(value) = readback.flatten() {
            self.handle_readback(value, safe, tolerance, now);
        }

        let is_absent = state.is_offline || readback == Some(None);
        let has_returned = self.was_absent && !is_absent;
        self.was_absent = is_absent;

        let is_safe = self.is_safe(safe, tolerance, state);
        if is_safe {
            self.prompt_attempts = 0;
        } else if has_returned {
            // The device may have restarted with its output on, so the backoff must not delay the
            // write.
            self.prompt_attempts = WRITES_MAX;
        }

        self.limit_attempts(safe, tolerance, state, is_safe);

        let is_backing_off = self
            .last_attempt
            .is_some_and(|last| now.saturating_since(last) < self.retry_delay());
        if is_safe || is_backing_off {
            return false;
        }

        self.last_attempt = Some(now);
        self.closest = None;
        self.was_offline = state.is_offline;
        true
    }

    /// Records the outcome of an attempt.
    pub fn handle_outcome(&mut self, outcome: SafeWriteOutcome) {
        self.was_acknowledged = outcome == SafeWriteOutcome::Written;
        self.was_unanswered = outcome == SafeWriteOutcome::Unanswered;
        self.was_reached =
            self.was_acknowledged || (outcome != SafeWriteOutcome::NotSent && !self.was_offline);

        self.attempts = self.attempts.saturating_add(u32::from(self.was_reached));
        self.prompt_attempts = if self.was_acknowledged {
            0
        } else {
            self.prompt_attempts
                .saturating_sub(u32::from(self.was_reached))
        };
    }

    /// Makes another write due, because the device may have restarted since it acknowledged one.
    pub(crate) const fn forget_acknowledgement(&mut self) {
        self.was_acknowledged = false;
    }

    /// Makes the next attempt due within a second.
    pub(crate) const fn skip_backoff(&mut self) {
        self.prompt_attempts = 1;
    }

    /// Lowers the number of attempts, and thereby the backoff, after a lost write, a fault, or a
    /// time in which the output is safe or its device is offline.
    fn limit_attempts(&mut self, safe: &Value, tolerance: f64, state: &OutputState, is_safe: bool) {
        let output = state.output.as_ref();
        let stored = output.or(state.readback.as_ref()).and_then(shown_value);
        let was_lost =
            self.was_unanswered && stored.is_none_or(|value| !value.within(safe, tolerance));
        if was_lost {
            self.attempts = self.attempts.min(ATTEMPTS_LOST_MAX);
        }

        let has_fault = output.is_some_and(|sample| sample.quality != Quality::Good);
        if has_fault {
            self.attempts_before_fault.get_or_insert(self.attempts);
        } else {
            // Attempts during a fault must not delay the write to a device that has recovered.
            let before_fault = self.attempts_before_fault.take();
            if !is_safe && let Some(before) = before_fault {
                self.attempts = self.attempts.min(before);
            }
        }

        if is_safe || state.is_offline {
            self.attempts = self.attempts.min(ATTEMPTS_KEPT_MAX);
        }
    }

    fn is_safe(&self, safe: &Value, tolerance: f64, state: &OutputState) -> bool {
        let shows_safe =
            |sample: &Sample| shown_value(sample).map(|value| value.within(safe, tolerance));
        let is_good = |sample: &Sample| sample.quality == Quality::Good;
        let output = state.output.as_ref();
        let readback = state.readback.as_ref();

        let output_differs = output.and_then(shows_safe) == Some(false);
        let readback_agrees = readback.is_none_or(|sample| shows_safe(sample) == Some(true));
        if state.needs_write || output_differs || !readback_agrees {
            return false;
        }

        // An uncertain or missing reading does not prove that the output is safe. The device's
        // acknowledgement is then needed.
        let are_both_good = output.is_some_and(is_good) && readback.is_some_and(is_good);
        self.was_acknowledged || are_both_good
    }

    /// Restarts the backoff if the output was set to another value. An output that approaches its
    /// safe value keeps backing off.
    fn handle_output(&mut self, value: &Value, safe: &Value, tolerance: f64, now: Moment) {
        let left_at = self.left_at.as_ref();
        if left_at.is_some_and(|left_at| value.within(left_at, tolerance)) {
            return;
        }

        let is_closer = left_at.is_some_and(|old| is_closer(value, old, safe));
        let was_settled = self
            .changed_at
            .is_some_and(|at| now.saturating_since(at) >= SETTLED_AFTER);

        if !is_closer || was_settled {
            self.attempts = 0;
        }

        self.changed_at = Some(now);
        self.left_at = Some(value.clone());
    }

    /// Skips the backoff if a steady or falling readback moves away from the safe value. A readback
    /// that keeps doing so may be noise, and needs a larger rise.
    fn handle_readback(&mut self, value: &Value, safe: &Value, tolerance: f64, now: Moment) {
        let distance =
            distance(value, safe).unwrap_or(if value == safe { 0.0 } else { f64::INFINITY });
        let closest = self
            .closest
            .map_or(distance, |closest| closest.min(distance));
        self.closest = Some(closest);
        if distance > closest * RISE_FACTOR + 2.0 * tolerance {
            self.prompt_attempts = WRITES_MAX;
        }

        let previous = self.readback.as_ref();
        if previous.is_some_and(|old| value.within(old, tolerance)) {
            return;
        }
        let is_away = previous.is_some_and(|old| !is_closer(value, old, safe));
        self.readback = Some(value.clone());

        if is_away && !value.within(safe, tolerance) {
            if is_long_ago(self.rose_at, now) {
                self.prompt_attempts = WRITES_MAX;
            }
            self.rose_at = Some(now);
        }
    }

    fn retry_delay(&self) -> Duration {
        let doublings = if self.was_reached && self.prompt_attempts == 0 {
            self.attempts.saturating_sub(WRITES_MAX - 1)
        } else {
            0
        };
        Backoff::new(FORCE_RETRY_DELAY, FORCE_RETRY_DELAY_MAX).delay_after(doublings)
    }
}

fn distance(value: &Value, safe: &Value) -> Option<f64> {
    Some((value.as_f64()? - safe.as_f64()?).abs())
}

fn is_closer(new: &Value, old: &Value, safe: &Value) -> bool {
    distance(new, safe)
        .zip(distance(old, safe))
        .is_some_and(|(new, old)| new < old)
}

fn is_long_ago(event: Option<Moment>, now: Moment) -> bool {
    event.is_none_or(|at| now.saturating_since(at) >= SETTLED_AFTER)
}

/// Returns the value of a good or uncertain sample. A bad sample only repeats an earlier value.
pub(crate) fn shown_value(sample: &Sample) -> Option<&Value> {
    sample
        .value
        .as_ref()
        .filter(|_| !matches!(sample.quality, Quality::Bad(_)))
}

#[cfg(test)]
#[path = "safe_write_tests.rs"]
mod tests;
