//! Finds what a planned handover of a segment would disturb. From feature level 5 on, the return to
//! the home node waits until there is nothing. A drain names it, and goes ahead.

use super::NodeLoads;
use super::placement::{PlacementInput, optional_return, suitable_successor};
use crate::commands::safe_value::is_safe_value;
use crate::outage::Work;
use crate::runs::is_program;
use crate::{CommandKind, FeatureLevel, Machine, TagCommand};
use labkeeper_expression::interlock_inputs;
use labkeeper_model::site::{TagSpec, Takeover};
use labkeeper_model::{CommandState, Name, TagPath};
use std::collections::BTreeSet;

/// Something that a handover would interrupt, change or lose. Lists have the order of the variants.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Disturbance {
    /// This interlock could trip before a new owner has a reading of this input.
    Trip { interlock: Name, input: TagPath },
    /// No standby may open this device.
    Unopened(Name),
    /// This program runs in the segment, or has sent commands to it.
    Run(Name),
    /// This program runs elsewhere. Reads leave no trace in the state, so it may use the segment.
    OtherRun(Name),
    /// A client, such as a notebook, records the run with this id. It may use any segment.
    ClientRun(u64),
    /// This preset is being restored.
    Restore(Name),
    /// This action is open.
    Action(TagPath),
    /// This tag is on its way to a setpoint or to its safe value.
    Move(TagPath),
    /// `takeover = "safe"` would switch this output off.
    SafeValue(TagPath),
    /// `takeover = "reassert"` would overwrite the value that the device has.
    Reassertion(TagPath),
    /// `takeover = "hold"` would lock this output, which is in use.
    Hold(TagPath),
    /// The owner reaches this device, and the home node does not.
    NoPath(Name),
}

impl Disturbance {
    const fn tag(&self) -> Option<&TagPath> {
        match self {
            Self::Trip { input: tag, .. }
            | Self::Action(tag)
            | Self::Move(tag)
            | Self::SafeValue(tag)
            | Self::Reassertion(tag)
            | Self::Hold(tag) => Some(tag),
            Self::Unopened(_)
            | Self::Run(_)
            | Self::OtherRun(_)
            | Self::ClientRun(_)
            | Self::Restore(_)
            | Self::NoPath(_) => None,
        }
    }
}

impl Machine {
    /// Returns what a handover to any node would disturb. Visits the segment's tags.
    pub fn disturbances(&self, segment: &str) -> BTreeSet<Disturbance> {
        let mut disturbances: BTreeSet<_> = self.find_disturbances(segment).collect();

        let lost = self.devices_lost_at_handover(segment);
        for (interlock, spec) in &self.site.interlocks {
            let is_listed = || self.tripping_input(interlock, segment).is_some();
            if lost.is_empty() || is_listed() {
                continue;
            }

            let inputs = interlock_inputs(&self.site, spec).into_iter();
            let mut inputs = inputs.map(|input| input.path);
            if let Some(input) = inputs.find(|input| lost.contains(input.device())) {
                let interlock = interlock.clone();
                disturbances.insert(Disturbance::Trip { interlock, input });
            }
        }

        // No takeover policy applies to those devices. Their outputs stay as they are.
        disturbances.retain(|found| {
            let is_lost = found.tag().is_some_and(|tag| lost.contains(tag.device()));
            !is_lost || matches!(found, Disturbance::Trip { .. })
        });
        disturbances.extend(lost.into_iter().map(Disturbance::Unopened));
        disturbances
    }

    /// Returns the devices that the owner opens, and that the node which would follow it may not.
    fn devices_lost_at_handover(&self, segment: &str) -> BTreeSet<Name> {
        let ownership = self.ownerships.stored(segment);
        let Some((name, _)) = self.site.segments.get_key_value(segment) else {
            return BTreeSet::new();
        };

        let input = self.placement_input_for(
            &self.site,
            name,
            ownership,
            &NodeLoads::of(&self.site, &self.ownerships),
        );
        let successor = ownership
            .owner
            .and_then(|owner| suitable_successor(&input, owner));
        let Some(successor) = successor else {
            return BTreeSet::new();
        };

        let by_owner = self.unopened_by_owner(segment);
        let by_successor = self.unopened_devices(successor, segment).into_keys();
        by_successor
            .filter(|device| !by_owner.contains_key(device))
            .collect()
    }

    /// Returns what keeps a segment from a home node that could own it, apart from `failback`.
    pub fn return_waits_for(&self, segment: &str) -> BTreeSet<Disturbance> {
        let Some((name, _)) = self.site.segments.get_key_value(segment) else {
            return BTreeSet::new();
        };

        // The loads do not affect a return.
        let input = self.placement_input(name, self.ownership(segment), &NodeLoads::default());
        self.disturbances_of_return(segment, &input).collect()
    }

    /// The search is lazy, because placement needs only the first result. It costs nothing for a
    /// segment that is at home.
    pub(super) fn disturbances_of_return<'a>(
        &'a self,
        segment: &'a str,
        input: &PlacementInput,
    ) -> Box<dyn Iterator<Item = Disturbance> + 'a> {
        let (Some(owner), Some(home)) = (input.owner, optional_return(input)) else {
            return Box::new(std::iter::empty());
        };
        if self.feature_level < FeatureLevel::Five {
            return Box::new(std::iter::empty());
        }

        let missed_by_owner = self.paths.missed_by(segment, owner);
        let lost = self
            .paths
            .missed_by(segment, home)
            .difference(missed_by_owner);
        let paths = lost.cloned().map(Disturbance::NoPath);

        // The owner does nothing for a device that it may not open, so nothing there is disturbed.
        let unopened = self.unopened_devices(owner, segment);
        let others = self.find_disturbances(segment).filter(move |found| {
            found
                .tag()
                .is_none_or(|tag| !unopened.contains_key(tag.device()))
        });
        Box::new(paths.chain(others))
    }

    fn find_disturbances<'a>(&'a self, segment: &'a str) -> impl Iterator<Item = Disturbance> + 'a {
        let commands = self
            .outstanding(segment)
            .filter_map(move |record| self.disturbed_command(record));

        let forcings = self
            .interlocks
            .unfinished
            .keys()
            .filter(move |tag| tag.segment() == segment)
            .map(|tag| Disturbance::Move(tag.clone()));

        let restores = self
            .restores
            .iter()
            .filter(move |restore| {
                restore.is_active()
                    && self.uses_segment(&Work::Restore(restore.request.id), segment)
            })
            .map(|restore| Disturbance::Restore(restore.request.preset.clone()));

        let runs = self
            .site
            .devices
            .keys()
            .filter_map(move |device| self.disturbed_run(device, segment));

        let client_runs = self
            .run_records
            .deadlines
            .keys()
            .copied()
            .map(Disturbance::ClientRun);

        let outputs = self
            .site
            .tags_of(segment)
            .filter(|(_, device, _)| !device.has_program_tags())
            .filter_map(move |(tag, _, spec)| self.disturbed_output(tag, spec));

        let trips = self.site.interlocks.keys().filter_map(move |interlock| {
            let input = self.tripping_input(interlock, segment)?;
            let interlock = interlock.clone();
            Some(Disturbance::Trip { interlock, input })
        });

        commands
            .chain(forcings)
            .chain(restores)
            .chain(runs)
            .chain(client_runs)
            .chain(outputs)
            .chain(trips)
    }

    /// A plain write does not count. The next owner completes it, and a client that writes all the
    /// time would keep the segment away for good.
    fn disturbed_command(&self, record: &TagCommand) -> Option<Disturbance> {
        if record.kind == CommandKind::Action {
            return Some(Disturbance::Action(record.tag.clone()));
        }

        let (_, spec) = self.site.tag(&record.tag)?;
        // A long setter is a move, too.
        let is_move =
            spec.stop.is_some() || spec.done.is_some() || self.active_ramp(&record.tag).is_some();
        let is_stopped_by_policy = matches!(spec.takeover, Takeover::Safe | Takeover::Hold);

        let is_disturbed = is_move || is_stopped_by_policy;
        is_disturbed.then(|| Disturbance::Move(record.tag.clone()))
    }

    fn disturbed_run(&self, device: &Name, segment: &str) -> Option<Disturbance> {
        if !is_program(&self.site, device)
            || !self
                .run_records
                .is_program_busy(&self.site, &self.runs, &self.setpoints, device)
        {
            return None;
        }

        if self.uses_segment(&Work::Program(device.clone()), segment) {
            Some(Disturbance::Run(device.clone()))
        } else {
            Some(Disturbance::OtherRun(device.clone()))
        }
    }

    fn uses_segment(&self, work: &Work, segment: &str) -> bool {
        self.tags_used_by(work)
            .iter()
            .any(|tag| tag.segment() == segment)
    }

    fn disturbed_output(&self, tag: TagPath, spec: &TagSpec) -> Option<Disturbance> {
        // Only the owner sees a change at the front panel, or a safe value that is still on its way.
        let is_differing = self.differing_outputs(tag.segment()).contains(&tag);

        if is_differing
            && self.feature_level >= FeatureLevel::Six
            && self.forcing_interlock(&tag).is_some()
        {
            return Some(Disturbance::Move(tag));
        }

        match spec.takeover {
            Takeover::Reassert if is_differing => Some(Disturbance::Reassertion(tag)),
            Takeover::Safe if is_differing || self.may_be_on(&tag) => {
                Some(Disturbance::SafeValue(tag))
            }
            Takeover::Hold if self.may_be_on(&tag) && self.hold(&tag).is_none() => {
                Some(Disturbance::Hold(tag))
            }
            Takeover::Reassert
                if self.is_setpoint_lost(&tag) && !self.drifts.was_driven_safe(&tag) =>
            {
                Some(Disturbance::Reassertion(tag))
            }
            _ => None,
        }
    }

    /// Returns whether a tag has been set, and is not known to have its safe value.
    pub(super) fn may_be_on(&self, tag: &TagPath) -> bool {
        let Some(setpoint) = self.setpoints.get(tag) else {
            return false;
        };

        let is_set_safe = is_safe_value(&self.site, tag, &setpoint.value);
        if is_set_safe && self.is_setpoint_lost(tag) {
            return true;
        }

        let has_arrived = matches!(
            setpoint.state,
            CommandState::Written | CommandState::Verified
        );
        let is_off = self.drifts.was_driven_safe(tag) || (is_set_safe && has_arrived);
        !is_off
    }
}
