//! Tests what a return to the home node waits for, and the move to a node with a path to a forced
//! output.

use super::*;
use labkeeper_machine::alarms::SystemReport;
use labkeeper_machine::interlocks::Verdict;
use labkeeper_machine::{Disturbance, PathUpdate};
use labkeeper_model::site::{InterlockSpec, InterlockStage, MqttSource};

impl Lab {
    /// Adds the node `b`, which has been alive for longer than `failback`.
    fn add_standby(&mut self) -> NodeId {
        let info = NodeInfo {
            name: name("b"),
            instance: [2; 16],
            grpc: "other:1".into(),
            http: "http://other:2".into(),
            reach: vec!["*".into()],
            driver_digests: [].into(),
        };
        let level = self.machine.feature_level();
        self.apply(LogCommand::AdmitNode { level, node: info })
            .expect("admitted");
        let (node, _) = self.machine.node_by_name("b").expect("the node");
        self.apply(LogCommand::OpenSession {
            node,
            after: SessionId(0),
            terms: LeaseTerms::default(),
        })
        .expect("a session");

        let mut dump = self.machine.dump();
        let info = dump.nodes.get_mut(&node).expect("the node");
        info.driver_digests.insert(PythonOptions::default().digest);
        let session = dump.sessions.get_mut(&node).expect("the session");
        session.opened = Timestamp(0);
        session.seq = 1;
        self.machine = Machine::restore(dump);
        node
    }

    /// Ends the run, the restore and the ramp. Their outputs stay on.
    fn finish_all_work(&mut self) {
        for tag in ["heater", "gas", "field"] {
            self.report(tag, CommandState::Verified);
        }

        let end = RunEnd {
            state: "done".into(),
            ..RunEnd::default()
        };
        let last = RunAppend {
            device: name("anneal"),
            run: "1".into(),
            attempt: 1,
            writer: "a".into(),
            code: "v1".into(),
            step: None,
            end: Some(end),
            pause_if_forced: false,
            claim: None,
        };
        self.request(Operation::AppendRun(last)).expect("the end");
    }

    fn planned_successor(&mut self) -> Option<NodeId> {
        self.apply(LogCommand::PlaceSegments).expect("a review");
        self.machine.ownership("hall").successor
    }

    fn report_missed(&mut self, node: NodeId, devices: &[&str]) {
        self.report_paths(node, devices, &[]);
    }

    fn report_paths(&mut self, node: NodeId, devices: &[&str], differing: &[&str]) {
        let update = PathUpdate {
            node,
            session: self.machine.session(node).expect("a session").id,
            segment: "hall".into(),
            epoch: self.machine.ownership("hall").epoch,
            missed: devices.iter().copied().map(name).collect(),
            differing_outputs: differing.iter().copied().map(path).collect(),
            retained_inputs: [].into(),
        };
        self.apply(LogCommand::ReportPaths(update))
            .expect("a report");
    }

    fn report_leak_as_retained(&mut self, node: NodeId) {
        let update = PathUpdate {
            node,
            session: self.machine.session(node).expect("a session").id,
            segment: "hall".into(),
            epoch: self.machine.ownership("hall").epoch,
            missed: [].into(),
            differing_outputs: [].into(),
            retained_inputs: [leak()].into(),
        };
        self.apply(LogCommand::ReportPaths(update))
            .expect("a report");
    }

    /// All work has ended, and an interlock on the running pump reads an MQTT sensor. Returns the
    /// home node too.
    fn with_leak_sensor(level: FeatureLevel, time: Option<&str>) -> (Self, NodeId) {
        let mut lab = Self::with(level, site_with_home(Takeover::Adopt));
        let home = lab.add_standby();

        let source = MqttSource {
            topic: Some("leak".into()),
            time: time.map(Into::into),
            ..MqttSource::default()
        };
        let wet = TagSpec {
            source: source.into(),
            value_type: ValueType::Bool,
            ..TagSpec::default()
        };
        let sensor = DeviceSpec {
            segment: name("hall"),
            driver: DriverKind::Mqtt,
            tags: [(name("wet"), wet)].into_iter().collect(),
            ..DeviceSpec::default()
        };
        let interlock = InterlockSpec {
            stage: InterlockStage::Protect,
            require: format!("not {}", leak()),
            tags: vec![path("pump")],
            max_age: InterlockSpec::MAX_AGE_DEFAULT,
            ..InterlockSpec::default()
        };

        let mut dump = lab.machine.dump();
        let site = Arc::make_mut(&mut dump.site);
        site.devices.insert(name("leak"), sensor);
        site.interlocks.insert(name("dry"), interlock);
        lab.machine = Machine::restore(dump);

        lab.finish_all_work();
        (lab, home)
    }

    fn raise_for_psu(&mut self, kind: SystemAlarm) {
        let report = SystemReport::new(kind.id(&name("psu")), true, "a text".into());
        self.apply(LogCommand::Alarm(AlarmCommand::ReportOwner {
            node: NODE,
            segment: "hall".into(),
            epoch: self.machine.ownership("hall").epoch,
            reports: vec![report.with_causes([path("pump").to_string()])],
        }))
        .expect("a report");
    }
}

fn leak() -> TagPath {
    TagPath::parse("hall/leak/wet").expect("a path")
}

fn site_with_home(takeover: Takeover) -> SiteSpec {
    let mut site = site(takeover);
    site.segments.get_mut("hall").expect("a segment").home = Some(name("b"));
    site
}

#[test]
fn return_waits_for_runs_restores_and_ramps() {
    let mut lab = Lab::with(FeatureLevel::Five, site_with_home(Takeover::Adopt));
    let home = lab.add_standby();

    assert_eq!(lab.planned_successor(), None);
    assert_eq!(lab.machine.next_placement_review(), None);
    assert_eq!(
        Vec::from_iter(lab.machine.return_waits_for("hall")),
        [
            Disturbance::Run(name("anneal")),
            Disturbance::Restore(name("heat")),
            Disturbance::Move(path("field")),
            Disturbance::Move(path("heater")),
        ]
    );

    lab.finish_all_work();
    assert_eq!(lab.machine.next_placement_review(), Some(lab.now));
    assert_eq!(lab.planned_successor(), Some(home));

    lab.set_to("field", 6.0, "ann");
    assert_eq!(lab.planned_successor(), Some(home), "it is being released");
}

#[test]
fn return_does_not_wait_below_level_five() {
    let mut lab = Lab::with(FeatureLevel::Four, site_with_home(Takeover::Adopt));
    let home = lab.add_standby();

    assert_eq!(lab.planned_successor(), Some(home));
}

#[test]
fn return_waits_until_outputs_with_the_safe_policy_are_off() {
    let mut lab = Lab::with(FeatureLevel::Five, site_with_home(Takeover::Safe));
    let home = lab.add_standby();
    lab.finish_all_work();

    for tag in ["cooling", "heater", "gas", "pump", "field"] {
        assert_eq!(lab.planned_successor(), None, "{tag} is on");
        lab.set_to(tag, 0.0, "ann");
        lab.report(tag, CommandState::Verified);
    }
    assert_eq!(lab.planned_successor(), Some(home));
}

#[test]
fn return_waits_for_an_output_that_its_owner_reads_as_on() {
    let mut lab = Lab::with(FeatureLevel::Five, site_with_home(Takeover::Safe));
    let home = lab.add_standby();
    lab.finish_all_work();

    lab.report_paths(NODE, &[], &["pump"]);
    for tag in ["cooling", "heater", "gas", "pump", "field"] {
        lab.set_to(tag, 0.0, "ann");
        lab.report(tag, CommandState::Verified);
    }
    assert_eq!(lab.planned_successor(), None);
    assert_eq!(
        Vec::from_iter(lab.machine.return_waits_for("hall")),
        [Disturbance::SafeValue(path("pump"))]
    );

    lab.report_paths(NODE, &[], &[]);
    assert_eq!(lab.planned_successor(), Some(home));
}

#[test]
fn return_waits_while_a_trip_brings_a_displaced_output_back() {
    let (mut lab, _) = Lab::with_leak_sensor(FeatureLevel::Six, None);
    let mut dump = lab.machine.dump();
    let state = dump.interlocks.states.entry(name("dry")).or_default();
    state.latched = true;
    lab.machine = Machine::restore(dump);

    for differing in [&["pump"][..], &[]] {
        lab.report_paths(NODE, &[], differing);
        let waits_for = lab.machine.return_waits_for("hall");
        let is_moving = waits_for.contains(&Disturbance::Move(path("pump")));
        assert_eq!(is_moving, !differing.is_empty(), "{waits_for:?}");
    }
}

#[test]
fn return_does_not_lock_an_output_that_is_in_use() {
    let mut lab = Lab::with(FeatureLevel::Five, site_with_home(Takeover::Hold));
    lab.add_standby();
    lab.finish_all_work();

    assert!(
        lab.machine
            .return_waits_for("hall")
            .contains(&Disturbance::Hold(path("pump")))
    );
}

#[test]
fn return_waits_for_the_run_of_a_client() {
    let mut lab = Lab::with(FeatureLevel::Five, site_with_home(Takeover::Adopt));
    lab.add_standby();
    lab.finish_all_work();

    let mut dump = lab.machine.dump();
    dump.run_records.deadlines.insert(7, lab.after(60));

    let waits = Machine::restore(dump).return_waits_for("hall");
    assert_eq!(Vec::from_iter(waits), [Disturbance::ClientRun(7)]);
}

#[test]
fn return_does_not_overwrite_a_value_from_the_front_panel() {
    let mut lab = Lab::with(FeatureLevel::Five, site_with_home(Takeover::Reassert));
    lab.add_standby();
    lab.finish_all_work();
    assert!(lab.machine.return_waits_for("hall").is_empty());

    lab.raise_for_psu(SystemAlarm::SetpointLost);
    assert_eq!(lab.planned_successor(), None);
}

#[test]
fn interlock_is_disturbed_unless_it_outlasts_the_restart_of_its_python_input() {
    // The driver may need 11 s to open. Level 5 adds 4 s to that, and level 6 adds 1 s.
    for (level, max_age_s, is_disturbed) in [
        (FeatureLevel::Five, 3, true),
        (FeatureLevel::Five, 14, true),
        (FeatureLevel::Five, 15, false),
        (FeatureLevel::Six, 11, true),
        (FeatureLevel::Six, 12, false),
    ] {
        let lab = Lab::with(level, site(Takeover::Adopt));
        let interlock = InterlockSpec {
            stage: InterlockStage::Protect,
            require: "hall/anneal/running".into(),
            tags: vec![path("pump")],
            max_age: Duration::from_secs(max_age_s),
            ..InterlockSpec::default()
        };
        let mut dump = lab.machine.dump();
        let site = Arc::make_mut(&mut dump.site);
        site.interlocks.insert(name("guard"), interlock);
        let anneal = site.devices.get_mut("anneal").expect("the device");
        let python = anneal.python.as_mut().expect("its options");
        python.open_timeout = Some(Duration::from_secs(11));

        // A trip comes before the run and the moves.
        let found = Machine::restore(dump).disturbances("hall");
        let trip = Disturbance::Trip {
            interlock: name("guard"),
            input: path("running"),
        };
        assert_eq!(found.contains(&trip), is_disturbed, "{max_age_s} s");
        assert_eq!(found.first() == Some(&trip), is_disturbed);
    }
}

#[test]
fn return_waits_for_a_pushed_input_from_level_six() {
    let (mut lab, home) = Lab::with_leak_sensor(FeatureLevel::Five, None);
    assert_eq!(lab.planned_successor(), Some(home));

    let (mut lab, _) = Lab::with_leak_sensor(FeatureLevel::Six, None);
    assert_eq!(lab.planned_successor(), None);
    assert_eq!(
        Vec::from_iter(lab.machine.return_waits_for("hall")),
        [Disturbance::Trip {
            interlock: name("dry"),
            input: leak()
        }]
    );

    lab.report_leak_as_retained(NODE);
    assert_eq!(lab.planned_successor(), None, "the message has no time");
}

#[test]
fn return_waits_until_the_owner_has_seen_a_retained_message() {
    let (mut lab, home) = Lab::with_leak_sensor(FeatureLevel::Six, Some("/time"));
    assert_eq!(lab.planned_successor(), None);

    lab.report_leak_as_retained(home);
    assert_eq!(lab.planned_successor(), None, "only the owner counts");

    lab.report_leak_as_retained(NODE);
    assert_eq!(lab.planned_successor(), Some(home));
}

#[test]
fn only_the_rest_of_a_delay_covers_a_gap() {
    let (mut lab, _) = Lab::with_leak_sensor(FeatureLevel::Six, None);
    let mut dump = lab.machine.dump();
    let site = Arc::make_mut(&mut dump.site);
    site.devices.get_mut("leak").expect("the sensor").max_age = Some(Duration::from_secs(20));
    site.interlocks.get_mut("dry").expect("the interlock").delay = Duration::from_secs(20);
    lab.machine = Machine::restore(dump);
    assert!(lab.machine.disturbances("hall").is_empty());

    let mut dump = lab.machine.dump();
    let state = dump.interlocks.states.entry(name("dry")).or_default();
    state.verdict = Some(Verdict::Healthy);
    state.since = lab.machine.time();
    state.delay_used = Duration::from_secs(6);

    let found = Machine::restore(dump).disturbances("hall");
    assert!(matches!(found.first(), Some(Disturbance::Trip { .. })));
}

#[test]
fn return_waits_for_a_path_that_the_owner_has() {
    let mut lab = Lab::with(FeatureLevel::Five, site_with_home(Takeover::Adopt));
    let home = lab.add_standby();
    lab.report_missed(home, &["psu"]);
    lab.finish_all_work();
    assert_eq!(lab.planned_successor(), None);

    lab.report_missed(NODE, &["psu"]);
    assert_eq!(lab.planned_successor(), Some(home), "it is switched off");
}

#[test]
fn forced_output_moves_the_segment_only_to_a_better_path() {
    let mut lab = Lab::with(FeatureLevel::Five, site(Takeover::Adopt));
    let standby = lab.add_standby();

    lab.raise_for_psu(SystemAlarm::NotSafe);
    lab.report_missed(standby, &[]);
    assert_eq!(lab.planned_successor(), None, "the output is only stuck");

    lab.report_missed(NODE, &["valve"]);
    lab.report_missed(standby, &[]);
    assert_eq!(lab.planned_successor(), None, "the valve is not forced");

    lab.report_missed(NODE, &["psu"]);
    assert_eq!(
        lab.planned_successor(),
        None,
        "the standby must check again"
    );

    for device in ["psu", "valve"] {
        lab.report_missed(standby, &[device]);
        assert_eq!(lab.planned_successor(), None, "it misses {device}");
    }

    lab.report_missed(standby, &[]);
    assert_eq!(lab.planned_successor(), Some(standby));
}
