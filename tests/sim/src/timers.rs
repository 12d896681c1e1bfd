//! Wraps the product's session expiry timers, so that a mutation can disable one of their rules.
//!
//! - [`Mutation::KeepTimers`] is the naive implementation. It has one deadline for each node,
//!   extends it whenever a renewal is applied while leading, and checks it whenever leading.
//! - [`Mutation::RestartTimers`] discards the timers at each change of leadership.
//! - [`Mutation::NoGracePeriod`] hides elections from the timers. They act as if the node always
//!   led, and are ignored while it does not.

use crate::mutation::Mutation;
use labkeeper_machine::Session;
use labkeeper_model::NodeId;
use labkeeper_ownership::Moment;
use labkeeper_ownership::expiry::{EXPIRE_RETRY_DELAY, Expire, Expiry};
use std::collections::BTreeMap;

/// The session expiry timers of one process.
#[derive(Clone, Debug)]
pub struct ExpiryTimers {
    expiry: Expiry,
    naive: Option<NaiveTimers>,
    mutation: Option<Mutation>,
    /// Whether the timers are ignored, under [`Mutation::NoGracePeriod`].
    is_ignored: bool,
}

#[derive(Clone, Debug, Default)]
struct NaiveTimers {
    is_leading: bool,
    due: BTreeMap<NodeId, Moment>,
    sessions: BTreeMap<NodeId, Session>,
}

impl ExpiryTimers {
    pub(crate) fn new(mutation: Option<Mutation>) -> Self {
        let is_naive = mutation == Some(Mutation::KeepTimers);
        let is_ignored = mutation == Some(Mutation::NoGracePeriod);
        let mut expiry = Expiry::new();
        expiry.handle_leadership(is_ignored, 0, Moment(0));
        Self {
            expiry,
            naive: is_naive.then(NaiveTimers::default),
            mutation,
            is_ignored,
        }
    }

    pub(crate) fn handle_leadership(&mut self, leading: bool, term: u64, now: Moment) {
        if self.mutation == Some(Mutation::RestartTimers) {
            self.expiry = Expiry::new();
        }
        if self.mutation == Some(Mutation::NoGracePeriod) {
            self.is_ignored = !leading;
        } else {
            self.expiry.handle_leadership(leading, term, now);
        }
        if let Some(naive) = &mut self.naive {
            naive.is_leading = leading;
        }
    }

    /// Updates the timers from the replica's sessions. `renewed` lists the nodes whose sessions
    /// were opened or renewed by the entries just applied.
    pub(crate) fn handle_view(
        &mut self,
        sessions: &BTreeMap<NodeId, Session>,
        renewed: &[NodeId],
        now: Moment,
    ) {
        match &mut self.naive {
            None => self
                .expiry
                .handle_sessions(sessions.iter().map(|(node, session)| (*node, session)), now),
            Some(naive) => naive.handle_view(sessions, renewed, now),
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Moment> {
        match &self.naive {
            None if self.is_ignored => None,
            None => self.expiry.poll_timeout().map(|due| due.0),
            Some(naive) => naive
                .due
                .values()
                .min()
                .copied()
                .filter(|_| naive.is_leading),
        }
    }

    pub(crate) fn handle_timeout(&mut self, now: Moment) -> Vec<Expire> {
        match &mut self.naive {
            None if self.is_ignored => vec![],
            None => self.expiry.handle_timeout(now),
            Some(naive) => naive.handle_timeout(now),
        }
    }
}

impl NaiveTimers {
    fn handle_view(
        &mut self,
        sessions: &BTreeMap<NodeId, Session>,
        renewed: &[NodeId],
        now: Moment,
    ) {
        if !self.is_leading {
            return;
        }
        self.sessions.clone_from(sessions);
        for (node, session) in sessions {
            let due = now.saturating_add(session.terms.expiry_delay());
            let timer = self.due.entry(*node).or_insert(due);
            if renewed.contains(node) {
                *timer = due;
            }
        }
    }

    fn handle_timeout(&mut self, now: Moment) -> Vec<Expire> {
        let mut expired = Vec::new();
        for (node, due) in self
            .due
            .iter_mut()
            .filter(|(_, due)| self.is_leading && now >= **due)
        {
            *due = now.saturating_add(EXPIRE_RETRY_DELAY);
            let session = self.sessions.get(node).filter(|session| session.alive);
            expired.extend(session.map(|session| Expire {
                node: *node,
                session: session.id,
                seq: session.seq,
            }));
        }
        expired
    }
}
