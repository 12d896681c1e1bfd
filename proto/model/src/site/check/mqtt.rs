//! What is wrong with topics and brokers. Whether a broker answers is seen only when somebody connects.

use super::{Findings, is_host_port, sink};
use crate::site::{DeviceSpec, Login, SiteSpec, TagSpec, Takeover, Topic};
use std::collections::BTreeMap;

/// What is wrong with a device's options.
pub(super) fn check_device(found: &mut Findings, device: &DeviceSpec) {
    check_login(found, &device.mqtt.login);
    if let Some(online) = &device.mqtt.online {
        check_topic(found, "online", &online.topic);
        found.text("online", "is", &online.is);
    }
}

/// What is wrong with one tag's messages.
pub(super) fn check_tag(found: &mut Findings, tag: &TagSpec, source: &Topic) {
    let Topic { topic, json, time, publish, payload, reply } = source;
    let reading = [("topic", topic.is_some()), ("json", json.is_some()), ("time", time.is_some())];
    found.keys_for(("read", tag.access.is_readable()), &reading, "\"weather/state\"");
    let writing = [("publish", publish.is_some()), ("payload", payload.is_some()), ("reply", reply.is_some())];
    found.keys_for(("written", tag.access.is_writable()), &writing, "\"weather/vent/set\"");
    for (key, topic) in [("topic", topic.as_ref()), ("publish", publish.as_ref()), ("reply", reply.as_ref().map(|reply| &reply.topic))] {
        if let Some(topic) = topic {
            check_topic(found, key, topic);
        }
    }
    for (key, pointer) in [("json", json), ("time", time), ("reply", reply.as_ref().map_or(&None, |reply| &reply.json))] {
        let Some(pointer) = pointer else { continue };
        found.text(key, "", pointer);
        if !pointer.starts_with('/') {
            found.error(&[key], format!("{pointer:?} is no JSON pointer"), "write it like \"/wind/0/speed\"");
        }
    }
    let payload = payload.as_deref().unwrap_or("{value}");
    found.text("payload", "", payload);
    if tag.action.is_none() && !payload.contains("{value}") && !payload.contains("{label}") {
        found.error(&["payload"], "says the same whatever is set".into(), "put {value} into it, or declare action = true");
    }
    if payload.contains("{label}") && tag.labels.is_empty() {
        found.error(&["payload"], "the tag has no labels".into(), "declare labels, or write {value}");
    }
    if reply.is_some() && !payload.contains("{id}") {
        found.error(&["reply"], "the device is not told the id that it is to repeat".into(), "put {id} into payload");
    }
    let is_read_back = tag.action.is_none() && (tag.access.is_readable() || tag.verify.is_some());
    if tag.access.is_writable() && reply.is_none() && !is_read_back {
        let what = "only the broker would confirm a command, never the device".into();
        found.error(&["publish"], what, "add reply = { topic = \"...\" }; a setpoint may be read back instead, by topic or verify");
    }
    if tag.takeover != Takeover::default() && time.is_none() {
        let what = "a new owner has at most a retained message of unknown age, and decides nothing by that".into();
        found.error(&["takeover"], what, "let the device retain its state with a `time`, or remove takeover");
    }
    if tag.poll.is_some() {
        found.error(&["poll"], "a topic is not asked, it tells".into(), "remove poll; max_age of the device says when a value is stale");
    }
}

/// What is wrong between the devices of each broker, and with the brokers that are told every tag.
pub(super) fn check_site(found: &mut Findings, site: &SiteSpec) {
    let topics = || {
        site.devices.iter().flat_map(|(name, device)| {
            device.tags.iter().filter_map(move |(tag, spec)| Some((name, tag, &device.address, spec.source.topic()?)))
        })
    };
    let mut heard = BTreeMap::new();
    for (device, tag, broker, source) in topics() {
        let reply = source.reply.as_ref().map(|reply| &reply.topic);
        heard.extend(source.topic.iter().chain(reply).map(|topic| ((broker, topic), (device, tag))));
    }
    let mut commands = BTreeMap::new();
    for (device, tag, broker, source) in topics() {
        let payload = source.payload.as_deref().unwrap_or("{value}").replace("{unit}", &site.devices[device].unit_id.to_string());
        if let Some((other, twin)) = source.publish.as_ref().and_then(|topic| commands.insert((broker, topic, payload), (device, tag))) {
            let what = format!("{other}/{twin} sends the same commands, past this tag's limits and interlocks");
            found.error(&["devices", device.as_str(), "tags", tag.as_str(), "publish"], what, "give each its own topic, or keep one");
        }
        if let Some((other, listener)) = source.publish.as_ref().and_then(|topic| heard.get(&(broker, topic))) {
            let what = format!("{other}/{listener} listens there, and would take our own command for the device's word");
            found.error(&["devices", device.as_str(), "tags", tag.as_str(), "publish"], what, "give commands a topic of their own");
        }
    }
    let mut prefixes = BTreeMap::new();
    for (name, publish) in &site.publish {
        found.within(&["publish", name.as_str()], |found| {
            if !is_host_port(&publish.mqtt) || publish.mqtt.contains(['/', '@']) {
                found.error(&["mqtt"], format!("{:?} is not host:port", publish.mqtt), "write it like \"broker.lab:1883\"");
            }
            check_topic(found, "prefix", &publish.prefix);
            if publish.prefix.starts_with('$') || publish.prefix.ends_with('/') {
                found.error(&["prefix"], format!("{:?} begins with $ or ends in /", publish.prefix), "write it like \"lab/values\"");
            }
            if let Some(other) = prefixes.insert((&publish.mqtt, &publish.prefix), name) {
                found.error(&["prefix"], format!("{other} publishes there, too"), "give each a prefix of its own");
            }
            check_login(found, &publish.login);
            sink::check_globs(found, &publish.tags);
        });
    }
}

fn check_topic(found: &mut Findings, key: &str, topic: &str) {
    found.text(key, "", topic);
    if topic.is_empty() || topic.contains(|c: char| c == '+' || c == '#' || c.is_control()) {
        found.error(&[key], format!("{topic:?} is not one topic"), "write it out, without + and #");
    }
}

fn check_login(found: &mut Findings, login: &Login) {
    if login.password.is_some() && login.user.is_none() {
        found.error(&["password"], "is there without a user".into(), "add user, or leave the key out");
    }
    found.text("user", "", login.user.as_deref().unwrap_or_default());
    if login.user.as_ref().is_some_and(|user| user.is_empty() || user.contains(char::is_control)) {
        found.error(&["user"], "is no name".into(), "name who logs in, or leave the key out");
    }
}
