//! Validates a device whose driver is a Python class. Whether the class implements the tags is only checked when it runs.

use super::Findings;
use crate::site::{DeviceSpec, Fencing, NoValueCodes, PythonLink, PythonOptions, TagSpec};
use crate::{Name, Value, msg};

/// Maximum number of settings, which is ten times as many as a serial line has. Even with the longest texts, the settings fit into the
/// first frame that is sent to the driver process.
const SETTINGS_MAX: usize = 64;

fn is_identifier(text: &str) -> bool {
    Name::new(text).is_ok() && !text.starts_with(|c: char| c.is_ascii_digit()) && !text.contains(['-', '.'])
}

pub(super) fn check_device(findings: &mut Findings, name: &Name, device: &DeviceSpec) {
    let Some(python) = &device.python else { return findings.error(&["code"], msg!(is_missing), msg!(generate_with_driver_tags)) };
    findings.check_text_len("code", "", &python.code);
    if !PythonOptions::is_digest(&python.digest) {
        findings.error(&["digest"], msg!(invalid_digest, PythonOptions::DIGEST_LEN), msg!(generate_with_driver_tags));
    }
    if !is_identifier(&python.class) {
        findings.error(&["class"], msg!(invalid_class_name), msg!(example_class));
    }
    if !python.link.has_address() && device.address != PythonOptions::placeholder_address(name) {
        findings.error(&["link"], msg!(wrong_placeholder_address, PythonOptions::placeholder_address(name)), msg!(apply_site_from_file));
    }
    match python.link {
        PythonLink::Host if device.fencing != (Fencing::Gate { address: device.address.clone() }) => {
            findings.error(&["fence"], msg!(host_has_own_gate), msg!(remove_it));
        }
        PythonLink::Own | PythonLink::None if device.fencing != Fencing::LeaseOnly => {
            findings.error(&["fence"], msg!(no_connection_to_fence), msg!(remove_or_use_host));
        }
        _ => {}
    }
    check_settings(findings, python);
}

fn check_settings(findings: &mut Findings, python: &PythonOptions) {
    if python.link == PythonLink::Host && !python.settings.is_empty() {
        findings.error(&["settings"], msg!(host_takes_no_settings), msg!(pass_settings_to_host));
    }
    if python.settings.len() > SETTINGS_MAX {
        findings.error(&["settings"], msg!(too_many_settings, SETTINGS_MAX), msg!(keep_tables_in_driver_code));
    }
    for (key, value) in &python.settings {
        match value {
            _ if !is_identifier(key) => findings.error(&["settings", key], msg!(invalid_argument_name), msg!(use_init_argument_name)),
            Value::Text(text) => findings.check_text_len("settings", key, text),
            Value::F64(number) if !number.is_finite() => findings.error(&["settings", key], msg!(is_not_finite), msg!(give_finite_number)),
            _ => {}
        }
    }
}

pub(super) fn check_tag(findings: &mut Findings, tag: &TagSpec) {
    for (key, is_given) in [("scale", tag.scale != 1.0), ("offset", tag.offset != 0.0), ("invalid", tag.invalid != NoValueCodes::Never)] {
        if is_given {
            findings.error(&[key], msg!(not_for_python_driver), msg!(return_scaled_value));
        }
    }
}
