//! `labkeeper gate`: runs a fencing proxy in front of one device. Only the newest owner of the
//! device's segment can reach the device through it.

use crate::demo::parent::{self, ParentArgs};
use crate::error::CliError;
use crate::output::{JsonLayout, Output, note};
use labkeeper_config::is_host_port;
use labkeeper_gate::{Gate, GateOptions, LineSettings, PortError, StateFileError};
use labkeeper_model::ErrorCode;
use serde_json::json;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::net::TcpListener;

/// Arguments of `gate`.
#[derive(Debug, clap::Args)]
pub(crate) struct GateArgs {
    /// Address that nodes connect to; must match `fence = { gate = ... }` in the site file
    #[arg(long, value_name = "HOST:PORT")]
    listen: SocketAddr,
    /// Address of the device
    #[arg(long, value_name = "HOST:PORT", required_unless_present = "serial", conflicts_with_all = ["serial", "line"])]
    device: Option<String>,
    /// Serial port of the device, preferably a path under /dev/serial/by-id
    #[arg(long, value_name = "PATH", requires = "line")]
    serial: Option<PathBuf>,
    /// Baud rate, data bits, parity and stop bits, such as 9600,8E1; with flow control,
    /// 9600,8N1,rtscts or 9600,8N1,xonxoff
    #[arg(long, value_name = "BAUD,8N1", requires = "serial")]
    line: Option<LineSettings>,
    /// File for the gate's persistent fencing state; each gate needs its own
    #[arg(long, value_name = "FILE")]
    state: PathBuf,
    /// Print JSON with stable keys
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    parent: ParentArgs,
}

/// Runs the command.
pub(crate) async fn run(args: GateArgs) -> Result<(), CliError> {
    parent::exit_with_parent(&args.parent)?;
    labkeeper_host::init_logging();

    let options = options(&args)?;
    let device = options.device.to_string();
    let gate = Gate::open(options, &args.state).map_err(|error| state_file_error(&error))?;
    match gate.open_port().await {
        Ok(()) => {}
        // After a reboot, the serial adapter may appear later than the gate starts.
        Err(error @ PortError::Unplugged) => {
            note(format!("--serial {device}: {error}; {}", error.remedy()))
        }
        Err(error) => {
            return Err(CliError::failed_with(
                ErrorCode::PortUnavailable,
                format!("--serial {device}: {error}"),
                error.remedy(),
            ));
        }
    }

    let listener = TcpListener::bind(args.listen)
        .await
        .map_err(|error| listen_error(args.listen, &error))?;
    let listen = listener
        .local_addr()
        .map_err(|error| listen_error(args.listen, &error))?;
    announce(Output { json: args.json }, listen, &device)?;

    tokio::select! {
        () = Arc::new(gate).serve(listener) => {}
        () = labkeeper_host::shutdown_signal() => {}
    }
    Ok(())
}

fn options(args: &GateArgs) -> Result<GateOptions, CliError> {
    if let Some((path, settings)) = args.serial.as_ref().zip(args.line) {
        return Ok(GateOptions::serial(path, settings));
    }

    let device = args.device.as_deref().unwrap_or_default();
    if !is_host_port(device) {
        let message = format!("--device: {device:?} is not host:port");
        return Err(CliError::usage(
            ErrorCode::BadRequest,
            message,
            "use an address such as \"10.1.0.40:502\"",
        ));
    }
    Ok(GateOptions::new(device))
}

fn announce(output: Output, listen: SocketAddr, device: &str) -> Result<(), CliError> {
    if output.json {
        return output.json(
            &json!({ "listen": listen.to_string(), "device": device }),
            JsonLayout::Line,
        );
    }
    output.line(format!(
        "gate listening on {listen} for the device at {device}"
    ))
}

fn listen_error(address: SocketAddr, error: &std::io::Error) -> CliError {
    CliError::failed(
        ErrorCode::PortUnavailable,
        format!("--listen {address}: {error}"),
    )
}

fn state_file_error(error: &StateFileError) -> CliError {
    let remedy = match error {
        StateFileError::Io { .. } => "check the path and its permissions",
        StateFileError::InUse { .. } => "give each gate its own file",
        StateFileError::Corrupt { .. } => {
            "restore it, or delete it once no previous owner of the segment is running: a gate without state admits any owner"
        }
    };
    CliError::failed_with(
        ErrorCode::DataDirUnusable,
        format!("--state {error}"),
        remedy,
    )
}
