use super::*;
use labkeeper_model::{BadReason, Revision, TagPath};

const DEADLINE: Timestamp = Timestamp::from_millis(10_000);

fn ms(at: u64) -> Moment {
    Moment(at * 1_000_000)
}

fn wall(at: u64) -> Timestamp {
    Timestamp::from_millis(at as i64)
}

fn record(state: CommandState) -> TagCommand {
    TagCommand {
        id: CommandId([1; 16]),
        tag: TagPath::parse("cryo/chiller-1/setpoint").expect("a path"),
        requested: Value::F64(22.0),
        accepted: Some(Value::F64(22.0)),
        revision: Revision(1),
        expected_revision: None,
        deadline: DEADLINE,
        actor: "ann".into(),
        reason: String::new(),
        log_index: 7,
        steps: vec![(state, wall(0))],
        error: None,
        owner: None,
        kind: labkeeper_machine::CommandKind::Setpoint,
        ramp_per_s: None,
        probe_before: None,
        dispatched_epoch: None,
        call: labkeeper_machine::ActionCall::default(),
    }
}

fn ramp_job(state: CommandState, is_inherited: bool) -> RampJob {
    let profile = RampProfile {
        rate_per_s: 1.0,
        resolution: 0.0,
        step_interval: Duration::from_millis(100),
    };
    RampJob::new(
        &record(state),
        RampPlan {
            target: Value::F64(22.0),
            profile,
            epoch: Epoch(3),
            is_inherited,
        },
    )
    .expect("a number")
}

/// Runs a ramp against a device that accepts every write, and collects the ramp's reports.
struct RampHarness {
    job: RampJob,
    device: f64,
    at: u64,
    writes: Vec<(u64, f64)>,
    reports: Vec<RampReport>,
    control: RampControl,
}

impl RampHarness {
    fn new(job: RampJob, device: f64) -> Self {
        Self {
            job,
            device,
            at: 0,
            writes: vec![],
            reports: vec![],
            control: RampControl::Run,
        }
    }

    /// Runs until the time `until`, or until the ramp is finished.
    fn run(&mut self, mut next: Next, until: u64) -> Next {
        while self.at < until {
            self.reports.extend(self.job.take_reports());
            let event = match next {
                Next::Arrived(_) | Next::End => return next,
                Next::Wait(pause) => {
                    self.advance(pause);
                    next = self.job.tick(self.control, wall(self.at), ms(self.at));
                    continue;
                }
                Next::Read(pause) => {
                    self.advance(pause);
                    Event::Read(Ok(Sample {
                        time: wall(self.at),
                        value: Some(Value::F64(self.device)),
                        quality: Quality::Good,
                    }))
                }
                Next::Write(value) => {
                    self.device = value.as_f64().expect("a number");
                    self.writes.push((self.at, self.device));
                    self.advance(Duration::from_millis(5));
                    Event::Written(wall(self.at))
                }
            };
            next = self
                .job
                .handle(event, self.control, wall(self.at), ms(self.at));
        }
        self.reports.extend(self.job.take_reports());
        next
    }

    fn advance(&mut self, pause: Duration) {
        self.at += u64::try_from(pause.as_millis()).expect("short");
    }

    fn states(&self) -> Vec<CommandState> {
        let state = |ramp_report: &RampReport| {
            if let RampReport::Command(report) = ramp_report {
                Some(report.state)
            } else {
                None
            }
        };
        self.reports.iter().filter_map(state).collect()
    }
}

#[test]
fn ramp_moves_from_reading_to_target_with_few_reports() {
    let mut harness = RampHarness::new(ramp_job(CommandState::Committed, false), 20.0);
    let next = harness.job.start(RampControl::Run, wall(0));
    assert_eq!(harness.run(next, 60_000), Next::Arrived(wall(harness.at)));
    assert_eq!(harness.writes.last().map(|write| write.1), Some(22.0));
    assert!(
        (1_900..2_200).contains(&harness.at),
        "two units at one unit per second took {} ms",
        harness.at
    );
    assert!(harness.writes.len() >= 18, "{:?}", harness.writes);
    let steepest = harness
        .writes
        .windows(2)
        .map(|w| (w[1].1 - w[0].1) / ((w[1].0 - w[0].0) as f64 / 1_000.0))
        .fold(0.0, f64::max);
    assert!(steepest < 1.0 + 1e-9, "{steepest}");
    assert_eq!(
        (harness.states(), harness.reports.len()),
        (vec![CommandState::Dispatched, CommandState::Written], 3),
        "{:?}",
        harness.reports
    );
    assert_eq!(harness.reports[0], RampReport::Started(Value::F64(20.0)));
}

#[test]
fn new_owner_continues_from_the_reading_even_after_the_deadline() {
    let mut harness = RampHarness::new(ramp_job(CommandState::Dispatched, true), 21.5);
    harness.at = 50_000;
    let next = harness.job.start(RampControl::Run, wall(50_000));
    assert!(matches!(harness.run(next, 120_000), Next::Arrived(_)));
    assert_eq!(
        (&harness.reports[0], harness.states()),
        (
            &RampReport::Started(Value::F64(21.5)),
            vec![CommandState::Written]
        )
    );
    assert!(harness.writes[0].1 < 21.7, "{:?}", harness.writes);
}

#[test]
fn ramp_that_starts_at_its_target_writes_it_once() {
    for (state, expected) in [
        (CommandState::Committed, vec![22.0]),
        (CommandState::Dispatched, vec![]),
    ] {
        let mut harness = RampHarness::new(ramp_job(state, false), 22.0);
        let next = harness.job.start(RampControl::Run, wall(0));
        assert!(matches!(harness.run(next, 1_000), Next::Arrived(_)));

        let written: Vec<f64> = harness.writes.iter().map(|write| write.1).collect();
        assert_eq!(written, expected);
    }
}

#[test]
fn ramp_pauses_and_resumes() {
    let mut harness = RampHarness::new(ramp_job(CommandState::Committed, false), 20.0);
    let next = harness.job.start(RampControl::Run, wall(0));
    let next = harness.run(next, 1_000);
    harness.control = RampControl::Pause;
    let next = harness.run(next, 5_000);
    let paused_at = harness.device;
    let steps = harness.writes.len();
    harness.control = RampControl::Run;
    assert!(matches!(harness.run(next, 60_000), Next::Arrived(_)));
    assert!(
        paused_at < 21.1 && harness.writes[steps].1 - paused_at < 0.15,
        "{paused_at} then {:?}",
        harness.writes[steps]
    );
    let pause_reports: Vec<_> = harness
        .reports
        .iter()
        .filter(|report| matches!(report, RampReport::Paused(_) | RampReport::Resumed(_)))
        .collect();
    assert_eq!(
        pause_reports,
        [
            &RampReport::Paused(Value::F64(paused_at)),
            &RampReport::Resumed(Value::F64(paused_at))
        ]
    );
}

#[test]
fn stop_leaves_the_device_at_its_current_value() {
    let mut harness = RampHarness::new(ramp_job(CommandState::Committed, false), 20.0);
    let next = harness.job.start(RampControl::Run, wall(0));
    let next = harness.run(next, 1_000);
    harness.control = RampControl::Stop;
    assert_eq!(harness.run(next, 60_000), Next::End);
    assert_eq!(
        harness.reports.last(),
        Some(&RampReport::Stopped(Some(Value::F64(harness.device))))
    );
}

#[test]
fn stop_does_not_wait_for_an_unresponsive_device() {
    let mut silent = ramp_job(CommandState::Dispatched, true);
    let _ = silent.start(RampControl::Run, wall(0));
    let no_response = Event::Read(Err("connection refused".into()));
    assert_eq!(
        silent.handle(no_response.clone(), RampControl::Run, wall(1), ms(1)),
        Next::Read(READ_RETRY_DELAY)
    );
    assert_eq!(
        silent.handle(no_response, RampControl::Stop, wall(2), ms(2)),
        Next::End
    );
    assert_eq!(silent.take_reports(), [RampReport::Stopped(None)]);
}

#[test]
fn stop_after_a_suspension_reads_the_device_again() {
    let mut job = ramp_job(CommandState::Dispatched, true);
    let _ = job.handle(
        Event::Read(Err("connection refused".into())),
        RampControl::Run,
        wall(1),
        ms(1),
    );
    assert_eq!(
        job.start(RampControl::Stop, wall(60_000)),
        Next::Read(Duration::ZERO)
    );
}

/// A ramp is stopped while a step is in flight. A step that was not sent does not count. If the
/// step may have arrived, the device is read.
#[test]
fn stop_during_a_step_reports_the_devices_actual_value() {
    let read = |value| {
        Event::Read(Ok(Sample {
            time: wall(0),
            value: Some(Value::F64(value)),
            quality: Quality::Good,
        }))
    };
    let in_flight = || {
        let mut ramp = ramp_job(CommandState::Dispatched, false);
        let _ = ramp.start(RampControl::Run, wall(0));
        let _ = ramp.handle(read(20.0), RampControl::Run, wall(0), ms(0));
        assert_eq!(
            ramp.tick(RampControl::Run, wall(100), ms(100)),
            Next::Write(Value::F64(20.1))
        );
        let _ = ramp.take_reports();
        ramp
    };
    let mut unsent = in_flight();
    assert_eq!(
        unsent.handle(
            Event::NotSent("it is not wanted any more".into()),
            RampControl::Stop,
            wall(101),
            ms(101)
        ),
        Next::End
    );
    assert_eq!(
        unsent.take_reports(),
        [RampReport::Stopped(Some(Value::F64(20.0)))]
    );

    let mut in_doubt = in_flight();
    assert_eq!(
        in_doubt.handle(
            Event::MayHaveReached("timeout".into()),
            RampControl::Stop,
            wall(101),
            ms(101)
        ),
        Next::Read(READ_RETRY_DELAY)
    );
    assert_eq!(
        in_doubt.handle(read(20.1), RampControl::Stop, wall(201), ms(201)),
        Next::End
    );
    assert_eq!(
        in_doubt.take_reports(),
        [RampReport::Stopped(Some(Value::F64(20.1)))]
    );
}

#[test]
fn possibly_lost_step_is_followed_by_a_read() {
    for lost in [
        Event::MayHaveReached("timeout".into()),
        Event::NotSent("connection refused".into()),
    ] {
        let mut ramp = ramp_job(CommandState::Committed, false);
        let _ = ramp.start(RampControl::Run, wall(0));
        let read = |value| {
            Event::Read(Ok(Sample {
                time: wall(0),
                value: Some(Value::F64(value)),
                quality: Quality::Good,
            }))
        };
        assert_eq!(
            ramp.handle(read(20.0), RampControl::Run, wall(0), ms(0)),
            Next::Wait(Duration::from_millis(100))
        );
        assert_eq!(
            ramp.tick(RampControl::Run, wall(100), ms(100)),
            Next::Write(Value::F64(20.1))
        );
        assert_eq!(
            ramp.handle(lost.clone(), RampControl::Run, wall(400), ms(400)),
            Next::Read(READ_RETRY_DELAY),
            "{lost:?}"
        );
        assert_eq!(
            ramp.is_dispatched(),
            matches!(lost, Event::MayHaveReached(_))
        );
        assert_eq!(
            ramp.handle(
                read(5.0),
                RampControl::Run,
                wall(60_000).min(wall(500)),
                ms(500)
            ),
            Next::Wait(Duration::from_millis(100))
        );
        assert_eq!(
            ramp.tick(RampControl::Run, wall(600), ms(600)),
            Next::Write(Value::F64(5.1)),
            "the ramp must restart from the device's value"
        );
    }
}

#[test]
fn ramp_ends_after_three_unconfirmed_steps() {
    let mut ramp = ramp_job(CommandState::Committed, false);
    let mut at = 0;
    let mut writes = 0;
    let mut next = ramp.start(RampControl::Run, wall(0));
    while next != Next::End {
        at += 200;
        assert!(at < 60_000, "the ramp does not end");
        next = match next {
            Next::Write(_) => {
                writes += 1;
                ramp.handle(
                    Event::MayHaveReached("timeout".into()),
                    RampControl::Run,
                    wall(at),
                    ms(at),
                )
            }
            Next::Read(_) => {
                let read = Sample {
                    time: wall(at),
                    value: Some(Value::F64(20.0)),
                    quality: Quality::Good,
                };
                ramp.handle(Event::Read(Ok(read)), RampControl::Run, wall(at), ms(at))
            }
            _ => ramp.tick(RampControl::Run, wall(at), ms(at)),
        };
    }
    assert_eq!(writes, WRITES_MAX);
    assert!(
        matches!(ramp.take_reports().last(), Some(RampReport::Command(report)) if report.state == CommandState::Unknown)
    );
}

#[test]
fn ramp_does_not_start_after_its_deadline() {
    let bad = || {
        Event::Read(Ok(Sample {
            time: wall(0),
            value: Some(Value::F64(20.0)),
            quality: Quality::Bad(BadReason::Timeout),
        }))
    };
    for (is_inherited, state) in [
        (false, CommandState::Expired),
        (true, CommandState::Unknown),
    ] {
        let mut late = ramp_job(CommandState::Committed, is_inherited);
        assert_eq!(
            late.start(RampControl::Run, wall(9_999)),
            Next::Read(Duration::ZERO)
        );
        assert_eq!(
            late.handle(bad(), RampControl::Run, wall(9_999), ms(9_999)),
            Next::Read(READ_RETRY_DELAY),
            "a ramp must not start from a bad reading"
        );
        assert_eq!(
            late.handle(bad(), RampControl::Run, DEADLINE, ms(10_000)),
            Next::End
        );
        assert!(
            matches!(&late.take_reports()[..], [RampReport::Command(report)] if report.state == state)
        );
    }
}

#[test]
fn refused_step_fails_the_ramp() {
    let mut refused = ramp_job(CommandState::Dispatched, true);
    let _ = refused.start(RampControl::Run, wall(0));
    assert_eq!(
        refused.handle(
            Event::Refused(ErrorCode::WriteFailed, "interlock door".into()),
            RampControl::Run,
            wall(1),
            ms(1)
        ),
        Next::End
    );
    assert!(
        matches!(&refused.take_reports()[..], [RampReport::Command(report)] if report.state == CommandState::Failed)
    );
}

#[test]
fn non_numeric_target_is_not_ramped() {
    let plan = RampPlan {
        target: Value::Bool(true),
        ..ramp_job(CommandState::Committed, false).plan
    };
    assert!(RampJob::new(&record(CommandState::Committed), plan).is_none());
}
