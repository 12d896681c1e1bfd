//! Decides which node answers the searches for a segment's tags. Clients warn of a name that two
//! servers answer. Does no I/O.
//!
//! The owner answers if it listens. Otherwise the first listening node with a session does. Any
//! node serves a channel once it is made.

use labkeeper_model::NodeId;
use std::time::Duration;
use tokio::time::Instant;

/// How long a node must be responsible before it answers. The previous one has applied the same
/// entry by then.
const HANDOVER_DELAY: Duration = Duration::from_millis(300);
/// How long the owner may be unreachable before this node disconnects the segment's channels. A
/// takeover needs less than half of that.
const OWNER_LOST_MAX: Duration = Duration::from_secs(5);

/// This node's view of the site.
pub(super) struct SiteView {
    pub me: NodeId,
    /// The reachable nodes that listen, have a session and are not draining, in the order of their
    /// ids.
    pub listening: Vec<NodeId>,
    /// Whether this node's replica may be trusted: it holds a lease, or it reaches no majority that
    /// could have decided otherwise.
    pub is_current: bool,
    pub is_draining: bool,
}

/// This node's role for one segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct SegmentRole {
    responsible_since: Option<Instant>,
    owner_lost_since: Option<Instant>,
    pub answers_searches: bool,
    pub serves_channels: bool,
}

impl SegmentRole {
    pub(super) fn next(
        self,
        view: &SiteView,
        owner: Option<NodeId>,
        is_owner_lost: bool,
        now: Instant,
    ) -> Self {
        let responder = owner
            .filter(|owner| view.listening.contains(owner))
            .or(view.listening.first().copied());
        let is_responsible = view.is_current && !is_owner_lost && responder == Some(view.me);
        let responsible_since = is_responsible.then(|| self.responsible_since.unwrap_or(now));
        let owner_lost_since = is_owner_lost.then(|| self.owner_lost_since.unwrap_or(now));

        Self {
            responsible_since,
            owner_lost_since,
            answers_searches: responsible_since.is_some_and(|since| now - since >= HANDOVER_DELAY),
            serves_channels: !view.is_draining
                && owner_lost_since.is_none_or(|since| now - since < OWNER_LOST_MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn role_after(
        elapsed: Duration,
        me: u64,
        listening: &[u64],
        owner: Option<u64>,
        is_owner_lost: bool,
    ) -> SegmentRole {
        let view = SiteView {
            me: NodeId(me),
            listening: listening.iter().copied().map(NodeId).collect(),
            is_current: true,
            is_draining: false,
        };
        let owner = owner.map(NodeId);
        let start = Instant::now();
        SegmentRole::default()
            .next(&view, owner, is_owner_lost, start)
            .next(&view, owner, is_owner_lost, start + elapsed)
    }

    #[test]
    fn exactly_one_node_answers_once_the_handover_is_over() {
        let answering = |elapsed, listening, owner| {
            (1..=3)
                .filter(|me| role_after(elapsed, *me, listening, owner, false).answers_searches)
                .collect::<Vec<_>>()
        };
        assert_eq!(answering(HANDOVER_DELAY, &[1, 2, 3], Some(3)), [3]);
        assert_eq!(answering(HANDOVER_DELAY, &[2, 3], Some(1)), [2]);
        assert_eq!(answering(HANDOVER_DELAY, &[2, 3], None), [2]);
        assert_eq!(answering(HANDOVER_DELAY / 2, &[1, 2, 3], Some(3)), [0; 0]);
    }

    #[test]
    fn node_that_has_lost_the_owner_stops_answering_and_later_disconnects() {
        let roles = [OWNER_LOST_MAX / 2, OWNER_LOST_MAX]
            .map(|elapsed| role_after(elapsed, 1, &[1], Some(2), true));
        assert_eq!(
            roles.map(|role| (role.answers_searches, role.serves_channels)),
            [(false, true), (false, false)]
        );
    }
}
