//! Calls the method behind an action, and reports its result. A long action of a Python driver runs
//! step by step.
//!
//! ```text
//!   start ──► yielded ── resume ──► yielded ── resume ──► returned
//!                └── stop request, timeout, handover, interlock or error ──► stop: the method's cleanup runs
//! ```
//!
//! Each step is a separate request to the bus, with its own lease check and write guard. The lease
//! therefore need not outlast the action, and the bus polls the device between the steps. Only the
//! owner that started an action resumes it, so no step is ever repeated.

use super::action_runner::has_committed_intent;
use super::actor_state::Revisions;
use super::runner::{Runner, WAITS_AFTER_OUTAGE, failure_event, may_execute};
use crate::segment::reconfigure::is_unchanged;
use futures::future::join;
use labkeeper_drivers::WriteDenied;
use labkeeper_drivers::capabilities;
use labkeeper_drivers::driver::{
    ActionReply, ActionStart, ActionStep, Delivery, NotSentReason, RunningCall, WriteError,
};
use labkeeper_host::clock;
use labkeeper_machine::{ACTION_JSON_BYTES_MAX, CommandReport, FeatureLevel, Machine};
use labkeeper_model::{CommandState, Value};
use labkeeper_ownership::action::{ActionJob, CallEnd, Next};
use labkeeper_ownership::report::state_report;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The shortest time between two progress reports. Each report is an entry in every node's log.
const PROGRESS_EVERY: Duration = Duration::from_secs(1);
/// How long a step waits for a device that is in backoff. It equals the longest pause between two
/// connection attempts of a bus.
const STEP_RETRY_MAX: Duration = Duration::from_secs(10);
/// The delay before a step that was not sent is tried again. The bus has its own backoff.
const STEP_RETRY_DELAY: Duration = Duration::from_millis(100);
/// How often a running call looks for a handover. It is small against the 1.5 s that a handover
/// waits for commands.
const HANDOVER_CHECK_INTERVAL: Duration = Duration::from_millis(100);

impl Runner {
    pub(super) fn has_action_results(&self) -> bool {
        self.segment
            .site
            .tag(&self.record.tag)
            .is_some_and(|(device, _)| capabilities(device).has_action_results)
    }

    /// Runs the action's method to its end, and returns the job's next step.
    pub(super) async fn call_method(&self, action: &mut ActionJob) -> Next {
        let value = action.wanted().clone();
        if let Some(blocked) = self.interlock_event(&value) {
            let now = self.now_for(action);
            return action.handle(blocked, now);
        }

        let started = Instant::now();
        let (actor, revisions) = self.actor_state().unzip();
        let start = ActionStep::Start(ActionStart {
            arguments: self.record.call.arguments.clone(),
            actor,
        });

        // The first poll queues the step, so no safe value can precede it.
        let first_step = self.send_step(&value, start);
        let (outcome, ()) = join(first_step, async {
            if self.own_timeout().is_some() {
                self.allow_passing();
            }
        })
        .await;

        match outcome {
            Ok(reply) => {
                let end = self
                    .run_remaining_steps(&value, reply, started, &revisions.unwrap_or_default())
                    .await;
                let now = self.now_for(action);
                action.handle_call_end(end, now)
            }
            Err(error) => {
                let now = self.now_for(action);
                action.handle(failure_event(error), now)
            }
        }
    }

    /// Resumes the method until it returns. If it must end earlier, its cleanup is run.
    async fn run_remaining_steps(
        &self,
        value: &Value,
        mut reply: ActionReply,
        started: Instant,
        revisions: &Revisions,
    ) -> CallEnd {
        let mut reported = String::new();
        let mut next_report_at = started;
        let mut awaited = BTreeSet::new();

        let end = loop {
            let progress = match reply {
                ActionReply::Yielded(progress) => progress,
                ActionReply::Returned(mut result, assigned) => {
                    if result.len() > ACTION_JSON_BYTES_MAX {
                        result = format!(
                            "\"the result is not stored, because it exceeds {ACTION_JSON_BYTES_MAX} bytes\""
                        );
                    }

                    let mut assignments = revisions.assignments(assigned);
                    self.keep_safe_values(&mut assignments);
                    return CallEnd::Returned(self.storable(result), assignments);
                }
                ActionReply::Interrupted(reason) => return CallEnd::Interrupted(reason),
                ActionReply::Deadlocked(cycle) => return CallEnd::Deadlocked(cycle),
            };

            if progress != reported && Instant::now() >= next_report_at {
                self.report_progress(progress.clone()).await;
                reported = progress;
                next_report_at = Instant::now() + PROGRESS_EVERY;
            }

            self.allow_passing();
            self.pause_for_safe_values(&mut awaited).await;

            if let Some(end) = self.reason_to_stop(started.elapsed()) {
                break end;
            }
            reply = match self.send_step_with_retry(value, ActionStep::Resume).await {
                Ok(reply) => reply,
                Err(error) => break self.end_after_failed_step(&error),
            };
        };

        tracing::debug!(tag = %self.record.tag, reason = ?end, "running the cleanup of an action");
        let cleanup_error = match self.send_step_with_retry(value, ActionStep::Stop).await {
            Ok(ActionReply::Returned(..) | ActionReply::Yielded(_)) => return end,
            Ok(ActionReply::Interrupted(reason)) => reason,
            Ok(ActionReply::Deadlocked(cycle)) => format!("deadlock: {cycle}"),
            Err(error) => error.to_string(),
        };

        let cause = if let CallEnd::Interrupted(reason) = end {
            reason
        } else {
            "a user stopped it".to_owned()
        };
        CallEnd::Interrupted(format!(
            "{cause}; its cleanup may be incomplete: {cleanup_error}"
        ))
    }

    /// Returns how the action ends after a step has failed. It counts as stopped by a user only if
    /// that step was not sent.
    fn end_after_failed_step(&self, error: &WriteError) -> CallEnd {
        match self.stop_requested_by() {
            Some(user) if matches!(error, WriteError::NotSent(_)) => CallEnd::Stopped(user),
            _ => CallEnd::Interrupted(format!("a step failed: {error}")),
        }
    }

    /// Returns how the action ends if it must not run another step.
    fn reason_to_stop(&self, elapsed: Duration) -> Option<CallEnd> {
        if let Some(user) = self.stop_requested_by() {
            return Some(CallEnd::Stopped(user));
        }

        let (device, _) = self.segment.site.tag(&self.record.tag)?;
        let timeout = self.own_timeout().unwrap_or(device.timeout);

        if elapsed >= timeout {
            return Some(CallEnd::Interrupted(format!(
                "it was stopped after its timeout of {timeout:?}"
            )));
        }

        self.withdrawal()
            .map(|cause| CallEnd::Interrupted(format!("it was stopped because {cause}")))
    }

    fn own_timeout(&self) -> Option<Duration> {
        let (_, tag) = self.segment.site.tag(&self.record.tag)?;
        tag.action.as_ref()?.timeout
    }

    /// Waits for a call that cannot be stopped.
    async fn wait_for_result(
        &self,
        RunningCall(mut call): RunningCall,
    ) -> Result<ActionReply, WriteError> {
        loop {
            if let Ok(result) = timeout(HANDOVER_CHECK_INTERVAL, &mut call).await {
                return result.map(|json| ActionReply::Returned(json, vec![]));
            }
            if let Some(cause) = self.withdrawal() {
                return Ok(ActionReply::Interrupted(format!(
                    "it may still be running, but its result is lost because {cause}"
                )));
            }
        }
    }

    /// Returns why this node must not continue the action.
    fn withdrawal(&self) -> Option<&'static str> {
        if self.should_continue() {
            return None;
        }

        let is_changed = self.segment.context.cluster.read(|machine| {
            !is_unchanged(&self.segment.site, machine.site(), self.device.as_str())
        });
        Some(if is_changed {
            "its device was reconfigured"
        } else {
            "its segment was handed over"
        })
    }

    pub(super) fn stop_requested_by(&self) -> Option<String> {
        self.segment.context.cluster.read(|machine| {
            machine
                .command(&self.record.id)?
                .call
                .stop_requested_by
                .clone()
        })
    }

    /// Returns a result or a progress text, or an empty text if the site's feature level cannot
    /// store it.
    fn storable(&self, output: String) -> String {
        if output.is_empty()
            || self.segment.context.cluster.read(Machine::feature_level) >= FeatureLevel::Three
        {
            return output;
        }

        tracing::warn!(tag = %self.record.tag, "the output of an action was dropped, because storing it needs feature level 3");
        String::new()
    }

    async fn report_progress(&self, progress: String) {
        let id = self.record.id;
        let epoch = self.segment.epoch;
        let output = self.storable(progress);

        if !output.is_empty() {
            let report = CommandReport {
                output,
                ..state_report(id, epoch, CommandState::Dispatched, clock::now())
            };
            // The queue is closed only while the node is stopping, which also ends this task.
            let _ = self.report(report).await;
        }
    }

    /// Sends a step, and tries again for as long as the bus has certainly not passed it to the
    /// driver.
    async fn send_step_with_retry(
        &self,
        value: &Value,
        step: ActionStep,
    ) -> Result<ActionReply, WriteError> {
        let until = Instant::now() + STEP_RETRY_MAX;
        loop {
            let outcome = self.send_step(value, step.clone()).await;
            let is_unsent = matches!(
                outcome,
                Err(WriteError::NotSent(
                    NotSentReason::Busy | NotSentReason::Driver(_)
                ))
            );

            if !is_unsent || Instant::now() >= until || !self.should_continue() {
                return outcome;
            }
            sleep(STEP_RETRY_DELAY).await;
        }
    }

    async fn send_step(&self, value: &Value, step: ActionStep) -> Result<ActionReply, WriteError> {
        let handle = self.handle.with_deadline(Some(self.deadline()));
        let condition = self.step_condition(value.clone(), matches!(step, ActionStep::Start(_)));

        let receipt = handle
            .write_step(
                &self.device,
                &self.tag,
                value.clone(),
                Some(step),
                condition,
            )
            .await?;

        match receipt.delivery {
            Delivery::Step(reply) => Ok(reply),
            Delivery::Running(call) => self.wait_for_result(call).await,
            // An action on a variable is only confirmed. So is each action in the Python runtime of
            // version 0.2.
            Delivery::Confirmed | Delivery::Forwarded => {
                Ok(ActionReply::Returned(String::new(), vec![]))
            }
        }
    }

    /// Returns the command's own condition for a step. The bus decides to which of the step's sends
    /// it applies.
    fn step_condition(
        &self,
        value: Value,
        is_start: bool,
    ) -> impl Fn() -> Result<(), WriteDenied> + Send + 'static {
        let epoch = self.segment.epoch;
        let is_first_check = AtomicBool::new(true);
        let segment = Arc::clone(&self.segment);
        let record = Arc::clone(&self.record);
        let is_open =
            self.write_condition(value, move |_, record| has_committed_intent(record, epoch));

        move || {
            // A stop may have overtaken this step in the bus's queue.
            let is_stopped = || {
                may_execute(&segment, &record, |_, record| {
                    record.call.stop_requested_by.is_some()
                })
            };

            let is_first = is_first_check.swap(false, Ordering::Relaxed);
            if is_first {
                if is_stopped() {
                    return Err("a user has stopped it".into());
                }
                if is_start && may_execute(&segment, &record, Machine::is_sender_waiting) {
                    return Err(WAITS_AFTER_OUTAGE.into());
                }
            }
            is_open()
        }
    }
}
