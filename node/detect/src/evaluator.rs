//! Evaluates a reading according to the kind of the alarm. The result does not depend on earlier
//! reports.

use crate::condition::{ConditionLevel, SEVERITY_INNER};
use crate::inputs::{Inputs, RampPosition};
use crate::levels::Levels;
use crate::rate::Rate;
use crate::trigger::Trigger;
use labkeeper_expression::Expression;
use labkeeper_model::site::{AlarmKind, AlarmSpec};
use labkeeper_model::{Moment, Quality, TagPath, UncertainReason, Value};
use std::time::Duration;

/// The result of an evaluation.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Finding {
    /// Whether the condition holds, and with which severity.
    Level(ConditionLevel),
    /// The value has changed. This condition is momentary.
    Changed,
    /// The reading is usable, but does not determine the condition. The condition keeps its state.
    Inconclusive,
    /// The condition cannot be evaluated from this reading. Contains the reason.
    Unusable(String),
}

/// The rule of one alarm, with the state that it keeps between readings.
pub(crate) enum AlarmEvaluator {
    Levels(Levels),
    Deviation {
        from: Option<TagPath>,
        trigger: Trigger,
    },
    Rate(Rate),
    Equals(Value),
    Changed {
        last: Option<Value>,
    },
    Discrepancy {
        settle: Duration,
        trigger: Trigger,
    },
    Stale {
        after: Duration,
    },
    Expression(Option<Expression>),
}

impl AlarmEvaluator {
    /// Creates the evaluator for an alarm whose condition is at the level `recorded`. `condition`
    /// is its expression, if it has one that could be parsed.
    pub(crate) fn new(
        spec: &AlarmSpec,
        recorded: ConditionLevel,
        condition: Option<Expression>,
    ) -> Self {
        let above = |limit| Trigger::above(limit, spec.deadband).with_state(recorded.is_active());
        match &spec.kind {
            AlarmKind::Levels(levels) => {
                Self::Levels(Levels::new(*levels, spec.deadband, recorded))
            }
            AlarmKind::Deviation { from, limit } => Self::Deviation {
                from: from.clone(),
                trigger: above(*limit),
            },
            AlarmKind::Rate { per_s, over } => {
                Self::Rate(Rate::new(*per_s, *over, spec.deadband, recorded))
            }
            AlarmKind::Equals { value } => Self::Equals(value.clone()),
            AlarmKind::Changed => Self::Changed { last: None },
            AlarmKind::Discrepancy { tolerance, settle } => Self::Discrepancy {
                settle: *settle,
                trigger: above(*tolerance),
            },
            AlarmKind::Stale { after } => Self::Stale { after: *after },
            AlarmKind::Expression { .. } => Self::Expression(condition),
        }
    }

    /// Evaluates a usable reading of `tag`.
    pub(crate) fn evaluate(
        &mut self,
        tag: &TagPath,
        value: &Value,
        now: Moment,
        inputs: &dyn Inputs,
    ) -> Finding {
        match self {
            Self::Levels(levels) => number(value).map_or_else(Finding::Unusable, |number| {
                Finding::Level(levels.feed(number))
            }),
            Self::Deviation { from, trigger } => {
                deviation(tag, value, from.as_ref(), trigger, inputs)
            }
            Self::Rate(rate) => match number(value) {
                Ok(number) => rate
                    .feed(number, now)
                    .map_or(Finding::Inconclusive, Finding::Level),
                Err(reason) => Finding::Unusable(reason),
            },
            Self::Equals(wanted) => Finding::Level(level(value.within(wanted, 0.0))),
            Self::Changed { last } => match last.replace(value.clone()) {
                Some(before) if !before.within(value, 0.0) => Finding::Changed,
                _ => Finding::Level(ConditionLevel::Clear),
            },
            Self::Discrepancy { settle, trigger } => {
                discrepancy(tag, value, *settle, trigger, inputs)
            }
            Self::Stale { .. } => Finding::Level(ConditionLevel::Clear),
            Self::Expression(condition) => evaluate_expression(condition.as_ref(), inputs),
        }
    }

    /// Evaluates the conditions that can change without a reading. `age` is the time since the
    /// tag's last usable reading.
    pub(crate) fn evaluate_without_reading(
        &self,
        age: Duration,
        inputs: &dyn Inputs,
    ) -> Option<Finding> {
        match self {
            Self::Stale { after } => (age > *after).then_some(Finding::Level(level(true))),
            Self::Expression(condition) => Some(evaluate_expression(condition.as_ref(), inputs)),
            _ => None,
        }
    }

    /// Returns whether the alarm is an expression, which needs no reading of its own tag.
    pub(crate) const fn is_expression(&self) -> bool {
        matches!(self, Self::Expression(_))
    }

    /// Returns whether the alarm detects missing readings. Missing readings then do not prevent its
    /// evaluation.
    pub(crate) const fn is_stale_alarm(&self) -> bool {
        matches!(self, Self::Stale { .. })
    }

    /// Sets the value that the tag had before the first reading.
    pub(crate) fn set_last_value(&mut self, value: Value) {
        if let Self::Changed { last } = self {
            *last = Some(value);
        }
    }

    /// Clears the rate window after a period without usable readings.
    pub(crate) fn reset_after_gap(&mut self) {
        if let Self::Rate(rate) = self {
            rate.clear();
        }
    }
}

const fn level(holds: bool) -> ConditionLevel {
    if holds {
        ConditionLevel::Active(SEVERITY_INNER)
    } else {
        ConditionLevel::Clear
    }
}

fn number(value: &Value) -> Result<f64, String> {
    let number = value
        .as_f64()
        .ok_or_else(|| format!("{} has no limits", value.kind()))?;
    if number.is_nan() {
        Err("not a number".into())
    } else {
        Ok(number)
    }
}

/// Returns the distance between two values. Two non-numeric values that differ are infinitely far
/// apart.
fn distance(a: &Value, b: &Value) -> Result<f64, String> {
    if a.as_f64().is_none() && b.as_f64().is_none() {
        return Ok(if a == b { 0.0 } else { f64::INFINITY });
    }
    Ok((number(a)? - number(b)?).abs())
}

fn deviation(
    tag: &TagPath,
    value: &Value,
    from: Option<&TagPath>,
    trigger: &mut Trigger,
    inputs: &dyn Inputs,
) -> Finding {
    let reference = match from {
        Some(other) => {
            let Some(input) = inputs.input(other) else {
                return Finding::Unusable(format!("there is no tag {other}"));
            };
            match (input.quality, input.value) {
                (Quality::Good | Quality::Uncertain(UncertainReason::OutOfRange), Some(value)) => {
                    Some(value)
                }
                (quality, _) => return Finding::Unusable(format!("{other} is {quality}")),
            }
        }
        None => {
            // In the other order, the target of a ramp that starts in between would be compared.
            let setpoint = inputs.setpoint(tag);
            match inputs.ramp_position(tag) {
                Some(RampPosition::At(position)) => Some(Value::F64(position)),
                Some(RampPosition::Unknown) => return Finding::Inconclusive,
                None => setpoint,
            }
        }
    };

    // Without a setpoint there is nothing to deviate from.
    let Some(reference) = reference else {
        return Finding::Level(level(trigger.feed(0.0)));
    };

    distance(value, &reference).map_or_else(Finding::Unusable, |distance| {
        Finding::Level(level(trigger.feed(distance)))
    })
}

fn discrepancy(
    tag: &TagPath,
    value: &Value,
    settle: Duration,
    trigger: &mut Trigger,
    inputs: &dyn Inputs,
) -> Finding {
    // A forced ramp leaves the last written setpoint without a command.
    if inputs.ramp_position(tag).is_some() {
        return Finding::Inconclusive;
    }

    let Some(written) = inputs.last_write(tag) else {
        return Finding::Inconclusive;
    };

    match distance(value, &written.value) {
        Ok(distance) if written.age < settle && trigger.would_set(distance) => {
            Finding::Inconclusive
        }
        Ok(distance) => Finding::Level(level(trigger.feed(distance))),
        Err(reason) => Finding::Unusable(reason),
    }
}

fn evaluate_expression(condition: Option<&Expression>, inputs: &dyn Inputs) -> Finding {
    let Some(evaluated) = condition.map(|condition| condition.eval(inputs)) else {
        return Finding::Unusable("the expression is invalid".into());
    };

    match evaluated.as_bool() {
        Some(holds) => Finding::Level(level(holds)),
        None => Finding::Unusable(
            evaluated
                .reason
                .unwrap_or_else(|| "the result is not a boolean".into()),
        ),
    }
}
