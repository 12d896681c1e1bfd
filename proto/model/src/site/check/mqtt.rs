//! Validates MQTT topics and brokers. It does not check that a broker is reachable.

use super::{Findings, is_host_port, placeholders, sink};
use crate::msg;
use crate::site::{BrokerLogin, DeviceSpec, MqttSource, SiteSpec, TagSpec, Takeover};
use std::collections::BTreeMap;

/// Maximum number of required fields. A model, a channel and an id identify any sensor, and each
/// field is looked up in every message.
const REQUIRED_FIELDS_MAX: usize = 8;

/// Validates a device's MQTT options.
pub(super) fn check_device(findings: &mut Findings, device: &DeviceSpec) {
    check_login(findings, &device.mqtt.login);
    for online in &device.mqtt.online {
        check_topic(findings, "online", &online.topic);
        findings.check_text_len("online", "is", &online.is);
    }
    findings.check_unique(
        "online",
        &device
            .mqtt
            .online
            .iter()
            .map(|online| &online.topic)
            .collect::<Vec<_>>(),
    );

    if let Some(request) = &device.mqtt.request {
        check_topic(findings, "request", &request.topic);
        findings.check_text_len("request", "payload", &request.payload);
        placeholders::check(findings, "request", &request.payload, placeholders::NONE);
    }
}

/// Validates one tag's topics and payloads.
pub(super) fn check_tag(findings: &mut Findings, tag: &TagSpec, source: &MqttSource) {
    let MqttSource {
        topic,
        json,
        time,
        require,
        publish,
        payload,
        reply,
    } = source;

    let reading = [
        ("topic", topic.is_some()),
        ("json", json.is_some()),
        ("time", time.is_some()),
        ("require", !require.is_empty()),
    ];
    findings.check_access_keys(
        ("read", tag.access.is_readable()),
        &reading,
        "\"weather/state\"",
    );

    let writing = [
        ("publish", publish.is_some()),
        ("payload", payload.is_some()),
        ("reply", reply.is_some()),
    ];
    findings.check_access_keys(
        ("written", tag.access.is_writable()),
        &writing,
        "\"weather/vent/set\"",
    );

    for (key, topic) in [
        ("topic", topic.as_ref()),
        ("publish", publish.as_ref()),
        ("reply", reply.as_ref().map(|reply| &reply.topic)),
    ] {
        if let Some(topic) = topic {
            check_topic(findings, key, topic);
        }
    }

    for (key, pointer) in [
        ("json", json),
        ("time", time),
        ("reply", reply.as_ref().map_or(&None, |reply| &reply.json)),
    ] {
        if let Some(pointer) = pointer {
            check_pointer(findings, key, pointer);
        }
    }
    check_required_fields(findings, source);

    let payload = payload.as_deref().unwrap_or("{value}");
    findings.check_text_len("payload", "", payload);
    placeholders::check(findings, "payload", payload, placeholders::MQTT_PAYLOAD);
    if tag.action.is_none() && !payload.contains("{value}") && !payload.contains("{label}") {
        findings.error(
            &["payload"],
            msg!(write_has_no_value),
            msg!(add_value_placeholder),
        );
    }
    if payload.contains("{label}") && tag.labels.is_empty() {
        findings.error(
            &["payload"],
            msg!(tag_has_no_labels),
            msg!(declare_labels_or_write_value),
        );
    }
    if reply.is_some() && !payload.contains("{id}") {
        findings.error(
            &["reply"],
            msg!(payload_has_no_id),
            msg!(put_id_into_payload),
        );
    }

    let is_read_back = tag.action.is_none() && (tag.access.is_readable() || tag.verify.is_some());
    if tag.access.is_writable() && reply.is_none() && !is_read_back {
        let message = msg!(only_broker_would_confirm_command);
        findings.error(&["publish"], message, msg!(add_mqtt_reply));
    }
    if tag.takeover != Takeover::default() && time.is_none() {
        let message = msg!(takeover_needs_time);
        findings.error(&["takeover"], message, msg!(retain_time_or_remove_takeover));
    }

    if tag.poll.is_some() {
        findings.error(&["poll"], msg!(topic_cannot_be_polled), msg!(remove_poll));
    }
}

fn check_required_fields(findings: &mut Findings, source: &MqttSource) {
    let count = source.require.len();
    if count > REQUIRED_FIELDS_MAX {
        let message = msg!(too_many_required_fields, count, REQUIRED_FIELDS_MAX);
        return findings.error(&["require"], message, msg!(keep_identifying_fields));
    }
    if count > 0 && source.json.is_none() {
        findings.error(
            &["require"],
            msg!(require_without_json),
            msg!(add_json_pointer),
        );
    }

    for field in &source.require {
        check_pointer(findings, "require", &field.json);
        findings.check_text_len("require", "is", &field.is);
    }

    let pointers: Vec<&String> = source.require.iter().map(|field| &field.json).collect();
    findings.check_unique("require", &pointers);
}

fn check_pointer(findings: &mut Findings, key: &str, pointer: &str) {
    findings.check_text_len(key, "", pointer);
    if !pointer.starts_with('/') {
        findings.error(
            &[key],
            msg!(invalid_json_pointer, format!("{pointer:?}")),
            msg!(example_mqtt_pointer),
        );
    }
}

/// Checks for conflicts between the devices of each broker, and validates the brokers to which tags
/// are published.
pub(super) fn check_site(findings: &mut Findings, site: &SiteSpec) {
    let topics = || {
        site.devices.iter().flat_map(|(name, device)| {
            device.tags.iter().filter_map(move |(tag, spec)| {
                Some((name, tag, &device.address, spec.source.mqtt()?))
            })
        })
    };

    let mut subscribers = BTreeMap::new();
    for (device, tag, broker, source) in topics() {
        let reply = source.reply.as_ref().map(|reply| &reply.topic);
        subscribers.extend(
            source
                .topic
                .iter()
                .chain(reply)
                .map(|topic| ((broker, topic), (device, tag))),
        );
    }

    let mut commands = BTreeMap::new();
    for (device, tag, broker, source) in topics() {
        let payload = source
            .payload
            .as_deref()
            .unwrap_or("{value}")
            .replace("{unit}", &site.devices[device].unit_id.to_string());
        if let Some((other, other_tag)) = source
            .publish
            .as_ref()
            .and_then(|topic| commands.insert((broker, topic, payload), (device, tag)))
        {
            let message = msg!(duplicate_mqtt_command, other, other_tag);
            findings.error(
                &["devices", device.as_str(), "tags", tag.as_str(), "publish"],
                message,
                msg!(give_each_its_own_topic),
            );
        }

        if let Some((other, listener)) = source
            .publish
            .as_ref()
            .and_then(|topic| subscribers.get(&(broker, topic)))
        {
            let message = msg!(command_topic_is_subscribed, other, listener);
            findings.error(
                &["devices", device.as_str(), "tags", tag.as_str(), "publish"],
                message,
                msg!(publish_commands_on_separate_topic),
            );
        }
    }

    let mut prefixes = BTreeMap::new();
    for (name, publish) in site
        .publish
        .iter()
        .filter(|(_, publish)| publish.epics.is_none())
    {
        findings.within(&["publish", name.as_str()], |findings| {
            if !is_host_port(&publish.mqtt) || publish.mqtt.contains(['/', '@']) {
                findings.error(
                    &["mqtt"],
                    msg!(invalid_host_port, format!("{:?}", publish.mqtt)),
                    msg!(example_broker),
                );
            }

            check_topic(findings, "prefix", &publish.prefix);
            if publish.prefix.starts_with('$') || publish.prefix.ends_with('/') {
                findings.error(
                    &["prefix"],
                    msg!(invalid_topic_prefix, format!("{:?}", publish.prefix)),
                    msg!(example_topic_prefix),
                );
            }
            if let Some(other) = prefixes.insert((&publish.mqtt, &publish.prefix), name) {
                findings.error(
                    &["prefix"],
                    msg!(duplicate_topic_prefix, other),
                    msg!(give_each_own_topic_prefix),
                );
            }

            check_login(findings, &publish.login);
            sink::check_globs(findings, &publish.tags);
        });
    }
}

fn check_topic(findings: &mut Findings, key: &str, topic: &str) {
    findings.check_text_len(key, "", topic);
    placeholders::check(findings, key, topic, placeholders::NONE);
    if topic.is_empty() || topic.contains(|c: char| c == '+' || c == '#' || c.is_control()) {
        findings.error(
            &[key],
            msg!(not_a_single_topic, format!("{topic:?}")),
            msg!(write_topic_without_wildcards),
        );
    }
}

fn check_login(findings: &mut Findings, login: &BrokerLogin) {
    if login.password.is_some() && login.user.is_none() {
        findings.error(
            &["password"],
            msg!(password_without_user),
            msg!(add_user_or_leave_out),
        );
    }

    findings.check_text_len("user", "", login.user.as_deref().unwrap_or_default());
    if login
        .user
        .as_ref()
        .is_some_and(|user| user.is_empty() || user.contains(char::is_control))
    {
        findings.error(&["user"], msg!(invalid_user_name), msg!(give_user_name));
    }
}
