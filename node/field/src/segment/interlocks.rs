//! The interlock task of a segment. It reports verdicts, and forces tags to their safe values while an interlock is tripped.
//!
//! ```text
//!   evaluator ──┬──► verdicts that the replicated state lacks ──► one report at a time
//!               └──► tags to force ──► bus, fenced by the segment's write guard ──► read back
//! ```
//!
//! The interlock state machines make all decisions. The task keeps running while there is no leader.

use super::Segment;
use labkeeper_drivers::driver::WriteError;
use labkeeper_drivers::health::HealthState;
use labkeeper_host::clock;
use labkeeper_machine::{AlarmCommand, InterlockCommand, LogCommand};
use labkeeper_model::{Name, Sample, TagPath, Value};
use labkeeper_ownership::safe_write::{OutputState, SafeWriteOutcome, SafeWriteSchedule};
use labkeeper_supervision::{ChildError, Context};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::{Id, JoinError, JoinSet};
use tokio::time::{Instant, sleep};

/// How often interlocks are evaluated. That is five times per default poll interval. Evaluating 100 interlocks with ten inputs each takes 1
/// ms.
const EVALUATE_INTERVAL: Duration = Duration::from_millis(100);
/// The time without progress after which the supervisor considers this task hung. It equals 50 evaluation intervals.
pub const HANG_AFTER: Duration = Duration::from_secs(5);
/// The timeout of one report. It covers several elections. A lost verdict is reported again, because it still differs from the replicated
/// state.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);

/// Enforces the segment's interlocks for as long as this node owns it.
///
/// # Errors
/// Never fails. The supervisor handles panics.
pub async fn run(segment: Arc<Segment>, ctx: Context) -> Result<(), ChildError> {
    let mut task = InterlockTask {
        segment,
        reports: JoinSet::new(),
        alarm_reports: JoinSet::new(),
        writes: JoinSet::new(),
        forced: BTreeMap::new(),
        unreported_writes: vec![],
    };
    ctx.ready();
    loop {
        ctx.progress();
        if task.segment.handover.is_cancelled() {
            return Ok(());
        }
        task.evaluate();
        task.report_owner_alarms();
        tokio::select! {
            biased;
            () = ctx.cancelled() => return Ok(()),
            Some(ended) = task.writes.join_next_with_id() => task.handle_write_result(ended),
            Some(_) = task.reports.join_next() => {}
            Some(_) = task.alarm_reports.join_next() => {}
            () = sleep(EVALUATE_INTERVAL) => {}
        }
    }
}

/// The result of writing a safe value: the interlock, the tag and the outcome.
type SafeWriteResult = (Name, TagPath, Result<(), WriteError>);

/// A tag that an interlock currently forces.
#[derive(Default)]
struct ForcedTag {
    schedule: SafeWriteSchedule,
    /// The write in flight.
    write: Option<Id>,
    /// Whether the last attempt failed. Only the first of consecutive failures is logged, because there can be one each second.
    is_failing: bool,
}

impl ForcedTag {
    fn handle_result(&mut self, tag: &TagPath, result: &Result<(), WriteError>) {
        match (result, self.is_failing) {
            (Err(error), false) => tracing::warn!(%tag, %error, "failed to write the safe value"),
            (Ok(()), true) => tracing::info!(%tag, "the safe value was written after earlier failures"),
            _ => {}
        }
        self.write = None;
        self.is_failing = result.is_err();
        self.schedule.handle_outcome(match result {
            Ok(()) => SafeWriteOutcome::Written,
            Err(WriteError::NotSent(_)) => SafeWriteOutcome::NotSent,
            Err(_) => SafeWriteOutcome::Unconfirmed,
        });
    }
}

struct InterlockTask {
    segment: Arc<Segment>,
    /// At most one report is in flight.
    reports: JoinSet<()>,
    /// At most one report of the owner's alarms is in flight.
    alarm_reports: JoinSet<()>,
    /// The safe-value writes in flight. There is at most one per tag and trip, so that a slow write cannot fill its device's queue.
    writes: JoinSet<SafeWriteResult>,
    forced: BTreeMap<TagPath, ForcedTag>,
    /// The tags whose safe values were written but not reported yet. Each pair of interlock and tag appears at most once.
    unreported_writes: Vec<(Name, TagPath)>,
}

impl InterlockTask {
    fn evaluate(&mut self) {
        let evaluation = self.segment.interlocks.evaluate_all();
        self.forced.retain(|tag, _| evaluation.forced.contains_key(tag));
        // A device's queue is bounded, so repeated writes come after first ones.
        let mut outputs: Vec<_> = evaluation.forced.into_iter().collect();
        outputs.sort_by_key(|(tag, _)| self.forced.get(tag).map_or(0, |forced| forced.schedule.attempts()));
        for (tag, (value, interlock)) in outputs {
            self.force_safe_value(tag, value, interlock);
        }
        if self.reports.is_empty() && !(evaluation.changes.is_empty() && self.unreported_writes.is_empty()) {
            let (node, segment, epoch) = (self.segment.context.me, self.segment.name.clone(), self.segment.epoch);
            let forced = std::mem::take(&mut self.unreported_writes);
            let report = InterlockCommand::Report { node, segment, epoch, states: evaluation.changes, forced };
            let cluster = self.segment.context.cluster.clone();
            self.reports.spawn(async move {
                if let Err(error) = cluster.propose(LogCommand::Interlock(report), Instant::now() + REPORT_TIMEOUT).await {
                    tracing::debug!(%error, "an interlock report failed and will be retried");
                    sleep(EVALUATE_INTERVAL).await;
                }
            });
        }
    }

    fn report_owner_alarms(&mut self) {
        if !self.alarm_reports.is_empty() {
            return;
        }
        let segment = &self.segment;
        let reports = segment.context.cluster.read(|machine| segment.owner_alarms.changes(machine, &segment.name, clock::boot()));
        if reports.is_empty() {
            return;
        }
        let report = AlarmCommand::ReportOwner { node: segment.context.me, segment: segment.name.clone(), epoch: segment.epoch, reports };
        let cluster = segment.context.cluster.clone();
        self.alarm_reports.spawn(async move {
            if let Err(error) = cluster.propose(LogCommand::Alarm(report), Instant::now() + REPORT_TIMEOUT).await {
                tracing::debug!(%error, "an alarm report failed and will be retried");
            }
            // This node's replica may not have applied the report yet.
            sleep(EVALUATE_INTERVAL).await;
        });
    }

    fn force_safe_value(&mut self, tag: TagPath, safe: Value, interlock: Name) {
        // Do not write a tag that is under a write hold after a restore, because the restored interlock may be out of date.
        if self.segment.context.cluster.read(|machine| machine.has_restore_hold(&tag)) {
            return;
        }
        let (Ok(device), Ok(name)) = (Name::new(tag.device()), Name::new(tag.tag())) else { return };
        let (Some(handle), Some((device_spec, spec))) = (self.segment.bus_of(&device), self.segment.site.tag(&tag)) else { return };
        // The bus refuses a write before the first reading (A12), and a refused attempt would delay the next one.
        let is_read = handle.watch_milestones().borrow().get(&device).is_some_and(|reached| reached.first_reading_at.is_some());
        let forced = self.forced.entry(tag.clone()).or_default();
        if !is_read || forced.write.is_some() {
            return;
        }
        let output = spec.access.is_readable().then(|| name.clone());
        let (readback, tolerance) = spec.verification(&name, &safe).map_or((None, 0.0), |verify| (Some(verify.readback), verify.tolerance));
        // These readings were taken since the segment was opened, and no deadband hides a change in them.
        let inputs = self.segment.inputs();
        let sample = |name: &Name| {
            let (input, time) = inputs.timed_input(&TagPath::new(&device_spec.segment, &device, name))?;
            Some(Sample { time, value: input.value, quality: input.quality })
        };
        let is_offline = handle.stats().devices.get(&device).is_some_and(|stats| stats.health == HealthState::Offline);
        let state = OutputState { output: output.as_ref().and_then(sample), readback: readback.as_ref().and_then(sample), is_offline };
        if !forced.schedule.is_due(&safe, tolerance, &state, clock::boot()) {
            return;
        }
        if !forced.is_failing {
            tracing::warn!(%tag, value = %safe, %interlock, "an interlock has tripped: writing the safe value");
        }
        let (handle, guard) = (handle.clone(), self.segment.write_guard(tag.clone(), safe.clone()));
        let tags_to_read: BTreeSet<Name> = output.into_iter().chain(readback).collect();
        let write = self.writes.spawn(async move {
            let result = handle.write(&device, &name, safe, guard).await.map(drop);
            if !matches!(result, Err(WriteError::NotSent(_))) {
                for name in &tags_to_read {
                    // The result can be ignored, because the next evaluation sees the reading.
                    let _ = handle.read(&device, name).await;
                }
            }
            (interlock, tag, result)
        });
        forced.write = Some(write.id());
    }

    fn handle_write_result(&mut self, ended: Result<(Id, SafeWriteResult), JoinError>) {
        let (id, (interlock, tag, result)) = match ended {
            Ok(ended) => ended,
            Err(panic) => {
                if let Some(forced) = self.forced.values_mut().find(|forced| forced.write == Some(panic.id())) {
                    forced.write = None;
                }
                return;
            }
        };
        // A write from an earlier trip says nothing about the current one.
        if let Some(forced) = self.forced.get_mut(&tag).filter(|forced| forced.write == Some(id)) {
            forced.handle_result(&tag, &result);
        }
        let entry = (interlock, tag);
        if result.is_ok() && !self.unreported_writes.contains(&entry) {
            self.unreported_writes.push(entry);
        }
    }
}
