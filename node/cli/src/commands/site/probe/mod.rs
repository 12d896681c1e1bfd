//! `labkeeper device probe`: inspects a device before it is added to the site configuration.
//!
//! ```text
//!   address ──► configured? ── yes ──► owner.rs: over the owner's connection ──┬─► registers.rs, lines.rs
//!      │             └─ no ──────────► direct.rs: over its own connection ─────┴─► limits.rs
//!      ├─ an MQTT broker, which accepts any number of subscribers ───────────────► topics.rs
//!      └─ an EPICS, OPC UA or SECoP server, which accepts several clients ───────► variables.rs
//! ```

mod certificate;
mod direct;
mod limits;
mod lines;
mod owner;
mod registers;
mod topics;
pub(super) mod variables;

use crate::client::{ClientArgs, positive_duration};
use crate::error::CliError;
use crate::output::Output;
use direct::DirectConnection;
use labkeeper_config::is_host_port;
use labkeeper_drivers::DriverError;
use labkeeper_drivers::gate::GateHandshake;
use labkeeper_drivers::link::Link;
use labkeeper_drivers::modbus::Span;
use labkeeper_model::site::DriverKind;
use labkeeper_model::{Epoch, ErrorCode, Name};
use owner::OwnerConnection;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The address schemes, each with its driver and its default port.
const SCHEMES: [(&str, DriverKind, Option<u16>); 10] = [
    ("modbus-tcp", DriverKind::ModbusTcp, Some(502)),
    ("modbus-rtu", DriverKind::ModbusRtu, None),
    ("scpi", DriverKind::Scpi, Some(5025)),
    ("line", DriverKind::Line, None),
    ("mqtt", DriverKind::Mqtt, Some(1883)),
    ("mqtts", DriverKind::Mqtt, Some(8883)),
    ("epics", DriverKind::Epics, Some(5064)),
    ("opcua", DriverKind::OpcUa, Some(4840)),
    ("opc.tcp", DriverKind::OpcUa, Some(4840)),
    ("secop", DriverKind::Secop, Some(10767)),
];

/// The subcommands of `device`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum DeviceCommand {
    /// List the devices of the site
    Ls(crate::client::ClientArgs),
    /// Read registers, query an instrument (at most ten requests per second), subscribe to an MQTT
    /// broker, or list a server's variables
    Probe(Box<ProbeArgs>),
    /// Create the site's client certificate for OPC UA servers
    Certificate(certificate::CertificateArgs),
}

/// Arguments of `probe`.
#[derive(Debug, clap::Args)]
pub(crate) struct ProbeArgs {
    /// HOST:PORT of a Modbus TCP device; for other protocols, prefix it with modbus-rtu://,
    /// scpi://, line://, mqtt://, mqtts://, epics://, opcua://, opc.tcp:// or secop://
    #[arg(value_parser = DeviceAddress::parse)]
    address: DeviceAddress,
    /// Register ranges such as holding:0..20 (inclusive), queries such as '*IDN?', a topic filter
    /// such as 'weather/#', PV names, OPC UA nodes or SECoP modules
    what: Vec<String>,
    /// Modbus unit id [default: 1, or the configured one]
    #[arg(long)]
    unit: Option<u8>,
    /// Detect the maximum request size, required pause, idle timeout and fencing, and print them as
    /// a device configuration
    #[arg(long)]
    limits: bool,
    /// How long to wait for each response from the device
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = positive_duration)]
    wait: Duration,
    /// How long to listen to a broker [default: 5s] or, with --limits, to wait for the device's
    /// idle timeout [default: 30s]
    #[arg(long = "for", value_name = "DURATION", value_parser = positive_duration)]
    watch: Option<Duration>,
    /// Line terminator: lf, cr or crlf; give two to use different ones for sending and receiving
    #[arg(long, value_name = "SEND[,RECEIVE]", default_value = "lf", value_parser = lines::parse_terminators)]
    ends: (String, String),
    /// The address belongs to a `labkeeper gate`
    #[arg(long)]
    gate: bool,
    /// Connect without checking whether a node controls the device; this may disconnect its owner
    #[arg(long)]
    direct: bool,
    /// User name for the MQTT broker or the OPC UA server
    #[arg(long, requires = "password_file")]
    user: Option<String>,
    /// File with that user's password
    #[arg(long, value_name = "FILE", requires = "user")]
    password_file: Option<PathBuf>,
    /// OPC UA client certificate with its key, in PEM [default: a new one, which few servers trust]
    #[arg(long, value_name = "FILE")]
    certificate: Option<PathBuf>,
    #[command(flatten)]
    client: ClientArgs,
}

/// A device's address and protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
struct DeviceAddress {
    driver: DriverKind,
    is_encrypted: bool,
    host_port: String,
}

impl DeviceAddress {
    fn parse(text: &str) -> Result<Self, String> {
        let (scheme, rest) = text.split_once("://").unwrap_or(("modbus-tcp", text));
        let known = SCHEMES
            .into_iter()
            .find(|(name, ..)| scheme.eq_ignore_ascii_case(name));
        let (name, driver, port) = known.ok_or_else(|| {
            format!(
                "supported schemes: {}://",
                SCHEMES.map(|(name, ..)| name).join("://, ")
            )
        })?;

        // The OPC UA driver takes the path from the server's own list of endpoints.
        let rest = rest
            .split_once('/')
            .filter(|_| name.starts_with("opc"))
            .map_or(rest.trim_end_matches('/'), |(host, _)| host);
        let host_port = port
            .filter(|_| !rest.contains(':'))
            .map_or_else(|| rest.to_owned(), |port| format!("{rest}:{port}"));
        if !is_host_port(&host_port) {
            return Err(
                "expected an address such as 10.1.0.41:502 or scpi://10.1.0.60:5025".into(),
            );
        }

        Ok(Self {
            driver,
            is_encrypted: name == "mqtts",
            host_port,
        })
    }
}

impl ProbeArgs {
    fn link(&self) -> Link {
        let address = self.address.host_port.clone();
        // Use a separate segment name, so that the gate's stored epoch for the device's real owners
        // is not changed.
        let gate_claim = || GateHandshake {
            address: address.clone(),
            segment: Name::new("device-probe").expect("a name"),
            epoch: Epoch(1),
            node: "probe".into(),
        };
        Link {
            gate: self.gate.then(gate_claim),
            address,
            source: None,
            write_timeout: self.wait,
        }
    }

    const fn output(&self) -> Output {
        self.client.output()
    }
}

/// One request to a device.
#[derive(Clone, Copy, Debug)]
enum ProbeRequest<'a> {
    Registers(Span),
    Line(&'a str),
}

/// A device's response. `Ok` holds register values in decimal, or one line of text. `Err` holds the
/// error text if the device rejects the request.
type ProbeResponse = Result<Vec<String>, String>;

/// The connection to a device: direct, or through its owner.
enum ProbeConnection<'a> {
    Direct(Box<DirectConnection<'a>>),
    Owner(OwnerConnection<'a>),
}

impl<'a> ProbeConnection<'a> {
    async fn open(args: &'a ProbeArgs) -> Result<Self, CliError> {
        Ok(OwnerConnection::find(args).await?.map_or_else(
            || Self::Direct(Box::new(DirectConnection::new(args))),
            Self::Owner,
        ))
    }

    async fn send(&mut self, request: ProbeRequest<'_>) -> Result<ProbeResponse, CliError> {
        match self {
            Self::Direct(direct) => direct.send_with_retry(request).await,
            Self::Owner(owner) => owner.send(request).await,
        }
    }
}

fn usage_error(message: impl AsRef<str>, remedy: &str) -> CliError {
    CliError::usage(ErrorCode::BadRequest, message, remedy)
}

/// Reads a file with a password or a key, without its final line ending.
fn read_secret_file(flag: &str, file: &Path) -> Result<String, CliError> {
    let unreadable = |error| {
        usage_error(
            format!("{flag} {}: {error}", file.display()),
            "check the path and its permissions",
        )
    };
    Ok(std::fs::read_to_string(file)
        .map_err(unreadable)?
        .trim_end_matches(['\r', '\n'])
        .to_owned())
}

fn no_response_error(error: &DriverError) -> CliError {
    driver_error(
        error,
        "check the address, the cable, --unit, --wait and --ends; pass --gate if the address belongs to a gate",
    )
}

/// Converts a driver error. The driver's own remedy is dropped, because it refers to keys of the
/// site file.
fn driver_error(error: &DriverError, remedy: &str) -> CliError {
    let text = error.to_string();
    CliError::failed_with(
        error.code(),
        text.rsplit_once("; ")
            .map_or(text.as_str(), |(message, _)| message),
        remedy,
    )
}

/// Runs the command.
pub(crate) async fn run(command: DeviceCommand) -> Result<(), CliError> {
    let args = match command {
        DeviceCommand::Probe(args) => args,
        DeviceCommand::Ls(client) => return crate::commands::tags::list::devices(&client).await,
        DeviceCommand::Certificate(args) => return certificate::run(&args),
    };

    match args.address.driver {
        DriverKind::ModbusTcp | DriverKind::ModbusRtu => registers::run(&args).await,
        DriverKind::Scpi | DriverKind::Line => lines::run(&args).await,
        DriverKind::Mqtt => topics::run(&args).await,
        DriverKind::Epics | DriverKind::OpcUa | DriverKind::Secop => variables::run(&args).await,
        other => Err(CliError::internal(format!(
            "the driver {} has no probe",
            other.as_str()
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_scheme_selects_driver_and_default_port() {
        let parse = |text| {
            DeviceAddress::parse(text)
                .map(|address| (address.driver, address.host_port, address.is_encrypted))
        };
        assert_eq!(
            parse("oven"),
            Ok((DriverKind::ModbusTcp, "oven:502".into(), false))
        );
        assert_eq!(
            parse("SCPI://psu:23/"),
            Ok((DriverKind::Scpi, "psu:23".into(), false))
        );
        assert_eq!(
            parse("mqtts://broker"),
            Ok((DriverKind::Mqtt, "broker:8883".into(), true))
        );
        assert_eq!(
            parse("opc.tcp://plc/UA/Server"),
            Ok((DriverKind::OpcUa, "plc:4840".into(), false))
        );
        for invalid in ["", "line://bath", "oven:x", "tango://a:1"] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }
}
