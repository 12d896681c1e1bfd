//! Converts the values of OPC UA to readings, and setpoints to values of a node's own type. Does no
//! I/O.

use crate::driver::{DriverError, Reading, WriteError};
use crate::variable;
use labkeeper_model::site::{ElementType, TagSpec, ValueType};
use labkeeper_model::{BadReason, Timestamp, Value};
use opcua::types::{DataValue, Identifier, NodeId, StatusCode, SubStatusCode, Variant};

/// The built-in types that a tag can have. Their numbers are the ids of their data types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Builtin {
    Boolean = 1,
    SByte,
    Byte,
    Int16,
    UInt16,
    Int32,
    UInt32,
    Int64,
    UInt64,
    Float,
    Double,
    String,
    DateTime,
    LocalizedText = 21,
}

use Builtin as B;

impl Builtin {
    const ALL: [Self; 14] = [
        B::Boolean,
        B::SByte,
        B::Byte,
        B::Int16,
        B::UInt16,
        B::Int32,
        B::UInt32,
        B::Int64,
        B::UInt64,
        B::Float,
        B::Double,
        B::String,
        B::DateTime,
        B::LocalizedText,
    ];

    /// Returns the type of a variable. If its data type is derived or abstract, such as an
    /// enumeration, its current value decides.
    pub(super) fn of(data_type: &NodeId, value: Option<&Variant>) -> Option<Self> {
        let from_id = |id: &NodeId| {
            Self::ALL.into_iter().find(|known| {
                id.namespace == 0 && id.identifier == Identifier::Numeric(*known as u32)
            })
        };
        from_id(data_type).or_else(|| {
            let number = value?.scalar_type_id()? as u32;
            Self::ALL.into_iter().find(|known| *known as u32 == number)
        })
    }

    /// Returns the type of a scalar tag, and that of an array's elements if there can be such an
    /// array.
    pub(super) const fn tag_types(self) -> (ValueType, Option<ElementType>) {
        match self {
            Self::Boolean => (ValueType::Bool, Some(ElementType::U8)),
            Self::SByte => (ValueType::I16, Some(ElementType::I8)),
            Self::Byte => (ValueType::U16, Some(ElementType::U8)),
            Self::Int16 => (ValueType::I16, Some(ElementType::I16)),
            Self::UInt16 => (ValueType::U16, Some(ElementType::U16)),
            Self::Int32 => (ValueType::I32, Some(ElementType::I32)),
            Self::UInt32 => (ValueType::U32, Some(ElementType::U32)),
            Self::Int64 => (ValueType::I64, Some(ElementType::I64)),
            Self::UInt64 => (ValueType::U64, Some(ElementType::U64)),
            Self::Float => (ValueType::F32, Some(ElementType::F32)),
            Self::Double => (ValueType::F64, Some(ElementType::F64)),
            Self::String | Self::DateTime | Self::LocalizedText => {
                (ValueType::Text(ValueType::TEXT_LEN_MAX), None)
            }
        }
    }

    /// Converts a setpoint to this type. Servers refuse any other, even a wider one.
    pub(super) fn variant(self, tag: &TagSpec, value: &Value) -> Result<Variant, WriteError> {
        let variant = match (self, variable::raw_value(tag, value, self.tag_types().0)?) {
            (_, Value::Bool(flag)) => Some(flag.into()),
            (Self::String, Value::Text(text)) => Some(text.into()),
            (Self::Float, Value::F64(number)) => Some((number as f32).into()),
            (_, Value::F64(number)) => Some(number.into()),
            (_, Value::I64(number)) => self.whole(number.into()),
            (_, Value::U64(number)) => self.whole(number.into()),
            (_, Value::Text(_)) => None,
        };
        variant.ok_or_else(|| {
            variable::unencodable(tag, &format!("its type {self:?} cannot hold {value}"))
        })
    }

    fn whole(self, number: i128) -> Option<Variant> {
        Some(match self {
            Self::SByte => Variant::SByte(number.try_into().ok()?),
            Self::Byte => Variant::Byte(number.try_into().ok()?),
            Self::Int16 => Variant::Int16(number.try_into().ok()?),
            Self::UInt16 => Variant::UInt16(number.try_into().ok()?),
            Self::Int32 => Variant::Int32(number.try_into().ok()?),
            Self::UInt32 => Variant::UInt32(number.try_into().ok()?),
            Self::Int64 => Variant::Int64(number.try_into().ok()?),
            _ => Variant::UInt64(number.try_into().ok()?),
        })
    }
}

/// Converts a scalar. A Float becomes the shortest decimal that stands for it, so that 0.1 stays
/// 0.1.
pub(super) fn scalar(variant: &Variant) -> Option<Value> {
    Some(match variant {
        Variant::Boolean(flag) => Value::Bool(*flag),
        Variant::SByte(number) => Value::I64((*number).into()),
        Variant::Byte(number) => Value::I64((*number).into()),
        Variant::Int16(number) => Value::I64((*number).into()),
        Variant::UInt16(number) => Value::I64((*number).into()),
        Variant::Int32(number) => Value::I64((*number).into()),
        Variant::UInt32(number) => Value::I64((*number).into()),
        Variant::Int64(number) => Value::I64(*number),
        Variant::UInt64(number) => Value::U64(*number),
        Variant::Float(number) => Value::F64(number.to_string().parse().ok()?),
        Variant::Double(number) => Value::F64(*number),
        Variant::String(text) => Value::Text(text.as_ref().to_owned()),
        Variant::LocalizedText(text) => Value::Text(text.text.as_ref().to_owned()),
        Variant::DateTime(time) => Value::Text(time.as_chrono().to_rfc3339()),
        _ => return None,
    })
}

/// Returns the source's time of a value, if it has one.
fn time(value: &DataValue) -> Option<Timestamp> {
    value
        .source_timestamp
        .filter(|time| !time.is_null())?
        .as_chrono()
        .timestamp_nanos_opt()
        .map(Timestamp)
}

/// Returns the name of a server's state, unless it is Running or cannot be read (Part 5,
/// ServerState).
pub(super) fn abnormal_state(state: &DataValue) -> Option<&'static str> {
    let Value::I64(code @ 1..) = scalar(state.value.as_ref()?)? else {
        return None;
    };

    let names = [
        "Failed",
        "NoConfiguration",
        "Suspended",
        "Shutdown",
        "Test",
        "CommunicationFault",
    ];
    Some(names.get(code as usize - 1).copied().unwrap_or("Unknown"))
}

/// Marks a reading from a server in an abnormal state.
pub(super) fn in_state(reading: Reading, state: Option<&str>) -> Reading {
    let Some(state) = state else { return reading };
    variable::uncertain(
        reading,
        format!("the server's state is {state}, not Running; check the server"),
    )
}

pub(super) fn reading(tag: &TagSpec, value: &DataValue) -> Reading {
    let status = value.status();
    let time = time(value);
    let reported = |remedy: &str| {
        format!(
            "the server reports {} for {}{remedy}",
            status.sub_code(),
            tag.source
        )
    };

    if status.is_bad() {
        return match status.sub_code() {
            SubStatusCode::BadNodeIdUnknown
            | SubStatusCode::BadNodeIdInvalid
            | SubStatusCode::BadAttributeIdInvalid => {
                Reading::Bad(BadReason::Configuration, reported("; check node"))
            }
            SubStatusCode::BadDecodingError => variable::misfit(tag, "a malformed value"),
            SubStatusCode::BadWaitingForInitialData => {
                Reading::Bad(BadReason::NoValue, reported(""))
            }
            _ => Reading::Bad(BadReason::DeviceError, reported("")),
        };
    }

    let has_elements = tag.array.is_some()
        || tag
            .source
            .variable()
            .is_some_and(|source| source.index.is_some());
    let reading = match value.value.as_ref().unwrap_or(&Variant::Empty) {
        Variant::Empty => Reading::Bad(
            BadReason::NoValue,
            format!("{} has no value; check the server", tag.source),
        ),
        Variant::Array(array)
            if array
                .values
                .first()
                .is_none_or(|first| scalar(first).is_some()) =>
        {
            let shape = array
                .dimensions
                .clone()
                .filter(|shape| !shape.is_empty())
                .unwrap_or_else(|| vec![array.values.len() as u32]);
            variable::array_reading(tag, array.values.iter().map_while(scalar), shape, time)
        }
        Variant::ByteString(bytes) => {
            let bytes: &[u8] = bytes.as_ref();
            variable::array_reading(
                tag,
                bytes.iter().map(|byte| Value::I64((*byte).into())),
                vec![bytes.len() as u32],
                time,
            )
        }
        other => match scalar(other) {
            Some(_) if has_elements => variable::misfit(tag, "not an array"),
            Some(value) => variable::reading(tag, &value, time),
            None => variable::misfit(tag, "a structure or another type that no tag has"),
        },
    };

    if status.is_uncertain() {
        variable::uncertain(reading, reported(""))
    } else {
        reading
    }
}

/// Returns whether a bad status leaves it open whether the device has acted. A server that is a
/// gateway reports its own link's failures so.
fn is_inconclusive(status: StatusCode) -> bool {
    [
        StatusCode::BadTimeout,
        StatusCode::BadCommunicationError,
        StatusCode::BadNoCommunication,
    ]
    .iter()
    .any(|open| open.sub_code() == status.sub_code())
}

/// Interprets the status of a write or a call.
pub(super) fn check_status(target: &str, status: StatusCode) -> Result<(), WriteError> {
    let message = format!("the server refused {target} with {}", status.sub_code());
    match status.is_bad() {
        false if status.is_uncertain() => Err(WriteError::MayHaveReached(DriverError::Refused {
            narrower_may_work: false,
            message,
        })),
        false => Ok(()),
        true if is_inconclusive(status) => {
            Err(WriteError::MayHaveReached(DriverError::timeout(message)))
        }
        true => Err(WriteError::Refused(DriverError::Refused {
            narrower_may_work: false,
            message,
        })),
    }
}
