use super::*;
use labkeeper_model::TagPath;
use std::collections::BTreeMap;

const HEALTHY: RecordedInterlock = RecordedInterlock {
    tripped: Some(false),
    is_pending: false,
    is_latched: false,
    is_defeated: false,
};
const TRIPPED: RecordedInterlock = RecordedInterlock {
    tripped: Some(true),
    is_pending: false,
    is_latched: false,
    is_defeated: false,
};
const UNREPORTED: RecordedInterlock = RecordedInterlock {
    tripped: None,
    is_pending: false,
    is_latched: false,
    is_defeated: false,
};

fn ms(at: u64) -> Moment {
    Moment(at * 1_000_000)
}

fn interlock(stage: InterlockStage) -> Interlock {
    Interlock::new(
        &InterlockSpec {
            stage,
            max_age: Duration::from_secs(1),
            ..InterlockSpec::default()
        },
        ms(0),
    )
}

fn violated() -> Requirement {
    Requirement::Violated("temperature is 90 degC".into())
}

fn indeterminate() -> Requirement {
    Requirement::Indeterminate("temperature is not read".into())
}

fn tripped(interlock: &Interlock) -> bool {
    matches!(interlock.verdict(), Verdict::Tripped(_))
}

#[test]
fn restart_of_an_input_gets_one_grace_period_and_ends_no_trip() {
    let mut interlock = interlock(InterlockStage::Interlock);
    interlock.handle(Requirement::Holds, UNREPORTED, ms(0));
    let forces = [10_000, 14_999, 15_000, 15_001].map(|at| {
        interlock.await_inputs(ms(at + 5_000), HEALTHY);
        interlock.handle(indeterminate(), HEALTHY, ms(at));
        interlock.forces(HEALTHY)
    });
    assert_eq!(forces, [false, false, true, true]);
}

#[test]
fn takeover_does_not_trip_the_interlock() {
    let mut fresh = interlock(InterlockStage::Protect);
    fresh.handle(indeterminate(), UNREPORTED, ms(0));
    fresh.handle(indeterminate(), UNREPORTED, ms(2_999));
    assert_eq!(fresh.verdict(), &Verdict::Unknown);
    assert!(
        !fresh.differs_from(UNREPORTED) && !fresh.forces(UNREPORTED),
        "nothing must be reported or forced"
    );
    assert!(
        block_reason(fresh.verdict(), &Requirement::Holds, UNREPORTED).is_some(),
        "writes must be blocked"
    );
    fresh.handle(Requirement::Holds, UNREPORTED, ms(2_999));
    assert_eq!(
        (fresh.verdict(), fresh.differs_from(UNREPORTED)),
        (&Verdict::Healthy, true)
    );
}

#[test]
fn missing_inputs_trip_after_the_grace_period() {
    let mut no_inputs = interlock(InterlockStage::Interlock);
    no_inputs.handle(indeterminate(), UNREPORTED, ms(3_000));
    assert_eq!(
        no_inputs.verdict(),
        &Verdict::Tripped("temperature is not read".into())
    );
    assert!(no_inputs.forces(UNREPORTED));

    let slow_inputs = InterlockSpec {
        max_age: Duration::from_secs(60),
        ..InterlockSpec::default()
    };
    let mut slow_inputs = Interlock::new(&slow_inputs, ms(0));
    slow_inputs.handle(indeterminate(), UNREPORTED, ms(59_999));
    assert_eq!(
        slow_inputs.verdict(),
        &Verdict::Unknown,
        "the grace period must be at least `max_age`"
    );
}

#[test]
fn violation_or_lost_input_trips_at_once() {
    for requirement in [violated(), indeterminate()] {
        let mut healthy = interlock(InterlockStage::Interlock);
        healthy.handle(Requirement::Holds, UNREPORTED, ms(0));
        healthy.handle(requirement.clone(), HEALTHY, ms(1));
        assert!(
            tripped(&healthy) && healthy.differs_from(HEALTHY) && healthy.forces(HEALTHY),
            "{requirement:?}"
        );
    }
}

#[test]
fn momentary_trip_lasts_until_it_is_committed() {
    let mut momentary = interlock(InterlockStage::Protect);
    momentary.handle(Requirement::Holds, UNREPORTED, ms(0));
    momentary.handle(violated(), HEALTHY, ms(10));
    momentary.handle(Requirement::Holds, HEALTHY, ms(20));
    momentary.handle(Requirement::Holds, HEALTHY, ms(60_000));
    assert!(
        tripped(&momentary),
        "the trip must last until it is committed"
    );
    momentary.handle(Requirement::Holds, TRIPPED, ms(60_001));
    assert_eq!(
        (momentary.verdict(), momentary.differs_from(TRIPPED)),
        (&Verdict::Healthy, true)
    );
}

#[test]
fn flapping_input_does_not_make_the_verdict_flap() {
    let mut flapping = interlock(InterlockStage::Interlock);
    flapping.handle(violated(), UNREPORTED, ms(0));
    for at in (0..100).map(|n| 1_000 * n) {
        flapping.handle(Requirement::Holds, TRIPPED, ms(at));
        flapping.handle(Requirement::Holds, TRIPPED, ms(at + 998));
        assert!(tripped(&flapping));
        flapping.handle(violated(), TRIPPED, ms(at + 999));
    }
    flapping.handle(Requirement::Holds, TRIPPED, ms(200_000));
    flapping.handle(Requirement::Holds, TRIPPED, ms(201_000));
    assert_eq!(flapping.verdict(), &Verdict::Healthy);
}

#[test]
fn only_forcing_stages_force_and_a_latch_keeps_forcing() {
    for (stage, forces) in [
        (InterlockStage::Permit, false),
        (InterlockStage::Interlock, true),
        (InterlockStage::Protect, true),
    ] {
        let mut tripped = interlock(stage);
        tripped.handle(violated(), UNREPORTED, ms(0));
        assert_eq!(tripped.forces(UNREPORTED), forces, "{stage:?}");
        assert!(
            !tripped.forces(RecordedInterlock {
                is_defeated: true,
                ..TRIPPED
            }),
            "{stage:?} is defeated"
        );
    }
    let mut latched = interlock(InterlockStage::Protect);
    assert!(
        latched.forces(RecordedInterlock {
            is_latched: true,
            ..UNREPORTED
        }),
        "a latch needs no input"
    );
    latched.handle(Requirement::Holds, UNREPORTED, ms(0));
    assert!(
        latched.forces(RecordedInterlock {
            is_latched: true,
            ..HEALTHY
        }),
        "a latch must force until it is reset"
    );
}

#[test]
fn write_check_uses_the_current_evaluation() {
    let latched = RecordedInterlock {
        is_latched: true,
        ..HEALTHY
    };
    let defeated = RecordedInterlock {
        is_defeated: true,
        is_latched: true,
        ..TRIPPED
    };
    let was_tripped = Verdict::Tripped("temperature was 90 degC".into());
    let cases = [
        (Verdict::Healthy, Requirement::Holds, HEALTHY, true),
        (Verdict::Healthy, violated(), HEALTHY, false),
        (Verdict::Healthy, indeterminate(), HEALTHY, false),
        (Verdict::Healthy, Requirement::Holds, latched, false),
        (was_tripped.clone(), Requirement::Holds, TRIPPED, false),
        (Verdict::Unknown, Requirement::Holds, UNREPORTED, false),
        (was_tripped, violated(), defeated, true),
    ];
    for (verdict, requirement, record, may_write) in cases {
        assert_eq!(
            block_reason(&verdict, &requirement, record).is_none(),
            may_write,
            "{verdict:?} {requirement:?} {record:?}"
        );
    }
}

#[test]
fn interlock_belongs_to_the_segment_of_its_tags() {
    let spec = InterlockSpec {
        tags: vec![TagPath::parse("hall/plc-1/valve").expect("a path")],
        ..InterlockSpec::default()
    };
    let site = SiteSpec {
        interlocks: BTreeMap::from([(Name::new("door").expect("a name"), spec)]),
        ..SiteSpec::default()
    };

    assert_eq!(of_segment(&site, "hall").count(), 1);
    assert_eq!(of_segment(&site, "cryo").count(), 0);
}
