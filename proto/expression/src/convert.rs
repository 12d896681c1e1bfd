//! Inserts the unit conversions that depend on more than two operands: those of `number`, `if`,
//! `table` and sums of temperatures.
//!
//! Converting 5 degC to kelvin gives 278.15 for a temperature, but 5 for a temperature difference.
//! An expression's *weight* distinguishes the two cases. It is the sum of the coefficients of its
//! absolute temperatures: 1 for `a` and `(a + b) / 2`, and 0 for `a - b`. A conversion adds the
//! weight times the offset between the units. A constant such as `5 degC` can be either, so its
//! weight is unknown.
//!
//! These are the rules up to feature level 3. They decide which log entries are valid, so they must
//! not change. `quantity` has the current rules.

use crate::check::{Scope, Type, check, expect_number, mismatch_at};
use crate::error::ExpressionError;
use crate::formula::{Statistic, Window};
use crate::node::{Function, Node, NodeKind, Operator};
use crate::parse::{FunctionSet, Rules, parse_with};
use crate::site::CHAIN_MAX;
use crate::unit::{Conversion, Unit};
use labkeeper_model::TagPath;

/// The maximum number of computed tags that are inspected to find one weight. It bounds the cost of
/// validation to about a millisecond for each tag. Beyond it, the weight is unknown.
pub(crate) const INSPECTED_MAX: usize = 100;

/// Adds the conversions that a node needs. Its operands already have theirs.
pub(crate) fn insert(node: Node, scope: &dyn Scope) -> Result<Node, ExpressionError> {
    let offset = node.offset;
    let kind = match &node.kind {
        NodeKind::Tag(tag)
        | NodeKind::Window(Window {
            statistic: Statistic::Mean,
            tag,
            ..
        }) if scope.formula(tag).is_some() => match scope.tag(tag) {
            // A computed temperature may be a difference, which must not be converted with an
            // offset.
            Some(Type::Number(unit))
                if unit.is_temperature() && weight_of(&node, scope) != Some(1.0) =>
            {
                NodeKind::Convert(
                    Box::new(node.clone()),
                    Conversion::IDENTITY,
                    unit.with_difference(true),
                )
            }
            _ => return Ok(node),
        },
        NodeKind::Call(Function::Number, arguments) => {
            let [
                x,
                Node {
                    kind: NodeKind::Number(_, unit),
                    ..
                },
            ] = arguments.as_slice()
            else {
                return Ok(node);
            };

            converted(x, unit, weight_of(x, scope), Unit::ANY, scope)?.kind
        }
        NodeKind::Call(Function::If, arguments) => {
            let [condition, yes, no] = arguments.as_slice() else {
                return Ok(node);
            };

            let (Type::Number(first), Type::Number(second)) =
                (check(yes, scope)?, check(no, scope)?)
            else {
                return Ok(node);
            };

            let unit = if first.is_any() { second } else { first };
            let weight = weight_of(&node, scope);
            let branch = |branch: &Node| converted(branch, &unit, weight, unit.clone(), scope);
            NodeKind::Call(
                Function::If,
                vec![condition.clone(), branch(yes)?, branch(no)?],
            )
        }
        NodeKind::Table(x, table) => NodeKind::Table(
            Box::new(converted(
                x,
                &table.x_unit,
                weight_of(x, scope),
                Unit::ANY,
                scope,
            )?),
            table.clone(),
        ),
        NodeKind::Chain(first, rest) if scope.functions() == FunctionSet::All => {
            sum_in_one_unit(first, rest, scope)?
        }
        _ => return Ok(node),
    };

    Ok(Node { offset, kind })
}

/// Returns a node that converts `node` to `target`, and gives the result the unit `result`.
fn converted(
    node: &Node,
    target: &Unit,
    weight: Option<f64>,
    result: Unit,
    scope: &dyn Scope,
) -> Result<Node, ExpressionError> {
    let conversion = expect_number(node, scope)?
        .conversion_to(target, weight)
        .map_err(mismatch_at(node.offset))?;

    Ok(Node {
        offset: node.offset,
        kind: NodeKind::Convert(Box::new(node.clone()), conversion, result),
    })
}

/// Converts the temperatures of a sum to the unit of the first one. Other chains stay as they are.
fn sum_in_one_unit(
    first: &Node,
    rest: &[(Operator, Node)],
    scope: &dyn Scope,
) -> Result<NodeKind, ExpressionError> {
    let mut target = expect_number(first, scope)?;
    let mut operands = Vec::new();

    for (operator, operand) in rest {
        let unit = expect_number(operand, scope)?;
        let is_sum = matches!(operator, Operator::Add | Operator::Subtract);
        if is_sum && target.is_temperature() && unit.is_temperature() {
            let weight = weight_of(operand, scope);
            operands.push((
                *operator,
                converted(
                    operand,
                    &target,
                    weight,
                    target.with_difference(weight == Some(0.0)),
                    scope,
                )?,
            ));
        } else {
            operands.push((*operator, operand.clone()));
        }

        if target.is_any() {
            target = unit;
        }
    }

    Ok(NodeKind::Chain(Box::new(first.clone()), operands))
}

/// Returns the weight of a temperature, or `None` if it is unknown or the node is not a
/// temperature.
pub(crate) fn weight_of(node: &Node, scope: &dyn Scope) -> Option<f64> {
    let mut analysis = Analysis {
        scope,
        inspected: 0,
        depth: 0,
    };
    analysis.weight(node).known()
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Weight {
    NoTemperature,
    Known(f64),
    Unknown,
}

impl Weight {
    pub(crate) fn known(self) -> Option<f64> {
        match self {
            // Rounding makes the weight of `a * 0.1 + b * 0.2 + c * 0.7` exactly 1.
            Self::Known(weight) => Some((weight * 1e9).round() / 1e9),
            Self::Unknown | Self::NoTemperature => None,
        }
    }

    /// Returns the weight after a multiplication. `factor` is `None` if it is not a constant.
    pub(crate) fn times(self, factor: Option<f64>) -> Self {
        match (self, factor) {
            (Self::Known(weight), Some(factor)) => Self::Known(weight * factor),
            (Self::Known(weight), None) if weight != 0.0 => Self::Unknown,
            _ => self,
        }
    }

    pub(crate) fn plus(self, other: Self) -> Self {
        match (self, other) {
            (Self::Known(left), Self::Known(right)) => Self::Known(left + right),
            (Self::NoTemperature, weight) | (weight, Self::NoTemperature) => weight,
            _ => Self::Unknown,
        }
    }
}

struct Analysis<'a> {
    scope: &'a dyn Scope,
    inspected: usize,
    depth: usize,
}

impl Analysis<'_> {
    fn weight(&mut self, node: &Node) -> Weight {
        match &node.kind {
            NodeKind::Number(_, unit) if unit.is_temperature() => Weight::Unknown,
            NodeKind::Table(_, table) if table.y_unit.is_temperature() => Weight::Known(1.0),
            NodeKind::Tag(tag)
            | NodeKind::Window(Window {
                statistic: Statistic::Mean,
                tag,
                ..
            }) => self.tag(tag),
            NodeKind::Convert(inner, _, unit) if unit.is_temperature() => self.weight(inner),
            NodeKind::Negate(inner) => self.weight(inner).times(Some(-1.0)),
            NodeKind::Call(Function::Abs, arguments) => self.common(arguments).times(None),
            NodeKind::Call(Function::Min | Function::Max | Function::If, arguments) => {
                self.common(arguments)
            }
            NodeKind::Chain(first, rest) => self.chain(first, rest),
            _ => Weight::NoTemperature,
        }
    }

    fn tag(&mut self, tag: &TagPath) -> Weight {
        if !matches!(self.scope.tag(tag), Some(Type::Number(unit)) if unit.is_temperature()) {
            return Weight::NoTemperature;
        }

        let Some(text) = self.scope.formula(tag) else {
            // A measured temperature is an absolute one.
            return Weight::Known(1.0);
        };

        if self.inspected >= INSPECTED_MAX || self.depth >= CHAIN_MAX {
            return Weight::Unknown;
        }
        let Ok(root) = parse_with(text, FunctionSet::All, Rules::Level3) else {
            return Weight::Unknown;
        };

        self.inspected += 1;
        self.depth += 1;
        let weight = self.weight(&root);
        self.depth -= 1;

        // A plain number in a tag with a temperature unit, such as the result of a calibration, is
        // an absolute temperature.
        if weight == Weight::NoTemperature {
            Weight::Known(1.0)
        } else {
            weight
        }
    }

    /// Returns the weight of alternatives, of which one becomes the result. Constants take the
    /// weight of the others.
    fn common(&mut self, alternatives: &[Node]) -> Weight {
        let weights: Vec<Weight> = alternatives
            .iter()
            .map(|alternative| self.weight(alternative))
            .collect();

        let mut known = weights
            .iter()
            .filter(|weight| matches!(weight, Weight::Known(_)));
        match known.next() {
            Some(first) if known.all(|weight| weight == first) => *first,
            _ if weights
                .iter()
                .all(|weight| *weight == Weight::NoTemperature) =>
            {
                Weight::NoTemperature
            }
            _ => Weight::Unknown,
        }
    }

    fn chain(&mut self, first: &Node, rest: &[(Operator, Node)]) -> Weight {
        let constant = |node: &Node| {
            if let NodeKind::Number(number, _) = node.kind {
                Some(number)
            } else {
                None
            }
        };

        let mut weight = self.weight(first);
        let mut left_constant = constant(first);
        for (operator, operand) in rest {
            let right = self.weight(operand);
            weight = match (operator, right) {
                (Operator::Add, _) => weight.plus(right),
                (Operator::Subtract, _) => weight.plus(right.times(Some(-1.0))),
                (Operator::Multiply, Weight::NoTemperature) => weight.times(constant(operand)),
                (Operator::Multiply, _) => right.times(left_constant),
                (Operator::Divide, Weight::NoTemperature) => {
                    weight.times(constant(operand).map(f64::recip))
                }
                (Operator::Divide, _) => Weight::NoTemperature,
            };
            left_constant = None;
        }

        weight
    }
}
