//! The source of the timestamps that this crate reports. Tests and simulations can replace it.
//!
//! Samples carry wall-clock time. Write records carry boot-clock time, so that they can be compared
//! with leases, which use the same clock. Timeouts and duration measurements use tokio's monotonic
//! clock, which a test can pause.

use labkeeper_model::Timestamp;
use rustix::time::{ClockId, clock_gettime};
use std::time::{SystemTime, UNIX_EPOCH};

/// A source of the current time.
pub trait Clock: Send + Sync {
    /// Returns the current time in UTC. The system clock may stand still or step back, so callers
    /// must make timestamps monotonic themselves.
    fn now(&self) -> Timestamp;
    /// Returns the nanoseconds since boot, including time in suspend. It never decreases. Values
    /// are comparable on one host only.
    fn boot_ns(&self) -> u64;
}

/// The operating system's clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now(&self) -> Timestamp {
        // A clock set before 1970 is broken. Zero shows that more clearly than a negative time.
        let since_1970 = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        Timestamp(i64::try_from(since_1970.as_nanos()).unwrap_or(i64::MAX))
    }

    fn boot_ns(&self) -> u64 {
        let since_boot = clock_gettime(ClockId::Boottime);
        // Neither component of the time since boot can be negative. 64 bits of nanoseconds last 584
        // years.
        let part = |n: i64| u64::try_from(n).unwrap_or(0);
        part(since_boot.tv_sec)
            .saturating_mul(1_000_000_000)
            .saturating_add(part(since_boot.tv_nsec))
    }
}
