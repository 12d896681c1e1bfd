//! Parses one tag in `site.toml`: its source, its encoding and the values that it accepts.
//!
//! Constraints between tags are checked later, with the whole site.

use super::{alarm, display, fence, source};
use crate::source::Table;
use crate::values::{self, InvalidValue};
use labkeeper_model::Value;
use labkeeper_model::site::{
    Access, ActionSpec, AlarmKind, ArraySpec, Done, DriverKind, FormerName, Labels, Limits, NoValueCodes, Recording, TagSpec, Takeover,
    ValueType, Verify,
};
use std::time::Duration;
use toml::de::DeValue;

pub(crate) const ACCESS: &[(Access, &str)] = &[(Access::Read, "r"), (Access::ReadWrite, "rw"), (Access::Write, "w")];
pub(crate) const TAKEOVER: &[(Takeover, &str)] =
    &[(Takeover::Adopt, "adopt"), (Takeover::Reassert, "reassert"), (Takeover::Safe, "safe"), (Takeover::Hold, "hold")];

/// Parses a tag's table. Returns `None`, and records an error, if a required key is missing or invalid.
pub(crate) fn read(table: Table<'_>, driver: Option<DriverKind>, base: u16) -> Option<TagSpec> {
    let source = source::read(&table, driver, base);
    let has_exponent = table.has_table("scale") && driver.is_none_or(DriverKind::is_modbus);
    let has_default_type = (driver == Some(DriverKind::Computed) || table.has("expr")) && !table.has("type");
    let (value_type, array) =
        if has_default_type { (Some(ValueType::F64), None) } else { table.require("type", "\"f32\"", tag_type).unzip() };
    let poll = table.get("poll", poll_interval);
    let is_bool = value_type == Some(ValueType::Bool);
    let mut spec = TagSpec {
        description: table.get("description", values::text).unwrap_or_default(),
        // The source and type fall back to placeholders, so that the other keys can still be checked. A tag without a source or type is
        // discarded below.
        source: source.clone().unwrap_or_else(|| TagSpec::default().source),
        value_type: value_type.unwrap_or(ValueType::U16),
        access: table.get("access", values::keyword(ACCESS)).unwrap_or_default(),
        unit: table.get("unit", values::text).unwrap_or_default(),
        scale: if has_exponent { 1.0 } else { table.get("scale", values::number).unwrap_or(1.0) },
        offset: table.get("offset", values::number).unwrap_or(0.0),
        deadband: table.get("deadband", values::number).unwrap_or(0.0),
        limits: table.table("limits").and_then(limits),
        verify: table.table("verify").and_then(|keys| verify(keys, table.has("done"))),
        stop: table.get("stop", values::name),
        done: done(&table),
        takeover: table.get("takeover", values::keyword(TAKEOVER)).unwrap_or_default(),
        safe: table.get("safe", fence::any_value),
        dangerous: table.get("dangerous", values::flag).unwrap_or_default(),
        setpoint_alarm: table.get("setpoint_alarm", values::flag).unwrap_or(true),
        measure_needs_operate: table.get("measure_needs_operate", values::flag).unwrap_or_default(),
        alarms: table.list_of_tables("alarms").into_iter().filter_map(alarm::read).collect(),
        action: action(&table),
        select: select(&table),
        two_person: table.get("two_person", values::flag).unwrap_or_default(),
        ramp_per_s: table.get("ramp", values::number),
        record: record(&table),
        was: table.get("was", values::list(former_name)).unwrap_or_default(),
        on_request: poll == Some(None),
        poll: poll.flatten(),
        max_age: table.get("max_age", values::duration),
        array: array.flatten().map(|array| ArraySpec {
            x: table.get("x", values::name),
            block: table.get("block", values::keyword(source::WORD_ORDER)),
            ..array
        }),
        labels: if is_bool { Labels::default() } else { table.get("labels", labels).unwrap_or_default() },
        display: display::read(&table, is_bool),
        valid: table.table("valid").and_then(limits),
        invalid: table.get("invalid", invalid).unwrap_or_default(),
    };
    table.finish();
    resolve_labels(&mut spec);
    source.and(value_type).map(|_| spec)
}

/// Replaces labels with their codes in `safe` and in `equals` alarms, so that later stages never compare a number with a label.
fn resolve_labels(tag: &mut TagSpec) {
    let alarms =
        tag.alarms.iter_mut().filter_map(|alarm| if let AlarmKind::Equals { value } = &mut alarm.kind { Some(value) } else { None });
    for value in alarms.chain(&mut tag.safe) {
        if let Value::Text(label) = value
            && let Some(resolved) = tag.labels.code(label).map(Value::I64).or_else(|| tag.display.bool_of(label).map(Value::Bool))
        {
            *value = resolved;
        }
    }
}

/// Parses `labels = { 0 = "off", 0x10 = "fault" }`.
fn labels(value: &DeValue<'_>) -> Result<Labels, InvalidValue> {
    const REMEDY: &str = "write it like { 0 = \"off\", 1 = \"on\" }";
    let table = value.as_table().ok_or_else(|| InvalidValue { remedy: REMEDY.to_owned(), ..InvalidValue::wrong_type("a table", value) })?;
    let mut labels = Labels::default();
    for (key, label) in table {
        let code = code(key.get_ref()).ok_or_else(|| InvalidValue::new(format!("{:?} is not an integer", key.get_ref()), REMEDY))?;
        if labels.0.insert(code, values::text(label.get_ref())?).is_some() {
            return Err(InvalidValue::new(format!("{code} appears twice"), "keep one of them"));
        }
    }
    Ok(labels)
}

/// Parses a decimal or hexadecimal integer.
pub(crate) fn code(text: &str) -> Option<i64> {
    text.strip_prefix("0x").map_or_else(|| text.parse(), |digits| i64::from_str_radix(digits, 16)).ok()
}

/// Parses `invalid = true`, or a list of codes such as `invalid = [0x7FFF]`.
fn invalid(value: &DeValue<'_>) -> Result<NoValueCodes, InvalidValue> {
    if let Some(flag) = value.as_bool() {
        return Ok(if flag { NoValueCodes::TypeDefault } else { NoValueCodes::Never });
    }
    let codes = values::list(values::number)(value).map(NoValueCodes::Codes);
    codes.map_err(|error| InvalidValue { remedy: "write it like [0x7FFF], or true".to_owned(), ..error })
}

/// Parses `poll = "1s"`. Returns `None` for `poll = false`, which means that the tag is read only on request.
fn poll_interval(value: &DeValue<'_>) -> Result<Option<Duration>, InvalidValue> {
    if value.as_bool() == Some(false) { Ok(None) } else { values::duration(value).map(Some) }
}

/// Parses a tag's `type`, which may be an array.
fn tag_type(value: &DeValue<'_>) -> Result<(ValueType, Option<ArraySpec>), InvalidValue> {
    let Some(text) = value.as_str().filter(|text| text.starts_with("array")) else { return Ok((value_type(value)?, None)) };
    let remedy = "write it like \"array(f32)\", with u8, i8, u16, i16, u32, i32, u64, i64, f32 or f64";
    let array = ArraySpec::parse_type(text).ok_or_else(|| InvalidValue::new(format!("unknown type {text:?}"), remedy))?;
    Ok((ArraySpec::SUMMARY_TYPE, Some(array)))
}

pub(crate) fn value_type(value: &DeValue<'_>) -> Result<ValueType, InvalidValue> {
    let text = values::text(value)?;
    ValueType::parse(&text).ok_or_else(|| {
        let known =
            format!("bool, i16, u16, i32, u32, i64, u64, f32, f64, bcd16, bcd32 or string(1) to string({})", ValueType::TEXT_LEN_MAX);
        InvalidValue::new(format!("unknown type {text:?}"), format!("choose one of {known}"))
    })
}

fn limits(table: Table<'_>) -> Option<Limits> {
    let min = table.require("min", "0.0", values::number);
    let max = table.require("max", "100.0", values::number);
    table.finish();
    Some(Limits { min: min?, max: max? })
}

/// Parses `done = "idle"`, or `done = { tag = "state", equals = 0 }`. `equals` may be a list.
fn done(tag: &Table<'_>) -> Option<Done> {
    if !tag.has_table("done") {
        return Some(Done { tag: tag.get("done", values::name)?, equals: vec![] });
    }
    let table = tag.table("done")?;
    let name = table.require("tag", "\"moving\"", values::name);
    let equals = table.require("equals", "false", one_or_more_values);
    table.finish();
    Some(Done { tag: name?, equals: equals? })
}

fn one_or_more_values(value: &DeValue<'_>) -> Result<Vec<Value>, InvalidValue> {
    match value.as_array() {
        None => Ok(vec![fence::any_value(value)?]),
        Some(list) if list.is_empty() => Err(InvalidValue::new("is empty", "give at least one value")),
        Some(_) => values::list(fence::any_value)(value),
    }
}

fn verify(table: Table<'_>, has_done: bool) -> Option<Verify> {
    let readback = table.require("readback", "\"the tag that shows the effect\"", values::name);
    let tolerance = table.require("tolerance", "0.05", values::number);
    let timeout = table.get("timeout", values::duration).unwrap_or(TagSpec::default_verify_timeout(has_done));
    let relative = table.get("relative", values::number).unwrap_or(0.0);
    table.finish();
    Some(Verify { readback: readback?, tolerance: tolerance?, relative, timeout })
}

/// Parses `action = true`, or an action with a counter tag: `action = { probe = "starts", within = "5s" }`.
fn action(tag: &Table<'_>) -> Option<ActionSpec> {
    if tag.has_table("action") {
        let table = tag.table("action")?;
        let probe = table.get("probe", values::name);
        let within = table.get("within", values::duration);
        let timeout = table.get("timeout", values::duration);
        let parameters = table.get("parameters", values::list(values::text)).unwrap_or_default();
        let needs_value = table.get("needs_value", values::flag).unwrap_or_default();
        table.finish();
        return Some(ActionSpec { probe, within, timeout, parameters, needs_value });
    }
    tag.get("action", values::flag)?.then(ActionSpec::default)
}

/// Parses `record = false`, or a recording rule: `record = { every = "10s", deadband = 0.5 }`.
fn record(tag: &Table<'_>) -> Option<Recording> {
    let default = Recording::default();
    if tag.has_table("record") {
        let Some(table) = tag.table("record") else { return Some(default) };
        let every = table.get("every", values::duration).unwrap_or(default.every);
        let deadband = table.get("deadband", values::number).unwrap_or(default.deadband);
        table.finish();
        return Some(Recording { every, deadband });
    }
    tag.get("record", values::flag).unwrap_or(true).then_some(default)
}

/// Parses one entry of `was`: `"cryo/old/name"`, or `{ tag = "cryo/old/name", factor = 0.001 }` with a factor that converts to the current
/// unit.
fn former_name(value: &DeValue<'_>) -> Result<FormerName, InvalidValue> {
    let Some(table) = value.as_table() else { return Ok(FormerName { tag: alarm::tag_path(value)?, factor: None }) };
    let key = |wanted: &str| table.iter().find(|(key, _)| key.get_ref() == wanted).map(|(_, value)| value.get_ref());
    let unknown = table.keys().find(|key| !["tag", "factor"].contains(&key.get_ref().as_ref()));
    match (key("tag"), unknown) {
        (Some(tag), None) => Ok(FormerName { tag: alarm::tag_path(tag)?, factor: key("factor").map(values::number).transpose()? }),
        _ => Err(InvalidValue::new(
            "has a table that is not a valid former name",
            "write it like { tag = \"cryo/old/name\", factor = 0.001 }",
        )),
    }
}

/// Parses the select-before-operate setting: `select = true`, or the duration of a selection, as in `select = "30s"`.
fn select(tag: &Table<'_>) -> Option<Duration> {
    let read = |value: &DeValue<'_>| match value.as_bool() {
        Some(flag) => Ok(flag.then_some(TagSpec::SELECT_DEFAULT)),
        None => values::duration(value)
            .map(Some)
            .map_err(|invalid| InvalidValue { remedy: "write it like \"30s\", or true".to_owned(), ..invalid }),
    };
    tag.get("select", read).flatten()
}
