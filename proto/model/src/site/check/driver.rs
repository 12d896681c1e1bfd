//! Validates that a device's configuration matches its driver, and that devices with the same
//! address can share it.

use super::{
    Findings, INTERVAL_MAX, POLL_MIN, UnitSharing, computed, line, liveness, modbus, mqtt, python,
    requirement, variable,
};
use crate::site::{
    DeviceSpec, DevicesByAddress, DriverKind, Fencing, Heartbeat, LineOptions, ModbusOptions,
    MqttOptions, OnLeaseLoss, SiteSpec, Source, TagSpec, ValueType,
};
use crate::{LeaseTerms, Name, TagPath, msg};
use std::collections::BTreeMap;
use std::time::Duration;

/// Maximum `max_age` for a device that only reports changes. It is a week because a door sensor may
/// report nothing over a holiday.
pub(crate) const AGE_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

/// Validates the driver-specific settings of one device. Its individual tags are validated
/// separately.
pub(super) fn check_device(
    findings: &mut Findings,
    site: &SiteSpec,
    name: &Name,
    device: &DeviceSpec,
) {
    let driver = device.driver;
    match driver {
        DriverKind::ModbusTcp | DriverKind::ModbusRtu => modbus::check_device(findings, device),
        DriverKind::Scpi | DriverKind::Line => line::check_device(findings, device),
        DriverKind::Mqtt => mqtt::check_device(findings, device),
        DriverKind::Python => python::check_device(findings, name, device),
        DriverKind::Computed => computed::check_device(findings, name, device),
        DriverKind::Epics | DriverKind::OpcUa | DriverKind::Secop => {}
    }

    variable::check_device(findings, device);
    for (key, is_inapplicable) in [
        (
            "modbus",
            !driver.is_modbus() && device.modbus != ModbusOptions::default(),
        ),
        (
            "line",
            !driver.is_line() && *device.line != LineOptions::default(),
        ),
        (
            "mqtt",
            driver != DriverKind::Mqtt && *device.mqtt != MqttOptions::default(),
        ),
        (
            "code",
            driver != DriverKind::Python && device.python.is_some(),
        ),
        (
            "max_age",
            !matches!(driver, DriverKind::Mqtt | DriverKind::Python)
                && !driver.has_variables()
                && device.max_age.is_some(),
        ),
    ] {
        if is_inapplicable {
            findings.error(
                &[key],
                msg!(key_not_for_driver, driver.as_str()),
                msg!(remove_it),
            );
        }
    }

    findings.check_duration(&["max_age"], device.max_age, POLL_MIN..=AGE_MAX);
    findings.check_text_len("quirk", "", &device.quirks.join(" "));
    check_effect(findings, site, device);
    liveness::check_device(findings, device);
    requirement::check_device(findings, device);
    if let Some(heartbeat) = &device.heartbeat {
        check_heartbeat(findings, site, (name, device), heartbeat);
    }
}

/// Validates a tag's source.
pub(super) fn check_source(findings: &mut Findings, device: &DeviceSpec, tag: &TagSpec) {
    match &tag.source {
        Source::Register(register) if device.driver.is_modbus() => {
            return modbus::check_tag(findings, device, tag, register);
        }
        Source::Line(line_source) if device.driver.is_line() => {
            line::check_tag(findings, device, tag, line_source)
        }
        Source::Mqtt(topic) if device.driver == DriverKind::Mqtt => {
            mqtt::check_tag(findings, tag, topic)
        }
        Source::Variable(source) if device.driver.has_variables() => {
            variable::check_tag(findings, device, tag, source)
        }
        Source::Method { .. } if device.driver == DriverKind::Python => {
            python::check_tag(findings, tag)
        }
        Source::Expression(_) if device.is_computed() => computed::check_tag(findings, tag),
        other => {
            let remedy = msg!(give_source_key);
            findings.error(
                &[],
                msg!(source_not_for_driver, other, device.driver.as_str()),
                remedy,
            );
        }
    }

    if matches!(tag.value_type, ValueType::Bcd16 | ValueType::Bcd32) {
        findings.error(
            &["type"],
            msg!(type_needs_register, tag.value_type),
            msg!(use_u32),
        );
    }
}

/// Checks that a write's `effect` time fits into the lease. No write starts with less than `effect`
/// left on the lease, and after one lost renewal a lease has `lease - 2 x renew` left. Safe values
/// are written one `effect` plus one write timeout before the lease ends. If safe values are used,
/// one more `renew` interval must remain for the renewal to commit.
fn check_effect(findings: &mut Findings, site: &SiteSpec, device: &DeviceSpec) {
    let terms = LeaseTerms::default();
    let longest = terms.lease - 2 * terms.renew;
    let before_safe = (longest - terms.renew).saturating_sub(LeaseTerms::WRITE_TIMEOUT);
    let writes_safe_values = || {
        site.devices.values().any(|other| {
            other.address == device.address && other.on_lease_loss == OnLeaseLoss::Safe
        })
    };

    match device.effect {
        Some(effect) if effect > longest && !matches!(device.fencing, Fencing::Gate { .. }) => {
            let message = msg!(effect_outlasts_lease, effect, longest);
            findings.error(&["effect"], message, msg!(add_gate));
        }
        Some(effect)
            if effect > before_safe
                && writes_safe_values()
                && !matches!(device.fencing, Fencing::Gate { .. }) =>
        {
            let message = msg!(effect_causes_safe_values, before_safe);
            findings.error(&["effect"], message, msg!(add_gate_or_use_watchdog));
        }
        effect => findings.check_duration(
            &["effect"],
            effect,
            Duration::from_millis(1)..=LeaseTerms::TIME_MAX,
        ),
    }
}

fn check_heartbeat(
    findings: &mut Findings,
    site: &SiteSpec,
    (name, device): (&Name, &DeviceSpec),
    heartbeat: &Heartbeat,
) {
    findings.check_duration(
        &["heartbeat", "every"],
        Some(heartbeat.every),
        POLL_MIN..=INTERVAL_MAX,
    );
    if let Some(watchdog) = device
        .watchdog
        .filter(|watchdog| *watchdog <= heartbeat.every)
    {
        findings.error(
            &["heartbeat", "every"],
            msg!(watchdog_trips_after, watchdog),
            msg!(shorten_heartbeat_interval),
        );
    }

    let can_count = |tag: &&TagSpec| {
        let is_discrete = tag.value_type == ValueType::Bool || tag.value_type.is_integer();
        is_discrete && tag.access.is_writable() && tag.is_unscaled() && tag.limits.is_none()
    };
    let Some(tag) = device.tags.get(&heartbeat.tag).filter(can_count) else {
        let message = msg!(
            invalid_heartbeat_tag,
            format!("{:?}", heartbeat.tag.as_str())
        );
        return findings.error(&["heartbeat", "tag"], message, msg!(name_heartbeat_tag));
    };

    let path = TagPath::new(&device.segment, name, &heartbeat.tag);
    let is_interlocked = site
        .interlocks
        .values()
        .any(|interlock| interlock.tags.contains(&path));
    if is_interlocked || tag.dangerous || tag.action.is_some() || tag.select.is_some() {
        let message = msg!(heartbeat_tag_is_protected, heartbeat.tag);
        findings.error(&["heartbeat", "tag"], message, msg!(name_unprotected_tag));
    }
}

/// Validates devices that share an address. A unit that is configured in two segments would be
/// controlled by two nodes. A broker or a server of named variables is not a unit, and may serve
/// any number of segments.
pub(super) fn check_endpoints(
    findings: &mut Findings,
    site: &SiteSpec,
    sharing: UnitSharing,
    reused: &DevicesByAddress<'_>,
) {
    let mut units: BTreeMap<_, Vec<(&Name, &DeviceSpec)>> = BTreeMap::new();
    let mut connections = BTreeMap::new();
    let mut lines = BTreeMap::new();
    let mut links = BTreeMap::new();

    for (name, device) in &site.devices {
        // A reused address is another endpoint in each segment.
        let address = device.address.as_str();
        let endpoint = (
            address,
            reused.contains_key(address).then_some(&device.segment),
        );

        findings.within(&["devices", name.as_str()], |findings| {
            let (first_name, first) = *links.entry(endpoint).or_insert((name, device));
            if first_name != name && [first.driver, device.driver].contains(&DriverKind::Python) {
                return python::check_shared_link(findings, device, (first_name, first));
            }
            check_connection(
                findings,
                device,
                *connections
                    .entry((&device.address, &device.segment))
                    .or_insert((name, device)),
            );

            if device.driver == DriverKind::ModbusRtu || device.driver.is_line() {
                let (other, segment) = *lines.entry(endpoint).or_insert((name, &device.segment));
                if *segment != device.segment {
                    let message = msg!(line_in_two_segments, other, segment);
                    findings.error(&["segment"], message, msg!(put_both_into_one_segment));
                }
            }

            if !device.driver.serves_many_segments() {
                let unit = units.entry((endpoint, device.unit_id)).or_default();
                if let Some(other) = unit.last() {
                    check_unit(findings, device, *other, sharing);
                }
                unit.push((name, device));
            }
        });
    }

    if sharing != UnitSharing::Exclusive {
        for unit in units.values() {
            modbus::check_writers(findings, unit);
        }
    }
}

fn check_connection(
    findings: &mut Findings,
    device: &DeviceSpec,
    (name, other): (&Name, &DeviceSpec),
) {
    if other.driver == device.driver && other.line.select.is_some() != device.line.select.is_some()
    {
        let message = msg!(select_differs, name);
        findings.error(&["address"], message, msg!(declare_select_for_both));
    }

    for (key, differs) in [
        ("driver", other.driver != device.driver),
        ("user", other.mqtt.login.user != device.mqtt.login.user),
        (
            "password",
            other.mqtt.login.password != device.mqtt.login.password,
        ),
        (
            "fingerprint",
            other.server.fingerprint != device.server.fingerprint,
        ),
        (
            "certificate",
            other.server.certificate != device.server.certificate,
        ),
        (
            "user",
            (&other.server.user, &other.server.password)
                != (&device.server.user, &device.server.password),
        ),
        (
            "equipment_id",
            other.server.equipment_id != device.server.equipment_id,
        ),
        ("tls", other.mqtt.login.tls != device.mqtt.login.tls),
    ] {
        if differs {
            findings.error(
                &[key],
                msg!(differs_at_same_address, name),
                msg!(declare_same_for_connection),
            );
        }
    }
}

fn check_unit(
    findings: &mut Findings,
    device: &DeviceSpec,
    (name, other): (&Name, &DeviceSpec),
    sharing: UnitSharing,
) {
    let is_token = |device: &DeviceSpec| matches!(device.fencing, Fencing::DeviceToken { .. });
    if sharing == UnitSharing::Exclusive || other.segment != device.segment {
        let message = msg!(unit_already_used, device.unit_id, device.address, name);
        findings.error(
            &["address"],
            message,
            msg!(merge_devices_or_correct_address),
        );
        if other.segment == device.segment {
            findings.warning(
                &["address"],
                msg!(sharing_needs_level_2),
                msg!(raise_feature_level),
            );
        }
    } else if other.fencing != device.fencing && (is_token(other) || is_token(device)) {
        findings.error(
            &["fence"],
            msg!(unit_fencing_differs, name, other.fencing),
            msg!(declare_same_for_both),
        );
    } else if !device.tags.is_empty()
        && device
            .tags
            .values()
            .map(|tag| &tag.source)
            .eq(other.tags.values().map(|tag| &tag.source))
    {
        let message = msg!(duplicate_unit, name);
        findings.error(&["address"], message, msg!(correct_address_or_unit_id));
    }
}
