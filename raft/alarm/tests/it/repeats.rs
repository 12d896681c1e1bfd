//! Tests that a report is applied only once. An owner that lost the response to its reports sends
//! them again.

use labkeeper_alarm::{Alarm, AlarmReport, Rules, Transition};
use labkeeper_model::Timestamp;
use labkeeper_model::site::Priority;

/// Applies timed reports to an alarm, and returns the resulting transitions.
fn apply_reports(
    alarm: &mut Alarm,
    now_ms: i64,
    reports: &[(i64, AlarmReport)],
) -> Vec<Transition> {
    let rules = Rules::plain(Priority::High);
    let now = Timestamp::from_millis(now_ms);
    let apply = |(at_ms, report): &(i64, AlarmReport)| {
        alarm
            .apply_report(&rules, now, Timestamp::from_millis(*at_ms), report.clone())
            .rows
    };
    reports
        .iter()
        .flat_map(apply)
        .map(|row| row.transition)
        .collect()
}

#[test]
fn repeated_reports_are_ignored() {
    let mut alarm = Alarm::new(Priority::High);
    let reports = [
        (
            100,
            AlarmReport::Active {
                severity: 1,
                value: None,
            },
        ),
        (200, AlarmReport::Clear { value: None }),
    ];
    assert_eq!(
        apply_reports(&mut alarm, 1000, &reports),
        [Transition::Raised, Transition::Cleared]
    );
    assert_eq!(
        apply_reports(&mut alarm, 2000, &reports),
        [],
        "a retry of the same reports"
    );
    let later = [
        reports[1].clone(),
        (
            300,
            AlarmReport::Active {
                severity: 1,
                value: None,
            },
        ),
    ];
    assert_eq!(
        apply_reports(&mut alarm, 3000, &later),
        [Transition::Raised],
        "a retry together with a new report"
    );
    assert_eq!(alarm.occurrence, 2);
}
