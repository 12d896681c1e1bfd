//! The kinds of system alarms, whose ids have the form `system/KIND/SUBJECT`.
//!
//! `table.rs` declares each kind once. The state machine's rules, the reference page, and the
//! titles and remedies that users see all follow from it.

mod table;

pub use table::SystemAlarm;

use crate::site::Priority;
use crate::{AlarmId, Name};
use std::time::Duration;

/// The meaning of the last part of a system alarm's id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// The site has one alarm of the kind, and its id ends with this word.
    Fixed(&'static str),
    Node,
    /// `NODE.PUBLISHER`, or only the node if its publishers share one alarm.
    Publisher,
    Segment,
    Device,
    Program,
    Command,
    Preset,
    Route,
    Sink,
    Token,
}

/// The source of an alarm's condition. The state machine refuses reports from other sources.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RaisedBy {
    /// The state machine derives it from the state.
    Machine,
    /// A node reports it about itself.
    Node,
    /// The leader reports it. The log does not show who leads, so any node's report is accepted.
    Leader,
    /// The owner of the device's segment reports it, under its epoch.
    Owner,
}

/// The properties of one kind of system alarm.
#[derive(Clone, Copy, Debug)]
pub struct Declaration {
    /// The middle part of the id.
    pub name: &'static str,
    pub subject: Subject,
    pub raised_by: RaisedBy,
    pub priority: Priority,
    /// The first feature level that has the alarm.
    pub level: u32,
    /// A short sentence without a full stop. It is shown beside the subject.
    pub title: &'static str,
    /// The first steps for the person who gets the alarm, as plain text.
    pub remedy: &'static str,
    /// The condition, and then further advice, as paragraphs of Markdown for the reference page.
    pub comment: &'static str,
    pub options: Options,
}

/// The properties that most kinds leave at their default.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// How long the condition must hold before the alarm is raised.
    pub on_delay: Duration,
    /// The alarm reports an event, so it stays active until it is acknowledged.
    pub clears_on_ack: bool,
    /// The alarm describes the site's access control, so the read-only port hides it.
    pub is_confidential: bool,
}

impl SystemAlarm {
    /// Splits the id of a system alarm into its kind and its subject. Returns `None` for any other
    /// id, and for a kind that this version does not know.
    pub fn parse(id: &str) -> Option<(Self, &str)> {
        let (name, subject) = id.strip_prefix("system/")?.split_once('/')?;

        let accepts_subject = |kind: Self| match kind.subject() {
            Subject::Fixed(word) => word == subject,
            _ => true,
        };
        let mut kinds = Self::ALL.iter().copied();
        let kind = kinds.find(|kind| kind.name() == name && accepts_subject(*kind))?;

        Some((kind, subject))
    }

    /// Returns the id of the alarm about `subject`.
    pub fn id(self, subject: &Name) -> AlarmId {
        AlarmId::of_system(self.name(), subject.as_str())
    }

    /// Like [`Self::id`]. Returns `None` if `subject` is not a valid name.
    pub fn try_id(self, subject: &str) -> Option<AlarmId> {
        Some(self.id(&Name::new(subject).ok()?))
    }

    /// Returns the only id of a kind whose subject is [`Subject::Fixed`].
    pub fn site_id(self) -> AlarmId {
        let subject = match self.subject() {
            Subject::Fixed(word) => word,
            _ => "site",
        };

        AlarmId::of_system(self.name(), subject)
    }

    /// Returns the start of all ids of this kind, including the last slash.
    pub fn prefix(self) -> String {
        let kind = self.name();
        format!("system/{kind}/")
    }

    pub fn name(self) -> &'static str {
        self.declaration().name
    }

    pub fn subject(self) -> Subject {
        self.declaration().subject
    }

    pub fn raised_by(self) -> RaisedBy {
        self.declaration().raised_by
    }

    pub fn remedy(self) -> &'static str {
        self.declaration().remedy
    }

    pub fn priority(self) -> Priority {
        self.declaration().priority
    }
}
