//! Routes incoming messages to tags by topic, and buffers the resulting updates until the bus takes
//! them. Does no I/O.
//!
//! The router also remembers the state that its connection has received. That state decides when a
//! state request is due, and is passed on to the next router when the connection outlives a
//! configuration change.

use super::value::{Message, quoted};
use crate::bus::UnchangedDevices;
use crate::driver::{DriverError, Pushed, Reading, WriteRequest};
use crate::undelivered::Undelivered;
use labkeeper_model::site::{DeviceSpec, MqttRequest, TagSpec, has_same_reading};
use labkeeper_model::{BadReason, Name, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The number of updates that may be buffered during a command, in addition to two for each
/// listener. At 50,000 values a second, that covers one second and takes 3 MB. Beyond this limit,
/// only the latest updates are kept.
const BACKLOG_MAX: usize = 50_000;
/// How often a state request is sent while values are missing. A device may announce itself before
/// it subscribes, and so miss the first.
const REQUESTS_MAX: u8 = 3;
/// The minimum delay between these requests. All of them fit into an interlock's default `max_age`
/// of 5 s.
const REQUEST_RETRY_DELAY: Duration = Duration::from_secs(1);
/// A smaller change between the clocks is drift, or a delay between reading them. A correction of
/// the site time is at least twice as large.
const TIME_STEP_NS_MIN: u64 = 1_000_000_000;

#[derive(Clone, Copy)]
enum Listener {
    Tag { device: usize, tag: usize },
    Availability { device: usize, index: usize },
}

struct DeviceState {
    name: Name,
    /// The configuration without its tags.
    spec: DeviceSpec,
    /// Sorted by name.
    tags: Vec<TagState>,
    /// The last report on each availability topic. An error means offline.
    availability: Vec<Option<Result<(), DriverError>>>,
}

struct TagState {
    name: Name,
    spec: TagSpec,
    received: Received,
}

/// The state that a connection has received for one tag.
#[derive(Clone, Default)]
struct Received {
    /// The last reading. A value without a timestamp of its own has its arrival time.
    last: Option<Reading>,
    /// Whether a live message has arrived since the device was last offline.
    is_live: bool,
    has_had_value: bool,
}

/// The progress of one device's state request.
#[derive(Default)]
struct PendingRequest {
    sent: u8,
    sent_at: Option<Timestamp>,
}

/// The subscriptions of one connection, and their buffered updates.
pub(super) struct TopicRouter {
    devices: Vec<DeviceState>,
    listeners: BTreeMap<String, Vec<Listener>>,
    listeners_count: usize,
    /// By device index.
    requests: BTreeMap<usize, PendingRequest>,
    updates: Vec<Pushed>,
    /// By device and tag.
    pub(super) undelivered: Undelivered<(usize, usize)>,
    /// The site time minus the boot time when they were last read.
    clock_offset_ns: Option<i64>,
}

impl TopicRouter {
    /// Collects the value, reply and availability topics of these devices, which are sorted by
    /// name.
    pub(super) fn new(devices: &[(Name, DeviceSpec)]) -> Self {
        let mut listeners: BTreeMap<String, Vec<Listener>> = BTreeMap::new();
        let mut requests = BTreeMap::new();
        for (device, (_, spec)) in devices.iter().enumerate() {
            for (index, online) in spec.mqtt.online.iter().enumerate() {
                listeners
                    .entry(online.topic.clone())
                    .or_default()
                    .push(Listener::Availability { device, index });
            }

            for (tag, tag_spec) in spec.tags.values().enumerate() {
                let Some(source) = tag_spec.source.mqtt() else {
                    continue;
                };
                if let Some(topic) = &source.topic {
                    listeners
                        .entry(topic.clone())
                        .or_default()
                        .push(Listener::Tag { device, tag });
                }
                if let Some(reply) = &source.reply {
                    listeners.entry(reply.topic.clone()).or_default();
                }
            }

            if spec.mqtt.request.is_some() {
                requests.insert(device, PendingRequest::default());
            }
        }

        let devices = devices
            .iter()
            .map(|(name, spec)| DeviceState::new(name.clone(), spec.clone()))
            .collect();
        Self {
            devices,
            listeners_count: listeners.values().map(Vec::len).sum(),
            listeners,
            requests,
            updates: vec![],
            undelivered: Undelivered::default(),
            clock_offset_ns: None,
        }
    }

    /// Moves the times of the received values with a correction of the site time, so that they keep
    /// their ages. Returns `now`.
    pub(super) fn follow_clock(&mut self, now: Timestamp, boot_ns: u64) -> Timestamp {
        let offset = now.0.saturating_sub_unsigned(boot_ns);
        let step = offset.saturating_sub(self.clock_offset_ns.replace(offset).unwrap_or(offset));
        if step.unsigned_abs() >= TIME_STEP_NS_MIN {
            for tag in self.devices.iter_mut().flat_map(|device| &mut device.tags) {
                if let Some(Reading::Timestamped(_, time)) = &mut tag.received.last {
                    time.0 = time.0.saturating_add(step);
                }
            }
        }

        now
    }

    /// Returns the topics to subscribe to.
    pub(super) fn subscriptions(&self) -> Vec<String> {
        self.listeners.keys().cloned().collect()
    }

    /// Takes over the state from the previous router of the same connection, as far as it is valid
    /// under the new configuration. Refusals are not taken over, because all topics are subscribed
    /// to again. Returns the topics that are not needed any more.
    pub(super) fn inherit(&mut self, previous: &Self) -> Vec<String> {
        self.clock_offset_ns = previous.clock_offset_ns;
        for (device, new) in self.devices.iter_mut().enumerate() {
            let Ok(found) = previous
                .devices
                .binary_search_by(|old| old.name.cmp(&new.name))
            else {
                continue;
            };
            let old = &previous.devices[found];

            if old.spec.mqtt.online == new.spec.mqtt.online {
                new.availability.clone_from(&old.availability);
                new.availability
                    .iter_mut()
                    .filter(|report| matches!(report, Some(Err(DriverError::Permanent { .. }))))
                    .for_each(|report| *report = None);
                self.updates
                    .extend(new.offline_reason().map(|error| Pushed::Offline {
                        device,
                        error: error.clone(),
                    }));
            }

            for (tag, state) in new.tags.iter_mut().enumerate() {
                let Some(former) = old.position(&state.name).map(|index| &old.tags[index]) else {
                    continue;
                };
                let is_refused = matches!(
                    former.received.last,
                    Some(Reading::Bad(BadReason::Configuration, _))
                );
                if !is_refused
                    && has_same_reading((&old.spec, &former.spec), (&new.spec, &state.spec))
                {
                    state.received = former.received.clone();
                    self.updates
                        .extend(state.received.last.clone().map(|reading| Pushed::Reading {
                            device,
                            tag,
                            reading,
                        }));
                }
            }
        }

        previous
            .listeners
            .keys()
            .filter(|topic| !self.listeners.contains_key(*topic))
            .cloned()
            .collect()
    }

    /// Runs `report`, and discards the updates that it makes for unchanged devices. The bus has
    /// kept their values and ages.
    pub(super) fn for_changed<T>(
        &mut self,
        unchanged: &UnchangedDevices,
        report: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let known = self.updates.len();
        let result = report(self);

        let mut added = self.updates.split_off(known);
        added.retain(|update| match update {
            Pushed::Reading { device, .. } | Pushed::Offline { device, .. } => {
                !unchanged.values().any(|index| index == device)
            }
            _ => true,
        });

        self.updates.append(&mut added);
        result
    }

    /// Handles an incoming message. A retained message never replaces received state, which may be
    /// newer.
    pub(super) fn handle_message(&mut self, message: &Message<'_>, now: Timestamp) {
        for &listener in self.listeners.get(message.topic).into_iter().flatten() {
            match listener {
                Listener::Tag { device, tag } => {
                    let DeviceState { spec, tags, .. } = &mut self.devices[device];
                    if tags[tag].is_retained_with_time(message, now) {
                        self.updates.push(Pushed::Retained { device, tag });
                    }

                    let reading = tags[tag].handle_message(spec, message, now);
                    self.updates.extend(reading.map(|reading| Pushed::Reading {
                        device,
                        tag,
                        reading,
                    }));
                }
                Listener::Availability { device, index } => {
                    let state = &mut self.devices[device];
                    if message.is_retained && state.availability[index].is_some() {
                        continue;
                    }

                    let text = message.text();
                    let online = &state.spec.mqtt.online[index].is;
                    let report = if text == online {
                        Ok(())
                    } else {
                        let reason = format!(
                            "{} reports {}, not '{online}'; check the device and its network",
                            message.topic,
                            quoted(text)
                        );
                        Err(DriverError::unreachable(reason))
                    };

                    // The first report counts as a change, because the device may have started
                    // after the requests were sent.
                    let is_change = state.availability[index]
                        .as_ref()
                        .is_none_or(Result::is_err);
                    if is_change && report.is_ok() && state.spec.mqtt.request.is_some() {
                        self.requests.insert(device, PendingRequest::default());
                    }

                    self.updates
                        .push(state.set_availability(device, index, report));
                }
            }
        }

        if self.updates.len() > 2 * self.listeners_count + BACKLOG_MAX {
            self.keep_latest();
        }
    }

    /// Reports that the broker refused the subscription to `topic`.
    pub(super) fn handle_refusal(&mut self, topic: &str, reason: &str) {
        for &listener in self.listeners.get(topic).into_iter().flatten() {
            self.updates.push(match listener {
                Listener::Tag { device, tag } => {
                    let reading = Reading::Bad(BadReason::Configuration, reason.into());
                    self.devices[device].tags[tag].received.last = Some(reading.clone());
                    Pushed::Reading {
                        device,
                        tag,
                        reading,
                    }
                }
                Listener::Availability { device, index } => self.devices[device].set_availability(
                    device,
                    index,
                    Err(DriverError::permanent(reason)),
                ),
            });
        }
    }

    /// Records that a command was sent. A different earlier value must not be passed on as current,
    /// or it could confirm a later command.
    pub(super) fn handle_write(&mut self, request: &WriteRequest) {
        let device = &mut self.devices[request.device];
        let readback = device.tags[request.tag]
            .spec
            .verify
            .as_ref()
            .and_then(|verify| device.position(&verify.readback));

        let received = &mut device.tags[readback.unwrap_or(request.tag)].received;
        if !matches!(&received.last, Some(Reading::Timestamped(value, _)) if value.within(&request.value, 0.0))
        {
            received.mark_stale();
        }
    }

    /// Reports the tags that have had no message. Some brokers accept a subscription that their
    /// access list denies, and deliver nothing.
    pub(super) fn report_missing(&mut self) {
        for (device, state) in self.devices.iter().enumerate() {
            for (tag, state) in state
                .tags
                .iter()
                .enumerate()
                .filter(|(_, state)| state.received.last.is_none())
            {
                let Some(topic) = state.topic() else { continue };
                let message = format!(
                    "no message has been received on {topic} yet; check the topic and the broker's access list"
                );
                self.updates.push(Pushed::Reading {
                    device,
                    tag,
                    reading: Reading::Bad(BadReason::NotYetRead, message),
                });
            }
        }
    }

    /// Returns whether a state request may become due.
    pub(super) fn has_pending_requests(&self) -> bool {
        !self.requests.is_empty()
    }

    /// Returns the state requests to send now. A device is asked only while it is not offline and
    /// one of its tags has had no live message.
    pub(super) fn take_due_requests(&mut self, now: Timestamp) -> Vec<MqttRequest> {
        let mut due = vec![];
        self.requests.retain(|&device, pending| {
            if pending
                .sent_at
                .is_some_and(|at| now.saturating_since(at) < REQUEST_RETRY_DELAY)
            {
                return true;
            }

            let device = &self.devices[device];
            if device.offline_reason().is_some()
                || device
                    .tags
                    .iter()
                    .all(|tag| tag.topic().is_none() || tag.received.is_live)
            {
                return false;
            }

            due.extend(device.spec.mqtt.request.clone());
            *pending = PendingRequest {
                sent: pending.sent + 1,
                sent_at: Some(now),
            };
            pending.sent < REQUESTS_MAX
        });

        due
    }

    /// Takes the buffered updates in their order of arrival, or returns `None` if there are none.
    pub(super) fn take(&mut self) -> Option<Vec<Pushed>> {
        Some(std::mem::take(&mut self.updates)).filter(|updates| !updates.is_empty())
    }

    fn keep_latest(&mut self) {
        let mut read = BTreeSet::new();
        let mut offline = BTreeSet::new();
        let mut online = BTreeSet::new();

        // `retain` below keeps the first update that it sees, so the newest must come first.
        self.updates.reverse();
        let mut dropped: BTreeMap<(usize, usize), u64> = BTreeMap::new();
        self.updates.retain(|update| match *update {
            Pushed::Reading { device, tag, .. } if read.insert((device, tag)) => true,
            Pushed::Reading { device, tag, .. } => {
                *dropped.entry((device, tag)).or_default() += 1;
                false
            }
            Pushed::Dropped { device, tag, count } => {
                *dropped.entry((device, tag)).or_default() += count;
                false
            }
            Pushed::Offline { device, .. } => offline.insert(device),
            Pushed::Online { device } => online.insert(device),
            Pushed::Block(_)
            | Pushed::Overtaken(..)
            | Pushed::Changes(_)
            | Pushed::Retained { .. }
            | Pushed::Unmonitored { .. } => true,
        });

        self.updates.extend(
            dropped
                .into_iter()
                .map(|((device, tag), count)| Pushed::Dropped { device, tag, count }),
        );
        self.updates.reverse();
    }
}

impl Drop for TopicRouter {
    fn drop(&mut self) {
        for update in &self.updates {
            match *update {
                Pushed::Reading {
                    device,
                    tag,
                    reading: Reading::Value(_) | Reading::Timestamped(..),
                } => self.undelivered.add((device, tag), 1),
                Pushed::Dropped { device, tag, count } => {
                    self.undelivered.add((device, tag), count)
                }
                _ => {}
            }
        }
    }
}

impl DeviceState {
    fn new(name: Name, mut spec: DeviceSpec) -> Self {
        let tags = std::mem::take(&mut spec.tags)
            .into_iter()
            .map(|(name, spec)| TagState {
                name,
                spec,
                received: Received::default(),
            });
        Self {
            name,
            tags: tags.collect(),
            availability: vec![None; spec.mqtt.online.len()],
            spec,
        }
    }

    fn position(&self, name: &Name) -> Option<usize> {
        self.tags.binary_search_by(|tag| tag.name.cmp(name)).ok()
    }

    /// Returns the report of the first availability topic that says offline.
    fn offline_reason(&self) -> Option<&DriverError> {
        self.availability
            .iter()
            .find_map(|report| report.as_ref()?.as_ref().err())
    }

    /// Stores the report of one availability topic, and returns the availability of the device.
    fn set_availability(
        &mut self,
        device: usize,
        index: usize,
        report: Result<(), DriverError>,
    ) -> Pushed {
        self.availability[index] = Some(report);
        let Some(error) = self.offline_reason().cloned() else {
            return Pushed::Online { device };
        };
        self.tags
            .iter_mut()
            .for_each(|tag| tag.received.mark_stale());
        Pushed::Offline { device, error }
    }
}

impl TagState {
    fn topic(&self) -> Option<&str> {
        self.spec.source.mqtt()?.topic.as_deref()
    }

    fn is_retained_with_time(&self, message: &Message<'_>, now: Timestamp) -> bool {
        let source = self.spec.source.mqtt();
        let Some(source) = source.filter(|source| message.is_retained && source.time.is_some())
        else {
            return false;
        };

        let reading = message.reading(&self.spec, source, now);
        matches!(reading, Reading::Timestamped(..))
    }

    /// Returns the reading that a message gives, or `None` if the tag stays as it is.
    fn handle_message(
        &mut self,
        device: &DeviceSpec,
        message: &Message<'_>,
        now: Timestamp,
    ) -> Option<Reading> {
        let source = self.spec.source.mqtt()?;
        let received = &mut self.received;
        if message.is_retained && received.last.is_some() {
            return None;
        }

        // Without `partial`, a message may omit a value only if `max_age` makes it stale. Otherwise
        // a missing sensor would stay good.
        let max_age = self.spec.max_age.or(device.max_age);
        let may_omit = device.mqtt.is_partial || (max_age.is_some() && received.has_had_value);
        // In a partial message, `null` in place of the enclosing object means that the value is
        // gone, not that it is unchanged.
        let is_gone = |pointer: &str| device.mqtt.is_partial && message.has_null_parent(pointer);

        let reading = if message.contradicts(source) {
            // Several sensors may share a topic. The message of another one never renews the age.
            if max_age.is_some() && received.has_had_value {
                return None;
            }
            message.reading(&self.spec, source, now)
        } else if may_omit
            && source
                .json
                .as_deref()
                .is_some_and(|pointer| message.lacks(pointer) && !is_gone(pointer))
        {
            // A partial message shows that the value is unchanged, so its age starts again. A value
            // that is already stale stays stale.
            let max_age = max_age.filter(|_| device.mqtt.is_partial && source.time.is_none())?;
            match &received.last {
                Some(Reading::Timestamped(value, at)) if now.saturating_since(*at) <= max_age => {
                    Reading::Value(value.clone())
                }
                _ => return None,
            }
        } else {
            message.reading(&self.spec, source, now)
        };

        received.has_had_value |= !matches!(reading, Reading::Bad(..));
        received.is_live |= !message.is_retained;
        received.last = Some(match reading.clone() {
            Reading::Value(value) => Reading::Timestamped(value, now),
            other => other,
        });
        Some(reading)
    }
}

impl Received {
    /// Marks the value as being of unknown age, because it may have changed.
    fn mark_stale(&mut self) {
        self.is_live = false;
        if let Some(Reading::Timestamped(value, _)) = &self.last {
            self.last = Some(Reading::UnknownAge(value.clone()));
        }
    }
}

#[cfg(test)]
#[path = "topics_tests.rs"]
mod tests;
