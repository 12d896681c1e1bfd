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
use super::operation::ChangeResult;
use super::{Credential, Digest};
use crate::Machine;
use crate::reply::{Effect, Rejection};
use crate::text::check_len;
use labkeeper_model::access::CredentialId;
use labkeeper_model::{ErrorCode, Timestamp, msg};
use std::sync::Arc;

/// The length of a code. Its characters have 5 bits each, so a matching secret cannot be found in
/// the minutes for which a code is valid.
pub const APPROVAL_CODE_LEN: usize = 12;

impl Machine {
    /// Returns the session that has approved a code, unless the approval has been used or has
    /// expired.
    pub fn approving_session(&self, code: &str, now: Timestamp) -> Option<&Credential> {
        let now = now.max(self.time);
        let mut sessions = self.access.credentials.values().map(Arc::as_ref);
        sessions.find(|session| {
            session.approved_code.as_deref() == Some(code)
                && session.is_valid(now)
                && is_recent_login(session, now)
        })
    }

    pub(super) fn approve_login(&mut self, code: String) -> ChangeResult {
        self.oidc_provider()?;
        check_len("code", &code, APPROVAL_CODE_LEN)?;
        let caller_credential = self
            .audit_identity
            .as_ref()
            .and_then(|identity| identity.credential);
        let Some(session) = caller_credential.and_then(|id| self.valid_credential_mut(id)) else {
            return Ok(None);
        };
        session.approved_code = Some(code);
        Ok(Some(msg!(login_approved)))
    }

    pub(super) fn log_in_with_approval(
        &mut self,
        code: &str,
        digest: Digest,
        from: &str,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Rejection> {
        if self.has_credential(&digest) {
            return Ok(());
        }
        let Some(
            approving @ Credential {
                user: Some(name), ..
            },
        ) = &self.approving_session(code, self.time).cloned()
        else {
            return Err(Rejection::new(
                ErrorCode::OidcLoginRefused,
                msg!(approval_expired),
            ));
        };
        self.start_session(name, digest, from, effects)?;
        if let Some(session) = self.valid_credential_mut(CredentialId::from_digest(&digest)) {
            session.created = approving.created;
            session.expires = approving.expires;
        }
        if let Some(session) = self.valid_credential_mut(approving.id()) {
            session.approved_code = None;
        }
        Ok(())
    }
}
