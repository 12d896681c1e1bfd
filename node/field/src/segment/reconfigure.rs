//! Decides how a change of the site configuration affects a running segment. Does no I/O.
//!
//! A segment is reopened if its control settings change. That resets its connections, except for those to MQTT brokers that can be kept.

use labkeeper_drivers::descriptor;
use labkeeper_expression::Expression;
use labkeeper_model::Name;
use labkeeper_model::site::{DeviceSpec, Fencing, InterlockSpec, Priority, SiteSpec, TagDisplay};
use labkeeper_ownership::interlock::of_segment;
use std::collections::{BTreeMap, BTreeSet};

/// Returns whether the control settings of a segment's devices and interlocks are the same in both configurations.
///
/// Descriptions and the settings for display, alarms and recording are ignored. The alarm task and the recorder apply changes themselves,
/// so changing an alarm limit closes no connection.
#[must_use]
pub fn has_same_control_config(old: &SiteSpec, new: &SiteSpec, segment: &str) -> bool {
    // Compare each requirement with its named conditions expanded. A change to any other condition then closes no connection.
    let interlocks = |site: &SiteSpec| -> Vec<_> {
        let expanded = |(name, spec): (&Name, &InterlockSpec)| {
            (name.clone(), InterlockSpec { description: String::new(), ..spec.clone() }, Expression::condition(&spec.require, site).ok())
        };
        of_segment(site, segment).map(expanded).collect()
    };
    control_configs(new, segment).eq(control_configs(old, segment)) && interlocks(new) == interlocks(old)
}

/// Iterates over the control settings of a segment's devices. Each item copies the tags of one device, so they are not collected.
fn control_configs<'s>(site: &'s SiteSpec, segment: &'s str) -> impl Iterator<Item = (&'s Name, DeviceSpec)> {
    let segment_devices = site.devices.iter().filter(move |(_, device)| device.segment.as_str() == segment);
    segment_devices.map(|(name, device)| (name, control_config(device.clone())))
}

/// Removes the settings that do not affect control: descriptions, display settings, alarms, recording and former tag names.
fn control_config(mut device: DeviceSpec) -> DeviceSpec {
    for tag in device.tags.values_mut() {
        tag.description.clear();
        tag.display = TagDisplay::default();
        tag.alarms.clear();
        tag.setpoint_alarm = true;
        tag.record = None;
        tag.was.clear();
    }
    DeviceSpec { description: String::new(), comm_priority: Priority::default(), setpoint_alarm: true, ..device }
}

/// Returns the addresses of the MQTT brokers whose connections stay open when the segment is reopened.
///
/// A connection is reset if its login or gate changes. It is also reset if a writable device leaves it, because the reset discards commands
/// that have not been delivered before another owner writes to that device (A15).
#[must_use]
pub fn kept_brokers(old: &SiteSpec, new: &SiteSpec, segment: &str) -> BTreeSet<String> {
    let is_candidate = |device: &&DeviceSpec| descriptor(device).can_keep_connection(device, device) && device.segment.as_str() == segment;
    let mut kept: BTreeMap<&String, &DeviceSpec> =
        new.devices.values().filter(is_candidate).map(|device| (&device.address, device)).collect();
    for (name, device) in old.devices.iter().filter(|(_, device)| is_candidate(device)) {
        let keeps_broker = new.devices.get(name).filter(is_candidate).is_some_and(|next| next.address == device.address);
        let is_writable = device.tags.values().any(|tag| tag.access.is_writable());
        let has_same_login_and_gate = kept
            .get(&device.address)
            .is_some_and(|next| descriptor(device).can_keep_connection(device, next) && gate(next) == gate(device));
        if !has_same_login_and_gate || (is_writable && !keeps_broker) {
            kept.remove(&device.address);
        }
    }
    kept.into_keys().cloned().collect()
}

fn gate(device: &DeviceSpec) -> Option<&str> {
    if let Fencing::Gate { address } = &device.fencing { Some(address.as_str()) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::site::{Access, DriverKind, TagSpec};

    /// Returns whether the segment keeps running, and whether it keeps its broker connection, when one of its two devices is changed.
    fn effect_of(change: fn(&mut DeviceSpec)) -> (bool, bool) {
        let name = |text: &str| Name::new(text).unwrap();
        let door = DeviceSpec { segment: name("a"), driver: DriverKind::Mqtt, address: "broker:1883".into(), ..DeviceSpec::default() };
        let plug = DeviceSpec { tags: [(name("on"), TagSpec { access: Access::ReadWrite, ..TagSpec::default() })].into(), ..door.clone() };
        let old = SiteSpec { devices: [(name("door"), door), (name("plug"), plug)].into(), ..SiteSpec::default() };
        let mut new = old.clone();
        change(new.devices.get_mut("plug").unwrap());
        (has_same_control_config(&old, &new, "a"), kept_brokers(&old, &new, "a").contains("broker:1883"))
    }

    #[test]
    fn display_settings_do_not_reopen_the_segment() {
        let change = |plug: &mut DeviceSpec| {
            let bool_labels = Some(["closed".into(), "open".into()]);
            plug.tags.get_mut("on").unwrap().display =
                TagDisplay { title: "Valve".into(), digits: Some(3), bool_labels, ..TagDisplay::default() };
        };
        assert_eq!(effect_of(change), (true, true));
    }

    #[test]
    fn broker_connection_is_kept_unless_its_login_changes_or_a_writable_device_leaves() {
        assert_eq!(effect_of(|plug| plug.description = "Relay".into()), (true, true));
        assert_eq!(effect_of(|plug| plug.timeout *= 2), (false, true));
        assert_eq!(effect_of(|plug| plug.mqtt.login.tls = true), (false, false));
        assert_eq!(effect_of(|plug| plug.segment = Name::new("b").unwrap()), (false, false));
    }
}
