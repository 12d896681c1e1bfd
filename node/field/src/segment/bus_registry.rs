//! The registry of this node's running buses, for status, metrics and reach reports.

use labkeeper_drivers::bus::{BusHandle, BusStats, DeviceStats};
use labkeeper_drivers::health::HealthState;
use labkeeper_model::Name;
use labkeeper_ownership::reach::Contact;
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// Identifies a bus: the devices of one segment that share an address.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BusKey {
    pub segment: String,
    pub address: String,
}

/// The running buses.
pub type BusRegistry = Mutex<BTreeMap<BusKey, BusHandle>>;

/// Returns the statistics of all running buses.
pub fn statistics(registry: &BusRegistry) -> Vec<(BusKey, BusStats)> {
    registry
        .lock()
        .iter()
        .map(|(key, handle)| (key.clone(), handle.stats()))
        .collect()
}

/// Returns the state of the communication with each device of the running buses.
pub fn contacts(registry: &BusRegistry) -> BTreeMap<Name, Contact> {
    let mut contacts = vec![];
    for handle in registry.lock().values() {
        handle.read_stats(|bus| {
            contacts.extend(
                bus.devices
                    .iter()
                    .map(|(name, device)| (name.clone(), contact(bus, device))),
            )
        });
    }
    contacts.into_iter().collect()
}

fn contact(bus: &BusStats, device: &DeviceStats) -> Contact {
    // A device is also offline if its polls never complete. A Python class may answer some requests
    // without its instrument.
    match (
        device.is_silent || device.health == HealthState::Offline,
        bus.link,
    ) {
        (true, HealthState::Online) => Contact::Silent,
        (true, _) => Contact::Disconnected,
        _ if bus.is_connecting || device.is_failing || device.health == HealthState::Connecting => {
            Contact::Waiting
        }
        _ => Contact::Responding,
    }
}

/// Counts the devices of a bus that respond.
pub fn devices_online(stats: &BusStats) -> u64 {
    stats
        .devices
        .values()
        .filter(|device| matches!(device.health, HealthState::Online | HealthState::Degraded))
        .count() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unresponsive_device_on_an_online_link_is_not_disconnected() {
        let well = DeviceStats {
            health: HealthState::Online,
            ..DeviceStats::default()
        };
        let silent = DeviceStats {
            health: HealthState::Offline,
            is_failing: true,
            is_silent: true,
            ..DeviceStats::default()
        };
        let devices = [("silent", &silent), ("well", &well)]
            .map(|(name, device)| (Name::new(name).expect("a name"), device.clone()));
        for link in [
            HealthState::Online,
            HealthState::Degraded,
            HealthState::Offline,
            HealthState::Connecting,
        ] {
            let bus = BusStats {
                link,
                devices: devices.clone().into(),
                ..BusStats::default()
            };
            let expected = if link == HealthState::Online {
                Contact::Silent
            } else {
                Contact::Disconnected
            };
            assert_eq!(
                (
                    contact(&bus, &silent),
                    contact(&bus, &well),
                    devices_online(&bus)
                ),
                (expected, Contact::Responding, 1),
                "{link:?}"
            );
            assert_eq!(
                contact(
                    &BusStats {
                        is_connecting: true,
                        ..bus
                    },
                    &well
                ),
                Contact::Waiting
            );
        }
    }
}
