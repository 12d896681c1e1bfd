//! Raises the open file limit at startup, and detects when connections or file descriptors run out.

use labkeeper_keys::ConnectionLimit;
use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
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
    last: Option<(Instant, String)>,
}

impl ShortageWatch {
    /// Checks the ports and the descriptors. Returns whether the alarm is active, and its text.
    pub(super) fn check(&mut self, connections: &ConnectionLimit) -> (bool, String) {
        let is_exhausted = matches!(
            rustix::io::fcntl_dupfd_cloexec(std::io::stderr(), 0),
            Err(Errno::MFILE)
        );
        let exhausted = is_exhausted.then(|| {
            format!(
                "the node has reached its limit of {} open files",
                soft_limit()
            )
        });
        self.update(exhausted.or(connections.take_problem()), Instant::now())
    }

    fn update(&mut self, problem: Option<String>, now: Instant) -> (bool, String) {
        self.last.take_if(|(at, _)| now - *at >= CLEAR_AFTER);
        if let Some(problem) = problem {
            // Also log it locally, which works at every feature level and without a quorum.
            if self.last.is_none() {
                tracing::warn!(
                    problem,
                    "the node is short of connections or file descriptors"
                );
            }
            self.last = Some((now, problem));
        }
        self.last
            .as_ref()
            .map_or((false, String::new()), |(_, problem)| {
                (true, problem.clone())
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_alarm_clears_a_minute_after_the_last_problem() {
        let mut watch = ShortageWatch::default();
        let start = Instant::now();
        let checks = [(0, false), (1, true), (30, true), (89, false), (90, false)];
        let active = checks.map(|(second, is_full)| {
            watch
                .update(
                    is_full.then(|| "full".into()),
                    start + Duration::from_secs(second),
                )
                .0
        });
        assert_eq!(active, [false, true, true, true, false]);
    }
}
