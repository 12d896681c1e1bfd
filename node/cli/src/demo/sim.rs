//! `labkeeper sim`: simulates the devices of a site file, each at its configured address, until it
//! receives a stop signal.

use super::history;
use super::parent::{self, ParentArgs};
use super::sim_control;
use crate::error::CliError;
use crate::output::Output;
use labkeeper_config::SiteFile;
use labkeeper_drivers::sim::{Plant, PlantError, PlantOptions};
use labkeeper_model::ErrorCode;
use prost::Message as _;
use serde_json::json;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::net::TcpListener;

/// Arguments of `sim`.
#[derive(Debug, clap::Args)]
pub(crate) struct SimArgs {
    /// Site file; each device's `simulate` key selects its model
    #[arg(long, value_name = "FILE")]
    site: PathBuf,
    /// Serve an HTTP API for fault injection, registers and the write log at this address
    #[arg(long, value_name = "HOST:PORT")]
    control: Option<SocketAddr>,
    /// Append every write that a device receives to this file, one JSON object per line
    #[arg(long, value_name = "FILE")]
    write_log: Option<PathBuf>,
    /// Start after the demo's simulated hour, and write the samples of that hour to this file
    #[arg(long, value_name = "FILE", hide = true)]
    demo_history: Option<PathBuf>,
    /// Print JSON with stable keys
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    parent: ParentArgs,
}

/// Runs the command.
pub(crate) async fn run(args: SimArgs) -> Result<(), CliError> {
    parent::exit_with_parent(&args.parent)?;
    labkeeper_host::init_logging();

    let file = crate::commands::site::load(&args.site)?;
    let warm_up = args.demo_history.is_some().then_some(history::WARM_UP);
    let options = PlantOptions {
        write_log: args.write_log,
        warm_up,
        ..PlantOptions::default()
    };
    let plant = Plant::start(&file.site.devices, options)
        .await
        .map_err(|error| plant_error(&error))?;

    if let Some(path) = &args.demo_history {
        let request = history::import_request(plant.warm_up_series());
        std::fs::write(path, request.encode_to_vec()).map_err(|error| {
            CliError::failed(
                ErrorCode::DataDirUnusable,
                format!("{}: {error}", path.display()),
            )
        })?;
    }

    // Bind the control port last. A client that connects there then knows that the devices have
    // started and the history file exists.
    let control = match args.control {
        Some(address) => Some(
            TcpListener::bind(address)
                .await
                .map_err(|error| port_unavailable(&address.to_string(), &error))?,
        ),
        None => None,
    };
    let _twins = crate::commands::site::driver::start_twins(&file.site);
    announce(Output { json: args.json }, &file, &plant)?;

    let plant = Arc::new(plant);
    let server = async {
        match control {
            Some(listener) => axum::serve(listener, sim_control::router(plant.clone())).await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        result = server => result.map_err(|error| CliError::internal(format!("the control API failed: {error}")))?,
        () = labkeeper_host::shutdown_signal() => {}
    }

    if let Some(plant) = Arc::into_inner(plant) {
        plant.stop().await;
    }
    Ok(())
}

fn port_unavailable(address: &str, error: &std::io::Error) -> CliError {
    CliError::failed(ErrorCode::PortUnavailable, format!("{address}: {error}"))
}

fn plant_error(error: &PlantError) -> CliError {
    match error {
        PlantError::Listen { address, source } => port_unavailable(address, source),
        PlantError::UnknownModel { .. }
        | PlantError::UnknownQuirk { .. }
        | PlantError::SameUnit { .. }
        | PlantError::NoModel(_) => CliError::usage(
            ErrorCode::SiteInvalid,
            error.to_string(),
            "correct the site file",
        ),
        PlantError::WriteLog(_) => CliError::failed(ErrorCode::DataDirUnusable, error.to_string()),
    }
}

fn announce(output: Output, file: &SiteFile, plant: &Plant) -> Result<(), CliError> {
    let devices = file
        .site
        .devices
        .iter()
        .filter_map(|(name, spec)| Some((name, spec, plant.address(name.as_str())?)));

    if output.json {
        let list: Vec<_> = devices
            .map(|(name, spec, address)| json!({ "device": name.as_str(), "address": address.to_string(), "unit_id": spec.unit_id }))
            .collect();
        return output.json(&list, crate::output::JsonLayout::Line);
    }

    let rows: Vec<Vec<String>> = devices
        .map(|(name, spec, address)| {
            let model = spec.simulate.clone().unwrap_or_else(|| {
                if spec.driver.is_modbus() {
                    "bank"
                } else {
                    "instrument"
                }
                .to_owned()
            });
            vec![
                name.as_str().to_owned(),
                model,
                address.to_string(),
                format!("unit {}", spec.unit_id),
            ]
        })
        .collect();
    output.table(&rows)
}
