//! An expression language for conditions over tags: `cryo/chiller-1/temperature > 25 degC and not
//! hall/door/open`.
//!
//! ```text
//! text ── parse ─► Expression ── resolve (inline named conditions) ─► check (types, units) ─► eval (inputs) ─► Evaluation
//! ```
//!
//! | syntax | meaning |
//! |---|---|
//! | `segment/device/tag` | the tag's value, with its unit and quality |
//! | `25`, `25 degC`, `1.5e-3 mbar`, `3 [any text]` | a number with an optional unit |
//! | `true`, `false`, `"text"`, `'text'` | a constant; a string that is compared with a labelled tag must be one of the labels |
//! | `condition NAME` | a named condition of the site |
//! | `+ - * /`, `abs(x)`, `min(x, y, ..)`, `max(x, y, ..)` | arithmetic |
//! | `< <= > >= == !=`, `between(x, low, high)` | comparison; `between` includes both bounds, and `=` means `==` |
//! | `and or not`, `&& \|\| !` | logic; `not` has the highest precedence, then `and`, then `or` |
//! | `good(tag)`, `age(tag)` | whether the tag has a good value; the seconds since it was read |
//! | `sqrt(x)`, `exp(x)`, `ln(x)`, `log10(x)`, `pow(x, y)` | functions of numbers without a unit |
//! | `if(condition, x, y)` | `x` if the condition is true, and otherwise `y` |
//! | `number(x, UNIT)` | `x` in that unit, as a number without a unit |
//! | `table(x, x1, y1, x2, y2, ..)` | linear interpolation between constant points |
//! | `round`, `floor`, `ceil`, `sin`, `cos`, `tan`, `asin`, `acos`, `atan`, `atan2` | rounding and trigonometry |
//! | `mean(tag, 5 min)`, `rate`, `counter_rate`, `window_min`, `window_max` | statistics over a window; only in a [`Formula`] |
//! | `integral(x)`, `integral(x, reset)` | a running total; only as a whole [`Formula`] |
//!
//! Names may contain `-` and paths contain `/`, so the operators `-` and `/` need spaces around
//! them next to a name.
//!
//! **Three-valued logic.** A bad, stale or missing input makes every subexpression that depends on
//! it unknown. So does a division by zero. `and` and `or` still have a result if a known operand
//! decides it: `false and unknown` is false, and `true or unknown` is true. Otherwise the result is
//! unknown: [`Evaluation::value`] is `None`, and [`Evaluation::reason`] names the input. `good` and
//! `age` are always known.
//!
//! **Units.** A number without a unit is compatible with every unit. Units of the same dimension
//! are converted (25 mbar < 1 bar). A unit that is not recognized is compatible only with itself.
//! See [`Unit`] for temperatures.
//!
//! **Cost.** An expression has at most [`TEXT_LEN_MAX`] bytes, [`NODES_MAX`] syntax nodes and
//! [`DEPTH_MAX`] levels of nesting. There are no loops, and an evaluation visits each node at most
//! once.
//!
//! This crate does not depend on clocks, networks, or the state of alarms and interlocks.

mod check;
mod convert;
mod error;
mod eval;
mod formula;
mod interlock_inputs;
mod node;
mod parse;
mod quantity;
mod resolve;
mod si;
mod site;
mod table;
mod takeover_gap;
mod token;
mod unit;

pub use check::{Scope, Type};
pub use error::ExpressionError;
pub use eval::{Evaluation, Input, Inputs};
pub use formula::{Formula, Statistic, WINDOW_MAX, WINDOW_MIN, Window};
pub use interlock_inputs::{InterlockInput, interlock_inputs};
pub use parse::{DEPTH_MAX, FunctionSet, NODES_MAX, Rules, TEXT_LEN_MAX};
pub use resolve::{RESOLVED_DEPTH_MAX, RESOLVED_NODES_MAX};
pub use site::{CHAIN_MAX, COMPUTED_TAGS_MAX, check_site, check_site_with};
pub use takeover_gap::{GapCause, TakeoverGap, retainable_inputs, takeover_gaps};
pub use unit::Unit;

use labkeeper_model::{Name, TagPath, msg};
use node::{Node, NodeKind};
use std::collections::BTreeSet;

/// A parsed condition or calculation over tags.
#[derive(Clone, Debug, PartialEq)]
pub struct Expression {
    root: Node,
}

impl Expression {
    /// Parses an expression.
    pub fn parse(text: &str) -> Result<Self, ExpressionError> {
        parse::parse(text).map(|root| Self { root })
    }

    /// Parses, resolves and type-checks a boolean expression. The result is ready for evaluation.
    ///
    /// # Errors
    /// Returns [`ExpressionError`] if [`Expression::parse`], [`Expression::resolve`] or
    /// [`Expression::check`] fails, or if the expression is not boolean.
    pub fn condition(text: &str, scope: &dyn Scope) -> Result<Self, ExpressionError> {
        // The fallback to the rules of level 3 keeps a stored expression valid.
        Rules::Level4.or_earlier(|rules| Self::condition_with(text, scope, rules))
    }

    fn condition_with(
        text: &str,
        scope: &dyn Scope,
        rules: Rules,
    ) -> Result<Self, ExpressionError> {
        let root = parse::parse_with(text, scope.functions(), rules)?;
        let resolved = Self { root }.resolve_with(scope, rules)?;

        match check::check(&resolved.root, scope)? {
            Type::Bool => Ok(resolved),
            other => Err(ExpressionError::new(
                resolved.root.offset,
                msg!(condition_is_not_bool, other),
                other.remedy_for_bool(),
            )),
        }
    }

    /// Returns the expression with its named conditions inlined.
    ///
    /// # Errors
    /// Returns [`ExpressionError`] if a condition does not exist, cannot be parsed or is part of a
    /// cycle, which the message lists. Also fails if the result exceeds [`RESOLVED_NODES_MAX`] or
    /// [`RESOLVED_DEPTH_MAX`], or if types or units are incompatible.
    pub fn resolve(&self, scope: &dyn Scope) -> Result<Self, ExpressionError> {
        self.resolve_with(scope, Rules::Level4)
    }

    fn resolve_with(&self, scope: &dyn Scope, rules: Rules) -> Result<Self, ExpressionError> {
        let root = match rules {
            Rules::Level3 => resolve::inline(&self.root, scope, rules)?,
            Rules::Level4 => quantity::Converter::new(scope).resolve(&self.root)?.node,
        };
        Ok(Self { root })
    }

    /// Checks types and units, and returns the type of the result.
    ///
    /// # Errors
    /// Returns [`ExpressionError`] if a tag does not exist, if types or units are incompatible, or
    /// if [`Expression::resolve`] fails.
    pub fn check(&self, scope: &dyn Scope) -> Result<Type, ExpressionError> {
        check::check(&self.resolve(scope)?.root, scope)
    }

    /// Evaluates the expression. This never fails and keeps no state, so the same inputs give the
    /// same result. A named condition that [`Expression::resolve`] has not inlined is unknown.
    pub fn eval(&self, inputs: &dyn Inputs) -> Evaluation {
        eval::eval(&self.root, inputs)
    }

    /// Returns the referenced tags, sorted and without duplicates. Includes the tags of named
    /// conditions only after they are inlined.
    pub fn tags(&self) -> Vec<TagPath> {
        self.root.tags().into_iter().collect()
    }

    /// Returns the named conditions that are referenced but not inlined, sorted and without
    /// duplicates.
    pub fn conditions(&self) -> Vec<Name> {
        let mut names = BTreeSet::new();
        self.root.visit(&mut |node| {
            if let NodeKind::Condition(name) = &node.kind {
                names.insert(name.clone());
            }
        });

        names.into_iter().collect()
    }
}
