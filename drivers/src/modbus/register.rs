//! Converts between raw Modbus data and values, by type, word order, scale and offset.
//!
//! ```text
//!   registers ──(word order)──► bytes ──(type)──► raw value ──(x scale + offset)──► value in the tag's unit
//! ```
//!
//! - In this module, the high byte of a register comes first. `word_order` selects which register
//!   of a number comes first. It does not apply to strings.
//! - An `f32` is widened through its shortest decimal form. A device's 20.1 therefore reads 20.1,
//!   not 20.100000381469727, and a readback compares equal to the value that was set.
//!
//! This module does not depend on tags, requests or devices.

use super::RawData;
use super::widen::widen;
use crate::scale::Scale;
use labkeeper_model::site::{RangeSide, TagValueError, ValueType, WordOrder};
use labkeeper_model::{BadReason, Value};

/// How a value is stored in registers.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Layout {
    pub value_type: ValueType,
    /// Which register of a number comes first.
    pub word_order: WordOrder,
    /// Converts the raw value to the tag's unit.
    pub scale: Scale,
}

/// The reason why raw data contains no value.
#[derive(Clone, Copy, Debug, PartialEq, thiserror::Error)]
pub enum RegisterValueError {
    /// The data is shorter than the type, or has bits where words are needed.
    #[error("the response does not contain the requested registers")]
    WrongShape,
    /// NaN or infinity. Devices use these to report a broken or open sensor.
    #[error("the device reports a number that is not finite")]
    NotFinite,
    /// A string that is not UTF-8.
    #[error("the text is not UTF-8; if the device uses Latin-1, add encoding = \"latin-1\"")]
    NotText,
    /// One of the tag's `invalid` codes.
    #[error("the device reports {0}, which means no value; check the sensor")]
    Invalid(f64),
    /// A code of the tag's `over_range` or `under_range`.
    #[error("the device reports {0}")]
    BeyondRange(RangeSide),
    /// The decimal exponent is out of range.
    #[error("the device reports the exponent {0}, which means no value")]
    Exponent(i16),
    /// A BCD digit is greater than 9.
    #[error("{0:#x} has a digit above 9; check the tag's type")]
    InvalidBcd(u64),
    /// A float that should hold flags is not an integer.
    #[error("{0:e} is not a sum of flags; check the tag's word_order")]
    InvalidFlags(f64),
}

impl RegisterValueError {
    /// Returns the reason for the bad quality that this error gives to the reading.
    pub const fn reason(self) -> BadReason {
        match self {
            Self::WrongShape | Self::NotText | Self::InvalidBcd(_) | Self::InvalidFlags(_) => {
                BadReason::Protocol
            }
            Self::Invalid(_) | Self::Exponent(_) => BadReason::NoValue,
            Self::BeyondRange(side) => side.reason(),
            Self::NotFinite => BadReason::DeviceError,
        }
    }
}

impl Layout {
    /// Decodes the value that starts at `offset`.
    pub fn decode(&self, data: &RawData, offset: usize) -> Result<Value, RegisterValueError> {
        if let RawData::Bits(_) = data {
            let bit = data
                .bit(offset)
                .filter(|_| self.value_type == ValueType::Bool);
            return bit.map(Value::Bool).ok_or(RegisterValueError::WrongShape);
        }

        let words = data
            .words(offset, usize::from(self.value_type.cells()))
            .ok_or(RegisterValueError::WrongShape)?;
        self.scale
            .apply(self.raw(words)?)
            .ok_or(RegisterValueError::NotFinite)
    }

    /// Encodes a value as registers.
    pub fn encode(&self, value: &Value) -> Result<Vec<u16>, TagValueError> {
        let wrong_type = TagValueError::WrongType {
            expected: self.value_type,
            got: value.kind(),
        };
        let bytes = match (self.value_type, value) {
            (ValueType::Bool, Value::Bool(bit)) => return Ok(vec![u16::from(*bit)]),
            (ValueType::Text(len), Value::Text(text)) => return encode_text(text.as_bytes(), len),
            (kind, Value::I64(v)) if kind.is_integer() && self.scale.is_identity() => {
                self.encode_integer(i128::from(*v))?
            }
            (kind, Value::U64(v)) if kind.is_integer() && self.scale.is_identity() => {
                self.encode_integer(i128::from(*v))?
            }
            (kind, _) if kind.is_number() => {
                self.encode_number(value.as_f64().ok_or(wrong_type)?)?
            }
            _ => return Err(wrong_type),
        };

        let mut words: Vec<u16> = bytes
            .as_chunks()
            .0
            .iter()
            .copied()
            .map(u16::from_be_bytes)
            .collect();
        if self.word_order == WordOrder::Little {
            words.reverse();
        }
        Ok(words)
    }

    /// Encodes a float as the big-endian bytes of the type.
    fn encode_number(&self, value: f64) -> Result<Vec<u8>, TagValueError> {
        if !value.is_finite() {
            return Err(TagValueError::NotFinite);
        }

        let raw = self.scale.raw(value);
        match self.value_type {
            // The conversion rounds to the nearest `f32`. A value that is too large becomes
            // infinity, which this guard rejects.
            ValueType::F32 if (raw as f32).is_finite() => Ok((raw as f32).to_be_bytes().to_vec()),
            ValueType::F64 if raw.is_finite() => Ok(raw.to_be_bytes().to_vec()),
            ValueType::F32 | ValueType::F64 => Err(self.out_of_range()),
            // The conversion to i128 saturates, far outside the range of 64 bits.
            _ => self.encode_integer(raw.round() as i128),
        }
    }

    /// Encodes a raw integer as the big-endian bytes of the type.
    fn encode_integer(&self, raw: i128) -> Result<Vec<u8>, TagValueError> {
        let raw = match self.value_type {
            ValueType::Bcd16 | ValueType::Bcd32 if !(0..100_000_000).contains(&raw) => {
                return Err(self.out_of_range());
            }
            ValueType::Bcd16 | ValueType::Bcd32 => (0..8)
                .map(|place| (raw / 10_i128.pow(place) % 10) << (4 * place))
                .sum(),
            _ => raw,
        };

        match self.value_type {
            ValueType::I16 => i16::try_from(raw).map(|v| v.to_be_bytes().to_vec()),
            ValueType::U16 | ValueType::Bcd16 => {
                u16::try_from(raw).map(|v| v.to_be_bytes().to_vec())
            }
            ValueType::I32 => i32::try_from(raw).map(|v| v.to_be_bytes().to_vec()),
            ValueType::U32 | ValueType::Bcd32 => {
                u32::try_from(raw).map(|v| v.to_be_bytes().to_vec())
            }
            ValueType::I64 => i64::try_from(raw).map(|v| v.to_be_bytes().to_vec()),
            _ => u64::try_from(raw).map(|v| v.to_be_bytes().to_vec()),
        }
        .map_err(|_| self.out_of_range())
    }

    fn out_of_range(&self) -> TagValueError {
        let (low, high) = self.value_type.raw_range().unwrap_or((f64::MIN, f64::MAX));
        self.range_error(low, high)
    }

    /// Returns the error for a value whose raw number is not between `low` and `high`.
    pub(super) fn range_error(&self, low: f64, high: f64) -> TagValueError {
        let a = self.scale.value(low);
        let b = self.scale.value(high);
        TagValueError::OutOfRange {
            min: a.min(b),
            max: a.max(b),
        }
    }

    /// Decodes the unscaled value. `words` must have the length of the type.
    pub(super) fn raw(&self, words: &[u16]) -> Result<Value, RegisterValueError> {
        if let ValueType::Text(len) = self.value_type {
            return String::from_utf8(text_bytes(words, len))
                .map(Value::Text)
                .map_err(|_| RegisterValueError::NotText);
        }

        let mut bits = 0u64;
        let mut shift_in = |word: &u16| bits = bits << 16 | u64::from(*word);
        match self.word_order {
            WordOrder::Big => words.iter().for_each(&mut shift_in),
            WordOrder::Little => words.iter().rev().for_each(&mut shift_in),
        }

        Ok(match self.value_type {
            ValueType::Bool => Value::Bool(bits != 0),
            ValueType::I16 => Value::I64(i64::from(bits as u16 as i16)),
            ValueType::I32 => Value::I64(i64::from(bits as u32 as i32)),
            ValueType::I64 => Value::I64(bits as i64),
            ValueType::U16 | ValueType::U32 | ValueType::U64 => Value::U64(bits),
            ValueType::Bcd16 | ValueType::Bcd32 => {
                Value::U64(decode_bcd(bits).ok_or(RegisterValueError::InvalidBcd(bits))?)
            }
            ValueType::F32 => Value::F64(widen(f32::from_bits(bits as u32))),
            ValueType::F64 | ValueType::Text(_) => Value::F64(f64::from_bits(bits)),
        })
    }
}

/// Decodes eight BCD digits of four bits each.
fn decode_bcd(bits: u64) -> Option<u64> {
    (0..8)
        .rev()
        .map(|place| bits >> (4 * place) & 0xf)
        .try_fold(0, |number, digit| {
            (digit <= 9).then_some(number * 10 + digit)
        })
}

/// Returns the bytes of a string, which ends at the first zero byte, or after `len` bytes.
pub(super) fn text_bytes(words: &[u16], len: u16) -> Vec<u8> {
    words
        .iter()
        .flat_map(|word| word.to_be_bytes())
        .take(usize::from(len))
        .take_while(|byte| *byte != 0)
        .collect()
}

/// Encodes the bytes of a string as the registers of a `string(len)`.
pub(super) fn encode_text(text: &[u8], len: u16) -> Result<Vec<u16>, TagValueError> {
    if text.len() > usize::from(len) {
        return Err(TagValueError::TooLong { max: len });
    }
    if text.contains(&0) {
        return Err(TagValueError::WrongType {
            expected: ValueType::Text(len),
            got: "text with a zero byte in it",
        });
    }

    let mut bytes = text.to_vec();
    bytes.resize(usize::from(ValueType::Text(len).cells()) * 2, 0);
    Ok(bytes
        .as_chunks()
        .0
        .iter()
        .copied()
        .map(u16::from_be_bytes)
        .collect())
}

#[cfg(test)]
#[path = "register_tests.rs"]
mod tests;
