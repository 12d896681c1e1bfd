//! Lists the driver-specific fields for the site diff: device options, tag sources and MQTT brokers.

use super::guards::{list, secret};
use super::{Field, duration, or_none, quoted, value};
use labkeeper_model::site::{
    BrokerLogin, DeviceSpec, EpicsPublish, LineExchange, LineOptions, LineSource, ModbusOptions, MqttOptions, MqttSource, NoValueCodes,
    PublishSpec, ServerOptions, Source, TagSpec, VariableSource, WordOrder,
};

fn quoted_or_none(text: Option<&String>) -> String {
    or_none(text.map(|text| quoted(text)))
}

fn exchange(exchange: Option<&LineExchange>) -> String {
    or_none(exchange.map(|exchange| format!("{} answered by {}", quoted(&exchange.ask), quoted(&exchange.expect))))
}

pub(super) fn word_order(order: WordOrder) -> &'static str {
    match order {
        WordOrder::Big => "big",
        WordOrder::Little => "little",
    }
}

pub(super) fn device(device: &DeviceSpec) -> Vec<Field> {
    let ModbusOptions { registers_max, bits_max, gap, write, pause, after_connect, after_timeout, loose_transaction, loose_unit } =
        &device.modbus;
    let LineOptions {
        send_end,
        receive_end,
        silence,
        pause: pause_between_lines,
        enquiry,
        checksum,
        identify,
        errors,
        lock,
        reply,
        settle,
        start,
        select,
    } = &*device.line;
    let MqttOptions { login, online, request, is_partial } = &*device.mqtt;
    let online: Vec<_> = online.iter().map(|online| format!("{} is {}", quoted(&online.topic), quoted(&online.is))).collect();
    let BrokerLogin { user, password, tls } = login;
    let ServerOptions { fingerprint, is_unencrypted, certificate, user: server_user, password: server_password, equipment_id } =
        &*device.server;
    let alive = device.alive.as_ref();
    let python = device.python.as_ref();
    let settings = python.iter().flat_map(|python| &python.settings).map(|(key, given)| format!("{key}={}", value(given)));
    let loose = [loose_transaction.then_some("transaction"), loose_unit.then_some("unit")];
    vec![
        ("effect", or_none(device.effect.map(duration))),
        ("max_age", or_none(device.max_age.map(duration))),
        ("heartbeat", or_none(device.heartbeat.as_ref().map(|beat| format!("{} every {}", beat.tag, duration(beat.every))))),
        ("alive", or_none(alive.map(|alive| &alive.tag))),
        ("alive.equals", or_none(alive.and_then(|alive| alive.equals.as_ref()).map(value))),
        ("alive.changes_within", or_none(alive.and_then(|alive| alive.changes_within).map(duration))),
        ("quirk", list(&device.quirks)),
        ("code", quoted_or_none(python.map(|python| &python.code))),
        ("digest", quoted_or_none(python.map(|python| &python.digest))),
        ("class", quoted_or_none(python.map(|python| &python.class))),
        ("link", or_none(python.map(|python| python.link.as_str()))),
        ("settings", list(&settings.collect::<Vec<_>>())),
        ("modbus.registers_max", registers_max.to_string()),
        ("modbus.bits_max", bits_max.to_string()),
        ("modbus.gap", gap.to_string()),
        ("modbus.write", write.as_str().to_owned()),
        ("modbus.pause", or_none(pause.map(duration))),
        ("modbus.after_connect", duration(*after_connect)),
        ("modbus.after_timeout", or_none(after_timeout.map(duration))),
        ("modbus.loose", list(&loose.into_iter().flatten().collect::<Vec<_>>())),
        ("line.ends.send", quoted(send_end)),
        ("line.ends.receive", quoted(receive_end)),
        ("line.silence", or_none(silence.map(duration))),
        ("line.pause", duration(*pause_between_lines)),
        ("line.enquiry", enquiry.to_string()),
        ("line.checksum.algorithm", quoted_or_none(checksum.as_ref().map(|checksum| &checksum.algorithm))),
        ("line.checksum.decimal", or_none(checksum.as_ref().map(|checksum| checksum.is_decimal))),
        ("line.checksum.separator", quoted_or_none(checksum.as_ref().map(|checksum| &checksum.separator))),
        ("line.checksum.skip", or_none(checksum.as_ref().map(|checksum| checksum.skip))),
        ("line.identify", exchange(identify.as_ref())),
        ("line.errors", exchange(errors.as_ref())),
        ("line.lock", exchange(lock.as_ref())),
        ("line.reply", quoted_or_none(reply.as_ref())),
        ("line.settle", duration(*settle)),
        ("line.start", list(&start.iter().map(|line| quoted(line)).collect::<Vec<_>>())),
        ("line.select", quoted_or_none(select.as_ref())),
        ("user", quoted_or_none(user.as_ref().or(server_user.as_ref()))),
        ("password", secret(password.as_ref().or(server_password.as_ref()))),
        ("fingerprint", quoted_or_none(fingerprint.as_ref())),
        ("security", if *is_unencrypted { "none" } else { "encrypted" }.to_owned()),
        ("certificate", secret(certificate.as_ref())),
        ("equipment_id", quoted_or_none(equipment_id.as_ref())),
        ("tls", tls.to_string()),
        ("online", list(&online)),
        ("request.topic", quoted_or_none(request.as_ref().map(|request| &request.topic))),
        ("request.payload", quoted_or_none(request.as_ref().map(|request| &request.payload))),
        ("partial", is_partial.to_string()),
    ]
}

/// Lists the keys of every kind of source, so that a tag can be compared across a change of its driver.
pub(super) fn tag(tag: &TagSpec) -> Vec<Field> {
    let register = tag.source.register();
    // `writes_label` follows from `write`.
    let LineSource { ask, write, writes_label: _, field, parse, status, reply: line_reply, example } =
        tag.source.line().cloned().unwrap_or_default();
    let MqttSource { topic, json, time, publish, payload, reply } = tag.source.mqtt().cloned().unwrap_or_default();
    let VariableSource { pv, node, method, parameter, command, json: variable_json, index, bit, monitor } =
        tag.source.variable().cloned().unwrap_or_default();
    let invalid = match &tag.invalid {
        NoValueCodes::Never => "false".to_owned(),
        NoValueCodes::TypeDefault => "true".to_owned(),
        NoValueCodes::Codes(codes) => list(codes),
    };
    vec![
        ("byte_order", or_none(register.map(|source| word_order(source.byte_order)))),
        ("of", or_none(register.and_then(|source| Some(source.bits?.of)))),
        ("scale.exponent", or_none(register.and_then(|source| source.exponent))),
        ("read_modify_write", register.is_some_and(|source| source.read_modify_write).to_string()),
        ("trim", register.is_some_and(|source| source.trim).to_string()),
        ("encoding", if register.is_some_and(|source| source.is_latin1) { "latin-1" } else { "utf-8" }.to_owned()),
        ("ask", quoted_or_none(ask.as_ref())),
        ("write", quoted_or_none(write.as_ref())),
        ("field", or_none(field)),
        ("parse", quoted_or_none(parse.as_ref())),
        ("status.field", or_none(status.as_ref().map(|status| status.field))),
        ("status.ok", quoted_or_none(status.as_ref().map(|status| &status.ok))),
        ("reply", quoted_or_none(line_reply.as_ref())),
        ("example", quoted_or_none(example.as_ref())),
        ("topic", quoted_or_none(topic.as_ref())),
        ("json", quoted_or_none(json.or(variable_json).as_ref())),
        ("time", quoted_or_none(time.as_ref())),
        ("publish", quoted_or_none(publish.as_ref())),
        ("payload", quoted_or_none(payload.as_ref())),
        ("reply.topic", quoted_or_none(reply.as_ref().map(|reply| &reply.topic))),
        ("reply.json", quoted_or_none(reply.as_ref().and_then(|reply| reply.json.as_ref()))),
        ("pv", quoted_or_none(pv.as_ref())),
        ("node", quoted_or_none(node.as_ref())),
        ("method", quoted_or_none(method.as_ref())),
        ("parameter", quoted_or_none(parameter.as_ref())),
        ("command", quoted_or_none(command.as_ref())),
        ("index", or_none(index)),
        ("bit", or_none(bit)),
        ("monitor", monitor.to_string()),
        ("expr", or_none(tag.source.expression().map(quoted))),
        ("pushed", (tag.source == Source::Method { is_pushed: true }).to_string()),
        ("poll", if tag.on_request { false.to_string() } else { or_none(tag.poll.map(duration)) }),
        ("max_age", or_none(tag.max_age.map(duration))),
        ("labels", list(&tag.labels.0.iter().map(|(code, label)| format!("{code}={}", quoted(label))).collect::<Vec<_>>())),
        ("valid", or_none(tag.valid.map(|valid| format!("{} to {}", valid.min, valid.max)))),
        ("invalid", invalid),
    ]
}

pub(super) fn publish(publish: &PublishSpec) -> Vec<Field> {
    let PublishSpec { mqtt, epics, prefix, tags, login } = publish;
    let EpicsPublish { ca, pva, ioc_types, clients, beacons } = epics.clone().unwrap_or_default();
    let BrokerLogin { user, password, tls } = login;
    vec![
        ("mqtt", quoted(mqtt)),
        ("epics", list(&[ca.then_some("ca"), pva.then_some("pva")].into_iter().flatten().collect::<Vec<_>>())),
        ("ioc_types", ioc_types.to_string()),
        ("clients", list(&clients.iter().map(|client| quoted(&client.to_string())).collect::<Vec<_>>())),
        ("beacons", list(&beacons)),
        ("prefix", quoted(prefix)),
        ("tags", list(tags)),
        ("user", quoted_or_none(user.as_ref())),
        ("password", secret(password.as_ref())),
        ("tls", tls.to_string()),
    ]
}
