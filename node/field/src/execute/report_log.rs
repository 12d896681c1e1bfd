//! Logs the states that an owner reports. The default level shows only failures, at a limited rate.

use labkeeper_machine::log_command::CommandReport;
use labkeeper_model::TagPath;
use labkeeper_model::command::LOG_TARGET;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The systemd journal drops all lines of a service beyond 10,000 in this time.
const WINDOW: Duration = Duration::from_secs(30);
/// A script that repeats a failing command uses at most a hundredth of that limit.
const FAILURES_MAX: usize = 100;

static LOGGED: Mutex<LoggedFailures> = Mutex::new(LoggedFailures(VecDeque::new()));

/// The times of the failures that were logged within [`WINDOW`], oldest first.
struct LoggedFailures(VecDeque<Instant>);

impl LoggedFailures {
    fn admit(&mut self, now: Instant) -> bool {
        self.0.retain(|logged_at| now - *logged_at < WINDOW);
        if self.0.len() >= FAILURES_MAX {
            return false;
        }

        self.0.push_back(now);
        true
    }
}

pub(super) fn log(tag: &TagPath, report: &CommandReport) {
    let state = report.state.as_str();
    tracing::debug!(target: LOG_TARGET, state, "state reached");

    let Some((code, error)) = &report.error else {
        return;
    };
    let is_admitted = LOGGED.lock().admit(Instant::now());
    if is_admitted {
        tracing::info!(target: LOG_TARGET, state, %tag, %code, %error, "execution failed");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_beyond_the_limit_are_omitted_until_the_window_has_passed() {
        let mut logged = LoggedFailures(VecDeque::new());
        let start = Instant::now();

        assert!((0..FAILURES_MAX).all(|_| logged.admit(start)));
        assert!(!logged.admit(start + WINDOW / 2));
        assert!(logged.admit(start + WINDOW));
    }
}
