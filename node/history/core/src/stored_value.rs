//! A value as the history stores it: a number, or text if an f64 cannot represent it, plus a
//! quality byte.

use labkeeper_model::{Quality, Value};
use labkeeper_proto::v1;

/// An f64 cannot represent every integer above this.
const EXACT_INTEGER_MAX: u64 = 1 << 53;
const NO_VALUE: u8 = 64;
const IN_TEXT: u8 = 128;

/// The quality code of a value, plus flags for "no value" and "stored as text". The encoding is
/// stable, because it is stored on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QualityByte(pub u8);

impl QualityByte {
    const GOOD: Self = Self(v1::Quality::Good as u8);
    /// The quality of a rollup that is only an estimate.
    pub(crate) const ESTIMATE: Self = Self(v1::Quality::UncertainSource as u8);

    /// Returns the byte for a numeric value with the given wire quality code.
    pub const fn for_number(quality_code: u8) -> Self {
        Self(quality_code & (NO_VALUE - 1))
    }

    /// Returns the byte for a sample that has this quality, but no value.
    pub(crate) const fn without_value(self) -> Self {
        Self(self.quality_code() | NO_VALUE)
    }

    /// Returns the quality code as it is sent on the wire.
    pub const fn quality_code(self) -> u8 {
        self.0 & (NO_VALUE - 1)
    }

    /// Returns the quality. An unknown code, written by a later version, is treated as bad.
    pub fn quality(self) -> Quality {
        let known = v1::Quality::try_from(i32::from(self.quality_code()))
            .ok()
            .and_then(|quality| quality.try_into().ok());
        known.unwrap_or(Quality::Bad(labkeeper_model::BadReason::Protocol))
    }

    /// Returns whether the quality is bad.
    pub fn is_bad(self) -> bool {
        // A long query checks every sample, and most are good.
        self != Self::GOOD && matches!(self.quality(), Quality::Bad(_))
    }

    /// Returns the worse of two qualities.
    pub(crate) fn worse(self, other: Self) -> Self {
        // A long query compares every sample, and most are good.
        if other == Self::GOOD || other == self {
            return self;
        }

        // The codes alone give no order, because one uncertain code lies among the bad ones.
        let severity = |byte: Self| (byte.is_bad(), byte.quality_code());
        if severity(other) > severity(self) {
            other
        } else {
            self
        }
    }

    /// Returns whether the sample has no value.
    pub const fn is_empty(self) -> bool {
        self.0 & NO_VALUE != 0
    }

    /// Returns whether the value is stored as text.
    pub const fn is_text(self) -> bool {
        self.0 & IN_TEXT != 0
    }

    /// Returns whether the value is a number whose quality is not bad, so that it can be plotted
    /// and aggregated.
    pub fn is_usable_number(self) -> bool {
        !self.is_empty() && !self.is_text() && !self.is_bad()
    }
}

/// A value with its quality byte.
#[derive(Clone, Debug, PartialEq)]
pub struct StoredValue {
    /// The numeric value, or NaN if there is none.
    pub number: f64,
    pub quality_byte: QualityByte,
    /// The value as text, if an f64 cannot represent it.
    pub text: Option<String>,
}

impl StoredValue {
    /// Converts a value that was read from a device.
    #[expect(
        clippy::cast_precision_loss,
        reason = "integers beyond 2^53 are stored as text"
    )]
    pub fn new(value: Option<&Value>, quality: Quality) -> Self {
        let quality = u8::try_from(i32::from(v1::Quality::from(quality))).unwrap_or(0);
        let build = |number, flags, text| Self {
            number,
            quality_byte: QualityByte(quality | flags),
            text,
        };

        match value {
            None => build(f64::NAN, NO_VALUE, None),
            Some(Value::Bool(flag)) => build(f64::from(u8::from(*flag)), 0, None),
            Some(Value::I64(integer)) if integer.unsigned_abs() <= EXACT_INTEGER_MAX => {
                build(*integer as f64, 0, None)
            }
            Some(Value::U64(integer)) if *integer <= EXACT_INTEGER_MAX => {
                build(*integer as f64, 0, None)
            }
            Some(Value::F64(number)) => build(*number, 0, None),
            Some(Value::Text(text)) => build(f64::NAN, IN_TEXT, Some(text.clone())),
            Some(large) => build(f64::NAN, IN_TEXT, Some(large.to_string())),
        }
    }

    /// Returns the numeric value, if there is one.
    pub fn as_number(&self) -> Option<f64> {
        Some(self.number).filter(|number| {
            !self.quality_byte.is_empty() && !self.quality_byte.is_text() && !number.is_nan()
        })
    }

    /// Removes the value if the quality is bad. A bad reading carries the last good value, which a
    /// plot would show as a measurement.
    #[must_use]
    pub fn without_bad_value(self) -> Self {
        if self.quality_byte.is_bad() {
            Self::from_columns(None, None, self.quality_byte.quality_code())
        } else {
            self
        }
    }

    /// Builds a value from its stored columns and quality code.
    #[inline]
    pub fn from_columns(number: Option<f64>, text: Option<String>, quality_code: u8) -> Self {
        let flags = match (&number, &text) {
            (_, Some(_)) => IN_TEXT,
            (None, None) => NO_VALUE,
            (Some(_), None) => 0,
        };
        Self {
            number: number.unwrap_or(f64::NAN),
            quality_byte: QualityByte(quality_code & (NO_VALUE - 1) | flags),
            text,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::{BadReason, UncertainReason};

    #[test]
    fn number_is_stored_exactly_or_as_text() {
        let stored_form = |value: Value| {
            let StoredValue { number, text, .. } = StoredValue::new(Some(&value), Quality::Good);
            text.map_or_else(|| number.to_string(), |text| format!("{text:?}"))
        };
        let values = [
            Value::Bool(true),
            Value::I64(-7),
            Value::U64(1 << 53),
            Value::U64((1 << 53) + 1),
            Value::I64(i64::MIN),
        ];
        assert_eq!(
            values.map(stored_form),
            [
                "1",
                "-7",
                "9007199254740992",
                "\"9007199254740993\"",
                "\"-9223372036854775808\""
            ]
        );
        assert_eq!(stored_form(Value::Text("on".into())), "\"on\"");
    }

    #[test]
    fn only_a_bad_sample_loses_its_value() {
        let stored = |value: Value, quality| {
            let stored = StoredValue::new(Some(&value), quality).without_bad_value();
            (
                stored.as_number(),
                stored.text,
                stored.quality_byte.quality(),
            )
        };
        let bad = Quality::Bad(BadReason::Timeout);
        let stale = Quality::Uncertain(UncertainReason::Stale);
        assert_eq!(stored(Value::F64(42.0), bad), (None, None, bad));
        assert_eq!(stored(Value::Text("on".into()), bad), (None, None, bad));
        assert_eq!(stored(Value::F64(42.0), stale), (Some(42.0), None, stale));
        assert_eq!(
            stored(Value::Text("on".into()), Quality::Good),
            (None, Some("on".to_owned()), Quality::Good)
        );
    }

    #[test]
    fn quality_byte_encodes_quality_and_usability() {
        let bad = Quality::Bad(BadReason::Quarantined);
        let quality_byte = StoredValue::new(None, bad).quality_byte;
        assert_eq!(
            (
                quality_byte.quality(),
                quality_byte.is_empty(),
                quality_byte.is_usable_number()
            ),
            (bad, true, false)
        );
        let good = StoredValue::new(Some(&Value::F64(0.5)), Quality::Good).quality_byte;
        assert_eq!((good, good.is_usable_number()), (QualityByte(1), true));
        assert!(
            !StoredValue::new(Some(&Value::F64(0.5)), bad)
                .quality_byte
                .is_usable_number()
        );
        assert!(
            matches!(QualityByte(63).quality(), Quality::Bad(_)),
            "a code of a later version is bad"
        );
    }
}
