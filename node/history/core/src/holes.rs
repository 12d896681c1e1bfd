//! Tracks holes: records that this node could not pull, because it was disconnected until the other
//! nodes had evicted them from memory. The other nodes still have them in files, which this node
//! fetches.
//!
//! ```text
//!   a stream   0 1 2 3 . . . . . . 10 11 12 ...
//!                      └─ a hole ─┘     until a file fills it, or every node was checked
//! ```

use crate::StreamId;
use crate::import::base_segment;
use crate::record::Loss;
use crate::sources::Positions;
use std::collections::BTreeMap;
use std::ops::Range;

/// How long a hole is kept while a node is unreachable. By then the reachable nodes have been
/// checked about seven times. A node that is down for days must not delay the data that the others
/// have.
const WAIT_MS_MAX: i64 = 600_000;

/// A range of missing records.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Hole {
    stream: StreamId,
    missing: Range<u64>,
    /// The end of the segment's data before the hole. `None` if there is no earlier data.
    after_ms: Option<i64>,
    detected_ms: i64,
}

/// The holes that may still be filled.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Holes(Vec<Hole>);

impl Holes {
    /// Adds a hole. `after_ms` is the end of the segment's data before it.
    pub fn add(
        &mut self,
        stream: StreamId,
        missing: Range<u64>,
        after_ms: Option<i64>,
        detected_ms: i64,
    ) {
        self.0
            .retain(|hole| hole.stream != stream || hole.missing != missing);
        self.0.push(Hole {
            stream,
            missing,
            after_ms,
            detected_ms,
        });
    }

    /// Removes the holes that a loss record explains. An owner that could not write skips record
    /// numbers.
    pub fn remove_explained(&mut self, stream: &StreamId, number: u64, loss: &Loss) {
        let is_explained = |hole: &Hole| {
            hole.stream == *stream
                && hole.missing.end < number
                && hole
                    .after_ms
                    .is_some_and(|end| loss.explains_records_after(end))
        };
        self.0.retain(|hole| !is_explained(hole));
    }

    /// Notes that files were compared with all other nodes (`all_reached`), or with all reachable
    /// ones. Removes the holes that need no more waiting.
    pub fn peers_checked(&mut self, all_reached: bool, now_ms: i64) {
        self.0
            .retain(|hole| !all_reached && now_ms - hole.detected_ms < WAIT_MS_MAX);
    }

    /// Returns whether any of these records may still arrive.
    pub fn may_fill(&self, stream: &StreamId, records: &Range<u64>) -> bool {
        self.0.iter().any(|hole| {
            hole.stream == *stream
                && hole.missing.start < records.end
                && records.start < hole.missing.end
        })
    }

    /// Returns a segment that has a hole ahead of a consumer at `positions`.
    pub fn ahead_of(&self, positions: &Positions) -> Option<&str> {
        let is_ahead = |hole: &&Hole| {
            positions
                .get(&hole.stream)
                .is_none_or(|next| *next < hole.missing.end)
        };
        self.0
            .iter()
            .find(is_ahead)
            .map(|hole| base_segment(&hole.stream.segment))
    }

    /// Moves the positions in `known` back to the start of each hole, so that a consumer that
    /// continues from them receives the data that fills the hole. Each entry is a stream's next
    /// record and the time that the earlier records cover.
    ///
    /// A hole without earlier data is ignored. It occurs on a node that has just joined the site,
    /// where the missing history may go back for months.
    pub fn limit_positions(&self, known: &mut BTreeMap<StreamId, (u64, i64)>) {
        for Hole {
            stream,
            missing,
            after_ms,
            ..
        } in &self.0
        {
            let Some(after_ms) = *after_ms else { continue };

            // Import streams are not ordered by time, so later ones are kept.
            let is_recorded = base_segment(&stream.segment) == stream.segment;
            known.retain(|other, _| {
                !is_recorded || other.segment != stream.segment || other.epoch <= stream.epoch
            });

            if let Some(known) = known
                .get_mut(stream)
                .filter(|(next, _)| *next > missing.start)
            {
                *known = (missing.start, after_ms);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gap::GapReason;
    use labkeeper_model::Epoch;

    fn stream(segment: &str, epoch: u64) -> StreamId {
        StreamId {
            segment: segment.into(),
            epoch: Epoch(epoch),
        }
    }

    fn holes() -> Holes {
        let mut holes = Holes::default();
        holes.add(stream("cryo", 7), 5..9, Some(5_000), 60_000);
        holes
    }

    #[test]
    fn consumer_waits_until_it_is_past_the_hole() {
        let holes = holes();
        assert_eq!(
            [5, 9].map(|next| holes.ahead_of(&[(stream("cryo", 7), next)].into())),
            [Some("cryo"), None]
        );
    }

    #[test]
    fn hole_expires_when_all_nodes_were_checked_or_after_a_timeout() {
        let may_fill = |holes: &Holes| holes.may_fill(&stream("cryo", 7), &(5..9));
        let mut checked = holes();
        assert!(
            may_fill(&checked)
                && !checked.may_fill(&stream("cryo", 7), &(9..12))
                && !checked.may_fill(&stream("cryo", 8), &(0..9))
        );
        checked.peers_checked(false, 61_000);
        assert!(
            may_fill(&checked),
            "an unreachable node may have the records"
        );
        let mut timed_out = checked.clone();
        timed_out.peers_checked(false, 660_000);
        checked.peers_checked(true, 62_000);
        assert_eq!([may_fill(&checked), may_fill(&timed_out)], [false; 2]);
    }

    #[test]
    fn records_skipped_after_a_write_failure_are_not_a_hole() {
        let loss = |from_ms| Loss {
            from_ms,
            to_ms: 8_000,
            reason: GapReason::Disk,
            samples: 3,
            tag: None,
        };
        let mut holes = holes();
        holes.remove_explained(&stream("cryo", 7), 10, &loss(6_000));
        assert!(
            holes.may_fill(&stream("cryo", 7), &(5..9)),
            "the loss does not cover the start of the hole"
        );
        holes.remove_explained(&stream("cryo", 7), 10, &loss(5_000));
        assert_eq!(holes, Holes::default());
    }

    #[test]
    fn positions_are_limited_to_the_start_of_a_hole() {
        let all = [
            (stream("cryo", 6), (3, 900)),
            (stream("cryo", 7), (20, 99_000)),
            (stream("cryo", 8), (4, 99_900)),
            (stream("hall", 9), (1, 7)),
        ];
        let mut known = BTreeMap::from(all.clone());
        let mut two = holes();
        two.add(stream("cryo", 8), 1..3, Some(99_500), 60_000);
        two.limit_positions(&mut known);
        assert_eq!(
            known,
            [
                all[0].clone(),
                (stream("cryo", 7), (5, 5_000)),
                all[3].clone()
            ]
            .into()
        );
        // A new node has no data before the hole.
        let mut new = Holes::default();
        new.add(stream("cryo", 7), 0..9, None, 0);
        let mut known = BTreeMap::from(all.clone());
        new.limit_positions(&mut known);
        assert_eq!(known, all.into());
    }
}
