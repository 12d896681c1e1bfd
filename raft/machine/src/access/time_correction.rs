//! Adjusts credentials and users when the site time is set back. `cluster::time_correction` has the
//! rules for all stored times.

use super::AccessState;
use crate::audit::{AuditEvent, AuditLog};
use crate::cluster::time_correction::TimeStep;
use crate::context::Context;
use labkeeper_model::msg;
use std::sync::Arc;

impl AccessState {
    pub(crate) fn set_time_back(
        &mut self,
        context: &Context,
        step: TimeStep,
        actor: &str,
        audit: &mut AuditLog,
    ) {
        let mut valid_again = Vec::new();
        for credential in self.credentials.values_mut().map(Arc::make_mut) {
            let had_expired = !credential.is_valid(step.from);
            // Disabling or removing a user at an earlier feature level did not revoke the tokens
            // that had expired.
            let user = credential.user.as_ref().map(|name| self.users.get(name));
            let has_user = user.is_none_or(|user| {
                user.is_some_and(|user| !user.disabled && user.created <= credential.created)
            });

            if credential.created > step.to {
                step.shift(&mut credential.created);
                step.shift(&mut credential.expires);
            }
            step.adjust_dates(
                credential
                    .revoked
                    .iter_mut()
                    .chain([&mut credential.last_used]),
            );

            if had_expired && (credential.is_session() || !has_user) {
                credential.expires = credential.expires.min(step.to);
            } else if had_expired && credential.is_valid(step.to) {
                valid_again.push(credential.id());
            }
        }

        for user in self
            .users
            .values_mut()
            .filter(|user| user.created > step.to)
        {
            step.shift(&mut Arc::make_mut(user).created);
        }

        for id in valid_again {
            let detail = msg!(token_valid_again);
            let event = AuditEvent {
                actor,
                action: "token",
                target: &id.to_string(),
                detail,
                reason: "",
            };
            audit.write(context, event);
        }
    }
}
