//! Tests actions in the replicated state: acceptance, refusal, and expiry of actions that were
//! never dispatched. Also tests the alarm for stalled ramps and the audit of outcomes.

#![expect(
    clippy::panic,
    reason = "a test that cannot continue panics with the unexpected reply"
)]

use labkeeper_machine::{
    ACTIONS_MAX, ActionRequest, CommandKind, CommandReport, EntryStamp, FeatureLevel, LogCommand,
    Machine, NodeInfo, OperateCommand, Operation, RampOp, RampProgress, Rejection, Reply,
    RequestOrigin, SetpointRequest, TagCommand,
};
use labkeeper_model::site::{
    Access, ActionSpec, DeviceSpec, Register, SegmentSpec, SiteSpec, Table, TagSpec, Takeover,
    ValueType, Verify,
};
use labkeeper_model::{
    AlarmId, CommandId, CommandState, ErrorCode, LeaseTerms, Name, NodeId, SessionId, TagPath,
    Timestamp, Value,
};
use std::sync::Arc;
use std::time::Duration;

struct Lab {
    machine: Machine,
    index: u64,
    now: Timestamp,
}

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn path(tag: &str) -> TagPath {
    TagPath::parse(&format!("hall/plc-1/{tag}")).expect("a path")
}

fn site() -> SiteSpec {
    let tag = |address, action| TagSpec {
        source: Register {
            table: Table::Coil,
            address,
        }
        .into(),
        value_type: ValueType::Bool,
        access: Access::ReadWrite,
        action,
        ..TagSpec::default()
    };
    let tags = [
        (name("start"), tag(0, Some(Box::default()))),
        (name("valve"), tag(1, None)),
    ]
    .into();
    let plc = DeviceSpec {
        segment: name("hall"),
        address: "127.0.0.1:502".into(),
        tags,
        ..DeviceSpec::default()
    };
    SiteSpec {
        segments: [(name("hall"), SegmentSpec::default())].into(),
        devices: [(name("plc-1"), plc)].into(),
        ..SiteSpec::default()
    }
}

impl Lab {
    fn new() -> Self {
        let mut lab = Self {
            machine: Machine::new(),
            index: 0,
            now: Timestamp::from_millis(1_000_000),
        };
        let node = NodeInfo {
            name: name("a"),
            instance: [1; 16],
            grpc: "host:1".into(),
            http: "http://host:2".into(),
            reach: vec!["*".into()],
            driver_digests: [].into(),
        };
        lab.apply(LogCommand::InitializeSite {
            level: FeatureLevel::One,
            site_id: [1; 16],
            node,
        })
        .expect("initialized");
        lab.apply_site(site());
        lab
    }

    fn apply(&mut self, command: LogCommand) -> Result<Reply, Rejection> {
        self.index += 1;
        let reply = self
            .machine
            .apply(
                EntryStamp {
                    index: self.index,
                    time: self.now,
                    term: 1,
                },
                command,
            )
            .reply;
        assert_eq!(self.machine.violations(), []);
        reply
    }

    fn apply_site(&mut self, site: SiteSpec) {
        self.apply(
            Operation::ApplySite {
                site,
                expected_version: None,
            }
            .into_command(RequestOrigin::new("ann", "")),
        )
        .expect("applied");
    }

    fn open_session(&mut self) {
        self.apply(LogCommand::OpenSession {
            node: NodeId(1),
            after: SessionId(0),
            terms: LeaseTerms::default(),
        })
        .expect("opened");
    }

    fn run(&mut self, id: u8, tag: &str) -> Result<Arc<TagCommand>, ErrorCode> {
        let deadline = self.now.saturating_add(Duration::from_secs(10));
        let request = Operation::Action(ActionRequest {
            id: CommandId([id; 16]),
            tag: path(tag),
            value: None,
            deadline,
            arguments: String::new(),
            sender: labkeeper_machine::ActionSender::Client,
        })
        .into_command(RequestOrigin::new("ann", ""));
        self.command(request)
    }

    fn cancel(&mut self, id: u8) -> Result<Arc<TagCommand>, ErrorCode> {
        self.command(
            Operation::Cancel {
                id: CommandId([id; 16]),
            }
            .into_command(RequestOrigin::new("bob", "")),
        )
    }

    fn command(&mut self, command: LogCommand) -> Result<Arc<TagCommand>, ErrorCode> {
        match self.apply(command) {
            Ok(Reply::Command(record)) => Ok(record),
            Ok(other) => panic!("{other:?}"),
            Err(rejection) => Err(rejection.code),
        }
    }

    fn report(&mut self, id: u8, state: CommandState, probe_before: Option<Value>) -> u32 {
        let epoch = self.machine.ownership("hall").epoch;
        let report = CommandReport {
            id: CommandId([id; 16]),
            epoch,
            state,
            time: self.now,
            error: None,
            probe_before,
            output: String::new(),
            assignments: vec![],
        };
        let reply = self.apply(LogCommand::ReportCommands {
            node: NodeId(1),
            reports: vec![report],
        });
        let Ok(Reply::Reported { refused }) = reply else {
            panic!("{reply:?}")
        };
        refused
    }

    fn record(&self, id: u8) -> &TagCommand {
        self.machine
            .command(&CommandId([id; 16]))
            .expect("the command is stored")
    }
}

fn error_code(record: &TagCommand) -> Option<ErrorCode> {
    record.error.as_ref().map(|error| error.0)
}

#[test]
fn action_is_accepted_once_and_stores_the_reported_counter() {
    let mut lab = Lab::new();
    lab.open_session();
    let record = lab.run(1, "start").expect("accepted");
    assert_eq!(
        (record.kind, record.state(), record.accepted.clone()),
        (
            CommandKind::Action,
            CommandState::Committed,
            Some(Value::Bool(true))
        )
    );
    assert_eq!(
        lab.run(1, "start").expect("the same command"),
        record,
        "a repeated id does not create a second action"
    );
    assert_eq!(lab.run(1, "valve"), Err(ErrorCode::CommandIdReused));
    assert!(
        lab.machine.setpoint(&path("start")).is_none(),
        "an action does not create a setpoint"
    );

    assert_eq!(
        lab.report(1, CommandState::Dispatched, Some(Value::U64(41))),
        0
    );
    let dispatched = lab.record(1);
    assert_eq!(
        (dispatched.probe_before.clone(), dispatched.dispatched_epoch),
        (
            Some(Value::U64(41)),
            Some(lab.machine.ownership("hall").epoch)
        )
    );
    assert_eq!(lab.machine.outstanding("hall").count(), 1);
    assert_eq!(lab.cancel(1), Err(ErrorCode::NotCancellable));
    lab.report(1, CommandState::Written, None);
    assert_eq!(
        (
            lab.record(1).state(),
            lab.machine.outstanding("hall").count()
        ),
        (CommandState::Written, 0)
    );
    assert_eq!(
        lab.report(1, CommandState::Failed, None),
        1,
        "the action has already ended"
    );
}

#[test]
fn action_that_needs_a_value_is_rejected_without_one() {
    let mut lab = Lab::new();
    let mut site = site();
    lab.raise_level(FeatureLevel::Four);
    for tag in site
        .devices
        .get_mut("plc-1")
        .expect("the device")
        .tags
        .values_mut()
    {
        tag.action = Some(Box::new(ActionSpec {
            needs_value: true,
            ..ActionSpec::default()
        }));
    }
    lab.apply_site(site);
    lab.open_session();
    let rejected = lab.run(1, "start").expect("a command");
    assert_eq!(
        rejected.error.as_ref().map(|(code, _)| *code),
        Some(ErrorCode::BadRequest)
    );
    let value = Some(Value::Bool(false));
    let deadline = rejected.deadline;
    let request = ActionRequest {
        id: CommandId([2; 16]),
        tag: path("start"),
        value,
        deadline,
        arguments: String::new(),
        sender: labkeeper_machine::ActionSender::Client,
    };
    let accepted = lab
        .command(Operation::Action(request).into_command(RequestOrigin::new("ann", "")))
        .expect("a command");
    assert_eq!(accepted.accepted, Some(Value::Bool(false)));
}

/// Returns a lab whose action `start` belongs to a Python driver, and has a timeout and a
/// parameter.
fn lab_with_method() -> Lab {
    use labkeeper_model::site::{DriverKind, PythonLink, PythonOptions, Source};
    let mut lab = Lab::new();
    lab.raise_level(FeatureLevel::Three);
    let action = ActionSpec {
        timeout: Some(Duration::from_secs(60)),
        parameters: vec!["n".into()],
        ..ActionSpec::default()
    };
    let method = |action| TagSpec {
        source: Source::Method { is_pushed: false },
        value_type: ValueType::Bool,
        access: Access::Write,
        action: Some(Box::new(action)),
        ..TagSpec::default()
    };
    let digest = "a".repeat(PythonOptions::DIGEST_LEN);
    let python = PythonOptions {
        code: "stage 1.0".into(),
        digest: digest.clone(),
        class: "Stage".into(),
        link: PythonLink::Tcp,
        ..PythonOptions::default()
    };
    let mut site = site();
    let device = site.devices.get_mut("plc-1").expect("the device");
    device.driver = DriverKind::Python;
    device.python = Some(python);
    device.tags = [
        (name("start"), method(action)),
        (name("plain"), method(ActionSpec::default())),
    ]
    .into();
    lab.apply_site(site);
    let grpc = "host:1".into();
    let http = "http://host:2".into();
    let reach = vec!["*".into()];
    let node = NodeInfo {
        name: name("a"),
        instance: [1; 16],
        grpc,
        http,
        reach,
        driver_digests: [digest].into(),
    };
    lab.apply(LogCommand::UpdateNode {
        id: NodeId(1),
        node,
    })
    .expect("the code is installed");
    lab.open_session();
    lab
}

fn run_with(
    lab: &mut Lab,
    id: u8,
    tag: &str,
    arguments: &str,
) -> Result<Arc<TagCommand>, ErrorCode> {
    let deadline = lab.now.saturating_add(Duration::from_secs(10));
    let request = ActionRequest {
        id: CommandId([id; 16]),
        tag: path(tag),
        value: None,
        deadline,
        arguments: arguments.to_owned(),
        sender: labkeeper_machine::ActionSender::Client,
    };
    lab.command(Operation::Action(request).into_command(RequestOrigin::new("ann", "")))
}

fn report_output(lab: &mut Lab, id: u8, state: CommandState, output: &str) {
    let id = CommandId([id; 16]);
    let epoch = lab.machine.ownership("hall").epoch;
    let report = CommandReport {
        id,
        epoch,
        state,
        time: lab.now,
        error: None,
        probe_before: None,
        output: output.to_owned(),
        assignments: vec![],
    };
    lab.apply(LogCommand::ReportCommands {
        node: NodeId(1),
        reports: vec![report],
    })
    .expect("reported");
}

#[test]
fn action_stores_its_arguments_progress_and_result() {
    let mut lab = lab_with_method();
    assert_eq!(
        run_with(&mut lab, 1, "start", r#"{"n":1}"#)
            .expect("accepted")
            .state(),
        CommandState::Committed
    );
    assert_eq!(
        run_with(&mut lab, 1, "start", r#"{"n":2}"#),
        Err(ErrorCode::CommandIdReused)
    );
    assert_eq!(
        error_code(&run_with(&mut lab, 2, "plain", r#"{"n":1}"#).expect("stored")),
        Some(ErrorCode::BadRequest)
    );
    let too_long = "1".repeat(labkeeper_machine::ACTION_JSON_BYTES_MAX + 1);
    assert_eq!(
        run_with(&mut lab, 3, "start", &too_long),
        Err(ErrorCode::BadRequest)
    );

    assert_eq!(lab.report(1, CommandState::Dispatched, None), 0);
    report_output(&mut lab, 1, CommandState::Dispatched, "half");
    assert_eq!(
        (
            lab.record(1).call.progress.as_str(),
            lab.record(1).steps.len()
        ),
        ("half", 2)
    );
    report_output(&mut lab, 1, CommandState::Written, "[4]");
    report_output(&mut lab, 1, CommandState::Written, "[5]");
    assert_eq!(
        run_with(&mut lab, 1, "start", r#"{"n":1}"#)
            .expect("the same command")
            .call
            .result,
        "[4]"
    );
}

#[test]
fn running_action_is_cancelled_only_by_its_owner_after_a_stop_request() {
    let mut lab = lab_with_method();
    lab.run(1, "start").expect("accepted");
    lab.run(2, "plain").expect("accepted");
    assert_eq!(
        [1, 2].map(|id| lab.report(id, CommandState::Dispatched, None)),
        [0, 0]
    );
    assert_eq!(
        lab.cancel(2),
        Err(ErrorCode::NotCancellable),
        "an action without a timeout has no steps"
    );
    assert_eq!(
        lab.report(1, CommandState::Cancelled, None),
        1,
        "no stop was requested"
    );
    let asked = lab.cancel(1).expect("asked to stop");
    assert_eq!(
        (asked.state(), asked.call.stop_requested_by.as_deref()),
        (CommandState::Dispatched, Some("bob"))
    );
    assert_eq!(lab.report(1, CommandState::Cancelled, None), 0);
    assert_eq!(
        (lab.record(1).state(), error_code(lab.record(1))),
        (CommandState::Cancelled, Some(ErrorCode::Cancelled))
    );
}

#[test]
fn actions_are_not_conflated_and_their_queue_is_bounded() {
    let mut lab = Lab::new();
    lab.open_session();
    let limit = u8::try_from(ACTIONS_MAX).expect("the limit fits in a u8");
    for id in 1..=limit {
        assert_eq!(error_code(&lab.run(id, "start").expect("accepted")), None);
    }
    assert_eq!(
        lab.machine.outstanding("hall").count(),
        ACTIONS_MAX,
        "no action replaced another"
    );
    let busy = lab.run(limit + 1, "start").expect("a command record");
    assert_eq!(
        (busy.state(), error_code(&busy)),
        (CommandState::Rejected, Some(ErrorCode::TooManyActions))
    );
    assert_eq!(
        lab.cancel(1)
            .expect("the action is not dispatched yet")
            .state(),
        CommandState::Cancelled
    );
    assert_eq!(
        lab.cancel(1).expect("cancelling is idempotent").state(),
        CommandState::Cancelled
    );
    assert_eq!(
        error_code(&lab.run(limit + 2, "start").expect("accepted")),
        None,
        "the queue has a free slot again"
    );
}

#[test]
fn action_on_setpoint_tag_and_setpoint_on_action_tag_are_refused() {
    let mut lab = Lab::new();
    assert_eq!(
        error_code(&lab.run(1, "valve").expect("a command record")),
        Some(ErrorCode::TagIsNoAction)
    );
    let request = Operation::Setpoint(SetpointRequest {
        id: CommandId([2; 16]),
        tag: path("start"),
        value: Value::Bool(true),
        expected_revision: None,
        deadline: lab.now.saturating_add(Duration::from_secs(10)),
        ramp_per_s: None,
    })
    .into_command(RequestOrigin::new("ann", ""));
    assert_eq!(
        error_code(&lab.command(request).expect("a command record")),
        Some(ErrorCode::TagIsAction)
    );
    assert_eq!(lab.cancel(9), Err(ErrorCode::UnknownCommand));
}

impl Lab {
    /// Starts the action 1, queues the action 2, and closes the valve with the command 3. All have
    /// a deadline of 10 s.
    fn with_safe_value_behind_an_action(level: FeatureLevel) -> Self {
        let mut lab = Self::new();
        let origin = || RequestOrigin::new("ann", "");
        let members = [NodeId(1)].into();
        lab.apply(Operation::RaiseFeatureLevel { level, members }.into_command(origin()))
            .expect("raised");

        let mut site = site();
        let tags = &mut site.devices.get_mut("plc-1").expect("the device").tags;
        tags.get_mut("valve").expect("the tag").safe = Some(Value::Bool(false));
        lab.apply_site(site);
        lab.open_session();

        lab.run(1, "start").expect("accepted");
        lab.report(1, CommandState::Dispatched, None);
        lab.run(2, "start").expect("accepted");
        lab.set_valve(3, false);
        lab
    }

    fn set_valve(&mut self, id: u8, is_open: bool) {
        let request = Operation::Setpoint(SetpointRequest {
            id: CommandId([id; 16]),
            tag: path("valve"),
            value: Value::Bool(is_open),
            expected_revision: None,
            deadline: self.now.saturating_add(Duration::from_secs(10)),
            ramp_per_s: None,
        });
        self.command(request.into_command(RequestOrigin::new("ann", "")))
            .expect("accepted");
    }

    fn advance(&mut self, seconds: u64) {
        self.now = self.now.saturating_add(Duration::from_secs(seconds));
    }

    fn extension_s(&self, id: u8) -> u64 {
        let record = self.record(id);
        self.machine.deadline_extension(record, self.now).as_secs()
    }

    fn end_session(&mut self) {
        let node = NodeId(1);
        let session = self.machine.session(node).expect("open").id;
        self.apply(LogCommand::EndSession { node, session })
            .expect("ended");
    }
}

#[test]
fn deadline_of_a_safe_value_does_not_run_while_an_earlier_action_is_open() {
    let mut lab = Lab::with_safe_value_behind_an_action(FeatureLevel::NEWEST);
    lab.advance(10);
    lab.report(2, CommandState::Expired, None);
    lab.advance(50);
    assert_eq!([lab.extension_s(2), lab.extension_s(3)], [0, 60]);

    lab.report(1, CommandState::Written, None);
    lab.run(4, "start").expect("accepted");
    lab.advance(5);
    assert_eq!(lab.extension_s(3), 60, "a later action does not delay it");

    lab.set_valve(5, true);
    lab.advance(5);
    assert_eq!(lab.extension_s(5), 0, "another value gets no extension");

    lab.cancel(4).expect("cancelled");
    lab.advance(1);
    lab.set_valve(6, false);
    lab.advance(5);
    assert_eq!(lab.extension_s(6), 0, "it has waited for no action");
}

#[test]
fn safe_value_behind_an_action_outlasts_a_time_without_an_owner_from_level_6() {
    for (level, state) in [
        (FeatureLevel::Five, CommandState::Unknown),
        (FeatureLevel::Six, CommandState::Committed),
    ] {
        let mut lab = Lab::with_safe_value_behind_an_action(level);
        lab.end_session();
        lab.advance(60);
        lab.apply(LogCommand::ExpireCommands).expect("done");

        assert_eq!(lab.record(2).state(), CommandState::Expired);
        assert_eq!(lab.record(3).state(), state);
        assert!(
            lab.machine.next_deadline().is_none_or(|due| due > lab.now),
            "the leader would propose the expiry again and again"
        );
    }
}

#[test]
fn undispatched_action_expires_but_dispatched_action_does_not() {
    let mut lab = Lab::new();
    lab.open_session();
    for id in 1..=2 {
        lab.run(id, "start").expect("accepted");
    }
    lab.report(1, CommandState::Dispatched, None);
    let session = lab.machine.session(NodeId(1)).expect("open").id;
    lab.apply(LogCommand::EndSession {
        node: NodeId(1),
        session,
    })
    .expect("ended");
    lab.now = lab.now.saturating_add(Duration::from_secs(11));
    lab.apply(LogCommand::ExpireCommands).expect("done");
    assert_eq!(
        lab.record(2).state(),
        CommandState::Expired,
        "it had an owner, but an action is never sent before its dispatch is committed"
    );
    assert_eq!(
        lab.record(1).state(),
        CommandState::Dispatched,
        "the next owner determines the outcome"
    );

    let mut site_without_tag = site();
    site_without_tag
        .devices
        .get_mut("plc-1")
        .expect("the device")
        .tags
        .remove("start");
    lab.apply_site(site_without_tag);
    assert_eq!(lab.record(1).state(), CommandState::Unknown);
}

#[test]
fn written_action_is_outstanding_while_its_tag_has_verify() {
    let mut lab = Lab::new();
    let mut verified = site();
    let start = verified
        .devices
        .get_mut("plc-1")
        .and_then(|plc| plc.tags.get_mut("start"))
        .expect("the tag is configured");
    start.action = None;
    start.verify = Some(Verify {
        readback: name("valve"),
        tolerance: 0.0,
        relative: 0.0,
        timeout: Duration::from_secs(2),
    });
    lab.open_session();
    lab.run(1, "start").expect("accepted");
    lab.report(1, CommandState::Written, None);
    for (site, outstanding) in [(verified, 1), (site(), 0)] {
        lab.apply_site(site);
        assert_eq!(lab.machine.outstanding("hall").count(), outstanding);
    }
}

impl Lab {
    fn raise_level(&mut self, level: FeatureLevel) {
        self.apply(
            Operation::RaiseFeatureLevel {
                level,
                members: [NodeId(1)].into(),
            }
            .into_command(RequestOrigin::new("ann", "")),
        )
        .expect("raised");
    }

    fn submit(&mut self, id: u8, tag: &str, value: Value) {
        let deadline = self.now.saturating_add(Duration::from_secs(10));
        let request = SetpointRequest {
            id: CommandId([id; 16]),
            tag: path(tag),
            value,
            expected_revision: None,
            deadline,
            ramp_per_s: None,
        };
        self.command(
            Operation::Setpoint(request).into_command(RequestOrigin::new("ann", "pump down")),
        )
        .expect("accepted");
    }

    /// Creates a site with a ramp to 100 A. The owner restarted during the ramp, so the tag has a
    /// write hold.
    fn with_held_ramp(level: FeatureLevel) -> Self {
        let mut lab = Self::new();
        lab.raise_level(level);
        let mut site = site();
        let current = TagSpec {
            source: Register {
                table: Table::Holding,
                address: 0,
            }
            .into(),
            value_type: ValueType::F32,
            access: Access::ReadWrite,
            unit: "A".into(),
            takeover: Takeover::Hold,
            ramp_per_s: Some(0.5),
            ..TagSpec::default()
        };
        site.devices
            .get_mut("plc-1")
            .expect("the device")
            .tags
            .insert(name("current"), current);
        lab.apply_site(site);
        lab.open_session();
        lab.submit(1, "current", Value::F64(100.0));
        let epoch = lab.machine.ownership("hall").epoch;
        let progress = RampProgress::Started(Value::F64(0.0));
        let segment = "hall".to_owned();
        let tag = path("current");
        let command = CommandId([1; 16]);
        lab.apply(LogCommand::Operate(OperateCommand::ReportRamp {
            node: NodeId(1),
            segment,
            epoch,
            tag,
            command,
            progress,
        }))
        .expect("started");
        lab.report(1, CommandState::Dispatched, None);
        assert_eq!(lab.stalled_alarm_text(), None);
        lab.apply(LogCommand::EndSession {
            node: NodeId(1),
            session: SessionId(1),
        })
        .expect("ended");
        lab.apply(LogCommand::OpenSession {
            node: NodeId(1),
            after: SessionId(1),
            terms: LeaseTerms::default(),
        })
        .expect("opened");
        assert!(lab.machine.hold(&path("current")).is_some());
        lab
    }

    /// Returns the text of the ramp-stalled alarm, if it is active.
    fn stalled_alarm_text(&self) -> Option<String> {
        let alarm = self
            .machine
            .alarm(&AlarmId::parse("system/ramp-stalled/plc-1").expect("an id"))?;
        alarm.condition.is_active().then(|| alarm.text.to_string())
    }
}

#[test]
fn a_held_ramp_has_an_alarm_until_an_operator_decides() {
    let tag = path("current");
    let decisions = [
        Operation::ReleaseHold {
            tag: tag.clone(),
            adopt: None,
        },
        Operation::ReleaseHold {
            tag: tag.clone(),
            adopt: Some(Value::F64(23.0)),
        },
        Operation::Ramp {
            tag: tag.clone(),
            op: RampOp::Pause,
        },
        Operation::Ramp {
            tag,
            op: RampOp::Stop,
        },
        Operation::ApplySite {
            site: site(),
            expected_version: None,
        },
    ];
    for decision in decisions {
        let mut lab = Lab::with_held_ramp(FeatureLevel::Three);
        let text = lab.stalled_alarm_text().expect("an alarm");
        assert!(text.contains("hall/plc-1/current to 100 A"), "{text}");
        lab.apply(decision.clone().into_command(RequestOrigin::new("bob", "")))
            .expect("done");
        assert_eq!(lab.stalled_alarm_text(), None, "{decision:?}");
    }
}

#[test]
fn a_held_ramp_has_no_alarm_before_level_three() {
    let mut lab = Lab::with_held_ramp(FeatureLevel::Two);
    assert_eq!(lab.stalled_alarm_text(), None);
    lab.raise_level(FeatureLevel::Three);
    assert!(lab.stalled_alarm_text().is_some());
}

#[test]
fn the_audit_records_each_unsuccessful_outcome_from_level_three_on() {
    use CommandState::{Expired, Failed, Unknown, Verified, VerifyFailed};
    let outcomes = |level| {
        let mut lab = Lab::new();
        lab.raise_level(level);
        // Without an owner, the state machine ends this action by itself.
        lab.open_session();
        lab.apply(LogCommand::EndSession {
            node: NodeId(1),
            session: SessionId(1),
        })
        .expect("ended");
        lab.run(9, "start").expect("accepted");
        lab.now = lab.now.saturating_add(Duration::from_secs(11));
        lab.apply(LogCommand::ExpireCommands).expect("expired");
        lab.apply(LogCommand::OpenSession {
            node: NodeId(1),
            after: SessionId(1),
            terms: LeaseTerms::default(),
        })
        .expect("opened");
        for (id, state) in (1..).zip([Failed, Verified, VerifyFailed, Expired, Unknown]) {
            lab.submit(id, "valve", Value::Bool(true));
            assert_eq!(
                [lab.report(id, state, None), lab.report(id, state, None)],
                [0, 1],
                "a repeated report is refused"
            );
        }
        assert_eq!(lab.machine.audit_chain_violation(), None);
        lab.machine
            .audit()
            .filter(|entry| entry.action == "outcome")
            .cloned()
            .collect::<Vec<_>>()
    };
    assert!(outcomes(FeatureLevel::Two).is_empty());
    let entries = outcomes(FeatureLevel::Three);
    let found: Vec<_> = entries
        .iter()
        .map(|entry| (entry.command_id.expect("an id").0[0], entry.after.as_str()))
        .collect();
    assert_eq!(
        found,
        [
            (9, "expired"),
            (1, "failed"),
            (3, "verify_failed"),
            (4, "expired"),
            (5, "unknown")
        ]
    );
    let failed = &entries[1];
    assert!(
        failed.detail.starts_with(&format!(
            "failed: setpoint true by ann: {} ",
            ErrorCode::WriteFailed
        )),
        "{failed:?}"
    );
    assert_eq!(
        (
            failed.target.as_str(),
            failed.reason.as_str(),
            failed.refused
        ),
        ("hall/plc-1/valve", "pump down", None)
    );
}

impl Lab {
    /// Creates a lab in which `halt` stops the valve.
    fn with_stop_action() -> Self {
        let mut lab = Self::new();
        let mut site = site();
        lab.raise_level(FeatureLevel::Four);
        let tags = &mut site.devices.get_mut("plc-1").expect("the device").tags;
        let halt = TagSpec {
            source: Register {
                table: Table::Coil,
                address: 2,
            }
            .into(),
            ..tags["start"].clone()
        };
        let valve = TagSpec {
            stop: Some(name("halt")),
            ..tags["valve"].clone()
        };
        tags.insert(name("halt"), halt);
        tags.insert(name("valve"), valve);
        lab.apply_site(site);
        lab.open_session();
        lab
    }
}

#[test]
fn stop_passes_a_full_queue_and_cancels_only_earlier_commands() {
    let mut lab = Lab::with_stop_action();
    for id in (1..).take(ACTIONS_MAX) {
        lab.run(id, "start").expect("stored");
    }
    lab.report(1, CommandState::Dispatched, None);
    lab.submit(100, "valve", Value::Bool(true));
    assert_eq!(
        lab.run(101, "halt").expect("stored").state(),
        CommandState::Committed
    );
    assert_eq!(
        [2, 100].map(|id| lab.record(id).state()),
        [CommandState::Cancelled; 2]
    );
    assert_eq!(lab.record(1).call.stop_requested_by.as_deref(), Some("ann"));
    lab.submit(102, "valve", Value::Bool(true));
    lab.run(101, "halt").expect("a retry");
    assert_eq!(lab.record(102).state(), CommandState::Committed);
    assert!(
        lab.machine
            .accept_as_stop(&path("halt"), Some(&Value::Bool(false)), "")
            .is_none()
    );
}

#[test]
fn stop_withdraws_a_setpoint_that_only_its_echo_has_verified() {
    let mut lab = Lab::with_stop_action();
    lab.submit(1, "valve", Value::Bool(true));
    lab.report(1, CommandState::Verified, None);
    lab.run(2, "halt").expect("stored");
    assert_eq!(
        lab.machine
            .setpoint(&path("valve"))
            .map(|setpoint| setpoint.state),
        Some(CommandState::Cancelled)
    );
}

#[test]
fn halt_without_a_stop_action_cancels_only_unwritten_commands() {
    let mut lab = Lab::new();
    lab.raise_level(FeatureLevel::Four);
    lab.open_session();
    for (id, before, after) in [
        (1, CommandState::Dispatched, CommandState::Cancelled),
        (2, CommandState::Written, CommandState::Written),
    ] {
        lab.submit(id, "valve", Value::Bool(true));
        lab.report(id, before, None);
        lab.apply(
            Operation::Ramp {
                tag: path("valve"),
                op: RampOp::Halt,
            }
            .into_command(RequestOrigin::new("bob", "")),
        )
        .expect("halted");
        assert_eq!(lab.record(id).state(), after);
    }
}
