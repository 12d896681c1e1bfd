//! The expression of a computed tag. Its result is converted to the tag's unit, and it may use
//! windows.
//!
//! A formula keeps no state. The caller maintains the windows, and supplies their values through
//! [`Inputs::window`]. It also keeps the total of an integral.

use crate::check::{self, Type};
use crate::eval::{Evaluation, Inputs, NOT_FINITE};
use crate::node::{Function, Node, NodeKind, Operator};
use crate::parse::{FunctionSet, Rules, parse_with};
use crate::quantity::{Converter, Warning};
use crate::resolve::inline;
use crate::site::SiteScope;
use crate::unit::Unit;
use crate::{Expression, ExpressionError, convert};
use labkeeper_model::site::{SiteSpec, TagSpec, ValueType};
use labkeeper_model::{BadReason, Message, Quality, TagPath, Value, msg};
use std::collections::BTreeSet;
use std::time::Duration;

/// The shortest window. It spans two polls at the default interval.
pub const WINDOW_MIN: Duration = Duration::from_secs(1);
/// The longest window. A new owner reads the whole window from the history, and a day of samples
/// takes a fraction of a second.
pub const WINDOW_MAX: Duration = Duration::from_secs(24 * 3_600);

/// A statistic of a tag's recent readings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Statistic {
    /// The time-weighted mean, in the tag's unit.
    Mean,
    /// The least-squares slope, in the tag's unit per second.
    Rate,
    /// The increase of a counter per second. A decrease counts as a restart from zero.
    CounterRate,
    Min,
    Max,
}

impl Statistic {
    pub(crate) const fn is_rate(self) -> bool {
        matches!(self, Self::Rate | Self::CounterRate)
    }
}

/// A call of a statistic, such as `mean`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Window {
    pub statistic: Statistic,
    pub tag: TagPath,
    pub length: Duration,
}

impl Window {
    /// Returns the unit of the statistic for a tag in `unit`.
    pub(crate) fn unit(&self, unit: Unit) -> Unit {
        if self.statistic.is_rate() {
            unit.per_second()
        } else {
            unit
        }
    }
}

/// The checked expression of a computed tag.
#[derive(Clone, Debug, PartialEq)]
pub struct Formula {
    expression: Expression,
    tags: Vec<TagPath>,
    windows: Vec<Window>,
    /// The condition that resets an integral. It is `None` for any other formula.
    reset: Option<Expression>,
    warning: Option<Warning>,
}

/// Splits an integral into its increase in one second and its reset condition. Any other tree stays
/// as it is.
fn split_integral(root: Node) -> (Node, Option<Node>) {
    let NodeKind::Call(Function::Integral, arguments) = &root.kind else {
        return (root, None);
    };
    let Some(x) = arguments.first() else {
        return (root, None);
    };

    let node = |kind| Node {
        offset: x.offset,
        kind,
    };
    let increase = NodeKind::Chain(
        Box::new(x.clone()),
        vec![(
            Operator::Multiply,
            node(NodeKind::Number(1.0, Unit::seconds())),
        )],
    );

    // `All` makes the checker require a condition.
    let reset = arguments.get(1).map_or(NodeKind::Bool(false), |reset| {
        NodeKind::All(vec![reset.clone()])
    });

    (node(increase), Some(node(reset)))
}

impl Formula {
    /// Parses and checks the expression of a computed tag.
    ///
    /// # Errors
    /// Returns [`ExpressionError`] if the expression is invalid, or if its result does not have the
    /// tag's type and unit.
    pub fn new(tag: &TagSpec, site: &SiteSpec) -> Result<Self, ExpressionError> {
        // A stored expression that only the earlier rules accept must keep its results.
        Self::compile(tag, site, Rules::Level4).or_else(|error| {
            let Ok(formula) = Self::compile(tag, site, Rules::Level3) else {
                return Err(error);
            };

            let message = format!(
                "this is calculated by the unit rules of version 0.3, because {}",
                error.message
            );
            Ok(Self {
                warning: Some((message, error.remedy.into())),
                ..formula
            })
        })
    }

    pub(crate) fn compile(
        tag: &TagSpec,
        site: &SiteSpec,
        rules: Rules,
    ) -> Result<Self, ExpressionError> {
        let scope = SiteScope {
            site,
            functions: FunctionSet::All,
        };

        let (root, reset) = split_integral(parse_with(
            tag.source.expression().unwrap_or_default(),
            FunctionSet::All,
            rules,
        )?);
        let reset = reset
            .map(|root| Expression { root }.resolve(&scope))
            .transpose()?;

        let unit = Unit::new(&tag.unit);
        let mut converter = Converter::new(&scope);
        let (weight, root) = match rules {
            Rules::Level3 => inline(&root, &scope, rules)
                .map(|root| (convert::weight_of(&root, &scope), root))?,
            Rules::Level4 => converter
                .resolve(&root)
                .map(|result| (converter.result_weight(&result, &unit), result.node))?,
        };

        let error =
            |message: Message, remedy: Message| Err(ExpressionError::new(0, message, remedy));
        let root = match (
            check::check(&root, &scope)?,
            tag.value_type == ValueType::Bool,
        ) {
            (Type::Bool, true) => root,
            (Type::Bool, false) => return error(msg!(result_is_bool), msg!(add_type_bool)),
            (Type::Text, _) => return error(msg!(result_is_text), msg!(compute_number_or_bool)),
            (Type::Number(_), true) => {
                return error(msg!(result_is_number), msg!(remove_type_or_compare));
            }
            (Type::Number(result), false) if unit.is_any() && !result.is_any() => {
                return error(msg!(result_needs_unit, result), msg!(add_unit, result));
            }
            (Type::Number(result), false) => {
                let conversion = if rules == Rules::Level3 {
                    result.conversion_to(&unit, weight)
                } else {
                    result.si_conversion_to(&unit, weight)
                };
                let conversion = conversion.map_err(|(message, _)| {
                    let message = msg!(result_not_convertible, message);
                    ExpressionError::new(0, message, msg!(use_result_unit, result))
                })?;
                Node {
                    offset: root.offset,
                    kind: NodeKind::Convert(Box::new(root), conversion, Unit::ANY),
                }
            }
        };

        let expression = Expression { root };
        let mut windows = vec![];
        let mut tags = BTreeSet::new();
        for Expression { root } in [&expression].into_iter().chain(&reset) {
            tags.extend(root.tags());
            root.visit(&mut |node| {
                if let NodeKind::Window(window) = &node.kind {
                    windows.push(window.clone());
                }
            });
        }

        Ok(Self {
            expression,
            tags: tags.into_iter().collect(),
            windows,
            reset,
            warning: converter.observations.warning,
        })
    }

    /// Returns a message and a remedy if the result is probably not what the author means.
    pub fn warning(&self) -> Option<(&str, &str)> {
        self.warning
            .as_ref()
            .map(|(message, remedy)| (message.as_str(), remedy.as_str()))
    }

    /// Returns whether the formula is an integral. [`Self::eval`] then returns the increase of the
    /// total in one second.
    pub const fn is_integral(&self) -> bool {
        self.reset.is_some()
    }

    /// Evaluates whether an integral is reset. Returns `None` for any other formula.
    pub fn eval_reset(&self, inputs: &dyn Inputs) -> Option<Evaluation> {
        self.reset.as_ref().map(|reset| reset.eval(inputs))
    }

    /// Returns the inputs, sorted and without duplicates.
    pub fn tags(&self) -> &[TagPath] {
        &self.tags
    }

    /// Returns the statistics over windows.
    pub fn windows(&self) -> &[Window] {
        &self.windows
    }

    /// Evaluates the formula. A result without a value has the worst quality of the inputs, or
    /// `bad:no_value` if the calculation is undefined for their values.
    pub fn eval(&self, inputs: &dyn Inputs) -> Evaluation {
        let unknown = |quality, reason: String| Evaluation {
            value: None,
            quality,
            reason: Some(reason),
        };
        let no_value = Quality::Bad(BadReason::NoValue);

        let result = self.expression.eval(inputs);
        let is_infinite = matches!(result.value, Some(Value::F64(number)) if !number.is_finite());
        if is_infinite || result.reason.as_deref() == Some(NOT_FINITE) {
            return unknown(
                no_value,
                "division by zero, or a result that is too large".into(),
            );
        }

        if result.value.is_some() || matches!(result.quality, Quality::Bad(_)) {
            return result;
        }

        // The evaluation stopped at a stale input, but a later input may be bad.
        let if_bad = |tag: &TagPath| {
            let quality = inputs.input(tag)?.quality;
            matches!(quality, Quality::Bad(_))
                .then(|| unknown(quality, format!("{tag} is {}", quality.as_str())))
        };
        self.tags.iter().find_map(if_bad).unwrap_or(result)
    }
}
