//! Validates the devices that are servers of named variables. It does not check that a server has
//! the variables.

use super::Findings;
use crate::msg;
use crate::site::{
    Access, DeviceSpec, DriverKind, ServerOptions, SiteSpec, TagSpec, ValueType, VariableSource,
};
use std::collections::BTreeMap;

/// The longest PV name, in bytes. EPICS base treats longer names as invalid.
const PV_LEN_MAX: usize = 500;

/// Validates the options of one device.
pub(super) fn check_device(findings: &mut Findings, device: &DeviceSpec) {
    let ServerOptions {
        fingerprint,
        is_unencrypted,
        certificate,
        user,
        password,
        equipment_id,
    } = &*device.server;

    let is_opcua = device.driver == DriverKind::OpcUa;
    let is_secop = device.driver == DriverKind::Secop;
    let given = [
        ("fingerprint", fingerprint.is_some(), is_opcua),
        ("security", *is_unencrypted, is_opcua),
        ("certificate", certificate.is_some(), is_opcua),
        ("user", user.is_some(), is_opcua),
        ("password", password.is_some(), is_opcua),
        ("equipment_id", equipment_id.is_some(), is_secop),
    ];
    refuse_foreign_keys(findings, device, given);

    findings.check_text_len("user", "", user.as_deref().unwrap_or_default());
    findings.check_text_len(
        "equipment_id",
        "",
        equipment_id.as_deref().unwrap_or_default(),
    );

    if is_secop && equipment_id.is_none() {
        findings.error(&["equipment_id"], msg!(is_missing), msg!(add_equipment_id));
    }
    if is_opcua {
        check_security(findings, &device.server);
    }
}

fn check_security(findings: &mut Findings, options: &ServerOptions) {
    let remedy = msg!(add_fingerprint);
    let is_digest =
        |digits: &str| digits.len() == 64 && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    match (&options.fingerprint, options.is_unencrypted) {
        (None, false) => findings.error(&["fingerprint"], msg!(is_missing), remedy),
        (Some(_), true) => findings.error(
            &["security"],
            msg!(no_certificate_is_checked_without_security),
            msg!(remove_security_or_fingerprint),
        ),
        (Some(text), false) if !text.strip_prefix("sha256:").is_some_and(is_digest) => {
            findings.error(&["fingerprint"], msg!(invalid_fingerprint), remedy);
        }
        _ => {}
    }

    if options.certificate.is_some() != options.fingerprint.is_some() {
        findings.error(
            &["certificate"],
            msg!(certificate_needs_fingerprint),
            msg!(give_both_keys_or_neither),
        );
    }
    if options.user.is_some() != options.password.is_some() {
        findings.error(
            &["password"],
            msg!(password_needs_user),
            msg!(give_both_keys_or_neither),
        );
    }
    if options.password.is_some() && options.is_unencrypted {
        let message = msg!(password_exposed);
        findings.warning(&["security"], message, msg!(use_fingerprint_instead));
    }
}

/// Refuses the keys that are given although the driver does not have them.
fn refuse_foreign_keys<const N: usize>(
    findings: &mut Findings,
    device: &DeviceSpec,
    keys: [(&str, bool, bool); N],
) {
    for (key, ..) in keys
        .into_iter()
        .filter(|(_, is_given, applies)| *is_given && !applies)
    {
        findings.error(
            &[key],
            msg!(variable_key_not_for_driver, device.driver.as_str()),
            msg!(remove_it),
        );
    }
}

/// Validates the source of one tag.
pub(super) fn check_tag(
    findings: &mut Findings,
    device: &DeviceSpec,
    tag: &TagSpec,
    source: &VariableSource,
) {
    let VariableSource {
        pv,
        node,
        method,
        parameter,
        command,
        json,
        index,
        bit,
        monitor,
    } = source;

    let [is_epics, is_opcua, is_secop] = [DriverKind::Epics, DriverKind::OpcUa, DriverKind::Secop]
        .map(|driver| device.driver == driver);
    let given = [
        ("pv", pv.is_some(), is_epics),
        ("node", node.is_some(), is_opcua),
        ("method", method.is_some(), is_opcua),
        ("parameter", parameter.is_some(), is_secop),
        ("command", command.is_some(), is_secop),
        ("json", json.is_some(), is_secop),
        ("index", index.is_some(), !is_secop),
        ("monitor", *monitor, !is_secop),
    ];
    refuse_foreign_keys(findings, device, given);

    for (key, text) in source.texts() {
        findings.check_text_len(key, "", text.as_deref().unwrap_or_default());
    }
    check_names(findings, device.driver, source);

    for (key, is_given) in [("method", method.is_some()), ("command", command.is_some())] {
        if is_given && (tag.action.is_none() || tag.access != Access::Write) {
            findings.error(
                &[key],
                msg!(can_only_be_run_as_action),
                msg!(add_action_true_and_access_w),
            );
        }
    }
    for (key, is_given) in [
        ("index", index.is_some()),
        ("json", json.is_some()),
        ("bit", bit.is_some()),
    ] {
        if is_given && tag.access != Access::Read {
            findings.error(
                &[key],
                msg!(part_of_value_cannot_be_written),
                msg!(remove_access),
            );
        }
    }

    if bit.is_some_and(|bit| bit >= u64::BITS || tag.value_type != ValueType::Bool) {
        findings.error(&["bit"], msg!(invalid_bit), msg!(example_bit));
    }
    if json
        .as_ref()
        .is_some_and(|pointer| !pointer.starts_with('/'))
    {
        findings.error(
            &["json"],
            msg!(not_a_json_pointer),
            msg!(example_variable_pointer),
        );
    }

    if tag.array.is_some() && index.is_some() {
        findings.error(
            &["index"],
            msg!(index_on_array),
            msg!(remove_index_or_change_type),
        );
    }
    if tag
        .array
        .as_ref()
        .is_some_and(|array| array.element.is_none())
    {
        findings.error(
            &["type"],
            msg!(element_type_is_missing),
            msg!(example_array_type),
        );
    }

    if *monitor && (!tag.access.is_readable() || tag.on_request || tag.array.is_some()) {
        findings.error(&["monitor"], msg!(monitor_does_not_apply), msg!(remove_it));
    }
}

fn check_names(findings: &mut Findings, driver: DriverKind, source: &VariableSource) {
    let is_word = |text: &str| {
        !text.is_empty()
            && text
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
    };
    let is_pv = |text: &str| {
        (1..=PV_LEN_MAX).contains(&text.len()) && !text.contains(|c: char| c.is_control())
    };
    let is_accessible = |text: &str| {
        text.split_once(':')
            .is_some_and(|(module, name)| is_word(module) && is_word(name))
    };

    let mut require = |key: &str,
                       text: &Option<String>,
                       is_valid: &dyn Fn(&str) -> bool,
                       example: &str| match text {
        None => findings.error(
            &[key],
            msg!(is_missing),
            msg!(add_key, key, format!("{example:?}")),
        ),
        Some(text) if !is_valid(text) => findings.error(
            &[key],
            msg!(not_valid, format!("{text:?}")),
            msg!(write_it_like, format!("{example:?}")),
        ),
        Some(_) => {}
    };

    match driver {
        DriverKind::Epics => require("pv", &source.pv, &is_pv, "BL:E.RBV"),
        DriverKind::OpcUa => {
            require(
                "node",
                &source.node,
                &is_node_id,
                "nsu=urn:plc;s=Tank.Level",
            );
            if source.method.is_some() {
                require(
                    "method",
                    &source.method,
                    &is_node_id,
                    "nsu=urn:plc;s=Tank.Flush",
                );
            }
        }
        _ if source.command.is_none() => {
            require("parameter", &source.parameter, &is_accessible, "T:value")
        }
        _ => require("command", &source.command, &is_accessible, "T:stop"),
    }

    if source.command.is_some() && source.parameter.is_some() {
        findings.error(
            &["command"],
            msg!(tag_also_has_parameter),
            msg!(keep_one_of_them),
        );
    }
}

/// Checks the text form of an OPC UA node id (Part 6, 5.1.12): an optional namespace, and an
/// identifier with its kind.
fn is_node_id(text: &str) -> bool {
    let identifier = match text.split_once(';') {
        Some((namespace, identifier)) if namespace.starts_with("nsu=") => identifier,
        Some((namespace, identifier))
            if namespace
                .strip_prefix("ns=")
                .is_some_and(|index| index.parse::<u16>().is_ok()) =>
        {
            identifier
        }
        _ => text,
    };

    match identifier.split_once('=') {
        Some(("i", number)) => number.parse::<u32>().is_ok(),
        Some(("s" | "g" | "b", rest)) => !rest.is_empty(),
        _ => false,
    }
}

/// Checks that no variable has two writers, and warns of the PVs that verify their own writes.
pub(super) fn check_site(findings: &mut Findings, site: &SiteSpec) {
    let mut writers = BTreeMap::new();
    for (name, device) in site
        .devices
        .iter()
        .filter(|(_, device)| device.driver.has_variables())
    {
        for (tag_name, tag) in device
            .tags
            .iter()
            .filter(|(_, tag)| tag.access.is_writable())
        {
            let Some(source) = tag.source.variable() else {
                continue;
            };

            let path = ["devices", name.as_str(), "tags", tag_name.as_str()];
            let variable = without_default_field(source.name());
            if let Some((other, other_tag)) =
                writers.insert((&device.address, &source.node, variable), (name, tag_name))
            {
                let message = msg!(variable_written_twice, other, other_tag, variable);
                findings.error(&path, message, msg!(make_one_of_them_read_only));
            }

            let readback = tag
                .verify
                .as_ref()
                .map_or(tag.access.is_readable().then_some(tag), |verify| {
                    device.tags.get(&verify.readback)
                });
            let readback = readback
                .and_then(|readback| readback.source.variable())
                .map(|source| without_default_field(source.name()));
            if device.driver == DriverKind::Epics
                && tag.action.is_none()
                && readback == Some(variable)
            {
                let message = msg!(variable_is_own_readback, variable);
                findings.warning(&path, message, msg!(add_verify));
            }
        }
    }
}

fn without_default_field(pv: &str) -> &str {
    pv.strip_suffix(".VAL").unwrap_or(pv)
}
