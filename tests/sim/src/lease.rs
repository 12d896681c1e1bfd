//! Wraps the product's lease, so that a mutation can disable one of its rules.
//!
//! Under such a mutation, a stale session outlives the lease: the holder continues as if the lease
//! had not expired. With [`Mutation::CountFromAck`], it continues for one lease duration after the
//! last response. With [`Mutation::NoSelfFence`], it continues until the replica or a response
//! shows that the session has ended.

use crate::mutation::Mutation;
use labkeeper_model::{LogIndex, SessionId};
use labkeeper_ownership::Moment;
use labkeeper_ownership::lease::{Lease, LeaseAction};
use std::time::Duration;

/// A node's own view of its right to control devices.
#[derive(Clone, Debug)]
pub struct SimLease {
    lease: Lease,
    t_io: Duration,
    mutation: Option<Mutation>,
    /// When the latest response to an open or a renewal arrived.
    last_response: Moment,
    stale: Option<StaleSession>,
}

#[derive(Clone, Copy, Debug)]
struct StaleSession {
    session: SessionId,
    until: Moment,
}

impl SimLease {
    pub(crate) fn new(lease: Lease, t_io: Duration, mutation: Option<Mutation>) -> Self {
        Self {
            lease,
            t_io,
            mutation,
            last_response: Moment(0),
            stale: None,
        }
    }

    pub(crate) fn session(&self) -> Option<SessionId> {
        self.stale
            .map(|stale| stale.session)
            .or_else(|| self.lease.session())
    }

    /// Returns until when the holder believes that its lease is valid.
    pub(crate) fn valid_until(&self) -> Option<Moment> {
        match self.stale {
            Some(stale) => Some(stale.until),
            None => self
                .lease
                .valid_until()
                .map(|until| until.max(self.extended_until())),
        }
    }

    pub(crate) fn may_write(&self, now: Moment) -> bool {
        self.valid_until()
            .is_some_and(|until| now < until.saturating_sub(self.t_io))
    }

    pub(crate) fn poll_timeout(&self) -> Option<Moment> {
        let stale = self.stale.map(|stale| stale.until);
        self.lease
            .poll_timeout()
            .map(|due| due.0)
            .into_iter()
            .chain(stale)
            .min()
    }

    pub(crate) fn handle_timeout(&mut self, now: Moment) -> Option<LeaseAction> {
        if self.stale.is_some_and(|stale| now >= stale.until) {
            return self.end_stale_session("the stale session's extended lease expired");
        }
        let held = self.lease.session();
        let action = self.lease.handle_timeout(now);
        let has_expired = action
            == Some(LeaseAction::Fence {
                reason: "the lease ran out",
            });
        if let Some(session) = held.filter(|_| has_expired && now < self.extended_until()) {
            self.stale = Some(StaleSession {
                session,
                until: self.extended_until(),
            });
            return None;
        }
        action
    }

    pub(crate) fn handle_opened(
        &mut self,
        session: SessionId,
        sent: Moment,
        now: Moment,
    ) -> Option<LeaseAction> {
        self.lease.handle_opened(session, sent, now);
        self.last_response = now;
        self.end_stale_session("another session is open")
    }

    pub(crate) fn handle_lost_response(&mut self, sent: Moment, now: Moment) {
        self.lease.handle_open_failed(sent, now);
    }

    pub(crate) fn handle_renewed(&mut self, seq: u64, now: Moment) {
        self.lease.handle_renewed(seq, now);
        self.last_response = now;
    }

    pub(crate) fn handle_fenced(&mut self, seq: u64, now: Moment) {
        self.lease.handle_renewal_rejected(seq, now);
    }

    pub(crate) fn handle_view(
        &mut self,
        newest: SessionId,
        is_alive: bool,
        now: Moment,
    ) -> Option<LeaseAction> {
        self.lease.handle_replica_session(newest, is_alive, now);
        let is_over = self
            .stale
            .is_some_and(|stale| newest > stale.session || (newest == stale.session && !is_alive));
        if is_over {
            self.end_stale_session("the stale session has ended in the replicated state")
        } else {
            None
        }
    }

    pub(crate) fn handle_committed(&mut self, entry: LogIndex) {
        if self.mutation != Some(Mutation::IgnoreLogProgress) {
            self.lease.handle_committed(entry);
        }
    }

    pub(crate) fn handle_progress(&mut self, stored: LogIndex, applied: LogIndex) {
        self.lease.handle_progress(stored, applied);
    }

    pub(crate) fn close(&mut self) -> Option<SessionId> {
        self.stale = None;
        self.lease.close()
    }

    fn end_stale_session(&mut self, reason: &'static str) -> Option<LeaseAction> {
        self.stale.take().map(|_| LeaseAction::Fence { reason })
    }

    /// Returns the moment until which the mutation lets the holder continue. Without such a
    /// mutation, returns time zero.
    fn extended_until(&self) -> Moment {
        match self.mutation {
            Some(Mutation::CountFromAck) => {
                self.last_response.saturating_add(self.lease.terms().lease)
            }
            Some(Mutation::NoSelfFence) => Moment(u64::MAX / 4),
            _ => Moment(0),
        }
    }
}
