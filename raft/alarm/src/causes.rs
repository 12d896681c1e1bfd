//! The causes of a system alarm, which tell a new fault from a known one.
//!
//! A cause is a stable key, such as the path of a tag. It has no sentence and no measured number.

use crate::CHATTER_PERIOD;
use labkeeper_model::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of present causes, and of ended ones. It covers every channel of a large scanner,
/// and typically takes 10 kB.
pub const CAUSES_MAX: usize = 256;

/// The causes that an alarm has announced.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Causes {
    pub present: BTreeSet<String>,
    /// When each recent cause ended.
    pub ended: BTreeMap<String, Timestamp>,
}

impl Causes {
    /// Replaces the present causes.
    pub fn set(&mut self, present: BTreeSet<String>, now: Timestamp) {
        self.ended
            .retain(|cause, at| is_recent(*at, now) && !present.contains(cause));

        let room = CAUSES_MAX.saturating_sub(self.ended.len());
        for cause in self.present.difference(&present).take(room) {
            self.ended.insert(cause.clone(), now);
        }
        self.present = present;
    }

    /// Returns whether a cause has ended so recently that its return is chatter.
    pub fn has_just_ended(&self, cause: &str, now: Timestamp) -> bool {
        self.ended.get(cause).is_some_and(|at| is_recent(*at, now))
    }
}

fn is_recent(at: Timestamp, now: Timestamp) -> bool {
    now.saturating_since(at) < CHATTER_PERIOD
}
