//! `labkeeper driver`: forwards its arguments to the tools of the Python package. Only the parts
//! that must work without that package are implemented here: supervising driver processes for a
//! node, and starting the driver twins of a simulated site.

use crate::client::ClientArgs;
use crate::error::CliError;
use crate::output::note;
use labkeeper_drivers::python::{InstalledDrivers, serve_node};
use labkeeper_model::ErrorCode;
use labkeeper_model::site::{PythonLink, SiteSpec};
use std::ffi::OsString;
use std::os::fd::AsFd as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};

/// Develop and install Python drivers: new, wrap, run, check, deploy, tags, install, host, invite,
/// join, unpair, reset, twin
#[derive(Debug, clap::Args)]
#[command(disable_help_flag = true)]
pub(crate) struct DriverArgs {
    /// Arguments for `python3 -m labkeeper.driver`; set LABKEEPER_PYTHON to use another interpreter
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
    #[command(flatten)]
    client: ClientArgs,
}

/// Returns the arguments of the Python tool. The commands that contact the site also get the client
/// options, and `deploy` gets this program's path. They come first, so that the same options after
/// the command take precedence.
fn tool_arguments(args: DriverArgs) -> Vec<OsString> {
    let mut arguments = args.arguments;
    if arguments.first().is_some_and(|command| command == "deploy") {
        arguments.insert(1, program_option());
    }

    if arguments.first().is_some_and(|command| {
        ["deploy", "invite", "unpair"]
            .iter()
            .any(|name| command == *name)
    }) {
        arguments.insert(
            1,
            OsString::from(format!("--endpoint={}", args.client.endpoint.join(","))),
        );
        arguments.insert(
            1,
            OsString::from(format!(
                "--timeout={}ms",
                args.client.timeout.as_millis().max(1)
            )),
        );
        if let Some(actor) = args.client.actor {
            arguments.insert(1, OsString::from(format!("--as={actor}")));
        }
    }

    arguments
}

/// Returns the option that tells a Python tool the path of this program.
pub(crate) fn program_option() -> OsString {
    let mut option = OsString::from("--program=");
    option.push(std::env::current_exe().unwrap_or_else(|_| "labkeeper".into()));
    option
}

/// Runs the command. The Python tool replaces this process.
///
/// # Errors
/// Fails if the interpreter or the `labkeeper` package is missing.
pub(crate) async fn run(args: DriverArgs) -> Result<(), CliError> {
    if args.arguments == ["keep"] {
        return supervise_for_node().await;
    }
    Err(exec_python("labkeeper.driver", tool_arguments(args)))
}

fn interpreter() -> OsString {
    std::env::var_os("LABKEEPER_PYTHON").unwrap_or_else(|| "python3".into())
}

/// Checks that the interpreter runs and has the package `labkeeper`. The error is the reason.
pub(crate) fn check_python_package() -> Result<(), String> {
    let script = "import importlib.util, sys; sys.exit(not importlib.util.find_spec('labkeeper'))";

    // `-P` keeps a file in the current directory from shadowing a module.
    let checked = Command::new(interpreter())
        .args(["-P", "-c", script])
        .output()
        .map_err(|error| error.to_string())?;
    if !checked.status.success() {
        return Err("the package labkeeper is not installed, or Python is older than 3.11".into());
    }
    Ok(())
}

/// Replaces this process with a module of the Python package. It returns only if that fails.
pub(crate) fn exec_python(module: &str, arguments: Vec<OsString>) -> CliError {
    let python = interpreter();
    let reason = match check_python_package() {
        Ok(()) => Command::new(&python)
            .args(["-P", "-m", module])
            .args(arguments)
            .exec()
            .to_string(),
        Err(reason) => reason,
    };

    let remedy = "install the package labkeeper (docs/start/python.md), or set LABKEEPER_PYTHON to a Python that has it";
    CliError::usage(
        ErrorCode::BadRequest,
        format!("{}: {reason}", python.display()),
        remedy,
    )
}

/// Supervises driver processes on behalf of `labkeeper-drivers@.service`. Standard input is a
/// node's connection.
async fn supervise_for_node() -> Result<(), CliError> {
    labkeeper_host::init_logging();
    let not_connected = |error: std::io::Error| {
        CliError::usage(
            ErrorCode::BadRequest,
            format!("no node has connected: {error}"),
            "this command is run by labkeeper-drivers.socket",
        )
    };

    let connection = std::io::stdin().as_fd().try_clone_to_owned();
    let connection = connection.map_err(not_connected)?;
    serve_node(InstalledDrivers::at(None), connection)
        .await
        .map_err(not_connected)
}

/// Starts a twin (simulator) at the address of each Python device whose TCP link the node manages.
/// The twins exit with this process.
pub(crate) fn start_twins(site: &SiteSpec) -> Vec<tokio::process::Child> {
    let mut twins = vec![];
    for (name, device) in &site.devices {
        let Some(python) = device
            .python
            .as_ref()
            .filter(|python| python.link == PythonLink::Tcp)
        else {
            continue;
        };

        let command = InstalledDrivers::at(None).command(&python.digest, "labkeeper.driver._twin");
        match command.and_then(|mut twin| {
            twin.args([&python.class, &device.address])
                .stdin(Stdio::piped())
                .stdout(std::io::stderr())
                .spawn()
        }) {
            Ok(twin) => twins.push(twin),
            Err(error) => note(format!("{name} is not simulated: {error}")),
        }
    }

    twins
}
