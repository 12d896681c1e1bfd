//! Aggregates samples into files of hourly rollups, and into the five-minute rollups that a large
//! sample file embeds.

use crate::invalid_data;
use crate::read::{Cursor, HistoryFile};
use crate::write::FileWriter;
use labkeeper_history::footer::FileFooter;
use labkeeper_history::query::{ChunkInfo, QueryContext, TagPart, TagPiece, build_result};
use labkeeper_history::record::TagHeader;
use labkeeper_history::rows::Rows;
use labkeeper_history::trend::{FINE_ROLLUP_MS, HOUR_MS, roll_up};
use labkeeper_model::Epoch;
use std::borrow::Cow;
use std::io;

/// Minimum number of samples per interval for rollups to be worth their space. Fewer samples are
/// just as fast to read and carry more detail.
const SAMPLES_MIN: i64 = 10;

/// Builds the file of hourly rollups for a file of samples. The result has the same chunks and
/// gaps.
///
/// # Errors
/// Returns an I/O error, or `InvalidData` if the file is corrupt.
pub fn build_hourly_rollups(segment: &str, file: &HistoryFile) -> io::Result<Vec<u8>> {
    // Reading does not verify the files of earlier versions, and a wrong rollup would stay for years.
    file.verify()?;

    let footer = file.footer();
    let mut writer = FileWriter::new(segment, true).map_err(invalid_data)?;
    let mut cursor = Cursor::new(file);

    for tag in footer.tags() {
        let rows = cursor.rows(tag.rows.clone(), i64::MIN, i64::MAX)?;
        let tables = tag.tables().collect::<Vec<_>>();
        let piece = TagPiece {
            unit: Cow::Borrowed(&tag.unit),
            kind: tag.kind.into(),
            rows: Cow::Owned(rows),
        };
        writer
            .add(
                tag.tag,
                (&tag.unit, tag.kind, 0),
                &tables,
                roll_up_tag(footer, tag.tag, &tables, piece, HOUR_MS),
            )
            .map_err(invalid_data)?;
    }

    writer.finish(footer.derived()).map_err(invalid_data)
}

/// Encodes imported hourly rollups as a file. `footer` has one table and one chunk.
pub fn write_hourly_rollups(
    segment: &str,
    footer: FileFooter,
    mut tags: Vec<(TagHeader, Rows)>,
) -> io::Result<Vec<u8>> {
    let mut writer = FileWriter::new(segment, true).map_err(invalid_data)?;
    tags.sort_by(|(a, _), (b, _)| a.tag.cmp(&b.tag));

    for (tag, mut rows) in tags {
        rows.sort_and_dedup();
        writer
            .add(&tag.tag, (&tag.unit, &tag.kind, 0), &[0], rows)
            .map_err(invalid_data)?;
    }

    writer.finish(footer).map_err(invalid_data)
}

/// Aggregates the rows of one tag into intervals of `interval_ms`. `tables` lists the tables under
/// which the tag was recorded.
pub(crate) fn roll_up_tag(
    footer: &FileFooter,
    tag: &str,
    tables: &[usize],
    piece: TagPiece<'_>,
    interval_ms: i64,
) -> Rows {
    let from_ms = footer
        .chunks
        .iter()
        .map(|(_, span)| span.from_ms)
        .min()
        .unwrap_or(0);
    let to_ms = footer
        .chunks
        .iter()
        .map(|(_, span)| span.to_ms)
        .max()
        .unwrap_or(0);
    let epoch = footer
        .chunks
        .last()
        .map_or(Epoch(0), |(_, span)| span.epoch);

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
            node: "",
            cause: "",
            is_recorded: tables.contains(table),
            tag,
        })
        .collect();
    let result = build_result(
        vec![TagPart {
            chunks,
            pieces: vec![piece],
        }],
        i64::MIN,
        i64::MAX,
        &context,
    );

    // A file with a single sample ends when it starts.
    let to_ms = to_ms.max(from_ms + 1);
    result
        .runs
        .first()
        .map(|run| roll_up(&run.rows, &result.gaps, from_ms, to_ms, interval_ms))
        .unwrap_or_default()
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
