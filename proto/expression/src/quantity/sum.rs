//! Converts the terms of a sum to one unit, and decides which of its temperatures are differences.

use super::{Converter, Quantity, chain_of, converted};
use crate::check::mismatch_at;
use crate::convert::Weight;
use crate::error::ExpressionError;
use crate::node::{NodeKind, Operator};
use crate::unit::Unit;

/// How far the gain of a calibration is from 1 at most. Sensors are off by a few percent, and the
/// share 3/4 in a mean is outside.
const GAIN_ERROR_MAX: f64 = 0.2;

type Term = (Operator, Quantity);

/// Returns whether a weight is that of one temperature, which may be calibrated.
pub(super) fn is_near_one(weight: f64) -> bool {
    (weight - 1.0).abs() <= GAIN_ERROR_MAX
}

fn sign(operator: Operator) -> f64 {
    if operator == Operator::Subtract {
        -1.0
    } else {
        1.0
    }
}

fn is_in_kelvin(term: &Quantity) -> bool {
    term.unit().kelvins().is_some() && !term.unit().has_offset()
}

fn total<'a>(terms: impl Iterator<Item = &'a Term>) -> Weight {
    terms.fold(Weight::NoTemperature, |sum, (operator, term)| {
        sum.plus(term.weight.times(Some(sign(*operator))))
    })
}

/// Returns whether the terms in kelvin must be differences, as in `t + margin`. That holds if the
/// other terms are one temperature, and the sum would otherwise be neither a temperature nor a
/// difference.
fn has_margins(terms: &[Term]) -> bool {
    let Some(others) = total(terms.iter().filter(|(_, term)| !is_in_kelvin(term))).known() else {
        return false;
    };

    let in_kelvin = terms.iter().filter(|(_, term)| is_in_kelvin(term));
    let kelvin: f64 = in_kelvin
        .map(|(operator, term)| sign(*operator) * term.weight.known().unwrap_or(1.0))
        .sum();

    is_near_one(others)
        && kelvin != 0.0
        && !is_near_one(-kelvin)
        && Weight::Known(others + kelvin).known() != Some(1.0)
}

/// Returns the weight of a sum. Temperatures that almost cancel, as in `1.02 * a - b`, are a
/// difference.
fn sum_weight(terms: &[Term]) -> Weight {
    let largest = terms
        .iter()
        .filter_map(|(_, term)| term.weight.known())
        .map(f64::abs)
        .fold(0.0, f64::max);

    let sum = total(terms.iter());
    match sum.known() {
        Some(weight)
            if weight == 0.0
                || (weight.fract() != 0.0 && weight.abs() <= GAIN_ERROR_MAX * largest) =>
        {
            Weight::Known(0.0)
        }
        _ => sum,
    }
}

impl Converter<'_> {
    pub(super) fn sum(
        &mut self,
        terms: Vec<Term>,
        is_scaled: bool,
    ) -> Result<(NodeKind, Weight), ExpressionError> {
        let has_margins = self.is_formula && !is_scaled && has_margins(&terms);
        let is_margin = |term: &Quantity| has_margins && is_in_kelvin(term);

        let first_unit = terms
            .iter()
            .filter(|(_, term)| !is_margin(term))
            .map(|(_, term)| term.unit())
            .find(|unit| !unit.is_any());
        let target = first_unit.unwrap_or(Unit::ANY);

        let weight = if has_margins {
            Weight::Known(1.0)
        } else {
            sum_weight(&terms)
        };

        // The coefficients of a mean add up to a whole number. Those of calibrations do not.
        let is_calibrated = total(terms.iter())
            .known()
            .is_some_and(|total| total.fract() != 0.0);

        let kelvin_weight = total(terms.iter().filter(|(_, term)| is_in_kelvin(term))).known();
        if !has_margins
            && kelvin_weight.is_some_and(|weight| weight != 0.0)
            && terms.iter().any(|(_, term)| term.unit().has_offset())
        {
            self.observations.mixes_temperatures = true;
            self.observations.subtracts_mixed |= terms
                .iter()
                .any(|(operator, term)| sign(*operator) < 0.0 && term.weight.known() > Some(0.0));
        }

        let mut nodes = Vec::new();
        for (operator, term) in terms {
            let unit = term.unit();
            self.observations
                .summands
                .extend(term.constant().map(|constant| (constant, target.clone())));

            // The checker refuses a condition whose sum mixes the zeros of two temperature units.
            let is_left_to_checker = !self.is_formula && (unit.has_offset() || target.has_offset());
            if unit.is_any() || is_left_to_checker {
                nodes.push((operator, term.node));
                continue;
            }

            let term_weight = match term.weight.known() {
                _ if is_margin(&term) => Some(0.0),
                Some(gain) if is_calibrated && is_near_one(gain.abs()) => Some(gain.signum()),
                other => other,
            };
            let conversion = unit
                .si_conversion_to(&target, term_weight)
                .map_err(mismatch_at(term.node.offset))?;
            self.observations.conversions.push(conversion);

            let is_difference =
                term_weight.map_or(unit != unit.with_difference(false), |weight| weight == 0.0);
            nodes.push((
                operator,
                converted(term.node, conversion, target.with_difference(is_difference)),
            ));
        }

        Ok((chain_of(nodes), weight))
    }
}
