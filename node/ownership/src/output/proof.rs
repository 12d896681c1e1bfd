//! Collects a device's own statements about a forced move. They must meet the same conditions as
//! for a verified setpoint.

use super::{Facts, OutputSpec};
use crate::Moment;
use crate::arrival::{Arrival, Motion, START_DELAY_MAX};
use crate::safe_write::shown_value;
use std::time::Duration;

/// How often the evidence is read while polls cannot replace that. It is the default poll interval.
const READ_INTERVAL: Duration = Duration::from_millis(500);
/// The same after a failed read of a bus that does not poll, because that may have restarted the
/// driver. It is the longest backoff of a bus.
const READ_INTERVAL_FAILING: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Proof {
    arrival: Arrival,
    motion: Motion,
    /// When the safe value was last sent.
    pub(super) sent_at: Option<Moment>,
    /// Whether that write has not been read back yet.
    pub(super) needs_read: bool,
    /// Whether the last read has succeeded; `None` before the first.
    pub(super) was_read: Option<bool>,
    /// Whether the output has shown another value since the last read.
    pub(super) is_outdated: bool,
    next_read: Moment,
}

impl Proof {
    pub(super) fn handle_sent(&mut self, now: Moment) {
        self.sent_at = Some(now);
        self.needs_read = true;
    }

    pub(super) fn handle_evidence(&mut self, motion: Motion, is_ok: bool, facts: &Facts) {
        if self.needs_read {
            self.arrival = Arrival::default();
        }

        // Without a write, no move is about to start.
        let elapsed = self
            .sent_at
            .map_or(START_DELAY_MAX, |at| facts.now.saturating_since(at));
        self.arrival.handle(motion.clone(), elapsed);
        self.motion = motion;

        self.needs_read = false;
        self.is_outdated = false;
        self.was_read = Some(is_ok);

        let interval = if is_ok || facts.is_polled {
            READ_INTERVAL
        } else {
            READ_INTERVAL_FAILING
        };
        self.next_read = facts.now.saturating_add(interval);
    }

    /// Returns whether the device has been asked since the forcing began and since the last write,
    /// and has no objection. A reading from before a trip does not show that the output is safe.
    pub(super) fn is_complete(&self, spec: &OutputSpec) -> bool {
        let may_start_late = spec.is_own_readback() && !spec.confirms_final_value;
        let start_delay = if may_start_late {
            START_DELAY_MAX
        } else {
            Duration::ZERO
        };
        let is_current = self.was_read.is_some() && !self.needs_read && !self.is_outdated;
        is_current && self.arrival.objection(start_delay).is_none()
    }

    /// `is_elsewhere` means that the output shows another value, so that there is nothing to prove.
    pub(super) fn is_read_due(&self, spec: &OutputSpec, facts: &Facts, is_elsewhere: bool) -> bool {
        // Polls lack the driver's statement, so they do not make up for a failed read.
        let is_open = !self.is_complete(spec) || self.was_read == Some(false);

        // Polls show when a device recovers. Until then, a read would only delay other devices.
        let readback = facts.readings.readback.as_ref();
        let is_absent = facts.readings.is_offline
            || readback.is_some_and(|sample| shown_value(sample).is_none());
        let is_useful = !facts.is_polled || (is_open && !is_absent && !is_elsewhere);

        self.needs_read || (is_useful && facts.now >= self.next_read)
    }

    /// Returns whether the device will not arrive without another write.
    pub(super) fn has_failed(&self) -> bool {
        matches!(
            self.motion,
            Motion::Short(_) | Motion::Faulty(_) | Motion::Interrupted { .. }
        )
    }

    /// Returns the device's objection. It has no readings, because each new text costs a log entry.
    pub(super) fn doubt(&self) -> Option<&str> {
        match &self.motion {
            Motion::Unreported | Motion::AtRest => None,
            Motion::Moving(_) => Some("its move has not ended"),
            Motion::Short(_) => Some("it is at rest at another value"),
            Motion::Unreadable(_) => Some("the end of its move cannot be read"),
            Motion::Faulty(reason) | Motion::Interrupted { reason, .. } => Some(reason),
        }
    }
}
