//! Tests the rules for actors: state that is committed with a result, cycles of calls, and lost
//! messages.

#![expect(
    clippy::panic,
    reason = "a test that cannot continue panics with the unexpected reply"
)]

use labkeeper_machine::outage::{OutageCheck, Work};
use labkeeper_machine::{
    ActionRequest, ActionSender, Assignment, CommandReport, EntryStamp, FeatureLevel,
    InterlockCommand, LogCommand, Machine, NodeInfo, Operation, Reply, RequestOrigin,
    SetpointRequest, TagCommand,
};
use labkeeper_model::site::{
    Access, DeviceSpec, DriverKind, InterlockSpec, InterlockStage, PythonLink, PythonOptions,
    SegmentSpec, SiteSpec, Source, TagSpec, ValueType,
};
use labkeeper_model::{
    AlarmId, CommandId, CommandState, ErrorCode, LeaseTerms, Name, NodeId, Revision, SessionId,
    TagPath, Timestamp, Value,
};
use std::sync::Arc;
use std::time::Duration;

const WAIT: Duration = Duration::from_secs(10);

struct Lab {
    machine: Machine,
    now: Timestamp,
}

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn path(tag: &str) -> TagPath {
    TagPath::parse(&format!("hall/{tag}")).expect("a path")
}

fn blocked(device: &str) -> ActionSender {
    ActionSender::Blocked {
        device: name(device),
        wait: WAIT,
    }
}

fn digest() -> String {
    "a".repeat(PythonOptions::DIGEST_LEN)
}

/// Returns a site whose actors each have the action `take` with a timer, and the kept tag `number`.
fn site(actors: &[&str]) -> SiteSpec {
    let tag = |value_type, access, action| TagSpec {
        source: Source::Method { is_pushed: false },
        value_type,
        access,
        action,
        ..TagSpec::default()
    };
    let tags = [
        (
            name("take"),
            tag(ValueType::Bool, Access::Write, Some(Box::default())),
        ),
        (name("number"), tag(ValueType::I64, Access::ReadWrite, None)),
        (
            name("take_due"),
            tag(ValueType::F64, Access::ReadWrite, None),
        ),
    ];
    let python = PythonOptions {
        code: "counter 1.0".into(),
        digest: digest(),
        class: "Counter".into(),
        link: PythonLink::None,
        ..PythonOptions::default()
    };
    let actor = DeviceSpec {
        segment: name("hall"),
        driver: DriverKind::Python,
        python: Some(python),
        tags: tags.into(),
        ..DeviceSpec::default()
    };
    let devices = actors
        .iter()
        .map(|device| {
            (
                name(device),
                DeviceSpec {
                    address: format!("python:{device}"),
                    ..actor.clone()
                },
            )
        })
        .collect();
    SiteSpec {
        segments: [(name("hall"), SegmentSpec::default())].into(),
        devices,
        ..SiteSpec::default()
    }
}

impl Lab {
    fn new() -> Self {
        let mut lab = Self {
            machine: Machine::new(),
            now: Timestamp::from_millis(1_000_000),
        };
        let grpc = "host:1".into();
        let http = "http://host:2".into();
        let reach = vec!["*".into()];
        let node = NodeInfo {
            name: name("n"),
            instance: [1; 16],
            grpc,
            http,
            reach,
            driver_digests: [digest()].into(),
        };
        lab.apply(LogCommand::InitializeSite {
            level: FeatureLevel::Four,
            site_id: [1; 16],
            node,
        });
        lab.request(Operation::ApplySite {
            site: site(&["a", "b", "c"]),
            expected_version: None,
        });
        lab.apply(LogCommand::OpenSession {
            node: NodeId(1),
            after: SessionId(0),
            terms: LeaseTerms::default(),
        });
        lab
    }

    fn apply(&mut self, command: LogCommand) -> Reply {
        let reply = self
            .machine
            .apply(
                EntryStamp {
                    index: self.machine.applied() + 1,
                    time: self.now,
                    term: 1,
                },
                command,
            )
            .reply;
        assert_eq!(self.machine.violations(), []);
        reply.expect("accepted")
    }

    fn request(&mut self, operation: Operation) -> Reply {
        self.apply(operation.into_command(RequestOrigin::new("ann", "")))
    }

    fn take(&mut self, id: u8, device: &str, sender: ActionSender) -> Arc<TagCommand> {
        self.send(id, device, None, sender, WAIT)
    }

    fn send(
        &mut self,
        id: u8,
        device: &str,
        value: Option<Value>,
        sender: ActionSender,
        within: Duration,
    ) -> Arc<TagCommand> {
        let id = CommandId([id; 16]);
        let tag = path(&format!("{device}/take"));
        let deadline = self.now.saturating_add(within);
        match self.request(Operation::Action(ActionRequest {
            id,
            tag,
            value,
            deadline,
            arguments: String::new(),
            sender,
        })) {
            Reply::Command(record) => record,
            other => panic!("{other:?}"),
        }
    }

    fn set_number(&mut self, id: u8, number: i64) {
        let id = CommandId([id; 16]);
        let tag = path("a/number");
        let deadline = self.now.saturating_add(WAIT);
        let value = Value::I64(number);
        self.request(Operation::Setpoint(SetpointRequest {
            id,
            tag,
            value,
            expected_revision: None,
            deadline,
            ramp_per_s: None,
        }));
    }

    fn report(&mut self, id: u8, state: CommandState, assignments: Vec<Assignment>) {
        let id = CommandId([id; 16]);
        let epoch = self.machine.ownership("hall").epoch;
        let report = CommandReport {
            id,
            epoch,
            state,
            time: self.now,
            error: None,
            probe_before: None,
            output: "7".into(),
            assignments,
        };
        self.apply(LogCommand::ReportCommands {
            node: NodeId(1),
            reports: vec![report],
        });
    }

    fn record(&self, id: u8) -> &TagCommand {
        self.machine
            .command(&CommandId([id; 16]))
            .expect("the command is stored")
    }

    fn number(&self) -> Option<Value> {
        self.machine
            .setpoint(&path("a/number"))
            .map(|setpoint| setpoint.value.clone())
    }

    fn has_lost_message(&self, device: &str) -> bool {
        let id = AlarmId::parse(&format!("system/message-lost/{device}")).expect("an id");
        self.machine
            .alarm(&id)
            .is_some_and(|alarm| alarm.condition.is_active())
    }
}

fn assign(value: Value, revision: u64) -> Assignment {
    Assignment {
        tag: name("number"),
        value,
        revision: Revision(revision),
    }
}

#[test]
fn state_is_stored_with_the_result_or_neither_is() {
    let mut lab = Lab::new();
    lab.take(1, "a", ActionSender::Client);
    lab.report(1, CommandState::Written, vec![assign(Value::I64(7), 0)]);
    lab.report(1, CommandState::Written, vec![assign(Value::I64(8), 1)]);
    assert_eq!(
        (lab.number(), lab.record(1).call.result.as_str()),
        (Some(Value::I64(7)), "7")
    );

    lab.take(2, "a", ActionSender::Client);
    lab.report(
        2,
        CommandState::Written,
        vec![assign(Value::I64(9), 1), assign(Value::Text("x".into()), 1)],
    );
    assert_eq!(
        (
            lab.number(),
            lab.record(2).state(),
            lab.record(2).call.result.as_str()
        ),
        (Some(Value::I64(7)), CommandState::Unknown, "")
    );
}

#[test]
fn setpoint_wins_only_if_the_action_has_not_seen_it() {
    for (seen_revision, number, state) in [
        (0, 100, CommandState::Committed),
        (1, 7, CommandState::Superseded),
    ] {
        let mut lab = Lab::new();
        lab.take(1, "a", ActionSender::Client);
        lab.set_number(2, 100);
        lab.report(
            1,
            CommandState::Written,
            vec![assign(Value::I64(7), seen_revision)],
        );
        assert_eq!(
            (lab.number(), lab.record(2).state()),
            (Some(Value::I64(number)), state)
        );
    }
}

#[test]
fn undelivered_setpoint_of_a_kept_tag_is_undone() {
    for state in [CommandState::Expired, CommandState::Failed] {
        let mut lab = Lab::new();
        lab.set_number(1, 5);
        lab.report(1, CommandState::Verified, vec![]);
        lab.set_number(2, 6);
        lab.set_number(3, 7);
        lab.report(3, state, vec![]);
        assert_eq!(
            (lab.number(), lab.record(3).state()),
            (Some(Value::I64(5)), state)
        );
    }
}

#[test]
fn timers_and_earlier_messages_wait_for_a_user_after_a_long_outage() {
    let with_timer = Work::Actor(name("a"));
    let with_message = Work::Actor(name("b"));
    for outage_s in [10, 600] {
        let mut lab = Lab::new();
        lab.take(1, "a", ActionSender::Client);
        lab.report(
            1,
            CommandState::Written,
            vec![Assignment {
                tag: name("take_due"),
                ..assign(Value::F64(1_005.0), 0)
            }],
        );
        lab.send(2, "b", None, ActionSender::Cast, Duration::from_secs(3_600));
        lab.now = lab.now.saturating_add(Duration::from_secs(outage_s));
        lab.apply(LogCommand::OpenSession {
            node: NodeId(1),
            after: lab.machine.ownership("hall").session,
            terms: LeaseTerms::default(),
        });
        let suspended: Vec<_> = lab
            .machine
            .suspended_work()
            .map(|(work, outage)| (work.clone(), outage.index))
            .collect();
        assert_eq!(
            suspended.iter().map(|(work, _)| work).collect::<Vec<_>>(),
            [&with_timer, &with_message]
        );
        for (work, index) in suspended {
            lab.apply(LogCommand::ReportOutageCheck(OutageCheck {
                work,
                index,
                problem: String::new(),
            }));
        }
        lab.take(3, "a", ActionSender::Client);
        lab.send(4, "a", Some(Value::Bool(false)), ActionSender::Client, WAIT);
        let is_long = outage_s == 600;
        assert_eq!(
            [2, 3, 4].map(|id| lab.machine.is_suspended(lab.record(id))),
            [is_long, false, is_long]
        );
        if is_long {
            lab.request(Operation::ResolveOutage {
                work: with_message.clone(),
                resume: true,
            });
            lab.request(Operation::ResolveOutage {
                work: with_timer.clone(),
                resume: false,
            });
            assert!(
                !lab.machine.is_suspended(lab.record(2))
                    && lab.machine.running_timers(&name("a")).is_empty()
            );
            assert_eq!(
                [3, 4].map(|id| lab.record(id).state()),
                [CommandState::Committed, CommandState::Cancelled]
            );
        }
        assert_eq!(lab.machine.suspended_work().count(), 0);
    }
}

#[test]
fn timer_that_is_started_during_a_pause_expires() {
    let mut lab = Lab::new();
    let due = |seconds, revision| {
        vec![Assignment {
            tag: name("take_due"),
            ..assign(Value::F64(seconds), revision)
        }]
    };
    lab.take(1, "a", ActionSender::Client);
    lab.report(1, CommandState::Written, due(1_005.0, 0));
    lab.now = lab.now.saturating_add(Duration::from_secs(600));
    lab.apply(LogCommand::OpenSession {
        node: NodeId(1),
        after: lab.machine.ownership("hall").session,
        terms: LeaseTerms::default(),
    });
    lab.now = lab.now.saturating_add(WAIT);
    lab.take(2, "a", ActionSender::Client);
    lab.report(2, CommandState::Written, due(1_615.0, 1));
    lab.send(3, "a", Some(Value::Bool(false)), ActionSender::Client, WAIT);
    assert!(
        lab.machine.is_paused_by_outage(&Work::Actor(name("a")))
            && !lab.machine.is_suspended(lab.record(3))
    );
}

#[test]
fn undoing_a_setpoint_does_not_undo_a_safe_value() {
    let mut lab = Lab::new();
    let mut site = site(&["a"]);
    site.devices
        .get_mut("a")
        .and_then(|device| device.tags.get_mut("number"))
        .expect("a tag")
        .safe = Some(Value::I64(0));
    let stage = InterlockStage::Interlock;
    let tags = vec![path("a/number")];
    let max_age = InterlockSpec::MAX_AGE_DEFAULT;
    site.interlocks.insert(
        name("door"),
        InterlockSpec {
            stage,
            require: "true".into(),
            tags,
            max_age,
            ..InterlockSpec::default()
        },
    );
    lab.request(Operation::ApplySite {
        site,
        expected_version: None,
    });
    lab.set_number(1, 5);
    lab.report(1, CommandState::Verified, vec![]);
    lab.set_number(2, 0);
    let epoch = lab.machine.ownership("hall").epoch;
    let forced = vec![(name("door"), path("a/number"))];
    lab.apply(LogCommand::Interlock(InterlockCommand::Report {
        node: NodeId(1),
        segment: "hall".into(),
        epoch,
        states: vec![],
        forced,
        finished: vec![],
        found_on: vec![],
        switched_off: vec![],
    }));
    lab.report(2, CommandState::Expired, vec![]);
    assert_eq!(lab.number(), Some(Value::I64(0)));
}

#[test]
fn timer_keeps_its_remaining_time_across_a_correction() {
    for (to_ms, due) in [(5_000_000, 5_060.0), (400_000, 460.0)] {
        let mut lab = Lab::new();
        lab.take(1, "a", ActionSender::Client);
        lab.report(
            1,
            CommandState::Written,
            vec![Assignment {
                tag: name("take_due"),
                ..assign(Value::F64(1_060.0), 0)
            }],
        );
        lab.request(Operation::CorrectTime {
            to: Timestamp::from_millis(to_ms),
            corrections: 0,
        });
        assert_eq!(
            lab.machine
                .setpoint(&path("a/take_due"))
                .map(|setpoint| &setpoint.value),
            Some(&Value::F64(due))
        );
    }
}

#[test]
fn call_that_closes_a_cycle_is_rejected_while_the_others_wait() {
    let mut lab = Lab::new();
    assert_eq!(
        [
            lab.take(1, "b", blocked("a")),
            lab.take(2, "c", blocked("b"))
        ]
        .map(|record| record.error.is_none()),
        [true; 2]
    );
    let (code, message) = lab
        .take(3, "a", blocked("c"))
        .error
        .clone()
        .expect("rejected");
    assert_eq!(
        (code, message.to_string().as_str()),
        (
            ErrorCode::Deadlock,
            "deadlock: c -> hall/a/take -> hall/b/take -> hall/c/take"
        )
    );
    assert_eq!(lab.take(4, "a", ActionSender::Cast).error, None);
    lab.now = lab.now.saturating_add(WAIT);
    assert_eq!(
        lab.take(5, "a", blocked("c")).error,
        None,
        "the others have stopped waiting"
    );
}

#[test]
fn lost_message_raises_an_alarm_unless_its_sender_gets_the_error() {
    let cases = [
        (ActionSender::Cast, CommandState::Failed, true),
        (ActionSender::Cast, CommandState::Written, false),
        (ActionSender::Client, CommandState::Expired, true),
        (blocked("b"), CommandState::Failed, false),
    ];
    for (sender, state, is_lost) in cases {
        let mut lab = Lab::new();
        lab.take(1, "a", sender);
        lab.report(1, state, vec![]);
        assert_eq!(lab.has_lost_message("a"), is_lost, "{state}");
    }
    let mut lab = Lab::new();
    lab.take(1, "c", ActionSender::Cast);
    lab.set_number(2, 100);
    lab.report(2, CommandState::Expired, vec![]);
    lab.request(Operation::ApplySite {
        site: site(&["a", "b"]),
        expected_version: None,
    });
    assert_eq!(
        ["a", "b", "c"].map(|device| lab.has_lost_message(device)),
        [true, false, true]
    );
}
