//! Tests that an edit keeps the physical meaning of stored numbers, and that it ends no protection
//! without a warning in its plan.

use labkeeper_machine::interlocks::Verdict;
use labkeeper_machine::restores::{RestoreRequest, RestoreRow, RestoreState};
use labkeeper_machine::{
    ActionRequest, ActionSender, CommandReport, EntryStamp, FeatureLevel, InterlockCommand,
    InterlockOp, LogCommand, Machine, NodeInfo, Operation, RampOp, ReconcileOutcome, RequestOrigin,
    SelectionRequest, SetpointRequest,
};
use labkeeper_model::site::{
    Access, DeviceSpec, FormerName, InterlockSpec, InterlockStage, Limits, Register, SegmentSpec,
    SiteSpec, Table, TagSpec, Takeover, ValueType,
};
use labkeeper_model::{
    CommandId, CommandState, LeaseTerms, Name, NodeId, Revision, SessionId, TagPath, Timestamp,
    Value,
};
use std::time::Duration;

const NODE: NodeId = NodeId(1);
const COMMAND: CommandId = CommandId([7; 16]);
const NOW: Timestamp = Timestamp(1_000_000_000_000);
const LATER: Timestamp = Timestamp(1_010_000_000_000);
const FIELD: &str = "hall/psu/field";
const RENAMED: &str = "hall/psu/main";

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn path(text: &str) -> TagPath {
    TagPath::parse(text).expect("a path")
}

fn output(address: u16) -> TagSpec {
    TagSpec {
        source: Register {
            table: Table::Holding,
            address,
        }
        .into(),
        value_type: ValueType::I16,
        access: Access::ReadWrite,
        unit: "mT".into(),
        scale: 0.1,
        safe: Some(Value::F64(0.0)),
        ..TagSpec::default()
    }
}

/// Returns a site whose device has the tag `trim`, and a tag at this path.
fn site(tag: &str, change: impl FnOnce(&mut TagSpec)) -> SiteSpec {
    let tag = path(tag);
    let mut spec = output(0);
    change(&mut spec);

    let device = DeviceSpec {
        segment: name(tag.segment()),
        address: "127.0.0.1:502".into(),
        tags: [(name(tag.tag()), spec), (name("trim"), output(1))].into(),
        ..DeviceSpec::default()
    };
    SiteSpec {
        segments: [(name(tag.segment()), SegmentSpec::default())].into(),
        devices: [(name(tag.device()), device)].into(),
        ..SiteSpec::default()
    }
}

fn plain() -> SiteSpec {
    site(FIELD, |_| {})
}

fn in_tesla(spec: &mut TagSpec) {
    spec.unit = "T".into();
    spec.scale = 0.0001;
}

fn was_field(spec: &mut TagSpec) {
    spec.was = vec![FormerName {
        tag: path(FIELD),
        factor: None,
    }];
}

fn guarded(mut site: SiteSpec, interlock: &str, stage: InterlockStage, tag: &str) -> SiteSpec {
    let tag = path(tag);
    let spec = InterlockSpec {
        stage,
        require: format!("{}/{}/trim < 9", tag.segment(), tag.device()),
        tags: vec![tag],
        max_age: InterlockSpec::MAX_AGE_DEFAULT,
        ..InterlockSpec::default()
    };
    site.interlocks.insert(name(interlock), spec);
    site
}

fn protected(site: SiteSpec, interlock: &str, tag: &str) -> SiteSpec {
    guarded(site, interlock, InterlockStage::Protect, tag)
}

#[track_caller]
fn assert_says(plan: &str, text: &str) {
    assert!(plan.contains(text), "{text:?} is not in {plan:?}");
}

struct Lab {
    machine: Machine,
}

impl Lab {
    fn new(level: FeatureLevel, site: SiteSpec) -> Self {
        let node = NodeInfo {
            name: name("a"),
            instance: [1; 16],
            grpc: "host:1".into(),
            http: "http://host:2".into(),
            reach: vec!["*".into()],
            driver_digests: [].into(),
        };

        let mut lab = Self {
            machine: Machine::new(),
        };
        lab.apply(LogCommand::InitializeSite {
            level,
            site_id: [1; 16],
            node,
        });
        lab.edit(site);
        lab.take_over();
        lab
    }

    /// The field has the verified setpoint 5.
    fn settled(level: FeatureLevel, site: SiteSpec) -> Self {
        let mut lab = Self::new(level, site);
        lab.set();
        lab.report(CommandState::Verified);
        lab
    }

    fn held(level: FeatureLevel) -> Self {
        let mut lab = Self::settled(level, site(FIELD, |spec| spec.takeover = Takeover::Hold));
        lab.take_over();
        assert!(lab.machine.hold(&path(FIELD)).is_some());
        lab
    }

    /// The interlock `door` has forced the field, and waits for a reset.
    fn latched(level: FeatureLevel) -> Self {
        let mut lab = Self::settled(level, plain());
        lab.edit(protected(plain(), "door", FIELD));

        for verdict in [
            Verdict::Tripped {
                reason: "open".into(),
            },
            Verdict::Healthy,
        ] {
            lab.apply(LogCommand::Interlock(InterlockCommand::Report {
                node: NODE,
                segment: "hall".into(),
                epoch: lab.machine.ownership("hall").epoch,
                states: vec![(name("door"), verdict)],
                forced: vec![(name("door"), path(FIELD))],
                finished: vec![],
                found_on: vec![],
                switched_off: vec![],
            }));
        }
        lab
    }

    fn apply(&mut self, command: LogCommand) {
        let stamp = EntryStamp {
            index: self.machine.applied() + 1,
            time: NOW,
            term: 1,
        };
        self.machine.apply(stamp, command).reply.expect("accepted");
        assert_eq!(self.machine.violations(), []);
    }

    fn request(&mut self, operation: Operation) {
        self.apply(operation.into_command(RequestOrigin::new("ann", "test")));
    }

    /// Applies a configuration, and returns the warnings of its plan.
    fn edit(&mut self, site: SiteSpec) -> String {
        let problems = self.machine.plan_site(&site).problems;
        self.request(Operation::ApplySite {
            site,
            expected_version: None,
        });

        let lines: Vec<&str> = problems
            .iter()
            .map(|problem| problem.message.as_str())
            .collect();
        lines.join("\n")
    }

    /// Applies the current configuration with a change of the field.
    fn edit_field(&mut self, change: impl FnOnce(&mut TagSpec)) -> String {
        let mut site = SiteSpec::clone(self.machine.site());
        let device = site.devices.get_mut("psu").expect("the device");
        change(device.tags.get_mut("field").expect("the tag"));
        self.edit(site)
    }

    fn take_over(&mut self) {
        let after = self
            .machine
            .session(NODE)
            .map_or(SessionId(0), |session| session.id);
        self.apply(LogCommand::OpenSession {
            node: NODE,
            after,
            terms: LeaseTerms::default(),
        });
    }

    fn set(&mut self) {
        self.request(Operation::Setpoint(SetpointRequest {
            id: COMMAND,
            tag: path(FIELD),
            value: Value::F64(5.0),
            expected_revision: None,
            deadline: LATER,
            ramp_per_s: None,
        }));
    }

    fn report(&mut self, state: CommandState) {
        let report = CommandReport {
            id: COMMAND,
            epoch: self.machine.ownership("hall").epoch,
            state,
            time: NOW,
            error: None,
            probe_before: None,
            output: String::new(),
            assignments: vec![],
        };
        self.apply(LogCommand::ReportCommands {
            node: NODE,
            reports: vec![report],
        });
    }

    fn command_state(&self) -> CommandState {
        self.machine.command(&COMMAND).expect("a command").state()
    }

    fn is_latched(&self, tag: &str) -> bool {
        self.machine
            .interlocks_of(&path(tag))
            .any(|(_, view)| view.state.latched)
    }

    #[track_caller]
    fn assert_setpoint(&self, tag: &str, value: f64, state: CommandState) {
        let setpoint = self.machine.setpoint(&path(tag)).expect("a setpoint");
        assert_eq!(setpoint.value, Value::F64(value));
        assert_eq!(setpoint.state, state);
    }
}

#[test]
fn new_unit_with_its_scale_converts_the_setpoint() {
    let mut lab = Lab::settled(FeatureLevel::Five, plain());

    assert_says(&lab.edit_field(in_tesla), "mT to 0.005 T");
    lab.assert_setpoint(FIELD, 0.005, CommandState::Verified);

    lab.edit(plain());
    lab.assert_setpoint(FIELD, 5.0, CommandState::Verified);
}

#[test]
fn temperature_is_converted_only_with_its_offset() {
    for (offset, value, state) in [
        (273.15, 278.15, CommandState::Verified),
        (0.0, 5.0, CommandState::Cancelled),
    ] {
        let mut lab = Lab::settled(
            FeatureLevel::Five,
            site(FIELD, |spec| spec.unit = "degC".into()),
        );
        lab.edit_field(|spec| {
            spec.unit = "K".into();
            spec.offset = offset;
        });
        lab.assert_setpoint(FIELD, value, state);
    }
}

#[test]
fn setpoint_ends_if_its_meaning_is_in_doubt() {
    let narrowed = site(FIELD, |spec| {
        in_tesla(spec);
        spec.limits = Some(Limits {
            min: 0.0,
            max: 0.001,
        });
    });
    let rewired = site(FIELD, |spec| {
        *spec = output(9);
        in_tesla(spec);
    });

    for (next, reading) in [
        (site(FIELD, |spec| spec.unit = "T".into()), 5.0),
        (site(FIELD, |spec| spec.unit = "A".into()), 5.0),
        (site(FIELD, |spec| spec.scale = 0.01), 0.5),
        (site(FIELD, |spec| spec.offset = 1.0), 6.0),
        (narrowed, 0.005),
        (rewired, 0.005),
    ] {
        let mut lab = Lab::settled(FeatureLevel::Five, plain());
        assert_says(&lab.edit(next), "mT of hall/psu/field ends");
        lab.assert_setpoint(FIELD, reading, CommandState::Cancelled);
    }
}

#[test]
fn first_unit_and_another_spelling_end_nothing() {
    let mut lab = Lab::new(FeatureLevel::Five, site(FIELD, |spec| spec.unit.clear()));
    lab.set();

    for unit in ["degC", "°C"] {
        let plan = lab.edit_field(|spec| spec.unit = unit.into());
        assert!(!plan.contains(FIELD), "{plan}");
        lab.assert_setpoint(FIELD, 5.0, CommandState::Committed);
    }
}

#[test]
fn ramp_ends_with_a_new_unit_or_without_its_rate() {
    let changes: [fn(&mut TagSpec); 2] = [in_tesla, |spec| spec.ramp_per_s = None];
    for change in changes {
        let mut lab = Lab::new(
            FeatureLevel::Five,
            site(FIELD, |spec| spec.ramp_per_s = Some(1.0)),
        );
        lab.set();
        lab.request(Operation::Ramp {
            tag: path(FIELD),
            op: RampOp::Pause,
        });

        assert_says(&lab.edit_field(change), "the ramp of hall/psu/field ends");
        assert_eq!(lab.command_state(), CommandState::Cancelled);
        assert_eq!(lab.machine.ramp(&path(FIELD)), None);
    }
}

#[test]
fn new_unit_ends_an_action() {
    for outcome in [CommandState::Cancelled, CommandState::Unknown] {
        let with_action = site(FIELD, |spec| {
            spec.action = Some(Box::default());
            spec.safe = None;
        });
        let mut lab = Lab::new(FeatureLevel::Five, with_action);
        lab.request(Operation::Action(ActionRequest {
            id: COMMAND,
            tag: path(FIELD),
            value: Some(Value::F64(2.0)),
            deadline: LATER,
            arguments: String::new(),
            sender: ActionSender::default(),
        }));
        if outcome == CommandState::Unknown {
            lab.report(CommandState::Dispatched);
        }

        assert_says(
            &lab.edit_field(in_tesla),
            "the open command for hall/psu/field ends",
        );
        assert_eq!(lab.command_state(), outcome);
    }
}

#[test]
fn new_unit_ends_a_selection() {
    let with_select = site(FIELD, |spec| spec.select = Some(Duration::from_secs(10)));
    let mut lab = Lab::new(FeatureLevel::Five, with_select);
    lab.request(Operation::Select(SelectionRequest {
        id: COMMAND,
        tag: path(FIELD),
        value: Some(Value::F64(2.0)),
    }));

    assert_says(
        &lab.edit_field(in_tesla),
        "the selection of hall/psu/field ends",
    );
    assert_eq!(lab.machine.selection(&path(FIELD)), None);
}

#[test]
fn new_scale_of_a_later_row_fails_a_restore() {
    let row = |tag| RestoreRow {
        tag: path(tag),
        value: Value::F64(5.0),
        unit: "mT".into(),
        wait: true,
        before: None,
        revision: Revision(0),
    };
    let mut lab = Lab::new(FeatureLevel::Five, plain());
    lab.request(Operation::StartRestore(RestoreRequest {
        id: COMMAND,
        preset: name("night"),
        undoes: None,
        deadline: LATER,
        rows: vec![row("hall/psu/trim"), row(FIELD)],
        equal_rows: vec![],
    }));

    assert_says(
        &lab.edit_field(|spec| spec.scale = 0.01),
        "the preset night fails",
    );
    assert_eq!(lab.machine.restores()[0].state, RestoreState::Failed);
}

#[test]
fn takeover_still_holds_a_tag_whose_setpoint_has_ended() {
    let mut lab = Lab::settled(
        FeatureLevel::Five,
        site(FIELD, |spec| spec.takeover = Takeover::Hold),
    );
    lab.edit_field(|spec| spec.scale = 0.01);

    lab.take_over();
    assert!(lab.machine.hold(&path(FIELD)).is_some());
}

#[test]
fn hold_and_setpoint_follow_a_renamed_tag_device_or_segment() {
    for (tag, next) in [
        (RENAMED, site(RENAMED, was_field)),
        ("hall/magnet/field", site("hall/magnet/field", was_field)),
        ("cave/psu/field", site("cave/psu/field", |_| {})),
    ] {
        let mut lab = Lab::held(FeatureLevel::Five);
        let plan = lab.edit(next);

        assert!(!plan.contains("hold"), "{plan}");
        assert!(lab.machine.hold(&path(tag)).is_some(), "{tag}");
        lab.assert_setpoint(tag, 5.0, CommandState::Verified);
    }
}

#[test]
fn plan_names_each_released_hold() {
    let read_only = site(FIELD, |spec| {
        spec.access = Access::Read;
        spec.safe = None;
    });

    for (level, next) in [
        (FeatureLevel::Five, read_only),
        (FeatureLevel::Five, site(RENAMED, |_| {})),
        (FeatureLevel::Four, site(RENAMED, was_field)),
    ] {
        let mut lab = Lab::held(level);
        assert_says(&lab.edit(next), "releases the hold of hall/psu/field");
        assert_eq!(lab.machine.held_tags().count(), 0);
    }
}

#[test]
fn plan_names_a_held_tag_that_gets_another_register() {
    let mut lab = Lab::held(FeatureLevel::Five);
    assert_says(
        &lab.edit_field(|spec| *spec = output(9)),
        "hold stops covering",
    );
}

#[test]
fn latch_forcing_and_drift_follow_new_names() {
    for (interlock, tag, next) in [
        ("gate", FIELD, plain()),
        ("door", RENAMED, site(RENAMED, was_field)),
        ("gate", "cave/psu/field", site("cave/psu/field", in_tesla)),
    ] {
        let mut lab = Lab::latched(FeatureLevel::Five);
        let plan = lab.edit(protected(next, interlock, tag));

        assert!(
            !plan.contains("latch") && !plan.contains("forcing"),
            "{plan}"
        );
        assert!(lab.is_latched(tag), "{interlock} {tag}");
        assert!(lab.machine.is_forcing_unfinished(&path(tag)));

        let drift = lab.machine.drift(&path(tag)).expect("a drift");
        assert!(matches!(drift.outcome, ReconcileOutcome::DrivenSafe { .. }));
    }
}

#[test]
fn plan_names_each_released_latch_and_ended_forcing() {
    for (next, ends_forcing) in [
        (plain(), true),
        (protected(plain(), "door", "hall/psu/trim"), true),
        (
            guarded(plain(), "door", InterlockStage::Permit, FIELD),
            true,
        ),
        (
            guarded(plain(), "door", InterlockStage::Interlock, FIELD),
            false,
        ),
    ] {
        let mut lab = Lab::latched(FeatureLevel::Five);
        let plan = lab.edit(next);

        assert_says(&plan, "releases the latch of door for hall/psu/field");
        assert!(!lab.is_latched(FIELD));
        assert_eq!(plan.contains("stops forcing"), ends_forcing, "{plan}");
        assert_ne!(
            lab.machine.is_forcing_unfinished(&path(FIELD)),
            ends_forcing
        );
    }
}

#[test]
fn plan_allows_for_a_trip_or_takeover_before_the_edit() {
    let dangerous = site(FIELD, |spec| spec.dangerous = true);
    let mut lab = Lab::new(FeatureLevel::Five, protected(dangerous, "door", FIELD));

    let plan = lab.edit(site(RENAMED, |_| {}));
    assert_says(&plan, "if door trips before");
    assert_says(&plan, "loses any setpoint and hold");
}

#[test]
fn renamed_interlock_loses_its_defeat() {
    let mut lab = Lab::latched(FeatureLevel::Five);
    lab.request(Operation::Interlock(
        name("door"),
        InterlockOp::Defeat { until: LATER },
    ));

    assert_says(
        &lab.edit(protected(plain(), "gate", FIELD)),
        "the defeat of door ends",
    );
    assert!(lab.machine.interlock("gate").expect("renamed").blocks());
}

#[test]
fn level_4_keeps_its_results_and_warns_of_them() {
    let mut lab = Lab::new(FeatureLevel::Four, plain());
    lab.set();
    let plan = lab.edit_field(in_tesla);
    assert_says(&plan, "the setpoint of hall/psu/field is not converted");
    assert_says(&plan, "the open commands");
    lab.assert_setpoint(FIELD, 5.0, CommandState::Committed);

    let mut lab = Lab::latched(FeatureLevel::Four);
    assert_says(
        &lab.edit(protected(plain(), "gate", FIELD)),
        "releases the latch of door",
    );
    assert!(!lab.is_latched(FIELD));
}

#[test]
fn plan_names_a_rate_that_the_new_scale_makes_faster() {
    for (new_rate, warns) in [(2.0, true), (0.002, false)] {
        let ramped = site(FIELD, |spec| spec.ramp_per_s = Some(2.0));
        let plan = Lab::new(FeatureLevel::Five, ramped).edit_field(|spec| {
            in_tesla(spec);
            spec.ramp_per_s = Some(new_rate);
        });
        assert_eq!(plan.contains("1000 times as fast"), warns, "{plan}");
    }
}
