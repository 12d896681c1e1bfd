//! Keeps a demand for each output that an interlock forces.
//!
//! All of these demands run in the interlock task. They are polled in the order in which they were
//! added, so their first requests enter each priority lane in the configured order.

use super::controllers::DemandHandle;
use super::{Link, Source, drive, output_spec};
use crate::segment::Segment;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use labkeeper_host::clock;
use labkeeper_machine::{Machine, RampState, ReconcileOutcome};
use labkeeper_model::{CommandId, CommandState, Name, TagPath, Value};
use labkeeper_ownership::output::{Cause, Demand, Facts, Forcing, Operation, Report};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The forced outputs of one segment.
#[derive(Default)]
pub(crate) struct Trips {
    forced: BTreeMap<TagPath, ForcedOutput>,
    moves: FuturesUnordered<BoxFuture<'static, ()>>,
    /// The outputs whose devices have accepted a safe value or a stop since the last update.
    written: Arc<Mutex<Vec<TagPath>>>,
    /// The same outputs until they are reported, each with its interlock.
    pub(crate) unreported: BTreeSet<(Name, TagPath)>,
    /// The outputs that their latest forcing has found on or moving.
    found_on: Arc<Mutex<BTreeSet<TagPath>>>,
}

struct ForcedOutput {
    demand: Arc<DemandHandle>,
    interlock: Name,
    /// The command of the output's setpoint when the interlock last forced it.
    command: Option<CommandId>,
}

impl Drop for ForcedOutput {
    fn drop(&mut self) {
        self.demand.withdraw();
    }
}

impl Trips {
    /// Adds and withdraws demands. `tripped` has the tags of the forcing interlocks in order.
    /// Returns the forcings that have finished, although the replicated state does not know it.
    pub(crate) fn update(
        &mut self,
        segment: &Arc<Segment>,
        mut tripped: Vec<(TagPath, Name)>,
    ) -> Vec<TagPath> {
        self.collect_written();

        let cluster = &segment.context.cluster;
        let unfinished = cluster.read(|machine| machine.unfinished_forcings(&segment.name));
        let continued = unfinished.iter().cloned();
        tripped.extend(continued.map(|(interlock, tag)| (tag, interlock)));

        let wanted: BTreeSet<&TagPath> = tripped.iter().map(|(tag, _)| tag).collect();
        self.forced.retain(|tag, output| {
            if wanted.contains(tag) {
                return true;
            }
            !output.demand.is_delivered()
                && cluster.read(|machine| output.is_still_owed(machine, tag))
        });

        for (tag, interlock) in tripped {
            self.force(segment, tag, interlock);
        }
        segment.outputs.evaluated.notify_waiters();

        let is_finished = |tag: &TagPath| {
            let output = self.forced.get(tag);
            output.is_some_and(|output| output.demand.is_delivered())
        };
        let tags = unfinished.into_iter().map(|(_, tag)| tag);
        tags.filter(is_finished).collect()
    }

    /// Starts a new forcing for all other tags. A reconfigured tag may be a different output.
    pub(crate) fn retain(&mut self, is_unchanged: impl Fn(&TagPath) -> bool) {
        self.collect_written();
        self.forced.retain(|tag, _| is_unchanged(tag));
    }

    /// Performs the demands' requests. It never returns, and is cancel safe.
    pub(crate) async fn run(&mut self) {
        while self.moves.next().await.is_some() {}
        std::future::pending().await
    }

    /// Returns those of the forced tags that were on or moving.
    pub(crate) fn found_on(&self, forced: &[(Name, TagPath)]) -> Vec<TagPath> {
        let found_on = self.found_on.lock();
        let tags = forced.iter().map(|(_, tag)| tag);
        tags.filter(|tag| found_on.contains(*tag))
            .cloned()
            .collect()
    }

    fn collect_written(&mut self) {
        for tag in self.written.lock().drain(..) {
            if let Some(output) = self.forced.get(&tag) {
                self.unreported.insert((output.interlock.clone(), tag));
            }
        }
    }

    fn force(&mut self, segment: &Arc<Segment>, tag: TagPath, interlock: Name) {
        let cluster = &segment.context.cluster;
        let command = cluster.read(|machine| Some(machine.setpoint(&tag)?.command_id));
        if let Some(output) = self.forced.get_mut(&tag) {
            output.interlock = interlock;
            output.command = command;
            return;
        }

        let Some(link) = open_link(segment, &tag, &interlock) else {
            return;
        };
        tracing::warn!(%tag, %interlock, "an interlock has tripped: making the tag safe");

        // Without a `done` tag, only its command shows that a stop interrupts a move.
        let target = cluster.read(|machine| target_under_way(machine, &tag));
        if target.is_some() && link.spec.tag().safe.is_none() {
            self.found_on.lock().insert(tag.clone());
        } else {
            self.found_on.lock().remove(&tag);
        }
        let is_requested = target.is_some_and(|value| link.spec.tag().is_safe(&value));

        let output = ForcedOutput {
            demand: Arc::clone(&link.demand),
            interlock,
            command,
        };
        self.forced.insert(tag, output);

        let mut trip = Trip {
            link,
            written: Arc::clone(&self.written),
            found_on: Arc::clone(&self.found_on),
            may_be_news: !is_requested,
            is_failing: false,
        };
        let movement = async move {
            drive(&mut trip).await;
        };
        self.moves.push(movement.boxed());
    }
}

impl ForcedOutput {
    /// Returns whether the forcing outlasts its trip. A setpoint with another value ends it, and so
    /// does a defeat.
    fn is_still_owed(&self, machine: &Machine, tag: &TagPath) -> bool {
        let Some((_, spec)) = machine.site().tag(tag) else {
            return false;
        };

        let is_enforced = machine.interlocks_of(tag).any(|(name, view)| {
            *name == self.interlock && view.spec.stage.forces_safe() && view.defeat().is_none()
        });
        let is_replaced = machine.setpoint(tag).is_some_and(|setpoint| {
            Some(setpoint.command_id) != self.command && !spec.is_safe(&setpoint.value)
        });

        // An action has no setpoint, so only the replicated state knows when it is replaced.
        let can_outlast_trip = is_enforced && spec.action.is_none();
        can_outlast_trip && !is_replaced && !machine.has_restore_hold(tag)
    }
}

/// Returns the setpoint if it has been sent, and is not known to have arrived.
fn target_under_way(machine: &Machine, tag: &TagPath) -> Option<Value> {
    let setpoint = machine.setpoint(tag)?;
    let is_under_way = matches!(
        setpoint.state,
        CommandState::Dispatched | CommandState::Written
    );
    is_under_way.then(|| setpoint.value.clone())
}

fn open_link(segment: &Arc<Segment>, tag: &TagPath, interlock: &Name) -> Option<Link> {
    let now = clock::boot();
    let spec = output_spec(segment, tag)?;

    let forcing = segment.context.cluster.read(|machine| {
        let setpoint = machine.setpoint(tag);
        let is_unverified = setpoint.is_some_and(|set| set.state != CommandState::Verified);
        // A stopped ramp leaves a reading as the setpoint, which may differ from its last step.
        let is_stopped = machine
            .ramp(tag)
            .is_some_and(|ramp| ramp.state == RampState::Stopped);
        let is_elsewhere = setpoint.is_some_and(|set| !spec.tag().is_safe(&set.value));
        let is_set = is_unverified || is_stopped || is_elsewhere;
        let was_made_safe = machine
            .drift(tag)
            .is_some_and(|drift| matches!(drift.outcome, ReconcileOutcome::DrivenSafe { .. }));

        Forcing {
            cause: Cause::Trip,
            applied: machine.applied(),
            reason: format!("interlock {interlock}: it tripped after the command was accepted"),
            blocks_until: now,
            was_set: is_set && (!was_made_safe || machine.is_forcing_unfinished(tag)),
        }
    });

    let demand = Demand::forcing(spec.clone(), forcing, now)?;
    Link::open(segment, spec, demand)
}

struct Trip {
    link: Link,
    written: Arc<Mutex<Vec<TagPath>>>,
    found_on: Arc<Mutex<BTreeSet<TagPath>>>,
    /// Whether the output has not been found on yet, and no user is switching it off anyway.
    may_be_news: bool,
    is_failing: bool,
}

impl Source for Trip {
    fn link(&self) -> &Link {
        &self.link
    }

    fn facts(&mut self) -> Facts {
        let facts = self.link.forcing_facts();

        if self.may_be_news && self.link.spec.appears_on(&facts) {
            self.may_be_news = false;
            self.found_on.lock().insert(self.link.spec.path().clone());
        }
        facts
    }

    async fn report(&mut self, reports: Vec<Report>, _: &Operation) -> bool {
        let tag = self.link.spec.path();

        // Only the first of consecutive failures is logged, because there can be one each second.
        for report in reports {
            match report {
                Report::Forced => {
                    if self.is_failing {
                        tracing::info!(%tag, "the tag was made safe after earlier failures");
                    }
                    self.is_failing = false;
                    self.written.lock().push(tag.clone());
                }
                Report::NotForced(error) if !self.is_failing => {
                    tracing::warn!(%tag, %error, "failed to make the tag safe");
                    self.is_failing = true;
                }
                Report::NotForced(_) | Report::Progress(_) => {}
            }
        }
        true
    }
}
