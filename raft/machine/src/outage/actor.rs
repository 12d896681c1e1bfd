//! Suspends what an actor would do without a user after an outage: its timers, and the messages
//! that were already in its mailbox.

use super::Work;
use crate::reply::Effect;
use crate::{CommandKind, Machine, RequestOrigin, TagCommand};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{CommandId, CommandState, ErrorCode, Name, TagPath, Value, msg};
use std::sync::Arc;

impl Machine {
    /// Returns whether a device is an actor with a running timer or a waiting message.
    pub(super) fn has_actor_work(&self, actor: &Name) -> bool {
        let Some(device) = self
            .site
            .devices
            .get(actor)
            .filter(|device| device.is_actor())
        else {
            return false;
        };

        let is_waiting = |record: &Arc<TagCommand>| {
            record.tag.device() == actor.as_str()
                && record.deadline > self.time
                && self.is_in_mailbox(record)
        };

        !self.running_timers(actor).is_empty()
            || self.outstanding(device.segment.as_str()).any(is_waiting)
    }

    /// Returns the tags `NAME_due` of an actor's running timers.
    pub fn running_timers(&self, actor: &Name) -> Vec<TagPath> {
        let is_running = |tag: &TagPath| {
            self.setpoints
                .get(tag)
                .and_then(|due| due.value.as_f64())
                .is_some_and(|due| due > 0.0)
        };

        actions_of(&self.site, actor)
            .iter()
            .filter_map(|action| due_tag(&self.site, action))
            .filter(is_running)
            .collect()
    }

    fn is_in_mailbox(&self, record: &TagCommand) -> bool {
        record.kind == CommandKind::Action
            && record.state() == CommandState::Committed
            && !self.is_stop(record)
    }

    /// Returns whether a message waits for its suspended actor. An expiry has the value false, and
    /// a user's call of a timer has true.
    pub(super) fn is_suspended_message(&self, record: &TagCommand) -> bool {
        if self.outages.work.is_empty() || !self.is_in_mailbox(record) {
            return false;
        }

        let outage = Name::new(record.tag.device())
            .ok()
            .and_then(|actor| self.suspension(&Work::Actor(actor)));
        let is_earlier_timer = || {
            due_tag(&self.site, &record.tag).is_some_and(|due| !self.was_set_since_takeover(&due))
        };

        outage.is_some_and(|outage| {
            record.log_index < outage.index
                || (record.accepted == Some(Value::Bool(false)) && is_earlier_timer())
        })
    }

    /// A timer that a new message has started does not wait. It may have to switch off what that
    /// message has switched on.
    fn was_set_since_takeover(&self, due: &TagPath) -> bool {
        let time = self.setpoints.get(due).and_then(|setpoint| setpoint.time);
        time.zip(self.takeovers.of_segment(due.segment()).next())
            .is_some_and(|(time, takeover)| time > takeover.assigned)
    }

    /// Cancels the timers and the suspended messages of an actor.
    pub(super) fn end_actor_work(
        &mut self,
        actor: &Name,
        origin: &RequestOrigin,
        effects: &mut Vec<Effect>,
    ) {
        let messages: Vec<CommandId> = self
            .commands
            .all_outstanding()
            .filter(|record| record.tag.device() == actor.as_str())
            .filter(|record| self.is_suspended_message(record))
            .map(|record| record.id)
            .collect();
        for id in messages {
            self.end_command(
                &id,
                CommandState::Cancelled,
                (ErrorCode::Cancelled, msg!(ended_after_outage, origin.actor)),
                effects,
            );
        }

        for tag in self.running_timers(actor) {
            self.adopt_reading(
                &tag,
                Value::F64(0.0),
                (&origin.actor, &origin.reason),
                effects,
            );
            // The process has the old value until its next action, so the setpoint does not count
            // as verified.
            if let Some(setpoint) = self.setpoints.get_mut(&tag) {
                Arc::make_mut(setpoint).state = CommandState::Written;
            }
            effects.push(Effect::TagChanged { tag });
        }

        self.outages.work.remove(&Work::Actor(actor.clone()));
    }
}

pub(super) fn actions_of(site: &SiteSpec, actor: &Name) -> Vec<TagPath> {
    let Some(device) = site.devices.get(actor) else {
        return Vec::new();
    };

    let actions = device.tags.iter().filter(|(_, spec)| spec.action.is_some());
    actions
        .map(|(name, _)| TagPath::new(&device.segment, actor, name))
        .collect()
}

/// Returns the tag with the due time, if an action is a timer.
fn due_tag(site: &SiteSpec, action: &TagPath) -> Option<TagPath> {
    TagPath::parse(&format!("{action}_due"))
        .ok()
        .filter(|due| site.tag(due).is_some())
}
