//! Validates the key `position` of a setpoint.

use super::Findings;
use crate::msg;
use crate::site::{DeviceSpec, TagSpec};

pub(super) fn check_tag(findings: &mut Findings, device: &DeviceSpec, tag: &TagSpec) {
    let Some(name) = &tag.position else {
        return;
    };
    let quoted = format!("{:?}", name.as_str());

    if !tag.access.is_writable() || tag.action.is_some() {
        return findings.error(
            &["position"],
            msg!(tag_is_not_setpoint),
            msg!(move_key_to_setpoint),
        );
    }
    if !is_quantity(tag) {
        return findings.error(&["position"], msg!(position_needs_number), msg!(remove_it));
    }

    let is_usable = |other: &&TagSpec| {
        other.access.is_readable()
            && !other.on_request
            && other.action.is_none()
            && is_quantity(other)
    };
    let Some(position) = device.tags.get(name).filter(is_usable) else {
        return findings.error(
            &["position"],
            msg!(invalid_position_tag, quoted),
            msg!(name_polled_number_of_same_device),
        );
    };

    // A ramp writes values that it has computed from this reading.
    let has_units = !tag.unit.is_empty() && !position.unit.is_empty();
    if has_units && position.unit != tag.unit {
        findings.error(
            &["position"],
            msg!(position_has_other_unit, quoted, &position.unit, &tag.unit),
            msg!(give_position_the_same_unit),
        );
    }
}

fn is_quantity(tag: &TagSpec) -> bool {
    tag.value_type.is_number() && tag.array.is_none() && tag.labels.is_empty()
}
