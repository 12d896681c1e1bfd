//! The expression of a computed tag. Its result is converted to the tag's unit, and it may use windows.
//!
//! A formula keeps no state. The caller maintains the windows, and supplies their values through [`Inputs::window`].

use crate::check::{self, Type};
use crate::eval::{Evaluation, Inputs, NOT_FINITE};
use crate::node::{Node, NodeKind};
use crate::parse::FunctionSet;
use crate::site::SiteScope;
use crate::unit::Unit;
use crate::{Expression, ExpressionError, convert};
use labkeeper_model::site::{SiteSpec, TagSpec, ValueType};
use labkeeper_model::{BadReason, Quality, TagPath, Value};
use std::time::Duration;

/// The shortest window. It spans two polls at the default interval.
pub const WINDOW_MIN: Duration = Duration::from_secs(1);
/// The longest window. A new owner reads the whole window from the history, and a day of samples takes a fraction of a second.
pub const WINDOW_MAX: Duration = Duration::from_secs(24 * 3_600);

/// A statistic of a tag's recent readings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Statistic {
    /// The time-weighted mean, in the tag's unit.
    Mean,
    /// The least-squares slope, in the tag's unit per second.
    Rate,
}

/// A call of `mean` or `rate`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Window {
    pub statistic: Statistic,
    pub tag: TagPath,
    pub length: Duration,
}

impl Window {
    /// Returns the unit of the statistic for a tag in `unit`.
    pub(crate) fn unit(&self, unit: Unit) -> Unit {
        match self.statistic {
            Statistic::Mean => unit,
            Statistic::Rate => unit.per_second(),
        }
    }
}

/// The checked expression of a computed tag.
#[derive(Clone, Debug, PartialEq)]
pub struct Formula {
    expression: Expression,
    tags: Vec<TagPath>,
    windows: Vec<Window>,
}

impl Formula {
    /// Parses and checks the expression of a computed tag.
    ///
    /// # Errors
    /// Returns [`ExpressionError`] if the expression is invalid, or if its result does not have the tag's type and unit.
    pub fn new(tag: &TagSpec, site: &SiteSpec) -> Result<Self, ExpressionError> {
        let scope = SiteScope { site, functions: FunctionSet::All };
        let root = Expression::parse_in(tag.source.expression().unwrap_or_default(), &scope)?.resolve(&scope)?.root;
        let unit = Unit::new(&tag.unit);
        let error = |message: String, remedy: String| Err(ExpressionError::new(0, message, remedy));
        let root = match (check::check(&root, &scope)?, tag.value_type == ValueType::Bool) {
            (Type::Bool, true) => root,
            (Type::Bool, false) => return error("the result is true or false".into(), "add type = \"bool\"".into()),
            (Type::Text, _) => return error("the result is a text".into(), "compute a number, or true or false".into()),
            (Type::Number(_), true) => return error("the result is a number".into(), "remove the type, or add a comparison".into()),
            (Type::Number(result), false) if unit.is_any() && !result.is_any() => {
                return error(format!("the result is in {result}, but the tag has no unit"), format!("add unit = \"{result}\""));
            }
            (Type::Number(result), false) => {
                let weight = convert::weight_of(&root, &scope);
                let conversion = result.conversion_to(&unit, weight).map_err(|(message, _)| {
                    let message = format!("the result cannot be converted to the tag's unit: {message}");
                    ExpressionError::new(0, message, format!("use unit = \"{result}\", or remove the unit with number(x, UNIT)"))
                })?;
                Node { offset: root.offset, kind: NodeKind::Convert(Box::new(root), conversion, Unit::ANY) }
            }
        };
        let mut windows = vec![];
        root.visit(&mut |node| {
            if let NodeKind::Window(window) = &node.kind {
                windows.push(window.clone());
            }
        });
        let expression = Expression { root };
        Ok(Self { tags: expression.tags(), windows, expression })
    }

    /// Returns the inputs, sorted and without duplicates.
    #[must_use]
    pub fn tags(&self) -> &[TagPath] {
        &self.tags
    }

    /// Returns the calls of `mean` and `rate`.
    #[must_use]
    pub fn windows(&self) -> &[Window] {
        &self.windows
    }

    /// Evaluates the formula. A result without a value has the worst quality of the inputs, or `bad:no_value` if the calculation is
    /// undefined for their values.
    #[must_use]
    pub fn eval(&self, inputs: &dyn Inputs) -> Evaluation {
        let unknown = |quality, reason: String| Evaluation { value: None, quality, reason: Some(reason) };
        let no_value = Quality::Bad(BadReason::NoValue);
        let result = self.expression.eval(inputs);
        let is_infinite = matches!(result.value, Some(Value::F64(number)) if !number.is_finite());
        if is_infinite || result.reason.as_deref() == Some(NOT_FINITE) {
            return unknown(no_value, "division by zero, or a result that is too large".into());
        }
        if result.value.is_some() || matches!(result.quality, Quality::Bad(_)) {
            return result;
        }
        // The evaluation stopped at a stale input, but a later input may be bad.
        let if_bad = |tag: &TagPath| {
            let quality = inputs.input(tag)?.quality;
            matches!(quality, Quality::Bad(_)).then(|| unknown(quality, format!("{tag} is {}", quality.as_str())))
        };
        self.tags.iter().find_map(if_bad).unwrap_or(result)
    }
}
