//! Replays readings in the order of their arrival, for alarms that combine several tags.
//!
//! Readings wait in a queue, so the current value of a tag may already be newer than the change that is being evaluated. Alarms therefore
//! get their inputs from here, and a change that lasted for one reading is seen.
//!
//! The tags of one poll arrive one by one, and a half-updated set of values may never have existed at the device. An alarm with several
//! inputs from one device is therefore evaluated just before its next unrelated change, or at the next periodic check.

use crate::inputs::{Inputs, LastWrite};
use labkeeper_expression::{Expression, Input, Scope};
use labkeeper_model::site::{AlarmKind, AlarmSpec};
use labkeeper_model::{AlarmId, BadReason, Moment, Quality, Sample, TagPath, Timestamp, UncertainReason, Value};
use std::collections::BTreeMap;
use std::time::Duration;

/// Returns the tags that an alarm names in its expression, as its reference, or in its suppression rule.
#[must_use]
pub fn other_inputs(spec: &AlarmSpec, scope: &dyn Scope) -> Vec<TagPath> {
    let tags = |text: &str| Expression::condition(text, scope).map(|condition| condition.tags()).unwrap_or_default();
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
    /// Adds an alarm with its inputs. Each input has the time within which the changes of its device belong to one poll.
    pub(crate) fn add(&mut self, alarm: &AlarmId, inputs: &BTreeMap<TagPath, Duration>) {
        for (tag, window) in inputs {
            let slot = self.slots.entry(tag.clone()).or_default();
            slot.same_poll_window = *window;
            slot.alarms.push((alarm.clone(), inputs.keys().any(|other| other != tag && other.device() == tag.device())));
        }
    }

    pub(crate) fn tags(&self) -> impl Iterator<Item = &TagPath> {
        self.slots.keys()
    }

    /// Stores a reading. Calls `evaluate` for each alarm that is due, with the time of its change.
    pub(crate) fn put(&mut self, tag: &TagPath, sample: &Sample, now: Moment, mut evaluate: impl FnMut(&Self, &AlarmId, Timestamp)) {
        let Some(slot) = self.slots.get(tag) else { return };
        let is_change = slot.last.as_ref().is_none_or(|(last, _)| last.value != sample.value || last.quality != sample.quality);
        let is_same_poll = |(other, time): &(TagPath, Timestamp)| {
            other != tag && other.device() == tag.device() && Duration::from_nanos(sample.time.0.abs_diff(time.0)) < slot.same_poll_window
        };
        for (alarm, _) in slot.alarms.iter().filter(|_| is_change) {
            if self.deferred.get(alarm).is_some_and(|changes| !changes.iter().all(is_same_poll))
                && let Some((_, time)) = self.deferred.remove(alarm).and_then(|mut changes| changes.pop())
            {
                evaluate(self, alarm, time);
            }
        }
        if let Some(slot) = self.slots.get_mut(tag) {
            slot.last = Some((sample.clone(), now));
        }
        let Some(slot) = self.slots.get(tag).filter(|_| is_change) else { return };
        for (alarm, reads_more_of_device) in &slot.alarms {
            if *reads_more_of_device {
                self.deferred.entry(alarm.clone()).or_default().push((tag.clone(), sample.time));
            } else {
                evaluate(self, alarm, sample.time);
            }
        }
    }

    /// Records that all alarms have been evaluated.
    pub(crate) fn clear_deferred(&mut self) {
        self.deferred.clear();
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
            Quality::Uncertain(UncertainReason::Stale) | Quality::Bad(NotOwned | NotYetRead | OwnerUnreachable | Quarantined)
        );
        Some(match self.replay.last(tag) {
            Some((sample, _)) if !is_silent => Input { value: sample.value.clone(), quality: sample.quality, ..current },
            _ => current,
        })
    }
}

impl Inputs for ReplayedInputs<'_> {
    fn setpoint(&self, tag: &TagPath) -> Option<Value> {
        self.current.setpoint(tag)
    }

    fn last_write(&self, tag: &TagPath) -> Option<LastWrite> {
        self.current.last_write(tag)
    }
}

#[cfg(test)]
#[path = "replay_tests.rs"]
mod tests;
