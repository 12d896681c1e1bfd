//! Encodes a PV as one of the normative types NTScalar, NTScalarArray and NTEnum, and decodes the
//! value of a put.
//!
//! A message says in a bit set which fields it has. Bit 0 is the whole structure, and the fields
//! follow depth first:
//!
//! | | value | alarm | timeStamp | display | control | valueAlarm |
//! |---|---|---|---|---|---|---|
//! | NTScalar, NTScalarArray | 1 | 2 to 5 | 6 to 9 | 10 to 18 | 19 to 22 | 23 to 33 |
//! | NTEnum | 1 to 3 | 4 to 7 | 8 to 11 | 12, 13 | | |

use super::request::{
    BOOLEAN, DOUBLE, FLOAT, Options, STRING, STRUCTURE, integer_layout, read_scalar,
};
use super::wire::{Reader, put_bits, put_size, put_text, put_texts, put_u32};
use crate::meta::{AlarmLimit, Kind, Meta};
use crate::pv::{Changes, Data, Snapshot, Status};
use crate::session::Malformed;
use labkeeper_model::Value;
use labkeeper_model::site::{ElementType, Limits, ValueType};

const INT: u8 = 0x22;
const LONG: u8 = 0x23;
/// Added to a scalar's code, this makes an array of variable length.
const ARRAY: u8 = 0x08;
/// The choices of `display.form`.
const FORMS: [&str; 7] = [
    "Default",
    "String",
    "Binary",
    "Decimal",
    "Hex",
    "Exponential",
    "Engineering",
];
const FORM_EXPONENTIAL: u32 = 5;

enum Type {
    Scalar(u8),
    Structure(&'static str, &'static [(&'static str, Type)]),
}

use Type::{Scalar, Structure};

const ENUM: Type = Structure(
    "enum_t",
    &[("index", Scalar(INT)), ("choices", Scalar(STRING | ARRAY))],
);
const ALARM: Type = Structure(
    "alarm_t",
    &[
        ("severity", Scalar(INT)),
        ("status", Scalar(INT)),
        ("message", Scalar(STRING)),
    ],
);
const TIME: Type = Structure(
    "time_t",
    &[
        ("secondsPastEpoch", Scalar(LONG)),
        ("nanoseconds", Scalar(INT)),
        ("userTag", Scalar(INT)),
    ],
);
const DISPLAY: Type = Structure(
    "",
    &[
        ("limitLow", Scalar(DOUBLE)),
        ("limitHigh", Scalar(DOUBLE)),
        ("description", Scalar(STRING)),
        ("units", Scalar(STRING)),
        ("precision", Scalar(INT)),
        ("form", ENUM),
    ],
);
const CONTROL: Type = Structure(
    "",
    &[
        ("limitLow", Scalar(DOUBLE)),
        ("limitHigh", Scalar(DOUBLE)),
        ("minStep", Scalar(DOUBLE)),
    ],
);
const VALUE_ALARM: Type = Structure(
    "",
    &[
        ("active", Scalar(BOOLEAN)),
        ("lowAlarmLimit", Scalar(DOUBLE)),
        ("lowWarningLimit", Scalar(DOUBLE)),
        ("highWarningLimit", Scalar(DOUBLE)),
        ("highAlarmLimit", Scalar(DOUBLE)),
        ("lowAlarmSeverity", Scalar(INT)),
        ("lowWarningSeverity", Scalar(INT)),
        ("highWarningSeverity", Scalar(INT)),
        ("highAlarmSeverity", Scalar(INT)),
        ("hysteresis", Scalar(DOUBLE)),
    ],
);
const ENUM_DISPLAY: Type = Structure("", &[("description", Scalar(STRING))]);
/// The top-level fields, in their order.
const FIELDS: [&str; 6] = [
    "value",
    "alarm",
    "timeStamp",
    "display",
    "control",
    "valueAlarm",
];

/// For each of [`FIELDS`], whether a client has asked for it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Selection([bool; 6]);

impl Selection {
    /// Returns `None` if the request names only fields that do not exist.
    pub(super) fn of(request: &Options) -> Option<Self> {
        let selected = FIELDS.map(|field| {
            request.selected_fields().next().is_none()
                || request.selected_fields().any(|name| name == field)
        });
        selected.contains(&true).then_some(Self(selected))
    }

    /// Returns whether a monitor with this selection sends an update.
    pub(super) const fn shows(self, changes: Changes) -> bool {
        let [value, alarm, time, display, control, limits] = self.0;
        time || (value && (changes.value || changes.properties))
            || (alarm && changes.alarm)
            || ((display || control || limits) && changes.properties)
    }
}

const fn element_code(element: ElementType) -> u8 {
    match element {
        ElementType::I8 => 0x20,
        ElementType::I16 => 0x21,
        ElementType::I32 => INT,
        ElementType::I64 => LONG,
        ElementType::U8 => 0x24,
        ElementType::U16 => 0x25,
        ElementType::U32 => 0x26,
        ElementType::U64 => 0x27,
        ElementType::F32 => FLOAT,
        ElementType::F64 => DOUBLE,
    }
}

/// Returns the type code of `value`, or of `value.index`. Narrow integers are served wider, because
/// clients silently wrap a put that does not fit its type, and the tag could then not refuse it.
///
/// With `ioc_types`, `long` is avoided, because archivers lack it. A setpoint has the type of its
/// reading, which ophyd-async requires.
const fn value_code(meta: &Meta) -> u8 {
    match meta.kind {
        _ if meta.is_pva_enum() => INT,
        Kind::Bool => BOOLEAN,
        Kind::Integer(ValueType::U64) => element_code(ElementType::U64),
        Kind::Integer(ValueType::U32) if meta.ioc_types => DOUBLE,
        Kind::Integer(integer) if meta.ioc_types && !matches!(integer, ValueType::I64) => INT,
        Kind::Integer(_) => LONG,
        Kind::Real => DOUBLE,
        Kind::Text | Kind::LongText(_) => STRING,
        Kind::Array(element, _) => element_code(element) | ARRAY,
    }
}

fn put_structure(id: &str, fields: &[(&str, Type)], out: &mut Vec<u8>) {
    out.push(STRUCTURE);
    put_text(id, out);
    put_size(fields.len(), out);

    for (name, field) in fields {
        put_text(name, out);
        match field {
            Scalar(code) => out.push(*code),
            Structure(id, fields) => put_structure(id, fields, out),
        }
    }
}

/// Appends the description of a PV's type.
pub(super) fn put_type(meta: &Meta, out: &mut Vec<u8>) {
    let (id, types) = match meta.kind {
        _ if meta.is_pva_enum() => ("epics:nt/NTEnum:1.0", vec![ENUM, ALARM, TIME, ENUM_DISPLAY]),
        Kind::Array(..) => (
            "epics:nt/NTScalarArray:1.0",
            vec![
                Scalar(value_code(meta)),
                ALARM,
                TIME,
                DISPLAY,
                CONTROL,
                VALUE_ALARM,
            ],
        ),
        _ => (
            "epics:nt/NTScalar:1.0",
            vec![
                Scalar(value_code(meta)),
                ALARM,
                TIME,
                DISPLAY,
                CONTROL,
                VALUE_ALARM,
            ],
        ),
    };

    put_structure(id, &FIELDS.into_iter().zip(types).collect::<Vec<_>>(), out);
}

/// Appends the bit set and the values of the selected fields that have changed. The time comes with
/// every change.
pub(super) fn put_fields(
    snapshot: &Snapshot,
    selection: Selection,
    changes: Changes,
    out: &mut Vec<u8>,
) {
    let Snapshot {
        meta,
        data,
        alarm,
        time,
    } = snapshot;

    let is_enum = meta.is_pva_enum();
    let [value, alarm_field, time_field, display, control, limits] = selection.0;
    let parts = [
        value && changes.value,
        value && changes.properties && is_enum,
        alarm_field && changes.alarm,
        time_field,
        display && changes.properties,
        control && changes.properties && !is_enum,
        limits && changes.properties && !is_enum,
    ];

    // Only the bits of leaves are set, because some clients look for the names of changed leaves.
    let bits: [u64; 7] = if is_enum {
        [1 << 2, 1 << 3, 7 << 5, 7 << 9, 1 << 13, 0, 0]
    } else {
        [
            1 << 1,
            0,
            7 << 3,
            7 << 7,
            31 << 11 | 3 << 17,
            7 << 20,
            1_023 << 24,
        ]
    };

    put_bits(
        parts
            .iter()
            .zip(bits)
            .filter(|(is_sent, _)| **is_sent)
            .map(|(_, bits)| bits)
            .sum(),
        out,
    );

    let [
        has_value,
        has_choices,
        has_alarm,
        has_time,
        has_display,
        has_control,
        has_limits,
    ] = parts;

    let put_range = |limits: Option<Limits>, out: &mut Vec<u8>| {
        limits
            .map_or([0.0; 2], |limits| [limits.min, limits.max])
            .iter()
            .for_each(|limit| out.extend_from_slice(&limit.to_le_bytes()));
    };

    if has_value {
        put_value(data, value_code(meta), out);
    }
    if has_choices {
        put_texts(&meta.states, out);
    }

    if has_alarm {
        put_u32(alarm.severity as u32, out);
        put_u32(alarm_status(alarm.status), out);
        put_text(&alarm.message, out);
    }

    if has_time {
        out.extend_from_slice(&time.0.div_euclid(1_000_000_000).to_le_bytes());
        [time.0.rem_euclid(1_000_000_000) as u32, 0]
            .into_iter()
            .for_each(|number| put_u32(number, out));
    }

    if has_display && is_enum {
        put_text(&meta.description, out);
    } else if has_display {
        put_range(meta.display, out);
        put_text(&meta.description, out);
        put_text(&meta.unit, out);
        put_u32(meta.precision, out);
        put_u32(
            if meta.is_exponential {
                FORM_EXPONENTIAL
            } else {
                0
            },
            out,
        );
        put_texts(&FORMS, out);
    }

    if has_control {
        put_range(meta.control, out);
        out.extend_from_slice(&0_f64.to_le_bytes());
    }

    if has_limits {
        put_alarm_limits(meta, out);
    }
}

fn put_alarm_limits(meta: &Meta, out: &mut Vec<u8>) {
    let limits = AlarmLimit::ALL.map(|limit| meta.alarm_limit(limit));
    out.push(meta.alarm_limits.iter().any(Option::is_some).into());

    // `valueAlarm` lists the limits from the lowest up, which is the reverse of Channel Access.
    limits
        .iter()
        .rev()
        .for_each(|(limit, _)| out.extend_from_slice(&limit.to_le_bytes()));
    limits
        .iter()
        .rev()
        .for_each(|(_, severity)| put_u32(*severity as u32, out));

    out.extend_from_slice(&0_f64.to_le_bytes());
}

/// Converts a status of Channel Access to one of PVAccess, as an IOC does: none, device, driver,
/// record or undefined.
const fn alarm_status(status: Status) -> u32 {
    match status {
        Status::None => 0,
        Status::Read | Status::Write | Status::State => 1,
        Status::Comm | Status::Timeout => 2,
        Status::Disabled => 4,
        Status::Undefined => 6,
    }
}

fn put_value(data: &Data, code: u8, out: &mut Vec<u8>) {
    match data {
        Data::Array(elements) => {
            put_size(elements.count(), out);
            out.extend_from_slice(&elements.bytes);
        }
        Data::Scalar(value) => match (code, integer_layout(code), value) {
            (_, Some((size, _)), Value::I64(number)) => {
                out.extend_from_slice(&number.to_le_bytes()[..size])
            }
            (_, Some((size, _)), Value::U64(number)) => {
                out.extend_from_slice(&number.to_le_bytes()[..size])
            }
            (INT, _, Value::Bool(flag)) => put_u32((*flag).into(), out),
            (_, Some((size, _)), _) => out.extend_from_slice(
                &(value.as_f64().unwrap_or_default() as i64).to_le_bytes()[..size],
            ),
            (DOUBLE, ..) => {
                out.extend_from_slice(&value.as_f64().unwrap_or_default().to_le_bytes())
            }
            (STRING, _, Value::Text(text)) => put_text(text, out),
            // An empty text or array is one zero byte, like `false`.
            _ => out.push((code == BOOLEAN && *value == Value::Bool(true)).into()),
        },
    }
}

/// Reads the value of a put, or returns `None` if the put has none. It is the first field, so the
/// others need not be decoded.
pub(super) fn read_put(meta: &Meta, reader: &mut Reader<'_>) -> Result<Option<Value>, Malformed> {
    // The value is also present if the bit of a structure that contains it is set.
    let value_bits = if meta.is_pva_enum() { 0b111 } else { 0b11 };
    let has_value = reader.bits()? & value_bits != 0 && !matches!(meta.kind, Kind::Array(..));
    has_value
        .then(|| read_scalar(value_code(meta), reader))
        .transpose()
}
