//! Sends the further changes of an alarm that a route with `states` needs. That key requires
//! feature level 6.
//!
//! The recipient of such a route keeps an incident open until it is told of the end. It must
//! therefore also learn of an alarm that ends while it is hidden, or that is removed.

use super::announce::notification_text;
use crate::context::Context;
use crate::notifications::{Notification, Outbox};
use labkeeper_alarm::{Alarm, State, Transition};
use labkeeper_model::site::{IncidentState, RouteSpec};
use labkeeper_model::{AlarmId, Name, msg};
use std::collections::BTreeSet;

impl Outbox {
    /// Handles a transition that no other route is told of.
    pub(super) fn update_incidents(
        &mut self,
        context: &Context,
        segments: &BTreeSet<Name>,
        id: &AlarmId,
        alarm: &Alarm,
        transition: Transition,
        occurrence: u64,
    ) {
        if !context.site.routes.values().any(has_incidents) {
            return;
        }

        let is_active = alarm.condition.is_active();
        let (transition, state, text) = match transition {
            Transition::Ack if is_active => (
                transition,
                alarm.state(),
                msg!(alarm_acknowledged, occurrence),
            ),
            Transition::Cleared | Transition::ClearedLatched => {
                (transition, alarm.state(), msg!(alarm_cleared))
            }
            Transition::Removed if is_active => {
                (Transition::Cleared, State::Normal, msg!(alarm_removed))
            }
            _ => return,
        };

        let notification = Notification {
            alarm: id.clone(),
            occurrence,
            transition: transition.as_str(),
            state: state.to_string(),
            priority: alarm.priority,
            segments: segments.clone(),
            text: notification_text(context, id, alarm, text, false),
        };
        if transition == Transition::Ack {
            self.notify_told_routes(context, &notification, alarm.raised, takes_acknowledgements);
        } else {
            self.notify_told_routes(context, &notification, alarm.raised, has_incidents);
        }
    }
}

fn has_incidents(route: &RouteSpec) -> bool {
    !route.states.is_empty()
}

fn takes_acknowledgements(route: &RouteSpec) -> bool {
    route
        .states
        .contains_key(IncidentState::Acknowledged.as_str())
}
