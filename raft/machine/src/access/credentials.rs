//! Creates, expires and revokes tokens and login sessions. Expiry is checked on use. A revocation
//! is final. An expiry is final too, unless a correction sets the site time back (see
//! `time_correction`).

use super::operation::ChangeResult;
use super::users::{check_grants, describe_grants};
use super::{AccessState, Authentication, check_capacity};
use crate::audit::{AuditEvent, AuditIdentity, AuditLog, SYSTEM_ACTOR};
use crate::context::Context;
use crate::reply::{Effect, Rejection};
use crate::{FeatureLevel, Machine, text};
use labkeeper_model::access::{CredentialId, Grant};
use labkeeper_model::message::Argument;
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{ErrorCode, Message, Name, Timestamp, msg};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const DAY_S: u64 = 86_400;
/// Default lifetime of a token. It covers one measurement campaign.
pub const TOKEN_LIFETIME_DEFAULT: Duration = Duration::from_secs(90 * DAY_S);
/// Maximum lifetime of a token: a leap year.
pub const TOKEN_LIFETIME_MAX: Duration = Duration::from_secs(366 * DAY_S);
/// A login session ends after this long without use, which is about the length of a meal break.
pub const SESSION_IDLE_TIMEOUT: Duration = Duration::from_secs(30 * 60);
/// Maximum lifetime of a login session. It covers a long shift.
pub const SESSION_LIFETIME_MAX: Duration = Duration::from_secs(12 * 3_600);
/// Maximum number of valid tokens: two per user at the maximum number of users. A token takes 200
/// bytes, 2 KB at most.
pub const TOKENS_MAX: usize = 1_000;
/// Maximum number of login sessions per user. A further login ends the session that has been idle
/// longest. The sessions of all users take 3 MB at most.
pub const SESSIONS_MAX: usize = 32;
/// The number of ended credentials that are kept, so that a rejection can explain why they ended.
/// This covers ten days at a hundred logins a day.
pub const ENDED_CREDENTIALS_MAX: usize = 1_000;
/// How often the use of a login session is reported to the log. A session ends at most this much
/// too early, and 60 active users cause one entry a second.
const SESSION_USE_REPORT_INTERVAL: Duration = Duration::from_secs(60);
/// How often the use of a token is reported. The time of its last use only helps an admin decide
/// whether the token is still needed.
const TOKEN_USE_REPORT_INTERVAL: Duration = Duration::from_secs(3_600);

/// The SHA-256 hash of a token. A token has 256 random bits, so it needs no slow hash.
pub type Digest = [u8; 32];

/// Returns the hash that the state stores instead of a token.
pub fn digest(token: &str) -> Digest {
    Sha256::digest(token).into()
}

/// A program's token, or a user's login session.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Credential {
    /// The hash of the token's text.
    pub digest: Digest,
    /// The user who owns the credential; `None` for a token that belongs to the site.
    pub user: Option<Name>,
    /// The purpose of a token; `None` for a login session.
    pub label: Option<Name>,
    /// The upper limit of the credential's permissions. If empty, it has all permissions of its
    /// user.
    pub grants: Vec<Grant>,
    pub created: Timestamp,
    /// The latest time at which the credential ends.
    pub expires: Timestamp,
    /// The time of the last reported use; initially the creation time.
    pub last_used: Timestamp,
    /// The client address from which the credential was created.
    pub from: String,
    /// Whether the token was ever sent in a way that others could read.
    pub exposed: bool,
    /// When the credential was revoked.
    pub revoked: Option<Timestamp>,
    /// Whether the session was ended only by a logout, or to make room for a newer login. Nobody can
    /// use it, but its queued runs and its restores continue. A later revocation resets this.
    pub logged_out: bool,
    /// The code of a program whose login this session has approved; see `approval`.
    pub approved_code: Option<String>,
}

impl Credential {
    /// Returns the public id, which is derived from the hash.
    pub fn id(&self) -> CredentialId {
        CredentialId::from_digest(&self.digest)
    }

    /// Returns whether this is a login session.
    pub const fn is_session(&self) -> bool {
        self.label.is_none()
    }

    /// Returns when the credential ended, or when it will end if it is not used again.
    pub fn ends_at(&self) -> Timestamp {
        let idle = self
            .is_session()
            .then(|| self.last_used.saturating_add(SESSION_IDLE_TIMEOUT));
        idle.into_iter()
            .chain(self.revoked)
            .fold(self.expires, Timestamp::min)
    }

    /// Returns whether the credential is neither revoked nor expired.
    pub fn is_valid(&self, now: Timestamp) -> bool {
        self.revoked.is_none() && now < self.ends_at()
    }

    /// Returns whether this is a login session whose accepted work may continue, even if the session
    /// has ended.
    pub(crate) const fn authorizes_accepted_work(&self) -> bool {
        self.is_session() && (self.revoked.is_none() || self.logged_out)
    }

    fn revoke(&mut self, now: Timestamp) {
        self.revoked.get_or_insert(now);
        self.logged_out = false;
    }

    /// From feature level 3 on an expired token can be revoked too, because a correction of the
    /// site time could make it valid again. From level 5 on an ended session can be, so that its
    /// accepted work stops.
    fn can_be_revoked(&self, now: Timestamp, level: FeatureLevel) -> bool {
        self.is_valid(now)
            || (level >= FeatureLevel::Five && self.authorizes_accepted_work())
            || (level >= FeatureLevel::Three && self.revoked.is_none() && !self.is_session())
    }

    /// Returns whether a node that sees this credential in use should report the use.
    pub fn is_use_report_due(&self, now: Timestamp) -> bool {
        let since_last_use = now.saturating_since(self.last_used);
        if self.is_session() {
            since_last_use >= SESSION_USE_REPORT_INTERVAL
        } else {
            since_last_use >= TOKEN_USE_REPORT_INTERVAL || self.last_used == self.created
        }
    }

    pub(super) fn describe(&self) -> Message {
        let owner = self
            .user
            .as_ref()
            .map_or_else(|| msg!(the_site), Name::to_message);
        self.label.as_ref().map_or_else(
            || msg!(session_of, owner),
            |label| msg!(token_of, owner, label),
        )
    }
}

/// The session that a login starts.
pub(super) struct NewSession<'a> {
    /// The hash of the session's token.
    pub(super) digest: Digest,
    /// The client's address.
    pub(super) from: &'a str,
    /// The ended credentials that must not be evicted to make room for it.
    pub(super) needed: &'a BTreeSet<CredentialId>,
}

impl AccessState {
    pub(super) fn create_token(
        &mut self,
        context: &Context,
        needed: &BTreeSet<CredentialId>,
        token: Credential,
        lifetime: Duration,
    ) -> ChangeResult {
        let Credential { user, grants, .. } = &token;
        let lifetime_text = check_token_lifetime(lifetime)?;
        let lifetime_max = self.token_lifetime_max(user.as_ref());
        if let Some(name) = user.as_ref().filter(|_| lifetime > lifetime_max) {
            return Err(Rejection::new(
                ErrorCode::BadTokenTime,
                msg!(token_outlasts_account, name, format_lifetime(lifetime_max)),
            ));
        }
        self.check_token_grants(&context.site, user.as_ref(), grants)?;
        check_capacity(
            msg!(tokens),
            self.valid_credentials(context.time)
                .filter(|other| !other.is_session())
                .count(),
            TOKENS_MAX,
        )?;
        let permissions = if grants.is_empty() {
            msg!(permissions_of_user)
        } else {
            describe_grants(grants)
        };
        let detail = msg!(token_created, token.describe(), lifetime_text, permissions);
        self.issue_credential(context, needed, token, lifetime)?;
        Ok(Some(detail))
    }

    fn check_token_grants(
        &self,
        site: &SiteSpec,
        user: Option<&Name>,
        grants: &[Grant],
    ) -> Result<(), Rejection> {
        check_grants(site, grants, &[])?;
        let problem = match user {
            None => grants.is_empty().then(|| msg!(token_needs_grants)),
            Some(name) if self.user(name)?.disabled => Some(msg!(user_disabled, name)),
            Some(name) => {
                let user_grants = &self.user(name)?.grants;
                grants
                    .iter()
                    .find(|grant| !grant.is_covered_by(user_grants, site))
                    .map(|grant| msg!(grant_exceeds_user, grant, name))
            }
        };
        problem.map_or(Ok(()), |message| {
            Err(Rejection::new(ErrorCode::BadGrant, message))
        })
    }

    pub(super) fn log_in(
        &mut self,
        context: &Context,
        name: &Name,
        revision: u64,
        new: NewSession<'_>,
        audit: &mut AuditLog,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Rejection> {
        if !self.user(name).is_ok_and(|user| {
            user.password.is_some() && user.revision == revision && !user.disabled
        }) {
            return Err(Rejection::new(ErrorCode::LoginFailed, msg!(login_failed)));
        }
        if self.has_credential(&new.digest) {
            Ok(())
        } else {
            self.start_session(context, name, new, audit, effects)
        }
    }

    /// See [`Machine::has_credential`].
    pub(crate) fn has_credential(&self, digest: &Digest) -> bool {
        self.credentials
            .get(&CredentialId::from_digest(digest))
            .is_some_and(|stored| stored.digest == *digest)
    }

    pub(super) fn start_session(
        &mut self,
        context: &Context,
        name: &Name,
        new: NewSession<'_>,
        audit: &mut AuditLog,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Rejection> {
        let NewSession {
            digest,
            from,
            needed,
        } = new;
        let id = CredentialId::from_digest(&digest);
        let method = self.user(name)?.login_method();
        let open_sessions = self
            .valid_credentials(context.time)
            .filter(|other| other.is_session() && other.user.as_ref() == Some(name));
        let open_sessions: Vec<_> = open_sessions
            .map(|session| (session.last_used, session.id()))
            .collect();

        let login = context.with_identity(AuditIdentity::new(name.as_str(), method, from));
        let session = Credential {
            digest,
            user: Some(name.clone()),
            ..Credential::default()
        };
        self.issue_credential(&login, needed, session, SESSION_LIFETIME_MAX)?;
        let event = AuditEvent {
            actor: name.as_str(),
            action: "login",
            target: name.as_str(),
            detail: msg!(login_session, id),
            reason: "",
        };
        audit.write(&login, event);

        if let Some((_, least_recently_used)) = open_sessions
            .iter()
            .min()
            .filter(|_| open_sessions.len() >= SESSIONS_MAX)
        {
            self.revoke_user_credentials(context, name, |session| {
                session.id() == *least_recently_used
            });
            self.mark_logged_out(context.feature_level, *least_recently_used);
            effects.push(Effect::AccessChanged);
        }
        Ok(())
    }

    /// Stores a new credential, and evicts the oldest ended ones beyond the limit. It keeps the
    /// `needed` ones, which [`Machine::credentials_of_accepted_work`] finds.
    fn issue_credential(
        &mut self,
        context: &Context,
        needed: &BTreeSet<CredentialId>,
        credential: Credential,
        lifetime: Duration,
    ) -> Result<(), Rejection> {
        let id = credential.id();
        let now = context.time;
        let credentials = &mut self.credentials;
        if credentials.contains_key(&id) {
            return Err(Rejection::new(
                ErrorCode::BadRequest,
                msg!(token_exists, id),
            ));
        }
        let mut ended: Vec<_> = credentials
            .values()
            .filter(|other| !other.is_valid(now) && !needed.contains(&other.id()))
            .map(|other| (other.ends_at(), other.id()))
            .collect();
        ended.sort_unstable();
        for (_, evicted) in ended.iter().rev().skip(ENDED_CREDENTIALS_MAX) {
            credentials.remove(evicted);
        }
        let from = context.caller.address().unwrap_or_default().to_owned();
        credentials.insert(
            id,
            Arc::new(Credential {
                created: now,
                last_used: now,
                expires: now.saturating_add(lifetime),
                from,
                ..credential
            }),
        );
        Ok(())
    }

    /// Ends the caller's own session or token. Only the work of a session continues.
    pub(super) fn log_out(&mut self, context: &Context, id: CredentialId) -> ChangeResult {
        let change = self.revoke_credential(context, id)?;
        self.mark_logged_out(context.feature_level, id);
        Ok(change)
    }

    fn mark_logged_out(&mut self, level: FeatureLevel, id: CredentialId) {
        if level >= FeatureLevel::Five
            && let Some(credential) = self.credentials.get_mut(&id)
            && credential.is_session()
        {
            Arc::make_mut(credential).logged_out = true;
        }
    }

    pub(super) fn revoke_credential(
        &mut self,
        context: &Context,
        id: CredentialId,
    ) -> ChangeResult {
        if !self.credentials.contains_key(&id) {
            return Err(Rejection::new(
                ErrorCode::UnknownToken,
                msg!(unknown_token_id, id),
            ));
        }
        let now = context.time;
        let level = context.feature_level;
        let credential = self
            .credentials
            .get_mut(&id)
            .filter(|credential| credential.can_be_revoked(now, level));
        Ok(credential.map(Arc::make_mut).map(|credential| {
            credential.revoke(now);
            msg!(revoked, credential.describe())
        }))
    }

    /// Revokes the tokens and login sessions of a user that match `filter`. Returns how many of
    /// them were still valid.
    pub(super) fn revoke_user_credentials(
        &mut self,
        context: &Context,
        name: &Name,
        filter: impl Fn(&Credential) -> bool,
    ) -> usize {
        let mut ended = 0;
        for credential in self.credentials.values_mut() {
            if credential.user.as_ref() == Some(name)
                && credential.can_be_revoked(context.time, context.feature_level)
                && filter(credential)
            {
                ended += usize::from(credential.is_valid(context.time));
                Arc::make_mut(credential).revoke(context.time);
            }
        }
        ended
    }

    pub(crate) fn mark_used(&mut self, now: Timestamp, id: CredentialId) {
        if let Some(credential) = self.valid_credential_mut(now, id) {
            credential.last_used = now;
        }
    }

    pub(super) fn mark_exposed(
        &mut self,
        context: &Context,
        id: CredentialId,
        from: &str,
        audit: &mut AuditLog,
    ) {
        let Some(credential) = self
            .valid_credential_mut(context.time, id)
            .filter(|credential| !credential.exposed)
        else {
            return;
        };
        credential.exposed = true;
        let detail = msg!(credential_exposed, credential.describe(), from);
        let event = AuditEvent {
            actor: SYSTEM_ACTOR,
            action: "token",
            target: &id.to_string(),
            detail,
            reason: "",
        };
        audit.write(context, event);
    }

    pub(super) fn valid_credentials(
        &self,
        now: Timestamp,
    ) -> impl Iterator<Item = &Arc<Credential>> {
        self.credentials
            .values()
            .filter(move |credential| credential.is_valid(now))
    }

    pub(super) fn valid_credential_mut(
        &mut self,
        now: Timestamp,
        id: CredentialId,
    ) -> Option<&mut Credential> {
        self.credentials
            .get_mut(&id)
            .filter(|credential| credential.is_valid(now))
            .map(Arc::make_mut)
    }
}

impl Machine {
    /// Returns whether a credential with this hash is stored, even if it has ended. A retry of its
    /// login must then change nothing.
    pub fn has_credential(&self, digest: &Digest) -> bool {
        self.access.has_credential(digest)
    }

    /// Returns the credentials under which queued runs and restores will be authorized. They are not
    /// evicted, because a queue can outlast a thousand logins. The limits of runs and restores bound
    /// their number.
    pub(super) fn credentials_of_accepted_work(&self) -> BTreeSet<CredentialId> {
        if self.feature_level < FeatureLevel::Five {
            return BTreeSet::new();
        }

        let queued = self.run_records.queues.values();
        let of_runs = queued
            .flat_map(|queue| &queue.waiting)
            .filter_map(|id| self.run_record(*id)?.caller.as_ref());
        let of_restores = self
            .restores
            .iter()
            .filter_map(|restore| restore.caller.as_ref());

        of_runs
            .chain(of_restores)
            .filter_map(|caller| match caller.authentication {
                Authentication::Credential(id) => Some(id),
                Authentication::Local(_) | Authentication::Program(_) => None,
            })
            .collect()
    }
}

/// Checks that a token may last this long, and returns the lifetime as text.
pub(super) fn check_token_lifetime(lifetime: Duration) -> Result<Message, Rejection> {
    if lifetime.is_zero() || lifetime > TOKEN_LIFETIME_MAX {
        return Err(Rejection::new(
            ErrorCode::BadTokenTime,
            msg!(invalid_token_lifetime, format_lifetime(lifetime)),
        ));
    }
    Ok(format_lifetime(lifetime))
}

fn format_lifetime(lifetime: Duration) -> Message {
    if lifetime.as_secs() < 2 * DAY_S {
        text::duration(lifetime).into()
    } else {
        msg!(days, lifetime.as_secs() / DAY_S)
    }
}
