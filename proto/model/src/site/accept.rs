//! Validates and converts values for a tag, and determines how a write is verified.

use super::{Limits, TagSpec, ValueType, Verify};
use crate::message::Argument;
use crate::{Message, Name, Value, msg};
use std::fmt;
use std::time::Duration;

/// Maximum number of labels that an error message lists. At up to 64 bytes each, the message stays
/// within a few lines.
const LABELS_LISTED_MAX: usize = 8;

/// The reason why a tag rejects a value.
#[derive(Clone, Debug, PartialEq)]
pub enum TagValueError {
    /// The tag is read-only.
    ReadOnly,
    /// The value has the wrong type, for example a string for a numeric tag.
    WrongType {
        expected: ValueType,
        /// A description of the given value's type.
        got: &'static str,
    },
    /// NaN or infinite.
    NotFinite,
    /// The tag is an integer, and the value has a fractional part.
    NotInteger,
    /// The value is outside the configured limits.
    OutOfLimits { limits: Limits },
    /// The device's registers cannot hold the value.
    OutOfRange {
        /// Smallest value that the registers can hold.
        min: f64,
        /// Largest value that the registers can hold.
        max: f64,
    },
    /// The string does not fit into the tag's registers.
    TooLong {
        /// The maximum length in bytes.
        max: u16,
    },
    /// The string is not one of the tag's labels.
    UnknownLabel {
        /// The tag's labels, truncated if there are many.
        known: String,
    },
    /// The string contains a separator of the line protocol, so the device would execute the rest
    /// as another command.
    CommandSeparator,
    /// The tag has the key `duration`, and the string is not one.
    NotDuration,
}

impl fmt::Display for TagValueError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_message().as_str())
    }
}

impl Argument for TagValueError {
    fn to_message(&self) -> Message {
        match self {
            Self::ReadOnly => msg!(value_read_only),
            Self::WrongType { expected, got } => msg!(value_wrong_type, expected, got),
            Self::NotFinite => msg!(value_not_finite),
            Self::NotInteger => msg!(value_not_integer),
            Self::OutOfLimits { limits } => msg!(value_out_of_limits, limits.min, limits.max),
            Self::OutOfRange { min, max } => msg!(value_out_of_range, min, max),
            Self::TooLong { max } => msg!(value_too_long, max),
            Self::UnknownLabel { known } => msg!(value_unknown_label, known),
            Self::CommandSeparator => msg!(value_has_separator),
            Self::NotDuration => msg!(value_not_duration),
        }
    }
}

impl TagSpec {
    /// Returns whether `value = raw`, without scale or offset, so that integers stay integers.
    pub fn is_unscaled(&self) -> bool {
        self.scale == 1.0
            && self.offset == 0.0
            && self
                .source
                .register()
                .is_none_or(|register| register.exponent.is_none())
    }

    /// Returns whether the tag is an action that can be called without a value.
    pub fn has_default_value(&self) -> bool {
        let has_declared_default = self
            .value_parameter()
            .is_some_and(|only| only.default.is_some());

        self.action
            .as_ref()
            .is_some_and(|action| has_declared_default || !action.needs_value)
    }

    /// Returns whether the tag is an action whose value is not known to be an argument.
    pub fn is_trigger(&self) -> bool {
        let has_parameters = self
            .action
            .as_ref()
            .is_some_and(|action| !action.parameters.is_empty());
        let is_call = has_parameters
            || self
                .source
                .variable()
                .is_some_and(|source| source.method.is_some() || source.command.is_some());
        let has_meaningful_zero = self.labels.0.contains_key(&0)
            || self.safe.as_ref().and_then(Value::as_f64) == Some(0.0);
        self.has_default_value()
            && (self.value_type == ValueType::Bool || !(is_call || has_meaningful_zero))
    }

    /// Validates a client's value for a write and converts it to the tag's type. An integer becomes
    /// a float for a float tag, a whole float becomes an integer for an integer tag, and a label
    /// becomes its code. The limits do not apply to the safe value.
    ///
    /// # Errors
    /// Returns [`TagValueError`] if the tag is read-only, or if the value has the wrong type, is
    /// not finite, or is outside the limits or the range of the registers.
    pub fn accept(&self, value: &Value) -> Result<Value, TagValueError> {
        self.accept_within_limits(value)
            .or_else(|error| match self.accept_step(value) {
                Ok(accepted) if self.is_safe(&accepted) => Ok(accepted),
                _ => Err(error),
            })
    }

    /// Like [`accept`](Self::accept), without the limits. A ramp can start or end outside them.
    ///
    /// # Errors
    /// Fails like [`accept`](Self::accept), but never with [`TagValueError::OutOfLimits`].
    pub fn accept_step(&self, value: &Value) -> Result<Value, TagValueError> {
        self.accept_with(value, None)
    }

    /// Like [`accept`](Self::accept), without the exemption of the safe value.
    pub(super) fn accept_within_limits(&self, value: &Value) -> Result<Value, TagValueError> {
        self.accept_with(value, self.limits)
    }

    fn accept_with(&self, value: &Value, limits: Option<Limits>) -> Result<Value, TagValueError> {
        if !self.access.is_writable() {
            return Err(TagValueError::ReadOnly);
        }
        match self.coerce_with(value, limits)? {
            Value::Text(text)
                if self.source.line().is_some()
                    && text.contains(|c: char| c == ';' || c.is_control()) =>
            {
                Err(TagValueError::CommandSeparator)
            }
            coerced => Ok(coerced),
        }
    }

    /// Converts a value to the tag's type, even if the tag is read-only. The result can be compared
    /// with a reading. The limits also apply to the safe value.
    ///
    /// # Errors
    /// Fails like [`accept`](Self::accept), but never with [`TagValueError::ReadOnly`].
    pub fn coerce(&self, value: &Value) -> Result<Value, TagValueError> {
        self.coerce_with(value, self.limits)
    }

    fn coerce_with(&self, value: &Value, limits: Option<Limits>) -> Result<Value, TagValueError> {
        let wrong_type = TagValueError::WrongType {
            expected: self.value_type,
            got: value.kind(),
        };
        if let (ValueType::Bool, Value::Text(label), Some(labels)) =
            (self.value_type, value, &self.display.bool_labels)
        {
            return self.display.bool_of(label).map(Value::Bool).ok_or_else(|| {
                TagValueError::UnknownLabel {
                    known: labels.join(", "),
                }
            });
        }
        match (self.value_type, value) {
            (ValueType::Bool, Value::Bool(_)) => Ok(value.clone()),
            (ValueType::Text(_), Value::Text(text))
                if self.is_duration && !super::is_duration_text(text) =>
            {
                Err(TagValueError::NotDuration)
            }
            (ValueType::Text(max), Value::Text(text)) if text.len() <= usize::from(max) => {
                Ok(value.clone())
            }
            (ValueType::Text(max), Value::Text(_)) => Err(TagValueError::TooLong { max }),
            (_, Value::Text(label)) if !self.labels.is_empty() => {
                self.coerce_with(&Value::I64(self.code_of(label)?), limits)
            }
            (kind, _) if kind.is_number() => {
                self.accept_number(value, value.as_f64().ok_or(wrong_type)?, limits)
            }
            _ => Err(wrong_type),
        }
    }

    fn code_of(&self, label: &str) -> Result<i64, TagValueError> {
        self.labels.code(label).ok_or_else(|| {
            let more = (self.labels.0.len() > LABELS_LISTED_MAX).then_some("...");
            let known: Vec<&str> = self
                .labels
                .0
                .values()
                .map(String::as_str)
                .take(LABELS_LISTED_MAX)
                .chain(more)
                .collect();
            TagValueError::UnknownLabel {
                known: known.join(", "),
            }
        })
    }

    fn accept_number(
        &self,
        value: &Value,
        number: f64,
        limits: Option<Limits>,
    ) -> Result<Value, TagValueError> {
        if !number.is_finite() {
            return Err(TagValueError::NotFinite);
        }
        if let Some(limits) = limits.filter(|l| number < l.min || number > l.max) {
            return Err(TagValueError::OutOfLimits { limits });
        }
        let (min, max) = self.engineering_range();
        if number < min || number > max {
            return Err(TagValueError::OutOfRange { min, max });
        }
        if !(self.value_type.is_integer() && self.is_unscaled()) {
            return Ok(Value::F64(number));
        }
        match value {
            Value::I64(_) | Value::U64(_) => {
                as_integer(value, self.value_type).ok_or(TagValueError::OutOfRange { min, max })
            }
            _ if number.fract() != 0.0 => Err(TagValueError::NotInteger),
            _ => float_to_integer(number, self.value_type)
                .ok_or(TagValueError::OutOfRange { min, max }),
        }
    }

    /// Returns how a write to the tag `name` is verified. If nothing is configured, the tag itself
    /// is read back. The reading must then match the setpoint within two seconds, with a tolerance
    /// of half the resolution of the tag's registers or digits. Returns `None` if the tag is not
    /// readable and has no readback tag. The returned `tolerance` includes the relative tolerance.
    pub fn verification(&self, name: &Name, setpoint: &Value) -> Option<Verify> {
        let number = setpoint.as_f64().unwrap_or(0.0);
        if self.verify.is_some() || !self.access.is_readable() {
            return self.verify.clone().map(|verify| Verify {
                tolerance: verify.tolerance.max(verify.relative * number.abs()),
                ..verify
            });
        }
        // The device stores the value without the offset.
        let magnitude = number.abs().max((number - self.offset).abs());
        let step = match self.value_type {
            ValueType::F32 => magnitude * f64::from(f32::EPSILON),
            ValueType::F64 => magnitude * f64::EPSILON,
            _ if self.is_unscaled() => 0.0,
            _ => self.scale.abs() / 2.0,
        };
        let line_source = self
            .source
            .line()
            .filter(|_| matches!(self.value_type, ValueType::F32 | ValueType::F64));
        let raw = (number - self.offset) / self.scale;
        let tolerance = line_source.map_or(step, |line_source| {
            step + line_source.rounding_error(raw) * self.scale.abs()
        });
        Some(Verify {
            readback: name.clone(),
            tolerance,
            relative: 0.0,
            timeout: Self::default_verify_timeout(self.done.is_some()),
        })
    }

    /// The default time in which the reading must follow a write. It is four times the default poll
    /// interval.
    pub const VERIFY_TIMEOUT_DEFAULT: Duration = Duration::from_secs(2);
    /// The default lifetime of a select-before-operate selection. IEC 61850 devices such as the ABB
    /// REC615 use the same default.
    pub const SELECT_DEFAULT: Duration = Duration::from_secs(10);

    /// Returns the value that a line instrument would receive in place of an accepted value, if the
    /// format in `write` changes it too much.
    pub fn distorted_by_format(&self, accepted: &Value) -> Option<f64> {
        let source = self
            .source
            .line()
            .filter(|_| matches!(self.value_type, ValueType::F32 | ValueType::F64))?;
        let sent = source.distorted_by_rounding((accepted.as_f64()? - self.offset) / self.scale)?;
        Some(sent * self.scale + self.offset)
    }

    /// Returns the key `safe` in the tag's type.
    pub fn safe_value(&self) -> Option<Value> {
        self.accept_step(self.safe.as_ref()?).ok()
    }

    /// Returns whether an accepted value is the tag's safe value, or runs it as a safe action. Any
    /// operator may send it at any time.
    pub fn is_safe(&self, accepted: &Value) -> bool {
        let safe = self.safe_value().or_else(|| self.safe_action_value());
        safe.as_ref() == Some(accepted)
    }

    /// Returns the smallest and largest value that the registers can hold, in the tag's unit.
    pub(super) fn engineering_range(&self) -> (f64, f64) {
        let bit_range = self
            .source
            .register()
            .and_then(|source| Some((0.0, Value::U64(source.bits?.max_value()).as_f64()?)));
        let (low, high) = bit_range
            .or(self.value_type.raw_range())
            .unwrap_or((f64::MIN, f64::MAX));
        let a = low * self.scale + self.offset;
        let b = high * self.scale + self.offset;
        (a.min(b), a.max(b))
    }
}

/// Converts an integer to the variant for `kind`: `I64` for signed types and `U64` for unsigned
/// types.
fn as_integer(value: &Value, kind: ValueType) -> Option<Value> {
    let wide: i128 = match value {
        Value::I64(v) => i128::from(*v),
        Value::U64(v) => i128::from(*v),
        _ => return None,
    };
    match kind {
        ValueType::U16 | ValueType::U32 | ValueType::U64 | ValueType::Bcd16 | ValueType::Bcd32 => {
            u64::try_from(wide).ok().map(Value::U64)
        }
        _ => i64::try_from(wide).ok().map(Value::I64),
    }
}

/// Converts a whole float to an integer. Returns `None` beyond 2^53, where floats cannot represent
/// every integer.
#[expect(
    clippy::cast_possible_truncation,
    reason = "whole and within 2^53, checked in the line above the cast"
)]
fn float_to_integer(number: f64, kind: ValueType) -> Option<Value> {
    (number.abs() <= 9_007_199_254_740_992.0).then_some(())?;
    as_integer(&Value::I64(number as i64), kind)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::site::{Access, Bits, Labels, LineSource, Register, RegisterSource, Table};

    fn tag(value_type: ValueType) -> TagSpec {
        TagSpec {
            source: Register {
                table: Table::Holding,
                address: 0,
            }
            .into(),
            value_type,
            access: Access::ReadWrite,
            ..TagSpec::default()
        }
    }

    #[test]
    fn numbers_are_converted_to_the_tag_type() {
        assert_eq!(
            tag(ValueType::F32).accept(&Value::I64(5)),
            Ok(Value::F64(5.0))
        );
        assert_eq!(
            tag(ValueType::U16).accept(&Value::F64(5.0)),
            Ok(Value::U64(5))
        );
        assert_eq!(
            tag(ValueType::I16).accept(&Value::U64(5)),
            Ok(Value::I64(5))
        );
        assert_eq!(
            tag(ValueType::U16).accept(&Value::F64(5.5)),
            Err(TagValueError::NotInteger)
        );
        assert_eq!(
            tag(ValueType::U64).accept(&Value::U64(u64::MAX)),
            Ok(Value::U64(u64::MAX))
        );
    }

    #[test]
    fn invalid_values_are_rejected() {
        assert_eq!(
            tag(ValueType::F64).accept(&Value::F64(f64::NAN)),
            Err(TagValueError::NotFinite)
        );
        assert_eq!(
            tag(ValueType::I16).accept(&Value::I64(40_000)),
            Err(TagValueError::OutOfRange {
                min: -32768.0,
                max: 32767.0
            })
        );
        assert_eq!(
            tag(ValueType::U64).accept(&Value::I64(-1)),
            Err(TagValueError::OutOfRange {
                min: 0.0,
                max: u64::MAX as f64
            })
        );
        assert!(matches!(
            tag(ValueType::F32).accept(&Value::Text("hot".into())),
            Err(TagValueError::WrongType { .. })
        ));
        assert!(matches!(
            tag(ValueType::Bool).accept(&Value::I64(1)),
            Err(TagValueError::WrongType { .. })
        ));
        assert_eq!(
            tag(ValueType::Text(3)).accept(&Value::Text("abcd".into())),
            Err(TagValueError::TooLong { max: 3 })
        );
        let read_only = TagSpec {
            access: Access::Read,
            ..tag(ValueType::F32)
        };
        assert_eq!(
            read_only.accept(&Value::F64(1.0)),
            Err(TagValueError::ReadOnly)
        );
    }

    #[test]
    fn label_converts_to_its_code_within_limits_and_bit_range() {
        let first = Register {
            table: Table::Holding,
            address: 0,
        };
        let source = RegisterSource {
            bits: Some(Bits {
                first: 4,
                count: 2,
                of: ValueType::U16,
            }),
            ..RegisterSource::at(first)
        }
        .into();
        let mode = TagSpec {
            source,
            labels: Labels([(0, "off".into()), (2, "auto".into())].into()),
            ..tag(ValueType::U16)
        };
        assert_eq!(mode.accept(&Value::Text("Auto".into())), Ok(Value::U64(2)));
        assert_eq!(
            mode.accept(&Value::Text("hand".into())),
            Err(TagValueError::UnknownLabel {
                known: "off, auto".into()
            })
        );
        assert_eq!(
            mode.accept(&Value::I64(4)),
            Err(TagValueError::OutOfRange { min: 0.0, max: 3.0 })
        );
        let limits = Limits { min: 0.0, max: 1.0 };
        assert_eq!(
            TagSpec {
                limits: Some(limits),
                ..mode
            }
            .accept(&Value::Text("auto".into())),
            Err(TagValueError::OutOfLimits { limits })
        );
    }

    #[test]
    fn bool_accepts_its_labels() {
        let mut valve = tag(ValueType::Bool);
        assert!(matches!(
            valve.accept(&Value::Text("open".into())),
            Err(TagValueError::WrongType { .. })
        ));
        valve.display.bool_labels = Some(["closed".into(), "open".into()]);
        assert_eq!(
            valve.accept(&Value::Text("Open".into())),
            Ok(Value::Bool(true))
        );
        assert_eq!(
            valve.accept(&Value::Text("ajar".into())),
            Err(TagValueError::UnknownLabel {
                known: "closed, open".into()
            })
        );
    }

    #[test]
    fn line_values_reject_separators_and_verify_to_sent_precision() {
        let line = |write: &str, kind| TagSpec {
            source: LineSource {
                write: Some(write.into()),
                ..LineSource::default()
            }
            .into(),
            ..tag(kind)
        };
        for text in ["a;*RST", "a\n*RST"] {
            assert_eq!(
                line("DISP {value}", ValueType::Text(20)).accept(&Value::Text(text.into())),
                Err(TagValueError::CommandSeparator)
            );
        }
        let wanted = Value::F64(1.23456);
        let verify = line("VOLT {value:.2}", ValueType::F64)
            .verification(&Name::new("limit").expect("a name"), &wanted)
            .expect("readable");
        assert!(
            wanted.within(&Value::F64(1.23), verify.tolerance)
                && !wanted.within(&Value::F64(1.24), verify.tolerance)
        );
    }

    #[test]
    fn rounded_response_verifies_only_the_rounded_setpoint() {
        for (write, decimals, wanted, right, wrong) in [
            ("AS{value}", Some(2), 0.376, 0.38, 0.37),
            ("AS{value}", Some(2), 0.375, 0.38, 0.39),
            ("AS{value}", Some(2), 0.38, 0.38, 0.37),
            ("AS{value:.2}", Some(2), 0.38, 0.38, 0.37),
            ("AS{value:.3}", Some(2), 0.3749, 0.38, 0.36),
            ("AS{value}", Some(0), 10.4, 10.0, 11.0),
            ("AS{value}", None, 10.4, 10.4, 10.0),
        ] {
            let source = LineSource {
                write: Some(write.into()),
                response_decimals: decimals,
                ..LineSource::default()
            };
            let spec = TagSpec {
                source: source.into(),
                ..tag(ValueType::F64)
            };
            let wanted = Value::F64(wanted);
            let verify = spec
                .verification(&Name::new("flow").expect("a name"), &wanted)
                .expect("readable");

            let is_verified =
                [right, wrong].map(|actual| wanted.within(&Value::F64(actual), verify.tolerance));
            assert_eq!(is_verified, [true, false], "{write} with {wanted}");
        }
    }

    #[test]
    fn format_may_round_a_setpoint_by_five_percent() {
        for (write, scale, wanted, sent) in [
            ("CURR {value:.3}", 1.0, 0.0004, Some(0.0)),
            ("CURR {value:.3}", 1.0, -0.0014, Some(-0.001)),
            ("CURR {value:.0}", 0.5, 0.7, Some(0.5)),
            ("CURR {value:.3}", 1.0, 0.0104, None),
            ("CURR {value:.3}", 1.0, 0.001, None),
            ("CURR {value:.3}", 1.0, 0.0, None),
            ("CURR {value:.3}", 1.0, 0.1 + 0.2 - 0.3, None),
            ("CURR {value:.3}", 1.0, 1e-12, Some(0.0)),
            ("CURR {value:.3}", 0.001, 0.0004, None),
            ("CURR {value:.3e}", 1.0, 0.0004, None),
            ("CURR {value}", 1.0, 0.0004, None),
        ] {
            let source = LineSource {
                write: Some(write.into()),
                ..LineSource::default()
            }
            .into();
            let spec = TagSpec {
                source,
                scale,
                ..tag(ValueType::F64)
            };
            assert_eq!(
                spec.distorted_by_format(&Value::F64(wanted)),
                sent,
                "{write} with {wanted}"
            );
        }
    }

    #[test]
    fn tolerance_follows_the_setpoint() {
        let name = Name::new("level").expect("a name");
        let tolerance = |spec: &TagSpec, setpoint| {
            spec.verification(&name, &Value::F64(setpoint))
                .expect("readable")
                .tolerance
        };
        let verify = Some(Verify {
            readback: name.clone(),
            tolerance: 0.5,
            relative: 0.25,
            timeout: Duration::from_secs(1),
        });
        let spec = TagSpec {
            verify,
            ..tag(ValueType::F64)
        };
        assert_eq!(
            [0.0, 4.0, -400.0].map(|setpoint| tolerance(&spec, setpoint)),
            [0.5, 1.0, 100.0]
        );
        let celsius = TagSpec {
            offset: -273.15,
            ..tag(ValueType::F32)
        };
        assert!((f64::from(273.15_f32) - 273.15).abs() <= tolerance(&celsius, 0.0));
    }

    #[test]
    fn safe_value_is_compared_in_the_tag_type() {
        let safe = TagSpec {
            safe: Some(Value::F64(5.0)),
            ..tag(ValueType::U16)
        };
        assert!(safe.is_safe(&Value::U64(5)));
        assert!(!safe.is_safe(&Value::U64(6)));
        assert!(
            !tag(ValueType::U16).is_safe(&Value::U64(0)),
            "a tag without a safe value has none"
        );
    }

    #[test]
    fn limits_and_scale_are_in_the_tags_unit() {
        let limits = Limits {
            min: 5.0,
            max: 40.0,
        };
        let limited = TagSpec {
            limits: Some(limits),
            scale: 0.1,
            ..tag(ValueType::I16)
        };
        assert_eq!(limited.accept(&Value::F64(40.0)), Ok(Value::F64(40.0)));
        assert_eq!(
            limited.accept(&Value::F64(40.1)),
            Err(TagValueError::OutOfLimits { limits })
        );
        let negative = TagSpec {
            scale: -1.0,
            ..tag(ValueType::U16)
        };
        assert!(negative.accept(&Value::F64(-5.0)).is_ok());
        assert!(negative.accept(&Value::F64(5.0)).is_err());
    }
}
