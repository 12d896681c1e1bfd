//! Tests which writes count as switch-offs, and when they are reported.

use super::{Expectation, SwitchOffQueue, SwitchOffWatch};
use crate::Moment;
use crate::arrival::Motion;
use crate::job::Event;
use crate::output::{Facts, OutputSpec, Response};
use labkeeper_machine::interlocks::{SwitchOff, SwitchOffCause};
use labkeeper_model::site::{Access, ActionSpec, DeviceSpec, SiteSpec, TagSpec, ValueType, Verify};
use labkeeper_model::{Name, Quality, Sample, TagPath, Timestamp, Value};
use std::time::Duration;

const WRITTEN: Response = Response::Write(Event::Written(Timestamp(0)));

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn watch(expectation: Expectation, change: impl FnOnce(&mut TagSpec)) -> SwitchOffWatch {
    let mut tag = TagSpec {
        access: Access::ReadWrite,
        value_type: ValueType::F64,
        safe: Some(Value::F64(0.0)),
        ..TagSpec::default()
    };
    change(&mut tag);

    let x = name("x");
    let device = DeviceSpec {
        segment: x.clone(),
        tags: [(x.clone(), tag), (name("actual"), TagSpec::default())].into(),
        ..DeviceSpec::default()
    };
    let site = SiteSpec {
        devices: [(x.clone(), device)].into(),
        ..SiteSpec::default()
    };
    let spec = OutputSpec::new(&site.into(), &TagPath::new(&x, &x, &x)).expect("a tag");
    SwitchOffWatch::new(spec, expectation)
}

fn with_readback(tag: &mut TagSpec, timeout_s: u64) {
    tag.verify = Some(Verify {
        readback: name("actual"),
        tolerance: 1.0,
        timeout: Duration::from_secs(timeout_s),
        ..Verify::default()
    });
}

fn good(value: f64) -> Sample {
    Sample {
        time: Timestamp(0),
        value: Some(Value::F64(value)),
        quality: Quality::Good,
    }
}

fn read(watch: &mut SwitchOffWatch, own: Option<f64>, measured: Option<f64>) -> bool {
    let mut facts = Facts::default();
    facts.readings.output = own.map(good);

    let measured = measured.filter(|_| watch.measured_tag().is_some());
    watch.handle_readings(&facts, measured.map(good).as_ref())
}

/// Returns whether a write after these readings is a switch-off.
fn write_at(watch: &mut SwitchOffWatch, own: Option<f64>, measured: Option<f64>) -> bool {
    read(watch, own, measured);
    watch.handle_response(&WRITTEN, Moment(0))
}

#[test]
fn ramp_is_one_switch_off_and_each_switching_on_makes_another() {
    let mut watch = watch(Expectation::On, |_| {});
    let found = [5.0, 3.0, 3.0, 0.0, 5.0, 5.0].map(|own| write_at(&mut watch, Some(own), None));
    assert_eq!(found, [true, false, false, false, true, false]);
}

#[test]
fn output_counts_as_on_unless_a_reading_shows_it_off() {
    for (expectation, own, expected) in [
        (Expectation::On, Some(0.0), false),
        (Expectation::Off, Some(5.0), true),
        (Expectation::On, None, true),
        (Expectation::Off, None, true),
        (Expectation::SurelyOn, Some(0.0), true),
    ] {
        let mut watch = watch(expectation, |_| {});
        let found = write_at(&mut watch, own, None);
        assert_eq!(found, expected, "{expectation:?}, {own:?}");
    }
}

#[test]
fn each_gap_in_the_readings_can_hide_one_switch_off() {
    let mut watch = watch(Expectation::Off, |_| {});
    let readings = [Some(0.0), None, None, Some(0.0), None];
    let found = readings.map(|own| write_at(&mut watch, own, None));
    assert_eq!(found, [false, true, false, false, true]);
}

#[test]
fn setpoint_decides_for_an_output_without_a_reading() {
    for (expectation, expected) in [(Expectation::On, true), (Expectation::Off, false)] {
        let mut watch = watch(expectation, |tag| tag.access = Access::Write);
        assert_eq!(write_at(&mut watch, None, None), expected);
    }
}

#[test]
fn missing_position_counts_only_without_an_own_reading() {
    for (access, own, expected) in [
        (Access::Write, None, true),
        (Access::ReadWrite, Some(0.0), false),
    ] {
        let mut watch = watch(Expectation::Off, |tag| {
            with_readback(tag, 2);
            tag.access = access;
        });
        assert_eq!(write_at(&mut watch, own, None), expected, "{access:?}");
    }
}

#[test]
fn position_counts_unless_it_is_slow_or_on_its_way() {
    for (expectation, timeout_s, position, expected) in [
        (Expectation::Off, 2, None, true),
        (Expectation::Off, 600, Some("actual"), true),
        (Expectation::GoingOff, 600, Some("actual"), false),
        (Expectation::Off, 600, None, false),
        (Expectation::On, 600, None, true),
        (Expectation::On, 600, Some("x"), false),
    ] {
        let mut watch = watch(expectation, |tag| {
            with_readback(tag, timeout_s);
            tag.position = position.map(name);
        });
        let found = write_at(&mut watch, Some(0.0), Some(40.0));
        assert_eq!(found, expected, "{expectation:?} {timeout_s} {position:?}");
    }
}

#[test]
fn noise_at_the_tolerance_is_no_switch_off() {
    let mut watch = watch(Expectation::On, |tag| with_readback(tag, 2));
    let found = [5.0, 0.9, 1.5, 0.9, 2.5].map(|it| write_at(&mut watch, Some(0.0), Some(it)));
    assert_eq!(found, [true, false, false, false, true]);
}

#[test]
fn write_without_a_response_counts_once_its_effect_shows() {
    for (event, expected) in [
        (Event::MayHaveReached("timeout".into()), true),
        (Event::Faulted("refused".into()), false),
    ] {
        let mut watch = watch(Expectation::On, |_| {});
        read(&mut watch, Some(5.0), None);
        assert!(!watch.handle_response(&Response::Write(event), Moment(0)));

        assert!(!read(&mut watch, Some(5.0), None));
        assert_eq!(read(&mut watch, Some(0.0), None), expected);
    }
}

#[test]
fn each_safe_action_counts() {
    let mut watch = watch(Expectation::SurelyOn, |tag| {
        tag.safe = None;
        tag.value_type = ValueType::Bool;
        tag.action = Some(Box::new(ActionSpec {
            safe: true,
            ..ActionSpec::default()
        }));
    });
    assert_eq!(
        [(); 2].map(|()| write_at(&mut watch, None, None)),
        [true; 2]
    );
}

#[test]
fn stop_counts_once_for_each_move() {
    let mut watch = watch(Expectation::Off, |tag| tag.safe = None);
    let found = [false, true, true, false, true].map(|is_moving| {
        let done = if is_moving {
            Motion::Moving(String::new())
        } else {
            Motion::AtRest
        };
        let facts = Facts {
            done,
            ..Facts::default()
        };
        watch.handle_readings(&facts, None);
        watch.handle_response(&Response::Stop(Ok(())), Moment(0))
    });
    assert_eq!(found, [false, true, false, false, true]);
}

fn at(ms: u64) -> Moment {
    Moment(ms * 1_000_000)
}

fn switch_off(tag: &str) -> SwitchOff {
    SwitchOff {
        interlock: name("lid"),
        tag: TagPath::parse(tag).expect("a path"),
        cause: SwitchOffCause::Trip,
        at: Timestamp(0),
    }
}

#[test]
fn switch_off_waits_a_second_for_the_other_outputs_of_its_device() {
    for (is_stuck, due_ms, count) in [(false, 300, 2), (true, 1_000, 1)] {
        let mut queue = SwitchOffQueue::default();
        let second = switch_off("a/plc/second");
        queue.set_expected(&second.tag, true);
        queue.push(switch_off("a/plc/first"), at(0));
        queue.push(switch_off("a/pump/run"), at(0));

        assert_eq!(queue.take_due(at(299)), [switch_off("a/pump/run")]);
        if !is_stuck {
            queue.set_expected(&second.tag, false);
            queue.push(second, at(300));
        }
        assert_eq!(queue.take_due(at(due_ms)).len(), count);
    }
}

#[test]
fn device_that_undoes_each_write_has_one_report_a_minute() {
    let mut queue = SwitchOffQueue::default();
    let mut reported = Vec::new();
    for second in 0..400 {
        if second < 100 || second == 300 {
            queue.push(switch_off("a/plc/pump"), at(second * 1_000));
        }
        if !queue.take_due(at(second * 1_000)).is_empty() {
            reported.push(second);
        }
    }
    assert_eq!(reported, [0, 1, 2, 3, 4, 64, 124, 300]);
}
