//! `labkeeper support`: collects diagnostics for a support request into one text file, which the
//! user can review before sending it.

use super::node::LocalNodeArgs;
use crate::client::Retry;
use crate::client::local_node;
use crate::error::CliError;
use crate::output::prompt::{ask_yes_no, can_prompt};
use crate::output::{Output, note};
use labkeeper_config::NodeConfig;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1::{self, tree_service_client::TreeServiceClient};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;
use std::process::Command;

/// The maximum number of log lines. That is about 6 MB, which still fits in an email.
const LOG_LINES_MAX: &str = "20000";

/// Collect diagnostics of this node and its site into a text file for a support request
#[derive(Debug, clap::Args)]
pub(crate) struct SupportArgs {
    /// Output file; it must not exist yet
    file: PathBuf,
    /// Do not prompt for confirmation
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    node: LocalNodeArgs,
}

/// Runs the command. If a section cannot be collected, the file contains the error in its place.
pub(crate) async fn run(args: &SupportArgs) -> Result<(), CliError> {
    let config = args.node.load()?;
    let output = Output { json: false };
    let labkeeper = |argv: &[&str]| combined_output(&mut local_node::command(&config, argv));

    note("collecting diagnostics ...");
    let parts = [
        ("version", labkeeper(&["--version", "--json"])),
        ("configuration", Ok(safe_config(&config))),
        (
            "doctor",
            labkeeper(&["doctor", "--config", &args.node.path().to_string_lossy()]),
        ),
        ("status", labkeeper(&["cluster", "status", "--why"])),
        ("tree", labkeeper(&["tree"])),
        ("metrics", metrics(&config).await.map_err(io::Error::other)),
        (
            "log",
            combined_output(Command::new("journalctl").args([
                "-u",
                "labkeeper",
                "--since=-24h",
                "--reverse",
                "-n",
                LOG_LINES_MAX,
                "-o",
                "cat",
            ])),
        ),
    ];
    let parts = parts.map(|(name, text)| {
        (
            name,
            text.unwrap_or_else(|error| format!("not available: {error}\n")),
        )
    });

    output.table(&parts.each_ref().map(|(name, text)| {
        vec![
            (*name).to_owned(),
            format!("{} lines", text.lines().count()),
        ]
    }))?;
    output.line(
        "The file names nodes, devices, addresses and users, but has no passwords, tokens or keys. Nothing is sent: review it first.",
    )?;
    if !args.yes && can_prompt() && !ask_yes_no(&format!("write {}?", args.file.display()))? {
        return Ok(());
    }

    let file = std::fs::File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&args.file);
    let written = file.and_then(|mut file| {
        parts
            .iter()
            .try_for_each(|(name, text)| writeln!(file, "===== {name} =====\n{text}"))
    });
    written.map_err(|error| {
        CliError::failed_with(
            ErrorCode::BadRequest,
            format!("{}: {error}", args.file.display()),
            "specify another file",
        )
    })
}

/// Formats an allowlist of configuration keys. The file's text is not copied, because a comment or
/// a future key may contain a password.
fn safe_config(config: &NodeConfig) -> String {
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
    keys.map(|(key, value)| format!("{key}: {value:?}\n"))
        .concat()
}

fn combined_output(command: &mut Command) -> io::Result<String> {
    command.output().map(|output| {
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    })
}

async fn metrics(config: &NodeConfig) -> Result<String, CliError> {
    let call = async |channel, _| {
        TreeServiceClient::new(channel)
            .get_metrics(v1::GetMetricsRequest {})
            .await
    };
    Ok(local_node::client(config)?
        .call(Retry::Idempotent, call)
        .await?
        .into_inner()
        .text)
}
