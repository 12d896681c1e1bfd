//! Applies the unit rules of feature level 4 by inserting conversions into a tree. The checker and
//! the evaluator then need only the simple rules of `unit.rs`.
//!
//! `convert.rs` explains the *weight* of a temperature. Here, a value with a positive weight is a
//! temperature, and any other value is a difference. A calibration such as `1.02 * t - 0.3` is thus
//! calculated in the unit of `t`, and its result is converted.

mod product;
mod sum;
mod warnings;

pub(crate) use warnings::{Observations, Warning};

use crate::check::{Scope, Type, check, expect_number, mismatch_at};
use crate::convert::{INSPECTED_MAX, Weight};
use crate::error::ExpressionError;
use crate::formula::Window;
use crate::node::{Function, Node, NodeKind, Operator};
use crate::parse::{FunctionSet, Rules, parse_with};
use crate::resolve::inline;
use crate::site::CHAIN_MAX;
use crate::unit::{Conversion, Unit};
use labkeeper_model::{TagPath, msg};
use std::collections::BTreeMap;

/// A subexpression that has its conversions.
pub(crate) struct Quantity {
    pub(crate) node: Node,
    /// `None` if it is not a number.
    unit: Option<Unit>,
    weight: Weight,
}

impl Quantity {
    fn unit(&self) -> Unit {
        self.unit.clone().unwrap_or(Unit::ANY)
    }

    /// Returns the value of a constant without a unit.
    fn constant(&self) -> Option<f64> {
        let (sign, node) = if let NodeKind::Negate(inner) = &self.node.kind {
            (-1.0, &**inner)
        } else {
            (1.0, &self.node)
        };

        match &node.kind {
            NodeKind::Number(number, unit) if unit.is_any() => Some(sign * number),
            _ => None,
        }
    }
}

fn converted(node: Node, conversion: Conversion, unit: Unit) -> Node {
    Node {
        offset: node.offset,
        kind: NodeKind::Convert(Box::new(node), conversion, unit),
    }
}

/// Returns 1 for a temperature, 0 for a difference, and `None` if the value may be either.
fn offset_weight(weight: Weight) -> Option<f64> {
    weight
        .known()
        .map(|weight| if weight > 0.0 { 1.0 } else { 0.0 })
}

/// Returns the weight of alternatives, of which one becomes the result. Constants take the weight
/// of the others.
fn common_weight(alternatives: &[Quantity]) -> Weight {
    let known: Vec<f64> = alternatives
        .iter()
        .filter_map(|alternative| alternative.weight.known())
        .collect();

    match known.first() {
        Some(first) if known.iter().all(|weight| weight == first) => Weight::Known(*first),
        Some(_) if known.iter().all(|weight| *weight > 0.0) => Weight::Known(1.0),
        _ if alternatives
            .iter()
            .all(|alternative| alternative.weight == Weight::NoTemperature) =>
        {
            Weight::NoTemperature
        }
        _ => Weight::Unknown,
    }
}

/// Inserts the conversions of one expression.
pub(crate) struct Converter<'a> {
    scope: &'a dyn Scope,
    /// Whether the expression belongs to a computed tag. Only then may a sum mix degrees with
    /// another unit.
    is_formula: bool,
    /// The weights of the computed temperatures that the expression reads.
    input_weights: BTreeMap<TagPath, Weight>,
    pub(crate) observations: Observations,
}

impl<'a> Converter<'a> {
    pub(crate) fn new(scope: &'a dyn Scope) -> Self {
        Self {
            scope,
            is_formula: true,
            input_weights: BTreeMap::new(),
            observations: Observations::default(),
        }
    }

    /// Inlines the named conditions of a parsed tree, inserts its conversions and checks its types.
    pub(crate) fn resolve(&mut self, root: &Node) -> Result<Quantity, ExpressionError> {
        let root = inline(root, self.scope, Rules::Level4)?;

        self.weigh_inputs(&root, 0);
        // Weighing has converted the inputs' own formulas. Their constants must not cause a warning
        // about this one.
        self.observations = Observations {
            reads_mixed: self.observations.subtracts_mixed,
            ..Observations::default()
        };

        self.is_formula = self.scope.functions() == FunctionSet::All;
        self.quantity(&root, false)
    }

    /// Returns the weight with which a formula's result is converted to the unit of its tag.
    pub(crate) fn result_weight(&mut self, result: &Quantity, target: &Unit) -> Option<f64> {
        self.observations
            .result(&result.unit(), result.weight, target);
        offset_weight(result.weight)
    }

    /// Finds out which computed inputs are temperatures, and which are differences.
    fn weigh_inputs(&mut self, root: &Node, depth: usize) {
        let scope = self.scope;
        for tag in root.tags() {
            let Some(text) = scope.formula(&tag) else {
                continue;
            };

            let is_temperature =
                matches!(scope.tag(&tag), Some(Type::Number(unit)) if unit.kelvins().is_some());
            if !is_temperature
                || depth >= CHAIN_MAX
                || self.input_weights.len() >= INSPECTED_MAX
                || self.input_weights.contains_key(&tag)
            {
                continue;
            }

            // The tag is entered before the recursion, so that a cycle of computed tags ends here.
            self.input_weights.insert(tag.clone(), Weight::Unknown);
            let parsed = parse_with(text, FunctionSet::All, Rules::Level4);
            let Ok(formula) = parsed.and_then(|formula| inline(&formula, scope, Rules::Level4))
            else {
                continue;
            };

            self.weigh_inputs(&formula, depth + 1);
            let weight = match self.quantity(&formula, false).map(|result| result.weight) {
                // A plain number in a tag with a temperature unit is a temperature.
                Ok(Weight::NoTemperature) => Some(1.0),
                Ok(weight) => offset_weight(weight),
                Err(_) => None,
            };

            self.input_weights
                .insert(tag, weight.map_or(Weight::Unknown, Weight::Known));
        }
    }

    /// `is_scaled` says that the node is part of a product, as the sum in `(a + b) / 2` is.
    fn quantity(&mut self, node: &Node, is_scaled: bool) -> Result<Quantity, ExpressionError> {
        let converted = match &node.kind {
            NodeKind::Tag(tag) => self.input(node, tag),
            NodeKind::Window(Window { statistic, tag, .. }) if !statistic.is_rate() => {
                self.input(node, tag)
            }
            NodeKind::Chain(first, rest) => self.chain(first, rest, is_scaled),
            NodeKind::Call(function, arguments) => self
                .all(arguments)
                .and_then(|arguments| self.call(node.offset, *function, arguments)),
            NodeKind::Negate(inner) => self.quantity(inner, is_scaled).map(|inner| {
                (
                    NodeKind::Negate(Box::new(inner.node)),
                    inner.weight.times(Some(-1.0)),
                )
            }),
            NodeKind::Table(x, table) => self
                .quantity(x, false)
                .and_then(|x| Self::number_in(x, &table.x_unit))
                .map(|x| {
                    (
                        NodeKind::Table(Box::new(x), table.clone()),
                        Weight::Known(1.0),
                    )
                }),
            _ => self.logic(node).map(|kind| (kind, Weight::Unknown)),
        };

        converted.and_then(|(kind, weight)| {
            self.checked(
                Node {
                    offset: node.offset,
                    kind,
                },
                weight,
            )
        })
    }

    fn checked(&self, node: Node, weight: Weight) -> Result<Quantity, ExpressionError> {
        let unit = if let Type::Number(unit) = check(&node, self.scope)? {
            Some(unit)
        } else {
            None
        };

        let is_temperature = unit.as_ref().is_some_and(|unit| unit.kelvins().is_some());
        Ok(Quantity {
            node,
            unit,
            weight: if is_temperature {
                weight
            } else {
                Weight::NoTemperature
            },
        })
    }

    fn all(&mut self, nodes: &[Node]) -> Result<Vec<Quantity>, ExpressionError> {
        let mut quantities = Vec::with_capacity(nodes.len());
        for node in nodes {
            quantities.push(self.quantity(node, false)?);
        }
        Ok(quantities)
    }

    /// Converts the operands of a logical operator or a comparison. Any other node stays as it is.
    fn logic(&mut self, node: &Node) -> Result<NodeKind, ExpressionError> {
        let nodes = |operands: Vec<Quantity>| {
            operands
                .into_iter()
                .map(|operand| operand.node)
                .collect::<Vec<Node>>()
        };
        match &node.kind {
            NodeKind::Named(name, inner) => self
                .quantity(inner, false)
                .map(|inner| NodeKind::Named(name.clone(), Box::new(inner.node)))
                .map_err(|error| {
                    ExpressionError::new(
                        node.offset,
                        msg!(in_condition, name, error.message),
                        error.remedy,
                    )
                }),
            NodeKind::Not(inner) => self
                .quantity(inner, false)
                .map(|inner| NodeKind::Not(Box::new(inner.node))),
            NodeKind::All(operands) => self.all(operands).map(nodes).map(NodeKind::All),
            NodeKind::Any(operands) => self.all(operands).map(nodes).map(NodeKind::Any),
            NodeKind::Compare(left, comparison, right) => {
                self.quantity(left, false).and_then(|left| {
                    let right =
                        Self::comparable(self.quantity(right, false)?, &left.unit(), left.weight);
                    Ok(NodeKind::Compare(
                        Box::new(left.node),
                        *comparison,
                        Box::new(right),
                    ))
                })
            }
            other => Ok(other.clone()),
        }
    }

    fn input(&self, node: &Node, tag: &TagPath) -> Result<(NodeKind, Weight), ExpressionError> {
        let default = if self.scope.formula(tag).is_some() {
            Weight::Unknown
        } else {
            Weight::Known(1.0)
        };
        let weight = self.input_weights.get(tag).copied().unwrap_or(default);

        Ok(match check(node, self.scope)? {
            Type::Number(unit) if unit.is_temperature() && weight != Weight::Known(1.0) => (
                converted(
                    node.clone(),
                    Conversion::IDENTITY,
                    unit.with_difference(true),
                )
                .kind,
                weight,
            ),
            _ => (node.kind.clone(), weight),
        })
    }

    fn chain(
        &mut self,
        first: &Node,
        rest: &[(Operator, Node)],
        is_scaled: bool,
    ) -> Result<(NodeKind, Weight), ExpressionError> {
        let is_sum = matches!(rest.first(), Some((Operator::Add | Operator::Subtract, _)));
        let leading = if is_sum {
            Operator::Add
        } else {
            Operator::Multiply
        };

        let mut operands = Vec::new();
        for (operator, node) in [(leading, first)]
            .into_iter()
            .chain(rest.iter().map(|(operator, node)| (*operator, node)))
        {
            let operand = self.quantity(node, is_scaled || !is_sum)?;
            // Only a number has a unit, and the checker has the error for any other operand.
            if operand.unit.is_none() {
                expect_number(&operand.node, self.scope)?;
            }
            operands.push((operator, operand));
        }

        if is_sum {
            self.sum(operands, is_scaled)
        } else {
            self.product(first.offset, operands)
        }
    }

    fn call(
        &mut self,
        offset: usize,
        function: Function,
        arguments: Vec<Quantity>,
    ) -> Result<(NodeKind, Weight), ExpressionError> {
        let weight = common_weight(&arguments);
        let first_with_unit = arguments.iter().find(|argument| !argument.unit().is_any());
        let (unit, first_weight) =
            first_with_unit.map_or((Unit::ANY, weight), |first| (first.unit(), first.weight));
        let last_unit = arguments.last().map_or(Unit::ANY, Quantity::unit);

        if matches!(function, Function::Number)
            && first_weight.known() == Some(0.0)
            && last_unit.has_offset()
        {
            self.observations.has_difference_in_degrees = true;
        }

        let mut nodes = Vec::new();
        for (index, argument) in arguments.into_iter().enumerate() {
            nodes.push(match function {
                Function::Integral => {
                    let remedy = msg!(move_integral_to_own_tag);
                    return Err(ExpressionError::new(
                        offset,
                        msg!(integral_not_whole_expression),
                        remedy,
                    ));
                }
                Function::Number => {
                    return Ok((
                        Self::number_in(argument, &last_unit)?.kind,
                        Weight::NoTemperature,
                    ));
                }
                Function::If if index > 0 && argument.unit.is_some() => converted(
                    Self::number_in(Quantity { weight, ..argument }, &unit)?,
                    Conversion::IDENTITY,
                    unit.clone(),
                ),
                Function::Min | Function::Max | Function::Between => {
                    Self::comparable(argument, &unit, first_weight)
                }
                Function::Sin | Function::Cos | Function::Tan => {
                    Self::number_in(argument, &Unit::new("rad"))?
                }
                Function::Atan2 => Self::number_in(argument, &unit)?,
                Function::Round | Function::Floor | Function::Ceil if index == 0 => {
                    Self::number_in(argument, &unit)?
                }
                _ => argument.node,
            });
        }

        let call = Node {
            offset,
            kind: NodeKind::Call(function, nodes),
        };

        Ok(match function {
            Function::Abs => (call.kind, weight.times(None)),
            Function::Round | Function::Floor | Function::Ceil => {
                self.observations.rounded_in.push(unit.clone());
                (converted(call, Conversion::IDENTITY, unit).kind, weight)
            }
            Function::Asin | Function::Acos | Function::Atan | Function::Atan2 => (
                converted(call, Conversion::IDENTITY, Unit::new("rad")).kind,
                weight,
            ),
            _ => (call.kind, weight),
        })
    }

    /// Converts a value to `target`, and removes the unit.
    fn number_in(value: Quantity, target: &Unit) -> Result<Node, ExpressionError> {
        let conversion = value
            .unit()
            .si_conversion_to(target, offset_weight(value.weight))
            .map_err(mismatch_at(value.node.offset))?;
        Ok(converted(value.node, conversion, Unit::ANY))
    }

    /// Converts a value for a comparison with one in `target`. If that is impossible, the checker
    /// decides about the unchanged value.
    fn comparable(value: Quantity, target: &Unit, target_weight: Weight) -> Node {
        let unit = value.unit();
        let weight = offset_weight(value.weight)
            .filter(|weight| Some(*weight) == offset_weight(target_weight));

        if weight.is_none() && target.conversion_from(&unit).is_ok() {
            return value.node;
        }

        match unit.si_conversion_to(target, weight) {
            Ok(conversion) => converted(value.node, conversion, target.clone()),
            Err(_) => value.node,
        }
    }
}

/// Builds a chain. The operator of the first operand is ignored.
fn chain_of(operands: Vec<(Operator, Node)>) -> NodeKind {
    let mut operands = operands.into_iter();
    let Some((_, first)) = operands.next() else {
        return NodeKind::Number(0.0, Unit::ANY);
    };
    NodeKind::Chain(Box::new(first), operands.collect())
}
