use super::*;
use crate::computed::integral::PreviousTotal;
use labkeeper_model::Name;
use labkeeper_model::site::{DeviceSpec, DriverKind, Source, ValueType};

const TIMEOUT: Quality = Quality::Bad(BadReason::Timeout);
const NO_VALUE: Quality = Quality::Bad(BadReason::NoValue);

/// The readings of `s/d/a`, which is 1 s old, and of `s/d/b`, which is 7 s old. A timeout keeps the
/// last good reading.
struct TwoTags {
    a: (f64, Quality),
    b: (f64, Quality),
    second: i64,
}

impl Sources for TwoTags {
    fn reading(&self, tag: &TagPath) -> Option<(Input, Timestamp)> {
        let ((value, quality), age) = if tag.tag() == "a" {
            (self.a, 1)
        } else {
            (self.b, 7)
        };
        let input = Input {
            value: Some(Value::F64(value)),
            unit: String::new(),
            quality,
            age: Duration::from_secs(age),
        };
        Some((input, Timestamp::from_millis(self.second * 1_000)))
    }

    fn has_last_good(&self, tag: &TagPath) -> bool {
        self.reading(tag)
            .is_some_and(|(input, _)| input.quality == TIMEOUT)
    }
}

/// Returns a site whose computed tags are `s/calc/t0`, `s/calc/t1` and so on.
fn site(expressions: &[&str]) -> SiteSpec {
    let name = |text: &str| Name::new(text).expect("a name");
    let computed = |(index, text): (usize, &&str)| {
        let spec = TagSpec {
            source: Source::Expression((*text).to_owned()),
            value_type: ValueType::F64,
            ..TagSpec::default()
        };
        (name(&format!("t{index}")), spec)
    };
    let tags = expressions.iter().enumerate().map(computed).collect();
    let calc = DeviceSpec {
        segment: name("s"),
        driver: DriverKind::Computed,
        tags,
        ..DeviceSpec::default()
    };
    let tags = ["a", "b"].map(|tag| (name(tag), TagSpec::default())).into();
    let device = DeviceSpec {
        segment: name("s"),
        tags,
        ..DeviceSpec::default()
    };
    SiteSpec {
        devices: [(name("calc"), calc), (name("d"), device)].into(),
        ..SiteSpec::default()
    }
}

/// Evaluates the first expression.
fn outcome(expressions: &[&str], a: (f64, Quality), b: (f64, Quality)) -> Outcome {
    let sources = TwoTags { a, b, second: 1 };
    Evaluator::new(&site(expressions), "s").evaluate(0, &mut Round::new(&sources, Timestamp(0)))
}

#[test]
fn chain_is_evaluated_at_once_and_has_the_age_of_its_oldest_input() {
    let result = outcome(
        &["s/calc/t1 * s/d/a", "s/d/b + 1"],
        (2.0, Quality::Good),
        (3.0, Quality::Good),
    );
    assert_eq!(
        (result.evaluation.value, result.input_age),
        (Some(Value::F64(8.0)), Duration::from_secs(7))
    );
    let fallback = outcome(
        &["if(good(s/d/b), s/d/b, s/d/a)"],
        (2.0, Quality::Good),
        (3.0, TIMEOUT),
    );
    assert_eq!(
        (fallback.evaluation.value, fallback.input_age),
        (Some(Value::F64(2.0)), Duration::from_secs(1))
    );
}

#[test]
fn last_good_value_is_kept_only_while_all_inputs_keep_theirs() {
    let with_b = |b| {
        let result = outcome(&["s/calc/t1 + 1", "s/d/a / s/d/b"], (2.0, Quality::Good), b);
        (
            result.evaluation.value,
            result.evaluation.quality,
            result.keeps_last_good,
        )
    };
    assert_eq!(with_b((3.0, TIMEOUT)), (None, TIMEOUT, true));
    assert_eq!(
        with_b((3.0, NO_VALUE)),
        (None, NO_VALUE, false),
        "the sensor is broken"
    );
    assert_eq!(
        with_b((0.0, Quality::Good)),
        (None, NO_VALUE, false),
        "division by zero"
    );
}

#[test]
fn window_is_bad_until_it_is_full_and_survives_a_configuration_change() {
    let site = site(&["number(rate(s/d/a, 10 s), Hz)"]);
    let mut evaluator = Evaluator::new(&site, "s");
    let step = |evaluator: &Evaluator, second: i64, quality| {
        let sources = TwoTags {
            a: (2.0 * second as f64, quality),
            b: (0.0, TIMEOUT),
            second,
        };
        let mut round = Round::new(&sources, Timestamp(0));
        let evaluation = evaluator.evaluate(0, &mut round).evaluation;
        for window in round.refills {
            let mut window = window.lock();
            let empty = window.readings.emptied();
            window.finish_refill(empty);
        }
        evaluation
    };
    assert_eq!(
        step(&evaluator, 1, Quality::Good).quality,
        Quality::Bad(BadReason::NotYetRead),
        "the history is being read"
    );
    for second in 2..10 {
        assert_eq!(
            step(&evaluator, second, Quality::Good).quality,
            NO_VALUE,
            "{second}"
        );
    }
    evaluator.compile(&site);
    assert!(
        step(&evaluator, 11, Quality::Good)
            .value
            .expect("a rate")
            .within(&Value::F64(2.0), 1e-9)
    );
    assert_eq!(
        step(&evaluator, 12, TIMEOUT).quality,
        TIMEOUT,
        "a full window does not hide a failed input"
    );
}

#[test]
fn integral_survives_a_configuration_change_and_a_failed_input_until_it_is_reset() {
    let site = site(&["integral(s/d/a * 1 Hz, s/d/b > 0)"]);
    let mut evaluator = Evaluator::new(&site, "s");
    let step = |evaluator: &Evaluator, second: i64, quality, reset| {
        let sources = TwoTags {
            a: (2.0, quality),
            b: (reset, Quality::Good),
            second,
        };
        let mut round = Round::new(&sources, Timestamp::from_millis(second * 1_000));
        let value = evaluator.evaluate(0, &mut round).evaluation.value;
        round.new_totals.iter().for_each(|(_, total)| {
            total
                .lock()
                .resume(Some(PreviousTotal::good(Timestamp(0), 100.0)))
        });
        value.as_ref().and_then(Value::as_f64)
    };
    assert_eq!(
        step(&evaluator, 1, Quality::Good, 0.0),
        None,
        "the history is being read"
    );
    assert_eq!(step(&evaluator, 2, Quality::Good, 0.0), Some(104.0));
    evaluator.set_tags(&site, "s");
    assert_eq!(step(&evaluator, 3, TIMEOUT, 0.0), None);
    assert_eq!(step(&evaluator, 4, Quality::Good, 0.0), Some(108.0));
    assert_eq!(step(&evaluator, 5, Quality::Good, 1.0), Some(0.0));
    assert_eq!(step(&evaluator, 6, Quality::Good, 0.0), Some(2.0));
}
