//! Finds device settings that are valid but rarely intended. The warnings are for the author of the
//! site file. Nodes do not check them.

use labkeeper_expression::Formula;
use labkeeper_model::msg;
use labkeeper_model::site::{
    Access, ActionSpec, AlarmKind, DeviceSpec, Fencing, Problem, Severity, SiteSpec, TagSpec,
    ValueType, WriteFunctions,
};
use std::collections::BTreeMap;

/// The longest string that one Modbus request can write, in bytes. A request holds 123 registers of
/// two bytes each.
const WRITABLE_TEXT_LEN_MAX: u16 = 246;

/// Returns the warnings about the device settings of a site.
pub(crate) fn warnings(site: &SiteSpec) -> Vec<Problem> {
    let mut problems = powers(site);
    let mut warn = |path: &[&str], message: &str, remedy: &str| {
        let path = ["devices"]
            .iter()
            .chain(path)
            .map(|key| (*key).to_owned())
            .collect();
        problems.push(Problem {
            severity: Severity::Warning,
            path,
            message: message.into(),
            remedy: remedy.into(),
        });
    };

    let default_within = format!(
        "`within` is missing, so an action that is not counted after {:?} is reported as not executed",
        ActionSpec::WITHIN_DEFAULT
    );
    for (path, _, tag) in site.tags() {
        if tag
            .action
            .as_ref()
            .is_some_and(|action| action.probe.is_some() && action.within.is_none())
        {
            warn(
                &[path.device(), "tags", path.tag(), "action"],
                &default_within,
                "add the longest time that the device needs to count the action, like within = \"5s\"",
            );
        }

        if let Some(sent) = tag
            .safe
            .as_ref()
            .and_then(|safe| tag.distorted_by_format(safe))
        {
            let message = format!("the format in `write` rounds the safe value to {sent}");
            warn(
                &[path.device(), "tags", path.tag(), "safe"],
                &message,
                "add decimals to the format",
            );
        }
    }

    for (path, _, tag) in site.computed_tags() {
        if let Some((message, remedy)) = Formula::new(tag, site)
            .ok()
            .as_ref()
            .and_then(Formula::warning)
        {
            warn(
                &[path.device(), "tags", path.tag(), "expr"],
                message,
                remedy,
            );
        }
    }

    let mut by_address: BTreeMap<&str, Vec<(&str, &DeviceSpec)>> = BTreeMap::new();
    for (name, device) in site
        .devices
        .iter()
        .filter(|(_, device)| device.driver.is_modbus())
    {
        by_address
            .entry(&device.address)
            .or_default()
            .push((name.as_str(), device));
        for (tag, (key, message, remedy)) in device
            .tags
            .iter()
            .filter_map(|(name, tag)| Some((name, tag_warning(device, tag)?)))
        {
            warn(&[name.as_str(), "tags", tag.as_str(), key], message, remedy);
        }
    }

    for name in by_address
        .values()
        .filter_map(|devices| device_with_short_timeout(devices))
    {
        let message = "several units share this address, and their gateway may wait longer than this for a dead unit, blocking the others";
        warn(
            &[name, "timeout"],
            message,
            "choose a timeout above the gateway's own, or set modbus.after_timeout to the gateway's timeout",
        );
    }

    problems
}

/// Finds expressions such as `10^2`. It is valid, but means 10 in the unit `^2`.
fn powers(site: &SiteSpec) -> Vec<Problem> {
    let mut problems = vec![];
    let mut check = |path: &[&str], expression: &str| {
        let mut unquoted = expression.split(['"', '\'']).step_by(2);
        if unquoted.any(|code| {
            code.split('^')
                .rev()
                .skip(1)
                .any(|before| before.trim_end().ends_with(|c: char| c.is_ascii_digit()))
        }) {
            let path = path.iter().map(|key| (*key).to_owned()).collect();
            problems.push(Problem {
                severity: Severity::Warning,
                path,
                message: msg!(no_power_operator),
                remedy: msg!(use_pow),
            });
        }
    };

    for (name, condition) in &site.conditions {
        check(&["conditions", name.as_str(), "expr"], &condition.expr);
    }
    for (name, interlock) in &site.interlocks {
        check(
            &["interlocks", name.as_str(), "require"],
            &interlock.require,
        );
    }

    for (path, _, tag) in site.tags() {
        check(
            &["devices", path.device(), "tags", path.tag(), "expr"],
            tag.source.expression().unwrap_or_default(),
        );
        for (index, alarm) in tag.alarms.iter().enumerate() {
            if let AlarmKind::Expression { source } = &alarm.kind {
                check(
                    &[
                        "devices",
                        path.device(),
                        "tags",
                        path.tag(),
                        "alarms",
                        &index.to_string(),
                        "expr",
                    ],
                    source,
                );
            }

            if let Some(source) = &alarm.suppress_when {
                check(
                    &[
                        "devices",
                        path.device(),
                        "tags",
                        path.tag(),
                        "alarms",
                        &index.to_string(),
                        "suppress_when",
                    ],
                    source,
                );
            }
        }
    }

    problems
}

/// Returns the key, message and remedy of a warning about this tag, if there is one.
fn tag_warning(
    device: &DeviceSpec,
    tag: &TagSpec,
) -> Option<(&'static str, &'static str, &'static str)> {
    let source = tag.source.register()?;
    match tag.value_type {
        ValueType::Bool
            if tag.access == Access::Read
                && source.bits.is_none()
                && !source.first.table.is_bits() =>
        {
            Some((
                "register",
                "a whole register is true if any of its 16 bits is set",
                "name the bit, like \"holding:12.0\"",
            ))
        }
        ValueType::Text(len) if len > WRITABLE_TEXT_LEN_MAX && tag.access.is_writable() => Some((
            "type",
            "it cannot be written: one request carries 246 bytes at most",
            "use string(246), or access = \"r\"",
        )),
        kind if source.stored_type(kind).cells() > 1
            && tag.access.is_writable()
            && device.modbus.write == WriteFunctions::Single =>
        {
            Some((
                "type",
                "its registers are written one by one, so the device briefly holds a partial value",
                "check in the device's manual that it waits for all registers",
            ))
        }
        _ => None,
    }
}

/// Finds a device behind a Modbus gateway whose timeout may be shorter than the gateway's. A
/// gateway's own timeout is usually one second. Neither `labkeeper gate --serial` nor the simulator
/// counts as a gateway.
fn device_with_short_timeout<'s>(devices: &[(&'s str, &DeviceSpec)]) -> Option<&'s str> {
    let unit = devices.first()?.1.unit_id;
    let is_exempt = |device: &DeviceSpec| {
        let is_serial_gate =
            matches!(&device.fencing, Fencing::Gate { address } if *address == device.address);
        is_serial_gate || device.simulate.is_some() || device.modbus.after_timeout.is_some()
    };

    let has_gateway = devices.iter().any(|(_, device)| device.unit_id != unit)
        && !devices.iter().any(|(_, device)| is_exempt(device));
    devices
        .iter()
        .find(|(_, device)| has_gateway && device.timeout <= DeviceSpec::TIMEOUT_DEFAULT)
        .map(|(name, _)| *name)
}
