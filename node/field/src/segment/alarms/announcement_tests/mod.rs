//! A condition that holds for its delay reaches its route within two more seconds, whatever came
//! before. Noise and repeats send nothing.

mod lab;
mod property;

use lab::Lab;
use labkeeper_machine::FeatureLevel;

#[test]
fn noise_does_not_postpone_an_alarm_at_any_feature_level() {
    for level in FeatureLevel::ALL {
        let mut lab = Lab::new(level, 3_000, 0);
        lab.add_noise(600);
        assert!(lab.pages.is_empty());
        assert!(lab.reports <= 30, "{} reports", lab.reports);

        lab.hold(1, 4_500);
        assert_eq!(lab.pages, [1], "{level:?}");
    }
}

#[test]
fn delay_that_began_after_noise_outlasts_its_owner() {
    let mut lab = Lab::new(FeatureLevel::Five, 60_000, 0);
    lab.add_noise(20);
    lab.hold(1, 50_000);

    lab.take_over();
    lab.hold(1, 10_000);
    assert!(lab.pages.is_empty());

    lab.hold(1, 2_000);
    assert_eq!(lab.pages, [1]);
}

#[test]
fn condition_that_held_without_a_leader_is_announced_afterwards() {
    let mut lab = Lab::new(FeatureLevel::Five, 3_000, 0);
    lab.has_leader = false;
    lab.add_noise(20);
    lab.hold(1, 3_000);
    lab.add_noise(20);

    lab.has_leader = true;
    lab.read(0);
    assert_eq!(lab.pages, [1]);
}

#[test]
fn chatter_is_announced_once_and_again_when_worse_or_acknowledged() {
    let mut lab = Lab::new(FeatureLevel::Five, 0, 0);
    lab.add_noise(3_600);
    assert_eq!(lab.pages, [1]);
    assert!(lab.reports <= 60, "{} reports", lab.reports);

    lab.read(2);
    assert_eq!(lab.pages, [1, 2]);

    lab.hold(0, 2_000);
    lab.acknowledge();
    lab.read(1);
    lab.hold(0, 1_500);
    assert_eq!(lab.pages, [1, 2, 1]);
}

#[test]
fn chatter_that_outlasts_the_delays_is_announced_once() {
    let mut lab = Lab::new(FeatureLevel::Five, 3_000, 2_000);
    for _ in 0..100 {
        lab.hold(1, 5_000);
        lab.hold(0, 5_000);
    }

    assert_eq!(lab.pages, [1]);
}

#[test]
fn frequent_suppression_hides_only_its_own_periods() {
    let mut lab = Lab::new(FeatureLevel::Five, 0, 0);
    for _ in 0..20 {
        lab.is_muted = true;
        lab.read(0);
        lab.add_noise(10);

        lab.is_muted = false;
        lab.hold(0, 5_000);
    }
    assert!(lab.pages.is_empty());

    lab.read(1);
    assert_eq!(lab.pages, [1]);
}

#[test]
fn delay_that_began_during_chatter_outlasts_its_owner() {
    let mut lab = Lab::new(FeatureLevel::Five, 30_000, 0);
    for _ in 0..10 {
        lab.hold(1, 31_000);
        lab.hold(0, 1_000);
    }
    lab.hold(1, 20_000);
    lab.acknowledge();
    lab.pages.clear();
    lab.hold(1, 3_000);

    lab.take_over();
    lab.hold(1, 6_000);
    assert!(lab.pages.is_empty());

    lab.hold(1, 3_000);
    assert_eq!(lab.pages, [1]);
}

#[test]
fn pump_has_its_on_delay_after_a_suppression_and_no_more() {
    let mut lab = Lab::new(FeatureLevel::Five, 10_000, 0);
    lab.is_muted = true;
    lab.hold(1, 60_000);

    lab.is_muted = false;
    lab.hold(1, 9_000);
    assert!(lab.pages.is_empty());

    lab.hold(1, 2_500);
    assert_eq!(lab.pages, [1]);
}
