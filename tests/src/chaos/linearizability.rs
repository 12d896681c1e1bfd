//! Checks that the responses to concurrent clients are linearizable (Herlihy and Wing, 1990): one
//! server that executes commands sequentially could have produced them. Uses the algorithm of Wing,
//! Gong and Lowe from `todc-utils`.
//!
//! ```text
//!   client 1  |--- set -----------> revision 1 |
//!   client 2       |- set if at 0 -> conflict -|   |--- set ---> revision 3 |     not linearizable: no set created revision 2
//! ```
//!
//! A tag's setpoint is modelled as a register with a revision. A set creates the next revision. A
//! set with an expected revision is rejected unless the register is at that revision. Tags are
//! independent, so each has its own history, which keeps the search short. This module does no I/O.

use std::collections::BTreeMap;
use std::sync::Mutex;
use todc_utils::linearizability::WGLChecker;
use todc_utils::linearizability::history::{Action, History};
use todc_utils::specifications::Specification;

/// One set request and its result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SetOperation {
    /// The revision that the request expected.
    pub expected: Option<u64>,
    /// The revision that the request created, or `None` if it was rejected because the tag was at a
    /// different revision.
    pub created: Option<u64>,
}

/// The sequential specification of a setpoint. Its state is the revision.
struct Setpoint;

impl Specification for Setpoint {
    type State = u64;
    type Operation = SetOperation;

    fn init() -> u64 {
        0
    }

    fn apply(set: &SetOperation, revision: &u64) -> (bool, u64) {
        let matches_expected = set.expected.is_none_or(|expected| expected == *revision);
        match set.created {
            Some(created) => (matches_expected && created == revision + 1, revision + 1),
            None => (!matches_expected, *revision),
        }
    }
}

/// The calls and responses for one tag, each with the number of its client.
type Actions = Vec<(usize, Action<SetOperation>)>;

/// The calls and responses of all clients, by tag, in the order in which they occurred.
#[derive(Debug, Default)]
pub struct Histories {
    tags: Mutex<BTreeMap<String, Actions>>,
}

impl Histories {
    /// Records the start of a request. Each client may have only one request in flight.
    ///
    /// # Panics
    /// Panics if another thread panicked while it held the lock.
    pub fn record_call(&self, tag: &str, client: usize, expected: Option<u64>) {
        self.push(
            tag,
            client,
            Action::Call(SetOperation {
                expected,
                created: None,
            }),
        );
    }

    /// Records the response to the client's pending request.
    ///
    /// # Panics
    /// Same as [`Histories::record_call`].
    pub fn record_response(&self, tag: &str, client: usize, set: SetOperation) {
        self.push(tag, client, Action::Response(set));
    }

    fn push(&self, tag: &str, client: usize, action: Action<SetOperation>) {
        let mut tags = self.tags.lock().expect("no client panicked");
        tags.entry(tag.to_owned())
            .or_default()
            .push((client, action));
    }

    /// Returns each tag whose history is not linearizable, together with that history. Every call
    /// must have a response.
    ///
    /// # Panics
    /// Same as [`Histories::record_call`]. Also panics if a call has no response.
    pub fn violations(&self) -> Vec<String> {
        let tags = self.tags.lock().expect("no client panicked");
        let invalid = tags.iter().filter(|(_, actions)| {
            !WGLChecker::<Setpoint>::is_linearizable(History::from_actions((*actions).clone()))
        });
        invalid
            .map(|(tag, actions)| format!("{tag}:\n{}", describe(actions)))
            .collect()
    }

    /// Returns the number of responses.
    ///
    /// # Panics
    /// Same as [`Histories::record_call`].
    pub fn len(&self) -> usize {
        let tags = self.tags.lock().expect("no client panicked");
        tags.values()
            .flatten()
            .filter(|(_, action)| matches!(action, Action::Response(_)))
            .count()
    }

    /// Returns whether there are no responses.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

fn describe(actions: &[(usize, Action<SetOperation>)]) -> String {
    let line = |(client, action): &(usize, Action<SetOperation>)| match action {
        Action::Call(set) => format!("  client {client} calls, expecting {:?}", set.expected),
        Action::Response(set) => format!("  client {client} receives {:?}", set.created),
    };
    actions.iter().map(line).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    const TAG: &str = "cryo/bank/s00";

    /// Records the sets sequentially, each from a different client.
    fn sequential(sets: &[SetOperation]) -> Histories {
        let histories = Histories::default();
        for (client, set) in sets.iter().enumerate() {
            histories.record_call(TAG, client, set.expected);
            histories.record_response(TAG, client, *set);
        }
        histories
    }

    fn set(expected: Option<u64>, created: Option<u64>) -> SetOperation {
        SetOperation { expected, created }
    }

    #[test]
    fn valid_sequential_history_is_linearizable() {
        let sets = [
            set(None, Some(1)),
            set(Some(0), None),
            set(Some(1), Some(2)),
            set(None, Some(3)),
        ];
        let histories = sequential(&sets);
        assert_eq!((histories.violations(), histories.len()), (vec![], 4));
    }

    #[test]
    fn concurrent_responses_may_arrive_in_any_order() {
        let histories = Histories::default();
        (0..3).for_each(|client| histories.record_call(TAG, client, None));
        for (client, created) in [(0, 3), (1, 1), (2, 2)] {
            histories.record_response(TAG, client, set(None, Some(created)));
        }
        assert_eq!(histories.violations(), Vec::<String>::new());
    }

    #[test]
    fn skipped_revision_is_a_violation() {
        assert_eq!(
            sequential(&[set(None, Some(1)), set(None, Some(3))])
                .violations()
                .len(),
            1
        );
    }

    #[test]
    fn duplicate_revision_is_a_violation() {
        assert_eq!(
            sequential(&[set(None, Some(1)), set(None, Some(1))])
                .violations()
                .len(),
            1
        );
    }

    #[test]
    fn decreasing_revision_is_a_violation() {
        assert_eq!(
            sequential(&[set(None, Some(2)), set(None, Some(1))])
                .violations()
                .len(),
            1
        );
    }

    #[test]
    fn spurious_conflict_is_a_violation() {
        assert_eq!(
            sequential(&[set(None, Some(1)), set(Some(1), None)])
                .violations()
                .len(),
            1
        );
    }
}
