//! Numbers that are codes and not quantities: labelled states, and sentinel values that mean "no
//! value".

use super::keys::kinds::*;
use super::{TagSpec, ValueType};
use crate::Value;
use std::collections::BTreeMap;

/// Labels for the values of an integer tag. Values are always stored and sent as numbers; users see
/// and enter the labels.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Labels(pub BTreeMap<i64, String>);

impl Labels {
    /// Returns the label of a value, if it has one.
    pub fn label(&self, value: &Value) -> Option<&str> {
        let code = match value {
            Value::I64(code) => *code,
            Value::U64(code) => i64::try_from(*code).ok()?,
            _ => return None,
        };
        self.0.get(&code).map(String::as_str)
    }

    /// Returns the code of a label, ignoring ASCII case.
    pub fn code(&self, text: &str) -> Option<i64> {
        self.0
            .iter()
            .find(|(_, label)| label.eq_ignore_ascii_case(text))
            .map(|(code, _)| *code)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// The raw numbers with which a device reports that it has no value, for example for an open
/// thermocouple.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum NoValueCodes {
    /// The device has no such codes.
    #[default]
    Never,
    /// The type's usual sentinel: the minimum of a signed type, the maximum of an unsigned type, or
    /// NaN.
    TypeDefault,
    /// Explicit codes. For a signed type they may be given as bit patterns, as in manuals: 0x8000
    /// is -32768.
    Codes(Vec<f64>),
}

impl NoValueCodes {
    /// Returns whether a raw number of this type, before scale and offset, means "no value".
    pub fn contains(&self, value_type: ValueType, raw: f64) -> bool {
        let range = || value_type.raw_range().filter(|_| value_type.is_integer());
        match self {
            Self::Never => false,
            Self::TypeDefault => range().map_or(raw.is_nan(), |(min, max)| {
                raw == if min < 0.0 { min } else { max }
            }),
            Self::Codes(codes) => is_listed(codes, value_type, raw),
        }
    }
}

/// Returns whether a raw number of this type is one of the codes.
#[expect(
    clippy::cast_possible_truncation,
    reason = "a device that sends single precision rounds its code in the same way"
)]
pub(super) fn is_listed(codes: &[f64], value_type: ValueType, raw: f64) -> bool {
    let range = value_type.raw_range().filter(|_| value_type.is_integer());
    codes.iter().any(|&code| match range {
        Some((min, _)) if raw < 0.0 => code == raw || code == raw - 2.0 * min,
        _ if value_type == ValueType::F32 => code as f32 == raw as f32,
        _ => code == raw,
    })
}

pub(super) fn labels() -> Kind<Labels> {
    entries(Format::Labels, text()).map(
        |labels: &Labels| Some(labels.0.clone()),
        |labels| Some(Labels(labels)),
    )
}

/// Returns whether `text` is one of the words, ignoring ASCII case.
pub(super) fn has_word(words: &[String], text: &str) -> bool {
    words.iter().any(|word| word.eq_ignore_ascii_case(text))
}

impl TagSpec {
    /// Returns whether the key `invalid` lists this text as a word.
    pub fn is_invalid_word(&self, text: &str) -> bool {
        has_word(&self.invalid_words, text)
    }

    pub(super) fn invalid_setting(&self) -> Setting {
        let codes = match &self.invalid {
            NoValueCodes::Codes(codes) => codes.as_slice(),
            NoValueCodes::TypeDefault => return Setting::Flag(true),
            NoValueCodes::Never if self.invalid_words.is_empty() => return Setting::Flag(false),
            NoValueCodes::Never => &[],
        };

        let numbers = codes.iter().map(|code| {
            code.to_string()
                .parse()
                .map_or(Setting::Number(*code), Setting::Integer)
        });
        let words = self.invalid_words.iter().cloned().map(Setting::Text);
        Setting::List(numbers.chain(words).collect())
    }

    pub(super) fn set_invalid(&mut self, setting: Setting) {
        let Setting::List(items) = setting else {
            self.invalid = if setting == Setting::Flag(true) {
                NoValueCodes::TypeDefault
            } else {
                NoValueCodes::Never
            };
            return;
        };

        let codes: Vec<f64> = items.iter().filter_map(Setting::as_number).collect();
        self.invalid_words = items.into_iter().filter_map(Setting::into_string).collect();

        // An empty list is kept, so that validation refuses it.
        self.invalid = if codes.is_empty() && !self.invalid_words.is_empty() {
            NoValueCodes::Never
        } else {
            NoValueCodes::Codes(codes)
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_value_codes_match_by_number_and_by_bit_pattern() {
        assert!(
            NoValueCodes::TypeDefault.contains(ValueType::I16, -32768.0)
                && !NoValueCodes::TypeDefault.contains(ValueType::I16, 32767.0)
        );
        assert!(
            NoValueCodes::TypeDefault.contains(ValueType::U16, 65535.0)
                && !NoValueCodes::TypeDefault.contains(ValueType::U16, 0.0)
        );
        assert!(
            NoValueCodes::TypeDefault.contains(ValueType::F32, f64::NAN)
                && !NoValueCodes::Never.contains(ValueType::I16, -32768.0)
        );
        let codes = NoValueCodes::Codes(vec![f64::from(0x8001), -999.9]);
        assert!(
            codes.contains(ValueType::I16, -32767.0) && !codes.contains(ValueType::I32, -32767.0)
        );
        assert!(
            codes.contains(ValueType::F32, f64::from(-999.9_f32))
                && !codes.contains(ValueType::F32, -999.8)
        );
    }

    #[test]
    fn labels_and_codes_are_looked_up_in_both_directions() {
        let labels = Labels([(-1, "Fault".to_owned()), (1, "on".to_owned())].into());
        assert_eq!(
            [Value::I64(-1), Value::U64(1), Value::U64(u64::MAX)].map(|code| labels.label(&code)),
            [Some("Fault"), Some("on"), None]
        );
        assert_eq!((labels.code("fault"), labels.code("off")), (Some(-1), None));
    }
}
