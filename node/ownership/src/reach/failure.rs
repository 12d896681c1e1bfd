//! A node's memory of having lost its instruments as the owner.
//!
//! A check does not show every fault, so a standby can get a segment and then fail too. It must not
//! offer itself again without a reason, or a device that is switched off would make its segment
//! move forever. These reasons end the memory:
//!
//! | reason | conclusion |
//! |---|---|
//! | a lost instrument gives a better answer | the path was repaired |
//! | a node that failed in the same outage now works | the fault was at the device |
//! | a later owner has worked, and now fails | this is a new outage |
//! | all nodes have failed, and this one was the first | it is the most likely to reach the device when that is switched on |
//!
//! The memory is not stored, so a restart also ends it.

use super::{Answer, Answers, CONFIRM_AFTER};
use crate::Moment;
use labkeeper_machine::ReachView;
use labkeeper_model::{Name, NodeId};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug)]
pub(super) struct Failure {
    /// The lost instruments, each with its answer at that time.
    lost: BTreeMap<Name, Option<Answer>>,
    /// Whether this node was the first owner to fail in this outage.
    was_first: bool,
    /// The nodes that have had poor reach in this outage.
    failed_nodes: BTreeSet<NodeId>,
    /// Since when the owner has had a report of good reach. Below feature level 4, a program's
    /// start can briefly cause such a report.
    confirmed_since: Option<Moment>,
    has_successor_worked: bool,
}

impl Failure {
    pub(super) fn new(
        lost: BTreeMap<Name, Option<Answer>>,
        view: &ReachView,
        was_first: bool,
    ) -> Self {
        Self {
            lost,
            was_first,
            failed_nodes: view.poor_nodes.clone(),
            confirmed_since: None,
            has_successor_worked: false,
        }
    }

    /// Returns whether the instrument must count as lost whatever its answer.
    pub(super) fn includes(&self, instrument: &Name) -> bool {
        self.lost.contains_key(instrument)
    }

    pub(super) fn is_repaired(&self, answers: &Answers) -> bool {
        self.lost
            .iter()
            .any(|(name, before)| answers.get(name) > before.as_ref())
    }

    /// Follows the later owners, and returns whether their results justify another attempt.
    pub(super) fn is_outdated(&mut self, view: &ReachView, now: Moment) -> bool {
        if self.has_successor_worked {
            return view.is_owner_poor();
        }

        self.failed_nodes.extend(&view.poor_nodes);
        self.confirmed_since = view
            .is_owner_confirmed
            .then(|| self.confirmed_since.unwrap_or(now));
        self.has_successor_worked = self
            .confirmed_since
            .is_some_and(|since| now.saturating_since(since) >= CONFIRM_AFTER);

        let has_device_recovered = self.has_successor_worked
            && view
                .owner
                .is_some_and(|owner| self.failed_nodes.contains(&owner));
        has_device_recovered || (self.was_first && view.have_all_failed)
    }
}
