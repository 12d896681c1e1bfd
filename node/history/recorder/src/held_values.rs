//! Finds the value that a tag still has from the previous file. Hourly rollups start with it, and
//! so do the samples that follow the last rollup in a trend.
//!
//! ```text
//!   samples     . . . . . . x    |    . . . .
//!                            held into the next file
//! ```

use crate::recorder::Recorder;
use crate::sources::{SourceScan, SourceSet};
use labkeeper_history::files::day_of;
use labkeeper_history::import::import_segment;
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

/// A tag whose value holds only as long as its unit and type stay.
pub(crate) struct HeldTag<'a> {
    /// "device/tag".
    pub(crate) name: &'a str,
    pub(crate) unit: &'a str,
    pub(crate) kind: &'a str,
}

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

        let samples = self
            .find_sources(segment, (from_ms, to_ms), 0, &is_earlier_or_first)
            .require_all()?;
        let hours = self
            .find_sources(segment, (from_ms, from_ms), HOUR_MS, &is_earlier)
            .require_all()?;
        let mut samples = [samples.scan(false)];
        let mut hours = [hours.scan(false)];

        build_hourly_rollups(segment, file, |line, time_ms| {
            let tag = HeldTag {
                name: line.tag,
                unit: &line.unit,
                kind: line.kind,
            };
            self.last_sample(&mut samples, &tag, time_ms..time_ms + 1)
                .or_else(|| self.constant_hour(&mut hours, &tag, from_ms))
        })
    }

    /// Returns the imported and the recorded samples of the day whose last chunk ends at `end_ms`.
    pub(crate) fn find_day_until(&self, segment: &str, end_ms: i64) -> [SourceSet; 2] {
        let is_of_day =
            |span: &ChunkSpan| span.to_ms <= end_ms && day_of(span.to_ms) == day_of(end_ms);

        [import_segment(segment), segment.to_owned()]
            .map(|storage_name| self.find_sources(&storage_name, (end_ms, end_ms), 0, &is_of_day))
    }

    /// Returns the value of the last sample that is in effect in a period.
    pub(crate) fn last_sample(
        &self,
        scans: &mut [SourceScan<'_>],
        tag: &HeldTag<'_>,
        period: Range<i64>,
    ) -> Option<StoredValue> {
        let mut parts = self.read_parts(scans, tag, &period)?;
        // A rollup does not tell its last value, and would absorb the samples of a later import.
        parts.retain(|part| {
            part.pieces
                .iter()
                .all(|piece| piece.rows.rollups.is_empty())
        });

        last_row(parts, tag, period)?.final_value(0)
    }

    /// Returns the value of the hour that ends at `end_ms`, if it has only one. In this way a value
    /// holds through days without samples.
    fn constant_hour(
        &self,
        scans: &mut [SourceScan<'_>],
        tag: &HeldTag<'_>,
        end_ms: i64,
    ) -> Option<StoredValue> {
        let period = end_ms - 1..end_ms + 1;
        let parts = self.read_parts(scans, tag, &period)?;
        let row = last_row(parts, tag, period)?;

        let is_last_hour = end_ms - row.time_ms[0] <= HOUR_MS;
        if row.rollups.is_empty() || !is_last_hour {
            return None;
        }
        row.final_value(0)
    }

    fn read_parts<'f>(
        &self,
        scans: &mut [SourceScan<'f>],
        tag: &HeldTag<'_>,
        period: &Range<i64>,
    ) -> Option<Vec<TagPart<'f>>> {
        let mut rows_left = usize::MAX;
        let mut parts = vec![];
        for scan in scans {
            parts.extend(scan.parts(self, tag.name, period.start, period.end, &mut rows_left)?);
        }
        Some(parts)
    }
}

/// Returns the last row that is in effect in a period. Returns `None` after a gap, or a change of
/// the unit or type. Text has no mean, and needs no held value.
fn last_row(parts: Vec<TagPart<'_>>, tag: &HeldTag<'_>, period: Range<i64>) -> Option<Rows> {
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
