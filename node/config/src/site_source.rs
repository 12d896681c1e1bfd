//! Where a tag comes from in `site.toml`: the keys that depend on its device's driver.

use super::kinds::{self, Wrong};
use super::site_tag::value_type;
use super::source::Table;
use labkeeper_model::site::{Bits, DriverKind, Question, Register, RegisterSource, Reply, Source, Topic, ValueType, WordOrder};
use toml::de::DeValue;

pub(super) const WORD_ORDER: &[(WordOrder, &str)] = &[(WordOrder::Big, "big"), (WordOrder::Little, "little")];

/// Reads a tag's source; `base` is added to its addresses. Where the driver is unusable, the keys say what was meant.
pub(super) fn read(tag: &Table<'_>, driver: Option<DriverKind>, base: u16) -> Option<Source> {
    match driver {
        Some(DriverKind::Scpi | DriverKind::Line) => Some(question(tag).into()),
        Some(DriverKind::Mqtt) => Some(topic(tag).into()),
        Some(DriverKind::Python) => Some(Source::Method { is_pushed: tag.get("pushed", kinds::flag).unwrap_or_default() }),
        None if tag.has("ask") || tag.has("write") => Some(question(tag).into()),
        None if tag.has("topic") || tag.has("publish") => Some(topic(tag).into()),
        Some(DriverKind::ModbusTcp | DriverKind::ModbusRtu) | None => registers(tag, base).map(Into::into),
    }
}

fn registers(tag: &Table<'_>, base: u16) -> Option<RegisterSource> {
    let place = tag.need("register", "\"holding:10\"", |value| {
        let place = place(&kinds::text(value)?)?;
        Ok(RegisterSource { first: moved(place.first, base)?, ..place })
    });
    let word_order = tag.get("word_order", kinds::word(WORD_ORDER)).unwrap_or_default();
    let byte_order = tag.get("byte_order", kinds::word(WORD_ORDER)).unwrap_or_default();
    let bit = tag.get("bit", kinds::small(0..=63_u8)).map(|first| Bits { first, count: 1, of: ValueType::U16 });
    let of = tag.get("of", value_type);
    let read_modify_write = tag.get("read_modify_write", kinds::flag).unwrap_or_default();
    let exponent = |scale: &Table<'_>| scale.need("exponent", "\"holding:84\"", |value| moved(register(value)?, base));
    let exponent = if tag.holds_table("scale") { tag.within("scale", exponent) } else { None };
    let place = place?;
    match (place.bits, tag.has("bit")) {
        (Some(_), true) => tag.error("bit", Wrong::new("is named behind the register already", "keep one of them")),
        (None, false) if of.is_some() => tag.error("of", Wrong::new("is there without a bit", "add bit = 0, or remove it")),
        _ => {}
    }
    let bits = place.bits.or(bit).map(|bits| Bits { of: of.unwrap_or(bits.of), ..bits });
    Some(RegisterSource { first: place.first, word_order, byte_order, bits, exponent, read_modify_write })
}

/// A whole register.
pub(super) fn register(value: &DeValue<'_>) -> Result<Register, Wrong> {
    whole_register(&kinds::text(value)?)
}

fn whole_register(text: &str) -> Result<Register, Wrong> {
    let remedy = "write coil, discrete, input or holding with a zero-based address, like \"holding:10\"";
    Register::parse(text).ok_or_else(|| Wrong::new(format!("{text:?} is not a register"), remedy))
}

/// A register, or bits of it: `holding:12`, `holding:12.3`, `input:31.8-15`.
pub(super) fn place(text: &str) -> Result<RegisterSource, Wrong> {
    let Some((register, named)) = text.split_once('.') else { return whole_register(text).map(RegisterSource::at) };
    Ok(RegisterSource { bits: Some(bits(named)?), ..RegisterSource::at(whole_register(register)?) })
}

/// `3`, or `8-15` in either order, as manuals have both.
pub(super) fn bits(text: &str) -> Result<Bits, Wrong> {
    let bit = |digits: &str| digits.trim().parse::<u8>().ok().filter(|bit| *bit < 64);
    let (a, b) = text.split_once('-').unwrap_or((text, text));
    let wrong = || Wrong::new(format!("{text:?} names no bits"), "write one like \"holding:12.3\", several like \"holding:12.8-15\"");
    let (a, b) = bit(a).zip(bit(b)).ok_or_else(wrong)?;
    Ok(Bits { first: a.min(b), count: a.abs_diff(b) + 1, of: ValueType::U16 })
}

/// A register with its device's base added.
pub(super) fn moved(register: Register, base: u16) -> Result<Register, Wrong> {
    let beyond = || Wrong::new(format!("{register} with the base {base} is beyond 65535"), "correct the address or the device's base");
    Ok(Register { address: register.address.checked_add(base).ok_or_else(beyond)?, ..register })
}

fn question(tag: &Table<'_>) -> Question {
    let [ask, write, parse, reply, example] = ["ask", "write", "parse", "reply", "example"].map(|key| tag.get(key, kinds::text));
    Question { ask, write, field: tag.get("field", kinds::small(1..=u16::MAX)), parse, reply, example }
}

fn topic(tag: &Table<'_>) -> Topic {
    let [topic, json, time, publish, payload] = ["topic", "json", "time", "publish", "payload"].map(|key| tag.get(key, kinds::text));
    let reply = tag.within("reply", |reply| {
        let json = reply.get("json", kinds::text);
        Some(Reply { topic: reply.need("topic", "\"weather/ack\"", kinds::text)?, json })
    });
    Topic { topic, json, time, publish, payload, reply }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn a_place_is_refused_or_printed_as_it_is_read(text in "(holding|coil|é):(0x)?[0-9a+]{0,5}(\\.[0-9]{0,3}(-[0-9]{0,2})?)?") {
            if let Ok(read) = place(&text) {
                prop_assert_eq!(place(&read.to_string()), Ok(read));
            }
        }
    }
}
