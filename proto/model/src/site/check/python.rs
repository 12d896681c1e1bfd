//! Validates a device whose driver is a Python class. Whether the class implements the tags is only
//! checked when it runs.

use super::{Findings, INTERVAL_MAX};
use crate::site::{DeviceSpec, Fencing, NoValueCodes, PythonLink, PythonOptions, TagSpec};
use crate::{Name, Value, msg};
use std::collections::BTreeSet;
use std::time::Duration;

/// Maximum number of settings, which is ten times as many as a serial line has. Even with the
/// longest texts, the settings fit into the first frame that is sent to the driver process.
const SETTINGS_MAX: usize = 64;

fn is_identifier(text: &str) -> bool {
    Name::new(text).is_ok()
        && !text.starts_with(|c: char| c.is_ascii_digit())
        && !text.contains(['-', '.'])
}

pub(super) fn check_device(findings: &mut Findings, name: &Name, device: &DeviceSpec) {
    let Some(python) = &device.python else {
        return findings.error(&["code"], msg!(is_missing), msg!(generate_with_driver_tags));
    };

    findings.check_text_len("code", "", &python.code);
    if !PythonOptions::is_digest(&python.digest) {
        findings.error(
            &["digest"],
            msg!(invalid_digest, PythonOptions::DIGEST_LEN),
            msg!(generate_with_driver_tags),
        );
    }
    if !is_identifier(&python.class) {
        findings.error(&["class"], msg!(invalid_class_name), msg!(example_class));
    }

    if matches!(python.link, PythonLink::Own | PythonLink::None)
        && device.address != PythonOptions::placeholder_address(name)
    {
        findings.error(
            &["link"],
            msg!(
                wrong_placeholder_address,
                PythonOptions::placeholder_address(name)
            ),
            msg!(apply_site_from_file),
        );
    }

    match python.link {
        PythonLink::Host
            if device.fencing
                != (Fencing::Gate {
                    address: device.address.clone(),
                }) =>
        {
            findings.error(&["fence"], msg!(host_has_own_gate), msg!(remove_it));
        }
        link if !link.has_address() && device.fencing != Fencing::LeaseOnly => {
            findings.error(
                &["fence"],
                msg!(no_connection_to_fence),
                msg!(remove_or_use_host),
            );
        }
        _ => {}
    }

    findings.check_duration(
        &["open_timeout"],
        python.open_timeout,
        Duration::from_millis(1)..=INTERVAL_MAX,
    );
    check_link(findings, &device.address, python);
    check_settings(findings, python);
}

fn check_link(findings: &mut Findings, address: &str, python: &PythonOptions) {
    if python.link.is_opened_by_runtime() {
        findings.check_text_len("link", "", address);
    }
    let is_printable =
        !address.is_empty() && !address.contains(|c: char| c.is_control() || c == '?');
    let is_port = ["/", "COM", "socket://", "rfc2217://"]
        .iter()
        .any(|start| address.starts_with(start));
    if (python.link == PythonLink::Visa && !is_printable)
        || (python.link == PythonLink::Serial && !(is_printable && is_port))
    {
        findings.error(
            &["link"],
            msg!(invalid_link_address, format!("{address:?}")),
            msg!(example_link),
        );
    }

    let mut names = BTreeSet::new();
    let mut is_valid = |option: &str| {
        option.split_once('=').is_some_and(|(name, value)| {
            names.insert(name.to_owned()) && is_link_option(python.link, name, value)
        })
    };
    if let Some(option) = python
        .link_options
        .split('&')
        .filter(|_| !python.link_options.is_empty())
        .find(|option| !is_valid(option))
    {
        findings.error(
            &["link"],
            msg!(invalid_link_option, format!("{option:?}")),
            msg!(list_link_options),
        );
    }
}

fn is_link_option(link: PythonLink, name: &str, value: &str) -> bool {
    let number = value
        .parse::<u32>()
        .ok()
        .filter(|number| number.to_string() == value);

    match name {
        "baud" => link.is_opened_by_runtime() && number.is_some_and(|baud| baud > 0),
        "format" => {
            link.is_opened_by_runtime()
                && matches!(
                    value.as_bytes(),
                    [b'5'..=b'8', b'N' | b'E' | b'O', b'1' | b'2']
                )
        }
        "flow" => link.is_opened_by_runtime() && ["none", "rtscts", "xonxoff"].contains(&value),
        "backend" => link == PythonLink::Visa && ["@py", "@ivi"].contains(&value),
        "gpib" => {
            matches!(link, PythonLink::Tcp | PythonLink::Serial)
                && number.is_some_and(|address| address <= 30)
        }
        _ => false,
    }
}

/// Validates a device that has the same address as an earlier one, if one of them has a Python
/// driver.
pub(super) fn check_shared_link(
    findings: &mut Findings,
    device: &DeviceSpec,
    (name, first): (&Name, &DeviceSpec),
) {
    let can_share = |python: &&PythonOptions| {
        python.link == PythonLink::Tcp || python.link.is_opened_by_runtime()
    };
    let both = device
        .python
        .as_ref()
        .filter(can_share)
        .zip(first.python.as_ref().filter(can_share));

    let Some((python, other)) = both.filter(|_| findings.allows_shared_links) else {
        return findings.error(
            &[],
            msg!(python_link_is_shared, name, device.address),
            msg!(merge_python_classes),
        );
    };

    let line_options = |python: &PythonOptions| -> BTreeSet<String> {
        python
            .link_options
            .split('&')
            .filter(|option| !option.is_empty() && !option.starts_with("gpib="))
            .map(str::to_owned)
            .collect()
    };

    if first.segment != device.segment {
        findings.error(
            &["segment"],
            msg!(line_in_two_segments, name, first.segment),
            msg!(put_both_into_one_segment),
        );
    } else if python.link != other.link || line_options(python) != line_options(other) {
        findings.error(
            &["link"],
            msg!(differs_at_same_address, name),
            msg!(declare_same_for_connection),
        );
    }
}

fn check_settings(findings: &mut Findings, python: &PythonOptions) {
    if python.link == PythonLink::Host && !python.settings.is_empty() {
        findings.error(
            &["settings"],
            msg!(host_takes_no_settings),
            msg!(pass_settings_to_host),
        );
    }
    if python.settings.len() > SETTINGS_MAX {
        findings.error(
            &["settings"],
            msg!(too_many_settings, SETTINGS_MAX),
            msg!(keep_tables_in_driver_code),
        );
    }

    for (key, value) in &python.settings {
        match value {
            _ if !is_identifier(key) => findings.error(
                &["settings", key],
                msg!(invalid_argument_name),
                msg!(use_init_argument_name),
            ),
            Value::Text(text) => findings.check_text_len("settings", key, text),
            Value::F64(number) if !number.is_finite() => findings.error(
                &["settings", key],
                msg!(is_not_finite),
                msg!(give_finite_number),
            ),
            _ => {}
        }
    }
}

pub(super) fn check_tag(findings: &mut Findings, tag: &TagSpec) {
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
                msg!(not_for_python_driver),
                msg!(return_scaled_value),
            );
        }
    }
}
