//! Stores the last value of each tag of a bus. `quality.rs` assigns its quality, and passes the
//! samples to the sink.
//!
//! A sample's timestamp is the wall-clock time, but always later than the tag's previous timestamp.
//! The system clock may stand still or step back, and the history depends on the order.
//!
//! A pushed value is stored and reported again at each poll. It becomes stale when it is too old.
//! Consumers therefore need not distinguish polled tags from pushed ones: missing samples mean the
//! same for both.
//!
//! This module does not depend on requests.

use super::current_sink::CurrentSink;
use super::liveness::{Liveness, Unchanged, Verdict};
use super::measure::Measured;
use super::overtaken::{Place, RecentPolls};
use super::quality::{DeviceValues, STALE, TagState, ValueStatus, too_old};
use super::requirements::{Polled, Requirements};
use super::timer;
use super::{BusSpec, SampleSink, UnchangedDevices};
use crate::clock::Clock;
use crate::driver::{Change, DriverError, Reading};
use crate::variable::has_monitor;
use labkeeper_model::site::{DeviceSpec, TagSpec};
use labkeeper_model::{BadReason, Moment, Name, Quality, Sample, Timestamp, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long lost updates are reported. An overload that recurs within this time raises only one
/// alarm.
const DROPPED_REPORTED_FOR: Duration = Duration::from_secs(60);

/// Why changes of a device are missed: the description of each cause, by its stable key.
pub type MissedChanges = BTreeMap<&'static str, String>;

/// The last values of one bus, and the sink that they are reported to.
pub(super) struct LastValues {
    sink: Box<CurrentSink>,
    clock: Arc<dyn Clock>,
    devices: Vec<DeviceValues>,
}

impl LastValues {
    /// Starts with no values. Devices and tags are indexed in the order of their names.
    pub(super) fn new(spec: &BusSpec, sink: Arc<dyn SampleSink>, clock: Arc<dyn Clock>) -> Self {
        let tag = |device: &Name, (name, tag): (&Name, &TagSpec)| {
            let last = Sample {
                time: Timestamp(i64::MIN),
                value: None,
                quality: Quality::Bad(BadReason::NotYetRead),
            };
            let readback = tag.verify.as_ref().map(|verify| verify.readback.clone());
            TagState {
                name: name.clone(),
                is_readable: tag.access.is_readable(),
                is_writable: tag.access.is_writable(),
                is_on_request: tag.on_request,
                valid: tag.valid.map(Box::new),
                max_age: tag.max_age,
                unchanged: tag.max_age.map(|max_age| {
                    Box::new(Unchanged::new(sink.was_stale(
                        device,
                        name,
                        &too_old("tag", max_age),
                    )))
                }),
                recent_polls: has_monitor(tag).then(Box::default),
                awaits_liveness: false,
                last,
                quality_message: None,
                faults: 0,
                has_been_usable: false,
                pushed: None,
                arrival_age: None,
                is_superseded: false,
                is_outdated: false,
                readback,
            }
        };

        let device = |(name, device): (&Name, &DeviceSpec)| DeviceValues {
            name: name.clone(),
            max_age: device.max_age.unwrap_or(Duration::MAX),
            tags: device.tags.iter().map(|entry| tag(name, entry)).collect(),
            liveness: Liveness::of(device).map(Box::new),
            requirements: Requirements::of(device),
            unmonitored: None,
            dropped_at: None,
            written_at: BTreeMap::new(),
        };

        let devices = spec.devices.iter().map(device).collect();
        Self {
            sink: Box::new(CurrentSink {
                sink,
                retired: BTreeSet::new(),
                block_reading: None,
                recorded_tag: None,
            }),
            clock,
            devices,
        }
    }

    /// Stops passing a device's samples to the sink.
    pub(super) fn retire(&mut self, device: usize) {
        self.sink.retired.insert(self.devices[device].name.clone());
    }

    pub(super) fn is_retired(&self, device: usize) -> bool {
        self.sink.retired.contains(&self.devices[device].name)
    }

    /// Copies the values of the unchanged devices from the bus that this one replaces.
    pub(super) fn copy(&mut self, old: &Self, unchanged: &UnchangedDevices) {
        for (&from, &to) in unchanged {
            let device = &old.devices[from];
            for tag in &device.tags {
                self.sink.set_quality_message(
                    &device.name,
                    &tag.name,
                    tag.quality_message.as_deref(),
                );
            }
            self.devices[to] = device.clone();
        }
    }

    /// Returns the last sample of a tag.
    pub(super) fn last(&self, device: usize, tag: usize) -> Sample {
        self.devices[device].tags[tag].last.clone()
    }

    /// Returns the index of a tag.
    pub(super) fn find(&self, device: usize, tag: &str) -> Option<usize> {
        self.devices[device]
            .tags
            .binary_search_by(|state| state.name.as_str().cmp(tag))
            .ok()
    }

    /// Returns the index of a readable tag.
    pub(super) fn find_readable(&self, device: usize, tag: &str) -> Option<usize> {
        self.find(device, tag)
            .filter(|index| self.devices[device].tags[*index].is_readable)
    }

    /// Returns whether the tag, or a tag that it verifies, was written after the last reading.
    pub(super) fn is_outdated(&self, device: usize, tag: usize) -> bool {
        self.devices[device].tags[tag].is_outdated
    }

    /// Returns the last sample of a tag for a client. A pushed value is stale if the tag was set to
    /// another value after the push.
    pub(super) fn measured(&self, device: usize, tag: usize) -> Measured {
        let TagState {
            last,
            quality_message,
            is_outdated,
            pushed,
            ..
        } = &self.devices[device].tags[tag];
        if *is_outdated && pushed.is_some() && last.quality == Quality::Good {
            let quality_message =
                Some("the device has not sent the value since the last write".into());
            return Measured {
                sample: Sample {
                    quality: STALE,
                    ..last.clone()
                },
                quality_message,
            };
        }

        Measured {
            sample: last.clone(),
            quality_message: quality_message.clone(),
        }
    }

    /// Returns whether each device delivers usable values.
    pub(super) fn statuses(&self) -> Vec<ValueStatus> {
        self.devices.iter().map(DeviceValues::status).collect()
    }

    /// Returns whether the device has an `alive` tag that has not shown yet whether it runs.
    pub(super) fn is_liveness_unknown(&self, device: &Name) -> bool {
        let liveness = self
            .devices
            .iter()
            .find(|values| values.name == *device)
            .and_then(|values| values.liveness.as_ref());
        liveness.is_some_and(|liveness| matches!(liveness.verdict(), Verdict::Unknown(_)))
    }

    /// Returns for each device why some of its changes are not evaluated.
    pub(super) fn missed_changes(&self) -> Vec<Option<MissedChanges>> {
        let is_recent =
            |at: &Instant| timer::now().saturating_duration_since(*at) < DROPPED_REPORTED_FOR;
        let dropped =
            "changes were lost, because they came too fast or their subscription was interrupted";

        self.devices
            .iter()
            .map(|device| {
                let mut causes = MissedChanges::new();
                if let Some(reason) = &device.unmonitored {
                    causes.insert("refused", reason.clone());
                }
                if device.dropped_at.as_ref().is_some_and(is_recent) {
                    causes.insert("updates-lost", dropped.to_owned());
                }
                (!causes.is_empty()).then_some(causes)
            })
            .collect()
    }

    pub(super) fn tag_name(&self, device: usize, tag: usize) -> &Name {
        &self.devices[device].tags[tag].name
    }

    pub(super) fn set_unmonitored(&mut self, device: usize, reason: Option<String>) {
        self.devices[device].unmonitored = reason;
    }

    pub(super) fn record_dropped(&mut self, device: usize, tag: usize, count: u64, at: Instant) {
        let device = &mut self.devices[device];
        device.dropped_at = Some(at);
        self.sink
            .dropped(&device.name, &device.tags[tag].name, count);
    }

    /// Counts a pushed change of a retired device as lost. It cannot be recorded, because its unit
    /// or its scale may be out of date.
    fn count_if_retired(&self, device: usize, tag: usize, reading: &Reading) {
        let (Reading::Value(value) | Reading::Timestamped(value, _)) = reading else {
            return;
        };

        let DeviceValues { name, tags, .. } = &self.devices[device];
        if self.is_retired(device) && tags[tag].last.value.as_ref() != Some(value) {
            self.sink.dropped(name, &tags[tag].name, 1);
        }
    }

    /// Reports the readings of one response, which arrived at `time`. The `alive` tag goes first,
    /// because it applies to the others.
    pub(super) fn report_readings(
        &mut self,
        device: usize,
        tags: &[usize],
        readings: Vec<Reading>,
        time: Timestamp,
    ) {
        let device = &mut self.devices[device];

        // The tags that decide about the others' quality come first.
        let mut ordered: Vec<(&usize, Reading)> = tags.iter().zip(readings).collect();
        if let Some(liveness) = &device.liveness {
            ordered.sort_by_key(|(tag, _)| !liveness.watches(**tag));
        }

        for (tag, reading) in ordered {
            let state = &mut device.tags[*tag];
            if let Some(polls) = &mut state.recent_polls {
                polls.record(&reading);
            }

            let polled = Polled {
                tag: *tag,
                age: state.unchanged_for(&reading),
                reading,
                time,
            };
            if let Some(polled) = device.requirements.admit(polled) {
                device.report_polled(&*self.sink, polled);
            }
        }

        for tag in tags {
            device.release_waiting(&*self.sink, *tag);
        }
    }

    pub(super) fn requirements(&self, device: usize) -> &Requirements {
        &self.devices[device].requirements
    }

    /// Judges the readings that wait for a tag by its last sample, because it is not requested.
    pub(super) fn release_waiting(&mut self, device: usize, condition: usize) {
        self.devices[device].release_waiting(&*self.sink, condition);
    }

    /// Reports changes between two polls. They may be older than the last write, so their tags
    /// still count as outdated.
    pub(super) fn report_changes(&mut self, changes: Vec<Change>) {
        let changed: Vec<_> = changes
            .iter()
            .map(|change| (change.device, change.tag))
            .collect();

        for Change {
            device,
            tag,
            reading,
        } in changes
        {
            // The changes of a computed tag can be derived from its inputs.
            if self.devices[device].tags[tag].recent_polls.is_some() {
                self.count_if_retired(device, tag, &reading);
            }

            let is_reported = match &mut self.devices[device].tags[tag].recent_polls {
                Some(polls) => polls.admit(&reading),
                None => true,
            };

            let is_recorded = self.record_overtaken(device, tag, &reading, is_reported);
            if is_reported {
                let age = self.devices[device].tags[tag].unchanged_for(&reading);
                self.sink.recorded_tag = is_recorded.then_some(tag);
                self.devices[device].report_reading(
                    &*self.sink,
                    tag,
                    reading,
                    age,
                    self.clock.now(),
                );
                self.sink.recorded_tag = None;
            }
        }

        for (device, tag) in changed {
            if let Some(reading) = self.devices[device].tags[tag]
                .recent_polls
                .as_mut()
                .and_then(|polls| polls.take_newer_poll())
            {
                self.devices[device].report_reading(
                    &*self.sink,
                    tag,
                    reading,
                    Duration::ZERO,
                    self.clock.now(),
                );
            }
        }
    }

    /// Reports that a request for these tags failed. The bad samples carry the last value.
    pub(super) fn report_failure(
        &mut self,
        device: usize,
        tags: impl IntoIterator<Item = usize>,
        error: &DriverError,
    ) {
        let now = self.clock.now();
        let message = error.to_string();

        let tags: Vec<usize> = tags.into_iter().collect();
        for &tag in &tags {
            self.devices[device].requirements.discard(tag);
            self.devices[device].tags[tag].count_fault(true);
            // The server may restart with an earlier clock.
            if let Some(polls) = &mut self.devices[device].tags[tag].recent_polls {
                **polls = RecentPolls::default();
            }
            self.devices[device].report(
                &*self.sink,
                tag,
                Quality::Bad(error.reason()),
                Some(&message),
                now,
            );
        }

        for tag in tags {
            self.release_waiting(device, tag);
        }
    }

    /// Reports a failure for all tags of a device.
    pub(super) fn report_device_failure(&mut self, device: usize, error: &DriverError) {
        self.report_failure(device, 0..self.devices[device].tags.len(), error);
        if let Some(liveness) = &mut self.devices[device].liveness {
            liveness.handle_outage();
        }
    }

    /// Passes a change to the history if its report would put it in the wrong place, or if it is
    /// not reported. Returns whether it is there.
    fn record_overtaken(
        &mut self,
        device: usize,
        tag: usize,
        change: &Reading,
        is_reported: bool,
    ) -> bool {
        let DeviceValues { name, tags, .. } = &mut self.devices[device];
        let state = &mut tags[tag];
        let (Reading::Timestamped(value, time), Some(polls)) =
            (change, state.recent_polls.as_mut())
        else {
            return false;
        };

        let polled = match polls.place(value, *time) {
            Place::Recorded => return true,
            Place::Last if is_reported => return false,
            Place::Last => None,
            Place::Before(polled) => Some(polled),
        };

        let sample = Sample {
            value: Some(value.clone()),
            ..state.last.clone()
        };
        self.sink
            .overtaken(name, &state.name, &sample, polled.as_ref(), is_reported)
    }

    /// Stores a pushed reading.
    pub(super) fn store_pushed(
        &mut self,
        device: usize,
        tag: usize,
        reading: Reading,
        at: Instant,
    ) {
        self.count_if_retired(device, tag, &reading);

        let tag = &mut self.devices[device].tags[tag];
        tag.pushed = Some(Box::new((reading, at)));
        tag.is_superseded = false;
        tag.is_outdated = false;
    }

    /// Stores and reports readings with their times. One that was taken before a write cannot
    /// confirm that write. The history uses the times only for a block.
    pub(super) fn report_timed(
        &mut self,
        readings: impl IntoIterator<Item = (Change, Instant)>,
        is_block: bool,
    ) {
        let at = timer::now();
        let boot = Moment(self.clock.boot_ns());
        let now = self.clock.now();

        for (change, taken_at) in readings {
            let Change {
                device,
                tag,
                reading,
            } = change;
            self.store_pushed(device, tag, reading.clone(), taken_at);

            let device = &mut self.devices[device];
            let age = at.saturating_duration_since(taken_at);
            if device
                .written_at
                .get(&tag)
                .is_some_and(|written_at| taken_at < *written_at)
            {
                device.tags[tag].is_superseded = true;
                device.tags[tag].is_outdated = true;
            }

            self.sink.block_reading = is_block.then(|| (tag, boot.saturating_sub(age)));
            device.report_reading(&*self.sink, tag, reading, age, now);
        }
        self.sink.block_reading = None;
    }

    /// Records that a write was sent. If "on" and then "off" are commanded, an "off" that was
    /// pushed before both must not confirm the second command.
    pub(super) fn record_write(&mut self, device: usize, tag: usize, value: &Value) {
        let DeviceValues {
            tags,
            written_at,
            requirements,
            ..
        } = &mut self.devices[device];
        let readback = tags[tag]
            .readback
            .as_ref()
            .and_then(|name| tags.binary_search_by_key(&name, |tag| &tag.name).ok())
            .unwrap_or(tag);

        for index in [tag, readback] {
            requirements.discard(index);

            let state = &mut tags[index];
            if state.pushed.is_some() {
                written_at.insert(index, timer::now());
            }

            // A device need not push an unchanged value. Verification itself waits for a pushed
            // readback.
            let is_unchanged = state
                .last
                .value
                .as_ref()
                .is_some_and(|last| last.within(value, 0.0));
            state.is_outdated = state.pushed.is_none() || !(index == readback || is_unchanged);
        }

        let readback = &mut tags[readback];
        let shows_value = readback
            .last
            .value
            .as_ref()
            .is_some_and(|last| last.within(value, 0.0));
        if readback.pushed.is_some() && !shows_value {
            readback.is_superseded = true;
        }
    }

    /// Returns the last sample of a tag, for verifying a write. It is stale if it is superseded, or
    /// if the device is still settling.
    pub(super) fn read_back(&self, device: usize, tag: usize, is_settling: bool) -> Sample {
        let TagState {
            last,
            is_superseded,
            ..
        } = &self.devices[device].tags[tag];
        Sample {
            quality: if (*is_superseded || is_settling) && last.quality == Quality::Good {
                STALE
            } else {
                last.quality
            },
            ..last.clone()
        }
    }

    /// Returns the last sample of a tag, for the next step of a ramp. A sensor that sends only
    /// changes need not respond to each step, so a write makes only the written tag stale.
    pub(super) fn position(&self, device: usize, tag: usize) -> Sample {
        let state = &self.devices[device].tags[tag];
        if state.is_writable {
            return self.read_back(device, tag, false);
        }
        state.last.clone()
    }

    /// Marks the pushed values of a device as being of unknown age, because updates may have been
    /// missed.
    pub(super) fn mark_pushed_stale(&mut self, device: usize) {
        for pushed in self.devices[device]
            .tags
            .iter_mut()
            .filter_map(|tag| tag.pushed.as_mut())
        {
            if let Reading::Value(value) | Reading::Timestamped(value, _) = &pushed.0 {
                pushed.0 = Reading::UnknownAge(value.clone());
            }
        }
    }

    /// Reports the stored pushed readings of these tags, with the quality that their current age
    /// gives them.
    pub(super) fn report_pushed(&mut self, device: usize, tags: &[usize], at: Instant) {
        let now = self.clock.now();
        let device = &mut self.devices[device];

        for &tag in tags {
            let not_received = || {
                (
                    Reading::Bad(
                        BadReason::NotYetRead,
                        "no message has been received for this tag yet".into(),
                    ),
                    at,
                )
            };
            let (reading, received_at) = device.tags[tag]
                .pushed
                .as_deref()
                .cloned()
                .unwrap_or_else(not_received);
            let age = at.saturating_duration_since(received_at);
            device.report_reading(&*self.sink, tag, reading, age, now);
        }
    }
}
