//! Who is calling, as the door found him. Services ask for him where they need him, instead of handing him through every function.
//!
//! Outside a call, as in a task that a call has started, the caller is nobody and may nothing: what is forgotten is refused.

use super::Knock;
use crate::error::ApiError;
use labkeeper_machine::Machine;
use labkeeper_machine::access::{Proof, Refused, Who};
use labkeeper_model::access::{CredentialId, Grant, Place, Right, allows};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{ErrorCode, Name, Timestamp};
use std::net::IpAddr;
use std::sync::Arc;

tokio::task_local! {
    static CALLER: Arc<Caller>;
}

/// Whose call this task serves.
pub(crate) fn caller() -> Arc<Caller> {
    CALLER.try_with(Arc::clone).unwrap_or_else(|_| Arc::new(Caller::NOBODY))
}

/// Somebody who was let in.
pub(crate) struct Caller {
    /// Where he is; `None` at admin.sock.
    pub(crate) address: Option<IpAddr>,
    /// Whether nobody else can read what he sends.
    pub(crate) is_private: bool,
    /// Whether he may only what he was granted.
    pub(super) is_bound: bool,
    pub(super) call: &'static str,
    pub(crate) has_session: bool,
    pub(super) is_due_to_be_seen: bool,
    pub(super) proven: Option<Proven>,
}

/// A name that is more than a claim.
pub(super) struct Proven {
    proof: Proof,
    name: String,
    person: Option<Name>,
    grants: Vec<Grant>,
    /// What the grants' scopes mean.
    site: Arc<SiteSpec>,
    /// The proof as the audit has it.
    by: String,
}

impl Caller {
    const NOBODY: Self =
        Self { address: None, is_private: false, is_bound: true, call: "", has_session: false, is_due_to_be_seen: false, proven: None };

    #[cfg(test)]
    pub(crate) fn of_open_site() -> Self {
        Self { is_bound: false, ..Self::NOBODY }
    }

    pub(crate) fn unproven(knock: &Knock) -> Self {
        Self { address: knock.address, is_private: knock.is_private, ..Self::NOBODY }
    }

    pub(super) fn proven(self, machine: &Machine, proof: Proof, now: Timestamp) -> Result<Self, ApiError> {
        let identity = machine.identify(&proof, now)?;
        let (grants, by, credential) = (identity.grants(), identity.proof(), identity.credential);
        let person = credential.and_then(|credential| credential.person.clone());
        Ok(Self {
            has_session: credential.is_some_and(|credential| credential.is_session()),
            is_due_to_be_seen: credential.is_some_and(|credential| credential.is_due_to_be_seen(now)),
            proven: Some(Proven { name: identity.name, proof, person, grants, site: machine.site().clone(), by }),
            ..self
        })
    }

    /// Runs what serves his call.
    pub(crate) fn during<F: Future>(self: &Arc<Self>, serving: F) -> impl Future<Output = F::Output> + use<F> {
        CALLER.scope(self.clone(), serving)
    }

    pub(crate) const fn is_proven(&self) -> bool {
        self.proven.is_some()
    }

    /// His proven name, or else the one that he claims.
    pub(crate) fn name(&self, claimed: &str) -> String {
        self.proven.as_ref().map_or(claimed, |proven| &proven.name).to_owned()
    }

    /// The person whose session or token he has.
    pub(crate) fn person(&self) -> Option<&Name> {
        self.proven.as_ref()?.person.as_ref()
    }

    pub(crate) fn credential(&self) -> Option<CredentialId> {
        match self.proven.as_ref()?.proof {
            Proof::Credential(id) => Some(id),
            Proof::Local(_) => None,
        }
    }

    /// As the machine is told of him.
    pub(crate) fn who(&self) -> Option<Who> {
        Some(Who { proof: self.proven.as_ref()?.proof.clone(), from: self.from() })
    }

    /// His address as the audit has it.
    pub(crate) fn from(&self) -> String {
        self.address.map(|address| address.to_string()).unwrap_or_default()
    }

    /// Whether he has a right on the whole site; on an open one everybody has.
    pub(crate) fn may(&self, right: Right) -> bool {
        self.may_at(right, &Place::Site)
    }

    pub(crate) fn may_at(&self, right: Right, place: &Place) -> bool {
        !self.is_bound || self.is_granted(right, place)
    }

    /// Whether he has proven a right there, be the site open or closed.
    pub(crate) fn is_granted(&self, right: Right, place: &Place) -> bool {
        self.proven.as_ref().is_some_and(|proven| allows(&proven.grants, right, place, &proven.site))
    }

    /// # Errors
    /// He has not got the right there.
    pub(crate) fn require(&self, right: Right, place: &Place) -> Result<(), ApiError> {
        if self.may_at(right, place) {
            return Ok(());
        }
        let place = match place {
            Place::Site => " on the whole site".to_owned(),
            Place::Anywhere => String::new(),
            Place::Scope(scope) => format!(" on {scope}"),
        };
        let grants: Vec<String> = self.proven.iter().flat_map(|proven| &proven.grants).map(Grant::to_string).collect();
        let has = if grants.is_empty() { "no grant".to_owned() } else { grants.join(", ") };
        Err(ApiError::new(
            ErrorCode::Forbidden,
            format!("{} needs the right {right}{place}; {} has {has}", self.call, self.name("the caller")),
        ))
    }

    /// That he was refused, once.
    pub(crate) fn refusal(&self, call: &str, code: ErrorCode) -> Refused {
        let proof = self.proven.as_ref().map(|proven| proven.by.clone()).unwrap_or_default();
        Refused { actor: self.name(""), proof, from: self.from(), call: call.to_owned(), code, count: 1 }
    }
}
