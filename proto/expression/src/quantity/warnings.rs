//! Finds formulas that follow the unit rules, but probably do not give the value that their author
//! means.

use super::offset_weight;
use super::sum::is_near_one;
use crate::convert::Weight;
use crate::si::SiUnit;
use crate::unit::{Conversion, Unit};

/// A message and a remedy.
pub(crate) type Warning = (String, String);

/// The factors between common prefixes and units of time. They may be one step of a conversion, as
/// 1000 is from joules to kWh.
const UNIT_FACTORS: [f64; 5] = [60.0, 1e3, 3_600.0, 1e6, 1e9];

/// The constants and the implicit conversions of one formula.
#[derive(Default)]
pub(crate) struct Observations {
    pub(super) conversions: Vec<Conversion>,
    /// The constant factors without a unit.
    pub(super) factors: Vec<f64>,
    /// The added constants without a unit, each with the unit of its sum.
    pub(super) summands: Vec<(f64, Unit)>,
    pub(super) rounded_in: Vec<Unit>,
    pub(super) has_ratio: bool,
    /// Whether a sum takes a value in kelvin as a temperature, beside one in degrees.
    pub(super) mixes_temperatures: bool,
    /// Whether such a sum subtracts a temperature.
    pub(super) subtracts_mixed: bool,
    /// Whether the formula of a computed input has such a subtraction.
    pub(super) reads_mixed: bool,
    /// Whether `number` converts a difference to degrees.
    pub(super) has_difference_in_degrees: bool,
    pub(crate) warning: Option<Warning>,
}

/// Compares two magnitudes within 1 %, which allows for rounded constants such as 273 and 0.75.
fn resembles(a: f64, b: f64) -> bool {
    ((a / b).abs() - 1.0).abs() < 0.01
}

impl Observations {
    /// Sets the warning for a result in `unit` that is converted to `target`.
    pub(super) fn result(&mut self, unit: &Unit, weight: Weight, target: &Unit) {
        let Ok(conversion) = unit.si_conversion_to(target, offset_weight(weight)) else {
            return;
        };

        self.conversions.push(conversion);
        self.warning = self
            .repeated_conversion()
            .or_else(|| self.unscaled_ratio(unit, target))
            .or_else(|| self.unclear_temperature(unit, weight, target))
            .or_else(|| self.step_before_conversion(unit, conversion, target));
    }

    fn repeated_conversion(&self) -> Option<Warning> {
        let is_repeated = |conversion: &Conversion| {
            let scale = conversion.factor();
            let is_scale = |factor: &f64| {
                UNIT_FACTORS
                    .iter()
                    .chain([&scale])
                    .any(|known| resembles(*factor, *known) || resembles(factor.recip(), *known))
            };
            let is_offset = |(summand, _): &(f64, Unit)| resembles(*summand, conversion.apply(0.0));

            (!resembles(scale, 1.0) && self.factors.iter().any(is_scale))
                || self.summands.iter().any(is_offset)
        };

        self.conversions.iter().any(is_repeated).then(|| {
            let message = "a constant looks like a unit conversion, but units are converted automatically, so it may be applied twice";
            (message.into(), "remove the constant, or calculate without units by using number(x, UNIT)".into())
        })
    }

    fn unscaled_ratio(&self, unit: &Unit, target: &Unit) -> Option<Warning> {
        if !self.has_ratio || !unit.is_any() {
            return None;
        }

        let whole = SiUnit::of(target)
            .filter(|target| target.exponents.is_empty() && target.scale < 1.0)?
            .scale
            .recip();

        let message =
            format!("a ratio is not converted to {target}, so one half is shown as 0.5 {target}");
        (!self.factors.iter().any(|factor| resembles(*factor, whole)))
            .then(|| (message, format!("multiply the ratio by {whole:.0}")))
    }

    fn unclear_temperature(&self, unit: &Unit, weight: Weight, target: &Unit) -> Option<Warning> {
        let is_multiple = weight
            .known()
            .is_some_and(|weight| weight != 0.0 && !is_near_one(weight));
        let is_plain_difference = weight.known() == Some(0.0) && !target.has_offset();

        if (self.mixes_temperatures && is_multiple)
            || (self.subtracts_mixed && !is_plain_difference)
        {
            let message =
                "a value in kelvin counts as a temperature in this sum, and not as a difference";
            return Some((
                message.into(),
                "write number(x, K) for a difference, or number(x, degC) for each temperature"
                    .into(),
            ));
        }

        let is_in_degrees =
            self.has_difference_in_degrees || (weight.known() == Some(0.0) && target.has_offset());
        if (self.reads_mixed || self.subtracts_mixed) && is_in_degrees {
            let message = "degrees minus kelvin is a difference of two temperatures, so it is converted to degrees without an offset";
            return Some((
                message.into(),
                "to subtract a margin, write number(x, K) in that subtraction".into(),
            ));
        }

        let meaning = if offset_weight(weight) == Some(1.0) {
            "one temperature"
        } else {
            "a difference"
        };
        (is_multiple && unit.kelvins()?.1 != target.kelvins()?.1).then(|| {
            let message = format!("a sum or multiple of temperatures is calculated in {unit}, and converted to {target} as {meaning}");
            (message, "choose the unit of the calculation with number(x, UNIT)".into())
        })
    }

    fn step_before_conversion(
        &self,
        unit: &Unit,
        conversion: Conversion,
        target: &Unit,
    ) -> Option<Warning> {
        let is_result_unit =
            |other: &Unit| other.with_difference(false) == unit.with_difference(false);
        let is_rescaled = !resembles(conversion.factor(), 1.0);

        let step = if is_rescaled && self.summands.iter().any(|(_, unit)| is_result_unit(unit)) {
            "a constant without a unit is added"
        } else if (is_rescaled || conversion.apply(0.0) != 0.0)
            && self.rounded_in.iter().any(is_result_unit)
        {
            "the value is rounded"
        } else {
            return None;
        };

        Some((
            format!("{step} in {unit}, before the conversion to {target}"),
            format!("convert first, with number(x, [{target}])"),
        ))
    }
}
