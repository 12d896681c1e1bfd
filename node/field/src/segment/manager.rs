//! The segment manager. It takes over the segments that the replicated state grants to this node's
//! session, and releases the others.
//!
//! ```text
//!   session held, granted ----------> take over: start the segment's subtree
//!   successor named ----------------> finish the commands in flight, close the buses in order, commit the release
//!   configuration changed ----------> replace the buses of the changed devices
//!   not granted, or no session -----> stop the subtree immediately, which resets the connections
//!   no session for some seconds ----> poll read-only until there is a session again
//! ```
//!
//! One task owns the set of controlled segments. It wakes when the replicated state or the session
//! changes, and at least once a second, so a missed notification only adds latency. [`assignment`]
//! decides what to do. Each segment's subtree handles everything within that segment.

use super::bus_registry::BusKey;
use super::context::OwnerContext;
use super::quarantine;
use super::read_only::ReadOnlySegment;
use super::running::{Phase, RunningSegment, STOP_TIME_MAX};
use super::setpoint_history;
use super::subtree::{read_only_subtree, subtree};
use super::{Buses, Segment};
use labkeeper_host::clock;
use labkeeper_host::task::spawn;
use labkeeper_machine::LogCommand;
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{BadReason, Epoch, SessionId};
use labkeeper_ownership::assignment::{self, AssignmentMode, Step};
use labkeeper_ownership::read_only::ReadOnlyPolling;
use labkeeper_raft::Cluster;
use labkeeper_supervision::{ChildError, Children, CommandError, Context, State, System};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

/// The id of the supervisor that contains the segments' subtrees.
pub const SEGMENTS: &str = "segments";
/// How often the assignments are checked when no change is signalled.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long the manager may take to stop: the time for the devices, and a second for the subtrees.
pub const SHUTDOWN_TIMEOUT: Duration = STOP_TIME_MAX.saturating_add(Duration::from_secs(1));
/// The delay before a release is proposed again if the replicated state does not show it. A commit
/// takes milliseconds, and an election a third of a second.
const RELEASE_RETRY_DELAY: Duration = Duration::from_millis(250);
/// How long one proposal may take.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs until it is cancelled, and then stops all segments.
///
/// # Errors
/// Fails if a segment's subtree blocks its thread and cannot be stopped.
pub async fn run(context: OwnerContext, ctx: Context) -> Result<(), ChildError> {
    let parent = ctx.path();
    let segments_path = format!(
        "{}/{SEGMENTS}",
        parent.rsplit_once('/').map_or("", |(parent, _)| parent)
    );

    let system = ctx.system().clone();
    let mut manager = SegmentManager {
        read_only_policy: ReadOnlyPolling::new(context.terms, clock::boot()),
        context,
        children: system.children(&segments_path),
        system,
        controlled: BTreeMap::new(),
        read_only: BTreeMap::new(),
        release_due_at: BTreeMap::new(),
        confirmation_started_at: None,
        retries: quarantine::Retries::default(),
        must_check_buses: true,
    };
    manager.stop_orphaned_segments().await?;

    let mut state_watch = manager.context.cluster.state_watch();
    let mut session = manager.context.lease_handle.session();
    let mut tree = ctx.system().changes();
    let mut next_bus_check = Instant::now();
    ctx.ready();

    loop {
        ctx.progress();
        let held = *session.borrow_and_update();
        manager
            .read_only_policy
            .handle_session(held.is_some(), clock::boot());

        // Read-only polling of a device must stop before the device is taken over.
        let wanted = manager.wanted_read_only();
        manager.stop_read_only(&wanted).await?;
        manager.reconcile(held).await?;
        manager.start_read_only(wanted).await;

        if manager.must_check_buses {
            manager.must_check_buses = false;
            manager.retry_quarantined().await;
            manager.report_quarantines();
            next_bus_check = Instant::now() + CHECK_INTERVAL;
        }

        let next_check = manager
            .release_due_at
            .values()
            .copied()
            .fold(next_bus_check, Instant::min);
        tokio::select! {
            biased;
            () = ctx.cancelled() => break,
            changed = session.changed() => if changed.is_err() { break },
            ended = manager.progress() => ended?,
            changed = tree.changed() => if changed.is_err() { break },
            () = sleep_until(next_check) => {}
            changed = state_watch.changed() => if changed.is_err() { break } else { continue },
        }
        manager.must_check_buses = true;
    }

    manager.stop_read_only(&BTreeMap::new()).await?;
    manager.stop_in_order().await?;
    manager.reconcile(None).await?;
    Ok(())
}

struct SegmentManager {
    context: OwnerContext,
    system: System,
    children: Children,
    controlled: BTreeMap<String, RunningSegment>,
    /// The segments that are polled read-only. `read_only_policy` decides when that starts.
    read_only: BTreeMap<String, ReadOnlySegment>,
    read_only_policy: ReadOnlyPolling,
    /// When the release of each segment and epoch is proposed next.
    release_due_at: BTreeMap<(String, Epoch), Instant>,
    /// When this node last started to confirm its site configuration version.
    confirmation_started_at: Option<Instant>,
    /// The quarantined buses that are being retried.
    retries: quarantine::Retries,
    /// Whether the buses must be compared with the supervision tree. That copies the tree, so an
    /// ordinary log entry does not cause it.
    must_check_buses: bool,
}

impl SegmentManager {
    /// Stops the segments that a failed previous incarnation of this task left running. No other
    /// task would stop them.
    async fn stop_orphaned_segments(&self) -> Result<(), CommandError> {
        let prefix = format!("{}/", self.children.path());
        let orphaned: Vec<String> = self
            .system
            .tree()
            .into_iter()
            .filter_map(|child| Some(child.path.strip_prefix(&prefix)?.to_owned()))
            .collect();

        for segment in orphaned.iter().filter(|path| !path.contains('/')) {
            self.stop_subtree(segment).await?;
        }

        self.context.bus_registry.lock().clear();
        self.context.lease_handle.set_controlling(None);
        Ok(())
    }

    /// Takes over and releases segments until the controlled set matches the replicated state.
    async fn reconcile(&mut self, session: Option<SessionId>) -> Result<(), CommandError> {
        let me = self.context.me;
        let (assignments, site, version) = self.context.cluster.read(|machine| {
            (
                assignment::assignments(machine, me, session),
                machine.site().clone(),
                machine.site_version(),
            )
        });

        // A segment is stopped and taken over again if it belongs to another session, or if it has
        // stopped and its successor is withdrawn.
        let is_current = |name: &String, running: &RunningSegment| {
            let is_handed_over = assignments
                .get(name)
                .is_some_and(|assigned| assigned.mode == AssignmentMode::HandOver);
            Some(running.segment.session) == session
                && (running.phase() == Phase::Running || is_handed_over)
        };

        let mut epochs = BTreeMap::new();
        for (name, running) in &self.controlled {
            let epoch = if is_current(name, running) {
                running.segment.epoch
            } else {
                // No grant has epoch 0, so the steps disconnect this segment.
                Epoch(0)
            };
            epochs.insert(name.clone(), epoch);
        }

        let was_released = |segment: &str, epoch: Epoch| {
            self.release_due_at
                .contains_key(&(segment.to_owned(), epoch))
        };
        let steps = assignment::steps(&assignments, &epochs, was_released);
        self.must_check_buses |= !steps.is_empty();

        for step in steps {
            match step {
                Step::Disconnect { segment, .. } => {
                    // While the same session keeps the segment, no other node is waiting for it.
                    let running = self.controlled.get(&segment);
                    let is_planned = assignments.contains_key(&segment)
                        && running.map(|running| running.segment.session) == session;
                    if !is_planned {
                        tracing::debug!(
                            segment,
                            session = session.map(|session| session.0),
                            is_granted = assignments.contains_key(&segment),
                            "disconnecting a segment at once, because its grant or its session has ended"
                        );
                        self.disconnect(&segment).await?;
                        continue;
                    }

                    let has_stopped = self.stop(&segment).is_some();
                    if has_stopped {
                        self.disconnect(&segment).await?;
                        // The next recording starts at once, and would hide the samples of this one
                        // that share its first millisecond.
                        sleep(Duration::from_millis(1)).await;
                    }
                }
                Step::Release { segment, epoch } => self.release(session, segment, epoch).await?,
                Step::TakeOver { segment, epoch } => {
                    let Some(session) = session else { continue };
                    if self.controlled.contains_key(&segment) {
                        continue;
                    }

                    self.take_over(Segment::open(
                        self.context.clone(),
                        segment,
                        session,
                        epoch,
                        site.clone(),
                    ))
                    .await;
                }
            }
        }

        self.release_due_at.retain(|(segment, epoch), _| {
            assignments
                .get(segment)
                .is_some_and(|assigned| assigned.epoch == *epoch)
        });

        if self.update_buses(&site).await {
            self.confirm_site(session, version);
        }
        Ok(())
    }

    /// Applies the configuration to the controlled segments, and starts their buses. Returns
    /// whether all outdated buses have ended.
    async fn update_buses(&mut self, site: &Arc<SiteSpec>) -> bool {
        for (name, running) in &mut self.controlled {
            let has_new_snapshot = running.apply_config(site);
            if has_new_snapshot {
                register_buses(&self.context, name, running.segment.factories());
                self.must_check_buses = true;
            }
            setpoint_history::record(&running.segment);
        }

        let closing: Vec<_> = self
            .controlled
            .values()
            .flat_map(RunningSegment::closing_buses)
            .cloned()
            .collect();

        if self.must_check_buses {
            let tree = self
                .system
                .tree()
                .into_iter()
                .map(|child| child.path)
                .collect();
            for running in self.controlled.values_mut() {
                running.start_buses(&tree, &closing).await;
            }
        }

        closing.is_empty()
    }

    fn segments(&self) -> impl Iterator<Item = &Arc<Segment>> {
        self.controlled.values().map(|running| &running.segment)
    }

    /// Waits until a closing bus or a stopping segment has ended. Cancel safe.
    async fn progress(&mut self) -> Result<(), ChildError> {
        poll_fn(|cx| {
            self.controlled
                .values_mut()
                .map(|running| running.poll_progress(cx))
                .find(Poll::is_ready)
                .unwrap_or(Poll::Pending)
        })
        .await
    }

    /// Continues the planned stop of a segment. Once it has stopped, returns whether all of its
    /// writes have taken effect.
    fn stop(&mut self, segment: &str) -> Option<bool> {
        let Some(running) = self.controlled.get_mut(segment) else {
            return Some(false);
        };

        running.stop();
        if let Phase::Stopped { is_settled } = running.phase() {
            Some(is_settled)
        } else {
            None
        }
    }

    /// Stops all segments in order, for as long as the lease lasts.
    async fn stop_in_order(&mut self) -> Result<(), ChildError> {
        self.controlled.values_mut().for_each(RunningSegment::stop);

        let mut session = self.context.lease_handle.session();
        while self
            .controlled
            .values()
            .any(|running| running.phase() == Phase::Stopping)
        {
            let remaining = self.context.lease_handle.remaining().unwrap_or_default();
            if remaining.is_zero() {
                break;
            }

            tokio::select! {
                _ = session.changed() => break,
                ended = self.progress() => ended?,
                () = sleep(remaining) => {}
            }
        }
        Ok(())
    }

    async fn take_over(&mut self, segment: Arc<Segment>) {
        let name = segment.name.clone();
        let epoch = segment.epoch;

        // Publish this before the first connection is made, because opening a new session waits
        // until no segment is controlled.
        self.context
            .lease_handle
            .set_controlling(Some(segment.session));

        // Log before the segment's tasks start, so that this line precedes their first connection
        // and their own log lines.
        tracing::info!(segment = name, epoch = epoch.0, "taking a segment over");
        if let Err(error) = self.children.start_child(subtree(&segment)).await {
            tracing::error!(segment = name, epoch = epoch.0, %error, "failed to start a segment's tasks");
            self.publish_controlling_session();
            return;
        }

        register_buses(&self.context, &name, segment.factories());
        let children = self
            .system
            .children(&format!("{}/{name}", self.children.path()));
        self.controlled
            .insert(name, RunningSegment::new(segment, children));
    }

    /// Returns the segments that should be polled read-only.
    fn wanted_read_only(&self) -> BTreeMap<String, (Epoch, Arc<SiteSpec>)> {
        // A removed node never gets a session again, and its last state may still name it the owner.
        if self.context.cluster.is_removed() {
            return BTreeMap::new();
        }

        self.context.cluster.read(|machine| {
            let segments = self
                .read_only_policy
                .segments(machine, self.context.me, clock::boot());
            segments
                .into_iter()
                .map(|(segment, epoch)| (segment, (epoch, machine.site().clone())))
                .collect()
        })
    }

    /// Stops read-only polling of the segments that are not in `wanted`, or whose epoch or site
    /// configuration differs.
    async fn stop_read_only(
        &mut self,
        wanted: &BTreeMap<String, (Epoch, Arc<SiteSpec>)>,
    ) -> Result<(), CommandError> {
        let is_current = |name: &str, polled: &ReadOnlySegment| {
            wanted.get(name).is_some_and(|(epoch, site)| {
                *epoch == polled.epoch && Arc::ptr_eq(site, &polled.site)
            })
        };

        let obsolete: Vec<String> = self
            .read_only
            .iter()
            .filter(|(name, polled)| !is_current(name, polled))
            .map(|(name, _)| name.clone())
            .collect();

        for name in obsolete {
            self.read_only.remove(&name);
            self.stop_subtree(&name).await?;
            tracing::info!(segment = name, "stopped read-only polling of a segment");
        }
        Ok(())
    }

    async fn start_read_only(&mut self, wanted: BTreeMap<String, (Epoch, Arc<SiteSpec>)>) {
        for (name, (epoch, site)) in wanted {
            if self.read_only.contains_key(&name) {
                continue;
            }

            let polled = ReadOnlySegment::open(&self.context, &name, epoch, site);
            if let Err(error) = self
                .children
                .start_child(read_only_subtree(&name, &polled))
                .await
            {
                tracing::error!(segment = name, %error, "failed to start read-only polling of a segment");
                continue;
            }

            tracing::warn!(
                segment = name,
                epoch = epoch.0,
                "the site has no quorum: polling a segment read-only"
            );
            register_buses(&self.context, &name, &polled.buses);
            self.read_only.insert(name, polled);
        }
    }

    /// Stops controlling a segment immediately. Its remaining connections are reset.
    async fn disconnect(&mut self, name: &str) -> Result<(), CommandError> {
        if let Some(running) = self.controlled.remove(name) {
            self.stop_subtree(name).await?;
            let recording = Arc::clone(&running.segment.recording);
            running.abort().await;
            recording.stop(clock::boot());
            tracing::info!(segment = name, "stopped controlling a segment");
        }

        self.publish_controlling_session();
        Ok(())
    }

    /// Stops a segment's subtree.
    ///
    /// If the subtree blocks its thread, its connections stay open. The segment must then not be
    /// released, and no session may be opened. The error makes the segment manager fail repeatedly,
    /// until the process exits and the thread ends with it.
    async fn stop_subtree(&self, name: &str) -> Result<(), CommandError> {
        match self.children.stop_child(name).await {
            Err(stuck @ CommandError::Stuck(_)) => return Err(stuck),
            Err(gone) => {
                tracing::debug!(segment = name, %gone, "a segment's subtree had already stopped")
            }
            Ok(()) => {}
        }

        self.context
            .bus_registry
            .lock()
            .retain(|key, _| key.segment != name);
        Ok(())
    }

    /// Hands a segment over: stops it in order, and then proposes the release.
    async fn release(
        &mut self,
        session: Option<SessionId>,
        segment: String,
        epoch: Epoch,
    ) -> Result<(), CommandError> {
        let Some(session) = session else {
            return Ok(());
        };
        let Some(is_settled) = self.stop(&segment) else {
            return Ok(());
        };
        self.disconnect(&segment).await?;

        // A frame that was sent just before its connection was closed can still take effect. Wait
        // that long, because the successor starts as soon as the release is committed.
        let delay = if is_settled {
            Duration::ZERO
        } else {
            self.context.max_write_effect()
        };

        let due_at = self
            .release_due_at
            .entry((segment.clone(), epoch))
            .or_insert_with(|| {
                tracing::debug!(
                    segment,
                    epoch = epoch.0,
                    is_settled,
                    ?delay,
                    "releasing a segment to its successor"
                );
                Instant::now() + delay
            });
        if *due_at <= Instant::now() {
            *due_at = Instant::now() + RELEASE_RETRY_DELAY;
            self.propose(LogCommand::ReleaseSegment {
                node: self.context.me,
                session,
                segment,
                epoch,
            });
        }
        Ok(())
    }

    /// Confirms that this node has stopped controlling the devices that were moved out of its
    /// segments up to configuration `version` (A15). Does nothing unless the replicated state is
    /// waiting for that confirmation.
    fn confirm_site(&mut self, session: Option<SessionId>, version: u64) {
        let Some(session) = session else { return };
        let is_wanted = self
            .context
            .cluster
            .read(|machine| machine.site_version_to_confirm(session))
            .is_some_and(|wanted| wanted <= version);
        let has_just_started = self
            .confirmation_started_at
            .is_some_and(|at| at.elapsed() < RELEASE_RETRY_DELAY);
        if !is_wanted || has_just_started {
            return;
        }

        self.confirmation_started_at = Some(Instant::now());
        let cluster = self.context.cluster.clone();
        let me = self.context.me;
        let max_write_effect = self.context.max_write_effect();
        // A connection that stays open for other devices may retransmit a frame for twice the write
        // timeout.
        let max_write_effect = max_write_effect.max(self.context.write_timeout * 2);

        spawn(async move {
            // A frame that was sent just before its connection was reset can still take effect.
            // Wait that long, because the next owner starts as soon as this entry is committed.
            sleep(max_write_effect).await;
            propose(
                &cluster,
                LogCommand::ConfirmSite {
                    node: me,
                    session,
                    version,
                },
            )
            .await;
        });
    }

    fn publish_controlling_session(&self) {
        self.context
            .lease_handle
            .set_controlling(self.segments().map(|segment| segment.session).max());
    }

    /// Restarts the buses that have been in quarantine for long enough, because the cause of their
    /// failures may be gone.
    async fn retry_quarantined(&mut self) {
        let due = {
            let tree = self.system.tree();
            let now = Instant::now().into_std();
            let buses: Vec<_> = self
                .segments()
                .flat_map(|segment| {
                    quarantine::bus_states(&self.system, segment, self.children.path(), &tree, now)
                })
                .collect();
            self.retries.update(buses.into_iter())
        };

        for path in due {
            tracing::info!(path, "retrying a quarantined bus");
            if let Err(error) = self.system.release(&path).await {
                tracing::warn!(path, %error, "a quarantined bus could not be retried");
            }
        }
    }

    /// Reports the devices that entered or left quarantine. A device is quarantined after repeated
    /// failures of its bus. Also records in the history that quarantined devices are not being
    /// read, and passes failed segments to the health check.
    fn report_quarantines(&self) {
        let tree = self.system.tree();
        let mut states = vec![];
        for segment in self.segments() {
            let device_states =
                quarantine::states(segment, self.children.path(), &tree, &self.retries);
            for state in &device_states {
                if let Some(device) = state.quarantined_device() {
                    segment.recording.mark_not_polled(
                        device,
                        BadReason::Quarantined,
                        clock::boot(),
                    );
                }
            }
            states.extend(device_states);
        }

        let has_failed = |segment: &&String| {
            let path = format!("{}/{segment}", self.children.path());
            tree.iter()
                .any(|child| child.path == path && matches!(child.state, State::Quarantined { .. }))
        };
        self.context
            .health
            .set_failed_segments(self.controlled.keys().filter(has_failed).cloned().collect());

        let changes = self
            .context
            .cluster
            .read(|machine| quarantine::changes(machine, self.context.me, states.into_iter()));
        for command in changes {
            self.propose(command);
        }
    }

    /// Proposes in the background. A lost proposal is still due at the next check, and is repeated
    /// then.
    fn propose(&self, command: LogCommand) {
        let cluster = self.context.cluster.clone();
        spawn(async move { propose(&cluster, command).await });
    }
}

/// Sets a segment's entries in the bus registry.
fn register_buses(context: &OwnerContext, segment: &str, buses: &Buses) {
    let key = |address: &String| BusKey {
        segment: segment.to_owned(),
        address: address.clone(),
    };

    let mut registry = context.bus_registry.lock();
    registry.retain(|key, _| key.segment != segment);
    registry.extend(
        buses
            .iter()
            .map(|(address, (handle, _))| (key(address), handle.clone())),
    );
}

async fn propose(cluster: &Cluster, command: LogCommand) {
    if let Err(error) = cluster
        .propose(command, Instant::now() + PROPOSE_TIMEOUT)
        .await
    {
        tracing::debug!(%error, "a segment manager proposal failed and will be retried");
    }
}
