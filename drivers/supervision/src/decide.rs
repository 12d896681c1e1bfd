//! The restart policy, which chooses the supervisor's reaction to a child's exit. Does no I/O.
//!
//! | child | returned normally | failed, panicked, hung or was not ready in time |
//! |---|---|---|
//! | permanent | restart | restart |
//! | transient | stays stopped | restart |
//! | temporary | removed from the tree | removed from the tree |
//!
//! Within the restart limit, a restart affects only the child (one for one), the child and all
//! later children (rest for one), or all children (one for all). The affected children are stopped
//! in reverse order and then started in order. Beyond the limit, either the child is quarantined
//! and its dependents stay stopped, or the supervisor gives up and the failure escalates to its
//! parent.
//!
//! This module does not track tasks, time or restart counts. It asks the caller whether one more
//! restart is within the limit.

use crate::spec::{OnGiveUp, Restart, Strategy};

/// The children that a restart or a quarantine affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Only the child.
    One,
    /// The child and all later children.
    Rest,
    /// All children of the supervisor.
    All,
}

impl Strategy {
    /// Returns the children that are affected when one child exits.
    pub const fn scope(self) -> Scope {
        match self {
            Self::OneForOne => Scope::One,
            Self::RestForOne => Scope::Rest,
            Self::OneForAll => Scope::All,
        }
    }
}

/// The action to take after a child exits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The child stays stopped. Its siblings keep running.
    Leave,
    /// The child is removed from the tree. Its siblings keep running.
    Forget,
    /// Stop the affected children in reverse order, then start them in order.
    Restart(Scope),
    /// Stop the affected children in reverse order. They stay stopped until a user releases the
    /// child.
    Quarantine(Scope),
    /// Stop all children in reverse order, and report a failure to the parent supervisor.
    Escalate,
}

/// Decides what happens after a child exited without being asked to stop. `abnormal` means that it
/// did not return normally.
///
/// `within_limit` is called once if a restart is needed, and not otherwise, so it may count the
/// restart.
pub fn decide(
    strategy: Strategy,
    restart: Restart,
    on_give_up: OnGiveUp,
    abnormal: bool,
    within_limit: impl FnOnce() -> bool,
) -> Verdict {
    match restart {
        Restart::Temporary => Verdict::Forget,
        Restart::Transient if !abnormal => Verdict::Leave,
        Restart::Permanent | Restart::Transient => match (within_limit(), on_give_up) {
            (true, _) => Verdict::Restart(strategy.scope()),
            (false, OnGiveUp::Escalate) => Verdict::Escalate,
            (false, OnGiveUp::Quarantine) => Verdict::Quarantine(strategy.scope()),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verdict_for_every_strategy_and_restart_type() {
        use {OnGiveUp::*, Restart::*, Strategy::*};
        let cases = [
            (OneForOne, Scope::One),
            (RestForOne, Scope::Rest),
            (OneForAll, Scope::All),
        ];
        for (strategy, scope) in cases {
            for abnormal in [false, true] {
                let verdict = |restart, on_give_up, within: bool| {
                    decide(strategy, restart, on_give_up, abnormal, || within)
                };
                assert_eq!(verdict(Permanent, Escalate, true), Verdict::Restart(scope));
                assert_eq!(verdict(Permanent, Escalate, false), Verdict::Escalate);
                assert_eq!(
                    verdict(Permanent, Quarantine, false),
                    Verdict::Quarantine(scope)
                );
                let transient = if abnormal {
                    Verdict::Restart(scope)
                } else {
                    Verdict::Leave
                };
                assert_eq!(verdict(Transient, Escalate, true), transient);
                let transient = if abnormal {
                    Verdict::Escalate
                } else {
                    Verdict::Leave
                };
                assert_eq!(verdict(Transient, Escalate, false), transient);
                assert_eq!(verdict(Temporary, Escalate, false), Verdict::Forget);
            }
        }
    }

    #[test]
    fn child_that_stays_stopped_does_not_count_as_a_restart() {
        let must_not_be_called = || panic!("no restart is needed");
        assert_eq!(
            decide(
                Strategy::OneForAll,
                Restart::Temporary,
                OnGiveUp::Escalate,
                true,
                must_not_be_called
            ),
            Verdict::Forget
        );
        assert_eq!(
            decide(
                Strategy::OneForAll,
                Restart::Transient,
                OnGiveUp::Escalate,
                false,
                must_not_be_called
            ),
            Verdict::Leave
        );
    }
}
