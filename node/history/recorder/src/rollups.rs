//! Builds the hourly rollups of a file of samples.
//!
//! While all samples of a day exist, its rollups are a cache of the resolved history, and are built
//! again when their inputs change. Once some have expired, the stored rollups are the record. A
//! file that arrives later then gets rollups of its own, which a query overlays on them.

use crate::query::QueryOptions;
use crate::recorder::Recorder;
use crate::segment_query::SegmentQuery;
use labkeeper_history::exchange::{ChunkEnds, chunks_crc32};
use labkeeper_history::files::{FileName, Tier, day_of};
use labkeeper_history::footer::TagRows;
use labkeeper_history::import::{base_segment, import_segment};
use labkeeper_history::import_periods::HOLD_MS_MAX;
use labkeeper_history::query::QueryContext;
use labkeeper_history::series::split_setpoint_suffix;
use labkeeper_history::span::ChunkSpan;
use labkeeper_history::trend::HOUR_MS;
use labkeeper_model::Epoch;
use labkeeper_parquet::{HistoryFile, build_hourly_rollups};
use std::collections::BTreeSet;
use std::io;
use std::ops::RangeInclusive;

/// The search for the value at a file's start goes back by the longest interval between recorded
/// samples, and by this much more. It includes the last rollup of an expired day.
const MARGIN_MS: i64 = 2 * HOUR_MS;

/// The chunks on which the rollups of one day depend.
pub(crate) struct DayInputs {
    /// Their checksum, or `None` if some samples of the day have expired.
    pub(crate) crc32: Option<u32>,
    /// The day's chunks of which only rollups remain. Its samples must not be mixed with them.
    expired: BTreeSet<(Epoch, u64)>,
    has_imports: bool,
}

impl Recorder {
    /// Returns the chunks of one tier that are stored under these days.
    pub(crate) fn stored_chunks(
        &self,
        tier: Tier,
        storage_name: &str,
        days: RangeInclusive<i64>,
    ) -> io::Result<Vec<(FileName, ChunkSpan)>> {
        let Some(store) = self.store(tier) else {
            return Ok(vec![]);
        };

        let mut chunks = vec![];
        let periods = tier.period_start(*days.start())..days.end() + 1;
        for name in store.files_of(storage_name, periods).into_keys() {
            let spans = store.spans(&name)?.unwrap_or_default();
            let of_days = spans
                .iter()
                .filter(|span| days.contains(&day_of(span.to_ms)));
            chunks.extend(of_days.map(|span| {
                (
                    name.clone(),
                    ChunkSpan {
                        losses: vec![],
                        ..span.clone()
                    },
                )
            }));
        }
        Ok(chunks)
    }

    /// Lists the inputs of the rollups of a file's day.
    pub(crate) fn day_inputs(&self, name: &FileName) -> io::Result<DayInputs> {
        let recorded = base_segment(&name.segment);
        let mut all = ChunkEnds::new();
        let mut expired = BTreeSet::new();

        let imported = import_segment(recorded);
        let today = name.day..=name.day;
        let has_imports = !self
            .stored_chunks(Tier::Samples, &imported, today)?
            .is_empty();

        for storage_name in [recorded, &imported] {
            // A recorded value is repeated within a day, but an imported one may hold for long.
            let days_back = if has_imports && storage_name == imported {
                day_of(HOLD_MS_MAX)
            } else {
                1
            };
            let days = name.day - days_back..=name.day;

            let samples = self.stored_chunks(Tier::Samples, storage_name, days.clone())?;
            let hours = self.stored_chunks(Tier::Hours, storage_name, days)?;
            let sampled_keys: BTreeSet<_> = samples.iter().map(|(_, span)| span.key()).collect();

            let is_expired = |span: &&ChunkSpan| {
                day_of(span.to_ms) == name.day && !sampled_keys.contains(&span.key())
            };
            let spans = hours.iter().map(|(_, span)| span);
            expired.extend(spans.filter(is_expired).map(ChunkSpan::key));

            for (_, span) in samples.iter().chain(&hours) {
                let next = all.entry(span.key()).or_default();
                *next = span.next.max(*next);
            }
        }

        Ok(DayInputs {
            crc32: expired.is_empty().then(|| chunks_crc32(&all)),
            expired,
            has_imports,
        })
    }

    /// Returns the file of hourly rollups for a file of samples.
    pub(crate) fn build_rollups(
        &self,
        name: &FileName,
        file: &HistoryFile,
        inputs: &DayInputs,
    ) -> io::Result<Vec<u8>> {
        let footer = file.footer();
        let spans = || footer.chunks.iter().map(|(_, span)| span);
        let from_ms = spans().map(|span| span.from_ms).min().unwrap_or(0);
        let to_ms = spans().map(|span| span.to_ms).max().unwrap_or(0);
        let own_keys: BTreeSet<_> = spans().map(ChunkSpan::key).collect();
        let is_import = spans().any(ChunkSpan::is_imported);

        // A busy day has hundreds of files, and each of them would otherwise read all the others.
        // But a value holds longer within an import, or if its tag is read only on request.
        let every_ms = footer.tags().map(|tag| tag.every_ms).max().unwrap_or(0);
        let earliest_ms = from_ms - i64::from(every_ms) - MARGIN_MS;
        let is_never_repeated =
            |tag: TagRows<'_>| tag.every_ms == 0 && !split_setpoint_suffix(tag.tag).1;
        let holds_long = inputs.has_imports || footer.tags().any(is_never_repeated);
        let is_wanted = |span: &ChunkSpan| {
            let may_hold = span.is_imported() || holds_long || span.to_ms >= earliest_ms;
            let is_near = span.from_ms <= to_ms && may_hold;
            let is_resolved_with = inputs.crc32.is_some() || span.is_imported() == is_import;
            is_near && is_resolved_with && !inputs.expired.contains(&span.key())
        };

        // The last sample may be in the last millisecond.
        let context = QueryContext {
            now_ms: to_ms + 1,
            ..QueryContext::default()
        };
        let options = QueryOptions {
            rows_max: usize::MAX,
            interval_ms: 0,
        };
        let segment = base_segment(&name.segment);
        let query = SegmentQuery::of_chunks(
            self,
            segment,
            from_ms..to_ms + 1,
            &context,
            options,
            &is_wanted,
        );

        let mut reader = query.reader();
        build_hourly_rollups(&name.segment, file, inputs.crc32, |tag| {
            reader.read_hourly_rollups(tag, |span| own_keys.contains(&span.key()))
        })
    }
}
