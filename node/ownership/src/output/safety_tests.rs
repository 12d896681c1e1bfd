//! Tests that a trip reaches its equipment, and raises `not-safe` only if it does not.

use super::test_rig::{Equipment, Rig, magnet, name, output};
use labkeeper_model::Value;
use labkeeper_model::site::{Access, ActionSpec, Requirement, TagSpec, ValueType};

#[test]
fn each_standstill_raises_the_alarm_and_a_healthy_sweep_does_not() {
    for (rate, noise) in [
        (None, 0.0),
        (None, 0.000_9),
        (Some(0.05), 0.0),
        (Some(0.05), 0.000_9),
    ] {
        let equipment = Equipment {
            noise,
            ..Equipment::at_rest(7.0, 7.0, 0.1)
        };
        let mut rig = Rig::trip(magnet(rate, Some("actual")), equipment);

        for standstills in 0..2 {
            rig.equipment.speed = 0.1;
            rig.run(25_000);
            assert_eq!(
                (rig.alarms, rig.has_alarm),
                (standstills, false),
                "{rate:?}"
            );

            rig.equipment.speed = 0.0;
            assert!(rig.run(60_000).has_alarm, "{rate:?}, {noise}");
        }
        assert_eq!(rig.alarms, 2, "{rate:?}, {noise}");
    }
}

#[test]
fn early_standstill_is_reported_without_a_declared_position() {
    for rate in [None, Some(0.05)] {
        let mut rig = Rig::trip(magnet(rate, None), Equipment::at_rest(4.0, 4.0, 0.1));
        assert_eq!(rig.run(15_000).alarms, 0);

        rig.equipment.speed = 0.0;
        assert!(rig.run(10_000).has_alarm, "{rate:?}");
    }
}

#[test]
fn standstill_of_a_position_is_reported_early_whatever_else_the_tag_declares() {
    for timeout_s in [2, 10, 600] {
        for readback in ["actual", "target"] {
            let mut tag = TagSpec {
                position: Some(name("actual")),
                ..output(Some(0.05), 0.001, timeout_s)
            };
            tag.verify.as_mut().expect("it has one").readback = name(readback);

            let mut rig = Rig::trip(tag, Equipment::at_rest(4.0, 4.0, 0.1));
            assert_eq!(rig.run(15_000).alarms, 0, "{timeout_s} s, {readback}");

            rig.equipment.speed = 0.0;
            assert!(rig.run(7_000).has_alarm, "{timeout_s} s, {readback}");
        }
    }
}

#[test]
fn magnet_that_never_starts_is_reported_within_the_time_of_its_first_progress() {
    for rate in [None, Some(0.05)] {
        let stuck = Equipment::at_rest(4.0, 4.0, 0.0);
        let mut rig = Rig::trip(magnet(rate, Some("actual")), stuck);
        assert!(rig.run(11_000).has_alarm, "{rate:?}");
    }
}

#[test]
fn ramp_gives_no_new_time_to_a_device_whose_own_move_has_stalled() {
    // A persistent magnet that was sent to zero: only its leads move.
    for (rate, comes_to_rest) in [(0.12, false), (0.12, true), (0.001, false)] {
        let persistent = Equipment {
            goal: Some(0.0),
            ..Equipment::at_rest(0.0, 4.0, 0.0)
        };
        let tag = TagSpec {
            verify: output(None, 0.04, 600).verify,
            ..magnet(Some(rate), Some("actual"))
        };

        let mut rig = Rig::trip(tag, persistent);
        rig.run(6_500);
        if comes_to_rest {
            rig.equipment.goal = None;
        }
        assert!(rig.run(4_500).has_alarm, "{rate}, {comes_to_rest}");
    }
}

#[test]
fn position_shows_the_progress_of_a_tag_that_is_its_own_readback() {
    let mut tag = magnet(None, Some("actual"));
    tag.verify.as_mut().expect("it has one").readback = name("target");

    let mut rig = Rig::trip(tag, Equipment::at_rest(4.0, 4.0, 0.1));
    assert_eq!(rig.run(20_000).alarms, 0);
    rig.equipment.speed = 0.0;
    assert!(rig.run(10_000).has_alarm);
}

#[test]
fn gap_in_the_readings_does_not_excuse_a_later_standstill() {
    let charged = Equipment::at_rest(7.0, 7.0, 0.003);
    let mut rig = Rig::trip(magnet(None, Some("actual")), charged);
    rig.run(10_000).equipment.is_sensor_dead = true;
    rig.run(1_200_000).equipment.speed = 0.0;

    rig.equipment.is_sensor_dead = false;
    assert!(rig.run(40_000).has_alarm);
}

#[test]
fn cooling_furnace_has_no_alarm_and_one_that_stays_hot_has() {
    let furnace = TagSpec {
        position: Some(name("target")),
        ..output(None, 5.0, 3_600)
    };

    let mut cooling = Rig::trip(furnace.clone(), Equipment::at_rest(800.0, 800.0, 0.2));
    assert_eq!(cooling.run(600_000).alarms, 0);
    cooling.equipment.speed = 0.0;
    assert!(cooling.run(90_000).has_alarm);

    let mut hot = Rig::trip(furnace, Equipment::at_rest(800.0, 800.0, 0.0));
    assert!(hot.run(61_000).has_alarm);
}

#[test]
fn effect_that_confirms_a_safe_value_gets_the_time_of_the_first_progress() {
    let effect = Requirement {
        tag: name("target"),
        equals: vec![Value::F64(0.0)],
        tolerance: 0.0,
        applies_to: vec![name("actual")],
        confirms: Some(Value::F64(0.0)),
        remedy: String::new(),
    };

    for (requirements, is_early_alarm) in [(vec![effect], false), (vec![], true)] {
        let unconfirmed = Equipment {
            is_sensor_dead: true,
            ..Equipment::at_rest(80.0, 80.0, 100.0)
        };
        let mut rig = Rig::trip_with(output(None, 0.1, 10), requirements, unconfirmed);

        assert_eq!(rig.run(8_000).has_alarm, is_early_alarm);
        assert!(rig.run(3_000).has_alarm);
    }
}

#[test]
fn refused_stop_is_repeated_until_the_magnet_falls() {
    for rate in [None, Some(0.1)] {
        let sweeping = Equipment {
            goal: Some(9.0),
            refuses_writes_while_moving: true,
            stops_to_refuse: 2,
            ..Equipment::at_rest(9.0, 1.0, 0.4)
        };
        let mut rig = Rig::trip(magnet(rate, Some("actual")), sweeping);
        rig.run(40_000);

        assert_eq!((rig.stops, rig.equipment.actual), (3, 0.0), "{rate:?}");
        assert!(rig.peak < 2.0, "{rate:?}: {}", rig.peak);
    }
}

#[test]
fn refused_stop_does_not_delay_or_interrupt_the_safe_value() {
    for rate in [None, Some(0.1)] {
        let sweeping = Equipment {
            goal: Some(9.0),
            stops_to_refuse: u32::MAX,
            ..Equipment::at_rest(9.0, 1.0, 0.4)
        };
        let mut rig = Rig::trip(magnet(rate, Some("actual")), sweeping);

        assert_eq!(rig.run(20_000).equipment.actual, 0.0);
        assert!(rig.stops == 1 && rig.peak < 1.05, "{rate:?}");
    }
}

fn pump() -> Rig {
    let off = TagSpec {
        access: Access::Write,
        value_type: ValueType::Bool,
        action: Some(Box::new(ActionSpec {
            safe: true,
            ..ActionSpec::default()
        })),
        ..TagSpec::default()
    };
    Rig::trip(off, Equipment::default())
}

#[test]
fn safe_action_is_sent_again_on_each_new_connection() {
    let mut rig = pump();
    assert_eq!(rig.run(10_000).writes.len(), 1);

    for sent in 2..20 {
        rig.equipment.interruptions += 1;
        assert_eq!(rig.run(1_000).writes.len(), sent);
        assert_eq!(rig.run(9_000).writes.len(), sent);
    }
}

#[test]
fn safe_action_backs_off_if_each_poll_has_a_new_connection() {
    let mut rig = pump();
    for _ in 0..1_200 {
        rig.equipment.interruptions += 1;
        rig.run(500);
    }
    assert!((5..25).contains(&rig.writes.len()), "{}", rig.writes.len());
}
