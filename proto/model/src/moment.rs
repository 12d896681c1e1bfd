//! Points in time on a node's boot clock, which is the only clock that leases are measured with.
//!
//! The boot clock counts from the host's start, is never set, and keeps running while the host is
//! suspended. Unlike wall-clock times, moments of different nodes cannot be compared. This module
//! does not read a clock; callers pass the moment in.

use std::time::Duration;

/// Nanoseconds on the node's boot clock (enough for 584 years).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Moment(pub u64);

impl Moment {
    /// Adds `duration`, saturating at the largest representable moment.
    #[must_use]
    pub fn saturating_add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(nanos(duration)))
    }

    /// Subtracts `duration`, saturating at boot time.
    #[must_use]
    pub fn saturating_sub(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(nanos(duration)))
    }

    /// Returns the time since `earlier`, or zero if `earlier` is later.
    pub const fn saturating_since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arithmetic_saturates() {
        let second = Duration::from_secs(1);
        assert_eq!(Moment(5).saturating_add(second), Moment(1_000_000_005));
        assert_eq!(Moment(5).saturating_add(Duration::MAX), Moment(u64::MAX));
        assert_eq!(Moment(5).saturating_sub(second), Moment(0));
        assert_eq!(Moment(1_000_000_005).saturating_since(Moment(5)), second);
        assert_eq!(Moment(5).saturating_since(Moment(6)), Duration::ZERO);
    }
}
