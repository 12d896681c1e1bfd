//! The DBR types, in which Channel Access carries a value with its alarm, time or properties. The
//! layouts are those of `db_access.h`.
//!
//! A DBR number up to 34 is `7 x form + native type`. A client may ask for any of them, and the
//! server converts the value.

use super::message::{Header, status, text};
use crate::meta::{AlarmLimit, CA_STATES_MAX, Kind, Meta, RECORD_TYPE, parse_number};
use crate::pv::{Data, Severity, Snapshot, Status};
use labkeeper_model::site::{ElementType, Limits, ValueType};
use labkeeper_model::{Timestamp, Value};

/// The size of a STRING, with its terminator.
pub const STRING_BYTES: usize = 40;
/// The largest payload of a value. The largest array takes this much when each of its elements must
/// be widened.
pub const VALUE_BYTES_MAX: usize = 65 << 20;
/// A DOUBLE holds every whole number up to this one.
pub const EXACT_MAX: u64 = 1 << 53;
const UNIT_BYTES: usize = 8;
const STATE_BYTES: usize = 26;
/// EPICS counts time from 1990.
const EPOCH_S: i64 = 631_152_000;

/// The type of one element.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Native {
    String,
    Short,
    Float,
    Enum,
    Char,
    Long,
    Double,
}

/// The data that comes before the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    Plain,
    Status,
    Time,
    Graphic,
    Control,
    /// DBR_STSACK_STRING: the alarm and its acknowledgement, which is always empty.
    Acknowledgement,
    /// DBR_CLASS_NAME: the record type instead of the value.
    ClassName,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Dbr {
    pub form: Form,
    pub native: Native,
}

impl Native {
    const ALL: [Self; 7] = [
        Self::String,
        Self::Short,
        Self::Float,
        Self::Enum,
        Self::Char,
        Self::Long,
        Self::Double,
    ];

    pub const fn size(self) -> usize {
        [STRING_BYTES, 2, 4, 2, 1, 4, 8][self as usize]
    }

    /// Returns the type and the largest number of elements with which a PV is served.
    pub(super) fn of(meta: &Meta) -> (Self, u32) {
        match meta.kind {
            _ if meta.is_ca_enum() => (Self::Enum, 1),
            // A LONG has 32 bits and a sign, so it cannot hold these integers.
            Kind::Integer(ValueType::U32 | ValueType::I64 | ValueType::U64) | Kind::Real => {
                (Self::Double, 1)
            }
            Kind::Integer(_) | Kind::Bool => (Self::Long, 1),
            Kind::Text => (Self::String, 1),
            Kind::LongText(count) | Kind::Array(ElementType::U8, count) => (Self::Char, count),
            // A CHAR has no sign, and a SHORT has one. So I8 and U16 need the next wider type.
            Kind::Array(ElementType::I8 | ElementType::I16, count) => (Self::Short, count),
            Kind::Array(ElementType::U16 | ElementType::I32, count) => (Self::Long, count),
            Kind::Array(ElementType::F32, count) => (Self::Float, count),
            Kind::Array(_, count) => (Self::Double, count),
        }
    }

    /// Appends a number. Like an IOC, it drops the fraction for an integer type. A number outside
    /// the type's range becomes its limit.
    pub fn put_number(self, number: f64, out: &mut Vec<u8>) {
        match self {
            Self::String => put_text(&format_number(number, None), STRING_BYTES, out),
            Self::Short => out.extend_from_slice(&(number as i16).to_be_bytes()),
            Self::Float => out.extend_from_slice(&(number as f32).to_be_bytes()),
            Self::Enum => out.extend_from_slice(&(number as u16).to_be_bytes()),
            Self::Char => out.push(number as u8),
            Self::Long => out.extend_from_slice(&(number as i32).to_be_bytes()),
            Self::Double => out.extend_from_slice(&number.to_be_bytes()),
        }
    }

    /// Decodes the first element of `bytes`. A STRING may be cut after its terminator. A FLOAT
    /// becomes the shortest decimal that stands for it, so that 0.1 stays 0.1.
    pub fn value(self, bytes: &[u8]) -> Option<Value> {
        Some(match self {
            Self::String => Value::Text(text(&bytes[..bytes.len().min(STRING_BYTES)])),
            Self::Short => Value::I64(i16::from_be_bytes(*bytes.first_chunk()?).into()),
            Self::Float => Value::F64(
                f32::from_be_bytes(*bytes.first_chunk()?)
                    .to_string()
                    .parse()
                    .ok()?,
            ),
            Self::Enum => Value::I64(u16::from_be_bytes(*bytes.first_chunk()?).into()),
            Self::Char => Value::I64((*bytes.first()?).into()),
            Self::Long => Value::I64(i32::from_be_bytes(*bytes.first_chunk()?).into()),
            Self::Double => Value::F64(f64::from_be_bytes(*bytes.first_chunk()?)),
        })
    }
}

impl Dbr {
    pub fn from_number(number: u16) -> Option<Self> {
        if let 37 | 38 = number {
            return Some(Self {
                form: if number == 37 {
                    Form::Acknowledgement
                } else {
                    Form::ClassName
                },
                native: Native::String,
            });
        }

        let form = *[
            Form::Plain,
            Form::Status,
            Form::Time,
            Form::Graphic,
            Form::Control,
        ]
        .get(usize::from(number / 7))?;

        Some(Self {
            form,
            native: Native::ALL[usize::from(number % 7)],
        })
    }

    pub const fn number(self) -> u16 {
        match self.form {
            Form::Acknowledgement => 37,
            Form::ClassName => 38,
            form => 7 * form as u16 + self.native as u16,
        }
    }

    /// Returns the offset of the value, which includes the padding that aligns it.
    const fn value_offset(self) -> usize {
        let offsets = match self.form {
            Form::Plain | Form::ClassName => [0; 7],
            Form::Acknowledgement => [8; 7],
            Form::Status => [4, 4, 4, 4, 5, 4, 8],
            Form::Time => [12, 14, 12, 14, 15, 12, 16],
            Form::Graphic => [4, 24, 40, 422, 19, 36, 64],
            Form::Control => [4, 28, 48, 422, 21, 44, 80],
        };
        offsets[self.native as usize]
    }

    /// Appends the response to a read or the update of a monitor. A count of 0 in `header` asks for
    /// the current number of elements.
    ///
    /// # Errors
    /// Returns the status for the client if the value cannot be sent in this type. Nothing is
    /// appended then.
    pub(super) fn put_response(
        self,
        header: Header,
        snapshot: &Snapshot,
        out: &mut Vec<u8>,
    ) -> Result<(), u32> {
        let Snapshot { meta, data, .. } = snapshot;

        let available = match data {
            _ if self.form == Form::ClassName => 1,
            Data::Scalar(Value::Text(text)) if matches!(meta.kind, Kind::LongText(_)) => {
                // The terminator counts as an element.
                (text.len() + 1).min(Native::of(meta).1 as usize)
            }
            Data::Scalar(_) => 1,
            Data::Array(elements) => elements.count(),
        };
        let count = if header.count == 0 {
            available
        } else {
            header.count as usize
        };

        // A DBR structure includes its first element, so an empty array has room for one.
        let length = self.value_offset() + count.max(1) * self.native.size();
        if length > VALUE_BYTES_MAX {
            return Err(status::TOO_LARGE);
        }

        // Parsing can fail, so it comes before the first byte is appended.
        let parsed = match data {
            Data::Scalar(Value::Text(text))
                if meta.kind == Kind::Text && self.native != Native::String =>
            {
                Some(if text.trim().is_empty() {
                    Value::I64(0)
                } else {
                    parse_number(text.trim()).ok_or(status::GET_FAILED)?
                })
            }
            _ => None,
        };

        Header {
            count: count as u32,
            ..header
        }
        .put_with(length, out, |out| {
            let start = out.len();
            self.put_prefix(snapshot, out);
            out.resize(start + self.value_offset(), 0);

            match data {
                _ if self.form == Form::ClassName => put_text(RECORD_TYPE, STRING_BYTES, out),
                Data::Scalar(Value::Text(text)) if matches!(meta.kind, Kind::LongText(_)) => {
                    text.bytes()
                        // The last element stays zero, as the terminator.
                        .take(count.min(available - 1))
                        .for_each(|byte| self.native.put_number(byte.into(), out));
                }
                Data::Scalar(value) => self.put_scalar(parsed.as_ref().unwrap_or(value), meta, out),
                Data::Array(elements) => elements
                    .values()
                    .take(count)
                    .for_each(|value| self.put_scalar(&value, meta, out)),
            }
        });

        Ok(())
    }

    /// Appends an update whose status is a failure. It needs a payload, because an update without
    /// one confirms the end of a monitor.
    pub(super) fn put_failure(self, header: Header, out: &mut Vec<u8>) {
        Header { count: 1, ..header }.put_with(
            self.value_offset() + self.native.size(),
            out,
            |_| {},
        );
    }

    fn put_scalar(self, value: &Value, meta: &Meta, out: &mut Vec<u8>) {
        let number = if let Value::Bool(flag) = value {
            f64::from(*flag)
        } else {
            value.as_f64().unwrap_or_default()
        };

        if self.native != Native::String {
            return self.native.put_number(number, out);
        }

        let text = match (
            value,
            meta.states
                .get(number as usize)
                .filter(|_| number >= 0.0 && meta.is_ca_enum()),
        ) {
            (Value::Text(text), _) | (_, Some(text)) => text.clone(),
            (Value::F64(_), None) => format_number(number, Some(meta)),
            (other, None) => other.to_string(),
        };

        put_text(&text, STRING_BYTES, out);
    }

    /// Appends the fields before the value, without their final padding.
    fn put_prefix(self, snapshot: &Snapshot, out: &mut Vec<u8>) {
        let Snapshot {
            meta, alarm, time, ..
        } = snapshot;
        let put_short =
            |number: u16, out: &mut Vec<u8>| out.extend_from_slice(&number.to_be_bytes());

        if matches!(self.form, Form::Plain | Form::ClassName) {
            return;
        }

        // A client must not take a rounded or clamped number for a valid reading.
        let is_distorted = alarm.severity != Severity::Invalid && is_distorted(snapshot);
        let (status, severity) = if is_distorted {
            (Status::Read, Severity::Invalid)
        } else {
            (alarm.status, alarm.severity)
        };
        put_short(status as u16, out);
        put_short(severity as u16, out);

        match (self.form, self.native) {
            (Form::Time, _) => {
                let seconds = u32::try_from(time.0 / 1_000_000_000 - EPOCH_S).unwrap_or_default();
                [seconds, time.0.rem_euclid(1_000_000_000) as u32]
                    .iter()
                    .for_each(|part| out.extend_from_slice(&part.to_be_bytes()));
            }
            (Form::Status, _) | (_, Native::String) => {}
            (_, Native::Enum) => {
                let states = if meta.is_ca_enum() {
                    &meta.states[..]
                } else {
                    &[]
                };

                put_short(states.len() as u16, out);
                states
                    .iter()
                    .for_each(|state| put_text(state, STATE_BYTES, out));
            }
            (form, native) => {
                if matches!(native, Native::Float | Native::Double) {
                    put_short(meta.precision as u16, out);
                    // `db_access.h` has two bytes of padding after the precision.
                    put_short(0, out);
                }
                put_text(&meta.unit, UNIT_BYTES, out);

                let pair = |limits: Option<Limits>| {
                    limits.map_or([0.0; 2], |limits| [limits.max, limits.min])
                };
                let control = pair(meta.control)
                    .into_iter()
                    .filter(|_| form == Form::Control);
                let alarms = AlarmLimit::ALL.map(|limit| meta.alarm_limit(limit).0);

                pair(meta.display)
                    .into_iter()
                    .chain(alarms)
                    .chain(control)
                    .for_each(|limit| native.put_number(limit, out));
            }
        }
    }
}

/// Returns whether the PV's own type cannot hold its whole number.
fn is_distorted(Snapshot { meta, data, .. }: &Snapshot) -> bool {
    let number = match data {
        Data::Scalar(Value::I64(number)) => i128::from(*number),
        Data::Scalar(Value::U64(number)) => i128::from(*number),
        _ => return false,
    };

    if meta.is_ca_enum() {
        u16::try_from(number).is_err()
    } else {
        number.unsigned_abs() > EXACT_MAX.into()
    }
}

/// Formats a number for a STRING: with the PV's precision, or else exactly. Very large and very
/// small numbers get an exponent.
fn format_number(number: f64, meta: Option<&Meta>) -> String {
    let is_extreme = number != 0.0 && !(1e-3..1e15).contains(&number.abs());
    match meta.map(|meta| (meta.precision as usize, meta.is_exponential || is_extreme)) {
        Some((precision, true)) => format!("{number:.precision$e}"),
        Some((precision, false)) => format!("{number:.precision$}"),
        None if is_extreme => format!("{number:e}"),
        None => number.to_string(),
    }
}

/// Appends a field of `size` bytes. A text that leaves no room for the terminator is cut between
/// two characters.
fn put_text(text: &str, size: usize, out: &mut Vec<u8>) {
    let end = out.len() + size;
    out.extend_from_slice(&text.as_bytes()[..text.floor_char_boundary(size - 1)]);
    out.resize(end, 0);
}

/// A value that a server has sent.
#[derive(Clone, Debug, PartialEq)]
pub struct Received<'b> {
    dbr: Dbr,
    prefix: &'b [u8],
    /// The elements, without the padding after them.
    pub elements: &'b [u8],
}

impl<'b> Received<'b> {
    /// Splits a payload. Returns `None` if the type is unknown or the payload is too short for its
    /// count.
    pub fn parse(header: Header, payload: &'b [u8]) -> Option<Self> {
        let dbr = Dbr::from_number(header.data_type)?;
        let (prefix, rest) = payload.split_at_checked(dbr.value_offset())?;

        let length = (header.count as usize).checked_mul(dbr.native.size())?;
        // libca sends a single STRING only up to its terminator.
        let is_cut_string = dbr.native == Native::String && header.count == 1;
        Some(Self {
            dbr,
            prefix,
            elements: rest.get(..length).or(is_cut_string.then_some(rest))?,
        })
    }

    pub const fn native(&self) -> Native {
        self.dbr.native
    }

    pub fn values(&self) -> impl Iterator<Item = Value> {
        self.elements
            .chunks(self.dbr.native.size())
            .filter_map(|bytes| self.dbr.native.value(bytes))
    }

    fn short(&self, at: usize) -> u16 {
        self.prefix
            .get(at..)
            .and_then(<[u8]>::first_chunk)
            .map_or(0, |bytes| u16::from_be_bytes(*bytes))
    }

    /// Returns the numbers of the alarm's status and severity.
    pub fn alarm(&self) -> (u16, u16) {
        (self.short(0), self.short(2))
    }

    /// Returns the time of a value in the form [`Form::Time`], unless the record has none.
    pub fn time(&self) -> Option<Timestamp> {
        let [seconds, nanoseconds] =
            [4, 8].map(|at| i64::from(self.short(at)) << 16 | i64::from(self.short(at + 2)));
        (self.dbr.form == Form::Time && seconds > 0)
            .then_some(Timestamp((seconds + EPOCH_S) * 1_000_000_000 + nanoseconds))
    }

    /// Returns the unit, precision, limits and states of a value in the form [`Form::Control`].
    /// Limits that are no range are left out.
    pub fn properties(&self) -> Meta {
        let native = self.dbr.native;
        if self.dbr.form != Form::Control || native == Native::String {
            return Meta::default();
        }

        if native == Native::Enum {
            let states = self.prefix[6..]
                .chunks(STATE_BYTES)
                .take(usize::from(self.short(4)).min(CA_STATES_MAX));
            return Meta {
                states: states.map(text).collect(),
                ..Meta::default()
            };
        }

        let has_precision = matches!(native, Native::Float | Native::Double);
        let (unit, limits) = self.prefix[if has_precision { 8 } else { 4 }..].split_at(UNIT_BYTES);
        let limit = |index: usize| {
            native
                .value(&limits[index * native.size()..])?
                .as_f64()
                .filter(|limit| limit.is_finite())
        };
        let range = |index| {
            Some(Limits {
                max: limit(index)?,
                min: limit(index + 1)?,
            })
            .filter(|limits| limits.min < limits.max)
        };

        let precision = if has_precision {
            self.short(4).into()
        } else {
            0
        };

        Meta {
            unit: text(unit),
            precision,
            display: range(0),
            // The two display limits and the four alarm limits come first.
            control: range(6),
            ..Meta::default()
        }
    }
}
