//! Repeats unacknowledged alarms on the routes that have the key `repeat`, which needs feature
//! level 5.
//!
//! Each unacknowledged alarm has one timer for each such route. The route's filters apply when the
//! timer fires. It also fires when the route's hours begin, so a new shift gets the open alarms.

use super::{OUTBOX_MAX, Outbox, route};
use crate::Machine;
use crate::alarms::{Alarms, repeat_notification};
use crate::cluster::time_correction::TimeStep;
use crate::context::Context;
use labkeeper_alarm::{Ack, Alarm};
use labkeeper_model::site::{RouteSpec, ZoneOffset};
use labkeeper_model::{AlarmId, Name, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// The number of pending notifications from which repeats are skipped. The other half of the outbox
/// stays free, so that repeats do not displace the first notification of an alarm.
const PENDING_MAX: usize = OUTBOX_MAX / 2;

/// An alarm that a route repeats.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Repeat {
    pub route: Name,
    pub alarm: AlarmId,
}

/// The time at which each repeat is due.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RepeatTimers {
    due: BTreeMap<Repeat, Timestamp>,
    /// An index of `due`.
    by_time: BTreeSet<(Timestamp, Repeat)>,
}

impl RepeatTimers {
    /// Returns all timers.
    pub fn due(&self) -> &BTreeMap<Repeat, Timestamp> {
        &self.due
    }

    /// Starts or moves a timer.
    pub fn set(&mut self, repeat: Repeat, due: Timestamp) {
        self.remove(&repeat);
        self.by_time.insert((due, repeat.clone()));
        self.due.insert(repeat, due);
    }

    fn remove(&mut self, repeat: &Repeat) {
        if let Some(due) = self.due.remove(repeat) {
            self.by_time.remove(&(due, repeat.clone()));
        }
    }

    pub(crate) fn next_timer(&self) -> Option<Timestamp> {
        self.by_time.first().map(|(due, _)| *due)
    }

    fn pop_due(&mut self, now: Timestamp) -> Option<Repeat> {
        if self.next_timer()? > now {
            return None;
        }

        let (_, repeat) = self.by_time.pop_first()?;
        self.due.remove(&repeat);
        Some(repeat)
    }

    pub(super) fn correct_times(&mut self, step: TimeStep) {
        for (repeat, mut due) in std::mem::take(self).due {
            step.adjust_timer(&mut due);
            self.set(repeat, due);
        }
    }
}

/// Returns when a route next repeats an alarm. The interval alone could miss the route's hours every
/// time, as a daily repeat of an alarm from the night would.
fn next_repeat(spec: &RouteSpec, now: Timestamp, offsets: &[ZoneOffset]) -> Timestamp {
    let after_interval = now.saturating_add(spec.repeat.unwrap_or_default());
    let start = route::schedule(spec, offsets).and_then(|schedule| schedule.next_start(now));

    start.map_or(after_interval, |start| start.min(after_interval))
}

impl Outbox {
    /// Starts or ends the timers of an alarm that has changed. An announcement restarts them.
    pub(crate) fn update_repeats(
        &mut self,
        context: &Context,
        id: &AlarmId,
        alarm: &Alarm,
        is_announced: bool,
    ) {
        for (route, spec) in &context.site.routes {
            if spec.repeat.is_none() {
                continue;
            }
            let repeat = Repeat {
                route: route.clone(),
                alarm: id.clone(),
            };

            if alarm.ack != Ack::Unacked {
                self.repeats.remove(&repeat);
            } else if is_announced || !self.repeats.due.contains_key(&repeat) {
                let due = next_repeat(spec, context.time, self.offsets(&context.site));
                self.repeats.set(repeat, due);
            }
        }
    }

    /// Applies a new site configuration to the alarms that are already unacknowledged. An edit never
    /// postpones a repeat.
    pub(super) fn reconfigure_repeats(&mut self, context: &Context, alarms: &Alarms) {
        let before = std::mem::take(&mut self.repeats);
        if context
            .site
            .routes
            .values()
            .all(|spec| spec.repeat.is_none())
        {
            return;
        }

        for (id, alarm) in alarms.records().clone() {
            self.update_repeats(context, &id, &alarm, false);
        }

        let timers = &mut self.repeats;
        for (repeat, due) in before.due {
            if timers.due.get(&repeat).is_some_and(|new| due < *new) {
                timers.set(repeat, due);
            }
        }
    }

    /// Returns whether the outbox takes a repeat. A failing route must not collect them.
    fn has_room_for(&self, repeat: &Repeat) -> bool {
        if self.pending().len() >= PENDING_MAX {
            return false;
        }

        !self
            .pending()
            .values()
            .any(|pending| pending.route == repeat.route && pending.alarm == repeat.alarm)
    }
}

impl Machine {
    pub(crate) fn fire_repeat_timers(&mut self) {
        while let Some(repeat) = self.notifications.repeats.pop_due(self.time) {
            self.fire_repeat(&repeat);
        }
    }

    fn fire_repeat(&mut self, repeat: &Repeat) {
        let context = self.context();
        let Some(spec) = context.site.routes.get(&repeat.route) else {
            return;
        };
        let Some(alarm) = self.alarms.records().get(&repeat.alarm).cloned() else {
            return;
        };

        // A timer that is due at once would fire without end.
        let next = next_repeat(spec, self.time, self.zone_offsets());
        if alarm.ack != Ack::Unacked || next <= self.time {
            return;
        }
        self.notifications.repeats.set(repeat.clone(), next);

        // A recipient that was told of the end would take a repeat for a new start.
        let is_resolved = spec.resolved && !alarm.condition.is_active();
        if is_resolved || !alarm.is_shown() || !self.notifications.has_room_for(repeat) {
            return;
        }

        let segments = self.alarm_segments(&repeat.alarm, &alarm);
        let notification = repeat_notification(&context, &segments, &repeat.alarm, &alarm);
        if self
            .notifications
            .routes_for(&context, &notification, self.time)
            .contains(&repeat.route)
        {
            self.notifications
                .queue(&context, &repeat.route, &notification);
        }
    }
}
