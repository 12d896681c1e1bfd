//! Builds Parquet exports of a time range.

use crate::former_names::QueriedTag;
use crate::query::{QueryOptions, TooManyRows};
use crate::recorder::Recorder;
use crate::segment_query::SegmentQuery;
use labkeeper_history::gap::GapReason;
use labkeeper_history::query::QueryContext;
use labkeeper_parquet::ExportWriter;
use std::io;

/// A file ends after the tag that brings it to this many rows, which is about 10 MB.
const ROWS_MAX: usize = 4_000_000;
/// Maximum rows of one tag in one file: a day at 100 Hz.
const TAG_ROWS_MAX: usize = 10_000_000;

impl Recorder {
    /// Exports tags of one segment, which must be sorted by name. Returns the file, or `None` if it
    /// would have no rows, the number of tags that it covers, and whether this node lacks records
    /// of the range.
    /// With `with_value_before`, it includes the last value before the range.
    ///
    /// # Errors
    /// Returns `FileTooLarge` if a tag has too many samples.
    pub fn export(
        &self,
        tags: &[QueriedTag],
        (from_ms, to_ms): (i64, i64),
        with_value_before: bool,
        context: &QueryContext,
    ) -> io::Result<(Option<Vec<u8>>, usize, bool)> {
        let segment = tags
            .first()
            .map(|tag| tag.series.tag.segment())
            .unwrap_or_default();

        // An import treats the file's whole period as recorded, so that period must not extend into
        // the future.
        let mut file = ExportWriter::new(segment, from_ms, to_ms.min(context.now_ms))?;
        let options = QueryOptions {
            rows_max: TAG_ROWS_MAX,
            interval_ms: 0,
        };
        let query = SegmentQuery::new(self, segment, from_ms..to_ms, context, options);
        let mut reader = query.reader();
        let since_ms = if with_value_before { i64::MIN } else { from_ms };

        let mut tag_count = 0;
        let mut lacks_records = false;
        for tag in tags {
            let series = &tag.series;
            let too_many_rows = |TooManyRows| {
                io::Error::new(
                    io::ErrorKind::FileTooLarge,
                    format!("{series} has more than {TAG_ROWS_MAX} samples a day"),
                )
            };
            let own = reader.read(series).map_err(too_many_rows)?;
            let result = self
                .prepend_former_names(tag, own, (from_ms, to_ms), context, options)
                .map_err(too_many_rows)?;

            lacks_records |= result
                .gaps
                .iter()
                .any(|gap| gap.reason == GapReason::NotHere);
            file.add(&series.name(), result, since_ms)?;

            tag_count += 1;
            if file.rows() >= ROWS_MAX {
                break;
            }
        }

        let is_empty = file.rows() == 0;
        Ok((
            if is_empty { None } else { Some(file.finish()?) },
            tag_count,
            lacks_records,
        ))
    }
}
