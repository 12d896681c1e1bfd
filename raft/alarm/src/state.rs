//! The single state that is shown for an alarm, derived from its stored fields.

use crate::{Ack, Alarm};
use labkeeper_model::text_arguments;
use std::fmt;

/// The state of an alarm: the first variant that applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    /// An operator has taken the alarm out of service.
    OutOfService,
    /// A suppression rule or a takeover suppresses the alarm.
    Suppressed,
    /// An operator has shelved the alarm for a limited time.
    Shelved,
    /// Active and not acknowledged.
    Unacknowledged,
    /// Active and acknowledged.
    Acknowledged,
    /// The condition has ended. The alarm is not acknowledged and needs a reset.
    LatchedUnacknowledged,
    /// The condition has ended. The alarm is acknowledged and needs a reset.
    Latched,
    /// The condition has ended, and the alarm is not acknowledged.
    Returned,
    /// Nothing needs attention.
    Normal,
}

impl State {
    /// Every state with its stable name and its letter (after Beckhoff's `E_MTP_AlarmState`).
    pub const TABLE: [(Self, &'static str, &'static str); 9] = [
        (Self::OutOfService, "out_of_service", "G"),
        (Self::Suppressed, "suppressed", "F"),
        (Self::Shelved, "shelved", "E"),
        (Self::Unacknowledged, "unacknowledged", "B"),
        (Self::Acknowledged, "acknowledged", "C"),
        (Self::LatchedUnacknowledged, "latched_unacknowledged", "B'"),
        (Self::Latched, "latched", "C'"),
        (Self::Returned, "returned", "D"),
        (Self::Normal, "normal", "A"),
    ];

    pub(crate) fn of(alarm: &Alarm) -> Self {
        let unacked = alarm.ack == Ack::Unacked;
        let overrides = &alarm.overrides;
        match () {
            () if overrides.out_of_service.is_some() => Self::OutOfService,
            () if overrides.is_suppressed() => Self::Suppressed,
            () if overrides.shelf.is_some() => Self::Shelved,
            () if alarm.condition.is_active() && unacked => Self::Unacknowledged,
            () if alarm.condition.is_active() => Self::Acknowledged,
            () if alarm.latched && unacked => Self::LatchedUnacknowledged,
            () if alarm.latched => Self::Latched,
            () if unacked => Self::Returned,
            () => Self::Normal,
        }
    }

    fn row(self) -> (Self, &'static str, &'static str) {
        // The last row is Normal, which is also the right fallback for a missing row.
        Self::TABLE
            .into_iter()
            .find(|row| row.0 == self)
            .unwrap_or(Self::TABLE[8])
    }

    /// Returns the stable name.
    pub fn as_str(self) -> &'static str {
        self.row().1
    }

    /// Returns the letter, A to G.
    pub fn letter(self) -> &'static str {
        self.row().2
    }

    /// Returns the state with this name.
    pub fn parse(name: &str) -> Option<Self> {
        Self::TABLE
            .iter()
            .find(|row| row.1 == name)
            .map(|row| row.0)
    }
}

text_arguments!(State);

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}
