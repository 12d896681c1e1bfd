//! Detects that a node has stopped polling a module, although it still answers pings. The caller
//! passes in the time.
//!
//! SECoP lets a node omit unchanged values, so a value that rests looks like one whose polling
//! hangs. Both count as stale. A `read` would tell them apart, but frappy handles one request at a
//! time, so a `read` of a hung module would block the safe values of all modules.

use super::parameters::Parameters;
use crate::driver::Reading;
use crate::variable;
use labkeeper_model::{Quality, UncertainReason};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// The cause that users see. A new owner recognizes the state by this text.
pub(super) const STOPPED: &str = "the node has stopped updating this module; check its polling, or set max_age if the value may rest";
/// How many pauses may pass without an update. A value that changes at random almost never rests
/// for five times its longest pause.
const MISSED_MAX: u32 = 5;
/// The part of the longest pause that each update keeps, so that a single delay is forgotten after
/// a few hundred polls.
const PAUSE_DECAY: f64 = 0.99;

/// The updates of one module.
#[derive(Default)]
pub(super) struct Polling {
    pub has_stopped: bool,
    /// When the node last obtained the module's `value`. `None` if it has never had one.
    value_at: Option<Instant>,
    longest_pause: Duration,
    /// When the node last obtained each other parameter, unless that is too long ago.
    recent: BTreeMap<String, Instant>,
}

/// Returns how long a module may be silent, if it states a poll interval. A slow request may delay
/// the polls.
pub(super) fn silence_max(
    parameters: &Parameters,
    module: &str,
    longest_pause: Duration,
) -> Option<Duration> {
    Some(
        MISSED_MAX * parameters.poll_interval(module)?.max(longest_pause)
            + parameters.reply_timeout(),
    )
}

impl Polling {
    /// Takes the first reports of a connection. Their times show a hang that began earlier.
    pub(super) fn record_connection(
        &mut self,
        parameters: &Parameters,
        module: &str,
        now: Instant,
    ) {
        let obtained_at = |name: &str| now.checked_sub(parameters.first_age(module, name)?);
        // Without a time, the report may repeat an old value.
        let first_seen_at = parameters.has_reported(module, "value").then_some(now);
        self.has_stopped &=
            obtained_at("value").is_none() && parameters.poll_interval(module).is_some();
        self.value_at = obtained_at("value").or(self.value_at).or(first_seen_at);

        let others = parameters.names(module).filter(|name| *name != "value");
        self.recent
            .extend(others.filter_map(|name| Some((name.to_owned(), obtained_at(name)?))));
        self.check(parameters, module, now);
    }

    /// Records the update of a parameter. Returns whether the module's polling has resumed with it.
    pub(super) fn record_update(
        &mut self,
        parameters: &Parameters,
        (module, name): (&str, &str),
        now: Instant,
    ) -> bool {
        if name != "value" {
            self.recent.insert(name.to_owned(), now);
            return false;
        }

        let had_stopped = std::mem::take(&mut self.has_stopped);
        let pause = self
            .value_at
            .replace(now)
            .map_or(Duration::ZERO, |at| now.duration_since(at));
        self.longest_pause = if had_stopped {
            // The length of a hang must not become the limit for the next one.
            2 * self
                .longest_pause
                .max(parameters.poll_interval(module).unwrap_or_default())
        } else {
            pause.max(self.longest_pause.mul_f64(PAUSE_DECAY))
        };
        had_stopped
    }

    /// Checks the silence. Returns whether a parameter has become stale since the last check.
    pub(super) fn check(&mut self, parameters: &Parameters, module: &str, now: Instant) -> bool {
        let Some(limit) = silence_max(parameters, module, self.longest_pause) else {
            return false;
        };

        let before = (self.has_stopped, self.recent.len());
        self.has_stopped |= self
            .value_at
            .is_some_and(|at| now.duration_since(at) > limit);
        self.recent.retain(|_, at| now.duration_since(*at) <= limit);
        self.has_stopped && before != (self.has_stopped, self.recent.len())
    }

    /// Returns whether neither the module's `value` nor this parameter is being updated.
    pub(super) fn is_stale(&self, name: &str) -> bool {
        self.has_stopped && !self.recent.contains_key(name)
    }
}

/// Marks a good reading as stale.
pub(super) fn stale(reading: Reading, cause: &str) -> Reading {
    let quality = Quality::Uncertain(UncertainReason::Stale);
    let message = cause.to_owned();
    match reading {
        Reading::Value(value) | Reading::Timestamped(value, _) => Reading::Degraded {
            value: Some(value),
            quality,
            message,
            keeps_last_good: false,
        },
        other => variable::uncertain(other, message),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::secop::message::Message;
    use serde_json::json;

    /// Returns a node whose module `m` is polled every second, with these first reports at its
    /// time 1000.
    fn node(reports: &[&str]) -> Parameters {
        let number = json!({ "datainfo": { "type": "double" } });
        let module =
            json!({ "pollinterval": 1.0, "accessibles": { "value": number, "power": number } });
        let mut parameters = Parameters::new(json!({ "modules": { "m": module } }));
        parameters.store_clock(r#"[null, {"t": 1000}]"#);
        for report in reports {
            assert!(parameters.store(&Message::parse(report.as_bytes()).unwrap()));
        }
        parameters
    }

    /// Returns the seconds at which a parameter becomes stale. `updated` gives the parameter that
    /// is updated in each second.
    fn stops(
        reports: &[&str],
        name: &str,
        updated: impl Fn(u64) -> Option<&'static str>,
    ) -> Vec<u64> {
        let parameters = node(reports);
        let start = Instant::now();
        let mut polling = Polling::default();
        let mut was_stale = false;
        polling.record_connection(&parameters, "m", start);
        let step = |second: &u64| {
            let now = start + Duration::from_secs(*second);
            if let Some(updated) = updated(*second) {
                polling.record_update(&parameters, ("m", updated), now);
            }
            let is_announced = polling.check(&parameters, "m", now) || *second == 0;
            let is_stale = polling.is_stale(name);
            !std::mem::replace(&mut was_stale, is_stale) && is_stale && is_announced
        };
        (0..1_000).filter(step).collect()
    }

    fn value_stops(is_updated: impl Fn(u64) -> bool) -> Vec<u64> {
        stops(&["update m:value [1]"], "value", |second| {
            is_updated(second).then_some("value")
        })
    }

    #[test]
    fn each_end_of_regular_updates_is_detected() {
        assert_eq!(
            value_stops(|second| second <= 20 || (500..=600).contains(&second)),
            [36, 616]
        );
        assert_eq!(
            value_stops(|second| second <= 100 && second.is_multiple_of(4)),
            [131],
            "the polls are slower than configured"
        );
    }

    #[test]
    fn hang_before_regular_updates_is_detected() {
        assert_eq!(value_stops(|_| false), [16]);
        assert_eq!(value_stops(|second| second <= 2), [18]);
    }

    #[test]
    fn silence_before_the_connection_counts_by_the_clock_of_the_node() {
        assert_eq!(
            stops(&[r#"update m:value [1, {"t": 990}]"#], "value", |_| None),
            [6]
        );
        assert_eq!(
            stops(&[r#"update m:value [1, {"t": 5}]"#], "value", |_| None),
            [0]
        );
    }

    #[test]
    fn limit_grows_for_a_node_that_repeats_unchanged_values_rarely() {
        assert_eq!(value_stops(|second| second.is_multiple_of(30)), [16, 51]);
    }

    #[test]
    fn other_parameter_is_stale_only_without_updates_of_its_own() {
        assert_eq!(
            stops(&["update m:value [1]"], "power", |second| (second <= 100)
                .then_some("power")),
            [116]
        );
        assert!(stops(&["update m:value [1]"], "power", |_| Some("value")).is_empty());
    }

    #[test]
    fn module_that_has_never_had_a_value_is_not_watched() {
        assert!(
            stops(
                &[r#"error_update m:value ["ConfigError", "not initialized", {}]"#],
                "power",
                |_| None
            )
            .is_empty()
        );
    }
}
