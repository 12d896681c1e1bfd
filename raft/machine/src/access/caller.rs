//! The caller of the request that is being applied, and whether that is a person or a program. Only
//! a person may overrule some holds.

use super::{AuthenticatedCaller, Authentication};
use crate::audit::AuditIdentity;
use crate::{ClientRequest, Machine};
use labkeeper_model::access::CredentialId;
use std::sync::Arc;

/// Programs and actors of every version are named `program SEGMENT/DEVICE`.
pub(crate) const PROGRAM_PREFIX: &str = "program ";
/// The start of the name of a token that belongs to no user.
const SITE_TOKEN_PREFIX: &str = "token:";

/// The kind of a caller. An authenticated caller has that of its credential.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallerKind {
    /// A user with a login or a token, or root on a node.
    Person,
    /// A process that a node has started, or a client with a token of the site.
    Program,
}

/// What is known about the caller of the request that is being applied. It is not stored.
#[derive(Clone, Debug, Default)]
pub(crate) struct Caller {
    /// `None` for an unauthenticated client, and for a node's own command.
    identity: Option<Arc<AuditIdentity>>,
    is_program: bool,
}

impl Caller {
    pub(crate) fn begin_request(&mut self, request: &ClientRequest) {
        self.is_program =
            request.program_device().is_some() || request.origin.actor.starts_with(PROGRAM_PREFIX);
    }

    pub(crate) fn end_request(&mut self) {
        self.is_program = false;
    }

    pub(crate) fn with_identity(&self, identity: AuditIdentity) -> Self {
        Self {
            identity: Some(Arc::new(identity)),
            is_program: self.is_program,
        }
    }

    /// Returns whether the request has the credential of a program or an actor, or claims to come
    /// from one.
    pub(crate) fn is_program(&self) -> bool {
        self.is_program
    }

    /// Returns the caller's identity, if the caller has authenticated under this name.
    pub(crate) fn identity_of(&self, actor: &str) -> Option<&AuditIdentity> {
        let identity = self.identity.as_deref();
        identity.filter(|identity| identity.actor == actor)
    }

    /// Returns the token or the login session that the caller has used.
    pub(crate) fn credential(&self) -> Option<CredentialId> {
        self.identity.as_ref()?.credential
    }

    /// Returns the address of an authenticated client.
    pub(crate) fn address(&self) -> Option<&str> {
        Some(&self.identity.as_ref()?.from)
    }

    /// Returns the caller in the form in which accepted work stores it. An authenticated caller
    /// without a credential has used the admin socket.
    pub(crate) fn authenticated(&self) -> Option<AuthenticatedCaller> {
        let identity = self.identity.as_ref()?;
        let authentication = match (identity.credential, &identity.program) {
            (Some(id), _) => Authentication::Credential(id),
            (None, Some(device)) => Authentication::Program(device.clone()),
            (None, None) => {
                let name = identity
                    .actor
                    .strip_prefix("local:")
                    .unwrap_or(&identity.actor);
                Authentication::Local(name.to_owned())
            }
        };

        Some(AuthenticatedCaller {
            authentication,
            from: identity.from.clone(),
        })
    }

    /// Returns the kind of the actor for whom a command is checked.
    pub(crate) fn kind(&self, actor: &str) -> CallerKind {
        if self.is_program {
            return CallerKind::Program;
        }

        // A client without a credential shows nothing but the name that it gives itself.
        match self.identity_of(actor) {
            Some(identity) => identity.kind,
            None if actor.starts_with(PROGRAM_PREFIX) || actor.starts_with(SITE_TOKEN_PREFIX) => {
                CallerKind::Program
            }
            None => CallerKind::Person,
        }
    }
}

impl Machine {
    /// Runs `operation` so that each audit entry under this actor's name records how the actor
    /// authenticated. Follow-up entries that the state machine writes under another name do not
    /// record it.
    pub(crate) fn with_identity<T>(
        &mut self,
        identity: Option<AuditIdentity>,
        operation: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let outer = std::mem::replace(&mut self.caller.identity, identity.map(Arc::new));
        let outcome = operation(self);
        self.caller.identity = outer;
        outcome
    }
}
