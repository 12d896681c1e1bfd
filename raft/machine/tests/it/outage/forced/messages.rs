//! Tests the messages about switch-offs, and the pause after a lost position, from feature level 6
//! on.

use super::*;
use labkeeper_machine::alarms::SystemReport;
use labkeeper_machine::interlocks::{SwitchOff, SwitchOffCause};
use labkeeper_machine::{AlarmOp, lost_position_cause};
use labkeeper_model::site::{OnLeaseLoss, Verify};

const OFF: &str = "system/switched-off/psu";
const LOST: &str = "system/setpoint-lost/psu";
const LEASE_LOSS: &str = "system/lease-loss/psu";

impl Lab {
    /// Like [`Lab::guarding`] for the pump and the voltage, with a critical interlock.
    fn at_level(level: FeatureLevel, change: impl FnOnce(&mut DeviceSpec)) -> Self {
        let mut lab = Self::guarding(&["pump", "voltage"]);
        let mut dump = lab.machine.dump();
        dump.feature_level = level;

        let site = Arc::make_mut(&mut dump.site);
        let lid = site.interlocks.get_mut("lid").expect("the interlock");
        lid.priority = Priority::Critical;
        change(site.devices.get_mut("psu").expect("the device"));

        lab.machine = Machine::restore(dump);
        lab
    }

    fn report_switch_offs(&mut self, tags: &[&str], cause: SwitchOffCause) {
        let switch_off = |tag: &&str| SwitchOff {
            interlock: name("lid"),
            tag: path(tag),
            cause,
            at: self.now,
        };
        let report = InterlockCommand::Report {
            node: NODE,
            segment: "hall".into(),
            epoch: self.machine.ownership("hall").epoch,
            states: vec![],
            forced: vec![],
            finished: vec![],
            found_on: vec![],
            switched_off: tags.iter().map(switch_off).collect(),
        };
        self.apply(LogCommand::Interlock(report)).expect("a report");
    }

    fn report_pump_found_at(&mut self, value: f64) {
        let actual = Value::F64(value);
        let report = LogCommand::ReportReconciled {
            node: NODE,
            segment: "hall".into(),
            epoch: self.machine.ownership("hall").epoch,
            outcomes: vec![(path("pump"), ReconcileOutcome::DrivenSafe { actual })],
        };
        self.apply(report).expect("a report");
    }

    fn report_pump_lost(&mut self, is_position: bool) {
        let mut causes = vec![path("pump").to_string()];
        if is_position {
            causes.push(lost_position_cause(&path("pump")));
        }

        let alarm = SystemAlarm::SetpointLost.id(&name("psu"));
        let report = AlarmCommand::ReportOwner {
            node: NODE,
            segment: "hall".into(),
            epoch: self.machine.ownership("hall").epoch,
            reports: vec![SystemReport::new(alarm, true, "lost".into()).with_causes(causes)],
        };
        self.apply(LogCommand::Alarm(report)).expect("a report");
    }

    fn report_lease_loss(&mut self) {
        let report = AlarmCommand::ReportLeaseLoss {
            node: NODE,
            at: self.now,
            written: vec![path("pump")],
            unconfirmed: vec![],
        };
        self.apply(LogCommand::Alarm(report)).expect("a report");
    }

    fn acknowledge(&mut self, alarm: &str) {
        let id = AlarmId::parse(alarm).expect("an id");
        let occurrence = self.machine.alarm(&id).expect("an alarm").occurrence;
        self.request(Operation::Alarm(id, AlarmOp::Acknowledge { occurrence }))
            .expect("acknowledged");
    }

    fn occurrence(&self, alarm: &str) -> u64 {
        let id = AlarmId::parse(alarm).expect("an id");
        self.machine.alarm(&id).expect("an alarm").occurrence
    }

    fn messages(&self, alarm: &str) -> Vec<String> {
        let rows = self.machine.alarm_journal();
        rows.filter(|row| row.announced && row.alarm.as_str() == alarm)
            .map(|row| row.text.to_string())
            .collect()
    }
}

fn with_safe_policy(psu: &mut DeviceSpec) {
    psu.tags.get_mut("pump").expect("the tag").takeover = Takeover::Safe;
}

#[test]
fn each_switch_off_names_its_outputs_whatever_is_active_or_acknowledged() {
    let mut lab = Lab::at_level(FeatureLevel::Six, |_| {});
    lab.trip();
    lab.report_switch_offs(&["voltage", "pump"], SwitchOffCause::Trip);

    lab.now = lab.after(1);
    lab.report_switch_offs(&["pump"], SwitchOffCause::Repeat);

    lab.acknowledge("interlock/lid/tripped");
    lab.acknowledge(OFF);
    lab.now = lab.after(1);
    lab.report_switch_offs(&["pump"], SwitchOffCause::DefeatEnded);

    assert_eq!(
        lab.messages(OFF),
        [
            "The interlock lid began forcing hall/psu/pump, hall/psu/voltage to the safe state: it is open",
            "The interlock lid began forcing hall/psu/pump to the safe state again: it is open",
            "The defeat of the interlock lid has ended, so it began forcing hall/psu/pump to the safe state: it is open",
        ]
    );
}

#[test]
fn report_that_is_sent_twice_has_one_message() {
    let mut lab = Lab::at_level(FeatureLevel::Six, |_| {});
    for _ in 0..2 {
        lab.report_switch_offs(&["pump"], SwitchOffCause::Trip);
    }
    assert_eq!(lab.messages(OFF).len(), 1);
}

#[test]
fn safe_value_for_an_output_that_was_off_has_no_message() {
    let mut lab = Lab::at_level(FeatureLevel::Six, |_| {});
    let reason = "it is open".into();
    lab.report_lid(Verdict::Tripped { reason }, &["pump"]);
    assert_eq!(lab.messages(OFF), [""; 0]);
}

#[test]
fn large_switch_off_names_every_output() {
    let tags: Vec<String> = (10..50).map(|number| format!("heater_{number}")).collect();
    let mut lab = Lab::at_level(FeatureLevel::Six, |psu| {
        let spec = psu.tags["pump"].clone();
        for tag in &tags {
            psu.tags.insert(name(tag), spec.clone());
        }
    });

    let reason = "x".repeat(500);
    lab.report_lid(Verdict::Tripped { reason }, &[]);
    let names: Vec<&str> = tags.iter().map(String::as_str).collect();
    lab.report_switch_offs(&names, SwitchOffCause::DefeatEnded);

    let messages = lab.messages(OFF);
    assert_eq!(messages.len(), 4);
    for tag in names {
        assert!(messages.iter().any(|text| text.contains(tag)), "{tag}");
    }
}

#[test]
fn policy_is_announced_during_a_trip_from_level_6() {
    for (level, count) in [(FeatureLevel::Five, 0), (FeatureLevel::Six, 1)] {
        let mut lab = Lab::at_level(level, with_safe_policy);
        lab.trip();
        lab.report_pump_found_at(5.0);
        lab.report_pump_found_at(0.0);

        let messages = lab.messages(OFF);
        assert_eq!(messages.len(), count, "{level:?}");
        for text in messages {
            assert!(text.starts_with("The takeover policy began forcing hall/psu/pump "));
        }
    }
}

#[test]
fn policy_reports_an_output_that_is_off_only_if_that_is_news() {
    for (is_known, count) in [(false, 1), (true, 0)] {
        let mut lab = Lab::at_level(FeatureLevel::Six, with_safe_policy);
        if is_known {
            lab.report_pump_lost(true);
        }
        lab.report_pump_found_at(0.0);
        assert_eq!(lab.messages(OFF).len(), count);
    }
}

#[test]
fn each_lost_lease_has_one_message_from_level_6() {
    for (level, count, of_policy) in [(FeatureLevel::Five, 1, 2), (FeatureLevel::Six, 3, 0)] {
        let mut lab = Lab::at_level(level, |psu| {
            psu.on_lease_loss = OnLeaseLoss::Safe;
            with_safe_policy(psu);
        });

        // The node does not report the last loss, so only its successor finds that one.
        for is_reported in [true, true, false] {
            lab.set("pump", "ann");
            lab.report("pump", CommandState::Verified);
            lab.now = lab.after(5);
            if is_reported {
                lab.report_lease_loss();
            }
            lab.restart_after(1);
            lab.report_pump_found_at(0.0);
        }

        assert_eq!(lab.messages(LEASE_LOSS).len(), count, "{level:?}");
        assert_eq!(lab.messages(OFF).len(), of_policy, "{level:?}");
    }
}

#[test]
fn run_pauses_for_a_lost_position_but_not_for_a_slow_readback() {
    for (level, is_position, pauses) in [
        (FeatureLevel::Six, true, true),
        (FeatureLevel::Six, false, false),
        (FeatureLevel::Five, true, false),
    ] {
        let mut lab = Lab::at_level(level, |_| {});
        lab.report_pump_lost(is_position);
        assert_eq!(lab.pauses_at_row(), pauses, "{level:?}, {is_position}");
    }
}

#[test]
fn loss_from_level_5_is_not_announced_again_at_level_6() {
    let mut lab = Lab::at_level(FeatureLevel::Five, |_| {});
    lab.report_pump_lost(false);
    lab.acknowledge(LOST);
    let messages = lab.messages(LOST);

    let mut dump = lab.machine.dump();
    dump.feature_level = FeatureLevel::Six;
    lab.machine = Machine::restore(dump);
    lab.report_pump_lost(true);

    assert_eq!(lab.messages(LOST), messages);
    assert_eq!(lab.occurrence(LOST), 1);
    assert!(lab.pauses_at_row());
}

#[test]
fn lost_position_is_announced_after_its_slow_readback() {
    let mut lab = Lab::at_level(FeatureLevel::Six, |psu| {
        psu.tags.get_mut("pump").expect("the tag").verify = Some(Verify {
            readback: name("voltage"),
            tolerance: 1.0,
            timeout: std::time::Duration::from_secs(60),
            relative: 0.0,
        });
    });
    lab.report_pump_lost(false);
    lab.report_pump_lost(true);

    assert_eq!(lab.occurrence(LOST), 2);
}

#[test]
fn resumed_run_does_not_pause_again_for_the_same_loss() {
    for is_tripped in [false, true] {
        let mut lab = Lab::at_level(FeatureLevel::Six, |_| {});
        if is_tripped {
            let reason = "it is open".into();
            lab.report_lid(Verdict::Tripped { reason }, &["pump"]);
            lab.heal();
        } else {
            lab.report_pump_lost(true);
        }
        assert!(lab.pauses_at_row());

        lab.resolve(program(), true).expect("resumed");
        lab.report_pump_lost(true);
        assert!(!lab.pauses_at_row(), "{is_tripped}");
    }
}

#[test]
fn former_owner_can_report_its_switch_offs_and_nothing_else() {
    let mut lab = Lab::at_level(FeatureLevel::Six, |_| {});
    let report = |lab: &Lab, finished| {
        LogCommand::Interlock(InterlockCommand::Report {
            node: NODE,
            segment: "hall".into(),
            epoch: labkeeper_model::Epoch(lab.machine.ownership("hall").epoch.0 - 1),
            states: vec![],
            forced: vec![],
            finished,
            found_on: vec![],
            switched_off: vec![SwitchOff {
                interlock: name("lid"),
                tag: path("pump"),
                cause: SwitchOffCause::Trip,
                at: lab.now,
            }],
        })
    };

    assert!(lab.apply(report(&lab, vec![path("pump")])).is_err());
    assert!(lab.messages(OFF).is_empty());

    lab.apply(report(&lab, vec![])).expect("a report");
    assert_eq!(lab.messages(OFF).len(), 1);
}
