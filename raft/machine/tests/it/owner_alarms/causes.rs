//! Each new cause of a system alarm is announced once.

use super::*;
use Priority::{Critical, Low};
use labkeeper_alarm::Transition;
use labkeeper_model::site::{AlarmKind, AlarmSpec, Priority, RouteSpec};

fn id() -> AlarmId {
    SystemAlarm::NotEvaluated.id(&name("oven"))
}

/// Returns the priorities of the announcements that a command causes.
fn announced_by(machine: &mut Machine, command: AlarmCommand) -> Vec<Priority> {
    let known = machine.alarm_journal().count();
    assert!(apply(machine, LogCommand::Alarm(command)));

    machine
        .alarm_journal()
        .skip(known)
        .filter(|row| row.announced)
        .map(|row| row.priority)
        .collect()
}

/// Reports one cause for each letter, with a text that is different each time.
fn blind(machine: &mut Machine, causes: &str, priority: Priority) -> Vec<Priority> {
    let report = SystemReport::new(id(), !causes.is_empty(), machine.applied().to_string())
        .with_causes(causes.chars().map(String::from))
        .with_priority(priority);
    let command = AlarmCommand::ReportOwner {
        node: NODE,
        segment: "hall".into(),
        epoch: machine.ownership("hall").epoch,
        reports: vec![report.for_level(machine.feature_level())],
    };
    announced_by(machine, command)
}

fn acknowledge(machine: &mut Machine) {
    let occurrence = machine.alarm(&id()).expect("an alarm").occurrence;
    operate(
        machine,
        Operation::Alarm(id(), AlarmOp::Acknowledge { occurrence }),
    );
}

#[test]
fn new_cause_is_announced_and_a_takeover_or_a_new_text_is_not() {
    let machine = &mut start(FeatureLevel::Five);
    assert_eq!(blind(machine, "a", Low), [Low]);
    assert_eq!(blind(machine, "ab", Critical), [Critical]);

    acknowledge(machine);
    open_session(machine);
    assert_eq!(blind(machine, "ab", Critical), []);
    assert_eq!(blind(machine, "b", Critical), []);
    assert_eq!(blind(machine, "ab", Critical), [Critical]);
}

#[test]
fn chatter_of_one_cause_is_merged_and_does_not_hide_another() {
    let machine = &mut start(FeatureLevel::Five);
    assert_eq!(blind(machine, "a", Critical), [Critical]);
    for _ in 0..5 {
        assert_eq!(blind(machine, "", Critical), []);
        assert_eq!(blind(machine, "a", Critical), []);
    }
    assert_eq!(blind(machine, "b", Critical), [Critical]);
}

#[test]
fn end_of_the_urgent_cause_resolves_it_and_pages_nobody() {
    for remaining in ["", "a"] {
        let machine = &mut start(FeatureLevel::Five);
        let pager = RouteSpec {
            webhook: Some("http://pager.invalid/".into()),
            resolved: true,
            ..RouteSpec::default()
        };
        let site = SiteSpec {
            routes: [(name("pager"), pager)].into(),
            ..site(None)
        };
        operate(
            machine,
            Operation::ApplySite {
                site,
                expected_version: None,
            },
        );

        blind(machine, "ab", Critical);
        acknowledge(machine);
        assert_eq!(blind(machine, remaining, Low), []);

        let sent: Vec<_> = machine
            .pending_notifications()
            .filter_map(|sent| Transition::parse(&sent.transition))
            .collect();
        assert_eq!(sent, [Transition::Raised, Transition::Cleared]);
    }
}

#[test]
fn level_four_announces_only_the_first_cause_as_low() {
    let machine = &mut start(FeatureLevel::Four);
    assert_eq!(blind(machine, "a", Critical), [Low]);
    assert_eq!(blind(machine, "ab", Critical), []);
}

#[test]
fn event_is_announced_again_unless_it_recurs_within_a_minute() {
    let mut machine = start(FeatureLevel::Five);
    for (second, announcements) in [(2, 1), (30, 1), (100, 2)] {
        let time = Timestamp::from_millis(second * 1_000);
        let stamp = EntryStamp {
            index: machine.applied() + 1,
            time,
            term: 1,
        };
        let loss = AlarmCommand::ReportLeaseLoss {
            node: NODE,
            at: time,
            written: vec![TagPath::parse("hall/oven/power").expect("a path")],
            unconfirmed: vec![],
        };
        assert!(machine.apply(stamp, LogCommand::Alarm(loss)).reply.is_ok());

        let announced = machine
            .alarm_journal()
            .filter(|row| row.announced && row.alarm.system_kind() == Some(SystemAlarm::LeaseLoss));
        assert_eq!(announced.count(), announcements);
    }
}

#[test]
fn uncontrolled_segment_is_as_urgent_as_its_alarms() {
    let machine = &mut start(FeatureLevel::Five);
    let mut site = site(None);
    let oven = site.devices.get_mut("oven").expect("a device");
    oven.tags.get_mut("power").expect("a tag").alarms = vec![AlarmSpec {
        name: name("changed"),
        kind: AlarmKind::Changed,
        priority: Critical,
        ..AlarmSpec::default()
    }];
    operate(
        machine,
        Operation::ApplySite {
            site,
            expected_version: None,
        },
    );

    let report = |segment| {
        SystemReport::new(
            SystemAlarm::NotControlled.id(&name(segment)),
            true,
            "off".into(),
        )
    };
    let command = AlarmCommand::ReportSystem {
        node: NODE,
        session: machine.session(NODE).expect("a session").id,
        reports: vec![report("hall"), report("cellar")],
    };
    assert_eq!(announced_by(machine, command), [Critical, Priority::High]);
}
