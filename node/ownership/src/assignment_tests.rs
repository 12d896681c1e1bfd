use super::*;
use labkeeper_machine::outage::{OutageCheck, Work};
use labkeeper_machine::restores::{RestoreRequest, RestoreRow};
use labkeeper_machine::{
    ActionRequest, ActionSender, EntryStamp, FeatureLevel, LogCommand, NodeInfo, Operation, RampOp,
    RequestOrigin, SetpointRequest,
};
use labkeeper_model::site::{
    Access, ActionSpec, DeviceSpec, Register, SegmentSpec, SiteSpec, Table, TagSpec, ValueType,
};
use labkeeper_model::{CommandId, LeaseTerms, Name, Revision, TagPath, Timestamp, Value};

fn assigned(epoch: Epoch, mode: AssignmentMode) -> (String, Assignment) {
    (format!("s{epoch}"), Assignment { epoch, mode })
}

fn never_released(_: &str, _: Epoch) -> bool {
    false
}

fn segment(epoch: Epoch) -> String {
    format!("s{epoch}")
}

#[test]
fn no_steps_when_running_segments_match_the_assignments() {
    assert_eq!(
        steps(
            &[assigned(Epoch(1), AssignmentMode::Control)].into(),
            &[(segment(Epoch(1)), Epoch(1))].into(),
            never_released
        ),
        []
    );
}

#[test]
fn disconnects_come_before_takeovers() {
    let wanted = [
        assigned(Epoch(1), AssignmentMode::Control),
        assigned(Epoch(2), AssignmentMode::Control),
    ]
    .into();
    let running = [(segment(Epoch(1)), Epoch(9)), (segment(Epoch(3)), Epoch(3))].into();
    let expected = [
        Step::Disconnect {
            segment: segment(Epoch(1)),
            epoch: Epoch(9),
        },
        Step::Disconnect {
            segment: segment(Epoch(3)),
            epoch: Epoch(3),
        },
        Step::TakeOver {
            segment: segment(Epoch(1)),
            epoch: Epoch(1),
        },
        Step::TakeOver {
            segment: segment(Epoch(2)),
            epoch: Epoch(2),
        },
    ];
    assert_eq!(steps(&wanted, &running, never_released), expected);
}

#[test]
fn segment_with_a_successor_is_released_and_never_taken_over() {
    let wanted = [assigned(Epoch(4), AssignmentMode::HandOver)].into();
    let release = [Step::Release {
        segment: segment(Epoch(4)),
        epoch: Epoch(4),
    }];
    assert_eq!(
        steps(
            &wanted,
            &[(segment(Epoch(4)), Epoch(4))].into(),
            never_released
        ),
        release
    );
    assert_eq!(steps(&wanted, &BTreeMap::new(), never_released), release);
}

#[test]
fn release_continues_when_the_successor_is_withdrawn() {
    let wanted = [
        assigned(Epoch(4), AssignmentMode::Control),
        assigned(Epoch(5), AssignmentMode::Control),
    ]
    .into();
    let release = Step::Release {
        segment: segment(Epoch(4)),
        epoch: Epoch(4),
    };
    let take = Step::TakeOver {
        segment: segment(Epoch(5)),
        epoch: Epoch(5),
    };
    assert_eq!(
        steps(&wanted, &BTreeMap::new(), |released, epoch| released
            == segment(Epoch(4))
            && epoch == Epoch(4)),
        [release, take]
    );
}

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn path(tag: &str) -> TagPath {
    TagPath::parse(tag).expect("a path")
}

fn apply(machine: &mut Machine, command: LogCommand) {
    let index = machine.applied() + 1;
    let reply = machine
        .apply(
            EntryStamp {
                index,
                time: Timestamp::from_millis(1_000),
                term: 1,
            },
            command,
        )
        .reply;
    assert!(reply.is_ok(), "{reply:?}");
}

fn open_session(machine: &mut Machine, node: NodeId) {
    let after = machine
        .session(node)
        .map_or(SessionId(0), |session| session.id);
    apply(
        machine,
        LogCommand::OpenSession {
            node,
            after,
            terms: LeaseTerms::default(),
        },
    );
}

/// Returns a site with two segments, each with its own home node. `cryo` has a chiller with two
/// tags: a normal setpoint, and one that gets a write hold after a takeover.
fn site() -> SiteSpec {
    let tag = |takeover| TagSpec {
        source: Register {
            table: Table::Holding,
            address: 0,
        }
        .into(),
        value_type: ValueType::F64,
        access: Access::ReadWrite,
        takeover,
        ..TagSpec::default()
    };
    use labkeeper_model::site::Takeover::{Adopt, Hold};
    let held = TagSpec {
        source: Register {
            table: Table::Holding,
            address: 4,
        }
        .into(),
        ..tag(Hold)
    };
    let chiller = DeviceSpec {
        segment: name("cryo"),
        address: "10.0.0.1:502".into(),
        tags: [(name("setpoint"), tag(Adopt)), (name("laser"), held)].into(),
        ..DeviceSpec::default()
    };
    let segment = |home| SegmentSpec {
        description: String::new(),
        home: Some(name(home)),
    };
    let segments = [(name("cryo"), segment("a")), (name("hall"), segment("b"))].into();
    SiteSpec {
        segments,
        devices: [(name("chiller"), chiller)].into(),
        ..SiteSpec::default()
    }
}

/// Returns an initialized site and the ids of its two nodes. Both have a session.
fn two_node_site() -> (Machine, NodeId, NodeId) {
    let mut machine = Machine::new();
    let node = |text: &str| NodeInfo {
        name: name(text),
        instance: [text.as_bytes()[0]; 16],
        grpc: format!("{text}:7600"),
        http: format!("http://{text}:7680"),
        reach: vec!["*".into()],
        driver_digests: [].into(),
    };
    apply(
        &mut machine,
        LogCommand::InitializeSite {
            level: FeatureLevel::One,
            site_id: [1; 16],
            node: node("a"),
        },
    );
    apply(
        &mut machine,
        LogCommand::AdmitNode {
            level: FeatureLevel::One,
            node: node("b"),
        },
    );
    apply(
        &mut machine,
        Operation::ApplySite {
            site: site(),
            expected_version: None,
        }
        .into_command(RequestOrigin::new("ann", "")),
    );
    let nodes: Vec<NodeId> = machine.nodes().keys().copied().collect();
    open_session(&mut machine, nodes[1]);
    open_session(&mut machine, nodes[0]);
    (machine, nodes[0], nodes[1])
}

fn session(machine: &Machine, node: NodeId) -> Option<SessionId> {
    machine.session(node).map(|session| session.id)
}

fn modes(
    machine: &Machine,
    node: NodeId,
    session: Option<SessionId>,
) -> Vec<(String, AssignmentMode)> {
    assignments(machine, node, session)
        .into_iter()
        .map(|(segment, assignment)| (segment, assignment.mode))
        .collect()
}

#[test]
fn only_grants_to_the_current_session_are_assigned() {
    let (mut machine, a, b) = two_node_site();
    let first = session(&machine, b);
    assert_eq!(assignments(&machine, b, None), BTreeMap::new());
    let before = assignments(&machine, b, first);
    assert!(
        before.contains_key("cryo"),
        "the first node with a session must be granted every segment: {before:?}"
    );
    open_session(&mut machine, b);
    assert_eq!(
        assignments(&machine, b, first),
        BTreeMap::new(),
        "the segments were granted again, to the next session"
    );
    let after = assignments(&machine, b, session(&machine, b));
    assert!(
        before
            .iter()
            .all(|(segment, assignment)| after[segment].epoch > assignment.epoch),
        "{before:?} {after:?}"
    );
    assert_eq!(
        assignments(&machine, a, session(&machine, b)),
        BTreeMap::new()
    );
}

#[test]
fn drained_node_and_owner_of_a_removed_segment_hand_over() {
    let (mut machine, _, b) = two_node_site();
    let drain = Operation::SetDraining {
        node: b,
        draining: true,
    }
    .into_command(RequestOrigin::new("ann", ""));
    apply(&mut machine, drain);
    let owned = modes(&machine, b, session(&machine, b));
    assert!(
        !owned.is_empty()
            && owned
                .iter()
                .all(|(_, mode)| *mode == AssignmentMode::HandOver),
        "{owned:?}"
    );
    assert_eq!(
        modes(&machine, b, Some(SessionId::MAX)),
        [],
        "a session must not hand over another session's segments"
    );

    let (mut machine, a, b) = two_node_site();
    let without_cryo = SiteSpec {
        segments: [(name("hall"), SegmentSpec::default())].into(),
        ..SiteSpec::default()
    };
    apply(
        &mut machine,
        Operation::ApplySite {
            site: without_cryo,
            expected_version: None,
        }
        .into_command(RequestOrigin::new("ann", "")),
    );
    let owner = machine
        .ownership("cryo")
        .owner
        .expect("the segment has not been released yet");
    assert!([a, b].contains(&owner));
    assert!(
        modes(&machine, owner, session(&machine, owner))
            .contains(&("cryo".into(), AssignmentMode::HandOver))
    );
}

#[test]
fn commands_wait_for_the_first_reading_and_for_write_holds() {
    let (mut machine, ..) = two_node_site();
    let set = |number: u8, tag: &str| {
        Operation::Setpoint(SetpointRequest {
            id: CommandId([number; 16]),
            tag: path(tag),
            value: Value::F64(f64::from(number)),
            expected_revision: None,
            deadline: Timestamp::from_millis(9_000),
            ramp_per_s: None,
        })
        .into_command(RequestOrigin::new("ann", ""))
    };
    apply(&mut machine, set(1, "cryo/chiller/setpoint"));
    apply(&mut machine, set(2, "cryo/chiller/laser"));
    apply(&mut machine, set(3, "cryo/chiller/laser"));
    let mut takeover = Takeover::new(
        machine.site(),
        "cryo",
        |_| true,
        Timestamp::default(),
        crate::Moment(0),
    );
    let executable = |machine: &Machine, takeover: &Takeover| -> Vec<u8> {
        commands(machine, "cryo", takeover)
            .into_iter()
            .map(|(record, _)| record.id.0[0])
            .collect()
    };
    assert_eq!(
        executable(&machine, &takeover),
        [0; 0],
        "the chiller was not read"
    );
    let overdue = |now_ms, inherited_for| {
        let is_overdue = |record: &TagCommand| {
            is_overdue(
                &machine,
                record,
                Timestamp::from_millis(now_ms),
                inherited_for,
            )
        };
        commands_from(
            &machine,
            "cryo",
            &takeover,
            &mut 0,
            |_| false,
            is_overdue,
            |_| false,
        )
        .len()
    };
    assert_eq!(
        [overdue(8_999, None), overdue(9_000, None)],
        [0, 2],
        "a job ends a command at its deadline"
    );
    assert_eq!(
        [
            overdue(9_000, Some(Duration::ZERO)),
            overdue(9_000, Some(INHERITED_WAIT_MAX))
        ],
        [0, 2]
    );
    let mut cursor = 0;
    assert!(
        commands_from(
            &machine,
            "cryo",
            &takeover,
            &mut cursor,
            |_| false,
            |_| false,
            |_| false
        )
        .is_empty()
    );
    takeover.handle_read(&name("chiller"), vec![], Timestamp::default());
    assert_eq!(executable(&machine, &takeover), [1, 3]);
    assert_eq!(
        [(); 2].map(|()| commands_from(
            &machine,
            "cryo",
            &takeover,
            &mut cursor,
            |_| false,
            |_| false,
            |_| false
        )
        .len()),
        [2, 0],
        "a cursor returns each once"
    );
    assert_eq!(
        commands_from(
            &machine,
            "cryo",
            &takeover,
            &mut 0,
            |id| id.0[0] == 1,
            |_| false,
            |_| false
        )
        .len(),
        1,
        "a command with a job is left out"
    );

    let owner = machine.ownership("cryo").owner.expect("an owner");
    open_session(&mut machine, owner);
    assert!(
        machine.hold(&path("cryo/chiller/laser")).is_some(),
        "the tag had a setpoint at the takeover, so it must have a write hold"
    );
    assert_eq!(executable(&machine, &takeover), [1]);
}

/// Gives the chiller's setpoint the safe value 0 and the stop action `halt`, and adds the action
/// `purge` and the safe action `off`. Returns the takeover of its segment, with the chiller enabled.
fn add_actions(machine: &mut Machine) -> Takeover {
    let action = |address| TagSpec {
        source: Register {
            table: Table::Coil,
            address,
        }
        .into(),
        value_type: ValueType::Bool,
        access: Access::Write,
        action: Some(Box::default()),
        ..TagSpec::default()
    };

    let mut site = site();
    let tags = &mut site.devices.get_mut("chiller").expect("the device").tags;
    tags.extend([(name("purge"), action(0)), (name("halt"), action(1))]);
    let off = TagSpec {
        action: Some(Box::new(ActionSpec {
            safe: true,
            ..ActionSpec::default()
        })),
        ..action(2)
    };
    tags.insert(name("off"), off);
    let setpoint = tags.get_mut("setpoint").expect("the tag");
    setpoint.safe = Some(Value::F64(0.0));
    setpoint.stop = Some(name("halt"));

    let origin = || RequestOrigin::new("ann", "");
    let level = FeatureLevel::NEWEST;
    let members = machine.nodes().keys().copied().collect();
    apply(
        machine,
        Operation::RaiseFeatureLevel { level, members }.into_command(origin()),
    );
    let edit = Operation::ApplySite {
        site,
        expected_version: None,
    };
    apply(machine, edit.into_command(origin()));

    let start = Timestamp::default();
    let mut takeover = Takeover::new(machine.site(), "cryo", |_| true, start, crate::Moment(0));
    takeover.handle_read(&name("chiller"), vec![], start);
    takeover
}

/// Sends a setpoint, or without a value an action. Its deadline is at 9 s.
fn send(machine: &mut Machine, number: u8, tag: &str, value: Option<f64>) {
    let id = CommandId([number; 16]);
    let tag = path(&format!("cryo/chiller/{tag}"));
    let deadline = Timestamp::from_millis(9_000);

    let operation = match value {
        Some(value) => Operation::Setpoint(SetpointRequest {
            id,
            tag,
            value: Value::F64(value),
            expected_revision: None,
            deadline,
            ramp_per_s: None,
        }),
        None => Operation::Action(ActionRequest {
            id,
            tag,
            value: None,
            deadline,
            arguments: String::new(),
            sender: ActionSender::Client,
        }),
    };
    apply(
        machine,
        operation.into_command(RequestOrigin::new("ann", "")),
    );
}

fn ready(machine: &Machine, takeover: &Takeover, is_passable: bool) -> Vec<u8> {
    commands_from(
        machine,
        "cryo",
        takeover,
        &mut 0,
        |_| false,
        |_| false,
        |_| is_passable,
    )
    .into_iter()
    .map(|(record, _)| record.id.0[0])
    .collect()
}

#[test]
fn only_the_safe_value_passes_a_long_action_and_is_never_overdue_behind_it() {
    let (mut machine, ..) = two_node_site();
    let takeover = add_actions(&mut machine);
    send(&mut machine, 1, "purge", None);
    send(&mut machine, 2, "purge", None);
    send(&mut machine, 3, "laser", Some(0.0));
    send(&mut machine, 4, "setpoint", Some(0.0));

    assert_eq!(
        ready(&machine, &takeover, false),
        [1],
        "short actions keep their order"
    );
    assert_eq!(ready(&machine, &takeover, true), [1, 4]);

    let is_overdue_after_an_hour = |number| {
        let record = machine
            .command(&CommandId([number; 16]))
            .expect("a command");
        is_overdue(&machine, record, Timestamp::from_millis(3_600_000), None)
    };
    assert_eq!([3, 4].map(is_overdue_after_an_hour), [true, false]);

    send(&mut machine, 5, "setpoint", Some(7.0));
    assert_eq!(ready(&machine, &takeover, true), [1]);
}

#[test]
fn ramp_that_is_paused_before_its_first_step_holds_back_no_action() {
    let (mut machine, ..) = two_node_site();
    let takeover = add_actions(&mut machine);
    let origin = || RequestOrigin::new("ann", "");
    let tag = path("cryo/chiller/setpoint");

    let ramp = SetpointRequest {
        id: CommandId([1; 16]),
        tag: tag.clone(),
        value: Value::F64(7.0),
        expected_revision: None,
        deadline: Timestamp::from_millis(9_000),
        ramp_per_s: Some(1.0),
    };
    apply(
        &mut machine,
        Operation::Setpoint(ramp).into_command(origin()),
    );
    send(&mut machine, 2, "purge", None);
    assert_eq!(ready(&machine, &takeover, false), [1]);

    let op = RampOp::Pause;
    apply(
        &mut machine,
        Operation::Ramp { tag, op }.into_command(origin()),
    );
    assert_eq!(ready(&machine, &takeover, false), [1, 2]);
}

const RESTORE: CommandId = CommandId([1; 16]);

/// Starts a restore of one setpoint, and returns the id of its command.
fn start_restore(machine: &mut Machine) -> CommandId {
    let row = RestoreRow {
        tag: path("cryo/chiller/setpoint"),
        value: Value::F64(7.0),
        unit: String::new(),
        wait: true,
        before: None,
        revision: Revision(0),
    };
    let restore = RestoreRequest {
        id: RESTORE,
        preset: name("cold"),
        undoes: None,
        deadline: Timestamp::from_millis(9_000),
        rows: vec![row],
        equal_rows: vec![],
    };

    let setpoint = restore.command_id(0);
    let origin = RequestOrigin::new("ann", "");
    apply(
        machine,
        Operation::StartRestore(restore).into_command(origin),
    );
    setpoint
}

fn pause_restore(machine: &mut Machine) {
    let pause = OutageCheck {
        work: Work::Restore(RESTORE),
        index: OutageCheck::REQUEST,
        problem: "the chiller has restarted".into(),
    };
    apply(machine, LogCommand::ReportOutageCheck(pause));
    assert!(machine.is_paused_by_outage(&Work::Restore(RESTORE)));
}

fn ended_by(machine: &Machine, command: &CommandId) -> Option<TagPath> {
    safe_action_behind_waiting_work(machine, machine.command(command).expect("a command"))
}

#[test]
fn only_a_safe_action_ends_the_setpoint_of_a_paused_restore() {
    for (action, expected) in [("off", Some(path("cryo/chiller/off"))), ("purge", None)] {
        let (mut machine, ..) = two_node_site();
        let takeover = add_actions(&mut machine);
        let setpoint = start_restore(&mut machine);

        send(&mut machine, 2, action, None);
        assert_eq!(ready(&machine, &takeover, false), [setpoint.0[0]]);
        assert_eq!(ended_by(&machine, &setpoint), None);

        pause_restore(&mut machine);
        assert_eq!(ended_by(&machine, &setpoint), expected);
    }
}

#[test]
fn unsent_command_ends_only_for_the_safe_action_of_another_sender() {
    let (mut machine, ..) = two_node_site();
    add_actions(&mut machine);
    let setpoint = start_restore(&mut machine);
    send(&mut machine, 2, "purge", None);
    send(&mut machine, 3, "off", None);

    let ended_by = |command: CommandId| {
        let record = machine.command(&command).expect("a command");
        safe_action_behind_unsent_command(&machine, record)
    };
    assert_eq!(ended_by(setpoint), Some(path("cryo/chiller/off")));
    assert_eq!(ended_by(CommandId([2; 16])), None);
}

#[test]
fn safe_value_waits_for_an_earlier_stop() {
    let (mut machine, ..) = two_node_site();
    let takeover = add_actions(&mut machine);
    send(&mut machine, 1, "halt", None);
    send(&mut machine, 2, "setpoint", Some(0.0));

    assert_eq!(ready(&machine, &takeover, true), [1]);
}
