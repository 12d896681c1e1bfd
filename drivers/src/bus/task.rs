//! The main loop of a bus. Waits, performs the action that the scheduler chooses, and records the
//! result.
//!
//! The order of requests, the retry times and the permission to write are all decided elsewhere.
//! Polls are in `polls.rs`, and commands in `commands.rs`.

use super::confirmation::HeldResponse;
use super::ending::KeptBus;
use super::erased_driver::ErasedDriver;
use super::factory::PROGRESS_EVERY;
use super::handle::BusShared;
use super::heartbeat::Heartbeat;
use super::ignored_reads::ResponseCheck;
use super::measure::Measurement;
use super::options::ProgressCallback;
use super::poll_group::PollGroup;
use super::priority_queue::JobKind;
use super::queues::Job;
use super::stats::DeviceStats;
use super::timer::{FAST_POLL_MAX, SLOT_ORIGIN, Timer, now};
use crate::driver::DriverError;
use crate::health::{HealthState, OFFLINE_AFTER};
use crate::scheduler::{BusAction, Scheduler};
use labkeeper_host::resolver::AddressCheck;
use labkeeper_model::Name;
use labkeeper_model::site::DeviceSpec;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The maximum number of consecutive commands while a poll is due. One request in 33 is then a poll
/// request. At 10 ms each, a value is read every 0.33 s even during a flood of commands.
const COMMANDS_IN_A_ROW_MAX: u32 = 32;

/// The longest interval at which costly polls are staggered. Slower ones use little of the
/// processor, and a shift would repeat their first poll noticeably early.
const COSTLY_POLL_MAX: Duration = Duration::from_secs(1);

/// How often an open connection is compared with the address rule. The rule changes only with the
/// configuration or the feature level, which allowed the connection until then.
const ADDRESS_RULE_EVERY: Duration = Duration::from_secs(1);

/// The state of one device during one run of the bus.
pub(super) struct BusDevice {
    pub(super) name: Name,
    pub(super) timeout: Duration,
    /// How long a write may still take effect after it was sent. This is the device's `effect` key.
    pub(super) effect_window: Duration,
    /// Whether the handshake has succeeded on this connection.
    pub(super) is_handshake_done: bool,
    /// Whether the device has accepted this owner's claim on this connection.
    pub(super) is_fence_claimed: bool,
    /// Whether this run has polled all of the device's tags.
    pub(super) has_polled_all_tags: bool,
    /// The error from a pushed update that reported the device as offline on this connection.
    pub(super) offline: Option<DriverError>,
    pub(super) check: ResponseCheck,
}

/// One run of a bus.
pub(super) struct BusLoop {
    pub(super) driver: Box<dyn ErasedDriver>,
    pub(super) devices: Vec<BusDevice>,
    pub(super) groups: Vec<PollGroup>,
    pub(super) heartbeats: Vec<Heartbeat>,
    /// The responses that wait for a confirmation, oldest first. All are from one device and from
    /// the current connection.
    pub(super) held: Vec<HeldResponse>,
    pub(super) measurement: Option<Measurement>,
    pub(super) scheduler: Scheduler,
    pub(super) shared: Arc<BusShared>,
    /// The reason why a request was interrupted. It ends the run like a fault of the driver.
    pub(super) interruption: Option<String>,
    pub(super) address_check: AddressCheck,
    pub(super) is_serving_priority_job: bool,
    address_rule_due: Instant,
    is_fast: bool,
    priority_jobs_in_a_row: u32,
    commands_in_a_row: u32,
    /// Whether a measurement has used the bus since the last poll request.
    has_measured: bool,
    /// Whether the last turn went to a ramp in the priority lane.
    has_served_ramp: bool,
}

// A run can end at any await, so this is the only place that sees every end.
impl Drop for BusLoop {
    fn drop(&mut self) {
        self.driver.discard_updates();
        self.report_undelivered();
    }
}

fn jitter() -> f64 {
    rand::random()
}

impl BusLoop {
    /// Prepares a run. If the bus polls fast and has a `phase`, its polls are shifted by it and
    /// aligned to the slots of the process. Costly polls are only shifted.
    pub(super) fn new(
        driver: Box<dyn ErasedDriver>,
        shared: Arc<BusShared>,
        phase: Option<f64>,
    ) -> Self {
        let devices = &shared.spec.devices;
        let at = now();

        let bus_device = |(name, device): (&Name, &DeviceSpec)| BusDevice {
            name: name.clone(),
            timeout: device.timeout,
            effect_window: device.effect.unwrap_or(shared.options.write_timeout),
            is_handshake_done: false,
            is_fence_claimed: false,
            has_polled_all_tags: false,
            offline: None,
            check: ResponseCheck::default(),
        };
        let bus_devices = devices.iter().map(bus_device).collect();

        let heartbeats = devices
            .values()
            .enumerate()
            .filter_map(|(index, device)| Heartbeat::of(index, device, at))
            .collect();

        let groups: Vec<_> = devices
            .values()
            .enumerate()
            .map(|(index, device)| PollGroup::for_device(&*driver, index, device))
            .collect();
        let polls_within = |limit| groups.iter().flatten().any(|group| group.interval <= limit);
        let is_fast = polls_within(FAST_POLL_MAX);
        let is_costly = driver.has_costly_polls() && polls_within(COSTLY_POLL_MAX);

        // The first poll is due immediately, because a new owner must read the hardware first.
        let scheduler = Scheduler::new(
            groups.iter().map(|device_groups| {
                device_groups
                    .iter()
                    .map(|group| (group.interval, group.step_count()))
            }),
            at,
        );
        let mut scheduler = scheduler.with_keep_alive(driver.receives_pushes());
        if is_fast && let Some(phase) = phase {
            scheduler = scheduler.with_phase(phase).with_slots(*SLOT_ORIGIN);
        } else if is_costly && let Some(phase) = phase {
            scheduler = scheduler.with_phase(phase);
        }

        let mut groups: Vec<_> = groups.into_iter().flatten().collect();
        groups.shrink_to_fit();

        Self {
            driver,
            devices: bus_devices,
            groups,
            heartbeats,
            held: vec![],
            measurement: None,
            scheduler,
            shared,
            interruption: None,
            address_check: AddressCheck::default(),
            is_serving_priority_job: false,
            address_rule_due: at,
            is_fast,
            priority_jobs_in_a_row: 0,
            commands_in_a_row: 0,
            has_measured: false,
            has_served_ramp: false,
        }
    }

    /// Runs until a newer generation supersedes this one, or until the driver reports a fault,
    /// which is returned. The future may be dropped at any point to stop the bus.
    pub(super) async fn run(
        mut self,
        generation: u64,
        progress: ProgressCallback,
        kept: Option<KeptBus>,
    ) -> Option<String> {
        let timer = Timer::new(self.is_fast);
        // Wait until a run without polls has ended, so that the device never has two connections.
        drop(self.shared.priority.run_lock.lock().await);

        if let Some(kept) = kept {
            self.inherit(kept).await;
        }

        while self.shared.queues.is_newest(generation) && !self.shared.ending.begun.is_cancelled() {
            self.close_if_address_is_outdated();
            self.close_if_address_is_refused();

            for heartbeat in 0..self.heartbeats.len() {
                if self.heartbeats[heartbeat].due <= now() {
                    progress();
                    // A failure has already been reported for the device.
                    drop(self.confirm_held().await);
                    self.send_heartbeat(heartbeat).await;
                }
            }

            if !self.shared.priority.has_job(JobKind::URGENT) {
                self.serve_event().await;
                self.serve_backlog().await;
            }

            progress();
            let at = now();
            let action = self.scheduler.next(at);
            let is_idle = matches!(action, BusAction::Wait { .. });
            let takes_commands = is_idle || self.commands_in_a_row < COMMANDS_IN_A_ROW_MAX;
            let takes_priority_jobs =
                takes_commands || self.priority_jobs_in_a_row < COMMANDS_IN_A_ROW_MAX;
            let may_measure = is_idle || !self.has_measured;
            let is_measuring = self.measurement.is_some();
            let due = self.due(action, at);
            let awaits_pushes = self.driver.receives_pushes() && self.driver.is_connected();

            // After a job of a ramp, any other work goes before the next one.
            let ramps_give_way = std::mem::take(&mut self.has_served_ramp);
            let first_kinds = if ramps_give_way {
                JobKind::URGENT
            } else {
                JobKind::ALL
            };

            // The branches are in the order of their priority. The first three are switched off
            // after their share, so that they cannot starve the polls.
            tokio::select! {
                biased;
                () = self.shared.priority.ready(first_kinds, &self.scheduler), if takes_priority_jobs => {
                    self.serve_lane(generation).await;
                }
                job = self.shared.queues.take(generation), if takes_commands => match job {
                    Some(job) => self.serve(job).await,
                    None => break,
                },
                () = self.shared.queues.wait_for_measure_job(is_measuring), if may_measure => {
                    self.has_measured = true;
                    self.measure().await;
                }
                () = timer.until(due) => self.perform(action).await,
                pushed = self.driver.next_pushed(), if awaits_pushes => self.serve_pushed(pushed).await,
                () = self.shared.priority.ready(JobKind::ALL, &self.scheduler), if ramps_give_way => {
                    self.serve_lane(generation).await;
                }
            }

            self.serve_backlog().await;
            self.report_undelivered();

            // Pushed updates and polls without requests never wait, so yield explicitly to avoid
            // blocking the thread.
            tokio::task::consume_budget().await;

            let interruption = self.interruption.take();
            if let Some(fault) = interruption.or_else(|| self.driver.take_fault()) {
                self.count_fault();
                return Some(fault);
            }
        }

        self.finish().await;
        None
    }

    /// Counts a run that a fault has ended. A run that has read all devices resets the count.
    fn count_fault(&self) {
        let mut faults = self.shared.faults.lock();
        *faults = if self.devices.iter().all(|device| device.has_polled_all_tags) {
            0
        } else {
            faults.saturating_add(1)
        };
    }

    /// Returns when to perform the action. While the bus waits, that is at the latest when a
    /// heartbeat or a progress report is due.
    fn due(&self, action: BusAction, at: Instant) -> Instant {
        let BusAction::Wait { until } = action else {
            return at;
        };
        self.heartbeats
            .iter()
            .map(|heartbeat| heartbeat.due)
            .chain(until)
            .fold(at + PROGRESS_EVERY, Instant::min)
    }

    async fn serve_lane(&mut self, generation: u64) {
        if !self.shared.queues.is_newest(generation) {
            return;
        }
        let Some(kind) = self.serve_priority_job(JobKind::ALL).await else {
            return;
        };

        self.has_served_ramp = kind == JobKind::Ramp;
        self.commands_in_a_row = self.commands_in_a_row.saturating_add(1);
        // Ramps must not use up the jobs that a trip may send before the next poll.
        if !self.has_served_ramp {
            self.priority_jobs_in_a_row = self.priority_jobs_in_a_row.saturating_add(1);
        }
    }

    async fn serve(&mut self, job: Job) {
        self.commands_in_a_row = self.commands_in_a_row.saturating_add(1);
        // A failure has already been reported for the device.
        drop(self.confirm_held().await);

        match job {
            Job::Write(job) => self.write(job).await,
            Job::Read(job) => self.read(job).await,
            Job::Probe(job) => self.probe(job).await,
        }
    }

    async fn perform(&mut self, action: BusAction) {
        self.commands_in_a_row = 0;
        self.priority_jobs_in_a_row = 0;
        self.has_measured = false;

        match action {
            BusAction::Wait { .. } => {}
            // A failure has already been reported for all devices, and the scheduler decides when
            // to retry.
            BusAction::Connect => drop(self.connect().await),
            // The next action will be to reconnect.
            BusAction::Read { .. } if self.was_closed_idle() => {}
            BusAction::Read { group, request } => self.poll(group, request).await,
        }
    }

    /// Performs the poll requests that are due, each at most once. Called between the steps of a
    /// long action, which would otherwise leave time for only one request after each step.
    pub(super) async fn poll_all_due(&mut self) {
        let at = now();
        let requests: usize = self.groups.iter().map(PollGroup::step_count).sum();
        for _ in 0..requests {
            let action @ BusAction::Read { .. } = self.scheduler.next(at) else {
                break;
            };
            self.perform(action).await;
            self.serve_priority_job(JobKind::ALL).await;
            while self.serve_urgent_job().await || self.serve_backlog_batch().await {}
        }
    }

    /// Returns when the next request can be sent.
    pub(super) fn line_free_at(&self) -> Instant {
        self.driver
            .quiet_until()
            .into_iter()
            .fold(now(), Instant::max)
    }

    /// Closes a connection that may lead to another device, and returns whether it has done so.
    fn close_if_address_is_outdated(&mut self) -> bool {
        let is_outdated = self.driver.is_connected() && self.address_check.take_outdated();
        if is_outdated {
            tracing::warn!(devices = ?self.names(), "the connection used an outdated address of the host name; connecting again");
            self.held.clear();
            self.discard_closed_connection();
        }
        is_outdated
    }

    /// Closes a connection to an address that this node may not open any more.
    fn close_if_address_is_refused(&mut self) {
        let Some(rule) = &self.shared.options.address_rule else {
            return;
        };
        if !self.driver.is_connected() || now() < self.address_rule_due {
            return;
        }

        self.address_rule_due = now() + ADDRESS_RULE_EVERY;
        if let Err(reason) = rule() {
            tracing::warn!(devices = ?self.names(), reason, "closing a connection");
            self.held.clear();
            self.discard_closed_connection();
        }
    }

    /// Returns whether the connection has ended while it was idle, and discards it if so. This is
    /// not an error.
    pub(super) fn was_closed_idle(&mut self) -> bool {
        if self.close_if_address_is_outdated() {
            return true;
        }

        let at = now();
        let is_closed = if self.driver.is_connected() {
            self.scheduler.is_idle(at) && self.driver.is_closed_by_peer()
        } else {
            self.scheduler.is_up(at)
        };
        if is_closed {
            self.discard_closed_connection();
        }
        is_closed
    }

    pub(super) fn discard_closed_connection(&mut self) {
        tracing::debug!(devices = ?self.names(), "the connection was closed while it was idle");
        self.driver.close();
        self.scheduler.record_disconnect(now());
    }

    pub(super) async fn connect(&mut self) -> Result<(), DriverError> {
        self.held.clear();
        self.shared.stats.lock().connects += 1;
        self.shared.stats.lock().is_connecting = true;

        let peer = self
            .shared
            .spec
            .gate()
            .map_or(self.shared.spec.address.as_str(), |(_, gate)| gate);
        self.address_check.begin(peer).await;

        let outcome = match self.shared.may_connect() {
            Ok(()) => self.driver.connect().await,
            Err(reason) => Err(DriverError::unreachable(format!(
                "not allowed to connect: {reason}"
            ))),
        };

        match &outcome {
            Ok(()) => self.on_connected(),
            Err(error) => self.on_connect_failed(error),
        }
        self.shared.stats.lock().is_connecting = false;
        outcome
    }

    fn on_connected(&mut self) {
        self.scheduler.record_connect(now());
        self.shared.stats.lock().link = self.scheduler.link_health();

        // A handshake and a claim are valid for one connection only.
        for (i, device) in self.devices.iter_mut().enumerate() {
            device.is_handshake_done = false;
            device.is_fence_claimed = false;
            device.offline = None;
            self.shared.last_values.lock().mark_pushed_stale(i);
        }

        self.mark_connected();
    }

    pub(super) fn mark_connected(&self) {
        let at = self.shared.clock.now();
        let has_gate = self.shared.spec.gate().is_some();
        for device in &self.devices {
            self.shared
                .milestones
                .mark_reached(&device.name, |m| &mut m.connected_at, at);
            if has_gate {
                self.shared
                    .milestones
                    .mark_reached(&device.name, |m| &mut m.claimed_at, at);
            }
        }
        tracing::debug!(devices = ?self.names(), "connected");
    }

    pub(super) fn on_connect_failed(&mut self, error: &DriverError) {
        self.scheduler.record_connect_failure(now(), jitter());
        let mut stats = self.shared.stats.lock();
        stats.link = self.scheduler.link_health();
        stats.connect_errors += 1;
        stats.last_connect_error = Some(error.to_string());
        drop(stats);

        for index in 0..self.devices.len() {
            self.shared
                .last_values
                .lock()
                .report_device_failure(index, error);
            self.record_if_fenced(index, error);
            self.update_stats(index, |device_stats| {
                device_stats.record_failure(error);
                device_stats.last_error = Some(error.to_string());
            });
        }
    }

    /// Handles a missing or invalid response: marks all tags of the device as bad and starts its
    /// backoff.
    pub(super) fn on_device_failed(
        &mut self,
        device: usize,
        error: &DriverError,
        started: Instant,
    ) {
        // The gap must start before the bad samples.
        self.report_undelivered();
        self.held.clear();
        self.devices[device].check.has_responded = false;

        self.shared
            .last_values
            .lock()
            .report_device_failure(device, error);
        self.record_if_fenced(device, error);

        self.scheduler
            .record_failure(device, started, self.line_free_at(), jitter());
        if !self.driver.is_connected() {
            self.scheduler.record_disconnect(now());
        }

        let name = &self.devices[device].name;
        if let Some(stats) = self.shared.stats.lock().devices.get_mut(name) {
            stats.record_failure(error);
        }
        self.count_error(device, error);
    }

    /// Records the fenced milestone if the error shows a newer owner. The owner watches this
    /// milestone.
    fn record_if_fenced(&self, device: usize, error: &DriverError) {
        if matches!(error, DriverError::Fenced { .. }) {
            self.shared.milestones.mark_reached(
                &self.devices[device].name,
                |m| &mut m.fenced_at,
                self.shared.clock.now(),
            );
        }
    }

    pub(super) fn count_request(&self, device: usize) {
        self.shared.stats.lock().requests += 1;
        self.update_stats(device, |stats| {
            stats.succeeded = stats
                .succeeded
                .max(stats.requests.saturating_sub(stats.errors.total()));
            stats.requests += 1;
        });
    }

    pub(super) fn count_error(&self, device: usize, error: &DriverError) {
        self.update_stats(device, |stats| {
            stats.errors.count(error);
            stats.last_error = Some(error.to_string());
        });
    }

    /// Applies `change` to a device's statistics and updates its health. Logs a change of health.
    pub(super) fn update_stats(&self, index: usize, change: impl FnOnce(&mut DeviceStats)) {
        let name = &self.devices[index].name;
        let mut stats = self.shared.stats.lock();
        let Some(device) = stats.devices.get_mut(name) else {
            return;
        };

        change(device);
        device.is_failing = self.scheduler.is_failing(index)
            || (device.is_failing && !self.devices[index].has_polled_all_tags);
        device.is_silent &= device.is_failing;

        // Each run resets the health, and the supervisor never quarantines a driver whose failures
        // are far apart. Repeated faults must therefore mark the device as offline here.
        let keeps_failing =
            !self.devices[index].has_polled_all_tags && *self.shared.faults.lock() >= OFFLINE_AFTER;
        let health = if keeps_failing {
            HealthState::Offline
        } else {
            self.scheduler.health(index)
        };

        if device.health != health {
            let previous = device.health.as_str();
            let last_error = device.last_error.as_deref().unwrap_or("none");
            tracing::info!(device = %name, was = previous, health = health.as_str(), last_error, "health changed");
            device.health = health;
        }
    }

    fn names(&self) -> Vec<&str> {
        self.devices
            .iter()
            .map(|device| device.name.as_str())
            .collect()
    }
}
