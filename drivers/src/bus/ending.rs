//! The planned end of a bus: it either shuts down, or is replaced by a bus with a new
//! configuration. Both happen between two requests.
//!
//! ```text
//!   shut_down ──────► waiting priority jobs ─► Driver::shut_down
//!   replace_with ─┬─► at once: the commands and the status of the remaining devices move to the new bus, and old handles lead there
//!                 └─► KeptBus ─► BusFactory::task_after ─► Driver::inherit: the new bus continues on the same connection
//! ```
//!
//! A device remains unless it has been retired. The caller limits all waits, and drops the task
//! when its lease ends.

use super::handle::{BusHandle, BusShared};
use super::task::BusLoop;
use crate::send_permit::SendPermit;
use labkeeper_model::Name;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// The old and the new index of each device that has the same configuration on a bus and on its
/// replacement.
pub type UnchangedDevices = BTreeMap<usize, usize>;

/// The connection and the state of a replaced bus. Dropping it resets the connection.
pub struct KeptBus(Mutex<Box<BusLoop>>);

/// How a bus ends.
#[derive(Default)]
pub(super) struct Ending {
    /// Cancelled when the bus must start no further request.
    pub(super) begun: CancellationToken,
    request: Mutex<Option<EndRequest>>,
    successor: OnceLock<(Arc<BusShared>, UnchangedDevices)>,
}

enum EndRequest {
    /// The sender is dropped when the driver has shut down.
    ShutDown(Arc<SendPermit>, oneshot::Sender<()>),
    Keep(oneshot::Sender<KeptBus>),
}

impl Ending {
    pub(super) fn is_replaced(&self) -> bool {
        self.successor.get().is_some()
    }

    /// Tells a waiting caller that the task has ended.
    pub(super) fn drop_request(&self) {
        *self.request.lock() = None;
    }
}

impl BusHandle {
    /// Discards a device's further samples, because its configuration is out of date. It still
    /// accepts writes, so that its actions can stop.
    pub fn retire(&self, device: &Name) {
        if let Some(index) = self.shared.position(device.as_str()) {
            self.shared.last_values.lock().retire(index);
        }
    }

    /// Ends the bus and closes its connection in order. The future waits for that, for at most
    /// `within`. It returns whether the driver has sent something during its shutdown that may
    /// still change a device.
    pub fn shut_down(&self, within: Duration) -> impl Future<Output = bool> + use<> {
        let permit = self.shared.lease_only_permit();
        let (done, ended) = oneshot::channel();
        self.shared
            .end(EndRequest::ShutDown(Arc::clone(&permit), done));

        async move {
            let _ = timeout(within, ended).await;
            // A driver that is still shutting down must send nothing after this answer.
            permit.abandon();
            permit.was_sent()
        }
    }

    /// Ends the bus in favour of `next`, which has not started and has the same driver, address,
    /// session and epoch. The future returns the connection after the current request, or `None` if
    /// the bus is not running.
    pub fn replace_with(&self, next: &Self) -> impl Future<Output = Option<KeptBus>> + use<> {
        let old = &self.shared;
        let new = &next.shared;
        let remaining = old
            .spec
            .devices
            .keys()
            .enumerate()
            .filter(|(index, _)| !old.last_values.lock().is_retired(*index));
        let unchanged: UnchangedDevices = remaining
            .filter_map(|(index, name)| Some((index, new.position(name.as_str())?)))
            .collect();

        new.copy_status(old, &unchanged);
        old.queues.move_jobs(&new.queues, &unchanged);
        let _ = old.ending.successor.set((Arc::clone(new), unchanged));
        old.forward_priority_jobs();

        let (sender, kept) = oneshot::channel();
        old.end(EndRequest::Keep(sender));
        async { kept.await.ok() }
    }

    /// Returns the handle of the bus that serves a device now.
    pub(super) fn serving(&self, device: &str) -> Self {
        let mut handle = self.clone();
        if self.shared.ending.is_replaced()
            && let Some(index) = self.shared.position(device)
            && let Some((newest, _)) = self.shared.later_places(index).last()
        {
            handle.shared = Arc::clone(newest);
        }
        handle
    }
}

impl BusShared {
    fn position(&self, device: &str) -> Option<usize> {
        self.spec
            .devices
            .keys()
            .position(|name| name.as_str() == device)
    }

    /// Iterates over the buses that a device has been passed to, with its index on each.
    fn later_places(&self, device: usize) -> impl Iterator<Item = (&Arc<Self>, usize)> {
        std::iter::successors(self.next_place(device), |&(bus, index)| {
            bus.next_place(index)
        })
    }

    fn next_place(&self, device: usize) -> Option<(&Arc<Self>, usize)> {
        let (next, unchanged) = self.ending.successor.get()?;
        Some((next, *unchanged.get(&device)?))
    }

    fn is_replaced_by(&self, other: &Arc<Self>) -> bool {
        self.ending
            .successor
            .get()
            .is_some_and(|(next, _)| Arc::ptr_eq(next, other) || next.is_replaced_by(other))
    }

    /// Moves the priority jobs to the replacing bus, if there is one.
    pub(super) fn forward_priority_jobs(&self) {
        if let Some((next, unchanged)) = self.ending.successor.get() {
            self.priority.move_jobs(&next.priority, unchanged);
        }
    }

    fn end(&self, request: EndRequest) {
        *self.ending.request.lock() = Some(request);
        self.ending.begun.cancel();
        if !self.queues.dismiss_task() {
            self.ending.drop_request();
            self.priority.clear();
        }
    }

    /// Copies the last values, statistics and milestones of the unchanged devices.
    fn copy_status(&self, old: &Self, unchanged: &UnchangedDevices) {
        let mut stats = old.stats.lock().clone();
        let old_devices = std::mem::replace(&mut stats.devices, self.stats.lock().devices.clone());

        for (index, (name, device)) in old_devices.into_iter().enumerate() {
            if unchanged.contains_key(&index) {
                self.milestones.copy(&old.milestones, &name);
                stats.devices.insert(name, device);
            }
        }

        stats.is_connecting = false;
        *self.stats.lock() = stats;

        let old_values = old.last_values.lock();
        self.last_values.lock().copy(&old_values, unchanged);
    }
}

impl BusLoop {
    /// Performs the end that was requested, if any.
    pub(super) async fn finish(mut self) {
        let Some(request) = self.shared.ending.request.lock().take() else {
            return;
        };

        // Failures have already been reported for the devices.
        drop(self.confirm_held().await);
        match request {
            EndRequest::ShutDown(permit, _done) => {
                while self.serve_urgent_job().await {}
                // A backlog must not delay the driver's cleanup.
                if self.driver.is_connected() && !self.driver.has_backlog() {
                    drop(self.drain_pushed());
                }
                self.driver.shut_down(&permit).await;
                while self.serve_backlog_batch().await {}
            }
            EndRequest::Keep(sender) => {
                if self.driver.is_connected() {
                    drop(self.drain_pushed());
                }
                drop(sender.send(KeptBus(Mutex::new(Box::new(self)))));
            }
        }
    }

    /// Continues the work of a replaced bus. An unchanged device keeps its schedule and health, and
    /// gets no new handshake or claim.
    pub(super) async fn inherit(&mut self, kept: KeptBus) {
        let mut old = kept.0.into_inner();
        let has_same_driver = old.driver.driver_type() == self.driver.driver_type();
        if !has_same_driver || !old.shared.is_replaced_by(&self.shared) {
            return;
        }

        let new_index = |index| {
            let (_, new_index) = old
                .shared
                .later_places(index)
                .find(|(bus, _)| Arc::ptr_eq(bus, &self.shared))?;
            Some((index, new_index))
        };
        let unchanged: UnchangedDevices = (0..old.devices.len()).filter_map(new_index).collect();

        self.shared.copy_status(&old.shared, &unchanged);
        for (&from, &to) in &unchanged {
            std::mem::swap(&mut self.devices[to], &mut old.devices[from]);
            for (old_group, group) in self.scheduler.inherit(&mut old.scheduler, from, to) {
                std::mem::swap(&mut self.groups[group], &mut old.groups[old_group]);
                self.groups[group].device = to;
            }

            let heartbeat = self
                .heartbeats
                .iter_mut()
                .find(|heartbeat| heartbeat.device == to);
            let old_heartbeat = old
                .heartbeats
                .iter()
                .find(|heartbeat| heartbeat.device == from);
            if let Some((new, old)) = heartbeat.zip(old_heartbeat) {
                new.due = old.due;
                new.last = old.last.clone();
            }
        }

        self.shared.queues.adopt_measure_jobs(
            old.measurement
                .take()
                .map(|measurement| measurement.jobs)
                .unwrap_or_default(),
            &unchanged,
        );

        match self.driver.inherit(&mut *old.driver, &unchanged).await {
            Ok(()) if self.driver.is_connected() => {
                self.scheduler.inherit_link(&mut old.scheduler);
                self.address_check = std::mem::take(&mut old.address_check);
                self.mark_connected();
            }
            // The next request connects.
            Ok(()) => {}
            Err(error) => {
                tracing::warn!(address = self.shared.spec.address, %error, "a connection was lost during a configuration change")
            }
        }
    }
}
