//! The demo's event log: injected faults and the takeovers that followed. Each is reported once.

use crate::commands::cluster::status;
use crate::output::value;
use labkeeper_model::Timestamp;
use labkeeper_proto::v1;
use std::collections::{BTreeSet, VecDeque};

/// The number of lines kept: a kill, the two lines of its result, and the node's return.
const LINES_MAX: usize = 4;

/// The most recent events, oldest first, and the takeovers that were already reported.
#[derive(Debug, Default)]
pub(super) struct EventLog {
    lines: VecDeque<String>,
    /// The takeovers that were already reported, by log index and segment. It is `None` before the
    /// first poll. The takeovers in the first poll predate this run and are not reported.
    reported: Option<BTreeSet<(u64, String)>>,
}

impl EventLog {
    /// Adds an event and returns its line, with a timestamp.
    pub(super) fn add(&mut self, now: Timestamp, event: &str) -> String {
        let line = format!("{} {event}", &value::time(now)[11..19]);
        self.lines.push_back(line.clone());
        if self.lines.len() > LINES_MAX {
            self.lines.pop_front();
        }
        line
    }

    /// Adds the takeovers that have completed since the last poll. Returns a line for each, oldest
    /// first. Those from the node `except_from` are left out.
    pub(super) fn add_takeovers(
        &mut self,
        now: Timestamp,
        takeovers: &[v1::TakeoverStatus],
        except_from: Option<&str>,
    ) -> Vec<String> {
        let completed: Vec<_> = takeovers
            .iter()
            .rev()
            .filter(|takeover| takeover.enabled_ms.is_some())
            .collect();
        let keys = completed
            .iter()
            .map(|takeover| (takeover.log_index, takeover.segment.clone()))
            .collect();
        let Some(reported) = self.reported.replace(keys) else {
            return vec![];
        };

        let new: Vec<_> = completed
            .into_iter()
            .filter(|takeover| !reported.contains(&(takeover.log_index, takeover.segment.clone())))
            .collect();
        new.into_iter()
            .filter(|takeover| except_from != Some(takeover.from.as_str()))
            .map(|takeover| self.add(now, &status::describe_takeover(takeover)))
            .collect()
    }

    /// Returns the most recent events, oldest first.
    pub(super) fn lines(&self) -> impl Iterator<Item = &String> {
        self.lines.iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::cluster::status::sample::{NOON_MS, takeover};

    const NOON: Timestamp = Timestamp::from_millis(NOON_MS);

    #[test]
    fn each_takeover_is_reported_once_when_it_completes() {
        let mut events = EventLog::default();
        assert!(
            events.add_takeovers(NOON, &[takeover()], None).is_empty(),
            "takeovers from before the first poll are not reported"
        );
        let in_progress = v1::TakeoverStatus {
            log_index: 50,
            enabled_ms: None,
            ..takeover()
        };
        assert!(
            events
                .add_takeovers(NOON, &[in_progress.clone(), takeover()], None)
                .is_empty()
        );
        let completed = v1::TakeoverStatus {
            enabled_ms: Some(2_000),
            ..in_progress
        };
        let lines = events.add_takeovers(NOON, &[completed.clone(), takeover()], None);
        assert_eq!(
            lines,
            ["12:00:00 cryo: lab-b -> lab-a, uncontrolled for 2000 ms"]
        );
        assert!(
            events
                .add_takeovers(NOON, &[completed, takeover()], None)
                .is_empty()
        );
    }

    #[test]
    fn only_the_latest_events_are_kept() {
        let mut events = EventLog::default();
        for i in 0..=LINES_MAX {
            events.add(NOON, &i.to_string());
        }
        assert_eq!(
            events.lines().next().map(String::as_str),
            Some("12:00:00 1")
        );
        assert_eq!(events.lines().count(), LINES_MAX);
    }
}
