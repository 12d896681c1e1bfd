//! `labkeeper device probe`: look at a device before a line of its declaration is written.
//!
//! ```text
//!   address ──► in force? ── yes ──► owner.rs: on the owner's connection ──┬─► cells.rs, lines.rs
//!      │            └─ no ─────────► direct.rs: on one of its own ─────────┴─► limits.rs
//!      └─ a broker, which bears any number of listeners ─────────────────────► topics.rs
//! ```

mod cells;
mod direct;
mod limits;
mod lines;
mod owner;
mod topics;

use super::client::{ClientArgs, positive_duration};
use super::error::CliError;
use super::output::Output;
use direct::Direct;
use labkeeper_config::is_host_port;
use labkeeper_drivers::DriverError;
use labkeeper_drivers::gate::Pass;
use labkeeper_drivers::link::Link;
use labkeeper_drivers::modbus::Span;
use labkeeper_model::site::DriverKind;
use labkeeper_model::{ErrorCode, Name};
use owner::Owner;
use std::path::PathBuf;
use std::time::Duration;

/// What may stand before an address: the driver, and the port where none is given.
const SCHEMES: [(&str, DriverKind, Option<u16>); 6] = [
    ("modbus-tcp", DriverKind::ModbusTcp, Some(502)),
    ("modbus-rtu", DriverKind::ModbusRtu, None),
    ("scpi", DriverKind::Scpi, Some(5025)),
    ("line", DriverKind::Line, None),
    ("mqtt", DriverKind::Mqtt, Some(1883)),
    ("mqtts", DriverKind::Mqtt, Some(8883)),
];

/// Look at a device before declaring it
#[derive(Debug, clap::Subcommand)]
pub(super) enum DeviceCommand {
    /// Read registers, ask an instrument, or listen to a broker; ten requests a second at most
    Probe(ProbeArgs),
}

/// Arguments of `probe`.
#[derive(Debug, clap::Args)]
pub(super) struct ProbeArgs {
    /// HOST:PORT of a Modbus TCP device; for others with modbus-rtu://, scpi://, line://, mqtt:// or mqtts:// before it
    #[arg(value_parser = Place::parse)]
    address: Place,
    /// Cells like holding:0..20 (both ends), questions like '*IDN?', or a topic filter like 'weather/#'
    what: Vec<String>,
    /// The unit at that address [default: 1, or the declared one]
    #[arg(long)]
    unit: Option<u8>,
    /// Find the longest request, the pause, the hang-up time and the fence, and print them as a declaration
    #[arg(long)]
    limits: bool,
    /// How long one answer of the device may take
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = positive_duration)]
    wait: Duration,
    /// How long to listen to a broker [default: 5s], or with --limits to wait for the device to hang up [default: 30s]
    #[arg(long = "for", value_name = "DURATION", value_parser = positive_duration)]
    watch: Option<Duration>,
    /// What ends a line: lf, cr or crlf; two of them for what is sent and what comes back
    #[arg(long, value_name = "SEND[,RECEIVE]", default_value = "lf", value_parser = lines::ends)]
    ends: (String, String),
    /// The address is that of a `labkeeper gate`
    #[arg(long)]
    gate: bool,
    /// Connect without asking a node whether the address is in force; this may throw its owner out
    #[arg(long)]
    direct: bool,
    /// Who logs in at the broker
    #[arg(long, requires = "password_file")]
    user: Option<String>,
    /// A file with that user's password
    #[arg(long, value_name = "FILE", requires = "user")]
    password_file: Option<PathBuf>,
    #[command(flatten)]
    client: ClientArgs,
}

/// Where a device is, and what it speaks.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Place {
    driver: DriverKind,
    is_encrypted: bool,
    host_port: String,
}

impl Place {
    fn parse(text: &str) -> Result<Self, String> {
        let (scheme, rest) = text.split_once("://").unwrap_or(("modbus-tcp", text));
        let known = SCHEMES.into_iter().find(|(name, ..)| scheme.eq_ignore_ascii_case(name));
        let (name, driver, port) = known.ok_or_else(|| format!("there are {}://", SCHEMES.map(|(name, ..)| name).join("://, ")))?;
        let rest = rest.trim_end_matches('/');
        let host_port = port.filter(|_| !rest.contains(':')).map_or_else(|| rest.to_owned(), |port| format!("{rest}:{port}"));
        if !is_host_port(&host_port) {
            return Err("write it like 10.1.0.41:502 or scpi://10.1.0.60:5025".into());
        }
        Ok(Self { driver, is_encrypted: name == "mqtts", host_port })
    }
}

impl ProbeArgs {
    fn link(&self) -> Link {
        let address = self.address.host_port.clone();
        // Under a segment of its own, so that the epoch which the gate keeps for the device's owners stays as it is.
        let pass =
            || Pass { address: address.clone(), segment: Name::new("device-probe").expect("a name"), epoch: 1, node: "probe".into() };
        Link { gate: self.gate.then(pass), address, source: None, write_timeout: self.wait }
    }

    const fn output(&self) -> Output {
        Output { json: self.client.json }
    }
}

/// One request.
#[derive(Clone, Copy, Debug)]
enum Question<'a> {
    Cells(Span),
    Line(&'a str),
}

/// What a device says: cells in decimal or a line, or else the words with which it refuses.
type Said = Result<Vec<String>, String>;

/// The way to a device.
enum Way<'a> {
    Direct(Box<Direct<'a>>),
    Owner(Owner<'a>),
}

impl<'a> Way<'a> {
    async fn to(args: &'a ProbeArgs) -> Result<Self, CliError> {
        Ok(Owner::find(args).await?.map_or_else(|| Self::Direct(Box::new(Direct::new(args))), Self::Owner))
    }

    async fn ask(&mut self, question: Question<'_>) -> Result<Said, CliError> {
        match self {
            Self::Direct(direct) => direct.ask_patiently(question).await,
            Self::Owner(owner) => owner.ask(question).await,
        }
    }
}

fn unusable(message: impl AsRef<str>, remedy: &str) -> CliError {
    CliError::usage(ErrorCode::BadRequest, message, remedy)
}

fn unanswered(error: &DriverError) -> CliError {
    failed(error, "check the address, the cable, --unit, --wait, --ends, and --gate if a gate has that address")
}

/// A driver's own remedy is left out: it names keys of files.
fn failed(error: &DriverError, remedy: &str) -> CliError {
    let words = error.to_string();
    CliError::failed_with(error.code(), words.rsplit_once("; ").map_or(words.as_str(), |(what, _)| what), remedy)
}

/// Runs the command.
///
/// # Errors
/// What is asked for makes no sense, or the device gives no answer to it.
pub(super) async fn run(DeviceCommand::Probe(args): DeviceCommand) -> Result<(), CliError> {
    match args.address.driver {
        DriverKind::ModbusTcp | DriverKind::ModbusRtu => cells::run(&args).await,
        DriverKind::Scpi | DriverKind::Line => lines::run(&args).await,
        DriverKind::Mqtt => topics::run(&args).await,
        DriverKind::Python => Err(CliError::internal("no address names a driver in Python")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_says_what_is_spoken_there() {
        let place = |text| Place::parse(text).map(|place| (place.driver, place.host_port, place.is_encrypted));
        assert_eq!(place("oven"), Ok((DriverKind::ModbusTcp, "oven:502".into(), false)));
        assert_eq!(place("SCPI://psu:23/"), Ok((DriverKind::Scpi, "psu:23".into(), false)));
        assert_eq!(place("mqtts://broker"), Ok((DriverKind::Mqtt, "broker:8883".into(), true)));
        for wrong in ["", "line://bath", "oven:x", "secop://a:1"] {
            assert!(place(wrong).is_err(), "{wrong}");
        }
    }
}
