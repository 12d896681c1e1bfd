use super::*;
use crate::condition::ConditionLevel;
use crate::inputs::{LastWrite, RampPosition};
use labkeeper_expression::Input;
use labkeeper_model::site::{Levels, SiteSpec, TagSpec, Verify};
use labkeeper_model::{BadReason, Moment};
use std::cell::RefCell;
use std::time::Duration;

/// The inputs that a test sets for a detector.
#[derive(Default)]
struct TestInputs {
    other: RefCell<Option<Sample>>,
    setpoint: RefCell<Option<Value>>,
    ramp: Option<RampPosition>,
    written: RefCell<Option<LastWrite>>,
}

impl labkeeper_expression::Inputs for TestInputs {
    fn input(&self, _: &TagPath) -> Option<Input> {
        let Sample { value, quality, .. } = self.other.borrow().clone()?;
        Some(Input {
            value,
            unit: String::new(),
            quality,
            age: Duration::ZERO,
        })
    }
}

impl Inputs for TestInputs {
    fn setpoint(&self, _: &TagPath) -> Option<Value> {
        self.setpoint.borrow().clone()
    }
    fn ramp_position(&self, _: &TagPath) -> Option<RampPosition> {
        self.ramp
    }
    fn last_write(&self, _: &TagPath) -> Option<LastWrite> {
        self.written.borrow().clone()
    }
}

fn tag(name: &str) -> TagPath {
    TagPath::parse(&format!("cryo/chiller/{name}")).expect("a tag")
}

fn now(ms: i64) -> Now {
    Now {
        time: Timestamp::from_millis(ms),
        moment: Moment(u64::try_from(ms).expect("positive") * 1_000_000),
    }
}

fn good(ms: i64, value: Value) -> Sample {
    Sample {
        time: Timestamp::from_millis(ms),
        value: Some(value),
        quality: Quality::Good,
    }
}

fn bad(ms: i64) -> Sample {
    Sample {
        quality: Quality::Bad(BadReason::Timeout),
        ..good(ms, Value::F64(20.0))
    }
}

struct Fixture {
    detector: Detector,
    inputs: TestInputs,
}

impl Fixture {
    fn new(kind: AlarmKind) -> Self {
        Self::taking_over(
            AlarmSpec {
                kind,
                ..AlarmSpec::default()
            },
            RecordedCondition::default(),
        )
    }

    fn taking_over(spec: AlarmSpec, recorded: RecordedCondition) -> Self {
        let name = |text: &str| Name::new(text).expect("a name");
        let verify = Verify {
            readback: name("actual"),
            tolerance: 0.1,
            relative: 0.0,
            timeout: Duration::from_secs(1),
        };
        let device = DeviceSpec {
            segment: name("cryo"),
            tags: [
                (
                    name("temperature"),
                    TagSpec {
                        verify: Some(verify),
                        ..TagSpec::default()
                    },
                ),
                (name("pump"), TagSpec::default()),
            ]
            .into(),
            ..DeviceSpec::default()
        };
        let site = SiteSpec {
            devices: [(name("chiller"), device.clone())].into(),
            ..SiteSpec::default()
        };
        let detector = Detector::new(
            (&name("chiller"), &device),
            &name("temperature"),
            &spec,
            &site,
            recorded,
            now(0),
        );
        Self {
            detector,
            inputs: TestInputs::default(),
        }
    }

    fn read(&mut self, ms: i64, value: f64) -> Vec<AlarmReport> {
        self.feed(&good(ms, Value::F64(value)), ms)
    }

    fn feed(&mut self, sample: &Sample, ms: i64) -> Vec<AlarmReport> {
        self.detector.handle_sample(sample, now(ms), &self.inputs);
        self.take_reports()
    }

    fn wait(&mut self, ms: i64) -> Vec<AlarmReport> {
        self.detector.handle_time(now(ms), &self.inputs);
        self.take_reports()
    }

    fn take_reports(&mut self) -> Vec<AlarmReport> {
        let reports = self
            .detector
            .pending()
            .iter()
            .map(|(_, report)| report.clone())
            .collect();
        self.detector.mark_delivered(Timestamp(i64::MAX));
        reports
    }
}

fn active(severity: u8, value: f64) -> Vec<AlarmReport> {
    vec![AlarmReport::Active {
        severity,
        value: Some(Value::F64(value)),
    }]
}

fn clear(value: f64) -> Vec<AlarmReport> {
    vec![AlarmReport::Clear {
        value: Some(Value::F64(value)),
    }]
}

#[test]
fn over_range_raises_a_high_alarm_and_under_range_only_blinds_it() {
    let mut fixture = Fixture::new(AlarmKind::Levels(Levels {
        hi: Some(30.0),
        ..Levels::default()
    }));
    let beyond = |ms, reason| Sample {
        quality: Quality::Bad(reason),
        ..bad(ms)
    };

    let raised = AlarmReport::Active {
        severity: 1,
        value: Some(Value::Text("over range".into())),
    };
    assert_eq!(
        fixture.feed(&beyond(100, BadReason::OverRange), 100),
        [raised]
    );

    assert_eq!(fixture.feed(&beyond(200, BadReason::UnderRange), 200), []);
    fixture.wait(20_000);
    assert_eq!(
        fixture.detector.unevaluated_cause(),
        Some("bad:under_range")
    );
}

#[test]
fn level_alarm_follows_its_limits() {
    let levels = Levels {
        hi: Some(30.0),
        hihi: Some(40.0),
        ..Levels::default()
    };
    let mut fixture = Fixture::new(AlarmKind::Levels(levels));
    assert_eq!(fixture.read(100, 20.0), []);
    assert_eq!(fixture.read(200, 30.0), active(1, 30.0));
    assert_eq!(
        fixture.read(300, 41.0),
        active(2, 41.0),
        "a higher severity must be reported"
    );
    assert_eq!(fixture.read(400, 20.0), clear(20.0));
    assert_eq!(
        fixture.feed(&good(500, Value::F64(f64::NAN)), 500),
        [],
        "NaN cannot be evaluated"
    );
}

#[test]
fn alarm_of_a_tag_on_request_has_a_bad_quality_only_after_a_failed_reading() {
    let mut fixture = Fixture::new(AlarmKind::Levels(Levels {
        hi: Some(30.0),
        ..Levels::default()
    }));
    fixture.detector.is_on_request = true;
    assert_eq!(fixture.wait(60_000), []);
    assert_eq!(fixture.read(61_000, 31.0), active(1, 31.0));
    assert_eq!(fixture.wait(120_000), []);
    assert_eq!(fixture.feed(&bad(121_000), 121_000).len(), 1);
}

#[test]
fn deviation_alarm_compares_with_another_tag_or_the_setpoint() {
    let mut fixture = Fixture::new(AlarmKind::Deviation {
        from: Some(tag("pump")),
        limit: 2.0,
    });
    *fixture.inputs.other.borrow_mut() = Some(good(0, Value::I64(18)));
    assert_eq!(fixture.read(100, 20.0), []);
    assert_eq!(fixture.read(200, 20.1), active(1, 20.1));
    *fixture.inputs.other.borrow_mut() = Some(bad(0));
    assert_eq!(
        fixture.read(300, 18.0),
        [],
        "without the other tag, the condition must not change"
    );
    *fixture.inputs.other.borrow_mut() = Some(good(0, Value::I64(18)));
    assert_eq!(fixture.read(400, 18.0), clear(18.0));
    let mut fixture = Fixture::new(AlarmKind::Deviation {
        from: None,
        limit: 2.0,
    });
    assert_eq!(
        fixture.read(100, 99.0),
        [],
        "there is no setpoint to compare with"
    );
    *fixture.inputs.setpoint.borrow_mut() = Some(Value::F64(25.0));
    assert_eq!(fixture.read(200, 99.0), active(1, 99.0));
}

#[test]
fn deviation_alarm_compares_with_the_position_of_a_ramp() {
    let mut fixture = Fixture::new(AlarmKind::Deviation {
        from: None,
        limit: 2.0,
    });
    *fixture.inputs.setpoint.borrow_mut() = Some(Value::F64(100.0));
    fixture.inputs.ramp = Some(RampPosition::Unknown);
    assert_eq!(fixture.read(100, 0.0), []);

    fixture.inputs.ramp = Some(RampPosition::At(10.0));
    assert_eq!(fixture.read(200, 9.0), []);
    assert_eq!(fixture.read(300, 5.0), active(1, 5.0));

    fixture.inputs.ramp = Some(RampPosition::Unknown);
    assert_eq!(fixture.read(400, 100.0), [], "the alarm keeps its state");
}

#[test]
fn forced_ramp_is_no_discrepancy() {
    let mut fixture = Fixture::new(AlarmKind::Discrepancy {
        tolerance: 1.0,
        settle: Duration::from_secs(1),
    });
    *fixture.inputs.written.borrow_mut() = Some(LastWrite {
        value: Value::F64(80.0),
        age: Duration::from_secs(60),
    });
    fixture.inputs.ramp = Some(RampPosition::At(40.0));
    assert_eq!(fixture.read(100, 40.0), []);

    fixture.inputs.ramp = None;
    assert_eq!(fixture.read(200, 40.0), active(1, 40.0));
}

#[test]
fn rate_window_restarts_after_a_gap() {
    let mut fixture = Fixture::new(AlarmKind::Rate {
        per_s: 1.0,
        over: Duration::from_secs(1),
    });
    assert_eq!(fixture.read(0, 20.0), []);
    assert_eq!(fixture.read(1000, 23.0), active(1, 23.0));
    assert_eq!(
        fixture.wait(4000),
        [AlarmReport::Bad {
            cause: "the tag is not being read".into()
        }]
    );
    assert_eq!(
        fixture.read(9000, 90.0),
        [AlarmReport::Good],
        "a change across the gap must not count as a rate"
    );
    assert_eq!(fixture.read(10_000, 90.0), clear(90.0));
}

#[test]
fn equals_alarm_matches_a_value() {
    let mut fixture = Fixture::new(AlarmKind::Equals {
        value: Value::Bool(true),
    });
    assert_eq!(fixture.feed(&good(0, Value::Bool(false)), 0), []);
    assert_eq!(
        fixture.feed(&good(100, Value::Bool(true)), 100),
        [AlarmReport::Active {
            severity: 1,
            value: Some(Value::Bool(true))
        }]
    );
    assert_eq!(
        fixture.feed(&good(200, Value::Bool(false)), 200),
        [AlarmReport::Clear {
            value: Some(Value::Bool(false))
        }]
    );
    let mut fixture = Fixture::new(AlarmKind::Equals {
        value: Value::I64(3),
    });
    assert_eq!(
        fixture.feed(&good(0, Value::U64(3)), 0).len(),
        1,
        "numbers are compared as numbers"
    );
}

#[test]
fn change_is_detected_across_a_takeover() {
    let mut fixture = Fixture::new(AlarmKind::Changed);
    assert_eq!(
        fixture.read(0, 1.0),
        [],
        "the first reading is not a change"
    );
    assert_eq!(fixture.read(100, 1.0), []);
    assert_eq!(
        fixture.read(200, 2.0),
        [active(1, 2.0), clear(2.0)].concat()
    );
    let mut fixture = Fixture::new(AlarmKind::Changed);
    fixture.detector.handle_last_known(Value::F64(1.0));
    assert_eq!(fixture.read(0, 2.0).len(), 2);
}

#[test]
fn discrepancy_uses_the_readback_once_a_write_has_settled() {
    let mut fixture = Fixture::new(AlarmKind::Discrepancy {
        tolerance: 0.5,
        settle: Duration::from_secs(5),
    });
    assert_eq!(fixture.detector.sources(), [tag("actual")]);
    assert_eq!(fixture.read(0, 1.0), [], "nothing was written");
    let written = |age| {
        Some(LastWrite {
            value: Value::F64(10.0),
            age: Duration::from_secs(age),
        })
    };
    *fixture.inputs.written.borrow_mut() = written(4);
    assert_eq!(fixture.read(100, 1.0), []);
    *fixture.inputs.written.borrow_mut() = written(5);
    assert_eq!(fixture.read(200, 1.0), active(1, 1.0));
    *fixture.inputs.written.borrow_mut() = written(0);
    assert_eq!(
        fixture.read(300, 1.0),
        [],
        "a new write restarts the settling time and keeps the condition"
    );
    assert_eq!(
        fixture.read(400, 9.6),
        clear(9.6),
        "the alarm clears as soon as the readback agrees"
    );
}

#[test]
fn stale_alarm_becomes_active_instead_of_bad() {
    let mut fixture = Fixture::new(AlarmKind::Stale {
        after: Duration::from_secs(5),
    });
    assert_eq!(fixture.read(1000, 1.0), []);
    assert_eq!(fixture.feed(&bad(2000), 2000), []);
    assert_eq!(fixture.wait(6000), []);
    assert_eq!(
        fixture.wait(6001),
        [AlarmReport::Active {
            severity: 1,
            value: None
        }]
    );
    assert_eq!(
        fixture.feed(&bad(7000), 7000),
        [],
        "a bad reading must not clear the alarm"
    );
    assert_eq!(fixture.read(8000, 1.0), clear(1.0));
}

#[test]
fn expression_is_evaluated_on_readings_and_periodically() {
    let mut fixture = Fixture::new(AlarmKind::Expression {
        source: "cryo/chiller/pump > 10".into(),
    });
    assert_eq!(
        fixture.detector.sources(),
        [tag("pump"), tag("temperature")]
    );
    *fixture.inputs.other.borrow_mut() = Some(good(0, Value::F64(11.0)));
    assert_eq!(
        fixture.feed(&bad(100), 100),
        [AlarmReport::Active {
            severity: 1,
            value: None
        }],
        "the quality of the alarm's own tag does not matter"
    );
    *fixture.inputs.other.borrow_mut() = None;
    assert_eq!(fixture.wait(2000), []);
    assert_eq!(
        fixture.wait(3000),
        [AlarmReport::Bad {
            cause: "there is no tag cryo/chiller/pump".into()
        }]
    );
    *fixture.inputs.other.borrow_mut() = Some(good(0, Value::F64(9.0)));
    assert_eq!(
        fixture.wait(4000),
        [AlarmReport::Good, AlarmReport::Clear { value: None }]
    );
}

#[test]
fn lost_responses_never_change_the_condition() {
    let mut fixture = Fixture::new(AlarmKind::Levels(Levels {
        hi: Some(30.0),
        ..Levels::default()
    }));
    assert_eq!(fixture.read(0, 31.0), active(1, 31.0));
    assert_eq!(fixture.feed(&bad(500), 500), []);
    assert_eq!(fixture.read(1000, 31.0), []);
    assert_eq!(fixture.feed(&bad(1500), 1500), []);
    assert_eq!(
        fixture.feed(&bad(3100), 3100),
        [AlarmReport::Bad {
            cause: "bad:timeout".into()
        }]
    );
    assert_eq!(
        fixture.feed(&bad(3600), 3600),
        [],
        "bad quality is reported once, and neither clears nor raises the alarm"
    );
    assert_eq!(
        fixture.read(9000, 20.0),
        [vec![AlarmReport::Good], clear(20.0)].concat()
    );
}

#[test]
fn new_owner_waits_for_a_fresh_reading_and_keeps_the_deadband() {
    let kind = AlarmKind::Levels(Levels {
        hi: Some(30.0),
        ..Levels::default()
    });
    let spec = AlarmSpec {
        kind,
        deadband: 1.0,
        ..AlarmSpec::default()
    };
    let recorded = RecordedCondition {
        level: ConditionLevel::Active(1),
        ..RecordedCondition::default()
    };
    let mut fixture = Fixture::taking_over(spec, recorded);
    for ms in (0..=10_000).step_by(500) {
        assert_eq!(
            fixture.feed(&bad(ms), ms),
            [],
            "a takeover must not cause a report"
        );
    }
    assert_eq!(
        fixture.read(10_000, 29.5),
        [],
        "the condition still holds within the deadband"
    );
    assert_eq!(fixture.read(10_100, 28.9), clear(28.9));
}

#[test]
fn unevaluable_suppression_ends_but_survives_a_takeover() {
    let spec = AlarmSpec {
        kind: AlarmKind::Levels(Levels {
            hi: Some(30.0),
            ..Levels::default()
        }),
        suppress_when: Some("cryo/chiller/pump > 10".into()),
        ..AlarmSpec::default()
    };
    let mut fixture = Fixture::taking_over(
        spec,
        RecordedCondition {
            is_suppressed: true,
            ..RecordedCondition::default()
        },
    );
    assert_eq!(
        fixture.wait(9_000),
        [],
        "the recorded suppression stays until the rule can be evaluated"
    );
    *fixture.inputs.other.borrow_mut() = Some(good(0, Value::F64(11.0)));
    assert_eq!(fixture.wait(9_500), []);
    assert_eq!(fixture.read(9_500, 20.0), []);
    *fixture.inputs.other.borrow_mut() = None;
    assert_eq!(fixture.wait(11_000), []);
    assert_eq!(
        fixture.wait(12_000)[0],
        AlarmReport::Suppressed(false),
        "the rule could not be evaluated for too long"
    );
}

#[test]
fn stale_alarm_is_not_blind_after_a_time_without_an_owner() {
    let spec = AlarmSpec {
        kind: AlarmKind::Stale {
            after: Duration::from_secs(60),
        },
        ..AlarmSpec::default()
    };
    let recorded = RecordedCondition {
        is_bad: true,
        ..RecordedCondition::default()
    };
    let Fixture {
        mut detector,
        inputs,
    } = Fixture::taking_over(spec, recorded);

    detector.handle_sample(&good(100, Value::F64(20.0)), now(100), &inputs);
    assert_eq!(detector.unevaluated_cause(), None);
    assert_eq!(detector.pending()[0].1, AlarmReport::Good);
}

#[test]
fn stale_alarm_counts_the_silence_under_an_earlier_owner_until_a_reading() {
    let mut fixture = Fixture::new(AlarmKind::Stale {
        after: Duration::from_secs(60),
    });
    fixture
        .detector
        .handle_past(&PastWindow::Silence(Duration::from_secs(50)));
    assert_eq!(fixture.wait(9_000), []);
    assert_eq!(fixture.wait(11_000).len(), 1);

    assert_eq!(fixture.read(12_000, 20.0).len(), 1);
    assert_eq!(fixture.wait(70_000), []);
}
