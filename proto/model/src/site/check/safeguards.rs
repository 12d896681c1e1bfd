//! Validates groups, conditions, interlocks, actions, selections and ramps. `labkeeper-expression` validates their expressions.

use super::Findings;
use crate::site::{ActionSpec, DriverKind, Fencing, InterlockSpec, SiteSpec, TagSpec};
use crate::{Name, TagPath};
use std::collections::BTreeSet;
use std::time::Duration;

/// Names that alarm ids use in place of a segment name.
pub(super) const RESERVED: [&str; 2] = ["system", "interlock"];
/// Maximum lifetime of a selection. An operator who takes longer to confirm has probably left.
pub(crate) const SELECT_MAX: Duration = Duration::from_secs(600);
/// Maximum `within` of an action. If an action's outcome is lost, the device's other actions wait for this long. Ten minutes is enough for
/// a slow motion stage.
pub(crate) const WITHIN_MAX: Duration = Duration::from_secs(600);
/// Maximum `timeout` of an action. A longer procedure should be a program, which resumes after a takeover.
pub(crate) const ACTION_TIMEOUT_MAX: Duration = Duration::from_secs(24 * 3600);
/// Maximum number of parameters of an action, and maximum length of each name in bytes. Hand-written methods stay far below both.
const PARAMETERS_MAX: usize = 64;
/// Maximum `max_age` of an interlock's inputs.
pub(crate) const AGE_MAX: Duration = Duration::from_secs(3600);

/// Validates all groups, conditions and interlocks.
pub(super) fn check(findings: &mut Findings, site: &SiteSpec, has_stops: bool) {
    for (name, devices) in &site.groups {
        findings.within(&["groups", name.as_str()], |f| check_group(f, site, devices));
    }
    for (name, condition) in &site.conditions {
        findings.within(&["conditions", name.as_str()], |f| f.check_text_len("description", "", &condition.description));
    }
    for (name, interlock) in &site.interlocks {
        findings.within(&["interlocks", name.as_str()], |f| check_interlock(f, site, interlock, has_stops));
    }
}

fn check_group(findings: &mut Findings, site: &SiteSpec, devices: &[Name]) {
    if devices.is_empty() {
        findings.error(&["devices"], "the group is empty".into(), "name its devices, or remove it");
    }
    findings.check_unique("devices", devices);
    for device in devices.iter().filter(|device| !site.devices.contains_key(device.as_str())) {
        findings.error(&["devices"], format!("there is no device {:?}", device.as_str()), "name devices of the site");
    }
}

fn check_interlock(findings: &mut Findings, site: &SiteSpec, interlock: &InterlockSpec, has_stops: bool) {
    findings.check_text_len("description", "", &interlock.description);
    if interlock.tags.is_empty() {
        findings.error(&["tags"], "it guards nothing".into(), "name the tags that it guards");
    }
    findings.check_unique("tags", &interlock.tags);
    let segments: BTreeSet<&str> = interlock.tags.iter().map(TagPath::segment).collect();
    if segments.len() > 1 {
        let names = segments.into_iter().collect::<Vec<_>>().join(", ");
        findings.error(&["tags"], format!("they are in several segments: {names}"), "declare an interlock for each segment");
    }
    for path in &interlock.tags {
        match site.tag(path) {
            None => findings.error(&["tags"], format!("the site has no tag {path}"), "name tags of the site"),
            Some((_, tag)) if !tag.access.is_writable() => {
                findings.error(&["tags"], format!("{path} is never written"), "guard the tags that drive something");
            }
            Some(_) if has_stops && site.stop_action(path).is_some() => {}
            Some((_, tag)) if interlock.stage.forces_safe() && tag.safe.is_none() && tag.action.is_none() => {
                let message = format!("{path} has no safe value to be forced to");
                findings.error(&["tags"], message, "declare safe = ... for the tag, or use stage = \"permit\"");
            }
            Some(_) => {}
        }
    }
    if interlock.max_age.is_zero() || interlock.max_age > AGE_MAX {
        findings.error(&["max_age"], format!("{:?} is not between 1ms and {AGE_MAX:?}", interlock.max_age), "choose a time in that range");
    }
}

/// Validates a tag's command settings: action, selection, two-person rule and ramp.
pub(super) fn check_tag(findings: &mut Findings, device: &super::DeviceSpec, tag: &TagSpec) {
    let has_commands = tag.access.is_writable();
    if let Some(action) = &tag.action {
        if !has_commands {
            findings.error(&["action"], "the tag is never written".into(), "set access = \"w\"");
        }
        if tag.verify.is_some() || tag.ramp_per_s.is_some() {
            findings.error(&["action"], "an action has no value to verify or to approach".into(), "remove verify and ramp");
        }
        let is_counter = |probe: &Name| {
            let counter = device.tags.get(probe.as_str()).filter(|spec| !std::ptr::eq(*spec, tag));
            counter.is_some_and(|spec| spec.access.is_readable() && spec.value_type.is_integer() && spec.is_unscaled())
        };
        if let Some(probe) = action.probe.as_ref().filter(|probe| !is_counter(probe)) {
            let message = format!("the device has no tag {:?} that is read and counts", probe.as_str());
            findings.error(&["action", "probe"], message, "name another tag of the device, a whole number without scale");
        }
        if action.within.is_some() && action.probe.is_none() {
            findings.error(&["action", "within"], "the action has no probe".into(), "add probe, or remove within");
        }
        if let Some(within) = action.within.filter(|within| *within > WITHIN_MAX) {
            findings.error(&["action", "within"], format!("{within:?} is longer than {WITHIN_MAX:?}"), "choose a shorter time");
        }
        check_method(findings, device, tag, action);
    }
    if tag.two_person && tag.select.is_none() {
        findings.error(&["two_person"], "the second person countersigns a selection, and the tag has none".into(), "add select = \"2m\"");
    }
    if let Some(select) = tag.select {
        if !has_commands {
            findings.error(&["select"], "the tag is never written".into(), "remove select");
        }
        if select.is_zero() || select > SELECT_MAX {
            findings.error(&["select"], format!("{select:?} is not between 1ms and {SELECT_MAX:?}"), "choose a time in that range");
        }
    }
    if let Some(ramp) = tag.ramp_per_s {
        if !has_commands || !tag.value_type.is_number() {
            findings.error(&["ramp"], "only numbers that are written can be approached".into(), "remove ramp");
        }
        if !(ramp.is_finite() && ramp > 0.0) {
            findings.error(&["ramp"], format!("{ramp} is no rate"), "give units per second above zero");
        }
    }
}

/// Validates the keys of an action that describe the method of a Python driver or an OPC UA server.
fn check_method(findings: &mut Findings, device: &super::DeviceSpec, tag: &TagSpec, action: &ActionSpec) {
    let is_server_method = tag.source.variable().is_some_and(|source| source.method.is_some());
    if findings.allows_method_timeouts && is_server_method && action.parameters.is_empty() {
        if action.timeout.is_some() && matches!(device.fencing, Fencing::Gate { .. }) {
            let message = "a method with a timeout needs a second connection, and a gate allows only one".into();
            findings.error(&["action", "timeout"], message, "raise the device's timeout instead");
        }
    } else if device.driver != DriverKind::Python && (action.timeout.is_some() || !action.parameters.is_empty()) {
        findings.error(&["action"], "only the actions of Python drivers have a timeout or parameters".into(), "remove these keys");
    }
    if let Some(timeout) = action.timeout.filter(|timeout| timeout.is_zero() || *timeout > ACTION_TIMEOUT_MAX) {
        findings.error(&["action", "timeout"], format!("{timeout:?} is not between 1ms and 24h"), "choose a time in that range");
    }
    let valid: BTreeSet<&String> = action.parameters.iter().filter(|name| (1..=PARAMETERS_MAX).contains(&name.len())).collect();
    if valid.len() != action.parameters.len() || valid.len() > PARAMETERS_MAX {
        let message = format!("an action has at most {PARAMETERS_MAX} parameters, with distinct names of 1 to {PARAMETERS_MAX} bytes");
        findings.error(&["action", "parameters"], message, "generate the tags with `labkeeper driver tags`");
    }
}

#[cfg(test)]
#[path = "safeguards_tests.rs"]
mod tests;
