//! The work of a bus task other than polling: writes, heartbeats, single reads, and the handshake
//! and claim of a device.
//!
//! ```text
//!   write: available? ─► read once? ─► connect, claim ─► requirements ─► caller still waiting? ─► driver: guard and frame ─► response
//!   read:  available? ───────────────► connect, claim ──────────────────────────────────────────► driver ─► sample
//! ```
//!
//! The decisions are made elsewhere. The scheduler decides whether a device is available. The
//! driver calls the guard and interprets a refused claim.

use super::erased_driver::ErasedRequest;
use super::queues::{ProbeJob, ReadJob, WriteJob, WriteReceipt};
use super::task::BusLoop;
use super::timer::now;
use super::write_trace::{PendingWrite, WriteEntry, WriteStatus};
use crate::command_span;
use crate::driver::{
    ActionStep, Change, Delivery, DriverError, NotSentReason, Reading, Shortfall, WriteError,
    WriteRequest,
};
use crate::send_permit::SendPermit;
use labkeeper_model::command::LOG_TARGET;
use labkeeper_model::{Name, Sample, Timestamp};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tracing::Instrument as _;

impl BusLoop {
    pub(super) async fn write(&mut self, job: WriteJob) {
        if job.request.step == Some(ActionStep::Resume) {
            self.poll_all_due().await;
        }

        self.scheduler.shorten_backoff(job.request.device, now());
        let mut ready = self.prepare_write(job.request.device).await;
        if ready.is_ok() {
            ready = self.check_requirements(&job.request).await;
        }

        // The caller gave up while the write was queued, or while the bus was connecting.
        if job.reply.is_closed() {
            let device = &self.devices[job.request.device].name;
            tracing::debug!(%device, tag = %job.tag, "dropping a write, because its caller has given up");
            return;
        }

        let is_interruptible = job.request.step.is_some();
        self.answer_write(job, ready, is_interruptible).await;
    }

    /// Sends a queued write in its command's span if the device is ready, and replies.
    pub(super) async fn answer_write(
        &mut self,
        job: WriteJob,
        ready: Result<(), NotSentReason>,
        is_interruptible: bool,
    ) {
        let span = command_span::open(job.command);
        let outcome = match ready {
            Err(reason) => Err(WriteError::NotSent(reason)),
            Ok(()) => {
                self.send(&job.request, job.tag.clone(), &job.permit, is_interruptible)
                    .instrument(span.clone())
                    .await
            }
        };

        span.in_scope(|| {
            tracing::debug!(
                target: LOG_TARGET,
                device = %self.devices[job.request.device].name,
                tag = %job.tag,
                value = %job.request.value,
                fate = ?WriteStatus::of(&outcome),
                error = outcome.as_ref().err().map(ToString::to_string),
                "write ended"
            );
        });

        // Ignore the error: the caller may have given up while the frame was in flight.
        let _ = job.reply.send(outcome);
    }

    /// Lets the driver handle one event, if it has asked for that and the device accepts writes.
    /// Only Python drivers have events.
    pub(super) async fn serve_event(&mut self) {
        if !self.driver.take_event_request() {
            return;
        }

        let device = self.driver.event_device();
        // The handler may write, so it needs the lease and a device that is ready for writes.
        if (self.shared.options.lease_check)().is_ok() && self.prepare_write(device).await.is_ok() {
            let started = self.line_free_at();
            if let Err(error) = self.driver.handle_event().await {
                self.command_done(device, Some(&error), started);
            }
        }
    }

    /// Sends one heartbeat. A failure shows in the device's health and last error.
    pub(super) async fn send_heartbeat(&mut self, index: usize) {
        let heartbeat = &self.heartbeats[index];
        let device = heartbeat.device;
        let tag = heartbeat.tag;
        let name = heartbeat.name.clone();
        let next = heartbeat.next(
            self.shared
                .last_values
                .lock()
                .last(device, tag)
                .value
                .as_ref(),
        );

        if let Some(value) = next {
            let request = self.shared.write_request(device, tag, value);
            let permit = self.shared.write_permit(
                (&self.devices[device].name, &name),
                &request,
                None,
                Box::new(|| Ok(())),
            );
            // The first check keeps a node that may not write from connecting and claiming. The
            // driver checks again before it sends.
            if permit.check()
                && self.prepare_write(device).await.is_ok()
                && self.send(&request, name, &permit, false).await.is_ok()
            {
                self.heartbeats[index].last = Some(request.value);
            }
        }

        self.heartbeats[index].schedule_next(now());
    }

    async fn prepare_write(&mut self, device: usize) -> Result<(), NotSentReason> {
        self.check_available(device)?;

        // A new owner must know the state of a device before it changes that state (A12).
        if !self
            .shared
            .milestones
            .has_first_reading(&self.devices[device].name)
        {
            return Err(NotSentReason::NotReadYet);
        }

        Ok(self.prepare(device).await?)
    }

    /// Reads the tags that a write requires, because a person may have changed them since the poll.
    async fn check_requirements(&mut self, request: &WriteRequest) -> Result<(), NotSentReason> {
        let WriteRequest { device, tag, .. } = *request;
        let shared = Arc::clone(&self.shared);
        let conditions = shared
            .last_values
            .lock()
            .requirements(device)
            .conditions_of_write(tag);
        if conditions.is_empty() || self.is_safe_or_stop(request) {
            return Ok(());
        }

        self.read_conditions(device, conditions).await?;
        let refusal = shared.last_values.lock().requirements(device).refusal(tag);
        refusal.map_or(Ok(()), |message| Err(NotSentReason::Unencodable(message)))
    }

    /// No unit or mode may keep an output on, or a move going.
    fn is_safe_or_stop(&self, request: &WriteRequest) -> bool {
        let Some(device) = self.shared.spec.devices.values().nth(request.device) else {
            return false;
        };
        let Some((name, tag)) = device.tags.iter().nth(request.tag) else {
            return false;
        };

        let is_stop =
            device.is_named_as_stop(name) && tag.stop_value().as_ref() == Some(&request.value);
        is_stop || tag.is_safe(request.target())
    }

    /// Reads the tags of requirements. Fails only if the device does not respond.
    async fn read_conditions(
        &mut self,
        device: usize,
        conditions: BTreeSet<usize>,
    ) -> Result<(), DriverError> {
        for condition in conditions {
            if self.is_ignored(device, condition) {
                self.shared
                    .last_values
                    .lock()
                    .release_waiting(device, condition);
            } else if let Err(error) = self.request_only(device, condition).await
                && !error.device_responded()
            {
                return Err(error);
            }
        }
        Ok(())
    }

    /// Sends one write and records it in the write trace. An interruption by a priority write ends
    /// this run of the bus, because the driver is still busy.
    async fn send(
        &mut self,
        request: &WriteRequest,
        tag: Name,
        permit: &Arc<SendPermit>,
        is_interruptible: bool,
    ) -> Result<WriteReceipt, WriteError> {
        let started = self.line_free_at();
        let device = request.device;
        let pending = self.begin_write_trace(device, Some(tag), permit);
        self.count_request(device);

        let shared = Arc::clone(&self.shared);
        let timeout = self.devices[device].timeout;
        let report = |Change {
                          device,
                          tag,
                          reading,
                      }: Change| {
            let mut last_values = shared.last_values.lock();
            let at = now();
            last_values.store_pushed(device, tag, reading, at);
            last_values.report_pushed(device, &[tag], at);
        };
        let has_slow_writes = self.driver.has_slow_writes();

        let outcome = tokio::select! {
            biased;
            outcome = self.driver.write_and_report(request, permit, &report) => cross_check(outcome, permit),
            () = shared.priority.slow_write_overdue(timeout), if has_slow_writes => {
                Err(WriteError::interrupted(DriverError::timeout("no response arrived before a safe value or a stop was due"), permit))
            }
            () = self.shared.priority.write_overdue(), if is_interruptible => {
                let reason = "the driver was restarted, because an action blocked a safe value or a stop";
                self.interruption = Some(reason.to_owned());
                Err(WriteError::MayHaveReached(DriverError::unreachable(reason)))
            }
        };

        pending.end(WriteStatus::of(&outcome), self.shared.clock.boot_ns());

        // A write without a response may have changed the device too.
        if matches!(outcome, Ok(_) | Err(WriteError::MayHaveReached(_))) {
            self.shared
                .last_values
                .lock()
                .record_write(device, request.tag, &request.value);
        }

        match &outcome {
            Ok(_) => self.command_done(device, None, started),
            Err(
                WriteError::NotSent(NotSentReason::Driver(error))
                | WriteError::MayHaveReached(error),
            ) => {
                self.command_done(device, Some(error), started);
            }
            Err(WriteError::Refused(error)) => {
                self.command_done(device, Some(error), started);
                // Another owner may have claimed the device. The next request claims it again,
                // which detects that.
                self.devices[device].is_fence_claimed = false;
            }
            // No request reached the device.
            Err(WriteError::NotSent(_)) => {}
        }

        let delivery = outcome?;
        // An action with its own timeout is expected to take longer than the device's `effect`.
        if matches!(delivery, Delivery::Step(_)) && self.has_own_timeout(device, request.tag) {
            self.shared.stats.lock().writes += 1;
        } else {
            self.count_write(device, permit);
        }

        Ok(WriteReceipt {
            at: self.shared.clock.now(),
            delivery,
        })
    }

    /// Returns whether a tag is an action with its own timeout.
    fn has_own_timeout(&self, device: usize, tag: usize) -> bool {
        let device = self.shared.spec.devices.values().nth(device);
        let tag = device.and_then(|device| device.tags.values().nth(tag));
        let action = tag.and_then(|tag| tag.action.as_ref());
        action.is_some_and(|action| action.timeout.is_some())
    }

    /// Counts a confirmed write. Logs a warning if it took longer than the device's `effect`, which
    /// is the time that a takeover allows for a write. Only the 1st, 2nd, 4th, 8th, ... occurrence
    /// is logged.
    fn count_write(&self, device: usize, permit: &SendPermit) {
        self.shared.stats.lock().writes += 1;
        let elapsed = Duration::from_nanos(permit.sent_ns().map_or(0, |sent_ns| {
            self.shared.clock.boot_ns().saturating_sub(sent_ns)
        }));

        let name = &self.devices[device].name;
        let effect_window = self.devices[device].effect_window;
        if elapsed > effect_window {
            self.update_stats(device, |stats| {
                stats.slow_writes += 1;
                if stats.slow_writes.is_power_of_two() {
                    let times = stats.slow_writes;
                    let remedy = "configure a longer `effect`, or use a gate";
                    tracing::warn!(
                        device = %name,
                        took = ?elapsed,
                        effect = ?effect_window,
                        times,
                        remedy,
                        "the response to a write took longer than the device's `effect`"
                    );
                }
            });
        }
    }

    fn begin_write_trace(
        &self,
        device: usize,
        tag: Option<Name>,
        permit: &Arc<SendPermit>,
    ) -> PendingWrite {
        let entry = WriteEntry {
            device: self.devices[device].name.clone(),
            tag,
            epoch: self.shared.options.epoch,
            session: self.shared.options.session,
            checked_boot_ns: None,
            sent_boot_ns: None,
            acknowledged_boot_ns: None,
            status: WriteStatus::Unknown,
        };
        PendingWrite::begin(
            Arc::clone(&self.shared.write_trace),
            Arc::clone(permit),
            entry,
        )
    }

    /// Performs the handshake and the claim, if this connection still needs them, and checks that
    /// the device is online. Records a failure in the samples, the scheduler and the statistics
    /// before returning it.
    pub(super) async fn ensure_device_ready(&mut self, device: usize) -> Result<(), DriverError> {
        let is_requested = self.driver.needs_handshake(device);
        if is_requested || !self.devices[device].is_handshake_done {
            let started = self.line_free_at();
            let permit = self.shared.lease_only_permit();
            // The repeated safe values of a dead device must not keep another one from starting.
            let scheduler = &self.scheduler;
            let may_give_way = is_requested && !self.is_serving_priority_job;
            let outcome = tokio::select! {
                biased;
                outcome = self.driver.handshake(device, &permit) => outcome,
                () = self.shared.priority.start_overdue(|other| other != device && !scheduler.is_failing(other)), if may_give_way => {
                    Err(DriverError::unreachable("its start was interrupted, because it blocked a safe value or a stop of another device"))
                }
            };

            if let Err(error) = outcome {
                self.on_device_failed(device, &error, started);
                return Err(error);
            }

            self.devices[device].is_handshake_done = true;
            if is_requested {
                self.devices[device].offline = None;
                self.shared.last_values.lock().mark_pushed_stale(device);
            }
        }

        if !self.devices[device].is_fence_claimed && self.driver.needs_claim(device) {
            let started = self.line_free_at();
            if let Err(error) = self.claim(device).await {
                self.on_device_failed(device, &error, started);
                return Err(error);
            }
        }

        // An update that has already arrived may report the device as offline or online.
        self.drain_pushed()?;
        if let Some(error) = self.devices[device].offline.clone() {
            self.on_device_failed(device, &error, now());
            return Err(error);
        }
        Ok(())
    }

    async fn claim(&mut self, device: usize) -> Result<(), DriverError> {
        let permit = self.shared.lease_only_permit();
        let pending = self.begin_write_trace(device, None, &permit);
        self.count_request(device);

        let epoch = self.shared.options.epoch;
        let outcome = self.driver.claim(device, epoch, &permit).await;
        let outcome = cross_check(outcome, &permit);
        pending.end(WriteStatus::of(&outcome), self.shared.clock.boot_ns());

        match outcome {
            Ok(()) => {
                tracing::debug!(device = %self.devices[device].name, epoch = epoch.0, "claimed a device's fence");
                self.devices[device].is_fence_claimed = true;
                self.shared.milestones.mark_reached(
                    &self.devices[device].name,
                    |m| &mut m.claimed_at,
                    self.shared.clock.now(),
                );
                Ok(())
            }
            Err(
                WriteError::Refused(error)
                | WriteError::MayHaveReached(error)
                | WriteError::NotSent(NotSentReason::Driver(error)),
            ) => Err(error),
            Err(WriteError::NotSent(reason)) => Err(DriverError::unreachable(format!(
                "cannot claim the device: {reason}"
            ))),
        }
    }

    pub(super) async fn read(&mut self, job: ReadJob) {
        if job.reply.is_closed() {
            return;
        }

        // A ramp reads its position before it writes.
        if job.is_for_ramp {
            self.scheduler.shorten_backoff(job.device, now());
        }

        let ready = match self.check_available(job.device) {
            Ok(()) => self.prepare(job.device).await,
            Err(error) => Err(error),
        };
        self.answer_read(job, ready).await;
    }

    /// Reads the job's tag if its device is ready, and replies.
    pub(super) async fn answer_read(&mut self, job: ReadJob, ready: Result<(), DriverError>) {
        let mut outcome = match ready {
            Ok(()) => self.read_tag(job.device, job.tag).await,
            Err(error) => Err(error),
        };
        let shortfall = self.driver.shortfall(job.device, job.tag);

        // A device may be busy during a whole ramp. Its reading then proves no arrival, but it is
        // still the ramp's position.
        let wants_position = job.is_for_ramp && job.shortfall.is_none();
        let has_fault = matches!(shortfall, Some(Shortfall::Fault(_)));
        if wants_position && !has_fault {
            let last_values = self.shared.last_values.lock();
            outcome = outcome.map(|_| last_values.position(job.device, job.tag));
        }

        if let Some((sender, shortfall)) = job.shortfall.zip(shortfall) {
            drop(sender.send(shortfall));
        }
        // Ignore the error: if the caller has stopped waiting, the sink still has the sample.
        let _ = job.reply.send(outcome);
    }

    /// Reads one tag. An ignored tag keeps its bad sample until a poll retries it, because its
    /// timeout would fail the whole device.
    pub(super) async fn read_tag(
        &mut self,
        device: usize,
        tag: usize,
    ) -> Result<Sample, DriverError> {
        if self.is_ignored(device, tag) {
            return Ok(self.shared.last_values.lock().last(device, tag));
        }
        self.request_tag(device, tag).await
    }

    /// Requests one tag, and then the tags that its reading requires.
    pub(super) async fn request_tag(
        &mut self,
        device: usize,
        tag: usize,
    ) -> Result<Sample, DriverError> {
        let is_behind = self.request_only(device, tag).await?;
        let conditions = self
            .shared
            .last_values
            .lock()
            .requirements(device)
            .awaited_by(tag);
        self.read_conditions(device, conditions).await?;

        Ok(self.shared.last_values.lock().read_back(
            device,
            tag,
            is_behind || self.driver.is_settling(device, tag),
        ))
    }

    /// Requests one tag. Returns whether a newer pushed value may still wait.
    async fn request_only(&mut self, device: usize, tag: usize) -> Result<bool, DriverError> {
        let started = self.line_free_at();
        let request = self.driver.plan(device, &[tag]).pop();
        // A read that has overtaken a backlog does not have the newest pushed value.
        let is_behind = request.is_none() && self.driver.has_backlog();

        if let Some(request) = request {
            let (response, time) = self.read_confirmed(device, &request).await;
            self.command_done(device, response.as_ref().err(), started);

            let mut last_values = self.shared.last_values.lock();
            // `command_done` has already reported a missing response, for all tags of the device.
            if let Err(refusal) = &response
                && refusal.device_responded()
            {
                last_values.report_failure(device, [tag], refusal);
            }
            last_values.report_readings(device, &request.tags, response?, time);
        } else {
            self.shared
                .last_values
                .lock()
                .report_pushed(device, &[tag], started);
        }

        Ok(is_behind)
    }

    /// Performs one read request, and its confirmation if the driver needs one. Also returns when
    /// the response arrived.
    pub(super) async fn read_confirmed(
        &mut self,
        device: usize,
        request: &ErasedRequest,
    ) -> (Result<Vec<Reading>, DriverError>, Timestamp) {
        self.count_request(device);
        let mut response = self.driver.read(device, request).await;
        let time = self.shared.clock.now();

        if response
            .as_ref()
            .is_ok_and(|readings| self.needs_confirmation(device, readings))
        {
            response = self.driver.confirm_reads(device).await.and(response);
        }
        (response, time)
    }

    /// Runs a user's ad hoc query. Its outcome does not affect the health or the samples of the
    /// configured devices.
    pub(super) async fn probe(&mut self, job: ProbeJob) {
        if job.reply.is_closed() {
            return;
        }

        let outcome = match self.ensure_connected().await {
            Ok(()) => self.driver.probe(job.unit_id, &job.query).await,
            Err(error) => Err(error),
        };
        // Ignore the error: only the caller needs the result.
        let _ = job.reply.send(outcome);
    }

    /// Fails immediately if the device or the connection is down and in backoff.
    pub(super) fn check_available(&self, device: usize) -> Result<(), DriverError> {
        let at = now();
        let Some(retry_at) = self.scheduler.unavailable_until(device, at) else {
            return Ok(());
        };

        let name = &self.devices[device].name;
        let last_error = self
            .shared
            .stats
            .lock()
            .devices
            .get(name)
            .and_then(|stats| stats.last_error.clone())
            .unwrap_or_default();

        let wait = retry_at - at;
        Err(DriverError::unreachable(format!(
            "{name} is not responding and will be retried within {wait:.1?}; last error: {last_error}"
        )))
    }

    /// Ensures that there is a connection on which the device accepts requests from this owner.
    pub(super) async fn prepare(&mut self, device: usize) -> Result<(), DriverError> {
        self.ensure_connected().await?;
        self.ensure_device_ready(device).await
    }

    async fn ensure_connected(&mut self) -> Result<(), DriverError> {
        if self.was_closed_idle() || !self.scheduler.is_up(now()) {
            self.connect().await
        } else {
            Ok(())
        }
    }

    pub(super) fn command_done(
        &mut self,
        device: usize,
        error: Option<&DriverError>,
        started: Instant,
    ) {
        match error {
            // An error response shows that the device is reachable, so only silence starts a
            // backoff.
            Some(error) if !error.device_responded() => {
                self.on_device_failed(device, error, started)
            }
            _ => {
                self.scheduler.record_command_response(device, now());
                match error {
                    Some(error) => self.count_error(device, error),
                    None => self.update_stats(device, |_| {}),
                }
            }
        }
    }
}

/// Checks the driver's result against the send permit. If the frame was sent, it may have reached
/// the device, whatever the driver reports. If the driver reports success and the permit shows no
/// send, the driver bypassed the check.
fn cross_check<T>(outcome: Result<T, WriteError>, permit: &SendPermit) -> Result<T, WriteError> {
    match outcome {
        Err(WriteError::NotSent(reason)) if permit.was_sent() => {
            Err(WriteError::MayHaveReached(DriverError::protocol(format!(
                "the driver reported a sent frame as not sent: {reason}"
            ))))
        }
        Ok(_) if !permit.was_sent() => {
            tracing::error!(
                "a driver confirmed a write that its send permit does not show as sent"
            );
            Err(WriteError::MayHaveReached(DriverError::protocol(
                "the driver sent the write without checking its send permit",
            )))
        }
        other => other,
    }
}
