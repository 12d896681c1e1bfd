//! The life cycle of a control lock: taking, renewing and giving it back, and its expiry.

use super::{
    CLIENT_LEN_MAX, CONTROL_DURATION_MAX, CONTROL_DURATION_MIN, ControlLock, ControlLocks,
    LockLoss, LockLossCause,
};
use crate::RequestOrigin;
use crate::audit::{AuditEvent, AuditLog, SYSTEM_ACTOR};
use crate::context::Context;
use crate::reply::{Effect, Rejection, Reply};
use crate::text::{self, ACTOR_LEN_MAX, REASON_LEN_MAX, check_len};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{ErrorCode, Message, Scope, Timestamp, joined, msg};
use std::time::Duration;

impl ControlLocks {
    pub(super) fn take(
        &mut self,
        context: &Context,
        scope: Scope,
        duration: Duration,
        origin: RequestOrigin,
        audit: &mut AuditLog,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        check_actor(&origin.actor)?;
        check_len("the client", &origin.client, CLIENT_LEN_MAX)?;
        check_len("the reason", &origin.reason, REASON_LEN_MAX)?;
        if !(CONTROL_DURATION_MIN..=CONTROL_DURATION_MAX).contains(&duration) {
            let [given, min, max] =
                [duration, CONTROL_DURATION_MIN, CONTROL_DURATION_MAX].map(text::duration);
            return Err(Rejection::new(
                ErrorCode::BadControlTime,
                msg!(invalid_control_duration, min, max, given),
            ));
        }
        check_scope(&context.site, &scope)?;

        // A lock whose handover is due does not block. Otherwise a client that keeps renewing it
        // could keep control while its user is away.
        let conflicts = self.conflicting(context, &scope, &origin.actor);
        let blocking = conflicts.iter().find_map(|other| {
            let lock = self.held.get(other)?;
            (!lock.is_handover_due(context.time)).then_some((other, lock))
        });
        if let Some((other, lock)) = blocking {
            return Err(Rejection::new(
                ErrorCode::ControlTaken,
                describe_lock(other, lock),
            ));
        }

        // End expired locks first, because this entry may come before the `FireTimers` entry that
        // would record their expiry.
        self.fire_timers(context, audit, effects);
        for other in &conflicts {
            self.end(
                context,
                other,
                LockLossCause::Taken {
                    by: origin.actor.clone(),
                },
                audit,
                effects,
            );
        }

        self.begin(context, scope, duration, origin, audit, effects);
        Ok(Reply::Done)
    }

    fn begin(
        &mut self,
        context: &Context,
        scope: Scope,
        duration: Duration,
        origin: RequestOrigin,
        audit: &mut AuditLog,
        effects: &mut Vec<Effect>,
    ) {
        let current = self.held.get(&scope);
        let same_holder =
            current.filter(|lock| lock.is_active(context.time) && lock.holder == origin.actor);
        let is_repeat = same_holder.is_some_and(|lock| {
            (&lock.client, &lock.reason, lock.duration)
                == (&origin.client, &origin.reason, duration)
        });
        // A holder who takes the lock again does not escape a handover request.
        let (since, handover_request) = match same_holder {
            Some(lock) => (lock.since, lock.handover_request.clone()),
            None => (context.time, None),
        };
        let until = context.time.saturating_add(duration);

        // Taking the same lock again only extends it, like a renewal, which is not audited either.
        if !is_repeat {
            let client_suffix = if origin.client.is_empty() {
                Message::default()
            } else {
                msg!(through_client, origin.client)
            };
            let detail = msg!(control_taken, client_suffix, text::duration(duration));
            let event = AuditEvent {
                actor: &origin.actor,
                action: "control",
                target: &scope.to_string(),
                detail,
                reason: &origin.reason,
            };
            audit.write(context, event);
        }

        let lock = ControlLock {
            holder: origin.actor,
            client: origin.client,
            reason: origin.reason,
            since,
            duration,
            until,
            handover_request,
        };
        self.held.insert(scope.clone(), lock);
        effects.push(Effect::ControlChanged { scope });
    }

    pub(super) fn renew(
        &mut self,
        context: &Context,
        scope: &Scope,
        actor: &str,
        client: &str,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        check_scope(&context.site, scope)?;

        let now = context.time;
        let held = self.held.get_mut(scope);
        let own_lock = held
            .filter(|lock| lock.is_active(now) && lock.holder == actor && lock.client == client);
        let Some(lock) = own_lock else {
            return Err(self.not_held_error(context.time, scope, actor));
        };

        lock.until = now.saturating_add(lock.duration);
        effects.push(Effect::ControlChanged {
            scope: scope.clone(),
        });
        Ok(Reply::Done)
    }

    /// Gives a lock back. Succeeds if there is no active lock, so that a retry is harmless.
    pub(super) fn give(
        &mut self,
        context: &Context,
        scope: &Scope,
        actor: &str,
        audit: &mut AuditLog,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        check_actor(actor)?;
        check_scope(&context.site, scope)?;

        let Some(lock) = self
            .held
            .get(scope)
            .filter(|lock| lock.is_active(context.time))
        else {
            return Ok(Reply::Done);
        };
        if lock.holder != actor {
            return Err(self.not_held_error(context.time, scope, actor));
        }

        self.held.remove(scope);
        let event = AuditEvent {
            actor,
            action: "control",
            target: &scope.to_string(),
            detail: msg!(control_released),
            reason: "",
        };
        audit.write(context, event);
        effects.push(Effect::ControlChanged {
            scope: scope.clone(),
        });
        Ok(Reply::Done)
    }

    /// Ends the locks that were not renewed in time.
    pub(crate) fn fire_timers(
        &mut self,
        context: &Context,
        audit: &mut AuditLog,
        effects: &mut Vec<Effect>,
    ) {
        let expired = self
            .held
            .iter()
            .filter(|(_, lock)| !lock.is_active(context.time));
        for scope in expired.map(|(scope, _)| scope.clone()).collect::<Vec<_>>() {
            self.end(context, &scope, LockLossCause::Expired, audit, effects);
        }
    }

    /// Takes a lock from its holder, and records the cause for the holder's next request.
    pub(super) fn end(
        &mut self,
        context: &Context,
        scope: &Scope,
        cause: LockLossCause,
        audit: &mut AuditLog,
        effects: &mut Vec<Effect>,
    ) {
        let Some(lock) = self.held.remove(scope) else {
            return;
        };

        let (actor, description, reason) = match &cause {
            LockLossCause::Expired => (SYSTEM_ACTOR, msg!(holder_did_not_renew), ""),
            LockLossCause::Taken { by } => (by.as_str(), msg!(holder_lost_on_request), ""),
            LockLossCause::Broken { by, reason } => {
                (by.as_str(), msg!(holder_lost_by_break), reason.as_str())
            }
        };
        let detail = joined!(lock.holder, " ", description);
        let event = AuditEvent {
            actor,
            action: "control",
            target: &scope.to_string(),
            detail,
            reason,
        };
        audit.write(context, event);

        let loss = LockLoss {
            holder: lock.holder,
            client: lock.client,
            at: context.time,
            cause,
        };
        self.lost.insert(scope.clone(), loss);
        effects.push(Effect::ControlChanged {
            scope: scope.clone(),
        });
    }

    /// Removes the locks and losses of scopes that were removed from the configuration.
    pub(crate) fn drop_unconfigured(
        &mut self,
        context: &Context,
        audit: &mut AuditLog,
        effects: &mut Vec<Effect>,
    ) {
        let unconfigured = self
            .held
            .keys()
            .filter(|scope| !scope.is_configured(&context.site));
        for scope in unconfigured.cloned().collect::<Vec<_>>() {
            self.held.remove(&scope);
            let detail = msg!(control_scope_removed);
            let event = AuditEvent {
                actor: SYSTEM_ACTOR,
                action: "control",
                target: &scope.to_string(),
                detail,
                reason: "",
            };
            audit.write(context, event);
            effects.push(Effect::ControlChanged { scope });
        }

        let site = &context.site;
        self.lost.retain(|scope, _| scope.is_configured(site));
    }

    /// Builds the rejection for an actor who does not hold a lock. The message names the holder, or
    /// explains how the actor lost the lock.
    fn not_held_error(&self, now: Timestamp, scope: &Scope, actor: &str) -> Rejection {
        let current = self.held.get(scope).filter(|lock| lock.is_active(now));
        let loss = self
            .lost
            .get(scope)
            .filter(|loss| loss.holder == actor)
            .map(|loss| msg!(lock_loss, loss.cause.describe()));

        let message = match (current, loss) {
            (Some(lock), _) if lock.holder == actor => msg!(
                control_held_through_client,
                actor,
                scope,
                format!("{:?}", lock.client)
            ),
            (Some(lock), None) => describe_lock(scope, lock),
            (Some(lock), Some(loss)) => msg!(
                control_lost_to_other,
                describe_lock(scope, lock),
                actor,
                loss
            ),
            (None, Some(loss)) => msg!(control_lost, scope, loss),
            (None, None) => msg!(control_not_held, scope),
        };
        Rejection::new(ErrorCode::ControlNotHeld, message)
    }
}

pub(super) fn check_scope(site: &SiteSpec, scope: &Scope) -> Result<(), Rejection> {
    if scope.is_configured(site) {
        return Ok(());
    }

    Err(Rejection::new(
        ErrorCode::UnknownScope,
        msg!(unknown_scope, scope.kind(), scope.name()),
    ))
}

/// Describes who holds a lock, until when and why.
pub(super) fn describe_lock(scope: &Scope, lock: &ControlLock) -> Message {
    let reason = if lock.reason.is_empty() {
        Message::default()
    } else {
        msg!(because, lock.reason)
    };
    msg!(
        control_held,
        lock.holder,
        scope,
        text::time_of_day(lock.until),
        reason
    )
}

/// Rejects an actor name that is empty or too long. With an empty name, all unnamed clients would
/// share one lock.
pub(super) fn check_actor(actor: &str) -> Result<(), Rejection> {
    check_len("the actor", actor, ACTOR_LEN_MAX)?;
    if actor.is_empty() {
        return Err(Rejection::new(
            ErrorCode::BadRequest,
            msg!(control_needs_actor),
        ));
    }
    Ok(())
}
