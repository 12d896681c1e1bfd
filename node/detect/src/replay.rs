//! Replays readings in the order of their arrival, for alarms that combine several tags.
//!
//! Readings wait in a queue, so the current value of a tag may already be newer than the change
//! that is being evaluated. Alarms therefore get their inputs from here, and a change that lasted
//! for one reading is seen.
//!
//! The tags of one poll arrive one by one, and a half-updated set of values may never have existed
//! at the device. An alarm with several inputs from one device is therefore evaluated just before
//! its next unrelated change, or at the first periodic check after the poll.

use crate::inputs::{Inputs, LastWrite, RampPosition};
use labkeeper_expression::{Expression, Input, Scope};
use labkeeper_model::site::{AlarmKind, AlarmSpec};
use labkeeper_model::{
    AlarmId, BadReason, Moment, Quality, Sample, TagPath, Timestamp, UncertainReason, Value,
};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long an alarm waits for the rest of a poll. It is the default timeout of a device, and half
/// the time after which an alarm is stale.
const POLL_WAIT_MAX: Duration = Duration::from_secs(1);

/// Returns the tags that an alarm names in its expression, as its reference, or in its suppression
/// rule.
pub fn other_inputs(spec: &AlarmSpec, scope: &dyn Scope) -> Vec<TagPath> {
    let tags = |text: &str| {
        Expression::condition(text, scope)
            .map(|condition| condition.tags())
            .unwrap_or_default()
    };

    let mut inputs = spec.suppress_when.as_deref().map(tags).unwrap_or_default();
    match &spec.kind {
        AlarmKind::Expression { source } => inputs.extend(tags(source)),
        AlarmKind::Deviation { from, .. } => inputs.extend(from.clone()),
        _ => {}
    }
    inputs
}

/// The replayed inputs of one segment's alarms.
#[derive(Default)]
pub(crate) struct Replay {
    slots: BTreeMap<TagPath, Slot>,
    /// The inputs of each alarm that has several.
    inputs: BTreeMap<AlarmId, Vec<TagPath>>,
    /// For each alarm, the changes that it has not evaluated yet. At most one for each input.
    deferred: BTreeMap<AlarmId, Vec<(TagPath, Timestamp)>>,
}

#[derive(Default)]
struct Slot {
    last: Option<(Sample, Moment)>,
    same_poll_window: Duration,
    /// The alarms that read the tag, and whether each also reads another tag of the same device.
    alarms: Vec<(AlarmId, bool)>,
}

impl Replay {
    /// Adds an alarm with its inputs. Each input has the time within which the changes of its
    /// device belong to one poll.
    pub(crate) fn add(&mut self, alarm: &AlarmId, inputs: &BTreeMap<TagPath, Duration>) {
        if inputs.len() > 1 {
            self.inputs
                .insert(alarm.clone(), inputs.keys().cloned().collect());
        }

        for (tag, window) in inputs {
            let slot = self.slots.entry(tag.clone()).or_default();
            slot.same_poll_window = *window;
            slot.alarms.push((
                alarm.clone(),
                inputs
                    .keys()
                    .any(|other| other != tag && other.device() == tag.device()),
            ));
        }
    }

    pub(crate) fn tags(&self) -> impl Iterator<Item = &TagPath> {
        self.slots.keys()
    }

    /// Stores a reading. Calls `evaluate` for each alarm that is due, with the time of its change.
    pub(crate) fn put(
        &mut self,
        tag: &TagPath,
        sample: &Sample,
        now: Moment,
        mut evaluate: impl FnMut(&Self, &AlarmId, Timestamp),
    ) {
        let Some(slot) = self.slots.get(tag) else {
            return;
        };

        let is_change = slot
            .last
            .as_ref()
            .is_none_or(|(last, _)| last.value != sample.value || last.quality != sample.quality);
        let is_same_poll = |(other, time): &(TagPath, Timestamp)| {
            other != tag
                && other.device() == tag.device()
                && Duration::from_nanos(sample.time.0.abs_diff(time.0)) < slot.same_poll_window
        };

        for (alarm, _) in slot.alarms.iter().filter(|_| is_change) {
            if self
                .deferred
                .get(alarm)
                .is_some_and(|changes| !changes.iter().all(is_same_poll))
                && let Some((_, time)) = self
                    .deferred
                    .remove(alarm)
                    .and_then(|mut changes| changes.pop())
            {
                evaluate(self, alarm, time);
            }
        }

        if let Some(slot) = self.slots.get_mut(tag) {
            slot.last = Some((sample.clone(), now));
        }

        let Some(slot) = self.slots.get(tag).filter(|_| is_change) else {
            return;
        };
        for (alarm, reads_more_of_device) in &slot.alarms {
            if *reads_more_of_device {
                self.deferred
                    .entry(alarm.clone())
                    .or_default()
                    .push((tag.clone(), sample.time));
            } else {
                evaluate(self, alarm, sample.time);
            }
        }
    }

    /// Ends the deferral of all alarms, except those that still await an input from the poll that
    /// changed another one.
    pub(crate) fn release_deferred(&mut self, now: Moment) {
        let Self {
            slots,
            inputs,
            deferred,
        } = self;

        deferred.retain(|alarm, changes| {
            let Some((tag, time)) = changes.first() else {
                return false;
            };
            let Some(Slot {
                last: Some((sample, at)),
                same_poll_window,
                ..
            }) = slots.get(tag)
            else {
                return false;
            };

            let is_awaited = |other: &TagPath| {
                let last = slots.get(other).and_then(|slot| slot.last.as_ref());
                other.device() == tag.device()
                    && last.is_some_and(|(last, _)| {
                        time.saturating_since(last.time) >= *same_poll_window
                    })
            };

            let is_recent = sample.time == *time
                && now.saturating_since(*at) < POLL_WAIT_MAX.min(*same_poll_window);
            is_recent
                && inputs
                    .get(alarm)
                    .is_some_and(|inputs| inputs.iter().any(is_awaited))
        });
    }

    pub(crate) fn is_deferred(&self, alarm: &AlarmId) -> bool {
        self.deferred.contains_key(alarm)
    }

    /// Takes over the last readings of the tags for which `is_kept` is true.
    pub(crate) fn inherit(&mut self, mut previous: Self, is_kept: impl Fn(&TagPath) -> bool) {
        for (tag, slot) in self.slots.iter_mut().filter(|(tag, _)| is_kept(tag)) {
            slot.last = previous.slots.remove(tag).and_then(|slot| slot.last);
        }
    }

    /// Returns the last reading of a tag, and when it was stored.
    pub(crate) fn last(&self, tag: &TagPath) -> Option<&(Sample, Moment)> {
        self.slots.get(tag)?.last.as_ref()
    }
}

/// The current inputs, with the replayed readings in place of newer ones.
pub(crate) struct ReplayedInputs<'a> {
    pub(crate) replay: &'a Replay,
    pub(crate) current: &'a dyn Inputs,
}

impl labkeeper_expression::Inputs for ReplayedInputs<'_> {
    fn input(&self, tag: &TagPath) -> Option<Input> {
        use BadReason::{NotOwned, NotYetRead, OwnerUnreachable, Quarantined};
        let current = self.current.input(tag)?;

        // These qualities result from the absence of readings, so no reading announces them.
        let is_silent = matches!(
            current.quality,
            Quality::Uncertain(UncertainReason::Stale)
                | Quality::Bad(NotOwned | NotYetRead | OwnerUnreachable | Quarantined)
        );

        Some(match self.replay.last(tag) {
            Some((sample, _)) if !is_silent => Input {
                value: sample.value.clone(),
                quality: sample.quality,
                ..current
            },
            _ => current,
        })
    }
}

impl Inputs for ReplayedInputs<'_> {
    fn setpoint(&self, tag: &TagPath) -> Option<Value> {
        self.current.setpoint(tag)
    }

    fn ramp_position(&self, tag: &TagPath) -> Option<RampPosition> {
        self.current.ramp_position(tag)
    }

    fn last_write(&self, tag: &TagPath) -> Option<LastWrite> {
        self.current.last_write(tag)
    }
}

#[cfg(test)]
#[path = "replay_tests.rs"]
mod tests;
