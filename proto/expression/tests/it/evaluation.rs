//! Tests the evaluation of expressions against the readings of an example lab.

use labkeeper_expression::{Expression, ExpressionError, Input, Inputs, Scope, Type, Unit};
use labkeeper_model::{BadReason, Name, Quality, TagPath, UncertainReason, Value};
use std::collections::BTreeMap;
use std::time::Duration;

/// A small lab with tag readings and named conditions.
#[derive(Default)]
struct Lab {
    tags: BTreeMap<TagPath, Input>,
    conditions: BTreeMap<Name, String>,
}

impl Lab {
    /// Creates a chiller at 21 degC (setpoint 20), a tank at 25 mbar, a closed door, a failed
    /// sensor and a sensor that was last read 7 s ago.
    fn new() -> Self {
        let mut lab = Self::default();
        lab.set(
            "cryo/chiller-1/temperature",
            Value::F64(21.0),
            "degC",
            Quality::Good,
        );
        lab.set(
            "cryo/chiller-1/setpoint",
            Value::I64(20),
            "degC",
            Quality::Good,
        );
        lab.set(
            "cryo/tank/pressure",
            Value::F64(25.0),
            "mbar",
            Quality::Good,
        );
        lab.set(
            "cryo/tank/level",
            Value::F64(130.0),
            "%",
            Quality::Uncertain(UncertainReason::OutOfRange),
        );
        lab.set(
            "cryo/tank/mode",
            Value::Text("auto".into()),
            "",
            Quality::Good,
        );
        lab.set("hall/door/open", Value::Bool(false), "", Quality::Good);
        lab.set(
            "hall/dead/flow",
            Value::F64(1.0),
            "l/min",
            Quality::Bad(BadReason::Timeout),
        );
        lab.set(
            "hall/dead/alive",
            Value::Bool(true),
            "",
            Quality::Bad(BadReason::CommFailure),
        );
        lab.set(
            "hall/slow/on",
            Value::Bool(true),
            "",
            Quality::Uncertain(UncertainReason::Stale),
        );
        lab
    }

    fn set(&mut self, tag: &str, value: Value, unit: &str, quality: Quality) {
        let age = Duration::from_secs(if quality == Quality::Good { 1 } else { 7 });
        self.tags.insert(
            TagPath::parse(tag).expect("a path"),
            Input {
                value: Some(value),
                unit: unit.into(),
                quality,
                age,
            },
        );
    }

    fn with_condition(mut self, name: &str, text: &str) -> Self {
        self.conditions
            .insert(Name::new(name).expect("a name"), text.into());
        self
    }

    fn check(&self, text: &str) -> Result<Type, ExpressionError> {
        Expression::parse(text)?.check(self)
    }

    fn eval_bool(&self, text: &str) -> Option<bool> {
        Expression::condition(text, self)
            .map_err(|error| format!("{text}: {error}"))
            .expect("a condition")
            .eval(self)
            .as_bool()
    }
}

impl Scope for Lab {
    fn tag(&self, tag: &TagPath) -> Option<Type> {
        let input = self.tags.get(tag)?;
        Some(match input.value {
            Some(Value::Bool(_)) => Type::Bool,
            Some(Value::Text(_)) => Type::Text,
            _ => Type::Number(Unit::new(&input.unit)),
        })
    }

    fn condition(&self, name: &Name) -> Option<&str> {
        self.conditions.get(name).map(String::as_str)
    }
}

impl Inputs for Lab {
    fn input(&self, tag: &TagPath) -> Option<Input> {
        self.tags.get(tag).cloned()
    }
}

#[test]
fn conditions_evaluate_to_the_expected_value() {
    let lab = Lab::new();
    for (text, expected) in [
        (
            "cryo/chiller-1/temperature > 20 degC and not hall/door/open",
            true,
        ),
        ("cryo/chiller-1/temperature > 21 degC", false),
        ("cryo/chiller-1/temperature >= 294.15 K", true),
        ("cryo/chiller-1/temperature > 69 degF", true),
        ("cryo/chiller-1/temperature > 70 degF", false),
        ("cryo/tank/pressure < 1 bar", true),
        ("cryo/tank/pressure == 2.5 kPa", true),
        ("cryo/tank/pressure > 24", true),
        (
            "abs(cryo/chiller-1/temperature - cryo/chiller-1/setpoint) <= 1 degC",
            true,
        ),
        (
            "cryo/chiller-1/temperature < cryo/chiller-1/setpoint + 2 degC",
            true,
        ),
        ("between(cryo/tank/pressure, 20 mbar, 0.025 bar)", true),
        ("between(cryo/tank/pressure, 26 mbar, 1 bar)", false),
        ("max(cryo/tank/pressure, 1 bar) == 1000 mbar", true),
        ("min(1 min, 30 s, 1 h) == 30 s", true),
        ("2 kV * 3 mA > 5 W and 900 pA < 1 nA", true),
        ("2 + 3 * 4 - 6 / 2 == 11", true),
        ("-cryo/tank/pressure < 0", true),
        ("cryo/tank/pressure / 1 bar == 0.025", true),
        (
            "cryo/tank/mode == \"auto\" and cryo/tank/mode != 'manual'",
            true,
        ),
        ("age(hall/dead/flow) < 5 s", false),
        ("age(hall/door/open) < 0.1 min", true),
        ("good(hall/door/open) && !good(hall/dead/flow)", true),
    ] {
        assert_eq!(lab.eval_bool(text), Some(expected), "{text}");
    }
}

#[test]
fn logic_is_three_valued() {
    let lab = Lab::new();
    let operands = [
        ("true", Some(true)),
        ("false", Some(false)),
        ("hall/dead/alive", None),
        ("hall/slow/on", None),
    ];
    for (a, left_value) in operands {
        for (b, right_value) in operands {
            let and = if left_value == Some(false) || right_value == Some(false) {
                Some(false)
            } else {
                left_value.and(right_value)
            };
            let or = if left_value == Some(true) || right_value == Some(true) {
                Some(true)
            } else {
                left_value.and(right_value)
            };
            assert_eq!(lab.eval_bool(&format!("{a} and {b}")), and, "{a} and {b}");
            assert_eq!(lab.eval_bool(&format!("{a} or {b}")), or, "{a} or {b}");
        }
        assert_eq!(
            lab.eval_bool(&format!("not {a}")),
            left_value.map(|value| !value),
            "not {a}"
        );
    }
    assert_eq!(
        lab.eval_bool("between(5, hall/dead/flow, 4)"),
        Some(false),
        "the known bound decides the result"
    );
}

#[test]
fn unknown_result_has_a_quality_and_a_reason() {
    let lab = Lab::new();
    for (text, quality, reason) in [
        (
            "hall/dead/flow > 0",
            Quality::Bad(BadReason::Timeout),
            "hall/dead/flow is bad:timeout",
        ),
        (
            "hall/slow/on",
            Quality::Uncertain(UncertainReason::Stale),
            "hall/slow/on is uncertain:stale",
        ),
        (
            "1 / 0 > 1",
            Quality::Bad(BadReason::Configuration),
            "a calculation has no finite result",
        ),
        (
            "1e300 * 1e300 > 1",
            Quality::Bad(BadReason::Configuration),
            "a calculation has no finite result",
        ),
    ] {
        let result = Expression::condition(text, &lab)
            .expect("a condition")
            .eval(&lab);
        assert_eq!(
            (result.value, result.quality, result.reason.as_deref()),
            (None, quality, Some(reason)),
            "{text}"
        );
    }
}

#[test]
fn out_of_range_reading_is_used_and_marked_uncertain() {
    let lab = Lab::new();
    let result = Expression::condition("cryo/tank/level > 100 %", &lab)
        .expect("a condition")
        .eval(&lab);
    assert_eq!(
        (result.as_bool(), result.quality),
        (Some(true), Quality::Uncertain(UncertainReason::OutOfRange))
    );
    // If a good operand decides the result, the uncertain operand does not affect the quality.
    let result = Expression::condition("cryo/tank/level > 100 % or not hall/door/open", &lab)
        .expect("a condition")
        .eval(&lab);
    assert_eq!(
        (result.as_bool(), result.quality),
        (Some(true), Quality::Good)
    );
}

#[test]
fn removed_or_unread_tag_is_unknown() {
    let lab = Lab::new();
    let [compared, age, good] = [
        "cryo/tank/pressure > 1 mbar",
        "age(cryo/tank/pressure) > 1 h",
        "good(cryo/tank/pressure)",
    ]
    .map(|text| Expression::condition(text, &lab).expect("a condition"));
    let mut without_tags = Lab::new();
    without_tags.tags.clear();
    assert_eq!(
        [&compared, &age, &good].map(|expression| expression.eval(&without_tags).as_bool()),
        [None, Some(true), Some(false)]
    );
    let mut never_read = Lab::new();
    let unread = Input {
        value: None,
        unit: "mbar".into(),
        quality: Quality::Bad(BadReason::NotYetRead),
        age: Duration::MAX,
    };
    never_read.tags.insert(
        TagPath::parse("cryo/tank/pressure").expect("a path"),
        unread,
    );
    assert_eq!(
        [&compared, &age, &good].map(|expression| expression.eval(&never_read).as_bool()),
        [None, Some(true), Some(false)]
    );
}

#[test]
fn type_and_unit_errors_report_their_offset() {
    let lab = Lab::new();
    for (text, offset, message) in [
        ("20 degC + 3 bar", 10, "degC and bar are incompatible units"),
        (
            "cryo/tank/pressure > 25 degC",
            21,
            "mbar and degC are incompatible units",
        ),
        (
            "20 degC + 3 K > 1 degC",
            10,
            "sums and differences of temperatures in degC and in K are ambiguous, because the units have different zeros",
        ),
        ("2 V * 3 A > 1 J", 12, "W and J are incompatible units"),
        (
            "1 / 20 degC > 1",
            4,
            "a product or ratio with a temperature in degC depends on the zero of that unit",
        ),
        (
            "cryo/tank/missing > 1",
            0,
            "there is no tag cryo/tank/missing",
        ),
        (
            "good(cryo/tank/missing)",
            0,
            "there is no tag cryo/tank/missing",
        ),
        (
            "hall/door/open > 1",
            17,
            "true or false is compared with a number",
        ),
        ("hall/door/open < true", 0, "true or false has no order"),
        (
            "cryo/tank/pressure and true",
            0,
            "expected true or false, but this is a number in mbar",
        ),
        (
            "abs(hall/door/open)",
            4,
            "expected a number, but this is true or false",
        ),
        (
            "age(hall/door/open) < 5 bar",
            22,
            "s and bar are incompatible units",
        ),
    ] {
        assert_eq!(
            lab.check(text)
                .map_err(|error| (error.offset, error.message.to_string())),
            Err((offset, message.to_owned())),
            "{text}"
        );
    }
    assert_eq!(
        lab.check("cryo/tank/pressure + 1 bar"),
        Ok(Type::Number(Unit::new("mbar")))
    );
    assert!(
        Expression::condition("cryo/tank/pressure", &lab).is_err(),
        "a number is not a condition"
    );
}

#[test]
fn named_conditions_are_inlined() {
    let lab = Lab::new()
        .with_condition("cold", "cryo/chiller-1/temperature < 25 degC")
        .with_condition("ready", "condition cold and not hall/door/open");
    assert_eq!(lab.eval_bool("condition ready"), Some(true));
    let resolved = Expression::condition("condition ready", &lab).expect("a condition");
    assert_eq!(
        resolved
            .tags()
            .iter()
            .map(TagPath::as_str)
            .collect::<Vec<_>>(),
        ["cryo/chiller-1/temperature", "hall/door/open"]
    );
    assert!(resolved.conditions().is_empty());
    let unresolved = Expression::parse("condition ready").expect("an expression");
    assert_eq!(unresolved.conditions().len(), 1);
    assert_eq!(
        unresolved.eval(&lab).reason.as_deref(),
        Some("condition ready was not resolved")
    );
}

#[test]
fn condition_cycles_are_reported() {
    let lab = Lab::new()
        .with_condition("a", "condition b or true")
        .with_condition("b", "not condition c")
        .with_condition("c", "condition a")
        .with_condition("own", "condition own");
    let message_of = |text: &str| lab.check(text).expect_err("a cycle").message;
    assert!(
        message_of("condition a").ends_with("a -> b -> c -> a"),
        "{}",
        message_of("condition a")
    );
    assert!(message_of("condition own").ends_with("own -> own"));
    assert_eq!(
        message_of("condition nobody"),
        "there is no condition \"nobody\""
    );
}

#[test]
fn inlining_is_limited_in_size_and_depth() {
    // Each condition doubles the previous one, so inlining all of them would give 2^10 nodes.
    let mut doubling = Lab::new().with_condition("c0", "true or true");
    for n in 1..9 {
        doubling = doubling.with_condition(
            &format!("c{n}"),
            &format!("condition c{0} and condition c{0}", n - 1),
        );
    }
    assert!(doubling.check("condition c3").is_ok());
    assert!(
        doubling
            .check("condition c8")
            .expect_err("too large")
            .message
            .contains("more than 1000 parts")
    );
    let mut chain = Lab::new().with_condition("c0", "true");
    for n in 1..12 {
        chain = chain.with_condition(&format!("c{n}"), &format!("condition c{}", n - 1));
    }
    assert!(chain.check("condition c9").is_ok());
    assert!(
        chain
            .check("condition c10")
            .expect_err("the chain is too long")
            .message
            .contains("more than 10 conditions")
    );
}
