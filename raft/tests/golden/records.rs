//! Golden files of log entries, commands, replies and snapshots.

use crate::file::{check, golden};
use labkeeper_machine::{
    AuditEntry, CommandReport, Cooldown, Drift, Dump, EntryStamp, FeatureLevel, Hold, HoldReason,
    LogCommand, Machine, NodeInfo, NotificationCommand, Operation, Ownership, Quarantine,
    ReachReport, ReconcileOutcome, Rejection, Reply, RequestOrigin, Session, SetpointRequest,
    TagCommand, TakeoverCause, TakeoverRecord, TakeoverReport, Vacancy, state::Setpoint,
};
use labkeeper_model::site::{
    Access, AlarmKind, AlarmSpec, DeviceSpec, DriverKind, Fencing, Guidance, Levels, Limits,
    OnLeaseLoss, Priority, Problem, Register, RegisterSource, SegmentSpec, Severity, SiteSpec,
    TagSpec, Takeover, ValueType, Verify, WordOrder,
};
use labkeeper_model::{
    CommandId, CommandState, Epoch, ErrorCode, LeaseTerms, Name, NodeId, Revision, SessionId,
    TagPath, Timestamp, Value,
};
use labkeeper_raft::Identity;
use labkeeper_raft::codec::{command, log, reply, snapshot};
use labkeeper_raft::store::data_dir::DataDir;
use labkeeper_raft::store::disk::{COMMITTED, Disk, DiskOp, VOTE};
use labkeeper_raft::store::journal::JournaledDisk;
use labkeeper_raft::store::layout;
use labkeeper_raft::store::sled::SledDisk;
use labkeeper_raft::store::snapshots::{SnapshotDir, Snapshots};
use labkeeper_raft::store::writer::WriterThread;
use labkeeper_raft::types::{
    EncodedBatch, Entry, LeaderId, LogId, Member, Membership, Payload, SnapshotMeta,
    StoredMembership, Vote,
};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn path() -> TagPath {
    TagPath::parse("cryo/chiller-1/setpoint").expect("a path")
}

fn node() -> NodeInfo {
    NodeInfo {
        name: name("node-a"),
        instance: *b"instance-of-16-b",
        grpc: "10.0.0.1:7400".into(),
        http: "http://10.0.0.1:8080".into(),
        reach: vec!["cryo".into(), "*".into()],
        driver_digests: [].into(),
    }
}

fn site() -> SiteSpec {
    let alarm = AlarmSpec {
        name: name("hot"),
        kind: AlarmKind::Levels(Levels {
            hi: Some(35.5),
            ..Levels::default()
        }),
        deadband: 0.5,
        on_delay: Duration::from_secs(3),
        priority: Priority::High,
        guidance: Guidance {
            action: "open the valve".into(),
            ..Guidance::default()
        },
        ..AlarmSpec::default()
    };
    let tag = TagSpec {
        description: "outlet".into(),
        source: RegisterSource {
            word_order: WordOrder::Little,
            ..RegisterSource::at(Register::parse("holding:10").expect("a register"))
        }
        .into(),
        value_type: ValueType::F32,
        access: Access::ReadWrite,
        unit: "degC".into(),
        scale: 0.1,
        offset: -40.0,
        deadband: 0.05,
        limits: Some(Limits {
            min: 5.0,
            max: 40.0,
        }),
        verify: Some(Verify {
            readback: name("setpoint"),
            tolerance: 0.2,
            relative: 0.0,
            timeout: Duration::from_secs(30),
        }),
        takeover: Takeover::Reassert,
        safe: None,
        dangerous: false,
        alarms: vec![alarm],
        ..TagSpec::default()
    };
    let device = DeviceSpec {
        segment: name("cryo"),
        description: "chiller".into(),
        driver: DriverKind::ModbusTcp,
        address: "10.1.0.40:502".into(),
        unit_id: 7,
        poll: Duration::from_millis(250),
        timeout: Duration::from_millis(900),
        fencing: Fencing::LeaseOnly,
        watchdog: None,
        on_lease_loss: OnLeaseLoss::Hold,
        simulate: Some("chiller".into()),
        tags: [(name("setpoint"), tag)].into(),
        ..DeviceSpec::default()
    };
    let segment = SegmentSpec {
        description: "basement".into(),
        home: Some(name("node-a")),
    };
    SiteSpec {
        name: "Low temperature lab".into(),
        failback: Some(SiteSpec::FAILBACK_DEFAULT),
        segments: BTreeMap::from([(name("cryo"), segment)]),
        devices: BTreeMap::from([(name("chiller-1"), device)]),
        ..SiteSpec::default()
    }
}

fn version_0_1_commands() -> [(&'static str, LogCommand); 8] {
    let submit = Operation::Setpoint(SetpointRequest {
        id: CommandId(*b"command-of-16-by"),
        tag: path(),
        value: Value::F64(-12.25),
        expected_revision: Some(Revision(3)),
        deadline: Timestamp(1_800_000_000_000_000_000),
        ramp_per_s: None,
    })
    .into_command(RequestOrigin::new("ann", "warm up"));
    let report = CommandReport {
        id: CommandId(*b"command-of-16-by"),
        epoch: Epoch(5),
        state: CommandState::Failed,
        time: Timestamp(1_800_000_000_000_000_001),
        error: Some((ErrorCode::WriteFailed, "exception 2".into())),
        probe_before: None,
        output: String::new(),
        assignments: vec![],
    };
    [
        (
            "command-found-site.v1",
            LogCommand::InitializeSite {
                level: FeatureLevel::One,
                site_id: *b"site-of-16-bytes",
                node: node(),
            },
        ),
        (
            "command-admit-node.v1",
            LogCommand::AdmitNode {
                level: FeatureLevel::One,
                node: node(),
            },
        ),
        (
            "command-update-node.v1",
            LogCommand::UpdateNode {
                id: NodeId(17),
                node: node(),
            },
        ),
        (
            "command-remove-node.v1",
            Operation::RemoveNode { id: NodeId(17) }.into_command(RequestOrigin::new("ann", "")),
        ),
        (
            "command-apply-site.v1",
            Operation::ApplySite {
                site: site(),
                expected_version: Some(2),
            }
            .into_command(RequestOrigin::new("ann", "why")),
        ),
        ("command-submit-setpoint.v1", submit),
        (
            "command-report-commands.v1",
            LogCommand::ReportCommands {
                node: NodeId(17),
                reports: vec![report],
            },
        ),
        ("command-expire-commands.v1", LogCommand::ExpireCommands),
    ]
}

fn terms() -> LeaseTerms {
    let ms = Duration::from_millis;
    LeaseTerms {
        renew: ms(300),
        lease: ms(1_500),
        guard: ms(400),
        drift_ppm: 10_000,
    }
}

/// Returns the commands about sessions and segment ownership.
fn ownership_commands() -> [(&'static str, LogCommand); 12] {
    let terms = terms();
    let outcomes = [
        ReconcileOutcome::Matches,
        ReconcileOutcome::Adopted {
            actual: Value::F64(-12.5),
        },
        ReconcileOutcome::Reasserted {
            actual: Value::I64(3),
        },
        ReconcileOutcome::DrivenSafe {
            actual: Value::U64(4),
        },
        ReconcileOutcome::Held {
            actual: Value::Bool(true),
        },
        ReconcileOutcome::Unreadable,
    ];
    let segment = "cryo".to_owned();
    let at = |nanos: i64| Timestamp(1_800_000_000_000_000_000 + nanos);
    [
        (
            "command-open-session.v1",
            LogCommand::OpenSession {
                node: NodeId(17),
                after: SessionId(4),
                terms,
            },
        ),
        (
            "command-renew-session.v1",
            LogCommand::RenewSession {
                node: NodeId(17),
                session: SessionId(5),
                seq: 6,
            },
        ),
        (
            "command-expire-session.v1",
            LogCommand::ExpireSession {
                node: NodeId(17),
                session: SessionId(5),
                seq: 6,
            },
        ),
        (
            "command-end-session.v1",
            LogCommand::EndSession {
                node: NodeId(17),
                session: SessionId(5),
            },
        ),
        (
            "command-release-segment.v1",
            LogCommand::ReleaseSegment {
                node: NodeId(17),
                session: SessionId(5),
                segment: segment.clone(),
                epoch: Epoch(7),
            },
        ),
        (
            "command-set-draining.v1",
            Operation::SetDraining {
                node: NodeId(17),
                draining: true,
            }
            .into_command(RequestOrigin::new("ann", "why")),
        ),
        ("command-place-segments.v1", LogCommand::PlaceSegments),
        (
            "command-report-reach.v1",
            LogCommand::ReportReach {
                node: NodeId(17),
                session: SessionId(5),
                segment: segment.clone(),
                epoch: Some(Epoch(7)),
                reached: 1,
                total: 4,
            },
        ),
        (
            "command-report-takeover.v1",
            LogCommand::ReportTakeover {
                node: NodeId(17),
                segment: segment.clone(),
                epoch: Epoch(7),
                connected: at(1),
                read: at(2),
                enabled: at(3),
                devices_reached: 3,
                devices: 4,
            },
        ),
        (
            "command-report-reconciled.v1",
            LogCommand::ReportReconciled {
                node: NodeId(17),
                segment,
                epoch: Epoch(7),
                outcomes: outcomes.map(|outcome| (path(), outcome)).into(),
            },
        ),
        (
            "command-release-hold.v1",
            Operation::ReleaseHold {
                tag: path(),
                adopt: None,
            }
            .into_command(RequestOrigin::new("ann", "why")),
        ),
        (
            "command-set-quarantine.v1",
            LogCommand::SetQuarantine {
                node: NodeId(17),
                device: name("chiller-1"),
                epoch: Epoch(7),
                reason: Some("five crashes in a minute".into()),
            },
        ),
    ]
}

fn notification_commands() -> [(&'static str, LogCommand); 3] {
    let failed = NotificationCommand::Failed {
        number: 4,
        attempt: 2,
        error: "the server answered 503".into(),
    };
    let test = Operation::TestRoute { route: name("ops") }
        .into_command(RequestOrigin::new("ann", "commissioning"));
    [
        (
            "command-notices-sent.v1",
            LogCommand::Notification(NotificationCommand::Sent {
                numbers: vec![3, u64::MAX],
            }),
        ),
        ("command-notice-failed.v1", LogCommand::Notification(failed)),
        ("command-notice-test.v1", test),
    ]
}

fn record() -> TagCommand {
    TagCommand {
        id: CommandId(*b"command-of-16-by"),
        tag: path(),
        requested: Value::I64(-12),
        accepted: Some(Value::F64(-12.0)),
        revision: Revision(4),
        expected_revision: Some(Revision(3)),
        deadline: Timestamp(1_800_000_000_000_000_000),
        actor: "ann".into(),
        reason: "warm up".into(),
        log_index: 1_234,
        steps: vec![
            (CommandState::Committed, Timestamp(7)),
            (CommandState::Failed, Timestamp(8)),
        ],
        error: Some((ErrorCode::WriteFailed, "exception 2".into())),
        owner: Some(NodeId(17)),
        kind: labkeeper_machine::CommandKind::Setpoint,
        ramp_per_s: None,
        probe_before: None,
        dispatched_epoch: None,
        call: labkeeper_machine::ActionCall::default(),
    }
}

fn id(index: u64) -> LogId {
    LogId {
        leader_id: LeaderId {
            term: 3,
            node_id: NodeId(17),
        },
        index,
    }
}

fn membership() -> Membership {
    let nodes: BTreeMap<NodeId, Member> = [1, 17, 30]
        .into_iter()
        .map(|n| {
            (
                NodeId(n),
                Member {
                    grpc: format!("10.0.0.{n}:7400").into(),
                },
            )
        })
        .collect();
    Membership::new(
        vec![
            BTreeSet::from([NodeId(1)]),
            BTreeSet::from([NodeId(1), NodeId(17)]),
        ],
        nodes,
    )
    .expect("valid")
}

/// Returns a state as version 0.1 stored it.
fn version_0_1_state() -> Dump {
    let setpoint = Setpoint {
        value: Value::F64(-12.0),
        revision: Revision(4),
        command_id: CommandId(*b"command-of-16-by"),
        actor: "ann".into(),
        reason: "warm up".into(),
        state: CommandState::Failed,
        time: None,
    };
    let audit = AuditEntry {
        number: 1,
        log_index: 1_234,
        time: Timestamp(7),
        actor: "ann".into(),
        action: "setpoint".into(),
        target: path().to_string(),
        detail: "-> -12 degC".into(),
        reason: "warm up".into(),
        command_id: Some(CommandId(*b"command-of-16-by")),
        refused: Some(ErrorCode::OutOfLimits),
        before: String::new(),
        after: String::new(),
        auth_method: String::new(),
        from: String::new(),
        hash: None,
    };
    Dump {
        applied: 1_234,
        time: Timestamp(9),
        site_id: Some(*b"site-of-16-bytes"),
        site: Arc::new(site()),
        site_version: 2,
        nodes: BTreeMap::from([(NodeId(1), node())]),
        ownerships: BTreeMap::from([(
            "cryo".into(),
            Ownership {
                owner: Some(NodeId(1)),
                epoch: Epoch(5),
                ..Ownership::default()
            },
        )]),
        setpoints: BTreeMap::from([(path(), Arc::new(setpoint))]),
        commands: vec![Arc::new(record()).into()],
        audit: vec![Arc::new(audit)],
        audit_next: 2,
        ..Dump::default()
    }
}

/// Returns a state that also has sessions, takeovers, reach reports, write holds, drifts and
/// quarantines.
fn state() -> Dump {
    let terms = terms();
    let alive = Session {
        id: SessionId(8),
        seq: 9,
        alive: true,
        opened: Timestamp(2),
        renewed: Timestamp(3),
        lapse: Duration::ZERO,
        ended: None,
        terms,
    };
    let ended = Session {
        id: SessionId(5),
        alive: false,
        ended: Some(Timestamp(4)),
        ..alive
    };
    let vacancy = Vacancy {
        from: NodeId(17),
        cause: TakeoverCause::SessionExpired,
        last_renewal: Timestamp(3),
        since: Timestamp(4),
    };
    let owned = Ownership {
        owner: Some(NodeId(1)),
        session: SessionId(8),
        epoch: Epoch(5),
        since: Timestamp(5),
        successor: Some(NodeId(17)),
        vacancy: None,
    };
    let vacant = Ownership {
        epoch: Epoch(6),
        since: Timestamp(4),
        vacancy: Some(vacancy),
        ..Ownership::default()
    };
    let takeover = TakeoverRecord {
        segment: "cryo".into(),
        from: Some(NodeId(17)),
        to: NodeId(1),
        epoch: Epoch(5),
        cause: TakeoverCause::SessionExpired,
        last_renewal: Some(Timestamp(3)),
        ended: Some(Timestamp(4)),
        assigned: Timestamp(5),
        log_index: 1_200,
        report: Some(TakeoverReport {
            connected: Timestamp(6),
            read: Timestamp(7),
            enabled: Timestamp(8),
            devices_reached: 3,
            devices: 4,
        }),
        gained_control: None,
    };
    let first_takeover = TakeoverRecord {
        from: None,
        cause: TakeoverCause::FirstOwner,
        last_renewal: None,
        ended: None,
        report: None,
        ..takeover.clone()
    };
    let report = ReachReport {
        reached: 1,
        total: 4,
        at: Timestamp(8),
        since: Timestamp(7),
    };
    let hold = Hold {
        reason: HoldReason::Dangerous,
        epoch: Epoch(5),
        since: Timestamp(5),
        actual: Some(Value::F64(-12.5)),
    };
    let drift = Drift {
        outcome: ReconcileOutcome::Adopted {
            actual: Value::F64(-12.5),
        },
        epoch: Epoch(5),
        since: Timestamp(5),
    };
    let quarantine = Quarantine {
        node: NodeId(1),
        epoch: Epoch(5),
        since: Timestamp(8),
        reason: "five crashes".into(),
        segment: name("cryo"),
    };
    Dump {
        ownerships: BTreeMap::from([("cryo".into(), owned), ("hall".into(), vacant)]),
        sessions: BTreeMap::from([(NodeId(1), alive), (NodeId(17), ended)]),
        last_session: SessionId(8),
        draining: BTreeSet::from([NodeId(1)]),
        reach_reports: BTreeMap::from([("cryo".into(), BTreeMap::from([(NodeId(1), report)]))]),
        cooldowns: BTreeMap::from([(
            "cryo".into(),
            Cooldown {
                moved: Timestamp(5),
                duration: Duration::from_secs(10),
            },
        )]),
        takeovers: vec![Arc::new(first_takeover), Arc::new(takeover)],
        holds: BTreeMap::from([(path(), hold)]),
        drifts: BTreeMap::from([(path(), drift)]),
        quarantined: BTreeMap::from([(name("chiller-1"), quarantine)]),
        ..version_0_1_state()
    }
}

#[test]
fn commands_and_batches_match_golden_bytes() {
    for (file, value) in version_0_1_commands()
        .into_iter()
        .chain(ownership_commands())
        .chain(notification_commands())
    {
        check(
            file,
            &value,
            |c| command::encode(c).into(),
            |bytes| command::decode(&bytes).expect(file),
        );
    }
    let batch = (
        Timestamp(1_800_000_000_000_000_000),
        version_0_1_commands()
            .map(|(_, c)| command::encode(&c))
            .to_vec(),
    );
    let encode = |(time, commands): &(Timestamp, Vec<bytes::Bytes>)| {
        command::encode_batch(*time, commands.clone()).into()
    };
    check("batch.v1", &batch, encode, |bytes| {
        command::decode_batch(bytes.into()).expect("a batch")
    });
}

#[test]
fn replies_match_golden_bytes() {
    let problem = Problem {
        severity: Severity::Error,
        path: vec!["devices".into()],
        message: "wrong".into(),
        remedy: "right".into(),
    };
    let rejection = Rejection {
        code: ErrorCode::SiteInvalid,
        message: "refused".into(),
        problems: vec![problem],
    };
    let replies = [
        ("reply-done.v1", Ok(Reply::Done)),
        ("reply-node.v1", Ok(Reply::Node(NodeId(17)))),
        ("reply-site-version.v1", Ok(Reply::SiteVersion(2))),
        ("reply-command.v1", Ok(Reply::Command(Arc::new(record())))),
        ("reply-reported.v1", Ok(Reply::Reported { refused: 3 })),
        ("reply-session.v1", Ok(Reply::Session(SessionId(5)))),
        ("reply-expired.v1", Ok(Reply::Expired { ended: true })),
        ("reply-not-expired.v1", Ok(Reply::Expired { ended: false })),
        ("reply-rejected.v1", Err(rejection)),
    ];
    for (file, value) in replies {
        check(
            file,
            &value,
            |r| reply::encode(r).into(),
            |bytes| reply::decode(&bytes).expect(file),
        );
    }
}

#[test]
fn log_records_match_golden_bytes() {
    let payloads = [
        ("entry-blank.v1", Payload::Blank),
        (
            "entry-batch.v1",
            Payload::Normal(EncodedBatch(command::encode_batch(
                Timestamp(5),
                vec![command::encode(&LogCommand::ExpireCommands)],
            ))),
        ),
        ("entry-membership.v1", Payload::Membership(membership())),
    ];
    for (file, payload) in payloads {
        let entry = Entry {
            log_id: id(1_234),
            payload,
        };
        check(file, &entry, log::encode_entry, |bytes| {
            log::decode_entry(bytes.into()).expect(file)
        });
    }
    check(
        "vote.v1",
        &Vote::new_committed(3, NodeId(17)),
        log::encode_vote,
        |bytes| log::decode_vote(&bytes).expect("a vote"),
    );
    check("log-id.v1", &id(1_234), log::encode_log_id, |bytes| {
        log::decode_log_id(&bytes).expect("an id")
    });
    let meta = SnapshotMeta {
        last_log_id: Some(id(1_234)),
        last_membership: StoredMembership::new(Some(id(9)), membership()),
    };
    check("snapshot-meta.v1", &meta, log::encode_meta, |bytes| {
        log::decode_meta(&bytes).expect("snapshot metadata")
    });
}

#[test]
fn snapshot_round_trips() {
    let decoded = snapshot::decode(&snapshot::encode(&state())).expect("a state");
    assert_eq!(decoded, state());
}

#[test]
fn format_2_snapshot_decodes_to_the_same_state() {
    let dump = snapshot::decode(&golden("snapshot.v2", || {
        panic!("this version cannot write format 2")
    }))
    .expect("a state");
    assert_eq!(dump, state());
}

/// A node that starts from a version 0.1 snapshot keeps all of its state. It owns nothing until it
/// opens a session, and epochs keep growing.
#[test]
fn version_0_1_snapshot_is_restored() {
    let dump = snapshot::decode(&golden("snapshot.v1", || {
        panic!("only version 0.1 can write this file")
    }))
    .expect("a state");
    assert_eq!(dump, version_0_1_state());
    let mut machine = Machine::restore(dump);
    assert!(machine.violation_log().is_empty());
    assert_eq!(machine.ownership("cryo").owner, None);
    assert_eq!(
        machine.setpoint(&path()).map(|setpoint| setpoint.revision),
        Some(Revision(4))
    );
    let at = EntryStamp {
        index: 1_235,
        time: Timestamp(10),
        term: 1,
    };
    let opened = machine.apply(
        at,
        LogCommand::OpenSession {
            node: NodeId(1),
            after: SessionId(0),
            terms: LeaseTerms::default(),
        },
    );
    assert_eq!(opened.reply, Ok(Reply::Session(SessionId(1))));
    let ownership = machine.ownership("cryo");
    assert_eq!(
        (ownership.owner, ownership.session),
        (Some(NodeId(1)), SessionId(1))
    );
    assert!(ownership.epoch > Epoch(5), "{ownership:?}");
}

#[test]
fn log_keys_and_values_match_golden_bytes() {
    let concatenate = |pairs: Vec<layout::Pair>| -> Vec<u8> {
        pairs
            .into_iter()
            .flat_map(|(key, value)| [key, value].concat())
            .collect()
    };
    let entry = concatenate(layout::entry_pairs(
        1_234,
        b"the bytes of an entry",
        layout::PART_BYTES_MAX,
    ));
    assert_eq!(golden("log-entry-pair.v1", || entry.clone()), entry);
    let mark = concatenate(vec![layout::mark_pair(VOTE, b"the bytes of a vote")]);
    assert_eq!(golden("log-mark-pair.v1", || mark.clone()), mark);
}

/// Checks a log file of format 2 that contains entries, a truncation, a replacement entry and the
/// committed mark.
#[test]
fn journal_file_matches_golden_bytes() {
    const FILE: &str = "00000000000000000001.log";
    let open = |dir: &Path| {
        JournaledDisk::open_with_id(
            SledDisk::open(&dir.join("log")).expect("a database"),
            &dir.join("entries"),
            17,
        )
    };
    let entries = |dir: &Path| {
        let disk = open(dir).expect("intact");
        (
            disk.entries(0, 9).expect("intact"),
            disk.mark(COMMITTED).expect("intact"),
        )
    };
    let rounds = [
        vec![
            DiskOp::Append(1, "one".into()),
            DiskOp::Append(2, "two".into()),
        ],
        vec![
            DiskOp::Truncate(2),
            DiskOp::Mark(COMMITTED, b"1".to_vec()),
            DiskOp::Append(2, "another".into()),
        ],
    ];
    let dir = tempfile::tempdir().expect("a directory");
    let disk = open(dir.path()).expect("a new log");
    rounds
        .into_iter()
        .for_each(|ops| disk.commit(ops).expect("free disk space"));
    drop(disk);
    let file = dir.path().join("entries").join(FILE);
    let mut written = std::fs::read(&file).expect("a file");
    written.truncate(
        written
            .iter()
            .rposition(|byte| *byte != 0)
            .map_or(0, |last| last + 1),
    );
    let golden = golden("journal.v1", || written.clone());
    assert_eq!(golden, written);
    std::fs::write(&file, golden).expect("free disk space");
    let expected = vec![(1, "one".into()), (2, "another".into())];
    assert_eq!(entries(dir.path()), (expected, Some("1".into())));
}

#[test]
fn golden_identity_file_is_readable() {
    let identity = Identity {
        node_id: NodeId(17),
        site_id: *b"site-of-16-bytes",
    };
    let bytes = golden("identity.v1", || {
        let dir = tempfile::tempdir().expect("a directory");
        DataDir::open(dir.path(), &name("node-a"))
            .expect("a directory")
            .set_identity(identity)
            .expect("free disk space");
        std::fs::read(dir.path().join("identity")).expect("a file")
    });
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::write(dir.path().join("identity"), bytes).expect("free disk space");
    assert_eq!(
        DataDir::open(dir.path(), &name("node-a"))
            .expect("a directory")
            .identity(),
        Some(identity)
    );
}

#[tokio::test]
async fn snapshot_files_of_all_formats_are_readable() {
    const NAME: &str = "00000000000000001234-3-17.snap";
    let meta = SnapshotMeta {
        last_log_id: Some(id(1_234)),
        last_membership: StoredMembership::new(Some(id(9)), membership()),
    };
    let open = |dir: &Path, current_name: Option<&str>| {
        let files = SnapshotDir::open(dir, |e| panic!("{e}")).expect("a directory");
        let writer = WriterThread::start(Arc::new(NullDisk), |e| panic!("{e}")).expect("a thread");
        Snapshots::open(
            Arc::new(files),
            Arc::new(writer),
            current_name.map(str::to_owned),
        )
        .expect("intact")
    };
    let dir = tempfile::tempdir().expect("a directory");
    let (snapshots, _) = open(dir.path(), None);
    snapshots
        .save(meta.clone(), || snapshot::encode(&state()))
        .await
        .expect("free disk space");
    let written = std::fs::read(dir.path().join(NAME)).expect("a file");
    let format_2 = golden("snapshot-file.v2", || {
        panic!("this version cannot write format 2")
    });
    let format_1 = golden("snapshot-file.v1", || {
        panic!("only version 0.1 can write this file")
    });
    for (bytes, state) in [
        (written, state()),
        (format_2, state()),
        (format_1, version_0_1_state()),
    ] {
        let old = tempfile::tempdir().expect("a directory");
        std::fs::write(old.path().join(NAME), bytes).expect("free disk space");
        let (read, bytes) = open(old.path(), Some(NAME)).1.expect("a snapshot");
        assert_eq!((read, snapshot::decode(&bytes)), (meta.clone(), Ok(state)));
    }
}

/// A log disk that stores nothing, for tests that only use the snapshot files.
struct NullDisk;

impl Disk for NullDisk {
    fn commit(&self, _: Vec<DiskOp>) -> std::io::Result<()> {
        Ok(())
    }

    fn entries(&self, _: u64, _: u64) -> std::io::Result<Vec<(u64, bytes::Bytes)>> {
        Ok(vec![])
    }

    fn mark(&self, _: &str) -> std::io::Result<Option<bytes::Bytes>> {
        Ok(None)
    }
}

#[test]
fn release_hold_with_adopted_value_matches_golden_bytes() {
    use labkeeper_raft::codec::command::{decode, encode};
    let adopted = Operation::ReleaseHold {
        tag: path(),
        adopt: Some(Value::F64(-12.5)),
    }
    .into_command(RequestOrigin::new("ann", "why"));
    check(
        "command-adopt.v5",
        &adopted,
        |command| encode(command).to_vec(),
        |bytes| decode(&bytes).expect("a command"),
    );
}
