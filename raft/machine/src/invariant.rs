//! The numbered invariants of the state machine. The code, the simulations and the messages for
//! operators use the same numbers.
//!
//! A violation is a bug in this crate. A debug build (tests, simulations) panics where it detects
//! one. In a release build a panic would recur at every restart on every replica, so violations are
//! counted and the first one is kept. The node reports them as a metric and as bad health until the
//! process ends.
//!
//! Each state transition is checked where it is made, at the cost of one comparison.
//! [`Machine::violations`] checks a whole state, for tests, simulations and restored snapshots.
//!
//! [`Machine::violations`]: crate::Machine::violations

use labkeeper_model::LogIndex;
use std::fmt;

/// A rule that holds in every state, or for every transition between two states.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Invariant {
    TimeForward = 1,
    EpochGrows = 2,
    OwnerReaches = 3,
    NodesUnique = 4,
    RevisionGrows = 5,
    OneOutstanding = 6,
    SetpointFollows = 7,
    LifecycleForward = 8,
    IndexesAgree = 9,
    MemoryBounded = 10,
    AuditGapless = 11,
    SetpointConfigured = 12,
    OwnerAlive = 13,
    SessionsGrow = 14,
    SuccessorFits = 15,
    NothingUnowned = 16,
    RecordsConfigured = 17,
    AuditChained = 18,
}

impl Invariant {
    /// Every invariant with its statement.
    pub const TABLE: &'static [(Self, &'static str)] = &[
        (
            Self::TimeForward,
            "the applied index never goes back, and the time only by a correction",
        ),
        (
            Self::EpochGrows,
            "a segment's epoch grows at each change of its owner and never shrinks",
        ),
        (
            Self::OwnerReaches,
            "a new owner is a node of the site that reaches the segment",
        ),
        (
            Self::NodesUnique,
            "no two nodes have the same name or instance, and no number exceeds the applied index",
        ),
        (
            Self::RevisionGrows,
            "a setpoint's revision grows by one at each change",
        ),
        (
            Self::OneOutstanding,
            "an outstanding command is the one that set its tag's setpoint: at most one per tag",
        ),
        (
            Self::SetpointFollows,
            "a setpoint has the value, revision and state of the stored command that set it",
        ),
        (
            Self::LifecycleForward,
            "a command's states only go forward, its times never back, and it ends at most once",
        ),
        (
            Self::IndexesAgree,
            "the indexes of commands and alarms by log index, id, deadline, segment and age agree with their records",
        ),
        (
            Self::MemoryBounded,
            "stored commands and requests, audit entries, alarm journal rows and notifications stay within their limits",
        ),
        (
            Self::AuditGapless,
            "audit entries and rows of the alarm journal are numbered without gaps",
        ),
        (
            Self::SetpointConfigured,
            "only declared tags have setpoints",
        ),
        (
            Self::OwnerAlive,
            "a segment's owner has a session that is alive, the one under which the segment was granted",
        ),
        (
            Self::SessionsGrow,
            "a session's number is larger than any before, and an ended session has an end",
        ),
        (
            Self::SuccessorFits,
            "a successor is not the owner, is alive, is not drained and declares that it reaches the segment",
        ),
        (
            Self::NothingUnowned,
            "a segment of the site has an owner if any node that is alive and not drained declares that it reaches it",
        ),
        (
            Self::RecordsConfigured,
            "every record about a tag, device, segment, interlock, alarm or route refers to a configured one",
        ),
        (
            Self::AuditChained,
            "each audit entry has the hash over itself and all earlier entries",
        ),
    ];

    /// Returns the number that follows `INV-`.
    pub const fn number(self) -> u8 {
        self as u8
    }

    /// Returns the invariant as one sentence.
    pub fn statement(self) -> &'static str {
        Self::TABLE
            .iter()
            .find(|row| row.0 == self)
            .map_or("", |row| row.1)
    }
}

impl fmt::Display for Invariant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "INV-{}", self.number())
    }
}

/// One violation of an invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvariantViolation {
    pub invariant: Invariant,
    /// The values that violate the invariant.
    pub detail: String,
    /// The log entry at which the violation was detected.
    pub log_index: LogIndex,
}

impl fmt::Display for InvariantViolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} ({}) broken at entry {}: {}",
            self.invariant,
            self.invariant.statement(),
            self.log_index,
            self.detail
        )
    }
}

/// The violations that this replica has detected: their count, and the first one in full. Not part
/// of the replicated state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ViolationLog {
    pub count: u64,
    /// Only the first is kept, because later violations are often its consequences.
    pub first: Option<InvariantViolation>,
}

impl ViolationLog {
    /// Returns whether no violation was detected.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Does nothing if `holds` is true. Otherwise panics in a debug build, and records the
    /// violation in a release build.
    pub(crate) fn check(
        &mut self,
        holds: bool,
        invariant: Invariant,
        log_index: LogIndex,
        detail: impl FnOnce() -> String,
    ) {
        if !holds {
            let violation = InvariantViolation {
                invariant,
                detail: detail(),
                log_index,
            };
            debug_assert!(false, "{violation}");
            self.record(violation);
        }
    }

    /// Counts a violation, and keeps it if it is the first.
    pub(crate) fn record(&mut self, violation: InvariantViolation) {
        self.count = self.count.saturating_add(1);
        self.first.get_or_insert(violation);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_lists_every_invariant_once_and_in_order() {
        let numbers: Vec<u8> = Invariant::TABLE
            .iter()
            .map(|(invariant, _)| invariant.number())
            .collect();
        assert_eq!(numbers, (1..=18).collect::<Vec<u8>>());
        assert_eq!(
            Invariant::AuditGapless.statement(),
            "audit entries and rows of the alarm journal are numbered without gaps"
        );
    }

    #[test]
    fn first_violation_is_kept_and_all_are_counted() {
        let violation = |log_index| InvariantViolation {
            invariant: Invariant::EpochGrows,
            detail: "cryo".into(),
            log_index,
        };
        let mut log = ViolationLog::default();
        log.record(violation(7));
        log.record(violation(9));
        assert_eq!(
            (log.count, log.first.clone().map(|f| f.log_index)),
            (2, Some(7))
        );
        assert!(!log.is_empty());
    }

    #[test]
    #[should_panic(expected = "INV-2 (a segment's epoch grows")]
    #[cfg(debug_assertions)]
    fn violation_panics_in_a_debug_build() {
        ViolationLog::default().check(false, Invariant::EpochGrows, 1, || "cryo".into());
    }

    #[test]
    #[cfg(not(debug_assertions))]
    fn violation_is_recorded_without_panic_in_a_release_build() {
        let mut log = ViolationLog::default();
        log.check(true, Invariant::EpochGrows, 1, || "fine".into());
        assert!(log.is_empty());
        log.check(false, Invariant::EpochGrows, 2, || "cryo".into());
        assert_eq!(
            log.first
                .map(|violation| (violation.invariant, violation.log_index)),
            Some((Invariant::EpochGrows, 2))
        );
    }
}
