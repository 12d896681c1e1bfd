//! Connects the demand of a trip to the rules for switch-offs (`labkeeper_ownership::switch_off`).

use super::Link;
use labkeeper_host::clock;
use labkeeper_machine::interlocks::{SwitchOff, SwitchOffCause};
use labkeeper_machine::{Machine, ReconcileOutcome};
use labkeeper_model::{CommandState, Epoch, Name, TagPath};
use labkeeper_ownership::output::{Facts, OutputSpec, Response};
use labkeeper_ownership::switch_off::{Expectation, SwitchOffQueue, SwitchOffWatch};
use parking_lot::Mutex;
use std::sync::Arc;

/// Adds the switch-offs of one forced output to its segment's queue.
pub(super) struct SwitchOffRecorder {
    watch: SwitchOffWatch,
    queue: Arc<Mutex<SwitchOffQueue>>,
    tag: TagPath,
    interlock: Name,
    cause: SwitchOffCause,
    is_expected: bool,
}

impl SwitchOffRecorder {
    pub(super) fn new(
        link: &Link,
        interlock: &Name,
        cause: SwitchOffCause,
        queue: &Arc<Mutex<SwitchOffQueue>>,
    ) -> Self {
        let segment = &link.segment;
        let expectation = segment
            .context
            .cluster
            .read(|machine| expectation(machine, &link.spec, interlock, segment.epoch));

        Self {
            watch: SwitchOffWatch::new(link.spec.clone(), expectation),
            queue: Arc::clone(queue),
            tag: link.spec.path().clone(),
            interlock: interlock.clone(),
            cause,
            is_expected: false,
        }
    }

    pub(super) fn handle_facts(&mut self, link: &Link, facts: &Facts) {
        let measured = self.watch.measured_tag().and_then(|tag| link.latest(tag));
        let is_switched_off = self.watch.handle_readings(facts, measured.as_ref());
        self.update_queue(is_switched_off);
    }

    pub(super) fn handle_response(&mut self, response: &Response) {
        let is_switched_off = self.watch.handle_response(response, clock::boot());
        self.update_queue(is_switched_off);
    }

    fn update_queue(&mut self, is_switched_off: bool) {
        if is_switched_off {
            let switch_off = SwitchOff {
                interlock: self.interlock.clone(),
                tag: self.tag.clone(),
                cause: std::mem::replace(&mut self.cause, SwitchOffCause::Repeat),
                at: clock::now(),
            };
            self.queue.lock().push(switch_off, clock::boot());
        }

        if self.is_expected != self.watch.is_on() {
            self.is_expected = !self.is_expected;
            self.queue.lock().set_expected(&self.tag, self.is_expected);
        }
    }
}

impl Drop for SwitchOffRecorder {
    fn drop(&mut self) {
        if self.is_expected {
            self.queue.lock().set_expected(&self.tag, false);
        }
    }
}

fn expectation(
    machine: &Machine,
    spec: &OutputSpec,
    interlock: &Name,
    epoch: Epoch,
) -> Expectation {
    use CommandState::{Dispatched, Verified, Written};

    let tag = spec.path();
    if spec.tag().action.is_some() {
        return Expectation::SurelyOn;
    }
    let Some(setpoint) = machine.setpoint(tag) else {
        return Expectation::Off;
    };
    let was_made_safe = machine
        .drift(tag)
        .is_some_and(|drift| matches!(drift.outcome, ReconcileOutcome::DrivenSafe { .. }));
    if was_made_safe {
        return Expectation::Off;
    }

    // A write that cannot be verified stays in the state `Written`.
    let is_under_way = setpoint.state == Dispatched
        || (setpoint.state == Written && (spec.readback().is_some() || spec.has_stop));
    if spec.tag().is_safe(&setpoint.value) {
        return match setpoint.state {
            _ if is_under_way => Expectation::GoingOff,
            Verified | Written => Expectation::Off,
            // The output may still have the value that this setpoint was to replace.
            _ => Expectation::On,
        };
    }
    if is_under_way {
        return Expectation::SurelyOn;
    }
    if spec.tag().safe.is_none() {
        return Expectation::Off;
    }

    // The trip may have begun under an earlier owner, which was lost before its report.
    let is_inherited = machine
        .interlock(interlock.as_str())
        .is_some_and(|view| ![epoch, Epoch(0)].contains(&view.state.epoch));
    let had_setpoint = setpoint.state == Verified
        && spec.device().setpoint_alarm
        && spec.tag().setpoint_alarm
        && !machine.is_setpoint_lost(tag);
    if is_inherited && had_setpoint {
        Expectation::SurelyOn
    } else {
        Expectation::On
    }
}
