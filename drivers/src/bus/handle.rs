//! The public handle of a bus, which queues commands and reads statistics. The bus task executes
//! the commands.
//!
//! A command that cannot be queued is refused immediately. A command whose caller has stopped
//! waiting is not executed. A handle outlives the bus task: commands are refused during a restart,
//! and accepted again after it.

use super::ending::Ending;
use super::erased_driver::ErasedDriver;
use super::factory::{BusFactory, NewDriverFn};
use super::last_values::LastValues;
use super::measure::{MeasureJob, Measured};
use super::milestones::{MilestoneTracker, Milestones};
use super::options::BusOptions;
use super::priority::PriorityLane;
use super::priority_queue::PriorityJob;
use super::quality::ValueStatus;
use super::queues::{
    CommandQueues, EnqueueError, ProbeJob, QUEUE_LEN, ReadJob, WriteJob, WriteReceipt,
};
use super::stats::{BusStats, DeviceStats, QueueStats};
use super::write_trace::{WriteEntry, WriteTrace};
use super::{BusSpec, SampleSink};
use crate::clock::Clock;
use crate::command_span::current_command;
use crate::driver::{
    ActionStep, Driver, DriverError, NotSentReason, Shortfall, TransientCause, WriteError,
    WriteRequest,
};
use crate::send_permit::{SendPermit, WriteDenied, WriteGuard};
use futures::FutureExt as _;
use labkeeper_host::task::spawn;
use labkeeper_model::site::TagSpec;
use labkeeper_model::site::{DeviceSpec, Fencing};
use labkeeper_model::{Name, Sample, SessionId, Timestamp, Value};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// How long a priority job waits at a bus that nothing serves. The owner starts a run for it within
/// a tenth of a second, unless the bus was stopped permanently.
const UNSERVED_MAX: Duration = Duration::from_secs(3);
/// How many requests of commands may be in a device's queues. That keeps the bus busy, and leaves
/// most of each queue to other callers.
const TURNS_MAX: usize = QUEUE_LEN / 4;
/// The pause before a readback is queued again. A typical device takes that long for one request.
const QUEUE_RETRY_DELAY: Duration = Duration::from_millis(10);

type WriteResponse = oneshot::Receiver<Result<WriteReceipt, WriteError>>;

/// The state that the handles and the task of a bus share. It outlives the task.
pub(super) struct BusShared {
    pub(super) spec: BusSpec,
    pub(super) options: BusOptions,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) queues: CommandQueues,
    turns: BTreeMap<Name, Arc<Semaphore>>,
    pub(super) priority: PriorityLane,
    pub(super) ending: Ending,
    pub(super) last_values: Mutex<LastValues>,
    pub(super) stats: Mutex<BusStats>,
    pub(super) milestones: MilestoneTracker,
    pub(super) write_trace: Arc<WriteTrace>,
    /// The number of consecutive runs that a driver fault ended before all devices had been read.
    pub(super) faults: Mutex<u32>,
    /// The sequence number of the next write. It starts at the current time in microseconds,
    /// because the same bus may be opened more than once in one epoch.
    next_write_id: AtomicU64,
}

impl BusShared {
    /// Creates a write request with a unique id.
    pub(super) fn write_request(&self, device: usize, tag: usize, value: Value) -> WriteRequest {
        WriteRequest {
            device,
            tag,
            value,
            id: format!(
                "{}-{}",
                self.options.epoch,
                self.next_write_id.fetch_add(1, Ordering::Relaxed)
            ),
            step: None,
            ramp_target: None,
        }
    }

    /// Checks whether this node may connect. If a device serves only its newest connection,
    /// connecting to it disconnects the current owner. Connecting then needs the lease check, like
    /// a write, because a process that was frozen notices the closed connection before it learns
    /// that its lease has ended. MQTT is exempt, because a node without a lease uses a separate
    /// client id.
    pub(super) fn may_connect(&self) -> Result<(), WriteDenied> {
        if let Some(rule) = &self.options.address_rule {
            rule()?;
        }

        let evicts_owner = |device: &DeviceSpec| {
            device.fencing == Fencing::SingleConnection
                && !crate::capabilities(device).allows_other_connections
        };

        if self.spec.devices.values().any(evicts_owner) {
            (self.options.lease_check)()
        } else {
            Ok(())
        }
    }
}

/// A handle to a bus. Cheap to clone. The bus keeps running when all handles are dropped.
#[derive(Clone)]
pub struct BusHandle {
    pub(super) shared: Arc<BusShared>,
    deadline: Option<Timestamp>,
    ramp_target: Option<Value>,
}

/// Abandons a write when its caller stops waiting, so that the write is not sent.
struct AbandonOnDrop(Arc<SendPermit>);

impl AbandonOnDrop {
    /// Returns the error of a write whose bus has stopped.
    fn stopped_error(&self) -> WriteError {
        if self.0.was_sent() {
            WriteError::MayHaveReached(DriverError::unreachable(
                "the bus was stopped before the device responded",
            ))
        } else {
            WriteError::NotSent(NotSentReason::Stopped)
        }
    }
}

impl Drop for AbandonOnDrop {
    fn drop(&mut self) {
        self.0.abandon();
    }
}

impl BusHandle {
    /// Creates a bus with a custom driver. `driver` is called once for each start of the bus task.
    pub fn open_with<D: Driver + 'static>(
        driver: impl Fn(&BusSpec) -> D + Send + Sync + 'static,
        spec: BusSpec,
        options: BusOptions,
        sink: Arc<dyn SampleSink>,
        clock: Arc<dyn Clock>,
    ) -> (Self, BusFactory) {
        let new_driver = move |spec: &BusSpec| -> Box<dyn ErasedDriver> { Box::new(driver(spec)) };
        Self::open_erased(Arc::new(new_driver), spec, options, sink, clock)
    }

    fn open_erased(
        new_driver: Arc<NewDriverFn>,
        spec: BusSpec,
        options: BusOptions,
        sink: Arc<dyn SampleSink>,
        clock: Arc<dyn Clock>,
    ) -> (Self, BusFactory) {
        let stats = |poll| DeviceStats {
            poll_interval_effective: poll,
            ..DeviceStats::default()
        };
        let devices = spec
            .devices
            .iter()
            .map(|(name, device)| (name.clone(), stats(device.poll)))
            .collect();

        let shared = Arc::new(BusShared {
            queues: CommandQueues::new(spec.devices.len()),
            turns: spec
                .devices
                .keys()
                .map(|name| (name.clone(), Arc::new(Semaphore::new(TURNS_MAX))))
                .collect(),
            priority: PriorityLane::default(),
            ending: Ending::default(),
            last_values: Mutex::new(LastValues::new(&spec, sink, Arc::clone(&clock))),
            stats: Mutex::new(BusStats {
                devices,
                ..BusStats::default()
            }),
            milestones: MilestoneTracker::new(spec.devices.keys().cloned()),
            write_trace: Arc::default(),
            faults: Mutex::new(0),
            next_write_id: AtomicU64::new(clock.now().0.unsigned_abs() / 1_000),
            spec,
            options,
            clock,
        });

        let factory = BusFactory::new(new_driver, Arc::clone(&shared));
        let handle = Self {
            shared,
            deadline: None,
            ramp_target: None,
        };
        (handle, factory)
    }

    /// Creates a bus and runs it on the current runtime, without supervision.
    pub fn spawn(
        spec: BusSpec,
        options: BusOptions,
        sink: Arc<dyn SampleSink>,
        clock: Arc<dyn Clock>,
        cancel: CancellationToken,
    ) -> (Self, JoinHandle<()>) {
        let (handle, factory) = Self::open(spec, options, sink, clock);
        (
            handle,
            spawn(factory.task(Arc::new(|| ())).run(cancel).map(drop)),
        )
    }

    /// Returns a handle whose writes do not start after `deadline`.
    pub fn with_deadline(&self, deadline: Option<Timestamp>) -> Self {
        Self {
            deadline,
            ..self.clone()
        }
    }

    /// Returns a handle for the requests of a ramp to `target`.
    ///
    /// If the tag accepts the target, a step may be outside its limits, and every rule judges the
    /// step by the target. [`Self::read`] and [`Self::read_priority`] give a good reading even
    /// while the device is settling. In the priority lane, all requests but the write of the target
    /// itself take turns with the bus's other work.
    pub fn towards(&self, target: Option<Value>) -> Self {
        Self {
            ramp_target: target,
            ..self.clone()
        }
    }

    /// Returns the configuration of the bus.
    pub fn spec(&self) -> &BusSpec {
        &self.shared.spec
    }

    /// Writes one tag, with priority over polls. `guard` is called synchronously after the lease
    /// check, immediately before the frame is passed to a writable socket. If it refuses, nothing
    /// is sent. If the socket does not accept the frame, `guard` is called again before the next
    /// attempt. If the caller stops waiting before the frame is sent, it is never sent.
    ///
    /// # Errors
    /// Returns a [`WriteError`], which states whether the write may have taken effect.
    pub async fn write(
        &self,
        device: &Name,
        tag: &Name,
        value: Value,
        guard: impl Fn() -> Result<(), WriteDenied> + Send + 'static,
    ) -> Result<WriteReceipt, WriteError> {
        self.write_step(device, tag, value, None, guard).await
    }

    /// Like [`Self::write`]. With a `step`, it runs one step of an action of a Python driver.
    ///
    /// # Errors
    /// Returns a [`WriteError`], which states whether the step may have taken effect.
    pub async fn write_step(
        &self,
        device: &Name,
        tag: &Name,
        value: Value,
        step: Option<ActionStep>,
        guard: impl Fn() -> Result<(), WriteDenied> + Send + 'static,
    ) -> Result<WriteReceipt, WriteError> {
        let bus = self.serving(device.as_str());
        let (job, response, abandon_on_drop) =
            bus.write_job(device, tag, value, step, Box::new(guard))?;

        match bus.shared.queues.push_write(job) {
            Err(EnqueueError::Full) => {
                bus.update_queue_stats(device, |queues| queues.writes_refused += 1);
                return Err(WriteError::NotSent(NotSentReason::Busy));
            }
            Err(EnqueueError::Closed) => return Err(WriteError::NotSent(NotSentReason::Stopped)),
            Ok(()) => {}
        }

        response
            .await
            .unwrap_or_else(|_| Err(abandon_on_drop.stopped_error()))
    }

    /// Like [`Self::write_step`], but in the priority lane, which is for safe values and stops. The
    /// write overtakes all commands and polls, ignores the device's backoff, and needs no first
    /// reading. The lane has no limit, so keep at most one write for each tag in flight.
    ///
    /// # Errors
    /// Returns a [`WriteError`], which states whether the write may have taken effect.
    pub async fn write_priority(
        &self,
        device: &Name,
        tag: &Name,
        value: Value,
        step: Option<ActionStep>,
        guard: impl Fn() -> Result<(), WriteDenied> + Send + 'static,
    ) -> Result<WriteReceipt, WriteError> {
        let bus = self.serving(device.as_str());
        let (job, response, abandon_on_drop) =
            bus.write_job(device, tag, value, step, Box::new(guard))?;
        bus.run_priority_job(PriorityJob::Write(job), response)
            .await
            .unwrap_or_else(|| Err(abandon_on_drop.stopped_error()))
    }

    /// Like [`Self::read`], but in the priority lane.
    ///
    /// # Errors
    /// Returns a [`DriverError`]. If a request was sent, the sink has already received the failure.
    pub async fn read_priority(&self, device: &Name, tag: &Name) -> Result<Sample, DriverError> {
        self.run_priority_read(device, tag, None).await
    }

    /// Like [`Self::read_back`], but in the priority lane.
    pub async fn read_back_priority(
        &self,
        device: &Name,
        tag: &Name,
    ) -> (Result<Sample, DriverError>, Option<Shortfall>) {
        let (sender, mut shortfall) = oneshot::channel();
        let reading = self.run_priority_read(device, tag, Some(sender)).await;
        (reading, shortfall.try_recv().ok())
    }

    async fn run_priority_read(
        &self,
        device: &Name,
        tag: &Name,
        shortfall: Option<oneshot::Sender<Shortfall>>,
    ) -> Result<Sample, DriverError> {
        let bus = self.serving(device.as_str());
        let found = bus.find_readable(device.as_str(), tag.as_str());
        let (device, tag) = found
            .ok_or_else(|| DriverError::permanent(format!("{device} has no readable tag {tag}")))?;

        let (reply, response) = oneshot::channel();
        let job = PriorityJob::Read(ReadJob {
            device,
            tag,
            reply,
            shortfall,
            is_for_ramp: self.ramp_target.is_some(),
        });
        bus.run_priority_job(job, response)
            .await
            .unwrap_or_else(|| Err(stopped_error()))
    }

    /// Returns `None` if the run that took the job has ended, or if nothing serves the lane.
    async fn run_priority_job<T>(
        &self,
        job: PriorityJob,
        response: oneshot::Receiver<T>,
    ) -> Option<T> {
        let mut caller = self.shared.priority.push(job, response);
        // The bus may have been replaced since the caller chose it.
        self.shared.forward_priority_jobs();

        loop {
            if let Ok(response) = tokio::time::timeout(UNSERVED_MAX, &mut caller.response).await {
                return response.ok();
            }

            // The job of a replaced bus has moved to its successor. A run without polls holds
            // `run_lock` while it serves the lane.
            let is_unserved = !self.shared.ending.is_replaced()
                && !self.shared.queues.is_open()
                && self.shared.priority.run_lock.try_lock().is_ok();
            if is_unserved {
                return None;
            }
        }
    }

    fn write_job(
        &self,
        device: &Name,
        tag: &Name,
        value: Value,
        step: Option<ActionStep>,
        guard: WriteGuard,
    ) -> Result<(WriteJob, WriteResponse, AbandonOnDrop), WriteError> {
        let not_sent = |error: DriverError| WriteError::NotSent(NotSentReason::Driver(error));
        let (device_index, tag_index, spec) = self.find_tag(device, tag).map_err(not_sent)?;

        // The stop action of a ramped tag is not one of its steps.
        let target = self
            .ramp_target
            .as_ref()
            .filter(|_| spec.action.is_none())
            .and_then(|target| spec.accept(target).ok());
        let accepted = if target.is_some() {
            spec.accept_step(&value)
        } else {
            spec.accept(&value)
        };
        let value = accepted.map_err(|invalid| {
            not_sent(DriverError::permanent(format!("{device}/{tag}: {invalid}")))
        })?;
        let ramp_target = target.filter(|target| *target != value);

        let (reply, response) = oneshot::channel();
        let request = WriteRequest {
            step,
            ramp_target,
            ..self.shared.write_request(device_index, tag_index, value)
        };
        let permit = self
            .shared
            .write_permit((device, tag), &request, self.deadline, guard);
        let abandon_on_drop = AbandonOnDrop(Arc::clone(&permit));
        let job = WriteJob {
            request,
            tag: tag.clone(),
            command: current_command(),
            permit,
            reply,
        };
        Ok((job, response, abandon_on_drop))
    }

    /// Reads one tag, with priority over polls. The sample is also passed to the sink. Its quality
    /// is bad if the device's response contains no valid value.
    ///
    /// # Errors
    /// Returns a [`DriverError`]. If a request was sent, the sink has already received the failure.
    pub async fn read(&self, device: &Name, tag: &Name) -> Result<Sample, DriverError> {
        let bus = self.serving(device.as_str());
        let (device_index, tag_index, spec) = bus.find_tag(device, tag)?;
        if !spec.access.is_readable() {
            return Err(DriverError::permanent(format!(
                "{device}/{tag} is write-only"
            )));
        }

        let (reply, response) = oneshot::channel();
        let job = ReadJob {
            device: device_index,
            tag: tag_index,
            reply,
            shortfall: None,
            is_for_ramp: self.ramp_target.is_some(),
        };
        match bus.shared.queues.push_read(job) {
            Err(EnqueueError::Full) => {
                bus.update_queue_stats(device, |queues| queues.reads_refused += 1);
                return Err(DriverError::Transient {
                    cause: TransientCause::Busy,
                    message: format!("too many reads are waiting for {device}"),
                });
            }
            Err(EnqueueError::Closed) => return Err(stopped_error()),
            Ok(()) => {}
        }

        response.await.unwrap_or_else(|_| Err(stopped_error()))
    }

    /// Waits until a command may queue one request for a device. Hold the result until the
    /// response. Callers are served in order, so a burst of commands neither fills the queues nor
    /// starves its own readbacks.
    pub async fn turn(&self, device: &Name) -> Option<OwnedSemaphorePermit> {
        let turns = Arc::clone(self.shared.turns.get(device)?);
        turns.acquire_owned().await.ok()
    }

    /// Like [`Self::read`], for a command. It waits for its turn, and a full queue only delays it.
    pub async fn read_back(
        &self,
        device: &Name,
        tag: &Name,
    ) -> (Result<Sample, DriverError>, Option<Shortfall>) {
        let _turn = self.turn(device).await;

        // The bus is looked up for each attempt, because it may be replaced during the pause.
        while let bus = self.serving(device.as_str())
            && let Some((device, tag)) = bus.find_readable(device.as_str(), tag.as_str())
        {
            let (reply, response) = oneshot::channel();
            let (sender, mut shortfall) = oneshot::channel();
            let job = ReadJob {
                device,
                tag,
                reply,
                shortfall: Some(sender),
                is_for_ramp: self.ramp_target.is_some(),
            };

            // A closed queue drops the job, which ends the wait for the response.
            let queued = bus.shared.queues.push_read(job);
            if queued != Err(EnqueueError::Full) {
                let reading = response.await.unwrap_or_else(|_| Err(stopped_error()));
                return (reading, shortfall.try_recv().ok());
            }
            tokio::time::sleep(QUEUE_RETRY_DELAY).await;
        }

        let error = DriverError::permanent(format!("{device} has no readable tag {tag}"));
        (Err(error), None)
    }

    /// Reads tags of one device with requests that are sent after this call, and returns the
    /// results in the order of `tags`. Concurrent calls share their requests. The samples are also
    /// passed to the sink. If the device fails, their quality is bad.
    ///
    /// # Errors
    /// Returns a [`DriverError`] if the bus is stopped, full, fenced or still connecting, or if it
    /// has no such readable tag.
    pub async fn measure(&self, device: &str, tags: &[&str]) -> Result<Vec<Measured>, DriverError> {
        let bus = self.serving(device);
        let (reply, response) = oneshot::channel();
        let mut job = MeasureJob {
            device: 0,
            tags: vec![],
            reply,
        };

        for tag in tags {
            let Some((device_index, tag_index)) = bus.find_readable(device, tag) else {
                return Err(DriverError::permanent(format!(
                    "{device} has no readable tag {tag}"
                )));
            };
            job.device = device_index;
            job.tags.push(tag_index);
        }

        match bus.shared.queues.push_measure_job(job) {
            Err(EnqueueError::Full) => Err(DriverError::Transient {
                cause: TransientCause::Busy,
                message: "too many measurements are waiting".into(),
            }),
            Err(EnqueueError::Closed) => Err(stopped_error()),
            Ok(()) => response.await.unwrap_or_else(|_| Err(stopped_error())),
        }
    }

    /// Returns the last sample of a readable tag, and whether the tag or a tag that it verifies has
    /// been written since.
    pub fn last_reading(&self, device: &str, tag: &str) -> Option<(Measured, bool)> {
        let bus = self.serving(device);
        let (device, tag) = bus.find_readable(device, tag)?;
        let last_values = bus.shared.last_values.lock();
        Some((
            last_values.measured(device, tag),
            last_values.is_outdated(device, tag),
        ))
    }

    /// Returns whether the bus polls its devices, which it does not while it is restarting or
    /// quarantined.
    pub fn is_running(&self) -> bool {
        self.shared.queues.is_open()
    }

    /// Returns whether the bus was opened without a lease session, which is the case for read-only
    /// polling.
    pub fn is_read_only(&self) -> bool {
        self.shared.options.session == SessionId(0)
    }

    /// Runs the lease check that also fences the bus's writes.
    pub fn check_lease(&self) -> Result<(), WriteDenied> {
        (self.shared.options.lease_check)()
    }

    /// Returns the index of the device and of its readable tag.
    fn find_readable(&self, device: &str, tag: &str) -> Option<(usize, usize)> {
        let device = self
            .spec()
            .devices
            .keys()
            .position(|name| name.as_str() == device)?;
        let tag = self.shared.last_values.lock().find_readable(device, tag)?;
        Some((device, tag))
    }

    /// Sends an ad hoc query to a unit over the owner's connection; see [`Driver::probe`]. It
    /// produces no sample.
    pub async fn probe(&self, unit_id: u8, query: &str) -> Result<String, DriverError> {
        let (reply, response) = oneshot::channel();

        let job = ProbeJob {
            unit_id,
            query: query.to_owned(),
            reply,
        };

        match self.shared.queues.push_probe(job) {
            Err(EnqueueError::Full) => Err(DriverError::Transient {
                cause: TransientCause::Busy,
                message: "too many reads are waiting".into(),
            }),
            Err(EnqueueError::Closed) => Err(stopped_error()),
            Ok(()) => response.await.unwrap_or_else(|_| Err(stopped_error())),
        }
    }

    /// Returns whether each device delivers usable values, in the order of the devices' names.
    pub fn value_statuses(&self) -> Vec<ValueStatus> {
        self.shared.last_values.lock().statuses()
    }

    /// Returns whether the device has an `alive` tag that has not shown yet whether it runs. Its
    /// readings are stale until then.
    pub fn is_liveness_unknown(&self, device: &Name) -> bool {
        self.shared.last_values.lock().is_liveness_unknown(device)
    }

    /// Returns why some changes of each device do not reach interlocks and alarms, in the order of
    /// the devices' names.
    pub fn missed_changes(&self) -> Vec<Option<super::MissedChanges>> {
        self.shared.last_values.lock().missed_changes()
    }

    /// Counts the moments at which a device may have restarted: its new connections, and its
    /// requests without a response.
    pub fn interruptions(&self, device: &Name) -> u64 {
        let bus = self.serving(device.as_str());
        let stats = bus.shared.stats.lock();

        let reconnects = stats.connects.saturating_sub(1);
        let unanswered = stats.devices.get(device).map_or(0, |device| {
            device.errors.timeout + device.errors.unreachable
        });
        reconnects + unanswered
    }

    /// Reads the bus's statistics without copying them. They lack the depths of the queues. The bus
    /// waits for `reader`.
    pub fn read_stats<T>(&self, reader: impl FnOnce(&BusStats) -> T) -> T {
        reader(&self.shared.stats.lock())
    }

    /// Returns a snapshot of the bus's statistics.
    pub fn stats(&self) -> BusStats {
        let mut stats = self.shared.stats.lock().clone();
        for (device, (writes, reads)) in stats.devices.values_mut().zip(self.shared.queues.depths())
        {
            device.queues.writes = writes;
            device.queues.reads = reads;
        }
        stats
    }

    /// Returns the number of queued commands, the total queue capacity, and the number of commands
    /// refused because a queue was full. The supervision tree shows them.
    pub fn mailbox(&self) -> (usize, usize, u64) {
        let queues = self.stats().queues();
        // Each device has one queue for writes and one for reads.
        (
            queues.writes + queues.reads,
            2 * QUEUE_LEN * self.shared.spec.devices.len(),
            queues.writes_refused + queues.reads_refused,
        )
    }

    /// Returns the startup milestones of each device.
    pub fn milestones(&self) -> BTreeMap<Name, Milestones> {
        self.watch_milestones().borrow().clone()
    }

    /// Returns a receiver that is notified of each new milestone.
    pub fn watch_milestones(&self) -> watch::Receiver<BTreeMap<Name, Milestones>> {
        self.shared.milestones.watch()
    }

    /// Returns the most recent writes and claims, oldest first. There are at most
    /// [`super::ENTRIES_MAX`].
    pub fn write_records(&self) -> Vec<WriteEntry> {
        self.shared.write_trace.entries()
    }

    fn update_queue_stats(&self, device: &Name, update: impl FnOnce(&mut QueueStats)) {
        if let Some(device) = self.shared.stats.lock().devices.get_mut(device) {
            update(&mut device.queues);
        }
    }

    /// Returns the index of the device, the index of the tag, and the tag's configuration.
    fn find_tag(&self, device: &Name, tag: &Name) -> Result<(usize, usize, &TagSpec), DriverError> {
        let spec = self.spec();
        let found = spec
            .devices
            .iter()
            .enumerate()
            .find(|(_, (name, _))| *name == device);
        let (device_index, (_, device_spec)) = found.ok_or_else(|| {
            DriverError::permanent(format!("no device {device} on the bus to {}", spec.address))
        })?;

        let unknown_tag = || DriverError::permanent(format!("{device} has no tag {tag}"));
        let tag_spec = device_spec.tags.get(tag).ok_or_else(unknown_tag)?;
        let last_values = self.shared.last_values.lock();
        let tag_index = last_values
            .find(device_index, tag.as_str())
            .ok_or_else(unknown_tag)?;
        Ok((device_index, tag_index, tag_spec))
    }
}

fn stopped_error() -> DriverError {
    DriverError::unreachable("the bus was stopped")
}
