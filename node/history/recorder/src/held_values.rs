//! Builds hourly rollups that start with the value that each tag still has from the previous file.
//!
//! ```text
//!   samples     . . . . . . x    |    . . . .
//!                            held into the next file
//! ```

use crate::query::SourceScan;
use crate::recorder::Recorder;
use labkeeper_history::footer::TagRows;
use labkeeper_history::query::{QueryContext, TagPart, build_result};
use labkeeper_history::rows::Rows;
use labkeeper_history::span::ChunkSpan;
use labkeeper_history::stored_value::StoredValue;
use labkeeper_history::trend::HOUR_MS;
use labkeeper_parquet::{HistoryFile, build_hourly_rollups};
use std::io;
use std::ops::Range;

/// The search goes back by the longest interval between recorded samples, and by this much more for
/// slow devices.
const MARGIN_MS: i64 = 600_000;

impl Recorder {
    /// Returns the file of hourly rollups for a file of samples.
    pub(crate) fn build_rollups(&self, segment: &str, file: &HistoryFile) -> io::Result<Vec<u8>> {
        let footer = file.footer();
        let spans = || footer.chunks.iter().map(|(_, span)| span);
        let from_ms = spans().map(|span| span.from_ms).min().unwrap_or(0);
        let to_ms = spans().map(|span| span.to_ms).max().unwrap_or(0);

        // A busy day has hundreds of files, and each of them would otherwise read all earlier ones.
        let every_ms = footer.tags().map(|tag| tag.every_ms).max().unwrap_or(0);
        let earliest_ms = from_ms - i64::from(every_ms) - MARGIN_MS;
        let is_earlier = |span: &ChunkSpan| {
            let is_recent = span.is_imported() || span.to_ms >= earliest_ms;
            span.to_ms <= from_ms && is_recent
        };
        // The file's own first chunk shows whether a gap precedes it.
        let is_earlier_or_first = |span: &ChunkSpan| is_earlier(span) || span.from_ms == from_ms;

        let samples = self.find_sources(segment, (from_ms, to_ms), 0, &is_earlier_or_first);
        let hours = self.find_sources(segment, (from_ms, from_ms), HOUR_MS, &is_earlier);
        let mut samples = samples.scan(false);
        let mut hours = hours.scan(false);

        build_hourly_rollups(segment, file, |tag, time_ms| {
            self.last_sample(&mut samples, tag, time_ms)
                .or_else(|| self.constant_hour(&mut hours, tag, from_ms))
        })
    }

    /// Returns the value of the sample that is in effect at `time_ms`.
    fn last_sample(
        &self,
        scan: &mut SourceScan<'_>,
        tag: &TagRows<'_>,
        time_ms: i64,
    ) -> Option<StoredValue> {
        let period = time_ms..time_ms + 1;
        let mut parts = self.read_parts(scan, tag, &period)?;
        // A rollup does not tell its last value, and would absorb the samples of a later import.
        parts.retain(|part| {
            part.pieces
                .iter()
                .all(|piece| piece.rows.rollups.is_empty())
        });

        last_row(parts, tag, period).map(|row| first_value(&row))
    }

    /// Returns the value of the hour that ends at `end_ms`, if it has only one. In this way a value
    /// holds through days without samples.
    fn constant_hour(
        &self,
        scan: &mut SourceScan<'_>,
        tag: &TagRows<'_>,
        end_ms: i64,
    ) -> Option<StoredValue> {
        let period = end_ms - 1..end_ms + 1;
        let parts = self.read_parts(scan, tag, &period)?;
        let row = last_row(parts, tag, period)?;

        let rollup = row.rollups.get(&0)?;
        let is_last_hour = end_ms - row.time_ms[0] <= HOUR_MS;
        let is_constant = rollup.min.total_cmp(&rollup.max).is_eq();
        if !is_last_hour || !is_constant || row.quality_byte[0].is_bad() {
            return None;
        }

        Some(first_value(&row))
    }

    fn read_parts<'f>(
        &self,
        scan: &mut SourceScan<'f>,
        tag: &TagRows<'_>,
        period: &Range<i64>,
    ) -> Option<Vec<TagPart<'f>>> {
        let mut rows_left = usize::MAX;
        scan.parts(self, tag.tag, period.start, period.end, &mut rows_left)
    }
}

/// Returns the last row that is in effect in a period. Returns `None` after a gap, or a change of
/// the unit or type. Text has no mean, and needs no held value.
fn last_row(parts: Vec<TagPart<'_>>, tag: &TagRows<'_>, period: Range<i64>) -> Option<Rows> {
    let context = QueryContext {
        now_ms: period.end,
        ..QueryContext::default()
    };
    let result = build_result(parts, period.start, period.end, &context);

    let latest = result
        .runs
        .iter()
        .max_by_key(|run| run.rows.time_ms.last())?;
    if latest.unit != tag.unit || latest.kind != tag.kind || !latest.rows.text.is_empty() {
        return None;
    }

    let last = latest.rows.len().checked_sub(1)?;
    let mut row = Rows::default();
    row.extend(&latest.rows, last..last + 1);
    Some(row)
}

fn first_value(rows: &Rows) -> StoredValue {
    StoredValue {
        number: rows.value[0],
        quality_byte: rows.quality_byte[0],
        text: None,
    }
}
