//! Turns the changes of an alarm into notifications. The caller passes the alarm's segments, which
//! depend on many parts of the state.

use super::row_text;
use super::rules::configured_alarm;
use crate::FeatureLevel;
use crate::context::Context;
use crate::notifications::{Notification, Outbox, REPEAT_TRANSITION};
use crate::text::MESSAGE_LEN_MAX;
use labkeeper_alarm::{Alarm, JournalRow, Transition};
use labkeeper_model::message::Argument;
use labkeeper_model::{AlarmId, Message, Name, Value, msg};
use std::collections::BTreeSet;

/// The smallest reading that a notification gives without an exponent. The zeros of a pressure such
/// as 0.00000002 mbar are easy to miscount.
const PLAIN_READING_MIN: f64 = 1e-3;

impl Outbox {
    /// Queues the notifications for a row of the journal.
    pub(super) fn announce(
        &mut self,
        context: &Context,
        segments: &BTreeSet<Name>,
        id: &AlarmId,
        alarm: &Alarm,
        row: &JournalRow,
    ) {
        let is_cleared = matches!(
            row.transition,
            Transition::Cleared | Transition::ClearedLatched
        );
        let is_for_resolved_routes =
            alarm.is_shown() && (is_cleared || row.transition == Transition::Raised);
        let is_sent = row.announced
            || (is_for_resolved_routes && context.site.routes.values().any(|route| route.resolved));
        if is_sent {
            let notification = Notification {
                alarm: id.clone(),
                occurrence: row.occurrence,
                transition: row.transition.as_str(),
                state: row.state.to_string(),
                priority: alarm.priority,
                segments: segments.clone(),
                text: if is_cleared {
                    notification_text(context, id, alarm, msg!(alarm_cleared), false)
                } else {
                    notification_text(context, id, alarm, row_text(alarm, row), true)
                },
            };
            if row.announced {
                self.notify(context, &notification);
            } else {
                self.notify_told_routes(context, &notification, alarm.raised, |route| {
                    route.resolved
                });
            }
        } else {
            self.update_incidents(context, segments, id, alarm, row.transition, row.occurrence);
        }
    }
}

fn needs_exponent(level: FeatureLevel, reading: f64) -> bool {
    let is_small = reading != 0.0 && reading.abs() < PLAIN_READING_MIN;
    is_small && level >= FeatureLevel::Five
}

/// Returns the text of a notification: the alarm id, the reading, `text`, and the configured
/// guidance if `with_guidance` is set.
pub(super) fn notification_text(
    context: &Context,
    id: &AlarmId,
    alarm: &Alarm,
    text: Message,
    with_guidance: bool,
) -> Message {
    let configured = configured_alarm(&context.site, id);
    let tag = configured.as_ref().map(|configured| configured.tag);
    let unit = tag.map_or("", |tag| tag.unit.as_str());
    let has_bounds = tag.is_some_and(|tag| tag.range_bounds().next().is_some());

    let value = alarm.value.as_ref().map(|value| match value {
        // A number that is beyond its instrument's range is given in words, without a unit.
        Value::Text(side) if has_bounds => side.clone(),
        Value::F64(number) if needs_exponent(context.feature_level, *number) => {
            crate::text::with_unit(&format!("{number:e}"), unit)
        }
        _ => crate::text::with_unit(&crate::text::tag_value(tag, value), unit),
    });

    let action = configured
        .map(|configured| configured.spec.guidance.action.clone())
        .filter(|action| with_guidance && !action.is_empty());
    let text = Some(text).filter(|text| !text.as_stored().is_empty());

    let parts = [
        Some(id.to_message()),
        value.map(Message::from),
        text,
        action.map(Message::from),
    ];
    context.stored(
        Message::join(parts.into_iter().flatten(), ": "),
        MESSAGE_LEN_MAX,
    )
}

/// Returns the notification that repeats an unacknowledged alarm.
pub(crate) fn repeat_notification(
    context: &Context,
    segments: &BTreeSet<Name>,
    id: &AlarmId,
    alarm: &Alarm,
) -> Notification {
    let is_active = alarm.condition.is_active();
    let mut text = if is_active {
        msg!(repeat_of_active_alarm)
    } else {
        msg!(repeat_of_ended_alarm)
    };
    if !alarm.text.as_stored().is_empty() {
        text = Message::join([text, alarm.text.clone()], ": ");
    }

    Notification {
        alarm: id.clone(),
        occurrence: alarm.occurrence,
        transition: REPEAT_TRANSITION,
        state: alarm.state().to_string(),
        priority: alarm.priority,
        segments: segments.clone(),
        text: notification_text(context, id, alarm, text, is_active),
    }
}
