//! Validates a computed device and its tags. `labkeeper-expression` validates their expressions.

use super::Findings;
use crate::Name;
use crate::site::{DeviceSpec, Fencing, NoValueCodes, TagSpec, ValueType};

pub(super) fn check_device(findings: &mut Findings, name: &Name, device: &DeviceSpec) {
    for (key, is_given) in [
        ("address", device.address != DeviceSpec::computed_address(name)),
        ("fence", device.fencing != Fencing::LeaseOnly),
        ("watchdog", device.watchdog.is_some()),
        ("effect", device.effect.is_some()),
        ("alive", device.alive.is_some()),
        ("simulate", device.simulate.is_some()),
    ] {
        if is_given {
            findings.error(&[key], "does not apply to a computed device, which has no connection".into(), "remove it");
        }
    }
}

pub(super) fn check_tag(findings: &mut Findings, tag: &TagSpec) {
    if tag.access.is_writable() {
        findings.error(&["access"], "a computed tag is read-only".into(), "remove it");
    }
    if !matches!(tag.value_type, ValueType::F64 | ValueType::Bool) {
        findings.error(&["type"], "a computed tag has the type f64 or bool".into(), "remove it for a number, or write \"bool\"");
    }
    for (key, is_given) in [("scale", tag.scale != 1.0), ("offset", tag.offset != 0.0), ("invalid", tag.invalid != NoValueCodes::Never)] {
        if is_given {
            findings.error(&[key], "does not apply to a computed tag".into(), "make it part of expr");
        }
    }
}
