//! The configuration of tag alarms and alarm classes.
//!
//! Alarm states and operator actions are part of the replicated state and are not defined here.

use super::check::alarm::{DELAY_MAX, RE_ALARM_MIN};
use super::keys::kinds::*;
use super::trigger;
use crate::{Name, TagPath, Value};
use std::time::Duration;

/// The condition on a tag's reading that raises an alarm.
#[derive(Clone, Debug, PartialEq)]
pub enum AlarmKind {
    /// The value is beyond a limit, in the tag's unit. At least one limit is configured. The outer
    /// limits are more severe.
    Levels(Levels),
    /// The value differs by more than `limit` from another tag, or from the tag's own setpoint.
    Deviation {
        /// The reference tag. `None` means the tag's own setpoint.
        from: Option<TagPath>,
        /// The largest difference that does not raise the alarm, in the tag's unit.
        limit: f64,
    },
    /// The value rises or falls faster than `per_s`.
    Rate {
        /// Units per second.
        per_s: f64,
        /// The window over which the change is measured.
        over: Duration,
    },
    /// The tag has exactly this value (a discrete state).
    Equals { value: Value },
    /// The value has changed. The alarm stays active for its off-delay.
    Changed,
    /// The reading still differs from the written value after the settling time.
    Discrepancy {
        /// The largest difference that does not raise the alarm, in the tag's unit.
        tolerance: f64,
        /// How long a difference is ignored after a write.
        settle: Duration,
    },
    /// The tag has not been read for the duration `after`.
    Stale { after: Duration },
    /// An expression over tags is true.
    Expression {
        /// The expression's text, which `labkeeper-expression` parses.
        source: String,
    },
}

impl AlarmKind {
    /// The alarm types of a site file. Each of the four single limits has its own keyword.
    pub const KEYWORDS: [&'static str; 12] = [
        "hihi",
        "hi",
        "lo",
        "lolo",
        "levels",
        "deviation",
        "rate",
        "equals",
        "changed",
        "discrepancy",
        "stale",
        "expression",
    ];

    /// Returns the alarm type in a site file. A single limit has its own keyword, and several
    /// limits are `levels`.
    pub const fn keyword(&self) -> &'static str {
        match self {
            Self::Levels(Levels {
                lolo: None,
                lo: None,
                hi: None,
                hihi: Some(_),
            }) => "hihi",
            Self::Levels(Levels {
                lolo: None,
                lo: None,
                hi: Some(_),
                hihi: None,
            }) => "hi",
            Self::Levels(Levels {
                lolo: None,
                lo: Some(_),
                hi: None,
                hihi: None,
            }) => "lo",
            Self::Levels(Levels {
                lolo: Some(_),
                lo: None,
                hi: None,
                hihi: None,
            }) => "lolo",
            Self::Levels(_) => "levels",
            Self::Deviation { .. } => "deviation",
            Self::Rate { .. } => "rate",
            Self::Equals { .. } => "equals",
            Self::Changed => "changed",
            Self::Discrepancy { .. } => "discrepancy",
            Self::Stale { .. } => "stale",
            Self::Expression { .. } => "expression",
        }
    }
}

keys! {
    /// Alarm limits in the tag's unit. The configured limits satisfy `lolo` <= `lo` < `hi` <=
    /// `hihi`.
    #[derive(Clone, Copy, Debug, PartialEq)]
    pub struct Levels in pub(super) LEVELS {
        /// The outer low limit of a `levels` alarm, at most `lo`.
        pub lolo: Option<f64> => "lolo": number(),
        /// The inner low limit of a `levels` alarm, below `hi`.
        pub lo: Option<f64> => "lo": number(),
        /// The inner high limit of a `levels` alarm.
        pub hi: Option<f64> => "hi": number(),
        /// The outer high limit of a `levels` alarm, at least `hi`.
        pub hihi: Option<f64> => "hihi": number(),
    }
}

/// How urgently an operator must respond to an alarm.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Priority {
    /// Act at once.
    Critical,
    /// Act soon.
    High,
    /// Act when you can.
    #[default]
    Medium,
    /// For information.
    Low,
    /// Only recorded in the alarm journal.
    Diagnostic,
}

impl Priority {
    /// All priorities with their keywords in a site file.
    pub const ALL: [(Self, &'static str); 5] = [
        (Self::Critical, "critical"),
        (Self::High, "high"),
        (Self::Medium, "medium"),
        (Self::Low, "low"),
        (Self::Diagnostic, "diagnostic"),
    ];

    /// Returns the keyword in a site file.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::High => "high",
            Self::Medium => "medium",
            Self::Low => "low",
            Self::Diagnostic => "diagnostic",
        }
    }
}

keys! {
    /// Instructions that an operator sees with an alarm.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Guidance in GUIDANCE {
        /// The action that the operator should take.
        pub action: String => "guidance": text(),
        /// The consequence of not acting.
        pub consequence: String => "consequence": text(),
        /// The time within which the operator must act.
        pub response_time: Option<Duration> => "response_time": duration(),
        /// The URL of a page with further help.
        pub link: String => "link": text(),
    }
}

keys! {
    /// The configuration of one alarm on a tag.
    #[derive(Clone, Debug, PartialEq)]
    pub struct AlarmSpec in pub ALARM {
        /// The last part of the alarm's name. It is unique within the tag.
        pub name: Name = Name::new("alarm").expect("a name") => "name": name().required("\"high\""),
        pub kind: AlarmKind = AlarmKind::Levels(Levels::default()) => "..": trigger::kind_of_alarm(),
        /// How urgently an operator must respond. A `diagnostic` alarm is only recorded in the
        /// journal.
        pub priority: Priority = Priority::Medium => "priority": keyword(&Priority::ALL).required("\"high\""),
        /// How far the value must return past a limit before the alarm clears. It is in the tag's
        /// unit, or in units per second for a rate. It applies to each limit separately.
        pub deadband: f64 => "deadband": number().not_negative().omitted_if_zero(),
        /// How long the condition must last before the alarm is raised. Use it to ignore brief
        /// conditions.
        pub on_delay: Duration => "on_delay": duration().at_most(DELAY_MAX),
        /// How long the condition must be absent before the alarm clears. Use it to keep brief
        /// conditions visible, and against chatter.
        pub off_delay: Duration => "off_delay": duration().at_most(DELAY_MAX),
        /// One of the [alarm classes](alarms.md#alarm-classes). Default: the default class
        pub class: Option<Name> => "class": name(),
        pub guidance: Guidance => "..": group(&GUIDANCE),
        /// The time after an acknowledgement at which an alarm that is still active is announced
        /// again. Default: never
        pub re_alarm: Option<Duration> => "re_alarm": duration().between(RE_ALARM_MIN, DELAY_MAX),
        /// The alarm is suppressed by design while this [expression](expressions.md) is true.
        /// Default: never
        pub suppress_when: Option<String> => "suppress_when": text(),
    }
}

keys! {
    /// Rules that several alarms share: how they may be overridden, and whether they latch.
    #[derive(Clone, Debug, PartialEq)]
    pub struct AlarmClass in pub CLASS {
        /// Free text.
        pub description: String => "description": text(),
        /// Whether the alarms can be shelved.
        pub shelvable: bool = true => "shelvable": flag(),
        /// The longest shelving time. It is limited so that the next day's operator sees the alarm.
        pub max_shelve: Duration = Self::MAX_SHELVE_DEFAULT => "max_shelve": duration().at_most(AlarmClass::MAX_SHELVE_CAP),
        /// Whether an acknowledgement needs a comment.
        pub needs_comment: bool => "needs_comment": flag(),
        /// Whether the alarms stay until an operator resets them.
        pub latching: bool => "latching": flag(),
        /// If true, the alarms cannot be shelved, and taking one out of service needs two users.
        pub highly_managed: bool => "highly_managed": flag(),
    }
}

impl AlarmClass {
    /// The default maximum shelving duration, which is one work shift.
    pub const MAX_SHELVE_DEFAULT: Duration = Duration::from_secs(8 * 3600);
    /// Upper limit for `max_shelve`, so that the next day's operators see the alarm.
    pub const MAX_SHELVE_CAP: Duration = Duration::from_secs(24 * 3600);
}
