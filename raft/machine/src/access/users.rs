//! User accounts: a name, grants, and the hash of a password.

use super::operation::ChangeResult;
use super::{AccessState, OidcAccount, check_capacity};
use crate::audit::SYSTEM_ACTOR;
use crate::context::Context;
use crate::reply::Rejection;
use crate::text::check_len;
use labkeeper_model::access::{GRANTS_MAX, Grant};
use labkeeper_model::message::Argument;
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{ErrorCode, Message, Name, Timestamp, joined, msg};
use std::sync::Arc;

/// Maximum number of users: enough for an institute. A user takes 300 bytes, 2 KB at most.
pub const USERS_MAX: usize = 500;
/// Maximum length of a password hash, in bytes. An argon2id hash has 97.
const HASH_LEN_MAX: usize = 256;

/// A user account.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    pub grants: Vec<Grant>,
    /// The password's hash, as a PHC string.
    pub password: Option<String>,
    /// The index of the log entry that set the password. No later password has the same revision,
    /// not even that of a new user with the same name. For a user of the OpenID Connect provider,
    /// it is the index of the last login.
    pub revision: u64,
    /// A disabled user cannot log in.
    pub disabled: bool,
    /// The identity provider: `local` means the site itself. Any other value is the issuer of an
    /// OpenID Connect provider.
    pub source: String,
    pub created: Timestamp,
    /// `None` for a local user.
    pub oidc: Option<OidcAccount>,
}

impl User {
    /// Returns how the user logs in, as the audit log shows it.
    pub(super) const fn login_method(&self) -> &'static str {
        if self.oidc.is_some() {
            "oidc"
        } else {
            "password"
        }
    }
}

impl AccessState {
    pub(super) fn add_user(
        &mut self,
        context: &Context,
        name: Name,
        grants: Vec<Grant>,
        password: Option<String>,
    ) -> ChangeResult {
        if self.users.contains_key(&name) || name.as_str() == SYSTEM_ACTOR {
            return Err(Rejection::new(
                ErrorCode::PersonExists,
                msg!(user_name_taken, name),
            ));
        }
        check_capacity(msg!(users), self.users.len(), USERS_MAX)?;
        check_len(
            "the password's hash",
            password.as_deref().unwrap_or(""),
            HASH_LEN_MAX,
        )?;
        check_grants(&context.site, &grants, &[])?;

        let detail = msg!(user_added, describe_grants(&grants));
        let user = User {
            grants,
            password,
            revision: context.applied,
            disabled: false,
            source: "local".to_owned(),
            created: context.time,
            oidc: None,
        };
        self.users.insert(name, Arc::new(user));
        Ok(Some(detail))
    }

    pub(super) fn set_grants(
        &mut self,
        site: &SiteSpec,
        name: &Name,
        grants: Vec<Grant>,
    ) -> ChangeResult {
        self.check_local_user(name)?;
        check_grants(site, &grants, &self.user(name)?.grants)?;

        let user = self.user_mut(name)?;
        let before = std::mem::replace(&mut user.grants, grants);
        if before == user.grants {
            return Ok(None);
        }

        Ok(Some(joined!(
            describe_grants(&before),
            " -> ",
            describe_grants(&user.grants)
        )))
    }

    pub(super) fn set_password(
        &mut self,
        context: &Context,
        name: &Name,
        password: String,
    ) -> ChangeResult {
        self.check_local_user(name)?;
        check_len("the password's hash", &password, HASH_LEN_MAX)?;

        let revision = context.applied;
        let caller_credential = context.caller.credential();

        let user = self.user_mut(name)?;
        user.password = Some(password);
        user.revision = revision;

        // End the user's login sessions, except the one that makes this change. Tokens stay valid.
        let ended = self.revoke_user_credentials(context, name, |credential| {
            credential.is_session() && Some(credential.id()) != caller_credential
        });
        Ok(Some(msg!(password_changed, ended)))
    }

    pub(super) fn set_disabled(
        &mut self,
        context: &Context,
        name: &Name,
        disabled: bool,
    ) -> ChangeResult {
        let user = self.user_mut(name)?;
        if user.disabled == disabled {
            return Ok(None);
        }
        user.disabled = disabled;

        if disabled {
            let revoked = self.revoke_user_credentials(context, name, |_| true);
            Ok(Some(msg!(user_was_disabled, revoked)))
        } else {
            Ok(Some(msg!(user_enabled)))
        }
    }

    pub(super) fn remove_user(&mut self, context: &Context, name: &Name) -> ChangeResult {
        if self.users.remove(name).is_none() {
            return Err(unknown_user(name));
        }

        let revoked = self.revoke_user_credentials(context, name, |_| true);
        Ok(Some(msg!(user_removed, revoked)))
    }

    pub(super) fn user(&self, name: &Name) -> Result<&User, Rejection> {
        self.users
            .get(name)
            .map(Arc::as_ref)
            .ok_or_else(|| unknown_user(name))
    }

    fn user_mut(&mut self, name: &Name) -> Result<&mut User, Rejection> {
        self.users
            .get_mut(name)
            .map(Arc::make_mut)
            .ok_or_else(|| unknown_user(name))
    }
}

/// Checks the number of grants, and rejects a new grant on a scope that is not configured. Such
/// a grant is a typo and would allow nothing.
pub(super) fn check_grants(
    site: &SiteSpec,
    grants: &[Grant],
    existing: &[Grant],
) -> Result<(), Rejection> {
    if grants.len() > GRANTS_MAX {
        return Err(Rejection::new(
            ErrorCode::BadGrant,
            msg!(too_many_grants, grants.len(), GRANTS_MAX),
        ));
    }

    let unknown_scope = grants
        .iter()
        .filter(|grant| !existing.contains(grant))
        .filter_map(Grant::scope)
        .find(|scope| !scope.is_configured(site));
    if let Some(scope) = unknown_scope {
        return Err(Rejection::new(
            ErrorCode::BadGrant,
            msg!(unknown_grant_scope, scope),
        ));
    }

    Ok(())
}

fn unknown_user(name: &Name) -> Rejection {
    Rejection::new(ErrorCode::UnknownPerson, msg!(unknown_user, name))
}

pub(super) fn describe_grants(grants: &[Grant]) -> Message {
    if grants.is_empty() {
        msg!(no_permissions)
    } else {
        Message::join(grants.iter().map(Grant::to_message), ", ")
    }
}
