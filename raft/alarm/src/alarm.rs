//! The stored facts about one alarm.

use crate::{Causes, Chatter, Overrides, Rules, State};
use labkeeper_model::message::catalog;
use labkeeper_model::site::Priority;
use labkeeper_model::{Message, Name, Timestamp, Value, legacy_text};
use std::collections::BTreeSet;

/// Maximum number of comments that are stored with an alarm. This is enough for one shift. Older
/// comments remain in the alarm journal.
pub const COMMENTS_MAX: usize = 5;

/// The complete state of one alarm.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Alarm {
    /// The state of the process condition.
    pub condition: Condition,
    /// Whether an operator has acknowledged the occurrence.
    pub ack: Ack,
    /// Whether the condition has ended and the alarm stays until an operator resets it.
    pub latched: bool,
    /// The reasons why the alarm is not announced.
    pub overrides: Overrides,
    /// Whether an override has withheld the latest announcement. From feature level 5 on.
    pub withheld: bool,
    /// Number of the newest occurrence; 0 before the first.
    pub occurrence: u64,
    /// When the newest occurrence began.
    pub raised: Timestamp,
    /// The highest severity that was reported in that occurrence.
    pub max_severity: u8,
    /// Whether the alarm's inputs can be trusted.
    pub quality: Quality,
    /// The priority from the rules that were last applied.
    pub priority: Priority,
    /// The value from the latest report that had one.
    pub value: Option<Value>,
    /// The text of an alarm that the state machine raises itself. It is empty for an alarm that a
    /// segment's owner reports.
    pub text: Message,
    /// The causes of a system alarm, from feature level 5 on.
    pub causes: Causes,
    /// The segments that the subject has had since the alarm last became active. It is empty if
    /// the id names the segment. From feature level 5 on.
    pub segments: BTreeSet<Name>,
    /// The latest comments, oldest first.
    pub comments: Vec<Comment>,
    /// Tracks how often the alarm is raised and cleared.
    pub chatter: Chatter,
    /// When the shown state last changed.
    pub since: Timestamp,
    /// When the next timer is due; `None` if no timer is set.
    pub due: Option<Timestamp>,
    /// The time of an owner's latest report, by that owner's clock. A report that is not later is a
    /// duplicate.
    pub last_report_at: Timestamp,
}

/// The state of the process condition. Times are in site time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    /// The condition is absent.
    #[default]
    Normal,
    /// The condition is present, but the on-delay has not passed.
    OnDelay {
        since: Timestamp,
        /// The latest reported severity.
        severity: u8,
    },
    /// The condition is present.
    Active {
        since: Timestamp,
        /// The latest reported severity.
        severity: u8,
    },
    /// The condition has ended, but the off-delay has not passed.
    OffDelay {
        since: Timestamp,
        /// The last severity that was reported while the condition was present.
        severity: u8,
    },
}

impl Condition {
    /// Returns whether the condition is shown as active.
    pub const fn is_active(self) -> bool {
        matches!(self, Self::Active { .. } | Self::OffDelay { .. })
    }

    /// Returns the severity that stays in effect while a delay runs. It is 0 during an on-delay.
    pub const fn severity_before_delay(self) -> Option<u8> {
        match self {
            Self::OnDelay { .. } => Some(0),
            Self::OffDelay { severity, .. } => Some(severity),
            Self::Normal | Self::Active { .. } => None,
        }
    }
}

/// Whether the current occurrence is acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ack {
    /// An acknowledgement is needed.
    Unacked,
    /// An operator has acknowledged the occurrence, or no acknowledgement is needed.
    Acked {
        at: Timestamp,
        /// The operator; empty if no acknowledgement was needed.
        by: String,
    },
}

impl Default for Ack {
    fn default() -> Self {
        Self::Acked {
            at: Timestamp(0),
            by: String::new(),
        }
    }
}

/// Whether the inputs of an alarm can be trusted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Quality {
    #[default]
    Good,
    /// The inputs cannot be trusted. The condition keeps its last state.
    Bad { cause: Message, since: Timestamp },
}

impl Quality {
    /// Returns whether an owner has found the inputs unusable. A time without an owner says nothing
    /// about them.
    pub fn is_bad_at_owner(&self) -> bool {
        let Self::Bad { cause, .. } = self else {
            return false;
        };
        legacy_text::arguments(cause, &catalog::segment_has_no_owner).is_none()
    }
}

/// An operator's comment on an alarm.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Comment {
    pub time: Timestamp,
    /// The occurrence that the comment refers to.
    pub occurrence: u64,
    /// The author.
    pub by: String,
    pub text: String,
}

/// The state that the owner last reported, as derived from the alarm. An owner reports only
/// differences from this state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReportedState {
    /// The severity, if the condition is present.
    pub active: Option<u8>,
    /// Whether the inputs are bad.
    pub bad: bool,
    /// Whether the suppression rule is true.
    pub suppressed: bool,
}

impl Alarm {
    /// Creates an alarm that has never been raised.
    pub fn new(priority: Priority) -> Self {
        Self {
            priority,
            ..Self::default()
        }
    }

    /// Returns the state that is shown: the first variant of [`State`] that applies.
    pub fn state(&self) -> State {
        State::of(self)
    }

    /// Returns whether the alarm is announced to operators: it is not overridden, and its priority
    /// is not diagnostic (alarm journal only).
    pub fn is_shown(&self) -> bool {
        !self.overrides.any() && self.priority != Priority::Diagnostic
    }

    /// Returns whether the alarm is completely normal, so that only its counters are left to store.
    pub fn is_idle(&self) -> bool {
        let is_normal = self.state() == State::Normal
            && self.condition == Condition::Normal
            && self.quality == Quality::Good;
        is_normal
            && self.chatter.episode.is_none()
            && self.overrides.out_of_service_request.is_none()
    }

    /// Returns the state that the owner last reported.
    pub fn reported(&self) -> ReportedState {
        let active = match (&self.chatter.episode, self.condition) {
            (Some(episode), _) => episode.active.then_some(episode.severity),
            (None, Condition::OnDelay { severity, .. } | Condition::Active { severity, .. }) => {
                Some(severity)
            }
            (None, Condition::Normal | Condition::OffDelay { .. }) => None,
        };

        ReportedState {
            active,
            bad: self.quality != Quality::Good,
            suppressed: self.overrides.rule,
        }
    }

    /// Returns the highest severity whose recurrence an owner may leave to a summary, or 0 if it
    /// must report each one.
    pub fn merged_severity(&self) -> u8 {
        let awaits_operator = self.condition.is_active() && !self.is_seen();
        if awaits_operator || self.chatter.episode.is_some() {
            self.max_severity
        } else {
            0
        }
    }

    /// Returns whether the occurrence has been acknowledged. A diagnostic alarm only appears so.
    pub(crate) fn is_seen(&self) -> bool {
        self.ack != Ack::Unacked && self.priority != Priority::Diagnostic
    }

    /// Updates the priority and the next deadline from rules that may have changed.
    pub fn apply_rules(&mut self, rules: &Rules) {
        self.priority = rules.priority;
        self.due = self.timers(rules).map(|(at, _)| at).min();
    }
}
