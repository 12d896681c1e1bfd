//! Reads many series of one segment over one period, and reads each source only once. Every answer
//! and every rollup comes from here, so that they all have one meaning.

use crate::query::{QueryOptions, TooManyRows};
use crate::recorder::Recorder;
use crate::sources::{SourceScan, SourceSet};
use labkeeper_history::files::DAY_MS;
use labkeeper_history::gap::GapDetail;
use labkeeper_history::hourly::{BEFORE_MIDNIGHT_MS_MAX, build_own_rollups, has_outdated_rollups};
use labkeeper_history::import::import_segment;
use labkeeper_history::import_periods::HOLD_MS_MAX;
use labkeeper_history::query::{
    QueryContext, QueryResult, SampleRun, TagPart, build_result, build_setpoint_result,
    has_usable_reading, held_since_ms, lacks_start_value, recorded_since_ms,
};
use labkeeper_history::series::{Series, split_setpoint_suffix};
use labkeeper_history::span::ChunkSpan;
use labkeeper_history::trend::{FINE_ROLLUP_MS, HOUR_MS};
use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::io;
use std::ops::Range;

/// How much further each attempt searches for the hour from which a value holds. Most values are
/// younger than a day, and equal factors reach the longest hold in three attempts.
const LOOK_BACKS_MS: [i64; 3] = [DAY_MS, 20 * DAY_MS, HOLD_MS_MAX];
/// The rollups that an hour of that search may add to the row limit. An hour has one for each file
/// that shares it, and rarely more than a recorded and an imported one.
const ROLLUPS_PER_HOUR_MAX: i64 = 4;

/// The imported and the recorded sources of a period.
type Sources = [SourceSet; 2];
type Scans<'q> = [SourceScan<'q>; 2];

/// The kinds of samples that a query reads.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Layers {
    Both,
    Imported,
    Recorded,
}

/// The parts of a query's period for which it may need samples instead of rollups.
#[derive(Clone, Copy)]
enum Part {
    Whole,
    FirstHour,
    LastHour,
}

/// Which copy of a chunk is read, if it has both samples and rollups.
#[derive(Clone, Copy)]
enum Resolution {
    Preferred,
    Samples,
}

/// A query of one segment, with its sources.
pub(crate) struct SegmentQuery<'r> {
    pub(crate) recorder: &'r Recorder,
    segment: &'r str,
    pub(crate) period: Range<i64>,
    pub(crate) context: &'r QueryContext,
    pub(crate) options: QueryOptions,
    pub(crate) layers: Layers,
    is_wanted: &'r dyn Fn(&ChunkSpan) -> bool,
    /// The sources that are cheapest at the query's resolution.
    preferred: OnceCell<Sources>,
    /// The samples of each [`Part`]. They are looked up only if they are needed.
    samples: [OnceCell<Sources>; 3],
    /// The imports and the readings since long before the period, for a value that has held for
    /// days.
    earlier: [OnceCell<SourceSet>; 2],
    /// The tags of those imports.
    imported_tags: OnceCell<BTreeSet<String>>,
    /// The sources since long before the period in each [`Resolution`], for a value that an import
    /// may have corrected many hours earlier.
    held: [OnceCell<Sources>; 2],
}

/// Reads the series of a [`SegmentQuery`]. It is fastest if they are sorted by name.
pub(crate) struct SeriesReader<'q> {
    pub(crate) query: &'q SegmentQuery<'q>,
    preferred: Scans<'q>,
    samples: [Option<Scans<'q>>; 3],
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
        Self::of_chunks(recorder, segment, period, context, options, &|_| true)
    }

    /// Returns a query that ignores all but the wanted chunks.
    pub(crate) fn of_chunks(
        recorder: &'r Recorder,
        segment: &'r str,
        period: Range<i64>,
        context: &'r QueryContext,
        options: QueryOptions,
        is_wanted: &'r dyn Fn(&ChunkSpan) -> bool,
    ) -> Self {
        Self {
            recorder,
            segment,
            period,
            context,
            options,
            layers: Layers::Both,
            is_wanted,
            preferred: OnceCell::new(),
            samples: Default::default(),
            earlier: Default::default(),
            imported_tags: OnceCell::new(),
            held: Default::default(),
        }
    }

    pub(crate) fn only(self, layers: Layers) -> Self {
        Self { layers, ..self }
    }

    /// Returns whether a part of the period remains only as hourly rollups.
    pub(crate) fn has_rollups(&self) -> bool {
        let time = (self.period.start, self.period.end);
        self.preferred().iter().any(|set| set.has_rollups_in(time))
    }

    /// Fails if a file could not be opened or read.
    pub(crate) fn check(&self) -> io::Result<()> {
        let earlier = self.earlier.iter().filter_map(OnceCell::get);
        let held = self.held.iter().filter_map(OnceCell::get).flatten();
        let mut all = self.preferred().iter().chain(earlier).chain(held);
        all.try_for_each(SourceSet::check)
    }

    pub(crate) fn reader(&self) -> SeriesReader<'_> {
        SeriesReader {
            query: self,
            preferred: scan(self.preferred(), self.allows_rollups()),
            samples: Default::default(),
        }
    }

    /// Returns the imported or the recorded sources of a period.
    fn find_layer(&self, layer: Layers, period: Range<i64>, interval_ms: i64) -> SourceSet {
        if self.layers != Layers::Both && self.layers != layer {
            return SourceSet::default();
        }

        let storage_name = if layer == Layers::Imported {
            &import_segment(self.segment)
        } else {
            self.segment
        };
        let time = (period.start, period.end);
        self.recorder
            .find_sources(storage_name, time, interval_ms, self.is_wanted)
    }

    fn find_sources(&self, period: &Range<i64>, interval_ms: i64) -> Sources {
        let imported = self.find_layer(Layers::Imported, period.clone(), interval_ms);

        // Within an import, the value at the start depends on all readings since its last sample.
        let look_back_ms = if imported.has_chunk_at(period.start) {
            DAY_MS
        } else {
            0
        };
        let since_ms = period.start.saturating_sub(look_back_ms);
        let recorded = self.find_layer(Layers::Recorded, since_ms..period.end, interval_ms);
        [imported, recorded]
    }

    fn preferred(&self) -> &Sources {
        self.preferred
            .get_or_init(|| self.find_sources(&self.period, self.options.interval_ms))
    }

    /// Returns the period together with the longest time for which a value holds before it.
    fn period_with_hold(&self) -> Range<i64> {
        self.period.start.saturating_sub(HOLD_MS_MAX)..self.period.end
    }

    fn earlier(&self, layer: Layers) -> &SourceSet {
        let sources = &self.earlier[usize::from(layer == Layers::Recorded)];
        sources.get_or_init(|| self.find_layer(layer, self.period_with_hold(), 0))
    }

    fn is_imported(&self, name: &str) -> bool {
        let find = || self.earlier(Layers::Imported).tag_names();
        self.imported_tags.get_or_init(find).contains(name)
    }

    fn scan_held(&self, resolution: Resolution) -> Scans<'_> {
        let interval_ms = match resolution {
            Resolution::Preferred => self.options.interval_ms,
            Resolution::Samples => 0,
        };
        let find = || self.find_sources(&self.period_with_hold(), interval_ms);
        let sources = self.held[resolution as usize].get_or_init(find);
        scan(sources, interval_ms >= FINE_ROLLUP_MS)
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
            return self.preferred();
        }

        let period = match part {
            Part::Whole => self.period.clone(),
            Part::FirstHour => hour_around(self.period.start),
            Part::LastHour => hour_around(self.end_ms()),
        };
        self.samples[part as usize].get_or_init(|| self.find_sources(&period, 0))
    }

    /// Returns the parts of "device/tag", unless they exceed the row limit. `resolution` is that of
    /// the `scans`.
    fn parts<'q>(
        &'q self,
        scans: &mut Scans<'q>,
        resolution: Resolution,
        name: &str,
        period: &Range<i64>,
    ) -> Result<Vec<TagPart<'q>>, TooManyRows> {
        let mut since_ms = period.start;
        let mut parts = self.parts_since(scans, name, period, since_ms)?;

        // The value at the start is uncertain if it holds from an hour that an import has changed.
        for look_back_ms in LOOK_BACKS_MS {
            let held_ms = held_since_ms(parts.iter(), period.start);
            if held_ms >= since_ms || !self.is_imported(name) {
                break;
            }

            since_ms = held_ms.saturating_sub(look_back_ms);
            parts = self.parts_since(&mut self.scan_held(resolution), name, period, since_ms)?;
        }
        Ok(parts)
    }

    /// Returns the parts of a period, with the hourly rollups since `held_ms`.
    fn parts_since<'q>(
        &'q self,
        [imported, recorded]: &mut Scans<'q>,
        name: &str,
        period: &Range<i64>,
        held_ms: i64,
    ) -> Result<Vec<TagPart<'q>>, TooManyRows> {
        let earlier_rows = (period.start - held_ms) / HOUR_MS * ROLLUPS_PER_HOUR_MAX;
        let earlier_rows = usize::try_from(earlier_rows).unwrap_or(0);
        let mut rows_left = self.options.rows_max.saturating_add(earlier_rows);
        let mut read = |scan: &mut SourceScan<'q>, from_ms: i64| {
            let period = from_ms..period.end;
            scan.parts_with_held_hours(self.recorder, name, period, held_ms, &mut rows_left)
                .ok_or(TooManyRows)
        };

        let mut parts = read(imported, period.start)?;
        if lacks_start_value(&parts, period.start) {
            parts = read(
                &mut self.earlier(Layers::Imported).scan(false),
                period.start,
            )?;
        }

        // The usual sources reach back by a day. A reading before that may have ended the imported
        // value.
        let since_ms = recorded_since_ms(&parts, period.start);
        let mut readings = read(recorded, since_ms)?;
        let is_older = since_ms < period.start.saturating_sub(DAY_MS + BEFORE_MIDNIGHT_MS_MAX);
        if is_older && !has_usable_reading(&readings, since_ms + 1..period.start + 1) {
            readings = read(&mut self.earlier(Layers::Recorded).scan(false), since_ms)?;
        }

        parts.append(&mut readings);
        Ok(parts)
    }

    fn resolve(&self, name: &str, parts: Vec<TagPart<'_>>, period: &Range<i64>) -> QueryResult {
        let (_, is_setpoint) = split_setpoint_suffix(name);
        let build = if is_setpoint {
            build_setpoint_result
        } else {
            build_result
        };

        build(parts, period.start, period.end, self.context)
    }
}

impl<'q> SeriesReader<'q> {
    /// Returns the history of a series under its present name.
    pub(crate) fn read(&mut self, series: &Series) -> Result<QueryResult, TooManyRows> {
        let query = self.query;
        let name = series.name();
        let mut parts = query.parts(
            &mut self.preferred,
            Resolution::Preferred,
            &name,
            &query.period,
        )?;
        let [imported, _] = &self.preferred;
        let may_be_outdated = || {
            let open_day = imported.first_unflushed_day();
            has_outdated_rollups(&parts, open_day, query.period.end)
                || imported.has_recent_removal(&name)
        };
        if query.allows_rollups() && may_be_outdated() {
            let scans = self.samples(Part::Whole);
            parts = query.parts(scans, Resolution::Samples, &name, &query.period)?;
        }

        let mut result = query.resolve(&name, parts, &query.period);
        if query.allows_rollups() {
            self.replace_edges(&name, &mut result)?;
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

    /// Returns the hourly rollups of "device/tag" for the time that belongs to its own chunks.
    ///
    /// # Errors
    /// Fails if a file cannot be read. A query shows a gap instead, but rollups would stay wrong.
    pub(crate) fn read_hourly_rollups(
        &mut self,
        name: &str,
        is_own: impl Fn(&ChunkSpan) -> bool,
    ) -> io::Result<Vec<SampleRun>> {
        let query = self.query;
        let parts = query
            .parts(
                &mut self.preferred,
                Resolution::Preferred,
                name,
                &query.period,
            )
            .map_err(|TooManyRows| io::ErrorKind::FileTooLarge)?;
        query.check()?;

        let (_, is_setpoint) = split_setpoint_suffix(name);
        let period = query.period.clone();
        Ok(build_own_rollups(
            parts,
            is_own,
            period,
            query.context,
            is_setpoint,
        ))
    }

    fn samples(&mut self, part: Part) -> &mut Scans<'q> {
        self.samples[part as usize].get_or_insert_with(|| scan(self.query.samples_of(part), false))
    }

    /// Replaces each rollup that reaches beyond the period, unless its samples have expired.
    fn replace_edges(&mut self, name: &str, result: &mut QueryResult) -> Result<(), TooManyRows> {
        let from_ms = self.query.period.start;
        let to_ms = self.query.end_ms();

        if let Some(interval) = result.rollup_across(from_ms) {
            let period = from_ms..interval.end.min(to_ms);
            if let Some(samples) = self.read_samples(name, Part::FirstHour, &period)? {
                result.replace_start(samples, interval.end);
            }
        }

        if let Some(interval) = result.rollup_across(to_ms) {
            let period = interval.start.max(from_ms)..to_ms;
            if let Some(samples) = self.read_samples(name, Part::LastHour, &period)? {
                result.replace_end(&samples, interval, to_ms);
            }
        }
        Ok(())
    }

    /// Returns the samples of a period, or `None` if some of them have expired or cannot be read.
    fn read_samples(
        &mut self,
        name: &str,
        part: Part,
        period: &Range<i64>,
    ) -> Result<Option<QueryResult>, TooManyRows> {
        let query = self.query;
        let parts = query.parts(self.samples(part), Resolution::Samples, name, period)?;
        let samples = query.resolve(name, parts, period);

        let held = query.held[Resolution::Samples as usize].get();
        let mut sources = query
            .samples_of(part)
            .iter()
            .chain(held.into_iter().flatten());
        let is_complete = !samples.has_rollup_in(period) && sources.all(|set| set.check().is_ok());
        Ok(is_complete.then_some(samples))
    }
}
