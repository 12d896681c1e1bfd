//! The outbox: pending notifications with their retry times, notifications that were given up, and
//! statistics for each route.

use super::{Notification, OpenAttempt, RepeatTimers};
use crate::FeatureLevel;
use crate::text::{DETAIL_LEN_MAX, stored};
use labkeeper_model::site::{Priority, ZoneOffsets};
use labkeeper_model::{AlarmId, LogIndex, Message, Name, Timestamp, msg};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// Maximum number of pending notifications. It covers a flood of 300 alarms on three routes. Each
/// takes at most 2 KB (259 bytes for the alarm id, and three texts of 500 bytes), so a full outbox
/// takes 2 MB.
pub const OUTBOX_MAX: usize = 1_000;
/// Number of failed attempts after which a notification can be given up. With the backoff below,
/// they take half an hour, which is longer than the maintenance of a mail server.
pub const ATTEMPTS_MAX: u32 = 10;
/// Maximum number of stored notifications whose delivery was abandoned. It is as many as an
/// operator would read after an overnight outage. They take at most 150 KB.
pub const GIVEN_UP_MAX: usize = 100;
/// Backoff after the first failed attempt. It doubles with each further one: 5, 10, 20, 40, 80,
/// 160, 320 s.
const BACKOFF_MIN: Duration = Duration::from_secs(5);
/// Maximum backoff. It caps the values of 640 s and more.
const BACKOFF_MAX: Duration = Duration::from_secs(600);

/// A notification for one route.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingNotification {
    /// Starts at 1, and counts all notifications that the site has ever had.
    pub number: u64,
    pub route: Name,
    pub alarm: AlarmId,
    pub occurrence: u64,
    /// The transition, as the alarm journal names it; [`super::TEST_TRANSITION`] for a test.
    pub transition: String,
    /// The alarm's state after the transition.
    pub state: String,
    pub priority: Priority,
    /// The first of the alarm's segments that the route accepts.
    pub segment: Option<Name>,
    pub text: Message,
    /// The log entry in which the alarm changed.
    pub log_index: LogIndex,
    /// When the alarm changed, in site time.
    pub at: Timestamp,
    /// The number of failed attempts.
    pub attempts: u32,
    /// When the next attempt is due. In an open attempt, when the current node got its turn.
    pub next: Timestamp,
    /// Why the last attempt failed, or why the delivery was given up; empty before the first
    /// failure.
    pub error: Message,
    /// Whether the last attempt failed for a cause that a user must correct. From feature level 6
    /// on.
    pub is_refused: bool,
    /// Whether the webhook has received the notification, so that only the mail is pending.
    pub posted: bool,
    /// Whether the mail server has accepted the notification, so that only the webhook is pending.
    pub mailed: bool,
    /// The current attempt, if a node has failed in it and another one has its turn.
    pub open_attempt: Option<OpenAttempt>,
}

impl PendingNotification {
    /// Returns the idempotency key, by which a recipient detects duplicates. It is the same for
    /// every attempt on every node, and unique to this notification. It includes the log index,
    /// because an occurrence may be announced more than once.
    pub fn key(&self) -> String {
        Self::key_of(
            &self.alarm,
            self.occurrence,
            &self.transition,
            &self.route,
            self.log_index,
        )
    }

    /// Returns whether the notification is about the failure of its own route.
    pub fn is_about_own_route(&self) -> bool {
        self.alarm == AlarmId::notify_failed(&self.route)
    }

    /// Returns whether this is an earlier notification about the same alarm on the same route.
    /// Tests are independent of each other.
    pub fn precedes(&self, later: &Self) -> bool {
        self.number < later.number
            && self.route == later.route
            && self.alarm == later.alarm
            && self.transition != super::TEST_TRANSITION
    }

    /// Builds the idempotency key from its parts.
    pub fn key_of(
        alarm: &AlarmId,
        occurrence: u64,
        transition: &str,
        route: &Name,
        log_index: LogIndex,
    ) -> String {
        format!("{alarm}#{occurrence}#{transition}#{route}#{log_index}")
    }
}

/// The delivery statistics of a route since it was configured.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RouteStats {
    /// The number of delivered notifications.
    pub sent: u64,
    /// When the last delivery was recorded.
    pub last_sent_at: Option<Timestamp>,
    /// The number of notifications that were given up.
    pub given_up: u64,
    /// The cause of the route's alarm, while that is active.
    pub failing: Option<Message>,
    /// The recipients that the mail server rejects, and the cause.
    pub refused: Option<String>,
    /// The start of the webhook's response to the last test that it accepted.
    pub test_response: Option<String>,
    /// The nodes that failed before another one made the last delivery, and their errors.
    pub failed_senders: Option<String>,
}

/// The notification part of the state.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Outbox {
    /// By number, so oldest first.
    pending: BTreeMap<u64, Arc<PendingNotification>>,
    /// Number of the last notification; 0 before the first.
    last: u64,
    /// Oldest first.
    given_up: VecDeque<Arc<PendingNotification>>,
    /// Only for routes that have been used.
    routes: BTreeMap<Name, RouteStats>,
    /// The routes whose alarm needs an update. Empty between entries.
    dirty_routes: BTreeSet<Name>,
    /// When the unacknowledged alarms are sent again.
    pub repeats: RepeatTimers,
    /// The offsets of the site's time zone, once a route has needed them.
    pub zone_offsets: Option<ZoneOffsets>,
}

impl Outbox {
    /// Adjusts the times of pending notifications after the site's time was corrected.
    pub(crate) fn correct_times(&mut self, step: crate::cluster::time_correction::TimeStep) {
        for pending in self.pending.values_mut().map(Arc::make_mut) {
            step.adjust_date(&mut pending.at);
            step.adjust_timer(&mut pending.next);
        }
        self.repeats.correct_times(step);
    }

    /// Drops all pending notifications.
    pub(crate) fn drop_pending(&mut self) {
        self.pending.clear();
    }

    /// Builds the outbox from the parts of a dump. If a list exceeds its limit, the newest
    /// notifications are kept.
    pub fn restore(
        pending: Vec<PendingNotification>,
        last: u64,
        given_up: Vec<PendingNotification>,
        routes: BTreeMap<Name, RouteStats>,
    ) -> Self {
        let mut pending: BTreeMap<_, _> = pending
            .into_iter()
            .map(|pending| (pending.number, Arc::new(pending)))
            .collect();
        while pending.len() > OUTBOX_MAX {
            pending.pop_first();
        }

        let last = pending.keys().next_back().copied().unwrap_or(0).max(last);
        let excess = given_up.len().saturating_sub(GIVEN_UP_MAX);
        let given_up = given_up.into_iter().skip(excess).map(Arc::new).collect();

        Self {
            pending,
            last,
            given_up,
            routes,
            dirty_routes: BTreeSet::new(),
            repeats: RepeatTimers::default(),
            zone_offsets: None,
        }
    }

    /// Returns the pending notifications by number.
    pub fn pending(&self) -> &BTreeMap<u64, Arc<PendingNotification>> {
        &self.pending
    }

    /// Returns the number of the last notification; 0 before the first.
    pub fn last(&self) -> u64 {
        self.last
    }

    /// Returns the notifications that were given up, oldest first.
    pub fn given_up(&self) -> &VecDeque<Arc<PendingNotification>> {
        &self.given_up
    }

    /// Returns the statistics of the routes that have been used.
    pub fn routes(&self) -> &BTreeMap<Name, RouteStats> {
        &self.routes
    }

    /// Queues a notification for a route. If the outbox is full, one notification is given up.
    pub(super) fn push(
        &mut self,
        route: &Name,
        notification: &Notification,
        log_index: LogIndex,
        now: Timestamp,
        level: FeatureLevel,
    ) {
        // The number saturates after 2^64 notifications, which takes half a million years at one
        // per microsecond.
        self.last = self.last.saturating_add(1);
        let pending = PendingNotification {
            number: self.last,
            route: route.clone(),
            alarm: notification.alarm.clone(),
            occurrence: notification.occurrence,
            transition: notification.transition.to_owned(),
            state: notification.state.clone(),
            priority: notification.priority,
            segment: notification.segments.first().cloned(),
            text: notification.text.clone(),
            log_index,
            at: now,
            attempts: 0,
            next: now,
            error: Message::default(),
            is_refused: false,
            posted: false,
            mailed: false,
            open_attempt: None,
        };
        self.pending.insert(self.last, Arc::new(pending));

        if self.pending.len() > OUTBOX_MAX
            && let Some(displaced) = self.least_needed(level)
        {
            let error = stored(msg!(outbox_full, OUTBOX_MAX), level, DETAIL_LEN_MAX);
            self.give_up(&displaced, error);
        }
    }

    /// Returns the oldest notification of the lowest priority in the longest backlog. The urgent
    /// notifications of a broken route must not displace those of a route that works. Below feature
    /// level 6, only the age counts.
    fn least_needed(&self, level: FeatureLevel) -> Option<Arc<PendingNotification>> {
        let mut all = self.pending.values();
        if level < FeatureLevel::Six {
            return all.next().cloned();
        }

        let mut backlogs: BTreeMap<&Name, usize> = BTreeMap::new();
        for pending in all.clone() {
            let backlog = backlogs.entry(&pending.route).or_default();
            *backlog = backlog.saturating_add(1);
        }

        all.max_by_key(|pending| {
            let backlog = backlogs.get(&pending.route);
            (backlog, pending.priority, Reverse(pending.number))
        })
        .cloned()
    }

    /// Stores a changed copy of a pending notification.
    pub(super) fn replace(&mut self, pending: PendingNotification) {
        self.pending.insert(pending.number, Arc::new(pending));
    }

    /// Makes the predecessor of the newest notification due, so that the two can arrive in order.
    pub(super) fn retry_predecessor(&mut self, now: Timestamp) {
        let Some(newest) = self.pending.get(&self.last).cloned() else {
            return;
        };

        if let Some(earlier) = self
            .pending
            .values_mut()
            .rfind(|earlier| earlier.precedes(&newest))
        {
            Arc::make_mut(earlier).next = now;
        }
    }

    /// Removes a notification that was delivered.
    pub(super) fn mark_sent(&mut self, number: u64, now: Timestamp) {
        let Some(pending) = self.pending.remove(&number) else {
            return;
        };

        let stats = self.routes.entry(pending.route.clone()).or_default();
        stats.sent = stats.sent.saturating_add(1);
        stats.last_sent_at = Some(now);
        stats.failing = None;
        self.dirty_routes.insert(pending.route.clone());
    }

    /// Like [`Self::mark_sent`], but the route keeps failing while a notification with the alarm's
    /// cause is pending. Otherwise one message that the server always refuses would raise the alarm
    /// again at each retry. Such notifications become due at once. From feature level 6 on, all of
    /// the route's failed ones do, because a server can word each refusal differently.
    pub(super) fn mark_sent_and_recover(
        &mut self,
        number: u64,
        now: Timestamp,
        level: FeatureLevel,
    ) {
        let Some(route) = self
            .pending
            .get(&number)
            .map(|pending| pending.route.clone())
        else {
            return;
        };

        let cause = self
            .routes
            .get(&route)
            .and_then(|stats| stats.failing.clone());
        self.mark_sent(number, now);
        let Some(cause) = cause else { return };

        // The route works, so a failed notification about its own failure is obsolete.
        self.pending.retain(|_, pending| {
            !(pending.route == route && pending.attempts > 0 && pending.is_about_own_route())
        });

        let mut is_failing = false;
        for pending in self
            .pending
            .values_mut()
            .filter(|pending| pending.route == route)
        {
            let has_cause = pending.error == cause;
            let is_waiting = pending.next > now;
            if has_cause || (is_waiting && level >= FeatureLevel::Six) {
                Arc::make_mut(pending).next = now;
            }
            is_failing |= has_cause;
        }
        if is_failing {
            self.set_failing(&route, cause);
        }
    }

    /// Schedules a retry after a failed attempt, or gives up after the last one. This is the rule
    /// below feature level 4.
    pub(super) fn mark_failed(&mut self, number: u64, attempt: u32, error: &str, now: Timestamp) {
        let rescheduled = self.reschedule(number, attempt, error, false, now);

        if let Some(last) = rescheduled
            && attempt >= ATTEMPTS_MAX
        {
            self.give_up(
                &last,
                stored(
                    msg!(failed_at_attempt, error, attempt, ATTEMPTS_MAX),
                    FeatureLevel::Three,
                    DETAIL_LEN_MAX,
                ),
            );
        }
    }

    /// Schedules a retry after a failed attempt. Returns the notification, or `None` if the report
    /// is outdated.
    pub(super) fn reschedule(
        &mut self,
        number: u64,
        attempt: u32,
        error: &str,
        is_refused: bool,
        now: Timestamp,
    ) -> Option<Arc<PendingNotification>> {
        let pending = self.pending.get_mut(&number)?;
        if pending.attempts.saturating_add(1) != attempt {
            return None;
        }

        let backoff = BACKOFF_MIN
            .saturating_mul(1 << attempt.saturating_sub(1).min(31))
            .min(BACKOFF_MAX);
        let rescheduled = PendingNotification {
            attempts: attempt,
            open_attempt: None,
            next: now.saturating_add(backoff),
            error: error.into(),
            is_refused,
            ..PendingNotification::clone(pending)
        };

        *pending = Arc::new(rescheduled);
        Some(Arc::clone(pending))
    }

    /// Records the cause of a route's alarm.
    pub(super) fn set_failing(&mut self, route: &Name, error: Message) {
        self.routes.entry(route.clone()).or_default().failing = Some(error);
        self.dirty_routes.insert(route.clone());
    }

    /// Records that the webhook has received a notification.
    pub(super) fn mark_posted(&mut self, number: u64) {
        if let Some(pending) = self.pending.get_mut(&number) {
            *pending = Arc::new(PendingNotification {
                posted: true,
                ..PendingNotification::clone(pending)
            });
        }
    }

    /// Records which recipients of a route the mail server rejects; none if `error` is empty.
    pub(super) fn set_refused_recipients(&mut self, route: &Name, error: String) {
        self.routes.entry(route.clone()).or_default().refused =
            Some(error).filter(|error| !error.is_empty());
    }

    /// Records the webhook's response to a test; none if `text` is empty.
    pub(super) fn set_test_response(&mut self, route: &Name, text: String) {
        self.routes.entry(route.clone()).or_default().test_response =
            Some(text).filter(|text| !text.is_empty());
    }

    pub(super) fn set_failed_senders(&mut self, route: &Name, failures: Option<String>) {
        self.routes.entry(route.clone()).or_default().failed_senders = failures;
    }

    pub(super) fn give_up(&mut self, pending: &PendingNotification, error: Message) {
        self.set_failing(&pending.route, error.clone());
        self.abandon(pending, error);
    }

    /// Gives a notification up without raising its route's alarm.
    pub(super) fn abandon(&mut self, pending: &PendingNotification, error: Message) {
        self.pending.remove(&pending.number);
        let stats = self.routes.entry(pending.route.clone()).or_default();
        stats.given_up = stats.given_up.saturating_add(1);

        self.given_up.push_back(Arc::new(PendingNotification {
            error,
            ..pending.clone()
        }));
        if self.given_up.len() > GIVEN_UP_MAX {
            self.given_up.pop_front();
        }
    }

    /// Removes and returns a route whose alarm needs an update.
    pub(super) fn pop_dirty_route(&mut self) -> Option<Name> {
        self.dirty_routes.pop_first()
    }

    /// Drops all data of the routes for which `keep` returns false.
    pub(super) fn retain_routes(&mut self, keep: impl Fn(&Name) -> bool) {
        self.pending.retain(|_, pending| keep(&pending.route));
        self.given_up.retain(|pending| keep(&pending.route));
        self.dirty_routes
            .extend(self.routes.keys().filter(|route| !keep(route)).cloned());
        self.routes.retain(|route, _| keep(route));
    }
}

#[cfg(test)]
#[path = "outbox_tests.rs"]
mod tests;
