//! Converts the responses of Channel Access to readings, and setpoints to the elements of a write.
//! Does no I/O.

use super::circuit::{Connected, Response};
use crate::driver::{Reading, WriteError};
use crate::variable;
use labkeeper_epics::ca::dbr::{Native, Received, STRING_BYTES};
use labkeeper_epics::ca::message::text;
use labkeeper_epics::{Severity, Status};
use labkeeper_model::site::{ElementType, TagSpec, ValueType};
use labkeeper_model::{BadReason, Quality, Value};

/// The names of the alarm statuses, from `alarm.h` of EPICS base.
const STATUSES: [&str; 22] = [
    "NO_ALARM",
    "READ",
    "WRITE",
    "HIHI",
    "HIGH",
    "LOLO",
    "LOW",
    "STATE",
    "COS",
    "COMM",
    "TIMEOUT",
    "HWLIMIT",
    "CALC",
    "SCAN",
    "LINK",
    "SOFT",
    "BAD_SUB",
    "UDF",
    "DISABLE",
    "SIMM",
    "READ_ACCESS",
    "WRITE_ACCESS",
];

/// The statuses of a record whose value does not come from its hardware, whatever the severity.
const NOT_MEASURED: [&str; 4] = ["READ", "COMM", "TIMEOUT", "SIMM"];

/// Returns the alarm status with which a record shows that a put has not reached its hardware. A
/// record without a value, such as a sequence, may be undefined (UDF) although it works.
pub(super) fn put_failure(response: &Response) -> Option<&'static str> {
    let (header, payload) = response.as_ref().ok()?;
    let (status, severity) = Received::parse(*header, payload)?.alarm();
    let name = STATUSES
        .get(usize::from(status))
        .copied()
        .unwrap_or("unknown");
    (["WRITE", "DISABLE", "SIMM"].contains(&name)
        || (severity >= Severity::Invalid as u16 && name != "UDF"))
        .then_some(name)
}

/// Converts a response in the form with a time. `count` is the most elements that the PV can have.
pub(super) fn reading(tag: &TagSpec, count: u32, response: &Response) -> Reading {
    let (header, payload) = match response {
        Ok(response) => response,
        // A missing response says nothing about the value.
        Err((BadReason::Timeout, message)) => {
            let quality = Quality::Bad(BadReason::Timeout);
            return Reading::Degraded {
                value: None,
                quality,
                message: message.clone(),
                keeps_last_good: true,
            };
        }
        Err((reason, message)) => return Reading::Bad(*reason, message.clone()),
    };

    let Some(received) = Received::parse(*header, payload) else {
        return variable::misfit(tag, "a malformed value");
    };

    let (status, severity) = received.alarm();
    let status_name = STATUSES.get(usize::from(status)).unwrap_or(&"unknown");
    match (status, severity >= Severity::Invalid as u16) {
        (_, true) if status == Status::Undefined as u16 => Reading::Bad(
            BadReason::NoValue,
            format!(
                "{} is undefined (UDF); the record has not been processed or set yet",
                tag.source
            ),
        ),
        (_, true) => Reading::Bad(
            BadReason::DeviceError,
            format!(
                "{} is INVALID with the status {status_name}; check the IOC",
                tag.source
            ),
        ),
        _ if status == Status::Disabled as u16 => variable::uncertain(
            value(tag, count, &received),
            format!("{} is disabled", tag.source),
        ),
        _ if NOT_MEASURED.contains(status_name) => variable::uncertain(
            value(tag, count, &received),
            format!("{} has the status {status_name}; check the IOC", tag.source),
        ),
        _ => value(tag, count, &received),
    }
}

fn value(tag: &TagSpec, count: u32, received: &Received<'_>) -> Reading {
    let has_index = tag
        .source
        .variable()
        .is_some_and(|source| source.index.is_some());

    let is_text = matches!(tag.value_type, ValueType::Text(_)) && tag.array.is_none();
    if is_text && received.native() == Native::Char && !has_index {
        return variable::reading(tag, &Value::Text(text(received.elements)), received.time());
    }

    if count > 1 || has_index || tag.array.is_some() {
        let shape = vec![(received.elements.len() / received.native().size()) as u32];
        // Channel Access sends signed bytes as unsigned ones.
        if received.native() == Native::Char
            && tag
                .array
                .as_ref()
                .is_some_and(|array| array.element == Some(ElementType::I8))
        {
            let signed = received
                .elements
                .iter()
                .map(|byte| Value::I64(byte.cast_signed().into()));
            return variable::array_reading(tag, signed, shape, received.time());
        }
        return variable::array_reading(tag, received.values(), shape, received.time());
    }

    received.values().next().map_or_else(
        || variable::misfit(tag, "empty"),
        |value| variable::reading(tag, &value, received.time()),
    )
}

/// Returns the number of an enum's states, if its properties name all of them. Channel Access cuts
/// a longer list to 16.
pub(super) fn state_count(properties: &Response) -> Option<usize> {
    let (header, payload) = properties.as_ref().ok()?;
    Some(Received::parse(*header, payload)?.properties().states.len())
        .filter(|count| (1..16).contains(count))
}

/// Encodes a setpoint in the channel's own type, so that the server converts nothing.
pub(super) fn elements(
    tag: &TagSpec,
    value: &Value,
    channel: Connected,
) -> Result<Vec<u8>, WriteError> {
    let server_type = match (channel.native, channel.count) {
        (Native::Char, count @ 2..) => {
            ValueType::Text(u16::try_from(count - 1).unwrap_or(u16::MAX))
        }
        (_, 2..) => return Err(variable::unencodable(tag, "it is an array")),
        (Native::String, _) => ValueType::Text(STRING_BYTES as u16 - 1),
        (Native::Short, _) => ValueType::I16,
        (Native::Enum | Native::Char, _) => ValueType::U16,
        (Native::Long, _) => ValueType::I32,
        (Native::Float, _) => ValueType::F32,
        (Native::Double, _) => ValueType::F64,
    };

    let mut elements = vec![];
    match variable::raw_value(tag, value, server_type)? {
        Value::Text(text) if text.contains('\0') => {
            return Err(variable::unencodable(
                tag,
                "a NUL character would end the text",
            ));
        }
        Value::Text(text) => {
            elements.extend_from_slice(text.as_bytes());
            elements.resize((text.len() + 1).max(channel.native.size()), 0);
        }
        Value::U64(256..) if channel.native == Native::Char => {
            return Err(variable::unencodable(tag, "it holds only 0 to 255"));
        }
        number => channel
            .native
            .put_number(number.as_f64().unwrap_or_default(), &mut elements),
    }

    Ok(elements)
}
