//! Commands for a running supervisor, and their errors.

use crate::check::SpecError;
use crate::spec::ChildSpec;
use std::fmt;
use std::sync::Arc;
use tokio::sync::oneshot;

/// The capacity of a supervisor's command queue. The supervisor handles each command within
/// microseconds and never waits for a child in between. A reconciler and a few operators therefore
/// have fewer than 16 commands in flight. If the queue is full, further senders wait.
pub(crate) const COMMANDS_MAX: usize = 16;

/// The channel for a command's result. The receiver may have been dropped, which is not an error.
pub(crate) type Reply = oneshot::Sender<Result<(), CommandError>>;

/// A request to a supervisor.
pub(crate) struct Command {
    pub(crate) kind: CommandKind,
    pub(crate) reply: Reply,
}

/// The requested operation. Children are identified by id.
pub(crate) enum CommandKind {
    Start(ChildSpec),
    Stop(String),
    Restart(String),
    Kill(String, Arc<str>),
    Quarantine(String, Arc<str>),
    Release(String),
}

/// The reason why a supervisor command failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommandError {
    /// No supervisor is running at this path: it does not exist, is restarting, or has exited. Read
    /// the tree again.
    NoSuchSupervisor(String),
    /// The supervisor has no such child, or the child is being removed. Read the tree again.
    NoSuchChild(String),
    /// A child with this id exists or is still being removed. Stop it and wait for the result
    /// first.
    AlreadyThere(String),
    /// The child is not quarantined, so it cannot be released.
    NotQuarantined(String),
    /// The child is stopped or stopping, so it cannot be killed.
    NotRunning(String),
    /// The specification is invalid.
    Refused(SpecError),
    /// The child was aborted but has not exited, because it blocks its thread. Only exiting the
    /// process is certain to stop it.
    Stuck(String),
}

impl fmt::Display for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoSuchSupervisor(path) => write!(f, "no supervisor is running at {path}"),
            Self::NoSuchChild(path) => write!(f, "{path} does not exist"),
            Self::AlreadyThere(path) => write!(f, "{path} already exists"),
            Self::NotQuarantined(path) => write!(f, "{path} is not quarantined"),
            Self::NotRunning(path) => write!(f, "{path} is not running"),
            Self::Refused(error) => error.fmt(f),
            Self::Stuck(path) => write!(f, "{path} blocks its thread and cannot be stopped"),
        }
    }
}

impl std::error::Error for CommandError {}
