//! Provides the time that retention uses to measure the age of samples. Deletion cannot be undone,
//! so this time does not rely on any clock being correct.
//!
//! The retention time advances with the node's running time, and it is never later than the clock.
//! If the clock is further ahead, either the clock is wrong or the node was switched off. Retention
//! catches up with that clock only after the node has run with it for [`TRUST_AFTER_MS`]. Until
//! then samples are kept longer than configured. The limit on disk space applies regardless.
//!
//! The file `RETENTION` in the history folder carries the state over restarts.

use labkeeper_disk::files;
use labkeeper_history::files::DAY_MS;
use labkeeper_model::Moment;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How long the node must run with a later clock before retention uses it. A wrong clock is noticed
/// within a week, and a week of additional samples is a quarter of the default retention period.
const TRUST_AFTER_MS: i64 = 7 * DAY_MS;
/// How often the state is saved. A restart loses at most this much running time, which only delays
/// a deletion.
const SAVE_EVERY: Duration = Duration::from_secs(600);
const FILE: &str = "RETENTION";

/// Times are UTC, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct RetentionState {
    /// The time that retention uses.
    trusted_ms: i64,
    /// The clock's time at the start of the current waiting period (see [`TRUST_AFTER_MS`]), plus
    /// the running time since then.
    candidate_ms: i64,
    /// How long the node has run in the current waiting period.
    waited_ms: i64,
}

impl RetentionState {
    fn parse(text: &str) -> Option<Self> {
        let numbers: Vec<i64> = text
            .split_whitespace()
            .map(|field| field.parse().ok())
            .collect::<Option<_>>()?;
        let [trusted_ms, candidate_ms, waited_ms]: [i64; 3] = numbers.try_into().ok()?;
        Some(Self {
            trusted_ms,
            candidate_ms,
            waited_ms,
        })
    }

    fn advanced(self, ran_ms: i64, clock_ms: i64) -> Self {
        let [trusted_ms, candidate_ms] = [self.trusted_ms, self.candidate_ms]
            .map(|time_ms| time_ms.saturating_add(ran_ms).min(clock_ms));
        let waited_ms = self.waited_ms.saturating_add(ran_ms);

        if waited_ms >= TRUST_AFTER_MS || candidate_ms <= trusted_ms {
            return Self {
                trusted_ms: trusted_ms.max(candidate_ms),
                candidate_ms: clock_ms,
                waited_ms: 0,
            };
        }

        Self {
            trusted_ms,
            candidate_ms,
            waited_ms,
        }
    }
}

/// The retention time of one history folder.
pub(crate) struct RetentionClock {
    path: PathBuf,
    state: RetentionState,
    at: Moment,
    saved: Option<Moment>,
}

impl RetentionClock {
    /// Loads the state from the folder's file. If the file is unreadable, the retention time starts
    /// at the day of the newest samples, which is the latest time known to have been reached.
    pub(crate) fn open(folder: &Path, newest_day: Option<i64>, at: Moment) -> Self {
        let path = folder.join(FILE);
        let known_ms = newest_day.map_or(i64::MAX, |day| day.saturating_mul(DAY_MS));
        let stored = std::fs::read_to_string(&path)
            .ok()
            .and_then(|text| RetentionState::parse(&text));

        Self {
            path,
            state: stored.unwrap_or(RetentionState {
                trusted_ms: known_ms,
                candidate_ms: known_ms,
                waited_ms: 0,
            }),
            at,
            saved: None,
        }
    }

    /// Returns the time that retention used last.
    pub(crate) const fn trusted_ms(&self) -> i64 {
        self.state.trusted_ms
    }

    /// Advances the retention time, given the current clock, and returns it.
    pub(crate) fn advance(&mut self, at: Moment, clock_ms: i64) -> i64 {
        let ran_ms = i64::try_from(at.saturating_since(self.at).as_millis()).unwrap_or(0);
        self.state = self.state.advanced(ran_ms, clock_ms);
        self.at = at;
        self.state.trusted_ms
    }

    /// Saves the state if a save is due.
    pub(crate) fn save(&mut self) -> io::Result<()> {
        if self
            .saved
            .is_none_or(|saved| self.at.saturating_since(saved) >= SAVE_EVERY)
        {
            let RetentionState {
                trusted_ms,
                candidate_ms,
                waited_ms,
            } = self.state;
            files::write(
                &self.path,
                &[format!("{trusted_ms} {candidate_ms} {waited_ms}\n").as_bytes()],
            )?;
            self.saved = Some(self.at);
        }

        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Starts a node, and runs it for `days` days with a clock that starts at day `from`. Returns
    /// the day of the retention time at the end.
    fn run(folder: &Path, from: i64, days: i64) -> i64 {
        let mut clock = RetentionClock::open(folder, Some(100), Moment(0));
        let mut trusted_ms = 0;
        for day in 0..=days {
            trusted_ms = clock.advance(
                Moment((day * DAY_MS * 1_000_000).unsigned_abs()),
                (from + day) * DAY_MS,
            );
            clock.save().expect("disk space");
        }
        trusted_ms / DAY_MS
    }

    #[test]
    fn start_with_a_wrong_clock_expires_nothing() {
        let dir = tempfile::tempdir().expect("a directory");
        assert_eq!(
            run(dir.path(), 500, 0),
            100,
            "without the file, the newest samples give the time"
        );
        assert_eq!(run(dir.path(), 100, 2), 102);
        assert_eq!(run(dir.path(), 502, 3), 105);
        assert_eq!(run(dir.path(), 105, 30), 135);
        std::fs::write(dir.path().join(FILE), "damaged").expect("disk space");
        assert_eq!(run(dir.path(), 500, 0), 100);
    }

    #[test]
    fn retention_catches_up_after_a_week_but_not_with_a_later_jump() {
        let dir = tempfile::tempdir().expect("a directory");
        assert_eq!(run(dir.path(), 465, 6), 106);
        assert_eq!(run(dir.path(), 900, 1), 472);
    }
}
