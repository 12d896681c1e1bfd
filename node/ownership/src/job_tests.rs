use super::*;
use labkeeper_model::{BadReason, CommandId, Name, Revision, TagPath};

const DEADLINE: Timestamp = Timestamp::from_millis(10_000);

fn ms(at: i64) -> Timestamp {
    Timestamp::from_millis(at)
}

fn record(state: CommandState) -> TagCommand {
    TagCommand {
        id: CommandId([1; 16]),
        tag: TagPath::parse("cryo/chiller-1/setpoint").expect("a path"),
        requested: Value::F64(20.0),
        accepted: Some(Value::F64(20.0)),
        revision: Revision(1),
        expected_revision: None,
        deadline: DEADLINE,
        actor: "ann".into(),
        reason: String::new(),
        log_index: 7,
        steps: vec![(state, ms(0))],
        error: None,
        owner: None,
        kind: labkeeper_machine::CommandKind::Setpoint,
        ramp_per_s: None,
        probe_before: None,
        dispatched_epoch: None,
        call: labkeeper_machine::ActionCall::default(),
    }
}

fn verify() -> Option<Verify> {
    Some(Verify {
        readback: Name::new("setpoint").expect("a name"),
        tolerance: 0.1,
        relative: 0.0,
        timeout: Duration::from_secs(2),
    })
}

fn job(state: CommandState, verification: Option<Verify>, is_inherited: bool) -> SetpointJob {
    SetpointJob::new(
        &record(state),
        Value::F64(20.0),
        verification,
        Epoch(3),
        is_inherited,
    )
}

fn reads(value: f64, at: i64) -> Event {
    Event::Read(Ok(Sample {
        time: ms(at),
        value: Some(Value::F64(value)),
        quality: Quality::Good,
    }))
}

fn states(job: &mut SetpointJob) -> Vec<CommandState> {
    job.take_reports().into_iter().map(|r| r.state).collect()
}

#[test]
fn clock_set_back_does_not_extend_verification() {
    let mut job = job(CommandState::Committed, verify(), false);
    assert_eq!(job.start(ms(5_000)), Next::Write(Duration::ZERO));
    assert_eq!(
        job.handle(Event::MayHaveReached("no answer".into()), ms(5_000)),
        Next::Read(Duration::ZERO)
    );
    assert_eq!(
        job.handle(reads(15.0, 5_010), ms(5_010)),
        Next::Read(Duration::from_millis(100))
    );
    assert_eq!(
        job.handle(reads(15.0, 1_000), ms(1_000)),
        Next::Write(Duration::ZERO),
        "the retry must not be delayed by the clock's jump of four seconds"
    );
}

#[test]
fn a_fresh_command_is_written_and_verified() {
    let mut job = job(CommandState::Committed, verify(), false);
    assert_eq!(job.start(ms(0)), Next::Write(Duration::ZERO));
    assert_eq!(
        job.handle(Event::Written(ms(5)), ms(5)),
        Next::Read(Duration::ZERO)
    );
    assert_eq!(
        states(&mut job),
        [CommandState::Dispatched, CommandState::Written]
    );
    for (at, pause_ms) in [(6, 5), (15, 10), (45, 40), (105, 100)] {
        assert_eq!(
            job.handle(reads(15.0, at), ms(at)),
            Next::Read(Duration::from_millis(pause_ms)),
            "at {at} ms"
        );
    }
    assert_eq!(job.handle(reads(19.95, 106), ms(106)), Next::End);
    let reports = job.take_reports();
    assert_eq!(
        (reports[0].state, reports[0].time, reports[0].epoch),
        (CommandState::Verified, ms(106), Epoch(3))
    );
}

#[test]
fn inherited_command_is_not_rewritten_if_the_device_has_it() {
    for state in [
        CommandState::Committed,
        CommandState::Dispatched,
        CommandState::Written,
    ] {
        let mut job = job(state, verify(), true);
        assert_eq!(job.start(ms(0)), Next::Read(Duration::ZERO), "{state}");
        assert_eq!(job.handle(reads(20.0, 3), ms(3)), Next::End, "{state}");
        assert_eq!(states(&mut job), [CommandState::Verified], "{state}");
    }
}

#[test]
fn inherited_command_is_written_unless_it_was_confirmed() {
    let mut committed = job(CommandState::Committed, verify(), true);
    let _ = committed.start(ms(0));
    assert_eq!(
        committed.handle(reads(5.0, 3), ms(3)),
        Next::Write(Duration::ZERO)
    );

    let mut written = job(CommandState::Written, verify(), true);
    let _ = written.start(ms(0));
    assert_eq!(
        written.handle(reads(5.0, 3), ms(3)),
        Next::Read(Duration::ZERO),
        "a confirmed write is only verified"
    );
    assert_eq!(written.handle(reads(5.0, 2_003), ms(2_003)), Next::End);
    assert_eq!(states(&mut written), [CommandState::VerifyFailed]);
}

#[test]
fn extension_postpones_the_deadline_but_not_the_verification() {
    let extended = || {
        let mut job = job(CommandState::Committed, verify(), false);
        job.extend_deadline(Duration::from_secs(50));
        job
    };
    assert_eq!(extended().start(ms(60_000)), Next::End);

    let mut job = extended();
    assert_eq!(job.start(ms(59_000)), Next::Write(Duration::ZERO));
    let _ = job.handle(Event::Written(ms(59_000)), ms(59_000));

    job.extend_deadline(Duration::from_secs(51));
    assert!(matches!(
        job.handle(reads(5.0, 60_000), ms(60_000)),
        Next::Read(_)
    ));
    assert_eq!(job.handle(reads(5.0, 61_000), ms(61_000)), Next::End);
}

#[test]
fn command_is_never_started_after_its_deadline() {
    let mut late = job(CommandState::Committed, verify(), false);
    assert_eq!(late.start(DEADLINE), Next::End);
    assert_eq!(states(&mut late), [CommandState::Expired]);

    let mut inherited = job(CommandState::Committed, verify(), true);
    let _ = inherited.start(ms(9_999));
    assert_eq!(inherited.handle(reads(5.0, 10_000), DEADLINE), Next::End);
    assert_eq!(
        states(&mut inherited),
        [CommandState::Unknown],
        "it may have been written, and changed since"
    );
}

#[test]
fn unverifiable_inherited_command_ends_unknown_not_expired() {
    let mut unread = job(CommandState::Committed, verify(), true);
    let _ = unread.start(ms(0));
    assert_eq!(
        unread.handle(Event::Read(Err("connection refused".into())), DEADLINE),
        Next::End
    );
    assert_eq!(
        states(&mut unread),
        [CommandState::Unknown],
        "an owner that died may have written it"
    );

    let mut write_only = job(CommandState::Committed, None, true);
    assert_eq!(write_only.start(DEADLINE), Next::End);
    assert_eq!(states(&mut write_only), [CommandState::Unknown]);
}

#[test]
fn unreachable_device_is_retried_until_the_deadline() {
    let mut job = job(CommandState::Committed, verify(), false);
    let _ = job.start(ms(0));
    assert_eq!(
        job.handle(Event::NotSent("connection refused".into()), ms(50)),
        Next::Write(RETRY_AFTER)
    );
    assert_eq!(
        job.handle(Event::NotSent("connection refused".into()), DEADLINE),
        Next::End
    );
    let report = job.take_reports().remove(0);
    assert_eq!(report.state, CommandState::Expired);
    assert!(
        report
            .error
            .expect("a reason")
            .1
            .contains("connection refused")
    );
}

#[test]
fn lost_response_is_resolved_by_a_read() {
    let mut arrived = job(CommandState::Committed, verify(), false);
    let _ = arrived.start(ms(0));
    assert_eq!(
        arrived.handle(Event::MayHaveReached("timeout".into()), ms(300)),
        Next::Read(Duration::ZERO)
    );
    assert_eq!(arrived.handle(reads(20.0, 310), ms(310)), Next::End);
    assert_eq!(
        states(&mut arrived),
        [CommandState::Dispatched, CommandState::Verified]
    );

    let mut lost = job(CommandState::Committed, verify(), false);
    let _ = lost.start(ms(0));
    let _ = lost.handle(Event::MayHaveReached("timeout".into()), ms(300));
    assert_eq!(
        lost.handle(reads(5.0, 310), ms(310)),
        Next::Read(Duration::from_millis(100)),
        "the write may still take effect"
    );
    assert_eq!(
        lost.handle(reads(5.0, 2_300), ms(2_300)),
        Next::Write(Duration::ZERO)
    );
}

/// Runs a job against a device that always reads as `device`, and responds to each write with
/// `respond`. Returns the number of writes and the reported states.
fn run_with_fixed_reading(
    mut job: SetpointJob,
    device: f64,
    respond: impl Fn(i64) -> Event,
) -> (u32, Vec<CommandState>) {
    let mut at = 0;
    let mut writes = 0;
    let mut next = job.start(ms(at));
    loop {
        let event = match next {
            Next::End => return (writes, states(&mut job)),
            Next::Read(pause) => {
                at += 1 + pause.as_millis() as i64;
                reads(device, at)
            }
            Next::Write(pause) => {
                at += 1 + pause.as_millis() as i64;
                writes += 1;
                respond(at)
            }
        };
        next = job.handle(event, ms(at));
    }
}

#[test]
fn device_that_clamps_the_value_is_written_once() {
    let (writes, states) =
        run_with_fixed_reading(job(CommandState::Committed, verify(), false), 15.0, |at| {
            Event::Written(ms(at))
        });
    assert_eq!(
        (writes, states.last()),
        (1, Some(&CommandState::VerifyFailed))
    );
}

#[test]
fn unconfirmed_write_is_sent_at_most_three_times() {
    let lost = |_| Event::MayHaveReached("timeout".into());
    let long_lived_command = || TagCommand {
        deadline: ms(86_400_000),
        ..record(CommandState::Committed)
    };
    let new = |verification| {
        SetpointJob::new(
            &long_lived_command(),
            Value::F64(20.0),
            verification,
            Epoch(3),
            false,
        )
    };
    let (writes, states) = run_with_fixed_reading(new(verify()), 15.0, lost);
    assert_eq!(
        (writes, states),
        (
            3,
            vec![CommandState::Dispatched, CommandState::VerifyFailed]
        )
    );
    let (writes, states) = run_with_fixed_reading(new(None), 15.0, lost);
    assert_eq!(
        (writes, states),
        (3, vec![CommandState::Dispatched, CommandState::Unknown]),
        "a tag that cannot be read back"
    );
}

#[test]
fn earlier_owners_write_gets_its_verification_timeout() {
    let mut job = job(CommandState::Dispatched, verify(), true);
    let _ = job.start(ms(0));
    assert_eq!(job.handle(reads(5.0, 3), ms(3)), Next::Read(Duration::ZERO));
    assert_eq!(
        job.handle(reads(5.0, 2_003), ms(2_003)),
        Next::Write(Duration::ZERO)
    );
}

#[test]
fn busy_device_is_retried_until_the_deadline() {
    let mut job = job(CommandState::Committed, verify(), false);
    let _ = job.start(ms(0));
    assert_eq!(
        job.handle(Event::Busy("exception 6".into()), ms(50)),
        Next::Write(BUSY_RETRY_DELAY)
    );
    assert_eq!(
        job.handle(Event::Busy("exception 6".into()), DEADLINE),
        Next::End
    );
    assert_eq!(
        states(&mut job),
        [CommandState::Expired],
        "a busy device has not executed the write"
    );
}

#[test]
fn unresolved_lost_response_ends_unknown() {
    let mut unread = job(CommandState::Committed, verify(), false);
    let _ = unread.start(ms(0));
    let _ = unread.handle(Event::MayHaveReached("timeout".into()), ms(300));
    assert_eq!(
        unread.handle(Event::Read(Err("timeout".into())), ms(600)),
        Next::Read(RETRY_AFTER)
    );
    assert_eq!(
        unread.handle(Event::Read(Err("timeout".into())), DEADLINE),
        Next::End
    );
    assert_eq!(
        states(&mut unread),
        [CommandState::Dispatched, CommandState::Unknown]
    );

    let mut write_only = job(CommandState::Committed, None, false);
    let _ = write_only.start(ms(0));
    assert_eq!(
        write_only.handle(Event::MayHaveReached("timeout".into()), ms(300)),
        Next::Write(TagSpec::VERIFY_TIMEOUT_DEFAULT)
    );
    assert_eq!(
        write_only.handle(Event::MayHaveReached("timeout".into()), DEADLINE),
        Next::End
    );
    assert_eq!(
        states(&mut write_only),
        [CommandState::Dispatched, CommandState::Unknown]
    );
}

#[test]
fn a_refusal_by_the_device_is_final() {
    let mut job = job(CommandState::Committed, verify(), false);
    let _ = job.start(ms(0));
    assert_eq!(
        job.handle(
            Event::Refused(ErrorCode::WriteFailed, "illegal data value".into()),
            ms(5)
        ),
        Next::End
    );
    assert_eq!(states(&mut job), [CommandState::Failed]);
}

#[test]
fn only_an_unsent_setpoint_ends_as_cancelled() {
    let cancellation = || Event::Refused(ErrorCode::Cancelled, "a safe action waits".into());

    let mut unsent = job(CommandState::Committed, None, false);
    let _ = unsent.start(ms(0));
    assert_eq!(unsent.handle(cancellation(), ms(5)), Next::End);
    assert_eq!(states(&mut unsent), [CommandState::Failed]);

    let mut unconfirmed = job(CommandState::Committed, None, false);
    let _ = unconfirmed.start(ms(0));
    let _ = unconfirmed.handle(Event::MayHaveReached("timeout".into()), ms(300));
    assert_eq!(unconfirmed.handle(cancellation(), ms(2_300)), Next::End);
    assert_eq!(
        states(&mut unconfirmed),
        [CommandState::Dispatched, CommandState::Unknown]
    );
}

#[test]
fn inherited_setpoint_with_a_lagging_readback_does_not_end_as_cancelled() {
    let mut job = job(CommandState::Committed, slow_readback(), true);
    let _ = job.start(ms(0));
    assert_eq!(
        job.handle(reads(5.0, 3), ms(3)),
        Next::Write(Duration::ZERO)
    );

    let cancellation = Event::Refused(ErrorCode::Cancelled, "a safe action waits".into());
    assert_eq!(job.handle(cancellation, ms(5)), Next::End);
    assert_eq!(states(&mut job), [CommandState::Unknown]);
}

fn slow_readback() -> Option<Verify> {
    Some(Verify {
        readback: Name::new("temperature").expect("a name"),
        timeout: Duration::from_hours(1),
        ..verify()?
    })
}

#[test]
fn only_an_unconfirmed_write_stops_waiting_for_a_safe_action() {
    let off = TagPath::parse("cryo/chiller-1/off").expect("a path");

    let mut unconfirmed = job(CommandState::Committed, slow_readback(), false);
    let _ = unconfirmed.start(ms(0));
    let _ = unconfirmed.handle(Event::MayHaveReached("timeout".into()), ms(300));
    assert_eq!(unconfirmed.end_for(&off, ms(2_299)), None);
    assert_eq!(unconfirmed.end_for(&off, ms(2_300)), Some(Next::End));
    assert_eq!(
        states(&mut unconfirmed),
        [CommandState::Dispatched, CommandState::Unknown]
    );

    let mut confirmed = job(CommandState::Committed, slow_readback(), false);
    let _ = confirmed.start(ms(0));
    let _ = confirmed.handle(Event::Written(ms(300)), ms(300));
    assert_eq!(confirmed.end_for(&off, ms(9_000)), None);
}

#[test]
fn a_tag_that_cannot_be_read_back_ends_at_written() {
    let mut job = job(CommandState::Committed, None, true);
    assert_eq!(job.start(ms(0)), Next::Write(Duration::ZERO));
    assert_eq!(job.handle(Event::Written(ms(5)), ms(5)), Next::End);
    assert_eq!(
        states(&mut job),
        [CommandState::Dispatched, CommandState::Written]
    );
}

#[test]
fn final_readback_with_another_value_fails_before_the_timeout() {
    let mut job = job(CommandState::Committed, verify(), false);
    job.expect_final_readback();
    let _ = (job.start(ms(0)), job.handle(Event::Written(ms(5)), ms(5)));
    assert_ne!(
        job.handle(Event::Read(Err("no response".into())), ms(6)),
        Next::End
    );
    assert_eq!(job.handle(reads(12.0, 7), ms(7)), Next::End);
    assert_eq!(
        states(&mut job),
        [
            CommandState::Dispatched,
            CommandState::Written,
            CommandState::VerifyFailed
        ]
    );
}

#[test]
fn failed_verification_reports_expected_and_actual_value() {
    let mut job = job(CommandState::Committed, verify(), false);
    let _ = job.start(ms(0));
    let _ = job.handle(Event::Written(ms(5)), ms(5));
    assert_eq!(job.handle(reads(15.0, 2_005), ms(2_005)), Next::End);
    let error = job
        .take_reports()
        .pop()
        .expect("a report")
        .error
        .expect("a reason");
    assert_eq!(
        error,
        (
            ErrorCode::VerifyFailed,
            msg!(readback_differs, "", "20", "15")
        )
    );
    assert_eq!(error.1, "wanted 20, got 15");
}

#[test]
fn last_step_of_a_ramp_is_only_verified() {
    let begin = |verification| {
        SetpointJob::verify_only(
            &record(CommandState::Dispatched),
            Value::F64(20.0),
            verification,
            Epoch(3),
            ms(50_000),
        )
    };
    let mut reached = begin(verify());
    assert_eq!(reached.start(ms(50_000)), Next::Read(Duration::ZERO));
    assert_eq!(reached.handle(reads(20.0, 50_003), ms(50_003)), Next::End);
    assert_eq!(states(&mut reached), [CommandState::Verified]);

    let mut not_reached = begin(verify());
    assert_eq!(
        not_reached.handle(reads(5.0, 52_000), ms(52_000)),
        Next::End,
        "the value must never be written again, however late it is"
    );
    assert_eq!(states(&mut not_reached), [CommandState::VerifyFailed]);
    assert_eq!(begin(None).start(ms(50_000)), Next::End);
}

#[test]
fn stale_or_bad_reading_does_not_verify_a_write() {
    for quality in [
        Quality::Uncertain(UncertainReason::Stale),
        Quality::Bad(BadReason::NoValue),
    ] {
        let mut job = SetpointJob::verify_only(
            &record(CommandState::Written),
            Value::F64(20.0),
            verify(),
            Epoch(3),
            ms(0),
        );
        let earlier = Event::Read(Ok(Sample {
            time: ms(2_000),
            value: Some(Value::F64(20.0)),
            quality,
        }));
        assert_eq!(job.handle(earlier, ms(2_000)), Next::End);
        assert_eq!(
            job.take_reports()[0].error,
            Some((
                ErrorCode::VerifyFailed,
                msg!(readback_differs, "", "20", quality.to_string())
            ))
        );
    }
}

/// Writes 20 at time 0, and passes the statements and readings to the job. Returns when and how it
/// has ended.
fn follow_move(readback: &str, steps: &[(i64, Motion, f64)]) -> Option<(i64, CommandState)> {
    let verification = verify().map(|verify| Verify {
        readback: Name::new(readback).unwrap(),
        timeout: Duration::from_secs(60),
        ..verify
    });
    let mut job = job(CommandState::Committed, verification, false);
    let _ = job.handle(Event::Written(ms(0)), ms(0));
    let (at, ..) = steps.iter().find(|(at, motion, value)| {
        job.handle_motion(motion.clone(), ms(*at));
        job.handle(reads(*value, *at), ms(*at)) == Next::End
    })?;
    Some((*at, states(&mut job).pop()?))
}

#[test]
fn move_is_verified_only_at_rest_at_its_target() {
    let [moving, unreadable, short] =
        [Motion::Moving, Motion::Unreadable, Motion::Short].map(|motion| motion(String::new()));
    let steps = [
        (1, moving, 20.0),
        (2, unreadable, 20.0),
        (3, short, 20.0),
        (4, Motion::AtRest, 19.0),
        (5, Motion::AtRest, 20.0),
    ];
    assert_eq!(
        follow_move("position", &steps),
        Some((5, CommandState::Verified))
    );
}

#[test]
fn rest_from_before_the_move_does_not_verify_an_echo() {
    let own = record(CommandState::Committed).tag;
    let rest = |at| (at, Motion::AtRest, 20.0);
    assert_eq!(
        follow_move(own.tag(), &[rest(5), rest(999), rest(1_000)]),
        Some((1_000, CommandState::Verified))
    );
    assert_eq!(
        follow_move(
            own.tag(),
            &[rest(5), (9, Motion::Moving(String::new()), 20.0), rest(20)]
        ),
        Some((20, CommandState::Verified))
    );
}

#[test]
fn move_that_ends_elsewhere_fails_before_its_timeout() {
    let rest = |at| (at, Motion::AtRest, 3.0);
    let steps = [
        rest(5),
        (9_000, Motion::Moving(String::new()), 2.0),
        rest(11_000),
        rest(20_999),
        rest(21_000),
    ];
    assert_eq!(
        follow_move("position", &steps),
        Some((21_000, CommandState::VerifyFailed))
    );
    let fault = |at| (at, Motion::Faulty(String::new()), 20.0);
    assert_eq!(
        follow_move("position", &[fault(5), fault(1_000)]),
        Some((1_000, CommandState::VerifyFailed))
    );
}

#[test]
fn inherited_echo_waits_for_the_start_of_the_move() {
    let mut job = job(CommandState::Written, verify(), true);
    let has_ended = [5, 1_004, 1_005].map(|at| {
        job.handle_motion(Motion::AtRest, ms(at));
        job.handle(reads(20.0, at), ms(at)) == Next::End
    });
    assert_eq!(
        (has_ended, states(&mut job)),
        ([false, false, true], vec![CommandState::Verified])
    );
}

#[test]
fn time_correction_keeps_the_remaining_time_of_a_verification() {
    let mut job = job(CommandState::Committed, verify(), false);
    assert_eq!(job.start(ms(0)), Next::Write(Duration::ZERO));
    assert_eq!(
        job.handle(Event::Written(ms(0)), ms(0)),
        Next::Read(Duration::ZERO)
    );
    job.move_deadline(DEADLINE.saturating_add(Duration::from_secs(500)));
    assert!(matches!(
        job.handle(reads(15.0, 501_900), ms(501_900)),
        Next::Read(_)
    ));
    assert_eq!(job.handle(reads(15.0, 502_100), ms(502_100)), Next::End);
}

#[test]
fn continued_verification_ends_at_its_original_time() {
    let mut job = job(CommandState::Written, verify(), true);
    job.continue_verification(&record(CommandState::Written));
    assert_eq!(job.start(ms(1_500)), Next::Read(Duration::ZERO));
    assert!(matches!(
        job.handle(reads(15.0, 1_900), ms(1_900)),
        Next::Read(_)
    ));
    assert_eq!(job.handle(reads(15.0, 2_100), ms(2_100)), Next::End);
}
