//! Rate-limits the audit entries for refused requests: a few entries a minute, and a count of the
//! rest. A flood of bad requests therefore cannot push the other entries out of the audit log.

use super::AccessState;
use crate::audit::{AuditEvent, AuditIdentity, AuditLog, SYSTEM_ACTOR, TARGET_LEN_MAX};
use crate::context::Context;
use crate::text::truncate;
use labkeeper_model::{ErrorCode, Timestamp, msg};
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);
/// The number of refusals per minute that get their own audit entry. With the summary of the
/// remaining refusals, that makes 6 entries a minute, so filling the 10,000 entries of the audit
/// log takes 27 hours.
const WRITTEN_MAX: u32 = 5;

/// A request that was refused, once or several times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedRequest {
    /// The caller's name, authenticated or claimed.
    pub actor: String,
    /// How the caller authenticated; empty if the caller did not.
    pub auth_method: String,
    /// The client's address.
    pub from: String,
    /// The call that was refused.
    pub call: String,
    pub code: ErrorCode,
    /// How many times the request was refused.
    pub count: u64,
}

/// Counts the refusals of the whole site in a one-minute window, which starts with the first
/// refusal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RefusalWindow {
    /// The start of the window.
    pub since: Timestamp,
    /// The number of audit entries that were written in the window.
    pub written: u32,
    /// The number of refusals that got no audit entry.
    pub omitted: u64,
}

impl RefusalWindow {
    /// Returns when the summary of the omitted refusals is due.
    pub(super) fn due(&self) -> Option<Timestamp> {
        (self.omitted > 0).then(|| self.since.saturating_add(MINUTE))
    }

    /// Resets the window if its minute is over, and returns the number of refusals that it omitted.
    fn close(&mut self, now: Timestamp) -> u64 {
        if now >= self.since.saturating_add(MINUTE) {
            std::mem::take(self).omitted
        } else {
            0
        }
    }

    /// Counts refusals, and returns whether they get their own audit entry.
    fn admit(&mut self, count: u64, now: Timestamp) -> bool {
        if self.written >= WRITTEN_MAX {
            self.omitted = self.omitted.saturating_add(count);
            return false;
        }
        if self.written == 0 {
            self.since = now;
        }
        self.written += 1;
        true
    }
}

impl AccessState {
    pub(crate) fn count_refusal(
        &mut self,
        context: &Context,
        RefusedRequest {
            actor,
            auth_method,
            from,
            call,
            code,
            count,
        }: &RefusedRequest,
        audit: &mut AuditLog,
    ) {
        self.summarize_refusals(context, audit);
        let window = if auth_method.is_empty() {
            &mut self.unauthenticated_refusals
        } else {
            &mut self.authenticated_refusals
        };
        if window.admit(*count, context.time) {
            let identity = AuditIdentity::new(actor, auth_method, from);
            let actor = identity.actor.clone();
            let target = truncate(call.clone(), TARGET_LEN_MAX);
            let detail = if *count > 1 {
                msg!(refused_repeatedly, code.name(), count)
            } else {
                code.name().into()
            };
            let event = AuditEvent {
                actor: &actor,
                action: "refusal",
                target: &target,
                detail,
                reason: "",
            };
            audit.write_refusal(&context.with_identity(identity), event, *code);
        }
    }

    pub(super) fn summarize_refusals(&mut self, context: &Context, audit: &mut AuditLog) {
        let unauthenticated = (
            self.unauthenticated_refusals.close(context.time),
            msg!(unauthenticated_clients),
            ErrorCode::ProofNeeded,
        );
        let authenticated = (
            self.authenticated_refusals.close(context.time),
            msg!(authenticated_clients),
            ErrorCode::Forbidden,
        );
        for (omitted, clients, code) in [unauthenticated, authenticated] {
            if omitted > 0 {
                let detail = msg!(further_refusals, clients, omitted);
                audit.write_refusal(
                    context,
                    AuditEvent {
                        actor: SYSTEM_ACTOR,
                        action: "refusal",
                        target: "site",
                        detail,
                        reason: "",
                    },
                    code,
                );
            }
        }
    }
}
