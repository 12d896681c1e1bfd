//! Tells whether this node's clock has counted the time for which the site was without power.

use labkeeper_host::clock;
use labkeeper_model::Timestamp;
use labkeeper_raft::Cluster;

/// Times that differ by more than this many nanoseconds are a step apart. The site time uses the
/// same limit.
const STEP_NS_MIN: u64 = 2_000_000_000;

/// The state of the clock after a restart of the whole site.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartClock {
    /// The clock has counted the outage, or there was no recent restart.
    Trusted,
    /// The length of the outage is unknown.
    Unset,
    /// The clock was set after the start, and the site time has followed it.
    SetLate,
}

impl StartClock {
    /// Returns the current state.
    pub fn of(cluster: &Cluster) -> Self {
        let site = cluster.site_clock();
        if !site.follows_site_restart() {
            return Self::Trusted;
        }
        if site.jump().is_some() {
            return Self::Unset;
        }
        let Some(booted) = clock::unset_boot_time() else {
            return Self::Trusted;
        };

        let first_takeover =
            cluster.read(|machine| machine.takeovers().next().map(|takeover| takeover.assigned));
        Self::after_unset_start(
            booted,
            clock::boot_time(),
            first_takeover,
            !is_step(clock::now(), clock::host_time()),
        )
    }

    /// `booted` and `booted_now` are the host's boot time as its clock gave it at the start, and as
    /// it does now.
    fn after_unset_start(
        booted: Timestamp,
        booted_now: Timestamp,
        first_takeover: Option<Timestamp>,
        site_agrees: bool,
    ) -> Self {
        if is_step(booted, booted_now) {
            if site_agrees {
                Self::SetLate
            } else {
                Self::Unset
            }
        } else if site_agrees && first_takeover.is_none_or(|first| booted < first) {
            // The host has been running for longer than the site.
            Self::Trusted
        } else {
            Self::Unset
        }
    }
}

const fn is_step(a: Timestamp, b: Timestamp) -> bool {
    a.0.abs_diff(b.0) > STEP_NS_MIN
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outage_has_no_length_until_the_site_follows_the_set_clock() {
        let at = |seconds: i64| Timestamp::from_millis(seconds * 1_000);
        let state = |booted_now, first, site_agrees| {
            StartClock::after_unset_start(at(100), at(booted_now), Some(at(first)), site_agrees)
        };
        assert_eq!(state(100, 0, true), StartClock::Unset);
        assert_eq!(state(900, 0, false), StartClock::Unset);
        assert_eq!(state(900, 0, true), StartClock::SetLate);
        assert_eq!(
            state(100, 200, true),
            StartClock::Trusted,
            "only the process has restarted"
        );
    }
}
