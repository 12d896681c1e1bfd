//! Records which chunk each row of a merged file came from.
//!
//! Precedence is decided between chunks, and the chunk of a partitioned node may arrive long after
//! its neighbours were merged. A merged file must therefore be separable into its chunks. Otherwise
//! a node's query results would depend on the order in which it received the data.
//!
//! ```text
//!   rows      . . . . . . . . . . . .
//!   origins   0       2     0   1          from this time on, the rows belong to this chunk of the file
//! ```

use crate::rows::Rows;
use crate::span::ChunkSpan;
use crate::stored_value::StoredValue;
use std::collections::BTreeMap;
use std::ops::Range;

/// The index of a chunk within its file. `None` means that the row may belong to any chunk.
pub type Origin = Option<usize>;

/// The origins of a tag's rows, each with the time from which it applies. The first entry also
/// applies to earlier rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Origins(Vec<(i64, Origin)>);

impl Origins {
    /// Builds the origins of rows that are given in order of precedence. Of two rows with the same
    /// timestamp the later one wins, as in [`Rows::sort_and_dedup`].
    pub fn from_row_origins(mut rows: Vec<(i64, Origin)>) -> Self {
        rows.sort_by_key(|(time, _)| *time);
        let mut changes: Vec<_> = rows
            .chunk_by(|a, b| a.0 == b.0)
            .map(|same_time| same_time[same_time.len() - 1])
            .collect();
        changes.dedup_by_key(|(_, origin)| *origin);
        Self(changes)
    }

    /// Infers the origins for a file that does not store them. A row belongs to the last chunk that
    /// covers its timestamp, or else to the next chunk.
    pub fn infer_from_spans<'s>(
        spans: impl Iterator<Item = &'s ChunkSpan>,
        are_rollups: bool,
    ) -> Self {
        let mut changes: BTreeMap<i64, Origin> = BTreeMap::new();
        for (index, span) in spans
            .enumerate()
            .filter(|(_, span)| span.removals.is_empty())
        {
            let (from_ms, until_ms) = match span.is_imported() {
                // A rollup's timestamp is the start of its interval.
                _ if are_rollups => (span.from_ms, span.to_ms.max(span.from_ms + 1)),
                // Imported samples may be interleaved with those of another chunk.
                true => return Self::default(),
                // A stream's first sample may have the timestamp at which the stream starts. A
                // later chunk's start time belongs to the previous chunk.
                false => (span.from_ms + i64::from(span.first > 0), span.to_ms + 1),
            };

            // A former owner has no rows after the start of its successor.
            let following = changes
                .range(..=until_ms)
                .next_back()
                .and_then(|(_, origin)| *origin)
                .filter(|_| span.is_imported());
            changes
                .extract_if(
                    from_ms..=if span.is_imported() {
                        until_ms
                    } else {
                        i64::MAX
                    },
                    |_, _| true,
                )
                .for_each(drop);
            changes.extend([(from_ms, Some(index)), (until_ms, following)]);
        }

        let next = |time: i64| changes.range(time..).find_map(|(_, origin)| *origin);
        Self(
            changes
                .keys()
                .filter_map(|time| Some((*time, Some(next(*time)?))))
                .collect(),
        )
    }

    /// Splits rows, given by their timestamps, into runs that have the same origin.
    pub fn runs(&self, times: &[i64]) -> impl Iterator<Item = (Range<usize>, Origin)> {
        let mut from = 0;
        std::iter::from_fn(move || {
            let time = *times.get(from)?;
            let next = self.0.partition_point(|(since, _)| *since <= time).max(1);
            let length = self.0.get(next).map_or(times.len() - from, |(until, _)| {
                times[from..].partition_point(|time| time < until)
            });

            let run = from..from + length.max(1);
            from = run.end;
            Some((run, self.0.get(next - 1).and_then(|(_, origin)| *origin)))
        })
    }

    /// Returns the rows that belong to the selected chunks.
    pub fn select(&self, rows: &Rows, selected_chunks: &[bool]) -> Rows {
        let mut selected = Rows::default();
        let is_selected =
            |origin: Origin| origin.is_none_or(|index| selected_chunks.get(index) == Some(&true));
        self.runs(&rows.time_ms)
            .filter(|(_, origin)| is_selected(*origin))
            .for_each(|(run, _)| selected.extend(rows, run));
        selected
    }

    /// Encodes the origins for a file: one row per change, with the chunk index as its value.
    #[expect(clippy::cast_precision_loss, reason = "a file has thousands of chunks")]
    pub fn to_rows(&self) -> Rows {
        let mut rows = Rows::default();
        self.0.iter().for_each(|(time, origin)| {
            rows.push(
                *time,
                StoredValue::from_columns(origin.map(|index| index as f64), None, 1),
            )
        });
        rows
    }

    /// Decodes the output of [`Self::to_rows`].
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the values were written from integers"
    )]
    pub fn from_rows(rows: &Rows) -> Self {
        Self(
            rows.time_ms
                .iter()
                .zip(&rows.value)
                .map(|(time, index)| (*time, index.is_finite().then_some(*index as usize)))
                .collect(),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::import::ImportWriter;
    use labkeeper_model::Epoch;
    use labkeeper_model::NodeId;
    use proptest::prelude::*;

    fn origin_per_row(origins: &Origins, times: &[i64]) -> Vec<Origin> {
        origins
            .runs(times)
            .flat_map(|(run, origin)| run.map(move |_| origin))
            .collect()
    }

    fn span(epoch: u64, first: u64, from_ms: i64, to_ms: i64) -> ChunkSpan {
        ChunkSpan {
            epoch: Epoch(epoch),
            first,
            from_ms,
            to_ms,
            ..ChunkSpan::default()
        }
    }

    #[test]
    fn inferred_origin_prefers_the_successor_where_chunks_overlap() {
        let spans = [
            span(7, 0, 0, 10),
            span(7, 5, 10, 90),
            span(8, 0, 20, 30),
            span(9, 0, 50, 60),
        ];
        let origins = origin_per_row(
            &Origins::infer_from_spans(spans.iter(), false),
            &[-5, 10, 11, 20, 30, 40, 50, 70],
        );
        assert_eq!(origins, [0, 0, 1, 2, 2, 3, 3, 3].map(Some));
    }

    #[test]
    fn origin_of_imports_is_inferred_for_rollups_but_not_samples() {
        let spans = [
            span(ImportWriter::epoch(NodeId(1), 5).0, 0, 0, 90),
            span(ImportWriter::epoch(NodeId(1), 6).0, 0, 20, 30),
        ];
        assert_eq!(
            origin_per_row(&Origins::infer_from_spans(spans.iter(), true), &[0, 20, 30]),
            [0, 1, 0].map(Some)
        );
        assert_eq!(
            origin_per_row(&Origins::infer_from_spans(spans.iter(), false), &[0, 20]),
            [None; 2]
        );
    }

    proptest! {
        #[test]
        fn each_row_has_the_origin_of_the_last_write(rows in prop::collection::vec((0..40_i64, prop::option::of(0..4_usize)), 0..60)) {
            let (times, expected): (Vec<i64>, Vec<Origin>) = rows.iter().copied().collect::<BTreeMap<_, _>>().into_iter().unzip();
            prop_assert_eq!(origin_per_row(&Origins::from_rows(&Origins::from_row_origins(rows).to_rows()), &times), expected);
        }
    }
}
