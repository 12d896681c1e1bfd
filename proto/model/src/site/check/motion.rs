//! Validates the keys `stop` and `done` of a setpoint.

use super::Findings;
use crate::message::Argument;
use crate::site::{DeviceSpec, Done, TagSpec, ValueType};
use crate::{Value, msg};

pub(super) fn check_tag(findings: &mut Findings, device: &DeviceSpec, tag: &TagSpec) {
    for (key, is_set) in [("stop", tag.stop.is_some()), ("done", tag.done.is_some())] {
        if is_set && (!tag.access.is_writable() || tag.action.is_some()) {
            return findings.error(
                &[key],
                msg!(tag_is_not_setpoint),
                msg!(move_key_to_setpoint),
            );
        }
    }

    if let Some(stop) = tag.stop.as_ref().filter(|stop| {
        device
            .tags
            .get(*stop)
            .and_then(TagSpec::stop_value)
            .is_none()
    }) {
        let remedy = msg!(name_stop_action);
        let needs_value = device
            .tags
            .get(stop)
            .and_then(|stop| stop.action.as_ref())
            .is_some_and(|action| action.needs_value);
        let remedy = if needs_value {
            msg!(remove_needs_value_from_that_action)
        } else {
            remedy
        };
        findings.error(
            &["stop"],
            msg!(invalid_stop_action, format!("{:?}", stop.as_str())),
            remedy,
        );
    }

    if let Some(done) = &tag.done {
        check_done(findings, device, tag, done);
    }
}

fn check_done(findings: &mut Findings, device: &DeviceSpec, tag: &TagSpec, done: &Done) {
    if !tag.access.is_readable() && tag.verify.is_none() {
        findings.error(&["done"], msg!(tag_has_no_readback), msg!(add_readback));
    }

    let is_usable = |other: &&TagSpec| {
        other.access.is_readable()
            && !other.on_request
            && other.array.is_none()
            && !std::ptr::eq(*other, tag)
    };
    let Some(other) = device.tags.get(&done.tag).filter(is_usable) else {
        let message = msg!(invalid_done_tag, format!("{:?}", done.tag.as_str()));
        return findings.error(
            &["done"],
            message,
            msg!(name_another_polled_tag_of_same_device),
        );
    };

    if done.equals.is_empty() && matches!(other.value_type, ValueType::Text(_)) {
        findings.error(
            &["done"],
            msg!(done_tag_is_text, format!("{:?}", done.tag.as_str())),
            msg!(example_done),
        );
    }
    if done.equals.is_empty() && other.value_type != ValueType::Bool && !other.labels.is_empty() {
        findings.error(
            &["done"],
            msg!(done_tag_has_labels, format!("{:?}", done.tag.as_str())),
            msg!(example_done),
        );
    }

    for value in &done.equals {
        if let Err(error) = other.coerce(value) {
            findings.error(
                &["done", "equals"],
                error.to_message(),
                msg!(choose_possible_value),
            );
        } else if let Value::U64(large) = value
            && i64::try_from(*large).is_err()
        {
            findings.error(
                &["done", "equals"],
                msg!(too_large_for_site_file, large),
                msg!(choose_value_below_2_pow_63),
            );
        }
    }
}
