//! Decides which driver processes start first when many wait. Does no I/O.

use labkeeper_drivers::python::StartPriority;
use labkeeper_expression::interlock_inputs;
use labkeeper_model::Name;
use labkeeper_model::site::{DeviceSpec, SiteSpec, TagSpec};
use std::collections::{BTreeMap, BTreeSet};

pub(super) struct StartOrder {
    /// The devices with an input or an output of an interlock. The interlocks of other segments
    /// count too, because they trip if an input stays away.
    interlock_devices: BTreeSet<String>,
}

impl StartOrder {
    pub(super) fn of(site: &SiteSpec) -> Self {
        let mut interlock_devices = BTreeSet::new();
        for interlock in site.interlocks.values() {
            let inputs = interlock_inputs(site, interlock);
            let inputs = inputs.iter().map(|input| &input.path);
            for tag in inputs.chain(&interlock.tags) {
                interlock_devices.insert(tag.device().to_owned());
            }
        }

        Self { interlock_devices }
    }

    /// Returns the highest priority among the devices of one bus.
    pub(super) fn priority_of_bus(&self, devices: &BTreeMap<Name, DeviceSpec>) -> StartPriority {
        let has_interlock = |name: &Name| self.interlock_devices.contains(name.as_str());
        if devices.keys().any(has_interlock) {
            StartPriority::Interlock
        } else if devices.values().any(needs_protective_writes) {
            StartPriority::SafeValue
        } else {
            StartPriority::Ordinary
        }
    }
}

/// A takeover or a user may make such a device safe, and its watchdog waits for the heartbeat.
fn needs_protective_writes(device: &DeviceSpec) -> bool {
    let can_be_made_safe = |tag: &TagSpec| tag.safe.is_some() || tag.stop.is_some();
    device.heartbeat.is_some() || device.tags.values().any(can_be_made_safe)
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::Value;

    #[test]
    fn bus_has_the_priority_of_its_most_important_device() {
        let order = StartOrder {
            interlock_devices: BTreeSet::from(["level".to_owned()]),
        };
        let priority = |names: &[&str]| {
            let devices = names.iter().map(|text| {
                let name = Name::new(text).expect("a name");
                let tag = TagSpec {
                    safe: (*text == "magnet").then_some(Value::F64(0.0)),
                    ..TagSpec::default()
                };
                let tags = BTreeMap::from([(name.clone(), tag)]).into();
                (
                    name,
                    DeviceSpec {
                        tags,
                        ..DeviceSpec::default()
                    },
                )
            });
            order.priority_of_bus(&devices.collect())
        };

        assert_eq!(priority(&["meter"]), StartPriority::Ordinary);
        assert_eq!(priority(&["meter", "magnet"]), StartPriority::SafeValue);
        assert_eq!(
            priority(&["meter", "magnet", "level"]),
            StartPriority::Interlock
        );
    }
}
