//! Recognizes a verification that may have failed only because an instrument rounds its response.

use super::{TagSpec, ValueType};

/// The most decimals that are tried. With more, the default tolerance covers usual setpoints.
const DECIMALS_MAX: i32 = 9;

/// Returns whether `response_decimals` would make the reading `actual` verify `wanted`.
pub fn is_rounded_readback(tag: &TagSpec, wanted: f64, actual: f64) -> bool {
    let is_float = matches!(tag.value_type, ValueType::F32 | ValueType::F64);
    let lacks_key = tag
        .source
        .line()
        .is_some_and(|source| source.response_decimals.is_none());
    if !is_float || !lacks_key || tag.verify.is_some() || wanted == actual {
        return false;
    }

    let [wanted, actual] = [wanted, actual].map(|value| (value - tag.offset) / tag.scale);
    (0..=DECIMALS_MAX).any(|decimals| {
        let steps_per_unit = 10_f64.powi(decimals);
        let rounded_steps = (wanted * steps_per_unit).round();

        // Zero is also the reading of an instrument that has ignored the write.
        rounded_steps != 0.0 && (rounded_steps - actual * steps_per_unit).abs() < 1e-6
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::site::LineSource;

    #[test]
    fn only_the_rounded_setpoint_gets_the_remedy() {
        let tag = TagSpec {
            source: LineSource::default().into(),
            value_type: ValueType::F64,
            ..TagSpec::default()
        };

        assert!(is_rounded_readback(&tag, 0.376, 0.38));
        for actual in [0.37, 10.0, 0.0, 0.376] {
            assert!(!is_rounded_readback(&tag, 0.376, actual), "{actual}");
        }
    }
}
