//! Validates a computed device and its tags. `labkeeper-expression` validates their expressions.

use super::Findings;
use crate::site::{DeviceSpec, Fencing, NoValueCodes, TagSpec, ValueType};
use crate::{Name, msg};

pub(super) fn check_device(findings: &mut Findings, name: &Name, device: &DeviceSpec) {
    for (key, is_given) in [
        (
            "address",
            device.address != DeviceSpec::computed_address(name),
        ),
        ("fence", device.fencing != Fencing::LeaseOnly),
        ("watchdog", device.watchdog.is_some()),
        ("effect", device.effect.is_some()),
        ("alive", device.alive.is_some()),
        ("simulate", device.simulate.is_some()),
    ] {
        if is_given {
            findings.error(&[key], msg!(not_for_computed_device), msg!(remove_it));
        }
    }
}

pub(super) fn check_tag(findings: &mut Findings, tag: &TagSpec) {
    if tag.access.is_writable() {
        findings.error(
            &["access"],
            msg!(computed_tag_is_read_only),
            msg!(remove_it),
        );
    }
    if !matches!(tag.value_type, ValueType::F64 | ValueType::Bool) {
        findings.error(
            &["type"],
            msg!(invalid_computed_type),
            msg!(remove_type_or_write_bool),
        );
    }

    for (key, is_given) in [
        ("scale", tag.scale != 1.0),
        ("offset", tag.offset != 0.0),
        ("invalid", tag.invalid != NoValueCodes::Never),
        ("over_range", tag.over_range.is_some()),
        ("under_range", tag.under_range.is_some()),
    ] {
        if is_given {
            findings.error(
                &[key],
                msg!(not_for_computed_tag),
                msg!(make_it_part_of_expr),
            );
        }
    }
}
