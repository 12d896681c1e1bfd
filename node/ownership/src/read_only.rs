//! Decides when a node without a session polls devices read-only, so that a site without a quorum
//! still takes measurements.
//!
//! ```text
//!   session ends ── time for a successor ──► polls its former segments ── new session, or the state names another owner ──► stops
//! ```
//!
//! A node cannot distinguish a lost quorum from its own isolation, so another node may be
//! controlling the same devices. Polling is harmless if a device tolerates a second connection (the
//! capability `allows_other_connections`). A successor also connects before this node does, so a
//! device that accepts only one connection refuses this node and not the successor.

use crate::Moment;
use labkeeper_machine::Machine;
use labkeeper_model::{Epoch, LeaseTerms, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a successor may need to open its connection.
const CONNECT_MAX: Duration = Duration::from_secs(2);

/// Decides when a node starts read-only polling.
#[derive(Clone, Copy, Debug)]
pub struct ReadOnlyPolling {
    /// How long the node must have been without a session.
    wait: Duration,
    begins_at: Option<Moment>,
}

impl ReadOnlyPolling {
    /// Creates the state for a process that has no session yet.
    pub fn new(terms: LeaseTerms, now: Moment) -> Self {
        // A successor is assigned after this node's lease has ended, with a delay of one guard time
        // plus the drift of two clocks. If the leader changes, the new leader assigns the successor
        // after a grace period of up to a full lease.
        let wait = terms
            .lease
            .saturating_add(terms.guard * 2)
            .saturating_add(CONNECT_MAX);
        Self {
            wait,
            begins_at: Some(now.saturating_add(wait)),
        }
    }

    /// Records whether this node has a session.
    pub fn handle_session(&mut self, is_held: bool, now: Moment) {
        if is_held {
            self.begins_at = None;
        } else if self.begins_at.is_none() {
            self.begins_at = Some(now.saturating_add(self.wait));
        }
    }

    /// Returns the segments to poll, with the epochs under which this node controlled them. As far
    /// as this node knows, no other node controls them.
    pub fn segments(&self, machine: &Machine, me: NodeId, now: Moment) -> BTreeMap<String, Epoch> {
        if self.begins_at.is_none_or(|begins_at| now < begins_at) {
            return BTreeMap::new();
        }

        let owned = machine
            .ownerships()
            .filter(|(_, ownership)| ownership.owner == Some(me));
        owned
            .map(|(segment, ownership)| (segment.to_owned(), ownership.epoch))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_machine::{
        EntryStamp, FeatureLevel, LogCommand, NodeInfo, Operation, RequestOrigin,
    };
    use labkeeper_model::SessionId;
    use labkeeper_model::site::{SegmentSpec, SiteSpec};
    use labkeeper_model::{Name, Timestamp};

    #[test]
    fn polling_starts_after_the_takeover_time_and_ends_with_a_session() {
        let name = |text: &str| Name::new(text).expect("a name");
        let mut machine = Machine::new();
        let mut apply = |command| {
            let index = machine.applied() + 1;
            assert!(
                machine
                    .apply(
                        EntryStamp {
                            index,
                            time: Timestamp(0),
                            term: 1
                        },
                        command
                    )
                    .reply
                    .is_ok()
            );
        };
        let node = NodeInfo {
            name: name("a"),
            instance: [1; 16],
            grpc: "a:1".into(),
            http: "http://a:2".into(),
            reach: vec!["*".into()],
            driver_digests: [].into(),
        };
        apply(LogCommand::InitializeSite {
            level: FeatureLevel::One,
            site_id: [1; 16],
            node,
        });
        let site = SiteSpec {
            segments: [(name("cryo"), SegmentSpec::default())].into(),
            ..SiteSpec::default()
        };
        apply(
            Operation::ApplySite {
                site,
                expected_version: None,
            }
            .into_command(RequestOrigin::new("ann", "")),
        );
        apply(LogCommand::OpenSession {
            node: NodeId(1),
            after: SessionId(0),
            terms: LeaseTerms::default(),
        });
        let epoch = machine.ownership("cryo").epoch;

        let at = |ms: u64| Moment(ms * 1_000_000);
        let mut polling = ReadOnlyPolling::new(LeaseTerms::default(), at(0));
        let mut segments_at = |session: Option<bool>, ms: u64, node: NodeId| {
            session
                .into_iter()
                .for_each(|is_held| polling.handle_session(is_held, at(ms)));
            polling.segments(&machine, node, at(ms))
        };
        // The wait is a lease of 1.5 s, twice the guard of 0.4 s, and two seconds to connect.
        assert_eq!(segments_at(Some(true), 1_000, NodeId(1)), BTreeMap::new());
        assert_eq!(segments_at(Some(false), 10_000, NodeId(1)), BTreeMap::new());
        assert_eq!(segments_at(Some(false), 14_299, NodeId(1)), BTreeMap::new());
        assert_eq!(
            segments_at(None, 14_300, NodeId(1)),
            [("cryo".to_owned(), epoch)].into()
        );
        assert_eq!(
            segments_at(None, 14_300, NodeId(2)),
            BTreeMap::new(),
            "the segment belonged to another node"
        );
        assert_eq!(segments_at(Some(true), 20_000, NodeId(1)), BTreeMap::new());
    }
}
