//! Lets a setpoint for the safe value pass a long action of its device.
//!
//! An action becomes *passable* when it may take long: its first step is queued and it has its own
//! timeout, it has yielded, or it only waits. Short actions never do, so a script's commands keep
//! their order. The setpoint uses the bus's ordinary queue, because the priority lane would
//! interrupt a slow step.

use super::runner::Runner;
use labkeeper_machine::{Assignment, CommandKind, Machine};
use labkeeper_model::{CommandId, CommandState, Name, TagPath};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// How long an action pauses between two steps for a safe value. It covers a write and its readback
/// within the default timeout of a device. A ramp or a move then continues between later steps.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The passable actions of one segment, with their devices.
#[derive(Default)]
pub(crate) struct PassableActions(Mutex<BTreeMap<CommandId, Name>>);

impl PassableActions {
    pub(crate) fn has_device(&self, device: &str) -> bool {
        self.0.lock().values().any(|name| name.as_str() == device)
    }

    /// Forgets a command whose job has ended.
    pub(crate) fn remove(&self, command: &CommandId) {
        self.0.lock().remove(command);
    }
}

impl Runner {
    /// Makes this command passable until its job ends, if it is an action.
    pub(super) fn allow_passing(&self) {
        if self.record.kind == CommandKind::Action && !self.is_stop {
            let previous = self
                .passable
                .0
                .lock()
                .insert(self.record.id, self.device.clone());
            if previous.is_none() {
                tracing::debug!(tag = %self.record.tag, "safe values may pass an action that can take long");
            }
        }
    }

    /// Returns whether this is a setpoint for the safe value, and its device has a passable action.
    pub(super) fn is_passing(&self) -> bool {
        let cluster = &self.segment.context.cluster;
        self.record.kind == CommandKind::Setpoint
            && self.passable.has_device(self.device.as_str())
            && cluster.read(|machine| machine.sets_safe_value(&self.record))
    }

    /// Pauses an action until the device's safe values are verified, so that their readbacks do not
    /// wait for another step. Each setpoint causes one pause, and is then added to `awaited`.
    pub(super) async fn pause_for_safe_values(&self, awaited: &mut BTreeSet<CommandId>) {
        let cluster = &self.segment.context.cluster;
        let until = Instant::now() + PAUSE_MAX;
        let mut applied = cluster.applied();

        loop {
            applied.borrow_and_update();
            let open = cluster.read(|machine| self.open_safe_setpoints(machine));
            let is_waiting = !open.is_subset(awaited) && self.should_continue();

            if !is_waiting || !matches!(timeout_at(until, applied.changed()).await, Ok(Ok(()))) {
                *awaited = open;
                return;
            }
        }
    }

    fn open_safe_setpoints(&self, machine: &Machine) -> BTreeSet<CommandId> {
        machine
            .outstanding_from(&self.segment.name, self.record.log_index)
            .filter(|record| record.kind == CommandKind::Setpoint)
            .filter(|record| record.tag.device() == self.device.as_str())
            .filter(|record| machine.sets_safe_value(record))
            .map(|record| record.id)
            .collect()
    }

    /// Drops an actor's assignments to the tags that were set to their safe values during its
    /// action. The state machine would store them after a setpoint that has already ended.
    pub(super) fn keep_safe_values(&self, assignments: &mut Vec<Assignment>) {
        let Some((device, _)) = self.segment.site.tag(&self.record.tag) else {
            return;
        };

        self.segment.context.cluster.read(|machine| {
            assignments.retain(|assignment| {
                let tag = TagPath::new(&device.segment, &self.device, &assignment.tag);
                !has_newer_safe_setpoint(machine, &tag, assignment)
            });
        });
    }
}

fn has_newer_safe_setpoint(machine: &Machine, tag: &TagPath, assignment: &Assignment) -> bool {
    let Some(((_, spec), setpoint)) = machine.site().tag(tag).zip(machine.setpoint(tag)) else {
        return false;
    };

    let has_failed = setpoint.state.is_terminal() && setpoint.state != CommandState::Verified;
    setpoint.revision != assignment.revision && spec.is_safe(&setpoint.value) && !has_failed
}
