//! Converts the numbers of one tag from its old configuration to its new one.
//!
//! There are two ways to convert: by the units, and by the raw number in the device. They differ if
//! an edit corrects a wrong scale or unit, or follows a change of the device. The configuration
//! does not say which of them is meant, so a setpoint stays valid only if both agree.

use labkeeper_expression::Unit;
use labkeeper_model::site::{SiteSpec, TagSpec};
use labkeeper_model::{TagPath, Value};
use std::mem::discriminant;

/// The relative difference up to which two conversions agree. It is far above their rounding errors,
/// and far below the resolution of an `f32`.
const AGREEMENT: f64 = 1e-9;

/// One tag before and after an edit.
pub(super) struct TagEdit<'a> {
    /// The new path.
    pub(super) path: TagPath,
    pub(super) old: &'a TagSpec,
    pub(super) new: &'a TagSpec,
    pub(super) is_renamed: bool,
    /// Whether it has another source or address, and may therefore be another output.
    pub(super) is_rewired: bool,
    /// The factor that converts former values to the new unit, if the tag's `was` key gives one.
    factor: Option<f64>,
}

impl<'a> TagEdit<'a> {
    /// Returns `None` if one of the configurations lacks the tag.
    pub(super) fn new(
        old_site: &'a SiteSpec,
        new_site: &'a SiteSpec,
        old_path: &TagPath,
        new_path: &TagPath,
        factor: Option<f64>,
    ) -> Option<Self> {
        let (old_device, old) = old_site.tag(old_path)?;
        let (new_device, new) = new_site.tag(new_path)?;

        Some(Self {
            path: new_path.clone(),
            old,
            new,
            is_renamed: old_path != new_path,
            is_rewired: old.source != new.source
                || old_device.address != new_device.address
                || old_device.unit_id != new_device.unit_id,
            factor,
        })
    }

    /// Returns whether the tag's stored records cannot stay as they are.
    pub(super) fn outdates_records(&self) -> bool {
        self.is_renamed || self.is_rescaled()
    }

    /// Returns whether the same value means something else after the edit.
    pub(super) fn is_rescaled(&self) -> bool {
        self.changes_scaling()
            || self.changes_unit()
            || self.changes_kind()
            || self.factor.is_some_and(|factor| factor != 1.0)
    }

    /// Returns the value that an unchanged device shows after the edit, if it showed `value` before.
    pub(super) fn reading(&self, value: &Value) -> Value {
        if !self.changes_scaling() {
            return value.clone();
        }
        let Some(number) = value.as_f64() else {
            return value.clone();
        };

        let raw = (number - self.old.offset) / self.old.scale;
        let scaled = raw * self.new.scale + self.new.offset;
        if !scaled.is_finite() {
            return value.clone();
        }

        // Only the exact safe value counts as safe.
        if let Some(safe) = self.new.safe_value()
            && safe.as_f64().is_some_and(|safe| self.agree(safe, scaled))
        {
            return safe;
        }

        // A limit or an integer type would refuse the rounding error in the last digits.
        Value::F64(format!("{scaled:.13e}").parse().unwrap_or(scaled))
    }

    /// Returns the setpoint with the same physical meaning; `None` if that is in doubt, or if the
    /// tag does not accept it.
    pub(super) fn setpoint(&self, value: &Value) -> Option<Value> {
        if self.is_rewired || self.changes_kind() || self.new.action.is_some() {
            return None;
        }

        // `reading` converts by the raw number, and `in_new_unit` by the units. Both must agree.
        let reading = self.reading(value);
        if self.old.value_type.is_number() {
            let quantity = self.in_new_unit(value.as_f64()?)?;
            if !self.agree(quantity, reading.as_f64()?) {
                return None;
            }
        }

        self.new.accept(&reading).ok()
    }

    /// Converts a number by the units. A configured factor takes precedence over them.
    fn in_new_unit(&self, number: f64) -> Option<f64> {
        if let Some(factor) = self.factor {
            return Some(number * factor);
        }
        if !self.changes_unit() {
            return Some(number);
        }
        Unit::new(&self.old.unit).convert_value(number, &Unit::new(&self.new.unit))
    }

    fn agree(&self, expected: f64, scaled: f64) -> bool {
        // A result near zero still has the rounding error of the offset.
        let magnitude = scaled.abs().max(self.new.offset.abs());
        (expected - scaled).abs() <= magnitude * AGREEMENT
    }

    fn changes_scaling(&self) -> bool {
        self.old.scale != self.new.scale || self.old.offset != self.new.offset
    }

    /// Adding or omitting a unit changes no meaning, and neither does another spelling.
    fn changes_unit(&self) -> bool {
        if self.old.unit == self.new.unit || self.old.unit.is_empty() || self.new.unit.is_empty() {
            return false;
        }
        Unit::new(&self.old.unit) != Unit::new(&self.new.unit)
    }

    /// Returns whether the type changes between a number, a boolean and a text.
    fn changes_kind(&self) -> bool {
        let are_numbers = self.old.value_type.is_number() && self.new.value_type.is_number();
        !are_numbers && discriminant(&self.old.value_type) != discriminant(&self.new.value_type)
    }
}
