//! Serializes the driver-specific parts of `site.toml`: device options, tag sources and MQTT brokers.

use super::sections::set_secret;
use super::{set_duration, set_keyword};
use crate::site::read::device::{SECURITY, WRITE};
use crate::site::read::source::{ENCODING, WORD_ORDER};
use labkeeper_model::site::{
    BrokerLogin, DeviceSpec, EpicsClient, EpicsPublish, EpicsWrites, LineChecksum, LineOptions, LineSource, LineStatus, ModbusOptions,
    MqttOnline, MqttOptions, MqttRequest, MqttSource, PublishSpec, RegisterSource, ServerOptions, Source, ValueType,
};
use toml_edit::{Array, InlineTable, Item, Table, Value, value};

/// Adds a device's driver options to its table.
pub(crate) fn set_options(table: &mut Table, device: &DeviceSpec) {
    let MqttOptions { login, online, request, is_partial } = &*device.mqtt;
    crate::site::read::python::write(table, device);
    if device.is_computed() {
        table.remove("address");
        if device.unit_id == 1 {
            table.remove("unit_id");
        }
        if device.timeout == DeviceSpec::TIMEOUT_DEFAULT {
            table.remove("timeout");
        }
    }
    set_duration(table, "max_age", device.max_age);
    set_login(table, login);
    set_server(table, &device.server);
    let availability = |MqttOnline { topic, is }: &MqttOnline| InlineTable::from_iter([("topic", topic), ("is", is)]);
    match online.as_slice() {
        [] => {}
        [one] => table["online"] = value(availability(one)),
        several => table["online"] = value(several.iter().map(availability).collect::<Array>()),
    }
    if let Some(MqttRequest { topic, payload }) = request {
        table["request"] = value(InlineTable::from_iter([("topic", topic), ("payload", payload)]));
    }
    if *is_partial {
        table["partial"] = value(true);
    }
    for (key, options) in [("modbus", modbus(&device.modbus)), ("line", line(&device.line, &device.driver.line_default()))] {
        if !options.is_empty() {
            table[key] = Item::Table(options);
        }
    }
}

fn set_server(table: &mut Table, options: &ServerOptions) {
    let ServerOptions { fingerprint, is_unencrypted, certificate, user, password, equipment_id } = options;
    set_texts(table, &[("fingerprint", fingerprint), ("user", user), ("equipment_id", equipment_id)]);
    set_keyword(table, "security", *is_unencrypted, SECURITY);
    set_secret(table, "certificate", certificate.as_ref().filter(|secret| secret.as_str() != ServerOptions::CERTIFICATE_DEFAULT));
    set_secret(table, "password", password.as_ref());
}

fn modbus(options: &ModbusOptions) -> Table {
    let ModbusOptions { registers_max, bits_max, gap, write, pause, after_connect, after_timeout, loose_transaction, loose_unit } = options;
    let (mut table, default) = (Table::new(), ModbusOptions::default());
    for (key, given, default) in
        [("registers_max", *registers_max, default.registers_max), ("bits_max", *bits_max, default.bits_max), ("gap", *gap, default.gap)]
    {
        if given != default {
            table[key] = value(i64::from(given));
        }
    }
    set_keyword(&mut table, "write", *write, WRITE);
    set_duration(&mut table, "pause", *pause);
    set_duration(&mut table, "after_connect", Some(*after_connect).filter(|time| !time.is_zero()));
    set_duration(&mut table, "after_timeout", *after_timeout);
    set_list(&mut table, "loose", loose_transaction.then_some("transaction").into_iter().chain(loose_unit.then_some("unit")));
    table
}

fn line(options: &LineOptions, default: &LineOptions) -> Table {
    let LineOptions { send_end, receive_end, silence, pause, enquiry, checksum, identify, errors, lock, reply, settle, start, select } =
        options;
    let mut table = Table::new();
    if *send_end != *receive_end {
        table["ends"] = value(InlineTable::from_iter([("send", escaped(send_end)), ("receive", escaped(receive_end))]));
    } else if *send_end != default.send_end {
        table["ends"] = value(escaped(send_end));
    }
    set_duration(&mut table, "silence", *silence);
    set_duration(&mut table, "pause", Some(*pause).filter(|time| !time.is_zero()));
    if *enquiry {
        table["enquiry"] = value(true);
    }
    if let Some(LineChecksum { algorithm, is_decimal, separator, skip }) = checksum {
        table["checksum"] = value(InlineTable::from_iter([
            ("algorithm", Value::from(algorithm)),
            ("decimal", Value::from(*is_decimal)),
            ("separator", Value::from(separator)),
            ("skip", Value::from(i64::from(*skip))),
        ]));
    }
    for ([key, ask, expect], given, default) in [
        (["identify", "ask", "expect"], identify, &default.identify),
        (["errors", "ask", "none"], errors, &default.errors),
        (["lock", "take", "won"], lock, &default.lock),
    ] {
        match given {
            _ if given == default => {}
            None => table[key] = value(false),
            Some(exchange) => table[key] = value(InlineTable::from_iter([(ask, &exchange.ask), (expect, &exchange.expect)])),
        }
    }
    set_duration(&mut table, "settle", Some(*settle).filter(|time| !time.is_zero()));
    set_list(&mut table, "start", start);
    set_texts(&mut table, &[("reply", reply), ("select", select)]);
    table
}

/// Writes a line terminator with escapes, such as `"\r\n"`. A literal line break would be invisible, and an editor could change it. Falls
/// back to the library's quoting if Rust's escapes are not valid TOML.
fn escaped(end: &str) -> Value {
    format!("{end:?}").parse().unwrap_or_else(|_| end.into())
}

/// Adds a tag's source to its table.
pub(crate) fn set_source(table: &mut Table, source: &Source) {
    match source {
        Source::Register(source) => table["register"] = value(source.to_string()),
        Source::Line(line_source) => {
            // `writes_label` follows from `write`.
            let LineSource { ask, write, writes_label: _, field, parse, status, reply, example } = &**line_source;
            set_texts(table, &[("ask", ask), ("write", write), ("parse", parse), ("reply", reply), ("example", example)]);
            if let Some(field) = field {
                table["field"] = value(i64::from(*field));
            }
            if let Some(LineStatus { field, ok }) = status {
                table["status"] = value(InlineTable::from_iter([("field", Value::from(i64::from(*field))), ("ok", Value::from(ok))]));
            }
        }
        Source::Variable(variable) => {
            set_texts(table, &variable.texts());
            if let Some(index) = variable.index {
                table["index"] = value(i64::from(index));
            }
            if let Some(bit) = variable.bit {
                table["bit"] = value(i64::from(bit));
            }
            if variable.monitor {
                table["monitor"] = value(true);
            }
        }
        Source::Expression(text) => table["expr"] = value(text),
        Source::Method { is_pushed: true } => table["pushed"] = value(true),
        Source::Method { is_pushed: false } => {}
        Source::Mqtt(topic) => {
            let MqttSource { topic, json, time, publish, payload, reply } = &**topic;
            set_texts(table, &[("topic", topic), ("json", json), ("time", time), ("publish", publish), ("payload", payload)]);
            if let Some(reply) = reply {
                let keys = std::iter::once(("topic", &reply.topic)).chain(reply.json.iter().map(|json| ("json", json)));
                table["reply"] = value(keys.collect::<InlineTable>());
            }
        }
    }
}

/// Adds the keys that describe how a value is encoded in its registers.
pub(crate) fn set_layout(table: &mut Table, source: &RegisterSource) {
    // `set_source` writes the first register.
    let RegisterSource { first: _, word_order, byte_order, bits, exponent, read_modify_write, trim, is_latin1 } = source;
    if let Some(bits) = bits.filter(|bits| bits.of != ValueType::U16) {
        table["of"] = value(bits.of.to_string());
    }
    set_keyword(table, "word_order", *word_order, WORD_ORDER);
    set_keyword(table, "byte_order", *byte_order, WORD_ORDER);
    if let Some(exponent) = *exponent {
        table["scale"] = value(InlineTable::from_iter([("exponent", exponent.to_string())]));
    }
    if *read_modify_write {
        table["read_modify_write"] = value(true);
    }
    if *trim {
        table["trim"] = value(true);
    }
    set_keyword(table, "encoding", *is_latin1, ENCODING);
}

pub(crate) fn publish(publish: &PublishSpec) -> Table {
    let PublishSpec { mqtt, epics, prefix, tags, login } = publish;
    let mut table = epics.as_ref().map_or_else(|| Table::from_iter([("mqtt", mqtt.as_str())]), epics_table);
    table["prefix"] = value(prefix);
    set_list(&mut table, "tags", tags);
    set_login(&mut table, login);
    table
}

fn epics_table(EpicsPublish { ca, pva, ioc_types, clients, beacons }: &EpicsPublish) -> Table {
    let client = |EpicsClient { from, writes }: &EpicsClient| {
        let writes = match writes {
            EpicsWrites::Never => None,
            EpicsWrites::Anonymous => Some(Value::from(true)),
            EpicsWrites::Token(secret) => Some(InlineTable::from_iter([("secret", secret.as_str())]).into()),
        };
        std::iter::once(("from", from.to_string().into())).chain(writes.map(|writes| ("writes", writes))).collect::<InlineTable>()
    };
    let mut table = Table::new();
    set_list(&mut table, "epics", ca.then_some("ca").into_iter().chain(pva.then_some("pva")));
    if *ioc_types {
        table["ioc_types"] = value(true);
    }
    set_list(&mut table, "clients", clients.iter().map(client));
    set_list(&mut table, "beacons", beacons.iter().map(ToString::to_string));
    table
}

fn set_login(table: &mut Table, login: &BrokerLogin) {
    let BrokerLogin { user, password, tls } = login;
    set_texts(table, &[("user", user)]);
    set_secret(table, "password", password.as_ref());
    if *tls {
        table["tls"] = value(true);
    }
}

fn set_texts(table: &mut Table, texts: &[(&str, &Option<String>)]) {
    for (key, text) in texts {
        if let Some(text) = text {
            table[key] = value(text);
        }
    }
}

/// Sets a key to a list, unless the list is empty.
pub(crate) fn set_list(table: &mut Table, key: &str, items: impl IntoIterator<Item = impl Into<Value>>) {
    let list: Array = items.into_iter().collect();
    if !list.is_empty() {
        table[key] = value(list);
    }
}
