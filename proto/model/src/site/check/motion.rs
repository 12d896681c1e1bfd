//! Validates the keys `stop` and `done` of a setpoint.

use super::Findings;
use crate::Value;
use crate::site::{DeviceSpec, Done, TagSpec, ValueType};

pub(super) fn check_tag(findings: &mut Findings, device: &DeviceSpec, tag: &TagSpec) {
    for (key, is_set) in [("stop", tag.stop.is_some()), ("done", tag.done.is_some())] {
        if is_set && (!tag.access.is_writable() || tag.action.is_some()) {
            return findings.error(&[key], "the tag is not a setpoint".into(), "put this key on the tag that starts the move");
        }
    }
    if let Some(stop) = tag.stop.as_ref().filter(|stop| device.tags.get(*stop).and_then(TagSpec::stop_value).is_none()) {
        let remedy = "name an action of the same device that accepts true or 1, and has neither select nor a timeout";
        let needs_value = device.tags.get(stop).and_then(|stop| stop.action.as_ref()).is_some_and(|action| action.needs_value);
        let remedy = if needs_value { "remove needs_value from that action" } else { remedy };
        findings.error(&["stop"], format!("{:?} cannot be a stop action", stop.as_str()), remedy);
    }
    if let Some(done) = &tag.done {
        check_done(findings, device, tag, done);
    }
}

fn check_done(findings: &mut Findings, device: &DeviceSpec, tag: &TagSpec, done: &Done) {
    if !tag.access.is_readable() && tag.verify.is_none() {
        findings.error(&["done"], "the tag has no readback".into(), "add verify with the tag of the measured value");
    }
    let is_usable =
        |other: &&TagSpec| other.access.is_readable() && !other.on_request && other.array.is_none() && !std::ptr::eq(*other, tag);
    let Some(other) = device.tags.get(&done.tag).filter(is_usable) else {
        let message = format!("{:?} cannot show the end of a move", done.tag.as_str());
        return findings.error(&["done"], message, "name another polled tag of the same device");
    };
    if done.equals.is_empty() && matches!(other.value_type, ValueType::Text(_)) {
        findings.error(&["done"], format!("{:?} is a text", done.tag.as_str()), "write it like { tag = \"state\", equals = \"idle\" }");
    }
    if done.equals.is_empty() && other.value_type != ValueType::Bool && !other.labels.is_empty() {
        findings.error(&["done"], format!("{:?} has labels", done.tag.as_str()), "write it like { tag = \"state\", equals = \"idle\" }");
    }
    for value in &done.equals {
        if let Err(error) = other.coerce(value) {
            findings.error(&["done", "equals"], error.to_string(), "choose a value that the tag can have");
        } else if let Value::U64(large) = value
            && i64::try_from(*large).is_err()
        {
            findings.error(&["done", "equals"], format!("{large} is more than a site file can hold"), "choose a value below 2^63");
        }
    }
}
