//! The shared state of a watch group. Updates are built and encoded once for all its watchers. Does
//! no I/O.
//!
//! ```text
//!  configuration, owners, setpoints ─┬► rows, each with the step of its last change ─► changes since a step ─► bytes
//!  samples, with their quality ──────┘
//! ```
//!
//! A watcher's position is a number: the latest step that it has received. Watchers that keep up
//! request the same steps and share the encoded bytes. A slow watcher requests several steps at
//! once and gets the latest value of each tag. Nothing is queued for it.

use super::pages::PageEncoder;
use super::{columns, packed, parts, sample};
use labkeeper_field::telemetry::deadband::REPORT_INTERVAL_MAX;
use labkeeper_field::telemetry::latest::MeasuredSample;
use labkeeper_field::telemetry::readings::{
    QualityContext, effective_quality, effective_sample, quality_message,
};
use labkeeper_model::{Sample, TagPath, Timestamp};
use labkeeper_proto::v1;
use prost::Message as _;
use prost::bytes::Bytes;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

/// Field numbers of `WatchTagsResponse`.
const READINGS: u32 = 1;
const SAMPLES: u32 = 2;
const REMOVED: u32 = 4;
const COLUMNS: u32 = 5;

/// The encoding in which a watcher gets its updates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum UpdateFormat {
    /// `WatchTagsResponse`s with at most this many entries each. 0 means one message of any size.
    Messages(u32),
    /// Like `Messages`, but with the samples in packed columns, and with a message for every step.
    Packed(u32),
    /// `LiveFrame`s with samples only. Tags are identified by their index in the layout with this
    /// number.
    Columns(u64),
}

/// The metadata of a selected tag, from the replicated state.
#[derive(Clone, Debug)]
pub(super) struct TagMetadata {
    pub poll: Duration,
    pub is_readable: bool,
    /// The tag's reading without its sample.
    pub reading: v1::TagReading,
}

/// The selected tags, and the step in which each last changed.
#[derive(Debug, Default)]
pub(super) struct WatchState {
    /// Incremented whenever something may have changed. Watchers start at 0.
    step: u64,
    now: Timestamp,
    /// The last step in which tags were added or removed, which changes the indexes of the others.
    layout: u64,
    /// The last step in which any metadata changed.
    readings_changed: u64,
    /// Sorted by name.
    rows: Vec<Row>,
    /// One tag of each device, with the poll interval. The quality of a sample depends on both.
    devices: Vec<(TagPath, Duration)>,
    /// Maps a tag's id in the table of latest samples to its row index.
    row_indexes: Vec<Option<usize>>,
    /// Removed tags, with the step of their removal. Bounded by the tags that the site has had
    /// during this group's lifetime.
    removed: BTreeMap<TagPath, u64>,
    /// The number of samples that have arrived, whether or not they were sent to a watcher.
    samples_received: u64,
    /// The updates encoded in the current step, by the watcher's previous step and format.
    encoded_cache: HashMap<(u64, UpdateFormat), EncodedUpdate>,
}

#[derive(Debug)]
struct Row {
    path: TagPath,
    device: usize,
    is_readable: bool,
    /// Boxed, because it is four times as large as the other fields, and each step iterates over
    /// all rows.
    reading: Box<v1::TagReading>,
    /// Whether `reading` has an error text that explains why the sample is not good.
    has_error_text: bool,
    /// Whether `reading` has a setpoint.
    has_setpoint: bool,
    reading_changed: u64,
    measured: Option<MeasuredSample>,
    /// The last published sample.
    published: v1::TagSample,
    sample_changed: u64,
}

/// The encoded changes since some step.
#[derive(Clone, Debug)]
struct EncodedUpdate {
    /// The messages, without the per-watcher fields.
    messages: Arc<[Bytes]>,
    samples: u64,
}

/// Tracks the steps and samples that a watcher has received so far.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct WatcherPosition {
    step: u64,
    /// The number of samples that had arrived when the watcher started. `samples` counts those sent
    /// to it since.
    received_at_start: u64,
    samples: u64,
}

/// The next update for a watcher.
#[derive(Clone, Debug)]
pub struct WatchUpdate {
    /// Encoded messages without the per-watcher fields, such as `skipped`. Other watchers may share
    /// the same bytes.
    pub messages: Arc<[Bytes]>,
    /// The number of samples that the watcher has missed since it started.
    pub skipped: u64,
}

impl WatchState {
    /// Starts a new step. Changes from here on are new to every watcher.
    pub(super) fn begin_step(&mut self, now: Timestamp) {
        self.step += 1;
        self.now = now;
        self.encoded_cache.clear();
    }

    /// Returns the number of the latest step.
    pub(super) const fn step(&self) -> u64 {
        self.step
    }

    /// Sets the selected tags, which must be sorted by name. A new tag starts with the sample that
    /// `measured` returns.
    ///
    /// `describe` is called for one tag at a time. The metadata of 10,000 tags would take 8 MB at
    /// once, and it has rarely changed.
    pub(super) fn set_tags<T>(
        &mut self,
        all: Vec<(TagPath, T)>,
        describe: impl Fn(&TagPath, T) -> TagMetadata,
        measured: impl Fn(&TagPath) -> Option<MeasuredSample>,
    ) {
        let has_same_tags = self.rows.len() == all.len()
            && self
                .rows
                .iter()
                .zip(&all)
                .all(|(row, (path, _))| row.path == *path);

        if !has_same_tags {
            let mut old_rows: BTreeMap<TagPath, Row> = std::mem::take(&mut self.rows)
                .into_iter()
                .map(|row| (row.path.clone(), row))
                .collect();
            self.rows = all
                .iter()
                .map(|(path, _)| {
                    old_rows
                        .remove(path)
                        .unwrap_or_else(|| Row::new(path, measured(path)))
                })
                .collect();

            for row in &self.rows {
                self.removed.remove(&row.path);
            }
            self.removed.extend(
                old_rows
                    .into_keys()
                    .map(|removed_tag| (removed_tag, self.step)),
            );
            self.row_indexes.clear();
            self.layout = self.step;
            self.readings_changed = self.step;
        }

        self.devices.clear();
        for (row, (path, tag)) in self.rows.iter_mut().zip(all) {
            let metadata = describe(&path, tag);
            let same_device = |(tag, _): &(TagPath, Duration)| {
                (tag.segment(), tag.device()) == (row.path.segment(), row.path.device())
            };
            if !self
                .devices
                .last()
                .filter(|(_, poll)| *poll == metadata.poll)
                .is_some_and(same_device)
            {
                self.devices.push((path, metadata.poll));
            }

            row.device = self.devices.len() - 1;
            row.is_readable = metadata.is_readable;
            if row.update_metadata(metadata.reading, self.step) {
                self.readings_changed = self.step;
            }
        }
    }

    /// Updates the metadata of one tag.
    pub(super) fn update_metadata(&mut self, path: &TagPath, reading: v1::TagReading) {
        if let Ok(at) = self.find(path)
            && self.rows[at].update_metadata(reading, self.step)
        {
            self.readings_changed = self.step;
        }
    }

    /// Applies new samples. `replaced` counts further samples that were overwritten before they
    /// were read.
    ///
    /// With `recheck_all`, also evaluates the quality of every tag's latest sample again. Values go
    /// stale and owners become unreachable without any new sample.
    pub(super) fn update_samples(
        &mut self,
        new_samples: Vec<(u32, MeasuredSample)>,
        path_of: impl Fn(u32) -> Option<TagPath>,
        replaced: u64,
        recheck_all: bool,
        context_of: impl Fn(&TagPath, Duration) -> QualityContext,
    ) {
        let contexts: Vec<QualityContext> = self
            .devices
            .iter()
            .map(|(tag, poll)| context_of(tag, *poll))
            .collect();

        self.samples_received += replaced;
        for (id, measured) in new_samples {
            let Some(row) = self
                .row_index(id, || path_of(id))
                .map(|index| &mut self.rows[index])
                .filter(|row| row.is_readable)
            else {
                continue;
            };
            row.measured = Some(measured);
            self.samples_received += u64::from(row.publish_sample(contexts[row.device], self.step));
            self.readings_changed = self.readings_changed.max(row.reading_changed);
        }

        if recheck_all {
            for row in self.rows.iter_mut().filter(|row| row.is_readable) {
                let current_quality = v1::Quality::from(effective_quality(
                    row.measured.as_ref(),
                    contexts[row.device],
                ));
                if row
                    .published
                    .sample
                    .as_ref()
                    .is_none_or(|published| published.exact_quality() != current_quality)
                {
                    self.samples_received +=
                        u64::from(row.publish_sample(contexts[row.device], self.step));
                    self.readings_changed = self.readings_changed.max(row.reading_changed);
                }
            }
        }
    }

    /// Updates whether the setpoints are lost, for the tags that have changed in this step.
    /// `loss_of` gets a tag, the revision of its setpoint, and its sample.
    ///
    /// With `recheck_all`, also updates write-only tags and the details of known losses. A noisy
    /// value would otherwise send its tag's metadata with every sample.
    pub(super) fn update_losses(
        &mut self,
        recheck_all: bool,
        loss_of: impl Fn(&TagPath, u64, Option<&Sample>) -> Option<v1::SetpointLoss>,
    ) {
        for row in self.rows.iter_mut().filter(|row| row.has_setpoint) {
            let Some(setpoint) = &mut row.reading.setpoint else {
                continue;
            };
            let needs_details = row.reading_changed == self.step
                || (recheck_all && (setpoint.lost.is_some() || !row.is_readable));
            if !needs_details && row.sample_changed != self.step {
                continue;
            }

            let lost = loss_of(
                &row.path,
                setpoint.revision,
                row.measured.as_ref().map(|measured| &measured.sample),
            );
            if lost.is_some() != setpoint.lost.is_some() || (needs_details && lost != setpoint.lost)
            {
                setpoint.lost = lost;
                row.reading_changed = self.step;
                self.readings_changed = self.step;
            }
        }
    }

    /// Returns the changes that a watcher has not received yet, or `None` if there are none. The
    /// first update contains all tags.
    pub(super) fn next_update(
        &mut self,
        position: &mut WatcherPosition,
        format: UpdateFormat,
    ) -> Option<WatchUpdate> {
        if position.step == self.step
            || matches!(format, UpdateFormat::Columns(layout) if layout != self.layout)
        {
            return None;
        }

        let key = (position.step, format);
        let encoded = match self.encoded_cache.get(&key) {
            Some(encoded) => encoded.clone(),
            None => {
                let encoded = self.encode(position.step, format);
                self.encoded_cache.insert(key, encoded.clone());
                encoded
            }
        };

        self.advance(position, encoded.samples);
        let skipped = self
            .samples_received
            .saturating_sub(position.received_at_start + position.samples);
        (!encoded.messages.is_empty()).then_some(WatchUpdate {
            messages: encoded.messages,
            skipped,
        })
    }

    /// Returns the layout number, and all tags with their samples and metadata. Later frames refer
    /// to tags by their index in this layout.
    pub(super) fn snapshot(&self, position: &mut WatcherPosition) -> (u64, Vec<v1::TagReading>) {
        self.advance(
            position,
            self.rows
                .iter()
                .filter(|row| row.sample_changed > position.step)
                .count() as u64,
        );
        (
            self.layout,
            self.rows.iter().map(Row::full_reading).collect(),
        )
    }

    /// Returns the metadata changes since a step, with each tag's index. Returns `None` if the
    /// layout has changed.
    pub(super) fn metadata_changes(
        &self,
        since: u64,
        layout: u64,
    ) -> Option<Vec<(u32, v1::TagReading)>> {
        if layout != self.layout {
            return None;
        }
        if self.readings_changed <= since {
            return Some(vec![]);
        }

        let changed = (0u32..)
            .zip(&self.rows)
            .filter(|(_, row)| row.reading_changed > since);
        Some(
            changed
                .map(|(index, row)| (index, (*row.reading).clone()))
                .collect(),
        )
    }

    /// Advances a watcher to the current step, and counts the samples sent to it.
    const fn advance(&self, position: &mut WatcherPosition, samples: u64) {
        if position.step == 0 {
            position.received_at_start = self.samples_received;
        } else {
            position.samples += samples;
        }
        position.step = self.step;
    }

    fn encode(&self, since: u64, format: UpdateFormat) -> EncodedUpdate {
        let samples = || {
            (0u32..)
                .zip(&self.rows)
                .filter(move |(_, row)| row.sample_changed > since)
        };

        let messages = match format {
            UpdateFormat::Messages(page_size) => self.messages(since, page_size, |pages| {
                let mut entry = vec![];
                for (_, row) in samples() {
                    entry.clear();
                    sample::encode(&row.published, &mut entry);
                    pages.add_encoded(SAMPLES, &entry);
                }
            }),
            UpdateFormat::Packed(page_size) => self.messages(since, page_size, |pages| {
                for part in packed::parts(
                    page_size,
                    samples()
                        .filter_map(|(index, row)| Some((index, row.published.sample.as_ref()?))),
                ) {
                    pages.add(COLUMNS, &part);
                    pages.end_page();
                }
            }),
            UpdateFormat::Columns(_) => {
                let samples = samples()
                    .filter_map(|(index, row)| Some((index, row.published.sample.as_ref()?)));
                let frame = columns::frame(self.now.as_millis(), samples);
                let frames = if frame.ids.is_empty() {
                    vec![]
                } else {
                    parts::frame(frame)
                };
                frames
                    .iter()
                    .map(|frame| frame.encode_to_vec().into())
                    .collect()
            }
        };

        EncodedUpdate {
            messages: messages.into(),
            samples: samples().count() as u64,
        }
    }

    fn messages(
        &self,
        since: u64,
        page_size: u32,
        add_samples: impl FnOnce(&mut PageEncoder),
    ) -> Vec<Bytes> {
        let mut pages = PageEncoder::new(page_size);
        if since > 0 {
            self.removed
                .iter()
                .filter(|(_, step)| **step > since)
                .for_each(|(tag, _)| pages.add_text(REMOVED, tag.as_str()));
        }

        self.rows
            .iter()
            .filter(|row| row.reading_changed > since)
            .for_each(|row| pages.add(READINGS, &row.full_reading()));
        // Send readings first, because samples refer to tags that the client already knows.
        pages.end_page();
        add_samples(&mut pages);

        let mut messages = pages.finish();
        if since == 0 && messages.is_empty() {
            // The selection is empty. Send one empty message, so that the client knows that no tag
            // matches.
            messages.push(Bytes::new());
        }
        messages
    }

    /// Returns the row index of a tag. It is looked up by name once, and then cached by id.
    fn row_index(&mut self, id: u32, path: impl FnOnce() -> Option<TagPath>) -> Option<usize> {
        let id = id as usize;
        if self.row_indexes.len() <= id {
            self.row_indexes.resize(id + 1, None);
        }
        if self.row_indexes[id].is_none() {
            self.row_indexes[id] = self.find(&path()?).ok();
        }
        self.row_indexes[id]
    }

    fn find(&self, path: &TagPath) -> Result<usize, usize> {
        self.rows.binary_search_by(|row| row.path.cmp(path))
    }
}

impl Row {
    fn new(path: &TagPath, measured: Option<MeasuredSample>) -> Self {
        Self {
            path: path.clone(),
            device: 0,
            is_readable: false,
            reading: Box::default(),
            has_error_text: false,
            has_setpoint: false,
            reading_changed: 0,
            measured,
            published: v1::TagSample {
                tag: path.to_string(),
                sample: None,
            },
            sample_changed: 0,
        }
    }

    /// Updates the metadata. Returns whether it changed.
    fn update_metadata(&mut self, mut reading: v1::TagReading, step: u64) -> bool {
        // The error text and the loss of the setpoint come with the samples, not from the
        // replicated state.
        reading.why.clone_from(&self.reading.why);
        if let Some((new, old)) = reading
            .setpoint
            .as_mut()
            .zip(self.reading.setpoint.as_ref())
        {
            new.lost.clone_from(&old.lost);
        }

        self.has_setpoint = reading.setpoint.is_some();
        let is_changed = *self.reading != reading;
        if is_changed {
            *self.reading = reading;
            self.reading_changed = step;
        }
        is_changed
    }

    fn full_reading(&self) -> v1::TagReading {
        v1::TagReading {
            sample: self.published.sample.clone(),
            ..(*self.reading).clone()
        }
    }

    /// Publishes the latest sample with its evaluated quality if it has changed, and returns
    /// whether it did. An unchanged sample is published once a second, so that a watcher can tell
    /// "unchanged" from "gone".
    fn publish_sample(&mut self, context: QualityContext, step: u64) -> bool {
        let sample = effective_sample(self.measured.clone(), context);
        let why = quality_message(self.measured.as_ref(), sample.quality);
        if (self.has_error_text || !why.is_empty()) && self.reading.why != why {
            self.reading.why = why.to_owned();
            self.has_error_text = !why.is_empty();
            self.reading_changed = step;
        }

        let sample = v1::Sample::from(&sample);
        let is_changed = self.published.sample.as_ref().is_none_or(|published| {
            // Use the absolute difference, because a new owner's clock may be behind.
            let elapsed =
                Duration::from_nanos(sample.time_unix_ns.abs_diff(published.time_unix_ns));
            published.quality != sample.quality
                || published.refined_quality != sample.refined_quality
                || published.value != sample.value
                || elapsed >= REPORT_INTERVAL_MAX
        });

        if is_changed {
            self.published.sample = Some(sample);
            self.sample_changed = step;
        }
        is_changed
    }
}

#[cfg(test)]
#[path = "state_tests.rs"]
mod tests;
