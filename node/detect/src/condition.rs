//! The severity of an alarm's condition, and the condition as the replicated state has recorded it.

use labkeeper_model::Timestamp;

/// The severity of an inner limit (`hi`, `lo`), and of every condition that has only one severity.
pub const SEVERITY_INNER: u8 = 1;
/// The severity of an outer limit: `hihi`, `lolo`.
pub const SEVERITY_OUTER: u8 = 2;

/// Whether a condition holds. Ordered by severity.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConditionLevel {
    /// The condition does not hold.
    #[default]
    Clear,
    /// The condition holds with this severity.
    Active(u8),
}

impl ConditionLevel {
    /// The inverse of [`Self::severity`].
    pub const fn from_severity(severity: u8) -> Self {
        match severity {
            0 => Self::Clear,
            _ => Self::Active(severity),
        }
    }

    pub const fn is_active(self) -> bool {
        matches!(self, Self::Active(_))
    }

    /// Returns the severity, or 0 if the condition does not hold.
    pub const fn severity(self) -> u8 {
        match self {
            Self::Clear => 0,
            Self::Active(severity) => severity,
        }
    }
}

/// An alarm's condition as the replicated state has recorded it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecordedCondition {
    /// The last reported level.
    pub level: ConditionLevel,
    /// The level that is still in effect, while `level` waits for its delay.
    pub before_delay: Option<ConditionLevel>,
    /// The highest level that only repeats an unacknowledged occurrence.
    pub merges_up_to: ConditionLevel,
    /// Whether the condition was last reported as impossible to evaluate.
    pub is_bad: bool,
    /// Whether the alarm is suppressed by design.
    pub is_suppressed: bool,
    /// The timestamp of the last applied report. A report that is not later is a duplicate.
    pub reported_at: Timestamp,
}
