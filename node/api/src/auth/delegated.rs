//! Callers of protocols without authentication, such as EPICS. The site configuration names the
//! token that stands in for each of them.

use super::{Authenticator, Caller};
use crate::error::ApiError;
use labkeeper_host::clock;
use labkeeper_machine::access::digest;
use labkeeper_model::ErrorCode;
use labkeeper_model::access::{AccessTarget, Permission};
use std::net::IpAddr;
use std::sync::Arc;

/// The name of a delegated call in messages and in the audit log.
const CALL: &str = "EPICS put";

/// A client that acts with a token from the site's secrets, or with none.
#[derive(Clone)]
pub struct DelegatedCaller(Arc<Caller>);

impl Authenticator {
    /// Authenticates a token on behalf of the client at `address`. Records nothing, so it may be
    /// called to find out a client's rights.
    ///
    /// # Errors
    /// Fails if the token is not valid, or if there is none and the site requires authentication.
    pub fn delegate(
        &self,
        token: Option<&str>,
        address: IpAddr,
    ) -> Result<DelegatedCaller, ApiError> {
        let is_restricted = self.requires_auth();
        if self.has_stale_state() {
            return Err(self.stale_state_error());
        }

        let anonymous = Caller::at(address, is_restricted, CALL);
        let caller = match token {
            None if is_restricted => {
                return Err(ApiError::new(
                    ErrorCode::ProofNeeded,
                    "this site requires authentication; set writes = { secret = \"NAME\" }",
                ));
            }
            None => anonymous,
            Some(token) => {
                let now = clock::now();
                self.cluster.read(|machine| {
                    let credential = machine.authenticate(&digest(token), now)?;
                    anonymous.authenticated(machine, credential, now)
                })?
            }
        };

        Ok(DelegatedCaller(Arc::new(caller)))
    }

    /// Records a delegated call for the audit log: the use of its token, or its denial.
    pub fn record_delegated(&self, outcome: Result<&DelegatedCaller, ErrorCode>, address: IpAddr) {
        match outcome {
            Ok(DelegatedCaller(caller)) => {
                if caller.should_record_use
                    && let Some(id) = caller.credential_id()
                {
                    self.events.lock().record_token_use(id);
                }
            }
            Err(code) => self.record_denial(Caller::at(address, true, CALL).denial(CALL, code)),
        }
    }
}

impl DelegatedCaller {
    /// Runs `future` with this caller as the current caller.
    pub fn scope<F: Future>(&self, future: F) -> impl Future<Output = F::Output> + use<F> {
        self.0.scope(future)
    }

    /// Returns the name of the token, or `anonymous` if there is none.
    pub fn name(&self, anonymous: &str) -> String {
        self.0.name(anonymous)
    }

    /// # Errors
    /// Returns `Forbidden` if the caller may not operate at `target`.
    pub fn require_operate(&self, target: &AccessTarget) -> Result<(), ApiError> {
        self.0.require_permission(Permission::Operate, target)
    }
}
