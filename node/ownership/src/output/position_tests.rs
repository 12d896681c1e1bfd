//! Tests that a move starts at the real position of its equipment, and follows it.

use super::test_rig::{Equipment, Rig, magnet, name, output};
use labkeeper_model::CommandState::{Committed, Dispatched};
use labkeeper_model::site::{Access, TagSpec};

const DECLARED_OR_NOT: [Option<&str>; 2] = [Some("actual"), None];

fn declared_magnet() -> TagSpec {
    magnet(Some(0.1), Some("actual"))
}

fn supply() -> TagSpec {
    output(Some(2.0), 0.1, 2)
}

fn furnace(position: Option<&str>) -> TagSpec {
    TagSpec {
        position: position.map(name),
        ..output(Some(1.0), 5.0, 3_600)
    }
}

#[test]
fn trip_leaves_an_empty_magnet_at_zero() {
    for position in DECLARED_OR_NOT {
        let empty = Equipment::at_rest(2.0, 0.0, 0.4);
        let mut rig = Rig::trip(magnet(Some(0.05), position), empty);
        rig.run(60_000);

        assert_eq!((rig.peak, rig.equipment.target), (0.0, Some(0.0)));
        assert_eq!((rig.alarms, rig.is_delivered()), (0, true));
    }
}

#[test]
fn set_zero_never_raises_a_stopped_or_sweeping_magnet() {
    let write_only = TagSpec {
        access: Access::Write,
        ..declared_magnet()
    };

    for tag in [declared_magnet(), magnet(Some(0.1), None), write_only] {
        for goal in [None, Some(7.0)] {
            let equipment = Equipment {
                goal,
                ..Equipment::at_rest(7.0, 1.0, 0.25)
            };
            let mut rig = Rig::set(tag.clone(), equipment, 0.0, Committed);

            assert!(rig.run(5_000).equipment.actual >= 0.5, "{goal:?}");
            assert_eq!(rig.run(10_000).equipment.actual, 0.0);
            assert!(rig.peak < 1.01, "{goal:?}: {}", rig.peak);
        }
    }
}

#[test]
fn lower_target_turns_a_sweeping_magnet_around_at_once() {
    let equipment = Equipment {
        goal: Some(7.0),
        ..Equipment::at_rest(7.0, 1.0, 0.25)
    };
    let mut rig = Rig::set(declared_magnet(), equipment, 0.5, Committed);
    rig.run(10_000);

    assert_eq!((rig.equipment.actual, &rig.pause), (0.5, &None));
    assert!(rig.peak < 1.01, "{}", rig.peak);
}

#[test]
fn supply_with_a_reset_or_undefined_target_moves_from_its_current() {
    for target in [Some(0.0), None] {
        let equipment = || Equipment {
            target,
            ..Equipment::at_rest(0.0, 40.0, 1_000.0)
        };

        let mut trip = Rig::trip(supply(), equipment());
        assert!(trip.run(10_000).equipment.actual > 19.0 && !trip.is_delivered());
        assert_eq!(trip.run(15_000).equipment.actual, 0.0);
        assert!(trip.jump < 1.1 && trip.alarms == 0, "{}", trip.jump);

        let mut set = Rig::set(supply(), equipment(), 42.0, Committed);
        assert_eq!(set.run(5_000).equipment.actual, 42.0);
        assert!(set.jump < 1.1, "{}", set.jump);
    }
}

#[test]
fn noise_of_the_position_is_not_written() {
    let equipment = Equipment::at_rest(40.0, -0.02, 1_000.0);
    let mut rig = Rig::trip(supply(), equipment);
    assert_eq!(rig.run(5_000).writes, [0.0]);
}

#[test]
fn ramp_pauses_after_a_quench_or_a_key_at_the_panel() {
    let quench = |equipment: &mut Equipment| (equipment.actual, equipment.goal) = (0.0, None);
    let to_zero = |equipment: &mut Equipment| equipment.goal = Some(0.0);
    let events: [fn(&mut Equipment); 2] = [quench, to_zero];

    // The magnet is faster or slower than its ramp, and the event falls anywhere between two steps.
    for (event, speed) in events.into_iter().flat_map(|e| [(e, 0.25), (e, 0.05)]) {
        let mut judged = 0;
        for offset_ms in (0..500).step_by(10) {
            let equipment = Equipment::at_rest(0.0, 0.0, speed);
            let mut rig = Rig::set(declared_magnet(), equipment, 7.0, Committed);
            rig.run(20_000 + offset_ms);
            assert_eq!(rig.pause, None);

            // No reading can show an event that comes just before a step.
            let writes = rig.writes.len();
            event(&mut rig.equipment);
            if rig.run(70).writes.len() > writes {
                continue;
            }

            rig.run(60_000);
            assert!(rig.pause.is_some(), "{speed}, {offset_ms}");
            assert_eq!((rig.writes.len(), rig.equipment.actual), (writes, 0.0));
            judged += 1;
        }
        assert!(judged >= 43, "{speed}: {judged}");
    }
}

#[test]
fn ramp_pauses_if_its_magnet_is_held_short_of_a_step() {
    let equipment = Equipment::at_rest(0.0, 0.0, 0.05);
    let mut rig = Rig::set(declared_magnet(), equipment, 7.0, Committed);
    rig.run(20_200).equipment.goal = None;

    let held_at = rig.equipment.actual;
    assert_eq!(rig.run(15_000).equipment.actual, held_at);
    assert!(rig.pause.is_some());
}

#[test]
fn new_owner_continues_a_ramp_only_from_its_last_step() {
    let mut intact = Rig::set(
        declared_magnet(),
        Equipment::at_rest(2.0, 2.0, 0.25),
        3.0,
        Dispatched,
    );
    assert_eq!(intact.run(15_000).equipment.actual, 3.0);

    let quenched = Equipment::at_rest(2.0, 0.0, 0.25);
    let mut rig = Rig::set(declared_magnet(), quenched, 3.0, Dispatched);
    assert!(rig.run(15_000).writes.is_empty() && rig.pause.is_some());
}

#[test]
fn new_owner_notices_a_change_at_the_panel_during_the_takeover() {
    let tags = [
        (declared_magnet(), 0.1),
        (supply(), 2.0),
        (output(Some(1.0), 0.1, 3_600), 1.0),
    ];

    // The values are in seconds of the ramp. The previous owner has last read 20.
    for (tag, rate) in tags {
        for (found, is_intact) in [(20.0, true), (22.0, true), (17.0, false), (27.0, false)] {
            let equipment = Equipment::at_rest(found * rate, found * rate, 1_000.0);
            let mut rig = Rig::take_over(tag.clone(), equipment, 30.0 * rate, 20.0 * rate);
            rig.run(15_000);

            let expected = if is_intact { 30.0 } else { found };
            assert_eq!(rig.equipment.actual, expected * rate, "{rate}, {found}");
            assert_eq!(rig.pause.is_none(), is_intact, "{rate}, {found}");
        }
    }
}

#[test]
fn new_owner_sees_the_position_arrive_also_without_a_done_tag() {
    let tag = TagSpec {
        done: None,
        ..declared_magnet()
    };
    let on_its_way_to = |goal: f64| Equipment {
        goal: Some(goal),
        ..Equipment::at_rest(2.0, 1.6, 0.25)
    };

    let mut lagging = Rig::set(tag.clone(), on_its_way_to(2.0), 3.0, Dispatched);
    assert_eq!(lagging.run(15_000).equipment.actual, 3.0);

    // A person has pressed "to zero" during the takeover.
    let mut emptied = Rig::set(tag, on_its_way_to(0.0), 3.0, Dispatched);
    assert!(emptied.run(15_000).writes.is_empty() && emptied.pause.is_some());
}

#[test]
fn magnet_keeps_the_lower_of_its_own_rate_and_that_of_its_ramp() {
    for (speed, seconds) in [(0.25, 30), (0.1, 30), (0.05, 60)] {
        let equipment = Equipment::at_rest(0.0, 0.0, speed);
        let mut rig = Rig::set(declared_magnet(), equipment, 3.0, Committed);

        assert!(rig.run((seconds - 1) * 1_000).equipment.actual < 3.0);
        assert_eq!(rig.run(3_000).equipment.actual, 3.0, "{speed}");
    }
}

#[test]
fn safe_ramp_does_not_recharge_a_magnet_that_gets_ahead_of_it() {
    for position in DECLARED_OR_NOT {
        let charged = || Equipment::at_rest(5.0, 5.0, 0.25);

        let mut quenched = Rig::trip(magnet(Some(0.05), position), charged());
        quenched.run(10_000).run_to_next_write().equipment.actual = 0.0;
        (quenched.equipment.goal, quenched.peak) = (None, 0.0);
        assert_eq!(quenched.run(10_000).peak, 0.0);

        // The person's faster discharge is not slowed down.
        let mut zeroed = Rig::trip(magnet(Some(0.05), position), charged());
        zeroed.run(10_000).run_to_next_write().equipment.goal = Some(0.0);
        assert_eq!(zeroed.run(20_000).equipment.actual, 0.0);
        assert_eq!(zeroed.equipment.target, Some(0.0));
    }
}

#[test]
fn safe_ramp_starts_again_if_a_magnet_that_was_ahead_turns_back() {
    for position in DECLARED_OR_NOT {
        let charged = Equipment::at_rest(5.0, 5.0, 0.5);
        let mut rig = Rig::set(magnet(Some(0.1), position), charged, 0.0, Committed);
        rig.run(2_000).run_to_next_write().equipment.goal = Some(0.0);
        assert!(rig.run(5_000).equipment.actual < 2.5, "{position:?}");

        let stored = rig.equipment.target.expect("a step");
        (rig.equipment.actual, rig.equipment.goal) = (stored, None);

        let step = rig.run_to_next_write().equipment.target.expect("a step");
        assert!(stored - step < 0.2, "{position:?}: {stored} to {step}");
    }
}

#[test]
fn trip_never_raises_the_setpoint_of_a_cooling_furnace() {
    for position in [Some("target"), None] {
        let cooling = Equipment {
            goal: Some(20.0),
            ..Equipment::at_rest(20.0, 800.0, 0.5)
        };
        let mut rig = Rig::trip(furnace(position), cooling);
        rig.run(120_000);

        assert!(rig.writes.iter().all(|value| *value < 20.0));
        assert_eq!(rig.equipment.target, Some(0.0));
    }
}

#[test]
fn ramp_of_a_lagging_furnace_goes_on() {
    for position in [Some("target"), None] {
        let lagging = Equipment::at_rest(800.0, 600.0, 0.1);
        let mut rig = Rig::set(furnace(position), lagging, 900.0, Committed);

        assert_eq!(rig.run(101_000).equipment.target, Some(900.0));
        assert!(rig.writes.iter().all(|value| *value > 800.0));
    }
}

#[test]
fn dead_sensor_keeps_only_a_device_that_moves_by_itself_from_its_safe_ramp() {
    let dead = |target| Equipment {
        is_sensor_dead: true,
        ..Equipment::at_rest(target, 40.0, 1_000.0)
    };

    let mut stepped = Rig::trip(supply(), dead(40.0));
    assert_eq!(stepped.run(25_000).equipment.actual, 0.0);
    assert!(stepped.jump < 1.1 && stepped.has_alarm);

    for (tag, target) in [(supply(), 0.0), (declared_magnet(), 50.0)] {
        let mut rig = Rig::trip(tag, dead(target));
        assert!(rig.run(25_000).writes.is_empty() && rig.has_alarm);
    }
}

#[test]
fn sensor_that_is_frozen_or_reads_high_does_not_drive_a_supply_back() {
    for (frozen_at, offset) in [(Some(40.0), 0.0), (None, 0.4), (None, 6.0)] {
        let equipment = Equipment {
            frozen_at,
            offset,
            ..Equipment::at_rest(40.0, 40.0, 1_000.0)
        };
        let mut rig = Rig::trip(supply(), equipment);

        assert!(rig.run(120_000).has_alarm);
        assert!(rig.writes.is_sorted_by(|a, b| a >= b), "{:?}", rig.writes);
    }
}

#[test]
fn safe_ramp_waits_for_a_stalled_supply() {
    let mut rig = Rig::trip(supply(), Equipment::at_rest(40.0, 40.0, 1_000.0));
    rig.run(5_000).equipment.speed = 0.0;
    assert!(rig.run(60_000).has_alarm);

    // The ramp had gone on for as long as the position may lag, and for one step.
    rig.equipment.speed = 1_000.0;
    assert_eq!(rig.run(90_000).equipment.actual, 0.0);
    assert!(rig.jump < 5.3 && !rig.has_alarm, "{}", rig.jump);
}

#[test]
fn sensor_that_reads_high_does_not_charge_a_magnet() {
    let equipment = Equipment {
        offset: 0.5,
        ..Equipment::at_rest(5.0, 5.0, 0.25)
    };
    let mut rig = Rig::trip(magnet(Some(0.01), Some("actual")), equipment);

    assert!(rig.run(600_000).has_alarm);
    assert!(rig.writes.is_sorted_by(|a, b| a >= b), "{:?}", rig.writes);
}

#[test]
fn noise_does_not_hide_that_a_slow_magnet_was_sent_to_zero() {
    for start_ms in (5_000..10_000).step_by(500) {
        let equipment = Equipment {
            noise: 0.000_2,
            ..Equipment::at_rest(1.0, 1.0, 0.000_6)
        };
        let tag = magnet(Some(0.000_3), Some("actual"));
        let mut rig = Rig::set(tag, equipment, 2.0, Committed);
        rig.run(start_ms).run_to_next_write().equipment.goal = Some(0.0);

        let writes = rig.writes.len();
        assert!(rig.run(30_000).pause.is_some() && rig.writes.len() == writes);
    }
}

#[test]
fn quench_before_the_first_step_pauses_the_ramp() {
    let charged = Equipment::at_rest(5.0, 5.0, 0.25);
    let mut rig = Rig::set(declared_magnet(), charged, 7.0, Committed);
    rig.run(200).equipment.actual = 0.0;

    assert!(rig.run(5_000).writes.is_empty() && rig.pause.is_some());
}

#[test]
fn trip_keeps_the_target_of_a_device_that_already_sweeps_to_its_safe_value() {
    let sweeping = Equipment {
        goal: Some(0.0),
        ..Equipment::at_rest(0.0, 3.0, 0.05)
    };
    let mut rig = Rig::trip(declared_magnet(), sweeping);

    assert_eq!(rig.run(70_000).writes, [0.0]);
    assert_eq!((rig.alarms, rig.is_delivered()), (0, true));
}

#[test]
fn ramp_to_the_safe_value_writes_it_after_a_reset_of_a_register_without_a_position() {
    let supply = Equipment::at_rest(40.0, 40.0, 1_000.0);
    let mut rig = Rig::set(output(Some(2.0), 0.1, 60), supply, 0.0, Committed);
    rig.run(5_000).run_to_next_write().run(100).equipment.target = Some(0.0);

    assert_eq!(rig.run(5_000).equipment.actual, 0.0);
}

#[test]
fn steps_lead_a_stalled_supply_by_no_more_than_its_declared_response_time() {
    for timeout_s in [1_u32, 3] {
        let tag = TagSpec {
            position: Some(name("actual")),
            ..output(Some(2.0), 0.1, u64::from(timeout_s))
        };
        let mut rig = Rig::trip(tag, Equipment::at_rest(40.0, 40.0, 1_000.0));
        rig.run(3_000).equipment.speed = 0.0;
        rig.run(30_000);

        // One more step may be due when the time has passed.
        let lead = rig.equipment.actual - rig.equipment.target.expect("a step");
        let lead_max = 2.0 * f64::from(timeout_s) + 1.2;
        assert!(lead <= lead_max, "{timeout_s} s: {lead}");
    }
}

#[test]
fn magnet_catches_up_after_a_short_stall_before_its_next_step() {
    let with_done = magnet(Some(0.24), Some("actual"));
    let without_done = TagSpec {
        done: None,
        ..with_done.clone()
    };

    for tag in [with_done, without_done] {
        for stall_ms in [2_000, 3_000, 8_000] {
            let mut rig = Rig::trip(tag.clone(), Equipment::at_rest(7.0, 7.0, 0.8));
            rig.run(3_000).equipment.speed = 0.0;
            rig.run(stall_ms).equipment.speed = 0.8;

            // The steps of 1.5 s may be waiting. Further ones would keep it at its own speed.
            let step = rig.equipment.target.expect("a step");
            let waiting = rig.equipment.actual - step;
            assert!(waiting < 0.4, "{stall_ms} ms: {waiting}");

            while rig.equipment.actual - step > 0.25 {
                assert_eq!(rig.equipment.target, Some(step), "{stall_ms} ms");
                rig.run(10);
            }
            assert_eq!(rig.run(60_000).equipment.actual, 0.0);
        }
    }
}

#[test]
fn steps_lead_a_stalled_or_slow_magnet_by_one_second_and_one_step() {
    const RATE: f64 = 0.32;
    // The tolerance and the last digit add a little.
    const LEAD_MAX: f64 = RATE * 1.5 + 0.04;

    for has_done in [true, false] {
        for (speed, target) in [(0.0, 7.0), (0.0, 0.0), (0.2, 7.0)] {
            let mut tag = magnet(Some(RATE), Some("actual"));
            tag.done = tag.done.filter(|_| has_done);
            let mut rig = Rig::set(tag, Equipment::at_rest(4.0, 4.0, speed), target, Committed);

            for _ in 0..80 {
                let equipment = &rig.run(100).equipment;
                let lead = (equipment.target.expect("a step") - equipment.actual).abs();
                assert!(lead <= LEAD_MAX, "{has_done}, {speed}, {target}: {lead}");
            }

            rig.equipment.speed = 0.8;
            assert_eq!(rig.run(20_000).equipment.actual, target);
        }
    }
}

#[test]
fn smoothed_position_does_not_slow_a_discharge() {
    let equipment = Equipment {
        smoothing_s: 3.0,
        smoothed: 4.0,
        ..Equipment::at_rest(4.0, 4.0, 1.0)
    };
    let mut rig = Rig::trip(declared_magnet(), equipment);
    assert_eq!(rig.run(41_000).equipment.actual, 0.0);
}

#[test]
fn write_only_temperature_may_lag_also_with_a_done_tag() {
    let tag = TagSpec {
        access: Access::Write,
        ..magnet(Some(0.1), None)
    };
    let equipment = Equipment {
        smoothing_s: 20.0,
        smoothed: 10.0,
        ..Equipment::at_rest(10.0, 10.0, 1.0)
    };
    let mut rig = Rig::trip(tag, equipment);
    assert_eq!(rig.run(101_000).equipment.actual, 0.0);
}

#[test]
fn lower_target_at_the_panel_pauses_the_ramp_of_a_slow_magnet() {
    const RATE: f64 = 0.64;

    let mut judged = 0;
    for start_ms in (4_000..12_000).step_by(700) {
        for ahead in [0.0, 0.1, 0.2, 0.3] {
            let tag = magnet(Some(RATE), Some("actual"));
            let mut rig = Rig::set(tag, Equipment::at_rest(0.0, 0.0, 0.4), 7.1, Committed);
            rig.run(start_ms).run_to_next_write().run(100);

            // The magnet keeps its direction, so only the tag itself shows the change.
            let chosen = rig.equipment.actual + ahead;
            if rig.writes.iter().any(|step| (step - chosen).abs() < 0.04) {
                // No reading tells that value from a step that is shown late.
                continue;
            }
            rig.equipment.target = Some(chosen);
            rig.equipment.goal = Some(chosen);

            rig.run(20_000);
            assert!(rig.pause.is_some(), "{start_ms} ms, {ahead}");
            assert_eq!(rig.equipment.actual, chosen, "{start_ms} ms, {ahead}");
            judged += 1;
        }
    }
    assert!(judged >= 30, "{judged}");
}

#[test]
fn queued_step_does_not_overwrite_a_change_that_a_poll_has_seen() {
    let at_panel = |equipment: &mut Equipment| *equipment = Equipment::at_rest(70.0, 70.0, 1_000.0);
    let shutdown = |equipment: &mut Equipment| equipment.actual = 0.0;
    let events: [fn(&mut Equipment); 2] = [at_panel, shutdown];

    // One of these times lies between the ramp's reading and its step.
    for event in events {
        for offset_ms in (20..520).step_by(10) {
            let equipment = Equipment::at_rest(20.0, 20.0, 1_000.0);
            let mut rig = Rig::set(supply(), equipment, 50.0, Committed);
            rig.polls_before_writes = true;
            rig.run(3_000).run_to_next_write().run(offset_ms);

            event(&mut rig.equipment);
            let changed_to = rig.equipment.actual;
            assert_eq!(rig.run(5_000).equipment.actual, changed_to, "{offset_ms}");
            assert!(rig.pause.is_some(), "{offset_ms}");
        }
    }
}

#[test]
fn ramp_goes_on_if_its_stored_target_is_shown_late_or_rounded() {
    for (delay_ms, digit) in [(700, None), (1_500, None), (0, Some(0.01))] {
        let equipment = Equipment {
            target_delay_ms: delay_ms,
            target_digit: digit,
            ..Equipment::at_rest(0.0, 0.0, 1.0)
        };
        let mut rig = Rig::set(declared_magnet(), equipment, 3.0, Committed);

        // A delay within the allowed second costs no time.
        let time_ms = if delay_ms < 1_000 { 32_000 } else { 60_000 };
        assert_eq!(rig.run(time_ms).equipment.actual, 3.0, "{delay_ms} ms");
    }
}

#[test]
fn superseded_ramp_has_no_position_for_a_deviation_alarm() {
    let tag = magnet(Some(0.05), Some("actual"));
    let equipment = Equipment::at_rest(1.0, 1.0, 0.1);
    let mut rig = Rig::set(tag, equipment, 5.0, Committed);
    assert!(rig.run(3_000).ramp_position().is_some());

    rig.supersede(0.0);
    assert_eq!(rig.ramp_position(), None);
}
