//! The priority lane of a bus, for safe values and stops.
//!
//! | | ordinary command | priority job |
//! |---|---|---|
//! | the queue is full | refused | never: a caller has at most one job for each tag |
//! | the device or the connection is in backoff | refused | attempted |
//! | the device has not been read | refused | attempted |
//! | pushed samples wait in a long queue | waits | overtakes them |
//! | a step of an action, a slow write or another device's start blocks the bus | waits | a write interrupts it |
//! | any request blocks the bus while the lease ends | waits | the caller interrupts it ([`BusHandle::interrupt`]) |
//! | the bus is restarting or quarantined | refused | served by a run without polls ([`super::BusFactory::priority_run`]) |
//!
//! The lease check, the handshake, the claim and the write's guard apply to both.
//! [`crate::driver::Driver::can_write_unconfirmed`] is the one exception.
//!
//! Ramps can fill a slow line for minutes. Their jobs therefore follow the lane's other jobs, and
//! take turns with the rest of the bus's work.

use super::priority_queue::{JobKind, PriorityJob, PriorityQueue, Ticket};
use super::task::BusLoop;
use super::timer::now;
use super::{BusHandle, UnchangedDevices};
use crate::scheduler::Scheduler;
use labkeeper_model::Name;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Notify, oneshot};
use tokio::time::{sleep, timeout, timeout_at};

/// How long a step of an action may delay a priority write. It is twice the default device timeout,
/// so only a step that waits for a slow process is interrupted.
const INTERRUPT_AFTER: Duration = Duration::from_secs(2);
/// How long a run without polls waits for another job. It covers the readback and the first
/// repetition of a safe value.
const LINGER: Duration = Duration::from_millis(1_500);

/// The waiting priority jobs. They outlive the bus task.
#[derive(Default)]
pub(super) struct PriorityLane {
    jobs: Mutex<PriorityQueue>,
    added: Notify,
    interrupt: Notify,
    /// Held while a priority write is served.
    writing: tokio::sync::Mutex<()>,
    /// Held by a run without polls, so that the next bus task does not open a second connection.
    pub(super) run_lock: Arc<tokio::sync::Mutex<()>>,
}

/// Removes a job from the lane when its caller stops waiting. A job that stayed would keep
/// everything alive that its guard refers to.
pub(super) struct WaitingCaller<'a, T> {
    lane: &'a PriorityLane,
    ticket: Ticket,
    pub(super) response: oneshot::Receiver<T>,
}

impl<T> Drop for WaitingCaller<'_, T> {
    fn drop(&mut self) {
        self.response.close();
        self.lane.jobs.lock().remove(self.ticket);
    }
}

impl PriorityLane {
    pub(super) fn push<T>(
        &self,
        job: PriorityJob,
        response: oneshot::Receiver<T>,
    ) -> WaitingCaller<'_, T> {
        let ticket = self.jobs.lock().push(job);
        self.added.notify_waiters();
        WaitingCaller {
            lane: self,
            ticket,
            response,
        }
    }

    /// Moves the jobs of the unchanged devices to the lane of the replacing bus. The other jobs
    /// fail.
    pub(super) fn move_jobs(&self, next: &Self, unchanged: &UnchangedDevices) {
        let jobs = self.jobs.lock().take_all();
        for mut job in jobs {
            let Some(&device) = unchanged.get(&job.device()) else {
                continue;
            };
            match &mut job {
                PriorityJob::Write(job) => job.request.device = device,
                PriorityJob::Read(job) => job.device = device,
            }
            next.jobs.lock().push(job);
        }

        next.added.notify_waiters();
    }

    /// Fails all jobs.
    pub(super) fn clear(&self) {
        self.jobs.lock().take_all();
    }

    pub(super) fn has_job(&self, kinds: &[JobKind]) -> bool {
        self.has_job_for(kinds, &|_| true)
    }

    pub(super) fn has_ready_urgent_job(&self, scheduler: &Scheduler) -> bool {
        self.ready_at(JobKind::URGENT, scheduler)
            .is_some_and(|at| at <= now())
    }

    fn ready_at(&self, kinds: &[JobKind], scheduler: &Scheduler) -> Option<Instant> {
        let at = now();
        self.jobs
            .lock()
            .devices(kinds)
            .map(|device| scheduler.priority_ready_at(device, at))
            .min()
    }

    fn is_writing(&self) -> bool {
        self.writing.try_lock().is_err()
    }

    fn has_write(&self) -> bool {
        self.has_job(&[JobKind::Write])
    }

    /// Passes interruptions on to a driver's `interrupter`. If it has none, returns at the first
    /// one.
    pub(super) async fn interrupted(&self, interrupter: Option<Arc<Notify>>) {
        loop {
            self.interrupt.notified().await;
            if self.has_write() && self.writing.try_lock().is_ok() {
                tracing::debug!(
                    restarts_bus = interrupter.is_none(),
                    "interrupting a request, because it blocks a priority write"
                );
                let Some(interrupter) = &interrupter else {
                    return;
                };
                interrupter.notify_waiters();
            }
        }
    }

    /// Takes the first job of these kinds that may start.
    fn take(&self, kinds: &[JobKind], scheduler: &Scheduler) -> Option<PriorityJob> {
        let mut jobs = self.jobs.lock();
        loop {
            let job = jobs.take(kinds, scheduler, now())?;
            // A caller cannot remove a job that was moved here from a replaced bus.
            if job.is_awaited() {
                return Some(job);
            }
        }
    }

    /// Waits until a job of these kinds may start.
    pub(super) async fn ready(&self, kinds: &[JobKind], scheduler: &Scheduler) {
        loop {
            let added = self.added.notified();
            match self.ready_at(kinds, scheduler) {
                Some(at) if at <= now() => return,
                Some(at) => drop(timeout_at(at.into(), added).await),
                None => added.await,
            }
        }
    }

    /// Waits until a write or a ramp has waited for so long that a running step of an action must
    /// be interrupted.
    pub(super) async fn write_overdue(&self) {
        self.write_overdue_for(&|_| true).await;
    }

    /// Waits until a device's start must give way to a write to one of the devices that count. At
    /// the end of the lease, that is at once.
    pub(super) async fn start_overdue(&self, counts: impl Fn(usize) -> bool + Send + Sync) {
        let interrupted = async {
            loop {
                self.interrupt.notified().await;
                if self.has_job_for(&[JobKind::Write], &counts) {
                    return;
                }
            }
        };

        tokio::select! {
            () = self.write_overdue_for(&counts) => {}
            () = interrupted => {}
        }
    }

    fn has_job_for(&self, kinds: &[JobKind], counts: &(dyn Fn(usize) -> bool + Sync)) -> bool {
        self.jobs.lock().devices(kinds).any(counts)
    }

    async fn write_overdue_for(&self, counts: &(dyn Fn(usize) -> bool + Sync)) {
        let is_waiting = || self.has_job_for(JobKind::MOVING, counts);

        loop {
            let added = self.added.notified();
            if is_waiting() {
                sleep(INTERRUPT_AFTER).await;
                if is_waiting() {
                    return;
                }
            }
            added.await;
        }
    }

    /// Waits until the running write has exceeded its device's timeout and must give way. A
    /// priority write gives way without a further delay, but not to a ramp: two slow ramps would
    /// interrupt each other at every step.
    pub(super) async fn slow_write_overdue(&self, device_timeout: Duration) {
        if !self.is_writing() {
            futures::future::join(sleep(device_timeout), self.write_overdue()).await;
            return;
        }

        sleep(device_timeout).await;
        loop {
            let added = self.added.notified();
            if self.has_write() {
                return;
            }
            added.await;
        }
    }
}

impl BusHandle {
    /// Interrupts the running request if a priority write waits for it. Another priority write is
    /// not interrupted.
    pub fn interrupt(&self, device: &Name) {
        self.serving(device.as_str())
            .shared
            .priority
            .interrupt
            .notify_waiters();
    }
}

impl BusLoop {
    /// Serves one priority job of these kinds, and returns its kind. Returns `None` if none may
    /// start.
    pub(super) async fn serve_priority_job(&mut self, kinds: &[JobKind]) -> Option<JobKind> {
        let job = self.shared.priority.take(kinds, &self.scheduler)?;
        let kind = job.kind();

        let shared = Arc::clone(&self.shared);
        // Holding this lock marks the running request as a priority write; see `interrupted`.
        let is_write = matches!(job, PriorityJob::Write(_));
        let _writing = if is_write {
            shared.priority.writing.try_lock().ok()
        } else {
            None
        };

        // A failure has already been reported for the device.
        drop(self.confirm_held().await);

        let device = job.device();
        let started = now();
        self.is_serving_priority_job = true;
        let mut ready = self.prepare(device).await;
        if let Err(error) = &ready
            && is_write
            && self.driver.can_write_unconfirmed(device)
            && shared.may_connect().is_ok()
        {
            tracing::debug!(
                device = %self.devices[device].name,
                %error,
                "attempting a priority write, although the device is not ready"
            );
            ready = Ok(());
        }

        match (job, ready) {
            (PriorityJob::Write(job), ready) => {
                self.answer_write(job, ready.map_err(Into::into), false)
                    .await;
            }
            (PriorityJob::Read(job), ready) => self.answer_read(job, ready).await,
        }

        self.is_serving_priority_job = false;
        self.scheduler
            .record_priority_attempt(device, started, now());
        Some(kind)
    }

    /// Serves one priority job that is not part of a ramp. Returns `false` if none may start.
    pub(super) async fn serve_urgent_job(&mut self) -> bool {
        self.serve_priority_job(JobKind::URGENT).await.is_some()
    }

    /// Serves only priority jobs while the response to an interrupted request can still arrive,
    /// because a poll could take it for its own. Returns the reason for the restart that follows.
    pub(super) async fn run_after_interruption(mut self) -> String {
        let timeout_max = self.devices.iter().map(|device| device.timeout).max();
        let until = now() + timeout_max.unwrap_or_default();

        // A timeout never ends a wait for a job that is ready, and ramps may always have one.
        while now() < until || self.shared.priority.has_ready_urgent_job(&self.scheduler) {
            let ready = self.shared.priority.ready(JobKind::ALL, &self.scheduler);
            if timeout_at(until.into(), ready).await.is_err() {
                break;
            }

            self.serve_priority_job(JobKind::ALL).await;
            self.serve_backlog().await;
        }

        "a request was interrupted, because it blocked a safe value".to_owned()
    }

    /// Serves only priority jobs, until there are no more or the bus has a task again. Returns the
    /// driver's fault, if one ended the run.
    pub(super) async fn run_priority_jobs(mut self, step_max: Duration) -> Option<String> {
        while !self.shared.queues.is_open() {
            let ready = self.shared.priority.ready(JobKind::ALL, &self.scheduler);
            if timeout(LINGER, ready).await.is_err() {
                break;
            }

            let served = timeout(step_max, self.serve_priority_job(JobKind::ALL)).await;
            if served.is_err() {
                return Some("the driver hung".to_owned());
            }

            self.serve_backlog().await;
            if let Some(fault) = self.driver.take_fault() {
                return Some(fault);
            }
        }

        None
    }
}
