//! Detects that the whole process has stood still. A put that waited in a socket meanwhile must not
//! become a command, because its client has given up on it or sent it elsewhere.
//!
//! The detector has its own thread, so that a busy runtime is not mistaken for a stall.

use labkeeper_host::clock;
use labkeeper_model::Moment;
use parking_lot::Mutex;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// The shortest pause that counts as a stall. Other nodes take over after little more than this.
const STALL_MIN: Duration = Duration::from_secs(1);
/// How often the thread shows that the process runs.
const TICK: Duration = Duration::from_millis(100);

pub(super) struct Stalls(Mutex<(Moment, u64)>);

impl Stalls {
    /// Starts the thread. It ends when the result is dropped.
    pub(super) fn start() -> io::Result<Arc<Self>> {
        let stalls = Arc::new(Self(Mutex::new((clock::boot(), 0))));
        let watched = Arc::downgrade(&stalls);
        std::thread::Builder::new()
            .name("epics-stalls".into())
            .spawn(move || {
                while watched.upgrade().map(|stalls| stalls.count()).is_some() {
                    std::thread::sleep(TICK);
                }
            })?;
        Ok(stalls)
    }

    /// Returns the number of stalls so far. It includes one that has just ended, even if the thread
    /// has not run again yet.
    pub(super) fn count(&self) -> u64 {
        let (running_at, count) = &mut *self.0.lock();
        let now = clock::boot();
        *count += u64::from(now.saturating_since(std::mem::replace(running_at, now)) >= STALL_MIN);
        *count
    }
}
