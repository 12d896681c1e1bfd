//! Validates groups, conditions, interlocks, actions, selections and ramps. `labkeeper-expression`
//! validates their expressions.

use super::Findings;
use crate::site::{ActionSpec, DriverKind, Fencing, InterlockSpec, SiteSpec, TagSpec};
use crate::{Name, TagPath, Value, msg};
use std::collections::BTreeSet;
use std::time::Duration;

/// Names that alarm ids use in place of a segment name.
pub(super) const RESERVED: [&str; 2] = ["system", "interlock"];
/// Maximum lifetime of a selection. An operator who takes longer to confirm has probably left.
pub(crate) const SELECT_MAX: Duration = Duration::from_secs(600);
/// Maximum `within` of an action. If an action's outcome is lost, the device's other actions wait
/// for this long. Ten minutes is enough for a slow motion stage.
pub(crate) const WITHIN_MAX: Duration = Duration::from_secs(600);
/// Maximum `timeout` of an action. A longer procedure should be a program, which resumes after a
/// takeover.
pub(crate) const ACTION_TIMEOUT_MAX: Duration = Duration::from_secs(24 * 3600);
/// Maximum number of parameters of an action, and maximum length of each name in bytes.
/// Hand-written methods stay far below both.
const PARAMETERS_MAX: usize = 64;
/// Maximum `max_age` of an interlock's inputs.
pub(crate) const AGE_MAX: Duration = Duration::from_secs(3600);
/// Maximum `delay` of an interlock. An operator who tolerates a fault for longer should defeat the
/// interlock, which raises an alarm.
pub(crate) const DELAY_MAX: Duration = Duration::from_secs(3600);

/// Validates all groups, conditions and interlocks.
pub(super) fn check(findings: &mut Findings, site: &SiteSpec, has_stops: bool) {
    for (name, devices) in &site.groups {
        findings.within(&["groups", name.as_str()], |f| {
            check_group(f, site, devices)
        });
    }
    for (name, condition) in &site.conditions {
        findings.within(&["conditions", name.as_str()], |f| {
            f.check_text_len("description", "", &condition.description)
        });
    }
    for (name, interlock) in &site.interlocks {
        findings.within(&["interlocks", name.as_str()], |f| {
            check_interlock(f, site, interlock, has_stops)
        });
    }
}

fn check_group(findings: &mut Findings, site: &SiteSpec, devices: &[Name]) {
    if devices.is_empty() {
        findings.error(
            &["devices"],
            msg!(group_is_empty),
            msg!(name_devices_or_remove),
        );
    }

    findings.check_unique("devices", devices);
    for device in devices
        .iter()
        .filter(|device| !site.devices.contains_key(device.as_str()))
    {
        findings.error(
            &["devices"],
            msg!(unknown_group_device, format!("{:?}", device.as_str())),
            msg!(name_devices_of_site),
        );
    }
}

fn check_interlock(
    findings: &mut Findings,
    site: &SiteSpec,
    interlock: &InterlockSpec,
    has_stops: bool,
) {
    findings.check_text_len("description", "", &interlock.description);

    if interlock.tags.is_empty() {
        findings.error(
            &["tags"],
            msg!(interlock_guards_no_tags),
            msg!(name_tags_that_it_guards),
        );
    }
    findings.check_unique("tags", &interlock.tags);

    let segments: BTreeSet<&str> = interlock.tags.iter().map(TagPath::segment).collect();
    if segments.len() > 1 {
        let names = segments.into_iter().collect::<Vec<_>>().join(", ");
        findings.error(
            &["tags"],
            msg!(tags_in_several_segments, names),
            msg!(declare_interlock_for_each_segment),
        );
    }

    for path in &interlock.tags {
        match site.tag(path) {
            None => findings.error(&["tags"], msg!(unknown_tag, path), msg!(name_site_tags)),
            Some((_, tag)) if !tag.access.is_writable() => {
                findings.error(
                    &["tags"],
                    msg!(guarded_tag_not_writable, path),
                    msg!(list_only_writable_tags),
                );
            }
            Some(_) if has_stops && site.stop_action(path).is_some() => {}
            Some((_, tag))
                if interlock.stage.forces_safe() && tag.safe.is_none() && tag.action.is_none() =>
            {
                let message = msg!(guarded_tag_has_no_safe_value, path);
                findings.error(&["tags"], message, msg!(declare_safe_or_use_permit));
            }
            Some(_) => {}
        }
    }

    if interlock.max_age.is_zero() || interlock.max_age > AGE_MAX {
        findings.error(
            &["max_age"],
            msg!(not_between_1ms_and, interlock.max_age, AGE_MAX),
            msg!(choose_time_in_range),
        );
    }
    if interlock.delay > DELAY_MAX {
        findings.error(
            &["delay"],
            msg!(longer_than, interlock.delay, DELAY_MAX),
            msg!(choose_shorter_time),
        );
    }
}

/// Validates a tag's command settings: action, selection, two-person rule and ramp.
pub(super) fn check_tag(findings: &mut Findings, device: &super::DeviceSpec, tag: &TagSpec) {
    let has_commands = tag.access.is_writable();

    if let Some(action) = &tag.action {
        if !has_commands {
            findings.error(
                &["action"],
                msg!(tag_is_never_written),
                msg!(set_write_access),
            );
        }
        if tag.verify.is_some() || tag.ramp_per_s.is_some() {
            findings.error(
                &["action"],
                msg!(action_with_verify_or_ramp),
                msg!(remove_verify_and_ramp),
            );
        }

        let is_counter = |probe: &Name| {
            let counter = device
                .tags
                .get(probe.as_str())
                .filter(|spec| !std::ptr::eq(*spec, tag));
            counter.is_some_and(|spec| {
                spec.access.is_readable() && spec.value_type.is_integer() && spec.is_unscaled()
            })
        };
        if let Some(probe) = action.probe.as_ref().filter(|probe| !is_counter(probe)) {
            let message = msg!(invalid_probe, format!("{:?}", probe.as_str()));
            findings.error(&["action", "probe"], message, msg!(name_probe_tag));
        }

        if action.within.is_some() && action.probe.is_none() {
            findings.error(
                &["action", "within"],
                msg!(action_has_no_probe),
                msg!(add_probe_or_remove_within),
            );
        }
        if let Some(within) = action.within.filter(|within| *within > WITHIN_MAX) {
            findings.error(
                &["action", "within"],
                msg!(longer_than, within, WITHIN_MAX),
                msg!(choose_shorter_time),
            );
        }

        check_method(findings, device, tag, action);
        check_signature(findings, device, action);
        if action.safe {
            check_safe_action(findings, tag);
        }
    }

    if tag.is_duration && !matches!(tag.value_type, crate::site::ValueType::Text(_)) {
        findings.error(&["duration"], msg!(duration_needs_text), msg!(remove_it));
    }
    if tag.two_person && tag.select.is_none() {
        findings.error(
            &["two_person"],
            msg!(two_person_needs_select),
            msg!(add_select_2m),
        );
    }

    if let Some(select) = tag.select {
        if !has_commands {
            findings.error(&["select"], msg!(tag_is_never_written), msg!(remove_select));
        }
        if select.is_zero() || select > SELECT_MAX {
            findings.error(
                &["select"],
                msg!(not_between_1ms_and, select, SELECT_MAX),
                msg!(choose_time_in_range),
            );
        }
    }

    if let Some(ramp) = tag.ramp_per_s {
        if !has_commands || !tag.value_type.is_number() {
            findings.error(&["ramp"], msg!(ramp_needs_number), msg!(remove_ramp));
        }
        if !(ramp.is_finite() && ramp > 0.0) {
            findings.error(
                &["ramp"],
                msg!(invalid_rate, ramp),
                msg!(give_units_per_second_above_zero),
            );
        }
    }
}

fn check_safe_action(findings: &mut Findings, tag: &TagSpec) {
    if tag.safe_action_value().is_none() {
        findings.error(
            &["action", "safe"],
            msg!(invalid_safe_action),
            msg!(simplify_safe_action),
        );
    }
    if tag.safe.is_some() {
        findings.error(
            &["safe"],
            msg!(safe_action_with_safe_value),
            msg!(remove_it),
        );
    }
}

/// Validates the types of a Python action's parameters, and its help.
fn check_signature(findings: &mut Findings, device: &super::DeviceSpec, action: &ActionSpec) {
    findings.check_text_len("action", "help", &action.help);
    if action.signature.is_empty() {
        return;
    }

    let path = ["action", "signature"];
    if device.driver != DriverKind::Python {
        findings.error(&path, msg!(timeout_needs_python), msg!(remove_it));
    }

    // An action that takes only the value of its tag needs no `parameters`.
    let takes_only_value = action.parameters.is_empty() && action.signature.len() == 1;
    let names = action.signature.iter().map(|parameter| &parameter.name);
    if !takes_only_value && !names.eq(&action.parameters) {
        findings.error(&path, msg!(signature_differs), msg!(regenerate_tags));
    }

    for parameter in &action.signature {
        for text in [&parameter.name, &parameter.unit, &parameter.description] {
            findings.check_text_len("action", "signature", text);
        }
        for value in parameter.choices.iter().chain(&parameter.default) {
            match value {
                Value::Text(text) => findings.check_text_len("action", "signature", text),
                Value::F64(number) if !number.is_finite() => {
                    findings.error(&path, msg!(value_not_finite), msg!(regenerate_tags));
                }
                _ => {}
            }
        }
    }
}

/// Validates the keys of an action that describe the method of a Python driver or an OPC UA server.
fn check_method(
    findings: &mut Findings,
    device: &super::DeviceSpec,
    tag: &TagSpec,
    action: &ActionSpec,
) {
    let is_server_method = tag
        .source
        .variable()
        .is_some_and(|source| source.method.is_some());
    if findings.allows_method_timeouts && is_server_method && action.parameters.is_empty() {
        if action.timeout.is_some() && matches!(device.fencing, Fencing::Gate { .. }) {
            let message = msg!(method_timeout_with_gate);
            findings.error(
                &["action", "timeout"],
                message,
                msg!(raise_device_timeout_instead),
            );
        }
    } else if device.driver != DriverKind::Python
        && (action.timeout.is_some() || !action.parameters.is_empty())
    {
        findings.error(
            &["action"],
            msg!(timeout_needs_python),
            msg!(remove_these_keys),
        );
    }

    if let Some(timeout) = action
        .timeout
        .filter(|timeout| timeout.is_zero() || *timeout > ACTION_TIMEOUT_MAX)
    {
        findings.error(
            &["action", "timeout"],
            msg!(not_between_1ms_and_24h, timeout),
            msg!(choose_time_in_range),
        );
    }

    let valid: BTreeSet<&String> = action
        .parameters
        .iter()
        .filter(|name| (1..=PARAMETERS_MAX).contains(&name.len()))
        .collect();
    if valid.len() != action.parameters.len() || valid.len() > PARAMETERS_MAX {
        let message = msg!(invalid_parameters, PARAMETERS_MAX);
        findings.error(&["action", "parameters"], message, msg!(regenerate_tags));
    }
}

#[cfg(test)]
#[path = "safeguards_tests.rs"]
mod tests;
