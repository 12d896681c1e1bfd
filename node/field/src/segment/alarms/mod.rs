//! The alarm task of one segment, which runs at the segment's owner. It passes every reading to the
//! detectors, and commits their reports to the Raft log.
//!
//! ```text
//!  buses ──► alarm feed ──► SegmentDetectors ──► one batch at a time ──► log ──► state machine
//!  health, time ─────────────┘  ▲                                                   │
//!                               └── recorded state: at the start, and once a second ┘
//! ```
//!
//! The detectors decide whether a condition holds, and the state machine decides what that means
//! for the alarm. While one batch is in flight, further reports accumulate for the next, so a burst
//! of alarms needs few log entries.

#[cfg(test)]
mod announcement_tests;
mod device_alarms;
mod not_evaluated;
mod past_window;
mod refill;
mod setpoint_lost;
mod view;

use super::Segment;
use crate::telemetry::alarm_feed::TagInput;
use crate::telemetry::monitor::same_poll_window;
use device_alarms::DeviceAlarms;
use labkeeper_detect::{PastWindow, PendingReport, Responding, SegmentDetectors};
use labkeeper_drivers::ValueStatus;
use labkeeper_drivers::health::HealthState;
use labkeeper_machine::alarms::AlarmCommand;
use labkeeper_machine::{LogCommand, Reply};
use labkeeper_model::{AlarmId, LogIndex, Name, TagPath};
use labkeeper_raft::Cluster;
use labkeeper_supervision::{ChildError, Context};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};
use view::{DetectorInputs, now, recorded, to_condition_reports};

/// How often the time-based checks run. Missing readings and expressions are reported within
/// 250 ms. Checking 10,000 alarms takes milliseconds.
const TICK_INTERVAL: Duration = Duration::from_millis(250);
/// How often the reported state is compared with the replicated state. A lost report is therefore
/// repeated within a second, and the acknowledgement of a chattering alarm is noticed as soon.
const RECONCILE_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of readings handled at once. The time-based checks can run between two
/// batches.
const BATCH_MAX: usize = 1_024;
/// The maximum number of reports in one entry. At 100 bytes each that is about 25 kB. 10,000
/// simultaneous alarms need 40 entries.
const REPORTS_MAX: usize = 256;
/// The timeout of one proposal. It covers several elections. Lost reports are sent again with their
/// original timestamps.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay before a failed proposal is retried.
const RETRY_AFTER: Duration = Duration::from_millis(100);
/// The maximum number of items that the text of an alarm names. Three fit a stored text together
/// with their causes.
const NAMED_MAX: usize = 3;
/// The time without progress after which the supervisor considers this task hung. It equals 20
/// ticks.
pub const HANG_AFTER: Duration = Duration::from_secs(5);

/// Detects alarms for as long as this node owns the segment.
///
/// # Errors
/// Never fails. The supervisor handles panics.
pub async fn run(segment: Arc<Segment>, ctx: Context) -> Result<(), ChildError> {
    let Ok(name) = Name::new(&segment.name) else {
        return Ok(());
    };

    let mut readings = segment.alarm_feed.readings().await;
    let mut task = AlarmTask::new(segment, name);
    let mut ticks = interval(TICK_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut edits = task.segment.newest.subscribe();
    edits.mark_changed();
    let mut batch = Vec::new();
    ctx.ready();

    loop {
        ctx.progress();
        task.send_reports();
        tokio::select! {
            biased;
            () = ctx.cancelled() => return Ok(()),
            () = task.segment.handover.cancelled() => return Ok(()),
            Ok(()) = edits.changed() => task.follow_edit(),
            Some(delivered) = task.reports.join_next() => task.handle_result(delivered.ok().flatten()),
            Some(Ok(windows)) = task.refill.join_next() => task.detectors.handle_past(&windows),
            _ = ticks.tick() => {
                // The check must not combine the current qualities with values that queued readings
                // have replaced.
                let now = now();
                for (tag, sample) in (0..readings.len()).map_while(|_| readings.try_recv().ok()) {
                    task.detectors.handle_sample(&tag, &sample, now, &task.inputs);
                }
                task.tick();
            }
            count = readings.recv_many(&mut batch, BATCH_MAX) => {
                if count == 0 {
                    return Ok(());
                }
                let now = now();
                for (tag, sample) in batch.drain(..) {
                    task.detectors.handle_sample(&tag, &sample, now, &task.inputs);
                }
            }
        }
    }
}

/// The result of a proposal: the index of its entry, and the reports in it. `None` if it may not
/// have been committed.
type ProposalResult = Option<(LogIndex, Vec<PendingReport>)>;

struct AlarmTask {
    segment: Arc<Segment>,
    name: Name,
    detectors: SegmentDetectors,
    inputs: DetectorInputs,
    device_alarms: DeviceAlarms,
    /// Keeps the inputs from other segments connected to the feed.
    remote_inputs: Vec<Arc<TagInput>>,
    /// Reads the windows of the earlier owner from the history.
    refill: JoinSet<Vec<(AlarmId, PastWindow)>>,
    /// At most one proposal is in flight.
    reports: JoinSet<ProposalResult>,
    /// The index of the latest entry with reports from this task. Until this node has applied it,
    /// its replica is older than the reports.
    last_report_index: LogIndex,
    reconciled_at: Instant,
    /// When `device_alarms` was last updated.
    checked_at: Instant,
}

impl AlarmTask {
    fn new(segment: Arc<Segment>, name: Name) -> Self {
        let inputs = DetectorInputs {
            tags: segment.inputs(),
            cluster: segment.context.cluster.clone(),
            outputs: Arc::clone(&segment.outputs),
            started_at: now().moment,
        };
        let detectors = build_detectors(&segment, &name);
        let remote_inputs = connect_remote_inputs(&segment, &detectors);

        let mut refill = JoinSet::new();
        refill.spawn(refill::read(Arc::clone(&segment), now()));

        Self {
            segment,
            name,
            detectors,
            inputs,
            remote_inputs,
            refill,
            reports: JoinSet::new(),
            last_report_index: 0,
            device_alarms: DeviceAlarms::new(now().moment),
            checked_at: Instant::now(),
            reconciled_at: Instant::now(),
        }
    }

    /// Passes the current time and the health of each device to the detectors. Also reconciles them
    /// if that is due.
    fn tick(&mut self) {
        let dropped = self.segment.alarm_feed.take_dropped();
        if dropped > 0 {
            self.device_alarms
                .record_overload(&self.segment.name, now().moment);
            tracing::warn!(
                segment = self.segment.name,
                left_out = dropped,
                "readings were dropped because alarm evaluation could not keep up"
            );
        }

        if self.reconciled_at.elapsed() >= RECONCILE_INTERVAL {
            self.reconcile();
        }

        let now = now();
        let has_lease = may_send(&self.segment);
        for (_, bus) in self.segment.buses() {
            // The three lists have the bus's devices in the same order.
            let devices = bus.stats().devices.into_iter();
            let statuses = bus.value_statuses().into_iter().zip(bus.missed_changes());

            for ((device, stats), (values, missed)) in devices.zip(statuses) {
                let responding = responding_from_health(stats.health, has_lease);
                if responding == Responding::Yes {
                    let report = device_alarms::not_subscribed(&device, missed.unwrap_or_default());
                    self.segment.owner_alarms.set_report(&report);

                    if let Some(report) = device_alarms::unmet_requirement(&device, &values) {
                        self.segment.owner_alarms.set_report(&report);
                    }
                }

                let is_quarantined = self
                    .segment
                    .context
                    .cluster
                    .read(|machine| machine.quarantine(device.as_str()).is_some());
                let (responding, error) = match (responding, values) {
                    _ if is_quarantined => (Responding::Unknown, None),
                    (Responding::Yes, ValueStatus::Unknown) => (Responding::Unknown, None),
                    (Responding::Yes, ValueStatus::Unusable(reason)) => {
                        (Responding::No, Some(reason))
                    }
                    (responding, _) => (responding, stats.last_error),
                };
                self.detectors
                    .handle_device(&device, responding, error.as_deref(), now);
            }
        }

        self.detectors.handle_time(now, &self.inputs);
        self.segment.restarts.update(&self.segment);

        if self.checked_at.elapsed() >= RECONCILE_INTERVAL {
            self.checked_at = Instant::now();
            self.device_alarms
                .update(&self.segment, &self.segment.site, &self.detectors, now);
        }
    }

    /// Reconciles the detectors with the replicated state, unless this node has not applied its
    /// latest report yet.
    fn reconcile(&mut self) {
        let cluster = self.segment.context.cluster.clone();
        cluster.read(|machine| {
            if machine.applied() >= self.last_report_index {
                self.reconciled_at = Instant::now();
                self.detectors.reconcile(&|alarm| recorded(machine, alarm));
            }
        });
    }

    /// Changes to the newest snapshot. Only the detectors of changed alarms and restarted devices
    /// start again.
    fn follow_edit(&mut self) {
        let segment = self.segment.current();
        if Arc::ptr_eq(&segment, &self.segment) {
            return;
        }

        // The edit may have given the recorded values another meaning.
        self.refill = JoinSet::new();

        // This evaluates the changes that are waiting for the end of their poll.
        self.detectors.handle_time(now(), &self.inputs);
        let previous =
            std::mem::replace(&mut self.detectors, build_detectors(&segment, &self.name));
        self.detectors
            .inherit(previous, &self.segment.site, &segment.site, |device| {
                segment.continues(&self.segment, device)
            });
        self.remote_inputs = connect_remote_inputs(&segment, &self.detectors);
        self.segment = segment;
    }

    /// Proposes the pending reports, unless a proposal is in flight.
    fn send_reports(&mut self) {
        if !self.reports.is_empty() {
            return;
        }

        let pending = self.detectors.pending(REPORTS_MAX);
        if pending.is_empty() {
            return;
        }

        let Segment {
            context,
            name,
            epoch,
            ..
        } = self.segment.as_ref();
        for PendingReport { alarm, at, report } in &pending {
            tracing::debug!(%alarm, at = at.0, word = ?report, "reporting an alarm condition");
        }

        let level = context.cluster.read(|machine| machine.feature_level());
        let reports = to_condition_reports(&pending, level);
        let report = AlarmCommand::Report {
            node: context.me,
            segment: name.clone(),
            epoch: *epoch,
            reports,
        };

        self.reports.spawn(deliver(
            context.cluster.clone(),
            LogCommand::Alarm(report),
            pending,
        ));
    }

    fn handle_result(&mut self, result: ProposalResult) {
        if let Some((log_index, reports)) = result {
            self.last_report_index = self.last_report_index.max(log_index);
            self.detectors.mark_delivered(&reports);
        }
    }
}

impl Drop for AlarmTask {
    fn drop(&mut self) {
        if std::thread::panicking() {
            device_alarms::announce_crash(&self.segment, &self.segment.site);
        }
    }
}

/// Lists the first items, and counts the others.
fn summary(items: &[String]) -> String {
    let (named, others) = items.split_at(items.len().min(NAMED_MAX));
    if others.is_empty() {
        named.join(", ")
    } else {
        format!("{} and {} more", named.join(", "), others.len())
    }
}

/// Builds the segment's detectors from the current site configuration, starting from the conditions
/// in the replicated state.
fn build_detectors(segment: &Segment, name: &Name) -> SegmentDetectors {
    let mut detectors = segment.context.cluster.read(|machine| {
        SegmentDetectors::new(
            &segment.site,
            name,
            &|alarm| recorded(machine, alarm),
            same_poll_window,
            now(),
        )
    });

    let sources: Vec<TagPath> = detectors.sources().cloned().collect();
    for tag in &sources {
        if let Some(measured) = segment.context.latest.get(tag)
            && let Some(value) = measured.sample.value
        {
            detectors.handle_last_known(tag, &value);
        }
    }

    segment.alarm_feed.set_wanted(&sources.iter().collect());
    detectors
}

/// Adds the readings of the other segments' tags that the detectors need to the feed, until the
/// result is dropped.
fn connect_remote_inputs(segment: &Segment, detectors: &SegmentDetectors) -> Vec<Arc<TagInput>> {
    let connect = |tag: &TagPath| {
        let input = Arc::new(segment.alarm_feed.remote_input(tag));
        segment.context.latest.connect_alarms(tag, &input);
        input
    };

    detectors
        .sources()
        .filter(|tag| tag.segment() != segment.name)
        .map(connect)
        .collect()
}

async fn deliver(
    cluster: Cluster,
    command: LogCommand,
    reports: Vec<PendingReport>,
) -> ProposalResult {
    match cluster
        .propose(command, Instant::now() + PROPOSE_TIMEOUT)
        .await
    {
        Ok(proposed) => {
            match proposed.reply {
                Ok(Reply::Reported { refused: 0 }) => {}
                Ok(reply) => tracing::debug!(?reply, "some alarm reports were rejected"),
                Err(rejection) => tracing::warn!(%rejection, "alarm reports were rejected"),
            }
            Some((proposed.log_index, reports))
        }
        Err(error) => {
            tracing::debug!(%error, "alarm reports could not be committed and will be retried");
            sleep(RETRY_AFTER).await;
            None
        }
    }
}

fn may_send(segment: &Segment) -> bool {
    let lease = &segment.context.lease_handle;
    lease
        .check_write_fence(segment.session, Duration::ZERO, || Ok(()))
        .is_ok()
}

/// Without a lease, the node itself refuses the polls of some drivers. That is no fault of the
/// device.
const fn responding_from_health(health: HealthState, has_lease: bool) -> Responding {
    match health {
        HealthState::Online | HealthState::Degraded => Responding::Yes,
        HealthState::Offline if has_lease => Responding::No,
        HealthState::Offline | HealthState::Connecting => Responding::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn device_is_not_blamed_for_a_lost_lease() {
        let offline = |has_lease| responding_from_health(HealthState::Offline, has_lease);

        assert_eq!(offline(true), Responding::No);
        assert_eq!(offline(false), Responding::Unknown);
    }
}
