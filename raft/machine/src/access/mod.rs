//! Who is let in, and what each may: people, their sessions, tokens for programs, and sealed secrets.
//!
//! ```text
//!   token ──► a node: prove, permits ──► Wish { who, origin, deed } ──► log ──► permits again, by the state at that entry
//!                       '─ refused: no entry but a sum                              '─ the proven name becomes the actor
//! ```
//!
//! The node's judgement spares the log; the machine's is the one that counts, so nothing is accepted after the entry that revoked its token.
//! Nothing here opens anything: of passwords and tokens there are hashes, and secrets come sealed. Nodes are believed, which is why nothing
//! is set up here before they prove themselves to each other.

mod credentials;
mod deed;
mod identity;
mod judge;
mod people;
mod refusals;
mod secrets;
mod warnings;

pub use credentials::{
    Credential, Digest, ENDED_MAX, SESSION_IDLE, SESSION_MAX, SESSIONS_MAX, TOKEN_DEFAULT, TOKEN_MAX, TOKENS_MAX, digest,
};
pub use deed::AccessDeed;
pub use identity::{Identity, Proof, Who};
pub use people::{PEOPLE_MAX, Person};
pub use refusals::{Refused, Tally};
pub use secrets::{SEALED_LEN_MAX, SECRETS_MAX, Secret};

use crate::Machine;
use crate::reply::{Effect, Rejection, Reply};
use labkeeper_model::access::CredentialId;
use labkeeper_model::{ErrorCode, Name, NodeId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// This part of the state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Access {
    /// Whether only those act who have proven their names, and may.
    pub closed: bool,
    /// Everybody who has a name here.
    pub people: BTreeMap<Name, Arc<Person>>,
    /// Tokens and sessions, with the latest that have ended.
    pub credentials: BTreeMap<CredentialId, Arc<Credential>>,
    /// What a declaration names instead of spelling it out.
    pub secrets: BTreeMap<Name, Arc<Secret>>,
    /// The nodes that listen beyond loopback.
    pub reachable: BTreeSet<NodeId>,
    /// Refusals of those who proved nothing.
    pub strangers: Tally,
    /// Refusals of the others, which strangers so cannot crowd out.
    pub proven: Tally,
    /// When the next alarm about a token begins or ends.
    pub warning: Option<Timestamp>,
}

impl Access {
    /// When [`crate::Command::FireTimers`] is due for this part.
    pub(crate) fn next_timer(&self) -> Option<Timestamp> {
        [self.warning, self.strangers.due(), self.proven.due()].into_iter().flatten().min()
    }
}

/// What a node says about those who come to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccessCommand {
    /// A password was right: a session begins.
    Login {
        /// Whose.
        person: Name,
        /// Of the password that was checked.
        revision: u64,
        /// Of the session's token.
        digest: Digest,
        /// From which address.
        from: String,
    },
    /// These are in use: see [`Credential::is_due_to_be_seen`].
    Seen {
        /// Which.
        ids: Vec<CredentialId>,
    },
    /// A token came where others could read it.
    Exposed {
        /// Which.
        id: CredentialId,
        /// From which address.
        from: String,
    },
    /// Somebody was turned away.
    Refused(Refused),
    /// Who can reach a node.
    Listens {
        /// The node.
        node: NodeId,
        /// Whether other machines can.
        beyond_loopback: bool,
    },
}

impl Machine {
    /// People, tokens and secrets.
    #[must_use]
    pub const fn access(&self) -> &Access {
        &self.access
    }

    /// Whether only those act who have proven their names, and may.
    #[must_use]
    pub const fn is_closed(&self) -> bool {
        self.access.closed
    }

    pub(crate) fn access_command(&mut self, command: AccessCommand, effects: &mut Vec<Effect>) -> Result<Reply, Rejection> {
        match command {
            AccessCommand::Login { person, revision, digest, from } => self.log_in(&person, revision, digest, &from, effects)?,
            AccessCommand::Seen { ids } => ids.into_iter().for_each(|id| self.see(id)),
            AccessCommand::Exposed { id, from } => self.mark_exposed(id, &from),
            AccessCommand::Refused(refused) => self.count_refusal(&refused),
            AccessCommand::Listens { node, beyond_loopback } => self.set_reachable(node, beyond_loopback, effects),
        }
        Ok(Reply::Done)
    }

    /// Does what is due by the machine's time.
    pub(crate) fn fire_access_timers(&mut self, effects: &mut Vec<Effect>) {
        self.sum_up_refusals();
        if self.access.warning.is_some_and(|due| due <= self.time) {
            self.warn_of_tokens(effects);
        }
    }
}

fn check_room(what: &str, count: usize, max: usize) -> Result<(), Rejection> {
    if count < max { Ok(()) } else { Err(Rejection::new(ErrorCode::TooLarge, format!("a site has {max} {what} at most: remove some"))) }
}
