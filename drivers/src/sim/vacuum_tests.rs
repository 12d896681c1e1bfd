//! Tests a pump-down from atmosphere to high vacuum, and the interlocks along the way.

use super::*;

/// Advances one second at a time until `done`, for at most `seconds`. Asserts that the chamber
/// pressure never rises.
fn pump(stand: &mut VacuumStand, seconds: u32, done: impl Fn(&VacuumStand) -> bool) -> u32 {
    for second in 0..seconds {
        if done(stand) {
            return second;
        }
        let before = stand.chamber;
        stand.step(1.0);
        assert!(
            stand.chamber <= before,
            "with pumps on the pressure rose from {before} to {}",
            stand.chamber
        );
    }
    panic!("not done in {seconds} s: {stand:?}");
}

fn stand_after_roughing() -> VacuumStand {
    let mut stand = VacuumStand::new("VA-1");
    stand.switches = Switches {
        roughing: true,
        bypass: true,
        ..Switches::default()
    };
    pump(&mut stand, 180, |stand| stand.chamber < 0.1);
    stand
}

fn stand_with_turbo_at_speed() -> VacuumStand {
    let mut stand = stand_after_roughing();
    stand.switches = Switches {
        roughing: true,
        backing: true,
        turbo: true,
        ..Switches::default()
    };
    for _ in 0..60 {
        stand.step(1.0);
    }
    assert!(stand.speed > 0.9 * SPEED_MAX, "{}", stand.speed);
    stand
}

#[test]
fn pump_down_reaches_high_vacuum_without_a_pressure_rise() {
    let mut stand = stand_with_turbo_at_speed();
    stand.switches.gate = true;
    let elapsed_s = pump(&mut stand, 600, |stand| stand.chamber < 1e-5);
    assert!(elapsed_s > 3, "no pump is that fast: {elapsed_s} s");
    pump(&mut stand, 7_200, |stand| stand.chamber < 1e-6);
}

#[test]
fn roughing_pump_alone_stops_at_its_ultimate_pressure() {
    let mut stand = stand_after_roughing();
    for _ in 0..3_600 {
        stand.step(1.0);
    }
    assert!(
        stand.chamber > ROUGHING_LIMIT && stand.chamber < 2.0 * ROUGHING_LIMIT,
        "{}",
        stand.chamber
    );
}

#[test]
fn isolated_chamber_leaks_and_vented_chamber_fills_with_air() {
    let mut stand = stand_after_roughing();
    stand.switches = Switches::default();
    let before = stand.chamber;
    stand.step(60.0);
    assert!(stand.chamber > before);
    stand.switches.vent = true;
    stand.step(60.0);
    assert!((stand.chamber - AIR).abs() < 1.0, "{}", stand.chamber);
}

#[test]
fn turbo_does_not_start_without_backing() {
    let mut stand = VacuumStand::new("VA-1");
    stand.switches.turbo = true;
    stand.step(60.0);
    assert!(
        stand.speed < 1.0,
        "the turbo must not start at atmospheric pressure: {}",
        stand.speed
    );
}

#[test]
fn interlocks_refuse_operations_that_would_damage_the_turbo() {
    let mut stand = stand_with_turbo_at_speed();
    let mut image = stand.image();
    let running = stand.switches;
    [
        running.roughing,
        running.turbo,
        running.bypass,
        running.gate,
        running.backing,
        true,
    ]
    .into_iter()
    .zip(SWITCHES)
    .for_each(|(on, switch)| image.put(switch, Value::Bool(on)));
    assert_eq!(
        stand.apply_write(&image),
        Err(Exception::ServerDeviceFailure),
        "vent"
    );
    assert_eq!(stand.switches, running);
    image.put(SWITCHES[5], Value::Bool(false));
    image.put(SWITCHES[3], Value::Bool(true));
    stand.chamber = 2.0;
    assert_eq!(
        stand.apply_write(&image),
        Err(Exception::ServerDeviceFailure),
        "gate to a chamber at 2 mbar"
    );
    stand.chamber = 0.5;
    assert_eq!(stand.apply_write(&image), Ok(()));
}

#[test]
fn gauges_saturate_at_the_ends_of_their_range() {
    let stand = VacuumStand::new("VA-1");
    let image = stand.image();
    assert_eq!(image.number(ION), Some(1e-2));
    assert_eq!(image.number(PIRANI), Some(AIR));
    assert!(!image.is_on(ION_IN_RANGE) && image.is_on(VENTED));
    assert_eq!(image.number(LOG_PRESSURE), Some(3.006));
}
