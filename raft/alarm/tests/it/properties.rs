//! Property tests: the invariants of an alarm hold for random sequences of events. A failing case
//! prints the sequence and a seed that reproduces it.

use labkeeper_alarm::{
    Ack, Alarm, AlarmReport, Attribution, Condition, Event, Merging, ReportedState, Rules,
    Transition,
};
use labkeeper_model::Timestamp;
use labkeeper_model::site::Priority;
use proptest::collection::vec;
use proptest::prelude::*;
use std::time::Duration;

fn rules() -> impl Strategy<Value = Rules> {
    let delay = || prop::sample::select(vec![0, 0, 1, 5, 90]).prop_map(Duration::from_secs);
    let flags = (any::<bool>(), any::<bool>(), any::<bool>(), any::<bool>());
    let priority =
        prop::sample::select(vec![Priority::High, Priority::Medium, Priority::Diagnostic]);
    let merging = prop::sample::select(vec![Merging::AllCycles, Merging::Repeats, Merging::Never]);
    (delay(), delay(), delay(), flags, priority, merging).prop_map(
        |(on_delay, off_delay, re_alarm, flags, priority, merging)| Rules {
            merging,
            on_delay,
            off_delay,
            re_alarm: Some(re_alarm).filter(|after| !after.is_zero()),
            latching: flags.0,
            two_person: flags.1,
            clears_on_ack: flags.2,
            needs_comment: flags.3,
            ..Rules::plain(priority)
        },
    )
}

fn report() -> impl Strategy<Value = AlarmReport> {
    prop_oneof![
        6 => (0..3u8).prop_map(|severity| AlarmReport::Active { severity, value: None }),
        6 => Just(AlarmReport::Clear { value: None }),
        1 => Just(AlarmReport::Bad { cause: "timeout".into() }),
        1 => Just(AlarmReport::Good),
        1 => Just(AlarmReport::DelayPassed),
        1 => (0..20_000u64).prop_map(|ms| AlarmReport::DelayElapsed { ms }),
        1 => any::<bool>().prop_map(AlarmReport::Suppressed),
        1 => (any::<u32>(), any::<bool>(), any::<u8>()).prop_map(|(cycles, active, severity)| AlarmReport::Chattering { cycles, active, severity, value: None }),
    ]
}

fn operator_or_takeover_event() -> impl Strategy<Value = Event> {
    let by = || {
        prop::sample::select(vec!["ann", "bob"]).prop_map(|actor| Attribution {
            actor: actor.into(),
            text: "because".into(),
        })
    };
    prop_oneof![
        4 => (0..6u64, by()).prop_map(|(occurrence, by)| Event::Acknowledge { occurrence, by }),
        2 => (prop::option::of(0..200i64), by()).prop_map(|(until, by)| Event::Shelve { until: until.map(|s| Timestamp::from_millis(s * 1000)), by }),
        1 => by().prop_map(|by| Event::Unshelve { by }),
        1 => by().prop_map(|by| Event::OutOfService { by }),
        1 => by().prop_map(|by| Event::ReturnToService { by }),
        2 => by().prop_map(|by| Event::Reset { by }),
        1 => by().prop_map(|by| Event::Comment { by }),
        1 => (0..200i64).prop_map(|until| Event::TakeoverBegan { until: Timestamp::from_millis(until * 1000) }),
        1 => Just(Event::TakeoverEnded),
    ]
}

/// Generates events with their times. Most are a few seconds apart. Sometimes the time jumps
/// towards the end of its range, or goes back.
fn event_sequence() -> impl Strategy<Value = Vec<(Timestamp, Event)>> {
    let step = prop_oneof![20 => 0..9_000i64, 1 => Just(i64::MAX / 2_000_000), 1 => Just(-5_000)];
    let at = prop_oneof![9 => Just(0i64), 1 => -9_000..9_000i64];
    let event = prop_oneof![6 => (at, report()).prop_map(|(at, report)| Event::Report { at: Timestamp(at), report }), 4 => operator_or_takeover_event(), 4 => Just(Event::Due)];
    vec((step, event), 0..80).prop_map(|steps| {
        let mut now = Timestamp(0);
        let timed = steps.into_iter().map(|(millis, event)| {
            now = Timestamp(now.0.saturating_add(millis.saturating_mul(1_000_000)));
            let event = match event {
                Event::Report { at, report } => Event::Report {
                    at: Timestamp(now.0.saturating_add(at.0.saturating_mul(1_000_000))),
                    report,
                },
                other => other,
            };
            (now, event)
        });
        timed.collect()
    })
}

proptest! {
    #[test]
    fn invariants_hold_for_any_event_sequence(rules in rules(), events in event_sequence()) {
        let mut alarm = Alarm::new(rules.priority);
        for (now, event) in events {
            let before = alarm.clone();
            match alarm.step(&rules, now, event.clone()) {
                Err(_) => prop_assert_eq!(&before, &alarm, "a refusal changes nothing"),
                Ok(outcome) => {
                    let raised: Vec<u64> =
                        outcome.rows.iter().filter(|row| row.transition == Transition::Raised).map(|row| row.occurrence).collect();
                    let expected: Vec<u64> = (before.occurrence + 1..=alarm.occurrence).collect();
                    prop_assert_eq!(raised, expected, "each occurrence is raised once");
                    prop_assert!(outcome.rows.iter().all(|row| !row.announced || rules.priority != Priority::Diagnostic));
                    if matches!(event, Event::Due) {
                        prop_assert!(alarm.due.is_none_or(|due| due > now), "{:?} is still due at {:?}", alarm.due, now);
                        let settled = alarm.clone();
                        let repeated = alarm.step(&rules, now, Event::Due).expect("timers are never refused");
                        prop_assert_eq!((settled, vec![]), (alarm.clone(), repeated.rows), "firing twice does nothing");
                    }
                }
            }
            prop_assert!(alarm.ack != Ack::Unacked || alarm.occurrence > 0, "{:?}", alarm);
            prop_assert!(alarm.chatter.episode.is_none() || alarm.condition.is_active(), "{:?}", alarm);
        }
    }

    /// Reports are level-triggered: a new owner that reports the known state changes nothing.
    #[test]
    fn report_of_the_known_state_changes_nothing(rules in rules(), events in event_sequence()) {
        let mut alarm = Alarm::new(rules.priority);
        let mut last = Timestamp(0);
        for (now, event) in events {
            let _ = alarm.step(&rules, now, event);
            last = last.max(now);
        }
        let _ = alarm.step(&rules, last, Event::Due);
        let ReportedState { active, bad, suppressed } = alarm.reported();
        let condition = active.map_or(AlarmReport::Clear { value: None }, |severity| AlarmReport::Active { severity, value: None });
        let reports = if bad { vec![AlarmReport::Bad { cause: "again".into() }] } else { vec![condition, AlarmReport::Good] };
        for report in reports.into_iter().chain([AlarmReport::Suppressed(suppressed)]) {
            let before = alarm.clone();
            let outcome = alarm.step(&rules, last, Event::Report { at: last, report: report.clone() }).expect("reports are never refused");
            prop_assert_eq!((outcome.rows, before), (vec![], alarm.clone()), "{:?}", report);
        }
    }
}

/// An alarm cycles ten times a second for an hour. The journal gets at most one row a minute, and
/// the alarm is announced only once.
#[test]
fn hour_of_chatter_gives_at_most_sixty_rows_and_one_notification() {
    let rules = Rules::plain(Priority::High);
    let mut alarm = Alarm::new(rules.priority);
    let mut rows = Vec::new();
    let mut announced = 0;
    for tick in 0..72_000i64 {
        let now = Timestamp::from_millis(tick * 50);
        let report = if tick % 2 == 0 {
            AlarmReport::Active {
                severity: 1,
                value: None,
            }
        } else {
            AlarmReport::Clear { value: None }
        };
        let due = alarm.due.filter(|due| *due <= now).map(|_| Event::Due);
        for event in due.into_iter().chain([Event::Report { at: now, report }]) {
            let outcome = alarm.step(&rules, now, event).expect("nothing is refused");
            announced += outcome.rows.iter().filter(|row| row.announced).count();
            rows.extend(outcome.rows);
        }
    }
    assert!(rows.len() <= 60, "{} rows", rows.len());
    assert_eq!(announced, 1);
    assert_eq!(alarm.chatter.total, 36_000, "each cycle is counted");
    let after_quiet_time = Timestamp::from_millis(72_000 * 50 + 121_000);
    alarm
        .step(&rules, after_quiet_time, Event::Due)
        .expect("timers are never refused");
    assert_eq!(
        (alarm.condition, alarm.chatter.episode),
        (Condition::Normal, None)
    );
}
