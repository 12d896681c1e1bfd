use super::*;
use labkeeper_model::site::ValueType;

const INTERVAL_100_MS: Duration = Duration::from_millis(100);

fn ms(at: u64) -> Moment {
    Moment(at * 1_000_000)
}

fn profile_with_rate(rate_per_s: f64) -> RampProfile {
    RampProfile {
        rate_per_s,
        resolution: 0.0,
        step_interval: INTERVAL_100_MS,
    }
}

fn is_close(a: f64, b: f64) -> bool {
    (a - b).abs() < 1e-9
}

/// Updates the ramp every 100 ms and writes each step. Returns the steps with their times in
/// milliseconds.
fn run_ramp(ramp: &mut Ramp, from_ms: u64, until_ms: u64) -> Vec<(u64, f64)> {
    let mut steps = vec![];
    for at in (from_ms..=until_ms).step_by(100) {
        if let Some(step) = ramp.step(ms(at)) {
            ramp.handle_written(step);
            steps.push((at, step));
        }
    }
    steps
}

#[test]
fn ramp_moves_at_its_rate_and_ends_at_the_target() {
    for (from, target) in [(20.0, 21.0), (21.0, 20.0), (-1.0, 0.0)] {
        let mut ramp = Ramp::new(from, target, profile_with_rate(0.5), ms(0));
        let steps = run_ramp(&mut ramp, 0, 3_000);
        assert_eq!(steps.len(), 20, "{steps:?}");
        for (at, value) in &steps {
            let distance = 0.5 * (*at as f64) / 1_000.0;
            assert!(
                is_close((value - from).abs(), distance),
                "{distance} at {at}: {value}"
            );
        }
        assert_eq!(
            steps.last(),
            Some(&(2_000, target)),
            "the last step must be exactly the target"
        );
    }
}

#[test]
fn frozen_process_does_not_make_the_ramp_jump() {
    let mut ramp = Ramp::new(0.0, 100.0, profile_with_rate(1.0), ms(0));
    run_ramp(&mut ramp, 100, 1_000);
    let step = ramp.step(ms(61_000)).expect("a step");
    assert!(
        is_close(step, 1.2),
        "after a minute the ramp must advance by two steps, not by sixty units: {step}"
    );
    assert_eq!(
        ramp.step(ms(10)),
        Some(step),
        "a clock that goes back must not move the ramp"
    );
}

#[test]
fn paused_ramp_stays_and_resumes_from_the_same_value() {
    let mut ramp = Ramp::new(0.0, 10.0, profile_with_rate(1.0), ms(0));
    run_ramp(&mut ramp, 100, 2_000);
    ramp.set_paused(true, ms(2_050));
    assert_eq!(
        (run_ramp(&mut ramp, 2_100, 9_000), ramp.time_to_target()),
        (vec![], None)
    );
    ramp.set_paused(false, ms(9_000));
    let steps = run_ramp(&mut ramp, 9_100, 9_200);
    assert!(
        is_close(steps[0].1, 2.1) && is_close(steps[1].1, 2.2),
        "{steps:?}"
    );
    assert!(
        ramp.time_to_target()
            .expect("the ramp is running")
            .abs_diff(Duration::from_millis(7_800))
            < Duration::from_micros(1)
    );
}

#[test]
fn steps_below_the_register_resolution_are_not_written() {
    let mut ramp = Ramp::new(
        10.0,
        13.0,
        RampProfile {
            resolution: 1.0,
            ..profile_with_rate(0.5)
        },
        ms(0),
    );
    let steps = run_ramp(&mut ramp, 100, 10_000);
    assert_eq!(steps.len(), 3, "{steps:?}");
    let mut slow = Ramp::new(
        10.0,
        10.4,
        RampProfile {
            resolution: 1.0,
            ..profile_with_rate(0.5)
        },
        ms(0),
    );
    assert_eq!(
        run_ramp(&mut slow, 100, 10_000),
        [(800, 10.4)],
        "the target is written however near it is"
    );
}

#[test]
fn rate_is_the_lower_of_the_requested_and_the_configured_rate() {
    let device = DeviceSpec {
        poll: Duration::from_secs(60),
        ..DeviceSpec::default()
    };
    let configured = TagSpec {
        ramp_per_s: Some(0.5),
        value_type: ValueType::I16,
        scale: 0.1,
        ..TagSpec::default()
    };
    let rate = |tag: &TagSpec, requested| {
        RampProfile::of(&device, tag, &Value::F64(1.0), requested).map(|profile| profile.rate_per_s)
    };
    assert_eq!(rate(&configured, None), Some(0.5));
    assert_eq!(rate(&configured, Some(0.2)), Some(0.2));
    assert_eq!(
        rate(&configured, Some(9.0)),
        Some(0.5),
        "a request must not exceed the configured rate"
    );
    assert_eq!(rate(&TagSpec::default(), None), None);
    assert_eq!(rate(&TagSpec::default(), Some(2.0)), Some(2.0));
    assert_eq!(rate(&TagSpec::default(), Some(f64::NAN)), None);
    let profile = RampProfile::of(&device, &configured, &Value::F64(1.0), None).expect("a ramp");
    assert_eq!(
        (profile.step_interval, profile.resolution),
        (STEP_INTERVAL_MAX, 0.1)
    );
}

#[test]
fn step_has_the_type_of_its_target() {
    assert_eq!(as_value(2.7, &Value::U64(9)), Value::U64(2));
    assert_eq!(as_value(-2.7, &Value::I64(9)), Value::I64(-2));
    assert_eq!(as_value(2.7, &Value::F64(9.0)), Value::F64(2.7));
    assert_eq!(as_value(-1.0, &Value::U64(9)), Value::U64(0));
}

#[test]
fn arrival_time_is_predicted() {
    assert_eq!(
        profile_with_rate(0.5).arrival(20.0, 25.0, Timestamp::from_millis(1_000)),
        Timestamp::from_millis(11_000)
    );
    assert_eq!(
        profile_with_rate(1e-300).duration(0.0, 1e300),
        Duration::MAX
    );
}
