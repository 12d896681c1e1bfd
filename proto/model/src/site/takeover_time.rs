//! Computes the worst-case time for which a device is uncontrolled after its owner fails.
//!
//! ```text
//!  last poll     owner and leader fail    new leader     lease expired          connected, first reading
//!     |---- poll -----|----- election -----|- lease, guard -|------ connect -------|
//! ```
//!
//! The election usually overlaps the lease. The phases add up in the worst case: the owner is also
//! the leader, and the new leader applies its last renewal only after the election. If the failed
//! node is not the leader, there is no election.

use super::DeviceSpec;
use crate::LeaseTerms;
use std::fmt;
use std::time::Duration;

/// The phases of the worst-case takeover of one device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TakeoverTime {
    /// The time between the last request and the owner's failure.
    pub poll: Duration,
    /// The time until a new leader has committed an entry.
    pub election: Duration,
    /// The time until the leader may assign the segment to another node.
    pub lease: Duration,
    /// The time until the new owner has connected and has a reading. It allows the device's timeout
    /// once for connecting and once for reading, plus the device's pause after connecting.
    pub connect: Duration,
}

impl TakeoverTime {
    /// Computes the phases for a device from its owner's lease terms and the longest election that
    /// the nodes' timing allows.
    pub fn for_device(device: &DeviceSpec, terms: &LeaseTerms, election: Duration) -> Self {
        let connect = device
            .timeout
            .saturating_mul(2)
            .saturating_add(device.modbus.after_connect);
        // If the watchdog expects a heartbeat, polls do not reset it.
        let poll = device
            .heartbeat
            .as_ref()
            .map_or(device.poll, |heartbeat| heartbeat.every);
        Self {
            poll,
            election,
            lease: terms.expiry_delay(),
            connect,
        }
    }

    pub fn total(&self) -> Duration {
        self.poll
            .saturating_add(self.election)
            .saturating_add(self.lease)
            .saturating_add(self.connect)
    }
}

impl fmt::Display for TakeoverTime {
    /// Formats the sum with each phase rounded up to milliseconds:
    /// `500ms since the last poll + ... = 5.3s`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let round_up = |part: Duration| {
            Duration::from_millis(
                u64::try_from(part.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX),
            )
        };
        write!(
            f,
            "{:?} since the last poll + {:?} election + {:?} lease and guard + {:?} to connect and read = {:?}",
            round_up(self.poll),
            round_up(self.election),
            round_up(self.lease),
            round_up(self.connect),
            round_up(self.total())
        )
    }
}
