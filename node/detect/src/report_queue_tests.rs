use super::*;
use crate::{REPORT_BURST, SEVERITY_INNER};

const ACTIVE: ConditionLevel = ConditionLevel::Active(SEVERITY_INNER);
const HOUR_MS: i64 = 3_600_000;

fn at(ms: i64) -> Now {
    let ms_since_boot = u64::try_from(ms).expect("after the start") + 1_000_000;
    Now {
        time: Timestamp::from_millis(1_000_000 + ms),
        moment: Moment(ms_since_boot * 1_000_000),
    }
}

fn value(number: f64) -> Value {
    Value::F64(number)
}

/// Returns the state that these reports would produce in the state machine, and how many of them
/// raised the alarm.
fn apply_reports(reports: &VecDeque<(Timestamp, AlarmReport)>) -> (RecordedCondition, usize) {
    let mut recorded = RecordedCondition::default();
    let mut raised = 0;
    for (at, report) in reports {
        assert!(
            *at > recorded.reported_at,
            "timestamps must increase: {reports:?}"
        );
        recorded.reported_at = *at;
        match report {
            AlarmReport::Active { severity, .. } => {
                recorded.level = ConditionLevel::Active(*severity);
                raised += 1;
            }
            AlarmReport::Clear { .. } => recorded.level = ConditionLevel::Clear,
            AlarmReport::Bad { .. } => recorded.is_bad = true,
            AlarmReport::DelayPassed | AlarmReport::DelayElapsed { .. } => {}
            AlarmReport::Good => recorded.is_bad = false,
            AlarmReport::Suppressed(is_suppressed) => recorded.is_suppressed = *is_suppressed,
            AlarmReport::Chattering {
                active, severity, ..
            } => {
                recorded.level = if *active {
                    ConditionLevel::Active(*severity)
                } else {
                    ConditionLevel::Clear
                }
            }
        }
    }
    (recorded, raised)
}

/// Simulates a tag that changes every `every_ms`, and returns its reports. Each report is delivered
/// at once.
fn chatter(
    queue: &mut ReportQueue,
    from_ms: i64,
    for_ms: i64,
    every_ms: i64,
) -> VecDeque<(Timestamp, AlarmReport)> {
    let mut sent = VecDeque::new();
    for step in 0..for_ms / every_ms {
        let now = at(from_ms + step * every_ms);
        queue.set_level(
            if step % 2 == 0 {
                ACTIVE
            } else {
                ConditionLevel::Clear
            },
            Some(&value(f64::from(step as i32 % 2))),
            now,
        );
        queue.queue_changes(now);
        sent.extend(queue.pending().iter().cloned());
        queue.mark_delivered(now.time.saturating_add(Duration::from_secs(1)));
    }
    sent
}

#[test]
fn edge_is_reported_once() {
    let mut queue = ReportQueue::new(RecordedCondition::default());
    for ms in [0, 100, 200] {
        queue.set_level(ACTIVE, Some(&value(31.0)), at(ms));
        queue.queue_changes(at(ms));
    }
    let expected = (
        at(0).time,
        AlarmReport::Active {
            severity: SEVERITY_INNER,
            value: Some(value(31.0)),
        },
    );
    assert_eq!(*queue.pending(), [expected]);
}

#[test]
fn recorded_state_is_not_reported_again() {
    let mut queue = ReportQueue::new(RecordedCondition {
        level: ACTIVE,
        ..RecordedCondition::default()
    });
    queue.queue_changes(at(0));
    queue.set_level(ACTIVE, None, at(100));
    queue.queue_changes(at(100));
    assert!(queue.pending().is_empty());
    queue.set_level(ConditionLevel::Clear, None, at(200));
    queue.queue_changes(at(200));
    assert_eq!(queue.pending().len(), 1);
}

#[test]
fn nothing_is_reported_before_the_first_evaluation() {
    let recorded = RecordedCondition {
        level: ACTIVE,
        is_bad: true,
        is_suppressed: true,
        reported_at: Timestamp(7),
        ..RecordedCondition::default()
    };
    let mut queue = ReportQueue::new(recorded);
    queue.queue_changes(at(HOUR_MS));
    assert!(queue.pending().is_empty());
}

#[test]
fn hour_of_chatter_at_ten_hertz_causes_at_most_sixty_reports() {
    let mut queue = ReportQueue::new(RecordedCondition::default());
    let sent = chatter(&mut queue, 0, HOUR_MS, 50);
    assert!(sent.len() <= 60, "{} reports", sent.len());
    assert!(
        sent.len() >= 50,
        "only {} reports: the chattering must keep being reported",
        sent.len()
    );
    let (_, raised) = apply_reports(&sent);
    assert_eq!(raised, 3, "expected six individual reports, then summaries");
    let cycles: u32 = sent
        .iter()
        .map(|(_, report)| {
            if let AlarmReport::Chattering { cycles, .. } = report {
                *cycles
            } else {
                0
            }
        })
        .sum();
    assert!(
        cycles > 35_000,
        "the summaries count only {cycles} of the other 35,997 cycles"
    );
}

#[test]
fn chattering_alarm_stays_active_until_it_is_stable() {
    let mut queue = ReportQueue::new(RecordedCondition::default());
    let sent = chatter(&mut queue, 0, 100_000, 50);
    assert_eq!(apply_reports(&sent).0.level, ACTIVE);
    // The last edge cleared the condition. That is not reported for a minute.
    let stable_from = 100_000;
    for ms in (stable_from..stable_from + 59_000).step_by(500) {
        queue.set_level(ConditionLevel::Clear, None, at(ms));
        queue.queue_changes(at(ms));
    }
    let has_clear = |queue: &ReportQueue| {
        queue
            .pending()
            .iter()
            .any(|(_, report)| matches!(report, AlarmReport::Clear { .. }))
    };
    assert!(!has_clear(&queue));
    for ms in (stable_from + 59_000..stable_from + 200_000).step_by(500) {
        queue.queue_changes(at(ms));
    }
    assert!(has_clear(&queue), "{:?}", queue.pending());
    assert_eq!(
        apply_reports(queue.pending()).0.level,
        ConditionLevel::Clear
    );
    assert!(queue.episode.is_none());
}

#[test]
fn start_of_chattering_is_reported_at_once() {
    let mut queue = ReportQueue::new(RecordedCondition::default());
    let sent = chatter(&mut queue, 0, 400, 50);
    assert_eq!(sent.len(), REPORT_BURST as usize);
    let (when, last) = sent.back().expect("a report");
    assert_eq!(*when, at(300).time);
    assert!(
        matches!(
            last,
            AlarmReport::Chattering {
                cycles: 1,
                active: true,
                ..
            }
        ),
        "{last:?}"
    );
}

#[test]
fn suppression_and_good_quality_are_reported_before_the_level() {
    let mut queue = ReportQueue::new(RecordedCondition {
        is_bad: true,
        is_suppressed: true,
        ..RecordedCondition::default()
    });
    queue.set_level(ACTIVE, None, at(0));
    queue.set_quality(Ok(()), at(0));
    queue.set_suppressed(false);
    queue.queue_changes(at(0));
    queue.set_quality(Err("bad:timeout"), at(5000));
    queue.queue_changes(at(5000));
    let reports: Vec<_> = queue
        .pending()
        .iter()
        .map(|(_, report)| report.clone())
        .collect();
    let expected = [
        AlarmReport::Suppressed(false),
        AlarmReport::Good,
        AlarmReport::Active {
            severity: SEVERITY_INNER,
            value: None,
        },
        AlarmReport::Bad {
            cause: "bad:timeout".into(),
        },
    ];
    assert_eq!(reports, expected);
}

#[test]
fn brief_alarm_without_a_leader_is_still_reported() {
    let mut queue = ReportQueue::new(RecordedCondition::default());
    for (ms, level) in [(0, ACTIVE), (100, ConditionLevel::Clear)] {
        queue.set_level(level, None, at(ms));
        queue.queue_changes(at(ms));
    }
    queue.reconcile(RecordedCondition::default());
    assert_eq!(
        apply_reports(queue.pending()),
        (
            RecordedCondition {
                reported_at: at(100).time,
                ..RecordedCondition::default()
            },
            1
        )
    );
    // The first report was committed without an acknowledgement. The second was not committed.
    queue.reconcile(RecordedCondition {
        level: ACTIVE,
        reported_at: at(0).time,
        ..RecordedCondition::default()
    });
    assert_eq!(queue.pending().len(), 1);
}

#[test]
fn report_missing_from_the_state_is_sent_again() {
    let mut queue = ReportQueue::new(RecordedCondition::default());
    queue.set_level(ACTIVE, None, at(0));
    queue.queue_changes(at(0));
    queue.mark_delivered(at(0).time);
    queue.reconcile(RecordedCondition::default());
    queue.queue_changes(at(1000));
    assert_eq!(apply_reports(queue.pending()).0.level, ACTIVE);
}

#[test]
fn timestamps_increase_after_an_owner_whose_clock_was_ahead() {
    let ahead = at(60_000).time;
    let mut queue = ReportQueue::new(RecordedCondition {
        reported_at: ahead,
        ..RecordedCondition::default()
    });
    queue.set_level(ACTIVE, None, at(0));
    queue.queue_changes(at(0));
    assert_eq!(
        queue.pending().front().map(|(at, _)| *at),
        Some(Timestamp(ahead.0 + 1))
    );
}

#[test]
fn the_queue_is_bounded_without_a_leader() {
    let mut queue = ReportQueue::new(RecordedCondition::default());
    for ms in (0..6 * HOUR_MS).step_by(5000) {
        queue.set_level(
            if ms % 10_000 == 0 {
                ACTIVE
            } else {
                ConditionLevel::Clear
            },
            None,
            at(ms),
        );
        queue.queue_changes(at(ms));
    }
    assert_eq!(queue.pending().len(), QUEUE_MAX);
}

#[test]
fn pulse_is_reported_as_active_and_clear() {
    let mut queue = ReportQueue::new(RecordedCondition::default());
    for step in 0..100 {
        queue.record_pulse(&Value::I64(step), at(step * 100));
        queue.queue_changes(at(step * 100));
    }
    let reports: Vec<_> = queue.pending().iter().map(|(_, report)| report).collect();
    assert_eq!(apply_reports(queue.pending()).1, 3);
    assert!(
        matches!(
            reports[6],
            AlarmReport::Chattering {
                cycles: 1,
                active: true,
                ..
            }
        ),
        "{reports:?}"
    );
}

#[test]
fn summary_reports_the_peak_severity_including_an_ongoing_one() {
    let mut queue = ReportQueue::new(RecordedCondition::default());
    chatter(&mut queue, 0, 350, 50);
    let outer = ConditionLevel::Active(crate::SEVERITY_OUTER);
    for (ms, level) in [
        (400, outer),
        (70_000, outer),
        (70_050, ACTIVE),
        (70_100, ConditionLevel::Clear),
        (70_150, ACTIVE),
        (140_000, ACTIVE),
    ] {
        queue.set_level(level, None, at(ms));
        queue.queue_changes(at(ms));
    }
    let severities: Vec<_> = queue
        .pending()
        .iter()
        .map(|(_, report)| {
            if let AlarmReport::Chattering { severity, .. } = report {
                *severity
            } else {
                0
            }
        })
        .collect();
    assert_eq!(severities, [2, 2], "{:?}", queue.pending());
}

#[test]
fn gaps_in_the_readings_pause_an_on_delay() {
    let delays = Delays::new(Duration::from_secs(20), Duration::ZERO);
    let mut queue = ReportQueue::with_delays(RecordedCondition::default(), delays);
    queue.set_level(ACTIVE, None, at(0));

    let mut passed_at = Vec::new();
    for second in 0..60 {
        let now = at(second * 1_000);
        let is_good = second % 10 < 5;
        queue.set_quality(if is_good { Ok(()) } else { Err("timeout") }, now);
        queue.queue_changes(now);

        for (_, report) in queue.pending() {
            if *report == AlarmReport::DelayPassed {
                passed_at.push(second);
            }
        }
        queue.mark_delivered(Timestamp(i64::MAX));
    }

    assert_eq!(passed_at, [40]);
}

#[test]
fn long_gap_restarts_an_on_delay() {
    let delays = Delays::new(Duration::from_secs(20), Duration::ZERO);
    let mut queue = ReportQueue::with_delays(RecordedCondition::default(), delays);
    queue.set_level(ACTIVE, None, at(0));

    for second in 0..115 {
        let now = at(second * 1_000);
        let is_off = (15..100).contains(&second);
        queue.set_quality(if is_off { Err("timeout") } else { Ok(()) }, now);
        queue.queue_changes(now);
    }

    assert_eq!(queue.delays.output(), ConditionLevel::Clear);
}
