//! Builds Parquet exports of a time range, with a file for each day.

use crate::former_names::QueriedTag;
use crate::query::{QueryOptions, TooManyRows};
use crate::recorder::Recorder;
use crate::segment_query::SegmentQuery;
use labkeeper_history::files::{DAY_MS, Tier, day_of};
use labkeeper_history::gap::GapReason;
use labkeeper_history::import::import_segment;
use labkeeper_history::query::{QueryContext, QueryResult};
use labkeeper_parquet::ExportWriter;
use std::collections::BTreeSet;
use std::io;
use std::ops::Range;

/// The files end after the tag that brings them to this many rows, which is about 10 MB.
const ROWS_MAX: usize = 4_000_000;
/// Maximum rows of one tag in one file: a day at 100 Hz.
const TAG_ROWS_MAX: usize = 10_000_000;
/// Expired days are exported together up to this many rollups, which take about 50 MB of memory.
const ROLLUPS_MAX: usize = 500_000;
/// A file of rollups has this many days.
const DAYS_MAX: usize = 32;
const HOURS_PER_DAY: usize = 24;

/// The files of some days, for the first of the requested tags.
#[derive(Debug, Default)]
pub struct ExportedDays {
    /// Each day that has rows, with its file.
    pub files: Vec<(i64, Vec<u8>)>,
    /// The number of tags that the files cover.
    pub tag_count: usize,
    /// Whether another node has records of these days that this node lacks.
    pub lacks_records: bool,
}

/// The file of one day.
struct DayFile {
    period: Range<i64>,
    /// Earlier rows are left out.
    since_ms: i64,
    writer: ExportWriter,
}

impl Recorder {
    /// Returns the days from `first_day` on that one call of [`Self::export`] should cover. A file
    /// of rollups would be decoded again for each of its days, so expired days go together.
    pub fn days_to_export(&self, tags: &[QueriedTag], first_day: i64) -> Range<i64> {
        let count = (ROLLUPS_MAX / HOURS_PER_DAY / tags.len().max(1)).min(DAYS_MAX);
        let days = first_day..first_day + count as i64;

        let former_names = tags.iter().flat_map(|tag| &tag.former_names);
        let segments: BTreeSet<&str> = former_names
            .map(|former| &former.series)
            .chain(tags.first().map(|tag| &tag.series))
            .map(|series| series.tag.segment())
            .collect();

        let first_with_samples = segments
            .into_iter()
            .flat_map(|segment| [segment.to_owned(), import_segment(segment)])
            .filter_map(|storage_name| self.first_day_with_samples(&storage_name, &days))
            .min();
        first_day..first_with_samples.unwrap_or(days.end).max(first_day + 1)
    }

    fn first_day_with_samples(&self, storage_name: &str, days: &Range<i64>) -> Option<i64> {
        let files = self
            .store(Tier::Samples)
            .map(|store| store.files_of(storage_name, days.clone()));
        let in_files = files.into_iter().flatten().map(|(name, _)| name.day);

        let head = self.head.read();
        let chunks = head.chunks(storage_name).into_iter().flatten();
        let in_memory = chunks.map(|(_, chunk)| day_of(chunk.span.to_ms));

        in_files
            .chain(in_memory)
            .filter(|day| days.contains(day))
            .min()
    }

    /// Exports tags of one segment, which must be sorted by name. With `with_value_before`, the
    /// first file includes the last value before the range.
    ///
    /// # Errors
    /// Returns `FileTooLarge` if a tag has too many samples.
    pub fn export(
        &self,
        tags: &[QueriedTag],
        (from_ms, to_ms): (i64, i64),
        with_value_before: bool,
        context: &QueryContext,
    ) -> io::Result<ExportedDays> {
        let segment = tags
            .first()
            .map(|tag| tag.series.tag.segment())
            .unwrap_or_default();

        let mut files = vec![];
        for day in day_of(from_ms)..=day_of(to_ms - 1) {
            let period = from_ms.max(day * DAY_MS)..to_ms.min((day + 1) * DAY_MS);
            let has_value_before = with_value_before && files.is_empty();
            files.push(DayFile {
                since_ms: if has_value_before {
                    i64::MIN
                } else {
                    period.start
                },
                // An import treats the file's whole period as recorded, so that period must not
                // extend into the future.
                writer: ExportWriter::new(segment, period.start, period.end.min(context.now_ms))?,
                period,
            });
        }

        let options = QueryOptions {
            rows_max: TAG_ROWS_MAX,
            interval_ms: 0,
        };
        let query = SegmentQuery::new(self, segment, from_ms..to_ms, context, options);
        let mut reader = query.reader();

        let mut exported = ExportedDays::default();
        for tag in tags {
            let series = &tag.series;
            let too_many_rows = |TooManyRows| {
                io::Error::new(
                    io::ErrorKind::FileTooLarge,
                    format!("{series} has more than {TAG_ROWS_MAX} samples a day"),
                )
            };
            let result = reader.read_tag(tag).map_err(too_many_rows)?;

            exported.lacks_records |= result
                .gaps
                .iter()
                .any(|gap| gap.reason == GapReason::NotHere);
            add_tag(&mut files, &series.name(), result)?;

            exported.tag_count += 1;
            if files.iter().map(|file| file.writer.rows()).sum::<usize>() >= ROWS_MAX {
                break;
            }
        }

        for file in files.into_iter().filter(|file| file.writer.rows() > 0) {
            let day = day_of(file.period.start);
            exported.files.push((day, file.writer.finish()?));
        }
        Ok(exported)
    }
}

fn add_tag(files: &mut [DayFile], name: &str, result: QueryResult) -> io::Result<()> {
    // One day can have millions of samples, which must not be copied.
    if let [only] = files {
        return only.writer.add(name, result, only.since_ms);
    }

    for file in files {
        file.writer
            .add(name, result.part(&file.period), file.since_ms)?;
    }
    Ok(())
}
