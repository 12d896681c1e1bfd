//! The segment manager. It takes over the segments that the replicated state grants to this node's session, and releases the others.
//!
//! ```text
//!   session held, granted ----------> take over: start the segment's subtree
//!   successor named ----------------> finish the commands in flight, stop the subtree, commit the release
//!   control settings changed -------> reopen: stop the subtree and start a new one, keeping the broker connections
//!   not granted, or no session -----> stop the subtree immediately, which resets the connections
//!   no session for some seconds ----> poll read-only until there is a session again
//! ```
//!
//! One task owns the set of controlled segments. It wakes when the replicated state or the session changes, and at least once a second, so
//! a missed notification only adds latency. [`assignment`] decides what to do. Each segment's subtree handles everything within that
//! segment.

use super::bus_registry::BusKey;
use super::context::OwnerContext;
use super::quarantine;
use super::read_only::ReadOnlySegment;
use super::reconfigure::{has_same_control_config, kept_brokers};
use super::setpoint_history;
use super::subtree::{read_only_subtree, subtree};
use super::{Buses, Segment};
use labkeeper_drivers::mqtt::KeptConnections;
use labkeeper_host::clock;
use labkeeper_machine::LogCommand;
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{Epoch, SessionId};
use labkeeper_ownership::assignment::{self, Step};
use labkeeper_ownership::read_only::ReadOnlyPolling;
use labkeeper_raft::Cluster;
use labkeeper_supervision::{ChildError, Children, CommandError, Context, State, System};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The id of the supervisor that contains the segments' subtrees.
pub const SEGMENTS: &str = "segments";
/// How often the assignments are checked when no change is signalled.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a segment may take to finish its commands in flight. It is the usual device timeout of 1 s, plus 50 %. A slower command is
/// aborted. The successor determines that command's outcome, because it reads before it writes.
const FINISH_TIMEOUT: Duration = Duration::from_millis(1_500);
/// The delay before a release is proposed again if the replicated state does not show it. A commit takes milliseconds, and an election a
/// third of a second.
const RELEASE_RETRY_DELAY: Duration = Duration::from_millis(250);
/// How long one proposal may take.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs until it is cancelled, and then stops all segments.
///
/// # Errors
/// Fails if a segment's subtree blocks its thread and cannot be stopped.
pub async fn run(context: OwnerContext, ctx: Context) -> Result<(), ChildError> {
    let parent = ctx.path();
    let segments_path = format!("{}/{SEGMENTS}", parent.rsplit_once('/').map_or("", |(parent, _)| parent));
    let system = ctx.system().clone();
    let mut manager = SegmentManager {
        read_only_policy: ReadOnlyPolling::new(context.terms, clock::boot()),
        context,
        children: system.children(&segments_path),
        system,
        controlled: BTreeMap::new(),
        reopening: BTreeMap::new(),
        read_only: BTreeMap::new(),
        release_proposed_at: BTreeMap::new(),
        confirmation_started_at: None,
        retries: quarantine::Retries::default(),
    };
    manager.stop_orphaned_segments().await?;
    let mut state_watch = manager.context.cluster.state_watch();
    let mut session = manager.context.lease_handle.session();
    let mut tree = ctx.system().changes();
    ctx.ready();
    loop {
        ctx.progress();
        let held = *session.borrow_and_update();
        manager.read_only_policy.handle_session(held.is_some(), clock::boot());
        // Read-only polling of a device must stop before the device is taken over.
        let wanted = manager.wanted_read_only();
        manager.stop_read_only(&wanted).await?;
        manager.reconcile(held).await?;
        manager.start_read_only(wanted).await;
        manager.retry_quarantined().await;
        manager.report_quarantines();
        tokio::select! {
            biased;
            () = ctx.cancelled() => break,
            changed = session.changed() => if changed.is_err() { break },
            changed = state_watch.changed() => if changed.is_err() { break },
            changed = tree.changed() => if changed.is_err() { break },
            () = sleep(CHECK_INTERVAL) => {}
        }
    }
    manager.stop_read_only(&BTreeMap::new()).await?;
    manager.reconcile(None).await?;
    Ok(())
}

struct SegmentManager {
    context: OwnerContext,
    system: System,
    children: Children,
    controlled: BTreeMap<String, Arc<Segment>>,
    /// The segments that `reconcile` is about to reopen, each with its session and the broker connections that stay open meanwhile.
    reopening: BTreeMap<String, (SessionId, KeptConnections)>,
    /// The segments that are polled read-only. `read_only_policy` decides when that starts.
    read_only: BTreeMap<String, ReadOnlySegment>,
    read_only_policy: ReadOnlyPolling,
    /// When the release of each segment and epoch was last proposed.
    release_proposed_at: BTreeMap<(String, Epoch), Instant>,
    /// When this node last started to confirm its site configuration version.
    confirmation_started_at: Option<Instant>,
    /// The quarantined buses that are being retried.
    retries: quarantine::Retries,
}

impl SegmentManager {
    /// Stops the segments that a failed previous incarnation of this task left running. No other task would stop them.
    async fn stop_orphaned_segments(&self) -> Result<(), CommandError> {
        let prefix = format!("{}/", self.children.path());
        let orphaned: Vec<String> =
            self.system.tree().into_iter().filter_map(|child| Some(child.path.strip_prefix(&prefix)?.to_owned())).collect();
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
        let (assignments, site, version) = self
            .context
            .cluster
            .read(|machine| (assignment::assignments(machine, me, session), machine.site().clone(), machine.site_version()));
        // A segment is stopped and taken over again if its configuration has changed or it belongs to another session.
        let is_current = |controlled: &Segment| {
            Some(controlled.session) == session
                && (Arc::ptr_eq(&controlled.site, &site) || has_same_control_config(&controlled.site, &site, &controlled.name))
        };
        let epochs = self
            .controlled
            .iter()
            .map(|(name, controlled)| (name.clone(), if is_current(controlled) { controlled.epoch } else { Epoch(0) }))
            .collect();
        let was_released = |segment: &str, epoch: Epoch| self.release_proposed_at.contains_key(&(segment.to_owned(), epoch));
        let steps = assignment::steps(&assignments, &epochs, was_released);
        self.reopening = self.keep_connections(&steps, session, &site);
        for step in steps {
            match step {
                Step::Disconnect { segment, .. } => self.disconnect(&segment).await?,
                Step::Release { segment, epoch } => self.release(session, segment, epoch).await?,
                Step::TakeOver { segment, epoch } => {
                    let Some(session) = session else { continue };
                    let connections = self.reopening.remove(&segment).map(|(_, kept)| kept).unwrap_or_default();
                    self.take_over(Segment::open(self.context.clone(), segment, session, epoch, site.clone(), connections)).await;
                }
            }
        }
        for controlled in self.controlled.values() {
            controlled.recording.apply_config(&site);
            setpoint_history::record(controlled);
        }
        self.release_proposed_at.retain(|(segment, epoch), _| assignments.get(segment).is_some_and(|assigned| assigned.epoch == *epoch));
        self.confirm_site(session, version);
        Ok(())
    }

    /// Keeps the broker connections of the segments that `steps` reopen under the same session and epoch. Returns them by segment.
    fn keep_connections(
        &self,
        steps: &[Step],
        session: Option<SessionId>,
        site: &SiteSpec,
    ) -> BTreeMap<String, (SessionId, KeptConnections)> {
        let mut kept = BTreeMap::new();
        for step in steps {
            if let Step::TakeOver { segment, epoch } = step
                && let Some(running) = self.controlled.get(segment)
                && (Some(running.session), running.epoch) == (session, *epoch)
            {
                running.kept_connections.keep(&kept_brokers(&running.site, site, segment));
                kept.insert(segment.clone(), (running.session, running.kept_connections.clone()));
            }
        }
        kept
    }

    async fn take_over(&mut self, segment: Arc<Segment>) {
        let (name, epoch) = (segment.name.clone(), segment.epoch);
        // Publish this before the first connection is made, because opening a new session waits until no segment is controlled.
        self.context.lease_handle.set_controlling(Some(segment.session));
        // Log before the segment's tasks start, so that this line precedes their first connection and their own log lines.
        tracing::info!(segment = name, epoch = epoch.0, "taking a segment over");
        if let Err(error) = self.children.start_child(subtree(&segment)).await {
            tracing::error!(segment = name, epoch = epoch.0, %error, "failed to start a segment's tasks");
            segment.kept_connections.reset();
            self.publish_controlling_session();
            return;
        }
        self.register_buses(&name, segment.factories());
        self.controlled.insert(name, segment);
    }

    /// Adds a segment's buses to the bus registry.
    fn register_buses(&self, segment: &str, buses: &Buses) {
        let key = |address: &String| BusKey { segment: segment.to_owned(), address: address.clone() };
        self.context.bus_registry.lock().extend(buses.iter().map(|(address, (handle, _))| (key(address), handle.clone())));
    }

    /// Returns the segments that should be polled read-only.
    fn wanted_read_only(&self) -> BTreeMap<String, (Epoch, Arc<SiteSpec>)> {
        self.context.cluster.read(|machine| {
            let segments = self.read_only_policy.segments(machine, self.context.me, clock::boot());
            segments.into_iter().map(|(segment, epoch)| (segment, (epoch, machine.site().clone()))).collect()
        })
    }

    /// Stops read-only polling of the segments that are not in `wanted`, or whose epoch or site configuration differs.
    async fn stop_read_only(&mut self, wanted: &BTreeMap<String, (Epoch, Arc<SiteSpec>)>) -> Result<(), CommandError> {
        let is_current = |name: &str, polled: &ReadOnlySegment| {
            wanted.get(name).is_some_and(|(epoch, site)| *epoch == polled.epoch && Arc::ptr_eq(site, &polled.site))
        };
        let obsolete: Vec<String> =
            self.read_only.iter().filter(|(name, polled)| !is_current(name, polled)).map(|(name, _)| name.clone()).collect();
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
            if let Err(error) = self.children.start_child(read_only_subtree(&name, &polled)).await {
                tracing::error!(segment = name, %error, "failed to start read-only polling of a segment");
                continue;
            }
            tracing::warn!(segment = name, epoch = epoch.0, "the site has no quorum: polling a segment read-only");
            self.register_buses(&name, &polled.buses);
            self.read_only.insert(name, polled);
        }
    }

    /// Stops controlling a segment immediately. Its connections are reset, except for those that are kept for its reopening.
    async fn disconnect(&mut self, name: &str) -> Result<(), CommandError> {
        if let Some(kept) = self.controlled.remove(name).map(|segment| segment.kept_connections.clone()) {
            if !self.reopening.contains_key(name) {
                // A connection from an earlier reopening is still stored if its new bus has not connected yet.
                kept.reset();
            }
            self.stop_subtree(name).await?;
            tracing::info!(segment = name, "stopped controlling a segment");
        }
        self.publish_controlling_session();
        Ok(())
    }

    /// Stops a segment's subtree.
    ///
    /// If the subtree blocks its thread, its connections stay open. The segment must then not be released, and no session may be opened.
    /// The error makes the segment manager fail repeatedly, until the process exits and the thread ends with it.
    async fn stop_subtree(&self, name: &str) -> Result<(), CommandError> {
        match self.children.stop_child(name).await {
            Err(stuck @ CommandError::Stuck(_)) => return Err(stuck),
            Err(gone) => tracing::debug!(segment = name, %gone, "a segment's subtree had already stopped"),
            Ok(()) => {}
        }
        self.context.bus_registry.lock().retain(|key, _| key.segment != name);
        Ok(())
    }

    /// Hands a segment over: waits for its commands in flight, stops it, and proposes the release.
    async fn release(&mut self, session: Option<SessionId>, segment: String, epoch: Epoch) -> Result<(), CommandError> {
        let Some(session) = session else { return Ok(()) };
        let has_finished = match self.controlled.get(&segment) {
            None => false,
            Some(controlled) => {
                controlled.handover.cancel();
                let control = format!("{}/{segment}/control", self.children.path());
                timeout(FINISH_TIMEOUT, self.wait_for_exit(&control)).await.is_ok()
            }
        };
        self.disconnect(&segment).await?;
        if !has_finished && !self.release_proposed_at.contains_key(&(segment.clone(), epoch)) {
            // A frame that was sent just before its connection was reset can still take effect. Wait that long, because the successor
            // starts as soon as the release is committed.
            sleep(self.context.max_write_effect()).await;
        }
        let should_propose = self.release_proposed_at.get(&(segment.clone(), epoch)).is_none_or(|at| at.elapsed() >= RELEASE_RETRY_DELAY);
        if should_propose {
            self.release_proposed_at.insert((segment.clone(), epoch), Instant::now());
            self.propose(LogCommand::ReleaseSegment { node: self.context.me, session, segment, epoch });
        }
        Ok(())
    }

    /// Confirms that this node has stopped controlling the devices that were moved out of its segments up to configuration `version` (A15).
    /// Does nothing unless the replicated state is waiting for that confirmation.
    fn confirm_site(&mut self, session: Option<SessionId>, version: u64) {
        let Some(session) = session else { return };
        let is_wanted =
            self.context.cluster.read(|machine| machine.site_version_to_confirm(session)).is_some_and(|wanted| wanted <= version);
        if !is_wanted || self.confirmation_started_at.is_some_and(|at| at.elapsed() < RELEASE_RETRY_DELAY) {
            return;
        }
        self.confirmation_started_at = Some(Instant::now());
        let (cluster, me, max_write_effect) = (self.context.cluster.clone(), self.context.me, self.context.max_write_effect());
        tokio::spawn(async move {
            // A frame that was sent just before its connection was reset can still take effect. Wait that long, because the next owner
            // starts as soon as this entry is committed.
            sleep(max_write_effect).await;
            propose(&cluster, LogCommand::ConfirmSite { node: me, session, version }).await;
        });
    }

    /// Waits until the worker at `path` has finished, is quarantined, or has been removed.
    async fn wait_for_exit(&self, path: &str) {
        let mut changes = self.system.changes();
        let has_ended = || self.system.find(path).is_none_or(|child| matches!(child.state, State::Stopped | State::Quarantined { .. }));
        let _ = changes.wait_for(|_| has_ended()).await;
    }

    /// A segment that is being reopened counts as controlled, because no new session may be opened while its broker connections are open.
    fn publish_controlling_session(&self) {
        let reopening = self.reopening.values().map(|(session, _)| *session);
        self.context.lease_handle.set_controlling(self.controlled.values().map(|segment| segment.session).chain(reopening).max());
    }

    /// Restarts the buses that have been in quarantine for long enough, because the cause of their failures may be gone.
    async fn retry_quarantined(&mut self) {
        let due = {
            let (tree, now) = (self.system.tree(), Instant::now().into_std());
            let buses: Vec<_> =
                self.controlled.values().flat_map(|segment| quarantine::bus_states(segment, self.children.path(), &tree, now)).collect();
            self.retries.update(buses.into_iter())
        };
        for path in due {
            tracing::info!(path, "retrying a quarantined bus");
            if let Err(error) = self.system.release(&path).await {
                tracing::warn!(path, %error, "a quarantined bus could not be retried");
            }
        }
    }

    /// Reports the devices that entered or left quarantine. A device is quarantined after repeated failures of its bus. Also records in the
    /// history that quarantined devices are not being read, and passes failed segments to the health check.
    fn report_quarantines(&self) {
        let tree = self.system.tree();
        let mut states = vec![];
        for segment in self.controlled.values() {
            let device_states = quarantine::states(segment, self.children.path(), &tree, &self.retries);
            device_states
                .iter()
                .filter_map(|state| state.quarantined_device())
                .for_each(|device| segment.recording.mark_quarantined(device, clock::boot()));
            states.extend(device_states);
        }
        let has_failed = |segment: &&String| {
            let path = format!("{}/{segment}", self.children.path());
            tree.iter().any(|child| child.path == path && matches!(child.state, State::Quarantined { .. }))
        };
        self.context.health.set_failed_segments(self.controlled.keys().filter(has_failed).cloned().collect());
        let changes = self.context.cluster.read(|machine| quarantine::changes(machine, self.context.me, states.into_iter()));
        changes.into_iter().for_each(|command| self.propose(command));
    }

    /// Proposes in the background. A lost proposal is still due at the next check, and is repeated then.
    fn propose(&self, command: LogCommand) {
        let cluster = self.context.cluster.clone();
        tokio::spawn(async move { propose(&cluster, command).await });
    }
}

async fn propose(cluster: &Cluster, command: LogCommand) {
    if let Err(error) = cluster.propose(command, Instant::now() + PROPOSE_TIMEOUT).await {
        tracing::debug!(%error, "a segment manager proposal failed and will be retried");
    }
}
