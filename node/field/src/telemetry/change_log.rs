//! The recent changes of the tags that this node measures and other segments read. The caller
//! passes in the time.
//!
//! The changes are numbered, so a relay stream can continue where a failed one has ended, also
//! through a third node.

use labkeeper_model::Moment;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The maximum number of changes. It covers 40 inputs that change every 10 ms, for the 2.5 s until
/// a third node forwards a stream. The changes take about 1 MB.
pub(super) const CHANGES_MAX: usize = 10_000;
/// The maximum age of a change. It covers a link that fails several times in a row. A trip for an
/// older change would confuse operators.
const AGE_MAX: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct ChangeLog<T> {
    /// The number of the oldest change.
    first: u64,
    changes: VecDeque<(Moment, u32, T)>,
    /// The number of the last discarded change, by the id of its tag.
    discarded: BTreeMap<u32, u64>,
}

impl<T: Clone> ChangeLog<T> {
    /// Creates a log whose numbers start at `first`. They must differ from those of the node's
    /// earlier runs.
    pub(super) const fn new(first: u64) -> Self {
        Self {
            first,
            changes: VecDeque::new(),
            discarded: BTreeMap::new(),
        }
    }

    /// Returns the number that the next change gets.
    pub(super) fn end(&self) -> u64 {
        self.first + self.changes.len() as u64
    }

    pub(super) fn push(&mut self, tag: u32, change: T, now: Moment) {
        self.changes.push_back((now, tag, change));
        self.trim(now);
    }

    /// Returns the changes from the number `next` on, and the tags for which some of them have been
    /// discarded.
    pub(super) fn since(&mut self, next: u64, now: Moment) -> (Vec<(u32, T)>, Vec<u32>) {
        self.trim(now);

        let skipped = usize::try_from(next.saturating_sub(self.first)).unwrap_or(usize::MAX);
        let changes = self
            .changes
            .iter()
            .skip(skipped)
            .map(|(_, tag, change)| (*tag, change.clone()))
            .collect();

        let missed = self
            .discarded
            .iter()
            .filter(|(_, number)| **number >= next)
            .map(|(tag, _)| *tag);

        (
            changes,
            if next < self.first {
                missed.collect()
            } else {
                vec![]
            },
        )
    }

    fn trim(&mut self, now: Moment) {
        while let Some(&(at, tag, _)) = self.changes.front()
            && (self.changes.len() > CHANGES_MAX || now.saturating_since(at) > AGE_MAX)
        {
            self.discarded.insert(tag, self.first);
            self.changes.pop_front();
            self.first += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reader_gets_each_change_or_learns_which_tag_has_lost_one() {
        let mut log = ChangeLog::new(100);
        let at = |seconds: u64| Moment(seconds * 1_000_000_000);
        log.push(1, 'a', at(0));
        log.push(2, 'b', at(20));
        assert_eq!(
            log.since(7, at(30)),
            (vec![(1, 'a'), (2, 'b')], vec![]),
            "the number is from an earlier run"
        );
        assert_eq!(log.since(100, at(31)), (vec![(2, 'b')], vec![1]));
        assert_eq!(log.since(101, at(31)), (vec![(2, 'b')], vec![]));
        assert_eq!(log.since(101, at(51)), (vec![], vec![2]));
        assert_eq!(log.since(log.end(), at(51)), (vec![], vec![]));
    }
}
