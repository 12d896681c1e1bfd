//! Selects the notifications that this node must send now, and their order. This module does no
//! I/O.
//!
//! Each notification has its own retry times, which ignore its priority. After a rate limit or an
//! outage, the first retry would take the receiver's capacity. So a notification whose turn has
//! come lets the more urgent ones for the same receiver go first, before their own turn. As soon as
//! one of those fails again, it is sent all the same. Messages that keep failing thus delay another
//! by one request at most, however many they are.

use super::message::Urgency;
use labkeeper_machine::Machine;
use labkeeper_machine::notifications::{PendingNotification, TEST_TRANSITION};
use labkeeper_model::site::{RouteSpec, Webhook};
use labkeeper_model::{AlarmId, Name, NodeId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The age of its state at which a follower sends nothing. It is then cut off or replays the log,
/// and would send what others have delivered. Lease renewals keep a current state far younger.
const STATE_AGE_MAX: Duration = Duration::from_secs(10);

/// The node that asks for its notifications.
#[derive(Clone, Copy)]
pub(super) struct LocalNode {
    pub(super) id: Option<NodeId>,
    pub(super) is_leader: bool,
}

/// This node's last failure to deliver a notification.
#[derive(Clone, Copy)]
pub(super) struct LocalFailure {
    pub(super) at: Timestamp,
    /// Whether a user must correct the cause.
    pub(super) is_permanent: bool,
    /// The end of the pause that the receiver has asked for.
    pub(super) pause_ends: Option<Timestamp>,
}

/// A notification to send now.
pub(super) struct Start<'a> {
    pub(super) pending: &'a PendingNotification,
    /// The time from which it is this node's turn; `None` if it does not get one.
    pub(super) counts_from: Option<Timestamp>,
}

/// One alarm on one route.
type Subject<'a> = (&'a Name, &'a AlarmId);

/// A pending notification, as this node sees it.
#[derive(Clone, Copy)]
struct Entry<'a> {
    pending: &'a PendingNotification,
    route: &'a RouteSpec,
    /// Its own urgency, or that of a later and more urgent notification about the same alarm.
    urgency: Urgency,
    /// Since when this node is to send it.
    due_since: Option<Timestamp>,
    counts_from: Option<Timestamp>,
    /// Whether it waits for a retry, and this node may send it before that.
    may_be_early: bool,
    is_in_flight: bool,
    /// Whether its last failure needs a user's correction. That says nothing about the receiver's
    /// capacity.
    is_refused: bool,
    failed_at: Option<Timestamp>,
}

impl<'a> Entry<'a> {
    const fn subject(&self) -> Subject<'a> {
        (&self.pending.route, &self.pending.alarm)
    }

    /// Returns the webhook, if the notification needs a request of its own there.
    fn single_webhook(&self) -> Option<&'a Webhook> {
        let is_single = !self.pending.posted && !self.route.together;
        self.route.webhook.as_ref().filter(|_| is_single)
    }

    const fn keeps_order(&self) -> bool {
        self.route.resolved && !self.pending.posted
    }
}

/// A summary of the notifications that should arrive before another one.
#[derive(Clone, Copy, Default)]
struct Ahead {
    /// Whether one of them has failed for a reason that may pass.
    has_backlog: bool,
    /// Whether this node is sending one of them.
    is_sending: bool,
    /// The index of the first one that can be sent early.
    first_waiting: Option<usize>,
    /// When one of them last failed on this node.
    failed_at: Option<Timestamp>,
}

impl Ahead {
    fn merge(self, other: Self) -> Self {
        Self {
            has_backlog: self.has_backlog || other.has_backlog,
            is_sending: self.is_sending || other.is_sending,
            first_waiting: self
                .first_waiting
                .into_iter()
                .chain(other.first_waiting)
                .min(),
            failed_at: self.failed_at.max(other.failed_at),
        }
    }
}

/// The notifications for one webhook that have been considered so far.
struct Queue {
    /// The urgency of the last one.
    urgency: Urgency,
    more_urgent: Ahead,
    all: Ahead,
}

/// Returns the notifications that this node must start to send, most urgent first.
///
/// On a route with `resolved`, a return to normal must not overtake its alarm. Such a route has one
/// webhook request at a time for each alarm, and batched notifications share a request. No attempt
/// starts while another node sends a notification about the same alarm.
pub(super) fn notifications<'a>(
    machine: &'a Machine,
    node: LocalNode,
    now: Timestamp,
    in_flight: &BTreeSet<u64>,
    failure_of: &dyn Fn(u64) -> Option<LocalFailure>,
) -> Vec<Start<'a>> {
    if !node.is_leader && now.saturating_since(machine.time()) > STATE_AGE_MAX {
        return vec![];
    }

    let mut entries = Vec::new();
    for pending in machine.pending_notifications() {
        let Some(route) = machine.site().routes.get(&pending.route) else {
            continue;
        };

        let counts_from = match machine.fallback_sender(pending, now) {
            Some(sender) => (node.id == Some(sender)).then_some(pending.next.min(now)),
            None => node.is_leader.then_some(pending.next),
        };
        let is_in_flight = in_flight.contains(&pending.number);
        let failure = failure_of(pending.number);
        // The state has no record of an early request.
        let is_refused = pending.is_refused || failure.is_some_and(|failure| failure.is_permanent);

        // The leader knows nothing of a follower's early request, and could overtake it.
        let may_be_early = pending.open_attempt.is_none()
            && pending.next > now
            && (node.is_leader || !route.resolved)
            && !is_in_flight
            && pending.attempts > 0
            && !is_refused;
        let pause_ends = failure
            .and_then(|failure| failure.pause_ends)
            .filter(|_| may_be_early);

        entries.push(Entry {
            pending,
            route,
            urgency: Urgency::of(pending),
            due_since: [counts_from, pause_ends]
                .into_iter()
                .flatten()
                .find(|time| *time <= now && !is_in_flight),
            counts_from,
            may_be_early,
            is_in_flight,
            is_refused,
            failed_at: failure.map(|failure| failure.at),
        });
    }

    sort_by_urgency(&mut entries);
    let mut selection = Selection::new(&entries);
    selection.select_single_requests();
    selection.select_batches();

    let to_start = |index: usize| Start {
        pending: entries[index].pending,
        counts_from: entries[index].counts_from,
    };
    selection.started.into_iter().map(to_start).collect()
}

/// Sorts entries that are ordered by age. Those about one alarm keep their order.
fn sort_by_urgency(entries: &mut [Entry<'_>]) {
    let mut most_urgent = BTreeMap::new();
    for entry in entries.iter_mut().rev() {
        let later = most_urgent.entry(entry.subject()).or_insert(entry.urgency);
        entry.urgency = entry.urgency.min(*later);
        *later = entry.urgency;
    }

    entries.sort_by_key(|entry| entry.urgency);
}

/// The choice among the entries, which are sorted by urgency.
struct Selection<'e, 'a> {
    entries: &'e [Entry<'a>],
    /// The indexes of the chosen entries.
    started: BTreeSet<usize>,
    /// The alarms whose order matters, and for which this node has a webhook request.
    posting: BTreeSet<Subject<'a>>,
    /// The alarms whose order matters, and for which the nodes are taking turns.
    handed_over: BTreeSet<Subject<'a>>,
}

impl<'e, 'a> Selection<'e, 'a> {
    fn new(entries: &'e [Entry<'a>]) -> Self {
        let mut posting = BTreeSet::new();
        let mut handed_over = BTreeSet::new();
        for entry in entries.iter().filter(|entry| entry.keeps_order()) {
            if entry.is_in_flight && entry.single_webhook().is_some() {
                posting.insert(entry.subject());
            }
            if entry.pending.open_attempt.is_some() {
                handed_over.insert(entry.subject());
            }
        }

        Self {
            entries,
            started: BTreeSet::new(),
            posting,
            handed_over,
        }
    }

    /// Chooses an entry, unless that could change the order of its alarm's notifications. Returns
    /// whether it is chosen.
    fn start(&mut self, index: usize) -> bool {
        let entry = self.entries[index];
        if self.started.contains(&index) {
            return true;
        }
        if entry.pending.open_attempt.is_none() && self.handed_over.contains(&entry.subject()) {
            return false;
        }

        let is_posted_in_order = entry.keeps_order() && entry.single_webhook().is_some();
        if is_posted_in_order && !self.posting.insert(entry.subject()) {
            return false;
        }
        self.started.insert(index)
    }

    /// Chooses among the entries that need a webhook request of their own. Routes with the same
    /// webhook share its capacity.
    fn select_single_requests(&mut self) {
        let mut queues: BTreeMap<&Webhook, Queue> = BTreeMap::new();
        let mut same_alarm: BTreeMap<Subject<'a>, Ahead> = BTreeMap::new();

        for (index, entry) in self.entries.iter().enumerate() {
            let Some(webhook) = entry.single_webhook() else {
                continue;
            };
            let queue = queues.entry(webhook).or_insert(Queue {
                urgency: entry.urgency,
                more_urgent: Ahead::default(),
                all: Ahead::default(),
            });
            if queue.urgency != entry.urgency {
                queue.urgency = entry.urgency;
                queue.more_urgent = queue.all;
            }

            let earlier = same_alarm.entry(entry.subject()).or_default();
            self.start_in_turn(index, queue.more_urgent, *earlier);

            let is_started = self.started.contains(&index);
            let own = Ahead {
                has_backlog: entry.pending.attempts > 0 && !entry.is_refused,
                is_sending: entry.is_in_flight || is_started,
                first_waiting: (entry.may_be_early && !is_started).then_some(index),
                failed_at: entry.failed_at,
            };
            *earlier = earlier.merge(own);

            // The retry of a refused message is not worth waiting for, except by its own alarm.
            let is_sending = own.is_sending && !entry.is_refused;
            queue.all = queue.all.merge(Ahead { is_sending, ..own });
        }
    }

    /// Chooses an entry that is due, or one that must go before it.
    fn start_in_turn(&mut self, index: usize, more_urgent: Ahead, same_alarm: Ahead) {
        let ahead = more_urgent.merge(same_alarm);
        let entry = self.entries[index];
        let Some(due_since) = entry.due_since else {
            return;
        };

        // A working receiver gets all urgencies at once. A user waits for the result of a test.
        let has_backlog = ahead.has_backlog || entry.pending.attempts > 0;
        if !has_backlog || entry.pending.transition == TEST_TRANSITION {
            self.start(index);
            return;
        }

        let has_yielded = ahead.failed_at.is_some_and(|time| time >= due_since);
        if same_alarm.is_sending || (more_urgent.is_sending && !has_yielded) {
            return;
        }

        let first = ahead
            .first_waiting
            .filter(|first| !has_yielded || self.started.contains(first));
        if !first.is_some_and(|first| self.start(first)) {
            self.start(index);
        }
    }

    /// Chooses among the entries that need only batched channels. A batch costs the receiver one
    /// message, so it takes all more urgent entries of its route along.
    fn select_batches(&mut self) {
        let mut waiting: BTreeMap<&Name, Vec<usize>> = BTreeMap::new();

        for (index, entry) in self.entries.iter().enumerate() {
            let of_route = waiting.entry(&entry.pending.route).or_default();
            let is_batched = entry.single_webhook().is_none();
            if is_batched && entry.due_since.is_some() {
                self.start(index);
            }

            if self.started.contains(&index) && entry.pending.transition != TEST_TRANSITION {
                let goes_first = |other: &mut usize| {
                    let other = &self.entries[*other];
                    other.urgency < entry.urgency || other.pending.precedes(entry.pending)
                };
                let taken: Vec<usize> = of_route.extract_if(.., goes_first).collect();
                for other in taken {
                    self.start(other);
                }
            } else if is_batched
                && entry.may_be_early
                && entry.pending.transition != TEST_TRANSITION
            {
                of_route.push(index);
            }
        }
    }
}

#[cfg(test)]
#[path = "due_tests.rs"]
mod tests;
