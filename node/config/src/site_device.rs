//! One device in `site.toml`, with the options of its driver. Its profile has been merged into it before.

use super::kinds::{self, Wrong};
use super::site_fence::{self, ON_LEASE_LOSS};
use super::source::Table;
use super::{site_python, site_tag};
use labkeeper_model::Name;
use labkeeper_model::site::{
    DeviceSpec, DriverKind, Exchange, Fencing, Heartbeat, LineOptions, Login, ModbusOptions, MqttOptions, Online, Priority, PublishSpec,
    PythonLink, WriteFunctions,
};
use toml::de::DeValue;

/// Drivers that site files may come to name, which this version does not have.
const DRIVERS_TO_COME: [&str; 3] = ["opcua", "secop", "sim"];
pub(super) const WRITE: &[(WriteFunctions, &str)] =
    &[(WriteFunctions::Auto, "auto"), (WriteFunctions::Single, "single"), (WriteFunctions::Multiple, "multiple")];

/// Reads a device's table. `None` if it lacks what nobody can guess; then the reason is among the findings.
pub(super) fn read(table: Table<'_>, name: &Name) -> Option<DeviceSpec> {
    let segment = table.need("segment", "\"cryo\"", kinds::name);
    let driver = table.need("driver", "\"modbus-tcp\"", driver);
    let is_python = driver == Some(DriverKind::Python);
    let (address, python) =
        if is_python { site_python::read(&table, name).unzip() } else { (table.need("address", "\"10.1.0.40:502\"", address), None) };
    let host = address.clone().filter(|_| python.as_ref().is_some_and(|python| python.link == PythonLink::Host));
    let mut device = DeviceSpec { python, ..common(&table) };
    let mut base = 0;
    if driver.is_none_or(DriverKind::is_modbus) {
        base = table.get("base", kinds::small(0..=u16::MAX)).unwrap_or(0);
        device.modbus = table.within("modbus", |options| Some(modbus(options))).unwrap_or_default();
    }
    if driver.is_none_or(DriverKind::is_line) {
        let usual = driver.unwrap_or(DriverKind::Line).line_default();
        device.line = table.within("line", |options| Some(line(options, usual.clone()))).unwrap_or(usual);
    }
    let is_mqtt = driver.is_none_or(|driver| driver == DriverKind::Mqtt);
    if is_mqtt || is_python {
        device.max_age = table.get("max_age", kinds::duration);
    }
    if is_mqtt {
        let online = texts(&table, "online", [("topic", "\"weather/status\""), ("is", "\"online\"")]);
        device.mqtt = MqttOptions { login: login(&table), online: online.map(|(topic, is)| Online { topic, is }) };
    }
    let fencing = site_fence::fence(&table).or(host.map(|address| Fencing::Gate { address }));
    let tags = table.tables("tags").into_iter().filter_map(|(name, tag)| Some((name, site_tag::read(tag, driver, base)?))).collect();
    table.know(&["profile", "without"]);
    table.finish();
    let driver = driver?;
    let fencing = fencing.unwrap_or_else(|| driver.fencing_default(&device.line));
    Some(DeviceSpec { segment: segment?, driver, address: address?, fencing, tags, ..device })
}

/// What may be left out, and is the same for every driver.
fn common(table: &Table<'_>) -> DeviceSpec {
    let quirks = |value: &DeValue<'_>| value.as_str().map_or_else(|| kinds::list(kinds::text)(value), |one| Ok(vec![one.to_owned()]));
    DeviceSpec {
        description: table.get("description", kinds::text).unwrap_or_default(),
        // 1 is what most devices answer to; those that are not behind a gateway ignore it.
        unit_id: table.get("unit_id", kinds::small(0..=u8::MAX)).unwrap_or(1),
        poll: table.get("poll", kinds::duration).unwrap_or(DeviceSpec::POLL_DEFAULT),
        timeout: table.get("timeout", kinds::duration).unwrap_or(DeviceSpec::TIMEOUT_DEFAULT),
        effect: table.get("effect", kinds::duration),
        watchdog: table.get("watchdog", kinds::duration),
        heartbeat: table.within("heartbeat", |beat| {
            let (tag, every) = (beat.need("tag", "\"life\"", kinds::name), beat.need("every", "\"1s\"", kinds::duration));
            Some(Heartbeat { tag: tag?, every: every? })
        }),
        on_lease_loss: table.get("on_lease_loss", kinds::word(ON_LEASE_LOSS)).unwrap_or_default(),
        exclusive: table.get("exclusive", kinds::flag).unwrap_or_default(),
        comm_priority: table.get("comm_priority", kinds::word(&Priority::ALL)).unwrap_or_default(),
        simulate: table.get("simulate", kinds::name).map(|model| model.as_str().to_owned()),
        quirks: table.get("quirk", quirks).unwrap_or_default(),
        ..DeviceSpec::default()
    }
}

fn driver(value: &DeValue<'_>) -> Result<DriverKind, Wrong> {
    let text = kinds::text(value)?;
    DriverKind::parse(&text).ok_or_else(|| {
        let known = DriverKind::ALL.map(|driver| format!("{:?}", driver.as_str())).join(", ");
        if DRIVERS_TO_COME.contains(&text.as_str()) {
            return Wrong::new(format!("this version has no driver {text:?} yet"), format!("reach the device by one of {known}"));
        }
        Wrong::new(format!("there is no driver {text:?}"), format!("choose one of {known}"))
    })
}

/// Whether it is `host:port` is checked with the whole site; whoever names a serial port needs another remedy.
fn address(value: &DeValue<'_>) -> Result<String, Wrong> {
    let text = kinds::text(value)?;
    if (text.starts_with("/dev/") || text.starts_with("COM")) && !kinds::is_host_port(&text) {
        let remedy = "run `labkeeper gate --serial` where the port is, and give the gate's host:port as address and as fence.gate";
        return Err(Wrong::new(format!("{text:?} is a serial port, which no node opens"), remedy));
    }
    Ok(text)
}

fn modbus(table: &Table<'_>) -> ModbusOptions {
    let usual = ModbusOptions::default();
    let loose = table.get("loose", kinds::list(kinds::word(&[("transaction", "transaction"), ("unit", "unit")]))).unwrap_or_default();
    ModbusOptions {
        registers_max: table.get("registers_max", kinds::small(1..=usual.registers_max)).unwrap_or(usual.registers_max),
        bits_max: table.get("bits_max", kinds::small(1..=usual.bits_max)).unwrap_or(usual.bits_max),
        gap: table.get("gap", kinds::small(0..=usual.bits_max)).unwrap_or(usual.gap),
        write: table.get("write", kinds::word(WRITE)).unwrap_or_default(),
        pause: table.get("pause", kinds::duration),
        after_connect: table.get("after_connect", kinds::duration).unwrap_or_default(),
        after_timeout: table.get("after_timeout", kinds::duration),
        loose_transaction: loose.contains(&"transaction"),
        loose_unit: loose.contains(&"unit"),
    }
}

fn line(table: &Table<'_>, usual: LineOptions) -> LineOptions {
    let ends = if table.holds_table("ends") {
        texts(table, "ends", [("send", r#""\r""#), ("receive", r#""\r\n""#)])
    } else {
        table.get("ends", kinds::text).map(|end| (end.clone(), end))
    };
    let (send_end, receive_end) = ends.unwrap_or((usual.send_end, usual.receive_end));
    let text = |key| table.get(key, kinds::text).filter(|text| !text.is_empty());
    LineOptions {
        send_end,
        receive_end,
        identify: exchange(table, "identify", [("ask", "\"*IDN?\""), ("expect", "\"^ACME,PS-3,\"")], usual.identify),
        errors: exchange(table, "errors", [("ask", "\"SYST:ERR?\""), ("none", "\"^0\"")], usual.errors),
        lock: exchange(table, "lock", [("take", "\"SYST:LOCK:REQ?\""), ("won", "\"^1\"")], usual.lock),
        reply: text("reply"),
        settle: table.get("settle", kinds::duration).unwrap_or_default(),
        start: table.get("start", kinds::list(kinds::text)).unwrap_or_default(),
        select: text("select"),
    }
}

/// Two keys, each with an example of its value.
type Pair = [(&'static str, &'static str); 2];

/// A line and a pattern; `false` takes back what the driver or a profile has.
fn exchange(table: &Table<'_>, key: &'static str, pair: Pair, usual: Option<Exchange>) -> Option<Exchange> {
    if table.holds_table(key) {
        return texts(table, key, pair).map(|(ask, expect)| Exchange { ask, expect });
    }
    let off = |value: &DeValue<'_>| {
        let remedy = format!("write {{ {} }}, or false", pair.map(|(key, example)| format!("{key} = {example}")).join(", "));
        if value.as_bool() == Some(false) { Ok(None) } else { Err(Wrong { remedy, ..Wrong::kind("a table", value) }) }
    };
    table.get(key, off).unwrap_or(usual)
}

/// A table of two texts, both of which are needed.
fn texts(table: &Table<'_>, key: &'static str, pair: Pair) -> Option<(String, String)> {
    table.within(key, |inner| {
        let [first, second] = pair.map(|(key, example)| inner.need(key, example, kinds::text));
        first.zip(second)
    })
}

fn login(table: &Table<'_>) -> Login {
    Login {
        user: table.get("user", kinds::text),
        password: table.get("password", kinds::secret),
        tls: table.get("tls", kinds::flag).unwrap_or_default(),
    }
}

/// `[publish.NAME]`: a broker that is entered as those of devices are.
pub(super) fn publish(table: Table<'_>) -> Option<PublishSpec> {
    let mqtt = table.need("mqtt", "\"broker.lab:1883\"", kinds::text);
    let prefix = table.get("prefix", kinds::text).unwrap_or_else(|| PublishSpec::PREFIX_DEFAULT.to_owned());
    let (tags, login) = (table.get("tags", kinds::list(kinds::text)).unwrap_or_default(), login(&table));
    table.finish();
    Some(PublishSpec { mqtt: mqtt?, prefix, tags, login })
}
