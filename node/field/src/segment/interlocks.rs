//! The interlock task of a segment. It reports verdicts, and forces tags to their safe values while
//! an interlock is tripped.
//!
//! ```text
//!   evaluator ──┬──► verdicts that the replicated state lacks ──► one report at a time
//!               └──► tags to force ──► safe_outputs.rs ──► the owner's alarms ──► one report at a time
//! ```
//!
//! The interlock state machines make all decisions. The task keeps running while there is no
//! leader.

use super::Segment;
use super::forced_stops::ForcedStops;
use super::interlock_evaluator::InterlockEvaluation;
use super::safe_outputs::{SafeOutputs, update_alarms};
use labkeeper_host::clock;
use labkeeper_machine::alarms::OwnerAlarm;
use labkeeper_machine::{AlarmCommand, InterlockCommand, LogCommand, write_timing_problem};
use labkeeper_model::{CommandId, Name, TagPath};
use labkeeper_ownership::safe_check::Safety;
use labkeeper_supervision::{ChildError, Context};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// How often interlocks are evaluated. That is five times per default poll interval. Evaluating 100
/// interlocks with ten inputs each takes 1 ms.
const EVALUATE_INTERVAL: Duration = Duration::from_millis(100);
/// The time without progress after which the supervisor considers this task hung. It equals 50
/// evaluation intervals.
pub const HANG_AFTER: Duration = Duration::from_secs(5);
/// The timeout of one report. It covers several elections. A lost verdict is reported again,
/// because it still differs from the replicated state.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);

/// Enforces the segment's interlocks for as long as this node owns it.
///
/// # Errors
/// Never fails. The supervisor handles panics.
pub async fn run(segment: Arc<Segment>, ctx: Context) -> Result<(), ChildError> {
    let (reports, alarm_reports, safe_outputs, forced_stops, tripped, priority_runs) =
        Default::default();
    let mut task = InterlockTask {
        segment,
        reports,
        alarm_reports,
        safe_outputs,
        forced_stops,
        tripped,
        priority_runs,
        outputs: None,
    };
    task.check_timing();
    ctx.ready();
    loop {
        ctx.progress();
        if task.segment.handover.is_cancelled() {
            return Ok(());
        }
        task.follow_edit();
        task.evaluate();
        task.serve_stopped_buses();
        task.report_owner_alarms();
        tokio::select! {
            biased;
            () = ctx.cancelled() => return Ok(()),
            () = task.safe_outputs.next_response() => {}
            Some(_) = task.priority_runs.join_next() => {}
            Some(lost) = task.reports.join_next() => task.safe_outputs.unreported.extend(lost.unwrap_or_default()),
            Some(_) = task.alarm_reports.join_next() => {}
            () = sleep(EVALUATE_INTERVAL) => {}
        }
    }
}

struct InterlockTask {
    segment: Arc<Segment>,
    /// At most one report is in flight. A lost report returns its forced tags.
    reports: JoinSet<Vec<(Name, TagPath)>>,
    /// At most one report of the owner's alarms is in flight.
    alarm_reports: JoinSet<()>,
    safe_outputs: SafeOutputs,
    forced_stops: ForcedStops,
    /// The tags of the last evaluation's trips, each with its interlock and the command of its
    /// setpoint.
    tripped: BTreeMap<TagPath, (Name, Option<CommandId>)>,
    /// The runs that serve the priority lanes of restarting and quarantined buses. There is at most
    /// one for each bus.
    priority_runs: JoinSet<()>,
    /// The forced outputs for which the `not-safe` alarms of this snapshot are set. Setting them
    /// visits every device.
    outputs: Option<Vec<(TagPath, Safety)>>,
}

impl InterlockTask {
    /// Changes to the newest snapshot.
    fn follow_edit(&mut self) {
        let segment = self.segment.current();
        if !Arc::ptr_eq(&segment, &self.segment) {
            let continues = |tag: &TagPath| {
                Name::new(tag.device())
                    .is_ok_and(|device| segment.continues(&self.segment, &device))
            };
            self.safe_outputs.retain(continues);
            self.forced_stops.retain(continues);
            (self.segment, self.outputs) = (segment, None);
            self.check_timing();
        }
    }

    /// Keeps forcing a tag after its trip, until its device has got the safe value or the stop. A
    /// new setpoint or a defeat ends that.
    fn add_undelivered(&mut self, evaluation: &mut InterlockEvaluation) {
        let earlier = std::mem::take(&mut self.tripped);
        self.tripped = self.segment.context.cluster.read(|machine| {
            let command_of =
                |tag: &TagPath| machine.setpoint(tag).map(|setpoint| setpoint.command_id);
            for (tag, (interlock, command)) in earlier {
                let safe = self.safe_outputs.undelivered(&tag);
                if evaluation.tripped.contains_key(&tag)
                    || (safe.is_none() && !self.forced_stops.is_undelivered(&tag))
                {
                    continue;
                }
                let is_enforced = machine.interlocks_of(&tag).any(|(name, view)| {
                    *name == interlock && view.spec.stage.forces_safe() && view.defeat().is_none()
                });
                if is_enforced && command_of(&tag) == command && !machine.has_restore_hold(&tag) {
                    evaluation
                        .forced
                        .extend(safe.map(|safe| (tag.clone(), (safe.clone(), interlock.clone()))));
                    evaluation.tripped.insert(tag, interlock);
                }
            }
            evaluation
                .tripped
                .iter()
                .map(|(tag, interlock)| (tag.clone(), (interlock.clone(), command_of(tag))))
                .collect()
        });
    }

    fn evaluate(&mut self) {
        let mut evaluation = self.segment.interlocks.evaluate_all();
        self.add_undelivered(&mut evaluation);
        let mut outputs = self.safe_outputs.update(&self.segment, &evaluation);
        outputs.extend(self.forced_stops.update(
            &self.segment,
            &evaluation.tripped,
            &mut self.safe_outputs.unreported,
        ));
        outputs.extend(
            evaluation
                .undecided
                .into_iter()
                .map(|tag| (tag, Safety::Pending)),
        );
        outputs.extend(self.segment.policy_doubts.lock().clone());
        if self.outputs.as_ref() != Some(&outputs) {
            update_alarms(&self.segment, &outputs);
            self.outputs = Some(outputs);
        }
        if self.reports.is_empty()
            && !(evaluation.changes.is_empty() && self.safe_outputs.unreported.is_empty())
        {
            let (node, segment, epoch) = (
                self.segment.context.me,
                self.segment.name.clone(),
                self.segment.epoch,
            );
            let forced: Vec<_> = std::mem::take(&mut self.safe_outputs.unreported)
                .into_iter()
                .collect();
            let report = InterlockCommand::Report {
                node,
                segment,
                epoch,
                states: evaluation.changes,
                forced: forced.clone(),
            };
            let cluster = self.segment.context.cluster.clone();
            self.reports.spawn(async move {
                if let Err(error) = cluster
                    .propose(
                        LogCommand::Interlock(report),
                        Instant::now() + REPORT_TIMEOUT,
                    )
                    .await
                {
                    tracing::debug!(%error, "an interlock report failed and will be retried");
                    sleep(EVALUATE_INTERVAL).await;
                    return forced;
                }
                vec![]
            });
        }
    }

    fn serve_stopped_buses(&mut self) {
        for run in self
            .segment
            .factories()
            .values()
            .filter_map(|(_, factory)| factory.priority_run())
        {
            self.priority_runs.spawn(run);
        }
    }

    /// Raises `not-writable` for the devices whose `effect` this node's lease cannot cover. That
    /// depends only on the snapshot.
    fn check_timing(&self) {
        let Segment {
            site,
            name: segment,
            context,
            owner_alarms,
            ..
        } = &*self.segment;
        for (name, device) in site
            .devices
            .iter()
            .filter(|(_, device)| device.segment.as_str() == segment)
        {
            owner_alarms.set(
                OwnerAlarm::NotWritable,
                name,
                write_timing_problem(device, &context.name, context.terms),
            );
        }
    }

    fn report_owner_alarms(&mut self) {
        if !self.alarm_reports.is_empty() {
            return;
        }
        let segment = &self.segment;
        let reports = segment.context.cluster.read(|machine| {
            segment
                .owner_alarms
                .changes(machine, &segment.name, clock::boot())
        });
        if reports.is_empty() {
            return;
        }
        let report = AlarmCommand::ReportOwner {
            node: segment.context.me,
            segment: segment.name.clone(),
            epoch: segment.epoch,
            reports,
        };
        let cluster = segment.context.cluster.clone();
        self.alarm_reports.spawn(async move {
            if let Err(error) = cluster
                .propose(LogCommand::Alarm(report), Instant::now() + REPORT_TIMEOUT)
                .await
            {
                tracing::debug!(%error, "an alarm report failed and will be retried");
            }
            // This node's replica may not have applied the report yet.
            sleep(EVALUATE_INTERVAL).await;
        });
    }
}
