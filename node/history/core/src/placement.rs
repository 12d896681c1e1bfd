//! Decides which nodes keep a copy of each segment's history, and which of them answers a request.
//!
//! Every node decides for itself from the same inputs. A disagreement loses nothing, because a node
//! that stops keeping a segment deletes none of its files.

use crate::import::base_segment;
use labkeeper_model::NodeId;
use labkeeper_proto::v1;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// A set of segment names.
pub type Segments = BTreeSet<String>;

/// The segments whose history a node is configured to keep.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HistoryScope {
    #[default]
    All,
    /// Its own segments, and its share of the copies that other segments lack.
    Own,
    Nothing,
}

/// The history that one node keeps. The default describes a node before version 0.4.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeptHistory {
    pub scope: HistoryScope,
    /// The number of copies that this node requires of every segment.
    pub copies: u32,
    pub segments: Segments,
    /// The segments whose earlier history it has fetched.
    pub complete: Segments,
    /// Whether its history began empty, and has never had all that the other nodes have.
    pub is_first_copy_unfinished: bool,
}

impl KeptHistory {
    pub fn keeps_all(&self) -> bool {
        self.scope == HistoryScope::All
    }

    /// Returns whether the node keeps a segment, which includes its imports.
    pub fn keeps(&self, storage_name: &str) -> bool {
        self.keeps_all() || self.segments.contains(base_segment(storage_name))
    }
}

impl From<&KeptHistory> for v1::KeptHistory {
    fn from(kept: &KeptHistory) -> Self {
        Self {
            partial: !kept.keeps_all(),
            nothing: kept.scope == HistoryScope::Nothing,
            copies: kept.copies,
            complete: kept.complete.iter().cloned().collect(),
            incomplete: kept.segments.difference(&kept.complete).cloned().collect(),
            first_copy_unfinished: kept.is_first_copy_unfinished,
        }
    }
}

impl From<v1::KeptHistory> for KeptHistory {
    fn from(wire: v1::KeptHistory) -> Self {
        let scope = match (wire.partial, wire.nothing) {
            (false, _) => HistoryScope::All,
            (true, false) => HistoryScope::Own,
            (true, true) => HistoryScope::Nothing,
        };
        let segments = wire
            .complete
            .iter()
            .cloned()
            .chain(wire.incomplete)
            .collect();

        Self {
            scope,
            copies: wire.copies,
            segments,
            complete: wire.complete.into_iter().collect(),
            is_first_copy_unfinished: wire.first_copy_unfinished,
        }
    }
}

/// A node that may keep copies.
#[derive(Clone, Debug)]
pub struct Candidate {
    pub id: NodeId,
    pub scope: HistoryScope,
    /// The segments that have it as their home, or that its `reach` names.
    pub own: Segments,
}

/// Returns the nodes that keep a segment. Missing copies are assigned by rendezvous hashing, so a
/// change of one node moves few of them.
pub fn assign(segment: &str, candidates: &[Candidate], copies: u32) -> Vec<NodeId> {
    let usable = candidates
        .iter()
        .filter(|node| node.scope != HistoryScope::Nothing);
    let (fixed, mut spare): (Vec<&Candidate>, Vec<&Candidate>) =
        usable.partition(|node| node.scope == HistoryScope::All || node.own.contains(segment));

    let hash = u64::from(crc32fast::hash(segment.as_bytes()));
    spare.sort_by_key(|node| mix((hash << 32) ^ node.id.0));
    spare.truncate((copies as usize).saturating_sub(fixed.len()));
    fixed.into_iter().chain(spare).map(|node| node.id).collect()
}

/// The finalizer of SplitMix64. All versions must compute the same values.
const fn mix(value: u64) -> u64 {
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

/// The node that answers a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    Local,
    Peer(NodeId),
}

/// The state of an alarm about copies.
#[derive(Clone, Debug, Default)]
pub struct CopyAlarm {
    /// `None` while the alarm is not active.
    pub text: Option<String>,
    /// The stable keys of its causes.
    pub causes: Vec<String>,
}

/// One node's view of the copies.
#[derive(Clone, Debug, Default)]
pub struct Placement {
    pub local: KeptHistory,
    /// The other nodes that respond.
    pub peers: BTreeMap<NodeId, KeptHistory>,
    /// All segments, including removed ones that have history. Empty before the first decision.
    pub segments: Segments,
    /// This node's alarm about a lagging copy.
    pub lag_alarm: CopyAlarm,
    /// This node's alarm about too few copies.
    pub copies_alarm: CopyAlarm,
}

impl Placement {
    /// Returns the nodes that keep a segment, best first.
    pub fn sources(&self, segment: &str) -> Vec<Source> {
        let peers = self
            .peers
            .iter()
            .map(|(id, kept)| (Source::Peer(*id), kept));
        let mut nodes: Vec<_> = peers
            .chain([(Source::Local, &self.local)])
            .filter(|(_, kept)| kept.keeps(segment))
            .collect();
        nodes.sort_by_key(|(source, kept)| {
            let is_complete = kept.complete.contains(segment);
            (
                Reverse((is_complete, !is_complete && kept.keeps_all())),
                *source,
            )
        });

        nodes.into_iter().map(|(source, _)| source).collect()
    }

    /// Returns the node that runs the sinks, which need all segments. It is the leader if possible.
    pub fn sink_node(
        &self,
        me: NodeId,
        leader: NodeId,
        has_session: impl Fn(NodeId) -> bool,
    ) -> Option<NodeId> {
        let nodes = || {
            self.peers
                .iter()
                .map(|(id, kept)| (*id, kept))
                .chain([(me, &self.local)])
        };
        if nodes().all(|(id, kept)| id != leader || kept.keeps_all()) {
            return Some(leader);
        }

        nodes()
            .filter(|(id, kept)| kept.keeps_all() && has_session(*id))
            .map(|(id, _)| id)
            .min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn areas() -> Vec<Candidate> {
        (0..30)
            .map(|n| Candidate {
                id: NodeId(n),
                scope: HistoryScope::Own,
                own: [format!("area-{n}")].into(),
            })
            .collect()
    }

    #[test]
    fn segments_get_their_copies_and_only_those_of_a_lost_node_move() {
        let mut load = BTreeMap::<NodeId, usize>::new();
        for n in 0..30 {
            let segment = format!("area-{n}");
            let before = assign(&segment, &areas(), 3);
            let after = assign(&segment, &areas()[1..], 3);
            assert_eq!((before[0], before.len(), after.len()), (NodeId(n), 3, 3));
            assert!(
                before
                    .iter()
                    .all(|id| *id == NodeId(0) || after.contains(id))
            );
            before
                .iter()
                .for_each(|id| *load.entry(*id).or_default() += 1);
        }
        assert!(load.values().all(|count| *count <= 10), "{load:?}");
    }

    #[test]
    fn full_node_counts_as_a_copy_and_a_witness_gets_none() {
        let mut nodes = areas();
        nodes[0].scope = HistoryScope::All;
        nodes[1].scope = HistoryScope::Nothing;
        assert_eq!(assign("area-5", &nodes, 2), [NodeId(0), NodeId(5)]);
        assert!(!assign("area-1", &nodes, 99).contains(&NodeId(1)));
    }

    #[test]
    fn complete_copy_answers_first_and_sinks_run_on_a_full_node() {
        let fetching = KeptHistory {
            scope: HistoryScope::Own,
            segments: ["cryo".to_owned()].into(),
            ..KeptHistory::default()
        };
        let complete = KeptHistory {
            complete: fetching.segments.clone(),
            ..fetching.clone()
        };
        assert_eq!(
            KeptHistory::from(v1::KeptHistory::from(&complete)),
            complete
        );
        let mut placement = Placement {
            local: fetching,
            peers: [(NodeId(2), complete)].into(),
            ..Placement::default()
        };
        assert_eq!(
            placement.sources("cryo"),
            [Source::Peer(NodeId(2)), Source::Local]
        );
        assert!(placement.sources("hall").is_empty());
        assert_eq!(placement.sink_node(NodeId(1), NodeId(2), |_| true), None);
        placement
            .peers
            .extend([3, 4].map(|id| (NodeId(id), KeptHistory::default())));
        assert_eq!(
            [2, 4].map(|leader| placement.sink_node(NodeId(1), NodeId(leader), |_| true)),
            [Some(NodeId(3)), Some(NodeId(4))]
        );
    }
}
