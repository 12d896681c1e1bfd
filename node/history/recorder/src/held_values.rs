//! Finds the value that a tag still has from the previous file, so that a rollup can include it.
//!
//! ```text
//!   samples     . . . . . . x    |    . . . .
//!                            held into the next file
//! ```

use crate::query::{SourceScan, SourceSet};
use crate::recorder::Recorder;
use labkeeper_history::footer::{FileFooter, TagRows};
use labkeeper_history::query::{QueryContext, build_result};
use labkeeper_history::span::ChunkSpan;
use labkeeper_history::stored_value::StoredValue;

/// The search goes back by the longest interval between recorded samples, and by this much more for
/// slow devices.
const MARGIN_MS: i64 = 600_000;

impl Recorder {
    /// Returns the first chunk of a file, and the chunks from which a value may hold into it.
    pub(crate) fn sources_before(&self, segment: &str, footer: &FileFooter) -> SourceSet {
        let starts = footer.chunks.iter().map(|(_, span)| span.from_ms);
        let Some(from_ms) = starts.min() else {
            return SourceSet::default();
        };

        // A busy day has hundreds of files, and each of them would otherwise read all earlier ones.
        let every_ms = footer.tags().map(|tag| tag.every_ms).max().unwrap_or(0);
        let earliest_ms = from_ms - i64::from(every_ms) - MARGIN_MS;
        let is_wanted = |span: &ChunkSpan| {
            let is_recent = span.is_imported() || span.to_ms >= earliest_ms;
            span.from_ms == from_ms || (span.to_ms <= from_ms && is_recent)
        };

        self.find_sources(segment, (from_ms, from_ms + 1), 0, &is_wanted)
    }

    /// Returns the number or the bad quality that a tag has at `time_ms`. Returns `None` after a gap
    /// or a change of the unit or type. Text has no mean, and needs no held value.
    pub(crate) fn held_value(
        &self,
        scan: &mut SourceScan<'_>,
        tag: &TagRows<'_>,
        time_ms: i64,
    ) -> Option<StoredValue> {
        let to_ms = time_ms + 1;
        let mut rows_left = usize::MAX;
        let mut parts = scan.parts(self, tag.tag, time_ms, to_ms, &mut rows_left)?;
        // A rollup does not tell its last value.
        parts.retain(|part| {
            part.pieces
                .iter()
                .all(|piece| piece.rows.rollups.is_empty())
        });

        let context = QueryContext {
            now_ms: to_ms,
            ..QueryContext::default()
        };
        let result = build_result(parts, time_ms, to_ms, &context);
        let latest = result
            .runs
            .iter()
            .max_by_key(|run| run.rows.time_ms.last())?;

        let rows = &latest.rows;
        let row = rows.len().checked_sub(1)?;
        if latest.unit != tag.unit || latest.kind != tag.kind || !rows.text.is_empty() {
            return None;
        }

        Some(StoredValue {
            number: rows.value[row],
            quality_byte: rows.quality_byte[row],
            text: None,
        })
    }
}
