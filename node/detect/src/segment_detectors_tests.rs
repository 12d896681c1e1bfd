use super::*;
use crate::condition::ConditionLevel;
use crate::inputs::LastWrite;
use labkeeper_model::site::{AlarmKind, AlarmSpec, DeviceSpec, Levels, TagSpec};
use labkeeper_model::{BadReason, Moment, Quality};

/// The number of tag alarms on the device.
const ALARMS: usize = 200;

struct NoInputs;

impl labkeeper_expression::Inputs for NoInputs {
    fn input(&self, _: &TagPath) -> Option<labkeeper_expression::Input> {
        None
    }
}

impl Inputs for NoInputs {
    fn setpoint(&self, _: &TagPath) -> Option<Value> {
        None
    }
    fn last_write(&self, _: &TagPath) -> Option<LastWrite> {
        None
    }
}

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn tag(number: usize) -> TagPath {
    TagPath::new(
        &name("cryo"),
        &name("chiller"),
        &name(&format!("t{number}")),
    )
}

fn now(ms: i64) -> Now {
    Now {
        time: Timestamp::from_millis(ms),
        moment: Moment(u64::try_from(ms).expect("positive") * 1_000_000),
    }
}

fn site() -> SiteSpec {
    let kind = AlarmKind::Levels(Levels {
        hi: Some(30.0),
        ..Levels::default()
    });
    let alarm = AlarmSpec {
        name: name("high"),
        kind,
        ..AlarmSpec::default()
    };
    let tags = (0..ALARMS).map(|number| {
        (
            name(&format!("t{number}")),
            TagSpec {
                alarms: vec![alarm.clone()],
                ..TagSpec::default()
            },
        )
    });
    let device = DeviceSpec {
        segment: name("cryo"),
        tags: tags.collect(),
        ..DeviceSpec::default()
    };
    let other = DeviceSpec {
        segment: name("vacuum"),
        ..DeviceSpec::default()
    };
    SiteSpec {
        devices: [(name("chiller"), device), (name("gauge"), other)].into(),
        ..SiteSpec::default()
    }
}

/// A model of the replicated state machine, as far as an owner sees it.
#[derive(Default)]
struct FakeMachine {
    recorded: BTreeMap<AlarmId, RecordedCondition>,
    raised: usize,
    bad: usize,
}

impl FakeMachine {
    fn owner(&self, ms: i64) -> SegmentDetectors {
        SegmentDetectors::new(
            &site(),
            &name("cryo"),
            &|id| self.get(id),
            |_, _| Duration::ZERO,
            now(ms),
        )
    }

    fn get(&self, id: &AlarmId) -> RecordedCondition {
        self.recorded.get(id).copied().unwrap_or_default()
    }

    fn apply(&mut self, reports: &[PendingReport]) {
        for PendingReport { alarm, at, report } in reports {
            let recorded = self.recorded.entry(alarm.clone()).or_default();
            if *at <= recorded.reported_at {
                continue;
            }
            recorded.reported_at = *at;
            match report {
                AlarmReport::Active { severity, .. } => {
                    recorded.level = ConditionLevel::Active(*severity);
                    self.raised += 1;
                }
                AlarmReport::Clear { .. } => recorded.level = ConditionLevel::Clear,
                AlarmReport::Bad { .. } => (recorded.is_bad, self.bad) = (true, self.bad + 1),
                AlarmReport::Good => recorded.is_bad = false,
                AlarmReport::DelayPassed
                | AlarmReport::DelayElapsed { .. }
                | AlarmReport::Suppressed(_)
                | AlarmReport::Chattering { .. } => {
                    unreachable!("{report:?}")
                }
            }
        }
    }

    /// Commits all pending reports, and returns their number.
    fn deliver(&mut self, detectors: &mut SegmentDetectors) -> usize {
        let reports = detectors.pending(usize::MAX);
        self.apply(&reports);
        detectors.mark_delivered(&reports);
        reports.len()
    }
}

fn read_all(detectors: &mut SegmentDetectors, ms: i64, value: f64) {
    let sample = Sample {
        time: Timestamp::from_millis(ms),
        value: Some(Value::F64(value)),
        quality: Quality::Good,
    };
    (0..ALARMS)
        .for_each(|number| detectors.handle_sample(&tag(number), &sample, now(ms), &NoInputs));
}

fn fail_all(detectors: &mut SegmentDetectors, ms: i64) {
    let sample = Sample {
        time: Timestamp::from_millis(ms),
        value: None,
        quality: Quality::Bad(BadReason::CommFailure),
    };
    (0..ALARMS)
        .for_each(|number| detectors.handle_sample(&tag(number), &sample, now(ms), &NoInputs));
    detectors.handle_device(&name("chiller"), Responding::No, None, now(ms));
    detectors.handle_time(now(ms), &NoInputs);
}

#[test]
fn new_configuration_keeps_the_detectors_of_running_devices() {
    for (continues, raised) in [(true, ALARMS), (false, 0)] {
        let mut machine = FakeMachine::default();
        let mut previous = machine.owner(0);
        let mut next = machine.owner(200);
        read_all(&mut previous, 100, 35.0);
        next.inherit(previous, &site(), &site(), |_| continues);
        machine.deliver(&mut next);
        assert_eq!(machine.raised, raised);
    }
}

#[test]
fn segment_has_its_tag_alarms_and_one_comm_fault_per_device() {
    let detectors = FakeMachine::default().owner(0);
    assert_eq!(detectors.alarms().count(), ALARMS + 1);
    assert_eq!(detectors.sources().count(), ALARMS);
}

#[test]
fn takeover_with_200_active_alarms_raises_none_again() {
    let mut machine = FakeMachine::default();
    let mut first = machine.owner(0);
    read_all(&mut first, 100, 35.0);
    assert_eq!(
        (machine.deliver(&mut first), machine.raised),
        (ALARMS, ALARMS)
    );
    let mut second = machine.owner(5_000);
    for ms in (5_100..9_000).step_by(100) {
        fail_all(&mut second, ms);
    }
    second.handle_device(&name("chiller"), Responding::Yes, None, now(9_000));
    read_all(&mut second, 9_100, 35.0);
    assert_eq!(
        (machine.deliver(&mut second), machine.raised, machine.bad),
        (0, ALARMS, 0),
        "a takeover must not cause reports"
    );
    read_all(&mut second, 9_200, 20.0);
    assert_eq!(
        machine.deliver(&mut second),
        ALARMS,
        "the new owner must clear the alarms"
    );
}

#[test]
fn unresponsive_device_raises_one_alarm() {
    let mut machine = FakeMachine::default();
    let mut detectors = machine.owner(0);
    detectors.handle_device(&name("chiller"), Responding::Yes, None, now(100));
    read_all(&mut detectors, 100, 20.0);
    for ms in (600..10_000).step_by(100) {
        fail_all(&mut detectors, ms);
    }
    machine.deliver(&mut detectors);
    assert_eq!((machine.raised, machine.bad), (1, ALARMS));
    detectors.handle_device(&name("chiller"), Responding::Yes, None, now(10_000));
    read_all(&mut detectors, 10_000, 20.0);
    machine.deliver(&mut detectors);
    assert!(
        machine
            .recorded
            .values()
            .all(|recorded| !recorded.is_bad && recorded.level == ConditionLevel::Clear)
    );
}

#[test]
fn comm_fault_carries_the_last_error_of_the_device() {
    for (error, reported) in [
        ("no response".to_owned(), "no response".to_owned()),
        ("é".repeat(600), "é".repeat(250)),
    ] {
        let mut detectors = FakeMachine::default().owner(0);
        detectors.handle_device(
            &name("chiller"),
            Responding::Yes,
            Some("an old error"),
            now(100),
        );
        detectors.handle_device(
            &name("chiller"),
            Responding::No,
            Some(error.as_str()),
            now(200),
        );
        let reports: Vec<_> = detectors
            .pending(9)
            .into_iter()
            .map(|pending| pending.report)
            .collect();
        assert_eq!(
            reports,
            [AlarmReport::Active {
                severity: crate::SEVERITY_INNER,
                value: Some(Value::Text(reported))
            }]
        );
    }
}

#[test]
fn device_that_stays_unresponsive_after_a_takeover_is_reported() {
    let mut machine = FakeMachine::default();
    let mut detectors = machine.owner(0);
    (100..10_000)
        .step_by(100)
        .for_each(|ms| fail_all(&mut detectors, ms));
    machine.deliver(&mut detectors);
    assert_eq!(machine.raised, 0);
    fail_all(&mut detectors, 10_100);
    machine.deliver(&mut detectors);
    assert_eq!((machine.raised, machine.bad), (1, ALARMS));
}

#[test]
fn known_unresponsive_device_gets_no_takeover_grace() {
    let mut machine = FakeMachine::default();
    let mut first = machine.owner(0);
    first.handle_device(&name("chiller"), Responding::Yes, None, now(100));
    first.handle_device(&name("chiller"), Responding::No, None, now(200));
    assert_eq!(
        (machine.deliver(&mut first), machine.raised),
        (1, 1),
        "the device's alarm comes before any tag is stale"
    );
    let mut second = machine.owner(1_000);
    (1_100..3_100)
        .step_by(100)
        .for_each(|ms| fail_all(&mut second, ms));
    assert_eq!(
        (machine.deliver(&mut second), machine.bad),
        (0, 0),
        "the new owner's polls may still succeed"
    );
    fail_all(&mut second, 3_100);
    machine.deliver(&mut second);
    assert_eq!(
        (machine.raised, machine.bad),
        (1, ALARMS),
        "the takeover grace period must not apply"
    );
}

#[test]
fn pending_reports_are_ordered_by_detection_time() {
    let mut machine = FakeMachine::default();
    let mut detectors = machine.owner(0);
    for number in (0..ALARMS).rev() {
        let ms = i64::try_from(1_000 - number).expect("small");
        let sample = Sample {
            time: Timestamp::from_millis(ms),
            value: Some(Value::F64(35.0)),
            quality: Quality::Good,
        };
        detectors.handle_sample(&tag(number), &sample, now(ms), &NoInputs);
    }
    let first = detectors.pending(3);
    let alarms: Vec<_> = first.iter().map(|report| report.alarm.as_str()).collect();
    assert_eq!(
        alarms,
        [
            "cryo/chiller/t199/high",
            "cryo/chiller/t198/high",
            "cryo/chiller/t197/high"
        ]
    );
    // The commit is in doubt, so the reports are sent again. They are applied only once.
    machine.apply(&first);
    machine.deliver(&mut detectors);
    assert_eq!(machine.raised, ALARMS);
    assert!(detectors.pending(9).is_empty());
}

#[test]
fn mismatch_with_the_replicated_state_is_corrected() {
    let mut machine = FakeMachine::default();
    let mut detectors = machine.owner(0);
    read_all(&mut detectors, 100, 35.0);
    machine.deliver(&mut detectors);
    machine
        .recorded
        .remove(&AlarmId::parse("cryo/chiller/t7/high").expect("an alarm"));
    detectors.reconcile(&|id| machine.get(id));
    detectors.handle_time(now(500), &NoInputs);
    assert_eq!(machine.deliver(&mut detectors), 1);
}
