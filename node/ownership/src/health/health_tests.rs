use super::*;
use labkeeper_machine::alarms::AlarmCommand;
use labkeeper_machine::{
    EntryStamp, FeatureLevel, LogCommand, Machine, NodeInfo, Operation, RequestOrigin,
    TakeoverCause,
};
use labkeeper_model::legacy_text::FLAPPING;
use labkeeper_model::site::{SegmentSpec, SiteSpec};
use labkeeper_model::{LeaseTerms, Name, Progress, SessionId, Timestamp};

const LEASE: Duration = Duration::from_millis(1_500);

fn peer(links: u32) -> Peer {
    Peer {
        health: NodeHealth {
            links,
            ..NodeHealth::default()
        },
        reaches_us: true,
        ..Peer::default()
    }
}

/// Runs `count` checks with the same inputs, and returns the last result.
fn run_checks(
    check: &mut SelfCheck,
    count: usize,
    progress: Progress,
    peers: &PeerMap,
) -> NodeHealth {
    (0..count)
        .map(|_| check.check(progress, peers, Resources::default()))
        .last()
        .expect("at least one check")
}

#[test]
fn lack_of_progress_blocks_and_only_a_local_cause_is_a_hang() {
    let ahead = PeerMap::from([(
        NodeId(2),
        Peer {
            applied: 9,
            ..peer(2)
        },
    )]);
    for (progress, cause, is_hang) in [
        (
            Progress {
                is_syncing: true,
                ..Progress::default()
            },
            "disk",
            true,
        ),
        (
            Progress {
                committed: 9,
                ..Progress::default()
            },
            "apply",
            true,
        ),
        (Progress::default(), "connection", false),
    ] {
        let check = &mut SelfCheck::new(LEASE);
        assert_eq!(
            run_checks(check, 5, progress, &ahead).stall,
            None,
            "{cause}"
        );
        let health = run_checks(check, 3, progress, &ahead);
        assert!(
            health.is_blocked
                && health.stall.is_some_and(|stall| stall.contains(cause))
                && !check.is_hung(),
            "{cause}"
        );
        run_checks(check, 10, progress, &ahead);
        assert_eq!(check.is_hung(), is_hang, "{cause}");
        let recovered = run_checks(
            check,
            1,
            Progress {
                applied: 9,
                committed: 9,
                syncs: 1,
                ..Progress::default()
            },
            &ahead,
        );
        assert_eq!((recovered.stall, check.is_hung()), (None, false), "{cause}");
    }
}

#[test]
fn slow_disk_is_not_mistaken_for_a_broken_connection() {
    let check = &mut SelfCheck::new(LEASE);
    let ahead = PeerMap::from([(
        NodeId(2),
        Peer {
            applied: 9,
            ..peer(2)
        },
    )]);
    for syncs in 0..10 {
        assert_eq!(
            run_checks(
                check,
                4,
                Progress {
                    syncs,
                    is_syncing: true,
                    ..Progress::default()
                },
                &ahead
            )
            .stall,
            None
        );
    }
}

#[test]
fn large_entry_may_take_a_minute_to_apply() {
    let check = &mut SelfCheck::new(LEASE);
    let large = Progress {
        committed: 9,
        is_applying_large: true,
        ..Progress::default()
    };
    assert!(!run_checks(check, 239, large, &PeerMap::new()).is_blocked && !check.is_hung());
    assert!(run_checks(check, 1, large, &PeerMap::new()).is_blocked && check.is_hung());
}

#[test]
fn intermittent_faults_linger_and_do_not_block() {
    let slow = Progress {
        recent_sync: Duration::from_millis(400),
        ..Progress::default()
    };
    for (progress, resources, cause) in [
        (slow, Resources::default(), "disk"),
        (
            Progress::default(),
            Resources {
                is_out_of_files: true,
                ..Resources::default()
            },
            "file descriptors",
        ),
        (
            Progress::default(),
            Resources {
                failed_segments: vec!["cryo".into()],
                ..Resources::default()
            },
            "cryo",
        ),
    ] {
        let check = &mut SelfCheck::new(LEASE);
        check.check(progress, &PeerMap::new(), resources);
        let health = run_checks(check, 40, Progress::default(), &PeerMap::new());
        assert!(
            !health.is_blocked && health.stall.is_some_and(|stall| stall.contains(cause)),
            "{cause}"
        );
        assert_eq!(
            run_checks(check, 1, Progress::default(), &PeerMap::new()).stall,
            None
        );
    }
}

#[test]
fn leader_hands_over_to_a_healthier_voter_and_never_to_an_equal() {
    let first_transfer = |local_health: NodeHealth, peers: PeerMap| {
        let mut handover = Handover::default();
        (1..100).find_map(|check| {
            Some((
                check,
                handover.check(&local_health, &peers, &[NodeId(2), NodeId(3)])?,
            ))
        })
    };
    assert_eq!(
        first_transfer(
            peer(2).health,
            [(NodeId(2), peer(2)), (NodeId(3), peer(2))].into()
        ),
        None
    );
    assert_eq!(
        first_transfer(
            peer(1).health,
            [(NodeId(2), peer(1)), (NodeId(3), peer(2))].into()
        ),
        Some((8, NodeId(3)))
    );
    let cannot_call_us = Peer {
        reaches_us: false,
        ..peer(0)
    };
    let flapping = Peer {
        health: NodeHealth {
            stall: Some("any wording".into()),
            is_flapping: true,
            ..peer(0).health
        },
        ..cannot_call_us.clone()
    };
    assert_eq!(
        first_transfer(
            peer(0).health,
            [(NodeId(2), flapping), (NodeId(3), cannot_call_us)].into()
        ),
        Some((8, NodeId(3)))
    );
    let blocked = NodeHealth {
        is_blocked: true,
        ..peer(2).health
    };
    assert_eq!(
        first_transfer(blocked.clone(), PeerMap::new()),
        Some((1, NodeId(2)))
    );
    let also_blocked = Peer {
        health: blocked.clone(),
        ..peer(2)
    };
    assert_eq!(
        first_transfer(
            blocked,
            [(NodeId(2), also_blocked.clone()), (NodeId(3), also_blocked)].into()
        ),
        None
    );
    assert_eq!(
        less_healthy(
            &peer(2).health,
            &[(NodeId(2), peer(1)), (NodeId(3), peer(2))].into()
        ),
        [NodeId(2)].into()
    );
}

#[test]
fn link_flaps_if_all_peers_are_interrupted_three_times_in_ten_seconds() {
    let flaps = |late: &[bool], checks_apart: usize, times: usize| {
        let mut link = OwnLink::default();
        let mut flaps = false;
        for _ in 0..times {
            // A long interruption counts once.
            (0..3).for_each(|_| link.record_round(late, true));
            link.record_round(&[false, false], false);
            (0..checks_apart).for_each(|_| flaps |= link.check());
        }
        (0..LINGER).for_each(|_| _ = link.check());
        assert!(!link.check(), "it recovers");
        flaps
    };
    assert!(flaps(&[true, true], 4, 3));
    assert!(!flaps(&[true, true], 4, 2));
    assert!(!flaps(&[true, true], 21, 9));
    assert!(!flaps(&[true, false], 4, 9));
    assert!(!flaps(&[true], 4, 9));
}

#[test]
fn flapping_link_recovers_only_after_ten_seconds_without_an_interruption() {
    let mut link = OwnLink::default();
    for _ in 0..3 {
        link.record_round(&[false, false], false);
        link.record_round(&[true, true], true);
    }

    // TCP's growing delays join further interruptions into a few long ones.
    for _ in 0..3 {
        for _ in 0..LINGER {
            link.record_round(&[true, true], true);
            assert!(link.check());
        }
        link.record_round(&[false, false], false);
    }

    (0..LINGER).for_each(|_| _ = link.check());
    assert!(!link.check());
}

#[test]
fn late_responses_without_lost_packets_are_not_flapping() {
    let mut link = OwnLink::default();
    for _ in 0..9 {
        link.record_round(&[true, true], false);
        link.record_round(&[false, false], false);
        assert!(!link.check());
    }
}

#[test]
fn leader_without_peer_status_hands_over_to_a_voter_that_acknowledges_entries() {
    let candidates = [NodeId(2), NodeId(3)];
    let healthy = PeerMap::from([(NodeId(2), peer(2)), (NodeId(3), peer(2))]);
    let mut handover = Handover::default();
    assert_eq!(handover.check(&peer(2).health, &healthy, &candidates), None);
    let mut check = || handover.check(&NodeHealth::default(), &PeerMap::new(), &candidates);
    assert_eq!((0..8).map(|_| check()).last(), Some(Some(NodeId(2))));
    (0..LINGER).for_each(|_| _ = check());
    assert_eq!(
        (0..LINGER).find_map(|_| check()),
        None,
        "a lasting fault of all nodes does not rotate leadership"
    );
}

#[test]
fn leader_with_a_flapping_link_hands_over_although_its_quorum_comes_and_goes() {
    let peers = PeerMap::from([(NodeId(2), peer(2)), (NodeId(3), peer(2))]);
    let local_health = SelfCheck::new(LEASE).check(
        Progress::default(),
        &peers,
        Resources {
            is_link_flapping: true,
            ..Resources::default()
        },
    );
    let mut handover = Handover::default();
    let candidates = |check: u32| {
        if check.is_multiple_of(3) {
            &[][..]
        } else {
            &[NodeId(2), NodeId(3)]
        }
    };
    assert_eq!(
        (0..16).find_map(|check| handover.check(&local_health, &peers, candidates(check))),
        Some(NodeId(2))
    );
}

/// Nodes `a` (the leader, id 1) and `b` (id 2). Segment `cryo` belongs to `b`.
struct Site {
    machine: Machine,
    check: SiteCheck,
    peers: PeerMap,
    callers: BTreeSet<NodeId>,
    time: Timestamp,
}

impl Site {
    fn new(level: FeatureLevel) -> Self {
        let name = |text: &str| Name::new(text).expect("a name");
        let node = |text: &str| NodeInfo {
            name: name(text),
            instance: [text.as_bytes()[0]; 16],
            grpc: format!("{text}:1"),
            http: format!("http://{text}:2"),
            reach: vec!["*".into()],
            driver_digests: [].into(),
        };
        let owner = Peer {
            polled: ["cryo".to_owned()].into(),
            ..peer(1)
        };
        let peers = [
            (
                NodeId(1),
                Peer {
                    polled: owner.polled.clone(),
                    ..peer(1)
                },
            ),
            (NodeId(2), owner),
        ]
        .into();
        let mut site = Self {
            machine: Machine::new(),
            check: SiteCheck::default(),
            peers,
            callers: [NodeId(2)].into(),
            time: Timestamp(0),
        };
        site.apply(LogCommand::InitializeSite {
            level,
            site_id: [1; 16],
            node: node("a"),
        });
        site.apply(LogCommand::AdmitNode {
            level,
            node: node("b"),
        });
        site.open(NodeId(1));
        site.open(NodeId(2));
        let segments = [(
            name("cryo"),
            SegmentSpec {
                home: Some(name("b")),
                ..SegmentSpec::default()
            },
        )]
        .into();
        site.apply(
            Operation::ApplySite {
                site: SiteSpec {
                    segments,
                    ..SiteSpec::default()
                },
                expected_version: None,
            }
            .into_command(RequestOrigin::new("ann", "")),
        );
        site
    }

    fn apply(&mut self, command: LogCommand) {
        let stamp = EntryStamp {
            index: self.machine.applied() + 1,
            time: self.time,
            term: 1,
        };
        self.machine
            .apply(stamp, command)
            .reply
            .expect("the command is accepted");
    }

    fn open(&mut self, node: NodeId) {
        self.apply(LogCommand::OpenSession {
            node,
            after: SessionId::MAX,
            terms: LeaseTerms::default(),
        });
    }

    /// Runs checks while both nodes renew their sessions, and returns the active health alarms.
    fn run(&mut self, checks: usize) -> Vec<String> {
        self.run_with_renewals(checks, &[NodeId(1), NodeId(2)])
    }

    /// Like `run`, but only these nodes renew their sessions.
    fn run_with_renewals(&mut self, checks: usize, nodes: &[NodeId]) -> Vec<String> {
        for _ in 0..checks {
            for &node in nodes {
                let session = self.machine.sessions()[&node];
                self.apply(LogCommand::RenewSession {
                    node,
                    session: session.id,
                    seq: session.seq + 1,
                });
            }
            let session = self.machine.sessions()[&NodeId(1)].id;
            self.check.check(
                &self.machine,
                NodeId(1),
                Some(session),
                &self.peers,
                &self.callers,
            );
            let reports = self.check.changes(&self.machine, &self.peers);
            self.apply(LogCommand::Alarm(AlarmCommand::ReportSystem {
                node: NodeId(1),
                session,
                reports,
            }));
        }
        let active = self
            .machine
            .alarm_records()
            .filter(|(_, alarm)| alarm.reported().active.is_some());
        active
            .map(|(id, alarm)| format!("{id}: {}", alarm.text))
            .collect()
    }

    /// Runs one check while nothing is committed, and returns the unreported outage.
    fn check_only(&mut self) -> Option<Duration> {
        self.check.check(
            &self.machine,
            NodeId(1),
            Some(self.machine.sessions()[&NodeId(1)].id),
            &self.peers,
            &self.callers,
        );
        self.check.unreported_outage(&self.machine)
    }

    fn owner(&mut self) -> &mut Peer {
        self.peers.get_mut(&NodeId(2)).expect("node b")
    }
}

#[test]
fn alarm_names_the_uncontrolled_segment_and_follows_its_cause() {
    let mut site = Site::new(FeatureLevel::Three);
    assert_eq!(site.run(100), [""; 0]);
    site.owner().polled.clear();
    assert_eq!(site.run(17), [""; 0]);
    let prefix = "system/not-controlled/cryo: cryo is not controlled: its owner";
    assert_eq!(
        site.run(1),
        [format!(
            "{prefix} b has not been able to read any of its devices"
        )]
    );
    site.peers.remove(&NodeId(2));
    assert_eq!(
        site.run(1),
        [format!("{prefix} b accepts no connection from a")]
    );
    site.peers.insert(
        NodeId(2),
        Peer {
            polled: ["cryo".to_owned()].into(),
            ..peer(1)
        },
    );
    assert_eq!(site.run(1), [""; 0]);
}

#[test]
fn outage_includes_the_time_since_a_failed_owner_lost_its_devices() {
    let checks_until_alarm = |reached, fails_after_ms| {
        let mut site = Site::new(FeatureLevel::Four);
        let session = site.machine.ownership("cryo").session;
        site.apply(LogCommand::ReportReach {
            node: NodeId(2),
            session,
            segment: "cryo".into(),
            epoch: None,
            reached,
            total: 3,
        });
        site.time = Timestamp::from_millis(fails_after_ms);
        assert_eq!(
            site.run(20),
            [""; 0],
            "a working owner raises the devices' own alarms"
        );
        site.owner().polled.clear();
        (1..100).find(|_| {
            site.run(1)
                .iter()
                .any(|alarm| alarm.starts_with("system/not-controlled/cryo"))
        })
    };
    assert_eq!(checks_until_alarm(0, 2_000), Some(10));
    assert_eq!(
        checks_until_alarm(1, 2_000),
        Some(18),
        "one device was still controlled"
    );
    assert_eq!(
        checks_until_alarm(0, 60_000),
        Some(18),
        "the devices have long been switched off"
    );
}

#[test]
fn node_that_accepts_no_connection_stays_stalled_while_its_calls_pause() {
    let mut site = Site::new(FeatureLevel::Three);
    let is_stalled = |alarms: Vec<String>| {
        alarms.contains(&"system/node-stalled/b: b accepts no connection from a".to_owned())
    };
    site.peers.remove(&NodeId(2));
    assert!(is_stalled(site.run(9)));
    site.callers.clear();
    assert!(is_stalled(site.run(4)));
    site.peers.insert(NodeId(2), peer(1));
    assert!(!is_stalled(site.run(1)));
}

#[test]
fn stalled_owner_raises_an_alarm_and_hands_its_segment_over() {
    let mut site = Site::new(FeatureLevel::Three);
    site.owner().health.stall = Some("has a slow disk".into());
    assert_eq!(site.run(8), [""; 0]);
    assert_eq!(site.run(1), ["system/node-stalled/b: b has a slow disk"]);
    let ownership = site.machine.ownership("cryo");
    assert_eq!(ownership.successor, Some(NodeId(1)));
    site.apply(LogCommand::ReleaseSegment {
        node: NodeId(2),
        session: ownership.session,
        segment: "cryo".into(),
        epoch: ownership.epoch,
    });
    assert_eq!(
        site.machine
            .takeovers()
            .last()
            .map(|record| (record.to, record.cause)),
        Some((NodeId(1), TakeoverCause::Stalled))
    );
    site.owner().health.stall = None;
    assert_eq!(site.run(1), [""; 0]);
}

#[test]
fn flapping_owner_raises_an_alarm_at_once_that_outlasts_a_missing_status() {
    let mut site = Site::new(FeatureLevel::Three);
    let resources = Resources {
        is_link_flapping: true,
        ..Resources::default()
    };
    site.owner().health =
        SelfCheck::new(LEASE).check(Progress::default(), &PeerMap::new(), resources);
    let alarm = [
        "system/node-stalled/b: b has an unstable connection: its network link keeps losing packets",
    ];
    assert_eq!(site.run(1), alarm);
    assert_eq!(site.machine.ownership("cryo").successor, Some(NodeId(1)));
    site.peers.remove(&NodeId(2));
    site.callers.clear();
    assert_eq!(site.run(8), alarm);
    site.peers.insert(
        NodeId(2),
        Peer {
            polled: ["cryo".to_owned()].into(),
            ..peer(1)
        },
    );
    assert_eq!(site.run(1), [""; 0]);
}

#[test]
fn stalled_owner_does_not_regain_its_segment_with_a_new_session() {
    for (level, owner) in [
        (FeatureLevel::Four, NodeId(2)),
        (FeatureLevel::Five, NodeId(1)),
    ] {
        let mut site = Site::new(level);
        site.owner().health.stall = Some(FLAPPING.into());
        site.owner().health.is_flapping = true;
        site.run(1);

        site.open(NodeId(2));

        let takeover = site.machine.takeovers().last().expect("a takeover");
        assert_eq!(takeover.to, owner, "{level:?}");
        assert_eq!(takeover.cause, TakeoverCause::Restarted);
    }
}

#[test]
fn stalled_owner_regains_a_segment_that_no_healthy_node_can_take() {
    let mut site = Site::new(FeatureLevel::Five);
    for peer in site.peers.values_mut() {
        peer.health.stall = Some(FLAPPING.into());
        peer.health.is_flapping = true;
    }
    assert_eq!(site.run(1).len(), 2);

    site.open(NodeId(2));

    assert_eq!(site.machine.ownership("cryo").owner, Some(NodeId(2)));
}

#[test]
fn second_lease_loss_moves_the_segment_although_its_owner_reports_no_fault() {
    let mut site = Site::new(FeatureLevel::Five);

    for owner in [NodeId(2), NodeId(1)] {
        assert_eq!(site.run(8), [""; 0]);
        site.run_with_renewals(5, &[NodeId(1)]);
        site.open(NodeId(2));

        assert_eq!(site.machine.ownership("cryo").owner, Some(owner));
    }
}

#[test]
fn slow_first_renewal_and_planned_stop_are_not_a_second_outage() {
    let mut site = Site::new(FeatureLevel::Five);
    site.run(8);
    site.open(NodeId(2));
    assert_eq!(site.run_with_renewals(8, &[NodeId(1)]), [""; 0]);

    let mut site = Site::new(FeatureLevel::Five);
    site.run(8);
    site.open(NodeId(2));
    site.run(1);
    let session = site.machine.sessions()[&NodeId(2)].id;
    site.apply(LogCommand::EndSession {
        node: NodeId(2),
        session,
    });
    assert_eq!(site.run_with_renewals(8, &[NodeId(1)]), [""; 0]);
}

#[test]
fn repeated_lease_loss_is_a_stall_unless_all_nodes_lose_their_leases() {
    for (losers, is_stalled) in [(&[2][..], true), (&[1, 2], false), (&[2, 1], false)] {
        let mut site = Site::new(FeatureLevel::Three);
        for _ in 0..2 {
            assert_eq!(site.run(8), [""; 0]);
            losers.iter().for_each(|node| site.open(NodeId(*node)));
        }
        assert_eq!(
            site.run(1)
                .iter()
                .any(|alarm| alarm.contains("b keeps losing its lease")),
            is_stalled,
            "{losers:?}"
        );
        assert_eq!(site.run(40), [""; 0]);
    }
}

#[test]
fn delayed_session_opening_after_a_partition_does_not_count_as_a_second_outage() {
    let mut site = Site::new(FeatureLevel::Three);
    assert_eq!(site.run(8), [""; 0]);
    site.open(NodeId(2));
    site.check_only();
    site.open(NodeId(2));
    assert_eq!(site.run(1), [""; 0]);
}

#[test]
fn lease_loss_just_after_an_election_is_not_the_nodes_fault() {
    let mut site = Site::new(FeatureLevel::Three);
    site.run(8);
    for node in [1, 2, 2] {
        site.open(NodeId(node));
        assert_eq!(site.run(2), [""; 0]);
    }
}

#[test]
fn outage_is_unreported_while_its_alarm_is_not_committed() {
    let mut site = Site::new(FeatureLevel::Three);
    site.run(8);
    site.owner().polled.clear();
    site.run(17);
    let unreported = [(); 5].map(|()| site.check_only());
    assert_eq!(
        unreported,
        [None, None, None, None, Some(Duration::from_millis(5_500))]
    );
    site.run(1);
    assert_eq!(site.check_only(), None);
}

#[test]
fn renewals_that_all_come_too_late_do_not_end_an_outage() {
    let mut site = Site::new(FeatureLevel::Three);
    site.run(8);
    let mut outage = None;
    for _ in 0..3 {
        outage = (0..9).map(|_| site.check_only()).last().flatten();
        let session = site.machine.sessions()[&NodeId(2)];
        site.apply(LogCommand::RenewSession {
            node: NodeId(2),
            session: session.id,
            seq: session.seq + 1,
        });
    }
    assert_eq!(outage, Some(Duration::from_millis(6_250)));
}

#[test]
fn nothing_is_reported_below_feature_level_3() {
    let mut site = Site::new(FeatureLevel::Two);
    *site.owner() = Peer {
        health: NodeHealth {
            stall: Some("has a slow disk".into()),
            ..NodeHealth::default()
        },
        ..peer(1)
    };
    assert_eq!(site.run(40), [""; 0]);
}

fn after_losing(time_ms: u64, session: u64) -> Resources {
    Resources {
        lost_time: Duration::from_millis(time_ms),
        valid_session: Some(SessionId(session)),
        ..Resources::default()
    }
}

#[test]
fn starvation_is_a_stall_from_the_loss_of_the_lease_until_it_ends() {
    let mut check = SelfCheck::new(LEASE);
    let mut stall = |resources| {
        check
            .check(Progress::default(), &PeerMap::new(), resources)
            .stall
    };
    let starved = Some(starvation_fault(LOSES_LEASE));

    assert_eq!(stall(after_losing(5_000, 1)), None, "the lease holds");
    assert_eq!(stall(after_losing(400, 2)), None, "another cause");
    assert_eq!(stall(after_losing(2_000, 3)), starved);
    for _ in 0..100 {
        assert_eq!(stall(after_losing(400, 3)), starved);
    }
    assert_eq!(stall(after_losing(0, 3)), None);
}

#[test]
fn starved_node_blames_its_disk_only_if_that_hangs() {
    let stall_after = |count: usize, progress: Progress| {
        let mut check = SelfCheck::new(LEASE);
        let mut health = NodeHealth::default();
        for _ in 0..count {
            health = check.check(progress, &PeerMap::new(), after_losing(400, 1));
        }
        health.stall.expect("a stall")
    };
    let slow = Progress {
        recent_sync: LEASE,
        ..Progress::default()
    };
    let stuck = Progress {
        is_syncing: true,
        ..Progress::default()
    };

    assert!(stall_after(1, slow).starts_with("lacks processor time"));
    assert!(stall_after(8, stuck).starts_with("lacks processor time"));
    assert!(stall_after(18, stuck).starts_with("cannot store the log"));
}

#[test]
fn starvation_of_this_node_or_of_all_peers_is_not_a_flapping_link() {
    let flaps = |is_starved: bool, starved_peers: usize| {
        let mut peers = PeerMap::from([(NodeId(2), peer(2)), (NodeId(3), peer(2))]);
        for peer in peers.values_mut().take(starved_peers) {
            peer.health.is_starved = true;
        }

        let mut link = OwnLink::default();
        for _ in 0..3 {
            link.record_round(&[true, true], true);
            link.record_round(&[false, false], false);
            link.excuse_starvation(is_starved, &peers);
        }
        link.check()
    };

    assert!(!flaps(true, 0));
    assert!(!flaps(false, 2));
    assert!(flaps(false, 1));
}

#[test]
fn leader_names_the_starvation_of_a_node_whose_status_stops_arriving() {
    let mut site = Site::new(FeatureLevel::Three);
    site.owner().health.is_starved = true;
    assert_eq!(site.run(40), [""; 0]);

    site.peers.remove(&NodeId(2));

    let alarms = site.run(9);
    assert!(alarms[0].starts_with("system/node-stalled/b: b lacks processor time"));
}

const FIVE_MINUTES: usize = checks(Duration::from_secs(300)) as usize;

fn site_after_planned_stop(level: FeatureLevel) -> Site {
    let mut site = Site::new(level);
    let session = site.machine.sessions()[&NodeId(2)].id;
    site.apply(LogCommand::EndSession {
        node: NodeId(2),
        session,
    });
    site.peers.remove(&NodeId(2));
    site.callers.clear();
    site
}

#[test]
fn node_that_stays_off_has_an_alarm_until_it_returns() {
    let mut site = site_after_planned_stop(FeatureLevel::Five);
    let alarm = ["system/node-off/b: b has been out of service for over 5 minutes"];
    assert_eq!(
        site.run_with_renewals(FIVE_MINUTES - 1, &[NodeId(1)]),
        [""; 0]
    );
    assert_eq!(site.run_with_renewals(1, &[NodeId(1)]), alarm);

    // The leader restarts.
    site.check = SiteCheck::default();
    assert_eq!(site.run_with_renewals(1, &[NodeId(1)]), alarm);

    site.open(NodeId(2));
    assert_eq!(site.run(1), [""; 0]);
}

#[test]
fn time_without_a_quorum_does_not_count_as_a_nodes_absence() {
    let mut site = site_after_planned_stop(FeatureLevel::Five);
    for _ in 0..FIVE_MINUTES {
        site.check
            .check(&site.machine, NodeId(1), None, &site.peers, &site.callers);
    }

    assert_eq!(site.run_with_renewals(1, &[NodeId(1)]), [""; 0]);
}

#[test]
fn absence_is_not_reported_below_level_5_or_for_a_lost_node() {
    let mut site = site_after_planned_stop(FeatureLevel::Four);
    assert_eq!(site.run_with_renewals(FIVE_MINUTES, &[NodeId(1)]), [""; 0]);

    let mut site = Site::new(FeatureLevel::Five);
    let session = site.machine.sessions()[&NodeId(2)].id;
    site.apply(LogCommand::ExpireSession {
        node: NodeId(2),
        session,
        seq: 0,
    });

    let alarms = site.run_with_renewals(FIVE_MINUTES, &[NodeId(1)]);
    assert_eq!(alarms, ["system/node-lost/b: b is not responding"]);
}
