//! Validates a device's `alive` key and the `max_age` of its tags.

use super::driver::AGE_MAX;
use super::{Findings, POLL_MIN};
use crate::site::{Alive, DeviceSpec, ValueType};

pub(super) fn check_device(findings: &mut Findings, device: &DeviceSpec) {
    for (name, tag) in device.tags.iter().filter(|(_, tag)| tag.max_age.is_some()) {
        let key = ["tags", name.as_str(), "max_age"];
        findings.check_duration(&key, tag.max_age, POLL_MIN..=AGE_MAX);
        if !tag.access.is_readable() || tag.array.is_some() || device.is_computed() {
            findings.error(&key, "does not apply to a write-only tag, an array or a computed tag".into(), "remove it");
        }
    }
    if let Some(alive) = &device.alive {
        findings.within(&["alive"], |findings| check_alive(findings, device, alive));
    }
}

fn check_alive(findings: &mut Findings, device: &DeviceSpec, Alive { tag: name, equals, changes_within }: &Alive) {
    let Some(tag) = device.tags.get(name).filter(|tag| tag.access.is_readable() && !tag.on_request && tag.array.is_none()) else {
        return findings.error(&["tag"], format!("the device has no polled or pushed tag {name}"), "name a flag, a state or a counter");
    };
    if device.heartbeat.as_ref().is_some_and(|heartbeat| heartbeat.tag == *name) {
        findings.error(&["tag"], format!("{name} is the heartbeat, which the owner writes"), "name a tag that the device itself sets");
    }
    findings.check_duration(&["changes_within"], *changes_within, POLL_MIN..=AGE_MAX);
    match (equals, changes_within) {
        (Some(_), Some(_)) => findings.error(&[], "has both equals and changes_within".into(), "keep one of them"),
        (None, None) if tag.value_type != ValueType::Bool => {
            let remedy = format!("write {{ tag = \"{name}\", equals = 1 }}, or use changes_within for a counter");
            findings.error(&[], format!("{name} is not a bool"), &remedy);
        }
        (Some(value), None) => {
            if let Err(error) = tag.coerce(value) {
                findings.error(&["equals"], error.to_string(), "give a value that the tag can have");
            }
        }
        (None, Some(within)) if *within < device.poll_interval(tag).saturating_mul(2) => {
            findings.error(&["changes_within"], format!("is shorter than two polls of {name}"), "lengthen it, or shorten the tag's poll");
        }
        (None, _) => {}
    }
}
