//! A bus is one task that owns one connection and performs one request at a time.
//!
//! Devices at the same address share a bus, for example several units behind one gateway port. All
//! other devices have separate buses. A dead device therefore delays only the devices on its own
//! bus, and the scheduler bounds that delay.
//!
//! ```text
//!   handle.rs ── commands ──► queues.rs ──► task.rs, commands.rs, polls.rs ──► driver
//!       ▲                                            │      ▲
//!       └── stats.rs, milestones.rs, write_trace.rs ◄┘      └── factory.rs, at each start
//! ```
//!
//! Commands have priority over polls, and can run between two requests of one poll. Devices are
//! served round-robin. For each device, writes go before single reads. After a burst of commands,
//! one poll request runs, so that a flood of commands cannot starve polling. Reads that clients
//! request have the lowest priority; see `measure.rs`. Safe values and stops have the highest; see
//! `priority.rs`.
//!
//! If the task panics or hangs, its supervisor starts a new one. The handles stay valid.
//!
//! The bus does not depend on any protocol. It exchanges values per tag with its driver.
//!
//! It does not depend on leases or setpoints either. The owner supplies a lease check, and its
//! rules for writes. `guard.rs` applies them immediately before the frame is sent. Only a priority
//! write is sent before the device has been read once.

mod commands;
mod confirmation;
mod current_sink;
mod ending;
mod erased_driver;
mod factory;
mod guard;
mod handle;
mod heartbeat;
mod ignored_reads;
mod last_values;
mod liveness;
mod measure;
mod milestones;
mod options;
mod overtaken;
mod poll_group;
mod polls;
mod priority;
mod priority_queue;
mod quality;
mod queues;
mod requirements;
mod stats;
mod task;
mod timer;
mod write_trace;

pub use ending::{KeptBus, UnchangedDevices};
pub use factory::{BusFactory, BusTask};
pub use guard::{NoRules, Restriction, WriteRules};
pub use handle::BusHandle;
pub use last_values::MissedChanges;
pub use measure::Measured;
pub use milestones::Milestones;
pub use options::{AddressRule, BusOptions, LeaseCheck, ProgressCallback};
pub use quality::ValueStatus;
pub use queues::{QUEUE_LEN, WriteReceipt};
pub use stats::{BusStats, DeviceStats, ErrorCounts, QueueStats};
pub use write_trace::{ENTRIES_MAX, WriteEntry, WriteStatus};

use crate::array::Array;
use labkeeper_model::site::{DeviceSpec, DriverKind, Fencing};
use labkeeper_model::{Moment, Name, Sample, Timestamp, Value};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Receives the samples that a bus reads.
pub trait SampleSink: Send + Sync {
    /// Receives one sample, good or bad, in timestamp order. It is called from the bus task and
    /// must not block.
    ///
    /// Every poll produces one sample for each tag that it covers. A bad sample carries the last
    /// value that this bus read. While a device or its connection is in backoff, nothing is read or
    /// reported.
    ///
    /// `index` is the tag's position among the tags of its device, sorted by name. A lookup by name
    /// would cost more than reading the tag.
    fn sample(&self, device: &Name, tag: &Name, index: usize, sample: Sample);

    /// Like [`Self::sample`], for a sample of a block. It was taken at `taken_at` on the boot
    /// clock.
    fn block_sample(
        &self,
        device: &Name,
        tag: &Name,
        index: usize,
        sample: Sample,
        _taken_at: Moment,
    ) {
        self.sample(device, tag, index, sample);
    }

    /// Receives a change that a poll has overtaken, for the history alone. It belongs before the
    /// poll with the value `polled`, or else at the end. `is_reported` says that it also follows as
    /// a sample. Returns whether it is recorded.
    fn overtaken(
        &self,
        _device: &Name,
        _tag: &Name,
        _change: &Sample,
        _polled: Option<&Value>,
        _is_reported: bool,
    ) -> bool {
        false
    }

    /// Like [`Self::sample`], for a change that the history already has.
    fn recorded_sample(&self, device: &Name, tag: &Name, index: usize, sample: Sample) {
        self.sample(device, tag, index, sample);
    }

    /// Called when changes of a tag were lost since its last sample. `count` is 0 if it is unknown.
    fn dropped(&self, _device: &Name, _tag: &Name, _count: u64) {}

    /// Receives the array of an array tag, just before the sample with the same time that
    /// summarizes it.
    fn array(&self, _device: &Name, _tag: &Name, _array: Arc<Array>, _time: Timestamp) {}

    /// Called after a sample if the device responded with an unreliable value, as for a broken
    /// sensor. The last good value must then be treated as invalid. This differs from a missing
    /// response, after which the last good value may still be correct.
    fn mark_unreliable(&self, _device: &Name, _tag: &Name) {}

    /// Called before a sample whose quality message differs from that of the previous sample. The
    /// message tells users why the quality is not good. `None` means that it is good again.
    fn set_quality_message(&self, _device: &Name, _tag: &Name, _message: Option<&str>) {}

    /// Returns whether an earlier bus or owner has reported a tag as stale with this message, and
    /// it has not been good since.
    fn was_stale(&self, _device: &Name, _tag: &Name, _message: &str) -> bool {
        false
    }
}

/// The configuration of one bus.
#[derive(Clone, Debug, PartialEq)]
pub struct BusSpec {
    /// The driver that all of its devices use.
    pub driver: DriverKind,
    /// The `host:port` to connect to.
    pub address: String,
    /// The devices, by name. All have this driver and this address.
    pub devices: BTreeMap<Name, DeviceSpec>,
}

impl BusSpec {
    /// Returns the segment and the gate address, if the devices are behind a gate. Devices at one
    /// address all have the same gate, or none.
    pub fn gate(&self) -> Option<(&Name, &str)> {
        self.devices
            .values()
            .find_map(|device| match &device.fencing {
                Fencing::Gate { address } => Some((&device.segment, address.as_str())),
                _ => None,
            })
    }
}

/// Groups devices into buses. Devices with the same driver and address share a bus. The result is
/// sorted by driver and address.
pub fn buses(devices: impl Iterator<Item = (Name, DeviceSpec)>) -> Vec<BusSpec> {
    let mut by_address: BTreeMap<(DriverKind, String), Vec<(Name, DeviceSpec)>> = BTreeMap::new();
    for (name, device) in devices {
        by_address
            .entry((device.driver, device.address.clone()))
            .or_default()
            .push((name, device));
    }
    // A map that is built at once fills its nodes. Inserting in order would leave them half empty.
    by_address
        .into_iter()
        .map(|((driver, address), devices)| BusSpec {
            driver,
            address,
            devices: devices.into_iter().collect(),
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn device(address: &str, unit_id: u8) -> DeviceSpec {
        DeviceSpec {
            segment: Name::new("cryo").unwrap(),
            address: address.into(),
            unit_id,
            poll: Duration::from_millis(100),
            timeout: Duration::from_millis(100),
            ..DeviceSpec::default()
        }
    }

    #[test]
    fn devices_at_one_address_share_a_bus() {
        let named =
            |name: &str, address: &str, unit| (Name::new(name).unwrap(), device(address, unit));
        let buses = buses(
            [
                named("a", "10.0.0.1:502", 1),
                named("b", "10.0.0.2:502", 1),
                named("c", "10.0.0.1:502", 2),
            ]
            .into_iter(),
        );
        let shape: Vec<(&str, Vec<&str>)> = buses
            .iter()
            .map(|b| {
                (
                    b.address.as_str(),
                    b.devices.keys().map(Name::as_str).collect(),
                )
            })
            .collect();
        assert_eq!(
            shape,
            [
                ("10.0.0.1:502", vec!["a", "c"]),
                ("10.0.0.2:502", vec!["b"])
            ]
        );
    }
}
