//! Starts, replaces and closes the buses of one controlled segment.
//!
//! ```text
//!   changed address:  jobs end ─► the bus shuts down ───────────┬─► its child stops ─► the new bus starts
//!   shared address:   the request in flight ends ─► connection ─┘
//!   planned stop:     all jobs end ─► the segment's tasks end ─► all buses shut down
//! ```
//!
//! The waits run in the background, so one slow device delays no other, and a lost lease still
//! resets all connections at once. The lease check fences every write meanwhile (A12).

use super::Segment;
use super::reconfigure::SegmentEdit;
use super::subtree::bus_child;
use super::takeover_span::TakeoverId;
use futures::FutureExt as _;
use futures::future::{BoxFuture, join_all};
use labkeeper_drivers::bus::{BusHandle, KeptBus};
use labkeeper_drivers::capabilities;
use labkeeper_drivers::driver::SHUT_DOWN_TIMEOUT;
use labkeeper_host::clock;
use labkeeper_model::BadReason;
use labkeeper_model::site::{DeviceSpec, SiteSpec};
use labkeeper_supervision::{ChildError, Children, CommandError};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// How long a device may take to finish its commands in flight. It is the usual device timeout of
/// 1 s, plus 50 %. A slower command is aborted. The next job determines that command's outcome,
/// because it reads before it writes.
const FINISH_TIMEOUT: Duration = Duration::from_millis(1_500);
/// The same for a device whose actions run in steps. It covers the current step and the cleanup.
const FINISH_STEPS_TIMEOUT: Duration = FINISH_TIMEOUT.saturating_mul(2);
/// How long a bus may take to shut down if its devices do not respond, or this node has lost its
/// path to the segment. It allows a round trip, and hardly delays a failover.
const FAILING_SHUT_DOWN_TIMEOUT: Duration = Duration::from_millis(100);
/// How long a device may go unread during a planned stop before its history shows that. An ordinary
/// handover is quicker.
const UNMARKED_PAUSE_MAX: Duration = Duration::from_secs(1);
/// The longest time that a planned stop waits for devices. A shared connection is also reset if its
/// request takes longer than this.
pub(super) const STOP_TIME_MAX: Duration = FINISH_STEPS_TIMEOUT.saturating_add(SHUT_DOWN_TIMEOUT);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Running,
    Stopping,
    /// `is_settled` says that no write can still take effect.
    Stopped {
        is_settled: bool,
    },
}

/// The result of one task in `RunningSegment::waits`.
enum Ended {
    Bus {
        address: String,
        kept: Option<KeptBus>,
    },
    Segment {
        is_settled: bool,
    },
}

/// A controlled segment with its supervisor.
pub(super) struct RunningSegment {
    pub(super) segment: Arc<Segment>,
    children: Children,
    phase: Phase,
    /// The buses of earlier snapshots that have not ended yet, by address.
    closing: BTreeMap<String, BusHandle>,
    /// The connections that wait for their new buses.
    kept: BTreeMap<String, KeptBus>,
    /// One task for each closing bus, and one for a planned stop.
    waits: JoinSet<Result<Ended, CommandError>>,
}

impl RunningSegment {
    pub(super) fn new(segment: Arc<Segment>, children: Children) -> Self {
        Self {
            segment,
            children,
            phase: Phase::Running,
            closing: BTreeMap::new(),
            kept: BTreeMap::new(),
            waits: JoinSet::new(),
        }
    }

    /// Returns the phase. A stop is not complete while a bus of an earlier snapshot is closing.
    pub(super) fn phase(&self) -> Phase {
        if self.phase == Phase::Running || self.closing.is_empty() {
            self.phase
        } else {
            Phase::Stopping
        }
    }

    /// Iterates over the buses that still run, and are about to end.
    pub(super) fn closing_buses(&self) -> impl Iterator<Item = &BusHandle> {
        let stopping =
            (self.phase != Phase::Running).then(|| self.segment.buses().map(|(_, bus)| bus));
        self.closing.values().chain(stopping.into_iter().flatten())
    }

    /// Applies a site configuration. Returns whether there is a new snapshot.
    pub(super) fn apply_config(&mut self, site: &Arc<SiteSpec>) -> bool {
        if self.phase != Phase::Running || Arc::ptr_eq(&self.segment.site, site) {
            return false;
        }

        let old = Arc::clone(&self.segment);
        let edit = SegmentEdit::new(&old.site, site, &old.name);
        if !edit.changed.is_empty() {
            tracing::info!(
                segment = old.name,
                devices = edit.changed.len(),
                "applying a new configuration to the changed devices"
            );
        }

        let next = old.edited(site, &edit);
        for (address, bus) in old.buses() {
            if !edit.addresses.contains_key(address) {
                continue;
            }

            let replacement = if edit.keeps_connection(address) {
                next.buses.get(address)
            } else {
                None
            };
            tracing::debug!(
                segment = old.name,
                keeps_connection = replacement.is_some(),
                address,
                "ending a bus after an edit"
            );

            let end = match replacement {
                Some((replacement, _)) => timeout(STOP_TIME_MAX, bus.replace_with(replacement))
                    .map(|kept| kept.ok().flatten())
                    .boxed(),
                // This bus has not started, because an earlier one at its address is closing.
                None if self.closing.contains_key(address) => {
                    shut_down(&old, bus).map(|_| None).boxed()
                }
                None => close(Arc::clone(&old), bus.clone()).map(|()| None).boxed(),
            };
            self.stop_child_after(bus, end);
        }

        self.segment = next.publish();
        true
    }

    /// Waits in the background for `end`, and then stops the supervisor's child that runs the bus.
    fn stop_child_after(&mut self, bus: &BusHandle, end: BoxFuture<'static, Option<KeptBus>>) {
        let children = self.children.clone();
        let address = bus.spec().address.clone();
        // While an earlier bus at the address is closing, this one has not started.
        if self.closing.contains_key(&address) {
            return;
        }

        self.closing.insert(address.clone(), bus.clone());
        self.waits.spawn(async move {
            let kept = end.await;
            match children.stop_child(&DeviceSpec::bus_name(&address)).await {
                Err(stuck @ CommandError::Stuck(_)) => Err(stuck),
                _ => Ok(Ended::Bus { address, kept }),
            }
        });
    }

    /// Starts the buses whose paths are not in `tree`, which is also necessary after a restart of
    /// the supervisor. A bus waits for each of the node's `closing` buses that may control the same
    /// equipment (A15).
    pub(super) async fn start_buses(&mut self, tree: &BTreeSet<String>, closing: &[BusHandle]) {
        self.kept
            .retain(|address, _| self.segment.buses.contains_key(address));
        if self.phase != Phase::Running {
            return;
        }

        for (address, bus) in self.segment.factories() {
            // A kept connection has unchanged devices, which must not wait for another segment at
            // the same gateway or broker.
            let is_kept = self.kept.contains_key(address) && !self.closing.contains_key(address);
            let new_devices = &bus.0.spec().devices;
            let overlaps = |old: &BusHandle| {
                let old = old.spec();
                let shares_address = old.address == *address;
                let shares_device = old
                    .devices
                    .keys()
                    .any(|name| new_devices.contains_key(name));
                (shares_address && !is_kept) || shares_device
            };

            let path = format!("{}/{}", self.children.path(), DeviceSpec::bus_name(address));
            if tree.contains(&path) || closing.iter().any(overlaps) {
                continue;
            }

            let takeover = Some(TakeoverId::of(&self.segment));
            let child = bus_child(address, bus.clone(), self.kept.remove(address), takeover);
            match self.children.start_child(child).await {
                Ok(()) => {}
                // The supervisor is starting or quarantined.
                Err(CommandError::NoSuchSupervisor(_)) => return,
                Err(error) => {
                    tracing::error!(segment = self.segment.name, address, %error, "failed to start a bus")
                }
            }
        }
    }

    /// Begins a planned stop. Idempotent. Interlocks are enforced until the jobs have ended.
    pub(super) fn stop(&mut self) {
        if self.phase != Phase::Running {
            return;
        }
        self.phase = Phase::Stopping;
        tracing::debug!(segment = self.segment.name, "stopping a segment in order");

        let segment = Arc::clone(&self.segment);
        let was_edited = !self.closing.is_empty();
        for device in segment.runs.keys() {
            segment.stop_jobs(device);
        }

        self.waits.spawn(async move {
            let buses: Vec<&BusHandle> = segment.factories().values().map(|bus| &bus.0).collect();
            let finished = join_all(buses.iter().map(|bus| wait_for_jobs(&segment, bus))).await;
            segment.handover.cancel();
            let written = shut_down_all(&segment, &buses).await;

            let have_jobs_finished = !finished.contains(&false);
            let has_written = written.contains(&true);
            tracing::debug!(
                segment = segment.name,
                was_edited,
                have_jobs_finished,
                has_written,
                "a segment has stopped; its release waits if a write may still take effect"
            );

            Ok(Ended::Segment {
                is_settled: !was_edited && have_jobs_finished && !has_written,
            })
        });
    }

    /// Is ready when a bus or the segment has ended.
    ///
    /// # Errors
    /// Fails if a bus blocks its thread and cannot be stopped.
    pub(super) fn poll_progress(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), ChildError>> {
        let mut progress = Poll::Pending;
        while let Poll::Ready(Some(ended)) = self.waits.poll_join_next(cx) {
            match ended?? {
                Ended::Bus { address, kept } => {
                    self.closing.remove(&address);
                    if let Some(kept) = kept {
                        self.kept.insert(address, kept);
                    }
                }
                Ended::Segment { is_settled } => self.phase = Phase::Stopped { is_settled },
            }
            progress = Poll::Ready(Ok(()));
        }
        progress
    }

    /// Resets the connections that no bus has, and fails the commands of the buses that never
    /// started. Stop the subtree first.
    pub(super) async fn abort(mut self) {
        for (_, bus) in self.segment.buses() {
            // The call itself requests the end of the bus. Its future only waits for that.
            drop(bus.shut_down(Duration::ZERO));
        }
        self.waits.shutdown().await;
    }
}

async fn close(segment: Arc<Segment>, bus: BusHandle) {
    wait_for_jobs(&segment, &bus).await;
    shut_down(&segment, &bus).await;
}

/// Returns whether the jobs of a bus's devices have ended in time.
async fn wait_for_jobs(segment: &Segment, bus: &BusHandle) -> bool {
    let devices = &bus.spec().devices;
    let has_steps = devices
        .values()
        .any(|device| capabilities(device).has_action_steps);
    let within = if has_steps {
        FINISH_STEPS_TIMEOUT
    } else {
        FINISH_TIMEOUT
    };

    let ends: Vec<_> = devices
        .keys()
        .filter_map(|device| segment.runs.get(device))
        .map(|run| run.closed())
        .collect();
    timeout(within, join_all(ends)).await.is_ok()
}

/// Shuts the buses down together. The recording lasts until the slowest has ended, so it must show
/// that the others have stopped polling. Returns the result of [`shut_down`] for each bus.
async fn shut_down_all(segment: &Segment, buses: &[&BusHandle]) -> Vec<bool> {
    let ends: Vec<_> = buses
        .iter()
        .map(|bus| shut_down(segment, bus).shared())
        .collect();

    let mut marks = vec![];
    for (bus, end) in buses.iter().zip(ends.clone()) {
        marks.push(async move {
            end.await;
            sleep(UNMARKED_PAUSE_MAX).await;
            for device in bus.spec().devices.keys() {
                segment
                    .recording
                    .mark_not_polled(device, BadReason::NotOwned, clock::boot());
            }
        });
    }

    // The marks run only while a bus is still shutting down. They never end the wait.
    tokio::select! {
        written = join_all(ends) => written,
        never = join_all(marks).then(|_| std::future::pending()) => never,
    }
}

/// Requests the end of a bus at once. The future returns whether the driver has sent something
/// during its shutdown that may still change a device.
fn shut_down(segment: &Segment, bus: &BusHandle) -> impl Future<Output = bool> + use<> {
    let is_failing = bus.stats().devices.values().all(|device| device.is_failing);
    let reach = segment
        .context
        .cluster
        .read(|machine| machine.reach_view(segment.context.me, &segment.name));
    let is_failing_over =
        segment.handover.is_cancelled() && reach.is_some_and(|reach| reach.is_owner_poor());

    bus.shut_down(if is_failing || is_failing_over {
        FAILING_SHUT_DOWN_TIMEOUT
    } else {
        SHUT_DOWN_TIMEOUT
    })
}
