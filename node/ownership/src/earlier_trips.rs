//! Finds the outputs that an earlier owner has made safe, so that its successor does not switch
//! them on again. The module does no I/O.
//!
//! An owner writes a safe value before it reports the trip, and may be lost in between. The only
//! evidence is then the device: it has the safe value in place of a setpoint that it had received.
//!
//! | evidence | inherited commands | `reassert` | a user is told |
//! |---|---|---|---|
//! | the replicated state has the trip | fail | skipped | by the trip |
//! | only the device, for a tag of a `protect` interlock | fail | skipped | yes |
//! | only the device, for the stage `interlock` or for `on_lease_loss = "safe"` | fail | applies | as for any lost setpoint or lease |
//!
//! A person at the device or a power cut leaves the same evidence. The new owner therefore trips no
//! interlock, and writes nothing. In the last row, a ramp that waits after an outage is paused for a
//! user instead of failing.

use crate::reconcile::Decision;
use labkeeper_machine::interlocks::Verdict;
use labkeeper_machine::outage::Work;
use labkeeper_machine::state::TakeoverCause;
use labkeeper_machine::{Machine, ReconcileOutcome};
use labkeeper_model::site::{InterlockStage, OnLeaseLoss, SiteSpec, TagSpec, Takeover};
use labkeeper_model::{CommandState, Epoch, Name, Revision, TagPath, Timestamp, Value};
use std::collections::BTreeMap;

/// Returns the current value of a tag, if it has a good reading.
pub type Readings<'a> = &'a dyn Fn(&TagPath) -> Option<Value>;

/// An output that an earlier owner may have made safe.
#[derive(Clone, Debug)]
pub struct Output {
    pub tag: TagPath,
    pub safe: Value,
    setpoint: Value,
    revision: Revision,
    /// Whether the replicated state shows that the output was made safe.
    is_recorded: bool,
    /// Whether a `protect` interlock keeps the output at a safe value that only the device shows.
    is_protected: bool,
}

impl Output {
    fn of(machine: &Machine, tag: TagPath, was_owner_lost: bool) -> Option<Self> {
        let (device, spec) = machine.site().tag(&tag)?;
        let safe = spec.safe.clone()?;
        let setpoint = machine
            .setpoint(&tag)
            .filter(|setpoint| !spec.is_safe(&setpoint.value) && !machine.has_restore_hold(&tag))?;

        let forcing: Vec<_> = machine
            .interlocks_of(&tag)
            .filter(|(_, view)| view.spec.stage.forces_safe() && view.defeat().is_none())
            .collect();
        let drift = machine.drift(&tag);
        let has_tripped = forcing
            .iter()
            .any(|(_, view)| matches!(view.state.verdict, Some(Verdict::Tripped { .. })));
        let was_driven_safe =
            drift.is_some_and(|drift| matches!(drift.outcome, ReconcileOutcome::DrivenSafe { .. }));
        let is_recorded = has_tripped || (spec.takeover != Takeover::Safe && was_driven_safe);

        let goes_safe = device.on_lease_loss == OnLeaseLoss::Safe;
        let was_sent = drift.is_none()
            && matches!(
                setpoint.state,
                CommandState::Dispatched | CommandState::Written | CommandState::Verified
            );
        let is_possible = was_owner_lost && was_sent && (goes_safe || !forcing.is_empty());

        // A lost lease explains the safe value, and has its own alarm. Whatever the explanation is,
        // no new owner reasserts a protected output.
        let may_have_tripped = is_possible && !goes_safe && spec.takeover != Takeover::Safe;
        let would_reassert =
            spec.takeover == Takeover::Reassert && setpoint.state == CommandState::Verified;
        let has_protect = forcing
            .iter()
            .any(|(_, view)| view.spec.stage == InterlockStage::Protect);
        let is_protected = has_protect && !is_recorded && (may_have_tripped || would_reassert);

        if !is_recorded && !is_possible && !is_protected {
            return None;
        }

        Some(Self {
            tag: tag.clone(),
            safe,
            setpoint: setpoint.value.clone(),
            revision: setpoint.revision,
            is_recorded,
            is_protected,
        })
    }

    /// Read the device only through this method, so that a test can count the visits of outputs.
    fn device(&self) -> &str {
        #[cfg(test)]
        tests::count_visit();

        self.tag.device()
    }

    /// Changes the decisions about a device, so that they leave this output at its safe value.
    ///
    /// A protected output is reported as safe. That tells a user, ends the work that needs its
    /// setpoint, and keeps later owners from writing it.
    pub fn keep_safe(&self, machine: &Machine, decisions: &mut Vec<(TagPath, Decision)>) {
        let left_safe = |actual: &Value| Decision {
            outcome: ReconcileOutcome::DrivenSafe {
                actual: actual.clone(),
            },
            write: None,
        };

        // A user may have set the tag again since the ownership began.
        let setpoint = machine.setpoint(&self.tag);
        let is_same_setpoint = setpoint.is_some_and(|set| set.revision == self.revision);
        let is_protected = self.is_protected && is_same_setpoint;

        let Some((_, decision)) = decisions.iter_mut().find(|(tag, _)| *tag == self.tag) else {
            if is_protected {
                decisions.push((self.tag.clone(), left_safe(&self.safe)));
            }
            return;
        };

        let is_reasserted = matches!(decision.outcome, ReconcileOutcome::Reasserted { .. });
        if is_protected || (self.is_recorded && is_reasserted) {
            *decision = left_safe(decision.outcome.actual().unwrap_or(&self.safe));
        }
    }

    /// Returns whether the check after an outage keeps this output's ramp from continuing, so that
    /// the ramp need not fail.
    pub fn is_left_to_outage_check(&self, machine: &Machine) -> bool {
        !self.is_recorded
            && !self.is_protected
            && machine.suspension(&Work::Ramp(self.tag.clone())).is_some()
            && machine
                .ramp(&self.tag)
                .is_some_and(|ramp| ramp.start.is_some())
    }

    fn was_made_safe(&self, site: &SiteSpec, readings: Readings<'_>) -> bool {
        let shows = |value| shows(site, &self.tag, value, readings);
        self.is_recorded
            || (shows(&self.safe) == Some(true) && shows(&self.setpoint) == Some(false))
    }
}

/// Returns whether only the device suggests that an owner, which was lost after `since`, has made
/// an output safe.
pub fn may_have_been_made_safe(
    machine: &Machine,
    tag: &TagPath,
    since: Timestamp,
    readings: Readings<'_>,
) -> bool {
    let was_owner_lost = machine.takeovers().any(|grant| {
        grant.segment == tag.segment() && grant.assigned >= since && is_loss(grant.cause)
    });
    Output::of(machine, tag.clone(), was_owner_lost)
        .is_some_and(|output| !output.is_recorded && output.was_made_safe(machine.site(), readings))
}

const fn is_loss(cause: TakeoverCause) -> bool {
    matches!(
        cause,
        TakeoverCause::SessionExpired | TakeoverCause::Restarted
    )
}

/// The open questions of one takeover.
#[derive(Debug)]
pub struct EarlierTrips {
    /// The outputs of each device that has not been read yet.
    unread: BTreeMap<String, Vec<Output>>,
}

impl EarlierTrips {
    /// Call it at the start of an ownership, before the first verdict replaces the previous
    /// owner's.
    pub fn new(machine: &Machine, segment: &str, epoch: Epoch) -> Self {
        let grant = machine
            .takeovers()
            .rev()
            .find(|takeover| takeover.segment == segment && takeover.epoch == epoch);
        let was_owner_lost = grant.is_some_and(|grant| is_loss(grant.cause));

        let outputs = machine
            .site()
            .tags_of(segment)
            .filter_map(|(tag, ..)| Output::of(machine, tag, was_owner_lost));
        Self::with_outputs(outputs)
    }

    fn with_outputs(outputs: impl Iterator<Item = Output>) -> Self {
        let mut unread: BTreeMap<String, Vec<Output>> = BTreeMap::new();
        for output in outputs {
            let device = output.device().to_owned();
            unread.entry(device).or_default().push(output);
        }

        Self { unread }
    }

    /// Handles the first reading of a device, and returns its outputs that were made safe. Every
    /// device causes a call, so a call must not visit the outputs of other devices.
    pub fn handle_read(
        &mut self,
        site: &SiteSpec,
        device: &Name,
        readings: Readings<'_>,
    ) -> Vec<Output> {
        let of_device = self.unread.remove(device.as_str()).unwrap_or_default();
        of_device
            .into_iter()
            .filter(|output| output.was_made_safe(site, readings))
            .collect()
    }
}

/// Returns whether a tag is set to a value. Its own reading decides if it has one, because a
/// separate readback may lag.
fn shows(site: &SiteSpec, tag: &TagPath, value: &Value, readings: Readings<'_>) -> Option<bool> {
    let (_, spec) = site.tag(tag)?;
    let verify = if spec.access.is_readable() {
        None
    } else {
        spec.verify.clone()
    };
    let spec = TagSpec {
        verify,
        ..spec.clone()
    };
    let verify = spec.verification(&Name::new(tag.tag()).ok()?, value)?;

    let actual = readings(&tag.sibling(&verify.readback)?)?;
    Some(actual.within(value, verify.tolerance))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    thread_local! {
        /// How often this test has looked at the device of an output.
        static VISITS: Cell<usize> = const { Cell::new(0) };
    }

    pub(super) fn count_visit() {
        VISITS.set(VISITS.get() + 1);
    }

    fn recorded_output(tag: &TagPath) -> Output {
        Output {
            tag: tag.clone(),
            safe: Value::Bool(false),
            setpoint: Value::Bool(true),
            revision: Revision::default(),
            is_recorded: true,
            is_protected: false,
        }
    }

    fn tags_of(device: &Name) -> [TagPath; 2] {
        ["heater", "valve"]
            .map(|tag| TagPath::parse(&format!("cryo/{}/{tag}", device.as_str())).expect("a path"))
    }

    fn read(trips: &mut EarlierTrips, site: &SiteSpec, device: &Name) -> Vec<TagPath> {
        let outputs = trips.handle_read(site, device, &|_| None);
        outputs.into_iter().map(|output| output.tag).collect()
    }

    #[test]
    fn a_takeover_of_1000_devices_visits_each_output_once() {
        let site = SiteSpec::default();
        let devices: Vec<Name> = (0..1_000)
            .map(|number| Name::new(&format!("d{number}")).expect("a name"))
            .collect();
        let tags: Vec<TagPath> = devices.iter().flat_map(tags_of).collect();
        VISITS.set(0);

        let mut trips = EarlierTrips::with_outputs(tags.iter().map(recorded_output));
        for device in devices.iter().rev() {
            assert_eq!(read(&mut trips, &site, device), tags_of(device));
            assert!(read(&mut trips, &site, device).is_empty());
        }

        assert_eq!(VISITS.get(), tags.len());
    }
}
