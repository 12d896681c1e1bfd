//! Tests the guarantees about alarms across changes of the segment owner and the Raft leader.
//! Commands are applied directly to a state machine.

use labkeeper_alarm::{AlarmReport, Quality, Transition};
use labkeeper_machine::state::Session;
use labkeeper_machine::{
    AlarmCommand, AlarmOp, ConditionReport, EntryStamp, FeatureLevel, LogCommand, Machine,
    NodeInfo, Operation, Reply, RequestOrigin,
};
use labkeeper_model::site::{
    AlarmKind, AlarmSpec, DeviceSpec, Levels, Register, RouteSpec, SegmentSpec, SiteSpec, TagSpec,
};
use labkeeper_model::{
    AlarmId, Epoch, LeaseTerms, Name, NodeId, SessionId, SystemAlarm, Timestamp,
};

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

/// Returns a site with one device that has `alarms` tags, each with one alarm.
fn site(alarms: usize) -> SiteSpec {
    let kind = || {
        AlarmKind::Levels(Levels {
            hi: Some(30.0),
            ..Levels::default()
        })
    };
    let tag = |n| {
        (
            name(&format!("t{n}")),
            TagSpec {
                alarms: vec![AlarmSpec {
                    name: name("high"),
                    kind: kind(),
                    ..AlarmSpec::default()
                }],
                ..input_tag(n)
            },
        )
    };
    let device = DeviceSpec {
        segment: name("cryo"),
        address: "chiller.lab:502".into(),
        tags: (0..alarms).map(tag).collect(),
        ..DeviceSpec::default()
    };
    SiteSpec {
        name: "lab".into(),
        failback: None,
        segments: [(
            name("cryo"),
            SegmentSpec {
                description: String::new(),
                home: Some(name("a")),
            },
        )]
        .into(),
        devices: [(name("chiller"), device)].into(),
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

fn input_tag(n: usize) -> TagSpec {
    TagSpec {
        source: Register::parse(&format!("input:{n}"))
            .expect("a register")
            .into(),
        ..TagSpec::default()
    }
}

fn high_alarm(n: usize) -> AlarmId {
    AlarmId::parse(&format!("cryo/chiller/t{n}/high")).expect("an alarm")
}

fn comm_fault() -> AlarmId {
    AlarmId::comm_fault(&name("cryo"), &name("chiller"))
}

/// A site of two nodes, with the index, time and term of its latest log entry.
struct Lab {
    machine: Machine,
    index: u64,
    millis: i64,
    term: u64,
}

impl Lab {
    fn new(alarms: usize) -> Self {
        let mut lab = Self {
            machine: Machine::new(),
            index: 0,
            millis: 1_000_000,
            term: 1,
        };
        let node = |text: &str, instance| NodeInfo {
            name: name(text),
            instance: [instance; 16],
            grpc: format!("{text}:7600"),
            http: format!("http://{text}:7680"),
            reach: vec!["*".into()],
            driver_digests: [].into(),
        };
        lab.apply(LogCommand::InitializeSite {
            level: FeatureLevel::One,
            site_id: [1; 16],
            node: node("a", 1),
        });
        lab.apply(LogCommand::AdmitNode {
            level: FeatureLevel::One,
            node: node("b", 2),
        });
        lab.apply(
            Operation::ApplySite {
                site: site(alarms),
                expected_version: None,
            }
            .into_command(RequestOrigin::new("ann", "")),
        );
        for (node, after) in [(1, 0), (2, 0)] {
            lab.apply(LogCommand::OpenSession {
                node: NodeId(node),
                after: SessionId(after),
                terms: LeaseTerms::default(),
            });
        }
        assert_eq!(lab.machine.ownership("cryo").owner, Some(NodeId(1)));
        lab
    }

    fn apply(&mut self, command: LogCommand) -> Reply {
        self.index += 1;
        self.millis += 1;
        let stamp = EntryStamp {
            index: self.index,
            time: Timestamp::from_millis(self.millis),
            term: self.term,
        };
        let applied = self.machine.apply(stamp, command);
        assert_eq!(self.machine.violations(), vec![]);
        applied.reply.expect("the command is accepted")
    }

    /// Submits the same report for each of `alarms`, as the current owner.
    fn report_alarms(&mut self, alarms: impl Iterator<Item = AlarmId>, report: &AlarmReport) {
        let ownership = self.machine.ownership("cryo");
        let node: NodeId = ownership.owner.expect("an owner");
        let epoch: Epoch = ownership.epoch;
        let at = Timestamp::from_millis(self.millis);
        let reports = alarms
            .map(|alarm| ConditionReport {
                alarm,
                at,
                report: report.clone(),
            })
            .collect();
        let reply = self.apply(LogCommand::Alarm(AlarmCommand::Report {
            node,
            segment: "cryo".into(),
            epoch,
            reports,
        }));
        assert_eq!(reply, Reply::Reported { refused: 0 });
    }

    /// Expires the owner's session, so that the other node takes over. The new owner first reports
    /// `alarms` as active.
    fn take_over(&mut self, alarms: impl Iterator<Item = AlarmId>) {
        let node = self.machine.ownership("cryo").owner.expect("an owner");
        let session = self.machine.session(node).copied().expect("a session");
        self.apply(LogCommand::ExpireSession {
            node,
            session: session.id,
            seq: session.seq,
        });
        self.report_alarms(
            alarms,
            &AlarmReport::Active {
                severity: 1,
                value: None,
            },
        );
        let ownership = self.machine.ownership("cryo");
        let at = Timestamp::from_millis(self.millis);
        self.apply(LogCommand::ReportTakeover {
            node: ownership.owner.expect("another owner"),
            segment: "cryo".into(),
            epoch: ownership.epoch,
            connected: at,
            read: at,
            enabled: at,
            devices_reached: 1,
            devices: 1,
        });
    }

    /// Restores the state from a dump, as after a restart, and starts a new term `millis_later`.
    /// The new leader fires the timers that are due.
    fn change_leader(&mut self, millis_later: i64) {
        self.machine = Machine::restore(self.machine.dump());
        self.term += 1;
        self.millis += millis_later;
        self.apply(LogCommand::FireTimers);
    }

    fn rows(&self, transition: Transition) -> Vec<String> {
        let rows = self
            .machine
            .alarm_journal()
            .filter(|row| row.transition == transition);
        rows.map(|row| format!("{}#{}", row.alarm, row.occurrence))
            .collect()
    }

    /// Returns the number of announced journal rows, and checks that each one created one
    /// notification.
    fn announced(&self) -> usize {
        let announced = self
            .machine
            .alarm_journal()
            .filter(|row| row.announced)
            .count();
        assert_eq!(self.machine.pending_notifications().count(), announced);
        announced
    }
}

fn active() -> AlarmReport {
    AlarmReport::Active {
        severity: 1,
        value: None,
    }
}

#[test]
fn takeover_with_200_active_alarms_raises_only_node_lost() {
    let mut lab = Lab::new(200);
    lab.report_alarms((0..200).map(high_alarm), &active());
    assert_eq!(lab.rows(Transition::Raised).len(), 200);
    let before = lab.announced();
    lab.take_over((0..200).map(high_alarm));
    let raised = lab.rows(Transition::Raised);
    assert_eq!(
        raised[200..],
        ["system/node-lost/a#1"],
        "no alarm is raised again; only node-lost is new"
    );
    assert_eq!(lab.announced() - before, 1);
    assert_eq!(
        lab.machine.floods().count(),
        1,
        "200 simultaneous alarms are one flood"
    );
}

#[test]
fn unresponsive_device_with_50_alarms_raises_only_comm_fault() {
    let mut lab = Lab::new(50);
    lab.report_alarms((0..10).map(high_alarm), &active());
    let before = lab.rows(Transition::Raised).len();
    // Move past the grace period of the segment's first takeover.
    lab.change_leader(120_000);
    lab.report_alarms(
        (0..50).map(high_alarm),
        &AlarmReport::Bad {
            cause: "timeout".into(),
        },
    );
    lab.report_alarms([comm_fault()].into_iter(), &active());
    assert_eq!(
        lab.rows(Transition::Raised)[before..],
        ["cryo/chiller/comm-fault#1"]
    );
    lab.report_alarms(
        [comm_fault()].into_iter(),
        &AlarmReport::Clear { value: None },
    );
    lab.report_alarms((0..10).map(high_alarm), &active());
    assert_eq!(
        lab.rows(Transition::Raised).len(),
        before + 1,
        "alarms that stayed active are not raised again"
    );
    assert!(
        lab.rows(Transition::Cleared)
            .iter()
            .all(|row| row.contains("comm-fault"))
    );
}

/// An alarm that waits for a delay must not be raised while no node monitors its devices.
#[test]
fn alarms_of_an_unowned_segment_get_bad_quality() {
    let mut lab = Lab::new(3);
    lab.report_alarms([high_alarm(0)].into_iter(), &active());
    for node in [2, 1] {
        let session = lab
            .machine
            .session(NodeId(node))
            .copied()
            .expect("a session");
        lab.apply(LogCommand::ExpireSession {
            node: NodeId(node),
            session: session.id,
            seq: session.seq,
        });
    }
    let causes = |lab: &Lab| -> Vec<String> {
        let quality = |n| {
            lab.machine
                .alarm(&high_alarm(n))
                .expect("an alarm")
                .quality
                .clone()
        };
        (0..3)
            .filter_map(|n| {
                if let Quality::Bad { cause, .. } = quality(n) {
                    Some(cause.to_string())
                } else {
                    None
                }
            })
            .collect()
    };
    lab.change_leader(4_000);
    assert_eq!(
        causes(&lab),
        [""; 0],
        "the nodes of a starting site get a grace period"
    );
    lab.change_leader(1_000);
    assert_eq!(causes(&lab), ["nobody drives cryo"; 3]);
    let rows = lab.rows(Transition::Quality).len();
    lab.change_leader(1_000);
    assert_eq!(
        (rows, lab.rows(Transition::Quality).len()),
        (3, 3),
        "the quality change is journaled once"
    );

    let after = lab
        .machine
        .session(NodeId(2))
        .map_or(SessionId(0), |session| session.id);
    lab.apply(LogCommand::OpenSession {
        node: NodeId(2),
        after,
        terms: LeaseTerms::default(),
    });
    lab.report_alarms((0..3).map(high_alarm), &AlarmReport::Good);
    assert_eq!(causes(&lab), [""; 0]);
    assert_eq!(
        lab.rows(Transition::Raised)
            .iter()
            .filter(|row| row.starts_with("cryo/"))
            .count(),
        1,
        "the active alarm is not raised again"
    );
}

#[test]
fn timed_shelve_expires_once_after_leader_change() {
    let mut lab = Lab::new(1);
    lab.report_alarms([high_alarm(0)].into_iter(), &active());
    let until = Some(Timestamp::from_millis(lab.millis + 60_000));
    lab.apply(
        Operation::Alarm(high_alarm(0), AlarmOp::Shelve { until })
            .into_command(RequestOrigin::new("ann", "works")),
    );
    lab.change_leader(30_000);
    assert_eq!(
        lab.rows(Transition::UnshelvedAuto).len(),
        0,
        "it must not expire early"
    );
    let due = lab.machine.next_timer();
    assert_eq!(due, until, "the new leader knows the deadline");
    lab.change_leader(30_000);
    lab.apply(LogCommand::FireTimers);
    lab.change_leader(3_600_000);
    assert_eq!(lab.rows(Transition::UnshelvedAuto).len(), 1);
    assert_eq!(lab.machine.next_timer(), None);
}

#[test]
fn acknowledgement_survives_leader_and_owner_change() {
    let mut lab = Lab::new(1);
    lab.report_alarms([high_alarm(0)].into_iter(), &active());
    lab.apply(
        Operation::Alarm(high_alarm(0), AlarmOp::Acknowledge { occurrence: 1 })
            .into_command(RequestOrigin::new("ann", "")),
    );
    lab.change_leader(0);
    lab.take_over([high_alarm(0)].into_iter());
    let alarm = lab.machine.alarm(&high_alarm(0)).expect("an alarm");
    assert_eq!((alarm.state().letter(), alarm.occurrence), ("C", 1));
}

/// The condition cycles ten times a second for an hour, without rate limiting at the owner. The
/// leader fires timers when they are due.
#[test]
fn hour_of_chatter_gives_at_most_60_rows_and_one_notification() {
    let mut lab = Lab::new(1);
    lab.take_over([].into_iter());
    let rows = lab.machine.alarm_journal().count();
    let announced = lab.announced();
    let start = lab.millis;
    let mut active_next = true;
    while lab.millis < start + 3_600_000 {
        if lab
            .machine
            .next_timer()
            .is_some_and(|due| due <= Timestamp::from_millis(lab.millis))
        {
            lab.apply(LogCommand::FireTimers);
        }
        lab.report_alarms(
            [high_alarm(0)].into_iter(),
            &if active_next {
                active()
            } else {
                AlarmReport::Clear { value: None }
            },
        );
        active_next = !active_next;
        lab.millis += 49;
    }
    let rows = lab.machine.alarm_journal().count() - rows;
    assert!(rows <= 60, "{rows} rows");
    assert_eq!(lab.announced() - announced, 1);
}

/// A client may retry a command that was committed just before the leader failed, because it
/// received no response.
#[test]
fn repeated_alarm_operation_has_no_further_effect() {
    let mut lab = Lab::new(1);
    lab.report_alarms([high_alarm(0)].into_iter(), &active());
    let until = Some(Timestamp::from_millis(lab.millis + 60_000));
    let ops = [
        Operation::Alarm(high_alarm(0), AlarmOp::Acknowledge { occurrence: 1 })
            .into_command(RequestOrigin::new("ann", "seen")),
        Operation::Alarm(high_alarm(0), AlarmOp::Shelve { until })
            .into_command(RequestOrigin::new("ann", "works")),
        Operation::Alarm(high_alarm(0), AlarmOp::OutOfService)
            .into_command(RequestOrigin::new("ann", "repair")),
        Operation::Alarm(high_alarm(0), AlarmOp::ReturnToService)
            .into_command(RequestOrigin::new("ann", "repaired")),
        Operation::Alarm(high_alarm(0), AlarmOp::Unshelve)
            .into_command(RequestOrigin::new("ann", "")),
    ];
    for op in ops {
        lab.apply(op.clone());
        let rows = lab.machine.alarm_journal().count();
        let audit = lab.machine.audit().count();
        lab.apply(op.clone());
        assert_eq!(
            (
                lab.machine.alarm_journal().count(),
                lab.machine.audit().count()
            ),
            (rows, audit),
            "{op:?}"
        );
    }
}

/// After a timeout, an owner sends its reports again, possibly with newer ones. A condition that
/// began and ended must not be raised twice.
#[test]
fn resent_alarm_reports_are_applied_once() {
    let mut lab = Lab::new(1);
    let ownership = lab.machine.ownership("cryo");
    let active = AlarmReport::Active {
        severity: 1,
        value: None,
    };
    let clear = AlarmReport::Clear { value: None };
    let reports: Vec<ConditionReport> = (1..)
        .zip([&active, &clear, &active])
        .map(|(ms, report)| ConditionReport {
            alarm: high_alarm(0),
            at: Timestamp::from_millis(lab.millis + ms),
            report: report.clone(),
        })
        .collect();
    for part in [&reports[..2], &reports[..2], &reports[1..], &reports[..]] {
        let node = ownership.owner.expect("an owner");
        let epoch = ownership.epoch;
        lab.apply(LogCommand::Alarm(AlarmCommand::Report {
            node,
            segment: "cryo".into(),
            epoch,
            reports: part.to_vec(),
        }));
    }
    assert_eq!(
        lab.machine
            .alarm(&high_alarm(0))
            .map(|alarm| (alarm.occurrence, alarm.last_report_at)),
        Some((2, reports[2].at))
    );
}

/// Returns the journal rows of the no-quorum alarm, oldest first.
fn no_quorum_rows(lab: &Lab) -> Vec<(Transition, String)> {
    let is_no_quorum = |alarm: &AlarmId| *alarm == SystemAlarm::NoQuorum.site_id();
    let rows = lab
        .machine
        .alarm_journal()
        .filter(|row| is_no_quorum(&row.alarm));
    rows.map(|row| {
        (
            row.transition,
            lab.machine
                .alarm(&row.alarm)
                .map(|alarm| alarm.text.to_string())
                .unwrap_or_default(),
        )
    })
    .collect()
}

#[test]
fn quorum_loss_is_journaled_once_after_quorum_returns() {
    let mut lab = Lab::new(1);
    let session = |lab: &Lab, node| lab.machine.session(node).copied().expect("a session");
    let renew = |lab: &mut Lab, node| {
        let session = session(lab, node);
        lab.apply(LogCommand::RenewSession {
            node,
            session: session.id,
            seq: session.seq + 1,
        });
    };
    let before = session(&lab, NodeId(2)).renewed;
    assert_eq!(
        lab.machine
            .no_quorum_since(Timestamp(before.0 + 5_000_000_000)),
        None,
        "a gap of 5 s may be an ordinary failover"
    );
    assert_eq!(
        lab.machine
            .no_quorum_since(Timestamp(before.0 + 5_000_000_001)),
        Some(before)
    );
    lab.millis += 4_999;
    renew(&mut lab, NodeId(1));
    renew(&mut lab, NodeId(2));
    assert_eq!(no_quorum_rows(&lab), []);
    // A leader without a quorum still appends the expiry of one session after another to its log.
    for node in [1, 2] {
        lab.millis += 2_000;
        let Session { id, seq, .. } = session(&lab, NodeId(node));
        lab.apply(LogCommand::ExpireSession {
            node: NodeId(node),
            session: id,
            seq,
        });
    }
    lab.millis += 57_000;
    for node in [1, 2] {
        let after = session(&lab, NodeId(node)).id;
        lab.apply(LogCommand::OpenSession {
            node: NodeId(node),
            after,
            terms: LeaseTerms::default(),
        });
    }
    let text = "nothing could be committed for 61s, from 00:16:45 UTC to 00:17:46 UTC";
    assert_eq!(
        no_quorum_rows(&lab),
        [
            (Transition::Raised, text.into()),
            (Transition::Cleared, text.into())
        ]
    );
    assert_eq!(lab.machine.no_quorum_since(lab.machine.time()), None);
}

#[test]
fn planned_stop_of_all_nodes_is_not_a_quorum_loss() {
    let mut lab = Lab::new(1);
    for node in [1, 2] {
        let session = lab.machine.session(NodeId(node)).expect("a session").id;
        lab.apply(LogCommand::EndSession {
            node: NodeId(node),
            session,
        });
    }
    lab.millis += 3_600_000;
    let after = lab.machine.session(NodeId(1)).expect("a session").id;
    lab.apply(LogCommand::OpenSession {
        node: NodeId(1),
        after,
        terms: LeaseTerms::default(),
    });
    assert_eq!(no_quorum_rows(&lab), []);
}
