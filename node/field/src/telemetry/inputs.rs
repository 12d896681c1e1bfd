//! The inputs of conditions: the value, unit, quality and age of any tag in the site.
//!
//! Tags of the owner's own segment come directly from its buses. Other tags come from the table of
//! latest samples, whether this node or another one owns them. No deadband applies to them.
//!
//! This module does not depend on what the conditions are used for.

use super::latest::LatestSamples;
use super::monitor::Monitor;
use super::raw_readings::{RawReadings, denies_value};
use super::readings::{Readings, stale_after};
use crate::computed::inputs_of;
use crate::peers::Peers;
use labkeeper_expression::{Input, Inputs};
use labkeeper_host::clock;
use labkeeper_model::{
    BadReason, NodeId, Quality, Sample, TagPath, Timestamp, UncertainReason, Value,
};
use labkeeper_raft::Cluster;
use std::sync::Arc;
use std::time::Duration;

/// The inputs for conditions, as seen by the owner of one segment. Cheap to clone.
#[derive(Clone)]
pub struct TagInputs {
    me: NodeId,
    cluster: Cluster,
    latest: Arc<LatestSamples>,
    peers: Arc<Peers>,
    raw_readings: Arc<RawReadings>,
}

impl TagInputs {
    /// Creates the inputs for the owner `me`, whose buses store their readings in `raw_readings`.
    pub const fn new(
        me: NodeId,
        cluster: Cluster,
        latest: Arc<LatestSamples>,
        peers: Arc<Peers>,
        raw_readings: Arc<RawReadings>,
    ) -> Self {
        Self {
            me,
            cluster,
            latest,
            peers,
            raw_readings,
        }
    }

    /// Connects a monitor to the readings of its tags.
    pub fn connect(&self, monitor: &Arc<Monitor>) {
        for input in monitor.inputs() {
            match self.raw_readings.tag(input.tag()) {
                Some(shared) => shared.lock().connect(input, clock::boot()),
                None => self.latest.connect(input),
            }
        }
        monitor.reset(clock::boot());
    }

    /// Returns whether the readings of a tag come directly from the segment's buses.
    pub(crate) fn is_local(&self, tag: &TagPath) -> bool {
        self.raw_readings.tag(tag).is_some()
    }

    /// Like `input`, but the last good reading stays valid for `max_age`. A lost or "busy" response
    /// does not invalidate it.
    pub fn input_with_max_age(&self, tag: &TagPath, max_age: Duration) -> Option<Input> {
        let input = self.input(tag)?;
        Some(apply_max_age(input, self.last_good(tag), max_age))
    }

    /// Returns whether one of the tags has a broken sensor, and no other still lacks a reading.
    pub(crate) fn lack_only_broken(&self, tags: &[TagPath], max_age: Duration) -> bool {
        let is_usable = |input: Input| {
            matches!(
                input.quality,
                Quality::Good | Quality::Uncertain(UncertainReason::OutOfRange)
            )
        };
        let mut lacking = tags
            .iter()
            .filter(|tag| !self.input_with_max_age(tag, max_age).is_some_and(is_usable))
            .peekable();

        lacking.peek().is_some() && lacking.all(|tag| self.is_broken(tag, max_age))
    }

    /// Returns whether the tag's device has answered that it has no valid value.
    fn is_broken(&self, tag: &TagPath, max_age: Duration) -> bool {
        let has_no_value = if let Some(shared) = self.raw_readings.tag(tag) {
            shared.lock().readings.is_broken()
        } else {
            // The current quality differs if the sample is from an earlier owner.
            let is_denied = self
                .input(tag)
                .is_some_and(|input| denies_value(input.quality));
            is_denied && self.latest.get(tag).is_some_and(|last| last.is_unreliable)
        };
        if !has_no_value {
            return false;
        }

        // A computed tag also has no value while its window fills, or while a source is busy.
        let site = self.cluster.read(|machine| Arc::clone(machine.site()));
        let sources = inputs_of(&site, tag);
        sources.is_empty() || self.lack_only_broken(&sources, max_age)
    }

    /// Returns the value and the age of the tag's last good reading, if that may still be correct.
    pub(crate) fn last_good(&self, tag: &TagPath) -> Option<(Option<Value>, Duration)> {
        if let Some(shared) = self.raw_readings.tag(tag) {
            shared
                .lock()
                .readings
                .last_good()
                .map(|good| (good.sample.value.clone(), good.age(clock::boot())))
        } else {
            self.latest
                .last_good(tag)
                .map(|good| (good.value, clock::now().saturating_since(good.time)))
        }
    }

    /// Returns the tag's latest value with its current quality, and the sample's timestamp.
    pub(crate) fn timed_input(&self, tag: &TagPath) -> Option<(Input, Timestamp)> {
        self.cluster.read(|machine| {
            let (device, spec) = machine.site().tag(tag)?;

            let (sample, age) = if let Some(shared) = self.raw_readings.tag(tag) {
                let reading = shared.lock().readings.last.clone();
                let now = clock::boot();
                let since_arrival = reading
                    .as_ref()
                    .map_or(Duration::MAX, |reading| now.saturating_since(reading.at));
                let age = reading
                    .as_ref()
                    .map_or(Duration::MAX, |reading| reading.age(now));

                (
                    mark_if_stale(
                        reading.map(|reading| reading.sample),
                        since_arrival,
                        device.poll_interval(spec),
                    ),
                    age,
                )
            } else {
                let now = clock::now();
                let is_reachable = |node| self.peers.is_reachable(node, Some(self.me));
                let sample = Readings {
                    machine,
                    latest: &self.latest,
                    is_reachable: &is_reachable,
                    now,
                }
                .sample(tag, device);

                let age = if sample.value.is_some() {
                    now.saturating_since(sample.time)
                } else {
                    Duration::MAX
                };
                (sample, age)
            };

            Some((
                Input {
                    value: sample.value,
                    unit: spec.unit.clone(),
                    quality: sample.quality,
                    age,
                },
                sample.time,
            ))
        })
    }
}

impl Inputs for TagInputs {
    /// Returns the tag's latest value with its current quality.
    fn input(&self, tag: &TagPath) -> Option<Input> {
        self.timed_input(tag).map(|(input, _)| input)
    }
}

/// Replaces the input with the last good value if that is at most `max_age` old. Otherwise, a good
/// input becomes stale and any other input is unchanged.
pub(super) fn apply_max_age(
    input: Input,
    good: Option<(Option<Value>, Duration)>,
    max_age: Duration,
) -> Input {
    match good {
        Some((value, age)) if age <= max_age => Input {
            value,
            age,
            quality: Quality::Good,
            ..input
        },
        _ if input.quality == Quality::Good => Input {
            quality: Quality::Uncertain(UncertainReason::Stale),
            ..input
        },
        _ => input,
    }
}

/// Returns a local reading, marked as stale if it is too old. A missing reading becomes
/// `NotYetRead`.
fn mark_if_stale(sample: Option<Sample>, age: Duration, poll: Duration) -> Sample {
    let not_yet_read = || Sample {
        time: clock::now(),
        value: None,
        quality: Quality::Bad(BadReason::NotYetRead),
    };
    let sample = sample.unwrap_or_else(not_yet_read);

    match sample.quality {
        Quality::Good if age > stale_after(poll) => Sample {
            quality: Quality::Uncertain(UncertainReason::Stale),
            ..sample
        },
        _ => sample,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLL: Duration = Duration::from_millis(500);

    #[test]
    fn last_good_value_is_valid_until_max_age() {
        let input = |quality| Input {
            value: None,
            unit: String::new(),
            quality,
            age: Duration::ZERO,
        };
        let effective = |quality, age_ms| {
            let good = Some((Some(Value::I64(7)), Duration::from_millis(age_ms)));
            let Input { value, quality, .. } =
                apply_max_age(input(quality), good, Duration::from_secs(5));
            (value, quality)
        };
        let lost = Quality::Bad(BadReason::Timeout);
        let stale = Quality::Uncertain(UncertainReason::Stale);
        for quality in [Quality::Good, lost, stale] {
            assert_eq!(
                effective(quality, 5_000),
                (Some(Value::I64(7)), Quality::Good),
                "{quality}"
            );
        }
        assert_eq!(
            [
                effective(lost, 5_001).1,
                effective(stale, 5_001).1,
                effective(Quality::Good, 5_001).1
            ],
            [lost, stale, stale]
        );
        assert_eq!(
            apply_max_age(input(lost), None, Duration::MAX).quality,
            lost,
            "there is no good reading yet"
        );
    }

    #[test]
    fn good_reading_becomes_stale_when_too_old() {
        let good = Sample {
            time: Timestamp(0),
            value: Some(Value::I64(7)),
            quality: Quality::Good,
        };
        let quality =
            |sample, age_ms| mark_if_stale(sample, Duration::from_millis(age_ms), POLL).quality;
        assert_eq!(quality(Some(good.clone()), 2_000), Quality::Good);
        assert_eq!(
            quality(Some(good.clone()), 2_001),
            Quality::Uncertain(UncertainReason::Stale)
        );
        let bad = Sample {
            quality: Quality::Bad(BadReason::Timeout),
            ..good
        };
        assert_eq!(quality(Some(bad), 60_000), Quality::Bad(BadReason::Timeout));
        assert_eq!(quality(None, 0), Quality::Bad(BadReason::NotYetRead));
    }
}
