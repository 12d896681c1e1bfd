//! Validates a device's `alive` key and the `max_age` of its tags.

use super::driver::AGE_MAX;
use super::{Findings, POLL_MIN};
use crate::message::Argument;
use crate::msg;
use crate::site::{Alive, DeviceSpec, ValueType};

pub(super) fn check_device(findings: &mut Findings, device: &DeviceSpec) {
    for (name, tag) in device.tags.iter().filter(|(_, tag)| tag.max_age.is_some()) {
        let key = ["tags", name.as_str(), "max_age"];
        findings.check_duration(&key, tag.max_age, POLL_MIN..=AGE_MAX);
        if !tag.access.is_readable() || tag.array.is_some() || device.is_computed() {
            findings.error(&key, msg!(max_age_does_not_apply), msg!(remove_it));
        }
    }

    if let Some(alive) = &device.alive {
        findings.within(&["alive"], |findings| check_alive(findings, device, alive));

        for further in alive.further() {
            let key = ["alive", "also"];
            findings.within(&key, |findings| check_alive(findings, device, &further));
        }
    }
}

fn check_alive(
    findings: &mut Findings,
    device: &DeviceSpec,
    Alive {
        tag: name,
        equals,
        changes_within,
        ..
    }: &Alive,
) {
    let Some(tag) = device
        .tags
        .get(name)
        .filter(|tag| tag.access.is_readable() && !tag.on_request && tag.array.is_none())
    else {
        return findings.error(
            &["tag"],
            msg!(unknown_alive_tag, name),
            msg!(name_alive_tag),
        );
    };

    if device
        .heartbeat
        .as_ref()
        .is_some_and(|heartbeat| heartbeat.tag == *name)
    {
        findings.error(
            &["tag"],
            msg!(alive_tag_is_heartbeat, name),
            msg!(name_tag_that_device_itself_sets),
        );
    }

    findings.check_duration(&["changes_within"], *changes_within, POLL_MIN..=AGE_MAX);
    match (equals, changes_within) {
        (Some(_), Some(_)) => findings.error(
            &[],
            msg!(equals_with_changes_within),
            msg!(keep_one_of_them),
        ),
        (None, None) if tag.value_type != ValueType::Bool => {
            let remedy = msg!(example_alive, name);
            findings.error(&[], msg!(not_a_bool, name), remedy);
        }
        (Some(value), None) => {
            if let Err(error) = tag.coerce(value) {
                findings.error(&["equals"], error.to_message(), msg!(give_possible_value));
            }
        }
        (None, Some(within)) if *within < device.poll_interval(tag).saturating_mul(2) => {
            findings.error(
                &["changes_within"],
                msg!(is_shorter_than_two_polls, name),
                msg!(lengthen_or_poll_faster),
            );
        }
        (None, _) => {}
    }
}
