//! The parts of an alarm's configuration that affect its life cycle.

use labkeeper_model::site::{AlarmClass, AlarmSpec, Priority};
use std::time::Duration;

/// Which recurrences of an alarm are merged with an earlier announcement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Merging {
    /// All quick cycles, even after an acknowledgement or an override. This is the rule below
    /// feature level 5.
    AllCycles,
    /// Quick cycles that are no worse than an announced, unacknowledged occurrence.
    Repeats,
    /// None. This is for an alarm that recurs only after a user's action.
    Never,
}

/// The rules that an alarm follows.
#[derive(Clone, Debug, PartialEq)]
pub struct Rules {
    pub priority: Priority,
    /// How long the condition must be present before the alarm is raised.
    pub on_delay: Duration,
    /// How long the condition must be absent before the alarm is cleared.
    pub off_delay: Duration,
    /// How long after an acknowledgement the alarm is announced again if it is still active.
    pub re_alarm: Option<Duration>,
    /// Whether the alarm stays until an operator resets it.
    pub latching: bool,
    /// Whether an acknowledgement needs a comment.
    pub needs_comment: bool,
    /// Whether the alarm may be shelved.
    pub shelvable: bool,
    /// The maximum shelving time.
    pub max_shelve: Duration,
    /// Whether two operators must agree to take the alarm out of service.
    pub two_person: bool,
    /// Whether the condition lasts until it is acknowledged. This is for one-time events that an
    /// operator must see.
    pub clears_on_ack: bool,
    pub merging: Merging,
}

impl Rules {
    /// Returns the rules of a tag's configured alarm with its class.
    pub fn of(spec: &AlarmSpec, class: &AlarmClass) -> Self {
        Self {
            priority: spec.priority,
            on_delay: spec.on_delay,
            off_delay: spec.off_delay,
            re_alarm: spec.re_alarm.filter(|after| !after.is_zero()),
            latching: class.latching,
            needs_comment: class.needs_comment,
            shelvable: class.shelvable && !class.highly_managed,
            max_shelve: class.max_shelve.min(AlarmClass::MAX_SHELVE_CAP),
            two_person: class.highly_managed,
            clears_on_ack: false,
            merging: Merging::AllCycles,
        }
    }

    /// Returns the rules of an alarm without a configuration: no delays, and the default class.
    pub fn plain(priority: Priority) -> Self {
        Self::of(
            &AlarmSpec {
                priority,
                ..AlarmSpec::default()
            },
            &AlarmClass::default(),
        )
    }
}
