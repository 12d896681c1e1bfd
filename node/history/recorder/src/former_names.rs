//! Queries a tag together with the history under its former names.

use crate::query::{QueryOptions, TooManyRows};
use crate::recorder::Recorder;
use crate::segment_query::SegmentQuery;
use labkeeper_history::files::DAY_MS;
use labkeeper_history::gap::GapReason;
use labkeeper_history::import::import_segment;
use labkeeper_history::query::{QueryContext, QueryResult};
use labkeeper_history::series::Series;
use labkeeper_history::trend::FINE_ROLLUP_MS;
use std::sync::Arc;

/// The most by which two tags' first samples differ if their recording starts together. It covers a
/// takeover and a slow first poll.
const START_SKEW_MS_MAX: i64 = 60_000;

/// A series in a query, with its current configuration and its former names.
#[derive(Clone, Debug)]
pub struct QueriedTag {
    pub series: Series,
    /// The configured unit.
    pub unit: String,
    /// The configured value type, such as "f32".
    pub kind: String,
    /// The former names, newest first.
    pub former_names: Vec<PreviousName>,
}

/// A former name of a tag.
#[derive(Clone, Debug)]
pub struct PreviousName {
    pub series: Series,
    /// The factor that converts its values to the current unit.
    pub factor: Option<f64>,
    /// Whether another tag has this name now.
    pub is_reused: bool,
    /// The current state of the former name's segment.
    pub context: Arc<QueryContext>,
}

impl Recorder {
    /// Queries several tags of one segment, with the history under their former names. It is fastest
    /// if they are sorted by name. `reduce` converts each result before the next one is built.
    ///
    /// # Errors
    /// Returns [`TooManyRows`] if any one result exceeds the row limit.
    pub fn query_with_former_names<T>(
        &self,
        queried: &[QueriedTag],
        (from_ms, to_ms): (i64, i64),
        context: &QueryContext,
        options: QueryOptions,
        mut reduce: impl FnMut(&QueriedTag, QueryResult) -> T,
    ) -> Result<Vec<T>, TooManyRows> {
        let Some(first) = queried.first() else {
            return Ok(vec![]);
        };

        let segment = first.series.tag.segment();
        let query = SegmentQuery::new(self, segment, from_ms..to_ms, context, options);
        let mut reader = query.reader();

        let mut results = Vec::with_capacity(queried.len());
        for tag in queried {
            let own = reader.read(&tag.series)?;
            let result = self.prepend_former_names(tag, own, (from_ms, to_ms), context, options)?;
            results.push(reduce(tag, result));
        }
        Ok(results)
    }

    /// A former name ends at the first measured sample of the next name. A reused name also ends at
    /// an imported one, unless this site has recorded it before the rename. A restored history
    /// consists of imports, and must not mix two tags.
    pub(crate) fn prepend_former_names(
        &self,
        queried: &QueriedTag,
        mut result: QueryResult,
        (from_ms, to_ms): (i64, i64),
        current_context: &QueryContext,
        options: QueryOptions,
    ) -> Result<QueryResult, TooManyRows> {
        let mut next_name = &queried.series;
        let mut next_context = current_context;
        let mut at_ms = to_ms;
        let mut next_start_ms = result.first_sample_ms();

        for previous in &queried.former_names {
            let PreviousName {
                series,
                factor,
                is_reused,
                context,
            } = previous;
            let has_imports = self.has_imports(
                next_name.tag.segment(),
                (from_ms, at_ms),
                options.interval_ms,
            );
            let may_prepend =
                has_imports || next_start_ms.is_none_or(|start_ms| start_ms > from_ms);
            let recorded_ms = if *is_reused && may_prepend {
                self.first_recorded_ms(next_name)
            } else {
                None
            };
            if recorded_ms.is_some_and(|recorded_ms| recorded_ms <= from_ms) {
                // The whole range is after the rename, so the former name's samples are those of
                // the other tag.
                break;
            }

            if has_imports {
                let measured =
                    self.query_measured(next_name, (from_ms, at_ms), next_context, options)?;
                let times_ms = [
                    from_ms,
                    next_start_ms.unwrap_or(at_ms),
                    measured.first_sample_ms().unwrap_or(at_ms),
                ];
                let is_rename_known = || {
                    recorded_ms.is_some_and(|recorded_ms| {
                        self.has_recorded_rename(series, next_name, recorded_ms)
                    })
                };
                if !is_reused
                    || is_rename_known()
                    || self.was_measured_before_rename(previous, &measured, times_ms, options)?
                {
                    next_start_ms = measured.first_sample_ms();
                }
            }

            at_ms = next_start_ms.unwrap_or(at_ms).min(at_ms);
            if at_ms <= from_ms {
                break;
            }

            let rows = result.runs.iter().map(|run| run.rows.len()).sum::<usize>();
            let remaining = QueryOptions {
                rows_max: options.rows_max.saturating_sub(rows),
                ..options
            };
            let former = self.query(series, from_ms, at_ms, context, remaining)?;

            // Rollups would still include the samples that an import corrects.
            if options.interval_ms >= FINE_ROLLUP_MS
                && result.first_sample_ms() < Some(at_ms)
                && result.overlaps(&former)
            {
                let exact = QueryOptions {
                    interval_ms: 0,
                    ..options
                };
                let samples =
                    self.query(&queried.series, from_ms, to_ms, current_context, exact)?;
                return self.prepend_former_names(
                    queried,
                    samples,
                    (from_ms, to_ms),
                    current_context,
                    exact,
                );
            }

            next_name = series;
            next_context = &**context;
            next_start_ms = former.first_sample_ms();
            result = result.prepend_former(
                former,
                *factor,
                [from_ms, at_ms, to_ms],
                &queried.unit,
                &queried.kind,
            );
        }

        Ok(result)
    }

    /// Returns when this site began to record a tag. Its setpoint follows its reading.
    fn first_recorded_ms(&self, series: &Series) -> Option<i64> {
        let reading = Series {
            tag: series.tag.clone(),
            is_setpoint: false,
        };
        self.first_chunk_ms(series.tag.segment(), Some(&reading.name()))
    }

    /// Returns whether this site has recorded the former name, and the segment of the next name,
    /// before the next name began at `next_ms`.
    fn has_recorded_rename(&self, former: &Series, next: &Series, next_ms: i64) -> bool {
        let is_earlier =
            |first_ms: Option<i64>| first_ms.is_some_and(|first_ms| first_ms < next_ms);
        is_earlier(self.first_recorded_ms(former))
            && is_earlier(self.first_chunk_ms(next.tag.segment(), None))
    }

    /// Returns whether an import that starts at `from_ms` would remove imported samples of a reused
    /// name from a tag's history. That happens if only the tag's first sample shows the time of the
    /// rename.
    pub(crate) fn would_hide_imports(
        &self,
        queried: &QueriedTag,
        from_ms: i64,
        context: &QueryContext,
        options: QueryOptions,
    ) -> bool {
        let Some(former) = queried
            .former_names
            .first()
            .filter(|former| former.is_reused)
        else {
            return false;
        };

        let series = &queried.series;
        let recorded_ms = self.first_recorded_ms(&queried.series);
        if recorded_ms.is_some_and(|recorded_ms| {
            self.has_recorded_rename(&former.series, series, recorded_ms)
        }) {
            return false;
        }

        let mut rename_ms = recorded_ms.unwrap_or(context.now_ms);
        if let Some(chunk_ms) =
            self.first_chunk_ms(&import_segment(series.tag.segment()), Some(&series.name()))
        {
            // A chunk covers at most a day, and can start before the tag's first sample.
            rename_ms = rename_ms.min(chunk_ms + DAY_MS);
            if from_ms < rename_ms && chunk_ms < rename_ms {
                let first = self.query(series, chunk_ms, rename_ms, context, options);
                rename_ms = first.map_or(chunk_ms, |first| {
                    first.first_sample_ms().unwrap_or(rename_ms)
                });
            }
        }

        let is_hidden = |time_ms: &i64| from_ms < *time_ms && *time_ms < rename_ms;
        let imports = import_segment(former.series.tag.segment());
        from_ms < rename_ms
            && match self.query_stored(
                &imports,
                &former.series,
                (from_ms, rename_ms),
                &former.context,
                options,
            ) {
                Ok(result) => result
                    .runs
                    .iter()
                    .any(|run| run.rows.time_ms.iter().any(is_hidden)),
                Err(TooManyRows) => true,
            }
    }

    /// Returns whether a former name was measured while the next name did not exist. `next` holds
    /// the measurements of the next name. They start at `measured_ms`, and its imports start at
    /// `imported_ms`.
    fn was_measured_before_rename(
        &self,
        PreviousName {
            series, context, ..
        }: &PreviousName,
        next: &QueryResult,
        [from_ms, imported_ms, measured_ms]: [i64; 3],
        options: QueryOptions,
    ) -> Result<bool, TooManyRows> {
        if measured_ms <= imported_ms.max(from_ms) {
            return Ok(false);
        }

        let Some(first_ms) = self
            .query_measured(series, (from_ms, measured_ms), context, options)?
            .first_sample_ms()
        else {
            return Ok(false);
        };

        let imported_ms = imported_ms.max(from_ms);
        if first_ms <= imported_ms
            || next.gaps.iter().any(|gap| {
                gap.reason == GapReason::NotRecorded
                    && first_ms < gap.to_ms
                    && gap.from_ms < measured_ms
            })
        {
            return Ok(true);
        }

        // The next name's segment is newer, or has only started later. Restored samples of the
        // former name could be those of the other tag.
        Ok(first_ms + START_SKEW_MS_MAX < measured_ms
            && self
                .query(series, imported_ms, first_ms, context, options)?
                .runs
                .is_empty())
    }
}
