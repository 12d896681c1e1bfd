//! Checks every reading against an interlock's requirement, so that a violation between two
//! periodic evaluations is not lost.
//!
//! The monitor has its own copy of the requirement's inputs, and is updated by the task that
//! delivers a reading. There is no queue that could overflow, and the replicated state is not
//! locked. The time is passed in.
//!
//! The tags of one poll arrive one by one, and a half-updated set of values may never have existed
//! at the device. Changes from one poll of one device are therefore judged together.
//!
//! The monitor of a computed tag has no requirement. It keeps each state of its inputs until the
//! tag's bus takes it.

use super::inputs::apply_max_age;
use super::raw_readings::TagReadings;
use super::requirement_check::RequirementCheck;
use super::wakeup::Wakeup;
use labkeeper_drivers::capabilities;
use labkeeper_expression::{Expression, Input, Inputs};
use labkeeper_model::site::{DeviceSpec, SiteSpec, TagSpec};
use labkeeper_model::{BadReason, Moment, Quality, Sample, TagPath, Timestamp};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// MQTT values that arrive within this time count as one message. The values of one message are
/// microseconds apart, unless the thread is preempted for a time slice of some milliseconds.
pub(super) const SAME_MESSAGE_WINDOW: Duration = Duration::from_millis(10);
/// The most states that wait for a computed tag. The bus takes them ten times a second, and a block
/// of one second at 1 kHz fits.
const STATES_MAX: usize = 1_000;

/// Returns the time within which the changes of a tag and of other tags of its device belong to one
/// poll.
pub(crate) fn same_poll_window(device: &DeviceSpec, tag: &TagSpec) -> Duration {
    if capabilities(device).has_separate_messages {
        SAME_MESSAGE_WINDOW
    } else {
        device.poll_interval(tag) / 2
    }
}

/// A way in which readings did not meet a requirement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Violation {
    /// The requirement was false.
    False,
    /// The requirement had been true, and then could not be evaluated for this reason.
    Undecidable(String),
}

/// The readings of a monitor's inputs after one change.
#[derive(Debug)]
pub struct InputState {
    pub changed_at: Moment,
    /// In the order of the inputs' paths.
    pub readings: Vec<TagReadings>,
}

/// The monitor of one requirement or one computed tag.
#[derive(Debug)]
pub struct Monitor {
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    inputs: BTreeMap<TagPath, Slot>,
    max_age: Duration,
    /// Without a requirement: the changes since the last kept state, with their sample times. At
    /// most one for each input.
    unevaluated: Vec<(Arc<TagPath>, Timestamp)>,
    /// When the last change arrived.
    changed_at: Moment,
    /// Without a requirement: the states that have not been taken, and whether some did not fit.
    kept: (Vec<InputState>, bool),
    check: Option<RequirementCheck>,
}

#[derive(Debug)]
pub(super) struct Slot {
    pub(super) readings: TagReadings,
    unit: String,
    /// Readings of the same device that are closer together than this belong to one poll.
    pub(super) same_poll_window: Duration,
}

/// Delivers the readings of one tag to one monitor.
#[derive(Clone, Debug)]
pub struct MonitorInput {
    monitor: std::sync::Weak<Monitor>,
    tag: Arc<TagPath>,
}

impl Monitor {
    /// Creates a monitor without readings. A good reading stays valid for `max_age`.
    pub fn new(requirement: Expression, max_age: Duration, site: &SiteSpec) -> Arc<Self> {
        Self::of_tags(requirement.tags(), Some(requirement), max_age, site)
    }

    /// Creates a monitor that keeps the states of these tags for [`Self::take_states`].
    pub fn keeping_states(tags: Vec<TagPath>, site: &SiteSpec) -> Arc<Self> {
        Self::of_tags(tags, None, Duration::MAX, site)
    }

    fn of_tags(
        tags: Vec<TagPath>,
        requirement: Option<Expression>,
        max_age: Duration,
        site: &SiteSpec,
    ) -> Arc<Self> {
        let slot = |path: TagPath| {
            let (device, tag) = site.tag(&path)?;
            let same_poll_window = same_poll_window(device, tag);
            Some((
                path,
                Slot {
                    readings: TagReadings::default(),
                    unit: tag.unit.clone(),
                    same_poll_window,
                },
            ))
        };

        let inputs = tags.into_iter().filter_map(slot).collect();
        let state = Mutex::new(State {
            inputs,
            max_age,
            unevaluated: vec![],
            changed_at: Moment(0),
            kept: (vec![], false),
            check: requirement.map(RequirementCheck::new),
        });
        Arc::new(Self { state })
    }

    /// Returns one input for each tag.
    pub fn inputs(self: &Arc<Self>) -> Vec<MonitorInput> {
        self.state
            .lock()
            .inputs
            .keys()
            .map(|tag| MonitorInput {
                monitor: Arc::downgrade(self),
                tag: Arc::new(tag.clone()),
            })
            .collect()
    }

    /// Discards the results so far. They are meaningless while the inputs are being connected one
    /// by one.
    pub fn reset(&self, now: Moment) {
        let state = &mut *self.state.lock();
        state.kept = (vec![], false);

        if let Some(check) = &mut state.check {
            check.reset(&InputsAt {
                slots: &state.inputs,
                max_age: state.max_age,
                now,
            });
        }
    }

    /// Stops waiting for the rest of a poll.
    pub fn flush(&self) {
        if let Some(check) = &mut self.state.lock().check {
            check.confirm();
        }
    }

    /// Sets whom a violation wakes, including one that has not been taken yet.
    pub fn set_wakeup(&self, wakeup: Option<&Arc<Wakeup>>, now: Moment) {
        if let Some(check) = &mut self.state.lock().check {
            check.set_wakeup(wakeup.cloned(), now);
        }
    }

    /// Returns a number that grows with each change of an input, or `None` while only an incomplete
    /// poll speaks against the requirement.
    pub fn settled_version(&self) -> Option<u64> {
        let state = self.state.lock();
        let check = state.check.as_ref()?;
        (!check.is_in_doubt()).then_some(check.change_count)
    }

    /// Returns the states since the last call, and whether some were dropped. A state is held back
    /// while its poll may be incomplete.
    pub fn take_states(&self, now: Moment) -> (Vec<InputState>, bool) {
        let mut state = self.state.lock();
        let is_incomplete = state.unevaluated.first().is_some_and(|(changed, _)| {
            let mut others = state
                .inputs
                .iter()
                .filter(|(tag, _)| **tag != **changed && tag.device() == changed.device());
            others.any(|(_, slot)| now.saturating_since(state.changed_at) < slot.same_poll_window)
        });
        if !is_incomplete {
            state.keep();
        }

        std::mem::take(&mut state.kept)
    }

    /// Returns the first violation since the last call.
    pub fn take_violation(&self, now: Moment) -> Option<Violation> {
        let mut state = self.state.lock();
        let check = state.check.as_mut()?;
        check.confirm_if_overdue(now);
        check.violation.take()
    }
}

impl MonitorInput {
    /// Returns the tag whose readings this input needs.
    pub fn tag(&self) -> &TagPath {
        &self.tag
    }

    /// Returns whether the monitor still exists.
    pub fn is_open(&self) -> bool {
        self.monitor.strong_count() > 0
    }

    /// Delivers a reading that was taken at `at`.
    pub fn put(&self, sample: &Sample, at: Moment, now: Moment) {
        self.update(now, |readings| readings.put(sample, at));
    }

    /// Invalidates the last good reading, because the device itself reports that it has no valid
    /// value.
    pub fn invalidate_last_good(&self, now: Moment) {
        self.update(now, TagReadings::invalidate_last_good);
    }

    fn update(&self, now: Moment, change: impl FnOnce(&mut TagReadings)) {
        let Some(monitor) = self.monitor.upgrade() else {
            return;
        };

        let mut guard = monitor.state.lock();
        let state = &mut *guard;
        let Some(slot) = state.inputs.get(self.tag()) else {
            return;
        };

        let mut readings = slot.readings.clone();
        change(&mut readings);

        let effective = |readings: &TagReadings| {
            readings
                .last_good()
                .or(readings.last.as_ref())
                .map(|reading| (reading.sample.value.clone(), reading.sample.quality))
        };
        let is_change = effective(&readings) != effective(&slot.readings);

        if is_change && state.check.is_none() {
            let time = readings
                .last
                .as_ref()
                .map_or(Timestamp(0), |reading| reading.sample.time);
            let is_same_poll = |(other, other_time): &(Arc<TagPath>, Timestamp)| {
                let time_difference = time
                    .saturating_since(*other_time)
                    .max(other_time.saturating_since(time));
                *other != self.tag
                    && other.device() == self.tag.device()
                    && time_difference < slot.same_poll_window
            };
            if !state.unevaluated.iter().all(is_same_poll) {
                state.keep();
            }
            state.unevaluated.push((Arc::clone(&self.tag), time));
            state.changed_at = now;
        }

        if let Some(slot) = state.inputs.get_mut(self.tag()) {
            slot.readings = readings;
        }

        if let Some(check) = &mut state.check {
            let inputs = InputsAt {
                slots: &state.inputs,
                max_age: state.max_age,
                now,
            };
            check.handle_reading(&self.tag, is_change, &inputs);
        }
    }
}

impl State {
    /// Keeps the current readings, if they have changed.
    fn keep(&mut self) {
        if self.unevaluated.is_empty() {
            return;
        }
        self.unevaluated.clear();

        let (states, has_dropped) = &mut self.kept;
        *has_dropped |= states.len() >= STATES_MAX;
        // If the list is full, the new state replaces the newest one.
        states.truncate(STATES_MAX - 1);

        let readings = self
            .inputs
            .values()
            .map(|slot| slot.readings.clone())
            .collect();
        states.push(InputState {
            changed_at: self.changed_at,
            readings,
        });
    }
}

/// The inputs of a monitor at one time.
pub(super) struct InputsAt<'a> {
    pub(super) slots: &'a BTreeMap<TagPath, Slot>,
    max_age: Duration,
    pub(super) now: Moment,
}

impl Inputs for InputsAt<'_> {
    fn input(&self, tag: &TagPath) -> Option<Input> {
        let Slot { readings, unit, .. } = self.slots.get(tag)?;
        let (value, quality, age) = match &readings.last {
            Some(reading) => (
                reading.sample.value.clone(),
                reading.sample.quality,
                self.now.saturating_since(reading.at),
            ),
            None => (None, Quality::Bad(BadReason::NotYetRead), Duration::MAX),
        };

        let good = readings.last_good().map(|good| {
            (
                good.sample.value.clone(),
                self.now.saturating_since(good.at),
            )
        });

        Some(apply_max_age(
            Input {
                value,
                unit: unit.clone(),
                quality,
                age,
            },
            good,
            self.max_age,
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::{Name, Value};

    fn site() -> SiteSpec {
        let name = |text: &str| Name::new(text).expect("a name");
        let tags = ["a", "b"].map(|tag| (name(tag), TagSpec::default())).into();
        let device = DeviceSpec {
            segment: name("s"),
            poll: Duration::from_millis(20),
            tags,
            ..DeviceSpec::default()
        };
        SiteSpec {
            devices: [(name("d"), device)].into(),
            ..SiteSpec::default()
        }
    }

    #[test]
    fn states_are_kept_for_whole_polls_and_an_overflow_is_reported() {
        let site = site();
        let monitor = Monitor::keeping_states(site.tags().map(|(path, ..)| path).collect(), &site);
        let poll = |value: usize| {
            let sample = Sample {
                time: Timestamp(0),
                value: Some(Value::U64(value as u64)),
                quality: Quality::Good,
            };
            monitor
                .inputs()
                .iter()
                .for_each(|input| input.put(&sample, Moment(0), Moment(0)));
        };
        let take = |ms: u64| {
            let (states, has_dropped) = monitor.take_states(Moment(ms * 1_000_000));
            let readings = states.into_iter().flat_map(|state| state.readings);
            (
                readings
                    .filter_map(|tag| tag.last?.sample.value?.as_f64())
                    .collect::<Vec<_>>(),
                has_dropped,
            )
        };
        (1..=2).for_each(poll);
        assert_eq!(
            [take(9), take(10)],
            [(vec![1.0, 1.0], false), (vec![2.0, 2.0], false)]
        );
        (0..=STATES_MAX).for_each(poll);
        let (values, has_dropped) = take(10);
        assert_eq!(
            (values.last(), has_dropped),
            (Some(&(STATES_MAX as f64)), true)
        );
    }

    /// Delivers readings of the tags `a` (0) and `b` (1) of a device that is polled every 20 ms,
    /// and returns the first violation. Each reading is a time in ms, a tag and a value.
    fn violation(
        require: &str,
        readings: &[(u32, usize, Result<u64, BadReason>)],
    ) -> Option<Violation> {
        let site = site();
        let monitor = Monitor::new(
            Expression::condition(require, &site).expect("a condition"),
            Duration::from_secs(5),
            &site,
        );
        let inputs = monitor.inputs();
        let now = Moment(0);
        for (ms, tag, reading) in readings {
            let quality = reading.map_or_else(Quality::Bad, |_| Quality::Good);
            inputs[*tag].put(
                &Sample {
                    time: Timestamp::from_millis((*ms).into()),
                    value: reading.ok().map(Value::U64),
                    quality,
                },
                now,
                now,
            );
            if *reading == Err(BadReason::NoValue) {
                inputs[*tag].invalidate_last_good(now);
            }
        }
        monitor.flush();
        monitor.take_violation(now)
    }

    #[test]
    fn single_violating_reading_is_detected_even_if_replaced_immediately() {
        assert_eq!(
            violation(
                "s/d/a < 100",
                &[(0, 0, Ok(5)), (0, 0, Ok(500)), (0, 0, Ok(5))]
            ),
            Some(Violation::False)
        );
        assert_eq!(
            violation(
                "s/d/a < 100",
                &[(0, 0, Ok(5)), (0, 0, Ok(99)), (0, 0, Ok(5))]
            ),
            None
        );
    }

    #[test]
    fn the_readings_of_one_poll_are_evaluated_together() {
        let either = "s/d/a == 1 or s/d/b == 1";
        assert_eq!(
            violation(
                either,
                &[(0, 0, Ok(1)), (1, 1, Ok(0)), (20, 0, Ok(0)), (21, 1, Ok(1))]
            ),
            None
        );
        let neither_for_one_poll = [
            (0, 0, Ok(0)),
            (1, 1, Ok(1)),
            (20, 0, Ok(0)),
            (21, 1, Ok(0)),
            (40, 0, Ok(1)),
            (41, 1, Ok(0)),
        ];
        assert_eq!(
            violation(either, &neither_for_one_poll),
            Some(Violation::False)
        );
    }

    #[test]
    fn broken_sensor_is_a_violation_but_a_timeout_or_no_first_reading_is_not() {
        let between = |reason| {
            violation(
                "s/d/a < 100",
                &[(0, 0, Ok(5)), (20, 0, Err(reason)), (40, 0, Ok(5))],
            )
        };
        assert!(matches!(
            between(BadReason::NoValue),
            Some(Violation::Undecidable(_))
        ));
        assert_eq!(between(BadReason::Timeout), None);
        assert_eq!(
            violation(
                "s/d/a < 100",
                &[(0, 0, Err(BadReason::NoValue)), (20, 0, Ok(5))]
            ),
            None
        );
    }
}
