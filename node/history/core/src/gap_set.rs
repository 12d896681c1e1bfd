//! Gaps that imports fill one after another. The work for an import does not depend on the number
//! of gaps outside its period, because years of imports have a part for each day.

use crate::gap::{Gap, GapDetail, GapReason, normalize_gaps};
use crate::query::ChunkInfo;
use std::collections::BTreeMap;
use std::ops::Range;

/// Gaps without overlap, by their start.
pub(crate) struct GapSet(BTreeMap<i64, Gap>);

impl GapSet {
    /// Where two gaps overlap, the one that starts earlier keeps its reason.
    pub(crate) fn new(gaps: Vec<Gap>) -> Self {
        let mut by_start = BTreeMap::new();
        let mut end_ms = i64::MIN;
        for mut gap in normalize_gaps(gaps, i64::MIN, i64::MAX) {
            gap.from_ms = gap.from_ms.max(end_ms);
            if gap.from_ms < gap.to_ms {
                end_ms = gap.to_ms;
                by_start.insert(gap.from_ms, gap);
            }
        }
        Self(by_start)
    }

    /// Returns one gap that spans all time.
    pub(crate) fn all_time() -> Self {
        Self::new(vec![Gap {
            from_ms: i64::MIN,
            to_ms: i64::MAX,
            reason: GapReason::Expired,
            detail: GapDetail::None,
        }])
    }

    /// Returns the gaps that reach into a period, latest first.
    pub(crate) fn within(&self, period: Range<i64>) -> impl Iterator<Item = &Gap> {
        let earlier = self.0.range(..period.end).rev().map(|(_, gap)| gap);
        earlier.take_while(move |gap| gap.to_ms > period.start)
    }

    /// Removes the time that an imported chunk covers. The chunk's own gaps stay open. They take the
    /// imported reason if the existing one is only `Expired` or `Lost`.
    pub(crate) fn fill(&mut self, chunk: &ChunkInfo<'_>) {
        let covered: Vec<Gap> = self.within(chunk.from_ms..chunk.to_ms).cloned().collect();
        for gap in covered {
            self.0.remove(&gap.from_ms);
            self.insert_part(&gap, i64::MIN..chunk.from_ms);
            self.insert_part(&gap, chunk.to_ms..i64::MAX);

            let has_vague_reason = matches!(gap.reason, GapReason::Expired | GapReason::Lost);
            for loss in chunk.span.losses_of(chunk.tag) {
                let mut open = gap.clone();
                if has_vague_reason && loss.reason != GapReason::Expired {
                    open.reason = loss.reason;
                    open.detail = GapDetail::None;
                }

                let period = loss.from_ms.max(chunk.from_ms)..loss.to_ms.min(chunk.to_ms);
                self.insert_part(&open, period);
            }
        }
    }

    /// Inserts the part of a gap that lies in a period.
    fn insert_part(&mut self, gap: &Gap, period: Range<i64>) {
        let part = Gap {
            from_ms: gap.from_ms.max(period.start),
            to_ms: gap.to_ms.min(period.end),
            ..gap.clone()
        };
        if part.from_ms < part.to_ms {
            self.0.insert(part.from_ms, part);
        }
    }

    /// Returns the gaps, sorted by time.
    pub(crate) fn into_vec(self) -> Vec<Gap> {
        self.0.into_values().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::Loss;
    use crate::span::ChunkSpan;
    use proptest::prelude::*;

    fn period() -> impl Strategy<Value = Range<i64>> {
        (0..40_i64, 0..20_i64).prop_map(|(from_ms, length)| from_ms..from_ms + length)
    }

    proptest! {
        #[test]
        fn time_stays_a_gap_unless_an_import_covers_it(
            gaps in prop::collection::vec(period(), 0..6),
            imports in prop::collection::vec((period(), period()), 0..6),
        ) {
            let to_gap = |period: &Range<i64>| Gap {
                from_ms: period.start,
                to_ms: period.end,
                reason: if period.start % 2 == 0 { GapReason::Lost } else { GapReason::NoOwner },
                detail: GapDetail::None,
            };
            let mut set = GapSet::new(gaps.iter().map(to_gap).collect());
            for (chunk, loss) in &imports {
                let loss = Loss {
                    from_ms: loss.start,
                    to_ms: loss.end,
                    reason: GapReason::Disk,
                    samples: 0,
                    tag: None,
                };
                let span = ChunkSpan { losses: vec![loss], ..ChunkSpan::default() };
                set.fill(&ChunkInfo {
                    span: &span,
                    from_ms: chunk.start,
                    to_ms: chunk.end,
                    node: "",
                    cause: "",
                    is_recorded: true,
                    tag: "a/b",
                });
            }

            for time_ms in 0..60 {
                let is_gap = gaps.iter().any(|gap| gap.contains(&time_ms));
                let is_imported = imports
                    .iter()
                    .any(|(chunk, loss)| chunk.contains(&time_ms) && !loss.contains(&time_ms));
                let count = set.within(time_ms..time_ms + 1).count();
                prop_assert_eq!(count, usize::from(is_gap && !is_imported), "at {}", time_ms);
            }
        }
    }
}
