//! Golden-file tests (see `golden.rs`) for user operations and owner reports about alarms, control,
//! interlocks and actions. Also tests a snapshot that contains all of these, as nodes of this
//! version store it.

use crate::file::{check, golden};
use labkeeper_alarm::AlarmReport;
use labkeeper_machine::interlocks::Verdict;
use labkeeper_machine::{
    ActionRequest, AlarmCommand, AlarmOp, CommandReport, ConditionReport, ControlOp, Dump,
    EntryStamp, FeatureLevel, InterlockCommand, InterlockOp, LogCommand, Machine, NodeInfo,
    OperateCommand, Operation, RampOp, RampProgress, Reply, RequestOrigin, SelectionRequest,
    SetpointRequest,
};
use labkeeper_model::site::{
    Access, AlarmKind, AlarmSpec, DeviceSpec, InterlockSpec, InterlockStage, Levels, Register,
    RouteSpec, SegmentSpec, SiteSpec, Table, TagSpec, ValueType,
};
use labkeeper_model::{
    AlarmId, CommandId, CommandState, Epoch, LeaseTerms, Name, NodeId, Scope, SessionId, TagPath,
    Timestamp, Value,
};
use labkeeper_raft::codec::{command, snapshot};
use std::time::Duration;

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn path(tag: &str) -> TagPath {
    TagPath::parse(&format!("cryo/chiller-1/{tag}")).expect("a path")
}

fn alarm() -> AlarmId {
    AlarmId::for_tag(&path("setpoint"), &name("high"))
}

fn id(n: u8) -> CommandId {
    CommandId([n; 16])
}

/// The first node had already owned the segment under two epochs before it opened a session.
const EPOCH: Epoch = Epoch(3);
const NODE: NodeId = NodeId(1);
const DEADLINE: Timestamp = Timestamp(60_000_000_000);

type GoldenCommand = (&'static str, LogCommand);

fn ann() -> String {
    "ann".into()
}

fn reason() -> String {
    "why".into()
}

/// Returns the commands with their golden files, in an order in which each is accepted.
fn commands() -> Vec<GoldenCommand> {
    let interlock = |file, verdict, forced| {
        let states = vec![(name("lid"), verdict)];
        let report = InterlockCommand::Report {
            node: NODE,
            segment: "cryo".into(),
            epoch: EPOCH,
            states,
            forced,
            finished: vec![],
            found_on: vec![],
            switched_off: vec![],
        };
        (file, LogCommand::Interlock(report))
    };
    let healthy = interlock("command-interlock-report.v3", Verdict::Healthy, vec![]);
    let open = Verdict::Tripped {
        reason: "it is open".into(),
    };
    let tripped = interlock(
        "command-interlock-tripped.v3",
        open,
        vec![(name("lid"), path("setpoint"))],
    );
    let first = [
        ("command-fire-timers.v3", LogCommand::FireTimers),
        (
            "command-confirm-site.v3",
            LogCommand::ConfirmSite {
                node: NODE,
                session: SessionId(1),
                version: 1,
            },
        ),
    ];
    first
        .into_iter()
        .chain(alarm_commands())
        .chain([healthy])
        .chain(tag_commands())
        .chain([tripped])
        .chain(user_commands())
        .collect()
}

fn alarm_commands() -> Vec<GoldenCommand> {
    let report = |at, report| ConditionReport {
        alarm: alarm(),
        at: Timestamp(at),
        report,
    };
    let reports = vec![
        report(
            7,
            AlarmReport::Active {
                severity: 1,
                value: Some(Value::F64(31.0)),
            },
        ),
        report(
            8,
            AlarmReport::Bad {
                cause: "no answer".into(),
            },
        ),
    ];
    let (alarm, actor) = (alarm(), ann());
    let until = Some(DEADLINE);
    let commands = [
        (
            "command-alarm-report.v3",
            LogCommand::Alarm(AlarmCommand::Report {
                node: NODE,
                segment: "cryo".into(),
                epoch: EPOCH,
                reports,
            }),
        ),
        (
            "command-alarm-acknowledge.v3",
            Operation::Alarm(alarm.clone(), AlarmOp::Acknowledge { occurrence: 1 })
                .into_command(RequestOrigin::new(actor.clone(), reason())),
        ),
        (
            "command-alarm-shelve.v3",
            Operation::Alarm(alarm.clone(), AlarmOp::Shelve { until })
                .into_command(RequestOrigin::new(actor.clone(), reason())),
        ),
        (
            "command-alarm-comment.v3",
            Operation::Alarm(alarm, AlarmOp::Comment)
                .into_command(RequestOrigin::new(actor, "seen")),
        ),
    ];
    commands.into()
}

fn tag_commands() -> Vec<GoldenCommand> {
    let tag = path("setpoint");
    let command = id(2);
    let setpoint = Operation::Setpoint(SetpointRequest {
        id: command,
        tag: tag.clone(),
        value: Value::F64(12.5),
        expected_revision: None,
        deadline: DEADLINE,
        ramp_per_s: Some(0.5),
    })
    .into_command(RequestOrigin::new(ann(), reason()));
    let started = CommandReport {
        id: command,
        epoch: EPOCH,
        state: CommandState::Dispatched,
        time: Timestamp(9),
        error: None,
        probe_before: None,
        output: String::new(),
        assignments: vec![],
    };
    let progress = RampProgress::Started(Value::F64(20.0));
    let ramp_report = OperateCommand::ReportRamp {
        node: NODE,
        segment: "cryo".into(),
        epoch: EPOCH,
        tag: tag.clone(),
        command,
        progress,
    };
    let action = Operation::Action(ActionRequest {
        id: id(1),
        tag: path("start"),
        value: None,
        deadline: DEADLINE,
        arguments: String::new(),
        sender: labkeeper_machine::ActionSender::Client,
    })
    .into_command(RequestOrigin::new(ann(), reason()));
    let select = Operation::Select(SelectionRequest {
        id: id(3),
        tag: path("valve"),
        value: Some(Value::Bool(true)),
    })
    .into_command(RequestOrigin::new(ann(), "").with_client("cli"));
    vec![
        ("command-setpoint-ramp.v3", setpoint),
        (
            "command-report-dispatched.v3",
            LogCommand::ReportCommands {
                node: NODE,
                reports: vec![started],
            },
        ),
        ("command-ramp-report.v3", LogCommand::Operate(ramp_report)),
        (
            "command-ramp-steer.v3",
            Operation::Ramp {
                tag,
                op: RampOp::Pause,
            }
            .into_command(RequestOrigin::new("bob", reason())),
        ),
        ("command-action.v3", action),
        ("command-select.v3", select),
    ]
}

fn user_commands() -> Vec<GoldenCommand> {
    let scope = Scope::Segment(name("cryo"));
    let duration = Duration::from_secs(30);
    let take = Operation::Control(scope.clone(), ControlOp::Take { duration })
        .into_command(RequestOrigin::new(ann(), reason()).with_client("cli"));
    let ask =
        Operation::Control(scope, ControlOp::Ask).into_command(RequestOrigin::new("bob", reason()));
    let comment = Operation::Alarm(alarm(), AlarmOp::Comment)
        .into_command(RequestOrigin::new(ann(), reason()));
    let defeat = Operation::Interlock(name("lid"), InterlockOp::Defeat { until: DEADLINE })
        .into_command(RequestOrigin::new(ann(), reason()));
    vec![
        ("command-interlock-defeat.v3", defeat),
        ("command-control-take.v3", take),
        ("command-control-ask.v3", ask),
        (
            "command-cancel.v3",
            Operation::Cancel { id: id(1) }.into_command(RequestOrigin::new(ann(), reason())),
        ),
        ("command-once.v4", comment.with_request_id(id(9))),
    ]
}

fn site() -> SiteSpec {
    let writable_tag = |table: Table, address: u16, tag: TagSpec| {
        let mut tag = TagSpec {
            access: Access::ReadWrite,
            ..tag
        };
        tag.source = Register { table, address }.into();
        tag
    };
    let kind = AlarmKind::Levels(Levels {
        hi: Some(30.0),
        ..Levels::default()
    });
    let high = AlarmSpec {
        name: name("high"),
        kind,
        ..AlarmSpec::default()
    };
    let setpoint = TagSpec {
        value_type: ValueType::F64,
        alarms: vec![high],
        safe: Some(Value::F64(5.0)),
        ramp_per_s: Some(1.0),
        ..TagSpec::default()
    };
    let start = TagSpec {
        action: Some(Box::default()),
        ..TagSpec::default()
    };
    let valve = TagSpec {
        value_type: ValueType::Bool,
        select: Some(Duration::from_secs(10)),
        ..TagSpec::default()
    };
    let tags = [
        (name("setpoint"), writable_tag(Table::Holding, 0, setpoint)),
        (name("start"), writable_tag(Table::Holding, 8, start)),
        (name("valve"), writable_tag(Table::Coil, 0, valve)),
    ]
    .into();
    let device = DeviceSpec {
        segment: name("cryo"),
        address: "chiller.lab:502".into(),
        tags,
        ..DeviceSpec::default()
    };
    let lid = InterlockSpec {
        stage: InterlockStage::Protect,
        require: "cryo/chiller-1/start < 1".into(),
        tags: vec![path("setpoint")],
        max_age: Duration::from_secs(5),
        ..InterlockSpec::default()
    };
    SiteSpec {
        name: "lab".into(),
        segments: [(
            name("cryo"),
            SegmentSpec {
                home: None,
                ..SegmentSpec::default()
            },
        )]
        .into(),
        devices: [(name("chiller-1"), device)].into(),
        interlocks: [(name("lid"), lid)].into(),
        routes: [(
            name("ops"),
            RouteSpec {
                webhook: Some("http://pager.lab/".into()),
                ..RouteSpec::default()
            },
        )]
        .into(),
        ..SiteSpec::default()
    }
}

/// Returns the state machine after it has applied all commands to a new site.
fn machine() -> Machine {
    let first_node = NodeInfo {
        name: name("lab-a"),
        instance: [7; 16],
        grpc: "a:1".into(),
        http: "http://a:2".into(),
        reach: vec!["*".into()],
        driver_digests: [].into(),
    };
    let setup = [
        LogCommand::InitializeSite {
            level: FeatureLevel::One,
            site_id: *b"site-of-16-bytes",
            node: first_node,
        },
        Operation::ApplySite {
            site: site(),
            expected_version: None,
        }
        .into_command(RequestOrigin::new("ann", "")),
        LogCommand::OpenSession {
            node: NodeId(1),
            after: SessionId(0),
            terms: LeaseTerms::default(),
        },
    ];
    let mut machine = Machine::new();
    for (index, command) in (1_u64..).zip(
        setup
            .into_iter()
            .chain(commands().into_iter().map(|(_, command)| command)),
    ) {
        let at = EntryStamp {
            index,
            time: Timestamp(1_000 + i64::try_from(index).expect("small")),
            term: 3,
        };
        let applied = machine.apply(at, command.clone());
        let none_refused = Ok(Reply::Reported { refused: 0 });
        let is_accepted = applied.reply.is_ok()
            && (!matches!(applied.reply, Ok(Reply::Reported { .. }))
                || applied.reply == none_refused);
        assert!(
            is_accepted,
            "{command:?}: {:?}, {:?}",
            applied.reply,
            machine.ownership("cryo")
        );
    }
    assert_eq!(machine.violations(), vec![]);
    machine
}

#[test]
fn alarm_control_and_interlock_commands_match_golden_bytes() {
    for (file, value) in commands() {
        check(
            file,
            &value,
            |value| command::encode(value).to_vec(),
            |bytes| command::decode(&bytes).expect("a command"),
        );
    }
}

/// A snapshot in the current format is restored completely, and is encoded to the same bytes again.
#[test]
fn full_snapshot_round_trips() {
    let bytes = golden("snapshot.v4", || {
        snapshot::encode(&machine().dump()).to_vec()
    });
    let dump = snapshot::decode(&bytes).expect("a state");
    assert_eq!(
        snapshot::encode(&dump).to_vec(),
        bytes,
        "the encoded bytes differ from the golden file"
    );
    let restored = restore_and_check(dump, 3);
    assert!(restored.dedup_table().get(&id(9)).is_some());
}

/// Format 3 has no deduplication table, so the restored table is empty.
#[test]
fn format_3_snapshot_is_restored_with_empty_dedup_table() {
    let dump = snapshot::decode(&golden("snapshot.v3", || {
        panic!("this version cannot write format 3")
    }))
    .expect("a state");
    assert!(restore_and_check(dump, 2).dedup_table().is_empty());
}

fn restore_and_check(dump: Dump, comments: usize) -> Machine {
    let restored = Machine::restore(dump);
    assert!(
        restored.violation_log().is_empty(),
        "{:?}",
        restored.violation_log()
    );
    let alarm = restored.alarm(&alarm()).expect("an alarm");
    assert!(
        alarm.overrides.shelf.is_some() && alarm.comments.len() == comments,
        "{alarm:?}"
    );
    assert!(
        restored.ramp(&path("setpoint")).is_some() && restored.selection(&path("valve")).is_some()
    );
    assert_eq!(
        restored.command(&id(1)).map(|record| record.state()),
        Some(CommandState::Cancelled)
    );
    assert!(
        restored
            .interlock("lid")
            .is_some_and(|lid| lid.defeat().is_some())
    );
    restored
}
