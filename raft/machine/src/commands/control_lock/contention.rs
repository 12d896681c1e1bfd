//! Handles contention for a control lock: requesting it from its holder, and breaking it.

use super::lifecycle::check_actor;
use super::{HandoverRequest, LockLossCause};
use crate::Machine;
use crate::audit::AuditEvent;
use crate::reply::{Effect, Rejection, Reply};
use crate::text::{self, REASON_LEN_MAX, check_len};
use labkeeper_model::{ErrorCode, Scope, msg};

impl Machine {
    /// Returns the scopes of other users' active locks that share a device with `scope`.
    pub(crate) fn conflicting_locks(&self, scope: &Scope, actor: &str) -> Vec<Scope> {
        let held = self.control_locks.held.iter();
        let others = held.filter(|(_, lock)| lock.is_active(self.time) && lock.holder != actor);
        others
            .filter(|(other, _)| other.overlaps(scope, &self.site))
            .map(|(other, _)| other.clone())
            .collect()
    }

    /// Records a handover request, which the holder is shown. The first request starts the grace
    /// period, and further requests do not shorten it.
    pub(super) fn ask_for_control(
        &mut self,
        scope: &Scope,
        actor: &str,
        reason: &str,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        check_actor(actor)?;
        check_len("the reason", reason, REASON_LEN_MAX)?;
        self.check_scope(scope)?;

        for other in self.conflicting_locks(scope, actor) {
            let Some(lock) = self.control_locks.held.get_mut(&other) else {
                continue;
            };
            if lock.handover_request.is_some() {
                continue;
            }

            lock.handover_request = Some(HandoverRequest {
                actor: actor.to_owned(),
                reason: reason.to_owned(),
                at: self.time,
            });

            let handover_at = lock
                .handover_at()
                .map_or_else(String::new, text::time_of_day);
            let detail = msg!(control_requested, lock.holder, handover_at);
            self.write_audit(AuditEvent {
                actor,
                action: "control",
                target: &other.to_string(),
                detail,
                reason,
            });
            effects.push(Effect::ControlChanged { scope: other });
        }

        Ok(Reply::Done)
    }

    pub(super) fn break_control(
        &mut self,
        scope: &Scope,
        actor: &str,
        reason: &str,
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
        self.check_scope(scope)?;

        for other in self.conflicting_locks(scope, actor) {
            self.end_control(
                &other,
                LockLossCause::Broken {
                    by: actor.to_owned(),
                    reason: reason.to_owned(),
                },
                effects,
            );
        }

        Ok(Reply::Done)
    }
}
