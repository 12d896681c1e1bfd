//! The latest readings of one segment's buses before any deadband, for decisions that depend on a
//! reading and its age.
//!
//! The table of latest samples, which users see, may not update an unchanged value for a second.
//! This table is updated by every poll.

use super::monitor::MonitorInput;
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{BadReason, Moment, Quality, Sample, TagPath, UncertainReason};
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A reading with its arrival time on the boot clock, so that its age does not jump when the wall
/// clock is set.
#[derive(Clone, Debug)]
pub struct TimedReading {
    pub sample: Sample,
    /// The arrival time.
    pub at: Moment,
    /// For a computed tag, the age of its oldest input at that time.
    input_age: Duration,
}

/// The latest readings of one tag.
#[derive(Clone, Debug, Default)]
pub struct TagReadings {
    /// The latest reading, of any quality.
    pub last: Option<TimedReading>,
    /// The latest good reading, if the latest reading is not good. It is boxed because most tags
    /// have none.
    good: Option<Box<TimedReading>>,
    /// The `input_age` of the next reading.
    input_age: Duration,
    /// Whether the latest reading has invalidated the earlier ones.
    is_unreliable: bool,
}

/// Returns whether an unreliable reading of this quality is the device's answer that it has no
/// valid value. With any other quality, the value may just not have arrived yet.
pub(super) const fn denies_value(quality: Quality) -> bool {
    matches!(
        quality,
        Quality::Bad(BadReason::NoValue | BadReason::DeviceError | BadReason::Protocol)
            | Quality::Bad(BadReason::OverRange | BadReason::UnderRange)
            | Quality::Uncertain(UncertainReason::Source)
    )
}

impl TagReadings {
    /// Stores a reading with its arrival time.
    pub fn put(&mut self, sample: &Sample, at: Moment) {
        self.is_unreliable = false;
        let previous = self.last.replace(TimedReading {
            sample: sample.clone(),
            at,
            input_age: self.input_age,
        });

        if sample.quality == Quality::Good {
            self.good = None;
        } else if previous.as_ref().is_some_and(TimedReading::is_good) {
            self.good = previous.map(Box::new);
        }
    }

    /// Sets the age of the oldest input of a computed tag. Call it before the result is stored.
    pub const fn set_input_age(&mut self, input_age: Duration) {
        self.input_age = input_age;
    }

    /// Discards the last good reading. Called when the device itself reports that it has no valid
    /// value.
    pub fn invalidate_last_good(&mut self) {
        self.good = None;
        self.is_unreliable = true;
    }

    /// Returns whether the device has answered that it has no valid value.
    pub(super) fn is_broken(&self) -> bool {
        let last = self.last.as_ref();
        self.is_unreliable && last.is_some_and(|last| denies_value(last.sample.quality))
    }

    /// Returns the latest good reading. Later lost or "busy" responses do not invalidate it,
    /// because they carry no information about the value.
    pub fn last_good(&self) -> Option<&TimedReading> {
        self.last
            .as_ref()
            .filter(|last| last.is_good())
            .or(self.good.as_deref())
    }
}

impl TimedReading {
    /// Returns the time since the reading was taken. A computed value is as old as its oldest
    /// input.
    pub const fn age(&self, now: Moment) -> Duration {
        now.saturating_since(self.at).saturating_add(self.input_age)
    }

    fn is_good(&self) -> bool {
        self.sample.quality == Quality::Good
    }
}

/// The shared readings of one tag.
pub type SharedReadings = Arc<Mutex<MonitoredReadings>>;

/// The latest readings of one tag, and the interlock monitors that need every reading.
#[derive(Debug, Default)]
pub struct MonitoredReadings {
    pub readings: TagReadings,
    pub monitors: Vec<MonitorInput>,
}

impl MonitoredReadings {
    /// Adds a monitor, and gives it the current readings.
    pub fn connect(&mut self, monitor: MonitorInput, now: Moment) {
        for reading in self
            .readings
            .good
            .as_deref()
            .into_iter()
            .chain(&self.readings.last)
        {
            monitor.put(&reading.sample, reading.at, now);
        }

        self.monitors.retain(MonitorInput::is_open);
        self.monitors.push(monitor);
    }
}

/// The latest readings of one segment since its buses were opened.
#[derive(Debug, Default)]
pub struct RawReadings {
    tags: RwLock<BTreeMap<TagPath, SharedReadings>>,
}

impl RawReadings {
    /// Creates a table for the readable tags of a segment.
    pub fn new<'t>(tags: impl Iterator<Item = &'t TagPath>) -> Self {
        Self {
            tags: RwLock::new(
                tags.map(|path| (path.clone(), SharedReadings::default()))
                    .collect(),
            ),
        }
    }

    /// Changes to the tags of a new configuration. A remaining tag keeps its entry, and also its
    /// readings if they are still valid.
    pub fn reconfigure(&self, site: &SiteSpec, segment: &str, is_valid: impl Fn(&TagPath) -> bool) {
        let mut tags = vec![];
        for (path, ..) in site
            .tags()
            .filter(|(path, _, tag)| path.segment() == segment && tag.access.is_readable())
        {
            let shared = self.tag(&path).unwrap_or_default();
            if !is_valid(&path) {
                shared.lock().readings = TagReadings::default();
            }
            tags.push((path, shared));
        }

        // A map that is built at once fills its nodes. Inserting in order would leave them half
        // empty.
        let tags = tags.into_iter().collect();
        *self.tags.write() = tags;
    }

    pub fn tags(&self) -> Vec<TagPath> {
        self.tags.read().keys().cloned().collect()
    }

    /// Returns the readings of a tag, or `None` if the tag is in another segment or is not
    /// readable.
    pub fn tag(&self, path: &TagPath) -> Option<SharedReadings> {
        self.tags.read().get(path).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::{Timestamp, Value};

    fn sample(value: i64, quality: Quality) -> Sample {
        Sample {
            time: Timestamp(0),
            value: Some(Value::I64(value)),
            quality,
        }
    }

    #[test]
    fn only_an_answer_without_a_value_is_broken() {
        let mut readings = TagReadings::default();
        for (reason, is_broken) in [
            (BadReason::NoValue, true),
            (BadReason::DeviceError, true),
            (BadReason::NotYetRead, false),
            (BadReason::CommFailure, false),
        ] {
            readings.put(&sample(0, Quality::Bad(reason)), Moment(1));
            assert!(!readings.is_broken(), "a failed request is no answer");

            readings.invalidate_last_good();
            assert_eq!(readings.is_broken(), is_broken, "{reason:?}");
        }
    }

    #[test]
    fn last_good_reading_survives_lost_responses_until_invalidated() {
        let mut readings = TagReadings::default();
        let good = |readings: &TagReadings| {
            readings
                .last_good()
                .map(|reading| (reading.sample.value.clone(), reading.at))
        };
        readings.put(&sample(1, Quality::Bad(BadReason::NotYetRead)), Moment(1));
        assert_eq!(good(&readings), None);
        readings.put(&sample(7, Quality::Good), Moment(2));
        for (at, reason) in [(3, BadReason::Timeout), (4, BadReason::DeviceError)] {
            readings.put(&sample(7, Quality::Bad(reason)), Moment(at));
            assert_eq!(
                good(&readings),
                Some((Some(Value::I64(7)), Moment(2))),
                "{reason:?}"
            );
        }
        readings.invalidate_last_good();
        assert_eq!(good(&readings), None);
        readings.put(&sample(8, Quality::Good), Moment(5));
        assert_eq!(good(&readings), Some((Some(Value::I64(8)), Moment(5))));
    }
}
