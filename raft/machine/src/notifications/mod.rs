//! Notifications about alarms, which stay in the state until they are delivered.
//!
//! ```text
//!   alarm --announced change--> one notification for each matching route ----a node sends----> sent: removed
//!                                           ^   \__ failed: retry at `next`, with backoff --ATTEMPTS_MAX--> given up:
//!                                           +________________________________________|          system/notify-failed/ROUTE
//! ```
//!
//! From feature level 4 on, a notification is not given up while its alarm is active. The route's
//! alarm is raised after `ATTEMPTS_BEFORE_ALARM` attempts (`ATTEMPTS_MAX` below level 5), or at once
//! after a permanent refusal.
//!
//! A notification enters the state in the same entry as the change of its alarm, so none is lost
//! with a leader. If a leader fails after sending and before the entry that records the delivery,
//! the notification is sent again. Each carries a key that is the same on every node, so the
//! recipient can detect the duplicate.
//!
//! A change that is not announced (shelved, suppressed, out of service, diagnostic, a further cycle
//! of a chattering alarm) creates no notification. The exception is a route with `resolved`, which
//! is notified each time a shown alarm is raised or cleared. Otherwise its recipient would treat an
//! active alarm as resolved.
//!
//! This module does not deal with HTTP or mail.

mod attempt;
mod outbox;
mod repeat;
mod route;
mod zone;

pub use attempt::{NodeFailure, OpenAttempt};
pub use outbox::{ATTEMPTS_MAX, GIVEN_UP_MAX, OUTBOX_MAX, Outbox, PendingNotification, RouteStats};
pub use repeat::{Repeat, RepeatTimers};

use crate::alarms::Alarms;
use crate::audit::{AuditEvent, AuditLog, SYSTEM_ACTOR};
use crate::cluster::nodes::Nodes;
use crate::context::Context;
use crate::ownership::session::Sessions;
use crate::reply::{Effect, Rejection, Reply};
use crate::text::{ACTOR_LEN_MAX, MESSAGE_LEN_MAX, REASON_LEN_MAX, check_len, truncate};
use crate::{FeatureLevel, Machine};
use labkeeper_model::site::{Priority, RouteSpec, ZoneOffsets};
use labkeeper_model::{AlarmId, ErrorCode, Message, Name, SystemAlarm, Timestamp, msg};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The nodes' reports on the delivery of notifications. A report about a notification that has
/// left the outbox is ignored, so a retry is harmless.
#[derive(Clone, Debug, PartialEq)]
pub enum NotificationCommand {
    /// The notifications were delivered.
    Sent { numbers: Vec<u64> },
    /// A delivery attempt failed.
    Failed {
        /// The number of the notification.
        number: u64,
        /// The number of the attempt, from 1. A report about any attempt but the next one is
        /// ignored.
        attempt: u32,
        error: String,
    },
    /// Like `Failed`, for a refusal that a user must correct. From feature level 4 on.
    FailedPermanently {
        number: u64,
        attempt: u32,
        error: String,
    },
    /// One node has failed. It replaces the two reports above from feature level 5 on.
    NodeFailed(NodeFailure),
    /// The webhook has received a notification whose mail is still pending. This keeps the next
    /// leader from posting it again.
    Posted {
        /// The number of the notification.
        number: u64,
    },
    /// The mail server rejects some recipients of a route, while the others get the mail.
    RecipientsRefused {
        route: Name,
        /// The rejected recipients and the cause; empty if all recipients are reached.
        error: String,
    },
    /// A route's webhook has accepted a test notification. From feature level 3 on.
    TestResponse {
        route: Name,
        /// The start of the response's body.
        text: String,
    },
    /// The leader has looked up the site's time zone. From feature level 6 on.
    ZoneOffsets(ZoneOffsets),
}

/// A change of an alarm that routes may have to be notified of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notification {
    pub alarm: AlarmId,
    pub occurrence: u64,
    /// The transition, as the alarm journal names it.
    pub transition: &'static str,
    /// The alarm's state after the transition.
    pub state: String,
    pub priority: Priority,
    /// The segments that the alarm belongs to.
    pub segments: BTreeSet<Name>,
    pub text: Message,
}

/// The prefix of the transitions that mean that an alarm has cleared.
pub const CLEARED_PREFIX: &str = "CLEARED";
/// The transition of an acknowledgement.
pub const ACK_TRANSITION: &str = "ACK";
/// The transition that marks a test notification.
pub const TEST_TRANSITION: &str = "TEST";
/// The transition that marks the repeat of an unacknowledged alarm.
pub const REPEAT_TRANSITION: &str = "REPEATED";
/// Number of failed attempts after which a route's alarm is raised. Their backoff adds up to 75 s.
/// A server restarts in that time, and another person can still act on the undelivered alarm.
const ATTEMPTS_BEFORE_ALARM: u32 = 5;

impl Outbox {
    pub(crate) fn apply(
        &mut self,
        context: &Context,
        alarms: &Alarms,
        nodes: &Nodes,
        sessions: &Sessions,
        command: NotificationCommand,
    ) -> Result<Reply, Rejection> {
        match command {
            NotificationCommand::Sent { numbers } => {
                for number in numbers {
                    self.record_delivery(context, nodes, number);
                }
            }
            NotificationCommand::Failed {
                number,
                attempt,
                error,
            } => self.record_failed_attempt(context, alarms, number, attempt, error, false),
            NotificationCommand::FailedPermanently {
                number,
                attempt,
                error,
            } => self.record_failed_attempt(context, alarms, number, attempt, error, true),
            NotificationCommand::NodeFailed(failure) => {
                self.record_node_failure(context, alarms, nodes, sessions, failure)
            }
            NotificationCommand::Posted { number } => {
                for earlier in self.overtaken_by(context, number) {
                    self.mark_posted(earlier.number);
                }
                self.mark_posted(number);
            }
            NotificationCommand::RecipientsRefused { route, error }
                if context.site.routes.contains_key(&route) =>
            {
                self.set_refused_recipients(&route, truncate(error, MESSAGE_LEN_MAX));
            }
            NotificationCommand::TestResponse { route, text }
                if context.site.routes.contains_key(&route) =>
            {
                self.set_test_response(&route, truncate(text, MESSAGE_LEN_MAX));
            }
            NotificationCommand::ZoneOffsets(table) => {
                self.record_zone_offsets(context, alarms, table)
            }
            // The route has been removed since.
            NotificationCommand::RecipientsRefused { .. }
            | NotificationCommand::TestResponse { .. } => {}
        }

        Ok(Reply::Done)
    }

    /// Returns the failed notifications that must not arrive after this one.
    fn overtaken_by(&self, context: &Context, number: u64) -> Vec<Arc<PendingNotification>> {
        let Some(later) = self
            .pending()
            .get(&number)
            .filter(|later| keeps_order(context, &later.route))
        else {
            return vec![];
        };

        self.pending()
            .values()
            .filter(|earlier| earlier.attempts > 0 && earlier.precedes(later))
            .cloned()
            .collect()
    }

    pub(crate) fn queue(&mut self, context: &Context, route: &Name, notification: &Notification) {
        // A message names one segment, which must be one that its route has asked for.
        let mut notification = notification.clone();
        if let Some(spec) = context.site.routes.get(route)
            && !spec.segments.is_empty()
        {
            notification
                .segments
                .retain(|segment| spec.segments.contains(segment));
        }

        self.push(
            route,
            &notification,
            context.applied,
            context.time,
            context.feature_level,
        );
        if keeps_order(context, route) {
            self.retry_predecessor(context.time);
        }
    }

    fn record_delivery(&mut self, context: &Context, nodes: &Nodes, number: u64) {
        self.record_failed_senders(nodes, number);
        for earlier in self.overtaken_by(context, number) {
            self.abandon(&earlier, msg!(notification_overtaken));
        }

        if context.feature_level >= FeatureLevel::Four {
            self.mark_sent_and_recover(number, context.time, context.feature_level);
        } else {
            self.mark_sent(number, context.time);
        }
    }

    fn record_failed_attempt(
        &mut self,
        context: &Context,
        alarms: &Alarms,
        number: u64,
        attempt: u32,
        error: String,
        is_permanent: bool,
    ) {
        let error = truncate(error, MESSAGE_LEN_MAX);
        if context.feature_level < FeatureLevel::Four {
            self.mark_failed(number, attempt, &error, context.time);
            return;
        }

        let is_refused = is_permanent && context.feature_level >= FeatureLevel::Six;
        let Some(pending) = self.reschedule(number, attempt, &error, is_refused, context.time)
        else {
            return;
        };

        let keeps_failing = if context.feature_level >= FeatureLevel::Five {
            attempt >= ATTEMPTS_BEFORE_ALARM
        } else {
            attempt >= ATTEMPTS_MAX
        };
        if attempt >= ATTEMPTS_MAX && !self.announces_active_alarm(alarms, &pending) {
            self.give_up(&pending, msg!(failed_after_attempts, error, attempt));
        } else if (is_permanent || keeps_failing) && !pending.is_about_own_route() {
            self.set_failing(&pending.route, error.into());
        }
    }

    /// Returns whether a notification is its route's latest one about an active alarm. A recurring
    /// alarm thus cannot fill the outbox.
    fn announces_active_alarm(&self, alarms: &Alarms, pending: &PendingNotification) -> bool {
        let alarm = alarms.records().get(&pending.alarm);
        let is_active = alarm.is_some_and(|alarm| alarm.condition.is_active());
        if !is_active || pending.transition.starts_with(CLEARED_PREFIX) {
            return false;
        }

        !self
            .pending()
            .values()
            .filter(|other| other.number > pending.number)
            .any(|other| other.route == pending.route && other.alarm == pending.alarm)
    }

    /// Queues a test notification for one route, regardless of the route's filters. It tests only
    /// the delivery.
    pub(crate) fn test_route(
        &mut self,
        context: &Context,
        route: &Name,
        actor: &str,
        reason: &str,
        audit: &mut AuditLog,
    ) -> Result<Reply, Rejection> {
        check_len("the actor", actor, ACTOR_LEN_MAX)?;
        check_len("the reason", reason, REASON_LEN_MAX)?;
        if !context.site.routes.contains_key(route) {
            return Err(Rejection::new(
                ErrorCode::UnknownRoute,
                msg!(unknown_route, route),
            ));
        }

        let alarm = AlarmId::notify_test(route);
        let text = context.stored(msg!(route_test, actor, route, reason), MESSAGE_LEN_MAX);
        let notification = Notification {
            alarm,
            occurrence: 0,
            transition: TEST_TRANSITION,
            state: String::new(),
            priority: Priority::Diagnostic,
            segments: BTreeSet::new(),
            text,
        };
        self.push(
            route,
            &notification,
            context.applied,
            context.time,
            context.feature_level,
        );

        let event = AuditEvent {
            actor,
            action: "notify",
            target: route.as_str(),
            detail: msg!(route_tested),
            reason,
        };
        audit.write(context, event);
        Ok(Reply::Done)
    }

    /// Returns the routes that send a notification at this time.
    pub(crate) fn routes_for(
        &self,
        context: &Context,
        notification: &Notification,
        at: Timestamp,
    ) -> Vec<Name> {
        let ignores_filters = self.is_unheard_route_failure(context, notification, at);

        let mut routes = Vec::new();
        for (name, spec) in &context.site.routes {
            let is_fallback = ignores_filters
                && route::is_in_hours(spec, at, self.offsets(&context.site))
                && notification.alarm != AlarmId::notify_failed(name);
            if is_fallback || route::accepts(spec, notification, at, self.offsets(&context.site)) {
                routes.push(name.clone());
            }
        }
        routes
    }

    /// Returns whether a notification is about a failing route, and matches no other working route.
    /// On a site whose routes all have filters, nobody would learn of the failure.
    fn is_unheard_route_failure(
        &self,
        context: &Context,
        notification: &Notification,
        at: Timestamp,
    ) -> bool {
        let is_subject = |name: &Name| notification.alarm == AlarmId::notify_failed(name);
        if context.feature_level < FeatureLevel::Five || !context.site.routes.keys().any(is_subject)
        {
            return false;
        }

        !context.site.routes.iter().any(|(name, spec)| {
            let stats = self.routes().get(name);
            let is_working = stats.is_none_or(|stats| stats.failing.is_none());
            is_working
                && !is_subject(name)
                && route::accepts(spec, notification, at, self.offsets(&context.site))
        })
    }

    /// Queues a notification once for each route that sends it.
    pub(crate) fn notify(&mut self, context: &Context, notification: &Notification) {
        for route in self.routes_for(context, notification, context.time) {
            self.queue(context, &route, notification);
        }
    }

    /// Queues a notification for each route that `is_selected` and whose filters matched at
    /// `raised_at`, when the alarm was raised. A route with `repeat` may also have sent the alarm
    /// later.
    pub(crate) fn notify_told_routes(
        &mut self,
        context: &Context,
        notification: &Notification,
        raised_at: Timestamp,
        is_selected: fn(&RouteSpec) -> bool,
    ) {
        let site = &context.site;
        for (route, spec) in site.routes.iter().filter(|(_, spec)| is_selected(spec)) {
            let mut sent_at = raised_at;
            if spec.repeat.is_some()
                && let Some(schedule) = route::schedule(spec, self.offsets(&context.site))
            {
                sent_at = schedule
                    .first_between(raised_at, context.time)
                    .unwrap_or(context.time);
            }

            if self
                .routes_for(context, notification, sent_at)
                .contains(route)
            {
                self.queue(context, route, notification);
            }
        }
    }
}

impl Machine {
    /// Returns the pending notifications, oldest first.
    pub fn pending_notifications(&self) -> impl Iterator<Item = &Arc<PendingNotification>> {
        self.notifications.pending().values()
    }

    /// Returns the notifications whose delivery was given up, oldest first.
    pub fn given_up_notifications(&self) -> impl Iterator<Item = &Arc<PendingNotification>> {
        self.notifications.given_up().iter()
    }

    /// Returns the delivery statistics of each configured route, ordered by name.
    pub fn route_stats(&self) -> impl Iterator<Item = (&Name, RouteStats)> {
        let stats_of = |route: &Name| {
            self.notifications
                .routes()
                .get(route)
                .cloned()
                .unwrap_or_default()
        };
        self.site
            .routes
            .keys()
            .map(move |route| (route, stats_of(route)))
    }

    /// Returns when the next delivery attempt is due; `None` if no notification is pending.
    pub fn next_notification_at(&self) -> Option<Timestamp> {
        self.pending_notifications()
            .map(|pending| pending.next)
            .min()
    }

    /// Runs after each command. Drops the data of removed routes, and raises and clears the alarms
    /// about failing routes. Raising such an alarm queues further notifications. The loop still
    /// terminates, because each route's alarm is raised only once.
    pub(crate) fn update_route_alarms(&mut self, effects: &mut Vec<Effect>) {
        if effects.contains(&Effect::SiteChanged) {
            let site = Arc::clone(&self.site);
            self.notifications
                .retain_routes(|route| site.routes.contains_key(route));
            self.notifications
                .reconfigure_repeats(&self.context(), &self.alarms);
        }

        while let Some(route) = self.notifications.pop_dirty_route() {
            self.update_route_alarm(&route, effects);
        }
    }

    fn update_route_alarm(&mut self, route: &Name, effects: &mut Vec<Effect>) {
        let alarm = AlarmId::notify_failed(route);
        let error = self
            .notifications
            .routes()
            .get(route)
            .and_then(|stats| stats.failing.clone());
        let was_active = self
            .alarm(&alarm)
            .is_some_and(|stored| stored.reported().active.is_some());
        if was_active == error.is_some() {
            return;
        }

        let (text, detail) = match &error {
            Some(error) => {
                let text = msg!(route_failing, route, error);
                (text.clone(), text)
            }
            None => (Message::default(), msg!(route_recovered)),
        };
        self.write_audit(AuditEvent {
            actor: SYSTEM_ACTOR,
            action: "notify",
            target: route.as_str(),
            detail,
            reason: "",
        });

        self.set_internal_alarm(
            &alarm,
            error.is_some(),
            SystemAlarm::NotifyFailed.priority(),
            text,
            effects,
        );
    }
}

/// Returns whether a route's recipient tracks the state of alarms, and must therefore get their
/// changes in order.
fn keeps_order(context: &Context, route: &Name) -> bool {
    context.feature_level >= FeatureLevel::Four
        && context
            .site
            .routes
            .get(route)
            .is_some_and(|spec| spec.resolved)
}
