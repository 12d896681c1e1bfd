//! Parses one device in `site.toml`, including its driver options. The device's profile has already been merged into its table.

use super::fence::{self, ON_LEASE_LOSS};
use super::{epics, python, tag};
use crate::source::Table;
use crate::values::{self, InvalidValue};
use labkeeper_model::Name;
use labkeeper_model::site::{
    Alive, BrokerLogin, DeviceSpec, DriverKind, EpicsPublish, Fencing, Heartbeat, LineChecksum, LineExchange, LineOptions, ModbusOptions,
    MqttOnline, MqttOptions, MqttRequest, Priority, PublishSpec, PythonLink, ServerOptions, WriteFunctions,
};
use toml::de::DeValue;

pub(crate) const SECURITY: &[(bool, &str)] = &[(false, "encrypted"), (true, "none")];
pub(crate) const WRITE: &[(WriteFunctions, &str)] =
    &[(WriteFunctions::Auto, "auto"), (WriteFunctions::Single, "single"), (WriteFunctions::Multiple, "multiple")];

/// Parses a device's table. Returns `None`, and records an error, if a required key is missing or invalid.
pub(crate) fn read(table: Table<'_>, name: &Name) -> Option<DeviceSpec> {
    let segment = table.require("segment", "\"cryo\"", values::name);
    let driver = table.require("driver", "\"modbus-tcp\"", driver);
    let is_python = driver == Some(DriverKind::Python);
    let (address, python) = match driver {
        Some(DriverKind::Python) => python::read(&table, name).unzip(),
        // Validation explains why a computed device has no `address`.
        Some(DriverKind::Computed) => (table.get("address", values::text).or_else(|| Some(DeviceSpec::computed_address(name))), None),
        _ => (table.require("address", "\"10.1.0.40:502\"", address), None),
    };
    let host = address.clone().filter(|_| python.as_ref().is_some_and(|python| python.link == PythonLink::Host));
    let mut device = DeviceSpec { python, ..common(&table) };
    let mut base = 0;
    if driver.is_none_or(DriverKind::is_modbus) {
        base = table.get("base", values::small_integer_in(0..=u16::MAX)).unwrap_or(0);
        device.modbus = table.read_table("modbus", |options| Some(modbus(options))).unwrap_or_default();
    }
    if driver.is_none_or(DriverKind::is_line) {
        let default = driver.unwrap_or(DriverKind::Line).line_default();
        device.line = table.read_table("line", |options| Some(line(options, default.clone()))).unwrap_or(default).into();
    }
    let is_mqtt = driver.is_none_or(|driver| driver == DriverKind::Mqtt);
    if is_mqtt || is_python || driver.is_some_and(DriverKind::has_variables) {
        device.max_age = table.get("max_age", values::duration);
    }
    if is_mqtt {
        device.mqtt = mqtt(&table).into();
    }
    if driver.is_none_or(|driver| driver == DriverKind::OpcUa) {
        device.server = opcua(&table).into();
    }
    if driver.is_none_or(|driver| driver == DriverKind::Secop) {
        device.server.equipment_id = table.get("equipment_id", values::text);
    }
    let fencing = fence::fence(&table).or(host.map(|address| Fencing::Gate { address }));
    let tags = table.tables("tags").into_iter().filter_map(|(name, tag)| Some((name, tag::read(tag, driver, base)?))).collect();
    table.mark_known(&["profile", "without"]);
    table.finish();
    let driver = driver?;
    let fencing = fencing.unwrap_or_else(|| driver.fencing_default(&device.line));
    Some(DeviceSpec { segment: segment?, driver, address: address?, fencing, tags, ..device })
}

/// Parses the optional keys that all drivers share.
fn common(table: &Table<'_>) -> DeviceSpec {
    let quirks = |value: &DeValue<'_>| value.as_str().map_or_else(|| values::list(values::text)(value), |one| Ok(vec![one.to_owned()]));
    DeviceSpec {
        description: table.get("description", values::text).unwrap_or_default(),
        // Most devices respond to unit id 1. Devices that are not behind a gateway ignore the id.
        unit_id: table.get("unit_id", values::small_integer_in(0..=u8::MAX)).unwrap_or(1),
        poll: table.get("poll", values::duration).unwrap_or(DeviceSpec::POLL_DEFAULT),
        timeout: table.get("timeout", values::duration).unwrap_or(DeviceSpec::TIMEOUT_DEFAULT),
        effect: table.get("effect", values::duration),
        watchdog: table.get("watchdog", values::duration),
        heartbeat: table.read_table("heartbeat", |heartbeat_table| {
            let (tag, every) =
                (heartbeat_table.require("tag", "\"life\"", values::name), heartbeat_table.require("every", "\"1s\"", values::duration));
            Some(Heartbeat { tag: tag?, every: every? })
        }),
        alive: alive(table),
        on_lease_loss: table.get("on_lease_loss", values::keyword(ON_LEASE_LOSS)).unwrap_or_default(),
        exclusive: table.get("exclusive", values::flag).unwrap_or_default(),
        setpoint_alarm: table.get("setpoint_alarm", values::flag).unwrap_or(true),
        comm_priority: table.get("comm_priority", values::keyword(&Priority::ALL)).unwrap_or_default(),
        simulate: table.get("simulate", values::name).map(|model| model.as_str().to_owned()),
        quirks: table.get("quirk", quirks).unwrap_or_default(),
        ..DeviceSpec::default()
    }
}

/// Parses `alive = "running"`, or a tag with a condition: `alive = { tag = "cycle", changes_within = "3s" }`.
fn alive(device: &Table<'_>) -> Option<Alive> {
    if !device.has_table("alive") {
        return device.get("alive", values::name).map(|tag| Alive { tag, equals: None, changes_within: None });
    }
    device.read_table("alive", |table| {
        let tag = table.require("tag", "\"cycle\"", values::name);
        let (equals, changes_within) = (table.get("equals", fence::any_value), table.get("changes_within", values::duration));
        Some(Alive { tag: tag?, equals, changes_within })
    })
}

fn driver(value: &DeValue<'_>) -> Result<DriverKind, InvalidValue> {
    let text = values::text(value)?;
    DriverKind::parse(&text).ok_or_else(|| {
        let known = DriverKind::ALL.map(|driver| format!("{:?}", driver.as_str())).join(", ");
        InvalidValue::new(format!("unknown driver {text:?}"), format!("choose one of {known}"))
    })
}

/// Parses an address, and rejects a serial port with a specific remedy. The `host:port` form is checked later, with the whole site.
fn address(value: &DeValue<'_>) -> Result<String, InvalidValue> {
    let text = values::text(value)?;
    if (text.starts_with("/dev/") || text.starts_with("COM")) && !values::is_host_port(&text) {
        let remedy = "run `labkeeper gate --serial` on the host with the port, and use the gate's host:port as address and as fence.gate";
        return Err(InvalidValue::new(format!("{text:?} is a serial port, and nodes do not open serial ports"), remedy));
    }
    Ok(text)
}

fn modbus(table: &Table<'_>) -> ModbusOptions {
    let default = ModbusOptions::default();
    let loose = table.get("loose", values::list(values::keyword(&[("transaction", "transaction"), ("unit", "unit")]))).unwrap_or_default();
    ModbusOptions {
        registers_max: table.get("registers_max", values::small_integer_in(1..=default.registers_max)).unwrap_or(default.registers_max),
        bits_max: table.get("bits_max", values::small_integer_in(1..=default.bits_max)).unwrap_or(default.bits_max),
        gap: table.get("gap", values::small_integer_in(0..=default.bits_max)).unwrap_or(default.gap),
        write: table.get("write", values::keyword(WRITE)).unwrap_or_default(),
        pause: table.get("pause", values::duration),
        after_connect: table.get("after_connect", values::duration).unwrap_or_default(),
        after_timeout: table.get("after_timeout", values::duration),
        loose_transaction: loose.contains(&"transaction"),
        loose_unit: loose.contains(&"unit"),
    }
}

fn line(table: &Table<'_>, default: LineOptions) -> LineOptions {
    let ends = if table.has_table("ends") {
        string_pair(table, "ends", [("send", r#""\r""#), ("receive", r#""\r\n""#)])
    } else {
        table.get("ends", values::text).map(|end| (end.clone(), end))
    };
    let (send_end, receive_end) = ends.unwrap_or((default.send_end, default.receive_end));
    let text = |key| table.get(key, values::text).filter(|text| !text.is_empty());
    let silence = table.get("silence", values::duration).or(receive_end.is_empty().then_some(LineOptions::SILENCE_DEFAULT));
    LineOptions {
        send_end,
        receive_end,
        silence,
        pause: table.get("pause", values::duration).unwrap_or_default(),
        enquiry: table.get("enquiry", values::flag).unwrap_or_default(),
        checksum: table.read_table("checksum", checksum),
        identify: exchange(table, "identify", [("ask", "\"*IDN?\""), ("expect", "\"^ACME,PS-3,\"")], default.identify),
        errors: exchange(table, "errors", [("ask", "\"SYST:ERR?\""), ("none", "\"^0\"")], default.errors),
        lock: exchange(table, "lock", [("take", "\"SYST:LOCK:REQ?\""), ("won", "\"^1\"")], default.lock),
        reply: text("reply"),
        settle: table.get("settle", values::duration).unwrap_or_default(),
        start: table.get("start", values::list(values::text)).unwrap_or_default(),
        select: text("select"),
    }
}

fn checksum(table: &Table<'_>) -> Option<LineChecksum> {
    let algorithm = table.require("algorithm", "\"xor\"", values::text);
    let is_decimal = table.get("decimal", values::flag).unwrap_or_default();
    let separator = table.get("separator", values::text).unwrap_or_default();
    let skip = table.get("skip", values::small_integer_in(0..=u32::MAX)).unwrap_or_default();
    Some(LineChecksum { algorithm: algorithm?, is_decimal, separator, skip })
}

/// Two keys, each with an example value.
type KeyPair = [(&'static str, &'static str); 2];

/// Parses a request line and the pattern of its response. `false` disables the default of the driver or profile.
fn exchange(table: &Table<'_>, key: &'static str, pair: KeyPair, default: Option<LineExchange>) -> Option<LineExchange> {
    if table.has_table(key) {
        return string_pair(table, key, pair).map(|(ask, expect)| LineExchange { ask, expect });
    }
    let parse_disabled = |value: &DeValue<'_>| {
        let remedy = format!("write {{ {} }}, or false", pair.map(|(key, example)| format!("{key} = {example}")).join(", "));
        if value.as_bool() == Some(false) { Ok(None) } else { Err(InvalidValue { remedy, ..InvalidValue::wrong_type("a table", value) }) }
    };
    table.get(key, parse_disabled).unwrap_or(default)
}

/// Parses a table with two required strings.
fn string_pair(table: &Table<'_>, key: &'static str, pair: KeyPair) -> Option<(String, String)> {
    table.read_table(key, |inner| {
        let [first, second] = pair.map(|(key, example)| inner.require(key, example, values::text));
        first.zip(second)
    })
}

fn mqtt(table: &Table<'_>) -> MqttOptions {
    let availability = |entry: Table<'_>| {
        let (topic, is) = (entry.require("topic", "\"weather/status\"", values::text), entry.require("is", "\"online\"", values::text));
        entry.finish();
        Some(MqttOnline { topic: topic?, is: is? })
    };
    let entries = if table.has_table("online") { table.table("online").into_iter().collect() } else { table.list_of_tables("online") };
    let online = entries.into_iter().filter_map(availability).collect();
    let request = table.read_table("request", |request| {
        let (topic, payload) = (request.require("topic", "\"weather/get\"", values::text), request.get("payload", values::text));
        Some(MqttRequest { topic: topic?, payload: payload.unwrap_or_default() })
    });
    MqttOptions { login: login(table), online, request, is_partial: table.get("partial", values::flag).unwrap_or_default() }
}

fn opcua(table: &Table<'_>) -> ServerOptions {
    let fingerprint = table.get("fingerprint", values::text);
    let default_certificate = || fingerprint.as_ref().and_then(|_| Name::new(ServerOptions::CERTIFICATE_DEFAULT).ok());
    ServerOptions {
        certificate: table.get("certificate", values::secret).or_else(default_certificate),
        fingerprint,
        is_unencrypted: table.get("security", values::keyword(SECURITY)).unwrap_or_default(),
        user: table.get("user", values::text),
        password: table.get("password", values::secret),
        equipment_id: None,
    }
}

fn login(table: &Table<'_>) -> BrokerLogin {
    BrokerLogin {
        user: table.get("user", values::text),
        password: table.get("password", values::secret),
        tls: table.get("tls", values::flag).unwrap_or_default(),
    }
}

/// Parses `[publish.NAME]`. Its login keys are the same as those of MQTT devices.
pub(crate) fn publish(table: Table<'_>) -> Option<PublishSpec> {
    let epics = table.has("epics").then(|| epics::read(&table));
    let (mqtt, prefix_default) = match epics {
        Some(_) => (Some(table.get("mqtt", values::text).unwrap_or_default()), EpicsPublish::PREFIX_DEFAULT),
        None => (table.require("mqtt", "\"broker.lab:1883\"", values::text), PublishSpec::PREFIX_DEFAULT),
    };
    let prefix = table.get("prefix", values::text).unwrap_or_else(|| prefix_default.to_owned());
    let tags = table.get("tags", values::list(values::text)).unwrap_or_default();
    let login = login(&table);
    table.finish();
    Some(PublishSpec { mqtt: mqtt?, epics, prefix, tags, login })
}
