//! Resolves a token to a name and its permissions. In the methods of `Machine`, `now` is the node's
//! estimate of the site time. It is used only if it is later than the time in the state.

use super::caller::PROGRAM_PREFIX;
use super::{AccessState, CallerKind, Credential, Digest, ProgramIdentity, User};
use crate::Machine;
use crate::context::Context;
use crate::reply::Rejection;
use crate::run_records::RunRecords;
use labkeeper_model::access::{AccessTarget, CredentialId, Grant, Permission, Role, allows};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{ErrorCode, Message, Name, Timestamp, joined, msg};

/// A client that has authenticated to a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthenticatedCaller {
    pub authentication: Authentication,
    /// The client's address.
    pub from: String,
}

/// How a client has authenticated to a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Authentication {
    /// With the token or login session that has this id.
    Credential(CredentialId),
    /// As `user@node`, by opening the local admin socket.
    Local(String),
    /// As the process of this device, with the credential that its node gave it.
    Program(Name),
}

/// The name and the permissions of an authenticated caller in the current state.
#[derive(Clone, Debug)]
pub struct Identity<'a> {
    /// A user's name, `token:LABEL`, `local:USER@NODE` or `program SEGMENT/DEVICE`. A user's name
    /// never contains a colon or a space.
    pub name: String,
    pub kind: CallerKind,
    /// The user who owns the credential, if there is one.
    pub user: Option<&'a User>,
    /// The token or login session. A caller on the admin socket and a program have none.
    pub credential: Option<&'a Credential>,
    pub program: Option<ProgramIdentity>,
    site: &'a SiteSpec,
}

impl<'a> Identity<'a> {
    pub(super) fn of_program(segment: &Name, program: ProgramIdentity, site: &'a SiteSpec) -> Self {
        Self {
            name: format!("{PROGRAM_PREFIX}{segment}/{}", program.device),
            kind: CallerKind::Program,
            user: None,
            credential: None,
            program: Some(program),
            site,
        }
    }

    /// Returns whether the caller has used the admin socket.
    pub(super) const fn is_root(&self) -> bool {
        self.credential.is_none() && self.program.is_none()
    }

    /// Returns how the caller authenticated, as the audit log shows it.
    pub fn auth_method(&self) -> String {
        if let Some(program) = &self.program {
            return match &program.run {
                Some((id, user)) => format!("program, in run {id} of {user}"),
                None => "program".to_owned(),
            };
        }

        match self.credential {
            None => "local".to_owned(),
            Some(credential) if credential.is_session() => {
                self.user.map_or("password", User::login_method).to_owned()
            }
            Some(token) => format!("token {}", token.id()),
        }
    }

    /// Returns whether the caller has a permission on a part of the site. A token never has more
    /// permissions than its user.
    pub fn has_permission(&self, permission: Permission, target: &AccessTarget) -> bool {
        let allowed_by = |grants| allows(grants, permission, target, self.site);
        if let Some(program) = &self.program {
            return allowed_by(&program.grants);
        }

        match (self.credential, self.user) {
            (None, _) => true,
            (Some(token), None) => allowed_by(&token.grants),
            (Some(token), Some(user)) => {
                allowed_by(&user.grants) && (token.grants.is_empty() || allowed_by(&token.grants))
            }
        }
    }

    /// Like [`Identity::has_permission`], but returns a rejection.
    ///
    /// # Errors
    /// Returns `Forbidden`, naming the missing permission and the place.
    pub fn require(&self, permission: Permission, target: &AccessTarget) -> Result<(), Rejection> {
        if self.has_permission(permission, target) {
            return Ok(());
        }
        let caller = self
            .credential
            .filter(|credential| !credential.is_session())
            .map_or_else(|| self.name.as_str().into(), Credential::describe);
        let target = match target {
            AccessTarget::Site => msg!(on_whole_site),
            AccessTarget::Anywhere => Message::default(),
            AccessTarget::Scope(scope) => msg!(on_scope, scope),
        };
        let mut message = msg!(permission_missing, caller, permission, target);
        if let Some(program) = &self.program
            && Role::Operator.has(permission)
        {
            message = joined!(message, msg!(extend_operates, program.device));
        }
        Err(Rejection::new(ErrorCode::Forbidden, message))
    }

    /// Returns the effective grants, for display.
    pub fn grants(&self) -> Vec<Grant> {
        if let Some(program) = &self.program {
            return program.grants.clone();
        }

        match (self.credential, self.user) {
            (None, _) => vec![Role::Admin.into()],
            (Some(token), None) => token.grants.clone(),
            (Some(token), Some(user)) if token.grants.is_empty() => user.grants.clone(),
            (Some(token), Some(user)) => token
                .grants
                .iter()
                .flat_map(|grant| grant.restrict_to(&user.grants, self.site))
                .collect(),
        }
    }
}

impl AccessState {
    /// See [`Machine::authenticate`].
    pub(crate) fn authenticate(
        &self,
        digest: &Digest,
        now: Timestamp,
    ) -> Result<Authentication, Rejection> {
        let id = CredentialId::from_digest(digest);
        let stored = self.credentials.get(&id);
        let Some(credential) = stored.filter(|stored| stored.digest == *digest) else {
            return self.authenticate_program(digest).ok_or_else(unknown_token);
        };

        check_valid(credential, now)?;
        Ok(Authentication::Credential(id))
    }

    /// Counts the users, login sessions and tokens that can create a join code.
    pub(super) fn count_admins(&self, context: &Context) -> usize {
        let users = self
            .users
            .values()
            .filter(|user| !user.disabled && user.grants.contains(&Role::Admin.into()));
        let identities = self
            .valid_credentials(context.time)
            .filter_map(|credential| {
                self.identify_credential(&context.site, credential.id(), context.time)
                    .ok()
            });
        users.count().saturating_add(
            identities
                .filter(|identity| identity.has_permission(Permission::Admin, &AccessTarget::Site))
                .count(),
        )
    }

    /// See [`Machine::identify`].
    pub(crate) fn identify<'a>(
        &'a self,
        site: &'a SiteSpec,
        run_records: &RunRecords,
        authentication: &Authentication,
        now: Timestamp,
    ) -> Result<Identity<'a>, Rejection> {
        match authentication {
            Authentication::Local(local_user) => Ok(Identity {
                name: format!("local:{local_user}"),
                kind: CallerKind::Person,
                user: None,
                credential: None,
                program: None,
                site,
            }),
            Authentication::Program(device) => {
                self.identify_program(site, run_records, device, now)
            }
            Authentication::Credential(id) => self.identify_credential(site, *id, now),
        }
    }

    pub(super) fn identify_credential<'a>(
        &'a self,
        site: &'a SiteSpec,
        id: CredentialId,
        now: Timestamp,
    ) -> Result<Identity<'a>, Rejection> {
        let credential = self.credentials.get(&id).ok_or_else(unknown_token)?;
        check_valid(credential, now)?;
        self.credential_identity(site, credential)
    }

    /// Returns the identity that a credential stands for, without checking that the credential is
    /// still valid.
    fn credential_identity<'a>(
        &'a self,
        site: &'a SiteSpec,
        credential: &'a Credential,
    ) -> Result<Identity<'a>, Rejection> {
        let (name, user) = match (&credential.user, &credential.label) {
            (Some(name), _) => (name.to_string(), Some(self.user(name)?)),
            (None, Some(label)) => (format!("token:{label}"), None),
            (None, None) => return Err(unknown_token()),
        };
        let kind = if user.is_some() {
            CallerKind::Person
        } else {
            CallerKind::Program
        };

        Ok(Identity {
            name,
            kind,
            user,
            credential: Some(credential),
            program: None,
            site,
        })
    }

    /// Identifies the user who started a restore or queued a run. A login session still counts after
    /// its expiry or its logout, because the work can take all night. A revoked session or token, an
    /// expired token and a disabled user do not count.
    pub(crate) fn identify_starter<'a>(
        &'a self,
        site: &'a SiteSpec,
        now: Timestamp,
        run_records: &RunRecords,
        authentication: &Authentication,
    ) -> Result<Identity<'a>, Rejection> {
        if let Authentication::Credential(id) = authentication
            && let Some(session) = self
                .credentials
                .get(id)
                .filter(|stored| stored.authorizes_accepted_work())
            && let Ok(identity) = self.credential_identity(site, session)
            && identity
                .user
                .is_some_and(|user| !user.disabled && user.created <= session.created)
        {
            return Ok(identity);
        }

        self.identify(site, run_records, authentication, now)
    }
}

impl Machine {
    /// Authenticates a token by its hash.
    ///
    /// # Errors
    /// Fails if the token is unknown, revoked or expired.
    pub fn authenticate(
        &self,
        digest: &Digest,
        now: Timestamp,
    ) -> Result<Authentication, Rejection> {
        self.access.authenticate(digest, now.max(self.time))
    }

    /// Returns the identity of an authenticated caller.
    ///
    /// # Errors
    /// Fails if the credential is unknown, revoked or expired.
    pub fn identify(
        &self,
        authentication: &Authentication,
        now: Timestamp,
    ) -> Result<Identity<'_>, Rejection> {
        self.access.identify(
            &self.site,
            &self.run_records,
            authentication,
            now.max(self.time),
        )
    }
}

fn unknown_token() -> Rejection {
    Rejection::new(ErrorCode::BadToken, msg!(unknown_token))
}

fn check_valid(credential: &Credential, now: Timestamp) -> Result<(), Rejection> {
    let end_reason = match credential.revoked {
        Some(_) => msg!(credential_revoked),
        None if credential.is_valid(now) => return Ok(()),
        None if credential.ends_at() < credential.expires => msg!(credential_idle),
        None => msg!(credential_expired),
    };
    Err(Rejection::new(
        ErrorCode::TokenEnded,
        joined!(credential.describe(), " ", end_reason),
    ))
}
