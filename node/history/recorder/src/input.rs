//! The entry point for readings: one filter per tag, and one buffer per stream that the writer
//! drains. It never waits for the disk.

use labkeeper_history::StreamId;
use labkeeper_history::clock::Lead;
use labkeeper_history::filter::{BLOCK_AGE_MAX, Reading, RecordingFilter, max_sample_interval};
use labkeeper_history::record::{ChunkHeader, TagHeader};
use labkeeper_history::series::{Series, has_setpoint};
use labkeeper_history::setpoints::SetpointBuffer;
use labkeeper_history::stored_value::StoredValue;
use labkeeper_model::site::{DeviceSpec, SiteSpec, TagSpec};
use labkeeper_model::{BadReason, Moment, Name, Sample, TagPath, Value};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

/// Maximum number of buffered samples across all segments, which take 15 MB. At 100,000 samples per
/// second this covers 2.6 s, which is longer than a slow disk sync.
const BUFFERED_MAX: usize = 262_144;
/// How long samples stay in the buffer for the changes that a poll has overtaken. A server usually
/// delays its changes by 100 ms.
pub(crate) const MONITOR_DELAY_MAX: Duration = Duration::from_millis(500);

/// Records one segment under one epoch. Recording ends when this is dropped.
#[derive(Debug)]
pub struct Recording {
    inputs: Arc<BTreeMap<TagPath, Arc<TagInput>>>,
    /// The tag number of each setpoint series.
    pub(crate) setpoints: BTreeMap<TagPath, u32>,
    buffer: Arc<StreamBuffer>,
    pub(crate) site: Mutex<Arc<SiteSpec>>,
    /// The current setpoints have not been supplied yet.
    pub(crate) needs_current_setpoints: AtomicBool,
}

/// Receives the readings of one tag.
#[derive(Debug)]
pub struct TagInput {
    /// `None` if the tag is not recorded.
    filter: Mutex<Option<RecordingFilter>>,
    /// The buffer of the current recording, and the tag's number in it.
    target: Mutex<(Arc<StreamBuffer>, u32)>,
}

/// The unwritten data of one stream.
#[derive(Debug)]
pub(crate) struct StreamBuffer {
    pub(crate) stream: StreamId,
    pub(crate) opened: Moment,
    /// The stream's lead. It counts only in the first buffer of a stream.
    pub(crate) lead: Mutex<Lead>,
    /// The inputs that feed this buffer. They exist as long as the recording does.
    inputs: OnceLock<Weak<BTreeMap<TagPath, Arc<TagInput>>>>,
    /// The header for the next chunk.
    pub(crate) header: Mutex<ChunkHeader>,
    pub(crate) setpoints: Mutex<SetpointBuffer>,
    pending: Mutex<PendingSamples>,
    /// Whether a recorded tag has a monitor.
    pub(crate) has_monitors: AtomicBool,
    /// The number of buffered samples across all buffers.
    total_buffered: Arc<AtomicUsize>,
}

/// The data that the writer takes from a buffer in one round.
#[derive(Debug, Default)]
pub(crate) struct PendingSamples {
    /// Samples with their tag numbers, in the order in which they were taken.
    pub(crate) samples: Vec<(u32, Moment, StoredValue)>,
    /// The number of samples that were dropped because the buffers were full.
    pub(crate) dropped: u64,
    /// The tags of those samples.
    pub(crate) dropped_tags: BTreeSet<u32>,
    /// The period and the number of the changes that each tag's driver has lost.
    pub(crate) driver_losses: BTreeMap<u32, (Range<Moment>, u64)>,
    /// The samples after this time have stayed in the buffer.
    pub(crate) held_after: Option<Moment>,
    /// The header has changed, so a new chunk must start.
    pub(crate) has_new_header: bool,
    /// The recording has ended.
    pub(crate) has_ended: bool,
    /// When this node stopped controlling the segment.
    pub(crate) stopped_at: Option<Moment>,
}

impl Recording {
    pub(crate) fn new(
        stream: StreamId,
        node: &str,
        cause: &str,
        site: Arc<SiteSpec>,
        opened: Moment,
        total_buffered: Arc<AtomicUsize>,
    ) -> Self {
        let header = ChunkHeader {
            node: node.to_owned(),
            cause: cause.to_owned(),
            ..ChunkHeader::default()
        };
        Self::with_inputs(stream, header, site, opened, total_buffered, &|_| None)
    }

    /// Returns the recording that continues this one with the tags of `site`. The inputs of the
    /// remaining tags feed it from now on.
    pub(crate) fn successor(&self, site: &Arc<SiteSpec>, now: Moment) -> Self {
        self.update_filters(&self.site.lock(), site);
        let header = ChunkHeader {
            block_tags: BTreeSet::new(),
            ..self.buffer.header.lock().clone()
        };
        let total_buffered = self.buffer.total_buffered.clone();

        Self::with_inputs(
            self.stream().clone(),
            header,
            site.clone(),
            now,
            total_buffered,
            &|path| self.input(path).cloned(),
        )
    }

    fn with_inputs(
        stream: StreamId,
        header: ChunkHeader,
        site: Arc<SiteSpec>,
        opened: Moment,
        total_buffered: Arc<AtomicUsize>,
        existing: &dyn Fn(&TagPath) -> Option<Arc<TagInput>>,
    ) -> Self {
        let segment = stream.segment.clone();
        let pending = Mutex::new(PendingSamples {
            has_new_header: true,
            ..PendingSamples::default()
        });
        let header = Mutex::new(header);
        let setpoints = Mutex::default();
        let buffer = Arc::new(StreamBuffer {
            stream,
            opened,
            lead: Mutex::default(),
            inputs: OnceLock::new(),
            header,
            setpoints,
            pending,
            has_monitors: AtomicBool::new(false),
            total_buffered,
        });

        let mut numbers = 0..;
        let segment_tags = || site.tags().filter(|(path, ..)| path.segment() == segment);
        let input = |(number, (path, device, tag)): (u32, (TagPath, &DeviceSpec, &TagSpec))| {
            let target = (buffer.clone(), number);
            let Some(input) = existing(&path) else {
                return (
                    path,
                    Arc::new(TagInput {
                        filter: Mutex::new(new_filter(device, tag)),
                        target: Mutex::new(target),
                    }),
                );
            };

            *input.target.lock() = target;
            if input
                .filter
                .lock()
                .as_ref()
                .is_some_and(RecordingFilter::has_blocks)
            {
                buffer.header.lock().block_tags.insert(number);
            }
            (path, input)
        };

        let inputs = Arc::new(
            numbers
                .by_ref()
                .zip(segment_tags().filter(|(.., tag)| tag.access.is_readable()))
                .map(input)
                .collect(),
        );
        // Setting it cannot fail, because the buffer is new.
        let _ = buffer.inputs.set(Arc::downgrade(&inputs));

        let setpoints = segment_tags()
            .filter(|(.., tag)| has_setpoint(tag))
            .map(|(path, ..)| path)
            .zip(numbers)
            .collect();

        let recording = Self {
            inputs,
            setpoints,
            buffer,
            site: Mutex::new(site),
            needs_current_setpoints: AtomicBool::new(true),
        };
        recording.update_header(&recording.site.lock());
        recording
    }

    pub fn stream(&self) -> &StreamId {
        &self.buffer.stream
    }

    /// Returns the readable tags of the segment. A clone of a path shares its text.
    pub fn tags(&self) -> impl Iterator<Item = &TagPath> {
        self.inputs.keys()
    }

    /// Returns the input of a tag, or `None` if the tag is not readable or belongs to another
    /// segment.
    pub fn input(&self, path: &TagPath) -> Option<&Arc<TagInput>> {
        self.inputs.get(path)
    }

    /// Applies changed recording settings while the segment stays under control.
    pub fn apply_config(&self, site: &Arc<SiteSpec>) {
        let mut current = self.site.lock();
        if Arc::ptr_eq(&current, site) {
            return;
        }

        self.update_filters(&current, site);
        self.update_header(site);
        *current = site.clone();
    }

    /// Replaces the filters whose settings have changed. A filter holds the last value, which must
    /// not be recorded with a new unit or type.
    fn update_filters(&self, old: &SiteSpec, new: &SiteSpec) {
        let settings = |site: &SiteSpec, path: &TagPath| {
            let (device, tag) = site.tag(path)?;
            Some((
                tag.record?,
                device.poll_interval(tag),
                tag.on_request,
                tag.unit.clone(),
                tag.value_type,
            ))
        };

        for (path, input) in self
            .inputs
            .iter()
            .filter(|(path, _)| settings(old, path) != settings(new, path))
        {
            *input.filter.lock() = new
                .tag(path)
                .and_then(|(device, tag)| new_filter(device, tag));
        }
    }

    /// Marks all tags of a device as bad, because it is not polled and its last values do not hold.
    /// Idempotent.
    pub fn mark_not_polled(&self, device: &Name, reason: BadReason, now: Moment) {
        for (_, input) in self
            .inputs
            .iter()
            .filter(|(path, _)| path.device() == device.as_str())
        {
            let mut filter = input.filter.lock();
            let readings = filter.as_mut().map(|filter| filter.mark_bad(now, reason));
            readings
                .into_iter()
                .flatten()
                .for_each(|reading| input.record(&reading));
        }
    }

    /// Ends the recording, because another owner can start at any time after `now`.
    pub fn stop(&self, now: Moment) {
        let mut pending = self.buffer.pending.lock();
        pending.has_ended = true;
        pending.stopped_at = Some(now);
    }

    /// Updates the list of recorded tags in the header. If it has changed, a new chunk starts.
    fn update_header(&self, site: &SiteSpec) {
        let mut sources = self
            .inputs
            .keys()
            .filter_map(|path| recorded_tag(site, path)?.source.variable());
        self.buffer
            .has_monitors
            .store(sources.any(|source| source.monitor), Ordering::Relaxed);

        let tag_header = |number: u32, series: Series| {
            let (device, tag) = site.tag(&series.tag)?;
            let every = max_sample_interval(&tag.record?, device.poll_interval(tag)).as_millis();
            // Setpoints and tags that are read on request are not recorded periodically, so they
            // have no maximum sample interval.
            let every_ms = if series.is_setpoint || tag.on_request {
                0
            } else {
                u32::try_from(every).unwrap_or(u32::MAX)
            };
            Some(TagHeader {
                number,
                tag: series.name(),
                unit: tag.unit.clone(),
                kind: tag.value_type.to_string(),
                every_ms,
            })
        };

        let readings = self
            .inputs
            .iter()
            .map(|(path, input)| tag_header(input.target.lock().1, Series::readings(path.clone())));
        let setpoints = self
            .setpoints
            .iter()
            .map(|(path, number)| tag_header(*number, Series::setpoints(path.clone())));
        let tags: Arc<[TagHeader]> = readings.chain(setpoints).flatten().collect();

        if self.buffer.header.lock().tags != tags {
            self.buffer.header.lock().tags = tags;
            self.buffer.pending.lock().has_new_header = true;
            self.needs_current_setpoints.store(true, Ordering::Relaxed);
        }
    }

    pub(crate) fn buffer(&self) -> &Arc<StreamBuffer> {
        &self.buffer
    }
}

/// Creates the filter of a tag. Returns `None` if the tag is not recorded.
fn new_filter(device: &DeviceSpec, tag: &TagSpec) -> Option<RecordingFilter> {
    Some(
        RecordingFilter::new(tag.record?, device.poll_interval(tag))
            .with_on_request(tag.on_request),
    )
}

/// Returns the tag's configuration if the tag is recorded.
pub(crate) fn recorded_tag<'s>(site: &'s SiteSpec, path: &TagPath) -> Option<&'s TagSpec> {
    site.tag(path)
        .map(|(_, tag)| tag)
        .filter(|tag| tag.record.is_some())
}

impl Drop for Recording {
    fn drop(&mut self) {
        self.buffer.end();
    }
}

impl TagInput {
    /// Processes a reading that arrived at boot clock time `at`.
    pub fn offer(&self, sample: &Sample, at: Moment) {
        let mut filter = self.filter.lock();
        let Some(filter) = filter.as_mut() else {
            return;
        };

        for reading in filter.push(Reading {
            at,
            value: sample.value.clone(),
            quality: sample.quality,
        }) {
            self.record(&reading);
        }
    }

    /// Processes a reading of a block, which was taken at boot clock time `at`.
    pub fn offer_from_block(&self, sample: &Sample, at: Moment) {
        let mut filter = self.filter.lock();
        let Some(filter) = filter.as_mut() else {
            return;
        };

        if !filter.has_blocks() {
            let (buffer, number) = &*self.target.lock();
            buffer.header.lock().block_tags.insert(*number);
            buffer.pending.lock().has_new_header = true;
        }

        match filter.push_from_block(Reading {
            at,
            value: sample.value.clone(),
            quality: sample.quality,
        }) {
            Some(readings) => readings.for_each(|reading| self.record(&reading)),
            None => self.add_loss(at..filter.recorded_at().unwrap_or(at), 1),
        }
    }

    /// Records an overtaken change before the poll with the value `polled`, or at the end. Returns
    /// whether it did. If the poll is already written, the tag gets a gap. A change that
    /// `is_reported` as a sample too then follows its poll, and any other is lost.
    pub fn offer_overtaken(
        &self,
        change: &Sample,
        polled: Option<&Value>,
        is_reported: bool,
        now: Moment,
    ) -> bool {
        let Some(polled) = polled else {
            self.offer(change, now);
            return true;
        };

        let Some(records_all) = self
            .filter
            .lock()
            .as_ref()
            .map(RecordingFilter::records_every_change)
        else {
            return false;
        };

        // With a deadband, the polled value stands for the steps towards it, and the poll need not
        // have a row.
        if !records_all && !is_reported {
            return false;
        }

        let (buffer, number) = self.target.lock().clone();
        let [stored, later] = [change.value.as_ref(), Some(polled)]
            .map(|value| StoredValue::new(value, change.quality));
        let is_inserted = buffer.insert_before(number, &later, stored);
        if records_all && !is_inserted {
            self.report_dropped(u64::from(!is_reported), now);
        }
        is_inserted
    }

    /// Records a gap since the last sample, because the driver has lost `count` changes. 0 means an
    /// unknown number.
    pub fn report_dropped(&self, count: u64, now: Moment) {
        let mut filter = self.filter.lock();
        let Some(filter) = filter.as_mut() else {
            return;
        };
        filter.mark_lost();
        self.add_loss(filter.recorded_at().unwrap_or(now)..now, count);
    }

    fn add_loss(&self, lost: Range<Moment>, count: u64) {
        let (buffer, number) = &*self.target.lock();
        let mut pending = buffer.pending.lock();
        let (period, total) = pending
            .driver_losses
            .entry(*number)
            .or_insert((lost.clone(), 0));
        *period = period.start.min(lost.start)..period.end.max(lost.end);
        *total = total.saturating_add(count);
    }

    /// Records a sample if none was recorded for too long.
    fn check_overdue(&self, at: Moment) {
        let overdue = self
            .filter
            .lock()
            .as_mut()
            .and_then(|filter| filter.check_overdue(at));
        overdue.iter().for_each(|reading| self.record(reading));
    }

    fn record(&self, reading: &Reading) {
        let (buffer, number) = &*self.target.lock();
        buffer.push(
            *number,
            reading.at,
            StoredValue::new(reading.value.as_ref(), reading.quality).without_bad_value(),
        );
    }
}

impl StreamBuffer {
    /// Returns the header for the next chunk. The repeated rows of a tag with blocks are late,
    /// which extends its sample interval.
    pub(crate) fn chunk_header(&self) -> ChunkHeader {
        let mut header = self.header.lock().clone();
        if !header.block_tags.is_empty() {
            let delay_ms = u32::try_from(BLOCK_AGE_MAX.as_millis()).unwrap_or(u32::MAX);
            let mut tags = header.tags.to_vec();
            for tag in tags
                .iter_mut()
                .filter(|tag| tag.every_ms > 0 && header.block_tags.contains(&tag.number))
            {
                tag.every_ms = tag.every_ms.saturating_add(delay_ms);
            }
            header.tags = tags.into();
        }

        header
    }

    pub(crate) fn push(&self, tag: u32, at: Moment, stored: StoredValue) {
        let mut pending = self.pending.lock();
        if pending.has_ended {
            return;
        }

        if self.total_buffered.fetch_add(1, Ordering::Relaxed) >= BUFFERED_MAX {
            self.total_buffered.fetch_sub(1, Ordering::Relaxed);
            pending.dropped += 1;
            pending.dropped_tags.insert(tag);
            return;
        }

        pending.samples.push((tag, at, stored));
    }

    /// Inserts a sample before the tag's last buffered sample with the value `later`. Returns
    /// whether that was possible.
    fn insert_before(&self, tag: u32, later: &StoredValue, stored: StoredValue) -> bool {
        let mut pending = self.pending.lock();
        if self.total_buffered.load(Ordering::Relaxed) >= BUFFERED_MAX {
            return false;
        }
        let Some(position) = pending
            .samples
            .iter()
            .rposition(|(other, _, value)| *other == tag && value == later)
        else {
            return false;
        };

        let at = pending.samples[position].1;
        pending.samples.insert(position, (tag, at, stored));
        self.total_buffered.fetch_add(1, Ordering::Relaxed);
        true
    }

    /// Ensures that no tag exceeds its maximum sample interval.
    pub(crate) fn check_overdue(&self, at: Moment) {
        let inputs = self.inputs.get().and_then(Weak::upgrade);
        inputs
            .iter()
            .flat_map(|inputs| inputs.values())
            .for_each(|input| input.check_overdue(at));
    }

    /// Notes that samples were lost, so that the next reading of every tag is recorded. These
    /// readings fit into the buffer, because the number of tags is below the buffer limit.
    pub(crate) fn mark_lost(&self) {
        let inputs = self.inputs.get().and_then(Weak::upgrade);
        inputs
            .iter()
            .flat_map(|inputs| inputs.values())
            .for_each(|input| {
                input
                    .filter
                    .lock()
                    .iter_mut()
                    .for_each(RecordingFilter::mark_lost)
            });
    }

    /// Returns the time after which samples must stay buffered, because a monitor may still report
    /// earlier changes.
    pub(crate) fn hold_after(&self, now: Moment) -> Option<Moment> {
        self.has_monitors
            .load(Ordering::Relaxed)
            .then(|| now.saturating_sub(MONITOR_DELAY_MAX))
    }

    /// Removes and returns the buffered data. The samples after `hold_after` stay, unless the
    /// recording has ended or the buffer is full.
    pub(crate) fn drain(&self, hold_after: Option<Moment>) -> PendingSamples {
        let mut pending = self.pending.lock();
        let has_ended = pending.has_ended;
        // The next round usually has about as many samples. A buffer that is slightly too small
        // doubles, and leaves its old memory unused.
        let samples = Vec::with_capacity(pending.samples.len() + pending.samples.len() / 8);
        let mut taken = std::mem::replace(
            &mut *pending,
            PendingSamples {
                samples,
                has_ended,
                ..PendingSamples::default()
            },
        );

        taken.held_after = hold_after.filter(|_| !has_ended && taken.dropped == 0);
        if let Some(after) = taken.held_after {
            pending
                .samples
                .extend(taken.samples.extract_if(.., |(_, at, _)| *at > after));
        }

        self.total_buffered
            .fetch_sub(taken.samples.len(), Ordering::Relaxed);
        taken
    }

    pub(crate) fn end(&self) {
        self.pending.lock().has_ended = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::Epoch;
    use labkeeper_model::{Quality, Timestamp};

    #[test]
    fn full_buffer_counts_dropped_samples_without_blocking() {
        let buffer = |count: &Arc<AtomicUsize>| StreamBuffer {
            stream: StreamId {
                segment: "cryo".into(),
                epoch: Epoch(1),
            },
            opened: Moment(0),
            inputs: OnceLock::new(),
            header: Mutex::default(),
            lead: Mutex::default(),
            setpoints: Mutex::default(),
            pending: Mutex::default(),
            has_monitors: AtomicBool::new(false),
            total_buffered: count.clone(),
        };
        let count = Arc::new(AtomicUsize::new(0));
        let one = buffer(&count);
        let other = buffer(&count);
        let stored = || StoredValue::new(Some(&Value::F64(1.0)), Quality::Good);
        (0..BUFFERED_MAX).for_each(|_| one.push(0, Moment(0), stored()));
        other.push(0, Moment(0), stored());
        assert_eq!(
            (other.drain(None).dropped, one.drain(None).samples.len()),
            (1, BUFFERED_MAX)
        );
        other.push(0, Moment(0), stored());
        assert_eq!(
            (
                other.drain(None).samples.len(),
                count.load(Ordering::Relaxed)
            ),
            (1, 0)
        );
    }

    #[test]
    fn change_of_recorded_tags_starts_a_new_chunk() {
        let site = |record: Option<labkeeper_model::site::Recording>| {
            let mut site = SiteSpec::default();
            let name = |text: &str| labkeeper_model::Name::new(text).expect("a name");
            let tag = labkeeper_model::site::TagSpec {
                record,
                ..Default::default()
            };
            let mut device = labkeeper_model::site::DeviceSpec {
                segment: name("cryo"),
                ..Default::default()
            };
            device.tags.insert(name("level"), tag);
            site.devices.insert(name("bank"), device);
            Arc::new(site)
        };
        let stream = StreamId {
            segment: "cryo".into(),
            epoch: Epoch(1),
        };
        let recording = Recording::new(
            stream,
            "lab-a",
            "",
            site(Some(Default::default())),
            Moment(0),
            Arc::default(),
        );
        let path = TagPath::parse("cryo/bank/level").expect("a tag");
        let offer = |value| {
            let sample = Sample {
                time: Timestamp(0),
                value: Some(Value::F64(value)),
                quality: Quality::Good,
            };
            recording
                .input(&path)
                .expect("a tag input")
                .offer(&sample, Moment(0));
            let taken = recording.buffer().drain(None);
            (
                taken.samples.len(),
                taken.has_new_header,
                recording.buffer().header.lock().tags.len(),
            )
        };
        assert_eq!([offer(1.0), offer(2.0)], [(1, true, 1), (1, false, 1)]);
        recording.apply_config(&site(None));
        assert_eq!(offer(3.0), (0, true, 0));
        recording.apply_config(&site(None));
        assert_eq!(
            offer(4.0),
            (0, false, 0),
            "the same configuration starts no chunk"
        );

        let input = recording.input(&path).expect("a tag input");
        let next = recording.successor(&site(Some(Default::default())), Moment(1));
        input.offer(
            &Sample {
                time: Timestamp(0),
                value: Some(Value::F64(5.0)),
                quality: Quality::Good,
            },
            Moment(1),
        );
        let counts =
            [&recording, &next].map(|recording| recording.buffer().drain(None).samples.len());
        assert_eq!(counts, [0, 1], "a running bus feeds the successor");
    }
}
