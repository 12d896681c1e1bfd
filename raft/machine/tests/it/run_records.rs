//! Tests the records of runs and the queues of programs, with every event that can happen while a
//! run waits or is in progress.

mod outputs;

use labkeeper_machine::access::{
    AccessCommand, AccessOp, AuthenticatedCaller, Authentication, ENDED_CREDENTIALS_MAX,
    SESSIONS_MAX, digest,
};
use labkeeper_machine::cluster::keys::KeyCommand;
use labkeeper_machine::run_records::RunState::{
    Cancelled, Done, Failed, Queued, Running, Starting, Stopped,
};
use labkeeper_machine::run_records::{
    Parameter, Parameters, RUN_RECORDS_MAX, RunEdit, RunOp, RunQueue, RunRecord, RunRecords,
    RunReport, RunStart, RunState,
};
use labkeeper_machine::runs::{RunAppend, RunEnd};
use labkeeper_machine::{
    CommandReport, ControlOp, Dump, EntryStamp, FeatureLevel, LogCommand, Machine, NodeInfo,
    Operation, ReconcileOutcome, Recovery, RecoverySource, RequestOrigin, SelectionRequest,
    SetpointRequest,
};
use labkeeper_model::access::{CredentialId, Grant, Role};
use labkeeper_model::site::{
    Access, AlarmKind, AlarmSpec, DeviceSpec, DriverKind, InterlockSpec, InterlockStage, Levels,
    Limits, PythonOptions, SegmentSpec, SiteSpec, Source, TagSpec, ValueType,
};
use labkeeper_model::{
    AlarmId, CommandId, CommandState, ErrorCode, LeaseTerms, Name, NodeId, Scope, SessionId,
    TagPath, Timestamp, Value,
};
use proptest::prelude::*;
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn path(tag: &str) -> TagPath {
    TagPath::parse(&format!("hall/anneal/{tag}")).expect("a path")
}

/// Returns a site with the program `anneal`, after `change` has been applied to it.
fn site(change: impl FnOnce(&mut DeviceSpec)) -> SiteSpec {
    let tag = |value_type, access| TagSpec {
        source: Source::Method { is_pushed: false },
        value_type,
        access,
        ..TagSpec::default()
    };
    let top = TagSpec {
        unit: "degC".into(),
        limits: Some(Limits {
            min: 0.0,
            max: 500.0,
        }),
        ..tag(ValueType::F64, Access::ReadWrite)
    };
    let tags = [
        (name("running"), tag(ValueType::Bool, Access::ReadWrite)),
        (
            name("progress"),
            tag(ValueType::Text(250), Access::ReadWrite),
        ),
        (name("step"), tag(ValueType::Text(250), Access::Read)),
        (name("run_record"), tag(ValueType::I64, Access::Read)),
        (name("top"), top),
    ];
    let digest = "0".repeat(PythonOptions::DIGEST_LEN);
    let mut program = DeviceSpec {
        segment: name("hall"),
        driver: DriverKind::Python,
        address: PythonOptions::placeholder_address(&name("anneal")),
        python: Some(PythonOptions {
            code: "anneal 1.0".into(),
            digest,
            class: "Anneal".into(),
            ..PythonOptions::default()
        }),
        tags: tags.into(),
        ..DeviceSpec::default()
    };
    change(&mut program);
    let segments = ["hall", "cryo"]
        .map(|segment| (name(segment), SegmentSpec::default()))
        .into();
    SiteSpec {
        segments,
        devices: [(name("anneal"), program)].into(),
        ..SiteSpec::default()
    }
}

fn site_with_tag(tag: &str, change: impl FnOnce(&mut TagSpec)) -> SiteSpec {
    site(|program| change(program.tags.get_mut(tag).expect("a tag")))
}

fn node() -> NodeInfo {
    let grpc = "host:1".into();
    let http = "http://host:2".into();
    let driver_digests = ["0".repeat(PythonOptions::DIGEST_LEN)].into();
    NodeInfo {
        name: name("a"),
        instance: [1; 16],
        grpc,
        http,
        reach: vec!["*".into()],
        driver_digests,
    }
}

fn top(value: f64) -> Parameters {
    [(
        "top".to_owned(),
        Parameter {
            value: Value::F64(value),
            unit: String::new(),
        },
    )]
    .into()
}

fn request(key: u8, queue: bool) -> RunStart {
    let request_id = CommandId([key; 16]);
    let program = Some(name("anneal"));
    RunStart {
        request_id,
        program,
        label: format!("sample {key}"),
        parameters: top(100.0),
        queue,
        segment: None,
        code: String::new(),
    }
}

fn report(id: u64, end: Option<RunState>) -> RunOp {
    RunOp::Report(RunReport {
        id,
        rows: 3,
        parameters: Parameters::new(),
        warning: String::new(),
        end,
        message: String::new(),
    })
}

fn edit(id: u64) -> RunEdit {
    RunEdit {
        id,
        label: None,
        parameters: Parameters::new(),
        position: 0,
        expected_revision: None,
    }
}

struct Lab {
    machine: Machine,
    now: Timestamp,
    actor: &'static str,
    caller: Option<AuthenticatedCaller>,
}

impl Lab {
    fn new() -> Self {
        Self::at_level(FeatureLevel::Four)
    }

    fn at_level(level: FeatureLevel) -> Self {
        let mut lab = Self {
            machine: Machine::new(),
            now: Timestamp::from_millis(1_000_000),
            actor: "ann",
            caller: None,
        };
        lab.apply(LogCommand::InitializeSite {
            level,
            site_id: [1; 16],
            node: node(),
        })
        .expect("initialized");
        lab.configure(site(|_| ()));
        lab.apply(LogCommand::OpenSession {
            node: NodeId(1),
            after: SessionId(0),
            terms: LeaseTerms::default(),
        })
        .expect("a session");
        lab
    }

    /// Returns a lab in which run 1 is running, and runs 2 and 3 are queued.
    fn busy() -> Self {
        let mut lab = Self::new();
        lab.queue_three();
        lab
    }

    fn queue_three(&mut self) {
        (1..=3).for_each(|key| self.run(RunOp::Start(request(key, true))).expect("a run"));
        self.open().expect("a journal");
    }

    /// Applies a command to a state machine that was just loaded from a snapshot, as that of a new
    /// leader may be.
    fn apply(&mut self, command: LogCommand) -> Result<(), ErrorCode> {
        self.machine = Machine::restore(self.machine.dump());
        self.now = self.now.saturating_add(Duration::from_millis(1));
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
        let command =
            operation.into_command(RequestOrigin::new(self.actor, "why").with_client("test"));
        self.apply(if let Some(caller) = self.caller.clone() {
            command.with_caller(caller)
        } else {
            command
        })
    }

    fn run(&mut self, op: RunOp) -> Result<(), ErrorCode> {
        self.request(Operation::Run(op))
    }

    fn resume(&mut self) -> Result<(), ErrorCode> {
        self.run(RunOp::SetPaused {
            program: name("anneal"),
            paused: false,
        })
    }

    fn configure(&mut self, site: SiteSpec) {
        self.request(Operation::ApplySite {
            site,
            expected_version: None,
        })
        .expect("applied");
    }

    fn set(&mut self, tag: &str, value: Value) -> Result<(), ErrorCode> {
        let id = CommandId((u128::from(self.machine.applied()) + 1).to_be_bytes());
        let deadline = self.now.saturating_add(MINUTE);
        self.request(Operation::Setpoint(SetpointRequest {
            id,
            tag: path(tag),
            value,
            expected_revision: None,
            deadline,
            ramp_per_s: None,
        }))?;
        self.machine
            .command(&id)
            .and_then(|command| Some(command.error.as_ref()?.0))
            .map_or(Ok(()), Err)
    }

    fn append(&mut self, run: String, end: Option<RunEnd>) -> Result<(), ErrorCode> {
        let attempt = self
            .machine
            .program_run(&name("anneal"))
            .map_or(0, |journal| journal.attempt)
            + 1;
        let append = RunAppend {
            device: name("anneal"),
            run,
            attempt,
            writer: "w".into(),
            code: "v1".into(),
            step: None,
            end,
            pause_if_forced: false,
            claim: None,
        };
        self.request(Operation::AppendRun(append))
    }

    /// Opens the journal of the latest `running` command, as the program does.
    fn open(&mut self) -> Result<(), ErrorCode> {
        let start = self
            .machine
            .setpoint(&path("running"))
            .map(|setpoint| setpoint.command_id.to_string());
        self.append(start.unwrap_or_default(), None)
    }

    fn end(&mut self, state: &str) -> Result<(), ErrorCode> {
        let run = self
            .machine
            .program_run(&name("anneal"))
            .map(|journal| journal.id.clone());
        self.append(
            run.unwrap_or_default(),
            Some(RunEnd {
                state: state.into(),
                ..RunEnd::default()
            }),
        )
    }

    /// Reports that the latest `running` command has expired, as the owner does if the program's
    /// process is down.
    fn expire_start(&mut self) -> Result<(), ErrorCode> {
        self.report_start(CommandState::Expired)
    }

    fn report_start(&mut self, state: CommandState) -> Result<(), ErrorCode> {
        let id = self
            .machine
            .setpoint(&path("running"))
            .map_or(CommandId([0; 16]), |setpoint| setpoint.command_id);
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
            node: NodeId(1),
            reports: vec![report],
        })
    }

    fn states(&self) -> Vec<RunState> {
        self.machine
            .run_records()
            .iter()
            .map(|record| record.state)
            .collect()
    }

    fn record(&self, id: u64) -> &RunRecord {
        self.machine.run_record(id).expect("a record")
    }

    fn queue(&self) -> RunQueue {
        self.machine
            .run_records()
            .queues
            .get("anneal")
            .cloned()
            .unwrap_or_default()
    }

    fn pause(&self) -> String {
        self.queue().pause.unwrap_or_default().to_string()
    }

    fn has_alarm(&self, id: &str) -> bool {
        self.machine
            .alarm(&AlarmId::parse(id).expect("an id"))
            .is_some_and(|alarm| alarm.condition.is_active())
    }

    fn has_queue_alarm(&self) -> bool {
        self.has_alarm("system/run-queue/anneal")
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

    /// Turns authentication on. The operators ann and bob work in the hall, and cleo in the segment
    /// cryo.
    fn add_users(&mut self) {
        self.apply(LogCommand::Keys(KeyCommand::Secure {
            authority: [1; 32],
            actor: String::new(),
        }))
        .expect("keys");
        let operator =
            |segment: &str| Grant::parse(&format!("operator@segment/{segment}")).expect("a grant");
        for (user, grant) in [
            ("ann", operator("hall")),
            ("bob", operator("hall")),
            ("cleo", operator("cryo")),
            ("boss", Role::Admin.into()),
        ] {
            self.as_root(AccessOp::AddUser {
                name: name(user),
                grants: vec![grant],
                password: Some("a hash".into()),
            });
        }
        self.as_root(AccessOp::EnableAuth);
        for user in ["ann", "bob", "cleo"] {
            let revision = self.machine.access().users[user].revision;
            self.apply(LogCommand::Access(AccessCommand::Login {
                user: name(user),
                revision,
                digest: digest(user),
                from: String::new(),
            }))
            .expect("a login");
        }
    }

    fn act_as(&mut self, user: &str) {
        let authentication = Authentication::Credential(CredentialId::from_digest(&digest(user)));
        self.caller = Some(AuthenticatedCaller {
            authentication,
            from: String::new(),
        });
    }
}

#[test]
fn queued_runs_start_in_their_edited_order_under_their_users() {
    let mut lab = Lab::busy();
    assert_eq!(
        lab.run(RunOp::Start(request(4, false))),
        Err(ErrorCode::ProgramBusy)
    );
    lab.actor = "bob";
    lab.run(RunOp::Edit(RunEdit {
        parameters: top(300.0),
        position: 1,
        ..edit(3)
    }))
    .expect("an edit");
    assert_eq!(
        lab.run(RunOp::Edit(RunEdit {
            parameters: top(300.0),
            ..edit(1)
        })),
        Err(ErrorCode::RunStateConflict)
    );
    assert_eq!(
        lab.run(RunOp::Edit(RunEdit {
            parameters: top(501.0),
            ..edit(2)
        })),
        Err(ErrorCode::OutOfLimits)
    );
    lab.actor = "program hall/anneal";
    lab.end("done").expect("an end");
    assert_eq!(lab.states(), [Done, Queued, Starting]);
    assert_eq!(
        lab.machine
            .setpoint(&path("running"))
            .map(|start| (start.command_id, start.actor.as_str())),
        Some((CommandId([3; 16]), "bob"))
    );
    assert_eq!(
        lab.record(3).parameters["top"],
        Parameter {
            value: Value::F64(300.0),
            unit: "degC".into()
        }
    );
    lab.open().and_then(|()| lab.end("done")).expect("run 3");
    assert_eq!(
        (lab.states(), lab.record(3).code.as_str()),
        (vec![Done, Starting, Done], "v1")
    );
}

#[test]
fn retried_start_returns_its_run_even_after_an_edit_and_after_its_end() {
    let mut lab = Lab::busy();
    lab.run(RunOp::Edit(RunEdit {
        label: Some("other".into()),
        ..edit(1)
    }))
    .expect("an edit");
    lab.end("done").expect("an end");
    let before = lab.machine.run_records().clone();
    (1..=3).for_each(|key| lab.run(RunOp::Start(request(key, true))).expect("a retry"));
    assert_eq!(
        lab.run(RunOp::Start(RunStart {
            parameters: top(1.0),
            ..request(1, true)
        })),
        Err(ErrorCode::CommandIdReused)
    );
    assert_eq!(lab.machine.run_records(), &before);
}

#[test]
fn invalid_start_leaves_no_record() {
    let mut lab = Lab::new();
    let text = |name: &str| {
        [(
            name.to_owned(),
            Parameter {
                value: Value::Text("x".into()),
                unit: String::new(),
            },
        )]
        .into()
    };
    for (start, code) in [
        (
            RunStart {
                parameters: top(501.0),
                ..request(1, true)
            },
            ErrorCode::OutOfLimits,
        ),
        (
            RunStart {
                parameters: top(f64::NAN),
                ..request(1, true)
            },
            ErrorCode::NotFinite,
        ),
        (
            RunStart {
                parameters: text("top"),
                ..request(1, true)
            },
            ErrorCode::WrongType,
        ),
        (
            RunStart {
                parameters: text("progress"),
                ..request(1, true)
            },
            ErrorCode::UnknownTag,
        ),
        (
            RunStart {
                label: "x".repeat(201),
                ..request(1, true)
            },
            ErrorCode::BadRequest,
        ),
        (
            RunStart {
                program: Some(name("other")),
                ..request(1, true)
            },
            ErrorCode::UnknownScope,
        ),
    ] {
        assert_eq!(lab.run(RunOp::Start(start)), Err(code));
    }
    lab.configure(site(|program| drop(program.tags.remove("run_record"))));
    assert_eq!(
        lab.run(RunOp::Start(request(1, true))),
        Err(ErrorCode::UnknownTag),
        "an old runtime would ignore the parameters"
    );
    assert_eq!(
        (
            lab.states(),
            lab.machine.setpoint(&path("running")).is_some()
        ),
        (vec![], false)
    );
}

#[test]
fn failure_and_stop_pause_the_queue_and_only_a_failure_raises_the_alarm() {
    let mut lab = Lab::busy();
    lab.end("failed").expect("an end");
    assert_eq!(
        (lab.states(), lab.pause().as_str(), lab.has_queue_alarm()),
        (vec![Failed, Queued, Queued], "run 1 has failed", true)
    );
    lab.run(RunOp::Start(request(4, false)))
        .and_then(|()| lab.open())
        .and_then(|()| lab.end("done"))
        .expect("a run outside the queue");
    assert_eq!(lab.states(), [Failed, Queued, Queued, Done]);
    lab.resume().and_then(|()| lab.open()).expect("run 2");
    lab.run(RunOp::Stop { id: 2 }).expect("a stop");
    assert_eq!(
        lab.machine
            .setpoint(&path("running"))
            .map(|setpoint| setpoint.value.clone()),
        Some(Value::Bool(false))
    );
    lab.end("stopped").expect("an end");
    assert_eq!(
        (lab.states(), lab.pause().as_str(), lab.has_queue_alarm()),
        (
            vec![Failed, Stopped, Queued, Done],
            "ann has stopped a run",
            false
        )
    );
}

#[test]
fn stop_pauses_the_queue_even_if_the_run_finishes_first_but_not_for_a_later_start() {
    let mut lab = Lab::busy();
    lab.set("running", Value::Bool(false))
        .and_then(|()| lab.end("done"))
        .expect("a late stop");
    assert_eq!(lab.states(), [Done, Queued, Queued]);
    lab.run(RunOp::Stop { id: 3 })
        .and_then(|()| lab.resume())
        .and_then(|()| lab.open())
        .expect("run 2");
    lab.run(RunOp::Stop { id: 2 })
        .and_then(|()| lab.run(RunOp::Start(request(4, true))))
        .expect("a replacement");
    lab.end("stopped").expect("an end");
    assert_eq!(lab.states(), [Done, Stopped, Cancelled, Starting]);
}

#[test]
fn safe_value_that_ends_a_run_or_a_start_pauses_the_queue() {
    let mut lab = Lab::busy();
    lab.end("stopped").expect("an end without a user's stop");
    assert_eq!(
        (lab.states(), lab.has_queue_alarm()),
        (vec![Stopped, Queued, Queued], true)
    );
    assert!(lab.pause().contains("safe value"), "{}", lab.pause());
    lab.resume()
        .and_then(|()| lab.report_start(CommandState::Written))
        .expect("run 2");
    let outcomes = vec![(
        path("running"),
        ReconcileOutcome::DrivenSafe {
            actual: Value::Bool(false),
        },
    )];
    let epoch = lab.machine.ownership("hall").epoch;
    lab.apply(LogCommand::ReportReconciled {
        node: NodeId(1),
        segment: "hall".into(),
        epoch,
        outcomes,
    })
    .expect("a report");
    assert_eq!(
        (lab.states(), lab.has_queue_alarm(), lab.open()),
        (
            vec![Stopped, Failed, Queued],
            true,
            Err(ErrorCode::StaleRunWriter)
        )
    );
}

#[test]
fn start_that_is_stopped_or_never_delivered_cannot_begin_later() {
    let mut lab = Lab::busy();
    lab.end("done")
        .and_then(|()| lab.run(RunOp::Stop { id: 2 }))
        .expect("a stop");
    assert_eq!(
        lab.append(CommandId([2; 16]).to_string(), None),
        Err(ErrorCode::StaleRunWriter)
    );
    lab.resume().expect("run 3");
    lab.expire_start().expect("a report");
    assert_eq!(
        (lab.states(), lab.has_queue_alarm(), lab.open()),
        (
            vec![Done, Cancelled, Failed],
            true,
            Err(ErrorCode::StaleRunWriter)
        )
    );
}

#[test]
fn start_through_the_tag_has_a_record_and_is_refused_during_a_run_with_other_parameters() {
    let mut lab = Lab::new();
    lab.set("running", Value::Bool(true))
        .and_then(|()| lab.open())
        .expect("a run");
    lab.actor = "bob";
    lab.set("running", Value::Bool(true))
        .expect("the same start again");
    lab.set("top", Value::F64(70.0))
        .expect("a value for the next run");
    assert_eq!(
        lab.set("running", Value::Bool(true)),
        Err(ErrorCode::ProgramBusy)
    );
    lab.end("done").expect("an end");
    assert_eq!(
        (lab.open(), lab.states(), lab.record(1).user.as_str()),
        (Err(ErrorCode::StaleRunWriter), vec![Done], "ann")
    );
    lab.run(RunOp::Start(request(1, false)))
        .expect("a start before the program has reset its tag");
    assert_eq!(
        lab.set("running", Value::Bool(true)),
        Err(ErrorCode::ProgramBusy)
    );
}

#[test]
fn below_level_4_nothing_is_recorded_or_refused() {
    let mut lab = Lab::at_level(FeatureLevel::Three);
    assert_eq!(
        lab.run(RunOp::Start(request(1, true))),
        Err(ErrorCode::LevelNeeded)
    );
    lab.set("running", Value::Bool(true))
        .and_then(|()| lab.open())
        .and_then(|()| lab.set("top", Value::F64(70.0)))
        .expect("a run");
    lab.set("running", Value::Bool(true))
        .and_then(|()| lab.end("failed"))
        .expect("as in version 0.3");
    assert_eq!(lab.machine.run_records(), &RunRecords::default());
}

#[test]
fn queued_run_is_checked_again_at_its_start_and_stays_queued_if_it_is_refused() {
    let narrowed = site_with_tag("top", |top| {
        top.limits = Some(Limits {
            min: 0.0,
            max: 50.0,
        })
    });
    let take = Operation::Control(
        Scope::Device(name("anneal")),
        ControlOp::Take { duration: MINUTE },
    );
    let apply = |site| Operation::ApplySite {
        site,
        expected_version: None,
    };
    for (change, cause) in [
        (apply(narrowed), "50"),
        (
            apply(site_with_tag("top", |top| top.unit = "K".into())),
            "unit",
        ),
        (take, "bob"),
    ] {
        let mut lab = Lab::busy();
        lab.actor = "bob";
        lab.request(change)
            .and_then(|()| lab.end("done"))
            .expect("an end");
        assert_eq!(
            (lab.states(), lab.has_queue_alarm()),
            (vec![Done, Queued, Queued], true)
        );
        assert!(lab.pause().contains(cause), "{}", lab.pause());
    }
}

#[test]
fn control_lock_guards_the_queue_but_anyone_may_pause_it() {
    let mut lab = Lab::busy();
    lab.request(Operation::Control(
        Scope::Device(name("anneal")),
        ControlOp::Take { duration: MINUTE },
    ))
    .expect("control");
    lab.actor = "bob";
    for op in [
        RunOp::Start(request(4, true)),
        RunOp::Stop { id: 2 },
        RunOp::Stop { id: 1 },
        RunOp::Edit(RunEdit {
            position: 1,
            ..edit(3)
        }),
    ] {
        assert_eq!(lab.run(op), Err(ErrorCode::ControlTaken));
    }
    lab.run(RunOp::SetPaused {
        program: name("anneal"),
        paused: true,
    })
    .expect("a pause");
    assert_eq!(lab.resume(), Err(ErrorCode::ControlTaken));
}

#[test]
fn start_needs_the_selection_and_the_second_person_that_the_tag_needs() {
    let mut lab = Lab::new();
    lab.configure(site_with_tag("running", |running| {
        running.select = Some(MINUTE);
        running.two_person = true;
    }));
    lab.add_users();
    lab.act_as("ann");
    let selection = |key| SelectionRequest {
        id: CommandId([key; 16]),
        tag: path("running"),
        value: Some(Value::Bool(true)),
    };
    assert_eq!(
        lab.run(RunOp::Start(request(1, true))),
        Err(ErrorCode::SelectionNeeded)
    );
    for (key, outcome) in [(1, Ok(())), (2, Err(ErrorCode::ProgramBusy))] {
        lab.request(Operation::Select(selection(key)))
            .expect("a selection");
        assert_eq!(
            lab.run(RunOp::Start(request(key, true))),
            Err(ErrorCode::CountersignatureNeeded)
        );
        lab.act_as("bob");
        lab.request(Operation::Countersign(selection(key)))
            .expect("a countersignature");
        lab.act_as("ann");
        assert_eq!(lab.run(RunOp::Start(request(key, true))), outcome);
    }
    assert_eq!(lab.states(), [Starting]);
}

#[test]
fn user_of_another_area_changes_nothing_and_a_revoked_user_starts_nothing() {
    let mut lab = Lab::new();
    lab.add_users();
    lab.act_as("ann");
    lab.queue_three();
    lab.act_as("cleo");
    let pause = RunOp::SetPaused {
        program: name("anneal"),
        paused: true,
    };
    for op in [
        RunOp::Start(request(4, true)),
        RunOp::Stop { id: 1 },
        RunOp::Edit(edit(2)),
        pause,
        report(1, None),
        RunOp::Delete { ids: vec![1] },
    ] {
        assert_eq!(lab.run(op), Err(ErrorCode::Forbidden));
    }
    lab.as_root(AccessOp::Revoke {
        id: CredentialId::from_digest(&digest("ann")),
    });
    lab.act_as("bob");
    lab.end("done").expect("an end");
    assert_eq!(
        (lab.states(), lab.has_queue_alarm()),
        (vec![Done, Queued, Queued], true)
    );
    assert_eq!(
        lab.run(RunOp::Delete { ids: vec![1] }),
        Err(ErrorCode::Forbidden),
        "the run is another user's"
    );
    lab.resume().expect("bob takes the runs over");
    assert_eq!(
        (
            lab.states(),
            lab.record(2).user.as_str(),
            lab.has_queue_alarm()
        ),
        (vec![Done, Starting, Queued], "bob", false)
    );
}

impl Lab {
    /// Returns a lab with authentication, in which ann has started run 1 and queued runs 2 and 3.
    fn with_queue_of_ann(level: FeatureLevel) -> Self {
        let mut lab = Self::at_level(level);
        lab.add_users();
        lab.act_as("ann");
        lab.queue_three();
        lab
    }

    fn log_out_ann(&mut self) {
        let logout = Operation::Access(AccessOp::Revoke {
            id: session_of_ann(),
        });
        self.request(logout).expect("a logout");
    }

    /// Ends run 1, and returns the state of run 2.
    fn next_turn(&mut self) -> RunState {
        self.caller = Some(AuthenticatedCaller {
            authentication: Authentication::Local("root@a".into()),
            from: String::new(),
        });
        self.end("done").expect("an end");
        self.record(2).state
    }

    /// Returns the audit entries that the logbook lists as changes.
    fn changes(&self) -> Vec<String> {
        let changes = self.machine.audit().filter(|entry| entry.is_change());
        changes
            .map(|entry| {
                let actor = &entry.actor;
                let target = &entry.target;
                let reason = &entry.reason;
                format!("{actor} {target} {} ({reason})", entry.detail)
            })
            .collect()
    }
}

fn session_of_ann() -> CredentialId {
    CredentialId::from_digest(&digest("ann"))
}

#[test]
fn queue_outlasts_a_logout_from_level_five() {
    for (level, state) in [(FeatureLevel::Four, Queued), (FeatureLevel::Five, Starting)] {
        let mut lab = Lab::with_queue_of_ann(level);
        lab.log_out_ann();

        assert_eq!(
            lab.run(RunOp::Start(request(4, true))),
            Err(ErrorCode::TokenEnded),
            "the session itself has ended"
        );
        assert_eq!(lab.next_turn(), state);
        assert_eq!(lab.record(2).user, "ann");
    }
}

#[test]
fn queue_of_an_ended_session_still_pauses_when_its_user_loses_access() {
    let disable = |disabled| AccessOp::SetDisabled {
        name: name("ann"),
        disabled,
    };
    let losses = [
        vec![AccessOp::Revoke {
            id: session_of_ann(),
        }],
        vec![AccessOp::SetPassword {
            name: name("ann"),
            password: "another hash".into(),
        }],
        vec![AccessOp::SetGrants {
            name: name("ann"),
            grants: vec![Role::Viewer.into()],
        }],
        vec![AccessOp::RemoveUser { name: name("ann") }],
        vec![disable(true)],
        vec![disable(true), disable(false)],
    ];

    for loss in losses {
        for has_logged_out in [true, false] {
            let mut lab = Lab::with_queue_of_ann(FeatureLevel::Five);
            if has_logged_out {
                lab.log_out_ann();
            }

            // This is longer than a session may be idle.
            lab.now = lab.now.saturating_add(60 * MINUTE);
            loss.iter().for_each(|op| lab.as_root(op.clone()));

            assert_eq!(
                (lab.next_turn(), lab.has_queue_alarm()),
                (Queued, true),
                "{loss:?}, logged out: {has_logged_out}"
            );
        }
    }
}

#[test]
fn queue_of_a_token_ends_with_its_logout() {
    let mut lab = Lab::at_level(FeatureLevel::Five);
    lab.add_users();
    lab.as_root(AccessOp::CreateToken {
        digest: digest("script"),
        label: name("script"),
        user: Some(name("ann")),
        grants: vec![],
        lifetime: 600 * MINUTE,
    });
    lab.act_as("script");
    lab.queue_three();

    let id = CredentialId::from_digest(&digest("script"));
    lab.request(Operation::Access(AccessOp::Revoke { id }))
        .expect("a logout");
    assert_eq!(lab.next_turn(), Queued);
}

#[test]
fn queue_outlasts_any_number_of_later_logins() {
    let mut lab = Lab::with_queue_of_ann(FeatureLevel::Five);
    let revision = lab.machine.access().users["ann"].revision;

    for number in 0..ENDED_CREDENTIALS_MAX + 2 * SESSIONS_MAX {
        lab.now = lab.now.saturating_add(Duration::from_secs(1));
        let login = LogCommand::Access(AccessCommand::Login {
            user: name("ann"),
            revision,
            digest: digest(&number.to_string()),
            from: String::new(),
        });
        let applied = lab.machine.apply(lab.stamp(), login);
        applied.reply.expect("a login");
    }
    assert_eq!(lab.next_turn(), Starting);
}

#[test]
fn edit_of_a_run_is_recorded_with_both_values() {
    let mut lab = Lab::at_level(FeatureLevel::Five);
    lab.queue_three();
    for (actor, value) in [("bob", 300.0), ("ann", 300.0), ("ann", 35.0)] {
        lab.actor = actor;
        lab.run(RunOp::Edit(RunEdit {
            parameters: top(value),
            ..edit(2)
        }))
        .expect("an edit");
    }

    assert_eq!(
        lab.changes(),
        [
            "bob device/anneal run 2: top: 100 degC -> 300 degC (why)",
            "ann device/anneal run 2: top: 300 degC -> 35 degC (why)"
        ]
    );
    let changes = lab.record(2).changes.iter();
    assert_eq!(
        changes
            .map(|change| [&change.user, &change.before, &change.after].map(String::as_str))
            .collect::<Vec<_>>(),
        [
            ["bob", "100 degC", "300 degC"],
            ["ann", "300 degC", "35 degC"]
        ]
    );
}

#[test]
fn record_keeps_only_its_latest_edits() {
    let mut lab = Lab::at_level(FeatureLevel::Five);
    lab.queue_three();
    for number in 0..100 {
        lab.run(RunOp::Edit(RunEdit {
            label: Some(format!("sample number {number}")),
            ..edit(1)
        }))
        .expect("an edit");
    }

    let changes = &lab.record(1).changes;
    assert!((20..100).contains(&changes.len()));
    assert_eq!(changes[changes.len() - 1].after, "\"sample number 99\"");
}

#[test]
fn only_a_user_changes_the_parameter_of_a_program() {
    let mut lab = Lab::at_level(FeatureLevel::Five);
    lab.set("top", Value::F64(20.0)).expect("set");
    lab.set("top", Value::F64(30.0)).expect("set");
    lab.actor = "program hall/anneal";
    lab.set("top", Value::F64(40.0)).expect("set");

    assert_eq!(
        lab.changes(),
        [
            "ann hall/anneal/top top: default -> 20 degC (why)",
            "ann hall/anneal/top top: 20 degC -> 30 degC (why)"
        ]
    );
}

#[test]
fn start_and_stop_are_audited_in_words() {
    let mut lab = Lab::at_level(FeatureLevel::Five);
    lab.queue_three();
    lab.run(RunOp::Stop { id: 1 }).expect("a stop");

    let setpoints = lab
        .machine
        .audit()
        .filter(|entry| entry.action == "setpoint");
    assert_eq!(
        setpoints
            .map(|entry| entry.detail.as_str())
            .collect::<Vec<_>>(),
        ["started run 1 of anneal", "stopped run 1 of anneal"]
    );
}

#[test]
fn changed_limits_are_audited_with_both_values_from_level_five() {
    let site_with = |limit: f64, description: &str| {
        let mut site = site_with_tag("top", |tag| {
            tag.description = description.into();
            tag.limits = Some(Limits {
                min: 0.0,
                max: 2.0 * limit,
            });
            tag.alarms = vec![AlarmSpec {
                name: name("hot"),
                kind: AlarmKind::Levels(Levels {
                    hi: Some(limit),
                    ..Levels::default()
                }),
                ..AlarmSpec::default()
            }];
        });
        let interlock = InterlockSpec {
            description: description.into(),
            stage: InterlockStage::Permit,
            require: format!("hall/anneal/top < {limit}"),
            tags: vec![path("running")],
            max_age: InterlockSpec::MAX_AGE_DEFAULT,
            ..InterlockSpec::default()
        };
        site.interlocks.insert(name("cool"), interlock);
        site
    };

    let changes_at = |level| {
        let mut lab = Lab::at_level(level);
        lab.configure(site_with(60.0, ""));
        lab.configure(site_with(60.0, "only a text"));
        lab.configure(site_with(95.0, "only a text"));
        lab.configure(site(|_| ()));
        lab.changes()
    };
    assert_eq!(changes_at(FeatureLevel::Four), Vec::<String>::new());
    assert_eq!(
        changes_at(FeatureLevel::Five),
        [
            "ann cool interlock added: hall/anneal/top < 60 (why)",
            "ann hall/anneal/top tag limits: 0 to 500 degC -> 0 to 120 degC (why)",
            "ann hall/anneal/top/hot alarm added: hi 60 degC (why)",
            "ann cool interlock require: \"hall/anneal/top < 60\" -> \"hall/anneal/top < 95\" (why)",
            "ann hall/anneal/top tag limits: 0 to 120 degC -> 0 to 190 degC (why)",
            "ann hall/anneal/top/hot alarm limit: 60 degC -> 95 degC (why)",
            "ann cool interlock removed: hall/anneal/top < 95 (why)",
            "ann hall/anneal/top tag limits: 0 to 190 degC -> 0 to 500 degC (why)",
            "ann hall/anneal/top/hot alarm removed: hi 95 degC (why)",
        ]
    );
}

#[test]
fn removed_program_ends_its_runs_and_keeps_their_records() {
    let mut lab = Lab::busy();
    lab.configure(SiteSpec {
        devices: [].into(),
        ..site(|_| ())
    });
    assert_eq!(
        (lab.states(), lab.queue(), lab.has_queue_alarm()),
        (
            vec![Failed, Cancelled, Cancelled],
            RunQueue::default(),
            true
        )
    );
    assert_eq!(lab.record(3).label, "sample 3");
}

#[test]
fn program_is_removed_only_after_its_run_was_asked_to_stop() {
    let mut lab = Lab::at_level(FeatureLevel::Five);
    lab.queue_three();

    let removed = SiteSpec {
        devices: [].into(),
        ..site(|_| ())
    };
    let moved = site(|program| program.segment = name("cryo"));
    for site in [removed.clone(), moved] {
        assert_eq!(lab.machine.runs_stopped_by(&site).len(), 1);
        let apply = Operation::ApplySite {
            site,
            expected_version: None,
        };
        assert_eq!(lab.request(apply), Err(ErrorCode::RunStopping));
    }

    lab.configure(site(|program| program.description = "An oven".into()));
    assert_eq!(lab.states(), [Running, Queued, Queued]);

    // A program that is down never receives its stop, and must still be removable.
    lab.run(RunOp::Stop { id: 1 }).expect("a stop");
    let runs = lab.machine.runs_stopped_by(&removed);
    assert!(lab.machine.is_run_stopping(&runs[0]));
    lab.expire_start().expect("a report");
    assert!(!lab.machine.is_run_stopping(&runs[0]));

    lab.configure(removed);
    assert_eq!(lab.states(), [Failed, Cancelled, Cancelled]);
}

#[test]
fn edit_of_an_outdated_revision_is_refused_with_the_name_of_the_other_user() {
    let mut lab = Lab::at_level(FeatureLevel::Five);
    lab.queue_three();
    let edit_of = |revision, level| {
        RunOp::Edit(RunEdit {
            parameters: top(level),
            expected_revision: Some(revision),
            ..edit(2)
        })
    };

    lab.actor = "bob";
    lab.run(edit_of(0, 30.0)).expect("the first edit");

    let stale = Operation::Run(edit_of(0, 50.0)).into_command(RequestOrigin::new("ann", ""));
    let reply = lab.machine.apply(lab.stamp(), stale).reply;
    let rejection = reply.expect_err("a conflict");
    assert_eq!(rejection.code, ErrorCode::RunStateConflict);
    assert_eq!(
        rejection.message.to_string(),
        "bob has changed run 2 in the meantime"
    );
    assert_eq!(lab.record(2).parameters["top"].value, Value::F64(30.0));

    lab.actor = "ann";
    lab.run(edit_of(1, 50.0)).expect("an informed edit");
    let record = lab.record(2);
    assert_eq!((record.revision, record.edited_by.as_str()), (2, "ann"));
}

#[test]
fn edits_are_not_counted_below_level_5() {
    let mut lab = Lab::busy();
    lab.run(RunOp::Edit(RunEdit {
        position: 1,
        ..edit(3)
    }))
    .expect("a move");
    let record = lab.record(3);
    assert_eq!((record.revision, record.edited_by.as_str()), (0, ""));
}

#[test]
fn restore_fails_the_run_pauses_the_queue_and_skips_ids() {
    let mut lab = Lab::busy();
    let recovery = Recovery {
        source: RecoverySource::Backup,
        site_id: [2; 16],
        node: node(),
        level: FeatureLevel::Four,
        actor: "ann".into(),
    };
    lab.machine.recover(lab.stamp(), recovery, None);
    lab.run(RunOp::Start(RunStart {
        program: None,
        ..request(4, false)
    }))
    .expect("a client's run");
    assert_eq!(
        (lab.states(), lab.has_queue_alarm()),
        (vec![Failed, Queued, Queued, Running], true)
    );
    assert_eq!(lab.machine.run_records().last_id(), 1_004);
}

#[test]
fn run_of_a_client_fails_when_its_reports_stop() {
    let mut lab = Lab::new();
    (1..=2).for_each(|key| {
        lab.run(RunOp::Start(RunStart {
            program: None,
            ..request(key, false)
        }))
        .expect("a client's run")
    });
    lab.now = lab.now.saturating_add(4 * MINUTE);
    lab.run(report(1, None)).expect("a report");
    lab.now = lab.machine.next_timer().expect("a deadline");
    lab.apply(LogCommand::FireTimers).expect("timers");
    assert_eq!(
        (lab.states(), lab.run(RunOp::Delete { ids: vec![1, 2] })),
        (vec![Running, Failed], Err(ErrorCode::RunStateConflict))
    );
    (1..=2).for_each(|id| lab.run(report(id, Some(Done))).expect("an end"));
    assert_eq!(
        (lab.states(), lab.record(1).rows, lab.machine.next_timer()),
        (vec![Done, Failed], 3, None)
    );
    assert_eq!(
        lab.record(2).rows,
        3,
        "a report after the end still counts the rows"
    );
    lab.run(RunOp::Delete { ids: vec![2, 9] })
        .expect("a deletion");
    assert_eq!(lab.states(), [Done]);
}

#[test]
fn full_table_raises_an_alarm_and_drops_the_oldest_finished_run() {
    let mut lab = Lab::new();
    let record = |id| RunRecord {
        state: if id == 1 { Running } else { Done },
        ..RunRecord::new(id, CommandId([0; 16]), lab.now)
    };
    let run_records = RunRecords::new(0, (1..=RUN_RECORDS_MAX as u64).map(record));
    lab.machine = Machine::restore(Dump {
        run_records,
        ..lab.machine.dump()
    });
    lab.run(RunOp::Start(request(1, false))).expect("a run");
    let oldest: Vec<u64> = lab
        .machine
        .run_records()
        .iter()
        .take(2)
        .map(|record| record.id)
        .collect();
    assert_eq!(
        (
            oldest,
            lab.machine.run_records().len(),
            lab.has_alarm("system/runs-full/site")
        ),
        (vec![1, 3], RUN_RECORDS_MAX, true)
    );
}

proptest! {
    /// In any order of requests, each unfinished run is in its queue once, no outcome changes, and
    /// no run waits without a cause.
    #[test]
    fn queue_never_loses_repeats_or_forgets_a_run(events in prop::collection::vec((0..12u8, 1..8u8), 0..40)) {
        let mut lab = Lab::new();
        for (event, number) in events {
            let before = lab.machine.run_records().clone();
            let id = u64::from(number);
            let reply = match event {
                0..=2 => lab.run(RunOp::Start(request(number, event > 0))),
                3 => lab.run(RunOp::Stop { id }),
                4 => lab.run(RunOp::Edit(RunEdit { position: u32::from(number % 3), ..edit(id) })),
                5 => lab.run(RunOp::SetPaused { program: name("anneal"), paused: number == 1 }),
                6 => lab.set("running", Value::Bool(number > 3)),
                7 | 8 => lab.open(),
                9 | 10 => lab.end(["done", "done", "failed", "stopped"][usize::from(number % 4)]),
                _ => lab.expire_start(),
            };
            let records = lab.machine.run_records();
            let queue = lab.queue();
            prop_assert!(reply.is_ok() || *records == before);
            for earlier in before.iter().filter(|record| record.state != Queued) {
                let state = lab.record(earlier.id).state;
                prop_assert!(state == earlier.state || (!earlier.state.has_ended() && !matches!(state, Queued | Starting)));
            }
            let ids_in = |states: &[RunState]| records.iter().filter(|run| states.contains(&run.state)).map(|run| run.id).collect::<Vec<_>>();
            let mut waiting = queue.waiting.clone();
            waiting.sort_unstable();
            prop_assert_eq!((ids_in(&[Queued]), ids_in(&[Starting, Running])), (waiting, Vec::from_iter(queue.current)));
            let is_requested = lab.machine.setpoint(&path("running")).is_some_and(|start| start.value == Value::Bool(true));
            prop_assert!(queue.waiting.is_empty() || queue.pause.is_some() || queue.current.is_some() || is_requested);
        }
    }
}
