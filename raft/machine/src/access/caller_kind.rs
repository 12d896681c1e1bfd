//! Whether a person or a program makes a request. Only a person may overrule some holds.

use crate::Machine;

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

impl Machine {
    /// Returns the kind of the actor for whom a command is checked.
    pub(crate) fn caller_kind(&self, actor: &str) -> CallerKind {
        if self.is_program_request {
            return CallerKind::Program;
        }

        // A client without a credential shows nothing but the name that it gives itself.
        let identity = self.audit_identity.as_ref();
        match identity.filter(|identity| identity.actor == actor) {
            Some(identity) => identity.kind,
            None if actor.starts_with(PROGRAM_PREFIX) || actor.starts_with(SITE_TOKEN_PREFIX) => {
                CallerKind::Program
            }
            None => CallerKind::Person,
        }
    }
}
