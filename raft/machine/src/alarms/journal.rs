//! The alarm journal: every change of every alarm, in log order. It is numbered without gaps, and
//! bounded.

use labkeeper_alarm::{State, Transition};
use labkeeper_model::site::Priority;
use labkeeper_model::{AlarmId, LogIndex, Message, Timestamp, Value};
use std::collections::VecDeque;
use std::sync::Arc;

/// Maximum number of journal entries; the oldest are dropped first. One operator can handle 150
/// alarms a day. With three rows per alarm, the journal then covers three weeks. A flood of 3,000
/// alarms also fits. An entry typically takes about 300 bytes, and at most 1.2 KB (259 bytes for
/// the alarm id, 128 for the actor, 500 for the text, plus a value). A full journal therefore takes
/// 3 MB, and at most 12 MB.
pub const JOURNAL_MAX: usize = 10_000;

/// One change of one alarm.
#[derive(Clone, Debug, PartialEq)]
pub struct JournalEntry {
    /// Starts at 1, and has no gaps.
    pub number: u64,
    pub log_index: LogIndex,
    /// The site time.
    pub time: Timestamp,
    pub alarm: AlarmId,
    /// The occurrence number. Together with the alarm id, it identifies the event.
    pub occurrence: u64,
    pub transition: Transition,
    /// The state after the transition.
    pub state: State,
    /// The alarm's priority at that time.
    pub priority: Priority,
    /// The highest severity that was reported in this occurrence.
    pub severity: u8,
    /// The reading.
    pub value: Option<Value>,
    /// Whether the change was to be announced to operators.
    pub announced: bool,
    /// The operator; empty if the change was automatic.
    pub actor: String,
    /// The reason or the comment.
    pub text: Message,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Journal {
    entries: VecDeque<Arc<JournalEntry>>,
    /// Number of the last entry; 0 before the first.
    last: u64,
}

impl Journal {
    pub(super) fn entries(&self) -> impl DoubleEndedIterator<Item = &Arc<JournalEntry>> {
        self.entries.iter()
    }

    pub(super) fn next_number(&self) -> u64 {
        // The number saturates after 2^64 entries, which takes half a million years at one per
        // microsecond.
        self.last.saturating_add(1)
    }

    pub(super) fn push(&mut self, entry: JournalEntry) {
        self.last = entry.number;
        self.entries.push_back(Arc::new(entry));
        if self.entries.len() > JOURNAL_MAX {
            self.entries.pop_front();
        }
    }

    /// Restores the journal from a dump. If the numbers have gaps, only the entries after the last
    /// gap are kept.
    pub(super) fn restore(entries: Vec<Arc<JournalEntry>>, next: u64) -> Self {
        let gapless_from = (1..entries.len())
            .rev()
            .find(|i| entries[*i].number != entries[i - 1].number.saturating_add(1))
            .unwrap_or(0);
        let from = gapless_from.max(entries.len().saturating_sub(JOURNAL_MAX));

        let entries: VecDeque<_> = entries.into_iter().skip(from).collect();
        let last = entries
            .back()
            .map_or(next.saturating_sub(1), |entry| entry.number);
        Self { entries, last }
    }
}
