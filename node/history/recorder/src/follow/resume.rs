//! Finds the samples that a consumer already has, when it continues a chunk from a file. A file
//! does not show which record a row came from.
//!
//! The consumer has the rows before the time of its position, except the last one if the recording
//! filter still held that back.

use super::{BatchSource, FollowBatch, SeriesInfo, TimedValue, samples_of};
use crate::recorder::Recorder;
use labkeeper_history::filter::{is_held_back, max_sample_interval};
use labkeeper_history::series::Series;
use labkeeper_history::span::ChunkSpan;
use labkeeper_model::site::{Recording, SiteSpec};
use std::io;
use std::time::Duration;

impl Recorder {
    /// Like [`Self::read_batch`], and also passes the number of leading samples that the consumer
    /// already has. `position_ms` is the time of its position in the batch's stream. `site` has the
    /// recording settings of the tags.
    pub fn read_resumed(
        &self,
        batch: &FollowBatch,
        position_ms: Option<i64>,
        site: &SiteSpec,
        is_wanted: impl Fn(&str) -> bool,
        mut consume: impl FnMut(SeriesInfo<'_>, Vec<TimedValue>, usize) -> io::Result<()>,
    ) -> io::Result<()> {
        let (
            Some(position_ms),
            BatchSource::File {
                file,
                started: Some((index, next)),
                ..
            },
        ) = (position_ms, &batch.source)
        else {
            return self.read_batch(batch, is_wanted, |info, samples| consume(info, samples, 0));
        };

        let chunk = &file.footer().chunks[*index].1;
        let from_ms = position_ms.saturating_sub(longest_sample_interval_ms(site));
        let is_earlier = |span: &ChunkSpan| {
            span.epoch == chunk.epoch && span.first < chunk.first && span.to_ms >= from_ms
        };
        let earlier_chunks = self
            .find_sources(&batch.segment, (from_ms, position_ms), 0, &is_earlier)
            .require_all()?;
        let mut earlier_chunks = earlier_chunks.scan(false);

        let mut last_earlier_row = |name: &str| {
            let mut unbounded = usize::MAX;
            let parts = earlier_chunks.parts(self, name, from_ms, i64::MAX, &mut unbounded)?;
            let pieces = parts
                .iter()
                .flat_map(|part| &part.pieces)
                .filter(|piece| piece.rows.rollups.is_empty());
            pieces
                .filter_map(|piece| samples_of(&piece.rows).pop())
                .max_by_key(|(time_ms, _)| *time_ms)
        };

        self.read_batch(batch, is_wanted, |info, samples| {
            let name = info.tag.split_once('/').map_or(info.tag, |(_, name)| name);
            let block_end_ms = chunk.block_ends.last_before(name, *next);
            // A sample from the position's own millisecond may have arrived after that round, so it
            // is repeated instead of lost.
            let sent_until_ms = block_end_ms.unwrap_or(position_ms.saturating_sub(1));
            let mut sent = samples.partition_point(|(time_ms, _)| *time_ms <= sent_until_ms);

            if block_end_ms.is_none()
                && let Some((row, rows_before)) = samples[..sent].split_last()
                && let Some((config, poll)) = recording_of(site, info.tag)
                && let Some(previous) = rows_before
                    .last()
                    .cloned()
                    .or_else(|| last_earlier_row(name))
                && is_held_back(&config, poll, &previous, row, position_ms)
            {
                sent -= 1;
            }

            consume(info, samples, sent)
        })
    }
}

/// Returns the recording settings and the poll interval of a series. Returns `None` for setpoints,
/// which pass no filter.
fn recording_of(site: &SiteSpec, series: &str) -> Option<(Recording, Duration)> {
    let series = Series::parse(series)
        .ok()
        .filter(|series| !series.is_setpoint)?;
    let configured = site
        .tag(&series.tag)
        .and_then(|(device, tag)| Some((tag.record?, device.poll_interval(tag))));
    Some(configured.unwrap_or_default())
}

/// Returns how long any tag may hold a row back. A removed tag counts as having the default
/// settings.
fn longest_sample_interval_ms(site: &SiteSpec) -> i64 {
    let intervals = site.tags().filter_map(|(_, device, tag)| {
        Some(max_sample_interval(&tag.record?, device.poll_interval(tag)))
    });
    i64::try_from(
        intervals
            .fold(Recording::default().every, Duration::max)
            .as_millis(),
    )
    .unwrap_or(i64::MAX)
}
