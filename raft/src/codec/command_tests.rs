use super::*;
use labkeeper_alarm::AlarmReport;
use labkeeper_machine::alarms::SystemReport;
use labkeeper_machine::interlocks::Verdict;
use labkeeper_machine::notifications::ATTEMPTS_MAX;
use labkeeper_machine::{
    ActionRequest, AlarmCommand, AlarmOp, ConditionReport, ControlOp, InterlockCommand,
    InterlockOp, NotificationCommand, OperateCommand, Operation, RampOp, RampProgress,
    ReconcileOutcome, RequestOrigin, SelectionRequest,
};
use labkeeper_model::site::{
    Access, DeviceSpec, InterlockSpec, InterlockStage, Priority, Register, RouteSpec, SegmentSpec,
    SiteSpec, Table, TagSpec, ValueType,
};
use labkeeper_model::{AlarmId, CommandId, CommandState, LeaseTerms, Name, Scope, TagPath};
use std::collections::BTreeMap;
use std::time::Duration;

fn node() -> NodeInfo {
    NodeInfo {
        name: Name::new("node-a").expect("a name"),
        instance: [9; 16],
        grpc: "10.0.0.1:7400".into(),
        http: "http://10.0.0.1:8080".into(),
        reach: vec!["cryo".into(), "*".into()],
        driver_digests: [].into(),
    }
}

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn site() -> SiteSpec {
    let device = DeviceSpec {
        segment: name("cryo"),
        description: "chiller".into(),
        address: "10.1.0.40:502".into(),
        unit_id: 3,
        poll: Duration::from_millis(250),
        timeout: Duration::from_secs(1),
        ..DeviceSpec::default()
    };
    SiteSpec {
        name: "lab".into(),
        failback: Some(SiteSpec::FAILBACK_DEFAULT),
        segments: BTreeMap::from([(name("cryo"), SegmentSpec::default())]),
        devices: BTreeMap::from([(name("chiller-1"), device)]),
        ..SiteSpec::default()
    }
}

fn setpoint(id: u8, value: Value, expected_revision: Option<u64>) -> SetpointRequest {
    SetpointRequest {
        id: CommandId([id; 16]),
        tag: TagPath::parse("cryo/chiller-1/setpoint").expect("a path"),
        value,
        expected_revision: expected_revision.map(Revision),
        deadline: Timestamp(-7),
        ramp_per_s: None,
    }
}

fn set_by_ann(request: SetpointRequest) -> LogCommand {
    Operation::Setpoint(request).into_command(RequestOrigin::new("ann", "warm up"))
}

/// Returns an example of every command, and of every kind of value, state and option that a command
/// can contain.
pub(crate) fn every_command() -> Vec<LogCommand> {
    let values = [
        Value::Bool(true),
        Value::I64(i64::MIN),
        Value::U64(u64::MAX),
        Value::F64(-0.5),
        Value::Text("on".into()),
    ];
    let mut commands = vec![
        LogCommand::InitializeSite {
            level: FeatureLevel::One,
            site_id: [1; 16],
            node: node(),
        },
        LogCommand::AdmitNode {
            level: FeatureLevel::One,
            node: node(),
        },
        LogCommand::UpdateNode {
            id: NodeId::MAX,
            node: node(),
        },
        Operation::RaiseFeatureLevel {
            level: FeatureLevel::Two,
            members: [NodeId(7)].into(),
        }
        .into_command(RequestOrigin::new("ann", "")),
        Operation::RemoveNode { id: NodeId(3) }.into_command(RequestOrigin::new("ann", "")),
        Operation::ApplySite {
            site: site(),
            expected_version: Some(0),
        }
        .into_command(RequestOrigin::new("ann", "why")),
        Operation::ApplySite {
            site: SiteSpec::default(),
            expected_version: None,
        }
        .into_command(RequestOrigin::new("", "")),
        LogCommand::ExpireCommands,
        LogCommand::ReportCommands {
            node: NodeId(3),
            reports: vec![],
        },
    ];
    commands.extend(
        (1..)
            .zip(values)
            .map(|(id, value)| set_by_ann(setpoint(id, value, Some(0)))),
    );
    commands.push(set_by_ann(setpoint(99, Value::Bool(false), None)));
    let reports = CommandState::ALL.iter().map(|state| CommandReport {
        id: CommandId([4; 16]),
        epoch: Epoch(5),
        state: *state,
        time: Timestamp(6),
        error: Some((ErrorCode::WriteFailed, "exception 2".into())),
        probe_before: None,
        output: String::new(),
        assignments: vec![],
    });
    let report_without_error = CommandReport {
        id: CommandId([4; 16]),
        epoch: Epoch(0),
        state: CommandState::Written,
        time: Timestamp(0),
        error: None,
        probe_before: None,
        output: String::new(),
        assignments: vec![],
    };
    commands.push(LogCommand::ReportCommands {
        node: NodeId(3),
        reports: reports.chain([report_without_error]).collect(),
    });
    commands.extend(every_ownership_command());
    commands.extend(every_control_lock_command());
    commands.extend(every_alarm_command());
    commands.extend(every_interlock_command());
    commands.extend(every_notification_command());
    commands.extend(every_operate_command());
    commands.extend(duplicated_request());
    commands
}

/// Returns an example of every session and ownership command, in an order in which most of them
/// take effect.
fn every_ownership_command() -> Vec<LogCommand> {
    // The segment's epoch: it was assigned and revoked without sessions, and then granted.
    let epoch = 3;
    let segment = || "cryo".to_owned();
    let tag = || TagPath::parse("cryo/chiller-1/setpoint").expect("a path");
    let terms = LeaseTerms {
        renew: Duration::from_nanos(1),
        lease: Duration::from_nanos(2),
        guard: Duration::ZERO,
        drift_ppm: 7,
    };
    let actual = Value::Text("on".into());
    let outcomes = [
        ReconcileOutcome::Matches,
        ReconcileOutcome::Adopted {
            actual: actual.clone(),
        },
        ReconcileOutcome::Reasserted {
            actual: actual.clone(),
        },
        ReconcileOutcome::DrivenSafe {
            actual: actual.clone(),
        },
        ReconcileOutcome::Held { actual },
        ReconcileOutcome::Unreadable,
    ];
    let reach = |epoch| LogCommand::ReportReach {
        node: NodeId(1),
        session: SessionId(1),
        segment: segment(),
        epoch,
        reached: 1,
        total: u32::MAX,
    };
    let quarantine = |reason: Option<&str>| LogCommand::SetQuarantine {
        node: NodeId(1),
        device: name("chiller-1"),
        epoch: Epoch(epoch),
        reason: reason.map(str::to_owned),
    };
    vec![
        LogCommand::OpenSession {
            node: NodeId(1),
            after: SessionId(0),
            terms,
        },
        Operation::ApplySite {
            site: site(),
            expected_version: None,
        }
        .into_command(RequestOrigin::new("", "")),
        LogCommand::RenewSession {
            node: NodeId(1),
            session: SessionId(1),
            seq: u64::MAX,
        },
        reach(Some(Epoch(epoch))),
        reach(None),
        LogCommand::ReportTakeover {
            node: NodeId(1),
            segment: segment(),
            epoch: Epoch(epoch),
            connected: Timestamp(i64::MIN),
            read: Timestamp(0),
            enabled: Timestamp(i64::MAX),
            devices_reached: 1,
            devices: u32::MAX,
        },
        LogCommand::ReportReconciled {
            node: NodeId(1),
            segment: segment(),
            epoch: Epoch(epoch),
            outcomes: outcomes.map(|outcome| (tag(), outcome)).into(),
        },
        quarantine(Some("")),
        quarantine(None),
        quarantine(Some("five crashes in a minute")),
        Operation::SetDraining {
            node: NodeId(1),
            draining: true,
        }
        .into_command(RequestOrigin::new("ann", "why")),
        Operation::SetDraining {
            node: NodeId(9),
            draining: false,
        }
        .into_command(RequestOrigin::new("", "")),
        LogCommand::PlaceSegments,
        Operation::ReleaseHold {
            tag: tag(),
            adopt: None,
        }
        .into_command(RequestOrigin::new("ann", "why")),
        LogCommand::ReleaseSegment {
            node: NodeId(3),
            session: SessionId::MAX,
            segment: segment(),
            epoch: Epoch::MAX,
        },
        LogCommand::ExpireSession {
            node: NodeId(1),
            session: SessionId::MAX,
            seq: 0,
        },
        LogCommand::EndSession {
            node: NodeId(3),
            session: SessionId(1),
        },
    ]
}

/// Returns an example of every control lock command, so that locks are held, requested and lost in
/// every way.
fn every_control_lock_command() -> Vec<LogCommand> {
    let take = |scope: &str, actor: &str, seconds| {
        Operation::Control(
            Scope::parse(scope).expect("a scope"),
            ControlOp::Take {
                duration: Duration::from_secs(seconds),
            },
        )
        .into_command(RequestOrigin::new(actor, "cooldown").with_client("desk"))
    };
    let device = || Scope::Device(name("chiller-1"));
    let segment = || Scope::Segment(name("cryo"));
    let commands = [
        take("device/chiller-1", "ann", 30),
        Operation::Control(segment(), ControlOp::Break)
            .into_command(RequestOrigin::new("bob", "smoke")),
        take("segment/cryo", "ann", u64::from(u32::MAX)),
        take("segment/cryo", "ann", 600),
        Operation::Control(segment(), ControlOp::Renew)
            .into_command(RequestOrigin::new("ann", "").with_client("desk")),
        Operation::Control(device(), ControlOp::Ask)
            .into_command(RequestOrigin::new("bob", "my turn")),
        Operation::Control(Scope::Group(name("cryostat")), ControlOp::Give)
            .into_command(RequestOrigin::new("ann", "")),
    ];
    commands
        .into_iter()
        .chain([LogCommand::FireTimers])
        .collect()
}

/// Returns an example of every alarm command, in an order in which most of them take effect.
fn every_alarm_command() -> Vec<LogCommand> {
    let alarm = || AlarmId::parse("cryo/chiller-1/comm-fault").expect("an alarm");
    let actor = || "ann".to_owned();
    let reason = || "why".to_owned();
    let value = Some(Value::F64(30.5));
    let conditions = [
        AlarmReport::Active {
            severity: 1,
            value: value.clone(),
        },
        AlarmReport::Clear { value: None },
        AlarmReport::Bad {
            cause: "timeout".into(),
        },
        AlarmReport::Good,
        AlarmReport::Suppressed(true),
        AlarmReport::Suppressed(false),
        AlarmReport::Chattering {
            cycles: u32::MAX,
            active: true,
            severity: u8::MAX,
            value,
        },
    ];
    let report = |epoch| {
        let condition = |(at, condition): (i64, &AlarmReport)| ConditionReport {
            alarm: alarm(),
            at: Timestamp(at),
            report: condition.clone(),
        };
        let conditions = (1..).zip(&conditions).map(condition).collect();
        LogCommand::Alarm(AlarmCommand::Report {
            node: NodeId(1),
            segment: "cryo".into(),
            epoch,
            reports: conditions,
        })
    };
    let clock = AlarmId::parse("system/clock/node-a").expect("an alarm");
    let commands = [
        // The segment's epoch after the ownership commands.
        report(Epoch(3)),
        report(Epoch::MAX),
        LogCommand::Alarm(AlarmCommand::ReportSystem {
            node: NodeId(1),
            session: SessionId(1),
            reports: vec![SystemReport::new(clock, true, "ahead".into())],
        }),
        Operation::Alarm(alarm(), AlarmOp::Acknowledge { occurrence: 1 })
            .into_command(RequestOrigin::new(actor(), reason())),
        Operation::Alarm(
            alarm(),
            AlarmOp::Shelve {
                until: Some(Timestamp(2_000)),
            },
        )
        .into_command(RequestOrigin::new(actor(), reason())),
        Operation::Alarm(alarm(), AlarmOp::Unshelve)
            .into_command(RequestOrigin::new(actor(), reason())),
        Operation::Alarm(alarm(), AlarmOp::Shelve { until: None })
            .into_command(RequestOrigin::new(actor(), reason())),
        Operation::Alarm(alarm(), AlarmOp::OutOfService)
            .into_command(RequestOrigin::new(actor(), reason())),
        Operation::Alarm(alarm(), AlarmOp::ReturnToService)
            .into_command(RequestOrigin::new(actor(), reason())),
        Operation::Alarm(alarm(), AlarmOp::Reset)
            .into_command(RequestOrigin::new(actor(), reason())),
        Operation::Alarm(alarm(), AlarmOp::Comment)
            .into_command(RequestOrigin::new(actor(), reason())),
        Operation::Alarm(alarm(), AlarmOp::OutOfService)
            .into_command(RequestOrigin::new(actor(), reason())),
    ];
    commands.into()
}

/// Returns the test site with an interlock and two notification routes.
fn site_with_interlock() -> SiteSpec {
    let path = TagPath::parse("cryo/chiller-1/setpoint").expect("a path");
    let mut spec = site();
    let tag = TagSpec {
        source: Register {
            table: Table::Holding,
            address: 0,
        }
        .into(),
        value_type: ValueType::F32,
        access: Access::ReadWrite,
        safe: Some(Value::F64(5.0)),
        ..TagSpec::default()
    };
    spec.devices
        .values_mut()
        .for_each(|device| drop(device.tags.insert(name("setpoint"), tag.clone())));
    let interlock = InterlockSpec {
        stage: InterlockStage::Protect,
        require: "true".into(),
        tags: vec![path],
        max_age: InterlockSpec::MAX_AGE_DEFAULT,
        ..InterlockSpec::default()
    };
    spec.interlocks.insert(name("lid"), interlock);
    let route = RouteSpec {
        webhook: Some("http://pager.lab/".into()),
        min_priority: Priority::Low,
        ..RouteSpec::default()
    };
    spec.routes = BTreeMap::from([(name("ops"), route.clone()), (name("night"), route)]);
    spec
}

/// Returns an example of every interlock command, after a site configuration with an interlock. The
/// interlock trips, latches and is defeated.
fn every_interlock_command() -> Vec<LogCommand> {
    let text = |text: &str| text.to_owned();
    let path = TagPath::parse("cryo/chiller-1/setpoint").expect("a path");
    let lid = || name("lid");
    let tripped = Verdict::Tripped {
        reason: text("the lid is open"),
    };
    let report = |node, epoch, verdict, forced| {
        LogCommand::Interlock(InterlockCommand::Report {
            node,
            segment: text("cryo"),
            epoch,
            states: vec![(lid(), verdict)],
            forced,
            finished: vec![],
            found_on: vec![],
            switched_off: vec![],
        })
    };
    let commands = [
        report(NodeId(1), Epoch(3), tripped, vec![(lid(), path)]),
        report(NodeId::MAX, Epoch(0), Verdict::Healthy, vec![]),
        Operation::Interlock(lid(), InterlockOp::EndDefeat)
            .into_command(RequestOrigin::new("ann", "why")),
        Operation::Interlock(
            lid(),
            InterlockOp::Defeat {
                until: Timestamp(2_000),
            },
        )
        .into_command(RequestOrigin::new("ann", "why")),
        Operation::Interlock(lid(), InterlockOp::Reset)
            .into_command(RequestOrigin::new("ann", "why")),
    ];
    let before = Operation::ApplySite {
        site: site_with_interlock(),
        expected_version: None,
    }
    .into_command(RequestOrigin::new("ann", "why"));
    [before].into_iter().chain(commands).collect()
}

/// Returns an example of every notification command. They use the two routes that
/// [`every_interlock_command`] configures. Some notifications remain pending, and some are
/// abandoned.
fn every_notification_command() -> Vec<LogCommand> {
    let text = |text: &str| text.to_owned();
    let test = |route| {
        Operation::TestRoute { route: name(route) }.into_command(RequestOrigin::new("ann", "why"))
    };
    let failed = |number, attempt| {
        LogCommand::Notification(NotificationCommand::Failed {
            number,
            attempt,
            error: text("no answer"),
        })
    };
    let mut commands = vec![
        test("ops"),
        test("night"),
        test("ops"),
        LogCommand::Notification(NotificationCommand::Sent {
            numbers: vec![1, u64::MAX],
        }),
    ];
    commands.extend((1..=ATTEMPTS_MAX).map(|attempt| failed(2, attempt)));
    commands.push(failed(3, 1));
    commands
}

/// Returns an example of every action, ramp and selection command, in an order in which most of
/// them take effect.
fn every_operate_command() -> Vec<LogCommand> {
    let actor = || "ann".to_owned();
    let reason = || "why".to_owned();
    let path = |tag: &str| TagPath::parse(&format!("cryo/chiller-1/{tag}")).expect("a path");
    let id = |n: u8| CommandId([n; 16]);
    let number = || Value::F64(20.5);
    let mut ramped = site_with_interlock();
    let tag = |address| TagSpec {
        source: Register {
            table: Table::Holding,
            address,
        }
        .into(),
        value_type: ValueType::F32,
        access: Access::ReadWrite,
        ramp_per_s: Some(0.5),
        ..TagSpec::default()
    };
    let selected = TagSpec {
        select: Some(Duration::from_secs(10)),
        ramp_per_s: None,
        ..tag(24)
    };
    let tags = [
        (name("one"), tag(16)),
        (name("two"), tag(20)),
        (name("three"), selected),
    ];
    ramped
        .devices
        .values_mut()
        .for_each(|device| device.tags.extend(tags.clone()));
    let set = |n, tag| {
        set_by_ann(SetpointRequest {
            tag: path(tag),
            deadline: Timestamp(60_000),
            ..setpoint(n, number(), None)
        })
    };
    let report_ramp = |n, tag, progress| {
        LogCommand::Operate(OperateCommand::ReportRamp {
            node: NodeId(1),
            segment: "cryo".into(),
            // The segment's epoch after the ownership commands, the last site configuration and the
            // restarts.
            epoch: Epoch(3),
            tag: path(tag),
            command: id(n),
            progress,
        })
    };
    let operate_ramp = |tag, ramp_op| {
        Operation::Ramp {
            tag: path(tag),
            op: ramp_op,
        }
        .into_command(RequestOrigin::new(actor(), reason()))
    };
    let select = |n, value| {
        Operation::Select(SelectionRequest {
            id: id(n),
            tag: path("three"),
            value,
        })
        .into_command(RequestOrigin::new(actor(), "").with_client("desk"))
    };
    let action = |value| {
        let deadline = Timestamp(i64::MAX);
        let actor = actor();
        let reason = reason();
        Operation::Action(ActionRequest {
            id: id(73),
            tag: path("one"),
            value,
            deadline,
            arguments: String::new(),
            sender: labkeeper_machine::ActionSender::Client,
        })
        .into_command(RequestOrigin::new(actor, reason))
    };
    let commands = [
        report_ramp(71, "one", RampProgress::Started(number())),
        operate_ramp("one", RampOp::Pause),
        report_ramp(71, "one", RampProgress::Paused(number())),
        operate_ramp("one", RampOp::Resume),
        report_ramp(71, "one", RampProgress::Resumed(number())),
        operate_ramp("two", RampOp::Stop),
        report_ramp(72, "two", RampProgress::Stopped(Some(number()))),
        report_ramp(72, "two", RampProgress::Stopped(None)),
        action(None),
        action(Some(Value::Bool(true))),
        Operation::Cancel { id: id(99) }.into_command(RequestOrigin::new(actor(), reason())),
        select(74, Some(number())),
        Operation::Deselect {
            id: id(74),
            tag: path("three"),
        }
        .into_command(RequestOrigin::new(actor(), "")),
        select(75, None),
        select(75, Some(number())),
    ];
    let apply_site = Operation::ApplySite {
        site: ramped,
        expected_version: None,
    }
    .into_command(RequestOrigin::new(actor(), reason()));
    [apply_site, set(71, "one"), set(72, "two")]
        .into_iter()
        .chain(commands)
        .collect()
}

/// Returns the same operation twice with one request id. Of the operations above, draining is the
/// one that always succeeds.
fn duplicated_request() -> Vec<LogCommand> {
    let drain = Operation::SetDraining {
        node: NodeId(1),
        draining: true,
    }
    .into_command(RequestOrigin::new("ann", "why"));
    vec![drain.with_request_id(CommandId([80; 16])); 2]
}

#[test]
fn every_command_round_trips() {
    for command in every_command() {
        assert_eq!(decode(&encode(&command)), Ok(command));
    }
}

#[test]
fn end_of_a_delay_round_trips_and_needs_level_5() {
    let command = LogCommand::Alarm(AlarmCommand::Report {
        node: NodeId(1),
        segment: "cryo".into(),
        epoch: Epoch(1),
        reports: vec![ConditionReport {
            alarm: AlarmId::parse("cryo/chiller/temperature/high").unwrap(),
            at: Timestamp(1),
            report: AlarmReport::DelayPassed,
        }],
    });
    let bytes = encode(&command);

    let requirement = crate::codec::levels::required_level(&bytes).unwrap();
    assert_eq!(requirement.level, FeatureLevel::Five);
    assert_eq!(decode(&bytes).unwrap(), command);
}

#[test]
fn report_of_paths_round_trips_and_needs_the_level_of_its_fields() {
    let input = TagPath::parse("cryo/leak/wet").unwrap();

    for (retained, level) in [(None, FeatureLevel::Five), (Some(input), FeatureLevel::Six)] {
        let command = LogCommand::ReportPaths(labkeeper_machine::PathUpdate {
            node: NodeId(1),
            session: SessionId(2),
            segment: "cryo".into(),
            epoch: Epoch(3),
            missed: [name("chiller")].into(),
            differing_outputs: [TagPath::parse("cryo/oven/heater").unwrap()].into(),
            retained_inputs: retained.into_iter().collect(),
        });
        let bytes = encode(&command);

        let requirement = crate::codec::levels::required_level(&bytes).unwrap();
        assert_eq!(requirement.level, level);
        assert_eq!(decode(&bytes).unwrap(), command);
    }
}

#[test]
fn commands_of_actors_round_trip_and_need_level_4() {
    use labkeeper_machine::{ActionSender, Assignment};
    let id = CommandId([4; 16]);
    let tag = TagPath::parse("hall/counter/take").expect("a path");
    let send = |sender| {
        let request = ActionRequest {
            id,
            tag: tag.clone(),
            value: None,
            deadline: Timestamp(6),
            arguments: String::new(),
            sender,
        };
        Operation::Action(request).into_command(RequestOrigin::new("ann", ""))
    };
    let assignments = vec![Assignment {
        tag: name("number"),
        value: Value::I64(7),
        revision: Revision(3),
    }];
    let state = CommandState::Written;
    let time = Timestamp(6);
    let output = String::new();
    let report = CommandReport {
        id,
        epoch: Epoch(5),
        state,
        time,
        error: None,
        probe_before: None,
        output,
        assignments,
    };
    for command in [
        send(ActionSender::Cast),
        send(ActionSender::Blocked {
            device: name("relay"),
            wait: Duration::from_secs(3),
        }),
        LogCommand::ReportCommands {
            node: NodeId(3),
            reports: vec![report],
        },
    ] {
        let level = crate::codec::levels::required_level(&encode(&command))
            .map(|requirement| requirement.level);
        assert_eq!(level, Ok(FeatureLevel::Four));
        assert_eq!(decode(&encode(&command)), Ok(command));
    }
}

#[test]
fn batch_round_trips_with_unchanged_commands() {
    let commands: Vec<Bytes> = every_command().iter().map(encode).collect();
    let batch = encode_batch(Timestamp(i64::MIN), commands.clone());
    assert_eq!(decode_batch(batch), Ok((Timestamp(i64::MIN), commands)));
    assert_eq!(
        decode_batch(encode_batch(Timestamp(0), vec![])),
        Ok((Timestamp(0), vec![]))
    );
}

#[test]
fn invalid_command_bytes_are_rejected_without_panic() {
    for bytes in [&[][..], &[0xff], &[0x0a, 0x00], &[0x32, 0x02, 0x0a, 0x00]] {
        assert!(decode(bytes).is_err(), "{bytes:02x?}");
    }
    // Every truncation of every command.
    for command in every_command() {
        let bytes = encode(&command);
        for len in 0..bytes.len() {
            // Some truncations are valid messages, so the result does not matter. The test only
            // checks that decoding does not panic.
            drop(decode(&bytes[..len]));
            drop(decode_batch(bytes.slice(..len)));
        }
    }
}

#[test]
fn request_id_and_credential_wrap_only_operations_in_that_order() {
    let boxed = |kind| Some(Box::new(v1::CommandRecord { kind: Some(kind) }));
    let once = |kind| {
        Kind::Once(Box::new(v1::OnceRecord {
            id: vec![1; 16],
            deed: boxed(kind),
        }))
    };
    let who = || {
        Some(v1::WhoRecord {
            from: String::new(),
            proof: Some(v1::who_record::Proof::CredentialId(1)),
        })
    };
    let by = |kind| {
        Kind::By(Box::new(v1::ByRecord {
            who: who(),
            deed: boxed(kind),
        }))
    };
    let op = || Kind::SetDraining(v1::SetDraining::default());
    let internal = || to_wire(&LogCommand::FireTimers);
    assert!(from_wire(by(once(op()))).is_ok());
    for invalid in [
        once(internal()),
        by(internal()),
        once(once(op())),
        by(by(op())),
        once(by(op())),
    ] {
        assert!(from_wire(invalid.clone()).is_err(), "{invalid:?}");
    }
}
