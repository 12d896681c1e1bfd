//! Tests the progress reports of a drain, and the check that another node can take each segment.

use super::*;
use labkeeper_config::SiteFile;
use labkeeper_machine::{
    EntryStamp, FeatureLevel, LogCommand, NodeInfo, Operation, RequestOrigin, TakeoverReport,
};
use labkeeper_model::{LeaseTerms, Name, SessionId, Timestamp};

/// A site with two nodes and two segments. Both nodes reach both segments, and each node is the
/// home of one.
struct Site {
    machine: Machine,
    index: LogIndex,
    nodes: [NodeId; 2],
}

const SITE_TOML: &str =
    "[site]\nname=\"x\"\n[segments.cryo]\nhome=\"lab-a\"\n[segments.vacuum]\nhome=\"lab-b\"\n";

impl Site {
    fn new() -> Self {
        Self::at_level(FeatureLevel::One)
    }

    fn at_level(level: FeatureLevel) -> Self {
        let mut site = Self {
            machine: Machine::new(),
            index: 0,
            nodes: [NodeId(1), NodeId(0)],
        };
        site.apply(LogCommand::InitializeSite {
            level,
            site_id: [7; 16],
            node: node("lab-a"),
        });
        site.nodes[1] = NodeId(site.apply(LogCommand::AdmitNode {
            level,
            node: node("lab-b"),
        }));
        let config = SiteFile::parse(SITE_TOML, "site.toml")
            .expect("a site")
            .site;
        site.apply(
            Operation::ApplySite {
                site: config,
                expected_version: None,
            }
            .into_command(RequestOrigin::new("", "")),
        );
        site
    }

    /// Applies a command and returns its log index, which is also the id of a node that the command
    /// admits.
    fn apply(&mut self, command: LogCommand) -> LogIndex {
        self.index += 1;
        let time = Timestamp::from_millis(i64::try_from(self.index).expect("few entries") * 1_000);
        self.machine
            .apply(
                EntryStamp {
                    index: self.index,
                    time,
                    term: 1,
                },
                command,
            )
            .reply
            .expect("an accepted command");
        self.index
    }

    fn open_session(&mut self, node: usize) {
        self.apply(LogCommand::OpenSession {
            node: self.nodes[node],
            after: SessionId(0),
            terms: LeaseTerms::default(),
        });
    }

    fn drain(&mut self, node: usize) -> LogIndex {
        self.apply(
            Operation::SetDraining {
                node: self.nodes[node],
                draining: true,
            }
            .into_command(RequestOrigin::new("", "")),
        )
    }

    fn release(&mut self, node: usize, segment: &str) {
        let session = self
            .machine
            .session(self.nodes[node])
            .expect("a session")
            .id;
        let epoch = self.machine.ownership(segment).epoch;
        self.apply(LogCommand::ReleaseSegment {
            node: self.nodes[node],
            session,
            segment: segment.into(),
            epoch,
        });
    }

    fn report_reach(&mut self, node: usize, reached: u32) {
        let node = self.nodes[node];
        let session = self.machine.session(node).expect("a session").id;
        let owned = self.machine.ownership("cryo");
        let epoch = (owned.owner == Some(node)).then_some(owned.epoch);
        self.apply(LogCommand::ReportReach {
            node,
            session,
            segment: "cryo".into(),
            epoch,
            reached,
            total: 1,
        });
    }

    fn report(&mut self, node: usize, segment: &str) {
        let now = self.machine.time();
        let TakeoverReport {
            connected,
            read,
            enabled,
            devices_reached,
            devices,
        } = TakeoverReport {
            connected: now,
            read: now,
            enabled: now,
            devices_reached: 0,
            devices: 0,
        };
        let epoch = self.machine.ownership(segment).epoch;
        let node = self.nodes[node];
        self.apply(LogCommand::ReportTakeover {
            node,
            segment: segment.into(),
            epoch,
            connected,
            read,
            enabled,
            devices_reached,
            devices,
        });
    }
}

fn node(name: &str) -> NodeInfo {
    let bytes = name.as_bytes();
    NodeInfo {
        name: Name::new(name).expect("a name"),
        instance: [bytes[bytes.len() - 1]; 16],
        grpc: format!("{name}:7600"),
        http: format!("http://{name}:7680"),
        reach: vec!["*".into()],
        driver_digests: [].into(),
    }
}

#[test]
fn drain_is_done_when_new_owners_control_all_segments() {
    let mut site = Site::new();
    site.open_session(0);
    site.open_session(1);
    let lab_a = site.nodes[0];
    assert_eq!(check_replaceable(&site.machine, lab_a, "lab-a"), Ok(()));
    let owned = progress(&site.machine, lab_a, 0).left;
    assert!(
        !owned.is_empty(),
        "the node must own a segment for this test"
    );

    let since = site.drain(0);
    let first = progress(&site.machine, lab_a, since);
    assert_eq!(
        (first.left, first.handed_over.len(), first.done),
        (owned.clone(), 0, false),
        "the owner has not released its segments yet"
    );

    for segment in &owned {
        site.release(0, segment);
    }
    let granted = progress(&site.machine, lab_a, since);
    assert!(
        granted.left.is_empty() && !granted.done,
        "the segments are not controlled yet: {granted:?}"
    );
    assert!(
        granted
            .handed_over
            .iter()
            .all(|takeover| takeover.to == "lab-b" && takeover.enabled_ms.is_none())
    );

    for segment in &owned {
        site.report(1, segment);
    }
    let last = progress(&site.machine, lab_a, since);
    assert!(
        last.done && last.handed_over.len() == owned.len(),
        "{last:?}"
    );
    assert!(
        last.handed_over
            .iter()
            .all(|takeover| takeover.enabled_ms.is_some())
    );
    assert!(
        progress(&site.machine, lab_a, site.index + 1)
            .handed_over
            .is_empty(),
        "earlier handovers are not reported again"
    );
}

#[test]
fn draining_the_last_possible_owner_is_rejected_with_reasons() {
    let mut site = Site::new();
    site.open_session(0);
    let lab_a = site.nodes[0];
    let refused = check_replaceable(&site.machine, lab_a, "lab-a").expect_err("a refusal");
    assert_eq!(refused.code, ErrorCode::NoOtherOwner);
    assert_eq!(
        refused.message,
        "lab-a is the only node that can own cryo (lab-b has no session); vacuum (lab-b has no session)"
    );
    site.open_session(1);
    site.drain(1);
    let drained = check_replaceable(&site.machine, lab_a, "lab-a")
        .expect_err("a refusal")
        .message;
    assert!(drained.contains("lab-b is being drained"), "{drained}");
    // Repeating a drain that is already active is not rejected.
    assert_eq!(
        check_replaceable(&site.machine, site.nodes[1], "lab-b"),
        Ok(())
    );
}

#[test]
fn draining_an_unknown_node_is_rejected() {
    let refused = id_of(&Site::new().machine, "lab-z").expect_err("a refusal");
    assert_eq!(
        (refused.code, refused.message.as_str()),
        (ErrorCode::UnknownNode, "the site has no node \"lab-z\"")
    );
}

#[test]
fn drain_to_a_node_without_a_path_is_never_done_and_is_undone_from_level_four() {
    for (level, stays_drained) in [(FeatureLevel::Three, true), (FeatureLevel::Four, false)] {
        let mut site = Site::at_level(level);
        site.open_session(0);
        site.open_session(1);
        let lab_a = site.nodes[0];
        let since = site.drain(0);
        for segment in progress(&site.machine, lab_a, since).left {
            site.release(0, &segment);
        }
        site.report(1, "vacuum");
        let since_repeat = site.drain(0);
        let repeated = progress(&site.machine, lab_a, since_repeat);
        assert_eq!(
            (
                repeated.done,
                repeated.left.len(),
                repeated.handed_over.len()
            ),
            (false, 0, 1),
            "{repeated:?}"
        );

        site.report_reach(1, 0);
        site.report_reach(0, 1);
        assert!(!progress(&site.machine, lab_a, since).done);
        assert_eq!(site.machine.draining(lab_a), stays_drained);
        assert_eq!(
            site.machine.ownership("cryo").successor,
            (!stays_drained).then_some(lab_a)
        );
    }
}

#[test]
fn drain_to_a_node_that_reads_few_devices_waits_for_its_path_check() {
    for has_path in [true, false] {
        let mut site = Site::at_level(FeatureLevel::Four);
        site.open_session(0);
        site.open_session(1);
        let [lab_a, node] = site.nodes;
        let since = site.drain(0);
        for segment in progress(&site.machine, lab_a, since).left {
            site.release(0, &segment);
        }
        site.report(1, "vacuum");
        let segment = "cryo".into();
        let epoch = site.machine.ownership("cryo").epoch;
        let read = site.machine.time();
        site.apply(LogCommand::ReportTakeover {
            node,
            segment,
            epoch,
            connected: read,
            read,
            enabled: read,
            devices_reached: 1,
            devices: 4,
        });
        assert!(!progress(&site.machine, lab_a, since).done);
        let session = site.machine.session(node).expect("a session").id;
        site.apply(LogCommand::ReportReach {
            node,
            session,
            segment: "cryo".into(),
            epoch: None,
            reached: 1,
            total: 1,
        });
        assert!(
            !progress(&site.machine, lab_a, since).done,
            "the node made this report as a standby"
        );
        site.report_reach(1, has_path.into());
        assert_eq!(
            (
                progress(&site.machine, lab_a, since).done,
                site.machine.draining(lab_a)
            ),
            (has_path, has_path)
        );
    }
}
