//! Queries a tag together with the history under its former names.

use crate::query::{QueryOptions, TooManyRows};
use crate::recorder::Recorder;
use crate::segment_query::{Layers, SegmentQuery, SeriesReader};
use labkeeper_history::files::DAY_MS;
use labkeeper_history::gap::GapReason;
use labkeeper_history::import::import_segment;
use labkeeper_history::query::{QueryContext, QueryResult};
use labkeeper_history::series::Series;
use std::ops::Range;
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

/// A name under which a tag has history, with the state of that name's segment.
type Name<'t> = (&'t Series, &'t QueryContext);

/// The history under all names of a tag.
struct Joined {
    result: QueryResult,
    /// Set if an import under one name meets the history under a former one. The result is then
    /// exact only if it was joined from all samples since this time.
    mixed_since_ms: Option<i64>,
}

impl SeriesReader<'_> {
    /// Returns the history of a tag, under its present name and its former ones.
    pub(crate) fn read_tag(&mut self, tag: &QueriedTag) -> Result<QueryResult, TooManyRows> {
        let query = self.query;
        let joined = query.join_names(tag, self.read(&tag.series)?)?;
        let held_since_ms = query.held_since_ms(tag)?;
        let Some(since_ms) = joined.mixed_since_ms.into_iter().chain(held_since_ms).min() else {
            return Ok(joined.result);
        };

        // The rollups of one name do not know the imports under another.
        let samples = SegmentQuery::new(
            query.recorder,
            tag.series.tag.segment(),
            since_ms..query.period.end,
            query.context,
            query.options.without_downsampling(),
        );
        let own = samples.reader().read(&tag.series)?;
        Ok(samples.join_names(tag, own)?.result.part(&query.period))
    }
}

impl SegmentQuery<'_> {
    /// Prepends the history under each former name to `result`, which is that of the present name.
    fn join_names(&self, tag: &QueriedTag, mut result: QueryResult) -> Result<Joined, TooManyRows> {
        let from_ms = self.period.start;
        let mut later_names: Vec<Name<'_>> = vec![];
        let mut next: Name<'_> = (&tag.series, self.context);
        let mut next_start_ms = result.first_sample_ms();
        let mut at_ms = self.period.end;
        let mut mixed_since_ms = None;

        for former in &tag.former_names {
            at_ms = self.end_of_former(former, next, next_start_ms, at_ms)?;
            if at_ms <= from_ms {
                break;
            }

            let name = (&former.series, &*former.context);
            let rows: usize = result.runs.iter().map(|run| run.rows.len()).sum();
            let remaining = QueryOptions {
                rows_max: self.options.rows_max.saturating_sub(rows),
                ..self.options
            };
            let mut earlier = self.read_name(self.layers, name, from_ms..at_ms, remaining)?;

            later_names.push(next);
            for later in &later_names {
                let since_ms = self.mixed_since_ms(*later, name, &earlier, at_ms)?;
                mixed_since_ms = mixed_since_ms.into_iter().chain(since_ms).min();
            }

            next_start_ms = earlier.first_sample_ms();
            let mut joint_ms = at_ms;
            if mixed_since_ms.is_some() {
                // The next name's imports may have replaced its first readings. Whether they may do
                // so depends on the former name's readings, so both are judged together.
                joint_ms = result.first_row_from(at_ms).unwrap_or(self.period.end);
                let replaced =
                    self.read_name(Layers::Recorded, next, at_ms..joint_ms, remaining)?;
                earlier.continue_with(replaced, [from_ms, at_ms, joint_ms]);

                let imported = self.read_name(Layers::Imported, name, from_ms..at_ms, remaining)?;
                earlier.drop_bad_readings([&imported, &result], from_ms..joint_ms);
            }
            next = name;

            let times_ms = [from_ms, joint_ms, self.period.end];
            result = result.prepend_former(earlier, former.factor, times_ms, &tag.unit, &tag.kind);
        }

        Ok(Joined {
            result,
            mixed_since_ms,
        })
    }

    /// Returns the time from which all names are needed, if an import reaches from the time of a
    /// former name to the start of the period. The former name's readings may have ended its value.
    fn held_since_ms(&self, tag: &QueriedTag) -> Result<Option<i64>, TooManyRows> {
        let from_ms = self.period.start;
        let exact = self.options.without_downsampling();
        let first_ms = |layers: Layers, name: Name<'_>, period: Range<i64>| {
            let result = self.read_name(layers, name, period, exact)?;
            Ok(result.first_sample_ms())
        };

        let mut names: Vec<Name<'_>> = vec![(&tag.series, self.context)];
        for former in &tag.former_names {
            names.push((&former.series, &former.context));
        }

        let mut needed_ms = vec![];
        for (index, &later) in names[..names.len() - 1].iter().enumerate() {
            if !self.may_have_imports(later, from_ms + 1) {
                continue;
            }
            let Some(held_ms) = first_ms(Layers::Imported, later, from_ms..from_ms + 1)? else {
                continue;
            };
            let is_after_rename =
                first_ms(Layers::Recorded, later, held_ms..held_ms + 1)?.is_some();
            if held_ms >= from_ms || is_after_rename {
                continue;
            }

            for &former in &names[index + 1..] {
                let reading_ms = first_ms(Layers::Both, former, held_ms..from_ms)?;
                needed_ms.extend(reading_ms.map(|reading_ms| reading_ms.min(held_ms)));
            }
        }
        Ok(needed_ms.into_iter().min())
    }

    fn read_name(
        &self,
        layers: Layers,
        (series, context): Name<'_>,
        period: Range<i64>,
        options: QueryOptions,
    ) -> Result<QueryResult, TooManyRows> {
        self.recorder
            .query_layers(layers, series, period, context, options)
    }

    /// Returns whether this query may find imports under a name, from its start until `to_ms`.
    fn may_have_imports(&self, (series, _): Name<'_>, to_ms: i64) -> bool {
        let time = (self.period.start, to_ms);
        self.layers != Layers::Recorded
            && self
                .recorder
                .has_imports(series.tag.segment(), time, self.options.interval_ms)
    }

    /// Returns when a former name ends, at `to_ms` at the latest. `next_start_ms` is the time of the
    /// first sample under the next name.
    ///
    /// A former name ends at the first measured sample of the next name. A reused name also ends at
    /// an imported one, unless this site has recorded it before the rename. A restored history
    /// consists of imports, and must not mix two tags.
    fn end_of_former(
        &self,
        former: &PreviousName,
        next: Name<'_>,
        next_start_ms: Option<i64>,
        to_ms: i64,
    ) -> Result<i64, TooManyRows> {
        let Self {
            recorder, options, ..
        } = *self;
        let from_ms = self.period.start;
        let start_ms = next_start_ms.map_or(to_ms, |start_ms| start_ms.min(to_ms));

        let has_imports = self.may_have_imports(next, to_ms);
        let recorded_ms = if former.is_reused && (has_imports || start_ms > from_ms) {
            recorder.first_recorded_ms(next.0)
        } else {
            None
        };
        if recorded_ms.is_some_and(|recorded_ms| recorded_ms <= from_ms) {
            // The whole range is after the rename, so the former name's samples are those of the
            // other tag.
            return Ok(from_ms);
        }
        if !has_imports {
            return Ok(start_ms);
        }

        let measured = self.read_name(Layers::Recorded, next, from_ms..to_ms, options)?;
        let measured_ms = measured.first_sample_ms().unwrap_or(to_ms);
        let is_rename_known = || {
            recorded_ms.is_some_and(|recorded_ms| {
                recorder.has_recorded_rename(&former.series, next.0, recorded_ms)
            })
        };

        let times_ms = [from_ms, start_ms, measured_ms];
        let lasts_until_measured = !former.is_reused
            || is_rename_known()
            || recorder.was_measured_before_rename(former, &measured, times_ms, options)?;
        Ok(if lasts_until_measured {
            measured_ms
        } else {
            start_ms
        })
    }

    /// Returns whether imports under a `later` name meet `earlier`, which is the history under the
    /// `former` name until `at_ms`. If so, returns the time from which both are needed.
    fn mixed_since_ms(
        &self,
        later: Name<'_>,
        former: Name<'_>,
        earlier: &QueryResult,
        at_ms: i64,
    ) -> Result<Option<i64>, TooManyRows> {
        if !self.may_have_imports(later, at_ms) {
            return Ok(None);
        }
        let from_ms = self.period.start;
        let exact = self.options.without_downsampling();

        // An import may have corrected the sample that holds at the start, which a rollup hides.
        let at_start = self.read_name(Layers::Both, former, from_ms..from_ms + 1, exact)?;
        let start_ms = at_start
            .first_sample_ms()
            .unwrap_or_else(|| earlier.first_covered_ms(from_ms));
        if start_ms >= at_ms {
            return Ok(None);
        }

        // Whether a bad reading counts depends on all samples since the last imported one.
        let own = self.read_name(Layers::Imported, former, start_ms..start_ms + 1, exact)?;
        let own_ms = match own.first_sample_ms() {
            Some(sample_ms) => sample_ms.min(start_ms),
            // The import covers the start, but its last sample has expired.
            None if !own.is_gap(start_ms..start_ms + 1) => start_ms - DAY_MS,
            None => start_ms,
        };

        let imported = self.read_name(Layers::Imported, later, own_ms..at_ms, exact)?;
        let first_ms = imported.first_sample_ms();
        Ok(first_ms.map(|first_ms| first_ms.min(own_ms).min(from_ms)))
    }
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

        queried
            .iter()
            .map(|tag| reader.read_tag(tag).map(|result| reduce(tag, result)))
            .collect()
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
        from_ms < rename_ms
            && match self.query_layers(
                Layers::Imported,
                &former.series,
                from_ms..rename_ms,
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
            .query_layers(
                Layers::Recorded,
                series,
                from_ms..measured_ms,
                context,
                options,
            )?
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
