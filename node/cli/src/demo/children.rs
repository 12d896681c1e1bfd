//! Manages the child processes of a demo, and ensures that none outlives it.
//!
//! ```text
//! running --exits or is killed--> exited (status) --start--> running
//!    ^ \__freeze__v
//!    +--thaw--- frozen: its connections stay open, but it does not respond
//! ```
//!
//! Three mechanisms stop a child, from the most graceful to the most reliable: a graceful stop
//! (SIGTERM, then SIGKILL); a kill on drop; and a kill by the kernel when this process exits for
//! any reason (see [`crate::demo::parent`]).

use super::dir::DemoDir;
use crate::demo::parent::child_arguments;
use crate::error::CliError;
use rustix::process::{Pid, Signal, kill_process};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;
use tokio::process::{Child, Command};
use tokio::time::{Instant, timeout_at};

/// The timeout of a graceful stop. It is a node's own shutdown limit of 8 s, plus one second for a
/// busy host.
const STOP_TIMEOUT: Duration = Duration::from_secs(9);

/// A child process, with its start command and its state.
#[derive(Debug)]
pub(super) struct Process {
    /// `sim`, `lab-a`, ...
    pub(super) name: String,
    arguments: Vec<String>,
    /// Environment variables that the process gets in addition to the inherited ones.
    variables: Vec<(&'static str, String)>,
    dir: DemoDir,
    child: Option<Child>,
    /// Whether it is suspended by SIGSTOP.
    is_frozen: bool,
    /// Its most recent exit status.
    last_exit: Option<ExitStatus>,
}

impl Process {
    /// Prepares a process that runs this binary with other arguments and logs to `NAME.log`. Does
    /// not start it.
    pub(super) fn new(dir: &DemoDir, name: &str, arguments: &[&str]) -> Self {
        let arguments = arguments
            .iter()
            .map(|argument| (*argument).to_owned())
            .chain(child_arguments())
            .collect();
        Self {
            name: name.to_owned(),
            arguments,
            variables: vec![],
            dir: dir.clone(),
            child: None,
            is_frozen: false,
            last_exit: None,
        }
    }

    /// Adds an environment variable.
    #[must_use]
    pub(super) fn with_env(mut self, name: &'static str, value: String) -> Self {
        self.variables.push((name, value));
        self
    }

    /// Starts the process if it is not running, or thaws it if it is frozen. Must be called on a
    /// thread that lives as long as the program.
    pub(super) fn start(&mut self) -> Result<(), CliError> {
        if self.is_running() {
            self.thaw();
            return Ok(());
        }

        let start_error = |error: std::io::Error| {
            CliError::internal(format!("cannot start {}: {error}", self.name))
        };
        let log_path = self.dir.file(&format!("{}.log", self.name));
        let log = std::fs::OpenOptions::new()
            .create(true)
            .append(true)
            .open(log_path)
            .map_err(start_error)?;

        let mut command = Command::new(std::env::current_exe().map_err(start_error)?);
        command
            .args(&self.arguments)
            .envs(self.variables.iter().cloned())
            .stdin(Stdio::null())
            .stdout(log.try_clone().map_err(start_error)?)
            .stderr(log);
        // Use a separate process group. Ctrl-C then reaches only the demo, which stops its children
        // in order.
        command.process_group(0).kill_on_drop(true);
        self.child = Some(command.spawn().map_err(start_error)?);
        self.is_frozen = false;
        Ok(())
    }

    pub(super) fn is_running(&mut self) -> bool {
        let Some(child) = &mut self.child else {
            return false;
        };
        match child.try_wait() {
            Ok(Some(status)) => {
                self.child = None;
                self.last_exit = Some(status);
                false
            }
            Ok(None) => true,
            Err(_) => false,
        }
    }

    /// Checks whether the process is running and not frozen.
    pub(super) fn is_up(&mut self) -> bool {
        self.is_running() && !self.is_frozen
    }

    /// Describes the process for display: its process id, or its exit status.
    pub(super) fn state(&mut self) -> String {
        if self.is_running() {
            let pid = self.child.as_ref().and_then(Child::id);
            let frozen = if self.is_frozen { ", frozen" } else { "" };
            return pid.map_or_else(|| "running".to_owned(), |pid| format!("pid {pid}{frozen}"));
        }
        self.last_exit.map_or_else(
            || "not started".to_owned(),
            |status| format!("down: {status}"),
        )
    }

    /// Returns the last non-empty line of its log.
    pub(super) fn last_log_line(&self) -> String {
        let log = std::fs::read_to_string(self.dir.file(&format!("{}.log", self.name)))
            .unwrap_or_default();
        log.lines()
            .rev()
            .find(|line| !line.trim().is_empty())
            .unwrap_or_default()
            .to_owned()
    }

    /// Kills the process immediately, like a power failure, and waits until it has exited.
    pub(super) async fn kill(&mut self) {
        if let Some(child) = &mut self.child {
            // Ignore the error: the process may have just exited on its own.
            let _ = child.kill().await;
        }
        // This call records the exit status.
        self.is_running();
    }

    /// Suspends the process, like heavy swapping or a paused virtual machine.
    pub(super) fn freeze(&mut self) {
        self.signal(Signal::STOP);
        self.is_frozen = self.is_running();
    }

    /// Resumes a frozen process.
    pub(super) fn thaw(&mut self) {
        self.signal(Signal::CONT);
        self.is_frozen = false;
    }

    fn terminate(&mut self) {
        self.signal(Signal::TERM);
        // A frozen process does not handle SIGTERM until it resumes.
        self.thaw();
    }

    fn signal(&self, signal: Signal) {
        let pid = self
            .child
            .as_ref()
            .and_then(Child::id)
            .and_then(|pid| i32::try_from(pid).ok())
            .and_then(Pid::from_raw);
        if let Some(pid) = pid {
            // Ignore the error: the process may have just exited, which the next status check
            // detects.
            let _ = kill_process(pid, signal);
        }
    }
}

/// Stops the processes gracefully and in parallel. Kills any that exceed the timeout.
pub(super) async fn stop(processes: &mut [Process]) {
    let deadline = Instant::now() + STOP_TIMEOUT;
    processes.iter_mut().for_each(Process::terminate);

    for process in processes {
        if let Some(child) = &mut process.child
            && timeout_at(deadline, child.wait()).await.is_err()
        {
            process.kill().await;
        }
    }
}
