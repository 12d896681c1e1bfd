//! Converts values, qualities and samples.

use super::{ConvertError, required, unknown_number};
use crate::{map_enum, v1};
use labkeeper_model::{BadReason, Quality, Sample, Timestamp, UncertainReason, Value};

impl From<&Value> for v1::Value {
    fn from(value: &Value) -> Self {
        use v1::value::Kind;
        let kind = match value {
            Value::Bool(v) => Kind::Boolean(*v),
            Value::I64(v) => Kind::Integer(*v),
            Value::U64(v) => Kind::Unsigned(*v),
            Value::F64(v) => Kind::Number(*v),
            Value::Text(v) => Kind::Text(v.clone()),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<v1::Value> for Value {
    type Error = ConvertError;
    fn try_from(value: v1::Value) -> Result<Self, ConvertError> {
        use v1::value::Kind;
        Ok(match required("value", value.kind)? {
            Kind::Boolean(v) => Self::Bool(v),
            Kind::Integer(v) => Self::I64(v),
            Kind::Unsigned(v) => Self::U64(v),
            Kind::Number(v) => Self::F64(v),
            Kind::Text(v) => Self::Text(v),
        })
    }
}

/// Converts an optional value. A message without a kind also counts as absent, because canonical
/// JSON encodes it that way.
pub fn value_opt(value: Option<v1::Value>) -> Result<Option<Value>, ConvertError> {
    value
        .filter(|v| v.kind.is_some())
        .map(Value::try_from)
        .transpose()
}

map_enum! {
    impl Quality => v1::Quality {
        Good => Good,
        Uncertain(UncertainReason::Stale) => UncertainStale,
        Uncertain(UncertainReason::OutOfRange) => UncertainOutOfRange,
        Uncertain(UncertainReason::Source) => UncertainSource,
        Bad(BadReason::NotYetRead) => BadNotYetRead,
        Bad(BadReason::CommFailure) => BadCommFailure,
        Bad(BadReason::Timeout) => BadTimeout,
        Bad(BadReason::Protocol) => BadProtocol,
        Bad(BadReason::DeviceError) => BadDeviceError,
        Bad(BadReason::Configuration) => BadConfiguration,
        Bad(BadReason::NotOwned) => BadNotOwned,
        Bad(BadReason::OwnerUnreachable) => BadOwnerUnreachable,
        Bad(BadReason::Quarantined) => BadQuarantined,
        Bad(BadReason::NoValue) => BadNoValue,
        Bad(BadReason::OverRange) => BadOverRange,
        Bad(BadReason::UnderRange) => BadUnderRange,
    }
    Unspecified => Err(ConvertError::new("quality", "is missing"))
}

impl v1::Sample {
    /// Returns `refined_quality` if it is set and known, and otherwise `quality`.
    pub fn exact_quality(&self) -> v1::Quality {
        match self.refined_quality() {
            v1::Quality::Unspecified => self.quality(),
            refined => refined,
        }
    }
}

impl From<&Sample> for v1::Sample {
    fn from(sample: &Sample) -> Self {
        let (quality, refined_quality) = match v1::Quality::from(sample.quality) {
            // The CLI of versions up to 0.4 refuses a whole response with a quality that it does
            // not know. So these two go into a field that it ignores.
            bound @ (v1::Quality::BadOverRange | v1::Quality::BadUnderRange) => {
                (v1::Quality::BadNoValue, bound)
            }
            other => (other, v1::Quality::Unspecified),
        };

        Self {
            time_unix_ns: sample.time.0,
            value: sample.value.as_ref().map(Into::into),
            quality: quality.into(),
            refined_quality: refined_quality.into(),
        }
    }
}

impl TryFrom<v1::Sample> for Sample {
    type Error = ConvertError;
    fn try_from(sample: v1::Sample) -> Result<Self, ConvertError> {
        // The generated getter would turn an unknown number into `Unspecified`, and the error would
        // then call the quality missing.
        if v1::Quality::try_from(sample.quality).is_err() {
            return Err(unknown_number("quality", sample.quality));
        }

        let quality = sample.exact_quality();
        Ok(Self {
            time: Timestamp(sample.time_unix_ns),
            value: value_opt(sample.value)?,
            quality: quality.try_into()?,
        })
    }
}
