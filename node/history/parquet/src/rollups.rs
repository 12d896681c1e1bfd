//! Aggregates samples into files of hourly rollups, and into the five-minute rollups that a large
//! sample file embeds.

use crate::invalid_data;
use crate::read::HistoryFile;
use crate::write::{FileWriter, Layout};
use labkeeper_history::footer::{FileFooter, TagRows};
use labkeeper_history::gap::Gap;
use labkeeper_history::query::{
    ChunkInfo, QueryContext, SampleRun, TagPart, TagPiece, build_result,
};
use labkeeper_history::record::TagHeader;
use labkeeper_history::rows::Rows;
use labkeeper_history::trend::{FINE_ROLLUP_MS, roll_up};
use labkeeper_model::Epoch;
use std::collections::BTreeSet;
use std::io;

/// Minimum number of samples per interval for rollups to be worth their space. Fewer samples are
/// just as fast to read and carry more detail.
const SAMPLES_MIN: i64 = 10;

/// Builds the file of hourly rollups for a file of samples. The result has the same chunks and
/// gaps, marked with `inputs`. `rollups_of` returns the rollups of "device/tag".
///
/// # Errors
/// Returns an I/O error, or `InvalidData` if the file is corrupt.
pub fn build_hourly_rollups(
    segment: &str,
    file: &HistoryFile,
    inputs: Option<u32>,
    mut rollups_of: impl FnMut(&str) -> io::Result<Vec<SampleRun>>,
) -> io::Result<Vec<u8>> {
    // Reading does not verify the files of earlier versions, and a wrong rollup would stay for years.
    file.verify()?;

    let mut writer = FileWriter::new(segment, Layout::Rollups).map_err(invalid_data)?;
    let lines: Vec<TagRows<'_>> = file.footer().tags().collect();
    // A tag has a further line after each change of its configuration.
    for lines in lines.chunk_by(|a, b| a.tag == b.tag) {
        let first = &lines[0];
        let tables: BTreeSet<usize> = lines.iter().flat_map(TagRows::tables).collect();
        let tables = Vec::from_iter(tables);

        // Even without rows, the line tells in which chunks the tag was recorded.
        let mut runs = rollups_of(first.tag)?;
        if runs.is_empty() {
            runs.push(SampleRun {
                unit: first.unit.clone().into_owned(),
                kind: first.kind.to_owned(),
                rows: Rows::default(),
            });
        }

        for run in runs {
            writer
                .add(first.tag, (&run.unit, &run.kind, 0), &tables, run.rows)
                .map_err(invalid_data)?;
        }
    }

    let mut footer = file.footer().derived();
    for (_, span) in &mut footer.chunks {
        span.inputs = inputs;
    }
    writer.finish(footer).map_err(invalid_data)
}

/// Encodes imported hourly rollups as a file. `footer` has one table and one chunk.
pub fn write_hourly_rollups(
    segment: &str,
    footer: FileFooter,
    mut tags: Vec<(TagHeader, Rows)>,
) -> io::Result<Vec<u8>> {
    let mut writer = FileWriter::new(segment, Layout::Rollups).map_err(invalid_data)?;
    tags.sort_by(|(a, _), (b, _)| a.tag.cmp(&b.tag));

    for (tag, mut rows) in tags {
        rows.sort_and_dedup();
        writer
            .add(&tag.tag, (&tag.unit, &tag.kind, 0), &[0], rows)
            .map_err(invalid_data)?;
    }

    writer.finish(footer).map_err(invalid_data)
}

/// The samples and gaps of one tag in one file.
pub(crate) struct TagHistory {
    rows: Rows,
    gaps: Vec<Gap>,
}

impl TagHistory {
    /// `tables` lists the tables under which the tag was recorded.
    pub(crate) fn new(
        footer: &FileFooter,
        tag: &str,
        tables: &[usize],
        piece: TagPiece<'_>,
    ) -> Self {
        let spans = || footer.chunks.iter().map(|(_, span)| span);
        let to_ms = spans().map(|span| span.to_ms).max().unwrap_or(0);
        let epoch = spans().next_back().map_or(Epoch(0), |span| span.epoch);

        // Query as of the file's end, so that the time after it is not a gap. Add 1 ms, because the
        // last sample may be in the last millisecond.
        let context = QueryContext {
            now_ms: to_ms + 1,
            epoch,
            owner: "the last one".to_owned(),
            ..QueryContext::default()
        };

        let chunks = footer
            .chunks
            .iter()
            .map(|(table, span)| ChunkInfo {
                span,
                from_ms: span.from_ms,
                to_ms: span.to_ms,
                node: "",
                cause: "",
                is_recorded: tables.contains(table),
                tag,
            })
            .collect();
        let part = TagPart {
            chunks,
            pieces: vec![piece],
            ..TagPart::default()
        };
        let result = build_result(vec![part], i64::MIN, i64::MAX, &context);
        let run = result.runs.into_iter().next();

        Self {
            rows: run.map(|run| run.rows).unwrap_or_default(),
            gaps: result.gaps,
        }
    }

    /// Returns five-minute rollups up to the last sample, and then that sample. Only the next file
    /// shows how long its value holds.
    pub(crate) fn fine_rollups(&self) -> Rows {
        let Some(last) = self.rows.len().checked_sub(1) else {
            return Rows::default();
        };

        let mut earlier = Rows::default();
        earlier.extend(&self.rows, 0..last);
        // Until the first sample, the last one of the previous file holds.
        let first_ms = self.rows.time_ms[0];
        let last_ms = self.rows.time_ms[last];

        let mut rollups = roll_up(&earlier, &self.gaps, first_ms, last_ms, FINE_ROLLUP_MS);
        rollups.extend(&self.rows, last..last + 1);
        rollups
    }
}

/// Returns whether the samples are dense enough for rollups to speed up the trend of a day.
pub(crate) fn is_worth_rolling_up(rows: &Rows) -> bool {
    let duration_ms = rows
        .time_ms
        .first()
        .zip(rows.time_ms.last())
        .map_or(0, |(first, last)| last - first);
    let intervals = duration_ms / FINE_ROLLUP_MS + 1;
    rows.text.is_empty()
        && i64::try_from(rows.len())
            .is_ok_and(|count| count >= intervals.saturating_mul(SAMPLES_MIN))
}
