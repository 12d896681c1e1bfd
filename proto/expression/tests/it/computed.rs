//! The expressions of computed tags: functions, units, quality and validation.

use labkeeper_expression::{
    CHAIN_MAX, Evaluation, Formula, FunctionSet, Input, Inputs, Rules, Statistic, Window,
    check_site, check_site_with,
};
use labkeeper_model::site::{
    Access, ConditionSpec, DeviceSpec, DriverKind, SiteSpec, Source, TagSpec, ValueType,
};
use labkeeper_model::{BadReason, Name, Quality, TagPath, UncertainReason, Value};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::time::Duration;

/// The tags of the device `s/d`, with their units, values and qualities.
const TAGS: [(&str, &str, f64, Quality); 10] = [
    ("margin", "K", 5.0, Quality::Good),
    ("hot", "degC", 25.0, Quality::Good),
    ("cold", "degC", 20.0, Quality::Good),
    ("kelvin", "K", 290.0, Quality::Good),
    ("volts", "mV", 500.0, Quality::Good),
    ("amps", "A", 4.0, Quality::Good),
    ("level", "l", 9.0, Quality::Good),
    (
        "odd",
        "",
        3.0,
        Quality::Uncertain(UncertainReason::OutOfRange),
    ),
    ("old", "", 1.0, Quality::Uncertain(UncertainReason::Stale)),
    ("lost", "", 1.0, Quality::Bad(BadReason::Timeout)),
];

/// The values of [`TAGS`]. The computed tag `s/calc/rise` is 5 K, every mean is 10, and every rate
/// is 0.5 per second.
struct Readings;

impl Inputs for Readings {
    fn input(&self, tag: &TagPath) -> Option<Input> {
        let (_, unit, value, quality) = TAGS
            .into_iter()
            .chain([("rise", "K", 5.0, Quality::Good)])
            .find(|row| row.0 == tag.tag())?;
        Some(Input {
            value: Some(Value::F64(value)),
            unit: unit.to_owned(),
            quality,
            age: Duration::ZERO,
        })
    }

    fn window(&self, window: &Window) -> Result<f64, (BadReason, String)> {
        Ok(if window.statistic == Statistic::Mean {
            10.0
        } else {
            0.5
        })
    }
}

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn computed(expression: &str, unit: &str) -> TagSpec {
    TagSpec {
        source: Source::Expression(expression.to_owned()),
        value_type: ValueType::F64,
        unit: unit.to_owned(),
        ..TagSpec::default()
    }
}

/// Returns a site with [`TAGS`], the write-only tag `s/d/out`, the difference `s/calc/rise`, and
/// these computed tags.
fn site(more: Vec<(String, TagSpec)>) -> SiteSpec {
    let tags = TAGS.into_iter().map(|(tag, unit, ..)| {
        (
            name(tag),
            TagSpec {
                unit: unit.to_owned(),
                ..TagSpec::default()
            },
        )
    });
    let tags = tags
        .chain([(
            name("out"),
            TagSpec {
                access: Access::Write,
                ..TagSpec::default()
            },
        )])
        .collect();
    let device = DeviceSpec {
        segment: name("s"),
        tags,
        ..DeviceSpec::default()
    };
    let tags = more
        .into_iter()
        .map(|(tag, spec)| (name(&tag), spec))
        .chain([(name("rise"), computed("s/d/hot - s/d/cold", "K"))]);
    let calc = DeviceSpec {
        segment: name("s"),
        driver: DriverKind::Computed,
        tags: tags.collect(),
        ..DeviceSpec::default()
    };
    SiteSpec {
        devices: [(name("d"), device), (name("calc"), calc)].into(),
        ..SiteSpec::default()
    }
}

fn eval(expression: &str, unit: &str) -> Evaluation {
    Formula::new(&computed(expression, unit), &site(vec![]))
        .expect(expression)
        .eval(&Readings)
}

/// Returns the problems of a site as one text.
fn problems(site: &SiteSpec, functions: FunctionSet) -> String {
    let rules = if functions == FunctionSet::Basic {
        Rules::Level3
    } else {
        Rules::Level4
    };
    check_site_with(site, functions, rules)
        .iter()
        .map(ToString::to_string)
        .collect()
}

#[test]
fn results_are_converted_to_the_unit_of_the_tag() {
    for (expression, unit, expected) in [
        ("s/d/hot - s/d/cold", "K", 5.0),
        ("s/d/hot - s/d/cold", "degF", 9.0),
        ("s/d/hot", "K", 298.15),
        ("s/d/hot - 0.5", "K", 297.65),
        ("(s/d/hot + s/d/cold) / 2", "K", 295.65),
        ("0.5 * s/d/hot + 0.5 * s/d/cold", "K", 295.65),
        ("s/d/hot - s/d/kelvin", "mK", 8_150.0),
        ("s/d/hot - (s/d/hot - s/d/cold)", "K", 293.15),
        ("abs(s/d/cold - s/d/hot)", "K", 5.0),
        ("max(s/d/hot, s/d/kelvin)", "K", 298.15),
        ("s/calc/rise", "degC", 5.0),
        ("s/d/cold + s/calc/rise", "degC", 25.0),
        ("s/calc/rise + s/d/cold", "degC", 25.0),
        ("mean(s/calc/rise, 1 min)", "degC", 10.0),
        ("mean(s/d/hot, 1 min)", "K", 283.15),
        ("rate(s/d/hot, 5 min)", "K/min", 30.0),
        ("rate(s/d/hot, 5 min)", "mK/s", 500.0),
        ("rate(s/d/level, 1 h)", "l/min", 30.0),
        ("if(rate(s/d/hot, 5 min) > 29 K/min, 1, 0)", "", 1.0),
        ("number(s/d/volts, V) * number(s/d/amps, A)", "W", 2.0),
        (
            "number(s/d/hot, K) + number(s/d/hot - s/d/cold, K)",
            "",
            303.15,
        ),
        ("if(s/d/amps > 5 A, 1 V, s/d/volts)", "V", 0.5),
        ("if(s/d/amps > 5 A, s/d/hot, s/d/kelvin)", "K", 290.0),
        (
            "table(s/d/volts, 1 V, -10 degC, 0.4, 50, 0.1, 90)",
            "K",
            313.15,
        ),
        ("1.02 * s/d/hot - 0.3", "K", 298.35),
        ("1.02 * s/d/kelvin", "degC", 22.65),
        ("1.02 * s/d/hot - s/d/cold", "K", 5.5),
        ("s/d/kelvin - (1.02 * s/d/hot - 0.3)", "K", -8.35),
        ("30 - s/d/hot", "K", 5.0),
        ("s/d/hot + s/d/margin", "degC", 30.0),
        ("s/d/margin + s/d/hot", "K", 303.15),
        ("s/d/hot + 5 K", "degC", 30.0),
        ("s/d/hot + 2 W * 3 K/W", "degC", 31.0),
        ("(s/d/hot + s/d/kelvin) / 2", "K", 294.075),
        ("0.2 * s/d/kelvin + 0.8 * s/d/hot", "K", 296.52),
        (
            "if(s/d/hot - s/calc/rise > s/d/kelvin - s/calc/rise, 1, 0)",
            "",
            1.0,
        ),
        ("s/d/hot", "kK", 0.29815),
        ("s/d/volts * s/d/amps", "W", 2.0),
        ("s/d/volts / s/d/amps", "mohm", 125.0),
        ("500 pA + 1 nA", "nA", 1.5),
        ("4 [kJ/(kg K)] * 2 kg/s * s/calc/rise", "kW", 40.0),
        ("s/d/volts * 50 % + 1", "mV", 251.0),
        ("2 kW * 30 min * 3 EUR/kWh", "EUR", 3.0),
        ("integral(s/d/volts * s/d/amps)", "mJ", 2_000.0),
        ("counter_rate(s/d/level, 1 h)", "l/min", 30.0),
        ("window_max(s/d/hot, 1 h)", "K", 273.65),
        (
            "round(2.5) + round(1.26, 1) + round(149, -2) + floor(-0.5) + ceil(0.1)",
            "",
            104.3,
        ),
        ("round(s/d/volts / 3)", "mV", 167.0),
        ("sin(30 deg) + cos(0) + tan(45 deg)", "", 2.5),
        (
            "atan2(s/d/volts, 0.5 V) + asin(1) + acos(1) + atan(1)",
            "deg",
            180.0,
        ),
        ("sqrt(16) + pow(2, 3) + log10(1000) + ln(exp(2))", "", 17.0),
    ] {
        let result = eval(expression, unit);
        assert!(
            result
                .value
                .as_ref()
                .is_some_and(|value| value.within(&Value::F64(expected), 1e-9)),
            "{expression}: {result:?}"
        );
    }
}

#[test]
fn undefined_result_is_bad_and_has_a_reason() {
    for (expression, reason) in [
        (
            "sqrt(-1)",
            "sqrt has no result, because its argument is negative",
        ),
        ("ln(0)", "ln has no result"),
        ("pow(-8, 0.5)", "pow has no result"),
        ("exp(1000)", "too large"),
        ("1 / (2 - 2)", "division by zero"),
        ("table(3, 1, 10, 2, 20)", "outside its range of 1 to 2"),
    ] {
        let result = eval(expression, "");
        assert_eq!(
            (&result.value, result.quality),
            (&None, Quality::Bad(BadReason::NoValue)),
            "{expression}"
        );
        assert!(
            result
                .reason
                .as_ref()
                .is_some_and(|text| text.contains(reason)),
            "{result:?}"
        );
    }
}

#[test]
fn result_has_the_worst_quality_of_its_inputs_and_no_substitute_value() {
    for (expression, value, quality) in [
        ("sqrt(s/d/odd + 1)", Some(2.0), "uncertain:out_of_range"),
        ("s/d/odd + s/d/old", None, "uncertain:stale"),
        ("s/d/old + s/d/lost", None, "bad:timeout"),
        ("0 * s/d/lost", None, "bad:timeout"),
        ("mean(s/d/lost, 1 min)", None, "bad:timeout"),
        ("if(s/d/lost > 0, 1, 2)", None, "bad:timeout"),
        ("if(good(s/d/lost), s/d/lost, 7)", Some(7.0), "good"),
    ] {
        let result = eval(expression, "");
        assert_eq!(
            (result.value, result.quality.as_str()),
            (value.map(Value::F64), quality),
            "{expression}"
        );
    }
}

#[test]
fn invalid_computed_tag_is_refused_at_its_key() {
    for (expression, unit, expected) in [
        ("s/d/gone + 1", "", "there is no tag s/d/gone"),
        ("s/d/out", "", "write-only"),
        ("s/d/hot", "bar", "cannot be converted to the tag's unit"),
        ("s/d/hot", "", "add unit = \"degC\""),
        (
            "s/d/hot - 20 degC",
            "K",
            "may be a temperature or a temperature difference",
        ),
        ("rate(s/d/hot, 1 min)", "K", "cannot be converted"),
        ("rate(s/d/hot, 1 min)", "bar/min", "cannot be converted"),
        ("s/d/volts * s/d/amps", "J", "cannot be converted"),
        ("s/d/hot * s/d/amps", "K*A", "depends on the zero"),
        ("2 [N m] * 60 rpm", "W", "cannot be converted"),
        ("2 [J/kg K] * 1 kg", "J/K", "number(x, UNIT)"),
        ("sin(s/d/volts)", "", "are incompatible units"),
        ("2 * integral(s/d/amps)", "Ah", "whole expression"),
        ("integral(s/d/amps, 1 h)", "Ah", "expected true or false"),
        ("log10(s/d/volts)", "", "number(x, UNIT)"),
        ("number(s/d/volts, A)", "", "are incompatible units"),
        (
            "if(true, s/d/volts, s/d/amps)",
            "V",
            "are incompatible units",
        ),
        ("s/d/amps > 1", "", "add type = \"bool\""),
        ("mean(s/d/amps, 25 h)", "A", "from 1 s to 24 h"),
        ("mean(s/d/amps, 60)", "A", "from 1 s to 24 h"),
        ("mean(2 * s/d/amps, 1 min)", "A", "must be a tag"),
        ("table(1, 0, 0, 2, 1, 1, 2)", "", "strictly increase"),
        ("table(1, 0, 0, 2)", "", "pairs"),
        ("s/calc/x + 1 K", "K", "cycle: s/calc/x -> s/calc/x"),
    ] {
        let text = problems(
            &site(vec![("x".into(), computed(expression, unit))]),
            FunctionSet::Stateless,
        );
        assert!(
            text.starts_with("devices.calc.tags.x.expr: ") && text.contains(expected),
            "{expression}: {text}"
        );
    }
    let slow = TagSpec {
        poll: Some(Duration::from_secs(40)),
        ..computed("mean(s/d/amps, 1 min)", "A")
    };
    assert!(
        problems(&site(vec![("x".into(), slow)]), FunctionSet::Stateless)
            .contains("shorter than two polls")
    );
}

#[test]
fn surprising_result_has_a_warning_and_an_ordinary_one_has_none() {
    for (expression, unit, expected) in [
        ("s/d/hot * 1.8 + 32", "degF", "applied twice"),
        ("s/d/kelvin - 273.15", "degC", "applied twice"),
        ("2 mbar * 0.750062", "Torr", "applied twice"),
        ("s/d/volts / 1000", "V", "applied twice"),
        ("s/d/volts * s/d/amps / 1000", "W", "applied twice"),
        ("s/d/volts / 1 V", "%", "ratio is not converted"),
        ("s/d/hot - s/d/margin", "degC", "counts as a temperature"),
        ("2 * s/d/hot", "K", "as one temperature"),
        ("s/d/volts + 1", "V", "added in mV"),
        ("round(s/d/volts)", "V", "rounded in mV"),
        ("1.02 * s/d/hot - 0.3", "K", ""),
        ("s/d/hot + s/d/margin", "degC", ""),
        ("s/d/hot - s/d/kelvin", "K", ""),
        ("(s/d/hot + s/d/cold) / 2", "K", ""),
        ("100 * s/d/volts / 1 V", "%", ""),
        ("number(s/d/volts, mV) / 1000", "V", ""),
    ] {
        let formula = Formula::new(&computed(expression, unit), &site(vec![])).expect(expression);
        let (message, _) = formula.warning().unwrap_or_default();
        assert!(
            message.contains(expected) && message.is_empty() == expected.is_empty(),
            "{expression}: {message}"
        );
    }
}

#[test]
fn subtracted_margin_is_right_in_kelvin_and_has_a_warning_when_another_tag_converts_it() {
    assert!(
        eval("s/d/hot - s/d/margin", "K")
            .value
            .expect("a value")
            .within(&Value::F64(293.15), 1e-9)
    );
    let site = site(vec![(
        "limit".into(),
        computed("s/d/hot - s/d/margin", "K"),
    )]);
    for (expression, unit, warns) in [
        ("s/calc/limit", "degC", true),
        ("number(s/calc/limit, degC)", "", true),
        ("s/calc/limit", "mK", false),
    ] {
        assert_eq!(
            Formula::new(&computed(expression, unit), &site)
                .expect(expression)
                .warning()
                .is_some(),
            warns,
            "{expression}"
        );
    }
}

#[test]
fn level_3_refuses_newer_expressions_with_its_own_texts() {
    for (expression, unit, expected) in [
        (
            "s/d/volts * s/d/amps",
            "W",
            "mV times A is not a supported unit",
        ),
        (
            "1 / s/d/amps",
            "1/A",
            "dividing by A gives a unit that is not supported",
        ),
        ("s/d/amps", "pA", "pA and A are incompatible units"),
        (
            "s/d/hot + 5 K",
            "degC",
            "may be a temperature or a temperature difference",
        ),
        ("sin(1)", "", "pow, if, number, table, mean or rate"),
        ("window_min(s/d/amps, 1 h)", "A", "there is no function"),
        ("integral(s/d/amps)", "Ah", "there is no function"),
    ] {
        let site = site(vec![("x".into(), computed(expression, unit))]);
        let text: String = check_site_with(&site, FunctionSet::Stateless, Rules::Level3)
            .iter()
            .map(ToString::to_string)
            .collect();
        assert!(text.contains(expected), "{expression}: {text}");
        assert_eq!(check_site(&site), [], "{expression}");
    }
}

#[test]
fn integral_must_be_recorded() {
    let unrecorded = TagSpec {
        record: None,
        ..computed("integral(s/d/amps)", "Ah")
    };
    assert!(
        problems(
            &site(vec![("x".into(), unrecorded)]),
            FunctionSet::Stateless
        )
        .contains("must be recorded")
    );
}

#[test]
fn chains_of_computed_tags_are_limited() {
    let chain = |length: usize| {
        let link = |index: usize| {
            if index == 0 {
                "s/d/amps".to_owned()
            } else {
                format!("s/calc/t{}", index - 1)
            }
        };
        check_site(&site(
            (0..length)
                .map(|index| (format!("t{index}"), computed(&link(index), "A")))
                .collect(),
        ))
        .len()
    };
    assert_eq!([chain(CHAIN_MAX), chain(CHAIN_MAX + 1)], [0, 1]);
}

#[test]
fn conditions_get_the_new_functions_at_level_3_and_cannot_mistake_a_difference_for_a_temperature() {
    let check = |expr: &str, functions| {
        let condition = ConditionSpec {
            expr: expr.to_owned(),
            description: String::new(),
        };
        problems(
            &SiteSpec {
                conditions: [(name("c"), condition)].into(),
                ..site(vec![])
            },
            functions,
        )
    };
    assert_eq!(check("sqrt(4) > 1", FunctionSet::Stateless), "");
    assert_eq!(
        check("sqrt(4) > 1", FunctionSet::Basic),
        "conditions.c.expr: there is no function \"sqrt\", at \"sqrt(4) > 1\"; use abs, min, max, between, good or age"
    );
    assert!(
        check("mean(s/d/amps, 1 min) > 1", FunctionSet::Stateless)
            .contains("only a computed tag can use mean")
    );
    assert_eq!(check("s/calc/rise < 5 K", FunctionSet::Stateless), "");
    assert!(check("s/calc/rise < 5 degC", FunctionSet::Stateless).contains("different zeros"));
}

/// Generates expressions that are mostly valid, from all functions.
fn expression() -> impl Strategy<Value = String> {
    let leaf = "s/d/(hot|cold|kelvin|odd|old|lost)|s/calc/rise|-?[0-9]{1,3}( K)?|0|1e308|(mean|rate)\\(s/d/(hot|odd), [0-9] min\\)";
    leaf.prop_recursive(4, 16, 2, |inner| {
        (
            0..8,
            inner.clone(),
            inner,
            "[-+*/]",
            "sqrt|exp|ln|log10|abs|round|sin|acos",
        )
            .prop_map(|(form, a, b, operator, function)| match form {
                0 => format!("{function}({a})"),
                1 => format!("pow({a}, {b})"),
                2 => format!("if({a} < {b}, {a}, {b})"),
                3 => format!("number({a}, K)"),
                4 => format!("table({a}, -5, 1, 30, 2)"),
                _ => format!("({a} {operator} {b})"),
            })
    })
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn accepted_formula_gives_a_finite_number_or_a_reason(text in expression(), unit in "|K|degC|K/min") {
        if let Ok(formula) = Formula::new(&computed(&text, &unit), &site(vec![])) {
            let result = formula.eval(&Readings);
            prop_assert_ne!(result.quality, Quality::Bad(BadReason::Configuration), "{:?}", result.reason);
            match result.value {
                Some(value) => prop_assert!(value.as_f64().is_some_and(f64::is_finite)),
                None => prop_assert!(result.reason.is_some() && result.quality != Quality::Good),
            }
        }
    }

    #[test]
    fn damaged_expression_is_refused_without_a_panic(text in expression(), at in 0..200_usize, inserted in "[(),°\\[ a-]{0,2}") {
        let at = at % (text.len() + 1);
        let damaged = format!("{}{inserted}{}", &text[..at], text.get(at + 1..).unwrap_or_default());
        if let Err(error) = Formula::new(&computed(&damaged, "K"), &site(vec![])) {
            prop_assert!(error.offset <= damaged.len() && !error.remedy.is_empty());
        }
    }

    #[test]
    fn calibration_gives_the_same_temperature_in_every_unit(gain in 0.1..3.0_f64, offset in -9.0..9.0_f64) {
        let celsius = gain * 25.0 + offset;
        for (unit, expected) in [("degC", celsius), ("K", celsius + 273.15), ("degF", celsius * 1.8 + 32.0)] {
            let value = eval(&format!("{gain} * s/d/hot + {offset}"), unit).value.expect("a value");
            prop_assert!(value.within(&Value::F64(expected), 1e-9), "{} {}", value, unit);
        }
    }

    #[test]
    fn table_passes_through_its_points(ys in prop::collection::vec(-1000..1000_i32, 2..50), index in 0..50_usize) {
        let index = index % ys.len();
        let points: Vec<String> = ys.iter().enumerate().map(|(x, y)| format!("{x}, {y}")).collect();
        prop_assert_eq!(eval(&format!("table({index}, {})", points.join(", ")), "").value, Some(Value::F64(ys[index].into())));
    }
}
