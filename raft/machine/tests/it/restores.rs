//! Tests the restores of presets: their order, their refusals, and every event that can happen
//! while one is running.

#![allow(
    clippy::type_complexity,
    reason = "tables of test cases contain functions"
)]

use labkeeper_machine::access::{
    AccessCommand, AccessOp, AuthenticatedCaller, Authentication, digest,
};
use labkeeper_machine::cluster::keys::KeyCommand;
use labkeeper_machine::documents::{Content, DocumentChange, DocumentKind, Images};
use labkeeper_machine::restores::{
    RESTORES_MAX, Restore, RestoreRequest, RestoreRow, RestoreState,
};
use labkeeper_machine::{
    AlarmOp, CommandReport, EntryStamp, FeatureLevel, LogCommand, Machine, NodeInfo,
    OperateCommand, Operation, RampOp, RampProgress, RampState, Recovery, RecoverySource,
    RequestOrigin, SetpointRequest,
};
use labkeeper_model::access::{CredentialId, Grant, Role};
use labkeeper_model::site::{
    Access, DeviceSpec, Limits, Register, SegmentSpec, SiteSpec, Table, TagSpec, ValueType,
};
use labkeeper_model::{
    AlarmId, CommandId, CommandState, ErrorCode, LeaseTerms, Name, NodeId, Revision, SessionId,
    TagPath, Timestamp, Value,
};
use std::sync::Arc;
use std::time::Duration;

const NODE: NodeId = NodeId(1);

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn path(tag: &str) -> TagPath {
    TagPath::parse(&format!("hall/psu/{tag}")).expect("a path")
}

/// Returns a site with the tags `a`, `b`, `c` and `ramped`, after `change` has been applied to the
/// tag `b`.
fn site(change: impl FnOnce(TagSpec) -> Option<TagSpec>) -> SiteSpec {
    let tag = |address| TagSpec {
        source: Register {
            table: Table::Holding,
            address,
        }
        .into(),
        value_type: ValueType::F32,
        access: Access::ReadWrite,
        unit: "A".into(),
        limits: Some(Limits {
            min: 0.0,
            max: 100.0,
        }),
        ..TagSpec::default()
    };
    let fixed = [
        (name("a"), tag(0)),
        (name("c"), tag(4)),
        (
            name("ramped"),
            TagSpec {
                ramp_per_s: Some(0.01),
                ..tag(6)
            },
        ),
    ];
    let tags = fixed
        .into_iter()
        .chain(change(tag(2)).map(|spec| (name("b"), spec)))
        .collect();
    let psu = DeviceSpec {
        segment: name("hall"),
        address: "127.0.0.1:502".into(),
        tags,
        ..DeviceSpec::default()
    };
    SiteSpec {
        segments: [(name("hall"), SegmentSpec::default())].into(),
        devices: [(name("psu"), psu)].into(),
        ..SiteSpec::default()
    }
}

fn node() -> NodeInfo {
    let grpc = "host:1".into();
    let http = "http://host:2".into();
    NodeInfo {
        name: name("a"),
        instance: [1; 16],
        grpc,
        http,
        reach: vec!["*".into()],
        driver_digests: [].into(),
    }
}

struct Lab {
    machine: Machine,
    now: Timestamp,
    caller: Option<AuthenticatedCaller>,
}

impl Lab {
    fn new() -> Self {
        Self::at_level(FeatureLevel::Three)
    }

    fn at_level(level: FeatureLevel) -> Self {
        let mut lab = Self {
            machine: Machine::new(),
            now: Timestamp::from_millis(1_000_000),
            caller: None,
        };
        lab.apply(LogCommand::InitializeSite {
            level,
            site_id: [1; 16],
            node: node(),
        })
        .expect("initialized");
        lab.configure(site(Some));
        lab.apply(LogCommand::OpenSession {
            node: NODE,
            after: SessionId(0),
            terms: LeaseTerms::default(),
        })
        .expect("a session");
        lab
    }

    /// Applies a command to a state machine that was just loaded from a snapshot, as that of a new
    /// leader may be.
    fn apply(&mut self, command: LogCommand) -> Result<(), ErrorCode> {
        self.machine = Machine::restore(self.machine.dump());
        let reply = self.machine.apply(self.stamp(), command).reply;
        assert_eq!(self.machine.violations(), []);
        reply.map(drop).map_err(|rejection| rejection.code)
    }

    fn stamp(&self) -> EntryStamp {
        EntryStamp {
            index: self.machine.applied() + 1,
            time: self.now,
            term: 1,
        }
    }

    fn request(&mut self, operation: Operation) -> Result<(), ErrorCode> {
        let mut command = operation.into_command(RequestOrigin::new("ann", "evening"));
        if let Some(caller) = self.caller.clone() {
            command = command.with_caller(caller);
        }
        self.apply(command)
    }

    fn as_root(&mut self, op: AccessOp) {
        let root = AuthenticatedCaller {
            authentication: Authentication::Local("root@a".into()),
            from: String::new(),
        };
        self.apply(
            Operation::Access(op)
                .into_command(RequestOrigin::default())
                .with_caller(root),
        )
        .expect("root may do everything");
    }

    /// Turns authentication on, and logs in as the operator ann.
    fn log_in(&mut self) -> CredentialId {
        self.apply(LogCommand::Keys(KeyCommand::Secure {
            authority: [1; 32],
            actor: String::new(),
        }))
        .expect("keys");
        for (user, role) in [("ann", Role::Operator), ("boss", Role::Admin)] {
            self.as_root(AccessOp::AddUser {
                name: name(user),
                grants: vec![role.into()],
                password: Some("a hash".into()),
            });
        }
        self.as_root(AccessOp::EnableAuth);
        let revision = self.machine.access().users["ann"].revision;
        let login = AccessCommand::Login {
            user: name("ann"),
            revision,
            digest: digest("s"),
            from: String::new(),
        };
        self.apply(LogCommand::Access(login)).expect("a login");
        let id = CredentialId::from_digest(&digest("s"));
        self.caller = Some(AuthenticatedCaller {
            authentication: Authentication::Credential(id),
            from: "10.0.0.9".into(),
        });
        id
    }

    fn configure(&mut self, site: SiteSpec) {
        self.request(Operation::ApplySite {
            site,
            expected_version: None,
        })
        .expect("applied");
    }

    fn deadline(&self) -> Timestamp {
        self.now.saturating_add(Duration::from_secs(10))
    }

    /// Returns a request that sets each tag to 5.
    fn plan(&self, id: u8, tags: &[&str]) -> RestoreRequest {
        let row = |tag: &&str| RestoreRow {
            tag: path(tag),
            value: Value::F64(5.0),
            unit: "A".into(),
            wait: true,
            before: Some(Value::F64(1.0)),
            revision: self
                .machine
                .setpoint(&path(tag))
                .map_or(Revision(0), |setpoint| setpoint.revision),
        };
        let rows = tags.iter().map(row).collect();
        RestoreRequest {
            id: CommandId([id; 16]),
            preset: name("night"),
            undoes: None,
            deadline: self.deadline(),
            rows,
            equal_rows: vec![],
        }
    }

    fn start(&mut self, id: u8, tags: &[&str]) -> Result<(), ErrorCode> {
        self.request(Operation::StartRestore(self.plan(id, tags)))
    }

    fn set(&mut self, tag: &str) {
        let id = CommandId([0xee; 16]);
        let value = Value::F64(9.0);
        let deadline = self.deadline();
        let request = SetpointRequest {
            id,
            tag: path(tag),
            value,
            expected_revision: None,
            deadline,
            ramp_per_s: None,
        };
        self.request(Operation::Setpoint(request))
            .expect("a command");
    }

    fn command_of(&self, tag: &str) -> CommandId {
        self.machine
            .setpoint(&path(tag))
            .expect("a setpoint")
            .command_id
    }

    /// Reports a state of the latest command to a tag.
    fn report(&mut self, tag: &str, state: CommandState) {
        let id = self.command_of(tag);
        let epoch = self.machine.ownership("hall").epoch;
        let report = CommandReport {
            id,
            epoch,
            state,
            time: self.now,
            error: None,
            probe_before: None,
            output: String::new(),
            assignments: vec![],
        };
        self.apply(LogCommand::ReportCommands {
            node: NODE,
            reports: vec![report],
        })
        .expect("a report");
    }

    /// Returns the tags of all commands, oldest first.
    fn commanded(&self) -> Vec<String> {
        let entries = self
            .machine
            .audit()
            .filter(|entry| entry.action == "setpoint" && entry.refused.is_none());
        entries
            .map(|entry| entry.target.trim_start_matches("hall/psu/").to_owned())
            .collect()
    }

    fn last(&self) -> Arc<Restore> {
        Arc::clone(self.machine.restores().last().expect("a restore"))
    }

    fn outcome(&self) -> (RestoreState, Option<ErrorCode>) {
        (
            self.last().state,
            self.last().error.as_ref().map(|error| error.0),
        )
    }

    fn has_alarm(&self) -> bool {
        self.machine
            .alarm(&failure_alarm())
            .is_some_and(|alarm| alarm.condition.is_active())
    }
}

fn failure_alarm() -> AlarmId {
    AlarmId::parse("system/restore-failed/night").expect("an id")
}

#[test]
fn each_row_is_submitted_once_after_the_previous_one_is_verified() {
    let mut lab = Lab::new();
    let request = lab.plan(1, &["c", "a", "b"]);
    for (number, tag) in ["c", "a", "b"].into_iter().enumerate() {
        lab.request(Operation::StartRestore(request.clone()))
            .expect("a start or its retry");
        lab.report(tag, CommandState::Written);
        assert_eq!(lab.commanded(), ["c", "a", "b"][..=number]);
        assert_eq!(
            (lab.command_of(tag), lab.last().state),
            (request.command_id(number), RestoreState::Running)
        );
        lab.report(tag, CommandState::Verified);
    }
    lab.request(Operation::StartRestore(request))
        .expect("a late retry");
    assert_eq!(
        (lab.outcome(), lab.commanded().len(), lab.has_alarm()),
        ((RestoreState::Done, None), 3, false)
    );
    let setpoint = lab.machine.setpoint(&path("b")).expect("a setpoint");
    assert_eq!(
        (setpoint.actor.as_str(), setpoint.reason.as_str()),
        ("ann", "preset night: evening")
    );
    assert_eq!(
        lab.machine
            .audit()
            .filter(|entry| entry.action == "preset")
            .count(),
        2
    );
}

#[test]
fn row_without_waiting_overlaps_the_next_and_its_failure_still_stops_the_restore() {
    let mut lab = Lab::new();
    let mut request = lab.plan(1, &["a", "b", "c"]);
    request.rows[0].wait = false;
    lab.request(Operation::StartRestore(request))
        .expect("a start");
    assert_eq!(lab.commanded(), ["a", "b"]);
    lab.report("a", CommandState::VerifyFailed);
    lab.report("b", CommandState::Verified);
    assert_eq!(
        (lab.outcome(), lab.commanded().len()),
        ((RestoreState::Failed, Some(ErrorCode::VerifyFailed)), 2)
    );
    assert_eq!(
        lab.last().results[1].state,
        CommandState::Verified,
        "a command in progress is followed to its end"
    );
}

#[test]
fn any_refused_row_rejects_the_start_and_nothing_is_written() {
    let changes: [(fn(&mut RestoreRow), ErrorCode); 5] = [
        (|row| row.value = Value::F64(101.0), ErrorCode::OutOfLimits),
        (|row| row.unit = "mA".into(), ErrorCode::WrongUnit),
        (|row| row.tag = path("gone"), ErrorCode::UnknownTag),
        (|row| row.tag = path("a"), ErrorCode::BadRequest),
        (
            |row| row.revision = Revision(7),
            ErrorCode::RevisionConflict,
        ),
    ];
    let mut lab = Lab::new();
    for (change, code) in changes {
        let mut request = lab.plan(1, &["a", "b"]);
        change(&mut request.rows[1]);
        assert_eq!(lab.request(Operation::StartRestore(request)), Err(code));
    }
    let late = RestoreRequest {
        deadline: lab.now,
        ..lab.plan(1, &["a"])
    };
    assert_eq!(
        lab.request(Operation::StartRestore(late)),
        Err(ErrorCode::Expired)
    );
    assert_eq!(lab.start(1, &[]), Err(ErrorCode::BadRequest));
    assert!(lab.commanded().is_empty() && lab.machine.restores().is_empty());
    assert_eq!(
        Lab::at_level(FeatureLevel::Two).start(1, &["a"]),
        Err(ErrorCode::LevelNeeded)
    );
}

#[test]
fn first_failure_stops_the_restore_and_raises_an_alarm_until_it_is_acknowledged() {
    for state in [
        CommandState::Failed,
        CommandState::VerifyFailed,
        CommandState::Expired,
        CommandState::Unknown,
    ] {
        let mut lab = Lab::new();
        lab.start(1, &["a", "b"]).expect("a start");
        lab.report("a", state);
        assert_eq!(
            (lab.last().state, lab.commanded().len(), lab.has_alarm()),
            (RestoreState::Failed, 1, true),
            "{state}"
        );
        let occurrence = lab
            .machine
            .alarm(&failure_alarm())
            .expect("an alarm")
            .occurrence;
        lab.request(Operation::Alarm(
            failure_alarm(),
            AlarmOp::Acknowledge { occurrence },
        ))
        .expect("acknowledged");
        assert!(!lab.has_alarm());
        lab.start(2, &["a", "b"]).expect("a second start");
        lab.report("a", state);
        assert!(lab.has_alarm(), "the next failure raises the alarm again");
    }
}

#[test]
fn changes_during_a_restore_stop_it_before_they_are_overwritten() {
    let events: [(fn(&mut Lab), ErrorCode); 5] = [
        (|lab| lab.set("a"), ErrorCode::Superseded),
        (|lab| lab.set("b"), ErrorCode::RevisionConflict),
        (|lab| lab.configure(site(|_| None)), ErrorCode::UnknownTag),
        (
            |lab| {
                lab.configure(site(|spec| {
                    Some(TagSpec {
                        unit: "kA".into(),
                        ..spec
                    })
                }))
            },
            ErrorCode::WrongUnit,
        ),
        (
            |lab| {
                lab.configure(site(|spec| {
                    Some(TagSpec {
                        limits: Some(Limits { min: 0.0, max: 2.0 }),
                        ..spec
                    })
                }))
            },
            ErrorCode::OutOfLimits,
        ),
    ];
    for (event, code) in events {
        let mut lab = Lab::new();
        lab.start(1, &["a", "b", "c"]).expect("a start");
        event(&mut lab);
        lab.report("a", CommandState::Verified);
        assert_eq!(
            (lab.outcome(), lab.has_alarm()),
            ((RestoreState::Failed, Some(code)), true)
        );
        assert!(
            lab.machine
                .setpoint(&path("b"))
                .is_none_or(|setpoint| setpoint.value == Value::F64(9.0)),
            "{code}"
        );
        assert!(lab.machine.setpoint(&path("c")).is_none(), "{code}");
    }
}

#[test]
fn restore_waits_for_a_held_ramp_and_outlasts_the_idle_login() {
    let mut lab = Lab::new();
    lab.log_in();
    lab.start(1, &["ramped", "a"]).expect("a start");
    lab.report("ramped", CommandState::Dispatched);
    for op in [RampOp::Pause, RampOp::Resume] {
        lab.request(Operation::Ramp {
            tag: path("ramped"),
            op,
        })
        .expect("steered");
        assert_eq!(
            (lab.last().state, lab.commanded().len()),
            (RestoreState::Running, 1)
        );
    }
    lab.now = lab.now.saturating_add(Duration::from_secs(13 * 3_600));
    lab.report("ramped", CommandState::Verified);
    let command = lab
        .machine
        .command(&lab.command_of("a"))
        .expect("a command");
    assert!(command.state() == CommandState::Committed && command.deadline > lab.now);
    let entry = lab
        .machine
        .audit()
        .find(|entry| entry.command_id == Some(command.id))
        .expect("an audit entry");
    assert_eq!(
        [
            entry.actor.as_str(),
            entry.auth_method.as_str(),
            entry.from.as_str()
        ],
        ["ann", "password", "10.0.0.9"]
    );
}

#[test]
fn restore_outlasts_a_logout_from_level_five() {
    for (level, rows) in [(FeatureLevel::Four, 1), (FeatureLevel::Five, 2)] {
        let mut lab = Lab::at_level(level);
        let id = lab.log_in();
        lab.start(1, &["a", "b"]).expect("a start");
        lab.request(Operation::Access(AccessOp::Revoke { id }))
            .expect("a logout");

        lab.report("a", CommandState::Verified);
        assert_eq!(lab.commanded().len(), rows);
    }
}

#[test]
fn each_row_is_authorized_again() {
    let events: [(fn(CredentialId) -> AccessOp, u64, ErrorCode); 3] = [
        (|id| AccessOp::Revoke { id }, 0, ErrorCode::TokenEnded),
        (
            |_| AccessOp::SetDisabled {
                name: name("ann"),
                disabled: true,
            },
            3_600,
            ErrorCode::TokenEnded,
        ),
        (
            |_| AccessOp::SetGrants {
                name: name("ann"),
                grants: vec![Role::Viewer.into()],
            },
            0,
            ErrorCode::Forbidden,
        ),
    ];
    for (event, after_s, code) in events {
        let mut lab = Lab::new();
        let id = lab.log_in();
        lab.start(1, &["a", "b"]).expect("a start");
        lab.now = lab.now.saturating_add(Duration::from_secs(after_s));
        lab.as_root(event(id));
        lab.report("a", CommandState::Verified);
        assert_eq!(
            (lab.outcome(), lab.commanded().len()),
            ((RestoreState::Failed, Some(code)), 1)
        );
    }
    let mut lab = Lab::new();
    lab.start(1, &["a", "b"])
        .expect("a start without authentication");
    lab.log_in();
    lab.report("a", CommandState::Verified);
    assert_eq!(
        lab.outcome(),
        (RestoreState::Failed, Some(ErrorCode::ProofNeeded))
    );
}

#[test]
fn two_restores_run_at_once_only_without_a_common_tag() {
    let mut lab = Lab::new();
    lab.start(1, &["a", "b"]).expect("a start");
    assert_eq!(lab.start(2, &["c", "b"]), Err(ErrorCode::RestoreRunning));
    assert_eq!(lab.start(1, &["c"]), Err(ErrorCode::CommandIdReused));
    lab.start(2, &["c"]).expect("a start with other tags");
    assert_eq!(lab.commanded(), ["a", "c"]);
}

#[test]
fn cancel_stops_the_ramp_and_starts_no_further_row() {
    let mut lab = Lab::new();
    lab.start(1, &["ramped", "a"]).expect("a start");
    lab.report("ramped", CommandState::Dispatched);
    for _retry in 0..2 {
        lab.request(Operation::CancelRestore {
            id: CommandId([1; 16]),
        })
        .expect("cancelled");
    }
    assert_eq!(
        lab.machine.ramp(&path("ramped")).map(|ramp| ramp.state),
        Some(RampState::Stopping)
    );
    let epoch = lab.machine.ownership("hall").epoch;
    let command = lab.command_of("ramped");
    let progress = RampProgress::Stopped(Some(Value::F64(2.5)));
    let stopped = OperateCommand::ReportRamp {
        node: NODE,
        segment: "hall".into(),
        epoch,
        tag: path("ramped"),
        command,
        progress,
    };
    lab.apply(LogCommand::Operate(stopped)).expect("a report");
    assert_eq!(
        (lab.last().state, lab.last().is_active(), lab.has_alarm()),
        (RestoreState::Cancelled, false, false)
    );
    assert_eq!(lab.commanded(), ["ramped"]);
    assert_eq!(
        lab.request(Operation::CancelRestore {
            id: CommandId([2; 16])
        }),
        Err(ErrorCode::UnknownRestore)
    );
}

#[test]
fn restore_does_not_continue_in_a_recovered_site() {
    for source in [RecoverySource::Backup, RecoverySource::Log] {
        let mut lab = Lab::new();
        lab.start(1, &["a", "b"]).expect("a start");
        let recovery = Recovery {
            source,
            site_id: [2; 16],
            node: node(),
            level: FeatureLevel::Three,
            actor: "ann".into(),
        };
        lab.machine.recover(lab.stamp(), recovery, None);
        assert_eq!(
            (lab.last().state, lab.commanded().len(), lab.has_alarm()),
            (RestoreState::Failed, 1, true)
        );
        assert_eq!(
            lab.last().is_active(),
            source == RecoverySource::Log,
            "only a recent log keeps its commands"
        );
    }
}

#[test]
fn old_restores_are_evicted_and_their_ids_stay_unusable() {
    let mut lab = Lab::new();
    lab.start(100, &["ramped"]).expect("a long restore");
    for id in 1..=30 {
        lab.start(id, &["a"]).expect("a start");
        lab.report("a", CommandState::Verified);
    }
    assert_eq!(lab.machine.restores().len(), RESTORES_MAX);
    assert!(
        lab.machine.find_restore(&CommandId([100; 16])).is_some(),
        "a running restore is never evicted"
    );
    assert_eq!(lab.start(1, &["a"]), Err(ErrorCode::CommandIdReused));
}

#[test]
fn changing_a_row_of_a_preset_needs_operate_on_its_tag_from_level_four() {
    let save = |lab: &mut Lab, rows: &[(&str, u8)]| {
        let lines: Vec<String> = rows
            .iter()
            .map(|(tag, value)| format!("  {{ tag = \"{tag}\", value = {value} }},\n"))
            .collect();
        let content = (!rows.is_empty()).then(|| Content {
            text: format!("rows = [\n{}]\n", lines.concat()).into(),
            ..Content::default()
        });
        let kind = DocumentKind::Preset;
        let new_images = Images::new();
        lab.request(Operation::ChangeDocument(DocumentChange {
            kind,
            name: "night".into(),
            expected_revision: None,
            content,
            new_images,
        }))
    };
    let own = ("hall/psu/a", 1);
    let heater = ("yard/oven/heater", 20);
    let gas = ("yard/oven/gas", 0);
    for (level, expected) in [
        (FeatureLevel::Three, Ok(())),
        (FeatureLevel::Four, Err(ErrorCode::Forbidden)),
    ] {
        let mut lab = Lab::at_level(level);
        lab.log_in();
        save(&mut lab, &[heater, gas, ("hall/removed/a", 1)])
            .expect("an operator of the whole site");
        lab.as_root(AccessOp::SetGrants {
            name: name("ann"),
            grants: vec![Grant::parse("operator@segment/hall").expect("a grant")],
        });
        assert_eq!(save(&mut lab, &[heater, own, gas]), Ok(()));
        for rows in [
            vec![(heater.0, 90), gas],
            vec![gas, heater],
            vec![heater],
            vec![heater, gas, ("yard/oven/fan", 1)],
            vec![],
        ] {
            assert_eq!(save(&mut lab, &rows), expected, "{rows:?}");
        }
    }
}
