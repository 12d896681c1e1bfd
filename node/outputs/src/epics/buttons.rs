//! Recognizes the release of a button, which writes 1 when it is pressed and 0 when it is released. Does no I/O.

use labkeeper_epics::name::Role;
use labkeeper_machine::Machine;
use labkeeper_model::site::{TagSpec, ValueType};
use labkeeper_model::{TagPath, Timestamp, Value};
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::Instant;

/// The longest time for which a button is held. It covers a client that waits for the completion of its press, for up to pyepics' 30 s.
const PRESS_MAX: Duration = Duration::from_secs(60);

/// The meaning of a put.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Meaning {
    Command,
    /// The release of a flag or a stop.
    Release,
    /// A 0 that runs nothing, although the client may expect that.
    Ignored,
    /// A 0 that is a command, unless another node has received its press.
    Unknown,
}

/// The time of the last put and whether it was a press, by its PV and its client.
#[derive(Default)]
pub(super) struct Buttons(HashMap<(String, String), (Instant, bool)>);

impl Buttons {
    /// Records a put, and returns its meaning.
    pub(super) fn put(&mut self, (pv, client): (&str, &str), role: Role, tag: &TagSpec, value: &Value, now: Instant) -> Meaning {
        if role != Role::Stop && !tag.is_trigger() {
            return Meaning::Command;
        }
        self.0.retain(|_, (put_at, _)| now.duration_since(*put_at) < PRESS_MAX);
        let number = if let Value::Bool(flag) = value { Some(f64::from(*flag)) } else { value.as_f64() };
        let was_pressed = self.0.insert((pv.to_owned(), client.to_owned()), (now, number == Some(1.0))).map(|(_, is_press)| is_press);
        let is_flag = role == Role::Stop || tag.value_type == ValueType::Bool;
        match (number == Some(0.0), was_pressed, is_flag) {
            (false, ..) | (true, Some(false), false) => Meaning::Command,
            (true, Some(true), true) => Meaning::Release,
            (true, None, false) => Meaning::Unknown,
            _ => Meaning::Ignored,
        }
    }
}

/// Returns whether a client's last command for an action is a recent press. A put's `reason` identifies its client at every node.
pub(super) fn is_press_committed(machine: &Machine, tag: &TagPath, reason: &str, now: Timestamp) -> bool {
    let mut recent =
        machine.recent_actions().take_while(|action| action.steps.first().is_some_and(|(_, at)| now.saturating_since(*at) < PRESS_MAX));
    recent.find(|action| action.tag == *tag && action.reason == reason).is_some_and(|action| action.requested.as_f64() == Some(1.0))
}

#[cfg(test)]
mod tests {
    use super::Meaning::{Command, Ignored, Release, Unknown};
    use super::*;
    use labkeeper_model::site::{ActionSpec, Labels};

    /// Each put has its client, its value and its time in seconds.
    fn meanings<const N: usize>(value_type: ValueType, needs_value: bool, puts: [(&str, i64, u64); N]) -> [Meaning; N] {
        let tag = TagSpec { value_type, action: Some(ActionSpec { needs_value, ..ActionSpec::default() }), ..TagSpec::default() };
        let (mut buttons, start) = (Buttons::default(), Instant::now());
        puts.map(|(client, value, s)| buttons.put(("pv", client), Role::Setpoint, &tag, &Value::I64(value), start + Duration::from_secs(s)))
    }

    #[test]
    fn release_runs_nothing_unless_the_action_needs_a_value() {
        let puts = [("a", 1, 0), ("a", 0, 1), ("a", 0, 2)];
        assert_eq!(meanings(ValueType::Bool, false, puts), [Command, Release, Ignored]);
        assert_eq!(meanings(ValueType::U16, false, puts), [Command, Ignored, Command]);
        assert_eq!(meanings(ValueType::U16, true, puts), [Command; 3]);
        assert_eq!(meanings(ValueType::Bool, true, puts), [Command; 3]);
    }

    #[test]
    fn labelled_or_safe_zero_is_no_release() {
        let tag = || TagSpec { value_type: ValueType::U16, action: Some(ActionSpec::default()), ..TagSpec::default() };
        assert!(!TagSpec { labels: Labels([(0, "close".to_owned())].into()), ..tag() }.is_trigger());
        assert!(!TagSpec { safe: Some(Value::U64(0)), ..tag() }.is_trigger());
    }

    #[test]
    fn log_decides_about_a_zero_that_is_late_or_from_another_client() {
        assert_eq!(meanings(ValueType::U16, false, [("a", 1, 0), ("b", 0, 1), ("a", 0, 60)]), [Command, Unknown, Unknown]);
    }
}
