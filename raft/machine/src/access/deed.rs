//! What people do to access. Each deed that changes something is in the audit, and none before the nodes prove themselves to each other.

use super::Digest;
use crate::audit::{Note, TARGET_LEN_MAX};
use crate::reply::{Effect, Rejection, Reply};
use crate::text::{ACTOR_LEN_MAX, REASON_LEN_MAX, check_len, cut};
use crate::{Machine, Origin};
use labkeeper_model::access::{CredentialId, Grant};
use labkeeper_model::{ErrorCode, Name};
use std::time::Duration;

/// What somebody does to people, tokens, secrets, or to who is let in. Needs a proven name on an open site too: else whoever passed by
/// would be an admin once it is closed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccessDeed {
    /// Names must be proven from here on.
    Close,
    /// Names are believed again; needs a reason.
    Open,
    /// Gives somebody a name.
    AddPerson {
        /// Which.
        name: Name,
        /// What they may.
        grants: Vec<Grant>,
        /// Its hash, as a PHC string; without one they act by tokens only.
        password: Option<String>,
    },
    /// Replaces what somebody may.
    SetGrants {
        /// Who.
        name: Name,
        /// What.
        grants: Vec<Grant>,
    },
    /// Replaces a password, and ends the person's sessions but the one that asks.
    SetPassword {
        /// Whose.
        name: Name,
        /// Its hash, as a PHC string.
        password: String,
    },
    /// Keeps somebody out and ends their sessions and tokens for good; or lets them log in again.
    SetDisabled {
        /// Who.
        name: Name,
        /// Whether they are kept out.
        disabled: bool,
    },
    /// Forgets somebody, and ends their sessions and tokens.
    RemovePerson {
        /// Who.
        name: Name,
    },
    /// Makes a token for a program.
    MakeToken {
        /// Of the token.
        digest: Digest,
        /// What it is for.
        label: Name,
        /// Whose it is; `None`: the site's own.
        person: Option<Name>,
        /// What it may; none: what its person may.
        grants: Vec<Grant>,
        /// For how long.
        lasts: Duration,
    },
    /// Ends a token or a session.
    Revoke {
        /// Which.
        id: CredentialId,
    },
    /// Sets or replaces a secret.
    SetSecret {
        /// Its name.
        name: Name,
        /// Sealed by a key that the machine never sees.
        sealed: Vec<u8>,
    },
    /// Forgets a secret.
    RemoveSecret {
        /// Its name.
        name: Name,
    },
}

impl AccessDeed {
    /// Action, target and verb, for the audit.
    pub(crate) fn in_words(&self) -> (&'static str, String, &'static str) {
        match self {
            Self::Close => ("access", "site".to_owned(), "close"),
            Self::Open => ("access", "site".to_owned(), "open"),
            Self::AddPerson { name, .. } => ("person", name.to_string(), "add"),
            Self::SetGrants { name, .. } => ("person", name.to_string(), "grant"),
            Self::SetPassword { name, .. } => ("person", name.to_string(), "set the password"),
            Self::SetDisabled { name, disabled } => ("person", name.to_string(), if *disabled { "disable" } else { "enable" }),
            Self::RemovePerson { name } => ("person", name.to_string(), "remove"),
            Self::MakeToken { digest, .. } => ("token", CredentialId::of(digest).to_string(), "make"),
            Self::Revoke { id } => ("token", id.to_string(), "revoke"),
            Self::SetSecret { name, .. } => ("secret", name.to_string(), "set"),
            Self::RemoveSecret { name } => ("secret", name.to_string(), "remove"),
        }
    }
}

/// What a deed has changed, in words; `None` if all was as wished already.
pub(super) type Change = Result<Option<String>, Rejection>;

impl Machine {
    pub(crate) fn access_deed(&mut self, deed: AccessDeed, origin: &Origin, effects: &mut Vec<Effect>) -> Result<Reply, Rejection> {
        let Origin { actor, reason, .. } = origin;
        check_len("the reason", reason, REASON_LEN_MAX)?;
        let sets_up =
            matches!(deed, AccessDeed::Close | AccessDeed::AddPerson { .. } | AccessDeed::MakeToken { .. } | AccessDeed::SetSecret { .. });
        if sets_up && !self.keys().is_secured() {
            return Err(Rejection::new(ErrorCode::NotSecured, "whoever reaches a node can still speak as one, and so as anybody"));
        }
        let (action, target, _) = deed.in_words();
        let asking = self.witness.as_ref().and_then(|witness| witness.credential);
        let is_logout = matches!(deed, AccessDeed::Revoke { id } if Some(id) == asking);
        let inviters = (!is_logout && !self.keys.invites.is_empty()).then(|| self.inviters());
        let change = match deed {
            AccessDeed::Open if reason.trim().is_empty() => Err(Rejection::new(ErrorCode::ReasonNeeded, "opening a site needs a reason")),
            AccessDeed::Open => Ok(std::mem::replace(&mut self.access.closed, false).then(|| "closed -> open".to_owned())),
            AccessDeed::Close => Ok((!std::mem::replace(&mut self.access.closed, true)).then(|| "open -> closed".to_owned())),
            AccessDeed::AddPerson { name, grants, password } => self.add_person(name, grants, password),
            AccessDeed::SetGrants { name, grants } => self.set_grants(&name, grants),
            AccessDeed::SetPassword { name, password } => self.set_password(&name, password),
            AccessDeed::SetDisabled { name, disabled } => self.set_disabled(&name, disabled),
            AccessDeed::RemovePerson { name } => self.remove_person(&name),
            AccessDeed::MakeToken { digest, label, person, grants, lasts } => self.make_token(digest, label, person, grants, lasts),
            AccessDeed::Revoke { id } => self.revoke(id),
            AccessDeed::SetSecret { name, sealed } => self.set_secret(name, sealed, actor),
            AccessDeed::RemoveSecret { name } => self.remove_secret(&name),
        };
        if let Some(detail) = change? {
            self.note(Note { actor, action, target: &target, detail, reason });
            if inviters.is_some_and(|before| self.inviters() < before) {
                // A join code does not name its maker, and gives the keys to everything.
                self.keys.invites.retain(|invite| invite.used_by.is_some());
            }
            effects.push(Effect::AccessChanged);
            self.warn_of_tokens(effects);
            self.warn_if_exposed(effects);
        }
        Ok(Reply::Done)
    }

    /// Notes that somebody may do what does not go through the log.
    pub(crate) fn note_permit(&mut self, call: String, target: String, origin: &Origin) -> Result<Reply, Rejection> {
        let Origin { actor, reason, .. } = origin;
        check_len("the actor", actor, ACTOR_LEN_MAX)?;
        check_len("the reason", reason, REASON_LEN_MAX)?;
        self.note(Note { actor, action: "permit", target: &cut(target, TARGET_LEN_MAX), detail: call, reason });
        Ok(Reply::Done)
    }
}
