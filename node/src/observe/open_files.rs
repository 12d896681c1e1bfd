//! Raises the open file limit at startup, and detects when connections or file descriptors run out.

use labkeeper_keys::ConnectionLimit;
use labkeeper_machine::alarms::SystemReport;
use labkeeper_model::AlarmId;
use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The limit that the systemd unit sets. It allows each port its maximum number of connections.
const OPEN_FILES_WANTED: u64 = 65_536;
/// How long the alarm stays after the last problem. A client that keeps leaking connections then
/// causes one alarm instead of many.
const CLEAR_AFTER: Duration = Duration::from_secs(60);

/// Raises the soft limit, which is 1,024 in most shells, as far as the hard limit allows. Returns
/// the connection limit for the ports, which is derived from the soft limit.
pub(crate) fn raise_limit() -> ConnectionLimit {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let wanted = maximum.unwrap_or(u64::MAX).min(OPEN_FILES_WANTED);
    if soft_limit() < wanted
        && let Err(error) = setrlimit(
            Resource::Nofile,
            Rlimit {
                current: Some(wanted),
                maximum,
            },
        )
    {
        tracing::warn!(%error, limit = soft_limit(), "cannot raise the open file limit");
    }

    ConnectionLimit::for_open_files(soft_limit())
}

fn soft_limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// The condition of the alarm `system/connections/NODE`.
#[derive(Default)]
pub(super) struct ShortageWatch {
    /// The last problem of each port, and of the whole process.
    last: BTreeMap<Option<u16>, (Instant, String)>,
}

impl ShortageWatch {
    /// Checks the ports and the descriptors.
    pub(super) fn check(&mut self, connections: &ConnectionLimit) {
        let is_exhausted = matches!(
            rustix::io::fcntl_dupfd_cloexec(std::io::stderr(), 0),
            Err(Errno::MFILE)
        );

        let mut problems = connections.take_problems();
        if is_exhausted {
            let text = format!(
                "the node has reached its limit of {} open files",
                soft_limit()
            );
            problems.insert(None, text);
        }

        self.update(problems, Instant::now());
    }

    /// Returns the state of the alarm. Each port is a cause of its own.
    pub(super) fn report(&self, alarm: AlarmId) -> SystemReport {
        let texts: Vec<&str> = self.last.values().map(|(_, text)| text.as_str()).collect();
        let causes = self.last.keys().map(|port| match port {
            Some(port) => port.to_string(),
            None => "files".to_owned(),
        });

        SystemReport::new(alarm, !texts.is_empty(), texts.join("; ")).with_causes(causes)
    }

    fn update(&mut self, problems: BTreeMap<Option<u16>, String>, now: Instant) {
        self.last.retain(|_, (at, _)| now - *at < CLEAR_AFTER);

        for (port, problem) in problems {
            // Also log it locally, which works at every feature level and without a quorum.
            if !self.last.contains_key(&port) {
                tracing::warn!(
                    problem,
                    "the node is short of connections or file descriptors"
                );
            }
            self.last.insert(port, (now, problem));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn alarm() -> AlarmId {
        AlarmId::parse("system/connections/a").unwrap()
    }

    #[test]
    fn the_alarm_clears_a_minute_after_the_last_problem() {
        let mut watch = ShortageWatch::default();
        let start = Instant::now();
        let checks = [(0, false), (1, true), (30, true), (89, false), (90, false)];
        let active = checks.map(|(second, is_full)| {
            let problem = is_full.then(|| (None, "full".to_owned()));
            watch.update(
                problem.into_iter().collect(),
                start + Duration::from_secs(second),
            );
            watch.report(alarm()).active
        });
        assert_eq!(active, [false, true, true, true, false]);
    }

    #[test]
    fn second_full_port_is_a_further_cause() {
        let mut watch = ShortageWatch::default();
        for port in [7670, 7680] {
            watch.update([(Some(port), "full".to_owned())].into(), Instant::now());
        }

        assert_eq!(
            Vec::from_iter(watch.report(alarm()).causes),
            ["7670", "7680"]
        );
    }
}
