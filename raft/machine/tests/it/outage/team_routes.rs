//! Tests that a route with `segments` gets the alarms about its work.

use super::*;
use labkeeper_model::site::RouteSpec;

/// The work of [`Lab::with`], and a route for each of two segments. The valve is in `cellar` if
/// `is_split` is set, and all other devices are in `hall`.
fn lab_with_routes(level: FeatureLevel, is_split: bool) -> Lab {
    let mut lab = Lab::with(level, site(Takeover::Reassert));
    let mut dump = lab.machine.dump();
    let site = Arc::make_mut(&mut dump.site);

    for segment in ["hall", "cellar"].map(name) {
        let route = RouteSpec {
            segments: vec![segment.clone()],
            resolved: true,
            ..RouteSpec::default()
        };
        site.routes.insert(segment.clone(), route);
        site.segments.insert(segment, SegmentSpec::default());
    }
    if is_split {
        site.devices.get_mut("valve").expect("the valve").segment = name("cellar");
    }

    lab.machine = Machine::restore(dump);
    lab
}

/// Returns the routes that have a notification of this transition.
fn routes_of(lab: &Lab, alarm: &str, transition: &str) -> Vec<String> {
    let mut routes = Vec::new();
    for pending in lab.machine.pending_notifications() {
        if pending.alarm.as_str() == alarm && pending.transition == transition {
            assert_eq!(pending.segment.as_ref(), Some(&pending.route));
            routes.push(pending.route.to_string());
        }
    }

    routes.sort();
    routes.dedup();
    routes
}

#[test]
fn team_is_notified_when_its_work_pauses_and_when_the_pause_ends() {
    let mut lab = lab_with_routes(FeatureLevel::Five, false);

    lab.restart_after(2);
    lab.report_checks(lab.checks("it is off"));
    assert_eq!(routes_of(&lab, "system/outage/site", "RAISED"), ["hall"]);

    for work in all_work() {
        lab.resolve(work, true).expect("resumed");
    }
    assert_eq!(routes_of(&lab, "system/outage/site", "CLEARED"), ["hall"]);
}

#[test]
fn second_team_is_notified_while_the_alarm_is_active_for_the_first() {
    let mut lab = lab_with_routes(FeatureLevel::Five, true);
    lab.restart_after(2);

    let mut checks = lab.checks("it is off");
    checks.retain(|check| check.work == program());
    lab.report_checks(checks);
    assert_eq!(routes_of(&lab, "system/outage/site", "RAISED"), ["hall"]);

    lab.report_checks(lab.checks("it is off"));
    assert_eq!(
        routes_of(&lab, "system/outage/site", "RAISED"),
        ["cellar", "hall"]
    );
}

#[test]
fn team_is_notified_of_its_held_setpoint() {
    let mut lab = lab_with_routes(FeatureLevel::Five, false);
    lab.restart_after(DAYS_S);

    let outcome = ReconcileOutcome::Held {
        actual: Value::F64(0.0),
    };
    let report = LogCommand::ReportReconciled {
        node: NODE,
        segment: "hall".into(),
        epoch: lab.machine.ownership("hall").epoch,
        outcomes: vec![(path("pump"), outcome)],
    };
    lab.apply(report).expect("a report");

    assert_eq!(routes_of(&lab, "system/outage/holds", "RAISED"), ["hall"]);
    assert!(routes_of(&lab, "system/no-quorum/site", "RAISED").is_empty());
}

#[test]
fn failed_commands_reach_their_teams_from_level_5() {
    for level in [FeatureLevel::Four, FeatureLevel::Five] {
        let mut lab = lab_with_routes(level, true);
        let unknown = format!("system/outcome-unknown/{}", lab.command_of("field"));

        lab.report("heater", CommandState::Failed);
        lab.report("field", CommandState::Unknown);

        let of_restore = routes_of(&lab, "system/restore-failed/heat", "RAISED");
        let of_command = routes_of(&lab, &unknown, "RAISED");
        if level == FeatureLevel::Five {
            assert_eq!(of_restore, ["cellar", "hall"]);
            assert_eq!(of_command, ["hall"]);
        } else {
            assert!(of_restore.is_empty() && of_command.is_empty());
        }
    }
}
