//! Tests the repeats of unacknowledged alarms.

use super::{DISK, Lab};
use labkeeper_machine::{AlarmOp, FeatureLevel, NotificationCommand, Operation};
use labkeeper_model::site::{Hours, HoursZone, SiteSpec, ZoneOffset, ZoneOffsets};
use labkeeper_model::{AlarmId, Timestamp};
use std::time::Duration;

/// Returns a site whose route has delivered the disk alarm, and repeats it every minute.
fn repeating_lab() -> Lab {
    let mut lab = Lab::at_level(FeatureLevel::Five);
    lab.edit_route("ops", |route| route.repeat = Some(Duration::from_secs(60)));
    assert_eq!(delivered_after(&mut lab, 0), "RAISED");
    lab
}

/// Waits, delivers the notifications about the disk alarm, and returns their transitions.
fn delivered_after(lab: &mut Lab, seconds: u64) -> String {
    lab.wait(seconds);

    let mut numbers = Vec::new();
    let mut transitions = Vec::new();
    for pending in lab.0.pending_notifications() {
        if pending.alarm.as_str() == DISK {
            numbers.push(pending.number);
            transitions.push(pending.transition.clone());
        }
    }

    lab.record(NotificationCommand::Sent { numbers });
    transitions.join(" ")
}

fn on_disk_alarm(op: AlarmOp) -> Operation {
    Operation::Alarm(AlarmId::parse(DISK).expect("an id"), op)
}

#[test]
fn each_occurrence_is_repeated_until_it_is_acknowledged() {
    let mut lab = repeating_lab();
    assert_eq!(delivered_after(&mut lab, 59), "");
    assert_eq!(delivered_after(&mut lab, 1), "REPEATED");
    assert_eq!(delivered_after(&mut lab, 600), "REPEATED");

    lab.operate(on_disk_alarm(AlarmOp::Acknowledge { occurrence: 1 }));
    assert_eq!(delivered_after(&mut lab, 60), "");

    assert!(lab.report(DISK, false));
    lab.wait(600);
    assert!(lab.report(DISK, true));
    assert_eq!(delivered_after(&mut lab, 0), "RAISED");
    assert_eq!(delivered_after(&mut lab, 60), "REPEATED");
}

#[test]
fn ended_alarm_is_repeated_unless_the_route_reports_ends() {
    let mut lab = repeating_lab();
    assert!(lab.report(DISK, false));
    assert_eq!(delivered_after(&mut lab, 60), "REPEATED");

    lab.edit_route("ops", |route| route.resolved = true);
    assert_eq!(delivered_after(&mut lab, 60), "");
}

#[test]
fn shelved_alarm_is_not_repeated() {
    let mut lab = repeating_lab();
    lab.operate(on_disk_alarm(AlarmOp::Shelve { until: None }));
    assert_eq!(delivered_after(&mut lab, 60), "");
}

#[test]
fn undelivered_repeats_do_not_accumulate() {
    let mut lab = repeating_lab();
    lab.wait(60);
    lab.wait(60);
    assert_eq!(delivered_after(&mut lab, 60), "REPEATED");
}

#[test]
fn edit_does_not_postpone_a_repeat_but_can_end_it() {
    let mut lab = repeating_lab();
    lab.wait(59);
    lab.edit_route("ops", |route| route.together = true);
    assert_eq!(delivered_after(&mut lab, 1), "REPEATED");

    lab.edit_route("ops", |route| route.repeat = None);
    assert_eq!(delivered_after(&mut lab, 60), "");
}

#[test]
fn repeat_waits_for_the_hours_of_its_route() {
    // The site's time starts on a Thursday.
    let mut lab = repeating_lab();
    lab.edit_route("ops", |route| route.hours = Hours::parse("Sat"));
    assert_eq!(delivered_after(&mut lab, 86_400), "");
    assert_eq!(delivered_after(&mut lab, 86_400), "REPEATED");

    // The route is told of the end, although the alarm began and ends outside its hours.
    lab.edit_route("ops", |route| route.resolved = true);
    lab.wait(86_400);
    assert!(lab.report(DISK, false));
    assert_eq!(delivered_after(&mut lab, 0), "CLEARED");
}

#[test]
fn long_interval_does_not_miss_the_hours_of_its_route() {
    // The site's time starts in the first hour of a day.
    let mut lab = repeating_lab();
    lab.edit_route("ops", |route| {
        route.hours = Hours::parse("08:00-18:00");
        route.repeat = Some(Duration::from_secs(86_400));
    });

    assert_eq!(delivered_after(&mut lab, 7 * 3_600), "");
    assert_eq!(delivered_after(&mut lab, 3_600), "REPEATED");
    assert_eq!(delivered_after(&mut lab, 3_600), "");
}

#[test]
fn local_hours_use_the_recorded_offsets_and_are_always_active_without_them() {
    let mut lab = Lab::at_level(FeatureLevel::Six);
    assert_eq!(delivered_after(&mut lab, 0), "RAISED");

    // No time zone database has this zone.
    let mut site = SiteSpec::clone(lab.0.site());
    site.timezone = "Nowhere/Lab".into();
    lab.operate(Operation::ApplySite {
        site,
        expected_version: None,
    });
    lab.edit_route("ops", |route| {
        route.hours = Hours::parse("08:00-18:00");
        route.hours_zone = Some(HoursZone::Site);
        route.repeat = Some(Duration::from_secs(60));
    });

    let record = |lab: &mut Lab, zone: &str| {
        let offsets = vec![ZoneOffset {
            from: Timestamp(0),
            seconds: 2 * 3_600,
        }];
        lab.record(NotificationCommand::ZoneOffsets(ZoneOffsets {
            zone: zone.into(),
            offsets,
        }));
    };
    record(&mut lab, "Another/Zone");
    assert_eq!(delivered_after(&mut lab, 60), "REPEATED");

    // The site's time starts in the first hour of a day in UTC.
    record(&mut lab, "Nowhere/Lab");
    assert_eq!(delivered_after(&mut lab, 5 * 3_600), "");
    assert_eq!(delivered_after(&mut lab, 3_600), "REPEATED");
}
