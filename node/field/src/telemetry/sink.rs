//! The sink for a bus's samples. It passes every sample unfiltered to the segment's alarms, its
//! conditions and the recorder. The table of latest samples, which is for display, gets them
//! through each tag's deadband. Never waits.

use super::alarm_feed::{AlarmFeed, TagInput};
use super::arrays::{Array, ArraySlot, MeasuredArray};
use super::deadband::Deadband;
use super::device_message;
use super::latest::LatestSamples;
use super::raw_readings::{RawReadings, SharedReadings};
use labkeeper_drivers::bus::{BusSpec, SampleSink};
use labkeeper_host::clock;
use labkeeper_model::{Moment, Name, NodeId, Quality, Sample, TagPath, Timestamp, Value};
use labkeeper_recorder::Recording;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The sink of one bus.
pub struct BusSink {
    latest: Arc<LatestSamples>,
    me: NodeId,
    /// The tags of each device, sorted by name.
    tags: BTreeMap<Name, Vec<(Name, TagSink)>>,
    /// The number of readings since the node started, before any deadband. Shared by all buses.
    readings_taken: Arc<AtomicU64>,
}

struct TagSink {
    id: u32,
    deadband_width: f64,
    deadband: Mutex<Deadband>,
    quality_message: Mutex<Option<Arc<str>>>,
    /// Keeps the latest array of an array tag in memory.
    array: Option<Arc<ArraySlot>>,
    raw_readings: Option<SharedReadings>,
    alarms: Option<TagInput>,
    recorded: Option<Arc<labkeeper_recorder::TagInput>>,
}

/// The consumers that need every reading of a segment.
#[derive(Clone, Copy)]
pub struct Listeners<'s> {
    /// The inputs of conditions and interlocks.
    pub raw_readings: &'s RawReadings,
    /// The segment's alarms.
    pub alarm_feed: &'s AlarmFeed,
    /// The segment's history.
    pub recording: &'s Recording,
}

impl BusSink {
    /// Creates a sink for the tags of `bus`.
    pub fn new(
        bus: &BusSpec,
        latest: Arc<LatestSamples>,
        listeners: Listeners<'_>,
        me: NodeId,
        readings_taken: Arc<AtomicU64>,
    ) -> Self {
        let Listeners {
            raw_readings,
            alarm_feed,
            recording,
        } = listeners;

        let tags = bus.devices.iter().map(|(name, device)| {
            let tags = device.tags.iter().map(|(tag, spec)| {
                let path = TagPath::new(&device.segment, name, tag);
                let alarms = alarm_feed.input(&path);
                // The table keeps the path that it is given, so it gets one that is already in
                // memory.
                let id = latest.id(alarms.as_ref().map_or(&path, TagInput::tag));
                let raw_readings = raw_readings.tag(&path);
                let recorded = recording.input(&path).cloned();
                let (deadband, quality_message) = Default::default();
                // The array from a replaced bus belongs to the latest sample, so it stays until the
                // next reading.
                let array = spec.array.as_ref().map(|_| latest.arrays.slot(&path));

                (
                    tag.clone(),
                    TagSink {
                        id,
                        deadband_width: spec.deadband,
                        deadband,
                        quality_message,
                        array,
                        raw_readings,
                        alarms,
                        recorded,
                    },
                )
            });
            (name.clone(), tags.collect())
        });

        Self {
            tags: tags.collect(),
            latest,
            me,
            readings_taken,
        }
    }

    fn find(&self, device: &Name, tag: &Name) -> Option<&TagSink> {
        let tags = self.tags.get(device)?;
        tags.binary_search_by_key(&tag, |(name, _)| name)
            .ok()
            .map(|index| &tags[index].1)
    }

    /// Passes a sample to its consumers. `record` passes it to the history, and gets the time of
    /// its arrival.
    fn deliver(
        &self,
        device: &Name,
        index: usize,
        sample: Sample,
        record: impl FnOnce(&labkeeper_recorder::TagInput, &Sample, Moment),
    ) {
        self.readings_taken.fetch_add(1, Ordering::Relaxed);
        let Some((_, row)) = self.tags.get(device).and_then(|tags| tags.get(index)) else {
            return;
        };

        let now = clock::boot();
        if let Some(tag) = &row.raw_readings {
            let mut shared = tag.lock();
            shared.readings.put(&sample, now);
            for monitor in &shared.monitors {
                monitor.put(&sample, now, now);
            }
        }

        if let Some(recorded) = &row.recorded {
            record(recorded.as_ref(), &sample, now);
        }
        if let Some(alarms) = &row.alarms {
            alarms.offer(&sample);
        }

        let passes_deadband = row.deadband.lock().passes(&sample, row.deadband_width);
        if passes_deadband || self.latest.is_remote_input(row.id) {
            let quality_message = if sample.quality == Quality::Good {
                None
            } else {
                row.quality_message.lock().clone()
            };
            self.latest
                .publish(row.id, self.me, sample, quality_message);
        }
    }
}

impl SampleSink for BusSink {
    fn array(&self, device: &Name, tag: &Name, array: Arc<Array>, time: Timestamp) {
        let Some(slot) = self.find(device, tag).and_then(|row| row.array.as_ref()) else {
            return;
        };
        *slot.lock() = Some(Arc::new(MeasuredArray { array, time }));
    }

    fn mark_unreliable(&self, device: &Name, tag: &Name) {
        let Some(row) = self.find(device, tag) else {
            return;
        };

        self.latest.mark_unreliable(row.id);
        if let Some(tag) = &row.raw_readings {
            let mut shared = tag.lock();
            shared.readings.invalidate_last_good();
            for monitor in &shared.monitors {
                monitor.invalidate_last_good(clock::boot());
            }
        }
    }

    fn set_quality_message(&self, device: &Name, tag: &Name, message: Option<&str>) {
        let Some(row) = self.find(device, tag) else {
            return;
        };

        *row.quality_message.lock() = message.map(device_message::sanitize);
        // Reset the deadband, because a changed message must be published even if the quality is
        // the same.
        *row.deadband.lock() = Deadband::default();
    }

    fn was_stale(&self, device: &Name, tag: &Name, message: &str) -> bool {
        let stale = self
            .find(device, tag)
            .and_then(|row| self.latest.last_stale(row.id));
        stale.is_some_and(|stale| stale.quality_message.as_deref() == Some(message))
    }

    fn sample(&self, device: &Name, _: &Name, index: usize, sample: Sample) {
        self.deliver(device, index, sample, labkeeper_recorder::TagInput::offer);
    }

    fn block_sample(
        &self,
        device: &Name,
        _: &Name,
        index: usize,
        sample: Sample,
        taken_at: Moment,
    ) {
        self.deliver(device, index, sample, |input, sample, _| {
            input.offer_from_block(sample, taken_at)
        });
    }

    fn overtaken(
        &self,
        device: &Name,
        tag: &Name,
        change: &Sample,
        polled: Option<&Value>,
        is_reported: bool,
    ) -> bool {
        let recorded = self.find(device, tag).and_then(|row| row.recorded.as_ref());
        recorded.is_some_and(|recorded| {
            recorded.offer_overtaken(change, polled, is_reported, clock::boot())
        })
    }

    fn recorded_sample(&self, device: &Name, _: &Name, index: usize, sample: Sample) {
        self.deliver(device, index, sample, |_, _, _| {});
    }

    fn dropped(&self, device: &Name, tag: &Name, count: u64) {
        if let Some(recorded) = self.find(device, tag).and_then(|row| row.recorded.as_ref()) {
            recorded.report_dropped(count, clock::boot());
        }
    }
}
