//! Provides the node's clocks to the drivers, so that samples and write traces use the same clocks
//! as the lease.

use labkeeper_drivers::clock::Clock;
use labkeeper_host::clock;
use labkeeper_model::Timestamp;

/// The node's clocks.
#[derive(Clone, Copy, Debug, Default)]
pub struct NodeClock;

impl Clock for NodeClock {
    fn now(&self) -> Timestamp {
        clock::now()
    }

    fn boot_ns(&self) -> u64 {
        clock::boot().0
    }
}
