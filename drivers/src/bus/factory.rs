//! Creates a new task for the same bus each time its supervisor starts or restarts it.
//!
//! ```text
//!   factory ── task ──► BusTask ── run ──► ends: cancelled, panicked, or aborted because it hung
//!      ▲                                     │ its driver and connection are dropped; queued commands fail with `Stopped`
//!      └──────────── supervisor ◄────────────┘
//! ```
//!
//! Counters, milestones, last values, the write trace and the handles survive a restart. The
//! driver, the connection and the health of the devices do not, so the state that caused the
//! failure is discarded.

use super::erased_driver::ErasedDriver;
use super::handle::BusShared;
use super::options::ProgressCallback;
use super::priority_queue::JobKind;
use super::task::BusLoop;
use super::{BusSpec, KeptBus};
use crate::link::CONNECT_TIMEOUT;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// An idle bus reports progress at least this often.
pub(super) const PROGRESS_EVERY: Duration = Duration::from_secs(1);
/// The pause after a driver has failed in a run without polls. Starting a Python driver takes up to
/// a second of processor time.
const PRIORITY_RUN_PAUSE: Duration = Duration::from_secs(2);

/// The work of one run of a bus.
enum RunKind {
    Full {
        generation: u64,
        progress: ProgressCallback,
        kept: Option<KeptBus>,
    },
    PriorityOnly {
        step_max: Duration,
    },
}

pub(super) type NewDriverFn = dyn Fn(&BusSpec) -> Box<dyn ErasedDriver> + Send + Sync;

type RunFn = dyn Fn(Arc<BusShared>, Option<f64>, RunKind) -> BoxFuture<'static, Option<String>>
    + Send
    + Sync;

/// Creates the tasks of one bus. Cheap to clone.
#[derive(Clone)]
pub struct BusFactory {
    shared: Arc<BusShared>,
    run: Arc<RunFn>,
    /// The time that the driver adds to [`Self::longest_step`].
    extra_timeout: Duration,
    /// The fraction of their interval by which the polls are shifted, or `None` if the bus is not
    /// staggered.
    phase: Option<f64>,
}

/// One run of a bus. Dropping it, or the future of [`BusTask::run`], closes the connection and
/// fails the queued commands.
pub struct BusTask {
    future: BoxFuture<'static, Option<String>>,
    _open: OpenQueues,
}

/// Keeps the command queues open for one task, and closes them when it is dropped.
struct OpenQueues {
    shared: Arc<BusShared>,
    generation: u64,
}

impl Drop for OpenQueues {
    fn drop(&mut self) {
        self.shared.queues.close(self.generation);
        self.shared.ending.drop_request();
    }
}

impl BusFactory {
    pub(super) fn new(new_driver: Arc<NewDriverFn>, shared: Arc<BusShared>) -> Self {
        // The driver that is created to query the timeout is reused for the first run.
        let first = new_driver(&shared.spec);
        let extra_timeout = first.extra_timeout();
        let first = parking_lot::Mutex::new(Some(first));

        let run =
            move |shared: Arc<BusShared>, phase, kind| -> BoxFuture<'static, Option<String>> {
                let driver = first
                    .lock()
                    .take()
                    .unwrap_or_else(|| new_driver(&shared.spec));
                let interrupter = driver.interrupter();
                let new_driver = Arc::clone(&new_driver);
                let bus = BusLoop::new(driver, Arc::clone(&shared), phase);
                match kind {
                    RunKind::Full {
                        generation,
                        progress,
                        kept,
                    } => Box::pin(async move {
                        tokio::select! {
                            biased;
                            fault = Box::pin(bus.run(generation, progress, kept)) => return fault,
                            () = shared.priority.interrupted(interrupter) => {}
                        }

                        // The first run was dropped together with its blocked driver.
                        let bus = BusLoop::new(new_driver(&shared.spec), shared, None);
                        Some(Box::pin(bus.run_after_interruption()).await)
                    }),
                    RunKind::PriorityOnly { step_max } => Box::pin(bus.run_priority_jobs(step_max)),
                }
            };

        Self {
            shared,
            run: Arc::new(run),
            extra_timeout,
            phase: None,
        }
    }

    /// Staggers the polls of this bus against those of the other buses in the process. Otherwise
    /// 200 buses that are opened together would always wake together, and the last would be 200 x
    /// 15 us = 3 ms late. Steps of the golden ratio spread any number of buses evenly over the
    /// slots of an interval.
    pub(crate) fn staggered(self) -> Self {
        static OPENED: AtomicU32 = AtomicU32::new(0);
        let opened = OPENED.fetch_add(1, Ordering::Relaxed);
        Self {
            phase: Some((f64::from(opened) * 0.618_033_988_75).fract()),
            ..self
        }
    }

    /// Creates a task for the bus. Commands are accepted from this point on. If an earlier task is
    /// still running, it ends before its next command. `progress` is called at each step; see
    /// [`Self::longest_step`].
    pub fn task(&self, progress: ProgressCallback) -> BusTask {
        self.task_after(None, progress)
    }

    /// Like [`Self::task`]. If `kept` is from a bus that this one replaces, the task continues on
    /// its connection.
    pub fn task_after(&self, kept: Option<KeptBus>, progress: ProgressCallback) -> BusTask {
        let generation = self.shared.queues.open();
        let _open = OpenQueues {
            shared: Arc::clone(&self.shared),
            generation,
        };

        BusTask {
            future: (self.run)(
                Arc::clone(&self.shared),
                self.phase,
                RunKind::Full {
                    generation,
                    progress,
                    kept,
                },
            ),
            _open,
        }
    }

    /// Returns a run that serves only the priority lane, if a job waits there while the bus is
    /// restarting or quarantined. The run has a new driver and polls nothing, so a poll that
    /// crashes the driver cannot prevent a safe value. It ends by itself.
    pub fn priority_run(&self) -> Option<BoxFuture<'static, ()>> {
        if !self.shared.priority.has_job(JobKind::ALL)
            || self.shared.queues.is_open()
            || self.shared.ending.begun.is_cancelled()
        {
            return None;
        }

        let lock = Arc::clone(&self.shared.priority.run_lock)
            .try_lock_owned()
            .ok()?;
        let factory = self.clone();

        Some(Box::pin(async move {
            let kind = RunKind::PriorityOnly {
                step_max: factory.longest_step(),
            };
            let run = (factory.run)(Arc::clone(&factory.shared), None, kind);
            if let Some(Some(fault)) = factory.shared.ending.begun.run_until_cancelled(run).await {
                tracing::debug!(
                    address = factory.shared.spec.address,
                    fault,
                    "a driver failed during a priority job"
                );
                tokio::time::sleep(PRIORITY_RUN_PAUSE).await;
            }
            drop(lock);
        }))
    }

    /// Returns the longest time between two progress reports of a healthy bus. In the worst case, a
    /// command finds the connection down, connects, claims the device, reads the reason if the
    /// claim is refused, and then runs. A supervisor with a shorter timeout would mistake a slow
    /// device for a hung bus.
    pub fn longest_step(&self) -> Duration {
        let timeout = self
            .shared
            .spec
            .devices
            .values()
            .map(|device| device.timeout)
            .max()
            .unwrap_or_default();

        // Each requirement can add a read and its confirmation to a write or a readback.
        let devices = self.shared.spec.devices.values();
        let requirements = devices.map(|device| device.requirements.len()).max();
        let requirements = u32::try_from(requirements.unwrap_or(0)).unwrap_or(0);

        CONNECT_TIMEOUT + timeout * (3 + 2 * requirements) + self.extra_timeout + PROGRESS_EVERY
    }
}

impl BusTask {
    /// Polls and serves commands until `cancel` is cancelled. Then closes the connection
    /// immediately and fails the queued commands. A write that is in flight at that moment ends as
    /// [`crate::WriteError::MayHaveReached`]. Returns the driver's fault, if one ended the task.
    pub async fn run(self, cancel: CancellationToken) -> Option<String> {
        let Self { future, _open } = self;
        // Dropping the future stops the bus. That closes the socket and drops each command's reply
        // channel, which wakes its caller.
        cancel.run_until_cancelled_owned(future).await.flatten()
    }
}
