//! Authentication and authorization: users, their login sessions, tokens for programs, and
//! encrypted secrets.
//!
//! ```text
//!   token ──► node: authenticate, authorize ──► ClientRequest ──► log ──► authorize again, against the state at that entry
//!                     '─ denied: reported only as a count                   '─ the authenticated name becomes the actor
//! ```
//!
//! The node's check only keeps denied requests out of the log. The state machine's check is
//! authoritative, so nothing is accepted after the entry that revoked its token. This module sees
//! no plaintext: passwords and tokens are stored as hashes, and secrets arrive encrypted. It trusts
//! the nodes, so users, tokens and secrets can be set up only after the nodes authenticate each
//! other.

mod approval;
mod authorize;
mod caller;
mod credentials;
mod identity;
mod oidc;
mod operation;
mod presets;
mod programs;
mod refusals;
mod secrets;
mod time_correction;
mod users;
mod warnings;

pub use approval::APPROVAL_CODE_LEN;
pub use caller::CallerKind;
pub(crate) use caller::{Caller, PROGRAM_PREFIX};
pub use credentials::{
    Credential, Digest, ENDED_CREDENTIALS_MAX, SESSION_IDLE_TIMEOUT, SESSION_LIFETIME_MAX,
    SESSIONS_MAX, TOKEN_LIFETIME_DEFAULT, TOKEN_LIFETIME_MAX, TOKENS_MAX, digest,
};
pub use identity::{AuthenticatedCaller, Authentication, Identity};
pub use oidc::{
    GroupSource, OIDC_GROUPS_MAX, OIDC_USERS_MAX, OidcAccount, OidcLogin, OidcProvider,
};
pub use operation::AccessOp;
pub use programs::{ImplicitGrants, ProgramAccess, ProgramCredential, ProgramIdentity};
pub use refusals::{RefusalWindow, RefusedRequest};
pub use secrets::{ENCRYPTED_LEN_MAX, SECRETS_MAX, Secret};
pub use users::{USERS_MAX, User};

use crate::Machine;
use crate::reply::{Effect, Rejection, Reply};
use credentials::NewSession;
use labkeeper_model::access::{CredentialId, Grant};
use labkeeper_model::{ErrorCode, Message, Name, NodeId, SessionId, Timestamp, msg};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The access control part of the state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AccessState {
    /// Whether clients must authenticate and need permission for their operations.
    pub auth_required: bool,
    pub users: BTreeMap<Name, Arc<User>>,
    /// Tokens and login sessions, including the most recently ended ones.
    pub credentials: BTreeMap<CredentialId, Arc<Credential>>,
    /// The secrets to which a site configuration refers by name.
    pub secrets: BTreeMap<Name, Arc<Secret>>,
    /// The nodes that listen on more than the loopback interface.
    pub exposed_nodes: BTreeSet<NodeId>,
    /// Counts the refused requests of unauthenticated clients.
    pub unauthenticated_refusals: RefusalWindow,
    /// Counts the refused requests of authenticated clients. It is separate so that unauthenticated
    /// clients cannot use up the audit entries that are allowed for authenticated ones.
    pub authenticated_refusals: RefusalWindow,
    /// When the next alarm about an expiring token is raised or cleared.
    pub next_token_warning: Option<Timestamp>,
    pub oidc_provider: Option<Arc<OidcProvider>>,
    /// The grants of the provider's groups. Each group has at least one.
    pub oidc_groups: BTreeMap<String, Vec<Grant>>,
    pub programs: ProgramAccess,
}

impl AccessState {
    /// Returns when [`crate::LogCommand::FireTimers`] is due for this part of the state.
    pub(crate) fn next_timer(&self) -> Option<Timestamp> {
        [
            self.next_token_warning,
            self.unauthenticated_refusals.due(),
            self.authenticated_refusals.due(),
        ]
        .into_iter()
        .flatten()
        .min()
    }
}

/// Access events that a node reports about its clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccessCommand {
    /// Starts a login session after the node has verified a password.
    Login {
        user: Name,
        /// The revision of the password that was verified.
        revision: u64,
        /// The hash of the session's token.
        digest: Digest,
        /// The client's address.
        from: String,
    },
    /// Starts a login session after the node has validated an ID token.
    OidcLogin(Box<OidcLogin>),
    /// Starts a login session for a program whose code a user has approved. The node has checked
    /// that the program has the code's secret.
    ApprovedLogin {
        code: String,
        /// The hash of the session's token.
        digest: Digest,
        /// The client's address.
        from: String,
    },
    /// Reports that these credentials are in use; see [`Credential::is_use_report_due`].
    ReportUsed { ids: Vec<CredentialId> },
    /// Reports that a token was sent in a way that others could read.
    ReportExposed {
        id: CredentialId,
        /// The client's address.
        from: String,
    },
    /// Reports requests that the node refused.
    ReportRefused(RefusedRequest),
    /// Reports whether a node listens on more than the loopback interface.
    ReportListener {
        node: NodeId,
        /// Whether other hosts can connect to the node.
        beyond_loopback: bool,
    },
    /// Replaces the credential of a Python device's process.
    IssueProgramCredential {
        device: Name,
        credential: ProgramCredential,
        /// The session in which the node owns the device.
        session: SessionId,
    },
    /// Reports the hash of the token in a node's `token_file`, or that it has none.
    ReportTokenFile { node: NodeId, token: Option<Digest> },
}

impl Machine {
    /// Returns the users, tokens and secrets.
    pub const fn access(&self) -> &AccessState {
        &self.access
    }

    /// Returns whether clients must authenticate and need permission for their operations.
    pub const fn requires_auth(&self) -> bool {
        self.access.auth_required
    }

    pub(crate) fn access_command(
        &mut self,
        command: AccessCommand,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        let context = self.context();
        match command {
            AccessCommand::Login {
                user,
                revision,
                digest,
                from,
            } => {
                let needed = self.credentials_of_accepted_work();
                let new = NewSession {
                    digest,
                    from: &from,
                    needed: &needed,
                };
                self.access
                    .log_in(&context, &user, revision, new, &mut self.audit, effects)?;
            }
            AccessCommand::OidcLogin(login) => {
                let needed = self.credentials_of_accepted_work();
                self.access.log_in_with_oidc(
                    &context,
                    &needed,
                    &mut self.keys,
                    *login,
                    &mut self.audit,
                    effects,
                )?;
            }
            AccessCommand::ApprovedLogin { code, digest, from } => {
                let needed = self.credentials_of_accepted_work();
                let new = NewSession {
                    digest,
                    from: &from,
                    needed: &needed,
                };
                self.access
                    .log_in_with_approval(&context, &code, new, &mut self.audit, effects)?;
            }
            AccessCommand::ReportUsed { ids } => {
                for id in ids {
                    self.access.mark_used(self.time, id);
                }
            }
            AccessCommand::ReportExposed { id, from } => {
                self.access
                    .mark_exposed(&context, id, &from, &mut self.audit)
            }
            AccessCommand::ReportRefused(refused) => {
                self.access
                    .count_refusal(&context, &refused, &mut self.audit)
            }
            AccessCommand::ReportListener {
                node,
                beyond_loopback,
            } => self.set_node_exposed(node, beyond_loopback, effects),
            AccessCommand::IssueProgramCredential {
                device,
                credential,
                session,
            } => self.issue_program_credential(device, credential, session, effects)?,
            AccessCommand::ReportTokenFile { node, token } => {
                self.access
                    .set_token_file(&context, &self.nodes, node, token, &mut self.audit)
            }
        }
        Ok(Reply::Done)
    }

    /// Fires the access timers that are due at the site time.
    pub(crate) fn fire_access_timers(&mut self, effects: &mut Vec<Effect>) {
        self.access
            .summarize_refusals(&self.context(), &mut self.audit);
        if self
            .access
            .next_token_warning
            .is_some_and(|due| due <= self.time)
        {
            self.update_token_alarms(effects);
        }
    }
}

fn check_capacity(item_kind: Message, count: usize, max: usize) -> Result<(), Rejection> {
    if count < max {
        Ok(())
    } else {
        Err(Rejection::new(
            ErrorCode::TooLarge,
            msg!(capacity_reached, max, item_kind),
        ))
    }
}
