//! `labkeeper support`: what somebody who is to help needs to know, as one text that its sender can read first.

use super::error::CliError;
use super::here::{self, HereArgs};
use super::output::{Output, agreed, note};
use labkeeper_config::NodeConfig;
use labkeeper_model::ErrorCode;
use std::io::{self, IsTerminal as _, Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

/// Lines of the log at most: 6 MB, which a mail still carries.
const LINES_MAX: &str = "20000";
/// How long the node may take over its figures.
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// Write what is known of this node and its site into one text file, for whoever is asked for help
#[derive(Debug, clap::Args)]
pub(super) struct SupportArgs {
    /// The file; it must not be there yet
    file: PathBuf,
    /// Do not ask before writing
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    here: HereArgs,
}

/// Runs the command. A part that cannot be had says why, in its place.
///
/// # Errors
/// node.toml is refused, or the file cannot be made.
pub(super) fn run(args: &SupportArgs) -> Result<(), CliError> {
    let (config, output) = (NodeConfig::load(&args.here.config)?, Output { json: false });
    let own = |words: &[&str]| printed(&mut here::command(&config, words));
    note("asking the node ...");
    let parts = [
        ("version", own(&["--version", "--json"])),
        ("configuration", Ok(allowed(&config))),
        ("doctor", own(&["doctor", "--config", &args.here.config.to_string_lossy()])),
        ("status", own(&["cluster", "status", "--why"])),
        ("tree", own(&["tree"])),
        ("metrics", metrics(&config)),
        ("log", printed(Command::new("journalctl").args(["-u", "labkeeper", "--since=-24h", "--reverse", "-n", LINES_MAX, "-o", "cat"]))),
    ];
    let parts = parts.map(|(name, text)| (name, text.unwrap_or_else(|error| format!("not to be had: {error}\n"))));
    output.table(&parts.each_ref().map(|(name, text)| vec![(*name).to_owned(), format!("{} lines", text.lines().count())]))?;
    output.line("This names nodes, devices, addresses and people, and has no password, token or key. Nothing is sent: read it first.")?;
    if !args.yes && io::stdin().is_terminal() && !agreed(&format!("write {}?", args.file.display()))? {
        return Ok(());
    }
    let file = std::fs::File::options().write(true).create_new(true).mode(0o600).open(&args.file);
    let written = file.and_then(|mut file| parts.iter().try_for_each(|(name, text)| writeln!(file, "===== {name} =====\n{text}")));
    written.map_err(|error| CliError::failed_with(ErrorCode::BadRequest, format!("{}: {error}", args.file.display()), "name another file"))
}

/// By a list, and not from the file's text: a comment may hold a password, and so may a key that comes later.
fn allowed(config: &NodeConfig) -> String {
    let keys: [(&str, &dyn std::fmt::Debug); _] = [
        ("name", &config.name),
        ("data_dir", &config.data_dir),
        ("reach", &config.reach),
        ("listen", &[config.listen_grpc, config.listen_http]),
        ("advertise", &config.advertise_grpc),
        ("seeds", &config.seeds),
        ("field", &config.field_source),
        ("timing", &config.timing),
        ("history", &config.history),
    ];
    keys.map(|(key, value)| format!("{key}: {value:?}\n")).concat()
}

fn printed(command: &mut Command) -> io::Result<String> {
    command.output().map(|ran| String::from_utf8_lossy(&[ran.stdout, ran.stderr].concat()).into_owned())
}

fn metrics(config: &NodeConfig) -> io::Result<String> {
    let address = here::reached_at(config.listen_http);
    let mut stream = TcpStream::connect_timeout(&address, ANSWER_MAX)?;
    stream.set_read_timeout(Some(ANSWER_MAX))?;
    write!(stream, "GET /metrics HTTP/1.0\r\nhost: {address}\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer.split_once("\r\n\r\n").map_or(answer.as_str(), |(_, body)| body).to_owned())
}
