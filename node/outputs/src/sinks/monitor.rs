//! Decides when a sink's alarm is raised and cleared. Does no I/O, and takes the time as an
//! argument.

use labkeeper_proto::v1;
use std::time::Duration;
use tokio::time::Instant;

/// How long a sink may fail without an alarm. It covers a restart of the server and the first
/// retries.
const FAILING_MAX: Duration = Duration::from_secs(20);
/// The lag up to which a sink counts as up to date. A sink without new samples updates its status
/// only every ten seconds.
const LAG_MS_MAX: i64 = 60_000;
/// How long a sink may lag without an alarm. It lets a sink catch up after a short outage, and is
/// far below the shortest retention.
const LAGGING_MAX: Duration = Duration::from_secs(300);

/// The state that a sink's alarm should have.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum AlarmState {
    Clear,
    /// Active, with this text.
    Active(String),
    /// The sink is neither up to date nor overdue. A new leader therefore does not clear an alarm
    /// only to raise it again.
    Unchanged,
}

/// Watches the status of one sink.
#[derive(Debug, Default)]
pub(super) struct SinkMonitor {
    failing_since: Option<Instant>,
    lagging_since: Option<Instant>,
}

impl SinkMonitor {
    /// Returns the causes of an active alarm. A failing sink also counts as behind, so that its
    /// catching up is not announced as a new fault.
    pub(super) fn causes(&self, now: Instant) -> Vec<String> {
        let mut causes = vec!["behind".to_owned()];
        if self
            .failing_since
            .is_some_and(|since| now - since >= FAILING_MAX)
        {
            causes.push("failing".to_owned());
        }
        causes
    }

    /// Takes the sink's current status. `now_ms` is the time that samples get, in UTC milliseconds.
    pub(super) fn check(
        &mut self,
        status: &v1::HistorySink,
        now: Instant,
        now_ms: i64,
    ) -> AlarmState {
        let is_lagging = now_ms.saturating_sub(status.until_unix_ms) > LAG_MS_MAX;
        self.failing_since =
            (!status.error.is_empty()).then_some(self.failing_since.unwrap_or(now));
        self.lagging_since = is_lagging.then_some(self.lagging_since.unwrap_or(now));

        let name = &status.name;
        match (self.failing_since, self.lagging_since) {
            (None, None) => AlarmState::Clear,
            (Some(since), _) if now - since >= FAILING_MAX => {
                AlarmState::Active(format!("the sink {name} fails: {}", status.error))
            }
            (_, Some(since)) if now - since >= LAGGING_MAX => AlarmState::Active(format!(
                "the sink {name} is behind the history; `labkeeper history status` shows its progress"
            )),
            _ => AlarmState::Unchanged,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START_S: u32 = 1_780_000_000;

    /// Returns a function that checks a sink at a given second, with its lag in seconds and its
    /// error.
    fn monitor() -> impl FnMut(u32, u32, &str) -> AlarmState {
        let mut monitor = SinkMonitor::default();
        let start = Instant::now();
        move |second: u32, lag_s: u32, error: &str| {
            let now_ms = i64::from(START_S + second) * 1_000;
            let status = v1::HistorySink {
                name: "archive".into(),
                until_unix_ms: now_ms - i64::from(lag_s) * 1_000,
                error: error.into(),
                ..Default::default()
            };
            monitor.check(&status, start + Duration::from_secs(second.into()), now_ms)
        }
    }

    #[test]
    fn lasting_failure_raises_the_alarm_with_its_cause() {
        let mut check = monitor();
        assert_eq!(check(0, 1, "refused"), AlarmState::Unchanged);
        assert_eq!(check(15, 1, ""), AlarmState::Clear);
        assert_eq!(check(16, 1, "refused"), AlarmState::Unchanged);
        assert_eq!(
            check(35, 20, "refused"),
            AlarmState::Unchanged,
            "the first failure does not count"
        );
        assert_eq!(
            check(36, 21, "refused"),
            AlarmState::Active("the sink archive fails: refused".into())
        );
        assert_eq!(
            check(200, 100, ""),
            AlarmState::Unchanged,
            "the sink has not caught up"
        );
        assert_eq!(check(201, 1, ""), AlarmState::Clear);
    }

    #[test]
    fn sink_that_does_not_catch_up_raises_the_alarm() {
        let mut check = monitor();
        assert_eq!(
            check(0, START_S, ""),
            AlarmState::Unchanged,
            "a new leader does not know the sink's progress"
        );
        assert_eq!(check(299, 61, ""), AlarmState::Unchanged);
        assert!(
            matches!(check(300, 61, ""), AlarmState::Active(text) if text.starts_with("the sink archive is behind"))
        );
        assert_eq!(check(301, 60, ""), AlarmState::Clear);
    }

    #[test]
    fn lasting_failure_of_a_lagging_sink_is_a_new_cause() {
        let start = Instant::now();
        let monitor = SinkMonitor {
            failing_since: Some(start),
            lagging_since: Some(start),
        };
        assert_eq!(monitor.causes(start), ["behind"]);
        assert_eq!(monitor.causes(start + FAILING_MAX), ["behind", "failing"]);
    }
}
