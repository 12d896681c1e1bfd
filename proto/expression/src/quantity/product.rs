//! Finds the unit of a product. A product of two units is in the SI unit without a prefix:
//! millivolts times amperes gives watts.

use super::{Converter, Quantity, chain_of, converted};
use crate::check::mismatch_at;
use crate::convert::Weight;
use crate::error::ExpressionError;
use crate::node::{Node, NodeKind, Operator};
use crate::si::SiUnit;
use crate::unit::{Conversion, Mismatch, Unit};
use labkeeper_model::msg;

impl Converter<'_> {
    pub(super) fn product(
        &mut self,
        offset: usize,
        factors: Vec<(Operator, Quantity)>,
    ) -> Result<(NodeKind, Weight), ExpressionError> {
        let mut unit = Unit::ANY;
        let mut weight = Weight::NoTemperature;
        // The product of the constants so far, and whether there was no other factor.
        let mut coefficient = 1.0;
        let mut is_constant = true;
        let mut nodes = Vec::new();

        for (operator, factor) in factors {
            let right = factor.unit();
            let is_divisor = operator == Operator::Divide;
            let constant = factor.constant().map(|constant| {
                if is_divisor {
                    constant.recip()
                } else {
                    constant
                }
            });

            let simple = if is_divisor {
                unit.quotient_unit(&right)
            } else {
                unit.product_unit(&right)
                    .map(|unit| (unit, Conversion::IDENTITY))
            };
            let (next, conversion) = simple
                .or_else(|_| compound([(&unit, weight), (&right, factor.weight)], is_divisor))
                .map_err(mismatch_at(factor.node.offset))?;

            weight = match (weight, factor.weight) {
                _ if next.kelvins().is_none() => Weight::NoTemperature,
                // Watts times K/W is a difference, but the voltage of a sensor times K/V may be a
                // temperature.
                (Weight::NoTemperature, Weight::NoTemperature) => Weight::Unknown,
                (left, Weight::NoTemperature) => left.times(constant),
                (_, _) if is_divisor => Weight::Unknown,
                (_, right) => right.times(is_constant.then_some(coefficient)),
            };

            unit = next;
            coefficient *= constant.unwrap_or(1.0);
            is_constant &= constant.is_some();

            self.observations.factors.extend(constant);
            self.observations.conversions.push(conversion);
            self.observations.has_ratio |=
                unit.is_any() && constant.is_none() && (is_divisor || !right.is_any());

            nodes.push((operator, converted(factor.node, conversion, Unit::ANY)));
        }

        self.observations.factors.push(coefficient);
        Ok((
            converted(
                Node {
                    offset,
                    kind: chain_of(nodes),
                },
                Conversion::IDENTITY,
                unit,
            )
            .kind,
            weight,
        ))
    }
}

/// Returns the unit of a product or quotient of two units, and the conversion of the right operand
/// that puts the result in that unit.
fn compound(
    operands: [(&Unit, Weight); 2],
    is_divisor: bool,
) -> Result<(Unit, Conversion), Mismatch> {
    let [left, right] = operands.map(|(unit, weight)| {
        // A product with a temperature in degrees would depend on the zero of its scale.
        if unit.has_offset() && weight.known() != Some(0.0) {
            let message = msg!(product_with_temperature, unit);
            return Err((message, msg!(use_temperature_difference)));
        }
        SiUnit::of(unit).ok_or_else(|| (msg!(unit_cannot_be_multiplied, unit), msg!(remove_unit)))
    });

    let left = left?;
    let right = right?;

    let product = left.clone().times(&right, if is_divisor { -1 } else { 1 });
    // A percentage keeps the unit of the other operand.
    let (unit, unit_scale) = match (left.exponents.is_empty(), right.exponents.is_empty()) {
        (false, true) => (operands[0].0.clone(), left.scale),
        (true, false) if !is_divisor => (operands[1].0.clone(), right.scale),
        _ => (product.coherent_unit(), 1.0),
    };

    Ok((
        unit,
        if is_divisor {
            Conversion::ratio(unit_scale, product.scale)
        } else {
            Conversion::ratio(product.scale, unit_scale)
        },
    ))
}
