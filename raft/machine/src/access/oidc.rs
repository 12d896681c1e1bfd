//! The OpenID Connect provider, the grants of its groups, and its users (ADR 0088).
//!
//! ```text
//!   node: validates the ID token ──► OidcLogin (issuer, subject, groups) ──► finds or adds the user ──► an ordinary session
//! ```
//!
//! A user is identified by issuer and subject, never by name. The user's grants always follow from
//! the groups of the last login and the current grants of those groups. This module sees no token
//! and no client secret.

use super::credentials::NewSession;
use super::operation::ChangeResult;
use super::users::{check_grants, describe_grants};
use super::{AccessState, Digest, TOKEN_LIFETIME_MAX, USERS_MAX, User, check_capacity};
use crate::Machine;
use crate::audit::{AuditEvent, AuditLog, SYSTEM_ACTOR};
use crate::cluster::keys::KeyState;
use crate::context::Context;
use crate::reply::{Effect, Rejection};
use crate::text::check_len;
use labkeeper_model::access::{CredentialId, Grant};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{ErrorCode, Message, Name, joined, msg};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Maximum number of groups with grants. It allows two for each of 50 areas.
pub const OIDC_GROUPS_MAX: usize = 100;
/// Maximum length of a group, a subject and each setting, in bytes. OpenID Connect allows a subject
/// of 255.
const TEXT_LEN_MAX: usize = 255;
/// Logins add users only up to this total, so that an admin can always add a local user.
pub const OIDC_USERS_MAX: usize = USERS_MAX - 20;

/// The settings of the site's OpenID Connect provider.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OidcProvider {
    pub issuer: String,
    pub client_id: String,
    /// The client secret, encrypted with a key that the state machine never sees. Empty for a
    /// public client.
    pub encrypted_secret: Vec<u8>,
    /// The provider's name on the login button.
    pub label: String,
    /// The scopes to request, separated by spaces.
    pub scopes: String,
    pub name_claim: String,
    pub groups_claim: String,
    /// The provider does not report that a user has left. This limits how long the tokens of such a
    /// user keep working.
    pub token_lifetime_max: Duration,
    /// An earlier issuer of the same accounts, whose users are carried over when these settings are
    /// applied. Needs feature level 5.
    pub moved_from: Option<String>,
}

/// The provider's account that a user stands for. Its issuer is [`User::source`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OidcAccount {
    pub subject: String,
    /// The groups of the last login that had grants at that time.
    pub groups: Vec<String>,
    /// Unknown until the user logs in at feature level 5.
    pub group_source: Option<GroupSource>,
}

/// Where the provider has listed an account's groups. Providers omit an empty list, so a missing
/// list means "no groups" only at this source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupSource {
    IdToken,
    Userinfo,
}

/// A login whose ID token a node has validated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OidcLogin {
    pub issuer: String,
    pub account: OidcAccount,
    /// The name for a new user. It gets a number if it is taken.
    pub name: Name,
    /// The hash of the session's token.
    pub digest: Digest,
    /// The client's address.
    pub from: String,
}

impl AccessState {
    /// See [`Machine::oidc_user`].
    pub(crate) fn oidc_user(&self, issuer: &str, subject: &str) -> Option<&Name> {
        let is_account = |user: &User| {
            user.source == issuer
                && user
                    .oidc
                    .as_ref()
                    .is_some_and(|account| account.subject == subject)
        };
        self.users
            .iter()
            .find(|(_, user)| is_account(user))
            .map(|(name, _)| name)
    }

    /// See [`Machine::token_lifetime_max`].
    pub(crate) fn token_lifetime_max(&self, user: Option<&Name>) -> Duration {
        let is_oidc_user = user
            .and_then(|name| self.users.get(name))
            .is_some_and(|user| user.oidc.is_some());
        self.oidc_provider
            .as_ref()
            .filter(|_| is_oidc_user)
            .map_or(TOKEN_LIFETIME_MAX, |provider| provider.token_lifetime_max)
    }

    pub(super) fn set_oidc_provider(
        &mut self,
        context: &Context,
        provider: Option<Arc<OidcProvider>>,
    ) -> ChangeResult {
        if provider == self.oidc_provider {
            return Ok(None);
        }
        let mut detail = match &provider {
            Some(provider) => describe_provider(provider)?,
            None => msg!(oidc_provider_removed),
        };

        if let Some(new) = &provider {
            if let Some(former) = &new.moved_from {
                self.move_oidc_users(former, &new.issuer)?;
                detail = msg!(oidc_users_moved, detail, former);
            }
            self.forget_outdated_group_sources(new);
        } else {
            self.oidc_groups.clear();
        }
        let is_of_other_issuer = |user: &User| {
            user.oidc.is_some()
                && provider
                    .as_ref()
                    .is_none_or(|new| new.issuer != user.source)
        };
        let former: Vec<Name> = self
            .users
            .iter()
            .filter(|(_, user)| is_of_other_issuer(user))
            .map(|(name, _)| name.clone())
            .collect();
        for name in &former {
            self.revoke_user_credentials(context, name, |_| true);
        }
        self.oidc_provider = provider;
        self.update_oidc_grants();
        Ok(Some(detail))
    }

    /// Gives the users of one issuer to another. They keep their names and credentials, and a
    /// disabled user stays disabled.
    fn move_oidc_users(&mut self, former: &str, issuer: &str) -> Result<(), Rejection> {
        check_text("moved_from", former)?;

        for (name, user) in &self.users {
            let Some(account) = &user.oidc else { continue };
            if user.source != former {
                continue;
            }

            let duplicate = self.oidc_user(issuer, &account.subject);
            if let Some(duplicate) = duplicate.filter(|duplicate| *duplicate != name) {
                let message = msg!(oidc_user_duplicated, name, duplicate);
                return Err(Rejection::new(ErrorCode::PersonExists, message));
            }
        }

        for user in self.users.values_mut() {
            if user.oidc.is_some() && user.source == former {
                Arc::make_mut(user).source = issuer.to_owned();
            }
        }
        Ok(())
    }

    /// With another client, scope or claim, the provider may list the groups in another place.
    fn forget_outdated_group_sources(&mut self, new: &OidcProvider) {
        let is_same_request = self.oidc_provider.as_ref().is_some_and(|old| {
            old.client_id == new.client_id
                && old.scopes == new.scopes
                && old.groups_claim == new.groups_claim
        });
        if is_same_request {
            return;
        }

        for user in self.users.values_mut() {
            if let Some(account) = &mut Arc::make_mut(user).oidc {
                account.group_source = None;
            }
        }
    }

    pub(super) fn set_oidc_group(
        &mut self,
        site: &SiteSpec,
        group: String,
        grants: Vec<Grant>,
    ) -> ChangeResult {
        self.oidc_provider()?;
        check_text("group", &group)?;
        let before = self.oidc_groups.get(&group).cloned().unwrap_or_default();
        if before.is_empty() && grants.is_empty() {
            return Err(Rejection::new(
                ErrorCode::BadRequest,
                msg!(unknown_oidc_group, group),
            ));
        }
        if before == grants {
            return Ok(None);
        }
        check_grants(site, &grants, &before)?;
        if before.is_empty() {
            check_capacity(msg!(oidc_groups), self.oidc_groups.len(), OIDC_GROUPS_MAX)?;
        }
        let detail = msg!(
            oidc_group_changed,
            group,
            describe_grants(&before),
            describe_grants(&grants)
        );
        if grants.is_empty() {
            self.oidc_groups.remove(&group);
        } else {
            self.oidc_groups.insert(group, grants);
        }
        self.update_oidc_grants();
        Ok(Some(detail))
    }

    /// Updates the user's groups, and starts a session if they have grants. Otherwise it succeeds
    /// without a session, because it must store that the user has lost all permissions.
    pub(super) fn log_in_with_oidc(
        &mut self,
        context: &Context,
        needed: &BTreeSet<CredentialId>,
        keys: &mut KeyState,
        login: OidcLogin,
        audit: &mut AuditLog,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Rejection> {
        let OidcLogin {
            issuer,
            mut account,
            name,
            digest,
            from,
        } = login;
        if self.oidc_provider()?.issuer != issuer {
            return Err(Rejection::new(
                ErrorCode::OidcLoginRefused,
                msg!(oidc_provider_changed),
            ));
        }
        if self.has_credential(&digest) {
            return Ok(());
        }
        check_text("sub", &account.subject)?;
        account.groups = self
            .oidc_groups
            .keys()
            .filter(|group| account.groups.contains(group))
            .cloned()
            .collect();
        let grants = self.grants_of_groups(&account.groups);
        let has_grants = !grants.is_empty();
        let name = match self.oidc_user(&issuer, &account.subject) {
            Some(known) if self.user(known)?.disabled => {
                return Err(Rejection::new(
                    ErrorCode::Forbidden,
                    msg!(user_disabled, known),
                ));
            }
            Some(known) => known.clone(),
            None if has_grants => {
                let name = self.unused_user_name(&name)?;
                self.make_room_for_oidc_user(context, audit)?;
                name
            }
            None => return Ok(()),
        };
        let admins_before = self.count_admins(context);
        let before = self.users.get(&name).cloned();
        let detail = match &before {
            None => Some(msg!(
                oidc_user_added,
                account.subject,
                issuer,
                describe_grants(&grants)
            )),
            Some(user) => (user.grants != grants).then(|| {
                joined!(
                    describe_grants(&user.grants),
                    " -> ",
                    describe_grants(&grants)
                )
            }),
        };
        let created = before.map_or(context.time, |user| user.created);
        let user = User {
            grants,
            password: None,
            revision: context.applied,
            disabled: false,
            source: issuer,
            created,
            oidc: Some(account),
        };
        self.users.insert(name.clone(), Arc::new(user));
        if let Some(detail) = detail {
            let event = AuditEvent {
                actor: SYSTEM_ACTOR,
                action: "person",
                target: name.as_str(),
                detail,
                reason: "",
            };
            audit.write(context, event);
            self.drop_join_codes_if_fewer_admins(context, keys, admins_before);
            effects.push(Effect::AccessChanged);
        }
        if has_grants {
            let new = NewSession {
                digest,
                from: &from,
                needed,
            };
            self.start_session(context, &name, new, audit, effects)
        } else {
            Ok(())
        }
    }

    /// Rejects a change that only a local user can have. A password or a grant of its own would
    /// outlast the user's account.
    pub(super) fn check_local_user(&self, name: &Name) -> Result<(), Rejection> {
        if self.user(name)?.oidc.is_none() {
            Ok(())
        } else {
            Err(Rejection::new(
                ErrorCode::BadRequest,
                msg!(user_is_of_provider, name),
            ))
        }
    }

    pub(super) fn oidc_provider(&self) -> Result<&OidcProvider, Rejection> {
        self.oidc_provider
            .as_deref()
            .ok_or_else(|| Rejection::new(ErrorCode::NoOidcProvider, msg!(no_oidc_provider)))
    }

    fn grants_of_groups(&self, groups: &[String]) -> Vec<Grant> {
        let grants: BTreeSet<&Grant> = groups
            .iter()
            .filter_map(|group| self.oidc_groups.get(group))
            .flatten()
            .collect();
        grants.into_iter().cloned().collect()
    }

    fn update_oidc_grants(&mut self) {
        let mut users = std::mem::take(&mut self.users);
        for user in users.values_mut() {
            let Some(account) = &user.oidc else { continue };
            let is_current = self
                .oidc_provider
                .as_ref()
                .is_some_and(|provider| provider.issuer == user.source);
            let grants = if is_current {
                self.grants_of_groups(&account.groups)
            } else {
                Vec::new()
            };
            if user.grants != grants {
                Arc::make_mut(user).grants = grants;
            }
        }
        self.users = users;
    }

    /// Returns `wanted`, or else `wanted-2`, `wanted-3` and so on. Names that differ only in case
    /// count as equal, because readers of the audit log would confuse them.
    fn unused_user_name(&self, wanted: &Name) -> Result<Name, Rejection> {
        let taken: BTreeSet<String> = self
            .users
            .keys()
            .map(Name::as_str)
            .chain([SYSTEM_ACTOR])
            .map(str::to_ascii_lowercase)
            .collect();
        let numbered =
            (2..=USERS_MAX).filter_map(|number| Name::new(&format!("{wanted}-{number}")).ok());
        let unused = [wanted.clone()]
            .into_iter()
            .chain(numbered)
            .find(|name| !taken.contains(&name.as_str().to_ascii_lowercase()));
        unused.ok_or_else(|| Rejection::new(ErrorCode::PersonExists, msg!(user_name_taken, wanted)))
    }

    /// At the limit, removes the provider's user whose last login is the oldest. It keeps users
    /// with a valid session or token. It also keeps disabled users, who could otherwise log in as
    /// new ones.
    fn make_room_for_oidc_user(
        &mut self,
        context: &Context,
        audit: &mut AuditLog,
    ) -> Result<(), Rejection> {
        let Err(no_room) = check_capacity(msg!(users), self.users.len(), OIDC_USERS_MAX) else {
            return Ok(());
        };
        let active: BTreeSet<&Name> = self
            .valid_credentials(context.time)
            .filter_map(|credential| credential.user.as_ref())
            .collect();
        let idle = self
            .users
            .iter()
            .filter(|(name, user)| user.oidc.is_some() && !user.disabled && !active.contains(name));
        let oldest = idle
            .min_by_key(|(_, user)| user.revision)
            .map(|(name, _)| name.clone())
            .ok_or(no_room)?;
        self.remove_user(context, &oldest)?;
        let detail = msg!(oidc_user_evicted);
        let event = AuditEvent {
            actor: SYSTEM_ACTOR,
            action: "person",
            target: oldest.as_str(),
            detail,
            reason: "",
        };
        audit.write(context, event);
        Ok(())
    }
}

impl Machine {
    /// Returns the name of the user who stands for an account.
    pub fn oidc_user(&self, issuer: &str, subject: &str) -> Option<&Name> {
        self.access.oidc_user(issuer, subject)
    }

    /// Returns the longest lifetime of a token that this user owns.
    pub fn token_lifetime_max(&self, user: Option<&Name>) -> Duration {
        self.access.token_lifetime_max(user)
    }
}

/// Validates the settings, and describes them for the audit log.
fn describe_provider(provider: &OidcProvider) -> Result<Message, Rejection> {
    let OidcProvider {
        issuer,
        client_id,
        encrypted_secret,
        label,
        scopes,
        name_claim,
        groups_claim,
        token_lifetime_max,
        moved_from: _,
    } = provider;
    let texts = [issuer, client_id, label, scopes, name_claim, groups_claim];
    for (field, text) in [
        "issuer",
        "client_id",
        "label",
        "scopes",
        "name_claim",
        "groups_claim",
    ]
    .into_iter()
    .zip(texts)
    {
        check_text(field, text)?;
    }
    if encrypted_secret.len() > super::ENCRYPTED_LEN_MAX {
        let message = msg!(
            secret_too_large,
            "client_secret",
            encrypted_secret.len(),
            super::ENCRYPTED_LEN_MAX
        );
        return Err(Rejection::new(ErrorCode::TooLarge, message));
    }
    let lifetime = super::credentials::check_token_lifetime(*token_lifetime_max)?;
    Ok(msg!(
        oidc_provider_set,
        issuer,
        client_id,
        scopes,
        name_claim,
        groups_claim,
        lifetime
    ))
}

fn check_text(field: &str, text: &str) -> Result<(), Rejection> {
    check_len(field, text, TEXT_LEN_MAX)?;
    if text.is_empty() || text.bytes().any(|byte| byte.is_ascii_control()) {
        return Err(Rejection::new(
            ErrorCode::BadRequest,
            msg!(not_one_line, field),
        ));
    }
    Ok(())
}
