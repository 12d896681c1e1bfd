//! Converts between a device's raw number and the value in a tag's unit, for all drivers: value =
//! raw x scale + offset.
//!
//! - Without scale and offset, integers stay exact 64-bit integers. With them, every number becomes
//!   a float.
//! - A scale of 1/n (0.1, 0.01, 0.25) is applied by dividing by n. Raw 3 with scale 0.1 therefore
//!   reads 0.3, not 0.30000000000000004.

use labkeeper_model::Value;
use labkeeper_model::site::TagSpec;

/// A non-zero scale factor and an offset.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Scale {
    factor: f64,
    /// The integer n, if the factor is exactly 1/n.
    divisor: Option<f64>,
    offset: f64,
}

impl Scale {
    /// Creates the conversion value = raw x `factor` + `offset`.
    pub const fn new(factor: f64, offset: f64) -> Self {
        // Round to the nearest integer. An `f64` represents every integer up to 2^53 exactly.
        let n = ((1.0 / factor.abs() + 0.5) as u64 as f64).copysign(factor);
        let is_exact = n.abs() >= 2.0 && n.abs() <= 9_007_199_254_740_992.0 && 1.0 / n == factor;
        Self {
            factor,
            divisor: if is_exact { Some(n) } else { None },
            offset,
        }
    }

    /// Returns the scale of a tag.
    pub const fn of(tag: &TagSpec) -> Self {
        Self::new(tag.scale, tag.offset)
    }

    /// Returns whether the conversion leaves values unchanged.
    pub const fn is_identity(&self) -> bool {
        self.factor == 1.0 && self.offset == 0.0
    }

    /// Converts a raw value to the tag's unit. Returns `None` if the result is not finite. Booleans
    /// and strings are unchanged.
    pub fn apply(&self, raw: Value) -> Option<Value> {
        let Some(number) = raw.as_f64() else {
            return Some(raw);
        };
        if self.is_identity() {
            return number.is_finite().then_some(raw);
        }
        Some(self.value(number))
            .filter(|value| value.is_finite())
            .map(Value::F64)
    }

    /// Converts a raw number to the tag's unit.
    pub fn value(&self, raw: f64) -> f64 {
        self.divisor.map_or(raw * self.factor, |n| raw / n) + self.offset
    }

    /// Converts a value in the tag's unit to the raw number, without rounding.
    pub fn raw(&self, value: f64) -> f64 {
        let value = value - self.offset;
        self.divisor.map_or(value / self.factor, |n| value * n)
    }
}
