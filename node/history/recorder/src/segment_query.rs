//! Reads many series of one segment over one period, and reads each source only once.

use crate::held_values::HeldTag;
use crate::query::{QueryOptions, TooManyRows};
use crate::recorder::Recorder;
use crate::rollup_overlap::import_overlaps_rollups;
use crate::sources::{SourceScan, SourceSet};
use labkeeper_history::gap::GapDetail;
use labkeeper_history::import::import_segment;
use labkeeper_history::query::{
    QueryContext, QueryResult, TagPart, build_result, build_setpoint_result, recorded_since_ms,
};
use labkeeper_history::series::Series;
use labkeeper_history::stored_value::StoredValue;
use labkeeper_history::trend::{FINE_ROLLUP_MS, HOUR_MS};
use labkeeper_model::{BadReason, Quality};
use std::cell::OnceCell;
use std::ops::Range;

/// The imported and the recorded sources of a period.
type Sources = [SourceSet; 2];
type Scans<'q> = [SourceScan<'q>; 2];
/// The imported and the recorded parts of a tag.
type Parts<'q> = [Vec<TagPart<'q>>; 2];

/// The parts of a query's period for which it may need samples instead of rollups.
#[derive(Clone, Copy)]
enum Part {
    Whole,
    FirstHour,
    LastHour,
}

/// A query of one segment, with its sources.
pub(crate) struct SegmentQuery<'r> {
    recorder: &'r Recorder,
    segment: &'r str,
    period: Range<i64>,
    context: &'r QueryContext,
    options: QueryOptions,
    /// The sources that are cheapest at the query's resolution.
    preferred: Sources,
    /// The samples of each [`Part`]. They are looked up only if they are needed.
    samples: [OnceCell<Sources>; 3],
    /// The end of the hourly rollups, and the samples of their last day. Only those tell which
    /// values hold after it.
    last_day: Option<(i64, Sources)>,
}

/// Reads the series of a [`SegmentQuery`]. It is fastest if they are sorted by name.
pub(crate) struct SeriesReader<'q> {
    query: &'q SegmentQuery<'q>,
    preferred: Scans<'q>,
    samples: [Option<Scans<'q>>; 3],
    last_day: Option<Scans<'q>>,
}

fn find_sources(
    recorder: &Recorder,
    segment: &str,
    period: &Range<i64>,
    interval_ms: i64,
) -> Sources {
    [import_segment(segment), segment.to_owned()].map(|storage_name| {
        recorder.find_sources(
            &storage_name,
            (period.start, period.end),
            interval_ms,
            &|_| true,
        )
    })
}

fn scan(sources: &Sources, allow_rollups: bool) -> Scans<'_> {
    sources.each_ref().map(|set| set.scan(allow_rollups))
}

fn hour_around(time_ms: i64) -> Range<i64> {
    let start_ms = time_ms.div_euclid(HOUR_MS) * HOUR_MS;
    start_ms..start_ms + HOUR_MS
}

impl<'r> SegmentQuery<'r> {
    pub(crate) fn new(
        recorder: &'r Recorder,
        segment: &'r str,
        period: Range<i64>,
        context: &'r QueryContext,
        options: QueryOptions,
    ) -> Self {
        let preferred = find_sources(recorder, segment, &period, options.interval_ms);

        let last_ms = period.end.min(context.now_ms) - 1;
        let rollups_end_ms = preferred.iter().filter_map(SourceSet::rollups_end_ms).max();
        let last_day = rollups_end_ms
            .filter(|end_ms| options.interval_ms >= HOUR_MS && *end_ms < last_ms)
            .map(|end_ms| (end_ms, recorder.find_day_until(segment, end_ms)));

        Self {
            recorder,
            segment,
            period,
            context,
            options,
            preferred,
            samples: Default::default(),
            last_day,
        }
    }

    pub(crate) fn reader(&self) -> SeriesReader<'_> {
        SeriesReader {
            query: self,
            preferred: scan(&self.preferred, self.allows_rollups()),
            samples: Default::default(),
            last_day: self
                .last_day
                .as_ref()
                .map(|(_, sources)| scan(sources, false)),
        }
    }

    const fn allows_rollups(&self) -> bool {
        self.options.interval_ms >= FINE_ROLLUP_MS
    }

    /// Returns the end of the period, or the present if that is earlier.
    fn end_ms(&self) -> i64 {
        self.period.end.min(self.context.now_ms)
    }

    fn samples_of(&self, part: Part) -> &Sources {
        // Below an hour, the preferred files have both rollups and samples.
        if self.options.interval_ms < HOUR_MS {
            return &self.preferred;
        }

        let period = match part {
            Part::Whole => self.period.clone(),
            Part::FirstHour => hour_around(self.period.start),
            Part::LastHour => hour_around(self.end_ms()),
        };
        self.samples[part as usize]
            .get_or_init(|| find_sources(self.recorder, self.segment, &period, 0))
    }

    /// Returns the parts of "device/tag", unless they exceed the row limit.
    fn parts<'q>(
        &self,
        [imported, recorded]: &mut Scans<'q>,
        name: &str,
        period: &Range<i64>,
    ) -> Result<Parts<'q>, TooManyRows> {
        let mut rows_left = self.options.rows_max;
        let mut read = |scan: &mut SourceScan<'q>, from_ms: i64| {
            scan.parts(self.recorder, name, from_ms, period.end, &mut rows_left)
                .ok_or(TooManyRows)
        };

        let imported = read(imported, period.start)?;
        let recorded = read(recorded, recorded_since_ms(&imported, period.start))?;
        Ok([imported, recorded])
    }

    fn resolve(&self, series: &Series, parts: Parts<'_>, period: &Range<i64>) -> QueryResult {
        let build = if series.is_setpoint {
            build_setpoint_result
        } else {
            build_result
        };

        let parts = parts.into_iter().flatten().collect();
        build(parts, period.start, period.end, self.context)
    }
}

impl<'q> SeriesReader<'q> {
    /// Returns the history of a series under its present name.
    pub(crate) fn read(&mut self, series: &Series) -> Result<QueryResult, TooManyRows> {
        let query = self.query;
        let name = series.name();
        let mut parts = query.parts(&mut self.preferred, &name, &query.period)?;
        if query.allows_rollups() && import_overlaps_rollups(&parts) {
            parts = query.parts(self.samples(Part::Whole), &name, &query.period)?;
        }

        let mut result = query.resolve(series, parts, &query.period);
        self.continue_rollups(&name, &mut result);
        if query.allows_rollups() {
            self.replace_edges(series, &mut result)?;
        }

        // Data that this node recorded and then lost will come from some other node, so the gap
        // must not name this node as the source.
        for gap in &mut result.gaps {
            if let GapDetail::AtNode(node) = &gap.detail
                && query.recorder.node_name.get() == Some(node)
            {
                gap.detail = GapDetail::None;
            }
        }

        let rows: usize = result.runs.iter().map(|run| run.rows.len()).sum();
        if rows > query.options.rows_max {
            return Err(TooManyRows);
        }
        Ok(result)
    }

    fn samples(&mut self, part: Part) -> &mut Scans<'q> {
        self.samples[part as usize].get_or_insert_with(|| scan(self.query.samples_of(part), false))
    }

    /// Adds the value that holds from the last hourly rollup into the samples after it.
    fn continue_rollups(&mut self, name: &str, result: &mut QueryResult) {
        let (Some((end_ms, sources)), Some(scans)) = (&self.query.last_day, &mut self.last_day)
        else {
            return;
        };

        result.continue_rollups(end_ms + 1, |run| {
            // The mean then omits that time, and must not look good.
            if sources.iter().any(SourceSet::lacks_file) {
                return Some(StoredValue::new(None, Quality::Bad(BadReason::NoValue)));
            }

            let tag = HeldTag {
                name,
                unit: &run.unit,
                kind: &run.kind,
            };
            self.query
                .recorder
                .last_sample(scans, &tag, end_ms - 1..end_ms + 1)
        });
    }

    /// Replaces each rollup that reaches beyond the period, unless its samples have expired.
    fn replace_edges(
        &mut self,
        series: &Series,
        result: &mut QueryResult,
    ) -> Result<(), TooManyRows> {
        let from_ms = self.query.period.start;
        let to_ms = self.query.end_ms();

        if let Some(interval) = result.rollup_across(from_ms) {
            let period = from_ms..interval.end.min(to_ms);
            if let Some(samples) = self.read_samples(series, Part::FirstHour, &period)? {
                result.replace_start(samples, interval.end);
            }
        }

        if let Some(interval) = result.rollup_across(to_ms) {
            let period = interval.start.max(from_ms)..to_ms;
            if let Some(samples) = self.read_samples(series, Part::LastHour, &period)? {
                result.replace_end(&samples, interval, to_ms);
            }
        }
        Ok(())
    }

    /// Returns the samples of a period, or `None` if some of them have expired or cannot be read.
    fn read_samples(
        &mut self,
        series: &Series,
        part: Part,
        period: &Range<i64>,
    ) -> Result<Option<QueryResult>, TooManyRows> {
        let query = self.query;
        let parts = query.parts(self.samples(part), &series.name(), period)?;
        let samples = query.resolve(series, parts, period);

        let is_complete = !samples.has_rollup_in(period)
            && !query.samples_of(part).iter().any(SourceSet::lacks_file);
        Ok(is_complete.then_some(samples))
    }
}
