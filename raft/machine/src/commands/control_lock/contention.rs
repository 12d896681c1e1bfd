//! Handles contention for a control lock: requesting it from its holder, and breaking it.

use super::lifecycle::{check_actor, check_scope};
use super::{ControlLocks, HandoverRequest, LockLossCause};
use crate::audit::{AuditEvent, AuditLog};
use crate::context::Context;
use crate::reply::{Effect, Rejection, Reply};
use crate::text::{self, REASON_LEN_MAX, check_len};
use labkeeper_model::{ErrorCode, Scope, msg};

impl ControlLocks {
    /// Returns the scopes of other users' active locks that share a device with `scope`.
    pub(crate) fn conflicting(&self, context: &Context, scope: &Scope, actor: &str) -> Vec<Scope> {
        let held = self.held.iter();
        let others = held.filter(|(_, lock)| lock.is_active(context.time) && lock.holder != actor);
        others
            .filter(|(other, _)| other.overlaps(scope, &context.site))
            .map(|(other, _)| other.clone())
            .collect()
    }

    /// Records a handover request, which the holder is shown. The first request starts the grace
    /// period, and further requests do not shorten it.
    pub(super) fn ask(
        &mut self,
        context: &Context,
        scope: &Scope,
        actor: &str,
        reason: &str,
        audit: &mut AuditLog,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        check_actor(actor)?;
        check_len("the reason", reason, REASON_LEN_MAX)?;
        check_scope(&context.site, scope)?;

        for other in self.conflicting(context, scope, actor) {
            let Some(lock) = self.held.get_mut(&other) else {
                continue;
            };
            if lock.handover_request.is_some() {
                continue;
            }

            lock.handover_request = Some(HandoverRequest {
                actor: actor.to_owned(),
                reason: reason.to_owned(),
                at: context.time,
            });

            let handover_at = lock
                .handover_at()
                .map_or_else(String::new, text::time_of_day);
            let detail = msg!(control_requested, lock.holder, handover_at);
            let event = AuditEvent {
                actor,
                action: "control",
                target: &other.to_string(),
                detail,
                reason,
            };
            audit.write(context, event);
            effects.push(Effect::ControlChanged { scope: other });
        }

        Ok(Reply::Done)
    }

    pub(super) fn break_lock(
        &mut self,
        context: &Context,
        scope: &Scope,
        actor: &str,
        reason: &str,
        audit: &mut AuditLog,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        check_actor(actor)?;
        check_len("the reason", reason, REASON_LEN_MAX)?;
        if reason.is_empty() {
            return Err(Rejection::new(
                ErrorCode::BadRequest,
                msg!(breaking_needs_reason),
            ));
        }
        check_scope(&context.site, scope)?;

        for other in self.conflicting(context, scope, actor) {
            self.end(
                context,
                &other,
                LockLossCause::Broken {
                    by: actor.to_owned(),
                    reason: reason.to_owned(),
                },
                audit,
                effects,
            );
        }

        Ok(Reply::Done)
    }
}
