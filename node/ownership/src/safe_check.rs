//! Decides whether an output that an interlock forces is confirmed safe, and when a doubt raises an
//! alarm. The module does no I/O, and the caller supplies the time.
//!
//! Only a good readback confirms a safe value. For an output without a readback, the device's
//! acknowledgement is the best evidence.

use crate::Moment;
use crate::safe_write::{OutputState, shown_value};
use labkeeper_model::{Quality, Sample, Value};
use std::time::Duration;

/// How long an output may be in doubt without an alarm. It covers the first three attempts to write
/// it.
pub(crate) const ALARM_AFTER: Duration = Duration::from_secs(3);
/// How long an output must stay confirmed. It covers two attempts, so a device that undoes each
/// write does not count as safe in between.
const SAFE_AFTER: Duration = Duration::from_secs(2);

/// Returns why an output is not confirmed safe, or `None` if it is. `is_acknowledged` means that
/// the device itself accepted the last write. The text has no readings, because each new text costs
/// a log entry.
pub fn doubt(
    safe: &Value,
    tolerance: f64,
    state: &OutputState,
    is_acknowledged: bool,
) -> Option<&'static str> {
    let differs =
        |sample: &Sample| shown_value(sample).is_some_and(|value| !value.within(safe, tolerance));

    match &state.readback {
        Some(readback) if readback.quality != Quality::Good || readback.value.is_none() => {
            Some("it has no good readback")
        }
        Some(readback) if differs(readback) => Some("its readback has another value"),
        _ if state.output.as_ref().is_some_and(differs) => Some("it is set to another value"),
        None if state.is_offline => Some("its device is offline"),
        None if !is_acknowledged => {
            Some("it has no readback, and its device has not acknowledged the write")
        }
        _ => None,
    }
}

/// The state of a forced output for its alarm.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Safety {
    Confirmed,
    /// It is seen to approach its safe value, which clears the alarm too.
    OnItsWay,
    /// It is too early to raise or to clear the alarm.
    Pending,
    /// Holds the cause.
    NotConfirmed(String),
}

/// Delays the alarm of one forced output.
#[derive(Clone, Debug, Default)]
pub struct SafeCheck {
    /// The times of the first and the latest doubt.
    doubted: Option<(Moment, Moment)>,
    cause: String,
}

impl SafeCheck {
    /// Handles the current doubt about the output, if there is one.
    pub fn handle(&mut self, doubt: Option<String>, now: Moment) -> Safety {
        if let Some(cause) = doubt {
            let first = self.doubted.map_or(now, |(first, _)| first);
            self.doubted = Some((first, now));
            self.cause = cause;
        }
        self.doubted = self
            .doubted
            .filter(|(_, latest)| now.saturating_since(*latest) < SAFE_AFTER);

        match self.doubted {
            None => Safety::Confirmed,
            Some((first, latest)) if latest.saturating_since(first) < ALARM_AFTER => {
                Safety::Pending
            }
            Some(_) => Safety::NotConfirmed(self.cause.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::{BadReason, Timestamp, UncertainReason};

    /// Each character is one second. In `doubts`, x is a doubt. In the result, ? is pending and !
    /// is an alarm.
    fn timeline(doubts: &str) -> String {
        let mut check = SafeCheck::default();
        let step = |(second, doubt): (u64, char)| match check.handle(
            (doubt == 'x').then(String::new),
            Moment(second * 1_000_000_000),
        ) {
            Safety::Confirmed | Safety::OnItsWay => '.',
            Safety::Pending => '?',
            Safety::NotConfirmed(_) => '!',
        };
        (0..).zip(doubts.chars()).map(step).collect()
    }

    #[test]
    fn lasting_or_recurring_doubt_raises_the_alarm() {
        assert_eq!(timeline(".xxx..x.."), ".????.??.");
        assert_eq!(timeline("xxxxx..."), "???!!!..");
        assert_eq!(timeline("x.x.x.x."), "????!!!!");
    }

    #[test]
    fn only_a_good_readback_confirms_an_output_that_has_one() {
        let sample = |value, quality| {
            Some(Sample {
                time: Timestamp(0),
                value: Some(Value::F64(value)),
                quality,
            })
        };
        let good = Quality::Good;
        let stale = Quality::Uncertain(UncertainReason::Stale);
        let bad = Quality::Bad(BadReason::Timeout);
        for (output, readback, is_acknowledged, is_confirmed) in [
            (sample(50.0, bad), sample(0.1, good), false, true),
            (sample(50.0, good), sample(0.0, good), true, false),
            (sample(0.0, good), sample(50.0, good), true, false),
            (sample(0.0, good), sample(0.0, stale), true, false),
            (sample(0.0, good), sample(0.0, bad), true, false),
            (None, None, true, true),
            (None, None, false, false),
        ] {
            let state = OutputState {
                output,
                readback,
                is_offline: false,
                needs_write: false,
            };
            assert_eq!(
                doubt(&Value::F64(0.0), 0.5, &state, is_acknowledged).is_none(),
                is_confirmed,
                "{state:?}"
            );
        }
    }
}
