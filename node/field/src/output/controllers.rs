//! The controllers of one segment's outputs, which its tasks and its write guards share.

use labkeeper_model::{ErrorCode, LogIndex, Moment, TagPath, Value};
use labkeeper_ownership::output::{
    Controller, Demand, DemandId, Facts, LatestReadings, Override, Report, Request, Response,
};
use labkeeper_ownership::safe_check::Safety;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::Notify;

/// The controllers of one segment under one epoch. An output has one while it has any state.
#[derive(Default)]
pub struct Controllers {
    /// No other lock is taken while this one is held.
    by_tag: Mutex<BTreeMap<TagPath, Controller>>,
    /// Signals each evaluation of the interlocks. It wakes its waiters in the order of their
    /// arrival.
    pub(super) evaluated: Notify,
}

impl Controllers {
    pub(super) fn add(self: &Arc<Self>, tag: &TagPath, demand: Demand) -> DemandHandle {
        let mut by_tag = self.by_tag.lock();
        let id = by_tag.entry(tag.clone()).or_default().add(demand);

        DemandHandle {
            controllers: Arc::clone(self),
            tag: tag.clone(),
            id,
        }
    }

    /// Records that an earlier owner has forced an output.
    pub(crate) fn insert_override(&self, tag: TagPath, forcing: Override) {
        let mut by_tag = self.by_tag.lock();
        by_tag.entry(tag).or_default().insert_override(forcing);
    }

    /// Returns the error that ends work which began at the log entry `began`, and needs `target`.
    pub(crate) fn refusal(
        &self,
        tag: &TagPath,
        target: &Value,
        began: LogIndex,
    ) -> Option<(ErrorCode, String)> {
        self.by_tag.lock().get(tag)?.refusal(target, began)
    }

    /// Checks a write of any origin. Returns the reason if the tag must keep its safe value.
    pub(crate) fn check_write(
        &self,
        tag: &TagPath,
        target: &Value,
        now: Moment,
    ) -> Result<(), String> {
        let by_tag = self.by_tag.lock();
        match by_tag.get(tag).and_then(Controller::last_override) {
            Some(forcing) => forcing.check_write(target, now),
            None => Ok(()),
        }
    }

    /// Records that a stop action may have ended the moves of these outputs.
    pub(crate) fn handle_stop(&self, tags: &[TagPath]) {
        let mut by_tag = self.by_tag.lock();
        for tag in tags {
            if let Some(controller) = by_tag.get_mut(tag) {
                controller.handle_stop();
            }
        }
    }

    /// Returns the last step of a running or paused ramp.
    pub fn ramp_position(&self, tag: &TagPath) -> Option<f64> {
        self.by_tag.lock().get(tag)?.ramp_position()
    }

    /// Returns the safe value while an output is forced to it.
    pub fn forced_value(&self, tag: &TagPath) -> Option<Value> {
        self.by_tag.lock().get(tag)?.forced_value().cloned()
    }

    /// Returns the state of each demand for a safe value.
    pub(crate) fn safety(&self, now: Moment) -> Vec<(TagPath, Safety)> {
        let mut states = vec![];
        for (tag, controller) in self.by_tag.lock().iter_mut() {
            states.extend(controller.safety(now).map(|safety| (tag.clone(), safety)));
        }
        states
    }
}

/// A demand in its controller. Dropping it removes the demand.
pub(crate) struct DemandHandle {
    controllers: Arc<Controllers>,
    tag: TagPath,
    id: DemandId,
}

impl DemandHandle {
    pub(super) fn next(&self, response: Response, facts: &Facts) -> (Request, Vec<Report>) {
        self.with(|controller| controller.next(self.id, response, facts))
    }

    pub(super) fn check_write(&self, latest: LatestReadings) -> Result<(), String> {
        self.with(|controller| controller.check_write(self.id, latest))
    }

    pub(super) fn is_delivered(&self) -> bool {
        self.with(|controller| controller.is_delivered(self.id))
    }

    pub(super) fn withdraw(&self) {
        self.with(|controller| controller.withdraw(self.id));
    }

    fn with<T>(&self, call: impl FnOnce(&mut Controller) -> T) -> T {
        let mut by_tag = self.controllers.by_tag.lock();
        let controller = by_tag.get_mut(&self.tag);
        call(controller.expect("a controller is removed only with its last demand"))
    }
}

impl Drop for DemandHandle {
    fn drop(&mut self) {
        let mut by_tag = self.controllers.by_tag.lock();
        let Some(controller) = by_tag.get_mut(&self.tag) else {
            return;
        };

        controller.remove(self.id);
        if controller.is_empty() {
            by_tag.remove(&self.tag);
        }
    }
}
