//! Describes how a new site configuration interrupts devices, for `site plan`. It uses the same
//! decision as the owners. Does no I/O.

use crate::run_interruptions::{RunEffects, list, setpoint_text};
use labkeeper_field::capabilities;
use labkeeper_field::segment::reconfigure::SegmentEdit;
use labkeeper_machine::{CommandKind, Machine, TagCommand};
use labkeeper_model::site::{DeviceSpec, Renames, SiteSpec, Takeover};
use labkeeper_model::{CommandState, Name, TagPath};
use labkeeper_proto::v1;
use std::collections::{BTreeMap, BTreeSet};

/// The effect of a new configuration on all segments.
pub(crate) struct SiteEdit<'a> {
    old: &'a SiteSpec,
    new: &'a SiteSpec,
    /// The segments that keep their epoch. The others are taken over again.
    segments: BTreeMap<&'a Name, SegmentEdit>,
}

impl<'a> SiteEdit<'a> {
    /// `moves` is the result of [`Machine::moves_that_raise_epochs`].
    pub(crate) fn new(
        old: &'a SiteSpec,
        new: &'a SiteSpec,
        moves: &BTreeSet<(Name, Name)>,
    ) -> Self {
        let segments = old
            .segments
            .keys()
            .filter(|segment| !moves.iter().any(|(_, to)| to == *segment));
        Self {
            old,
            new,
            segments: segments
                .map(|segment| (segment, SegmentEdit::new(old, new, segment.as_str())))
                .collect(),
        }
    }

    /// Returns whether the connection to a device's address stays open.
    pub(crate) fn keeps_connection(&self, device: &DeviceSpec) -> bool {
        self.segments
            .get(&device.segment)
            .is_some_and(|edit| edit.keeps_connection(&device.address))
    }

    /// Returns one entry for each device that stops or restarts, and for each program whose run
    /// uses such a device.
    pub(crate) fn interruptions(&self, machine: &Machine) -> Vec<v1::Interruption> {
        let ended = machine.commands_ended_by(self.new);
        let mut commands: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
        for command in self
            .old
            .segments
            .keys()
            .flat_map(|segment| machine.outstanding(segment.as_str()))
        {
            let is_cancelled = ended.contains(&command.id) || self.new.tag(&command.tag).is_none();
            let effect = if self.is_ended_by_policy(command) {
                Some(format!("the command for {} ends", command.tag.tag()))
            } else {
                Self::effect_on_command(command, is_cancelled)
            };
            commands
                .entry(command.tag.device())
                .or_default()
                .extend(effect);
        }

        let successors: BTreeMap<_, _> = self
            .old
            .segments
            .keys()
            .filter_map(|segment| Some((segment, machine.successor_under(self.new, segment)?)))
            .collect();

        let mut of_devices: BTreeMap<&str, String> = BTreeMap::new();
        for (name, device) in &self.old.devices {
            let handover = || {
                Some(format!(
                    "it restarts when its segment moves to {}",
                    machine.node_name(*successors.get(&device.segment)?)
                ))
            };
            if let Some(effect) = self.effect_on_device(name, device).or_else(handover) {
                of_devices.insert(name.as_str(), effect);
            }
        }

        let runs = RunEffects::new(machine, self.new, of_devices.keys().copied().collect());
        let renames = self.new.renames();
        let mut interruptions = Vec::new();
        for (name, device) in &self.old.devices {
            let mut effects = Vec::new();
            if let Some(effect) = of_devices.remove(name.as_str()) {
                effects.push(effect);
                effects.extend(commands.remove(name.as_str()).unwrap_or_default());
                effects.extend(self.policies(machine, name));
                effects.extend(self.abandoned_outputs(machine, (name, device), &renames, &runs));
            }
            effects.extend(runs.describe(name));

            if !effects.is_empty() {
                interruptions.push(v1::Interruption {
                    device: name.to_string(),
                    description: effects.join("; "),
                });
            }
        }

        interruptions
    }

    /// Names the outputs of an instrument that the site stops controlling while their setpoint is
    /// not the safe value.
    fn abandoned_outputs(
        &self,
        machine: &Machine,
        (name, device): (&Name, &DeviceSpec),
        renames: &Renames,
        runs: &RunEffects<'_>,
    ) -> Option<String> {
        if !capabilities(device).has_instrument {
            return None;
        }

        let successor = self.new.devices.get(name);
        let mut outputs = Vec::new();
        for (tag, spec) in device.tags.iter() {
            let path = TagPath::new(&device.segment, name, tag);
            let stays_writable = successor
                .and_then(|device| device.tags.get(tag))
                .is_some_and(|spec| spec.access.is_writable());
            if stays_writable || renames.contains_key(&path) || runs.is_cleaned_up(&path) {
                continue;
            }

            // An open command has a sentence of its own.
            let is_left_on = machine.setpoint(&path).is_some_and(|setpoint| {
                !spec.is_safe(&setpoint.value)
                    && !machine
                        .outstanding(device.segment.as_str())
                        .any(|command| command.id == setpoint.command_id)
            });
            if is_left_on && let Some(value) = setpoint_text(machine, &path) {
                outputs.push(format!("{tag} (set to {value})"));
            }
        }

        (!outputs.is_empty()).then(|| format!("nothing switches off {}", list(outputs)))
    }

    fn effect_on_device(&self, name: &Name, old: &DeviceSpec) -> Option<String> {
        let Some(new) = self.new.devices.get(name) else {
            return Some("it is removed".into());
        };
        if new.segment != old.segment {
            return Some(format!("it restarts in the segment {}", new.segment));
        }
        let Some(edit) = self.segments.get(&old.segment) else {
            return Some(
                "it restarts, because its segment needs a new epoch for a device that moves there"
                    .into(),
            );
        };

        let reconnects = capabilities(old).has_instrument && !edit.keeps_connection(&old.address);
        edit.changed.contains(name).then(|| {
            if reconnects {
                "its driver restarts and reconnects"
            } else {
                "its driver restarts"
            }
            .into()
        })
    }

    fn is_ended_by_policy(&self, command: &TagCommand) -> bool {
        let tag = self.new.tag(&command.tag);
        let Some(((_, spec), target)) = tag.zip(command.accepted.as_ref()) else {
            return false;
        };
        let has_started =
            command.kind == CommandKind::Setpoint && command.state() != CommandState::Committed;
        has_started && spec.takeover == Takeover::Safe && !spec.is_safe(target)
    }

    fn effect_on_command(command: &TagCommand, is_cancelled: bool) -> Option<String> {
        let tag = command.tag.tag();
        match command.kind {
            CommandKind::Action if command.state() == CommandState::Dispatched => {
                Some(format!("the running action {tag} is interrupted"))
            }
            CommandKind::Setpoint if command.state() == CommandState::Written => {
                let fate = if is_cancelled {
                    "is cancelled"
                } else {
                    "stays open"
                };
                Some(format!(
                    "the command for {tag} {fate}, and the device continues to its setpoint"
                ))
            }
            _ if is_cancelled => Some(format!("the command for {tag} is cancelled")),
            CommandKind::Setpoint => Some(format!("the command for {tag} pauses")),
            CommandKind::Action => None,
        }
    }

    /// Names the setpoints whose takeover policy may write or hold them.
    fn policies(&self, machine: &Machine, name: &Name) -> Option<String> {
        let device = self.new.devices.get(name)?;
        let has_setpoint = |tag: &Name| {
            machine
                .setpoint(&TagPath::new(&device.segment, name, tag))
                .is_some()
        };
        let tags = device
            .tags
            .iter()
            .filter(|(tag, spec)| spec.takeover != Takeover::Adopt && has_setpoint(tag));
        let tags: Vec<&str> = tags.map(|(tag, _)| tag.as_str()).collect();

        (!tags.is_empty()).then(|| format!("the takeover policy applies to {}", tags.join(", ")))
    }
}
