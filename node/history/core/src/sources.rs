//! Chooses the node from which each stream is pulled, and the order of the streams in a request. A
//! stream is pulled from the node that records it, or else from the node that has the most records
//! of it.

use crate::StreamId;
use labkeeper_model::{Epoch, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// The next record number of each stream that a node has.
pub type Positions = BTreeMap<StreamId, u64>;

/// Returns the streams to pull from each other node. `others` holds the positions of the reachable
/// nodes. `recording` holds the epoch and owner of each segment.
pub fn choose_sources(
    local: &Positions,
    me: NodeId,
    others: &BTreeMap<NodeId, Positions>,
    recording: &BTreeMap<String, (Epoch, NodeId)>,
) -> BTreeMap<NodeId, BTreeSet<StreamId>> {
    let mut wanted: BTreeMap<NodeId, BTreeSet<StreamId>> = BTreeMap::new();
    let writer = |stream: &StreamId| {
        recording
            .get(&stream.segment)
            .filter(|(epoch, _)| *epoch == stream.epoch)
            .map(|(_, node)| *node)
    };

    for (segment, (epoch, node)) in recording {
        // A live stream is always requested, even if it has no records yet.
        if *node != me && others.contains_key(node) {
            wanted.entry(*node).or_default().insert(StreamId {
                segment: segment.clone(),
                epoch: *epoch,
            });
        }
    }

    let mut longest: BTreeMap<&StreamId, (u64, NodeId)> = BTreeMap::new();
    for (node, positions) in others {
        for (stream, next) in positions {
            let best = longest.entry(stream).or_insert((*next, *node));
            if *next > best.0 {
                *best = (*next, *node);
            }
        }
    }

    for (stream, (next, node)) in longest {
        let is_followed =
            writer(stream).is_some_and(|writer| writer == me || others.contains_key(&writer));
        if !is_followed
            && local
                .get(stream)
                .is_none_or(|local_next| local_next < &next)
        {
            wanted.entry(node).or_default().insert(stream.clone());
        }
    }

    wanted
}

/// The order in which streams are requested from one node. A response is filled in request order,
/// and only the first stream with data may send a record that exceeds the size limit. With a fixed
/// order, a stream that has a little data for every request would starve all streams after it.
#[derive(Debug, Default)]
pub struct PullOrder(Vec<(StreamId, u64)>);

impl PullOrder {
    /// Orders the wanted streams. The stream that has not advanced for the longest time comes
    /// first.
    pub fn order(&mut self, mut wanted: Positions) -> Vec<(StreamId, u64)> {
        self.0.retain(|(stream, next)| {
            wanted.get(stream) == Some(next) && wanted.remove(stream).is_some()
        });
        self.0.extend(wanted);
        self.0.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stream(segment: &str, epoch: Epoch) -> StreamId {
        StreamId {
            segment: segment.into(),
            epoch,
        }
    }

    fn positions(entries: &[(&str, Epoch, u64)]) -> Positions {
        entries
            .iter()
            .map(|(segment, epoch, next)| (stream(segment, *epoch), *next))
            .collect()
    }

    #[test]
    fn live_stream_comes_from_its_writer_and_others_from_the_longest_copy() {
        let others = BTreeMap::from([
            (
                NodeId(2),
                positions(&[("cryo", Epoch(5), 90), ("hall", Epoch(3), 40)]),
            ),
            (
                NodeId(3),
                positions(&[("cryo", Epoch(5), 95), ("hall", Epoch(3), 41)]),
            ),
        ]);
        let recording = |owner| {
            BTreeMap::from([
                ("cryo".to_owned(), (Epoch(5), NodeId(owner))),
                ("hall".to_owned(), (Epoch(4), NodeId(1))),
            ])
        };
        let local = positions(&[("cryo", Epoch(5), 95), ("hall", Epoch(3), 40)]);
        let expected = BTreeMap::from([
            (NodeId(2), BTreeSet::from([stream("cryo", Epoch(5))])),
            (NodeId(3), BTreeSet::from([stream("hall", Epoch(3))])),
        ]);
        assert_eq!(
            choose_sources(&local, NodeId(1), &others, &recording(2)),
            expected
        );
        // The writer is unreachable, so the longest other copy would be pulled. This node already
        // has as many records as that copy.
        assert_eq!(
            choose_sources(&local, NodeId(1), &others, &recording(4)),
            BTreeMap::from([(NodeId(3), BTreeSet::from([stream("hall", Epoch(3))]))])
        );
    }

    #[test]
    fn stream_without_progress_moves_to_the_front() {
        let mut pull_order = PullOrder::default();
        let mut order = |entries: &[(&str, Epoch, u64)]| {
            pull_order
                .order(positions(entries))
                .into_iter()
                .map(|(stream, _)| stream.segment)
                .collect::<String>()
        };
        assert_eq!(
            order(&[("a", Epoch(1), 0), ("b", Epoch(1), 0), ("c", Epoch(1), 0)]),
            "abc"
        );
        assert_eq!(
            order(&[("a", Epoch(1), 1), ("b", Epoch(1), 0), ("c", Epoch(1), 0)]),
            "bca"
        );
        assert_eq!(
            order(&[("a", Epoch(1), 1), ("b", Epoch(1), 1), ("c", Epoch(1), 0)]),
            "cab"
        );
        assert_eq!(
            order(&[("a", Epoch(1), 1), ("b", Epoch(1), 1), ("d", Epoch(1), 0)]),
            "abd",
            "c is complete and d is new"
        );
    }

    #[test]
    fn own_stream_is_not_pulled() {
        let others = BTreeMap::from([(NodeId(2), positions(&[("cryo", Epoch(5), 90)]))]);
        let recording = BTreeMap::from([("cryo".to_owned(), (Epoch(5), NodeId(1)))]);
        assert_eq!(
            choose_sources(&Positions::new(), NodeId(1), &others, &recording),
            BTreeMap::new()
        );
    }
}
