//! The identity of the current caller, stored in a task-local. Services call [`caller`] instead of
//! passing it through every function.
//!
//! Outside a call, for example in a task that a call has spawned, the caller is anonymous and has
//! no permissions. Forgetting to propagate the caller therefore denies access.

use super::RequestCredentials;
use crate::error::ApiError;
use labkeeper_machine::Machine;
use labkeeper_machine::access::{AuthenticatedCaller, Authentication, RefusedRequest};
use labkeeper_model::access::{AccessTarget, CredentialId, Grant, Permission, allows};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{ErrorCode, Name, Timestamp};
use std::net::IpAddr;
use std::sync::Arc;

tokio::task_local! {
    static CALLER: Arc<Caller>;
}

/// Returns the caller whose request the current task serves.
pub fn caller() -> Arc<Caller> {
    CALLER
        .try_with(Arc::clone)
        .unwrap_or_else(|_| Arc::new(Caller::ANONYMOUS))
}

/// The identity and the permissions of a client.
pub struct Caller {
    /// The client's address, or `None` on admin.sock.
    pub(crate) address: Option<IpAddr>,
    /// Whether the connection is safe from eavesdropping: it uses TLS or does not leave the host.
    pub(crate) is_private: bool,
    /// Whether permissions are enforced. If not, the caller may do everything.
    pub(super) is_restricted: bool,
    pub(super) call: &'static str,
    pub(crate) has_session: bool,
    pub(super) should_record_use: bool,
    pub(super) identity: Option<AuthenticatedIdentity>,
}

/// The identity of an authenticated caller.
pub(super) struct AuthenticatedIdentity {
    credential: Authentication,
    name: String,
    user: Option<Name>,
    grants: Vec<Grant>,
    /// The site configuration, which resolves the scopes of the grants.
    site: Arc<SiteSpec>,
    /// The credential as it is described in the audit log.
    audit_credential: String,
}

impl Caller {
    const ANONYMOUS: Self = Self {
        address: None,
        is_private: false,
        is_restricted: true,
        call: "",
        has_session: false,
        should_record_use: false,
        identity: None,
    };

    #[cfg(test)]
    pub(crate) fn unrestricted() -> Self {
        Self {
            is_restricted: false,
            ..Self::ANONYMOUS
        }
    }

    pub fn unauthenticated(credentials: &RequestCredentials) -> Self {
        Self {
            address: credentials.address,
            is_private: credentials.is_private,
            ..Self::ANONYMOUS
        }
    }

    /// Returns an unauthenticated caller whose request has no headers.
    pub(super) fn at(address: IpAddr, is_restricted: bool, call: &'static str) -> Self {
        Self {
            address: Some(address),
            is_restricted,
            call,
            ..Self::ANONYMOUS
        }
    }

    pub(super) fn authenticated(
        self,
        machine: &Machine,
        credential: Authentication,
        now: Timestamp,
    ) -> Result<Self, ApiError> {
        let identity = machine.identify(&credential, now)?;
        let grants = identity.grants();
        let audit_credential = identity.auth_method();
        let stored = identity.credential;
        let user = stored.and_then(|stored| stored.user.clone());

        Ok(Self {
            has_session: stored.is_some_and(|stored| stored.is_session()),
            should_record_use: stored.is_some_and(|stored| stored.is_use_report_due(now)),
            identity: Some(AuthenticatedIdentity {
                name: identity.name,
                credential,
                user,
                grants,
                site: machine.site().clone(),
                audit_credential,
            }),
            ..self
        })
    }

    /// Runs `future` with this caller as the current caller.
    pub fn scope<F: Future>(
        self: &Arc<Self>,
        future: F,
    ) -> impl Future<Output = F::Output> + use<F> {
        CALLER.scope(self.clone(), future)
    }

    pub(crate) const fn is_authenticated(&self) -> bool {
        self.identity.is_some()
    }

    /// Returns the authenticated name, or `claimed` if the caller is not authenticated.
    pub(crate) fn name(&self, claimed: &str) -> String {
        self.identity
            .as_ref()
            .map_or(claimed, |identity| &identity.name)
            .to_owned()
    }

    /// Returns the user who owns the caller's session or token.
    pub(crate) fn user(&self) -> Option<&Name> {
        self.identity.as_ref()?.user.as_ref()
    }

    pub(crate) fn credential_id(&self) -> Option<CredentialId> {
        match self.identity.as_ref()?.credential {
            Authentication::Credential(id) => Some(id),
            Authentication::Local(_) | Authentication::Program(_) => None,
        }
    }

    /// Returns the identity that is attached to the caller's log commands.
    pub fn log_identity(&self) -> Option<AuthenticatedCaller> {
        Some(AuthenticatedCaller {
            authentication: self.identity.as_ref()?.credential.clone(),
            from: self.audit_address(),
        })
    }

    /// Returns the address as it is written to the audit log.
    pub(crate) fn audit_address(&self) -> String {
        self.address
            .map(|address| address.to_string())
            .unwrap_or_default()
    }

    /// Checks a permission on the whole site. On a site without authentication, every caller has
    /// every permission.
    pub fn has_permission(&self, permission: Permission) -> bool {
        self.has_permission_at(permission, &AccessTarget::Site)
    }

    pub(crate) fn has_permission_at(&self, permission: Permission, target: &AccessTarget) -> bool {
        !self.is_restricted || self.is_granted(permission, target)
    }

    /// Checks that the caller is authenticated and was granted the permission at `target`, whether
    /// or not the site requires authentication.
    pub(crate) fn is_granted(&self, permission: Permission, target: &AccessTarget) -> bool {
        self.identity
            .as_ref()
            .is_some_and(|identity| allows(&identity.grants, permission, target, &identity.site))
    }

    /// # Errors
    /// Returns `Forbidden` if the caller lacks the permission at `target`.
    pub(crate) fn require_permission(
        &self,
        permission: Permission,
        target: &AccessTarget,
    ) -> Result<(), ApiError> {
        if self.has_permission_at(permission, target) {
            return Ok(());
        }

        let target = match target {
            AccessTarget::Site => " on the whole site".to_owned(),
            AccessTarget::Anywhere => String::new(),
            AccessTarget::Scope(scope) => format!(" on {scope}"),
        };
        let grants: Vec<String> = self
            .identity
            .iter()
            .flat_map(|identity| &identity.grants)
            .map(Grant::to_string)
            .collect();
        let granted = if grants.is_empty() {
            "no grant".to_owned()
        } else {
            grants.join(", ")
        };

        Err(ApiError::new(
            ErrorCode::Forbidden,
            format!(
                "{} requires the permission {permission}{target}; {} has {granted}",
                self.call,
                self.name("the caller")
            ),
        ))
    }

    /// Builds the audit record of one denied call.
    pub fn denial(&self, call: &str, code: ErrorCode) -> RefusedRequest {
        let auth_method = self
            .identity
            .as_ref()
            .map(|identity| identity.audit_credential.clone())
            .unwrap_or_default();
        RefusedRequest {
            actor: self.name(""),
            auth_method,
            from: self.audit_address(),
            call: call.to_owned(),
            code,
            count: 1,
        }
    }
}
