//! The events that can change an alarm, their results, and the reasons for refusing an operator's
//! action.

use crate::State;
use labkeeper_model::message::Argument;
use labkeeper_model::{AlarmReport, Message, Timestamp, msg};
use std::fmt;
use std::time::Duration;

/// The actor and the reason of a change. The actor is empty if the change was automatic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attribution {
    pub actor: String,
    /// The reason or the comment.
    pub text: Message,
}

/// An event that may change an alarm.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// The owner reports on the condition.
    Report {
        /// When the condition was observed, by the owner's clock. A delay that had passed by then
        /// fires first.
        at: Timestamp,
        report: AlarmReport,
    },
    /// A system alarm has a cause that has not been announced.
    NewCause,
    /// Time has passed, and timers may be due.
    Due,
    /// A takeover of the alarm's segment has begun.
    TakeoverBegan {
        /// The time by which the new owner should have reached its devices.
        until: Timestamp,
    },
    /// The takeover of the alarm's segment is complete.
    TakeoverEnded,
    /// An operator acknowledges an occurrence.
    Acknowledge {
        occurrence: u64,
        /// The operator, and an optional comment.
        by: Attribution,
    },
    /// An operator shelves the alarm.
    Shelve {
        /// When the shelving ends. `None` means that it ends when the condition ends.
        until: Option<Timestamp>,
        by: Attribution,
    },
    /// An operator ends the shelving.
    Unshelve { by: Attribution },
    /// An operator takes the alarm out of service.
    OutOfService { by: Attribution },
    /// An operator returns the alarm to service.
    ReturnToService { by: Attribution },
    /// An operator resets the latch.
    Reset { by: Attribution },
    /// An operator adds a comment.
    Comment { by: Attribution },
}

/// The kind of a change, as the journal records it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Transition {
    Raised,
    Escalated,
    ReAlarm,
    Ack,
    Cleared,
    ClearedLatched,
    Reset,
    Shelved,
    Unshelved,
    UnshelvedAuto,
    Suppressed,
    Unsuppressed,
    OutOfServiceRequested,
    OutOfService,
    ReturnedToService,
    Quality,
    Chattering,
    Comment,
    Removed,
}

impl Transition {
    /// Every transition with its stable name.
    pub const ALL: [(Self, &'static str); 19] = [
        (Self::Raised, "RAISED"),
        (Self::Escalated, "ESCALATED"),
        (Self::ReAlarm, "REALARM"),
        (Self::Ack, "ACK"),
        (Self::Cleared, "CLEARED"),
        (Self::ClearedLatched, "CLEARED-LATCHED"),
        (Self::Reset, "RESET"),
        (Self::Shelved, "SHELVED"),
        (Self::Unshelved, "UNSHELVED"),
        (Self::UnshelvedAuto, "UNSHELVED-AUTO"),
        (Self::Suppressed, "SUPPRESSED"),
        (Self::Unsuppressed, "UNSUPPRESSED"),
        (Self::OutOfServiceRequested, "OOS-ASKED"),
        (Self::OutOfService, "OOS"),
        (Self::ReturnedToService, "RTS"),
        (Self::Quality, "QUALITY"),
        (Self::Chattering, "CHATTERING"),
        (Self::Comment, "COMMENT"),
        (Self::Removed, "REMOVED"),
    ];

    /// Returns the stable name.
    pub fn as_str(self) -> &'static str {
        Self::ALL
            .iter()
            .find(|row| row.0 == self)
            .map_or("", |row| row.1)
    }

    /// Returns the transition with this name.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|row| row.1 == name).map(|row| row.0)
    }
}

/// One row for the alarm journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JournalRow {
    pub transition: Transition,
    pub occurrence: u64,
    /// The state after the transition.
    pub state: State,
    /// Whether the change is to be announced to operators.
    pub announced: bool,
    pub by: Attribution,
}

/// The result of an event. It has no rows if the event changed nothing that the journal records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StepOutcome {
    /// The journal rows, in the order of the changes.
    pub rows: Vec<JournalRow>,
}

/// Why an operator's action was refused. The alarm is unchanged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The occurrence is not the current one.
    StaleOccurrence {
        /// The current occurrence; 0 if there has been none.
        current: u64,
    },
    /// The alarm's class requires a comment with an acknowledgement.
    CommentNeeded,
    /// The action requires a reason.
    ReasonNeeded,
    /// The alarm's class does not allow shelving.
    NotShelvable,
    /// The shelving would end too late, or in the past.
    ShelfTooLong {
        /// The maximum shelving time.
        max: Duration,
    },
    /// The alarm is suppressed or out of service, so shelving would have no effect.
    Overridden {
        /// Which of the two applies.
        state: State,
    },
    /// The condition is still present, so the latch cannot be reset.
    ResetWhileActive,
    /// The alarm must be acknowledged before it is reset.
    ResetUnacknowledged,
    /// A second operator must approve.
    SecondPersonNeeded,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_message().as_str())
    }
}

impl Argument for Refusal {
    fn to_message(&self) -> Message {
        match self {
            Self::StaleOccurrence { current: 0 } => msg!(alarm_never_occurred),
            Self::StaleOccurrence { current } => msg!(alarm_has_other_occurrence, current),
            Self::CommentNeeded => msg!(acknowledgement_needs_comment),
            Self::ReasonNeeded => msg!(reason_needed),
            Self::NotShelvable => msg!(alarm_not_shelvable),
            Self::ShelfTooLong { max } => msg!(shelving_too_long, max.as_secs()),
            Self::Overridden { state } => msg!(alarm_already_overridden, state),
            Self::ResetWhileActive => msg!(alarm_still_active),
            Self::ResetUnacknowledged => msg!(alarm_not_acknowledged),
            Self::SecondPersonNeeded => msg!(second_user_needed),
        }
    }
}
