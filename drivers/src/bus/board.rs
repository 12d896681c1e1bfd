//! What was last read of each tag: makes the samples that leave the bus, and gives each its quality.
//!
//! A sample's time is the wall clock's, but later than the tag's last one in any case, because the clock of a computer
//! may stand still or step back and whoever keeps history relies on the order.
//!
//! What a device has pushed is kept, and stated again at each poll until it is too old. So nobody behind the bus needs to know which
//! tags are asked for and which are told: silence means the same for both.
//!
//! It knows nothing of requests.

use super::{BusSpec, Sink};
use crate::clock::Clock;
use crate::driver::{DriverError, Reading};
use labkeeper_model::site::{DeviceSpec, Limits, TagSpec};
use labkeeper_model::{BadReason, Name, Quality, Sample, Timestamp, UncertainReason, Value};
use std::sync::Arc;
use std::time::{Duration, Instant};

const STALE: Quality = Quality::Uncertain(UncertainReason::Stale);

struct Device {
    name: Name,
    max_age: Duration,
    tags: Vec<Tag>,
}

struct Tag {
    name: Name,
    is_readable: bool,
    valid: Option<Limits>,
    last: Sample,
    /// Why the last sample is not good.
    why: Option<String>,
    /// What was pushed last, and when it came.
    told: Option<Box<(Reading, Instant)>>,
    /// Another value was commanded since, so it confirms no command.
    is_overtaken: bool,
    /// The tag that shows what this one is set to, if that is another.
    readback: Option<Name>,
}

/// The last readings of one bus, and where they are reported to.
pub(super) struct Board {
    sink: Arc<dyn Sink>,
    clock: Arc<dyn Clock>,
    devices: Vec<Device>,
}

impl Board {
    /// An empty board; devices and tags are numbered in the order of their names.
    pub(super) fn new(spec: &BusSpec, sink: Arc<dyn Sink>, clock: Arc<dyn Clock>) -> Self {
        let tag = |(name, tag): (&Name, &TagSpec)| {
            let last = Sample { time: Timestamp(i64::MIN), value: None, quality: Quality::Bad(BadReason::NotYetRead) };
            let readback = tag.verify.as_ref().map(|verify| verify.readback.clone());
            Tag {
                name: name.clone(),
                is_readable: tag.access.is_readable(),
                valid: tag.valid,
                last,
                why: None,
                told: None,
                is_overtaken: false,
                readback,
            }
        };
        let device = |(name, device): (&Name, &DeviceSpec)| Device {
            name: name.clone(),
            max_age: device.max_age.unwrap_or(Duration::MAX),
            tags: device.tags.iter().map(tag).collect(),
        };
        Self { sink, clock, devices: spec.devices.iter().map(device).collect() }
    }

    /// The last sample of a tag.
    pub(super) fn last(&self, device: usize, tag: usize) -> Sample {
        self.devices[device].tags[tag].last.clone()
    }

    /// What one answer holds.
    pub(super) fn answered(&mut self, device: usize, tags: &[usize], readings: Vec<Reading>) {
        let now = self.clock.now();
        for (tag, reading) in tags.iter().zip(readings) {
            self.devices[device].judge(&*self.sink, *tag, reading, Duration::ZERO, now);
        }
    }

    /// A request for these tags came to nothing; their samples carry the last value.
    pub(super) fn failed(&mut self, device: usize, tags: impl IntoIterator<Item = usize>, error: &DriverError) {
        let (now, why) = (self.clock.now(), error.to_string());
        for tag in tags {
            self.devices[device].report(&*self.sink, tag, Quality::Bad(error.reason()), Some(&why), now);
        }
    }

    /// No reading of the whole device came to anything.
    pub(super) fn all_failed(&mut self, device: usize, error: &DriverError) {
        self.failed(device, 0..self.devices[device].tags.len(), error);
    }

    /// Keeps what was pushed.
    pub(super) fn keep(&mut self, device: usize, tag: usize, reading: Reading, at: Instant) {
        let tag = &mut self.devices[device].tags[tag];
        (tag.told, tag.is_overtaken) = (Some(Box::new((reading, at))), false);
    }

    /// A command has left. After "on" and "off", an "off" that was pushed before both says nothing of the second.
    pub(super) fn commanded(&mut self, device: usize, tag: usize, value: &Value) {
        let tags = &mut self.devices[device].tags;
        let readback = tags[tag].readback.as_ref().and_then(|name| tags.binary_search_by_key(&name, |tag| &tag.name).ok()).unwrap_or(tag);
        let readback = &mut tags[readback];
        readback.is_overtaken |= readback.told.is_some() && !readback.last.value.as_ref().is_some_and(|last| last.within(value, 0.0));
    }

    /// The last sample of a tag, for what it is worth to somebody who reads a command back.
    pub(super) fn read_back(&self, device: usize, tag: usize) -> Sample {
        let Tag { last, is_overtaken, .. } = &self.devices[device].tags[tag];
        Sample { quality: if *is_overtaken && last.quality == Quality::Good { STALE } else { last.quality }, ..last.clone() }
    }

    /// What the device has pushed so far may have been outdated unheard.
    pub(super) fn doubt(&mut self, device: usize) {
        for told in self.devices[device].tags.iter_mut().filter_map(|tag| tag.told.as_mut()) {
            if let Reading::Value(value) | Reading::Dated(value, _) = &told.0 {
                told.0 = Reading::Undated(value.clone());
            }
        }
    }

    /// Reports what was pushed of these tags, for what it is worth by now.
    pub(super) fn state(&mut self, device: usize, tags: &[usize], at: Instant) {
        let (now, device) = (self.clock.now(), &mut self.devices[device]);
        for &tag in tags {
            let nothing = || (Reading::Bad(BadReason::NotYetRead, "no message has come for it yet".into()), at);
            let (reading, came) = device.tags[tag].told.as_deref().cloned().unwrap_or_else(nothing);
            device.judge(&*self.sink, tag, reading, at.saturating_duration_since(came), now);
        }
    }
}

impl Device {
    /// Reports the device's own word, which came so long ago.
    fn judge(&mut self, sink: &dyn Sink, tag: usize, reading: Reading, held: Duration, now: Timestamp) {
        let doubt = match reading {
            Reading::Value(value) => self.take(tag, value, Some(held)),
            Reading::Dated(value, time) => self.take(tag, value, Some(held.max(now.saturating_since(time)))),
            Reading::Undated(value) => self.take(tag, value, None),
            Reading::Bad(reason, why) => Some((Quality::Bad(reason), why)),
        };
        let Some((quality, why)) = doubt else { return self.report(sink, tag, Quality::Good, None, now) };
        self.report(sink, tag, quality, Some(&why), now);
        sink.no_value(&self.name, &self.tags[tag].name);
    }

    /// Takes a value of this age over; what speaks against it, if anything does.
    fn take(&mut self, tag: usize, value: Value, age: Option<Duration>) -> Option<(Quality, String)> {
        let tag = &mut self.tags[tag];
        let outside = tag.valid.filter(|valid| value.as_f64().is_some_and(|number| number < valid.min || number > valid.max));
        tag.last.value = Some(value);
        match (age, outside) {
            (None, _) => Some((STALE, "its age is unknown until the device says it again".into())),
            (Some(age), _) if age > self.max_age => Some((STALE, format!("it is older than the device's max_age of {:?}", self.max_age))),
            (_, Some(Limits { min, max })) => Some((Quality::Uncertain(UncertainReason::OutOfRange), format!("valid are {min} to {max}"))),
            (_, None) => None,
        }
    }

    fn report(&mut self, sink: &dyn Sink, place: usize, quality: Quality, why: Option<&str>, now: Timestamp) {
        let tag = &mut self.tags[place];
        if !tag.is_readable {
            return;
        }
        if tag.why.as_deref() != why {
            tag.why = why.map(str::to_owned);
            sink.why(&self.name, &tag.name, why);
        }
        tag.last.time = now.max(Timestamp(tag.last.time.0.saturating_add(1)));
        tag.last.quality = quality;
        sink.sample(&self.name, &tag.name, place, tag.last.clone());
    }
}
