//! Control locks: record which user has taken control of which devices, so that two users do not
//! send conflicting commands.
//!
//! ```text
//!          take                     not renewed in time, or given back
//!   free ---------> held by ANN ------------------------------------------------> free
//!    ^               |      |  BOB asks            after HANDOVER_GRACE, BOB takes
//!    |   broken      |      '----------> requested --------------------------> held by BOB
//!    '---------------'                      |  broken: by any authorized user, at any time, with a reason, audited
//!    ^                                      |
//!    '--------------------------------------'
//! ```
//!
//! A user or a program holds a lock, by name, on a device, a segment or a group. Two scopes
//! conflict if they share a device. While a lock is active, other users' setpoints and actions for
//! those devices are rejected. Safe values are the exception: a lock never blocks them. A device
//! that is configured as `exclusive` cannot be written without the lock.
//!
//! A lock is replicated, so it survives changes of the leader and the owner. It expires if its
//! holder stops renewing it. Its expiry is in site time, and each renewal extends it. The state
//! records how a previous holder lost the lock, and to whom, so that this holder can be informed.
//!
//! This module does not check permissions. The `access` module checks them first.

mod contention;
mod lifecycle;
mod view;

use crate::RequestOrigin;
use crate::audit::AuditLog;
use crate::cluster::time_correction::TimeStep;
use crate::context::Context;
use crate::reply::{Effect, Rejection, Reply};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{Message, Scope, Timestamp, msg};
use std::collections::BTreeMap;
use std::time::Duration;

/// Minimum duration of a lock. It spans five renewals a second apart, so that a failover of a
/// second or two does not end the lock.
pub const CONTROL_DURATION_MIN: Duration = Duration::from_secs(5);
/// Maximum duration of a lock without a renewal. It limits how long a user who has left can keep
/// others waiting.
pub const CONTROL_DURATION_MAX: Duration = Duration::from_secs(600);
/// Default duration of a lock. It spans three renewals ten seconds apart.
pub const CONTROL_DURATION_DEFAULT: Duration = Duration::from_secs(30);
/// How long a holder may keep a lock after another user has requested it. This is enough to notice
/// the request and finish a step.
pub const HANDOVER_GRACE: Duration = Duration::from_secs(30);
/// Maximum length of a client's name, in bytes. It is enough to identify a host, a program and a
/// process.
pub const CLIENT_LEN_MAX: usize = 128;

/// An operation on the control lock of a scope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ControlOp {
    /// Takes the lock, or updates the client, reason and duration of a lock that the actor already
    /// holds. Only this client can renew it.
    Take {
        /// How long the lock lasts without a renewal: [`CONTROL_DURATION_MIN`] to
        /// [`CONTROL_DURATION_MAX`].
        duration: Duration,
    },
    /// Extends the holder's lock by its duration.
    Renew,
    /// Gives the holder's lock back.
    Give,
    /// Asks the holder to give the lock back. After [`HANDOVER_GRACE`] it may be taken.
    Ask,
    /// Removes another user's lock by force. Needs a reason.
    Break,
}

/// A control lock that a user or a program holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControlLock {
    pub holder: String,
    /// The program through which the lock is held.
    pub client: String,
    pub reason: String,
    /// When this holder took the lock, in site time.
    pub since: Timestamp,
    /// How long the lock lasts after a renewal.
    pub duration: Duration,
    /// When the lock expires unless it is renewed, in site time.
    pub until: Timestamp,
    /// The first request of another user for the lock.
    pub handover_request: Option<HandoverRequest>,
}

impl ControlLock {
    /// Returns the time from which others may take the lock; `None` if no user has requested it.
    pub fn handover_at(&self) -> Option<Timestamp> {
        self.handover_request
            .as_ref()
            .map(|request| request.at.saturating_add(HANDOVER_GRACE))
    }

    fn is_active(&self, now: Timestamp) -> bool {
        now < self.until
    }

    fn is_handover_due(&self, now: Timestamp) -> bool {
        self.handover_at().is_some_and(|at| at <= now)
    }
}

/// A user's request for a lock that another user holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HandoverRequest {
    pub actor: String,
    pub reason: String,
    /// When the request was made, in site time.
    pub at: Timestamp,
}

/// Records that a holder lost a lock without giving it back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockLoss {
    /// The previous holder.
    pub holder: String,
    /// The program through which the lock was held.
    pub client: String,
    /// When the lock was lost, in site time.
    pub at: Timestamp,
    pub cause: LockLossCause,
}

/// The ways to lose a control lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LockLossCause {
    /// The lock was not renewed in time.
    Expired,
    /// Another user took the lock after a handover request, which may have come from a third user.
    Taken { by: String },
    /// Another user broke the lock.
    Broken { by: String, reason: String },
}

impl LockLossCause {
    /// Describes the cause, as a phrase that follows "it".
    pub fn describe(&self) -> Message {
        match self {
            Self::Expired => msg!(lock_expired),
            Self::Taken { by } => msg!(lock_taken, by),
            Self::Broken { by, reason } => msg!(lock_broken, by, reason),
        }
    }
}

/// The control lock part of the state: at most one lock and one loss for each configured scope.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ControlLocks {
    /// The active locks, and expired locks that have not been removed yet.
    pub held: BTreeMap<Scope, ControlLock>,
    /// The latest lock loss for each scope.
    pub lost: BTreeMap<Scope, LockLoss>,
}

impl ControlLocks {
    /// Returns when [`crate::LogCommand::FireTimers`] is due for this part of the state.
    pub(crate) fn next_timer(&self) -> Option<Timestamp> {
        self.held.values().map(|lock| lock.until).min()
    }

    /// Returns the first stored scope that the configuration does not have.
    pub(crate) fn first_unconfigured(&self, site: &SiteSpec) -> Option<&Scope> {
        self.held
            .keys()
            .chain(self.lost.keys())
            .find(|scope| !scope.is_configured(site))
    }

    pub(crate) fn apply(
        &mut self,
        context: &Context,
        scope: Scope,
        op: ControlOp,
        origin: RequestOrigin,
        audit: &mut AuditLog,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        let RequestOrigin {
            actor,
            client,
            reason,
            ..
        } = &origin;
        match op {
            ControlOp::Take { duration } => {
                self.take(context, scope, duration, origin, audit, effects)
            }
            ControlOp::Renew => self.renew(context, &scope, actor, client, effects),
            ControlOp::Give => self.give(context, &scope, actor, audit, effects),
            ControlOp::Ask => self.ask(context, &scope, actor, reason, audit, effects),
            ControlOp::Break => self.break_lock(context, &scope, actor, reason, audit, effects),
        }
    }

    pub(crate) fn correct_times(&mut self, step: TimeStep) {
        for lock in self.held.values_mut() {
            step.adjust_date(&mut lock.since);
            step.adjust_timers(
                lock.handover_request
                    .iter_mut()
                    .map(|request| &mut request.at)
                    .chain([&mut lock.until]),
            );
        }
        step.adjust_dates(self.lost.values_mut().map(|loss| &mut loss.at));
    }
}
