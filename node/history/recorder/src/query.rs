//! Runs history queries over the chunks in memory and in files.

use crate::recorder::Recorder;
use crate::segment_query::{Layers, SegmentQuery};
use labkeeper_history::files::Tier;
use labkeeper_history::import::import_segment;
use labkeeper_history::query::{QueryContext, QueryResult};
use labkeeper_history::series::Series;
use labkeeper_parquet::HistoryFile;
use std::ops::Range;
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

impl QueryOptions {
    pub(crate) const fn without_downsampling(self) -> Self {
        Self {
            interval_ms: 0,
            ..self
        }
    }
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
        self.query_layers(Layers::Both, series, from_ms..to_ms, context, options)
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

        let query = SegmentQuery::new(self, segment, from_ms..to_ms, context, options);
        let mut reader = query.reader();
        series
            .iter()
            .map(|series| reader.read(series).map(&mut reduce))
            .collect()
    }

    /// Like [`Self::query`], but only for some kinds of samples.
    pub(crate) fn query_layers(
        &self,
        layers: Layers,
        series: &Series,
        period: Range<i64>,
        context: &QueryContext,
        options: QueryOptions,
    ) -> Result<QueryResult, TooManyRows> {
        let query = SegmentQuery::new(self, series.tag.segment(), period, context, options);
        query.only(layers).reader().read(series)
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
