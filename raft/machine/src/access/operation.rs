//! Operations on users, tokens, secrets and the authentication setting. Every operation that
//! changes something is audited. Users, tokens and secrets can be set up, and authentication turned
//! on, only after the nodes authenticate each other.

use super::{AccessState, Credential, Digest, OidcProvider};
use crate::audit::{AuditEvent, TARGET_LEN_MAX};
use crate::cluster::keys::KeyState;
use crate::context::Context;
use crate::reply::{Effect, Rejection, Reply};
use crate::text::{ACTOR_LEN_MAX, REASON_LEN_MAX, check_len, truncate};
use crate::{Machine, RequestOrigin};
use labkeeper_model::access::{CredentialId, Grant};
use labkeeper_model::{ErrorCode, Message, Name, msg};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// An operation on users, tokens, secrets or the authentication setting. It needs an authenticated
/// caller even on a site without authentication. Otherwise any client could make itself an admin
/// and remain one after authentication is turned on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccessOp {
    /// Requires authentication from all clients.
    EnableAuth,
    /// Turns authentication off, so that claimed names are trusted again. Needs a reason.
    DisableAuth,
    /// Adds a user.
    AddUser {
        name: Name,
        grants: Vec<Grant>,
        /// The password's hash, as a PHC string. A user without a password can only use tokens.
        password: Option<String>,
    },
    /// Replaces a user's grants.
    SetGrants { name: Name, grants: Vec<Grant> },
    /// Replaces a user's password, and ends the user's login sessions except the one that makes
    /// this request.
    SetPassword {
        name: Name,
        /// The password's hash, as a PHC string.
        password: String,
    },
    /// Disables a user and permanently revokes the user's sessions and tokens, or enables the user
    /// to log in again.
    SetDisabled { name: Name, disabled: bool },
    /// Removes a user, and revokes the user's sessions and tokens.
    RemoveUser { name: Name },
    /// Creates a token for a program.
    CreateToken {
        /// The hash of the token.
        digest: Digest,
        /// The purpose of the token.
        label: Name,
        /// The user who owns the token; `None` for a token that belongs to the site.
        user: Option<Name>,
        /// The token's permissions. If empty, it has all permissions of its user.
        grants: Vec<Grant>,
        lifetime: Duration,
    },
    /// Revokes a token or a login session.
    Revoke { id: CredentialId },
    /// Sets or replaces a secret.
    SetSecret {
        name: Name,
        /// The secret, encrypted with a key that the state machine never sees.
        encrypted: Vec<u8>,
    },
    /// Removes a secret.
    RemoveSecret { name: Name },
    /// Sets or removes the OpenID Connect provider. Revokes the sessions and tokens of the users of
    /// any other issuer.
    SetOidcProvider { provider: Option<Arc<OidcProvider>> },
    /// Replaces the grants of one of the provider's groups. An empty list removes the group.
    SetOidcGroup { group: String, grants: Vec<Grant> },
    /// Lets the program that shows this code start a session of the caller.
    ApproveLogin { code: String },
}

impl AccessOp {
    /// Returns the action, target and verb for the audit log.
    pub(crate) fn audit_fields(&self) -> (&'static str, String, &'static str) {
        match self {
            Self::EnableAuth => ("access", "site".to_owned(), "close"),
            Self::DisableAuth => ("access", "site".to_owned(), "open"),
            Self::AddUser { name, .. } => ("person", name.to_string(), "add"),
            Self::SetGrants { name, .. } => ("person", name.to_string(), "grant"),
            Self::SetPassword { name, .. } => ("person", name.to_string(), "set the password"),
            Self::SetDisabled { name, disabled } => (
                "person",
                name.to_string(),
                if *disabled { "disable" } else { "enable" },
            ),
            Self::RemoveUser { name } => ("person", name.to_string(), "remove"),
            Self::CreateToken { digest, .. } => (
                "token",
                CredentialId::from_digest(digest).to_string(),
                "make",
            ),
            Self::Revoke { id } => ("token", id.to_string(), "revoke"),
            Self::SetSecret { name, .. } => ("secret", name.to_string(), "set"),
            Self::RemoveSecret { name } => ("secret", name.to_string(), "remove"),
            Self::SetOidcProvider { .. } => ("access", "oidc".to_owned(), "set"),
            Self::SetOidcGroup { .. } => ("access", "oidc".to_owned(), "grant"),
            Self::ApproveLogin { .. } => ("login", "program".to_owned(), "approve"),
        }
    }
}

/// The result of an access operation: a description of the change, or `None` if the state was
/// already as requested.
pub(super) type ChangeResult = Result<Option<Message>, Rejection>;

impl AccessState {
    fn apply(
        &mut self,
        context: &Context,
        needed: &BTreeSet<CredentialId>,
        op: AccessOp,
        origin: &RequestOrigin,
    ) -> ChangeResult {
        let RequestOrigin { actor, reason, .. } = origin;
        match op {
            AccessOp::DisableAuth if reason.trim().is_empty() => Err(Rejection::new(
                ErrorCode::ReasonNeeded,
                msg!(opening_needs_reason),
            )),
            AccessOp::DisableAuth => {
                Ok(std::mem::replace(&mut self.auth_required, false).then(|| msg!(site_opened)))
            }
            AccessOp::EnableAuth => {
                Ok((!std::mem::replace(&mut self.auth_required, true)).then(|| msg!(site_closed)))
            }
            AccessOp::AddUser {
                name,
                grants,
                password,
            } => self.add_user(context, name, grants, password),
            AccessOp::SetGrants { name, grants } => self.set_grants(&context.site, &name, grants),
            AccessOp::SetPassword { name, password } => self.set_password(context, &name, password),
            AccessOp::SetDisabled { name, disabled } => self.set_disabled(context, &name, disabled),
            AccessOp::RemoveUser { name } => self.remove_user(context, &name),
            AccessOp::CreateToken {
                digest,
                label,
                user,
                grants,
                lifetime,
            } => {
                let token = Credential {
                    digest,
                    user,
                    label: Some(label),
                    grants,
                    ..Credential::default()
                };
                self.create_token(context, needed, token, lifetime)
            }
            AccessOp::Revoke { id } if context.caller.credential() == Some(id) => {
                self.log_out(context, id)
            }
            AccessOp::Revoke { id } => self.revoke_credential(context, id),
            AccessOp::SetSecret { name, encrypted } => {
                self.set_secret(context.time, name, encrypted, actor)
            }
            AccessOp::RemoveSecret { name } => self.remove_secret(context, &name),
            AccessOp::SetOidcProvider { provider } => self.set_oidc_provider(context, provider),
            AccessOp::SetOidcGroup { group, grants } => {
                self.set_oidc_group(&context.site, group, grants)
            }
            AccessOp::ApproveLogin { code } => self.approve_login(context, code),
        }
    }

    /// A join code does not record who created it, and it gives access to all keys. So the unused
    /// codes are dropped whenever an admin or an admin credential goes away.
    pub(super) fn drop_join_codes_if_fewer_admins(
        &self,
        context: &Context,
        keys: &mut KeyState,
        admins_before: usize,
    ) {
        if self.count_admins(context) < admins_before {
            keys.invites.retain(|invite| invite.used_by.is_some());
        }
    }
}

impl Machine {
    pub(crate) fn access_op(
        &mut self,
        op: AccessOp,
        origin: &RequestOrigin,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        let RequestOrigin { actor, reason, .. } = origin;
        check_len("the reason", reason, REASON_LEN_MAX)?;
        let needs_secured_site = matches!(
            op,
            AccessOp::EnableAuth
                | AccessOp::AddUser { .. }
                | AccessOp::CreateToken { .. }
                | AccessOp::SetSecret { .. }
                | AccessOp::SetOidcProvider { .. }
        );
        if needs_secured_site && !self.keys().is_secured() {
            return Err(Rejection::new(
                ErrorCode::NotSecured,
                msg!(secure_site_first),
            ));
        }
        let context = self.context();
        let (action, target, _) = op.audit_fields();
        let caller_credential = self.caller.credential();
        let is_logout = matches!(op, AccessOp::Revoke { id } if Some(id) == caller_credential);
        let admins_before = (!is_logout && !self.keys.invites.is_empty())
            .then(|| self.access.count_admins(&context));

        let needed = self.credentials_of_accepted_work();
        let change = self.access.apply(&context, &needed, op, origin)?;
        if let Some(detail) = change {
            self.write_audit(AuditEvent {
                actor,
                action,
                target: &target,
                detail,
                reason,
            });
            if let Some(before) = admins_before {
                self.access
                    .drop_join_codes_if_fewer_admins(&context, &mut self.keys, before);
            }
            effects.push(Effect::AccessChanged);
            self.update_token_alarms(effects);
            self.update_exposure_alarm(effects);
        }
        Ok(Reply::Done)
    }

    /// Writes an audit entry for a permitted call that does not go through the log.
    pub(crate) fn audit_permit(
        &mut self,
        call: String,
        target: String,
        origin: &RequestOrigin,
    ) -> Result<Reply, Rejection> {
        let RequestOrigin { actor, reason, .. } = origin;
        check_len("the actor", actor, ACTOR_LEN_MAX)?;
        check_len("the reason", reason, REASON_LEN_MAX)?;
        self.write_audit(AuditEvent {
            actor,
            action: "permit",
            target: &truncate(target, TARGET_LEN_MAX),
            detail: call.into(),
            reason,
        });
        Ok(Reply::Done)
    }
}
