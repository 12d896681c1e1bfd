//! Decides when the readings of a monitor violate its requirement. The time is passed in.
//!
//! ```text
//!   a change fails the requirement ──► suspected ──► a later reading of that poll meets it: nothing
//!                                          │
//!                                          ▼
//!   violated: the rest of the poll has arrived, cannot change the result, or is overdue
//! ```
//!
//! Most suspicions are confirmed by the reading that raises them.

use super::monitor::{InputsAt, SAME_MESSAGE_WINDOW, Violation};
use super::wakeup::Wakeup;
use labkeeper_expression::{Expression, Input, Inputs};
use labkeeper_model::{BadReason, Moment, Quality, Sample, TagPath, Timestamp, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The longest wait for the rest of a poll. It covers a few requests on a serial line and a round
/// of the relay. A real trip is this late if the other input is pushed only when it changes.
const REST_OF_POLL_TIMEOUT: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct RequirementCheck {
    requirement: Expression,
    /// Whether the requirement was true before any suspicion.
    was_true: bool,
    suspicion: Option<Suspicion>,
    /// The first violation since the last one was taken.
    pub(super) violation: Option<Violation>,
    /// The number of changes of all inputs.
    pub(super) change_count: u64,
    /// The inputs that the latest message of each device has changed, with their sample times.
    message_changes: BTreeMap<TagPath, Timestamp>,
    /// `None` while a violation would change nothing.
    wakeup: Option<Arc<Wakeup>>,
    has_announced_broken_input: bool,
}

/// A violation by values that may never have existed together.
#[derive(Debug)]
struct Suspicion {
    violation: Violation,
    /// The devices that have had a change since it began.
    devices: BTreeSet<String>,
    /// Their other inputs, each with the sample time of that change.
    awaited: BTreeMap<TagPath, Timestamp>,
    until: Moment,
}

impl RequirementCheck {
    pub(super) const fn new(requirement: Expression) -> Self {
        Self {
            requirement,
            was_true: false,
            suspicion: None,
            violation: None,
            change_count: 0,
            message_changes: BTreeMap::new(),
            wakeup: None,
            has_announced_broken_input: false,
        }
    }

    /// Forgets everything but the current readings.
    pub(super) fn reset(&mut self, inputs: &InputsAt<'_>) {
        self.was_true = self.requirement.eval(inputs).as_bool() == Some(true);
        self.suspicion = None;
        self.violation = None;
        self.message_changes.clear();
    }

    pub(super) fn set_wakeup(&mut self, wakeup: Option<Arc<Wakeup>>, now: Moment) {
        self.wakeup = wakeup;
        self.request_wakeup(now);
    }

    /// Returns whether only an incomplete poll speaks against the requirement.
    pub(super) const fn is_in_doubt(&self) -> bool {
        self.was_true && self.suspicion.is_some()
    }

    pub(super) fn confirm_if_overdue(&mut self, now: Moment) {
        let suspicion = self.suspicion.as_ref();
        if suspicion.is_some_and(|suspicion| now >= suspicion.until) {
            self.confirm();
        }
    }

    /// Turns a suspicion into a violation.
    pub(super) fn confirm(&mut self) {
        if let Some(suspicion) = self.suspicion.take() {
            self.was_true = false;
            self.violation.get_or_insert(suspicion.violation);
        }
    }

    /// Handles the latest reading of `tag`, which `inputs` already has.
    pub(super) fn handle_reading(&mut self, tag: &TagPath, is_change: bool, inputs: &InputsAt<'_>) {
        let Some(slot) = inputs.slots.get(tag) else {
            return;
        };
        let Some(reading) = &slot.readings.last else {
            return;
        };

        let time = reading.sample.time;
        let poll_time = self.stop_awaiting(tag, &reading.sample, is_change);
        if is_change {
            let continues_poll =
                poll_time.is_some_and(|poll| time.saturating_since(poll) < slot.same_poll_window);
            self.record_change(tag, time);
            self.evaluate(continues_poll, inputs);
            self.await_rest_of_poll(tag, time, inputs);
        }

        if (is_change || poll_time.is_some()) && self.is_certain(inputs) {
            self.confirm();
        }
        self.request_wakeup(inputs.now);

        // A broken first reading is no violation here, but it may end the interlock's grace.
        if slot.readings.is_broken()
            && !self.has_announced_broken_input
            && let Some(wakeup) = &self.wakeup
        {
            self.has_announced_broken_input = true;
            wakeup.request(Duration::ZERO);
        }
    }

    /// If the suspicion has waited for this reading, returns the time of the poll in question.
    fn stop_awaiting(
        &mut self,
        tag: &TagPath,
        sample: &Sample,
        is_change: bool,
    ) -> Option<Timestamp> {
        let awaited = &mut self.suspicion.as_mut()?.awaited;

        // The relay sends unchanged readings after all changes, even if they are older.
        let confirms_value = sample.quality == Quality::Good && sample.time >= *awaited.get(tag)?;
        if is_change || confirms_value {
            awaited.remove(tag)
        } else {
            None
        }
    }

    fn record_change(&mut self, tag: &TagPath, time: Timestamp) {
        self.change_count += 1;

        // A message has at most one value of each tag.
        let starts_message = self.message_changes.iter().any(|(other, changed)| {
            let is_old = time.saturating_since(*changed) >= SAME_MESSAGE_WINDOW;
            other == tag || (is_old && other.device() == tag.device())
        });
        if starts_message {
            self.message_changes
                .retain(|other, _| other.device() != tag.device());
        }
        self.message_changes.insert(tag.clone(), time);
    }

    fn evaluate(&mut self, continues_poll: bool, inputs: &InputsAt<'_>) {
        let evaluated = self.requirement.eval(inputs);
        let violation = match evaluated.as_bool() {
            Some(false) => Violation::False,
            // Inputs that have not been read yet are not a violation.
            None if self.was_true => Violation::Undecidable(evaluated.reason.unwrap_or_default()),
            result => {
                // A violation that any other reading ends was short, but real.
                if !continues_poll {
                    self.confirm();
                }
                self.suspicion = None;
                self.was_true = result == Some(true);
                return;
            }
        };

        if let Some(suspicion) = &mut self.suspicion {
            suspicion.violation = violation;
        } else {
            self.suspicion = Some(Suspicion {
                violation,
                devices: BTreeSet::new(),
                awaited: BTreeMap::new(),
                until: inputs.now.saturating_add(REST_OF_POLL_TIMEOUT),
            });
        }
    }

    fn await_rest_of_poll(&mut self, changed: &TagPath, time: Timestamp, inputs: &InputsAt<'_>) {
        let Some(suspicion) = &mut self.suspicion else {
            return;
        };
        if !suspicion.devices.insert(changed.device().to_owned()) {
            return;
        }

        for (tag, slot) in inputs.slots {
            // The readings of one response have the same time.
            let last = slot.readings.last.as_ref();
            let has_arrived = last.is_some_and(|last| last.sample.time >= time)
                || self.message_changes.contains_key(tag);
            if tag.device() == changed.device() && !has_arrived {
                suspicion.awaited.insert(tag.clone(), time);
            }
        }
    }

    /// Returns whether the awaited readings cannot refute the suspicion.
    fn is_certain(&self, inputs: &InputsAt<'_>) -> bool {
        let Some(Suspicion { awaited, .. }) = &self.suspicion else {
            return false;
        };

        // An expression can also ask for the quality of an input.
        let is_false_with = |quality| {
            let inputs = WithoutAwaited {
                inputs,
                awaited,
                quality,
            };
            self.requirement.eval(&inputs).as_bool() == Some(false)
        };
        awaited.is_empty()
            || (is_false_with(Quality::Good) && is_false_with(Quality::Bad(BadReason::NoValue)))
    }

    fn request_wakeup(&self, now: Moment) {
        let Some(wakeup) = &self.wakeup else {
            return;
        };

        if self.violation.is_some() {
            wakeup.request(Duration::ZERO);
        } else if let Some(suspicion) = &self.suspicion {
            wakeup.request(suspicion.until.saturating_since(now));
        }
    }
}

/// Inputs in which the awaited tags have an unknown value of the given quality.
struct WithoutAwaited<'a> {
    inputs: &'a dyn Inputs,
    awaited: &'a BTreeMap<TagPath, Timestamp>,
    quality: Quality,
}

impl Inputs for WithoutAwaited<'_> {
    fn input(&self, tag: &TagPath) -> Option<Input> {
        let mut input = self.inputs.input(tag)?;
        if self.awaited.contains_key(tag) {
            input.value = Some(Value::F64(f64::NAN));
            input.quality = self.quality;
            input.age = Duration::ZERO;
        }
        Some(input)
    }
}

#[cfg(test)]
#[path = "requirement_check_tests.rs"]
mod tests;
