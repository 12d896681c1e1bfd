//! Property tests: parsing and evaluation never panic, and evaluation is deterministic.

use labkeeper_expression::{Expression, Input, Inputs, NODES_MAX, Scope, Type, Unit};
use labkeeper_model::{BadReason, Name, Quality, TagPath, UncertainReason, Value};
use proptest::prelude::*;
use std::time::Duration;

/// Derives each tag's value, unit and quality from its path, so that generated expressions get
/// inputs of every type and quality.
struct SyntheticTags;

impl SyntheticTags {
    fn value(tag: &TagPath) -> Value {
        match tag.tag() {
            "b" => Value::Bool(true),
            "t" => Value::Text("on".into()),
            "i" => Value::I64(i64::MIN),
            "n" => Value::F64(f64::NAN),
            _ => Value::F64(25.0),
        }
    }
}

impl Inputs for SyntheticTags {
    fn input(&self, tag: &TagPath) -> Option<Input> {
        let quality = match tag.device() {
            "bad" => Quality::Bad(BadReason::Timeout),
            "stale" => Quality::Uncertain(UncertainReason::Stale),
            "odd" => Quality::Uncertain(UncertainReason::OutOfRange),
            "none" => return None,
            _ => Quality::Good,
        };
        Some(Input {
            value: Some(Self::value(tag)),
            unit: unit(tag).into(),
            quality,
            age: Duration::MAX,
        })
    }
}

fn unit(tag: &TagPath) -> &str {
    match tag.segment() {
        "warm" => "degC",
        "cold" => "K",
        "tight" => "mbar",
        _ => "",
    }
}

impl Scope for SyntheticTags {
    fn tag(&self, tag: &TagPath) -> Option<Type> {
        Some(match Self::value(tag) {
            Value::Bool(_) => Type::Bool,
            Value::Text(_) => Type::Text,
            _ => Type::Number(Unit::new(unit(tag))),
        })
    }

    fn condition(&self, name: &Name) -> Option<&str> {
        match name.as_str() {
            "fine" => Some("warm/good/x > 20 degC or condition finer"),
            "finer" => Some("plain/good/b"),
            "circle" => Some("not condition circle"),
            _ => None,
        }
    }
}

/// Generates tokens of the language in random order. Most results are not valid expressions.
fn random_tokens() -> impl Strategy<Value = String> {
    let word = prop::sample::select(vec![
        "and",
        "or",
        "not",
        "(",
        ")",
        ",",
        "<",
        ">",
        "==",
        "!=",
        "+",
        "-",
        "*",
        "/",
        "5",
        "0",
        "1.5e3",
        "25 degC",
        "3 bar",
        "1 K",
        "true",
        "'on'",
        "abs(",
        "min(",
        "max(",
        "between(",
        "good(",
        "age(",
        "warm/good/x",
        "cold/odd/x",
        "tight/bad/x",
        "plain/stale/b",
        "plain/good/b",
        "plain/none/t",
        "plain/good/n",
        "plain/good/i",
        "condition fine",
        "condition circle",
        "!",
        "&&",
        "||",
        "%",
        "[m",
        "\"",
    ]);
    prop::collection::vec(word, 0..24).prop_map(|words| words.join(" "))
}

/// Generates syntactically valid expressions that combine numbers and booleans.
fn valid_expressions() -> impl Strategy<Value = String> {
    let tag = prop::sample::select(vec![
        "warm/good/x",
        "warm/bad/x",
        "warm/stale/x",
        "warm/odd/x",
        "warm/none/x",
        "warm/good/n",
        "21 degC",
        "3",
    ]);
    let number = (
        tag.clone(),
        prop::sample::select(vec!["+", "-", "*"]),
        0..9u8,
    )
        .prop_map(|(tag, operator, n)| format!("{tag} {operator} {n}"))
        .boxed();
    let number = prop_oneof![
        tag.prop_map(str::to_owned),
        number.clone(),
        (number.clone(), number).prop_map(|(a, b)| format!("max({a}, {b})"))
    ];
    let leaf = (
        number.clone(),
        prop::sample::select(vec!["<", "<=", ">", ">=", "==", "!="]),
        number,
    )
        .prop_map(|(left, comparison, right)| format!("{left} {comparison} {right}"));
    let leaf = prop_oneof![
        leaf,
        Just("plain/good/b".to_owned()),
        Just("plain/bad/b".to_owned()),
        Just("true".to_owned()),
        Just("false".to_owned()),
        Just("condition fine".to_owned()),
        Just("good(warm/bad/x)".to_owned()),
    ];
    leaf.prop_recursive(4, 30, 3, |inner| {
        prop_oneof![
            (
                inner.clone(),
                prop::sample::select(vec!["and", "or", "&&", "||"]),
                inner.clone()
            )
                .prop_map(|(a, operator, b)| format!("({a}) {operator} ({b})")),
            inner.prop_map(|a| format!("not ({a})")),
        ]
    })
}

/// Evaluates twice and asserts that the results are equal. Compares their debug output, because NaN
/// is not equal to itself.
fn evaluate(expression: &Expression) -> String {
    let first_result = format!("{:?}", expression.eval(&SyntheticTags));
    assert_eq!(
        first_result,
        format!("{:?}", expression.eval(&SyntheticTags))
    );
    first_result
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn arbitrary_text_never_panics(text in "\\PC{0,200}") {
        match Expression::parse(&text) {
            Ok(expression) => drop(evaluate(&expression)),
            Err(error) => prop_assert!(error.offset <= text.len() && text.is_char_boundary(error.offset), "{text:?}: {error}"),
        }
    }

    #[test]
    fn arbitrary_tokens_never_panic(text in random_tokens()) {
        if let Ok(expression) = Expression::parse(&text) {
            evaluate(&expression);
            drop(expression.check(&SyntheticTags));
            if let Ok(checked) = Expression::condition(&text, &SyntheticTags) {
                // An expression that passed the type checker never has a type or unit error during
                // evaluation.
                let reason = checked.eval(&SyntheticTags).reason.unwrap_or_default();
                prop_assert!(
                    !["an operand must be", "different types", "incompatible units", "was not resolved"]
                        .iter()
                        .any(|type_error| reason.contains(type_error)),
                    "{text:?}: {reason}"
                );
            }
        }
    }

    #[test]
    fn not_inverts_the_result(text in valid_expressions()) {
        let Ok(expression) = Expression::condition(&text, &SyntheticTags) else { return Ok(()) };
        let negated = Expression::condition(&format!("not ({text})"), &SyntheticTags).expect("within the nesting limit");
        prop_assert_eq!(expression.eval(&SyntheticTags).as_bool().map(|value| !value), negated.eval(&SyntheticTags).as_bool(), "{}", text);
    }

    #[test]
    fn decisive_operand_overrides_the_other(text in valid_expressions()) {
        let Ok(expression) = Expression::condition(&text, &SyntheticTags) else { return Ok(()) };
        prop_assert_eq!(
            Expression::condition(&format!("false and ({text})"), &SyntheticTags)
                .expect("within the limits")
                .eval(&SyntheticTags)
                .as_bool(),
            Some(false)
        );
        prop_assert_eq!(
            Expression::condition(&format!("({text}) or true"), &SyntheticTags).expect("within the limits").eval(&SyntheticTags).as_bool(),
            Some(true)
        );
        let neutral =
            Expression::condition(&format!("({text}) and true"), &SyntheticTags).expect("within the limits").eval(&SyntheticTags).as_bool();
        prop_assert_eq!(neutral, expression.eval(&SyntheticTags).as_bool());
    }
}

#[test]
fn long_chain_is_evaluated() {
    let text = vec!["plain/good/b"; NODES_MAX / 2].join(" or ");
    assert_eq!(
        Expression::parse(&text)
            .expect("within the bounds")
            .eval(&SyntheticTags)
            .as_bool(),
        Some(true)
    );
}
