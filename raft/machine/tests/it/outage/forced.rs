//! Tests what a forced output does to the work in progress, and that safe values pass holds and
//! outages.

mod messages;

use super::*;
use labkeeper_machine::interlocks::Verdict;
use labkeeper_machine::{ActionSender, InterlockCommand, InterlockOp, Recovery, RecoverySource};
use labkeeper_model::site::{InterlockSpec, InterlockStage, Priority, SafeRamp};

const PROGRAM: &str = "program hall/anneal";

impl Lab {
    /// The work of [`Lab::with`], and a healthy interlock on these tags.
    fn guarding(tags: &[&str]) -> Self {
        let mut lab = Self::with(FeatureLevel::Five, site(Takeover::Adopt));
        let mut dump = lab.machine.dump();
        let site = Arc::make_mut(&mut dump.site);

        let psu = site.devices.get_mut("psu").expect("the device");
        for (action, safe) in [("start", false), ("off", true)] {
            let spec = TagSpec {
                access: Access::ReadWrite,
                value_type: ValueType::Bool,
                action: Some(Box::new(ActionSpec {
                    safe,
                    ..ActionSpec::default()
                })),
                ..TagSpec::default()
            };
            psu.tags.insert(name(action), spec);
        }
        let lid = InterlockSpec {
            stage: InterlockStage::Interlock,
            tags: tags.iter().map(|tag| path(tag)).collect(),
            ..InterlockSpec::default()
        };
        site.interlocks.insert(name("lid"), lid);

        lab.machine = Machine::restore(dump);
        lab.heal();
        lab
    }

    fn report_lid(&mut self, verdict: Verdict, finished: &[&str]) {
        let report = InterlockCommand::Report {
            node: NODE,
            segment: "hall".into(),
            epoch: self.machine.ownership("hall").epoch,
            states: vec![(name("lid"), verdict)],
            forced: finished
                .iter()
                .map(|tag| (name("lid"), path(tag)))
                .collect(),
            finished: finished.iter().map(|tag| path(tag)).collect(),
            found_on: vec![],
            switched_off: vec![],
        };
        self.apply(LogCommand::Interlock(report)).expect("a report");
    }

    fn trip(&mut self) {
        let reason = "it is open".into();
        self.report_lid(Verdict::Tripped { reason }, &[]);
    }

    fn heal(&mut self) {
        self.report_lid(Verdict::Healthy, &[]);
    }

    fn unfinished(&self) -> Vec<String> {
        let forcings = self.machine.unfinished_forcings("hall");
        forcings
            .iter()
            .map(|(_, tag)| tag.tag().to_owned())
            .collect()
    }

    fn next_id(&self) -> CommandId {
        CommandId(u128::from(self.machine.applied()).to_be_bytes())
    }

    fn state(&self, id: CommandId) -> CommandState {
        self.machine.command(&id).expect("a command").state()
    }

    fn state_of(&self, tag: &str) -> CommandState {
        self.state(self.command_of(tag))
    }

    fn accepts(&mut self, tag: &str, value: f64, actor: &str) -> bool {
        let id = self.next_id();
        self.set_to(tag, value, actor);
        self.state(id) == CommandState::Committed
    }

    fn run_action(&mut self, tag: &str) -> CommandId {
        let id = self.next_id();
        let request = ActionRequest {
            id,
            tag: path(tag),
            value: None,
            deadline: self.after(10),
            arguments: String::new(),
            sender: ActionSender::Client,
        };
        self.request(Operation::Action(request)).expect("a command");
        id
    }

    fn append(&mut self, step: Option<RunStep>, pause_if_forced: bool) {
        let append = RunAppend {
            device: name("anneal"),
            run: "1".into(),
            attempt: 1,
            writer: "a".into(),
            code: "v1".into(),
            step,
            end: None,
            pause_if_forced,
            claim: None,
        };
        self.request(Operation::AppendRun(append)).expect("a run");
    }

    fn pauses_at_row(&mut self) -> bool {
        self.append(None, true);
        self.machine.is_paused_by_outage(&program())
    }

    fn restore_state(&self) -> RestoreState {
        self.machine.restores()[0].state
    }

    /// Adds a row for the voltage to the running restore.
    fn add_row(&mut self, value: f64, is_equal: bool) {
        let mut dump = self.machine.dump();
        let request = Arc::make_mut(&mut Arc::make_mut(&mut dump.restores[0]).request);
        let row = RestoreRow {
            tag: path("voltage"),
            value: Value::F64(value),
            ..request.rows[0].clone()
        };
        if is_equal {
            request.equal_rows.push(row);
        } else {
            request.rows.push(row);
        }
        self.machine = Machine::restore(dump);
    }
}

#[test]
fn command_waits_for_the_first_verdict_from_level_five() {
    for (level, waits) in [(FeatureLevel::Four, false), (FeatureLevel::Five, true)] {
        let mut lab = Lab::guarding(&["voltage"]);
        let mut dump = lab.machine.dump();
        dump.feature_level = level;
        lab.machine = Machine::restore(dump);

        lab.restart_after(1);
        assert_eq!(lab.accepts("voltage", 5.0, "ann"), waits);
    }
}

#[test]
fn trip_refuses_after_a_takeover_and_waits_after_an_edit() {
    let mut lab = Lab::guarding(&["voltage"]);
    let reason = "it is open".into();
    lab.report_lid(Verdict::Tripped { reason }, &["voltage"]);
    lab.restart_after(1);
    assert!(!lab.accepts("voltage", 5.0, "ann"));

    // An edit marks the verdict like this.
    let mut dump = lab.machine.dump();
    let lid = dump.interlocks.states.get_mut("lid").expect("a verdict");
    lid.epoch = labkeeper_model::Epoch(0);
    lab.machine = Machine::restore(dump);
    assert!(lab.accepts("voltage", 5.0, "ann"));

    lab.trip();
    assert_eq!(lab.state_of("voltage"), CommandState::Failed);
}

#[test]
fn unfinished_forcing_refuses_until_the_first_verdict() {
    let mut lab = Lab::guarding(&["voltage"]);
    lab.trip();
    lab.heal();
    lab.restart_after(1);
    assert!(!lab.accepts("voltage", 5.0, "ann"));
}

#[test]
fn output_of_a_silent_owner_is_unconfirmed_before_the_takeover() {
    let mut lab = Lab::guarding(&["voltage"]);
    assert_eq!(lab.machine.unconfirmed_output_of(&name("anneal")), None);

    lab.now = lab.after(1);
    lab.apply(LogCommand::FireTimers).expect("timers");
    assert_eq!(
        lab.machine.unconfirmed_output_of(&name("anneal")),
        Some(&path("pump"))
    );
}

#[test]
fn run_learns_of_a_takeover_that_may_reassert_its_setpoint() {
    for (policy, is_told) in [(Takeover::Adopt, false), (Takeover::Reassert, true)] {
        let mut lab = Lab::with(FeatureLevel::Five, site(policy));
        assert_eq!(lab.machine.last_reassertion_of(&name("anneal")), None);

        lab.restart_after(1);
        let takeover = lab.machine.last_reassertion_of(&name("anneal"));
        assert_eq!(takeover.is_some(), is_told);
    }
}

#[test]
fn forcing_outlasts_its_trip_and_its_owner() {
    let mut lab = Lab::guarding(&["pump", "field", "start", "off"]);
    lab.trip();
    lab.heal();
    lab.restart_after(1);
    lab.heal();
    lab.set_to("field", 0.0, "ann");
    assert_eq!(lab.unfinished(), ["pump", "field", "off"]);

    lab.report_lid(Verdict::Healthy, &["pump"]);
    lab.set("field", "ann");
    assert_eq!(lab.unfinished(), ["off"]);

    lab.run_action("start");
    assert!(lab.unfinished().is_empty());
}

#[test]
fn forcing_continues_after_a_setpoint_that_was_never_sent() {
    for (first, remaining) in [(CommandState::Failed, 1), (CommandState::Dispatched, 0)] {
        let mut lab = Lab::guarding(&["field"]);
        lab.trip();
        lab.heal();
        lab.set("field", "ann");

        lab.report("field", first);
        lab.report("field", CommandState::Failed);
        assert_eq!(lab.unfinished().len(), remaining, "{first}");
    }
}

#[test]
fn defeat_ends_a_forcing_and_its_end_starts_one() {
    let mut lab = Lab::guarding(&["field"]);
    lab.trip();

    let until = lab.after(60);
    let defeat = Operation::Interlock(name("lid"), InterlockOp::Defeat { until });
    lab.apply(defeat.into_command(RequestOrigin::new("ann", "repair")))
        .expect("a defeat");
    assert!(lab.unfinished().is_empty());

    lab.now = until;
    lab.apply(LogCommand::FireTimers).expect("timers");
    assert_eq!(lab.unfinished(), ["field"]);
}

/// Returns the state of a verified setpoint after a defeat during its forced ramp.
fn state_after_defeat(takeover: Takeover) -> CommandState {
    let mut lab = Lab::guarding(&["field"]);
    let mut dump = lab.machine.dump();
    let psu = Arc::make_mut(&mut dump.site).devices.get_mut("psu");
    let field = psu.and_then(|psu| psu.tags.get_mut("field"));
    let field = field.expect("the tag");
    field.takeover = takeover;
    field.safe_ramp = Some(SafeRamp::PerSecond(1.0));
    lab.machine = Machine::restore(dump);
    lab.report("field", CommandState::Verified);
    lab.trip();

    let until = lab.after(60);
    let defeat = Operation::Interlock(name("lid"), InterlockOp::Defeat { until });
    lab.apply(defeat.into_command(RequestOrigin::new("ann", "repair")))
        .expect("a defeat");

    let setpoint = lab.machine.setpoint(&path("field")).expect("a setpoint");
    setpoint.state
}

#[test]
fn defeat_during_a_forced_ramp_withdraws_the_setpoint() {
    for takeover in [Takeover::Adopt, Takeover::Reassert] {
        assert_eq!(state_after_defeat(takeover), CommandState::Cancelled);
    }
}

#[test]
fn defeat_keeps_the_setpoint_that_a_safe_policy_acts_on() {
    assert_eq!(state_after_defeat(Takeover::Safe), CommandState::Verified);
}

#[test]
fn trip_ends_open_commands_and_audits_its_safe_action_once() {
    let mut lab = Lab::guarding(&["field", "start", "off"]);
    lab.report("field", CommandState::Written);
    let start = lab.run_action("start");
    lab.trip();
    let off = lab.run_action("off");
    assert_eq!(lab.state_of("field"), CommandState::VerifyFailed);
    assert_eq!(lab.state(start), CommandState::Failed);
    assert_eq!(lab.state(off), CommandState::Committed);
    assert!(lab.machine.explain(&path("off"), "ann").is_empty());

    lab.heal();
    let before = lab.machine.dump().audit_next;
    lab.report_lid(Verdict::Healthy, &["off"]);
    lab.report_lid(Verdict::Healthy, &["off"]);
    assert_eq!(lab.machine.dump().audit_next, before + 1);
}

#[test]
fn safe_ramp_passes_a_hold_and_an_outage_from_level_five() {
    for (level, passes) in [(FeatureLevel::Four, false), (FeatureLevel::Five, true)] {
        let mut lab = Lab::with(level, site(Takeover::Hold));
        let steer = |op| Operation::Ramp {
            tag: path("field"),
            op,
        };
        lab.set_to("field", 0.0, PROGRAM);
        lab.request(steer(RampOp::Pause)).expect("paused");
        lab.request(steer(RampOp::Resume)).expect("resumed");
        lab.restart_after(DAYS_S);

        assert_eq!(lab.is_blocked("field"), !passes);
        assert_eq!(lab.machine.is_ramp_held(&path("field")), !passes);
        assert_eq!(
            lab.machine.is_paused_by_outage(&Work::Ramp(path("field"))),
            !passes
        );
        assert_eq!(lab.accepts("pump", 0.0, PROGRAM), passes);
        assert!(!lab.accepts("pump", 0.1, "ann"), "the hold stays");
        assert_eq!(lab.resolve(program(), true).is_ok(), passes);
    }
}

#[test]
fn only_a_new_command_of_a_person_passes_the_hold_after_a_restore() {
    let mut lab = Lab::guarding(&["pump", "off"]);
    lab.trip();
    lab.set_to("pump", 0.0, "ann");

    let stamp = EntryStamp {
        index: lab.machine.applied() + 1,
        time: lab.now,
        term: 1,
    };
    let recovery = Recovery {
        source: RecoverySource::Backup,
        site_id: [2; 16],
        node: lab.machine.dump().nodes[&NODE].clone(),
        level: FeatureLevel::Five,
        actor: "ann".into(),
    };
    lab.machine.recover(stamp, recovery, None);
    assert!(lab.unfinished().is_empty());
    assert!(lab.machine.has_restore_hold(&path("off")));

    let admits = |lab: &Lab, value| {
        lab.machine
            .restore_hold_admits(&path("pump"), &Value::F64(value))
    };
    assert!(!lab.accepts("pump", 0.0, PROGRAM));
    assert!(!lab.accepts("pump", 0.0, "token:night"));
    assert!(!admits(&lab, 0.0));

    assert!(lab.accepts("pump", 0.0, "ann"));
    assert!(admits(&lab, 0.0) && !admits(&lab, 1.0));
}

#[test]
fn safe_takeover_ends_the_commands_for_other_values_from_level_five() {
    use CommandState::{Cancelled, Committed, Dispatched, Unknown, VerifyFailed, Written};

    for (level, expected) in [
        (
            FeatureLevel::Four,
            [Dispatched, Written, Committed, Committed],
        ),
        (
            FeatureLevel::Five,
            [Cancelled, VerifyFailed, Unknown, Committed],
        ),
    ] {
        let mut lab = Lab::with(level, site(Takeover::Safe));
        lab.report("heater", Written);
        lab.set("voltage", "ann");
        lab.set_to("cooling", 0.0, "ann");
        lab.restart_after(1);

        let states = ["field", "heater", "voltage", "cooling"].map(|tag| lab.state_of(tag));
        assert_eq!(states, expected);
        assert_eq!(lab.pauses_at_row(), level == FeatureLevel::Five);
    }
}

#[test]
fn lost_lease_ends_only_the_work_from_before_it() {
    let mut lab = Lab::guarding(&["gas"]);
    let at = lab.after(1);
    lab.now = lab.after(2);
    lab.set("voltage", "ann");

    let report = AlarmCommand::ReportLeaseLoss {
        node: NODE,
        at,
        written: ["field", "voltage", "pump"].map(path).into(),
        unconfirmed: vec![path("cooling")],
    };
    lab.apply(LogCommand::Alarm(report)).expect("a report");

    assert_eq!(lab.state_of("field"), CommandState::Cancelled);
    assert_eq!(lab.state_of("voltage"), CommandState::Committed);
    assert_eq!(lab.restore_state(), RestoreState::Failed);
    assert!(lab.pauses_at_row());
}

#[test]
fn restore_fails_when_any_row_is_forced_to_another_value() {
    for (forced, equal_value, expected) in [
        ("cooling", 5.0, RestoreState::Failed),
        ("voltage", 5.0, RestoreState::Failed),
        ("voltage", 0.0, RestoreState::Running),
        ("gas", 5.0, RestoreState::Failed),
    ] {
        let mut lab = Lab::guarding(&[forced]);
        lab.add_row(equal_value, true);
        lab.trip();
        assert_eq!(lab.restore_state(), expected, "{forced}");
    }
}

#[test]
fn abandoned_restore_writes_its_safe_rows_in_their_turn() {
    for forced in ["cooling", "heater"] {
        let mut lab = Lab::guarding(&[forced]);
        lab.add_row(0.0, false);
        lab.trip();
        if forced == "cooling" {
            assert!(lab.machine.setpoint(&path("voltage")).is_none());
            lab.report("heater", CommandState::Verified);
        }

        lab.report("voltage", CommandState::Verified);
        assert_eq!(lab.restore_state(), RestoreState::Failed);
        assert!(lab.machine.setpoint(&path("gas")).is_none());
    }
}

#[test]
fn protected_output_that_is_found_safe_interrupts_its_work_from_level_six() {
    for (level, stage, is_interrupted) in [
        (FeatureLevel::Five, InterlockStage::Protect, false),
        (FeatureLevel::Six, InterlockStage::Interlock, false),
        (FeatureLevel::Six, InterlockStage::Protect, true),
    ] {
        let mut lab = Lab::guarding(&["pump", "gas"]);
        let mut dump = lab.machine.dump();
        dump.feature_level = level;
        let interlocks = &mut Arc::make_mut(&mut dump.site).interlocks;
        interlocks.get_mut("lid").expect("the interlock").stage = stage;
        lab.machine = Machine::restore(dump);

        let actual = Value::F64(0.0);
        let report = LogCommand::ReportReconciled {
            node: NODE,
            segment: "hall".into(),
            epoch: lab.machine.ownership("hall").epoch,
            outcomes: vec![(path("pump"), ReconcileOutcome::DrivenSafe { actual })],
        };
        lab.apply(report).expect("a report");

        assert_eq!(lab.pauses_at_row(), is_interrupted, "{level:?}, {stage:?}");
        assert!(lab.accepts("gas", 1.0, "bob"), "nothing is latched");
    }
}

#[test]
fn run_pauses_at_its_next_row_but_can_clean_up() {
    let mut lab = Lab::guarding(&["pump"]);
    lab.set("voltage", PROGRAM);
    lab.trip();
    lab.heal();
    assert!(lab.is_all_running());
    assert!(lab.pauses_at_row() && lab.has_alarm());

    lab.now = lab.after(1);
    let cleanup = RunStep {
        number: 1,
        kind: "once".into(),
        replay: r#"{"cleanup":true}"#.into(),
        ..RunStep::default()
    };
    lab.append(Some(cleanup), false);
    lab.set("field", PROGRAM);
    assert!(lab.is_blocked("voltage") && !lab.is_blocked("field"));

    lab.resolve(program(), true).expect("resumed");
    assert!(!lab.pauses_at_row());
    lab.trip();
    assert!(lab.pauses_at_row());
}

#[test]
fn run_that_has_set_the_output_again_or_needs_its_safe_value_continues() {
    let mut lab = Lab::guarding(&["pump"]);
    lab.trip();
    lab.heal();
    lab.set("pump", PROGRAM);
    assert!(!lab.pauses_at_row());

    lab.set_to("pump", 0.0, PROGRAM);
    lab.trip();
    assert!(!lab.pauses_at_row());
}

#[test]
fn contradicted_ramp_pauses_an_unattended_site_from_level_five() {
    for (level, expected) in [
        (FeatureLevel::Four, None),
        (FeatureLevel::Five, Some(RESTORE)),
    ] {
        let unattended = SiteSpec {
            resume_unattended: true,
            ..site(Takeover::Adopt)
        };
        let mut lab = Lab::with(level, unattended);
        let record = lab
            .machine
            .command(&lab.command_of("heater"))
            .expect("a command");
        assert_eq!(lab.machine.work_to_pause(record), expected);

        lab.report_checks(vec![OutageCheck {
            work: RESTORE,
            index: OutageCheck::REQUEST,
            problem: "it has reset".into(),
        }]);
        assert_eq!(lab.is_blocked("heater"), expected.is_some());
    }
}

#[test]
fn low_interlock_announces_only_an_output_that_was_on() {
    for (priority, value, count) in [
        (Priority::Low, 5.0, 1),
        (Priority::Low, 0.0, 0),
        (Priority::Medium, 5.0, 0),
    ] {
        let mut lab = Lab::guarding(&["voltage"]);
        let mut dump = lab.machine.dump();
        let lid = Arc::make_mut(&mut dump.site).interlocks.get_mut("lid");
        lid.expect("the interlock").priority = priority;
        lab.machine = Machine::restore(dump);

        assert!(lab.accepts("voltage", value, "ann"));
        lab.report("voltage", CommandState::Verified);
        for _ in 0..2 {
            let reason = "it is open".into();
            lab.report_lid(Verdict::Tripped { reason }, &["voltage"]);
            lab.heal();
        }

        let pages = lab
            .machine
            .alarm_journal()
            .filter(|row| row.announced && row.alarm.as_str() == "system/switched-off/psu");
        assert_eq!(pages.count(), count, "{priority:?} at {value}");
    }
}

#[test]
fn low_interlock_announces_once_what_its_owner_has_found_on() {
    for tag in ["off", "voltage"] {
        let mut lab = Lab::guarding(&[tag]);
        let mut dump = lab.machine.dump();
        let lid = Arc::make_mut(&mut dump.site).interlocks.get_mut("lid");
        lid.expect("the interlock").priority = Priority::Low;
        lab.machine = Machine::restore(dump);

        assert!(lab.accepts("voltage", 0.0, "ann"));
        lab.report("voltage", CommandState::Verified);
        lab.trip();

        for _ in 0..2 {
            let report = InterlockCommand::Report {
                node: NODE,
                segment: "hall".into(),
                epoch: lab.machine.ownership("hall").epoch,
                states: vec![],
                forced: vec![(name("lid"), path(tag))],
                finished: vec![],
                found_on: vec![path(tag)],
                switched_off: vec![],
            };
            lab.apply(LogCommand::Interlock(report)).expect("a report");
        }

        let pages = lab
            .machine
            .alarm_journal()
            .filter(|row| row.announced && row.alarm.as_str() == "system/switched-off/psu");
        assert_eq!(pages.count(), 1, "{tag}");
    }
}
