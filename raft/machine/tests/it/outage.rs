//! Tests which ramps, restores and programs continue after an outage, and how a user resumes or
//! ends the others.

mod forced;
mod home_return;
mod team_routes;
mod unseen;

use labkeeper_alarm::AlarmReport;
use labkeeper_machine::outage::{OutageCheck, Work};
use labkeeper_machine::restores::{RestoreRequest, RestoreRow, RestoreState};
use labkeeper_machine::runs::{RunAppend, RunEnd, RunStep};
use labkeeper_machine::{
    ActionRequest, AlarmCommand, CommandReport, ConditionReport, EntryStamp, FeatureLevel,
    LogCommand, Machine, NodeInfo, Operation, RampOp, RampState, ReconcileOutcome, RequestOrigin,
    SetpointRequest,
};
use labkeeper_model::site::{
    Access, ActionSpec, DeviceSpec, DriverKind, PythonOptions, Register, SegmentSpec, SiteSpec,
    Table, TagSpec, Takeover, ValueType,
};
use labkeeper_model::{
    AlarmId, CommandId, CommandState, ErrorCode, LeaseTerms, Name, NodeId, Revision, SessionId,
    SystemAlarm, TagPath, Timestamp, Value,
};
use std::sync::Arc;
use std::time::Duration;

const NODE: NodeId = NodeId(1);
const RESTORE: Work = Work::Restore(CommandId([0xff; 16]));
const DAYS_S: u64 = 3 * 86_400;

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn path(tag: &str) -> TagPath {
    let device = match tag {
        "running" => "anneal",
        "gas" => "valve",
        _ => "psu",
    };
    TagPath::parse(&format!("hall/{device}/{tag}")).expect("a path")
}

fn program() -> Work {
    Work::Program(name("anneal"))
}

fn all_work() -> [Work; 3] {
    [program(), RESTORE, Work::Ramp(path("field"))]
}

fn site(takeover: Takeover) -> SiteSpec {
    let tag = |value_type, ramp_per_s| TagSpec {
        source: Register {
            table: Table::Holding,
            address: 0,
        }
        .into(),
        access: Access::ReadWrite,
        value_type,
        ramp_per_s,
        takeover,
        safe: (value_type == ValueType::F32).then_some(Value::F64(0.0)),
        ..TagSpec::default()
    };
    let rates = [
        ("cooling", None),
        ("heater", Some(1.0)),
        ("gas", None),
        ("pump", None),
        ("voltage", None),
        ("field", Some(1.0)),
    ];
    let tags = rates
        .into_iter()
        .map(|(text, rate)| (name(text), tag(ValueType::F32, rate)))
        .collect();
    let psu = DeviceSpec {
        segment: name("hall"),
        address: "127.0.0.1:502".into(),
        tags,
        ..DeviceSpec::default()
    };
    let anneal = DeviceSpec {
        segment: name("hall"),
        driver: DriverKind::Python,
        python: Some(PythonOptions::default()),
        tags: [(name("running"), tag(ValueType::Bool, None))]
            .into_iter()
            .collect(),
        ..DeviceSpec::default()
    };
    let valve = DeviceSpec {
        address: "127.0.0.1:503".into(),
        ..psu.clone()
    };
    let devices = [
        (name("psu"), psu),
        (name("valve"), valve),
        (name("anneal"), anneal),
    ]
    .into();
    SiteSpec {
        segments: [(name("hall"), SegmentSpec::default())].into(),
        devices,
        ..SiteSpec::default()
    }
}

struct Lab {
    machine: Machine,
    now: Timestamp,
}

impl Lab {
    fn new() -> Self {
        Self::with(FeatureLevel::Four, site(Takeover::Adopt))
    }

    /// A program has switched the pump on, a restore ramps the heater, and a user ramps the field.
    fn with(level: FeatureLevel, site: SiteSpec) -> Self {
        let mut lab = Self {
            machine: Machine::new(),
            now: Timestamp::from_millis(1_000_000),
        };
        let grpc = "host:1".into();
        let http = "http://host:2".into();
        let node = NodeInfo {
            name: name("a"),
            instance: [1; 16],
            grpc,
            http,
            reach: vec!["*".into()],
            driver_digests: [].into(),
        };
        lab.apply(LogCommand::InitializeSite {
            level,
            site_id: [1; 16],
            node,
        })
        .expect("initialized");
        let mut dump = lab.machine.dump();
        dump.site = Arc::new(site);
        dump.nodes
            .get_mut(&NODE)
            .expect("the node")
            .driver_digests
            .insert(PythonOptions::default().digest);
        lab.machine = Machine::restore(dump);
        lab.restart_after(0);

        let step = Some(RunStep {
            kind: "sleep".into(),
            state: "running".into(),
            wait_ms: Some(1_000_000),
            ..RunStep::default()
        });
        let run = RunAppend {
            device: name("anneal"),
            run: "1".into(),
            attempt: 1,
            writer: "a".into(),
            code: "v1".into(),
            step,
            end: None,
            pause_if_forced: false,
            claim: None,
        };
        lab.request(Operation::AppendRun(run)).expect("a run");
        lab.set("pump", "program hall/anneal");
        lab.report("pump", CommandState::Verified);
        let row = |tag| RestoreRow {
            tag: path(tag),
            value: Value::F64(5.0),
            unit: String::new(),
            wait: true,
            before: None,
            revision: Revision(0),
        };
        let rows = ["cooling", "heater", "gas"].map(row).into();
        let restore = RestoreRequest {
            id: CommandId([0xff; 16]),
            preset: name("heat"),
            undoes: None,
            deadline: lab.after(10),
            rows,
            equal_rows: vec![],
        };
        lab.request(Operation::StartRestore(restore))
            .expect("a restore");
        lab.report("cooling", CommandState::Verified);
        lab.report("heater", CommandState::Dispatched);
        lab.set("field", "ann");
        lab.report("field", CommandState::Dispatched);
        lab
    }

    fn after(&self, seconds: u64) -> Timestamp {
        self.now.saturating_add(Duration::from_secs(seconds))
    }

    fn apply(&mut self, command: LogCommand) -> Result<(), ErrorCode> {
        self.machine = Machine::restore(self.machine.dump());
        let stamp = EntryStamp {
            index: self.machine.applied() + 1,
            time: self.now,
            term: 1,
        };
        self.machine
            .apply(stamp, command)
            .reply
            .map(drop)
            .map_err(|rejection| rejection.code)
    }

    fn request(&mut self, operation: Operation) -> Result<(), ErrorCode> {
        self.apply(operation.into_command(RequestOrigin::new("ann", "")))
    }

    fn set(&mut self, tag: &str, actor: &str) {
        self.set_to(tag, 5.0, actor);
    }

    fn set_to(&mut self, tag: &str, value: f64, actor: &str) {
        let id = CommandId(u128::from(self.machine.applied()).to_be_bytes());
        let deadline = self.after(10);
        let request = SetpointRequest {
            id,
            tag: path(tag),
            value: Value::F64(value),
            expected_revision: None,
            deadline,
            ramp_per_s: None,
        };
        self.apply(Operation::Setpoint(request).into_command(RequestOrigin::new(actor, "")))
            .expect("a command");
    }

    fn command_of(&self, tag: &str) -> CommandId {
        self.machine
            .setpoint(&path(tag))
            .expect("a setpoint")
            .command_id
    }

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

    fn report_fault(&mut self, device: &str, report: AlarmReport) {
        let reports = vec![ConditionReport {
            alarm: AlarmId::comm_fault(&name("hall"), &name(device)),
            at: self.now,
            report,
        }];
        let epoch = self.machine.ownership("hall").epoch;
        self.apply(LogCommand::Alarm(AlarmCommand::Report {
            node: NODE,
            segment: "hall".into(),
            epoch,
            reports,
        }))
        .expect("a report");
        self.now = self.after(60);
        self.apply(LogCommand::FireTimers).expect("timers");
    }

    fn restart_after(&mut self, seconds: u64) {
        self.now = self.after(seconds);
        let after = self
            .machine
            .session(NODE)
            .map_or(SessionId(0), |session| session.id);
        self.apply(LogCommand::OpenSession {
            node: NODE,
            after,
            terms: LeaseTerms::default(),
        })
        .expect("a session");
    }

    fn correct_time_by(&mut self, seconds: u64) {
        self.request(Operation::CorrectTime {
            to: self.after(seconds),
            corrections: 0,
        })
        .expect("corrected");
        self.now = self.after(seconds);
    }

    fn checks(&self, problem: &str) -> Vec<OutageCheck> {
        self.machine
            .suspended_work()
            .map(|(work, outage)| OutageCheck {
                work: work.clone(),
                index: outage.index,
                problem: problem.into(),
            })
            .collect()
    }

    fn report_checks(&mut self, checks: Vec<OutageCheck>) {
        for check in checks {
            self.apply(LogCommand::ReportOutageCheck(check))
                .expect("a report");
        }
    }

    fn resolve(&mut self, work: Work, resume: bool) -> Result<(), ErrorCode> {
        self.request(Operation::ResolveOutage { work, resume })
    }

    fn is_blocked(&self, tag: &str) -> bool {
        self.machine.is_suspended(
            self.machine
                .command(&self.command_of(tag))
                .expect("a command"),
        )
    }

    fn has_alarm(&self) -> bool {
        self.machine
            .alarm(&AlarmId::parse("system/outage/site").expect("an id"))
            .is_some_and(|alarm| alarm.condition.is_active())
    }

    fn is_all_paused(&self) -> bool {
        all_work()
            .iter()
            .all(|work| self.machine.is_paused_by_outage(work))
            && self.has_alarm()
            && self.is_blocked("heater")
    }

    fn is_all_running(&self) -> bool {
        self.machine.suspended_work().next().is_none() && !self.has_alarm()
    }
}

#[test]
fn long_outage_pauses_all_work_until_it_is_resumed() {
    let mut lab = Lab::new();
    lab.restart_after(DAYS_S);
    lab.restart_after(1);
    lab.report_checks(lab.checks(""));
    assert!(lab.is_all_paused());
    lab.set("cooling", "ann");
    assert!(!lab.is_blocked("cooling"), "a user can prepare the lab");
    assert_eq!(
        lab.request(Operation::Ramp {
            tag: path("heater"),
            op: RampOp::Resume
        }),
        Err(ErrorCode::BadRequest)
    );
    lab.request(Operation::Ramp {
        tag: path("field"),
        op: RampOp::Resume,
    })
    .expect("resumed");
    lab.resolve(RESTORE, true).expect("resumed");
    assert!(lab.has_alarm() && !lab.is_blocked("heater"));
    lab.resolve(program(), true).expect("resumed");
    assert!(lab.is_all_running());
}

#[test]
fn paused_work_keeps_the_length_of_its_outage() {
    let mut lab = Lab::with(FeatureLevel::Five, site(Takeover::Adopt));
    let hours = |lab: &Lab| {
        let outage = lab.machine.suspension(&program()).expect("paused work");
        outage.lasted.as_secs() / 3_600
    };

    lab.restart_after(DAYS_S);
    assert_eq!(hours(&lab), 72);

    lab.restart_after(5 * 3_600);
    assert_eq!(hours(&lab), 72, "the wait for a user is not part of it");

    lab.correct_time_by(3_600);
    assert_eq!(hours(&lab), 73, "the clock had missed an hour");
}

#[test]
fn short_outage_continues_only_after_a_current_check() {
    let mut lab = Lab::new();
    lab.restart_after(2);
    let outdated = lab.checks("");
    lab.restart_after(2);
    lab.report_checks(outdated);
    lab.report("heater", CommandState::Verified);
    assert!(
        lab.is_blocked("field") && !lab.has_alarm() && lab.machine.setpoint(&path("gas")).is_none()
    );
    lab.report_checks(lab.checks(""));
    assert!(lab.is_all_running() && !lab.is_blocked("gas"));
}

#[test]
fn lost_setpoint_pauses_after_a_short_outage() {
    let mut lab = Lab::new();
    assert!(
        lab.machine
            .commands_of(&program())
            .into_keys()
            .eq([path("pump")])
    );
    lab.restart_after(2);
    lab.report_checks(lab.checks("it is off"));
    assert!(lab.is_all_paused());
}

#[test]
fn program_relies_on_the_preset_that_it_has_restored() {
    let mut lab = Lab::new();
    let mut restore = RestoreRequest::clone(&lab.machine.restores()[0].request);
    restore.rows.truncate(1);
    restore.id = CommandId([0xfe; 16]);
    restore.preset = name("bias");
    restore.rows[0].tag = path("voltage");
    lab.apply(
        Operation::StartRestore(restore)
            .into_command(RequestOrigin::new("program hall/anneal", "")),
    )
    .expect("a restore");
    lab.report("voltage", CommandState::Verified);
    assert_eq!(
        lab.machine.tags_to_check(&program()),
        [path("pump"), path("voltage")]
    );
}

#[test]
fn owner_can_request_a_check_after_a_quick_restart_of_a_device() {
    let mut lab = Lab::new();
    lab.report_checks(
        all_work()
            .map(|work| OutageCheck {
                work,
                index: OutageCheck::REQUEST,
                problem: String::new(),
            })
            .into(),
    );
    assert!(lab.is_blocked("heater") && !lab.has_alarm());
    lab.report_checks(lab.checks("it is off"));
    assert!(lab.is_all_paused());
}

#[test]
fn outages_without_a_check_between_them_add_up() {
    let mut lab = Lab::new();
    lab.restart_after(200);
    lab.restart_after(200);
    assert!(lab.is_all_paused());
}

#[test]
fn late_renewal_or_exit_does_not_hide_a_long_loss_of_quorum() {
    for is_planned in [false, true] {
        let mut lab = Lab::new();
        let session = lab.machine.session(NODE).expect("a session").id;
        lab.now = lab.after(DAYS_S);
        lab.apply(LogCommand::RenewSession {
            node: NODE,
            session,
            seq: 1,
        })
        .expect("renewed");
        let exit = if is_planned {
            LogCommand::EndSession {
                node: NODE,
                session,
            }
        } else {
            LogCommand::ExpireSession {
                node: NODE,
                session,
                seq: 1,
            }
        };
        lab.apply(exit).expect("ended");
        lab.restart_after(2);
        assert!(lab.is_all_paused());
    }
}

#[test]
fn long_fault_of_a_device_is_an_outage() {
    let mut lab = Lab::new();
    lab.now = lab.after(1);
    lab.report_fault(
        "psu",
        AlarmReport::Active {
            severity: 1,
            value: None,
        },
    );
    assert!(lab.is_blocked("heater") && lab.machine.suspension(&program()).is_none());
    lab.now = lab.after(DAYS_S);
    lab.report_fault("psu", AlarmReport::Clear { value: None });
    assert!(lab.is_all_paused());
}

#[test]
fn clock_that_is_set_late_reveals_a_long_outage() {
    let mut lab = Lab::new();
    lab.restart_after(2);
    lab.report_checks(lab.checks(""));
    lab.correct_time_by(DAYS_S);
    assert!(lab.is_all_paused());

    let mut lab = Lab::new();
    lab.now = lab.after(5);
    lab.correct_time_by(DAYS_S);
    assert!(lab.is_all_paused(), "the clock was set before the takeover");

    let mut lab = Lab::new();
    lab.correct_time_by(DAYS_S);
    assert!(lab.is_all_running(), "there was no outage");
}

#[test]
fn ended_work_writes_nothing_more() {
    let mut lab = Lab::new();
    lab.restart_after(DAYS_S);
    lab.set("voltage", "program hall/anneal");
    assert!(lab.is_blocked("voltage"));
    for work in all_work() {
        lab.resolve(work, false).expect("ended");
    }
    assert_eq!(lab.machine.restores()[0].state, RestoreState::Cancelled);
    assert_eq!(
        ["heater", "field"].map(|tag| lab.machine.ramp(&path(tag)).map(|ramp| ramp.state)),
        [Some(RampState::Stopping); 2]
    );
    assert_eq!(
        lab.machine
            .setpoint(&path("voltage"))
            .expect("a setpoint")
            .state,
        CommandState::Cancelled
    );
    assert!(
        lab.machine.is_paused_by_outage(&program()),
        "its process does not know of the stop yet"
    );
    lab.report("running", CommandState::Written);
    assert!(lab.machine.suspension(&program()).is_none());
}

#[test]
fn ended_program_finishes_its_ramp_to_the_safe_value() {
    let mut lab = Lab::new();
    lab.set_to("field", 0.0, "program hall/anneal");
    lab.report("field", CommandState::Dispatched);
    lab.restart_after(DAYS_S);
    lab.resolve(program(), false).expect("ended");
    lab.report("running", CommandState::Written);
    assert_eq!(
        lab.machine
            .setpoint(&path("field"))
            .expect("a setpoint")
            .state,
        CommandState::Dispatched
    );
    assert!(
        !lab.is_blocked("field")
            && lab
                .machine
                .ramp(&path("field"))
                .is_none_or(|ramp| ramp.state == RampState::Ramping)
    );
}

#[test]
fn write_hold_refuses_the_resume() {
    let mut lab = Lab::with(FeatureLevel::Four, site(Takeover::Hold));
    lab.restart_after(DAYS_S);
    assert_eq!(
        all_work().map(|work| lab.resolve(work, true)),
        [Err(ErrorCode::Held); 3]
    );
    assert!(lab.is_all_paused());
}

#[test]
fn nothing_waits_if_unattended_or_below_level_four() {
    for (level, resume_unattended) in [(FeatureLevel::Four, true), (FeatureLevel::Three, false)] {
        let mut lab = Lab::with(
            level,
            SiteSpec {
                resume_unattended,
                ..site(Takeover::Adopt)
            },
        );
        lab.restart_after(DAYS_S);
        assert!(lab.is_all_running());
    }
}

#[test]
fn reassert_waits_for_a_user_after_a_long_outage() {
    for is_device_late in [false, true] {
        let mut lab = Lab::with(FeatureLevel::Four, site(Takeover::Reassert));
        let is_held = |lab: &Lab, tag| lab.machine.hold(&path(tag)).is_some();
        lab.restart_after(2);
        assert!(!is_held(&lab, "pump"), "a failover reasserts");
        if is_device_late {
            lab.report_fault(
                "psu",
                AlarmReport::Active {
                    severity: 1,
                    value: None,
                },
            );
            assert!(!lab.machine.has_fault_outdated_reassert(&path("pump")));
            lab.now = lab.after(DAYS_S);
            lab.apply(LogCommand::FireTimers).expect("timers");
            assert!(lab.machine.has_fault_outdated_reassert(&path("pump")));
        } else {
            lab.restart_after(DAYS_S);
            lab.restart_after(2);
            assert!(is_held(&lab, "pump") && is_held(&lab, "cooling"));
        }
        let read = |tag, value| {
            (
                path(tag),
                ReconcileOutcome::Held {
                    actual: Value::F64(value),
                },
            )
        };
        let epoch = lab.machine.ownership("hall").epoch;
        let outcomes = vec![read("pump", 0.0), read("cooling", 5.0)];
        lab.apply(LogCommand::ReportReconciled {
            node: NODE,
            segment: "hall".into(),
            epoch,
            outcomes,
        })
        .expect("a report");
        let alarm = AlarmId::parse("system/outage/holds").expect("an id");
        let has_alarm = |lab: &Lab| {
            lab.machine
                .alarm(&alarm)
                .is_some_and(|alarm| alarm.condition.is_active())
        };
        assert!(is_held(&lab, "pump") && !is_held(&lab, "cooling") && has_alarm(&lab));
        lab.request(Operation::ReleaseHold {
            tag: path("pump"),
            adopt: None,
        })
        .expect("confirmed");
        assert!(!has_alarm(&lab));
    }
}

#[test]
fn retry_does_not_reach_a_restarted_device_before_the_check() {
    let mut lab = Lab::new();
    lab.now = lab.after(1);
    lab.report_fault(
        "psu",
        AlarmReport::Active {
            severity: 1,
            value: None,
        },
    );
    lab.set("voltage", "program hall/anneal");
    lab.set("gas", "program hall/anneal");
    assert!(lab.is_blocked("voltage") && lab.is_blocked("gas"));
    lab.report_fault("psu", AlarmReport::Clear { value: None });
    assert!(lab.is_blocked("voltage"));
    lab.report_checks(lab.checks(""));
    assert!(lab.is_all_running() && !lab.is_blocked("voltage"));
}

#[test]
fn fault_of_a_device_that_a_restore_has_not_reached_is_no_outage() {
    let mut lab = Lab::new();
    lab.now = lab.after(1);
    lab.report_fault(
        "valve",
        AlarmReport::Active {
            severity: 1,
            value: None,
        },
    );
    lab.now = lab.after(600);
    lab.report_fault("valve", AlarmReport::Clear { value: None });
    assert!(lab.is_all_running());
}

#[test]
fn paused_program_can_write_a_safe_value() {
    let mut lab = Lab::new();
    lab.restart_after(DAYS_S);
    lab.set_to("voltage", 0.0, "program hall/anneal");
    assert!(lab.is_all_paused() && !lab.is_blocked("voltage"));
}

#[test]
fn setting_the_time_back_hides_no_outage_and_no_lost_setpoint() {
    let mut lab = Lab::new();
    let to = Timestamp::from_millis(1_000);
    lab.request(Operation::CorrectTime { to, corrections: 0 })
        .expect("corrected");
    lab.now = to;
    lab.report_checks(lab.checks(""));
    assert!(lab.is_all_running() && lab.machine.has_kept_owner("hall"));
    assert_eq!(
        lab.machine
            .setpoint(&path("pump"))
            .expect("a setpoint")
            .time,
        Some(to)
    );
    lab.restart_after(600);
    assert!(lab.is_all_paused() && !lab.machine.has_kept_owner("hall"));
}

#[test]
fn dwell_counts_a_failover_but_not_a_pause() {
    let left_s = |lab: &Lab| {
        let run = lab.machine.program_run(&name("anneal")).expect("a run");
        run.steps[0]
            .deadline
            .expect("a deadline")
            .saturating_since(lab.now)
            .as_secs()
    };
    for outage in [Lab::restart_after, Lab::correct_time_by] {
        let mut lab = Lab::new();
        lab.restart_after(100);
        lab.report_checks(lab.checks(""));
        assert_eq!(left_s(&lab), 900);
        outage(&mut lab, DAYS_S);
        lab.now = lab.after(3_600);
        lab.resolve(program(), true).expect("resumed");
        assert_eq!(left_s(&lab), 900);
    }
}

#[test]
fn only_safe_values_and_cleanups_pass_the_fault_of_another_device() {
    let mut lab = Lab::new();
    lab.now = lab.after(1);
    lab.report_fault(
        "psu",
        AlarmReport::Active {
            severity: 1,
            value: None,
        },
    );
    lab.report("heater", CommandState::Verified);
    assert!(
        lab.machine.setpoint(&path("gas")).is_none(),
        "the restore waits"
    );
    lab.set_to("gas", 0.0, "program hall/anneal");
    assert!(!lab.is_blocked("gas"));
    lab.set("gas", "program hall/anneal");
    lab.now = lab.after(1);
    let step = Some(RunStep {
        number: 1,
        kind: "once".into(),
        state: "running".into(),
        replay: r#"{"cleanup":true}"#.into(),
        ..RunStep::default()
    });
    let run = RunAppend {
        device: name("anneal"),
        run: "1".into(),
        attempt: 1,
        writer: "a".into(),
        code: "v1".into(),
        step,
        end: None,
        pause_if_forced: false,
        claim: None,
    };
    lab.request(Operation::AppendRun(run)).expect("a step");
    assert!(lab.is_blocked("gas"), "it was sent before the cleanup");
    lab.set("gas", "program hall/anneal");
    assert!(!lab.is_blocked("gas"));
}

#[test]
fn owner_can_hold_a_reasserted_tag_after_an_outage_that_looks_short() {
    let mut lab = Lab::with(FeatureLevel::Four, site(Takeover::Reassert));
    lab.restart_after(2);
    let epoch = lab.machine.ownership("hall").epoch;
    let outcomes = vec![(
        path("pump"),
        ReconcileOutcome::Held {
            actual: Value::F64(0.0),
        },
    )];
    lab.apply(LogCommand::ReportReconciled {
        node: NODE,
        segment: "hall".into(),
        epoch,
        outcomes,
    })
    .expect("a report");
    assert!(lab.machine.hold(&path("pump")).is_some());
}

#[test]
fn dispatched_action_delays_a_correction_and_its_retry_waits_for_the_check() {
    let mut site = site(Takeover::Adopt);
    let tag = site
        .devices
        .get_mut("psu")
        .and_then(|psu| psu.tags.get_mut("voltage"))
        .expect("a tag");
    tag.action = Some(Box::default());
    let mut lab = Lab::with(FeatureLevel::Four, site);
    let id = CommandId([7; 16]);
    let epoch = lab.machine.ownership("hall").epoch;
    let action = ActionRequest {
        id,
        tag: path("voltage"),
        value: None,
        deadline: lab.after(10),
        arguments: String::new(),
        sender: labkeeper_machine::ActionSender::Client,
    };
    lab.apply(
        Operation::Action(action).into_command(RequestOrigin::new("program hall/anneal", "")),
    )
    .expect("an action");
    let report = CommandReport {
        id,
        epoch,
        state: CommandState::Dispatched,
        time: lab.now,
        error: None,
        probe_before: None,
        output: String::new(),
        assignments: vec![],
    };
    lab.apply(LogCommand::ReportCommands {
        node: NODE,
        reports: vec![report],
    })
    .expect("an intent");
    assert_eq!(
        lab.request(Operation::CorrectTime {
            to: Timestamp(1),
            corrections: 0
        }),
        Err(ErrorCode::BadRequest)
    );

    let is_waiting = |lab: &Lab| {
        lab.machine
            .is_sender_waiting(lab.machine.command(&id).expect("a command"))
    };
    lab.now = lab.after(1);
    for report in [
        AlarmReport::Active {
            severity: 1,
            value: None,
        },
        AlarmReport::Clear { value: None },
    ] {
        lab.report_fault("psu", report);
        assert!(is_waiting(&lab));
    }
    lab.report_checks(lab.checks(""));
    assert!(!is_waiting(&lab));
}

#[test]
fn failure_of_a_resumed_ramp_has_an_alarm() {
    let mut lab = Lab::new();
    let alarm = AlarmId::parse("system/ramp-failed/psu").expect("an id");
    lab.report("heater", CommandState::Failed);
    assert!(
        lab.machine.alarm(&alarm).is_none(),
        "a restore has its own alarm"
    );
    lab.restart_after(DAYS_S);
    lab.resolve(Work::Ramp(path("field")), true)
        .expect("resumed");
    lab.report("field", CommandState::Failed);
    assert!(
        lab.machine.alarm(&alarm).is_some_and(
            |alarm| alarm.condition.is_active() && alarm.text.contains("hall/psu/field")
        )
    );
}

#[test]
fn start_that_was_accepted_before_a_long_outage_is_paused() {
    for outage_s in [2, DAYS_S] {
        let mut lab = Lab::new();
        let append = |run: &str, attempt, end| {
            Operation::AppendRun(RunAppend {
                device: name("anneal"),
                run: run.into(),
                attempt,
                writer: "a".into(),
                code: "v1".into(),
                step: None,
                end,
                pause_if_forced: false,
                claim: None,
            })
        };
        lab.request(append("1", 1, Some(RunEnd::default())))
            .expect("ended");
        let id = CommandId([7; 16]);
        let deadline = lab.after(10);
        let start = SetpointRequest {
            id,
            tag: path("running"),
            value: Value::Bool(true),
            expected_revision: None,
            deadline,
            ramp_per_s: None,
        };
        lab.request(Operation::Setpoint(start)).expect("a start");
        lab.restart_after(outage_s);
        lab.request(append("2", 2, None)).expect("a run");
        lab.report_checks(lab.checks(""));
        assert_eq!(
            lab.machine.is_paused_by_outage(&program()),
            outage_s == DAYS_S
        );
    }
}

#[test]
fn program_relies_on_a_preset_whose_rows_are_all_equal() {
    let mut lab = Lab::new();
    let mut restore = RestoreRequest::clone(&lab.machine.restores()[0].request);
    restore.id = CommandId([0xfe; 16]);
    restore.rows.truncate(1);
    restore.equal_rows = std::mem::take(&mut restore.rows);
    assert_eq!(
        lab.request(Operation::StartRestore(restore.clone())),
        Err(ErrorCode::BadRequest)
    );
    lab.apply(
        Operation::StartRestore(restore)
            .into_command(RequestOrigin::new("program hall/anneal", "")),
    )
    .expect("recorded");
    assert_eq!(
        lab.machine.tags_to_check(&program()),
        [path("cooling"), path("pump")]
    );
    assert_eq!(lab.machine.restores().len(), 1);
}

#[test]
fn owner_pauses_the_sender_of_a_ramp_that_its_device_has_lost() {
    let mut lab = Lab::new();
    let work = lab
        .machine
        .sender_to_check(
            lab.machine
                .command(&lab.command_of("heater"))
                .expect("a command"),
        )
        .expect("a sender");
    assert_eq!(
        lab.machine.tags_needed_on(&work, &name("psu")),
        [path("cooling")]
    );
    lab.report_checks(vec![OutageCheck {
        work,
        index: OutageCheck::REQUEST,
        problem: "it was 0".into(),
    }]);
    assert!(
        lab.machine.is_paused_by_outage(&RESTORE)
            && lab.has_alarm()
            && lab.is_blocked("heater")
            && !lab.is_blocked("field")
    );
}

#[test]
fn cleanup_reaches_a_device_that_returns_in_time() {
    for fault_s in [0, DAYS_S] {
        let mut lab = Lab::new();
        lab.now = lab.after(1);
        lab.report_fault(
            "psu",
            AlarmReport::Active {
                severity: 1,
                value: None,
            },
        );
        lab.set("cooling", "program hall/anneal");
        lab.now = lab.after(1);
        let replay = r#"{"cleanup":true}"#.into();
        let step = Some(RunStep {
            number: 1,
            kind: "once".into(),
            state: "running".into(),
            replay,
            ..RunStep::default()
        });
        let run = RunAppend {
            device: name("anneal"),
            run: "1".into(),
            attempt: 1,
            writer: "a".into(),
            code: "v1".into(),
            step,
            end: None,
            pause_if_forced: false,
            claim: None,
        };
        lab.request(Operation::AppendRun(run)).expect("a step");
        lab.set("voltage", "program hall/anneal");
        lab.now = lab.after(fault_s);
        lab.report_fault("psu", AlarmReport::Clear { value: None });
        lab.report_checks(lab.checks("the pump is off"));
        assert!(lab.machine.is_paused_by_outage(&program()) && lab.is_blocked("cooling"));
        assert_eq!(lab.is_blocked("voltage"), fault_s == DAYS_S);
    }
}

#[test]
fn loss_of_quorum_over_several_days_has_dates_at_level_four() {
    for (level, end) in [
        (FeatureLevel::Four, "to 1970-01-04 00:16:40 UTC"),
        (FeatureLevel::Three, "to 00:16:40 UTC"),
    ] {
        let mut lab = Lab::with(level, site(Takeover::Adopt));
        lab.restart_after(DAYS_S);
        let alarm = lab
            .machine
            .alarm(&SystemAlarm::NoQuorum.site_id())
            .expect("an alarm");
        assert!(alarm.text.ends_with(end), "{}", alarm.text);
    }
}
