//! Performs the requests of a poll, and handles the updates that devices push.
//!
//! | result of a request | samples | scheduling |
//! |---|---|---|
//! | a response | good, or bad where it contains no valid value | the poll continues |
//! | a refusal, or "busy" | bad (device error) for the tags of the request | the poll continues |
//! | a refused address range | none yet: the request is split | the poll continues |
//! | no valid response | bad for all tags of the device | the device backs off |
//! | no response again, although the device responds | bad for the tags of the request | see `ignored_reads.rs` |
//! | no connection | bad for all tags of all devices | all devices back off |
//! | the device had closed an idle connection | none | the bus reconnects and repeats the request |

use super::task::BusLoop;
use super::timer::now;
use crate::driver::{DriverError, Pushed, TransientCause};
use crate::poll_interval::PollTiming;
use futures::FutureExt as _;
use std::time::Instant;

/// The maximum number of batches of pushed updates that are processed before a request. The rest of
/// a flood is processed between requests.
const PUSH_BATCHES_MAX: usize = 64;
/// Other tasks get the thread after a block, or after a batch of more updates than this. Tokio
/// would let 128 batches run in a row.
const UPDATES_IN_A_ROW_MAX: usize = 100;

impl BusLoop {
    /// Performs one step of a poll, which is at most one request and the confirmations around it.
    pub(super) async fn poll(&mut self, group: usize, step: usize) {
        if self.must_confirm_before(group, step) && self.confirm_held().await.is_err() {
            return;
        }

        let started = now();
        let device = self.groups[group].device;
        if let Some((tick, late)) = self.scheduler.begin_request(group, started)
            && (late || tick.skipped > 0)
        {
            self.update_stats(device, |stats| {
                stats.skipped += tick.skipped;
                stats.late += u64::from(late);
            });
        }

        if self.ensure_device_ready(device).await.is_err() {
            return;
        }
        if self.check_response(group, step).await {
            return;
        }

        let poll_group = &self.groups[group];
        if step == 0 && !poll_group.pushed_tags.is_empty() {
            self.shared
                .last_values
                .lock()
                .report_pushed(device, &poll_group.pushed_tags, now());
        }

        let Some(request) = poll_group.request(step) else {
            // This group sends no request. If another one does, that one decides the health.
            let has_polled_tags = self
                .groups
                .iter()
                .any(|other| other.device == device && other.request(0).is_some());
            if has_polled_tags {
                self.scheduler.end_poll_without_health(group, now());
            } else {
                self.scheduler.end_poll(group, now());
            }
            self.update_stats(device, |_| {});
            return self.check_first_reading(device);
        };

        if let Some(refusal) = poll_group.cached_refusal(step, started) {
            self.shared.last_values.lock().report_failure(
                device,
                request.tags.iter().copied(),
                refusal,
            );
            self.scheduler.advance(group, true);
            return self.finish_step(group, started);
        }

        let was_idle = self.scheduler.is_idle(started);
        self.count_request(device);
        let sent_at = self.line_free_at();
        let mut response = self.driver.read(device, request).await;

        // A response this late means that the whole process was stalled. The value may have changed
        // since, so read it again.
        if response.is_ok()
            && now().saturating_duration_since(sent_at) > 2 * self.devices[device].timeout
        {
            response = self.driver.read(device, request).await;
        }

        let response = response.map(|readings| self.report_or_hold(group, step, readings));
        let is_last = step + 1 >= self.groups[group].step_count();
        let must_confirm = match &response {
            Ok(is_due) => *is_due || is_last,
            Err(error) => error.device_responded() && is_last,
        };
        if must_confirm && self.confirm_held().await.is_err() {
            return;
        }

        let has_responded = match &response {
            Ok(_) => true,
            Err(error) => error.device_responded(),
        };
        if has_responded {
            self.devices[device].check.has_responded = true;
            self.groups[group].record_response(step);
        }

        let at = now();
        match response {
            Ok(_) => {
                self.groups[group].record_success(step, at);
                self.scheduler.record_response(group, false, at);
                self.finish_step(group, at);
            }
            // The peer closed the idle connection while the request was in flight. A new connection
            // is not idle, so this happens only once.
            Err(DriverError::Transient {
                cause: TransientCause::Unreachable,
                ..
            }) if was_idle => self.discard_closed_connection(),
            Err(error) if error.device_responded() => self.poll_refused(group, step, &error, at),
            Err(error) if self.isolate_timeout(group, step, &error) => self.finish_step(group, at),
            Err(error) => self.on_device_failed(device, &error, sent_at),
        }
    }

    /// Handles a refusal by the device, which affects only this request.
    fn poll_refused(&mut self, group: usize, step: usize, error: &DriverError, at: Instant) {
        let poll_group = &mut self.groups[group];
        let device = poll_group.device;
        let may_narrow = matches!(
            error,
            DriverError::Refused {
                narrower_may_work: true,
                ..
            }
        );

        let is_split = may_narrow && poll_group.narrow(&*self.driver, step, error, at);
        if is_split {
            self.scheduler
                .set_request_count(group, poll_group.step_count());
        } else {
            self.shared.last_values.lock().report_failure(
                device,
                poll_group
                    .request(step)
                    .into_iter()
                    .flat_map(|request| &request.tags)
                    .copied(),
                error,
            );
            self.scheduler.record_response(group, true, at);
            self.finish_step(group, at);
        }

        self.count_error(device, error);
    }

    /// Finishes a step. After the last step of a poll, the interval and the plan may change.
    fn finish_step(&mut self, group: usize, at: Instant) {
        let poll_group = &mut self.groups[group];
        let device = poll_group.device;
        let configured_interval = poll_group.interval;
        let Some(PollTiming { overrun, changed }) = self.scheduler.complete_poll(group, at) else {
            return self.update_stats(device, |_| {});
        };

        self.devices[device].check.has_responded &= !poll_group.are_all_ignored();
        if poll_group.has_untried_parts() {
            self.scheduler.restart_poll(
                group,
                at + configured_interval.min(self.devices[device].timeout),
            );
        }

        poll_group.replan_if_due(&*self.driver, at);
        self.scheduler
            .set_request_count(group, poll_group.step_count());

        self.update_stats(device, |stats| {
            stats.overruns += u64::from(overrun);
            stats.poll_interval_effective = self.scheduler.interval(device);
        });

        if let Some(interval) = changed {
            tracing::info!(
                device = %self.devices[device].name,
                ?interval,
                declared = ?configured_interval,
                "the poll interval was adapted to the duration of the polls"
            );
        }

        self.check_first_reading(device);
    }

    /// Records the first-reading milestone, which allows writes, once every poll group of the
    /// device has completed a poll.
    fn check_first_reading(&mut self, device: usize) {
        // Takeover policies are applied only once, so they need every reading that can be had.
        let is_searching = || {
            self.groups
                .iter()
                .any(|group| group.device == device && group.has_untried_parts())
        };
        if self.devices[device].has_polled_all_tags
            || !self.scheduler.is_read(device)
            || is_searching()
        {
            return;
        }

        self.devices[device].has_polled_all_tags = true;
        self.update_stats(device, |_| {});
        self.shared.milestones.mark_reached(
            &self.devices[device].name,
            |m| &mut m.first_reading_at,
            self.shared.clock.now(),
        );

        // Send a heartbeat now: the device's watchdog has been running since the previous owner's
        // last one.
        for heartbeat in &mut self.heartbeats {
            if heartbeat.device == device {
                heartbeat.due = now();
            }
        }
    }

    /// Processes the updates that arrive between two requests.
    pub(super) async fn serve_pushed(&mut self, pushed: Result<Vec<Pushed>, DriverError>) {
        let is_large = pushed.as_ref().is_ok_and(|updates| {
            updates.len() > UPDATES_IN_A_ROW_MAX || matches!(updates.last(), Some(Pushed::Block(_)))
        });

        // A lost connection has already been reported for all devices, and the scheduler decides
        // when to retry.
        drop(self.handle_pushed(pushed));
        if is_large {
            tokio::task::yield_now().await;
        }
    }

    /// Reports the updates that were lost with their connection.
    pub(super) fn report_undelivered(&mut self) {
        for update in self.driver.take_undelivered() {
            if let Pushed::Dropped { device, tag, count } = update {
                self.shared
                    .last_values
                    .lock()
                    .record_dropped(device, tag, count, now());
            }
        }
    }

    /// Processes one batch of the updates that were queued during a request. Returns `false` if
    /// there is none.
    pub(super) async fn serve_backlog_batch(&mut self) -> bool {
        let has_backlog = self.driver.is_connected() && self.driver.has_backlog();
        if has_backlog {
            let pushed = self.driver.next_pushed().await;
            self.serve_pushed(pushed).await;
        }
        has_backlog
    }

    /// Processes the queued updates until a priority job waits. Any of them may trip an interlock,
    /// so other tasks run between the batches.
    pub(super) async fn serve_backlog(&mut self) {
        while self.serve_backlog_batch().await
            && !self.shared.priority.has_ready_urgent_job(&self.scheduler)
        {}
    }

    /// Processes the pushed updates that have already arrived. A backlog is left while a priority
    /// job runs or waits.
    pub(super) fn drain_pushed(&mut self) -> Result<(), DriverError> {
        let mut batches = 0;
        let mut samples = 0;
        let samples_max = self.driver.samples_before_request_max();

        while batches < PUSH_BATCHES_MAX && samples < samples_max {
            let has_backlog = self.driver.has_backlog();
            if has_backlog
                && (self.is_serving_priority_job
                    || self.shared.priority.has_ready_urgent_job(&self.scheduler))
            {
                break;
            }

            let Some(pushed) = self.driver.next_pushed().now_or_never() else {
                break;
            };

            // A backlog does not grow meanwhile, so it needs no limit.
            if !has_backlog {
                let count = |update: &Pushed| {
                    if let Pushed::Block(block) = update {
                        block.len()
                    } else {
                        1
                    }
                };
                samples += pushed.iter().flatten().map(count).sum::<usize>();
                batches += 1;
            }

            self.handle_pushed(pushed)?;
        }
        Ok(())
    }

    /// Processes pushed updates. An error means that the connection has ended, and is reported for
    /// all devices.
    pub(super) fn handle_pushed(
        &mut self,
        pushed: Result<Vec<Pushed>, DriverError>,
    ) -> Result<(), DriverError> {
        let pushed = match pushed {
            Ok(pushed) => pushed,
            Err(error) => {
                self.driver.close();
                self.on_connect_failed(&error);
                return Err(error);
            }
        };

        let at = now();
        for pushed in pushed {
            match pushed {
                Pushed::Reading {
                    device,
                    tag,
                    reading,
                } => {
                    let mut last_values = self.shared.last_values.lock();
                    last_values.store_pushed(device, tag, reading, at);
                    if self.devices[device].offline.is_none() {
                        last_values.report_pushed(device, &[tag], at);
                    }
                }
                Pushed::Block(block) => self.shared.last_values.lock().report_timed(block, true),
                Pushed::Overtaken(change, sent_at) => self
                    .shared
                    .last_values
                    .lock()
                    .report_timed([(change, sent_at)], false),
                Pushed::Changes(changes) => self.shared.last_values.lock().report_changes(changes),
                Pushed::Unmonitored { device, reason } => self
                    .shared
                    .last_values
                    .lock()
                    .set_unmonitored(device, reason),
                Pushed::Retained { device, tag } => {
                    let name = self.shared.last_values.lock().tag_name(device, tag).clone();
                    self.update_stats(device, |stats| {
                        stats.retained.insert(name);
                    });
                }
                Pushed::Dropped { device, tag, count } => self
                    .shared
                    .last_values
                    .lock()
                    .record_dropped(device, tag, count, at),
                Pushed::Offline { device, error } => {
                    self.shared.last_values.lock().mark_pushed_stale(device);
                    self.on_device_failed(device, &error, at);
                    self.devices[device].offline = Some(error);
                }
                Pushed::Online { device } => {
                    self.devices[device].offline = None;
                    self.scheduler.record_command_response(device, at);
                }
            }
        }
        Ok(())
    }
}
