//! Decodes and encodes the value of one tag, with all options of its configuration.
//!
//! ```text
//!   raw data ─(byte order)─► layout ─► stored number ─(bits)─► raw ─(invalid?)─(scale, or the device's exponent)─► value
//! ```
//!
//! This module does not depend on requests or devices.

use super::RawData;
use super::plan::Span;
use super::register::{Layout, RegisterValueError, encode_text, text_bytes};
use crate::scale::Scale;
use labkeeper_model::Value;
use labkeeper_model::site::{
    Bits, NoValueCodes, Register, RegisterSource, TagSpec, TagValueError, ValueType, WordOrder,
};

/// The largest magnitude of a decimal exponent from a device, as in SunSpec. SunSpec's "not
/// implemented" value, -32768, is far outside.
const EXPONENT_MAX: u16 = 10;

/// Converts between one tag's value and its bits or registers.
#[derive(Clone, Debug)]
pub(super) struct TagCodec {
    pub(super) source: RegisterSource,
    value_type: ValueType,
    /// The layout of the stored number, of which the tag may use only some bits.
    layout: Layout,
    invalid: NoValueCodes,
    /// The tag, if it has `over_range` or `under_range`.
    bounded: Option<Box<TagSpec>>,
}

/// The change that a write makes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum EncodedWrite {
    /// Replaces whole coils or registers.
    Whole(RawData),
    /// Sets the bits of one register that `mask` selects to those of `bits`.
    Bits { mask: u16, bits: u16 },
}

impl TagCodec {
    /// Returns the codec of a tag, or `None` if the tag has no register.
    pub(super) fn of(tag: &TagSpec) -> Option<Self> {
        let source = *tag.source.register()?;
        let layout = Layout {
            value_type: source.stored_type(tag.value_type),
            word_order: source.word_order,
            scale: Scale::of(tag),
        };

        Some(Self {
            source,
            value_type: tag.value_type,
            layout,
            invalid: tag.invalid.clone(),
            bounded: tag.range_bounds().next().map(|_| Box::new(tag.clone())),
        })
    }

    /// Returns the span that must be read in one request. A value and its exponent from different
    /// moments could be wrong by a factor of ten.
    pub(super) fn span(&self) -> Span {
        let value_span = Span {
            first: self.source.first,
            count: self.layout.value_type.cells(),
        };
        self.source.exponent.map_or(value_span, |first| {
            value_span.covering(Span { first, count: 1 })
        })
    }

    /// Decodes the value from a response that starts at address `from`.
    pub(super) fn decode(&self, data: &RawData, from: u16) -> Result<Value, RegisterValueError> {
        let decoded = self.decode_in_range(data, from);
        if let Err(RegisterValueError::BeyondRange(side)) = &decoded
            && let Some(tag) = &self.bounded
            && let Some(value) = tag.bound_value(*side)
        {
            return Ok(value);
        }

        decoded
    }

    fn decode_in_range(&self, data: &RawData, from: u16) -> Result<Value, RegisterValueError> {
        let offset = |register: Register| usize::from(register.address.wrapping_sub(from));
        if let RawData::Bits(_) = data {
            return self.layout.decode(data, offset(self.source.first));
        }

        let words = data
            .words(
                offset(self.source.first),
                self.layout.value_type.cells().into(),
            )
            .ok_or(RegisterValueError::WrongShape)?;
        let raw = match self.source.byte_order {
            WordOrder::Big => self.raw(words)?,
            WordOrder::Little => self.raw(
                &words
                    .iter()
                    .map(|word| word.swap_bytes())
                    .collect::<Vec<_>>(),
            )?,
        };

        let Some(exponent) = self.source.exponent else {
            return self
                .layout
                .scale
                .apply(raw)
                .ok_or(RegisterValueError::NotFinite);
        };

        let exponent_words = data
            .words(offset(exponent), 1)
            .ok_or(RegisterValueError::WrongShape)?;
        let exponent = self.apply_byte_order(exponent_words[0]).cast_signed();
        if exponent.unsigned_abs() > EXPONENT_MAX {
            return Err(RegisterValueError::Exponent(exponent));
        }

        let raw = raw.as_f64().ok_or(RegisterValueError::WrongShape)?;
        let power = 10_u64.pow(exponent.unsigned_abs().into()) as f64;
        let number = if exponent < 0 {
            raw / power
        } else {
            raw * power
        };
        self.layout
            .scale
            .apply(Value::F64(number))
            .ok_or(RegisterValueError::NotFinite)
    }

    /// Encodes a value that has been validated against the tag.
    pub(super) fn encode(&self, value: &Value) -> Result<EncodedWrite, TagValueError> {
        let words = match (self.source.bits, value) {
            (_, Value::Bool(bit)) if self.source.first.table.is_bits() => {
                return Ok(EncodedWrite::Whole(RawData::Bits(vec![*bit])));
            }
            _ if self.source.exponent.is_some() => return Err(TagValueError::ReadOnly),
            (Some(_), Value::Bool(bit)) => vec![u16::from(*bit)],
            (None, Value::Text(text)) if self.source.is_latin1 => self.encode_latin1(text)?,
            _ => self.layout.encode(value)?,
        };

        let Some(bits) = self.source.bits else {
            return Ok(EncodedWrite::Whole(RawData::Words(
                words
                    .into_iter()
                    .map(|word| self.apply_byte_order(word))
                    .collect(),
            )));
        };

        match (bits.of, u16::try_from(bits.mask()), &words[..]) {
            (ValueType::U16, Ok(mask @ 1..), &[number])
                if u64::from(number) <= bits.max_value() =>
            {
                Ok(EncodedWrite::Bits {
                    mask: self.apply_byte_order(mask),
                    bits: self.apply_byte_order(number << bits.first),
                })
            }
            (ValueType::U16, ..) => Err(self.layout.range_error(0.0, bits.max_value() as f64)),
            _ => Err(TagValueError::ReadOnly),
        }
    }

    fn encode_latin1(&self, text: &str) -> Result<Vec<u16>, TagValueError> {
        let wrong_type = |got| TagValueError::WrongType {
            expected: self.value_type,
            got,
        };
        let ValueType::Text(len) = self.value_type else {
            return Err(wrong_type("text"));
        };

        let bytes: Result<Vec<u8>, _> = text.chars().map(u8::try_from).collect();
        encode_text(
            &bytes.map_err(|_| wrong_type("text with a character outside Latin-1"))?,
            len,
        )
    }

    fn decode_text(&self, words: &[u16], len: u16) -> Result<Value, RegisterValueError> {
        let bytes = text_bytes(words, len);
        let text: String = if self.source.is_latin1 {
            bytes.into_iter().map(char::from).collect()
        } else {
            String::from_utf8(bytes).map_err(|_| RegisterValueError::NotText)?
        };

        Ok(Value::Text(if self.source.trim {
            text.trim().to_owned()
        } else {
            text
        }))
    }

    /// Decodes the unscaled value from words whose byte order has been corrected.
    fn raw(&self, words: &[u16]) -> Result<Value, RegisterValueError> {
        let kind = self.layout.value_type;
        if let ValueType::Text(len) = kind {
            return self.decode_text(words, len);
        }

        let stored = match self.layout.raw(words) {
            // A "no value" code such as 0xFFFF is usually not valid BCD, so check for it first.
            Err(RegisterValueError::InvalidBcd(bits)) => {
                let code_type = if kind == ValueType::Bcd16 {
                    ValueType::U16
                } else {
                    ValueType::U32
                };
                self.check_invalid_code(code_type, Value::U64(bits))?;
                return Err(RegisterValueError::InvalidBcd(bits));
            }
            stored => stored?,
        };

        let Some(bits) = self.source.bits else {
            return self.check_invalid_code(kind, stored);
        };
        match (self.value_type, &self.invalid) {
            (ValueType::Bool, _) => Ok(Value::Bool(
                extract_bits(&self.check_invalid_code(kind, stored)?, bits)? != 0,
            )),
            (_, NoValueCodes::Codes(_)) => {
                self.check_invalid_code(self.value_type, Value::U64(extract_bits(&stored, bits)?))
            }
            _ => Ok(Value::U64(extract_bits(
                &self.check_invalid_code(kind, stored)?,
                bits,
            )?)),
        }
    }

    /// Returns the raw value, or an error if it is a code for "no value" or for a bound.
    fn check_invalid_code(&self, kind: ValueType, raw: Value) -> Result<Value, RegisterValueError> {
        if let Some(tag) = &self.bounded
            && let Some(number) = raw.as_f64()
            && let Some(side) = tag.side_of_code(kind, number)
        {
            return Err(RegisterValueError::BeyondRange(side));
        }

        if matches!(self.invalid, NoValueCodes::Never) {
            return Ok(raw);
        }

        match raw.as_f64() {
            Some(code) if self.invalid.contains(kind, code) => {
                Err(RegisterValueError::Invalid(code))
            }
            _ => Ok(raw),
        }
    }

    const fn apply_byte_order(&self, word: u16) -> u16 {
        if matches!(self.source.byte_order, WordOrder::Little) {
            word.swap_bytes()
        } else {
            word
        }
    }
}

/// Extracts a bit field from a number. For a float, it uses the absolute value, because devices
/// that add up flags send the sum with either sign.
fn extract_bits(stored: &Value, bits: Bits) -> Result<u64, RegisterValueError> {
    let integer = match *stored {
        Value::U64(integer) => integer,
        Value::I64(integer) => integer.cast_unsigned(),
        Value::F64(sum) if sum.fract() != 0.0 => return Err(RegisterValueError::InvalidFlags(sum)),
        // The shortest decimal form of an `f32` has different low bits: 2^30 would become
        // 1,073,741,800.
        Value::F64(sum) if bits.of == ValueType::F32 => (sum as f32).abs() as u64,
        Value::F64(sum) => sum.abs() as u64,
        Value::Bool(_) | Value::Text(_) => return Err(RegisterValueError::WrongShape),
    };
    Ok(integer.checked_shr(bits.first.into()).unwrap_or(0) & bits.max_value())
}

#[cfg(test)]
#[path = "codec_tests.rs"]
mod tests;
