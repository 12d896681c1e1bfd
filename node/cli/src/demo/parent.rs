//! Makes a process exit with its parent, so that a killed demo leaves no processes behind.
//!
//! The kernel sends SIGKILL to this process as soon as the parent exits, even if the parent itself
//! got SIGKILL. A node must tolerate SIGKILL anyway.

use crate::error::CliError;
use rustix::process::{Pid, Signal, getppid, set_parent_process_death_signal};

/// Arguments of commands that can run as child processes of the demo.
#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct ParentArgs {
    /// Exit when the process with this id exits; it must be the parent process
    #[arg(long, value_name = "PID", hide = true)]
    end_with: Option<i32>,
}

/// Returns the arguments that make a child exit with this process. The kernel ties the child to the
/// thread that starts it, so start the child on a thread that lives as long as the process.
pub(crate) fn child_arguments() -> [String; 2] {
    ["--end-with".to_owned(), std::process::id().to_string()]
}

/// Sets the parent-death signal if `--end-with` was given.
pub(crate) fn exit_with_parent(args: &ParentArgs) -> Result<(), CliError> {
    let Some(parent) = args.end_with else {
        return Ok(());
    };

    set_parent_process_death_signal(Some(Signal::KILL)).map_err(|error| {
        CliError::internal(format!("cannot set the parent-death signal: {error}"))
    })?;
    // The parent may have exited before the signal was set.
    if getppid().map(Pid::as_raw_pid) == Some(parent) {
        Ok(())
    } else {
        Err(CliError::internal(format!(
            "the parent process {parent} has exited"
        )))
    }
}
