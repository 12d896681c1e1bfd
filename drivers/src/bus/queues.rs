//! The command queues of a bus. Each device has its own, so one device's commands cannot fill the
//! queue of another.
//!
//! ```text
//!                 chiller-1  │w w w│r │        take: round-robin over the devices;
//!   handles ─push─►          ├─────┼──┤ ─────► for each device, writes go first
//!                 chiller-2  │w    │  │
//! ```
//!
//! The queues outlive the task that serves them. When a task ends, the queued commands fail, and
//! new ones are refused until the next task opens the queues. Each task has a generation number. A
//! task that was presumed dead but is still running has an old generation, and gets no more
//! commands.
//!
//! This module does not depend on any driver.

use super::UnchangedDevices;
use super::measure::MeasureJob;
use crate::driver::{ActionStep, Delivery, DriverError, Shortfall, WriteError, WriteRequest};
use crate::send_permit::SendPermit;
use labkeeper_model::{CommandId, Name, Sample, Timestamp};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::{Notify, oneshot};

/// The capacity of a device's write queue, and of its queue of single reads. A device that responds
/// in 10 ms processes 32 commands in 300 ms, which a user barely notices. With a longer backlog, it
/// is better to refuse a command immediately than to execute it late.
pub const QUEUE_LEN: usize = 32;
/// The maximum number of measurements that wait for a bus. Those of one device share their
/// requests, so this only bounds memory. It is as many calls as one client connection may have in
/// flight.
const MEASURE_JOBS_MAX: usize = 1_024;

/// The result of a successful write.
#[derive(Clone, Debug, PartialEq)]
pub struct WriteReceipt {
    /// When the confirmation arrived.
    pub at: Timestamp,
    /// Whether the write reached the device, or only an intermediary.
    pub delivery: Delivery,
}

/// A queued write.
pub(super) struct WriteJob {
    pub(super) request: WriteRequest,
    pub(super) tag: Name,
    /// The command that the write belongs to, for the log.
    pub(super) command: Option<CommandId>,
    pub(super) permit: Arc<SendPermit>,
    pub(super) reply: oneshot::Sender<Result<WriteReceipt, WriteError>>,
}

/// A queued single read.
pub(super) struct ReadJob {
    pub(super) device: usize,
    pub(super) tag: usize,
    pub(super) reply: oneshot::Sender<Result<Sample, DriverError>>,
    /// Receives the driver's [`Shortfall`] before the reply, if there is one.
    pub(super) shortfall: Option<oneshot::Sender<Shortfall>>,
    /// Whether it comes from a handle of [`super::BusHandle::towards`].
    pub(super) is_for_ramp: bool,
}

/// A queued ad hoc query.
pub(super) struct ProbeJob {
    pub(super) unit_id: u8,
    pub(super) query: String,
    pub(super) reply: oneshot::Sender<Result<String, DriverError>>,
}

/// A queued command of any kind.
pub(super) enum Job {
    Write(WriteJob),
    Read(ReadJob),
    Probe(ProbeJob),
}

/// The reason why a command was not queued.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EnqueueError {
    /// The queue is full.
    Full,
    /// No task is serving the queues.
    Closed,
}

#[derive(Default)]
struct DeviceQueue {
    writes: VecDeque<WriteJob>,
    reads: VecDeque<Job>,
}

struct Inner {
    /// The generation of the newest task.
    generation: u64,
    open: bool,
    devices: Vec<DeviceQueue>,
    /// The device to serve next.
    next: usize,
    /// The waiting measurements of all devices, oldest first.
    measure_jobs: Vec<MeasureJob>,
}

/// The command queues of one bus.
pub(super) struct CommandQueues {
    inner: Mutex<Inner>,
    filled: Notify,
    measure_job_added: Notify,
}

impl CommandQueues {
    /// Creates empty queues for `devices` devices. They accept commands immediately, because a task
    /// is about to start.
    pub(super) fn new(devices: usize) -> Self {
        let devices = (0..devices).map(|_| DeviceQueue::default()).collect();
        let inner = Inner {
            generation: 0,
            open: true,
            devices,
            next: 0,
            measure_jobs: vec![],
        };

        Self {
            inner: Mutex::new(inner),
            filled: Notify::new(),
            measure_job_added: Notify::new(),
        }
    }

    /// Opens the queues for a new task, and returns its generation. Earlier tasks get no more
    /// commands.
    pub(super) fn open(&self) -> u64 {
        let mut inner = self.inner.lock();
        inner.generation += 1;
        inner.open = true;
        let generation = inner.generation;
        drop(inner);

        // Wake any older task that is waiting, so that it notices that it was superseded.
        self.filled.notify_waiters();
        generation
    }

    /// Closes the queues after a task has ended. Drops all queued commands, which fails their
    /// callers. Does nothing if there is a newer task.
    pub(super) fn close(&self, generation: u64) {
        let mut inner = self.inner.lock();
        if inner.generation != generation {
            return;
        }

        inner.open = false;
        let waiting: Vec<DeviceQueue> = inner.devices.iter_mut().map(std::mem::take).collect();
        let measure_jobs = std::mem::take(&mut inner.measure_jobs);
        drop(inner);

        // Drop them outside the lock, because this wakes the waiting callers.
        drop((waiting, measure_jobs));
    }

    /// Closes the queues, and makes their task leave its loop. Returns whether there was a task.
    pub(super) fn dismiss_task(&self) -> bool {
        let mut inner = self.inner.lock();
        let has_task = inner.open && inner.generation > 0;
        inner.generation += 1;
        let generation = inner.generation;
        drop(inner);

        self.close(generation);
        self.filled.notify_one();
        has_task
    }

    /// Moves the commands of the unchanged devices to the empty queues of a bus that has not
    /// started.
    pub(super) fn move_jobs(&self, next: &Self, unchanged: &UnchangedDevices) {
        let mut inner = self.inner.lock();
        for (&from, &to) in unchanged {
            let mut queue = std::mem::take(&mut inner.devices[from]);
            for job in &mut queue.writes {
                job.request.device = to;
            }
            for job in &mut queue.reads {
                match job {
                    Job::Read(job) => job.device = to,
                    Job::Write(job) => job.request.device = to,
                    Job::Probe(_) => {}
                }
            }
            next.inner.lock().devices[to] = queue;
        }

        next.adopt_measure_jobs(std::mem::take(&mut inner.measure_jobs), unchanged);
    }

    /// Queues those measurements of a replaced bus that are for unchanged devices.
    pub(super) fn adopt_measure_jobs(&self, jobs: Vec<MeasureJob>, unchanged: &UnchangedDevices) {
        let adopted = jobs.into_iter().filter_map(|job| {
            Some(MeasureJob {
                device: *unchanged.get(&job.device)?,
                ..job
            })
        });
        self.inner.lock().measure_jobs.extend(adopted);
    }

    /// Queues a write. A later step of an action takes its turn among the reads. Its steps follow
    /// each other without a pause, and would otherwise keep a ramp from reading its position.
    pub(super) fn push_write(&self, job: WriteJob) -> Result<(), EnqueueError> {
        if job.request.step == Some(ActionStep::Resume) {
            let device = job.request.device;
            return self.push(device, |queue| &mut queue.reads, Job::Write(job));
        }

        self.push(
            job.request.device,
            |device_queue| &mut device_queue.writes,
            job,
        )
    }

    /// Queues a single read.
    pub(super) fn push_read(&self, job: ReadJob) -> Result<(), EnqueueError> {
        self.push(
            job.device,
            |device_queue| &mut device_queue.reads,
            Job::Read(job),
        )
    }

    /// Queues a probe. A probe belongs to no device, so it uses the read queue of the first one.
    pub(super) fn push_probe(&self, job: ProbeJob) -> Result<(), EnqueueError> {
        self.push(0, |device_queue| &mut device_queue.reads, Job::Probe(job))
    }

    /// Queues a measurement.
    pub(super) fn push_measure_job(&self, job: MeasureJob) -> Result<(), EnqueueError> {
        let mut inner = self.inner.lock();
        if !inner.open {
            return Err(EnqueueError::Closed);
        }

        inner
            .measure_jobs
            .retain(|waiting| !waiting.reply.is_closed());
        if inner.measure_jobs.len() >= MEASURE_JOBS_MAX {
            return Err(EnqueueError::Full);
        }

        inner.measure_jobs.push(job);
        drop(inner);
        self.measure_job_added.notify_waiters();
        Ok(())
    }

    /// Waits until a measurement is queued. Returns immediately if one is in progress.
    pub(super) async fn wait_for_measure_job(&self, is_measuring: bool) {
        let added = self.measure_job_added.notified();
        let is_empty = self.inner.lock().measure_jobs.is_empty();
        if is_empty && !is_measuring {
            added.await;
        }
    }

    /// Takes all measurements of the device that has waited longest.
    pub(super) fn take_measure_jobs(&self) -> Vec<MeasureJob> {
        let mut inner = self.inner.lock();
        let device = inner.measure_jobs.first().map(|job| job.device);
        let (taken, others): (Vec<_>, Vec<_>) = std::mem::take(&mut inner.measure_jobs)
            .into_iter()
            .partition(|job| Some(job.device) == device);
        inner.measure_jobs = others;
        taken
    }

    /// Returns whether a task serves the queues, or is about to.
    pub(super) fn is_open(&self) -> bool {
        self.inner.lock().open
    }

    /// Returns whether this is the generation of the newest task.
    pub(super) fn is_newest(&self, generation: u64) -> bool {
        self.inner.lock().generation == generation
    }

    fn push<T>(
        &self,
        device: usize,
        queue: impl FnOnce(&mut DeviceQueue) -> &mut VecDeque<T>,
        job: T,
    ) -> Result<(), EnqueueError> {
        let mut inner = self.inner.lock();
        if !inner.open {
            return Err(EnqueueError::Closed);
        }

        let queue = queue(&mut inner.devices[device]);
        if queue.len() >= QUEUE_LEN {
            return Err(EnqueueError::Full);
        }

        queue.push_back(job);
        drop(inner);
        self.filled.notify_one();
        Ok(())
    }

    /// Waits for the next command. Returns `None` once there is a newer task.
    pub(super) async fn take(&self, generation: u64) -> Option<Job> {
        loop {
            match self.try_take(generation) {
                Ok(None) => self.filled.notified().await,
                Ok(job) => return job,
                Err(Superseded) => {
                    // The wake-up may have been meant for the newer task.
                    self.filled.notify_one();
                    return None;
                }
            }
        }
    }

    fn try_take(&self, generation: u64) -> Result<Option<Job>, Superseded> {
        let mut inner = self.inner.lock();
        if inner.generation != generation {
            return Err(Superseded);
        }

        let first = inner.next;
        let count = inner.devices.len();
        for device in (0..count).map(|i| (first + i) % count) {
            let device_queue = &mut inner.devices[device];
            let job = device_queue
                .writes
                .pop_front()
                .map(Job::Write)
                .or_else(|| device_queue.reads.pop_front());
            if job.is_some() {
                inner.next = device + 1;
                return Ok(job);
            }
        }
        Ok(None)
    }

    /// Returns the number of queued writes and single reads for each device.
    pub(super) fn depths(&self) -> Vec<(usize, usize)> {
        self.inner
            .lock()
            .devices
            .iter()
            .map(|device_queue| (device_queue.writes.len(), device_queue.reads.len()))
            .collect()
    }
}

/// A newer task has opened the queues.
struct Superseded;

#[cfg(test)]
#[path = "queues_tests.rs"]
mod tests;
