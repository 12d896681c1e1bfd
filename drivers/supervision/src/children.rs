//! A handle to one supervisor, identified by its path. It adds, removes and controls children at
//! run time.
//!
//! A handle does not keep its supervisor alive, and stays valid when the supervisor restarts. A
//! restarted supervisor has only the children in its specification. A caller that added other
//! children must compare the tree with the desired set and add them again.

use crate::command::{Command, CommandError, CommandKind};
use crate::spec::ChildSpec;
use crate::system::System;
use std::sync::Arc;
use tokio::sync::oneshot;

/// A handle to one supervisor. Cheap to clone.
#[derive(Clone)]
pub struct Children {
    system: System,
    path: Arc<str>,
}

impl Children {
    pub(crate) fn new(system: System, path: &str) -> Self {
        Self {
            system,
            path: path.into(),
        }
    }

    /// Returns the supervisor's path.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Adds a child after all others. Returns when the child is in the tree and has been started,
    /// unless it must wait for other children.
    ///
    /// # Errors
    /// [`CommandError::Refused`], [`CommandError::AlreadyThere`],
    /// [`CommandError::NoSuchSupervisor`].
    pub async fn start_child(&self, spec: ChildSpec) -> Result<(), CommandError> {
        self.send_command(CommandKind::Start(spec)).await
    }

    /// Stops a child and removes it from the tree. Its siblings are not affected.
    ///
    /// Returns when the child has exited and been fully dropped, which takes at most its `shutdown`
    /// plus one second. A child that stops itself must not wait for the result.
    ///
    /// # Errors
    /// [`CommandError::Stuck`], [`CommandError::NoSuchChild`], [`CommandError::NoSuchSupervisor`].
    pub async fn stop_child(&self, id: &str) -> Result<(), CommandError> {
        self.send_command(CommandKind::Stop(id.to_owned())).await
    }

    /// Restarts a child and its dependents, and resets the child's failure count. This restart does
    /// not count towards the limit. It also works on a quarantined or finished child. Returns when
    /// the restart has been initiated.
    ///
    /// # Errors
    /// [`CommandError::NoSuchChild`], [`CommandError::NoSuchSupervisor`].
    pub async fn restart_child(&self, id: &str) -> Result<(), CommandError> {
        self.send_command(CommandKind::Restart(id.to_owned())).await
    }

    /// Stops a child as if it had failed with `reason`. The failure counts towards the restart
    /// limit, and the backoff applies. Returns when the child has exited.
    ///
    /// # Errors
    /// Fails if the child does not exist, is not running, or blocks its thread.
    pub async fn kill_child(&self, id: &str, reason: &str) -> Result<(), CommandError> {
        self.send_command(CommandKind::Kill(id.to_owned(), reason.into()))
            .await
    }

    /// Stops a child and its dependents until the child is released or restarted. Returns when it
    /// has exited, like [`Self::stop_child`].
    ///
    /// # Errors
    /// [`CommandError::Stuck`], [`CommandError::NoSuchChild`], [`CommandError::NoSuchSupervisor`].
    pub async fn quarantine_child(&self, id: &str, reason: &str) -> Result<(), CommandError> {
        self.send_command(CommandKind::Quarantine(id.to_owned(), reason.into()))
            .await
    }

    /// Starts a quarantined child and its dependents, and resets the child's failure count. Returns
    /// when the start has been initiated.
    ///
    /// # Errors
    /// [`CommandError::NotQuarantined`], [`CommandError::NoSuchChild`],
    /// [`CommandError::NoSuchSupervisor`].
    pub async fn release_child(&self, id: &str) -> Result<(), CommandError> {
        self.send_command(CommandKind::Release(id.to_owned())).await
    }

    async fn send_command(&self, kind: CommandKind) -> Result<(), CommandError> {
        let no_supervisor = || CommandError::NoSuchSupervisor(self.path.to_string());
        let commands = self.system.commands(&self.path).ok_or_else(no_supervisor)?;

        let (reply, response) = oneshot::channel();
        commands
            .send(Command { kind, reply })
            .await
            .map_err(|_| no_supervisor())?;

        // A supervisor that exits drops its pending commands.
        response.await.map_err(|_| no_supervisor())?
    }
}
