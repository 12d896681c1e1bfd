//! Tells the faults of a stalled node or an uncontrolled segment apart, so that a further one is
//! announced.

use super::{NodeHealth, checks};
use std::time::Duration;

/// How long a fault must last to count as a further one. While one fault begins or ends, it briefly
/// has the symptoms of others.
const FURTHER_AFTER: u32 = checks(Duration::from_secs(15));

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Cause {
    /// The node's connections or its lease fail.
    #[default]
    Connection,
    /// The node cannot follow the log.
    Blocked,
    /// The node follows the log, but reports a fault of its host.
    Host,
    /// The segment's tasks have failed.
    Tasks,
    /// The segment's owner reads none of its devices.
    Devices,
}

/// The kind of the most serious fault.
#[derive(Clone, Debug, Default)]
pub(super) struct StallCauses {
    current: Cause,
    elapsed_checks: u32,
}

impl StallCauses {
    /// Takes the status of a node that has a fault, if one has arrived.
    pub(super) fn check(&mut self, health: Option<&NodeHealth>) {
        let cause = match health {
            Some(health) if health.is_blocked => Cause::Blocked,
            Some(health) if health.stall.is_some() && !health.is_flapping => Cause::Host,
            _ => Cause::Connection,
        };
        self.observe(cause);
    }

    pub(super) fn observe(&mut self, cause: Cause) {
        if cause != self.current {
            self.current = cause;
            self.elapsed_checks = 0;
        }
        self.elapsed_checks = self.elapsed_checks.saturating_add(1);
    }

    /// Returns the key of the cause to add to the alarm.
    pub(super) fn key(&self, is_alarm_active: bool) -> Option<String> {
        if is_alarm_active && self.elapsed_checks < FURTHER_AFTER {
            return None;
        }

        let key = match self.current {
            Cause::Connection => "connection",
            Cause::Blocked => "blocked",
            Cause::Host => "host",
            Cause::Tasks => "tasks",
            Cause::Devices => "devices",
        };
        Some(key.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn further_fault_counts_once_it_has_lasted() {
        let mut causes = StallCauses::default();
        causes.check(None);
        assert_eq!(causes.key(false).as_deref(), Some("connection"));

        let blocked = NodeHealth {
            is_blocked: true,
            ..NodeHealth::default()
        };
        for _ in 0..FURTHER_AFTER {
            assert_eq!(causes.key(true), None);
            causes.check(Some(&blocked));
        }
        assert_eq!(causes.key(true).as_deref(), Some("blocked"));
    }
}
