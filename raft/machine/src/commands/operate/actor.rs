//! The rules for actors, which are Python drivers without an instrument (ADR 0085). All of them
//! need feature level 4.
//!
//! - An actor's state is the setpoints of its tags. The report that ends an action also stores what
//!   the action has assigned.
//! - Its timers are such setpoints, and move with a correction of the time.
//! - A call that would close a cycle of waiting actors is rejected.
//! - A lost message raises `system/message-lost/DEVICE`.

use crate::cluster::time_correction::TimeStep;
use crate::commands::admission::invalid_value_error;
use crate::reply::Effect;
use crate::state::{CommandKind, Setpoint, TagCommand};
use crate::{FeatureLevel, Machine};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{
    CommandId, CommandState, ErrorCode, Message, Name, Revision, SystemAlarm, TagPath, Timestamp,
    Value, msg,
};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// How the sender of an action waits for its outcome.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ActionSender {
    /// A client, which is expected to follow the outcome.
    #[default]
    Client,
    /// The sender does not wait, so only an alarm can report a failure.
    Cast,
    /// This actor runs nothing else until the action has ended, or until `wait` has passed.
    Blocked { device: Name, wait: Duration },
}

/// A value that an action has assigned to a tag of its own device.
#[derive(Clone, Debug, PartialEq)]
pub struct Assignment {
    pub tag: Name,
    pub value: Value,
    /// The revision of the tag's setpoint when the action started.
    pub revision: Revision,
}

impl Machine {
    /// Returns whether a tag belongs to an actor, and the site's feature level has the rules for
    /// actors.
    pub fn is_actor_tag(&self, tag: &TagPath) -> bool {
        self.feature_level() >= FeatureLevel::Four
            && self
                .site
                .tag(tag)
                .is_some_and(|(device, _)| device.is_actor())
    }

    /// Stores all assignments of an action that has returned.
    ///
    /// # Errors
    /// Returns why a tag does not accept its value. Nothing is stored then.
    pub(crate) fn store_assignments(
        &mut self,
        id: &CommandId,
        assignments: &[Assignment],
        effects: &mut Vec<Effect>,
    ) -> Result<(), Message> {
        let Some(action) = self
            .commands
            .get(id)
            .filter(|record| record.kind == CommandKind::Action)
            .cloned()
        else {
            return Ok(());
        };

        // All values are checked before the first one is stored.
        let accepted = assignments
            .iter()
            .map(|assignment| accept_assignment(&self.site, &action, assignment))
            .collect::<Result<Vec<_>, _>>()?;
        for ((tag, value), assignment) in accepted.into_iter().zip(assignments) {
            let revision = self
                .setpoints
                .get(&tag)
                .map_or(Revision(0), |setpoint| setpoint.revision);
            if let Some(waiting) = self.outstanding_setpoint_command(&tag) {
                // A setpoint that was committed during the action follows it, unless it can only
                // expire.
                let is_newer = revision != assignment.revision;
                let record = self.commands.get(&waiting);
                if is_newer && record.is_some_and(|record| record.deadline > self.time) {
                    continue;
                }

                self.end_command(
                    &waiting,
                    CommandState::Superseded,
                    (ErrorCode::Superseded, msg!(superseded_by, id)),
                    effects,
                );
            }

            let setpoint = Setpoint {
                value,
                revision: revision.next(),
                command_id: *id,
                actor: action.actor.clone(),
                reason: action.reason.clone(),
                state: CommandState::Verified,
                time: self.new_setpoint_time(),
            };
            self.interlocks
                .replace_forcing(&self.site, &tag, &setpoint.value);
            self.setpoints.insert(tag.clone(), Arc::new(setpoint));
            self.drifts.end(&tag, effects);
            self.operate.ramps.remove(&tag);
            effects.push(Effect::TagChanged { tag });
        }

        Ok(())
    }

    /// Keeps the remaining time of each running timer across a correction of the time. The timer
    /// `NAME` is an action, and the setpoint of `NAME_due` is its due time in seconds.
    pub(crate) fn adjust_actor_timers(&mut self, step: TimeStep, effects: &mut Vec<Effect>) {
        let mut shift = Timestamp(0);
        step.adjust_timer(&mut shift);

        for (tag, setpoint) in &mut self.setpoints {
            let Some(action) = tag.tag().strip_suffix("_due") else {
                continue;
            };
            let Some((device, _)) = self.site.tag(tag) else {
                continue;
            };

            let is_timer = device.is_actor()
                && device
                    .tags
                    .get(action)
                    .is_some_and(|spec| spec.action.is_some());
            // A value that a user has set must stay that of its command.
            let is_assigned = self
                .commands
                .get(&setpoint.command_id)
                .is_none_or(|record| record.kind == CommandKind::Action);

            if let Value::F64(due) = setpoint.value
                && is_timer
                && is_assigned
                && due > 0.0
            {
                let setpoint = Arc::make_mut(setpoint);
                setpoint.value = Value::F64((due + shift.as_millis() as f64 / 1e3).max(1.0));
                // The process has the old value until its next action, so the setpoint does not
                // count as verified.
                setpoint.state = CommandState::Written;
                effects.push(Effect::TagChanged { tag: tag.clone() });
            }
        }
    }

    /// Returns the error for a call of `tag` whose actor already waits for the sender, directly or
    /// through other actors.
    pub(super) fn find_deadlock(&self, sender: &ActionSender, tag: &TagPath) -> Option<Message> {
        let ActionSender::Blocked { device: caller, .. } = sender else {
            return None;
        };

        let waits: Vec<(&Name, &TagPath)> = self
            .commands
            .all_outstanding()
            .filter_map(|record| Some((self.blocked_actor(record)?, &record.tag)))
            .collect();

        let mut visited = BTreeSet::new();
        let mut chains = VecDeque::from([(tag, format!("{caller} -> {tag}"))]);
        while let Some((last, chain)) = chains.pop_front() {
            if last.device() == caller.as_str() {
                return Some(msg!(deadlock, chain));
            }
            if visited.insert(last.device()) {
                let calls = waits
                    .iter()
                    .filter(|(actor, _)| actor.as_str() == last.device());
                chains.extend(calls.map(|(_, next)| (*next, format!("{chain} -> {next}"))));
            }
        }

        None
    }

    /// Returns the actor that still waits for a command. A takeover ends the process that was
    /// waiting.
    fn blocked_actor<'a>(&self, record: &'a TagCommand) -> Option<&'a Name> {
        let ActionSender::Blocked { device, wait } = &record.call.sender else {
            return None;
        };

        let (_, sent) = *record.steps.first()?;
        let owned_since = self
            .ownerships
            .stored(self.site.devices.get(device)?.segment.as_str())
            .since;
        let has_returned = record.state() == CommandState::Written;
        (!has_returned && owned_since <= sent && self.time < sent.saturating_add(*wait))
            .then_some(device)
    }

    /// Raises the alarm for an accepted cast that has failed, and for any command that has expired
    /// in an actor's mailbox.
    pub(crate) fn raise_if_message_lost(&mut self, id: &CommandId, effects: &mut Vec<Effect>) {
        let Some(record) = self
            .commands
            .get(id)
            .filter(|record| record.accepted.is_some())
        else {
            return;
        };

        let is_cast = record.call.sender == ActionSender::Cast;
        let is_lost = match record.state() {
            CommandState::Expired => is_cast || self.is_actor_tag(&record.tag),
            CommandState::Failed | CommandState::VerifyFailed => is_cast,
            CommandState::Cancelled => is_cast && self.site.tag(&record.tag).is_none(),
            _ => false,
        };
        if !is_lost {
            return;
        }
        let Some((_, cause)) = &record.error else {
            return;
        };

        let text = msg!(message_lost, record.id, record.actor, record.tag, cause);
        let Some(alarm) = SystemAlarm::MessageLost.try_id(record.tag.device()) else {
            return;
        };
        let tag = record.tag.clone();
        self.raise_event(
            &alarm,
            tag.as_str(),
            SystemAlarm::MessageLost.priority(),
            text,
            effects,
        );
    }
}

fn accept_assignment(
    site: &SiteSpec,
    action: &TagCommand,
    assignment: &Assignment,
) -> Result<(TagPath, Value), Message> {
    let unknown = || msg!(unknown_tag, assignment.tag);
    let (name, device) = site
        .devices
        .get_key_value(action.tag.device())
        .ok_or_else(unknown)?;
    let spec = device
        .tags
        .get(&assignment.tag)
        .filter(|spec| spec.action.is_none())
        .ok_or_else(unknown)?;
    let tag = TagPath::new(&device.segment, name, &assignment.tag);
    let value = spec
        .accept(&assignment.value)
        .map_err(|error| invalid_value_error(&tag, spec, &assignment.value, &error).1)?;
    Ok((tag, value))
}
