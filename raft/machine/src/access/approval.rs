//! Gives a session to a program that has no browser, such as the CLI (ADR 0088).
//!
//! ```text
//!   program: shows a code ──► user: types it in the web UI ──► ApproveLogin stores it in the user's session
//!   program: presents the secret from which the code derives ──► ApprovedLogin starts a second session
//! ```
//!
//! Both steps need a recent login, so an approval needs no timer. The second session has the start
//! and the end of the first. A chain of approvals therefore never outlasts one login.

use super::authorize::is_recent_login;
use super::credentials::NewSession;
use super::operation::ChangeResult;
use super::{AccessState, Credential};
use crate::Machine;
use crate::audit::AuditLog;
use crate::context::Context;
use crate::reply::{Effect, Rejection};
use crate::text::check_len;
use labkeeper_model::access::CredentialId;
use labkeeper_model::{ErrorCode, Timestamp, msg};
use std::sync::Arc;

/// The length of a code. Its characters have 5 bits each, so a matching secret cannot be found in
/// the minutes for which a code is valid.
pub const APPROVAL_CODE_LEN: usize = 12;

impl AccessState {
    /// See [`Machine::approving_session`].
    pub(crate) fn approving_session(&self, code: &str, now: Timestamp) -> Option<&Credential> {
        let mut sessions = self.credentials.values().map(Arc::as_ref);
        sessions.find(|session| {
            session.approved_code.as_deref() == Some(code)
                && session.is_valid(now)
                && is_recent_login(session, now)
        })
    }

    pub(super) fn approve_login(&mut self, context: &Context, code: String) -> ChangeResult {
        self.oidc_provider()?;
        check_len("code", &code, APPROVAL_CODE_LEN)?;
        let caller_credential = context.caller.credential();
        let Some(session) =
            caller_credential.and_then(|id| self.valid_credential_mut(context.time, id))
        else {
            return Ok(None);
        };
        session.approved_code = Some(code);
        Ok(Some(msg!(login_approved)))
    }

    pub(super) fn log_in_with_approval(
        &mut self,
        context: &Context,
        code: &str,
        new: NewSession<'_>,
        audit: &mut AuditLog,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Rejection> {
        let digest = new.digest;
        if self.has_credential(&digest) {
            return Ok(());
        }
        let Some(
            approving @ Credential {
                user: Some(name), ..
            },
        ) = &self.approving_session(code, context.time).cloned()
        else {
            return Err(Rejection::new(
                ErrorCode::OidcLoginRefused,
                msg!(approval_expired),
            ));
        };
        self.start_session(context, name, new, audit, effects)?;
        if let Some(session) =
            self.valid_credential_mut(context.time, CredentialId::from_digest(&digest))
        {
            session.created = approving.created;
            session.expires = approving.expires;
        }
        if let Some(session) = self.valid_credential_mut(context.time, approving.id()) {
            session.approved_code = None;
        }
        Ok(())
    }
}

impl Machine {
    /// Returns the session that has approved a code, unless the approval has been used or has
    /// expired.
    pub fn approving_session(&self, code: &str, now: Timestamp) -> Option<&Credential> {
        self.access.approving_session(code, now.max(self.time))
    }
}
