//! The report that a device's owner sends about an alarm's condition. Alarm detection, the log and
//! the alarm state machine share this type.

use crate::{Message, Value};
use std::time::Duration;

/// A report about an alarm's condition. Reports are idempotent.
#[derive(Clone, Debug, PartialEq)]
pub enum AlarmReport {
    /// The condition is true.
    Active {
        /// The severity is 1 beyond an inner limit and for conditions with a single severity. It is
        /// 2 beyond an outer limit.
        severity: u8,
        /// The reading that triggered the report, if any.
        value: Option<Value>,
    },
    /// The condition has ended, and the value has left the deadband.
    Clear {
        /// The reading that triggered the report, if any.
        value: Option<Value>,
    },
    /// The last reported change has lasted for its on-delay or off-delay, by the owner's monotonic
    /// clock. From feature level 5 on.
    DelayPassed,
    /// The on-delay had already run for this long when its start was reported. From feature level
    /// 5 on.
    DelayElapsed { ms: u64 },
    /// The condition cannot be evaluated. The alarm keeps its previous state.
    Bad { cause: Message },
    /// The condition can be evaluated again.
    Good,
    /// Whether the alarm's suppression condition is true (suppressed by design).
    Suppressed(bool),
    /// The condition changes too often to report each change. A chattering condition counts as
    /// active.
    Chattering {
        /// The number of activations since the last report.
        cycles: u32,
        /// Whether the condition was true at any time since the last report.
        active: bool,
        /// The highest severity in that time, or 0 if the condition was never true.
        severity: u8,
        /// The latest reading.
        value: Option<Value>,
    },
}

impl AlarmReport {
    /// The longest time of bad quality that only pauses an on-delay. A longer one is announced as
    /// a fault of its own, and the device may have been off.
    pub const PAUSE_MAX: Duration = Duration::from_secs(60);
}
