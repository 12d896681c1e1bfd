//! Assigns the quality of one device's readings from their age, their valid range and the device's
//! liveness, and passes them to the sink.

use super::liveness::{Liveness, Unchanged, Verdict};
use super::overtaken::RecentPolls;
use super::requirements::{Polled, Requirements};
use super::{SampleSink, timer};
use crate::driver::{NOT_LIVE, Reading};
use crate::health::OFFLINE_AFTER;
use labkeeper_model::site::Limits;
use labkeeper_model::{BadReason, Name, Quality, Sample, Timestamp, UncertainReason, Value};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

pub(super) const STALE: Quality = Quality::Uncertain(UncertainReason::Stale);

/// Whether a device delivers usable values. It is independent of the device's health, and affects
/// neither writes nor ownership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ValueStatus {
    /// At least one tag shows no fault, or the device has no readable tag.
    Usable,
    /// Some tags are usable, but a requirement is not met. Holds a message for users.
    Restricted(String),
    /// It is too early to know.
    Unknown,
    /// Every readable tag has failed several times in a row, or has had no update within `max_age`,
    /// or the `alive` tag shows that the device has stopped. Holds a message for users.
    Unusable(String),
}

#[derive(Clone)]
pub(super) struct DeviceValues {
    pub name: Name,
    pub max_age: Duration,
    pub tags: Vec<TagState>,
    pub liveness: Option<Box<Liveness>>,
    pub requirements: Requirements,
    /// Why the server does not report the changes of some monitored tags.
    pub unmonitored: Option<String>,
    /// When pushed updates were last lost.
    pub dropped_at: Option<Instant>,
    /// When each tag, or a tag that it verifies, was last written. Only tags with a pushed reading
    /// are listed.
    pub written_at: BTreeMap<usize, Instant>,
}

#[derive(Clone)]
pub(super) struct TagState {
    pub name: Name,
    pub is_readable: bool,
    pub is_writable: bool,
    /// Whether the tag is read only on request. Its samples then do not show whether the device
    /// currently delivers values.
    pub is_on_request: bool,
    /// This and the other rare parts are boxed, to keep the state of most tags small.
    pub valid: Option<Box<Limits>>,
    /// The tag's own `max_age`.
    pub max_age: Option<Duration>,
    /// Gives an age to a polled value without a time. Set if the tag has its own `max_age`.
    pub unchanged: Option<Box<Unchanged>>,
    /// Set if the tag has a monitor.
    pub recent_polls: Option<Box<RecentPolls>>,
    /// Whether the last sample would be good if the device were known to be running.
    pub awaits_liveness: bool,
    pub last: Sample,
    /// The message that explains why the last sample is not good.
    pub quality_message: Option<String>,
    /// The number of consecutive samples that show a fault. A device's own report that it has no
    /// measurement is not a fault.
    pub faults: u32,
    /// Whether the device has ever sent a current value for this tag, or reported that it has no
    /// measurement.
    pub has_been_usable: bool,
    /// The last pushed reading, and when it arrived.
    pub pushed: Option<Box<(Reading, Instant)>>,
    /// The last timestamp from the device, and its age on arrival.
    pub arrival_age: Option<Box<(Timestamp, Duration)>>,
    /// A different value was commanded after the last push, so the pushed value cannot confirm a
    /// command.
    pub is_superseded: bool,
    /// The tag, or a tag that it verifies, was written after the last reading.
    pub is_outdated: bool,
    /// The tag that is read to verify writes to this one, if one is configured.
    pub readback: Option<Name>,
}

/// Returns whether a quality claims that the value is the device's current one.
const fn is_current(quality: Quality) -> bool {
    matches!(
        quality,
        Quality::Good | Quality::Uncertain(UncertainReason::OutOfRange)
    )
}

/// Returns the message for a value that is older than the `max_age` of its tag or its device.
pub(super) fn too_old(owner: &str, max_age: Duration) -> String {
    format!("the value is older than the {owner}'s max_age of {max_age:?}")
}

impl TagState {
    /// Returns the timestamp of a sample that is reported at `now`.
    fn next_time(&self, now: Timestamp) -> Timestamp {
        now.max(Timestamp(self.last.time.0.saturating_add(1)))
    }

    /// Returns the age of a value with a timestamp. The site time counts only on arrival, so a
    /// later correction does not age the value.
    fn age_of(&mut self, time: Timestamp, since_arrival: Duration, now: Timestamp) -> Duration {
        let arrival_age = self
            .arrival_age
            .get_or_insert_with(|| Box::new((Timestamp(i64::MIN), Duration::MAX)));
        if since_arrival.is_zero() || arrival_age.0 != time {
            **arrival_age = (
                time,
                now.saturating_since(time).saturating_sub(since_arrival),
            );
        }

        arrival_age.1.saturating_add(since_arrival)
    }

    /// Returns how long a polled value without a time has stayed the same, if the tag has its own
    /// `max_age`.
    pub(super) fn unchanged_for(&mut self, reading: &Reading) -> Duration {
        match (&mut self.unchanged, reading) {
            (Some(unchanged), Reading::Value(value)) => unchanged.observe(value, timer::now()),
            _ => Duration::ZERO,
        }
    }

    pub(super) const fn count_fault(&mut self, is_fault: bool) {
        self.faults = if is_fault {
            self.faults.saturating_add(1)
        } else {
            0
        };
    }
}

impl DeviceValues {
    pub(super) fn status(&self) -> ValueStatus {
        match self.liveness.as_deref().map(Liveness::verdict) {
            Some(Verdict::Stopped(message)) => return ValueStatus::Unusable(message.clone()),
            Some(Verdict::Unknown(_)) => return ValueStatus::Unknown,
            Some(Verdict::Alive) | None => {}
        }

        let readable = || {
            self.tags
                .iter()
                .filter(|tag| tag.is_readable && !tag.is_on_request)
        };
        let Some(first) = readable().next() else {
            return ValueStatus::Usable;
        };

        // With `max_age`, a new owner cannot judge a silent device until a value has arrived or
        // `max_age` has passed.
        let has_usable_tag = readable().any(|tag| {
            tag.faults == 0
                && (tag.has_been_usable || tag.max_age.unwrap_or(self.max_age) == Duration::MAX)
        });
        if has_usable_tag {
            let has_failed = |tag: usize| self.tags[tag].faults >= OFFLINE_AFTER;
            let fault = self.requirements.fault(has_failed);
            fault.map_or(ValueStatus::Usable, ValueStatus::Restricted)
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

    /// Reports a polled reading that its requirements have judged.
    pub(super) fn report_polled(&mut self, sink: &dyn SampleSink, polled: Polled) {
        self.tags[polled.tag].is_outdated = false;
        self.report_reading(sink, polled.tag, polled.reading, polled.age, polled.time);
    }

    /// Judges the readings that wait for a tag by its last sample, and reports them.
    pub(super) fn release_waiting(&mut self, sink: &dyn SampleSink, condition: usize) {
        let state = &self.tags[condition];
        // The released readings then await the device's liveness themselves.
        let is_good = state.last.quality == Quality::Good || state.awaits_liveness;
        let value = state.last.value.as_ref().filter(|_| is_good);

        for polled in self.requirements.handle_sample(condition, value) {
            self.report_polled(sink, polled);
        }
    }

    /// Determines the quality of a reading that arrived `age` ago, and reports it.
    pub(super) fn report_reading(
        &mut self,
        sink: &dyn SampleSink,
        tag: usize,
        reading: Reading,
        age: Duration,
        now: Timestamp,
    ) {
        let is_awaited = matches!(
            reading,
            Reading::UnknownAge(_) | Reading::Bad(BadReason::NotYetRead, _)
        );
        let problem = match reading {
            Reading::Value(value) => self.store_value(tag, value, Some(age)),
            Reading::Timestamped(value, time) => {
                let age = self.tags[tag].age_of(time, age, now);
                self.store_value(tag, value, Some(age))
            }
            Reading::UnknownAge(value) => self.store_value(tag, value, None),
            Reading::Array(array) => {
                let summary = Value::Text(array.summary());
                sink.array(
                    &self.name,
                    &self.tags[tag].name,
                    array,
                    self.tags[tag].next_time(now),
                );
                self.store_value(tag, summary, Some(age))
            }
            Reading::Bad(reason, message) => Some((Quality::Bad(reason), message)),
            Reading::Degraded {
                value,
                quality,
                message,
                keeps_last_good,
            } => {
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
            _ if is_awaited => age > self.tags[tag].max_age.unwrap_or(self.max_age),
            Some((Quality::Bad(reason), _)) => !matches!(
                reason,
                BadReason::NoValue | BadReason::OverRange | BadReason::UnderRange
            ),
            Some((quality, _)) => *quality == STALE,
            None => false,
        };
        self.tags[tag].count_fault(is_fault);
        self.tags[tag].has_been_usable |= !is_awaited && !is_fault;

        let Some((quality, message)) = problem else {
            return self.report(sink, tag, Quality::Good, None, now);
        };
        self.report(sink, tag, quality, Some(&message), now);
        sink.mark_unreliable(&self.name, &self.tags[tag].name);
    }

    /// Stores a value of the given age. Returns its quality and a message if the quality is not
    /// good.
    fn store_value(
        &mut self,
        tag: usize,
        value: Value,
        age: Option<Duration>,
    ) -> Option<(Quality, String)> {
        let tag = &mut self.tags[tag];
        let outside = tag.valid.as_deref().copied().filter(|valid| {
            value
                .as_f64()
                .is_some_and(|number| number < valid.min || number > valid.max)
        });
        tag.last.value = Some(value);

        let (owner, max_age) = tag
            .max_age
            .map_or(("device", self.max_age), |max_age| ("tag", max_age));
        match (age, outside) {
            (None, _) => Some((
                STALE,
                "the value's age is unknown until the device sends it again".into(),
            )),
            (Some(age), _) if age > max_age => Some((STALE, too_old(owner, max_age))),
            (_, Some(Limits { min, max })) => Some((
                Quality::Uncertain(UncertainReason::OutOfRange),
                format!("the valid range is {min} to {max}"),
            )),
            (_, None) => None,
        }
    }

    /// Reports a sample, with the quality that the device's liveness allows.
    pub(super) fn report(
        &mut self,
        sink: &dyn SampleSink,
        index: usize,
        quality: Quality,
        message: Option<&str>,
        now: Timestamp,
    ) {
        let Some(liveness) = &self.liveness else {
            return self.publish(sink, index, quality, message, now);
        };
        if liveness.watches(index) {
            self.publish(sink, index, quality, message, now);
            return self.update_liveness(sink, index, now);
        }

        let verdict = liveness.verdict().clone();
        self.tags[index].awaits_liveness =
            quality == Quality::Good && matches!(verdict, Verdict::Unknown(_));
        match &verdict {
            Verdict::Unknown(reason) if is_current(quality) => {
                self.publish(sink, index, STALE, Some(reason), now)
            }
            Verdict::Stopped(reason) if is_current(quality) => {
                self.publish(sink, index, NOT_LIVE, Some(reason), now)
            }
            _ => self.publish(sink, index, quality, message, now),
        }

        if matches!(verdict, Verdict::Stopped(_)) {
            sink.mark_unreliable(&self.name, &self.tags[index].name);
        }
    }

    /// Judges the last sample of the `alive` tag. A new verdict applies to the other tags at once,
    /// because their next poll may be far away. A value that was read from a stopped device never
    /// becomes good.
    fn update_liveness(&mut self, sink: &dyn SampleSink, alive_tag: usize, now: Timestamp) {
        let Some(liveness) = &mut self.liveness else {
            return;
        };

        let previous = liveness.verdict().clone();
        let last = &self.tags[alive_tag].last;
        let good_value = last
            .value
            .as_ref()
            .filter(|_| last.quality == Quality::Good);
        liveness.handle_sample(alive_tag, good_value, timer::now());

        let verdict = liveness.verdict();
        if *verdict == previous || matches!(verdict, Verdict::Unknown(_)) {
            return;
        }

        let has_stopped = *verdict != Verdict::Alive;
        let others: Vec<usize> = (0..self.tags.len())
            .filter(|index| !liveness.watches(*index))
            .collect();
        for index in others {
            let TagState {
                awaits_liveness,
                is_outdated,
                is_on_request,
                last,
                ..
            } = &self.tags[index];
            let is_affected = if has_stopped {
                *awaits_liveness || is_current(last.quality)
            } else {
                *awaits_liveness && !is_outdated
            };
            if is_affected && !is_on_request {
                self.report(sink, index, Quality::Good, None, now);
            }
        }
    }

    fn publish(
        &mut self,
        sink: &dyn SampleSink,
        index: usize,
        quality: Quality,
        message: Option<&str>,
        now: Timestamp,
    ) {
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
