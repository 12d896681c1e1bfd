//! Keeps a demand for each output that an interlock forces.
//!
//! All of these demands run in the interlock task. They are polled in the order in which they were
//! added, so their first requests enter each priority lane in the configured order.

use super::controllers::DemandHandle;
use super::switch_offs::SwitchOffRecorder;
use super::{Link, Source, drive, output_spec};
use crate::segment::Segment;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use labkeeper_host::clock;
use labkeeper_machine::interlocks::{SwitchOff, SwitchOffCause};
use labkeeper_machine::{Machine, RampState, ReconcileOutcome};
use labkeeper_model::{CommandId, CommandState, Name, TagPath};
use labkeeper_ownership::output::{Cause, Demand, Facts, Forcing, Operation, Report, Response};
use labkeeper_ownership::switch_off::SwitchOffQueue;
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
    unreported: BTreeSet<(Name, TagPath)>,
    switch_offs: Arc<Mutex<SwitchOffQueue>>,
    /// The switch-offs of failed reports.
    unsent: BTreeMap<TagPath, SwitchOff>,
    /// The outputs that their latest forcing has switched off. Only feature level 5 needs them.
    found_on: BTreeSet<TagPath>,
    /// The interlocks that were defeated at the last update.
    defeated: BTreeSet<Name>,
}

/// The part of a report on interlocks that is about their outputs.
#[derive(Clone, Default)]
pub(crate) struct TripReport {
    pub(crate) forced: Vec<(Name, TagPath)>,
    pub(crate) finished: Vec<TagPath>,
    pub(crate) switched_off: Vec<SwitchOff>,
}

impl TripReport {
    pub(crate) const fn is_empty(&self) -> bool {
        self.forced.is_empty() && self.finished.is_empty() && self.switched_off.is_empty()
    }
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

            let is_delivered = output.demand.is_delivered();
            let is_owed =
                !is_delivered && cluster.read(|machine| output.is_still_owed(machine, tag));
            if !is_owed {
                let interlock = &output.interlock;
                tracing::debug!(%tag, %interlock, is_delivered, "a forcing ends after its trip");
            }
            is_owed
        });

        // This node sees a defeat expire before the replicated state does.
        let defeated = cluster.read(|machine| defeated_interlocks(machine, segment));
        self.defeated.extend(defeated.iter().cloned());
        for (tag, interlock) in tripped {
            self.force(segment, tag, interlock);
        }
        self.defeated = defeated;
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

    /// Takes what is to be reported now. `finished` is the result of [`Self::update`].
    ///
    /// An output is not reported as forced before its switch-off. The next owner would take that
    /// switch-off as announced.
    pub(crate) fn take_report(&mut self, mut finished: Vec<TagPath>) -> TripReport {
        let now = clock::boot();
        let mut queue = self.switch_offs.lock();
        let gathering = queue.gathering_devices(now);

        let mut switched_off: Vec<_> = std::mem::take(&mut self.unsent).into_values().collect();
        switched_off.extend(queue.take_due(now));
        let tags = switched_off.iter().map(|it| it.tag.clone());
        self.found_on.extend(tags);

        finished.retain(|tag| !gathering.contains(tag.device()));
        let (waiting, forced): (BTreeSet<_>, BTreeSet<_>) = std::mem::take(&mut self.unreported)
            .into_iter()
            .partition(|(_, tag)| gathering.contains(tag.device()));
        self.unreported = waiting;

        TripReport {
            forced: forced.into_iter().collect(),
            finished,
            switched_off,
        }
    }

    /// Takes back a report that may not have been committed.
    pub(crate) fn restore_report(&mut self, report: TripReport) {
        self.unreported.extend(report.forced);
        for switch_off in report.switched_off {
            self.unsent.insert(switch_off.tag.clone(), switch_off);
        }
    }

    /// Takes the switch-offs that are in no report yet.
    pub(crate) fn take_all_switch_offs(&mut self) -> Vec<SwitchOff> {
        let mut switch_offs: Vec<_> = std::mem::take(&mut self.unsent).into_values().collect();
        switch_offs.extend(self.switch_offs.lock().take_all());
        switch_offs
    }

    /// Returns those of the forced tags that were on or moving.
    pub(crate) fn found_on(&self, forced: &[(Name, TagPath)]) -> Vec<TagPath> {
        let tags = forced.iter().map(|(_, tag)| tag);
        tags.filter(|tag| self.found_on.contains(*tag))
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

        let cause = if self.defeated.contains(&interlock) {
            SwitchOffCause::DefeatEnded
        } else {
            SwitchOffCause::Trip
        };
        let switch_offs = SwitchOffRecorder::new(&link, &interlock, cause, &self.switch_offs);
        self.found_on.remove(&tag);

        let output = ForcedOutput {
            demand: Arc::clone(&link.demand),
            interlock,
            command,
        };
        self.forced.insert(tag, output);

        let mut trip = Trip {
            link,
            written: Arc::clone(&self.written),
            switch_offs,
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

fn defeated_interlocks(machine: &Machine, segment: &Segment) -> BTreeSet<Name> {
    let is_defeated = |name: &&Name| {
        let view = machine.interlock(name.as_str());
        view.is_some_and(|view| view.state.defeat.is_some())
    };
    let names = segment.site.interlocks.keys();
    names.filter(is_defeated).cloned().collect()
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
    switch_offs: SwitchOffRecorder,
    is_failing: bool,
}

impl Source for Trip {
    fn link(&self) -> &Link {
        &self.link
    }

    fn facts(&mut self) -> Facts {
        let facts = self.link.forcing_facts();
        self.switch_offs.handle_facts(&self.link, &facts);
        facts
    }

    async fn perform(&mut self, operation: Operation) -> Response {
        let response = self.link.perform(operation, || Ok(())).await;
        self.switch_offs.handle_response(&response);
        response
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
