//! Skewed clocks for tests. The rate applies to both clocks. The step applies only to the wall
//! clock, because a boot clock is never set.
//!
//! ```toml
//! rate = 1.02       # seconds on these clocks per real second
//! step_ms = -3000   # added to the wall clock
//! stamps = true     # also skew the timestamps of log entries, to run a whole site at another time
//! ```
//!
//! The file is read again every 50 ms of real time. After a change, the clocks continue from their
//! current values at the new rate, so a rate change never makes them jump. A missing or unreadable
//! file changes nothing. Callers pass in the real times; this module reads only the file.

use labkeeper_model::Moment;
use labkeeper_model::Timestamp;
use std::path::PathBuf;
use std::time::Duration;

/// How often the file is read. It is a thirtieth of a lease, so that a test's change takes effect
/// within the lease that it targets.
const RELOAD_INTERVAL: Duration = Duration::from_millis(50);
/// Maximum rate. No realistic clock runs ten times too fast.
const RATE_MAX: f64 = 10.0;

/// The content of the clock file.
#[derive(Clone, Copy, Debug, PartialEq, serde::Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Settings {
    rate: f64,
    step_ms: i64,
    stamps: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            rate: 1.0,
            step_ms: 0,
            stamps: false,
        }
    }
}

impl Settings {
    /// Returns whether the clocks never run backwards and are not implausibly fast.
    fn is_valid(self) -> bool {
        (0.0..=RATE_MAX).contains(&self.rate)
    }
}

/// A wall clock and a boot clock that are skewed according to a file.
pub(super) struct ClockFile {
    path: PathBuf,
    settings: Settings,
    /// The real time at which the file was last read, and its content.
    last_read: Option<(Moment, String)>,
    /// The real time at which the current rate took effect.
    since: Moment,
    /// The skewed boot time at `since`.
    skewed_at_since: Moment,
}

impl ClockFile {
    /// Creates clocks that show the real time until the file is read.
    pub(super) fn new(path: PathBuf, real_boot: Moment) -> Self {
        Self {
            path,
            settings: Settings::default(),
            last_read: None,
            since: real_boot,
            skewed_at_since: real_boot,
        }
    }

    /// Returns the skewed boot time. It never decreases as long as `real_boot` does not.
    pub(super) fn boot(&mut self, real_boot: impl Fn() -> Moment) -> Moment {
        self.reload(real_boot());
        // The process may have been frozen while it read the file. A lease check must not get the
        // time from before that.
        self.skewed_at(real_boot())
    }

    /// Returns the skewed wall time for the real times of both clocks.
    pub(super) fn wall(&mut self, real_wall: Timestamp, real_boot: Moment) -> Timestamp {
        let skewed_boot = i128::from(self.boot(|| real_boot).0);
        let step = i128::from(self.settings.step_ms) * 1_000_000;
        let wall = i128::from(real_wall.0) + skewed_boot - i128::from(real_boot.0) + step;
        Timestamp(i64::try_from(wall).unwrap_or(if wall < 0 { i64::MIN } else { i64::MAX }))
    }

    /// Returns the timestamp for log entries, given the real times of both clocks.
    pub(super) fn entry_timestamp(&mut self, real_wall: Timestamp, real_boot: Moment) -> Timestamp {
        let skewed = self.wall(real_wall, real_boot);
        if self.settings.stamps {
            skewed
        } else {
            real_wall
        }
    }

    fn skewed_at(&self, real_boot: Moment) -> Moment {
        // `mul_f64` cannot fail: the rate is between 0 and 10, and a test lasts less than 58 years.
        self.skewed_at_since.saturating_add(
            real_boot
                .saturating_since(self.since)
                .mul_f64(self.settings.rate),
        )
    }

    fn reload(&mut self, real_boot: Moment) {
        let is_fresh =
            |(at, _): &(Moment, String)| real_boot.saturating_since(*at) < RELOAD_INTERVAL;
        if self.last_read.as_ref().is_some_and(is_fresh) {
            return;
        }
        let text = std::fs::read_to_string(&self.path).unwrap_or_default();
        let is_new = self
            .last_read
            .as_ref()
            .is_none_or(|(_, before)| *before != text);
        self.last_read = Some((real_boot, text.clone()));
        if !is_new || text.is_empty() {
            return;
        }
        match toml::from_str::<Settings>(&text)
            .ok()
            .filter(|settings| settings.is_valid())
        {
            Some(settings) => {
                self.skewed_at_since = self.skewed_at(real_boot);
                self.since = real_boot;
                self.settings = settings;
                tracing::warn!(
                    "clocks are skewed: rate {}, wall clock stepped by {} ms",
                    settings.rate,
                    settings.step_ms
                );
            }
            None => tracing::warn!(
                "{} is not a valid clock file: {text:?}",
                self.path.display()
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const S: u64 = 1_000_000_000;

    /// Creates a clock file that the test can rewrite, and clocks that start at second 100.
    fn clocks(text: &str) -> (tempfile::TempDir, PathBuf, ClockFile) {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("clock.toml");
        std::fs::write(&path, text).expect("a file");
        let clocks = ClockFile::new(path.clone(), Moment(100 * S));
        (dir, path, clocks)
    }

    #[test]
    fn rate_affects_both_clocks_and_step_only_the_wall_clock() {
        let (_dir, _, mut clocks) = clocks("rate = 1.5\nstep_ms = -3000\n");
        assert_eq!(clocks.boot(|| Moment(100 * S)), Moment(100 * S));
        assert_eq!(clocks.boot(|| Moment(102 * S)), Moment(103 * S));
        // The rate adds one second, and the step subtracts three.
        assert_eq!(
            clocks.wall(Timestamp::from_millis(50_000), Moment(102 * S)),
            Timestamp::from_millis(48_000)
        );
    }

    #[test]
    fn boot_time_includes_a_freeze_while_the_file_is_read() {
        let (_dir, _, mut clocks) = clocks("rate = 1.0\n");
        let real_boot = std::cell::Cell::new(Moment(100 * S));
        assert_eq!(
            clocks.boot(|| real_boot.replace(Moment(104 * S))),
            Moment(104 * S)
        );
    }

    #[test]
    fn entry_timestamps_are_skewed_only_if_enabled() {
        for (line, stamped) in [("", 50_000), ("stamps = true\n", 47_000)] {
            let (_dir, _, mut clocks) = clocks(&format!("step_ms = -3000\n{line}"));
            assert_eq!(
                clocks.entry_timestamp(Timestamp::from_millis(50_000), Moment(100 * S)),
                Timestamp::from_millis(stamped)
            );
        }
    }

    #[test]
    fn rate_change_continues_from_the_current_time() {
        let (_dir, path, mut clocks) = clocks("rate = 2.0");
        assert_eq!(clocks.boot(|| Moment(100 * S)), Moment(100 * S));
        assert_eq!(clocks.boot(|| Moment(101 * S)), Moment(102 * S));
        std::fs::write(&path, "rate = 0.5\nstep_ms = 7000").expect("a file");
        let soon = Moment(101 * S + 49_000_000);
        assert_eq!(
            clocks.boot(|| soon),
            Moment(102 * S + 98_000_000),
            "not read again before 50 ms have passed"
        );
        assert_eq!(
            clocks.boot(|| Moment(102 * S)),
            Moment(104 * S),
            "the old rate applies until the file is read"
        );
        assert_eq!(clocks.boot(|| Moment(104 * S)), Moment(105 * S));
    }

    #[test]
    fn invalid_or_missing_file_changes_nothing() {
        let (_dir, path, mut clocks) = clocks("rate = 2.0");
        assert_eq!(
            clocks.boot(|| Moment(101 * S)),
            Moment(101 * S),
            "the clock is real until the file is first read"
        );
        for (n, bad) in [
            "rate = -1.0",
            "rate = nan",
            "rate = 11.0",
            "rate = ",
            "",
            "speed = 2.0",
        ]
        .into_iter()
        .enumerate()
        {
            std::fs::write(&path, bad).expect("a file");
            let real_boot = 102 + n as u64;
            assert_eq!(
                clocks.boot(|| Moment(real_boot * S)),
                Moment((101 + 2 * (real_boot - 101)) * S),
                "{bad}"
            );
        }
        std::fs::remove_file(&path).expect("the file");
        assert_eq!(clocks.boot(|| Moment(111 * S)), Moment(121 * S));
    }

    #[test]
    fn clock_may_stop_but_never_goes_back() {
        let (_dir, path, mut clocks) = clocks("rate = 0.0");
        assert_eq!(clocks.boot(|| Moment(100 * S)), Moment(100 * S));
        assert_eq!(clocks.boot(|| Moment(105 * S)), Moment(100 * S));
        let mut last = Moment(0);
        for n in 0..400_u64 {
            let text = format!("rate = {}", (n * 7 % 30) as f64 / 10.0);
            std::fs::write(&path, text).expect("a file");
            let skewed_boot = clocks.boot(|| Moment(105 * S + n * 13_000_001));
            assert!(skewed_boot >= last, "{skewed_boot:?} after {last:?}");
            last = skewed_boot;
        }
    }
}
