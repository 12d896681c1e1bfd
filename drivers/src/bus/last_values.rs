//! Stores the last value of each tag, assigns its quality, and passes the samples to the sink.
//!
//! A sample's timestamp is the wall-clock time, but always later than the tag's previous timestamp. The system clock may stand still or
//! step back, and the history depends on the order.
//!
//! A pushed value is stored and reported again at each poll. It becomes stale when it is too old. Consumers therefore need not distinguish
//! polled tags from pushed ones: missing samples mean the same for both.
//!
//! This module does not depend on requests.

use super::measure::Measured;
use super::{BusSpec, SampleSink};
use crate::clock::Clock;
use crate::driver::{DriverError, Reading};
use crate::health::OFFLINE_AFTER;
use labkeeper_model::site::{DeviceSpec, Limits, TagSpec};
use labkeeper_model::{BadReason, Name, Quality, Sample, Timestamp, UncertainReason, Value};
use std::sync::Arc;
use std::time::{Duration, Instant};

const STALE: Quality = Quality::Uncertain(UncertainReason::Stale);

/// Whether a device delivers usable values. It is independent of the device's health, and affects neither writes nor ownership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ValueStatus {
    /// At least one tag shows no fault, or the device has no readable tag.
    Usable,
    /// It is too early to know.
    Unknown,
    /// Every readable tag has failed several times in a row, or has had no update within `max_age`. Holds a message for users.
    Unusable(String),
}

struct DeviceValues {
    name: Name,
    max_age: Duration,
    tags: Vec<TagState>,
}

struct TagState {
    name: Name,
    is_readable: bool,
    /// Whether the tag is read only on request. Its samples then do not show whether the device currently delivers values.
    is_on_request: bool,
    valid: Option<Limits>,
    last: Sample,
    /// The message that explains why the last sample is not good.
    quality_message: Option<String>,
    /// The number of consecutive samples that show a fault. A device's own report that it has no measurement is not a fault.
    faults: u32,
    /// Whether the device has ever sent a current value for this tag, or reported that it has no measurement.
    has_been_usable: bool,
    /// The last pushed reading, and when it arrived.
    pushed: Option<Box<(Reading, Instant)>>,
    /// A different value was commanded after the last push, so the pushed value cannot confirm a command.
    is_superseded: bool,
    /// The tag, or a tag that it verifies, was written after the last reading.
    is_outdated: bool,
    /// The tag that is read to verify writes to this one, if one is configured.
    readback: Option<Name>,
}

/// The last values of one bus, and the sink that they are reported to.
pub(super) struct LastValues {
    sink: Arc<dyn SampleSink>,
    clock: Arc<dyn Clock>,
    devices: Vec<DeviceValues>,
}

impl LastValues {
    /// Starts with no values. Devices and tags are indexed in the order of their names.
    pub(super) fn new(spec: &BusSpec, sink: Arc<dyn SampleSink>, clock: Arc<dyn Clock>) -> Self {
        let tag = |(name, tag): (&Name, &TagSpec)| {
            let last = Sample { time: Timestamp(i64::MIN), value: None, quality: Quality::Bad(BadReason::NotYetRead) };
            let readback = tag.verify.as_ref().map(|verify| verify.readback.clone());
            TagState {
                name: name.clone(),
                is_readable: tag.access.is_readable(),
                is_on_request: tag.on_request,
                valid: tag.valid,
                last,
                quality_message: None,
                faults: 0,
                has_been_usable: false,
                pushed: None,
                is_superseded: false,
                is_outdated: false,
                readback,
            }
        };
        let device = |(name, device): (&Name, &DeviceSpec)| DeviceValues {
            name: name.clone(),
            max_age: device.max_age.unwrap_or(Duration::MAX),
            tags: device.tags.iter().map(tag).collect(),
        };
        Self { sink, clock, devices: spec.devices.iter().map(device).collect() }
    }

    /// Returns the last sample of a tag.
    pub(super) fn last(&self, device: usize, tag: usize) -> Sample {
        self.devices[device].tags[tag].last.clone()
    }

    /// Returns the index of a readable tag.
    pub(super) fn find_readable(&self, device: usize, tag: &str) -> Option<usize> {
        let tags = &self.devices[device].tags;
        tags.binary_search_by(|state| state.name.as_str().cmp(tag)).ok().filter(|index| tags[*index].is_readable)
    }

    /// Returns whether the tag, or a tag that it verifies, was written after the last reading.
    pub(super) fn is_outdated(&self, device: usize, tag: usize) -> bool {
        self.devices[device].tags[tag].is_outdated
    }

    /// Returns the last sample of a tag for a client. A pushed value is stale if the tag was set to another value after the push.
    pub(super) fn measured(&self, device: usize, tag: usize) -> Measured {
        let TagState { last, quality_message, is_outdated, pushed, .. } = &self.devices[device].tags[tag];
        if *is_outdated && pushed.is_some() && last.quality == Quality::Good {
            let quality_message = Some("the device has not sent the value since the last write".into());
            return Measured { sample: Sample { quality: STALE, ..last.clone() }, quality_message };
        }
        Measured { sample: last.clone(), quality_message: quality_message.clone() }
    }

    /// Returns whether each device delivers usable values.
    pub(super) fn statuses(&self) -> Vec<ValueStatus> {
        self.devices.iter().map(DeviceValues::status).collect()
    }

    /// Reports the readings of one response, which arrived at `time`.
    pub(super) fn report_readings(&mut self, device: usize, tags: &[usize], readings: Vec<Reading>, time: Timestamp) {
        for (tag, reading) in tags.iter().zip(readings) {
            self.devices[device].tags[*tag].is_outdated = false;
            self.devices[device].report_reading(&*self.sink, *tag, reading, Duration::ZERO, time);
        }
    }

    /// Reports a change between two polls. It may be older than the last write, so the tag still counts as outdated.
    pub(super) fn report_change(&mut self, device: usize, tag: usize, reading: Reading) {
        self.devices[device].report_reading(&*self.sink, tag, reading, Duration::ZERO, self.clock.now());
    }

    /// Reports that a request for these tags failed. The bad samples carry the last value.
    pub(super) fn report_failure(&mut self, device: usize, tags: impl IntoIterator<Item = usize>, error: &DriverError) {
        let now = self.clock.now();
        let message = error.to_string();
        for tag in tags {
            self.devices[device].tags[tag].count_fault(true);
            self.devices[device].report(&*self.sink, tag, Quality::Bad(error.reason()), Some(&message), now);
        }
    }

    /// Reports a failure for all tags of a device.
    pub(super) fn report_device_failure(&mut self, device: usize, error: &DriverError) {
        self.report_failure(device, 0..self.devices[device].tags.len(), error);
    }

    /// Stores a pushed reading.
    pub(super) fn store_pushed(&mut self, device: usize, tag: usize, reading: Reading, at: Instant) {
        let tag = &mut self.devices[device].tags[tag];
        (tag.pushed, tag.is_superseded) = (Some(Box::new((reading, at))), false);
        tag.is_outdated = false;
    }

    /// Records that a write was sent. If "on" and then "off" are commanded, an "off" that was pushed before both must not confirm the
    /// second command.
    pub(super) fn record_write(&mut self, device: usize, tag: usize, value: &Value) {
        let tags = &mut self.devices[device].tags;
        let readback = tags[tag].readback.as_ref().and_then(|name| tags.binary_search_by_key(&name, |tag| &tag.name).ok()).unwrap_or(tag);
        for index in [tag, readback] {
            let state = &mut tags[index];
            // A device need not push an unchanged value. Verification itself waits for a pushed readback.
            let is_unchanged = state.last.value.as_ref().is_some_and(|last| last.within(value, 0.0));
            state.is_outdated = state.pushed.is_none() || !(index == readback || is_unchanged);
        }
        let readback = &mut tags[readback];
        readback.is_superseded |= readback.pushed.is_some() && !readback.last.value.as_ref().is_some_and(|last| last.within(value, 0.0));
    }

    /// Returns the last sample of a tag, for verifying a write. It is stale if it is superseded, or if the device is still settling.
    pub(super) fn read_back(&self, device: usize, tag: usize, is_settling: bool) -> Sample {
        let TagState { last, is_superseded, .. } = &self.devices[device].tags[tag];
        Sample {
            quality: if (*is_superseded || is_settling) && last.quality == Quality::Good { STALE } else { last.quality },
            ..last.clone()
        }
    }

    /// Marks the pushed values of a device as being of unknown age, because updates may have been missed.
    pub(super) fn mark_pushed_stale(&mut self, device: usize) {
        for pushed in self.devices[device].tags.iter_mut().filter_map(|tag| tag.pushed.as_mut()) {
            if let Reading::Value(value) | Reading::Timestamped(value, _) = &pushed.0 {
                pushed.0 = Reading::UnknownAge(value.clone());
            }
        }
    }

    /// Reports the stored pushed readings of these tags, with the quality that their current age gives them.
    pub(super) fn report_pushed(&mut self, device: usize, tags: &[usize], at: Instant) {
        let now = self.clock.now();
        let device = &mut self.devices[device];
        for &tag in tags {
            let not_received = || (Reading::Bad(BadReason::NotYetRead, "no message has been received for this tag yet".into()), at);
            let (reading, received_at) = device.tags[tag].pushed.as_deref().cloned().unwrap_or_else(not_received);
            device.report_reading(&*self.sink, tag, reading, at.saturating_duration_since(received_at), now);
        }
    }
}

impl TagState {
    /// Returns the timestamp of a sample that is reported at `now`.
    fn next_time(&self, now: Timestamp) -> Timestamp {
        now.max(Timestamp(self.last.time.0.saturating_add(1)))
    }

    const fn count_fault(&mut self, is_fault: bool) {
        self.faults = if is_fault { self.faults.saturating_add(1) } else { 0 };
    }
}

impl DeviceValues {
    fn status(&self) -> ValueStatus {
        let readable = || self.tags.iter().filter(|tag| tag.is_readable && !tag.is_on_request);
        let Some(first) = readable().next() else { return ValueStatus::Usable };
        // With `max_age`, a new owner cannot judge a silent device until a value has arrived or `max_age` has passed.
        if readable().any(|tag| tag.faults == 0 && (tag.has_been_usable || self.max_age == Duration::MAX)) {
            ValueStatus::Usable
        } else if readable().all(|tag| tag.faults >= OFFLINE_AFTER) {
            ValueStatus::Unusable(format!(
                "no tag has a usable value; {}: {}",
                first.name,
                first.quality_message.as_deref().unwrap_or_default()
            ))
        } else {
            ValueStatus::Unknown
        }
    }

    /// Determines the quality of a reading that arrived `age` ago, and reports it.
    fn report_reading(&mut self, sink: &dyn SampleSink, tag: usize, reading: Reading, age: Duration, now: Timestamp) {
        let is_awaited = matches!(reading, Reading::UnknownAge(_) | Reading::Bad(BadReason::NotYetRead, _));
        let problem = match reading {
            Reading::Value(value) => self.store_value(tag, value, Some(age)),
            Reading::Timestamped(value, time) => self.store_value(tag, value, Some(age.max(now.saturating_since(time)))),
            Reading::UnknownAge(value) => self.store_value(tag, value, None),
            Reading::Array(array) => {
                let summary = Value::Text(array.summary());
                sink.array(&self.name, &self.tags[tag].name, array, self.tags[tag].next_time(now));
                self.store_value(tag, summary, Some(age))
            }
            Reading::Bad(reason, message) => Some((Quality::Bad(reason), message)),
            Reading::Degraded { value, quality, message, keeps_last_good } => {
                if value.is_some() {
                    self.tags[tag].last.value = value;
                }
                self.report(sink, tag, quality, Some(&message), now);
                if !keeps_last_good {
                    sink.mark_unreliable(&self.name, &self.tags[tag].name);
                }
                return;
            }
        };
        let is_fault = match &problem {
            _ if is_awaited => age > self.max_age,
            Some((Quality::Bad(reason), _)) => *reason != BadReason::NoValue,
            Some((quality, _)) => *quality == STALE,
            None => false,
        };
        self.tags[tag].count_fault(is_fault);
        self.tags[tag].has_been_usable |= !is_awaited && !is_fault;
        let Some((quality, message)) = problem else { return self.report(sink, tag, Quality::Good, None, now) };
        self.report(sink, tag, quality, Some(&message), now);
        sink.mark_unreliable(&self.name, &self.tags[tag].name);
    }

    /// Stores a value of the given age. Returns its quality and a message if the quality is not good.
    fn store_value(&mut self, tag: usize, value: Value, age: Option<Duration>) -> Option<(Quality, String)> {
        let tag = &mut self.tags[tag];
        let outside = tag.valid.filter(|valid| value.as_f64().is_some_and(|number| number < valid.min || number > valid.max));
        tag.last.value = Some(value);
        match (age, outside) {
            (None, _) => Some((STALE, "the value's age is unknown until the device sends it again".into())),
            (Some(age), _) if age > self.max_age => {
                Some((STALE, format!("the value is older than the device's max_age of {:?}", self.max_age)))
            }
            (_, Some(Limits { min, max })) => {
                Some((Quality::Uncertain(UncertainReason::OutOfRange), format!("the valid range is {min} to {max}")))
            }
            (_, None) => None,
        }
    }

    fn report(&mut self, sink: &dyn SampleSink, index: usize, quality: Quality, message: Option<&str>, now: Timestamp) {
        let tag = &mut self.tags[index];
        if !tag.is_readable {
            return;
        }
        if tag.quality_message.as_deref() != message {
            tag.quality_message = message.map(str::to_owned);
            sink.set_quality_message(&self.name, &tag.name, message);
        }
        tag.last.time = tag.next_time(now);
        tag.last.quality = quality;
        sink.sample(&self.name, &tag.name, index, tag.last.clone());
    }
}
