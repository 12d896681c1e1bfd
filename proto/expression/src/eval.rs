//! Evaluates an expression over the current readings with three-valued logic. Evaluation never
//! fails and visits each node at most once.
//!
//! An unusable input makes every subexpression that depends on it unknown. `and` and `or` still
//! have a result if a known operand decides it.

use crate::formula::Window;
use crate::node::{Comparison, Function, Node, NodeKind, Operator};
use crate::unit::{Mismatch, Unit};
use labkeeper_model::{BadReason, Quality, TagPath, UncertainReason, Value};
use std::cmp::Ordering;
use std::time::Duration;

/// The reason for an unknown result after a division by zero or an overflow.
pub(crate) const NOT_FINITE: &str = "a calculation has no finite result";

/// The reading of one tag, as an input to an expression.
#[derive(Clone, Debug, PartialEq)]
pub struct Input {
    /// `None` if the tag has never had a value.
    pub value: Option<Value>,
    /// The configured engineering unit.
    pub unit: String,
    /// A caller that must ignore old readings passes them as stale.
    pub quality: Quality,
    /// The time since the tag was read, or `Duration::MAX` if it was never read.
    pub age: Duration,
}

/// Supplies the readings for an evaluation.
pub trait Inputs {
    /// Returns the latest reading of a tag, or `None` if the site has no such tag.
    fn input(&self, tag: &TagPath) -> Option<Input>;

    /// Returns the value of a statistic over a window. It is called only while the window's tag has
    /// a usable value.
    ///
    /// # Errors
    /// Returns the reason for a bad quality and a message if the window has too few readings.
    fn window(&self, _window: &Window) -> Result<f64, (BadReason, String)> {
        Err((
            BadReason::Configuration,
            "only a computed tag has windows".into(),
        ))
    }
}

/// The result of evaluating an expression.
#[derive(Clone, Debug, PartialEq)]
pub struct Evaluation {
    /// `None` if the result is unknown.
    pub value: Option<Value>,
    /// Good, or uncertain if an input was out of range. For an unknown result, this is the quality
    /// of the input that caused it.
    pub quality: Quality,
    /// Explains why the result is unknown, and names the input.
    pub reason: Option<String>,
}

impl Evaluation {
    /// Returns whether the condition is true, or `None` if the result is unknown.
    pub const fn as_bool(&self) -> Option<bool> {
        match self.value {
            Some(Value::Bool(value)) => Some(value),
            _ => None,
        }
    }
}

/// The value of a subexpression, with the quality inherited from its inputs (good or uncertain).
struct Known {
    term: Term,
    quality: Quality,
}

enum Term {
    Bool(bool),
    Number(f64, Unit),
    Text(String),
}

/// A subexpression whose value is unknown.
struct Unknown {
    quality: Quality,
    reason: String,
}

type Outcome = Result<Known, Unknown>;

pub(crate) fn eval(root: &Node, inputs: &dyn Inputs) -> Evaluation {
    match eval_node(root, inputs) {
        Ok(Known { term, quality }) => {
            let value = match term {
                Term::Bool(flag) => Value::Bool(flag),
                Term::Number(number, _) => Value::F64(number),
                Term::Text(text) => Value::Text(text),
            };
            Evaluation {
                value: Some(value),
                quality,
                reason: None,
            }
        }
        Err(Unknown { quality, reason }) => Evaluation {
            value: None,
            quality,
            reason: Some(reason),
        },
    }
}

fn eval_node(node: &Node, inputs: &dyn Inputs) -> Outcome {
    match &node.kind {
        NodeKind::Bool(flag) => Ok(good(Term::Bool(*flag))),
        NodeKind::Text(text) => Ok(good(Term::Text(text.clone()))),
        NodeKind::Number(number, unit) => Ok(good(Term::Number(*number, unit.clone()))),
        NodeKind::Tag(tag) => eval_tag(tag, inputs.input(tag)),
        NodeKind::Good(tag) => {
            let is_good = inputs
                .input(tag)
                .is_some_and(|input| input.quality == Quality::Good && input.value.is_some());
            Ok(good(Term::Bool(is_good)))
        }
        NodeKind::Age(tag) => Ok(good(Term::Number(
            inputs
                .input(tag)
                .map_or(f64::INFINITY, |input| seconds(input.age)),
            Unit::seconds(),
        ))),
        NodeKind::Condition(name) => {
            Err(config_error(format!("condition {name} was not resolved")))
        }
        NodeKind::Named(_, inner) => eval_node(inner, inputs),
        NodeKind::Not(inner) => eval_bool(inner, inputs).map(|(flag, quality)| Known {
            term: Term::Bool(!flag),
            quality,
        }),
        NodeKind::Negate(inner) => {
            let (number, unit, quality) = eval_number(inner, inputs)?;
            Ok(Known {
                term: Term::Number(-number, unit),
                quality,
            })
        }
        NodeKind::All(operands) => eval_logic(
            operands.iter().map(|operand| eval_bool(operand, inputs)),
            false,
        ),
        NodeKind::Any(operands) => eval_logic(
            operands.iter().map(|operand| eval_bool(operand, inputs)),
            true,
        ),
        NodeKind::Compare(left, comparison, right) => compare(
            eval_node(left, inputs)?,
            *comparison,
            eval_node(right, inputs)?,
        ),
        NodeKind::Chain(first, rest) => eval_chain(first, rest, inputs),
        NodeKind::Call(Function::If, arguments) => eval_if(arguments, inputs),
        NodeKind::Call(function, arguments) if function.is_basic() => {
            eval_call(*function, arguments, inputs)
        }
        NodeKind::Call(function, arguments) => eval_unitless(*function, arguments, inputs),
        NodeKind::Window(window) => eval_window(window, inputs),
        NodeKind::Table(x, table) => {
            let (x, _, quality) = eval_number(x, inputs)?;
            Ok(Known {
                term: Term::Number(table.lookup(x).map_err(undefined)?, table.y_unit.clone()),
                quality,
            })
        }
        NodeKind::Convert(inner, conversion, unit) => {
            let (number, _, quality) = eval_number(inner, inputs)?;
            Ok(Known {
                term: Term::Number(conversion.apply(number), unit.clone()),
                quality,
            })
        }
    }
}

const fn good(term: Term) -> Known {
    Known {
        term,
        quality: Quality::Good,
    }
}

/// Returns the unknown result for an error that validation should have caught, or for a calculation
/// without a result.
const fn config_error(reason: String) -> Unknown {
    Unknown {
        quality: Quality::Bad(BadReason::Configuration),
        reason,
    }
}

/// Returns the unknown result for a function that is undefined for its arguments.
const fn undefined(reason: String) -> Unknown {
    Unknown {
        quality: Quality::Bad(BadReason::NoValue),
        reason,
    }
}

fn unit_error((reason, _): Mismatch) -> Unknown {
    config_error(reason.into())
}

fn seconds(age: Duration) -> f64 {
    if age == Duration::MAX {
        f64::INFINITY
    } else {
        age.as_secs_f64()
    }
}

fn eval_tag(tag: &TagPath, input: Option<Input>) -> Outcome {
    let Some(input) = input else {
        return Err(config_error(format!("there is no tag {tag}")));
    };

    match input.quality {
        // A reading outside its valid range is still current, so it is usable. The result inherits
        // its quality.
        Quality::Good | Quality::Uncertain(UncertainReason::OutOfRange) => {}
        quality => {
            return Err(Unknown {
                quality,
                reason: format!("{tag} is {}", quality.as_str()),
            });
        }
    }

    let term = match input.value {
        Some(Value::Bool(flag)) => Term::Bool(flag),
        Some(Value::Text(text)) => Term::Text(text),
        Some(number) => match number.as_f64().filter(|number| number.is_finite()) {
            Some(number) => Term::Number(number, Unit::new(&input.unit)),
            None => {
                return Err(Unknown {
                    quality: Quality::Bad(BadReason::Protocol),
                    reason: format!("{tag} is not a finite number"),
                });
            }
        },
        None => {
            return Err(Unknown {
                quality: Quality::Bad(BadReason::NotYetRead),
                reason: format!("{tag} has no value"),
            });
        }
    };

    Ok(Known {
        term,
        quality: input.quality,
    })
}

/// Returns the worse of two qualities, each of which is good or uncertain.
fn worse(a: Quality, b: Quality) -> Quality {
    if a == Quality::Good { b } else { a }
}

fn eval_bool(node: &Node, inputs: &dyn Inputs) -> Result<(bool, Quality), Unknown> {
    match eval_node(node, inputs)? {
        Known {
            term: Term::Bool(flag),
            quality,
        } => Ok((flag, quality)),
        _ => Err(config_error("an operand must be true or false".into())),
    }
}

fn eval_number(node: &Node, inputs: &dyn Inputs) -> Result<(f64, Unit, Quality), Unknown> {
    match eval_node(node, inputs)? {
        Known {
            term: Term::Number(number, unit),
            quality,
        } => Ok((number, unit, quality)),
        _ => Err(config_error("an operand must be a number".into())),
    }
}

/// Evaluates `and` (`decisive` is false) or `or` (`decisive` is true). One operand that equals
/// `decisive` decides the result, and a good operand is preferred to an uncertain one. If no
/// operand decides, the first unknown operand makes the result unknown.
fn eval_logic(
    operands: impl Iterator<Item = Result<(bool, Quality), Unknown>>,
    decisive: bool,
) -> Outcome {
    let mut uncertain = None;
    let mut unknown = None;
    let mut quality = Quality::Good;

    for operand in operands {
        match operand {
            Ok((flag, Quality::Good)) if flag == decisive => return Ok(good(Term::Bool(decisive))),
            // The loop goes on, because a later operand may decide with a good quality.
            Ok((flag, operand_quality)) if flag == decisive => {
                uncertain = uncertain.or(Some(operand_quality))
            }
            Ok((_, operand_quality)) => quality = worse(quality, operand_quality),
            Err(reason) => unknown = unknown.or(Some(reason)),
        }
    }

    match (uncertain, unknown) {
        (Some(quality), _) => Ok(Known {
            term: Term::Bool(decisive),
            quality,
        }),
        (None, Some(reason)) => Err(reason),
        (None, None) => Ok(Known {
            term: Term::Bool(!decisive),
            quality,
        }),
    }
}

fn compare(left: Known, comparison: Comparison, right: Known) -> Outcome {
    let quality = worse(left.quality, right.quality);
    let order = match (left.term, right.term) {
        (Term::Number(l, unit), Term::Number(r, other)) => {
            let conversion = unit.conversion_from(&other).map_err(unit_error)?;
            l.partial_cmp(&conversion.apply(r))
                .ok_or_else(|| config_error("an operand is NaN".into()))?
        }
        (Term::Bool(l), Term::Bool(r)) if !comparison.is_ordering() => l.cmp(&r),
        (Term::Text(l), Term::Text(r)) if !comparison.is_ordering() => l.cmp(&r),
        _ => {
            return Err(config_error(
                "the compared values have different types".into(),
            ));
        }
    };

    Ok(Known {
        term: Term::Bool(satisfies(comparison, order)),
        quality,
    })
}

fn satisfies(comparison: Comparison, order: Ordering) -> bool {
    match comparison {
        Comparison::Less => order.is_lt(),
        Comparison::LessOrEqual => order.is_le(),
        Comparison::Greater => order.is_gt(),
        Comparison::GreaterOrEqual => order.is_ge(),
        Comparison::Equal => order.is_eq(),
        Comparison::NotEqual => order.is_ne(),
    }
}

fn eval_chain(first: &Node, rest: &[(Operator, Node)], inputs: &dyn Inputs) -> Outcome {
    let (mut value, mut unit, mut quality) = eval_number(first, inputs)?;

    for (operator, operand) in rest {
        let (right, right_unit, right_quality) = eval_number(operand, inputs)?;
        quality = worse(quality, right_quality);
        (value, unit) = match operator {
            Operator::Add => unit
                .sum_unit(&right_unit, false)
                .map(|(unit, conversion)| (value + conversion.apply(right), unit)),
            Operator::Subtract => unit
                .sum_unit(&right_unit, true)
                .map(|(unit, conversion)| (value - conversion.apply(right), unit)),
            Operator::Multiply => unit
                .product_unit(&right_unit)
                .map(|unit| (value * right, unit)),
            Operator::Divide => unit
                .quotient_unit(&right_unit)
                .map(|(unit, conversion)| (value / conversion.apply(right), unit)),
        }
        .map_err(unit_error)?;

        // Each step is checked, because a later one could hide the fault: 1 / infinity is 0.
        if !value.is_finite() {
            return Err(config_error(NOT_FINITE.into()));
        }
    }

    Ok(Known {
        term: Term::Number(value, unit),
        quality,
    })
}

fn eval_call(function: Function, arguments: &[Node], inputs: &dyn Inputs) -> Outcome {
    if let (Function::Between, [x, low, high]) = (function, arguments) {
        // Evaluate `x` once and compare it with both bounds. One failed comparison decides the
        // result.
        let x = eval_number(x, inputs)?;
        let bounds = [
            (low, Comparison::GreaterOrEqual),
            (high, Comparison::LessOrEqual),
        ];
        return eval_logic(
            bounds.into_iter().map(|(bound, comparison)| {
                compare_with_bound(&x, comparison, eval_number(bound, inputs)?)
            }),
            false,
        );
    }

    let Some((first, rest)) = arguments.split_first() else {
        return Err(config_error(format!("{} has no values", function.as_str())));
    };

    let (mut value, mut unit, mut quality) = eval_number(first, inputs)?;
    for argument in rest {
        let (right, right_unit, right_quality) = eval_number(argument, inputs)?;
        let right = unit
            .conversion_from(&right_unit)
            .map_err(unit_error)?
            .apply(right);
        value = if function == Function::Min {
            value.min(right)
        } else {
            value.max(right)
        };
        unit = if unit.is_any() { right_unit } else { unit };
        quality = worse(quality, right_quality);
    }

    let value = if function == Function::Abs {
        value.abs()
    } else {
        value
    };

    Ok(Known {
        term: Term::Number(value, unit),
        quality,
    })
}

/// Evaluates `if`. The result does not depend on the branch that is not taken.
fn eval_if(arguments: &[Node], inputs: &dyn Inputs) -> Outcome {
    let [condition, yes, no] = arguments else {
        return Err(config_error("if needs three arguments".into()));
    };

    let (is_true, condition_quality) = eval_bool(condition, inputs)?;
    let Known { term, quality } = eval_node(if is_true { yes } else { no }, inputs)?;
    Ok(Known {
        term,
        quality: worse(condition_quality, quality),
    })
}

fn eval_unitless(function: Function, arguments: &[Node], inputs: &dyn Inputs) -> Outcome {
    let mut numbers = [0.0; 2];
    let mut quality = Quality::Good;
    for (number, argument) in numbers.iter_mut().zip(arguments) {
        let (value, _, argument_quality) = eval_number(argument, inputs)?;
        *number = value;
        quality = worse(quality, argument_quality);
    }

    let [x, y] = numbers;
    let (result, cause) = match function {
        Function::Sqrt => (x.sqrt(), "its argument is negative"),
        Function::Exp => (x.exp(), "its argument is too large"),
        Function::Ln => (x.ln(), "its argument is zero or negative"),
        Function::Log10 => (x.log10(), "its argument is zero or negative"),
        Function::Pow => (x.powf(y), "the power is infinite or not a real number"),
        Function::Round => (round(x, y), "it has too many decimals"),
        Function::Floor => (x.floor(), "its argument is infinite"),
        Function::Ceil => (x.ceil(), "its argument is infinite"),
        Function::Sin => (x.sin(), "its argument is infinite"),
        Function::Cos => (x.cos(), "its argument is infinite"),
        Function::Tan => (x.tan(), "its argument is infinite"),
        Function::Atan => (x.atan(), "its argument is infinite"),
        Function::Atan2 => (x.atan2(y), "its argument is infinite"),
        Function::Asin => (x.asin(), "its argument is outside -1 to 1"),
        Function::Acos => (x.acos(), "its argument is outside -1 to 1"),
        _ => {
            return Err(config_error(format!(
                "{} was not resolved",
                function.as_str()
            )));
        }
    };

    if !result.is_finite() {
        return Err(undefined(format!(
            "{} has no result, because {cause}",
            function.as_str()
        )));
    }

    Ok(Known {
        term: Term::Number(result, Unit::ANY),
        quality,
    })
}

/// Rounds halves away from zero. Negative decimals round to tens, hundreds and so on.
fn round(x: f64, decimals: f64) -> f64 {
    let scale = 10.0_f64.powf(decimals.abs().round());
    if decimals < 0.0 {
        (x / scale).round() * scale
    } else {
        (x * scale).round() / scale
    }
}

/// Evaluates a window. The result has the quality of the tag's current reading, so old readings
/// cannot hide a failed input.
fn eval_window(window: &Window, inputs: &dyn Inputs) -> Outcome {
    let Known {
        term: Term::Number(_, unit),
        quality,
    } = eval_tag(&window.tag, inputs.input(&window.tag))?
    else {
        return Err(config_error(format!("{} is not a number", window.tag)));
    };

    let value = inputs.window(window).map_err(|(bad, reason)| Unknown {
        quality: Quality::Bad(bad),
        reason,
    })?;

    Ok(Known {
        term: Term::Number(value, window.unit(unit)),
        quality,
    })
}

fn compare_with_bound(
    x: &(f64, Unit, Quality),
    comparison: Comparison,
    bound: (f64, Unit, Quality),
) -> Result<(bool, Quality), Unknown> {
    let conversion = x.1.conversion_from(&bound.1).map_err(unit_error)?;
    let order =
        x.0.partial_cmp(&conversion.apply(bound.0))
            .ok_or_else(|| config_error("an operand is NaN".into()))?;
    Ok((satisfies(comparison, order), worse(x.2, bound.2)))
}
