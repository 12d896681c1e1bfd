//! The warning and the alarm for a segment whose Python driver is installed on too few nodes.

use labkeeper_machine::{
    EntryStamp, FeatureLevel, LogCommand, Machine, NodeInfo, Operation, RequestOrigin,
};
use labkeeper_model::site::{DeviceSpec, DriverKind, PythonOptions, SegmentSpec, SiteSpec};
use labkeeper_model::{AlarmId, Name, NodeId, Timestamp};

const DIGEST: &str = "0123456789abcdef0123456789abcdef";

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn site() -> SiteSpec {
    let python = PythonOptions {
        code: "oven 1".into(),
        digest: DIGEST.into(),
        class: "Oven".into(),
        ..PythonOptions::default()
    };
    let segment = name("hall");
    let address = PythonOptions::placeholder_address(&name("oven"));
    let oven = DeviceSpec {
        segment,
        address,
        driver: DriverKind::Python,
        python: Some(python),
        ..DeviceSpec::default()
    };
    SiteSpec {
        segments: [(name("hall"), SegmentSpec::default())].into(),
        devices: [(name("oven"), oven)].into(),
        ..SiteSpec::default()
    }
}

fn node(number: u8, reach: &str, has_driver: bool) -> NodeInfo {
    NodeInfo {
        name: name(&format!("n{number}")),
        instance: [number; 16],
        grpc: format!("host-{number}:1"),
        http: format!("http://host-{number}:2"),
        reach: vec![reach.into()],
        driver_digests: has_driver.then(|| DIGEST.to_owned()).into_iter().collect(),
    }
}

fn apply(machine: &mut Machine, command: LogCommand) {
    let index = machine.applied() + 1;
    machine
        .apply(
            EntryStamp {
                index,
                time: Timestamp::from_millis(1_000),
                term: 1,
            },
            command,
        )
        .reply
        .expect("accepted");
}

/// Creates a site whose first node has the driver. Each entry of `others` adds a node: the segment
/// that it reaches, and whether it has the driver.
fn cluster(level: FeatureLevel, others: &[(&str, bool)]) -> Machine {
    let mut machine = Machine::new();
    apply(
        &mut machine,
        LogCommand::InitializeSite {
            level,
            site_id: [1; 16],
            node: node(1, "*", true),
        },
    );
    for (number, (reach, has_driver)) in (2..).zip(others) {
        apply(
            &mut machine,
            LogCommand::AdmitNode {
                node: node(number, reach, *has_driver),
                level: FeatureLevel::NEWEST,
            },
        );
    }
    apply(
        &mut machine,
        Operation::ApplySite {
            site: site(),
            expected_version: None,
        }
        .into_command(RequestOrigin::new("ann", "")),
    );
    machine
}

fn is_raised(machine: &Machine) -> bool {
    machine
        .alarm(&AlarmId::system(&name("no-failover"), &name("hall")))
        .is_some_and(|alarm| alarm.reported().active.is_some())
}

#[test]
fn alarm_stays_active_until_a_second_node_has_the_driver() {
    let mut machine = cluster(FeatureLevel::Three, &[("*", false), ("*", false)]);
    assert!(is_raised(&machine));
    let warning = machine.failover_warnings(&site()).remove(0);
    assert_eq!(
        warning.message,
        format!(
            "no failover: n2 lacks the driver oven 1 ({DIGEST}), n3 lacks the driver oven 1 ({DIGEST})"
        )
    );
    apply(
        &mut machine,
        LogCommand::UpdateNode {
            id: NodeId(2),
            node: node(2, "*", true),
        },
    );
    assert_eq!(
        (is_raised(&machine), machine.failover_warnings(&site())),
        (false, vec![])
    );
}

#[test]
fn removing_the_segment_clears_the_alarm() {
    let mut machine = cluster(FeatureLevel::Three, &[("*", false)]);
    apply(
        &mut machine,
        Operation::ApplySite {
            site: SiteSpec::default(),
            expected_version: None,
        }
        .into_command(RequestOrigin::new("ann", "")),
    );
    assert!(!is_raised(&machine));
}

#[test]
fn only_nodes_that_reach_the_segment_count() {
    assert!(
        !is_raised(&cluster(FeatureLevel::Three, &[])),
        "a site of one node"
    );
    assert!(!is_raised(&cluster(
        FeatureLevel::Three,
        &[("cellar", false), ("cellar", false)]
    )));
    assert!(is_raised(&cluster(
        FeatureLevel::Three,
        &[("hall", false), ("cellar", true)]
    )));
}

#[test]
fn level_two_has_the_warning_but_not_the_alarm() {
    let machine = cluster(FeatureLevel::Two, &[("*", false)]);
    assert_eq!(
        (
            is_raised(&machine),
            machine.failover_warnings(&site()).len()
        ),
        (false, 1)
    );
}
