//! Runs history queries over the chunks in memory and in files.

use crate::held_values::HeldTag;
use crate::recorder::Recorder;
use crate::rollup_overlap::import_overlaps_rollups;
use crate::sources::{SourceScan, SourceSet};
use labkeeper_history::files::Tier;
use labkeeper_history::gap::GapDetail;
use labkeeper_history::import::import_segment;
use labkeeper_history::query::{
    QueryContext, QueryResult, TagPart, build_result, build_setpoint_result,
};
use labkeeper_history::series::Series;
use labkeeper_history::stored_value::StoredValue;
use labkeeper_history::trend::{FINE_ROLLUP_MS, HOUR_MS};
use labkeeper_model::{BadReason, Quality};
use labkeeper_parquet::HistoryFile;
use std::cell::OnceCell;
use std::sync::Arc;

/// The query exceeds its row limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooManyRows;

/// The row limit and the resolution of a query.
#[derive(Clone, Copy, Debug)]
pub struct QueryOptions {
    /// Maximum number of rows.
    pub rows_max: usize,
    /// The interval to which the caller will downsample the result, in milliseconds. 0 means no
    /// downsampling.
    pub interval_ms: i64,
}

impl Recorder {
    /// Returns the history of a tag or its setpoint for `from <= time < to`, in UTC milliseconds.
    /// It blocks while it reads and copies the data, so do not call it on a thread that other tasks
    /// depend on.
    ///
    /// # Errors
    /// Returns [`TooManyRows`] if the result exceeds the row limit.
    pub fn query(
        &self,
        series: &Series,
        from_ms: i64,
        to_ms: i64,
        context: &QueryContext,
        options: QueryOptions,
    ) -> Result<QueryResult, TooManyRows> {
        self.query_many(
            std::slice::from_ref(series),
            from_ms,
            to_ms,
            context,
            options,
            |result| result,
        )
        .map(|mut results| results.remove(0))
    }

    /// Queries several series of one segment, and reads each source only once. It is fastest if the
    /// series are sorted by name. `reduce` converts each result before the next one is built.
    ///
    /// # Errors
    /// Returns [`TooManyRows`] if any one result exceeds the row limit.
    pub fn query_many<T>(
        &self,
        series: &[Series],
        from_ms: i64,
        to_ms: i64,
        context: &QueryContext,
        options: QueryOptions,
        mut reduce: impl FnMut(QueryResult) -> T,
    ) -> Result<Vec<T>, TooManyRows> {
        let Some(segment) = series.first().map(|series| series.tag.segment()) else {
            return Ok(vec![]);
        };

        let allow_rollups = options.interval_ms >= FINE_ROLLUP_MS;
        let preferred =
            self.find_imported_and_recorded(segment, from_ms, to_ms, options.interval_ms);
        // Hourly rollups and samples are in different files. The sample files are looked up only if
        // they are needed.
        let sample_sources = OnceCell::new();
        let has_samples = options.interval_ms < HOUR_MS;
        let exact_sources = || {
            if has_samples {
                &preferred
            } else {
                sample_sources
                    .get_or_init(|| self.find_imported_and_recorded(segment, from_ms, to_ms, 0))
            }
        };

        let mut exact_scans = None;
        let mut preferred_scans = preferred
            .each_ref()
            .map(|sources| sources.scan(allow_rollups));

        // Only the samples of the last day with rollups tell which values hold after it.
        let rollups_end_ms = preferred.iter().filter_map(SourceSet::rollups_end_ms).max();
        let last_day = rollups_end_ms
            .filter(|end_ms| !has_samples && *end_ms < to_ms.min(context.now_ms) - 1)
            .map(|end_ms| (end_ms, self.find_day_until(segment, end_ms)));
        let is_last_day_unreadable = last_day
            .iter()
            .any(|(_, sources)| sources.iter().any(SourceSet::lacks_file));
        let mut last_day_scans = last_day
            .as_ref()
            .map(|(end_ms, sources)| (*end_ms, sources.each_ref().map(|set| set.scan(false))));

        let mut results = Vec::with_capacity(series.len());
        for series in series {
            let name = series.name();
            let mut parts_by_kind = self.parts(
                &mut preferred_scans,
                &name,
                (from_ms, to_ms),
                options.rows_max,
            )?;
            if allow_rollups && import_overlaps_rollups(&parts_by_kind) {
                let exact_scans = exact_scans.get_or_insert_with(|| {
                    exact_sources()
                        .each_ref()
                        .map(|sources| sources.scan(false))
                });
                parts_by_kind =
                    self.parts(exact_scans, &name, (from_ms, to_ms), options.rows_max)?;
            }

            let parts = parts_by_kind.into_iter().flatten().collect();
            let mut result = if series.is_setpoint {
                build_setpoint_result
            } else {
                build_result
            }(parts, from_ms, to_ms, context);

            if let Some((end_ms, scans)) = &mut last_day_scans {
                result.continue_rollups(*end_ms + 1, |run| {
                    // The mean then omits that time, and must not look good.
                    if is_last_day_unreadable {
                        return Some(StoredValue::new(None, Quality::Bad(BadReason::NoValue)));
                    }

                    let tag = HeldTag {
                        name: &name,
                        unit: &run.unit,
                        kind: &run.kind,
                    };
                    self.last_sample(scans, &tag, *end_ms - 1..*end_ms + 1)
                });
            }

            // Data that this node recorded and then lost will come from some other node, so the gap
            // must not name this node as the source.
            for gap in &mut result.gaps {
                if let GapDetail::AtNode(node) = &gap.detail
                    && self.node_name.get() == Some(node)
                {
                    gap.detail = GapDetail::None;
                }
            }

            if result.runs.iter().map(|run| run.rows.len()).sum::<usize>() > options.rows_max {
                return Err(TooManyRows);
            }
            results.push(reduce(result));
        }

        Ok(results)
    }

    /// Like [`Self::query`], but without imported samples.
    pub(crate) fn query_measured(
        &self,
        series: &Series,
        range_ms: (i64, i64),
        context: &QueryContext,
        options: QueryOptions,
    ) -> Result<QueryResult, TooManyRows> {
        self.query_stored(series.tag.segment(), series, range_ms, context, options)
    }

    /// Like [`Self::query`], but only for the data under one storage name, which is a segment or
    /// its imports.
    pub(crate) fn query_stored(
        &self,
        storage_name: &str,
        series: &Series,
        (from_ms, to_ms): (i64, i64),
        context: &QueryContext,
        options: QueryOptions,
    ) -> Result<QueryResult, TooManyRows> {
        let sources =
            self.find_sources(storage_name, (from_ms, to_ms), options.interval_ms, &|_| {
                true
            });
        let mut scan = sources.scan(options.interval_ms >= FINE_ROLLUP_MS);
        let mut rows_left = options.rows_max;
        let parts = scan
            .parts(self, &series.name(), from_ms, to_ms, &mut rows_left)
            .ok_or(TooManyRows)?;

        let build = if series.is_setpoint {
            build_setpoint_result
        } else {
            build_result
        };
        Ok(build(parts, from_ms, to_ms, context))
    }

    /// Returns whether a segment may have imported samples in a time range.
    pub(crate) fn has_imports(
        &self,
        segment: &str,
        range_ms: (i64, i64),
        interval_ms: i64,
    ) -> bool {
        let sources = self.find_sources(&import_segment(segment), range_ms, interval_ms, &|_| true);
        !sources.is_empty()
    }

    /// Returns the imported and the recorded parts of "device/tag", unless they exceed `rows_left`.
    fn parts<'f>(
        &self,
        scans: &mut [SourceScan<'f>; 2],
        name: &str,
        (from_ms, to_ms): (i64, i64),
        mut rows_left: usize,
    ) -> Result<[Vec<TagPart<'f>>; 2], TooManyRows> {
        let [imported, recorded] = scans;
        let mut parts = |scan: &mut SourceScan<'f>| {
            scan.parts(self, name, from_ms, to_ms, &mut rows_left)
                .ok_or(TooManyRows)
        };
        Ok([parts(imported)?, parts(recorded)?])
    }

    /// Returns the cheapest sources of a segment's imported and recorded data.
    fn find_imported_and_recorded(
        &self,
        segment: &str,
        from_ms: i64,
        to_ms: i64,
        interval_ms: i64,
    ) -> [SourceSet; 2] {
        [import_segment(segment), segment.to_owned()].map(|storage_name| {
            self.find_sources(&storage_name, (from_ms, to_ms), interval_ms, &|_| true)
        })
    }

    /// Returns whether the retained history contains the series. Reads file footers until it finds
    /// the series.
    pub fn has_history(&self, series: &Series) -> bool {
        let segment = series.tag.segment();
        let name = series.name();
        let has_series = |file: Arc<HistoryFile>| file.footer().tags().any(|line| line.tag == name);

        let is_stored_under = |segment: &str| {
            let is_in_memory = self.head.read().chunks(segment).is_some_and(|chunks| {
                chunks
                    .values()
                    .any(|chunk| chunk.tag_header(&name).is_some())
            });
            let is_in_files = |tier| {
                let names = self
                    .store(tier)
                    .map(|store| store.files_for_days(segment, i64::MIN, i64::MAX))
                    .unwrap_or_default();
                names.into_iter().rev().any(|file| {
                    self.open(tier, &file)
                        .ok()
                        .flatten()
                        .is_some_and(has_series)
                })
            };
            is_in_memory || is_in_files(Tier::Samples) || is_in_files(Tier::Hours)
        };

        is_stored_under(segment) || is_stored_under(&import_segment(segment))
    }
}
