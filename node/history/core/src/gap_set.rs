//! Gaps that imports fill one after another. The work for an import does not depend on the number
//! of gaps outside its period, because years of imports have a part for each day.

use crate::gap::{Gap, GapDetail, GapReason, normalize_gaps};
use crate::query::ChunkInfo;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

pub(crate) struct GapSet {
    /// Gaps without overlap, by their start.
    by_start: BTreeMap<i64, Gap>,
    /// The times of the imports that consist of one sample, and so shorten no gap.
    instants_ms: BTreeSet<i64>,
}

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
        Self {
            by_start,
            instants_ms: BTreeSet::new(),
        }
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
        let earlier = self.by_start.range(..period.end).rev().map(|(_, gap)| gap);
        earlier.take_while(move |gap| gap.to_ms > period.start)
    }

    /// Returns the times of those gaps. Gaps without a sample between them are joined.
    pub(crate) fn periods_within(&self, period: Range<i64>) -> Vec<Range<i64>> {
        let mut periods: Vec<Range<i64>> = vec![];
        for gap in self.within(period.start.saturating_sub(1)..period.end) {
            let is_joined = |later: &&mut Range<i64>| {
                later.start == gap.to_ms && !self.instants_ms.contains(&gap.to_ms)
            };
            match periods.last_mut().filter(is_joined) {
                Some(later) => later.start = gap.from_ms,
                None => periods.push(gap.from_ms..gap.to_ms),
            }
        }
        periods
    }

    /// Removes the time that an imported chunk covers. The chunk's own gaps stay open. They take the
    /// imported reason if the existing one is only `Expired` or `Lost`.
    pub(crate) fn fill(&mut self, chunk: &ChunkInfo<'_>) {
        if chunk.from_ms == chunk.to_ms && chunk.pauses().next().is_none() {
            self.instants_ms.insert(chunk.from_ms);
        }

        let covered: Vec<Gap> = self.within(chunk.from_ms..chunk.to_ms).cloned().collect();
        for gap in covered {
            self.by_start.remove(&gap.from_ms);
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
            self.by_start.insert(part.from_ms, part);
        }
    }

    /// Returns the gaps, sorted by time.
    pub(crate) fn into_vec(self) -> Vec<Gap> {
        self.by_start.into_values().collect()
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
