//! Parses a tag's source in `site.toml`, that is, the keys that depend on the device's driver.

use super::tag::value_type;
use crate::source::Table;
use crate::values::{self, InvalidValue};
use labkeeper_model::site::{
    Bits, DriverKind, LineSource, LineStatus, MqttReply, MqttSource, Register, RegisterSource, Source, ValueType, VariableSource, WordOrder,
};
use toml::de::DeValue;

pub(crate) const WORD_ORDER: &[(WordOrder, &str)] = &[(WordOrder::Big, "big"), (WordOrder::Little, "little")];
/// The encodings of a string in registers. The flag is true for Latin-1.
pub(crate) const ENCODING: &[(bool, &str)] = &[(false, "utf-8"), (true, "latin-1")];

/// Parses a tag's source, and adds `base` to its register addresses. If the driver is invalid, it is inferred from the tag's keys.
pub(crate) fn read(tag: &Table<'_>, driver: Option<DriverKind>, base: u16) -> Option<Source> {
    match driver {
        Some(DriverKind::Scpi | DriverKind::Line) => Some(line_source(tag).into()),
        Some(DriverKind::Mqtt) => Some(mqtt_source(tag).into()),
        Some(DriverKind::Python) => Some(Source::Method { is_pushed: tag.get("pushed", values::flag).unwrap_or_default() }),
        Some(DriverKind::Computed) => expression(tag),
        Some(DriverKind::Epics | DriverKind::OpcUa | DriverKind::Secop) => Some(variable_source(tag).into()),
        None if tag.has("pv") || tag.has("node") || tag.has("parameter") || tag.has("command") => Some(variable_source(tag).into()),
        None if tag.has("expr") => expression(tag),
        None if tag.has("ask") || tag.has("write") => Some(line_source(tag).into()),
        None if tag.has("topic") || tag.has("publish") => Some(mqtt_source(tag).into()),
        Some(DriverKind::ModbusTcp | DriverKind::ModbusRtu) | None => register_source(tag, base).map(Into::into),
    }
}

fn expression(tag: &Table<'_>) -> Option<Source> {
    tag.require("expr", "\"cryo/chiller-1/flow * 2\"", values::text).map(Source::Expression)
}

fn register_source(tag: &Table<'_>, base: u16) -> Option<RegisterSource> {
    let location = tag.require("register", "\"holding:10\"", |value| {
        let location = parse_location(&values::text(value)?)?;
        Ok(RegisterSource { first: add_base(location.first, base)?, ..location })
    });
    let word_order = tag.get("word_order", values::keyword(WORD_ORDER)).unwrap_or_default();
    let byte_order = tag.get("byte_order", values::keyword(WORD_ORDER)).unwrap_or_default();
    let bit = tag.get("bit", values::small_integer_in(0..=63_u8)).map(|first| Bits { first, count: 1, of: ValueType::U16 });
    let of = tag.get("of", value_type);
    let read_modify_write = tag.get("read_modify_write", values::flag).unwrap_or_default();
    let trim = tag.get("trim", values::flag).unwrap_or_default();
    let is_latin1 = tag.get("encoding", values::keyword(ENCODING)).unwrap_or_default();
    let exponent = |scale: &Table<'_>| scale.require("exponent", "\"holding:84\"", |value| add_base(register(value)?, base));
    let exponent = if tag.has_table("scale") { tag.read_table("scale", exponent) } else { None };
    let location = location?;
    match (location.bits, tag.has("bit")) {
        (Some(_), true) => tag.error("bit", InvalidValue::new("is already part of the register address", "keep one of them")),
        (None, false) if of.is_some() => tag.error("of", InvalidValue::new("has no effect without a bit", "add bit = 0, or remove it")),
        _ => {}
    }
    let bits = location.bits.or(bit).map(|bits| Bits { of: of.unwrap_or(bits.of), ..bits });
    Some(RegisterSource { first: location.first, word_order, byte_order, bits, exponent, read_modify_write, trim, is_latin1 })
}

/// Parses the address of a whole register.
pub(crate) fn register(value: &DeValue<'_>) -> Result<Register, InvalidValue> {
    whole_register(&values::text(value)?)
}

fn whole_register(text: &str) -> Result<Register, InvalidValue> {
    let remedy = "write coil, discrete, input or holding with a zero-based address, like \"holding:10\"";
    Register::parse(text).ok_or_else(|| InvalidValue::new(format!("{text:?} is not a register"), remedy))
}

/// Parses a register address with optional bits: `holding:12`, `holding:12.3`, `input:31.8-15`.
pub(crate) fn parse_location(text: &str) -> Result<RegisterSource, InvalidValue> {
    let Some((register, bit_range)) = text.split_once('.') else { return whole_register(text).map(RegisterSource::at) };
    Ok(RegisterSource { bits: Some(bits(bit_range)?), ..RegisterSource::at(whole_register(register)?) })
}

/// Parses a bit such as `3` or a range such as `8-15`. The range may be in either order, because manuals use both.
pub(crate) fn bits(text: &str) -> Result<Bits, InvalidValue> {
    let bit = |digits: &str| digits.trim().parse::<u8>().ok().filter(|bit| *bit < 64);
    let (a, b) = text.split_once('-').unwrap_or((text, text));
    let invalid = || {
        InvalidValue::new(
            format!("{text:?} is not a bit or a bit range"),
            "write a bit like \"holding:12.3\", or a range like \"holding:12.8-15\"",
        )
    };
    let (a, b) = bit(a).zip(bit(b)).ok_or_else(invalid)?;
    Ok(Bits { first: a.min(b), count: a.abs_diff(b) + 1, of: ValueType::U16 })
}

/// Adds the device's base to a register address.
pub(crate) fn add_base(register: Register, base: u16) -> Result<Register, InvalidValue> {
    let out_of_range =
        || InvalidValue::new(format!("{register} plus the base {base} exceeds 65535"), "correct the address or the device's base");
    Ok(Register { address: register.address.checked_add(base).ok_or_else(out_of_range)?, ..register })
}

fn line_source(tag: &Table<'_>) -> LineSource {
    let [ask, write, parse, reply, example] = ["ask", "write", "parse", "reply", "example"].map(|key| tag.get(key, values::text));
    let field = tag.get("field", values::small_integer_in(1..=u16::MAX));
    let status = tag.read_table("status", |status| {
        let field = status.require("field", "1", values::small_integer_in(1..=u32::from(u16::MAX)));
        let ok = status.require("ok", "\"0\"", values::text);
        Some(LineStatus { field: field?, ok: ok? })
    });
    let writes_label = write.as_ref().is_some_and(|line| line.contains("{label}"));
    LineSource { ask, write, writes_label, field, parse, status, reply, example }
}

fn mqtt_source(tag: &Table<'_>) -> MqttSource {
    let [topic, json, time, publish, payload] = ["topic", "json", "time", "publish", "payload"].map(|key| tag.get(key, values::text));
    let reply = tag.read_table("reply", |reply| {
        let json = reply.get("json", values::text);
        Some(MqttReply { topic: reply.require("topic", "\"weather/ack\"", values::text)?, json })
    });
    MqttSource { topic, json, time, publish, payload, reply }
}

fn variable_source(tag: &Table<'_>) -> VariableSource {
    let [pv, node, method, parameter, command, json] =
        ["pv", "node", "method", "parameter", "command", "json"].map(|key| tag.get(key, values::text));
    let index = tag.get("index", values::small_integer_in(0..=u32::MAX));
    let bit = tag.get("bit", values::small_integer_in(0..=63_u32));
    VariableSource { pv, node, method, parameter, command, json, index, bit, monitor: tag.get("monitor", values::flag).unwrap_or_default() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn parsed_location_round_trips_through_display(text in "(holding|coil|é):(0x)?[0-9a+]{0,5}(\\.[0-9]{0,3}(-[0-9]{0,2})?)?") {
            if let Ok(read) = parse_location(&text) {
                prop_assert_eq!(parse_location(&read.to_string()), Ok(read));
            }
        }
    }
}
