//! Which nodes open a local port or a reused address, and where such a device's segment is placed.

use labkeeper_machine::{
    Disturbance, EntryStamp, FeatureLevel, LogCommand, Machine, NodeInfo, Operation, Recovery,
    RecoverySource, Rejection, RequestOrigin,
};
use labkeeper_model::site::{
    DeviceSpec, DriverKind, PythonLink, PythonOptions, SegmentSpec, SiteSpec,
};
use labkeeper_model::{LeaseTerms, Name, NodeId, SessionId, SystemAlarm, Timestamp};
use std::time::Duration;

const N1: NodeId = NodeId(1);
const N2: NodeId = NodeId(2);
const N3: NodeId = NodeId(3);
const EVERYWHERE: [&str; 3] = ["*", "*", "*"];

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn digest() -> String {
    "a".repeat(PythonOptions::DIGEST_LEN)
}

fn port(segment: &str, hosts: &[&str]) -> DeviceSpec {
    DeviceSpec {
        segment: name(segment),
        driver: DriverKind::Python,
        address: "/dev/ttyUSB0".into(),
        attached_to: hosts.iter().copied().map(name).collect(),
        python: Some(PythonOptions {
            code: "supply 1".into(),
            digest: digest(),
            class: "Supply".into(),
            link: PythonLink::Serial,
            ..PythonOptions::default()
        }),
        ..DeviceSpec::default()
    }
}

fn plc(segment: &str, address: &str) -> DeviceSpec {
    DeviceSpec {
        segment: name(segment),
        address: address.into(),
        ..DeviceSpec::default()
    }
}

/// An empty home means none.
fn site(homes: &[(&str, &str)], devices: &[(&str, DeviceSpec)]) -> SiteSpec {
    let segment = |(segment, home): &(&str, &str)| {
        let spec = SegmentSpec {
            home: Name::new(home).ok(),
            ..SegmentSpec::default()
        };
        (name(segment), spec)
    };
    let device = |(device, spec): &(&str, DeviceSpec)| (name(device), spec.clone());

    SiteSpec {
        segments: homes.iter().map(segment).collect(),
        devices: devices.iter().map(device).collect(),
        ..SiteSpec::default()
    }
}

fn node(number: u8, reach: &str) -> NodeInfo {
    NodeInfo {
        name: name(&format!("n{number}")),
        instance: [number; 16],
        grpc: format!("n{number}:7600"),
        http: format!("http://n{number}:7680"),
        reach: reach.split_whitespace().map(str::to_owned).collect(),
        driver_digests: [digest()].into(),
    }
}

/// Three nodes with sessions. Time passes only on request, and owners release a segment at once.
struct Lab(Machine);

impl Lab {
    fn start(level: FeatureLevel, reach: [&str; 3]) -> Self {
        let mut lab = Self(Machine::new());
        lab.apply(LogCommand::InitializeSite {
            level,
            site_id: [7; 16],
            node: node(1, reach[0]),
        });
        for (number, reach) in [(2, reach[1]), (3, reach[2])] {
            lab.apply(LogCommand::AdmitNode {
                level: FeatureLevel::NEWEST,
                node: node(number, reach),
            });
        }

        for node in [N1, N2, N3] {
            lab.start_node(node);
        }
        lab
    }

    fn with(site: SiteSpec) -> Self {
        let mut lab = Self::start(FeatureLevel::Six, EVERYWHERE);
        lab.configure(site).expect("a valid site");
        lab
    }

    fn try_apply(&mut self, after: Duration, command: LogCommand) -> Result<(), Rejection> {
        let stamp = EntryStamp {
            index: self.0.applied() + 1,
            time: self
                .0
                .time()
                .max(Timestamp::from_millis(1))
                .saturating_add(after),
            term: 1,
        };
        let reply = self.0.apply(stamp, command).reply;
        assert_eq!(self.0.violations(), vec![]);

        // Everything that decides must be in a snapshot.
        self.0 = Machine::restore(self.0.dump());
        reply.map(drop)
    }

    fn apply(&mut self, command: LogCommand) {
        self.try_apply(Duration::ZERO, command).expect("accepted");
    }

    fn configure(&mut self, site: SiteSpec) -> Result<(), Rejection> {
        let apply = Operation::ApplySite {
            site,
            expected_version: None,
        };
        self.try_apply(
            Duration::ZERO,
            apply.into_command(RequestOrigin::new("ann", "")),
        )
    }

    fn session(&self, node: NodeId) -> SessionId {
        self.0
            .session(node)
            .map_or(SessionId(0), |session| session.id)
    }

    fn start_node(&mut self, node: NodeId) {
        self.apply(LogCommand::OpenSession {
            node,
            after: self.session(node),
            terms: LeaseTerms::default(),
        });
        let session = self.session(node);
        self.apply(LogCommand::RenewSession {
            node,
            session,
            seq: 1,
        });
    }

    fn stop_node(&mut self, node: NodeId) {
        let session = self.session(node);
        self.apply(LogCommand::EndSession { node, session });
    }

    /// Returns the owner of the segment `a` after some time.
    fn owner_after(&mut self, seconds: u64) -> Option<NodeId> {
        self.try_apply(Duration::from_secs(seconds), LogCommand::PlaceSegments)
            .expect("accepted");

        let ownership = self.0.ownership("a");
        if let (Some(node), Some(_)) = (ownership.owner, ownership.successor) {
            self.apply(LogCommand::ReleaseSegment {
                node,
                session: ownership.session,
                segment: "a".into(),
                epoch: ownership.epoch,
            });
        }
        self.0.ownership("a").owner
    }

    /// Returns the nodes that would not refuse to open a device.
    fn openers(&self, device: &str) -> Vec<NodeId> {
        let device = &self.0.site().devices[device];
        let opens = |node: &NodeId| {
            self.0.is_in_reach(*node, &device.segment)
                && self.0.opening_refusal(*node, device).is_none()
        };
        [N1, N2, N3].into_iter().filter(opens).collect()
    }

    fn has_alarm(&self, device: &str) -> bool {
        let alarm = self.0.alarm(&SystemAlarm::NotAttached.id(&name(device)));
        alarm.is_some_and(|alarm| alarm.reported().active.is_some())
    }

    fn warnings(&self, site: &SiteSpec) -> String {
        let problems = self.0.plan_site(site).problems;
        let lines: Vec<String> = problems.iter().map(ToString::to_string).collect();
        lines.join("\n")
    }
}

#[test]
fn port_is_opened_only_at_home_and_the_rest_of_its_segment_fails_over() {
    let devices = [("supply", port("a", &[])), ("plc", plc("a", "plc:502"))];
    let mut lab = Lab::with(site(&[("a", "n1")], &devices));
    assert_eq!(lab.openers("supply"), [N1]);
    assert_eq!(lab.openers("plc"), [N1, N2, N3]);
    assert!(
        lab.0
            .disturbances("a")
            .contains(&Disturbance::Unopened(name("supply")))
    );

    lab.stop_node(N1);
    assert_eq!(lab.owner_after(0), Some(N2));
    assert_eq!(lab.openers("supply"), [N1]);
    assert!(lab.has_alarm("supply") && !lab.has_alarm("plc"));

    lab.start_node(N1);
    assert_eq!(lab.owner_after(10), Some(N2), "it waits for `failback`");
    assert_eq!(lab.owner_after(3_600), Some(N1));
    assert!(!lab.has_alarm("supply"));
}

#[test]
fn first_owner_stays_the_host_of_a_segment_without_a_home() {
    let mut lab = Lab::with(site(&[("a", "")], &[("supply", port("a", &[]))]));
    lab.stop_node(N1);
    assert_eq!(lab.owner_after(0), Some(N2));

    // Neither another name nor another port makes the standby the host.
    let renamed = DeviceSpec {
        address: "/dev/ttyUSB1".into(),
        ..port("a", &[])
    };
    lab.configure(site(&[("a", "")], &[("psu", renamed)]))
        .expect("a valid site");
    assert_eq!(lab.openers("psu"), [N1]);
    assert!(lab.has_alarm("psu") && !lab.has_alarm("supply"));

    lab.start_node(N1);
    assert_eq!(lab.owner_after(4), Some(N2));
    assert_eq!(lab.owner_after(1), Some(N1), "nothing works at the standby");
}

#[test]
fn removing_the_home_during_a_failover_keeps_its_port() {
    let devices = [("supply", port("a", &[]))];
    let mut lab = Lab::with(site(&[("a", "n3")], &devices));
    lab.stop_node(N3);

    lab.configure(site(&[("a", "")], &devices))
        .expect("a valid site");
    assert_eq!(lab.openers("supply"), [N3]);
}

#[test]
fn bus_that_is_wired_to_two_hosts_fails_over_between_them() {
    let devices = [("supply", port("a", &["n1", "n3"]))];
    let mut lab = Lab::with(site(&[("a", "n1")], &devices));
    let standbys = lab.0.standbys(lab.0.site(), &name("a"));
    assert_eq!(standbys.nodes, [name("n3")].into());
    assert!(standbys.devices_without.is_empty() && lab.0.disturbances("a").is_empty());

    lab.stop_node(N1);
    assert_eq!(lab.owner_after(0), Some(N3));
    assert!(!lab.has_alarm("supply"));

    lab.stop_node(N3);
    assert_eq!(lab.owner_after(0), Some(N2));
    lab.start_node(N3);
    assert_eq!(lab.owner_after(5), Some(N3));
    assert_eq!(lab.owner_after(3_600), Some(N3));
}

#[test]
fn released_site_keeps_its_standbys_until_the_raise_which_lists_them() {
    let mut lab = Lab::start(FeatureLevel::Five, EVERYWHERE);
    let devices = [("supply", port("a", &[])), ("plc", plc("a", "plc:502"))];
    lab.configure(site(&[("a", "")], &devices))
        .expect("a valid site");
    lab.stop_node(N1);
    assert_eq!(lab.openers("supply"), [N1, N2, N3]);

    let effects = lab.0.attachment_effects_of_raise();
    assert_eq!(effects.len(), 1);
    for part in [
        "only on n2",
        "not on n1, n3",
        r#"attached_to = ["n2", "OTHER"]"#,
    ] {
        assert!(effects[0].contains(part), "{effects:?}");
    }

    let raise = Operation::RaiseFeatureLevel {
        level: FeatureLevel::Six,
        members: [N1, N2, N3].into(),
    };
    lab.apply(raise.into_command(RequestOrigin::new("ann", "")));
    lab.stop_node(N2);
    assert_eq!(lab.openers("supply"), [N2]);
}

#[test]
fn two_areas_share_a_port_name_unless_one_node_would_open_both() {
    let devices = [("x", port("a", &[])), ("y", port("b", &[]))];
    let mut lab = Lab::with(site(&[("a", "n1"), ("b", "n2")], &devices));
    assert_eq!((lab.openers("x"), lab.openers("y")), (vec![N1], vec![N2]));

    let refusal = lab.configure(site(&[("a", "n1"), ("b", "n1")], &devices));
    let message = refusal.expect_err("one host for both").message.to_string();
    assert!(message.contains("n1 would open /dev/ttyUSB0"), "{message}");
}

#[test]
fn two_areas_share_a_private_address_only_while_no_node_reaches_both() {
    let twins = |address| {
        let devices = [("x", plc("a", address)), ("y", plc("b", address))];
        site(&[("a", ""), ("b", "")], &devices)
    };
    let accepts =
        |level, reach, address| Lab::start(level, reach).configure(twins(address)).is_ok();
    let apart = ["a", "b", "b"];

    assert!(accepts(FeatureLevel::Six, apart, "192.168.1.10:502"));
    assert!(!accepts(
        FeatureLevel::Six,
        ["a", "b", "*"],
        "192.168.1.10:502"
    ));
    assert!(!accepts(FeatureLevel::Six, apart, "192.0.2.10:502"));
    assert!(!accepts(FeatureLevel::Five, apart, "192.168.1.10:502"));

    let mut lab = Lab::start(FeatureLevel::Six, apart);
    lab.configure(twins("192.168.1.10:502"))
        .expect("a valid site");
    lab.apply(LogCommand::UpdateNode {
        id: N3,
        node: node(3, "*"),
    });
    assert_eq!((lab.openers("x"), lab.openers("y")), (vec![N1], vec![N2]));
    assert!(lab.0.standbys(lab.0.site(), &name("b")).nodes.is_empty());
}

#[test]
fn plan_names_mistakes_in_reach_and_in_the_hosts() {
    let lab = Lab::start(FeatureLevel::Six, ["a b", "b cyro", "b"]);
    let devices = [("x", port("a", &["n9"])), ("y", plc("b", "127.0.0.1:502"))];
    let warnings = lab.warnings(&site(&[("a", "n1"), ("b", "n2")], &devices));

    for part in [
        "the `reach` of n2 lists cyro",
        "segments.a: no standby: only n1 reaches it",
        "n9 is not a node that reaches a",
        "127.0.0.1:502 is another server on each host",
    ] {
        assert!(warnings.contains(part), "no {part:?} in {warnings}");
    }
}

#[test]
fn plan_warns_if_a_port_has_no_named_host_or_gets_another() {
    let devices = [("supply", port("a", &[]))];
    let empty = Lab::start(FeatureLevel::Six, EVERYWHERE);
    assert!(
        empty
            .warnings(&site(&[("a", "")], &devices))
            .contains("no host is named")
    );
    assert_eq!(empty.warnings(&site(&[("a", "n1")], &devices)), "");

    let lab = Lab::with(site(&[("a", "n1")], &devices));
    let warnings = lab.warnings(&site(&[("a", "n2")], &devices));
    assert!(
        warnings.contains("opened on n2 instead of n1"),
        "{warnings}"
    );
}

#[test]
fn segment_with_ports_on_two_hosts_is_refused() {
    let second = DeviceSpec {
        address: "/dev/ttyUSB1".into(),
        ..port("a", &["n2"])
    };
    let mut lab = Lab::start(FeatureLevel::Six, EVERYWHERE);

    let refusal = lab.configure(site(
        &[("a", "n1")],
        &[("x", port("a", &[])), ("y", second)],
    ));
    let message = refusal.expect_err("no common host").message.to_string();
    assert!(message.contains("no node may open both"), "{message}");
}

#[test]
fn restore_of_an_older_backup_keeps_the_ports_with_their_former_owner() {
    let mut lab = Lab::start(FeatureLevel::Five, EVERYWHERE);
    let devices = [("supply", port("a", &[]))];
    lab.configure(site(&[("a", "")], &devices))
        .expect("a valid site");

    let stamp = EntryStamp {
        index: lab.0.applied() + 1,
        time: lab.0.time(),
        term: 2,
    };
    let restored = NodeId(stamp.index);
    let recovery = Recovery {
        source: RecoverySource::Backup,
        site_id: [8; 16],
        node: node(2, "*"),
        level: FeatureLevel::Six,
        actor: "ann".into(),
    };
    lab.0.recover(stamp, recovery, None);
    lab.start_node(restored);

    assert_eq!(lab.0.ownership("a").owner, Some(restored));
    assert!(lab.has_alarm("supply"));
    assert!(
        lab.0.opening_refusal(N1, &devices[0].1).is_some(),
        "n1 is no member"
    );
}
