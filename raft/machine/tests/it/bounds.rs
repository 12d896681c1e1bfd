//! Tests each bound on the stored state from both sides: the largest accepted size, and one more.

use labkeeper_machine::commands::control_lock::CONTROL_DURATION_MAX;
use labkeeper_machine::dedup::DEDUP_ENTRIES_MAX;
use labkeeper_machine::notifications::OUTBOX_MAX;
use labkeeper_machine::text::{
    ACTOR_LEN_MAX, DETAIL_LEN_MAX, MESSAGE_LEN_MAX, REASON_LEN_MAX, VALUE_LEN_MAX,
};
use labkeeper_machine::{
    CommandReport, ControlOp, EntryStamp, FeatureLevel, LogCommand, Machine, NODES_MAX, NodeInfo,
    Operation, ReconcileOutcome, Rejection, Reply, RequestOrigin, SetpointRequest, TAKEOVERS_MAX,
};
use labkeeper_model::site::{
    Access, DeviceSpec, Register, RouteSpec, SegmentSpec, SiteSpec, Table, TagSpec, Takeover,
    ValueType,
};
use labkeeper_model::{
    CommandId, CommandState, Epoch, ErrorCode, LeaseTerms, Name, NodeId, Revision, Scope,
    SessionId, TagPath, Timestamp, Value,
};
use std::sync::Arc;

struct Lab {
    machine: Machine,
    index: u64,
}

impl Lab {
    /// Creates a site with one node and one device. The device has a text tag of eight bytes and a
    /// floating-point tag.
    fn new() -> Self {
        let mut lab = Self {
            machine: Machine::new(),
            index: 0,
        };
        lab.apply(LogCommand::InitializeSite {
            level: FeatureLevel::One,
            site_id: [1; 16],
            node: node("a"),
        })
        .expect("initialized");
        lab.apply(
            Operation::ApplySite {
                site: site(),
                expected_version: None,
            }
            .into_command(RequestOrigin::new("ann", "")),
        )
        .expect("applied");
        lab
    }

    fn apply(&mut self, command: LogCommand) -> Result<Reply, Rejection> {
        self.index += 1;
        self.machine
            .apply(
                EntryStamp {
                    index: self.index,
                    time: Timestamp::from_millis(1_000_000),
                    term: 1,
                },
                command,
            )
            .reply
    }

    /// Opens a new session for the node, as after a restart.
    fn open_session(&mut self) {
        let after = self
            .machine
            .session(NodeId(1))
            .map_or(SessionId(0), |session| session.id);
        self.apply(LogCommand::OpenSession {
            node: NodeId(1),
            after,
            terms: LeaseTerms::default(),
        })
        .expect("opened");
    }

    fn set(&mut self, request: SetpointRequest) -> Result<Reply, ErrorCode> {
        self.set_by(request, RequestOrigin::new("ann", ""))
    }

    fn set_by(
        &mut self,
        request: SetpointRequest,
        origin: RequestOrigin,
    ) -> Result<Reply, ErrorCode> {
        self.apply(Operation::Setpoint(request).into_command(origin))
            .map_err(|rejection| rejection.code)
    }
}

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn node(text: &str) -> NodeInfo {
    NodeInfo {
        name: name(text),
        instance: instance(text),
        grpc: "host:1".into(),
        http: "http://host:2".into(),
        reach: vec!["*".into()],
        driver_digests: [].into(),
    }
}

fn instance(text: &str) -> [u8; 16] {
    let mut instance = [0; 16];
    instance
        .iter_mut()
        .zip(text.bytes())
        .for_each(|(byte, letter)| *byte = letter);
    instance
}

fn tag(value_type: ValueType, address: u16) -> TagSpec {
    TagSpec {
        source: Register {
            table: Table::Holding,
            address,
        }
        .into(),
        value_type,
        access: Access::ReadWrite,
        takeover: Takeover::Adopt,
        ..TagSpec::default()
    }
}

fn site() -> SiteSpec {
    let device = DeviceSpec {
        segment: name("cryo"),
        address: "10.1.0.40:502".into(),
        tags: [
            (name("label"), tag(ValueType::Text(8), 0)),
            (name("setpoint"), tag(ValueType::F64, 10)),
        ]
        .into(),
        ..DeviceSpec::default()
    };
    SiteSpec {
        name: "lab".into(),
        failback: Some(SiteSpec::FAILBACK_DEFAULT),
        segments: [(name("cryo"), SegmentSpec::default())].into(),
        devices: [(name("chiller-1"), device)].into(),
        ..SiteSpec::default()
    }
}

fn request(number: u8, path: &str, value: Value) -> SetpointRequest {
    SetpointRequest {
        id: CommandId([number; 16]),
        tag: TagPath::parse(path).expect("a path"),
        value,
        expected_revision: None,
        deadline: Timestamp::from_millis(1_010_000),
        ramp_per_s: None,
    }
}

const SETPOINT: &str = "cryo/chiller-1/setpoint";

#[test]
fn request_with_oversized_text_is_refused_and_not_stored() {
    let mut lab = Lab::new();
    let origin_with_lengths =
        |actor: usize, reason: usize| RequestOrigin::new("a".repeat(actor), "r".repeat(reason));
    assert_eq!(
        lab.set_by(
            request(1, SETPOINT, Value::F64(1.0)),
            origin_with_lengths(ACTOR_LEN_MAX + 1, 0)
        ),
        Err(ErrorCode::BadRequest)
    );
    assert_eq!(
        lab.set_by(
            request(1, SETPOINT, Value::F64(1.0)),
            origin_with_lengths(0, REASON_LEN_MAX + 1)
        ),
        Err(ErrorCode::BadRequest)
    );
    let text = |len: usize| request(1, "cryo/chiller-1/label", Value::Text("v".repeat(len)));
    assert_eq!(lab.set(text(VALUE_LEN_MAX + 1)), Err(ErrorCode::BadRequest));
    assert_eq!(lab.machine.command(&CommandId([1; 16])), None);
    assert!(
        lab.set_by(
            request(1, SETPOINT, Value::F64(1.0)),
            origin_with_lengths(ACTOR_LEN_MAX, REASON_LEN_MAX)
        )
        .is_ok()
    );

    let longest_value = SetpointRequest {
        id: CommandId([2; 16]),
        ..text(VALUE_LEN_MAX)
    };
    let Ok(Reply::Command(record)) = lab.set(longest_value) else {
        panic!("the command must be stored")
    };
    assert_eq!(record.state(), CommandState::Rejected);
    assert!(record.error.as_ref().is_some_and(
        |(code, message)| *code == ErrorCode::OutOfRange && message.len() <= MESSAGE_LEN_MAX
    ));
}

#[test]
fn outbox_overflow_drops_notifications_and_raises_an_alarm() {
    let mut lab = Lab::new();
    let route = RouteSpec {
        webhook: Some("http://pager.lab/".into()),
        ..RouteSpec::default()
    };
    let site = SiteSpec {
        routes: [(name("ops"), route)].into(),
        ..site()
    };
    lab.apply(
        Operation::ApplySite {
            site,
            expected_version: None,
        }
        .into_command(RequestOrigin::new("ann", "")),
    )
    .expect("applied");
    let test_route = |actor: usize| {
        let actor = "a".repeat(actor);
        let reason = String::new();
        Operation::TestRoute { route: name("ops") }.into_command(RequestOrigin::new(actor, reason))
    };
    assert!(
        lab.apply(test_route(ACTOR_LEN_MAX + 1))
            .is_err_and(|rejection| rejection.code == ErrorCode::BadRequest)
    );
    let has_alarm = |lab: &Lab| {
        lab.machine
            .alarm_records()
            .any(|(id, _)| id.as_str() == "system/notify-failed/ops")
    };
    (0..OUTBOX_MAX).for_each(|_| drop(lab.apply(test_route(ACTOR_LEN_MAX)).expect("queued")));
    assert_eq!(
        (lab.machine.pending_notifications().count(), has_alarm(&lab)),
        (OUTBOX_MAX, false)
    );
    lab.apply(test_route(0)).expect("queued");
    // The alarm creates a notification on the same route, which evicts a second one.
    assert_eq!(
        (lab.machine.pending_notifications().count(), has_alarm(&lab)),
        (OUTBOX_MAX, true)
    );
    let stats = lab
        .machine
        .route_stats()
        .next()
        .map(|(_, stats)| stats)
        .expect("a route");
    assert_eq!(
        (stats.given_up, lab.machine.given_up_notifications().count()),
        (2, 2)
    );
    assert!(lab.machine.violations().is_empty());
}

#[test]
fn dedup_table_evicts_the_oldest_request_first() {
    let mut lab = Lab::new();
    let take = |n: usize, client: &str| {
        let scope = Scope::parse("device/chiller-1").expect("a scope");
        let actor = "ann".to_owned();
        let client = client.to_owned();
        let op = Operation::Control(
            scope,
            ControlOp::Take {
                duration: CONTROL_DURATION_MAX,
            },
        )
        .into_command(RequestOrigin::new(actor, "").with_client(client));
        op.with_request_id(CommandId((n as u128).to_be_bytes()))
    };
    (0..=DEDUP_ENTRIES_MAX).for_each(|n| drop(lab.apply(take(n, "desk")).expect("taken")));
    assert_eq!(lab.machine.dedup_table().len(), DEDUP_ENTRIES_MAX);
    let reused = |reply: Result<Reply, Rejection>| {
        reply.is_err_and(|rejection| rejection.code == ErrorCode::CommandIdReused)
    };
    assert!(
        reused(lab.apply(take(1, "bench"))),
        "the second request id is still stored with its operation"
    );
    assert!(
        lab.apply(take(0, "bench")).is_ok(),
        "the first request id was evicted and can be reused"
    );
    assert!(lab.machine.violations().is_empty());
}

#[test]
fn actor_and_reason_of_site_change_and_node_removal_are_bounded() {
    let mut lab = Lab::new();
    let change = |actor: usize, reason: usize| {
        Operation::ApplySite {
            site: SiteSpec::default(),
            expected_version: None,
        }
        .into_command(RequestOrigin::new("a".repeat(actor), "r".repeat(reason)))
    };
    assert!(
        lab.apply(change(ACTOR_LEN_MAX + 1, 0))
            .is_err_and(|rejection| rejection.code == ErrorCode::BadRequest)
    );
    assert!(
        lab.apply(change(0, REASON_LEN_MAX + 1))
            .is_err_and(|rejection| rejection.code == ErrorCode::BadRequest)
    );
    assert_eq!(lab.machine.site_version(), 1);
    assert_eq!(
        lab.apply(change(ACTOR_LEN_MAX, REASON_LEN_MAX)),
        Ok(Reply::SiteVersion(2))
    );
    let removal = Operation::RemoveNode { id: NodeId(1) }
        .into_command(RequestOrigin::new("a".repeat(ACTOR_LEN_MAX + 1), ""));
    assert!(
        lab.apply(removal)
            .is_err_and(|rejection| rejection.code == ErrorCode::BadRequest)
    );
}

#[test]
fn long_error_message_in_a_report_is_truncated() {
    let mut lab = Lab::new();
    lab.set(request(1, SETPOINT, Value::F64(1.0)))
        .expect("committed");
    let report = CommandReport {
        id: CommandId([1; 16]),
        epoch: Epoch(1),
        state: CommandState::Failed,
        time: Timestamp::from_millis(1_000_001),
        error: Some((
            ErrorCode::DeviceRefused,
            "\u{1f9ca}".repeat(MESSAGE_LEN_MAX).into(),
        )),
        probe_before: None,
        output: String::new(),
        assignments: vec![],
    };
    assert_eq!(
        lab.apply(LogCommand::ReportCommands {
            node: NodeId(1),
            reports: vec![report]
        }),
        Ok(Reply::Reported { refused: 0 })
    );
    let record = lab
        .machine
        .command(&CommandId([1; 16]))
        .expect("the command is stored");
    assert!(record.error.as_ref().is_some_and(
        |(_, message)| message.len() <= MESSAGE_LEN_MAX && message.ends_with("\u{1f9ca}...")
    ));
}

#[test]
fn audit_detail_of_a_large_site_change_is_truncated() {
    let mut lab = Lab::new();
    let mut large = site();
    let description = "d".repeat(DETAIL_LEN_MAX);
    large
        .devices
        .values_mut()
        .for_each(|device| device.description = description.clone());
    large
        .segments
        .extend((0..30).map(|n| (name(&format!("hall-{n}")), SegmentSpec::default())));
    lab.apply(
        Operation::ApplySite {
            site: large.clone(),
            expected_version: None,
        }
        .into_command(RequestOrigin::new("ann", "")),
    )
    .expect("applied");
    assert!(
        lab.machine
            .audit()
            .all(|entry| entry.detail.len() <= DETAIL_LEN_MAX)
    );
    let entry = lab
        .machine
        .audit()
        .rfind(|entry| entry.action == "site")
        .expect("an entry");
    assert!(
        entry.detail.contains("+ segments.hall-0\n") && entry.detail.ends_with("and 11 more"),
        "{}",
        entry.detail
    );

    let mut long = large;
    long.devices
        .values_mut()
        .for_each(|device| device.description = "e".repeat(2_000));
    lab.apply(
        Operation::ApplySite {
            site: long,
            expected_version: None,
        }
        .into_command(RequestOrigin::new("ann", "")),
    )
    .expect("applied");
    let entry = lab.machine.audit().next_back().expect("an entry");
    assert!(
        entry.detail.len() <= DETAIL_LEN_MAX && entry.detail.ends_with("ddd..."),
        "{}",
        entry.detail
    );
}

#[test]
fn node_addresses_and_reach_list_are_bounded() {
    let mut lab = Lab::new();
    let invalid_nodes = [
        NodeInfo {
            grpc: "g".repeat(301),
            ..node("b")
        },
        NodeInfo {
            http: "h".repeat(301),
            ..node("b")
        },
        NodeInfo {
            reach: vec!["cryo".into(); 1_001],
            ..node("b")
        },
        NodeInfo {
            reach: vec!["r".repeat(65)],
            ..node("b")
        },
        NodeInfo {
            reach: vec![String::new()],
            ..node("b")
        },
    ];
    for node in invalid_nodes {
        for command in [
            LogCommand::AdmitNode {
                level: FeatureLevel::One,
                node: node.clone(),
            },
            LogCommand::UpdateNode {
                id: NodeId(1),
                node: NodeInfo {
                    instance: instance("a"),
                    ..node
                },
            },
        ] {
            let reply = lab.apply(command.clone());
            assert!(
                reply.is_err_and(|rejection| rejection.code == ErrorCode::BadRequest),
                "{command:?}"
            );
        }
    }
    let longest = NodeInfo {
        grpc: "g".repeat(300),
        http: "h".repeat(300),
        reach: vec!["cryo".into(); 1_000],
        ..node("b")
    };
    assert!(
        lab.apply(LogCommand::AdmitNode {
            level: FeatureLevel::One,
            node: longest
        })
        .is_ok()
    );
    assert!(
        lab.machine
            .audit()
            .all(|entry| entry.detail.len() <= DETAIL_LEN_MAX)
    );
}

#[test]
fn node_limit_is_enforced_and_removal_frees_a_slot() {
    let mut lab = Lab::new();
    for n in 1..NODES_MAX {
        assert!(
            lab.apply(LogCommand::AdmitNode {
                level: FeatureLevel::One,
                node: node(&format!("n{n}"))
            })
            .is_ok(),
            "{n}"
        );
    }
    let one_more = || LogCommand::AdmitNode {
        level: FeatureLevel::One,
        node: node("one-more"),
    };
    assert!(
        lab.apply(one_more())
            .is_err_and(|rejection| rejection.code == ErrorCode::BadRequest)
    );
    assert_eq!(lab.machine.nodes().len(), NODES_MAX);
    assert!(
        lab.apply(
            Operation::RemoveNode { id: NodeId(1) }.into_command(RequestOrigin::new("ann", ""))
        )
        .is_ok()
    );
    assert!(lab.apply(one_more()).is_ok());
}

/// Normal use would need half a million years to reach these values, but a corrupt snapshot can
/// contain them.
#[test]
fn counters_saturate_at_their_maximum() {
    let mut lab = Lab::new();
    lab.set(request(1, SETPOINT, Value::F64(1.0)))
        .expect("committed");
    let mut dump = lab.machine.dump();
    dump.ownerships
        .values_mut()
        .for_each(|ownership| ownership.epoch = Epoch::MAX);
    dump.setpoints
        .values_mut()
        .for_each(|setpoint| Arc::make_mut(setpoint).revision = Revision::MAX);
    dump.site_version = u64::MAX;
    dump.audit = vec![];
    dump.audit_next = u64::MAX;
    lab.machine = Machine::restore(dump);

    let Ok(Reply::Command(record)) = lab.set(request(2, SETPOINT, Value::F64(2.0))) else {
        panic!("committed")
    };
    assert_eq!(record.revision, Revision::MAX);
    let empty = Operation::ApplySite {
        site: SiteSpec::default(),
        expected_version: None,
    }
    .into_command(RequestOrigin::new("ann", ""));
    assert_eq!(lab.apply(empty), Ok(Reply::SiteVersion(u64::MAX)));
    let ownership = lab.machine.ownership("cryo");
    assert_eq!((ownership.owner, ownership.epoch), (None, Epoch::MAX));
    assert!(lab.machine.audit().all(|entry| entry.number == u64::MAX));
}

#[test]
fn session_with_maximum_id_can_be_opened_and_renewed() {
    let mut lab = Lab::new();
    lab.open_session();
    let mut dump = lab.machine.dump();
    dump.last_session = SessionId::MAX;
    lab.machine = Machine::restore(dump);
    let open = LogCommand::OpenSession {
        node: NodeId(1),
        after: SessionId::MAX,
        terms: LeaseTerms::default(),
    };
    assert_eq!(lab.apply(open), Ok(Reply::Session(SessionId::MAX)));
    assert_eq!(
        lab.apply(LogCommand::RenewSession {
            node: NodeId(1),
            session: SessionId::MAX,
            seq: u64::MAX
        }),
        Ok(Reply::Done)
    );
    assert_eq!(lab.machine.ownership("cryo").session, SessionId::MAX);
}

#[test]
fn texts_of_drains_holds_and_quarantines_are_bounded() {
    let mut lab = Lab::new();
    lab.open_session();
    let tag = || TagPath::parse(SETPOINT).expect("a path");
    let texts = [
        ("a".repeat(ACTOR_LEN_MAX + 1), String::new()),
        (String::new(), "r".repeat(REASON_LEN_MAX + 1)),
    ];
    for (actor, reason) in texts {
        let drain = Operation::SetDraining {
            node: NodeId(1),
            draining: true,
        }
        .into_command(RequestOrigin::new(actor.clone(), reason.clone()));
        for command in [
            drain,
            Operation::ReleaseHold {
                tag: tag(),
                adopt: None,
            }
            .into_command(RequestOrigin::new(actor, reason)),
        ] {
            assert!(
                lab.apply(command)
                    .is_err_and(|rejection| rejection.code == ErrorCode::BadRequest)
            );
        }
    }
    let epoch = lab.machine.ownership("cryo").epoch;
    let reason = Some("\u{1f9ca}".repeat(MESSAGE_LEN_MAX));
    assert_eq!(
        lab.apply(LogCommand::SetQuarantine {
            node: NodeId(1),
            device: name("chiller-1"),
            epoch,
            reason
        }),
        Ok(Reply::Done)
    );
    assert!(
        lab.machine
            .quarantined()
            .all(|(_, quarantine)| quarantine.reason.len() <= MESSAGE_LEN_MAX)
    );
    assert_eq!(lab.machine.quarantined().count(), 1);
}

#[test]
fn oversized_reading_in_a_reconcile_report_is_refused() {
    let mut lab = Lab::new();
    lab.open_session();
    let label = TagPath::parse("cryo/chiller-1/label").expect("a path");
    lab.set(request(1, label.as_str(), Value::Text("cold".into())))
        .expect("committed");
    let epoch = lab.machine.ownership("cryo").epoch;
    let mut report_reading = |len: usize| {
        let outcomes = vec![(
            label.clone(),
            ReconcileOutcome::Adopted {
                actual: Value::Text("v".repeat(len)),
            },
        )];
        lab.apply(LogCommand::ReportReconciled {
            node: NodeId(1),
            segment: "cryo".into(),
            epoch,
            outcomes,
        })
    };
    assert_eq!(
        report_reading(VALUE_LEN_MAX),
        Ok(Reply::Reported { refused: 0 })
    );
    assert_eq!(
        report_reading(VALUE_LEN_MAX + 1),
        Ok(Reply::Reported { refused: 1 })
    );
}

#[test]
fn only_the_latest_takeovers_are_kept() {
    let mut lab = Lab::new();
    for _ in 0..TAKEOVERS_MAX + 5 {
        lab.open_session();
    }
    assert_eq!(lab.machine.takeovers().count(), TAKEOVERS_MAX);
    let epochs: Vec<u64> = lab
        .machine
        .takeovers()
        .map(|record| record.epoch.0)
        .collect();
    assert_eq!(epochs.last(), Some(&lab.machine.ownership("cryo").epoch.0));
    assert!(epochs.is_sorted());
}

#[test]
fn large_reconciliation_writes_one_audit_entry() {
    let mut lab = Lab::new();
    lab.open_session();
    lab.set(request(1, SETPOINT, Value::F64(1.0)))
        .expect("committed");
    let epoch = lab.machine.ownership("cryo").epoch;
    let tag = TagPath::parse(SETPOINT).expect("a path");
    let outcomes = vec![(tag, ReconcileOutcome::Unreadable); 10_000];
    let before = lab.machine.audit().count();
    lab.apply(LogCommand::ReportReconciled {
        node: NodeId(1),
        segment: "cryo".into(),
        epoch,
        outcomes,
    })
    .expect("reported");
    assert_eq!(lab.machine.audit().count(), before + 1);
}
