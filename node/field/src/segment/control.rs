//! Controls one segment under one epoch: takes over its devices, and executes its commands.
//!
//! ```text
//!  bus milestones --------> Takeover ---> policy writes, reports
//!                              | enabled devices
//!  outstanding commands -------+--> one job each ---> bus
//! ```
//!
//! The state machines in `labkeeper_ownership` make all decisions. At a planned handover, the task
//! starts no more jobs, and stays until the buses have closed. If the lease is lost, the task is
//! aborted, because it must not wait for anything.

use super::Segment;
use crate::execute::Execution;
use crate::execute::passing::PassableActions;
use crate::execute::runner::Runner;
use crate::output::lease_loss;
use crate::output::policy::Policy;
use crate::start_clock::StartClock;
use futures::StreamExt as _;
use futures::stream::{BoxStream, SelectAll, unfold};
use labkeeper_drivers::bus::BusHandle;
use labkeeper_drivers::capabilities;
use labkeeper_drivers::in_command_span;
use labkeeper_host::clock;
use labkeeper_machine::{LogCommand, ReconcileOutcome, TagCommand, TakeoverReport};
use labkeeper_model::{CommandId, ErrorCode, LogIndex, Name, Quality, TagPath, Value};
use labkeeper_ownership::assignment;
use labkeeper_ownership::earlier_trips::EarlierTrips;
use labkeeper_ownership::output::Override;
use labkeeper_ownership::reconcile::{Decision, reconcile_device};
use labkeeper_ownership::takeover::{Event, Progress, Stage, Takeover};
use labkeeper_supervision::{ChildError, Context};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::task::{Id, JoinSet};
use tokio::time::{Instant, MissedTickBehavior, interval};
use tracing::Instrument as _;

/// How often the takeover's timeout is checked. It is a tenth of the delay that a user would notice
/// in a takeover.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The time without progress after which the supervisor considers this task hung. It is 50 times
/// [`CHECK_INTERVAL`].
pub const HANG_AFTER: Duration = Duration::from_secs(5);

/// Controls a segment for one epoch.
///
/// # Errors
/// Never fails. The supervisor handles panics.
pub async fn run(segment: Arc<Segment>, ctx: Context) -> Result<(), ChildError> {
    let mut control = Control::new(segment);
    let mut applied = control.segment.context.cluster.applied();
    let mut expiry_warnings = control.segment.context.lease_handle.expiry_warnings();
    let mut milestones = milestone_changes(&control.segment);
    let mut edits = control.segment.newest.subscribe();
    edits.mark_changed();
    let mut checks = interval(CHECK_INTERVAL);
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);

    ctx.ready();
    control.update_takeover();

    // The loop runs after each applied entry, and a job that it starts usually runs only once the
    // loop waits again. Work that visits every bus therefore belongs in a branch below, or it would
    // delay each setpoint.
    loop {
        ctx.progress();
        control.handle_takeover_events();
        control.start_jobs();

        tokio::select! {
            biased;
            () = ctx.cancelled() => return Ok(()),
            () = control.segment.handover.cancelled() => break,
            Ok(()) = expiry_warnings.changed() => lease_loss::write_safe_values(&control.segment.current()),
            Ok(()) = edits.changed() => {
                control.follow_edit();
                milestones = milestone_changes(&control.segment);
                control.update_takeover();
            }
            // This branch precedes the frequent events, so that they cannot starve it.
            _ = checks.tick() => {
                control.review_jobs();
                control.update_takeover();
            }
            Some(bus) = milestones.next() => control.update_takeover_of(bus.spec().devices.keys()),
            Some(_) = control.policies.join_next() => {}
            Some(written) = control.writes.join_next() => control.handle_write_result(written.ok()),
            Some(ended) = control.jobs.join_next_with_id() => control.mark_job_finished(ended.map_or_else(|error| error.id(), |(id, ())| id)),
            changed = applied.changed() => if changed.is_err() { return Ok(()) },
        }
    }

    // The segment has a successor, so each job exits before its next step. The lease can still end
    // while the buses close.
    loop {
        ctx.progress();
        tokio::select! {
            () = ctx.cancelled() => return Ok(()),
            Ok(()) = expiry_warnings.changed() => lease_loss::write_safe_values(&control.segment.current()),
            _ = checks.tick() => {}
        }
    }
}

/// Returns a stream that yields a bus whenever its milestones change. Polling it visits only the
/// buses that have changed.
fn milestone_changes(segment: &Segment) -> SelectAll<BoxStream<'static, BusHandle>> {
    let mut changes = SelectAll::new();
    for (_, handle) in segment.buses() {
        let bus_changes = unfold(
            (handle.clone(), handle.watch_milestones()),
            |(bus, mut milestones)| async move {
                milestones.changed().await.ok()?;
                Some((bus.clone(), (bus, milestones)))
            },
        );
        changes.push(bus_changes.boxed());
    }
    changes
}

/// Returns what its bus has achieved with a device, unless the device is stopping.
fn progress_of(segment: &Segment, device: &Name) -> Option<Progress> {
    if segment.is_stopping(device) {
        return None;
    }

    let bus = segment.bus_of(device)?;
    let milestones = bus
        .watch_milestones()
        .borrow()
        .get(device)
        .copied()
        .unwrap_or_default();

    Some(Progress {
        is_connected: milestones.connected_at.is_some(),
        is_claimed: milestones.claimed_at.is_some(),
        // Takeover policies need good readings, so they wait for the `alive` tag.
        is_read: milestones.first_reading_at.is_some() && !bus.is_liveness_unknown(device),
    })
}

fn good_value(segment: &Segment, tag: &TagPath) -> Option<Value> {
    let (input, _) = segment.inputs().timed_input(tag)?;
    input.value.filter(|_| input.quality == Quality::Good)
}

fn log_decisions(decisions: &[(TagPath, Decision)]) {
    if !tracing::enabled!(tracing::Level::DEBUG) {
        return;
    }

    for (tag, decision) in decisions {
        let writes = decision.write.is_some();
        tracing::debug!(%tag, outcome = ?decision.outcome, writes, "reconciled a setpoint with its device");
    }
}

struct Control {
    segment: Arc<Segment>,
    /// The log index that was applied when this task started. Commands up to this index are
    /// inherited, because an earlier owner may have started them (A7).
    inherited_until: LogIndex,
    /// When this task started, or an edit last interrupted a job.
    inherited_at: Instant,
    takeover: Takeover,
    earlier_trips: EarlierTrips,
    /// The running command jobs. There is at most one per tag, because a newer setpoint supersedes
    /// the older one.
    jobs: JoinSet<()>,
    /// The commands for which a job was started, with the task id while it runs. A finished job's
    /// entry is kept until its last report is in the replicated state. Until then, the command
    /// looks as if it had not been executed.
    started: BTreeMap<CommandId, Option<Id>>,
    /// The command of each task in `jobs`. It saves a scan of `started` whenever a job ends.
    command_of_task: BTreeMap<Id, CommandId>,
    /// The running actions that a safe value need not wait for.
    passable: Arc<PassableActions>,
    /// The log index from which commands may still need a job. Each periodic check resets it.
    cursor: LogIndex,
    /// The commands in `started` whose device has restarted. Each gets a new job when its old one
    /// has ended.
    interrupted: BTreeSet<CommandId>,
    /// The first results of the takeover policies: at most one per tag.
    writes: JoinSet<(Name, TagPath, bool)>,
    /// The moves of the takeover policies: at most one per tag.
    policies: JoinSet<()>,
}

impl Control {
    fn new(segment: Arc<Segment>) -> Self {
        let inherited_until = segment
            .context
            .cluster
            .read(labkeeper_machine::Machine::applied);
        let takeover = Takeover::new(
            &segment.site,
            &segment.name,
            |device| capabilities(device).is_controlled,
            clock::now(),
            clock::boot(),
        );
        let earlier_trips = segment
            .context
            .cluster
            .read(|machine| EarlierTrips::new(machine, &segment.name, segment.epoch));

        Self {
            segment,
            inherited_until,
            inherited_at: Instant::now(),
            takeover,
            earlier_trips,
            jobs: JoinSet::new(),
            started: BTreeMap::new(),
            command_of_task: BTreeMap::new(),
            passable: Arc::default(),
            interrupted: BTreeSet::new(),
            cursor: 0,
            writes: JoinSet::new(),
            policies: JoinSet::new(),
        }
    }

    /// Changes to the newest snapshot. Only the devices that have restarted are taken over again.
    fn follow_edit(&mut self) {
        let segment = self.segment.current();
        let old = std::mem::replace(&mut self.segment, Arc::clone(&segment));

        let next = Takeover::new(
            &segment.site,
            &segment.name,
            |device| capabilities(device).is_controlled,
            clock::now(),
            clock::boot(),
        );
        self.takeover
            .reconfigure(next, |device| segment.continues(&old, device));

        let interrupted_before = self.interrupted.len();
        segment.context.cluster.read(|machine| {
            let has_restarted = |tag: &TagPath| {
                Name::new(tag.device()).is_ok_and(|device| !segment.continues(&old, &device))
            };
            self.interrupted.extend(self.started.keys().filter(|id| {
                machine
                    .command(id)
                    .is_some_and(|record| has_restarted(&record.tag))
            }));
        });

        if self.interrupted.len() > interrupted_before {
            self.inherited_at = Instant::now();
        }
    }

    /// Updates the takeover of all devices that have not been read yet.
    fn update_takeover(&mut self) {
        let unread = self
            .takeover
            .stages()
            .filter(|(_, stage)| *stage < Stage::Reconciling);
        let unread: Vec<Name> = unread.map(|(device, _)| device.clone()).collect();
        self.update_takeover_of(unread.iter());
    }

    /// Passes the milestones of some devices (connected, claimed and first read) from their buses
    /// to the takeover. Every device causes a call, so the work of a call must not grow with the
    /// segment.
    fn update_takeover_of<'d>(&mut self, devices: impl Iterator<Item = &'d Name>) {
        let now = clock::now();
        let segment = Arc::clone(&self.segment);
        let progress = |device: &Name| progress_of(&segment, device);

        for device in self.takeover.handle_progress(devices, progress, now) {
            let decisions = self.reconcile(device);
            log_decisions(&decisions);
            for policy in Policy::behind_commands(&segment, device, &decisions) {
                self.policies.spawn(policy.run().in_current_span());
            }
            self.takeover.handle_read(device, decisions, now);
        }

        self.takeover.handle_timeout(clock::boot());
    }

    /// Decides about the setpoints of a device that has just been read. Inherited work must not
    /// undo an earlier owner's safe values.
    fn reconcile(&mut self, device: &Name) -> Vec<(TagPath, Decision)> {
        let segment = &self.segment;
        let now = clock::boot();
        let readings = segment.readings(device);
        let mut decisions = segment
            .context
            .cluster
            .read(|machine| reconcile_device(machine, device, &readings));

        let good_values = |tag: &TagPath| good_value(segment, tag);
        for output in self
            .earlier_trips
            .handle_read(&segment.site, device, &good_values)
        {
            let is_decided = decisions.iter().any(|(tag, _)| *tag == output.tag);
            segment
                .context
                .cluster
                .read(|machine| output.keep_safe(machine, &mut decisions));

            // The setpoint has no open command, or its policy ends that command.
            if is_decided {
                continue;
            }

            let is_left_to_outage_check = segment
                .context
                .cluster
                .read(|machine| output.is_left_to_outage_check(machine));
            if is_left_to_outage_check {
                continue;
            }

            tracing::debug!(tag = %output.tag, "inherited commands may not undo an earlier owner's safe value");
            let applied = self.inherited_until;
            let code = ErrorCode::WriteFailed;
            let reason = "the tag went to its safe value before the takeover, after the command was accepted".to_owned();
            segment.outputs.insert_override(
                output.tag,
                Override {
                    safe: Some(output.safe),
                    applied,
                    blocks_until: now,
                    code,
                    reason,
                },
            );
        }

        // A correction of the time can precede the takeover, which then looks short. A clock that
        // was set late is therefore not enough.
        if StartClock::of(&segment.context.cluster) != StartClock::Trusted {
            for (tag, decision) in &mut decisions {
                if let ReconcileOutcome::Reasserted { actual } = decision.outcome.clone()
                    && segment
                        .context
                        .cluster
                        .read(|machine| machine.has_reassert_limit(tag))
                {
                    tracing::debug!(%tag, "holding a setpoint, because the clock cannot show the length of the outage");
                    *decision = Decision {
                        outcome: ReconcileOutcome::Held { actual },
                        write: None,
                    };
                }
            }
        }

        decisions
    }

    /// Executes the takeover's pending events.
    fn handle_takeover_events(&mut self) {
        let segment = Arc::clone(&self.segment);
        while let Some(event) = self.takeover.poll_event() {
            match event {
                Event::Write { device, tag, value } => self.apply_policy(device, tag, value),
                Event::Enabled { device } => {
                    tracing::info!(segment = segment.name, %device, epoch = segment.epoch.0, "control enabled")
                }
                Event::Reconciled(outcomes) => {
                    let node = segment.context.me;
                    let epoch = segment.epoch;
                    segment.report(LogCommand::ReportReconciled {
                        node,
                        segment: segment.name.clone(),
                        epoch,
                        outcomes,
                    });
                }
                Event::Completed(report) => {
                    let TakeoverReport {
                        connected,
                        read,
                        enabled,
                        devices_reached,
                        devices,
                    } = report;
                    tracing::info!(devices_reached, devices, "takeover completed");

                    let node = segment.context.me;
                    let segment_name = segment.name.clone();
                    let epoch = segment.epoch;
                    let takeover_report = LogCommand::ReportTakeover {
                        node,
                        segment: segment_name,
                        epoch,
                        connected,
                        read,
                        enabled,
                        devices_reached,
                        devices,
                    };
                    segment.report(takeover_report);
                }
            }
        }
    }

    /// Starts the move that a takeover policy requires.
    fn apply_policy(&mut self, device: Name, tag: TagPath, value: Value) {
        let (sender, first_result) = oneshot::channel();
        if let Some(policy) = Policy::new(&self.segment, &tag, value, Some(sender)) {
            self.policies.spawn(policy.run().in_current_span());
        }

        self.writes
            .spawn(async move { (device, tag, first_result.await.unwrap_or(false)) });
    }

    fn handle_write_result(&mut self, result: Option<(Name, TagPath, bool)>) {
        if let Some((device, tag, is_written)) = result {
            self.takeover
                .handle_written(&device, &tag, is_written, clock::now());
        }
    }

    /// Removes the entries of finished jobs whose outcome is in the replicated state, and has all
    /// open commands examined again.
    fn review_jobs(&mut self) {
        let segment = &self.segment;
        let outstanding: BTreeSet<CommandId> = segment.context.cluster.read(|machine| {
            machine
                .outstanding(&segment.name)
                .map(|record| record.id)
                .collect()
        });

        self.started
            .retain(|id, running| running.is_some() || outstanding.contains(id));
        self.interrupted.retain(|id| self.started.contains_key(id));
        self.cursor = 0;
    }

    /// Starts a job for each executable command that has none.
    fn start_jobs(&mut self) {
        let segment = Arc::clone(&self.segment);
        let executable: Vec<_> = segment.context.cluster.read(|machine| {
            // A command that was accepted under a newer configuration must not be sent with this
            // one.
            if !Arc::ptr_eq(machine.site(), &segment.site) {
                return vec![];
            }

            let has_job = |id: &CommandId| {
                self.started
                    .get(id)
                    .is_some_and(|running| running.is_some() || !self.interrupted.contains(id))
            };
            let now = clock::now();
            let inherited_for = self.inherited_at.elapsed();
            let is_overdue = |record: &TagCommand| {
                let is_inherited = self.interrupted.contains(&record.id)
                    || record.log_index <= self.inherited_until;
                assignment::is_overdue(machine, record, now, is_inherited.then_some(inherited_for))
            };

            let commands = assignment::commands_from(
                machine,
                &segment.name,
                &self.takeover,
                &mut self.cursor,
                has_job,
                is_overdue,
                |device| self.passable.has_device(device),
            );
            commands
                .into_iter()
                .map(|(record, _)| (is_overdue(&record), record))
                .collect()
        });

        for (is_overdue, record) in executable {
            let passable = Arc::clone(&self.passable);
            let Some(runner) = Runner::new(
                Arc::clone(&segment),
                Arc::clone(&record),
                passable,
                is_overdue,
            ) else {
                continue;
            };

            let is_inherited =
                self.interrupted.remove(&record.id) || record.log_index <= self.inherited_until;
            let Some(execution) = Execution::for_command(&runner, is_inherited) else {
                continue;
            };

            let job = Box::pin(async move {
                runner.log_start(is_inherited);
                if is_overdue {
                    tracing::debug!(tag = %runner.record.tag, "a command skips its turn, because its deadline has passed");
                }
                execution.run(&runner).await;
            });
            let running = self.jobs.spawn(in_command_span(record.id, job));
            self.started.insert(record.id, Some(running.id()));
            self.command_of_task.insert(running.id(), record.id);
        }
    }

    fn mark_job_finished(&mut self, ended: Id) {
        let Some(command) = self.command_of_task.remove(&ended) else {
            return;
        };

        self.passable.remove(&command);
        if let Some(running) = self.started.get_mut(&command)
            && *running == Some(ended)
        {
            *running = None;
        }
    }
}
