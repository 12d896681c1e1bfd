//! Timestamps and transfer times. This module does not read a clock; callers pass the time in.

use std::time::Duration;

/// The slowest link between nodes or clients that timeouts allow for: 1 Mbit/s.
const BYTES_PER_S_MIN: u32 = 125_000;

/// Returns the time that `bytes` take on the slowest supported link. Callers add it to the timeout
/// of a large request.
pub fn max_transfer_time(bytes: usize) -> Duration {
    Duration::from_secs(bytes as u64) / BYTES_PER_S_MIN
}

/// UTC, in nanoseconds since 1970-01-01 (until the year 2262).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp(pub i64);

impl Timestamp {
    /// Creates a timestamp from milliseconds since 1970.
    pub const fn from_millis(unix_ms: i64) -> Self {
        Self(unix_ms.saturating_mul(1_000_000))
    }

    /// Returns the milliseconds since 1970, rounded down.
    pub const fn as_millis(self) -> i64 {
        self.0.div_euclid(1_000_000)
    }

    /// Adds `duration`, saturating at the largest representable time.
    #[must_use]
    pub fn saturating_add(self, duration: Duration) -> Self {
        Self(
            self.0
                .saturating_add(i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)),
        )
    }

    /// Returns the time since `earlier`, or zero if `earlier` is later.
    pub fn saturating_since(self, earlier: Self) -> Duration {
        Duration::from_nanos(u64::try_from(self.0.saturating_sub(earlier.0)).unwrap_or(0))
    }
}
