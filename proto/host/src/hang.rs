//! Measures how long the calls to the host's services have been blocked, so that an alarm can name
//! a service that hangs.

use parking_lot::Mutex;
use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

/// For tests only. `LABKEEPER_HANG_DIR` names a directory. A service hangs while that directory has
/// a file with the service's name.
static HANG_DIR: LazyLock<Option<PathBuf>> =
    LazyLock::new(|| std::env::var_os("LABKEEPER_HANG_DIR").map(PathBuf::from));
/// How often a simulated hang checks its file. This is much shorter than any step of a test.
const HANG_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Standard error. A reader that is only busy takes a line within a second.
pub static LOG_OUTPUT: Service = Service::new("log", Duration::from_secs(5));
/// The disk of the history. A sync on a busy SD card can take several seconds.
pub static HISTORY_DISK: Service = Service::new("history", Duration::from_secs(10));
/// The disks of the backups. A disk in standby needs up to 15 s to start.
pub static BACKUP_DISK: Service = Service::new("backup", Duration::from_secs(20));

/// A service of the host whose calls are normally short.
#[derive(Debug)]
pub struct Service {
    name: &'static str,
    hung_after: Duration,
    /// The start of each running call. There is at most one for each thread.
    calls: Mutex<Vec<Instant>>,
}

impl Service {
    const fn new(name: &'static str, hung_after: Duration) -> Self {
        Self {
            name,
            hung_after,
            calls: Mutex::new(Vec::new()),
        }
    }

    /// Makes a call that may block forever. It must not run on a thread of an async runtime.
    pub fn call<T>(&self, work: impl FnOnce() -> T) -> T {
        let call = RunningCall {
            service: self,
            started: Instant::now(),
        };
        self.calls.lock().push(call.started);
        simulate(self.name);
        work()
    }

    /// Returns whether a running call has taken too long.
    pub fn is_hung(&self, now: Instant) -> bool {
        self.calls
            .lock()
            .iter()
            .any(|started| now.saturating_duration_since(*started) >= self.hung_after)
    }
}

/// Ends the record of a call when it is dropped, which also covers a panic.
struct RunningCall<'s> {
    service: &'s Service,
    started: Instant,
}

impl Drop for RunningCall<'_> {
    fn drop(&mut self) {
        let mut calls = self.service.calls.lock();
        if let Some(index) = calls.iter().position(|started| *started == self.started) {
            calls.swap_remove(index);
        }
    }
}

/// Returns whether a test may make the services of this process hang.
pub(crate) fn is_simulated() -> bool {
    HANG_DIR.is_some()
}

/// Blocks while a test makes the service hang.
pub(crate) fn simulate(service: &str) {
    while HANG_DIR
        .as_ref()
        .is_some_and(|dir| dir.join(service).exists())
    {
        std::thread::sleep(HANG_POLL_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn service_is_hung_until_its_slow_call_returns() {
        let limit = Duration::from_secs(10);
        let service = Service::new("disk", limit);
        let before = Instant::now();
        service.call(|| {
            service.call(|| ());
            assert!(!service.is_hung(before + limit / 2));
            assert!(
                service.is_hung(Instant::now() + limit),
                "a quick call must not hide a slow one"
            );
        });
        assert!(!service.is_hung(Instant::now() + limit));
    }
}
