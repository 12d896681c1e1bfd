use super::*;
use crate::{AlarmReport, Now, RecordedCondition, SegmentDetectors};
use labkeeper_model::Name;
use labkeeper_model::site::{DeviceSpec, SiteSpec, TagSpec};

const A: &str = "own/d/a";
const B: &str = "own/d/b";
const REMOTE: &str = "far/r/a";

/// Every tag is back at 0, with this quality, by the time that its readings are evaluated.
struct Current(Quality);

impl labkeeper_expression::Inputs for Current {
    fn input(&self, _: &TagPath) -> Option<Input> {
        Some(Input {
            value: Some(Value::U64(0)),
            unit: String::new(),
            quality: self.0,
            age: Duration::ZERO,
        })
    }
}

impl Inputs for Current {
    fn setpoint(&self, _: &TagPath) -> Option<Value> {
        None
    }
    fn last_write(&self, _: &TagPath) -> Option<LastWrite> {
        None
    }
}

fn path(text: &str) -> TagPath {
    TagPath::parse(text).unwrap()
}

fn at(ms: u32) -> Now {
    Now {
        time: Timestamp::from_millis(ms.into()),
        moment: Moment(u64::from(ms) * 1_000_000),
    }
}

fn expression(source: &str) -> AlarmKind {
    AlarmKind::Expression {
        source: source.into(),
    }
}

/// Passes readings to one alarm of the tag `A`. Each is a time in ms, a tag and a value. Polls are
/// 20 ms apart.
fn detectors_after(kind: AlarmKind, readings: &[(u32, &str, u64)]) -> SegmentDetectors {
    let name = |text: &str| Name::new(text).unwrap();
    let alarmed = TagSpec {
        alarms: vec![AlarmSpec {
            name: name("x"),
            kind,
            ..AlarmSpec::default()
        }],
        ..TagSpec::default()
    };
    let own = DeviceSpec {
        segment: name("own"),
        tags: [(name("a"), alarmed), (name("b"), TagSpec::default())].into(),
        ..DeviceSpec::default()
    };
    let far = DeviceSpec {
        segment: name("far"),
        ..own.clone()
    };
    let site = SiteSpec {
        devices: [(name("d"), own), (name("r"), far)].into(),
        ..SiteSpec::default()
    };
    let mut detectors = SegmentDetectors::new(
        &site,
        &name("own"),
        &|_| RecordedCondition::default(),
        |_, _| Duration::from_millis(10),
        at(0),
    );
    for (ms, tag, value) in readings {
        let sample = Sample {
            time: at(*ms).time,
            value: Some(Value::U64(*value)),
            quality: Quality::Good,
        };
        detectors.handle_sample(&path(tag), &sample, at(*ms), &Current(Quality::Good));
    }
    detectors.handle_time(at(250), &Current(Quality::Good));
    detectors
}

fn occurrences(kind: AlarmKind, readings: &[(u32, &str, u64)]) -> usize {
    detectors_after(kind, readings)
        .pending(usize::MAX)
        .iter()
        .filter(|pending| matches!(pending.report, AlarmReport::Active { .. }))
        .count()
}

#[test]
fn change_that_lasts_for_one_reading_is_seen_in_any_segment() {
    for input in [B, REMOTE] {
        let pulse = [(0, A, 0), (0, input, 0), (20, input, 9), (20, input, 0)];
        assert_eq!(
            occurrences(expression(&format!("{input} > 5")), &pulse),
            1,
            "{input}"
        );
        assert_eq!(
            occurrences(
                AlarmKind::Deviation {
                    from: Some(path(input)),
                    limit: 5.0
                },
                &pulse
            ),
            1,
            "{input}"
        );
    }
}

#[test]
fn changes_of_one_poll_are_evaluated_together() {
    for kind in [
        expression("own/d/a != own/d/b"),
        AlarmKind::Deviation {
            from: Some(path(B)),
            limit: 5.0,
        },
    ] {
        assert_eq!(
            occurrences(
                kind.clone(),
                &[(0, A, 0), (1, B, 0), (20, A, 9), (21, B, 9)]
            ),
            0
        );
        assert_eq!(
            occurrences(
                kind.clone(),
                &[
                    (0, A, 0),
                    (1, B, 0),
                    (20, A, 9),
                    (21, B, 0),
                    (40, A, 9),
                    (41, B, 9)
                ]
            ),
            1
        );
        assert_eq!(
            occurrences(kind.clone(), &[(228, A, 0), (229, B, 0), (248, A, 9)]),
            0,
            "the periodic check waits for the poll"
        );
        assert_eq!(
            occurrences(kind, &[(0, A, 0), (1, B, 0), (20, A, 9)]),
            1,
            "the periodic check evaluates the last change"
        );
    }
}

#[test]
fn last_reading_of_an_unreachable_owner_is_not_evaluated() {
    let mut detectors = detectors_after(expression("far/r/a > 5"), &[(0, REMOTE, 0)]);
    assert_eq!(detectors.unevaluated().count(), 0);
    detectors.handle_time(
        at(5_000),
        &Current(Quality::Bad(BadReason::OwnerUnreachable)),
    );
    assert_eq!(detectors.unevaluated().count(), 1);
}

#[test]
fn repeated_value_of_a_dead_source_is_not_a_fresh_input() {
    let mut detectors = detectors_after(
        AlarmKind::Equals {
            value: Value::U64(1),
        },
        &[(0, A, 0)],
    );
    let sample = Sample {
        time: at(5_000).time,
        value: Some(Value::U64(0)),
        quality: Quality::Uncertain(UncertainReason::Source),
    };
    detectors.handle_sample(&path(A), &sample, at(5_000), &Current(sample.quality));
    assert_eq!(
        detectors
            .unevaluated()
            .map(|(_, cause)| cause)
            .collect::<Vec<_>>(),
        ["uncertain:source"]
    );
}
