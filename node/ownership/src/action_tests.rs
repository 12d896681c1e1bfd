use super::*;
use labkeeper_model::{BadReason, CommandId, Name, Revision, TagPath};

const DEADLINE: Timestamp = Timestamp::from_millis(10_000);
const SETTLE: Duration = Duration::from_millis(200);

fn ms(at: i64) -> Timestamp {
    Timestamp::from_millis(at)
}

fn record(state: CommandState) -> TagCommand {
    TagCommand {
        id: CommandId([1; 16]),
        tag: TagPath::parse("hall/plc-1/start").expect("a path"),
        requested: Value::Bool(true),
        accepted: Some(Value::Bool(true)),
        revision: Revision(0),
        expected_revision: None,
        deadline: DEADLINE,
        actor: "ann".into(),
        reason: String::new(),
        log_index: 7,
        steps: vec![(state, ms(0))],
        error: None,
        owner: None,
        kind: labkeeper_machine::CommandKind::Action,
        ramp_per_s: None,
        probe_before: None,
        dispatched_epoch: None,
        call: labkeeper_machine::ActionCall::default(),
    }
}

fn settings_with_probe() -> ActionSettings {
    ActionSettings {
        has_probe: true,
        verification: None,
        settle: SETTLE,
        within: Duration::ZERO,
    }
}

fn settings_with_verification() -> ActionSettings {
    let readback = Name::new("running").expect("a name");
    let verification = Some(Verify {
        readback,
        tolerance: 0.0,
        relative: 0.0,
        timeout: Duration::from_secs(2),
    });
    ActionSettings {
        verification,
        ..ActionSettings::default()
    }
}

fn action(state: CommandState, settings: ActionSettings, mark: Option<u64>) -> ActionJob {
    ActionJob::new(
        &record(state),
        Value::Bool(true),
        mark.map(Value::U64),
        settings,
        Epoch(3),
        ms(0),
    )
}

fn reads(value: Value) -> Event {
    Event::Read(Ok(Sample {
        time: ms(0),
        value: Some(value),
        quality: Quality::Good,
    }))
}

fn counter_reading(count: u64) -> Event {
    reads(Value::U64(count))
}

fn request_probe(action: &mut ActionJob, at_ms: u64) {
    action.handle_probing(Moment(at_ms * 1_000_000), || 0.0);
}

fn outcomes(action: &mut ActionJob) -> Vec<(CommandState, Option<ErrorCode>)> {
    action
        .take_reports()
        .into_iter()
        .map(|report| (report.state, report.error.map(|error| error.0)))
        .collect()
}

const UNKNOWN: (CommandState, Option<ErrorCode>) =
    (CommandState::Unknown, Some(ErrorCode::OutcomeUnknown));
const NOT_EXECUTED: (CommandState, Option<ErrorCode>) =
    (CommandState::Failed, Some(ErrorCode::WriteFailed));

#[test]
fn end_of_a_method_is_reported_without_reading_the_counter() {
    let cases = [
        (
            CallEnd::Returned("[1]".into(), vec![]),
            CommandState::Written,
            "[1]",
        ),
        (
            CallEnd::Deadlocked("a -> hall/a/take".into()),
            CommandState::Unknown,
            "",
        ),
        (CallEnd::Stopped("ann".into()), CommandState::Cancelled, ""),
        (
            CallEnd::Prevented("ann".into()),
            CommandState::Cancelled,
            "",
        ),
        (
            CallEnd::Interrupted("too slow".into()),
            CommandState::Unknown,
            "",
        ),
    ];
    for (end, state, output) in cases {
        let mut job = action(CommandState::Committed, settings_with_probe(), None);
        assert_eq!(
            job.handle(counter_reading(41), ms(1)),
            Next::CommitIntent {
                mark: Some(Value::U64(41))
            }
        );
        assert_eq!(job.handle_intent_committed(), Next::Write(Duration::ZERO));
        assert_eq!(job.handle_call_end(end, ms(3)), Next::End);
        let reports: Vec<_> = job
            .take_reports()
            .into_iter()
            .map(|report| (report.state, report.output))
            .collect();
        assert_eq!(reports, [(state, output.to_owned())]);
    }
}

#[test]
fn nothing_is_sent_before_the_intent_is_committed() {
    let mut with_probe = action(CommandState::Committed, settings_with_probe(), None);
    assert_eq!(with_probe.start(ms(0)), Next::Probe(Duration::ZERO));
    assert_eq!(
        with_probe.handle(counter_reading(41), ms(1)),
        Next::CommitIntent {
            mark: Some(Value::U64(41))
        }
    );
    assert_eq!(
        with_probe.handle_intent_committed(),
        Next::Write(Duration::ZERO)
    );
    assert_eq!(with_probe.handle(Event::Written(ms(3)), ms(3)), Next::End);
    assert_eq!(outcomes(&mut with_probe), [(CommandState::Written, None)]);

    let mut without_probe = action(CommandState::Committed, ActionSettings::default(), None);
    assert_eq!(
        without_probe.start(ms(0)),
        Next::CommitIntent { mark: None }
    );
    assert_eq!(
        without_probe.handle(Event::Written(ms(1)), ms(1)),
        Next::CommitIntent { mark: None },
        "this job has not requested a write"
    );
}

#[test]
fn dispatched_action_is_never_sent_again() {
    let cases = [
        (Some(41), counter_reading(41), NOT_EXECUTED),
        (Some(41), counter_reading(42), (CommandState::Written, None)),
        (Some(41), counter_reading(43), UNKNOWN),
        (Some(41), counter_reading(0), UNKNOWN),
        (Some(41), reads(Value::Text("broken".into())), UNKNOWN),
    ];
    for (mark, reading, expected) in cases {
        for at in [ms(0), DEADLINE, ms(1_000_000)] {
            let mut inherited = action(CommandState::Dispatched, settings_with_probe(), mark);
            assert_eq!(
                inherited.start(at),
                Next::Probe(SETTLE),
                "a sent frame may still take effect"
            );
            assert_eq!(
                inherited.handle(reading.clone(), at),
                Next::End,
                "{reading:?}"
            );
            assert_eq!(outcomes(&mut inherited), [expected], "{reading:?}");
        }
    }
}

#[test]
fn outcome_is_unknown_without_a_counter_or_a_mark() {
    for (settings, mark) in [
        (ActionSettings::default(), None),
        (ActionSettings::default(), Some(41)),
        (settings_with_probe(), None),
        (settings_with_verification(), None),
    ] {
        let mut inherited = action(CommandState::Dispatched, settings, mark);
        assert_eq!(inherited.start(ms(0)), Next::End);
        assert_eq!(outcomes(&mut inherited), [UNKNOWN]);
    }
}

#[test]
fn write_with_a_lost_response_is_never_repeated() {
    let mut counted = action(CommandState::Committed, settings_with_probe(), None);
    let _ = counted.start(ms(0));
    let _ = counted.handle(counter_reading(41), ms(1));
    let _ = counted.handle_intent_committed();
    assert_eq!(
        counted.handle(Event::MayHaveReached("timeout".into()), ms(300)),
        Next::Probe(SETTLE)
    );
    assert_eq!(
        counted.handle(Event::Read(Err("timeout".into())), ms(600)),
        Next::Probe(RETRY_AFTER)
    );
    assert_eq!(counted.handle(counter_reading(42), ms(800)), Next::End);
    assert_eq!(outcomes(&mut counted), [(CommandState::Written, None)]);

    let mut uncounted = action(CommandState::Committed, ActionSettings::default(), None);
    let _ = uncounted.start(ms(0));
    let _ = uncounted.handle_intent_committed();
    assert_eq!(
        uncounted.handle(Event::MayHaveReached("timeout".into()), ms(300)),
        Next::End
    );
    assert_eq!(outcomes(&mut uncounted), [UNKNOWN]);
}

#[test]
fn outcome_is_unknown_if_the_counter_stays_unreadable() {
    let mut inherited = action(CommandState::Dispatched, settings_with_probe(), Some(41));
    let _ = inherited.start(ms(0));
    let bad = Event::Read(Ok(Sample {
        time: ms(0),
        value: Some(Value::U64(42)),
        quality: Quality::Bad(BadReason::Timeout),
    }));
    request_probe(&mut inherited, 0);
    request_probe(&mut inherited, 9_999);
    assert_eq!(
        inherited.handle(bad.clone(), ms(9_999)),
        Next::Probe(RETRY_AFTER),
        "a value of bad quality proves nothing"
    );
    request_probe(&mut inherited, 10_000);
    assert_eq!(inherited.handle(bad, ms(10_000)), Next::End);
    assert_eq!(outcomes(&mut inherited), [UNKNOWN]);
}

#[test]
fn unsent_write_is_retried_until_the_deadline() {
    let mut blocked = action(CommandState::Committed, ActionSettings::default(), None);
    let _ = blocked.start(ms(0));
    let _ = blocked.handle_intent_committed();
    assert_eq!(
        blocked.handle(Event::NotSent("connection refused".into()), ms(2)),
        Next::Write(RETRY_AFTER)
    );
    assert_eq!(
        blocked.handle(Event::NotSent("connection refused".into()), DEADLINE),
        Next::End
    );
    assert_eq!(outcomes(&mut blocked), [NOT_EXECUTED]);
}

#[test]
fn action_that_was_never_dispatched_expires() {
    let expired = [(CommandState::Expired, Some(ErrorCode::Expired))];
    let mut late = action(CommandState::Committed, settings_with_probe(), None);
    assert_eq!(late.start(DEADLINE), Next::End);
    assert_eq!(outcomes(&mut late), expired);

    let mut unread = action(CommandState::Committed, settings_with_probe(), None);
    let _ = unread.start(ms(0));
    assert_eq!(
        unread.handle(Event::Read(Err("connection refused".into())), ms(1)),
        Next::Probe(RETRY_AFTER)
    );
    assert_eq!(
        unread.handle(counter_reading(41), DEADLINE),
        Next::End,
        "a mark that is read after the deadline must not start the action"
    );
    assert_eq!(outcomes(&mut unread), expired);
}

#[test]
fn device_refusal_is_final() {
    let mut refused = action(CommandState::Committed, ActionSettings::default(), None);
    let _ = refused.start(ms(0));
    let _ = refused.handle_intent_committed();
    assert_eq!(
        refused.handle(
            Event::Refused(ErrorCode::DeviceRefused, "illegal data value".into()),
            ms(2)
        ),
        Next::End
    );
    assert_eq!(
        outcomes(&mut refused),
        [(CommandState::Failed, Some(ErrorCode::DeviceRefused))]
    );
}

#[test]
fn action_is_verified_by_another_tag() {
    let begin = || {
        let mut action = action(CommandState::Committed, settings_with_verification(), None);
        let _ = action.start(ms(0));
        let _ = action.handle_intent_committed();
        assert_eq!(
            action.handle(Event::Written(ms(2)), ms(2)),
            Next::Verify(Duration::ZERO)
        );
        action
    };
    let mut confirmed = begin();
    assert_eq!(
        confirmed.handle(reads(Value::Bool(false)), ms(3)),
        Next::Verify(Duration::from_millis(100))
    );
    assert_eq!(
        confirmed.handle(reads(Value::Bool(true)), ms(103)),
        Next::End
    );
    assert_eq!(
        outcomes(&mut confirmed),
        [
            (CommandState::Written, None),
            (CommandState::Verified, None)
        ]
    );

    let mut unconfirmed = begin();
    assert_eq!(
        unconfirmed.handle(reads(Value::Bool(false)), ms(2_002)),
        Next::End
    );
    assert_eq!(
        outcomes(&mut unconfirmed)[1],
        (CommandState::VerifyFailed, Some(ErrorCode::VerifyFailed))
    );

    let mut inherited = action(CommandState::Written, settings_with_verification(), None);
    assert_eq!(
        inherited.start(ms(50)),
        Next::Verify(Duration::ZERO),
        "a successor only reads"
    );
}

#[test]
fn handover_fails_an_unsent_action_whose_intent_was_reported() {
    let mut marking = action(CommandState::Committed, settings_with_probe(), None);
    let _ = marking.start(ms(0));
    marking.handle_withdrawn(ms(1));
    assert_eq!(
        outcomes(&mut marking),
        [],
        "the successor starts the action"
    );

    let mut committing = action(CommandState::Committed, ActionSettings::default(), None);
    let _ = committing.start(ms(0));
    committing.handle_withdrawn(ms(1));
    assert_eq!(outcomes(&mut committing), [NOT_EXECUTED]);

    let mut writing = action(CommandState::Committed, ActionSettings::default(), None);
    let _ = writing.start(ms(0));
    let _ = writing.handle_intent_committed();
    let _ = writing.handle(Event::NotSent("connection refused".into()), ms(1));
    writing.handle_withdrawn(ms(2));
    assert_eq!(outcomes(&mut writing), [NOT_EXECUTED]);

    let mut in_doubt = action(CommandState::Dispatched, settings_with_probe(), Some(41));
    let _ = in_doubt.start(ms(0));
    in_doubt.handle_withdrawn(ms(1));
    assert_eq!(
        outcomes(&mut in_doubt),
        [],
        "the successor reads the counter"
    );
}

/// Returns an action in doubt whose device counts within 5 s, either at its first owner or after a
/// takeover. The mark is 41.
fn slowly_counted(is_taken_over: bool) -> ActionJob {
    let settings = ActionSettings {
        within: Duration::from_secs(5),
        ..settings_with_probe()
    };
    if is_taken_over {
        let mut inherited = action(CommandState::Dispatched, settings, Some(41));
        let _ = inherited.start(ms(1_000_000));
        return inherited;
    }
    let mut job = action(CommandState::Committed, settings, None);
    let _ = job.start(ms(0));
    request_probe(&mut job, 0);
    let _ = job.handle(counter_reading(41), ms(1));
    let _ = job.handle_intent_committed();
    let _ = job.handle(Event::MayHaveReached("timeout".into()), ms(300));
    job
}

#[test]
fn an_unchanged_counter_proves_nothing_until_within_has_passed() {
    for is_taken_over in [false, true] {
        for (last, expected) in [(41, NOT_EXECUTED), (42, (CommandState::Written, None))] {
            let mut action = slowly_counted(is_taken_over);
            for at_ms in [1_000, 5_999] {
                request_probe(&mut action, at_ms);
                assert_eq!(
                    action.handle(counter_reading(41), ms(9_000_000)),
                    Next::Probe(RETRY_AFTER),
                    "the wall clock must not matter"
                );
            }
            request_probe(&mut action, 6_000);
            assert_eq!(action.handle(counter_reading(last), ms(6_000)), Next::End);
            assert_eq!(outcomes(&mut action), [expected]);
        }
    }
}

#[test]
fn late_count_of_an_earlier_action_is_not_credited() {
    for (last, expected) in [(42, UNKNOWN), (43, (CommandState::Written, None))] {
        let mut action = slowly_counted(true);
        action.handle_probing(Moment(0), || 1.0);
        assert_eq!(
            action.handle(counter_reading(42), ms(0)),
            Next::Probe(RETRY_AFTER)
        );
        request_probe(&mut action, 5_000);
        assert_eq!(action.handle(counter_reading(last), ms(5_000)), Next::End);
        assert_eq!(outcomes(&mut action), [expected]);
    }
}

#[test]
fn uncounted_actions_are_derived_from_the_marks() {
    let written = |(second, mark): (i64, u64)| TagCommand {
        steps: vec![
            (CommandState::Dispatched, ms(second * 1_000)),
            (CommandState::Written, ms(second * 1_000)),
        ],
        probe_before: Some(Value::U64(mark)),
        ..record(CommandState::Written)
    };
    let uncounted = |earlier: &[(i64, u64)]| {
        let earlier: Vec<_> = earlier.iter().copied().map(written).collect();
        uncounted_before(&written((100, 41)), earlier.iter(), Duration::from_secs(5))
    };
    assert_eq!(uncounted(&[(99, 40), (98, 39)]), 0.0, "counted at once");
    assert_eq!(uncounted(&[(99, 41), (98, 41)]), 2.0);
    assert_eq!(
        uncounted(&[(96, 40), (92, 40)]),
        1.0,
        "the counter lags by one"
    );
    assert_eq!(uncounted(&[(94, 41)]), 0.0, "longer ago than `within`");
    assert_eq!(uncounted(&[(99, 65_535)]), 0.0, "the counter was reset");
}

#[test]
fn counter_does_not_overrule_a_reported_failure() {
    let mut action = action(CommandState::Committed, settings_with_probe(), None);
    let now = Timestamp(0);
    let _ = action.handle(
        Event::Read(Ok(Sample {
            time: now,
            value: Some(Value::U64(7)),
            quality: Quality::Good,
        })),
        now,
    );
    assert_eq!(
        action.handle_intent_committed(),
        Next::Write(Duration::ZERO)
    );
    assert_eq!(
        action.handle(Event::Faulted("jammed".into()), now),
        Next::End
    );
    assert_eq!(
        action.take_reports().pop().map(|report| report.state),
        Some(CommandState::Unknown)
    );
}
