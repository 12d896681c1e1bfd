//! `labkeeper dev`: runs Python drivers from their source files on a node of their own. The Python
//! package implements it.

use crate::commands::site::driver::{exec_python, program_option};
use crate::error::CliError;
use std::ffi::OsString;

/// Run Python drivers on this host with the web UI and the history, and reload them when they are
/// saved
#[derive(Debug, clap::Args)]
#[command(disable_help_flag = true)]
pub(crate) struct DevArgs {
    /// Each driver's file with its options, such as `oven.py --link tcp://HOST:PORT`;
    /// `labkeeper dev --help` lists the options
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

/// Replaces this process with the Python tool. It returns only if the interpreter or the
/// `labkeeper` package is missing.
pub(crate) fn run(args: DevArgs) -> CliError {
    let mut arguments = args.arguments;
    arguments.insert(0, program_option());
    exec_python("labkeeper._dev", arguments)
}
