//! The interlock task of a segment. It reports verdicts, and forces tags to their safe values while
//! an interlock is tripped.
//!
//! ```text
//!   evaluator ──┬──► verdicts that the replicated state lacks ──► one report at a time
//!               └──► tags to force ──► their controllers ──► the owner's alarms ──► one report at a time
//! ```
//!
//! The interlock state machines make all decisions. The task keeps running while there is no
//! leader.

use super::Segment;
use crate::output::alarm::{add_abandoned_outputs, update_alarms};
use crate::output::trips::{TripReport, Trips};
use labkeeper_host::clock;
use labkeeper_host::task::spawn;
use labkeeper_machine::interlocks::SwitchOff;
use labkeeper_machine::{
    AlarmCommand, FeatureLevel, InterlockCommand, LogCommand, Machine, write_timing_problem,
};
use labkeeper_model::{Name, SystemAlarm, TagPath};
use labkeeper_ownership::safe_check::Safety;
use labkeeper_supervision::{ChildError, Context};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};
use tracing::Instrument as _;

/// How often interlocks are evaluated without a violating reading, which finds inputs that have
/// become too old. That is five times per default poll interval. Evaluating 100 interlocks with ten
/// inputs each takes 1 ms.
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
    let mut task = InterlockTask {
        segment,
        reports: JoinSet::new(),
        last_switch_offs: vec![],
        alarm_reports: JoinSet::new(),
        trips: Trips::default(),
        priority_runs: JoinSet::new(),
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
        let is_verdict_waiting = task.evaluate();
        task.serve_stopped_buses();
        task.report_owner_alarms();

        tokio::select! {
            biased;
            () = ctx.cancelled() => return Ok(()),
            () = task.segment.interlocks.violated() => {}
            Some(_) = task.priority_runs.join_next() => {}
            Some(lost) = task.reports.join_next(), if is_verdict_waiting => task.trips.restore_report(lost.unwrap_or_default()),
            Some(_) = task.alarm_reports.join_next() => {}
            () = sleep(EVALUATE_INTERVAL) => {}
            () = task.trips.run() => {}
        }
    }
}

struct InterlockTask {
    segment: Arc<Segment>,
    /// At most one report is in flight. A lost report returns what it says about outputs.
    reports: JoinSet<TripReport>,
    /// The switch-offs of the latest report.
    last_switch_offs: Vec<SwitchOff>,
    /// At most one report of the owner's alarms is in flight.
    alarm_reports: JoinSet<()>,
    trips: Trips,
    /// The runs that serve the priority lanes of restarting and quarantined buses. There is at most
    /// one for each bus.
    priority_runs: JoinSet<()>,
    /// The forced outputs for which the `not-safe` alarms of this snapshot are set. Setting them
    /// visits every device.
    outputs: Option<Vec<(TagPath, Safety)>>,
}

/// A trip without a quorum ends with the lease, before any report can be committed. The node
/// therefore keeps sending the unreported switch-offs after this task has ended.
impl Drop for InterlockTask {
    fn drop(&mut self) {
        // The report in flight is sent again as it was, so that it is recognized if it has arrived.
        let mut reports = vec![self.trips.take_all_switch_offs()];
        if !self.reports.is_empty() {
            reports.push(std::mem::take(&mut self.last_switch_offs));
        }
        reports.retain(|switch_offs| !switch_offs.is_empty());

        let cluster = &self.segment.context.cluster;
        let can_report = tokio::runtime::Handle::try_current().is_ok();
        if reports.is_empty() || !can_report {
            return;
        }
        if cluster.read(Machine::feature_level) < FeatureLevel::Six {
            return;
        }

        for switched_off in reports {
            let report = LogCommand::Interlock(InterlockCommand::Report {
                node: self.segment.context.me,
                segment: self.segment.name.clone(),
                epoch: self.segment.epoch,
                states: vec![],
                forced: vec![],
                finished: vec![],
                found_on: vec![],
                switched_off,
            });

            let cluster = cluster.clone();
            spawn(async move {
                if let Err(error) = cluster.propose_with_retry(report, None, |_| true).await {
                    tracing::warn!(%error, "the switch-offs of a trip could not be reported");
                }
            });
        }
    }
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
            self.trips.retain(continues);

            self.segment = segment;
            self.outputs = None;
            self.check_timing();
        }
    }

    /// Returns whether a verdict waits for the report in flight. Forced tags wait for the next
    /// evaluation instead, so that a large trip does not take one log entry for each.
    fn evaluate(&mut self) -> bool {
        if let Some(lost) = self.reports.try_join_next() {
            self.trips.restore_report(lost.unwrap_or_default());
        }

        let evaluation = self.segment.interlocks.evaluate_all();
        let finished = self.trips.update(&self.segment, evaluation.tripped);

        let mut outputs = self.segment.outputs.safety(clock::boot());
        add_abandoned_outputs(&self.segment, self.outputs.as_deref(), &mut outputs);
        let undecided = evaluation.undecided.into_iter();
        outputs.extend(undecided.map(|tag| (tag, Safety::Pending)));
        if self.outputs.as_ref() != Some(&outputs) {
            update_alarms(&self.segment, &outputs);
            self.outputs = Some(outputs);
        }

        let is_verdict_waiting = !self.reports.is_empty() && !evaluation.changes.is_empty();
        if !self.reports.is_empty() {
            return is_verdict_waiting;
        }

        let outputs = self.trips.take_report(finished);
        if !(evaluation.changes.is_empty() && outputs.is_empty()) {
            let node = self.segment.context.me;
            let segment = self.segment.name.clone();
            let epoch = self.segment.epoch;

            let level = self
                .segment
                .context
                .cluster
                .read(|machine| machine.feature_level());
            let found_on = if level == FeatureLevel::Five {
                self.trips.found_on(&outputs.forced)
            } else {
                vec![]
            };
            let switched_off = if level >= FeatureLevel::Six {
                outputs.switched_off.clone()
            } else {
                vec![]
            };

            self.last_switch_offs.clone_from(&switched_off);

            let report = InterlockCommand::Report {
                node,
                segment,
                epoch,
                states: evaluation.changes,
                forced: outputs.forced.clone(),
                finished: outputs.finished.clone(),
                found_on,
                switched_off,
            };

            let cluster = self.segment.context.cluster.clone();
            self.reports.spawn(async move {
                let deadline = Instant::now() + REPORT_TIMEOUT;
                match cluster
                    .propose(LogCommand::Interlock(report), deadline)
                    .await
                {
                    Ok(outcome) => {
                        // Until this node's replica has the report, it would be sent again.
                        let mut applied = cluster.applied();
                        let has_report = applied.wait_for(|index| *index >= outcome.log_index);
                        let _ = timeout_at(deadline, has_report).await;
                        TripReport::default()
                    }
                    Err(error) => {
                        tracing::debug!(%error, "an interlock report failed and will be retried");
                        sleep(EVALUATE_INTERVAL).await;
                        outputs
                    }
                }
            });
        }

        is_verdict_waiting
    }

    fn serve_stopped_buses(&mut self) {
        for run in self
            .segment
            .factories()
            .values()
            .filter_map(|(_, factory)| factory.priority_run())
        {
            self.priority_runs.spawn(run.in_current_span());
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
                SystemAlarm::NotWritable,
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
