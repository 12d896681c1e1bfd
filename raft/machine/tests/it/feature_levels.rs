//! Tests the behaviour that depends on the site's feature level: which nodes may join, which epochs
//! are granted, and the 32-byte running hash of a replica's results.

use labkeeper_machine::alarms::SystemReport;
use labkeeper_machine::alarms::{AlarmCommand, AlarmOp};
use labkeeper_machine::{
    Dump, EntryStamp, FeatureLevel, LogCommand, Machine, NodeInfo, Operation, Rejection, Reply,
    RequestOrigin, SetpointRequest,
};
use labkeeper_model::site::{
    Access, DeviceSpec, DriverKind, LineSource, SegmentSpec, SinkSpec, SiteSpec, TagSpec, ValueType,
};
use labkeeper_model::{
    AlarmId, CommandId, Epoch, ErrorCode, LeaseTerms, Name, NodeId, SessionId, TagPath, Timestamp,
    Value,
};

/// Noon on 1 March 2026, in minutes since 2020.
const NOON_MIN: u64 = 3_242_160;
const NOON: Timestamp = Timestamp::from_millis(1_772_366_400_000);

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn node(text: &str) -> NodeInfo {
    let instance = [text.as_bytes()[0]; 16];
    NodeInfo {
        name: name(text),
        instance,
        grpc: format!("{text}:7600"),
        http: format!("http://{text}:7680"),
        reach: vec!["*".into()],
        driver_digests: [].into(),
    }
}

/// A site with one node and one segment. Its time is always `NOON`.
struct Lab(Machine);

impl Lab {
    fn at_level(level: FeatureLevel) -> Self {
        let mut lab = Self(Machine::new());
        let segments = [(name("cryo"), SegmentSpec::default())].into();
        let site = SiteSpec {
            name: "Lab".into(),
            segments,
            ..SiteSpec::default()
        };
        for command in [
            LogCommand::InitializeSite {
                site_id: [7; 16],
                node: node("a"),
                level,
            },
            LogCommand::OpenSession {
                node: NodeId(1),
                after: SessionId(0),
                terms: LeaseTerms::default(),
            },
            Operation::ApplySite {
                site,
                expected_version: None,
            }
            .into_command(RequestOrigin::new("ann", "")),
        ] {
            lab.apply(command).expect("the command is accepted");
        }
        lab
    }

    fn apply(&mut self, command: LogCommand) -> Result<Reply, Rejection> {
        let index = self.0.applied() + 1;
        self.0
            .apply(
                EntryStamp {
                    index,
                    time: NOON,
                    term: 1,
                },
                command,
            )
            .reply
    }

    fn raise(&mut self, members: &[NodeId]) -> Result<Reply, ErrorCode> {
        let raise = Operation::RaiseFeatureLevel {
            level: FeatureLevel::Two,
            members: members.iter().copied().collect(),
        }
        .into_command(RequestOrigin::new("ann", ""));
        self.apply(raise).map_err(|rejection| rejection.code)
    }

    fn restart(&mut self) -> u64 {
        self.apply(LogCommand::OpenSession {
            node: NodeId(1),
            after: SessionId::MAX,
            terms: LeaseTerms::default(),
        })
        .expect("a session");
        self.0.ownership("cryo").epoch.0
    }
}

/// Devices and gates remember the highest epoch of a lost site, so a new site must start above it.
#[test]
fn reinitialized_site_starts_above_the_epochs_of_a_lost_site() {
    let mut old = Lab::at_level(FeatureLevel::One);
    let mut new = Lab::at_level(FeatureLevel::Two);
    assert_eq!(
        (old.0.ownership("cryo").epoch, new.0.ownership("cryo").epoch),
        (Epoch(1), Epoch(NOON_MIN))
    );
    assert_eq!(
        (old.restart(), new.restart()),
        (2, NOON_MIN + 1),
        "each grant gets a new epoch"
    );
    assert_eq!(old.raise(&[NodeId(1)]), Ok(Reply::Done));
    assert_eq!(old.restart(), NOON_MIN);
}

#[test]
fn raising_the_level_needs_all_members_and_excludes_old_nodes() {
    let mut lab = Lab::at_level(FeatureLevel::One);
    lab.apply(LogCommand::AdmitNode {
        node: node("b"),
        level: FeatureLevel::One,
    })
    .expect("a node id");
    assert_eq!(
        lab.raise(&[NodeId(1)]),
        Err(ErrorCode::MembershipChanging),
        "b joined after the members were queried"
    );
    assert_eq!(lab.0.feature_level(), FeatureLevel::One);
    let members: Vec<NodeId> = lab.0.nodes().keys().copied().collect();
    assert_eq!(lab.raise(&members), Ok(Reply::Done));
    assert_eq!(lab.0.feature_level(), FeatureLevel::Two);
    let refused = lab
        .apply(LogCommand::AdmitNode {
            node: node("c"),
            level: FeatureLevel::One,
        })
        .expect_err("the node does not support level 2");
    assert_eq!(refused.code, ErrorCode::NodeTooOld);
    assert!(
        lab.apply(LogCommand::AdmitNode {
            node: node("c"),
            level: FeatureLevel::Two
        })
        .is_ok()
    );
}

/// A site that upgrades from 0.1 skips level 2. It must get the same behaviour as a site that was
/// raised in two steps.
#[test]
fn a_raise_that_skips_a_level_gives_the_same_state_as_two_raises() {
    let raised = |levels: [FeatureLevel; 2]| {
        let mut lab = Lab::at_level(FeatureLevel::One);
        for level in levels {
            lab.apply(
                Operation::RaiseFeatureLevel {
                    level,
                    members: [NodeId(1)].into(),
                }
                .into_command(RequestOrigin::new("ann", "")),
            )
            .expect("all members agree");
        }
        assert_eq!(
            lab.restart(),
            NOON_MIN,
            "epochs follow the clock, as at level 2"
        );
        assert!(lab.0.running_hash().is_some());
        // The audit has one entry for each raise that changed the level.
        Dump {
            audit: Vec::new(),
            audit_next: 0,
            ..lab.0.dump()
        }
    };
    let direct = raised([FeatureLevel::Three, FeatureLevel::Two]);
    assert_eq!(
        direct.feature_level,
        FeatureLevel::Three,
        "the level is never lowered"
    );
    assert_eq!(direct, raised([FeatureLevel::Two, FeatureLevel::Three]));
}

#[test]
fn running_hash_depends_on_entries_outcomes_and_order() {
    let hash = |entries: &[(&str, Option<ErrorCode>)]| {
        let mut lab = Lab::at_level(FeatureLevel::Two);
        entries
            .iter()
            .for_each(|(entry, refusal)| lab.0.update_running_hash(entry.as_bytes(), [*refusal]));
        lab.0.running_hash().copied()
    };
    let accepted = hash(&[("a", None), ("b", None)]);
    assert_eq!(accepted, hash(&[("a", None), ("b", None)]));
    for other in [
        hash(&[("b", None), ("a", None)]),
        hash(&[("a", None), ("b", Some(ErrorCode::OutOfLimits))]),
        hash(&[("ab", None)]),
    ] {
        assert_ne!(accepted, other);
    }
    let mut level_one = Lab::at_level(FeatureLevel::One);
    level_one.0.update_running_hash(b"a", [None]);
    assert_eq!(
        (level_one.0.running_hash(), level_one.0.dump().running_hash),
        (None, [0; 32]),
        "level 1 snapshots have no field for the hash"
    );
}

#[test]
fn history_and_publishing_alarms_need_level_two() {
    let report = |lab: &mut Lab, kind: &str| {
        let reports = vec![SystemReport::new(
            AlarmId::system(&name(kind), &name("a")),
            true,
            "no room".to_owned(),
        )];
        let session = lab.0.session(NodeId(1)).expect("a session").id;
        lab.apply(LogCommand::Alarm(AlarmCommand::ReportSystem {
            node: NodeId(1),
            session,
            reports,
        }))
        .map_err(|rejection| rejection.code)
    };
    for kind in ["history-room", "not-recorded", "not-published"] {
        assert_eq!(
            report(&mut Lab::at_level(FeatureLevel::One), kind),
            Err(ErrorCode::BadRequest)
        );
        let mut lab = Lab::at_level(FeatureLevel::Two);
        assert_eq!(report(&mut lab, kind), Ok(Reply::Done));
        assert!(
            lab.0
                .alarm(&AlarmId::system(&name(kind), &name("a")))
                .is_some_and(|alarm| alarm.reported().active.is_some())
        );
    }
}

#[test]
fn sink_alarm_needs_level_three_and_ends_with_its_sink() {
    let configure = |lab: &mut Lab, sinks: &[&str]| {
        let sink = SinkSpec {
            postgres: "postgresql://lab@db/history".into(),
            ..SinkSpec::default()
        };
        let site = SiteSpec {
            sinks: sinks
                .iter()
                .map(|text| (name(text), sink.clone()))
                .collect(),
            ..SiteSpec::clone(lab.0.site())
        };
        lab.apply(
            Operation::ApplySite {
                site,
                expected_version: None,
            }
            .into_command(RequestOrigin::new("ann", "")),
        )
        .expect("a valid site");
    };
    let report = |lab: &mut Lab, reports: Vec<SystemReport>| {
        let session = lab.0.session(NodeId(1)).expect("a session").id;
        lab.apply(LogCommand::Alarm(AlarmCommand::ReportSystem {
            node: NodeId(1),
            session,
            reports,
        }))
        .map_err(|rejection| rejection.code)
    };
    let changes = |lab: &Lab, problem: Option<&str>| {
        let id = AlarmId::system(&name("sink"), &name("archive"));
        let problem = problem.map(|text| {
            SystemReport::new(id, true, text.to_owned()).with_causes([text.to_owned()])
        });
        lab.0
            .sink_alarm_changes([(name("archive"), problem)].into())
    };
    let id = AlarmId::system(&name("sink"), &name("archive"));
    let raise = vec![SystemReport::new(id.clone(), true, "refused".to_owned())];
    let clear = vec![SystemReport::new(id.clone(), false, String::new())];

    let mut lab = Lab::at_level(FeatureLevel::Two);
    configure(&mut lab, &["archive"]);
    assert!(changes(&lab, Some("refused")).is_empty());
    assert_eq!(report(&mut lab, raise.clone()), Err(ErrorCode::BadRequest));

    let mut lab = Lab::at_level(FeatureLevel::Three);
    configure(&mut lab, &["archive"]);
    assert_eq!(changes(&lab, Some("refused")), raise);
    assert_eq!(report(&mut lab, raise), Ok(Reply::Done));
    assert!(
        lab.0
            .alarm(&id)
            .is_some_and(|alarm| alarm.reported().active.is_some() && alarm.text == "refused")
    );
    assert!(changes(&lab, Some("refused")).is_empty());
    assert_eq!(changes(&lab, None), clear);
    assert!(
        lab.0.sink_alarm_changes([].into()).is_empty(),
        "a new leader keeps the alarm until it knows the sink's state"
    );
    assert!(
        lab.0.health_alarm_changes([].into()).is_empty(),
        "the check of nodes and segments leaves it alone"
    );
    configure(&mut lab, &[]);
    assert_eq!(lab.0.sink_alarm_changes([].into()), clear);

    let mut lab = Lab::at_level(FeatureLevel::Five);
    configure(&mut lab, &["archive"]);
    for (cause, occurrence) in [("behind", 1), ("refused", 2), ("behind", 2)] {
        let reports = changes(&lab, Some(cause));
        assert_eq!(report(&mut lab, reports), Ok(Reply::Done));
        assert_eq!(lab.0.alarm(&id).expect("an alarm").occurrence, occurrence);
        assert!(changes(&lab, Some(cause)).is_empty());
    }
}

/// Version 0.1 refuses this configuration, and at level 1 a node that runs 0.1 may be applying the
/// same log.
#[test]
fn devices_may_share_a_modbus_unit_from_level_two() {
    let apply_shared_unit = |level| {
        let mut lab = Lab::at_level(level);
        let device = DeviceSpec {
            segment: name("cryo"),
            address: "plc:502".into(),
            ..DeviceSpec::default()
        };
        let site = SiteSpec {
            devices: [(name("a"), device.clone()), (name("b"), device)].into(),
            ..SiteSpec::clone(lab.0.site())
        };
        let apply = Operation::ApplySite {
            site,
            expected_version: None,
        }
        .into_command(RequestOrigin::new("ann", ""));
        lab.apply(apply).map_err(|rejection| rejection.code)
    };
    assert_eq!(
        [
            apply_shared_unit(FeatureLevel::One),
            apply_shared_unit(FeatureLevel::Two)
        ],
        [Err(ErrorCode::SiteInvalid), Ok(Reply::SiteVersion(2))]
    );
}

#[test]
fn setpoint_that_its_format_rounds_to_zero_is_refused_from_level_three() {
    let set = |level, amperes| {
        let mut lab = Lab::at_level(level);
        let source = LineSource {
            ask: Some("CURR?".into()),
            write: Some("CURR {value:.3}".into()),
            ..LineSource::default()
        };
        let tag = TagSpec {
            source: source.into(),
            value_type: ValueType::F64,
            access: Access::ReadWrite,
            ..TagSpec::default()
        };
        let tags = [(name("limit"), tag)].into();
        let device = DeviceSpec {
            segment: name("cryo"),
            driver: DriverKind::Line,
            address: "psu:5025".into(),
            tags,
            ..DeviceSpec::default()
        };
        let site = SiteSpec {
            devices: [(name("psu"), device)].into(),
            ..SiteSpec::clone(lab.0.site())
        };
        lab.apply(
            Operation::ApplySite {
                site,
                expected_version: None,
            }
            .into_command(RequestOrigin::new("ann", "")),
        )
        .expect("a valid site");
        let request = SetpointRequest {
            id: CommandId([1; 16]),
            tag: TagPath::parse("cryo/psu/limit").expect("a path"),
            value: Value::F64(amperes),
            expected_revision: None,
            deadline: NOON.saturating_add(std::time::Duration::from_secs(10)),
            ramp_per_s: None,
        };
        let reply =
            lab.apply(Operation::Setpoint(request).into_command(RequestOrigin::new("ann", "")));
        let Ok(Reply::Command(command)) = reply else {
            panic!("{reply:?}")
        };
        command.error.as_ref().map(|(code, _)| *code)
    };
    let outcomes = [
        set(FeatureLevel::Two, 0.0004),
        set(FeatureLevel::Three, 0.0004),
        set(FeatureLevel::Three, 1.23456),
    ];
    assert_eq!(outcomes, [None, Some(ErrorCode::OutOfRange), None]);
}

#[test]
fn lost_quorum_is_shown_after_a_planned_stop_unless_all_nodes_have_stopped() {
    let mut lab = Lab::at_level(FeatureLevel::Two);
    lab.apply(LogCommand::AdmitNode {
        node: node("b"),
        level: FeatureLevel::Two,
    })
    .expect("a second node");
    let (node_b, _) = lab.0.node_by_name("b").expect("a second node");
    lab.apply(LogCommand::OpenSession {
        node: node_b,
        after: SessionId(0),
        terms: LeaseTerms::default(),
    })
    .expect("a session");
    let later = Timestamp::from_millis(NOON.as_millis() + 6_000);
    for (node, since) in [(node_b, Some(NOON)), (NodeId(1), None)] {
        let session = lab.0.session(node).expect("a session").id;
        lab.apply(LogCommand::EndSession { node, session })
            .expect("a planned stop");
        assert_eq!(
            lab.0.no_quorum_since(later),
            since,
            "after node {node} has stopped"
        );
    }
}

#[test]
fn choice_of_voters_needs_level_4_and_follows_a_replaced_node() {
    let choose = |text| {
        Operation::SetAllowedVoters {
            nodes: [name(text)].into(),
        }
        .into_command(RequestOrigin::new("ann", ""))
    };
    assert_eq!(
        Lab::at_level(FeatureLevel::Three)
            .apply(choose("a"))
            .map_err(|rejection| rejection.code),
        Err(ErrorCode::LevelNeeded)
    );
    let mut lab = Lab::at_level(FeatureLevel::Four);
    assert_eq!(
        lab.apply(choose("b")).map_err(|rejection| rejection.code),
        Err(ErrorCode::UnknownNode)
    );
    lab.apply(choose("a")).expect("a choice");
    let [other, successor] = [
        node("b"),
        NodeInfo {
            name: name("a-new"),
            ..node("c")
        },
    ]
    .map(|node| {
        lab.apply(LogCommand::AdmitNode {
            node,
            level: FeatureLevel::Four,
        })
        .expect("an admission");
        NodeId(lab.0.applied())
    });
    for id in [NodeId(1), successor] {
        assert_eq!(
            Vec::from_iter(Machine::restore(lab.0.dump()).excluded_from_voting()),
            [other]
        );
        lab.apply(Operation::RemoveNode { id }.into_command(RequestOrigin::new("ann", "")))
            .expect("a removal");
    }
    assert!(
        lab.0.excluded_from_voting().is_empty(),
        "some node must be able to vote"
    );
}

#[test]
fn voter_replacement_needs_level_4_and_is_audited_once_and_shown_until_it_is_acknowledged() {
    let report_twice = |lab: &mut Lab| {
        lab.apply(LogCommand::AdmitNode {
            node: node("b"),
            level: FeatureLevel::Four,
        })
        .expect("an admission");
        let report = lab
            .0
            .voter_replacement_report(NodeId(1), NodeId(lab.0.applied()), NodeId(1))
            .expect("a report");
        [report.clone(), report].map(|report| lab.apply(report).is_ok())
    };
    assert_eq!(
        report_twice(&mut Lab::at_level(FeatureLevel::Three)),
        [false; 2]
    );
    let mut lab = Lab::at_level(FeatureLevel::Four);
    assert_eq!(report_twice(&mut lab), [true; 2]);
    assert_eq!(
        lab.0
            .audit()
            .filter(|entry| entry.target == "b" && entry.detail.ends_with("its vote goes to a"))
            .count(),
        1
    );
    let id = AlarmId::system(&name("voter-replaced"), &name("b"));
    let occurrence = lab
        .0
        .alarm(&id)
        .filter(|alarm| alarm.condition.is_active())
        .expect("an active alarm")
        .occurrence;
    let acknowledge = Operation::Alarm(id.clone(), AlarmOp::Acknowledge { occurrence });
    lab.apply(acknowledge.into_command(RequestOrigin::new("ann", "")))
        .expect("an acknowledgement");
    assert!(
        lab.0
            .alarm(&id)
            .is_none_or(|alarm| !alarm.condition.is_active())
    );
}
