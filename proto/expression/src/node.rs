//! The syntax tree. A chain of `and`, `or`, sums or products is one node with many operands, so
//! only nesting adds depth.

use crate::formula::Window;
use crate::table::Table;
use crate::unit::{Conversion, Unit};
use labkeeper_model::{Message, Name, TagPath, msg};
use std::collections::BTreeSet;

/// A node of the syntax tree.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Node {
    /// The byte position at which the node starts in its source text.
    pub(crate) offset: usize,
    pub(crate) kind: NodeKind,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum NodeKind {
    Bool(bool),
    Text(String),
    Number(f64, Unit),
    Tag(TagPath),
    Good(TagPath),
    Age(TagPath),
    /// A reference to a named condition.
    Condition(Name),
    /// A named condition that has been inlined.
    Named(Name, Box<Node>),
    Not(Box<Node>),
    Negate(Box<Node>),
    /// `and` over all operands.
    All(Vec<Node>),
    /// `or` over all operands.
    Any(Vec<Node>),
    Compare(Box<Node>, Comparison, Box<Node>),
    /// Arithmetic operations, applied from left to right.
    Chain(Box<Node>, Vec<(Operator, Node)>),
    Call(Function, Vec<Node>),
    Window(Window),
    /// The value of a calibration table at the operand.
    Table(Box<Node>, Box<Table>),
    /// A unit conversion, and the unit of its result. It has no syntax: `convert.rs` inserts it.
    Convert(Box<Node>, Conversion, Unit),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    Equal,
    NotEqual,
}

impl Comparison {
    /// Returns whether the comparison needs an ordering, which only numbers have.
    pub(crate) const fn is_ordering(self) -> bool {
        !matches!(self, Self::Equal | Self::NotEqual)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operator {
    Add,
    Subtract,
    Multiply,
    Divide,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Function {
    Abs,
    Min,
    Max,
    Between,
    Sqrt,
    Exp,
    Ln,
    Log10,
    Pow,
    If,
    /// `number(x, UNIT)`. The second argument is the constant 1 in that unit.
    Number,
    Round,
    Floor,
    Ceil,
    Sin,
    Cos,
    Tan,
    Asin,
    Acos,
    Atan,
    Atan2,
    Integral,
}

impl Function {
    pub(crate) fn parse(name: &str) -> Option<Self> {
        Some(match name {
            "abs" => Self::Abs,
            "min" => Self::Min,
            "max" => Self::Max,
            "between" => Self::Between,
            "sqrt" => Self::Sqrt,
            "exp" => Self::Exp,
            "ln" => Self::Ln,
            "log10" => Self::Log10,
            "pow" => Self::Pow,
            "if" => Self::If,
            "number" => Self::Number,
            _ => return None,
        })
    }

    /// Looks up a function that needs feature level 4.
    pub(crate) fn parse_level_4(name: &str) -> Option<Self> {
        let functions = [
            Self::Round,
            Self::Floor,
            Self::Ceil,
            Self::Sin,
            Self::Cos,
            Self::Tan,
            Self::Asin,
            Self::Acos,
            Self::Atan,
            Self::Atan2,
            Self::Integral,
        ];
        functions
            .into_iter()
            .find(|function| function.as_str() == name)
    }

    /// Returns whether every feature level has the function.
    pub(crate) const fn is_basic(self) -> bool {
        matches!(self, Self::Abs | Self::Min | Self::Max | Self::Between)
    }

    /// Returns whether the arguments and the result are numbers without a unit, once the
    /// conversions are inserted.
    pub(crate) const fn is_unitless(self) -> bool {
        !self.is_basic() && !matches!(self, Self::If | Self::Number | Self::Integral)
    }

    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Abs => "abs",
            Self::Min => "min",
            Self::Max => "max",
            Self::Between => "between",
            Self::Sqrt => "sqrt",
            Self::Exp => "exp",
            Self::Ln => "ln",
            Self::Log10 => "log10",
            Self::Pow => "pow",
            Self::If => "if",
            Self::Number => "number",
            Self::Round => "round",
            Self::Floor => "floor",
            Self::Ceil => "ceil",
            Self::Sin => "sin",
            Self::Cos => "cos",
            Self::Tan => "tan",
            Self::Asin => "asin",
            Self::Acos => "acos",
            Self::Atan => "atan",
            Self::Atan2 => "atan2",
            Self::Integral => "integral",
        }
    }

    /// Returns a usage hint if the function does not take `count` arguments.
    pub(crate) fn arity_hint(self, count: usize) -> Option<Message> {
        match (self, count) {
            (Self::Abs | Self::Sqrt | Self::Exp | Self::Ln | Self::Log10, 1)
            | (Self::Min | Self::Max, 2..)
            | (
                Self::Floor
                | Self::Ceil
                | Self::Sin
                | Self::Cos
                | Self::Tan
                | Self::Asin
                | Self::Acos
                | Self::Atan,
                1,
            )
            | (Self::Round | Self::Integral, 1 | 2)
            | (Self::Pow | Self::Number | Self::Atan2, 2)
            | (Self::Between | Self::If, 3) => None,
            (Self::Abs, _) => Some(msg!(usage_abs)),
            (Self::Min, _) => Some(msg!(usage_min)),
            (Self::Max, _) => Some(msg!(usage_max)),
            (Self::Between, _) => Some(msg!(usage_between)),
            (Self::Sqrt | Self::Exp | Self::Ln | Self::Log10, _) => Some(msg!(usage_one_number)),
            (
                Self::Floor
                | Self::Ceil
                | Self::Sin
                | Self::Cos
                | Self::Tan
                | Self::Asin
                | Self::Acos
                | Self::Atan,
                _,
            ) => Some(msg!(usage_one_number)),
            (Self::Round, _) => Some(msg!(usage_round)),
            (Self::Atan2, _) => Some(msg!(usage_atan2)),
            (Self::Integral, _) => Some(msg!(usage_integral)),
            (Self::Pow, _) => Some(msg!(usage_pow)),
            (Self::If, _) => Some(msg!(usage_if)),
            (Self::Number, _) => Some(msg!(usage_number)),
        }
    }
}

impl Node {
    /// Returns the tags that this node and its descendants refer to.
    pub(crate) fn tags(&self) -> BTreeSet<TagPath> {
        let mut tags = BTreeSet::new();
        self.visit(&mut |node| {
            if let NodeKind::Tag(tag)
            | NodeKind::Good(tag)
            | NodeKind::Age(tag)
            | NodeKind::Window(Window { tag, .. }) = &node.kind
            {
                tags.insert(tag.clone());
            }
        });

        tags
    }

    /// Calls `visitor` with this node and all its descendants.
    pub(crate) fn visit(&self, visitor: &mut dyn FnMut(&Self)) {
        visitor(self);

        match &self.kind {
            NodeKind::Named(_, inner)
            | NodeKind::Not(inner)
            | NodeKind::Negate(inner)
            | NodeKind::Table(inner, _)
            | NodeKind::Convert(inner, ..) => inner.visit(visitor),
            NodeKind::All(operands) | NodeKind::Any(operands) | NodeKind::Call(_, operands) => {
                operands.iter().for_each(|operand| operand.visit(visitor))
            }
            NodeKind::Compare(left, _, right) => [left, right]
                .into_iter()
                .for_each(|side| side.visit(visitor)),
            NodeKind::Chain(first, rest) => {
                first.visit(visitor);
                rest.iter().for_each(|(_, operand)| operand.visit(visitor));
            }
            NodeKind::Bool(_)
            | NodeKind::Text(_)
            | NodeKind::Number(..)
            | NodeKind::Tag(_)
            | NodeKind::Good(_)
            | NodeKind::Age(_)
            | NodeKind::Window(_)
            | NodeKind::Condition(_) => {}
        }
    }
}
