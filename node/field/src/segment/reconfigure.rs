//! Decides how a change of the site configuration affects a running segment. Does no I/O.
//!
//! | devices at one address | bus | connection |
//! |---|---|---|
//! | all unchanged | keeps running | stays open |
//! | some unchanged, or behind a broker with the same login | replaced | passed to the new bus |
//! | all changed or removed | closed, and opened again if needed | closed in order |

use labkeeper_drivers::descriptor;
use labkeeper_model::site::{
    DeviceSpec, Fencing, Priority, SiteSpec, TagDisplay, has_same_reading,
};
use labkeeper_model::{Name, TagPath};
use std::collections::{BTreeMap, BTreeSet};

/// The effect of a new configuration on the devices of one segment.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct SegmentEdit {
    /// The devices that are added, changed or removed.
    pub changed: BTreeSet<Name>,
    /// Their old and new addresses, each with whether its connection stays open.
    pub addresses: BTreeMap<String, bool>,
}

impl SegmentEdit {
    pub fn new(old: &SiteSpec, new: &SiteSpec, segment: &str) -> Self {
        let mut edit = Self::default();
        for (name, device) in devices_of(old, segment).chain(devices_of(new, segment)) {
            if edit.changed.contains(name) || !is_unchanged(old, new, name.as_str()) {
                edit.changed.insert(name.clone());
                edit.addresses.insert(device.address.clone(), false);
            }
        }

        // Validation ensures that the devices at one address agree on the settings of their
        // connection.
        let before: BTreeMap<_, _> = devices_of(old, segment)
            .map(|(_, device)| (&device.address, device))
            .collect();
        for (name, device) in devices_of(new, segment) {
            if let (Some(is_kept), Some(previous)) = (
                edit.addresses.get_mut(&device.address),
                before.get(&device.address),
            ) {
                *is_kept |= !edit.changed.contains(name)
                    || (descriptor(previous).can_keep_connection(previous, device)
                        && gate(previous) == gate(device));
            }
        }

        edit
    }

    /// Returns whether the connection to an address stays open.
    pub fn keeps_connection(&self, address: &str) -> bool {
        self.addresses.get(address).is_none_or(|is_kept| *is_kept)
    }
}

/// Iterates over the devices of a segment.
pub(crate) fn devices_of<'s>(
    site: &'s SiteSpec,
    segment: &'s str,
) -> impl Iterator<Item = (&'s Name, &'s DeviceSpec)> {
    site.devices
        .iter()
        .filter(move |(_, device)| device.segment.as_str() == segment)
}

/// Returns whether a device has the same control settings in both configurations.
pub(crate) fn is_unchanged(old: &SiteSpec, new: &SiteSpec, device: &str) -> bool {
    let specs = old.devices.get(device).zip(new.devices.get(device));
    specs.is_some_and(|(old, new)| {
        old == new || control_config(old.clone()) == control_config(new.clone())
    })
}

/// Returns whether a reading of a tag from before a change is still valid after it.
pub(crate) fn keeps_reading(old: &SiteSpec, new: &SiteSpec, tag: &TagPath) -> bool {
    let specs = old.tag(tag).zip(new.tag(tag));
    specs.is_some_and(|(old, new)| {
        has_same_reading(old, new) && (&old.1.unit, old.1.valid) == (&new.1.unit, new.1.valid)
    })
}

/// Finds the tags whose readings pause at a change, because their device or the device of one of
/// their inputs restarts.
pub(super) struct ChangedInputs<'s> {
    old: &'s SiteSpec,
    new: &'s SiteSpec,
    /// Whether each device that has been compared restarts.
    devices: BTreeMap<String, bool>,
}

impl<'s> ChangedInputs<'s> {
    pub(super) const fn new(old: &'s SiteSpec, new: &'s SiteSpec) -> Self {
        Self {
            old,
            new,
            devices: BTreeMap::new(),
        }
    }

    pub(super) fn contains(&mut self, tag: &TagPath) -> bool {
        let mut open = vec![tag.clone()];
        let mut seen = BTreeSet::new();
        while let Some(tag) = open.pop() {
            let restarts = || {
                self.old.devices.contains_key(tag.device())
                    && !is_unchanged(self.old, self.new, tag.device())
            };
            let is_restarting = *self
                .devices
                .entry(tag.device().to_owned())
                .or_insert_with(restarts);
            if is_restarting {
                return true;
            }

            for input in crate::computed::inputs_of(self.new, &tag) {
                let is_new = seen.insert(input.clone());
                if is_new {
                    open.push(input);
                }
            }
        }
        false
    }
}

/// Removes the settings that do not affect control: descriptions, display settings, alarms,
/// recording, former tag names and the simulated model.
fn control_config(mut device: DeviceSpec) -> DeviceSpec {
    for tag in device.tags.values_mut() {
        tag.description.clear();
        tag.display = TagDisplay::default().into();
        tag.alarms.clear();
        tag.setpoint_alarm = true;
        tag.measure_needs_operate = false;
        tag.record = None;
        tag.was.clear();
        if let Some(action) = &mut tag.action {
            action.help.clear();
        }
    }

    descriptor(&device).omit_defaults(&mut device);
    DeviceSpec {
        description: String::new(),
        comm_priority: Priority::default(),
        setpoint_alarm: true,
        simulate: None,
        ..device
    }
}

fn gate(device: &DeviceSpec) -> Option<&str> {
    if let Fencing::Gate { address } = &device.fencing {
        Some(address.as_str())
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::site::{Access, DriverKind, TagSpec};
    use std::time::Duration;

    /// Returns whether all devices keep running, and whether the connection stays open, when one
    /// device is changed.
    fn effect_at(
        driver: DriverKind,
        has_neighbour: bool,
        change: fn(&mut DeviceSpec),
    ) -> (bool, bool) {
        let name = |text: &str| Name::new(text).unwrap();
        let door = DeviceSpec {
            segment: name("a"),
            driver,
            address: "shared:1".into(),
            ..DeviceSpec::default()
        };
        let plug = DeviceSpec {
            tags: [(
                name("on"),
                TagSpec {
                    access: Access::ReadWrite,
                    ..TagSpec::default()
                },
            )]
            .into(),
            ..door.clone()
        };
        let door = if has_neighbour {
            door
        } else {
            DeviceSpec {
                address: "other:1".into(),
                ..door
            }
        };
        let old = SiteSpec {
            devices: [(name("door"), door), (name("plug"), plug)].into(),
            ..SiteSpec::default()
        };
        let mut new = old.clone();
        change(new.devices.get_mut("plug").unwrap());
        let edit = SegmentEdit::new(&old, &new, "a");
        assert!(
            !edit.changed.contains("door") && !edit.addresses.contains_key("other:1"),
            "{edit:?}"
        );
        (edit.changed.is_empty(), edit.keeps_connection("shared:1"))
    }

    fn effect_of(change: fn(&mut DeviceSpec)) -> (bool, bool) {
        effect_at(DriverKind::Mqtt, false, change)
    }

    #[test]
    fn unchanged_device_keeps_a_shared_connection_open() {
        for driver in [DriverKind::Mqtt, DriverKind::ModbusRtu] {
            assert_eq!(
                effect_at(driver, true, |plug| plug.timeout *= 2),
                (false, true)
            );
            assert_eq!(
                effect_at(driver, true, |plug| plug.segment = Name::new("b").unwrap()),
                (false, true)
            );
        }
        assert_eq!(
            effect_at(DriverKind::ModbusRtu, false, |plug| plug.timeout *= 2),
            (false, false)
        );
    }

    #[test]
    fn display_settings_do_not_restart_the_device() {
        let change = |plug: &mut DeviceSpec| {
            let bool_labels = Some(["closed".into(), "open".into()]);
            plug.tags.get_mut("on").unwrap().display = TagDisplay {
                title: "Valve".into(),
                digits: Some(3),
                bool_labels,
                ..TagDisplay::default()
            }
            .into();
        };
        assert_eq!(effect_of(change), (true, true));
        assert_eq!(
            effect_of(|plug| plug.simulate = Some("bank".into())),
            (true, true)
        );
    }

    #[test]
    fn default_pause_does_not_restart_the_device() {
        let change = |plug: &mut DeviceSpec| plug.modbus.pause = Some(Duration::ZERO);
        assert_eq!(
            effect_at(DriverKind::ModbusTcp, false, change),
            (true, true)
        );
        assert_eq!(
            effect_at(DriverKind::ModbusRtu, false, change),
            (false, false)
        );
    }

    #[test]
    fn broker_connection_is_kept_unless_its_login_changes_or_its_last_device_leaves() {
        assert_eq!(
            effect_of(|plug| plug.description = "Relay".into()),
            (true, true)
        );
        assert_eq!(effect_of(|plug| plug.timeout *= 2), (false, true));
        assert_eq!(effect_of(|plug| plug.mqtt.login.tls = true), (false, false));
        assert_eq!(
            effect_of(|plug| plug.segment = Name::new("b").unwrap()),
            (false, false)
        );
    }
}
