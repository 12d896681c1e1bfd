//! Validates a device's `requirements`.

use super::Findings;
use crate::message::Argument;
use crate::site::{DeviceSpec, Requirement, TagSpec};
use crate::{Name, Value, msg};

/// Each requirement can add a request to every poll, readback and write.
const REQUIREMENTS_MAX: usize = 16;

pub(super) fn check_device(findings: &mut Findings, device: &DeviceSpec) {
    if device.requirements.is_empty() {
        return;
    }

    for requirement in &device.requirements {
        findings.check_text_len("requirements", "remedy", &requirement.remedy);
    }

    findings.within(&["requirements"], |findings| {
        if !Requirement::is_supported(device.driver) {
            return findings.error(&[], msg!(requirements_need_polling_driver), msg!(remove_it));
        }
        if device.requirements.len() > REQUIREMENTS_MAX {
            let message = msg!(too_many_requirements, REQUIREMENTS_MAX);
            return findings.error(&[], message, msg!(remove_it));
        }

        for requirement in &device.requirements {
            check_condition(findings, device, requirement);
            check_dependents(findings, device, requirement);
        }
    });
}

fn check_condition(findings: &mut Findings, device: &DeviceSpec, requirement: &Requirement) {
    let name = &requirement.tag;
    let is_polled = |tag: &&TagSpec| tag.access.is_readable() && !tag.on_request;
    let tag = device.tags.get(name).filter(is_polled);
    let Some(tag) = tag.filter(|tag| tag.array.is_none()) else {
        return findings.error(&[], msg!(unknown_alive_tag, name), msg!(name_alive_tag));
    };

    let mut all = device.requirements.iter();
    if all.any(|other| other.applies_to.contains(name)) {
        let message = msg!(required_tag_has_requirement, name);
        findings.error(&[], message, msg!(remove_from_applies_to));
    }

    let is_tolerance_valid = requirement.tolerance.is_finite() && requirement.tolerance >= 0.0;
    if requirement.equals.is_empty() || !is_tolerance_valid {
        let message = msg!(requirement_cannot_be_met, name);
        findings.error(&[], message, msg!(give_possible_value));
    }
    for value in &requirement.equals {
        check_value(findings, name, tag, value);
    }
}

fn check_dependents(findings: &mut Findings, device: &DeviceSpec, requirement: &Requirement) {
    for name in &requirement.applies_to {
        let Some(tag) = device.tags.get(name) else {
            let message = msg!(requirement_for_unknown_tag, name);
            findings.error(&[], message, msg!(remove_from_applies_to));
            continue;
        };

        if let Some(value) = &requirement.confirms {
            check_value(findings, name, tag, value);
        }
    }
}

fn check_value(findings: &mut Findings, name: &Name, tag: &TagSpec, value: &Value) {
    if let Err(error) = tag.coerce(value) {
        let message = msg!(impossible_value_in_requirement, name, error.to_message());
        findings.error(&[], message, msg!(give_possible_value));
    }
}
