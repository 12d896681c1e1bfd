//! The alarms that an owner reports about its devices, the record of a lease loss, and the warning
//! about a lease that is too short.

use labkeeper_machine::alarms::SystemReport;
use labkeeper_machine::{
    AlarmCommand, AlarmOp, EntryStamp, FeatureLevel, LogCommand, Machine, NodeInfo, Operation,
    RequestOrigin,
};
use labkeeper_model::site::{DeviceSpec, Register, SegmentSpec, SiteSpec, TagSpec};
use labkeeper_model::{
    AlarmId, Epoch, LeaseTerms, Name, NodeId, SessionId, SystemAlarm, TagPath, Timestamp,
};
use std::time::Duration;

mod causes;

const NODE: NodeId = NodeId(1);

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn site(effect: Option<Duration>) -> SiteSpec {
    let tags = [(
        name("power"),
        TagSpec {
            source: Register::parse("holding:0").expect("a register").into(),
            ..TagSpec::default()
        },
    )]
    .into();
    let oven = DeviceSpec {
        segment: name("hall"),
        address: "oven.lab:502".into(),
        tags,
        effect,
        ..DeviceSpec::default()
    };
    let segments = ["hall", "cellar"]
        .map(|segment| (name(segment), SegmentSpec::default()))
        .into();
    SiteSpec {
        segments,
        devices: [(name("oven"), oven)].into(),
        ..SiteSpec::default()
    }
}

fn apply(machine: &mut Machine, command: LogCommand) -> bool {
    let index = machine.applied() + 1;
    let is_accepted = machine
        .apply(
            EntryStamp {
                index,
                time: Timestamp::from_millis(1_000),
                term: 1,
            },
            command,
        )
        .reply
        .is_ok();
    assert_eq!(machine.violations(), vec![]);
    is_accepted
}

fn operate(machine: &mut Machine, operation: Operation) {
    assert!(apply(
        machine,
        operation.into_command(RequestOrigin::new("ann", ""))
    ));
}

fn open_session(machine: &mut Machine) {
    let after = machine
        .session(NODE)
        .map_or(SessionId(0), |session| session.id);
    let terms = LeaseTerms {
        renew: Duration::from_millis(75),
        lease: Duration::from_millis(500),
        ..LeaseTerms::default()
    };
    assert!(apply(
        machine,
        LogCommand::OpenSession {
            node: NODE,
            after,
            terms
        }
    ));
}

fn start(level: FeatureLevel) -> Machine {
    let mut machine = Machine::new();
    let node = NodeInfo {
        name: name("n1"),
        instance: [1; 16],
        grpc: "n1:1".into(),
        http: "http://n1:2".into(),
        reach: vec!["*".into()],
        driver_digests: [].into(),
    };
    assert!(apply(
        &mut machine,
        LogCommand::InitializeSite {
            level,
            site_id: [1; 16],
            node
        }
    ));
    operate(
        &mut machine,
        Operation::ApplySite {
            site: site(None),
            expected_version: None,
        },
    );
    open_session(&mut machine);
    machine
}

/// Reports `not-safe` for the oven, and returns the alarm's text afterwards. An empty text stands
/// for a cleared alarm.
fn report(machine: &mut Machine, segment: &str, epoch: Option<Epoch>, text: &str) -> String {
    let reports = vec![SystemReport::new(
        AlarmId::system(&name("not-safe"), &name("oven")),
        !text.is_empty(),
        text.to_owned(),
    )];
    let epoch = epoch.unwrap_or_else(|| machine.ownership(segment).epoch);
    apply(
        machine,
        LogCommand::Alarm(AlarmCommand::ReportOwner {
            node: NODE,
            segment: segment.into(),
            epoch,
            reports,
        }),
    );
    machine
        .owner_alarm_text(SystemAlarm::NotSafe, &name("oven"))
        .unwrap_or_default()
        .to_owned()
}

#[test]
fn alarm_survives_a_takeover_and_only_the_current_owner_changes_it() {
    let mut machine = start(FeatureLevel::Four);
    let first_epoch = machine.ownership("hall").epoch;
    assert_eq!(report(&mut machine, "hall", None, "on"), "on");
    open_session(&mut machine);
    assert_eq!(report(&mut machine, "hall", Some(first_epoch), ""), "on");
    assert_eq!(report(&mut machine, "cellar", None, ""), "on");
    assert_eq!(report(&mut machine, "hall", None, "offline"), "offline");
    assert_eq!(report(&mut machine, "hall", None, ""), "");
}

#[test]
fn alarm_is_cleared_when_its_device_leaves_the_site() {
    let mut machine = start(FeatureLevel::Four);
    assert_eq!(report(&mut machine, "hall", None, "on"), "on");
    operate(
        &mut machine,
        Operation::ApplySite {
            site: SiteSpec {
                devices: [].into(),
                ..site(None)
            },
            expected_version: None,
        },
    );
    assert_eq!(report(&mut machine, "hall", None, "on"), "");
}

#[test]
fn level_three_has_the_timing_warning_but_no_owner_alarms() {
    let mut machine = start(FeatureLevel::Three);
    assert_eq!(report(&mut machine, "hall", None, "on"), "");
    assert_eq!(
        machine.owner_alarm_change(
            "hall",
            &SystemReport::new(SystemAlarm::NotSafe.id(&name("oven")), true, "on".into())
        ),
        None
    );
    assert_eq!(
        [350, 351].map(|ms| machine
            .timing_warnings(&site(Some(Duration::from_millis(ms))))
            .len()),
        [0, 1]
    );
}

#[test]
fn lease_loss_is_audited_once_and_stays_active_until_it_is_acknowledged() {
    let mut machine = start(FeatureLevel::Four);
    let written = vec![TagPath::parse("hall/oven/power").expect("a path")];
    let command = LogCommand::Alarm(AlarmCommand::ReportLeaseLoss {
        node: NODE,
        at: Timestamp(0),
        written,
        unconfirmed: vec![],
    });
    assert!(apply(&mut machine, command.clone()) && apply(&mut machine, command));
    assert_eq!(
        machine
            .audit()
            .filter(|entry| entry.action == "lease-loss")
            .count(),
        1
    );
    let id = AlarmId::system(&name("lease-loss"), &name("oven"));
    let occurrence = machine
        .alarm(&id)
        .filter(|alarm| alarm.condition.is_active())
        .expect("an active alarm")
        .occurrence;
    operate(
        &mut machine,
        Operation::Alarm(id.clone(), AlarmOp::Acknowledge { occurrence }),
    );
    assert!(
        machine
            .alarm(&id)
            .is_none_or(|alarm| !alarm.condition.is_active())
    );
}
