//! The moves of a segment whose owners lose their paths, and the moves that a new configuration
//! causes.

use labkeeper_machine::{
    EntryStamp, FeatureLevel, LogCommand, Machine, NodeInfo, Operation, RequestOrigin,
    TAKEOVERS_MAX,
};
use labkeeper_model::site::{
    DeviceSpec, DriverKind, Fencing, PythonLink, PythonOptions, Register, SegmentSpec, SiteSpec,
    Source, TagSpec,
};
use labkeeper_model::{Epoch, LeaseTerms, Name, NodeId, SessionId, Timestamp};
use std::time::Duration;

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn digest() -> String {
    "a".repeat(PythonOptions::DIGEST_LEN)
}

fn site(segment: &str, fencing: Fencing) -> SiteSpec {
    let tags = [(
        name("power"),
        TagSpec {
            source: Register::parse("holding:0").expect("a register").into(),
            ..TagSpec::default()
        },
    )]
    .into();
    let oven = DeviceSpec {
        segment: name(segment),
        address: "oven.lab:502".into(),
        tags,
        fencing,
        ..DeviceSpec::default()
    };
    let segments = ["hall", "yard"]
        .map(|segment| {
            (
                name(segment),
                SegmentSpec {
                    home: Some(name("n1")),
                    ..SegmentSpec::default()
                },
            )
        })
        .into();
    SiteSpec {
        segments,
        devices: [(name("oven"), oven)].into(),
        ..SiteSpec::default()
    }
}

/// Three nodes, of which the first owns both segments. Time passes only on request.
struct Site(Machine);

impl Site {
    fn start(level: FeatureLevel) -> Self {
        let mut site = Self(Machine::new());
        for n in 1..=3 {
            let grpc = format!("n{n}:7600");
            let http = format!("http://n{n}:7680");
            let reach = vec!["*".into()];
            let node = NodeInfo {
                name: name(&format!("n{n}")),
                instance: [n; 16],
                grpc,
                http,
                reach,
                driver_digests: [digest()].into(),
            };
            site.apply(if n == 1 {
                LogCommand::InitializeSite {
                    level,
                    site_id: [7; 16],
                    node,
                }
            } else {
                LogCommand::AdmitNode { level, node }
            });
        }
        for node in (1..=3).map(NodeId) {
            site.apply(LogCommand::OpenSession {
                node,
                after: SessionId(0),
                terms: LeaseTerms::default(),
            });
        }
        site.configure(self::site("hall", Fencing::LeaseOnly));
        site
    }

    fn apply(&mut self, command: LogCommand) {
        let stamp = EntryStamp {
            index: self.0.applied() + 1,
            time: Timestamp::from_millis(1_000),
            term: 1,
        };
        self.0
            .apply(stamp, command)
            .reply
            .expect("an accepted command");
        assert_eq!(self.0.violations(), vec![]);
    }

    fn wait_a_second(&mut self) {
        let stamp = EntryStamp {
            index: self.0.applied() + 1,
            time: self.0.time().saturating_add(Duration::from_secs(1)),
            term: 1,
        };
        self.0
            .apply(stamp, LogCommand::PlaceSegments)
            .reply
            .expect("an accepted command");
    }

    fn set_time_forward(&mut self) {
        let to = self.0.time().saturating_add(Duration::from_secs(3_600));
        self.apply(
            Operation::CorrectTime { to, corrections: 0 }
                .into_command(RequestOrigin::new("ann", "")),
        );
    }

    fn configure(&mut self, site: SiteSpec) {
        self.apply(
            Operation::ApplySite {
                site,
                expected_version: None,
            }
            .into_command(RequestOrigin::new("ann", "")),
        );
    }

    fn report(&mut self, node: NodeId, epoch: Option<Epoch>, reached: u32) {
        let session = self.0.session(node).expect("a session").id;
        self.apply(LogCommand::ReportReach {
            node,
            session,
            segment: "hall".into(),
            epoch,
            reached,
            total: 1,
        });
    }

    /// Reports how many devices each node reaches, completes the handover if there is one, and
    /// returns the owner.
    fn owner_after(&mut self, reached: [u32; 3]) -> u64 {
        for (node, reached) in (1..=3).map(NodeId).zip(reached) {
            let owned = self.0.ownership("hall");
            self.report(
                node,
                (owned.owner == Some(node)).then_some(owned.epoch),
                reached,
            );
        }
        self.complete_handover()
    }

    /// Drains the first node, and reports the takeover by the second. Returns the new owner and its
    /// epoch.
    fn drain(&mut self, devices_reached: u32, devices: u32) -> (NodeId, Epoch) {
        self.apply(
            Operation::SetDraining {
                node: NodeId(1),
                draining: true,
            }
            .into_command(RequestOrigin::new("ann", "")),
        );
        assert_eq!(self.complete_handover(), 2);
        let node = NodeId(2);
        let segment = "hall".into();
        let epoch = self.0.ownership("hall").epoch;
        let read = self.0.time();
        self.apply(LogCommand::ReportTakeover {
            node,
            segment,
            epoch,
            connected: read,
            read,
            enabled: read,
            devices_reached,
            devices,
        });
        (node, epoch)
    }

    fn is_drain_unfinished(&self) -> bool {
        self.0
            .takeovers_without_control("hall")
            .any(|takeover| takeover.from == Some(NodeId(1)))
    }

    fn complete_handover(&mut self) -> u64 {
        let owned = self.0.ownership("hall");
        if let Some((node, _)) = owned.owner.zip(owned.successor) {
            self.apply(LogCommand::ReleaseSegment {
                node,
                session: owned.session,
                segment: "hall".into(),
                epoch: owned.epoch,
            });
        }
        self.0.ownership("hall").owner.expect("an owner").0
    }
}

#[test]
fn cooldown_delays_only_a_return_from_level_four() {
    for (level, owners) in [
        (FeatureLevel::Three, [2, 2, 2]),
        (FeatureLevel::Four, [2, 3, 3]),
    ] {
        let mut site = Site::start(level);
        assert_eq!(
            [[0, 1, 1], [1, 0, 1], [1, 1, 0]].map(|reached| site.owner_after(reached)),
            owners,
            "{level}"
        );
    }
}

#[test]
fn late_report_of_a_standby_does_not_confirm_it_as_the_owner_from_level_four() {
    for level in [FeatureLevel::Three, FeatureLevel::Four] {
        let mut site = Site::start(level);
        let is_confirmed = |site: &Site| {
            site.0
                .reach_view(NodeId(1), "hall")
                .expect("a view")
                .is_owner_confirmed
        };
        assert_eq!(
            (site.owner_after([0, 1, 1]), is_confirmed(&site)),
            (2, false),
            "a report has the time of the grant"
        );
        site.wait_a_second();
        site.report(NodeId(2), None, 1);
        assert_eq!(is_confirmed(&site), level < FeatureLevel::Four, "{level}");
        site.report(NodeId(2), Some(site.0.ownership("hall").epoch), 1);
        assert!(is_confirmed(&site), "{level}");
    }
}

#[test]
fn setting_the_time_forward_neither_completes_a_drain_nor_prevents_its_undoing() {
    let mut site = Site::start(FeatureLevel::Four);
    assert_eq!(site.owner_after([1, 1, 0]), 1);
    site.wait_a_second();
    let (node, epoch) = site.drain(0, 1);
    site.set_time_forward();
    assert_eq!(
        site.0
            .takeovers_without_control("hall")
            .next()
            .map(|takeover| takeover.to),
        Some(node)
    );
    site.report(node, Some(epoch), 0);
    assert!(!site.0.draining(NodeId(1)));
}

#[test]
fn setting_the_time_forward_keeps_the_cooldown_for_the_previous_owner() {
    let mut site = Site::start(FeatureLevel::Four);
    assert_eq!(site.owner_after([0, 1, 0]), 2);
    site.set_time_forward();
    assert_eq!(site.owner_after([1, 0, 0]), 2);
}

#[test]
fn moved_device_gets_a_higher_epoch_if_it_compares_epochs_or_the_level_is_below_four() {
    let token = Fencing::DeviceToken {
        register: Register::parse("holding:100").expect("a register"),
    };
    let gate = Fencing::Gate {
        address: "gate.lab:7502".into(),
    };
    for level in [FeatureLevel::Two, FeatureLevel::Three, FeatureLevel::Four] {
        for (before, after, compares) in [
            (&Fencing::LeaseOnly, &Fencing::SingleConnection, false),
            (&token, &token, true),
            (&gate, &Fencing::LeaseOnly, true),
            (&Fencing::LeaseOnly, &gate, true),
        ] {
            let mut lab = Site::start(level);
            lab.configure(site("hall", before.clone()));
            assert_eq!(lab.owner_after([0, 1, 1]), 2);
            lab.configure(site("yard", after.clone()));
            let [hall, yard] = ["hall", "yard"].map(|segment| lab.0.ownership(segment));
            assert_eq!(
                yard.epoch > hall.epoch,
                compares || level < FeatureLevel::Four,
                "{level}: {before} to {after}"
            );
            assert!(lab.0.is_move_pending("oven.lab:502", yard.session));
        }
    }
}

#[test]
fn new_home_is_a_planned_move_unless_failback_is_off() {
    let lab = Site::start(FeatureLevel::Four);
    let mut next = site("hall", Fencing::LeaseOnly);
    next.segments.get_mut("hall").expect("a segment").home = Some(name("n3"));
    assert_eq!(
        ["hall", "yard"].map(|segment| lab.0.successor_under(&next, &name(segment))),
        [Some(NodeId(3)), None]
    );
    assert_eq!(
        lab.0.successor_under(
            &SiteSpec {
                failback: None,
                ..next
            },
            &name("hall")
        ),
        None
    );
}

#[test]
fn standby_report_of_a_former_owner_does_not_complete_a_drain() {
    let mut site = Site::start(FeatureLevel::Four);
    let (node, _) = site.drain(0, 1);
    assert_eq!(
        (site.owner_after([1, 0, 1]), site.is_drain_unfinished()),
        (3, true)
    );
    site.wait_a_second();
    site.report(node, None, 1);
    assert!(site.is_drain_unfinished(), "no node has gained control");
}

#[test]
fn repaired_path_keeps_the_owner_but_does_not_complete_a_drain() {
    let mut site = Site::start(FeatureLevel::Four);
    let (node, epoch) = site.drain(0, 1);
    assert_eq!(site.owner_after([0, 0, 0]), 2);
    site.wait_a_second();
    site.report(node, None, 1);
    site.report(NodeId(3), None, 1);
    site.set_time_forward();
    assert_eq!(
        (site.complete_handover(), site.is_drain_unfinished()),
        (2, true)
    );
    site.report(node, Some(epoch), 1);
    site.report(node, None, 1);
    assert!(
        !site.is_drain_unfinished(),
        "a late report does not withdraw the confirmation"
    );
}

#[test]
fn completed_drain_is_not_undone_by_a_later_failure() {
    for owner_stops in [true, false] {
        let mut site = Site::start(FeatureLevel::Four);
        let (node, epoch) = site.drain(0, 1);
        site.wait_a_second();
        site.report(node, Some(epoch), 1);
        if owner_stops {
            site.apply(LogCommand::EndSession {
                node,
                session: site.0.ownership("hall").session,
            });
            site.report(NodeId(3), Some(site.0.ownership("hall").epoch), 0);
        } else {
            site.owner_after([1, 0, 0]);
        }
        assert_eq!(
            (site.is_drain_unfinished(), site.0.draining(NodeId(1))),
            (false, true),
            "{owner_stops}"
        );
    }
}

#[test]
fn removing_a_program_does_not_complete_a_drain() {
    let mut lab = Site::start(FeatureLevel::Four);
    let mut with_program = site("hall", Fencing::LeaseOnly);
    let code = "scan 1.0".into();
    let digest = digest();
    let class = "Scan".into();
    let python = Some(PythonOptions {
        code,
        digest,
        class,
        link: PythonLink::None,
        ..PythonOptions::default()
    });
    let tags = [(
        name("step"),
        TagSpec {
            source: Source::Method { is_pushed: false },
            ..TagSpec::default()
        },
    )]
    .into();
    let segment = name("hall");
    let driver = DriverKind::Python;
    let address = "python:scan".into();
    with_program.devices.insert(
        name("scan"),
        DeviceSpec {
            segment,
            driver,
            address,
            python,
            tags,
            ..DeviceSpec::default()
        },
    );
    lab.configure(with_program);
    lab.drain(1, 2);
    assert!(lab.is_drain_unfinished(), "only the program runs");
    lab.configure(site("hall", Fencing::LeaseOnly));
    assert!(lab.is_drain_unfinished());
}

#[test]
fn takeovers_of_other_segments_do_not_complete_a_drain() {
    let mut lab = Site::start(FeatureLevel::Four);
    lab.drain(0, 1);
    let mut next = site("hall", Fencing::LeaseOnly);
    next.segments
        .extend((0..TAKEOVERS_MAX).map(|n| (name(&format!("s{n}")), SegmentSpec::default())));
    lab.configure(next);
    assert_eq!(
        (lab.is_drain_unfinished(), lab.0.takeovers().count()),
        (true, TAKEOVERS_MAX)
    );
}
