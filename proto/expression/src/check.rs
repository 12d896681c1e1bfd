//! Type checker. Checks the types and units of an expression without any readings.

use crate::error::ExpressionError;
use crate::node::{Comparison, Function, Node, NodeKind, Operator};
use crate::parse::FunctionSet;
use crate::unit::{Mismatch, Unit};
use labkeeper_model::message::Argument;
use labkeeper_model::site::Labels;
use labkeeper_model::{Message, Name, TagPath, msg};
use std::fmt;

/// Resolves the names that an expression can use.
pub trait Scope {
    /// Returns the type of a tag, or `None` if the tag does not exist.
    fn tag(&self, tag: &TagPath) -> Option<Type>;
    /// Returns the source text of a named condition, or `None` if it does not exist.
    fn condition(&self, name: &Name) -> Option<&str>;
    /// Returns the labels of a tag's codes, or `None` if it has no labels.
    fn labels(&self, _tag: &TagPath) -> Option<&Labels> {
        None
    }
    /// Returns the expression of a computed tag, or `None` for any other tag.
    fn formula(&self, _tag: &TagPath) -> Option<&str> {
        None
    }
    /// Returns the functions that expressions may call.
    fn functions(&self) -> FunctionSet {
        FunctionSet::Stateless
    }
}

/// The type of an expression.
#[derive(Clone, Debug, PartialEq)]
pub enum Type {
    Bool,
    Number(Unit),
    Text,
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_message().as_str())
    }
}

impl Argument for Type {
    fn to_message(&self) -> Message {
        match self {
            Self::Bool => msg!(type_bool),
            Self::Number(unit) if unit.is_any() => msg!(type_number),
            Self::Number(unit) => msg!(type_number_in, unit),
            Self::Text => msg!(type_text),
        }
    }
}

impl Type {
    /// Returns the remedy for using this type where a boolean is required.
    pub(crate) fn remedy_for_bool(&self) -> Message {
        match self {
            Self::Bool => Message::default(),
            Self::Number(_) => msg!(compare_number),
            Self::Text => msg!(compare_text),
        }
    }
}

/// Returns the type of a tree whose named conditions are already inlined.
pub(crate) fn check(node: &Node, scope: &dyn Scope) -> Result<Type, ExpressionError> {
    match &node.kind {
        NodeKind::Bool(_) => Ok(Type::Bool),
        NodeKind::Text(_) => Ok(Type::Text),
        NodeKind::Number(_, unit) => Ok(Type::Number(unit.clone())),
        NodeKind::Tag(tag) => tag_type(node.offset, tag, scope),
        NodeKind::Good(tag) => tag_type(node.offset, tag, scope).map(|_| Type::Bool),
        NodeKind::Age(tag) => {
            tag_type(node.offset, tag, scope).map(|_| Type::Number(Unit::seconds()))
        }
        NodeKind::Condition(name) => Err(ExpressionError::new(
            node.offset,
            msg!(unknown_condition, format!("{:?}", name.as_str())),
            msg!(correct_name),
        )),
        NodeKind::Named(name, inner) => check(inner, scope).map_err(|error| ExpressionError {
            offset: node.offset,
            message: msg!(in_condition, name, error.message),
            remedy: error.remedy,
        }),
        NodeKind::Not(inner) => expect_bool(inner, scope),
        NodeKind::Negate(inner) => expect_number(inner, scope).map(Type::Number),
        NodeKind::All(operands) | NodeKind::Any(operands) => {
            operands
                .iter()
                .try_for_each(|operand| expect_bool(operand, scope).map(|_| ()))?;
            Ok(Type::Bool)
        }
        NodeKind::Compare(left, comparison, right) => {
            check_comparison(left, *comparison, right, scope)
        }
        NodeKind::Chain(first, rest) => check_chain(first, rest, scope),
        NodeKind::Call(Function::If, arguments) => check_if(arguments, scope),
        NodeKind::Call(function, arguments) if function.is_unitless() => {
            check_unitless(*function, arguments, scope)
        }
        NodeKind::Call(function, arguments) => check_call(*function, arguments, scope),
        NodeKind::Window(window) => {
            let tag = Node {
                offset: node.offset,
                kind: NodeKind::Tag(window.tag.clone()),
            };

            expect_number(&tag, scope).map(|unit| Type::Number(window.unit(unit)))
        }
        NodeKind::Table(x, table) => {
            expect_number(x, scope).map(|_| Type::Number(table.y_unit.clone()))
        }
        NodeKind::Convert(inner, _, unit) => {
            expect_number(inner, scope).map(|_| Type::Number(unit.clone()))
        }
    }
}

fn tag_type(offset: usize, tag: &TagPath, scope: &dyn Scope) -> Result<Type, ExpressionError> {
    let remedy = msg!(correct_tag_path);
    scope
        .tag(tag)
        .ok_or_else(|| ExpressionError::new(offset, msg!(unknown_expression_tag, tag), remedy))
}

fn expect_bool(node: &Node, scope: &dyn Scope) -> Result<Type, ExpressionError> {
    match check(node, scope)? {
        Type::Bool => Ok(Type::Bool),
        other => Err(ExpressionError::new(
            node.offset,
            msg!(bool_expected, other),
            other.remedy_for_bool(),
        )),
    }
}

pub(crate) fn expect_number(node: &Node, scope: &dyn Scope) -> Result<Unit, ExpressionError> {
    match check(node, scope)? {
        Type::Number(unit) => Ok(unit),
        other => Err(ExpressionError::new(
            node.offset,
            msg!(number_expected, other),
            msg!(calculate_with_numbers_only),
        )),
    }
}

pub(crate) fn mismatch_at(offset: usize) -> impl Fn(Mismatch) -> ExpressionError {
    move |(message, remedy)| ExpressionError::new(offset, message, remedy)
}

fn check_comparison(
    left: &Node,
    comparison: Comparison,
    right: &Node,
    scope: &dyn Scope,
) -> Result<Type, ExpressionError> {
    match (check(left, scope)?, check(right, scope)?) {
        (Type::Number(l), Type::Number(r)) => l
            .conversion_from(&r)
            .map(|_| Type::Bool)
            .map_err(mismatch_at(right.offset)),
        (l, r) if l != r => Err(ExpressionError::new(
            right.offset,
            msg!(different_types_compared, l, r),
            msg!(compare_values_of_same_type),
        )),
        (l, _) if comparison.is_ordering() => Err(ExpressionError::new(
            left.offset,
            msg!(type_has_no_order, l),
            msg!(compare_for_equality),
        )),
        _ => Ok(Type::Bool),
    }
}

fn check_chain(
    first: &Node,
    rest: &[(Operator, Node)],
    scope: &dyn Scope,
) -> Result<Type, ExpressionError> {
    let mut unit = expect_number(first, scope)?;

    for (operator, operand) in rest {
        let right = expect_number(operand, scope)?;
        unit = match operator {
            Operator::Add => unit.sum_unit(&right, false).map(|(unit, _)| unit),
            Operator::Subtract => unit.sum_unit(&right, true).map(|(unit, _)| unit),
            Operator::Multiply => unit.product_unit(&right),
            Operator::Divide => unit.quotient_unit(&right).map(|(unit, _)| unit),
        }
        .map_err(|(message, remedy)| {
            let suggests_number = matches!(operator, Operator::Multiply | Operator::Divide)
                && scope.functions() == FunctionSet::All;
            ExpressionError::new(
                operand.offset,
                message,
                if suggests_number {
                    msg!(remove_unit)
                } else {
                    remedy
                },
            )
        })?;
    }

    Ok(Type::Number(unit))
}

fn check_if(arguments: &[Node], scope: &dyn Scope) -> Result<Type, ExpressionError> {
    // The parser has checked the number of arguments, so the `else` is never reached.
    let [condition, yes, no] = arguments else {
        return Ok(Type::Bool);
    };

    expect_bool(condition, scope)?;

    // `convert.rs` has given two numbers the same unit.
    let first = check(yes, scope)?;
    let second = check(no, scope)?;

    if first != second {
        return Err(ExpressionError::new(
            no.offset,
            msg!(results_have_different_types, first, second),
            msg!(give_both_results_same_type),
        ));
    }

    Ok(first)
}

fn check_unitless(
    function: Function,
    arguments: &[Node],
    scope: &dyn Scope,
) -> Result<Type, ExpressionError> {
    for argument in arguments {
        let unit = expect_number(argument, scope)?;
        if !unit.is_any() {
            let message = msg!(function_needs_unitless_number, function.as_str(), unit);
            return Err(ExpressionError::new(
                argument.offset,
                message,
                msg!(remove_unit),
            ));
        }
    }

    Ok(Type::Number(Unit::ANY))
}

fn check_call(
    function: Function,
    arguments: &[Node],
    scope: &dyn Scope,
) -> Result<Type, ExpressionError> {
    let mut unit = Unit::ANY;

    for argument in arguments {
        let next = expect_number(argument, scope)?;
        if unit.is_any() {
            unit = next;
        } else {
            unit.conversion_from(&next)
                .map_err(mismatch_at(argument.offset))?;
        }
    }

    Ok(if function == Function::Between {
        Type::Bool
    } else {
        Type::Number(unit)
    })
}
