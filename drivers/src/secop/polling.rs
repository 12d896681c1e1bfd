//! Detects that a node has stopped polling a module, although it still answers pings. The caller passes in the time.
//!
//! SECoP lets a node omit unchanged values, so silence counts only for a `value` whose updates have been regular. A `read` would be a
//! direct test, but frappy handles one request at a time, so a `read` of a hung module would block the safe values of all modules.

use super::parameters::Parameters;
use crate::driver::Reading;
use crate::variable;
use labkeeper_model::{Quality, UncertainReason, Value};
use std::time::Duration;
use tokio::time::Instant;

/// The cause that users see. A new owner recognizes the state by this text.
pub(super) const STOPPED: &str = "the node has stopped updating this module; check its polling, or set max_age if the value may rest";
/// Updates are regular after this many in a row, over as many poll intervals. A burst of events is shorter.
const REGULAR_UPDATES_MIN: u32 = 10;
/// How many pauses may pass without an update. A value that changes at random almost never rests for five times its longest pause.
const MISSED_MAX: u32 = 5;
/// The part of the longest pause that each update keeps, so that a single delay is forgotten after a few hundred polls.
const PAUSE_DECAY: f64 = 0.99;

/// The updates of one module's `value`.
pub(super) struct Polling {
    pub has_stopped: bool,
    /// The time of the last update, or of a later connection.
    pub silent_since: Instant,
    is_regular: bool,
    longest_pause: Duration,
    /// The start and the length of the current series of punctual updates.
    series: (Instant, u32),
    target: Option<Value>,
}

impl Polling {
    pub(super) const fn new(now: Instant) -> Self {
        Self { has_stopped: false, silent_since: now, is_regular: false, longest_pause: Duration::ZERO, series: (now, 0), target: None }
    }

    /// Records an update. Returns whether the polling had stopped.
    pub(super) fn record_update(&mut self, parameters: &Parameters, module: &str, now: Instant) -> bool {
        let had_stopped = std::mem::take(&mut self.has_stopped);
        let pause = now.duration_since(std::mem::replace(&mut self.silent_since, now));
        let Some(interval) = parameters.poll_interval(module) else { return had_stopped };
        let target = parameters.scalar(module, "target");
        // A move causes updates even if nothing polls the value.
        let is_moving = target != self.target || parameters.is_settling(&format!("{module}:value"));
        let is_punctual = pause <= 2 * interval + parameters.reply_timeout() / 2;
        let (start, count) = if is_punctual && !is_moving { (self.series.0, self.series.1.saturating_add(1)) } else { (now, 0) };
        let is_long = count >= REGULAR_UPDATES_MIN && now.duration_since(start) >= REGULAR_UPDATES_MIN * interval;
        (self.series, self.target, self.is_regular) = ((start, count), target, !had_stopped && (self.is_regular || is_long));
        // The length of a hang must not become the limit for the next one.
        self.longest_pause = if had_stopped { 2 * self.longest_pause } else { pause.max(self.longest_pause.mul_f64(PAUSE_DECAY)) };
        had_stopped
    }

    /// Checks the silence. Returns whether the polling has stopped since the last check.
    pub(super) fn check(&mut self, parameters: &Parameters, module: &str, now: Instant) -> bool {
        let Some(interval) = parameters.poll_interval(module).filter(|_| self.is_regular && !self.has_stopped) else { return false };
        // A slow request may delay the polls.
        let limit = MISSED_MAX * interval.max(self.longest_pause) + parameters.reply_timeout();
        self.has_stopped = now.duration_since(self.silent_since) > limit;
        self.has_stopped
    }
}

/// Marks a good reading as stale, because the polling has stopped.
pub(super) fn stale(reading: Reading) -> Reading {
    let (quality, message) = (Quality::Uncertain(UncertainReason::Stale), STOPPED.to_owned());
    match reading {
        Reading::Value(value) | Reading::Timestamped(value, _) => {
            Reading::Degraded { value: Some(value), quality, message, keeps_last_good: false }
        }
        other => variable::uncertain(other, message),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::secop::message::Message;
    use serde_json::json;

    /// Returns the seconds at which a module that is polled every second is found to have stopped.
    fn stops(status: u32, is_updated: impl Fn(u64) -> bool) -> Vec<u64> {
        let accessibles = json!({ "pollinterval": { "datainfo": { "type": "double" } }, "status": { "constant": [status, ""] } });
        let mut parameters = Parameters::new(json!({ "modules": { "m": { "accessibles": accessibles } } }));
        parameters.store(&Message::parse(b"update m:pollinterval [1.0]").unwrap());
        let start = Instant::now();
        let mut polling = Polling::new(start);
        let step = |second: &u64| {
            let now = start + Duration::from_secs(*second);
            if is_updated(*second) {
                polling.record_update(&parameters, "m", now);
            }
            polling.check(&parameters, "m", now)
        };
        (1..1_000).filter(step).collect()
    }

    #[test]
    fn each_end_of_regular_updates_is_detected() {
        assert_eq!(stops(100, |second| second <= 20 || (500..=600).contains(&second)), [36, 616]);
        assert_eq!(stops(100, |second| second <= 100 && second.is_multiple_of(4)), [131], "the polls are slower than configured");
    }

    #[test]
    fn value_that_is_sent_only_when_it_changes_may_rest() {
        assert!(stops(100, |_| false).is_empty());
        assert!(stops(100, |second| second < 500 && second % 20 < 5).is_empty());
        assert!(stops(300, |second| second < 100).is_empty());
    }
}
