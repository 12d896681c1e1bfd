//! Announces each new cause of a system alarm, from feature level 5 on.
//!
//! A new cause begins a new occurrence, also while the alarm is active or acknowledged. So does
//! a higher priority. A new text alone announces nothing. The causes are replicated, so a takeover
//! repeats none of them.
//!
//! A more urgent priority compares as smaller.

use super::SystemReport;
use super::announce::notification_text;
use super::rules::recurs_only_after_user_action;
use crate::context::Context;
use crate::notifications::{Notification, Outbox};
use crate::reply::Effect;
use crate::text::{MESSAGE_LEN_MAX, truncate};
use crate::{FeatureLevel, Machine};
use labkeeper_alarm::{Alarm, CAUSES_MAX, Event, State, Transition};
use labkeeper_model::site::Priority;
use labkeeper_model::{AlarmId, Message, Name, Timestamp, msg};
use std::collections::BTreeSet;
use std::sync::Arc;

impl Outbox {
    /// Ends an alarm for the routes that track states, and would miss its end at a lower priority.
    fn resolve_above(
        &mut self,
        context: &Context,
        segments: &BTreeSet<Name>,
        id: &AlarmId,
        alarm: &Alarm,
        lower: Priority,
    ) {
        let notification = Notification {
            alarm: id.clone(),
            occurrence: alarm.occurrence,
            transition: Transition::Cleared.as_str(),
            state: State::Normal.to_string(),
            priority: alarm.priority,
            segments: segments.clone(),
            text: notification_text(context, id, alarm, msg!(alarm_cleared), false),
        };

        let site = &context.site;
        let told = self.routes_for(context, &notification, alarm.raised);
        for (route, spec) in &site.routes {
            let would_miss_end = spec.resolved && spec.min_priority < lower;
            if would_miss_end && told.contains(route) {
                self.queue(context, route, &notification);
            }
        }
    }
}

impl Machine {
    /// Keeps an alarm active for as long as it has causes. It is level-triggered.
    pub(crate) fn set_alarm_causes(
        &mut self,
        id: &AlarmId,
        causes: BTreeSet<String>,
        priority: Priority,
        text: impl Into<Message>,
        effects: &mut Vec<Effect>,
    ) {
        if causes.is_empty() || self.feature_level < FeatureLevel::Five {
            self.set_internal_alarm(id, !causes.is_empty(), priority, text, effects);
        } else {
            self.raise_with_causes(id, causes, priority, text.into(), effects);
        }
    }

    /// Announces a one-time event. If the same cause recurs within a minute, and the alarm is still
    /// unacknowledged, only the text changes.
    pub(crate) fn raise_event(
        &mut self,
        id: &AlarmId,
        cause: &str,
        priority: Priority,
        text: impl Into<Message>,
        effects: &mut Vec<Effect>,
    ) {
        if self.feature_level < FeatureLevel::Five {
            // Clearing the alarm first makes the event a new activation.
            self.set_internal_alarm(id, false, priority, "", effects);
            self.set_internal_alarm(id, true, priority, text, effects);
            return;
        }

        let mut record = self.alarms.record_or_new(id, priority);
        let is_active = record.reported().active.is_some();
        let is_more_urgent = priority < record.priority;
        let is_new = !is_active || is_more_urgent || record.is_new_cause(cause, self.time);

        // The cause of an event ends at once, but an earlier event stays as urgent as it was.
        record.causes.set([cause.to_owned()].into(), self.time);
        record.causes.set(BTreeSet::new(), self.time);
        record.priority = if is_active {
            priority.min(record.priority)
        } else {
            priority
        };
        record.text = self.stored(text, MESSAGE_LEN_MAX);
        self.store_causes(id, record, is_new, effects);
    }

    /// Like [`Self::raise_event`], for an event that a node reports. Below feature level 5, it only
    /// replaces the text of an active alarm.
    pub(super) fn raise_reported_event(
        &mut self,
        id: &AlarmId,
        cause: &str,
        text: impl Into<Message>,
        effects: &mut Vec<Effect>,
    ) {
        if self.feature_level < FeatureLevel::Five {
            self.set_system_alarm(id, true, text, effects);
        } else {
            self.raise_event(id, cause, self.priority_for(id), text, effects);
        }
    }

    /// Applies a report that the caller has authorized.
    pub(super) fn apply_system_report(&mut self, report: SystemReport, effects: &mut Vec<Effect>) {
        let id = &report.alarm;
        if !report.active || self.feature_level < FeatureLevel::Five {
            return self.set_system_alarm(id, report.active, report.text, effects);
        }

        let priority = report.priority.unwrap_or_else(|| self.priority_for(id));
        self.raise_with_causes(id, report.causes, priority, report.text.into(), effects);
    }

    fn raise_with_causes(
        &mut self,
        id: &AlarmId,
        causes: BTreeSet<String>,
        priority: Priority,
        text: Message,
        effects: &mut Vec<Effect>,
    ) {
        let causes: BTreeSet<String> = causes
            .into_iter()
            .take(CAUSES_MAX)
            .map(|cause| truncate(cause, MESSAGE_LEN_MAX))
            .collect();
        let before = self.alarms.record_or_new(id, priority);

        let mut announceable = causes.clone();
        announceable.retain(|cause| !self.repeats_announced_loss(cause));

        // Other paused work may have kept the alarm active while this work was resumed.
        let present = &before.causes.present;
        let has_further_cause = !present.is_empty() && !causes.is_subset(present);
        let is_new = needs_announcement(self.time, &before, &announceable, priority)
            || (has_further_cause && recurs_only_after_user_action(&self.site, id));

        let is_less_urgent = priority > before.priority;
        let is_more_urgent = priority < before.priority;
        if is_less_urgent && before.condition.is_active() {
            let segments = self.alarm_segments(id, &before);
            self.notifications
                .resolve_above(&self.context(), &segments, id, &before, priority);
        } else if is_more_urgent && !is_new {
            // An unannounced cycle reopens the alarm for the routes that were told of its end.
            self.set_internal_alarm(id, false, before.priority, "", effects);
        }
        if !is_new {
            self.set_internal_alarm(id, true, priority, text.clone(), effects);
        }

        let mut record = self.alarms.record_or_new(id, priority);
        if record.causes.present != causes {
            record.causes.set(causes, self.time);
        }
        record.priority = priority;
        record.text = self.stored(text, MESSAGE_LEN_MAX);
        self.store_causes(id, record, is_new, effects);
    }

    /// Stores an alarm's record. If `is_new`, it also announces a new occurrence.
    fn store_causes(
        &mut self,
        id: &AlarmId,
        record: Alarm,
        is_new: bool,
        effects: &mut Vec<Effect>,
    ) {
        if is_new {
            self.alarms.insert(id.clone(), Arc::new(record));
            // Only an operator's action can be refused.
            let _ = self.apply_alarm_event(id, Event::NewCause, effects);
        } else if self.alarms.get(id).is_some_and(|stored| **stored != record) {
            self.alarms.insert(id.clone(), Arc::new(record));
            effects.push(Effect::AlarmChanged { alarm: id.clone() });
        }
    }
}

fn needs_announcement(
    now: Timestamp,
    alarm: &Alarm,
    causes: &BTreeSet<String>,
    priority: Priority,
) -> bool {
    let is_active = alarm.reported().active.is_some();
    let is_more_urgent = priority < alarm.priority;

    // An alarm from a lower feature level has announced its causes without storing them.
    if is_active && alarm.causes.present.is_empty() {
        return is_more_urgent;
    }
    if causes.iter().any(|cause| alarm.is_new_cause(cause, now)) {
        return true;
    }

    // A cause that chatters brings its priority back with it each time.
    let has_returned_cause = is_active && !causes.is_subset(&alarm.causes.present);
    is_more_urgent && !has_returned_cause
}
